//! Releases the memory of deleted znodes incrementally, so that transactions can run in between.
//!
//! Nodes keep their slots, since plans and views refer to them. So a segment of 4,096 slots stays
//! allocated while one of its slots is in use. Everything else shrinks with the number of nodes.

use crate::tree::Tree;

/// Segments of the hash table that one step looks at.
const SEGMENTS_IN_STEP: usize = 16;

/// The next step in shrinking a tree. A cursor stays safe to use after the tree has changed or was
/// replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShrinkCursor(Step);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// Compacts the data of this segment of slots, and frees the segment if it is empty.
    Records(usize),
    /// Frees this segment of extra fields if it is unused.
    Extras(usize),
    /// Frees this block of pages if less than half of it is used.
    Block(usize),
    /// Merges segments of the hash table, from the last one down. Those below this number remain to
    /// be visited.
    Table(usize),
}

impl ShrinkCursor {
    /// The first step.
    pub const FIRST: Self = Self(Step::Records(0));
}

impl Tree {
    /// Takes one step, which copies 16 MiB at most and changes nothing that can be read. Returns
    /// the next step; `None` at the end.
    pub fn shrink(&mut self, ShrinkCursor(step): ShrinkCursor) -> Option<ShrinkCursor> {
        Some(ShrinkCursor(match step {
            Step::Records(at) if self.slots.shrink_records(at) => Step::Records(at + 1),
            Step::Records(_) => Step::Extras(0),
            Step::Extras(at) if self.slots.shrink_extras(at) => Step::Extras(at + 1),
            Step::Extras(_) => Step::Block(0),
            Step::Block(at) if self.slots.shrink_block(at) => Step::Block(at + 1),
            Step::Block(_) => Step::Table(self.table.segment_count()),
            Step::Table(0) => return None,
            Step::Table(end) => {
                let first = end.saturating_sub(SEGMENTS_IN_STEP);
                for number in (first..end).rev() {
                    self.merge_segment(number);
                }
                Step::Table(first)
            }
        }))
    }
}
