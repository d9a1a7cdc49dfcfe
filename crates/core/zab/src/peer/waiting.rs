//! Reports why a peer is not serving, or cannot commit, for the health checks.

use super::{Peer, State};
use crate::config::quorum::Sid;
use crate::interface::waiting::{JoinStep, JoiningServer, Obstacle, Waiting};
use crate::role::lost_disks::PossibleLoss;
use oxkeeper_proto::{Standing, Zxid};
use std::collections::BTreeMap;

impl Peer {
    /// Returns why this server does not serve; `None` if it does.
    pub fn waiting(&self, now_ms: u64) -> Option<Waiting> {
        let step = match &self.state {
            State::Ending { .. } => JoinStep::Flushing,
            State::Pausing { .. } | State::Looking => JoinStep::Electing,
            State::Leading(leading) => leading.join_step()?,
            State::Following(following) => following.join_step()?,
        };

        let election_obstacle = || {
            let election = self.election.as_ref()?;
            if step != JoinStep::Electing {
                return None;
            }

            let has_gap = self.shared.standing == Standing::Gap && !self.shared.is_observer();
            if has_gap { Some(Obstacle::Gap) } else { election.obstacle() }
        };

        // A running sync shows that earlier obstacles are gone. The exception is missing committed
        // data, which with a ZooKeeper leader is detected only at the end.
        let is_advancing = matches!(step, JoinStep::Receiving(_) | JoinStep::Synchronising);
        let earlier = self.shared.diagnostics.obstacle.filter(|obstacle| {
            !is_advancing || matches!(obstacle, Obstacle::LeaderLacksCommits { .. })
        });

        // While no election can succeed, no later attempt clears a failed connection.
        let obstacle = match (earlier, election_obstacle()) {
            (
                Some(Obstacle::Unreachable(_) | Obstacle::RejectedByLeader(_)),
                current @ Some(Obstacle::VoteUncounted(_) | Obstacle::OtherAddress { .. }),
            ) => current,
            (_, current @ Some(Obstacle::OtherList { .. })) => current,
            (earlier, current) => earlier.or(current),
        };
        Some(Waiting { step, obstacle: self.obstacle_of_role(now_ms).or(obstacle) })
    }

    /// Returns whether every voter has been heard, and too few of them have data to elect a leader.
    pub fn has_too_few_with_data(&self, now_ms: u64) -> bool {
        let Some(election) = &self.election else { return false };
        let has_gap = self.shared.standing == Standing::Gap;
        let Some(with_gap) = election.voters_with_gap(has_gap) else { return false };

        // The vote of a new server does not count beside a voter with a gap (`newcomer-waits`).
        let uncounted = match self.waiting(now_ms).and_then(|waiting| waiting.obstacle) {
            Some(Obstacle::Newcomer) => Some(self.shared.me()),
            Some(Obstacle::VoteUncounted(sid)) => Some(sid),
            _ => None,
        };
        let has_data = |sid| !with_gap.contains(&sid) && Some(sid) != uncounted;
        !with_gap.is_empty() && !self.shared.quorum.is_reached(has_data)
    }

    /// Returns the restore point of this server if a leader's other data has replaced that state.
    pub fn undone_restore(&self) -> Option<Zxid> {
        self.shared.diagnostics.undone_restore
    }

    /// Returns the last recovery from lost disks that this server has led.
    pub fn possible_loss(&self) -> Option<PossibleLoss> {
        self.shared.diagnostics.possible_loss
    }

    /// Returns what blocks the current role, if anything.
    pub(super) fn obstacle_of_role(&self, now_ms: u64) -> Option<Obstacle> {
        match &self.state {
            State::Leading(leading) => leading.obstacle(now_ms, &self.shared),
            State::Following(following) => following.obstacle(now_ms, &self.shared),
            State::Ending { .. } | State::Pausing { .. } | State::Looking => None,
        }
    }

    /// A server that was restored from a backup does not finish an election while it knows of an
    /// unrestored member with older data (`restored-votes-lowest`). This logs that obstacle when it
    /// appears or changes, and clears it when it is gone.
    pub(super) fn report_restore(&mut self) {
        let election = if self.is_looking() { self.election.as_ref() } else { None };
        match election.and_then(|election| election.restore_obstacle()) {
            Some(obstacle) if self.shared.diagnostics.obstacle == Some(obstacle) => {}
            Some(obstacle) => self.shared.report_obstacle(obstacle),
            None => {
                self.shared
                    .diagnostics
                    .obstacle
                    .take_if(|it| matches!(it, Obstacle::Restored { .. }));
            }
        }
    }

    /// Reports again that a running leader lacks what is committed here. This server does not try
    /// that leader twice, so the obstacle of any attempt in between would otherwise remain.
    pub(super) fn report_refused_leader(&mut self, leader: Sid, zxid: i64) {
        let Some(election) = &self.election else { return };
        if !self.is_looking() || !election.exclusions.lacks_commits(leader, zxid) {
            return;
        }

        let obstacle = self.shared.lacking_commits(leader);
        let is_waiting_for_restore = election.restore_obstacle().is_some();
        if self.shared.diagnostics.obstacle != Some(obstacle) && !is_waiting_for_restore {
            self.shared.report_obstacle(obstacle);
        }
    }

    /// Whether the leader has found that it cannot commit. Learners know it from its PINGs; a
    /// ZooKeeper leader does not report it, and a standalone server does not check.
    pub fn is_stalled(&self) -> bool {
        self.shared.diagnostics.is_stalled
    }

    /// Records that a server has asked for a leader.
    pub(super) fn record_joining_server(&mut self, now_ms: u64, sid: Sid) {
        if self.shared.config.members.contains_key(&sid) {
            let first = JoiningServer { first_ms: now_ms, last_ms: now_ms };
            self.shared.diagnostics.joining_servers.entry(sid).or_insert(first).last_ms = now_ms;
        }
    }

    /// The members that have sent a LOOKING notification since this server's last election began,
    /// and have not synchronised with this server since. A leader can thus tell which of its
    /// missing members are running.
    pub fn joining_servers(&self) -> &BTreeMap<Sid, JoiningServer> {
        &self.shared.diagnostics.joining_servers
    }
}
