//! Blocking connections, and four-letter commands sent over them.

use crate::Security;
use crate::tls::{self, TlsLayer};
use oxkeeper_client::TLS_UNANSWERED;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{Ipv4Addr, Ipv6Addr, Shutdown, SocketAddr, TcpStream};
use std::time::{Duration, Instant};

/// The longest answer that is read. `cons` and `dump` of a large server have some megabytes.
const MAX_ANSWER_BYTES: u64 = 64 << 20;
const READ_BYTES: usize = 16 << 10;

/// A blocking connection to a server, plain or over TLS. All calls share one deadline.
pub struct Connection {
    socket: TcpStream,
    tls: Option<TlsLayer>,
    /// The bytes of the last read from the socket, decrypted if there is TLS.
    received: Vec<u8>,
    /// How many bytes of `received` the caller has read.
    taken: usize,
    deadline: Instant,
}

impl Connection {
    /// Connects to an address of a host. With TLS the certificate must be trusted. As in Java's
    /// tool, it must match the host only if `zookeeper.ssl.hostnameVerification` is set.
    ///
    /// # Errors
    /// Those of the system, and [`ErrorKind::TimedOut`]. The text of a refused certificate has the
    /// remedy.
    pub fn open(
        security: &Security,
        host: &str,
        address: SocketAddr,
        timeout: Duration,
    ) -> io::Result<Self> {
        let deadline = Instant::now() + timeout;
        let socket = TcpStream::connect_timeout(&address, timeout)?;
        socket.set_nodelay(true)?;

        let tls = security.tls_session_for_command(host, address).map(TlsLayer::new);
        let mut connection = Self { socket, tls, received: Vec::new(), taken: 0, deadline };
        while connection.tls.as_ref().is_some_and(|tls| !tls.is_open()) {
            connection.send_encrypted()?;
            match connection.fill() {
                Ok(true) => {}
                Err(error) if error.kind() != ErrorKind::ConnectionReset => return Err(error),
                Ok(false) | Err(_) => return Err(io::Error::other(TLS_UNANSWERED)),
            }
        }

        connection.send_encrypted()?;
        Ok(connection)
    }

    /// Connects to the first address of a host that accepts. The time limit applies to each.
    ///
    /// # Errors
    /// [`ErrorKind::NotFound`] if the name has no address; otherwise the error of
    /// [`Connection::open`] for the address that got furthest.
    pub fn open_host(
        security: &Security,
        host: &str,
        port: u16,
        timeout: Duration,
    ) -> io::Result<Self> {
        try_addresses(host, port, |address| Self::open(security, host, address, timeout))
    }

    /// Reads until the server closes the connection, but no more than 64 MiB. Invalid UTF-8 becomes
    /// U+FFFD.
    ///
    /// # Errors
    /// As [`Connection::open`].
    pub fn read_answer(self) -> io::Result<String> {
        let mut answer = Vec::new();
        match self.take(MAX_ANSWER_BYTES).read_to_end(&mut answer) {
            // A server that closes with unread input resets the connection after its answer.
            Err(error) if error.kind() != ErrorKind::ConnectionReset || answer.is_empty() => {
                Err(error)
            }
            _ => Ok(String::from_utf8_lossy(&answer).into_owned()),
        }
    }

    fn time_left(&self) -> io::Result<Duration> {
        let left = self.deadline.saturating_duration_since(Instant::now());
        if left.is_zero() { Err(ErrorKind::TimedOut.into()) } else { Ok(left) }
    }

    fn send_encrypted(&mut self) -> io::Result<()> {
        self.socket.set_write_timeout(Some(self.time_left()?))?;
        self.tls
            .as_mut()
            .map_or(Ok(()), |tls| tls.flush(&mut self.socket))
            .map_err(normalize_timeout)
    }

    /// Reads from the socket once, and appends the plaintext to `received`. Returns false at the
    /// end of the stream.
    fn fill(&mut self) -> io::Result<bool> {
        if self.tls.as_ref().is_some_and(TlsLayer::has_ended) {
            return Ok(false);
        }

        let mut chunk = [0; READ_BYTES];
        self.socket.set_read_timeout(Some(self.time_left()?))?;
        let count = match self.socket.read(&mut chunk) {
            Ok(count) => count,
            Err(error) if error.kind() == ErrorKind::Interrupted => return Ok(true),
            Err(error) => return Err(normalize_timeout(error)),
        };

        match &mut self.tls {
            None => self.received.extend_from_slice(&chunk[..count]),
            Some(tls) => {
                let outcome = tls.receive(&mut chunk[..count], &mut self.received);
                // Send what TLS has produced. After an error, that is the alert for the server.
                let _ = tls.flush(&mut self.socket);
                outcome.map_err(|error| io::Error::other(tls::reason(&error)))?;
            }
        }
        Ok(count > 0)
    }
}

/// Turns `WouldBlock`, by which a socket reports its timeout, into `TimedOut`.
fn normalize_timeout(error: io::Error) -> io::Error {
    if error.kind() == ErrorKind::WouldBlock { ErrorKind::TimedOut.into() } else { error }
}

impl Read for Connection {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.taken == self.received.len() {
            self.taken = 0;
            self.received = Vec::new();
            if into.is_empty() || !self.fill()? {
                return Ok(0);
            }
        }

        let rest = &self.received[self.taken..];
        let count = rest.len().min(into.len());
        into[..count].copy_from_slice(&rest[..count]);
        self.taken += count;
        Ok(count)
    }
}

impl Write for Connection {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.socket.set_write_timeout(Some(self.time_left()?))?;
        match &mut self.tls {
            None => self.socket.write(bytes),
            Some(tls) => tls.write(&mut self.socket, bytes),
        }
        .map_err(normalize_timeout)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.send_encrypted()
    }
}

/// Asks the server at an address of a host a four-letter command, and reads until it closes the
/// connection.
///
/// # Errors
/// As [`Connection::open`].
pub fn ask(
    security: &Security,
    host: &str,
    address: SocketAddr,
    command: &str,
    timeout: Duration,
) -> io::Result<String> {
    let mut connection = Connection::open(security, host, address, timeout)?;
    connection.write_all(command.as_bytes())?;
    connection.flush()?;

    if connection.tls.is_none() {
        // As nc does: some servers answer only when our side is closed.
        let _ = connection.socket.shutdown(Shutdown::Write);
    }
    connection.read_answer()
}

/// Asks a four-letter command at each address of a host, until one answers. The time limit applies
/// to each.
///
/// # Errors
/// As [`Connection::open_host`].
pub fn ask_host(
    security: &Security,
    host: &str,
    port: u16,
    command: &str,
    timeout: Duration,
) -> io::Result<String> {
    try_addresses(host, port, |address| ask(security, host, address, command, timeout))
}

/// Returns the first success at an address of a host, or the most specific error.
fn try_addresses<T>(
    host: &str,
    port: u16,
    attempt: impl Fn(SocketAddr) -> io::Result<T>,
) -> io::Result<T> {
    let addresses = match oxkeeper_net::look_up(host, port) {
        Ok(addresses) => addresses,
        Err(error) if error.kind() == ErrorKind::AddrNotAvailable => return Err(error),
        // Some containers have no /etc/hosts.
        Err(_) if host == "localhost" => {
            vec![(Ipv4Addr::LOCALHOST, port).into(), (Ipv6Addr::LOCALHOST, port).into()]
        }
        Err(error) => return Err(io::Error::new(ErrorKind::NotFound, error)),
    };

    let mut errors = Vec::new();
    for address in addresses {
        match attempt(address) {
            Ok(done) => return Ok(done),
            Err(error) => errors.push(error),
        }
    }

    // Report the most specific error, which has the lowest rank. An address without a route or a
    // listener must not hide, for example, a certificate that another address has rejected.
    let error = errors.into_iter().min_by_key(|error| match error.kind() {
        ErrorKind::NetworkUnreachable | ErrorKind::AddrNotAvailable => 2,
        ErrorKind::ConnectionRefused => 1,
        _ => 0,
    });
    Err(error.unwrap_or_else(|| {
        io::Error::new(ErrorKind::NotFound, "the host name resolves to no address")
    }))
}
