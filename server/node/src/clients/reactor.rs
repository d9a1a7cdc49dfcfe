//! A reactor: the event loop of one client I/O thread, with its share of the connections.
//!
//! The reactor does the socket I/O, and its [`Front`] is the state machine that speaks the client
//! protocol. In each loop iteration (a turn), the reactor reads the ready sockets, lets the front
//! answer reads from the tree, submits all writes to the shared `Core` in one batch, and sends each
//! connection's output with one system call.
//!
//! For fairness, reading and sending each get a few milliseconds per turn, and a single connection
//! gets about one. Remaining work waits for the next turn, behind the other connections.
//!
//! A connection is identified by its *slot*, an index that the front assigns and reuses. The slot
//! is also the connection's poll token.
//!
//! | work | budget | remaining work |
//! |---|---|---|
//! | one connection's requests | 1 ms, plus the current request | deferred; the connection now counts as heavy |
//! | all light connections | 5 ms | stay queued |
//! | all heavy connections | 2 ms | stay queued |
//! | reads unblocked by a write | 1 ms | use their connection's budget, as all large reads do |
//! | output below 32 KiB | 3 ms | joins the large output queue |
//! | large output | 3 ms; 1 MiB per connection | round-robin |
//! | removing closed connections' watches | 1 ms | slot stays reserved; events are dropped |

mod accepting;
mod direct_reply;
mod event_loop;
mod metrics;
mod outputs;
mod port_changes;
mod protocol_detection;
mod reading;
mod ready;
mod reloading;
mod sending;
mod shutdown;
mod size_limits;
mod stopwatch;

pub use event_loop::SharedReactor;
pub use reloading::InheritedConnection;

use crate::clients::client_port::{AcceptOutcome, ClientPort};
use crate::clients::connection::{Accepted, Connection, Phase, UnsentResponse};
use crate::clients::deadlines::{ConnectionId, Deadlines, earlier};
use crate::clients::handshakes::Handshakes;
use crate::clients::sasl_pool::Step;
use crate::clients::tasks::{Chains, FourLetterRequest, ReactorTask, TaskQueues};
use crate::dispatch::dispatcher::{Dispatcher, LazyTreeGuard};
use crate::dispatch::reactor_handle::WAKE;
use crate::dispatch::services::Services;
use log::{debug, info, warn};
use outputs::Outputs;
use oxkeeper_base::log_limiter::LogLimiter;
use oxkeeper_monitor::four_letter::JavaAddress;
use oxkeeper_monitor::metrics::{
    Counter, Recorder, RequestKind, ResponseSizes, Summary, SummarySet,
};
use oxkeeper_net::ReadOutcome;
use oxkeeper_net::mio::event::{Event, Source};
use oxkeeper_net::mio::{Events, Interest, Poll, Registry, Token};
use oxkeeper_proto::SessionId;
use oxkeeper_replica::front::{AnsweredRun, ConnectionOutputs, Flow, Front, FrontStats, Sizes};
use oxkeeper_replica::wire::request::Now;
use oxkeeper_server_runtime::system::clock;
use ready::ReadyQueues;
use std::collections::VecDeque;
use std::io;
use std::mem::take;
use std::net::SocketAddr;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::time::Duration;
use stopwatch::Stopwatch;

/// The poll token of the client port.
const LISTEN: Token = Token(usize::MAX - 1);
/// The poll token of the secure client port.
const LISTEN_SECURE: Token = Token(usize::MAX - 2);
/// Size of the read buffer that all connections of a reactor share.
const SCRATCH_BYTES: usize = 256 << 10;
/// Limit on accepts per turn, so that a connection storm does not starve existing clients.
const ACCEPTS_PER_TURN: usize = 256;
/// Limit on the connections that a turn checks for a revoked certificate, and closes.
const REVOCATION_CHECKS_PER_TURN: u32 = 64;
const EVENTS_PER_TURN: usize = 1024;
/// Limit on the connections in [`Phase::Lingering`], which no longer count towards `maxCnxns`.
const MAX_LINGERING: usize = 256;

/// The client ports. Only the first reactor has any.
#[derive(Default)]
pub struct Ports {
    pub plain: Option<ClientPort>,
    /// The TLS-only port.
    pub secure: Option<ClientPort>,
}

impl Ports {
    /// Returns the earliest instant at which one of the ports has to accept or rebind.
    fn next_timer_ms(&self) -> Option<u64> {
        let next_ms = |port: &Option<ClientPort>| port.as_ref().and_then(ClientPort::next_timer_ms);
        earlier(next_ms(&self.plain), next_ms(&self.secure))
    }
}

/// Handles to the threads that do slow work for the reactors.
#[derive(Clone)]
pub struct Workers {
    pub four_letter_commands: Sender<FourLetterRequest>,
    /// `None` if no port accepts TLS.
    pub handshakes: Option<Arc<Handshakes>>,
    /// `None` if SASL steps never block.
    pub sasl_steps: Option<Sender<Step>>,
}

pub struct Reactor {
    dispatcher: Arc<Dispatcher>,
    services: Arc<Services>,
    /// The task queues of all reactors. This reactor's own is at `index`.
    queues: TaskQueues,
    index: usize,
    registry: Registry,
    ports: Ports,
    /// False while a reload lets new connections wait in the backlog.
    is_accepting: bool,
    /// Whether a reload has told the front to start no deferred requests, such as rate-limited
    /// ones.
    is_quiesced: bool,
    /// The reactor that gets the next accepted connection.
    next_reactor: usize,
    workers: Workers,
    recorder: Recorder,
    /// The connections, indexed by slot. Boxed, because a connection is moved out of the vector
    /// while it is read, and moving a pointer is cheap.
    connections: Vec<Option<Box<Connection>>>,
    outputs: Outputs,
    ready: ReadyQueues,
    stopwatch: Stopwatch,
    /// The slot of each connection that has submitted writes in this turn, and the size of its
    /// writes.
    writers: Vec<(u32, u64)>,
    /// The last client that used up its time slice: its session, its address, and the time in
    /// milliseconds. The warning about a slow request names it as a possible cause.
    last_heavy: Option<(SessionId, SocketAddr, u64)>,
    slow_log_limiter: LogLimiter,
    overload_log_limiter: LogLimiter,
    deadlines: Deadlines,
    /// When the front wants to be called, see [`Front::next_timer_ms`].
    front_timer_ms: Option<u64>,
    /// The connections in [`Phase::Lingering`], oldest first.
    lingering: VecDeque<ConnectionId>,
    /// The monotonic instant at which the current poll times out; `None` if it has no timeout.
    wakes_by_ms: Option<u64>,
    /// When the thread last woke up more than half a `tickTime` after `wakes_by_ms`, which counts
    /// as a pause of the process. It could not read pings during that pause, so idle timeouts count
    /// from this instant at the earliest.
    last_late_wakeup_ms: u64,
    /// A reusable buffer for the tasks being run; empty between turns.
    tasks: Vec<ReactorTask>,
    scratch: Vec<u8>,
    next_serial: u64,
    /// The front's packet counts when they were last added to the metrics.
    received_before: u64,
    sent_before: u64,
}

impl Reactor {
    /// Makes a reactor ready for its thread.
    ///
    /// # Errors
    /// There is no descriptor left for its poll.
    pub fn open(
        dispatcher: &Arc<Dispatcher>,
        queues: &TaskQueues,
        index: usize,
        poll: &Poll,
        mut ports: Ports,
        workers: Workers,
    ) -> io::Result<Self> {
        let registry = poll.registry().try_clone()?;
        for (port, token) in [(&mut ports.plain, LISTEN), (&mut ports.secure, LISTEN_SECURE)] {
            if let Some(port) = port {
                port.register(&registry, token);
            }
        }

        let services = dispatcher.services.clone();
        Ok(Self {
            queues: queues.clone(),
            recorder: services.metrics.recorder(),
            dispatcher: dispatcher.clone(),
            services,
            index,
            registry,
            ports,
            is_accepting: true,
            is_quiesced: false,
            next_reactor: 0,
            workers,
            connections: Vec::new(),
            outputs: Outputs::new(&dispatcher.reactors[index].limits.unsent),
            ready: ReadyQueues::default(),
            stopwatch: Stopwatch::default(),
            writers: Vec::new(),
            last_heavy: None,
            slow_log_limiter: LogLimiter::default(),
            overload_log_limiter: LogLimiter::default(),
            deadlines: Deadlines::default(),
            front_timer_ms: None,
            lingering: VecDeque::new(),
            wakes_by_ms: None,
            last_late_wakeup_ms: 0,
            tasks: Vec::new(),
            scratch: vec![0; SCRATCH_BYTES],
            next_serial: 0,
            received_before: 0,
            sent_before: 0,
        })
    }

    /// Returns how long the next poll may sleep, and records when it has to wake.
    fn poll_timeout(&mut self, now_ms: u64) -> Option<Duration> {
        if !self.ready.is_empty() || !self.outputs.queue.is_empty() {
            self.wakes_by_ms = Some(now_ms);
            return Some(Duration::ZERO);
        }

        self.wakes_by_ms = earlier(
            earlier(self.deadlines.next_ms(), self.front_timer_ms),
            self.ports.next_timer_ms(),
        );
        self.wakes_by_ms.map(|at_ms| Duration::from_millis(at_ms.saturating_sub(now_ms).max(1)))
    }

    /// Runs one loop iteration. `may_have_inbox_work` means that other threads may have queued
    /// tasks or inbox items without waking the poll.
    fn turn(
        &mut self,
        now: Now,
        front: &mut Front,
        events: &Events,
        mut may_have_inbox_work: bool,
        tree: LazyTreeGuard<'_>,
    ) {
        let late_ms = self.wakes_by_ms.map_or(0, |by_ms| now.mono_ms.saturating_sub(by_ms));
        if late_ms > u64::from(self.services.config.tick_time_ms) / 2 {
            self.last_late_wakeup_ms = now.mono_ms;
        }
        front.sync_budget(&mut self.outputs.account);
        front.refresh_rate_limits(&mut self.outputs);

        let mut event_count = 0;
        for event in events {
            event_count += 1;
            match event.token() {
                WAKE => may_have_inbox_work = true,
                LISTEN => schedule_accept(&mut self.ports.plain, 0),
                LISTEN_SECURE => schedule_accept(&mut self.ports.secure, 0),
                Token(slot) => self.on_event(now, front, slot as u32, event),
            }
        }

        let is_due = self.front_timer_ms.is_some_and(|at_ms| at_ms <= now.mono_ms);
        if is_due || front.has_closed_slots() || (may_have_inbox_work && self.has_inbox_items()) {
            self.drain(now, front);
        }
        if may_have_inbox_work {
            self.run_tasks(now, front);
        }

        if self.ports.next_timer_ms().is_some_and(|at_ms| at_ms <= now.mono_ms) {
            self.accept(now, front);
            self.accept_secure(now);
            self.rebind_ports(now);
        }

        self.read_ready(now, front, tree);
        self.submit(now, front);

        self.send_outputs(now, front);
        if front.flow().next_review_ms() <= now.mono_ms {
            self.review(now, front);
        }
        if !self.outputs.queue.is_empty() {
            self.send_queued(now, front);
        }

        // Close idle connections only if the poll has returned all events. After a full batch, a
        // client that has sent something may still be waiting for its event.
        if event_count < EVENTS_PER_TURN {
            self.close_idle(now, front);
        }

        // Submit again, because closing a connection also produces inputs for the core.
        self.submit(now, front);
        front.sync_budget(&mut self.outputs.account);
        self.front_timer_ms = front.next_timer_ms();
        self.record_metrics(now, front);
    }

    fn on_event(&mut self, now: Now, front: &mut Front, slot: u32, event: &Event) {
        let Some(connection) =
            self.connections.get_mut(slot as usize).and_then(Option::as_deref_mut)
        else {
            return;
        };

        let is_closed = event.is_read_closed() || event.is_error();
        if event.is_readable() || is_closed {
            connection.is_readable = true;
            connection.is_closed_by_peer |= is_closed;
            if is_closed {
                front.mark_peer_closed(slot);
            }

            self.ready.enqueue(connection, slot);
            let arrival = &mut self.ready.arrivals[slot as usize];
            arrival.event_ms = arrival.event_ms.min(now.mono_ms);

            // Flow control may forbid reading this connection. The new input may then contain
            // pings, so the front must know about it to keep the session alive.
            let is_unread = !front.may_read(slot, self.outputs.pending_bytes(slot));
            if is_unread && may_have_pings(now, front, slot, connection) {
                front.record_unread_input(now, slot);
            }
        }

        if event.is_writable() && connection.is_blocked {
            connection.is_blocked = false;
            self.outputs.mark_dirty(slot);
        }
    }

    fn has_inbox_items(&self) -> bool {
        self.dispatcher.reactors[self.index].has_inbox_items()
    }

    /// Lets the front process the replies and watch events in its inbox.
    fn drain(&mut self, now: Now, front: &mut Front) {
        let tree = self.dispatcher.tree();
        front.drain(now, &tree, &mut self.outputs);
        drop(tree);
        self.resume();
    }

    /// Marks the connections that the front has unpaused as ready to read.
    fn resume(&mut self) {
        for slot in self.outputs.resumes.drain(..) {
            if let Some(connection) = self.connections[slot as usize].as_deref_mut() {
                connection.is_readable = true;
                self.ready.enqueue(connection, slot);
            }
        }
    }

    /// Submits this turn's writes to the core, and blocking SASL steps to their thread pool.
    #[inline(always)]
    fn submit(&mut self, now: Now, front: &mut Front) {
        if !front.sasl_steps().is_empty() {
            for step in front.sasl_steps().drain(..) {
                if let Some(sasl_steps) = &self.workers.sasl_steps {
                    // Cannot fail: the pool outlives the reactors.
                    let _ = sasl_steps.send(Step { reactor: self.index, step });
                }
            }
        }

        if !front.submissions().is_empty() {
            self.dispatcher.handle(now, front.submissions().drain(..));
            if !self.writers.is_empty() {
                self.charge_cpu_to_writers(front);
            }
        }
    }

    /// Charges the CPU time of the last submission to its connections, in proportion to their
    /// bytes.
    #[inline]
    fn charge_cpu_to_writers(&mut self, front: &mut Front) {
        let lap_us = self.stopwatch.lap();
        let total: u64 = self.writers.iter().map(|(_, bytes)| bytes).sum();

        let mut before = 0;
        for (slot, bytes) in self.writers.drain(..) {
            // Each share is the difference of two rounded running totals, so that the shares add up
            // to `lap_us` exactly.
            front.add_cpu_time(slot, lap_us * (before + bytes) / total - lap_us * before / total);
            before += bytes;
        }
    }

    fn find(&self, id: ConnectionId) -> Option<&Connection> {
        self.connections[id.slot as usize]
            .as_deref()
            .filter(|connection| connection.serial == id.serial)
    }

    fn run_tasks(&mut self, now: Now, front: &mut Front) {
        let mut tasks = std::mem::take(&mut self.tasks);
        self.queues[self.index].take(&mut tasks);

        for task in tasks.drain(..) {
            match task {
                ReactorTask::Serve(accepted) => self.serve(now, front, accepted),
                ReactorTask::SaslResult(step) => front.finish_sasl_step(step, &mut self.outputs),
                ReactorTask::Reload(step, report) => {
                    // The reload may have given up waiting.
                    let _ = report.send(self.run_reload_step(front, step));
                }
                ReactorTask::ChangePort(change) => self.change_port(now, change),
                ReactorTask::Disconnect(kind) => self.disconnect_clients(front, kind),
                ReactorTask::CloseUntrusted { chains, first_slot } => {
                    self.close_untrusted(front, &chains, first_slot)
                }
                ReactorTask::Respond { connection, text, unsent } => {
                    self.queue_command_response(now, connection, text, unsent)
                }
            }
        }
        self.tasks = tasks;
    }

    /// Queues the response to a four-letter command, unless its connection has been closed.
    fn queue_command_response(
        &mut self,
        now: Now,
        ConnectionId { slot, serial }: ConnectionId,
        text: Vec<u8>,
        unsent: UnsentResponse,
    ) {
        let connection = self.connections[slot as usize]
            .as_mut()
            .filter(|connection| connection.serial == serial);
        let Some(connection) = connection else { return };
        connection.phase = connection.phase.closing_phase();
        connection.times.last_active_ms = now.mono_ms;
        connection.unsent_response = Some(Box::new(unsent));

        // A response may have hundreds of megabytes, so it is moved rather than copied.
        let out = self.outputs.out(slot);
        if out.is_empty() {
            *out = text;
        } else {
            out.extend_from_slice(&text);
        }
    }

    /// Closes the connections whose deadlines have passed. A connection with a session times out
    /// if, for its session timeout plus one tick, nothing was read and only watch events were sent.
    /// `nio.sessionlessCnxnTimeout` limits the total lifetime of a connection without a session,
    /// and the time that a closing connection may go without sending.
    fn close_idle(&mut self, now: Now, front: &mut Front) {
        let limit_ms = u64::from(self.services.config.clients.sessionless_cnxn_timeout_ms);
        if self.deadlines.next_ms().is_none_or(|at_ms| at_ms > now.mono_ms) {
            return;
        }

        for id in self.deadlines.take_due(now.mono_ms) {
            let Some(connection) = self.find(id) else { continue };
            let last_active_ms = connection.times.last_active_ms.max(self.last_late_wakeup_ms);
            let end_ms = match connection.phase {
                Phase::Handshake
                | Phase::FourLetterCommand
                | Phase::Responding
                | Phase::Closing
                | Phase::Lingering => last_active_ms + limit_ms,
                Phase::DetectingProtocol | Phase::Requests if front.has_session(id.slot) => {
                    last_active_ms + idle_timeout_ms(&self.services, front, id.slot)
                }
                Phase::DetectingProtocol | Phase::Requests => connection.times.start_ms + limit_ms,
            };
            if end_ms > now.mono_ms {
                self.deadlines.add(end_ms, id);
                continue;
            }

            debug!("Closing the connection from {}: idle timeout", JavaAddress(connection.peer));
            self.recorder.add(Counter::SessionlessConnectionsExpired, 1);
            self.close(front, id.slot);
        }
    }

    fn close_untrusted(&mut self, front: &mut Front, chains: &Chains, first_slot: u32) {
        for slot in first_slot..self.connections.len() as u32 {
            // The rest waits for the next turn, unless the task queue is full.
            if slot == first_slot + REVOCATION_CHECKS_PER_TURN {
                let rest = ReactorTask::CloseUntrusted { chains: chains.clone(), first_slot: slot };
                if self.queues[self.index].push(rest).is_ok() {
                    return;
                }
            }

            if let Some(connection) = &self.connections[slot as usize]
                && let Some(layer) = connection.stream.encryption()
                && chains.contains(layer.peer_chain())
            {
                warn!(
                    "Closing the connection of session {} from {}: its certificate has been \
                     revoked or is no longer trusted",
                    front.session(slot),
                    JavaAddress(connection.peer)
                );
                self.close(front, slot);
            }
        }
    }

    fn close(&mut self, front: &mut Front, slot: u32) {
        if let Some(mut connection) = self.connections[slot as usize].take() {
            let session = front.session(slot);
            if session != SessionId::NONE {
                debug!(
                    "Closed socket connection for client {} which had sessionid {session}",
                    JavaAddress(connection.peer)
                );
            }

            connection.stream.end();
            let _ = connection.stream.deregister(&self.registry);
            self.outputs.clear(slot);
            front.closed(slot);
        }
    }
}

fn schedule_accept(port: &mut Option<ClientPort>, at_ms: u64) {
    if let Some(port) = port {
        port.schedule_accept(at_ms);
    }
}

/// Returns the duration for which a connection with a session may be idle. It is one `tickTime`
/// longer than the session timeout, so that the session of a dead client expires before its
/// connection times out.
fn idle_timeout_ms(services: &Services, front: &Front, slot: u32) -> u64 {
    front.timeout_ms(slot) + u64::from(services.config.tick_time_ms)
}

/// Returns whether the unread bytes of a connection may be pings, and counts it as active if so. A
/// client that has closed its side sends none.
fn may_have_pings(now: Now, front: &Front, slot: u32, connection: &mut Connection) -> bool {
    let is_open =
        !connection.is_closed_by_peer && connection.phase.reads_requests() && front.is_open(slot);
    if is_open {
        connection.times.last_active_ms = now.mono_ms;
    }
    is_open
}
