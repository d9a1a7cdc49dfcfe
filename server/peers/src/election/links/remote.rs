//! What this server remembers about another one between connections: the notification to send, and
//! when to dial it again.

use super::idle_dials::IdleDials;
use crate::timers::{MAX_AUTH_BACKOFF_MS, STALE_NOTIFICATION_MS, UNREACHABLE_WARNING_INTERVAL_MS};
use bytes::Bytes;
use oxkeeper_net::mio::Token;
use oxkeeper_zab::HostPort;

/// The state of the election connection to one other server. Its `_ms` fields are instants on the
/// monotonic clock.
#[derive(Default)]
pub(super) struct Remote {
    /// The newest notification that has not been sent to the server yet.
    pub queued: Option<Notification>,
    /// The notification that was sent last. It is sent again on a new connection.
    pub last_sent: Option<Notification>,
    /// The one open connection.
    pub link: Option<Token>,
    /// When to dial the server again; `None` if no attempt is scheduled.
    pub redial_at_ms: Option<u64>,
    pub idle_dials: IdleDials,
    /// When a heartbeat or an RPC may cause the next dial.
    pub on_demand_dial_ms: u64,
    /// No connection attempt is made before this time, while waiting for the server to connect back
    /// or after an authentication failure.
    pub backoff_until_ms: u64,
    /// The number of consecutive authentication failures, each of which doubles the backoff.
    /// Waiting for a server to connect back over TLS or SASL also counts until it has done so,
    /// because its authentication may be what fails.
    refusals: u32,
    /// When the server was last logged as unreachable; `None` if it has not been since it last
    /// connected.
    pub warned_at_ms: Option<u64>,
    /// The addresses in its initial message.
    pub announced: Vec<HostPort>,
    /// Since the last dial has ended, the server has asked this one to connect back, or this one
    /// had a notification for it while serving. Heartbeats and RPCs do not count.
    pub is_dial_needed: bool,
    /// The server got an initial message without our address and has not connected back, so the
    /// next message includes the address.
    pub may_need_address: bool,
}

#[derive(Clone)]
pub(super) struct Notification {
    pub bytes: Bytes,
    /// When it was queued, or sent.
    pub at_ms: u64,
}

impl Remote {
    /// Queues the last notification again unless there is a newer one. It may have been lost with
    /// its connection.
    pub(super) fn requeue_last_sent(&mut self) {
        if self.queued.is_none() {
            self.queued = self.last_sent.clone();
        }
    }

    /// Returns whether to log that the server is unreachable, and records the time if so.
    /// Heartbeats and RPCs dial a stopped server indefinitely, so the warning is repeated only
    /// while a recent notification is queued for it.
    pub(super) fn allows_warning(&mut self, now_ms: u64) -> bool {
        let is_needed = self.has_recent_notification(now_ms);
        let is_due = |at_ms| is_needed && at_ms + UNREACHABLE_WARNING_INTERVAL_MS <= now_ms;
        let is_allowed = self.warned_at_ms.is_none_or(is_due);
        if is_allowed {
            self.warned_at_ms = Some(now_ms);
        }
        is_allowed
    }

    /// Schedules the next attempt with exponential backoff. The pause is `first_ms`, doubled for
    /// each earlier failure.
    pub(super) fn back_off(&mut self, first_ms: u64, now_ms: u64) {
        let pause_ms = first_ms.saturating_mul(1 << self.refusals.min(16)).min(MAX_AUTH_BACKOFF_MS);
        self.refusals = self.refusals.saturating_add(1);
        self.pause(pause_ms, now_ms);
    }

    /// Prevents dials for a time, and schedules one after it if an election needs the server.
    pub(super) fn pause(&mut self, pause_ms: u64, now_ms: u64) {
        self.backoff_until_ms = now_ms.saturating_add(pause_ms);
        self.redial_at_ms = self.has_recent_notification(now_ms).then_some(self.backoff_until_ms);
    }

    fn has_recent_notification(&self, now_ms: u64) -> bool {
        self.queued.as_ref().is_some_and(|it| now_ms < it.at_ms + STALE_NOTIFICATION_MS)
    }

    pub(super) fn reset_backoff(&mut self) {
        self.refusals = 0;
        self.backoff_until_ms = 0;
        self.idle_dials = IdleDials::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn remote_with_vote(queued_ms: u64) -> Remote {
        let queued = Notification { bytes: Bytes::new(), at_ms: queued_ms };
        Remote { queued: Some(queued), ..Remote::default() }
    }

    #[test]
    fn backoff_doubles_up_to_a_minute_until_it_is_reset() {
        let mut remote = remote_with_vote(0);
        for expected_ms in [10_000, 20_000, 40_000, 60_000, 60_000] {
            remote.back_off(10_000, 0);
            assert_eq!(remote.backoff_until_ms, expected_ms);
            assert_eq!(remote.redial_at_ms, Some(expected_ms));
        }

        remote.reset_backoff();
        remote.back_off(10_000, 5);
        assert_eq!(remote.backoff_until_ms, 10_005);
    }

    #[test]
    fn server_is_not_redialled_without_a_recent_notification() {
        for mut remote in [Remote::default(), remote_with_vote(0)] {
            remote.back_off(250, STALE_NOTIFICATION_MS);
            assert_eq!(remote.redial_at_ms, None);
        }
    }

    #[test]
    fn warning_is_repeated_only_while_an_election_needs_the_server() {
        let times_ms = [0, 9_999, 10_000, 119_999, 130_000];
        let mut needed = remote_with_vote(0);
        let warnings = times_ms.map(|now_ms| needed.allows_warning(now_ms));
        assert_eq!(warnings, [true, false, true, true, false]);

        let mut only_probed = Remote::default();
        let warnings = times_ms.map(|now_ms| only_probed.allows_warning(now_ms));
        assert_eq!(warnings, [true, false, false, false, false]);
    }
}
