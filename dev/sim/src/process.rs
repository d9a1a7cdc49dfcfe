//! The process of a standalone server: `Core`, `Front`s, tree, log and snapshots, connected as in
//! `server`, with the work of its threads split into steps that the simulator calls in any order.
//!
//! The order within a step is that of the server's threads: outputs of the core are executed
//! before the next input, an inbox is handled before a frame is read, and everything that the log
//! thread does between two waits for the disk is one step.

use crate::reactors::{ConnectionEvent, Reactors};
use crate::server_parts::{
    self, ExitReason, MAX_LENGTH, MAX_UNRECORDED_BYTES, PRE_ALLOC_BYTES, Snapshots, WriterState,
    core_options, schemes, tree_options,
};
use crate::start::{self, Recovery};
use bytes::Bytes;
use oxkeeper_auth::Schemes;
use oxkeeper_ledger::writer::{DurableBatch, Halt, LogEntry, SnapshotStatus, Writer};
use oxkeeper_ledger::{Ledger, LedgerError, LedgerOptions, Started};
use oxkeeper_proto::{KeyRecord, Zxid};
use oxkeeper_replica::core::effects::Effects;
use oxkeeper_replica::core::{Core, Input, SliceLimits};
use oxkeeper_replica::execution::apply::{Commit, apply};
use oxkeeper_replica::execution::commits::Commits;
use oxkeeper_replica::execution::inbox::{Item, Service};
use oxkeeper_replica::front::Flow;
use oxkeeper_replica::wire::request::Now;
use oxkeeper_store::txn_log::ZeroAhead;
use oxkeeper_store::{DiskRef, LogOptions, Role, Store};
use oxkeeper_tree::Tree;
use oxkeeper_zab::{ConfigStep, DiskStep, PeerStep};
use std::convert::Infallible;
use std::ops::Deref;
use std::sync::{Arc, Mutex};

const TICK_MS: u64 = 500;
const RESERVE_BYTES: u64 = 16 << 10;

/// An event for the oracle.
pub(crate) enum Event {
    /// A transaction was proposed.
    Proposed(Zxid, Bytes),
    /// The log has refused everything from this zxid on, for lack of space.
    Refused(Zxid),
}

/// A running server.
pub(crate) struct Process {
    schemes: Arc<Schemes>,
    store: Arc<Mutex<Store>>,
    writer: WriterState,
    tree: Tree,
    core: Core,
    reactors: Reactors,
    waiting: Vec<LogEntry>,
    commits: Commits,
    slices: SliceLimits,
    /// The time of the last input or turn of the log thread.
    now: Now,
    pub snapshots: Snapshots,
    zeros: Option<ZeroAhead>,
    pub events: Vec<Event>,
}

impl Process {
    /// Starts a server on a disk.
    ///
    /// # Errors
    /// The reason why the server exits.
    pub(crate) fn start(
        disk: &DiskRef,
        now: Now,
        slices: SliceLimits,
        seed: u64,
    ) -> Result<(Self, Recovery), ExitReason> {
        let options = start::options(disk, Role::Standalone, now.wall_ms);
        let (Started { store, tree, .. }, start) = start::start(disk, &options)?;

        let log = LogOptions {
            pre_alloc_bytes: PRE_ALLOC_BYTES,
            size_limit_bytes: None,
            force_sync: true,
            reserve_bytes: RESERVE_BYTES,
        };
        let store = Arc::new(Mutex::new(store));
        let mut ledger = Ledger::new(store.clone(), LedgerOptions { tree: tree_options(), log })
            .map_err(|error| ExitReason::Recovery(error.to_string()))?;
        let _ = ledger.log().create_reserve();

        let schemes = schemes(false);
        let core_options = core_options(TICK_MS, 1);
        let reactors = Reactors::new(&schemes, &core_options, false, 1000, None);
        let mut core = Core::standalone(core_options, schemes.clone(), &tree, now);
        core.set_slice_limits(slices);
        let key_options = server_parts::session_key_options(disk, now.wall_ms as u64);
        core.use_session_key(now, &tree, key_options, |it| {
            server_parts::save_session_key(disk, it)
        });

        let process = Self {
            reactors,
            schemes,
            store,
            writer: server_parts::writer_state(ledger, false, &start, &tree, seed),
            now,
            tree,
            core,
            waiting: Vec::new(),
            commits: Commits::default(),
            slices,
            snapshots: Snapshots::new(seed),
            zeros: None,
            events: Vec::new(),
        };
        Ok((process, start))
    }

    /// Switches ClickHouse Keeper's dialect on or off.
    pub(crate) fn set_keeper_extensions(&mut self, is_enabled: bool) {
        self.reactors.set_keeper_extensions(&mut self.core, is_enabled);
    }

    /// The committed tree.
    pub(crate) fn tree(&self) -> &Tree {
        &self.tree
    }

    /// Records the last committed transaction, and returns its zxid unless the disk fails.
    pub(crate) fn record_last_commit(&self) -> Option<Zxid> {
        let (committed, begins) = self.core.peer().milestones_to_persist()?;
        let epochs = self.store.lock().expect("one thread").epochs();
        epochs.record_committed(None, committed, &begins, None).ok().map(|()| committed.zxid)
    }

    /// Whether writes are refused for lack of space.
    pub(crate) fn is_disk_full(&self) -> bool {
        self.core.is_disk_full()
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

    /// Handles the inbox of a front.
    pub(crate) fn drain(&mut self, now: Now, front: usize) {
        let inputs = self.reactors.drain(now, &self.tree, front);
        self.handle(now, inputs);
    }

    /// Takes what a reactor has for its clients.
    pub(crate) fn take_events(&mut self, now: Now, front: usize) -> Vec<ConnectionEvent> {
        self.reactors.take_events(now, front)
    }

    /// Notes that time has passed.
    pub(crate) fn tick(&mut self, now: Now) {
        if self.core.next_work_ms().is_some_and(|at| at <= now.mono_ms) {
            self.handle(now, vec![Input::Tick]);
        }
    }

    fn handle(&mut self, now: Now, inputs: Vec<Input>) {
        self.now = now;
        for input in inputs {
            self.core.handle(now, &self.tree, input);
        }
        self.execute_outputs();

        while !self.commits.is_empty() {
            let mut commits = Vec::new();
            self.commits.take(&self.tree, self.slices.slice, &mut commits);
            let effects = apply(
                &mut self.tree,
                &self.reactors.shared(),
                &mut commits,
                &self.schemes,
                MAX_LENGTH,
                &mut (),
            );
            assert!(
                effects.digest_mismatches.is_empty(),
                "the overlay and the tree agree: {:?}",
                effects.digest_mismatches
            );
        }
    }

    /// Lets the log thread work: append, fsync, apply.
    ///
    /// # Errors
    /// The reason why the process exits.
    pub(crate) fn run_log_thread(&mut self, now: Now) -> Result<(), ExitReason> {
        self.now = now;
        self.writer.batch = std::mem::take(&mut self.waiting);
        match self.write_batch() {
            Ok(()) => {}
            Err(Halt::NoSpace | Halt::NoFile(_)) => {
                let from = self.writer.batch[0].zxid;
                self.events.push(Event::Refused(from));
                let through = self.tree.last_zxid();
                self.handle(now, vec![Input::Applied { through }, Input::LogRefused { from }]);
            }
            Err(Halt::LogFailed(reason)) => return Err(ExitReason::Log(reason)),
            Err(halt) => unreachable!("a standalone server has no steps: {halt:?}"),
        }

        if self.zeros.is_none() {
            self.zeros = self.writer.preallocation();
        }
        Ok(())
    }

    /// Does the work of the thread that preallocates log space.
    pub(crate) fn preallocate_log(&mut self) {
        self.store.lock().expect("one thread").durable_end().record(MAX_UNRECORDED_BYTES);
        if let Some(work) = self.zeros.take() {
            // Like the server, ignores a failure.
            let _ = work.run();
        }
    }

    /// Notes that a full disk has space again.
    pub(crate) fn note_space_available(&mut self, now: Now) {
        self.handle(now, vec![Input::DiskSpaceAvailable]);
    }

    /// Writes a piece of the running snapshot. Without one it begins a snapshot, as for an operator.
    pub(crate) fn step_snapshot(&mut self) {
        if !self.snapshots.begin(&mut self.tree, &self.store) {
            self.snapshots.write_chunk(&mut self.tree, &self.store);
        }
    }

    /// Removes old snapshots and logs.
    pub(crate) fn purge(&mut self) {
        let _ = self.store.lock().expect("one thread").purge(3);
    }

    /// Stops the server: logs everything that waits, and closes the log.
    ///
    /// # Errors
    /// Those of [`Process::run_log_thread`].
    pub(crate) fn close(mut self, now: Now) -> Result<(), ExitReason> {
        self.run_log_thread(now)?;
        self.writer.ledger.close().map_err(|error| ExitReason::Log(error.reason))
    }
}

impl Writer for Process {
    type Pause = Infallible;

    fn state(&mut self) -> &mut WriterState {
        &mut self.writer
    }

    fn tree(&self) -> impl Deref<Target = Tree> {
        &self.tree
    }

    fn is_serving(&self) -> bool {
        true
    }

    fn prepare_append(&mut self) -> bool {
        true
    }

    fn sync(&mut self) -> Result<DurableBatch, LedgerError> {
        server_parts::sync(&mut self.writer)
    }

    fn handle_synced(&mut self, inputs: impl Iterator<Item = Input>) {
        self.handle(self.now, inputs.collect());
    }

    fn snapshot_status(&self) -> SnapshotStatus {
        self.snapshots.status()
    }

    fn begin_snapshot(&mut self) -> bool {
        self.snapshots.begin(&mut self.tree, &self.store)
    }

    fn hurry_snapshot(&mut self) {}

    fn has_room_to_postpone(&self, _: u64) -> bool {
        true
    }
}

impl Effects for Process {
    fn core(&mut self) -> &mut Core {
        &mut self.core
    }

    fn append(&mut self, zxid: Zxid, payload: Bytes) {
        self.events.push(Event::Proposed(zxid, payload.clone()));
        self.waiting.push(LogEntry { zxid, payload, queued: self.now });
    }

    fn apply(&mut self, commits: &mut Vec<Commit>) {
        self.commits.append(commits);
    }

    fn send_to_front(&mut self, front: u16, item: Item) {
        self.reactors.put(usize::from(front), item);
    }

    fn disk_step(&mut self, step: DiskStep) {
        unreachable!("a standalone server keeps its role: {step:?}")
    }

    fn peer_step(&mut self, step: PeerStep) {
        unreachable!("a standalone server has no peers: {step:?}")
    }

    fn save_confirmation(&mut self) {
        unreachable!("a standalone server has no polls")
    }

    fn config_step(&mut self, step: ConfigStep) {
        unreachable!("a standalone server has no ensemble: {step:?}")
    }

    fn save_session_key(&mut self, record: KeyRecord) {
        unreachable!("a standalone server writes its key at startup: {record:?}")
    }

    fn serve(&mut self, service: Service) {
        unreachable!("a standalone server always serves: {service:?}")
    }

    fn catch_up(&mut self) {
        unreachable!("a standalone server takes over no history")
    }
}
