//! The leader's record of the leases it has granted, used to decide when a session may expire.
//!
//! A client must be disconnected before its session expires, or it could keep using a lock that
//! another client has acquired (`disconnect-before-expiry`). The leader does not see the clients of
//! a learner. It only gets *session reports*: twice per tick, the learner's PING reply lists the
//! sessions that were active. Reports can be delayed or lost, so a missing one does not prove that
//! a client is gone.
//!
//! Before it expires a session, the leader therefore needs one of three proofs from every learner
//! that may be serving the client:
//!
//! - The learner's reports cover two thirds of the session timeout without listing the session.
//!   By then the client has dropped the connection itself.
//! - The learner has reported that the connection has closed ([`SessionLocation::leave`]).
//! - The learner's [`lease`] has run out, so it has closed the connection.
//!
//! Leases are per server, not per session, so heartbeats do not grow with the number of clients.

use crate::config::quorum::Sid;
use crate::lease::{self, SessionLocation, member_bit};
use crate::timers::MIN_RESPONSE_WINDOW_MS;
use oxkeeper_proto::mutant;
use std::collections::{BTreeMap, VecDeque};

/// Limits `holders` and `previous_connections`. It equals the maximum number of learner
/// connections.
const MAX_HOLDERS: usize = 1024;

/// The leases that a leader has granted in one epoch.
pub(super) struct Grants {
    pub epoch: i64,
    /// When this leader was elected. This is the lower bound of [`Self::confirmed_ms`].
    elected_ms: u64,
    /// The directly connected learners that have finished synchronising.
    learners: Vec<Sid>,
    /// The lease of each learner on its current connection.
    holders: BTreeMap<Sid, Holder>,
    /// The records of learners' previous connections, oldest first. A learner that reconnects or
    /// restarts loses the session activity it had not reported yet. Its new reports prove nothing
    /// about that period, so the leader waits for the old lease to run out.
    previous_connections: VecDeque<Holder>,
    /// Learners without a lease whose session reports were stuck behind a backlog.
    unleased: BTreeMap<Sid, Holder>,
}

/// The lease of one learner during one connection. Times are on the leader's clock, except
/// `since_ms`.
#[derive(Clone, Copy, Default)]
struct Holder {
    /// Identifies the connection: when the learner began to request leases, on its own clock.
    since_ms: u64,
    /// When the lease was last renewed. The learner counts it from this time or an earlier one.
    granted_ms: u64,
    /// The latest leader timestamp that the learner has echoed, which proves that it was still
    /// following at that time.
    confirmed_ms: u64,
    /// The learner has reported all session activity before this time. `None` until its first
    /// report to this leader: it may have kept any client connected during the election.
    reported_ms: Option<u64>,
    /// The servers through which its reports have arrived (itself or its observer masters), as a
    /// mask of [`member_bit`]s.
    report_routes: u64,
}

impl Grants {
    pub(super) fn new(epoch: i64, elected_ms: u64) -> Self {
        Self {
            epoch,
            elected_ms,
            learners: Vec::new(),
            holders: BTreeMap::new(),
            previous_connections: VecDeque::new(),
            unleased: BTreeMap::new(),
        }
    }

    pub(super) fn set_learners(&mut self, learners: impl Iterator<Item = Sid>) {
        self.learners.clear();
        self.learners.extend(learners);
    }

    /// Renews the lease of learner `to`, whose reports arrive through `via`: itself or its observer
    /// master.
    ///
    /// Returns false if the table is full, `via` is disconnected, or the observer master has
    /// stopped renewing its own lease. No reports could arrive in the last two cases, so a lease
    /// would keep the sessions from ever expiring.
    pub(super) fn grant(
        &mut self,
        now_ms: u64,
        to: Sid,
        via: Sid,
        since_ms: u64,
        echo_ms: u64,
    ) -> bool {
        let can_reports_arrive = self.learners.contains(&via)
            && (via == to || now_ms < self.granted_ms(via) + MIN_RESPONSE_WINDOW_MS);
        if !can_reports_arrive
            || (self.holders.len() >= MAX_HOLDERS && !self.holders.contains_key(&to))
        {
            return false;
        }

        // An observer behind an observer master drops its clients during an election, so there is
        // no need to wait for its first report.
        let holder = self.holders.entry(to).or_insert(Holder {
            since_ms,
            reported_ms: (via != to).then_some(0),
            ..Holder::default()
        });
        // The learner has a new connection. Keep the record of the old one, whose lease must still
        // run out, and count the reports of the new one from the beginning.
        if holder.since_ms != since_ms {
            if self.previous_connections.len() >= MAX_HOLDERS {
                self.previous_connections.pop_front();
            }
            self.previous_connections.push_back(*holder);
            holder.since_ms = since_ms;
            holder.reported_ms = holder.reported_ms.map(|_| 0);
        }

        holder.granted_ms = holder.granted_ms.max(now_ms);
        holder.confirmed_ms = holder.confirmed_ms.max(echo_ms);
        holder.report_routes |= member_bit(via);
        true
    }

    /// Records that a learner has reported all session activity before `through_ms`. A report from
    /// another connection than the current one, which `since_ms` identifies, is ignored.
    pub(super) fn record_report(&mut self, from: Sid, since_ms: u64, through_ms: u64) {
        if let Some(holder) =
            self.holders.get_mut(&from).filter(|holder| holder.since_ms == since_ms)
        {
            holder.reported_ms = holder.reported_ms.max(Some(through_ms));
        }
    }

    /// Records the last session report of a learner without a lease. `active_ms` is when the
    /// learner last sent other packets while its next report was overdue.
    ///
    /// Such a learner stays connected as long as it makes progress, and serves its clients
    /// meanwhile. Their sessions are therefore protected as if each packet had renewed a lease.
    pub(super) fn record_unleased(&mut self, sid: Sid, reported_ms: u64, active_ms: Option<u64>) {
        if active_ms.is_some() && self.unleased.len() < MAX_HOLDERS {
            let new = Holder { report_routes: member_bit(sid), ..Holder::default() };
            self.unleased.entry(sid).or_insert(new);
        }

        if let Some(holder) = self.unleased.get_mut(&sid) {
            holder.reported_ms = holder.reported_ms.max(Some(reported_ms));
            holder.granted_ms = active_ms.unwrap_or(holder.granted_ms);
        }
    }

    /// Returns whether another learner's reports have used the [`member_bit`] of `sid` in this
    /// epoch: those of an observer behind it, or of a learner with an equal id modulo 64. A holder
    /// keeps the routes of its previous connections, so their records need no check.
    pub(super) fn is_route_shared(&self, sid: Sid) -> bool {
        self.holders
            .iter()
            .chain(&self.unleased)
            .any(|(other, holder)| *other != sid && holder.report_routes & member_bit(sid) != 0)
    }

    pub(super) fn granted_ms(&self, sid: Sid) -> u64 {
        self.holders.get(&sid).map_or(0, |holder| holder.granted_ms)
    }

    /// Returns the latest time at which a learner is known to have followed this leader.
    pub(super) fn confirmed_ms(&self, sid: Sid) -> u64 {
        self.holders.get(&sid).map_or(0, |holder| holder.confirmed_ms).max(self.elected_ms)
    }

    /// Returns the earliest time at which the session may expire: when the last lease runs out
    /// among the learners that may be serving its client. Returns 0 if there are none.
    pub(super) fn earliest_expiry_ms(&self, session: &SessionLocation) -> u64 {
        // A learner may be serving the client if it has reported the session to this leader, and
        // its reports do not yet reach the client's read timeout. A newer report may be queued
        // behind a large write, or lost with the connection. A learner that has not reported at all
        // may have kept any client during the election.
        let may_have_client = |holder: &&Holder| match holder.reported_ms {
            Some(reported_ms) => {
                holder.report_routes & session.members != 0
                    && reported_ms < session.silent_ms
                    && !mutant!(LeaseNotAwaited)
            }
            None => true,
        };

        let last_ms = self
            .holders
            .values()
            .chain(&self.previous_connections)
            .chain(self.unleased.values())
            .filter(may_have_client)
            .map(|holder| holder.granted_ms)
            .max();
        last_ms.map_or(0, |granted_ms| granted_ms + lease::expiry_ms(session.timeout_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn grants() -> Grants {
        let mut grants = Grants::new(1, 0);
        grants.set_learners([1, 2, 65].map(Sid).into_iter());
        for sid in [Sid(1), Sid(2)] {
            assert!(grants.grant(100, sid, sid, 0, 0));
        }
        grants
    }

    fn shared_routes(grants: &Grants) -> [bool; 2] {
        [Sid(1), Sid(2)].map(|sid| grants.is_route_shared(sid))
    }

    #[test]
    fn an_observer_shares_the_route_of_its_master_even_after_it_has_moved() {
        let mut grants = grants();
        assert_eq!(shared_routes(&grants), [false, false]);

        assert!(grants.grant(200, Sid(4), Sid(1), 10, 0));
        assert_eq!(shared_routes(&grants), [true, false]);
        assert!(grants.grant(300, Sid(4), Sid(2), 20, 0));
        assert_eq!(shared_routes(&grants), [true, true]);
    }

    #[test]
    fn ids_that_are_equal_modulo_64_share_a_route_with_or_without_a_lease() {
        let mut leased = grants();
        assert!(leased.grant(200, Sid(65), Sid(65), 0, 0));
        assert_eq!(shared_routes(&leased), [true, false]);

        let mut unleased = grants();
        unleased.record_unleased(Sid(65), 100, Some(200));
        assert_eq!(shared_routes(&unleased), [true, false]);
    }
}
