//! Creates the files of a backup or restore with their final mode and owner.

use super::Readers;
use oxkeeper_kernel::create;
use oxkeeper_kernel::files::directory_of;
use oxkeeper_store::disk::{Disk, DiskFile, Entry, FileRef, Identity, Lock, OpenMode};
use oxkeeper_store::{RealDisk, names};
use rustix::fs::{Mode, OFlags, RawMode, openat};
use std::fs::{self, File, Metadata};
use std::io;
use std::os::fd::AsFd as _;
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, MetadataExt as _};
use std::path::Path;
use std::sync::Arc;

const SET_GROUP_ID: u32 = 0o2000;

/// Who owns new files.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Owner {
    /// The user who runs the tool.
    Caller,
    /// The owner of their directory, if the caller is root.
    Directory,
}

/// The machine's disk, on which new files are closed to all but `readers`, and always to other
/// users than their owner and group. The umask also applies.
#[derive(Clone, Copy)]
pub(crate) struct CopyDisk {
    pub readers: Readers,
    pub owner: Owner,
}

impl CopyDisk {
    /// Creates a file in place of any existing one.
    pub(crate) fn create(&self, path: &Path) -> io::Result<File> {
        match fs::remove_file(path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => self.create_new(path),
        }
    }

    fn create_new(&self, path: &Path) -> io::Result<File> {
        let parent = open_parent(path)?;
        let name = Path::new(path.file_name().unwrap_or_default());
        let mode = self.mode_in(&parent.metadata()?) & create::FILE_MODE;
        let flags = OFlags::RDWR | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;

        match self.owner {
            Owner::Caller => {
                Ok(openat(&parent, name, flags, Mode::from_raw_mode(mode as RawMode))?.into())
            }
            Owner::Directory => create::file_at(parent.as_fd(), name, flags, mode),
        }
    }

    /// Creates a directory, unless it exists.
    fn create_with_mode(&self, directory: &Path, mode: u32) -> io::Result<()> {
        match self.owner {
            Owner::Caller => fs::DirBuilder::new().recursive(true).mode(mode).create(directory),
            Owner::Directory => create::directories(directory, mode),
        }
    }

    /// Returns the mode for a new directory in `parent`. A file gets it without the execute bits.
    fn mode_in(&self, parent: &Metadata) -> u32 {
        let mode = self.readers.directory_mode(parent.gid()) & create::DIRECTORY_MODE;
        // In a setgid directory, new files always get the directory's group.
        if parent.mode() & SET_GROUP_ID != 0 {
            return mode;
        }

        // Otherwise the system and the mount options decide whether a file gets our group or its
        // parent's, so the mode must be safe for both.
        mode & self.readers.directory_mode(rustix::process::getegid().as_raw())
    }
}

fn open_parent(path: &Path) -> io::Result<File> {
    let flags = OFlags::DIRECTORY | OFlags::CLOEXEC;
    Ok(rustix::fs::open(directory_of(path), flags, Mode::empty())?.into())
}

impl Disk for CopyDisk {
    fn create_directories(&self, directory: &Path) -> io::Result<()> {
        if directory.is_dir() {
            return Ok(());
        }

        // The parent of a `version-2` is a data directory too. Other parents hold no copies, and
        // other users may need to pass through them.
        let parent = directory_of(directory);
        if directory.ends_with(names::VERSION_DIRECTORY) {
            self.create_directories(parent)?;
        } else {
            self.create_with_mode(parent, 0o755)?;
        }
        self.create_with_mode(directory, self.mode_in(&fs::metadata(parent)?))
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<FileRef> {
        match mode {
            OpenMode::Create => Ok(Arc::new(NewFile(self.create(path)?))),
            OpenMode::CreatePrivate => {
                Self { readers: Readers::Owner, ..*self }.open(path, OpenMode::Create)
            }
            OpenMode::Read | OpenMode::ReadWrite => RealDisk.open(path, mode),
        }
    }

    fn lock(&self, path: &Path) -> io::Result<Option<Lock>> {
        // An existing lock file stays as it is. Locking reports any other error.
        let _ = self.create_new(path);
        RealDisk.lock(path)
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<Entry>> {
        RealDisk.list(directory)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        RealDisk.exists(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealDisk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn sync_directory(&self, directory: &Path) -> io::Result<()> {
        RealDisk.sync_directory(directory)
    }

    fn is_real(&self) -> bool {
        true
    }

    fn identity(&self, path: &Path) -> io::Result<Identity> {
        RealDisk.identity(path)
    }
}

/// A file that is written through the descriptor that created it.
struct NewFile(File);

impl DiskFile for NewFile {
    fn size(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.read_at(buffer, offset)
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.0.write_all_at(bytes, offset)
    }

    fn set_size(&self, size: u64) -> io::Result<()> {
        self.0.set_len(size)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn next_data(&self, offset: u64) -> io::Result<Option<u64>> {
        Ok(oxkeeper_kernel::files::next_data(&self.0, offset))
    }

    fn evict(&self) -> io::Result<()> {
        oxkeeper_kernel::files::evict(&self.0, 0, None)
    }
}
