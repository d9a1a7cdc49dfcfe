//! The leases that a leader has granted in its term, and what they mean for the expiry of sessions.
//!
//! A lease is granted to a member, not to a session, so a beat has the same size whatever the
//! number of clients. Which sessions were heard is still reported twice in a tick on the link,
//! where a report may be late or get lost. So the leader ends a session only if every member that
//! may have its client has either reported the client's silence, or has a lease that has run out.

use crate::lease::{self, Whereabouts, member_bit};
use crate::quorum::Sid;
use oxkeeper_proto::mutant;
use std::collections::{BTreeMap, VecDeque};

/// Bound on the members that get leases in one term, and on their earlier stays. No more can be
/// linked at a time.
const MOST_HOLDERS: usize = 1024;

pub(super) struct Grants {
    pub epoch: i64,
    /// A time at which every voter counts as having confirmed the leader.
    elected_ms: u64,
    /// The learners that are up to date.
    learners: Vec<Sid>,
    holders: BTreeMap<Sid, Holder>,
    /// Earlier stays, oldest first. What a member had heard and not reported when it lost its link
    /// or was restarted is gone, so its later reports prove nothing about the clients of that time.
    /// Their leases have to run out.
    former: VecDeque<Holder>,
}

/// One stay of a member that has asked for a lease. Times are the leader's.
#[derive(Clone, Copy, Default)]
struct Holder {
    /// The member's own time at which the stay began.
    since_ms: u64,
    /// When it was last granted one. Its base is no later than that.
    granted_ms: u64,
    /// The latest time of the leader that it has echoed. It has followed until then at least.
    confirmed_ms: u64,
    /// It has named every session that it had heard before this time. `None` before its first
    /// report in this term, which names the clients that it has kept over the election: until then
    /// any session may be there.
    reported_ms: Option<u64>,
    /// The bits of the members whose links have carried its sessions ([`Whereabouts`]).
    carriers: u64,
}

impl Grants {
    pub fn new(epoch: i64, elected_ms: u64) -> Self {
        Self {
            epoch,
            elected_ms,
            learners: Vec::new(),
            holders: BTreeMap::new(),
            former: VecDeque::new(),
        }
    }

    pub fn set_learners(&mut self, learners: impl Iterator<Item = Sid>) {
        self.learners.clear();
        self.learners.extend(learners);
    }

    /// Grants a lease to a member, unless the link that would carry its reports is gone, or its
    /// observer master is silent. That lease would only keep the master's sessions from expiring.
    pub fn grant(&mut self, now_ms: u64, to: Sid, via: Sid, since_ms: u64, echo_ms: u64) -> bool {
        let is_carried = self.learners.contains(&via)
            && (via == to || now_ms < self.granted_ms(via) + lease::LEAST_ANSWER_MS);
        if !is_carried || (self.holders.len() >= MOST_HOLDERS && !self.holders.contains_key(&to)) {
            return false;
        }
        // An observer that a follower feeds keeps no clients over an election.
        let holder = self.holders.entry(to).or_insert(Holder {
            since_ms,
            reported_ms: (via != to).then_some(0),
            ..Holder::default()
        });
        if holder.since_ms != since_ms {
            if self.former.len() >= MOST_HOLDERS {
                self.former.pop_front();
            }
            self.former.push_back(*holder);
            (holder.since_ms, holder.reported_ms) = (since_ms, holder.reported_ms.map(|_| 0));
        }
        holder.granted_ms = holder.granted_ms.max(now_ms);
        holder.confirmed_ms = holder.confirmed_ms.max(echo_ms);
        holder.carriers |= member_bit(via);
        true
    }

    pub fn reported(&mut self, from: Sid, since_ms: u64, through_ms: u64) {
        if let Some(holder) =
            self.holders.get_mut(&from).filter(|holder| holder.since_ms == since_ms)
        {
            holder.reported_ms = holder.reported_ms.max(Some(through_ms));
        }
    }

    pub fn granted_ms(&self, sid: Sid) -> u64 {
        self.holders.get(&sid).map_or(0, |holder| holder.granted_ms)
    }

    pub fn confirmed_ms(&self, sid: Sid) -> u64 {
        self.holders.get(&sid).map_or(0, |holder| holder.confirmed_ms).max(self.elected_ms)
    }

    /// Returns when all leases have run out under which a member may still be answering the client
    /// of this session (`told-before-expiry`).
    pub fn earliest_expiry_ms(&self, session: &Whereabouts) -> u64 {
        // A member may have the client if it has named the session in this term, and its reports do
        // not yet cover the silence after which a client gives up. The report that names the
        // session again may be stuck behind a large write, or be lost with the link. A member that
        // has not reported at all may have kept any session over the election.
        let may_have_client = |holder: &&Holder| match holder.reported_ms {
            Some(reported_ms) => {
                holder.carriers & session.members != 0
                    && reported_ms < session.silent_ms
                    && !mutant!(LeaseNotAwaited)
            }
            None => true,
        };
        let last_ms = self
            .holders
            .values()
            .chain(&self.former)
            .filter(may_have_client)
            .map(|holder| holder.granted_ms)
            .max();
        last_ms.map_or(0, |granted_ms| granted_ms + lease::expiry_ms(session.timeout_ms))
    }
}
