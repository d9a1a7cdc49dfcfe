//! The new program's steps: it takes the descriptors, closes what its configuration denies, keeps
//! the deadlines while the files are loaded, and gives the connections to its reactors.

use super::admission::Judge;
use super::parcel::{self, Left, Parcel};
use super::{Orders, Outcome, Running, callers, ports};
use crate::clients::connection::Accepted;
use crate::clients::reactor::Adopted;
use crate::clients::tasks::ReloadStep;
use crate::dispatch::reactor_handle::ReactorHandle;
use crate::dispatch::services::Services;
use crate::lifecycle::listeners::Listeners;
use crate::sasl::LoginBook;
use crate::system::clock;
use crate::system::failure::Failure;
use crate::system::locks::unpoisoned;
use log::{Level, info, log, warn};
use oxkeeper_auth::Schemes;
use oxkeeper_config::ServerConfig;
use oxkeeper_kernel::exec::inherit;
use oxkeeper_monitor::admin::http::pause::Pause;
use oxkeeper_monitor::four_letter::JavaAddress;
use oxkeeper_monitor::health::{FileDamage, Repair};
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
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

const INTERVAL: Duration = Duration::from_millis(1);
/// How long new connections wait in the backlog for a member to serve. Later they are told that it
/// does not.
const BACKLOG_LIMIT: Duration = Duration::from_secs(2);
/// The result waits `initLimit` for that, within these bounds. systemd gives a reload 90 s.
const RESULT_LIMITS_MS: (u64, u64) = (10_000, 60_000);
/// Bound on the input that is discarded before a connection is closed.
const MOST_DISCARDED_BYTES: u64 = 4 << 20;

/// What the previous program has left, until the tree is loaded.
pub struct Heritage {
    state: State,
    /// The socket of each connection of the state, and when it began.
    sockets: Arc<Vec<(TcpStream, u64)>>,
    /// Counts each of them in the limits; `None` if it is closed.
    admissions: Vec<Option<Admission>>,
    /// Ends when the sender is dropped.
    deadlines: (mpsc::Sender<()>, JoinHandle<()>),
    ports: Vec<(String, TcpListener)>,
    locks: Vec<Arc<File>>,
    later_callers: Option<(UnixListener, Vec<UnixStream>)>,
    taken: Taken,
}

/// What is left to do when the reactors have their connections.
pub struct Taken {
    parcel: Parcel,
    /// Connections whose output has been ended.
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

/// Tells a client that its connection ends, without destroying replies that are on their way.
fn end_output(socket: &TcpStream) {
    // It fails only if the connection has ended.
    let _ = socket.shutdown(Shutdown::Write);
}

impl Heritage {
    /// Reads the state from a descriptor, and takes all descriptors that it names.
    pub(super) fn take(state: RawFd) -> Result<Self, Failure> {
        Self::read(state).map_err(Failure::of("the state from before the reload cannot be read"))
    }

    fn read(state: RawFd) -> io::Result<Self> {
        let (mut file, mut bytes) = (inherit_as::<File>(state)?, Vec::new());
        file.read_to_end(&mut bytes)?;
        file.set_len(0)?;
        let state = State::decode(&bytes).map_err(io::Error::other)?;
        let damaged = || io::Error::other("its descriptors are damaged");
        let parcel = Parcel::decode(&state.extra).ok_or_else(damaged)?;
        let socket = |connection: &reload::Connection| {
            let (number, begun_ms) =
                parcel::decode_socket(&connection.extra).ok_or_else(damaged)?;
            Ok((inherit_as(number)?, begun_ms))
        };
        let sockets =
            Arc::new(state.connections.iter().map(socket).collect::<io::Result<Vec<_>>>()?);
        let leave = |Left { number, session, peer }: &Left| {
            Ok((inherit_as(*number).inspect(end_output)?, *session, *peer))
        };
        let closed = parcel.left.iter().map(leave).collect::<io::Result<_>>()?;
        let port = |(option, number): &(String, _)| Ok((option.clone(), inherit_as(*number)?));
        let ports = parcel.ports.iter().map(port).collect::<io::Result<_>>()?;
        let locks = inherit_all(&parcel.locks)?.into_iter().map(Arc::new).collect();
        let listener = parcel.listener.map(inherit_as).transpose()?;
        let (callers, later) = (inherit_all(&parcel.callers[0])?, inherit_all(&parcel.callers[1])?);
        let deadlines = keep_deadlines(&state, &sockets)?;
        let (http, watchdog) = (Pause::begin(), service_manager::loading());
        Ok(Self {
            state,
            sockets,
            admissions: Vec::new(),
            deadlines,
            ports,
            locks,
            later_callers: listener.map(|listener| (listener, later)),
            taken: Taken {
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
        (schemes, book): (&Schemes, &LoginBook),
        listeners: &Listeners,
    ) {
        let judge = Judge::new(&self.taken.parcel.terms, config, schemes, book);
        let bound = listeners.plain.as_ref().and_then(|listener| listener.local_address().ok());
        let admit = |socket: &TcpStream, connection: &reload::Connection| {
            let local = socket.local_addr().map_err(|_| "it was the server's own")?;
            let local = SocketAddr::new(local.ip().to_canonical(), local.port());
            if !bound.is_some_and(|bound| ports::reaches(local, bound)) {
                return Err("its port is closed, has moved, or takes only TLS");
            }
            if connection.session != SessionId::NONE {
                judge
                    .objection(&connection.identities, connection.is_login_over)
                    .map_or(Ok(()), Err)?;
            }
            listeners.limits.admit(connection.peer.ip()).map_err(|refusal| match refusal {
                Refusal::PerAddress(_) => "its address has more connections than maxClientCnxns",
                Refusal::Total(_) => "there are more connections than maxCnxns",
            })
        };
        // The oldest come first, as they did at the limits.
        let mut order: Vec<usize> = (0..self.sockets.len()).collect();
        order.sort_by_key(|at| self.sockets[*at].1);
        self.admissions.resize_with(order.len(), || None);
        for at in order {
            let ((socket, _), connection) = (&self.sockets[at], &self.state.connections[at]);
            let refuse = |reason: &&str| {
                log_closing(connection.session, connection.peer, reason);
                end_output(socket);
            };
            self.admissions[at] = admit(socket, connection).inspect_err(refuse).ok();
        }
    }

    /// Installs the sessions and connections in the core and the fronts. Returns the connections
    /// of each reactor.
    pub fn adopt(
        self,
        services: &Services,
        (tree, tail): (&mut Tree, Option<Tail>),
        core: &mut Core,
        reactors: &[ReactorHandle],
    ) -> (Vec<Vec<Adopted>>, Taken) {
        let Self { mut state, sockets, admissions, deadlines: (end, thread), mut taken, .. } = self;
        drop(end);
        let _ = thread.join();
        // Later than that thread's last look at the clock, so nothing is adopted that it closed.
        let now = clock::now();
        let sockets = Arc::into_inner(sockets).expect("the thread has ended");
        let mut admitted = Vec::new();
        let all = std::mem::take(&mut state.connections).into_iter().zip(sockets).zip(admissions);
        for ((connection, (socket, begun_ms)), admission) in all {
            let Some(admission) = admission else {
                taken.close(socket, &connection);
                continue;
            };
            state.connections.push(connection);
            admitted.push((socket, begun_ms, admission));
        }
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
        let mut adopted: Vec<Vec<Adopted>> = reactors.iter().map(|_| Vec::new()).collect();
        let all = state.connections.into_iter().zip(admitted).zip(ids);
        for ((connection, (socket, begun_ms, admission)), id) in all {
            let reload::Connection { session, peer, deadline_ms, .. } = connection;
            let Some(id) = id else {
                let reason = match now.mono_ms >= deadline_ms {
                    true => "the pause was too long for its session timeout",
                    false => "this server cannot go on with its session",
                };
                log_closing(session, peer, reason);
                taken.close(socket, &connection);
                continue;
            };
            // The reserve is sized by the lowest number that a connection has had.
            DescriptorSupply::at(&socket);
            let stream = Stream::from(mio::net::TcpStream::from_std(socket));
            let _ = stream.set_client_options(services.config.clients.client_tcp_keep_alive);
            let (limits_later, is_by_secure_port, identities) = (None, false, Vec::new());
            adopted[usize::from(id.front)].push(Adopted {
                slot: id.slot,
                accepted: Accepted {
                    stream,
                    peer,
                    admission,
                    limits_later,
                    is_by_secure_port,
                    identities,
                },
                begun_ms,
                unread: connection.unread,
                unsent: connection.unsent,
            });
            taken.kept.push((id, session));
        }
        for (_, session, peer) in taken.closed.iter().filter(|closed| closed.1 != SessionId::NONE) {
            let fact = Fact::Disconnected(*peer);
            services.session_notes.push(&Note { session: *session, time_ms: now.wall_ms, fact });
        }
        (adopted, taken)
    }
}

/// Starts the thread that closes each connection at its deadline, however long the files take
/// (`told-before-expiry`).
fn keep_deadlines(
    state: &State,
    sockets: &Arc<Vec<(TcpStream, u64)>>,
) -> io::Result<(mpsc::Sender<()>, JoinHandle<()>)> {
    let mut deadlines: Vec<_> =
        state.connections.iter().map(|it| it.deadline_ms).zip(0_usize..).collect();
    deadlines.sort_unstable();
    let ((end, ended), sockets) = (mpsc::channel(), sockets.clone());
    let run = move || {
        for (deadline_ms, at) in deadlines {
            let left = Duration::from_millis(deadline_ms.saturating_sub(clock::now_ms()));
            if ended.recv_timeout(left) != Err(RecvTimeoutError::Timeout) {
                return;
            }
            end_output(&sockets[at].0);
        }
    };
    Ok((end, thread::Builder::new().name("Deadlines".to_owned()).spawn(run)?))
}

impl Taken {
    fn close(&mut self, socket: TcpStream, connection: &reload::Connection) {
        end_output(&socket);
        self.closed.push((socket, connection.session, connection.peer));
        self.parcel.closed += 1;
    }

    /// Waits until the server serves, lets new connections in, and tells the result.
    pub fn finish(self, server: &Running, orders: &mut Orders) {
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
            false => Some("this member has not rejoined the ensemble. Do not reload other members"),
            true => has_lost_state.then_some("the data files did not hold the previous state"),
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
        let mut remarks = parcel.remarks;
        if let Some((what, since_ms)) = parcel.repaired {
            let damage = FileDamage { what, since_ms, repair: Repair::Done };
            if damage.is_reported(clock::now_ms()) && health.file_damage().is_none() {
                remarks.push(format!("The data files were repaired ({})", damage.what));
                health.set_file_damage(damage);
            }
        }
        for remark in remarks {
            warn!("Reload: {remark}");
            outcome.text += &format!("\n{remark}");
        }
        for (socket, ..) in closed {
            // Unread input would cause a reset.
            let _ = io::copy(&mut socket.take(MOST_DISCARDED_BYTES), &mut io::sink());
        }
        callers::tell(callers, &outcome);
    }
}
