//! The use of the record by a standalone server.
//!
//! No leader can supply what such a server has lost. So it refuses to start on any sign of loss,
//! unless the operator has accepted the loss with the file `initialize`. It has no vote, so a
//! corrupt or unreadable record, which shows no loss, only causes a warning.

use super::{ACCEPTED, EpochFiles, find_hole, note_restore};
use crate::disk::{Stored, is_no_space};
use crate::format::epoch_record::{AcceptedMismatch, EpochRecord};
use crate::names;
use crate::recovery::standing::StartupFindings;
use crate::recovery::{Corrupt, LogSummary};
use oxkeeper_proto::zxid::Zxid;

impl EpochFiles {
    /// Compares the files of a standalone server with the record, and changes nothing. Call it
    /// before a snapshot is written, which could hide the loss from the next start.
    ///
    /// # Errors
    /// The directory once had more transactions than now, and there is no `initialize` file.
    pub fn check_standalone(
        &self,
        found: StartupFindings,
        logged: &LogSummary,
    ) -> Result<(), Corrupt> {
        if found.is_initialized {
            return Ok(());
        }
        check_logs_and_snapshots(&found, logged)?;

        let record = self.standalone_evidence();
        if self.ends_early(&record, &found) {
            return Err(self.ends_early_error(&record, found.last));
        }
        find_hole(logged, &record).map_or(Ok(()), |zxid| Err(hole_error(zxid)))
    }

    /// Does the same as [`EpochFiles::check_standalone`], and then updates the record. If these
    /// files join an ensemble later, they count as those of a new member.
    ///
    /// # Errors
    /// The check fails, or the record cannot be written.
    pub fn load_standalone(
        &self,
        found: StartupFindings,
        logged: &LogSummary,
    ) -> Result<(), Corrupt> {
        let mut state = self.lock();
        state.is_standalone = true;
        self.check_standalone(found, logged)?;

        // The records come before the removal of `initialize`. In the other order a crash would
        // lose the operator's confirmation, and the next start would refuse again.
        if matches!(self.read_record(), Stored::Corrupt) {
            log::warn!(
                "The state file {} is corrupt, so missing transactions may go unnoticed. Writing \
                 a new one",
                self.record_path().display()
            );
        }
        match self.record_or_files() {
            Ok(record) => self.update_standalone(record, &found, logged)?,
            Err(error) => log::warn!(
                "Cannot verify that the data is complete: {error}. Correct the owner and \
                 permissions of that file, or check the disk"
            ),
        }

        self.record_logs(logged)
            .map_err(|error| self.write_failed(names::LOG_DIRECTORY, &error))?;
        self.remove_initialize().map_err(|error| self.write_failed(names::EPOCH_RECORD, &error))
    }

    /// Records that the operator has accepted a tree despite its digest, which ends the report of
    /// any mismatch. A snapshot of that tree would not be enough: a start skips a snapshot that
    /// differs from the log. `mismatch` is `None` if the log no longer shows one.
    ///
    /// # Errors
    /// When the record cannot be read or written.
    pub fn accept_mismatch(&self, mismatch: Option<AcceptedMismatch>) -> Result<(), Corrupt> {
        self.change_standalone(|record| {
            record.accepted_mismatch = mismatch.or(record.accepted_mismatch);
            record.reported_mismatch = None;
        })
    }

    /// Records a mismatch that the next transaction would hide, unless there is an earlier one.
    ///
    /// # Errors
    /// When the record cannot be read or written.
    pub fn report_mismatch(&self, first: Zxid) -> Result<(), Corrupt> {
        self.change_standalone(|record| _ = record.reported_mismatch.get_or_insert(first))
    }

    fn change_standalone(&self, change: impl FnOnce(&mut EpochRecord)) -> Result<(), Corrupt> {
        let _changing = self.lock();
        let write_failed = |error| self.write_failed(names::EPOCH_RECORD, &error);

        let mut record = self.record_or_files().map_err(write_failed)?;
        record.mark_standalone();
        change(&mut record);
        self.update_record(&record).map_err(write_failed)
    }

    fn update_standalone(
        &self,
        mut record: EpochRecord,
        found: &StartupFindings,
        logged: &LogSummary,
    ) -> Result<(), Corrupt> {
        note_restore(&mut record, logged);
        let is_update_optional = record.is_new && self.initialize.is_none();

        // The operator has accepted any loss by now, so the lost transactions are forgotten.
        if self.ends_early(&record, found) {
            record.last_committed = None;
        }
        record.lost_log = None;
        record.epoch_starts =
            record.epoch_starts.joined(logged.snapshot_zxid, logged.epoch_starts.clone());
        record.mark_standalone();

        match self.update_record(&record) {
            // A server must start on a full disk, to serve reads. The old record may stay, because
            // it already means `new` and has the same last committed transaction. It only lists
            // fewer epochs.
            Err(error) if is_no_space(&error) && is_update_optional => Ok(()),
            outcome => outcome.map_err(|error| self.write_failed(names::EPOCH_RECORD, &error)),
        }
    }

    /// Returns the record with which the files are compared, or an empty one. It is never written.
    pub fn standalone_evidence(&self) -> EpochRecord {
        match self.read_record() {
            Stored::Valid(record) => record,
            Stored::Missing | Stored::Corrupt | Stored::Unreadable(_) => EpochRecord::default(),
        }
    }

    /// Returns whether the record or `acceptedEpoch` shows that the history once reached further.
    fn ends_early(&self, record: &EpochRecord, found: &StartupFindings) -> bool {
        record.last_committed.is_some_and(|committed| committed.zxid > found.last)
            || (found.is_empty && self.promised_epoch(record) >= 1)
    }

    fn promised_epoch(&self, record: &EpochRecord) -> i64 {
        record.accepted.max(self.read_for_update(ACCEPTED).unwrap_or(0))
    }

    /// Explains that the data ends at `last`, although the record or `acceptedEpoch` shows more.
    fn ends_early_error(&self, record: &EpochRecord, last: Zxid) -> Corrupt {
        let epoch_start = Zxid::new(self.promised_epoch(record) as u32, 0);
        let reached = record.last_committed.map_or(epoch_start, |committed| committed.zxid);

        Corrupt {
            reason: format!(
                "Committed transactions are missing: the data ends at zxid {}, but had reached \
                 {reached} according to {}.",
                Zxid(last.0.max(0)),
                self.record_path().display()
            ),
            remedy: "Check that dataLogDir is configured and its disk is mounted. Only if you \
                     restored an older copy on purpose: create the file `initialize` in \
                     dataLogDir (or dataDir, if that is not set) and restart."
                .to_owned(),
        }
    }
}

/// Fails if the log directory is the wrong one, or an unfinished snapshot lies beyond the logs.
fn check_logs_and_snapshots(found: &StartupFindings, logged: &LogSummary) -> Result<(), Corrupt> {
    if let Some(mismatch) = &logged.mismatch {
        return Err(mismatch.to_startup_error());
    }

    let Some(zxid) = found.unfinished else { return Ok(()) };
    Err(Corrupt {
        reason: format!(
            "Snapshot {zxid} is incomplete, and an older snapshot with the transaction logs only \
             reaches zxid {}.",
            found.last
        ),
        remedy:
            "Restore the snapshot from a backup, or move it away to start from the older state."
                .to_owned(),
    })
}

fn hole_error(zxid: Zxid) -> Corrupt {
    Corrupt {
        reason: format!("The transaction log with zxid {zxid} is missing, but later logs exist."),
        remedy: "Restore it from a backup. Only if you accept losing its transactions: create the \
                 file `initialize` in dataLogDir (or dataDir, if that is not set) and restart."
            .to_owned(),
    }
}
