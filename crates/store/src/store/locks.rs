//! The locks that keep a second server or a restore out of the data directories.

use crate::disk::{Directories, DiskRef, Identity, Lock};
use crate::names;
use crate::recovery::OpenError;
use std::path::{Path, PathBuf};

/// Each directory, its lock, and the identity of the locked file.
pub(super) struct DirectoryLocks(Vec<(PathBuf, Lock, Option<Identity>)>);

impl DirectoryLocks {
    pub fn acquire(disk: &DiskRef, directories: &Directories) -> Result<Self, OpenError> {
        let mut paths = vec![directories.logs(), directories.snapshots()];
        paths.dedup();
        let locks = paths.iter().map(|it| Ok((it.clone(), lock(disk, it)?, identity(disk, it))));
        locks.collect::<Result<_, _>>().map(Self)
    }

    /// Locks the directories again whose lock file was deleted or replaced.
    pub fn renew(&mut self, disk: &DiskRef) -> Result<(), OpenError> {
        for (directory, held, known) in &mut self.0 {
            if identity(disk, directory) != *known {
                *held = lock(disk, directory)?;
                *known = identity(disk, directory);
            }
        }
        Ok(())
    }

    pub fn warnings(&self) -> impl Iterator<Item = String> {
        self.0.iter().filter_map(|(_, lock, _)| lock.warning.clone())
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
            "Cannot write to directory {}: {error}",
            directory.display()
        ))),
    }
}
