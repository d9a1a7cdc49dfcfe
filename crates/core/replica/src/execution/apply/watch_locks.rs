//! Locks the watch tables while a batch of commits is applied. Each front (one per I/O thread) has
//! its own table, which is locked only if the batch may trigger one of its watches.

use crate::execution::inbox::{FrontShared, WatchesGuard};
use oxkeeper_tree::Change;
use oxkeeper_tree::watches::{WatchIndex, Watches};
use std::sync::Arc;

/// The watch tables of all fronts. Sets of fronts are bit masks.
pub(super) struct WatchLocks<'a> {
    shared: &'a [Arc<FrontShared>],
    /// Maps watched paths to fronts. Without it, a change is looked up in every active front.
    index: Option<&'a WatchIndex>,
    /// The fronts that may have watches.
    active: u64,
    /// The fronts whose watch tables are locked.
    locked: u64,
    /// One guard for each locked front, sorted by front index.
    guards: Vec<WatchesGuard<'a>>,
}

impl<'a> WatchLocks<'a> {
    #[inline]
    pub(super) fn new(shared: &'a [Arc<FrontShared>]) -> Self {
        let index = shared.first().and_then(|front| front.index());
        let active = match index {
            Some(index) => index.watching_fronts(),
            // Without an index, ask each front. Bit `i` of the result is set if front `i` has
            // watches.
            None => shared.iter().rfold(0, |set, front| set << 1 | u64::from(front.is_watched())),
        };
        Self { shared, index, active, locked: 0, guards: Vec::new() }
    }

    /// Returns whether no front has any watch.
    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.active == 0
    }

    /// Returns the fronts that may have events for a change.
    pub(super) fn fronts_for(&self, change: &Change<'_>) -> u64 {
        self.index.map_or(self.active, |index| index.fronts_for(change))
    }

    /// Records that a front has watches, which a read of this batch may have set.
    pub(super) fn activate(&mut self, front: usize) {
        self.active |= 1 << front;
    }

    /// Returns the watches of a front, which stay locked until the batch ends. `release_inbox` is
    /// called before a lock is taken, since watches precede inboxes in the lock order.
    pub(super) fn lock(&mut self, front: usize, release_inbox: impl FnOnce()) -> &mut Watches {
        let bit = 1 << front;
        // The position in `guards` is the number of locked fronts with a lower index.
        let at = (self.locked & (bit - 1)).count_ones() as usize;
        if self.locked & bit == 0 {
            release_inbox();
            self.locked |= bit;
            self.guards.insert(at, self.shared[front].watches_mut());
        }
        &mut self.guards[at]
    }
}
