//! The pass rule. `docs/internals/fault-matrix.md` states it in prose.
//!
//! One run cannot tell a regression from chance, so the screening only flags measures. New runs of
//! both subjects decide whether a flagged measure is worse.

use std::collections::{BTreeMap, BTreeSet};

use super::known_worse::KnownWorse;
use super::measures::{Measure, Measures};
use super::permutation::p_value;
use super::sample::{Key, Sample};
use super::scenarios::Scenario;

#[cfg(test)]
mod tests;

/// Runs of each subject in a flagged scenario.
pub const CONFIRMATION_RUNS: usize = 15;
const MAX_P_VALUE: f64 = 0.01;
/// The shortest session timeout that a promise to keep clients covers.
const MIN_PROMISED_TIMEOUT_S: u64 = 30;

/// A comparison gets the last verdict in this order that any of its measures has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    Equal,
    Better,
    /// Beyond the tolerance in the confirmation too, but chance can explain that.
    Inconclusive,
    /// Worse than ZooKeeper, but listed in `known_worse` and within its ceiling.
    KnownWorse,
    /// Flagged, and without a confirmation.
    Flagged,
    Worse,
}

impl Verdict {
    pub fn is_failure(self) -> bool {
        self >= Verdict::Flagged
    }
}

/// The `idle-` scenarios test lock safety, so they get more chances to show an overlap.
pub fn screening_runs(scenario: &Scenario) -> usize {
    if scenario.name.starts_with("idle-") { 3 } else { 1 }
}

/// Checks what a single run can violate, whatever the references do.
///
/// # Errors
/// If a lock had two holders, or the scenario's promise is broken.
pub fn check_guarantees(scenario: &Scenario, run: &Measures) -> Result<(), &'static str> {
    if run.of_clients(Measure::Overlaps).next().is_some() {
        return Err("a lock had two holders");
    }

    let promise = scenario.promise;
    if promise.max_outage_ms.is_some_and(|max_ms| run.get((Measure::OutageMs, None)) > max_ms) {
        return Err("broken promise: writes did not resume in time");
    }

    for (client, _) in run.of_clients(Measure::Disconnects).chain(run.of_clients(Measure::Expiries))
    {
        let is_covered =
            client.timeout_s() >= MIN_PROMISED_TIMEOUT_S && !scenario.takes_down(client.server);
        if promise.keeps_clients && is_covered {
            return Err("broken promise: a client was disconnected");
        }
    }
    Ok(())
}

/// Returns the largest difference that counts as equal, for the sum of three runs.
///
/// It is the spread that three runs of ZooKeeper stay within in nine scenarios of ten. It is a
/// constant, so that an erratic subject cannot widen it.
fn tolerance_of_three_runs(key: Key) -> u64 {
    match (key.measure, key.timeout_s) {
        (Measure::Disconnects, _) | (Measure::Expiries, Some(4)) => 1,
        (Measure::Expiries | Measure::Overlaps, _) => 0,
        (Measure::OutageMs | Measure::StalledMs, Some(_)) => 3 * 1200,
        (Measure::OutageMs | Measure::StalledMs, None) => 3 * 500,
        (Measure::ReleaseMs, _) => 3 * 2300,
        // Clients notice an election only through the other measures.
        (Measure::Elections, _) => u64::MAX,
    }
}

/// The runs of the binary under test and of one reference.
pub struct Samples {
    pub ours: Sample,
    pub reference: Sample,
}

impl Samples {
    /// Returns `Better`, `Equal` or `Worse`. Swapping the samples mirrors the result.
    fn compare(&self, key: Key) -> Verdict {
        // Rates are compared as fractions, because a third has no exact `f64`.
        let our_runs = self.ours.runs.len() as u64;
        let reference_runs = self.reference.runs.len() as u64;
        let ours = 3 * self.ours.sum(key) * reference_runs;
        let reference = 3 * self.reference.sum(key) * our_runs;
        let tolerance = tolerance_of_three_runs(key).saturating_mul(our_runs * reference_runs);

        if ours.abs_diff(reference) <= tolerance {
            Verdict::Equal
        } else if ours < reference {
            Verdict::Better
        } else {
            Verdict::Worse
        }
    }

    pub fn p_value(&self, key: Key) -> f64 {
        p_value(&self.ours.by_run(key), &self.reference.by_run(key))
    }
}

/// One scenario, judged against one reference.
pub struct Comparison {
    pub known_worse: BTreeMap<Key, KnownWorse>,
    pub screening: Samples,
    /// New runs, made side by side.
    pub confirmation: Option<Samples>,
}

impl Comparison {
    /// Returns the keys that are not zero in some run.
    pub fn keys(&self) -> BTreeSet<Key> {
        let series = std::iter::once(&self.screening).chain(&self.confirmation);
        series.flat_map(|samples| &samples.ours.keys() | &samples.reference.keys()).collect()
    }

    pub fn is_flagged(&self, key: Key) -> bool {
        self.compare(&self.screening, key) == Verdict::Worse
    }

    pub fn verdict(&self) -> Verdict {
        self.keys().into_iter().map(|key| self.verdict_of(key)).max().unwrap_or(Verdict::Equal)
    }

    /// Only flagged measures are tested, because each further test could fail by chance.
    pub fn verdict_of(&self, key: Key) -> Verdict {
        if !self.is_flagged(key) {
            return self.compare(&self.screening, key);
        }

        // The screening run was selected for being bad, so it would bias the test.
        let Some(confirmation) = &self.confirmation else { return Verdict::Flagged };
        match self.compare(confirmation, key) {
            Verdict::Worse if confirmation.p_value(key) > MAX_P_VALUE => Verdict::Inconclusive,
            verdict => verdict,
        }
    }

    fn compare(&self, samples: &Samples, key: Key) -> Verdict {
        let listing = self.known_worse.get(&key);
        let is_known = listing.is_some_and(|it| samples.ours.rate(key) <= it.ceiling);
        match samples.compare(key) {
            Verdict::Worse if is_known => Verdict::KnownWorse,
            verdict => verdict,
        }
    }
}
