//! Builds an [`IdTable`] from ids that are all known in advance, on several threads.

use super::{IdTable, MAX_LIVE, Segment, home, leading_bits};
use oxkeeper_base::unpoisoned;
use std::sync::{Mutex, OnceLock};

/// The limit for the average number of ids per segment in a new table. It is far enough below
/// [`MAX_LIVE`] that few segments overflow.
const MAX_INITIAL_LOAD: usize = 500;
/// Number of leading bits of the hash by which a [`TableBuilder`] groups its ids.
const GROUP_BITS: u32 = 6;

/// Ids for a new table. They are grouped by their segments, so that the part of the table that is
/// filled stays in the processor's cache.
#[derive(Debug)]
pub(crate) struct TableBuilder {
    groups: Vec<Vec<Entry>>,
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

        // These inserts split segments, which needs the whole directory.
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

/// A part of a new table.
struct Part {
    segments: Vec<Segment>,
    /// Entries that a full segment had no room for.
    left_over: Vec<Entry>,
}

impl Part {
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
            // A part has the segments of its groups, in order.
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
