//! A view of a disk that keeps every change in memory. The tools run the code of a start on it, and
//! so see what that start would see, without changing a file.

use super::{Disk, DiskFile, DiskRef, Entry, FileRef, Identity, Lock, OpenMode, RealDisk};
use oxkeeper_base::unpoisoned;
use oxkeeper_kernel::files::directory_of;
use rustix::fs::{Access, access};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

/// Reads the files of another disk, and holds no lock. Names that are created, renamed or removed
/// change only in this view. Writes to an existing file are discarded.
pub struct DryRunDisk {
    base: DiskRef,
    /// Whether a change fails if this user may not make it.
    tests_permissions: bool,
    changes: Mutex<BTreeMap<PathBuf, Content>>,
}

/// What a name stands for in the view.
#[derive(Clone)]
enum Content {
    /// The file that has this path on the other disk.
    Existing(PathBuf),
    /// A new file. It stays in memory, because a start reads back what it has written.
    Created(FileRef),
    Removed,
}

impl DryRunDisk {
    /// Returns a view of `base` for a user who needs only to read it.
    pub fn over(base: DiskRef) -> Arc<Self> {
        Arc::new(Self { base, tests_permissions: false, changes: Mutex::default() })
    }

    /// Returns a view of the machine's disk in which a change fails if its permission is missing.
    pub fn with_permissions() -> DiskRef {
        let base = RealDisk::shared();
        Arc::new(Self { base, tests_permissions: true, changes: Mutex::default() })
    }

    /// Returns the path on the other disk of the file that has this path in the view.
    pub(crate) fn source_of(&self, path: &Path) -> Option<PathBuf> {
        match self.content(path) {
            Content::Existing(source) => Some(source),
            Content::Created(_) | Content::Removed => None,
        }
    }

    fn changes(&self) -> MutexGuard<'_, BTreeMap<PathBuf, Content>> {
        unpoisoned(self.changes.lock())
    }

    fn content(&self, path: &Path) -> Content {
        self.changes().get(path).cloned().unwrap_or_else(|| Content::Existing(path.to_owned()))
    }

    /// Tests the permission to create or remove a name. A missing directory would be created in the
    /// nearest one that exists.
    fn check_may_change(&self, path: &Path) -> io::Result<()> {
        if !self.tests_permissions {
            return Ok(());
        }
        let directory = directory_of(path).ancestors().find(|directory| directory.exists());
        Ok(access(directory.unwrap_or(Path::new(".")), Access::WRITE_OK | Access::EXEC_OK)?)
    }
}

impl Disk for DryRunDisk {
    /// A missing directory is empty, as it would be after its creation.
    fn list(&self, directory: &Path) -> io::Result<Vec<Entry>> {
        let listed =
            if self.base.exists(directory)? { self.base.list(directory)? } else { Vec::new() };
        let changes = self.changes();
        let is_unchanged = |entry: &&Entry| !changes.contains_key(&directory.join(&entry.name));
        let mut entries: Vec<Entry> = listed.iter().filter(is_unchanged).cloned().collect();

        for (path, content) in changes.iter().filter(|(it, _)| it.parent() == Some(directory)) {
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            match content {
                Content::Existing(source) => {
                    let found = listed.iter().find(|entry| source.ends_with(&entry.name));
                    entries.extend(found.map(|entry| Entry { name, ..*entry }));
                }
                Content::Created(file) => {
                    let size = file.size()?;
                    entries.push(Entry { name, size, stored: size });
                }
                Content::Removed => {}
            }
        }

        entries.sort_by(|left, right| left.name.cmp(&right.name));
        Ok(entries)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        match self.content(path) {
            Content::Existing(source) => self.base.exists(&source),
            Content::Created(_) => Ok(true),
            Content::Removed => Ok(false),
        }
    }

    fn is_dry_run(&self) -> bool {
        true
    }

    fn identity(&self, path: &Path) -> io::Result<Identity> {
        match self.content(path) {
            Content::Existing(source) => self.base.identity(&source),
            Content::Created(_) => Ok(Identity::default()),
            Content::Removed => Err(io::ErrorKind::NotFound.into()),
        }
    }

    fn create_directories(&self, directory: &Path) -> io::Result<()> {
        if self.tests_permissions && !directory.is_dir() {
            self.check_may_change(directory)?;
        }
        Ok(())
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<FileRef> {
        if mode.creates() {
            self.check_may_change(path)?;
            self.changes().insert(path.to_owned(), Content::Created(Arc::new(NewFile::default())));
        }
        match self.content(path) {
            // A start replaces a log that it may not write, which needs only the directory.
            Content::Existing(source) => {
                Ok(Arc::new(ExistingFile(self.base.open(&source, OpenMode::Read)?)))
            }
            Content::Created(file) => Ok(file),
            Content::Removed => Err(io::ErrorKind::NotFound.into()),
        }
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.check_may_change(to)?;
        let content = self.content(from);
        let mut changes = self.changes();
        changes.insert(from.to_owned(), Content::Removed);
        changes.insert(to.to_owned(), content);
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.changes().insert(path.to_owned(), Content::Removed);
        self.check_may_change(path)
    }

    fn sync_directory(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    /// Grants even a lock that is held, as it will be free once that server has stopped.
    fn lock(&self, path: &Path) -> io::Result<Option<Lock>> {
        self.check_may_change(path)?;
        if self.tests_permissions && path.exists() {
            RealDisk::open_lock_file(path)?;
        }
        Ok(Some(Lock::new(())))
    }
}

/// A file of the other disk that discards all writes.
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
