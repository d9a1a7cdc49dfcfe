//! Allocates memory in large blocks while a snapshot is loaded. Blocks need fewer system calls than
//! single pages, can be backed by huge pages, and can be faulted in by another thread
//! ([`PrefaultRange`]).
//!
//! A *page* here is a page of cells (see `znode::contents`), not a page of the operating system. A
//! *block* is one allocation that is divided into such pages.

use bytes::BytesMut;
use std::ops::Range;

/// Number of pages in a block. Unused pages are never touched, so they are not resident.
const PAGES: usize = 512;
/// Number of pages in one [`PrefaultRange`].
const PREFAULT_PAGES: usize = 32;

/// A range of memory that the snapshot loader will write soon. Another thread can fault its pages
/// in beforehand, so that the loader does not wait for page faults.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PrefaultRange {
    /// The bytes to fault in.
    pub next: Range<usize>,
    /// The addresses of the whole block that contains `next`.
    pub block: Range<usize>,
}

/// A pool of pages, which are allocated [`PAGES`] at a time.
#[derive(Debug, Default)]
pub(crate) struct Blocks {
    blocks: Vec<Block>,
    /// Whether new blocks may be allocated. This is true only while a large snapshot is loaded.
    pub may_grow: bool,
    /// The ranges that should be faulted in next. The snapshot decoder drains this list after each
    /// batch of nodes, and passes the ranges on to its caller.
    pub to_prefault: Vec<PrefaultRange>,
}

#[derive(Debug)]
struct Block {
    /// Address of the first page.
    start: usize,
    /// The unused pages. The block's memory is freed when this list and all used pages are dropped.
    free: Vec<BytesMut>,
    /// The number of pages in use.
    used: usize,
}

impl Blocks {
    /// Takes a page, and returns it with the number of its block. Returns `None` if no page is free
    /// and `may_grow` is false.
    pub(crate) fn take(&mut self, page_bytes: usize) -> Option<(BytesMut, u16)> {
        let number = match self.blocks.iter().rposition(|block| !block.free.is_empty()) {
            Some(number) => number,
            None if self.may_grow => self.add(page_bytes),
            None => return None,
        };
        let block = &mut self.blocks[number];
        let page = block.free.pop()?;

        // Whenever the loader begins a range, request the range after it, so that prefaulting stays
        // one range ahead. The first request of a block covers the first two ranges.
        if self.may_grow && block.used.is_multiple_of(PREFAULT_PAGES) {
            let address_of = |page: usize| block.start + page.min(PAGES) * page_bytes;
            let first = if block.used == 0 { 0 } else { block.used + PREFAULT_PAGES };
            self.to_prefault.push(PrefaultRange {
                next: address_of(first)..address_of(block.used + 2 * PREFAULT_PAGES),
                block: address_of(0)..address_of(PAGES),
            });
        }

        block.used += 1;
        Some((page, number as u16))
    }

    /// Allocates a block, and returns its number.
    fn add(&mut self, page_bytes: usize) -> usize {
        let mut memory = BytesMut::with_capacity(PAGES * page_bytes);
        let start = memory.as_ptr().addr();
        // `split_off` cuts from the end, so the pages are cut in descending order. `take` pops from
        // this list, and therefore returns them in ascending order of their addresses.
        let free = (0..PAGES).rev().map(|page| memory.split_off(page * page_bytes)).collect();
        self.blocks.push(Block { start, free, used: 0 });
        self.blocks.len() - 1
    }

    /// Returns a page to the block with this number, from which it was taken. The block's memory is
    /// freed when none of its pages is in use any more.
    pub(crate) fn recycle(&mut self, mut page: BytesMut, block: u16) {
        let block = &mut self.blocks[usize::from(block)];
        page.clear();
        block.free.push(page);
        block.used -= 1;
        if block.used == 0 {
            block.free = Vec::new();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE_BYTES: usize = 1 << 16;

    #[test]
    fn each_page_is_requested_for_prefaulting_once() {
        let mut blocks = Blocks { may_grow: true, ..Blocks::default() };
        let mut pages = Vec::new();
        for taken in 0..2 * PAGES {
            let (page, block) = blocks.take(PAGE_BYTES).expect("it may grow");
            assert_eq!((page.capacity(), usize::from(block)), (PAGE_BYTES, taken / PAGES));
            let start = page.as_ptr().addr();
            let mine = blocks
                .to_prefault
                .iter()
                .filter(|ahead| ahead.next.contains(&start))
                .collect::<Vec<_>>();
            assert!(
                matches!(mine[..], [PrefaultRange { block, .. }] if block.contains(&start) && block.len() == PAGES * PAGE_BYTES),
                "{taken}"
            );
            pages.push((page, block));
        }
        assert_eq!(
            blocks.to_prefault.iter().map(|ahead| ahead.next.len()).sum::<usize>(),
            2 * PAGES * PAGE_BYTES
        );

        blocks.may_grow = false;
        assert!(blocks.take(PAGE_BYTES).is_none());
        let (page, block) = pages.swap_remove(PAGES / 2);
        blocks.recycle(page, block);
        assert_eq!(
            blocks.take(PAGE_BYTES).map(|(page, from)| (page.len(), from)),
            Some((0, block)),
            "a page is used again"
        );
    }

    #[test]
    fn a_block_without_pages_in_use_is_freed() {
        let mut blocks = Blocks { may_grow: true, ..Blocks::default() };
        let pages: Vec<_> = (0..2).filter_map(|_| blocks.take(PAGE_BYTES)).collect();
        blocks.may_grow = false;
        for (page, block) in pages {
            assert!(!blocks.blocks[0].free.is_empty());
            blocks.recycle(page, block);
        }
        assert!(blocks.blocks[0].free.is_empty() && blocks.take(PAGE_BYTES).is_none());
    }
}
