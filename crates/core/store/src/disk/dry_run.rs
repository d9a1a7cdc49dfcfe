//! A view of the machine's disk that ignores every change. `preflight` opens the data directories
//! through it, and so predicts a start with the code of that start.

use super::{Disk, DiskFile, Entry, FileRef, Identity, Lock, OpenMode, RealDisk};
use oxkeeper_base::unpoisoned;
use oxkeeper_kernel::files::directory_of;
use rustix::fs::{Access, access};
use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

/// Reads the real files, and holds no lock. A change fails if its permission is missing, and never
/// reaches the disk.
#[derive(Default)]
pub struct DryRunDisk {
    /// New files stay in memory, because a start reads back what it has written.
    created: Mutex<HashMap<PathBuf, FileRef>>,
}

/// Tests the permission to create or remove a name. A missing directory would be created in the
/// nearest one that exists.
fn check_may_change(path: &Path) -> io::Result<()> {
    let directory = directory_of(path).ancestors().find(|directory| directory.exists());
    Ok(access(directory.unwrap_or(Path::new(".")), Access::WRITE_OK | Access::EXEC_OK)?)
}

impl Disk for DryRunDisk {
    /// A missing directory is empty, as it would be after its creation.
    fn list(&self, directory: &Path) -> io::Result<Vec<Entry>> {
        if RealDisk.exists(directory)? { RealDisk.list(directory) } else { Ok(Vec::new()) }
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        Ok(unpoisoned(self.created.lock()).contains_key(path) || RealDisk.exists(path)?)
    }

    fn identity(&self, path: &Path) -> io::Result<Identity> {
        let is_new = unpoisoned(self.created.lock()).contains_key(path);
        if is_new { Ok(Identity::default()) } else { RealDisk.identity(path) }
    }

    fn create_directories(&self, directory: &Path) -> io::Result<()> {
        if directory.is_dir() { Ok(()) } else { check_may_change(directory) }
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<FileRef> {
        let mut created = unpoisoned(self.created.lock());
        if mode.creates() {
            check_may_change(path)?;
            created.insert(path.to_owned(), Arc::new(NewFile::default()));
        }
        if let Some(file) = created.get(path) {
            return Ok(file.clone());
        }
        // A start replaces a log that it may not write, which needs only the directory.
        Ok(Arc::new(ExistingFile(RealDisk.open(path, OpenMode::Read)?)))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        check_may_change(to)?;
        let mut created = unpoisoned(self.created.lock());
        if let Some(file) = created.remove(from) {
            created.insert(to.to_owned(), file);
        }
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        unpoisoned(self.created.lock()).remove(path);
        check_may_change(path)
    }

    fn sync_directory(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    /// Grants even a lock that is held, as it will be free once that server has stopped.
    fn lock(&self, path: &Path) -> io::Result<Option<Lock>> {
        check_may_change(path)?;
        if path.exists() {
            RealDisk::open_lock_file(path)?;
        }
        Ok(Some(Lock::new(())))
    }
}

/// A real file that discards all writes.
struct ExistingFile(FileRef);

impl DiskFile for ExistingFile {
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

/// A file that exists only in memory.
#[derive(Default)]
struct NewFile(Mutex<Vec<u8>>);

impl DiskFile for NewFile {
    fn size(&self) -> io::Result<u64> {
        Ok(unpoisoned(self.0.lock()).len() as u64)
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let content = unpoisoned(self.0.lock());
        let mut rest = content.get(offset as usize..).unwrap_or_default();
        io::Read::read(&mut rest, buffer)
    }

    fn next_data(&self, offset: u64) -> io::Result<Option<u64>> {
        Ok((offset < self.size()?).then_some(offset))
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let mut content = unpoisoned(self.0.lock());
        let range = offset as usize..offset as usize + bytes.len();
        if content.len() < range.end {
            content.resize(range.end, 0);
        }
        content[range].copy_from_slice(bytes);
        Ok(())
    }

    fn set_size(&self, size: u64) -> io::Result<()> {
        unpoisoned(self.0.lock()).resize(size as usize, 0);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn evict(&self) -> io::Result<()> {
        Ok(())
    }
}
