//! Estimates how long a reload will pause clients, so that it can be refused if sessions would be
//! at risk.
//!
//! Most of the pause is loading the snapshot and replaying the log. The baseline costs below are
//! for a release build on the machine of `docs/performance.md`. They are scaled by the speed of
//! this process's own startup.

use crate::dispatch::log_work::ReplayBacklog;
use oxkeeper_tree::Tree;
use rustix::time::{ClockId, clock_gettime};
use std::time::{Duration, Instant};

const NODE_NS: u64 = 500;
const DATA_BYTE_NS: u64 = 1;
const TXN_NS: u64 = 2000;
const TXN_BYTE_NS: u64 = 2;
const CONNECTION_NS: u64 = 10_000;
const WATCH_NS: u64 = 1000;
/// Closing the log, the exec, and reading the configuration.
const START_MS: u64 = 50;
/// Finding the leader, and catching up with it.
const JOINING_MS: u64 = 100;
/// A startup with a lower baseline cost is too short for calibration.
const MIN_CALIBRATION_NS: u64 = 50_000_000;
const MIN_PERCENT: u64 = 50;

/// What a new binary has to load.
#[derive(Clone, Copy, Debug, Default)]
pub struct StateSize {
    pub nodes: u64,
    pub data_bytes: u64,
    pub backlog: ReplayBacklog,
    pub connections: u64,
    pub watches: u64,
}

impl StateSize {
    pub fn from_tree(tree: &Tree, backlog: ReplayBacklog) -> Self {
        let data_bytes = tree.approximate_data_size().unsigned_abs();
        Self { nodes: tree.node_count() as u64, data_bytes, backlog, ..Self::default() }
    }

    fn baseline_ns(&self) -> u64 {
        self.nodes * NODE_NS
            + self.data_bytes * DATA_BYTE_NS
            + self.backlog.txns * TXN_NS
            + self.backlog.bytes * TXN_BYTE_NS
            + self.connections * CONNECTION_NS
            + self.watches * WATCH_NS
    }
}

/// This machine's loading time as a percentage of the baseline.
#[derive(Clone, Copy, Debug)]
pub struct RecoverySpeed(u64);

impl RecoverySpeed {
    /// Times a recovery, whose size `load_of` returns.
    pub fn measure<T, E>(
        recover: impl FnOnce() -> Result<T, E>,
        load_of: impl FnOnce(&T) -> StateSize,
    ) -> Result<(T, Self), E> {
        let used =
            || Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default();
        let (started, used_before) = (Instant::now(), used());
        let recovered = recover()?;
        // The time spent waiting for a cold disk does not count: a reload reads the files before
        // the pause.
        let took = started.elapsed().min(used().saturating_sub(used_before));
        let speed = Self::after(&load_of(&recovered), took);
        Ok((recovered, speed))
    }

    fn after(load: &StateSize, took: Duration) -> Self {
        match load.baseline_ns() {
            ..MIN_CALIBRATION_NS => Self(100),
            baseline_ns => {
                // The fixed startup cost must not scale with the tree.
                let took = took.saturating_sub(Duration::from_millis(START_MS));
                Self((took.as_nanos() as u64 * 100 / baseline_ns).max(MIN_PERCENT))
            }
        }
    }

    pub fn estimate_pause_ms(self, load: &StateSize, is_member: bool) -> u64 {
        START_MS + u64::from(is_member) * JOINING_MS + load.baseline_ns() / 1_000_000 * self.0 / 100
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pause_estimate_is_calibrated_only_by_a_long_startup() {
        let load = |nodes| StateSize { nodes, ..StateSize::default() };
        let speed =
            |nodes, took_ms| RecoverySpeed::after(&load(nodes), Duration::from_millis(took_ms));
        assert_eq!(
            speed(1_000_000, START_MS + 2000).estimate_pause_ms(&load(3_000_000), false),
            START_MS + 6000
        );
        assert_eq!(
            speed(5, 2000).estimate_pause_ms(&load(3_000_000), true),
            START_MS + JOINING_MS + 1500
        );
    }
}
