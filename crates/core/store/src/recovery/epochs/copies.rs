//! Records in `oxkeeper.epochs` whether a member's tree is an unconfirmed copy of a leader's
//! (`copy-is-no-witness`).

use super::{CURRENT_TEMPORARY, EpochFiles};
use crate::disk::atomic_file::{next_version_path, rename_into_place, write_durably_together};
use crate::format::epoch_record::EpochRecord;
use crate::names::EPOCH_RECORD;
use std::io;

impl EpochFiles {
    /// Does the same as [`EpochFiles::announce_current`], and records that the tree is a copy. The
    /// two files share their fsyncs. Call it before a leader's snapshot replaces the data.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn announce_copy(&self, epoch: i64) -> io::Result<()> {
        let _changing = self.lock();
        let record = EpochRecord { is_copy: true, ..self.record_or_files()? };

        let epoch_file = next_version_path(&self.disk, &self.directory, CURRENT_TEMPORARY)?;
        let record_file = next_version_path(&self.disk, &self.directory, EPOCH_RECORD)?;
        write_durably_together(
            &self.disk,
            &[(&epoch_file, &epoch.to_string()), (&record_file, &record.to_text())],
        )?;

        self.disk.rename(&epoch_file, &self.directory.join(CURRENT_TEMPORARY))?;
        rename_into_place(&self.disk, &self.directory, &record_file, EPOCH_RECORD)
    }

    /// Records that the tree is no unconfirmed copy. Writes only if that is new.
    ///
    /// # Errors
    /// When the disk fails. The earlier record stays, which claims less.
    pub fn clear_copy(&self) -> io::Result<()> {
        let _changing = self.lock();
        match self.record_for_update()?.filter(|record| record.is_copy) {
            Some(record) => self.write_record(&EpochRecord { is_copy: false, ..record }),
            None => Ok(()),
        }
    }
}
