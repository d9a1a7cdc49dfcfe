//! Returns free heap memory to the operating system, which the allocator would otherwise retain.
//! This runs after the tree or the number of sessions has shrunk substantially, and after startup
//! or a sync with the leader.
//!
//! To *trim* is to return that memory. Before each trim, the tree is *shrunk*: its spare capacity
//! is released in small steps.

use crate::lifecycle::free_memory::tree_bytes;
use oxkeeper_server_node::dispatch::dispatcher::Dispatcher;
use oxkeeper_server_runtime::system::clock;
use oxkeeper_tree::ShrinkCursor;

/// Interval between checks of the tree's size.
const INTERVAL_MS: u64 = 1000;
/// A trim requires that the tree is smaller than its peak by at least this many bytes.
const MIN_LOSS_BYTES: u64 = 4 << 20;
/// A trim also requires that the tree is smaller than its peak by at least the peak divided by this
/// number.
const MIN_LOSS_DIVISOR: u64 = 8;
/// After a trim, the next check waits at least this many times as long as the trim took. A trim
/// locks the allocator, so this limits the share of time for which it can block other threads.
const TRIM_PAUSE_FACTOR: u64 = 20;

pub(super) struct MemoryTrimmer {
    was_serving: bool,
    next_check_ms: u64,
    /// The peak size since the last trim. `None` forces a trim.
    peak_bytes: Option<u64>,
    /// Where the compaction of the tree continues; `None` if none is in progress.
    shrinking: Option<ShrinkCursor>,
    /// A snapshot was being written at the last trim. It keeps copies of the deleted znodes until
    /// it is finished, so another trim follows then.
    trims_after_snapshot: bool,
}

impl MemoryTrimmer {
    pub(super) fn new() -> Self {
        Self {
            was_serving: false,
            next_check_ms: 0,
            peak_bytes: Some(0),
            shrinking: None,
            trims_after_snapshot: false,
        }
    }

    /// Takes a step if one is due. Returns whether another one follows at once.
    pub(super) fn run(&mut self, dispatcher: &Dispatcher, now_ms: u64) -> bool {
        let is_serving = dispatcher.services.status.get().is_serving();
        if is_serving && !self.was_serving {
            // Force a trim after one interval, by which time the transactions of the replay or the
            // synchronisation have been applied.
            self.next_check_ms = now_ms + INTERVAL_MS;
            self.peak_bytes = None;
        }
        self.was_serving = is_serving;

        if let Some(cursor) = self.shrinking {
            self.shrinking = dispatcher.tree_for_writing().shrink(cursor);
            if self.shrinking.is_none() {
                self.trim(dispatcher);
            }
        } else {
            self.check_size(dispatcher, now_ms);
        }
        self.shrinking.is_some()
    }

    /// Tracks the peak size of the tree, and starts shrinking it if enough has been deleted.
    fn check_size(&mut self, dispatcher: &Dispatcher, now_ms: u64) {
        let tree = dispatcher.tree();
        let bytes = tree_bytes(&tree);
        let has_view = tree.has_view();
        drop(tree);

        if self.trims_after_snapshot && !has_view {
            self.trims_after_snapshot = false;
            self.peak_bytes = None;
            self.next_check_ms = self.next_check_ms.max(now_ms + INTERVAL_MS);
        }
        self.peak_bytes = self.peak_bytes.map(|peak| peak.max(bytes));
        if now_ms < self.next_check_ms {
            return;
        }

        self.next_check_ms = now_ms + INTERVAL_MS;
        let has_shrunk = |peak| peak - bytes >= MIN_LOSS_BYTES.max(peak / MIN_LOSS_DIVISOR);
        if self.peak_bytes.is_none_or(has_shrunk) {
            self.peak_bytes = Some(bytes);
            self.shrinking = Some(ShrinkCursor::FIRST);
            self.trims_after_snapshot = has_view;
        }
    }

    fn trim(&mut self, dispatcher: &Dispatcher) {
        dispatcher.shrink_queues();
        let start_ms = clock::now_ms();
        oxkeeper_kernel::return_freed_memory();
        let now_ms = clock::now_ms();
        self.next_check_ms = now_ms + INTERVAL_MS.max((now_ms - start_ms) * TRIM_PAUSE_FACTOR);
    }
}
