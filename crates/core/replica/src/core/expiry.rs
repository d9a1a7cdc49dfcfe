//! Expires global sessions on the leader.
//!
//! A session must expire only because its client was silent. Expiry is therefore postponed after a
//! process pause, while heartbeats may be unread, while the leader has no quorum, and while a
//! learner's lease still allows it to serve the client.
//!
//! Sessions are closed in bounded batches (*slices*), and stay alive until their closeSession is
//! proposed. When thousands are due at once, a client that returns before its batch keeps its
//! session.
//!
//! A *report* is a learner's list of the sessions that were active since its previous report.

use super::scheduler::InFlightWindow;
use super::{Core, Role};
use crate::core::sessions::SessionTracker;
use crate::wire::request::Now;
use log::info;
use oxkeeper_proto::{SessionId, mutant};
use oxkeeper_tree::Tree;
use oxkeeper_zab::lease::MIN_RESPONSE_WINDOW_MS;
use oxkeeper_zab::{Peer, Sid};
use std::collections::VecDeque;

/// The work of expiring a session without ephemerals, in the unit "one changed znode". Most of it
/// is writing the log message.
pub(super) const EXPIRY_WORK: usize = 8;

/// The unprocessed part of a learner's report of active sessions.
struct Report {
    from: Sid,
    /// When the report arrived, in monotonic milliseconds.
    at_ms: u64,
    /// The sessions that are left to touch, each with its timeout in milliseconds.
    sessions: Vec<(SessionId, i32)>,
}

/// The leader's state for pacing and postponing session expiry.
#[derive(Default)]
pub(super) struct Expiry {
    /// Reports too long for one slice. The queue stays short: a report takes a few slices, and a
    /// learner sends two per tick.
    reports: VecDeque<Report>,
    /// The weight of the expiries that are proposed but not yet committed.
    window: InFlightWindow,
    /// Whether the last slice left work, so that the timer must be checked after each input.
    has_more: bool,
    /// The time at which a quorum last confirmed this leader, in monotonic milliseconds. It is
    /// updated at each tick, and is `None` if leases are not in use.
    confirmed_ms: Option<u64>,
}

impl Expiry {
    /// Returns the latest session deadline that may be enforced (`no-expiry-without-quorum`). Once
    /// the leader's last confirmation by a quorum is `MIN_RESPONSE_WINDOW_MS` old, servers may stop
    /// answering their clients. A session with a later deadline may be silent only for that reason.
    fn max_deadline_ms(&self) -> u64 {
        self.confirmed_ms.map_or(u64::MAX, |confirmed_ms| confirmed_ms + MIN_RESPONSE_WINDOW_MS)
    }

    /// Touches up to `slice` reported sessions. Returns their number.
    fn process_reports(&mut self, tracker: &mut SessionTracker, slice: usize) -> u64 {
        let mut left = slice;
        while left > 0
            && let Some(Report { from, at_ms, sessions }) = self.reports.front_mut()
        {
            let count = sessions.len().min(left);
            for (session, timeout_ms) in sessions.drain(sessions.len() - count..) {
                tracker.touch_via(*at_ms, session, timeout_ms, Some(*from));
                if mutant!(ClosedListQueued) && timeout_ms == 0 {
                    tracker.leave(session, *from);
                }
            }
            if sessions.is_empty() {
                self.reports.pop_front();
            }
            left -= count;
        }

        self.has_more |= !self.reports.is_empty();
        (slice - left) as u64
    }

    /// Records when a quorum last confirmed this leader. Without a quorum all leases expire, and
    /// the disconnected clients have no server to fail over to. Their sessions get a full timeout
    /// when the quorum returns, as they would from a new leader.
    fn track_quorum(&mut self, now: Now, zab: &Peer, tracker: &mut SessionTracker) {
        if zab.is_standalone() || !zab.has_lease() || mutant!(ExpiresWithoutQuorum) {
            self.confirmed_ms = None;
            return;
        }

        let base_ms = zab.lease_base_ms();
        let before_ms = self.confirmed_ms.unwrap_or(base_ms);
        // A revoked lease has the base 0, so take the maximum to keep the last confirmation.
        self.confirmed_ms = Some(before_ms.max(base_ms));
        // After a gap this long between two confirmations, servers may have stopped answering their
        // clients.
        if base_ms >= before_ms + MIN_RESPONSE_WINDOW_MS {
            tracker.restart_after_outage(before_ms..now.mono_ms);
        }
    }
}

/// The monotonic clock for session expiry, adjusted for process pauses and unread heartbeats.
pub(super) struct SessionClock {
    /// See [`Core::set_input_watermark`].
    input_watermark_ms: u64,
    /// Process pauses before this time have already been added to the session deadlines.
    postponed_until_ms: u64,
}

impl Default for SessionClock {
    fn default() -> Self {
        Self { input_watermark_ms: u64::MAX, postponed_until_ms: 0 }
    }
}

impl SessionClock {
    /// Returns the time up to which session deadlines count as passed. It is earlier than now while
    /// a heartbeat may still be unread.
    pub(super) fn expires_through_ms(&self, now: Now) -> u64 {
        now.mono_ms.min(self.input_watermark_ms)
    }

    /// Records a process pause from `since_ms` until now. Returns its duration in milliseconds,
    /// without any part that an earlier call has already counted.
    pub(super) fn record_pause(&mut self, now: Now, since_ms: u64) -> u64 {
        let covered_ms = std::mem::replace(&mut self.postponed_until_ms, now.mono_ms);
        now.mono_ms.saturating_sub(since_ms.max(covered_ms))
    }
}

impl Core {
    /// Postpones the expiry of all sessions by a pause of this process. The heartbeats that clients
    /// sent during the pause are still unread, so the clients were not necessarily silent.
    /// (ZooKeeper expires such sessions.)
    pub(super) fn postpone_expiry(&mut self, now: Now, since_ms: u64) {
        let ms = self.clock.record_pause(now, since_ms);
        let has_sessions =
            !self.local.is_empty() || self.sessions().is_some_and(|global| !global.is_empty());
        if ms == 0 || !has_sessions {
            return;
        }

        info!("Process paused for {ms} ms; extending session deadlines by that time");
        self.local.postpone(ms);
        if let Role::Leading(leader) = &mut self.role {
            leader.sessions.postpone(ms);
        }
    }

    /// Returns whether the last slice has left expiries that are due.
    #[inline]
    pub(super) fn has_due_expiries(&self, now_ms: u64) -> bool {
        self.role.leader().is_some_and(|leader| leader.expiry.has_more)
            && self.next_expiry_ms().is_some_and(|at_ms| at_ms <= now_ms)
    }

    /// Declares that everything which clients and learners sent up to this time has reached the
    /// core. Sessions with later deadlines do not expire yet. If this is never called, the current
    /// time is used.
    pub fn set_input_watermark(&mut self, through_ms: u64) {
        self.clock.input_watermark_ms = through_ms;
    }

    /// Returns the earliest deadline of a session that expires on this server, in monotonic
    /// milliseconds.
    pub fn next_deadline_ms(&self) -> Option<u64> {
        let global = self.sessions().and_then(SessionTracker::next_expiry_ms);
        global.into_iter().chain(self.local.next_expiry_ms()).min()
    }

    /// Returns whether expiry waits for earlier closes to commit, or for a long report to be
    /// processed.
    pub fn is_expiry_waiting(&self) -> bool {
        self.role.leader().is_some_and(|leader| {
            !leader.expiry.reports.is_empty() || leader.expiry.window.weight() >= self.slices.window
        })
    }

    /// Returns when the next tick is due for an expiry or an unprocessed report.
    pub(super) fn next_expiry_ms(&self) -> Option<u64> {
        let leader = self.role.leader();
        let may_expire = !self.zab.is_draining() && !self.is_expiry_waiting();
        let global = match leader {
            Some(leader) if may_expire => leader
                .sessions
                .next_expiry_ms()
                .filter(|at_ms| *at_ms <= leader.expiry.max_deadline_ms()),
            _ => None,
        };

        // A deadline after the watermark is not due yet, because a heartbeat may still be unread.
        // An unprocessed report is due at once, so its arrival time, which is in the past, is used.
        let deadlines = global.into_iter().chain(self.local.next_expiry_ms());
        deadlines
            .filter(|deadline_ms| *deadline_ms <= self.clock.input_watermark_ms)
            .chain(leader.and_then(|leader| Some(leader.expiry.reports.front()?.at_ms)))
            .min()
    }

    /// Queues a learner's report of active sessions, and processes one slice of the queued reports.
    /// Each session comes with its timeout in milliseconds.
    pub(super) fn receive_session_report(
        &mut self,
        now: Now,
        from: Sid,
        sessions: Vec<(SessionId, i32)>,
    ) {
        let Role::Leading(leader) = &mut self.role else { return };
        leader.expiry.reports.push_back(Report { from, at_ms: now.mono_ms, sessions });
        self.work += leader.expiry.process_reports(&mut leader.sessions, self.slices.slice);
    }

    /// Stops waiting for a learner's lease for the sessions whose connections to it have closed.
    ///
    /// The list is applied at once. In the queue of reports, a later revalidation could overtake
    /// it, and the resumed session would lose the protection of the lease. A queued report that is
    /// older than the list can only restore that protection.
    pub(super) fn receive_closed_sessions(&mut self, now: Now, from: Sid, sessions: &[SessionId]) {
        if mutant!(ClosedListQueued) {
            let report = sessions.iter().map(|session| (*session, 0)).collect();
            return self.receive_session_report(now, from, report);
        }

        let Role::Leading(leader) = &mut self.role else { return };
        for session in sessions {
            leader.sessions.leave(*session, from);
        }
        self.work += sessions.len() as u64;
    }

    /// Expires one slice of the timed-out sessions, except those that a server's lease still covers
    /// (`disconnect-before-expiry`).
    ///
    /// Zab treats a learner's report as complete on arrival, which releases the lease for all
    /// sessions not listed in it. So no session may expire until every report is fully processed.
    pub(super) fn expire(&mut self, now: Now, tree: &Tree) {
        let Role::Leading(leader) = &mut self.role else { return };
        self.work += leader.expiry.process_reports(&mut leader.sessions, self.slices.slice);
        if self.zab.is_draining() {
            return;
        }

        leader.expiry.track_quorum(now, &self.zab, &mut leader.sessions);
        let through_ms = self.clock.expires_through_ms(now).min(leader.expiry.max_deadline_ms());

        let mut work = 0;
        while work < self.slices.slice
            && !self.is_expiry_waiting()
            && let Some((session, timeout_ms)) =
                self.role.leading().sessions.next_expired(through_ms)
        {
            work += 1;
            // Closing a session needs a transaction, so try again in the next tick.
            if self.is_disk_full() {
                self.role.leading().sessions.reopen(now.mono_ms, session);
                continue;
            }

            let earliest_ms = self
                .role
                .session(session)
                .map_or(0, |known| self.zab.leases().earliest_expiry_ms(&known.location));
            if earliest_ms > now.mono_ms {
                // The lease of a server that may hold the connection still covers the session. That
                // server's next report may show the session as inactive before the lease runs out,
                // so check again after at most a quarter of a tick.
                let recheck_ms = earliest_ms.min(now.mono_ms + self.options.tick_ms.div_ceil(4));
                self.role.leading().sessions.defer(session, recheck_ms);
                continue;
            }

            debug_assert!(
                self.role.leader().is_some_and(|leader| leader.expiry.reports.is_empty()),
                "disconnect-before-expiry: an unprocessed report may list session {session}"
            );

            work += self.expire_session(now, tree, session, timeout_ms);
        }

        self.role.leading().expiry.has_more = work >= self.slices.slice || self.is_expiry_waiting();
    }

    /// Proposes to close a session that has timed out. Returns the work, in znodes.
    fn expire_session(
        &mut self,
        now: Now,
        tree: &Tree,
        session: SessionId,
        timeout_ms: i32,
    ) -> usize {
        self.counts.expired += 1;
        info!("Expiring session {session}, timeout of {timeout_ms}ms exceeded");

        self.drop_applied_changes(tree);
        let znodes = self.ephemeral_count(tree, session);
        self.close_session(now, tree, session, 0, None);
        let close = self.in_flight.back_mut().expect("it was proposed");
        close.reservation = Some(self.role.leading().expiry.window.take(1 + znodes));
        EXPIRY_WORK + znodes
    }

    /// Returns an upper bound for the number of a session's ephemeral znodes: those in the tree
    /// plus pending creates. Pending deletes are not subtracted.
    pub(super) fn ephemeral_count(&self, tree: &Tree, session: SessionId) -> usize {
        let pending = self.role.leader().map(|leader| leader.preparer.pending_ephemerals(session));
        let (committed, _path_bytes) = tree.ephemeral_count_and_bytes(session);
        committed + pending.unwrap_or(0)
    }
}
