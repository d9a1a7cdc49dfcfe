//! A hash table from keys of 56 bits to one byte, with linear probing. An entry takes eight bytes,
//! and a search usually reads one cache line. Unlike with a `HashMap`, that line can be prefetched.

/// A table with at most this many places is never shrunk.
const MIN_PLACES: usize = 16;
/// An empty place.
const EMPTY: u64 = 0;

/// The keys must be nonzero, and their low bits random, because they are not hashed again.
#[derive(Debug, Default)]
pub(super) struct KeyTable {
    /// Each entry has its key above its value. The length is 0 or a power of two, and at least a
    /// quarter of the places are empty, so every search ends.
    places: Box<[u64]>,
    count: usize,
}

impl KeyTable {
    /// Starts to load the entry of a key into the CPU's cache.
    pub(super) fn touch(&self, key: u64) {
        if let Some(place) = self.places.get(self.wrap(key as usize)) {
            oxkeeper_kernel::prefetch(place);
        }
    }

    pub(super) fn get(&self, key: u64) -> Option<u8> {
        if self.count == 0 {
            return None;
        }
        let entry = self.places[self.find(key)];
        (entry != EMPTY).then_some(entry as u8)
    }

    /// Stores a value, and returns the one that it replaces.
    pub(super) fn insert(&mut self, key: u64, value: u8) -> Option<u8> {
        debug_assert!((1..1 << 56).contains(&key));
        if self.count * 4 >= self.places.len() * 3 {
            self.resize(MIN_PLACES.max(self.places.len() * 2));
        }

        let at = self.find(key);
        let before = std::mem::replace(&mut self.places[at], key << 8 | u64::from(value));
        self.count += usize::from(before == EMPTY);
        (before != EMPTY).then_some(before as u8)
    }

    /// Removes a key that the table has. Shrinks the table if less than an eighth is in use.
    pub(super) fn remove(&mut self, key: u64) {
        let mut gap = self.find(key);
        debug_assert_ne!(self.places[gap], EMPTY);

        // A search stops at an empty place, so each following entry whose search passes the gap
        // must move into it.
        let mut at = self.wrap(gap + 1);
        while self.places[at] != EMPTY {
            let home = (self.places[at] >> 8) as usize;
            if self.wrap(at.wrapping_sub(home)) >= self.wrap(at.wrapping_sub(gap)) {
                self.places[gap] = self.places[at];
                gap = at;
            }
            at = self.wrap(at + 1);
        }
        self.places[gap] = EMPTY;
        self.count -= 1;

        if self.places.len() > MIN_PLACES.max(self.count * 8) {
            self.resize(MIN_PLACES.max(self.places.len() / 4));
        }
    }

    /// Returns the place of a key, or else the empty one at which its search ends.
    fn find(&self, key: u64) -> usize {
        let mut at = self.wrap(key as usize);
        while self.places[at] != EMPTY && self.places[at] >> 8 != key {
            at = self.wrap(at + 1);
        }
        at
    }

    fn wrap(&self, at: usize) -> usize {
        at & self.places.len().wrapping_sub(1)
    }

    fn resize(&mut self, length: usize) {
        let old = std::mem::replace(&mut self.places, vec![EMPTY; length].into());
        for entry in old.into_iter().filter(|entry| *entry != EMPTY) {
            let at = self.find(entry >> 8);
            self.places[at] = entry;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[test]
    fn the_table_agrees_with_a_map_while_it_grows_and_shrinks() {
        let mut random = fastrand::Rng::with_seed(1);
        // With few different low bits, long runs form, and wrap around the end of the table.
        for low_bits in [0xfff0, 0xff00, 0] {
            let keys: Vec<u64> = (0..500).map(|_| random.u64(1..1 << 56) | low_bits).collect();
            let mut table = KeyTable::default();
            let mut model = BTreeMap::new();

            for insert_percent in [90, 50, 5, 90, 0] {
                for _ in 0..10_000 {
                    let key = keys[random.usize(..keys.len())];
                    assert_eq!(table.get(key), model.get(&key).copied());
                    if random.u8(..100) < insert_percent {
                        let value = random.u8(..);
                        assert_eq!(table.insert(key, value), model.insert(key, value));
                    } else if model.remove(&key).is_some() {
                        table.remove(key);
                    }
                }
            }
            assert_eq!((table.count, table.places.len()), (0, MIN_PLACES));
        }
    }
}
