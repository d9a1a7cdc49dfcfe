//! Records a member's digest mismatches in `oxkeeper.epochs` (`mismatch-survives-restart`).
//!
//! A mismatch is recorded before the last committed zxid passes it. So each mismatch that a member
//! had at run time is either recorded, or begins after that zxid.

use super::{EpochFiles, LogSummary, find_hole};
use crate::format::epoch_record::EpochRecord;
use oxkeeper_proto::lineage::Mark;
use oxkeeper_proto::mismatch::MismatchRange;
use oxkeeper_proto::zxid::Zxid;
use std::io;

/// Returns whether a record must excuse no mismatch, because a lost log may be the cause.
///
/// ZooKeeper records neither the end of a mismatch nor what it commits. The epoch files do not show
/// that it has run, because a crash during a promise leaves the same ones. Only a later epoch in
/// the data does.
pub(super) fn is_outdated(record: &EpochRecord, logged: &LogSummary) -> bool {
    let last_epoch = logged.last.zxid.max(Zxid::ZERO).epoch();
    i64::from(last_epoch) > record.accepted.max(record.next) || find_hole(logged, record).is_some()
}

impl EpochFiles {
    /// Records the last run of mismatches, or that there is none. Writes only if that is new.
    ///
    /// # Errors
    /// When the disk fails. The earlier record stays.
    pub fn record_mismatch(&self, mismatch: Option<MismatchRange>) -> io::Result<()> {
        let _changing = self.lock();
        match self.record_for_update()? {
            Some(record) if record.mismatch != mismatch => {
                self.write_record(&EpochRecord { mismatch, ..record })
            }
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
