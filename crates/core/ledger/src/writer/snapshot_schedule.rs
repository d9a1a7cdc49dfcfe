//! Decides when the transaction writer rolls the log and starts a snapshot, by `snapCount` and
//! `snapSizeLimitInKb`.
//!
//! Unless `snapCount` is set, a large tree *postpones* a snapshot that is due by count, until the
//! log is as long as that snapshot would be. The log is not rolled meanwhile, so the newest
//! snapshot and the newest log cover as much as they do without postponing.

use super::{Halt, LogEntry, Writer};
use log::warn;
use oxkeeper_store::format::log::RECORD_OVERHEAD_BYTES;
use oxkeeper_store::names::Compression;
use oxkeeper_store::store::ReplaySize;
use oxkeeper_tree::Tree;

/// A snapshot that becomes due while another is running is skipped. Once more than this many
/// transactions have accumulated that way, the running snapshot is throttled less, to limit the log
/// that a restart must replay. Replaying this many takes about 0.3 s.
const URGENT_TXNS: u64 = 150_000;
/// The most log for which a snapshot is postponed. A restart must replay it.
const MAX_POSTPONED_TXNS: u64 = 1_000_000;
pub const MAX_POSTPONED_LOG_BYTES: u64 = 192 << 20;
/// The bytes of a znode in a snapshot, apart from its path and data.
const ZNODE_OVERHEAD_BYTES: u64 = 76;

/// Estimates the size of an uncompressed snapshot, without walking the tree.
pub fn estimate_snapshot_bytes(tree: &Tree) -> u64 {
    tree.approximate_data_size().unsigned_abs() + tree.node_count() as u64 * ZNODE_OVERHEAD_BYTES
}

/// The transactions replayed at startup. They count towards the next snapshot; otherwise a server
/// that restarts often would never take one, and would replay more each time.
#[derive(Clone, Copy, Default)]
pub struct ReplayStats {
    pub txns: u64,
    pub bytes: u64,
    /// The estimated size of the snapshot on which they were replayed, before compression.
    pub snapshot_bytes: Option<u64>,
    /// The number of log files that were read.
    pub logs: usize,
    /// After the replay, the tree's digest did not match the digest that was logged with the last
    /// transaction.
    pub has_diverged: bool,
}

impl From<ReplayStats> for ReplaySize {
    fn from(ReplayStats { txns, bytes, .. }: ReplayStats) -> Self {
        Self { txns, bytes, covered_bytes: 0 }
    }
}

/// The options of the snapshot schedule.
#[derive(Clone, Copy)]
pub struct ScheduleOptions {
    pub snap_count: u32,
    pub size_limit_bytes: Option<u64>,
    /// Only a larger snapshot is postponed. `None` if none is.
    pub min_postponed_bytes: Option<u64>,
    pub compression: Compression,
    /// Seeds the random limits.
    pub seed: u64,
}

impl ScheduleOptions {
    /// Returns the estimated size of a snapshot of the tree, if such a snapshot may be postponed.
    pub fn postponable_snapshot_bytes(&self, tree: &Tree) -> Option<u64> {
        let snapshot_bytes = estimate_snapshot_bytes(tree);
        (snapshot_bytes > self.min_postponed_bytes?).then_some(snapshot_bytes)
    }
}

/// What the thread that writes snapshots is doing.
#[derive(Clone, Copy)]
pub struct SnapshotStatus {
    pub is_running: bool,
    /// The last snapshot has failed or was cancelled.
    pub has_failed: bool,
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
    options: ScheduleOptions,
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
}

impl SnapshotSchedule {
    /// `log_bytes` is the log's total of written bytes.
    pub(super) fn new(
        options: ScheduleOptions,
        replayed: ReplayStats,
        log_bytes: u64,
        tree: &Tree,
    ) -> Self {
        let mut schedule = Self {
            options,
            txns: replayed.txns,
            payload_bytes: replayed.bytes,
            skipped_txns: 0,
            log_bytes_at_last: log_bytes.saturating_sub(replayed.bytes),
            txns_due: 0,
            bytes_due: None,
            postponement: None,
            random: options.seed | 1,
        };
        schedule.draw_limits();
        // Without a size, the last snapshot is of the current tree.
        schedule.allow_postponing(
            replayed.snapshot_bytes.unwrap_or_else(|| estimate_snapshot_bytes(tree)),
        );
        schedule
    }

    /// Begins the next interval, at this total of written bytes.
    fn restart(&mut self, log_bytes: u64) {
        self.skipped_txns += self.txns;
        self.draw_limits();
        self.txns = 0;
        self.payload_bytes = 0;
        self.postponement = None;
        self.log_bytes_at_last = log_bytes;
    }

    /// Chooses each limit at random between half of its configured value and the full value.
    fn draw_limits(&mut self) {
        self.txns_due = self.draw_limit(self.options.snap_count.into());
        self.bytes_due = self.options.size_limit_bytes.map(|limit| self.draw_limit(limit));
    }

    /// Allows the snapshot after one of this size to be postponed, up to random limits.
    fn allow_postponing(&mut self, snapshot_bytes: u64) {
        self.postponement = Some(Postponement {
            max_txns: self.draw_limit(MAX_POSTPONED_TXNS),
            max_log_bytes: self.draw_limit(MAX_POSTPONED_LOG_BYTES),
            peak_snapshot_bytes: snapshot_bytes,
            max_snapshot_bytes: match self.options.compression {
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

/// Rolls the log and starts a snapshot, if one is due.
#[inline]
pub(super) fn snapshot_if_due(writer: &mut impl Writer) -> Result<(), Halt> {
    // Take no snapshot while the server is not serving, because the tree of a joining member may
    // hold transactions that were never committed.
    if !writer.is_serving() {
        return Ok(());
    }

    let state = writer.state();
    let log_bytes = state.ledger.log().total_bytes();
    let schedule = &state.schedule;
    let new_bytes = log_bytes.saturating_sub(schedule.log_bytes_at_last);
    let is_due_by_size = schedule.bytes_due.is_some_and(|due| new_bytes > due);
    let is_due_by_count = schedule.txns > schedule.txns_due && !postpone(writer);
    if !is_due_by_count && !is_due_by_size {
        return Ok(());
    }

    let state = writer.state();
    state.schedule.restart(log_bytes);
    state.ledger.log().roll_if_possible().map_err(|failure| Halt::LogFailed(failure.0))?;

    if !writer.begin_snapshot() {
        warn!("Too busy to snap, skipping");
        let schedule = &mut writer.state().schedule;
        if !is_due_by_count || schedule.skipped_txns > URGENT_TXNS {
            schedule.skipped_txns = 0;
            writer.hurry_snapshot();
        }
        return Ok(());
    }

    let snapshot_bytes = estimate_snapshot_bytes(&writer.tree());
    let schedule = &mut writer.state().schedule;
    schedule.skipped_txns = 0;
    schedule.allow_postponing(snapshot_bytes);
    Ok(())
}

/// Postpones the snapshot that is due by count. Returns false if it must be taken now.
fn postpone(writer: &mut impl Writer) -> bool {
    let options = writer.state().schedule.options;
    let Some(snapshot_bytes) = options.postponable_snapshot_bytes(&writer.tree()) else {
        return false;
    };
    let txns_left = writer.state().schedule.postponable_txns(snapshot_bytes);
    // After a failed or cancelled snapshot, the log is longer than the schedule knows.
    let status = writer.snapshot_status();
    if txns_left == 0 || status.has_failed || !writer.has_room_to_postpone(snapshot_bytes) {
        return false;
    }

    let schedule = &mut writer.state().schedule;
    let Some(postponement) = &mut schedule.postponement else { return false };
    postponement.until_txns = schedule.txns + txns_left;
    if schedule.txns > postponement.urgent_txns {
        postponement.urgent_txns = schedule.txns + URGENT_TXNS;
        if status.is_running {
            writer.hurry_snapshot();
        }
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// Returns a schedule whose snapshot is due by count. The last one had 40 MB.
    fn due_schedule(seed: u64, compression: Compression) -> SnapshotSchedule {
        let options = ScheduleOptions {
            snap_count: 50_000,
            size_limit_bytes: None,
            min_postponed_bytes: Some(0),
            compression,
            seed,
        };
        let replayed =
            ReplayStats { txns: 50_000, snapshot_bytes: Some(40_000_000), ..Default::default() };
        SnapshotSchedule::new(options, replayed, 0, &Tree::new(Default::default()))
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
    fn both_caps_are_drawn_between_50_and_100_percent() {
        for (record_bytes, cap_txns) in [(64, 1_000_000), (1024, 192 * MIB / 1024)] {
            let ends = (1..=200).map(|seed| postponed_txns(seed, record_bytes, 4096 * MIB));
            let percents: Vec<u64> = ends.map(|txns| txns * 100 / cap_txns).collect();

            let range = (percents.iter().min(), percents.iter().max());
            assert!(matches!(range, (Some(50..55), Some(95..=100))), "{record_bytes}: {range:?}");
        }
    }
}
