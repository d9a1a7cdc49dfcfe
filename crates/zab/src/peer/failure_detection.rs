//! Failure detection by agreement. A learner abandons a silent leader only if other voters have
//! lost contact too, so that one bad connection causes no election (`one-link-elects-nobody`).
//!
//! After a heartbeat timeout, a server sends a `Suspicion` to the voters on every tick. A voter
//! agrees if it also gets no heartbeats, or is not connected to that leader. A voter's own query
//! counts as agreement.
//!
//! A leader without heartbeats from a quorum asks in the same way, and steps down only if the
//! replies show that its followers have left. If the whole network is down no election could
//! succeed, and the lease protects the clients either way (`silence-is-noticed`).

use super::{Peer, State};
use crate::config::quorum::Sid;
use crate::failover::pauses::Suspect;
use crate::interface::role_end::RoleEnd;
use crate::timers::{HEARTBEAT_MS, MAX_RECONNECT_MS, SUSPICION_TTL_MS};
use crate::wire::notification::{Notification, Suspicion};
use log::info;
use oxkeeper_proto::mutant;
use std::collections::BTreeMap;

/// Tracks which voters also suspect the current leader.
#[derive(Default)]
pub(super) struct Suspicions {
    /// When each voter has agreed last, milliseconds.
    agreed: BTreeMap<Sid, u64>,
    /// When the voters were asked last, milliseconds.
    asked_ms: Option<u64>,
    /// The leader is not suspected before this time, since the network was down.
    excused_until_ms: u64,
}

impl Suspicions {
    fn has_agreed(&self, now_ms: u64, sid: Sid) -> bool {
        self.agreed.get(&sid).is_some_and(|at_ms| now_ms < at_ms + SUSPICION_TTL_MS)
    }
}

impl Peer {
    /// Returns for how long a learner with a lease has not heard a working leader.
    fn leader_silence_ms(&self, now_ms: u64) -> Option<u64> {
        let State::Following(following) = &self.state else { return None };
        // A leader that has lost its quorum may still be able to send. Its packets must not keep
        // this server from the election, so only the lease counts then. A renewal arrives a round
        // trip after its base.
        let heard_ms = if self.suspicions.has_agreed(now_ms, following.leader()) {
            let leases = self.shared.leases.lock();
            leases.base_ms().saturating_add(leases.round_trip_ms())
        } else {
            following.last_heard_ms(&self.shared)
        };
        following.is_leased().then(|| self.shared.pause_tracker.silence_ms(heard_ms, now_ms))
    }

    /// Returns whether this learner has not heard its leader, or this leader no quorum, for the
    /// configured heartbeat timeout. Always false without leases.
    pub(super) fn has_heartbeat_timed_out(&self, now_ms: u64) -> bool {
        match &self.state {
            State::Leading(leading) => leading.is_quorum_silent(now_ms, &self.shared),
            _ => self.leader_silence_ms(now_ms) >= Some(self.shared.heartbeat_timeout_ms()),
        }
    }

    /// Returns whether the silence of a learner's leader is explained by a network outage, or is
    /// shorter than recent pauses.
    fn is_pause_tolerated(&self, now_ms: u64) -> bool {
        let tolerated_ms = self.pauses.min_timeout_ms(now_ms, self.is_leader_offline());
        let is_excused = now_ms < self.suspicions.excused_until_ms && !mutant!(OutageDeposesLeader);
        self.leader_silence_ms(now_ms).is_some_and(|ms| is_excused || ms < tolerated_ms)
    }

    /// Returns whether a voter answers probes within a third of the time for which the leader has
    /// been silent.
    ///
    /// `delay-elects-nobody`: if it does not, the network may only have become slow. An election
    /// would then take many slow round trips, and find no better leader.
    fn is_responsive(&self, now_ms: u64, voter: Sid) -> bool {
        let silence_ms = self.leader_silence_ms(now_ms).unwrap_or(0);
        let since_ms = now_ms.saturating_sub(silence_ms / 3 + HEARTBEAT_MS);
        voter == self.me() || self.shared.leases.lock().probes.has_answered_since(voter, since_ms)
    }

    fn is_leader_offline(&self) -> bool {
        self.election
            .as_ref()
            .zip(self.leader())
            .is_some_and(|(it, leader)| it.is_disconnected(leader))
    }

    /// Records for how long no quorum has answered the probes of this server.
    ///
    /// `outage-elects-nobody`: when the network is back, the followers may reach each other before
    /// they reach the leader. An election would then restart all session timeouts for nothing.
    pub(super) fn record_quorum_silence(&mut self, now_ms: u64, unanswered_ms: u64) {
        if unanswered_ms >= SUSPICION_TTL_MS + 2 * self.shared.leases.lock().round_trip_ms() {
            self.suspicions.excused_until_ms = now_ms + (2 * unanswered_ms).min(MAX_RECONNECT_MS);
        }
    }

    /// After a heartbeat timeout, ends the role if the voters agree, and queries them otherwise.
    /// Call on every tick.
    pub(super) fn check_leader_liveness(&mut self, now_ms: u64) {
        let Some(leader) = self.leader().filter(|_| self.has_heartbeat_timed_out(now_ms)) else {
            self.suspicions.asked_ms = None;
            return;
        };
        if self.is_pause_tolerated(now_ms) {
            return self.pauses.record_tolerated_pause(now_ms);
        }
        let me = self.me();
        let epoch = self.epoch();
        let agrees = |sid| sid != leader && (sid == me || self.suspicions.has_agreed(now_ms, sid));
        if leader == me {
            if !self.shared.is_quorum(|sid| !agrees(sid)) || mutant!(ResignsOnSilence) {
                return self.end_role(now_ms, RoleEnd::FollowersLeft);
            }
        } else if (self.shared.is_quorum(|sid| agrees(sid) && self.is_responsive(now_ms, sid))
            || mutant!(LeftAlone))
            && !mutant!(SilenceTolerated)
        {
            // The others wait for this agreement.
            self.send_suspicions(leader, Suspicion { epoch, wants_reply: false });
            let heard_ms = now_ms - self.leader_silence_ms(now_ms).unwrap_or(0);
            self.pauses.suspect(Suspect { leader, heard_ms, is_offline: self.is_leader_offline() });
            self.end_role(now_ms, RoleEnd::LeaderSilent);
            return self.election.iter_mut().for_each(|election| election.set_silent(leader));
        }
        if self.suspicions.asked_ms.is_none() {
            match self.leader_silence_ms(now_ms) {
                Some(ms) => {
                    info!(
                        "No heartbeat from leader {leader} for {ms} ms; checking with the other \
                         voters"
                    )
                }
                None => {
                    info!("No heartbeat from a quorum; checking whether the voters still follow")
                }
            }
        }
        if self.suspicions.asked_ms.is_none_or(|asked_ms| now_ms >= asked_ms + HEARTBEAT_MS) {
            self.suspicions.asked_ms = Some(now_ms);
            self.send_suspicions(leader, Suspicion { epoch, wants_reply: true });
        }
    }

    /// Raises the heartbeat timeout if a vote shows that a replaced leader is alive.
    pub(super) fn adapt_heartbeat_timeout(&mut self, now_ms: u64, from: Sid, vote: &Notification) {
        let Some(suspect) = self.pauses.record_vote(from) else { return };
        let pause_ms = now_ms.saturating_sub(suspect.heard_ms);
        // A process that votes in its first round was restarted. A pause beyond syncLimit ends the
        // role whatever the heartbeat timeout is, so a higher one would only delay the failover.
        if vote.election_epoch > 1 && pause_ms < self.sync_limit_ms() {
            let max_session_ms = self.shared.options.max_session_ms + self.sync_limit_ms();
            self.pauses.raise_timeout(now_ms, suspect, max_session_ms);
            let timeout_ms = self.pauses.min_timeout_ms(now_ms, suspect.is_offline);
            info!(
                "Former leader {from} is alive after {pause_ms} ms of silence; the silence \
                 timeout is now {} ms",
                timeout_ms.clamp(self.shared.heartbeat_timeout_ms(), self.sync_limit_ms())
            );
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

    /// Handles another server's suspicion of a leader.
    pub(super) fn handle_suspicion(&mut self, now_ms: u64, from: Sid, suspicion: Suspicion) {
        let is_own_leader = match &self.state {
            State::Following(following) => following.epoch() == suspicion.epoch,
            State::Leading(leading) => leading.epoch() == suspicion.epoch,
            State::Ending { .. } | State::Pausing { .. } | State::Looking => false,
        };
        if is_own_leader && self.shared.quorum.is_voter(from) {
            self.suspicions.agreed.insert(from, now_ms);
        }
        // To the leader itself, an agreement means that this server has left.
        let agrees = !is_own_leader
            || (self.leader() != Some(from)
                && self.has_heartbeat_timed_out(now_ms)
                && !self.is_pause_tolerated(now_ms));
        if suspicion.wants_reply
            && agrees
            && let Some(election) = &mut self.election
        {
            election.send_suspicion(from, Suspicion { wants_reply: false, ..suspicion });
        }
        self.check_leader_liveness(now_ms);
        self.after_role_change(now_ms);
    }
}
