//! Counts the distinct paths that several fronts watch together.
//!
//! Each front stores its own paths, so the sum of their numbers counts a path twice that clients of
//! two fronts watch. A front therefore reports here when a path gets its first watcher in the data
//! table, and when it loses its last one. Further watchers of the same path cost nothing.
//!
//! A path is represented by its 64-bit hash, which takes about 12 bytes. Among ten million paths,
//! two are taken for one with a probability of 3 in a million, and only the count is affected.

use oxkeeper_proto::collections::{HashMap, Seeded};
use std::collections::hash_map::Entry;
use std::hash::{Hash, Hasher};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Smaller tables do not shrink.
const SMALL_CAPACITY: usize = 64;

/// The paths in the data tables of several [`Watches`](super::Watches). Its locks are taken last.
#[derive(Debug)]
pub struct PathCensus {
    pub(super) hasher: Seeded,
    /// One for each value of a hash's first byte, so that fronts seldom wait for each other, and a
    /// table that grows moves only a small part of the paths.
    shards: [Shard; 256],
}

/// The number of fronts that watch each path. A server has at most 64.
#[derive(Debug, Default)]
#[repr(align(64))]
struct Shard(Mutex<HashMap<Key, u8>>);

/// The other seven bytes of a hash, which make an entry of eight.
#[derive(Debug, PartialEq, Eq)]
struct Key([u8; 7]);

impl Hash for Key {
    #[inline]
    fn hash<H: Hasher>(&self, state: &mut H) {
        let mut word = [0; 8];
        word[..7].copy_from_slice(&self.0);
        state.write_u64(u64::from_le_bytes(word));
    }
}

impl Default for PathCensus {
    fn default() -> Self {
        Self { hasher: Seeded::default(), shards: std::array::from_fn(|_| Shard::default()) }
    }
}

impl PathCensus {
    pub(super) fn count(&self) -> usize {
        self.shards.iter().map(|shard| shard.lock().len()).sum()
    }

    pub(super) fn add(&self, hash: u64) {
        let [shard, key @ ..] = hash.to_le_bytes();
        *self.shards[usize::from(shard)].lock().entry(Key(key)).or_default() += 1;
    }

    pub(super) fn remove(&self, hash: u64) {
        let [shard, key @ ..] = hash.to_le_bytes();
        let mut paths = self.shards[usize::from(shard)].lock();
        let Entry::Occupied(mut fronts) = paths.entry(Key(key)) else {
            unreachable!("a front removes only paths that it has added")
        };
        *fronts.get_mut() -= 1;
        if *fronts.get() == 0 {
            fronts.remove();
            let left = paths.len();
            if paths.capacity() > SMALL_CAPACITY.max(left * 8) {
                paths.shrink_to(left * 2);
            }
        }
    }
}

impl Shard {
    fn lock(&self) -> MutexGuard<'_, HashMap<Key, u8>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
