//! Detects that the process was paused, for example by SIGSTOP or CPU starvation. The server could
//! not receive pings during the pause, so that time must not count towards session or quorum
//! timeouts.

use oxkeeper_replica::core::Input;
use std::sync::atomic::{AtomicU64, Ordering};

/// A pause detector for a thread that enforces timeouts.
pub struct PauseDetector {
    /// The monotonic instant of the last tick, at which the process was known to be running.
    last_ms: u64,
    /// The longest duration between two ticks that does not count as a pause.
    max_gap_ms: u64,
}

impl PauseDetector {
    /// The thread must call [`Self::tick`] at least every `interval_ms`. A call that is late by
    /// more than half of `tick_ms`, the configured tickTime, counts as a pause.
    pub fn new(now_ms: u64, interval_ms: u64, tick_ms: u64) -> Self {
        Self { last_ms: now_ms, max_gap_ms: interval_ms + tick_ms / 2 }
    }

    /// Returns the input for the core if the process was paused. The core must handle it before
    /// any other.
    pub fn tick(&mut self, now_ms: u64) -> Option<Input> {
        let since_ms = std::mem::replace(&mut self.last_ms, now_ms);
        (now_ms.saturating_sub(since_ms) > self.max_gap_ms).then_some(Input::Stalled { since_ms })
    }

    /// Counts a tick that another thread has made while this one slept. Call before [`Self::tick`].
    pub fn include(&mut self, ticks: &DelegatedTicks) {
        self.last_ms = self.last_ms.max(ticks.last_ms.load(Ordering::Relaxed));
    }
}

/// Lets one thread tick for another, which then need not wake up only to detect pauses.
#[derive(Default)]
pub struct DelegatedTicks {
    /// The monotonic instant up to which ticks are accepted; 0 while the sleeping thread is awake.
    until_ms: AtomicU64,
    /// The monotonic instant of the last accepted tick.
    last_ms: AtomicU64,
}

impl DelegatedTicks {
    /// Accepts ticks from the other thread until `until_ms`, the planned end of this thread's
    /// sleep. A later tick is ignored, because it would hide that the process was paused, or that
    /// the sleeping thread did not get a CPU in time.
    pub fn accept_until(&self, until_ms: u64) {
        self.until_ms.store(until_ms, Ordering::Relaxed);
    }

    #[inline]
    pub fn tick(&self, now_ms: u64) {
        if now_ms <= self.until_ms.load(Ordering::Relaxed) {
            self.last_ms.store(now_ms, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delegated_ticks_count_only_during_the_planned_sleep() {
        let mut pause_detector = PauseDetector::new(1_000, 50, 2_000);
        let ticks = DelegatedTicks::default();
        ticks.accept_until(1_100);
        ticks.tick(1_070);
        ticks.tick(5_000);

        pause_detector.include(&ticks);
        assert!(matches!(pause_detector.tick(5_001), Some(Input::Stalled { since_ms: 1_070 })));
        pause_detector.include(&ticks);
        assert!(pause_detector.tick(5_101).is_none());
    }

    #[test]
    fn only_a_late_tick_is_reported_as_a_process_pause() {
        let mut pause_detector = PauseDetector::new(1_000, 50, 2_000);
        assert!(pause_detector.tick(2_050).is_none());
        assert!(matches!(pause_detector.tick(3_101), Some(Input::Stalled { since_ms: 2_050 })));
        assert!(pause_detector.tick(3_150).is_none());
    }
}
