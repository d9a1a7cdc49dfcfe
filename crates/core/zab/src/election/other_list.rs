//! Keeps members with a new server list from electing a leader beside those with the old one
//! (`no-leader-beside-other-list`).
//!
//! While a static list is changed by a rolling restart, a voter can belong to a quorum of either
//! list. If it supports a leader that this server does not list, that leader may acknowledge writes
//! without any server of the quorum that forms here.

use super::records::Tally;
use super::{Election, Phase, vote_of};
use crate::config::quorum::Sid;
use crate::wire::notification::Notification;
use crate::wire::vote::{PeerState, Vote};

impl Election {
    /// Records whether a voter supports an unlisted server, and by which list.
    pub(super) fn record_other_list(&mut self, from: Sid, notification: &Notification) {
        if !self.voters.contains(&from) {
            return;
        }
        let vote = vote_of(notification, 0);

        // A vote of an earlier round is not counted, so the others could still elect without the
        // writes of its sender. It gets a correction, and votes again.
        let is_uncounted =
            vote.state == PeerState::Looking && vote.election_epoch < self.round && vote.zxid != -1;
        if !self.is_unlisted(vote.leader) && is_uncounted {
            return;
        }

        // A list with another version is the result of a reconfiguration, which quorums of both
        // lists have agreed on.
        let list = notification.config.as_ref().and_then(|config| config.as_ref().ok());
        let list = list.filter(|it| it.version == self.config.version);
        self.records.get_mut(from).other_list =
            list.filter(|_| self.is_unlisted(vote.leader)).map(|list| (vote, list.quorum()));

        if matches!(self.phase, Phase::Finalizing { .. }) && self.rival_of(&self.proposal).is_some()
        {
            self.phase = Phase::Voting;
        }
    }

    /// Returns a voter, and the unlisted server that it supports, if that server can have a quorum
    /// without those who agree with `vote`. This outlasts the voter's connection, because the voter
    /// may be the only listed one with the rival's writes.
    pub(super) fn rival_of(&self, vote: &Vote) -> Option<(Sid, Sid)> {
        self.records.iter().find_map(|(voter, record)| {
            let (rival, quorum) = record.other_list.as_ref()?;
            let can_split = self.is_unlisted(rival.leader)
                && rival.peer_epoch >= vote.peer_epoch
                && quorum.is_reached(|sid| !self.agrees(Tally::Round, sid, vote));
            can_split.then_some((voter, rival.leader))
        })
    }

    /// Returns whether a vote names a server that is no voter here. A server that is no candidate
    /// itself votes for `i64::MIN`.
    pub(super) fn is_unlisted(&self, candidate: Sid) -> bool {
        !self.voters.contains(&candidate) && candidate != Sid(i64::MIN)
    }
}
