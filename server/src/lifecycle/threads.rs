//! Spawns the server's threads at startup and wires them together: the reactors (client I/O), the
//! transaction writer, the background disk and maintenance threads, and the quorum threads.

use crate::lifecycle::listeners::Listeners;
use crate::lifecycle::maintenance::Maintenance;
use oxkeeper_config::{Failure, ServerConfig};
use oxkeeper_kernel::huge_pages;
use oxkeeper_ledger::Ledger;
use oxkeeper_ledger::writer::{ReplayStats, WriterState};
use oxkeeper_net::mio::Poll;
use oxkeeper_net::{Queue, Wakeup};
use oxkeeper_replica::execution::inbox::FrontShared;
use oxkeeper_replica::front::FrontOptions;
use oxkeeper_replica::wire::request::Now;
use oxkeeper_server_node::clients::client_port::ClientPort;
use oxkeeper_server_node::clients::handshakes::Handshakes;
use oxkeeper_server_node::clients::reactor::{
    InheritedConnection, Ports, Reactor, SharedReactor, Workers,
};
use oxkeeper_server_node::clients::tasks::TaskQueues;
use oxkeeper_server_node::clients::{rate_limits, revocation, sasl_pool};
use oxkeeper_server_node::disk::data_file_monitor;
use oxkeeper_server_node::disk::integrity::{IntegrityChecker, SharedIntegrityChecker};
use oxkeeper_server_node::disk::session_log::{self, SessionRecorder};
use oxkeeper_server_node::disk::snapshots::{SnapshotRequests, SnapshotThread};
use oxkeeper_server_node::disk::streaming;
use oxkeeper_server_node::disk::transaction_writer::{
    TransactionWriter, postponed_snapshot_bytes, preallocate, schedule_options,
};
use oxkeeper_server_node::dispatch::dispatcher::{Dispatcher, MAX_REACTORS};
use oxkeeper_server_node::dispatch::log_work::LogWork;
use oxkeeper_server_node::dispatch::reactor_handle::ReactorHandle;
use oxkeeper_server_node::dispatch::services::Services;
use oxkeeper_server_operator::four_letter::FourLetterCommands;
use oxkeeper_server_operator::limits;
use oxkeeper_server_peers::peer_thread::{PeerSockets, Peers};
use oxkeeper_server_runtime::system::clock;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use oxkeeper_server_runtime::system::thread_group::{ShutdownStage, ThreadGroup};
use oxkeeper_server_runtime::tls::ClientContext;
use oxkeeper_zab::Member;
use std::sync::{Arc, Weak, mpsc};

/// The limit on the default number of reactors. No measurement has shown more reactors to be worth
/// their additional threads and wake-ups.
const MAX_DEFAULT_REACTORS: usize = 8;

/// Creates the handle and the poll of each reactor.
pub(super) fn open_reactors(
    services: &Services,
    now: Now,
) -> Result<(Vec<ReactorHandle>, Vec<Poll>), Failure> {
    let count = reactor_count(&services.config);
    let options =
        FrontOptions { reports: services.reports.clone(), ..services.config.front_options(now) };
    let in_flight = Arc::default();

    let open = |index| {
        let poll = Poll::new()?;
        Ok((ReactorHandle::new(index, &poll, services, options.clone(), &in_flight)?, poll))
    };
    let (reactors, polls): (Vec<_>, _) = (0..count)
        .map(open)
        .collect::<std::io::Result<_>>()
        .map_err(Failure::with_context("epoll"))?;
    FrontShared::index_watches(reactors.iter().map(|reactor| &reactor.shared));
    Ok((reactors, polls))
}

fn reactor_count(config: &ServerConfig) -> usize {
    // Tests set this variable; whatever follows a slash is ignored.
    let test_override = || {
        let value = std::env::var("OXKEEPER_REACTORS").ok()?;
        value.split('/').next()?.parse().ok().filter(|count| *count > 0)
    };
    // The standard library heeds both the affinity mask and the quota of the cgroup.
    let processors = || std::thread::available_parallelism().map_or(1, usize::from);

    let count = config.clients.reactors.or_else(test_override);
    count.unwrap_or_else(|| processors().min(MAX_DEFAULT_REACTORS)).min(MAX_REACTORS)
}

/// The transaction writer's thread, which is spawned before the writer exists. This breaks a cycle:
/// the writer needs the dispatcher, the dispatcher needs the log's queue, and the queue needs the
/// thread that it wakes.
pub(super) struct LogThread {
    wakeup: Arc<Wakeup>,
    writer: mpsc::SyncSender<TransactionWriter>,
}

impl LogThread {
    pub(super) fn spawn(threads: &mut ThreadGroup) -> Result<Self, Failure> {
        let (writer, receiver) = mpsc::sync_channel::<TransactionWriter>(1);
        let thread = threads.spawn(ShutdownStage::Log, "SyncThread:0", move || {
            if let Ok(writer) = receiver.recv() {
                writer.run();
            }
        })?;
        Ok(Self { wakeup: Wakeup::for_thread(thread), writer })
    }

    pub(super) fn new_queue(&self) -> Arc<Queue<LogWork>> {
        Queue::new(usize::MAX, self.wakeup.clone())
    }

    /// Passes the writer to the thread, and starts its preallocation thread. `replayed` counts
    /// towards the next snapshot.
    pub(super) fn start_writer(
        self,
        threads: &mut ThreadGroup,
        dispatcher: &Arc<Dispatcher>,
        ledger: Ledger,
        snapshots: &SnapshotRequests,
        replayed: ReplayStats,
        now: Now,
    ) -> Result<(), Failure> {
        let (preallocations, jobs) = mpsc::sync_channel(1);
        threads.spawn(ShutdownStage::LogSpace, "LogPreallocator", move || preallocate(jobs))?;

        let services = &dispatcher.services;
        let is_member = dispatcher.links.is_some();
        let options = schedule_options(services);
        let state = WriterState::new(ledger, is_member, options, replayed, &dispatcher.tree());
        let writer = TransactionWriter {
            dispatcher: dispatcher.clone(),
            state,
            wakeup: self.wakeup,
            recorder: services.metrics.recorder(),
            snapshots: snapshots.clone(),
            preallocations,
            pause: None,
            append_began_us: 0,
            synced_at: now,
            dynamic_files: services.config.dynamic_files(services.data.clone()),
        };
        self.writer
            .send(writer)
            .map_err(|_| Failure::unexpected("the transaction log thread exited during startup"))
    }
}

/// Starts the background threads for snapshots, file checks, session records and huge pages.
pub(super) fn start_background_threads(
    threads: &mut ThreadGroup,
    dispatcher: &Arc<Dispatcher>,
) -> Result<(SnapshotRequests, SharedIntegrityChecker), Failure> {
    let snapshots = start_snapshots(threads, dispatcher)?;
    share_tree_with_links(dispatcher);
    let files = start_file_monitor(threads, dispatcher, &snapshots)?;
    start_session_log(threads, dispatcher)?;
    start_huge_pages(threads)?;
    Ok((snapshots, files))
}

fn start_snapshots(
    threads: &mut ThreadGroup,
    dispatcher: &Arc<Dispatcher>,
) -> Result<SnapshotRequests, Failure> {
    let (requests, snapshots) = SnapshotThread::new();
    let dispatcher = dispatcher.clone();
    let run = move || snapshots.run(&dispatcher);
    threads.spawn(ShutdownStage::Snapshots, "Snapshot Thread", run)?;
    Ok(requests)
}

/// Lets the synchronisation of a learner search and measure the tree, and take a snapshot of it.
fn share_tree_with_links(dispatcher: &Arc<Dispatcher>) {
    let Some(links) = &dispatcher.links else { return };

    // A strong reference would keep the dispatcher alive through its own links.
    let weak = Arc::downgrade(dispatcher);
    let search = move || weak.upgrade()?.tree().any_container_or_ttl_node();
    links.container_search.get_or_init(|| Box::new(search));

    let weak = Arc::downgrade(dispatcher);
    let estimate = move || postponed_snapshot_bytes(&*weak.upgrade()?);
    links.postponed_snapshot_bytes.get_or_init(|| Box::new(estimate));

    let weak = Arc::downgrade(dispatcher);
    let take_snapshot = move |through, wait| match weak.upgrade() {
        Some(dispatcher) => streaming::begin(&dispatcher, through, wait),
        None => Err(std::io::Error::other("the server is shutting down")),
    };
    links.snapshotter.get_or_init(|| Box::new(take_snapshot));
}

fn start_file_monitor(
    threads: &mut ThreadGroup,
    dispatcher: &Arc<Dispatcher>,
    snapshots: &SnapshotRequests,
) -> Result<SharedIntegrityChecker, Failure> {
    let (sender, requests) = mpsc::channel();
    *unpoisoned(dispatcher.file_check_trigger.lock()) = Some(sender);
    let close_channel = {
        let dispatcher = dispatcher.clone();
        move || drop(unpoisoned(dispatcher.file_check_trigger.lock()).take())
    };

    let files = IntegrityChecker::shared(dispatcher.clone(), snapshots.clone());
    let run = {
        let dispatcher = dispatcher.clone();
        let files = files.clone();
        move || data_file_monitor::run(&dispatcher, &files, &requests)
    };
    threads.spawn_with_stop(ShutdownStage::StateFiles, "DataFileMonitor", close_channel, run)?;
    Ok(files)
}

fn start_session_log(
    threads: &mut ThreadGroup,
    dispatcher: &Arc<Dispatcher>,
) -> Result<(), Failure> {
    let queue = dispatcher.services.session_notes.clone();
    let recorder = Arc::new(SessionRecorder(queue.clone()));
    for reactor in &dispatcher.reactors {
        unpoisoned(reactor.front.lock()).set_session_listener(recorder.clone());
    }

    let dispatcher = dispatcher.clone();
    let run = move || session_log::run(&dispatcher);
    threads
        .spawn_with_stop(ShutdownStage::StateFiles, "SessionLogger", move || queue.close(), run)
        .map(drop)
}

fn start_huge_pages(threads: &mut ThreadGroup) -> Result<(), Failure> {
    let (sender, stop) = mpsc::channel();
    let run = move || huge_pages::run(&stop);
    threads.spawn_with_stop(
        ShutdownStage::HugePages,
        "HugePageMover",
        move || drop(sender),
        run,
    )?;
    Ok(())
}

/// Starts the maintenance threads, and those to which the reactors pass slow work.
pub(super) fn start_workers(
    threads: &mut ThreadGroup,
    dispatcher: &Arc<Dispatcher>,
    tasks: &TaskQueues,
    client_tls: &Arc<ClientContext>,
) -> Result<Workers, Failure> {
    let (command_sender, command_receiver) = mpsc::channel();
    let commands = FourLetterCommands::new(dispatcher.clone(), tasks.clone());
    threads.spawn(ShutdownStage::FourLetterCommands, "CommandThread", move || {
        commands.run(&command_receiver)
    })?;

    let maintenance = Maintenance::new(dispatcher.clone());
    threads.spawn(ShutdownStage::Maintenance, "SessionTracker", move || maintenance.run())?;
    let services = dispatcher.services.clone();
    threads.spawn(ShutdownStage::Maintenance, "ResourceMonitor", move || {
        limits::watch_resources(&services)
    })?;
    rate_limits::start(threads, dispatcher)?;

    let handshakes = may_serve_tls(&dispatcher.services.config)
        .then(|| Handshakes::start(threads, &dispatcher.services, tasks, client_tls))
        .transpose()?;
    Ok(Workers {
        four_letter_commands: command_sender,
        handshakes,
        sasl_steps: sasl_pool::start(threads, &dispatcher.services, tasks)?,
    })
}

/// Starts the threads that serve clients. After a reload, `adopted` has the connections of each
/// reactor.
pub(super) fn start_reactors(
    threads: &mut ThreadGroup,
    dispatcher: &Arc<Dispatcher>,
    tasks: &TaskQueues,
    polls: Vec<Poll>,
    mut adopted: Option<Vec<Vec<InheritedConnection>>>,
    listeners: Listeners,
    workers: Workers,
) -> Result<Vec<Weak<SharedReactor>>, Failure> {
    let max_handshakes = workers.handshakes.as_ref().map(|it| it.max_per_address());
    let secure = max_handshakes
        .map(|max| ClientPort::secure(listeners.secure, listeners.secure_limits, max));
    let mut ports =
        Ports { plain: Some(ClientPort::new(listeners.plain, listeners.limits)), secure };

    // All reactors are open before the first one runs, so that a failure leaves none serving.
    let mut reactors = Vec::new();
    for (index, poll) in polls.into_iter().enumerate() {
        // Only the first reactor gets the ports, and accepts for all.
        let ports = std::mem::take(&mut ports);
        let reactor = Reactor::open(dispatcher, tasks, index, &poll, ports, workers.clone());
        let mut reactor = reactor.map_err(Failure::with_context("epoll"))?;
        if let Some(adopted) = &mut adopted {
            let mut front = unpoisoned(dispatcher.reactors[index].front.lock());
            reactor.adopt(clock::now(), &mut front, std::mem::take(&mut adopted[index]));
        }
        reactors.push((SharedReactor::new(reactor), poll));
    }

    let running: Vec<_> = reactors.iter().map(|(reactor, _)| Arc::downgrade(reactor)).collect();
    revocation::watch(running.clone(), tasks.clone());
    for (number, (reactor, poll)) in (1..).zip(reactors) {
        let name = format!("NIOWorkerThread-{number}");
        threads.spawn(ShutdownStage::Reactors, &name, move || reactor.run(poll))?;
    }
    Ok(running)
}

/// Whether a client port takes TLS, or can do so after a reconfiguration.
fn may_serve_tls(config: &ServerConfig) -> bool {
    let may_get_port = config.reconfig_enabled && config.security.secure_line_refusal.is_none();
    config.security.accepts_tls_clients() || (config.ensemble.is_some() && may_get_port)
}

/// Starts the election thread and the peer thread.
pub(super) fn start_peers(
    threads: &mut ThreadGroup,
    dispatcher: &Arc<Dispatcher>,
    sockets: PeerSockets,
    own_line: mpsc::Sender<Member>,
) -> Result<(), Failure> {
    let config = &dispatcher.services.config;
    let tick_ms = config.tick_time_ms;
    let max_txn_bytes = usize::try_from(config.max_length()).unwrap_or(usize::MAX);
    let peers_wakeup = sockets.links().wakeup.clone();
    let leases = dispatcher.core().peer().leases().clone();
    let store = dispatcher.services.store.clone();
    let (peers, election_thread) =
        Peers::new(dispatcher.clone(), sockets, leases, store, max_txn_bytes, own_line);

    let election_wakeup = election_thread.election.wakeup.clone();
    let wake = move || election_wakeup.wake();
    threads
        .spawn_with_stop(ShutdownStage::Peers, "Heartbeats", wake, move || election_thread.run())?;

    let wake = move || peers_wakeup.wake();
    threads
        .spawn_with_stop(ShutdownStage::Peers, "QuorumPeer", wake, move || peers.run(tick_ms))?;
    Ok(())
}
