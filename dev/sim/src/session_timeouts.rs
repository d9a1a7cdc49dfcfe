//! Checks that a session lasts for its timeout after the last activity known to the leader, and not
//! much longer.
//!
//! Each member records the activity of its own clients and that in learners' reports. Time in which
//! the leader was paused does not count towards an overdue session.

use std::collections::BTreeMap;

/// The time of the last request, and the session's timeout.
#[derive(Clone, Copy, Debug)]
struct Activity {
    at_ms: u64,
    timeout_ms: u64,
}

/// A learner's report: the last activity of each session.
#[derive(Clone, Debug, Default)]
pub(crate) struct ActivityReport(BTreeMap<i64, Activity>);

/// The session activity that a member knows.
#[derive(Default)]
pub(crate) struct SessionTimeoutChecker {
    /// Activity seen here or reported by a learner.
    last_activity: ActivityReport,
    /// When sessions must have ended, in the time in which this member was not paused.
    deadlines_ms: BTreeMap<i64, u64>,
    serves_since_ms: u64,
    /// Whether this leader was about to transfer leadership when it last looked at the clock, which
    /// ends no session.
    is_transferring: bool,
    /// When it last aborted a transfer.
    transfer_aborted_ms: u64,
    /// The base of the leader's lease at its last tick, on its own clock.
    lease_base_ms: u64,
}

/// The tolerance for the drift between clocks.
fn tolerance_ms(timeout_ms: u64) -> u64 {
    timeout_ms / 1000 + 2
}

impl SessionTimeoutChecker {
    /// Begins to serve clients: all timeouts restart.
    pub(crate) fn restart(&mut self, running_ms: u64) {
        *self = Self { serves_since_ms: running_ms, ..Self::default() };
    }

    /// Notes a client's request.
    pub(crate) fn note_activity(&mut self, session: i64, at_ms: u64, timeout_ms: u64) {
        self.last_activity.0.insert(session, Activity { at_ms, timeout_ms });
    }

    /// Notes that a client has asked for its session again. A shorter timeout counts even if the
    /// client does not wait for the answer.
    pub(crate) fn note_resumption(&mut self, session: i64, timeout_ms: u64) {
        if let Some(activity) = self.last_activity.0.get_mut(&session) {
            activity.timeout_ms = activity.timeout_ms.min(timeout_ms);
        }
    }

    /// Takes what a learner reports to its leader about these sessions.
    pub(crate) fn report(&self, is_known: impl Fn(i64) -> bool) -> ActivityReport {
        ActivityReport(
            self.last_activity
                .0
                .iter()
                .filter(|(session, _)| is_known(**session))
                .map(|(session, activity)| (*session, *activity))
                .collect(),
        )
    }

    /// Takes a learner's report.
    pub(crate) fn merge_report(&mut self, report: ActivityReport) {
        for (session, activity) in report.0 {
            let known = self.last_activity.0.entry(session).or_insert(activity);
            if known.at_ms < activity.at_ms {
                *known = activity;
            }
        }
    }

    /// Notes whether this leader is about to transfer leadership.
    pub(crate) fn note_transfer(&mut self, running_ms: u64, is_transferring: bool) {
        if std::mem::replace(&mut self.is_transferring, is_transferring) && !is_transferring {
            self.transfer_aborted_ms = running_ms;
        }
    }

    /// Notes the base of this leader's lease. Returns whether it may have been without a quorum
    /// since the last call.
    ///
    /// The core reads the base only at ticks, and last saw `ticked_base_ms`. It cannot know of
    /// confirmations between two late ticks, so it must assume an outage.
    pub(crate) fn note_lease(&mut self, now_ms: u64, base_ms: u64, ticked_base_ms: u64) -> bool {
        let base_ms = base_ms.min(ticked_base_ms);
        let before_ms = std::mem::replace(&mut self.lease_base_ms, base_ms);
        now_ms.saturating_sub(before_ms.min(base_ms)) >= oxkeeper_zab::lease::MIN_RESPONSE_WINDOW_MS
    }

    /// Notes that a session may live longer.
    pub(crate) fn extend_deadline(&mut self, session: i64, running_ms: u64, timeout_ms: u64) {
        let until_ms = self.deadlines_ms.entry(session).or_default();
        *until_ms = (*until_ms).max(running_ms + timeout_ms);
    }

    /// Checks that a leader ends a silent session.
    ///
    /// # Panics
    /// When it ends too early.
    pub(crate) fn check_not_early(&self, session: i64, now_ms: u64) {
        if let Some(Activity { at_ms, timeout_ms }) = self.last_activity.0.get(&session) {
            let silent_ms = now_ms - at_ms;
            assert!(
                silent_ms + tolerance_ms(*timeout_ms) >= *timeout_ms,
                "session {session:#x} ends {silent_ms} ms after it was heard, with a timeout of \
                 {timeout_ms} ms"
            );
        }
    }

    /// Checks a session that is alive although the leader has just ended the silent ones.
    ///
    /// # Panics
    /// When it should have ended before.
    pub(crate) fn check_not_overdue(
        &self,
        session: i64,
        running_ms: u64,
        timeout_ms: u64,
        tick_ms: u64,
    ) {
        let from_first_ms = self.serves_since_ms + timeout_ms;
        let until_ms = self
            .deadlines_ms
            .get(&session)
            .map_or(from_first_ms, |until_ms| from_first_ms.max(*until_ms));
        let until_ms = until_ms.max(self.transfer_aborted_ms);
        // One tick for the bucket, and one for each rounding.
        assert!(
            running_ms <= until_ms + 3 * tick_ms + tolerance_ms(timeout_ms),
            "session {session:#x} lives {} ms longer than it should, with a timeout of \
             {timeout_ms} ms and ticks of {tick_ms} ms",
            running_ms - until_ms
        );
    }
}

#[cfg(test)]
mod tests {
    use super::SessionTimeoutChecker;

    /// A quorum confirms the leader at 946, 1939 and 2782 ms, so its lease never lapses. Returns
    /// whether the checker permits a restart of the session timeouts at the end.
    fn permits_restart(ticks_after_second_confirmation: bool) -> bool {
        let mut checker = SessionTimeoutChecker { lease_base_ms: 933, ..Default::default() };
        assert!(!checker.note_lease(1939, 946, 946));
        let ticked_base_ms = if ticks_after_second_confirmation { 1939 } else { 946 };
        assert!(!checker.note_lease(1950, 1939, ticked_base_ms));
        checker.note_lease(2792, 2782, 2782)
    }

    #[test]
    fn session_timeouts_may_restart_if_late_ticks_miss_a_lease_renewal() {
        assert!(permits_restart(false));
    }

    #[test]
    fn session_timeouts_must_not_restart_if_ticks_see_every_lease_renewal() {
        assert!(!permits_restart(true));
    }
}
