//! Remembers the epochs of listed voters that do not stand for this election: they have a leader,
//! or support a candidate that this server does not list. Their server list may differ from this
//! one, so their ensemble can run without being a quorum here (`newcomer-waits`).

use crate::config::quorum::Sid;
use crate::wire::notification::Notification;
use crate::wire::vote::PeerState;
use std::collections::{BTreeMap, BTreeSet};

/// The epoch in the last notification of each such voter. It outlasts the voter's connection,
/// because its data does.
#[derive(Debug, Default)]
pub(super) struct OtherEnsembles {
    epochs: BTreeMap<Sid, i64>,
}

impl OtherEnsembles {
    /// Records the notification of one of the `voters`.
    pub(super) fn record(
        &mut self,
        from: Sid,
        notification: &Notification,
        voters: &BTreeSet<Sid>,
    ) {
        // A server that is no candidate itself votes for `i64::MIN`.
        let leader = notification.leader;
        let is_for_unlisted = !voters.contains(&leader) && leader != Sid(i64::MIN);

        if notification.state != Some(PeerState::Looking) || is_for_unlisted {
            self.epochs.insert(from, notification.peer_epoch);
        } else {
            self.epochs.remove(&from);
        }
    }

    /// Returns the voters that are in a higher epoch than `epoch`.
    pub(super) fn voters_after(&self, epoch: i64) -> impl Iterator<Item = Sid> {
        self.epochs.iter().filter(move |(_, other)| **other > epoch).map(|(sid, _)| *sid)
    }
}
