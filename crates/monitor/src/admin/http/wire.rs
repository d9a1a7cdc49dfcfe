//! One HTTP/1.1 connection: socket I/O with deadlines and optional TLS, and the loop over its
//! requests.

use super::body::Body;
use super::head::{HeadError, read_head};
use super::pause::{self, RequestGuard};
use super::response::write_response;
use super::slots::{Priority, Slot};
use super::{BODY_TIMEOUT, CHUNK_BYTES, Connection, Content, HEAD_TIMEOUT, Handler, Response};
use oxkeeper_base::unpoisoned;
use oxkeeper_tls::{Certificate, Phase, Session};
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::{Duration, Instant};

/// A socket with the bytes that have been read and not used yet.
pub(super) struct HttpStream<'a> {
    pub(super) stream: &'a TcpStream,
    pub(super) buffer: Vec<u8>,
    pub(super) idle_time: Duration,
    /// `None` on a plain connection.
    pub(super) tls: Option<Session>,
    pub(super) handler: &'a dyn Handler,
    pub(super) slot: &'a Slot,
}

impl HttpStream<'_> {
    /// Reads more. Returns false at the end of the stream.
    pub(super) fn fill(&mut self, deadline: Instant) -> io::Result<bool> {
        let mut chunk = [0; 16 << 10];
        loop {
            let remaining = deadline.saturating_duration_since(Instant::now()).min(self.idle_time);
            if remaining.is_zero() {
                return Err(io::ErrorKind::TimedOut.into());
            }
            self.stream.set_read_timeout(Some(remaining))?;
            match self.stream.read(&mut chunk).inspect(|count| self.slot.record_transfer(*count)) {
                Ok(0) => return Ok(false),
                Ok(count) if self.tls.is_some() => {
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

    /// Decrypts received bytes into the buffer, and answers what belongs to the handshake.
    fn decrypt(&mut self, received: &mut [u8], deadline: Instant) -> io::Result<Phase> {
        let Some(session) = &mut self.tls else { return Ok(Phase::Plain) };
        let mut unsent = Vec::new();
        let outcome = session.receive(received, &mut self.buffer, &mut unsent);
        if let Ok(Phase::Plain) = outcome {
            self.handler.on_plaintext_connection();
            self.tls = None;
        }
        // After an error this is the alert that tells the client why.
        self.write(&unsent, deadline)?;
        outcome.map_err(io::Error::other)
    }

    /// Returns the client's certificate.
    pub(super) fn certificate(&self) -> Option<Certificate> {
        self.tls.as_ref().and_then(Session::peer)
    }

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

    pub(super) fn write(&self, bytes: &[u8], deadline: Instant) -> io::Result<()> {
        let mut stream = self.stream;
        for chunk in bytes.chunks(CHUNK_BYTES) {
            let mut remaining = chunk;
            while !remaining.is_empty() {
                let time = deadline.saturating_duration_since(Instant::now()).min(self.idle_time);
                if time.is_zero() {
                    return Err(io::ErrorKind::TimedOut.into());
                }
                self.stream.set_write_timeout(Some(time))?;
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
    let Connection { peer, slot, handler, .. } = connection;
    wire.stream.set_nodelay(true)?;
    let mut busy = unpoisoned(connection.first_request.lock()).take();
    for remaining in (0..max_requests).rev() {
        slot.begin_request();
        if wire.buffer.is_empty() {
            match wire.fill(Instant::now() + wire.idle_time) {
                Ok(true) => {}
                Ok(false) => return Ok(()),
                Err(error) if error.kind() == io::ErrorKind::TimedOut => return Ok(()),
                Err(error) => return Err(error),
            }
        }
        busy.get_or_insert_with(RequestGuard::begin);
        let head_time = if max_requests == 1 { wire.idle_time } else { HEAD_TIMEOUT };
        let head = match read_head(wire, *peer, Instant::now() + head_time) {
            Ok(head) => head,
            Err(HeadError::Broken(error)) => return Err(error),
            Err(HeadError::Refused(status)) => {
                write_response(
                    wire,
                    Response::error_page(status, "Invalid request."),
                    false,
                    false,
                    false,
                )?;
                return close_gracefully(wire);
            }
        };
        let priority = Priority::for_path(&head.request.path);
        slot.begin_work(priority)?;
        let is_head = head.request.method == "HEAD";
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
        let ends_by_closing =
            matches!(response.content, Content::Stream(_)) && !head.accepts_chunks;
        // The answer does not wait for a body that the handler has not needed.
        let keep_alive = head.keep_alive
            && !ends_by_closing
            && remaining > 0
            && body.may_be_drained()
            && !pause::is_active();
        write_response(body.wire, response, is_head, keep_alive, head.accepts_chunks)?;
        busy = None;
        if !keep_alive || !body.drain() {
            return close_gracefully(wire);
        }
    }
    Ok(())
}

/// Closes the connection after the peer has had time to read the answer. Unread input would cause a
/// reset, which destroys it.
fn close_gracefully(wire: &mut HttpStream<'_>) -> io::Result<()> {
    if let Some(session) = &mut wire.tls {
        let mut close_notify = Vec::new();
        session.close(&mut close_notify);
        wire.write(&close_notify, Instant::now() + wire.idle_time)?;
    }
    wire.stream.shutdown(Shutdown::Write)?;
    let deadline = Instant::now() + Duration::from_secs(1);
    for _ in 0..64 {
        wire.buffer.clear();
        if !wire.fill(deadline)? {
            break;
        }
    }
    Ok(())
}
