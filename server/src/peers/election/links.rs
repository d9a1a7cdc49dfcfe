//! Manages the election connections, like ZooKeeper's `QuorumCnxManager`: one per pair of servers,
//! opened by the one with the higher id.
//!
//! A server with something to send connects and sends an initial message (the *opening*) with its
//! id. If the other side has the higher id, it closes the connection and connects back. Only the
//! newest notification for a server is queued, and the last one is resent on a new connection.
//!
//! `oxkeeper_zab::Election` interprets the notifications, and `oxkeeper_zab::Leases` the
//! heartbeats. Nothing here blocks. Anyone can connect to this port, so a protocol violation closes
//! only that connection, and the limits below bound memory use.

mod old_peers;
pub(super) mod rpc_frame;
mod tcp_timers;

use crate::peers::handshake::security::LinkSecurity;
use crate::peers::handshake::stages::{Established, HandshakeFailure, Preamble};
use crate::peers::handshake::threads::{FinishedHandshake, Handshakes, Port};
use crate::peers::handshake::tls_probe;
use crate::peers::socket::connection::{Connection, SocketOptions, TokenAllocator};
use crate::peers::socket::dial::{
    DialEvent, DialOptions, DialStrategy, Dialer, OutboundConnection,
};
use crate::peers::socket::listen::{ListenEvent, ListenOptions, Listeners, warn_evicted};
use crate::peers::timers::{
    CONNECT_BACK_MS, ELECTION_BIND_PAUSE_MS, ELECTION_NEXT_ADDRESS_MS, MAX_AUTH_BACKOFF_MS,
    MAX_REDIAL_MS, MIN_AUTH_BACKOFF_MS, MIN_USER_TIMEOUT_MS, ON_DEMAND_DIAL_MS,
    SECURE_CONNECT_BACK_MS, STALE_NOTIFICATION_MS, UNREACHABLE_WARNING_INTERVAL_MS,
    redial_pause_ms,
};
use bytes::Bytes;
use log::{debug, error, info, warn};
use oxkeeper_config::ensemble::hosts_of;
use oxkeeper_config::{EXIT_UNABLE_TO_BIND_QUORUM_PORT, EnsembleConfig};
use oxkeeper_kernel::sockets::round_trip_time;
use oxkeeper_net::mio::event::Event;
use oxkeeper_net::mio::{Registry, Token};
use oxkeeper_net::{FlushOutcome, Wakeup, WriteBuffer};
use oxkeeper_zab::{
    ANONYMOUS_SID, Config, HostPort, InitialMessage, LeaseMessage, MAX_ADDRESS_BYTES,
    MAX_MESSAGE_BYTES, Sid,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::{ErrorKind, Read};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tcp_timers::{TcpTimers, UserTimeout};

/// Accepted connections without an initial message. A new one replaces the oldest.
const MAX_UNIDENTIFIED: usize = 64;
/// Servers outside the configuration: joiners, and observers without an id. A new one replaces the
/// oldest.
const MAX_NON_MEMBERS: usize = 64;
/// Received notifications that wait for the election. A new one replaces the oldest, as in Java.
const MAX_RECEIVED: usize = 100;
/// Configured and announced addresses of one server.
const MAX_ADDRESSES: usize = 8;
/// Reads of one connection in one turn, so that a busy one does not hold up the others.
const READS_PER_TURN: usize = 16;
const SCRATCH_BYTES: usize = 16 << 10;

/// The reason why the server has to stop.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ElectionFailure {
    /// Exit code of the process.
    pub exit_code: i32,
    pub message: String,
}

/// Whether a server is connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LinkChange {
    pub peer: Sid,
    pub is_up: bool,
}

/// All connections of the election port.
pub struct ElectionLinks {
    me: Sid,
    sends_all_addresses: bool,
    is_compatible_with_3_4: bool,
    listens_on_all: bool,
    bind_retries: u32,
    initial_message_timeout_ms: u64,
    tcp_timers: TcpTimers,
    /// This server's own opening.
    initial_message: InitialMessage,
    /// The election addresses of the members.
    members: BTreeMap<Sid, Vec<HostPort>>,
    /// With `oxkeeper.autoReconfig`, the servers in zoo.cfg. They count as members here.
    listed: Option<Config>,
    /// The hosts of the members.
    hosts: Vec<String>,
    remotes: BTreeMap<Sid, Remote>,
    links: BTreeMap<Token, Link>,
    dialer: Dialer<Sid>,
    listeners: Listeners,
    /// `None`: connections use neither TLS nor SASL.
    handshakes: Option<Handshakes<Sid>>,
    /// Connections with more to read than one turn allows.
    unfinished: BTreeSet<Token>,
    /// [`MAX_NON_MEMBERS`], or fewer if descriptors were scarce at the last accept.
    max_non_members: usize,
    /// Number for the next observer that has none.
    next_anonymous: i64,
    received: VecDeque<(Sid, Bytes)>,
    /// The heartbeats of this turn, which bounds them.
    heartbeats: Vec<(Sid, LeaseMessage)>,
    /// The RPC frames of this turn.
    rpc_frames: Vec<(Sid, rpc_frame::RpcFrame)>,
    /// Servers whose connection has been opened or closed.
    changed: BTreeSet<Sid>,
    /// Servers that have refused a connection.
    refusing: BTreeSet<Sid>,
    failure: Option<ElectionFailure>,
    scratch: Vec<u8>,
}

/// Another server.
#[derive(Default)]
struct Remote {
    queued: Option<Notification>,
    last_sent: Option<Notification>,
    /// The one open connection.
    link: Option<Token>,
    redial_at_ms: Option<u64>,
    /// When a heartbeat may cause the next dial.
    heartbeat_dial_ms: u64,
    /// No connection attempt is made before this time, while waiting for the server to connect back
    /// or after an authentication failure.
    backoff_until_ms: u64,
    /// Consecutive authentication failures: ours, or presumably the other side's if it has not
    /// connected back.
    refusals: u32,
    warned_at_ms: Option<u64>,
    /// The addresses in its initial message.
    announced: Vec<HostPort>,
    /// It has not connected back after an initial message without our address.
    may_need_address: bool,
}

#[derive(Clone)]
struct Notification {
    bytes: Bytes,
    /// When it was queued, or sent.
    at_ms: u64,
}

struct Link {
    connection: Connection,
    stage: Stage,
    input: Vec<u8>,
    output: WriteBuffer,
    /// The peer would misread heartbeats and RPC frames; see [`old_peers`].
    accepts_only_votes: bool,
    user_timeout: UserTimeout,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ReadUntil {
    WouldBlock,
    /// Saves a system call per heartbeat, but would miss an end of stream that has had its event.
    ShortRead,
}

/// The stages of a connection after it has been made.
#[derive(Clone, Copy)]
enum Stage {
    /// Sends our initial message to a server with a higher id, and is closed then.
    Introducing {
        to: Sid,
        deadline_ms: u64,
    },
    /// Accepted, without an initial message yet.
    Unidentified {
        deadline_ms: u64,
    },
    Open {
        peer: Sid,
    },
}

impl ElectionLinks {
    /// Listens on this server's election addresses from the first [`Self::tick`] on. An address
    /// that is in use is tried again until [`Self::failure`] reports the end.
    pub fn open(ensemble: &EnsembleConfig, registry: &Registry) -> Self {
        let initial_message_timeout_ms = u64::from(ensemble.options.quorum_cnxn_timeout_ms);
        // A host behind a dead router must not hold up the next election.
        let tcp_user_timeout =
            Some(Duration::from_millis(initial_message_timeout_ms.max(MIN_USER_TIMEOUT_MS)));
        let socket = SocketOptions {
            keep_alive: ensemble.options.tcp_keep_alive,
            caps_retransmit_backoff: ensemble.options.leader_silence_ms > 0,
            tcp_user_timeout,
        };
        let dial = DialOptions {
            attempts: DialStrategy::Parallel { limit_ms: ensemble.options.cnx_timeout_ms.into() },
            next_address_ms: ELECTION_NEXT_ADDRESS_MS,
            socket,
        };
        let listen = ListenOptions {
            retry_ms: ELECTION_BIND_PAUSE_MS,
            max_attempts: ensemble.options.election_port_bind_retry,
            allows_partial_bind: false,
            max_unidentified: MAX_NON_MEMBERS.min(MAX_UNIDENTIFIED),
            socket,
        };
        let mut links = Self {
            me: ensemble.my_id,
            sends_all_addresses: ensemble.options.multi_address_enabled,
            is_compatible_with_3_4: ensemble.options.is_compatible_with_3_4,
            listens_on_all: ensemble.options.quorum_listen_on_all_ips,
            bind_retries: ensemble.options.election_port_bind_retry,
            initial_message_timeout_ms,
            tcp_timers: TcpTimers {
                heartbeat_timeout: Duration::from_millis(ensemble.options.leader_silence_ms),
            },
            initial_message: InitialMessage { sid: ensemble.my_id, addresses: Vec::new() },
            members: BTreeMap::new(),
            listed: ensemble.static_config.clone(),
            hosts: Vec::new(),
            remotes: BTreeMap::new(),
            links: BTreeMap::new(),
            dialer: Dialer::new(dial, TokenAllocator::in_range(0)),
            listeners: Listeners::new(listen, TokenAllocator::in_range(1)),
            handshakes: None,
            unfinished: BTreeSet::new(),
            max_non_members: MAX_NON_MEMBERS,
            next_anonymous: -1,
            received: VecDeque::new(),
            heartbeats: Vec::new(),
            rpc_frames: Vec::new(),
            changed: BTreeSet::new(),
            refusing: BTreeSet::new(),
            failure: None,
            scratch: vec![0; SCRATCH_BYTES],
        };
        let (config, last_seen) = ensemble.dialable_configs();
        links.set_config(registry, &config, last_seen.as_ref());
        links
    }

    /// Enables TLS or SASL for all connections from now on. `wakeup` is that of the thread that
    /// calls [`Self::tick`].
    pub fn enable_security(&mut self, security: Arc<LinkSecurity>, wakeup: Arc<Wakeup>) {
        let mut handshakes =
            Handshakes::new(security, Port::Election, self.initial_message_timeout_ms, wakeup);
        handshakes.set_hosts(self.hosts.clone());
        self.handshakes = Some(handshakes);
    }

    /// Adopts the committed configuration and the proposed one. Listeners move if our own addresses
    /// have changed; connections stay. A server that has left the ensemble keeps its addresses, as
    /// in Java.
    pub fn set_config(&mut self, registry: &Registry, config: &Config, next: Option<&Config>) {
        self.members.clear();
        let configs = self.listed.iter().chain(next).chain([config]);
        for (sid, member) in configs.flat_map(|config| &config.members) {
            self.members
                .insert(*sid, member.addresses.iter().map(|address| address.election()).collect());
        }
        self.hosts = hosts_of(config, next);
        self.handshakes.iter_mut().for_each(|handshakes| handshakes.set_hosts(self.hosts.clone()));
        let Some(own) =
            self.members.get(&self.me).filter(|own| **own != self.initial_message.addresses)
        else {
            return;
        };
        self.initial_message.addresses = own.clone();
        let mut addresses = own.clone();
        if self.listens_on_all {
            addresses
                .iter_mut()
                .for_each(|address| address.host = Ipv4Addr::UNSPECIFIED.to_string());
            addresses.sort();
            addresses.dedup();
        }
        self.listeners.open(registry, addresses);
    }

    /// Returns the reason to stop the server: none of its election addresses could be bound.
    pub fn failure(&self) -> Option<&ElectionFailure> {
        self.failure.as_ref()
    }

    /// Returns the configured election addresses of a server.
    pub fn addresses(&self, sid: Sid) -> Vec<HostPort> {
        self.members.get(&sid).cloned().unwrap_or_default()
    }

    /// Returns the bound addresses, with their real ports.
    pub fn listening(&self) -> impl Iterator<Item = SocketAddr> + '_ {
        self.listeners.bound()
    }

    /// Queues a notification, without its length, in place of one that has not been sent yet.
    pub fn send(&mut self, registry: &Registry, to: Sid, message: Bytes, now_ms: u64) {
        debug_assert!(message.len() <= MAX_MESSAGE_BYTES);
        if to == self.me {
            return;
        }
        let remote = self.remote(registry, to);
        remote.queued = Some(Notification { bytes: message, at_ms: now_ms });
        match remote.link {
            Some(token) => self.flush(registry, token, now_ms),
            None if remote.backoff_until_ms > now_ms => {
                remote.redial_at_ms = Some(remote.backoff_until_ms)
            }
            None => self.dial(registry, to, now_ms),
        }
    }

    /// Sends a heartbeat if that does not block. Otherwise drops it, since the next one supersedes
    /// it.
    pub fn send_heartbeat(&mut self, registry: &Registry, heartbeat: &LeaseMessage, now_ms: u64) {
        let remote = self.remote(registry, heartbeat.to());
        let Some(token) = remote.link else {
            if now_ms >= remote.heartbeat_dial_ms.max(remote.backoff_until_ms) {
                remote.heartbeat_dial_ms = now_ms + ON_DEMAND_DIAL_MS;
                self.dial(registry, heartbeat.to(), now_ms);
            }
            return self.dialer.retry_connect(registry, heartbeat.to(), now_ms);
        };
        if let Some(link) =
            self.links.get_mut(&token).filter(|link| link.output.pending_bytes() == 0)
            && !link.accepts_only_votes
        {
            self.tcp_timers.update(link.connection.stream.socket(), &mut link.user_timeout);
            link.output.frame(|out| out.extend_from_slice(&heartbeat.encode()));
            self.flush(registry, token, now_ms);
        }
    }

    /// Returns the heartbeats since the last call, each with the server at the other end of its
    /// connection.
    pub fn take_heartbeats(&mut self) -> Vec<(Sid, LeaseMessage)> {
        std::mem::take(&mut self.heartbeats)
    }

    /// Returns the servers that have refused a connection since the last call.
    pub fn take_refusing_peers(&mut self) -> BTreeSet<Sid> {
        std::mem::take(&mut self.refusing)
    }

    /// Whether there are notifications, changes or a failure to be taken.
    pub fn has_events(&self) -> bool {
        !self.received.is_empty() || !self.changed.is_empty() || self.failure.is_some()
    }

    /// Returns the notifications since the last call, in order for each server.
    pub fn take_received(&mut self) -> Vec<(Sid, Bytes)> {
        self.received.drain(..).collect()
    }

    /// Returns the servers whose connection was opened or closed since the last call, in their
    /// present state.
    pub fn take_changes(&mut self) -> Vec<LinkChange> {
        let is_connected =
            |sid: &Sid| self.remotes.get(sid).is_some_and(|remote| remote.link.is_some());
        std::mem::take(&mut self.changed)
            .into_iter()
            .map(|peer| LinkChange { is_up: is_connected(&peer), peer })
            .collect()
    }

    /// Returns when [`Self::tick`] has something to do.
    pub fn next_timer_ms(&self) -> Option<u64> {
        if !self.unfinished.is_empty() {
            return Some(0);
        }
        let deadlines = self.links.values().filter_map(|link| link.stage.deadline_ms());
        let redials = self.remotes.values().filter_map(|remote| remote.redial_at_ms);
        let handshakes = self.handshakes.as_ref().and_then(Handshakes::next_timer_ms);
        deadlines
            .chain(redials)
            .chain(self.dialer.next_timer_ms())
            .chain(self.listeners.next_timer_ms())
            .chain(handshakes)
            .min()
    }

    /// Whether [`Self::tick`] has handshakes to finish.
    pub fn has_finished_handshakes(&self) -> bool {
        self.handshakes.as_ref().is_some_and(Handshakes::has_finished)
    }

    /// Does what is due.
    pub fn tick(&mut self, registry: &Registry, now_ms: u64) {
        self.dialer.tick(registry, now_ms);
        self.handle_dial_events(registry, now_ms);
        for token in std::mem::take(&mut self.unfinished) {
            self.read(registry, token, now_ms);
        }
        self.listeners.tick(registry, now_ms);
        self.handle_listen_events();
        self.accept(registry, now_ms);
        self.finish_handshakes(registry, now_ms);
        let is_expired =
            |link: &Link| link.stage.deadline_ms().is_some_and(|deadline_ms| deadline_ms <= now_ms);
        let expired: Vec<Token> = self
            .links
            .iter()
            .filter(|(_, link)| is_expired(link))
            .map(|(token, _)| *token)
            .collect();
        expired.into_iter().for_each(|token| self.close(registry, token, "timed out", now_ms));
        for sid in self.remotes.keys().copied().collect::<Vec<_>>() {
            let remote = self
                .remotes
                .get_mut(&sid)
                .filter(|remote| remote.redial_at_ms.is_some_and(|at_ms| at_ms <= now_ms));
            let Some(remote) = remote else { continue };
            remote.redial_at_ms = None;
            if remote.link.is_none() {
                self.dial(registry, sid, now_ms);
            }
        }
    }

    /// Handles an event of the poll, if its token belongs to this port.
    pub fn on_event(&mut self, registry: &Registry, event: &Event, now_ms: u64) {
        let token = event.token();
        if self.links.contains_key(&token) {
            if event.is_writable() {
                self.flush(registry, token, now_ms);
            }
            if event.is_read_closed() || event.is_error() {
                self.read(registry, token, now_ms);
            } else if event.is_readable() {
                self.read_until(registry, token, ReadUntil::ShortRead, now_ms);
            }
        } else if self.dialer.on_event(registry, token, now_ms) {
            self.handle_dial_events(registry, now_ms);
        } else if self.listeners.on_event(token) {
            self.accept(registry, now_ms);
        }
    }

    /// Returns the entry of a server. One that is not a member may replace the entry of another
    /// guest.
    fn remote(&mut self, registry: &Registry, sid: Sid) -> &mut Remote {
        if !self.remotes.contains_key(&sid) && !self.members.contains_key(&sid) {
            let mut non_members: Vec<Sid> = self
                .remotes
                .keys()
                .filter(|sid| !self.members.contains_key(sid))
                .copied()
                .collect();
            // Prefers guests that have been answered, the one with the oldest answer first.
            non_members.sort_by_key(|sid| {
                self.remotes[sid].last_sent.as_ref().map_or(u64::MAX, |sent| sent.at_ms)
            });
            non_members.truncate((non_members.len() + 1).saturating_sub(self.max_non_members));
            non_members.into_iter().for_each(|oldest| self.forget(registry, oldest));
        }
        self.remotes.entry(sid).or_default()
    }

    fn forget(&mut self, registry: &Registry, sid: Sid) {
        if self.remotes.remove(&sid).is_some() {
            self.changed.insert(sid);
            self.dialer.cancel(registry, sid);
            self.handshakes.iter_mut().for_each(|handshakes| handshakes.cancel(sid));
            let belongs = |link: &Link| match link.stage {
                Stage::Introducing { to, .. } => to == sid,
                Stage::Open { peer } => peer == sid,
                Stage::Unidentified { .. } => false,
            };
            let tokens: Vec<Token> = self
                .links
                .iter()
                .filter(|(_, link)| belongs(link))
                .map(|(token, _)| *token)
                .collect();
            tokens.into_iter().for_each(|token| self.drop_link(registry, token));
        }
    }

    fn dial(&mut self, registry: &Registry, sid: Sid, now_ms: u64) {
        let is_dialing = self.dialer.is_dialing(sid)
            || self.handshakes.as_ref().is_some_and(|handshakes| handshakes.is_dialling(sid));
        let Some(remote) = self.remotes.get_mut(&sid).filter(|_| !is_dialing) else { return };
        // Announced addresses are not verified, so they come after the configured ones.
        let mut addresses = self.members.get(&sid).cloned().unwrap_or_default();
        let announced: Vec<HostPort> = remote
            .announced
            .iter()
            .filter(|address| !addresses.contains(address))
            .cloned()
            .collect();
        addresses.extend(announced);
        addresses.truncate(MAX_ADDRESSES);
        if addresses.is_empty() {
            debug!("There is no address for server {sid}");
            return;
        }
        remote.redial_at_ms = None;
        self.dialer.dial(registry, sid, addresses, now_ms);
    }

    fn handle_dial_events(&mut self, registry: &Registry, now_ms: u64) {
        for event in self.dialer.take_events() {
            match event {
                DialEvent::Connected(dialled) => self.connected(registry, dialled, now_ms),
                DialEvent::NotResolved { to, error } => {
                    if self.remotes.get_mut(&to).is_some_and(|it| it.allows_warning(now_ms)) {
                        warn!("Cannot resolve the address of server {to}: {error}")
                    }
                }
                DialEvent::AddressFailed { to, address, reason } => {
                    if reason.kind() == ErrorKind::ConnectionRefused {
                        self.refusing.insert(to);
                    }
                    self.warn_unreachable(to, address, &reason.to_string(), now_ms)
                }
                DialEvent::Unreachable { to } => {
                    // It may be about to start again, with another password.
                    self.remotes.entry(to).and_modify(Remote::reset_backoff);
                    self.schedule_redial(to, now_ms);
                }
            }
        }
    }

    fn warn_unreachable(&mut self, to: Sid, address: SocketAddr, reason: &str, now_ms: u64) {
        if self.remotes.get_mut(&to).is_some_and(|remote| remote.allows_warning(now_ms)) {
            warn!("Cannot open channel to {to} at election address {address}: {reason}");
        }
    }

    /// Dials a server again later if a recent notification is queued for it.
    fn schedule_redial(&mut self, sid: Sid, now_ms: u64) {
        let Some(remote) = self.remotes.get_mut(&sid) else { return };
        let Some(queued) = &remote.queued else { return };
        let age_ms = now_ms.saturating_sub(queued.at_ms);
        if age_ms < STALE_NOTIFICATION_MS {
            remote.redial_at_ms = Some(now_ms + redial_pause_ms(age_ms));
        }
    }

    /// Sends our initial message over a connection that we have made.
    fn connected(&mut self, registry: &Registry, dialled: OutboundConnection<Sid>, now_ms: u64) {
        let to = dialled.to;
        if to > self.me && self.remotes.get(&to).is_some_and(|remote| remote.link.is_some()) {
            // It has connected meanwhile. Another opening would make it replace that connection.
            return dialled.connection.close(registry);
        }
        let initial_message = self.next_initial_message(to);
        if let Some(handshakes) =
            self.handshakes.as_mut().filter(|handshakes| handshakes.needs_outbound_handshake())
        {
            return handshakes.dial(
                registry,
                dialled,
                Preamble { bytes: initial_message, closes_after_send: to > self.me },
                now_ms,
            );
        }
        let connection = dialled.connection;
        let token = connection.token;
        let deadline_ms = now_ms.saturating_add(self.initial_message_timeout_ms);
        let mut link = Link::new(connection, Stage::Introducing { to, deadline_ms });
        // One write: Java reads the addresses with a single call, which has to return all of them.
        link.output.tail().extend(initial_message);
        self.links.insert(token, link);
        if to > self.me {
            self.flush(registry, token, now_ms);
        } else {
            self.keep(registry, token, to, now_ms);
        }
    }

    /// Makes this the connection with a server, in place of an earlier one.
    fn keep(&mut self, registry: &Registry, token: Token, sid: Sid, now_ms: u64) {
        let may_run_3_4_5 = self.is_compatible_with_3_4;
        let remote = self.remote(registry, sid);
        let earlier = remote.link.replace(token);
        remote.redial_at_ms = None;
        remote.warned_at_ms = None;
        remote.may_need_address = false;
        remote.reset_backoff();
        if remote.queued.is_none() {
            remote.queued = remote.last_sent.clone();
        }
        remote.queued.take_if(|it| may_run_3_4_5 && !old_peers::suits_any_release(&it.bytes));
        self.changed.insert(sid);
        if let Some(earlier) = earlier.filter(|earlier| *earlier != token) {
            self.drop_link(registry, earlier);
        }
        if let Some(link) = self.links.get_mut(&token) {
            link.stage = Stage::Open { peer: sid };
            self.tcp_timers.start(link.connection.stream.socket());
            debug!("Server {sid} is connected, at {}", link.connection.address);
        }
        self.flush(registry, token, now_ms);
    }

    fn handle_listen_events(&mut self) {
        let mut advice = String::new();
        for event in self.listeners.take_events() {
            match event {
                ListenEvent::Bound { address, bound_to } => {
                    info!(
                        "{} is accepting connections now, my election bind port: {address} \
                         (listening on {bound_to})",
                        self.me
                    );
                    crate::peers::socket::loopback::log_warning(
                        &address.host,
                        bound_to.ip(),
                        &self.hosts,
                    );
                }
                ListenEvent::Failed { address, error } => {
                    advice = crate::peers::socket::listen::my_id_advice(&error, self.me);
                    error!("Cannot listen on the election address {address}: {error}{advice}")
                }
            }
        }
        if self.listeners.has_given_up() {
            let addresses: Vec<String> =
                self.listeners.configured().map(HostPort::to_string).collect();
            let message = format!(
                "the election port cannot be bound after {} attempts \
                 (zookeeper.electionPortBindRetry): {}{advice}",
                self.bind_retries,
                addresses.join(", ")
            );
            self.failure =
                Some(ElectionFailure { exit_code: EXIT_UNABLE_TO_BIND_QUORUM_PORT, message });
        }
    }

    fn accept(&mut self, registry: &Registry, now_ms: u64) {
        for (connection, supply) in self.listeners.accept(registry, now_ms) {
            self.max_non_members = supply.max_unidentified(MAX_NON_MEMBERS);
            debug!("Received connection request from {}", connection.address);
            if let Some(handshakes) = &mut self.handshakes {
                handshakes.accept(registry, connection, supply, now_ms);
                continue;
            }
            self.limit_unidentified(registry, supply.max_unidentified(MAX_UNIDENTIFIED));
            let (token, deadline_ms) =
                (connection.token, now_ms.saturating_add(self.initial_message_timeout_ms));
            self.links.insert(token, Link::new(connection, Stage::Unidentified { deadline_ms }));
            // Most openings have arrived already, and then the connection does not count as
            // unidentified.
            self.read(registry, token, now_ms);
        }
    }

    /// Takes over TLS or SASL connections, whose first messages have been exchanged.
    fn finish_handshakes(&mut self, registry: &Registry, now_ms: u64) {
        let Some(handshakes) = &mut self.handshakes else { return };
        for FinishedHandshake { dialled, address, outcome } in
            handshakes.take_finished(registry, now_ms)
        {
            match (outcome, dialled) {
                (Ok(ready), _) => self.finished(registry, dialled, ready, now_ms),
                (Err(HandshakeFailure { reason, is_auth_refused, .. }), Some(to)) => {
                    self.warn_unreachable(to, address, &reason, now_ms);
                    match self.remotes.get_mut(&to).filter(|_| is_auth_refused) {
                        Some(remote) => remote.back_off(MIN_AUTH_BACKOFF_MS, now_ms),
                        None => self.schedule_redial(to, now_ms),
                    }
                }
                (Err(HandshakeFailure { reason, is_silent: true, .. }), None) => {
                    debug!("Connection from {address} closed: {reason}")
                }
                (Err(HandshakeFailure { reason, .. }), None) => {
                    warn!("Closed election connection from {address}: {reason}")
                }
            }
        }
    }

    fn finished(
        &mut self,
        registry: &Registry,
        dialled: Option<Sid>,
        ready: Established,
        now_ms: u64,
    ) {
        let Established { connection, initial_message, received } = ready;
        let (token, deadline_ms) =
            (connection.token, now_ms.saturating_add(self.initial_message_timeout_ms));
        let stage = dialled.map_or(Stage::Unidentified { deadline_ms }, |to| Stage::Introducing {
            to,
            deadline_ms,
        });
        self.links.insert(token, Link { input: received, ..Link::new(connection, stage) });
        match (dialled, initial_message) {
            (Some(to), _) if to > self.me => return self.introduced(registry, token, to, now_ms),
            (Some(to), _) => self.keep(registry, token, to, now_ms),
            (None, Some(initial_message)) => {
                self.identified(registry, token, initial_message, now_ms)
            }
            (None, None) => {
                unreachable!("a connection to the election port begins with an opening")
            }
        }
        if let Err(reason) = self.parse(registry, token, now_ms) {
            self.close(registry, token, &reason, now_ms);
        }
    }

    /// Drops the oldest connections without an initial message, so that a new one makes at most
    /// `max`.
    fn limit_unidentified(&mut self, registry: &Registry, max: usize) {
        // Tokens are handed out in ascending order.
        let unidentified: Vec<(Token, SocketAddr)> = self
            .links
            .iter()
            .filter(|(_, link)| matches!(link.stage, Stage::Unidentified { .. }))
            .map(|(token, link)| (*token, link.connection.address))
            .collect();
        for (token, address) in &unidentified[..(unidentified.len() + 1).saturating_sub(max)] {
            warn_evicted(*address);
            self.drop_link(registry, *token);
        }
    }

    /// Decides by the number in its initial message whether an accepted connection is kept.
    fn identified(
        &mut self,
        registry: &Registry,
        token: Token,
        initial_message: InitialMessage,
        now_ms: u64,
    ) {
        let InitialMessage { mut sid, addresses } = initial_message;
        if sid == ANONYMOUS_SID {
            sid = Sid(self.next_anonymous);
            self.next_anonymous = self.next_anonymous.checked_sub(1).unwrap_or(-1);
            info!("Assigned id {sid} to an observer without a server id");
        }
        if sid == self.me {
            let from = self
                .links
                .get(&token)
                .map_or_else(String::new, |link| format!(" from {}", link.connection.address));
            warn!(
                "A server with this server's id {sid} has connected{from}: correct the \
                 configuration or the myid file of one of the two"
            );
            self.drop_link(registry, token);
        } else if sid > self.me {
            self.keep(registry, token, sid, now_ms);
        } else {
            // We have the higher id and connect back. The other side no longer uses an earlier
            // connection.
            self.drop_link(registry, token);
            let remote = self.remote(registry, sid);
            remote.announced = addresses;
            if let Some(earlier) = remote.link.take() {
                self.drop_link(registry, earlier);
                self.changed.insert(sid);
            }
            self.dial(registry, sid, now_ms);
        }
    }

    fn read(&mut self, registry: &Registry, token: Token, now_ms: u64) {
        self.read_until(registry, token, ReadUntil::WouldBlock, now_ms);
    }

    fn read_until(&mut self, registry: &Registry, token: Token, until: ReadUntil, now_ms: u64) {
        for _ in 0..READS_PER_TURN {
            let Some(link) = self.links.get_mut(&token) else { return };
            match link.connection.stream.read(&mut self.scratch) {
                Ok(0) => {
                    return self.close(registry, token, "connection closed by peer", now_ms);
                }
                Ok(count) => {
                    let is_emptied = count < self.scratch.len()
                        && link.connection.stream.is_emptied_by_short_read();
                    link.input.extend_from_slice(&self.scratch[..count]);
                    if let Err(reason) = self.parse(registry, token, now_ms) {
                        return self.close(registry, token, &reason, now_ms);
                    }
                    if is_emptied && until == ReadUntil::ShortRead {
                        return;
                    }
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => return,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return self.close(registry, token, &error.to_string(), now_ms),
            }
        }
        self.unfinished.insert(token);
    }

    /// Takes the opening and the complete notifications out of the input.
    fn parse(&mut self, registry: &Registry, token: Token, now_ms: u64) -> Result<(), String> {
        let Some(link) = self.links.get_mut(&token) else { return Ok(()) };
        if let Stage::Unidentified { .. } = link.stage {
            debug_assert!(link.input.len() <= 20 + MAX_ADDRESS_BYTES + SCRATCH_BYTES);
            tls_probe::reject_tls(&link.input)?;
            let initial_message =
                InitialMessage::decode(&link.input).map_err(|error| error.to_string())?;
            let Some((initial_message, length)) = initial_message else { return Ok(()) };
            link.input.drain(..length);
            self.identified(registry, token, initial_message, now_ms);
        }
        let Some(link) = self.links.get_mut(&token) else { return Ok(()) };
        let Stage::Open { peer } = link.stage else {
            // The other side has nothing to send while it gets our initial message.
            link.input.clear();
            return Ok(());
        };
        let mut rest = &link.input[..];
        let mut is_unversioned = false;
        while let Some((head, body)) = rest.split_first_chunk::<4>() {
            let announced = i32::from_be_bytes(*head);
            let length = usize::try_from(announced)
                .ok()
                .filter(|length| (1..=MAX_MESSAGE_BYTES).contains(length));
            let length = length.ok_or_else(|| format!("invalid message length {announced}"))?;
            let Some((message, remainder)) = body.split_at_checked(length) else { break };
            rest = remainder;
            if let Some(heartbeat) = LeaseMessage::decode(message) {
                self.heartbeats.push((peer, heartbeat));
                continue;
            }
            if let Some(frame) = rpc_frame::RpcFrame::decode(message) {
                self.rpc_frames.push((peer, frame));
                continue;
            }
            is_unversioned |= oxkeeper_zab::Notification::is_unversioned(message);
            if self.received.len() >= MAX_RECEIVED {
                self.received.pop_front();
            }
            self.received.push_back((peer, Bytes::copy_from_slice(message)));
        }
        let consumed = link.input.len() - rest.len();
        link.input.drain(..consumed);
        if is_unversioned {
            link.restrict_to_votes(peer, self.is_compatible_with_3_4);
        }
        if link.input.is_empty() {
            link.input = Vec::new();
        }
        Ok(())
    }

    /// Sends the rest of the output, then the queued notification.
    fn flush(&mut self, registry: &Registry, token: Token, now_ms: u64) {
        loop {
            let Some(link) = self.links.get_mut(&token) else { return };
            match link.connection.stream.send(&mut link.output) {
                Ok(FlushOutcome::Done) => {}
                Ok(FlushOutcome::WouldBlock) => return,
                Err(error) => return self.close(registry, token, &error.to_string(), now_ms),
            }
            match link.stage {
                Stage::Introducing { to, .. } => {
                    return self.introduced(registry, token, to, now_ms);
                }
                Stage::Unidentified { .. } => return,
                Stage::Open { peer } => {
                    let Some(remote) = self.remotes.get_mut(&peer) else { return };
                    let Some(Notification { bytes, .. }) = remote.queued.take() else { return };
                    link.output.frame(|out| out.extend_from_slice(&bytes));
                    remote.last_sent = Some(Notification { bytes, at_ms: now_ms });
                }
            }
        }
    }

    /// Closes the connection over which a server with a higher id has got our initial message, and
    /// gives it time to connect back.
    fn introduced(&mut self, registry: &Registry, token: Token, to: Sid, now_ms: u64) {
        debug!("Sent the initial message to server {to}; it has the higher id and connects back");
        let round_trip_ms = self
            .links
            .get(&token)
            .and_then(|link| round_trip_time(link.connection.stream.socket()))
            .map_or(0, |time| time.as_millis() as u64);
        self.drop_link(registry, token);
        let is_secure = self.handshakes.is_some();
        if let Some(remote) = self.remotes.get_mut(&to).filter(|remote| remote.link.is_none()) {
            if is_secure {
                // We may have refused its authentication, and will do so again whenever we make it
                // connect back.
                return remote.back_off(SECURE_CONNECT_BACK_MS + 2 * round_trip_ms, now_ms);
            }
            remote.backoff_until_ms = now_ms + CONNECT_BACK_MS + 2 * round_trip_ms;
            remote.redial_at_ms = remote.queued.as_ref().map(|_| remote.backoff_until_ms);
        }
    }

    fn drop_link(&mut self, registry: &Registry, token: Token) {
        self.unfinished.remove(&token);
        if let Some(link) = self.links.remove(&token) {
            link.connection.close(registry);
        }
    }

    /// Closes a broken connection, and dials its server again if that still needs a notification.
    fn close(&mut self, registry: &Registry, token: Token, reason: &str, now_ms: u64) {
        let Some(link) = self.links.get(&token) else { return };
        let (address, stage) = (link.connection.address, link.stage);
        let is_silent = link.input.is_empty() || tls_probe::is_probe(&link.input);
        self.drop_link(registry, token);
        match stage {
            // Port scans and health checks.
            Stage::Unidentified { .. } if is_silent => {
                debug!("Connection from {address} closed: {reason}")
            }
            Stage::Unidentified { .. } => {
                warn!("Closed election connection from {address}: {reason}")
            }
            Stage::Introducing { to, .. } => {
                debug!("Cannot send the initial message to server {to} at {address}: {reason}");
                self.schedule_redial(to, now_ms);
            }
            Stage::Open { peer } => {
                info!("Connection broken for id {peer}, my id = {}: {reason}", self.me);
                let Some(remote) =
                    self.remotes.get_mut(&peer).filter(|remote| remote.link == Some(token))
                else {
                    return;
                };
                remote.link = None;
                self.changed.insert(peer);
                // The last notification may be lost.
                if remote.queued.is_none() {
                    remote.queued = remote.last_sent.clone();
                }
                // One lost keep-alive probe breaks a connection, and the next election needs it.
                if peer < self.me && self.members.contains_key(&peer) {
                    remote.redial_at_ms = Some(now_ms + MAX_REDIAL_MS);
                }
                self.schedule_redial(peer, now_ms);
            }
        }
    }
}

impl Remote {
    /// Limits the warnings that this server is unreachable. Probes dial a stopped server
    /// indefinitely, so the warning is repeated only while an election needs that server.
    fn allows_warning(&mut self, now_ms: u64) -> bool {
        let is_needed =
            self.queued.as_ref().is_some_and(|it| now_ms < it.at_ms + STALE_NOTIFICATION_MS);
        let is_due = |at_ms| is_needed && at_ms + UNREACHABLE_WARNING_INTERVAL_MS <= now_ms;
        let is_allowed = self.warned_at_ms.is_none_or(is_due);
        if is_allowed {
            self.warned_at_ms = Some(now_ms);
        }
        is_allowed
    }

    /// Schedules the next attempt with exponential backoff.
    fn back_off(&mut self, first_ms: u64, now_ms: u64) {
        let pause_ms = first_ms.saturating_mul(1 << self.refusals.min(16)).min(MAX_AUTH_BACKOFF_MS);
        self.refusals = self.refusals.saturating_add(1);
        self.backoff_until_ms = now_ms.saturating_add(pause_ms);
        self.redial_at_ms = self.queued.as_ref().map(|_| self.backoff_until_ms);
    }

    fn reset_backoff(&mut self) {
        (self.refusals, self.backoff_until_ms) = (0, 0);
    }
}

impl Link {
    fn new(connection: Connection, stage: Stage) -> Self {
        Self {
            connection,
            stage,
            input: Vec::new(),
            output: WriteBuffer::default(),
            accepts_only_votes: false,
            user_timeout: UserTimeout::default(),
        }
    }
}

impl Stage {
    fn deadline_ms(self) -> Option<u64> {
        match self {
            Stage::Introducing { deadline_ms, .. } | Stage::Unidentified { deadline_ms } => {
                Some(deadline_ms)
            }
            Stage::Open { .. } => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn remote_with_vote(queued_ms: u64) -> Remote {
        let queued = Notification { bytes: Bytes::new(), at_ms: queued_ms };
        Remote { queued: Some(queued), ..Remote::default() }
    }

    #[test]
    fn backoff_doubles_up_to_a_minute_until_it_is_reset() {
        let mut remote = remote_with_vote(0);
        for expected_ms in [10_000, 20_000, 40_000, 60_000, 60_000] {
            remote.back_off(10_000, 0);
            assert_eq!(remote.backoff_until_ms, expected_ms);
            assert_eq!(remote.redial_at_ms, Some(expected_ms));
        }

        remote.reset_backoff();
        remote.back_off(10_000, 5);
        assert_eq!(remote.backoff_until_ms, 10_005);
    }

    #[test]
    fn server_is_not_redialled_without_a_queued_notification() {
        let mut remote = Remote::default();
        remote.back_off(250, 0);
        assert_eq!(remote.redial_at_ms, None);
    }

    #[test]
    fn warning_is_repeated_only_while_an_election_needs_the_server() {
        let times_ms = [0, 9_999, 10_000, 119_999, 130_000];
        let mut needed = remote_with_vote(0);
        let warnings = times_ms.map(|now_ms| needed.allows_warning(now_ms));
        assert_eq!(warnings, [true, false, true, true, false]);

        let mut only_probed = Remote::default();
        let warnings = times_ms.map(|now_ms| only_probed.allows_warning(now_ms));
        assert_eq!(warnings, [true, false, false, false, false]);
    }
}
