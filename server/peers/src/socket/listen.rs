//! Listens for connections from other servers: resolves and binds this server's addresses, with
//! retries.

use super::connection::{Connection, SocketOptions, TokenAllocator};
use super::names::{self, LookupResult, Lookups};
use crate::timers::ACCEPT_PAUSE_MS;
use log::warn;
use oxkeeper_monitor::log_limiter::SharedLogLimiter;
use oxkeeper_net::mio::event::Source;
use oxkeeper_net::mio::{Interest, Registry, Token};
use oxkeeper_net::{DescriptorHeadroom, Listener};
use oxkeeper_zab::HostPort;
use std::io;
use std::net::SocketAddr;

#[derive(Clone, Copy, Debug)]
pub(crate) struct ListenOptions {
    /// Pause between attempts to bind.
    pub retry_ms: u64,
    /// Attempts to bind one address; 0: no limit.
    pub max_attempts: u32,
    /// If true, one bound address is enough: addresses that have failed are retried only while none
    /// is bound.
    pub allows_partial_bind: bool,
    /// The limit on accepted connections whose peer has not sent its server id, while file
    /// descriptors are plentiful. Beyond it, a new connection evicts the oldest. One loop iteration
    /// accepts only a quarter of this limit, so that a real server is read before a flood of
    /// connections can evict it.
    pub max_unidentified: usize,
    pub socket: SocketOptions,
}

/// The outcome of an attempt to listen on an address.
pub(crate) enum ListenEvent {
    Bound { address: HostPort, bound_to: SocketAddr },
    Failed { address: HostPort, error: io::Error },
}

/// Returns the advice to append to a bind error if a member's own address is not local, which is
/// typical of a cloned host. Empty for other errors.
pub fn my_id_advice(error: &io::Error, my_id: oxkeeper_zab::Sid) -> String {
    if error.kind() != io::ErrorKind::AddrNotAvailable {
        return String::new();
    }
    format!(
        "; myid is {my_id}, but the address in server.{my_id} is not assigned to this machine. \
         Correct myid or that line; behind NAT, set quorumListenOnAllIPs=true"
    )
}

/// Warns that an unidentified connection was evicted by a new one.
pub(crate) fn warn_evicted(address: SocketAddr) {
    static REPLACED: SharedLogLimiter = SharedLogLimiter::new();
    if let Some(suppressed) = REPLACED.allow() {
        warn!(
            "Too many unidentified connections; closed the one from {address}. Let only members \
             reach the quorum and election ports{suppressed}"
        );
    }
}

fn warn_not_accepted(address: &HostPort, error: &io::Error) {
    static NOT_ACCEPTED: SharedLogLimiter = SharedLogLimiter::new();
    if let Some(suppressed) = NOT_ACCEPTED.allow() {
        warn!("A connection to {address} cannot be accepted: {error}{suppressed}");
    }
}

/// The addresses on which one port is open.
pub(crate) struct Listeners {
    options: ListenOptions,
    tokens: TokenAllocator,
    ports: Vec<Port>,
    /// Incremented whenever the addresses change, so that lookup results for earlier addresses can
    /// be ignored.
    generation: u64,
    /// By generation and index in `ports`.
    lookups: Lookups<(u64, usize)>,
    events: Vec<ListenEvent>,
}

struct Port {
    address: HostPort,
    state: PortState,
    failures: u32,
}

enum PortState {
    /// To be bound at this time.
    Closed {
        bind_at_ms: u64,
    },
    LookingUp,
    /// Bound; with the time of the next accept, if connections may be waiting.
    Open {
        listener: Listener,
        token: Token,
        accept_at_ms: Option<u64>,
    },
    GivenUp,
}

impl Listeners {
    pub(crate) fn new(options: ListenOptions, tokens: TokenAllocator) -> Self {
        Self {
            options,
            tokens,
            ports: Vec::new(),
            generation: 0,
            lookups: Lookups::new(),
            events: Vec::new(),
        }
    }

    /// Replaces the addresses. The next [`Self::tick`] binds them.
    pub(crate) fn open(&mut self, registry: &Registry, addresses: Vec<HostPort>) {
        self.close(registry);
        let port =
            |address| Port { address, state: PortState::Closed { bind_at_ms: 0 }, failures: 0 };
        self.ports = addresses.into_iter().map(port).collect();
    }

    pub(crate) fn close(&mut self, registry: &Registry) {
        self.generation += 1;
        for port in self.ports.drain(..) {
            if let PortState::Open { mut listener, .. } = port.state {
                let _ = listener.deregister(registry);
            }
        }
    }

    pub(crate) fn take_events(&mut self) -> Vec<ListenEvent> {
        std::mem::take(&mut self.events)
    }

    /// Returns whether every address has failed as often as the options allow.
    pub(crate) fn has_given_up(&self) -> bool {
        !self.ports.is_empty()
            && self.ports.iter().all(|port| matches!(port.state, PortState::GivenUp))
    }

    /// Returns the addresses as configured.
    pub(crate) fn configured(&self) -> impl Iterator<Item = &HostPort> {
        self.ports.iter().map(|port| &port.address)
    }

    /// Returns the addresses that are bound, with their real ports.
    pub(crate) fn bound(&self) -> impl Iterator<Item = SocketAddr> + '_ {
        self.ports.iter().filter_map(|port| match &port.state {
            PortState::Open { listener, .. } => listener.local_address().ok(),
            _ => None,
        })
    }

    /// Returns when [`Self::tick`] or [`Self::accept`] has something to do.
    pub(crate) fn next_timer_ms(&self) -> Option<u64> {
        let ports = self.ports.iter().filter_map(|port| match port.state {
            PortState::Closed { bind_at_ms } => self.may_bind(port).then_some(bind_at_ms),
            PortState::Open { accept_at_ms, .. } => accept_at_ms,
            PortState::LookingUp | PortState::GivenUp => None,
        });
        ports.chain(self.lookups.next_timer_ms()).min()
    }

    /// Records that connections are waiting. Returns false if the token is not one of a listener.
    pub(crate) fn on_event(&mut self, token: Token) -> bool {
        for port in &mut self.ports {
            if let PortState::Open { token: own, accept_at_ms, .. } = &mut port.state
                && *own == token
            {
                *accept_at_ms = Some(0);
                return true;
            }
        }
        false
    }

    /// Binds the addresses that are due.
    pub(crate) fn tick(&mut self, registry: &Registry, now_ms: u64) {
        for LookupResult { key: (generation, index), found, is_late } in
            self.lookups.take_results(now_ms)
        {
            if generation == self.generation && !is_late {
                self.bind(registry, index, found, now_ms);
            }
        }

        for index in 0..self.ports.len() {
            let port = &self.ports[index];
            let is_due =
                matches!(port.state, PortState::Closed { bind_at_ms } if bind_at_ms <= now_ms);
            if !is_due || !self.may_bind(port) {
                continue;
            }

            // A server that has just been elected must not wait for a name server. If the known
            // address is an old one, binding fails, and the next attempt looks the name up.
            let last_known = || names::last_known(&port.address).filter(|_| port.failures == 0);
            let literal = names::parse_ip_literal(&port.address).map(|address| vec![address]);
            match literal.or_else(last_known) {
                Some(found) => self.bind(registry, index, Ok(found), now_ms),
                None => {
                    self.lookups.begin((self.generation, index), port.address.clone(), now_ms);
                    self.ports[index].state = PortState::LookingUp;
                }
            }
        }
    }

    /// Accepts waiting connections, each with the descriptor headroom at its arrival.
    pub(crate) fn accept(
        &mut self,
        registry: &Registry,
        now_ms: u64,
    ) -> Vec<(Connection, DescriptorHeadroom)> {
        let mut accepted = Vec::new();
        let mut count = 0;
        let mut max_count = usize::MAX;
        for port in &mut self.ports {
            let PortState::Open { listener, accept_at_ms, .. } = &mut port.state else { continue };
            if accept_at_ms.take_if(|at_ms| *at_ms <= now_ms).is_none() {
                continue;
            }

            *accept_at_ms = loop {
                if count >= max_count {
                    break Some(now_ms);
                }
                let (stream, address) = match listener.accept() {
                    Ok(Some(connection)) => connection,
                    Ok(None) => break None,
                    Err(error) => {
                        warn_not_accepted(&port.address, &error);
                        break Some(now_ms + ACCEPT_PAUSE_MS);
                    }
                };

                let headroom = DescriptorHeadroom::at(&stream);
                count += 1;
                max_count =
                    max_count.min(headroom.max_unidentified(self.options.max_unidentified) / 4);

                let token = self.tokens.next();
                match Connection::register(
                    registry,
                    stream.into(),
                    address,
                    token,
                    self.options.socket,
                ) {
                    Ok(connection) => accepted.push((connection, headroom)),
                    Err(error) => warn!("Cannot set up the connection from {address}: {error}"),
                }
            };
        }
        accepted
    }

    /// Returns whether to try to bind an address. With `allows_partial_bind`, one that has failed
    /// is retried only while no other address is bound.
    fn may_bind(&self, port: &Port) -> bool {
        port.failures == 0 || !self.options.allows_partial_bind || self.bound().next().is_none()
    }

    fn bind(
        &mut self,
        registry: &Registry,
        index: usize,
        found: io::Result<Vec<SocketAddr>>,
        now_ms: u64,
    ) {
        let port = &mut self.ports[index];
        let token = self.tokens.next();
        let bound = found.and_then(|found| {
            let address = oxkeeper_net::listen_address(&found)
                .ok_or_else(|| io::Error::from(io::ErrorKind::NotFound))?;
            // A backlog of -1 selects the default.
            let mut listener = Listener::bind(address, -1)?;
            listener.register(registry, token, Interest::READABLE)?;
            Ok((listener, address))
        });

        let address = port.address.clone();
        match bound {
            Ok((listener, bound_to)) => {
                port.state = PortState::Open { listener, token, accept_at_ms: None };
                self.events.push(ListenEvent::Bound { address, bound_to });
            }
            Err(error) => {
                port.failures += 1;
                let is_last =
                    self.options.max_attempts > 0 && port.failures >= self.options.max_attempts;
                port.state = if is_last {
                    PortState::GivenUp
                } else {
                    PortState::Closed { bind_at_ms: now_ms + self.options.retry_ms }
                };
                self.events.push(ListenEvent::Failed { address, error });
            }
        }
    }
}
