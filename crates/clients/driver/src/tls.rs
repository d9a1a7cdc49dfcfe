//! Client-side TLS: decrypts what the socket receives and encrypts what the client writes.

use oxkeeper_java_text::os_error_text;
use oxkeeper_net::{FlushOutcome, WriteBuffer};
use oxkeeper_tls::{Phase, Session, SessionError};
use std::io::{self, ErrorKind, Write};

/// Maximum plaintext that is encrypted in one step. More waits until the socket has taken it.
const CHUNK_BYTES: usize = 64 * 1024;

/// TLS of one connection. The socket stays with the caller.
pub(crate) struct TlsLayer {
    session: Session,
    /// Encrypted bytes that have not been written to the socket yet.
    unsent: WriteBuffer,
}

impl TlsLayer {
    /// Begins a handshake. Its first message is sent by [`Self::flush`].
    pub(crate) fn new(session: Session) -> Self {
        let mut layer = Self { session, unsent: WriteBuffer::default() };
        // Receiving no bytes makes the session produce its ClientHello. That cannot fail, because
        // there is no input to reject.
        let _ = layer.receive(&mut [], &mut Vec::new());
        layer
    }

    /// Returns whether data can be written.
    pub(crate) fn is_open(&self) -> bool {
        matches!(self.session.phase(), Phase::Open | Phase::Ended)
    }

    /// Returns whether the peer has said that it sends no more.
    pub(crate) fn has_ended(&self) -> bool {
        self.session.phase() == Phase::Ended
    }

    /// Decrypts bytes from the socket in place, and appends their plaintext to `plain`.
    ///
    /// # Errors
    /// We have rejected the server, or the server has rejected us. Call [`Self::flush`] afterwards
    /// to send any alert.
    pub(crate) fn receive(&mut self, received: &mut [u8], plain: &mut Vec<u8>) -> io::Result<()> {
        self.session.receive(received, plain, self.unsent.tail()).map(drop).map_err(failure)
    }

    /// Encrypts and writes the start of `data`, and returns the number of bytes consumed. Their
    /// records may still be buffered until [`Self::flush`].
    ///
    /// # Errors
    /// [`ErrorKind::WouldBlock`] if earlier records are still buffered. No data is consumed then.
    pub(crate) fn write(&mut self, socket: &mut impl Write, data: &[u8]) -> io::Result<usize> {
        self.flush(socket)?;
        let chunk = &data[..data.len().min(CHUNK_BYTES)];
        self.session.send(chunk, self.unsent.tail()).map_err(failure)?;
        match self.flush(socket) {
            Err(error) if error.kind() != ErrorKind::WouldBlock => Err(error),
            _ => Ok(chunk.len()),
        }
    }

    /// Sends `close_notify`, if the socket takes it without blocking.
    pub(crate) fn close(&mut self, socket: &mut impl Write) {
        self.session.close(self.unsent.tail());
        let _ = self.flush(socket);
    }

    /// Writes the buffered records to the socket.
    ///
    /// # Errors
    /// [`ErrorKind::WouldBlock`] if the socket has not taken all of them.
    pub(crate) fn flush(&mut self, socket: &mut impl Write) -> io::Result<()> {
        match self.unsent.flush(socket)? {
            FlushOutcome::Done => Ok(()),
            FlushOutcome::WouldBlock => Err(ErrorKind::WouldBlock.into()),
        }
    }
}

/// Wraps an error so that [`is_tls_error`] recognises it.
fn failure(error: SessionError) -> io::Error {
    io::Error::other(error)
}

/// Returns whether TLS itself has failed, and not its socket.
pub(crate) fn is_tls_error(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|inner| inner.is::<SessionError>())
}

/// Returns the reason for the log, with a remedy where only the server's log has the cause.
pub(crate) fn reason(error: &io::Error) -> String {
    let text = error.to_string();
    match text.strip_prefix("received fatal alert: ") {
        Some(alert) if alert.contains("Certificate") || alert == "UnknownCA" => format!(
            "the server rejected the client certificate with TLS alert {alert}; set \
             zookeeper.ssl.keyStore.location to a certificate that the server trusts"
        ),
        Some(alert) => format!(
            "the server aborted the TLS handshake with alert {alert}; see the server log for the \
             reason"
        ),
        None => os_error_text(&text),
    }
}
