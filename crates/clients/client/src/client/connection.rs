//! The life cycle of a connection, from the attempt to its loss, and the timers of each stage.
//!
//! An *attempt* lasts from the TCP connect until the server grants the session, and a *round* is
//! one attempt for each server. A *probe* asks another server whether it is read-write, while the
//! client is connected to a read-only one.

use super::session::ConnectResponse;
use super::{Client, NEVER_MS, PING_XID, Phase, QueuedOutput, SET_WATCHES_XID};
use crate::operation::{begin_frame, finish_frame, push_empty_request};
use crate::{
    ConnectionFailure, FailureCause, Level, LogEvent, SaslStep, State, SubmitError, TLS_UNANSWERED,
};
use core::net::SocketAddr;
use oxkeeper_proto::{ErrorCode, OpCode, SessionId, Write};

/// A read-only client probes for a read-write server at intervals that double from the first to the
/// maximum, as in the C client.
const FIRST_PROBE_MS: u64 = 200;
const MAX_PROBE_MS: u64 = 60_000;

/// Linux's error numbers with their `strerror` texts, which the C client's log lines contain.
pub(super) const NO_ERRNO: (i32, &str) = (0, "Success");
const ETIMEDOUT: (i32, &str) = (110, "Connection timed out");
const ESTALE: (i32, &str) = (116, "Stale file handle");

/// The search for a read-write server while connected to a read-only one.
#[derive(Debug)]
pub(super) struct Probe {
    /// When the last probe was started, or the connection was opened.
    last_ms: u64,
    interval_ms: u64,
    /// The server that has been asked and has not answered.
    pending_server: Option<SocketAddr>,
}

impl Probe {
    pub(super) fn new(now_ms: u64) -> Self {
        Self { last_ms: now_ms, interval_ms: FIRST_PROBE_MS, pending_server: None }
    }

    /// Returns when the next server is asked, unless an answer is awaited.
    fn next_ms(&self) -> Option<u64> {
        self.pending_server.is_none().then_some(self.last_ms + self.interval_ms)
    }
}

/// Timers.
impl Client {
    /// Returns when [`crate::Input::Tick`] is due next. `None` if only an input or a request can
    /// change anything.
    pub fn next_timer_ms(&self) -> Option<u64> {
        let timer = match self.phase {
            Phase::Waiting { until_ms } | Phase::Resolving { until_ms } => until_ms,
            Phase::Connecting | Phase::Tls | Phase::Handshake | Phase::Sasl { .. } => {
                self.read_deadline_ms()
            }
            Phase::Open => self.next_timer_while_open_ms(),
            Phase::Over => NEVER_MS,
        };

        let timer = timer.min(self.next_deadline_ms());
        (timer != NEVER_MS).then_some(timer)
    }

    fn next_timer_while_open_ms(&self) -> u64 {
        let mut timer = self.read_deadline_ms();
        if let Some(closing) = self.closing {
            return timer.min(closing.deadline_ms);
        }

        if self.requests.is_empty() {
            timer = timer.min(self.ping_due_ms());
        }
        if self.state == State::ReadOnly {
            timer = timer.min(self.probe.next_ms().unwrap_or(NEVER_MS));
        }
        timer.min(self.next_lookup_ms().unwrap_or(NEVER_MS))
    }

    /// Returns when the connection counts as dead, unless the server sends something.
    pub(super) fn read_deadline_ms(&self) -> u64 {
        let mut limit_ms = self.session.read_timeout_ms();
        if self.is_attempting() {
            // As in Java, a server that has sent nothing gets only its share of the session
            // timeout, so that there is time left to try the others. The exception is a server that
            // has timed out in a round in which all servers failed. It may just be slow, and would
            // never succeed within the short limit.
            if !self.link.has_answered && !self.servers.may_be_slow() {
                limit_ms = limit_ms.min(self.session.connect_timeout_ms(self.servers.len()));
            }

            // The name of this server no longer resolves, so the server may be gone and its address
            // may drop all packets. Give it only a tenth of the session timeout.
            if self.servers.current().is_some_and(|server| self.lookup.stale.contains(&server)) {
                limit_ms = limit_ms.min(self.session.timeout_ms.div_ceil(10));
            }
        }
        self.link.last_received_ms + limit_ms
    }

    /// Returns whether the client waits for a server to grant the session.
    fn is_attempting(&self) -> bool {
        matches!(self.phase, Phase::Connecting | Phase::Tls | Phase::Handshake)
    }

    fn ping_due_ms(&self) -> u64 {
        self.link.last_sent_ms + self.session.ping_interval_ms()
    }

    pub(super) fn tick(&mut self) {
        self.check_deadlines();

        match self.phase {
            Phase::Waiting { until_ms } => {
                if self.now_ms >= until_ms && self.prepare_addresses() {
                    self.connect_next();
                }
            }
            Phase::Resolving { until_ms } => {
                if self.now_ms >= until_ms {
                    self.connect_next();
                }
            }
            Phase::Connecting | Phase::Tls | Phase::Handshake | Phase::Sasl { .. } => {
                if self.now_ms >= self.read_deadline_ms() {
                    self.time_out();
                }
            }
            Phase::Open => self.tick_open(),
            Phase::Over => {}
        }
    }

    fn tick_open(&mut self) {
        if self.closing.is_some_and(|closing| self.now_ms >= closing.deadline_ms) {
            self.fail_all(SubmitError::CLOSING);
            self.finish_close();
            return;
        }

        if self.now_ms >= self.read_deadline_ms() {
            self.time_out();
            return;
        }

        if self.closing.is_some() {
            return;
        }

        if self.requests.is_empty() && self.now_ms >= self.ping_due_ms() {
            self.ping();
        } else if self.now_ms >= self.link.last_released_ms + self.session.ping_interval_ms() {
            // A busy client never pings, but should not keep the buffers of its largest burst.
            self.release_buffers();
        }
        if self.state == State::ReadOnly
            && self.probe.next_ms().is_some_and(|due_ms| self.now_ms >= due_ms)
        {
            self.probe_next();
        }
        if self.next_lookup_ms().is_some_and(|due_ms| self.now_ms >= due_ms) {
            self.look_up_hosts();
        }
    }

    fn release_buffers(&mut self) {
        self.link.release(self.now_ms);
        self.requests.release();
        self.outputs.release();
    }

    /// Sends a ping. A ping is due only on an idle connection, so this also frees unused memory.
    fn ping(&mut self) {
        self.release_buffers();
        push_empty_request(self.link.unsent.tail(), PING_XID, OpCode::PING);
        // Counts as sent even if the socket is full, so that pings do not pile up.
        self.link.last_sent_ms = self.now_ms;
    }

    /// Drops a connection whose server has been silent for too long.
    fn time_out(&mut self) {
        let late_ms = self.now_ms - self.read_deadline_ms();
        let text = format!(
            "connection to {} timed out (exceeded timeout by {late_ms}ms)",
            self.server_text()
        );
        self.log_failure(FailureCause::TimedOut, ErrorCode::OPERATION_TIMEOUT, ETIMEDOUT, &text);

        // If the attempt was cut short, the requests have not waited for the full read timeout yet.
        // Keep them for the next server instead of failing them.
        let limit_ms = self.read_deadline_ms() - self.link.last_received_ms;
        if limit_ms < self.session.read_timeout_ms() {
            self.keep_unsent();
        }
        self.disconnect(ErrorCode::OPERATION_TIMEOUT);
    }
}

/// From the attempt to the open connection.
impl Client {
    pub(super) fn connect_next(&mut self) {
        let Some(address) = self.servers.advance() else {
            self.report_rebalance();
            // SYSTEM_ERROR is what the C client gives without any host.
            let has_hosts = !self.options.hosts.is_empty();
            self.fail_all(if has_hosts {
                ErrorCode::CONNECTION_LOSS
            } else {
                ErrorCode::SYSTEM_ERROR
            });
            self.pause();
            return;
        };

        self.link.restart_timers(self.now_ms);
        self.phase = Phase::Connecting;
        self.state = if self.options.tls { State::TlsConnecting } else { State::Connecting };
        self.outputs.push(QueuedOutput::Connect(address));
    }

    pub(super) fn on_connected(&mut self) {
        if self.phase != Phase::Connecting {
            return;
        }
        if self.options.tls {
            self.phase = Phase::Tls;
            let address = self.current_server();
            self.outputs.push(QueuedOutput::StartTls(address));
        } else {
            self.begin_handshake();
        }
    }

    pub(super) fn begin_handshake(&mut self) {
        self.phase = Phase::Handshake;
        self.state = State::Associating;
        let text = format!("initiated connection to server {}", self.server_text());
        self.log(Level::Info, LogEvent::Other, text);
        self.session.push_connect_request(self.options.can_be_read_only, self.link.unsent.tail());
    }

    pub(super) fn on_connect_response(&mut self, response: ConnectResponse) {
        let expected = self.session.id_to_resume();
        if expected != SessionId::NONE && expected != response.session {
            let text = format!("sessionId={:#x} has expired.", expected.0);
            self.log_failure(
                FailureCause::SessionExpired,
                ErrorCode::SESSION_EXPIRED,
                ESTALE,
                &text,
            );
            self.end(State::Expired, ErrorCode::SESSION_EXPIRED);
            return;
        }
        if response.timeout_ms == 0 {
            self.protocol_error("a session timeout of 0");
            return;
        }

        self.session.establish(response);
        self.deadlines.record_contact(self.now_ms);

        if self.options.sasl {
            // A SASL step may block on a KDC or a password prompt, and the C library runs no timers
            // meanwhile. A pending report of a move to another server could then be late, so it is
            // made now.
            self.report_rebalance();
            self.phase = Phase::Sasl { pending_xid: None, is_last: false };
            let address = self.current_server();
            self.outputs.push(QueuedOutput::SaslStart(address));
        } else {
            self.open();
        }
    }

    pub(super) fn sasl_step(&mut self, step: SaslStep<'_>) {
        if !matches!(self.phase, Phase::Sasl { pending_xid: None, .. }) {
            return;
        }
        match step {
            SaslStep::Continue(token) => self.send_sasl(token, false),
            SaslStep::Done(Some(token)) => self.send_sasl(token, true),
            SaslStep::Done(None) => self.open(),
            SaslStep::Failed => self.end(State::AuthFailed, ErrorCode::AUTH_FAILED),
        }
    }

    fn send_sasl(&mut self, token: &[u8], is_last: bool) {
        let xid = self.requests.take_xid();
        let out = self.link.unsent.tail();
        let at = begin_frame(out);
        out.int(xid);
        out.int(OpCode::SASL.0);
        out.buffer(Some(token));
        finish_frame(out, at).expect("a token is shorter than 2 GiB");

        self.phase = Phase::Sasl { pending_xid: Some(xid), is_last };
    }

    pub(super) fn on_sasl_response(&mut self, error: ErrorCode, token: Vec<u8>, is_last: bool) {
        if error != ErrorCode::OK {
            self.log(
                Level::Error,
                LogEvent::SaslRejected,
                "SASL authentication failed: the server rejected the credentials; see the server \
                 log for the reason"
                    .to_owned(),
            );
            self.end(State::AuthFailed, ErrorCode::AUTH_FAILED);
        } else if is_last {
            self.open();
        } else {
            self.phase = Phase::Sasl { pending_xid: None, is_last: false };
            self.outputs.push(QueuedOutput::SaslToken(token));
        }
    }

    /// Sends what a new connection needs, in this order: credentials, watches, held requests.
    fn open(&mut self) {
        self.phase = Phase::Open;
        self.state = if self.session.is_read_only { State::ReadOnly } else { State::Connected };
        self.servers.succeeded();
        self.deadlines.end_rebalance();

        let text = format!(
            "session establishment complete on server {}, sessionId={:#x}, negotiated timeout={} \
             {}",
            self.server_text(),
            self.session.id.0,
            self.session.timeout_ms,
            if self.session.is_read_only { "(READ-ONLY mode)" } else { "" },
        );
        self.log(Level::Info, LogEvent::SessionEstablished, text);

        self.probe = Probe::new(self.now_ms);
        self.lookup.connected(self.now_ms);

        let out = self.link.unsent.tail();
        for credentials in self.credentials.iter().rev() {
            credentials.push_request(out);
        }
        self.watches.push_set_watches(self.session.last_zxid, SET_WATCHES_XID, out);
        self.requests.send_held(&mut self.link.unsent);
        self.deadlines.clear_unsent();

        self.outputs.push(QueuedOutput::Session(self.state));
    }

    pub(super) fn on_auth_response(&mut self, error: ErrorCode) {
        let scheme = self.credentials.first().map(super::Credentials::scheme).unwrap_or_default();
        if error == ErrorCode::OK {
            let text = format!("Authentication scheme {scheme} succeeded");
            self.log(Level::Info, LogEvent::AuthAnswered, text);
            self.end_auth(ErrorCode::OK);
        } else {
            self.log(
                Level::Error,
                LogEvent::AuthAnswered,
                format!("Authentication scheme {scheme} failed. Connection closed."),
            );
            self.end_auth(error);
            self.end(State::AuthFailed, ErrorCode::AUTH_FAILED);
        }
    }
}

/// The search for a read-write server.
impl Client {
    fn probe_next(&mut self) {
        self.probe.last_ms = self.now_ms;
        self.probe.interval_ms = (self.probe.interval_ms * 2).min(MAX_PROBE_MS);
        self.probe.pending_server = self.servers.peek();
        if let Some(address) = self.probe.pending_server {
            self.outputs.push(QueuedOutput::Probe(address));
        }
    }

    pub(super) fn on_probe_response(&mut self, is_read_write: bool) {
        let Some(address) = self.probe.pending_server.take() else { return };
        if self.state != State::ReadOnly || self.closing.is_some() {
            return;
        }
        if !is_read_write {
            self.servers.skip();
            return;
        }

        let text = format!("r/w server found at {address}");
        self.log(Level::Info, LogEvent::ReadWriteServerFound, text);
        self.drop_link();
        self.outputs.push(QueuedOutput::Session(State::Connecting));
        self.fail_all(ErrorCode::CONNECTION_LOSS);

        self.servers.prefer(address);
        self.state = State::Lost;
        self.lookup.is_due = false;
        self.phase = Phase::Waiting { until_ms: self.now_ms };
    }
}

/// The end of a connection.
impl Client {
    pub(super) fn on_disconnected(&mut self, errno: i32, reason: &str, tls: bool) {
        let (cause, text) = match self.phase {
            Phase::Connecting => (FailureCause::Socket, "server refused to accept the client"),
            Phase::Tls if !tls && !self.link.has_answered => {
                (FailureCause::TlsUnanswered, &*format!("error in ssl connect: {TLS_UNANSWERED}"))
            }
            Phase::Tls => (FailureCause::TlsHandshake, "error in ssl connect"),
            Phase::Handshake | Phase::Sasl { .. } | Phase::Open => {
                (FailureCause::Socket, "failed while receiving a server response")
            }
            Phase::Waiting { .. } | Phase::Resolving { .. } | Phase::Over => return,
        };

        let error = if tls { SubmitError::TLS } else { ErrorCode::CONNECTION_LOSS };
        self.log_failure(cause, error, (errno, reason), text);
        self.connection_lost(error);
    }

    /// Disconnects from a server that has broken the protocol.
    pub(super) fn protocol_error(&mut self, what: &str) {
        let text = format!("the server sent {what}");
        self.log_failure(FailureCause::Protocol, ErrorCode::CONNECTION_LOSS, NO_ERRNO, &text);
        self.disconnect(ErrorCode::CONNECTION_LOSS);
    }

    /// Drops the connection, fails the requests that are not kept, and turns to the next server.
    pub(super) fn disconnect(&mut self, error: ErrorCode) {
        self.outputs.push(QueuedOutput::Disconnect);
        self.connection_lost(error);
    }

    fn connection_lost(&mut self, error: ErrorCode) {
        if self.is_attempting() {
            self.servers.attempt_failed(error == ErrorCode::OPERATION_TIMEOUT);
        }
        self.clear_link();
        self.phase = Phase::Waiting { until_ms: self.now_ms };

        if self.closing.is_some() {
            self.fail_all(error);
            self.finish_close();
            return;
        }

        if self.deadlines.end_rebalance() || self.state.is_connected() {
            self.outputs.push(QueuedOutput::Session(State::Connecting));
        }

        // Requests that were kept after a short attempt stay queued even if this server has refused
        // the connection, because the server of that attempt may just be slow. A TLS error fails
        // them anyway, because the user has to fix it.
        if !self.keeps_unsent() || error == SubmitError::TLS {
            self.fail_all(error);
        }

        self.state = State::Lost;
        let is_round_over = self.servers.record_failure();
        if is_round_over {
            self.pause();
        }
    }

    /// Starts the back-off that follows a round in which all servers have failed.
    fn pause(&mut self) {
        self.release_buffers();
        self.lookup.is_due = true;

        let hosts =
            self.options.hosts.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
        if hosts.is_empty() {
            // The pause ends when the user sets other servers, or submits a request, which fails.
            self.phase = Phase::Waiting { until_ms: NEVER_MS };
            return;
        }

        self.log(
            Level::Warn,
            LogEvent::RoundFailed,
            format!("Delaying connection after exhaustively trying all servers [{hosts}]"),
        );
        self.phase = Phase::Waiting { until_ms: self.now_ms + self.session.retry_backoff_ms() };
    }

    /// Ends the back-off early, so that a new request soon gets a server or an error (as in the C
    /// client).
    pub(super) fn cancel_backoff(&mut self) {
        if let Phase::Waiting { until_ms } = &mut self.phase {
            *until_ms = (*until_ms).min(self.now_ms);
        }
    }

    /// Ends the session permanently: it has expired, or authentication has failed.
    pub(super) fn end(&mut self, state: State, error: ErrorCode) {
        self.drop_link();
        self.state = state;
        self.phase = Phase::Over;

        self.outputs.push(QueuedOutput::Session(state));
        self.fail_all(error);
        self.release_buffers();
        if self.closing.is_some() {
            self.outputs.push(QueuedOutput::Closed);
        }
    }

    pub(super) fn finish_close(&mut self) {
        self.drop_link();
        self.state = State::Closed;
        self.phase = Phase::Over;
        self.outputs.push(QueuedOutput::Closed);
    }

    /// Tells the caller to drop the connection if there is one, and discards its buffered bytes.
    pub(super) fn drop_link(&mut self) {
        if !matches!(self.phase, Phase::Waiting { .. } | Phase::Resolving { .. } | Phase::Over) {
            self.outputs.push(QueuedOutput::Disconnect);
        }
        self.clear_link();
    }

    fn clear_link(&mut self) {
        self.link.clear();
        self.probe.pending_server = None;
    }

    /// Ends all requests, sent or not, and all `addauth` without an answer.
    pub(super) fn fail_all(&mut self, error: ErrorCode) {
        self.deadlines.clear_unsent();
        let requests = self.requests.take_all();
        if !requests.is_empty() {
            self.outputs.push(QueuedOutput::Failed { requests, error });
        }
        self.end_auth(error);
    }

    /// Completes every `addauth` that still waits for an answer, with this result.
    fn end_auth(&mut self, error: ErrorCode) {
        for credentials in &mut self.credentials {
            if let Some(tag) = credentials.waiting.take() {
                self.outputs.push(QueuedOutput::AuthDone { tag, error });
            }
        }
    }
}

/// Log lines, with the C client's texts.
impl Client {
    fn current_server(&self) -> SocketAddr {
        self.servers.current().expect("a connection has a server")
    }

    pub(super) fn server_text(&self) -> String {
        self.servers.current().map_or_else(|| ":0".to_string(), |address| address.to_string())
    }

    pub(super) fn log(&mut self, level: Level, event: LogEvent, text: String) {
        self.outputs.push(QueuedOutput::Log(level, event, text));
    }

    pub(super) fn log_failure(
        &mut self,
        cause: FailureCause,
        code: ErrorCode,
        (errno, reason): (i32, &str),
        what: &str,
    ) {
        let server = self.server_text();
        let text =
            format!("Socket {server} zk retcode={}, errno={errno}({reason}): {what}", code.0);
        let failure = ConnectionFailure { server, cause, errno, reason: reason.to_owned() };
        self.log(Level::Error, LogEvent::ConnectionFailed(failure), text);
    }
}
