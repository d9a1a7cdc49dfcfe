//! Ensembles in the simulator: the invariants must hold under any faults.
//!
//! `cargo test` runs a few seeds, and `-- --include-ignored` adds the long run. The seeds are
//! fixed, so that the result depends on the code alone. `OXKEEPER_SEED` sets the first one, and
//! `OXKEEPER_SEEDS` their number in the long run. A failure names its seed;
//! `oxkeeper-sim --from SEED --seeds 1` repeats and shrinks it.

use oxkeeper_sim::{Cluster, ClusterFaults, ClusterReport, Counter, FaultKind, Scenario};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

const STEPS: usize = 4_000;
const FEW_SEEDS: u64 = 100;
const SEEDS: u64 = 1_500;

/// The minimum number of power cuts in the long run, by synchronisation phase or by the interrupted
/// disk operation. Each is at most an eighth of the typical count, so no seeds miss it by chance.
const MIN_POWER_CUTS: &[(&str, usize)] = &[
    ("DIFF", 7),
    ("TRUNC", 1),
    ("SNAP", 4),
    ("NEWLEADER", 200),
    ("after a cut", 6),
    ("rename acceptedEpoch", 60),
    ("rename currentEpoch", 30),
    ("rename currentEpoch.tmp", 6),
    ("rename oxkeeper.epochs", 80),
    ("rename oxkeeper.adopting", 7),
    ("rename oxkeeper.aside.snapshot", 3),
    ("rename oxkeeper.tmp.staged.snapshot", 7),
    ("rename snapshot", 25),
    ("rename log", 7),
];

fn env_number(variable: &str) -> Option<u64> {
    std::env::var(variable)
        .ok()
        .map(|text| text.parse().unwrap_or_else(|_| panic!("{variable}={text}")))
}

fn run_seeds(from: u64, count: u64, faults: Option<ClusterFaults>) -> ClusterReport {
    let (next, sum) = (AtomicU64::new(from), Mutex::new(ClusterReport::default()));
    let failed = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, Into::into) {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= from + count {
                        return;
                    }
                    match std::panic::catch_unwind(|| Cluster::new(seed, faults).run(STEPS)) {
                        Ok(report) => *sum.lock().expect("no holder panics") += report,
                        Err(_) => failed.lock().expect("no holder panics").push(seed),
                    }
                }
            });
        }
    });
    let failed = failed.into_inner().expect("no holder panics");
    assert!(
        failed.is_empty(),
        "seeds {failed:?} fail; shrink with oxkeeper-sim --from SEED --seeds 1"
    );
    let sum = sum.into_inner().expect("no holder panics");
    println!("seeds {from}..{}", from + count);
    sum.rows().iter().for_each(|(name, number)| println!("{name}: {number}"));
    sum
}

#[test]
fn writes_are_acknowledged_without_faults() {
    let sum = run_seeds(1, 10, Some(ClusterFaults::default()));
    assert!(sum[Counter::Acknowledged] > 1_000, "{sum:?}");
}

#[test]
fn invariants_hold_under_random_faults() {
    run_seeds(env_number("OXKEEPER_SEED").unwrap_or(1), FEW_SEEDS, None);
}

/// With this seed, a follower forwards requests before and after it dials a probe.
#[test]
fn requests_keep_their_order_around_a_dial() {
    let sum = run_seeds(12_718_030, 1, None);
    assert!(sum[Counter::Acknowledged] > 0, "{sum:?}");
}

#[test]
fn power_cuts_during_and_after_repairs_lose_nothing() {
    let mut faults = ClusterFaults::default();
    faults.0[FaultKind::FileReplacement as usize] = 15;
    faults.0[FaultKind::PowerCut as usize] = 700;
    let mut sum = ClusterReport::default();
    let from = env_number("OXKEEPER_SEED").unwrap_or(1);
    for seed in from..from + env_number("OXKEEPER_SEEDS").unwrap_or(SEEDS).max(SEEDS) / 75 {
        let scenario =
            Scenario { faults: Some(faults), deletes_live_files: true, ..Scenario::new(seed) };
        sum += Cluster::from_scenario(scenario).run(STEPS);
    }
    for phase in ["repair", "after a repair"] {
        println!("{phase}: {}", sum.power_cuts_by_phase[phase]);
        assert!(sum.power_cuts_by_phase[phase] >= 2, "{phase}");
    }
}

#[test]
#[ignore = "long"]
fn long_run_keeps_invariants_and_covers_rare_cases() {
    let count = env_number("OXKEEPER_SEEDS").unwrap_or(SEEDS);
    let first = env_number("OXKEEPER_SEED").unwrap_or(1);
    let sum = run_seeds(first, count, None);
    if count < SEEDS {
        return;
    }
    for (phase, min) in MIN_POWER_CUTS {
        let count = sum.power_cuts_by_phase.get(*phase).copied().unwrap_or(0);
        assert!(count >= *min, "power cuts at {phase}: {count}, and at least {min} are wanted");
    }
    for (counter, label, min) in Counter::ALL {
        let count = sum[*counter];
        assert!(count >= *min, "{label}: {count}, and at least {min} are wanted");
    }
    assert!(sum.faults.iter().all(|count| *count > 500), "{:?}", sum.faults);
    for (case, count) in sum.clickhouse_cases.rows() {
        assert!(count >= 8, "{case}: {count} in ClickHouse Keeper's dialect, and 8 are wanted");
    }
    assert!(
        sum.stuck_seeds.len() <= ClusterReport::max_stuck_runs(count),
        "too many runs are stuck: {:?}",
        sum.stuck_seeds
    );
}

#[test]
fn same_seed_gives_the_same_ensemble_run() {
    let run = |seed| Cluster::new(seed, None).run(STEPS);
    assert_eq!(run(7), run(7));
    assert_ne!(run(7).trace, run(8).trace);
}
