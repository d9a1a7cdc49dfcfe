//! Spawns the server's threads at startup and wires them together: the reactors (client I/O), the
//! background disk and maintenance threads, and the quorum threads.

use crate::clients::client_port::ClientPort;
use crate::clients::handshakes::Handshakes;
use crate::clients::reactor::{InheritedConnection, Ports, Reactor, SharedReactor, Workers};
use crate::clients::sasl_pool;
use crate::clients::tasks::TaskQueues;
use crate::disk::integrity::{IntegrityChecker, SharedIntegrityChecker};
use crate::disk::milestones;
use crate::disk::session_notes::{self, SessionRecorder};
use crate::disk::snapshots::{SnapshotRequests, SnapshotThread};
use crate::disk::streaming;
use crate::dispatch::dispatcher::{Dispatcher, MAX_REACTORS};
use crate::dispatch::reactor_handle::ReactorHandle;
use crate::dispatch::services::Services;
use crate::lifecycle::listeners::Listeners;
use crate::lifecycle::maintenance::Maintenance;
use crate::operator::four_letter::FourLetterCommands;
use crate::operator::limits;
use crate::peers::peer_thread::{PeerSockets, Peers};
use crate::system::clock;
use crate::system::failure::Failure;
use crate::system::locks::unpoisoned;
use crate::system::thread_group::{ShutdownStage, ThreadGroup};
use crate::tls::ClientContext;
use oxkeeper_config::ServerConfig;
use oxkeeper_kernel::huge_pages;
use oxkeeper_net::mio::Poll;
use oxkeeper_replica::front::FrontOptions;
use oxkeeper_replica::inbox::FrontShared;
use oxkeeper_replica::request::Now;
use oxkeeper_zab::Member;
use std::sync::{Arc, Weak, mpsc};

/// More reactors have not been measured to outweigh the cost of their threads and wake-ups.
const MAX_DEFAULT_REACTORS: usize = 8;

/// Makes the handle and the poll of each reactor.
pub fn open_reactors(
    services: &Services,
    now: Now,
) -> Result<(Vec<ReactorHandle>, Vec<Poll>), Failure> {
    // Tests set this variable; whatever follows a slash is ignored.
    let test_override = || {
        std::env::var("OXKEEPER_REACTORS")
            .ok()?
            .split('/')
            .next()?
            .parse()
            .ok()
            .filter(|count| *count > 0)
    };
    // The standard library heeds both the affinity mask and the quota of the cgroup.
    let processors = || std::thread::available_parallelism().map_or(1, usize::from);
    let count = services
        .config
        .clients
        .reactors
        .or_else(test_override)
        .unwrap_or_else(|| processors().min(MAX_DEFAULT_REACTORS))
        .min(MAX_REACTORS);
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

/// Starts the background threads for snapshots, file checks, session records and huge pages.
pub fn start_background_threads(
    threads: &mut ThreadGroup,
    dispatcher: &Arc<Dispatcher>,
) -> Result<(SnapshotRequests, SharedIntegrityChecker), Failure> {
    let (requests, snapshots) = SnapshotThread::new();
    let for_snapshots = dispatcher.clone();
    threads.spawn(ShutdownStage::Snapshots, "Snapshot Thread", move || {
        snapshots.run(&for_snapshots)
    })?;
    if let Some(links) = &dispatcher.links {
        // A strong reference would keep the dispatcher alive through its own links.
        let dispatcher = Arc::downgrade(dispatcher);
        let for_search = dispatcher.clone();
        let search = move || for_search.upgrade()?.tree().any_container_or_ttl_node();
        links.container_search.get_or_init(|| Box::new(search));
        let take_snapshot = move |through, wait| match dispatcher.upgrade() {
            Some(dispatcher) => streaming::begin(&dispatcher, through, wait),
            None => Err(std::io::Error::other("the server is shutting down")),
        };
        links.snapshotter.get_or_init(|| Box::new(take_snapshot));
    }
    let (sender, recorded) = mpsc::channel();
    *unpoisoned(dispatcher.milestones.lock()) = Some(sender);
    let for_stop = dispatcher.clone();
    let close_channel = move || drop(unpoisoned(for_stop.milestones.lock()).take());
    let files = IntegrityChecker::shared(dispatcher.clone(), requests.clone());
    let (for_milestones, guard) = (dispatcher.clone(), files.clone());
    threads.spawn_with_stop(ShutdownStage::Milestones, "Milestones", close_channel, move || {
        milestones::run(&for_milestones, &guard, &recorded)
    })?;
    start_session_notes(threads, dispatcher)?;
    let (stop_sender, stop_receiver) = mpsc::channel();
    threads.spawn_with_stop(
        ShutdownStage::HugePages,
        "HugePages",
        move || drop(stop_sender),
        move || huge_pages::run(&stop_receiver),
    )?;
    Ok((requests, files))
}

fn start_session_notes(
    threads: &mut ThreadGroup,
    dispatcher: &Arc<Dispatcher>,
) -> Result<(), Failure> {
    let queue = dispatcher.services.session_notes.clone();
    let recorder = Arc::new(SessionRecorder(queue.clone()));
    for reactor in &dispatcher.reactors {
        unpoisoned(reactor.front.lock()).set_session_listener(recorder.clone());
    }
    let dispatcher = dispatcher.clone();
    let run = move || session_notes::run(&dispatcher);
    threads
        .spawn_with_stop(ShutdownStage::Milestones, "SessionNotes", move || queue.close(), run)
        .map(drop)
}

/// Starts the threads that serve clients. After a reload, `adopted` has the connections of each
/// reactor.
pub fn start_reactors(
    threads: &mut ThreadGroup,
    dispatcher: &Arc<Dispatcher>,
    tasks: &TaskQueues,
    (polls, mut adopted): (Vec<Poll>, Option<Vec<Vec<InheritedConnection>>>),
    listeners: Listeners,
    client_tls: &Arc<ClientContext>,
) -> Result<Vec<Weak<SharedReactor>>, Failure> {
    let (command_sender, command_receiver) = mpsc::channel();
    let commands = FourLetterCommands::new(dispatcher.clone(), tasks.clone());
    threads.spawn(ShutdownStage::FourLetterCommands, "CommandThread", move || {
        commands.run(&command_receiver)
    })?;
    let maintenance = Maintenance::new(dispatcher.clone());
    threads.spawn(ShutdownStage::Maintenance, "SessionTracker", move || maintenance.run())?;
    let services = dispatcher.services.clone();
    threads.spawn(ShutdownStage::Maintenance, "Resources", move || {
        limits::watch_resources(&services)
    })?;
    crate::clients::rate_limits::start(threads, dispatcher)?;
    let handshakes = may_serve_tls(&dispatcher.services.config)
        .then(|| Handshakes::start(threads, &dispatcher.services, tasks, client_tls))
        .transpose()?;
    let workers = Workers {
        four_letter_commands: command_sender,
        handshakes,
        sasl_steps: sasl_pool::start(threads, &dispatcher.services, tasks)?,
    };
    let config = &dispatcher.services.config;
    // Limits count for each port, as in ZooKeeper.
    let max_handshakes = workers.handshakes.as_ref().map(|it| it.max_per_address());
    let secure = max_handshakes.map(|max| ClientPort::secure(listeners.secure, config, max));
    let mut ports =
        Ports { plain: Some(ClientPort::new(listeners.plain, listeners.limits)), secure };
    // All reactors are open before the first one runs, so that a failure leaves none serving.
    let mut reactors = Vec::new();
    for (index, poll) in polls.into_iter().enumerate() {
        let ports = std::mem::take(&mut ports);
        let reactor = Reactor::open(dispatcher, tasks, index, &poll, ports, workers.clone());
        let mut reactor = reactor.map_err(Failure::with_context("epoll"))?;
        if let Some(adopted) = &mut adopted {
            let mut front = unpoisoned(dispatcher.reactors[index].front.lock());
            reactor.adopt(clock::now(), &mut front, std::mem::take(&mut adopted[index]));
        }
        reactors.push((SharedReactor::new(reactor), poll));
    }
    let running = reactors.iter().map(|(reactor, _)| Arc::downgrade(reactor)).collect();
    for (number, (reactor, poll)) in (1..).zip(reactors) {
        let name = format!("NIOWorkerThread-{number}");
        threads.spawn(ShutdownStage::Reactors, &name, move || reactor.run(poll))?;
    }
    Ok(running)
}

/// Whether a client port takes TLS, or can do so after a reconfiguration.
fn may_serve_tls(config: &ServerConfig) -> bool {
    let may_get_port = config.reconfig_enabled && config.security.secure_line_refusal.is_none();
    config.security.accepts_tls_clients() || config.ensemble.is_some() && may_get_port
}

pub fn start_peers(
    threads: &mut ThreadGroup,
    dispatcher: &Arc<Dispatcher>,
    sockets: PeerSockets,
    own_line: mpsc::Sender<Member>,
) -> Result<(), Failure> {
    let config = &dispatcher.services.config;
    let (tick_ms, longest) =
        (config.tick_time_ms, usize::try_from(config.max_length()).unwrap_or(usize::MAX));
    let wakeup = sockets.links().wakeup.clone();
    let leases = dispatcher.core().peer().leases().clone();
    let store = dispatcher.services.store.clone();
    let (peers, heartbeats) =
        Peers::new(dispatcher.clone(), sockets, leases, store, longest, own_line);
    let election = heartbeats.election.wakeup.clone();
    threads.spawn_with_stop(
        ShutdownStage::Peers,
        "Heartbeats",
        move || election.wake(),
        move || heartbeats.run(),
    )?;
    threads
        .spawn_with_stop(
            ShutdownStage::Peers,
            "QuorumPeer",
            move || wakeup.wake(),
            move || peers.run(tick_ms),
        )
        .map(drop)
}
