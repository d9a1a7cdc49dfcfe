//! Detects process pauses and stalled writes for the health checks. The maintenance thread samples
//! both at least five times a second, which keeps this bookkeeping off the write path.

use oxkeeper_base::unpoisoned;
use oxkeeper_monitor::health::RecentPauses;
use oxkeeper_proto::Zxid;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// A longer gap between two samples means that the process was paused.
const PAUSE_MS: u64 = 1_000;

/// Tracks when the process was last paused, for example by SIGSTOP or because its virtual machine
/// was suspended. All times are instants on the monotonic clock.
pub struct PauseTracker {
    /// When the last pause ended, or else when the server started.
    since_ms: AtomicU64,
    /// When the sampling (maintenance) thread last woke up.
    sampled_ms: AtomicU64,
    is_asleep: AtomicBool,
    recent: Mutex<RecentPauses>,
}

impl PauseTracker {
    pub(crate) fn new(now_ms: u64) -> Self {
        Self {
            since_ms: now_ms.into(),
            sampled_ms: now_ms.into(),
            is_asleep: false.into(),
            recent: Mutex::default(),
        }
    }

    /// Records that the sampling thread has woken up.
    pub fn record_wakeup(&self, now_ms: u64) {
        if self.is_late(now_ms) {
            self.since_ms.store(now_ms, Ordering::SeqCst);
        }
        self.sampled_ms.store(now_ms, Ordering::SeqCst);
        self.is_asleep.store(false, Ordering::SeqCst);
    }

    /// Records that the sampling thread is going to sleep.
    pub fn record_sleep(&self) {
        self.is_asleep.store(true, Ordering::SeqCst);
    }

    /// Records that the sampling thread has slept for `slept_ms` instead of `planned_ms`. Only
    /// oversleeping counts, so the time that a start, a reload or an fsync takes does not.
    pub fn record_oversleep(&self, now_ms: u64, slept_ms: u64, planned_ms: u64) {
        // On average, a pause begins in the middle of the planned sleep.
        unpoisoned(self.recent.lock()).record(now_ms, slept_ms.saturating_sub(planned_ms / 2));
    }

    /// Returns the pauses of the last minute.
    pub fn recent(&self) -> RecentPauses {
        unpoisoned(self.recent.lock()).clone()
    }

    /// Returns when the last pause ended. Another thread may ask before the sampling thread has
    /// woken from it, so oversleeping counts as a pause. Being late while awake does not: the
    /// thread is then blocked on a lock or on logging, and that stall must be reported.
    pub fn since_ms(&self, now_ms: u64) -> u64 {
        if self.is_asleep.load(Ordering::SeqCst) && self.is_late(now_ms) {
            now_ms
        } else {
            self.since_ms.load(Ordering::SeqCst)
        }
    }

    fn is_late(&self, now_ms: u64) -> bool {
        now_ms > self.sampled_ms.load(Ordering::SeqCst) + PAUSE_MS
    }
}

/// Commit progress at the last sample.
#[derive(Default)]
pub(super) struct CommitProgress {
    /// The last committed zxid.
    last: Zxid,
    /// When `last` was first seen.
    advanced_ms: u64,
    /// When an uncommitted proposal was first seen after that commit; `None` if there is none.
    proposed_ms: Option<u64>,
}

impl CommitProgress {
    /// Returns since when a proposal or a request has waited while nothing was committed.
    /// `requested_ms` is when the oldest request without an answer arrived.
    pub(super) fn sample(
        &mut self,
        now_ms: u64,
        committed: Zxid,
        has_proposals: bool,
        requested_ms: Option<u64>,
    ) -> Option<u64> {
        if committed != self.last {
            *self = Self { last: committed, advanced_ms: now_ms, proposed_ms: None };
        }
        self.proposed_ms = has_proposals.then(|| self.proposed_ms.unwrap_or(now_ms));
        // Each commit is progress, so a request counts as stalled only from the last commit on.
        let requested_ms = requested_ms.map(|requested_ms| requested_ms.max(self.advanced_ms));
        self.proposed_ms.into_iter().chain(requested_ms).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn late_wakeup_counts_as_a_process_pause_but_a_blocked_thread_does_not() {
        let pause_tracker = PauseTracker::new(100);
        assert_eq!(pause_tracker.since_ms(9_000), 100);
        pause_tracker.record_sleep();
        assert_eq!((pause_tracker.since_ms(1_100), pause_tracker.since_ms(9_000)), (100, 9_000));
        pause_tracker.record_wakeup(9_001);
        pause_tracker.record_wakeup(9_051);
        assert_eq!(pause_tracker.since_ms(9_060), 9_001);
    }

    #[test]
    fn each_commit_resets_the_write_stall_timer() {
        let mut commits = CommitProgress::default();
        for (now_ms, committed, has_proposals, requested_ms, expected) in [
            (10, 1, false, None, None),
            (20, 1, true, None, Some(20)),
            (30, 1, true, Some(25), Some(20)),
            (40, 2, true, Some(25), Some(40)),
            (50, 2, false, None, None),
            (60, 2, false, Some(55), Some(55)),
        ] {
            let since_ms = commits.sample(now_ms, Zxid(committed), has_proposals, requested_ms);
            assert_eq!(since_ms, expected, "at {now_ms}");
        }
    }
}
