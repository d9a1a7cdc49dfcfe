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
mod tests;
