//! The state machine of one client: its connections, one after the other, and the session that
//! outlives them.
//!
//! [`Client`] explains what to call when. The parts:
//!
//! | module | contents |
//! |---|---|
//! | `connection` | the stages of a connection and their timers |
//! | `deadlines` | timers that outlive a connection |
//! | `link` | bytes in both directions |
//! | `frames` | what the server sends |
//! | `large_frames` | receiving large replies without a copy |
//! | `session` | id, password, timeout, last zxid |
//! | `requests` | requests in flight |
//! | `credentials` | `addauth` |
//! | `lookup` | names of the hosts |
//! | `outputs` | the queue behind [`Client::poll`] |

mod connection;
mod credentials;
mod deadlines;
mod frames;
mod large_frames;
mod link;
mod lookup;
mod outputs;
mod requests;
mod session;

pub use large_frames::{MIN_LARGE_FRAME_BYTES, PartialFrame};

use crate::operation::{RequestBatch, WatchEffect, push_empty_request, server_path};
use crate::servers::Servers;
use crate::watches::Watches;
use crate::{
    Chroot, Input, Level, LogEvent, NotedRequest, Operation, Options, Output, Password,
    PendingRequests, State, SubmitError, TableKind, WatcherId, WatchesToRemove, path,
};
use connection::Probe;
use core::net::SocketAddr;
use credentials::Credentials;
use deadlines::Deadlines;
use link::Link;
use lookup::HostLookup;
use outputs::{Outputs, QueuedOutput};
use oxkeeper_proto::{ErrorCode, OpCode, SessionId, Write};
use requests::Requests;
use session::Session;

/// Reserved xids, for packets that are not matched with a queued request.
const EVENT_XID: i32 = -1;
const PING_XID: i32 = -2;
const AUTH_XID: i32 = -4;
const SET_WATCHES_XID: i32 = -8;

/// How long a closing client waits for its last bytes to be written, and then for the answer to
/// closeSession. Both are the C client's.
const CLOSE_FLUSH_MS: u64 = 3000;
const CLOSE_TIMEOUT_MS: u64 = 1500;

/// The deadline of a timer that is not running.
const NEVER_MS: u64 = u64::MAX;

/// The stage of the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// No connection. The next attempt begins at that time.
    Waiting { until_ms: u64 },
    /// Names are being looked up for the next attempt, which begins at that time even without an
    /// answer.
    Resolving { until_ms: u64 },
    /// The TCP connection is being made.
    Connecting,
    /// The TLS handshake is under way.
    Tls,
    /// The connect request has been sent.
    Handshake,
    /// SASL authentication is under way. `pending_xid` is the xid of the token that the server has
    /// not answered yet, or `None` while the caller computes the next token. If `is_last` is set,
    /// the server's answer opens the connection.
    Sasl { pending_xid: Option<i32>, is_last: bool },
    /// Requests and replies flow.
    Open,
    /// The session has ended, and nothing happens any more.
    Over,
}

/// A session that is being closed.
#[derive(Clone, Copy, Debug)]
struct Closing {
    /// xid of the closeSession that was sent.
    xid: i32,
    /// What happens to the requests that were in flight.
    pending: PendingRequests,
    /// When the client stops waiting for the reply to closeSession.
    deadline_ms: u64,
}

/// A client without a socket, a clock or a thread: the caller supplies all three.
///
/// # What to call when
///
/// Create it with [`Client::new`] and pass [`Input::Tick`] to [`Client::handle`], which starts the
/// first attempt to connect. From then on there are three reasons to call it:
///
/// - Something has happened outside, such as bytes that arrived or a timer that is due:
///   [`Client::handle`].
/// - The user wants something: [`Client::submit`], [`Client::submit_batch`], [`Client::add_auth`],
///   [`Client::remove_watches`], [`Client::set_servers`], [`Client::close`].
/// - The socket has taken bytes: [`Client::sent`].
///
/// After each of these calls, or after several of them:
///
/// 1. Call [`Client::poll`] until it returns `None`, and execute each [`Output`]. Some ask for an
///    answer, which is an [`Input`] at any later time.
/// 2. Write [`Client::unsent`] to the socket, and report the count with [`Client::sent`]. Repeat
///    this until it is empty, or the socket is full.
/// 3. Set a timer for [`Client::next_timer_ms`], and pass [`Input::Tick`] when it is due.
///
/// `now_ms` is a clock that never goes back, with any beginning.
///
/// # What comes out
///
/// Each request that was taken completes exactly once, in the order of submission: with the
/// server's reply, or with an error when its connection is lost. The client then connects again by
/// itself, until [`State::is_over`]. Requests that are submitted without an open connection wait
/// for the next one, and fail if it cannot be made. If the client abandons a silent server early,
/// they wait for up to two thirds of the session timeout.
#[derive(Debug)]
pub struct Client {
    options: Options,
    now_ms: u64,
    /// The internal stage of the connection.
    phase: Phase,
    /// The state that the user sees.
    state: State,
    closing: Option<Closing>,
    session: Session,
    link: Link,
    requests: Requests,
    watches: Watches,
    credentials: Vec<Credentials>,
    servers: Servers,
    lookup: HostLookup,
    probe: Probe,
    deadlines: Deadlines,
    outputs: Outputs,
}

/// The loop of the caller.
impl Client {
    /// Creates a client that does nothing before its first [`Input::Tick`].
    pub fn new(now_ms: u64, options: Options) -> Self {
        Self {
            now_ms,
            phase: Phase::Waiting { until_ms: now_ms },
            state: State::NotConnected,
            closing: None,
            session: Session::new(&options),
            link: Link::new(now_ms),
            requests: Requests::new(options.first_xid),
            watches: Watches::default(),
            credentials: Vec::new(),
            servers: Servers::new(options.shuffle, options.seed),
            lookup: HostLookup::new(now_ms),
            probe: Probe::new(now_ms),
            deadlines: Deadlines::new(now_ms),
            outputs: Outputs::default(),
            options,
        }
    }

    /// Handles what has happened outside.
    pub fn handle(&mut self, now_ms: u64, input: Input<'_>) {
        self.advance_time(now_ms);

        match input {
            Input::Tick => self.tick(),
            Input::Resolved(addresses) => self.hosts_resolved(addresses),
            Input::LinkUp => self.on_connected(),
            Input::TlsUp => {
                if self.phase == Phase::Tls {
                    self.link.has_answered = true;
                    self.begin_handshake();
                }
            }
            Input::Received(bytes) => {
                self.link.has_answered = true;
                if matches!(self.phase, Phase::Handshake | Phase::Sasl { .. } | Phase::Open) {
                    self.link.last_received_ms = self.now_ms;
                    self.link.received.tail().extend_from_slice(bytes);
                }
                if self.phase == Phase::Open {
                    self.deadlines.record_contact(self.now_ms);
                }
            }
            Input::LinkDown { errno, reason, tls } => self.on_disconnected(errno, reason, tls),
            Input::Probed { is_read_write } => self.on_probe_response(is_read_write),
            Input::Sasl(step) => self.sasl_step(step),
        }
    }

    /// Returns the next action or notification. Replies are decoded here, one per call, and borrow
    /// from the received bytes.
    #[inline]
    pub fn poll(&mut self) -> Option<Output<'_>> {
        if self.outputs.is_empty() { self.poll_frames() } else { self.poll_queue() }
    }

    /// Works like [`Self::poll`], but decodes no further message. With it a caller can let the
    /// user react to one message before the next one takes effect.
    #[inline]
    pub fn poll_decoded(&mut self) -> Option<Output<'_>> {
        if self.outputs.is_empty() { None } else { self.poll_queue() }
    }

    /// The next bytes to write to the socket. More may follow once these are [sent](Self::sent).
    #[inline]
    pub fn unsent(&self) -> &[u8] {
        self.link.unsent.front()
    }

    /// Removes the first `count` bytes of [`Self::unsent`], which the socket has taken.
    #[inline]
    pub fn sent(&mut self, now_ms: u64, count: usize) {
        self.advance_time(now_ms);
        if count > 0 {
            self.link.last_sent_ms = self.now_ms;
            self.link.unsent.consume(count);

            // Once closeSession is written, the wait for its reply begins.
            if let Some(closing) =
                self.closing.as_mut().filter(|closing| closing.pending == PendingRequests::Fail)
                && self.link.unsent.is_empty()
            {
                closing.deadline_ms = self.now_ms + CLOSE_TIMEOUT_MS;
            }
        }
    }

    /// Returns whether the client has freed its buffers since the last call, as it does once per
    /// ping interval, and when it has no server. The caller can then free its own.
    pub fn take_idle_hint(&mut self) -> bool {
        std::mem::take(&mut self.link.is_released)
    }

    #[inline]
    fn advance_time(&mut self, now_ms: u64) {
        self.now_ms = self.now_ms.max(now_ms);
    }
}

/// What the user asks for.
impl Client {
    /// Submits a request. [`Output::Completed`] with the tag follows exactly once.
    ///
    /// # Errors
    /// The arguments are bad, or the session is over or closing. Nothing follows then.
    #[inline]
    pub fn submit(
        &mut self,
        now_ms: u64,
        tag: u64,
        operation: &Operation<'_>,
    ) -> Result<(), SubmitError> {
        self.advance_time(now_ms);
        self.check_usable()?;

        let is_open = self.phase == Phase::Open;
        let open = is_open.then_some(&mut self.link.unsent);
        self.requests.add(self.now_ms, open, &self.options.chroot, tag, operation)?;
        if !is_open {
            self.cancel_backoff();
        }
        Ok(())
    }

    /// Submits requests that were encoded before, and empties the batch. If the session is over or
    /// closing they complete with that error, ahead of requests whose replies a closing client
    /// still awaits.
    pub fn submit_batch(&mut self, now_ms: u64, batch: &mut RequestBatch) {
        self.advance_time(now_ms);
        if batch.is_empty() {
            return;
        }

        if let Err(error) = self.check_usable() {
            let requests = batch.requests.drain(..).collect();
            *batch = RequestBatch::default();
            self.outputs.push(QueuedOutput::Failed { requests, error: error.code() });
            return;
        }

        let is_open = self.phase == Phase::Open;
        let open = is_open.then_some(&mut self.link.unsent);
        self.requests.add_batch(self.now_ms, open, batch);
        if !is_open {
            self.cancel_backoff();
        }
    }

    /// Removes watches of a path: one watcher's, or all with `None`. The server is asked first,
    /// with checkWatches for one watcher and removeWatches for all. With `is_local` they are only
    /// forgotten here, and nothing completes.
    ///
    /// # Errors
    /// As [`Self::submit`], and if this watcher has no such watch. As in C, `None` never fails for
    /// that reason; see [`Self::watched`].
    pub fn remove_watches(
        &mut self,
        now_ms: u64,
        tag: u64,
        path: &[u8],
        which: WatchesToRemove,
        watcher: Option<WatcherId>,
        is_local: bool,
    ) -> Result<(), SubmitError> {
        self.advance_time(now_ms);
        if !path::is_valid(path, false) {
            return Err(SubmitError::BadArguments);
        }
        if !is_local {
            self.check_usable()?;
        }

        let path = server_path(&self.options.chroot, path);
        if !self.watches.contains(&path, which, watcher) {
            return Err(SubmitError::NoWatcher);
        }
        if is_local {
            self.watches.unregister(&path, which, watcher);
            return Ok(());
        }

        let mut body = Vec::with_capacity(path.len() + 8);
        body.buffer(Some(&path));
        body.int(which as i32);
        let op = if watcher.is_some() { OpCode::CHECK_WATCHES } else { OpCode::REMOVE_WATCHES };
        self.submit(now_ms, tag, &Operation::Raw { op, body: &body, watch: None })?;
        self.requests.set_last_watch_effect(WatchEffect::Unregister { which, path, watcher });
        Ok(())
    }

    /// Adds credentials, which are sent at once and on each new connection. [`Output::Completed`]
    /// with op `AUTH` follows with the server's next answer to any credentials, or with the loss of
    /// the connection.
    ///
    /// # Errors
    /// The session is over or closing, or the credentials are longer than a frame.
    pub fn add_auth(
        &mut self,
        now_ms: u64,
        tag: u64,
        scheme: &[u8],
        secret: &[u8],
    ) -> Result<(), SubmitError> {
        self.advance_time(now_ms);
        self.check_usable()?;

        let credentials = Credentials::new(scheme, secret, tag)?;
        if self.phase == Phase::Open {
            credentials.push_request(self.link.unsent.tail());
        }
        self.credentials.push(credentials);
        Ok(())
    }

    /// Completes the requests that wait for a connection with this error. Does nothing while
    /// connected.
    pub fn fail_waiting(&mut self, error: ErrorCode) {
        if self.phase != Phase::Open {
            self.fail_all(error);
        }
    }

    /// Closes the session. [`Output::Closed`] follows with the server's answer or the end of the
    /// connection, and at once without a connection; the server then keeps the session until it
    /// times out.
    ///
    /// With [`PendingRequests::Fail`] the wait is limited: 3 s for the last bytes to be written,
    /// then 1.5 s for the answer.
    pub fn close(&mut self, now_ms: u64, pending: PendingRequests) {
        self.advance_time(now_ms);
        if self.closing.is_some() || self.state == State::Closed {
            return;
        }
        if self.phase != Phase::Open {
            self.abandon();
            return;
        }

        self.log(
            Level::Info,
            LogEvent::Closing,
            format!(
                "Closing zookeeper sessionId={:#x} to {}\n",
                self.session.id.0,
                self.server_text()
            ),
        );
        if pending == PendingRequests::Fail {
            self.fail_all(SubmitError::CLOSING);
        }

        let xid = self.requests.take_xid();
        push_empty_request(self.link.unsent.tail(), xid, OpCode::CLOSE_SESSION);

        let deadline_ms = match pending {
            PendingRequests::Fail => self.now_ms + CLOSE_FLUSH_MS,
            // Only a silent server ends the wait for replies.
            PendingRequests::Await => NEVER_MS,
        };
        self.closing = Some(Closing { xid, pending, deadline_ms });
    }

    /// Ends the client without closing the session, which the server keeps until it times out.
    /// Requests in flight complete with [`SubmitError::CLOSING`], and [`Output::Closed`] follows at
    /// once.
    pub fn abandon(&mut self) {
        if self.state != State::Closed {
            self.fail_all(SubmitError::CLOSING);
            self.finish_close();
        }
    }

    #[inline]
    fn check_usable(&self) -> Result<(), SubmitError> {
        if self.closing.is_some() || self.state == State::Closed {
            return Err(SubmitError::Closing);
        }
        if self.state.is_over() { Err(SubmitError::InvalidState) } else { Ok(()) }
    }
}

/// Settings that may change while the client runs. The list of servers is in `lookup`.
impl Client {
    /// Sets how often names are looked up again while connected, see
    /// [`Options::resolution_delay_ms`].
    pub fn set_resolution_delay_ms(&mut self, delay_ms: i64) {
        self.options.resolution_delay_ms = delay_ms;
    }

    /// Moves on to the next server of the list without touching the connection.
    pub fn cycle_next_server(&mut self) {
        self.servers.advance();
    }

    /// Replaces [`Options::default_watcher`], which receives session events.
    pub fn set_default_watcher(&mut self, watcher: WatcherId) {
        self.options.default_watcher = watcher;
    }

    /// Starts or stops recording the xid, opcode and path of each request, so that the caller can
    /// log them. [`Self::take_noted`] returns the records.
    pub fn note_requests(&mut self, is_wanted: bool) {
        self.requests.set_recording(is_wanted);
    }

    /// Removes and returns the requests noted so far.
    pub fn take_noted(&mut self) -> Vec<NotedRequest> {
        self.requests.take_noted()
    }
}

/// What a caller may want to know.
impl Client {
    /// Returns the state of the session.
    pub fn state(&self) -> State {
        self.state
    }

    /// Returns the id of the session, [`SessionId::NONE`] before there is one.
    pub fn session(&self) -> SessionId {
        self.session.id
    }

    /// Returns the secret that is needed, with the id, to resume the session.
    pub fn password(&self) -> &Password {
        &self.session.password
    }

    /// Returns the session timeout: the one asked for, and once connected the negotiated one.
    pub fn session_timeout_ms(&self) -> i32 {
        i32::try_from(self.session.timeout_ms).unwrap_or(i32::MAX)
    }

    /// Returns the server of the connection, or of the last attempt.
    pub fn server(&self) -> Option<SocketAddr> {
        self.servers.current()
    }

    /// Returns the prefix of all paths.
    pub fn chroot(&self) -> &Chroot {
        &self.options.chroot
    }

    /// Returns the number of requests in flight.
    pub fn pending_count(&self) -> usize {
        self.requests.len()
    }

    /// Returns the zxid of the newest reply.
    pub fn last_zxid(&self) -> i64 {
        self.session.last_zxid
    }

    /// Returns the kinds of watches that a path has here.
    pub fn watched(&self, path: &[u8]) -> Vec<TableKind> {
        self.watches.tables(&server_path(&self.options.chroot, path))
    }

    /// Bytes allocated for the connection and for held requests.
    pub fn held_bytes(&self) -> usize {
        self.requests.held_capacity() + self.link.capacity()
    }
}
