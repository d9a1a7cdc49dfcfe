//! Decides when the transaction writer rolls the log and starts a snapshot, by `snapCount` and
//! `snapSizeLimitInKb`.

use super::rollback::RollbackSnapshot;
use super::{ReplayStats, TransactionWriter, exit_fatally};
use crate::disk::snapshots::StartOutcome;
use log::warn;

/// A snapshot that becomes due while another is running is skipped. Once more than this many
/// transactions have accumulated that way, the running snapshot is throttled less, to limit the log
/// that a restart must replay. Replaying this many takes about 0.3 s.
const URGENT_TXNS: u64 = 150_000;

/// Decides when the next snapshot is due. Random limits keep the members of an ensemble from
/// writing theirs at the same time.
pub(super) struct SnapshotSchedule {
    /// Transactions since the last snapshot was due.
    pub txns: u64,
    /// The transactions counted by snapshots that were skipped because another one was running. It
    /// is reset when a snapshot starts, and when the running one is made more urgent.
    skipped_txns: u64,
    /// The log's total of written bytes when the last snapshot was due.
    log_bytes_at_last: u64,
    /// The next snapshot is due after this many transactions, or after `bytes_due` bytes of log.
    txns_due: u64,
    bytes_due: Option<u64>,
    /// The state of the random number generator, which must not be 0.
    random: u64,
    pub rollback: RollbackSnapshot,
}

impl SnapshotSchedule {
    /// Chooses each limit at random between half of its configured value and the full value.
    fn draw_limits(&mut self, snap_count: u32, size_limit_bytes: Option<u64>) {
        let half = u64::from(snap_count / 2).max(1);
        self.txns_due = half + self.random() % half;
        self.bytes_due = size_limit_bytes.map(|limit| {
            let half = (limit / 2).max(1);
            half + self.random() % half
        });
    }

    /// Returns the number of transactions until the next snapshot rolls the log. Returns `u64::MAX`
    /// if the snapshot is overdue: a joining member postpones it for an unknown time.
    pub(super) fn txns_left(&self) -> u64 {
        self.txns_due.checked_sub(self.txns).unwrap_or(u64::MAX)
    }

    /// Returns the next number of an xorshift64* generator.
    fn random(&mut self) -> u64 {
        self.random ^= self.random >> 12;
        self.random ^= self.random << 25;
        self.random ^= self.random >> 27;
        self.random.wrapping_mul(0x2545_f491_4f6c_dd1d)
    }
}

impl TransactionWriter {
    pub(super) fn first_snapshot_schedule(&mut self) -> SnapshotSchedule {
        let ReplayStats { txns, bytes, .. } = self.replayed;
        let log_bytes_at_last = self.ledger.log().total_bytes().saturating_sub(bytes);
        let config = &self.dispatcher.services.config;
        let mut schedule = SnapshotSchedule {
            txns,
            skipped_txns: 0,
            log_bytes_at_last,
            txns_due: 0,
            bytes_due: None,
            random: self.seed | 1,
            rollback: RollbackSnapshot::new(config.compatible_with.is_some()),
        };
        schedule.draw_limits(config.storage.snap_count, config.storage.snap_size_limit_bytes);
        schedule
    }

    pub(super) fn snapshot_if_due(&mut self, schedule: &mut SnapshotSchedule) {
        let bytes = self.ledger.log().total_bytes().saturating_sub(schedule.log_bytes_at_last);
        // Take no snapshot while the server is not serving, because the tree of a joining member
        // may hold transactions that were never committed.
        if !self.dispatcher.services.status.get().is_serving() {
            return;
        }

        let is_for_rollback = schedule.rollback.is_due(|| self.dispatcher.tree().last_zxid())
            && !self.snapshots.is_running();
        let is_due =
            schedule.txns > schedule.txns_due || schedule.bytes_due.is_some_and(|due| bytes > due);
        if !is_due && !is_for_rollback {
            return;
        }

        let config = &self.dispatcher.services.config;
        let is_due_by_size = schedule.txns <= schedule.txns_due;
        schedule.skipped_txns += schedule.txns;
        schedule.draw_limits(config.storage.snap_count, config.storage.snap_size_limit_bytes);
        schedule.txns = 0;
        schedule.log_bytes_at_last = self.ledger.log().total_bytes();

        if let Err(failure) = self.ledger.log().roll_if_possible() {
            exit_fatally(&failure.0);
        }
        if self.snapshots.begin(&self.dispatcher) == StartOutcome::Busy {
            warn!("Too busy to snap, skipping");
            if is_due_by_size || schedule.skipped_txns > URGENT_TXNS {
                schedule.skipped_txns = 0;
                self.snapshots.raise_urgency();
            }
            return;
        }

        if is_for_rollback {
            schedule.rollback = RollbackSnapshot::NotNeeded;
        }
        schedule.skipped_txns = 0;
    }
}
