//! The engine of `libzookeeper_st`, without threads. The application waits for the events that
//! `zookeeper_interest` returns and then calls `zookeeper_process`; callbacks run inside these
//! functions and `zookeeper_close`.
//!
//! A callback may call these functions again (a *nested* call), close the handle, or throw a C++
//! exception. To make that safe, messages are decoded one at a time, as in Apache's C client, and
//! all undelivered completions and events (*deliveries*) stay in the handle.

use crate::completion::Scratch;
use crate::connection::{Connection, Decoding, READ, ReadBuffer, WRITE};
use crate::engine::{Engine, Interest};
use crate::errors::{
    ZAUTHFAILED, ZBADARGUMENTS, ZCONNECTIONLOSS, ZINVALIDSTATE, ZNOTHING, ZOK, ZOPERATIONTIMEOUT,
    ZRUNTIMEINCONSISTENCY, ZSESSIONEXPIRED, ZSSLCONNECTIONERROR,
};
use crate::handle::{Handle, SharedState, now_ms};
use crate::init::StartOptions;
use crate::lifecycle::Stage;
use crate::lock::Mutex;
use oxkeeper_client::{
    Batch, Delivery, HostPort, Input, Level, Operation, State, SubmitError, WatcherId,
    WatchesToRemove,
};
use oxkeeper_proto::ErrorCode;
use std::ffi::c_int;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The longest time that a close waits for the reply of the server, as in Apache's C client.
const CLOSE_WAIT_MS: u64 = 4500;

/// A call of `zookeeper_interest` is logged as late after this long, or after a tenth of the
/// session timeout if that is less.
const MAX_LATENESS_MS: u64 = 200;

/// The engine without threads.
pub struct SingleThreadedEngine {
    inner: Mutex<Inner>,
    common: Arc<SharedState>,
    /// The number of nested calls of `interest`, `process` and `close`.
    depth: AtomicUsize,
}

struct Inner {
    connection: Connection,
    /// How many of the connection's deliveries have been taken.
    taken: usize,
    buffer: ReadBuffer,
    /// The latest time for the next call of `interest`.
    due_ms: Option<u64>,
}

/// Which callbacks `SingleThreadedEngine::deliver` runs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum DeliveryScope {
    /// Only those of the deliveries that are already queued.
    Queued,
    /// Also those of the messages that have been received but not yet decoded.
    AllReceived,
}

/// What remains to be done after `Inner::next_delivery`.
enum Backlog {
    /// Only the deliveries that are queued.
    Queued,
    /// Log lines or undecoded messages, which may lead to further deliveries.
    Pending,
    /// A message has ended the connection, with this return code.
    ConnectionLost(c_int),
}

/// The state of the link to a server.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LinkState {
    Open,
    /// The next tick tries to connect.
    AttemptDue,
    Waiting,
}

impl LinkState {
    fn of(connection: &Connection) -> Self {
        if connection.has_link() {
            Self::Open
        } else if connection.client.next_timer_ms().is_some_and(|due| due <= now_ms()) {
            Self::AttemptDue
        } else {
            Self::Waiting
        }
    }
}

/// Counts a call until it returns or an exception leaves it.
struct DepthGuard<'a>(&'a AtomicUsize);

impl Drop for DepthGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Creates the engine, which connects at the first `zookeeper_interest`.
///
/// # Errors
/// Never fails. The result type is that of [`MakeEngine`](crate::init::MakeEngine).
pub fn new_engine(options: StartOptions) -> io::Result<Box<dyn Engine>> {
    let common = options.common.clone();
    let mut connection = Connection::new(options, Decoding::Stepwise);
    // The value -1 disables DNS lookups while connected. Without a thread, they would delay pings
    // and timers.
    connection.client.set_resolution_delay_ms(-1);

    let inner = Inner { connection, taken: 0, buffer: ReadBuffer::default(), due_ms: None };
    Ok(Box::new(SingleThreadedEngine {
        inner: Mutex::new(inner),
        common,
        depth: AtomicUsize::new(0),
    }))
}

/// Returns the return code for a lost connection.
fn connection_loss_code(connection: &Connection) -> c_int {
    match connection.client.state() {
        State::Expired => ZSESSIONEXPIRED,
        State::AuthFailed => ZAUTHFAILED,
        _ if connection.has_tls_failed => ZSSLCONNECTIONERROR,
        _ => {
            let is_out_of_order = connection.deliveries.iter().any(|delivery| {
                matches!(delivery, Delivery::Completed(completion)
                    if completion.error == ErrorCode::RUNTIME_INCONSISTENCY)
            });
            if is_out_of_order { ZRUNTIMEINCONSISTENCY } else { ZCONNECTIONLOSS }
        }
    }
}

impl Inner {
    /// Sends the request to close the session, unless that has been done.
    fn close(&mut self) {
        if !self.connection.is_closing() {
            self.connection.close();
            self.connection.try_write();
        }
    }

    /// Decodes a message if `scope` allows that and nothing is queued. Then moves the next delivery
    /// into an empty batch, unless something else must come first.
    fn next_delivery(&mut self, scope: DeliveryScope, into: &mut Batch) -> Backlog {
        let connection = &mut self.connection;
        let decodes = scope == DeliveryScope::AllReceived;
        if decodes && connection.deliveries.is_empty() && connection.has_link() {
            connection.decode_next();
            if !connection.has_link() && !connection.is_closed {
                return Backlog::ConnectionLost(connection_loss_code(connection));
            }
        }

        // Pending log lines are written before a delivery is taken. The log callback may throw or
        // re-enter too, so the delivery must stay in the handle until then.
        if !connection.lines.is_empty() {
            return Backlog::Pending;
        }

        self.take_delivery(into);
        let has_message = decodes && self.connection.client.has_message();
        if has_message { Backlog::Pending } else { Backlog::Queued }
    }

    /// Moves the next delivery, if there is one, into an empty batch.
    fn take_delivery(&mut self, into: &mut Batch) {
        let queue = &mut self.connection.deliveries;
        // A single delivery is swapped out, which saves copying it.
        if queue.len() == 1 {
            std::mem::swap(queue, into);
        } else if let Some(delivery) = queue.get(self.taken) {
            into.push(delivery);
            self.taken += 1;
            if self.taken == queue.len() {
                queue.clear_or_free();
                self.taken = 0;
            }
        }
    }

    /// Runs the client's timers. Returns the code for `zookeeper_interest`, and whether callbacks
    /// are due because a timer has fired or a connection attempt has failed.
    fn tick(&mut self) -> (c_int, bool) {
        let connection = &mut self.connection;
        let tenth_ms = connection.client.session_timeout_ms().max(0) as u64 / 10;
        if let Some(late_ms) = self.due_ms.take().and_then(|due| now_ms().checked_sub(due))
            && late_ms > tenth_ms.min(MAX_LATENESS_MS)
        {
            let text = format!("Exceeded deadline by {late_ms}ms");
            connection.lines.push((Level::Warn, c"zookeeper_interest", text));
        }

        let queued = connection.deliveries.len();
        // A successful probe closes the connection, to move to a read-write server. The probe is
        // polled before the link is looked at, so that this is not reported as a timeout.
        connection.poll_probe();
        let before = LinkState::of(connection);
        connection.handle(Input::Tick);

        if connection.client.take_idle_hint() {
            connection.release_buffers();
            self.buffer = ReadBuffer::default();
        }

        let has_failed = before != LinkState::Waiting && !connection.has_link();
        let rc = match connection.client.state() {
            State::Expired => ZSESSIONEXPIRED,
            State::Lost if has_failed && before == LinkState::Open => ZOPERATIONTIMEOUT,
            _ => ZOK,
        };
        (rc, has_failed || connection.deliveries.len() > queued)
    }

    /// Returns what the application has to wait for.
    fn interest(&mut self) -> Interest {
        let connection = &mut self.connection;
        connection.flush();
        let mut interest = connection.interest();

        // The wait is at most a third of the session timeout, as in Apache's C client. This matters
        // for the Node.js addon, which repeats its last wait after a failure, unless that was 0.
        let third_ms = connection.client.session_timeout_ms().max(0) as u64 / 3;
        interest.wait_ms = interest.wait_ms.min(third_ms).max(1);

        // A message that has been read but not yet decoded does not make the socket readable. The
        // wait is set to 0 below, but an event loop may ignore it. Asking for `WRITE` wakes such a
        // loop too, because the socket is writable.
        if connection.client.has_message() {
            interest.events |= WRITE;
        }
        if connection.client.has_message() || !connection.deliveries.is_empty() {
            interest.wait_ms = 0;
        }

        self.due_ms = Some(now_ms() + interest.wait_ms);
        interest
    }

    /// Writes to and reads from the socket, and returns the code for `zookeeper_process`.
    fn transfer(&mut self, events: c_int) -> c_int {
        let connection = &mut self.connection;
        if !connection.has_link() {
            return ZINVALIDSTATE;
        }

        let reads = events & READ != 0 && !connection.is_connecting();
        let is_in_tls_handshake = connection.client.state() == State::TlsConnecting;
        if events & WRITE != 0 {
            if connection.is_connecting() {
                connection.finish_connecting();
            }
            connection.flush();
        }

        // After ZNOTHING an edge-triggered loop waits for new bytes, so the socket must be empty.
        while reads && !connection.client.has_message() && connection.receive(&mut self.buffer) {}

        if !connection.has_link() {
            return connection_loss_code(connection);
        }
        if reads && !is_in_tls_handshake && !connection.client.has_message() {
            ZNOTHING
        } else {
            ZOK
        }
    }
}

impl SingleThreadedEngine {
    /// Runs `action` under the lock, publishes the session, and then logs without the lock.
    fn with_inner<T>(&self, action: impl FnOnce(&mut Inner) -> T) -> T {
        let mut inner = self.inner.lock();
        let result = action(&mut inner);

        // A signal handler may have closed the handle meanwhile.
        if self.common.lifecycle.stage() == Stage::Closing && self.common.lifecycle.is_owner() {
            inner.close();
        }

        self.common.status.publish(&inner.connection.client);
        if !inner.connection.lines.is_empty() {
            let lines = std::mem::take(&mut inner.connection.lines);
            drop(inner);
            for (level, function, text) in &lines {
                self.common.log_client_line(*level, function, text);
            }
        }
        result
    }

    /// Submits a request and writes it to the socket, with two exceptions. Within a callback, the
    /// write is left to the outer call, which writes all requests at once. A forked child writes
    /// nothing until it has adopted the handle by calling `zookeeper_interest` or
    /// `zookeeper_process`.
    fn request(
        &self,
        submit: impl FnOnce(&mut Connection) -> Result<(), SubmitError>,
    ) -> Result<(), SubmitError> {
        let sends =
            self.depth.load(Ordering::Relaxed) == 0 && !self.common.lifecycle.is_inherited();
        self.with_inner(|inner| {
            submit(&mut inner.connection)?;
            if sends {
                inner.connection.try_write();
            }
            Ok(())
        })
    }

    /// Runs the callbacks in `scope`. Returns `rc`, or the code of the connection loss if a message
    /// has ended the connection.
    fn deliver(&self, handle: &Handle, scope: DeliveryScope, mut rc: c_int) -> c_int {
        let mut scratch = Scratch::default();
        let mut batch = Batch::default();
        // Whether the handle was being closed after the watchers were told of a lost connection.
        let mut is_closed_on_loss = false;

        while self.common.lifecycle.stage() != Stage::Closed {
            batch.clear_or_free();
            let backlog = self.with_inner(|inner| inner.next_delivery(scope, &mut batch));
            let mut delivery = match (batch.get(0), backlog) {
                (Some(delivery), _) => delivery,
                (None, Backlog::ConnectionLost(code)) => {
                    rc = code;
                    continue;
                }
                (None, Backlog::Pending) => continue,
                (None, Backlog::Queued) => break,
            };
            if is_closed_on_loss
                && let Delivery::Completed(completion) = &mut delivery
                && completion.error != ErrorCode::OK
            {
                completion.error = SubmitError::CLOSING;
            }

            // SAFETY: no lock is held, and the application calls from one thread.
            unsafe { handle.deliver(delivery, &mut scratch) };

            // Apache's C client fails the requests of a lost connection only after the watchers
            // have run. So requests that the watchers submit fail as well. If a watcher closes the
            // handle, the remaining requests fail with ZCLOSING instead.
            if matches!(delivery, Delivery::Session(event) if !event.state.is_connected()) {
                is_closed_on_loss = self.common.lifecycle.stage() != Stage::Open;
                let error = if rc == ZOPERATIONTIMEOUT { rc } else { ZCONNECTIONLOSS };
                self.with_inner(|inner| {
                    if !inner.connection.client.keeps_unsent() {
                        inner.connection.client.fail_waiting(ErrorCode(error));
                    }
                    inner.connection.drain();
                });
            }
        }
        rc
    }

    /// Runs DNS lookups and SASL steps, which occur only while the client is not connected. They
    /// may block, so call this after the watchers have been told of the disconnection. The loop
    /// ends because after each result the client waits for a server.
    fn run_blocking_tasks(&self, handle: &Handle) {
        while self.common.lifecycle.stage() == Stage::Open {
            let Some(task) = self.inner.lock().connection.blocking_tasks.pop() else { return };
            let result = task.run();
            self.with_inner(|inner| inner.connection.finish_task(result));
            self.deliver(handle, DeliveryScope::Queued, ZOK);
        }
    }

    /// Runs `action`, which may invoke callbacks. Its argument says whether this is the outermost
    /// call, and not one from within a callback.
    ///
    /// If the handle has been closed, the outermost call completes the close. If a callback throws,
    /// that is left to the next call.
    fn enter<T>(&self, handle: &Arc<Handle>, action: impl FnOnce(bool) -> T) -> T {
        self.common.lifecycle.adopt();
        let is_outermost = self.depth.fetch_add(1, Ordering::Relaxed) == 0;
        let _depth = DepthGuard(&self.depth);
        let result = action(is_outermost);

        if is_outermost && self.common.lifecycle.stage() == Stage::Closing {
            self.with_inner(Inner::close);
            self.await_close_reply();
            self.deliver(handle, DeliveryScope::Queued, ZOK);
            handle.release();
        }
        result
    }

    fn await_close_reply(&self) {
        let deadline_ms = now_ms() + CLOSE_WAIT_MS;
        loop {
            let (is_closed, interest) =
                self.with_inner(|inner| (inner.connection.is_closed, inner.connection.interest()));
            let now = now_ms();
            if is_closed || now >= deadline_ms {
                return;
            }

            let mut poll =
                libc::pollfd { fd: interest.descriptor, events: libc::POLLIN, revents: 0 };
            if interest.events & WRITE != 0 {
                poll.events |= libc::POLLOUT;
            }
            // SAFETY: one valid structure; a descriptor of -1 is ignored.
            unsafe { libc::poll(&mut poll, 1, interest.wait_ms.min(deadline_ms - now) as c_int) };

            self.with_inner(|inner| {
                inner.transfer(READ | WRITE);
                inner.connection.handle(Input::Tick);
            });
        }
    }
}

impl Engine for SingleThreadedEngine {
    fn submit(&self, tag: u64, operation: &Operation<'_>) -> Result<(), SubmitError> {
        self.common.check_usable()?;
        self.request(|connection| connection.submit(tag, operation))
    }

    fn remove_watches(
        &self,
        tag: u64,
        path: &[u8],
        which: WatchesToRemove,
        watcher: Option<WatcherId>,
        is_local: bool,
    ) -> Result<(), SubmitError> {
        self.request(|connection| connection.remove_watches(tag, path, which, watcher, is_local))
    }

    fn add_auth(&self, tag: u64, scheme: &[u8], credentials: &[u8]) -> Result<(), SubmitError> {
        self.request(|connection| connection.client.add_auth(now_ms(), tag, scheme, credentials))
    }

    fn close(&self, handle: &Arc<Handle>) {
        self.common.lifecycle.begin_close();
        // The lock is already held only if a signal handler has interrupted a call of the library.
        // That call sees the stage `Closing` when it resumes, and continues the close.
        if self.inner.try_lock().is_none() {
            return;
        }

        // A forked child must not close its parent's session. It only closes its copy of the
        // socket.
        if !self.common.lifecycle.is_owner() {
            self.inner.lock().connection.drop_link();
            return handle.release();
        }

        // The close request is sent at once. If the caller is a callback, it may never return to
        // the outermost call, which completes the close.
        self.enter(handle, |_| self.with_inner(Inner::close));
    }

    fn set_servers(&self, hosts: Vec<HostPort>, addresses: Vec<Vec<SocketAddr>>) -> c_int {
        self.with_inner(|inner| {
            let connection = &mut inner.connection;
            connection.client.set_resolved_servers(now_ms(), hosts, addresses);
            // A forked child must not send `close_notify` on its parent's TLS connection.
            if self.common.lifecycle.is_inherited()
                && connection.client.state() == State::NotConnected
            {
                connection.drop_link();
            }
            connection.drain();
        });
        ZOK
    }

    /// The delay concerns lookups while connected, which this engine never makes.
    fn set_resolution_delay_ms(&self, _: i64) {}

    fn cycle_next_server(&self) {
        self.inner.lock().connection.client.cycle_next_server();
    }

    fn set_default_watcher(&self, watcher: WatcherId) {
        self.inner.lock().connection.client.set_default_watcher(watcher);
    }

    fn server(&self) -> Option<SocketAddr> {
        self.inner.lock().connection.client.server()
    }

    fn interest(&self, handle: &Arc<Handle>) -> (c_int, Interest) {
        self.enter(handle, |is_outermost| {
            let (rc, are_callbacks_due) = if self.common.status.state() < 0 {
                (ZINVALIDSTATE, false)
            } else {
                self.with_inner(Inner::tick)
            };

            // A nested call delivers too if callbacks have just become due. A nested event loop may
            // be waiting for them, and without a socket it would never call `zookeeper_process`.
            if is_outermost || are_callbacks_due {
                self.deliver(handle, DeliveryScope::Queued, rc);
            }
            self.run_blocking_tasks(handle);

            let is_last_call = is_outermost && self.common.lifecycle.stage() != Stage::Open;
            let interest = if rc == ZOK && !is_last_call {
                self.with_inner(Inner::interest)
            } else {
                Interest::default()
            };
            (rc, interest)
        })
    }

    fn process(&self, handle: &Arc<Handle>, events: c_int) -> c_int {
        if events != 0 && events & (READ | WRITE) == 0 {
            return ZBADARGUMENTS;
        }

        self.enter(handle, |is_outermost| {
            let rc = self.with_inner(|inner| inner.transfer(events));
            if rc == ZINVALIDSTATE && !is_outermost {
                return rc;
            }

            let rc = self.deliver(handle, DeliveryScope::AllReceived, rc);
            self.run_blocking_tasks(handle);
            self.inner.lock().connection.try_write();
            rc
        })
    }
}
