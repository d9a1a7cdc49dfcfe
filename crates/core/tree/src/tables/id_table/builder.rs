//! Builds an [`IdTable`] from ids that are all known in advance, on several threads.

use super::{IdTable, MAX_LIVE, Segment, home, leading_bits};
use oxkeeper_base::unpoisoned;
use std::sync::{Mutex, OnceLock};

/// The limit for the average number of ids per segment in a new table. It is far enough below
/// [`MAX_LIVE`] that few segments overflow.
const MAX_INITIAL_LOAD: usize = 500;
/// Number of leading bits of the hash by which a [`TableBuilder`] groups its ids.
const GROUP_BITS: u32 = 6;

/// Collects the ids of a new table, in *groups* by the leading bits of their hashes. The ids of a
/// group belong to consecutive segments. The table is filled group by group, so that the segments
/// being filled stay in the CPU cache.
#[derive(Debug)]
pub(crate) struct TableBuilder {
    groups: Vec<Vec<Entry>>,
    /// The number of ids in all groups.
    count: usize,
}

/// An id with its hash. The hash is stored as its high and its low half, because a `u64` field
/// would pad the entry from 12 to 16 bytes.
#[derive(Clone, Copy, Debug)]
struct Entry {
    hash: [u32; 2],
    id: u32,
}

impl Entry {
    #[inline]
    fn hash(&self) -> u64 {
        let [high, low] = self.hash;
        u64::from(high) << 32 | u64::from(low)
    }
}

impl Default for TableBuilder {
    fn default() -> Self {
        Self { groups: vec![Vec::new(); 1 << GROUP_BITS], count: 0 }
    }
}

impl TableBuilder {
    /// Adds an id.
    #[inline]
    pub(crate) fn push(&mut self, hash: u64, id: u32) {
        self.count += 1;
        self.groups[(hash >> (64 - GROUP_BITS)) as usize]
            .push(Entry { hash: [(hash >> 32) as u32, hash as u32], id });
    }

    /// Builds the table. If `is_same` finds that two ids have the same key, returns the later one
    /// as the error. `hash_of` computes the hash of any id. A large table is built in parts by
    /// `run_on_threads`, which must call its argument at least once, and may call it on several
    /// threads at the same time.
    pub(crate) fn build(
        mut self,
        is_same: impl Fn(u32, u32) -> bool + Sync,
        hash_of: impl Fn(u32) -> u64,
        run_on_threads: impl FnOnce(&(dyn Fn() + Sync)),
    ) -> Result<IdTable, u32> {
        // The table gets 2^depth segments: the fewest for which the average load is within the
        // limit.
        let depth = (0..32)
            .find(|depth| self.count >> depth <= MAX_INITIAL_LOAD)
            .expect("ids have 32 bits");
        let parts = self.build_parts(depth, &is_same, run_on_threads);

        let mut table = IdTable {
            directory: (0..1 << depth).collect(),
            depth,
            segments: Vec::with_capacity(1 << depth),
        };
        let mut left_over = Vec::new();
        for part in parts {
            let part = part.into_inner().expect("the work is done")?;
            table.segments.extend(part.segments);
            left_over.extend(part.left_over);
        }
        for (segment, prefix) in table.segments.iter_mut().zip(0..) {
            segment.prefix = prefix;
        }

        // Insert the entries whose segment was full. That splits the segment, which changes the
        // directory, so it could not be done while the parts were built separately.
        for entry in left_over {
            let vacancy = table
                .vacancy(entry.hash(), |other| is_same(other, entry.id), &hash_of)
                .map_err(|_| entry.id)?;
            table.fill(vacancy, entry.id);
        }
        Ok(table)
    }

    /// Builds a part for each group, or a single one if there are fewer segments than groups.
    fn build_parts(
        &mut self,
        depth: u8,
        is_same: &(impl Fn(u32, u32) -> bool + Sync),
        run_on_threads: impl FnOnce(&(dyn Fn() + Sync)),
    ) -> Vec<OnceLock<Result<Part, u32>>> {
        let count = if u32::from(depth) < GROUP_BITS { 1 } else { self.groups.len() };
        let groups_in_part = self.groups.len() / count;
        let parts: Vec<OnceLock<Result<Part, u32>>> = (0..count).map(|_| OnceLock::new()).collect();

        let queue = Mutex::new(self.groups.chunks_mut(groups_in_part).zip(&parts));
        let work = || {
            // The closure drops the guard when it returns, so the lock is not held while a part is
            // built.
            let take = || unpoisoned(queue.lock()).next();
            while let Some((groups, part)) = take() {
                part.get_or_init(|| Part::build(groups, depth, (1 << depth) / count, is_same));
            }
        };
        if count == 1 {
            work();
        } else {
            run_on_threads(&work);
        }
        parts
    }
}

/// A run of consecutive segments of a new table, which one thread fills.
struct Part {
    segments: Vec<Segment>,
    /// Entries that a full segment had no room for.
    left_over: Vec<Entry>,
}

impl Part {
    /// Creates `segments` segments of this depth, and moves the entries of `groups` into them. The
    /// error is an id whose key occurs twice.
    fn build(
        groups: &mut [Vec<Entry>],
        depth: u8,
        segments: usize,
        is_same: impl Fn(u32, u32) -> bool,
    ) -> Result<Self, u32> {
        let mut part = Self {
            segments: (0..segments).map(|_| Segment::new(depth, depth)).collect(),
            left_over: Vec::new(),
        };

        for entry in groups.iter_mut().flat_map(std::mem::take) {
            let hash = entry.hash();
            let id = entry.id;
            // The leading bits are the segment's number in the whole table. All parts have the same
            // number of segments, so the remainder is the segment's number within this part.
            let segment = &mut part.segments[leading_bits(hash, depth) % segments];
            if segment.live == MAX_LIVE {
                part.left_over.push(entry);
                continue;
            }

            let bucket = segment.vacancy(hash, |other| is_same(other, id)).map_err(|_| id)?;
            segment.place(home(hash), bucket, segment.tag(hash), id);
        }
        Ok(part)
    }
}
