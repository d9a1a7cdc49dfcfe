//! Notices that a leader recovers an ensemble in which a quorum has lost its disks
//! (`lost-quorum-is-reported`).
//!
//! Those voters may have committed writes that the leader never had. No wait brings them back, so
//! the ensemble serves, and the leader only reports it.

use crate::config::quorum::{Quorum, Sid};
use oxkeeper_proto::Zxid;
use std::collections::BTreeMap;

/// A recovery after which writes may be missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PossibleLoss {
    /// The last transaction that the leader had.
    pub after: Zxid,
    /// When the leader noticed it, on the clock of [`crate::Peer::handle`].
    pub noticed_ms: u64,
}

impl PossibleLoss {
    /// What the operator should do, in lower case and without a full stop.
    pub const REMEDY: &str = "check whether an observer or a backup has a later zxid. If so, \
                              rebuild the ensemble from it: see docs/runbooks/recover.md";

    /// Says what has happened. The text begins in lower case and has no full stop.
    #[must_use]
    pub fn problem(self) -> String {
        format!(
            "writes after zxid {} may be lost: the voters that joined this leader without data are \
             a quorum, and may have committed writes that it lacks",
            self.after
        )
    }
}

/// Which voters had no data when they first joined this leader.
pub(crate) struct EmptyVoters {
    /// The rule at the election. Servers that a later reconfiguration adds are empty too.
    quorum: Quorum,
    /// The leader's last zxid at the election.
    last: Zxid,
    is_empty: BTreeMap<Sid, bool>,
}

impl EmptyVoters {
    pub(crate) fn new(quorum: Quorum, last: Zxid) -> Self {
        Self { quorum, last, is_empty: BTreeMap::new() }
    }

    /// Records whether a learner that has accepted this leader's epoch has no data.
    pub(crate) fn record(&mut self, sid: Sid, is_empty: bool) {
        if self.quorum.is_voter(sid) {
            self.is_empty.entry(sid).or_insert(is_empty);
        }
    }

    /// Returns the loss that is possible if the empty voters are a quorum.
    pub(crate) fn possible_loss(&self, now_ms: u64, has_oracle: bool) -> Option<PossibleLoss> {
        let is_empty = |sid| self.is_empty.get(&sid) == Some(&true);
        let loss = PossibleLoss { after: self.last, noticed_ms: now_ms };
        self.quorum.can_commit(is_empty, has_oracle).then_some(loss)
    }
}
