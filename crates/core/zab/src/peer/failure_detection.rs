//! Connects the peer with the failure detector: passes it the state of the heartbeats, and executes
//! its verdicts. A *suspicion* is a message that says that the sender gets no heartbeats from the
//! leader of an epoch.

use super::{Peer, State};
use crate::config::quorum::Sid;
use crate::failover::failure_detection::{Contact, LeaderContact, Verdict, Voters};
use crate::interface::role_end::RoleEnd;
use crate::role::shared::Shared;
use crate::wire::notification::Suspicion;
use log::info;

impl Peer {
    /// Records how long an fsync of the log took, to estimate the cost of an election.
    pub fn record_fsync_duration(&mut self, duration_ms: u64) {
        self.fsyncs.record(duration_ms);
    }

    /// Runs the failure detector, and asks the voters or ends the role as it decides. Call on every
    /// tick.
    pub(super) fn check_leader_liveness(&mut self, now_ms: u64) {
        let Some(leader) = self.leader() else { return };
        let epoch = self.epoch();
        let contact = self.contact(now_ms);

        match self.detector.check(now_ms, contact, &self.shared) {
            Verdict::Stay => {}
            Verdict::AskVoters => {
                self.send_suspicions(leader, Suspicion { epoch, wants_reply: true })
            }
            Verdict::StepDown => self.end_role(now_ms, RoleEnd::FollowersLeft),
            Verdict::AbandonLeader => {
                // The other voters need this server's agreement before they can abandon the leader,
                // too.
                self.send_suspicions(leader, Suspicion { epoch, wants_reply: false });
                self.end_role(now_ms, RoleEnd::LeaderSilent { leader });
            }
        }
    }

    /// Handles another server's suspicion of a leader.
    pub(super) fn handle_suspicion(&mut self, now_ms: u64, from: Sid, suspicion: Suspicion) {
        let is_own_leader = match &self.state {
            State::Following(following) => following.epoch() == suspicion.epoch,
            State::Leading(leading) => leading.epoch() == suspicion.epoch,
            State::Ending { .. } | State::Pausing { .. } | State::Looking => false,
        };
        if is_own_leader && self.shared.quorum.is_voter(from) {
            self.detector.record_suspicion(now_ms, from);
        }

        let agrees =
            !is_own_leader || self.detector.agrees_with(now_ms, from, self.contact(now_ms));
        if suspicion.wants_reply
            && agrees
            && let Some(election) = &mut self.election
        {
            election.send_suspicion(from, Suspicion { wants_reply: false, ..suspicion });
        }

        self.check_leader_liveness(now_ms);
        self.after_role_change(now_ms);
    }

    /// Raises the heartbeat timeout if a vote shows that a replaced leader is alive.
    pub(super) fn adapt_heartbeat_timeout(&mut self, now_ms: u64, from: Sid, round: i64) {
        let raised = self.detector.record_vote(now_ms, from, round, &self.shared.options);
        if let Some((pause_ms, timeout_ms)) = raised {
            info!(
                "Former leader {from} is alive after {pause_ms} ms of silence; the silence \
                 timeout is now {} ms",
                timeout_ms.clamp(self.shared.heartbeat_timeout_ms(), self.sync_limit_ms())
            );
        }
    }

    /// Returns whether this learner has not heard its leader, or this leader no quorum, for the
    /// heartbeat timeout. Always false without leases.
    pub(super) fn has_heartbeat_timed_out(&self, now_ms: u64) -> bool {
        self.detector.has_timed_out(now_ms, self.contact(now_ms))
    }

    fn contact(&self, now_ms: u64) -> Contact {
        match &self.state {
            State::Leading(leading) => {
                let own_pauses = self.detector.own_pauses();
                Contact::Quorum {
                    is_silent: leading.is_quorum_silent(now_ms, &self.shared, own_pauses),
                }
            }
            State::Following(following) if following.is_leased() => {
                let leader = following.leader();
                let renewed_ms = self.shared.leases.lock().renewed_ms();

                // An observer only follows the voters' decision, which its own disk does not delay.
                let slow_disk_ms = if following.is_observer() {
                    0
                } else {
                    self.fsyncs.tolerated_silence_ms(self.shared.options.silence_ms)
                };

                Contact::Leader(LeaderContact {
                    leader,
                    heard_ms: following.last_heard_ms(&self.shared),
                    renewed_ms,
                    timeout_ms: self.shared.heartbeat_timeout_ms(),
                    slow_disk_ms,
                    is_offline: self.election.as_ref().is_some_and(|it| it.is_disconnected(leader)),
                })
            }
            State::Following(_) | State::Ending { .. } | State::Pausing { .. } | State::Looking => {
                Contact::Unmonitored
            }
        }
    }

    /// Sends a suspicion to the other voters. A leader also tells its observers.
    fn send_suspicions(&mut self, leader: Sid, suspicion: Suspicion) {
        let Some(election) = &mut self.election else { return };
        let me = self.shared.me();
        let config = &self.shared.config;
        let others = config.members.keys().filter(|sid| ![me, leader].contains(sid));
        for to in others.filter(|sid| leader == me || config.is_voter(**sid)) {
            election.send_suspicion(*to, suspicion);
        }
    }
}

impl Voters for Shared {
    fn are_quorum(&self, is_included: impl Fn(Sid) -> bool) -> bool {
        self.is_quorum(is_included)
    }

    fn has_answered_since(&self, voter: Sid, since_ms: u64) -> bool {
        self.leases.lock().probes.has_answered_since(voter, since_ms)
    }
}
