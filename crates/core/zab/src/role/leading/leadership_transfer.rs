//! Leadership transfer. The leader finds the followers that can take over, awaits the commits of
//! what it has proposed, and names its successor, which leads without an election. The followers
//! close the links, not the leader: the last commits could otherwise be lost in transit.
//!
//! An election only chooses who tries to lead. Whether it may lead depends on the promises and
//! acknowledgements of a quorum, as always, so being named by the last leader is as good as any
//! vote.

use super::Leading;
use super::reachability::ReachabilityCheck;
use crate::config::quorum::Sid;
use crate::interface::input::{AfterTransfer, Input};
use crate::interface::role_end::RoleEnd;
use crate::role::learner::{Learner, Stage};
use crate::role::probe::Probe;
use crate::role::shared::Shared;
use crate::timers::{DISCONNECT_TIMEOUT_MS, DRAIN_TIMEOUT_MS, TRANSFER_PROBE_TIMEOUT_MS};
use crate::wire::packet::{LeaderFlags, Packet, PacketKind};
use log::{info, warn};
use oxkeeper_proto::mutant;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// The leader checks which followers are reachable and not stopping. Writes continue.
    Probing,
    /// New writes wait, and the last proposals are being committed.
    Draining,
    /// The followers know who leads next.
    Announced,
}

/// A transfer that has begun.
pub(super) struct LeadershipTransfer {
    departure: AfterTransfer,
    /// The follower that the operator has chosen.
    to: Option<Sid>,
    step: Step,
    /// The deadline of the current step, milliseconds.
    deadline_ms: u64,
    reachability: ReachabilityCheck,
}

impl LeadershipTransfer {
    /// Returns whether an input concerns a test connection that this leader has opened to a
    /// candidate.
    pub(super) fn owns(&self, input: &Input) -> bool {
        self.reachability.prober.owns(input)
    }
}

impl Leading {
    pub(crate) fn is_transferring_leadership(&self) -> bool {
        self.transfer.is_some()
    }

    #[inline]
    pub(crate) fn is_draining(&self) -> bool {
        self.transfer.as_ref().is_some_and(|transfer| transfer.step != Step::Probing)
    }

    pub(super) fn has_named_successor(&self) -> bool {
        self.transfer.as_ref().is_some_and(|transfer| transfer.step == Step::Announced)
    }

    pub(super) fn transfer_deadline_ms(&self) -> u64 {
        self.transfer.as_ref().map_or(u64::MAX, |transfer| match transfer.step {
            Step::Probing | Step::Draining => {
                transfer.deadline_ms.min(transfer.reachability.next_timer_ms())
            }
            Step::Announced => transfer.deadline_ms,
        })
    }

    pub(super) fn begin_transfer(
        &mut self,
        now_ms: u64,
        shared: &mut Shared,
        departure: AfterTransfer,
        to: Option<Sid>,
    ) {
        // A repeated request changes nothing, and neither does any request while this leader is
        // already resigning or stopping. Any other request replaces the current transfer.
        let is_under_way = self.transfer.as_ref().is_some_and(|transfer| {
            transfer.departure != AfterTransfer::Follow
                || (transfer.departure, transfer.to) == (departure, to)
        });
        if !self.is_established()
            || self.is_standalone
            || self.has_named_successor()
            || is_under_way
        {
            return;
        }
        if departure == AfterTransfer::Follow && !self.can_transfer_leadership(shared, to) {
            return warn!("Leadership transfer failed: no eligible follower");
        }

        info!(
            "Starting leadership transfer with {} outstanding proposals",
            shared.history.outstanding()
        );

        let deadline_ms = now_ms + TRANSFER_PROBE_TIMEOUT_MS + shared.handshake_ms(now_ms);
        let reachability =
            self.transfer.take().map(|earlier| earlier.reachability).unwrap_or_default();
        self.transfer = Some(Box::new(LeadershipTransfer {
            departure,
            to,
            step: Step::Probing,
            deadline_ms,
            reachability,
        }));
    }

    /// Handles the answer of a follower to a probe.
    pub(super) fn handle_probe(&mut self, shared: &Shared, index: usize, packet: &Packet) {
        if let Some(transfer) = &mut self.transfer
            && let Some(answer) = Probe::from_packet(packet)
        {
            transfer.reachability.handle_reply(shared, self.learners[index].sid, answer);
        }
    }

    /// Handles the outcome of a probe of this leader.
    pub(super) fn handle_own_probe(&mut self, shared: &mut Shared, input: &Input) {
        if let Some(LeadershipTransfer { reachability, .. }) = self.transfer.as_deref_mut()
            && let Some(reached) = reachability.prober.take(shared, input)
        {
            reachability.handle_reply(shared, shared.me(), Probe::Port(reached));
        }
    }

    pub(crate) fn cancel_probes(&mut self, shared: &mut Shared) {
        if let Some(transfer) = &mut self.transfer {
            transfer.reachability.prober.close(shared);
        }
    }

    /// Takes the next steps of a transfer, if one is in progress.
    ///
    /// # Errors
    /// The role ends.
    #[inline]
    pub(super) fn continue_transfer(
        &mut self,
        now_ms: u64,
        shared: &mut Shared,
    ) -> Result<(), RoleEnd> {
        let Some(mut transfer) = self.transfer.take() else { return Ok(()) };
        if self.advance(now_ms, shared, &mut transfer) {
            self.transfer = Some(transfer);
            return Ok(());
        }

        transfer.reachability.prober.close(shared);
        if transfer.step == Step::Announced || transfer.departure != AfterTransfer::Follow {
            // Without a successor the others hold an election, as when a ZooKeeper leader stops.
            return Err(RoleEnd::LeadershipTransferred);
        }

        warn!(
            "Leadership transfer failed: no follower is up to date, reachable on its quorum port \
             and not stopping; this server remains the leader"
        );
        for learner in self.learners.iter().filter(|learner| supports_transfer(learner)) {
            shared.send(learner.link, Probe::Cancel.to_packet());
        }
        Ok(())
    }

    /// Advances the transfer as far as possible. Returns whether it is still in progress; false
    /// means that it has finished or failed.
    fn advance(
        &mut self,
        now_ms: u64,
        shared: &mut Shared,
        transfer: &mut LeadershipTransfer,
    ) -> bool {
        if transfer.step == Step::Announced {
            debug_assert!(
                shared.history.outstanding() == 0
                    || mutant!(HandedOverEarly)
                    || mutant!(ProposedDuringTransfer),
                "commit-before-transfer: uncommitted proposals after naming the successor"
            );
            return now_ms < transfer.deadline_ms && self.learners.iter().any(is_notified);
        }

        let voters: Vec<_> =
            self.learners.iter().filter(|learner| supports_transfer(learner)).collect();
        let candidates: Vec<_> =
            self.candidates(shared, transfer.to).map(|learner| learner.sid).collect();
        transfer.reachability.send_probes(now_ms, shared, &voters, &candidates);

        let eligible: Vec<_> = self
            .candidates(shared, transfer.to)
            .filter(|learner| self.is_eligible(shared, transfer, learner))
            .collect();

        let round_trip_ms = shared.leases.lock().probes.max_round_trip_ms(now_ms);
        let must_leave = transfer.departure != AfterTransfer::Follow;
        // Stop probing and begin to drain once a successor is eligible. A leader that must step
        // down also drains if no successor can be found.
        let is_hopeless =
            now_ms >= transfer.deadline_ms || !self.may_have_successor(shared, transfer.departure);
        if transfer.step == Step::Probing && (!eligible.is_empty() || (must_leave && is_hopeless)) {
            transfer.step = Step::Draining;
            transfer.deadline_ms = now_ms + DRAIN_TIMEOUT_MS + round_trip_ms;
        }

        // `commit-before-transfer`: wait until every proposal is committed, so that its client has
        // the answer before the links close.
        let is_drained = shared.history.outstanding() == 0 || mutant!(HandedOverEarly);
        if transfer.step == Step::Draining && is_drained {
            let last = shared.history.last_committed();
            let successor = eligible
                .iter()
                .filter(|learner| learner.has_acked_through(last))
                .map(|learner| learner.sid)
                .max();
            // Keep waiting while an eligible follower may still acknowledge the last commit.
            let Some(successor) = successor else {
                return !eligible.is_empty() && now_ms < transfer.deadline_ms;
            };
            info!("Transferring leadership to server {successor}; last committed zxid is {last}");
            self.announce(shared, successor);
            transfer.step = Step::Announced;
            transfer.deadline_ms = now_ms + DISCONNECT_TIMEOUT_MS + round_trip_ms;
        }

        now_ms < transfer.deadline_ms
    }

    /// Returns whether a follower could take over, or `to` if that is one, while this server
    /// continues as a follower.
    pub(crate) fn can_transfer_leadership(&self, shared: &Shared, to: Option<Sid>) -> bool {
        self.candidates(shared, to).next().is_some()
            && self.may_have_successor(shared, AfterTransfer::Follow)
    }

    /// Returns the followers that could lead next: voters with weight that support a transfer. With
    /// `to`, only that server is considered.
    fn candidates(&self, shared: &Shared, to: Option<Sid>) -> impl Iterator<Item = &Learner> {
        let can_lead = move |learner: &&Learner| {
            supports_transfer(learner)
                && shared.quorum.is_voter(learner.sid)
                && shared.quorum.weight(learner.sid) != 0
                && to.map_or(self.polls.may_succeed(learner.sid), |wanted| wanted == learner.sid)
        };
        self.learners.iter().filter(can_lead)
    }

    /// Returns whether a candidate is not stopping, and a quorum would follow it and can reach it
    /// (`successor-is-fit`).
    fn is_eligible(
        &self,
        shared: &Shared,
        transfer: &LeadershipTransfer,
        candidate: &Learner,
    ) -> bool {
        let has_reached = |sid| transfer.reachability.has_reached(sid, candidate.sid);
        let follows = |learner: &Learner| supports_transfer(learner) && has_reached(learner.sid);
        follows(candidate)
            && shared.is_quorum(|sid| {
                if sid == shared.me() {
                    transfer.departure == AfterTransfer::Follow && has_reached(sid)
                } else {
                    self.learners.iter().any(|learner| learner.sid == sid && follows(learner))
                }
            })
    }

    /// Returns whether the voters that would accept a named successor are a quorum.
    fn may_have_successor(&self, shared: &Shared, departure: AfterTransfer) -> bool {
        let stays = departure == AfterTransfer::Follow;
        shared.is_quorum(|sid| {
            (stays && sid == shared.me())
                || self
                    .learners
                    .iter()
                    .any(|learner| learner.sid == sid && supports_transfer(learner))
        })
    }

    fn announce(&mut self, shared: &mut Shared, successor: Sid) {
        let data = LeaderFlags { successor: Some(successor), ..LeaderFlags::default() }.encode();
        for learner in self.learners.iter().filter(|learner| is_notified(learner)) {
            shared.send(
                learner.link,
                Packet::with_data(PacketKind::PING, self.last_proposed, data.clone()),
            );
        }
        self.next_leader.successor = Some(successor);
    }
}

/// Returns whether the learner is notified of the successor.
fn is_notified(learner: &Learner) -> bool {
    learner.stage == Stage::Serving && learner.summary.is_some()
}

/// Returns whether a follower accepts the successor that this leader names.
fn supports_transfer(learner: &Learner) -> bool {
    is_notified(learner) && learner.supports_probes && !learner.is_observer
}
