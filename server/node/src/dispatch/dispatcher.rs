//! Connects the server's threads to its shared state: the `Core`, a state machine that orders
//! writes, tracks sessions and runs Zab, and the data tree. Neither has a thread of its own;
//! whichever thread has input takes the lock and does the work.
//!
//! [`Dispatcher::handle`] feeds inputs to the core and routes its outputs to the transaction log,
//! other servers and client I/O threads. `Dispatcher::apply` applies committed transactions to
//! the tree. Both release their lock between bounded slices of work. See `system::locks` for the
//! lock order.
//!
//! A *reactor* is the event loop of a client I/O thread, and its *front* is the state machine of
//! its connections. A *link* is a quorum connection to another server.

mod applying;
mod digests;
mod effects;
mod txn_clock;

use crate::dispatch::log_work::LogWork;
use crate::dispatch::reactor_handle::ReactorHandle;
use crate::dispatch::services::{Services, start_membership};
use crate::dispatch::status::Status;
use crate::dispatch::watermarks::InputWatermarks;
use crate::observation::apply_metrics::ApplyRecorder;
use crate::observation::ensemble_metrics::AckLatencyTracker;
use crate::observation::prepare_metrics::{BatchTimes, MIN_TIMED_INPUTS, PreparationRecorder};
use effects::{AfterUnlock, CoreEffects};
use oxkeeper_monitor::metrics::{Summary, SummarySet};
use oxkeeper_net::Queue;
use oxkeeper_proto::{Zxid, path};
use oxkeeper_replica::core::effects::Effects as _;
use oxkeeper_replica::core::{Core, Input, SliceLimits};
use oxkeeper_replica::execution::commits::Commits;
use oxkeeper_replica::execution::inbox::{FrontShared, Service};
use oxkeeper_replica::limits::meter::namespace;
use oxkeeper_replica::wire::request::Now;
use oxkeeper_server_peers::host::Host;
use oxkeeper_server_peers::quorum::links::Links;
use oxkeeper_server_runtime::system::clock;
use oxkeeper_server_runtime::system::lock_profile::{self, Lock, Timed};
use oxkeeper_server_runtime::system::locks::{
    TreeGuard, Waiters, assert_tree_not_locked, unpoisoned,
};
use oxkeeper_tree::Tree;
use oxkeeper_zab::{PacketKind, Role};
use std::ops::{Deref, DerefMut};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{
    Arc, Mutex, MutexGuard, OnceLock, RwLock, RwLockReadGuard, RwLockWriteGuard, mpsc,
};
use std::thread::Thread;
use txn_clock::TxnClock;

/// The limit on reactors, because sets of reactors are stored as `u64` bit masks.
pub const MAX_REACTORS: usize = 64;
/// A learner stops reading from the leader while more than this many bytes wait to be logged.
const MAX_UNWRITTEN_BYTES: usize = 32 << 20;
/// A learner that is synchronising also stops at this many transactions, because each takes about
/// 400 bytes of memory beyond its payload. The log after a snapshot file can have a million.
const MAX_QUEUED_SYNC_TXNS: usize = 25_000;
/// The thread that applies a batch may send this many replies itself, in total, instead of waking
/// their sleeping reactors. That thread is often the transaction writer, so sending more would
/// delay the next log fsync for longer than waking the reactors does.
const MAX_DIRECT_REPLIES: u32 = 4;
/// The amount of work, counted in znodes, after which a thread releases the core or tree lock so
/// that other threads can take it. Such a portion of work is a *slice*.
const SLICE: usize = SliceLimits::DEFAULT.slice;

pub(crate) type CoreGuard<'a> = Timed<MutexGuard<'a, RecordedCore>>;

pub struct Dispatcher {
    pub services: Arc<Services>,
    pub reactors: Vec<ReactorHandle>,
    /// The transaction writer's queue, bounded by the per-connection limits on outstanding
    /// requests.
    pub log: Arc<Queue<LogWork>>,
    /// The connections to other servers; `None` when standalone.
    pub links: Option<Arc<Links>>,
    /// Bytes of transactions that a member's log has not written yet.
    pub(crate) unwritten_bytes: AtomicUsize,
    /// Whether a member serves as an observer. A reconfiguration may have changed the role that it
    /// was started with.
    pub(crate) is_observing: AtomicBool,
    /// Triggers a file check and a write of the last committed zxid; `None` during shutdown.
    pub file_check_trigger: Mutex<Option<mpsc::Sender<()>>>,
    /// For each I/O thread, the time up to which its input has reached the core. Sessions expire
    /// only up to that time.
    pub watermarks: InputWatermarks,
    core: Mutex<RecordedCore>,
    tree: RwLock<Tree>,
    /// The number of threads that wait to change the tree.
    waiting_writers: AtomicUsize,
    /// Committed transactions in order. Pushed under the core lock, removed under the tree lock.
    commits: Mutex<Unapplied>,
    /// Threads that wait for the core or the tree.
    waiters: Waiters,
    /// The maintenance thread, which is unparked when the core has deferred work.
    tick_thread: OnceLock<Thread>,
    /// The shared part of each reactor's front.
    fronts: Vec<Arc<FrontShared>>,
    /// The monotonic instant at which the oldest unapplied commit was queued; 0 if there is none.
    /// Only ensemble members set it, for their metrics.
    commit_ready_ms: AtomicU64,
    pub(crate) acks: AckLatencyTracker,
    /// Records the metrics of applied transactions. The lock is hardly ever contended, because a
    /// thread normally takes it while it holds the tree's write lock.
    apply_recorder: Mutex<ApplyRecorder>,
}

/// The commits that wait to be applied.
#[derive(Default)]
struct Unapplied {
    commits: Commits,
    /// Set while a thread other than a reactor is applying the queue. A reactor then leaves its own
    /// few commits to that thread. Commits are applied in order, so the reactor would otherwise
    /// have to apply all earlier ones first, while its clients wait.
    is_claimed: bool,
}

/// The core and its metrics recorder, which share one lock.
pub struct RecordedCore {
    core: Core,
    preparation: PreparationRecorder,
    /// A reusable buffer for the log writer's work; empty between batches.
    log_work: Vec<LogWork>,
    txn_clock: TxnClock,
}

impl Deref for RecordedCore {
    type Target = Core;

    fn deref(&self) -> &Core {
        &self.core
    }
}

impl DerefMut for RecordedCore {
    fn deref_mut(&mut self) -> &mut Core {
        &mut self.core
    }
}

/// A lazily acquired read lock on the tree for one reactor turn. All reactors contend for the
/// lock's cache line, so a turn locks only once unless a writer is waiting.
pub(crate) struct LazyTreeGuard<'a> {
    dispatcher: &'a Dispatcher,
    guard: Option<TreeGuard<RwLockReadGuard<'a, Tree>>>,
}

impl<'a> LazyTreeGuard<'a> {
    pub(crate) fn new(dispatcher: &'a Dispatcher) -> Self {
        Self { dispatcher, guard: None }
    }

    /// Returns the tree. Calls `on_lock` first if the lock had to be acquired, since the tree may
    /// have changed.
    pub(crate) fn get(&mut self, on_lock: impl FnOnce(&Tree)) -> &Tree {
        let dispatcher = self.dispatcher;
        self.guard.get_or_insert_with(|| {
            let tree = dispatcher.tree();
            on_lock(&tree);
            tree
        })
    }

    /// Unlocks the tree. Call this before anything that may take long, such as logging.
    pub(crate) fn release(&mut self) {
        self.guard = None;
    }

    /// Unlocks the tree if a thread waits to change it.
    pub(crate) fn yield_to_writers(&mut self) {
        if self.guard.is_some() && self.dispatcher.waiting_writers.load(Ordering::Relaxed) > 0 {
            self.release();
        }
    }
}

impl Dispatcher {
    pub fn new(
        services: Arc<Services>,
        reactors: Vec<ReactorHandle>,
        log: Arc<Queue<LogWork>>,
        links: Option<Arc<Links>>,
        mut core: Core,
        tree: Tree,
    ) -> Arc<Self> {
        lock_profile::enable_if_requested();
        let now_ms = clock::now_ms();
        core.set_input_watermark(now_ms);
        core.set_keeper_extensions(services.extensions.clone());

        let ack_sample_interval = services
            .config
            .ensemble
            .as_ref()
            .map_or(0, |ensemble| ensemble.options.ack_logging_frequency);
        let dispatcher = Arc::new(Self {
            commit_ready_ms: AtomicU64::new(0),
            acks: AckLatencyTracker::new(ack_sample_interval),
            watermarks: InputWatermarks::new(reactors.len(), links.is_some(), now_ms),
            waiters: Waiters::default(),
            tick_thread: OnceLock::new(),
            core: Mutex::new(RecordedCore {
                core,
                preparation: PreparationRecorder::new(
                    &services.metrics,
                    services.config.ensemble.is_some(),
                ),
                log_work: Vec::new(),
                txn_clock: TxnClock::new(),
            }),
            apply_recorder: Mutex::new(ApplyRecorder::new(services.metrics.recorder())),
            services,
            fronts: reactors.iter().map(|reactor| reactor.shared.clone()).collect(),
            reactors,
            log,
            links,
            unwritten_bytes: AtomicUsize::new(0),
            is_observing: AtomicBool::new(false),
            file_check_trigger: Mutex::default(),
            tree: RwLock::new(tree),
            waiting_writers: AtomicUsize::new(0),
            commits: Mutex::default(),
        });
        dispatcher.count_config_node();
        dispatcher
    }

    #[track_caller]
    pub fn core(&self) -> CoreGuard<'_> {
        assert_tree_not_locked();
        let core = self.core.try_lock().ok().unwrap_or_else(|| self.wait_for_core());
        Timed::new(Lock::Core, core)
    }

    fn wait_for_core(&self) -> MutexGuard<'_, RecordedCore> {
        unpoisoned(self.waiters.wait(|| self.core.lock()))
    }

    /// Locks the core. Also returns the monotonic instant at which the lock was acquired. Without
    /// contention that is taken from `now`, which saves reading the clock.
    #[track_caller]
    fn core_since(&self, now: Now) -> (CoreGuard<'_>, u64) {
        assert_tree_not_locked();
        let (core, since_ms) = match self.core.try_lock() {
            Ok(core) => (core, now.mono_ms),
            Err(_) => (self.wait_for_core(), clock::now_ms()),
        };
        (Timed::new(Lock::Core, core), since_ms)
    }

    #[track_caller]
    pub fn tree(&self) -> TreeGuard<RwLockReadGuard<'_, Tree>> {
        assert_tree_not_locked();
        let wait = || unpoisoned(self.waiters.wait(|| self.tree.read()));
        TreeGuard::new(self.tree.try_read().ok().unwrap_or_else(wait))
    }

    #[track_caller]
    pub fn tree_for_writing(&self) -> TreeGuard<RwLockWriteGuard<'_, Tree>> {
        assert_tree_not_locked();
        self.waiting_writers.fetch_add(1, Ordering::Relaxed);
        let tree = unpoisoned(self.waiters.wait(|| self.tree.write()));
        self.waiting_writers.fetch_sub(1, Ordering::Relaxed);
        TreeGuard::new(tree)
    }

    /// Write-locks the tree. Also returns the time of acquisition, which is `now` if there was no
    /// contention.
    #[track_caller]
    fn tree_for_writing_since(&self, now: Now) -> (TreeGuard<RwLockWriteGuard<'_, Tree>>, Now) {
        assert_tree_not_locked();
        match self.tree.try_write() {
            Ok(tree) => (TreeGuard::new(tree), now),
            Err(_) => (self.tree_for_writing(), clock::now_from(now)),
        }
    }

    /// Yields to threads that are waiting for the core or the tree. Call it between slices of work,
    /// with no lock held.
    pub fn yield_to_waiters(&self) {
        assert_tree_not_locked();
        self.waiters.yield_to_waiters();
    }

    /// Registers the current thread to be unparked when the core has deferred work. It must then
    /// send [`Input::Tick`].
    pub fn register_tick_thread(&self) {
        let _ = self.tick_thread.set(std::thread::current());
    }

    /// Releases the spare capacity that a burst of writes has left in the queues.
    pub fn shrink_queues(&self) {
        self.core().shrink(&self.tree());
        self.lock_commits().commits.shrink();
    }

    /// Returns the quorum connections.
    ///
    /// # Panics
    /// On a standalone server, whose core never sends to another server.
    pub(crate) fn links(&self) -> &Arc<Links> {
        self.links.as_ref().expect("only the core of a member has outputs for links")
    }

    /// Whether this server orders writes, as a leader or a standalone server.
    pub fn orders_writes(&self) -> bool {
        self.core().peer().role() == Role::Leading
    }

    /// Passes inputs to the core and executes its outputs, a slice at a time. `now` is when the
    /// inputs were read.
    pub fn handle(&self, now: Now, inputs: impl IntoIterator<Item = Input>) {
        let mut inputs = inputs.into_iter();
        while self.handle_slice(now, &mut inputs) {
            self.yield_to_waiters();
        }
    }

    /// Handles one slice of the inputs. Returns whether `inputs` may have more.
    fn handle_slice(&self, now: Now, inputs: &mut impl Iterator<Item = Input>) -> bool {
        let mut after = AfterUnlock::default();
        let has_more = self.handle_locked(now, inputs, &mut after);
        if after.has_work_left
            && let Some(tick_thread) = self.tick_thread.get()
        {
            tick_thread.unpark();
        }

        // Proposals and ACKs are sent first, because a quorum waits for them, and their round trip
        // takes longer than the write to the local log. If only commits are queued and a local
        // client waits, its reply goes first instead.
        let links_first = after.is_urgent || !after.has_waiting_client;
        if links_first && !after.links.is_empty() {
            self.links().flush(&after.links);
        }
        if after.wakes_log {
            self.log.wake();
        }

        self.wake(now, after.fronts);
        if after.has_commits {
            self.apply(now, after.is_reactor);
        }
        if !links_first && !after.links.is_empty() {
            self.links().flush(&after.links);
        }

        if after.needs_applied_zxid {
            let through = self.tree().last_zxid();
            self.handle(self.services.now(), [Input::Applied { through }]);
        }
        has_more
    }

    /// Does the part of [`Self::handle`] that needs the core's lock, and notes the remaining work
    /// in `after`. `read` is when the inputs were read. Returns whether it has stopped at the end
    /// of a slice, so that `inputs` may have more.
    fn handle_locked(
        &self,
        read: Now,
        inputs: &mut impl Iterator<Item = Input>,
        after: &mut AfterUnlock,
    ) -> bool {
        let (mut locked, start_ms) = self.core_since(read);
        let RecordedCore { core, preparation, log_work, txn_clock } = &mut *locked;
        txn_clock.begin_batch();

        let mut requests = 0;
        let mut count = 0;
        let mut has_more = false;
        {
            let tree = self.tree();
            let end = core.work() + SLICE as u64;
            for input in inputs {
                if count == 0 {
                    after.is_reactor = input.is_from_front();
                }
                requests += u64::from(matches!(input, Input::Write(_) | Input::OpenSession { .. }));
                count += 1;
                let now = Now { mono_ms: read.mono_ms, wall_ms: txn_clock.time_for(&input) };
                core.handle(now, &tree, input);

                // A reactor's batch is never split, and need not be: one turn bounds its size, and
                // the core defers large writes once a slice is used up. If the batch were split, an
                // fsync that completes between the parts would start a new slice, and the reactor
                // could end up preparing all the large writes itself.
                if !after.is_reactor && core.work() + count >= end {
                    has_more = true;
                    break;
                }
            }
        }

        after.has_work_left = core.has_work_left(start_ms);
        let handled_ms = if count > MIN_TIMED_INPUTS { clock::now_ms() } else { start_ms };
        let wall_ms = txn_clock.batch_time().unwrap_or(read.wall_ms);
        let handled = clock::advance_to(Now { wall_ms, ..read }, handled_ms);
        CoreEffects::new(self, core, handled, log_work, after).execute_outputs();

        if after.has_commits && self.links.is_some() {
            // Set the time only if it is 0, so that it remains that of the oldest unapplied commit.
            let _ = self.commit_ready_ms.compare_exchange(
                0,
                handled_ms,
                Ordering::Relaxed,
                Ordering::Relaxed,
            );
        }
        let times = BatchTimes { read_ms: read.mono_ms, start_ms, handled_ms };
        preparation.record(core, requests, &times);

        // The log's work is queued under the core's lock, which keeps its order.
        if after.unwritten_bytes > 0 && self.links.is_some() {
            self.unwritten_bytes.fetch_add(after.unwritten_bytes, Ordering::Relaxed);
        }
        after.wakes_log = !log_work.is_empty();
        if after.wakes_log {
            self.log
                .push_all_without_wake(log_work)
                .unwrap_or_else(|_| unreachable!("the credits bound the log's queue"));
        }
        has_more
    }

    /// Returns whether commits wait to be applied. While the caller holds the core and the tree,
    /// that does not change.
    pub fn has_unapplied(&self) -> bool {
        !self.lock_commits().commits.is_empty()
    }

    /// Locks the commits that wait to be applied.
    fn lock_commits(&self) -> MutexGuard<'_, Unapplied> {
        unpoisoned(self.commits.lock())
    }

    /// Records how long followers took to acknowledge a timed proposal.
    fn time_acks(&self, now: Now, inputs: &[Input]) {
        for input in inputs {
            if let Input::Packet { link, packet } = input
                && packet.kind == PacketKind::ACK
                && let Some(voter) = self.links().get(*link).and_then(|link| link.learner())
            {
                self.services.metrics.record(|recorder| {
                    self.acks.record_ack(recorder, voter, packet.zxid, now.wall_ms)
                });
            }
        }
    }

    /// Withdraws all queued transactions from this zxid on, because they cannot be logged. The core
    /// lock keeps new ones out meanwhile.
    pub(crate) fn reject_unlogged_from(&self, from: Zxid) {
        debug_assert!(
            self.links.is_none(),
            "full-disk-withdraws: other servers may already have these proposals"
        );

        let now = self.services.now();
        {
            let mut core = self.core();
            self.log.take(&mut Vec::new());
            let tree = self.tree();
            // Report the applied zxid first. The core forgets the pending changes of the withdrawn
            // transactions, and then validates later writes against the tree alone.
            core.handle(now, &tree, Input::Applied { through: tree.last_zxid() });
            core.handle(now, &tree, Input::LogRefused { from });
        }
        self.handle(now, []);
    }

    pub fn wake_reactors(&self) {
        for reactor in &self.reactors {
            reactor.wakeup.wake();
        }
    }

    /// Has the new inbox items of some fronts processed, either on this thread or by waking their
    /// reactors. Bit `n` of `fronts` selects reactor `n`. The selected reactors share
    /// [`MAX_DIRECT_REPLIES`] equally.
    fn wake(&self, now: Now, mut fronts: u64) {
        let Some(share) = MAX_DIRECT_REPLIES.checked_div(fronts.count_ones()) else { return };
        while fronts != 0 {
            self.reactors[fronts.trailing_zeros() as usize].serve_or_wake(now, share as usize);
            // Clear the lowest set bit.
            fronts &= fronts - 1;
        }
    }

    /// Publishes the core's new service level. Returns the level for clients, which is none on a
    /// leader with `leaderServes=no`.
    pub(crate) fn change_service(&self, service: Service, role: Role, now_ms: u64) -> Service {
        if matches!(service, Service::Full { .. } | Service::ReadOnly) {
            self.services.begin_service(now_ms);
        }
        let leads = self.links.is_some() && role == Role::Leading;
        self.is_observing.store(role == Role::Observing, Ordering::Relaxed);
        self.record_service_change(service, leads, now_ms);

        let refuses_clients = leads
            && self
                .services
                .config
                .ensemble
                .as_ref()
                .is_some_and(|ensemble| !ensemble.options.leader_serves);
        self.services.status.set(match service {
            Service::Full { .. } if refuses_clients => Status::LeadingWithoutClients,
            Service::Full { .. } if leads => Status::Leading,
            Service::Full { .. } => Status::Serving,
            Service::ReadOnly | Service::Kept | Service::Waiting | Service::None => Status::Joining,
        });

        if service.is_full() {
            self.request_file_check();
        }
        if refuses_clients { Service::None } else { service }
    }

    /// Starts a round of the `DataFileMonitor` thread, if that runs.
    pub(crate) fn request_file_check(&self) {
        if let Some(trigger) = &*unpoisoned(self.file_check_trigger.lock()) {
            let _ = trigger.send(());
        }
    }

    fn record_service_change(&self, service: Service, leads: bool, now_ms: u64) {
        let Services { health, metrics, .. } = &*self.services;
        if let Some(unavailable_ms) = health.service_changed(service.is_full(), now_ms) {
            metrics.record(|recorder| {
                recorder.observe(Summary::UnavailableTime, unavailable_ms as i64);
                if leads {
                    recorder.observe(Summary::LeaderUnavailableTime, unavailable_ms as i64);
                }
            });
        }

        if service.is_full() {
            // Clear an earlier failure to store the leader's snapshot: the server has now joined,
            // possibly without needing a snapshot.
            health.disk_writes.set_leader_snapshot_error(None);
        }
    }

    /// Fills in `/zookeeper/config` in a freshly loaded tree.
    pub(crate) fn prepare_tree(&self, tree: &mut Tree) {
        let active = self.core().peer().config().clone();
        if let Some(membership) = start_membership(&self.services.config) {
            membership.write_config_znode(&active, tree, self.services.now().wall_ms);
        }
        self.count_config_node();
    }

    /// Counts a write of the configuration node, as ZooKeeper does when a member sets it.
    fn count_config_node(&self) {
        if self.links.is_some() {
            let bytes = path::CONFIG.len() + self.core().peer().config().to_text().len();
            let name = namespace(path::CONFIG).expect("the path is not the root");
            self.services.metrics.record(|recorder| {
                recorder.observe_for_key(SummarySet::WritePerNamespace, name, bytes as i64)
            });
        }
    }

    /// Describes the state for a thread dump, without waiting for a lock.
    pub fn summary(&self) -> String {
        let core = match self.core.try_lock() {
            Ok(core) => {
                format!("{:?}, {} outstanding requests", core.peer().role(), core.in_flight())
            }
            Err(_) => "state unavailable (the write pipeline is locked)".to_owned(),
        };
        let tree =
            if self.tree.try_read().is_ok() { "" } else { ", the data tree is write-locked" };
        format!("{core}{tree}{}", if self.services.is_stopping() { ", stopping" } else { "" })
    }
}

impl Host for Dispatcher {
    fn now(&self) -> Now {
        self.services.now()
    }

    fn is_stopping(&self) -> bool {
        self.services.is_stopping()
    }

    fn is_serving(&self) -> bool {
        self.services.status.get().is_serving()
    }

    fn next_timer_ms(&self) -> Option<u64> {
        // The `QuorumPeer` thread calls this once per iteration, before it polls.
        self.watermarks.begin_peer_iteration(clock::now_ms());
        self.core().next_timer_ms()
    }

    fn handle_inputs(&self, now: Now, inputs: &mut Vec<Input>) {
        self.services.health.record_peer_inputs(now.mono_ms, inputs);
        if self.acks.is_running() {
            self.time_acks(now, inputs);
        }
        self.handle(now, inputs.drain(..));
    }

    /// Only reading from the leader is paused by this. A leader needs no such back-pressure on its
    /// learners, because they limit the outstanding requests of each client.
    fn is_log_behind(&self) -> bool {
        self.unwritten_bytes.load(Ordering::Relaxed) > MAX_UNWRITTEN_BYTES
            || (!self.services.status.get().is_serving() && self.log.len() > MAX_QUEUED_SYNC_TXNS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::recovery::{Recovered, recover};
    use crate::dispatch::services::StartupState;
    use oxkeeper_auth::{SchemeOptions, Schemes};
    use oxkeeper_config::args::{self, Invocation};
    use oxkeeper_ledger::Started;
    use oxkeeper_monitor::metrics::{Counter, Metrics};
    use oxkeeper_net::Wakeup;
    use oxkeeper_net::mio::Poll;
    use oxkeeper_replica::wire::request::ConnId;
    use std::path::Path;

    /// Returns the dispatcher of a standalone server without threads.
    fn standalone(directory: &Path) -> Arc<Dispatcher> {
        let arguments = ["0".to_owned(), directory.display().to_string()];
        let Ok(Invocation::Serve(request)) = args::parse(arguments, |_| None) else {
            panic!("a port and a directory start a server")
        };
        let config = oxkeeper_config::load(&request).expect("valid").config;
        let (metrics, now) = (Metrics::new(), clock::now());
        let Ok(Recovered { started: Started { store, tree, .. }, .. }) =
            recover(&config, &metrics, now)
        else {
            panic!("an empty directory opens")
        };
        let schemes = Arc::new(Schemes::new(&SchemeOptions::default()).expect("the usual ones"));
        let (core, front) = (
            Core::standalone(config.core_options(), schemes.clone(), &tree, now),
            config.front_options(now),
        );
        let store = Arc::new(Mutex::new(store));
        let services =
            Arc::new(Services::new(config, schemes, metrics, store, StartupState::default()));
        let reactor =
            ReactorHandle::new(0, &Poll::new().expect("a poll"), &services, front, &Arc::default())
                .expect("a waker");
        let log = Queue::new(usize::MAX, Wakeup::for_thread(std::thread::current()));
        Dispatcher::new(services, vec![reactor], log, None, core, tree)
    }

    fn open_sessions(dispatcher: &Dispatcher, count: u32) {
        let open = |slot| Input::OpenSession {
            connection: ConnId { front: 0, slot, generation: 0 },
            timeout_ms: 30_000,
        };
        dispatcher.handle(clock::now(), (0..count).map(open));
    }

    #[test]
    fn transactions_are_logged_in_order_and_applied_once_durable() {
        let directory = tempfile::tempdir().expect("a directory");
        let dispatcher = standalone(directory.path());
        open_sessions(&dispatcher, 3);

        let mut work = Vec::new();
        dispatcher.log.take(&mut work);
        let logged: Vec<Zxid> = work.iter().filter_map(LogWork::entry).map(|it| it.zxid).collect();
        assert_eq!(logged, [1, 2, 3].map(Zxid));
        assert_eq!(dispatcher.tree().session_count(), 0);

        dispatcher.handle(clock::now(), [Input::LogSynced { through: Zxid(2) }]);
        assert_eq!(dispatcher.tree().last_zxid(), Zxid(2));
        assert!(!dispatcher.has_unapplied());
        assert!(dispatcher.reactors[0].has_inbox_items());
    }

    #[test]
    fn each_request_is_counted_once_when_prepared_and_once_when_applied() {
        let directory = tempfile::tempdir().expect("a directory");
        let dispatcher = standalone(directory.path());
        open_sessions(&dispatcher, 3);
        dispatcher.handle(clock::now(), [Input::LogSynced { through: Zxid(2) }]);

        let reading = dispatcher.services.metrics.read();
        assert_eq!(reading.counter(Counter::PrepProcessorRequestQueued), 3);
        assert_eq!(reading.summary(Summary::PrepProcessTime).count, 3);
        assert_eq!(reading.summary(Summary::PropagationLatency).count, 2);
    }

    #[test]
    fn full_disk_does_not_roll_back_durable_transactions() {
        let directory = tempfile::tempdir().expect("a directory");
        let dispatcher = standalone(directory.path());
        open_sessions(&dispatcher, 3);
        dispatcher.handle(clock::now(), [Input::LogSynced { through: Zxid(2) }]);
        dispatcher.reject_unlogged_from(Zxid(3));
        assert_eq!(dispatcher.tree().session_count(), 2);
        assert_eq!(dispatcher.core().in_flight(), 0);
        assert_eq!(dispatcher.core().last_proposed(), Zxid(2));
    }
}
