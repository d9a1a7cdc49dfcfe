//! The long runs of the simulator. They have debug assertions, which check further invariants.

use std::ops::Range;

use super::builds::SIMULATOR_BUILD;
use super::commands::number_of;
use super::step::Step;

/// Runs the simulator with the arguments that follow.
pub(super) const COMMAND: &[&str] =
    &["cargo", "run", "--profile=assertions", "-p", "oxkeeper-sim", "--"];

const RELEASE_SEEDS: u64 = 20_000;
const RELEASE_STEP_SEEDS: u64 = 5_000;
/// The seeds of releases lie above all that CI or a soak runs.
const FIRST_RELEASE_SEED: u64 = 10_000_000_000;
const SOAK_STEP_SEEDS: u64 = 20_000;

/// Returns the step `seeds::N`, whose seeds depend on the version.
pub(super) fn release_step(name: &str) -> Step {
    step(name, range(name, first_seed(env!("CARGO_PKG_VERSION")), RELEASE_STEP_SEEDS))
}

/// Returns the step `random-seeds::N`, whose seeds depend on `OXKEEPER_SEED`.
pub(super) fn soak_step(name: &str) -> Step {
    step(name, range(name, oxkeeper_testkit::seed(), SOAK_STEP_SEEDS))
}

fn range(name: &str, first: u64, count: u64) -> Range<u64> {
    let from = first + (number_of(name) - 1) * count;
    from..from + count
}

fn step(name: &str, seeds: Range<u64>) -> Step {
    let count = seeds.end - seeds.start;
    Step::new(name, COMMAND)
        .args(&["--from", &seeds.start.to_string(), "--seeds", &count.to_string()])
        .after(&[SIMULATOR_BUILD])
}

/// Only the version decides the seeds, so that nobody can replace a range that fails.
fn first_seed(version: &str) -> u64 {
    let numbers = version.split(['.', '-', '+']).take(3);
    let index = numbers.fold(0, |index, number| {
        index * 1000 + number.parse::<u64>().expect("Cargo has checked the version")
    });
    FIRST_RELEASE_SEED + index * RELEASE_SEEDS
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test::table::TABLE;
    use std::collections::HashSet;

    #[test]
    fn each_version_runs_20_000_seeds_of_its_own() {
        let mut seeds = HashSet::new();
        for version in ["0.8.0", "0.8.1", "0.9.0", "0.10.0", "1.0.0"] {
            let before = seeds.len();
            let names = TABLE.iter().map(|row| row.name());
            for name in names.filter(|name| name.starts_with("seeds::")) {
                seeds.extend(range(&name, first_seed(version), RELEASE_STEP_SEEDS));
            }
            assert_eq!(seeds.len() - before, 20_000, "{version}");
        }
    }
}
