//! One HTTP/1.1 connection: socket I/O with deadlines and optional TLS, and the loop over its
//! requests.

use super::body::Body;
use super::head::{Head, HeadError, read_head};
use super::pause::{self, RequestGuard};
use super::response::{ResponseMode, write_response};
use super::slots::{Priority, Slot};
use super::{BODY_TIMEOUT, CHUNK_BYTES, Connection, Content, HEAD_TIMEOUT, Handler, Response};
use oxkeeper_base::unpoisoned;
use oxkeeper_tls::{Certificate, Phase, Session};
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::{Duration, Instant};

const READ_BYTES: usize = 16 << 10;
/// Before a connection is closed, its input is discarded for this long, and for this many reads.
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);
const MAX_LINGER_READS: usize = 64;
/// How often an idle TLS connection checks whether its client's certificate was revoked.
const TRUST_CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// The socket of a connection, with its TLS session and its input buffer.
pub(super) struct HttpStream<'a> {
    pub(super) stream: &'a TcpStream,
    /// Plaintext that has been received but not consumed yet.
    pub(super) buffer: Vec<u8>,
    /// The longest time that one read or write may block.
    pub(super) idle_time: Duration,
    /// `None` on a plaintext connection.
    pub(super) tls: Option<Session>,
    pub(super) handler: &'a dyn Handler,
    pub(super) slot: &'a Slot,
}

impl HttpStream<'_> {
    /// Returns the timeout for the next read or write, or an error if the deadline has passed.
    fn timeout_until(&self, deadline: Instant) -> io::Result<Duration> {
        let timeout = deadline.saturating_duration_since(Instant::now()).min(self.idle_time);
        if timeout.is_zero() { Err(io::ErrorKind::TimedOut.into()) } else { Ok(timeout) }
    }

    /// Appends more bytes to the buffer. Returns false at the end of the stream.
    pub(super) fn fill(&mut self, deadline: Instant) -> io::Result<bool> {
        let mut chunk = [0; READ_BYTES];
        loop {
            self.wait_while_trusted(deadline)?;
            self.stream.set_read_timeout(Some(self.timeout_until(deadline)?))?;
            match self.stream.read(&mut chunk).inspect(|count| self.slot.record_transfer(*count)) {
                Ok(0) => return Ok(false),
                Ok(count) if self.tls.is_some() => {
                    // Handshake messages and partial records yield no plaintext.
                    let before = self.buffer.len();
                    let phase = self.decrypt(&mut chunk[..count], deadline)?;
                    if self.buffer.len() > before || phase == Phase::Ended {
                        return Ok(self.buffer.len() > before);
                    }
                }
                Ok(count) => {
                    self.buffer.extend_from_slice(&chunk[..count]);
                    return Ok(true);
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    return Err(io::ErrorKind::TimedOut.into());
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// On a TLS connection, waits until the socket is readable.
    ///
    /// # Errors
    /// The client stays idle, or its certificate is revoked meanwhile.
    fn wait_while_trusted(&mut self, deadline: Instant) -> io::Result<()> {
        let deadline = Instant::now() + self.timeout_until(deadline)?;
        while let Some(session) = &mut self.tls {
            session.check_trust().map_err(io::Error::other)?;

            let timeout = self.timeout_until(deadline)?.min(TRUST_CHECK_INTERVAL);
            self.stream.set_read_timeout(Some(timeout))?;
            match self.stream.peek(&mut [0]).map_err(|error| (error.kind(), error)) {
                Ok(_) => break,
                Err((io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted, _)) => {}
                Err((_, error)) => return Err(error),
            }
        }
        Ok(())
    }

    /// Decrypts received bytes into the buffer, and answers what belongs to the handshake.
    fn decrypt(&mut self, received: &mut [u8], deadline: Instant) -> io::Result<Phase> {
        let Some(session) = &mut self.tls else { return Ok(Phase::Plain) };
        let mut unsent = Vec::new();
        let outcome = session.receive(received, &mut self.buffer, &mut unsent);
        if let Ok(Phase::Plain) = outcome {
            self.handler.on_plaintext_connection();
            self.tls = None;
        }

        // The TLS output is sent even if `receive` has failed: it then holds the alert that tells
        // the client the reason.
        self.write(&unsent, deadline)?;
        outcome.map_err(io::Error::other)
    }

    /// Returns the client's certificate.
    pub(super) fn certificate(&self) -> Option<Certificate> {
        self.tls.as_ref().and_then(Session::peer)
    }

    /// Sends plaintext, which is encrypted first on a TLS connection.
    pub(super) fn send(&mut self, bytes: &[u8], deadline: Instant) -> io::Result<()> {
        for chunk in bytes.chunks(CHUNK_BYTES) {
            match &mut self.tls {
                None => self.write(chunk, deadline)?,
                Some(session) => {
                    let mut encrypted = Vec::with_capacity(chunk.len() + 1024);
                    session.send(chunk, &mut encrypted).map_err(io::Error::other)?;
                    self.write(&encrypted, deadline)?;
                }
            }
        }
        Ok(())
    }

    /// Writes bytes to the socket as they are, without encrypting them.
    pub(super) fn write(&self, bytes: &[u8], deadline: Instant) -> io::Result<()> {
        let mut stream = self.stream;
        for chunk in bytes.chunks(CHUNK_BYTES) {
            let mut remaining = chunk;
            while !remaining.is_empty() {
                self.stream.set_write_timeout(Some(self.timeout_until(deadline)?))?;
                match stream.write(remaining).inspect(|count| self.slot.record_transfer(*count)) {
                    Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                    Ok(count) => remaining = &remaining[count..],
                    Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(())
    }
}

/// Answers requests until one side closes the connection.
pub(super) fn serve_requests(
    wire: &mut HttpStream<'_>,
    connection: &Connection,
    max_requests: usize,
) -> io::Result<()> {
    wire.stream.set_nodelay(true)?;
    let mut in_progress = unpoisoned(connection.first_request.lock()).take();

    for remaining in (0..max_requests).rev() {
        connection.slot.begin_request();
        if !wait_for_request(wire)? {
            return Ok(());
        }
        in_progress.get_or_insert_with(RequestGuard::begin);

        // `max_requests` is 1 if the accepting thread serves this connection itself. No other
        // connection is accepted meanwhile, so the short idle timeout also limits the head.
        let head_timeout = if max_requests == 1 { wire.idle_time } else { HEAD_TIMEOUT };
        let head = match read_head(wire, connection.peer, Instant::now() + head_timeout) {
            Ok(head) => head,
            Err(HeadError::Broken(error)) => return Err(error),
            Err(HeadError::Refused(status)) => return refuse(wire, status),
        };

        let (response, mut body) = run_handler(wire, &head)?;

        let ends_by_closing =
            matches!(response.content, Content::Stream(_)) && !head.accepts_chunks;
        // The response is sent before the unread rest of the request body is discarded. Its
        // `Connection` header therefore depends on whether discarding is expected to succeed.
        let keep_alive = head.keep_alive
            && !ends_by_closing
            && remaining > 0
            && body.may_be_drained()
            && !pause::is_active();
        let mode = ResponseMode {
            omits_body: head.request.method == "HEAD",
            keep_alive,
            accepts_chunks: head.accepts_chunks,
        };
        write_response(body.wire, response, mode)?;
        in_progress = None;

        if !keep_alive || !body.drain() {
            return close_gracefully(wire);
        }
    }
    Ok(())
}

/// Waits for the first byte of a request. Returns false if the client closes or stays idle.
fn wait_for_request(wire: &mut HttpStream<'_>) -> io::Result<bool> {
    if !wire.buffer.is_empty() {
        return Ok(true);
    }

    match wire.fill(Instant::now() + wire.idle_time) {
        Err(error) if error.kind() == io::ErrorKind::TimedOut => Ok(false),
        outcome => outcome,
    }
}

/// Waits for a handler slot and runs the handler. Returns its response and the unread body.
fn run_handler<'a, 'w>(
    wire: &'a mut HttpStream<'w>,
    head: &Head,
) -> io::Result<(Response, Body<'a, 'w>)> {
    let HttpStream { slot, handler, .. } = *wire;
    let priority = Priority::for_path(&head.request.path);
    slot.begin_work(priority)?;

    let mut body = Body {
        wire,
        framing: head.framing,
        expects_continue: head.expects_continue,
        deadline: Instant::now() + BODY_TIMEOUT,
        read_timeout: None,
        priority: Some(priority),
    };
    let response = handler.handle(&head.request, &mut body);

    body.priority = None;
    slot.end_work();
    Ok((response, body))
}

/// Answers an invalid request, and closes the connection.
fn refuse(wire: &mut HttpStream<'_>, status: u16) -> io::Result<()> {
    let mode = ResponseMode { omits_body: false, keep_alive: false, accepts_chunks: false };
    write_response(wire, Response::error_page(status, "Invalid request."), mode)?;
    close_gracefully(wire)
}

/// Closes the connection after the peer has had time to read the response. Unread input would cause
/// a TCP reset, which discards the response.
fn close_gracefully(wire: &mut HttpStream<'_>) -> io::Result<()> {
    if let Some(session) = &mut wire.tls {
        let mut close_notify = Vec::new();
        session.close(&mut close_notify);
        wire.write(&close_notify, Instant::now() + wire.idle_time)?;
    }
    wire.stream.shutdown(Shutdown::Write)?;

    let deadline = Instant::now() + LINGER_TIMEOUT;
    for _ in 0..MAX_LINGER_READS {
        wire.buffer.clear();
        if !wire.fill(deadline)? {
            break;
        }
    }
    Ok(())
}
