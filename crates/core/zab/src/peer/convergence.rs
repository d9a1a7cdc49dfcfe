//! Restarts the election early when the elected leader cannot become established
//! (`failed-leader-abandoned-early`). ZooKeeper waits for `initLimit` in these cases.
//!
//! A *supporter* is a voter that has elected the leader. It *withdraws* by voting in a later round
//! or for a better candidate.

use super::{Peer, State};
use crate::config::quorum::Sid;
use crate::interface::role_end::RoleEnd;
use crate::interface::waiting::{JoinStep, Obstacle};
use crate::timers::MIN_ATTEMPT_MS;
use crate::wire::notification::Notification;
use crate::wire::vote::Vote;
use oxkeeper_proto::mutant;

impl Peer {
    /// Returns the vote that this server's notifications carry; `None` if it is standalone.
    pub fn vote(&self) -> Option<Vote> {
        self.election.as_ref().map(|election| election.vote())
    }

    /// Returns why the role has to end, now that another server is looking for a leader.
    pub(super) fn reason_to_end_role(
        &self,
        now_ms: u64,
        from: Sid,
        was_supporter: bool,
        vote: &Notification,
    ) -> Option<RoleEnd> {
        let election = self.election.as_ref()?;
        if self.is_serving() {
            return None;
        }

        let handshake_ms = self.shared.handshake_ms(now_ms);

        match &self.state {
            State::Following(_) if !election.is_withdrawal(vote) => None,
            State::Following(following) if from == following.leader() => {
                // A quorum that excludes the best candidate can elect a server that still votes for
                // it. This server's reply to that vote tells the winner that it has won. If the
                // other supporters leave only afterwards, this one waits for its connect timeout.
                let has_quorum = self.shared.quorum.is_reached(|sid| election.is_supporter(sid));
                let is_unaware = election.is_for_excluded(vote) && (!was_supporter || has_quorum);
                (!is_unaware && !mutant!(ResignedLeaderAwaited))
                    .then_some(RoleEnd::LeaderSteppedDown)
            }
            // Another supporter has given up on the leader, and this server cannot connect either,
            // so it gives up too. The voters' connect timeouts differ. If each waited for its own,
            // they would avoid the unreachable leader at different times, and that leader would win
            // again.
            State::Following(following) => {
                let is_stuck = matches!(following.join_step(), Some(JoinStep::Connecting(_)))
                    && now_ms >= following.began_ms() + MIN_ATTEMPT_MS + handshake_ms;
                (was_supporter && is_stuck).then_some(RoleEnd::LeaderAbandoned)
            }
            State::Leading(leading) => {
                let can_vote = self.shared.quorum.is_voter(from) && vote.zxid != -1;
                // The leader gives up if its remaining supporters are no quorum, with two
                // exceptions. A named successor was not elected, so it has no supporters to count
                // until a quorum has connected; its own short timeout applies instead. And with an
                // oracle, a leader may need no follower.
                let is_elected = !leading.is_successor();
                let needs_votes =
                    (is_elected || leading.has_quorum()) && self.shared.oracle.is_none();

                let timeout_ms = election.exclusions.connect_timeout_ms() + handshake_ms;
                let is_overdue = leading.is_quorum_overdue(now_ms, timeout_ms);
                let can_win = self.shared.quorum.is_reached(|sid| {
                    sid == self.me()
                        || leading.views().any(|learner| learner.sid == sid)
                        || (election.is_supporter(sid) && !is_overdue)
                });

                (can_vote && needs_votes && !can_win && !mutant!(AbandonedLeaderWaits))
                    .then_some(RoleEnd::VotersLeft)
            }
            State::Ending { .. } | State::Pausing { .. } | State::Looking => None,
        }
    }

    /// Counts the consecutive links that the upstream has closed without an answer. Call before a
    /// role ends.
    pub(super) fn count_rejections(&mut self, reason: RoleEnd) {
        let State::Following(following) = &self.state else { return };
        let Some(election) = &mut self.election else { return };

        if following.has_leader_info() {
            election.exclusions.clear_rejections();
        }
        let upstream = following.upstream();
        if reason == RoleEnd::LinkRejected && election.exclusions.record_rejection(upstream) {
            self.shared.report_obstacle(Obstacle::RejectedByLeader(upstream));
        }
    }

    /// Returns whether this server is a follower whose leader keeps closing its links.
    pub(super) fn is_rejected_follower(&self) -> bool {
        let State::Following(following) = &self.state else { return false };
        let Some(election) = &self.election else { return false };
        !following.is_observer() && election.exclusions.is_rejected_by(following.upstream())
    }

    /// Tells the election if the role is about to end because of the leader's quorum port. Returns
    /// the pause before the next election: 0 in that case, and random after a split vote.
    pub(super) fn record_failed_leader(&mut self, now_ms: u64, reason: RoleEnd) -> u64 {
        let is_unreachable = match &self.state {
            State::Leading(leading) => leading.is_quorum_overdue(now_ms, MIN_ATTEMPT_MS),
            // A proxy without a backend accepts connections and closes them at once.
            State::Following(_)
                if reason == RoleEnd::LinkRejected && self.is_rejected_follower() =>
            {
                true
            }
            // No LEADERINFO has arrived, which a leader sends once a quorum has connected. So
            // either this server could not connect to the leader, or a voter that the quorum needs
            // could not.
            State::Following(following) if !following.is_admitted() => {
                now_ms >= following.began_ms() + MIN_ATTEMPT_MS
            }
            State::Following(following) if !following.is_serving() => {
                following.is_link_stalled(now_ms, &self.shared)
            }
            // The link has stalled while heartbeats arrived over the election port.
            State::Following(following) => {
                (reason == RoleEnd::LeaderTimedOut
                    || following.is_link_stalled(now_ms, &self.shared))
                    && following.is_leased()
                    && !self.has_heartbeat_timed_out(now_ms)
            }
            State::Ending { .. } | State::Pausing { .. } | State::Looking => false,
        };

        if !is_unreachable {
            return self.draw_pause_after_split(reason);
        }
        if let (Some(leader), Some(election)) = (self.upstream(), &mut self.election) {
            election.exclusions.record_unreachable(now_ms, leader);
        }
        0
    }

    /// Draws the pause before the next election if a split vote has ended the role; otherwise 0.
    /// With fixed timers, a distant or disconnected voter could split every round in the same way.
    /// The pause can exceed the final wait, so that a better candidate gets to finish it.
    fn draw_pause_after_split(&mut self, reason: RoleEnd) -> u64 {
        let is_split = matches!(reason, RoleEnd::LeaderSteppedDown | RoleEnd::VotersLeft)
            && !self.shared.is_observer()
            && self.election.as_ref().is_some_and(|election| election.has_better_offer());
        let final_wait_ms = self.shared.options.finalize_wait_ms;
        if is_split { self.shared.random_below(final_wait_ms.saturating_mul(2)) } else { 0 }
    }
}
