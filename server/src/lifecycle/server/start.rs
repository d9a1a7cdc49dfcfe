//! The second half of startup: starts the threads, those that receive work before those that send
//! it, and reports readiness.

use super::{Opened, Server};
use crate::lifecycle::operator_ports::OperatorPorts;
use crate::lifecycle::reload::{RunningServer, Slowdown, StateSize};
use crate::lifecycle::thread_dump;
use crate::lifecycle::threads::{
    LogThread, open_reactors, start_background_threads, start_peers, start_reactors, start_workers,
};
use log::info;
use oxkeeper_config::Failure;
use oxkeeper_ledger::writer::ReplayStats;
use oxkeeper_monitor::service_manager::{self, Notifier};
use oxkeeper_replica::core::Core;
use oxkeeper_server_node::clients::{line_ports, tasks};
use oxkeeper_server_node::disk::restore::RestoreRequest;
use oxkeeper_server_node::disk::snapshots::Need;
use oxkeeper_server_node::dispatch::dispatcher::Dispatcher;
use oxkeeper_server_node::dispatch::reactor_handle::ReactorHandle;
use oxkeeper_server_node::dispatch::services::Services;
use oxkeeper_server_operator::client_admin::ClientAdmin;
use oxkeeper_server_operator::membership::Membership;
use oxkeeper_server_operator::peer_checks;
use oxkeeper_server_peers::handshake::security::LinkSecurity;
use oxkeeper_server_peers::peer_thread::PeerSockets;
use oxkeeper_server_runtime::system::clock;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use oxkeeper_server_runtime::system::thread_group::ThreadGroup;
use oxkeeper_server_runtime::tls::ClientContext;
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl Opened {
    pub(super) fn start(
        self,
        operators: &OperatorPorts,
        link_security: Option<Arc<LinkSecurity>>,
        client_tls: &Arc<ClientContext>,
    ) -> Result<Server, Failure> {
        let takes_snapshot = self.needs_snapshot();
        let snapshot_need = self.snapshot_need();
        let Self {
            started,
            now,
            signal_requests,
            services,
            listeners,
            mut core,
            mut tree,
            ledger,
            snapshot_zxid: _,
            replayed,
            inherited_state,
            locks,
            sasl_registry,
            speed,
        } = self;
        let ready = listeners.ready_message(services.config.ensemble.is_some());

        let (reactors, polls) = open_reactors(&services, now)?;
        if services.config.ensemble.is_some() {
            share_lease(&core, &reactors);
        }
        let installed = inherited_state.map(|(inherited_state, tail)| {
            inherited_state.adopt(&services, &mut tree, tail, &mut core, &reactors)
        });

        let mut threads = ThreadGroup::default();
        let log_thread = LogThread::spawn(&mut threads)?;
        let sockets = open_peer_sockets(&services, link_security)?;
        let links = sockets.as_ref().map(|sockets| sockets.links().clone());
        let log = log_thread.new_queue();
        let dispatcher = Dispatcher::new(services.clone(), reactors, log, links, core, tree);
        thread_dump::set_server(&dispatcher);

        let (snapshots, files) = start_background_threads(&mut threads, &dispatcher)?;
        let replayed = if takes_snapshot { ReplayStats::default() } else { replayed };
        log_thread.start_writer(&mut threads, &dispatcher, ledger, &snapshots, replayed, now)?;
        if takes_snapshot {
            snapshots.begin(&dispatcher, snapshot_need);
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
        let reactor_count = dispatcher.reactors.len();
        let (adopted, pending_reload) =
            installed.map(|it| it.release(&services, reactor_count)).unzip();
        let workers = start_workers(&mut threads, &dispatcher, &tasks, client_tls)?;
        let reactors =
            start_reactors(&mut threads, &dispatcher, &tasks, polls, adopted, listeners, workers)?;

        let own_line = line_ports::start(&services, &tasks, client_tls)?;
        if let Some(sockets) = sockets {
            peer_checks::start(&mut threads, &dispatcher, sockets.rpc())?;
            start_peers(&mut threads, &dispatcher, sockets, own_line.clone())?;
        }

        info!(
            "{ready} after {} ms with {} reactors (client I/O threads)",
            started.elapsed().as_millis(),
            reactor_count
        );
        let notifier = notify_ready(&dispatcher, &ready);

        let running = RunningServer {
            dispatcher,
            tasks,
            reactors,
            client_admin,
            http_ports: operators.sockets.clone(),
            locks,
            sasl_registry,
            speed,
            files,
        };
        Ok(Server {
            running,
            pending_reload,
            threads,
            snapshots,
            signal_requests,
            restore,
            notifier,
            membership,
            _own_line: own_line,
        })
    }

    /// The startup snapshot is essential if it settles a fault that this start has accepted, since
    /// `initialize` counts only once.
    fn snapshot_need(&self) -> Need {
        let store = unpoisoned(self.services.store.lock());
        let has_fault = self.replayed.has_diverged || store.evidence().corrupt_snapshot.is_some();
        if has_fault || store.overrides().initialize { Need::Essential } else { Need::Optional }
    }

    /// Returns whether startup ends with a snapshot, as it does in ZooKeeper.
    fn needs_snapshot(&self) -> bool {
        let is_member = self.services.config.ensemble.is_some();
        // A member takes no snapshot, because its tree may hold transactions that were never
        // committed. A standalone server needs none if its newest snapshot is up to date.
        if is_member || self.snapshot_zxid == Some(self.tree.last_zxid()) {
            return false;
        }
        if self.inherited_state.is_none() {
            return true;
        }

        // After a reload, a snapshot is usually skipped. The previous binary may just have taken
        // one, and autopurge keeps a fixed number, so a second one would shorten the retained
        // history. But each reload begins a new log file, which stays open until a snapshot covers
        // it. So take a snapshot if several logs were replayed, or if the replay was long.
        let loaded = StateSize::from_tree(&self.tree, self.replayed.into());
        self.replayed.logs > 1 || self.speed.is_snapshot_worthwhile(&loaded, Slowdown::NONE)
    }
}

/// Gives each front the member's lease from the leader, which limits how long it may answer clients
/// without hearing from the leader.
fn share_lease(core: &Core, reactors: &[ReactorHandle]) {
    for reactor in reactors {
        unpoisoned(reactor.front.lock()).set_lease(core.peer().leases().lease());
    }
}

/// Returns `None` for a standalone server.
fn open_peer_sockets(
    services: &Services,
    security: Option<Arc<LinkSecurity>>,
) -> Result<Option<PeerSockets>, Failure> {
    let Some(ensemble) = &services.config.ensemble else { return Ok(None) };
    let sockets = PeerSockets::open(ensemble, security, &services.metrics);
    sockets.map(Some).map_err(Failure::with_context("epoll"))
}

/// Reports readiness to systemd and starts its watchdog. A keep-alive is sent only if the core and
/// tree can be locked and no reactor is stalled.
fn notify_ready(dispatcher: &Arc<Dispatcher>, status: &str) -> Notifier {
    // While a snapshot is restored there is no dispatcher, and the process counts as alive.
    let weak = Arc::downgrade(dispatcher);
    let notifier = service_manager::notify_ready(status, move || {
        if let Some(dispatcher) = weak.upgrade() {
            drop(dispatcher.core());
            drop(dispatcher.tree());
            for reactor in &dispatcher.reactors {
                reactor.wait_for_end_of_turn();
            }
        }
    });
    dispatcher.services.is_ready_notified.store(true, Ordering::SeqCst);
    notifier
}
