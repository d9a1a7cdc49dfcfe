//! Decides when the transaction writer rolls the log and starts a snapshot, by `snapCount` and
//! `snapSizeLimitInKb`.
//!
//! Unless `snapCount` is set, a large tree *postpones* a snapshot that is due by count, until the
//! log is as long as that snapshot would be. The log is not rolled meanwhile, so the newest
//! snapshot and the newest log cover as much as they do without postponing.

use super::rollback::RollbackSnapshot;
use super::{ReplayStats, TransactionWriter, exit_fatally};
use crate::disk::snapshots::{Need, StartOutcome, estimate_snapshot_bytes};
use crate::dispatch::dispatcher::Dispatcher;
use crate::dispatch::log_work::LogEntry;
use crate::dispatch::services::Services;
use crate::system::locks::unpoisoned;
use log::warn;
use oxkeeper_store::format::log::RECORD_OVERHEAD_BYTES;
use oxkeeper_store::names::Compression;

/// A snapshot that becomes due while another is running is skipped. Once more than this many
/// transactions have accumulated that way, the running snapshot is throttled less, to limit the log
/// that a restart must replay. Replaying this many takes about 0.3 s.
const URGENT_TXNS: u64 = 150_000;
/// A smaller snapshot is not postponed. It costs about as much as the log of one interval.
const MIN_POSTPONED_SNAPSHOT_BYTES: u64 = 16 << 20;
/// The most log for which a snapshot is postponed. A restart must replay it.
const MAX_POSTPONED_TXNS: u64 = 1_000_000;
const MAX_POSTPONED_LOG_BYTES: u64 = 192 << 20;
/// The share of the log disk that the retained logs of postponed snapshots may take. Free space is
/// not enough: logs from a quiet hour are still retained when a busy hour needs the disk.
const MAX_RETAINED_DISK_PERCENT: u64 = 10;

/// Returns the estimated size of a snapshot of the tree, if one may have been postponed since the
/// newest file. This locks the store, so the transaction writer must not call it.
pub(crate) fn postponed_snapshot_bytes(dispatcher: &Dispatcher) -> Option<u64> {
    let Services { config, store, .. } = &*dispatcher.services;
    // The estimate says nothing about the size of a compressed file.
    if config.compression() != Compression::None {
        return None;
    }

    let snapshot_bytes = postponable_snapshot_bytes(dispatcher)?;
    let txns = unpoisoned(store.lock()).measure_replay().txns;
    (txns > u64::from(config.storage.snap_count / 2)).then_some(snapshot_bytes)
}

/// Returns the estimated size of a snapshot of the tree, if such a snapshot may be postponed.
fn postponable_snapshot_bytes(dispatcher: &Dispatcher) -> Option<u64> {
    let config = &dispatcher.services.config;
    // A read-only member has clients, but cannot take a snapshot to shorten a reload.
    let may_be_read_only = config.read_only_mode_enabled && config.ensemble.is_some();
    if config.storage.is_snap_count_set || may_be_read_only {
        return None;
    }

    let snapshot_bytes = estimate_snapshot_bytes(&dispatcher.tree());
    (snapshot_bytes > MIN_POSTPONED_SNAPSHOT_BYTES).then_some(snapshot_bytes)
}

/// Returns how much log a purge keeps if snapshots of this size are postponed: the log after each
/// retained snapshot, and the one before the oldest. `None` if that is too much for the log disk, or
/// the size of that disk is unknown.
fn retained_log_bytes(
    snapshot_bytes: u64,
    retain_count: u32,
    disk_bytes: Option<u64>,
) -> Option<u64> {
    let bytes = (u64::from(retain_count) + 1) * snapshot_bytes.min(MAX_POSTPONED_LOG_BYTES);
    (bytes <= disk_bytes? / 100 * MAX_RETAINED_DISK_PERCENT).then_some(bytes)
}

/// How far the next snapshot may be postponed.
struct Postponement {
    max_txns: u64,
    max_log_bytes: u64,
    /// The largest estimate since the last snapshot began. A restart loads that tree, so a much
    /// smaller one needs a snapshot to fit the memory that it is given.
    peak_snapshot_bytes: u64,
    /// Limits the growth of a compressed tree. The size of its file decides how long a DIFF may be.
    max_snapshot_bytes: u64,
    /// The number of transactions at which the snapshot is expected; 0 until it is postponed.
    until_txns: u64,
    /// After this many transactions, a snapshot that is still running is throttled less.
    urgent_txns: u64,
}

/// Decides when the next snapshot is due. Random limits keep the members of an ensemble from
/// writing theirs at the same time.
pub(super) struct SnapshotSchedule {
    /// Transactions since the last snapshot was due.
    txns: u64,
    /// The length of their payloads.
    payload_bytes: u64,
    /// The transactions counted by snapshots that were skipped because another one was running. It
    /// is reset when a snapshot starts, and when the running one is made more urgent.
    skipped_txns: u64,
    /// The log's total of written bytes when the last snapshot was due.
    log_bytes_at_last: u64,
    /// The next snapshot is due after this many transactions, or after `bytes_due` bytes of log.
    txns_due: u64,
    bytes_due: Option<u64>,
    /// `None` after a skipped snapshot, because the log is then longer than `txns` shows.
    postponement: Option<Postponement>,
    /// The state of the random number generator, which must not be 0.
    random: u64,
    pub rollback: RollbackSnapshot,
}

impl SnapshotSchedule {
    /// Chooses each limit at random between half of its configured value and the full value.
    fn draw_limits(&mut self, snap_count: u32, size_limit_bytes: Option<u64>) {
        self.txns_due = self.draw_limit(snap_count.into());
        self.bytes_due = size_limit_bytes.map(|limit| self.draw_limit(limit));
    }

    /// Allows the snapshot after one of this size to be postponed, up to random limits.
    fn allow_postponing(&mut self, snapshot_bytes: u64, compression: Compression) {
        self.postponement = Some(Postponement {
            max_txns: self.draw_limit(MAX_POSTPONED_TXNS),
            max_log_bytes: self.draw_limit(MAX_POSTPONED_LOG_BYTES),
            peak_snapshot_bytes: snapshot_bytes,
            max_snapshot_bytes: match compression {
                Compression::None => u64::MAX,
                Compression::Gz | Compression::Snappy => snapshot_bytes + snapshot_bytes / 10,
            },
            until_txns: 0,
            urgent_txns: URGENT_TXNS,
        });
    }

    fn draw_limit(&mut self, limit: u64) -> u64 {
        let half = (limit / 2).max(1);
        half + self.random() % half
    }

    /// Counts a transaction that has been logged.
    #[inline]
    pub(super) fn record(&mut self, entry: &LogEntry) {
        self.txns += 1;
        self.payload_bytes += entry.payload.len() as u64;
    }

    /// Records the estimated size of a snapshot of the current tree.
    pub(super) fn record_tree_size(&mut self, snapshot_bytes: u64) {
        if let Some(limits) = &mut self.postponement {
            limits.peak_snapshot_bytes = limits.peak_snapshot_bytes.max(snapshot_bytes);
        }
    }

    /// Returns for how many more transactions of the average length a snapshot of this size may be
    /// postponed.
    fn postponable_txns(&mut self, snapshot_bytes: u64) -> u64 {
        self.record_tree_size(snapshot_bytes);
        let Some(limits) = &self.postponement else { return 0 };
        let has_shrunk = snapshot_bytes * 10 < limits.peak_snapshot_bytes * 9;
        if has_shrunk || snapshot_bytes > limits.max_snapshot_bytes {
            return 0;
        }

        let log_bytes = self.payload_bytes + self.txns * RECORD_OVERHEAD_BYTES as u64;
        let bytes_left = snapshot_bytes.min(limits.max_log_bytes).saturating_sub(log_bytes);
        let txns_left = limits.max_txns.saturating_sub(self.txns);
        txns_left.min(bytes_left * self.txns / log_bytes.max(1))
    }

    /// Returns the number of transactions until the next snapshot rolls the log. Returns `u64::MAX`
    /// if the snapshot is overdue: a joining member delays it for an unknown time.
    pub(super) fn txns_left(&self) -> u64 {
        let txns_due = self.postponement.as_ref().map_or(0, |it| it.until_txns).max(self.txns_due);
        txns_due.checked_sub(self.txns).unwrap_or(u64::MAX)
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
        let ReplayStats { txns, bytes, snapshot_bytes, .. } = self.replayed;
        let log_bytes_at_last = self.ledger.log().total_bytes().saturating_sub(bytes);
        let config = &self.dispatcher.services.config;
        let mut schedule = SnapshotSchedule {
            txns,
            payload_bytes: bytes,
            skipped_txns: 0,
            log_bytes_at_last,
            txns_due: 0,
            bytes_due: None,
            postponement: None,
            random: self.seed | 1,
            rollback: RollbackSnapshot::new(config.compatible_with.is_some()),
        };
        schedule.draw_limits(config.storage.snap_count, config.storage.snap_size_limit_bytes);
        self.allow_postponing(&mut schedule, snapshot_bytes);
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
        let is_due_by_count = schedule.txns > schedule.txns_due && !self.postpone(schedule);
        let is_due = is_due_by_count || schedule.bytes_due.is_some_and(|due| bytes > due);
        if !is_due && !is_for_rollback {
            return;
        }

        let config = &self.dispatcher.services.config;
        schedule.skipped_txns += schedule.txns;
        schedule.draw_limits(config.storage.snap_count, config.storage.snap_size_limit_bytes);
        schedule.txns = 0;
        schedule.payload_bytes = 0;
        schedule.postponement = None;
        schedule.log_bytes_at_last = self.ledger.log().total_bytes();

        if let Err(failure) = self.ledger.log().roll_if_possible() {
            exit_fatally(&failure.0);
        }
        let need = if is_for_rollback { Need::Essential } else { Need::Optional };
        if self.snapshots.begin(&self.dispatcher, need) == StartOutcome::Busy {
            warn!("Too busy to snap, skipping");
            if !is_due_by_count || schedule.skipped_txns > URGENT_TXNS {
                schedule.skipped_txns = 0;
                self.snapshots.raise_urgency();
            }
            return;
        }

        if is_for_rollback {
            schedule.rollback = RollbackSnapshot::NotNeeded;
        }
        schedule.skipped_txns = 0;
        self.allow_postponing(schedule, None);
    }

    /// Without `snapshot_bytes`, the last snapshot is of the current tree.
    fn allow_postponing(&self, schedule: &mut SnapshotSchedule, snapshot_bytes: Option<u64>) {
        let snapshot_bytes =
            snapshot_bytes.unwrap_or_else(|| estimate_snapshot_bytes(&self.dispatcher.tree()));
        schedule.allow_postponing(snapshot_bytes, self.dispatcher.services.config.compression());
    }

    /// Postpones the snapshot that is due by count. Returns false if it must be taken now.
    fn postpone(&self, schedule: &mut SnapshotSchedule) -> bool {
        let Some(snapshot_bytes) = postponable_snapshot_bytes(&self.dispatcher) else {
            return false;
        };
        let txns_left = schedule.postponable_txns(snapshot_bytes);
        // After a failed or cancelled snapshot, the log is longer than the schedule knows.
        if txns_left == 0 || self.snapshots.has_failed() {
            return false;
        }

        // The longer logs must neither crowd the log disk nor cause `disk-low`.
        let Services { config, health, .. } = &*self.dispatcher.services;
        let retain_count = config.storage.autopurge_snap_retain_count;
        let log_bytes =
            retained_log_bytes(snapshot_bytes, retain_count, health.limits.log_disk_bytes());
        if log_bytes.is_none_or(|bytes| health.limits.is_disk_low_after_logging(bytes)) {
            return false;
        }

        let Some(postponement) = &mut schedule.postponement else { return false };
        postponement.until_txns = schedule.txns + txns_left;
        if schedule.txns > postponement.urgent_txns {
            postponement.urgent_txns = schedule.txns + URGENT_TXNS;
            if self.snapshots.is_running() {
                self.snapshots.raise_urgency();
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// Returns a schedule whose snapshot is due by count. The last one had 40 MB.
    fn due_schedule(seed: u64, compression: Compression) -> SnapshotSchedule {
        let mut schedule = SnapshotSchedule {
            txns: 50_000,
            payload_bytes: 0,
            skipped_txns: 0,
            log_bytes_at_last: 0,
            txns_due: 0,
            bytes_due: None,
            postponement: None,
            random: seed,
            rollback: RollbackSnapshot::NotNeeded,
        };
        schedule.allow_postponing(40_000_000, compression);
        schedule
    }

    /// Returns the length of the log, in transactions, at which postponing ends.
    fn postponed_txns(seed: u64, record_bytes: u64, snapshot_bytes: u64) -> u64 {
        let mut schedule = due_schedule(seed, Compression::None);
        loop {
            schedule.payload_bytes = schedule.txns * (record_bytes - RECORD_OVERHEAD_BYTES as u64);
            if schedule.postponable_txns(snapshot_bytes) == 0 {
                return schedule.txns;
            }
            schedule.txns += 1000;
        }
    }

    #[test]
    fn a_snapshot_is_postponed_until_the_log_is_as_long() {
        assert_eq!(postponed_txns(1, 200, 40_000_000), 200_000);
        assert_eq!(postponed_txns(1, 1000, 40_000_000), 50_000);
    }

    #[test]
    fn postponing_ends_if_the_tree_shrinks_or_a_compressed_one_grows() {
        for (compression, earlier_megabytes, megabytes, expected) in [
            (Compression::None, 40, 36, true),
            (Compression::None, 40, 35, false),
            (Compression::None, 100, 90, true),
            (Compression::None, 100, 89, false),
            (Compression::Gz, 40, 44, true),
            (Compression::Gz, 40, 45, false),
        ] {
            let mut schedule = due_schedule(1, compression);
            assert!(schedule.postponable_txns(earlier_megabytes * 1_000_000) > 0);
            let is_postponed = schedule.postponable_txns(megabytes * 1_000_000) > 0;
            assert_eq!(is_postponed, expected, "{compression:?}, {megabytes} MB");
        }
    }

    #[test]
    fn snapshots_are_postponed_only_if_the_retained_logs_fit_a_tenth_of_the_disk() {
        for (snapshot_mib, retain_count, disk_mib, expected_mib) in [
            (48, 3, Some(512), None),
            (48, 3, Some(1900), None),
            (48, 3, Some(2000), Some(192)),
            (48, 10, Some(2000), None),
            (4096, 3, Some(8000), Some(768)),
            (48, 3, None, None),
        ] {
            let bytes =
                retained_log_bytes(snapshot_mib * MIB, retain_count, disk_mib.map(|it| it * MIB));
            assert_eq!(bytes, expected_mib.map(|it| it * MIB), "{snapshot_mib} of {disk_mib:?}");
        }
    }

    #[test]
    fn both_caps_are_drawn_between_50_and_100_percent() {
        for (record_bytes, cap_txns) in [(64, 1_000_000), (1024, 192 * MIB / 1024)] {
            let ends = (1..=200).map(|seed| postponed_txns(seed, record_bytes, 4096 * MIB));
            let percents: Vec<u64> = ends.map(|txns| txns * 100 / cap_txns).collect();

            let range = (percents.iter().min(), percents.iter().max());
            assert!(matches!(range, (Some(50..55), Some(95..=100))), "{record_bytes}: {range:?}");
        }
    }
}
