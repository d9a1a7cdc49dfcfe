//! A size-class allocator for the variable-length part of a znode (its *content*): the data, and
//! fields that few znodes need.
//!
//! A content is stored in a *cell*, and a 64 KiB *page* holds cells of one size class. A node
//! refers to its content by a 4-byte *address*: the page's number and the cell's offset. Unlike an
//! allocation from `malloc`, a cell has no allocator header. Memory is taken a page at a time, so
//! no step costs more in a larger tree.
//!
//! A long content has an allocation of its own, which replies share until they are sent. It is
//! never changed while one of them holds it.

mod compaction;

use crate::memory::blocks::{Blocks, PrefaultRange};
use crate::memory::heap::Heap;
use crate::memory::shared::{Allocation, Shared};
use crate::memory::slab::Slab;
use crate::znode::owners;
use bytes::BytesMut;
use oxkeeper_proto::records::StatPersisted;

/// Cells begin at multiples of this many bytes.
const UNIT: usize = 8;
/// Binary logarithm of the units in a page.
const PAGE_BITS: u32 = 13;
const PAGE_BYTES: usize = UNIT << PAGE_BITS;
/// Once a tree that is being loaded has this many pages, further pages are cut from large blocks
/// (see `memory::blocks`) instead of being allocated one by one.
const MANY_PAGES: usize = 128;
/// The size of the largest cell in bytes. A longer content has an allocation of its own.
pub(crate) const MAX_CELL: usize = 4096;
/// Number of size classes.
const SIZES: usize = 64;

/// Address of the content that has empty data and no further fields. All such nodes share it.
const EMPTY: u32 = 0;
/// Address of the content that has null data and no further fields. The first page has only this
/// cell and that of [`EMPTY`].
const NULL: u32 = 1;
/// An address from this value on is not a cell: it is this value plus the number of a separate
/// allocation. The lower addresses cover 28 GiB of cells. Once they are used up, short contents get
/// separate allocations too.
const ALLOCATED: u32 = 7 << 29;
/// The address that stands for "no content", as in a vacant slot.
pub(crate) const NO_ADDRESS: u32 = u32::MAX;

/// The data is null. This and the next three constants are the flags in a content's first byte.
const IS_NULL: u8 = 1;
/// The length of the data has four bytes instead of one.
const IS_LONG: u8 = 2;
/// The content includes `mzxid`, `mtime` and `version`. Without this flag, they are those of a new
/// node.
const IS_MODIFIED: u8 = 4;
/// The content includes the number of the node's owner. Without this flag, the node is persistent.
const IS_OWNED: u8 = 8;
/// The length of the optional fields for each combination of flags: neither, [`IS_MODIFIED`],
/// [`IS_OWNED`], both.
const FIELDS_BYTES: [usize; 4] = [0, MODIFIED_BYTES, OWNER_BYTES, MODIFIED_BYTES + OWNER_BYTES];
const MODIFIED_BYTES: usize = 8 + 8 + 4;
const OWNER_BYTES: usize = 4;
/// Length of the flags and the data length, without and with [`IS_LONG`].
const SHORT_HEADER_BYTES: usize = 1 + 1;
const LONG_HEADER_BYTES: usize = 1 + 4;

/// The fields of a Stat that `setData` changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ModifiedStat {
    pub mzxid: i64,
    pub mtime: i64,
    pub version: i32,
}

/// A content to be stored.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NewContent<'a> {
    pub data: Option<&'a [u8]>,
    /// `None` if `mzxid`, `mtime` and `version` are still those from the node's creation, and need
    /// not be stored.
    pub modified: Option<ModifiedStat>,
    /// Number of the owner in [`owners::Owners`].
    pub owner: u32,
}

impl<'a> NewContent<'a> {
    /// The content of a new node.
    #[inline]
    pub(crate) fn of(data: Option<&'a [u8]>, stat: &StatPersisted, owner: u32) -> Self {
        let modified = ModifiedStat { mzxid: stat.mzxid, mtime: stat.mtime, version: stat.version };
        let initial = ModifiedStat { mzxid: stat.czxid, mtime: stat.ctime, version: 0 };
        Self { data, modified: (modified != initial).then_some(modified), owner }
    }

    #[inline(always)]
    fn flags(&self) -> u8 {
        let flag = |is_set: bool, flag: u8| if is_set { flag } else { 0 };
        flag(self.data.is_none(), IS_NULL)
            | flag(self.data.unwrap_or_default().len() > usize::from(u8::MAX), IS_LONG)
            | flag(self.modified.is_some(), IS_MODIFIED)
            | flag(self.owner != owners::NO_OWNER, IS_OWNED)
    }
}

#[inline(always)]
fn header_bytes(flags: u8) -> usize {
    if flags & IS_LONG == 0 { SHORT_HEADER_BYTES } else { LONG_HEADER_BYTES }
}

#[inline(always)]
fn fields_bytes(flags: u8) -> usize {
    // `IS_MODIFIED` and `IS_OWNED` are bits 2 and 3, which together form the index.
    FIELDS_BYTES[usize::from(flags >> 2 & 3)]
}

/// A stored content. Its layout is: flags, data length, optional fields, data.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Content<'a> {
    flags: u8,
    /// The optional fields: the [`ModifiedStat`], then the owner's number.
    fields: &'a [u8],
    /// The node's data.
    bytes: &'a [u8],
    /// The separate allocation that holds the content; `None` for a cell.
    allocation: Option<&'a Allocation>,
}

impl<'a> Content<'a> {
    #[inline(always)]
    fn new(cell: &'a [u8], allocation: Option<&'a Allocation>) -> Self {
        let flags = cell[0];
        let (length, rest) = if flags & IS_LONG == 0 {
            (usize::from(cell[1]), &cell[SHORT_HEADER_BYTES..])
        } else {
            let length = cell[1..LONG_HEADER_BYTES].try_into().expect("four bytes");
            (u32::from_le_bytes(length) as usize, &cell[LONG_HEADER_BYTES..])
        };
        let (fields, rest) = rest.split_at(fields_bytes(flags));
        Self { flags, fields, bytes: &rest[..length], allocation }
    }

    #[inline]
    pub(crate) fn data(&self) -> Option<&'a [u8]> {
        if self.flags & IS_NULL == 0 { Some(self.bytes) } else { None }
    }

    /// Returns the data without a copy, unless the content is a cell.
    #[inline]
    pub(crate) fn shared_data(&self) -> Option<Shared> {
        Some(self.allocation?.share_suffix(self.bytes.len()))
    }

    #[inline]
    pub(crate) fn data_length(&self) -> usize {
        self.bytes.len()
    }

    #[inline]
    pub(crate) fn modified_stat(&self) -> Option<ModifiedStat> {
        if self.flags & IS_MODIFIED == 0 {
            return None;
        }
        let fields = self.fields.first_chunk::<MODIFIED_BYTES>()?;
        Some(ModifiedStat {
            mzxid: i64::from_le_bytes(fields[..8].try_into().expect("eight bytes")),
            mtime: i64::from_le_bytes(fields[8..16].try_into().expect("eight bytes")),
            version: i32::from_le_bytes(fields[16..].try_into().expect("four bytes")),
        })
    }

    #[inline]
    pub(crate) fn owner(&self) -> u32 {
        if self.flags & IS_OWNED == 0 {
            return owners::NO_OWNER;
        }
        u32::from_le_bytes(*self.fields.last_chunk().expect("the flag says so"))
    }
}

/// The metadata of a page. It is stored apart from [`Contents::bytes`], which is all that reads
/// need, so that more of that vector fits into the CPU cache.
#[derive(Clone, Copy, Debug)]
struct Page {
    /// The size class of the page's cells. [`size_bytes`] gives their length.
    size: u8,
    /// Whether the page is in [`Size::open`].
    is_open: bool,
    /// Whether this is the first page of its size class. Such a page starts small and grows by
    /// doubling, so that a small tree uses little memory.
    is_first: bool,
    /// Number of used cells.
    used: u16,
    /// Head of the free list: the offset of a free cell in units, plus 1; or 0 for none. Each free
    /// cell begins with the next such number.
    free: u16,
    /// The number of the block from which the page's memory was cut, or [`NO_BLOCK`].
    block: u16,
}

impl Page {
    /// Moves the page's `bytes` into memory for at least `min_bytes`.
    #[inline]
    fn grow(&mut self, bytes: &mut BytesMut, min_bytes: usize, blocks: &mut Blocks) {
        let (mut larger, block) = if self.is_first {
            let capacity = (2 * bytes.capacity()).clamp(min_bytes, PAGE_BYTES);
            (BytesMut::with_capacity(capacity), NO_BLOCK)
        } else {
            let from_block = blocks.take(PAGE_BYTES);
            from_block.unwrap_or_else(|| (BytesMut::with_capacity(PAGE_BYTES), NO_BLOCK))
        };

        larger.extend_from_slice(bytes);
        *bytes = larger;
        self.block = block;
    }
}

/// Stands for no block: the page has an allocation of its own.
const NO_BLOCK: u16 = u16::MAX;

/// The pages of a size class.
#[derive(Clone, Debug, Default)]
struct Size {
    /// Whether a page of this size class has ever been created.
    has_pages: bool,
    /// The numbers of the pages that may have a free cell. New cells are taken from the last one.
    open: Vec<u32>,
}

/// All contents of a tree.
#[derive(Debug)]
pub(crate) struct Contents {
    /// The cells of each page.
    bytes: Vec<BytesMut>,
    pages: Vec<Page>,
    blocks: Blocks,
    sizes: Vec<Size>,
    heap: Heap,
    /// The contents that are not in a cell.
    allocated: Slab<Option<Allocation>>,
    /// The numbers of the unused entries in `allocated`.
    free_allocated: Vec<u32>,
}

impl Default for Contents {
    fn default() -> Self {
        // Page 0 holds the two shared contents, `EMPTY` and `NULL`.
        let mut first = BytesMut::zeroed(2 * UNIT);
        first[NULL as usize * UNIT] = IS_NULL;
        Self {
            bytes: vec![first],
            pages: vec![Page {
                size: 0,
                is_open: false,
                is_first: false,
                used: 2,
                free: 0,
                block: NO_BLOCK,
            }],
            blocks: Blocks::default(),
            sizes: vec![Size::default(); SIZES],
            heap: Heap::default(),
            allocated: Slab::default(),
            free_allocated: Vec::new(),
        }
    }
}

/// Returns the smallest size class for this length. The first 32 classes are the multiples of 8 up
/// to 256 bytes. Above that, each range from one power of two to the next is divided into eight
/// classes of equal width.
#[inline]
fn size_for(length: usize) -> usize {
    if length <= 256 {
        return length.div_ceil(UNIT) - 1;
    }
    // `doubling` is 0 for 257 to 512 bytes, 1 for 513 to 1024, and so on. That range begins after
    // `256 << doubling`, and its classes are `1 << (5 + doubling)` bytes apart.
    let doubling = (length - 1).ilog2() as usize - 8;
    32 + doubling * 8 + ((length - 1 - (256 << doubling)) >> (5 + doubling))
}

/// Returns the length of the cells of a size class.
fn size_bytes(size: usize) -> usize {
    match size.checked_sub(32) {
        None => (size + 1) * UNIT,
        Some(nth) => (256 << (nth / 8)) + ((nth % 8 + 1) << (5 + nth / 8)),
    }
}

/// Returns the page of a cell, and its offset in bytes.
#[inline]
fn split_address(at: u32) -> (usize, usize) {
    ((at >> PAGE_BITS) as usize, at as usize % (1 << PAGE_BITS) * UNIT)
}

impl Contents {
    #[inline(always)]
    pub(crate) fn get(&self, at: u32) -> Content<'_> {
        let (cell, allocation) = if at < ALLOCATED {
            let (page, start) = split_address(at);
            (&self.bytes[page][start..], None)
        } else {
            let allocation = self.allocated.get(at - ALLOCATED).as_ref().expect("it is in use");
            (allocation.bytes(), Some(allocation))
        };
        Content::new(cell, allocation)
    }

    /// Stores a content and returns its address. It replaces `old`, unless that is [`NO_ADDRESS`].
    pub(crate) fn put(&mut self, old: u32, new: &NewContent<'_>) -> u32 {
        let data = new.data.unwrap_or_default();
        let flags = new.flags();
        let header = header_bytes(flags);
        let length = header + fields_bytes(flags) + data.len();
        // The content has neither data nor optional fields, so one of the two shared cells is used.
        if length == SHORT_HEADER_BYTES {
            self.free(old);
            return if new.data.is_some() { EMPTY } else { NULL };
        }

        let at = if self.can_overwrite(old, length) {
            old
        } else {
            self.free(old);
            self.allocate(length)
        };

        let cell = self.get_mut(at);
        cell[0] = flags;
        if flags & IS_LONG == 0 {
            cell[1] = data.len() as u8;
        } else {
            cell[1..LONG_HEADER_BYTES].copy_from_slice(&(data.len() as u32).to_le_bytes());
        }

        let mut rest = &mut cell[header..length];
        if let Some(ModifiedStat { mzxid, mtime, version }) = new.modified {
            rest[..8].copy_from_slice(&mzxid.to_le_bytes());
            rest[8..16].copy_from_slice(&mtime.to_le_bytes());
            rest[16..20].copy_from_slice(&version.to_le_bytes());
            rest = &mut rest[MODIFIED_BYTES..];
        }
        if flags & IS_OWNED != 0 {
            rest[..OWNER_BYTES].copy_from_slice(&new.owner.to_le_bytes());
            rest = &mut rest[OWNER_BYTES..];
        }
        rest.copy_from_slice(data);
        at
    }

    /// Replaces the owner in a content that has one.
    pub(crate) fn set_owner(&mut self, at: u32, owner: u32) {
        let cell = self.get_mut(at);
        assert!(cell[0] & IS_OWNED != 0 && owner != owners::NO_OWNER, "the fields stay the same");
        let end = header_bytes(cell[0]) + fields_bytes(cell[0]);
        cell[end - OWNER_BYTES..end].copy_from_slice(&owner.to_le_bytes());
    }

    /// Frees a content. Does nothing for [`NO_ADDRESS`].
    pub(crate) fn free(&mut self, at: u32) {
        if at <= NULL || at == NO_ADDRESS {
            return;
        }
        if at >= ALLOCATED {
            *self.allocated.get_mut(at - ALLOCATED) = None;
            self.free_allocated.push(at - ALLOCATED);
            return;
        }

        let (number, start) = split_address(at);
        let page = &mut self.pages[number];
        let bytes = &mut self.bytes[number];
        // Push the cell onto the page's free list.
        bytes[start..start + 2].copy_from_slice(&page.free.to_le_bytes());
        page.free = (start / UNIT) as u16 + 1;
        page.used -= 1;

        let open = &mut self.sizes[usize::from(page.size)].open;
        if !page.is_open {
            page.is_open = true;
            open.push(number as u32);
        }

        // Free the memory of an empty page, unless it is the only open page of its size class.
        // Otherwise a single node that keeps changing its size would allocate and free a page each
        // time.
        if page.used == 0 && open.len() > 1 {
            let bytes = std::mem::take(bytes);
            page.free = 0;
            if page.block != NO_BLOCK {
                self.blocks.recycle(bytes, page.block);
                page.block = NO_BLOCK;
            }
        }
    }

    /// Returns whether a content of this length can overwrite the one at `at`: it has the same size
    /// class, or an unshared allocation of the same length.
    fn can_overwrite(&self, at: u32, length: usize) -> bool {
        if at <= NULL || at == NO_ADDRESS {
            false
        } else if at >= ALLOCATED {
            let allocation = self.allocated.get(at - ALLOCATED).as_ref().expect("it is in use");
            allocation.bytes().len() == length && !allocation.is_shared()
        } else {
            length <= MAX_CELL
                && usize::from(self.pages[split_address(at).0].size) == size_for(length)
        }
    }

    #[inline(always)]
    fn get_mut(&mut self, at: u32) -> &mut [u8] {
        if at < ALLOCATED {
            let (page, start) = split_address(at);
            &mut self.bytes[page][start..]
        } else {
            let allocation = self.allocated.get_mut(at - ALLOCATED).as_mut();
            allocation.expect("it is in use").make_mut(&self.heap)
        }
    }

    fn allocate(&mut self, length: usize) -> u32 {
        if length <= MAX_CELL
            && let Some(at) = self.allocate_cell(size_for(length))
        {
            return at;
        }

        let bytes = Some(Allocation::new(&self.heap, length));
        let number = match self.free_allocated.pop() {
            Some(number) => {
                *self.allocated.get_mut(number) = bytes;
                number
            }
            None => self.allocated.push(bytes),
        };
        assert!(number < NO_ADDRESS - ALLOCATED, "the tree is full");
        ALLOCATED + number
    }

    /// Allocates a cell of a size class, and returns its address. Returns `None` if that needs a
    /// new page and the addresses for pages are used up.
    fn allocate_cell(&mut self, size: usize) -> Option<u32> {
        let cell_bytes = size_bytes(size);
        loop {
            let Some(number) = self.sizes[size].open.last().map(|number| *number as usize) else {
                self.add_page(size)?;
                continue;
            };

            let page = &mut self.pages[number];
            let bytes = &mut self.bytes[number];
            // Reuse a freed cell, or else append one. If the page is full, close it and try the
            // next.
            let start = if page.free != 0 {
                let start = usize::from(page.free - 1) * UNIT;
                page.free =
                    u16::from_le_bytes(bytes[start..start + 2].try_into().expect("two bytes"));
                start
            } else if bytes.len() + cell_bytes <= PAGE_BYTES {
                let start = bytes.len();
                let end = start + cell_bytes;
                if end > bytes.capacity() {
                    page.grow(bytes, end, &mut self.blocks);
                }
                bytes.resize(end, 0);
                start
            } else {
                page.is_open = false;
                self.sizes[size].open.pop();
                continue;
            };

            page.used += 1;
            return Some((number << PAGE_BITS) as u32 + (start / UNIT) as u32);
        }
    }

    /// Decides whether new blocks may be allocated: only while a snapshot is loaded, and only once
    /// the tree has [`MANY_PAGES`]. Returns the ranges of memory that will be written soon, so that
    /// the caller can have them faulted in.
    pub(crate) fn set_block_allocation(
        &mut self,
        is_loading: bool,
    ) -> impl Iterator<Item = PrefaultRange> {
        self.blocks.may_grow = is_loading && self.pages.len() >= MANY_PAGES;
        self.blocks.to_prefault.drain(..)
    }

    /// Adds a page for a size class. Its memory is allocated with its first cell. Returns `None` if
    /// the addresses for pages are used up.
    fn add_page(&mut self, size: usize) -> Option<()> {
        let number = self.pages.len() as u32;
        if number == ALLOCATED >> PAGE_BITS {
            return None;
        }

        let is_first = !self.sizes[size].has_pages;
        self.sizes[size].has_pages = true;
        self.pages.push(Page {
            size: size as u8,
            is_open: true,
            is_first,
            used: 0,
            free: 0,
            block: NO_BLOCK,
        });
        self.bytes.push(BytesMut::new());
        self.sizes[size].open.push(number);
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_smallest_fitting_size_class_is_chosen() {
        for length in 1..=MAX_CELL {
            let size = size_for(length);
            assert!(
                size < SIZES && size_bytes(size) >= length && size_bytes(size).is_multiple_of(UNIT),
                "{length}"
            );
            assert!(size == 0 || size_bytes(size - 1) < length, "{length}");
        }
    }

    /// What a stored content must return.
    struct Expected {
        data: Option<Vec<u8>>,
        modified: Option<ModifiedStat>,
        owner: u32,
    }

    #[test]
    fn stored_contents_survive_other_allocations_and_frees() {
        let mut contents = Contents::default();
        let mut stored: Vec<(u32, Expected)> = Vec::new();
        let mut rng = fastrand::Rng::with_seed(7);
        let mut below = |n: u64| rng.u64(..n);
        for round in 0..60_000_u64 {
            let length =
                [0, below(4), below(300), below(300), below(6000)][below(5) as usize] as usize;
            let data: Vec<u8> = (0..length).map(|at| (at as u64 + round) as u8).collect();
            let modified = (below(3) == 0).then(|| ModifiedStat {
                mzxid: -(round as i64),
                mtime: round as i64 * 3,
                version: round as i32 - 9,
            });
            let owner = below(3) as u32 % 2 * (round as u32 + 1);
            let expected =
                Expected { data: (length > 0 || below(2) == 0).then_some(data), modified, owner };
            let new = NewContent { data: expected.data.as_deref(), modified, owner };
            let is_growing = round / 20_000 % 2 == 0;
            match below(4) {
                0 if !stored.is_empty() => {
                    let split_address = below(stored.len() as u64) as usize;
                    stored[split_address] = (contents.put(stored[split_address].0, &new), expected);
                }
                kind if is_growing == (kind == 1) && !stored.is_empty() => {
                    let (at, _) = stored.swap_remove(below(stored.len() as u64) as usize);
                    contents.free(at);
                }
                _ => {
                    let at = contents.put(NO_ADDRESS, &new);
                    let mut expected = expected;
                    if owner != owners::NO_OWNER {
                        expected.owner = !owner;
                        contents.set_owner(at, !owner);
                    }
                    stored.push((at, expected));
                }
            }
            if round % 5000 == 0 {
                for (at, Expected { data, modified, owner }) in &stored {
                    let content = contents.get(*at);
                    assert_eq!(
                        (content.data(), content.modified_stat(), content.owner()),
                        (data.as_deref(), *modified, *owner)
                    );
                    assert_eq!(content.data_length(), data.as_ref().map_or(0, Vec::len));
                }
            }
        }
        for (at, _) in stored {
            contents.free(at);
        }
        let left = contents.bytes.iter().skip(1).filter(|bytes| bytes.capacity() > 0).count();
        assert!(
            left <= SIZES,
            "{left} of {} pages have memory, and one for each size may",
            contents.pages.len()
        );
        assert!(contents.pages.iter().skip(1).all(|page| page.used == 0));
    }
}
