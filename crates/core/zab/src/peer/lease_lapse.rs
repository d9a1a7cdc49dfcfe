//! Measures how long a synchronised server has lacked a lease, for the health checks. The protocol
//! does not depend on it.

use super::Peer;
use crate::lease::response_window_ms;
use crate::timers::MIN_RESPONSE_WINDOW_MS;

/// Tracks since when the lease has been stale. The state outlasts the role, so that a server which
/// rejoins again and again without a lease is reported.
#[derive(Default)]
pub(super) struct LeaseLapse {
    /// When the server first had a role but a stale lease.
    since_ms: Option<u64>,
}

impl Peer {
    /// Returns since when the lease has been stale, if that is at least `syncLimit` ago and the
    /// server refuses all clients only for this reason.
    pub fn lease_lapsed_since_ms(&self, now_ms: u64) -> Option<u64> {
        let since_ms = self.lease_lapse.since_ms?;
        let is_overdue = now_ms >= since_ms + self.sync_limit_ms();
        let window_ms = response_window_ms(self.shared.options.max_session_ms);
        let refuses_all = self.lease_age_ms(now_ms) >= window_ms;
        (self.is_serving() && is_overdue && refuses_all).then_some(since_ms)
    }

    /// Records when the lease becomes stale or fresh. Call on every tick.
    pub(super) fn update_lease_lapse(&mut self, now_ms: u64) {
        if self.is_standalone() || self.lease_age_ms(now_ms) < MIN_RESPONSE_WINDOW_MS {
            self.lease_lapse.since_ms = None;
        } else if self.is_serving() {
            self.lease_lapse.since_ms.get_or_insert(now_ms);
        }
    }

    fn lease_age_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.lease_base_ms())
    }
}
