//! A point-in-time reading of all metrics, merged from the per-thread shards.

use super::*;

/// The metrics at one moment.
#[derive(Clone, Debug)]
pub struct Reading {
    pub(super) counters: Vec<u64>,
    pub(super) summaries: Vec<SummaryReading>,
    pub(in crate::metrics) summary_sets: Vec<Vec<(String, SummaryReading)>>,
    pub(in crate::metrics) counter_sets: Vec<Vec<(String, u64)>>,
    /// Latency of all requests in ms, as `srvr` and `stat` print it.
    pub latency: SummaryReading,
    /// Packets received from clients.
    pub packets_received: u64,
    /// Packets sent to clients.
    pub packets_sent: u64,
    /// Sizes of replies.
    pub response_sizes: ResponseSizes,
    pub(super) lifetime_counters: [u64; LifetimeCounter::COUNT],
}

impl Reading {
    /// A counter's sum.
    pub fn counter(&self, counter: Counter) -> u64 {
        self.counters[counter.index()]
    }

    /// A distribution over all threads.
    pub fn summary(&self, summary: Summary) -> &SummaryReading {
        &self.summaries[summary.index()]
    }

    /// A set's distributions by key, sorted by key.
    pub fn summary_set(&self, set: SummarySet) -> &[(String, SummaryReading)] {
        &self.summary_sets[set.index()]
    }

    /// A set's counts by key, sorted by key.
    pub fn counter_set(&self, set: CounterSet) -> &[(String, u64)] {
        &self.counter_sets[set.index()]
    }

    /// Returns a counter that `srst` does not reset.
    pub fn lifetime_counter(&self, counter: LifetimeCounter) -> u64 {
        self.lifetime_counters[counter as usize]
    }
}

/// The buckets of all distributions at one moment.
#[derive(Clone, Debug, Default)]
pub struct Distributions {
    pub(super) summaries: Vec<Distribution>,
    pub(super) sets: Vec<BTreeMap<String, Distribution>>,
    pub(super) stages: [(Distribution, i64); Stage::ALL.len()],
}

impl Distributions {
    /// Returns the buckets of a summary; empty without values.
    pub fn summary(&self, summary: Summary) -> Distribution {
        self.summaries.get(summary.index()).cloned().unwrap_or_default()
    }

    /// Returns the buckets of a key in a set; empty without values.
    pub fn for_key(&self, set: SummarySet, key: &str) -> Distribution {
        self.sets.get(set.index()).and_then(|keys| keys.get(key)).cloned().unwrap_or_default()
    }

    /// Returns the buckets of a stage in microseconds, and their sum.
    pub fn stage(&self, stage: Stage) -> &(Distribution, i64) {
        &self.stages[stage as usize]
    }
}

/// The values of a distribution.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SummaryReading {
    /// Number of values.
    pub count: u64,
    /// Their sum.
    pub sum: i64,
    /// The minimum, 0 without values.
    pub min: i64,
    /// The maximum, 0 without values.
    pub max: i64,
    /// p50, p95, p99 and p999; only for advanced summaries.
    pub percentiles: Option<[i64; 4]>,
}

impl SummaryReading {
    /// Returns the mean with four decimals, rounded as in ZooKeeper.
    pub fn average(&self) -> f64 {
        average(self.sum, self.count)
    }

    pub(super) fn merge<'a>(detail: Detail, cells: impl Iterator<Item = &'a SummaryCell>) -> Self {
        let mut count = 0;
        let mut sum = 0i64;
        let mut min = i64::MAX;
        let mut max = i64::MIN;
        let mut merged = None;

        // Most cells are empty, since each thread records only a few metrics.
        for cell in cells.filter(|cell| cell.count() > 0) {
            count += cell.count();
            sum = sum.wrapping_add(cell.sum());
            min = min.min(cell.min());
            max = max.max(cell.max());
            if detail == Detail::Advanced {
                cell.add_to(merged.get_or_insert_with(MergedHistogram::new));
            }
        }

        // There were no values.
        if min > max {
            min = 0;
            max = 0;
        }

        // A quantile is computed from the middles of buckets, which may lie outside the range of
        // the observed values. It is therefore clamped to that range.
        let quantile = |part| merged.as_ref().map_or(0, |all| all.quantile(part).clamp(min, max));
        let percentiles =
            (detail == Detail::Advanced).then(|| [0.5, 0.95, 0.99, 0.999].map(quantile));
        Self { count, sum, min, max, percentiles }
    }
}

/// Sizes of replies in bytes; -1 before the first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ResponseSizes {
    /// The size of the last reply. If several threads have sent replies, the first shard's is used.
    pub last: i64,
    /// The smallest.
    pub min: i64,
    /// The largest.
    pub max: i64,
}

impl ResponseSizes {
    /// No reply yet.
    pub const NONE: ResponseSizes = ResponseSizes { last: -1, min: -1, max: -1 };

    pub(super) fn merge(self, other: Self) -> Self {
        match (self.last < 0, other.last < 0) {
            (true, _) => other,
            (_, true) => self,
            _ => {
                Self { last: self.last, min: self.min.min(other.min), max: self.max.max(other.max) }
            }
        }
    }
}
