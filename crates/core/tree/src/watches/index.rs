//! Maps each watched path to the fronts that watch it, so that a change is looked up once and not
//! in every front.
//!
//! A front reports here when a path gets its first watcher of a [`Kind`], and when it loses its
//! last one. Further watchers of the same path cost nothing.
//!
//! A path is represented by 62 bits of its hash, which takes about 12 bytes, or 36 if several
//! fronts watch it. A collision makes `wchs` count one path less, and causes a needless search of a
//! front. It never hides a watch.
//!
//! Relaxed atomics are sufficient here: watches are added under the tree's read lock and fired
//! under its write lock, so that lock orders an addition before the lookup. A removal may race with
//! a lookup, which only causes a needless search of a front.
//!
//! A *front* is the state of one client I/O thread, which has its own watch table.

use super::key_table::KeyTable;
use super::{hash, parent};
use crate::txn::change::Change;
use oxkeeper_base::unpoisoned;
use oxkeeper_proto::collections::{HashMap, SeededState};
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard};

/// A hash table with at most this capacity is never shrunk.
const MIN_CAPACITY: usize = 64;
/// The value in [`Paths::fronts`] that means that the key's fronts are in [`Paths::sets`]. It is
/// used once a key has been added a second time.
const SEVERAL: u8 = u8::MAX;
/// The number of counters in [`WatchIndex::recursive_lengths`]. A path uses the counter at its
/// length modulo this number.
const LENGTH_CLASSES: usize = 128;

/// The kind of changes for which a path is watched. The path of a recursive watch is registered
/// under both `Descendants` and `Data`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Data,
    Child,
    Descendants,
}

impl Kind {
    pub(super) const ALL: [Self; 3] = [Self::Data, Self::Child, Self::Descendants];
}

/// The watched paths of up to 64 [`Watches`](super::Watches). A set of fronts is a `u64` with one
/// bit for each front. No other lock may be taken while a lock of the index is held.
#[derive(Debug)]
pub struct WatchIndex {
    pub(super) hasher: SeededState,
    /// For each [`Kind`], the set of fronts that watch at least one path of that kind.
    active: [AtomicU64; 3],
    /// Counts the recursively watched paths by their length. A change must look up each ancestor of
    /// its znode. If the counter for an ancestor's length is 0, that ancestor is skipped without
    /// being hashed.
    recursive_lengths: [AtomicU32; LENGTH_CLASSES],
    /// The paths, divided into 256 shards by eight bits of their hash. Fronts therefore seldom wait
    /// for the same lock, and a growing hash table moves only a small part of the paths.
    shards: Box<[Shard]>,
}

#[derive(Debug, Default)]
#[repr(align(64))]
struct Shard(Mutex<Paths>);

/// The watched paths of one shard.
#[derive(Debug, Default)]
struct Paths {
    /// The front that watches each path, or [`SEVERAL`].
    fronts: KeyTable,
    /// The set of fronts for each key that is marked [`SEVERAL`]. A key stays here until no front
    /// watches it.
    sets: HashMap<Key, u64>,
    /// Records hash collisions within one front. If a front adds a key that it already has, the key
    /// and the front's number are appended here. A removal takes such an entry away first, so the
    /// front stays registered until all its paths with that key are removed.
    collisions: Vec<(Key, u8)>,
    /// Numbers of keys, by [`Kind`].
    counts: [usize; 3],
    /// The number of paths that have keys of both [`Kind::Data`] and [`Kind::Child`]. It is
    /// subtracted so that such a path counts once in the total.
    overlap_count: usize,
}

/// The 54 bits of a path's hash that do not select the shard, below two bits for the [`Kind`].
type Key = u64;

#[inline]
fn key_of(kind: Kind, hash: u64) -> Key {
    // The kinds count from 1, because a `KeyTable` has no key 0.
    hash >> 10 | (kind as u64 + 1) << 54
}

impl Default for WatchIndex {
    fn default() -> Self {
        Self {
            hasher: SeededState::default(),
            active: Default::default(),
            recursive_lengths: [const { AtomicU32::new(0) }; LENGTH_CLASSES],
            shards: (0..=u8::MAX).map(|_| Shard::default()).collect(),
        }
    }
}

impl WatchIndex {
    /// Returns the fronts that have any watch.
    #[inline]
    pub fn watching_fronts(&self) -> u64 {
        self.active(Kind::Data) | self.active(Kind::Child)
    }

    /// Returns the fronts in which [`Watches::fire`](super::Watches::fire) has events for a change.
    pub fn fronts_for(&self, change: &Change<'_>) -> u64 {
        let children = |path| self.find(Kind::Child, path);
        let (mut path, mut fronts) = match *change {
            Change::Created { path, .. } => (path, children(parent(path))),
            Change::Deleted { path, .. } => (path, children(parent(path)) | children(path)),
            Change::DataChanged { path: "", .. } => ("/", 0),
            Change::DataChanged { path, .. } => (path, 0),
        };
        fronts |= self.find(Kind::Data, path);

        // Look up the ancestors, but stop as soon as every front with a recursive watch is in the
        // result.
        let recursive = self.active(Kind::Descendants);
        while path.len() > 1 && recursive & !fronts != 0 {
            path = parent(path);
            if self.recursive_count(path).load(Relaxed) > 0 {
                fronts |= self.find(Kind::Descendants, path);
            }
        }
        fronts
    }

    /// Returns the number of distinct paths in the data tables.
    pub(super) fn data_paths(&self) -> usize {
        self.shards.iter().map(|shard| shard.lock().counts[Kind::Data as usize]).sum()
    }

    /// Returns the number of distinct paths in the data and child tables together.
    pub(super) fn all_paths(&self) -> usize {
        self.shards.iter().map(|shard| shard.lock().path_count()).sum()
    }

    /// Registers that a front watches a path. `is_first` says that the front had no path of this
    /// kind before.
    pub(super) fn add(&self, front: u8, kind: Kind, path: &str, hash: u64, is_first: bool) {
        if is_first {
            self.active[kind as usize].fetch_or(1 << front, Relaxed);
        }
        if kind == Kind::Descendants {
            self.recursive_count(path).fetch_add(1, Relaxed);
        }
        let (mut paths, key) = self.lock_shard(kind, hash);
        if paths.add(key, front) {
            paths.counts[kind as usize] += 1;
            if paths.is_in_other_table(kind, hash) {
                paths.overlap_count += 1;
            }
        }
    }

    /// Unregisters a front's path. `is_last` says that the front has no other path of this kind.
    pub(super) fn remove(&self, front: u8, kind: Kind, path: &str, hash: u64, is_last: bool) {
        if is_last {
            self.active[kind as usize].fetch_and(!(1 << front), Relaxed);
        }
        if kind == Kind::Descendants {
            self.recursive_count(path).fetch_sub(1, Relaxed);
        }
        let (mut paths, key) = self.lock_shard(kind, hash);
        if paths.remove(key, front) {
            paths.counts[kind as usize] -= 1;
            if paths.is_in_other_table(kind, hash) {
                paths.overlap_count -= 1;
            }
        }
    }

    /// Starts to load the entries of a path into the CPU's cache. Its kinds share their place.
    pub(super) fn touch(&self, hash: u64) {
        let (paths, key) = self.lock_shard(Kind::Data, hash);
        paths.fronts.touch(key);
    }

    #[inline]
    fn active(&self, kind: Kind) -> u64 {
        self.active[kind as usize].load(Relaxed)
    }

    fn recursive_count(&self, path: &str) -> &AtomicU32 {
        &self.recursive_lengths[path.len() % LENGTH_CLASSES]
    }

    fn find(&self, kind: Kind, path: &str) -> u64 {
        if self.active(kind) == 0 {
            return 0;
        }
        let (paths, key) = self.lock_shard(kind, hash(&self.hasher, path));
        paths.get(key)
    }

    /// Locks the shard of a path's hash, and returns it with the path's key. All keys of a path are
    /// in the same shard.
    fn lock_shard(&self, kind: Kind, hash: u64) -> (MutexGuard<'_, Paths>, Key) {
        let shard = (hash >> 2) as u8;
        (self.shards[usize::from(shard)].lock(), key_of(kind, hash))
    }
}

impl Shard {
    fn lock(&self) -> MutexGuard<'_, Paths> {
        unpoisoned(self.0.lock())
    }
}

impl Paths {
    fn path_count(&self) -> usize {
        self.counts[Kind::Data as usize] + self.counts[Kind::Child as usize] - self.overlap_count
    }

    /// Returns whether a path in a data table is in a child table too, or the reverse.
    #[inline]
    fn is_in_other_table(&self, kind: Kind, hash: u64) -> bool {
        let other = match kind {
            Kind::Data => Kind::Child,
            Kind::Child => Kind::Data,
            Kind::Descendants => return false,
        };
        self.counts[other as usize] > 0 && self.fronts.get(key_of(other, hash)).is_some()
    }

    /// Returns the set of fronts that have the key.
    fn get(&self, key: Key) -> u64 {
        match self.fronts.get(key) {
            None => 0,
            Some(SEVERAL) => self.sets[&key],
            Some(front) => 1 << front,
        }
    }

    /// Registers a front under a key. Returns true if no front had the key before.
    fn add(&mut self, key: Key, front: u8) -> bool {
        let Some(before) = self.fronts.insert(key, front) else { return true };
        self.fronts.insert(key, SEVERAL);

        // If `before` was already `SEVERAL`, the set exists. Otherwise `before` is the only front
        // so far.
        let set = self.sets.entry(key).or_insert_with(|| 1 << before);
        if *set & 1 << front != 0 {
            self.collisions.push((key, front));
        }
        *set |= 1 << front;
        false
    }

    /// Unregisters a front from a key. Returns true if no front has the key any more.
    fn remove(&mut self, key: Key, front: u8) -> bool {
        if let Some(at) = self.collisions.iter().position(|other| *other == (key, front)) {
            self.collisions.swap_remove(at);
            return false;
        }

        debug_assert!(self.get(key) & 1 << front != 0, "a front removes only its own paths");
        if let Some(set) = self.sets.get_mut(&key) {
            *set &= !(1 << front);
            if *set != 0 {
                return false;
            }
            self.sets.remove(&key);
            if self.sets.capacity() > MIN_CAPACITY.max(self.sets.len() * 8) {
                self.sets.shrink_to(self.sets.len() * 2);
            }
        }
        self.fronts.remove(key);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hash_collision_hides_no_watch() {
        let (mut paths, key) = (Paths::default(), 7);
        assert_eq!([1, 1, 2].map(|front| paths.add(key, front)), [true, false, false]);
        let left = [1, 2, 1].map(|front| (paths.remove(key, front), paths.get(key)));
        assert_eq!(left, [(false, 0b110), (false, 0b010), (true, 0)]);
        assert!(paths.sets.is_empty() && paths.collisions.is_empty());
    }
}
