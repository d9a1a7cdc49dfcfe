//! Sets of 32-bit numbers. Up to three are stored inline, more in a roaring bitmap.

use roaring::RoaringBitmap;

/// The most ids that a set stores without an allocation.
const INLINE: usize = 3;

/// A set of ids. It takes 16 bytes, plus a bitmap if it outgrows [`INLINE`].
#[derive(Clone, Debug)]
pub(crate) enum IdSet {
    /// The first `length` elements of `ids` are the set, in any order.
    Few {
        length: u8,
        ids: [u32; INLINE],
    },
    Many(Box<RoaringBitmap>),
}

impl Default for IdSet {
    fn default() -> Self {
        IdSet::Few { length: 0, ids: [0; INLINE] }
    }
}

impl IdSet {
    pub(crate) fn len(&self) -> usize {
        match self {
            IdSet::Few { length, .. } => usize::from(*length),
            IdSet::Many(bits) => bits.len() as usize,
        }
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        match self {
            IdSet::Few { length, .. } => *length == 0,
            IdSet::Many(bits) => bits.is_empty(),
        }
    }

    #[inline]
    pub(crate) fn contains(&self, id: u32) -> bool {
        match self {
            IdSet::Few { length, ids } => ids[..usize::from(*length)].contains(&id),
            IdSet::Many(bits) => bits.contains(id),
        }
    }

    /// Adds a number. Returns false if it was present.
    pub(crate) fn insert(&mut self, id: u32) -> bool {
        match self {
            IdSet::Few { length, ids } => {
                let count = usize::from(*length);
                if ids[..count].contains(&id) {
                    return false;
                }

                if count < INLINE {
                    ids[count] = id;
                    *length += 1;
                } else {
                    let mut bits: RoaringBitmap = ids.iter().copied().collect();
                    bits.insert(id);
                    *self = IdSet::Many(Box::new(bits));
                }
                true
            }
            IdSet::Many(bits) => bits.insert(id),
        }
    }

    /// Removes a number. Returns false if it was absent.
    pub(crate) fn remove(&mut self, id: u32) -> bool {
        match self {
            IdSet::Few { length, ids } => {
                let count = usize::from(*length);
                let Some(at) = ids[..count].iter().position(|i| *i == id) else { return false };
                ids[at] = ids[count - 1];
                *length -= 1;
                true
            }
            IdSet::Many(bits) => {
                let removed = bits.remove(id);
                if bits.is_empty() {
                    *self = IdSet::default();
                }
                removed
            }
        }
    }

    /// Returns the numbers from `first` on, in ascending order.
    pub(crate) fn ascending_from(&self, first: u32) -> impl Iterator<Item = u32> {
        // The two variants have different iterator types. To return a single type, both iterators
        // are optional, and are chained below. Exactly one of them is `Some`.
        let (few, many) = match self {
            IdSet::Few { length, ids } => {
                let mut sorted = *ids;
                sorted[..usize::from(*length)].sort_unstable();
                (Some(sorted.into_iter().take(usize::from(*length))), None)
            }
            IdSet::Many(bits) => (None, Some(bits.range(first..))),
        };
        few.into_iter().flatten().filter(move |id| *id >= first).chain(many.into_iter().flatten())
    }

    pub(crate) fn iter(&self) -> Iter<'_> {
        match self {
            IdSet::Few { length, ids } => Iter::Few(ids[..usize::from(*length)].iter()),
            IdSet::Many(bits) => Iter::Many(bits.iter()),
        }
    }
}

pub(crate) enum Iter<'a> {
    Few(std::slice::Iter<'a, u32>),
    Many(roaring::bitmap::Iter<'a>),
}

impl Iterator for Iter<'_> {
    type Item = u32;

    #[inline]
    fn next(&mut self) -> Option<u32> {
        match self {
            Iter::Few(ids) => ids.next().copied(),
            Iter::Many(bits) => bits.next(),
        }
    }
}
