//! The second half of a reload, in the new binary. It takes over the inherited file descriptors,
//! closes connections that the new configuration rejects, and enforces connection deadlines while
//! the tree loads. It then passes the connections to the client I/O threads and reports the result.

use super::deadlines::{GuardedSockets, Table, end_output};
use super::handoff::{self, DroppedConnection, HandoffState};
use super::revalidation::Revalidator;
use super::{Outcome, Running, SignalRequests, control_socket, ports};
use crate::clients::connection::Accepted;
use crate::clients::reactor::Adopted;
use crate::clients::tasks::ReloadStep;
use crate::dispatch::reactor_handle::ReactorHandle;
use crate::dispatch::services::Services;
use crate::lifecycle::listeners::Listeners;
use crate::sasl::SaslRegistry;
use crate::system::clock;
use crate::system::failure::Failure;
use crate::system::locks::unpoisoned;
use log::{Level, info, log, warn};
use oxkeeper_auth::Schemes;
use oxkeeper_config::ServerConfig;
use oxkeeper_kernel::exec::inherit;
use oxkeeper_monitor::admin::http::pause::Pause;
use oxkeeper_monitor::four_letter::JavaAddress;
use oxkeeper_monitor::health::{FileCorruption, Repair};
use oxkeeper_monitor::service_manager::{self, Notifier};
use oxkeeper_net::{Admission, DescriptorSupply, Refusal, Stream, mio};
use oxkeeper_proto::{Milestone, SessionId};
use oxkeeper_replica::core::Core;
use oxkeeper_replica::front::Front;
use oxkeeper_replica::reload::{self, State};
use oxkeeper_replica::request::ConnId;
use oxkeeper_store::session_notes::{Fact, Note};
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

const INTERVAL: Duration = Duration::from_millis(1);
/// How long new connections wait in the listen backlog for this server to rejoin. After that they
/// are accepted, and find it not serving.
const BACKLOG_LIMIT: Duration = Duration::from_secs(2);
/// The result waits up to `initLimit` for the rejoin, clamped to this range. systemd allows a
/// reload 90 s.
const RESULT_LIMITS_MS: (u64, u64) = (10_000, 60_000);
/// Limit on the input that is discarded before a connection is closed.
const MAX_DISCARDED_BYTES: u64 = 4 << 20;

/// The inherited state and descriptors, held until the tree is loaded.
pub struct InheritedState {
    state: State,
    /// The socket of each connection of the state.
    sockets: GuardedSockets,
    /// Each connection's slot in the connection limits; `None` if it was rejected.
    admissions: Vec<Option<Admission>>,
    ports: Vec<(String, TcpListener)>,
    locks: Vec<Arc<File>>,
    later_callers: Option<(UnixListener, Vec<UnixStream>)>,
    taken: PendingReload,
}

/// What is left to do when the reactors have their connections.
pub struct PendingReload {
    parcel: HandoffState,
    /// Connections that have been half-closed.
    closed: Vec<(TcpStream, SessionId, SocketAddr)>,
    kept: Vec<(ConnId, SessionId)>,
    callers: Vec<UnixStream>,
    http: Pause,
    watchdog: Notifier,
    has_lost_state: bool,
}

fn inherit_as<T: From<OwnedFd>>(number: RawFd) -> io::Result<T> {
    inherit(number).map(T::from)
}

fn inherit_all<T: From<OwnedFd>>(numbers: &[RawFd]) -> io::Result<Vec<T>> {
    numbers.iter().map(|number| inherit_as(*number)).collect()
}

pub(super) fn log_closing(session: SessionId, peer: SocketAddr, reason: &str) {
    let peer = JavaAddress(peer);
    info!("Reload: closing the connection of session {session} from {peer}: {reason}");
}

impl InheritedState {
    /// Reads the state from a descriptor, and takes all descriptors that it names.
    pub(super) fn take(state: RawFd) -> Result<Self, Failure> {
        Self::read(state)
            .map_err(Failure::of("cannot read the state that was saved before the reload"))
    }

    fn read(state: RawFd) -> io::Result<Self> {
        let (mut file, mut bytes) = (inherit_as::<File>(state)?, Vec::new());
        let sockets = Table::read(&file)?.map(GuardedSockets::inherit).transpose()?;
        file.read_to_end(&mut bytes)?;
        file.set_len(0)?;
        let state = State::decode(&bytes).map_err(io::Error::other)?;
        let sockets = sockets.map_or_else(|| GuardedSockets::inherit(Table::of(&state)?), Ok)?;
        let damaged = || io::Error::other("its list of file descriptors is corrupt");
        let parcel = HandoffState::decode(&state.extra).ok_or_else(damaged)?;
        let leave = |DroppedConnection { number, session, peer }: &DroppedConnection| {
            Ok((inherit_as(*number).inspect(|it: &TcpStream| end_output(it))?, *session, *peer))
        };
        let closed = parcel.left.iter().map(leave).collect::<io::Result<_>>()?;
        let port = |(option, number): &(String, _)| Ok((option.clone(), inherit_as(*number)?));
        let ports = parcel.ports.iter().map(port).collect::<io::Result<_>>()?;
        let locks = inherit_all(&parcel.locks)?.into_iter().map(Arc::new).collect();
        let listener = parcel.listener.map(inherit_as).transpose()?;
        let (callers, later) = (inherit_all(&parcel.callers[0])?, inherit_all(&parcel.callers[1])?);
        let (http, watchdog) = (Pause::begin(), service_manager::loading());
        Ok(Self {
            state,
            sockets,
            admissions: Vec::new(),
            ports,
            locks,
            later_callers: listener.map(|listener| (listener, later)),
            taken: PendingReload {
                parcel,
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
        self.taken.parcel.started_ms
    }

    /// Returns the zoo.cfg that was checked.
    pub fn take_content(&mut self) -> Option<Vec<u8>> {
        self.taken.parcel.content.take()
    }

    /// Returns the listening sockets that this configuration keeps, and closes the others.
    pub fn take_ports(&mut self, config: &ServerConfig) -> Vec<(&'static str, TcpListener)> {
        ports::assign(ports::wanted(config), std::mem::take(&mut self.ports))
    }

    pub fn locks(&self) -> &[Arc<File>] {
        &self.locks
    }

    /// Returns the last transaction that the clients have seen.
    pub fn applied(&self) -> Option<Milestone> {
        self.state.applied()
    }

    /// Closes the connections that this configuration would not admit, or admit with other rights.
    /// That is done before the files are loaded, so that their clients can go elsewhere.
    pub fn judge(
        &mut self,
        config: &ServerConfig,
        (schemes, book): (&Schemes, &SaslRegistry),
        listeners: &Listeners,
    ) {
        let judge = Revalidator::new(&self.taken.parcel.terms, config, schemes, book);
        let bound = listeners.plain.as_ref().and_then(|listener| listener.local_address().ok());
        let admit = |socket: &TcpStream, connection: &reload::Connection| {
            let local =
                socket.local_addr().map_err(|_| "it was an internal connection of the server")?;
            let local = SocketAddr::new(local.ip().to_canonical(), local.port());
            if !bound.is_some_and(|bound| ports::reaches(local, bound)) {
                return Err("its client port was removed, has moved, or now requires TLS");
            }
            if connection.session != SessionId::NONE {
                judge
                    .close_reason(&connection.identities, connection.is_sasl_finished)
                    .map_or(Ok(()), Err)?;
            }
            listeners.limits.admit(connection.peer.ip()).map_err(|refusal| match refusal {
                Refusal::PerAddress(_) => "its IP address exceeds maxClientCnxns",
                Refusal::Total(_) => "the total number of connections exceeds maxCnxns",
            })
        };
        // If a connection limit was lowered, the oldest connections stay.
        let mut order: Vec<usize> = (0..self.state.connections.len()).collect();
        order.sort_by_key(|at| begun_ms(&self.state.connections[*at]));
        self.admissions.resize_with(order.len(), || None);
        for at in order {
            let (socket, connection) = (self.sockets.get(at), &self.state.connections[at]);
            let refuse = |reason: &&str| {
                log_closing(connection.session, connection.peer, reason);
                end_output(socket);
            };
            self.admissions[at] = admit(socket, connection).inspect_err(refuse).ok();
        }
    }

    /// Installs the sessions and connections in the core and the fronts.
    pub fn adopt(
        self,
        services: &Services,
        (tree, tail): (&mut Tree, Option<Tail>),
        core: &mut Core,
        reactors: &[ReactorHandle],
    ) -> Installed {
        let Self { mut state, sockets, admissions, mut taken, .. } = self;
        let now = clock::now();
        let mut is_denied = admissions.iter().map(Option::is_none);
        let denied = state.connections.extract_if(.., |_| is_denied.next() == Some(true));
        let mut denied = denied.collect::<Vec<_>>().into_iter();
        let mut fronts: Vec<_> = reactors.iter().map(|it| unpoisoned(it.front.lock())).collect();
        let mut fronts: Vec<&mut Front> = fronts.iter_mut().map(|front| &mut **front).collect();
        let is_member = services.config.ensemble.is_some();
        // A member gets what it lacks from its leader.
        taken.has_lost_state = !is_member && tail.is_none();
        let ids = reload::adopt(now, tree, core, &mut fronts, &state, tail);
        if is_member && taken.parcel.members != Some(reload::shown_config(tree)) {
            let shared: Vec<_> = reactors.iter().map(|reactor| reactor.shared.clone()).collect();
            reload::announce_config(tree, &shared, &services.schemes);
        }
        state.connections.iter_mut().for_each(|it| it.watches = Vec::new());
        let mut admitted = state.connections.into_iter().zip(ids);
        let place = |admission: Option<Admission>| match admission {
            Some(_) => admitted.next().map(|(connection, id)| (connection, admission, id)),
            None => denied.next().map(|connection| (connection, None, None)),
        };
        Installed {
            connections: admissions.into_iter().filter_map(place).collect(),
            sockets,
            taken,
        }
    }
}

/// Returns when a connection was accepted, by the monotonic clock.
fn begun_ms(connection: &reload::Connection) -> u64 {
    handoff::decode_socket(&connection.extra).map_or(0, |(_, begun_ms)| begun_ms)
}

/// Connections that the fronts have, and whose sockets wait for the reactors.
pub struct Installed {
    /// In the order of the sockets, with an id if a front has taken it.
    connections: Vec<(reload::Connection, Option<Admission>, Option<ConnId>)>,
    sockets: GuardedSockets,
    taken: PendingReload,
}

impl Installed {
    /// Returns the connections of each reactor. From here on the reactors enforce the deadlines.
    pub fn release(
        self,
        services: &Services,
        reactors: usize,
    ) -> (Vec<Vec<Adopted>>, PendingReload) {
        const TOO_LATE: &str = "the reload took too long for its session timeout";
        let Self { connections, sockets, mut taken } = self;
        let sockets = sockets.release();
        // Read after the watchdog has stopped, so that every socket it closed counts as late.
        let now = clock::now();
        let mut adopted: Vec<Vec<Adopted>> = (0..reactors).map(|_| Vec::new()).collect();
        for ((connection, admission, id), socket) in connections.into_iter().zip(sockets) {
            let reload::Connection { session, peer, deadline_ms, .. } = connection;
            let is_late = now.mono_ms >= deadline_ms;
            if admission.is_some() && (is_late || id.is_none()) {
                let other = "its session cannot be resumed on this server";
                log_closing(session, peer, if is_late { TOO_LATE } else { other });
            }
            let Some((admission, id)) = admission.zip(id) else {
                taken.close(socket, &connection);
                continue;
            };
            if is_late {
                // The front has already adopted it, so its reactor must observe the close.
                let _ = socket.shutdown(Shutdown::Both);
                taken.parcel.closed += 1;
            } else {
                taken.kept.push((id, session));
            }
            // The reserve is sized by the lowest number that a connection has had.
            DescriptorSupply::at(&socket);
            let stream = Stream::from(mio::net::TcpStream::from_std(socket));
            let _ = stream.set_client_options(services.config.clients.client_tcp_keep_alive);
            let (limits_after_handshake, is_by_secure_port, identities) = (None, false, Vec::new());
            adopted[usize::from(id.front)].push(Adopted {
                slot: id.slot,
                accepted: Accepted {
                    stream,
                    peer,
                    admission,
                    limits_after_handshake,
                    is_by_secure_port,
                    identities,
                },
                begun_ms: begun_ms(&connection),
                unread: connection.unread,
                unsent: connection.unsent,
                gaps: connection.gaps,
            });
        }
        for (_, session, peer) in taken.closed.iter().filter(|closed| closed.1 != SessionId::NONE) {
            let fact = Fact::Disconnected(*peer);
            services.session_notes.push(&Note { session: *session, time_ms: now.wall_ms, fact });
        }
        (adopted, taken)
    }
}

impl PendingReload {
    fn close(&mut self, socket: TcpStream, connection: &reload::Connection) {
        end_output(&socket);
        self.closed.push((socket, connection.session, connection.peer));
        self.parcel.closed += 1;
    }

    /// Waits until the server is serving, resumes accepting connections, and reports the result.
    pub fn finish(self, server: &Running, orders: &mut SignalRequests) {
        let Self { parcel, closed, kept, callers, http, watchdog, has_lost_state } = self;
        watchdog.release();
        let Services { status, config, health, .. } = &*server.dispatcher.services;
        let begun = Instant::now();
        let mut serves_within = |limit| {
            while parcel.was_serving && !status.get().is_serving() {
                if begun.elapsed() > limit || orders.end().is_some() {
                    return false;
                }
                thread::sleep(INTERVAL);
            }
            true
        };
        serves_within(BACKLOG_LIMIT);
        server.step(ReloadStep::Resume);
        drop(http);
        server.on_call.resume_endings(&parcel.endings);
        let ticks = config.ensemble.as_ref().map_or(0, |ensemble| ensemble.options.init_limit);
        let limit_ms = u64::from(ticks) * u64::from(config.tick_time_ms);
        let limit = Duration::from_millis(limit_ms.clamp(RESULT_LIMITS_MS.0, RESULT_LIMITS_MS.1));
        let failure = match serves_within(limit) {
            false => Some("this server has not rejoined the ensemble. Do not reload other servers"),
            true => has_lost_state.then_some(
                "the data recovered from disk does not match the data before the reload",
            ),
        };
        let has_ended = |(id, session): &&(ConnId, SessionId)| {
            let front = unpoisoned(server.dispatcher.reactors[usize::from(id.front)].front.lock());
            let is_served = front.is_open(id.slot) && front.session(id.slot) == *session;
            *session != SessionId::NONE && !is_served
        };
        // A member closes them if its leader answers too late, or sends a snapshot.
        let ended = server.dispatcher.links.as_ref().map(|_| kept.iter().filter(has_ended).count());
        let ended = ended.unwrap_or(0);
        let pause_ms = clock::now_ms().saturating_sub(parcel.paused_ms);
        let mut outcome =
            Outcome::replaced(failure, pause_ms, kept.len() - ended, parcel.closed + ended);
        let level = if failure.is_some() { Level::Error } else { Level::Info };
        outcome.text.lines().for_each(|line| log!(level, "{line}"));
        if let Some((what, since_ms)) = parcel.repaired {
            let damage = FileCorruption { what, since_ms, repair: Repair::Done };
            if damage.is_reported(clock::now_ms()) && health.file_corruption().is_none() {
                health.set_file_damage(damage);
            }
        }
        for remark in parcel.remarks {
            warn!("Reload: {remark}");
            outcome.text += &format!("\n{remark}");
        }
        for (socket, ..) in closed {
            // Unread input would cause a reset.
            let _ = io::copy(&mut socket.take(MAX_DISCARDED_BYTES), &mut io::sink());
        }
        control_socket::tell(callers, &outcome);
    }
}
