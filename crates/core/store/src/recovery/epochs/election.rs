//! The writes to the epoch files during an election and a catch-up.
//!
//! Clients wait for these writes, so they normally take only three sequential fsyncs:
//!
//! 1. The temporary files for `acceptedEpoch`, the record and `currentEpoch`, together.
//! 2. The directory, after `acceptedEpoch` is renamed. Then the record is renamed.
//! 3. The directory, after the history is durable and `currentEpoch` is renamed.
//!
//! A power cut before step 3 ends may keep either of the last two renames, both or none. Each
//! outcome looks as if ZooKeeper had accepted the epoch here, and every release starts on that.

use super::{ACCEPTED, CURRENT, CURRENT_TEMPORARY, EpochFiles};
use crate::disk::atomic_file::{
    next_version_path, temporary_path, write_atomically, write_durably_together,
};
use crate::disk::{OpenMode, Stored, is_no_space, read_full};
use crate::format::epoch_record::{EpochRecord, parse_epoch};
use crate::names::EPOCH_RECORD;
use crate::recovery::Refusal;
use std::io;
use std::path::{Path, PathBuf};

/// What this process knows about its epoch files, beyond their content.
#[derive(Default)]
pub(super) struct ElectionState {
    pub history: History,
    /// Whether the server has started without an ensemble.
    pub is_standalone: bool,
    /// See [`EpochFiles::record_other_quorum`].
    pub had_other_quorum: Option<bool>,
    /// An fsynced file that can become `currentEpoch`, with its epoch. It is a temporary file, or
    /// the announcement.
    prepared: Option<(i64, PathBuf)>,
    /// Whether a rename may not be durable yet.
    has_unsynced_rename: bool,
}

/// Whether the member's history is known to be complete.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum History {
    /// The member has neither synchronised nor led since its start.
    #[default]
    Unconfirmed,
    /// The start has found that transactions are missing.
    Gap,
    Whole,
}

impl EpochFiles {
    /// Promises an epoch, durably. `has_lost_log` is whether a log that the member needs was
    /// removed while it was running.
    ///
    /// # Errors
    /// When the disk fails. The promise must not be sent.
    pub fn set_accepted(&self, epoch: i64, has_lost_log: bool) -> io::Result<()> {
        // The lock is held until the record is renamed, so that no other update is overwritten.
        let mut state = self.lock();
        let stored = self.record_for_update()?;
        let has_record = stored.is_some();
        let before = stored.map_or_else(|| self.record_of_files(), Ok)?;
        debug_assert!(epoch >= before.accepted, "epochs-in-order: a promise only grows");

        // A start looks for holes only if the record knows the epoch in `acceptedEpoch`. So if
        // there may be a hole, the record must list the epoch first (`gap-has-no-vote`).
        let may_have_hole =
            state.history == History::Gap || has_lost_log || before.lost_log.is_some();
        if may_have_hole && has_record {
            // After an interrupted promise, only `next` has the number in `acceptedEpoch`.
            let accepted = before.accepted.max(self.read_for_update(ACCEPTED)?);
            self.write_record(&EpochRecord { accepted, next: epoch, ..before.clone() })?;
        }

        // The promised epoch usually becomes the current one, so it is also stored as the record's
        // `next`, and prepared for `currentEpoch`. Neither has an effect before `set_current`.
        let record = EpochRecord { accepted: epoch, next: epoch, ..before }.to_text();
        let number = epoch.to_string();
        let accepted_file = next_version_path(&self.disk, &self.directory, ACCEPTED)?;
        let record_file = next_version_path(&self.disk, &self.directory, EPOCH_RECORD)?;
        let current_file = temporary_path(&self.directory, CURRENT);
        state.prepared = None;
        match write_durably_together(
            &self.disk,
            &[(&accepted_file, &number), (&record_file, &record), (&current_file, &number)],
        ) {
            Ok(()) => state.prepared = Some((epoch, current_file)),
            // A nearly full disk may still have room for one file at a time.
            Err(error) if is_no_space(&error) => {
                write_durably_together(&self.disk, &[(&accepted_file, &number)])?;
            }
            Err(error) => return Err(error),
        }

        // `acceptedEpoch` must be durable before any other rename. A record that is ahead of it
        // looks like a restored backup, and Java does not start if `currentEpoch` is ahead of it.
        self.disk.rename(&accepted_file, &self.directory.join(ACCEPTED))?;
        self.sync_renames(&mut state)?;
        if state.prepared.is_none() {
            write_durably_together(&self.disk, &[(&record_file, &record)])?;
        }

        // A member with a complete history loses no evidence if a power cut undoes this rename, so
        // it leaves the fsync to `set_current`.
        state.has_unsynced_rename = true;
        self.disk.rename(&record_file, &self.directory.join(EPOCH_RECORD))?;
        if may_have_hole || state.history != History::Whole {
            self.sync_renames(&mut state)?;
        }
        Ok(())
    }

    /// Announces an epoch durably, before its first transaction is logged. Java refuses to start on
    /// a log that is ahead of `currentEpoch`, unless the epoch is announced. So either server can
    /// start after a crash at any moment until [`EpochFiles::set_current`].
    ///
    /// # Errors
    /// When the disk fails.
    pub fn announce_current(&self, epoch: i64) -> io::Result<()> {
        // The log may already depend on an earlier announcement. Writing in place could leave an
        // empty file after a crash, so the file is replaced atomically.
        let mut state = self.lock();
        let announcement = self.directory.join(CURRENT_TEMPORARY);
        let Some(prepared) = self.take_prepared(&mut state, epoch) else {
            let number = epoch.to_string();
            return write_atomically(
                &self.disk,
                &self.directory,
                CURRENT_TEMPORARY,
                number.as_bytes(),
            );
        };

        // The file that was prepared for `currentEpoch` is the announcement until `set_current`
        // renames it again, as a start of Java would.
        if prepared != announcement {
            self.disk.rename(&prepared, &announcement)?;
        }
        self.sync_renames(&mut state)?;
        state.prepared = Some((epoch, announcement));
        Ok(())
    }

    /// Returns the announced epoch; `None` once it has become the current one.
    ///
    /// # Errors
    /// When the file cannot be read.
    pub fn announced(&self) -> Result<Option<i64>, Refusal> {
        self.read(CURRENT_TEMPORARY)
    }

    /// Returns whether Java would start on a history that ends with `last`. It refuses one that is
    /// ahead of `currentEpoch`, unless the epoch was announced.
    #[cfg(feature = "sim")]
    pub fn can_zookeeper_start(&self, last: oxkeeper_proto::Zxid) -> bool {
        let reaches = |name| {
            self.read(name).ok().flatten().is_some_and(|epoch| epoch >= i64::from(last.epoch()))
        };
        last.0 <= 0
            || !self.disk.exists(&self.directory.join(CURRENT)).unwrap_or(true)
            || reaches(CURRENT)
            || reaches(CURRENT_TEMPORARY)
    }

    /// Sets the current epoch. The server is about to lead in that epoch or has caught up with its
    /// leader, and the whole history must be durable. From here on the member is no longer new.
    ///
    /// # Errors
    /// When the disk fails. NEWLEADER must not be acknowledged.
    pub fn set_current(&self, epoch: i64) -> io::Result<()> {
        let mut state = self.lock();
        let before = self.record_or_files()?;

        // First store the new epoch as the record's `next`. A crash during the following write can
        // leave either number in `currentEpoch`, and startup ignores a number that the record does
        // not list (`vote-epoch-is-proven`). Usually `set_accepted` has stored it already, and
        // nothing is written. The exceptions are a server that has restarted since, and one that
        // follows a leader whose epoch is below its promise.
        self.update_record_unless_implied(&EpochRecord { next: epoch, ..before.clone() })?;

        // A member that rejoins its leader already has the epoch.
        if !self.has_epoch(&self.directory.join(CURRENT), epoch) {
            self.rename_current(&mut state, epoch)?;
        }
        if state.has_unsynced_rename {
            self.sync_renames(&mut state)?;
        }
        self.remove_announcement()?;

        // An election waits for this function, so the record is not written again if that can be
        // avoided. After a crash, a higher `currentEpoch` proves that the catch-up was complete
        // (see `read_record`), and the next `record_committed` updates the record. Only a new
        // member whose epoch has not grown lacks that proof, and would count as new again.
        if before.is_new && epoch <= before.current {
            let record = EpochRecord { current: epoch, is_new: false, ..self.record_or_files()? };
            self.write_record(&record)?;
        }

        state.history = History::Whole;
        Ok(())
    }

    /// Replaces `currentEpoch`, without the fsync of the directory.
    fn rename_current(&self, state: &mut ElectionState, epoch: i64) -> io::Result<()> {
        let temporary = temporary_path(&self.directory, CURRENT);
        let prepared = self.take_prepared(state, epoch);
        if prepared.is_none() {
            write_durably_together(&self.disk, &[(&temporary, &epoch.to_string())])?;
        }

        state.has_unsynced_rename = true;
        self.disk.rename(&prepared.unwrap_or(temporary), &self.directory.join(CURRENT))
    }

    /// Takes the prepared file, if it has this epoch.
    fn take_prepared(&self, state: &mut ElectionState, epoch: i64) -> Option<PathBuf> {
        let (_, path) = state.prepared.take_if(|(prepared, _)| *prepared == epoch)?;
        // The file may have been removed or replaced during a long catch-up.
        self.has_epoch(&path, epoch).then_some(path)
    }

    /// Writes the record, unless it differs from the file only by the update that
    /// [`EpochFiles::set_current`] has put off. Every reader derives that from `currentEpoch`.
    pub(super) fn update_record_unless_implied(&self, record: &EpochRecord) -> io::Result<()> {
        // A file in another format, or with the keys of a later release, is always rewritten.
        let has_own_format = self.disk.read(&self.record_path()).is_ok_and(|bytes| {
            EpochRecord::parse(&bytes).is_some_and(|stored| stored.to_text().as_bytes() == bytes)
        });
        let is_implied = matches!(self.read_record(), Stored::Valid(read) if read == *record);
        if has_own_format && is_implied { Ok(()) } else { self.write_record(record) }
    }

    fn sync_renames(&self, state: &mut ElectionState) -> io::Result<()> {
        self.disk.sync_directory(&self.directory)?;
        state.has_unsynced_rename = false;
        Ok(())
    }

    /// Returns whether a file contains this epoch. It avoids `Disk::read`, which returns the
    /// remembered content of a state file that is missing or corrupt.
    fn has_epoch(&self, path: &Path, epoch: i64) -> bool {
        let mut bytes = [0; 32];
        let file = self.disk.open(path, OpenMode::Read);
        file.and_then(|file| read_full(&*file, &mut bytes, 0))
            .is_ok_and(|length| parse_epoch(&bytes[..length]) == Some(epoch))
    }
}
