//! The file system abstraction [`Disk`] and its real implementation. Storage code uses the trait so
//! that tests can inject faults and power failures.
//!
//! [`crate::sim_disk`] is the other implementation. Errors are returned as they are, and the caller
//! decides what they mean.

mod release;

pub use release::is_release_queue_full;

use crate::names;
use rustix::io::Errno;
use std::fs;
use std::io;
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::{Arc, Once};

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
    /// The bytes that it takes on the disk, as far as is known.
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

/// How to open a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// An existing file, for reading.
    Read,
    /// An existing file, for reading and writing.
    ReadWrite,
    /// For reading and writing; an existing file is emptied.
    Create,
}

/// Keeps a directory locked until it is dropped.
pub struct Lock {
    _held: Box<dyn Send + Sync>,
    /// Set if the directory cannot be locked at all, for the operator.
    pub warning: Option<String>,
}

impl Lock {
    /// Returns a lock that lasts as long as `held`.
    pub fn new(held: impl Send + Sync + 'static) -> Self {
        Self { _held: Box::new(held), warning: None }
    }

    /// ZooKeeper takes no lock, so a volume on which it runs must do without one.
    fn unavailable(path: &Path, error: &io::Error) -> Self {
        let warning = format!(
            "Cannot lock {} ({error}): nothing prevents a second server or a restore from using \
             the directory at the same time",
            path.parent().unwrap_or(path).display()
        );
        Self { warning: Some(warning), ..Self::new(()) }
    }
}

/// A file system. Paths are absolute, and no operation implies another, so the callers show every
/// durable step.
pub trait Disk: Send + Sync {
    /// The plain files of a directory, sorted by name.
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

    /// Identifies a file or directory. By default all of them look alike.
    fn identity(&self, path: &Path) -> io::Result<Identity> {
        self.exists(path)?.then(Identity::default).ok_or(io::ErrorKind::NotFound.into())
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
    /// Returns the first offset from `offset` on that is not in a hole; `None` if only a hole
    /// follows.
    fn next_data(&self, offset: u64) -> io::Result<Option<u64>>;
    /// Asks the system to drop the clean pages of the file from its cache, so that the next read
    /// shows what the disk holds.
    fn evict(&self) -> io::Result<()>;
    /// Tells the system that the durable bytes before `end` need not stay in its cache.
    fn evict_before(&self, _end: u64) -> io::Result<()> {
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
/// The step in which the data of a padded file are searched.
const DATA_STEP_BYTES: u64 = 1 << 20;

/// Returns whether an error means that the disk or a quota is full.
pub fn is_no_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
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

/// As [`end_of_data`], without a last block of zeros behind a hole. Java pads a log by writing one
/// zero 64 MiB ahead, and a reader would otherwise search the whole hole for the last record.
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

/// Reads a padded file up to the end of its data, and returns its length, too. Java pads a log with
/// a hole of 64 MiB, which need not be read. For simulated disks: a real log may be longer than the
/// memory, and is read through [`crate::log_bytes`].
pub fn read_without_trailing_hole(file: &dyn DiskFile) -> io::Result<(Vec<u8>, u64)> {
    let size = file.size()?;
    let mut bytes = Vec::new();
    let mut offset = 0;
    while let Some(data) = file.next_data(offset)? {
        if data >= size {
            break;
        }
        let end = (data + DATA_STEP_BYTES).min(size);
        bytes.resize(end as usize, 0);
        let n = read_full(file, &mut bytes[data as usize..], data)?;
        offset = data + n as u64;
        if n == 0 {
            break;
        }
    }
    bytes.truncate(offset as usize);
    Ok((bytes, size))
}

/// The machine's disk.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealDisk;

impl RealDisk {
    /// Returns a shared reference to it.
    pub fn shared() -> DiskRef {
        Arc::new(Self)
    }
}

impl Disk for RealDisk {
    fn list(&self, directory: &Path) -> io::Result<Vec<Entry>> {
        let mut entries = Vec::new();
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            // Follows links: an operator may have moved logs to another disk.
            let metadata = match fs::metadata(entry.path()) {
                Ok(metadata) => metadata,
                // The file was removed since the listing, or a link leads nowhere. The latter is
                // logged for logs and snapshots.
                Err(error)
                    if error.kind() == io::ErrorKind::NotFound
                        && !(entry.path().is_symlink() && is_history(&entry)) =>
                {
                    continue;
                }
                Err(error) => {
                    return Err(io::Error::new(
                        error.kind(),
                        format!("{}: {error}", entry.path().display()),
                    ));
                }
            };
            if let (true, Ok(name)) = (metadata.is_file(), entry.file_name().into_string()) {
                entries.push(Entry { name, size: metadata.len(), stored: metadata.blocks() * 512 });
            }
        }
        entries.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(entries)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        path.try_exists()
    }

    fn identity(&self, path: &Path) -> io::Result<Identity> {
        let file = fs::metadata(path)?;
        Ok(Identity { device: file.dev(), inode: file.ino(), created: file.created().ok() })
    }

    fn create_directories(&self, directory: &Path) -> io::Result<()> {
        fs::create_dir_all(directory)
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<FileRef> {
        let mut options = fs::OpenOptions::new();
        match mode {
            OpenMode::Read => options.read(true),
            OpenMode::ReadWrite => options.read(true).write(true),
            OpenMode::Create => options.read(true).write(true).create(true).truncate(true),
        };
        Ok(Arc::new(RealFile(options.open(path)?, mode)))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        // Opened before it is removed, so that its space can be freed in steps.
        let file = fs::OpenOptions::new().write(true).open(path).ok();
        fs::remove_file(path)?;
        if let Some(file) = file {
            release::release(file);
        }
        Ok(())
    }

    fn sync_directory(&self, directory: &Path) -> io::Result<()> {
        match fs::File::open(directory) {
            // A directory may be searched and written without the permission to read it.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                warn_of_directory(directory, &error);
                Ok(())
            }
            opened => check_directory_fsync(directory, opened?.sync_all()),
        }
    }

    fn lock(&self, path: &Path) -> io::Result<Option<Lock>> {
        let file =
            fs::OpenOptions::new().read(true).write(true).create(true).truncate(false).open(path);
        let file = match file {
            Err(error) if is_no_space(&error) => return Ok(Some(Lock::unavailable(path, &error))),
            file => file?,
        };
        match rustix::fs::flock(&file, rustix::fs::FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => Ok(Some(Lock::new(file))),
            Err(Errno::WOULDBLOCK) => Ok(None),
            // NFS without its lock service, for instance.
            Err(error) => Ok(Some(Lock::unavailable(path, &error.into()))),
        }
    }
}

/// Returns whether a file system or a sandbox does not offer a call at all. Each has its own way to
/// say so. An error of the device is not among them.
fn is_unsupported(error: &io::Error) -> bool {
    matches!(
        Errno::from_io_error(error),
        Some(Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP | Errno::PERM | Errno::BADF)
    )
}

/// Judges the result of a directory's fsync, which some file systems lack (shared folders of
/// virtual machines, FUSE). There a name is as durable as that system makes it, also for Java.
fn check_directory_fsync(directory: &Path, outcome: io::Result<()>) -> io::Result<()> {
    match outcome {
        Err(error) if is_unsupported(&error) => {
            warn_of_directory(directory, &error);
            Ok(())
        }
        outcome => outcome,
    }
}

fn warn_of_directory(directory: &Path, error: &io::Error) {
    static TOLD: Once = Once::new();
    TOLD.call_once(|| {
        log::warn!(
            "Directory fsync is not supported by the file system of {} ({error}): the newest files \
             may be lost in a power failure",
            directory.display()
        );
    });
}

fn is_history(entry: &fs::DirEntry) -> bool {
    let name = entry.file_name();
    let name = name.to_string_lossy();
    names::log_zxid(&name).is_some() || names::snapshot_zxid(&name).is_some()
}

struct RealFile(fs::File, OpenMode);

impl DiskFile for RealFile {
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
        match self.0.set_len(size) {
            // Java extends a log by writing its last byte.
            Err(error) if is_unsupported(&error) && size > self.size()? => {
                self.0.write_all_at(&[0], size - 1)
            }
            outcome => outcome,
        }
    }

    fn sync_data(&self) -> io::Result<()> {
        static TOLD: Once = Once::new();
        match self.0.sync_data() {
            // Some file systems sync only what is open for writing. Java syncs nothing else.
            Err(error) if self.1 == OpenMode::Read && is_unsupported(&error) => {
                TOLD.call_once(|| {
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
        match oxkeeper_kernel::files::write_back(&self.0, range, waits) {
            Err(error) if is_unsupported(&error) => Ok(()),
            outcome => outcome,
        }
    }

    fn reports_errors_per_handle(&self) -> bool {
        oxkeeper_kernel::files::reports_errors_per_handle()
    }

    fn next_data(&self, offset: u64) -> io::Result<Option<u64>> {
        Ok(oxkeeper_kernel::files::next_data(&self.0, offset))
    }

    fn evict(&self) -> io::Result<()> {
        oxkeeper_kernel::files::evict(&self.0, None)
    }

    fn evict_before(&self, end: u64) -> io::Result<()> {
        // No length means the whole file.
        let Some(length) = NonZeroU64::new(end) else { return Ok(()) };
        // Advice that is refused costs only speed.
        let _ = oxkeeper_kernel::files::evict(&self.0, Some(length));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_file_that_has_grown_large_is_not_read() {
        let (disk, path) = (crate::sim_disk::SimDisk::new(), Path::new("/data/acceptedEpoch"));
        disk.put(path, b"7");
        assert_eq!(disk.read(path).unwrap(), b"7");
        disk.open(path, OpenMode::ReadWrite).unwrap().set_size(1 << 40).unwrap();
        assert_eq!(disk.read(path).unwrap_err().kind(), io::ErrorKind::InvalidData);
    }

    #[test]
    fn only_a_directory_that_cannot_be_fsynced_at_all_is_overlooked() {
        let says =
            |errno: rustix::io::Errno| check_directory_fsync(Path::new("/data"), Err(errno.into()));
        for errno in [Errno::INVAL, Errno::NOSYS, Errno::OPNOTSUPP, Errno::PERM, Errno::BADF] {
            assert!(says(errno).is_ok(), "{errno}");
        }
        for errno in [rustix::io::Errno::IO, rustix::io::Errno::NOSPC, rustix::io::Errno::ACCESS] {
            assert_eq!(says(errno).unwrap_err().raw_os_error(), Some(errno.raw_os_error()));
        }
    }
}
