//! Counts the queued notifications: joins later rounds, adopts better votes, and finds quorums.

use super::records::Tally;
use super::{Election, Phase, vote_of};
use crate::config::quorum::Sid;
use crate::wire::notification::Notification;
use crate::wire::vote::{PeerState, Vote};

impl Election {
    /// Handles the queued notifications until none is left or the election has ended.
    pub(super) fn drain(&mut self, now_ms: u64) {
        while let Some((from, notification)) = self.next_waiting() {
            if matches!(self.phase, Phase::Finalizing { .. }) {
                let vote = vote_of(&notification, 0);
                if !self.is_better(&vote)
                    && !self.is_from_later_round(&notification)
                    && !self.has_switched_to_avoided(from, &vote)
                {
                    // Java restarts the final wait here, but Oxkeeper must not. While its clients
                    // wait, a voter that has missed a vote repeats its own every 200 ms. That is
                    // the default length of the final wait, so the wait would never end.
                    self.confirm(from, &notification);
                    continue;
                }
                self.phase = Phase::Voting;
            }

            self.resend_at_ms = now_ms.saturating_add(self.wait_ms);
            self.handle(now_ms, from, &notification);
        }
    }

    /// Returns whether the sender votes in a later round. It then does not support the winner of
    /// this round. Java decides anyway, and its winner may wait for that voter until `initLimit`.
    fn is_from_later_round(&self, notification: &Notification) -> bool {
        notification.state == Some(PeerState::Looking)
            && notification.election_epoch > self.round
            && notification.zxid != -1
    }

    fn next_waiting(&mut self) -> Option<(Sid, Notification)> {
        match self.phase {
            Phase::Voting | Phase::Finalizing { .. } => self.waiting.pop_front(),
            Phase::Idle | Phase::Decided { .. } => None,
        }
    }

    fn handle(&mut self, now_ms: u64, from: Sid, notification: &Notification) {
        let is_for_a_voter = self.voters.contains(&notification.leader);
        match notification.state {
            Some(PeerState::Looking) => {
                self.records.forget_withdrawn_decision(from, notification.election_epoch);
                self.handle_looking_vote(now_ms, from, notification, is_for_a_voter)
            }
            Some(PeerState::Following | PeerState::Leading) if is_for_a_voter => {
                self.handle_decided_vote(from, notification)
            }
            Some(PeerState::Following | PeerState::Leading | PeerState::Observing) | None => {}
        }
    }

    /// Handles the vote of a server that is looking for a leader.
    fn handle_looking_vote(
        &mut self,
        now_ms: u64,
        from: Sid,
        notification: &Notification,
        is_for_a_voter: bool,
    ) {
        // Zxid -1 marks a history with a gap. Ignore the vote if either side has one
        // (`gap-has-no-vote`).
        if self.own_vote().zxid == -1 || notification.zxid == -1 {
            return;
        }
        let vote = Vote { state: PeerState::Looking, ..vote_of(notification, 0) };
        if vote.election_epoch < self.round {
            return;
        }

        // The vote may be one that this server sent before it lost its data. The others drop such a
        // vote only when they see a later round, so this server starts one.
        let is_obsolete = self.exclusions.is_for_lost_data(&vote);
        if vote.election_epoch > self.round || is_obsolete {
            self.round = vote.election_epoch.saturating_add(i64::from(is_obsolete));
            self.records.begin_round();
            self.proposal = self.own_vote();
            self.is_first_proposal = true;
            if is_for_a_voter && self.is_better(&vote) {
                self.propose(&vote);
            }
            self.notify_all();
        } else if is_for_a_voter && self.is_better(&vote) {
            self.propose(&vote);
            self.notify_all();
        } else if is_for_a_voter && from != self.me && self.rank(&vote) < self.rank(&self.proposal)
        {
            // The sender's vote is worse than the proposal. It may have missed the proposal,
            // because it was not LOOKING when that arrived, so repeat it. Java waits until one of
            // the two notifies all voters again. The condition compares ranks, so that if two
            // servers reject each other's votes, only one of them answers, and they do not loop.
            self.send_correction(from);
        }

        if is_obsolete {
            return;
        }
        if !is_for_a_voter {
            // The vote has no valid candidate, so it is not counted. A member that only the pending
            // configuration lists sends such votes, and ignores votes of earlier rounds. That is
            // why this server has joined the sender's round above. Java does not, and waits until
            // the election restarts.
            return;
        }

        self.records.get_mut(from).counted = Some(vote);
        if self.has_quorum() {
            let until_ms = now_ms.saturating_add(self.options.finalize_wait_ms);
            self.phase = Phase::Finalizing { until_ms };
            self.decide_early();
        }
    }

    /// Handles a vote that is no better, during the final wait. It may add a supporter, or announce
    /// that the winner or the designated leader is LEADING.
    fn confirm(&mut self, from: Sid, notification: &Notification) {
        let vote = vote_of(notification, 0);
        if self.designated == Some(from) && vote.leader == from && vote.state == PeerState::Leading
        {
            return self.decide(Vote { state: PeerState::Looking, ..vote });
        }

        if vote.rank() != self.proposal.rank() || vote.election_epoch != self.round {
            return;
        }
        match notification.state {
            Some(PeerState::Looking) => {
                self.records.get_mut(from).counted = Some(vote);
                self.decide_early();
            }
            Some(PeerState::Leading) if from == vote.leader => self.decide(self.proposal),
            _ => {}
        }
    }

    /// Handles the vote of a server that follows or leads.
    fn handle_decided_vote(&mut self, from: Sid, notification: &Notification) {
        let vote = vote_of(notification, notification.version);
        if !self.exclusions.may_join(&vote) {
            return;
        }

        // Like Java, takes round and epoch of the leader from the notification.
        let final_vote = Vote { state: PeerState::Looking, version: 0, ..vote };
        if vote.election_epoch == self.round {
            self.records.get_mut(from).counted = Some(Vote { version: 0, ..vote });
            if self.has_follower_quorum(Tally::Round, &vote)
                && self.can_lead(Tally::Round, &vote)
                && self.rival_of(&vote).is_none()
                && self.missing_founders(&vote).next().is_none()
            {
                self.decide(final_vote);
                return;
            }
        }

        self.records.get_mut(from).decided = Some(vote);
        if self.missing_founders(&vote).next().is_some() {
            return;
        }

        // Two leaders are joined on their own word, without a quorum of followers: a designated
        // one, and one that this server retries after failing to reach it. If the latter runs
        // ZooKeeper, it stays LEADING for `initLimit`, and may have no quorum until this server
        // follows it again.
        let is_retried = vote.leader != self.me && self.exclusions.is_due_for_retry(vote.leader);
        if (self.designated == Some(vote.leader) || is_retried) && self.can_skip_voting(vote.leader)
        {
            return self.decide(final_vote);
        }

        if self.has_follower_quorum(Tally::Decided, &vote) && self.can_lead(Tally::Decided, &vote) {
            self.round = vote.election_epoch;
            self.decide(final_vote);
        } else if vote.state == PeerState::Leading
            && self.oracle() == Some(false)
            && vote.leader != self.me
        {
            // The oracle lets one of two servers lead alone, and it is the other one.
            self.decide(final_vote);
        }
    }

    /// Makes `vote` this server's proposal in the current round.
    fn propose(&mut self, vote: &Vote) {
        self.proposal = Vote { election_epoch: self.round, ..*vote };
        self.is_first_proposal = false;
        // This server's earlier vote may rank higher, and must not be adopted again.
        self.waiting.retain(|(from, _)| *from != self.me);
    }

    /// Joins a leader that others follow, even if by this server's configuration they are no quorum
    /// (`no-election-beside-a-quorum`).
    pub(super) fn join_followed(&mut self) {
        if matches!(self.phase, Phase::Voting | Phase::Finalizing { .. })
            && let Some(vote) =
                self.records.followed_leader(self.candidate.epoch, self.config.version)
            && vote.leader != self.me
            && self.voters.contains(&vote.leader)
            && self.exclusions.may_join(&vote)
            && self.missing_founders(&vote).next().is_none()
        {
            self.round = vote.election_epoch;
            self.decide(Vote { state: PeerState::Looking, version: 0, ..vote });
        }
    }
}
