//! Manages the election connections, like ZooKeeper's `QuorumCnxManager`: one per pair of servers,
//! opened by the one with the higher id.
//!
//! A server with something to send connects and sends an initial message with its id. If the other
//! side has the higher id, it closes the connection and connects back. Only the newest notification
//! for a server is queued, and the last one is resent on a new connection.
//!
//! `oxkeeper_zab::Election` interprets the notifications, and `oxkeeper_zab::Leases` the
//! heartbeats. Nothing here blocks. Anyone can connect to this port, so a protocol violation closes
//! only that connection, and the limits below bound memory use.
//!
//! A *link* is one connection. A *remote* is what this server remembers about another server across
//! connections. To *dial* is to open an outgoing connection.

mod accepting;
mod dialling;
mod handshakes;
mod idle_dials;
mod messages;
mod old_peers;
mod remote;
pub(super) mod rpc_frame;
mod standing;
mod tcp_timers;

use super::claims::Claims;
use crate::handshake::security::LinkSecurity;
use crate::handshake::threads::{Handshakes, Port};
use crate::handshake::tls_probe;
use crate::socket::connection::{Connection, SocketOptions, TokenAllocator};
use crate::socket::dial::{DialOptions, DialStrategy, Dialer};
use crate::socket::listen::{ListenOptions, Listeners};
use crate::timers::{
    ELECTION_BIND_PAUSE_MS, ELECTION_NEXT_ADDRESS_MS, MAX_REDIAL_MS, MIN_USER_TIMEOUT_MS,
    ON_DEMAND_DIAL_MS,
};
use bytes::Bytes;
use log::{debug, info, warn};
use messages::ReadUntil;
use oxkeeper_config::ensemble::hosts_of;
use oxkeeper_config::{EnsembleConfig, Failure};
use oxkeeper_net::mio::event::Event;
use oxkeeper_net::mio::{Registry, Token};
use oxkeeper_net::{Wakeup, WriteBuffer};
use oxkeeper_zab::{Config, HostPort, InitialMessage, LeaseMessage, MAX_MESSAGE_BYTES, Sid};
use remote::{Notification, Remote};
pub(crate) use standing::Standing;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tcp_timers::{TcpTimers, UserTimeout};

/// The limit on accepted connections that have sent no initial message. A new one replaces the
/// oldest.
const MAX_UNIDENTIFIED: usize = 64;
/// The limit on connected servers that are not in the configuration: joining servers, and observers
/// without an id. A new one replaces the oldest.
const MAX_NON_MEMBERS: usize = 64;
const SCRATCH_BYTES: usize = 16 << 10;

/// A server's connection has been opened or closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LinkChange {
    pub peer: Sid,
    pub is_up: bool,
}

/// All connections of the election port.
pub struct ElectionLinks {
    me: Sid,
    /// `multiAddress.enabled`: the initial message lists all election addresses of this server.
    sends_all_addresses: bool,
    /// Whether other members may run ZooKeeper 3.4 (`oxkeeper.compatibleWith=3.4`).
    is_compatible_with_3_4: bool,
    /// `quorumListenOnAllIPs`.
    listens_on_all: bool,
    /// `electionPortBindRetry`, for the error message when binding has failed.
    bind_retries: u32,
    /// The duration within which a new connection must send or receive its initial message.
    initial_message_timeout_ms: u64,
    tcp_timers: TcpTimers,
    /// Holds this server's id and election addresses.
    initial_message: InitialMessage,
    /// The election addresses of the members.
    members: BTreeMap<Sid, Vec<HostPort>>,
    /// The other voters of the committed configuration.
    voters: Vec<Sid>,
    /// With `oxkeeper.autoReconfig`, the servers in zoo.cfg. They count as members here.
    listed: Option<Config>,
    /// The hosts of the members.
    hosts: Vec<String>,
    claims: Claims,
    remotes: BTreeMap<Sid, Remote>,
    links: BTreeMap<Token, Link>,
    dialer: Dialer<Sid>,
    standing: Standing,
    listeners: Listeners,
    /// `None`: connections use neither TLS nor SASL.
    handshakes: Option<Handshakes<Sid>>,
    /// Connections that reached the limit on reads in one loop iteration. They cause no new poll
    /// event, so the next tick reads them again.
    readable: BTreeSet<Token>,
    /// [`MAX_NON_MEMBERS`], or fewer if descriptors were scarce at the last accept.
    max_non_members: usize,
    /// The id to assign to the next observer that connects without a server id. It counts down from
    /// -1, as in ZooKeeper.
    next_anonymous: i64,
    /// The notifications that the peer thread has not taken yet, each with its sender.
    received: VecDeque<(Sid, Bytes)>,
    /// The heartbeats received in this iteration of the event loop, each with its sender. The limit
    /// on reads per iteration bounds their number.
    heartbeats: Vec<(Sid, LeaseMessage)>,
    /// The RPC frames of this iteration.
    rpc_frames: Vec<(Sid, rpc_frame::RpcFrame)>,
    /// Servers whose connection has been opened or closed.
    changed: BTreeSet<Sid>,
    /// Servers whose election port has refused a TCP connection (`ECONNREFUSED`) since
    /// [`Self::take_refusing_peers`] was last called.
    refusing: BTreeSet<Sid>,
    /// Set when the election port cannot be bound. The server must then exit.
    failure: Option<Failure>,
    scratch: Vec<u8>,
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

/// The stages of a connection after it has been made.
#[derive(Clone, Copy)]
enum Stage {
    /// Sending our initial message to a server with a higher id, after which it is closed.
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
    /// that is in use is retried until `electionPortBindRetry` is exhausted ([`Self::failure`]).
    pub fn open(ensemble: &EnsembleConfig, registry: &Registry) -> Self {
        let initial_message_timeout_ms = u64::from(ensemble.options.quorum_cnxn_timeout_ms);
        // Limit how long TCP retransmits, so that a connection to an unreachable host breaks before
        // it can delay the next election.
        let tcp_user_timeout =
            Some(Duration::from_millis(initial_message_timeout_ms.max(MIN_USER_TIMEOUT_MS)));
        let socket = SocketOptions {
            keep_alive: ensemble.options.tcp_keep_alive,
            caps_retransmit_backoff: ensemble.options.leader_silence_ms > 0,
            tcp_user_timeout,
        };
        let dial = DialOptions {
            strategy: DialStrategy::Parallel { limit_ms: ensemble.options.cnx_timeout_ms.into() },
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
            voters: Vec::new(),
            listed: ensemble.static_config.clone(),
            hosts: Vec::new(),
            claims: Claims::default(),
            remotes: BTreeMap::new(),
            links: BTreeMap::new(),
            dialer: Dialer::new(dial, TokenAllocator::in_range(0)),
            standing: Standing::default(),
            listeners: Listeners::new(listen, TokenAllocator::in_range(1)),
            handshakes: None,
            readable: BTreeSet::new(),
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

        self.claims.set_members(&self.members);
        self.voters = config.voters().filter(|sid| *sid != self.me).collect();
        self.hosts = hosts_of(config, next);
        if let Some(handshakes) = &mut self.handshakes {
            handshakes.set_hosts(self.hosts.clone());
        }

        let Some(own) =
            self.members.get(&self.me).filter(|own| **own != self.initial_message.addresses)
        else {
            return;
        };
        self.initial_message.addresses = own.clone();

        let mut addresses = own.clone();
        if self.listens_on_all {
            for address in &mut addresses {
                address.host = Ipv4Addr::UNSPECIFIED.to_string();
            }
            addresses.sort();
            addresses.dedup();
        }
        self.listeners.open(registry, addresses);
    }

    /// Records whether this server serves, which limits the addresses that it dials.
    pub(crate) fn set_standing(&mut self, standing: Standing) {
        self.standing = standing;
    }

    /// Returns the reason to stop the server: none of its election addresses could be bound.
    pub fn failure(&self) -> Option<&Failure> {
        self.failure.as_ref()
    }

    /// Returns the configured election addresses of a server.
    pub(crate) fn addresses(&self, sid: Sid) -> Vec<HostPort> {
        self.members.get(&sid).cloned().unwrap_or_default()
    }

    /// Returns which servers are refused because they claim a member's id.
    pub(crate) fn claims(&self) -> &Claims {
        &self.claims
    }

    /// Returns the bound addresses, with their real ports.
    pub fn listening(&self) -> impl Iterator<Item = SocketAddr> + '_ {
        self.listeners.bound()
    }

    /// Queues a notification, without its length prefix. It replaces one that is still unsent.
    pub fn send(&mut self, registry: &Registry, to: Sid, message: Bytes, now_ms: u64) {
        debug_assert!(message.len() <= MAX_MESSAGE_BYTES);
        if to == self.me {
            return;
        }

        let is_serving = self.standing.is_serving;
        let remote = self.remote(registry, to);
        // A serving member asks the voters before it abandons a silent leader, so a failover
        // depends on this dial.
        remote.is_dial_needed |= is_serving && remote.link.is_none();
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
    /// it. If there is no connection to the receiver, dials it at a limited rate.
    pub fn send_heartbeat(&mut self, registry: &Registry, heartbeat: &LeaseMessage, now_ms: u64) {
        let remote = self.remote(registry, heartbeat.to());
        let Some(token) = remote.link else {
            if now_ms >= remote.on_demand_dial_ms.max(remote.backoff_until_ms) {
                remote.on_demand_dial_ms = now_ms + ON_DEMAND_DIAL_MS;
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
    pub(crate) fn take_heartbeats(&mut self) -> Vec<(Sid, LeaseMessage)> {
        std::mem::take(&mut self.heartbeats)
    }

    /// Returns the servers that have refused a connection since the last call.
    pub(crate) fn take_refusing_peers(&mut self) -> BTreeSet<Sid> {
        std::mem::take(&mut self.refusing)
    }

    /// Whether there are notifications, changes or a failure to be taken.
    pub(crate) fn has_events(&self) -> bool {
        !self.received.is_empty() || !self.changed.is_empty() || self.failure.is_some()
    }

    /// Returns the notifications since the last call, in order for each server.
    pub fn take_received(&mut self) -> Vec<(Sid, Bytes)> {
        self.received.drain(..).collect()
    }

    /// Returns the servers whose connection was opened or closed since the last call, in their
    /// current state.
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
        if !self.readable.is_empty() {
            return Some(0);
        }

        let deadlines = self.links.values().filter_map(|link| link.stage.deadline_ms());
        let redials = self.remotes.values().filter_map(|remote| remote.redial_at_ms);
        let voters = self.voters.iter().filter_map(|sid| self.remotes.get(sid));
        let idle_dials = voters.filter_map(|remote| remote.idle_dials.next_timer_ms());
        let handshakes = self.handshakes.as_ref().and_then(Handshakes::next_timer_ms);
        deadlines
            .chain(redials)
            .chain(idle_dials)
            .chain(self.dialer.next_timer_ms())
            .chain(self.listeners.next_timer_ms())
            .chain(handshakes)
            .min()
    }

    /// Whether [`Self::tick`] has handshakes to finish.
    pub(crate) fn has_finished_handshakes(&self) -> bool {
        self.handshakes.as_ref().is_some_and(Handshakes::has_finished)
    }

    /// Handles the timers, finished lookups and finished handshakes.
    pub fn tick(&mut self, registry: &Registry, now_ms: u64) {
        let may_try_gone = |sid| self.standing.may_try_old_address(sid, self.remotes.get(&sid));
        self.dialer.tick(registry, now_ms, may_try_gone);
        self.handle_dial_events(registry, now_ms);
        for token in std::mem::take(&mut self.readable) {
            self.read(registry, token, now_ms);
        }

        self.listeners.tick(registry, now_ms);
        self.handle_listen_events();
        self.accept(registry, now_ms);
        self.finish_handshakes(registry, now_ms);

        let is_expired = |stage: Stage| stage.deadline_ms().is_some_and(|at_ms| at_ms <= now_ms);
        for token in self.tokens_where(is_expired) {
            self.close(registry, token, "timed out", now_ms);
        }
        self.redial_due(registry, now_ms);
        self.dial_disconnected_voters(registry, now_ms);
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

    /// Returns the entry of a server. A new one for a non-member may evict other non-members.
    fn remote(&mut self, registry: &Registry, sid: Sid) -> &mut Remote {
        if !self.remotes.contains_key(&sid) && !self.members.contains_key(&sid) {
            self.make_room_for_non_member(registry);
        }
        self.remotes.entry(sid).or_default()
    }

    fn make_room_for_non_member(&mut self, registry: &Registry) {
        let mut non_members: Vec<Sid> =
            self.remotes.keys().filter(|sid| !self.members.contains_key(sid)).copied().collect();

        // Evict first the servers that have already been sent a notification, starting with the one
        // that got it longest ago.
        non_members.sort_by_key(|sid| {
            self.remotes[sid].last_sent.as_ref().map_or(u64::MAX, |sent| sent.at_ms)
        });
        // Keep in the list only those that must go to make room for one new entry.
        non_members.truncate((non_members.len() + 1).saturating_sub(self.max_non_members));
        for sid in non_members {
            self.forget(registry, sid);
        }
    }

    /// Removes a server's entry with all its connections and connection attempts.
    fn forget(&mut self, registry: &Registry, sid: Sid) {
        if self.remotes.remove(&sid).is_none() {
            return;
        }

        self.changed.insert(sid);
        self.dialer.cancel(registry, sid);
        if let Some(handshakes) = &mut self.handshakes {
            handshakes.cancel(sid);
        }
        for token in self.tokens_where(|stage| stage.peer() == Some(sid)) {
            self.drop_link(registry, token);
        }
    }

    fn tokens_where(&self, matches: impl Fn(Stage) -> bool) -> Vec<Token> {
        self.links.iter().filter(|(_, link)| matches(link.stage)).map(|(token, _)| *token).collect()
    }

    /// Makes this the open connection with a server, and drops an earlier one.
    fn keep(&mut self, registry: &Registry, token: Token, sid: Sid, now_ms: u64) {
        let may_run_3_4_5 = self.is_compatible_with_3_4;
        let remote = self.remote(registry, sid);
        let earlier = remote.link.replace(token);
        remote.redial_at_ms = None;
        remote.warned_at_ms = None;
        remote.may_need_address = false;
        remote.is_dial_needed = false;
        remote.reset_backoff();

        remote.requeue_last_sent();
        // The peer may run ZooKeeper 3.4.5, so discard a notification that would mislead that
        // release.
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

    fn drop_link(&mut self, registry: &Registry, token: Token) {
        self.readable.remove(&token);
        if let Some(link) = self.links.remove(&token) {
            link.connection.close(registry);
        }
    }

    /// Closes a broken connection, and dials its server again if that still needs a notification.
    fn close(&mut self, registry: &Registry, token: Token, reason: &str, now_ms: u64) {
        let Some(link) = self.links.get(&token) else { return };
        let address = link.connection.address;
        let stage = link.stage;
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
                self.on_disconnected(peer, token, now_ms);
            }
        }
    }

    fn on_disconnected(&mut self, peer: Sid, token: Token, now_ms: u64) {
        let Some(remote) = self.remotes.get_mut(&peer).filter(|it| it.link == Some(token)) else {
            return;
        };
        remote.link = None;
        remote.requeue_last_sent();
        self.changed.insert(peer);
        self.claims.release(peer);

        // Reconnect to a member even if no notification is queued for it. One lost keep-alive probe
        // can break a connection, and the next election should find it open. Only the server with
        // the higher id does this, because it opens the connection that is kept.
        if peer < self.me && self.members.contains_key(&peer) {
            remote.redial_at_ms = Some(now_ms + MAX_REDIAL_MS);
        }
        self.schedule_redial(peer, now_ms);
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
    fn peer(self) -> Option<Sid> {
        match self {
            Stage::Introducing { to: peer, .. } | Stage::Open { peer } => Some(peer),
            Stage::Unidentified { .. } => None,
        }
    }

    fn deadline_ms(self) -> Option<u64> {
        match self {
            Stage::Introducing { deadline_ms, .. } | Stage::Unidentified { deadline_ms } => {
                Some(deadline_ms)
            }
            Stage::Open { .. } => None,
        }
    }
}
