//! The threads of a handle: the I/O thread runs the connection, the callback thread runs all
//! callbacks.
//!
//! Callers (the application's threads) append requests to a batch. The batch has its own lock,
//! which is held only while a request is encoded. The I/O thread submits the batch to the client
//! state machine. If the I/O thread is asleep in `poll`, a synchronous call submits the batch and
//! writes to the socket itself, which saves a context switch.
//!
//! A forked child inherits the socket but not the threads. A lock that another thread held during
//! the `fork` stays locked in the child forever. So every entry point checks whether it runs in a
//! forked child before it waits for a lock.

use crate::queue::Queue;
use crate::resolver::Lookup;
use crate::thread::Thread;
use crate::waker::{Ready, Waker, wait};
use oxkeeper_capi::completion::{SYNCHRONOUS, Scratch};
use oxkeeper_capi::connection::{BlockingTask, Connection, Decoding, ReadBuffer, TaskResult};
use oxkeeper_capi::delivery::finish_sync_calls;
use oxkeeper_capi::engine::Engine;
use oxkeeper_capi::errors::{ZINVALIDSTATE, ZOK};
use oxkeeper_capi::handle::{Handle, SharedState, now_ms};
use oxkeeper_capi::init::StartOptions;
use oxkeeper_capi::lifecycle::Stage;
use oxkeeper_capi::lock::{self, Mutex, MutexGuard};
use oxkeeper_client::{
    Batch, Chroot, Client, HostPort, Input, Operation, RequestBatch, SubmitError, WatcherId,
    WatchesToRemove,
};
use std::ffi::c_int;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// How long a signal handler waits for threads that it may be blocking.
const SIGNAL_CLOSE_WAIT_MS: u64 = 250;

/// From this length of the queued requests, the caller tries to send them itself.
const LONG_BATCH_BYTES: usize = 256 << 10;

/// Requests and signals for the I/O thread.
#[derive(Default)]
struct Requests {
    batch: RequestBatch,
    /// Whether a caller has changed the client or closed the handle.
    has_client_changed: bool,
    /// Whether the I/O thread waits in `poll` or is about to.
    is_asleep: bool,
}

/// The state shared by the threads and the callers. Lock `requests` last.
struct Shared {
    connection: Mutex<Connection>,
    requests: Mutex<Requests>,
    waker: Arc<Waker>,
    queue: Queue,
    common: Arc<SharedState>,
    chroot: Chroot,
    /// A copy of the current server's address, which callers read without locking `connection`.
    server: Mutex<Option<SocketAddr>>,
    /// The I/O thread and the callback thread, in the order in which they end.
    running: Mutex<Vec<Thread>>,
}

impl Shared {
    /// Updates the server address and session status that callers can query. The state is written
    /// last, so that a caller who sees the new state also sees the rest. Must be called before the
    /// events are delivered.
    fn publish(&self, client: &Client) {
        if self.common.status.state() != client.state().code() {
            *self.server.lock() = client.server();
        }
        self.common.status.publish(client);
    }

    /// Makes the I/O thread run another iteration of its loop.
    fn wake_io_thread(&self, mut requests: MutexGuard<'_, Requests>) {
        requests.has_client_changed = true;
        if std::mem::take(&mut requests.is_asleep) {
            // Once the lock is released, the request may complete and its callback may free the
            // handle, including `self`. The clone keeps the waker alive.
            let waker = self.waker.clone();
            drop(requests);
            waker.wake();
        }
    }

    fn submit(&self, tag: u64, operation: &Operation<'_>) -> Result<(), SubmitError> {
        let lifecycle = &self.common.lifecycle;
        if lifecycle.is_inherited() || (tag & SYNCHRONOUS != 0 && !lifecycle.is_owner()) {
            return Err(SubmitError::InvalidState);
        }

        let mut requests = self.requests.lock();
        // This is checked under the lock. Otherwise a request could be added after the I/O thread
        // has taken its last batch, and would never complete.
        self.common.check_usable()?;
        requests.batch.push(&self.chroot, tag, operation)?;
        // A caller that queues large requests holds this lock most of the time. The I/O thread could
        // then send nothing, and the whole queue would need new memory.
        let is_long = requests.batch.byte_count() >= LONG_BATCH_BYTES && lifecycle.is_owner();
        if !requests.is_asleep && !is_long {
            return Ok(());
        }

        if (tag & SYNCHRONOUS != 0 || is_long)
            && let Some(mut connection) = self.connection.try_lock()
            && connection.client.state().is_connected()
        {
            connection.submit_batch(&mut requests.batch);
            // The I/O thread sees any error at its next read.
            if connection.try_write() {
                return Ok(());
            }
        }

        self.wake_io_thread(requests);
        Ok(())
    }

    /// Calls a method of the client after submitting all earlier requests.
    fn with_client(
        &self,
        action: impl FnOnce(&mut Connection) -> Result<(), SubmitError>,
    ) -> Result<(), SubmitError> {
        if !self.common.lifecycle.is_owner() {
            return Err(SubmitError::InvalidState);
        }

        let mut connection = self.connection.lock();
        let mut requests = self.requests.lock();
        self.common.lifecycle.check_open()?;
        connection.submit_batch(&mut requests.batch);
        let outcome = action(&mut connection);
        drop(connection);

        // The I/O thread is woken even if `action` failed, because it must send the requests of
        // other callers that were submitted above.
        self.wake_io_thread(requests);
        outcome
    }

    /// Changes a setting of the client, except in a forked child.
    fn configure(&self, change: impl FnOnce(&mut Client)) -> c_int {
        if !self.common.lifecycle.is_owner() {
            return ZINVALIDSTATE;
        }

        let mut connection = self.connection.lock();
        change(&mut connection.client);
        let requests = self.requests.lock();
        drop(connection);
        self.wake_io_thread(requests);
        ZOK
    }

    /// Starts a DNS lookup on its own thread, or runs a SASL step on this thread.
    ///
    /// The client asks for one lookup at a time, so `lookup` has room for only one. A SASL step
    /// calls the application's callbacks, so it must finish before the close does, and cannot run
    /// on a thread that outlives the handle.
    fn run_task(&self, task: BlockingTask, lookup: &mut Option<Lookup>) {
        let result = if matches!(task, BlockingTask::Resolve(_)) {
            *lookup = Lookup::start(task, self.waker.clone()).ok();
            if lookup.is_some() {
                return;
            }
            TaskResult::Addresses(Vec::new())
        } else {
            task.run()
        };
        self.connection.lock().finish_task(result);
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
        batch.clear_or_free();
        batch
    }

    /// Frees the shared buffers of an idle handle.
    fn release_buffers(&self) {
        self.queue.release_buffers();
        self.connection.lock().release_buffers();

        let mut requests = self.requests.lock();
        if requests.batch.is_empty() {
            requests.batch = RequestBatch::default();
        }
    }

    /// Closes the handle without a lock, for a signal handler that has interrupted the library.
    fn close_from_signal_handler(&self, handle: &Arc<Handle>) {
        let lifecycle = &self.common.lifecycle;
        if !lifecycle.begin_close() {
            return;
        }
        // The interrupted call uses the handle again if the handler returns, so it is never freed.
        std::mem::forget(handle.clone());
        self.waker.wake();

        // The wait is limited, because the threads cannot finish if they need the lock that the
        // interrupted call holds. They may not need it, for example if it belongs to another
        // handle.
        let deadline_ms = now_ms() + SIGNAL_CLOSE_WAIT_MS;
        while lifecycle.stage() != Stage::Closed && now_ms() < deadline_ms {
            std::thread::sleep(Duration::from_millis(1));
        }
    }
}

/// Runs the connection until the handle is closed. This is the I/O thread.
fn run_connection(shared: &Shared) {
    let _end = shared.queue.close_on_drop();
    let mut buffer = ReadBuffer::default();
    let mut batch = RequestBatch::default();
    let mut spare = Batch::default();
    let mut ready = Ready::default();
    let mut lookup = None;

    loop {
        let mut connection = shared.connection.lock();
        let mut requests = shared.requests.lock();
        std::mem::swap(&mut batch, &mut requests.batch);
        requests.has_client_changed = false;
        let is_closing = shared.common.lifecycle.stage() != Stage::Open;
        drop(requests);

        // The requests are submitted before the close, so that the close fails all of them.
        connection.submit_batch(&mut batch);
        if is_closing {
            connection.close();
        }

        if ready.can_write && connection.is_connecting() {
            connection.finish_connecting();
        } else if ready.can_read {
            connection.receive(&mut buffer);
        }
        if let Some(result) = lookup.as_mut().and_then(Lookup::take_result) {
            lookup = None;
            connection.finish_task(result);
        }
        connection.poll_probe();
        connection.handle(Input::Tick);
        connection.flush();

        // Log callbacks and blocking tasks call the application, so they run without the lock.
        shared.publish(&connection.client);
        std::mem::swap(&mut connection.deliveries, &mut spare);
        let lines = std::mem::take(&mut connection.lines);
        let blocking_tasks = std::mem::take(&mut connection.blocking_tasks);
        let is_closed = connection.is_closed;
        let is_idle = connection.client.take_idle_hint();
        let interest = connection.interest();
        drop(connection);

        for (level, function, text) in lines {
            shared.common.log_client_line(level, function, &text);
        }

        spare = shared.deliver(spare);
        if is_closed {
            shared.connection.lock().drop_link();
            return;
        }

        if is_idle {
            buffer = ReadBuffer::default();
            batch = RequestBatch::default();
            spare = Batch::default();
            shared.release_buffers();
        }

        if !blocking_tasks.is_empty() {
            for task in blocking_tasks {
                shared.run_task(task, &mut lookup);
            }
            let interest = shared.connection.lock().interest();
            // The tasks may have taken long. Received bytes are read before the client checks its
            // timeouts.
            ready = wait(&shared.waker, interest.descriptor, interest.events, 0);
            continue;
        }

        // Callers add work and read `is_asleep` under this lock. So either the work is visible
        // here, or the caller sees `is_asleep` and wakes this thread.
        let mut requests = shared.requests.lock();
        let has_work = !requests.batch.is_empty() || requests.has_client_changed;
        requests.is_asleep = !has_work;
        drop(requests);
        let wait_ms = if has_work { 0 } else { interest.wait_ms };
        ready = wait(&shared.waker, interest.descriptor, interest.events, wait_ms);
        if !has_work {
            shared.requests.lock().is_asleep = false;
        }
    }
}

/// The engine with threads.
struct ThreadedEngine {
    shared: Arc<Shared>,
}

/// Creates the engine. [`Engine::start_callbacks`] starts its threads.
///
/// # Errors
/// When no descriptor is left for the waker.
pub(crate) fn new_engine(options: StartOptions) -> io::Result<Box<dyn Engine>> {
    let shared = Shared {
        waker: Arc::new(Waker::new()?),
        requests: Mutex::default(),
        queue: Queue::default(),
        common: options.common.clone(),
        chroot: options.client.chroot.clone(),
        server: Mutex::new(None),
        running: Mutex::default(),
        connection: Mutex::new(Connection::new(options, Decoding::Eager)),
    };
    Ok(Box::new(ThreadedEngine { shared: Arc::new(shared) }))
}

/// Runs callbacks until the end of the queue. This is the callback thread.
fn run_callbacks(handle: &Arc<Handle>, shared: &Shared) {
    let mut scratch = Scratch::default();
    let mut taken = Vec::new();
    while shared.queue.take(&mut taken, &mut scratch) {
        for batch in &mut taken {
            for delivery in batch.iter() {
                // SAFETY: no lock is held, and only this thread runs callbacks.
                unsafe { handle.deliver(delivery, &mut scratch) };
            }
            // The I/O thread can reuse the memory of a large reply while the next callbacks run.
            batch.clear_or_free();
        }
    }
    join_threads(shared.running.lock());
    handle.release();
}

/// Joins the handle's threads that exit before the calling thread, and detaches the rest.
///
/// A log callback may close the handle on the I/O thread. In that case this does nothing, and the
/// callback thread joins the I/O thread later.
fn join_threads(mut running: MutexGuard<'_, Vec<Thread>>) {
    if running.first().is_some_and(Thread::is_current) {
        return;
    }

    let threads = std::mem::take(&mut *running);
    drop(running);
    for thread in threads.into_iter().take_while(|thread| !thread.is_current()) {
        thread.join();
    }
}

impl Engine for ThreadedEngine {
    fn start_callbacks(&self, handle: &Arc<Handle>) -> io::Result<()> {
        // The lock is held until both threads are in the list, because the first callback may
        // already close the handle, which joins the listed threads.
        let mut running = self.shared.running.lock();
        let shared = self.shared.clone();
        running.push(Thread::spawn(move || run_connection(&shared))?);

        let handle = handle.clone();
        let shared = self.shared.clone();
        running.push(Thread::spawn(move || run_callbacks(&handle, &shared))?);
        Ok(())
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
            connection.remove_watches(tag, path, which, watcher, is_local)
        })
    }

    fn add_auth(&self, tag: u64, scheme: &[u8], credentials: &[u8]) -> Result<(), SubmitError> {
        self.shared.with_client(|connection| {
            connection.client.add_auth(now_ms(), tag, scheme, credentials)
        })
    }

    fn close(&self, handle: &Arc<Handle>) {
        let lifecycle = &self.shared.common.lifecycle;
        if !lifecycle.is_owner() {
            // This is a forked child. The session and the outstanding callbacks belong to the
            // parent, so only the child's copy of the socket is closed. The memory is never freed,
            // because the parent's threads, which do not exist here, hold references to it.
            if let Some(mut connection) = self.shared.connection.try_lock() {
                connection.drop_link();
            }
            lifecycle.begin_close();
            return handle.release();
        }

        // If this thread already holds a lock, a signal handler has interrupted the library.
        if lock::is_any_held() {
            return self.shared.close_from_signal_handler(handle);
        }

        // Locked first, so that the callback thread cannot detach itself before we wait for it.
        let running = self.shared.running.lock();
        if lifecycle.begin_close() {
            self.shared.wake_io_thread(self.shared.requests.lock());
            // A signal handler may have interrupted a call that has reset `is_asleep` but has not
            // yet woken the I/O thread. `wake_io_thread` then does not wake it, so this does.
            self.shared.waker.wake();
            join_threads(running);
        }
    }

    fn set_servers(&self, hosts: Vec<HostPort>, addresses: Vec<Vec<SocketAddr>>) -> c_int {
        self.shared.configure(|client| client.set_resolved_servers(now_ms(), hosts, addresses))
    }

    fn set_resolution_delay_ms(&self, delay_ms: i64) {
        self.shared.configure(|client| client.set_resolution_delay_ms(delay_ms));
    }

    fn cycle_next_server(&self) {
        self.shared.configure(Client::cycle_next_server);
    }

    fn set_default_watcher(&self, watcher: WatcherId) {
        self.shared.configure(|client| client.set_default_watcher(watcher));
    }

    fn server(&self) -> Option<SocketAddr> {
        let server = &self.shared.server;
        if self.shared.common.lifecycle.is_inherited() {
            *server.try_lock()?
        } else {
            *server.lock()
        }
    }
}
