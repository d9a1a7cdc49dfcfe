//! Compares votes and decides when an election is over.

use super::exclusions::RESTORED_EPOCH;
use super::records::Tally;
use super::{Election, ElectionOutput, Phase, vote_of};
use crate::config::quorum::Sid;
use crate::wire::notification::Notification;
use crate::wire::vote::{PeerState, Vote};

impl Election {
    /// Decides without a further wait if this server would lead and every voter agrees, is
    /// disconnected or is the silent former leader. Nobody can then offer a better vote.
    pub(super) fn decide_early(&mut self) {
        let agrees = |sid: &Sid| {
            self.records.get(*sid).counted.is_some_and(|vote| vote.agrees_with(&self.proposal))
        };
        let is_absent = |sid: &Sid| self.disconnected.contains(sid) || self.silent == Some(*sid);
        if matches!(self.phase, Phase::Finalizing { .. })
            && self.proposal.leader == self.me
            && self.voters.iter().all(|sid| agrees(sid) || is_absent(sid))
        {
            self.decide(self.proposal);
            self.notify_others();
        }
    }

    /// Ends the election with this vote.
    pub(super) fn decide(&mut self, vote: Vote) {
        let state = match (vote.leader == self.me, self.is_observer) {
            (true, _) => PeerState::Leading,
            (false, false) => PeerState::Following,
            (false, true) => PeerState::Observing,
        };

        self.records.record_supporters(vote);
        self.phase = Phase::Decided { state, vote };
        self.original_decision = Some(vote);
        self.waiting.clear();

        self.outputs.push_back(ElectionOutput::Elected {
            state,
            leader: vote.leader,
            zxid: vote.zxid,
            peer_epoch: vote.peer_epoch,
            election_epoch: vote.election_epoch,
        });
    }

    /// Returns whether the sender of a notification has moved on from the decision: to a later
    /// round, or to a better candidate. Its other votes may have been sent before the decision.
    pub(crate) fn is_withdrawal(&self, notification: &Notification) -> bool {
        let decision = self.vote();
        let vote = vote_of(notification, 0);
        vote.state == PeerState::Looking
            && (vote.election_epoch, self.rank(&vote))
                > (decision.election_epoch, self.rank(&decision))
    }

    /// Returns whether a notification of this round has a vote that this server may not adopt.
    pub(crate) fn is_for_excluded(&self, notification: &Notification) -> bool {
        notification.election_epoch == self.round
            && !self.exclusions.may_vote_for(&vote_of(notification, 0))
    }

    /// Returns whether a voter that supported the proposal now votes for a candidate that this
    /// server avoids as unreachable. The final wait must then be cancelled: the proposal may have
    /// lost its quorum with that voter, and both candidates would fail in every round.
    pub(super) fn has_switched_to_avoided(&self, from: Sid, vote: &Vote) -> bool {
        vote.state == PeerState::Looking
            && vote.election_epoch == self.round
            && self.exclusions.is_avoided(vote.leader)
            && self.rank(vote) > self.rank(&self.proposal)
            && self.records.get(from).counted.is_some_and(|last| last.agrees_with(&self.proposal))
    }

    /// Returns whether a better candidate than the elected one is known, so that the vote was split.
    pub(crate) fn has_better_offer(&self) -> bool {
        let decided = self.vote().rank();
        self.offers().any(|(sid, (epoch, zxid))| (epoch, zxid, sid) > decided)
    }

    /// Returns whether a voter has elected the leader of the decision, and has not left it since.
    pub(crate) fn is_supporter(&self, sid: Sid) -> bool {
        self.records.get(sid).is_supporter
    }

    /// Returns whether a designated leader needs no votes: it leads already, or is this server and
    /// has enough followers.
    pub(super) fn can_skip_voting(&self, leader: Sid) -> bool {
        if leader != self.me {
            return self
                .records
                .get(leader)
                .decided
                .is_some_and(|own| own.leader == leader && own.state == PeerState::Leading);
        }

        let follows = |sid| {
            sid == self.me
                || self.records.get(sid).decided.is_some_and(|vote| vote.leader == self.me)
        };
        !self.candidate.has_gap && self.quorum.is_reached(follows)
    }

    /// The oracle's answer, if two servers vote.
    pub(super) fn oracle(&self) -> Option<bool> {
        if self.quorum.has_two_voters() { self.oracle } else { None }
    }

    /// Returns whether the votes of this round that agree with the proposal are a quorum, also by
    /// the proposed configuration if there is one.
    pub(super) fn has_quorum(&self) -> bool {
        let vote = &self.proposal;
        let agrees = |sid| self.agrees(Tally::Round, sid, vote);
        // A restored server may not win while a conflicting unrestored one is known.
        let may_win = vote.peer_epoch > RESTORED_EPOCH || self.restore_obstacle().is_none();

        // Apply the bootstrap rule in the election already. An elected leader would have to wait
        // for the same servers anyway, but would not notice an existing ensemble while it waits.
        let bootstrap_rule = self.bootstrap_rule.as_ref().filter(|_| self.is_bootstrap_vote(vote));
        self.has_follower_quorum(Tally::Round, vote)
            && may_win
            && self.rival_of(vote).is_none()
            && self.missing_founders(vote).next().is_none()
            && bootstrap_rule.is_none_or(|rule| rule.allows(agrees))
            && self.next_quorum.as_ref().is_none_or(|quorum| quorum.is_reached(agrees))
    }

    pub(super) fn agrees(&self, tally: Tally, sid: Sid, vote: &Vote) -> bool {
        self.records.vote(tally, sid).is_some_and(|other| vote.agrees_with(&other))
    }

    /// Returns whether a new server would found an ensemble with this vote, instead of joining one.
    fn is_bootstrap_vote(&self, vote: &Vote) -> bool {
        vote.peer_epoch <= self.candidate.epoch
    }

    /// Returns the voters without which this vote must not found an empty ensemble
    /// (`founded-by-all-voters`).
    pub(crate) fn missing_founders(&self, vote: &Vote) -> impl Iterator<Item = Sid> {
        // An established leader announces its own epoch, but keeps the zxid of its election. So
        // only epoch 0 shows that a leader has no ensemble yet.
        let is_new = match vote.state {
            PeerState::Looking => self.is_bootstrap_vote(vote),
            _ => vote.peer_epoch == 0,
        };
        let awaited = if is_new && vote.zxid == 0 { &self.awaited_voters[..] } else { &[] };

        // A voter without weight cannot win. If a failed first leader has left it a later epoch, it
        // supports nobody else either, so it need only be empty.
        let is_empty_bystander = move |sid: Sid| {
            let own = self.records.get(sid).counted.filter(|it| it.leader == sid);
            !self.may_lead(sid) && own.is_some_and(|it| it.zxid == 0)
        };
        // A voter that has stopped since its vote may come back with its disk mounted.
        let supports = move |sid: Sid| {
            let agrees = |tally| self.agrees(tally, sid, vote);
            (agrees(Tally::Round) || agrees(Tally::Decided) || is_empty_bystander(sid))
                && !self.is_disconnected(sid)
        };
        awaited.iter().copied().filter(move |sid| *sid != self.me && !supports(*sid))
    }

    /// Returns whether a quorum of the active configuration has decided for this vote. Java also
    /// asks for a quorum of the proposed one, and cannot join if its members never follow.
    pub(super) fn has_follower_quorum(&self, tally: Tally, vote: &Vote) -> bool {
        let agrees = |sid| self.agrees(tally, sid, vote);
        let is_granted =
            self.oracle() == Some(true) && self.quorum.voters().iter().any(|sid| agrees(*sid));
        is_granted || self.quorum.is_reached(agrees)
    }

    /// Returns whether the leader of a vote says itself that it leads, since others may still
    /// follow one that is gone. This server can lead only in its own round, and not with a gap in
    /// its history.
    pub(super) fn can_lead(&self, tally: Tally, vote: &Vote) -> bool {
        if vote.leader == self.me {
            return self.round == vote.election_epoch && !self.candidate.has_gap;
        }
        self.records.vote(tally, vote.leader).is_some_and(|own| own.state == PeerState::Leading)
    }

    /// Returns whether a vote is better than the proposal.
    pub(super) fn is_better(&self, vote: &Vote) -> bool {
        // If nobody could reach this server as the leader, it also accepts a lower-ranked candidate
        // with the same epoch and zxid, since that candidate may need its vote. It does so only
        // while it still votes for itself in this round, so that it cannot switch back and forth.
        // It therefore refuses a candidate whose weight is 0 in the active configuration: a voter
        // that has not seen the proposed one ignores that vote, and the round would never end.
        let own = self.own_vote();
        let gives_way = self.is_first_proposal
            && self.exclusions.is_avoided(self.me)
            && self.quorum.weight(vote.leader) != 0
            && (vote.peer_epoch, vote.zxid) == (own.peer_epoch, own.zxid);
        let outranks = self.rank(vote) > self.rank(&self.proposal);
        let is_preferred = outranks || (gives_way && vote.leader != self.me);

        let is_electable = !self.auto_reconfig
            || self.quorum.is_voter(vote.leader)
            || self.is_needed_joiner(vote.leader);
        self.may_lead(vote.leader)
            && is_electable
            && self.exclusions.may_vote_for(vote)
            && is_preferred
    }

    /// Returns whether a server is in a proposed configuration in which the current voters are no
    /// quorum, as when one voter grows to two. It must then be electable, since it may have the
    /// longest log. Any other joining server would only split the vote: voters that have not seen
    /// the proposal ignore it.
    fn is_needed_joiner(&self, sid: Sid) -> bool {
        self.next_quorum.as_ref().is_some_and(|next| {
            next.is_voter(sid) && !next.is_reached(|other| self.quorum.is_voter(other))
        })
    }

    /// Returns the key by which votes are ordered: epoch, zxid, whether the candidate has weight in
    /// the active configuration, and server id. The third element is added to [`Vote::rank`]. It
    /// ranks a candidate without weight last among equal histories, because servers that do not
    /// know the proposed configuration never vote for such a candidate.
    pub(super) fn rank(&self, vote: &Vote) -> (i64, i64, bool, Sid) {
        let (peer_epoch, zxid, leader) = vote.rank();
        (peer_epoch, zxid, self.quorum.weight(leader) != 0, leader)
    }

    /// Returns whether a server has weight in the active configuration or, unlike in Java, in the
    /// proposed one. A server with a longer log than the others votes for none of them. If the
    /// proposed configuration needs its vote, an election can therefore succeed only if that server
    /// may lead.
    pub(super) fn may_lead(&self, sid: Sid) -> bool {
        self.quorum.weight(sid) != 0
            || self
                .next_quorum
                .as_ref()
                .is_some_and(|next| next.is_voter(sid) && next.weight(sid) != 0)
    }

    /// Returns this server's vote for itself. As in ZooKeeper, `i64::MIN` stands for no candidate,
    /// and makes an observer's vote rank below all others. Zxid -1 marks a history with a gap.
    pub(super) fn own_vote(&self) -> Vote {
        let is_candidate =
            self.quorum.is_voter(self.me) || (self.auto_reconfig && self.is_needed_joiner(self.me));
        let leader = if is_candidate { self.me } else { Sid(i64::MIN) };
        let (zxid, peer_epoch) = match (self.is_observer, self.candidate.has_gap) {
            (true, _) => (i64::MIN, i64::MIN),
            (false, true) => (-1, self.candidate.epoch),
            (false, false) => (self.candidate.zxid, self.candidate.epoch),
        };

        Vote {
            leader,
            zxid,
            election_epoch: self.round,
            peer_epoch,
            state: PeerState::Looking,
            version: 0,
        }
    }
}
