//! Summarises the voters' records: whether a new server's vote may count, and what prevents a
//! decision.

use super::Election;
use super::records::{Presence, Tally};
use crate::config::quorum::Sid;
use crate::interface::waiting::Obstacle;
use crate::wire::vote::PeerState;

/// What this server has heard from the other voters. A server with a new data directory may have
/// lost acknowledged writes, so it uses this summary to decide whether it may help to establish the
/// elected leader (`newcomer-waits`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct VoterSummary {
    /// A voter has offered a later history than the leader's since this server started, or there is
    /// a `voter_in_later_epoch`.
    pub has_newer_voter: bool,
    /// A voter that has a leader in a higher epoch than the one that the elected leader offered.
    pub voter_in_later_epoch: Option<Sid>,
    /// Every voter has been heard in this election, none with a gap in its history.
    pub are_all_present: bool,
    /// The epoch that the leader offered.
    pub leader_epoch: i64,
}

impl VoterSummary {
    /// Returns why the vote of a new server does not count.
    pub(crate) fn obstacle(&self) -> Obstacle {
        self.voter_in_later_epoch.map_or(Obstacle::Newcomer, Obstacle::VoterInLaterEpoch)
    }
}

impl Election {
    /// Summarises the offers of the voters, compared with that of the elected leader
    /// (`newcomer-waits`).
    pub(crate) fn voter_summary(&self) -> VoterSummary {
        let vote = self.vote();
        let leader_offer = self
            .records
            .get(vote.leader)
            .offer
            .unwrap_or_default()
            .max((vote.peer_epoch, vote.zxid));

        // A server without weight cannot lead, and its acknowledgements have committed nothing.
        let is_candidate = |sid: Sid| sid != vote.leader && self.may_lead(sid);
        // A restored server votes with epoch 0, but may have the only copy of recent writes. So
        // offers are also compared by the epoch in their zxid, which is its upper 32 bits.
        let by_data = |(epoch, zxid): (i64, i64)| (epoch.max(zxid >> 32), zxid);
        let has_newer_voter = |(sid, offer): (Sid, (i64, i64))| {
            let is_later = offer > leader_offer || by_data(offer) > by_data(leader_offer);
            is_later && is_candidate(sid) && !self.exclusions.lacks_commits(sid, offer.1)
        };

        // A voter that has a leader, or supports an unlisted candidate, may have another server
        // list. Its ensemble can then run without being a quorum here.
        let is_in_later_epoch = |sid: &Sid| {
            let record = self.records.get(*sid);
            record.last.is_some_and(|last| {
                let is_elsewhere = last.state != PeerState::Looking || record.is_for_unlisted;
                is_elsewhere && last.peer_epoch > vote.peer_epoch && *sid != vote.leader
            })
        };
        let voter_in_later_epoch = self.voters.iter().copied().find(is_in_later_epoch);

        VoterSummary {
            has_newer_voter: voter_in_later_epoch.is_some() || self.offers().any(has_newer_voter),
            voter_in_later_epoch,
            are_all_present: self
                .voters
                .iter()
                .all(|sid| *sid == self.me || self.records.get(*sid).presence == Presence::Looking),
            leader_epoch: vote.peer_epoch,
        }
    }

    /// Returns what prevents a decision, judging by the received notifications.
    pub(crate) fn obstacle(&self) -> Option<Obstacle> {
        let is_connected = |sid: &Sid| !self.disconnected.contains(sid);
        let refused = self
            .refused_config
            .filter(|(from, version)| *version > self.config.version && is_connected(from));
        if let Some((from, version)) = refused {
            return Some(Obstacle::OtherAddress { from, version });
        }

        if self.has_follower_quorum(Tally::Round, &self.proposal)
            && let Some((voter, leader)) = self.rival_of(&self.proposal)
        {
            return Some(Obstacle::OtherList { voter, leader });
        }

        let has_gap = |sid: Sid| self.records.get(sid).presence == Presence::WithGap;
        let can_vote = |sid: Sid| {
            sid == self.me
                || (self.records.get(sid).presence == Presence::Looking && is_connected(&sid))
        };
        let uncounted = self.voters.iter().find(|sid| has_gap(**sid) && is_connected(sid))?;
        (!self.quorum.is_reached(can_vote)).then_some(Obstacle::VoteUncounted(*uncounted))
    }

    /// Returns the voters whose history has a gap; `None` unless all voters are connected and have
    /// been heard in this election.
    pub(crate) fn voters_with_gap(&self, has_own_gap: bool) -> Option<Vec<Sid>> {
        let mut with_gap = Vec::from_iter(has_own_gap.then_some(self.me));
        for sid in self.voters.iter().filter(|sid| **sid != self.me) {
            match self.records.get(*sid).presence {
                _ if self.disconnected.contains(sid) => return None,
                Presence::Unheard => return None,
                Presence::WithGap => with_gap.push(*sid),
                Presence::Looking => {}
            }
        }
        Some(with_gap)
    }

    /// If this server was restored from a backup, and waits because another member was not, returns
    /// the obstacle that names that member. It remains when that member stops, as its data does.
    pub(crate) fn restore_obstacle(&self) -> Option<Obstacle> {
        self.exclusions.restore_obstacle(self.records.last_votes())
    }

    /// Returns the best offer of each voter.
    pub(super) fn offers(&self) -> impl Iterator<Item = (Sid, (i64, i64))> {
        self.records.iter().filter_map(|(sid, record)| Some((sid, record.offer?)))
    }
}
