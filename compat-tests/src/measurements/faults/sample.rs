//! Reduces the runs of one subject in one scenario to the values that are compared.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::measures::{ClientId, Measure, Measures};
use super::scenarios::Scenario;

/// A measure of all clients with one session timeout or, without a timeout, of the ensemble.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    pub measure: Measure,
    pub timeout_s: Option<u64>,
}

/// The runs of one subject in one scenario.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sample {
    /// Each run's sum of a count, or mean of a time, over the key's clients. Zeros are omitted.
    pub runs: Vec<BTreeMap<Key, u64>>,
}

impl Sample {
    pub fn new(scenario: &Scenario, measured: &[Measures]) -> Sample {
        let mut runs = Vec::new();
        for measures in measured {
            let mut values = BTreeMap::new();
            for (&(measure, client), value) in &measures.0 {
                let key = Key { measure, timeout_s: client.map(ClientId::timeout_s) };
                *values.entry(key).or_insert(0) += value;
            }

            for (key, value) in &mut values {
                if key.measure.is_time() && key.timeout_s.is_some() {
                    *value /= scenario.clients_per_timeout();
                }
            }
            runs.push(values);
        }
        Sample { runs }
    }

    /// Returns the keys whose values are not zero.
    pub fn keys(&self) -> BTreeSet<Key> {
        self.runs.iter().flat_map(BTreeMap::keys).copied().collect()
    }

    pub fn by_run(&self, key: Key) -> Vec<u64> {
        self.runs.iter().map(|run| run.get(&key).copied().unwrap_or(0)).collect()
    }

    pub fn sum(&self, key: Key) -> u64 {
        self.by_run(key).iter().sum()
    }

    /// Returns the events per run, or the mean time.
    pub fn rate(&self, key: Key) -> f64 {
        self.sum(key) as f64 / self.runs.len() as f64
    }
}

impl Key {
    /// Parses what `Display` writes.
    pub fn parse(text: &str) -> Option<Key> {
        let (name, timeout_s) = match text.split_once('/') {
            Some((name, timeout_s)) => (name, Some(timeout_s.parse().ok()?)),
            None => (text, None),
        };
        let measure = Measure::ALL.into_iter().find(|it| format!("{it:?}") == name)?;
        Some(Key { measure, timeout_s })
    }
}

impl fmt::Display for Key {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.timeout_s {
            Some(timeout_s) => write!(formatter, "{:?}/{timeout_s}", self.measure),
            None => write!(formatter, "{:?}", self.measure),
        }
    }
}
