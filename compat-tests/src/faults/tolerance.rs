//! The largest difference between two subjects that counts as equal.
//!
//! A tolerance is the spread that ZooKeeper's own three runs stay within in nine scenarios of ten.
//! The tolerances are constants, so that an erratic subject cannot widen them. The report shows the
//! current spreads beside them.

use super::measures::Measure;
use super::sample::{Key, Sample};

pub fn tolerance(key: Key) -> u64 {
    match (key.measure, key.timeout_s) {
        (Measure::Disconnects, _) | (Measure::Expiries, Some(4)) => 1,
        (Measure::Expiries | Measure::Overlaps, _) => 0,
        (Measure::OutageMs | Measure::StalledMs, Some(_)) => 1200,
        (Measure::OutageMs | Measure::StalledMs, None) => 500,
        (Measure::ReleaseMs, _) => 2300,
        // Clients notice an election only through the other measures.
        (Measure::Elections, _) => u64::MAX,
    }
}

/// Returns the 90th percentile of the spreads of these samples.
pub fn typical_spread(samples: &[&Sample], key: Key) -> u64 {
    let mut spreads: Vec<u64> = samples.iter().map(|sample| sample.spread(key)).collect();
    spreads.sort_unstable();
    spreads.get(spreads.len() * 9 / 10).copied().unwrap_or(0)
}
