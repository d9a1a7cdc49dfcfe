//! The names of a node's children, stored as the bytes of the reply that lists them: chunks of
//! names with their lengths. Listing them copies the chunks.
//!
//! A name is stored only here. The child's record holds the name's *position*: the number of the
//! chunk and the offset in it. Removing a name only marks it, so positions stay valid until their
//! chunk is compacted.
//!
//! ZooKeeper lists children in the order of a Java `HashSet`: a table of 2^n buckets that doubles
//! when it is three quarters full and never shrinks, listed by bucket, and within a bucket by age.
//! Up to [`MAX_SORTED`] names are sorted into that order when they are listed. Sorting more would
//! cost more than sending them.
//!
//! A long list is encoded once for all replies that wait to be sent at the same time. Its sort
//! order is cached and updated incrementally, because the clients of a lock recipe list the
//! children again after each change.

use crate::memory::shared::{Shared, SharedCache};
use oxkeeper_base::unpoisoned;
use oxkeeper_proto::{Write as _, java_string};
use std::sync::{Mutex, MutexGuard};

/// The size of the length field before each name. The length field and the name together are an
/// *entry*.
const LENGTH_BYTES: usize = 4;
/// Binary logarithm of [`CHUNK_BYTES`].
const CHUNK_BITS: u32 = 13;
/// The most bytes of a chunk. A longer name has a chunk of its own.
const CHUNK_BYTES: usize = 1 << CHUNK_BITS;
/// The most chunks that a position can address, which hold 2 GiB. Each further name is a *single*:
/// an entry in an allocation of its own.
const MAX_CHUNKS: usize = if cfg!(test) { 4 } else { 1 << (31 - CHUNK_BITS) };
/// The bit that marks a position as that of a single. The other bits are its index in
/// [`Many::singles`].
const IS_SINGLE: u32 = 1 << 31;
/// The bit in an entry's length field that marks the name as removed.
const IS_REMOVED: u32 = 1 << 31;
/// A chunk with no more removed bytes than this is not compacted.
const MAX_IGNORED_BYTES: usize = 64;

/// The number of singles that [`ChildNames::part`] returns as one part.
const SINGLES_IN_PART: usize = 256;

/// The most names that are sorted into ZooKeeper's order. A longer list is sent in the order in
/// which it is stored.
const MAX_SORTED: usize = 1024;
/// The most names in a list without caches. A longer list caches its sort order even if it fits
/// into one chunk. Each watcher of a node lists the children after each change, and would otherwise
/// sort them again.
const MAX_UNCACHED: u32 = 64;
/// Up to this many sort keys are kept on the stack.
const MAX_INLINE_KEYS: usize = 32;
/// The initial value of [`ChildNames::bits`].
const MIN_BITS: u8 = 3;

/// The names of a node's children.
#[derive(Clone, Debug)]
pub(crate) struct ChildNames {
    count: u32,
    /// The binary logarithm of the number of buckets that Java's `HashSet` would have.
    bits: u8,
    /// Whether there was a name with characters beyond U+FFFF since the list was last empty.
    /// Replies encode these differently.
    has_wide: bool,
    names: Names,
}

impl Default for ChildNames {
    fn default() -> Self {
        Self { count: 0, bits: MIN_BITS, has_wide: false, names: Names::One(Chunk::default()) }
    }
}

#[derive(Clone, Debug)]
enum Names {
    /// A short list, without caches.
    One(Chunk),
    /// A list that has outgrown one chunk or [`MAX_UNCACHED`] names.
    Many(Box<Many>),
}

/// A long list of names, with its caches.
#[derive(Clone, Debug)]
struct Many {
    chunks: Vec<Chunk>,
    /// The total length of the entries that are not removed.
    bytes: usize,
    /// The number of the chunk to which new names are appended.
    open: u32,
    /// The chunks that have room again after a compaction. When the open chunk is full, one of
    /// these is opened before a new chunk is allocated.
    spare: Vec<u32>,
    /// The entries that did not fit into [`MAX_CHUNKS`] chunks. A removed one is an empty slice.
    singles: Vec<Box<[u8]>>,
    /// The indexes of the removed entries in `singles`.
    free_singles: Vec<u32>,
    /// The encoded list, which all unsent replies share. It is forgotten when the last of these
    /// replies is sent, or when the names change.
    encoded: Cached<SharedCache>,
    /// The [`sort_key`] of each name in ascending order. It is empty until a reader has sorted the
    /// names.
    order: Cached<Vec<u64>>,
}

/// A value that readers compute and keep. Readers hold only the tree's read lock, so the value
/// needs a lock of its own.
#[derive(Debug, Default)]
struct Cached<T>(Mutex<T>);

impl<T> Cached<T> {
    fn lock(&self) -> MutexGuard<'_, T> {
        unpoisoned(self.0.lock())
    }

    #[inline]
    fn get_mut(&mut self) -> &mut T {
        unpoisoned(self.0.get_mut())
    }
}

/// A clone starts with an empty cache.
impl<T: Default> Clone for Cached<T> {
    fn clone(&self) -> Self {
        Self::default()
    }
}

#[derive(Clone, Debug, Default)]
struct Chunk {
    /// Each name with its length, which has the bit [`IS_REMOVED`] after a removal.
    bytes: Vec<u8>,
    /// Length of the removed entries.
    removed: u32,
    /// Whether the chunk is in [`Many::spare`].
    is_spare: bool,
}

/// Returns whether a name has a character beyond U+FFFF, whose first byte in UTF-8 is 0xf0 or more.
fn is_wide(name: &[u8]) -> bool {
    !java_string::is_ascii(name) && name.iter().any(|b| *b >= 0xf0)
}

/// Returns the length field, including [`IS_REMOVED`], of the entry at the beginning of `bytes`.
#[inline]
fn length(bytes: &[u8]) -> u32 {
    u32::from_be_bytes(*bytes.first_chunk().expect("an entry begins with a length"))
}

impl Chunk {
    fn has_room(&self, name: &[u8]) -> bool {
        self.bytes.is_empty() || self.bytes.len() + LENGTH_BYTES + name.len() <= CHUNK_BYTES
    }

    /// Appends a name, and returns its position.
    fn append(&mut self, name: &[u8]) -> u32 {
        let at = self.bytes.len();
        let end = at + LENGTH_BYTES + name.len();
        if end > self.bytes.capacity() {
            // Grow by half instead of doubling: most lists are short, and spare capacity in each of
            // them would waste memory.
            let capacity = (at + at / 2).min(CHUNK_BYTES).max(end);
            self.bytes.reserve_exact(capacity - at);
        }
        self.bytes.extend_from_slice(&(name.len() as u32).to_be_bytes());
        self.bytes.extend_from_slice(name);
        at as u32
    }

    #[inline]
    fn name(&self, at: usize) -> &[u8] {
        let entry = &self.bytes[at..];
        &entry[LENGTH_BYTES..LENGTH_BYTES + length(entry) as usize]
    }

    /// Returns a name with its length, as a reply has it.
    #[inline(always)]
    fn entry(&self, at: usize) -> &[u8] {
        let entry = &self.bytes[at..];
        &entry[..LENGTH_BYTES + length(entry) as usize]
    }

    /// Marks a name as removed. Returns whether the chunk should be compacted.
    fn remove(&mut self, at: usize) -> bool {
        let entry = &mut self.bytes[at..];
        let length = length(entry);
        entry[..LENGTH_BYTES].copy_from_slice(&(length | IS_REMOVED).to_be_bytes());
        self.removed += LENGTH_BYTES as u32 + length;
        // Compaction looks up each remaining child, so it waits until half of the chunk is removed.
        self.removed as usize > (self.bytes.len() / 2).max(MAX_IGNORED_BYTES)
    }

    /// Returns the names with their lengths.
    fn entries(&self) -> impl Iterator<Item = &[u8]> {
        entries(&self.bytes).filter(|entry| length(entry) & IS_REMOVED == 0)
    }

    /// Appends all names with their lengths.
    fn write(&self, out: &mut Vec<u8>) {
        // Each run of entries between two removed ones is copied at once.
        let mut from = 0;
        let mut at = 0;
        while self.removed != 0 && at < self.bytes.len() {
            let length = length(&self.bytes[at..]);
            let end = at + LENGTH_BYTES + (length & !IS_REMOVED) as usize;
            if length & IS_REMOVED != 0 {
                out.extend_from_slice(&self.bytes[from..at]);
                from = end;
            }
            at = end;
        }
        out.extend_from_slice(&self.bytes[from..]);
    }

    /// Drops the removed names, and returns the new positions of the others.
    fn compact(&mut self) -> Vec<u32> {
        let mut bytes = Vec::with_capacity(self.bytes.len() - self.removed as usize);
        let mut positions = Vec::new();
        for entry in self.entries() {
            positions.push(bytes.len() as u32);
            bytes.extend_from_slice(entry);
        }
        self.bytes = bytes;
        self.removed = 0;
        positions
    }
}

impl ChildNames {
    pub(crate) fn count(&self) -> u32 {
        self.count
    }

    /// Returns the length of all names, with four bytes for the length of each.
    #[inline]
    pub(crate) fn bytes(&self) -> usize {
        match &self.names {
            Names::One(chunk) => chunk.bytes.len() - chunk.removed as usize,
            Names::Many(many) => many.bytes,
        }
    }

    /// Adds a name. Returns its position.
    pub(crate) fn insert(&mut self, name: &[u8]) -> u32 {
        self.count += 1;
        self.has_wide |= is_wide(name);

        // Java's table doubles when it is more than three quarters full. The comparison uses `u64`,
        // because four times the count may not fit into 32 bits.
        let doubles = u64::from(self.count) * 4 > 3 << self.bits;
        self.bits += u8::from(doubles);

        match &mut self.names {
            Names::One(chunk) if self.count <= MAX_UNCACHED && chunk.has_room(name) => {
                chunk.append(name)
            }
            Names::One(chunk) => {
                let mut many = Many::new(std::mem::take(chunk));
                let at = many.insert(name);
                self.names = Names::Many(Box::new(many));
                at
            }
            Names::Many(many) => {
                let at = many.insert(name);

                // Update the cached order. It is dropped if Java's table has doubled, which moves
                // names to other buckets, or if the list is now too long to be sorted.
                let order = many.order.get_mut();
                if doubles || order.len() == MAX_SORTED {
                    *order = Vec::new();
                } else if !order.is_empty() {
                    let key = sort_key(name, at, self.bits);
                    order.insert(order.partition_point(|other| *other < key), key);
                }
                at
            }
        }
    }

    /// Returns the name at a position.
    #[inline(always)]
    pub(crate) fn name(&self, at: u32) -> &[u8] {
        match &self.names {
            Names::One(chunk) => chunk.name(at as usize),
            Names::Many(many) => many.name(at),
        }
    }

    /// Removes the name at a position. If the name's chunk now consists mostly of removed names,
    /// returns the chunk's number. The caller should then [compact](ChildNames::compact) it.
    pub(crate) fn remove(&mut self, at: u32) -> Option<u32> {
        self.count -= 1;
        if self.count == 0 {
            self.names = Names::One(Chunk::default());
            self.has_wide = false;
            return None;
        }

        if let Names::Many(many) = &mut self.names {
            many.bytes -= LENGTH_BYTES + many.name(at).len();
            *many.encoded.get_mut() = SharedCache::default();
            if !many.order.get_mut().is_empty() {
                let key = sort_key(many.name(at), at, self.bits);
                many.order.get_mut().retain(|other| *other != key);
            }
        }

        match &mut self.names {
            Names::One(chunk) => chunk.remove(at as usize).then_some(0),
            Names::Many(many) if at & IS_SINGLE != 0 => {
                many.singles[(at & !IS_SINGLE) as usize] = Box::default();
                many.free_singles.push(at & !IS_SINGLE);
                None
            }
            Names::Many(many) => {
                let number = at >> CHUNK_BITS;
                many.chunks[number as usize].remove(at as usize % CHUNK_BYTES).then_some(number)
            }
        }
    }

    /// Returns the names in a chunk.
    pub(crate) fn names_in_chunk(&self, number: u32) -> impl Iterator<Item = &[u8]> {
        let chunk = match &self.names {
            Names::One(chunk) => chunk,
            Names::Many(many) => &many.chunks[number as usize],
        };
        chunk.entries().map(|entry| &entry[LENGTH_BYTES..])
    }

    /// Drops the removed names of a chunk. Returns the new positions of the others, in the order of
    /// [`ChildNames::names_in_chunk`].
    pub(crate) fn compact(&mut self, number: u32) -> Vec<u32> {
        match &mut self.names {
            Names::One(chunk) => chunk.compact(),
            Names::Many(many) => {
                // The sort keys contain the old positions.
                *many.order.get_mut() = Vec::new();

                let chunk = &mut many.chunks[number as usize];
                let mut positions = chunk.compact();
                for at in &mut positions {
                    *at |= number << CHUNK_BITS;
                }

                if !chunk.is_spare && number != many.open {
                    chunk.is_spare = true;
                    many.spare.push(number);
                }
                positions
            }
        }
    }

    fn chunks(&self) -> &[Chunk] {
        match &self.names {
            Names::One(chunk) => std::slice::from_ref(chunk),
            Names::Many(many) => &many.chunks,
        }
    }

    fn singles(&self) -> &[Box<[u8]>] {
        match &self.names {
            Names::One(_) => &[],
            Names::Many(many) => &many.singles,
        }
    }

    /// Appends the names as a list of strings.
    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        out.reserve(size_of::<i32>() + self.bytes());
        out.int(self.count as i32);
        let start = out.len();

        let count = self.count as usize;
        match (count, &self.names) {
            (2..=MAX_SORTED, Names::Many(many)) => {
                let mut order = many.order.lock();
                if order.is_empty() {
                    order.resize(count, 0);
                    self.sort(&mut order);
                }
                self.write_in_order(&order, out);
            }
            (2..=MAX_SORTED, Names::One(_)) => {
                // Keep the sort keys on the stack if they fit, and allocate otherwise.
                let mut few = [0; MAX_INLINE_KEYS];
                let mut more = Vec::new();
                let order = few.get_mut(..count).unwrap_or_else(|| {
                    more.resize(count, 0);
                    &mut more
                });
                self.sort(order);
                self.write_in_order(order, out);
            }
            _ => {
                for chunk in self.chunks() {
                    chunk.write(out);
                }
                for entry in self.singles() {
                    out.extend_from_slice(entry);
                }
            }
        }

        // Names are stored in UTF-8, but ZooKeeper sends a character beyond U+FFFF as a surrogate
        // pair. So the names just written are taken back and encoded again.
        if self.has_wide {
            let names = out.split_off(start);
            for entry in entries(&names) {
                out.ustring(Some(text(entry)));
            }
        }
    }

    /// Fills in the [`sort_key`] of each name, in ascending order.
    fn sort(&self, keys: &mut [u64]) {
        let mut count = 0;
        let mut add = |entry: &[u8], at: u32| {
            keys[count] = sort_key(&entry[LENGTH_BYTES..], at, self.bits);
            count += 1;
        };

        for (chunk, number) in self.chunks().iter().zip(0..) {
            let mut at: u32 = number << CHUNK_BITS;
            for entry in entries(&chunk.bytes) {
                if length(entry) & IS_REMOVED == 0 {
                    add(entry, at);
                }
                at += entry.len() as u32;
            }
        }
        for (entry, at) in self.singles().iter().zip(IS_SINGLE..) {
            if !entry.is_empty() {
                add(entry, at);
            }
        }

        keys.sort_unstable();
    }

    fn write_in_order(&self, keys: &[u64], out: &mut Vec<u8>) {
        for key in keys {
            // The low 32 bits of a sort key are the name's position.
            out.extend_from_slice(self.entry(*key as u32));
        }
    }

    #[inline(always)]
    fn entry(&self, at: u32) -> &[u8] {
        match &self.names {
            Names::One(chunk) => chunk.entry(at as usize),
            Names::Many(many) if at & IS_SINGLE == 0 => {
                many.chunks[(at >> CHUNK_BITS) as usize].entry(at as usize % CHUNK_BYTES)
            }
            Names::Many(many) => &many.singles[(at & !IS_SINGLE) as usize],
        }
    }

    /// Returns what [`ChildNames::write`] appends, if the list is long enough to be cached.
    pub(crate) fn shared(&self) -> Option<Shared> {
        let Names::Many(many) = &self.names else { return None };
        // The lock is held while the list is encoded. Other reactors wait for it, but no longer
        // than they would need to encode the list themselves.
        Some(many.encoded.lock().get_or_insert_with(|| {
            let mut bytes = Vec::new();
            self.write(&mut bytes);
            bytes
        }))
    }

    /// Returns the names, in any order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &str> {
        let singles = self.singles().iter().filter(|entry| !entry.is_empty()).map(|entry| &**entry);
        self.chunks().iter().flat_map(Chunk::entries).chain(singles).map(text)
    }

    /// Returns one part of the list, a few hundred names in any order; `None` after the last part.
    ///
    /// A name never changes its part, so it is found exactly once even if others are added or
    /// removed between two calls.
    pub(crate) fn part(&self, number: usize) -> Option<impl Iterator<Item = &str>> {
        let chunks = self.chunks();
        let singles = self.singles();

        // Each chunk is one part, and the parts of the singles follow. Singles exist only when no
        // chunk can be added any more, so their part numbers never shift.
        let first = number.saturating_sub(chunks.len()) * SINGLES_IN_PART;
        let chunk = chunks.get(number);
        if chunk.is_none() && first >= singles.len() {
            return None;
        }

        let singles = if chunk.is_some() {
            &[]
        } else {
            &singles[first..singles.len().min(first + SINGLES_IN_PART)]
        };
        let singles = singles.iter().filter(|entry| !entry.is_empty()).map(|entry| &**entry);
        Some(chunk.into_iter().flat_map(Chunk::entries).chain(singles).map(text))
    }
}

/// Returns the entries of a chunk: each name with its length.
fn entries(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let length = u32::from_be_bytes(*bytes.first_chunk()?) & !IS_REMOVED;
        let (entry, rest) = bytes.split_at(LENGTH_BYTES + length as usize);
        bytes = rest;
        Some(entry)
    })
}

fn text(entry: &[u8]) -> &str {
    std::str::from_utf8(&entry[LENGTH_BYTES..]).expect("names are UTF-8")
}

/// Returns the key that sorts a name into the order of a table with 2^`bits` buckets: its bucket,
/// and then its position, which keeps the names of a bucket in order.
fn sort_key(name: &[u8], at: u32, bits: u8) -> u64 {
    (u64::from(java_hash(name)) & ((1 << bits) - 1)) << 32 | u64::from(at)
}

/// Computes `String.hashCode`, mixed as in `HashMap`. The lowest bits are the bucket.
fn java_hash(name: &[u8]) -> u32 {
    let hash = java_string::hash_utf8(name);
    hash ^ hash >> 16
}

impl Many {
    fn new(first: Chunk) -> Self {
        Self {
            bytes: first.bytes.len() - first.removed as usize,
            chunks: vec![first],
            open: 0,
            spare: Vec::new(),
            singles: Vec::new(),
            free_singles: Vec::new(),
            encoded: Cached::default(),
            order: Cached::default(),
        }
    }

    #[inline]
    fn name(&self, at: u32) -> &[u8] {
        if at & IS_SINGLE == 0 {
            self.chunks[(at >> CHUNK_BITS) as usize].name(at as usize % CHUNK_BYTES)
        } else {
            &self.singles[(at & !IS_SINGLE) as usize][LENGTH_BYTES..]
        }
    }

    fn insert(&mut self, name: &[u8]) -> u32 {
        self.bytes += LENGTH_BYTES + name.len();
        *self.encoded.get_mut() = SharedCache::default();

        while !self.chunks[self.open as usize].has_room(name) {
            match self.spare.pop() {
                Some(spare) => {
                    self.chunks[spare as usize].is_spare = false;
                    self.open = spare;
                }
                None if self.chunks.len() < MAX_CHUNKS => {
                    self.open = self.chunks.len() as u32;
                    self.chunks.push(Chunk {
                        bytes: Vec::with_capacity(CHUNK_BYTES / 8),
                        ..Chunk::default()
                    });
                }
                None => return self.insert_single(name),
            }
        }

        self.open << CHUNK_BITS | self.chunks[self.open as usize].append(name)
    }

    fn insert_single(&mut self, name: &[u8]) -> u32 {
        let entry = [&(name.len() as u32).to_be_bytes(), name].concat().into_boxed_slice();
        let number = self.free_singles.pop().unwrap_or(self.singles.len() as u32);
        match self.singles.get_mut(number as usize) {
            Some(single) => *single = entry,
            None => self.singles.push(entry),
        }
        number | IS_SINGLE
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_proto::Reader;
    use std::collections::BTreeMap;

    /// `String.hashCode`.
    fn hash_code(text: &str) -> i32 {
        text.encode_utf16()
            .fold(0, |hash: i32, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)))
    }

    /// A Java `HashSet`, as plainly as it can be written.
    struct Model {
        places: Vec<Vec<String>>,
    }

    impl Model {
        fn new() -> Self {
            Self { places: vec![Vec::new(); 8] }
        }

        fn names(&self) -> Vec<String> {
            self.places.concat()
        }

        fn place(&self, name: &str) -> usize {
            let hash = hash_code(name) as u32;
            (hash ^ hash >> 16) as usize & (self.places.len() - 1)
        }

        fn insert(&mut self, name: &str) {
            let place = self.place(name);
            self.places[place].push(name.to_owned());
            let names = self.names();
            if names.len() > self.places.len() / 4 * 3 {
                self.places = vec![Vec::new(); self.places.len() * 2];
                for name in names {
                    let place = self.place(&name);
                    self.places[place].push(name);
                }
            }
        }

        fn remove(&mut self, name: &str) -> bool {
            let place = self.place(name);
            let at = self.places[place].iter().position(|other| other == name);
            at.map(|at| self.places[place].remove(at)).is_some()
        }
    }

    /// Returns one of the 2^pairs names that have the same hash, because these two pairs of letters
    /// do.
    fn same_hash(number: u32, pairs: u32) -> String {
        (0..pairs).map(|bit| if number >> bit & 1 == 0 { "Aa" } else { "BB" }).collect()
    }

    /// Returns a name as a reader decodes it. Unpaired surrogates are lost.
    fn read_back(name: &str) -> String {
        oxkeeper_proto::java_string::decode(&oxkeeper_proto::java_string::encode(name)).into_owned()
    }

    fn listed(names: &ChildNames) -> Vec<String> {
        let mut out = vec![9];
        names.write(&mut out);
        let read = Reader::new(&out[1..])
            .vector(|r| r.ustring().map(|name| name.unwrap().into_owned()))
            .unwrap()
            .unwrap();
        assert_eq!(read.len(), names.count() as usize);
        read
    }

    fn set_of<'a>(names: impl IntoIterator<Item = &'a str>) -> ChildNames {
        let mut set = ChildNames::default();
        for name in names {
            set.insert(name.as_bytes());
        }
        set
    }

    #[test]
    fn children_are_ordered_like_a_java_hash_set() {
        // Printed by OpenJDK 17 for `new ArrayList<>(set)` of a `new HashSet<>(8)` with the names
        // added in this order.
        let words = [
            "one",
            "two",
            "ärger",
            "Aa",
            "BB",
            "中文",
            "😀 wide",
            "x",
            "config",
            "brokers",
            "controller_epoch",
            "n0",
        ];
        let order = [
            "Aa",
            "BB",
            "controller_epoch",
            "n0",
            "中文",
            "brokers",
            "ärger",
            "one",
            "x",
            "two",
            "config",
            "😀 wide",
        ];
        assert_eq!(listed(&set_of(words)), order.map(read_back));
        assert_eq!(listed(&set_of(["one", "two"])), ["two", "one"]);
        // The same for `lock-0`, `lock-7919` ...: how many, and the hash of all names joined with
        // commas.
        for (count, hash) in [
            (3, -1576023691),
            (7, 1084967610),
            (13, 1191299344),
            (30, -2009346091),
            (49, -1412349974),
            (60, 856312198),
            (200, -1972928568),
            (1000, -1570043052),
        ] {
            let names: Vec<String> =
                (0..count).map(|number| format!("lock-{}", number * 7919)).collect();
            assert_eq!(
                hash_code(&listed(&set_of(names.iter().map(String::as_str))).join(",")),
                hash,
                "{count} names"
            );
        }
    }

    /// Removes a name, and follows the others to their new positions.
    fn remove(set: &mut ChildNames, places: &mut BTreeMap<String, u32>, name: &str) {
        let at = places.remove(name).expect("a child");
        assert_eq!(set.name(at), name.as_bytes());
        if let Some(chunk) = set.remove(at) {
            let names: Vec<String> = set
                .names_in_chunk(chunk)
                .map(|name| String::from_utf8(name.to_vec()).unwrap())
                .collect();
            let moved = set.compact(chunk);
            assert_eq!(names.len(), moved.len());
            places.extend(names.into_iter().zip(moved));
        }
    }

    #[test]
    fn random_child_inserts_and_removals_match_the_model() {
        let (mut model, mut set) = (Model::new(), ChildNames::default());
        let mut places = BTreeMap::new();
        let mut rng = fastrand::Rng::with_seed(7);
        for round in 0..20_000u32 {
            let number = rng.u32(..200);
            let name = match number {
                0 => "wide \u{1F600}".to_owned(),
                1..=7 => same_hash(number, 3),
                _ => format!("name-{number}"),
            };
            // The table stays as large as it once was while names go.
            let is_growing = round / 1000 % 2 == 0;
            match places.get(&name).copied() {
                None if is_growing => {
                    places.insert(name.clone(), set.insert(name.as_bytes()));
                    model.insert(&name);
                }
                Some(_) if !is_growing || number.is_multiple_of(3) => {
                    remove(&mut set, &mut places, &name);
                    assert!(model.remove(&name));
                }
                _ => {}
            }
            if round % 17 == 0 {
                let names: Vec<String> = model.names().iter().map(|name| read_back(name)).collect();
                assert_eq!(listed(&set), names, "round {round}");
            }
        }
    }

    #[test]
    fn the_cached_child_order_equals_a_fresh_sort() {
        let (mut set, mut places) = (ChildNames::default(), BTreeMap::new());
        let (mut rng, mut kept) = (fastrand::Rng::with_seed(7), 0);
        for round in 0..6000 {
            // The list grows past the limit of sorting and past the last chunk, and shrinks again.
            if (rng.u8(..4) == 0) == (round >= 3000) || places.is_empty() {
                let name = format!("contender-{round:020}");
                places.insert(name.clone(), set.insert(name.as_bytes()));
            } else {
                let name = places.keys().nth(rng.usize(..places.len())).unwrap().clone();
                remove(&mut set, &mut places, &name);
            }
            if round % 10 == 0 {
                if let Names::Many(many) = &set.names {
                    kept += usize::from(!many.order.lock().is_empty());
                }
                assert_eq!(listed(&set), listed(&set.clone()), "round {round}");
            }
        }
        assert!(kept > 100, "{kept}");
    }

    #[test]
    fn incremental_listing_returns_each_surviving_child_once() {
        let (mut set, mut places) = (ChildNames::default(), BTreeMap::new());
        let insert = |set: &mut ChildNames, places: &mut BTreeMap<String, u32>, name: String| {
            let at = set.insert(name.as_bytes());
            places.insert(name, at);
        };
        for number in 0..4000 {
            insert(&mut set, &mut places, format!("stays-{number}"));
            insert(&mut set, &mut places, format!("goes-{number}"));
        }
        let (mut found, mut part) = (Vec::new(), 0);
        while let Some(names) =
            set.part(part).map(|names| names.map(str::to_owned).collect::<Vec<_>>())
        {
            found.extend(names.into_iter().filter(|name| name.starts_with("stays")));
            for number in part * 200..(part * 200 + 200).min(4000) {
                remove(&mut set, &mut places, &format!("goes-{number}"));
                insert(&mut set, &mut places, format!("new-{number}"));
            }
            part += 1;
        }
        assert!(part > MAX_CHUNKS + 5, "{part} parts");
        found.sort_unstable();
        assert!(
            found.iter().eq(places.keys().filter(|name| name.starts_with("stays"))),
            "{} names",
            found.len()
        );
        assert_eq!(ChildNames::default().part(0).map(Iterator::count), Some(0));
    }

    #[test]
    fn children_are_listed_correctly_while_the_list_grows_and_shrinks() {
        let mut model = BTreeMap::new();
        let mut names = ChildNames::default();
        let mut singles = 0;
        let mut rng = fastrand::Rng::with_seed(7);
        for round in 0..30_000u32 {
            let number = rng.u64(..3000);
            let name = match number {
                0 => "x".repeat(10_000),
                1 => "wide \u{1F600}".to_string(),
                _ => format!("name-{number}"),
            };
            let growing = round / 6000 % 2 == 0;
            match model.get(&name).copied() {
                None if growing => {
                    let place = names.insert(name.as_bytes());
                    model.insert(name, place);
                }
                Some(_) if !growing || number.is_multiple_of(2) => {
                    remove(&mut names, &mut model, &name)
                }
                _ => {}
            }
            assert_eq!(names.count() as usize, model.len());
            singles = singles.max(names.singles().len());
            if round % 500 == 0 {
                let mut listed: Vec<&str> = names.iter().collect();
                listed.sort_unstable();
                assert!(listed.iter().copied().eq(model.keys().map(String::as_str)));
                assert!(model.iter().all(|(name, at)| names.name(*at) == name.as_bytes()));
                let mut out = vec![9];
                names.write(&mut out);
                let read = Reader::new(&out[1..])
                    .vector(|r| r.buffer().map(|b| b.unwrap().to_vec()))
                    .unwrap()
                    .unwrap();
                let mut read: Vec<Vec<u8>> = read;
                read.sort_unstable();
                let mut expected: Vec<Vec<u8>> = model
                    .keys()
                    .map(|n| oxkeeper_proto::java_string::encode(n).into_owned())
                    .collect();
                expected.sort_unstable();
                assert_eq!(read, expected);
            }
        }
        assert!((100..1500).contains(&singles), "{singles} names were behind the last chunk");
    }
}
