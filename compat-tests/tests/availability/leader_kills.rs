//! The leader is killed with SIGKILL every two seconds while clients write, read and move between
//! the members: the history stays linearizable and no session ends. On ensembles of ours, and on
//! mixed ones in which Java's servers and ours lead in turn.
//!
//! `OXKEEPER_SUCCESSION_SECONDS` sets the length of a case.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::chronicle::{RecordedLoad, Shape};
use oxkeeper_compat_tests::ensemble::{Ensemble, Plan};
use oxkeeper_compat_tests::subject::Subject::{self, Java38, Java39, Oxkeeper};
use oxkeeper_compat_tests::writer::assert_consistent;

const KILL_EVERY: Duration = Duration::from_secs(2);

fn seconds() -> Duration {
    let text = std::env::var("OXKEEPER_SUCCESSION_SECONDS").unwrap_or_else(|_| "12".to_owned());
    Duration::from_secs(text.parse().expect("OXKEEPER_SUCCESSION_SECONDS: a number"))
}

/// With equal histories the highest id wins, so the last two voters lead in turn.
fn kill_leaders(name: &str, voters: &[Subject]) {
    let mut ensemble = Ensemble::new(name, &Plan::new(voters, &[]));
    ensemble.start_led_by(voters.len() - 1);
    let load = RecordedLoad::begin(&ensemble.addresses(), &Shape::default());
    load.wait_for(100, "all members serve");
    let (begun, duration) = (Instant::now(), seconds());
    let mut leaders = Vec::new();
    while begun.elapsed() < duration || leaders.len() < 3 {
        let since = Instant::now();
        let leader = ensemble.wait_for_leader();
        ensemble.kill(leader);
        leaders.push(leader);
        let gap = load.wait_for(20, "the leader was killed");
        ensemble.start(leader);
        println!(
            "  server {} was killed: 20 writes in {} ms, back after {} ms",
            leader + 1,
            gap.as_millis(),
            since.elapsed().as_millis()
        );
        std::thread::sleep(KILL_EVERY.saturating_sub(since.elapsed()));
    }
    load.wait_for(100, "all are back");
    let led: BTreeSet<usize> = leaders.iter().copied().collect();
    assert!(led.len() > 1, "no member led after another one: {leaders:?}");
    println!("  {} leaders were killed", leaders.len());
    assert_consistent(&ensemble, load);
}

cases!(history_is_linearizable_across_repeated_leader_kills, kill_leaders, {
    oxkeeper_led_by_java39(&[Oxkeeper, Oxkeeper, Java39]),
    oxkeeper_java39_led_by_oxkeeper(&[Oxkeeper, Java39, Oxkeeper]),
    oxkeeper_java38_led_by_oxkeeper(&[Oxkeeper, Java38, Oxkeeper]),
    #[ignore = "soak"]
    all_oxkeeper(&[Oxkeeper; 3]),
    #[ignore = "soak"]
    oxkeeper_led_by_java38(&[Oxkeeper, Oxkeeper, Java38]),
    #[ignore = "soak"]
    oxkeeper_java39_led_by_java38(&[Oxkeeper, Java39, Java38]),
    #[ignore = "soak"]
    java39_oxkeeper_led_by_oxkeeper(&[Java39, Oxkeeper, Oxkeeper]),
});
