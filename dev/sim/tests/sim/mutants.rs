//! Enables each mutant (a known bug) in turn, and checks that the simulator detects it. Mutants
//! exist only with debug assertions.
//!
//! `-- --include-ignored` searches one range of seeds. `OXKEEPER_SOAK=1` searches several, and
//! prints the median number of seeds needed. `OXKEEPER_MUTANT` selects one mutant.
//!
//! The search in one range first tries the seed in `mutant_seeds.txt`. An outdated seed only costs
//! time, and `OXKEEPER_BLESS=1` regenerates the file.

#![cfg(debug_assertions)]

use oxkeeper_proto::{Mutant, mutant};
use oxkeeper_sim::{Cluster, ClusterFaults, Experiment, FaultKind, Scenario};
use oxkeeper_testkit::is_soak;
use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, Once};

const STEPS: usize = 4_000;
/// A bug that hides for longer is as good as not found.
const MAX_SEEDS: u64 = 3_000;
/// Where the ranges begin; the first is CI's.
const RANGES: [u64; 5] = [1, 100_000, 200_000, 300_000, 400_000];

const HINTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/mutant_seeds.txt");

/// Returns the seed of CI's range that is expected to find a bug.
fn hint(mutant: Mutant) -> Option<u64> {
    let (hints, name) = (std::fs::read_to_string(HINTS).expect(HINTS), format!("{mutant:?} "));
    let seed = hints.lines().find_map(|line| line.strip_prefix(&name))?.parse().expect(HINTS);
    (RANGES[0]..RANGES[0] + MAX_SEEDS).contains(&seed).then_some(seed)
}

/// Returns the fault rates for a mutant that random faults would take too long to expose.
fn fault_profile(mutant: Mutant) -> Option<ClusterFaults> {
    let mut faults = ClusterFaults::default();
    let rates: &[(FaultKind, u64)] = match mutant {
        Mutant::OwnerForgotten | Mutant::ReturnNotAwaited => {
            &[(FaultKind::StuckRequests, 100), (FaultKind::ConnectionReset, 2000)]
        }
        Mutant::SyncNotConfirmed => &[(FaultKind::Isolation, 200)],
        Mutant::PostponedByTicks => &[(FaultKind::Pause, 300)],
        Mutant::TailPartlyRewritten | Mutant::SyncRetried | Mutant::PageCacheTrusted => {
            &[(FaultKind::FsyncError, 200), (FaultKind::PowerCut, 400)]
        }
        Mutant::SnapshotNotCut => {
            &[(FaultKind::Isolation, 150), (FaultKind::JavaRun, 100), (FaultKind::Kill, 400)]
        }
        Mutant::HandedOverEarly => {
            &[(FaultKind::LeadershipTransfer, 100), (FaultKind::SlowDisk, 200)]
        }
        Mutant::FedUncommitted => &[(FaultKind::SlowDisk, 150), (FaultKind::Kill, 300)],
        Mutant::KeptOverSnapshot => &[(FaultKind::ConnectionReset, 150)],
        Mutant::SnapKeptInMemory | Mutant::RepairNotSynced => &[(FaultKind::FileReplacement, 60)],
        Mutant::StaleReportCounts => &[(FaultKind::Partition, 100), (FaultKind::SlowDisk, 150)],
        Mutant::NewcomerCounts | Mutant::GapVotes | Mutant::EmptyMajorityFounds => &[
            (FaultKind::FileReplacement, 150),
            (FaultKind::Kill, 800),
            (FaultKind::Partition, 800),
        ],
        Mutant::ReleasedBeforeQuorum
        | Mutant::RangeReopened
        | Mutant::ReportedKeyIgnored
        | Mutant::UnknownRangeAccepted => &[(FaultKind::Kill, 4000)],
        Mutant::UnlistedObserverCloses => &[(FaultKind::Kill, 4000), (FaultKind::Reconfig, 4000)],
        _ => return None,
    };
    for (kind, steps) in rates {
        faults.0[*kind as usize] = *steps;
    }
    Some(faults)
}

/// Returns the only experiment that can expose a mutant, if the seeds would draw it too seldom.
fn experiment_for(mutant: Mutant) -> Option<Experiment> {
    match mutant {
        Mutant::GrantWithoutQuorum => Some(Experiment::Partition),
        _ => None,
    }
}

/// Returns the ensemble in which to search for a mutant.
fn cluster_for(mutant: Mutant, seed: u64) -> Cluster {
    let kills_snapshot_senders = matches!(mutant, Mutant::SnapKeptInMemory);
    let reloads = matches!(
        mutant,
        Mutant::ReloadedInFlight | Mutant::WatchesNotCarried | Mutant::LeaseRestarted
    );
    let rollbacks = matches!(
        mutant,
        Mutant::ReleasedBeforeQuorum
            | Mutant::RangeReopened
            | Mutant::ReportedKeyIgnored
            | Mutant::UnknownRangeAccepted
            | Mutant::UnlistedObserverCloses
    );
    Cluster::from_scenario(Scenario {
        faults: fault_profile(mutant),
        kills_snapshot_senders,
        deletes_live_files: mutant == Mutant::RepairNotSynced,
        reloads,
        rollbacks,
        experiment: experiment_for(mutant),
        ..Scenario::new(seed)
    })
}

/// Runs one seed, and returns the first line of its violation, if any.
///
/// Other tests share this process. Both the mutant and the suppression of panic messages therefore
/// apply only to this thread, and only during the run.
fn find_violation(mutant: Mutant, is_enabled: bool, seed: u64) -> Option<String> {
    thread_local! {
        static EXPECTS_PANIC: Cell<bool> = const { Cell::new(false) };
    }
    static INSTALL_HOOK: Once = Once::new();
    INSTALL_HOOK.call_once(|| {
        let default_hook = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            if !EXPECTS_PANIC.get() {
                default_hook(panic);
            }
        }));
    });

    EXPECTS_PANIC.set(is_enabled);
    mutant::select(is_enabled.then_some(mutant));
    let result = std::panic::catch_unwind(|| cluster_for(mutant, seed).run(STEPS));
    mutant::select(None);
    EXPECTS_PANIC.set(false);

    let panic = result.err()?;
    let message = panic
        .downcast_ref::<String>()
        .map(String::as_str)
        .or_else(|| panic.downcast_ref::<&str>().copied());
    Some(message.and_then(|text| text.lines().next()).unwrap_or_default().to_owned())
}

/// Returns a seed of the range that detects the mutant, and its violation.
fn search_range(mutant: Mutant, from: u64) -> Result<(u64, String), String> {
    let hint = hint(mutant).filter(|_| !is_soak());
    for seed in hint.into_iter().chain(from..from + MAX_SEEDS) {
        let Some(violation) = find_violation(mutant, true, seed) else { continue };
        return match find_violation(mutant, false, seed) {
            Some(other) => Err(format!("seed {seed} also fails without the mutant: {other}")),
            None => Ok((seed, violation)),
        };
    }
    Err(format!("not detected in {MAX_SEEDS} seeds from {from}"))
}

/// Searches each range, and prints how many seeds that took. Returns the seed of CI's range.
fn search(mutant: Mutant, invariant: &str) -> Result<u64, String> {
    let ranges = if is_soak() { &RANGES[..] } else { &RANGES[..1] };
    let mut detections = Vec::new();
    for &from in ranges {
        let (seed, violation) = search_range(mutant, from)?;
        detections.push((seed - from + 1, violation));
    }
    let ci_seed = RANGES[0] + detections[0].0 - 1;
    detections.sort();
    let (median, violation) = &detections[detections.len() / 2];
    let counts: Vec<_> = detections.iter().map(|(count, _)| count.to_string()).collect();
    println!("{mutant:?} | {invariant} | {median} | {violation} ({})", counts.join(", "));
    Ok(ci_seed)
}

#[test]
#[ignore = "long"]
fn simulator_detects_every_mutant() {
    let only = std::env::var("OXKEEPER_MUTANT").ok();
    let selected: Vec<_> = Mutant::ALL
        .iter()
        .filter(|(mutant, _)| only.as_ref().is_none_or(|only| *only == format!("{mutant:?}")))
        .collect();
    assert!(!selected.is_empty(), "unknown mutant {only:?}");

    let next = AtomicUsize::new(0);
    let results = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, Into::into) {
            scope.spawn(|| {
                while let Some((mutant, invariant)) =
                    selected.get(next.fetch_add(1, Ordering::Relaxed))
                {
                    let result = search(*mutant, invariant);
                    results.lock().expect("no holder panics").push((mutant, result));
                }
            });
        }
    });

    let mut hints = BTreeSet::new();
    let mut failures = BTreeSet::new();
    for (mutant, result) in results.into_inner().expect("no holder panics") {
        match result {
            Ok(seed) => hints.insert(format!("{mutant:?} {seed}\n")),
            Err(reason) => failures.insert(format!("{mutant:?}: {reason}")),
        };
    }
    if std::env::var_os("OXKEEPER_BLESS").is_some() && only.is_none() {
        std::fs::write(HINTS, String::from_iter(hints)).expect(HINTS);
    }
    assert!(failures.is_empty(), "{failures:#?}");
}

/// Each fault profile must pass without its mutant.
mod fault_profiles {
    use super::{Mutant, find_violation, is_soak};

    fn assert_profile_passes(mutant: Mutant) {
        let seeds = if is_soak() { 400 } else { 40 };
        let failures: Vec<_> = (1..=seeds)
            .filter_map(|seed| Some((seed, find_violation(mutant, false, seed)?)))
            .collect();
        assert!(failures.is_empty(), "failed seeds: {failures:#?}");
    }

    #[test]
    #[ignore = "long"]
    fn invariants_hold_under_frequent_client_failovers() {
        assert_profile_passes(Mutant::OwnerForgotten);
    }

    #[test]
    #[ignore = "long"]
    fn invariants_hold_under_file_loss_kills_and_partitions() {
        assert_profile_passes(Mutant::GapVotes);
    }

    #[test]
    #[ignore = "long"]
    fn invariants_hold_under_file_loss_and_killed_snapshot_senders() {
        assert_profile_passes(Mutant::SnapKeptInMemory);
    }

    #[test]
    #[ignore = "long"]
    fn invariants_hold_under_frequent_connection_resets() {
        assert_profile_passes(Mutant::KeptOverSnapshot);
    }

    #[test]
    #[ignore = "long"]
    fn invariants_hold_under_partitions_and_slow_disks() {
        assert_profile_passes(Mutant::StaleReportCounts);
    }

    #[test]
    #[ignore = "long"]
    fn invariants_hold_when_zookeeper_snapshots_uncommitted_writes() {
        assert_profile_passes(Mutant::SnapshotNotCut);
    }

    #[test]
    #[ignore = "long"]
    fn invariants_hold_under_frequent_leadership_transfers() {
        assert_profile_passes(Mutant::HandedOverEarly);
    }

    #[test]
    #[ignore = "long"]
    fn invariants_hold_under_frequent_rollbacks() {
        assert_profile_passes(Mutant::RangeReopened);
    }

    #[test]
    #[ignore = "long"]
    fn invariants_hold_under_failed_fsyncs_and_power_cuts() {
        assert_profile_passes(Mutant::TailPartlyRewritten);
    }
}
