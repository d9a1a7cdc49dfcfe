//! The long runs of the simulator. They have debug assertions, which check further invariants.

use std::ops::Range;

use super::builds::SIMULATOR_BUILD;
use super::extended::PlannedStep;
use super::step::Step;

/// Runs the simulator with the arguments that follow.
pub(super) const COMMAND: &[&str] =
    &["cargo", "run", "--profile=assertions", "-p", "oxkeeper-sim", "--"];

const RELEASE_SEEDS: u64 = 20_000;
const RELEASE_STEPS: u64 = 4;
/// The seeds of releases lie above all that CI or a soak runs.
const FIRST_RELEASE_SEED: u64 = 10_000_000_000;

pub(super) fn step(name: &str, seeds: Range<u64>) -> Step {
    let count = seeds.end - seeds.start;
    Step::new(name, COMMAND).args(&[
        "--from",
        &seeds.start.to_string(),
        "--seeds",
        &count.to_string(),
    ])
}

/// Returns the steps of a version's release check. Their names show their seeds.
pub(super) fn release_steps(version: &str) -> impl Iterator<Item = PlannedStep> {
    let first = first_seed(version);
    let count = RELEASE_SEEDS / RELEASE_STEPS;
    (0..RELEASE_STEPS).map(move |index| {
        let from = first + index * count;
        let name = format!("seeds::{from}-{}", from + count - 1);
        let step = step(&name, from..from + count).after(&[SIMULATOR_BUILD]);
        PlannedStep { part: 6, minutes: 10, step }
    })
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
    use std::collections::HashSet;

    #[test]
    fn each_version_runs_20_000_seeds_of_its_own_and_prints_them() {
        let mut seeds = HashSet::new();
        for version in ["0.8.0", "0.8.1", "0.9.0", "0.10.0", "1.0.0"] {
            let before = seeds.len();
            for PlannedStep { step, .. } in release_steps(version) {
                let [.., from, _, count] = &step.command[..] else { panic!("{}", step.name) };
                let number =
                    |text: &std::ffi::OsStr| text.to_str().unwrap().parse::<u64>().unwrap();
                let range = number(from)..number(from) + number(count);

                assert_eq!(step.name, format!("seeds::{}-{}", range.start, range.end - 1));
                seeds.extend(range);
            }
            assert_eq!(seeds.len() - before, 20_000, "{version}");
        }
    }
}
