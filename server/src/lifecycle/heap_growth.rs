//! Decides when to trim the heap because the process has grown more than its tree.
//!
//! glibc reuses freed memory only within its arena. A large value that one thread has loaded and
//! another rewrites therefore leaves a hole. A trim locks the arena for a time that grows with the
//! memory that it returns, so trims come early and return little each.

/// Growth that causes no trim. Each trim visits all holes, so a fraction of the tree bounds the
/// number of trims while a large one is rewritten.
const MIN_TOLERANCE_BYTES: u64 = 4 << 20;
const TOLERANCE_DIVISOR: u64 = 32;
/// Buffers that a steady load allocates again would be trimmed forever. So each trim raises the
/// tolerance by a step, which wears off in this time.
const STEP_BYTES: u64 = 1 << 20;
const STEP_MS: u64 = 10_000;
/// Memory that is in use during a trim may be freed later, which the process's size does not show.
/// One more trim therefore follows after this time.
const FOLLOW_UP_MS: u64 = 3000;

/// Tracks the *overhead*: resident memory less the estimated size of the tree.
#[derive(Default)]
pub struct HeapGrowth {
    /// The lowest overhead since the last trim.
    base_bytes: Option<i64>,
    grown_bytes: u64,
    /// When all steps have worn off.
    raised_until_ms: u64,
    follow_up_ms: Option<u64>,
}

impl HeapGrowth {
    pub fn record(&mut self, overhead_bytes: i64) {
        let base_bytes = self.base_bytes.map_or(overhead_bytes, |base| base.min(overhead_bytes));
        self.base_bytes = Some(base_bytes);
        self.grown_bytes = overhead_bytes.abs_diff(base_bytes);
    }

    /// Returns whether to trim now. The caller then records the new overhead.
    pub fn poll(&mut self, now_ms: u64, tree_bytes: u64, is_snapshotting: bool) -> bool {
        let steps = self.raised_until_ms.saturating_sub(now_ms).div_ceil(STEP_MS);
        let tolerance_bytes = MIN_TOLERANCE_BYTES + steps * STEP_BYTES;
        if self.grown_bytes > tolerance_bytes.max(tree_bytes / TOLERANCE_DIVISOR) {
            self.raised_until_ms = self.raised_until_ms.max(now_ms) + STEP_MS;
            self.follow_up_ms = Some(now_ms + FOLLOW_UP_MS);
        } else if is_snapshotting || self.follow_up_ms.take_if(|at_ms| *at_ms <= now_ms).is_none() {
            // A snapshot holds the old values until it is finished.
            return false;
        }

        self.base_bytes = None;
        self.grown_bytes = 0;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the time and the returned MiB of each trim in ten minutes. Every 100 ms, `load` gets
    /// the time and the free MiB, and returns the new amount.
    fn trims(snapshot_until_ms: u64, load: impl Fn(u64, i64) -> i64) -> Vec<(u64, i64)> {
        let mut growth = HeapGrowth::default();
        growth.record(0);

        let mut trims = Vec::new();
        let mut free_mib = 0;
        for now_ms in (0..600_000).step_by(100) {
            free_mib = load(now_ms, free_mib);
            growth.record(free_mib << 20);
            if growth.poll(now_ms, 200 << 20, now_ms < snapshot_until_ms) {
                trims.push((now_ms, std::mem::take(&mut free_mib)));
                growth.record(0);
            }
        }
        trims
    }

    #[test]
    fn a_process_that_does_not_grow_is_not_trimmed() {
        assert_eq!(trims(0, |_, _| 4), []);
    }

    #[test]
    fn rewritten_values_are_returned_completely_in_small_parts() {
        let trims = trims(0, |now_ms, free_mib| free_mib + if now_ms < 20_000 { 2 } else { 0 });
        assert_eq!(trims.iter().map(|(_, mib)| mib).sum::<i64>(), 400);
        assert!(trims.iter().all(|&(at_ms, mib)| at_ms <= 23_000 && mib <= 32), "{trims:?}");
    }

    #[test]
    fn the_last_trim_waits_for_a_snapshot() {
        let load = |now_ms, _| if now_ms == 0 { 10 } else { 0 };
        assert_eq!(trims(20_000, load), [(0, 10), (20_000, 0)]);
    }

    #[test]
    fn the_buffers_of_a_steady_load_are_rarely_trimmed() {
        let trims = trims(0, |_, _| 20);
        assert_eq!(trims.iter().filter(|(at_ms, _)| *at_ms >= 540_000).count(), 12);
    }
}
