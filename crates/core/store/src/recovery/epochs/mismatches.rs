//! Records a member's digest mismatches in `oxkeeper.epochs` (`mismatch-survives-restart`).
//!
//! A mismatch is recorded before the last committed zxid passes it. So each mismatch that a member
//! had at run time is either recorded, or begins after that zxid. ZooKeeper records none, so
//! a start does that for a log that ZooKeeper wrote last.

use super::{ACCEPTED, CURRENT, EpochFiles, LogSummary, compare_with_logs, find_hole};
use crate::disk::Stored;
use crate::format::epoch_record::EpochRecord;
use crate::names;
use crate::recovery::standing::{EpochNumbers, StartupFindings, classify};
use oxkeeper_proto::lineage::{Mark, Standing};
use oxkeeper_proto::mismatch::MismatchRange;
use oxkeeper_proto::zxid::Zxid;
use std::io;
use std::path::Path;

/// Returns whether a record must excuse no mismatch, because it does not describe these logs.
pub(super) fn is_outdated(record: &EpochRecord, logged: &LogSummary) -> bool {
    has_later_epoch(record, logged) || find_hole(logged, record).is_some()
}

/// Returns whether ZooKeeper has logged transactions since the record was written. The epoch files
/// do not show that it has run, because a crash during a promise leaves the same ones.
fn has_later_epoch(record: &EpochRecord, logged: &LogSummary) -> bool {
    let last_epoch = logged.last.zxid.max(Zxid::ZERO).epoch();
    i64::from(last_epoch) > record.accepted.max(record.next)
}

impl EpochFiles {
    /// Returns whether ZooKeeper wrote the log last, and nothing shows that files were lost or
    /// replaced. `logs` is the directory of the logs, and `mark_at` looks up a transaction in them.
    pub(crate) fn is_written_by_zookeeper(
        &self,
        mut found: StartupFindings,
        logged: &LogSummary,
        logs: &Path,
        mark_at: impl FnOnce(Zxid) -> Mark,
    ) -> bool {
        let (Ok(accepted), Ok(current)) = (self.read(ACCEPTED), self.read(CURRENT)) else {
            return false;
        };
        // A server creates these after its record, so they reveal a record that was deleted.
        let lacks = |name| self.disk.exists(&logs.join(name)).is_ok_and(|exists| !exists);

        let record = match self.read_record() {
            Stored::Missing if lacks(names::CLEAN_MARKER) && lacks(names::RESERVE) => None,
            Stored::Valid(mut record)
                if has_later_epoch(&record, logged) && find_hole(logged, &record).is_none() =>
            {
                compare_with_logs(&mut record, accepted, logged, mark_at, &mut found);
                Some(record)
            }
            _ => return false,
        };
        let standing =
            classify(EpochNumbers { accepted, current }, record.as_ref(), &found).standing;
        standing == Standing::Whole && found.corrupt_snapshot.is_none()
    }

    /// Records the last run of mismatches, or that there is none, and whether ZooKeeper logged its
    /// last digest. Writes only if that is new.
    ///
    /// # Errors
    /// When the disk fails. The earlier record stays.
    pub fn record_mismatch(
        &self,
        mismatch: Option<MismatchRange>,
        is_from_zookeeper: bool,
    ) -> io::Result<()> {
        let _changing = self.lock();
        let is_new = |record: &EpochRecord| {
            record.mismatch != mismatch || record.is_mismatch_from_zookeeper != is_from_zookeeper
        };
        match self.record_for_update()? {
            Some(record) if is_new(&record) => self.write_record(&EpochRecord {
                mismatch,
                is_mismatch_from_zookeeper: is_from_zookeeper,
                ..record
            }),
            // A record that is derived from the epoch files would not say that the member is new.
            Some(_) | None => Ok(()),
        }
    }

    /// Returns the recorded run of mismatches, unless the member is new. `mark_at` looks up a
    /// transaction in the logs.
    pub fn recorded_mismatch(
        &self,
        logged: &LogSummary,
        mark_at: impl FnOnce(Zxid) -> Mark,
    ) -> Option<MismatchRange> {
        self.read_if_own(mark_at, |record| {
            record.mismatch.filter(|_| !record.is_new && !is_outdated(record, logged))
        })
    }

    /// Records that the last committed zxid will fall behind, as it does with `forceSync=no`.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn mark_last_committed_stale(&self) -> io::Result<()> {
        let _changing = self.lock();
        let Some(record) = self.record_for_update()? else { return Ok(()) };
        let is_last_committed_stale = record.last_committed.is_some();
        self.update_record(&EpochRecord { is_last_committed_stale, ..record })
    }

    /// Returns the first zxid at which a crash may have left a mismatch unrecorded.
    pub fn unrecorded_from(
        &self,
        logged: &LogSummary,
        mark_at: impl FnOnce(Zxid) -> Mark,
    ) -> Option<Zxid> {
        self.read_if_own(mark_at, |record| {
            let is_current =
                !record.is_new && !record.is_last_committed_stale && !is_outdated(record, logged);
            record.last_committed.filter(|_| is_current).map(|committed| committed.zxid.next())
        })
    }
}
