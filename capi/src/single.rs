//! The engine of `libzookeeper_st`, without threads. The application waits for the events that
//! `zookeeper_interest` returns and then calls `zookeeper_process`; callbacks run inside these
//! functions and `zookeeper_close`.

use crate::completion::Scratch;
use crate::connection::{BlockingTask, Connection, READ, ReadBuffer, WRITE};
use crate::engine::{Engine, Interest};
use crate::errors::{
    ZAUTHFAILED, ZBADARGUMENTS, ZCONNECTIONLOSS, ZINVALIDSTATE, ZNOTHING, ZOK, ZOPERATIONTIMEOUT,
    ZRUNTIMEINCONSISTENCY, ZSESSIONEXPIRED, ZSSLCONNECTIONERROR,
};
use crate::handle::{Common, Handle, StartOptions, now_ms};
use crate::lock::{Mutex, MutexGuard};
use oxkeeper_client::{
    Batch, Completion, Delivery, HostPort, Input, Level, Operation, PendingRequests, State,
    SubmitError, WatcherId, WatchesToRemove,
};
use oxkeeper_proto::{ErrorCode, OpCode};
use std::ffi::c_int;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, PoisonError};

/// The longest time that a close waits for the reply of the server, as in Apache's C client.
const CLOSE_WAIT_MS: u64 = 4500;

/// The engine without threads.
pub struct Single {
    inner: Mutex<Inner>,
    common: Arc<Common>,
    /// The number of nested calls of `interest`, `process` and `close`.
    depth: AtomicUsize,
    /// Whether a callback has closed the handle.
    must_close: AtomicBool,
    /// The process that owns the session. A forked child has a copy of the handle.
    process: u32,
}

struct Inner {
    connection: Connection,
    buffer: ReadBuffer,
    /// The latest time for the next call of `interest`.
    due_ms: Option<u64>,
}

/// Creates the engine, which connects at the first `zookeeper_interest`.
///
/// # Errors
/// Never fails. The result type is that of [`MakeEngine`](crate::handle::MakeEngine).
pub fn make(options: StartOptions) -> io::Result<Box<dyn Engine>> {
    let common = options.common.clone();
    let inner =
        Inner { connection: Connection::new(options), buffer: ReadBuffer::default(), due_ms: None };
    Ok(Box::new(Single {
        inner: Mutex::new(inner),
        common,
        depth: AtomicUsize::new(0),
        must_close: AtomicBool::new(false),
        process: std::process::id(),
    }))
}

/// Returns the return code for a lost connection.
fn loss(connection: &Connection) -> c_int {
    match connection.client.state() {
        State::Expired => ZSESSIONEXPIRED,
        State::AuthFailed => ZAUTHFAILED,
        _ if connection.has_tls_failed => ZSSLCONNECTIONERROR,
        _ => {
            let is_out_of_order = connection.deliveries.iter().any(
                |delivery| matches!(delivery, Delivery::Completed(completion) if completion.error == ErrorCode::RUNTIME_INCONSISTENCY),
            );
            if is_out_of_order { ZRUNTIMEINCONSISTENCY } else { ZCONNECTIONLOSS }
        }
    }
}

impl Single {
    fn lock(&self) -> MutexGuard<'_, Inner> {
        // A panic aborts the process, so no lock is ever poisoned.
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs `act` under the lock, then writes the log lines and runs the blocking tasks without it.
    fn with<T>(&self, act: impl FnOnce(&mut Inner) -> T) -> T {
        let mut inner = self.lock();
        let result = act(&mut inner);
        loop {
            let lines = std::mem::take(&mut inner.connection.lines);
            let blocking_tasks = std::mem::take(&mut inner.connection.blocking_tasks);
            drop(inner);
            for (level, function, text) in &lines {
                self.common.log_client_line(*level, function, text);
            }
            // The result of a task may cause one more, but never an endless chain.
            if blocking_tasks.is_empty() {
                return result;
            }
            let results: Vec<_> = blocking_tasks.iter().map(BlockingTask::run).collect();
            inner = self.lock();
            results.into_iter().for_each(|result| inner.connection.finish_task(result));
        }
    }

    /// Runs callbacks until none is left.
    fn deliver(&self, handle: &Handle) {
        let mut scratch = Scratch::default();
        let mut batch = Batch::default();
        loop {
            batch.clear();
            std::mem::swap(&mut batch, &mut self.lock().connection.deliveries);
            if batch.is_empty() {
                return;
            }
            for delivery in batch.iter() {
                if let Delivery::Session(event) = delivery {
                    self.common.note_session(&event);
                }
            }
            // SAFETY: no lock is held, and the application calls from one thread.
            unsafe { handle.deliver(&batch, &mut scratch) };
        }
    }

    /// Runs a function that may invoke callbacks. The outermost call closes the handle if a
    /// callback has asked for it.
    fn outer(&self, handle: &Handle, act: impl FnOnce() -> c_int) -> c_int {
        self.depth.fetch_add(1, Ordering::AcqRel);
        let rc = act();
        if self.depth.fetch_sub(1, Ordering::AcqRel) == 1
            && self.must_close.swap(false, Ordering::AcqRel)
        {
            self.finish(handle);
        }
        rc
    }

    /// Fails outstanding requests, closes the session and waits for the reply of the server.
    fn finish(&self, handle: &Handle) {
        self.depth.fetch_add(1, Ordering::AcqRel);
        self.with(|inner| {
            let connection = &mut inner.connection;
            connection.client.close(now_ms(), PendingRequests::Fail);
            connection.drain();
            connection.flush();
        });
        self.deliver(handle);
        let give_up_ms = now_ms() + CLOSE_WAIT_MS;
        loop {
            let (is_closed, wanted) =
                self.with(|inner| (inner.connection.is_closed, inner.connection.wanted()));
            let now = now_ms();
            if is_closed || now >= give_up_ms {
                break;
            }
            let wait_ms = wanted.wait_ms.min(give_up_ms - now).min(1000) as c_int;
            let mut poll = libc::pollfd { fd: wanted.descriptor, events: libc::POLLIN, revents: 0 };
            if wanted.events & WRITE != 0 {
                poll.events |= libc::POLLOUT;
            }
            // SAFETY: one valid structure; a descriptor of -1 is ignored.
            unsafe { libc::poll(&mut poll, 1, wait_ms) };
            self.with(|inner| {
                let Inner { connection, buffer, .. } = inner;
                if poll.revents & libc::POLLOUT != 0 && connection.is_connecting() {
                    connection.finish_connecting();
                } else if poll.revents != 0 {
                    connection.receive(buffer);
                }
                connection.handle(Input::Tick);
                connection.flush();
            });
        }
        self.deliver(handle);
        self.with(|inner| inner.connection.drop_link());
        self.depth.fetch_sub(1, Ordering::AcqRel);
    }
}

impl Engine for Single {
    fn submit(&self, tag: u64, operation: &Operation<'_>) -> Result<(), SubmitError> {
        if self.common.is_closing() {
            return Err(SubmitError::Closing);
        }
        let is_within_callback = self.depth.load(Ordering::Acquire) != 0;
        self.with(|inner| {
            inner.connection.submit(tag, operation)?;
            inner.connection.drain();
            // Within a callback, the outer call writes all requests at once.
            if !is_within_callback {
                inner.connection.flush();
            }
            Ok(())
        })
    }

    fn remove_watches(
        &self,
        tag: u64,
        path: &[u8],
        which: WatchesToRemove,
        watcher: Option<WatcherId>,
        is_local: bool,
    ) -> Result<(), SubmitError> {
        self.with(|inner| {
            inner.connection.client.remove_watches(
                now_ms(),
                tag,
                path,
                which,
                watcher,
                is_local,
            )?;
            inner.connection.drain();
            inner.connection.flush();
            Ok(())
        })
    }

    fn add_auth(&self, tag: u64, scheme: &[u8], credentials: &[u8]) -> Result<(), SubmitError> {
        self.with(|inner| {
            inner.connection.client.add_auth(now_ms(), tag, scheme, credentials)?;
            inner.connection.drain();
            inner.connection.flush();
            Ok(())
        })
    }

    fn complete_locally(&self, tag: u64) {
        let completion = Completion {
            tag,
            op: OpCode::CHECK_WATCHES,
            xid: 0,
            error: ErrorCode::OK,
            zxid: -1,
            body: &[],
        };
        self.lock().connection.deliveries.push(Delivery::Completed(completion));
    }

    fn close(&self, handle: &Arc<Handle>) -> c_int {
        if self.process != std::process::id() {
            self.with(|inner| inner.connection.drop_link());
        } else if self.depth.load(Ordering::Acquire) != 0 {
            self.must_close.store(true, Ordering::Release);
        } else {
            self.finish(handle);
        }
        ZOK
    }

    fn set_servers(&self, hosts: Vec<HostPort>, addresses: Vec<Vec<SocketAddr>>) {
        self.with(|inner| {
            inner.connection.set_servers(hosts, addresses);
            inner.connection.drain();
        });
    }

    fn set_resolution_delay_ms(&self, delay_ms: i64) {
        self.lock().connection.client.set_resolution_delay_ms(delay_ms);
    }

    fn cycle_next_server(&self) {
        self.with(|inner| {
            inner.connection.client.cycle_next_server();
            inner.connection.drain();
        });
    }

    fn set_default_watcher(&self, watcher: WatcherId) {
        self.lock().connection.client.set_default_watcher(watcher);
    }

    fn state(&self) -> State {
        self.lock().connection.client.state()
    }

    fn session_timeout_ms(&self) -> i32 {
        self.lock().connection.client.session_timeout_ms()
    }

    fn server(&self) -> Option<SocketAddr> {
        self.lock().connection.client.server()
    }

    fn interest(&self, handle: &Arc<Handle>) -> (c_int, Interest) {
        let mut wanted = Interest::default();
        let rc = self.outer(handle, || {
            if self.common.is_closing() || self.state().is_over() {
                return ZINVALIDSTATE;
            }
            let rc = self.with(|inner| {
                let connection = &mut inner.connection;
                if let Some(late_ms) = inner.due_ms.take().and_then(|due| now_ms().checked_sub(due))
                    && late_ms
                        > (connection.client.session_timeout_ms().max(0) as u64 / 10).min(200)
                {
                    connection.lines.push((
                        Level::Warn,
                        c"zookeeper_interest",
                        format!("Exceeded deadline by {late_ms}ms"),
                    ));
                }
                let had_link = connection.has_link();
                connection.handle(Input::Tick);
                connection.flush();
                if had_link && !connection.has_link() && connection.client.state() == State::Lost {
                    ZOPERATIONTIMEOUT
                } else {
                    ZOK
                }
            });
            self.deliver(handle);
            // Callbacks may have submitted requests.
            self.with(|inner| {
                inner.connection.flush();
                wanted = inner.connection.wanted();
                inner.due_ms = Some(now_ms() + wanted.wait_ms);
            });
            if rc != ZOK {
                wanted = Interest::default();
            }
            rc
        });
        (rc, wanted)
    }

    fn process(&self, handle: &Arc<Handle>, events: c_int) -> c_int {
        self.outer(handle, || {
            if self.common.is_closing() || self.state().is_over() {
                return ZINVALIDSTATE;
            }
            if events & !(READ | WRITE) != 0 && events & (READ | WRITE) == 0 {
                return ZBADARGUMENTS;
            }
            let rc = self.with(|inner| {
                let Inner { connection, buffer, .. } = inner;
                if !connection.has_link() {
                    return ZINVALIDSTATE;
                }
                if connection.is_connecting() {
                    if events & WRITE == 0 {
                        return ZOK;
                    }
                    connection.finish_connecting();
                    connection.flush();
                    return if connection.has_link() { ZOK } else { loss(connection) };
                }
                if events & WRITE != 0 {
                    connection.flush();
                }
                let messages = if events & READ != 0 { connection.receive(buffer) } else { 0 };
                if !connection.has_link() {
                    return loss(connection);
                }
                if events & READ != 0 && messages == 0 { ZNOTHING } else { ZOK }
            });
            self.deliver(handle);
            self.with(|inner| inner.connection.flush());
            rc
        })
    }
}
