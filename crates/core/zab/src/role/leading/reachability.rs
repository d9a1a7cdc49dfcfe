//! The leader's part in the checks before a leadership transfer ([`crate::role::probe`]): whom to
//! ask, and who has reached which candidate.

use crate::config::quorum::Sid;
use crate::role::learner::Learner;
use crate::role::probe::{Probe, Prober};
use crate::role::shared::Shared;
use crate::timers::TRANSFER_PROBE_INTERVAL_MS;
use oxkeeper_proto::mutant;
use std::collections::BTreeSet;

#[derive(Default)]
pub(super) struct ReachabilityCheck {
    /// Pairs of a voter and a candidate that it has reached. A candidate that has opened its port
    /// has reached itself.
    reached: BTreeSet<(Sid, Sid)>,
    /// When [`Self::send_probes`] is due, milliseconds.
    next_ms: u64,
    /// The leader's own probes.
    pub prober: Prober,
}

impl ReachabilityCheck {
    pub(super) fn next_timer_ms(&self) -> u64 {
        self.next_ms
    }

    /// Sends the probes that have no answer yet, if that is due.
    pub(super) fn send_probes(
        &mut self,
        now_ms: u64,
        shared: &mut Shared,
        voters: &[&Learner],
        candidates: &[Sid],
    ) {
        if now_ms < self.next_ms {
            return;
        }
        self.next_ms = now_ms + TRANSFER_PROBE_INTERVAL_MS;

        for &candidate in candidates {
            // A candidate is first asked to open its quorum port. Only after it has confirmed that
            // are the other voters asked to connect to it.
            let is_open = self.reached.contains(&(candidate, candidate));
            let is_wanted =
                |sid| (is_open || sid == candidate) && !self.reached.contains(&(sid, candidate));
            for voter in voters.iter().filter(|voter| is_wanted(voter.sid)) {
                shared.send(voter.link, Probe::Port(candidate).to_packet());
            }
            if is_wanted(shared.me()) {
                self.prober.dial(shared, candidate);
            }
        }
    }

    /// Handles the answer of a voter.
    pub(super) fn handle_reply(&mut self, shared: &Shared, from: Sid, answer: Probe) {
        match answer {
            Probe::Port(candidate) if shared.quorum.is_voter(candidate) => {
                // When a candidate has just opened its port, the next probes are due at once.
                if self.reached.insert((from, candidate)) && from == candidate {
                    self.next_ms = 0;
                }
            }
            Probe::Port(_) => {}
            // An observer master cannot be tested, so all voters are assumed to reach it.
            Probe::Unchecked => {
                self.reached.extend(shared.quorum.voters().iter().map(|voter| (*voter, from)))
            }
            Probe::Cancel => _ = self.reached.remove(&(from, from)),
        }
    }

    pub(super) fn has_reached(&self, voter: Sid, candidate: Sid) -> bool {
        self.reached.contains(&(voter, candidate))
            || (mutant!(SuccessorUnreachable) && voter != candidate)
    }
}
