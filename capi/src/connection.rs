//! The client state machine with its socket. `single_threaded.rs` runs it in the application's
//! event loop, `capi/mt` on a thread; both add locking and callbacks.
//!
//! The *client* is the state machine (`oxkeeper_client::Client`), and the *link* is its current TCP
//! connection. A *probe* is a second connection that asks a server whether it accepts writes. A
//! *large frame* is a message of at least `MIN_LARGE_FRAME_BYTES`, which gets a buffer of its own.

use crate::engine::Interest;
use crate::handle::now_ms;
use crate::init::StartOptions;
use crate::log::{self, Log};
use crate::options::Settings;
use crate::probe::{self, Probe};
use crate::sasl::{SaslClient, SaslOutcome};
use crate::socket::{connect, read_appending};
use crate::tls::{self, TlsLayer};
use crate::{log_format, resolve};
use oxkeeper_client::{
    Batch, Client, Completion, Delivery, HostPort, Input, Level, MIN_LARGE_FRAME_BYTES, Operation,
    Output, PartialFrame, PendingRequests, RequestBatch, SubmitError, WatcherId, WatchesToRemove,
};
use oxkeeper_proto::{ErrorCode, OpCode};
use std::ffi::{CStr, c_int};
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::fd::AsRawFd;
use std::sync::Arc;

/// `ZOOKEEPER_WRITE` of the header.
pub const WRITE: c_int = 1;
/// `ZOOKEEPER_READ` of the header.
pub const READ: c_int = 2;

/// The initial size of a [`ReadBuffer`].
const FIRST_READ_BYTES: usize = 4 << 10;

/// The maximum size of a [`ReadBuffer`]. It keeps a fast server from delaying writes and timers.
/// Only the rest of a large frame is read in larger parts.
const MAX_READ_BYTES: usize = 64 << 10;

/// The buffer for reads from the socket. It grows when a read fills it.
pub struct ReadBuffer(Vec<u8>);

impl Default for ReadBuffer {
    fn default() -> Self {
        Self(vec![0; FIRST_READ_BYTES])
    }
}

/// When received messages are decoded.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Decoding {
    /// Messages are decoded as soon as they arrive.
    Eager,
    /// Each message waits for [`Connection::decode_next`], so that callbacks can run between
    /// messages.
    Stepwise,
    /// Only the reply to the close matters. Events are dropped, because the application may have
    /// freed the contexts of its watchers.
    Closing,
}

/// A blocking task for the client. Run it without holding a lock and pass the result to
/// [`Connection::finish_task`].
pub enum BlockingTask {
    /// Resolves the hosts.
    Resolve(Vec<HostPort>),
    /// Begins authentication to the named host. The addresses are the local and the remote one.
    StartSasl(Arc<SaslClient>, String, [SocketAddr; 2]),
    /// Continues authentication with the server's token.
    ContinueSasl(Arc<SaslClient>, Vec<u8>),
}

/// The result of a [`BlockingTask`].
#[derive(Debug)]
pub enum TaskResult {
    /// The addresses of each host.
    Addresses(Vec<Vec<SocketAddr>>),
    /// The next step of SASL authentication.
    Sasl(SaslOutcome),
}

impl BlockingTask {
    /// Runs the task, which may take seconds.
    pub fn run(&self) -> TaskResult {
        match self {
            BlockingTask::Resolve(hosts) => TaskResult::Addresses(
                hosts.iter().map(|host| resolve::resolve_host(host).unwrap_or_default()).collect(),
            ),
            BlockingTask::StartSasl(client, host, [local, remote]) => {
                TaskResult::Sasl(client.start(host, *local, *remote))
            }
            BlockingTask::ContinueSasl(client, token) => TaskResult::Sasl(client.step(token)),
        }
    }
}

/// The client state machine and its socket.
pub struct Connection {
    /// The state machine. Call [`Connection::drain`] after calling its methods directly.
    pub client: Client,
    link: Option<Link>,
    /// Completions and events for the callbacks, in order.
    pub deliveries: Batch,
    /// Log lines in order, each with the name of the C function that it reports.
    pub lines: Vec<(Level, &'static CStr, String)>,
    /// Tasks that the caller has to run, in order.
    pub blocking_tasks: Vec<BlockingTask>,
    /// Whether the session has been closed.
    pub is_closed: bool,
    /// Whether the last connection ended because of TLS.
    pub has_tls_failed: bool,
    settings: Settings,
    decoding: Decoding,
    probe: Option<Probe>,
}

struct Link {
    stream: TcpStream,
    is_connecting: bool,
    tls: Option<Box<TlsLayer>>,
}

impl Link {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        match &mut self.tls {
            None => self.stream.write(data),
            Some(tls) => tls.write(&mut self.stream, data),
        }
    }

    /// Writes the encrypted bytes that the TLS layer has buffered, if there is one.
    fn flush(&mut self) -> io::Result<()> {
        self.tls.as_mut().map_or(Ok(()), |tls| tls.flush(&mut self.stream))
    }

    /// Returns whether the TLS handshake is still in progress.
    fn is_in_handshake(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| !tls.is_open())
    }
}

impl Connection {
    /// Creates a connection, which stays idle until the first [`Input::Tick`].
    pub fn new(options: StartOptions, decoding: Decoding) -> Self {
        let hosts = options.client.hosts.clone();
        let settings = options.settings;
        let mut client = Client::new(now_ms(), options.client);
        client.set_resolved_servers(now_ms(), hosts, options.addresses);
        client.set_client_side_expiry(settings.has_client_side_expiry);
        client.set_request_timeout_ms(settings.request_timeout_ms);

        Self {
            client,
            has_tls_failed: false,
            settings,
            decoding,
            probe: None,
            link: None,
            deliveries: Batch::default(),
            lines: Vec::new(),
            blocking_tasks: Vec::new(),
            is_closed: false,
        }
    }

    /// Fails the outstanding requests and begins to close the session, unless that has been done.
    pub fn close(&mut self) {
        self.drain();
        self.decoding = Decoding::Closing;
        self.client.close(now_ms(), PendingRequests::Fail);
        self.drain();
    }

    /// Returns whether [`Self::close`] has been called.
    pub fn is_closing(&self) -> bool {
        self.decoding == Decoding::Closing
    }

    /// Frees the buffers of an idle handle.
    pub fn release_buffers(&mut self) {
        if self.deliveries.is_empty() {
            self.deliveries = Batch::default();
        }
        if let Some(Link { tls: Some(tls), .. }) = &mut self.link {
            tls.release_buffer();
        }
    }

    /// Continues the search for a read-write server.
    pub fn poll_probe(&mut self) {
        if let Some(is_read_write) = self.probe.as_mut().and_then(Probe::poll) {
            self.probe = None;
            self.handle(Input::Probed { is_read_write });
        }
    }

    /// See [`Client::remove_watches`]. For a local removal, this also queues a successful
    /// completion, because the client produces none.
    ///
    /// # Errors
    /// The client state machine rejects the request.
    pub fn remove_watches(
        &mut self,
        tag: u64,
        path: &[u8],
        which: WatchesToRemove,
        watcher: Option<WatcherId>,
        is_local: bool,
    ) -> Result<(), SubmitError> {
        self.client.remove_watches(now_ms(), tag, path, which, watcher, is_local)?;
        if is_local {
            let completion = Completion {
                tag,
                op: OpCode::CHECK_WATCHES,
                xid: 0,
                error: ErrorCode::OK,
                zxid: -1,
                body: &[],
            };
            self.deliveries.push(Delivery::Completed(completion));
        }
        Ok(())
    }

    /// Passes an input to the client and executes its outputs.
    pub fn handle(&mut self, input: Input<'_>) {
        self.client.handle(now_ms(), input);
        self.drain();
    }

    /// See [`Client::submit`].
    ///
    /// # Errors
    /// The client state machine rejects the request.
    pub fn submit(&mut self, tag: u64, operation: &Operation<'_>) -> Result<(), SubmitError> {
        self.client.note_requests(Log::is_enabled(log::Level::Debug));
        let submitted = self.client.submit(now_ms(), tag, operation);
        self.log_requests();
        submitted
    }

    /// See [`Client::submit_batch`].
    pub fn submit_batch(&mut self, batch: &mut RequestBatch) {
        self.client.note_requests(Log::is_enabled(log::Level::Debug));
        self.client.submit_batch(now_ms(), batch);
        self.log_requests();
    }

    fn log_requests(&mut self) {
        for request in self.client.take_noted() {
            let (function, text) = log_format::describe_request(&request, self.client.server());
            self.lines.push((Level::Debug, function, text));
        }
    }

    /// Passes the result of a [`BlockingTask`] to the client.
    pub fn finish_task(&mut self, result: TaskResult) {
        match result {
            TaskResult::Addresses(addresses) => self.handle(Input::Resolved(addresses)),
            TaskResult::Sasl(step) => {
                self.handle(Input::Sasl(step.as_input()));
                if let SaslOutcome::Failed(lines) = step {
                    self.lines.extend(
                        lines.into_iter().map(|(function, text)| (Level::Error, function, text)),
                    );
                }
            }
        }
    }

    /// Executes the outputs of the client until none is left. Failed connection attempts cannot
    /// make this loop forever, because the client waits once it has tried all servers.
    pub fn drain(&mut self) {
        self.execute_outputs(false);
    }

    /// Decodes the next message that has any effect, if there is one.
    pub fn decode_next(&mut self) {
        self.execute_outputs(true);
    }

    /// Executes the outputs of the client. With [`Decoding::Stepwise`], it decodes no new message,
    /// except that `decodes_one` allows the first poll to do so.
    fn execute_outputs(&mut self, mut decodes_one: bool) {
        loop {
            let decodes = std::mem::take(&mut decodes_one) || self.decoding != Decoding::Stepwise;
            let polled = if decodes { self.client.poll() } else { self.client.poll_decoded() };
            let output = match polled {
                None => return,
                Some(Output::Watch(_) | Output::Session(_))
                    if self.decoding == Decoding::Closing =>
                {
                    continue;
                }
                Some(Output::Completed(completion))
                    if completion.body.len() >= MIN_LARGE_FRAME_BYTES =>
                {
                    // The frame's buffer moves to the delivery, which saves copying it.
                    let body_bytes = completion.body.len();
                    let Completion { tag, op, xid, error, zxid, .. } = completion;
                    let completion = Completion { tag, op, xid, error, zxid, body: &[] };
                    let buffer = self.client.take_reply(body_bytes);
                    self.deliveries.push_large(completion, buffer, body_bytes);
                    continue;
                }
                Some(output) => output,
            };

            let Some(output) = self.deliveries.take_output(output) else { continue };
            match output {
                Output::Resolve(hosts) => {
                    self.blocking_tasks.push(BlockingTask::Resolve(hosts.to_vec()))
                }
                Output::Connect(address) => self.start_connecting(address),
                Output::Disconnect => self.disconnect(),
                Output::Probe(address) => self.start_probe(address),
                Output::Log(level, event, text) => {
                    let function = log_format::function_name(&event);
                    self.lines.push((level, function, text))
                }
                Output::Closed => self.is_closed = true,
                Output::StartTls(server) => self.start_tls(server),
                Output::SaslStart(server) => self.start_sasl(server),
                Output::SaslToken(token) => {
                    if let Some(client) = &self.settings.sasl {
                        self.blocking_tasks
                            .push(BlockingTask::ContinueSasl(client.clone(), token.to_vec()));
                    }
                }
                // Taken by `take_output`.
                Output::Completed(_) | Output::Watch(_) | Output::Session(_) => {}
            }
        }
    }

    fn start_connecting(&mut self, address: SocketAddr) {
        self.has_tls_failed = false;
        match connect(address) {
            Ok(stream) => self.link = Some(Link { stream, is_connecting: true, tls: None }),
            Err(error) => self.report_link_down(&error),
        }
    }

    /// Sends TLS's `close_notify` and closes the sockets. [`Self::drop_link`] must not send it:
    /// after a fork the parent continues with the same connection.
    fn disconnect(&mut self) {
        if let Some(Link { stream, tls: Some(tls), .. }) = &mut self.link {
            tls.close(stream);
        }
        self.drop_link();
    }

    /// Asks a server whether it accepts writes. If the probe cannot start, the server counts as
    /// read-only.
    fn start_probe(&mut self, address: SocketAddr) {
        let host = self.client.host_of(address);
        self.probe = Probe::start(address, &host, self.settings.tls.as_ref()).ok();
        if self.probe.is_none() {
            self.client.handle(now_ms(), Input::Probed { is_read_write: false });
        }
    }

    /// Queues the first step of SASL authentication, which may block.
    fn start_sasl(&mut self, server: SocketAddr) {
        let local = self.link.as_ref().and_then(|link| link.stream.local_addr().ok());
        let addresses = [local.unwrap_or(server), server];
        if let Some(client) = &self.settings.sasl {
            let host = self.client.host_of(server);
            self.blocking_tasks.push(BlockingTask::StartSasl(client.clone(), host, addresses));
        }
    }

    /// Begins the TLS handshake. [`Self::flush`] sends its first message.
    fn start_tls(&mut self, server: SocketAddr) {
        let (Some(link), Some(config)) = (&mut self.link, &self.settings.tls) else {
            return;
        };
        match TlsLayer::connect(config, &self.client.host_of(server)) {
            Ok(tls) => link.tls = Some(Box::new(tls)),
            Err(error) => self.report_link_down(&error),
        }
    }

    /// Closes the sockets and reports the error to the client, without executing its outputs.
    fn report_link_down(&mut self, error: &io::Error) {
        self.drop_link();
        self.has_tls_failed = tls::is_tls_error(error);
        let errno = error.raw_os_error().unwrap_or(0);

        // Apache's C client logs the text of `strerror`, without the suffix that Rust adds.
        let mut reason = error.to_string();
        if let Some(end) = reason.find(" (os error ") {
            reason.truncate(end);
        }

        self.client
            .handle(now_ms(), Input::LinkDown { errno, reason: &reason, tls: self.has_tls_failed });
    }

    /// Handles the loss of the link, and executes the resulting outputs of the client.
    fn link_down(&mut self, error: &io::Error) {
        // Messages that arrived before the connection was lost are decoded first. One of them may
        // say that the session has expired.
        while self.client.has_message() {
            self.decode_next();
        }
        self.report_link_down(error);
        self.drain();
    }

    /// Returns whether there is a socket.
    pub fn has_link(&self) -> bool {
        self.link.is_some()
    }

    /// Returns whether the socket is still being connected.
    pub fn is_connecting(&self) -> bool {
        self.link.as_ref().is_some_and(|link| link.is_connecting)
    }

    /// Closes the sockets without informing the client.
    pub fn drop_link(&mut self) {
        self.link = None;
        self.probe = None;
    }

    /// Writes as much as the socket accepts and returns whether everything was written. Errors are
    /// left to the next read.
    pub fn try_write(&mut self) -> bool {
        let Some(link) = self.link.as_mut().filter(|link| !link.is_connecting) else {
            return false;
        };

        while !self.client.unsent().is_empty() {
            match link.write(self.client.unsent()) {
                Ok(count) => self.client.sent(now_ms(), count),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(_) => return false,
            }
        }

        link.tls.as_ref().is_none_or(|tls| !tls.has_unsent())
    }

    /// Writes as much as the socket accepts.
    pub fn flush(&mut self) {
        match self.link.as_mut().map_or(Ok(()), Link::flush) {
            Ok(()) => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
            Err(error) => self.link_down(&error),
        }

        while let Some(link) = self.link.as_mut().filter(|link| !link.is_connecting)
            && !self.client.unsent().is_empty()
        {
            match link.write(self.client.unsent()) {
                Ok(count) => self.client.sent(now_ms(), count),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => self.link_down(&error),
            }
        }
    }

    /// Passes the outcome of a connection attempt to the client.
    pub fn finish_connecting(&mut self) {
        let Some(link) = &mut self.link else { return };
        match link.stream.take_error() {
            Ok(None) => {
                link.is_connecting = false;
                self.handle(Input::LinkUp);
            }
            Ok(Some(error)) | Err(error) => self.link_down(&error),
        }
    }

    /// Reads once, and once more if that begins a large frame. Returns false if the socket was
    /// found empty, or is gone.
    pub fn receive(&mut self, buffer: &mut ReadBuffer) -> bool {
        if let Some(may_have_more) = self.receive_large_frame() {
            return may_have_more;
        }

        let Some(link) = &mut self.link else { return false };
        let count = match link.stream.read(&mut buffer.0) {
            Ok(0) => return self.read_failed(&closed_by_server()),
            Ok(count) => count,
            Err(error) => return self.read_failed(&error),
        };
        if link.tls.is_some() {
            self.receive_tls(&buffer.0[..count]);
        } else {
            self.handle(Input::Received(&buffer.0[..count]));
        }
        if count < buffer.0.len() {
            return true;
        }

        if let Some(may_have_more) = self.receive_large_frame() {
            // The next frame may be large too. The part of it that is read into this buffer has to
            // be copied, so a small buffer means less copying.
            buffer.0.truncate(FIRST_READ_BYTES);
            return may_have_more;
        }
        if count < MAX_READ_BYTES {
            buffer.0.resize(count * 4, 0);
        }
        true
    }

    /// Reads directly into the buffer of a large frame, if there is one. The result is that of
    /// [`Self::receive`].
    #[inline]
    fn receive_large_frame(&mut self) -> Option<bool> {
        let Some(Link { stream, tls: None, .. }) = &self.link else { return None };
        let PartialFrame { bytes, missing_bytes } = self.client.partial_frame()?;

        Some(match read_appending(stream, bytes, missing_bytes) {
            Ok(0) => self.read_failed(&closed_by_server()),
            Ok(_) => {
                // The bytes are already in the client's buffer, so the input only announces them.
                self.handle(Input::Received(&[]));
                true
            }
            Err(error) => self.read_failed(&error),
        })
    }

    /// Returns whether the read should be repeated at once.
    fn read_failed(&mut self, error: &io::Error) -> bool {
        if !matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) {
            self.link_down(error);
        }
        error.kind() == io::ErrorKind::Interrupted
    }

    fn receive_tls(&mut self, received: &[u8]) {
        let Some(Link { stream, tls: Some(tls), .. }) = &mut self.link else { return };
        let was_open = tls.is_open();
        let mut plain = Vec::new();
        if let Err(error) = tls.receive(received, &mut plain) {
            // Sends the TLS alert, which tells the server why the connection is refused.
            let _ = tls.flush(stream);
            return self.link_down(&error);
        }

        let has_ended = tls.has_ended();
        if !was_open {
            let progress = if tls.is_open() { Input::TlsUp } else { Input::Received(&[]) };
            self.handle(progress);
        }

        if !plain.is_empty() {
            self.receive_decrypted(&plain);
        }

        self.flush();
        if has_ended && self.link.is_some() {
            self.link_down(&closed_by_server());
        }
    }

    /// Passes decrypted bytes to the client. The rest of a large frame is passed separately from
    /// the bytes after it: the client can hand over the frame's buffer without a copy only if
    /// nothing follows the frame.
    fn receive_decrypted(&mut self, mut plain: &[u8]) {
        if let Some(PartialFrame { bytes, missing_bytes }) = self.client.partial_frame() {
            let (part, rest) = plain.split_at(missing_bytes.min(plain.len()));
            bytes.extend_from_slice(part);
            self.handle(Input::Received(&[]));
            plain = rest;
        }
        // The frame may have ended the connection.
        if !plain.is_empty() && self.link.is_some() {
            self.handle(Input::Received(plain));
        }
    }

    /// Returns the events and the time to wait for.
    pub fn interest(&self) -> Interest {
        let limits_ms = [
            self.client.next_timer_ms().map(|due| due.saturating_sub(now_ms())),
            self.probe.as_ref().map(|_| probe::POLL_MS),
            // A caller may write a request to the socket itself, without waking the waiting thread.
            // The wait is limited so that the timeout of such a request is still noticed.
            self.settings.request_timeout_ms.map(|timeout_ms| timeout_ms.get().into()),
        ];
        let wait_ms = limits_ms.into_iter().flatten().min().unwrap_or(u32::MAX.into());

        let Some(link) = &self.link else { return Interest { descriptor: -1, events: 0, wait_ms } };

        let has_encrypted = link.tls.as_ref().is_some_and(|tls| tls.has_unsent());
        let writes = link.is_connecting
            || has_encrypted
            || (!link.is_in_handshake() && !self.client.unsent().is_empty());
        Interest {
            descriptor: link.stream.as_raw_fd(),
            events: READ | if writes { WRITE } else { 0 },
            wait_ms,
        }
    }
}

fn closed_by_server() -> io::Error {
    io::Error::new(io::ErrorKind::UnexpectedEof, "server closed the connection")
}
