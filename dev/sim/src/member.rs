//! The process of a member: `Core`, `Front`s, tree and ledger, connected as in `server`, with the
//! work of its threads split into steps that the simulator calls in any order.

mod log_thread;
mod passwords;
mod repair;

pub(crate) use passwords::{Release, TheftOutcome};

use crate::config_files::ConfigFiles;
use crate::mutants;
use crate::overload::Overload;
use crate::reactors::{ConnectionEvent, Reactors};
use crate::server_parts::{
    self, ExitReason, MAX_LENGTH, PRE_ALLOC_BYTES, Snapshots, Work, WriterState, core_options,
    schemes, tree_options,
};
use crate::start::{self, Recovery};
use crate::trace::trace;
use crate::wrong_tree::{corrected_digest, is_wrong};
use bytes::Bytes;
use oxkeeper_auth::Schemes;
use oxkeeper_ledger::writer::LogEntry;
use oxkeeper_ledger::{Ledger, LedgerOptions, Membership, Received, Started};
use oxkeeper_proto::clickhouse::Features;
use oxkeeper_proto::{EpochStarts, KeyRecord, SessionId, Standing, Zxid};
use oxkeeper_replica::core::effects::Effects;
use oxkeeper_replica::core::{
    Core, CoreOptions, Input, LocalSessions, MismatchUpdate, SliceLimits, digest_input,
};
use oxkeeper_replica::execution::apply::{Commit, Outcome, apply};
use oxkeeper_replica::execution::inbox::{Item, Service};
use oxkeeper_replica::front::Flow;
use oxkeeper_replica::reload::State;
use oxkeeper_replica::wire::request::Now;
use oxkeeper_store::{DiskRef, LogOptions, Store};
use oxkeeper_tree::{ReapCursor, ShrinkCursor, Tree};
use oxkeeper_zab::{
    Config, ConfigStep, DiskStep, LinkId, PacketKind, Peer, PeerOptions, PeerStep, Role, Sid,
};
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};

const RECORD_INTERVAL_MS: u64 = 10_000;

/// The options that all members share.
#[derive(Clone, Debug)]
pub(crate) struct MemberOptions {
    pub tick_ms: u64,
    pub init_limit: u32,
    pub sync_limit: u32,
    /// The number of committed transactions that stay in memory for learners.
    pub cache_entries: usize,
    /// The counter at which a leader asks for a new epoch.
    pub last_counter: u32,
    /// Every learner gets a snapshot.
    pub force_snapshot_sync: bool,
    /// The ensemble may be reconfigured.
    pub reconfig_enabled: bool,
    /// `oxkeeper.autoReconfig`.
    pub auto_reconfig: bool,
    /// Followers feed observers.
    pub observer_masters: bool,
    /// Whether sessions are local to their server.
    pub local_sessions: LocalSessions,
    /// The number of writes in progress at which connections with one are no longer read.
    pub outstanding_limit: usize,
    /// The time without a leader after which a member serves reads only.
    pub read_only_after_ms: Option<u64>,
    /// How long clients are kept after a leader was last heard.
    pub keep_clients_ms: u64,
    /// How long a leader may be silent; 0: as in ZooKeeper, without leases.
    pub silence_ms: u64,
    /// Whether it speaks ClickHouse Keeper's dialect. This one differs between members.
    pub clickhouse_enabled: bool,
    /// How much the core does at a time.
    pub slices: SliceLimits,
    /// The seed of its [`Overload`], if it has one.
    pub overload: Option<u64>,
    /// Whether some member may have a wrong tree.
    pub expects_mismatches: bool,
    /// This one differs between members, too.
    pub release: Release,
    /// `db.autocreate`, which differs between members too.
    pub autocreate: Option<bool>,
    /// `oxkeeper.bootstrapTimeoutMs`.
    pub bootstrap_timeout_ms: Option<u64>,
}

impl MemberOptions {
    fn peer_options(&self, sid: Sid) -> PeerOptions {
        PeerOptions {
            tick_ms: self.tick_ms,
            init_limit: self.init_limit,
            sync_limit: self.sync_limit,
            silence_ms: self.silence_ms,
            keeper_features: if self.clickhouse_enabled {
                Features::WRITES
            } else {
                Features::NONE
            },
            cache_entries: self.cache_entries,
            // A small cache also makes learners apply a DIFF in batches of a few transactions.
            cache_bytes: if self.cache_entries <= 3 {
                1024
            } else {
                PeerOptions::new(sid).cache_bytes
            },
            last_counter: self.last_counter,
            force_snapshot_sync: self.force_snapshot_sync,
            reconfig_enabled: self.reconfig_enabled,
            standalone_enabled: !self.auto_reconfig,
            observer_masters: self.observer_masters,
            bootstrap_timeout_ms: self.bootstrap_timeout_ms,
            ..PeerOptions::new(sid)
        }
    }
}

/// An event for the cluster oracle.
#[derive(Debug)]
pub(crate) enum Event {
    /// A transaction was given to the log.
    Appended(Zxid, Bytes),
    /// The log was truncated behind this zxid.
    Truncated(Zxid),
    /// A snapshot is being installed.
    Installing(Zxid),
    /// A snapshot was installed, with this digest.
    Installed(Zxid, u64),
    /// A transaction was applied, with this digest after it.
    Applied(Zxid, Bytes, u64),
    /// A truncation was refused.
    TruncateRefused,
    /// The history is about to become that of the leader's epoch.
    EpochCommitted,
    /// The history is that of the leader's epoch, and durable.
    EpochDurable,
    /// The log is durable up to this zxid.
    Synced(Zxid),
    /// The installed snapshot was dropped.
    Abandoned,
    /// The tree was rebuilt up to this zxid, with this digest.
    Rebuilt(Zxid, u64),
    /// Clients are served.
    Serving(Box<Serving>),
    /// The epoch was promised to a leader, for its election.
    Promised(i64),
    /// A client has asked for its session, with this timeout in milliseconds. It may have given up
    /// since.
    Resumed(SessionId, i32),
    /// The member has taken this key record.
    KeyChanged(KeyRecord),
    /// It has written a key record; `None` if that has failed.
    KeyWritten(Option<KeyRecord>),
}

/// The state of a member that begins to serve.
#[derive(Debug)]
pub(crate) struct Serving {
    pub role: Role,
    pub epoch: i64,
    /// The last zxid of the tree, and its digest.
    pub last: Zxid,
    pub digest: u64,
    /// The active configuration.
    pub config: Config,
    /// The first transaction of each epoch, as far as it records them.
    pub epoch_starts: EpochStarts,
}

/// A running member.
pub(crate) struct Member {
    schemes: Arc<Schemes>,
    store: Arc<Mutex<Store>>,
    writer: WriterState,
    tree: Tree,
    core: Core,
    reactors: Reactors,
    /// The time of the last input.
    now: Now,
    commits: Vec<Commit>,
    /// Whether the core waits for the last applied zxid.
    catches_up: bool,
    /// What the tree has to tell the core about its digests.
    digest_inputs: Vec<Input>,
    /// See [`MemberOptions::expects_mismatches`].
    pub expects_mismatches: bool,
    pub snapshots: Snapshots,
    /// Containers and TTL nodes that are due.
    due: Vec<String>,
    shrinking: ShrinkCursor,
    received: Option<Received>,
    /// The link to the leader that was dialled last.
    leader_link: Option<LinkId>,
    /// Why the last snapshot of a leader was refused.
    refusal: Option<String>,
    /// The tree that the log thread is loading. The other threads see a placeholder meanwhile.
    loading: Option<(DiskStep, Box<Tree>)>,
    /// The epoch in LEADERINFO.
    proposed_epoch: i64,
    /// Whether the log was truncated since the process started.
    pub was_truncated: bool,
    files: ConfigFiles,
    /// The active configuration, and the last proposed one.
    members: Config,
    last_seen: Option<Config>,
    membership: Membership,
    /// What the member is doing, for the statistics of power cuts.
    pub phase: &'static str,
    pub events: Vec<Event>,
    /// Steps for the simulator to execute.
    pub peer_steps: Vec<PeerStep>,
    pub is_serving: bool,
    /// The base of its lease at the last tick. The core notices a lost quorum only by these.
    pub ticked_base_ms: u64,
    /// Whether clients that were here before are still connected, with or without a leader.
    pub keeps_clients: bool,
    /// Set when read-only mode begins, which a leader may end within the same step.
    pub has_begun_read_only: bool,
    /// Trees that were freed before a load, and batches that were applied before UPTODATE.
    pub released_trees: usize,
    pub diff_batches: usize,
    pub repairs: repair::Repairs,
    /// When it records the last committed transaction again.
    next_record_ms: u64,
    pub release: Release,
    /// The key record that was on its disk when it started.
    pub loaded_key: Option<KeyRecord>,
    /// Whether the last write of the key record has failed.
    is_key_unsaved: bool,
}

impl Member {
    /// Starts a member like the server, in the ensemble that its configuration files name.
    ///
    /// `handoff` is what the process before a reload has left.
    ///
    /// # Errors
    /// What ends the server.
    pub(crate) fn start(
        disk: &DiskRef,
        sid: Sid,
        options: &MemberOptions,
        now: Now,
        seed: u64,
        handoff: Option<&State>,
    ) -> Result<(Self, Recovery), ExitReason> {
        let (mut files, known) = ConfigFiles::read(disk, sid, options.auto_reconfig);
        let config = known.active.clone();
        let membership = Membership { me: sid, known, reconfig_enabled: options.reconfig_enabled };
        let mut start_options = start::options(disk, membership.role(), now.wall_ms);
        start_options.open.autocreate_database = options.autocreate;
        start_options.membership = Some(membership.clone());
        start_options.is_alone_on_purpose = options.auto_reconfig;
        start_options.applied = handoff.and_then(State::applied);

        let (started, mut recovery) = start::start(disk, &start_options)?;
        let durable = started.durable_state(now.wall_ms - now.mono_ms.cast_signed());
        let durable = durable.expect("a member");
        let Started { store, tree, member: verdict, last_seen, .. } = started;
        let is_whole = recovery.mismatches == 0 && !recovery.has_orphans;
        assert!(
            is_whole || durable.standing == Standing::Gap || options.expects_mismatches,
            "{} digests disagree",
            recovery.mismatches
        );

        let peer_options = PeerOptions {
            // Like Java, a server that the configuration does not name follows as long as the
            // leader takes it.
            is_observer: config.observers().any(|observer| observer == sid),
            seed,
            last_seen: last_seen.clone().map(Box::new),
            listed_voters: options.auto_reconfig.then(|| files.listed.voters().collect()),
            ..options.peer_options(sid)
        };
        let peer = Peer::member(peer_options, config.clone(), durable, now.mono_ms);
        assert!(
            peer.own_vote() == verdict.map(|it| it.vote()) || mutants::changes_votes(),
            "a member votes as its verdict says"
        );

        files.disk = store.data_directories().clone();
        let store = Arc::new(Mutex::new(store));
        let log = LogOptions {
            pre_alloc_bytes: PRE_ALLOC_BYTES,
            size_limit_bytes: None,
            force_sync: true,
            reserve_bytes: 0,
        };
        let ledger = Ledger::new(store.clone(), LedgerOptions { tree: tree_options(), log })
            .map_err(|error| ExitReason::Recovery(error.to_string()))?;

        let schemes = schemes(options.reconfig_enabled);
        let mut core_options = CoreOptions {
            local_sessions: options.local_sessions,
            read_only_after_ms: options.read_only_after_ms,
            ..core_options(options.tick_ms, sid.0 as u8)
        };
        core_options.prepare.reconfig_enabled = options.reconfig_enabled;

        let mut reactors = Reactors::new(
            &schemes,
            &core_options,
            true,
            options.outstanding_limit,
            options.overload.map(Overload::new),
        );
        reactors.set_lease(peer.leases());

        let mut core = Core::member(core_options, schemes.clone(), peer, &tree, now);
        reactors.set_keeper_extensions(&mut core, options.clickhouse_enabled);
        core.keep_clients(now, options.keep_clients_ms);
        core.set_slice_limits(options.slices);
        let key_options = options.release.key_options(disk, seed);
        if let Some(key_options) = key_options {
            // The log thread makes the writes, so that the checker hears of them.
            core.use_session_key(now, &tree, key_options, |_| false);
        }
        let is_key_unsaved = core.peer().session_key() != key_options.and_then(|it| it.stored);
        if let Some(state) = handoff {
            recovery.adopted = reactors.adopt(now, &tree, &mut core, state, recovery.tail.clone());
        }

        let writer = server_parts::writer_state(ledger, true, &recovery, &tree, seed);
        let mut member = Self {
            reactors,
            schemes,
            store,
            writer,
            tree,
            core,
            now,
            commits: Vec::new(),
            catches_up: false,
            digest_inputs: Vec::new(),
            expects_mismatches: options.expects_mismatches,
            snapshots: Snapshots::new(seed),
            due: Vec::new(),
            shrinking: ShrinkCursor::FIRST,
            received: None,
            leader_link: None,
            refusal: None,
            loading: None,
            proposed_epoch: 0,
            was_truncated: false,
            files,
            members: config,
            last_seen,
            membership,
            phase: "looking",
            events: Vec::new(),
            peer_steps: Vec::new(),
            is_serving: false,
            ticked_base_ms: 0,
            keeps_clients: false,
            has_begun_read_only: false,
            released_trees: 0,
            diff_batches: 0,
            repairs: repair::Repairs::default(),
            next_record_ms: now.mono_ms + RECORD_INTERVAL_MS,
            release: options.release,
            loaded_key: key_options.and_then(|it| it.stored),
            is_key_unsaved,
        };
        member.handle(now, Vec::new());
        Ok((member, recovery))
    }

    /// The committed tree.
    pub(crate) fn tree(&self) -> &Tree {
        &self.tree
    }

    /// The sessions in the tree that are not about to end, with their timeouts.
    pub(crate) fn live_sessions(&self) -> impl Iterator<Item = (SessionId, i32)> {
        let longest_ms = |session, logged_ms: i32| {
            self.core
                .sessions()
                .and_then(|all| all.get(session))
                .map_or(logged_ms, |known| known.resumed_ms.max(logged_ms))
        };
        self.tree
            .sessions()
            .filter(move |(session, _)| !self.is_closing(*session))
            .map(move |(session, ms)| (session, longest_ms(session, ms)))
    }

    /// Returns whether a global or local session exists here.
    pub(crate) fn has_session(&self, session: SessionId) -> bool {
        self.tree.session_timeout_ms(session).is_some()
            || self.core.local_sessions().is_some_and(|local| local.get(session).is_some())
    }

    /// Returns whether this leader has proposed to close a session.
    pub(crate) fn is_closing(&self, session: SessionId) -> bool {
        self.core.sessions().and_then(|all| all.get(session)).is_some_and(|known| known.closing)
    }

    pub(crate) fn is_read_only(&self) -> bool {
        self.core.is_read_only()
    }

    /// The peer.
    pub(crate) fn peer(&self) -> &Peer {
        self.core.peer()
    }

    /// The files.
    pub(crate) fn store(&self) -> &Arc<Mutex<Store>> {
        &self.store
    }

    /// Returns whether it knows the address of another server.
    pub(crate) fn knows_address(&self, sid: Sid) -> bool {
        let seen = self.last_seen.as_ref().is_some_and(|seen| {
            seen.version > self.members.version && seen.members.contains_key(&sid)
        });
        seen || self.members.members.contains_key(&sid)
    }

    /// When [`Member::tick`] is due.
    pub(crate) fn next_timer_ms(&self) -> Option<u64> {
        self.core.next_timer_ms()
    }

    /// Returns whether the log thread is about to change files.
    pub(crate) fn is_disk_step_next(&self) -> bool {
        let Some(step) = self.writer.next_step() else { return false };
        !matches!(step, DiskStep::Barrier(_) | DiskStep::Resume)
    }

    /// Returns whether the log thread is about to truncate the log.
    pub(crate) fn is_truncation_next(&self) -> bool {
        matches!(self.writer.next_step(), Some(DiskStep::Truncate(_)))
    }

    /// Returns whether the log thread has work.
    pub(crate) fn has_work(&self) -> bool {
        !self.writer.is_idle() || self.loading.is_some()
    }

    /// The reactors.
    pub(crate) fn reactors(&mut self) -> &mut Reactors {
        &mut self.reactors
    }

    /// Returns the longest pause that all its clients tolerate.
    pub(crate) fn tolerance_ms(&self) -> Option<u64> {
        self.reactors.tolerance_ms(&self.core, &self.tree)
    }

    /// Returns its state for a reload, unless it is busy.
    pub(crate) fn export(&self, now: Now) -> Option<State> {
        // A reload pauses the log thread between two steps.
        if self.loading.is_some() {
            return None;
        }
        self.reactors.export(now, &self.tree, &self.core)
    }

    /// Accepts a connection. Returns its slot.
    pub(crate) fn accept(&mut self, now: Now, front: usize) -> u32 {
        self.reactors.accept(now, front)
    }

    /// Ends a connection.
    pub(crate) fn close_connection(&mut self, now: Now, front: usize, slot: u32) {
        let inputs = self.reactors.close_connection(front, slot);
        self.handle(now, inputs);
    }

    /// Reads a frame of a client.
    pub(crate) fn read_frame(&mut self, now: Now, front: usize, slot: u32, bytes: &[u8]) -> Flow {
        let (flow, inputs) = self.reactors.read_frame(now, &self.tree, front, slot, bytes);
        self.handle(now, inputs);
        flow
    }

    /// Notes that bytes have come in on a connection that is not read.
    pub(crate) fn note_unread_bytes(&mut self, now: Now, front: usize, slot: u32) {
        let inputs = self.reactors.note_unread_bytes(now, front, slot);
        self.handle(now, inputs);
    }

    /// Returns whether the connection's requests are served.
    pub(crate) fn is_open(&self, front: usize, slot: u32) -> bool {
        self.reactors.is_open(front, slot)
    }

    /// Returns whether the connection waits for a leader.
    pub(crate) fn is_waiting(&self, front: usize, slot: u32) -> bool {
        self.reactors.is_waiting(front, slot)
    }

    /// Connections that were kept when a role has ended, and requests that were resubmitted to
    /// another leader.
    pub(crate) fn kept_and_resubmitted(&self) -> (u64, u64) {
        let counts = self.core.counts();
        (counts.kept, counts.resubmitted)
    }

    /// Inputs of clients that have waited for their turn.
    pub(crate) fn delayed_requests(&self) -> u64 {
        self.core.counts().delayed
    }

    /// Returns whether sessions that are due wait for a later slice.
    pub(crate) fn is_expiry_waiting(&self, now: Now) -> bool {
        self.core.is_expiry_waiting() || self.core.has_work_left(now.mono_ms)
    }

    /// Handles the inbox of a front.
    pub(crate) fn drain(&mut self, now: Now, front: usize) {
        let inputs = self.reactors.drain(now, &self.tree, front);
        self.handle(now, inputs);
    }

    /// Lets the fronts read the lease if that is due, as reactors do before they send.
    pub(crate) fn poll_lease(&mut self, now: Now) {
        for front in 0..self.reactors.count() {
            if self.reactors.is_due(now, front) {
                self.drain(now, front);
            }
        }
    }

    /// Returns whether a leader waits for the lease of a member before it ends a session.
    pub(crate) fn awaits_lease(&self, now: Now, session: SessionId) -> bool {
        let known = self.core.sessions().and_then(|all| all.get(session));
        known.is_some_and(|known| {
            self.peer().leases().earliest_expiry_ms(&known.location) > now.mono_ms
        })
    }

    /// Takes what a reactor has for its clients.
    pub(crate) fn take_events(&mut self, now: Now, front: usize) -> Vec<ConnectionEvent> {
        let mut seen = self.reactors.take_events(now, front);
        let touches = self.reactors.take_inputs(front);
        if !touches.is_empty() {
            self.handle(now, touches);
            seen.append(&mut self.reactors.take_kept_alive(front));
        }
        seen
    }

    /// Notes that time has passed.
    pub(crate) fn tick(&mut self, now: Now) {
        if self.core.next_timer_ms().is_some_and(|at| at <= now.mono_ms) {
            self.ticked_base_ms = self.peer().lease_base_ms();
            self.handle(now, vec![Input::Tick]);
        }
        if now.mono_ms >= self.next_record_ms {
            self.next_record_ms = now.mono_ms + RECORD_INTERVAL_MS;
            self.repair_files();
            self.repair_session_key(now);
            self.record_last_commit();
        }
    }

    /// Takes a snapshot that has come in on a link.
    pub(crate) fn receive(&mut self, now: Now, link: LinkId, received: Received) {
        self.received = Some(received);
        self.handle(now, vec![Input::SnapshotReceived { link }]);
    }

    /// Gives inputs to the core and executes its outputs.
    pub(crate) fn handle(&mut self, now: Now, inputs: Vec<Input>) {
        self.now = now;
        let mut inputs = VecDeque::from(inputs);
        loop {
            for input in inputs.drain(..) {
                self.trace_input(now, &input);
                self.note_phase(&input);
                if let Input::ReopenSession { session, timeout_ms, .. } = &input {
                    self.events.push(Event::Resumed(*session, *timeout_ms));
                }
                self.core.handle(now, &self.tree, input);
            }

            self.execute_outputs();
            self.apply_commits();
            self.assert_placeholder_is_unused();

            inputs.extend(self.digest_inputs.drain(..));
            if std::mem::take(&mut self.catches_up) {
                inputs.push_back(Input::Applied { through: self.tree.last_zxid() });
            }
            if inputs.is_empty() {
                return;
            }
        }
    }

    fn trace_input(&self, now: Now, input: &Input) {
        let sid = self.peer().me();
        match input {
            Input::Packet { link, packet } => {
                trace!(
                    "server {sid} at {}: {} {} on {link:?}",
                    now.mono_ms, packet.kind, packet.zxid
                )
            }
            // The log has the decoded vote.
            Input::Notification { .. } => trace!("server {sid} at {}: vote", now.mono_ms),
            _ => trace!("server {sid} at {}: {input:?}", now.mono_ms),
        }
    }

    fn note_phase(&mut self, input: &Input) {
        if self.core.peer().role() == Role::Looking {
            self.phase = "looking";
        }

        if let Input::Packet { packet, .. } = input
            && matches!(self.core.peer().role(), Role::Following | Role::Observing)
        {
            if let Some(step) = mutants::early_step(packet.kind, self.proposed_epoch) {
                self.disk_step(step);
            }
            match packet.kind {
                PacketKind::LEADERINFO => {
                    self.phase = "LEADERINFO";
                    self.proposed_epoch = i64::from(packet.zxid.epoch());
                }
                PacketKind::DIFF => self.phase = "DIFF",
                PacketKind::TRUNC => {
                    self.phase = "TRUNC";
                    self.was_truncated = true;
                }
                PacketKind::SNAP => self.phase = "SNAP",
                PacketKind::NEWLEADER => self.phase = "NEWLEADER",
                PacketKind::UPTODATE => self.phase = "following",
                _ => {}
            }
        }
    }

    /// Applies transactions one by one, so that the digest after each can be compared.
    fn apply_commits(&mut self) {
        for commit in std::mem::take(&mut self.commits) {
            let applied = match &commit.outcome {
                Outcome::Txn { zxid, payload, .. } => Some((*zxid, payload.clone())),
                _ => None,
            };
            let effects = apply(
                &mut self.tree,
                &self.reactors.shared(),
                &mut [commit],
                &self.schemes,
                MAX_LENGTH,
                &mut (),
            );
            assert!(
                effects.digest_mismatches.is_empty() || self.expects_mismatches,
                "the leader and the tree agree: {:?}",
                effects.digest_mismatches
            );
            self.digest_inputs.extend(digest_input(&effects));
            if effects.has_mismatch_changed && is_wrong(&self.tree) {
                self.assert_mismatch_is_kept();
            }

            if let Some((zxid, payload)) = applied {
                self.events.push(Event::Applied(zxid, payload, corrected_digest(&self.tree)));
            }
        }
    }

    /// Checks that no transaction of this member's own term has ended the mismatch of its wrong tree.
    fn assert_mismatch_is_kept(&self) {
        let peer = self.core.peer();
        let end = self.tree.last_mismatch().and_then(|run| run.range.end);
        let is_own =
            |zxid: Zxid| peer.role() == Role::Leading && i64::from(zxid.epoch()) == peer.epoch();
        assert!(!end.is_some_and(is_own), "leader-keeps-its-mismatch: {:?} at {end:?}", peer.me());
    }

    fn assert_placeholder_is_unused(&self) {
        if self.loading.is_none() {
            return;
        }
        assert!(self.tree.is_placeholder(), "a transaction is applied to the placeholder");
        assert!(!self.keeps_clients && !self.is_read_only(), "the placeholder is served");
        assert!(!self.snapshots.status().is_running, "the placeholder is in a snapshot");
        assert!(
            !self.peer().is_looking() && self.peer().role() != Role::Leading,
            "a member votes with the placeholder"
        );
    }

    /// Writes a piece of the running snapshot. Without one it begins a snapshot, as for an operator
    /// or a new leader.
    pub(crate) fn step_snapshot(&mut self) {
        // A member that does not serve may have uncommitted transactions in its tree.
        if self.is_serving && self.snapshots.begin(&mut self.tree, &self.store) {
            return;
        }
        if self.snapshots.write_chunk(&mut self.tree, &self.store) {
            self.record_last_commit();
        }
    }

    /// Writes a whole snapshot, which also records the last committed transaction.
    pub(crate) fn take_snapshot(&mut self) {
        self.step_snapshot();
        while self.snapshots.status().is_running {
            self.step_snapshot();
        }
    }

    /// Serialises the tree for a learner.
    pub(crate) fn stream_snapshot(&mut self) -> oxkeeper_ledger::SnapshotStream {
        oxkeeper_ledger::SnapshotStream::buffered(&mut self.tree)
    }

    fn lock(&self) -> MutexGuard<'_, Store> {
        self.store.lock().expect("one thread")
    }

    /// Gives some memory back, and lets a leader search for containers and TTL nodes that are due,
    /// or remove one.
    pub(crate) fn reap(&mut self, now: Now) {
        self.shrinking = self.tree.shrink(self.shrinking).unwrap_or(ShrinkCursor::FIRST);
        self.core.shrink(&self.tree);

        if !self.is_serving || self.core.peer().role() != Role::Leading {
            return;
        }
        match self.due.pop() {
            Some(path) => self.handle(now, vec![Input::Reap { path, max_never_used_ms: 0 }]),
            None => {
                let mut next = Some(ReapCursor::FIRST);
                while let Some(from) = next {
                    next = self.tree.search_reapable(from, 2, (now.wall_ms, 0), &mut self.due);
                }
            }
        }
    }

    /// Records the last committed transaction. Returns whether there was space for it.
    pub(crate) fn record_last_commit(&self) -> bool {
        let Some((committed, begins)) = self.core.peer().milestones_to_persist() else {
            return false;
        };
        let store = self.lock();
        if let MismatchUpdate::Set { range, is_from_zookeeper } =
            self.core.mismatch_update(&self.tree)
            && store.epochs().record_mismatch(range, is_from_zookeeper).is_err()
        {
            return false;
        }

        let lost_log = store.lost_log().unwrap_or_default();
        let epochs = store.epochs();
        let peer = self.core.peer();
        let record = || epochs.record_committed(Some(peer.me().0), committed, &begins, lost_log);
        epochs.record_other_quorum(peer.had_other_quorum(), record).is_ok()
    }

    /// Removes old snapshots and logs.
    pub(crate) fn purge(&mut self) {
        let _ = self.lock().purge(3);
    }
}

impl Effects for Member {
    fn core(&mut self) -> &mut Core {
        &mut self.core
    }

    fn append(&mut self, zxid: Zxid, payload: Bytes) {
        self.events.push(Event::Appended(zxid, payload.clone()));
        self.writer.queue.push_back(Work::Append(LogEntry { zxid, payload, queued: self.now }));
    }

    fn disk_step(&mut self, step: DiskStep) {
        let peer = self.core.peer();
        trace!("   {:?} wants {step:?} as {:?} of {:?}", peer.me(), peer.role(), peer.upstream());
        match step {
            DiskStep::Truncate(to) => self.events.push(Event::Truncated(to.zxid)),
            DiskStep::InstallSnapshot(zxid) => self.events.push(Event::Installing(zxid)),
            DiskStep::AbandonSnapshot => self.events.push(Event::Abandoned),
            DiskStep::CommitEpoch(_) => self.events.push(Event::EpochCommitted),
            _ => {}
        }
        mutants::enqueue(&mut self.writer.queue, step);
    }

    fn peer_step(&mut self, step: PeerStep) {
        // An ACKEPOCH with epoch -1 repeats an earlier promise.
        if let PeerStep::Send { packet, .. } = &step
            && packet.kind == PacketKind::ACKEPOCH
            && !packet.data.as_ref().is_some_and(|data| data.starts_with(&(-1i32).to_be_bytes()))
        {
            self.events.push(Event::Promised(self.proposed_epoch));
        }
        if let PeerStep::Dial { link, is_probe: false, .. } = step {
            self.leader_link = Some(link);
        }
        self.peer_steps.push(step);
    }

    fn config_step(&mut self, step: ConfigStep) {
        match &step {
            ConfigStep::Propose(config) => self.last_seen = Some((**config).clone()),
            ConfigStep::Activate(config) => self.members = (**config).clone(),
        }
        self.writer.queue.push_back(Work::Config(step));
    }

    fn save_session_key(&mut self, record: KeyRecord) {
        trace!("   {:?} takes {record:?}", self.core.peer().me());
        self.events.push(Event::KeyChanged(record));
        self.writer.queue.push_back(Work::SessionKey(record));
    }

    fn save_confirmation(&mut self) {
        self.writer.queue.push_back(Work::Confirmation);
    }

    fn apply(&mut self, commits: &mut Vec<Commit>) {
        self.commits.append(commits);
    }

    fn send_to_front(&mut self, front: u16, item: Item) {
        self.reactors.put(usize::from(front), item);
    }

    fn serve(&mut self, service: Service) {
        let was_serving = std::mem::replace(&mut self.is_serving, service.is_full());
        self.keeps_clients = matches!(service, Service::Full { .. } | Service::Kept);
        self.has_begun_read_only |= service == Service::ReadOnly;
        if !self.is_serving {
            mutants::end_role(&mut self.writer.queue, was_serving);
        }

        // Everything that was committed before must be in the tree before a client is served.
        self.apply_commits();

        if self.is_serving {
            self.next_record_ms = 0;
            let peer = self.core.peer();
            if peer.role() == Role::Leading {
                self.phase = "leading";
            }
            let role = peer.role();
            let epoch = peer.epoch();
            let config = peer.config().clone();
            let serving = Serving {
                role,
                epoch,
                last: self.tree.last_zxid(),
                digest: corrected_digest(&self.tree),
                config,
                epoch_starts: peer.milestones_to_persist().unwrap_or_default().1,
            };
            self.events.push(Event::Serving(Box::new(serving)));
        }

        for front in 0..self.reactors.count() {
            self.reactors.put(front, Item::Serve(service));
        }
    }

    fn catch_up(&mut self) {
        self.catches_up = true;
    }
}
