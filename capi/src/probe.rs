//! Asks a server whether it accepts writes, without ever blocking. A client that is connected to a
//! read-only server uses this to find a read-write one.

use crate::handle::now_ms;
use crate::socket::connect;
use crate::tls::{TlsConfig, TlsLayer};
use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};

/// The interval at which [`Probe::poll`] is called. The probe is polled on a timer because
/// `zookeeper_interest` can return only one descriptor, which is that of the session.
pub(crate) const POLL_MS: u64 = 20;

/// The timeout of a whole probe. Apache's C client allows one second each for connecting, sending
/// and receiving.
const TIMEOUT_MS: u64 = 3000;

/// A connection for the four-letter command `isro`.
pub(crate) struct Probe {
    stream: TcpStream,
    tls: Option<TlsLayer>,
    /// The part of the command that has not been written yet.
    unsent: &'static [u8],
    /// The response so far. A complete one is `rw` or `ro`.
    answer: Vec<u8>,
    deadline_ms: u64,
}

impl Probe {
    pub(crate) fn start(
        address: SocketAddr,
        host: &str,
        tls: Option<&TlsConfig>,
    ) -> io::Result<Self> {
        Ok(Self {
            tls: tls.map(|config| TlsLayer::connect(config, host)).transpose()?,
            stream: connect(address)?,
            unsent: b"isro",
            answer: Vec::new(),
            deadline_ms: now_ms() + TIMEOUT_MS,
        })
    }

    /// Returns whether the server accepts writes, once that is known.
    pub(crate) fn poll(&mut self) -> Option<bool> {
        let has_failed = self.advance().is_err_and(|error| error.kind() != ErrorKind::WouldBlock);
        let is_over = has_failed || self.answer.len() >= 2 || now_ms() >= self.deadline_ms;
        is_over.then(|| self.answer.starts_with(b"rw"))
    }

    /// Reads and writes once. Both would block while the socket is being connected.
    fn advance(&mut self) -> io::Result<()> {
        let mut buffer = vec![0; 16 << 10];
        match (self.stream.read(&mut buffer), &mut self.tls) {
            (Ok(0), _) => return Err(ErrorKind::UnexpectedEof.into()),
            (Ok(count), Some(tls)) => tls.receive(&buffer[..count], &mut self.answer)?,
            (Ok(count), None) => self.answer.extend_from_slice(&buffer[..count]),
            (Err(error), _) if error.kind() == ErrorKind::WouldBlock => {}
            (Err(error), _) => return Err(error),
        }

        let sent = match &mut self.tls {
            Some(tls) if !tls.is_open() || self.unsent.is_empty() => {
                return tls.flush(&mut self.stream);
            }
            Some(tls) => tls.write(&mut self.stream, self.unsent)?,
            None => self.stream.write(self.unsent)?,
        };
        self.unsent = &self.unsent[sent..];
        Ok(())
    }
}
