//! Startup and shutdown. [`Opened::open`] binds the client ports and recovers the data,
//! [`Opened::start`] spawns the threads, [`Server::wait`] waits for a signal, and [`Server::stop`]
//! joins the threads in an order that loses no acknowledged write. After a reload
//! ([`super::reload`]), the first two also adopt the inherited connections. A snapshot restore
//! repeats the cycle within the same process.

use crate::clients::line_ports;
use crate::clients::tasks::{self, TaskQueues};
use crate::disk::integrity::{CheckDepth, write_rescue_snapshot};
use crate::disk::last_committed;
use crate::disk::locks::LockingDisk;
use crate::disk::recovery::{self, Recovered};
use crate::disk::restore::{self, RestoreRequest};
use crate::disk::session_notes;
use crate::disk::snapshots::SnapshotRequests;
use crate::disk::transaction_writer::{ReplayStats, TransactionWriter, preallocate};
use crate::dispatch::dispatcher::Dispatcher;
use crate::dispatch::leadership_transfer;
use crate::dispatch::reactor_handle::ReactorHandle;
use crate::dispatch::services::Services;
use crate::dispatch::status::Status;
use crate::lifecycle::listeners::{Listeners, address_of};
use crate::lifecycle::reload::{
    InheritedState, PendingReload, RecoverySpeed, Reloader, RunningServer, SignalRequests,
    Slowdown, StateSize, StopReason,
};
use crate::lifecycle::thread_dump;
use crate::lifecycle::threads::{
    open_reactors, start_background_threads, start_peers, start_reactors,
};
use crate::operator::admin::{AdminServer, AttachedServer};
use crate::operator::client_admin::ClientAdmin;
use crate::operator::membership::Membership;
use crate::operator::metrics_server::MetricsServer;
use crate::operator::peer_checks;
use crate::operator::ports::{self, Sockets};
use crate::peers::handshake::security::LinkSecurity;
use crate::peers::peer_thread::PeerSockets;
use crate::sasl;
use crate::sasl::SaslRegistry;
use crate::system::clock;
use crate::system::failure::Failure;
use crate::system::locks::unpoisoned;
use crate::system::thread_group::{ShutdownStage, ThreadGroup};
use crate::tls::ClientContext;
use log::{error, info, warn};
use oxkeeper_auth::Schemes;
use oxkeeper_config::dynamic;
use oxkeeper_config::{EXIT_INVALID_INVOCATION, MetricsProvider, ServerConfig};
use oxkeeper_ledger::{Ledger, LedgerOptions};
use oxkeeper_monitor::audit::AuditLog;
use oxkeeper_monitor::health::UnservedPort;
use oxkeeper_monitor::metrics::Metrics;
use oxkeeper_monitor::service_manager::{self, Notifier};
use oxkeeper_net::{Queue, Wakeup};
use oxkeeper_proto::Zxid;
use oxkeeper_replica::core::Core;
use oxkeeper_replica::request::Now;
use oxkeeper_store::{Corrupt, Store};
use oxkeeper_tree::Tree;
use oxkeeper_zab::{DurableState, Member, Peer, Tail};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::net::TcpListener;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, mpsc};
use std::time::Instant;

/// Runs the server until a signal ends it.
///
/// # Errors
/// The server cannot start, or has to end.
pub fn serve(
    config: ServerConfig,
    reloader: Reloader,
    inherited_state: Option<InheritedState>,
) -> Result<(), Failure> {
    let audit = AuditLog::open(&config.operator)
        .map_err(Failure::with_context("cannot open the audit log"))?
        .map(Arc::new);
    if let (Some(ensemble), Some(config_file)) = (&config.ensemble, &config.config_file)
        && config.reconfig_enabled
        && ensemble.dynamic_config_file.is_none()
    {
        dynamic::back_up_static_config(config_file);
    }
    let process = Process { reloader, inherited_state, sockets: Sockets::default() };
    let outcome = run(config, audit.as_ref(), process);
    if let (Err(_), Some(audit)) = (&outcome, &audit) {
        audit.log_server_start(false);
    }
    outcome
}

/// State that survives the in-process restart for a snapshot restore.
struct Process {
    reloader: Reloader,
    /// The state inherited from a reload, until the first server instance takes it.
    inherited_state: Option<InheritedState>,
    sockets: Sockets,
}

fn run(
    config: ServerConfig,
    audit: Option<&Arc<AuditLog>>,
    process: Process,
) -> Result<(), Failure> {
    let missing = config.missing_directories();
    let outcome = run_in_directories(config, audit, process);
    if outcome.is_err() {
        // A failed startup removes the directories that it created, if they are still empty.
        missing.iter().for_each(|directory| drop(std::fs::remove_dir(directory)));
    }
    outcome
}

fn run_in_directories(
    mut config: ServerConfig,
    audit: Option<&Arc<AuditLog>>,
    mut process: Process,
) -> Result<(), Failure> {
    if let Some(inherited_state) = &mut process.inherited_state {
        process.sockets.inherited = inherited_state.take_ports(&config);
    }
    config
        .prepare_directories()
        .map_err(|error| Failure { exit_code: error.exit_code, message: error.message })?;
    let security = LinkSecurity::open(&config)?;
    let operators = OperatorPorts::open(&config, &mut process.sockets)?;
    let client_tls = Arc::new(ClientContext::default());
    if config.security.requires_client_tls() {
        client_tls.load(&config)?;
    }
    let mut restored: Option<Restored> = None;
    loop {
        let is_restored = restored.is_some();
        let opened =
            Opened::open(config.clone(), audit.cloned(), is_restored, &client_tls, &mut process)?;
        let mut server = opened.start(&operators, security.clone(), &client_tls)?;
        match restored.take() {
            Some(restored) => restored.notifier.disarm(),
            None => audit.iter().for_each(|audit| audit.log_server_start(true)),
        }
        let end = server.wait(&process.reloader);
        let Some(next) = server.stop(end, &operators)? else { return Ok(()) };
        config.clients.client_port = next.client_port;
        if let (Some(address), Some(port)) =
            (&mut config.security.secure_client_address, next.secure_client_port)
        {
            address.set_port(port);
        }
        restored = Some(next);
    }
}

/// The AdminServer and metrics ports, which stay open during a restore.
struct OperatorPorts {
    metrics: Option<Arc<MetricsServer>>,
    admin: Option<Arc<AdminServer>>,
    sockets: Vec<(&'static str, Arc<TcpListener>)>,
    unserved: Vec<UnservedPort>,
}

impl OperatorPorts {
    fn open(config: &ServerConfig, sockets: &mut Sockets) -> Result<Self, Failure> {
        let metrics = MetricsServer::start(config, sockets)?;
        let admin = match AdminServer::start(config, sockets) {
            // As in ZooKeeper, a member runs without its AdminServer if necessary.
            Err(failure) if config.ensemble.is_some() => {
                warn!("{}", failure.message);
                None
            }
            started => started?,
        };
        let unserved = std::mem::take(&mut sockets.unserved);
        Ok(Self { metrics, admin, sockets: std::mem::take(&mut sockets.http), unserved })
    }

    fn attach(
        &self,
        dispatcher: &Arc<Dispatcher>,
        snapshots: &SnapshotRequests,
        restore: &Arc<RestoreRequest>,
        tasks: &TaskQueues,
        client_admin: Arc<ClientAdmin>,
    ) {
        ports::record_http_ports(&dispatcher.services, &self.sockets, &self.unserved);
        if let Some(admin) = &self.admin {
            admin.attach(AttachedServer::new(
                dispatcher.clone(),
                tasks.clone(),
                snapshots.clone(),
                restore.clone(),
                client_admin,
            ));
        }
        if let Some(metrics) = &self.metrics {
            metrics.attach(dispatcher);
        }
    }

    fn detach(&self) {
        if let Some(admin) = &self.admin {
            admin.detach();
        }
        if let Some(metrics) = &self.metrics {
            metrics.detach();
        }
    }
}

/// A server that has recovered its state and bound its port. It has no threads yet.
struct Opened {
    started: Instant,
    now: Now,
    signal_requests: SignalRequests,
    services: Arc<Services>,
    listeners: Listeners,
    core: Core,
    tree: Tree,
    ledger: Ledger,
    snapshot_zxid: Option<Zxid>,
    replayed: ReplayStats,
    /// The state inherited from a reload, with the logged but unapplied transactions.
    inherited_state: Option<(InheritedState, Option<Tail>)>,
    locks: Arc<LockingDisk>,
    sasl_registry: Arc<SaslRegistry>,
    speed: RecoverySpeed,
}

impl Opened {
    fn open(
        mut config: ServerConfig,
        audit: Option<Arc<AuditLog>>,
        is_restored: bool,
        client_tls: &ClientContext,
        process: &mut Process,
    ) -> Result<Self, Failure> {
        let started = Instant::now();
        let signal_requests = process.reloader.signal_requests()?;
        raise_file_limit();
        log_options(&config);
        let now = clock::now();
        // Seed before any hash table exists: clients choose the tree's keys, and could force
        // collisions.
        oxkeeper_proto::collections::set_seed(u64::from_ne_bytes(oxkeeper_tls::random()));
        let metrics = Metrics::new();
        let (scheme_options, sasl_registry) =
            sasl::scheme_options_with_registry(&config, &metrics)?;
        sasl::kerberos_watch::start()
            .map_err(Failure::with_context("cannot start the Kerberos threads"))?;
        let schemes = Schemes::new(&scheme_options).map_err(|error| Failure {
            exit_code: EXIT_INVALID_INVOCATION,
            message: error.to_string(),
        })?;
        let schemes = Arc::new(schemes);
        let listeners = Listeners::bind(&config, client_tls, &mut process.sockets)?;
        let mut inherited_state = process.inherited_state.take();
        inherited_state
            .iter_mut()
            .for_each(|it| it.revalidate(&config, (&schemes, &sasl_registry), &listeners));
        if matches!(config.operator.metrics, MetricsProvider::Prometheus { .. }) {
            metrics.keep_all_distributions();
        }
        if config.ensemble.is_some() {
            metrics.enable_ensemble_metrics();
        }
        let earlier_connections_end_ms = (config.ensemble.is_some() && inherited_state.is_none())
            .then(|| session_notes::last_logged_ms(&config.log_dir()))
            .flatten();
        let recover = || match &inherited_state {
            Some(it) => recovery::recover_after_reload(
                &config,
                &metrics,
                now,
                it.locks(),
                it.applied(),
                it.logs(),
            ),
            None if is_restored => recovery::recover_after_restore(&config, &metrics, now),
            None => recovery::recover(&config, &metrics, now),
        };
        let (recovered, speed) = RecoverySpeed::measure(recover, |it| {
            StateSize::from_tree(&it.tree, it.replayed.into())
        })?;
        let Recovered { store, tree, snapshot_zxid, replayed, tail, disk: locks } = recovered;
        // Timers count from here: loading may have taken longer than any of them.
        let now = clock::now();
        let peer = open_peer(&mut config, &store, &tree, replayed, now)?;
        let store = Arc::new(Mutex::new(store));
        let ledger = Ledger::new(
            store.clone(),
            LedgerOptions { tree: config.tree_options(), log: config.log_options() },
        )
        .map_err(Failure::with_context("cannot open the transaction log"))?;
        let core_options = config.core_options();
        let reports = core_options.reports.clone();
        let core = match peer {
            Some(peer) => {
                let mut core = Core::member(core_options, schemes.clone(), peer, &tree, now);
                core.check_acls_eagerly(
                    config
                        .ensemble
                        .as_ref()
                        .is_some_and(|ensemble| ensemble.options.eager_acl_check),
                );
                core.keep_clients(now, config.keep_clients_ms());
                core
            }
            None => Core::standalone(core_options, schemes.clone(), &tree, now),
        };
        let mut services = Services::new(config, schemes, metrics, store);
        services.audit = audit;
        services.reports = reports;
        if replayed.has_diverged {
            services.health.replacements.record_mismatch(tree.last_zxid());
        }
        services.earlier_connections_end_ms = earlier_connections_end_ms;
        services.set_client_address(address_of(listeners.plain.as_ref()));
        services.secure_port.set_address(address_of(listeners.secure.as_ref()));
        services.secure_port.set_failure(listeners.secure_failure.clone());
        Ok(Self {
            started,
            now,
            signal_requests,
            services: Arc::new(services),
            listeners,
            core,
            tree,
            ledger,
            snapshot_zxid,
            replayed,
            inherited_state: inherited_state.map(|inherited_state| (inherited_state, tail)),
            locks,
            sasl_registry,
            speed,
        })
    }

    fn start(
        self,
        operators: &OperatorPorts,
        link_security: Option<Arc<LinkSecurity>>,
        client_tls: &Arc<ClientContext>,
    ) -> Result<Server, Failure> {
        let Self {
            started,
            now,
            signal_requests,
            services,
            listeners,
            mut core,
            mut tree,
            ledger,
            snapshot_zxid,
            replayed,
            inherited_state,
            locks,
            sasl_registry,
            speed,
        } = self;
        let ready = listeners.ready_message(services.config.ensemble.is_some());
        // As in ZooKeeper, a start ends with a snapshot, except for members: their trees may hold
        // transactions that were never committed. A reload may just have taken one, and a second
        // would shorten the retained history. But each reload begins a log, which stays open until
        // a snapshot covers it.
        let loaded = StateSize::from_tree(&tree, replayed.into());
        let is_replay_long =
            replayed.logs > 1 || speed.is_snapshot_worthwhile(&loaded, Slowdown::NONE);
        let takes_snapshot = services.config.ensemble.is_none()
            && snapshot_zxid != Some(tree.last_zxid())
            && (inherited_state.is_none() || is_replay_long);
        let (reactors, polls) = open_reactors(&services, now)?;
        if services.config.ensemble.is_some() {
            reactors.iter().for_each(|reactor| {
                unpoisoned(reactor.front.lock()).set_lease(core.peer().leases().lease())
            });
        }
        let installed = inherited_state.map(|(inherited_state, tail)| {
            inherited_state.adopt(&services, (&mut tree, tail), &mut core, &reactors)
        });
        let mut threads = ThreadGroup::default();
        // The waker of the log's queue needs the thread, and the thread needs what is made below.
        let (to_log, receiver) = mpsc::sync_channel::<TransactionWriter>(1);
        let run_writer = move || {
            if let Ok(writer) = receiver.recv() {
                writer.run();
            }
        };
        let log_wakeup =
            Wakeup::for_thread(threads.spawn(ShutdownStage::Log, "SyncThread:0", run_writer)?);
        let sockets = match &services.config.ensemble {
            Some(ensemble) => Some(
                PeerSockets::open(ensemble, link_security, &services.metrics)
                    .map_err(Failure::with_context("epoll"))?,
            ),
            None => None,
        };
        let links = sockets.as_ref().map(|sockets| sockets.links().clone());
        let log = Queue::new(usize::MAX, log_wakeup.clone());
        let dispatcher = Dispatcher::new(services.clone(), reactors, log, links, core, tree);
        thread_dump::set_server(&dispatcher);
        let (snapshots, files) = start_background_threads(&mut threads, &dispatcher)?;
        let (preallocations, preallocation_jobs) = mpsc::sync_channel(1);
        threads
            .spawn(ShutdownStage::LogSpace, "ZeroAhead", move || preallocate(preallocation_jobs))?;
        let writer = TransactionWriter {
            dispatcher: dispatcher.clone(),
            ledger,
            wakeup: log_wakeup,
            recorder: services.metrics.recorder(),
            snapshots: snapshots.clone(),
            preallocations,
            seed: now.wall_ms as u64,
            replayed: if takes_snapshot { ReplayStats::default() } else { replayed },
            dynamic_files: services.config.dynamic_files(services.data.clone()),
        };
        to_log
            .send(writer)
            .map_err(|_| Failure::unexpected("the transaction log thread exited during startup"))?;
        if takes_snapshot {
            snapshots.begin(&dispatcher);
        }
        let restore = Arc::new(RestoreRequest::new(signal_requests.handle()));
        let tasks = tasks::queues(&dispatcher.reactors);
        let client_admin = ClientAdmin::start(&mut threads, &dispatcher, &tasks, sockets.as_ref())?;
        let membership = Membership::start(&mut threads, &dispatcher, &tasks, sockets.as_ref())?;
        operators.attach(&dispatcher, &snapshots, &restore, &tasks, client_admin.clone());
        if installed.is_some() {
            // The fronts must learn the service level before they read inherited requests.
            dispatcher.handle(clock::now(), []);
        }
        let count = dispatcher.reactors.len();
        let (adopted, pending_reload) = installed.map(|it| it.release(&services, count)).unzip();
        let reactors = start_reactors(
            &mut threads,
            &dispatcher,
            &tasks,
            (polls, adopted),
            listeners,
            client_tls,
        )?;
        let own_line = line_ports::start(&services, &tasks, client_tls)?;
        if let Some(sockets) = sockets {
            peer_checks::start(&mut threads, &dispatcher, sockets.rpc())?;
            start_peers(&mut threads, &dispatcher, sockets, own_line.clone())?;
        }
        info!(
            "{ready} after {} ms with {} reactors (client I/O threads)",
            started.elapsed().as_millis(),
            dispatcher.reactors.len()
        );
        let notifier = notify(&dispatcher, &ready);
        let http_ports = operators.sockets.clone();
        let running = RunningServer {
            dispatcher,
            tasks,
            reactors,
            client_admin,
            http_ports,
            locks,
            sasl_registry,
            speed,
            files,
        };
        Ok(Server {
            running,
            pending_reload,
            threads,
            signal_requests,
            restore,
            notifier,
            membership,
            _own_line: own_line,
        })
    }
}

/// A server whose threads run.
struct Server {
    running: RunningServer,
    /// The remaining steps of the reload that started this server, if any.
    pending_reload: Option<PendingReload>,
    threads: ThreadGroup,
    signal_requests: SignalRequests,
    restore: Arc<RestoreRequest>,
    notifier: Notifier,
    membership: Option<Membership>,
    /// Keeps the thread of [`line_ports`] running.
    _own_line: mpsc::Sender<Member>,
}

/// What the next server instance inherits after a restore.
struct Restored {
    /// The same port, also if the system had chosen it.
    client_port: u16,
    secure_client_port: Option<u16>,
    notifier: Notifier,
}

impl Server {
    /// Handles reloads until a shutdown is requested. Does not return after a successful reload.
    fn wait(&mut self, reloader: &Reloader) -> StopReason {
        if let Some(pending_reload) = self.pending_reload.take() {
            pending_reload.finish(&self.running, &mut self.signal_requests);
        }
        loop {
            match self.signal_requests.wait() {
                Some(end) => return end,
                None => reloader.reload(&self.running, &mut self.signal_requests),
            }
        }
    }

    /// Ends all threads. Returns what the next server needs if a snapshot has been restored.
    fn stop(self, end: StopReason, operators: &OperatorPorts) -> Result<Option<Restored>, Failure> {
        let Self { running, threads, restore, notifier, membership, .. } = self;
        let RunningServer { dispatcher, files, .. } = { running };
        let services = &dispatcher.services;
        let notifier = match end {
            StopReason::Signal(signal) => {
                drop(notifier);
                info!("Signal {signal} received: shutting down");
                services.audit.iter().for_each(|audit| audit.log_server_stop());
                // A repair needs the other threads. A failure is handled below.
                let _ = unpoisoned(files.lock()).check_and_repair(CheckDepth::Quick);
                membership.iter().for_each(Membership::before_stop);
                leadership_transfer::before_stop(&dispatcher);
                None
            }
            StopReason::Restore => {
                info!("Restarting the server to restore a snapshot");
                Some(notifier)
            }
        };
        services.status.set(Status::Stopping);
        dispatcher.reactors.iter().for_each(|reactor| reactor.wakeup.wake());
        // These hold handles that keep the snapshot thread alive.
        operators.detach();
        drop(files);
        threads.join();
        last_committed::record(&dispatcher, None);
        let last = dispatcher.tree().last_zxid();
        if let Some(warning) = unpoisoned(services.store.lock()).warning() {
            warn!("Check dataDir and dataLogDir before the next start: {warning}");
        }
        let corruption = unpoisoned(services.store.lock()).check();
        match corruption.as_deref() {
            Ok([]) => {
                // A member with a full disk applies what the others have logged.
                let logged = unpoisoned(services.store.lock()).last_logged().unwrap_or(last);
                let last = last.min(logged);
                info!("Shutdown complete: all transactions up to zxid {last} are on disk");
            }
            Ok([corruption, ..]) if notifier.is_none() => {
                let outcome = write_rescue_snapshot(&dispatcher);
                return Err(Failure::unexpected(format!(
                    "Shutdown at zxid {last} with missing or corrupt data files: {corruption}. \
                     {outcome}"
                )));
            }
            Ok([corruption, ..]) => error!("Shutdown complete at zxid {last}, but {corruption}"),
            Err(error) => {
                warn!("Shutdown complete at zxid {last}; cannot check the data files: {error}")
            }
        }
        // A signal may have come while a snapshot was staged.
        let (Some(notifier), Some(staged)) = (notifier, restore.take()) else { return Ok(None) };
        restore::install(&dispatcher, &staged).map_err(|error| {
            Failure::unexpected(format!(
                "cannot install the restored snapshot {}: {error}. {}",
                staged.zxid,
                write_rescue_snapshot(&dispatcher)
            ))
        })?;
        let (client_port, secure_client_port) =
            (services.client_port(), services.secure_port.number());
        Ok(Some(Restored { client_port, secure_client_port, notifier }))
    }
}

/// Creates the Zab peer from the recovered state; `None` when standalone. Also updates `config`
/// with a proposed reconfiguration found in the tree.
fn open_peer(
    config: &mut ServerConfig,
    store: &Store,
    tree: &Tree,
    replayed: ReplayStats,
    now: Now,
) -> Result<Option<Peer>, Failure> {
    let unexpected = |corrupt: Corrupt| Failure::unexpected(corrupt.to_string());
    let Some(ensemble) = &mut config.ensemble else {
        store
            .epochs()
            .load_standalone(store.startup_findings(), store.log_summary())
            .map_err(unexpected)?;
        return Ok(None);
    };
    let mut durable: DurableState =
        oxkeeper_ledger::load_durable_state(store, ensemble.my_id, config.storage.new_member_votes)
            .map_err(|error| Failure::unexpected(error.to_string()))?;
    if replayed.has_diverged && store.startup_findings().is_initialized {
        warn!(
            "Digest mismatch after recovery: voting with the data as it is, because the file \
             `initialize` exists"
        );
        // If another server wins the election, its tree still replaces this one.
        durable.has_diverged = true;
    } else if replayed.has_diverged {
        warn!(
            "Digest mismatch after recovery: this server will not vote until it has received a \
             snapshot from the leader. Only if the other servers can never form a quorum: create \
             the file `initialize` in dataLogDir (or dataDir, if that is not set) and restart"
        );
        durable.mark_diverged();
    }
    if config.reconfig_enabled {
        let mut known = ensemble.known_configs();
        oxkeeper_ledger::restore_proposed_config(ensemble.my_id, &mut known, tree, durable.current);
        ensemble.last_seen = known.last_seen;
    }
    info!(
        "Last zxid {}, accepted epoch {:x}, current epoch {:x}",
        durable.last_zxid, durable.accepted, durable.current
    );
    let ensemble = ensemble.clone();
    let seed = now.wall_ms as u64 ^ (ensemble.my_id.0 as u64) << 48;
    Ok(Some(Peer::member(
        config.peer_options(&ensemble, seed),
        ensemble.config,
        durable,
        now.mono_ms,
    )))
}

/// Reports readiness to systemd and starts its watchdog. A keep-alive is sent only if the core and
/// tree can be locked and no reactor is stalled.
fn notify(dispatcher: &Arc<Dispatcher>, status: &str) -> Notifier {
    // While a snapshot is restored there is no dispatcher, and the process counts as alive.
    let guarded = Arc::downgrade(dispatcher);
    let notifier = service_manager::notify_ready(status, move || {
        if let Some(dispatcher) = guarded.upgrade() {
            drop(dispatcher.core());
            drop(dispatcher.tree());
            dispatcher.reactors.iter().for_each(ReactorHandle::wait_for_end_of_turn);
        }
    });
    dispatcher.services.is_ready_notified.store(true, Ordering::SeqCst);
    notifier
}

/// Logs the same startup lines as ZooKeeper.
fn log_options(config: &ServerConfig) {
    info!("autopurge.snapRetainCount set to {}", config.storage.autopurge_snap_retain_count);
    match config.storage.autopurge_interval_ms {
        Some(interval_ms) if interval_ms % 3_600_000 == 0 => {
            info!("autopurge.purgeInterval set to {}", interval_ms / 3_600_000)
        }
        Some(interval_ms) => info!("autopurge.purgeInterval set to {interval_ms} ms"),
        None => {
            info!("autopurge.purgeInterval set to 0");
            info!("Purge task is not scheduled.");
        }
    }
    info!("minSessionTimeout set to {} ms", config.clients.min_session_timeout_ms);
    info!("maxSessionTimeout set to {} ms", config.clients.max_session_timeout_ms);
    info!(
        "Created server with tickTime {} ms minSessionTimeout {} ms maxSessionTimeout {} ms \
         clientPortListenBacklog {} dataLogdir {} snapdir {}",
        config.tick_time_ms,
        config.clients.min_session_timeout_ms,
        config.clients.max_session_timeout_ms,
        config.clients.client_port_listen_backlog,
        config.log_dir().display(),
        config.snap_dir().display()
    );
    let reaping = &config.nodes.container_reaping;
    info!(
        "Using checkIntervalMs={} maxPerMinute={} maxNeverUsedIntervalMs={}",
        reaping.check_interval_ms,
        reaping.max_per_minute,
        reaping.max_never_used_interval_ms.unwrap_or(0)
    );
}

/// Raises the soft limit on open files as far as allowed. The usual 1024 is too low for many
/// clients.
fn raise_file_limit() {
    let limit = getrlimit(Resource::Nofile);
    let format_limit =
        |files: Option<u64>| files.map_or("unlimited".to_owned(), |files| files.to_string());
    let highest = oxkeeper_kernel::resources::max_open_file_limit();
    if limit.current == highest {
        return;
    }
    match setrlimit(Resource::Nofile, Rlimit { current: highest, ..limit }) {
        Ok(()) => {
            info!(
                "Raised the open file limit from {} to {}",
                format_limit(limit.current),
                format_limit(highest)
            )
        }
        Err(error) => warn!(
            "Cannot raise the open file limit from {} to {}: {error}",
            format_limit(limit.current),
            format_limit(highest)
        ),
    }
}
