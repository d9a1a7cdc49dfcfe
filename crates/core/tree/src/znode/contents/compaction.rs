//! Compacts znode data after mass deletions. A single cell keeps its page in memory, and a single
//! page its block, so deleting most of the nodes may free nothing by itself.

use super::{ALLOCATED, Contents, NO_BLOCK, NULL, PAGE_BYTES, size_bytes, split_address};
use bytes::BytesMut;

/// Half of the pages of a block. If a block has fewer pages in use, they are moved out, and the
/// block is freed.
const MIN_PAGES_IN_BLOCK: usize = 256;

impl Contents {
    /// Moves the content at `at` out of its page if that page is less than half full, so that the
    /// page can eventually be freed. The content goes to the page that receives the new cells of
    /// its size class. Returns the content's address afterwards.
    pub(crate) fn compact_cell(&mut self, at: u32) -> u32 {
        // The two shared contents never move, and a separate allocation is not in a page.
        if at <= NULL || at >= ALLOCATED {
            return at;
        }

        let (number, start) = split_address(at);
        let size = usize::from(self.pages[number].size);
        let used = self.pages[number].used;
        let length = size_bytes(size);
        let is_being_filled = self.sizes[size].open.last() == Some(&(number as u32));
        if is_being_filled || usize::from(used) * length >= PAGE_BYTES / 2 {
            return at;
        }

        let Some(new) = self.allocate_cell(size) else { return at };
        let cell = self.bytes[number][start..start + length].to_vec();
        let (to, to_start) = split_address(new);
        self.bytes[to][to_start..to_start + length].copy_from_slice(&cell);
        self.free(at);
        new
    }

    /// Gives each page of a block an allocation of its own, if less than half of the block is in
    /// use. No address changes. Returns false if no page is in this block or a later one.
    pub(crate) fn compact_block(&mut self, block: usize) -> bool {
        let mut pages_in_block = Vec::new();
        let mut has_later = false;
        for (number, page) in self.pages.iter().enumerate().filter(|(_, p)| p.block != NO_BLOCK) {
            has_later |= usize::from(page.block) >= block;
            if usize::from(page.block) == block {
                pages_in_block.push(number);
            }
        }

        if pages_in_block.len() < MIN_PAGES_IN_BLOCK {
            for number in pages_in_block {
                let mut separate_page = BytesMut::with_capacity(PAGE_BYTES);
                separate_page.extend_from_slice(&self.bytes[number]);
                let old = std::mem::replace(&mut self.bytes[number], separate_page);
                let old_block = std::mem::replace(&mut self.pages[number].block, NO_BLOCK);
                self.blocks.recycle(old, old_block);
            }
        }
        has_later
    }
}
