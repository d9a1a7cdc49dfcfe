//! Platform-specific file operations: sparse files, page cache control, finding who has a file
//! open, and in-memory files.
//!
//! There is no function for durability, since [`File::sync_data`] and [`File::sync_all`] are right
//! on every system. On macOS `fsync` leaves data in the drive's cache, and the standard library
//! calls `fcntl(F_FULLFSYNC)` in both. `tests/layer.rs` keeps the product from calling `fsync`
//! by itself.

pub use calls::{
    birth_time, evict, in_memory, is_only_open_handle, is_open_for_writing, next_data, path_of,
    reports_errors_per_handle, write_back,
};

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

/// A pipe that polls as writable accepts this many bytes without blocking, and in one piece.
pub const ATOMIC_PIPE_BYTES: usize = libc::PIPE_BUF;

/// Returns the directory that contains a file, which is `.` for a bare file name.
pub fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Returns the path with `suffix` appended to its name.
pub fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

/// Renames the complete file `temporary` to `path`. On an SMB share, a rename onto an open file
/// deletes that file and then fails, so the caller must not remove `temporary` afterwards.
///
/// # Errors
/// The rename fails. If `path` may be gone, the error names `temporary`. Otherwise that is removed.
pub fn replace(temporary: &Path, path: &Path) -> io::Result<()> {
    // If the first attempt has deleted the file, its name may be free now.
    let rename = || fs::rename(temporary, path);
    let Err(error) = rename().or_else(|_| rename()) else { return Ok(()) };

    if !may_have_deleted(&error, path) {
        let _ = fs::remove_file(temporary);
        return Err(error);
    }
    let remedy = format!("rename {} to {}", temporary.display(), path.display());
    Err(io::Error::new(error.kind(), format!("{error}; to keep the new content, {remedy}")))
}

fn may_have_deleted(error: &io::Error, path: &Path) -> bool {
    // SMB fails with EACCES, and the deleted file stays readable until everybody has closed it.
    error.kind() == io::ErrorKind::PermissionDenied || File::open(path).is_err()
}

/// Returns the size of the largest folio, the unit of the Linux page cache. [`evict`] drops only
/// whole folios.
pub fn max_folio_bytes() -> usize {
    max_folio_bytes_for(rustix::param::page_size())
}

fn max_folio_bytes_for(page_bytes: usize) -> usize {
    // A folio has at most as many pages as one page table has entries, and the index of the page
    // cache cannot split one of more than 2,048.
    const PAGE_TABLE_ENTRY_BYTES: usize = 8;
    const MAX_PAGES: usize = 2048;
    page_bytes * (page_bytes / PAGE_TABLE_ENTRY_BYTES).min(MAX_PAGES)
}

#[cfg(linux_calls)]
mod calls {
    use rustix::fs::{Advice, AtFlags, MemfdFlags, SeekFrom, StatxFlags};
    use rustix::io::Errno;
    use std::fs::File;
    use std::io;
    use std::num::NonZeroU64;
    use std::ops::Range;
    use std::os::fd::AsRawFd;
    use std::path::PathBuf;
    use std::sync::LazyLock;

    /// The `fcntl` command that selects the signal for a broken lease. `libc` does not define it
    /// for all targets.
    const F_SETSIG: libc::c_int = 10;

    /// Returns the first offset from `offset` on that is not in a hole; `None` if only a hole
    /// follows. If the file system cannot report holes, the result is `offset` itself, even beyond
    /// the end of the file.
    #[inline]
    pub fn next_data(file: &File, offset: u64) -> Option<u64> {
        match rustix::fs::seek(file, SeekFrom::Data(offset)) {
            Ok(data) => Some(data),
            Err(Errno::NXIO) => None,
            Err(_) => Some(offset),
        }
    }

    /// Returns when a file was created, in nanoseconds since 1970, if its file system knows that.
    /// This calls `statx` directly, because the standard library does not when it is linked with
    /// musl.
    pub fn birth_time(file: &File) -> Option<u64> {
        let found = rustix::fs::statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::BTIME).ok()?;
        if found.stx_mask & StatxFlags::BTIME.bits() == 0 {
            return None;
        }
        let seconds = u64::try_from(found.stx_btime.tv_sec).ok().filter(|time| *time > 0)?;
        seconds.checked_mul(1_000_000_000)?.checked_add(found.stx_btime.tv_nsec.into())
    }

    /// Drops the clean pages of a range from the page cache. No `length` means the rest of the
    /// file.
    ///
    /// # Errors
    /// The system or the file system does not support `POSIX_FADV_DONTNEED`.
    pub fn evict(file: &File, start: u64, length: Option<NonZeroU64>) -> io::Result<()> {
        Ok(rustix::fs::fadvise(file, start, length, Advice::DontNeed)?)
    }

    /// Starts to write the dirty pages of a range, and optionally waits for them. This makes
    /// nothing durable: it commits no metadata and does not flush the drive's cache.
    ///
    /// # Errors
    /// `sync_file_range` fails. A later fsync of this handle does not report the same error again.
    pub fn write_back(file: &File, range: Range<u64>, waits: bool) -> io::Result<()> {
        const WAIT: u32 = libc::SYNC_FILE_RANGE_WAIT_BEFORE | libc::SYNC_FILE_RANGE_WAIT_AFTER;
        // A length of 0 would mean the rest of the file.
        if range.is_empty() {
            return Ok(());
        }

        let flags = libc::SYNC_FILE_RANGE_WRITE | if waits { WAIT } else { 0 };
        let offset = range.start.cast_signed();
        let length = (range.end - range.start).cast_signed();
        // SAFETY: the call takes a descriptor, which `file` keeps open, and numbers.
        match unsafe { libc::sync_file_range(file.as_raw_fd(), offset, length, flags) } {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        }
    }

    /// Whether fsync reports a write error to each open handle of a file, as Linux does since 4.13.
    /// Older kernels report it to the first caller only.
    pub fn reports_errors_per_handle() -> bool {
        static ANSWER: LazyLock<bool> = LazyLock::new(|| {
            // SAFETY: the structure consists of byte arrays, for which zeros are valid. The call
            // writes terminated strings into them, or leaves them empty.
            unsafe {
                let mut names: libc::utsname = std::mem::zeroed();
                libc::uname(&raw mut names);
                has_errseq(&std::ffi::CStr::from_ptr(names.release.as_ptr()).to_string_lossy())
            }
        });
        *ANSWER
    }

    /// Returns whether a kernel release is 4.13 or later, which added `errseq_t`.
    pub(super) fn has_errseq(release: &str) -> bool {
        let numbers = release.split(|c: char| !c.is_ascii_digit());
        numbers.map_while(|number| number.parse::<u32>().ok()).ge([4, 13])
    }

    /// Whether this is the only open handle of a file in the whole system. Also `false` if that is
    /// unknown: the file belongs to another user, or its file system has no leases.
    pub fn is_only_open_handle(file: &File) -> bool {
        // The system grants a write lease only to the single opener of a file.
        probe_lease(file, libc::F_WRLCK).is_ok()
    }

    /// Whether a process on this machine has a file open for writing. `file` must be read-only.
    /// Also `false` if that is unknown, as for [`is_only_open_handle`].
    pub fn is_open_for_writing(file: &File) -> bool {
        // The system refuses a read lease with `EAGAIN` while the file is open for writing. NFS,
        // CIFS and SMB2, whose magic numbers these are, also return `EAGAIN` whenever their server
        // has not delegated the file, so the error proves nothing there.
        const NETWORK_FILE_SYSTEMS: [u32; 3] = [0x6969, 0xff53_4d42, 0xfe53_4d42];
        let is_local = rustix::fs::fstatfs(file)
            .is_ok_and(|found| !NETWORK_FILE_SYSTEMS.contains(&(found.f_type as u32)));

        is_local
            && probe_lease(file, libc::F_RDLCK)
                .is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
    }

    /// Tests whether the system grants a file lease (`F_SETLEASE`) of this kind, and releases it at
    /// once.
    fn probe_lease(file: &File, kind: libc::c_int) -> io::Result<()> {
        // SAFETY: the calls take a descriptor, which `file` keeps open, and numbers.
        unsafe {
            // If somebody opens the file while the lease is held, the system sends a signal. By
            // default that is SIGIO, which terminates the process. So select SIGURG, whose default
            // action is to ignore it.
            if libc::fcntl(file.as_raw_fd(), F_SETSIG, libc::SIGURG) != 0
                || libc::fcntl(file.as_raw_fd(), libc::F_SETLEASE, kind) != 0
            {
                return Err(io::Error::last_os_error());
            }
            libc::fcntl(file.as_raw_fd(), libc::F_SETLEASE, libc::F_UNLCK);
        }
        Ok(())
    }

    /// Returns the current path of an open file or directory, and whether it was deleted there.
    pub fn path_of(file: &File) -> Option<(PathBuf, bool)> {
        let path = std::fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd())).ok()?;
        Some(match path.to_str()?.strip_suffix(" (deleted)") {
            Some(last_path) => (last_path.into(), true),
            None => (path, false),
        })
    }

    /// Creates an empty file in memory. Returns it with a path by which this process can open it
    /// any number of times, for as long as the file stays open.
    ///
    /// # Errors
    /// The system has no such files, or no room for one.
    pub fn in_memory(name: &str) -> io::Result<(File, String)> {
        let file = File::from(rustix::fs::memfd_create(name, MemfdFlags::CLOEXEC)?);
        let path = format!("/proc/self/fd/{}", file.as_raw_fd());
        Ok((file, path))
    }
}

#[cfg(not(linux_calls))]
mod calls {
    use std::fs::File;
    use std::io::{self, ErrorKind};
    use std::num::NonZeroU64;
    use std::ops::Range;

    /// Returns `offset`, so that the whole file is read.
    ///
    /// macOS has `SEEK_DATA`, but APFS has been seen to report a hole where data had just been
    /// written. Recovery would take such a hole for the end of a log, and lose transactions.
    pub fn next_data(_file: &File, offset: u64) -> Option<u64> {
        Some(offset)
    }

    /// Returns `None`, since programs that copy a file may also copy its birth time here.
    pub fn birth_time(_file: &File) -> Option<u64> {
        None
    }

    /// Leaves the pages in the cache.
    ///
    /// # Errors
    /// Always `Unsupported`.
    pub fn evict(_file: &File, _start: u64, _length: Option<NonZeroU64>) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    /// Leaves the pages to the next fsync.
    ///
    /// # Errors
    /// None.
    pub fn write_back(_file: &File, _range: Range<u64>, _waits: bool) -> io::Result<()> {
        Ok(())
    }

    /// Returns `false`, because the system does not promise to report a write error to each handle.
    pub fn reports_errors_per_handle() -> bool {
        false
    }

    /// Returns `false`, since other handles are unknown.
    pub fn is_only_open_handle(_file: &File) -> bool {
        false
    }

    /// Returns `false`, since other handles are unknown.
    pub fn is_open_for_writing(_file: &File) -> bool {
        false
    }

    /// Returns `None`, since the path is unknown.
    pub fn path_of(_file: &File) -> Option<(std::path::PathBuf, bool)> {
        None
    }

    /// Creates nothing. `/dev/fd/N` is no substitute: on macOS, all handles opened through that
    /// path share one file offset.
    ///
    /// # Errors
    /// Always `Unsupported`.
    pub fn in_memory(_name: &str) -> io::Result<(File, String)> {
        Err(ErrorKind::Unsupported.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::FileExt as _;

    #[test]
    fn a_failed_replacement_is_kept_only_if_the_file_may_be_gone() {
        let directory = tempfile::tempdir().unwrap();
        let temporary = directory.path().join("new");
        fs::write(&temporary, "new").unwrap();

        let error = replace(&temporary, &directory.path().join("gone/file")).unwrap_err();
        assert!(temporary.exists() && error.to_string().contains("/new to "), "{error}");

        let occupied = directory.path().join("directory");
        fs::create_dir(&occupied).unwrap();
        replace(&temporary, &occupied).unwrap_err();
        assert!(!temporary.exists());
        assert!(may_have_deleted(&io::ErrorKind::PermissionDenied.into(), &occupied));
    }

    #[test]
    fn the_largest_folio_grows_with_the_page_size() {
        assert_eq!([4, 16, 64].map(|kib| max_folio_bytes_for(kib << 10) >> 20), [2, 32, 128]);
    }

    #[test]
    fn seeking_in_a_sparse_file_never_skips_data() {
        const FAR: u64 = 8 << 20;
        let file = tempfile::tempfile().unwrap();
        file.write_all_at(b"first", 0).unwrap();
        file.write_all_at(b"last", FAR).unwrap();
        assert_eq!(next_data(&file, 2), Some(2));
        assert!(next_data(&file, FAR / 2).is_some_and(|data| (FAR / 2..=FAR).contains(&data)));
        assert_eq!(next_data(&file, FAR), Some(FAR));
    }

    #[test]
    #[cfg(linux_calls)]
    fn reopening_an_in_memory_file_starts_at_offset_zero() {
        use std::io::Write as _;
        let (mut file, path) = in_memory("name").unwrap();
        file.write_all(b"text").unwrap();
        for _ in 0..2 {
            assert_eq!(std::fs::read(&path).unwrap(), b"text");
        }
    }

    #[test]
    #[cfg(linux_calls)]
    fn old_and_unknown_kernels_are_assumed_to_lack_errseq() {
        for release in ["3.10.0-1160.el7.x86_64", "4.9.0-19-amd64", "4.12.14", "", "custom"] {
            assert!(!calls::has_errseq(release), "{release}");
        }
        for release in ["4.13-rc1", "4.18.0-553.el8", "5.4.0", "10.0.1"] {
            assert!(calls::has_errseq(release), "{release}");
        }
    }

    #[test]
    fn breaking_a_file_lease_does_not_kill_the_process() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        let file = File::create(&path).unwrap();
        std::thread::scope(|scope| {
            let opener = scope.spawn(|| {
                for _ in 0..20_000 {
                    drop(File::open(&path).unwrap());
                }
            });
            while !opener.is_finished() {
                is_only_open_handle(&file);
            }
        });
    }

    #[test]
    fn a_second_open_handle_of_a_file_is_detected() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        let file = File::create(&path).unwrap();
        let other = File::open(&path).unwrap();
        assert!(!is_only_open_handle(&file));
        drop(other);
        std::fs::remove_file(&path).unwrap();
        let is_known = cfg!(linux_calls);
        assert_eq!(
            is_only_open_handle(&file),
            is_known,
            "a temporary directory should know leases"
        );
        assert_eq!(is_only_open_handle(&file), is_known, "the lease has been given back");
    }
}
