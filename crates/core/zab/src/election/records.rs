//! One record for each server that has sent a notification. Everything that the election knows
//! about the votes of others is read from these records.

use crate::config::Config;
use crate::config::quorum::{Quorum, Sid};
use crate::wire::vote::{PeerState, Vote};
use std::collections::BTreeMap;

/// Limits the remembered leaders and followers, since anyone can connect to the election port.
const MAX_ROLES: usize = 256;

/// What a server has said. The fields are ordered by how long they are kept, the longest first.
#[derive(Debug, Default)]
pub(super) struct VoterRecord {
    /// Its last vote. This outlasts its connection, because its data does.
    pub last: Option<Vote>,
    /// Whether that vote was for a candidate that this server did not list.
    pub is_for_unlisted: bool,
    /// Its last vote for such a candidate, and the quorum rule of its server list, until it
    /// supports a listed one. See `other_list.rs`.
    pub other_list: Option<(Vote, Quorum)>,
    /// Its best offer: epoch and zxid.
    pub offer: Option<(i64, i64)>,
    /// Whether it has elected the leader of the last decision, and has not left that leader since.
    pub is_supporter: bool,

    /// Kept until this server's role ends: the vote with which it leads or follows, and its
    /// configuration if it leads. Only this is recorded for a server that is not a voter.
    pub role: Option<(Vote, Option<Config>)>,
    /// Kept likewise: the vote that elected its leader, see `original_vote.rs`.
    pub original: Option<Vote>,

    /// Kept until the next election.
    pub presence: Presence,
    /// Kept likewise: its vote in [`Tally::Decided`].
    pub decided: Option<Vote>,
    /// Kept until the next round: its vote in [`Tally::Round`].
    pub counted: Option<Vote>,
}

impl VoterRecord {
    /// The fields that are not tested here are set only after `last`.
    fn is_empty(&self) -> bool {
        let has_vote = self.last.is_some() || self.counted.is_some() || self.role.is_some();
        !has_vote && self.offer.is_none() && !self.is_supporter
    }
}

/// Whether a voter has sent a LOOKING notification in this election.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Presence {
    #[default]
    Unheard,
    Looking,
    /// It has, but its history has a gap, so its vote does not count.
    WithGap,
}

/// The two sets of votes in which the election looks for a quorum.
#[derive(Clone, Copy, Debug)]
pub(super) enum Tally {
    /// The votes of this round.
    Round,
    /// The votes of servers that lead or follow, from any round.
    Decided,
}

#[derive(Debug, Default)]
pub(super) struct VoterRecords(BTreeMap<Sid, VoterRecord>);

impl VoterRecords {
    pub(super) fn get(&self, sid: Sid) -> &VoterRecord {
        const UNHEARD: &VoterRecord = &VoterRecord {
            last: None,
            is_for_unlisted: false,
            other_list: None,
            offer: None,
            is_supporter: false,
            role: None,
            original: None,
            presence: Presence::Unheard,
            decided: None,
            counted: None,
        };
        self.0.get(&sid).unwrap_or(UNHEARD)
    }

    /// Returns the record of a configured server, and creates it if necessary.
    pub(super) fn get_mut(&mut self, sid: Sid) -> &mut VoterRecord {
        self.0.entry(sid).or_default()
    }

    /// Returns the records in the order of their server ids.
    pub(super) fn iter(&self) -> impl Iterator<Item = (Sid, &VoterRecord)> + Clone {
        self.0.iter().map(|(sid, record)| (*sid, record))
    }

    pub(super) fn vote(&self, tally: Tally, sid: Sid) -> Option<Vote> {
        match tally {
            Tally::Round => self.get(sid).counted,
            Tally::Decided => self.get(sid).decided,
        }
    }

    /// Returns the last vote of each voter.
    pub(super) fn last_votes(&self) -> impl Iterator<Item = Vote> {
        self.0.values().filter_map(|record| record.last)
    }

    /// Records whether any server leads or follows. `config` is the sender's configuration.
    pub(super) fn record_role(&mut self, from: Sid, vote: Vote, config: Option<&Config>) {
        if !matches!(vote.state, PeerState::Leading | PeerState::Following) {
            return self.forget(from, |record| record.role = None);
        }

        let roles = self.0.values().filter(|record| record.role.is_some()).count();
        if roles < MAX_ROLES || self.get(from).role.is_some() {
            let leads = vote.leader == from && vote.state == PeerState::Leading;
            self.get_mut(from).role = Some((vote, config.filter(|_| leads).cloned()));
        }
    }

    /// Makes supporters of exactly those who have voted for the leader of `decision` in its round.
    pub(super) fn record_supporters(&mut self, decision: Vote) {
        let agrees = |vote: Vote| {
            vote.leader == decision.leader && vote.election_epoch == decision.election_epoch
        };
        for record in self.0.values_mut() {
            record.is_supporter =
                record.counted.is_some_and(agrees) || record.decided.is_some_and(agrees);
        }
    }

    pub(super) fn forget_support(&mut self, sid: Sid) {
        self.forget(sid, |record| record.is_supporter = false);
    }

    /// Forgets whom a server followed, or that it led, if it now votes in a later round. Java keeps
    /// that decision, and can join a leader that it has already seen step down.
    pub(super) fn forget_withdrawn_decision(&mut self, from: Sid, round: i64) {
        let is_withdrawn =
            |vote: &mut Vote| vote.state != PeerState::Looking && vote.election_epoch < round;

        self.forget(from, |record| {
            record.decided.take_if(is_withdrawn);
            record.counted.take_if(is_withdrawn);
        });
    }

    pub(super) fn end_role(&mut self) {
        self.0.retain(|_, record| {
            record.role = None;
            record.original = None;
            !record.is_empty()
        });
    }

    pub(super) fn begin_election(&mut self) {
        for record in self.0.values_mut() {
            record.presence = Presence::Unheard;
            record.decided = None;
        }
        self.begin_round();
    }

    pub(super) fn begin_round(&mut self) {
        for record in self.0.values_mut() {
            record.counted = None;
        }
    }

    /// Clears a part of a record. An empty record is dropped, so that unknown senders cannot fill
    /// the memory.
    fn forget(&mut self, sid: Sid, clear: impl FnOnce(&mut VoterRecord)) {
        let Some(record) = self.0.get_mut(&sid) else { return };
        clear(record);
        if record.is_empty() {
            self.0.remove(&sid);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_senders_leave_a_bounded_number_of_records() {
        let vote = |state| Vote {
            leader: Sid(1),
            zxid: 7,
            election_epoch: 1,
            peer_epoch: 1,
            state,
            version: 2,
        };
        let mut records = VoterRecords::default();

        for (state, expected) in [(PeerState::Following, MAX_ROLES), (PeerState::Looking, 0)] {
            for sender in 0..1000 {
                records.record_role(Sid(sender), vote(state), None);
            }
            assert_eq!(records.iter().count(), expected);
        }
    }
}
