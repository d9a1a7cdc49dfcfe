//! Keeps a server out of its directories while a tool replaces their data.

use crate::Failure;
use oxkeeper_kernel::create;
use oxkeeper_kernel::files::directory_of;
use oxkeeper_store::disk::Lock;
use oxkeeper_store::store::check_no_log_writer;
use oxkeeper_store::{Directories, DiskRef, names};
use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

/// The locks on both `version-2` directories, held until this value is dropped.
pub(crate) struct Locks(Vec<LockFile>);

/// A lock file must not stay in a server's directory: if ZooKeeper runs there, `backup` would take
/// it for a backup, and move the server's data aside. A tool that fails keeps a file that it has
/// found, because its target may be a backup.
struct LockFile {
    path: PathBuf,
    must_remove: bool,
    _lock: Lock,
}

impl Locks {
    /// Creates the directories if necessary, and locks them.
    ///
    /// # Errors
    /// A server is running there, or a directory cannot be written.
    pub(crate) fn acquire(
        disk: &DiskRef,
        directories: &Directories,
        notes: &mut Vec<String>,
    ) -> Result<Self, Failure> {
        check_no_log_writer(directories).map_err(|error| Failure::unexpected(error.to_string()))?;

        let mut files = Vec::new();
        for directory in BTreeSet::from([directories.snapshots(), directories.logs()]) {
            let to_failure = |error| Failure::of_file(&directory, &error);
            create::directories(directory_of(&directory), create::OPEN_DIRECTORY_MODE)
                .map_err(to_failure)?;
            disk.create_directories(&directory).map_err(to_failure)?;

            let path = directory.join(names::LOCK);
            let must_remove = !path.exists();
            let Some(lock) = disk.lock(&path).map_err(to_failure)? else {
                return Err(Failure::unexpected(format!(
                    "{} is in use by a running server: stop it first (oxkeeper.lock is locked)",
                    directory.display()
                )));
            };
            notes.extend(lock.warning.clone());
            files.push(LockFile { path, must_remove, _lock: lock });
        }
        Ok(Self(files))
    }

    /// Also removes the files that existed before, when the locks are released.
    pub(crate) fn remove_files(&mut self) {
        for file in &mut self.0 {
            file.must_remove = true;
        }
    }
}

impl Drop for LockFile {
    /// Removes the file while it is still locked.
    fn drop(&mut self) {
        if self.must_remove {
            let _ = fs::remove_file(&self.path);
        }
    }
}
