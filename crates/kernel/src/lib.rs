//! System calls of Linux that no library offers without `unsafe`. All other crates of the server
//! forbid `unsafe`.

pub mod huge_pages;
pub mod resources;

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::fd::AsRawFd;

/// Since Linux 6.1. `libc` defines it for glibc only.
const MADV_COLLAPSE: libc::c_int = 25;
/// `libc` does not define it for all targets.
const F_SETSIG: libc::c_int = 10;

/// Moves a range of this process's memory into huge pages. Its content does not change. Threads
/// that use the memory meanwhile wait for the copy of one huge page at most. The range should begin
/// and end at the bounds of huge pages.
///
/// # Errors
/// `InvalidInput`: the kernel is older than 6.1, or the range cannot be moved. Others are
/// temporary, for instance that there is no free huge page.
fn collapse(start: usize, bytes: usize) -> io::Result<()> {
    // SAFETY: the kernel checks the range, and changes neither its content nor its permissions.
    let done =
        unsafe { libc::madvise(std::ptr::without_provenance_mut(start), bytes, MADV_COLLAPSE) };
    if done == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Has the system provide pages for a part of an allocation, huge ones if there are some, so that
/// its first use does not wait for them. Does nothing on kernels before 5.14.
pub fn provide_pages(part: &Range<usize>, allocation: &Range<usize>) {
    let page = rustix::param::page_size();
    let advise = |range: &Range<usize>, advice| {
        let (start, end) = (range.start.next_multiple_of(page), range.end / page * page);
        if start < end {
            // SAFETY: the kernel checks the range, and changes neither its content nor its
            // permissions.
            unsafe { libc::madvise(std::ptr::without_provenance_mut(start), end - start, advice) };
        }
    };
    advise(allocation, libc::MADV_HUGEPAGE);
    advise(part, libc::MADV_POPULATE_WRITE);
}

/// Whether this is the only open handle of a file in the whole system. Also `false` if that is
/// unknown: the file belongs to another user, or its file system has no leases.
pub fn is_open_here_only(file: &File) -> bool {
    // SAFETY: the calls take a descriptor, which `file` keeps open, and numbers.
    unsafe {
        // If somebody opens the file while the lease is held, the system sends a signal. By
        // default that is SIGIO, which ends the process. SIGURG is ignored.
        if libc::fcntl(file.as_raw_fd(), F_SETSIG, libc::SIGURG) != 0 {
            return false;
        }
        // The system grants a write lease only to the single opener of a file.
        let is_granted = libc::fcntl(file.as_raw_fd(), libc::F_SETLEASE, libc::F_WRLCK) == 0;
        if is_granted {
            libc::fcntl(file.as_raw_fd(), libc::F_SETLEASE, libc::F_UNLCK);
        }
        is_granted
    }
}

/// Returns freed memory to the system. glibc may keep hundreds of megabytes below memory that is
/// still in use. Other C libraries return it by themselves.
pub fn return_freed_memory() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    // SAFETY: the call takes a number, and locks the memory that it inspects.
    unsafe {
        libc::malloc_trim(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::{Mutex, MutexGuard, PoisonError};

    const HUGE: usize = 2 << 20;

    /// Keeps the tests that fill memory apart, since one of them measures the whole process.
    fn alone() -> MutexGuard<'static, ()> {
        static MEMORY: Mutex<()> = Mutex::new(());
        MEMORY.lock().unwrap_or_else(PoisonError::into_inner)
    }

    #[test]
    fn what_memory_holds_stays() {
        let _alone = alone();
        let bytes: Vec<u8> = (0..4 * HUGE).map(|at| (at % 251) as u8).collect();
        let start = bytes.as_ptr().addr().next_multiple_of(HUGE);
        // The machine may have no huge pages.
        let _ = collapse(start, 2 * HUGE);
        assert!(bytes.iter().enumerate().all(|(at, byte)| *byte == (at % 251) as u8));
    }

    #[test]
    fn freed_memory_below_something_in_use_is_returned() {
        let _alone = alone();
        let resident = || {
            let pages = std::fs::read_to_string("/proc/self/statm").expect("Linux has it");
            pages.split(' ').nth(1).and_then(|pages| pages.parse::<usize>().ok()).expect("a number")
                * 4096
        };
        let mut pieces: Vec<Vec<u8>> = (0..4096).map(|_| vec![1; 20_000]).collect();
        let last = pieces.pop();
        let full = resident();
        drop(pieces);
        return_freed_memory();
        assert!(resident() + (64 << 20) < full, "{} of {full} bytes are left", resident());
        drop(last);
    }

    #[test]
    fn provided_pages_are_in_memory_and_empty() {
        let _alone = alone();
        let resident = |memory: &[u8]| {
            let mut pages = vec![0_u8; memory.len() / 4096];
            let start = memory.as_ptr().addr().next_multiple_of(4096);
            // SAFETY: the vector has a byte for each page of the range.
            unsafe {
                libc::mincore(
                    std::ptr::without_provenance_mut(start),
                    memory.len() - 4096,
                    pages.as_mut_ptr(),
                )
            };
            pages.iter().filter(|page| **page & 1 == 1).count()
        };
        let memory = vec![0; 16 * HUGE];
        let start = memory.as_ptr().addr();
        assert_eq!(resident(&memory[HUGE..]), 0);
        provide_pages(&(start..start + 4 * HUGE), &(start..start + memory.len()));
        assert_eq!(resident(&memory[HUGE..2 * HUGE]), HUGE / 4096 - 1);
        assert_eq!(resident(&memory[8 * HUGE..]), 0);
        assert!(memory.iter().all(|byte| *byte == 0));
        // Nothing happens without memory, or with less than a page.
        provide_pages(&(HUGE..2 * HUGE), &(HUGE..2 * HUGE));
        provide_pages(&(start + 1..start + 2), &(start + 1..start + 2));
    }

    #[test]
    fn no_memory_is_an_error() {
        assert!(collapse(HUGE, HUGE).is_err());
    }

    #[test]
    fn a_broken_lease_does_not_end_the_process() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        let file = File::create(&path).unwrap();
        std::thread::scope(|scope| {
            let opener = scope.spawn(|| (0..20_000).for_each(|_| drop(File::open(&path).unwrap())));
            while !opener.is_finished() {
                is_open_here_only(&file);
            }
        });
    }

    #[test]
    fn another_handle_is_seen() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        let file = File::create(&path).unwrap();
        let other = File::open(&path).unwrap();
        assert!(!is_open_here_only(&file));
        drop(other);
        std::fs::remove_file(&path).unwrap();
        assert!(is_open_here_only(&file), "a temporary directory is expected to know leases");
        assert!(is_open_here_only(&file), "the lease has been given back");
    }
}
