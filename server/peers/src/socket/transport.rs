//! The byte stream of a connection between servers, with optional TLS.

use log::warn;
use oxkeeper_net::mio::event::Source;
use oxkeeper_net::mio::{Interest, Registry, Token};
use oxkeeper_net::{FlushOutcome, Stream, WriteBuffer};
use oxkeeper_server_runtime::tls::{Phase, Session, SessionError};
use std::io::{self, ErrorKind, Read, Write};
use std::net::SocketAddr;

/// The limit on the bytes that are encrypted at a time. More are encrypted only when the socket has
/// taken these.
const ENCRYPTED_AHEAD_BYTES: usize = 64 << 10;
/// Larger buffers are freed when they are empty.
const KEPT_CAPACITY: usize = 4096;

/// A socket, and the TLS session on it if there is one.
pub(crate) struct Transport {
    socket: Stream,
    tls: Option<Box<Tls>>,
    /// Whether the peer has presented a trusted certificate, or has completed SASL on a connection
    /// that it opened.
    pub is_authenticated: bool,
}

impl Transport {
    /// Starts a non-blocking connect.
    pub(crate) fn connect(address: SocketAddr) -> io::Result<Self> {
        Stream::connect(address).map(Self::from)
    }

    /// Puts a session whose handshake is complete between the socket and the caller.
    pub(crate) fn enable_tls(&mut self, session: Session) {
        self.is_authenticated = session.peer().is_some();
        self.tls = Some(Box::new(Tls {
            session,
            plain: Vec::new(),
            consumed: 0,
            unsent: WriteBuffer::default(),
        }));
    }

    /// Returns the socket, for its options and its state.
    pub(crate) fn socket(&self) -> &Stream {
        &self.socket
    }

    pub(crate) fn is_encrypted(&self) -> bool {
        self.tls.is_some()
    }

    /// Returns the socket for direct writes, unless the connection uses TLS.
    pub(crate) fn plaintext_socket(&mut self) -> Option<&mut Stream> {
        self.tls.is_none().then_some(&mut self.socket)
    }

    /// Sends as much of the buffer as the socket takes. The outcome also counts encrypted bytes
    /// that are still unsent.
    ///
    /// # Errors
    /// The connection is broken.
    #[inline]
    pub(crate) fn send(&mut self, out: &mut WriteBuffer) -> io::Result<FlushOutcome> {
        let Some(tls) = &mut self.tls else { return out.flush(&mut self.socket) };
        match out.flush(&mut Encrypting { tls, socket: &mut self.socket })? {
            FlushOutcome::Done => tls.unsent.flush(&mut self.socket),
            FlushOutcome::WouldBlock => Ok(FlushOutcome::WouldBlock),
        }
    }

    /// Appends bytes that have been decrypted and not been read.
    pub(crate) fn take_decrypted(&mut self, into: &mut Vec<u8>) {
        if let Some(tls) = &mut self.tls {
            into.extend_from_slice(&tls.plain[tls.consumed..]);
            tls.plain = Vec::new();
            tls.consumed = 0;
        }
    }

    /// Whether a read that does not fill its buffer has emptied the socket.
    pub(crate) fn is_emptied_by_short_read(&self) -> bool {
        self.tls.is_none()
    }

    /// Sends TLS's `close_notify` if possible, and shuts down both directions.
    pub(crate) fn shutdown(&mut self) -> io::Result<()> {
        if let Some(tls) = &mut self.tls {
            tls.session.close(tls.unsent.tail());
            // The peer may have gone.
            let _ = tls.unsent.flush(&mut self.socket);
        }
        self.socket.shutdown()
    }
}

impl From<Stream> for Transport {
    fn from(socket: Stream) -> Self {
        Self { socket, tls: None, is_authenticated: false }
    }
}

impl Read for Transport {
    #[inline]
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        match &mut self.tls {
            None => self.socket.read(into),
            Some(tls) => tls.read(&mut self.socket, into),
        }
    }
}

impl Source for Transport {
    fn register(
        &mut self,
        registry: &Registry,
        token: Token,
        interests: Interest,
    ) -> io::Result<()> {
        self.socket.register(registry, token, interests)
    }

    fn reregister(
        &mut self,
        registry: &Registry,
        token: Token,
        interests: Interest,
    ) -> io::Result<()> {
        self.socket.reregister(registry, token, interests)
    }

    fn deregister(&mut self, registry: &Registry) -> io::Result<()> {
        self.socket.deregister(registry)
    }
}

/// A session that is open.
struct Tls {
    session: Session,
    /// Decrypted input, of which the first `consumed` bytes have been read.
    plain: Vec<u8>,
    consumed: usize,
    /// Encrypted bytes that the socket has not taken.
    unsent: WriteBuffer,
}

impl Tls {
    fn read(&mut self, socket: &mut Stream, into: &mut [u8]) -> io::Result<usize> {
        while self.plain.is_empty() {
            if self.session.phase() == Phase::Ended {
                return Ok(0);
            }

            // Use the caller's buffer as scratch space for the encrypted bytes.
            let count = socket.read(into)?;
            if count == 0 {
                return Ok(0);
            }

            let outcome =
                self.session.receive(&mut into[..count], &mut self.plain, self.unsent.tail());
            // Receiving can produce output: the reply to a key update, or an alert. Send it even
            // after an error.
            let sent = self.unsent.flush(socket);
            outcome.map_err(|error| tls_error(socket, &error))?;
            sent?;
        }
        Ok(self.take(into))
    }

    /// Moves decrypted bytes to the caller.
    fn take(&mut self, into: &mut [u8]) -> usize {
        let rest = &self.plain[self.consumed..];
        let count = rest.len().min(into.len());
        into[..count].copy_from_slice(&rest[..count]);
        self.consumed += count;

        if self.consumed == self.plain.len() {
            self.consumed = 0;
            self.plain.clear();
            if self.plain.capacity() > KEPT_CAPACITY {
                self.plain = Vec::new();
            }
        }
        count
    }
}

fn tls_error(socket: &Stream, error: &SessionError) -> io::Error {
    // The peer may reject our certificate after the handshake, and no other message reports that.
    let peer =
        socket.peer_address().map_or_else(|_| "a server".to_owned(), |address| address.to_string());
    warn!("TLS with {peer} has failed: {error}");
    io::Error::new(ErrorKind::InvalidData, error.to_string())
}

/// Writes to the socket through the TLS session.
struct Encrypting<'a> {
    tls: &'a mut Tls,
    socket: &'a mut Stream,
}

impl Write for Encrypting<'_> {
    /// Encrypts a part of the bytes, unless earlier ones wait for the socket.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Tls { session, unsent, .. } = &mut *self.tls;
        if unsent.flush(self.socket)? == FlushOutcome::WouldBlock {
            return Err(ErrorKind::WouldBlock.into());
        }

        let count = bytes.len().min(ENCRYPTED_AHEAD_BYTES);
        session
            .send(&bytes[..count], unsent.tail())
            .map_err(|error| tls_error(self.socket, &error))?;
        unsent.flush(self.socket)?;
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_net::Listener;
    use oxkeeper_server_runtime::tls::{Context, Family, Options, PortMode, Side};

    const STORES: &str =
        concat!(env!("CARGO_MANIFEST_DIR"), "/../../crates/security/keystore/tests/stores/");

    /// Returns what has come. An empty result says that nothing has.
    fn arrived(transport: &mut Transport, max: usize) -> Vec<u8> {
        let mut bytes = vec![0; max];
        match transport.read(&mut bytes) {
            Ok(count) => bytes.truncate(count),
            Err(error) => {
                assert_eq!(error.kind(), ErrorKind::WouldBlock, "{error}");
                bytes.clear();
                std::thread::yield_now();
            }
        }
        bytes
    }

    /// Both ends of a connection with an open session.
    fn pair() -> [Transport; 2] {
        let option = |name: &str| match name {
            "ssl.quorum.keyStore.location" => Some(format!("{STORES}server.pem")),
            "ssl.quorum.trustStore.location" => Some(format!("{STORES}ca.pem")),
            _ => None,
        };
        let context =
            Context::open(Options::read(Family::Quorum, &option).unwrap(), Side::Both).unwrap();
        let listener = Listener::bind("127.0.0.1:0".parse().unwrap(), -1).unwrap();
        let client = Transport::connect(listener.local_address().unwrap()).unwrap();
        let server = loop {
            if let Some((stream, _)) = listener.accept().unwrap() {
                break Transport::from(stream);
            }
        };
        let mut ends = [
            (client, context.dial(&["localhost"])),
            (server, context.accept(PortMode::Tls, &["localhost"])),
        ];
        while ends.iter().any(|(_, session)| session.phase() != Phase::Open) {
            for (transport, session) in &mut ends {
                let (mut plain, mut out) = (Vec::new(), WriteBuffer::default());
                session.receive(&mut arrived(transport, 4096), &mut plain, out.tail()).unwrap();
                assert_eq!(
                    (transport.send(&mut out).unwrap(), plain.len()),
                    (FlushOutcome::Done, 0)
                );
            }
        }
        ends.map(|(mut transport, session)| {
            transport.enable_tls(session);
            transport
        })
    }

    #[test]
    fn encrypted_bytes_arrive_in_order_through_full_sockets_and_small_buffers() {
        let [mut client, mut server] = pair();
        let sent: Vec<u8> =
            (0..8_000_000_u32).map(|at| (at.wrapping_mul(2_654_435_761) >> 24) as u8).collect();
        let (mut out, mut received, mut was_full) = (WriteBuffer::default(), Vec::new(), false);
        out.tail().extend_from_slice(&sent);
        // The socket is full before anything is read.
        while client.send(&mut out).unwrap() == FlushOutcome::WouldBlock {
            was_full = true;
            let max = if received.len() % 2 == 0 { 701 } else { 100_000 };
            received.extend(arrived(&mut server, max));
        }
        client.shutdown().unwrap();
        while received.len() < sent.len() {
            received.extend(arrived(&mut server, 50_000));
        }
        assert!(was_full && received == sent);
        assert_eq!(server.read(&mut [0; 10]).unwrap(), 0, "the peer has said that nothing follows");
    }
}
