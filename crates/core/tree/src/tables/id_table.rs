//! A hash table of 4-byte ids. The keys are stored elsewhere, and found by id.
//!
//! The table consists of *segments* of 64 *buckets*. The leading bits of a hash select the segment,
//! through the *directory*. The lowest bits select the *home* bucket. If that bucket is full, the
//! id is *displaced* to the next one with room. The table grows by splitting one segment at a time
//! (extendible hashing), so the cost of an insert does not depend on the table's size.
//!
//! A bucket holds ten ids in one cache line. With each id it stores a *tag*: 16 bits of the hash. A
//! search compares tags first, so it seldom reads the key of a wrong id. A split usually finds its
//! bit of the hash in the tag, so it reads few keys.
//!
//! If all ids are known in advance, a [`TableBuilder`] fills the table with fewer cache misses.

mod builder;

pub(crate) use builder::TableBuilder;

/// Number of buckets in a segment.
const BUCKETS: usize = 64;
/// The number of *places* in a bucket. A place holds one id and its tag.
const PLACES: usize = 10;
/// The number of ids at which a segment is split: 7/8 of its places. Up to this load, most ids are
/// still in their [`home`] bucket.
const MAX_LIVE: u16 = (BUCKETS * PLACES / 8 * 7) as u16;

/// Tag of an empty place.
const EMPTY: u16 = 0;
/// The most splits for which a segment keeps its tags. A split divides the ids by one bit of their
/// tags, so afterwards that bit is the same for all ids of a segment, and no longer helps to tell
/// them apart. After this many splits at the latest, the hashes are therefore computed again, and
/// the tags are taken from later bits.
const SPLITS_PER_TAG: u8 = 8;

#[derive(Clone, Copy)]
#[repr(align(64))]
struct Bucket {
    tags: [u16; PLACES],
    /// The number of ids that were displaced past this bucket because it was full. If it is 0, a
    /// search can stop here.
    overflow_count: u16,
    /// Bit `i` is set if the id in place `i` is displaced: its home is an earlier bucket, which was
    /// full.
    displaced: u16,
    ids: [u32; PLACES],
}

const EMPTY_BUCKET: Bucket =
    Bucket { tags: [EMPTY; PLACES], overflow_count: 0, displaced: 0, ids: [0; PLACES] };

impl Bucket {
    /// Finds the id with this tag that `is_match` accepts.
    #[inline(always)]
    fn find(&self, tag: u16, mut is_match: impl FnMut(u32) -> bool) -> Option<u32> {
        // The first matching tag is searched for in a separate loop, because the compiler unrolls
        // that loop only if it does nothing but compare tags.
        let mut place = self.tags.iter().position(|t| *t == tag)?;
        while place < PLACES {
            if self.tags[place] == tag && is_match(self.ids[place]) {
                return Some(self.ids[place]);
            }
            place += 1;
        }
        None
    }
}

/// A part of the table that is split as a whole. The small fields are stored apart from the
/// buckets. They therefore stay in the CPU cache, and a search has only one cache miss, for the
/// bucket.
#[derive(Clone)]
struct Segment {
    buckets: Box<[Bucket; BUCKETS]>,
    /// Number of leading bits of the hash that all ids have in common.
    depth: u8,
    /// The number of leading bits of the hash that come before the tag's 16 bits.
    tags_from: u8,
    /// Number of ids.
    live: u16,
    /// The `depth` leading bits that all ids have in common.
    prefix: u32,
}

impl Segment {
    fn new(depth: u8, tags_from: u8) -> Self {
        Self { buckets: Box::new([EMPTY_BUCKET; BUCKETS]), depth, tags_from, live: 0, prefix: 0 }
    }

    /// Returns the tag of a hash. Its last bit is always set, so that it is not [`EMPTY`].
    #[inline]
    fn tag(&self, hash: u64) -> u16 {
        (hash << self.tags_from >> 48) as u16 | 1
    }

    /// Returns the first bucket with room for a new id. If the table already has an id with this
    /// hash that `is_match` accepts, returns that id as the error. The segment must have room.
    #[inline]
    fn vacancy(&self, hash: u64, mut is_match: impl FnMut(u32) -> bool) -> Result<usize, u32> {
        let tag = self.tag(hash);
        let mut with_room = None;
        let mut at = home(hash);

        for _ in 0..BUCKETS {
            let bucket = &self.buckets[at];
            if let Some(id) = bucket.find(tag, &mut is_match) {
                return Err(id);
            }
            if with_room.is_none() && bucket.tags.contains(&EMPTY) {
                with_room = Some(at);
            }
            // The search for an existing id ends at a bucket past which nothing was displaced. The
            // search for room may have to go further.
            if bucket.overflow_count == 0 && with_room.is_some() {
                break;
            }
            at = (at + 1) % BUCKETS;
        }

        Ok(with_room.expect("the segment is not full"))
    }

    /// Puts an id into the first free place at or after the bucket `from`. The buckets from `home`
    /// up to `from` must be full. Each bucket that the id passes counts it in its `overflow_count`.
    fn place(&mut self, home: usize, from: usize, tag: u16, id: u32) {
        let mut at = home;
        while at != from {
            self.buckets[at].overflow_count += 1;
            at = (at + 1) % BUCKETS;
        }

        loop {
            let bucket = &mut self.buckets[at];
            if let Some(place) = bucket.tags.iter().position(|t| *t == EMPTY) {
                bucket.tags[place] = tag;
                bucket.ids[place] = id;
                bucket.displaced |= u16::from(at != home) << place;
                self.live += 1;
                return;
            }
            bucket.overflow_count += 1;
            at = (at + 1) % BUCKETS;
        }
    }

    /// Divides the ids by the next bit of their hashes, and returns the lower and the upper half.
    /// With `keeps_tags`, the halves reuse the old tags. Otherwise all hashes are computed again,
    /// and the tags are taken from later bits.
    fn split(&self, keeps_tags: bool, hash_of: &impl Fn(u32) -> u64) -> [Segment; 2] {
        let depth = self.depth;
        let tags_from = if keeps_tags { self.tags_from } else { depth };
        let mut halves = [Segment::new(depth + 1, tags_from), Segment::new(depth + 1, tags_from)];
        halves[0].prefix = self.prefix << 1;
        halves[1].prefix = self.prefix << 1 | 1;
        // The deciding bit of the hash follows the `depth` common bits. It is also in the tag,
        // `depth - tags_from` bits after the tag's highest bit.
        let half_of = |tag: u16| usize::from(tag << (depth - tags_from) >> 15);

        // An id that is in its home bucket keeps that bucket in its new half. These ids are copied
        // before the displaced ones, which could otherwise take their places.
        for (at, bucket) in self.buckets.iter().enumerate() {
            let mut counts = [0; 2];
            for place in 0..PLACES {
                let mut tag = bucket.tags[place];
                let id = bucket.ids[place];
                if tag == EMPTY || bucket.displaced >> place & 1 != 0 {
                    continue;
                }
                if !keeps_tags {
                    tag = halves[0].tag(hash_of(id));
                }

                let half = half_of(tag);
                let new = &mut halves[half].buckets[at];
                let count = &mut counts[half];
                new.tags[*count] = tag;
                new.ids[*count] = id;
                *count += 1;
            }
            halves[0].live += counts[0] as u16;
            halves[1].live += counts[1] as u16;
        }

        // The tag does not contain the bits that select the home bucket, so the hash of a displaced
        // id must be computed again.
        for bucket in self.buckets.iter().filter(|bucket| bucket.displaced != 0) {
            for place in (0..PLACES).filter(|place| bucket.displaced >> place & 1 != 0) {
                let hash = hash_of(bucket.ids[place]);
                let tag = halves[0].tag(hash);
                halves[half_of(tag)].place(home(hash), home(hash), tag, bucket.ids[place]);
            }
        }
        halves
    }
}

/// Returns the bucket in which the search for a hash begins.
#[inline]
fn home(hash: u64) -> usize {
    hash as usize % BUCKETS
}

/// Returns the highest `count` bits of a hash, which select an entry of the directory.
#[inline]
fn leading_bits(hash: u64, count: u8) -> usize {
    // Two shifts, since a single one by 64 (for no bits) would overflow.
    ((hash >> 1) >> (63 - count)) as usize
}

/// A free place for an id, as found by [`IdTable::vacancy`]. It is valid until the table changes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Vacancy {
    hash: u64,
    segment: u32,
    /// The buckets between the home of the hash and this one are full.
    bucket: u32,
}

/// The hash table. Callers pass hashes, and closures that compare or hash the key of an id.
#[derive(Clone)]
pub(crate) struct IdTable {
    /// Segment numbers by the leading `depth` bits of the hash.
    directory: Vec<u32>,
    /// The number of leading bits that index `directory`. It is at least the depth of every
    /// segment. A segment with a smaller depth has several consecutive entries.
    depth: u8,
    segments: Vec<Segment>,
}

impl std::fmt::Debug for IdTable {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("IdTable").field("segments", &self.segments.len()).finish_non_exhaustive()
    }
}

impl Default for IdTable {
    fn default() -> Self {
        Self { directory: vec![0], depth: 0, segments: vec![Segment::new(0, 0)] }
    }
}

impl IdTable {
    #[inline]
    fn segment_number(&self, hash: u64) -> usize {
        self.directory[leading_bits(hash, self.depth)] as usize
    }

    /// Starts to load the home bucket of a hash into the CPU's cache.
    #[inline]
    pub(crate) fn touch(&self, hash: u64) {
        let segment = &self.segments[self.segment_number(hash)];
        oxkeeper_kernel::prefetch(&segment.buckets[home(hash)]);
    }

    /// Finds the id with this hash that `is_match` accepts.
    #[inline(always)]
    pub(crate) fn find(&self, hash: u64, mut is_match: impl FnMut(u32) -> bool) -> Option<u32> {
        let segment = &self.segments[self.segment_number(hash)];
        let tag = segment.tag(hash);
        let home = home(hash);

        let mut at = home;
        loop {
            let bucket = &segment.buckets[at];
            let found = bucket.find(tag, &mut is_match);
            if found.is_some() || bucket.overflow_count == 0 {
                return found;
            }
            at = (at + 1) % BUCKETS;
            // Every bucket has overflowed, so nothing else would end the search.
            if at == home {
                return None;
            }
        }
    }

    /// Returns a place for a new id. If the table already has an id with this hash that `is_match`
    /// accepts, returns that id as the error. `hash_of` computes the hash of any id in the table.
    #[inline]
    pub(crate) fn vacancy(
        &mut self,
        hash: u64,
        is_match: impl FnMut(u32) -> bool,
        hash_of: impl Fn(u32) -> u64,
    ) -> Result<Vacancy, u32> {
        let number = self.segment_with_room(hash, hash_of);
        let bucket = self.segments[number].vacancy(hash, is_match)?;
        Ok(Vacancy { hash, segment: number as u32, bucket: bucket as u32 })
    }

    /// Returns a place for a new id that is known not to be in the table.
    #[inline]
    pub(crate) fn vacancy_for_new(&mut self, hash: u64, hash_of: impl Fn(u32) -> u64) -> Vacancy {
        // The home bucket is not checked for room. If it is full, `Segment::place` continues with
        // the following buckets.
        Vacancy {
            hash,
            segment: self.segment_with_room(hash, hash_of) as u32,
            bucket: home(hash) as u32,
        }
    }

    /// Returns the number of the segment for a hash, after splitting it if it is full.
    #[inline]
    fn segment_with_room(&mut self, hash: u64, hash_of: impl Fn(u32) -> u64) -> usize {
        let mut number = self.segment_number(hash);
        while self.segments[number].live >= MAX_LIVE {
            self.split(number, hash, &hash_of);
            number = self.segment_number(hash);
        }
        number
    }

    /// Inserts an id at a vacancy. The table must not have changed since the vacancy was found.
    #[inline]
    pub(crate) fn fill(&mut self, vacancy: Vacancy, id: u32) {
        let segment = &mut self.segments[vacancy.segment as usize];
        let tag = segment.tag(vacancy.hash);
        segment.place(home(vacancy.hash), vacancy.bucket as usize, tag, id);
    }

    /// Removes an id that is in the table.
    pub(crate) fn remove(&mut self, hash: u64, id: u32) {
        let number = self.segment_number(hash);
        let segment = &mut self.segments[number];

        let mut at = home(hash);
        for _ in 0..BUCKETS {
            let bucket = &mut segment.buckets[at];
            let place =
                (0..PLACES).find(|place| bucket.tags[*place] != EMPTY && bucket.ids[*place] == id);
            if let Some(place) = place {
                bucket.tags[place] = EMPTY;
                bucket.displaced &= !(1 << place);
                segment.live -= 1;
                return;
            }
            // The id was displaced past this bucket, which counted it then.
            bucket.overflow_count -= 1;
            at = (at + 1) % BUCKETS;
        }
        unreachable!("id {id} is not in the table");
    }

    /// Splits a full segment in two by the next bit of the hash.
    fn split(&mut self, number: usize, hash: u64, hash_of: &impl Fn(u32) -> u64) {
        let depth = self.segments[number].depth;
        assert!(depth < 32, "too many equal hashes");
        // The segment has only one directory entry, but its halves need one each. So the directory
        // is doubled.
        if depth == self.depth {
            self.directory = self.directory.iter().flat_map(|s| [*s, *s]).collect();
            self.depth += 1;
        }

        // Computing new tags is most of a split's cost. All segments fill up at nearly the same
        // table size, so they would all pay that cost at the same time. To spread it, segments
        // renew their tags 0 to 3 splits early, depending on their number.
        let old = &self.segments[number];
        let keeps_tags = depth - old.tags_from < SPLITS_PER_TAG - (number % 4) as u8;
        let [lower, upper] = old.split(keeps_tags, hash_of);
        self.segments[number] = lower;

        // The upper half takes over the second half of the old segment's directory entries.
        let span = 1usize << (self.depth - depth);
        let first = leading_bits(hash, self.depth) / span * span;
        self.directory[first + span / 2..first + span].fill(self.segments.len() as u32);
        self.segments.push(upper);
    }
}

/// Shrinking.
impl IdTable {
    pub(crate) fn segment_count(&self) -> usize {
        self.segments.len()
    }

    /// Merges the segment with this number with its *sibling*, the other half of its last split.
    /// This is repeated as long as both together are at most half full. To shrink the whole table,
    /// call this for each segment number in descending order, because a merge moves the last
    /// segment to another number.
    pub(crate) fn merge(&mut self, mut number: usize, hash_of: impl Fn(u32) -> u64) {
        while let Some(&Segment { depth, prefix, live, .. }) =
            self.segments.get(number).filter(|segment| segment.depth > 0)
        {
            let sibling = self.directory[((prefix ^ 1) as usize) << (self.depth - depth)] as usize;
            // A sibling with another depth has been split further, and cannot be merged yet.
            if self.segments[sibling].depth != depth
                || live + self.segments[sibling].live > MAX_LIVE / 2
            {
                return;
            }

            let mut merged = Segment { prefix: prefix >> 1, ..Segment::new(depth - 1, depth - 1) };
            for bucket in [number, sibling].iter().flat_map(|half| &*self.segments[*half].buckets) {
                for (_, id) in bucket.tags.iter().zip(bucket.ids).filter(|(tag, _)| **tag != EMPTY)
                {
                    let hash = hash_of(id);
                    merged.place(home(hash), home(hash), merged.tag(hash), id);
                }
            }

            let removed = number.max(sibling);
            number = number.min(sibling);
            self.segments[number] = merged;
            self.segments.swap_remove(removed);
            self.update_directory(number);
            // `swap_remove` has given this number to the last segment.
            self.update_directory(removed);
        }
    }

    /// Points the directory at the segment with this number, if there is one.
    fn update_directory(&mut self, number: usize) {
        let Some(segment) = self.segments.get(number) else { return };
        let shift = self.depth - segment.depth;
        self.directory[(segment.prefix as usize) << shift..][..1 << shift].fill(number as u32);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hash_of(id: u32) -> u64 {
        let wide = u128::from(u64::from(id) ^ 0x9e37_79b9_7f4a_7c15) * 0xd6e8_feb8_6659_fd93_u128;
        ((wide as u64) ^ (wide >> 64) as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15)
    }

    #[test]
    fn a_bulk_built_table_behaves_like_an_incrementally_built_one() {
        for count in [0, 1, 500, 501, 70_000, 512_000] {
            let mut builder = TableBuilder::default();
            (0..count).for_each(|id| builder.push(hash_of(id), id));
            let mut table =
                builder.build(|a, b| a == b, hash_of, |work| work()).expect("all differ");
            // Some segments got more than they take, and were split.
            assert!(count < 512_000 || table.segments.len() > 1024);
            for id in 0..count {
                assert_eq!(table.find(hash_of(id), |found| found == id), Some(id));
            }
            for id in count..2 * count {
                let vacancy = table
                    .vacancy(hash_of(id), |found| found == id, hash_of)
                    .expect("it is not there");
                table.fill(vacancy, id);
            }
            (0..count).for_each(|id| table.remove(hash_of(id), id));
            for id in 0..2 * count {
                assert_eq!(
                    table.find(hash_of(id), |found| found == id),
                    (id >= count).then_some(id)
                );
            }
        }
    }

    #[test]
    fn a_table_shrinks_with_its_ids_and_grows_again() {
        let mut builder = TableBuilder::default();
        (0..20_000).for_each(|id| builder.push(hash_of(id), id));
        let mut table = builder.build(|a, b| a == b, hash_of, |work| work()).expect("all differ");
        for (first, end) in [(20_000, 60_000), (60_000, 90_000)] {
            for id in first..end {
                let vacancy = table.vacancy_for_new(hash_of(id), hash_of);
                table.fill(vacancy, id);
            }
            for id in (0..end).filter(|id| id % 100 != 0 && (*id >= first || first == 20_000)) {
                table.remove(hash_of(id), id);
            }
            assert!(table.segment_count() > 50);
            (0..table.segment_count()).rev().for_each(|number| table.merge(number, hash_of));
            assert!(table.segment_count() <= 8, "{}", table.segment_count());
            for id in 0..end {
                let expected = (id % 100 == 0).then_some(id);
                assert_eq!(table.find(hash_of(id), |found| found == id), expected);
            }
        }
    }

    #[test]
    fn a_bulk_build_rejects_duplicates() {
        let mut builder = TableBuilder::default();
        (0..3000).for_each(|id| builder.push(hash_of(id % 2999), id));
        assert_eq!(
            builder
                .build(|a, b| a % 2999 == b % 2999, |id| hash_of(id % 2999), |work| work())
                .err(),
            Some(2999)
        );
    }

    #[test]
    fn ids_are_found_after_splits_and_deletions() {
        let mut table = IdTable::default();
        let insert = |table: &mut IdTable, id| {
            let vacancy = match id % 2 {
                0 => table.vacancy_for_new(hash_of(id), hash_of),
                _ => table
                    .vacancy(hash_of(id), |found| found == id, hash_of)
                    .expect("it is not there"),
            };
            table.fill(vacancy, id);
            assert_eq!(table.vacancy(hash_of(id), |found| found == id, hash_of).unwrap_err(), id);
        };
        for id in 0..300_000 {
            insert(&mut table, id);
        }
        for round in 0..4u32 {
            for id in (0..300_000).filter(|id| id % 4 == round) {
                table.remove(hash_of(id), id);
            }
            for id in 0..300_000 {
                let expected = (id % 4 != round).then_some(id);
                assert_eq!(
                    table.find(hash_of(id), |found| found == id),
                    expected,
                    "id {id} in round {round}"
                );
            }
            for id in (0..300_000).filter(|id| id % 4 == round) {
                insert(&mut table, id);
            }
        }
        // The table is deep enough that tags were computed again.
        assert!((500..1500).contains(&table.segments.len()) && table.segments[0].tags_from > 0);
    }
}
