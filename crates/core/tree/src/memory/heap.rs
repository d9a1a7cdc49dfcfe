//! A best-fit allocator for large values, which returns freed pages to the system in small steps.
//!
//! glibc's allocator does not suit these values. It reuses freed memory only within an arena, so a
//! value that one thread loads and another rewrites leaves a hole. `malloc_trim` returns the holes,
//! but visits all of them under the arena's lock, so its pause grows with the tree.
//!
//! A *region* is one large allocation from the global allocator. An *extent* is a part of a region
//! that holds a value, and a *hole* is a part that was freed. The *tail* is the end of the newest
//! region, which was never used.

use bytes::BytesMut;
use oxkeeper_base::unpoisoned;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Deref, DerefMut};
use std::sync::{Arc, Mutex};
use std::{fmt, mem};

/// The first region is small, because most trees have few large values.
const FIRST_REGION_BYTES: usize = 112 << 10;
/// The size of later regions. glibc serves an allocation of 32 MiB or more directly with `mmap`,
/// and does not raise its dynamic thresholds when that allocation is freed.
const REGION_BYTES: usize = if cfg!(test) { 1 << 20 } else { 32 << 20 };
/// The pages of holes are returned to the system each time this many bytes have been freed. Until
/// then, a hole can be reused without a page fault.
const DISCARD_INTERVAL_BYTES: usize = 4 << 20;
/// The smallest hole that may be split for a much shorter value. A smaller hole is used only for a
/// value that nearly fills it. Otherwise the remainder would be wasted: it would be too short for
/// another value, and too short to return a whole page to the system.
const MIN_SPLIT_BYTES: usize = 16 << 10;

/// Owned bytes of a fixed length.
#[derive(Debug)]
pub(crate) enum Buffer {
    /// Bytes from the global allocator.
    Boxed(Box<[u8]>),
    /// Bytes from a [`Heap`].
    Heap(Box<Extent>),
}

impl From<Vec<u8>> for Buffer {
    fn from(bytes: Vec<u8>) -> Self {
        Self::Boxed(bytes.into())
    }
}

impl Deref for Buffer {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match self {
            Self::Boxed(bytes) => bytes,
            Self::Heap(extent) => &extent.bytes,
        }
    }
}

impl DerefMut for Buffer {
    #[inline]
    fn deref_mut(&mut self) -> &mut [u8] {
        match self {
            Self::Boxed(bytes) => bytes,
            Self::Heap(extent) => &mut extent.bytes,
        }
    }
}

/// A part of a region that holds a value. Dropping the extent, on any thread, turns it into a hole.
#[derive(Debug)]
pub(crate) struct Extent {
    heap: Heap,
    position: Position,
    bytes: BytesMut,
}

impl Drop for Extent {
    fn drop(&mut self) {
        unpoisoned(self.heap.regions.lock()).free(self.position, mem::take(&mut self.bytes));
    }
}

/// A handle to the allocator. No other lock is taken while its lock is held.
#[derive(Clone)]
pub(crate) struct Heap {
    regions: Arc<Mutex<Regions>>,
    /// Whether `RLIMIT_DATA` is set. If so, buffers come from the global allocator instead of from
    /// regions. That limit counts the pages of a hole even after they were returned to the system,
    /// so holes would use up the limit although the rest of the process cannot reuse them. The
    /// global allocator has only one arena under that limit, so any thread can reuse its free
    /// memory.
    has_data_limit: bool,
}

impl Default for Heap {
    fn default() -> Self {
        Self::new(oxkeeper_kernel::has_data_limit())
    }
}

impl Heap {
    fn new(has_data_limit: bool) -> Self {
        Self { regions: Arc::default(), has_data_limit }
    }

    /// Returns a buffer that the caller must overwrite completely: it may contain older values.
    pub(crate) fn allocate(&self, length: usize) -> Buffer {
        if self.has_data_limit {
            return vec![0; length].into();
        }

        assert!(length > 0, "an empty extent has no position of its own");
        let (position, bytes) = unpoisoned(self.regions.lock()).allocate(length);
        Buffer::Heap(Box::new(Extent { heap: self.clone(), position, bytes }))
    }

    pub(crate) fn copy(&self, bytes: &[u8]) -> Buffer {
        let mut buffer = self.allocate(bytes.len());
        buffer.copy_from_slice(bytes);
        buffer
    }
}

impl fmt::Debug for Heap {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Heap").finish_non_exhaustive()
    }
}

/// The start of an extent or a hole: the number of its region, counted from 1, and the offset in
/// that region. Region 0 means that no region has been allocated yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    region: u64,
    offset: usize,
}

impl Position {
    fn advanced(self, bytes: usize) -> Self {
        Self { offset: self.offset + bytes, ..self }
    }
}

/// The state of the allocator. It has no list of regions: the extents and holes are `BytesMut`
/// handles into their region's allocation, which is freed when the last handle is dropped.
#[derive(Default)]
struct Regions {
    /// The part of the newest region that was never used, as spare capacity.
    tail: BytesMut,
    tail_position: Position,
    /// For each region except the newest: the position at which its used part ends. A region is
    /// entirely free when a single hole reaches from its start to that position.
    ends: BTreeSet<Position>,
    /// The holes by position. Adjacent holes are always merged.
    holes: BTreeMap<Position, BytesMut>,
    /// The length and position of each hole, sorted for the best-fit search.
    holes_by_length: BTreeSet<(usize, Position)>,
    /// The holes whose pages have not been returned to the system yet.
    dirty_holes: BTreeSet<Position>,
    /// The number of bytes freed since the pages of holes were last returned to the system.
    freed_bytes: usize,
}

impl Regions {
    fn allocate(&mut self, length: usize) -> (Position, BytesMut) {
        let Some(position) = self.find_hole(length) else { return self.allocate_at_tail(length) };

        let is_dirty = self.dirty_holes.contains(&position);
        let mut rest = self.remove_hole(position);
        let bytes = rest.split_to(length);
        if !rest.is_empty() {
            self.insert_hole(position.advanced(length), rest, is_dirty);
        }
        (position, bytes)
    }

    /// Returns the smallest hole that fits with at most an eighth of `length` to spare, or else the
    /// smallest hole that fits and has at least [`MIN_SPLIT_BYTES`].
    fn find_hole(&self, length: usize) -> Option<Position> {
        let smallest = |min| self.holes_by_length.range((min, Position::default())..).next();
        let close_fit =
            smallest(length).filter(|(hole_length, _)| *hole_length <= length + length / 8);
        let (_, position) = close_fit.or_else(|| smallest(length.max(MIN_SPLIT_BYTES)))?;
        Some(*position)
    }

    fn allocate_at_tail(&mut self, length: usize) -> (Position, BytesMut) {
        if self.tail.capacity() < length {
            // The rest of the old tail is not resident, so abandoning it wastes only address space.
            let end = self.tail_position;
            let region_bytes = if end.region == 0 { FIRST_REGION_BYTES } else { REGION_BYTES };
            self.tail = BytesMut::with_capacity(region_bytes.max(length));
            self.tail_position = Position { region: end.region + 1, offset: 0 };
            self.ends.insert(end);
            self.release_if_unused(end.region);
        }

        let position = self.tail_position;
        self.tail_position = position.advanced(length);
        self.tail.resize(length, 0);
        (position, self.tail.split())
    }

    fn free(&mut self, mut position: Position, mut bytes: BytesMut) {
        // Return pages before the new hole is added, so that its pages stay resident. If the value
        // is being rewritten, the next allocation reuses them at once.
        if self.freed_bytes >= DISCARD_INTERVAL_BYTES {
            self.discard_dirty_holes();
        }
        self.freed_bytes += bytes.len();

        // `unsplit` joins adjacent parts of one allocation without a copy.
        let next = position.advanced(bytes.len());
        if self.holes.contains_key(&next) {
            bytes.unsplit(self.remove_hole(next));
        }
        if let Some((&previous, hole)) = self.holes.range(..position).next_back()
            && previous.advanced(hole.len()) == position
        {
            let second = mem::replace(&mut bytes, self.remove_hole(previous));
            bytes.unsplit(second);
            position = previous;
        }

        self.insert_hole(position, bytes, true);
        self.release_if_unused(position.region);
    }

    /// Frees a region if it holds no value any more. The newest region is never freed, because it
    /// has no entry in `ends`.
    fn release_if_unused(&mut self, region: u64) {
        let start = Position { region, offset: 0 };
        if let Some(hole) = self.holes.get(&start)
            && self.ends.remove(&start.advanced(hole.len()))
        {
            self.remove_hole(start);
        }
    }

    /// Returns the pages of all dirty holes to the system. The holes remain available for new
    /// values.
    fn discard_dirty_holes(&mut self) {
        for position in mem::take(&mut self.dirty_holes) {
            oxkeeper_kernel::discard_pages(self.holes.get_mut(&position).expect("a hole"));
        }
        self.freed_bytes = 0;
    }

    fn insert_hole(&mut self, position: Position, bytes: BytesMut, is_dirty: bool) {
        self.holes_by_length.insert((bytes.len(), position));
        self.holes.insert(position, bytes);
        if is_dirty {
            self.dirty_holes.insert(position);
        }
    }

    fn remove_hole(&mut self, position: Position) -> BytesMut {
        let bytes = self.holes.remove(&position).expect("a hole");
        self.holes_by_length.remove(&(bytes.len(), position));
        self.dirty_holes.remove(&position);
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_survive_the_reuse_and_discarding_of_their_neighbours() {
        let heap = Heap::new(false);
        let mut random = fastrand::Rng::with_seed(1);
        let mut values: Vec<(Buffer, Vec<u8>)> = Vec::new();

        for step in 0..10_000 {
            let allocating_percent = if step / 1000 % 2 == 0 { 70 } else { 30 };
            if values.is_empty() || random.u8(..100) < allocating_percent {
                let max_length = if step % 100 == 0 { 2 * REGION_BYTES } else { 40_000 };
                let expected = vec![random.u8(1..); random.usize(1..max_length)];
                values.push((heap.copy(&expected), expected));
            } else {
                let (buffer, expected) = values.swap_remove(random.usize(..values.len()));
                assert!(*buffer == *expected, "step {step}");
            }
        }

        drop(values);
        let regions = heap.regions.lock().unwrap();
        let newest_region = Position { offset: 0, ..regions.tail_position };
        assert_eq!(Vec::from_iter(regions.holes.keys()), [&newest_region]);
    }

    #[test]
    fn no_region_is_reserved_under_a_data_limit() {
        let heap = Heap::new(true);
        assert_eq!(*heap.copy(&[7; 5000]), [7; 5000]);
        assert_eq!(heap.regions.lock().unwrap().tail.capacity(), 0);
    }

    #[test]
    fn adjacent_holes_are_joined_without_a_copy() {
        let heap = Heap::new(false);
        let [first, second, third, _last] = [10_000; 4].map(|length| heap.allocate(length));
        let address = first.as_ptr();

        drop([first, third, second]);
        assert_eq!(heap.allocate(30_000).as_ptr(), address);
    }

    #[test]
    fn a_discard_visits_only_recently_freed_holes() {
        let heap = Heap::new(false);
        let mut values: Vec<_> = (0..2000).map(|_| Some(heap.allocate(16 << 10))).collect();

        let mut max_dirty = 0;
        for value in values.iter_mut().step_by(2) {
            *value = None;
            max_dirty = max_dirty.max(heap.regions.lock().unwrap().dirty_holes.len());
        }
        assert_eq!(max_dirty, 256);
    }
}
