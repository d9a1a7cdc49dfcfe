//! A reactor: a poll and its share of the clients' connections.
//!
//! In each turn it reads the connections that have bytes, lets its front answer the reads, passes
//! all writes to the core at once, and sends the output of each connection with one call. While it
//! sleeps, the thread that has applied a few writes may send their replies (`standing_in`).

mod driving;
mod leaving;
mod standing_in;

pub use driving::drive;

use super::client_port::{ClientPort, Next};
use super::clock;
use super::connection::{Accepted, Connection, Phase, UnsentAnswer};
use super::deadlines::{ConnectionId, Deadlines, earlier};
use super::dispatcher::{Dispatcher, TreeOfTurn};
use super::handshakes::Handshakes;
use super::locks::unpoisoned;
use super::logins::Step;
use super::services::Services;
use super::words::Question;
use crate::tls::{FirstBytes, first_bytes};
use log::{debug, info, warn};
use oxkeeper_monitor::four_letter::{Command, JavaAddress};
use oxkeeper_monitor::metrics::{
    Counter, Lasting, Recorder, RequestKind, ResponseSizes, Summary, SummarySet,
};
use oxkeeper_net::mio::event::{Event, Source};
use oxkeeper_net::mio::{Events, Interest, Poll, Registry, Token};
use oxkeeper_net::{FlushOutcome, Prefix, Queue, ReadOutcome, Wakeup, WriteBuffer};
use oxkeeper_proto::SessionId;
use oxkeeper_replica::front::{
    AnsweredRun, Flow, Front, FrontOptions, FrontStats, LoginStep, Outlets, Sizes,
};
use oxkeeper_replica::inbox::FrontShared;
use oxkeeper_replica::request::Now;
use std::collections::VecDeque;
use std::io::{self, Read};
use std::mem::take;
use std::net::SocketAddr;
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::mpsc::Sender;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The token of the reactor's waker.
const WAKE: Token = Token(usize::MAX);
/// The token of the port for clients.
const LISTEN: Token = Token(usize::MAX - 1);
/// The token of the port for clients that takes TLS alone.
const LISTEN_SECURE: Token = Token(usize::MAX - 2);
/// Bytes that all connections of a reactor are read into.
const SCRATCH_BYTES: usize = 256 << 10;
/// A connection with more unsent bytes is not read.
const PENDING_LIMIT_BYTES: usize = 1 << 20;
/// Connections accepted in one turn, so that a crowd does not hold up those that are open.
const ACCEPTS_PER_TURN: usize = 256;
const EVENTS_PER_TURN: usize = 1024;
/// Bound on lingering connections, which no other limit counts.
const MOST_LINGERING: usize = 256;
/// Bound on tasks that wait for a reactor.
const MOST_TASKS: usize = 1 << 16;

/// A task that another thread gives to a reactor.
pub enum ReactorTask {
    Serve(Accepted),
    /// Moves the port for clients.
    Move(SocketAddr),
    /// Sends the answer to a four-letter word, and ends the connection.
    Answer {
        connection: ConnectionId,
        text: Vec<u8>,
        unsent: UnsentAnswer,
    },
    /// Answers a client after a step of its SASL exchange.
    Login(LoginStep),
}

/// The ports for clients. The first reactor has them.
#[derive(Default)]
pub struct Ports {
    pub plain: Option<ClientPort>,
    /// Takes TLS alone.
    pub secure: Option<ClientPort>,
}

impl Ports {
    /// Returns when one of them has something to do.
    fn next_timer_ms(&self) -> Option<u64> {
        let next_ms = |port: &Option<ClientPort>| port.as_ref().and_then(ClientPort::next_timer_ms);
        earlier(next_ms(&self.plain), next_ms(&self.secure))
    }
}

/// Threads that do for the reactors what takes long.
#[derive(Clone)]
pub struct Helpers {
    pub words: Sender<Question>,
    /// `None` if no port takes TLS.
    pub handshakes: Option<Arc<Handshakes>>,
    /// `None` if no step of a login blocks.
    pub logins: Option<Sender<Step>>,
}

/// A reactor as other threads see it. Aligned so that two of them share no cache line, which x86
/// fetches in pairs.
#[repr(align(128))]
pub struct ReactorHandle {
    pub shared: Arc<FrontShared>,
    /// Locked by the reactor during each turn.
    pub front: Mutex<Front>,
    pub wakeup: Arc<Wakeup>,
    pub tasks: Arc<Queue<ReactorTask>>,
    /// Locked by the reactor's thread for as long as it runs.
    poll: Mutex<Poll>,
    /// 0 between two turns.
    turn_began_ms: AtomicU64,
    /// `None` before the start and after the end. Locked in each turn; other threads only try to
    /// lock it.
    reactor: Mutex<Option<Reactor>>,
}

impl ReactorHandle {
    /// # Errors
    /// The poll takes no waker.
    pub fn new(
        index: usize,
        poll: Poll,
        services: &Services,
        options: FrontOptions,
        in_flight: &Arc<AtomicUsize>,
    ) -> io::Result<Self> {
        let wakeup = Wakeup::of_poll(poll.registry(), WAKE)?;
        let shared = Arc::new(FrontShared::default());
        let mut front = Front::new(
            index as u16,
            shared.clone(),
            services.schemes.clone(),
            options,
            in_flight.clone(),
        );
        front.audit = services.audit.is_some().then(Default::default);
        let tasks = Queue::new(MOST_TASKS, wakeup.clone());
        Ok(Self {
            shared,
            front: Mutex::new(front),
            wakeup,
            tasks,
            poll: Mutex::new(poll),
            turn_began_ms: AtomicU64::new(0),
            reactor: Mutex::default(),
        })
    }

    fn has_inbox_items(&self) -> bool {
        !unpoisoned(self.shared.inbox.lock()).is_empty()
    }
}

/// The output of all connections. Apart from them, since the front writes to it while a connection
/// is borrowed for reading.
#[derive(Default)]
struct Outputs {
    buffers: Vec<WriteBuffer>,
    /// Connections with new output, each once.
    dirty: Vec<u32>,
    is_dirty: Vec<bool>,
    closes: Vec<u32>,
    resumes: Vec<u32>,
}

impl Outputs {
    fn mark(&mut self, slot: u32) {
        if !std::mem::replace(&mut self.is_dirty[slot as usize], true) {
            self.dirty.push(slot);
        }
    }

    /// Returns whether the peer takes its replies too slowly to be read further.
    fn is_full(&self, slot: u32) -> bool {
        self.buffers[slot as usize].pending_bytes() > PENDING_LIMIT_BYTES
    }
}

impl Outlets for Outputs {
    fn out(&mut self, slot: u32) -> &mut Vec<u8> {
        self.mark(slot);
        self.buffers[slot as usize].tail()
    }

    fn close(&mut self, slot: u32) {
        self.closes.push(slot);
        self.mark(slot);
    }

    fn resume(&mut self, slot: u32) {
        self.resumes.push(slot);
    }
}

pub struct Reactor {
    dispatcher: Arc<Dispatcher>,
    services: Arc<Services>,
    index: usize,
    registry: Registry,
    ports: Ports,
    /// The reactor that gets the next accepted connection.
    next_reactor: usize,
    helpers: Helpers,
    recorder: Recorder,
    /// In boxes, since each is taken out while it is read.
    connections: Vec<Option<Box<Connection>>>,
    outputs: Outputs,
    /// Connections to read in the next turn.
    ready: VecDeque<u32>,
    deadlines: Deadlines,
    /// When the front wants to be called, see [`Front::next_timer_ms`].
    front_timer_ms: Option<u64>,
    /// Oldest first.
    lingering: VecDeque<ConnectionId>,
    /// When the thread wants to wake at the latest.
    wakes_by_ms: Option<u64>,
    /// When it last woke much later than that. Silence before that time is not the clients'.
    delayed_ms: u64,
    tasks: Vec<ReactorTask>,
    scratch: Vec<u8>,
    next_serial: u64,
    /// Packets that have been counted in the metrics.
    received_before: u64,
    sent_before: u64,
}

/// How reading a connection continues after its first bytes.
enum Beginning {
    Requests,
    /// The first bytes are incomplete, or another thread goes on: with a four-letter word or a TLS
    /// handshake.
    Wait,
    Broken,
}

impl Reactor {
    /// Makes a reactor ready for its thread.
    ///
    /// # Errors
    /// There is no descriptor left for its poll.
    pub fn open(
        dispatcher: &Arc<Dispatcher>,
        index: usize,
        mut ports: Ports,
        helpers: Helpers,
    ) -> io::Result<()> {
        let handle = &dispatcher.reactors[index];
        let registry = unpoisoned(handle.poll.lock()).registry().try_clone()?;
        for (port, token) in [(&mut ports.plain, LISTEN), (&mut ports.secure, LISTEN_SECURE)] {
            port.iter_mut().for_each(|port| port.register(&registry, token));
        }
        let services = dispatcher.services.clone();
        let reactor = Self {
            recorder: services.metrics.recorder(),
            dispatcher: dispatcher.clone(),
            services,
            index,
            registry,
            ports,
            next_reactor: 0,
            helpers,
            connections: Vec::new(),
            outputs: Outputs::default(),
            ready: VecDeque::new(),
            deadlines: Deadlines::default(),
            front_timer_ms: None,
            lingering: VecDeque::new(),
            wakes_by_ms: None,
            delayed_ms: 0,
            tasks: Vec::new(),
            scratch: vec![0; SCRATCH_BYTES],
            next_serial: 0,
            received_before: 0,
            sent_before: 0,
        };
        *unpoisoned(handle.reactor.lock()) = Some(reactor);
        Ok(())
    }

    fn timeout(&mut self, now_ms: u64) -> Option<Duration> {
        if !self.ready.is_empty() {
            self.wakes_by_ms = Some(now_ms);
            return Some(Duration::ZERO);
        }
        self.wakes_by_ms = earlier(
            earlier(self.deadlines.next_ms(), self.front_timer_ms),
            self.ports.next_timer_ms(),
        );
        self.wakes_by_ms.map(|at_ms| Duration::from_millis(at_ms.saturating_sub(now_ms).max(1)))
    }

    /// `has_mail`: other threads may have left tasks and items of the inbox without an event for
    /// them.
    fn turn(
        &mut self,
        now: Now,
        front: &mut Front,
        events: &Events,
        mut has_mail: bool,
        tree: TreeOfTurn<'_>,
    ) {
        let late_ms = self.wakes_by_ms.map_or(0, |by_ms| now.mono_ms.saturating_sub(by_ms));
        if late_ms > u64::from(self.services.config.tick_time_ms) / 2 {
            self.delayed_ms = now.mono_ms;
        }
        let mut count = 0;
        for event in events {
            count += 1;
            match event.token() {
                WAKE => has_mail = true,
                LISTEN => self.ports.plain.iter_mut().for_each(|port| port.accept_at(0)),
                LISTEN_SECURE => self.ports.secure.iter_mut().for_each(|port| port.accept_at(0)),
                Token(slot) => self.on_event(now, front, slot as u32, event),
            }
        }
        let is_due = self.front_timer_ms.is_some_and(|at_ms| at_ms <= now.mono_ms);
        if is_due || front.has_closed_slots() || (has_mail && self.has_inbox_items()) {
            self.drain(now, front);
        }
        if has_mail {
            self.run_tasks(now, front);
        }
        if self.ports.next_timer_ms().is_some_and(|at_ms| at_ms <= now.mono_ms) {
            self.accept(now, front);
            self.accept_secure(now);
            if let Some(port) = &mut self.ports.plain {
                port.move_if_due(&self.registry, LISTEN, &self.services, now.mono_ms);
            }
        }
        self.read_ready(now, front, tree);
        self.submit(now, front);
        self.send_outputs(now, front);
        // After a full batch of events, a client that has sent something may still be waiting for
        // its event.
        if count < EVENTS_PER_TURN {
            self.close_silent(now, front);
        }
        // Closed connections have inputs for the core, too.
        self.submit(now, front);
        self.front_timer_ms = front.next_timer_ms();
        self.record(now, front);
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
                front.left(slot);
            }
            list(&mut self.ready, connection, slot);
            let is_held_back = connection.is_paused || self.outputs.is_full(slot);
            if is_held_back && !connection.is_closed_by_peer && connection.phase.reads_requests() {
                // The unread bytes may be pings.
                connection.times.active_ms = now.mono_ms;
                front.heard(now, slot);
            }
        }
        if event.is_writable() && connection.is_blocked {
            connection.is_blocked = false;
            self.outputs.mark(slot);
        }
    }

    fn has_inbox_items(&self) -> bool {
        self.dispatcher.reactors[self.index].has_inbox_items()
    }

    /// Has the front handle the items of its inbox.
    fn drain(&mut self, now: Now, front: &mut Front) {
        let tree = self.dispatcher.tree();
        front.drain(now, &tree, &mut self.outputs);
        drop(tree);
        self.resume();
    }

    /// Lists the connections that the front no longer pauses.
    fn resume(&mut self) {
        for slot in self.outputs.resumes.drain(..) {
            if let Some(connection) = self.connections[slot as usize].as_deref_mut() {
                connection.is_paused = false;
                connection.is_readable = true;
                list(&mut self.ready, connection, slot);
            }
        }
    }

    /// Reads each listed connection once. Those that are listed again wait for the next turn.
    fn read_ready(&mut self, now: Now, front: &mut Front, mut tree: TreeOfTurn<'_>) {
        for _ in 0..self.ready.len() {
            let Some(slot) = self.ready.pop_front() else { break };
            let Some(mut connection) = self.connections[slot as usize].take() else { continue };
            connection.is_listed = false;
            let is_alive = self.read(now, front, slot, &mut connection, &mut tree);
            tree.let_writers_in();
            if connection.phase == Phase::Handshake {
                self.begin_handshake(front, slot, *connection);
                continue;
            }
            self.connections[slot as usize] = Some(connection);
            if !is_alive {
                tree.release();
                self.close(front, slot);
            }
        }
        drop(tree);
        self.resume();
    }

    /// Reads one connection. Returns false if it has to be closed.
    fn read(
        &mut self,
        now: Now,
        front: &mut Front,
        slot: u32,
        connection: &mut Connection,
        tree: &mut TreeOfTurn<'_>,
    ) -> bool {
        if connection.phase == Phase::Lingering {
            return self.discard_input(connection);
        }
        let is_full = self.outputs.is_full(slot);
        if !is_full && front.has_backlog(slot) {
            let tree = tree.get(|tree| {
                if self.has_inbox_items() {
                    front.drain(now, tree, &mut self.outputs);
                }
            });
            front.answer_backlog(now, tree, slot, &mut self.outputs);
            return true;
        }
        if connection.is_closed_by_peer && front.is_waiting(slot) {
            return false;
        }
        // A peer that has closed its side may still wait for an answer (`nc -N`).
        let is_held_back = is_full || connection.is_paused || self.services.is_leaving();
        if is_held_back || !connection.is_readable || !connection.phase.reads_requests() {
            return true;
        }
        if connection.phase == Phase::Beginning {
            tree.release();
            match self.read_beginning(front, slot, connection) {
                Beginning::Requests => {}
                Beginning::Wait => return true,
                Beginning::Broken => return false,
            }
        }
        connection.times.active_ms = now.mono_ms;
        self.read_requests(now, front, slot, connection, tree)
    }

    fn read_requests(
        &mut self,
        now: Now,
        front: &mut Front,
        slot: u32,
        connection: &mut Connection,
        tree: &mut TreeOfTurn<'_>,
    ) -> bool {
        let Connection { stream, input, is_closed_by_peer, .. } = connection;
        let (dispatcher, outputs) = (&self.dispatcher, &mut self.outputs);
        let mut flow = Flow::Continue;
        let max_frame = self.services.config.jute_max_buffer_bytes as usize;
        let outcome =
            input.read_frames(stream, &mut self.scratch, max_frame, *is_closed_by_peer, |frame| {
                let tree = tree.get(|tree| {
                    if dispatcher.reactors[self.index].has_inbox_items() {
                        front.drain(now, tree, outputs);
                    }
                });
                let out = &mut outputs.buffers[slot as usize];
                flow = front.frame(now, tree, slot, frame, out.tail());
                // One read may bring thousands of requests with answers of a megabyte each.
                let continues =
                    flow == Flow::Continue && out.pending_bytes() <= PENDING_LIMIT_BYTES;
                if continues { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            });
        if !matches!(
            outcome,
            Ok(ReadOutcome::WouldBlock | ReadOutcome::Stopped | ReadOutcome::More)
        ) {
            tree.release();
        }
        match flow {
            Flow::Continue => {}
            Flow::Pause => connection.is_paused = true,
            Flow::Drop => return false,
            Flow::Close => connection.phase = connection.phase.ended(),
        }
        match outcome {
            Ok(ReadOutcome::WouldBlock) if connection.stream.has_more() => {
                list(&mut self.ready, connection, slot)
            }
            Ok(ReadOutcome::WouldBlock) => connection.is_readable = false,
            Ok(ReadOutcome::Stopped) => {}
            Ok(ReadOutcome::More) => list(&mut self.ready, connection, slot),
            Ok(ReadOutcome::Closed) => {
                info!(
                    "Unable to read additional data from client, it probably closed the socket: \
                     address = {}, session = {}",
                    JavaAddress(connection.peer),
                    front.session(slot)
                );
                self.recorder.add(Counter::ConnectionDropCount, 1);
                return false;
            }
            Ok(ReadOutcome::BadLength(length)) => {
                warn!(
                    "Close of session {}: Len error. A message from {} with advertised length of \
                     {length} is either a malformed message or too large to process (length is \
                     greater than jute.maxbuffer={max_frame})",
                    front.session(slot),
                    JavaAddress(connection.peer)
                );
                return false;
            }
            Err(error) => {
                debug!(
                    "Close of session {} of {}: {error}",
                    front.session(slot),
                    JavaAddress(connection.peer)
                );
                self.recorder.add(Counter::ConnectionDropCount, 1);
                return false;
            }
        }
        // A write has no reply yet.
        let is_idle =
            self.outputs.buffers[slot as usize].pending_bytes() == 0 && !connection.is_readable;
        if !is_idle || connection.phase.is_ending() {
            self.outputs.mark(slot);
        }
        true
    }

    /// Discards what a lingering connection receives. Returns false when the peer has closed its
    /// side.
    fn discard_input(&mut self, connection: &mut Connection) -> bool {
        loop {
            match connection.stream.read(&mut self.scratch) {
                Ok(0) => return false,
                Ok(_) => {}
                Err(error) => return error.kind() == io::ErrorKind::WouldBlock,
            }
        }
    }

    /// Finds out whether a connection begins with a four-letter word, and passes that on to be
    /// answered.
    fn read_beginning(
        &mut self,
        front: &mut Front,
        slot: u32,
        connection: &mut Connection,
    ) -> Beginning {
        match connection.input.read_prefix(&mut connection.stream, 4) {
            Ok(Prefix::Ready) => {}
            Ok(Prefix::WouldBlock) => {
                connection.is_readable = false;
                return Beginning::Wait;
            }
            Ok(Prefix::Closed) | Err(_) => return Beginning::Broken,
        }
        let word: [u8; 4] = connection.input.prefix()[..4].try_into().expect("four bytes");
        let Some(command) = Command::parse(&word) else {
            // No request begins like a record of TLS: it would be longer than any limit allows.
            let is_tls = first_bytes(&word) != FirstBytes::Plain
                && self.services.config.security.client_port_unification;
            if is_tls && !connection.stream.is_protected() {
                connection.phase = Phase::Handshake;
                return Beginning::Wait;
            }
            self.count_plain(connection);
            connection.phase = Phase::Requests;
            return Beginning::Requests;
        };
        let mut mask = None;
        // The mask follows the word. A refused word is answered without it.
        if command == Command::Stmk && self.services.config.four_letter_whitelist.allows(command) {
            match connection.input.read_prefix(&mut connection.stream, 12) {
                Ok(Prefix::Ready) => {
                    let bytes = connection.input.prefix()[4..12].try_into().expect("eight bytes");
                    mask = Some(i64::from_be_bytes(bytes));
                }
                Ok(Prefix::WouldBlock) => {
                    connection.is_readable = false;
                    return Beginning::Wait;
                }
                Ok(Prefix::Closed) | Err(_) => return Beginning::Broken,
            }
        }
        self.count_plain(connection);
        connection.phase = Phase::Word;
        connection.input.discard_prefix();
        front.count_received(slot, word.len());
        // The statistics in the answer include the question.
        self.record(clock::now(), front);
        info!(
            "Processing {} command from {}",
            String::from_utf8_lossy(&word),
            JavaAddress(connection.peer)
        );
        let alive = Arc::downgrade(connection.alive.insert(Arc::new(())));
        let question =
            Question { reactor: self.index, connection: connection.id(slot), command, mask, alive };
        if self.helpers.words.send(question).is_ok() { Beginning::Wait } else { Beginning::Broken }
    }

    /// Counts a connection without TLS, as Java does with Netty, without which it has no TLS.
    fn count_plain(&self, connection: &Connection) {
        if self.services.config.security.takes_tls_clients() && !connection.stream.is_protected() {
            let is_local = connection.peer.ip().to_canonical().is_loopback();
            self.services.metrics.count_lasting(if is_local {
                Lasting::NonMtlsLocal
            } else {
                Lasting::NonMtlsRemote
            });
        }
    }

    /// Gives a connection whose client begins with TLS to the threads for handshakes.
    fn begin_handshake(&mut self, front: &mut Front, slot: u32, mut connection: Connection) {
        front.closed(slot);
        let is_free = connection.stream.deregister(&self.registry).is_ok();
        let (Some(handshakes), Some(admission), true) =
            (&self.helpers.handshakes, connection.admission, is_free)
        else {
            return;
        };
        let received = connection.input.prefix().to_vec();
        let accepted = Accepted {
            stream: connection.stream,
            peer: connection.peer,
            admission,
            limits_later: None,
            is_by_secure_port: false,
            identities: Vec::new(),
        };
        handshakes.begin(accepted, received, &self.recorder);
    }

    /// Passes the writes of all connections to the core, and steps of logins that may block to
    /// their threads.
    fn submit(&mut self, now: Now, front: &mut Front) {
        if !front.exchanges.blocking.is_empty() {
            for step in front.exchanges.blocking.drain(..) {
                if let Some(logins) = &self.helpers.logins {
                    // The threads end after the reactors, so somebody receives it.
                    let _ = logins.send(Step { reactor: self.index, step });
                }
            }
        }
        if !front.submissions.is_empty() {
            self.dispatcher.handle(now, front.submissions.drain(..));
        }
    }

    /// Sends new output, and ends the connections that were waiting for that.
    fn send_outputs(&mut self, now: Now, front: &mut Front) {
        if front.is_lease_due(clock::now_ms) {
            self.drain(clock::later(now), front);
        }
        if self.services.is_leaving() {
            self.dismiss_answered(front);
        }
        // First the audit log: no client learns of a change that is not in it.
        if let (Some(audit), Some(auditor)) = (&self.services.audit, &mut front.audit) {
            auditor.lines.drain(..).for_each(|line| audit.change(&line));
        }
        let limit_ms = u64::from(self.services.config.clients.sessionless_cnxn_timeout_ms);
        while let Some(slot) = self.outputs.closes.pop() {
            if let Some(connection) = self.connections[slot as usize].as_deref_mut() {
                connection.phase = connection.phase.ended();
                if connection.is_blocked {
                    add_final_deadline(
                        &mut self.deadlines,
                        connection,
                        slot,
                        now.mono_ms,
                        limit_ms,
                    );
                }
            }
        }
        // Sending may end a connection, but gives none new output.
        for at in 0..self.outputs.dirty.len() {
            let slot = self.outputs.dirty[at];
            self.outputs.is_dirty[slot as usize] = false;
            self.send_output(now, front, slot);
        }
        self.outputs.dirty.clear();
        while self.lingering.len() > MOST_LINGERING {
            let Some(oldest) = self.lingering.pop_front() else { break };
            if self.find(oldest).is_some() {
                self.close(front, oldest.slot);
            }
        }
    }

    fn send_output(&mut self, now: Now, front: &mut Front, slot: u32) {
        if front.is_held(slot) {
            return self.hold_output(front, slot);
        }
        let Some(connection) = self.connections[slot as usize]
            .as_deref_mut()
            .filter(|connection| !connection.is_blocked)
        else {
            return;
        };
        let buffer = &mut self.outputs.buffers[slot as usize];
        let pending = buffer.pending_bytes();
        let was_full = pending > PENDING_LIMIT_BYTES;
        let flushed = buffer.flush(&mut connection.stream);
        if buffer.pending_bytes() < pending {
            connection.times.active_ms = now.mono_ms;
            if was_full {
                // Its pings have not been read for as long.
                front.heard(now, slot);
            }
        }
        let is_alive = match (flushed, connection.phase) {
            (Ok(FlushOutcome::Done), Phase::Answer) => {
                connection.phase = Phase::Lingering;
                connection.admission = None;
                self.lingering.push_back(connection.id(slot));
                front.hide(slot);
                list(&mut self.ready, connection, slot);
                connection.stream.shutdown_write().is_ok()
            }
            (Ok(FlushOutcome::Done), phase) => phase != Phase::Closing,
            (Ok(FlushOutcome::WouldBlock), phase) => {
                connection.is_blocked = true;
                if phase.is_ending() {
                    let limit_ms =
                        u64::from(self.services.config.clients.sessionless_cnxn_timeout_ms);
                    add_final_deadline(
                        &mut self.deadlines,
                        connection,
                        slot,
                        now.mono_ms,
                        limit_ms,
                    );
                }
                true
            }
            (Err(_), _) => false,
        };
        if !is_alive {
            self.close(front, slot);
        } else if was_full || connection.is_readable || front.has_backlog(slot) {
            list(&mut self.ready, connection, slot);
        }
    }

    /// Sends nothing on a connection that the member's lease does not cover. It is still read,
    /// which keeps its session alive.
    #[cold]
    fn hold_output(&mut self, front: &mut Front, slot: u32) {
        match self.connections[slot as usize].as_deref_mut() {
            Some(connection) if connection.phase.is_ending() => self.close(front, slot),
            Some(connection) if connection.is_readable => list(&mut self.ready, connection, slot),
            _ => {}
        }
    }

    fn find(&self, id: ConnectionId) -> Option<&Connection> {
        self.connections[id.slot as usize]
            .as_deref()
            .filter(|connection| connection.serial == id.serial)
    }

    /// Accepts new connections and distributes them among the reactors.
    fn accept(&mut self, now: Now, front: &mut Front) {
        if !self.ports.plain.as_mut().is_some_and(|port| port.is_accept_due(now.mono_ms)) {
            return;
        }
        for _ in 0..ACCEPTS_PER_TURN {
            let Some(port) = &mut self.ports.plain else { return };
            let accepted = match port.accept(&self.services, &self.recorder, now.mono_ms) {
                Next::Connection(accepted) => accepted,
                Next::Refused => continue,
                Next::Nothing => return,
            };
            let reactor = self.next_reactor;
            self.next_reactor = (reactor + 1) % self.dispatcher.reactors.len();
            if reactor == self.index {
                self.serve(now, front, accepted);
                continue;
            }
            let peer = accepted.peer;
            if self.dispatcher.reactors[reactor].tasks.push(ReactorTask::Serve(accepted)).is_err() {
                warn!("Too many connections at once: the one from {} is closed", JavaAddress(peer));
            }
        }
        self.ports.plain.iter_mut().for_each(|port| port.accept_at(now.mono_ms));
    }

    /// Accepts new connections on the port for TLS, and has their handshakes made.
    fn accept_secure(&mut self, now: Now) {
        let (Some(port), Some(handshakes)) = (&mut self.ports.secure, &self.helpers.handshakes)
        else {
            return;
        };
        if !port.is_accept_due(now.mono_ms) {
            return;
        }
        for _ in 0..ACCEPTS_PER_TURN {
            if !handshakes
                .take(port.accept(&self.services, &self.recorder, now.mono_ms), &self.recorder)
            {
                return;
            }
        }
        port.accept_at(now.mono_ms);
    }

    fn serve(&mut self, now: Now, front: &mut Front, mut accepted: Accepted) {
        let slot = front.accept(now, accepted.peer);
        if !accepted.identities.is_empty() {
            front.identify(slot, std::mem::take(&mut accepted.identities));
        }
        if accepted.is_by_secure_port {
            front.note_secure_port(slot);
        }
        let interest = Interest::READABLE | Interest::WRITABLE;
        if let Err(error) = accepted.stream.register(&self.registry, Token(slot as usize), interest)
        {
            warn!("The connection from {} cannot be polled: {error}", JavaAddress(accepted.peer));
            front.closed(slot);
            return;
        }
        let connection = Box::new(Connection::new(accepted, self.next_serial, now.mono_ms));
        self.next_serial += 1;
        let at = slot as usize;
        if at >= self.connections.len() {
            self.connections.resize_with(at + 1, || None);
            self.outputs.buffers.resize_with(at + 1, WriteBuffer::default);
            self.outputs.is_dirty.resize(at + 1, false);
        }
        self.outputs.buffers[at] = WriteBuffer::default();
        let connection = self.connections[at].insert(connection);
        list(&mut self.ready, connection, slot);
        self.deadlines.add(
            now.mono_ms + u64::from(self.services.config.clients.sessionless_cnxn_timeout_ms),
            connection.id(slot),
        );
    }

    fn run_tasks(&mut self, now: Now, front: &mut Front) {
        let mut tasks = std::mem::take(&mut self.tasks);
        self.dispatcher.reactors[self.index].tasks.take(&mut tasks);
        for task in tasks.drain(..) {
            match task {
                ReactorTask::Serve(accepted) => self.serve(now, front, accepted),
                ReactorTask::Login(step) => front.finish_login_step(step, &mut self.outputs),
                ReactorTask::Move(address) => {
                    self.ports.plain.iter_mut().for_each(|port| port.move_to(address, now.mono_ms))
                }
                ReactorTask::Answer { connection: ConnectionId { slot, serial }, text, unsent } => {
                    let connection = self.connections[slot as usize]
                        .as_mut()
                        .filter(|connection| connection.serial == serial);
                    let Some(connection) = connection else { continue };
                    connection.phase = connection.phase.ended();
                    connection.times.active_ms = now.mono_ms;
                    connection.answer = Some(Box::new(unsent));
                    let out = self.outputs.out(slot);
                    if out.is_empty() {
                        *out = text;
                    } else {
                        out.extend_from_slice(&text);
                    }
                }
            }
        }
        self.tasks = tasks;
    }

    /// Closes connections whose clients are silent, by Java's rule: nothing was read or written for
    /// the timeout of the session. Without a session the whole time is limited, and the peer of an
    /// ending connection has to take some bytes in each such time.
    fn close_silent(&mut self, now: Now, front: &mut Front) {
        let limit_ms = u64::from(self.services.config.clients.sessionless_cnxn_timeout_ms);
        if self.deadlines.next_ms().is_none_or(|at_ms| at_ms > now.mono_ms) {
            return;
        }
        for id in self.deadlines.take_due(now.mono_ms) {
            let Some(connection) = self.find(id) else { continue };
            let active_ms = connection.times.active_ms.max(self.delayed_ms);
            let end_ms = match connection.phase {
                Phase::Handshake
                | Phase::Word
                | Phase::Answer
                | Phase::Closing
                | Phase::Lingering => active_ms + limit_ms,
                // The session of a client that is gone expires first.
                Phase::Beginning | Phase::Requests if front.has_session(id.slot) => {
                    active_ms
                        + front.timeout_ms(id.slot)
                        + u64::from(self.services.config.tick_time_ms)
                }
                Phase::Beginning | Phase::Requests => connection.times.begun_ms + limit_ms,
            };
            if end_ms > now.mono_ms {
                self.deadlines.add(end_ms, id);
                continue;
            }
            debug!(
                "Closing the connection from {}: nothing was read or written for too long",
                JavaAddress(connection.peer)
            );
            self.recorder.add(Counter::SessionlessConnectionsExpired, 1);
            self.close(front, id.slot);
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
            self.outputs.buffers[slot as usize] = WriteBuffer::default();
            front.closed(slot);
        }
    }

    /// Moves the statistics of the front to the metrics.
    fn record(&mut self, now: Now, front: &mut Front) {
        let (recorder, stats) = (self.recorder.batch(), &mut front.stats);
        recorder.packets_received(stats.received - self.received_before);
        recorder.packets_sent(stats.sent - self.sent_before);
        (self.received_before, self.sent_before) = (stats.received, stats.sent);
        recorder.add(Counter::BytesReceivedCount, take(&mut stats.received_bytes));
        if stats.watch_bytes | stats.stale_replies | stats.large_rejected != 0 {
            recorder.add(Counter::WatchBytes, take(&mut stats.watch_bytes));
            recorder.add(Counter::StaleReplies, take(&mut stats.stale_replies));
            recorder.add(Counter::LargeRequestsRejected, take(&mut stats.large_rejected));
        }
        if let Some(Sizes { last, min, max }) = stats.sizes.take() {
            recorder.response_sizes(ResponseSizes {
                last: last as i64,
                min: min as i64,
                max: max as i64,
            });
        }
        if stats.connects > 0 {
            recorder.add(Counter::ConnectionRequestCount, take(&mut stats.connects));
            recorder.add(Counter::ConnectionRevalidateCount, take(&mut stats.revalidations));
            recorder.add(Counter::ConnectionRejected, take(&mut stats.throttled_connects));
            recorder.observe_all(
                Summary::ConnectionTokenDeficit,
                stats.token_deficits.drain(..).map(|deficit| deficit as i64),
            );
        }
        if !stats.answered.is_empty() {
            self.record_answered(now, stats);
        }
    }

    fn record_answered(&self, now: Now, stats: &mut FrontStats) {
        let recorder = &self.recorder;
        recorder.add(Counter::ResponseBytes, take(&mut stats.response_bytes));
        // One line for each turn: the slowest request stands for all.
        if let Some(limit_ms) = self.services.config.operator.slow_request_ms
            && let Some(slowest) = stats.answered.iter().max_by_key(|run| run.latency_ms)
            && slowest.latency_ms > u64::from(limit_ms)
        {
            self.dispatcher.log_slow_request(slowest.op, slowest.latency_ms);
        }
        for AnsweredRun { op, latency_ms, count } in stats.answered.drain(..) {
            let kind = if op.is_read() { RequestKind::Read } else { RequestKind::Update };
            recorder.requests_done(kind, latency_ms as i64, count);
        }
        self.services.note_paths(now, &mut stats.reads.paths);
        stats.reads.paths.note_one_of(self.services.busy_paths.one_of());
        stats.reads.bytes.drain(|name, bytes, times| {
            recorder.observe_times_for(SummarySet::ReadPerNamespace, name, bytes as i64, times);
        });
    }
}

/// Adds a connection to those that are read in the next turn.
fn list(ready: &mut VecDeque<u32>, connection: &mut Connection, slot: u32) {
    if !std::mem::replace(&mut connection.is_listed, true) {
        ready.push_back(slot);
    }
}

/// Gives an ending connection a deadline, once: from now on its peer must take some bytes within
/// each `limit_ms`.
fn add_final_deadline(
    deadlines: &mut Deadlines,
    connection: &mut Connection,
    slot: u32,
    now_ms: u64,
    limit_ms: u64,
) {
    if !std::mem::replace(&mut connection.has_final_deadline, true) {
        connection.times.active_ms = now_ms;
        deadlines.add(now_ms + limit_ms, connection.id(slot));
    }
}
