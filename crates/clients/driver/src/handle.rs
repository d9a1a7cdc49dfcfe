//! A client on its own thread.
//!
//! Callers encode their requests into an outbox, which has its own lock. In each turn, the handle's
//! thread takes all of them at once, reads all bytes of the socket, and writes once. Between turns
//! it waits in a poll, and callers wake it only then.

use crate::engine::{Engine, Incoming, LINK, PROBE, Turn, WAKE};
use crate::{Batch, Security};
use oxkeeper_base::unpoisoned;
use oxkeeper_client::{
    AddressFamily, Chroot, Client, HostPort, Level, LogEvent, Operation, Options, Password,
    PendingRequests, RequestBatch, State, SubmitError, TableKind, WatcherId, WatchesToRemove,
};
use oxkeeper_net::mio::{Events, Poll};
use oxkeeper_net::{AddressOrder, Wakeup};
use oxkeeper_proto::SessionId;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread::{self, JoinHandle, ThreadId};
use std::time::{Duration, Instant};

/// Receives replies and events on the handle's thread. No lock is held, so a sink may call all
/// methods of the handle, except that [`Handle::join`] does not wait there.
pub trait Sink: Send {
    /// Handles a batch of at least one delivery. The batch is cleared and reused afterwards; to
    /// keep it, take it with `std::mem::take`.
    fn deliver(&mut self, batch: &mut Batch);

    /// Writes a line to the log. It comes before the deliveries that it explains.
    fn log(&mut self, level: Level, text: &str) {
        to_log_crate(level, text);
    }

    /// Works like [`Sink::log`], and also says what the line reports. Not a stable interface.
    #[doc(hidden)]
    fn log_event(&mut self, level: Level, _event: &LogEvent, text: &str) {
        self.log(level, text);
    }
}

pub(crate) fn to_log_crate(level: Level, text: &str) {
    let level = match level {
        Level::Error => log::Level::Error,
        Level::Warn => log::Level::Warn,
        Level::Info => log::Level::Info,
        Level::Debug => log::Level::Debug,
    };
    log::log!(target: "oxkeeper::client", level, "{text}");
}

/// Resolves names. It may block, since it runs on its own thread, and is not called if all hosts
/// are addresses.
pub trait Resolve: Send + Sync {
    /// Returns the addresses of a host, each with its port.
    ///
    /// # Errors
    /// The name is unknown, or no name server answers.
    fn resolve(&self, host: &HostPort) -> io::Result<Vec<SocketAddr>>;
}

/// The resolver of the system (`getaddrinfo`).
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemResolver;

impl Resolve for SystemResolver {
    fn resolve(&self, host: &HostPort) -> io::Result<Vec<SocketAddr>> {
        oxkeeper_net::look_up(&host.host, host.port)
    }
}

/// What [`Handle::start`] needs besides the sink.
pub struct StartOptions {
    /// The servers, the session timeout and the other settings of the state machine.
    pub client: Options,
    /// Name of the thread, of which Linux shows 15 bytes.
    pub thread_name: String,
    /// Turns host names into addresses; by default [`SystemResolver`].
    pub resolver: Arc<dyn Resolve>,
    /// Addresses of the hosts, in the same order, if they are known already.
    pub resolved: Option<Vec<Vec<SocketAddr>>>,
    /// TLS and SASL. It sets the options of the same names in `client`.
    pub security: Security,
}

impl StartOptions {
    /// Creates options with the system's resolver.
    pub fn new(client: Options) -> Self {
        Self {
            client,
            thread_name: "zk-io".to_string(),
            resolver: Arc::new(SystemResolver),
            resolved: None,
            security: Security::default(),
        }
    }
}

/// A client on its own thread. Clones refer to the same client. Without [`Handle::close`], dropping
/// the last one drops the connection and leaves the session to time out.
#[derive(Clone)]
pub struct Handle {
    shared: Arc<Shared>,
    /// Shared by all clones of the handle, but not by the I/O thread, which also holds `shared`. So
    /// the `Owner` is dropped with the last handle, and then stops the client.
    _owners: Arc<Owner>,
}

struct Owner(Arc<Shared>);

impl Drop for Owner {
    fn drop(&mut self) {
        self.0.with_client(|client, _| client.abandon());
    }
}

/// State that handles and thread share. Lock order: engine, then outbox or inbox.
pub(crate) struct Shared {
    chroot: Chroot,
    wakeup: Arc<Wakeup>,
    outbox: Mutex<Outbox>,
    engine: Mutex<Engine>,
    /// Results of DNS lookups and SASL steps.
    inbox: Arc<Inbox>,
    /// Set after a caller has used the engine directly. The thread must then run another turn
    /// before it sleeps, to handle the outputs and new timers.
    needs_poll: AtomicBool,
    /// A copy of the session's [`State::code`], which can be read without the engine's lock.
    state: AtomicI32,
    /// The origin of the state machine's clock.
    started_at: Instant,
    exit: ThreadExit,
}

/// Results of other threads for the handle's thread.
pub(crate) struct Inbox {
    pub items: Mutex<Vec<Incoming>>,
    pub wakeup: Arc<Wakeup>,
}

impl Inbox {
    pub(crate) fn push(&self, item: Incoming) {
        lock(&self.items).push(item);
        self.wakeup.wake();
    }
}

#[derive(Default)]
struct Outbox {
    batch: RequestBatch,
    /// Error for all further requests, once the client is closed or its session is over.
    refusal: Option<SubmitError>,
}

/// Lets callers wait for the handle's thread to exit.
#[derive(Default)]
struct ThreadExit {
    thread: Mutex<Option<JoinHandle<()>>>,
    id: Mutex<Option<ThreadId>>,
    has_exited: Mutex<bool>,
    exited: Condvar,
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // A panic can only come from a failed assertion, which leaves the data usable.
    unpoisoned(mutex.lock())
}

impl Shared {
    fn now_ms(&self) -> u64 {
        self.started_at.elapsed().as_millis() as u64
    }

    /// Calls the state machine from a caller's thread. The outbox is submitted first, to keep the
    /// order of requests. Afterwards the handle's thread is woken to process the outputs.
    fn with_client<T>(&self, work: impl FnOnce(&mut Client, u64) -> T) -> T {
        let now_ms = self.now_ms();
        let mut engine = lock(&self.engine);
        self.take_requests(&mut engine, now_ms);
        let result = work(engine.client(), now_ms);
        self.publish(&mut engine);
        drop(engine);

        self.needs_poll.store(true, Ordering::SeqCst);
        self.wakeup.wake();
        result
    }

    /// Encodes a request into the outbox, unless requests are refused.
    #[inline]
    fn enqueue(&self, tag: u64, operation: &Operation<'_>) -> Result<(), SubmitError> {
        let mut outbox = lock(&self.outbox);
        if let Some(refusal) = outbox.refusal {
            return Err(refusal);
        }
        outbox.batch.push(&self.chroot, tag, operation)
    }

    /// Submits the requests in the outbox.
    fn take_requests(&self, engine: &mut Engine, now_ms: u64) {
        let spare = engine.spare();
        {
            let mut outbox = lock(&self.outbox);
            if outbox.batch.is_empty() {
                return;
            }
            std::mem::swap(&mut outbox.batch, spare);
        }
        engine.submit_spare(now_ms);
    }

    /// Copies the state of the session, so that callers can read it without the engine's lock.
    fn publish(&self, engine: &mut Engine) {
        let state = engine.client().state();
        if self.state.swap(state.code(), Ordering::SeqCst) != state.code() && state.is_over() {
            lock(&self.outbox).refusal.get_or_insert(SubmitError::InvalidState);
        }
    }

    fn has_work(&self) -> bool {
        self.needs_poll.load(Ordering::SeqCst)
            || !lock(&self.outbox).batch.is_empty()
            || !lock(&self.inbox.items).is_empty()
    }

    fn is_own_thread(&self) -> bool {
        *lock(&self.exit.id) == Some(thread::current().id())
    }
}

impl Handle {
    /// Starts the thread, which connects to a server.
    ///
    /// # Errors
    /// The system cannot create a poll or a thread, or `client` asks for TLS or SASL and `security`
    /// has none.
    pub fn start(mut options: StartOptions, sink: Box<dyn Sink>) -> io::Result<Self> {
        if options.client.tls && !options.security.has_tls()
            || options.client.sasl && !options.security.has_login()
        {
            let text = "client.tls or client.sasl is set, but `security` has no matching settings; \
                        create them with Security::from_properties";
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        }
        options.client.tls = options.security.has_tls();
        options.client.sasl = options.security.has_login();

        let poll = Poll::new()?;
        let wakeup = Wakeup::for_poll(poll.registry(), WAKE)?;
        let inbox = Arc::new(Inbox { items: Mutex::default(), wakeup: Arc::clone(&wakeup) });
        let chroot = options.client.chroot.clone();
        let hosts = options.client.hosts.clone();

        let mut client = Client::new(0, options.client);
        match AddressOrder::of_process() {
            AddressOrder::Ipv4First => client.prefer_family(AddressFamily::Ipv4),
            AddressOrder::Ipv6First => client.prefer_family(AddressFamily::Ipv6),
            AddressOrder::System => {}
        }

        let registry = poll.registry().try_clone()?;
        let mut engine =
            Engine::new(client, registry, options.resolver, options.security, Arc::clone(&inbox));
        if let Some(resolved) = options.resolved {
            engine.client().set_resolved_servers(0, hosts, resolved);
        }

        let shared = Arc::new(Shared {
            chroot,
            wakeup,
            outbox: Mutex::default(),
            engine: Mutex::new(engine),
            inbox,
            needs_poll: AtomicBool::new(true),
            state: AtomicI32::new(State::NotConnected.code()),
            started_at: Instant::now(),
            exit: ThreadExit::default(),
        });

        let on_thread = Arc::clone(&shared);
        let thread = thread::Builder::new().name(options.thread_name).spawn(move || {
            let exit_guard = ExitGuard(&on_thread);
            *lock(&on_thread.exit.id) = Some(thread::current().id());
            run(&on_thread, poll, sink);
            drop(exit_guard);
        })?;
        *lock(&shared.exit.thread) = Some(thread);

        Ok(Self { _owners: Arc::new(Owner(Arc::clone(&shared))), shared })
    }

    /// Submits a request. Its completion is delivered exactly once, with the tag. Requests of one
    /// thread complete in order.
    ///
    /// # Errors
    /// The request was refused, and has no completion.
    #[inline]
    pub fn submit(&self, tag: u64, operation: &Operation<'_>) -> Result<(), SubmitError> {
        self.shared.enqueue(tag, operation)?;
        self.shared.wakeup.wake();
        Ok(())
    }

    /// Submits a request for whose completion the caller will wait. If possible, the caller's
    /// thread writes it to the socket, which saves waking the handle's thread. For many requests in
    /// a row [`Self::submit`] is cheaper.
    ///
    /// # Errors
    /// As [`Self::submit`].
    pub fn submit_now(&self, tag: u64, operation: &Operation<'_>) -> Result<(), SubmitError> {
        self.shared.enqueue(tag, operation)?;

        if let Ok(mut engine) = self.shared.engine.try_lock()
            && engine.can_write()
        {
            let now_ms = self.shared.now_ms();
            self.shared.take_requests(&mut engine, now_ms);
            if engine.write(now_ms) {
                return Ok(());
            }
            drop(engine);

            // The handle's thread writes the rest, or reports the error.
            self.shared.needs_poll.store(true, Ordering::SeqCst);
        }

        self.shared.wakeup.wake();
        Ok(())
    }

    /// See [`Client::remove_watches`].
    ///
    /// # Errors
    /// As there.
    pub fn remove_watches(
        &self,
        tag: u64,
        path: &[u8],
        which: WatchesToRemove,
        watcher: Option<WatcherId>,
        is_local: bool,
    ) -> Result<(), SubmitError> {
        self.shared.with_client(|client, now_ms| {
            client.remove_watches(now_ms, tag, path, which, watcher, is_local)
        })
    }

    /// See [`Client::fail_waiting`].
    pub fn fail_waiting(&self, error: oxkeeper_proto::ErrorCode) {
        self.shared.with_client(|client, _| client.fail_waiting(error));
    }

    /// See [`Client::watched`].
    pub fn watched(&self, path: &[u8]) -> Vec<TableKind> {
        lock(&self.shared.engine).client().watched(path)
    }

    /// See [`Client::add_auth`].
    ///
    /// # Errors
    /// As there.
    pub fn add_auth(&self, tag: u64, scheme: &[u8], credentials: &[u8]) -> Result<(), SubmitError> {
        self.shared.with_client(|client, now_ms| client.add_auth(now_ms, tag, scheme, credentials))
    }

    /// Begins to close the session, and refuses further requests. The thread exits after delivering
    /// `Delivery::Closed`; see [`Client::close`] for how long that may take. Further calls have no
    /// effect.
    pub fn close(&self, pending: PendingRequests) {
        lock(&self.shared.outbox).refusal = Some(SubmitError::Closing);
        self.shared.with_client(|client, now_ms| client.close(now_ms, pending));
    }

    /// Waits for the thread to exit, and returns whether it has. From the sink it returns false at
    /// once.
    pub fn join(&self, timeout: Duration) -> bool {
        if self.shared.is_own_thread() {
            return false;
        }

        let exit = &self.shared.exit;
        let waited = exit.exited.wait_timeout_while(lock(&exit.has_exited), timeout, |it| !*it);
        let has_exited = *unpoisoned(waited).0;
        if has_exited && let Some(thread) = lock(&exit.thread).take() {
            // The thread is about to return. If the sink has panicked, the thread has reported it.
            drop(thread.join());
        }
        has_exited
    }

    /// See [`Client::set_servers`].
    pub fn set_servers(&self, hosts: Vec<HostPort>) {
        self.shared.with_client(|client, now_ms| client.set_servers(now_ms, hosts));
    }

    /// See [`Client::set_resolved_servers`].
    pub fn set_resolved_servers(&self, hosts: Vec<HostPort>, addresses: Vec<Vec<SocketAddr>>) {
        self.shared
            .with_client(|client, now_ms| client.set_resolved_servers(now_ms, hosts, addresses));
    }

    /// See [`Options::resolution_delay_ms`].
    pub fn set_resolution_delay_ms(&self, delay_ms: i64) {
        self.shared.with_client(|client, _| client.set_resolution_delay_ms(delay_ms));
    }

    /// See [`Client::cycle_next_server`].
    pub fn cycle_next_server(&self) {
        self.shared.with_client(|client, _| client.cycle_next_server());
    }

    /// See [`Client::set_default_watcher`].
    pub fn set_default_watcher(&self, watcher: WatcherId) {
        self.shared.with_client(|client, _| client.set_default_watcher(watcher));
    }

    /// Returns the state of the session.
    pub fn state(&self) -> State {
        State::from_code(self.shared.state.load(Ordering::SeqCst))
    }

    /// Returns the id and password of the session.
    pub fn session(&self) -> (SessionId, Password) {
        let mut engine = lock(&self.shared.engine);
        let client = engine.client();
        (client.session(), *client.password())
    }

    /// Returns the session timeout: the one asked for, and once connected the negotiated one.
    pub fn session_timeout_ms(&self) -> i32 {
        lock(&self.shared.engine).client().session_timeout_ms()
    }

    /// Returns the server of the connection, or of the last attempt.
    pub fn server(&self) -> Option<SocketAddr> {
        lock(&self.shared.engine).client().server()
    }

    /// Returns the prefix of all paths.
    pub fn chroot(&self) -> &Chroot {
        &self.shared.chroot
    }

    /// Returns the number of requests without a reply.
    pub fn pending_count(&self) -> usize {
        let pending = lock(&self.shared.engine).client().pending_count();
        pending + lock(&self.shared.outbox).batch.len()
    }

    /// Drops the connection and stops the thread without closing the session, which the server
    /// keeps until it times out. Requests in flight complete with [`SubmitError::CLOSING`].
    pub fn abandon(&self) {
        lock(&self.shared.outbox).refusal = Some(SubmitError::Closing);
        self.shared.with_client(|client, _| client.abandon());
    }

    /// Returns whether the caller is the handle's thread, which must not wait for itself.
    pub fn is_own_thread(&self) -> bool {
        self.shared.is_own_thread()
    }
}

/// Reports that the thread exits, also after a panic of the sink.
struct ExitGuard<'a>(&'a Shared);

impl Drop for ExitGuard<'_> {
    fn drop(&mut self) {
        lock(&self.0.outbox).refusal = Some(SubmitError::Closing);
        *lock(&self.0.exit.has_exited) = true;
        self.0.exit.exited.notify_all();
    }
}

/// Bytes read at a time.
const READ_BYTES: usize = 64 * 1024;

/// The event loop of the handle's thread.
fn run(shared: &Shared, mut poll: Poll, mut sink: Box<dyn Sink>) {
    let mut events = Events::with_capacity(16);
    let mut turn = Turn::new(READ_BYTES);

    loop {
        // Cleared before the engine runs, so that a later call is not missed.
        shared.needs_poll.store(false, Ordering::SeqCst);
        let now_ms = shared.now_ms();

        let mut engine = lock(&shared.engine);
        let is_closed = drive_engine(shared, &mut engine, now_ms, &mut turn);
        let timer_ms = engine.next_timer_ms();
        // The sink may call the handle, which takes this lock.
        drop(engine);

        deliver(&mut turn, &mut *sink);
        if is_closed {
            return;
        }

        let may_sleep = !turn.has_more && shared.wakeup.prepare_to_sleep(|| shared.has_work());
        let timeout = if may_sleep {
            timer_ms.map(|timer_ms| Duration::from_millis(timer_ms.saturating_sub(shared.now_ms())))
        } else {
            Some(Duration::ZERO)
        };
        if let Err(error) = poll.poll(&mut events, timeout)
            && error.kind() != io::ErrorKind::Interrupted
        {
            // Without a poll the client cannot continue.
            sink.log(Level::Error, &format!("poll: {error}"));
            lock(&shared.engine).client().abandon();
        }
        shared.wakeup.awake();

        record_readiness(&events, &mut turn);
    }
}

/// Reads, submits queued requests, runs timers and writes. Returns whether the client is closed.
fn drive_engine(shared: &Shared, engine: &mut Engine, now_ms: u64, turn: &mut Turn) -> bool {
    for item in std::mem::take(&mut *lock(&shared.inbox.items)) {
        engine.incoming(now_ms, item, turn);
    }
    engine.read(now_ms, turn);
    shared.take_requests(engine, now_ms);
    engine.finish_turn(now_ms, turn);

    let is_closed = engine.is_closed();
    if is_closed {
        // Later requests would never complete, so they are refused. Requests that reached the
        // outbox before the refusal are submitted once more, which fails them.
        lock(&shared.outbox).refusal = Some(SubmitError::Closing);
        shared.take_requests(engine, now_ms);
        engine.finish_turn(now_ms, turn);
        turn.batch.push(crate::Delivery::Closed);
    }

    shared.publish(engine);
    is_closed
}

fn deliver(turn: &mut Turn, sink: &mut dyn Sink) {
    for (level, event, text) in turn.log.drain(..) {
        sink.log_event(level, &event, &text);
    }
    if !turn.batch.is_empty() {
        sink.deliver(&mut turn.batch);
        turn.batch.clear();
    }
}

fn record_readiness(events: &Events, turn: &mut Turn) {
    for event in events {
        match event.token() {
            LINK => {
                turn.is_link_closed |= event.is_read_closed() || event.is_error();
                turn.is_link_readable |= event.is_readable() || turn.is_link_closed;
                turn.is_link_writable |= event.is_writable() || event.is_error();
            }
            PROBE => turn.is_probe_ready = true,
            _ => {}
        }
    }
}
