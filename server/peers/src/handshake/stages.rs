//! The blocking handshake of one connection between servers: TLS, the initial message, then SASL.
//! It runs on its own thread.

use super::sasl::QuorumSasl;
use super::security::{LinkSecurity, LinkTls};
use super::tls_probe;
use crate::socket::connection::Connection;
use crate::timers::OPTIONAL_AUTH_WAIT;
use log::{info, warn};
use oxkeeper_net::mio::event::Source;
use oxkeeper_net::mio::{Events, Interest, Poll, Token, Waker};
use oxkeeper_net::{FlushOutcome, WriteBuffer};
use oxkeeper_sasl::{Progress, QuorumError};
use oxkeeper_server_runtime::tls::{Phase, Session, SessionError};
use oxkeeper_zab::InitialMessage;
use std::io::{self, ErrorKind, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

const SOCKET: Token = Token(0);
const CANCEL: Token = Token(1);
const SCRATCH_BYTES: usize = 16 << 10;

/// Cancels a handshake from another thread.
pub(crate) struct CancelHandle {
    is_cancelled: AtomicBool,
    waker: Waker,
}

impl CancelHandle {
    pub(crate) fn cancel(&self) {
        self.is_cancelled.store(true, Ordering::SeqCst);
        // If that fails, the handshake still ends at its deadline.
        let _ = self.waker.wake();
    }
}

/// Why a connection is not open.
#[derive(Debug)]
pub(crate) struct HandshakeFailure {
    pub reason: String,
    /// The peer has sent only a [`tls_probe`], or no byte at all, as port scans, health checks and
    /// redundant connections of members do.
    pub is_silent: bool,
    /// One of the two sides has refused the other's authentication, or we have nothing to
    /// authenticate with. An immediate retry would probably fail too.
    pub is_auth_refused: bool,
}

impl HandshakeFailure {
    /// A failure that deserves a warning, and no backoff.
    pub(crate) fn new(reason: String) -> Self {
        Self { reason, is_silent: false, is_auth_refused: false }
    }
}

/// What the connecting server sends between TLS and SASL: the initial message of an election.
#[derive(Default)]
pub(crate) struct Preamble {
    pub bytes: Vec<u8>,
    /// The other server has the higher id, so it closes this connection and connects back.
    pub closes_after_send: bool,
}

/// A connection that is open.
pub(crate) struct Established {
    pub connection: Connection,
    /// The first message of a server that has connected to the election port.
    pub initial_message: Option<InitialMessage>,
    /// What the peer has sent after the handshake. The caller must process these bytes before it
    /// reads from the connection.
    pub received: Vec<u8>,
}

/// The outcome of a wait for the peer.
#[derive(PartialEq)]
enum Arrival {
    Bytes,
    Closed,
    TimedOut,
}

/// A connection that is not open yet.
pub(crate) struct Handshake {
    connection: Connection,
    poll: Poll,
    cancel_handle: Arc<CancelHandle>,
    deadline: Instant,
    received: Vec<u8>,
    has_received_data: bool,
    /// Whether all that the peer has sent is a [`tls_probe`].
    is_probe: bool,
    is_auth_refused: bool,
}

impl Handshake {
    /// Takes a connection that is registered nowhere.
    pub(crate) fn new(mut connection: Connection, timeout: Duration) -> io::Result<Self> {
        let poll = Poll::new()?;
        let cancel_handle = Arc::new(CancelHandle {
            is_cancelled: AtomicBool::new(false),
            waker: Waker::new(poll.registry(), CANCEL)?,
        });
        connection.stream.register(
            poll.registry(),
            SOCKET,
            Interest::READABLE | Interest::WRITABLE,
        )?;

        Ok(Self {
            connection,
            poll,
            cancel_handle,
            deadline: Instant::now() + timeout,
            received: Vec::new(),
            has_received_data: false,
            is_probe: false,
            is_auth_refused: false,
        })
    }

    pub(crate) fn cancel_handle(&self) -> Arc<CancelHandle> {
        self.cancel_handle.clone()
    }

    /// Opens a connection that we have made to a server on this host.
    pub(crate) fn dial(
        mut self,
        security: &LinkSecurity,
        host: &str,
        preamble: Preamble,
    ) -> Result<Established, HandshakeFailure> {
        let secured = match security.tls.as_ref().filter(|tls| tls.is_used_outbound) {
            Some(tls) => self.negotiate_tls(tls.dial(host, self.connection.address.ip()), tls),
            None => Ok(()),
        };
        let outcome =
            secured.and_then(|()| self.authenticate(security.sasl.as_ref(), host, preamble.bytes));

        if preamble.closes_after_send && outcome.is_ok() {
            self.wait_for_close();
        }
        self.finish(outcome.map(|()| None))
    }

    /// Waits until the peer has closed the connection. If this side closed first, any bytes that
    /// the peer still sends, such as TLS session tickets, would cause a TCP reset. The reset could
    /// destroy the initial message before the peer has read it.
    fn wait_for_close(&mut self) {
        while let Ok(Arrival::Bytes) = self.receive(self.deadline) {
            self.received.clear();
        }
    }

    /// Opens a connection that we have accepted. Only the election port expects an initial message.
    pub(crate) fn accept(
        mut self,
        security: &LinkSecurity,
        hosts: &[String],
        expects_initial_message: bool,
    ) -> Result<Established, HandshakeFailure> {
        let outcome = self.run_accept_stages(security, hosts, expects_initial_message);
        self.finish(outcome)
    }

    fn run_accept_stages(
        &mut self,
        security: &LinkSecurity,
        hosts: &[String],
        expects_initial_message: bool,
    ) -> Result<Option<InitialMessage>, String> {
        if let Some(tls) = &security.tls {
            self.negotiate_tls(tls.accept(hosts, self.connection.address.ip()), tls)?;
        }

        let initial_message =
            if expects_initial_message { Some(self.read_initial_message()?) } else { None };

        if let Some(sasl) = &security.sasl {
            // On the quorum port, a learner always sends first. On the election port, a server that
            // does not authenticate may send nothing more until it hears from us. So if
            // authentication is optional there, wait only briefly for it to begin.
            let must_send_first = !expects_initial_message || sasl.is_required;
            let auth_start_deadline = if must_send_first {
                self.deadline
            } else {
                self.deadline.min(Instant::now() + OPTIONAL_AUTH_WAIT)
            };
            self.authenticate_peer(sasl, hosts, auth_start_deadline)?;
        }
        Ok(initial_message)
    }

    /// Performs the TLS handshake. With `portUnification`, a plaintext connection passes too.
    fn negotiate_tls(&mut self, mut session: Session, tls: &LinkTls) -> Result<(), String> {
        let detection_deadline = self.deadline.min(Instant::now() + tls.detection_timeout);
        let mut unsent = Vec::new();
        loop {
            let mut encrypted = std::mem::take(&mut self.received);
            let outcome = session.receive(&mut encrypted, &mut self.received, &mut unsent);
            // Send the output even after an error, because it then contains the TLS alert.
            let sent = self.send(&mut unsent);
            let phase = outcome.map_err(|error| tls_failure_reason(&error))?;

            // The handshake has also succeeded if the peer has already sent its data and closed the
            // session.
            if phase == Phase::Open || (phase == Phase::Ended && !self.received.is_empty()) {
                self.connection.stream.enable_tls(session);
                return Ok(());
            }

            sent?;
            match phase {
                Phase::Plain => return Ok(()),
                Phase::Detecting => {
                    // A peer that sends nothing, or less than a TLS record header, counts as
                    // plaintext if that is allowed. Otherwise the error is its silence.
                    let mut plain = Vec::new();
                    match self.receive(detection_deadline)? {
                        Arrival::Bytes => {}
                        end => {
                            session.end_detection(&mut plain).map_err(|_| end.reason())?;
                            self.received.append(&mut plain);
                            return Ok(());
                        }
                    }
                }
                Phase::Handshake => self.wait_for_more()?,
                Phase::Open | Phase::Ended | Phase::Failed => return Err(Arrival::Closed.reason()),
            }
        }
    }

    fn finish(
        mut self,
        outcome: Result<Option<InitialMessage>, String>,
    ) -> Result<Established, HandshakeFailure> {
        let outcome = outcome.and_then(|initial_message| {
            self.connection
                .stream
                .deregister(self.poll.registry())
                .map_err(|error| error.to_string())?;
            Ok(initial_message)
        });

        match outcome {
            Ok(initial_message) => {
                // Pass on the bytes that are already decrypted, because they cause no poll event.
                self.connection.stream.take_decrypted(&mut self.received);
                Ok(Established {
                    connection: self.connection,
                    initial_message,
                    received: self.received,
                })
            }
            Err(reason) => Err(HandshakeFailure {
                reason,
                is_silent: !self.has_received_data || self.is_probe,
                is_auth_refused: self.is_auth_refused,
            }),
        }
    }

    /// Sends the preamble, and authenticates if that is configured. The first SASL packet is
    /// created before anything is sent, since a KDC may be slow and the peer's time is limited.
    fn authenticate(
        &mut self,
        sasl: Option<&QuorumSasl>,
        host: &str,
        mut unsent: Vec<u8>,
    ) -> Result<(), String> {
        let Some(sasl) = sasl else { return self.send(&mut unsent) };
        let attempt = sasl.dial(host).map_err(|error| error.to_string());
        self.is_auth_refused = attempt.is_err();
        let Some(mut attempt) = attempt? else { return self.send(&mut unsent) };

        loop {
            let progress = attempt.exchange.receive(&mut self.received, &mut unsent);
            self.is_auth_refused = progress.is_err();
            if self.is_auth_refused {
                sasl.on_rejected(host, &attempt);
            }

            let progress = progress.map_err(|error| error.to_string())?;
            self.send(&mut unsent)?;
            if progress != Progress::Waiting {
                info!(
                    "Successfully completed the authentication using SASL. server addr: {}",
                    self.connection.address
                );
                return Ok(());
            }
            self.wait_for_more()?;
        }
    }

    fn read_initial_message(&mut self) -> Result<InitialMessage, String> {
        loop {
            tls_probe::reject_tls(&self.received)?;
            if let Some((initial_message, length)) =
                InitialMessage::decode(&self.received).map_err(|error| error.to_string())?
            {
                self.received.drain(..length);
                return Ok(initial_message);
            }
            self.wait_for_more()?;
        }
    }

    /// Runs the accepting side of the SASL exchange. If authentication is optional, the peer may
    /// send nothing until `auth_start_deadline`, or close the connection after its initial message.
    fn authenticate_peer(
        &mut self,
        sasl: &QuorumSasl,
        hosts: &[String],
        auth_start_deadline: Instant,
    ) -> Result<(), String> {
        let mut exchange = sasl.accept(hosts);
        let mut unsent = Vec::new();
        let mut has_begun = false;
        loop {
            let progress = exchange.receive(&mut self.received, &mut unsent);
            has_begun |= !unsent.is_empty();
            // A refusal is sent too, and its reason takes precedence over an error in sending.
            let sent = self.send(&mut unsent);

            // ZooKeeper's wording, which operators and tools search for.
            let progress = progress.map_err(|error: QuorumError| {
                format!("Failed to authenticate using SASL: {error}")
            })?;
            let address = self.connection.address;
            match progress {
                Progress::Waiting => {}
                Progress::Authenticated(name) => {
                    self.connection.stream.is_authenticated = true;
                    if let Some(tickets) = sasl.tickets() {
                        tickets.on_peer_connected();
                    }
                    info!(
                        "Successfully completed the authentication using SASL. learner addr: \
                         {address}, as {}",
                        name.unwrap_or_default()
                    );
                    return sent;
                }
                Progress::Anonymous(refusal) => {
                    if let Some(refusal) = refusal {
                        warn!(
                            "Failed to authenticate using SASL, which is not required: {refusal}. \
                             Keeping the connection from {address}"
                        );
                    }
                    return sent;
                }
            }

            sent?;
            match self.receive(if has_begun { self.deadline } else { auth_start_deadline })? {
                Arrival::Bytes => {}
                _ if !has_begun && !sasl.is_required => return Ok(()),
                end => return Err(end.reason()),
            }
        }
    }

    fn wait_for_more(&mut self) -> Result<(), String> {
        match self.receive(self.deadline)? {
            Arrival::Bytes => Ok(()),
            end => Err(end.reason()),
        }
    }

    /// Waits for bytes of the peer.
    fn receive(&mut self, until: Instant) -> Result<Arrival, String> {
        let mut scratch = [0; SCRATCH_BYTES];
        loop {
            match self.connection.stream.read(&mut scratch) {
                Ok(0) => return Ok(Arrival::Closed),
                Ok(count) => {
                    self.is_probe =
                        !self.has_received_data && tls_probe::is_probe(&scratch[..count]);
                    self.has_received_data = true;
                    self.received.extend_from_slice(&scratch[..count]);
                    return Ok(Arrival::Bytes);
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    if !self.wait(until)? {
                        return Ok(Arrival::TimedOut);
                    }
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error.to_string()),
            }
        }
    }

    fn send(&mut self, unsent: &mut Vec<u8>) -> Result<(), String> {
        let mut out = WriteBuffer::default();
        out.tail().append(unsent);
        while self.connection.stream.send(&mut out).map_err(|error| error.to_string())?
            == FlushOutcome::WouldBlock
        {
            if !self.wait(self.deadline)? {
                return Err(Arrival::TimedOut.reason());
            }
        }
        Ok(())
    }

    /// Waits for an event on the socket. Returns false if `until` has passed without one, and an
    /// error if the handshake was cancelled.
    fn wait(&mut self, until: Instant) -> Result<bool, String> {
        let mut events = Events::with_capacity(2);
        let remaining = until.saturating_duration_since(Instant::now());
        if let Err(error) = self.poll.poll(&mut events, Some(remaining))
            && error.kind() != ErrorKind::Interrupted
        {
            return Err(error.to_string());
        }

        if self.cancel_handle.is_cancelled.load(Ordering::SeqCst) {
            return Err("slow handshake aborted because other connections are waiting".to_owned());
        }
        Ok(!events.is_empty() || Instant::now() < until)
    }
}

fn tls_failure_reason(error: &SessionError) -> String {
    match error {
        // ZooKeeper's wording, which operators and tools search for.
        SessionError::NotTls => format!("Blocked insecure connection attempt: {error}"),
        _ => error.to_string(),
    }
}

impl Arrival {
    fn reason(&self) -> String {
        match self {
            Self::TimedOut => "timed out".to_owned(),
            _ => "connection closed by peer".to_owned(),
        }
    }
}
