//! The votes of a restored server that has not joined an ensemble yet (`restored-votes-lowest`).
//!
//! Its zxid proves nothing: `--bump-epoch` may have raised it, or the backup may be of another
//! ensemble. So it votes with epoch 0, and outranks only empty and other restored servers. But it
//! does not support an unrestored candidate with a lower zxid either, because the operator may be
//! about to restore that one too. It waits.

use crate::config::quorum::Sid;
use crate::interface::waiting::Obstacle;
use crate::wire::packet::epoch_of;
use crate::wire::vote::{PeerState, Vote};
use oxkeeper_proto::Zxid;
use std::collections::BTreeMap;

/// The epoch in the votes for a restored server. Every member of an ensemble has a higher one.
pub(crate) const RESTORED_EPOCH: i64 = 0;

#[derive(Debug)]
pub(super) struct RestoreGuard {
    /// The zxid to which this server was restored.
    last: Zxid,
    /// Maps each voter whose latest vote is for an unrestored server with older data to that
    /// server. The entry remains when the voter stops, since the unrestored data still exists.
    conflicts: BTreeMap<Sid, Sid>,
}

impl RestoreGuard {
    pub(super) fn new(last: Zxid) -> Self {
        Self { last, conflicts: BTreeMap::new() }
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

    pub(super) fn record_vote(&mut self, from: Sid, vote: &Vote) {
        if self.conflicts_with(vote) {
            self.conflicts.insert(from, vote.leader);
        } else {
            self.conflicts.remove(&from);
        }
    }

    /// Returns whether a vote may win. A vote for a restored server may not win while a conflicting
    /// unrestored server is known.
    pub(super) fn allows(&self, vote: &Vote) -> bool {
        vote.peer_epoch > RESTORED_EPOCH || self.conflicts.is_empty()
    }

    pub(super) fn obstacle(&self) -> Option<Obstacle> {
        let unrestored = *self.conflicts.values().next()?;
        Some(Obstacle::Restored { last: self.last, unrestored })
    }
}
