//! The client state machine with its socket. `single.rs` runs it in the application's event loop,
//! `capi/mt` on a thread; both add locking and callbacks.

use crate::engine::Interest;
use crate::handle::{StartOptions, now_ms};
use crate::log::{self, Log};
use crate::sasl::{LoginStep, SaslClient};
use crate::tls::{self, Certificates, TlsLayer};
use crate::{lines, resolve};
use oxkeeper_client::{
    Batch, Client, HostPort, Input, Level, Operation, Output, RequestBatch, SubmitError,
};
use std::ffi::{CStr, c_int};
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::sync::Arc;
use std::time::Duration;

/// `ZOOKEEPER_WRITE` of the header.
pub const WRITE: c_int = 1;
/// `ZOOKEEPER_READ` of the header.
pub const READ: c_int = 2;

/// The initial size of a [`ReadBuffer`].
const FIRST_READ_BYTES: usize = 4 << 10;

/// The maximum size of a [`ReadBuffer`], and so of one read. It keeps a fast server from delaying
/// writes and timers.
const MOST_READ_BYTES: usize = 64 << 10;

/// The buffer for reads from the socket. It grows when a read fills it.
pub struct ReadBuffer(Vec<u8>);

impl Default for ReadBuffer {
    fn default() -> Self {
        Self(vec![0; FIRST_READ_BYTES])
    }
}

/// The timeout of each step of a read-only probe, as in Apache's C client.
const PROBE_STEP: Duration = Duration::from_secs(1);

/// How the connections of a handle are protected.
#[derive(Clone)]
pub enum Protection {
    /// Not at all.
    None,
    /// By TLS, see `zookeeper_init_ssl`.
    Tls(Arc<Certificates>),
    /// By a login, see `zookeeper_init_sasl`.
    Sasl(Arc<SaslClient>),
}

/// A blocking task for the client. Run it without holding a lock and pass the result to
/// [`Connection::finish_task`].
pub enum BlockingTask {
    /// Resolves the hosts.
    Resolve(Vec<HostPort>),
    /// Asks the server whether it accepts writes.
    Probe(SocketAddr, Protection),
    /// Begins a login. The addresses are ours and the server's.
    StartLogin(Arc<SaslClient>, [SocketAddr; 2]),
    /// Continues a login with the server's token.
    GoOnWithLogin(Arc<SaslClient>, Vec<u8>),
}

/// The result of a [`BlockingTask`].
#[derive(Debug)]
pub enum TaskResult {
    /// The addresses of each host.
    Addresses(Vec<Vec<SocketAddr>>),
    /// Whether the server accepts writes.
    IsReadWrite(bool),
    /// The next step of a login.
    Login(LoginStep),
}

impl BlockingTask {
    /// Runs the task, which may take seconds.
    pub fn run(&self) -> TaskResult {
        match self {
            BlockingTask::Resolve(hosts) => TaskResult::Addresses(
                hosts.iter().map(|host| resolve::one(host).unwrap_or_default()).collect(),
            ),
            BlockingTask::Probe(address, protection) => {
                TaskResult::IsReadWrite(probe(*address, protection).unwrap_or(false))
            }
            BlockingTask::StartLogin(client, [local, remote]) => {
                TaskResult::Login(client.start(*local, *remote))
            }
            BlockingTask::GoOnWithLogin(client, token) => TaskResult::Login(client.go_on(token)),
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
    protection: Protection,
    /// Addresses that `zookeeper_init` resolved, for the first request of the client.
    initial_addresses: Option<Vec<Vec<SocketAddr>>>,
}

struct Link {
    stream: TcpStream,
    is_connecting: bool,
    frames: Frames,
    tls: Option<Box<TlsLayer>>,
}

impl Link {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        match &mut self.tls {
            None => self.stream.write(data),
            Some(tls) => tls.write(&mut self.stream, data),
        }
    }

    /// Writes what TLS has encrypted.
    fn flush(&mut self) -> io::Result<()> {
        self.tls.as_mut().map_or(Ok(()), |tls| tls.flush(&mut self.stream))
    }

    /// Returns whether the server and we still exchange certificates.
    fn is_in_handshake(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| !tls.is_open())
    }
}

/// Counts the messages in the received bytes, because `zookeeper_process` reports whether there was
/// one.
#[derive(Default)]
struct Frames {
    header: [u8; 4],
    header_bytes: usize,
    body_left: usize,
}

impl Frames {
    /// Returns the number of messages that end in `bytes`.
    fn count(&mut self, mut bytes: &[u8]) -> usize {
        let mut whole = 0;
        while !bytes.is_empty() {
            if self.header_bytes < 4 {
                let taken = bytes.len().min(4 - self.header_bytes);
                self.header[self.header_bytes..self.header_bytes + taken]
                    .copy_from_slice(&bytes[..taken]);
                self.header_bytes += taken;
                bytes = &bytes[taken..];
                if self.header_bytes == 4 {
                    self.body_left = u32::from_be_bytes(self.header) as usize;
                }
            } else {
                let taken = bytes.len().min(self.body_left);
                self.body_left -= taken;
                bytes = &bytes[taken..];
            }
            if self.header_bytes == 4 && self.body_left == 0 {
                whole += 1;
                self.header_bytes = 0;
            }
        }
        whole
    }
}

impl Connection {
    /// Creates a connection, which stays idle until the first [`Input::Tick`].
    pub fn new(options: StartOptions) -> Self {
        Self {
            client: Client::new(now_ms(), options.client),
            has_tls_failed: false,
            protection: options.protection,
            link: None,
            deliveries: Batch::default(),
            lines: Vec::new(),
            blocking_tasks: Vec::new(),
            is_closed: false,
            initial_addresses: Some(options.addresses),
        }
    }

    /// Replaces the list of servers.
    pub fn set_servers(&mut self, hosts: Vec<HostPort>, addresses: Vec<Vec<SocketAddr>>) {
        self.initial_addresses = None;
        self.client.set_resolved_servers(now_ms(), hosts, addresses);
    }

    /// Passes an input to the client and carries out its outputs.
    pub fn handle(&mut self, input: Input<'_>) {
        self.client.handle(now_ms(), input);
        self.drain();
    }

    /// See [`Client::submit`].
    ///
    /// # Errors
    /// As there.
    pub fn submit(&mut self, tag: u64, operation: &Operation<'_>) -> Result<(), SubmitError> {
        self.client.note_requests(Log::wants(log::Level::Debug));
        let submitted = self.client.submit(now_ms(), tag, operation);
        self.log_requests();
        submitted
    }

    /// See [`Client::submit_batch`].
    pub fn submit_batch(&mut self, batch: &mut RequestBatch) {
        self.client.note_requests(Log::wants(log::Level::Debug));
        self.client.submit_batch(now_ms(), batch);
        self.log_requests();
    }

    fn log_requests(&mut self) {
        for request in self.client.take_noted() {
            let (function, text) = lines::sending(&request, self.client.server());
            self.lines.push((Level::Debug, function, text));
        }
    }

    /// Passes the result of a [`BlockingTask`] to the client.
    pub fn finish_task(&mut self, result: TaskResult) {
        match result {
            TaskResult::Addresses(addresses) => self.handle(Input::Resolved(addresses)),
            TaskResult::IsReadWrite(is_read_write) => self.handle(Input::Probed { is_read_write }),
            TaskResult::Login(step) => {
                self.handle(Input::Sasl(step.as_input()));
                if let LoginStep::Failed(lines) = step {
                    self.lines.extend(
                        lines.into_iter().map(|(function, text)| (Level::Error, function, text)),
                    );
                }
            }
        }
    }

    /// Carries out the outputs of the client. The loop ends because the client waits once it has
    /// tried all servers.
    pub fn drain(&mut self) {
        while let Some(output) = self.client.poll() {
            let Some(output) = self.deliveries.take_output(output) else { continue };
            match output {
                Output::Resolve(hosts) => {
                    match self.initial_addresses.take_if(|addresses| addresses.len() == hosts.len())
                    {
                        Some(addresses) => self.client.handle(now_ms(), Input::Resolved(addresses)),
                        None => self.blocking_tasks.push(BlockingTask::Resolve(hosts.to_vec())),
                    }
                }
                Output::Connect(address) => {
                    self.has_tls_failed = false;
                    match connect(address) {
                        Ok(stream) => {
                            self.link = Some(Link {
                                stream,
                                is_connecting: true,
                                frames: Frames::default(),
                                tls: None,
                            })
                        }
                        Err(error) => self.report_link_down(&error),
                    }
                }
                Output::Disconnect => {
                    // Not when a link is merely dropped: after a fork the parent goes on with the
                    // same connection.
                    if let Some(Link { stream, tls: Some(tls), .. }) = &mut self.link {
                        tls.close(stream);
                    }
                    self.link = None;
                }
                Output::Probe(address) => {
                    self.blocking_tasks.push(BlockingTask::Probe(address, self.protection.clone()))
                }
                Output::Log(level, text) => self.lines.push((level, lines::function(&text), text)),
                Output::Closed => self.is_closed = true,
                Output::StartTls(_) => self.start_tls(),
                Output::SaslStart(server) => {
                    let own = self
                        .link
                        .as_ref()
                        .and_then(|link| link.stream.local_addr().ok())
                        .unwrap_or(server);
                    if let Protection::Sasl(client) = &self.protection {
                        self.blocking_tasks
                            .push(BlockingTask::StartLogin(client.clone(), [own, server]));
                    }
                }
                Output::SaslToken(token) => {
                    if let Protection::Sasl(client) = &self.protection {
                        self.blocking_tasks
                            .push(BlockingTask::GoOnWithLogin(client.clone(), token.to_vec()));
                    }
                }
                // Taken by `take_output`.
                Output::Completed(_) | Output::Watch(_) | Output::Session(_) => {}
            }
        }
    }

    /// Begins the TLS handshake. [`Self::flush`] sends its first message.
    fn start_tls(&mut self) {
        let (Some(link), Protection::Tls(certificates)) = (&mut self.link, &self.protection) else {
            return;
        };
        match TlsLayer::connect(certificates) {
            Ok(tls) => link.tls = Some(Box::new(tls)),
            Err(error) => self.report_link_down(&error),
        }
    }

    fn report_link_down(&mut self, error: &io::Error) {
        self.link = None;
        self.has_tls_failed = tls::is_tls(error);
        let errno = error.raw_os_error().unwrap_or(0);
        // Apache's C client logs the text of `strerror`, without the suffix that Rust adds.
        let mut reason = error.to_string();
        if let Some(end) = reason.find(" (os error ") {
            reason.truncate(end);
        }
        self.client
            .handle(now_ms(), Input::LinkDown { errno, reason: &reason, tls: self.has_tls_failed });
    }

    fn link_down(&mut self, error: &io::Error) {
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

    /// Closes the socket without informing the client.
    pub fn drop_link(&mut self) {
        self.link = None;
    }

    /// Writes as much as the socket accepts and returns whether everything was written. Errors are
    /// left to the next read.
    pub fn write_some(&mut self) -> bool {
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

    /// Reads once and returns the number of messages that were completed.
    pub fn receive(&mut self, buffer: &mut ReadBuffer) -> usize {
        let Some(link) = &mut self.link else { return 0 };
        match link.stream.read(&mut buffer.0) {
            Ok(0) => {
                self.link_down(&io::Error::new(
                    io::ErrorKind::UnexpectedEof,
                    "server closed the connection",
                ));
                0
            }
            Ok(count) => {
                let messages = if link.tls.is_some() {
                    self.receive_tls(&buffer.0[..count])
                } else {
                    let messages = link.frames.count(&buffer.0[..count]);
                    self.handle(Input::Received(&buffer.0[..count]));
                    messages
                };
                if count == buffer.0.len() && count < MOST_READ_BYTES {
                    buffer.0.resize(count * 4, 0);
                }
                messages
            }
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted
                ) =>
            {
                0
            }
            Err(error) => {
                self.link_down(&error);
                0
            }
        }
    }

    /// Decrypts received bytes and returns the number of messages that were completed. A part of
    /// the handshake counts as one, since it is no failed attempt to read.
    fn receive_tls(&mut self, received: &[u8]) -> usize {
        let Some(Link { stream, frames, tls: Some(tls), .. }) = &mut self.link else { return 0 };
        let was_open = tls.is_open();
        let mut plain = Vec::new();
        let outcome = tls.receive(received, &mut plain);
        if let Err(error) = outcome {
            // The alert tells the server why it is refused.
            let _ = tls.flush(stream);
            self.link_down(&error);
            return 0;
        }
        let (is_open, has_ended, mut messages) =
            (tls.is_open(), tls.has_ended(), frames.count(&plain));
        if !was_open {
            messages += 1;
            if is_open {
                self.handle(Input::TlsUp);
            }
        }
        if !plain.is_empty() {
            self.handle(Input::Received(&plain));
        }
        self.flush();
        if has_ended && self.link.is_some() {
            self.link_down(&io::Error::new(
                io::ErrorKind::UnexpectedEof,
                "server closed the connection",
            ));
        }
        messages
    }

    /// Returns the events and the time to wait for.
    pub fn wanted(&self) -> Interest {
        let wait_ms = self
            .client
            .next_timer_ms()
            .map_or(u64::from(u32::MAX), |due| due.saturating_sub(now_ms()));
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

/// Starts a non-blocking connection attempt.
fn connect(address: SocketAddr) -> io::Result<TcpStream> {
    let family = if address.is_ipv4() { libc::AF_INET } else { libc::AF_INET6 };
    // SAFETY: no pointers; the descriptor is owned from here on.
    let socket = unsafe {
        let socket =
            libc::socket(family, libc::SOCK_STREAM | libc::SOCK_NONBLOCK | libc::SOCK_CLOEXEC, 0);
        if socket < 0 {
            return Err(io::Error::last_os_error());
        }
        OwnedFd::from_raw_fd(socket)
    };
    let stream = TcpStream::from(socket);
    stream.set_nodelay(true)?;
    // SAFETY: all of its members may be zero.
    let mut raw: libc::sockaddr_storage = unsafe { std::mem::zeroed() };
    let mut length = size_of_val(&raw) as libc::socklen_t;
    // SAFETY: the storage has room for every address, and `connect` gets its length.
    let failed = unsafe {
        resolve::write_address(address, (&raw mut raw).cast(), &mut length);
        libc::connect(stream.as_raw_fd(), (&raw const raw).cast(), length) != 0
    };
    if failed {
        let error = io::Error::last_os_error();
        if error.raw_os_error() != Some(libc::EINPROGRESS) {
            return Err(error);
        }
    }
    Ok(stream)
}

/// Asks a server whether it accepts writes.
fn probe(address: SocketAddr, protection: &Protection) -> io::Result<bool> {
    let mut stream = TcpStream::connect_timeout(&address, PROBE_STEP)?;
    stream.set_read_timeout(Some(PROBE_STEP))?;
    stream.set_write_timeout(Some(PROBE_STEP))?;
    let Protection::Tls(certificates) = protection else {
        stream.write_all(b"isro")?;
        let mut answer = [0; 2];
        stream.read_exact(&mut answer)?;
        return Ok(answer == *b"rw");
    };
    let mut tls = TlsLayer::connect(certificates)?;
    let (mut buffer, mut answer, mut is_asked) = ([0; 4096], Vec::new(), false);
    while answer.len() < 2 {
        if tls.is_open() && !std::mem::replace(&mut is_asked, true) {
            tls.write(&mut stream, b"isro")?;
        }
        tls.flush(&mut stream)?;
        let count = stream.read(&mut buffer)?;
        if count == 0 {
            return Ok(false);
        }
        tls.receive(&buffer[..count], &mut answer)?;
    }
    Ok(answer.starts_with(b"rw"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_counted_however_they_are_cut() {
        let stream = [&[0, 0, 0, 2, 1, 2][..], &[0, 0, 0, 0], &[0, 0, 0, 1, 9], &[0, 0]].concat();
        for step in 1..=stream.len() {
            let mut frames = Frames::default();
            assert_eq!(
                stream.chunks(step).map(|chunk| frames.count(chunk)).sum::<usize>(),
                3,
                "cut into {step}"
            );
        }
    }
}
