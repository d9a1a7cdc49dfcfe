//! Releases the memory of deleted znodes incrementally, so that transactions can run in between.
//!
//! Nodes keep their slots, since plans and views refer to them. So a segment of 4,096 slots stays
//! allocated while one of its slots is in use. Everything else shrinks with the number of nodes.
//!
//! A *slot* is the numbered entry that holds a node. Node data is stored in *pages*, and the pages
//! of a loaded snapshot are parts of larger allocations called *blocks*.

use crate::tree::Tree;

/// The number of hash table segments that one step tries to merge.
const SEGMENTS_IN_STEP: usize = 16;

/// The next step in shrinking a tree. A cursor stays safe to use after the tree has changed or was
/// replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShrinkCursor(Step);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// Handles the segment of slots with this number: moves its nodes' data out of sparse pages,
    /// and frees the segment if it has no node.
    Records(usize),
    /// Frees the segment of extra fields (those that most nodes lack) with this number, if it is
    /// unused.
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
    /// Performs one step of shrinking. A step copies at most 16 MiB, and changes nothing that
    /// clients can see. Returns the cursor for the next step, or `None` if shrinking is complete.
    pub fn shrink(&mut self, ShrinkCursor(step): ShrinkCursor) -> Option<ShrinkCursor> {
        // The calls in the guards do the work. Each returns false if `at` is past the last segment
        // or block, and the next phase then begins.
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
