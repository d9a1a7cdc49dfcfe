//! Known bugs, put back one at a time: the simulator has to find each. What it does not find is a
//! hole in it.
//!
//! `-- --include-ignored` looks for each in one range of seeds. `OXKEEPER_CASES=all` does it in
//! several and tells the median of how many seeds it took; `OXKEEPER_MUTANT` names the only one to
//! be looked for. Mutants are there only with debug assertions.
//!
//! The search in one range first tries the seed that `mutant_seeds.txt` has for the bug. A seed
//! that no longer finds it only costs time, and `OXKEEPER_BLESS=1` writes the file anew.

#![cfg(debug_assertions)]

use oxkeeper_proto::{Mutant, mutant};
use oxkeeper_sim::{Cluster, ClusterFaults, FaultKind, Scenario};
use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

const STEPS: usize = 4_000;
/// A bug that hides for longer is as good as not found.
const MAX_SEEDS: u64 = 3_000;
/// Where the ranges begin; the first is CI's.
const RANGES: [u64; 5] = [1, 100_000, 200_000, 300_000, 400_000];

const HINTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/mutant_seeds.txt");

/// Returns the seed of CI's range that is expected to find a bug.
fn hint(bug: Mutant) -> Option<u64> {
    let (hints, name) = (std::fs::read_to_string(HINTS).expect(HINTS), format!("{bug:?} "));
    let seed = hints.lines().find_map(|line| line.strip_prefix(&name))?.parse().expect(HINTS);
    (RANGES[0]..RANGES[0] + MAX_SEEDS).contains(&seed).then_some(seed)
}

fn is_all() -> bool {
    std::env::var("OXKEEPER_CASES").is_ok_and(|cases| cases == "all")
}

/// Faults that bring a bug out, where it would hide for long among all others.
fn faults(bug: Mutant) -> Option<ClusterFaults> {
    let mut faults = ClusterFaults::default();
    let rates: &[(FaultKind, u64)] = match bug {
        Mutant::OwnerForgotten => {
            &[(FaultKind::StuckRequests, 100), (FaultKind::ConnectionReset, 2000)]
        }
        Mutant::KeptOverSnapshot => &[(FaultKind::ConnectionReset, 150)],
        Mutant::SnapKeptInMemory | Mutant::RepairNotSynced => &[(FaultKind::FileReplacement, 60)],
        Mutant::StaleReportCounts => &[(FaultKind::Partition, 100), (FaultKind::SlowDisk, 150)],
        Mutant::NewcomerCounts | Mutant::GapVotes => &[
            (FaultKind::FileReplacement, 150),
            (FaultKind::Kill, 800),
            (FaultKind::Partition, 800),
        ],
        _ => return None,
    };
    rates.iter().for_each(|(kind, steps)| faults.0[*kind as usize] = *steps);
    Some(faults)
}

/// The simulator in which a bug is looked for.
fn world(bug: Mutant, seed: u64) -> Cluster {
    let kills_snapshot_senders = matches!(bug, Mutant::SnapKeptInMemory);
    let reloads = matches!(
        bug,
        Mutant::ReloadedInFlight | Mutant::WatchesNotCarried | Mutant::LeaseBegunAnew
    );
    Cluster::from_scenario(Scenario {
        faults: faults(bug),
        kills_snapshot_senders,
        deletes_live_files: bug == Mutant::RepairNotSynced,
        reloads,
        ..Scenario::new(seed)
    })
}

/// How many seeds from here on it takes, and what the last one violates. A seed that also fails
/// without the bug proves nothing, and ends the search.
fn hunt(bug: Mutant, from: u64) -> Option<(u64, String)> {
    let hint = hint(bug).filter(|_| !is_all());
    hint.into_iter().chain(from..from + MAX_SEEDS).find_map(|seed| {
        let run = std::panic::catch_unwind(|| {
            mutant::select(Some(bug));
            world(bug, seed).run(STEPS)
        });
        mutant::select(None);
        let panic = run.err()?;
        let control = std::panic::catch_unwind(|| world(bug, seed).run(STEPS));
        if control.is_err() {
            println!("{bug:?}: seed {seed} fails without the bug, too");
            return Some(None);
        }
        let text = panic
            .downcast_ref::<String>()
            .cloned()
            .or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
        Some(Some((seed - from + 1, text.unwrap_or_default())))
    })?
}

#[test]
#[ignore = "long: cargo xtask test runs it"]
fn simulator_detects_every_mutant() {
    let only = std::env::var("OXKEEPER_MUTANT").ok();
    let wanted: Vec<_> = Mutant::ALL
        .iter()
        .filter(|(bug, _)| only.as_ref().is_none_or(|only| *only == format!("{bug:?}")))
        .collect();
    let ranges = if is_all() { &RANGES[..] } else { &RANGES[..1] };
    // Each violation that is found is a panic.
    let default_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(|_| {}));
    let (next, lines) = (AtomicUsize::new(0), Mutex::new(Vec::new()));
    let hints = Mutex::new(BTreeSet::new());
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, Into::into) {
            scope.spawn(|| {
                while let Some((bug, row)) = wanted.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let mut found: Vec<_> = ranges.iter().map(|from| hunt(*bug, *from)).collect();
                    if let Some((seeds, _)) = &found[0] {
                        let line = format!("{bug:?} {}\n", RANGES[0] + seeds - 1);
                        hints.lock().expect("no holder panics").insert(line);
                    }
                    found.sort_by_key(|found| found.as_ref().map_or(u64::MAX, |(seeds, _)| *seeds));
                    let is_found = found.iter().all(Option::is_some);
                    let line = match &found[found.len() / 2] {
                        Some((seeds, violation)) => format!(
                            "{bug:?} | {row} | {seeds} | {}",
                            violation.lines().next().unwrap_or_default()
                        ),
                        None => format!("{bug:?} | {row} | not in {MAX_SEEDS} seeds"),
                    };
                    let each: Vec<_> = found
                        .iter()
                        .map(|found| {
                            found.as_ref().map_or("-".to_owned(), |(seeds, _)| seeds.to_string())
                        })
                        .collect();
                    println!("{line} ({})", each.join(", "));
                    lines.lock().expect("no holder panics").push((is_found, line));
                }
            });
        }
    });
    std::panic::set_hook(default_hook);
    if std::env::var_os("OXKEEPER_BLESS").is_some() && only.is_none() {
        let hints = String::from_iter(hints.into_inner().expect("no holder panics"));
        std::fs::write(HINTS, hints).expect(HINTS);
    }
    let missed: Vec<_> = lines
        .into_inner()
        .expect("no holder panics")
        .into_iter()
        .filter(|(is_found, _)| !is_found)
        .collect();
    assert!(missed.is_empty() && !wanted.is_empty(), "not found: {missed:#?}");
}

/// Without a bug the same faults violate nothing. `OXKEEPER_CASES=all` tries ten times the seeds.
#[test]
#[ignore = "long: cargo xtask test runs it"]
fn fault_profiles_pass_without_their_mutants() {
    let seeds = if is_all() { 400 } else { 40 };
    for bug in [
        Mutant::OwnerForgotten,
        Mutant::GapVotes,
        Mutant::SnapKeptInMemory,
        Mutant::KeptOverSnapshot,
        Mutant::StaleReportCounts,
    ] {
        for seed in RANGES[0]..RANGES[0] + seeds {
            world(bug, seed).run(STEPS);
        }
    }
}
