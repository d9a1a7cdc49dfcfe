//! The locks that keep a second server or a restore out of the data directories.

use crate::disk::{Directories, Disk as _, DiskRef, Identity, Lock, RealDisk};
use crate::names;
use crate::recovery::OpenError;
use oxkeeper_kernel::files::is_open_for_writing;
use std::fs::File;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// Detects a running ZooKeeper, which takes no lock, before its files are replaced. It would
/// continue to acknowledge writes into a log that no longer has a name.
///
/// # Errors
/// [`OpenError::LogInUse`] if the newest log is known to be open for writing.
pub fn check_no_log_writer(directories: &Directories) -> Result<(), OpenError> {
    // The other server may have no dataLogDir, and then keeps its logs beside the snapshots.
    for directory in [directories.logs(), directories.snapshots()] {
        if let Some(log) = newest_log(&directory).filter(|log| has_writer(log)) {
            return Err(OpenError::LogInUse(log));
        }
    }
    Ok(())
}

fn newest_log(directory: &Path) -> Option<PathBuf> {
    let entries = RealDisk.list(directory).ok()?;
    let logs = entries.iter().filter(|entry| names::is_standard_log_name(&entry.name));
    Some(directory.join(&logs.max_by_key(|entry| names::log_zxid(&entry.name))?.name))
}

fn has_writer(log: &Path) -> bool {
    let Ok(file) = File::open(log) else { return false };
    // Ignore a log with several hard links. This directory may be a hard-linked copy, and the
    // writer may be running in the original directory.
    file.metadata().is_ok_and(|metadata| metadata.nlink() == 1) && is_open_for_writing(&file)
}

/// The locks on the `version-2` directories of a server, held until this value is dropped.
pub(super) struct DirectoryLocks(Vec<LockedDirectory>);

struct LockedDirectory {
    path: PathBuf,
    lock: Lock,
    /// The identity of the locked file, which shows when that is deleted or replaced.
    identity: Option<Identity>,
}

impl DirectoryLocks {
    pub(super) fn acquire(disk: &DiskRef, directories: &Directories) -> Result<Self, OpenError> {
        let mut paths = vec![directories.logs(), directories.snapshots()];
        paths.dedup();

        let mut locked = Vec::new();
        for path in paths {
            let lock = lock(disk, &path)?;
            let identity = identity(disk, &path);
            locked.push(LockedDirectory { path, lock, identity });
        }
        Ok(Self(locked))
    }

    /// Locks the directories again whose lock file was deleted or replaced.
    pub(super) fn renew(&mut self, disk: &DiskRef) -> Result<(), OpenError> {
        for directory in &mut self.0 {
            if identity(disk, &directory.path) != directory.identity {
                directory.lock = lock(disk, &directory.path)?;
                directory.identity = identity(disk, &directory.path);
            }
        }
        Ok(())
    }

    pub(super) fn warnings(&self) -> impl Iterator<Item = String> {
        self.0.iter().filter_map(|directory| directory.lock.warning.clone())
    }
}

fn identity(disk: &DiskRef, directory: &Path) -> Option<Identity> {
    disk.identity(&directory.join(names::LOCK)).ok()
}

fn lock(disk: &DiskRef, directory: &Path) -> Result<Lock, OpenError> {
    match disk.lock(&directory.join(names::LOCK)) {
        Ok(Some(lock)) => Ok(lock),
        Ok(None) => Err(OpenError::InUse(directory.to_owned())),
        Err(error) => Err(OpenError::Directory(format!(
            "Cannot write to directory {}: {}: {error}. Check the owner and permissions of the \
             directory and its files",
            directory.display(),
            names::LOCK
        ))),
    }
}
