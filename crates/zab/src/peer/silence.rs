//! Members agree that nobody hears the leader before they leave it, so that one bad link elects
//! nobody (`one-link-elects-nobody`).
//!
//! A member that does not hear the leader asks the voters, with each tick. Those that do not hear
//! it either, or have no link to it, agree. A question counts as an agreement, too.

use super::{Peer, State};
use crate::notification::Doubt;
use crate::quorum::Sid;
use crate::shared::LEADER_SILENT;
use crate::silence::HEARTBEAT_MS;
use log::info;
use oxkeeper_proto::mutant;
use std::collections::BTreeMap;

/// How long the agreement of a voter counts, milliseconds. It is repeated as long as it holds.
const VALID_MS: u64 = 3 * HEARTBEAT_MS;

/// How long a leader that nobody answered keeps out of the next election, unless it hears a vote.
/// Perhaps it can send and not receive: the others would elect it and not reach it.
pub(super) const DEAF_PAUSE_MS: u64 = 1000;

/// What others say about the present leader.
#[derive(Default)]
pub(super) struct Doubts {
    /// When each voter has agreed last, milliseconds.
    agreed: BTreeMap<Sid, u64>,
    /// When the voters were asked last, milliseconds.
    asked_ms: Option<u64>,
}

impl Peer {
    /// Leaves a silent leader if a quorum agrees, and asks the voters otherwise. To be called with
    /// each tick.
    pub(super) fn watch_leader(&mut self, now_ms: u64) {
        let State::Following(following) = &self.state else { return };
        if !following.is_leader_silent(now_ms, &self.shared) {
            self.doubts.asked_ms = None;
            return;
        }
        let (leader, epoch) = (following.leader(), following.epoch());
        let does_quorum_agree = self.does_quorum_agree(now_ms, leader) || mutant!(LeftAlone);
        if does_quorum_agree && !mutant!(SilenceTolerated) {
            // The others wait for this agreement.
            self.tell_voters(leader, Doubt { epoch, is_question: false });
            self.leave(now_ms, LEADER_SILENT);
            if let Some(election) = &mut self.election {
                election.set_silent(leader);
            }
            return;
        }
        if self.doubts.asked_ms.is_none() {
            info!(
                "Nothing was heard from leader {leader} for {} ms: asking the other voters",
                self.shared.patience_ms(now_ms)
            );
        }
        if self.doubts.asked_ms.is_none_or(|asked_ms| now_ms >= asked_ms + HEARTBEAT_MS) {
            self.doubts.asked_ms = Some(now_ms);
            self.tell_voters(leader, Doubt { epoch, is_question: true });
        }
    }

    /// Lets a leader that nobody answered vote again, since it hears the others.
    pub(super) fn hear_vote(&mut self, now_ms: u64) {
        if std::mem::take(&mut self.is_deaf) && matches!(self.state, State::Pausing { .. }) {
            self.look(now_ms);
        }
    }

    fn does_quorum_agree(&self, now_ms: u64, leader: Sid) -> bool {
        let agrees =
            |sid| self.doubts.agreed.get(&sid).is_some_and(|at_ms| now_ms < at_ms + VALID_MS);
        self.shared.is_quorum(|sid| sid != leader && (sid == self.shared.me() || agrees(sid)))
    }

    fn tell_voters(&mut self, leader: Sid, doubt: Doubt) {
        let Some(election) = &mut self.election else { return };
        for to in self
            .shared
            .quorum
            .voters()
            .iter()
            .filter(|sid| **sid != leader && **sid != self.shared.me())
        {
            election.send_doubt(*to, doubt);
        }
    }

    /// Takes what another member says about a leader.
    pub(super) fn hear_doubt(&mut self, now_ms: u64, from: Sid, doubt: Doubt) {
        let follows =
            matches!(&self.state, State::Following(following) if following.epoch() == doubt.epoch);
        if follows && self.shared.quorum.is_voter(from) {
            self.doubts.agreed.insert(from, now_ms);
        }
        if doubt.is_question
            && !self.hears_leader(now_ms, doubt.epoch)
            && let Some(election) = &mut self.election
        {
            election.send_doubt(from, Doubt { is_question: false, ..doubt });
        }
        self.watch_leader(now_ms);
        self.settle_role(now_ms);
    }

    /// Returns whether this server hears the leader of an epoch, or is that leader.
    fn hears_leader(&self, now_ms: u64, epoch: i64) -> bool {
        match &self.state {
            State::Following(following) => {
                following.epoch() == epoch && !following.is_leader_silent(now_ms, &self.shared)
            }
            State::Leading(leading) => leading.epoch() == epoch,
            State::Ending { .. } | State::Pausing { .. } | State::Looking => false,
        }
    }
}
