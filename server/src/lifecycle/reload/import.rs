//! The second half of a reload, in the new binary. It takes over the inherited file descriptors,
//! closes connections that the new configuration rejects, and enforces connection deadlines while
//! the tree loads. It then passes the connections to the client I/O threads and reports the result.

use super::deadlines::{DeadlineTable, GuardedSockets, shutdown_write};
use super::handoff::{self, DroppedConnection, HandoffState};
use super::readmission::{Readmission, Readmitted};
use super::revalidation::Revalidator;
use super::tls_import::TlsImport;
use super::{Outcome, RunningServer, SignalRequests, control_socket, ports};
use crate::lifecycle::listeners::Listeners;
use log::{Level, info, log, warn};
use oxkeeper_auth::Schemes;
use oxkeeper_config::{Failure, ServerConfig};
use oxkeeper_kernel::exec::inherit;
use oxkeeper_monitor::admin::http::pause::Pause;
use oxkeeper_monitor::four_letter::JavaAddress;
use oxkeeper_monitor::health::{FileCorruption, Repair, ReplacedData};
use oxkeeper_monitor::service_manager::{self, Notifier};
use oxkeeper_net::{DescriptorHeadroom, Stream, mio};
use oxkeeper_proto::{Milestone, SessionId, Zxid};
use oxkeeper_replica::core::Core;
use oxkeeper_replica::front::Front;
use oxkeeper_replica::reload::{self, State};
use oxkeeper_replica::wire::request::ConnId;
use oxkeeper_server_node::clients::connection::Accepted;
use oxkeeper_server_node::clients::reactor::InheritedConnection;
use oxkeeper_server_node::clients::tasks::ReloadStep;
use oxkeeper_server_node::dispatch::dispatcher::Dispatcher;
use oxkeeper_server_node::dispatch::reactor_handle::ReactorHandle;
use oxkeeper_server_node::dispatch::services::Services;
use oxkeeper_server_node::observation::health::HealthObservations;
use oxkeeper_server_runtime::sasl::SaslRegistry;
use oxkeeper_server_runtime::system::clock;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use oxkeeper_server_runtime::tls::ClientContext;
use oxkeeper_store::LogHandoff;
use oxkeeper_store::session_log::{SessionActivity, SessionLogEntry};
use oxkeeper_tree::Tree;
use oxkeeper_zab::Tail;
use std::fs::File;
use std::io::{self, Read as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::fd::{OwnedFd, RawFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// How long new connections wait in the listen backlog for this server to rejoin. After that they
/// are accepted, and find it not serving.
const BACKLOG_TIMEOUT: Duration = Duration::from_secs(2);
/// Before it reports the result of a reload, a member waits up to `initLimit` ticks to rejoin its
/// ensemble. That wait is clamped to the range of these two constants, which stays below the 90 s
/// that systemd allows for a reload.
const MIN_RESULT_TIMEOUT_MS: u64 = 10_000;
const MAX_RESULT_TIMEOUT_MS: u64 = 60_000;
/// Limit on the input that is discarded before a connection is closed.
const MAX_DISCARDED_BYTES: u64 = 4 << 20;

/// The inherited state and descriptors, held until the tree is loaded.
pub(crate) struct InheritedState {
    state: State,
    /// The socket of each connection of the state.
    sockets: GuardedSockets,
    /// Each connection's slot in the connection limits and its TLS layer; `None` if it was
    /// rejected.
    admissions: Vec<Option<Readmitted>>,
    ports: Vec<(String, TcpListener)>,
    locks: Vec<Arc<File>>,
    /// The control socket, and the `oxkeeper reload` commands that wait for the next reload.
    later_callers: Option<(UnixListener, Vec<UnixStream>)>,
    pending_reload: PendingReload,
}

/// What is left to do when the reactors have their connections.
pub(crate) struct PendingReload {
    handoff_state: HandoffState,
    /// Connections that have been half-closed.
    closed: Vec<ClosedConnection>,
    /// The connections that were passed to the reactors, each with its session.
    kept: Vec<(ConnId, SessionId)>,
    /// The `oxkeeper reload` commands that wait for the result of this reload.
    callers: Vec<UnixStream>,
    /// Keeps the HTTP ports paused until it is dropped.
    http: Pause,
    /// Sends keep-alives to the systemd watchdog while the tree is loading.
    watchdog: Notifier,
    /// A standalone server has recovered a different tree than the previous binary had.
    has_lost_state: bool,
}

struct ClosedConnection {
    socket: TcpStream,
    session: SessionId,
    peer: SocketAddr,
}

impl ClosedConnection {
    fn half_close(socket: TcpStream, session: SessionId, peer: SocketAddr) -> Self {
        shutdown_write(&socket);
        Self { socket, session, peer }
    }
}

fn inherit_as<T: From<OwnedFd>>(fd: RawFd) -> io::Result<T> {
    inherit(fd).map(T::from)
}

fn inherit_all<T: From<OwnedFd>>(fds: &[RawFd]) -> io::Result<Vec<T>> {
    fds.iter().map(|fd| inherit_as(*fd)).collect()
}

pub(super) fn log_closing(session: SessionId, peer: SocketAddr, reason: &str) {
    let peer = JavaAddress(peer);
    info!("Reload: closing the connection of session {session} from {peer}: {reason}");
}

impl InheritedState {
    /// Reads the state from a descriptor, and takes all descriptors that it names.
    pub(super) fn take(state: RawFd) -> Result<Self, Failure> {
        Self::read(state).map_err(Failure::with_context(
            "cannot read the state that was saved before the reload",
        ))
    }

    fn read(state: RawFd) -> io::Result<Self> {
        let mut file = inherit_as::<File>(state)?;
        let sockets = GuardedSockets::inherit(DeadlineTable::read(&file)?)?;

        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        // The file is in memory, so this frees its pages.
        file.set_len(0)?;
        let state = State::decode(&bytes).map_err(io::Error::other)?;

        let corrupt = || io::Error::other("its list of file descriptors is corrupt");
        let handoff_state = HandoffState::decode(&state.extra).ok_or_else(corrupt)?;
        if handoff_state.has_unfinished_log_line {
            oxkeeper_monitor::logging::inherit_unfinished_line();
        }
        oxkeeper_monitor::logging::inherit_dropped_lines(handoff_state.dropped_log_lines);

        let close_dropped = |DroppedConnection(fd, session, peer): &DroppedConnection| {
            Ok(ClosedConnection::half_close(inherit_as(*fd)?, SessionId(*session), *peer))
        };
        let closed = handoff_state.dropped.iter().map(close_dropped).collect::<io::Result<_>>()?;

        let port = |(option, fd): &(String, _)| Ok((option.clone(), inherit_as(*fd)?));
        let ports = handoff_state.ports.iter().map(port).collect::<io::Result<_>>()?;
        let locks = inherit_all(&handoff_state.locks)?.into_iter().map(Arc::new).collect();
        let listener = handoff_state.listener.map(inherit_as).transpose()?;
        let [caller_fds, later_caller_fds] = &handoff_state.callers;
        let callers = inherit_all(caller_fds)?;
        let later_callers = inherit_all(later_caller_fds)?;

        let http = Pause::begin();
        let watchdog = service_manager::ping_watchdog_while_loading();
        Ok(Self {
            state,
            sockets,
            admissions: Vec::new(),
            ports,
            locks,
            later_callers: listener.map(|listener| (listener, later_callers)),
            pending_reload: PendingReload {
                handoff_state,
                closed,
                kept: Vec::new(),
                callers,
                http,
                watchdog,
                has_lost_state: false,
            },
        })
    }

    pub(super) fn take_callers(&mut self) -> Option<(UnixListener, Vec<UnixStream>)> {
        self.later_callers.take()
    }

    pub(super) fn started_ms(&self) -> i64 {
        self.pending_reload.handoff_state.started_ms
    }

    /// Returns the zoo.cfg that was checked.
    pub(crate) fn take_zoo_cfg(&mut self) -> Option<Vec<u8>> {
        handoff::from_base64(&self.pending_reload.handoff_state.zoo_cfg.take())
    }

    /// Returns the listening sockets that this configuration keeps, and closes the others.
    pub(crate) fn take_ports(&mut self, config: &ServerConfig) -> Vec<(&'static str, TcpListener)> {
        let mut configured = config.configured_ports();
        configured.extend(ports::line_port(config));
        ports::assign_listeners(configured, std::mem::take(&mut self.ports))
    }

    pub(crate) fn locks(&self) -> &[Arc<File>] {
        &self.locks
    }

    pub(crate) fn logs(&self) -> LogHandoff {
        LogHandoff::parse(&self.pending_reload.handoff_state.logs)
    }

    /// Returns the last transaction that the clients have seen.
    pub(crate) fn applied(&self) -> Option<Milestone> {
        self.state.applied()
    }

    /// Closes the connections that this configuration would not admit, or admit with other rights.
    /// That is done before the files are loaded, so that their clients can go elsewhere.
    pub(crate) fn revalidate(
        &mut self,
        config: &ServerConfig,
        schemes: &Schemes,
        sasl_registry: &SaslRegistry,
        listeners: &Listeners,
        client_tls: &ClientContext,
    ) {
        let HandoffState { auth_settings, checked_stores, .. } = &self.pending_reload.handoff_state;
        let revalidator = Revalidator::new(auth_settings, config, schemes, sasl_registry);
        let tls = TlsImport::new(config, client_tls, checked_stores);
        let mut readmission = Readmission::new(config, listeners, revalidator, tls);

        // If a connection limit was lowered, the oldest connections stay.
        let mut order: Vec<usize> = (0..self.state.connections.len()).collect();
        order.sort_by_key(|at| start_ms(&self.state.connections[*at]));
        self.admissions.resize_with(order.len(), || None);

        for at in order {
            let socket = self.sockets.get(at);
            let connection = &mut self.state.connections[at];
            match readmission.readmit(socket, connection) {
                Ok(admission) => self.admissions[at] = Some(admission),
                Err(reason) => {
                    log_closing(connection.session, connection.peer, reason);
                    shutdown_write(socket);
                }
            }
        }
    }

    /// Installs the sessions and connections in the core and the fronts.
    pub(crate) fn adopt(
        self,
        services: &Services,
        tree: &mut Tree,
        tail: Option<Tail>,
        core: &mut Core,
        reactors: &[ReactorHandle],
    ) -> InstalledConnections {
        let Self { mut state, sockets, admissions, mut pending_reload, .. } = self;
        let now = clock::now();

        // `admissions` has one entry per connection, in the same order. Move the connections that
        // the new configuration has rejected out of the state, so that the fronts do not adopt
        // them.
        let mut is_denied = admissions.iter().map(Option::is_none);
        let denied = state.connections.extract_if(.., |_| is_denied.next() == Some(true));
        let mut denied = denied.collect::<Vec<_>>().into_iter();

        let mut fronts: Vec<_> = reactors.iter().map(|it| unpoisoned(it.front.lock())).collect();
        let mut fronts: Vec<&mut Front> = fronts.iter_mut().map(|front| &mut **front).collect();
        let is_member = services.config.ensemble.is_some();
        // `tail` is `None` if the recovered tree differs from that of the previous binary. That is
        // a loss only for a standalone server, because a member gets the missing data from its
        // leader.
        pending_reload.has_lost_state = !is_member && tail.is_none();
        let ids = reload::adopt(now, tree, core, &mut fronts, &state, tail);

        // The new configuration may have changed `/zookeeper/config` without a transaction. Clients
        // that watch that znode must still be notified.
        if is_member && pending_reload.handoff_state.members != Some(reload::config_node_text(tree))
        {
            let shared: Vec<_> = reactors.iter().map(|reactor| reactor.shared.clone()).collect();
            reload::fire_config_watches(tree, &shared, &services.schemes);
        }
        // The fronts have copied the watches, so free them here.
        for connection in &mut state.connections {
            connection.watches = Vec::new();
        }

        // Restore the original order, which is that of the sockets.
        let mut admitted = state.connections.into_iter().zip(ids);
        let kept_connection = |admission: Option<Readmitted>| match admission {
            Some(_) => admitted.next().map(|(connection, id)| (connection, admission, id)),
            None => denied.next().map(|connection| (connection, None, None)),
        };
        InstalledConnections {
            connections: admissions.into_iter().filter_map(kept_connection).collect(),
            sockets,
            pending_reload,
        }
    }
}

/// Returns when a connection was accepted, by the monotonic clock.
fn start_ms(connection: &reload::Connection) -> u64 {
    handoff::decode_socket(&connection.extra).map_or(0, |(_, start_ms)| start_ms)
}

/// The inherited connections after the fronts (the protocol state machines) have adopted them, and
/// before the reactors (the client I/O threads) get their sockets.
pub(crate) struct InstalledConnections {
    /// Each connection in the order of `sockets`, with its place in the connection limits (`None`
    /// if it was rejected) and its id in a front (`None` if no front has adopted it).
    connections: Vec<(reload::Connection, Option<Readmitted>, Option<ConnId>)>,
    sockets: GuardedSockets,
    pending_reload: PendingReload,
}

impl InstalledConnections {
    /// Returns the connections of each reactor. From here on the reactors enforce the deadlines.
    pub(crate) fn release(
        self,
        services: &Services,
        reactors: usize,
    ) -> (Vec<Vec<InheritedConnection>>, PendingReload) {
        const TOO_LATE: &str = "the reload took too long for its session timeout";
        let Self { connections, sockets, mut pending_reload } = self;
        let sockets = sockets.release();
        // Read after the watchdog has stopped, so that every socket it closed counts as late.
        let now = clock::now();

        let mut adopted: Vec<Vec<InheritedConnection>> =
            (0..reactors).map(|_| Vec::new()).collect();
        for ((connection, mut admission, id), socket) in connections.into_iter().zip(sockets) {
            let reload::Connection { session, peer, deadline_ms, .. } = connection;
            let is_late = now.mono_ms >= deadline_ms;
            if admission.is_some() && (is_late || id.is_none()) {
                let not_resumable = "its session cannot be resumed on this server";
                log_closing(session, peer, if is_late { TOO_LATE } else { not_resumable });
            }

            if let Some(admission) = admission.as_mut().filter(|_| id.is_none()) {
                admission.send_close_notify(&socket);
            }
            let Some((admission, id)) = admission.zip(id) else {
                pending_reload.close(socket, &connection);
                continue;
            };
            if is_late {
                // The front has already adopted it, so its reactor must observe the close.
                let _ = socket.shutdown(Shutdown::Both);
                pending_reload.handoff_state.closed_count += 1;
            } else {
                pending_reload.kept.push((id, session));
            }

            let inherited = prepare_for_reactor(services, socket, connection, admission, id);
            adopted[usize::from(id.front)].push(inherited);
        }

        for closed in pending_reload.closed.iter().filter(|it| it.session != SessionId::NONE) {
            services.session_notes.push(&SessionLogEntry {
                session: closed.session,
                time_ms: now.wall_ms,
                activity: SessionActivity::Disconnected { address: closed.peer, last_zxid: None },
            });
        }
        (adopted, pending_reload)
    }
}

fn prepare_for_reactor(
    services: &Services,
    socket: TcpStream,
    connection: reload::Connection,
    Readmitted { admission, encrypted }: Readmitted,
    id: ConnId,
) -> InheritedConnection {
    // Called only for its side effect: it records the lowest descriptor number of any connection,
    // from which the size of the descriptor reserve is derived.
    DescriptorHeadroom::at(&socket);
    let mut stream = Stream::from(mio::net::TcpStream::from_std(socket));
    if let Some(encrypted) = encrypted {
        stream = stream.with_encryption(encrypted);
    }
    let _ = stream.set_client_options(services.config.clients.client_tcp_keep_alive);

    InheritedConnection {
        slot: id.slot,
        accepted: Accepted {
            stream,
            peer: connection.peer,
            admission,
            limits_after_handshake: None,
            is_on_secure_port: false,
            identities: Vec::new(),
        },
        start_ms: start_ms(&connection),
        unread: connection.unread,
        unsent: connection.unsent,
        shared_parts: connection.shared_parts,
    }
}

impl PendingReload {
    fn close(&mut self, socket: TcpStream, connection: &reload::Connection) {
        self.closed.push(ClosedConnection::half_close(socket, connection.session, connection.peer));
        self.handoff_state.closed_count += 1;
    }

    /// Waits until the server is serving, resumes accepting connections, and reports the result.
    pub(crate) fn finish(self, server: &RunningServer, signal_requests: &mut SignalRequests) {
        let Self { handoff_state, closed, kept, callers, http, watchdog, has_lost_state } = self;
        watchdog.disarm();
        let Services { status, config, health, .. } = &*server.dispatcher.services;

        let started = Instant::now();
        // Waits until the server is serving, at most until `limit` after `started`, and returns
        // whether it is. Returns true at once if the previous binary was not serving either.
        let mut serves_within = |limit| {
            while handoff_state.was_serving && !status.get().is_serving() {
                if started.elapsed() > limit || signal_requests.stop_reason().is_some() {
                    return false;
                }
                thread::sleep(POLL_INTERVAL);
            }
            true
        };

        serves_within(BACKLOG_TIMEOUT);
        server.step(ReloadStep::Resume);
        drop(http);
        server.client_admin.import_terminations(&handoff_state.session_terminations);

        let failure = if !serves_within(result_timeout(config)) {
            Some("this server has not rejoined the ensemble. Do not reload other servers")
        } else if has_lost_state {
            Some("the data recovered from disk does not match the data before the reload")
        } else {
            None
        };
        let closed_count = count_closed_since(&server.dispatcher, &kept);
        let pause_ms = clock::now_ms().saturating_sub(handoff_state.paused_ms);
        let mut outcome = Outcome::reloaded(
            failure,
            pause_ms,
            kept.len() - closed_count,
            handoff_state.closed_count + closed_count,
        );
        let level = if failure.is_some() { Level::Error } else { Level::Info };
        for line in outcome.text.lines() {
            log!(level, "{line}");
        }

        // The file `initialize` accepts a mismatch at a reload too.
        let overrides = unpoisoned(server.dispatcher.services.store.lock()).overrides();
        if let Some(zxid) = handoff_state.digest_mismatch.filter(|_| !overrides.initialize) {
            let mismatch =
                oxkeeper_ledger::StandaloneMismatch { zxid: Zxid(zxid), is_recorded: false };
            health.replacements.record_mismatch(mismatch);
        }
        if let Some((zxid, noticed_ms)) = handoff_state.possible_loss {
            let loss = oxkeeper_zab::PossibleLoss { after: Zxid(zxid), noticed_ms };
            let _ = health.replacements.inherited_possible_loss.set(loss);
        }
        if let Some(zxid) = handoff_state.undone_restore {
            let _ = health.replacements.inherited_undone_restore.set(Zxid(zxid));
        }
        inherit_findings(health, handoff_state.replaced_data, handoff_state.last_repair);
        for warning in handoff_state.warnings {
            warn!("Reload: {warning}");
            outcome.text += &format!("\n{warning}");
        }

        for ClosedConnection { socket, .. } in closed {
            // Read the remaining input before closing. A close with unread input sends a TCP reset,
            // which would destroy the last replies.
            let _ = io::copy(&mut socket.take(MAX_DISCARDED_BYTES), &mut io::sink());
        }
        control_socket::send_outcome(callers, &outcome);
    }
}

fn result_timeout(config: &ServerConfig) -> Duration {
    let ticks = config.ensemble.as_ref().map_or(0, |ensemble| ensemble.options.init_limit);
    let limit_ms = u64::from(ticks) * u64::from(config.tick_time_ms);
    Duration::from_millis(limit_ms.clamp(MIN_RESULT_TIMEOUT_MS, MAX_RESULT_TIMEOUT_MS))
}

/// Counts the kept connections that have been closed after all. A member closes them if its leader
/// answers too late, or sends a snapshot.
fn count_closed_since(dispatcher: &Dispatcher, kept: &[(ConnId, SessionId)]) -> usize {
    if dispatcher.links.is_none() {
        return 0;
    }

    let is_closed = |(id, session): &&(ConnId, SessionId)| {
        let front = unpoisoned(dispatcher.reactors[usize::from(id.front)].front.lock());
        let is_served = front.is_open(id.slot) && front.session(id.slot) == *session;
        *session != SessionId::NONE && !is_served
    };
    kept.iter().filter(is_closed).count()
}

/// Keeps the health findings about the data from before the reload, unless there are newer ones.
fn inherit_findings(
    health: &HealthObservations,
    replaced_data: Option<(u64, i64, Vec<String>)>,
    last_repair: Option<(String, u64)>,
) {
    if let Some((replaced_ms, zxid, set_aside)) = replaced_data {
        health.replacements.inherit(ReplacedData { replaced_ms, mismatch: Zxid(zxid), set_aside });
    }

    if let Some((message, since_ms)) = last_repair {
        let corruption = FileCorruption { message, since_ms, repair: Repair::Done };
        if corruption.is_reported(clock::now_ms()) && health.file_corruption().is_none() {
            health.set_file_corruption(corruption);
        }
    }
}
