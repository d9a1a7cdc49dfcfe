//! Measures in PING rounds for how long a log or a transfer has made no progress.

use crate::timers::stall_threshold_ms;
use oxkeeper_proto::Zxid;

/// Counts the rounds for which work has waited at one position.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct StallCounter {
    /// The position at the last round; `None` if no work was waiting.
    position: Option<Zxid>,
    /// For how many consecutive rounds the position has not changed.
    pub rounds: u64,
    /// Whether a catch-up or a large packet has ever advanced on this learner's link.
    pub has_transfer_advanced: bool,
}

impl StallCounter {
    /// Records how far the work is; `None` if there is none.
    pub(crate) fn observe(&mut self, position: Option<Zxid>) {
        let is_unchanged = position.is_some() && position == self.position;
        self.rounds = if is_unchanged { self.rounds + 1 } else { 0 };
        self.position = position;
    }

    pub(crate) fn reset(&mut self) {
        self.observe(None);
    }

    /// Returns the duration of the stall. A PING round takes half a tick.
    pub(crate) fn duration_ms(self, tick_ms: u64) -> u64 {
        self.rounds * tick_ms / 2
    }

    pub(crate) fn is_stall(self, tick_ms: u64) -> bool {
        self.duration_ms(tick_ms) >= stall_threshold_ms(tick_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_pending_work_without_progress_counts_as_stalled() {
        for (positions, tick_ms, is_stall) in [
            (&[None, None, None, None][..], 2000, false),
            (&[Some(1), Some(2), Some(3), Some(4)], 2000, false),
            (&[Some(1), Some(1)], 2000, false),
            (&[Some(1), Some(1), Some(1)], 2000, true),
            (&[Some(1), Some(1), Some(1), None], 2000, false),
            (&[Some(1), Some(1), Some(1), Some(2)], 2000, false),
            (&[Some(1); 4], 500, false),
            (&[Some(1); 5], 500, true),
        ] {
            let mut counter = StallCounter::default();
            for position in positions {
                counter.observe(position.map(Zxid));
            }
            assert_eq!(counter.is_stall(tick_ms), is_stall, "{positions:?} {tick_ms}");
        }
    }
}
