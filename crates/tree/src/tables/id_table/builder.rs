//! Builds an [`IdTable`] from ids that are all known in advance, on several threads.

use super::{IdTable, MAX_LIVE, Segment, home};
use oxkeeper_base::unpoisoned;
use std::sync::{Mutex, OnceLock};

/// The most ids that the segments of a new table have on average. Few of them then get more than
/// [`MAX_LIVE`].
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

/// An id with the halves of its hash, which together need no padding.
#[derive(Clone, Copy, Debug)]
struct Entry {
    hash: [u32; 2],
    id: u32,
}

impl Entry {
    #[inline]
    fn hash(&self) -> u64 {
        u64::from(self.hash[0]) << 32 | u64::from(self.hash[1])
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
    pub fn push(&mut self, hash: u64, id: u32) {
        self.count += 1;
        self.groups[(hash >> (64 - GROUP_BITS)) as usize]
            .push(Entry { hash: [(hash >> 32) as u32, hash as u32], id });
    }

    /// Builds the table. The error is an id that is the same as an earlier one. `hash_of` computes
    /// the hash of any id. A large table is built in parts by `run_on_threads`, which calls its
    /// argument once or, on several threads, at the same time.
    pub fn build(
        mut self,
        is_same: impl Fn(u32, u32) -> bool + Sync,
        hash_of: impl Fn(u32) -> u64,
        run_on_threads: impl FnOnce(&(dyn Fn() + Sync)),
    ) -> Result<IdTable, u32> {
        let depth = (0..32)
            .find(|depth| self.count >> depth <= MAX_INITIAL_LOAD)
            .expect("ids have 32 bits");
        let parts = if u32::from(depth) < GROUP_BITS { 1 } else { self.groups.len() };
        let groups_in_part = self.groups.len() / parts;
        let built: Vec<OnceLock<Result<Part, u32>>> = (0..parts).map(|_| OnceLock::new()).collect();
        let next = Mutex::new(self.groups.chunks_mut(groups_in_part).zip(&built));
        let work = || {
            // The lock is free again while a part is built.
            let take = || unpoisoned(next.lock()).next();
            while let Some((groups, part)) = take() {
                part.get_or_init(|| Part::build(groups, depth, (1 << depth) / parts, &is_same));
            }
        };
        if parts == 1 {
            work()
        } else {
            run_on_threads(&work)
        }
        let mut table = IdTable {
            directory: (0..1 << depth).collect(),
            depth,
            segments: Vec::with_capacity(1 << depth),
        };
        let mut late = Vec::new();
        for part in built {
            let part = part.into_inner().expect("the work is done")?;
            table.segments.extend(part.segments);
            late.extend(part.late);
        }
        table.segments.iter_mut().zip(0..).for_each(|(segment, prefix)| segment.prefix = prefix);
        for entry in late {
            let vacancy = table
                .vacancy(entry.hash(), |other| is_same(other, entry.id), &hash_of)
                .map_err(|_| entry.id)?;
            table.fill(vacancy, entry.id);
        }
        Ok(table)
    }
}

/// A part of a new table.
struct Part {
    segments: Vec<Segment>,
    /// Entries that a full segment had no room for.
    late: Vec<Entry>,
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
            late: Vec::new(),
        };
        for entry in groups.iter_mut().flat_map(std::mem::take) {
            let (hash, id) = (entry.hash(), entry.id);
            // Two shifts, since a single one by 64 (at depth 0) would overflow. A part has the
            // segments of its groups, in order.
            let segment = &mut part.segments[((hash >> 1) >> (63 - depth)) as usize % segments];
            if segment.live == MAX_LIVE {
                part.late.push(entry);
                continue;
            }
            let bucket = segment.vacancy(hash, |other| is_same(other, id)).map_err(|_| id)?;
            segment.place(home(hash), bucket, segment.tag(hash), id);
        }
        Ok(part)
    }
}
