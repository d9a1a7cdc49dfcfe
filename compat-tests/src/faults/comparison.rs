//! Judges each measure of a scenario against ZooKeeper's. `docs/internals/fault-matrix.md` states
//! the same rules in prose.

use std::collections::BTreeSet;

use super::known_worse::KnownWorse;
use super::measures::{ClientId, Measure};
use super::sample::{Key, Sample};
use super::scenarios::Scenario;
use super::tolerance::tolerance;

#[cfg(test)]
mod tests;

/// The shortest session timeout that a promise to keep clients covers.
const MIN_PROMISED_TIMEOUT_S: u64 = 30;

/// A scenario gets the last verdict in this order that any of its measures has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    Equal,
    Better,
    /// Worse than ZooKeeper, but listed in `known_worse` and within its ceiling.
    KnownWorse,
    Worse,
    BrokenPromise,
    /// Sessions expire that survive on the previous release.
    NewExpiry,
    /// Two clients held the same lock.
    Overlap,
}

impl Verdict {
    pub fn is_failure(self) -> bool {
        self >= Verdict::Worse
    }
}

/// Returns `Better`, `Equal` or `Worse`. Swapping the samples mirrors the result.
pub fn compare(subject: &Sample, reference: &Sample, key: Key) -> Verdict {
    let value = subject.value(key);
    let reference = reference.value(key);

    if value.abs_diff(reference) <= tolerance(key) {
        Verdict::Equal
    } else if value < reference {
        Verdict::Better
    } else {
        Verdict::Worse
    }
}

/// The runs of one scenario.
pub struct Comparison<'a> {
    pub scenario: &'a Scenario,
    pub ours: Sample,
    pub zookeeper: Sample,
    pub previous: Option<Sample>,
    pub known_worse: &'a [KnownWorse],
}

impl Comparison<'_> {
    /// Returns the keys that are not zero for every subject.
    pub fn keys(&self) -> BTreeSet<Key> {
        let samples = [&self.ours, &self.zookeeper].into_iter().chain(&self.previous);
        samples.flat_map(Sample::keys).collect()
    }

    pub fn verdict(&self) -> Verdict {
        self.keys().into_iter().map(|key| self.verdict_of(key)).max().unwrap_or(Verdict::Equal)
    }

    pub fn verdict_of(&self, key: Key) -> Verdict {
        if key.measure == Measure::Overlaps && self.ours.value(key) > 0 {
            return Verdict::Overlap;
        }
        if key.measure == Measure::Expiries && self.new_expiries(key) > tolerance(key) {
            return Verdict::NewExpiry;
        }
        if self.breaks_promise(key) {
            return Verdict::BrokenPromise;
        }

        let is_known = self.listing(key).is_some_and(|it| self.ours.value(key) <= it.ceiling);
        match compare(&self.ours, &self.zookeeper, key) {
            Verdict::Worse if is_known => Verdict::KnownWorse,
            verdict => verdict,
        }
    }

    pub fn listing(&self, key: Key) -> Option<&KnownWorse> {
        self.known_worse.iter().find(|it| it.scenario == self.scenario.name && it.key == key)
    }

    /// Counts the lost sessions of clients that never lose one on the previous release.
    fn new_expiries(&self, key: Key) -> u64 {
        let Some(previous) = &self.previous else { return 0 };

        // A fault that follows the leadership hits other servers in each run.
        let is_any_server = self.scenario.follows_leader();
        let was_lost = |client: ClientId| {
            clients(previous, key).any(|(other, _)| is_any_server || other == client)
        };
        let new = clients(&self.ours, key).filter(|(client, _)| !was_lost(*client));
        new.map(|(_, count)| count).sum()
    }

    /// A promise has no tolerance: one run can break it.
    fn breaks_promise(&self, key: Key) -> bool {
        let promise = self.scenario.promise;
        match (key.measure, key.timeout_s) {
            (Measure::Disconnects | Measure::Expiries, Some(MIN_PROMISED_TIMEOUT_S..)) => {
                promise.keeps_clients
                    && clients(&self.ours, key).any(|(it, _)| !self.scenario.takes_down(it.server))
            }
            (Measure::OutageMs, None) => promise
                .max_outage_ms
                .is_some_and(|max_ms| self.ours.by_run(key).iter().any(|ms| *ms > max_ms)),
            _ => false,
        }
    }
}

/// Returns the key's clients whose value is not zero, once for each such run.
fn clients(sample: &Sample, key: Key) -> impl Iterator<Item = (ClientId, u64)> {
    let all = sample.runs.iter().flat_map(move |run| run.of_clients(key.measure));
    all.filter(move |(client, _)| Some(client.timeout_s()) == key.timeout_s)
}
