//! Moves the memory of a large tree into huge pages, one *block* at a time. A block is an aligned
//! range of addresses with the size of one huge page.
//!
//! Huge pages save TLB misses, and the kernel frees the memory of a killed process sooner. The
//! kernel closes the process's connections only after that, so the other members also notice sooner
//! that a leader has died.
//!
//! Only blocks whose small pages are all in memory are moved, so the process does not grow.

use crate::memory::collapse_to_huge_pages;
use crate::{linux_file, process};
use rustix::param::page_size;
use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

const THP_SETTING_PATH: &str = "/sys/kernel/mm/transparent_hugepage/enabled";
const HUGE_PAGE_SIZE_PATH: &str = "/sys/kernel/mm/transparent_hugepage/hpage_pmd_size";
/// Smaller processes keep their small pages.
const MIN_RESIDENT_BYTES: u64 = 128 << 20;
/// The largest huge page that is used. While the kernel copies a block, threads that access the
/// block are paused. On systems with small pages of 16 or 64 KiB, a huge page has 32 or 512 MiB,
/// and that pause would be too long.
const MAX_BLOCK_BYTES: usize = 4 << 20;
/// The time between two rounds. It doubles, up to [`MAX_INTERVAL`], while the kernel has no free
/// huge page.
const INTERVAL: Duration = Duration::from_secs(2);
const MAX_INTERVAL: Duration = Duration::from_secs(16);
/// The sleep after each block, as a multiple of the time that the block took.
const SLEEP_FACTOR: u32 = 2;
/// After this many rounds all blocks are tried again: some may have been freed and allocated again.
const RETRY_ROUNDS: u32 = 300;
/// The size of an entry of `/proc/self/pagemap`, which describes one page.
const PAGEMAP_ENTRY_BYTES: usize = 8;

/// Moves memory periodically, until the sender of `end` is dropped. Returns at once on a system
/// without suitable huge pages.
pub fn run(end: &Receiver<()>) {
    let Some(block_bytes) = block_bytes() else { return };
    let mut collapsed = HashSet::new();
    let mut interval = INTERVAL;

    for round in 1_u32.. {
        if sleep_or_stop(end, interval) {
            return;
        }
        if round.is_multiple_of(RETRY_ROUNDS) {
            collapsed.clear();
        }
        if process::resident_bytes().is_none_or(|bytes| bytes < MIN_RESIDENT_BYTES) {
            continue;
        }

        match move_all(block_bytes, &mut collapsed, end) {
            Ok(()) => interval = INTERVAL,
            // There may be no free huge page now, and searching for one is expensive.
            Err(error)
                if matches!(
                    error.kind(),
                    ErrorKind::WouldBlock | ErrorKind::OutOfMemory | ErrorKind::ResourceBusy
                ) =>
            {
                interval = (interval * 2).min(MAX_INTERVAL);
            }
            // The kernel is older than 6.1, or hides the page map.
            Err(error) => {
                log::debug!("Cannot use huge pages: {error}");
                return;
            }
        }
    }
}

/// Sleeps. Returns whether the thread has to exit.
fn sleep_or_stop(end: &Receiver<()>, time: Duration) -> bool {
    end.recv_timeout(time) != Err(RecvTimeoutError::Timeout)
}

/// Returns the size of a huge page, if the system allows them and they are not too large.
fn block_bytes() -> Option<usize> {
    if linux_file(THP_SETTING_PATH)?.contains("[never]") {
        return None;
    }
    let bytes: usize = linux_file(HUGE_PAGE_SIZE_PATH)?.trim().parse().ok()?;
    (bytes.is_power_of_two() && bytes > page_size() && bytes <= MAX_BLOCK_BYTES).then_some(bytes)
}

/// Runs one round: moves each fully resident block whose address is not in `collapsed`, and adds
/// that address.
fn move_all(
    block_bytes: usize,
    collapsed: &mut HashSet<usize>,
    end: &Receiver<()>,
) -> io::Result<()> {
    let maps = fs::read_to_string("/proc/self/maps")?;
    let pages = File::open("/proc/self/pagemap")?;

    for (start, stop) in maps.lines().filter_map(writable_memory) {
        let first = start.next_multiple_of(block_bytes);
        for block in (first..stop.saturating_sub(block_bytes - 1)).step_by(block_bytes) {
            if collapsed.contains(&block) || !is_fully_resident(&pages, block, block_bytes)? {
                continue;
            }

            let started = Instant::now();
            match collapse_to_huge_pages(block, block_bytes) {
                Ok(()) => {
                    collapsed.insert(block);
                }
                // `EINVAL` means either that this memory cannot be moved, or that the kernel lacks
                // `MADV_COLLAPSE`. An earlier success rules out the second cause, so only this
                // block is skipped.
                Err(error) if error.kind() == ErrorKind::InvalidInput && !collapsed.is_empty() => {}
                Err(error) => return Err(error),
            }

            if sleep_or_stop(end, started.elapsed() * SLEEP_FACTOR) {
                return Ok(());
            }
        }
    }
    Ok(())
}

/// Returns the start and end address in a line of `/proc/self/maps`, if the mapping is private,
/// writable and anonymous (inode 0).
fn writable_memory(line: &str) -> Option<(usize, usize)> {
    let mut fields = line.split_ascii_whitespace();
    let bounds = fields.next()?;
    let permissions = fields.next()?;
    let inode = fields.nth(2)?;
    let (start, stop) = bounds.split_once('-')?;
    let bound = |text: &str| usize::from_str_radix(text, 16).ok();
    (permissions == "rw-p" && inode == "0").then_some((bound(start)?, bound(stop)?))
}

/// Returns whether all pages of a block are in memory.
fn is_fully_resident(pages: &File, block: usize, block_bytes: usize) -> io::Result<bool> {
    let mut entries = vec![0; block_bytes / page_size() * PAGEMAP_ENTRY_BYTES];
    pages.read_exact_at(&mut entries, (block / page_size() * PAGEMAP_ENTRY_BYTES) as u64)?;

    // Bit 63 of an entry says that the page is present.
    Ok(entries.as_chunks::<PAGEMAP_ENTRY_BYTES>().0.iter().all(|entry| entry[7] & 0x80 != 0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn private_writable_memory_is_found_in_maps() {
        assert_eq!(
            writable_memory("55d0c0000000-55d0c0200000 rw-p 00000000 00:00 0    [heap]"),
            Some((0x55d0_c000_0000, 0x55d0_c020_0000))
        );
        assert_eq!(
            writable_memory("7f00a0000000-7f00a0021000 rw-p 00000000 00:00 0"),
            Some((0x7f00_a000_0000, 0x7f00_a002_1000))
        );
        for other in [
            "55d0c0000000-55d0c0200000 r--p 00000000 00:00 0",
            "7f00a0000000-7f00a0021000 rw-p 00000000 fe:01 1234   /usr/lib/libc.so.6",
            "7f00a0000000-7f00a0021000 rw-s 00000000 00:00 0",
            "",
        ] {
            assert_eq!(writable_memory(other), None, "{other}");
        }
    }

    #[test]
    #[cfg(linux_calls)]
    #[ignore = "needs Linux 6.1 with transparent huge pages, and free ones"]
    fn moving_memory_to_huge_pages_preserves_its_content() {
        let block_bytes = block_bytes().expect("the system allows huge pages");
        let memory: Vec<u8> = (0..4 * block_bytes).map(|at| (at % 253) as u8).collect();
        let (_end, ended) = std::sync::mpsc::channel();
        let mut done = HashSet::new();
        move_all(block_bytes, &mut done, &ended).expect("there are free huge pages");
        let first = memory.as_ptr().addr().next_multiple_of(block_bytes);
        assert!(done.contains(&first), "{done:x?}");
        assert!(memory.iter().enumerate().all(|(at, byte)| *byte == (at % 253) as u8));
    }

    #[test]
    #[cfg(linux_calls)]
    fn untouched_memory_is_not_moved_to_huge_pages() {
        let block_bytes = 2 << 20;
        // An allocation of this size is new memory, and not what another test has freed.
        let memory: Vec<u8> = Vec::with_capacity(8 * block_bytes + (64 << 20));
        let block = memory.as_ptr().addr().next_multiple_of(block_bytes) + block_bytes;
        let pages = File::open("/proc/self/pagemap").unwrap();
        assert!(!is_fully_resident(&pages, block, block_bytes).unwrap());
    }
}
