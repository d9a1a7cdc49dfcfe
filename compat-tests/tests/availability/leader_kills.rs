//! The leader is killed with SIGKILL again and again while clients write, read and move between the
//! members: the history stays linearizable and no session expires. On Oxkeeper ensembles, and on
//! mixed ones in which ZooKeeper and Oxkeeper lead in turn.

use std::collections::BTreeSet;
use std::time::Instant;

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::checkers::assertions::assert_consistent;
use oxkeeper_compat_tests::loads::recorded_load::{LoadOptions, RecordedLoad};
use oxkeeper_compat_tests::servers::ensemble::{Ensemble, Plan};
use oxkeeper_compat_tests::servers::subject::Subject::{self, Java38, Java39, Oxkeeper};
use oxkeeper_testkit::is_soak;

/// With equal histories the highest id wins, so the last two voters lead in turn.
fn kill_leaders(name: &str, voters: &[Subject]) {
    let mut ensemble = Ensemble::new(name, &Plan::new(voters, &[]));
    ensemble.start_with_leader(voters.len() - 1);
    let load = RecordedLoad::begin(&ensemble.addresses(), &LoadOptions::default());
    load.wait_for(100, "all members serve");
    let kills = if is_soak() { 30 } else { 6 };
    let mut leaders = Vec::new();
    for _ in 0..kills {
        let started = Instant::now();
        let leader = ensemble.wait_for_leader();
        ensemble.kill(leader);
        leaders.push(leader);
        let gap = load.wait_for(20, "the leader was killed");
        ensemble.start(leader);
        println!(
            "  server {} was killed: 20 writes in {} ms, back after {} ms",
            leader + 1,
            gap.as_millis(),
            started.elapsed().as_millis()
        );
        load.wait_for(100, "all are back");
    }
    let distinct_leaders: BTreeSet<usize> = leaders.iter().copied().collect();
    assert!(distinct_leaders.len() > 1, "no member led after another one: {leaders:?}");
    assert_consistent(&ensemble, load);
}

cases!(
    history_is_linearizable_across_repeated_leader_kills,
    kill_leaders,
    [
        oxkeeper_led_by_java39(&[Oxkeeper, Oxkeeper, Java39]),
        oxkeeper_java39_led_by_oxkeeper(&[Oxkeeper, Java39, Oxkeeper]),
        oxkeeper_java38_led_by_oxkeeper(&[Oxkeeper, Java38, Oxkeeper]),
        #[ignore = "part of the release check"]
        all_oxkeeper(&[Oxkeeper; 3]),
        #[ignore = "part of the release check"]
        oxkeeper_led_by_java38(&[Oxkeeper, Oxkeeper, Java38]),
        #[ignore = "part of the release check"]
        oxkeeper_java39_led_by_java38(&[Oxkeeper, Java39, Java38]),
        #[ignore = "part of the release check"]
        java39_oxkeeper_led_by_oxkeeper(&[Java39, Oxkeeper, Oxkeeper]),
    ]
);
