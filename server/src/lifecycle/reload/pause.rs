//! Estimates how long a reload will pause clients, so that it can be refused if sessions would be
//! at risk.
//!
//! Most of the pause is loading the snapshot and replaying the log. The baseline costs below are
//! for a release build on a small virtual machine. They are scaled by the speed of this process's
//! own startup, and by how busy the machine is during the reload.
//!
//! The estimate omits fsync time, although a member needs several fsyncs in a row to reload and
//! rejoin.

use oxkeeper_server_node::disk::recovery::Recovered;
use oxkeeper_server_runtime::system::clock::{BusyInstant, cpu_time};
use oxkeeper_store::store::ReplaySize;
use oxkeeper_tree::Tree;
use rustix::time::ClockId;
use std::time::{Duration, Instant};

// The baseline cost of loading each item.
const NODE_NS: u64 = 500;
const DATA_BYTE_NS: u64 = 1;
const TXN_NS: u64 = 2000;
const TXN_BYTE_NS: u64 = 2;
/// The cost per byte of log records that recovery scans although the snapshot already contains
/// them.
const COVERED_BYTE_NS: u64 = 1;
const CONNECTION_NS: u64 = 10_000;
const WATCH_NS: u64 = 1000;

/// The fixed time for closing the log, the exec, and reading the configuration.
const START_MS: u64 = 50;
/// The time that an ensemble member needs to find the leader and catch up with it.
const JOINING_MS: u64 = 100;
/// A startup whose baseline cost is below this is too short to measure the machine's speed. The
/// baseline costs are then used unscaled.
const MIN_CALIBRATION_NS: u64 = 50_000_000;
/// The lower limit of [`RecoverySpeed`]: however fast the startup was, loading is estimated to take
/// at least this percentage of the baseline cost.
const MIN_PERCENT: u64 = 50;
/// A shorter replay is not worth a snapshot.
const MAX_REPLAY_MS: u64 = 100;
/// A reload always takes a snapshot first if more transactions would be replayed. This is the
/// default `snapCount`, so that postponed snapshots do not lengthen the pause.
const MAX_REPLAY_TXNS: u64 = 100_000;
/// A [`Slowdown`] divides the wall time by at least this much CPU time. For shorter work, a single
/// preemption would otherwise look like a busy machine.
const MIN_SAMPLE: Duration = Duration::from_millis(10);

/// What a new binary has to load.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct StateSize {
    pub nodes: u64,
    pub data_bytes: u64,
    /// The part of the transaction log that must be read after the snapshot.
    pub backlog: ReplaySize,
    pub connections: u64,
    pub watches: u64,
}

impl StateSize {
    pub(crate) fn from_tree(tree: &Tree, backlog: ReplaySize) -> Self {
        let data_bytes = tree.approximate_data_size().unsigned_abs();
        Self { nodes: tree.node_count() as u64, data_bytes, backlog, ..Self::default() }
    }

    fn tree_ns(&self) -> u64 {
        self.nodes * NODE_NS + self.data_bytes * DATA_BYTE_NS
    }

    fn replay_ns(&self) -> u64 {
        self.backlog.txns * TXN_NS + self.backlog.bytes * TXN_BYTE_NS
    }

    /// Whether the speed is better measured without the replay. A reload avoids so long a replay,
    /// and its cost depends on the kind of writes, so it says little about loading a snapshot.
    fn is_replay_misleading(&self, snapshot: &Self) -> bool {
        self.backlog.txns > MAX_REPLAY_TXNS && snapshot.tree_ns() >= MIN_CALIBRATION_NS
    }

    fn baseline_ns(&self) -> u64 {
        self.tree_ns()
            + self.replay_ns()
            + self.backlog.covered_bytes * COVERED_BYTE_NS
            + self.connections * CONNECTION_NS
            + self.watches * WATCH_NS
    }
}

/// The wall time of some work as a percentage of its CPU time. Other processes, CPU limits and slow
/// reads raise it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Slowdown(u64);

impl Slowdown {
    pub(crate) const NONE: Self = Self(100);
    /// Up to this slowdown, the machine does not count as busy.
    pub(crate) const NEGLIGIBLE: Self = Self(125);

    /// Times work that runs on the calling thread only.
    pub(crate) fn measure<E>(work: impl FnOnce() -> Result<(), E>) -> Result<Self, E> {
        let started = Instant::now();
        let used_before = cpu_time(ClockId::ThreadCPUTime);
        work()?;
        Ok(Self::of(
            started.elapsed(),
            cpu_time(ClockId::ThreadCPUTime).saturating_sub(used_before),
        ))
    }

    fn of(wall: Duration, cpu: Duration) -> Self {
        Self((wall.as_micros() * 100 / cpu.max(MIN_SAMPLE).as_micros()).max(100) as u64)
    }

    pub(crate) fn factor(self) -> f64 {
        self.0 as f64 / 100.0
    }

    fn scale(self, time: u64) -> u64 {
        time * self.0 / 100
    }
}

/// This machine's loading time as a percentage of the baseline.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RecoverySpeed(u64);

impl RecoverySpeed {
    /// Times a recovery. The time spent waiting for a cold disk does not count: a reload reads the
    /// files before the pause.
    pub(crate) fn measure<E>(
        recover: impl FnOnce() -> Result<Recovered, E>,
    ) -> Result<(Recovered, Self), E> {
        let started = BusyInstant::now();
        let recovered = recover()?;
        let took = recovered.replayed_at.busy_since(started);
        let size = StateSize::from_tree(&recovered.started.tree, recovered.started.replayed.into());

        let loaded = recovered.loaded;
        let snapshot = StateSize {
            nodes: loaded.nodes,
            data_bytes: loaded.data_bytes,
            backlog: ReplaySize { covered_bytes: size.backlog.bytes, ..ReplaySize::default() },
            ..StateSize::default()
        };
        let speed = if size.is_replay_misleading(&snapshot) {
            Self::calibrate(&snapshot, loaded.at.busy_since(started))
        } else {
            Self::calibrate(&size, took)
        };
        Ok((recovered, speed))
    }

    fn calibrate(size: &StateSize, took: Duration) -> Self {
        match size.baseline_ns() {
            ..MIN_CALIBRATION_NS => Self(100),
            baseline_ns => {
                // Subtract the fixed cost of a start, because the resulting percentage is applied
                // only to the costs that grow with the data.
                let took = took.saturating_sub(Duration::from_millis(START_MS));
                Self((took.as_nanos() as u64 * 100 / baseline_ns).max(MIN_PERCENT))
            }
        }
    }

    pub(crate) fn estimate_pause_ms(
        self,
        size: &StateSize,
        slowdown: Slowdown,
        is_member: bool,
    ) -> u64 {
        slowdown.scale(START_MS + self.to_ms(size.baseline_ns()))
            + u64::from(is_member) * JOINING_MS
    }

    /// Whether the replay has too many transactions, or would take longer than both 100 ms and
    /// loading the tree.
    pub(crate) fn is_snapshot_worthwhile(self, size: &StateSize, slowdown: Slowdown) -> bool {
        let is_slow = size.backlog.txns > 0
            && size.replay_ns() > size.tree_ns()
            && slowdown.scale(self.to_ms(size.replay_ns())) > MAX_REPLAY_MS;
        is_slow || size.backlog.txns > MAX_REPLAY_TXNS
    }

    fn to_ms(self, baseline_ns: u64) -> u64 {
        baseline_ns / 1_000_000 * self.0 / 100
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const IDLE: Slowdown = Slowdown(100);

    #[test]
    fn pause_estimate_grows_with_the_wall_time_of_the_verification() {
        let load = StateSize { nodes: 1_900_000, ..StateSize::default() };
        for (wall_ms, cpu_ms, pause_ms) in [(200, 200, 1000), (3000, 200, 15_000), (8, 0, 1000)] {
            let slowdown =
                Slowdown::of(Duration::from_millis(wall_ms), Duration::from_millis(cpu_ms));
            assert_eq!(RecoverySpeed(100).estimate_pause_ms(&load, slowdown, false), pause_ms);
        }
    }

    #[test]
    fn snapshot_is_taken_before_a_slow_or_long_replay() {
        for (nodes, txns, slowdown, expected) in [
            (5, 50_000, IDLE, false),
            (5, 51_000, IDLE, true),
            (5, 20_000, Slowdown(300), true),
            (300_000, 75_000, Slowdown(300), false),
            (300_000, 76_000, IDLE, true),
            (3_000_000, 100_000, Slowdown(300), false),
            (3_000_000, 100_001, IDLE, true),
        ] {
            let backlog = ReplaySize { txns, ..ReplaySize::default() };
            let load = StateSize { nodes, backlog, ..StateSize::default() };
            assert_eq!(
                RecoverySpeed(100).is_snapshot_worthwhile(&load, slowdown),
                expected,
                "{load:?}"
            );
        }
    }

    #[test]
    fn a_long_replay_does_not_calibrate_the_load_of_a_large_snapshot() {
        for (nodes, txns, expected) in
            [(1_000_000, 100_000, false), (1_000_000, 100_001, true), (1000, 900_000, false)]
        {
            let snapshot = StateSize { nodes, ..StateSize::default() };
            let backlog = ReplaySize { txns, ..ReplaySize::default() };
            assert_eq!(StateSize { backlog, ..snapshot }.is_replay_misleading(&snapshot), expected);
        }
    }

    #[test]
    fn pause_estimate_is_calibrated_only_by_a_long_startup() {
        let load = |nodes| StateSize { nodes, ..StateSize::default() };
        let speed =
            |nodes, took_ms| RecoverySpeed::calibrate(&load(nodes), Duration::from_millis(took_ms));
        assert_eq!(
            speed(1_000_000, START_MS + 2000).estimate_pause_ms(&load(3_000_000), IDLE, false),
            START_MS + 6000
        );
        assert_eq!(
            speed(5, 2000).estimate_pause_ms(&load(3_000_000), IDLE, true),
            START_MS + JOINING_MS + 1500
        );
    }
}
