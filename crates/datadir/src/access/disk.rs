//! Creates the files of a backup or restore with their final mode and owner.
//!
//! Root may run a restore in directories of the service user, who can replace any path in them with
//! a link. So root never changes an owner by path. It calls `fchown` on the descriptor of what it
//! has just created, and only with the owner of the open parent directory.

use super::Readers;
use oxkeeper_store::RealDisk;
use oxkeeper_store::disk::{Disk, DiskFile, Entry, FileRef, Identity, Lock, OpenMode};
use rustix::fs::{Dir, Mode, OFlags, RawMode, mkdirat, openat};
use rustix::io::Errno;
use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, MetadataExt as _, fchown};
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

/// The machine's disk, on which new files are closed to all but `readers`. The umask also applies.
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
        let metadata = parent.metadata()?;
        let mode = Mode::from_raw_mode((self.mode_in(&metadata) & 0o666) as RawMode);
        let flags = OFlags::RDWR | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        let file = File::from(openat(&parent, path.file_name().unwrap_or_default(), flags, mode)?);

        self.set_owner(&file, &metadata)?;
        Ok(file)
    }

    fn changes_owner(&self) -> bool {
        self.owner == Owner::Directory && rustix::process::geteuid().is_root()
    }

    /// Returns the mode for a new directory in `parent`. A file gets it without the execute bits.
    fn mode_in(&self, parent: &Metadata) -> u32 {
        let mode = self.readers.directory_mode(parent.gid());
        // In a setgid directory, new files always get the directory's group.
        if parent.mode() & SET_GROUP_ID != 0 {
            return mode;
        }

        // Otherwise the system and the mount options decide whether a file gets our group or its
        // parent's, so the mode must be safe for both.
        mode & self.readers.directory_mode(rustix::process::getegid().as_raw())
    }

    fn set_owner(&self, created: &File, parent: &Metadata) -> io::Result<()> {
        if !self.changes_owner() {
            return Ok(());
        }

        let Err(error) = fchown(created, Some(parent.uid()), Some(parent.gid())) else {
            // Fsync now, because a later fdatasync need not make the new owner durable. The result
            // is ignored for a directory, since some file systems cannot fsync directories.
            let synced = created.sync_all();
            return if created.metadata()?.is_dir() { Ok(()) } else { synced };
        };
        match Errno::from_io_error(&error) {
            // NFS with `root_squash`, for instance. The restore warns of a wrong owner.
            Some(Errno::PERM | Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP) => Ok(()),
            _ => Err(error),
        }
    }
}

fn parent_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

fn open_parent(path: &Path) -> io::Result<File> {
    let flags = OFlags::DIRECTORY | OFlags::CLOEXEC;
    Ok(rustix::fs::open(parent_of(path), flags, Mode::empty())?.into())
}

impl Disk for CopyDisk {
    fn create_directories(&self, directory: &Path) -> io::Result<()> {
        if directory.is_dir() {
            return Ok(());
        }
        let Some(name) = directory.file_name() else { return fs::create_dir_all(directory) };

        // Parents hold no copies, and other users may need to pass through them.
        Self { readers: Readers::Everyone, ..*self }.create_directories(parent_of(directory))?;
        if !self.changes_owner() {
            let mode = self.mode_in(&fs::metadata(parent_of(directory))?);
            return fs::DirBuilder::new().recursive(true).mode(mode).create(directory);
        }

        let parent = open_parent(directory)?;
        let metadata = parent.metadata()?;
        match mkdirat(&parent, name, Mode::from_raw_mode(self.mode_in(&metadata) as RawMode)) {
            Err(Errno::EXIST) if directory.is_dir() => return Ok(()),
            created => created?,
        }

        // `mkdir` returns no descriptor, so the name may already be that of another directory.
        // Change the owner only if the opened directory is empty, so that root gives away no files.
        let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let created = File::from(openat(&parent, name, flags, Mode::empty())?);
        for entry in Dir::read_from(&created)? {
            if !matches!(entry?.file_name().to_bytes(), b"." | b"..") {
                return Err(Errno::NOTEMPTY.into());
            }
        }
        self.set_owner(&created, &metadata)
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<FileRef> {
        match mode {
            OpenMode::Create => Ok(Arc::new(NewFile(self.create(path)?))),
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
