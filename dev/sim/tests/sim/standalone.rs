//! Simulates a standalone server on a disk that loses unsynced data. After every recovery, each
//! acknowledged write must be present exactly once, and the tree must match the log.
//!
//! `OXKEEPER_SEEDS` sets the number of seeds, and `OXKEEPER_SEED` the first one. A failure prints
//! its seed.

use oxkeeper_sim::{Faults, Report, Standalone};

fn env_number(variable: &str, default: u64) -> u64 {
    std::env::var(variable)
        .map_or(default, |text| text.parse().unwrap_or_else(|_| panic!("{variable}={text}")))
}

/// Prints the seed if the run panics.
struct Seed(u64);

impl Drop for Seed {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("seed {}: OXKEEPER_SEED={} OXKEEPER_SEEDS=1 repeats it", self.0, self.0);
        }
    }
}

fn run(seeds: u64, steps: usize, faults: Option<Faults>) -> Report {
    let first = env_number("OXKEEPER_SEED", 1);
    let mut all = Report::default();
    let seeds = env_number("OXKEEPER_SEEDS", seeds);
    for seed in first..first + seeds {
        let _named = Seed(seed);
        all += Standalone::new(seed, faults).run(steps);
    }
    println!("{all:?}");
    assert!(all.inconclusive <= 1 + seeds as usize / 50, "{all:?}");
    all
}

#[test]
fn acknowledged_writes_survive_random_faults() {
    let all = run(200, 1500, None);
    if std::env::var_os("OXKEEPER_SEEDS").is_none() {
        // A run that never meets the faults would prove nothing.
        for (count, min) in [
            (all.acknowledged, 50_000),
            (all.power_cuts, 1000),
            (all.log_failures, 200),
            (all.refusals, 1000),
            (all.snapshots, 1000),
            (all.failed_starts, 3),
            (all.watch_events, 1000),
            (all.client_timeouts, 10),
        ] {
            assert!(count >= min, "{count} of at least {min}: {all:?}");
        }
        // The other cases need a leader.
        for (case, count) in
            all.clickhouse_cases.rows().filter(|(case, _)| !case.contains("leader"))
        {
            assert!(count >= 40, "{case}: {count} in the dialect, and at least 40 are wanted");
        }
    }
}

#[test]
fn acknowledged_writes_survive_frequent_power_cuts() {
    run(60, 1500, Some(Faults { power_cut: 40, ..Faults::default() }));
}

#[test]
fn server_exits_on_a_failed_fsync_without_acknowledging() {
    let all = run(60, 1500, Some(Faults { sync: 60, power_cut: 400, ..Faults::default() }));
    assert!(all.log_failures > 0);
}

#[test]
fn repeatedly_full_disk_rejects_writes_and_loses_none() {
    let all = run(60, 1500, Some(Faults { space: 60, power_cut: 200, ..Faults::default() }));
    assert!(all.refusals > 0);
}

#[test]
fn same_seed_gives_the_same_standalone_run() {
    let report = |seed| Standalone::new(seed, None).run(800);
    assert_eq!(report(5), report(5));
    assert_ne!(report(5), report(6));
}
