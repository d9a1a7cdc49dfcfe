//! The listening socket of a client port. Accepts connections subject to `maxClientCnxns` and
//! `maxCnxns`, and rebinds when a reconfiguration changes this server's client address.

use crate::clients::connection::Accepted;
use crate::clients::deadlines::earlier;
use crate::clients::fd_reserve::{Arrival, FdReserve};
use crate::dispatch::secure_port::SecurePortFailure;
use crate::dispatch::services::Services;
use log::{debug, error, info, warn};
use oxkeeper_config::ServerConfig;
use oxkeeper_kernel::sockets::{limit_unsent, round_trip_time};
use oxkeeper_monitor::four_letter::JavaAddress;
use oxkeeper_monitor::health::UnservedPort;
use oxkeeper_monitor::metrics::{Counter, Recorder};
use oxkeeper_net::mio::event::Source;
use oxkeeper_net::mio::{Interest, Registry, Token};
use oxkeeper_net::{ConnectionLimits, Listener, Refusal};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// Limit on the unsent bytes in a socket's kernel buffer. The rest of a large reply stays in user
/// space, where all clients that read the same data share one copy.
const MAX_KERNEL_UNSENT_BYTES: u32 = 128 << 10;
/// [`MAX_KERNEL_UNSENT_BYTES`] applies only to clients whose round trip is at most this long. A
/// link with a higher latency stays saturated only if the kernel has enough data to send while the
/// reactor is busy.
const MAX_LOCAL_ROUND_TRIP: Duration = Duration::from_millis(2);
/// Pause before retrying an accept that failed for lack of descriptors. The retry needs a timer,
/// because the connection that is still in the backlog causes no new poll event.
const ACCEPT_PAUSE_MS: u64 = 100;
/// Pause between attempts to bind a new address.
const REBIND_PAUSE_MS: u64 = 1000;
/// Names the plaintext port in the health check `port-unserved`.
const PLAIN_PURPOSE: &str = "client";

pub struct ClientPort {
    /// `None` if the server does not have this port, or while it rebinds the same port number.
    listener: Option<Listener>,
    limits: Arc<ConnectionLimits>,
    /// Limits on connections that are still in their TLS handshake. Set only on the secure port.
    handshake_limits: Option<Arc<ConnectionLimits>>,
    /// When to call `accept` next; `None` if no connection is known to be waiting.
    accept_at_ms: Option<u64>,
    pending_rebind: Option<Rebind>,
    /// Accepts from `listener`, and refuses clients when file descriptors are scarce.
    reserve: FdReserve,
}

/// The result of one accept attempt.
pub(crate) enum AcceptOutcome {
    Connection(Accepted),
    /// A connection that was closed: a limit is reached, or its socket has failed.
    Refused,
    /// No connection can be accepted now.
    Nothing,
}

/// A pending move of the port to `address`, to be attempted at `at_ms`.
#[derive(Clone, Copy)]
struct Rebind {
    address: SocketAddr,
    at_ms: u64,
}

/// Logs and counts a connection that a limit has rejected.
pub(crate) fn record_refusal(refusal: Refusal, peer: SocketAddr, recorder: &Recorder) {
    match refusal {
        Refusal::PerAddress(count) => {
            warn!("Too many connections from /{} - max is {count}", peer.ip())
        }
        Refusal::Total(count) => {
            warn!(
                "Too many connections: {count} are open, the maxCnxns limit; closing the \
                 connection from /{}",
                peer.ip()
            )
        }
    }
    recorder.add(Counter::ConnectionRejected, 1);
}

/// Describes why a port of this server's `server.N` line cannot be bound.
pub fn bind_failure(address: SocketAddr, error: &io::Error) -> SecurePortFailure {
    let remedy = match error.kind() {
        ErrorKind::AddrInUse => "; stop the process that listens on this port, or change the line",
        ErrorKind::AddrNotAvailable => "; use an address that is assigned to this machine",
        ErrorKind::PermissionDenied => "; ports below 1024 require CAP_NET_BIND_SERVICE",
        _ => "",
    };
    let reason = format!("cannot bind to {address}: {error}{remedy}");
    SecurePortFailure { port: address.port(), reason }
}

/// Returns the connection limits for one port, in which 0 means unlimited.
pub fn connection_limits(config: &ServerConfig) -> Arc<ConnectionLimits> {
    let per_address = usize::try_from(config.clients.max_client_cnxns).unwrap_or(0);
    ConnectionLimits::new(per_address, config.clients.max_cnxns.map_or(0, |n| n as usize))
}

impl ClientPort {
    pub fn new(listener: Option<Listener>, limits: Arc<ConnectionLimits>) -> Self {
        Self {
            listener,
            limits,
            handshake_limits: None,
            accept_at_ms: None,
            pending_rebind: None,
            reserve: FdReserve::default(),
        }
    }

    /// Creates the secure client port. As in ZooKeeper, a connection counts towards the configured
    /// limits only after its handshake, so idle connections cannot lock out other clients with the
    /// same IP address. One address may have at most `handshakes` in progress.
    pub fn secure(
        listener: Option<Listener>,
        limits: Arc<ConnectionLimits>,
        handshakes: usize,
    ) -> Self {
        Self {
            handshake_limits: Some(ConnectionLimits::new(handshakes, 0)),
            ..Self::new(listener, limits)
        }
    }

    pub(crate) fn listener(&self) -> Option<&Listener> {
        self.listener.as_ref()
    }

    /// Changes how many connections may wait for `accept`.
    pub(crate) fn set_backlog(&self, backlog: i32) {
        if let Some(listener) = &self.listener {
            oxkeeper_net::set_backlog(listener, backlog);
        }
    }

    /// Registers the listener with the poll of its reactor.
    pub(crate) fn register(&mut self, registry: &Registry, token: Token) {
        if let Some(listener) = &mut self.listener {
            listener
                .register(registry, token, Interest::READABLE)
                .expect("a listener can be polled");
        }
    }

    /// Returns when [`Self::accept`] or [`Self::rebind_if_due`] has something to do.
    pub(crate) fn next_timer_ms(&self) -> Option<u64> {
        earlier(self.accept_at_ms, self.pending_rebind.map(|pending| pending.at_ms))
    }

    /// Records that connections may be waiting from this time on.
    pub(crate) fn schedule_accept(&mut self, at_ms: u64) {
        self.accept_at_ms = Some(at_ms);
    }

    /// Returns whether the time set by [`Self::schedule_accept`] has come, and clears it if so.
    pub(crate) fn is_accept_due(&mut self, now_ms: u64) -> bool {
        self.accept_at_ms.take_if(|at_ms| *at_ms <= now_ms).is_some()
    }

    /// Accepts the next connection if the limits allow it.
    pub(crate) fn accept(
        &mut self,
        services: &Services,
        recorder: &Recorder,
        now_ms: u64,
    ) -> AcceptOutcome {
        let Some(listener) = &self.listener else { return AcceptOutcome::Nothing };
        let accepts_commands = !self.is_secure();
        let (stream, peer) = match self.reserve.accept(listener, accepts_commands, now_ms) {
            Ok(Arrival::Connection(stream, peer)) => (stream, peer),
            Ok(Arrival::Refused) => {
                recorder.add(Counter::ConnectionRejected, 1);
                return AcceptOutcome::Refused;
            }
            Ok(Arrival::Nothing) => {
                self.accept_at_ms = self.reserve.next_poll_ms(now_ms);
                return AcceptOutcome::Nothing;
            }
            Err(error) => {
                warn!("Error accepting new connection: {error}");
                self.accept_at_ms = Some(now_ms + ACCEPT_PAUSE_MS);
                return AcceptOutcome::Nothing;
            }
        };

        // On the secure port, the configured limits are only checked here. The connection counts
        // towards the handshake limits until its handshake is complete.
        let admission = match &self.handshake_limits {
            None => self.limits.admit(peer.ip()),
            Some(limits) => self.limits.check(peer.ip()).and_then(|()| limits.admit(peer.ip())),
        };
        let admission = match admission {
            Ok(admission) => admission,
            Err(refusal) => {
                record_refusal(refusal, peer, recorder);
                services.health.refused_connections.record(&self.limits, peer.ip(), now_ms);
                stream.abort();
                return AcceptOutcome::Refused;
            }
        };

        let is_on_secure_port = self.is_secure();
        let limits_after_handshake = is_on_secure_port.then(|| self.limits.clone());
        if round_trip_time(&stream).is_some_and(|time| time <= MAX_LOCAL_ROUND_TRIP) {
            // The connection works without the limit, which some sandboxed kernels lack.
            let _ = limit_unsent(&stream, MAX_KERNEL_UNSENT_BYTES);
        }

        match stream.set_client_options(services.config.clients.client_tcp_keep_alive) {
            Ok(()) => AcceptOutcome::Connection(Accepted {
                stream,
                peer,
                admission,
                limits_after_handshake,
                is_on_secure_port,
                identities: Vec::new(),
            }),
            Err(error) => {
                debug!("Closing the connection from {}: {error}", JavaAddress(peer));
                AcceptOutcome::Refused
            }
        }
    }

    /// Schedules a move of the port to `address`, which [`Self::rebind_if_due`] performs.
    pub(crate) fn schedule_rebind(&mut self, address: SocketAddr, now_ms: u64) {
        self.pending_rebind = Some(Rebind { address, at_ms: now_ms });
    }

    pub(crate) fn cancel_rebind(&mut self) {
        self.pending_rebind = None;
    }

    /// Closes the listener, and clears any reported failure of this port. A later
    /// [`Self::schedule_rebind`] opens it again.
    pub(crate) fn close(&mut self, services: &Services) {
        if let Some(address) = self.address() {
            info!("Closing the client port {address}: it was removed from the server.N line");
        }
        self.listener = None;
        self.cancel_rebind();
        self.publish_address(services);

        if self.is_secure() {
            services.secure_port.set_failure(None);
        } else {
            services.health.ports.clear_unserved(PLAIN_PURPOSE);
        }
    }

    /// Rebinds to the pending address. Unlike in ZooKeeper, the old port stays open until that
    /// succeeds, unless both have the same number.
    pub(crate) fn rebind_if_due(
        &mut self,
        registry: &Registry,
        token: Token,
        services: &Services,
        now_ms: u64,
    ) {
        let Some(Rebind { address, .. }) =
            self.pending_rebind.take_if(|pending| pending.at_ms <= now_ms)
        else {
            return;
        };

        let outcome = self.rebind(address, registry, token, services);
        match &outcome {
            Ok(()) => self.accept_at_ms = Some(now_ms),
            Err(_) => {
                self.pending_rebind = Some(Rebind { address, at_ms: now_ms + REBIND_PAUSE_MS })
            }
        }

        self.publish_address(services);
        if self.is_secure() {
            let failure = outcome.err().map(|error| bind_failure(address, &error));
            services.secure_port.set_failure(failure);
        } else if let Err(error) = outcome {
            error!("Error reconfiguring client port to {address}: {error}");
            services.health.ports.record_unserved(UnservedPort {
                port: address.port(),
                purpose: PLAIN_PURPOSE,
                reason: bind_failure(address, &error).reason,
                remedy: "the server retries every second",
            });
        } else {
            services.health.ports.clear_unserved(PLAIN_PURPOSE);
        }
    }

    fn rebind(
        &mut self,
        address: SocketAddr,
        registry: &Registry,
        token: Token,
        services: &Services,
    ) -> io::Result<()> {
        if let Some(before) = self.address().filter(|before| before.port() == address.port()) {
            let are_wildcards = before.ip().is_unspecified() && address.ip().is_unspecified();
            if before == address || are_wildcards {
                return Ok(());
            }
            // The old listener would keep the new one from binding the same port.
            self.listener = None;
        }

        let backlog = services.config.clients.client_port_listen_backlog;
        let mut listener = Listener::bind(address, backlog)?;
        listener.register(registry, token, Interest::READABLE)?;
        self.listener = Some(listener);
        info!("binding to port {address}");
        Ok(())
    }

    fn publish_address(&self, services: &Services) {
        let address = self.address();
        if self.is_secure() {
            services.secure_port.set_address(address);
        } else {
            services.set_client_address(address);
        }
    }

    fn address(&self) -> Option<SocketAddr> {
        self.listener.as_ref()?.local_address().ok()
    }

    fn is_secure(&self) -> bool {
        self.handshake_limits.is_some()
    }
}
