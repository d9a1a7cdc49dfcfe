//! Drives the election: starts it, passes votes to it, and begins the role that it gives.

use super::{Peer, State};
use crate::config::Config;
use crate::config::quorum::Sid;
use crate::election::{Candidate, Election, ElectionOutput};
use crate::interface::input::{Input, LearnerPort};
use crate::interface::output::{Output, PeerStep};
use crate::interface::role_end::RoleEnd;
use crate::role::following::{Following, Upstream};
use crate::role::leading::Leading;
use crate::wire::notification::{Notification, Suspicion};
use crate::wire::vote::PeerState;
use log::{info, warn};
use oxkeeper_proto::{DataState, OwnVote, Standing, Zxid, mutant};

impl Peer {
    /// Begins an election.
    pub(super) fn start_election(&mut self, now_ms: u64) {
        let Some(election) = &mut self.election else { return };
        // A server that is shutting down after a leadership transfer pauses forever.
        if self.is_retired {
            self.state = State::Pausing { until_ms: u64::MAX };
            return;
        }

        self.shared.history.mark_all_durable();
        self.state = State::Looking;
        self.shared.counts.looking_count += 1;
        self.shared.diagnostics.joining_servers.clear();
        self.looking_since_ms.get_or_insert(now_ms);

        if !self.shared.is_restored() {
            election.exclusions.set_restored(None);
        }
        let state = match self.shared.standing {
            Standing::Gap if !mutant!(GapVotes) => DataState::Gap,
            _ if election.exclusions.is_restored() && !mutant!(RestoredOutranksMembers) => {
                DataState::Restored
            }
            Standing::New => DataState::New,
            Standing::Whole | Standing::Gap => DataState::Whole,
        };
        let vote = state.vote(self.shared.epochs.current(), self.shared.history.last_logged());
        let has_gap = state == DataState::Gap;
        let candidate = Candidate { zxid: vote.zxid.0, epoch: vote.epoch, has_gap };

        self.shared.pass_bootstrap_rules(election);
        let successor = self.next_leader.successor;
        election.designate(self.next_leader.designated.take().or(successor));
        if successor == Some(self.shared.me()) {
            election.lead_as_successor(now_ms, candidate)
        } else {
            election.start(now_ms, candidate)
        }
    }

    /// Returns the vote with which a member has entered its last election.
    pub fn own_vote(&self) -> Option<OwnVote> {
        let Candidate { zxid, epoch, .. } = self.election.as_ref()?.candidate();
        Some(OwnVote { epoch, zxid: Zxid(zxid) })
    }

    /// Handles an input for the election, which gets votes and connection changes in every role.
    pub(super) fn handle_for_election(&mut self, now_ms: u64, input: Input) {
        // A new election connection suggests that a failing learner was restarted.
        if let Input::ElectionLink { peer, is_up: true } = input {
            self.shared.failing_learners.record_reconnect(peer);
        }

        match (input, &mut self.election) {
            (Input::Notification { from, message }, Some(_)) => {
                if let Some(suspicion) = Suspicion::decode(&message) {
                    return self.handle_suspicion(now_ms, from, suspicion);
                }
                match Notification::decode(&message) {
                    Ok(vote) => self.handle_vote(now_ms, from, vote),
                    Err(error) => {
                        warn!("Invalid election notification from server {from}: {error}")
                    }
                }
            }
            (Input::Oracle { answer }, election) => {
                self.shared.oracle = answer;
                if let Some(election) = election {
                    election.set_oracle(answer);
                }
            }
            (Input::ElectionLink { peer, is_up }, Some(election)) => {
                self.detector.record_link_change(peer);
                election.set_disconnected(peer, !is_up)
            }
            _ => {}
        }

        self.poll_election(now_ms);
    }

    fn handle_vote(&mut self, now_ms: u64, from: Sid, vote: Notification) {
        let is_looking = vote.state == Some(PeerState::Looking);
        if is_looking {
            self.shared.leases.lock().record_reachable(now_ms, from, true);
            self.record_joining_server(now_ms, from);
            self.adapt_heartbeat_timeout(now_ms, from, vote.election_epoch);
        } else if vote.state == Some(PeerState::Leading) {
            self.report_refused_leader(from, vote.zxid);
        }

        let was_supporter =
            self.election.as_ref().is_some_and(|election| election.is_supporter(from));
        if let Some(election) = &mut self.election {
            election.notification(now_ms, from, vote.clone());
        }

        if is_looking
            && let Some(reason) = self.reason_to_end_role(now_ms, from, was_supporter, &vote)
        {
            self.end_role(now_ms, reason);
            // Ending the role has cleared the election's queue, so pass the vote again for the next
            // election. Its sender repeats it only after an interval that can grow to
            // `maxNotificationInterval`.
            if let Some(election) = &mut self.election {
                election.notification(now_ms, from, vote);
            }
        }

        self.poll_election(now_ms);
        self.recheck_promise(now_ms);
        self.report_restore();
    }

    /// Checks again whether the promise of a new server counts, after the election has heard more
    /// of the voters (`newcomer-waits`).
    pub(super) fn recheck_promise(&mut self, now_ms: u64) {
        if self.shared.standing != Standing::New {
            return;
        }

        let summary = self.election.as_ref().map(Election::voter_summary);
        self.shared.voter_summary = summary.unwrap_or_default();

        let result = match &mut self.state {
            State::Leading(leading) => {
                leading.finish_discovery(now_ms, &mut self.shared);
                Ok(())
            }
            State::Following(following) => following.recheck_promise(now_ms, &mut self.shared),
            _ => Ok(()),
        };

        if let Err(reason) = result {
            self.end_role(now_ms, reason);
            self.after_role_change(now_ms);
        }
    }

    /// Processes the outputs of the election.
    pub(super) fn poll_election(&mut self, now_ms: u64) {
        while let Some(output) = self.election.as_mut().and_then(Election::poll) {
            match output {
                ElectionOutput::Send { to, message } => {
                    self.shared.outputs.push_back(Output::Peer(PeerStep::Notify { to, message }))
                }
                ElectionOutput::Elected { leader, .. } => self.begin_role(now_ms, leader),
                ElectionOutput::VoterLooking { from } => self.handle_looking_voter(now_ms, from),
                ElectionOutput::NewerConfig { from, config } => {
                    self.adopt_config(now_ms, from, config)
                }
            }
        }
    }

    /// Implements `zookeeper.leader.maxTimeToWaitForEpoch`.
    fn handle_looking_voter(&mut self, now_ms: u64, from: Sid) {
        if let State::Leading(leading) = &self.state
            && let Some(timeout_ms) = self.shared.options.epoch_timeout_ms
            && leading.is_quorum_overdue(now_ms, timeout_ms)
        {
            info!("Server {from} voted for this server but is LOOKING again");
            self.shared.counts.disloyal_voters += 1;
            self.end_role(now_ms, RoleEnd::VoterLooking);
        }
    }

    /// Adopts a later configuration from a vote, unless this server has a role.
    fn adopt_config(&mut self, now_ms: u64, from: Sid, config: Config) {
        // A server that a rebuild has omitted still has the old list, with a higher version.
        let is_omitted =
            self.shared.restore.is_some() && !self.shared.config.members.contains_key(&from);
        if is_omitted || matches!(self.state, State::Leading(_) | State::Following(_)) {
            return;
        }

        let has_changed = self.shared.activate(config);
        self.update_election_config();
        if has_changed && self.is_looking() {
            self.start_election(now_ms);
        }
    }

    /// Begins the role that an election has given.
    fn begin_role(&mut self, now_ms: u64, leader: Sid) {
        // A new configuration may have restarted the election since.
        let is_decided = self
            .election
            .as_ref()
            .is_some_and(|e| e.state() != PeerState::Looking && e.vote().leader == leader);
        if !is_decided || !matches!(self.state, State::Looking) {
            return;
        }

        assert!(!self.shared.epochs.is_pending(), "roles-do-not-overlap: epoch not durable");
        assert!(!self.shared.is_replacing(), "staged-until-complete: leftover snapshot");
        debug_assert!(
            self.shared.leases.lock().has_resigned(),
            "disconnect-before-expiry: still renewing the leases of the previous role"
        );

        self.count_election(now_ms);
        let Some(election) = &self.election else { return };
        self.shared.voter_summary = election.voter_summary();
        let connect_timeout_ms = election.exclusions.connect_timeout_ms();
        let is_successor = self.next_leader.successor.take() == Some(self.shared.me());

        self.state = if leader == self.shared.me() {
            State::Leading(Leading::begin(now_ms, &mut self.shared, is_successor, self.epoch_floor))
        } else {
            let is_observer = self.shared.is_observer();
            let upstream = if is_observer && self.shared.options.observer_masters {
                self.masters.next(&mut self.shared, leader)
            } else {
                Upstream { sid: leader, port: LearnerPort::Quorum }
            };
            State::Following(Following::begin(
                now_ms,
                &mut self.shared,
                upstream,
                leader,
                connect_timeout_ms,
            ))
        };
    }

    fn count_election(&mut self, now_ms: u64) {
        let since_ms = self.looking_since_ms.take().unwrap_or(now_ms);
        // Java does not count the elections that an observer waits for.
        if !self.shared.is_observer() {
            self.shared.counts.elections += 1;
            self.shared.counts.last_election_ms = now_ms.saturating_sub(since_ms);
        }
    }

    /// Gives the election the configuration if it has changed.
    pub(super) fn update_election_config(&mut self) {
        if let Some(election) = &mut self.election
            && std::mem::take(&mut self.shared.config_has_changed)
        {
            election.set_config(&self.shared.config, Some(self.shared.last_seen()));
            election.set_observer(self.shared.is_observer());
            self.shared.update_lease_quorums();
        }
    }

    /// Lets election messages announce `currentEpoch` once that is the leader's epoch.
    pub(super) fn announce_epoch(&mut self) {
        let Some(election) = &mut self.election else { return };
        let epoch = match &self.state {
            State::Leading(leading) if leading.is_established() => Some(leading.epoch()),
            State::Following(following) if following.is_serving() => following.synced_epoch(),
            _ => None,
        };

        if self.announced_epoch != epoch
            && let Some(epoch) = epoch
        {
            election.set_established_epoch(epoch);
            self.masters.record_success();
        }
        self.announced_epoch = epoch;
    }
}
