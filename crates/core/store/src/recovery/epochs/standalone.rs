//! Writes a standalone server's verdict to the record.

use super::EpochFiles;
use crate::disk::{Stored, is_no_space};
use crate::format::epoch_record::{AcceptedMismatch, EpochRecord};
use crate::names;
use crate::recovery::verdict::StandaloneVerdict;
use crate::recovery::{Corrupt, LogSummary};
use oxkeeper_proto::zxid::Zxid;

impl EpochFiles {
    /// Records that the server runs standalone. If these files join an ensemble later, they count
    /// as those of a new member.
    pub(crate) fn record_standalone(
        &self,
        verdict: &StandaloneVerdict,
        logged: &LogSummary,
    ) -> Result<(), Corrupt> {
        let mut state = self.lock();
        state.is_standalone = true;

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
            Ok(record) => self.update_standalone(record, verdict, logged)?,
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
        verdict: &StandaloneVerdict,
        logged: &LogSummary,
    ) -> Result<(), Corrupt> {
        record.note_restore(logged.only_snapshot());
        let is_update_optional = record.is_new && self.initialize.is_none();

        // The operator has accepted any loss by now, so the lost transactions are forgotten.
        if verdict.ends_early() {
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
}
