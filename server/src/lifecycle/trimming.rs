//! Returns free heap memory to the operating system, which the allocator would otherwise retain.
//! This runs after the tree or the number of sessions has shrunk substantially, after startup or a
//! sync with the leader, and when the process has grown more than the tree.

use crate::dispatch::dispatcher::Dispatcher;
use crate::lifecycle::free_memory::tree_bytes;
use crate::lifecycle::heap_growth::HeapGrowth;
use crate::system::clock;
use oxkeeper_proto::Zxid;
use oxkeeper_tree::ShrinkCursor;

/// Interval between checks of the tree's size.
const INTERVAL_MS: u64 = 1000;
/// Trim when the tree has shrunk by at least this many bytes and this fraction of its peak.
const MIN_LOSS_BYTES: u64 = 4 << 20;
const MIN_LOSS_DIVISOR: u64 = 8;
/// Trimming locks the allocator, so wait this multiple of its duration before the next check.
const PAUSES_PER_TRIM: u64 = 20;
/// Interval between samples of the process's size while there are writes.
const SAMPLE_INTERVAL_MS: u64 = 100;
/// While the process grows, a longer wait would make the next trim longer.
const PAUSES_PER_GROWTH_TRIM: u64 = 8;

pub struct MemoryTrimmer {
    growth: HeapGrowth,
    next_sample_ms: u64,
    sampled_zxid: Option<Zxid>,
    was_serving: bool,
    next_check_ms: u64,
    /// The peak size since the last trim. `None` forces a trim.
    peak_bytes: Option<u64>,
    shrinking: Option<ShrinkCursor>,
    /// A snapshot was being written when memory was returned. It keeps copies of the deleted znodes
    /// until it is finished.
    awaits_snapshot: bool,
}

impl MemoryTrimmer {
    pub fn new() -> Self {
        Self {
            growth: HeapGrowth::default(),
            next_sample_ms: 0,
            sampled_zxid: None,
            was_serving: false,
            next_check_ms: 0,
            peak_bytes: Some(0),
            shrinking: None,
            awaits_snapshot: false,
        }
    }

    /// Takes a step if one is due. Returns whether another one follows at once.
    pub fn run(&mut self, dispatcher: &Dispatcher, now_ms: u64) -> bool {
        let is_serving = dispatcher.services.status.get().is_serving();
        if !std::mem::replace(&mut self.was_serving, is_serving) && is_serving {
            // The transactions of a replay or a synchronisation are applied by then.
            (self.peak_bytes, self.next_check_ms) = (None, now_ms + INTERVAL_MS);
        }
        if let Some(step) = self.shrinking {
            self.shrinking = dispatcher.tree_for_writing().shrink(step);
            if self.shrinking.is_none() {
                self.trim(dispatcher);
            }
            return self.shrinking.is_some();
        }

        let tree = dispatcher.tree();
        let bytes = tree_bytes(&tree);
        let has_view = tree.has_view();
        let zxid = tree.last_zxid();
        drop(tree);

        if is_serving && now_ms >= self.next_sample_ms {
            self.trim_if_grown(now_ms, bytes, zxid, has_view);
        }

        if self.awaits_snapshot && !has_view {
            self.awaits_snapshot = false;
            (self.peak_bytes, self.next_check_ms) =
                (None, self.next_check_ms.max(now_ms + INTERVAL_MS));
        }
        self.peak_bytes = self.peak_bytes.map(|peak| peak.max(bytes));
        if now_ms >= self.next_check_ms {
            self.next_check_ms = now_ms + INTERVAL_MS;
            let has_lost = |peak| peak - bytes >= MIN_LOSS_BYTES.max(peak / MIN_LOSS_DIVISOR);
            if self.peak_bytes.is_none_or(has_lost) {
                (self.peak_bytes, self.shrinking) = (Some(bytes), Some(ShrinkCursor::FIRST));
                self.awaits_snapshot = has_view;
            }
        }
        self.shrinking.is_some()
    }

    fn trim(&mut self, dispatcher: &Dispatcher) {
        dispatcher.shrink_queues();
        self.next_check_ms = trim_heap(INTERVAL_MS, PAUSES_PER_TRIM);
        self.sampled_zxid = None;
    }

    fn trim_if_grown(&mut self, now_ms: u64, tree_bytes: u64, zxid: Zxid, has_view: bool) {
        self.next_sample_ms = now_ms + SAMPLE_INTERVAL_MS;
        // An idle server makes no system call.
        if self.sampled_zxid.replace(zxid) != Some(zxid) {
            self.sample(tree_bytes);
        }

        if self.growth.poll(now_ms, tree_bytes, has_view) {
            self.next_sample_ms = trim_heap(SAMPLE_INTERVAL_MS, PAUSES_PER_GROWTH_TRIM);
            self.sample(tree_bytes);
        }
    }

    fn sample(&mut self, tree_bytes: u64) {
        if let Some(resident_bytes) = oxkeeper_kernel::process::resident_bytes() {
            self.growth.record(resident_bytes.cast_signed() - tree_bytes.cast_signed());
        }
    }
}

/// Trims, and returns the earliest time for the next trim.
fn trim_heap(min_interval_ms: u64, pauses: u64) -> u64 {
    let start_ms = clock::now_ms();
    oxkeeper_kernel::return_freed_memory();
    let now_ms = clock::now_ms();
    now_ms + min_interval_ms.max((now_ms - start_ms) * pauses)
}
