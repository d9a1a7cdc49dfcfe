//! The file system abstraction [`Disk`], and the data directories on it. Storage code uses the
//! trait so that tests can inject faults and power failures.
//!
//! [`RealDisk`] implements it, and so does `sim::SimDisk` with the feature `sim`. Implementations
//! return I/O errors unchanged, and the caller decides what they mean.
//!
//! A transaction log is *padded*: the file is longer than its records, and the rest reads as zeros.
//! Padding is often a *hole*, a range of a sparse file that has no blocks on the disk.
//!
//! # Optional system calls
//!
//! Oxkeeper must work on any volume that ZooKeeper works on. It requires rename, and has fallbacks
//! for the calls below. EINVAL, ENOSYS, EOPNOTSUPP, EPERM and EBADF count as unsupported; device
//! errors are never ignored.
//!
//! | unsupported call | fallback |
//! |---|---|
//! | `flock` | warning; a second process is not locked out |
//! | fsync of a directory (or an unreadable directory), or of a read-only descriptor | one warning |
//! | extending `ftruncate` | write the last byte, as ZooKeeper does |
//! | `statx` with birth times | overwrite the whole last log after a crash |
//! | `SEEK_DATA` | read the padding |
//! | `sync_file_range` | periodic fsyncs only |
//! | `fadvise` | none; after a failed fsync, ext4 may lose the log's unacknowledged records |
//! | file leases | none; only speed is lost |

pub mod atomic_file;
pub(crate) mod chunk;
mod data_directories;
mod directories;
mod dry_run;
mod held;
pub(crate) mod kept_file;
mod real;
mod release;
#[cfg(feature = "sim")]
pub mod sim;
pub(crate) mod state_files;
pub mod stored;
pub(crate) mod together;
pub(crate) mod write_back;

pub use data_directories::DataDirectories;
pub use directories::Directories;
pub use dry_run::DryRunDisk;
pub use held::DirectoryWarning;
pub use real::RealDisk;
pub use release::is_release_queue_full;
pub use stored::Stored;

use oxkeeper_proto::Zxid;
use rustix::io::Errno;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

/// A disk that several owners share.
pub type DiskRef = Arc<dyn Disk>;
/// An open file that several owners share; closed (and never flushed) when the last one drops it.
pub type FileRef = Arc<dyn DiskFile>;

/// One entry of a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The name within the directory. Names that are not UTF-8 are left out.
    pub name: String,
    /// Length in bytes, padding and holes included.
    pub size: u64,
    /// The bytes that are allocated on the disk, which exclude holes.
    pub stored: u64,
}

/// Tells a file or directory from another one with the same name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Identity {
    /// The file system.
    pub device: u64,
    /// The inode number, which a later file may get again.
    pub inode: u64,
    /// The birth time, if the file system has one.
    pub created: Option<std::time::SystemTime>,
}

/// Identifies a file across restarts and mounts. A file system reuses inode numbers, so the id also
/// has the birth time. It has no device number, which changes when a volume is attached again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileId {
    /// The inode number.
    pub inode: u64,
    /// The birth time, in nanoseconds since 1970.
    pub created_ns: u64,
}

/// How to open a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// An existing file, for reading.
    Read,
    /// An existing file, for reading and writing.
    ReadWrite,
    /// For reading and writing; an existing file is emptied.
    Create,
    /// Like `Create`, for a new file that only its owner may access.
    CreatePrivate,
}

impl OpenMode {
    /// Returns whether this mode creates a file.
    pub fn creates(self) -> bool {
        matches!(self, Self::Create | Self::CreatePrivate)
    }
}

/// Keeps a directory locked until it is dropped.
pub struct Lock {
    _held: Box<dyn Send + Sync>,
    /// A warning for the operator, if locking was impossible and this value excludes nobody.
    pub warning: Option<String>,
}

impl Lock {
    /// Returns a lock that lasts as long as `held`.
    pub fn new(held: impl Send + Sync + 'static) -> Self {
        Self { _held: Box::new(held), warning: None }
    }

    /// Returns a lock that excludes nobody and carries a warning. A failure to lock is not an
    /// error, because Oxkeeper must run on every volume that ZooKeeper runs on, and ZooKeeper takes
    /// no lock.
    fn unavailable(path: &Path, error: &io::Error) -> Self {
        let warning = format!(
            "Cannot lock {} ({error}): nothing prevents a second server or a restore from using \
             the directory at the same time",
            path.parent().unwrap_or(path).display()
        );
        Self { warning: Some(warning), ..Self::new(()) }
    }
}

/// A file system. Paths are absolute. No operation fsyncs implicitly, so every step that durability
/// depends on is visible in the caller's code.
pub trait Disk: Send + Sync {
    /// The plain files of a directory, sorted by name. Logs that are created meanwhile may be
    /// missing, but only if no later log is listed.
    fn list(&self, directory: &Path) -> io::Result<Vec<Entry>>;
    /// Returns whether a file or directory exists.
    fn exists(&self, path: &Path) -> io::Result<bool>;
    /// Makes a directory and its parents.
    fn create_directories(&self, directory: &Path) -> io::Result<()>;
    /// Opens or creates a file.
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<FileRef>;
    /// Renames a file within its directory, atomically and over an existing one.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Makes the entries of a directory durable.
    fn sync_directory(&self, directory: &Path) -> io::Result<()>;
    /// Locks the file at `path`, which is created if needed; `None` if another process holds it.
    /// Where locks do not work, the result has a [`Lock::warning`] and excludes nobody.
    fn lock(&self, path: &Path) -> io::Result<Option<Lock>>;

    /// Whether paths refer to the machine's real file system. Only then can [`DataDirectories`]
    /// hold the directories open.
    fn is_real(&self) -> bool {
        false
    }

    /// Whether this is a view of another disk that discards all changes.
    fn is_dry_run(&self) -> bool {
        false
    }

    /// Identifies a file or directory. The default implementation returns the same identity for
    /// every path that exists.
    fn identity(&self, path: &Path) -> io::Result<Identity> {
        if self.exists(path)? {
            Ok(Identity::default())
        } else {
            Err(io::ErrorKind::NotFound.into())
        }
    }

    /// Reads a whole small file, such as an epoch file.
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let file = self.open(path, OpenMode::Read)?;
        let size = file.size()?;
        if size > MAX_SMALL_FILE_BYTES {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!("the file is unexpectedly large ({size} bytes)"),
            ));
        }

        let mut bytes = vec![0; size as usize];
        let n = read_full(&*file, &mut bytes, 0)?;
        bytes.truncate(n);
        Ok(bytes)
    }
}

/// An open file.
pub trait DiskFile: Send + Sync {
    /// Length in bytes.
    fn size(&self) -> io::Result<u64>;
    /// Reads at an offset. Returns fewer bytes only at the end or when interrupted, and 0 only at
    /// the end.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;
    /// Writes all bytes at an offset, with one system call if possible.
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
    /// Truncates the file, or extends it by a hole.
    fn set_size(&self, size: u64) -> io::Result<()>;
    /// Makes content and length durable (fdatasync).
    fn sync_data(&self) -> io::Result<()>;
    /// Starts to write the dirty pages of a range, and optionally waits for them. This makes
    /// nothing durable, but an error counts as a failed fsync.
    fn write_back(&self, _range: Range<u64>, _waits: bool) -> io::Result<()> {
        Ok(())
    }
    /// Whether an fsync reports a write error even if another handle has reported it already.
    fn reports_errors_per_handle(&self) -> bool {
        true
    }
    /// The available space of its file system, if that is known.
    fn free_bytes(&self) -> Option<u64> {
        None
    }
    /// Whether the file is on a simulated disk, whose operations must happen in a reproducible
    /// order.
    fn is_simulated(&self) -> bool {
        false
    }
    /// Whether the file is known to have no name any more.
    fn is_unlinked(&self) -> bool {
        false
    }
    /// Returns an id that stays valid across restarts; `None` if the file system has no birth
    /// times.
    fn id(&self) -> Option<FileId> {
        None
    }
    /// Whether the file is read-only or hard-linked, and so may be somebody's backup.
    fn is_protected(&self) -> bool {
        false
    }
    /// Returns the first offset from `offset` on that is not in a hole; `None` if only a hole
    /// follows.
    fn next_data(&self, offset: u64) -> io::Result<Option<u64>>;
    /// Asks the system to drop the clean pages of the file from its cache, so that the next read
    /// shows what the disk holds.
    fn evict(&self) -> io::Result<()>;
    /// Tells the system that the clean pages of a range need not stay in its cache.
    fn evict_range(&self, _range: Range<u64>) -> io::Result<()> {
        Ok(())
    }
}

/// Reads a file from front to back.
pub(crate) struct FileReader {
    pub file: FileRef,
    pub offset: u64,
}

impl io::Read for FileReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let n = self.file.read_at(buffer, self.offset)?;
        self.offset += n as u64;
        Ok(n)
    }
}

/// The longest file that [`Disk::read`] reads.
pub const MAX_SMALL_FILE_BYTES: u64 = 16 << 20;
/// The unit of `st_blocks`, whatever the block size of the file system.
const STAT_BLOCK_BYTES: u64 = 512;
/// The precision with which the end of the data in a padded file is found. The search for holes
/// advances by this much at a time.
const DATA_STEP_BYTES: u64 = 1 << 20;

/// Returns whether an error means that the disk or a quota is full.
pub fn is_no_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Returns whether an error is due to permissions. The file itself may then be intact.
pub fn is_permission_denied(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::PermissionDenied
}

/// Returns whether the process lacks descriptors or memory. The file itself may then be intact.
pub(crate) fn is_out_of_resources(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM))
}

/// Returns whether the server of a network file system cannot be reached. The file itself may then
/// be intact. EIO does not count, although NFS can return it for a timeout.
pub(crate) fn is_unreachable(error: &io::Error) -> bool {
    const UNREACHABLE: [Errno; 12] = [
        Errno::AGAIN,
        Errno::CONNABORTED,
        Errno::CONNREFUSED,
        Errno::CONNRESET,
        Errno::HOSTDOWN,
        Errno::HOSTUNREACH,
        Errno::NETDOWN,
        Errno::NETRESET,
        Errno::NETUNREACH,
        Errno::NOTCONN,
        Errno::SHUTDOWN,
        Errno::TIMEDOUT,
    ];
    Errno::from_io_error(error).is_some_and(|errno| UNREACHABLE.contains(&errno))
}

/// Returns whether creating a file can succeed later, when an operator has removed the cause.
pub fn is_temporary(error: &io::Error) -> bool {
    is_no_space(error) || is_permission_denied(error) || is_out_of_resources(error)
}

/// Returns whether a file or its directory does not exist. NFS has its own error for that.
pub(crate) fn is_missing(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::StaleNetworkFileHandle)
}

/// Lists the files in whose names `zxid_of` finds a zxid, sorted by that zxid and then by name.
pub fn list_by_zxid(
    disk: &DiskRef,
    directory: &Path,
    zxid_of: impl Fn(&str) -> Option<Zxid>,
) -> io::Result<Vec<(Zxid, String)>> {
    let entries = disk.list(directory)?.into_iter();
    let mut found: Vec<_> =
        entries.filter_map(|entry| Some((zxid_of(&entry.name)?, entry.name))).collect();
    found.sort();
    Ok(found)
}

/// Reads until the buffer is full or the file ends; returns the bytes read.
pub fn read_full(file: &dyn DiskFile, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
    let mut done = 0;
    while done < buffer.len() {
        match file.read_at(&mut buffer[done..], offset + done as u64) {
            Ok(0) => break,
            Ok(n) => done += n,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(done)
}

/// Returns the end of the data in a padded file, rounded up to a step of 1 MiB.
pub fn end_of_data(file: &dyn DiskFile) -> io::Result<u64> {
    let size = file.size()?;
    let mut end = 0;
    while let Some(data) = file.next_data(end)?.filter(|data| *data < size) {
        end = (data + DATA_STEP_BYTES).min(size);
    }
    Ok(end)
}

/// Works like [`end_of_data`], but ignores a final block of zeros that follows a hole. ZooKeeper
/// pads a log by writing one zero byte 64 MiB ahead. If that block counted as data, a reader would
/// search the whole hole for the last record.
pub(crate) fn end_before_padding(file: &dyn DiskFile) -> io::Result<u64> {
    let size = file.size()?;
    let mut end = 0;

    while let Some(data) = file.next_data(end)?.filter(|data| *data < size) {
        if data > end && size - data <= DATA_STEP_BYTES {
            let mut block = vec![0; (size - data) as usize];
            read_full(file, &mut block, data)?;
            if block.iter().all(|byte| *byte == 0) {
                break;
            }
        }
        end = (data + DATA_STEP_BYTES).min(size);
    }
    Ok(end)
}
