//! Startup and shutdown. [`Opened::open`] binds the client ports and recovers the data,
//! [`Opened::start`] spawns the threads, [`Server::wait`] waits for a signal, and [`Server::stop`]
//! joins the threads in an order that loses no acknowledged write. After a reload
//! ([`super::reload`]), the first two also adopt the inherited connections. A snapshot restore
//! repeats the cycle within the same process.

pub(crate) mod dry_run;
mod open;
mod start;

use crate::lifecycle::listeners::Listeners;
use crate::lifecycle::operator_ports::OperatorPorts;
use crate::lifecycle::reload::{
    InheritedState, PendingReload, RecoverySpeed, Reloader, RunningServer, SignalRequests,
    StopReason,
};
use crate::lifecycle::stop_notice;
use log::{error, info, warn};
use oxkeeper_config::{Failure, ServerConfig, dynamic};
use oxkeeper_ledger::Ledger;
use oxkeeper_ledger::writer::ReplayStats;
use oxkeeper_monitor::audit::AuditLog;
use oxkeeper_monitor::service_manager::Notifier;
use oxkeeper_proto::Zxid;
use oxkeeper_replica::core::Core;
use oxkeeper_replica::wire::request::Now;
use oxkeeper_server_node::disk::integrity::{CheckDepth, write_rescue_snapshot};
use oxkeeper_server_node::disk::last_committed;
use oxkeeper_server_node::disk::locks::LockingDisk;
use oxkeeper_server_node::disk::recovery::check_lone_start;
use oxkeeper_server_node::disk::restore::{self, RestoreRequest};
use oxkeeper_server_node::disk::snapshots::SnapshotRequests;
use oxkeeper_server_node::dispatch::dispatcher::Dispatcher;
use oxkeeper_server_node::dispatch::leadership_transfer;
use oxkeeper_server_node::dispatch::services::Services;
use oxkeeper_server_node::dispatch::status::Status;
use oxkeeper_server_operator::membership::Membership;
use oxkeeper_server_operator::ports::Sockets;
use oxkeeper_server_peers::handshake::security::LinkSecurity;
use oxkeeper_server_runtime::sasl::SaslRegistry;
use oxkeeper_server_runtime::system::clock;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use oxkeeper_server_runtime::system::thread_group::ThreadGroup;
use oxkeeper_server_runtime::tls::ClientContext;
use oxkeeper_tree::Tree;
use oxkeeper_zab::{Member, Tail};
use std::sync::{Arc, mpsc};
use std::time::Instant;

/// Runs the server until a signal stops it.
///
/// # Errors
/// The server cannot start, or has to exit.
pub(crate) fn serve(
    config: ServerConfig,
    reloader: Reloader,
    inherited_state: Option<InheritedState>,
) -> Result<(), Failure> {
    let audit = AuditLog::open(&config.operator)
        .map_err(Failure::with_context("cannot open the audit log"))?
        .map(Arc::new);

    // After a refusal for a lost server list, the old copy may be the only place that has it.
    if let (Some(ensemble), Some(config_file)) = (&config.ensemble, &config.config_file)
        && config.reconfig_enabled
        && ensemble.dynamic_config_file.is_none()
        && check_lone_start(&config, clock::now()).is_ok()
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
        for directory in &missing {
            let _ = std::fs::remove_dir(directory);
        }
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

    let mut signal_requests = process.reloader.signal_requests()?;
    if process.inherited_state.is_none()
        && !stop_notice::wait_for_predecessor(&config, &mut signal_requests)
    {
        return Ok(());
    }
    stop_notice::post_on_signal(&config, &mut signal_requests)?;
    config.prepare_directories()?;

    let security = LinkSecurity::open(&config)?;
    let operators = OperatorPorts::open(&config, &mut process.sockets)?;
    let client_tls = Arc::new(ClientContext::default());
    if config.security.requires_client_tls() {
        client_tls.load(&config)?;
    }

    let mut restored: Option<Restored> = None;
    loop {
        let is_restored = restored.is_some();
        let opened = Opened::open(
            config.clone(),
            audit.cloned(),
            is_restored,
            &client_tls,
            signal_requests,
            &mut process,
        )?;
        let mut server = opened.start(&operators, security.clone(), &client_tls)?;
        if let Some(restored) = restored.take() {
            restored.notifier.disarm();
        } else if let Some(audit) = audit {
            audit.log_server_start(true);
        }

        let stop_reason = server.wait(&process.reloader);
        let Some(next) = server.stop(stop_reason, &operators)? else { return Ok(()) };

        signal_requests = process.reloader.signal_requests()?;
        config.clients.client_port = next.client_port;
        if let (Some(address), Some(port)) =
            (&mut config.security.secure_client_address, next.secure_client_port)
        {
            address.set_port(port);
        }
        restored = Some(next);
    }
}

/// A server that has recovered its state and bound its port. It has no threads yet.
struct Opened {
    started: Instant,
    /// When recovery finished.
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
    /// Holds the lock files of the data directories, which a reload passes on.
    locks: Arc<LockingDisk>,
    sasl_registry: Arc<SaslRegistry>,
    /// How fast recovery was, from which the pause of a later reload is estimated.
    speed: RecoverySpeed,
}

/// A server whose threads run.
struct Server {
    running: RunningServer,
    /// The remaining steps of the reload that started this server, if any.
    pending_reload: Option<PendingReload>,
    threads: ThreadGroup,
    snapshots: SnapshotRequests,
    signal_requests: SignalRequests,
    restore: Arc<RestoreRequest>,
    notifier: Notifier,
    membership: Option<Membership>,
    /// The sender through which the thread `ClientPorts` gets this server's `server.N` line.
    /// That thread exits when all senders are dropped, so this one keeps it running.
    _own_line: mpsc::Sender<Member>,
}

/// What the next server instance inherits after a restore.
struct Restored {
    /// The port that was bound. It is reused even if the system had chosen it, so that clients can
    /// reconnect.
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
                Some(stop_reason) => return stop_reason,
                None => reloader.reload(&self.running, &mut self.signal_requests),
            }
        }
    }

    /// Stops all threads. Returns what the next server needs if a snapshot has been restored.
    fn stop(
        self,
        reason: StopReason,
        operators: &OperatorPorts,
    ) -> Result<Option<Restored>, Failure> {
        let Self { running, threads, snapshots, restore, notifier, membership, .. } = self;
        // The braces move `running`, so that its other fields are dropped now. Some threads exit
        // only when the handles in those fields are gone, and they are joined below.
        let RunningServer { dispatcher, files, .. } = { running };
        let services = &dispatcher.services;
        snapshots.abandon_optional();

        let notifier = match reason {
            StopReason::Signal(signal) => {
                drop(notifier);
                info!("Signal {signal} received: shutting down");
                if let Some(audit) = &services.audit {
                    audit.log_server_stop();
                }

                // Repair the files now, while the threads that a repair needs still run. If it
                // fails, `check_data_files` reports that below.
                let _ = unpoisoned(files.lock()).check_and_repair(CheckDepth::Quick);
                if let Some(membership) = &membership {
                    membership.before_stop();
                }
                leadership_transfer::before_stop(&dispatcher);
                None
            }
            StopReason::Restore => {
                info!("Restarting the server to restore a snapshot");
                Some(notifier)
            }
        };

        services.status.set(Status::Stopping);
        dispatcher.wake_reactors();
        // The operator ports and the integrity checker hold handles to the snapshot thread, which
        // exits only when all of them are dropped.
        operators.detach();
        drop(files);
        threads.join();

        last_committed::record(&dispatcher);
        check_data_files(&dispatcher, reason)?;

        // Install a staged snapshot only if the restore is the reason for stopping. After a
        // shutdown signal, `notifier` is `None`, even if a snapshot has just been staged.
        let (Some(notifier), Some(staged)) = (notifier, restore.take()) else { return Ok(None) };
        restore::install(&dispatcher, &staged).map_err(|error| {
            Failure::unexpected(format!(
                "cannot install the restored snapshot {}: {error}. {}",
                staged.zxid,
                write_rescue_snapshot(&dispatcher)
            ))
        })?;
        Ok(Some(Restored {
            client_port: services.client_port(),
            secure_client_port: services.secure_port.number(),
            notifier,
        }))
    }
}

/// Logs whether the files hold all data, once the threads have exited.
///
/// # Errors
/// Data files are missing or corrupt, and the process is about to exit. The in-memory tree may be
/// the only good copy, so it is saved in a rescue snapshot, if possible.
fn check_data_files(dispatcher: &Dispatcher, reason: StopReason) -> Result<(), Failure> {
    let store = &dispatcher.services.store;
    let last = dispatcher.tree().last_zxid();
    if let Some(warning) = unpoisoned(store.lock()).warning() {
        warn!("Check dataDir and dataLogDir before the next start: {warning}");
    }

    let corruption = unpoisoned(store.lock()).check();
    match corruption.as_deref() {
        Ok([]) => {
            // The tree can be ahead of the log: a member with a full disk still applies the
            // transactions that the other members have committed.
            let logged = unpoisoned(store.lock()).last_logged().unwrap_or(last);
            let last = last.min(logged);
            info!("Shutdown complete: all transactions up to zxid {last} are on disk");
        }
        Ok([corruption, ..]) if matches!(reason, StopReason::Signal(_)) => {
            let outcome = write_rescue_snapshot(dispatcher);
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
    Ok(())
}
