//! Memory management hints to the operating system and the CPU. They affect only speed and footprint, so the
//! portable fallbacks do nothing.

use std::io;
use std::ops::Range;

/// The `madvise` advice that moves memory into huge pages, since Linux 6.1. `libc` defines it for
/// glibc only.
const MADV_COLLAPSE: libc::c_int = 25;

/// Starts to load the first cache line of a value. Unlike a read, this lets the CPU continue with
/// any number of instructions meanwhile.
#[inline(always)]
pub fn prefetch<T: ?Sized>(value: &T) {
    let _address = std::ptr::from_ref(value).cast::<i8>();
    // SAFETY: a prefetch has no effect on the program, and every x86-64 CPU has SSE.
    #[cfg(target_arch = "x86_64")]
    unsafe {
        std::arch::x86_64::_mm_prefetch::<{ std::arch::x86_64::_MM_HINT_T0 }>(_address);
    }
    // SAFETY: a prefetch has no effect on the program.
    #[cfg(target_arch = "aarch64")]
    unsafe {
        std::arch::asm!("prfm pldl1keep, [{}]", in(reg) _address, options(nostack, readonly));
    }
}

/// Moves a range of this process's memory into huge pages. Its content does not change. Threads
/// that use the memory meanwhile wait for the copy of one huge page at most. The range should begin
/// and end at the bounds of huge pages.
///
/// # Errors
/// `InvalidInput`: the kernel is older than 6.1, or the range cannot be moved. Other errors are
/// temporary, for example when no huge page is free.
pub(crate) fn collapse_to_huge_pages(start: usize, bytes: usize) -> io::Result<()> {
    // SAFETY: the kernel checks the range, and changes neither its content nor its permissions.
    let status =
        unsafe { libc::madvise(std::ptr::without_provenance_mut(start), bytes, MADV_COLLAPSE) };
    if status == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Faults in the pages of a part of an allocation, huge ones if available, so that its first use
/// does not wait for them. Does nothing on kernels before 5.14.
#[cfg(linux_calls)]
pub fn prefault_pages(part: &Range<usize>, allocation: &Range<usize>) {
    let page = rustix::param::page_size();
    let advise = |range: &Range<usize>, advice| {
        let start = range.start.next_multiple_of(page);
        let end = range.end / page * page;
        if start < end {
            // SAFETY: the kernel checks the range, and changes neither its content nor its
            // permissions.
            unsafe { libc::madvise(std::ptr::without_provenance_mut(start), end - start, advice) };
        }
    };

    advise(allocation, libc::MADV_HUGEPAGE);
    advise(part, libc::MADV_POPULATE_WRITE);
}

/// Does nothing: each page is faulted in at its first use.
#[cfg(not(linux_calls))]
pub fn prefault_pages(_part: &Range<usize>, _allocation: &Range<usize>) {}

/// Returns the whole pages within `bytes` to the system. They may read as zeros afterwards.
#[cfg(linux_calls)]
pub fn discard_pages(bytes: &mut [u8]) {
    let page = rustix::param::page_size();
    let address = bytes.as_ptr().addr();
    let Some(aligned) = bytes.get_mut(address.next_multiple_of(page) - address..) else { return };

    let length = aligned.len() / page * page;
    if length > 0 {
        // SAFETY: the pages are borrowed exclusively and stay mapped, and any content is valid.
        unsafe { libc::madvise(aligned.as_mut_ptr().cast(), length, libc::MADV_DONTNEED) };
    }
}

/// Does nothing: the pages stay resident until their allocation is freed.
#[cfg(not(linux_calls))]
pub fn discard_pages(_bytes: &mut [u8]) {}

/// Returns freed memory to the system. glibc may keep hundreds of megabytes below memory that is
/// still in use. Other C libraries return it by themselves.
pub fn return_freed_memory() {
    #[cfg(all(linux_calls, target_env = "gnu"))]
    // SAFETY: the call takes a number, and locks the memory that it inspects.
    unsafe {
        libc::malloc_trim(0);
    }
}

/// Returns whether `RLIMIT_DATA` is set.
pub fn has_data_limit() -> bool {
    rustix::process::getrlimit(rustix::process::Resource::Data).current.is_some()
}

/// Limits glibc to the 16 arenas that it uses on two processors, unless the environment sets a
/// limit. Its default is 8 for each processor, and each arena keeps megabytes of freed memory. Call
/// this before the first thread starts.
///
/// Under `RLIMIT_DATA` there is only one arena. That limit also counts memory that was returned to
/// the system, so a new tree must reuse the addresses of the old one.
pub fn limit_arenas() {
    #[cfg(all(linux_calls, target_env = "gnu"))]
    if std::env::var_os("MALLOC_ARENA_MAX").is_none()
        && !std::env::var("GLIBC_TUNABLES").is_ok_and(|list| list.contains("malloc.arena_max"))
    {
        let arenas = if has_data_limit() { 1 } else { 16 };

        // SAFETY: the call takes two numbers, and locks the allocator.
        unsafe { libc::mallopt(libc::M_ARENA_MAX, arenas) };
    }
}

#[cfg(all(test, linux_calls))]
mod tests {
    use super::*;
    use std::sync::{Mutex, MutexGuard, PoisonError};

    const HUGE: usize = 2 << 20;

    /// Keeps the tests that fill memory apart, since one of them measures the whole process.
    fn lock_memory() -> MutexGuard<'static, ()> {
        static MEMORY: Mutex<()> = Mutex::new(());
        MEMORY.lock().unwrap_or_else(PoisonError::into_inner)
    }

    #[test]
    fn collapsing_into_huge_pages_preserves_memory_content() {
        let _guard = lock_memory();
        let bytes: Vec<u8> = (0..4 * HUGE).map(|at| (at % 251) as u8).collect();
        let start = bytes.as_ptr().addr().next_multiple_of(HUGE);
        // The machine may have no huge pages.
        let _ = collapse_to_huge_pages(start, 2 * HUGE);
        assert!(bytes.iter().enumerate().all(|(at, byte)| *byte == (at % 251) as u8));
    }

    #[test]
    fn freed_memory_below_a_live_allocation_is_returned_to_the_os() {
        let _guard = lock_memory();
        let resident = || crate::process::resident_bytes().expect("Linux tells it");
        let mut pieces: Vec<Vec<u8>> = (0..4096).map(|_| vec![1; 20_000]).collect();
        let last = pieces.pop();
        let full = resident();
        drop(pieces);
        return_freed_memory();
        assert!(resident() + (64 << 20) < full, "{} of {full} bytes are left", resident());
        drop(last);
    }

    #[test]
    fn prefaulted_pages_are_resident_and_zeroed() {
        let _guard = lock_memory();
        let page = rustix::param::page_size();
        let resident = |memory: &[u8]| {
            let mut pages = vec![0_u8; memory.len() / page];
            let start = memory.as_ptr().addr().next_multiple_of(page);
            // SAFETY: the vector has a byte for each page of the range.
            unsafe {
                libc::mincore(
                    std::ptr::without_provenance_mut(start),
                    memory.len() - page,
                    pages.as_mut_ptr(),
                )
            };
            pages.iter().filter(|page| **page & 1 == 1).count()
        };
        // An allocation of this size is new memory, and not what another test has freed.
        let memory = vec![0; 64 * HUGE];
        let start = memory.as_ptr().addr();
        assert_eq!(resident(&memory[HUGE..]), 0);
        prefault_pages(&(start..start + 4 * HUGE), &(start..start + memory.len()));
        // SAFETY: the range is empty. Kernels before 5.14 refuse the advice itself.
        let is_known =
            unsafe { libc::madvise(std::ptr::null_mut(), 0, libc::MADV_POPULATE_WRITE) } == 0;
        let expected = if is_known { HUGE / page - 1 } else { 0 };
        assert_eq!(resident(&memory[HUGE..2 * HUGE]), expected);
        // Where small pages have 16 KiB, a huge one has 32 MiB.
        assert_eq!(resident(&memory[32 * HUGE..]), 0);
        assert!(memory[..8 * HUGE].iter().all(|byte| *byte == 0));
        // Nothing happens without memory, or with less than a page.
        prefault_pages(&(HUGE..2 * HUGE), &(HUGE..2 * HUGE));
        prefault_pages(&(start + 1..start + 2), &(start + 1..start + 2));
    }

    #[test]
    fn only_whole_pages_are_discarded() {
        let page = rustix::param::page_size();
        let mut bytes = vec![1; 5 * page];
        let start = bytes.as_ptr().align_offset(page);

        discard_pages(&mut bytes[start + 1..start + 2]);
        discard_pages(&mut bytes[start + 1..start + 3 * page - 1]);
        let zeros = (0..bytes.len()).filter(|at| bytes[*at] == 0);
        assert!(zeros.eq(start + page..start + 2 * page));
    }

    #[test]
    fn collapsing_an_unmapped_range_fails() {
        assert!(collapse_to_huge_pages(HUGE, HUGE).is_err());
    }
}
