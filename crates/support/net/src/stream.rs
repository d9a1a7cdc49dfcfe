//! A nonblocking connection, with an optional TLS layer between the socket and the caller.

use crate::encrypted::{Encrypted, RecordLayer};
use mio::event::Source;
use mio::{Interest, Registry, Token};
use oxkeeper_kernel::sockets::{SEND_FLAGS, limit_backoff, set_tcp_user_timeout};
use rustix::net::{RecvFlags, SendAncillaryBuffer};
use socket2::{SockRef, TcpKeepalive};
use std::io::{self, IoSlice, Read, Write};
use std::net::{Shutdown, SocketAddr};
use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;

/// About how long Linux retransmits by default before it closes a connection.
const SYSTEM_RETRANSMIT_TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// A TCP connection.
#[derive(Debug)]
pub struct Stream {
    socket: Socket,
    stage: Stage,
}

/// The socket of a connection.
///
/// Reads and writes are direct system calls through rustix. The C library's wrappers are thread
/// cancellation points, and their bookkeeping for that would add CPU time to every request.
#[derive(Debug)]
pub(crate) struct Socket(mio::net::TcpStream);

impl Read for Socket {
    #[inline]
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let (received, _) = rustix::net::recv(&self.0, into, RecvFlags::empty())?;
        Ok(received)
    }
}

impl Write for Socket {
    #[inline]
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Ok(rustix::net::send(&self.0, bytes, SEND_FLAGS)?)
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        let mut control = SendAncillaryBuffer::default();
        Ok(rustix::net::sendmsg(&self.0, slices, &mut control, SEND_FLAGS)?)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Whether bytes pass through a TLS layer between the socket and the caller.
#[derive(Debug)]
enum Stage {
    Plain,
    /// The TLS state is boxed, so that a plaintext `Stream` stays small.
    Encrypted(Box<Encrypted>),
}

impl Stream {
    pub(crate) fn plain(socket: mio::net::TcpStream) -> Self {
        Self { socket: Socket(socket), stage: Stage::Plain }
    }

    /// Encrypts the connection from now on. Call this after the TLS handshake.
    ///
    /// The handshake may have read beyond its last message. `received` is the plaintext that it has
    /// already decrypted, and `incomplete` is the ciphertext of a record whose end has not arrived.
    #[must_use]
    pub fn into_encrypted(
        self,
        record_layer: Box<dyn RecordLayer>,
        received: Vec<u8>,
        incomplete: Vec<u8>,
    ) -> Self {
        self.with_encryption(Box::new(Encrypted::new(record_layer, received, incomplete)))
    }

    /// Continues the TLS session of an inherited socket.
    #[must_use]
    pub fn with_encryption(self, encrypted: Box<Encrypted>) -> Self {
        Self { stage: Stage::Encrypted(encrypted), ..self }
    }

    /// Returns the TLS layer, if the connection is encrypted.
    pub fn encryption(&self) -> Option<&Encrypted> {
        match &self.stage {
            Stage::Plain => None,
            Stage::Encrypted(encrypted) => Some(encrypted),
        }
    }

    /// Whether the connection is encrypted.
    pub fn is_encrypted(&self) -> bool {
        matches!(self.stage, Stage::Encrypted(_))
    }

    /// Whether the caller must read again without waiting for a poll event, although the last read
    /// was short or would have blocked. This happens only with TLS, whose layer may hold plaintext,
    /// or may have seen the end of the stream, when the socket itself is already empty.
    #[inline]
    pub fn has_more(&self) -> bool {
        match &self.stage {
            Stage::Plain => false,
            Stage::Encrypted(encrypted) => encrypted.has_more(),
        }
    }

    /// Returns the number of bytes that the TLS layer has encrypted but not yet written to the
    /// socket; 0 without TLS.
    pub fn sealed_bytes(&self) -> usize {
        match &self.stage {
            Stage::Plain => 0,
            Stage::Encrypted(encrypted) => encrypted.sealed_bytes(),
        }
    }

    /// Sends `close_notify` on an encrypted connection, without which the peer may suspect a
    /// truncation attack. Does nothing on a plain one.
    pub fn end(&mut self) {
        if let Stage::Encrypted(encrypted) = &mut self.stage {
            encrypted.end(&mut self.socket);
        }
    }

    /// Starts a nonblocking connect. After the first writable event, [`Self::take_error`] returns
    /// the error of a failed attempt, and [`Self::peer_address`] succeeds if the connection is
    /// established.
    pub fn connect(address: SocketAddr) -> io::Result<Self> {
        mio::net::TcpStream::connect(address).map(Self::plain)
    }

    /// Sets the socket options that ZooKeeper sets: `TCP_NODELAY`, and `SO_KEEPALIVE` if
    /// `keep_alive` is true.
    pub fn set_client_options(&self, keep_alive: bool) -> io::Result<()> {
        self.socket.0.set_nodelay(true)?;
        if keep_alive {
            SockRef::from(&self.socket.0).set_keepalive(true)?;
        }
        Ok(())
    }

    /// Sends TCP keep-alive probes at this interval while the connection is idle.
    pub fn set_keep_alive(&self, interval: Duration) -> io::Result<()> {
        let keep_alive = TcpKeepalive::new().with_time(interval).with_interval(interval);
        SockRef::from(&self.socket.0).set_tcp_keepalive(&keep_alive)
    }

    /// Sets `TCP_USER_TIMEOUT`: the connection fails when sent bytes stay unacknowledged for
    /// `timeout`. By default, Linux retransmits for about 15 minutes.
    pub fn set_user_timeout(&self, timeout: Duration) -> io::Result<()> {
        set_tcp_user_timeout(&self.socket.0, timeout)
    }

    /// Limits the interval between TCP retransmissions to one second, where the system supports
    /// that. TCP otherwise doubles the interval after each attempt, so after a network outage the
    /// connection can stay silent for as long again as the outage lasted.
    ///
    /// This also sets the user timeout, so call it before [`Self::set_user_timeout`].
    pub fn limit_backoff(&self) -> io::Result<()> {
        match limit_backoff(&self.socket.0) {
            // With the shorter interval, Linux would give up after about 15 s. The user timeout
            // restores the default of about 15 minutes.
            Ok(()) => self.set_user_timeout(SYSTEM_RETRANSMIT_TIMEOUT),
            // The system lacks the option, so its default backoff applies.
            Err(_) => Ok(()),
        }
    }

    /// Closes the connection with a TCP reset, which leaves no socket in TIME_WAIT. The server uses
    /// this for connections that it refuses.
    pub fn abort(self) {
        // If this fails, the socket is closed in the ordinary way.
        let _ = SockRef::from(&self.socket.0).set_linger(Some(Duration::ZERO));
    }

    /// Closes the sending side, after `close_notify` if the connection is encrypted. Bytes that
    /// were already written are still delivered.
    pub fn shutdown_write(&mut self) -> io::Result<()> {
        self.end();
        self.socket.0.shutdown(Shutdown::Write)
    }

    /// Reads from the socket, past the TLS layer. Use it only to discard input before a close.
    pub fn read_undecrypted(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.socket.read(into)
    }

    /// Shuts the socket down in both directions, without `close_notify`.
    pub fn shutdown(&self) -> io::Result<()> {
        self.socket.0.shutdown(Shutdown::Both)
    }

    /// Returns the error of a failed connect.
    pub fn take_error(&self) -> io::Result<Option<io::Error>> {
        self.socket.0.take_error()
    }

    /// Returns the address of the peer; `NotConnected` while connecting.
    pub fn peer_address(&self) -> io::Result<SocketAddr> {
        let peer = self.socket.0.peer_addr()?;
        Ok(SocketAddr::new(peer.ip().to_canonical(), peer.port()))
    }

    /// Returns the local address of the connection.
    pub fn local_address(&self) -> io::Result<SocketAddr> {
        let local = self.socket.0.local_addr()?;
        Ok(SocketAddr::new(local.ip().to_canonical(), local.port()))
    }
}

impl From<mio::net::TcpStream> for Stream {
    /// Wraps a socket that the caller has opened itself, without encryption.
    fn from(socket: mio::net::TcpStream) -> Self {
        Self::plain(socket)
    }
}

impl Read for Stream {
    #[inline]
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        match &mut self.stage {
            Stage::Plain => self.socket.read(into),
            Stage::Encrypted(encrypted) => encrypted.read(&mut self.socket, into),
        }
    }
}

impl Write for Stream {
    #[inline]
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match &mut self.stage {
            Stage::Plain => self.socket.write(bytes),
            Stage::Encrypted(encrypted) => {
                encrypted.write(&mut self.socket, &[IoSlice::new(bytes)])
            }
        }
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        match &mut self.stage {
            Stage::Plain => self.socket.write_vectored(slices),
            Stage::Encrypted(encrypted) => encrypted.write(&mut self.socket, slices),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl AsFd for Stream {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.0.as_fd()
    }
}

impl Source for Stream {
    fn register(
        &mut self,
        registry: &Registry,
        token: Token,
        interests: Interest,
    ) -> io::Result<()> {
        self.socket.0.register(registry, token, interests)
    }

    fn reregister(
        &mut self,
        registry: &Registry,
        token: Token,
        interests: Interest,
    ) -> io::Result<()> {
        self.socket.0.reregister(registry, token, interests)
    }

    fn deregister(&mut self, registry: &Registry) -> io::Result<()> {
        self.socket.0.deregister(registry)
    }
}
