//! Tracks znodes that approach a limit, so that health checks can warn without walking the tree.
//!
//! Each write compares its new value with a threshold, and records the znode's slot if that is
//! reached. Entries are not updated when a znode shrinks or is deleted; readers recheck each slot.
//! This is not replicated state.

use crate::options::LONG_REPLY_BYTES;
use crate::tree::Tree;
use crate::tree::node::Node;
use std::collections::BTreeSet;

/// The bytes of a `getChildren2` reply besides the names: the header, the number of children, and
/// the Stat.
pub(crate) const CHILD_LIST_OVERHEAD_BYTES: usize = 16 + 4 + 68;
/// A version or sequence counter is an outlier from this value on: 90 % of 2^31, where it
/// overflows.
const NEAR_OVERFLOW: u32 = (1 << 31) / 10 * 9;
/// The most slots that are recorded for each kind. They are only candidates, because the node may
/// have shrunk or been deleted since.
const MAX_CANDIDATES: usize = 1024;

/// A quantity of a node that has a limit. A node is an *outlier* if the quantity is near that
/// limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OutlierKind {
    /// Bytes of the reply that lists its children.
    ChildList,
    /// Bytes of its data.
    Data,
    /// The number of its next sequential child.
    Sequence,
    /// The version of its data or of its ACL, whichever is higher.
    Version,
}

impl OutlierKind {
    /// All kinds, in the order of their discriminants.
    pub const ALL: [Self; 4] = [Self::ChildList, Self::Data, Self::Sequence, Self::Version];

    /// Returns the value of this quantity for a node. Counters are read as unsigned, so a counter
    /// that has overflowed gives 2^31 or more.
    pub fn of(self, node: Node<'_>) -> u64 {
        match self {
            Self::ChildList => (node.child_list_bytes() + CHILD_LIST_OVERHEAD_BYTES) as u64,
            Self::Data => node.data().map_or(0, <[u8]>::len) as u64,
            Self::Sequence => counter_value(node.cversion()).into(),
            Self::Version => {
                let stat = node.persisted();
                counter_value(stat.version).max(counter_value(stat.aversion)).into()
            }
        }
    }
}

/// Reads a counter as unsigned, so that an overflowed counter is larger than any other. The
/// exception is -1, which counts as 0: `/zookeeper/config` has that version without an overflow.
#[inline]
fn counter_value(counter: i32) -> u32 {
    if counter == -1 { 0 } else { counter.cast_unsigned() }
}

/// Returns whether a counter is about to overflow, or has overflowed.
#[inline]
pub(crate) fn is_near_overflow(counter: i32) -> bool {
    counter.cast_unsigned() >= NEAR_OVERFLOW && counter != -1
}

/// The recorded slots of one [`OutlierKind`].
#[derive(Debug, Default)]
pub(crate) struct OutlierSlots {
    slots: BTreeSet<u32>,
    /// The slot that was recorded last. If one node is written repeatedly, comparing with this
    /// field avoids a search in `slots` for each write.
    last: Option<u32>,
    /// How many slots could not be recorded since the last clean-up, because the set was full. It
    /// wraps to 0 at [`MAX_CANDIDATES`], which allows the next clean-up.
    refused: usize,
}

impl Tree {
    /// Records that the node in a slot has reached the threshold of a kind.
    #[inline]
    pub(crate) fn record_outlier(&mut self, kind: OutlierKind, slot: u32) {
        if self.outliers[kind as usize].last != Some(slot) {
            self.add_outlier(kind, slot);
        }
    }

    #[cold]
    fn add_outlier(&mut self, kind: OutlierKind, slot: u32) {
        let mut candidates = std::mem::take(&mut self.outliers[kind as usize]);
        if candidates.slots.len() >= MAX_CANDIDATES {
            // The set is full, so remove the slots that are no longer outliers. This clean-up
            // visits every recorded slot. If it frees nothing, it is therefore repeated only after
            // `MAX_CANDIDATES` more refusals.
            //
            // It is skipped while a snapshot is loaded: the nodes' data is not readable yet, and no
            // recorded node can have changed.
            if candidates.refused == 0 && !self.is_loading {
                candidates.slots.retain(|slot| self.outlier(kind, *slot).is_some());
                candidates.last = None;
            }
            candidates.refused = (candidates.refused + 1) % MAX_CANDIDATES;
        }

        if candidates.slots.len() < MAX_CANDIDATES {
            candidates.slots.insert(slot);
            candidates.last = Some(slot);
            candidates.refused = 0;
        }
        self.outliers[kind as usize] = candidates;
    }

    /// Returns the quantity of the node in a slot, if there is one and it reaches the threshold.
    fn outlier(&self, kind: OutlierKind, slot: u32) -> Option<u64> {
        let threshold = match kind {
            OutlierKind::ChildList => LONG_REPLY_BYTES as u64,
            OutlierKind::Data => self.options.large_data_bytes as u64,
            OutlierKind::Sequence | OutlierKind::Version => NEAR_OVERFLOW.into(),
        };

        let is_used = slot < self.slots.len() && !self.slots.get(slot).is_vacant();
        is_used.then(|| kind.of(self.node(slot))).filter(|quantity| *quantity >= threshold)
    }

    /// Returns the paths and quantities of at most `limit` nodes that are near the limit of a
    /// kind, the nearest first.
    pub fn outliers(&self, kind: OutlierKind, limit: usize) -> Vec<(String, u64)> {
        let slots = self.outliers[kind as usize].slots.iter();
        let mut found: Vec<(u32, u64)> =
            slots.filter_map(|slot| Some((*slot, self.outlier(kind, *slot)?))).collect();
        found.sort_by_key(|(_, quantity)| std::cmp::Reverse(*quantity));
        found.truncate(limit);
        found.into_iter().map(|(slot, quantity)| (self.node(slot).path(), quantity)).collect()
    }
}
