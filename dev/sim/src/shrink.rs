//! Reduces a failing run: leaves out faults and clients as long as it still fails.
//!
//! The caller makes the runs, in a process of their own where a panic ends it.

use crate::cluster::Scenario;

/// The maximum number of runs, which take a few seconds.
const MAX_RUNS: usize = 400;

/// A failure of a run.
#[derive(Clone, Debug)]
pub struct Failure {
    /// The violation.
    pub violation: String,
    /// The faults that have occurred, with their numbers.
    pub faults: Vec<(usize, String)>,
}

/// Reduces a failing run. `run` returns the failure of a scenario, if it fails.
pub fn shrink(
    scenario: Scenario,
    failure: Failure,
    mut run: impl FnMut(&Scenario) -> Option<Failure>,
) -> (Scenario, Failure) {
    let mut smallest = scenario;
    let mut best = failure;
    let mut left = MAX_RUNS;
    let mut attempt = |scenario: Scenario, smallest: &mut Scenario, best: &mut Failure| {
        if left == 0 {
            return false;
        }
        left -= 1;
        let Some(failure) = run(&scenario) else { return false };
        *smallest = scenario;
        *best = failure;
        true
    };

    // Leave out ever shorter ranges of faults, down to single ones.
    let mut length = best.faults.len().div_ceil(2);
    while length > 0 {
        let mut from = 0;
        while from < best.faults.len() {
            let mut fewer = smallest.clone();
            fewer
                .skipped_faults
                .extend(best.faults.iter().skip(from).take(length).map(|(number, _)| *number));
            if !attempt(fewer, &mut smallest, &mut best) {
                from += length;
            }
        }
        length = if length == 1 { 0 } else { length.div_ceil(2) };
    }

    while smallest.clients > 1 {
        let fewer = Scenario { clients: smallest.clients - 1, ..smallest.clone() };
        if !attempt(fewer, &mut smallest, &mut best) {
            break;
        }
    }
    (smallest, best)
}
