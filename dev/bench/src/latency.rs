//! Latency percentiles.

use hdrhistogram::Histogram;

/// Longer latencies are recorded as one hour.
const MAX_NS: u64 = 3_600_000_000_000;

/// A histogram whose percentiles are at most 0.8 % too high. Recording does not allocate.
#[derive(Clone)]
pub struct Latencies(Histogram<u64>);

impl Default for Latencies {
    fn default() -> Self {
        Self(Histogram::new_with_max(MAX_NS, 2).expect("valid bounds"))
    }
}

impl Latencies {
    pub fn record(&mut self, nanoseconds: u64) {
        self.0.saturating_record(nanoseconds);
    }

    pub fn merge(&mut self, other: &Self) {
        self.0 += &other.0;
    }

    pub fn count(&self) -> u64 {
        self.0.len()
    }

    /// Returns a quantile in microseconds: 0.5 is the median, and 1 the maximum.
    pub fn quantile_us(&self, fraction: f64) -> f64 {
        self.0.value_at_quantile(fraction) as f64 / 1e3
    }
}
