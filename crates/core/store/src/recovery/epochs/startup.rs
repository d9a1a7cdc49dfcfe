//! Reads the epoch files for a start, and writes a member's verdict to them.

use super::election::{ElectionState, History};
use super::{ACCEPTED, CURRENT, CURRENT_TEMPORARY, EpochFiles};
use crate::disk::Stored;
use crate::format::epoch_record::EpochRecord;
use crate::recovery::evidence::{Evidence, StoredEpochs, StoredRecord};
use crate::recovery::lost_state_files::unreadable_error;
use crate::recovery::verdict::MemberVerdict;
use crate::recovery::{LogSummary, Refusal};
use std::io;

impl EpochFiles {
    /// Reads the epoch files and the record. The verdict decides what an invalid one means.
    pub(crate) fn read_all(&self) -> StoredEpochs {
        let mut error = None;
        let mut read = |name| match self.read(name) {
            Ok(epoch) => epoch,
            Err(refusal) => {
                error.get_or_insert(refusal);
                None
            }
        };
        let accepted = read(ACCEPTED);
        let current = read(CURRENT);
        let is_announced = read(CURRENT_TEMPORARY).is_some();

        let record = match self.read_record() {
            Stored::Valid(record) => StoredRecord::Valid(record),
            Stored::Missing => StoredRecord::Missing,
            Stored::Corrupt => StoredRecord::Corrupt,
            Stored::Unreadable(error) => StoredRecord::Unreadable(unreadable_error(&error)),
        };
        let directory = self.directory.clone();
        StoredEpochs { directory, accepted, current, is_announced, error, record }
    }

    /// Makes the epoch files and the record claim what the verdict on `evidence` allows.
    ///
    /// # Errors
    /// When a file cannot be written.
    pub fn record_member(
        &self,
        evidence: &Evidence,
        verdict: &MemberVerdict,
    ) -> Result<(), Refusal> {
        let files = &evidence.epochs;
        debug_assert!(
            files.promised() <= verdict.record().accepted,
            "epoch-promised-once: a start forgets no promise"
        );
        if files.record == StoredRecord::Corrupt {
            log::warn!("The state file {} is corrupt", self.record_path().display());
        }

        let write_failed = |error| Refusal::Io(self.write_failed("The epoch files", &error));
        let mut state = self.lock();
        *state = ElectionState::default();
        if verdict.keeps_files() {
            state.history = History::Gap;
        } else {
            self.write_verdict(files, verdict.record(), &evidence.logs).map_err(write_failed)?;
        }

        // With `forceSync=no`, the last committed zxid will fall behind.
        if !evidence.force_sync {
            self.mark_last_committed_stale().map_err(write_failed)?;
        }
        Ok(())
    }

    fn mark_last_committed_stale(&self) -> io::Result<()> {
        let Some(record) = self.record_for_update()? else { return Ok(()) };
        let is_last_committed_stale = record.last_committed.is_some();
        self.update_record(&EpochRecord { is_last_committed_stale, ..record })
    }

    /// Makes the record and the epoch files agree with `new`. `files` is what the start found in
    /// the epoch files. Each of the writes is durable before the next begins.
    fn write_verdict(
        &self,
        files: &StoredEpochs,
        new: &EpochRecord,
        logged: &LogSummary,
    ) -> io::Result<()> {
        // 1. Lower a `currentEpoch` that a new member must not claim. If the record came first, a
        // crash would leave the record of a new member beside a higher `currentEpoch`. The next
        // start would conclude that the member has caught up with a leader since, and give it a
        // full vote.
        if new.is_new && files.current.is_some_and(|file| file > new.current) {
            self.write_current(new.current)?;
        }

        // 2. Write the record before any epoch file is created or raised. A missing or low
        // `acceptedEpoch` may be the only sign that the member is new, and a crash must not erase
        // that sign before the record says so. A crash after this step leaves `acceptedEpoch` below
        // the record, which again makes the member new.
        self.update_record_unless_implied(new)?;

        // 3. Raise `acceptedEpoch` before `currentEpoch`. A crash between the two must not leave
        // the current epoch above the accepted one: Java refuses to start on that
        // (`epochs-in-order`).
        if files.accepted != Some(new.accepted) {
            self.write_accepted(new.accepted)?;
        }

        // 4. Correct `currentEpoch`. A crash before this leaves the old number, which our next
        // start judges against the record. Java would believe it, so it must be right before the
        // member logs anything.
        if files.current != Some(new.current) {
            self.write_current(new.current)?;
        }

        // 5. Record the logs. Missing ones may be the reason why the member is new, so that
        // evidence must stay until step 2 is durable. A record that is current is left to the
        // first append, so that a member rejoins sooner.
        if let Some(log_directory) = &self.log_directory
            && !log_directory.is_current(logged.last.zxid)?
        {
            self.record_logs(logged)?;
        }

        // 6. Remove `initialize` last. If it went first, a crash would lose the operator's
        // confirmation while the old records still showed a gap.
        self.remove_initialize()
    }

    pub(super) fn record_logs(&self, logged: &LogSummary) -> io::Result<()> {
        let Some(log_directory) = &self.log_directory else { return Ok(()) };
        log_directory.record_at_startup(&log_directory.logs()?, logged.last.zxid)
    }

    /// Removes the operator's file `initialize`, if the start has found one.
    pub(super) fn remove_initialize(&self) -> io::Result<()> {
        let Some(initialize) = &self.initialize else { return Ok(()) };
        // The file confirms one start only, so its removal must be durable. If a power cut brought
        // it back, it would excuse a later loss that the operator has never seen.
        match self.disk.remove(initialize) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => self.disk.sync_directory(initialize.parent().unwrap_or(&self.directory)),
        }
    }
}
