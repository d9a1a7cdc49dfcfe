//! Reduces the runs of one subject in one scenario to the values that are compared.

use std::collections::BTreeSet;
use std::fmt;

use super::measures::{Measure, Measures};

/// Runs of each scenario and subject. The tolerances and ceilings of counts assume this number.
pub const RUNS: usize = 3;

/// A measure of all clients with one session timeout or, without a timeout, of the ensemble.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    pub measure: Measure,
    pub timeout_s: Option<u64>,
}

/// The runs of one subject in one scenario.
#[derive(Clone)]
pub struct Sample {
    pub runs: Vec<Measures>,
    pub clients_per_timeout: u64,
}

impl Sample {
    /// Returns the keys whose values are not zero.
    pub fn keys(&self) -> BTreeSet<Key> {
        let cells = self.runs.iter().flat_map(|run| run.0.keys());
        cells
            .map(|&(measure, client)| Key { measure, timeout_s: client.map(|it| it.timeout_s()) })
            .collect()
    }

    /// Returns the sum of a count, or the mean of a time, over all runs.
    pub fn value(&self, key: Key) -> u64 {
        let sum: u64 = self.by_run(key).iter().sum();
        if key.measure.is_time() { sum / self.runs.len() as u64 } else { sum }
    }

    /// Returns the difference between the highest and the lowest run.
    pub fn spread(&self, key: Key) -> u64 {
        let values = self.by_run(key);
        values.iter().max().unwrap_or(&0) - values.iter().min().unwrap_or(&0)
    }

    /// Returns each run's sum of a count, or mean of a time, over the key's clients.
    pub fn by_run(&self, key: Key) -> Vec<u64> {
        self.runs.iter().map(|run| self.value_in(run, key)).collect()
    }

    fn value_in(&self, run: &Measures, key: Key) -> u64 {
        let Some(timeout_s) = key.timeout_s else {
            return run.get((key.measure, None));
        };

        let clients = run.of_clients(key.measure).filter(|(it, _)| it.timeout_s() == timeout_s);
        let sum: u64 = clients.map(|(_, value)| value).sum();
        if key.measure.is_time() { sum / self.clients_per_timeout } else { sum }
    }
}

impl fmt::Display for Key {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.timeout_s {
            Some(timeout_s) => write!(formatter, "{:?} T={timeout_s}", self.measure),
            None => write!(formatter, "{:?} ensemble", self.measure),
        }
    }
}
