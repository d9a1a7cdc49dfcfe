//! Votes, their order, and which of them count as equal.

use crate::config::quorum::Sid;
use std::fmt;

/// The state of a server, with its number on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(i32)]
pub enum PeerState {
    /// Looking for a leader.
    Looking = 0,
    /// Following a leader.
    Following = 1,
    /// Leading.
    Leading = 2,
    /// Following a leader without a vote.
    Observing = 3,
}

impl PeerState {
    /// Returns the state with this number.
    pub fn from_wire(number: i32) -> Option<Self> {
        [PeerState::Looking, PeerState::Following, PeerState::Leading, PeerState::Observing]
            .into_iter()
            .find(|state| *state as i32 == number)
    }
}

/// Writes the state as Java's log does.
impl fmt::Display for PeerState {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            PeerState::Looking => "LOOKING",
            PeerState::Following => "FOLLOWING",
            PeerState::Leading => "LEADING",
            PeerState::Observing => "OBSERVING",
        })
    }
}

/// A vote for a leader.
#[derive(Clone, Copy, Debug)]
pub struct Vote {
    /// The proposed leader; `i64::MIN` for none.
    pub leader: Sid,
    /// The last zxid of the proposed leader; -1 if its history has a gap, `i64::MIN` in an
    /// observer's own vote.
    pub zxid: i64,
    /// The round of the election.
    pub election_epoch: i64,
    /// The epoch of the proposed leader.
    pub peer_epoch: i64,
    /// The state of the voter.
    pub state: PeerState,
    /// The version of the notification with the vote; 0 where Java creates its `Vote` without a
    /// version.
    pub version: i32,
}

impl Vote {
    /// Returns whether both are for the same leader, by the rules of Java's `Vote.equals`. Votes of
    /// looking servers must be equal. Those of servers that lead or follow may differ in zxid and
    /// round, and a server before 3.4.6 (version -1) keeps the epoch from before the election.
    pub fn agrees_with(&self, other: &Vote) -> bool {
        if self.state == PeerState::Looking || other.state == PeerState::Looking {
            return self.rank() == other.rank() && self.election_epoch == other.election_epoch;
        }
        self.leader == other.leader
            && (self.version.signum() != other.version.signum()
                || self.peer_epoch == other.peer_epoch)
    }

    /// The key by which votes are ordered: the candidate's epoch, its last zxid, and its id.
    pub fn rank(&self) -> (i64, i64, Sid) {
        (self.peer_epoch, self.zxid, self.leader)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use PeerState::{Following, Leading, Looking};

    #[test]
    fn looking_votes_match_exactly_and_decided_votes_by_leader_and_epoch() {
        let vote = |leader, zxid, election_epoch, peer_epoch, state, version| Vote {
            leader: Sid(leader),
            zxid,
            election_epoch,
            peer_epoch,
            state,
            version,
        };
        let base = vote(3, 10, 1, 5, Looking, 0);
        for (one, other, agree) in [
            (base, base, true),
            (base, vote(3, 10, 1, 5, Following, 2), true),
            (base, vote(2, 10, 1, 5, Looking, 0), false),
            (base, vote(3, 11, 1, 5, Looking, 0), false),
            (base, vote(3, 10, 2, 5, Following, 0), false),
            (base, vote(3, 10, 1, 6, Leading, 0), false),
            (vote(3, 10, 1, 5, Following, 2), vote(3, 99, 9, 5, Leading, 2), true),
            (vote(3, 10, 1, 5, Following, 0), vote(3, 99, 9, 5, Leading, 0), true),
            (vote(3, 10, 1, 5, Following, 2), vote(3, 10, 1, 6, Leading, 2), false),
            // One of them does not keep its epoch: the leader has to do.
            (vote(3, 10, 1, 5, Following, 2), vote(3, 10, 1, 6, Leading, 0), true),
            (vote(3, 10, 1, 5, Following, -1), vote(3, 10, 1, 6, Leading, 0), true),
            (vote(3, 10, 1, 5, Following, 2), vote(2, 10, 1, 5, Leading, 0), false),
        ] {
            assert_eq!(
                (one.agrees_with(&other), other.agrees_with(&one)),
                (agree, agree),
                "{one:?} {other:?}"
            );
        }
        assert!(vote(1, 0, 0, 1, Looking, 0).rank() > vote(3, 99, 9, 0, Looking, 0).rank());
        assert!(vote(3, 1, 0, 1, Looking, 0).rank() > vote(1, 1, 9, 1, Looking, 0).rank());
        assert!(vote(1, 0, 0, 0, Looking, 0).rank() > vote(3, i64::MIN, 9, 0, Looking, 0).rank());
    }
}
