//! The candidates that this server does not support, although their votes may rank highest.
//!
//! | the candidate | no vote | not joined | until |
//! |---|---|---|---|
//! | lacks transactions committed here | x | x | its last zxid changes |
//! | is unrestored, and behind this restored server | x | x | this server has joined an ensemble |
//! | is this server, with data that it has lost | x | x | this server has joined an ensemble |
//! | has transferred leadership | | x | it votes again, or leads a later epoch |
//! | has an unreachable quorum port | x | | the others have had time to win |
//!
//! The first three protect data. The last two are heuristics that avoid a failed election.

mod restored;
mod unreachable;

use super::Candidate;
use crate::config::quorum::Sid;
use crate::interface::waiting::Obstacle;
use crate::wire::vote::Vote;
use oxkeeper_proto::Zxid;
use restored::RestoreGuard;
use std::collections::BTreeMap;
use unreachable::UnreachableLeaders;

pub(crate) use restored::RESTORED_EPOCH;

/// This many consecutive connections closed before LEADERINFO mean that the leader refuses this
/// server. One or two also occur when the leader steps down.
const REJECTION_THRESHOLD: u32 = 3;

/// The reasons that this server knows for not supporting a candidate.
#[derive(Debug)]
pub(crate) struct Exclusions {
    me: Sid,
    /// What this server offers in the current election.
    own: Option<Candidate>,
    /// The leaders that lack transactions committed here, each with the last zxid that it had then.
    lacking_commits: BTreeMap<Sid, i64>,
    /// Set while this server is restored from a backup and has not joined an ensemble.
    restored: Option<RestoreGuard>,
    /// The last leader that has transferred leadership, and its epoch. It says that it leads until
    /// its followers have disconnected.
    former_leader: Option<(Sid, i64)>,
    unreachable: UnreachableLeaders,
    /// The leader that has closed this server's last quorum connections without an answer, and the
    /// number of those connections.
    rejections: Option<(Sid, u32)>,
}

impl Exclusions {
    pub(crate) fn new(me: Sid) -> Self {
        Self {
            me,
            own: None,
            lacking_commits: BTreeMap::new(),
            restored: None,
            former_leader: None,
            unreachable: UnreachableLeaders::default(),
            rejections: None,
        }
    }

    pub(crate) fn begin_election(&mut self, now_ms: u64, own: Candidate) {
        self.own = Some(own);
        self.unreachable.begin_election(now_ms);
    }

    /// Returns whether this server may adopt a vote.
    pub(crate) fn may_vote_for(&self, vote: &Vote) -> bool {
        !self.endangers_data(vote) && (vote.leader == self.me || !self.is_avoided(vote.leader))
    }

    /// Returns whether this server may join the leader that another one has decided for.
    pub(crate) fn may_join(&self, vote: &Vote) -> bool {
        let has_transferred = self
            .former_leader
            .is_some_and(|(leader, epoch)| vote.leader == leader && vote.peer_epoch <= epoch);
        !self.endangers_data(vote) && !has_transferred
    }

    fn endangers_data(&self, vote: &Vote) -> bool {
        self.lacks_commits(vote.leader, vote.zxid)
            || self.restored.as_ref().is_some_and(|restored| restored.conflicts_with(vote))
            || self.is_for_lost_data(vote)
    }
}

/// Safety rules: `committed-stays` and `restored-votes-lowest`.
impl Exclusions {
    pub(crate) fn record_lacking_commits(&mut self, leader: Sid, zxid: i64) {
        self.lacking_commits.insert(leader, zxid);
    }

    /// Returns whether `leader` was found to lack transactions committed here, and still has the
    /// same last zxid as then.
    pub(crate) fn lacks_commits(&self, leader: Sid, zxid: i64) -> bool {
        self.lacking_commits.get(&leader) == Some(&zxid)
    }

    /// Returns whether this is a vote for this server from before it was emptied or restored: the
    /// vote claims an epoch and a zxid that this server no longer has. Others may still pass it on,
    /// and it would outrank a voter that has the data. It does so by its epoch alone, so that also
    /// holds if the lost files had no transaction.
    pub(crate) fn is_for_lost_data(&self, vote: &Vote) -> bool {
        vote.leader == self.me
            && vote.peer_epoch > 0
            && self.own.is_some_and(|own| own.epoch == 0 && (vote.zxid > own.zxid || own.zxid == 0))
    }

    /// Sets the zxid to which this server was restored; `None` once it has joined an ensemble.
    pub(crate) fn set_restored(&mut self, last: Option<Zxid>) {
        self.restored = last.map(RestoreGuard::new);
    }

    pub(crate) fn is_restored(&self) -> bool {
        self.restored.is_some()
    }

    /// If this server was restored from a backup, and waits because another member was not, returns
    /// the obstacle that names that member. `votes` has the last vote of each voter.
    pub(super) fn restore_obstacle(&self, votes: impl Iterator<Item = Vote>) -> Option<Obstacle> {
        self.restored.as_ref()?.obstacle(votes)
    }
}

/// Heuristics: the former leader, and `unreachable-is-avoided`.
impl Exclusions {
    pub(crate) fn record_transfer(&mut self, leader: Sid, epoch: i64) {
        self.former_leader = Some((leader, epoch));
    }

    /// Records that a server no longer claims to lead.
    pub(crate) fn record_looking(&mut self, sid: Sid) {
        self.former_leader.take_if(|(leader, _)| *leader == sid);
    }

    /// Records that a leader has closed a link without an answer. Returns whether this link is the
    /// one that makes [`Self::is_rejected_by`] true.
    pub(crate) fn record_rejection(&mut self, leader: Sid) -> bool {
        let before = self.rejections.filter(|(sid, _)| *sid == leader);
        let links = before.map_or(1, |(_, links)| links.saturating_add(1));
        self.rejections = Some((leader, links));
        links == REJECTION_THRESHOLD
    }

    pub(crate) fn clear_rejections(&mut self) {
        self.rejections = None;
    }

    /// Returns whether `leader` has closed enough consecutive connections without an answer to show
    /// that it refuses this server.
    pub(crate) fn is_rejected_by(&self, leader: Sid) -> bool {
        self.rejections.is_some_and(|(sid, links)| sid == leader && links >= REJECTION_THRESHOLD)
    }

    pub(crate) fn record_unreachable(&mut self, now_ms: u64, leader: Sid) {
        self.unreachable.add(now_ms, leader);
    }

    /// Records that this server serves under a leader, or as that leader.
    pub(crate) fn record_established(&mut self, leader: Sid) {
        self.unreachable.mark_reachable(leader);
        self.clear_rejections();
    }

    /// Returns whether votes for `sid` are currently ignored because its quorum port was
    /// unreachable.
    pub(crate) fn is_avoided(&self, sid: Sid) -> bool {
        self.unreachable.is_avoided(sid)
    }

    pub(crate) fn is_due_for_retry(&self, sid: Sid) -> bool {
        self.unreachable.is_due_for_retry(sid)
    }

    pub(crate) fn connect_timeout_ms(&self) -> u64 {
        self.unreachable.connect_timeout_ms()
    }

    /// When [`Self::advance`] makes more servers eligible.
    pub(crate) fn next_timer_ms(&self) -> u64 {
        self.unreachable.next_timer_ms()
    }

    pub(crate) fn advance(&mut self, now_ms: u64) {
        self.unreachable.advance(now_ms);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::vote::PeerState;
    use Event::*;

    const ME: Sid = Sid(1);
    const CANDIDATE: Sid = Sid(2);
    const OTHER: Sid = Sid(3);
    const LAST: Zxid = Zxid::new(4, 7);

    #[derive(Clone, Copy, Debug)]
    enum Event {
        LacksCommitsAt(Zxid),
        RestoredTo(Zxid),
        TransferredIn(i64),
        Looking(Sid),
        Unreachable(Sid, u64),
        Established(Sid),
        ElectionAt(u64),
        TickAt(u64),
    }

    fn after(events: &[Event]) -> Exclusions {
        let own = Candidate { zxid: LAST.0, epoch: 4, has_gap: false };
        let mut exclusions = Exclusions::new(ME);
        for &event in events {
            match event {
                LacksCommitsAt(zxid) => exclusions.record_lacking_commits(CANDIDATE, zxid.0),
                RestoredTo(zxid) => exclusions.set_restored(Some(zxid)),
                TransferredIn(epoch) => exclusions.record_transfer(CANDIDATE, epoch),
                Looking(sid) => exclusions.record_looking(sid),
                Unreachable(sid, at_ms) => exclusions.record_unreachable(at_ms, sid),
                Established(sid) => exclusions.record_established(sid),
                ElectionAt(at_ms) => exclusions.begin_election(at_ms, own),
                TickAt(at_ms) => exclusions.advance(at_ms),
            }
        }
        exclusions
    }

    fn vote_for(leader: Sid) -> Vote {
        Vote {
            leader,
            zxid: LAST.0,
            election_epoch: 1,
            peer_epoch: 4,
            state: PeerState::Looking,
            version: 0,
        }
    }

    #[test]
    fn each_exclusion_has_its_scope_and_its_end() {
        let failed = Unreachable(CANDIDATE, 0);
        for (events, may_vote, may_join) in [
            (&[][..], true, true),
            (&[LacksCommitsAt(LAST)], false, false),
            (&[LacksCommitsAt(Zxid::new(4, 6))], true, true),
            (&[RestoredTo(LAST.next())], false, false),
            (&[RestoredTo(LAST)], true, true),
            (&[TransferredIn(4)], true, false),
            (&[TransferredIn(3)], true, true),
            (&[TransferredIn(4), Looking(OTHER)], true, false),
            (&[TransferredIn(4), Looking(CANDIDATE)], true, true),
            (&[failed, TickAt(1199)], false, true),
            (&[failed, TickAt(1200)], true, true),
            (&[failed, Unreachable(OTHER, 1), TickAt(399)], false, true),
            (&[failed, Unreachable(OTHER, 1), TickAt(400)], true, true),
            (&[failed, ElectionAt(59_999)], false, true),
            (&[failed, ElectionAt(60_000)], true, true),
            (&[failed, Established(CANDIDATE)], true, true),
        ] {
            let exclusions = after(events);
            assert_eq!(exclusions.may_vote_for(&vote_for(CANDIDATE)), may_vote, "{events:?}");
            assert_eq!(exclusions.may_join(&vote_for(CANDIDATE)), may_join, "{events:?}");
        }
    }

    #[test]
    fn a_server_excludes_itself_only_for_data_that_it_has_lost() {
        for (epoch, zxid, may_vote) in [(4, LAST.0, true), (0, LAST.0, true), (0, 0, false)] {
            let mut exclusions = after(&[Unreachable(ME, 0)]);
            exclusions.begin_election(0, Candidate { zxid, epoch, has_gap: false });
            assert_eq!(exclusions.may_vote_for(&vote_for(ME)), may_vote, "{epoch} {zxid}");
        }
    }

    #[test]
    fn three_rejections_in_a_row_are_reported_once() {
        for (leaders, is_rejected) in [
            (&[2, 2][..], false),
            (&[2, 2, 3, 2], false),
            (&[2, 2, 2], true),
            (&[2, 2, 2, 2], true),
        ] {
            let mut exclusions = Exclusions::new(ME);
            let reports =
                leaders.iter().filter(|id| exclusions.record_rejection(Sid(**id))).count();
            assert_eq!(reports, usize::from(is_rejected), "{leaders:?}");
            assert_eq!(exclusions.is_rejected_by(CANDIDATE), is_rejected, "{leaders:?}");
        }
    }
}
