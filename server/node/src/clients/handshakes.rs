//! A thread pool that performs TLS handshakes with clients.
//!
//! One signature costs as much as a thousand reads, and after a restart all clients reconnect at
//! once. Handshakes therefore run at a lower priority than the reactors (the client I/O threads).
//! The sockets are non-blocking, so a slow client costs memory but never blocks a thread.
//! Established connections are passed to a reactor.

use crate::clients::client_port::{AcceptOutcome, record_refusal};
use crate::clients::connection::Accepted;
use crate::clients::deadlines::{ConnectionId, Deadlines};
use crate::clients::tasks::{ReactorTask, TaskQueues};
use crate::dispatch::services::Services;
use log::{debug, info, warn};
use oxkeeper_config::Failure;
use oxkeeper_monitor::four_letter::JavaAddress;
use oxkeeper_monitor::metrics::{Counter, LifetimeCounter, Recorder};
use oxkeeper_net::mio::event::Source;
use oxkeeper_net::mio::{Events, Interest, Poll, Token};
use oxkeeper_net::{FlushOutcome, Queue, Wakeup, WriteBuffer};
use oxkeeper_sasl::X509Scheme;
use oxkeeper_server_runtime::system::thread_group::{ShutdownStage, ThreadGroup};
use oxkeeper_server_runtime::tls::{ClientContext, Phase, PortMode, Session};
use std::collections::VecDeque;
use std::io::{self, Read};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

const WAKE: Token = Token(usize::MAX);
const EVENTS_PER_TURN: usize = 256;
/// The size of the read buffer. It is large enough for a whole handshake message, and small enough
/// that most of the requests which follow are left for the reactor to read.
const SCRATCH_BYTES: usize = 16 << 10;
/// Default for `netty.server.outstandingHandshake.limit`.
const MAX_HANDSHAKES: usize = 16_384;
/// Per-thread limit on the memory for partially received handshake messages.
const MAX_BUFFERED_BYTES: usize = 32 << 20;
/// The limit on reads per poll event while the input of a rejected client is discarded. If the
/// client has sent more, the rest stays unread, and the handshake timeout closes the connection.
const DISCARDED_READS: usize = 16;
/// Nice increment of the handshake threads.
const NICENESS: i32 = 10;
/// New handshakes to start before the thread polls those in progress again.
const STARTS_PER_TURN: usize = 4;

/// A handle for submitting connections to the pool.
pub struct Handshakes {
    /// One for each thread.
    queues: Vec<Arc<Queue<PendingHandshake>>>,
    next_queue: AtomicUsize,
    in_progress: Arc<AtomicUsize>,
    max_concurrent: usize,
}

/// A connection whose client begins with TLS.
struct PendingHandshake {
    accepted: Accepted,
    /// Bytes that a reactor has already read to detect TLS.
    received: Vec<u8>,
    _permit: HandshakePermit,
}

/// Counts a handshake until it is dropped.
struct HandshakePermit(Arc<AtomicUsize>);

impl Drop for HandshakePermit {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Handshakes {
    /// Starts one thread per reactor.
    ///
    /// # Errors
    /// A thread or its poll cannot be created.
    pub fn start(
        threads: &mut ThreadGroup,
        services: &Arc<Services>,
        tasks: &TaskQueues,
        context: &Arc<ClientContext>,
    ) -> Result<Arc<Self>, Failure> {
        let mut queues = Vec::new();
        for index in 1..=tasks.len() {
            let poll = Poll::new().map_err(Failure::with_context("epoll"))?;
            let wakeup =
                Wakeup::for_poll(poll.registry(), WAKE).map_err(Failure::with_context("epoll"))?;
            let queue = Queue::new(MAX_HANDSHAKES, wakeup.clone());

            let thread = HandshakeThread::new(
                services.clone(),
                tasks.clone(),
                context.clone(),
                poll,
                queue.clone(),
                wakeup.clone(),
            );
            threads.spawn_with_stop(
                ShutdownStage::Reactors,
                &format!("TlsHandshake-{index}"),
                move || wakeup.wake(),
                move || thread.run(),
            )?;
            queues.push(queue);
        }

        let max_concurrent = services
            .config
            .security
            .max_handshakes
            .map_or(MAX_HANDSHAKES, |max_concurrent| max_concurrent as usize);
        Ok(Arc::new(Self {
            queues,
            next_queue: AtomicUsize::new(0),
            in_progress: services.tls_handshakes.clone(),
            max_concurrent,
        }))
    }

    /// Returns the limit on concurrent handshakes per IP address, which leaves capacity for others.
    pub fn max_per_address(&self) -> usize {
        (self.max_concurrent / 2).max(1)
    }

    /// Begins a handshake, unless there are too many. `received` are bytes that have been read
    /// already.
    pub(crate) fn begin(&self, accepted: Accepted, received: Vec<u8>, recorder: &Recorder) {
        let permit = HandshakePermit(self.in_progress.clone());
        let before = self.in_progress.fetch_add(1, Ordering::Relaxed);
        let peer = accepted.peer;
        let index = self.next_queue.fetch_add(1, Ordering::Relaxed) % self.queues.len();
        let queue = &self.queues[index];

        if before >= self.max_concurrent
            || queue.push(PendingHandshake { accepted, received, _permit: permit }).is_err()
        {
            warn!(
                "Too many concurrent TLS handshakes ({before}); closing the connection from {}",
                JavaAddress(peer)
            );
            recorder.add(Counter::TlsHandshakeExceeded, 1);
        }
    }

    /// Begins the handshake if the secure port has accepted a connection. Returns false if no
    /// connection could be accepted, so that the caller stops accepting.
    pub(crate) fn submit_accepted(&self, outcome: AcceptOutcome, recorder: &Recorder) -> bool {
        match outcome {
            AcceptOutcome::Connection(accepted) => self.begin(accepted, Vec::new(), recorder),
            AcceptOutcome::Refused => {}
            AcceptOutcome::Nothing => return false,
        }
        true
    }
}

/// The state of one handshake thread.
struct HandshakeThread {
    services: Arc<Services>,
    tasks: TaskQueues,
    context: Arc<ClientContext>,
    x509: X509Scheme,
    recorder: Recorder,
    poll: Poll,
    queue: Arc<Queue<PendingHandshake>>,
    wakeup: Arc<Wakeup>,
    /// Indexed by slot, which is also the poll token.
    clients: Vec<Option<Client>>,
    /// The slots of the clients whose handshakes have not started. Handshakes in progress have
    /// priority, so that in a burst they complete steadily instead of all at the end.
    not_started: VecDeque<u32>,
    free_slots: Vec<u32>,
    next_serial: u64,
    deadlines: Deadlines,
    /// The total time that this thread has spent working. It does not count towards handshake
    /// timeouts, so that clients do not time out merely because the thread is overloaded.
    busy_time: Duration,
    /// The total size of the partially received handshake messages of this thread's clients.
    buffered_bytes: usize,
    scratch: Vec<u8>,
    /// The reactor that got the last established connection. They are distributed round-robin.
    next_reactor: usize,
}

/// A client in a handshake.
struct Client {
    pending: PendingHandshake,
    session: Session,
    /// Application data that the client sent right after its handshake.
    plain: Vec<u8>,
    unsent: WriteBuffer,
    /// Distinguishes this client from earlier ones in the same slot, whose deadlines may still be
    /// queued.
    serial: u64,
    stage: Stage,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The client waits in `not_started`, and its events are ignored.
    Queued,
    Negotiating,
    /// A TLS alert has been sent, and the refusal is logged. Further input is discarded, because
    /// closing with unread bytes would send a TCP reset and could drop the alert.
    Refused,
}

/// The state of a handshake after a step.
enum Progress {
    Pending,
    Complete,
    /// The client violated the protocol, or its certificate was rejected.
    Refused(String),
}

impl HandshakeThread {
    fn new(
        services: Arc<Services>,
        tasks: TaskQueues,
        context: Arc<ClientContext>,
        poll: Poll,
        queue: Arc<Queue<PendingHandshake>>,
        wakeup: Arc<Wakeup>,
    ) -> Self {
        Self {
            x509: oxkeeper_server_runtime::sasl::x509_scheme(&services.config),
            recorder: services.metrics.recorder(),
            services,
            tasks,
            context,
            poll,
            queue,
            wakeup,
            clients: Vec::new(),
            not_started: VecDeque::new(),
            free_slots: Vec::new(),
            next_serial: 0,
            deadlines: Deadlines::default(),
            busy_time: Duration::ZERO,
            buffered_bytes: 0,
            scratch: vec![0; SCRATCH_BYTES],
            next_reactor: 0,
        }
    }

    /// Returns the clock for handshake timeouts: monotonic time minus this thread's busy time.
    fn timeout_clock_ms(&self) -> u64 {
        self.services.now().mono_ms.saturating_sub(self.busy_time.as_millis() as u64)
    }

    fn run(mut self) {
        if let Err(error) = oxkeeper_kernel::threads::lower_priority(NICENESS) {
            debug!("Cannot lower the priority of the TLS handshake thread: {error}");
        }

        let mut events = Events::with_capacity(EVENTS_PER_TURN);
        let mut incoming = Vec::new();
        while !self.services.is_stopping() {
            self.wait_for_events(&mut events);

            let started = Instant::now();
            self.queue.take(&mut incoming);
            for pending in incoming.drain(..) {
                self.register(pending);
            }

            let mut count = 0;
            for event in &events {
                count += 1;
                if event.token() != WAKE {
                    self.advance(event.token().0 as u32);
                }
            }
            self.start_batch();
            self.busy_time += started.elapsed();

            // Check the timeouts only if the poll has returned all events. After a full batch, a
            // client that has sent its data in time may still be waiting for its event.
            if count < EVENTS_PER_TURN {
                self.close_timed_out();
            }
        }
    }

    /// Polls the sockets. Sleeps only if no handshake is waiting to be started.
    fn wait_for_events(&mut self, events: &mut Events) {
        let timeout = self.deadlines.next_ms().map(|at_ms| {
            Duration::from_millis(at_ms.saturating_sub(self.timeout_clock_ms()).max(1))
        });
        let may_sleep =
            self.wakeup.prepare_to_sleep(|| !self.queue.is_empty() || self.services.is_stopping());
        let is_idle = may_sleep && self.not_started.is_empty();

        let polled = self.poll.poll(events, if is_idle { timeout } else { Some(Duration::ZERO) });
        self.wakeup.awake();
        if let Err(error) = polled
            && error.kind() != io::ErrorKind::Interrupted
        {
            panic!("epoll: {error}");
        }
    }

    fn register(&mut self, mut pending: PendingHandshake) {
        // No port accepts TLS before the certificates are loaded.
        let Some(context) = self.context.get() else { return };

        let slot = self.free_slots.pop().unwrap_or_else(|| {
            self.clients.push(None);
            self.clients.len() as u32 - 1
        });
        let interest = Interest::READABLE | Interest::WRITABLE;
        if let Err(error) =
            pending.accepted.stream.register(self.poll.registry(), Token(slot as usize), interest)
        {
            warn!(
                "Cannot poll the connection from {}; closing it: {error}",
                JavaAddress(pending.accepted.peer)
            );
            self.free_slots.push(slot);
            return;
        }

        let address = pending.accepted.peer.ip().to_string();
        let session = context.accept(PortMode::Tls, &[&address]);
        let serial = self.next_serial;
        self.next_serial += 1;
        let timeout_ms = u64::from(self.services.config.clients.sessionless_cnxn_timeout_ms);
        self.deadlines.add(self.timeout_clock_ms() + timeout_ms, ConnectionId { slot, serial });

        self.clients[slot as usize] = Some(Client {
            pending,
            session,
            plain: Vec::new(),
            unsent: WriteBuffer::default(),
            serial,
            stage: Stage::Queued,
        });
        self.not_started.push_back(slot);
    }

    fn start_batch(&mut self) {
        for _ in 0..STARTS_PER_TURN {
            let Some(slot) = self.not_started.pop_front() else { return };
            if let Some(client) = &mut self.clients[slot as usize] {
                client.stage = Stage::Negotiating;
                self.advance(slot);
            }
        }
    }

    /// Advances a handshake as far as the received bytes allow.
    fn advance(&mut self, slot: u32) {
        let is_started = |client: &mut Client| client.stage != Stage::Queued;
        let Some(client) = self.clients[slot as usize].take_if(is_started) else { return };

        // Let a reactor that is waiting for this CPU run first. Despite this thread's lower
        // priority, the reactor could otherwise wait for the next scheduler tick, up to 4 ms.
        std::thread::yield_now();

        self.buffered_bytes -= client.session.waiting_bytes();
        match self.step(client) {
            Some(client) => {
                self.buffered_bytes += client.session.waiting_bytes();
                self.clients[slot as usize] = Some(client);
            }
            None => self.free_slots.push(slot),
        }
    }

    /// Handles a client's input. Returns the client if it stays with this thread.
    fn step(&mut self, mut client: Client) -> Option<Client> {
        let peer = client.pending.accepted.peer;
        let progress = match client.stage {
            // An error means that the client has closed its connection.
            Stage::Refused => Ok(client.discard_input(&mut self.scratch).ok()?),
            Stage::Queued | Stage::Negotiating => client.advance(&mut self.scratch),
        };

        // Clients with small messages continue even when others have used up the memory.
        let bytes = client.session.waiting_bytes();
        let has_room = self.buffered_bytes + bytes <= MAX_BUFFERED_BYTES || bytes < SCRATCH_BYTES;
        let (reason, staying) = match progress {
            Ok(Progress::Pending) if has_room => return Some(client),
            Ok(Progress::Pending) => {
                ("the memory limit for incomplete TLS handshakes is reached".to_owned(), None)
            }
            Ok(Progress::Complete) => (self.admit(client).err()?, None),
            Ok(Progress::Refused(reason)) => {
                (reason, Some(Client { stage: Stage::Refused, ..client }))
            }
            Err(reason) => (reason, None),
        };
        self.refuse(peer, &reason);
        staying
    }

    /// Gives an open connection to a reactor.
    fn admit(&mut self, client: Client) -> Result<(), String> {
        let Client { pending, session, plain, .. } = client;
        let Accepted {
            mut stream, peer, admission, limits_after_handshake, is_on_secure_port, ..
        } = pending.accepted;

        // From here on the connection counts towards `maxClientCnxns` and `maxCnxns`.
        let admission = match limits_after_handshake {
            None => admission,
            Some(limits) => match limits.admit(peer.ip()) {
                Ok(counted) => counted,
                Err(refusal) => {
                    record_refusal(refusal, peer, &self.recorder);
                    let now_ms = self.services.now().mono_ms;
                    self.services.health.refused_connections.record(&limits, peer.ip(), now_ms);
                    return Ok(());
                }
            },
        };

        stream.deregister(self.poll.registry()).map_err(|error| error.to_string())?;
        let identities = session
            .peer()
            .and_then(|peer| {
                oxkeeper_server_runtime::sasl::certificate_identities(&self.x509, &peer)
            })
            .unwrap_or_default();
        if let Some(identity) = identities.last() {
            info!("Authenticated Id '{}' for Scheme 'x509'", identity.id);
        }

        let established = session.into_records().map_err(|error| error.to_string())?;
        let stream = stream.into_encrypted(
            Box::new(established.records.with_record_per_frame()),
            plain,
            established.incomplete,
        );

        self.next_reactor = (self.next_reactor + 1) % self.tasks.len();
        let accepted = Accepted {
            stream,
            peer,
            admission,
            limits_after_handshake: None,
            is_on_secure_port,
            identities,
        };
        let submitted = self.tasks[self.next_reactor].push(ReactorTask::Serve(accepted));
        submitted.map_err(|_| "the client I/O thread is overloaded".to_owned())
    }

    fn refuse(&self, peer: SocketAddr, reason: &str) {
        // Operators search for ZooKeeper's wording.
        warn!("Unsuccessful handshake with session 0x0 of {}: {reason}", JavaAddress(peer));
        self.recorder.add(Counter::UnsuccessfulHandshake, 1);
        self.services.metrics.increment_lifetime_counter(LifetimeCounter::AuthFailed);
    }

    /// Closes connections whose clients have not finished their handshakes in time.
    fn close_timed_out(&mut self) {
        for ConnectionId { slot, serial } in self.deadlines.take_due(self.timeout_clock_ms()) {
            if let Some(client) =
                self.clients[slot as usize].take_if(|client| client.serial == serial)
            {
                self.buffered_bytes -= client.session.waiting_bytes();
                self.free_slots.push(slot);
                if client.stage != Stage::Refused {
                    self.refuse(client.pending.accepted.peer, "the TLS handshake timed out");
                }
            }
        }
    }
}

impl Client {
    fn advance(&mut self, scratch: &mut [u8]) -> Result<Progress, String> {
        let stream = &mut self.pending.accepted.stream;
        let mut received = std::mem::take(&mut self.pending.received);
        while self.session.phase() != Phase::Open {
            let bytes = if received.is_empty() {
                match stream.read(scratch) {
                    Ok(0) => return Err("the client closed the connection".to_owned()),
                    Ok(count) => &mut scratch[..count],
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                    Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                    Err(error) => return Err(error.to_string()),
                }
            } else {
                &mut received[..]
            };

            match self.session.receive(bytes, &mut self.plain, self.unsent.tail()) {
                Ok(Phase::Ended) => return Err("the client closed the TLS session".to_owned()),
                Ok(_) => {}
                Err(refusal) => {
                    let alert_result =
                        self.unsent.flush(stream).and_then(|_| stream.shutdown_write());
                    return alert_result
                        .map(|()| Progress::Refused(refusal.to_string()))
                        .map_err(|_| refusal.to_string());
                }
            }
            received.clear();
        }

        match self.unsent.flush(stream) {
            Ok(FlushOutcome::Done) if self.session.phase() == Phase::Open => Ok(Progress::Complete),
            Ok(_) => Ok(Progress::Pending),
            Err(error) => Err(error.to_string()),
        }
    }

    /// Discards what a refused client sends, until it closes the connection.
    fn discard_input(&mut self, scratch: &mut [u8]) -> Result<Progress, String> {
        for _ in 0..DISCARDED_READS {
            match self.pending.accepted.stream.read(scratch) {
                Ok(0) => return Err("the client closed the connection".to_owned()),
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) => return Err(error.to_string()),
            }
        }
        Ok(Progress::Pending)
    }
}
