//! Runs each TLS and SASL handshake on its own thread, because the peer or the KDC may be slow.
//!
//! At most [`MAX_ACCEPTED`] incoming handshakes run at once, and the rest are queued. While any
//! are queued, a handshake that exceeds [`SLOW_MS`] is aborted, so that idle connections cannot
//! block others. The connection limits shrink when file descriptors are scarce.

use super::connection::Connection;
use super::dial::Dialled;
use super::listen::warn_evicted;
use super::security::LinkSecurity;
use super::stages::{Greeting, Ready, Refused, Stages, Stop};
use oxkeeper_net::mio::Registry;
use oxkeeper_net::{DescriptorSupply, Queue, Wakeup, peek};
use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// Accepted connections whose handshakes run.
const MAX_ACCEPTED: usize = 128;
/// Accepted connections that wait for a thread. A new one replaces the oldest silent one.
const MAX_WAITING: usize = 1024;
/// A handshake that runs has a socket, a poll and a waker.
const DESCRIPTORS_OF_RUNNING: usize = 3;
/// Connections that we have made whose handshakes run, also those that nobody waits for any more: a
/// KDC may be silent for minutes.
const MAX_DIALLED: usize = 128;
/// Age from which a handshake ends if others wait.
const SLOW_MS: u64 = 1000;
/// The minimum handshake timeout, regardless of tickTime. A JVM's first handshake takes seconds.
const MIN_LIMIT_MS: u64 = 10_000;
/// Time for a thread to report that its limit is over.
const GRACE_MS: u64 = 500;

/// The port of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Port {
    /// A server that connects says first who it is.
    Election,
    /// For learners.
    Learners,
}

/// A handshake that has ended.
pub struct Finished<K> {
    /// The server that we have dialled; `None` if the connection was accepted.
    pub dialled: Option<K>,
    pub address: SocketAddr,
    pub outcome: Result<Ready, Refused>,
}

/// The handshakes of one port.
pub struct Handshakes<K> {
    security: Arc<LinkSecurity>,
    port: Port,
    limit_ms: u64,
    /// The hosts of all members, which may authenticate.
    hosts: Arc<[String]>,
    reports: Arc<Queue<Report<K>>>,
    /// By number, the oldest first.
    running: BTreeMap<u64, Running<K>>,
    waiting: VecDeque<Connection>,
    /// [`MAX_ACCEPTED`], or fewer if descriptors were scarce at the last accept.
    max_accepted: usize,
    /// Handshakes that could not begin.
    refused: Vec<Finished<K>>,
    next_number: u64,
}

/// The end of a handshake, by its number.
struct Report<K> {
    number: u64,
    finished: Finished<K>,
}

struct Running<K> {
    dialled: Option<K>,
    address: SocketAddr,
    begun_ms: u64,
    /// `None` once nobody waits for the outcome.
    stop: Option<Arc<Stop>>,
}

/// What a thread does.
enum Work {
    Dial { host: String, greeting: Greeting },
    Accept { hosts: Arc<[String]>, port: Port },
}

impl<K: Copy + PartialEq + Send + 'static> Handshakes<K> {
    /// `wakeup` is that of the thread that calls [`Self::take_finished`].
    pub fn new(
        security: Arc<LinkSecurity>,
        port: Port,
        limit_ms: u64,
        wakeup: Arc<Wakeup>,
    ) -> Self {
        Self {
            security,
            port,
            limit_ms: limit_ms.max(MIN_LIMIT_MS),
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

    pub fn protects_dials(&self) -> bool {
        self.security.protects_dials()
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
        late.into_iter().chain(oldest.map(|(_, begun_ms)| begun_ms + SLOW_MS)).min()
    }

    /// Begins the handshake of a connection that we have made.
    pub fn dial(
        &mut self,
        registry: &Registry,
        dialled: Dialled<K>,
        greeting: Greeting,
        now_ms: u64,
    ) {
        let Dialled { to, host, connection } = dialled;
        if self.running.values().filter(|running| running.dialled.is_some()).count() >= MAX_DIALLED
        {
            let reason =
                "too many handshakes in progress; check that the KDC is reachable".to_owned();
            return self.refuse(Some(to), connection.address, reason);
        }
        let connection = connection.suspend(registry);
        self.begin(Some(to), connection, Work::Dial { host, greeting }, now_ms);
    }

    /// Begins the handshake of a connection that we have accepted, or lets it wait for a thread.
    pub fn accept(
        &mut self,
        registry: &Registry,
        connection: Connection,
        supply: DescriptorSupply,
        now_ms: u64,
    ) {
        let descriptors =
            supply.max_unidentified(MAX_ACCEPTED * DESCRIPTORS_OF_RUNNING + MAX_WAITING);
        self.max_accepted = (descriptors / (DESCRIPTORS_OF_RUNNING + 1)).clamp(1, MAX_ACCEPTED);
        // Two at least, so that a server that has spoken outlasts silent newcomers.
        let most_waiting =
            descriptors.saturating_sub(self.max_accepted * DESCRIPTORS_OF_RUNNING).max(2);
        while self.waiting.len() >= most_waiting {
            let silent = self.waiting.iter().position(|waiting| !has_spoken(waiting));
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
            running.stop.take().iter().for_each(|stop| stop.set());
        }
    }

    /// Returns the handshakes that have ended. Their connections are registered again.
    pub fn take_finished(&mut self, registry: &Registry, now_ms: u64) -> Vec<Finished<K>> {
        let mut reports = Vec::new();
        self.reports.take(&mut reports);
        let mut ended = std::mem::take(&mut self.refused);
        for Report { number, mut finished } in reports {
            let Some(Running { stop: Some(_), .. }) = self.running.remove(&number) else {
                continue;
            };
            if let Ok(ready) = &mut finished.outcome
                && let Err(error) = ready.connection.resume(registry)
            {
                finished.outcome = Err(Refused {
                    reason: error.to_string(),
                    is_silent: false,
                    is_login_refused: false,
                });
            }
            ended.push(finished);
        }
        self.give_up_late(now_ms, &mut ended);
        self.serve_waiting(now_ms);
        ended
    }

    /// Reports handshakes that hang in a call that cannot be ended, as one to a KDC.
    fn give_up_late(&mut self, now_ms: u64, ended: &mut Vec<Finished<K>>) {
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
            running.stop.take().iter().for_each(|stop| stop.set());
            let reason = "authentication timed out; check that the KDC is reachable".to_owned();
            let outcome = Err(Refused { reason, is_silent: false, is_login_refused: false });
            ended.push(Finished { dialled: running.dialled, address: running.address, outcome });
        }
    }

    fn late_at_ms(&self, running: &Running<K>) -> u64 {
        running.begun_ms.saturating_add(self.limit_ms + GRACE_MS)
    }

    /// The number and the beginning of the oldest handshake with a peer that has connected.
    fn oldest_accepted(&self) -> Option<(u64, u64)> {
        let mut accepted = self
            .running
            .iter()
            .filter(|(_, running)| running.dialled.is_none() && running.stop.is_some());
        accepted.next().map(|(number, running)| (*number, running.begun_ms))
    }

    fn serve_waiting(&mut self, now_ms: u64) {
        while !self.waiting.is_empty() {
            let running = self
                .running
                .values()
                .filter(|running| running.dialled.is_none() && running.stop.is_some())
                .count();
            if running >= self.max_accepted
                && let Some((oldest, begun_ms)) = self.oldest_accepted()
            {
                if begun_ms + SLOW_MS > now_ms {
                    return;
                }
                self.running
                    .get_mut(&oldest)
                    .and_then(|running| running.stop.take())
                    .iter()
                    .for_each(|stop| stop.set());
                continue;
            }
            // Peeking consumes a pending reset, by which a reachability probe is recognised.
            let is_next = |connection| self.waiting.len() == 1 || has_spoken(connection);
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
        let stages = match Stages::new(connection, Duration::from_millis(self.limit_ms)) {
            Ok(stages) => stages,
            Err(error) => return self.refuse(dialled, address, error.to_string()),
        };
        let (number, stop) = (self.next_number, stages.stop());
        let (security, reports) = (self.security.clone(), self.reports.clone());
        let run = move || {
            let outcome = match work {
                Work::Dial { host, greeting } => stages.dial(&security, &host, greeting),
                Work::Accept { hosts, port } => {
                    stages.accept(&security, &hosts, port == Port::Election)
                }
            };
            let _ =
                reports.push(Report { number, finished: Finished { dialled, address, outcome } });
        };
        match std::thread::Builder::new().name("QuorumConnectionThread".to_owned()).spawn(run) {
            Ok(_) => {
                self.next_number += 1;
                self.running.insert(
                    number,
                    Running { dialled, address, begun_ms: now_ms, stop: Some(stop) },
                );
            }
            Err(error) => {
                self.refuse(dialled, address, format!("cannot start a handshake thread: {error}"))
            }
        }
    }

    /// Reports a handshake that could not begin.
    fn refuse(&mut self, dialled: Option<K>, address: SocketAddr, reason: String) {
        self.refused.push(Finished {
            dialled,
            address,
            outcome: Err(Refused { reason, is_silent: false, is_login_refused: false }),
        });
    }
}

/// Returns whether bytes of the peer have arrived. A server speaks at once, and a leaked connection
/// or a port scan does not.
fn has_spoken(connection: &Connection) -> bool {
    peek(connection.stream.socket(), &mut [0]) == Some(1)
}
