//! The state that all roles of a server share: configuration, history, epochs, and outputs.

use crate::config::options::{DurableState, PeerOptions};
use crate::config::quorum::{Quorum, Sid};
use crate::config::{Config, MemberRole};
use crate::election::{Election, VoterSummary};
use crate::history::check::{compare_histories, identifying_epoch_start};
use crate::history::epochs::Epochs;
use crate::history::restore::bumped_epoch;
use crate::history::{History, HistoryEnd};
use crate::interface::input::LinkId;
use crate::interface::output::{ConfigStep, DiskStep, Output, PeerStep};
use crate::interface::views::PeerCounts;
use crate::interface::waiting::{JoiningServer, Obstacle};
use crate::lease::state::Leases;
use crate::membership::{Bootstrap, BootstrapRule};
use crate::role::dispute::Dispute;
use crate::role::lost_disks::{EmptyVoters, PossibleLoss};
use crate::role::old_learners::FailingLearners;
use crate::role::session_key::SessionKeyState;
use crate::timers::{HANDSHAKE_ROUND_TRIPS, stalled_link_ticks};
use crate::wire::notification::ANONYMOUS_SID;
use crate::wire::packet::{
    HistoryMatch, HistorySummary, LeaderInfo, PROTOCOL_VERSION, Packet, PacketKind, epoch_of,
    epoch_zxid,
};
use bytes::Bytes;
use log::{info, warn};
use oxkeeper_proto::clickhouse::Features;
use oxkeeper_proto::txn::{self, LoggedTxn, Txn};
use oxkeeper_proto::{Bump, EpochStarts, Milestone, OpCode, RestoreMarker, Standing, Zxid, mutant};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// The state that outlasts a role.
pub(crate) struct Shared {
    pub options: PeerOptions,
    /// The committed configuration.
    pub config: Config,
    /// The quorum rule of `config`.
    pub quorum: Quorum,
    /// A later configuration that is proposed, and its rule.
    proposed: Option<(Config, Quorum)>,
    /// The answer of the oracle; `None` without one.
    pub oracle: Option<bool>,
    /// The configuration has changed, and the election does not know it yet.
    pub config_has_changed: bool,
    /// See [`crate::Input::Stopping`].
    pub is_stopping: bool,
    pub leases: Arc<Leases>,
    pub history: History,
    pub epochs: Epochs,
    /// The end of the history that a snapshot is about to replace.
    replaced: Option<HistoryEnd>,
    /// While a truncation is being written to disk: the last barrier before it, and the history as
    /// it was.
    before_truncation: Option<(u64, History)>,
    /// Whether the history is complete, which decides whether this server's vote and promise count.
    pub standing: Standing,
    /// See [`DurableState::is_allowed_by_operator`].
    pub is_allowed_by_operator: bool,
    /// Describes the restored state of this server until it has been part of an ensemble.
    pub restore: Option<RestoreMarker>,
    /// Whether it has started with a restore point. It has none after `initialize`, or at zxid 0.
    had_restore_point: bool,
    /// See [`DurableState::wall_offset_ms`].
    wall_offset_ms: i64,
    /// Whether the other voters were a quorum without this server when it last served.
    pub had_other_quorum: bool,
    /// Whether it has served since its start.
    pub has_served: bool,
    /// Set from its election as leader until the end of the next role in which it serves.
    pub empty_voters: Option<EmptyVoters>,
    /// Set while the bootstrap timeout is running.
    pub bootstrap: Option<Bootstrap>,
    /// What the election has heard of other voters, for a new server.
    pub voter_summary: VoterSummary,
    /// Whether the next leader is asked for a snapshot, whoever that is. A voter with a digest
    /// mismatch at run time has a `dispute` instead.
    pub has_diverged: bool,
    pub dispute: Dispute,
    /// See [`crate::Peer::prefer_diff`].
    pub wants_diff: bool,
    /// See [`crate::Peer::keeper_features`].
    pub keeper_features: Features,
    /// See [`crate::Peer::sync_failures`].
    pub failing_learners: FailingLearners,
    /// See [`crate::Peer::is_upstream_3_4`].
    pub is_upstream_3_4: bool,
    /// `None` until [`crate::Peer::use_session_key`].
    pub session_key: Option<SessionKeyState>,
    /// Counters since the start.
    pub counts: PeerCounts,
    pub diagnostics: Diagnostics,
    pub outputs: VecDeque<Output>,
    /// The number of the last disk barrier.
    last_step: u64,
    /// The id of the last outgoing link.
    last_link: u64,
}

/// What the roles record for the health checks. No decision depends on it.
#[derive(Default)]
pub(crate) struct Diagnostics {
    /// What has prevented this server from joining since it last served.
    pub obstacle: Option<Obstacle>,
    /// See [`crate::Peer::is_stalled`].
    pub is_stalled: bool,
    /// See [`crate::Peer::joining_servers`]. The members of the configuration bound it.
    pub joining_servers: BTreeMap<Sid, JoiningServer>,
    /// See [`crate::Peer::last_incompatible_txn`].
    pub last_incompatible_txn: Option<Zxid>,
    /// See [`crate::Peer::undone_restore`].
    pub undone_restore: Option<Zxid>,
    /// See [`crate::Peer::possible_loss`].
    pub possible_loss: Option<PossibleLoss>,
}

impl Shared {
    pub(crate) fn new(
        options: PeerOptions,
        config: Config,
        history: History,
        durable: DurableState,
    ) -> Self {
        // A snapshot that was put in place by hand has a restore point, but no marker.
        let point = durable.epoch_starts.restore_point();
        let point = point.filter(|_| durable.epoch_starts.is_freshly_restored());
        let unmarked = point.map(|zxid| RestoreMarker { zxid, ..RestoreMarker::default() });
        Self {
            restore: durable.restore.or(unmarked).filter(|_| durable.standing == Standing::New),
            had_restore_point: point.is_some(),
            wall_offset_ms: durable.wall_offset_ms,
            quorum: config.quorum(),
            proposed: None,
            oracle: None,
            config_has_changed: false,
            is_stopping: false,
            leases: Leases::new(options.me),
            options,
            config,
            history,
            epochs: Epochs::new(durable.accepted, durable.current),
            replaced: None,
            before_truncation: None,
            standing: durable.standing,
            is_allowed_by_operator: durable.is_allowed_by_operator,
            had_other_quorum: durable.had_other_quorum,
            has_served: false,
            empty_voters: None,
            bootstrap: None,
            voter_summary: VoterSummary::default(),
            has_diverged: durable.has_diverged,
            dispute: Dispute::new(durable.zookeeper_epoch, durable.is_copy),
            wants_diff: false,
            keeper_features: Features::NONE,
            failing_learners: FailingLearners::default(),
            is_upstream_3_4: false,
            session_key: None,
            counts: PeerCounts::default(),
            diagnostics: Diagnostics::default(),
            outputs: VecDeque::new(),
            last_step: 0,
            last_link: LinkId::OUTGOING_BIT,
        }
    }

    pub(crate) fn me(&self) -> Sid {
        self.options.me
    }

    /// Logs what keeps this server from serving, and remembers it for [`crate::Peer::waiting`].
    pub(crate) fn report_obstacle(&mut self, obstacle: Obstacle) {
        warn!("{obstacle}");
        self.diagnostics.obstacle = Some(obstacle);
    }

    /// Returns the obstacle for a leader that lacks what is committed here.
    pub(crate) fn lacking_commits(&self, leader: Sid) -> Obstacle {
        // Right after a restore the whole log counts as committed (`unrestored-data-is-kept`). The
        // leader may well have the restore point, so naming that would mislead.
        let restore_point = self.history.epoch_starts().restore_point();
        let committed = self.history.last_committed_on_disk().map(|committed| committed.zxid);
        let committed = committed.filter(|zxid| Some(*zxid) != restore_point);
        let restored = self.restore.as_ref().map(|marker| marker.zxid);
        Obstacle::LeaderLacksCommits {
            leader,
            last: committed.or(restored).unwrap_or(self.history.last_logged()),
            is_committed: committed.is_some(),
            epoch: self.epochs.current(),
        }
    }

    pub(crate) fn ticks_ms(&self, ticks: u32) -> u64 {
        u64::from(ticks) * self.options.tick_ms
    }

    /// Whether this member takes part in leases. Observers without an id cannot be told apart by
    /// their heartbeats.
    pub(crate) fn supports_leases(&self) -> bool {
        self.options.silence_ms > 0 && self.me() != ANONYMOUS_SID
    }

    /// Returns for how long another server may be silent before it is suspected:
    /// `oxkeeper.leaderSilenceMs` plus a round trip, which TCP needs to retransmit a lost
    /// heartbeat. The round trip can at most double the configured value, and the result never
    /// exceeds `syncLimit`.
    pub(crate) fn heartbeat_timeout_ms(&self) -> u64 {
        let configured_ms = self.options.silence_ms;
        let round_trip_ms = self.leases.lock().round_trip_ms().min(configured_ms);
        (configured_ms + round_trip_ms).min(self.options.sync_limit_ms())
    }

    /// Returns how long a quorum connection may make no progress before it counts as stalled.
    pub(crate) fn stalled_link_ms(&self) -> u64 {
        self.ticks_ms(stalled_link_ticks(self.options.sync_limit))
    }

    /// Returns how long the round trips take that open a connection with TLS and SASL to the most
    /// distant voter. Timeouts that cover opening a connection add this duration, which is
    /// negligible on a LAN.
    pub(crate) fn handshake_ms(&self, now_ms: u64) -> u64 {
        HANDSHAKE_ROUND_TRIPS * self.leases.lock().probes.max_round_trip_ms(now_ms)
    }

    /// Passes the current quorum rules to the lease state.
    pub(crate) fn update_lease_quorums(&self) {
        let proposed = self.proposed.iter().map(|(_, quorum)| quorum);
        self.leases
            .lock()
            .set_quorums([&self.quorum].into_iter().chain(proposed).cloned().collect());
    }

    pub(crate) fn send(&mut self, link: LinkId, packet: Packet) {
        self.outputs.push_back(Output::Peer(PeerStep::Send { link, packet }));
    }

    pub(crate) fn send_without_data(&mut self, link: LinkId, kind: PacketKind, zxid: Zxid) {
        self.send(link, Packet::new(kind, zxid));
    }

    pub(crate) fn append(&mut self, zxid: Zxid, payload: Bytes) {
        // Not an `assert!`: a restored ZooKeeper leader can send a snapshot from a later epoch than
        // its own. The log then refuses this member's first proposal, and names the cause.
        debug_assert!(self.history.is_next(zxid), "zxids-are-consecutive: {zxid}");
        self.announce(epoch_of(zxid));
        self.history.append(zxid, payload, &mut self.outputs);
    }

    pub(crate) fn truncate(&mut self, to: Milestone) {
        // The disk refuses the truncation if its log does not reach back so far. The files then
        // stay as they are, and memory has to return to them (`Shared::handle_truncate_refused`).
        self.before_truncation.get_or_insert_with(|| (self.last_step, self.history.clone()));
        self.history.truncate(to, &mut self.outputs);
    }

    /// Installs a snapshot, which replaces the history with [`Shared::commit_epoch`].
    pub(crate) fn install(&mut self, zxid: Zxid, epoch_starts: EpochStarts) {
        self.replaced.get_or_insert_with(|| self.history.end());
        self.history.install(zxid, epoch_starts, &mut self.outputs);
    }

    /// Whether a snapshot is about to replace the history.
    pub(crate) fn is_replacing(&self) -> bool {
        self.replaced.is_some()
    }

    /// Drops an installed snapshot at the end of a role. Without [`Shared::commit_epoch`] the old
    /// history counts, as after a restart.
    pub(crate) fn abandon_snapshot(&mut self) {
        if let Some(end) = self.replaced.take() {
            self.history.reset(&end);
            self.outputs.push_back(Output::Disk(DiskStep::AbandonSnapshot));
        }
    }

    /// Announces the epoch of a transaction in `currentEpoch.tmp` before the log has it
    /// (`vote-epoch-is-proven`).
    fn announce(&mut self, epoch: i64) {
        // A catch-up logs transactions of later epochs before it raises `currentEpoch`. After a
        // crash in between, Java refuses to start unless `currentEpoch.tmp` explains them.
        //
        // The announced epoch is the transaction's, and not the leader's. With the leader's epoch
        // and half of its history, this server could win the next election, and would have the
        // others truncate committed transactions.
        if self.replaced.is_none() && self.epochs.announce(epoch) {
            self.outputs.push_back(Output::Disk(DiskStep::AnnounceEpoch(epoch)));
        }
    }

    pub(crate) fn commit_through(&mut self, through: Zxid) {
        self.history.commit_through(through, &mut self.outputs);
    }

    /// Asks for the tree's digest after the last commit. Returns that commit's zxid, which
    /// [`crate::Input::Digest`] will echo.
    pub(crate) fn read_digest(&mut self) -> Zxid {
        let zxid = self.history.last_committed();
        self.outputs.push_back(Output::ReadDigest { zxid });
        zxid
    }

    /// Records that a poll has confirmed this tree, which so becomes a witness if it was a copy.
    pub(crate) fn confirm_copy(&mut self) {
        if std::mem::take(&mut self.dispute.is_copy) {
            self.outputs.push_back(Output::SaveConfirmation);
        }
    }

    /// Emits a disk barrier. Returns its number, which [`crate::Input::Done`] will echo.
    pub(crate) fn barrier(&mut self) -> u64 {
        self.last_step += 1;
        self.outputs.push_back(Output::Disk(DiskStep::Barrier(self.last_step)));
        self.last_step
    }

    /// Writes `acceptedEpoch`. Returns the barrier after which it is durable.
    pub(crate) fn accept_epoch(&mut self, epoch: i64) -> u64 {
        self.outputs.push_back(Output::Disk(DiskStep::SaveAccepted(epoch)));
        let step = self.barrier();
        self.epochs.begin_accept(step, epoch);
        step
    }

    /// Writes `currentEpoch`. Returns the barrier after which it is durable.
    pub(crate) fn commit_epoch(&mut self, epoch: i64) -> u64 {
        // The disk carries this out after all earlier appends. In the other order, a crash could
        // leave the new epoch with an old history, which would win an election against members that
        // have more (`vote-epoch-is-proven`).
        self.replaced = None;
        self.outputs.push_back(Output::Disk(DiskStep::CommitEpoch(epoch)));
        let step = self.barrier();
        self.epochs.begin_commit(step, epoch);
        step
    }

    /// Records that everything before a barrier is durable.
    pub(crate) fn handle_barrier_done(&mut self, step: u64) {
        // A barrier after the truncation is done, so the disk can no longer refuse the truncation.
        self.before_truncation.take_if(|(before, _)| step > *before);

        // `currentEpoch` is written only behind a leader's history, so this server now has all that
        // was ever committed. That holds even if the role has ended. No other barrier proves it
        // (`gap-has-no-vote`).
        if self.epochs.handle_barrier_done(step) {
            self.end_restore();
            self.standing = Standing::Whole;
        }
    }

    /// Reports it if this server's first ensemble has replaced its restored state
    /// (`restore-is-not-undone`).
    fn end_restore(&mut self) {
        let Some(RestoreMarker { zxid, .. }) = self.restore.take() else { return };
        if self.had_restore_point && self.history.epoch_starts().restore_point() != Some(zxid) {
            warn!(
                "Restore undone on this server: its state at zxid {zxid} was replaced by the \
                 leader's data, which is not known to begin with that restore. To return to that state, \
                 stop all members and restore each of them"
            );
            self.diagnostics.undone_restore = Some(zxid);
        }
    }

    /// Returns the lowest epoch in which this server may lead after a restore; 0 if any will do.
    pub(crate) fn min_epoch_after_restore(&self, now_ms: u64) -> i64 {
        let marker = self.restore.as_ref().filter(|marker| marker.bump != Bump::Never);
        let wall_ms = now_ms.cast_signed() + self.wall_offset_ms;
        marker.map_or(0, |marker| bumped_epoch(marker, wall_ms).into())
    }

    /// The last proposed configuration, or the committed one if none is later.
    pub(crate) fn last_seen(&self) -> &Config {
        self.proposed.as_ref().map_or(&self.config, |(config, _)| config)
    }

    /// Returns whether the servers `in_favour` are a quorum, by the committed configuration and by
    /// a proposed one.
    pub(crate) fn is_quorum(&self, in_favour: impl Fn(Sid) -> bool) -> bool {
        self.quorum.is_reached(&in_favour)
            && self.proposed.as_ref().is_none_or(|(_, quorum)| quorum.is_reached(&in_favour))
            && self.bootstrap_rule().is_none_or(|rule| rule.allows(&in_favour))
    }

    /// Returns whether the other voters can commit without this server, now or once the proposed
    /// configuration is active.
    pub(crate) fn has_other_quorum(&self) -> bool {
        let mut quorums = [&self.quorum].into_iter().chain(self.proposed.iter().map(|it| &it.1));
        quorums.any(|quorum| quorum.can_commit(|sid| sid != self.me(), self.oracle.is_some()))
    }

    /// Begins to look for empty voters. Call it when this server is elected.
    pub(crate) fn watch_for_empty_voters(&mut self) {
        let last = self.history.last_logged();
        let is_survivor = self.had_other_quorum && (self.was_member() || last > Zxid::ZERO);

        // A leader that fails before it serves may already have filled an empty voter. So what it
        // has seen still counts in its next attempt.
        if is_survivor && self.empty_voters.is_none() {
            self.empty_voters = Some(EmptyVoters::new(self.quorum.clone(), last));
        }
    }

    /// Reports it once if the empty voters are a quorum. Call it only after a quorum has accepted
    /// this leader's epoch: until then, an operator can still mount their disks.
    pub(crate) fn report_empty_quorum(&mut self, now_ms: u64) {
        let Some(voters) = &self.empty_voters else { return };
        let Some(loss) = voters.possible_loss(now_ms, self.oracle.is_some()) else { return };

        log::warn!("Recovery from lost disks: {}; {}", loss.problem(), PossibleLoss::REMEDY);
        self.diagnostics.possible_loss = Some(loss);
        self.empty_voters = None;
    }

    /// Returns whether the rules for founding an ensemble apply to this server.
    pub(crate) fn is_founder(&self) -> bool {
        // A server counts as a member from its first epoch on, even if that epoch's leader was
        // never established. With `oxkeeper.autoReconfig`, the list may have changed since, so a
        // configuration version or a transaction must prove that an ensemble was really founded.
        let is_proven = self.options.listed_voters.is_none()
            || self.config.version != 0
            || self.history.last_logged() != Zxid::ZERO;
        !(self.is_allowed_by_operator || (self.was_member() && is_proven))
    }

    /// Tells the election what it needs to found an ensemble.
    pub(crate) fn pass_bootstrap_rules(&self, election: &mut Election) {
        election.bootstrap_rule = self.bootstrap_rule();

        let is_waiting = self.bootstrap.is_some() && self.is_founder();
        election.awaited_voters = match &self.options.listed_voters {
            _ if !is_waiting || mutant!(EmptyMajorityFounds) => Vec::new(),
            Some(listed) => listed.clone(),
            None => self.config.voters().collect(),
        };
    }

    /// Returns the additional rule for the quorums of a new server (`no-second-ensemble`).
    pub(crate) fn bootstrap_rule(&self) -> Option<BootstrapRule> {
        let listed = self.options.listed_voters.as_ref().filter(|_| self.is_founder())?;

        // Without a size file, a server that has refused a connection counts as stopped and is not
        // waited for, because ZooKeeper allows a first start with a minority stopped. An
        // orchestrator that writes the size file starts all servers, so waiting for them costs
        // little.
        let is_stopped = |sid: &Sid| {
            !self.options.has_ensemble_size_file && self.leases.lock().has_refused(*sid)
        };
        Some(BootstrapRule {
            listed: listed.clone(),
            stopped: listed.iter().copied().filter(is_stopped).collect(),
        })
    }

    /// Records a proposed configuration. From now on its quorums are needed, too.
    pub(crate) fn record_proposed_config(&mut self, config: Config) {
        if !self.options.reconfig_enabled || config.version <= self.last_seen().version {
            return;
        }

        self.outputs.push_back(Output::Config(ConfigStep::Propose(Box::new(config.clone()))));
        let quorum = config.quorum();
        self.proposed = Some((config, quorum));
        self.config_has_changed = true;
    }

    /// Adopts the last proposed configuration of a leader. A later one that only this server has
    /// seen was never committed, and is no longer in the history.
    pub(crate) fn adopt_proposed_config(&mut self, config: Config) {
        if !self.options.reconfig_enabled || config.version == self.last_seen().version {
            return;
        }

        self.proposed = None;
        if config.version > self.config.version {
            self.record_proposed_config(config)
        } else {
            self.config_has_changed = true;
            self.outputs
                .push_back(Output::Config(ConfigStep::Propose(Box::new(self.config.clone()))));
        }
    }

    /// Activates a committed configuration. Returns whether the ensemble has changed.
    pub(crate) fn activate(&mut self, config: Config) -> bool {
        if !self.options.reconfig_enabled || config.version <= self.config.version {
            return false;
        }

        let has_changed = !self.config.is_same(&config);
        info!(
            "Activated configuration version {:x}, replacing {:x}",
            config.version, self.config.version
        );

        self.quorum = config.quorum();
        self.config = config;
        if !self.config.members.contains_key(&self.me()) {
            // Like Java, a server that the configuration does not name follows as long as the
            // leader takes it.
            self.options.is_observer = false;
        }

        self.proposed.take_if(|(proposed, _)| proposed.version <= self.config.version);
        self.config_has_changed = true;
        self.outputs.push_back(Output::Config(ConfigStep::Activate(Box::new(self.config.clone()))));
        has_changed
    }

    /// Whether this server is an observer, by the configuration or, if that does not name it, by
    /// its options.
    pub(crate) fn is_observer(&self) -> bool {
        let member = self.config.members.get(&self.me());
        member.map_or(self.options.is_observer, |member| member.role == MemberRole::Observer)
    }

    /// Returns the configuration that a transaction proposes, if it is a reconfiguration. The type
    /// in the header tells that without decoding the others.
    pub(crate) fn decode_reconfig(&self, payload: &[u8]) -> Option<Config> {
        const TYPE: std::ops::Range<usize> = txn::HEADER_LENGTH - 4..txn::HEADER_LENGTH;
        if !self.options.reconfig_enabled
            || payload.get(TYPE) != Some(&OpCode::RECONFIG.0.to_be_bytes())
        {
            return None;
        }

        let Ok(LoggedTxn { txn: Txn::Reconfig(change), .. }) = LoggedTxn::read(payload) else {
            return None;
        };
        let text = String::from_utf8(change.data?.to_vec()).ok()?;
        Config::parse(&text)
            .inspect_err(|error| {
                warn!("Cannot parse the configuration in a reconfig transaction: {error}")
            })
            .ok()
    }

    /// Restores the history after a refused truncation. The disk has skipped all steps since. The
    /// uncommitted tail returns, too: it may still be committed, and the tree does not have it.
    pub(crate) fn handle_truncate_refused(&mut self) {
        self.replaced = None;
        if let Some((_, history)) = self.before_truncation.take() {
            self.history = history;
            // The log was closed, and so fsynced, before the attempt.
            self.history.mark_all_durable();
        }
        self.epochs.handle_truncate_refused();
    }

    /// Draws a random number below `bound`, or 0 for 0. Seeded, so that runs can be repeated: a
    /// linear congruential generator with the constants of Knuth's MMIX.
    pub(crate) fn random_below(&mut self, bound: u64) -> u64 {
        let seed = &mut self.options.seed;
        *seed =
            seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        if bound == 0 { 0 } else { (*seed >> 33) % bound }
    }

    /// Returns whether the promise of this server counts, or its own vote if it leads.
    /// `was_other_member`: the leader, or a follower of this leader, has been part of an ensemble.
    pub(crate) fn counts_towards_quorum(&self, was_other_member: bool) -> bool {
        match self.standing {
            Standing::Whole => true,
            Standing::Gap if mutant!(GapVotes) => true,
            Standing::New if mutant!(NewcomerCounts) => true,
            // `gap-has-no-vote`: this server is known to have lost what it has acknowledged.
            Standing::Gap => false,
            // `newcomer-waits`: an empty directory may be that of a member whose disk was replaced.
            // Suppose that A and B have committed a write, B is emptied, and A is down. B and C
            // would be a quorum without that write. So B's promise counts only if no voter has
            // offered a later history, and no voter can be missing that has one: the ensemble is
            // new, too, or all voters were heard, or the operator has said so.
            Standing::New => {
                let is_nobody_missing = !was_other_member
                    || self.voter_summary.are_all_present
                    || self.is_allowed_by_operator;
                is_nobody_missing && !self.voter_summary.has_newer_voter
            }
        }
    }

    /// Whether this server has been part of an ensemble: it has led, or has caught up with a
    /// leader.
    pub(crate) fn was_member(&self) -> bool {
        self.standing == Standing::Whole && self.epochs.current() > 0
    }

    /// Whether this server was restored, and has not been part of an ensemble since.
    pub(crate) fn is_restored(&self) -> bool {
        self.standing == Standing::New && self.history.epoch_starts().is_freshly_restored()
    }

    /// Returns what this server tells a leader about its history.
    pub(crate) fn history_summary(&self) -> HistorySummary {
        let last = self.history.end().at;
        let last_committed = self.history.last_committed_on_disk();
        let begin = identifying_epoch_start(self.history.epoch_starts(), last.zxid, last_committed);
        HistorySummary {
            was_member: self.was_member(),
            current: self.epochs.current(),
            last,
            last_committed,
            begin,
        }
    }

    /// Returns the data of LEADERINFO. Oxkeeper's extension is added only for a learner that has
    /// sent a summary of its history.
    pub(crate) fn leader_info(
        &self,
        summary: Option<&HistorySummary>,
        is_established: bool,
    ) -> Bytes {
        const VERSION: [u8; 4] = PROTOCOL_VERSION.to_be_bytes();
        let Some(summary) = summary else { return Bytes::from_static(&VERSION) };

        // A leader has every transaction of its own epoch, so a later one is of another ensemble.
        // That protects a learner that crashed before it recorded any commit.
        let last = summary.last.zxid;
        let is_of_other_leader = is_established
            && epoch_of(last) == self.epochs.current()
            && last > self.history.last_logged().max(epoch_zxid(self.epochs.current()));
        let answer = if is_of_other_leader && summary.last_committed.is_none() {
            HistoryMatch::Lacks
        } else {
            compare_histories(&self.history, summary, is_established)
        };

        let was_member = self.was_member();
        let keeper_features = self.keeper_features;
        LeaderInfo { was_member, is_established, answer, keeper_features }.encode()
    }

    /// Returns the id of a new outgoing link.
    pub(crate) fn new_link(&mut self) -> LinkId {
        self.last_link += 1;
        LinkId(self.last_link)
    }
}
