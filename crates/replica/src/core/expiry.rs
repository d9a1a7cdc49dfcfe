//! When sessions expire: only for their own silence, and a slice at a time.
//!
//! A session stays alive until its close is proposed. So among thousands that are due, one whose
//! client returns before its turn lives on.

use super::turns::Window;
use super::{Core, Role};
use crate::request::Now;
use log::info;
use oxkeeper_proto::{SessionId, mutant};
use oxkeeper_tree::Tree;
use oxkeeper_zab::Sid;
use oxkeeper_zab::lease::LEAST_ANSWER_MS;
use std::collections::VecDeque;

/// The work of an expiry beside its znodes. Most of it is the line in the log.
pub(super) const EXPIRY_WORK: usize = 8;

/// What is left of a learner's report.
struct Report {
    from: Sid,
    at_ms: u64,
    sessions: Vec<(SessionId, i32)>,
}

/// What holds expiries back in one term.
#[derive(Default)]
pub(super) struct Expiry {
    /// Reports with more sessions than a slice. A few slices enter one, and a learner sends two in
    /// a tick.
    reports: VecDeque<Report>,
    window: Window,
    /// Whether the last slice has left work, so that the timer is worth a look after each input.
    pub is_on: bool,
    /// When a quorum had last confirmed this leader, as of the last tick. `None` without leases.
    confirmed_ms: Option<u64>,
}

impl Expiry {
    /// Returns the latest deadline at which sessions may expire (`no-expiry-without-quorum`).
    fn horizon_ms(&self) -> u64 {
        self.confirmed_ms.map_or(u64::MAX, |confirmed_ms| confirmed_ms + LEAST_ANSWER_MS)
    }
}

impl Core {
    /// Lets only those sessions expire from now on whose deadline is at or before this time:
    /// whatever clients and learners had sent by then has reached the core. Without a call, that is
    /// assumed of the present.
    pub fn set_heard_through(&mut self, through_ms: u64) {
        self.heard_through_ms = through_ms;
    }

    /// Returns the earliest deadline of a session that expires on this server, milliseconds of the
    /// monotonic clock.
    pub fn next_deadline_ms(&self) -> Option<u64> {
        self.sessions.next_expiry_ms().into_iter().chain(self.local.next_expiry_ms()).min()
    }

    /// Returns whether expiries wait for earlier ones to be committed, or for a long report to be
    /// entered.
    pub fn is_expiry_waiting(&self) -> bool {
        !self.expiry.reports.is_empty() || self.expiry.window.weight() >= self.slices.window
    }

    /// Returns when a tick has something to do for expiries.
    pub(super) fn next_expiry_ms(&self) -> Option<u64> {
        let expires = matches!(self.role, Role::Leading)
            && !self.zab.is_draining()
            && !self.is_expiry_waiting();
        let global = self
            .sessions
            .next_expiry_ms()
            .filter(|at_ms| expires && *at_ms <= self.expiry.horizon_ms());
        let deadlines = global.into_iter().chain(self.local.next_expiry_ms());
        deadlines
            .filter(|deadline_ms| *deadline_ms <= self.heard_through_ms)
            .chain(self.expiry.reports.front().map(|report| report.at_ms))
            .min()
    }

    /// Takes the sessions that a learner has heard from, with their timeouts in milliseconds.
    pub(super) fn take_report(&mut self, now: Now, from: Sid, sessions: Vec<(SessionId, i32)>) {
        self.expiry.reports.push_back(Report { from, at_ms: now.mono_ms, sessions });
        self.enter_reports();
    }

    fn enter_reports(&mut self) {
        let mut left = self.slices.slice;
        while left > 0
            && let Some(Report { from, at_ms, sessions }) = self.expiry.reports.front_mut()
        {
            let count = sessions.len().min(left);
            for (session, timeout_ms) in sessions.drain(sessions.len() - count..) {
                self.sessions.touch_through(*at_ms, session, timeout_ms, Some(*from));
            }
            if sessions.is_empty() {
                self.expiry.reports.pop_front();
            }
            left -= count;
            self.work += count as u64;
        }
        self.expiry.is_on |= !self.expiry.reports.is_empty();
    }

    /// Notes when a quorum has last confirmed this leader. Without that, all servers run out of
    /// their leases, and the clients that they disconnect have nowhere to go. So these sessions get
    /// a full timeout when the quorum is back, as they would from a new leader.
    fn watch_quorum(&mut self, now: Now) {
        if self.zab.is_standalone() || !self.zab.has_lease() || mutant!(ExpiresWithoutQuorum) {
            self.expiry.confirmed_ms = None;
            return;
        }
        let base_ms = self.zab.lease_base_ms();
        let before_ms = self.expiry.confirmed_ms.unwrap_or(base_ms);
        // A revoked lease has the base 0.
        self.expiry.confirmed_ms = Some(before_ms.max(base_ms));
        if base_ms >= before_ms + LEAST_ANSWER_MS {
            self.sessions.restart_displaced(before_ms..now.mono_ms);
        }
    }

    /// Ends a slice of the sessions whose time is up, unless a member's lease still covers them
    /// (`told-before-expiry`).
    ///
    /// The peer counts a report as complete when it arrives, and that releases the member's lease
    /// for the sessions which it does not name. So none may expire before all are entered.
    pub(super) fn expire(&mut self, now: Now, tree: &Tree) {
        self.enter_reports();
        if !matches!(self.role, Role::Leading) || self.zab.is_draining() {
            return;
        }
        self.watch_quorum(now);
        let through_ms = now.mono_ms.min(self.heard_through_ms).min(self.expiry.horizon_ms());
        let mut work = 0;
        while work < self.slices.slice
            && !self.is_expiry_waiting()
            && let Some((session, timeout_ms)) = self.sessions.next_expired(through_ms)
        {
            work += 1;
            if self.is_disk_full {
                self.sessions.reopen(now.mono_ms, session);
                continue;
            }
            let earliest_ms = self
                .sessions
                .get(session)
                .map_or(0, |known| self.zab.vitals().earliest_expiry_ms(&known.whereabouts));
            if earliest_ms > now.mono_ms {
                // A member may still be answering the client. Its next report may decide that
                // before its lease has run out.
                self.sessions.defer(
                    session,
                    earliest_ms.min(now.mono_ms + self.options.tick_ms.div_ceil(4)),
                );
                continue;
            }
            self.counts.expired += 1;
            info!("Expiring session {session}, timeout of {timeout_ms}ms exceeded");
            self.forget_applied(tree);
            let znodes = self.ephemeral_count(tree, session);
            self.close_session(now, tree, session, 0, None);
            let close = self.in_flight.back_mut().expect("it was proposed");
            close.share = Some(self.expiry.window.take(1 + znodes));
            work += EXPIRY_WORK + znodes;
        }
        self.expiry.is_on = work >= self.slices.slice || self.is_expiry_waiting();
    }

    /// Returns the number of a session's ephemeral nodes, or more while changes of them are
    /// pending.
    pub(super) fn ephemeral_count(&self, tree: &Tree, session: SessionId) -> usize {
        let is_leading = matches!(self.role, Role::Leading);
        tree.ephemerals_of(session).0
            + if is_leading { self.overlay.creations_for(session) } else { 0 }
    }
}
