//! Notices a source that no longer follows its ensemble, and tells the server of a good backup.

use super::Backup;
use crate::Failure;
use crate::loss::EXIT_NEEDS_ATTENTION;
use crate::walk::files_of;
use oxkeeper_base::duration;
use oxkeeper_store::{names, stamps};
use std::io;
use std::time::Duration;

/// How long a member may be without service before its data counts as stale.
const STALE_AFTER_MS: i64 = 3_600_000;
/// How long after its last stamp a server that was then killed may have written a log or snapshot.
const STAMP_TOLERANCE: Duration = Duration::from_secs(60);

impl Backup {
    /// Checks that the source has served recently, as far as it records that.
    ///
    /// # Errors
    /// It is an Oxkeeper member that has not served for over an hour.
    pub fn check_fresh(&self, now_ms: i64) -> Result<(), Failure> {
        let Some((served_ms, written)) = stamps::last_served(&self.source.snapshots()) else {
            return Ok(());
        };
        let age_ms = now_ms.saturating_sub(served_ms);

        // Later files are those of a server that writes no stamp, such as a standalone ZooKeeper.
        let files = files_of(&self.source)?;
        let newest_log = files.logs.last().map(|log| files.log_directory.join(&log.name));
        let newest_snapshot = files.snapshots.last().map(|file| files.snapshot_path(file));
        let has_other_run = newest_log.into_iter().chain(newest_snapshot).any(|path| {
            super::size_and_mtime(&path).is_some_and(|(_, time)| time > written + STAMP_TOLERANCE)
        });
        if age_ms <= STALE_AFTER_MS || has_other_run {
            return Ok(());
        }

        let message = format!(
            "The backup is stale: the member in {} has not served for {}, so it may lack the \
             ensemble's later writes. Its files were copied. Bring it back into the ensemble, or \
             back up another member",
            self.source.data.display(),
            duration::coarse(age_ms.unsigned_abs())
        );
        Err(Failure { exit_code: EXIT_NEEDS_ATTENTION, message })
    }

    /// Leaves the time of a good backup for the server, which reports its age. ZooKeeper's
    /// directories stay unchanged.
    ///
    /// # Errors
    /// The source cannot be written.
    pub fn report(&self, is_scheduled: bool, now_ms: i64) -> io::Result<()> {
        let directory = self.source.snapshots();
        if !directory.join(names::EPOCH_RECORD).exists() {
            return Ok(());
        }
        stamps::record_backup(&*self.disk, &directory, is_scheduled, now_ms)
    }
}
