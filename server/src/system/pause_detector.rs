//! Detects that the process was paused, for example by SIGSTOP or CPU starvation. The server could
//! not receive pings during the pause, so that time must not count towards session or quorum
//! timeouts.

use oxkeeper_replica::core::Input;

/// A pause detector for a thread that enforces timeouts.
pub struct PauseDetector {
    last_ms: u64,
    max_gap_ms: u64,
}

impl PauseDetector {
    /// The thread calls [`Self::tick`] at least every `interval_ms`. A delay of half a tick counts
    /// as a suspension.
    pub fn new(now_ms: u64, interval_ms: u64, tick_ms: u64) -> Self {
        Self { last_ms: now_ms, max_gap_ms: interval_ms + tick_ms / 2 }
    }

    /// Returns the input for the core if the process was suspended. The core must handle it before
    /// any other.
    pub fn tick(&mut self, now_ms: u64) -> Option<Input> {
        let since_ms = std::mem::replace(&mut self.last_ms, now_ms);
        (now_ms.saturating_sub(since_ms) > self.max_gap_ms).then_some(Input::Stalled { since_ms })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_late_tick_is_reported_as_a_process_pause() {
        let mut pause_detector = PauseDetector::new(1_000, 50, 2_000);
        assert!(pause_detector.tick(2_050).is_none());
        assert!(matches!(pause_detector.tick(3_101), Some(Input::Stalled { since_ms: 2_050 })));
        assert!(pause_detector.tick(3_150).is_none());
    }
}
