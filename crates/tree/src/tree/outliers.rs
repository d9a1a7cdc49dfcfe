//! Tracks znodes that approach a limit, so that health checks can warn without walking the tree.
//!
//! Each write compares its new value with a threshold, and records the znode's slot if that is
//! reached. Entries are not updated when a znode shrinks or is deleted; readers recheck each slot.
//! This is not replicated state.

use crate::options::LONG_REPLY_BYTES;
use crate::tree::Tree;
use crate::tree::node::Node;
use std::collections::BTreeSet;

/// The rest of a reply that lists children: its header, their number, and a Stat.
pub(crate) const CHILD_LIST_OVERHEAD_BYTES: usize = 16 + 4 + 68;
/// 90 % of the range of a counter.
const NEAR_OVERFLOW: u32 = (1 << 31) / 10 * 9;
/// Bound on the noted nodes of each measure.
const MAX_CANDIDATES: usize = 1024;

/// A quantity of a node that has a limit.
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
    /// Every one.
    pub const ALL: [Self; 4] = [Self::ChildList, Self::Data, Self::Sequence, Self::Version];

    /// Returns the quantity. A counter that has overflowed is 2^31 or more.
    pub fn of(self, node: Node<'_>) -> u64 {
        match self {
            Self::ChildList => (node.child_list_bytes() + CHILD_LIST_OVERHEAD_BYTES) as u64,
            Self::Data => node.data().map_or(0, <[u8]>::len) as u64,
            Self::Sequence => count(node.cversion()).into(),
            Self::Version => {
                let stat = node.persisted();
                count(stat.version).max(count(stat.aversion)).into()
            }
        }
    }
}

/// Returns how far a counter has counted. -1 is the version of `/zookeeper/config`.
#[inline]
fn count(counter: i32) -> u32 {
    if counter == -1 { 0 } else { counter.cast_unsigned() }
}

/// Returns whether a counter is near its end, or has passed it.
#[inline]
pub(crate) fn is_near_overflow(counter: i32) -> bool {
    counter.cast_unsigned() >= NEAR_OVERFLOW && counter != -1
}

/// The noted slots of one measure.
#[derive(Debug, Default)]
pub(crate) struct OutlierSlots {
    slots: BTreeSet<u32>,
    /// The slot that was noted last. It saves the search while one node is written again and again.
    last: Option<u32>,
    /// Slots that were not noted since the last clean-up, because there was no room.
    refused: usize,
}

impl Tree {
    /// Notes that the node in a slot has reached the bound of a measure.
    #[inline]
    pub(crate) fn record_outlier(&mut self, measure: OutlierKind, slot: u32) {
        if self.outliers[measure as usize].last != Some(slot) {
            self.add_outlier(measure, slot);
        }
    }

    #[cold]
    fn add_outlier(&mut self, measure: OutlierKind, slot: u32) {
        let mut candidates = std::mem::take(&mut self.outliers[measure as usize]);
        if candidates.slots.len() >= MAX_CANDIDATES {
            // A clean-up that finds nothing is repeated only after as many notes as it has cost.
            // While a snapshot is loaded, no data can be read yet, and nothing is outdated.
            if candidates.refused == 0 && !self.is_loading {
                candidates.slots.retain(|slot| self.outlier(measure, *slot).is_some());
                candidates.last = None;
            }
            candidates.refused = (candidates.refused + 1) % MAX_CANDIDATES;
        }
        if candidates.slots.len() < MAX_CANDIDATES {
            candidates.slots.insert(slot);
            (candidates.last, candidates.refused) = (Some(slot), 0);
        }
        self.outliers[measure as usize] = candidates;
    }

    /// Returns the quantity of the node in a slot, if there is one and it reaches the bound.
    fn outlier(&self, measure: OutlierKind, slot: u32) -> Option<u64> {
        let bound = match measure {
            OutlierKind::ChildList => LONG_REPLY_BYTES as u64,
            OutlierKind::Data => self.options.large_data_bytes as u64,
            OutlierKind::Sequence | OutlierKind::Version => NEAR_OVERFLOW.into(),
        };
        let is_used = slot < self.slots.len() && !self.slots.get(slot).is_vacant();
        is_used.then(|| measure.of(self.node(slot))).filter(|quantity| *quantity >= bound)
    }

    /// Returns the paths and quantities of at most `limit` nodes that are near the limit of a
    /// measure, the nearest first.
    pub fn outliers(&self, measure: OutlierKind, limit: usize) -> Vec<(String, u64)> {
        let slots = self.outliers[measure as usize].slots.iter();
        let mut found: Vec<(u32, u64)> =
            slots.filter_map(|slot| Some((*slot, self.outlier(measure, *slot)?))).collect();
        found.sort_by_key(|(_, quantity)| std::cmp::Reverse(*quantity));
        let path = |slot| Some(self.path_of(slot)).filter(|path| !path.is_empty());
        let named = |(slot, quantity)| (path(slot).unwrap_or_else(|| "/".to_owned()), quantity);
        found.into_iter().take(limit).map(named).collect()
    }
}
