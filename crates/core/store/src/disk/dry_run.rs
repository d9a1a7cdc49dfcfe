//! A view of the machine's disk that ignores every change. `preflight` opens the data directories
//! through it, and so predicts a start with the code of that start.

use super::{Disk, DiskFile, Entry, FileRef, Lock, OpenMode, RealDisk};
use std::io;
use std::path::Path;
use std::sync::Arc;

/// Reads the real files, takes no lock, and reports success for changes without making them. Only
/// the creation of a file fails.
#[derive(Clone, Copy, Debug, Default)]
pub struct DryRunDisk;

impl Disk for DryRunDisk {
    /// A missing directory is empty, as it would be after its creation.
    fn list(&self, directory: &Path) -> io::Result<Vec<Entry>> {
        if self.exists(directory)? { RealDisk.list(directory) } else { Ok(Vec::new()) }
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        RealDisk.exists(path)
    }

    fn create_directories(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<FileRef> {
        if mode.creates() {
            return Err(io::ErrorKind::ReadOnlyFilesystem.into());
        }
        Ok(Arc::new(DryRunFile(RealDisk.open(path, OpenMode::Read)?)))
    }

    fn rename(&self, _: &Path, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn remove(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn sync_directory(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn lock(&self, _: &Path) -> io::Result<Option<Lock>> {
        Ok(Some(Lock::new(())))
    }
}

struct DryRunFile(FileRef);

impl DiskFile for DryRunFile {
    fn size(&self) -> io::Result<u64> {
        self.0.size()
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.read_at(buffer, offset)
    }

    fn next_data(&self, offset: u64) -> io::Result<Option<u64>> {
        self.0.next_data(offset)
    }

    fn write_all_at(&self, _: &[u8], _: u64) -> io::Result<()> {
        Ok(())
    }

    fn set_size(&self, _: u64) -> io::Result<()> {
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn evict(&self) -> io::Result<()> {
        Ok(())
    }
}
