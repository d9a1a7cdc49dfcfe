//! Keeps the data directories locked across the exec of a reload.
//!
//! An `flock` belongs to the open file. The new binary inherits that file and reuses it instead of
//! locking again, so a second server or a restore can never take the lock in between.

use oxkeeper_server_runtime::system::locks::unpoisoned;
use oxkeeper_store::disk::{DryRunDisk, Entry, Identity, Lock, OpenMode};
use oxkeeper_store::{Disk, DiskRef, FileRef, RealDisk};
use rustix::fs::{FlockOperation, flock};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::{Arc, Mutex, Weak};

/// A [`Disk`] that passes all operations to the real file system, and remembers the open lock files
/// so that a reload can pass them to the new binary.
pub struct LockingDisk {
    disk: DiskRef,
    /// Weak, so that dropping the store releases its locks.
    locks: Mutex<Vec<Weak<File>>>,
}

impl LockingDisk {
    /// `inherited` are the lock files from before a reload, which are locked already. Only weak
    /// references are stored, so the caller must keep the files until the store is open.
    pub(crate) fn new(inherited: &[Arc<File>]) -> Arc<Self> {
        let locks = Mutex::new(inherited.iter().map(Arc::downgrade).collect());
        Arc::new(Self { disk: RealDisk::shared(), locks })
    }

    /// Returns a disk that changes and locks nothing.
    pub fn dry_run() -> Arc<Self> {
        Arc::new(Self { disk: DryRunDisk::with_permissions(), locks: Mutex::default() })
    }

    /// Returns the files whose locks are held.
    pub fn held_locks(&self) -> Vec<Arc<File>> {
        unpoisoned(self.locks.lock()).iter().filter_map(Weak::upgrade).collect()
    }

    /// Returns the held lock file with the device and inode of `path`, or else locks `path`.
    fn find_or_lock(&self, path: &Path) -> io::Result<Arc<File>> {
        let id = |found: io::Result<fs::Metadata>| found.ok().map(|file| (file.dev(), file.ino()));
        let wanted = id(fs::metadata(path));
        let is_wanted = |file: &Arc<File>| wanted.is_some() && id(file.metadata()) == wanted;
        if let Some(file) = self.held_locks().into_iter().find(is_wanted) {
            return Ok(file);
        }

        let file = RealDisk::open_lock_file(path)?;
        flock(&file, FlockOperation::NonBlockingLockExclusive)?;
        let file = Arc::new(file);
        unpoisoned(self.locks.lock()).push(Arc::downgrade(&file));
        Ok(file)
    }
}

impl Disk for LockingDisk {
    fn lock(&self, path: &Path) -> io::Result<Option<Lock>> {
        if !self.is_real() {
            return self.disk.lock(path);
        }

        // If locking fails, try again through `RealDisk`, which interprets the error, so that the
        // caller gets the same result as without this wrapper.
        self.find_or_lock(path).map(|file| Some(Lock::new(file))).or_else(|_| self.disk.lock(path))
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<Entry>> {
        self.disk.list(directory)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.disk.exists(path)
    }

    fn is_real(&self) -> bool {
        self.disk.is_real()
    }

    fn is_dry_run(&self) -> bool {
        self.disk.is_dry_run()
    }

    fn identity(&self, path: &Path) -> io::Result<Identity> {
        self.disk.identity(path)
    }

    fn create_directories(&self, directory: &Path) -> io::Result<()> {
        self.disk.create_directories(directory)
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<FileRef> {
        self.disk.open(path, mode)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.disk.remove(path)
    }

    fn sync_directory(&self, directory: &Path) -> io::Result<()> {
        self.disk.sync_directory(directory)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn held_directory_lock_is_acquired_only_with_the_inherited_descriptor() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("lock");
        let try_lock = |inherited: &[Arc<File>]| LockingDisk::new(inherited).lock(&path).unwrap();
        let first = LockingDisk::new(&[]);
        let lock = first.lock(&path).unwrap().expect("it is free");
        let inherited = first.held_locks();
        drop(lock);
        assert!(try_lock(&[]).is_none());
        let second = try_lock(&inherited).expect("the heir");
        drop(inherited);
        assert!(try_lock(&[]).is_none());
        drop(second);
        assert!(try_lock(&[]).is_some());
    }
}
