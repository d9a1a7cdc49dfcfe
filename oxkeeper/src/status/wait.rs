//! `status --wait`: repeats the query until all members serve and are in sync.

use super::report::Report;
use super::{query, query_cluster};
use oxkeeper_admin_api::health::Health;
use oxkeeper_base::failure::Failure;
use oxkeeper_cli::servers::state::Responses;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Prints the last report, and returns its exit code, which is 1 after the `limit`.
pub(crate) fn run(
    servers: &[String],
    timeout: Duration,
    is_cluster: bool,
    is_json: bool,
    limit: Duration,
) -> Result<u8, Failure> {
    let started = Instant::now();
    let mut last_obstacle = String::new();
    loop {
        let mut report = query(servers, timeout)?;
        if is_cluster || (report.servers.iter().all(is_serving) && lacks_members(&report)) {
            report = query_cluster(servers, timeout)?;
        }

        let Some(obstacle) = find_obstacle(&report) else { return Ok(report.print(is_json)) };
        if started.elapsed() >= limit {
            report.warnings.push(format!("timed out: {obstacle}"));
            return Ok(report.print(is_json));
        }
        if obstacle != last_obstacle {
            eprintln!("Waiting: {obstacle}");
            last_obstacle = obstacle;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Returns whether the servers are known to be only some of their ensemble's voters.
fn lacks_members(report: &Report) -> bool {
    let mut healths = report.servers.iter().filter_map(Responses::health);
    let named = report.servers.iter().filter(|server| server.mode() != Some("observer")).count();
    lacks_leader(report) || healths.any(|health| voters(&health).count() > named)
}

fn lacks_leader(report: &Report) -> bool {
    let has = |mode| report.servers.iter().any(|server| server.mode() == Some(mode));
    (has("follower") || has("observer")) && !has("leader")
}

fn find_obstacle(report: &Report) -> Option<String> {
    if let Some(server) = report.servers.iter().find(|server| !is_serving(server)) {
        return Some(format!("{} is not serving", server.address));
    }
    if let Some(warning) = report.warnings.first() {
        return Some(warning.clone());
    }
    if let Some(conflict) = report.conflicts.first() {
        return Some(format!("split brain: {conflict}"));
    }
    if lacks_leader(report) {
        return Some("none of these servers leads".to_owned());
    }

    // A ZooKeeper leader reports no quorum. Its learners serve only after they have synchronised.
    report.servers.iter().filter_map(Responses::health).find_map(|health| {
        let quorum = health.quorum.as_ref()?;
        let missing = health.members.iter().find(|member| member.state == "missing");
        let behind = voters(&health).find(|sid| !quorum.in_sync.contains(sid));
        let behind = behind.or(missing.map(|observer| observer.sid))?;
        Some(format!("server {behind} is not in sync"))
    })
}

/// ZooKeeper has no health report that would show its read-only mode.
fn is_serving(server: &Responses) -> bool {
    server.is_ok() && server.mode() != Some("read-only")
}

fn voters(health: &Health) -> impl Iterator<Item = i64> {
    health.members.iter().filter(|member| member.role != "observer").map(|member| member.sid)
}
