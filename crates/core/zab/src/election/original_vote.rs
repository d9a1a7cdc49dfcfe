//! Finds the vote that elected the current leader, for ZooKeeper 3.4.5.
//!
//! That release joins a running ensemble only if a quorum reports identical votes, and its members
//! keep reporting the vote of the election. Later releases and Oxkeeper report the new epoch
//! instead, so a restarted 3.4.5 server would never find a quorum in a mixed ensemble.

use super::Election;
use crate::wire::vote::{PeerState, Vote};

impl Election {
    /// Returns the original vote for the last decision. The leader's report takes precedence, since
    /// its followers may have decided in different rounds.
    pub(super) fn original_vote(&self) -> Option<Vote> {
        let decision = self.original_decision?;
        let originals = self.records.iter().filter_map(|(_, record)| record.original);
        let mut reports = originals.filter(|vote| vote.leader == decision.leader);

        let of_leader = reports.clone().find(|vote| vote.state == PeerState::Leading);
        let of_round = reports.find(|vote| vote.election_epoch == decision.election_epoch);
        Some(of_leader.or(of_round).unwrap_or(decision))
    }
}
