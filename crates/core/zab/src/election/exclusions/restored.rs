//! The votes of a restored server that has not joined an ensemble yet (`restored-votes-lowest`).
//!
//! Its zxid proves nothing: `--bump-epoch` may have raised it, or the backup may be of another
//! ensemble. So it votes with epoch 0, and outranks only empty and other restored servers. But it
//! does not support an unrestored candidate with a lower zxid either, because the operator may be
//! about to restore that one too. It waits.

use crate::interface::waiting::Obstacle;
use crate::wire::packet::epoch_of;
use crate::wire::vote::{PeerState, Vote};
use oxkeeper_proto::{DataState, Zxid};

/// The epoch in the votes for a restored server. Every member of an ensemble has a higher one.
pub(crate) const RESTORED_EPOCH: i64 = DataState::RESTORED_EPOCH;

#[derive(Debug)]
pub(super) struct RestoreGuard {
    /// The zxid to which this server was restored.
    last: Zxid,
}

impl RestoreGuard {
    pub(super) fn new(last: Zxid) -> Self {
        Self { last }
    }

    /// Returns whether a vote is for an unrestored server whose history ends before this one's.
    pub(super) fn conflicts_with(&self, vote: &Vote) -> bool {
        // A server that leads or follows repeats the zxid of its election, which is outdated.
        // `i64::MAX` takes its place, so that only the epochs are compared. Zxid -1 marks a server
        // that has lost transactions, whose vote is ignored.
        let zxid = if vote.state == PeerState::Looking { vote.zxid } else { i64::MAX };
        vote.peer_epoch > RESTORED_EPOCH
            && vote.zxid != -1
            && (vote.peer_epoch, zxid) < (epoch_of(self.last), self.last.0)
    }

    /// Names an unrestored server with older data, if one of these votes is for it.
    pub(super) fn obstacle(&self, mut votes: impl Iterator<Item = Vote>) -> Option<Obstacle> {
        let unrestored = votes.find(|vote| self.conflicts_with(vote))?.leader;
        Some(Obstacle::Restored { last: self.last, unrestored })
    }
}
