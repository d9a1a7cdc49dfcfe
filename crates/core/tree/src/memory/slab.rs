//! Storage that grows by segments, so that an insert does not copy existing items.

/// The binary logarithm of [`SEGMENT`]. An item's number shifted right by it is the item's segment.
const SHIFT: u32 = 12;
/// Number of items in a segment.
pub(crate) const SEGMENT: usize = 1 << SHIFT;

/// A vector whose items are addressed by a `u32` and stored in segments of [`SEGMENT`] items. The
/// first segment grows by doubling, so that a small slab stays small. Later segments are allocated
/// at their full size.
#[derive(Clone, Debug)]
pub(crate) struct Slab<T> {
    segments: Vec<Vec<T>>,
    length: u32,
}

impl<T> Default for Slab<T> {
    fn default() -> Self {
        Self { segments: vec![Vec::new()], length: 0 }
    }
}

impl<T> Slab<T> {
    /// Returns the number of items.
    #[inline]
    pub(crate) fn len(&self) -> u32 {
        self.length
    }

    /// Appends an item and returns its number.
    pub(crate) fn push(&mut self, item: T) -> u32 {
        let number = self.length;
        let segment = (number >> SHIFT) as usize;
        if segment == self.segments.len() {
            self.segments.push(Vec::with_capacity(SEGMENT));
        }
        self.segments[segment].push(item);

        // Users of the slab reserve the highest numbers as sentinels, such as `u32::MAX` for
        // "none".
        assert!(number < u32::MAX - 1, "the slab is full");
        self.length = number + 1;
        number
    }

    /// Frees the memory of a full segment if `is_unused` accepts all its items. Afterwards
    /// [`Slab::try_get`] returns `None` for these items, and `get` and `get_mut` panic, until
    /// [`Slab::put`] allocates the segment again.
    pub(crate) fn release(&mut self, segment: usize, is_unused: impl Fn(&T) -> bool) {
        let items = &mut self.segments[segment];
        if items.len() == SEGMENT && items.iter().all(is_unused) {
            *items = Vec::new();
        }
    }

    /// Replaces an item. If its segment was released, the segment is allocated again, and `unused`
    /// creates its other items.
    #[inline]
    pub(crate) fn put(&mut self, number: u32, item: T, unused: impl FnMut() -> T) {
        let items = &mut self.segments[(number >> SHIFT) as usize];
        if items.is_empty() {
            items.resize_with(SEGMENT, unused);
        }
        items[number as usize & (SEGMENT - 1)] = item;
    }

    /// Returns an item unless its segment was released.
    #[inline]
    pub(crate) fn try_get(&self, number: u32) -> Option<&T> {
        self.segments[(number >> SHIFT) as usize].get(number as usize & (SEGMENT - 1))
    }

    #[inline]
    pub(crate) fn get(&self, number: u32) -> &T {
        &self.segments[(number >> SHIFT) as usize][number as usize & (SEGMENT - 1)]
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, number: u32) -> &mut T {
        &mut self.segments[(number >> SHIFT) as usize][number as usize & (SEGMENT - 1)]
    }
}
