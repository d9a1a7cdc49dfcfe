//! Runs each TLS and SASL handshake on its own thread, because the peer or the KDC may be slow.
//!
//! At most [`MAX_ACCEPTED`] incoming handshakes run at once, and the rest are queued. While any
//! are queued, a handshake that exceeds [`SLOW_HANDSHAKE_MS`] is aborted, so that idle connections
//! cannot block others. The connection limits shrink when file descriptors are scarce.

use super::security::LinkSecurity;
use super::stages::{CancelHandle, Established, Handshake, HandshakeFailure, Preamble};
use crate::peers::socket::connection::Connection;
use crate::peers::socket::dial::OutboundConnection;
use crate::peers::socket::listen::warn_evicted;
use crate::peers::timers::{HANDSHAKE_GRACE_MS, MIN_HANDSHAKE_TIMEOUT_MS, SLOW_HANDSHAKE_MS};
use oxkeeper_config::ensemble::EnsembleConfig;
use oxkeeper_net::mio::Registry;
use oxkeeper_net::{DescriptorHeadroom, Queue, Wakeup, peek};
use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// Accepted connections whose handshakes run.
const MAX_ACCEPTED: usize = 128;
/// Accepted connections that wait for a thread. A new one replaces the oldest silent one.
const MAX_WAITING: usize = 1024;
/// A handshake that runs has a socket, a poll and a waker.
const DESCRIPTORS_PER_HANDSHAKE: usize = 3;
/// Connections that we have made whose handshakes run, also those that nobody waits for any more: a
/// KDC may be silent for minutes.
const MAX_DIALLED: usize = 128;

/// The port of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Port {
    /// A server that connects says first who it is.
    Election,
    /// For learners.
    Learners,
}

/// A handshake that has ended.
pub struct FinishedHandshake<K> {
    /// The server that we have dialled; `None` if the connection was accepted.
    pub dialled: Option<K>,
    pub address: SocketAddr,
    pub outcome: Result<Established, HandshakeFailure>,
}

/// The handshakes of one port.
pub struct Handshakes<K> {
    security: Arc<LinkSecurity>,
    port: Port,
    timeout_ms: u64,
    /// The hosts of all members, which may authenticate.
    hosts: Arc<[String]>,
    reports: Arc<Queue<Report<K>>>,
    /// By number, the oldest first.
    running: BTreeMap<u64, Running<K>>,
    waiting: VecDeque<Connection>,
    /// [`MAX_ACCEPTED`], or fewer if descriptors were scarce at the last accept.
    max_accepted: usize,
    /// Handshakes that could not begin.
    refused: Vec<FinishedHandshake<K>>,
    next_number: u64,
}

/// The end of a handshake, by its number.
struct Report<K> {
    number: u64,
    finished: FinishedHandshake<K>,
}

struct Running<K> {
    dialled: Option<K>,
    address: SocketAddr,
    start_ms: u64,
    /// `None` once nobody waits for the outcome.
    stop: Option<Arc<CancelHandle>>,
}

/// What a thread does.
enum Work {
    Dial { host: String, greeting: Preamble },
    Accept { hosts: Arc<[String]>, port: Port },
}

impl<K: Copy + PartialEq + Send + 'static> Handshakes<K> {
    /// `wakeup` is that of the thread that calls [`Self::take_finished`].
    pub fn new(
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
            // As many reports as handshakes.
            reports: Queue::new(usize::MAX, wakeup),
            running: BTreeMap::new(),
            waiting: VecDeque::new(),
            max_accepted: MAX_ACCEPTED,
            refused: Vec::new(),
            next_number: 0,
        }
    }

    /// Replaces the hosts of the members.
    pub fn set_hosts(&mut self, hosts: Vec<String>) {
        self.hosts = hosts.into();
    }

    /// Like [`Self::set_hosts`], and also prepares the authentication to the members.
    pub fn set_members(&mut self, ensemble: &EnsembleConfig) {
        self.set_hosts(ensemble.hosts());
        if let Some(sasl) = &self.security.sasl {
            sasl.set_members(ensemble);
        }
    }

    pub fn needs_outbound_handshake(&self) -> bool {
        self.security.needs_outbound_handshake()
    }

    pub fn is_dialling(&self, to: K) -> bool {
        self.running.values().any(|running| running.dialled == Some(to) && running.stop.is_some())
    }

    /// Whether [`Self::take_finished`] has something to return.
    pub fn has_finished(&self) -> bool {
        !self.refused.is_empty() || !self.reports.is_empty()
    }

    /// Returns when [`Self::take_finished`] has something to do without a report.
    pub fn next_timer_ms(&self) -> Option<u64> {
        if !self.refused.is_empty() {
            return Some(0);
        }
        let awaited = self.running.values().filter(|running| running.stop.is_some());
        let late = awaited
            .filter(|running| running.dialled.is_some())
            .map(|running| self.late_at_ms(running))
            .min();
        let oldest = self.oldest_accepted().filter(|_| !self.waiting.is_empty());
        late.into_iter().chain(oldest.map(|(_, start_ms)| start_ms + SLOW_HANDSHAKE_MS)).min()
    }

    /// Begins the handshake of a connection that we have made.
    pub fn dial(
        &mut self,
        registry: &Registry,
        dialled: OutboundConnection<K>,
        preamble: Preamble,
        now_ms: u64,
    ) {
        let OutboundConnection { to, host, connection } = dialled;
        if self.running.values().filter(|running| running.dialled.is_some()).count() >= MAX_DIALLED
        {
            let reason =
                "too many handshakes in progress; check that the KDC is reachable".to_owned();
            return self.refuse(Some(to), connection.address, reason);
        }
        let connection = connection.suspend(registry);
        self.begin(Some(to), connection, Work::Dial { host, greeting: preamble }, now_ms);
    }

    /// Begins the handshake of a connection that we have accepted, or lets it wait for a thread.
    pub fn accept(
        &mut self,
        registry: &Registry,
        connection: Connection,
        supply: DescriptorHeadroom,
        now_ms: u64,
    ) {
        let descriptors =
            supply.max_unidentified(MAX_ACCEPTED * DESCRIPTORS_PER_HANDSHAKE + MAX_WAITING);
        self.max_accepted = (descriptors / (DESCRIPTORS_PER_HANDSHAKE + 1)).clamp(1, MAX_ACCEPTED);
        // Two at least, so that a server that has spoken outlasts silent newcomers.
        let max_waiting =
            descriptors.saturating_sub(self.max_accepted * DESCRIPTORS_PER_HANDSHAKE).max(2);
        while self.waiting.len() >= max_waiting {
            let silent = self.waiting.iter().position(|waiting| !has_received_data(waiting));
            if let Some(replaced) = self.waiting.remove(silent.unwrap_or(0)) {
                warn_evicted(replaced.address);
            }
        }
        self.waiting.push_back(connection.suspend(registry));
        self.serve_waiting(now_ms);
    }

    /// Ends a handshake with a server that we have dialled, without a report.
    pub fn cancel(&mut self, to: K) {
        for running in self.running.values_mut().filter(|running| running.dialled == Some(to)) {
            running.stop.take().iter().for_each(|stop| stop.cancel());
        }
    }

    /// Returns the handshakes that have ended. Their connections are registered again.
    pub fn take_finished(&mut self, registry: &Registry, now_ms: u64) -> Vec<FinishedHandshake<K>> {
        let mut reports = Vec::new();
        self.reports.take(&mut reports);
        let mut completed = std::mem::take(&mut self.refused);
        for Report { number, mut finished } in reports {
            let Some(Running { stop: Some(_), .. }) = self.running.remove(&number) else {
                continue;
            };
            if let Ok(ready) = &mut finished.outcome
                && let Err(error) = ready.connection.resume(registry)
            {
                finished.outcome = Err(HandshakeFailure {
                    reason: error.to_string(),
                    is_silent: false,
                    is_auth_refused: false,
                });
            }
            completed.push(finished);
        }
        self.abort_expired(now_ms, &mut completed);
        self.serve_waiting(now_ms);
        completed
    }

    /// Reports handshakes that hang in a call that cannot be ended, as one to a KDC.
    fn abort_expired(&mut self, now_ms: u64, completed: &mut Vec<FinishedHandshake<K>>) {
        let is_late = |running: &Running<K>| {
            running.dialled.is_some()
                && running.stop.is_some()
                && self.late_at_ms(running) <= now_ms
        };
        let late: Vec<u64> = self
            .running
            .iter()
            .filter(|(_, running)| is_late(running))
            .map(|(number, _)| *number)
            .collect();
        for number in late {
            let Some(running) = self.running.get_mut(&number) else { continue };
            running.stop.take().iter().for_each(|stop| stop.cancel());
            let reason = "authentication timed out; check that the KDC is reachable".to_owned();
            let outcome =
                Err(HandshakeFailure { reason, is_silent: false, is_auth_refused: false });
            completed.push(FinishedHandshake {
                dialled: running.dialled,
                address: running.address,
                outcome,
            });
        }
    }

    fn late_at_ms(&self, running: &Running<K>) -> u64 {
        running.start_ms.saturating_add(self.timeout_ms + HANDSHAKE_GRACE_MS)
    }

    /// The number and the beginning of the oldest handshake with a peer that has connected.
    fn oldest_accepted(&self) -> Option<(u64, u64)> {
        let mut accepted = self
            .running
            .iter()
            .filter(|(_, running)| running.dialled.is_none() && running.stop.is_some());
        accepted.next().map(|(number, running)| (*number, running.start_ms))
    }

    fn serve_waiting(&mut self, now_ms: u64) {
        while !self.waiting.is_empty() {
            let running = self
                .running
                .values()
                .filter(|running| running.dialled.is_none() && running.stop.is_some())
                .count();
            if running >= self.max_accepted
                && let Some((oldest, start_ms)) = self.oldest_accepted()
            {
                if start_ms + SLOW_HANDSHAKE_MS > now_ms {
                    return;
                }
                self.running
                    .get_mut(&oldest)
                    .and_then(|running| running.stop.take())
                    .iter()
                    .for_each(|stop| stop.cancel());
                continue;
            }
            // Peeking consumes a pending reset, by which a reachability probe is recognised.
            let is_next = |connection| self.waiting.len() == 1 || has_received_data(connection);
            let next = self.waiting.iter().position(is_next).unwrap_or(0);
            let Some(connection) = self.waiting.remove(next) else { return };
            self.begin(
                None,
                connection,
                Work::Accept { hosts: self.hosts.clone(), port: self.port },
                now_ms,
            );
        }
    }

    fn begin(&mut self, dialled: Option<K>, connection: Connection, work: Work, now_ms: u64) {
        let address = connection.address;
        let handshake = match Handshake::new(connection, Duration::from_millis(self.timeout_ms)) {
            Ok(handshake) => handshake,
            Err(error) => return self.refuse(dialled, address, error.to_string()),
        };
        let (number, stop) = (self.next_number, handshake.cancel_handle());
        let (security, reports) = (self.security.clone(), self.reports.clone());
        let run = move || {
            let outcome = match work {
                Work::Dial { host, greeting: preamble } => {
                    handshake.dial(&security, &host, preamble)
                }
                Work::Accept { hosts, port } => {
                    handshake.accept(&security, &hosts, port == Port::Election)
                }
            };
            let _ = reports
                .push(Report { number, finished: FinishedHandshake { dialled, address, outcome } });
        };
        match std::thread::Builder::new().name("QuorumConnectionThread".to_owned()).spawn(run) {
            Ok(_) => {
                self.next_number += 1;
                self.running.insert(
                    number,
                    Running { dialled, address, start_ms: now_ms, stop: Some(stop) },
                );
            }
            Err(error) => {
                self.refuse(dialled, address, format!("cannot start a handshake thread: {error}"))
            }
        }
    }

    /// Reports a handshake that could not begin.
    fn refuse(&mut self, dialled: Option<K>, address: SocketAddr, reason: String) {
        self.refused.push(FinishedHandshake {
            dialled,
            address,
            outcome: Err(HandshakeFailure { reason, is_silent: false, is_auth_refused: false }),
        });
    }
}

/// Returns whether bytes of the peer have arrived. A server speaks at once, and a leaked connection
/// or a port scan does not.
fn has_received_data(connection: &Connection) -> bool {
    peek(connection.stream.socket(), &mut [0]) == Some(1)
}
