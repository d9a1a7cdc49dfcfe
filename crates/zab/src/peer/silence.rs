//! Members agree that nobody hears the leader before they leave it, so that one bad link elects
//! nobody (`one-link-elects-nobody`).
//!
//! A member that does not hear the leader asks the voters, with each tick. Those that do not hear
//! it either, or have no link to it, agree. A question counts as an agreement, too.
//!
//! A leader that hears no quorum asks in the same way. It resigns only when the answers show that
//! its followers have left: if the network is down, no election could succeed, and its lease
//! protects the clients in any case (`silence-is-noticed`).

use super::{Peer, State};
use crate::notification::{Doubt, Notification};
use crate::quorum::Sid;
use crate::shared::{LEADER_SILENT, NO_ANSWER};
use crate::silence::HEARTBEAT_MS;
use log::info;
use oxkeeper_proto::mutant;
use std::collections::BTreeMap;

/// How long the agreement of a voter counts, milliseconds. It is repeated as long as it holds.
const VALID_MS: u64 = 3 * HEARTBEAT_MS;

/// What others say about the present leader.
#[derive(Default)]
pub(super) struct Doubts {
    /// When each voter has agreed last, milliseconds.
    agreed: BTreeMap<Sid, u64>,
    /// When the voters were asked last, milliseconds.
    asked_ms: Option<u64>,
}

impl Doubts {
    fn has_agreed(&self, now_ms: u64, sid: Sid) -> bool {
        self.agreed.get(&sid).is_some_and(|at_ms| now_ms < at_ms + VALID_MS)
    }
}

impl Peer {
    /// Returns for how long a learner with a lease has not heard a working leader.
    fn leader_silence_ms(&self, now_ms: u64) -> Option<u64> {
        let State::Following(following) = &self.state else { return None };
        // A leader that has lost its quorum may still be able to send. Its packets must not keep
        // this server from the election, so only the lease counts then.
        let heard_ms = match self.doubts.has_agreed(now_ms, following.leader()) {
            true => self.lease_base_ms(),
            false => following.last_heard_ms(&self.shared),
        };
        following.is_leased().then(|| self.shared.awake.silence_ms(heard_ms, now_ms))
    }

    /// Returns whether this learner has not heard its leader, or this leader no quorum, for the
    /// configured silence timeout. Always false without leases.
    pub(super) fn is_out_of_touch(&self, now_ms: u64) -> bool {
        match &self.state {
            State::Leading(leading) => leading.is_unanswered(now_ms, &self.shared),
            _ => self.leader_silence_ms(now_ms) >= Some(self.shared.silence_timeout_ms()),
        }
    }

    /// Returns whether a learner's leader has been silent for less time than recent pauses took.
    fn is_pause_tolerated(&self, now_ms: u64) -> bool {
        self.leader_silence_ms(now_ms).is_some_and(|ms| ms < self.pauses.min_timeout_ms(now_ms))
    }

    /// Ends a role that is out of touch if the voters agree, and asks them otherwise. To be called
    /// with each tick.
    pub(super) fn watch_leader(&mut self, now_ms: u64) {
        let Some(leader) = self.leader().filter(|_| self.is_out_of_touch(now_ms)) else {
            self.doubts.asked_ms = None;
            return;
        };
        if self.is_pause_tolerated(now_ms) {
            return self.pauses.tolerate(now_ms);
        }
        let (me, epoch) = (self.me(), self.epoch());
        let agrees = |sid| sid != leader && (sid == me || self.doubts.has_agreed(now_ms, sid));
        if leader == me {
            if !self.shared.is_quorum(|sid| !agrees(sid)) || mutant!(ResignsOnSilence) {
                return self.leave(now_ms, NO_ANSWER);
            }
        } else if (self.shared.is_quorum(agrees) || mutant!(LeftAlone))
            && !mutant!(SilenceTolerated)
        {
            // The others wait for this agreement.
            self.send_doubts(leader, Doubt { epoch, is_question: false });
            self.pauses.suspect(leader, now_ms - self.leader_silence_ms(now_ms).unwrap_or(0));
            self.leave(now_ms, LEADER_SILENT);
            return self.election.iter_mut().for_each(|election| election.set_silent(leader));
        }
        if self.doubts.asked_ms.is_none() {
            match self.leader_silence_ms(now_ms) {
                Some(ms) => {
                    info!("No heartbeat from leader {leader} for {ms} ms; asking the voters")
                }
                None => info!("No heartbeat from a quorum; asking the voters"),
            }
        }
        if self.doubts.asked_ms.is_none_or(|asked_ms| now_ms >= asked_ms + HEARTBEAT_MS) {
            self.doubts.asked_ms = Some(now_ms);
            self.send_doubts(leader, Doubt { epoch, is_question: true });
        }
    }

    /// Raises the silence timeout if a vote shows that a replaced leader is alive.
    pub(super) fn learn_pause(&mut self, now_ms: u64, from: Sid, vote: &Notification) {
        let Some(pause_ms) = self.pauses.hear(now_ms, from) else { return };
        // A process that votes in its first round was restarted. A pause beyond syncLimit ends the
        // role whatever the silence timeout is, so a higher one would only delay the failover.
        if vote.election_epoch > 1 && pause_ms < self.sync_limit_ms() {
            let max_session_ms = self.shared.options.max_session_ms + self.sync_limit_ms();
            self.pauses.learn(now_ms, pause_ms, max_session_ms);
            info!(
                "Former leader {from} is alive after {pause_ms} ms of silence; raising the \
                 silence timeout to {} ms until the pauses stop",
                self.pauses.min_timeout_ms(now_ms).min(self.sync_limit_ms())
            );
        }
    }

    /// Sends a doubt to the other voters. A leader also tells its observers.
    fn send_doubts(&mut self, leader: Sid, doubt: Doubt) {
        let Some(election) = &mut self.election else { return };
        let (me, config) = (self.shared.me(), &self.shared.config);
        let others = config.members.keys().filter(|sid| ![me, leader].contains(sid));
        for to in others.filter(|sid| leader == me || config.is_voter(**sid)) {
            election.send_doubt(*to, doubt);
        }
    }

    /// Takes what another member says about a leader.
    pub(super) fn hear_doubt(&mut self, now_ms: u64, from: Sid, doubt: Doubt) {
        let is_own_leader = match &self.state {
            State::Following(following) => following.epoch() == doubt.epoch,
            State::Leading(leading) => leading.epoch() == doubt.epoch,
            State::Ending { .. } | State::Pausing { .. } | State::Looking => false,
        };
        if is_own_leader && self.shared.quorum.is_voter(from) {
            self.doubts.agreed.insert(from, now_ms);
        }
        // To the leader itself, an agreement means that this server has left.
        let agrees = !is_own_leader
            || (self.leader() != Some(from)
                && self.is_out_of_touch(now_ms)
                && !self.is_pause_tolerated(now_ms));
        if doubt.is_question
            && agrees
            && let Some(election) = &mut self.election
        {
            election.send_doubt(from, Doubt { is_question: false, ..doubt });
        }
        self.watch_leader(now_ms);
        self.settle_role(now_ms);
    }
}
