//! What a start finds in a server's files, and what follows from that before any rule is applied.
//!
//! The evidence has two stages. [`Evidence`] is known when the directories are open, and some of it
//! steers the replay. [`ReplayEvidence`] is what the digests show afterwards. Nothing here touches
//! the disk.
//!
//! In this file, *the record* is `oxkeeper.epochs`.

use crate::format::epoch_record::{AcceptedMismatch, EpochRecord};
use crate::recovery::{Corrupt, LogSummary, Refusal, Role};
use oxkeeper_proto::{Mark, Milestone, MismatchRange, MismatchRun, Zxid};
use std::path::PathBuf;

/// The files of a server, as a start has found them. It has no `Default`, so that nobody can ask
/// for a verdict with a part of it.
#[derive(Clone, Debug)]
pub struct Evidence {
    /// As what the server starts.
    pub role: Role,
    /// Whether a server is running on these files, as at a reload.
    pub is_in_use: bool,
    /// The option `forceSync`, without which the last committed zxid is not recorded.
    pub force_sync: bool,
    /// The epoch files and the record.
    pub epochs: StoredEpochs,
    /// The logs after the loaded snapshot.
    pub logs: LogSummary,
    /// The mark that the logs have at the record's last committed zxid.
    pub mark_at_last_committed: Mark,
    /// There is neither a log nor a snapshot.
    pub is_empty: bool,
    /// The restore point in `oxkeeper.restored`.
    pub restore_marker: Option<Zxid>,
    /// An unfinished snapshot beyond the end of the log.
    pub unfinished_snapshot: Option<Zxid>,
    /// The zxid of an unreadable snapshot, if it is uncertain whether an older snapshot and the
    /// logs lead to the same state. It is cleared when a leader's snapshot replaces the data.
    pub corrupt_snapshot: Option<Zxid>,
    /// The first zxid of a log that the log directory must have, and lacks
    /// ([`crate::txn_log::directory`]).
    pub missing_log: Option<Zxid>,
    /// Whether `oxkeeper.logdir` is corrupt while there is no log. It may have been the only sign
    /// of lost data.
    pub is_log_directory_unknown: bool,
    /// Whether the log directory has files that a server creates after its record. They reveal a
    /// record that was deleted.
    pub has_own_log_files: bool,
    /// See [`super::former_member::had_other_quorum`].
    pub had_other_quorum: bool,
    /// The rescue snapshots of a standalone server, the newest first.
    pub rescue_snapshots: Vec<RescueSnapshot>,
    /// Logs of two histories. They are sought only if the record suggests them, because that reads
    /// all logs.
    pub mixed_logs: Option<MixedLogs>,
}

/// The content of the epoch files and of the record.
#[derive(Clone, Debug)]
pub struct StoredEpochs {
    /// Where they are.
    pub directory: PathBuf,
    /// `acceptedEpoch`; `None` if it is missing or invalid.
    pub accepted: Option<i64>,
    /// `currentEpoch`; `None` if it is missing or invalid.
    pub current: Option<i64>,
    /// Whether an unfinished catch-up has left `currentEpoch.tmp`.
    pub is_announced: bool,
    /// Why one of these files is invalid or unreadable.
    pub error: Option<Refusal>,
    /// The record.
    pub record: StoredRecord,
}

/// The outcome of reading the record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoredRecord {
    /// The file has this content.
    Valid(EpochRecord),
    /// The directory is new, or comes from ZooKeeper.
    Missing,
    /// The file may have shown a loss.
    Corrupt,
    /// The file may be intact. The text explains that to an operator.
    Unreadable(Corrupt),
}

/// What the digests have shown in the replay.
#[derive(Clone, Copy, Debug)]
pub struct ReplayEvidence {
    /// Whether the last digest matches, or a JVM's charset may explain the difference.
    pub digests_match: bool,
    /// The tree's last run of mismatches.
    pub last_run: Option<MismatchRun>,
    /// The mismatches at the end of the log that no charset explains.
    pub differing: Option<DifferingDigests>,
}

/// The digests that differ from the tree's at the end of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DifferingDigests {
    /// The first transaction whose digest differs.
    pub first: Zxid,
    /// The digest in that transaction.
    pub expected: u64,
    /// The tree's digest after it.
    pub computed: u64,
    /// The last such transaction.
    pub last: AcceptedMismatch,
    /// Whether intact files cannot cause them.
    pub proves_loss: bool,
    /// Whether they are more than the wrong digests that ZooKeeper occasionally logs.
    pub is_persistent: bool,
}

/// The operator's decisions that change a verdict.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Overrides {
    /// Whether the file `initialize` exists. It confirms that the server should use the data as it
    /// is, even if some is missing.
    pub initialize: bool,
    /// The option `db.autocreate`, if it is set.
    pub autocreate: Option<bool>,
}

/// A snapshot of the tree that a server has saved when it exited with incomplete files.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RescueSnapshot {
    /// The last transaction in it.
    pub zxid: Zxid,
    /// Where it is.
    pub path: PathBuf,
}

/// Two logs that hold different transactions under one zxid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MixedLogs {
    /// The first such zxid.
    pub zxid: Zxid,
    /// The two files.
    pub paths: [PathBuf; 2],
}

impl Overrides {
    /// Returns whether the operator lets the server vote without voters that may have more data.
    pub(crate) fn allows_voting(self) -> bool {
        self.initialize || self.autocreate == Some(true)
    }
}

impl StoredEpochs {
    /// Returns the record if it is valid.
    pub fn record(&self) -> Option<&EpochRecord> {
        match &self.record {
            StoredRecord::Valid(record) => Some(record),
            StoredRecord::Missing | StoredRecord::Corrupt | StoredRecord::Unreadable(_) => None,
        }
    }

    /// Returns the higher one of `acceptedEpoch` and the record's promise.
    pub(crate) fn promised(&self) -> i64 {
        self.accepted.unwrap_or(0).max(self.record().map_or(0, |record| record.accepted))
    }

    /// Returns the record's last committed transaction.
    pub(crate) fn recorded_commit(&self) -> Option<Milestone> {
        self.record()?.last_committed
    }
}

impl Evidence {
    /// Returns the last epoch whose leader is known to hash paths in UTF-8.
    pub fn utf8_epoch(&self) -> Option<u32> {
        self.own_record()?.utf8_epoch
    }

    /// Returns the run of digest mismatches that the member had at run time, unless it is new.
    ///
    /// A mismatch is recorded before the last committed zxid passes it. So each one is either
    /// recorded, or begins after that zxid (`mismatch-survives-restart`).
    pub fn recorded_mismatch(&self) -> Option<MismatchRange> {
        self.own_record().filter(|record| !record.is_new && !self.is_record_outdated())?.mismatch
    }

    /// Returns the first zxid at which a crash may have left a mismatch unrecorded.
    pub fn unrecorded_from(&self) -> Option<Zxid> {
        let record = self.own_record()?;
        let is_current =
            !record.is_new && !record.is_last_committed_stale && !self.is_record_outdated();
        record.last_committed.filter(|_| is_current).map(|committed| committed.zxid.next())
    }

    /// Returns whether the record's last committed transaction is not the one in the logs, or lies
    /// beyond them.
    pub(crate) fn suggests_mixed_logs(&self) -> bool {
        let is_beyond = |committed: Milestone| committed.zxid > self.logs.last.zxid;
        self.other_transaction().is_some() || self.epochs.recorded_commit().is_some_and(is_beyond)
    }

    /// Returns the record's last committed zxid if the logs have another transaction there.
    pub(crate) fn other_transaction(&self) -> Option<Zxid> {
        let committed = self.epochs.recorded_commit()?;
        self.mark_at_last_committed.differs(committed.mark).then_some(committed.zxid)
    }

    /// Returns the record, unless the logs beside it were replaced by another ensemble's. What it
    /// says about digests then does not apply: a JVM with another charset may have led an epoch
    /// with the same number there.
    pub(crate) fn own_record(&self) -> Option<&EpochRecord> {
        let record = self.epochs.record()?;
        let recorded = record.last_committed.map_or(Mark::UNKNOWN, |committed| committed.mark);
        let logged = self.mark_at_last_committed;

        // Without marks to compare, only an `acceptedEpoch` below the record's shows a replacement.
        // A missing `acceptedEpoch` does not, because operators delete that file after epoch
        // errors.
        let are_logs_replaced = if logged == Mark::UNKNOWN || recorded == Mark::UNKNOWN {
            self.epochs.accepted.is_some_and(|accepted| accepted < record.accepted)
        } else {
            logged != recorded
        };
        (!are_logs_replaced).then_some(record)
    }

    /// Returns whether nobody else has promised an epoch here since the record was written.
    pub(crate) fn is_last_promise_recorded(&self) -> bool {
        let accepted = self.epochs.accepted;
        let record = self.epochs.record();
        record.is_some_and(|it| accepted >= Some(it.accepted) && !it.has_zookeeper_run(accepted))
    }

    /// Returns whether the record must excuse no mismatch, because it does not describe these logs.
    pub(crate) fn is_record_outdated(&self) -> bool {
        self.has_later_epoch() || self.hole().is_some()
    }

    /// Returns whether the logs end in an epoch that the record does not know.
    pub(crate) fn has_later_epoch(&self) -> bool {
        self.epochs.record().is_some_and(|record| record.is_before_epoch_of(self.logs.last.zxid))
    }

    /// Returns a zxid in a hole of the committed history that zxids alone do not show. Any epoch
    /// may follow any other, so a log file at the end of an epoch can vanish without a trace in the
    /// remaining logs.
    pub(crate) fn hole(&self) -> Option<Zxid> {
        let record = self.epochs.record()?;
        let logs = &self.logs;
        let committed = record.last_committed.map_or(Zxid::ZERO, |committed| committed.zxid);

        // The running server saw this log disappear, and no snapshot has covered it since.
        if let Some(log) = record.lost_log
            && logs.snapshot_zxid < committed
            && !logs.has_log(log)
        {
            return Some(log);
        }

        // The record lists an epoch whose first transaction is in no log.
        if let Some(first) =
            record.epoch_starts.missing_in(logs.snapshot_zxid, &logs.epoch_starts, committed)
        {
            return Some(first);
        }

        // The logs skip the last committed transaction itself.
        logs.lacks(committed).then_some(committed)
    }
}
