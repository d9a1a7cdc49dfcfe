//! Tests the memory calls against Linux.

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
