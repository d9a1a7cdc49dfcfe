//! The threads of a handle: the I/O thread runs the connection, the callback thread runs all
//! callbacks.
//!
//! Callers append requests to a batch with its own lock, held only while a request is encoded; the
//! I/O thread submits the batch to the client. If that thread is asleep, a synchronous call submits
//! and writes by itself, which saves a context switch.

use oxkeeper_capi::completion::{SYNCHRONOUS, Scratch};
use oxkeeper_capi::connection::{BlockingTask, Connection, ReadBuffer, WRITE};
use oxkeeper_capi::engine::Engine;
use oxkeeper_capi::errors::ZOK;
use oxkeeper_capi::handle::{Common, Handle, StartOptions, finish_sync_calls, now_ms};
use oxkeeper_capi::lock::{Condvar, Mutex, MutexGuard};
use oxkeeper_client::{
    Batch, Chroot, Completion, Delivery, HostPort, Input, Operation, PendingRequests, RequestBatch,
    State, SubmitError, WatcherId, WatchesToRemove,
};
use oxkeeper_proto::{ErrorCode, OpCode};
use std::ffi::c_int;
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::os::unix::thread::JoinHandleExt;
use std::sync::atomic::{AtomicI32, Ordering};
use std::sync::{Arc, PoisonError};
use std::thread::{self, JoinHandle};

/// The number of batches whose memory is kept for reuse.
const SPARE_BATCHES: usize = 4;

/// The largest batch whose memory is kept for reuse.
const SPARE_BYTES: usize = 1 << 20;

/// Completions and events for the callback thread. The queue is unbounded, so that the I/O thread
/// never waits for a callback.
#[derive(Default)]
struct Queue {
    inner: Mutex<Waiting>,
    changed: Condvar,
}

#[derive(Default)]
struct Waiting {
    batches: Vec<Batch>,
    spare: Vec<Batch>,
    is_ended: bool,
    is_idle: bool,
}

impl Queue {
    fn lock(&self) -> MutexGuard<'_, Waiting> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Appends a batch and returns an empty one for reuse.
    fn push(&self, batch: Batch) -> Batch {
        let mut waiting = self.lock();
        waiting.batches.push(batch);
        let spare = waiting.spare.pop().unwrap_or_default();
        self.wake(waiting);
        spare
    }

    /// Marks the end of the queue.
    fn end(&self) {
        let mut waiting = self.lock();
        waiting.is_ended = true;
        self.wake(waiting);
    }

    fn wake(&self, mut waiting: MutexGuard<'_, Waiting>) {
        // Signals only if the callback thread is waiting, because that costs a system call.
        let is_idle = std::mem::take(&mut waiting.is_idle);
        drop(waiting);
        if is_idle {
            self.changed.notify_one();
        }
    }

    /// Waits for batches and takes all of them. Returns `false` at the end of the queue.
    fn take(&self, taken: &mut Vec<Batch>) -> bool {
        let mut waiting = self.lock();
        for mut batch in taken.drain(..) {
            if waiting.spare.len() < SPARE_BATCHES && batch.byte_count() <= SPARE_BYTES {
                batch.clear();
                waiting.spare.push(batch);
            }
        }
        while waiting.batches.is_empty() {
            if waiting.is_ended {
                return false;
            }
            waiting.is_idle = true;
            waiting = self.changed.wait(waiting).unwrap_or_else(PoisonError::into_inner);
            waiting.is_idle = false;
        }
        std::mem::swap(taken, &mut waiting.batches);
        true
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // A panic aborts the process, so no lock is ever poisoned.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Wakes the I/O thread from `poll`.
struct Waker(OwnedFd);

impl Waker {
    fn new() -> io::Result<Self> {
        // SAFETY: no pointers; the descriptor is owned from here on.
        unsafe {
            let waker = libc::eventfd(0, libc::EFD_NONBLOCK | libc::EFD_CLOEXEC);
            if waker < 0 {
                Err(io::Error::last_os_error())
            } else {
                Ok(Self(OwnedFd::from_raw_fd(waker)))
            }
        }
    }

    fn wake(&self) {
        let one = 1_u64;
        // SAFETY: eight bytes, as an eventfd requires. The write only fails if the eventfd is
        // already readable.
        unsafe { libc::write(self.0.as_raw_fd(), (&raw const one).cast(), 8) };
    }

    fn reset(&self) {
        let mut count = 0_u64;
        // SAFETY: eight bytes.
        unsafe { libc::read(self.0.as_raw_fd(), (&raw mut count).cast(), 8) };
    }
}

/// Requests and signals for the I/O thread.
#[derive(Default)]
struct Requests {
    batch: RequestBatch,
    is_closing: bool,
    /// Whether a caller has changed the client, whose outputs must be carried out.
    has_client_changed: bool,
    /// Whether the I/O thread waits in `poll` or is about to.
    is_asleep: bool,
}

/// The state shared by the threads and the callers. Lock `connection` before `requests`.
struct Shared {
    connection: Mutex<Connection>,
    requests: Mutex<Requests>,
    waker: Waker,
    queue: Queue,
    common: Arc<Common>,
    chroot: Chroot,
    state: AtomicI32,
    session_timeout_ms: AtomicI32,
    server: Mutex<Option<SocketAddr>>,
}

/// All states, to convert back from [`State::code`].
const STATES: [State; 10] = [
    State::NotConnected,
    State::Connecting,
    State::TlsConnecting,
    State::Associating,
    State::Connected,
    State::ReadOnly,
    State::Lost,
    State::Expired,
    State::AuthFailed,
    State::Closed,
];

impl Shared {
    fn state(&self) -> State {
        let code = self.state.load(Ordering::Acquire);
        STATES.into_iter().find(|state| state.code() == code).unwrap_or(State::NotConnected)
    }

    /// Updates the state that callers can query. Must be called before the events are delivered.
    fn publish(&self, connection: &Connection) {
        let client = &connection.client;
        self.session_timeout_ms.store(client.session_timeout_ms(), Ordering::Relaxed);
        let state = client.state().code();
        if self.state.swap(state, Ordering::AcqRel) != state {
            *lock(&self.server) = client.server();
        }
    }

    /// Makes the I/O thread carry out the outputs of the client.
    fn wake_io_thread(&self) {
        let mut requests = lock(&self.requests);
        requests.has_client_changed = true;
        let is_asleep = std::mem::take(&mut requests.is_asleep);
        drop(requests);
        if is_asleep {
            self.waker.wake();
        }
    }

    fn submit(&self, tag: u64, operation: &Operation<'_>) -> Result<(), SubmitError> {
        let mut requests = lock(&self.requests);
        if requests.is_closing {
            return Err(SubmitError::Closing);
        }
        if self.state.load(Ordering::Acquire) < 0 {
            return Err(SubmitError::InvalidState);
        }
        requests.batch.push(&self.chroot, tag, operation)?;
        if !requests.is_asleep {
            return Ok(());
        }
        if tag & SYNCHRONOUS != 0
            && let Ok(mut connection) = self.connection.try_lock()
            && connection.client.state().is_connected()
        {
            connection.submit_batch(&mut requests.batch);
            // The I/O thread sees any error at its next read.
            if connection.write_some() {
                return Ok(());
            }
            requests.has_client_changed = true;
        }
        requests.is_asleep = false;
        drop(requests);
        self.waker.wake();
        Ok(())
    }

    /// Calls a method of the client after submitting all earlier requests.
    fn with_client(
        &self,
        act: impl FnOnce(&mut Connection) -> Result<(), SubmitError>,
    ) -> Result<(), SubmitError> {
        let mut connection = lock(&self.connection);
        let mut requests = lock(&self.requests);
        if requests.is_closing {
            return Err(SubmitError::Closing);
        }
        connection.submit_batch(&mut requests.batch);
        drop(requests);
        let outcome = act(&mut connection);
        drop(connection);
        // Also after an error, because the requests of other callers have been submitted.
        self.wake_io_thread();
        outcome
    }

    /// Completes synchronous calls and queues the batch for the callback thread. Returns an empty
    /// batch for reuse.
    fn deliver(&self, mut batch: Batch) -> Batch {
        if batch.is_empty() {
            return batch;
        }
        // SAFETY: all tags were created by this library.
        if unsafe { finish_sync_calls(&self.common, &batch) } {
            return self.queue.push(batch);
        }
        batch.clear();
        batch
    }
}

/// Runs the connection until the handle is closed. This is the I/O thread.
fn run_connection(shared: &Shared) {
    let mut buffer = ReadBuffer::default();
    let mut batch = RequestBatch::default();
    let mut spare = Batch::default();
    let mut ready = Ready::default();
    let mut has_begun_closing = false;
    loop {
        let mut connection = lock(&shared.connection);
        let mut requests = lock(&shared.requests);
        std::mem::swap(&mut batch, &mut requests.batch);
        requests.has_client_changed = false;
        let is_closing = requests.is_closing;
        drop(requests);
        connection.submit_batch(&mut batch);
        if is_closing && !has_begun_closing {
            has_begun_closing = true;
            connection.client.close(now_ms(), PendingRequests::Fail);
        }
        if ready.can_write && connection.is_connecting() {
            connection.finish_connecting();
        } else if ready.can_read {
            connection.receive(&mut buffer);
        }
        connection.handle(Input::Tick);
        connection.flush();
        shared.publish(&connection);
        std::mem::swap(&mut connection.deliveries, &mut spare);
        let lines = std::mem::take(&mut connection.lines);
        let blocking_tasks = std::mem::take(&mut connection.blocking_tasks);
        let is_closed = connection.is_closed;
        let wanted = connection.wanted();
        drop(connection);

        for (level, function, text) in lines {
            shared.common.log_client_line(level, function, &text);
        }
        spare = shared.deliver(spare);
        if is_closed {
            lock(&shared.connection).drop_link();
            return;
        }
        if !blocking_tasks.is_empty() {
            let results: Vec<_> = blocking_tasks.iter().map(BlockingTask::run).collect();
            let mut connection = lock(&shared.connection);
            results.into_iter().for_each(|result| connection.finish_task(result));
            let wanted = connection.wanted();
            drop(connection);
            // The tasks may have taken long. Received bytes are read before the client checks its
            // timeouts.
            ready = wait(&shared.waker, wanted.descriptor, wanted.events, 0);
            continue;
        }
        let mut requests = lock(&shared.requests);
        let has_work = !requests.batch.is_empty()
            || requests.has_client_changed
            || (requests.is_closing && !has_begun_closing);
        requests.is_asleep = !has_work;
        drop(requests);
        ready = wait(
            &shared.waker,
            wanted.descriptor,
            wanted.events,
            if has_work { 0 } else { wanted.wait_ms },
        );
        if !has_work {
            lock(&shared.requests).is_asleep = false;
        }
    }
}

/// The readiness of the socket.
#[derive(Default)]
struct Ready {
    can_read: bool,
    can_write: bool,
}

/// Waits until the socket is ready, the waker is used or the time is over.
fn wait(waker: &Waker, socket: c_int, events: c_int, wait_ms: u64) -> Ready {
    let mut wanted = [
        libc::pollfd { fd: waker.0.as_raw_fd(), events: libc::POLLIN, revents: 0 },
        libc::pollfd {
            fd: socket,
            events: libc::POLLIN | if events & WRITE != 0 { libc::POLLOUT } else { 0 },
            revents: 0,
        },
    ];
    // SAFETY: two valid structures; a descriptor of -1 is ignored. An error only ends the wait
    // early.
    unsafe { libc::poll(wanted.as_mut_ptr(), 2, c_int::try_from(wait_ms).unwrap_or(c_int::MAX)) };
    if wanted[0].revents != 0 {
        waker.reset();
    }
    let failed = libc::POLLERR | libc::POLLHUP;
    Ready {
        can_read: wanted[1].revents & (libc::POLLIN | failed) != 0,
        can_write: wanted[1].revents & (libc::POLLOUT | failed) != 0,
    }
}

/// The engine with threads.
struct Threads {
    shared: Arc<Shared>,
    io_thread: Mutex<Option<JoinHandle<()>>>,
    callbacks: Mutex<Option<JoinHandle<()>>>,
    /// The process that owns the threads. A forked child has a copy of the handle but no threads.
    process: u32,
}

/// Creates the engine. [`Engine::start_callbacks`] starts its threads.
///
/// # Errors
/// When no descriptor is left for the waker.
pub fn make(options: StartOptions) -> io::Result<Box<dyn Engine>> {
    let shared = Shared {
        waker: Waker::new()?,
        requests: Mutex::default(),
        queue: Queue::default(),
        common: options.common.clone(),
        chroot: options.client.chroot.clone(),
        state: AtomicI32::new(State::NotConnected.code()),
        session_timeout_ms: AtomicI32::new(options.client.session_timeout_ms),
        server: Mutex::new(None),
        connection: Mutex::new(Connection::new(options)),
    };
    Ok(Box::new(Threads {
        shared: Arc::new(shared),
        io_thread: Mutex::new(None),
        callbacks: Mutex::new(None),
        process: std::process::id(),
    }))
}

/// Runs callbacks until the end of the queue. This is the callback thread.
fn run_callbacks(handle: &Handle, queue: &Queue) {
    let mut scratch = Scratch::default();
    let mut taken = Vec::new();
    while queue.take(&mut taken) {
        for batch in &taken {
            // SAFETY: no lock is held, and only this thread runs callbacks.
            unsafe { handle.deliver(batch, &mut scratch) };
        }
    }
}

/// Starts a thread and stores its join handle. The slot stays locked meanwhile, because the first
/// callback may already close the handle.
fn start(
    slot: &Mutex<Option<JoinHandle<()>>>,
    run: impl FnOnce() + Send + 'static,
) -> io::Result<()> {
    let mut slot = lock(slot);
    *slot = Some(thread::Builder::new().stack_size(default_stack_bytes()).spawn(run)?);
    Ok(())
}

/// Returns the default stack size of pthreads, which callbacks may rely on.
fn default_stack_bytes() -> usize {
    let (mut attributes, mut bytes) = (std::mem::MaybeUninit::uninit(), 0);
    // SAFETY: the attributes are initialised before they are read and destroyed afterwards.
    unsafe {
        if libc::pthread_attr_init(attributes.as_mut_ptr()) == 0 {
            libc::pthread_attr_getstacksize(attributes.as_ptr(), &mut bytes);
            libc::pthread_attr_destroy(attributes.as_mut_ptr());
        }
    }
    bytes.max(2 << 20)
}

/// Joins a thread, except the calling thread, which ends after its current callback.
fn join(slot: &Mutex<Option<JoinHandle<()>>>) {
    let thread = lock(slot).take();
    // SAFETY: no pointers.
    let is_self = |thread: &JoinHandle<()>| unsafe {
        libc::pthread_equal(thread.as_pthread_t(), libc::pthread_self()) != 0
    };
    if let Some(thread) = thread.filter(|thread| !is_self(thread)) {
        // Joining only fails after a panic, which aborts the process.
        let _ = thread.join();
    }
}

impl Engine for Threads {
    fn start_callbacks(&self, handle: &Arc<Handle>) -> io::Result<()> {
        let shared = self.shared.clone();
        start(&self.io_thread, move || run_connection(&shared))?;
        let (handle, shared) = (handle.clone(), self.shared.clone());
        start(&self.callbacks, move || run_callbacks(&handle, &shared.queue))
    }

    fn submit(&self, tag: u64, operation: &Operation<'_>) -> Result<(), SubmitError> {
        self.shared.submit(tag, operation)
    }

    fn remove_watches(
        &self,
        tag: u64,
        path: &[u8],
        which: WatchesToRemove,
        watcher: Option<WatcherId>,
        is_local: bool,
    ) -> Result<(), SubmitError> {
        self.shared.with_client(|connection| {
            connection.client.remove_watches(now_ms(), tag, path, which, watcher, is_local)
        })
    }

    fn add_auth(&self, tag: u64, scheme: &[u8], credentials: &[u8]) -> Result<(), SubmitError> {
        self.shared.with_client(|connection| {
            connection.client.add_auth(now_ms(), tag, scheme, credentials)
        })
    }

    fn complete_locally(&self, tag: u64) {
        let mut batch = Batch::default();
        let completion = Completion {
            tag,
            op: OpCode::CHECK_WATCHES,
            xid: 0,
            error: ErrorCode::OK,
            zxid: -1,
            body: &[],
        };
        batch.push(Delivery::Completed(completion));
        self.shared.queue.push(batch);
    }

    fn close(&self, _: &Arc<Handle>) -> c_int {
        if self.process != std::process::id() {
            // In a forked child, only the socket is closed: the session belongs to the parent. The
            // connection stays locked forever if the parent was using it during the fork.
            if let Ok(mut connection) = self.shared.connection.try_lock() {
                connection.drop_link();
            }
            return ZOK;
        }
        lock(&self.shared.requests).is_closing = true;
        self.shared.wake_io_thread();
        join(&self.io_thread);
        self.shared.queue.end();
        // If called from a callback, the remaining callbacks run after it has returned.
        join(&self.callbacks);
        ZOK
    }

    fn set_servers(&self, hosts: Vec<HostPort>, addresses: Vec<Vec<SocketAddr>>) {
        lock(&self.shared.connection).set_servers(hosts, addresses);
        self.shared.wake_io_thread();
    }

    fn set_resolution_delay_ms(&self, delay_ms: i64) {
        lock(&self.shared.connection).client.set_resolution_delay_ms(delay_ms);
        self.shared.wake_io_thread();
    }

    fn cycle_next_server(&self) {
        lock(&self.shared.connection).client.cycle_next_server();
        self.shared.wake_io_thread();
    }

    fn set_default_watcher(&self, watcher: WatcherId) {
        lock(&self.shared.connection).client.set_default_watcher(watcher);
    }

    fn state(&self) -> State {
        self.shared.state()
    }

    fn session_timeout_ms(&self) -> i32 {
        self.shared.session_timeout_ms.load(Ordering::Relaxed)
    }

    fn server(&self) -> Option<SocketAddr> {
        *lock(&self.shared.server)
    }
}
