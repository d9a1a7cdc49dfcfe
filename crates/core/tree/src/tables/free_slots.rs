//! The set of free slots, which returns the smallest one after a given slot.
//!
//! A child's slot must be greater than its parent's, since snapshots scan the slots in order. Three
//! levels of bitmaps find such a slot in a few steps.

const LEVELS: usize = 3;

/// A set of numbers with a fast search for the successor of a number.
#[derive(Clone, Debug, Default)]
pub(crate) struct FreeSlots {
    /// Level 0 has one bit for each number. In each higher level, bit i is set if word i of the
    /// level below is not 0.
    levels: [Vec<u64>; LEVELS],
}

impl FreeSlots {
    /// Adds a number.
    pub(crate) fn insert(&mut self, number: u32) {
        // Set the number's bit in level 0, and in each higher level the bit of the word just
        // changed.
        let mut at = number as usize;
        for level in &mut self.levels {
            let word = at / 64;
            if word >= level.len() {
                level.resize(word + 1, 0);
            }
            level[word] |= 1 << (at % 64);
            at = word;
        }
    }

    /// Removes and returns the smallest number greater than `after`.
    pub(crate) fn take_next_after(&mut self, after: u32) -> Option<u32> {
        let number = self.find(0, after as usize + 1)?;

        // Clear the number's bit. If that empties its word, the word's bit in the next higher level
        // must be cleared too, and so on upwards.
        let mut at = number;
        for level in &mut self.levels {
            let word = at / 64;
            level[word] &= !(1 << (at % 64));
            if level[word] != 0 {
                break;
            }
            at = word;
        }
        Some(number as u32)
    }

    /// Returns the first set bit of a level at or after `from`.
    fn find(&self, level: usize, from: usize) -> Option<usize> {
        let words = &self.levels[level];
        let word = from / 64;
        let first = words.get(word)? & (u64::MAX << (from % 64));
        if first != 0 {
            return Some(word * 64 + first.trailing_zeros() as usize);
        }

        // This word has no set bit at or after `from`. The level above says which later word is the
        // first with a set bit. The top level has none above it, so it is searched linearly.
        let next = if level + 1 == LEVELS {
            word + 1 + words[word + 1..].iter().position(|w| *w != 0)?
        } else {
            self.find(level + 1, word + 1)?
        };
        Some(next * 64 + words[next].trailing_zeros() as usize)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn free_slots_behave_like_an_ordered_set() {
        let mut model = BTreeSet::new();
        let mut free = FreeSlots::default();
        let mut rng = fastrand::Rng::with_seed(12345);
        for round in 0..200_000u32 {
            let number = rng.u32(..if round % 3 == 0 { 3_000_000 } else { 5000 });
            if rng.bool() {
                model.insert(number);
                free.insert(number);
            } else {
                let expected = model.range(number + 1..).next().copied();
                if let Some(taken) = expected {
                    model.remove(&taken);
                }
                assert_eq!(free.take_next_after(number), expected);
            }
        }
    }
}
