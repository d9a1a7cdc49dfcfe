//! Remembers the vote that elected the current leader, for ZooKeeper 3.4.5.
//!
//! That release joins a running ensemble only if a quorum reports identical votes, and its members
//! keep reporting the vote of the election. Later releases and Oxkeeper report the new epoch
//! instead, so a restarted 3.4.5 server would never find a quorum in a mixed ensemble.

use super::vote_of;
use crate::config::quorum::Sid;
use crate::wire::notification::Notification;
use crate::wire::vote::{PeerState, Vote};
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(super) struct OriginalVote {
    /// This server's decision. It already has the new epoch if the server joined a running leader.
    decision: Option<Vote>,
    /// The original votes according to the voters that lead or follow.
    reported: BTreeMap<Sid, Vote>,
}

impl OriginalVote {
    pub(super) fn record_decision(&mut self, vote: Vote) {
        self.decision = Some(vote);
    }

    /// Records the notification of a voter.
    pub(super) fn record_notification(&mut self, from: Sid, notification: &Notification) {
        if notification.state == Some(PeerState::Looking) {
            self.reported.remove(&from);
        } else if let Some(peer_epoch) = notification.elected_epoch {
            self.reported.insert(from, Vote { peer_epoch, ..vote_of(notification, 0) });
        }
    }

    /// Returns the original vote for the last decision. The leader's report takes precedence, since
    /// its followers may have decided in different rounds.
    pub(super) fn get(&self) -> Option<Vote> {
        let decision = self.decision?;
        let mut reports = self.reported.values().filter(|vote| vote.leader == decision.leader);
        let of_leader = reports.clone().find(|vote| vote.state == PeerState::Leading);
        let of_round = reports.find(|vote| vote.election_epoch == decision.election_epoch);
        Some(*of_leader.or(of_round).unwrap_or(&decision))
    }
}
