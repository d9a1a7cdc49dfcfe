//! Runs each TLS and SASL handshake on its own thread, because the peer or the KDC may be slow.
//!
//! At most [`MAX_ACCEPTED`] incoming handshakes run at once, and the rest are queued. While any
//! are queued, a handshake that exceeds [`SLOW_HANDSHAKE_MS`] is aborted, so that idle connections
//! cannot block others. The connection limits shrink when file descriptors are scarce.

use super::security::LinkSecurity;
use super::stages::{CancelHandle, Established, Handshake, HandshakeFailure, Preamble};
use crate::socket::connection::Connection;
use crate::socket::dial::OutboundConnection;
use crate::socket::listen::warn_evicted;
use crate::timers::{HANDSHAKE_GRACE_MS, MIN_HANDSHAKE_TIMEOUT_MS, SLOW_HANDSHAKE_MS};
use oxkeeper_config::ensemble::EnsembleConfig;
use oxkeeper_net::mio::Registry;
use oxkeeper_net::{DescriptorHeadroom, Queue, Wakeup, peek};
use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// The limit on running handshakes of accepted connections.
const MAX_ACCEPTED: usize = 128;
/// The limit on accepted connections that wait for a thread. A new one replaces the oldest one that
/// has sent nothing.
const MAX_WAITING: usize = 1024;
/// The file descriptors that a running handshake uses: its socket, a poll and a waker.
const DESCRIPTORS_PER_HANDSHAKE: usize = 3;
/// The limit on running handshakes of outgoing connections. It includes cancelled ones, since a KDC
/// may block their threads for minutes.
const MAX_DIALLED: usize = 128;

/// The port of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Port {
    /// Its connections begin with an initial message.
    Election,
    Quorum,
}

/// A handshake that has ended.
pub(crate) struct FinishedHandshake<K> {
    /// The server that we have dialled; `None` if the connection was accepted.
    pub dialled: Option<K>,
    pub address: SocketAddr,
    pub outcome: Result<Established, HandshakeFailure>,
}

/// The TLS and SASL handshakes of one port. `K` is the caller's id for a server that it dials.
pub(crate) struct Handshakes<K> {
    security: Arc<LinkSecurity>,
    port: Port,
    timeout_ms: u64,
    /// The hosts of all members, which may authenticate.
    hosts: Arc<[String]>,
    reports: Arc<Queue<Report<K>>>,
    /// The handshakes that have a thread, keyed by serial number, so that the oldest comes first.
    running: BTreeMap<u64, Running<K>>,
    /// Accepted connections that wait for a thread, oldest first.
    waiting: VecDeque<Connection>,
    /// [`MAX_ACCEPTED`], or fewer if descriptors were scarce at the last accept.
    max_accepted: usize,
    /// Handshakes that could not start.
    refused: Vec<FinishedHandshake<K>>,
    next_number: u64,
}

/// What a handshake thread sends back.
struct Report<K> {
    number: u64,
    finished: FinishedHandshake<K>,
}

struct Running<K> {
    dialled: Option<K>,
    address: SocketAddr,
    start_ms: u64,
    /// `None` once it is cancelled. Its thread may still run, but the outcome is ignored.
    cancel_handle: Option<Arc<CancelHandle>>,
}

impl<K> Running<K> {
    fn is_active_dial(&self) -> bool {
        self.dialled.is_some() && self.cancel_handle.is_some()
    }

    fn is_active_accept(&self) -> bool {
        self.dialled.is_none() && self.cancel_handle.is_some()
    }

    fn cancel(&mut self) {
        if let Some(handle) = self.cancel_handle.take() {
            handle.cancel();
        }
    }
}

/// This server's side of a handshake.
enum Work {
    Dial { host: String, preamble: Preamble },
    Accept { hosts: Arc<[String]>, port: Port },
}

impl<K: Copy + PartialEq + Send + 'static> Handshakes<K> {
    /// `wakeup` is that of the thread that calls [`Self::take_finished`].
    pub(crate) fn new(
        security: Arc<LinkSecurity>,
        port: Port,
        timeout_ms: u64,
        wakeup: Arc<Wakeup>,
    ) -> Self {
        Self {
            security,
            port,
            timeout_ms: timeout_ms.max(MIN_HANDSHAKE_TIMEOUT_MS),
            hosts: Arc::default(),
            // The number of handshakes bounds it.
            reports: Queue::new(usize::MAX, wakeup),
            running: BTreeMap::new(),
            waiting: VecDeque::new(),
            max_accepted: MAX_ACCEPTED,
            refused: Vec::new(),
            next_number: 0,
        }
    }

    /// Replaces the hosts of the members.
    pub(crate) fn set_hosts(&mut self, hosts: Vec<String>) {
        self.hosts = hosts.into();
    }

    /// Like [`Self::set_hosts`], and also prepares the authentication to the members.
    pub(crate) fn set_members(&mut self, ensemble: &EnsembleConfig) {
        self.set_hosts(ensemble.hosts());
        if let Some(sasl) = &self.security.sasl {
            sasl.set_members(ensemble);
        }
    }

    pub(crate) fn needs_outbound_handshake(&self) -> bool {
        self.security.needs_outbound_handshake()
    }

    pub(crate) fn is_dialling(&self, to: K) -> bool {
        self.running.values().any(|running| running.is_active_dial() && running.dialled == Some(to))
    }

    /// Whether [`Self::take_finished`] has something to return.
    pub(crate) fn has_finished(&self) -> bool {
        !self.refused.is_empty() || !self.reports.is_empty()
    }

    /// Returns when [`Self::take_finished`] has something to do without a report.
    pub(crate) fn next_timer_ms(&self) -> Option<u64> {
        if !self.refused.is_empty() {
            return Some(0);
        }

        let dials = self.running.values().filter(|running| running.is_active_dial());
        let deadlines = dials.map(|running| self.deadline_ms(running));
        let oldest = self.oldest_accepted().filter(|_| !self.waiting.is_empty());
        deadlines.chain(oldest.map(|(_, start_ms)| start_ms + SLOW_HANDSHAKE_MS)).min()
    }

    /// Begins the handshake of a connection that we have made.
    pub(crate) fn dial(
        &mut self,
        registry: &Registry,
        dialled: OutboundConnection<K>,
        preamble: Preamble,
        now_ms: u64,
    ) {
        let OutboundConnection { to, host, connection } = dialled;
        let dial_count = self.running.values().filter(|running| running.dialled.is_some()).count();
        if dial_count >= MAX_DIALLED {
            let reason =
                "too many handshakes in progress; check that the KDC is reachable".to_owned();
            return self.refuse(Some(to), connection.address, reason);
        }

        let connection = connection.suspend(registry);
        self.begin(Some(to), connection, Work::Dial { host, preamble }, now_ms);
    }

    /// Begins the handshake of a connection that we have accepted, or lets it wait for a thread.
    pub(crate) fn accept(
        &mut self,
        registry: &Registry,
        connection: Connection,
        headroom: DescriptorHeadroom,
        now_ms: u64,
    ) {
        let descriptors =
            headroom.max_unidentified(MAX_ACCEPTED * DESCRIPTORS_PER_HANDSHAKE + MAX_WAITING);
        // Divide the available descriptors so that each running handshake leaves at least one more
        // for a waiting connection.
        self.max_accepted = (descriptors / (DESCRIPTORS_PER_HANDSHAKE + 1)).clamp(1, MAX_ACCEPTED);
        // Allow at least two waiting connections. With only one, a new connection that sends
        // nothing would evict a server that has already sent data.
        let max_waiting =
            descriptors.saturating_sub(self.max_accepted * DESCRIPTORS_PER_HANDSHAKE).max(2);

        while self.waiting.len() >= max_waiting {
            let silent = self.waiting.iter().position(|waiting| !has_received_data(waiting));
            if let Some(replaced) = self.waiting.remove(silent.unwrap_or(0)) {
                warn_evicted(replaced.address);
            }
        }

        self.waiting.push_back(connection.suspend(registry));
        self.start_waiting(now_ms);
    }

    /// Cancels the handshake with a server that we have dialled, without a report.
    pub(crate) fn cancel(&mut self, to: K) {
        for running in self.running.values_mut().filter(|running| running.dialled == Some(to)) {
            running.cancel();
        }
    }

    /// Returns the handshakes that have ended. Their connections are registered again.
    pub(crate) fn take_finished(
        &mut self,
        registry: &Registry,
        now_ms: u64,
    ) -> Vec<FinishedHandshake<K>> {
        let mut reports = Vec::new();
        self.reports.take(&mut reports);

        let mut completed = std::mem::take(&mut self.refused);
        for Report { number, mut finished } in reports {
            let Some(Running { cancel_handle: Some(_), .. }) = self.running.remove(&number) else {
                continue;
            };
            if let Ok(established) = &mut finished.outcome
                && let Err(error) = established.connection.resume(registry)
            {
                finished.outcome = Err(HandshakeFailure::new(error.to_string()));
            }
            completed.push(finished);
        }

        self.abort_expired(now_ms, &mut completed);
        self.start_waiting(now_ms);
        completed
    }

    /// Reports handshakes that hang in a call that cannot be cancelled, such as one to a KDC.
    fn abort_expired(&mut self, now_ms: u64, completed: &mut Vec<FinishedHandshake<K>>) {
        let expired: Vec<u64> = self
            .running
            .iter()
            .filter(|(_, running)| running.is_active_dial() && self.deadline_ms(running) <= now_ms)
            .map(|(number, _)| *number)
            .collect();

        for number in expired {
            let Some(running) = self.running.get_mut(&number) else { continue };
            running.cancel();
            let reason = "authentication timed out; check that the KDC is reachable".to_owned();
            completed.push(FinishedHandshake {
                dialled: running.dialled,
                address: running.address,
                outcome: Err(HandshakeFailure::new(reason)),
            });
        }
    }

    fn deadline_ms(&self, running: &Running<K>) -> u64 {
        running.start_ms.saturating_add(self.timeout_ms + HANDSHAKE_GRACE_MS)
    }

    /// Returns the number and start time of the oldest handshake of an accepted connection.
    fn oldest_accepted(&self) -> Option<(u64, u64)> {
        let (number, running) = self.running.iter().find(|(_, it)| it.is_active_accept())?;
        Some((*number, running.start_ms))
    }

    /// Starts handshakes for the queued connections, and aborts slow ones to make room.
    fn start_waiting(&mut self, now_ms: u64) {
        while !self.waiting.is_empty() {
            let accept_count = self.running.values().filter(|it| it.is_active_accept()).count();
            if accept_count >= self.max_accepted
                && let Some((oldest, start_ms)) = self.oldest_accepted()
            {
                if start_ms + SLOW_HANDSHAKE_MS > now_ms {
                    return;
                }
                if let Some(running) = self.running.get_mut(&oldest) {
                    running.cancel();
                }
                continue;
            }

            // Connections that have sent something go first. If only one is waiting, it is started
            // without peeking. Peeking would consume a pending TCP reset, and the handshake needs
            // to see that reset to recognise a reachability probe.
            let is_next = |connection| self.waiting.len() == 1 || has_received_data(connection);
            let next = self.waiting.iter().position(is_next).unwrap_or(0);
            let Some(connection) = self.waiting.remove(next) else { return };
            let work = Work::Accept { hosts: self.hosts.clone(), port: self.port };
            self.begin(None, connection, work, now_ms);
        }
    }

    fn begin(&mut self, dialled: Option<K>, connection: Connection, work: Work, now_ms: u64) {
        let address = connection.address;
        let handshake = match Handshake::new(connection, Duration::from_millis(self.timeout_ms)) {
            Ok(handshake) => handshake,
            Err(error) => return self.refuse(dialled, address, error.to_string()),
        };
        let cancel_handle = Some(handshake.cancel_handle());

        let number = self.next_number;
        let security = self.security.clone();
        let reports = self.reports.clone();
        let run = move || {
            let outcome = match work {
                Work::Dial { host, preamble } => handshake.dial(&security, &host, preamble),
                Work::Accept { hosts, port } => {
                    handshake.accept(&security, &hosts, port == Port::Election)
                }
            };
            let finished = FinishedHandshake { dialled, address, outcome };
            let _ = reports.push(Report { number, finished });
        };

        match std::thread::Builder::new().name("QuorumConnectionThread".to_owned()).spawn(run) {
            Ok(_) => {
                self.next_number += 1;
                self.running
                    .insert(number, Running { dialled, address, start_ms: now_ms, cancel_handle });
            }
            Err(error) => {
                self.refuse(dialled, address, format!("cannot start a handshake thread: {error}"))
            }
        }
    }

    /// Reports a handshake that could not start.
    fn refuse(&mut self, dialled: Option<K>, address: SocketAddr, reason: String) {
        self.refused.push(FinishedHandshake {
            dialled,
            address,
            outcome: Err(HandshakeFailure::new(reason)),
        });
    }
}

/// Returns whether the peer has sent anything. A server does so at once, and a leaked connection or
/// a port scan does not.
fn has_received_data(connection: &Connection) -> bool {
    peek(connection.stream.socket(), &mut [0]) == Some(1)
}
