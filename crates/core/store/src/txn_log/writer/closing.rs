//! Closes the transaction log durably, also with `forceSync=no`.

use super::zero_ahead::NextFile;
use super::{SyncError, TxnLog, lock, sync_failure};
use crate::disk::{DiskRef, OpenMode, is_missing};
use crate::names;
use crate::txn_log::directory::LogState;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

/// Fsyncs the log that `forceSync=no` has left unsynced. It can run on another thread while
/// appends continue, so that a later [`TxnLog::close_file`] has little to wait for.
pub struct LogFlush {
    disk: DiskRef,
    directory: PathBuf,
    /// The log file to fsync; `None` if it has no unsynced records.
    path: Option<PathBuf>,
    failed: Arc<OnceLock<String>>,
}

impl LogFlush {
    /// Fsyncs the file and its directory.
    ///
    /// # Errors
    /// The file cannot be opened, or an fsync has failed. The latter is final for the log.
    pub fn run(self) -> io::Result<()> {
        let fail = |path: &Path, error: &io::Error| {
            let _ = self.failed.set(sync_failure(path, error));
        };
        if let Some(path) = &self.path {
            match self.disk.open(path, OpenMode::Read) {
                // The log was rolled and purged meanwhile. The roll has fsynced it.
                Err(error) if is_missing(&error) => {}
                file => {
                    file?.sync_data().inspect_err(|error| fail(path, error))?;
                    let synced = self.disk.sync_directory(&self.directory);
                    synced.inspect_err(|error| fail(&self.directory, error))?;
                }
            }
        }

        self.failed.get().map_or(Ok(()), |reason| Err(io::Error::other(reason.clone())))
    }
}

impl TxnLog {
    /// Returns the work that makes everything up to the last [`TxnLog::sync`] durable.
    pub fn flush_task(&self) -> LogFlush {
        let unsynced = self.current.as_ref().filter(|it| it.fsynced_position < it.durable_position);
        LogFlush {
            disk: self.disk.clone(),
            directory: self.directory.clone(),
            path: unsynced.map(|current| current.path.clone()),
            failed: self.failed.clone(),
        }
    }

    /// Fsyncs and writes the clean marker, so that the next start trusts the end of the log.
    pub fn close(mut self) -> Result<(), SyncError> {
        self.close_file()
    }

    /// Like [`TxnLog::close`], but a later append continues in a new file.
    pub fn close_file(&mut self) -> Result<(), SyncError> {
        // The records come before the marker. A start does not rewrite a log that has the marker,
        // so after a crash in the other order it would trust records that are only in the page
        // cache. Without the marker, the next start is merely slower.
        self.sync()?;
        self.fsync_before_roll()?;

        if matches!(*lock(&self.next), NextFile::Ready { .. }) {
            // Remove the prepared next log. If that fails, the next start removes it.
            let _ = self.disk.remove(&self.directory.join(names::NEXT_LOG));
            *lock(&self.next) = NextFile::Missing;
        }

        if let (Some(log_directory), Some(newest), Some(end)) =
            (&self.log_directory, self.recorded.take(), self.last)
        {
            log_directory.record_added_logs(LogState::Closed { newest, end });
        }
        if self.prefix.is_empty() {
            self.durable_end.record_closed();
        }
        self.leave_file();
        Ok(())
    }
}
