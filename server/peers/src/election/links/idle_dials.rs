//! Dials disconnected voters between elections, so that health reports a repaired link.
//!
//! Heartbeats do that too, but there are none without leases or if a voter runs ZooKeeper.

use crate::timers::{IDLE_DIAL_MS, MAX_IDLE_DIAL_MS};

/// When to dial one disconnected voter.
#[derive(Default)]
pub(super) struct IdleDials {
    /// `None` until [`Self::poll`] has noticed that there is no connection.
    next_ms: Option<u64>,
    /// The dials since the voter was last connected or unreachable.
    count: u32,
}

impl IdleDials {
    pub(super) fn next_timer_ms(&self) -> Option<u64> {
        self.next_ms
    }

    /// Returns whether to dial now, and schedules the next time. No dial happens before
    /// `earliest_ms`. `is_connecting` says that the voter's host has not answered the last one.
    pub(super) fn poll(&mut self, now_ms: u64, earliest_ms: u64, is_connecting: bool) -> bool {
        let due_ms = self.next_ms.unwrap_or(now_ms + IDLE_DIAL_MS).max(earliest_ms);
        if now_ms < due_ms {
            self.next_ms = Some(due_ms);
            return false;
        }

        self.count = if is_connecting { 0 } else { self.count.saturating_add(1) };
        self.next_ms = Some(now_ms + (IDLE_DIAL_MS << self.count.min(16)).min(MAX_IDLE_DIAL_MS));
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dial_seconds(earliest_ms: u64, is_connecting: bool) -> Vec<u64> {
        let mut dials = IdleDials::default();
        (0..300).filter(|second| dials.poll(second * 1000, earliest_ms, is_connecting)).collect()
    }

    #[test]
    fn pause_doubles_up_to_a_minute() {
        let expected = [5, 15, 35, 75, 135, 195, 255];
        assert_eq!(dial_seconds(0, false), expected);
    }

    #[test]
    fn silent_host_is_dialled_every_five_seconds() {
        assert_eq!(dial_seconds(0, true).len(), 59);
    }

    #[test]
    fn backoff_after_failed_authentication_is_kept() {
        assert_eq!(dial_seconds(60_000, false)[..2], [60, 70]);
    }
}
