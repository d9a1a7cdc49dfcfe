//! Heartbeats: keeps the core informed which sessions are active, without a message for every
//! request.
//!
//! Sessions expire in buckets of one tick, so the core needs one [`Input::Touch`] for each bucket.
//! On a learner, the front also sends one after each report to the leader. The leader's buckets are
//! not aligned with the learner's, so each report must name every session that was active since the
//! previous one.

use super::Front;
use crate::core::Input;
use crate::core::sessions::deadline;
use crate::wire::request::Now;

/// The last touch of a session.
#[derive(Default)]
pub(super) struct LastTouch {
    /// Another touch before this time would not change the session's bucket, in monotonic
    /// milliseconds.
    pub valid_until_ms: u64,
    /// The number of session reports that had been sent to the leader at the time of the touch. If
    /// the count has changed since, the session must be touched again to appear in the next report.
    pub reports: u32,
}

impl Front {
    /// Keeps a session alive because bytes have arrived that cannot be read yet.
    pub fn record_unread_input(&mut self, now: Now, slot: u32) {
        self.flow.received(now.mono_ms, slot);
        self.presume_alive(now, slot);
    }

    /// Keeps a session alive without a heartbeat from its client.
    pub fn presume_alive(&mut self, now: Now, slot: u32) {
        if self.is_open(slot) {
            self.touch(now, slot);
        }
    }

    /// Keeps the session of a connection alive.
    #[inline]
    pub(super) fn touch(&mut self, now: Now, slot: u32) {
        let connection = &mut self.connections[slot as usize];
        let reports = self.options.reports.count();
        if now.mono_ms < connection.last_touch.valid_until_ms
            && connection.last_touch.reports == reports
        {
            return;
        }

        // The session now expires at `bucket_ms`. A touch before `bucket_ms` minus the timeout
        // would yield the same deadline, so it can be skipped.
        let bucket_ms = deadline(self.options.tick_ms, now.mono_ms, connection.timeout_ms);
        let valid_until_ms =
            bucket_ms.saturating_sub(u64::try_from(connection.timeout_ms).unwrap_or(0));
        connection.last_touch = LastTouch { valid_until_ms, reports };
        self.submissions
            .push(Input::Touch { session: connection.session, timeout_ms: connection.timeout_ms });
    }
}
