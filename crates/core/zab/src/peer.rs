//! The Zab state machine of one server: election, discovery, synchronisation and broadcast.
//!
//! Pass an [`Input`] to [`Peer::handle`], then execute each [`Output`] of [`Peer::poll`] in order
//! before the next input, and those of [`Peer::poll_sync_ping`] after a batch of inputs. The peer
//! does no I/O and reads no clock. When it needs a write to be durable, it waits for an input that
//! confirms this.

mod bootstrap;
mod clients;
mod convergence;
mod digests;
mod failure_detection;
mod isolation;
mod leadership_transfer;
mod lease_lapse;
mod membership;
mod reload;
mod role_end;
mod session_key;
mod status;
mod voting;
mod waiting;

use crate::config::options::{DurableState, PeerOptions};
use crate::config::quorum::Sid;
use crate::config::{Config, Member};
use crate::election::{Election, ElectionOptions};
use crate::failover::failure_detection::FailureDetector;
use crate::failover::fsyncs::RecentFsyncs;
use crate::failover::isolation::Isolation;
use crate::history::epochs::Epochs;
use crate::history::{History, HistoryEnd};
use crate::interface::input::{AfterTransfer, Input};
use crate::interface::output::{DiskStep, Output, PeerStep};
use crate::interface::role_end::{ElectionCause, NextLeader, RoleEnd};
use crate::membership::Bootstrap;
use crate::role::following::Following;
use crate::role::leading::Leading;
use crate::role::master_selector::ObserverMasterSelector;
use crate::role::shared::Shared;
use crate::wire::packet::{RequestEncoder, epoch_of};
use bytes::Bytes;
use lease_lapse::LeaseLapse;
use oxkeeper_proto::{EpochStarts, Milestone, Standing, Zxid, mutant};
use std::collections::VecDeque;

pub use crate::timers::ISOLATION_GRACE_MS;
pub use reload::{ServingState, Tail};

/// The role of this server, or its stage between two roles.
enum State {
    /// The last role has ended. The election begins when everything that the role wrote is durable,
    /// so that the vote describes durable data, and no disk completion of this role arrives during
    /// the next one (`roles-do-not-overlap`).
    Ending {
        /// The disk barrier after the role's last write.
        step: u64,
        /// The pause that follows a split vote, or a leader that cannot be joined now; otherwise 0.
        pause_ms: u64,
    },
    /// A pause before the election: the one of `Ending`, or an observer lets the voters find each
    /// other first.
    Pausing {
        until_ms: u64,
    },
    Looking,
    Leading(Leading),
    Following(Following),
}

/// One server among its peers, see the [module](self).
pub struct Peer {
    shared: Shared,
    /// `None` for a standalone server.
    election: Option<Election>,
    state: State,
    /// The epoch of the established leader that this server's election notifications report; `None`
    /// while this server does not serve.
    announced_epoch: Option<i64>,
    /// When the search for a leader began, while it is in progress, milliseconds.
    looking_since_ms: Option<u64>,
    /// Since when this server has had no leader, milliseconds, and why.
    leaderless: Option<(u64, ElectionCause)>,
    /// This server has transferred leadership and is shutting down, so it joins no election.
    is_retired: bool,
    next_leader: NextLeader,
    /// An epoch that a voter has accepted without the knowledge of the last quorum. If this server
    /// leads again, it chooses a higher epoch, so that this voter can join.
    epoch_floor: i64,
    detector: FailureDetector,
    fsyncs: RecentFsyncs,
    isolation: Isolation,
    lease_lapse: LeaseLapse,
    /// Chooses the observer master to connect to, if this server is an observer.
    masters: ObserverMasterSelector,
    requests: RequestEncoder,
}

impl Peer {
    /// Returns the established leader of an ensemble of one. It has no election, epoch files or
    /// timers, keeps the epoch of its last zxid, and continues with the next one after the last
    /// counter.
    pub fn standalone(me: Sid, last_zxid: Zxid) -> Self {
        let options = PeerOptions { cache_entries: 0, ..PeerOptions::new(me) };
        let config = Config::majority([(me, Member::participant("localhost", 0, 0))].into());

        let mut history = History::new(last_zxid, 0, 0);
        if last_zxid == Zxid::ZERO {
            history.reset(&HistoryEnd {
                epoch_starts: EpochStarts::for_empty_history(),
                ..HistoryEnd::default()
            });
        }
        history.mark_commits_final();

        let mut shared = Shared::new(options, config, history, DurableState::default());
        shared.epochs = Epochs::standalone();
        let leading = Leading::standalone(&shared);
        Self::new(shared, None, State::Leading(leading))
    }

    /// Returns a member of an ensemble, which begins with an election.
    pub fn member(
        options: PeerOptions,
        config: Config,
        durable: DurableState,
        now_ms: u64,
    ) -> Self {
        let election_options = ElectionOptions {
            finalize_wait_ms: options.finalize_wait_ms,
            min_notification_ms: options.min_notification_ms,
            max_notification_ms: options.max_notification_ms,
        };
        let me = options.me;
        let last_seen = options.last_seen.clone();

        let mut history =
            History::new(durable.last_zxid, options.cache_entries, options.cache_bytes);
        history.reset(&HistoryEnd {
            at: Milestone { zxid: durable.last_zxid, mark: durable.last_mark },
            epoch_starts: durable.epoch_starts.clone(),
        });
        history.set_committed_on_disk(durable.last_committed);

        let mut shared = Shared::new(options, config, history, durable);
        shared.bootstrap = Bootstrap::begin(now_ms, &shared.options);
        if let Some(last_seen) = last_seen {
            shared.record_proposed_config(*last_seen);
            shared.outputs.clear();
        }

        let mut election =
            Election::new(me, shared.is_observer(), election_options, &shared.config);
        election.auto_reconfig = shared.options.listed_voters.is_some();
        election.shares_original_vote =
            shared.options.compatible_with == Some(oxkeeper_proto::ZooKeeperVersion::V3_4);
        election.set_config(&shared.config, Some(shared.last_seen()));
        if shared.is_restored() {
            // A `currentEpoch` that the restore has kept belongs to the replaced history.
            let current = epoch_of(shared.history.last_logged());
            shared.epochs = Epochs::new(shared.epochs.accepted(), current);
            election.exclusions.set_restored(Some(shared.history.last_logged()));
        }

        let mut peer = Self::new(shared, Some(election), State::Looking);
        peer.leaderless = Some((now_ms, ElectionCause::Start));

        peer.shared.update_lease_quorums();
        peer.start_election(now_ms);
        peer.poll_election(now_ms);
        peer
    }

    fn new(shared: Shared, election: Option<Election>, state: State) -> Self {
        Self {
            detector: FailureDetector::new(shared.me()),
            fsyncs: RecentFsyncs::default(),
            isolation: Isolation::new(shared.options.sync_limit_ms()),
            shared,
            election,
            state,
            announced_epoch: None,
            looking_since_ms: None,
            leaderless: None,
            is_retired: false,
            next_leader: NextLeader::default(),
            epoch_floor: 0,
            lease_lapse: LeaseLapse::default(),
            masters: ObserverMasterSelector::default(),
            requests: RequestEncoder::default(),
        }
    }

    /// Processes one input.
    ///
    /// # Panics
    /// When a proposal does not carry [`Peer::next_zxid`], or its leader is not established. A
    /// proposal that comes after the role has ended is ignored.
    pub fn handle(&mut self, now_ms: u64, input: Input) {
        if matches!(
            input,
            Input::Notification { .. } | Input::Oracle { .. } | Input::ElectionLink { .. }
        ) {
            return self.handle_for_election(now_ms, input);
        }

        let is_tick = matches!(input, Input::Tick);
        match input {
            Input::TruncateRefused => self.shared.outputs.push_back(Output::Disk(DiskStep::Resume)),
            Input::Tick => self.detector.tick(now_ms),
            Input::Mismatch(mismatch) => self.shared.dispute.mismatch = mismatch,
            Input::Stopping(is_stopping) => self.shared.is_stopping = is_stopping,
            Input::TransferLeadership { departure, .. } => {
                self.is_retired |= departure == AfterTransfer::Stop
            }
            _ => {}
        }

        let result = match &mut self.state {
            State::Leading(_) | State::Following(_) if matches!(input, Input::DiskBlocked) => {
                Err(RoleEnd::DiskBlocked)
            }
            State::Leading(leading) => leading.handle(now_ms, &mut self.shared, input),
            State::Following(following) => following.handle(now_ms, &mut self.shared, input),
            State::Ending { .. } | State::Pausing { .. } | State::Looking => {
                self.handle_without_role(now_ms, input);
                Ok(())
            }
        };
        if let Err(reason) = result {
            self.end_role(now_ms, reason);
        }

        if is_tick {
            self.check_leader_liveness(now_ms);
            self.check_bootstrap(now_ms);
        }
        self.after_role_change(now_ms);
        if is_tick {
            self.update_isolation(now_ms);
            self.update_lease_lapse(now_ms);
        }
    }

    /// Does the same as [`Peer::handle`] with [`Input::Propose`]. On a standalone server only
    /// [`Output::Append`] can follow from it. To be faster there, this returns the payload, and the
    /// caller gives it to the log.
    #[inline]
    #[must_use]
    pub fn propose(&mut self, now_ms: u64, zxid: Zxid, payload: Bytes) -> Option<Bytes> {
        if let State::Leading(leading) = &mut self.state
            && leading.is_running_standalone()
            && self.shared.outputs.is_empty()
        {
            leading.propose_standalone(&mut self.shared, zxid, payload.clone());
            return Some(payload);
        }
        self.handle(now_ms, Input::Propose { zxid, payload });
        None
    }

    /// Does the same as [`Peer::handle`] with [`Input::LogSynced`]. On a standalone server usually
    /// only [`Output::Commit`]s follow from it. They are then moved into `commits` instead of the
    /// output queue, which is faster. `commits` must be empty.
    pub fn log_synced(
        &mut self,
        now_ms: u64,
        through: Zxid,
        commits: &mut VecDeque<(Zxid, Bytes)>,
    ) {
        if let State::Leading(leading) = &self.state
            && leading.can_commit_directly()
            && self.shared.outputs.is_empty()
        {
            let history = &mut self.shared.history;
            history.mark_durable(through);
            let durable =
                if mutant!(OwnLogNotAwaited) { history.last_logged() } else { history.durable() };
            return history.commit_into(durable, commits);
        }
        self.handle(now_ms, Input::LogSynced { through });
    }

    /// Updates the election and the counters after a possible change of the role or configuration.
    fn after_role_change(&mut self, now_ms: u64) {
        self.update_election_config();
        self.announce_epoch();
        self.record_leader_found(now_ms);
        self.poll_election(now_ms);
    }

    /// Returns what the storage layer should persist periodically: the last committed and durable
    /// transaction ([`DurableState::last_committed`]), and the first transaction of each epoch
    /// ([`DurableState::epoch_starts`]). `None` while a snapshot is replacing the history.
    pub fn milestones_to_persist(&self) -> Option<(Milestone, EpochStarts)> {
        let history = &self.shared.history;
        // A member with a gap has lost transactions, so its recorded last commit may not be in its
        // history.
        let is_known = self.shared.standing != Standing::Gap && !self.shared.is_replacing();
        history
            .last_committed_on_disk()
            .filter(|_| is_known)
            .map(|committed| (committed, history.epoch_starts().clone()))
    }

    /// Returns the last zxid that was given to the tree, if a quorum is known to have committed it.
    pub fn committed_tree_zxid(&self) -> Option<Zxid> {
        let history = &self.shared.history;
        let is_known = self.shared.standing != Standing::Gap && !self.shared.is_replacing();
        (is_known && history.is_tree_committed()).then(|| history.last_committed())
    }

    /// Returns whether there is no output.
    #[inline]
    pub fn has_no_output(&self) -> bool {
        self.shared.outputs.is_empty()
    }

    /// Takes the next output.
    #[inline]
    pub fn poll(&mut self) -> Option<Output> {
        self.shared.outputs.pop_front()
    }

    /// Takes the next PING that asks a follower to confirm this leader for a `sync`. Call it when
    /// [`Peer::poll`] is empty and no further input is ready, so that syncs which arrive together
    /// share one round of PINGs. A round does not wait for the previous one.
    #[inline]
    pub fn poll_sync_ping(&mut self) -> Option<PeerStep> {
        let State::Leading(leading) = &mut self.state else { return None };
        leading.poll_sync_ping(&self.shared)
    }

    /// When [`Input::Tick`] is due, milliseconds on the clock of [`Peer::handle`].
    pub fn next_timer_ms(&self) -> Option<u64> {
        match &self.state {
            State::Ending { .. } => None,
            State::Pausing { until_ms } => Some(*until_ms),
            State::Looking => {
                let election_ms = self.election.as_ref()?.next_timer_ms()?;
                let bootstrap = self.shared.bootstrap.as_ref();
                Some(bootstrap.map_or(election_ms, |it| it.until_ms.min(election_ms)))
            }
            State::Leading(leading) => {
                // The role returns `u64::MAX` if it has no timer.
                Some(leading.next_timer_ms(&self.shared)).filter(|at| *at != u64::MAX)
            }
            State::Following(following) => {
                let next_tick_ms = self.detector.own_pauses().next_tick_ms();
                Some(following.next_timer_ms(&self.shared, next_tick_ms))
            }
        }
    }

    fn handle_without_role(&mut self, now_ms: u64, input: Input) {
        match input {
            Input::Done { step } => {
                self.shared.handle_barrier_done(step);
                if let State::Ending { step: awaited, pause_ms } = self.state
                    && awaited <= step
                {
                    let pause_ms = if pause_ms > 0 { pause_ms } else { self.draw_pause_ms() };
                    match pause_ms {
                        0 => self.start_election(now_ms),
                        pause_ms => self.state = State::Pausing { until_ms: now_ms + pause_ms },
                    }
                }
            }
            Input::LogSynced { through } => self.shared.history.mark_durable(through),
            Input::TruncateRefused => self.shared.handle_truncate_refused(),
            Input::LogRefused { from } => {
                self.shared.history.withdraw(from, &mut self.shared.outputs);
            }
            Input::LinkUp { link } => {
                self.shared.outputs.push_back(Output::Peer(PeerStep::Close { link }))
            }
            // An earlier proposal has ended the role, and the proposer has not been told yet.
            Input::Propose { .. } => {}
            Input::Tick => self.tick_without_role(now_ms),
            _ => {}
        }
    }

    fn tick_without_role(&mut self, now_ms: u64) {
        if let State::Pausing { until_ms } = self.state
            && now_ms >= until_ms
        {
            self.start_election(now_ms);
        } else if let State::Looking = self.state
            && let Some(election) = &mut self.election
        {
            self.shared.pass_bootstrap_rules(election);
            election.tick(now_ms);
        }
    }

    /// Draws the pause before the next election: random for observers, so that they do not all
    /// reconnect together.
    fn draw_pause_ms(&mut self) -> u64 {
        if !self.shared.is_observer() {
            return 0;
        }

        let before_election_ms = self.shared.random_below(self.shared.options.observer_delay_ms);
        // Like Java, add the reconnect delay only after all observer masters were tried.
        let is_next_master = self.shared.options.observer_masters && !self.masters.is_exhausted();
        let reconnect_ms = if is_next_master { 0 } else { self.shared.options.reconnect_delay_ms };
        before_election_ms + self.shared.random_below(reconnect_ms)
    }

    /// If this server is serving, returns when its leader was last known to be the leader, and
    /// whether that leader grants leases. For a learner that is the leader's last message; for a
    /// leader it is the last confirmation by a quorum.
    fn confirmation(&self, now_ms: u64) -> Option<(u64, bool)> {
        match &self.state {
            State::Leading(leading) if leading.is_established() => {
                let lease_confirmed_ms = self.shared.leases.lock().confirmed_ms(now_ms, self.me());
                let confirmed_ms = leading.confirmed_ms().max(lease_confirmed_ms.unwrap_or(0));
                Some((confirmed_ms, leading.is_leased()))
            }
            State::Following(following) if following.is_serving() => {
                Some((following.last_heard_ms(&self.shared), following.is_leased()))
            }
            _ => None,
        }
    }
}
#[cfg(test)]
mod tests {
    use super::*;
    use crate::interface::input::SyncOrigin;
    use crate::interface::output::RoleChange;

    /// Several sessions expire at one time, and the epoch's counter is at its end with the first of
    /// them.
    #[test]
    fn proposals_queued_after_a_leader_steps_down_are_dropped() {
        let mut options = PeerOptions::new(Sid(1));
        options.last_counter = 2;
        let config =
            Config::majority([(Sid(1), Member::participant("localhost", 2888, 3888))].into());
        let durable = DurableState::default();
        let mut peer = Peer::member(options, config, durable, 0);
        let mut now_ms = 0;
        let mut led = 0;
        let mut appended = Vec::new();
        for _ in 0..100 {
            let outputs: Vec<Output> = std::iter::from_fn(|| peer.poll()).collect();
            for output in outputs {
                match output {
                    Output::Disk(DiskStep::Barrier(step)) => {
                        peer.handle(now_ms, Input::Done { step })
                    }
                    Output::Append { zxid, .. } => {
                        appended.push(zxid);
                        peer.handle(now_ms, Input::LogSynced { through: zxid });
                    }
                    Output::Role(RoleChange::Lead { .. }) => {
                        led += 1;
                        for _ in 0..3 {
                            let zxid = peer.next_zxid();
                            peer.handle(
                                now_ms,
                                Input::Propose { zxid, payload: Bytes::from_static(b"payload") },
                            );
                        }
                    }
                    _ => {}
                }
            }
            now_ms = peer.next_timer_ms().unwrap_or(now_ms);
            peer.handle(now_ms, Input::Tick);
        }
        assert!(led > 2, "it leads again: {led}");
        let expected: Vec<Zxid> = (1..=led).map(|epoch| Zxid::new(epoch, 1)).collect();
        assert_eq!(appended, expected);
    }

    /// `p` is a proposal, `s` a sync, and a digit the number of transactions that the log reports
    /// as durable.
    #[test]
    fn the_standalone_fast_path_matches_the_general_path() {
        let proposed = |peer: &Peer| {
            (peer.next_zxid(), Bytes::from(vec![peer.next_zxid().counter() as u8; 40]))
        };
        for steps in ["pp12", "ppp11pp25", "psp12", "pps1sp3", "0p01"] {
            let mut peers = [
                Peer::standalone(Sid(1), Zxid::new(1, 7)),
                Peer::standalone(Sid(1), Zxid::new(1, 7)),
            ];
            let mut outputs = [Vec::new(), Vec::new()];
            for step in steps.chars() {
                let [full, short] = &mut peers;
                match step.to_digit(10) {
                    Some(count) => {
                        let through = Zxid::new(1, 7 + count);
                        let mut commits = VecDeque::new();
                        full.handle(0, Input::LogSynced { through });
                        short.log_synced(0, through, &mut commits);
                        outputs[1].extend(
                            commits
                                .into_iter()
                                .map(|(zxid, payload)| Output::Commit { zxid, payload }),
                        );
                    }
                    None if step == 'p' => {
                        let (zxid, payload) = proposed(full);
                        full.handle(0, Input::Propose { zxid, payload: payload.clone() });
                        outputs[1].extend(
                            short
                                .propose(0, zxid, payload)
                                .map(|payload| Output::Append { zxid, payload }),
                        );
                    }
                    None => {
                        for peer in &mut peers {
                            peer.handle(0, Input::Sync { origin: SyncOrigin::Local(1) });
                        }
                    }
                }
                for (peer, outputs) in peers.iter_mut().zip(&mut outputs) {
                    outputs.extend(std::iter::from_fn(|| peer.poll()));
                }
                assert_eq!(peers[0].last_committed(), peers[1].last_committed());
                assert_eq!(peers[0].milestones_to_persist(), peers[1].milestones_to_persist());
            }
            assert_eq!(outputs[0], outputs[1], "{steps}");
            assert!(outputs[0].iter().any(|output| matches!(output, Output::Commit { .. })));
        }
    }
}
