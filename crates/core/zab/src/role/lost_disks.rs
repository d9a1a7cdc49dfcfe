//! Notices that a leader recovers an ensemble in which a quorum has lost its disks
//! (`lost-quorum-is-reported`).
//!
//! Those voters may have committed writes that the leader never had. No wait brings them back, so
//! the ensemble serves, and the leader only reports it.

use crate::config::quorum::{Quorum, Sid};
use crate::role::shared::Shared;
use log::warn;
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

impl Shared {
    /// Begins to look for empty voters. Call it when this server is elected.
    pub(crate) fn watch_for_empty_voters(&mut self) {
        let last = self.history.last_logged();
        let is_survivor = self.had_other_quorum && (self.was_member() || last > Zxid::ZERO);

        // A leader that fails before it serves may already have filled an empty voter. So what it
        // has seen still counts in its next attempt.
        if is_survivor && self.empty_voters.is_none() {
            let quorum = self.quorum.clone();
            self.empty_voters = Some(EmptyVoters { quorum, last, is_empty: BTreeMap::new() });
        }
    }

    /// Records whether a learner that has accepted this leader's epoch has no data.
    pub(crate) fn record_learner_data(&mut self, sid: Sid, is_empty: bool) {
        if let Some(voters) = self.empty_voters.as_mut().filter(|it| it.quorum.is_voter(sid)) {
            voters.is_empty.entry(sid).or_insert(is_empty);
        }
    }

    /// Reports it once if the empty voters are a quorum. Call it only after a quorum has accepted
    /// this leader's epoch: until then, an operator can still mount their disks.
    pub(crate) fn report_empty_quorum(&mut self, now_ms: u64) {
        let has_oracle = self.oracle.is_some();
        let is_quorum = |voters: &mut EmptyVoters| {
            voters.quorum.can_commit(|sid| voters.is_empty.get(&sid) == Some(&true), has_oracle)
        };
        let Some(voters) = self.empty_voters.take_if(is_quorum) else { return };

        let loss = PossibleLoss { after: voters.last, noticed_ms: now_ms };
        warn!("Recovery from lost disks: {}; {}", loss.problem(), PossibleLoss::REMEDY);
        self.diagnostics.possible_loss = Some(loss);
    }
}
