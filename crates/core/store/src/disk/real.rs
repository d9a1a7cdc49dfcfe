//! The machine's file system, seen from the working directory or from an open directory.

use super::{
    Disk, DiskFile, DiskRef, Entry, FileId, FileRef, Identity, Lock, OpenMode, STAT_BLOCK_BYTES,
    is_no_space, is_permission_denied, is_unreachable, release,
};
use crate::names;
use oxkeeper_kernel::create;
use rustix::fs::{
    Access, AtFlags, CWD, Dir, FileType, FlockOperation, Mode, OFlags, accessat, flock, openat,
    renameat, statat, unlinkat,
};
use rustix::io::Errno;
use std::collections::BTreeSet;
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::fd::{AsFd as _, BorrowedFd};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::sync::{Arc, Once};
use std::time::SystemTime;
use std::{fs, io};

/// The machine's disk.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealDisk;

impl RealDisk {
    /// Returns the machine's disk as a [`DiskRef`].
    pub fn shared() -> DiskRef {
        Arc::new(Self)
    }

    /// Opens or creates a file for `flock`, as [`Disk::lock`] does.
    pub fn open_lock_file(path: &Path) -> io::Result<fs::File> {
        open_lock_file(&Self, path)
    }
}

/// An open directory. As a [`Disk`] it takes relative paths, which stay valid when it is renamed.
pub(super) struct OpenDirectory {
    pub file: fs::File,
    /// Whether other users may have access to the directory. New files are then created with mode
    /// 0600 and `O_EXCL`, which never follows a symbolic link.
    pub is_shared: bool,
}

impl OpenDirectory {
    pub(super) fn open_in(root: &impl Root, path: &Path) -> io::Result<Self> {
        Ok(Self { file: root.open_file(path, OFlags::DIRECTORY)?, is_shared: false })
    }
}

/// The directory against which relative paths are resolved.
pub(super) trait Root: Send + Sync {
    /// `None` for the working directory.
    fn directory(&self) -> Option<&OpenDirectory>;

    fn descriptor(&self) -> BorrowedFd<'_> {
        self.directory().map_or(CWD, |directory| directory.file.as_fd())
    }

    fn open_file(&self, path: &Path, mut flags: OFlags) -> io::Result<fs::File> {
        if !flags.contains(OFlags::CREATE) {
            let open = || openat(self.descriptor(), path, flags | OFlags::CLOEXEC, Mode::empty());
            return Ok(rustix::io::retry_on_intr(open)?.into());
        }

        let mut mode = create::FILE_MODE;
        if self.directory().is_some_and(|it| it.is_shared) {
            flags |= OFlags::EXCL;
            mode = 0o600;
        }
        create::file_at(self.descriptor(), path, flags, mode)
    }
}

impl Root for RealDisk {
    fn directory(&self) -> Option<&OpenDirectory> {
        None
    }
}

impl Root for OpenDirectory {
    fn directory(&self) -> Option<&OpenDirectory> {
        Some(self)
    }
}

/// Reads a directory once, and returns the plain files whose names are wanted.
fn read_entries(
    root: &impl Root,
    directory: &Path,
    is_wanted: impl Fn(&str) -> bool,
) -> io::Result<Vec<Entry>> {
    let mut entries = Vec::new();
    for entry in Dir::new(root.open_file(directory, OFlags::DIRECTORY)?)? {
        let entry = entry?;
        let name = match entry.file_name().to_str() {
            Ok("." | "..") | Err(_) => continue,
            Ok(name) if is_wanted(name) => name,
            Ok(_) => continue,
        };
        let path = directory.join(name);

        let stat = |flags| statat(root.descriptor(), &path, flags);
        let is_link = || {
            let found = stat(AtFlags::SYMLINK_NOFOLLOW);
            found.is_ok_and(|it| FileType::from_raw_mode(it.st_mode).is_symlink())
        };
        // Follows links: an operator may have moved logs to another disk.
        let file = match stat(AtFlags::empty()) {
            Ok(file) => file,
            // Skip a file that was removed since the listing, and a dangling symbolic link. A
            // dangling link with the name of a log or snapshot is an error instead.
            Err(Errno::NOENT) if !(names::data_file_zxid(name).is_some() && is_link()) => continue,
            // Callers recognise an outage by its error number.
            Err(error) if is_unreachable(&error.into()) => return Err(error.into()),
            Err(error) => {
                let reason = format!("{}: {error}", path.display());
                return Err(io::Error::new(error.kind(), reason));
            }
        };

        if FileType::from_raw_mode(file.st_mode).is_file() {
            let size = file.st_size as u64;
            let stored = file.st_blocks as u64 * STAT_BLOCK_BYTES;
            entries.push(Entry { name: name.to_owned(), size, stored });
        }
    }

    Ok(entries)
}

impl<T: Root> Disk for T {
    fn list(&self, directory: &Path) -> io::Result<Vec<Entry>> {
        let mut entries = read_entries(self, directory, |_| true)?;

        // A pass takes several system calls. If two logs are created meanwhile, it can miss the
        // first and find the second, which looks like a gap in the history. Logs are created in
        // order, so a second pass finds all that precede the newest one.
        let zxid_of = names::standard_log_zxid;
        let logs: BTreeSet<_> = entries.iter().filter_map(|it| zxid_of(&it.name)).collect();
        if let Some(newest) = logs.last() {
            let is_missed = |name: &str| {
                zxid_of(name).is_some_and(|zxid| zxid < *newest && !logs.contains(&zxid))
            };
            entries.extend(read_entries(self, directory, is_missed)?);
        }

        entries.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(entries)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        match statat(self.descriptor(), path, AtFlags::empty()) {
            Ok(_) => Ok(true),
            Err(Errno::NOENT) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    fn is_real(&self) -> bool {
        self.directory().is_none()
    }

    fn identity(&self, path: &Path) -> io::Result<Identity> {
        let file = self.open_file(path, OFlags::RDONLY)?.metadata()?;
        Ok(Identity { device: file.dev(), inode: file.ino(), created: file.created().ok() })
    }

    fn create_directories(&self, directory: &Path) -> io::Result<()> {
        match self.directory() {
            None => {
                if directory.ends_with(names::VERSION_DIRECTORY)
                    && let Some(parent) = directory.parent()
                {
                    create::directories(parent, create::OPEN_DIRECTORY_MODE)?;
                }
                create::directories(directory, create::DIRECTORY_MODE)
            }
            // This fails if the directory exists. The caller is recreating a deleted directory, so
            // an existing one was put there by somebody else.
            Some(parent) => {
                create::directory_at(parent.file.as_fd(), directory, create::DIRECTORY_MODE)
            }
        }
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<FileRef> {
        let flags = match mode {
            OpenMode::Read => OFlags::RDONLY,
            OpenMode::ReadWrite => OFlags::RDWR,
            OpenMode::Create => OFlags::RDWR | OFlags::CREATE | OFlags::TRUNC,
            OpenMode::CreatePrivate => {
                let flags = OFlags::RDWR | OFlags::EXCL;
                let file = create::file_at(self.descriptor(), path, flags, 0o600)?;
                return Ok(Arc::new(RealFile { file, mode }));
            }
        };
        Ok(Arc::new(RealFile { file: self.open_file(path, flags)?, mode }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        Ok(renameat(self.descriptor(), from, self.descriptor(), to)?)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        // Opened before it is removed, so that its space can be freed in steps.
        let file = self.open_file(path, OFlags::WRONLY).ok();
        unlinkat(self.descriptor(), path, AtFlags::empty())?;
        if let Some(file) = file {
            release::release(file);
        }
        Ok(())
    }

    fn sync_directory(&self, directory: &Path) -> io::Result<()> {
        let opened = self.open_file(directory, OFlags::RDONLY);
        if let Some(held) = self.directory()
            && directory == Path::new(".")
        {
            // If the directory cannot be opened again, fsync the held descriptor, which needs no
            // permission. A new descriptor is preferred: a descriptor reports an I/O error only
            // once, so only one of the threads that share the held one would see it.
            let synced = opened.as_ref().unwrap_or(&held.file).sync_all();
            return check_directory_fsync(Path::new("the data directory"), synced);
        }

        match opened {
            // A directory may be searched and written without the permission to read it.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                warn_of_unsupported_directory_fsync(directory, &error);
                Ok(())
            }
            opened => check_directory_fsync(directory, opened?.sync_all()),
        }
    }

    fn lock(&self, path: &Path) -> io::Result<Option<Lock>> {
        let file = match open_lock_file(self, path) {
            Err(error) if is_no_space(&error) => return Ok(Some(Lock::unavailable(path, &error))),
            file => file?,
        };

        let try_shared = || flock(&file, FlockOperation::NonBlockingLockShared);
        match flock(&file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => Ok(Some(Lock::new(file))),
            Err(Errno::WOULDBLOCK) => Ok(None),
            // SMB reports a held lock with EACCES. SELinux reports a forbidden one in the same way.
            Err(Errno::ACCESS) if !is_locking_forbidden(self, path) => Ok(None),
            // NFS refuses an exclusive lock on a read-only descriptor with EBADF. It allows a
            // shared lock, so try that: it is refused if a running server holds the exclusive one.
            Err(Errno::BADF) if try_shared() == Err(Errno::WOULDBLOCK) => Ok(None),
            // Locking does not work here, for example on NFS without its lock service.
            Err(error) => Ok(Some(Lock::unavailable(path, &error.into()))),
        }
    }
}

/// Returns whether even a new file beside `lock` cannot be locked. If none can be created, the
/// answer is unknown and therefore false.
fn is_locking_forbidden(root: &impl Root, lock: &Path) -> bool {
    // Servers in different containers may have the same process id.
    let now_ns = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos();
    let path = lock.with_extension(format!("probe-{}-{now_ns}", std::process::id()));
    let flags = OFlags::RDWR | OFlags::CREATE | OFlags::EXCL;
    let Ok(file) = root.open_file(&path, flags) else { return false };

    let outcome = flock(&file, FlockOperation::NonBlockingLockExclusive);
    drop(file);
    let _ = unlinkat(root.descriptor(), &path, AtFlags::empty());
    outcome == Err(Errno::ACCESS)
}

/// Opens or creates a lock file. A server that once ran as root may leave a lock file that the service
/// user can only read. `flock` needs no write access, so such a file is opened read-only. If the
/// directory itself is not writable, the error is returned.
fn open_lock_file(root: &impl Root, path: &Path) -> io::Result<fs::File> {
    let is_directory_writable = || {
        let directory = path.with_file_name(".");
        accessat(root.descriptor(), directory, Access::WRITE_OK, AtFlags::empty()).is_ok()
    };
    match root.open_file(path, OFlags::RDWR | OFlags::CREATE) {
        Err(error) if is_permission_denied(&error) && is_directory_writable() => {
            root.open_file(path, OFlags::RDONLY).map_err(|_| error)
        }
        opened => opened,
    }
}

/// Returns whether an error means that the file system or a sandbox does not support the system
/// call. They use different error codes for that. I/O errors of the device never count.
fn is_unsupported(error: &io::Error) -> bool {
    matches!(
        Errno::from_io_error(error),
        Some(Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP | Errno::PERM | Errno::BADF)
    )
}

/// Checks the result of a directory's fsync. Some file systems do not support it (shared folders of
/// virtual machines, FUSE). That only causes a warning: no program, including ZooKeeper, can make
/// directory entries more durable there.
fn check_directory_fsync(directory: &Path, outcome: io::Result<()>) -> io::Result<()> {
    match outcome {
        Err(error) if is_unsupported(&error) => {
            warn_of_unsupported_directory_fsync(directory, &error);
            Ok(())
        }
        outcome => outcome,
    }
}

fn warn_of_unsupported_directory_fsync(directory: &Path, error: &io::Error) {
    static HAS_WARNED: Once = Once::new();
    HAS_WARNED.call_once(|| {
        log::warn!(
            "Directory fsync is not supported by the file system of {} ({error}): the newest files \
             may be lost in a power failure",
            directory.display()
        );
    });
}

struct RealFile {
    file: fs::File,
    mode: OpenMode,
}

impl DiskFile for RealFile {
    fn size(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(buffer, offset)
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.file.write_all_at(bytes, offset)
    }

    fn set_size(&self, size: u64) -> io::Result<()> {
        match self.file.set_len(size) {
            // The file system cannot extend a file with `ftruncate`. Write the last byte instead,
            // as ZooKeeper does.
            Err(error) if is_unsupported(&error) && size > self.size()? => {
                self.file.write_all_at(&[0], size - 1)
            }
            outcome => outcome,
        }
    }

    fn sync_data(&self) -> io::Result<()> {
        static HAS_WARNED: Once = Once::new();
        match self.file.sync_data() {
            // Some file systems can fsync only descriptors that are open for writing. ZooKeeper
            // runs on them because it fsyncs no others, so this must not be an error.
            Err(error) if self.mode == OpenMode::Read && is_unsupported(&error) => {
                HAS_WARNED.call_once(|| {
                    log::warn!(
                        "The file system cannot fsync files opened read-only ({error}): a power \
                         failure soon after startup may lose data that the previous server process \
                         had not fsynced"
                    );
                });
                Ok(())
            }
            outcome => outcome,
        }
    }

    fn write_back(&self, range: Range<u64>, waits: bool) -> io::Result<()> {
        match oxkeeper_kernel::files::write_back(&self.file, range, waits) {
            Err(error) if is_unsupported(&error) => Ok(()),
            outcome => outcome,
        }
    }

    fn reports_errors_per_handle(&self) -> bool {
        oxkeeper_kernel::files::reports_errors_per_handle()
    }

    fn free_bytes(&self) -> Option<u64> {
        let disk = rustix::fs::fstatvfs(&self.file).ok().filter(|disk| disk.f_blocks > 0)?;
        Some(disk.f_bavail.saturating_mul(disk.f_frsize))
    }

    fn is_unlinked(&self) -> bool {
        self.file.metadata().is_ok_and(|file| file.nlink() == 0)
    }

    fn id(&self) -> Option<FileId> {
        let created_ns = oxkeeper_kernel::files::birth_time(&self.file)?;
        Some(FileId { inode: self.file.metadata().ok()?.ino(), created_ns })
    }

    fn is_protected(&self) -> bool {
        // The mode is checked because root can open any file for writing.
        !self.file.metadata().is_ok_and(|file| file.nlink() == 1 && !file.permissions().readonly())
    }

    fn next_data(&self, offset: u64) -> io::Result<Option<u64>> {
        Ok(oxkeeper_kernel::files::next_data(&self.file, offset))
    }

    fn evict(&self) -> io::Result<()> {
        oxkeeper_kernel::files::evict(&self.file, 0, None)
    }

    fn evict_range(&self, range: Range<u64>) -> io::Result<()> {
        // Skip an empty range: without a length, `evict` would not be limited to the range.
        let Some(length) = NonZeroU64::new(range.end - range.start) else { return Ok(()) };
        // Without the eviction, ext4 may lose records that startup overwrites after a failed fsync
        // (`recovery::log_copy`). The failure is still ignored: some systems lack the call, and
        // ZooKeeper starts there without overwriting anything.
        let _ = oxkeeper_kernel::files::evict(&self.file, range.start, Some(length));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reading_a_whole_file_fails_above_the_size_limit() {
        let (disk, path) = (crate::disk::sim::SimDisk::new(), Path::new("/data/acceptedEpoch"));
        disk.put(path, b"7");
        assert_eq!(disk.read(path).unwrap(), b"7");
        disk.open(path, OpenMode::ReadWrite).unwrap().set_size(1 << 40).unwrap();
        assert_eq!(disk.read(path).unwrap_err().kind(), io::ErrorKind::InvalidData);
    }

    #[test]
    fn a_directory_fsync_error_is_ignored_only_if_the_call_is_unsupported() {
        let check_errno =
            |errno: rustix::io::Errno| check_directory_fsync(Path::new("/data"), Err(errno.into()));
        for errno in [Errno::INVAL, Errno::NOSYS, Errno::OPNOTSUPP, Errno::PERM, Errno::BADF] {
            assert!(check_errno(errno).is_ok(), "{errno}");
        }
        for errno in [rustix::io::Errno::IO, rustix::io::Errno::NOSPC, rustix::io::Errno::ACCESS] {
            assert_eq!(check_errno(errno).unwrap_err().raw_os_error(), Some(errno.raw_os_error()));
        }
    }
}
