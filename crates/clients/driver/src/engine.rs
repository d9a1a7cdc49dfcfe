//! Connects the state machine of a client to its sockets. All of this runs under the handle's
//! engine lock, and never blocks: DNS lookups and SASL steps run on temporary threads.
//!
//! The *link* is the connection that carries the session. The *probe* is a second connection that
//! looks for a read-write server. A *turn* is one iteration of the event loop.

mod probe;

use crate::Security;
use crate::handle::{Inbox, Resolve};
use crate::login::{Login, Step};
use crate::tls::{self, TlsLayer};
use oxkeeper_client::{
    Batch, Client, HostPort, Input, Level, LogEvent, Output, RequestBatch, SaslStep,
};
use oxkeeper_net::Stream;
use oxkeeper_net::mio::{Interest, Registry, Token};
use oxkeeper_sasl::{Initiator, InitiatorStep};
use probe::Probe;
use std::io::{self, ErrorKind, Read, Write};
use std::net::SocketAddr;
use std::sync::Arc;

pub(crate) const WAKE: Token = Token(0);
pub(crate) const LINK: Token = Token(1);
pub(crate) const PROBE: Token = Token(2);

/// Number of full buffers to read in a turn, before replies are delivered and requests are sent.
const READS_PER_TURN: usize = 4;

/// Time in which a server must answer whether it is read-write, as in the C client.
const PROBE_MS: u64 = 1000;

/// Logged in place of the connection's error if it fails while a SASL step waits for the KDC.
const KDC_TIMEOUT_MESSAGE: &str =
    "SASL authentication failed: timed out; check that the KDC is reachable";

/// The state of the event loop's iterations: readiness of the sockets, and what to deliver.
pub(crate) struct Turn {
    buffer: Box<[u8]>,
    /// The decrypted bytes of the current read.
    plain: Vec<u8>,
    /// The replies and events to deliver at the end of the turn.
    pub batch: Batch,
    pub log: Vec<(Level, LogEvent, String)>,
    /// Stays true until a read would block, since the poll is edge-triggered.
    pub is_link_readable: bool,
    /// Whether the connection has ended. There may be bytes left to read.
    pub is_link_closed: bool,
    pub is_link_writable: bool,
    pub is_probe_ready: bool,
    /// Whether the socket may have more bytes, which the poll will not report.
    pub has_more: bool,
}

impl Turn {
    pub(crate) fn new(read_bytes: usize) -> Self {
        Self {
            buffer: vec![0; read_bytes].into(),
            plain: Vec::new(),
            batch: Batch::default(),
            log: Vec::new(),
            is_link_readable: false,
            is_link_closed: false,
            is_link_writable: false,
            is_probe_ready: false,
            has_more: false,
        }
    }
}

/// The result of another thread's work.
pub(crate) enum Incoming {
    /// The addresses of each host, from the resolver.
    Resolved(Vec<Vec<SocketAddr>>),
    /// The outcome of the SASL step with this number.
    Sasl(u64, Step),
}

/// The state machine with its sockets.
pub(crate) struct Engine {
    client: Client,
    registry: Registry,
    resolver: Arc<dyn Resolve>,
    security: Security,
    inbox: Arc<Inbox>,
    link: Option<Link>,
    probe: Option<Probe>,
    sasl: SaslExchange,
    /// Whether the resolver is at work.
    is_resolving: bool,
    /// The hosts of a lookup that was requested while the resolver was busy.
    next_hosts: Option<Vec<HostPort>>,
    /// An empty batch that is swapped with the outbox's full one, so that both keep their memory.
    spare: RequestBatch,
    is_closed: bool,
}

/// The connection to the server.
struct Link {
    stream: Stream,
    /// Whether the connection is established.
    is_up: bool,
    /// False if the last write would have blocked.
    is_writable: bool,
    /// Error of a write, which the handle's thread reports to the state machine.
    failure: Option<io::Error>,
    tls: Option<Box<TlsLayer>>,
}

/// The SASL authentication on the current connection.
#[derive(Default)]
struct SaslExchange {
    /// Changes with each step and each lost connection, so that a late result is ignored.
    step_number: u64,
    initiator: Option<Box<dyn Initiator>>,
    /// Whether a Kerberos step is running for this connection. It is assumed to wait for the KDC.
    waits_for_kdc: bool,
}

/// An output of the state machine that concerns sockets.
enum Action {
    Resolve(Vec<HostPort>),
    Connect(SocketAddr),
    Disconnect,
    Probe(SocketAddr),
    StartTls(SocketAddr),
    StartSasl(SocketAddr),
    ContinueSasl(Vec<u8>),
    Closed,
}

impl Engine {
    pub(crate) fn new(
        client: Client,
        registry: Registry,
        resolver: Arc<dyn Resolve>,
        security: Security,
        inbox: Arc<Inbox>,
    ) -> Self {
        Self {
            client,
            registry,
            resolver,
            security,
            inbox,
            link: None,
            probe: None,
            sasl: SaslExchange::default(),
            is_resolving: false,
            next_hosts: None,
            spare: RequestBatch::default(),
            is_closed: false,
        }
    }

    pub(crate) fn client(&mut self) -> &mut Client {
        &mut self.client
    }

    /// Returns the spare batch. Swap it with a full one, and call [`Self::submit_spare`].
    pub(crate) fn spare(&mut self) -> &mut RequestBatch {
        &mut self.spare
    }

    pub(crate) fn submit_spare(&mut self, now_ms: u64) {
        self.client.submit_batch(now_ms, &mut self.spare);
    }

    /// Returns whether [`Client::close`] or [`Client::abandon`] is done.
    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed
    }

    pub(crate) fn next_timer_ms(&self) -> Option<u64> {
        let probe = self.probe.as_ref().map(|probe| probe.deadline_ms);
        [self.client.next_timer_ms(), probe].into_iter().flatten().min()
    }

    /// Passes the result of a DNS lookup or a SASL step to the state machine.
    pub(crate) fn incoming(&mut self, now_ms: u64, item: Incoming, turn: &mut Turn) {
        match item {
            Incoming::Resolved(addresses) => {
                self.is_resolving = false;
                self.client.handle(now_ms, Input::Resolved(addresses));
                if let Some(hosts) = self.next_hosts.take() {
                    self.resolve(hosts);
                }
                self.drain(now_ms, turn);
            }
            Incoming::Sasl(number, step) if number == self.sasl.step_number => {
                self.handle_sasl_result(now_ms, step, turn);
                self.drain(now_ms, turn);
            }
            Incoming::Sasl(..) => {}
        }
    }

    /// Reads from the connection.
    pub(crate) fn read(&mut self, now_ms: u64, turn: &mut Turn) {
        turn.has_more = false;
        if turn.is_link_writable {
            turn.is_link_writable = false;
            self.link_is_writable(now_ms, turn);
        }

        for _ in 0..READS_PER_TURN {
            let Some(link) = self.link.as_mut().filter(|link| link.is_up) else { return };
            if !turn.is_link_readable {
                return;
            }

            let outcome = link.stream.read(&mut turn.buffer);
            match outcome {
                Ok(0) => {
                    turn.is_link_readable = false;
                    self.link_closed_by_server(now_ms);
                }
                Ok(count) => {
                    // A short read has emptied the socket, and the poll will report new bytes. But
                    // if the poll has already reported that the peer has closed, it will not report
                    // that again, so keep reading until the end of the stream.
                    turn.is_link_readable = count == turn.buffer.len() || turn.is_link_closed;
                    if link.tls.is_none() {
                        self.client.handle(now_ms, Input::Received(&turn.buffer[..count]));
                    } else {
                        self.receive_tls(now_ms, count, turn);
                    }
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    turn.is_link_readable = false
                }
                Err(error) => {
                    turn.is_link_readable = false;
                    self.link_failed(now_ms, &error);
                }
            }
            self.drain(now_ms, turn);
        }

        turn.has_more = turn.is_link_readable;
    }

    /// Decrypts the first `count` bytes of the buffer.
    fn receive_tls(&mut self, now_ms: u64, count: usize, turn: &mut Turn) {
        let Some(Link { stream, tls: Some(tls), .. }) = &mut self.link else { return };
        let was_open = tls.is_open();
        let received = tls.receive(&mut turn.buffer[..count], &mut turn.plain);

        // Send what TLS has produced: the rest of the handshake, or after an error the alert for
        // the server. Bytes that the socket does not take now are written later.
        let flushed = tls.flush(stream);
        let flushed = match flushed {
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(()),
            flushed => flushed,
        };
        // If both have failed, the TLS error is the one to report.
        let outcome = received.and(flushed);
        let is_open = tls.is_open();
        let has_ended = tls.has_ended();
        if let Err(error) = outcome {
            turn.plain.clear();
            return self.link_failed(now_ms, &error);
        }

        if !was_open {
            self.client.handle(now_ms, if is_open { Input::TlsUp } else { Input::Received(&[]) });
        }
        if !turn.plain.is_empty() {
            self.client.handle(now_ms, Input::Received(&turn.plain));
            turn.plain.clear();
        }
        if has_ended {
            self.drain(now_ms, turn);
            self.link_closed_by_server(now_ms);
        }
    }

    /// Handles timers and the probe, and writes requests.
    pub(crate) fn finish_turn(&mut self, now_ms: u64, turn: &mut Turn) {
        if let Some(error) = self.link.as_mut().and_then(|link| link.failure.take()) {
            self.link_failed(now_ms, &error);
        }
        self.drain(now_ms, turn);

        self.drive_probe(now_ms, turn);
        if self.client.next_timer_ms().is_some_and(|timer_ms| now_ms >= timer_ms) {
            self.client.handle(now_ms, Input::Tick);
            self.drain(now_ms, turn);
        }

        if !self.write(now_ms)
            && let Some(error) = self.link.as_mut().and_then(|link| link.failure.take())
        {
            self.link_failed(now_ms, &error);
            self.drain(now_ms, turn);
        }
    }

    /// Returns whether a caller may write its requests itself: the session is open, and the socket
    /// has room.
    pub(crate) fn can_write(&self) -> bool {
        self.client.state().is_connected()
            && self
                .link
                .as_ref()
                .is_some_and(|link| link.is_up && link.is_writable && link.failure.is_none())
    }

    /// Writes to the socket. Returns false if bytes are left, or the write has failed.
    pub(crate) fn write(&mut self, now_ms: u64) -> bool {
        let Some(link) = self.link.as_mut().filter(|link| link.is_up && link.failure.is_none())
        else {
            return self.client.unsent().is_empty();
        };

        if let Some(tls) = &mut link.tls
            && let Err(error) = tls.flush(&mut link.stream)
        {
            match error.kind() {
                ErrorKind::WouldBlock => link.is_writable = false,
                _ => link.failure = Some(error),
            }
            return false;
        }

        while link.is_writable && !self.client.unsent().is_empty() {
            let written = match &mut link.tls {
                None => link.stream.write(self.client.unsent()),
                Some(tls) => tls.write(&mut link.stream, self.client.unsent()),
            };
            match written {
                Ok(0) => link.failure = Some(ErrorKind::WriteZero.into()),
                Ok(count) => {
                    self.client.sent(now_ms, count);
                    continue;
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(error) if error.kind() == ErrorKind::WouldBlock => link.is_writable = false,
                Err(error) => link.failure = Some(error),
            }
            break;
        }

        link.failure.is_none() && self.client.unsent().is_empty()
    }

    /// Executes the outputs of the state machine, and collects those for the user.
    fn drain(&mut self, now_ms: u64, turn: &mut Turn) {
        loop {
            let Some(output) = self.client.poll() else { return };
            let Some(output) = turn.batch.take_output(output) else { continue };

            let action = match output {
                Output::Log(level, event, text) => {
                    // An error during a Kerberos step means that the connection has failed while we
                    // waited for the KDC. Log that cause instead of the connection's error.
                    let is_kdc_silent =
                        level == Level::Error && std::mem::take(&mut self.sasl.waits_for_kdc);
                    turn.log.push(if is_kdc_silent {
                        (level, LogEvent::Other, KDC_TIMEOUT_MESSAGE.to_owned())
                    } else {
                        (level, event, text)
                    });
                    continue;
                }
                Output::Resolve(hosts) => Action::Resolve(hosts.to_vec()),
                Output::Connect(address) => Action::Connect(address),
                Output::Disconnect => Action::Disconnect,
                Output::Probe(address) => Action::Probe(address),
                Output::StartTls(address) => Action::StartTls(address),
                Output::SaslStart(address) => Action::StartSasl(address),
                Output::SaslToken(token) => Action::ContinueSasl(token.to_vec()),
                Output::Closed => Action::Closed,
                Output::Completed(_) | Output::Watch(_) | Output::Session(_) => {
                    unreachable!("the batch takes outputs for the user")
                }
            };
            self.act(now_ms, action, turn);
        }
    }

    fn act(&mut self, now_ms: u64, action: Action, turn: &mut Turn) {
        match action {
            Action::Resolve(hosts) => {
                if self.is_resolving {
                    if self.next_hosts.replace(hosts).is_some() {
                        // Every lookup needs an answer, including the one that this one replaces.
                        self.client.handle(now_ms, Input::Resolved(Vec::new()));
                    }
                } else {
                    self.resolve(hosts);
                }
            }
            Action::Connect(address) => self.open_link(now_ms, address, turn),
            Action::Disconnect => {
                self.drop_link();
                self.probe = None;
            }
            Action::Probe(address) => match self.connect(address, PROBE) {
                Ok(stream) => {
                    turn.is_probe_ready = false;
                    let tls = self.start_tls(address, turn);
                    self.probe = Some(Probe::new(stream, tls, now_ms + PROBE_MS));
                }
                Err(_) => self.client.handle(now_ms, Input::Probed { is_read_write: false }),
            },
            Action::StartTls(address) => {
                let tls = self.start_tls(address, turn);
                if let Some(link) = &mut self.link {
                    link.tls = tls;
                }
            }
            Action::StartSasl(address) => {
                let host = self.client.host_of(address);
                self.run_sasl_step(move |login| login.begin(&host, address.ip()));
            }
            Action::ContinueSasl(token) => match self.sasl.initiator.take() {
                Some(initiator) => self.run_sasl_step(move |login| login.step(initiator, &token)),
                None => self.client.handle(now_ms, Input::Sasl(SaslStep::Failed)),
            },
            Action::Closed => self.is_closed = true,
        }
    }

    fn open_link(&mut self, now_ms: u64, address: SocketAddr, turn: &mut Turn) {
        // These describe the previous connection.
        turn.is_link_readable = false;
        turn.is_link_closed = false;
        turn.is_link_writable = false;
        self.sasl.waits_for_kdc = false;

        match self.connect(address, LINK) {
            Ok(stream) => {
                self.link = Some(Link {
                    stream,
                    is_up: false,
                    is_writable: false,
                    failure: None,
                    tls: None,
                });
            }
            Err(error) => self.link_failed(now_ms, &error),
        }
    }

    /// Begins TLS with the server at this address. `None` without TLS.
    fn start_tls(&self, address: SocketAddr, turn: &mut Turn) -> Option<Box<TlsLayer>> {
        let session = self.security.dial(&self.client.host_of(address), address, |warning| {
            turn.log.push((Level::Error, LogEvent::Other, warning))
        })?;
        Some(Box::new(TlsLayer::new(session)))
    }

    /// Runs a SASL step on another thread, since it may wait for a KDC.
    fn run_sasl_step(&mut self, step: impl FnOnce(&Login) -> Step + Send + 'static) {
        self.sasl.step_number += 1;
        let number = self.sasl.step_number;
        let inbox = Arc::clone(&self.inbox);
        let login = self.security.login().cloned();
        self.sasl.waits_for_kdc = login.as_ref().is_some_and(|login| login.is_kerberos());

        let work = move || {
            let outcome = login.map_or_else(
                || Err("no SASL credentials are configured".to_owned()),
                |login| step(&login),
            );
            inbox.push(Incoming::Sasl(number, outcome));
        };
        if let Err(error) = std::thread::Builder::new().name("zk-login".to_string()).spawn(work) {
            self.inbox.push(Incoming::Sasl(number, Err(error.to_string())));
        }
    }

    fn handle_sasl_result(&mut self, now_ms: u64, step: Step, turn: &mut Turn) {
        self.sasl.waits_for_kdc = false;
        let next = match step {
            Ok((initiator, next)) => {
                self.sasl.initiator = Some(initiator);
                next
            }
            Err(reason) => {
                let text = format!("SASL authentication failed: {reason}");
                turn.log.push((Level::Error, LogEvent::SaslFailed, text));
                return self.client.handle(now_ms, Input::Sasl(SaslStep::Failed));
            }
        };

        let step = match &next {
            InitiatorStep::Send(token) => SaslStep::Continue(token),
            InitiatorStep::SendLast(token) => SaslStep::Done(Some(token)),
            InitiatorStep::Done => SaslStep::Done(None),
        };
        self.client.handle(now_ms, Input::Sasl(step));
    }

    fn connect(&self, address: SocketAddr, token: Token) -> io::Result<Stream> {
        let mut stream = Stream::connect(address)?;
        let keep_alive = false;
        stream.set_client_options(keep_alive)?;
        self.registry.register(&mut stream, token, Interest::READABLE | Interest::WRITABLE)?;
        Ok(stream)
    }

    fn drop_link(&mut self) {
        // Ignore the result of a SASL step that is still running.
        self.sasl.step_number += 1;
        self.sasl.initiator = None;

        if let Some(mut link) = self.link.take() {
            if let Some(tls) = &mut link.tls {
                tls.close(&mut link.stream);
            }
            // A failure is harmless, because closing the socket also removes it from the poll.
            let _ = self.registry.deregister(&mut link.stream);
        }
    }

    fn link_closed_by_server(&mut self, now_ms: u64) {
        // The C client reports the end of the stream as this error.
        self.link_failed(now_ms, &io::Error::from_raw_os_error(libc::EHOSTDOWN));
    }

    fn link_failed(&mut self, now_ms: u64, error: &io::Error) {
        self.drop_link();

        let errno = error.raw_os_error().unwrap_or(0);
        let reason = tls::reason(error);
        self.client.handle(
            now_ms,
            Input::LinkDown { errno, reason: &reason, tls: tls::is_tls_error(error) },
        );
    }

    /// Handles a writable event. Before the link is up, it means that the TCP connect has finished;
    /// afterwards, that the socket has room for more bytes.
    fn link_is_writable(&mut self, now_ms: u64, turn: &mut Turn) {
        let Some(link) = &mut self.link else { return };
        if link.is_up {
            link.is_writable = true;
            return;
        }

        match connect_outcome(&link.stream) {
            None => {}
            Some(Ok(())) => {
                link.is_up = true;
                link.is_writable = true;
                self.client.handle(now_ms, Input::LinkUp);
            }
            Some(Err(error)) => self.link_failed(now_ms, &error),
        }
        self.drain(now_ms, turn);
    }

    /// Resolves names on another thread, since that may take long.
    fn resolve(&mut self, hosts: Vec<HostPort>) {
        self.is_resolving = true;
        let inbox = Arc::clone(&self.inbox);
        let resolver = Arc::clone(&self.resolver);
        let unresolved = vec![Vec::new(); hosts.len()];

        let work = move || {
            let addresses =
                hosts.iter().map(|host| resolver.resolve(host).unwrap_or_default()).collect();
            inbox.push(Incoming::Resolved(addresses));
        };
        if std::thread::Builder::new().name("zk-dns".to_string()).spawn(work).is_err() {
            self.inbox.push(Incoming::Resolved(unresolved));
        }
    }

    /// Continues the probe, and reports its result.
    fn drive_probe(&mut self, now_ms: u64, turn: &mut Turn) {
        let Some(probe) = &mut self.probe else { return };
        let is_ready = std::mem::take(&mut turn.is_probe_ready);
        let outcome = if is_ready { probe.step(&mut turn.buffer) } else { None };
        let is_read_write = match outcome {
            Some(is_read_write) => is_read_write,
            None if now_ms >= probe.deadline_ms => false,
            None => return,
        };

        self.probe = None;
        self.client.handle(now_ms, Input::Probed { is_read_write });
        self.drain(now_ms, turn);
    }
}

/// Returns the result of a connect, or `None` while it is in progress.
fn connect_outcome(stream: &Stream) -> Option<io::Result<()>> {
    match stream.take_error() {
        Ok(Some(error)) | Err(error) => return Some(Err(error)),
        Ok(None) => {}
    }
    match stream.peer_address() {
        Ok(_) => Some(Ok(())),
        Err(error) if error.kind() == ErrorKind::NotConnected => None,
        Err(error) => Some(Err(error)),
    }
}
