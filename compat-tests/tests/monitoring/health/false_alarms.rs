//! Pausing, restarting and wiping members of a healthy ensemble must raise no false alarm.

use super::*;
use oxkeeper_compat_tests::loads::writer::SequentialWriter;
use oxkeeper_testkit::SetOnDrop;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

/// A transaction of this age would pass for a wrong clock.
const CLOCK_SKEW_AGE: Duration = Duration::from_millis(10_500);
/// What is true of any member on its way into or out of an ensemble.
const TRANSIENT_KINDS: [&str; 4] = ["stopping", "electing", "catching-up", "awaiting-disk"];

/// Does something to these members while all are asked for their health, until all are healthy
/// again. Fails on each finding, notes included, that is neither about one of them nor in
/// `allowed_kinds`.
fn disturb(
    cluster: &mut MonitoredEnsemble,
    members: &[usize],
    allowed_kinds: &[&str],
    disturbance: impl FnOnce(&mut Ensemble),
) {
    let (addresses, is_over) = (cluster.ensemble.addresses(), AtomicBool::new(false));
    let watch = |address: SocketAddr| {
        let mut false_alarms = BTreeSet::new();
        let mut is_last = false;
        while !is_last {
            is_last = is_over.load(Ordering::SeqCst);
            let response = four_letter(address, b"hlth").unwrap_or_default();
            let health: serde_json::Value = serde_json::from_str(&response).unwrap_or_default();
            for finding in health["findings"].as_array().into_iter().flatten() {
                let kind = finding["kind"].as_str().expect("a kind");
                let is_disturbed = members.iter().any(|index| finding["member"] == index + 1);
                let is_absence = is_disturbed && matches!(kind, "member-missing" | "member-behind");
                if !is_absence && !TRANSIENT_KINDS.contains(&kind) && !allowed_kinds.contains(&kind)
                {
                    false_alarms.insert(format!("{address}: {kind}: {}", finding["what"]));
                }
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        false_alarms
    };
    let false_alarms: Vec<String> = std::thread::scope(|scope| {
        let watchers: Vec<_> =
            addresses.iter().map(|address| scope.spawn(|| watch(*address))).collect();
        let over = SetOnDrop(&is_over);
        disturbance(&mut cluster.ensemble);
        cluster.ensemble.assert_same_tree_on_all();
        // A finding about the clock would end with the next write, so there is none.
        for monitored in &cluster.servers {
            monitored.expect("it is over", &[(Hlth, " all")], || {});
        }
        drop(over);
        watchers.into_iter().flat_map(|watcher| watcher.join().expect("no panic")).collect()
    });
    assert!(
        false_alarms.is_empty(),
        "servers {members:?} (from 0) were disturbed: {false_alarms:#?}"
    );
    cluster.servers.iter().for_each(MonitoredServer::wait_until_healthy);
}

#[test]
fn pauses_and_restarts_raise_no_false_alarm() {
    // The link of a paused follower has to survive, and no real sync may be slow. With one voter
    // paused, a busy host that starves another for the heartbeat timeout causes a true alarm.
    let plan = Plan::new(&[Subject::Oxkeeper; 3], &[Subject::Oxkeeper])
        .with_sample_config_timeouts()
        .with_admin()
        .line("syncLimit", "20")
        .line("oxkeeper.leaderSilenceMs", "3000")
        .line("forceSync", "no");
    let mut cluster = MonitoredEnsemble::unstarted(Ensemble::new("health: false alarms", &plan));
    cluster.ensemble.start_with_leader(2);
    cluster.servers.iter().for_each(MonitoredServer::wait_until_healthy);
    disturb(&mut cluster, &[0, 3], &[], |ensemble| {
        ensemble.pause(0);
        ensemble.terminate(3);
        SequentialWriter::open(ensemble, 2, "old").write(3);
        std::thread::sleep(CLOCK_SKEW_AGE);
        ensemble.resume(0);
        ensemble.start(3);
        let samples = &ensemble.mntr(3)["cnt_commit_propagation_latency"];
        assert_eq!(samples, "0", "replayed transactions have no latency");
    });
    for index in [0, 1, 2] {
        disturb(&mut cluster, &[index], &[], |ensemble| {
            ensemble.terminate(index);
            ensemble.start(index);
        });
        disturb(&mut cluster, &[index], &[], |ensemble| {
            ensemble.kill(index);
            ensemble.remove_data(index);
            ensemble.start(index);
        });
    }
    let leader = cluster.ensemble.wait_for_leader();
    // The fourth failed leader in a row may be this one.
    disturb(&mut cluster, &[leader], &["elections"], |ensemble| {
        ensemble.pause(leader);
        let others: Vec<usize> = (0..3).filter(|index| *index != leader).collect();
        let successor = ensemble.wait_for_leader_among(&others);
        ensemble.wait_until("the successor misses the old leader", || {
            four_letter(ensemble.address(successor), b"hlth")
                .is_ok_and(|health| health.contains("member-missing"))
        });
        ensemble.resume(leader);
        ensemble.wait_for_leader();
    });
}
