//! Ends a role: closes its connections, and passes what it has learned to the next election.

use super::{Peer, State};
use crate::interface::input::LearnerPort;
use crate::interface::output::{Output, PeerStep, RoleChange};
use crate::interface::role_end::RoleEnd;
use crate::timers::REJECTED_PAUSE_MS;
use log::info;

impl Peer {
    pub(super) fn end_role(&mut self, now_ms: u64, reason: RoleEnd) {
        self.count_rejections(reason);
        info!("Restarting leader election: {reason}");
        if let Some(obstacle) = self.obstacle_of_role(now_ms) {
            self.shared.report_obstacle(obstacle);
        }
        self.shared.diagnostics.is_stalled = false;
        self.leaderless.get_or_insert((now_ms, reason.cause()));

        // These steps read the role, its lease and its vote, so they come first.
        let split_pause_ms = self.record_failed_leader(now_ms, reason);
        let pause_ms = self.prepare_next_election(reason).max(split_pause_ms);
        self.record_role_end(now_ms);
        if self.is_serving() {
            self.shared.had_other_quorum = self.shared.has_other_quorum();
            self.shared.has_served = true;
            self.shared.empty_voters = None;
        }

        self.close_connections();
        self.detector.end_role();
        if let Some(session_key) = &mut self.shared.session_key {
            session_key.interrupt_drain();
        }
        self.shared.leases.lock().resign();
        if let Some(election) = &mut self.election {
            election.stop();
        }

        self.shared.history.mark_commits_provisional();
        self.shared.abandon_snapshot();
        self.shared.outputs.push_back(Output::Role(RoleChange::Look { reason }));
        self.state = State::Ending { step: self.shared.barrier(), pause_ms };
        self.update_isolation(now_ms);
    }

    /// Records whom the next election prefers or excludes. Returns the pause before it, or 0.
    fn prepare_next_election(&mut self, reason: RoleEnd) -> u64 {
        let is_rejected = self.is_rejected_follower();
        let Some(election) = &mut self.election else { return 0 };
        if let State::Leading(leading) = &self.state {
            self.next_leader = leading.next_leader();
        }

        match reason {
            RoleEnd::SuccessorNamed { successor } => {
                self.next_leader.successor = Some(successor);
                if let State::Following(following) = &self.state {
                    election.set_former_leader(following.leader(), following.epoch());
                }
            }
            RoleEnd::Reconfigured { designated } => self.next_leader.designated = designated,
            RoleEnd::LeaderSilent { leader } => election.set_silent(leader),
            RoleEnd::LeaderLacksCommits => election.reject_leader(),
            RoleEnd::FollowerEpochHigher { accepted } => {
                self.epoch_floor = self.epoch_floor.max(accepted)
            }
            // The leader will not step down for this server's higher epoch
            // (`foreign-server-forces-no-election`), so an immediate retry would fail again.
            RoleEnd::LeaderEpochTooLow => return self.shared.options.tick_ms,
            // Pause, because each attempt makes the leader send a whole snapshot.
            RoleEnd::SnapshotNotStored => return self.shared.options.tick_ms,
            RoleEnd::LinkRejected if is_rejected => return REJECTED_PAUSE_MS,
            RoleEnd::LinkRejected
            | RoleEnd::LinkBroken
            | RoleEnd::DiskBlocked
            | RoleEnd::ConnectTimedOut
            | RoleEnd::ConnectFailed
            | RoleEnd::LeaderAbandoned
            | RoleEnd::LeaderSteppedDown
            | RoleEnd::LeaderBehindVoter
            | RoleEnd::SyncTimedOut
            | RoleEnd::LeaderTimedOut
            | RoleEnd::LeaseOverdue
            | RoleEnd::TreeDiverged
            | RoleEnd::Protocol(_)
            | RoleEnd::QuorumConnectTimedOut
            | RoleEnd::QuorumEpochTimedOut
            | RoleEnd::QuorumSyncTimedOut
            | RoleEnd::VoterLooking
            | RoleEnd::VotersLeft
            | RoleEnd::NewServerBehindVoter
            | RoleEnd::EpochsExhausted
            | RoleEnd::FollowersLeft
            | RoleEnd::TooFewFollowers
            | RoleEnd::FollowersStuck
            | RoleEnd::LogFull
            | RoleEnd::CounterExhausted
            | RoleEnd::Deposed
            | RoleEnd::LeadershipTransferred => {}
        }
        0
    }

    /// Closes the role's links and its port.
    fn close_connections(&mut self) {
        let close = |link| Output::Peer(PeerStep::Close { link });
        let close_port = |port| Output::Peer(PeerStep::Listen { on: false, port });

        match &mut self.state {
            State::Leading(leading) => {
                leading.cancel_probes(&mut self.shared);
                self.shared.outputs.extend(leading.links().map(close));
                self.shared.outputs.push_back(close_port(LearnerPort::Quorum));
            }
            State::Following(following) => {
                following.cancel_probes(&mut self.shared);
                self.shared.outputs.extend(following.link().map(close));
                if let Some(observer_master) = following.observer_master() {
                    self.shared.outputs.extend(observer_master.links().map(close));
                    self.shared.outputs.push_back(close_port(LearnerPort::Observers));
                }
            }
            State::Ending { .. } | State::Pausing { .. } | State::Looking => {}
        }
    }
}
