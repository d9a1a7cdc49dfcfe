//! `oxkeeper wait-voters`: waits until an ensemble has shrunk to the size in its
//! `oxkeeper.ensembleSizeFile`. The Helm chart runs it before Kubernetes stops surplus pods.
//!
//! It reads only the metrics port, so it needs no credentials. It does not fail for an ensemble
//! that is down, because the upgrade that it would block may be the repair.

use crate::common::url::Url;
use clap::ArgMatches;
use oxkeeper_base::failure::Failure;
use oxkeeper_cli::servers::http;
use oxkeeper_driver::{Connection, Security};
use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

const DEFAULT_PORT: u16 = 7000;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long to wait while no server is seen serving. A network policy may hide a healthy ensemble.
/// Such an ensemble still shrinks once the kubelet has updated the size file, which takes up to 90
/// s, so this wait is longer than that.
const UNOBSERVED_WAIT: Duration = Duration::from_secs(120);
/// The number of consecutive polls without a serving server after which the ensemble counts as
/// down. One poll is not enough, because no server serves during a leader election either.
const OUTAGE_POLLS: usize = 4;
/// Replaces `OUTAGE_POLLS` once the ensemble has been seen serving. It is higher because the shrink
/// itself causes elections.
const OUTAGE_POLLS_WHILE_SHRINKING: usize = 20;

/// What a serving server reports.
struct Report {
    address: SocketAddr,
    voters: u32,
    /// The number in its size file, if it has one.
    wanted: Option<u32>,
}

/// The result of querying one address.
#[derive(Default)]
struct PollResult {
    report: Option<Report>,
    /// Whether the server answered that it is not serving. False if it did not answer, since a
    /// network policy may block a healthy server.
    is_not_serving: bool,
}

impl PollResult {
    fn fetch(server: &Url, address: SocketAddr) -> Option<Self> {
        let connection =
            Connection::open(&Security::default(), &server.address.host, address, REQUEST_TIMEOUT)
                .ok()?;
        let response = http::get(connection, server, "/metrics", None).ok();
        let metrics = response.filter(|response| response.status == 200)?.text().ok()?;
        Some(Self::parse(address, &metrics))
    }

    fn parse(address: SocketAddr, metrics: &str) -> Self {
        let gauge = |name: &str| {
            let text = metrics.lines().find_map(|it| it.strip_prefix(name)?.strip_prefix(' '))?;
            Some(text.trim().parse::<f64>().ok()? as u32)
        };
        let count = |name| gauge(name).filter(|count| *count > 0);
        let wanted = count("oxkeeper_wanted_voters");
        // A server that is still loading its data has only the metrics of its process.
        let is_loading = !metrics.is_empty()
            && metrics.lines().all(|line| line.starts_with('#') || line.starts_with("process_"));

        Self {
            report: count("quorum_size").map(|voters| Report { address, voters, wanted }),
            is_not_serving: is_loading || gauge("oxkeeper_serving") == Some(0),
        }
    }
}

impl Report {
    fn line(&self) -> String {
        let wanted = self.wanted.map_or("none".to_owned(), |count| count.to_string());
        format!("\n  {}: {} voters, size file: {wanted}", self.address, self.voters)
    }
}

pub(crate) fn run(matches: &ArgMatches) -> Result<u8, Failure> {
    let servers = matches.get_many::<String>("server").expect("required");
    let servers = servers.map(|it| Url::parse(it, DEFAULT_PORT)).collect::<Result<Vec<_>, _>>()?;
    if servers.iter().any(|server| server.is_https) {
        return Err(Failure::usage("HTTPS is not supported; use metricsProvider.httpPort"));
    }

    let max: u32 = *matches.get_one("max").expect("required");
    let timeout = Duration::from_millis(*matches.get_one("timeout").expect("it has a default"));

    let started = Instant::now();
    // Empty until a server has been seen serving. After that, silence no longer ends the wait.
    let mut last_status = String::new();
    let mut outage_polls = 0;
    loop {
        let results = poll(&servers);
        let is_down = results.iter().all(|result| result.is_not_serving);
        outage_polls = if is_down { outage_polls + 1 } else { 0 };
        let mut reports: Vec<_> = results.into_iter().filter_map(|result| result.report).collect();
        reports.sort_by_key(|report| report.address);

        if is_down {
            let required_polls =
                if last_status.is_empty() { OUTAGE_POLLS } else { OUTAGE_POLLS_WHILE_SHRINKING };
            if outage_polls >= required_polls {
                say!("Not waiting: every server answers that it is not serving");
                return Ok(0);
            }
        } else if reports.is_empty() {
            if last_status.is_empty() && started.elapsed() >= UNOBSERVED_WAIT.min(timeout) {
                say!("Continuing without confirmation: no server is reachable and serving");
                return Ok(0);
            }
        } else if reports.iter().all(|report| report.voters <= max) {
            say!("The ensemble has at most {max} voters");
            return Ok(0);
        } else if reports.iter().any(|report| report.wanted.is_none())
            && reports.iter().all(|report| report.wanted <= Some(max))
        {
            say!("Not waiting: servers without oxkeeper.ensembleSizeFile leave when they stop");
            return Ok(0);
        } else {
            let status: String = reports.iter().map(Report::line).collect();
            if status != last_status {
                say!("Waiting for at most {max} voters:{status}");
                last_status = status;
            }
        }

        if !last_status.is_empty() && started.elapsed() >= timeout {
            return Err(Failure::unexpected(format!(
                "Timed out waiting for at most {max} voters:{last_status}\nCheck that the first \
                 {max} servers are running and have the new size file, and retry. The shrink \
                 stays requested: to cancel it, set the previous size again (helm rollback)"
            )));
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// Queries every address of every name in parallel. A headless Service has one for each pod.
fn poll(servers: &[Url]) -> Vec<PollResult> {
    thread::scope(|scope| {
        let mut results = Vec::new();
        let mut requests = Vec::new();
        for server in servers {
            let Ok(addresses) = oxkeeper_net::look_up(&server.address.host, server.address.port)
            else {
                results.push(PollResult::default());
                continue;
            };
            for address in addresses {
                requests.push(scope.spawn(move || PollResult::fetch(server, address)));
            }
        }

        for request in requests {
            results.push(request.join().expect("no panic").unwrap_or_default());
        }
        results
    })
}
