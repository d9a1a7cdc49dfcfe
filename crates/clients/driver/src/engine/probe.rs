//! Sends `isro` to another server while the client is connected to a read-only one.

use super::connect_outcome;
use crate::tls::TlsLayer;
use oxkeeper_net::Stream;
use std::io::{self, ErrorKind, Read, Write};

const COMMAND: &[u8] = b"isro";
const READ_WRITE_ANSWER: &[u8] = b"rw";
/// At most this many bytes of each plaintext read are kept. Every valid answer is shorter.
const MAX_ANSWER_BYTES: usize = 8;

/// A second connection that asks whether a server is read-write.
pub(super) struct Probe {
    stream: Stream,
    /// Whether the TCP connection is established.
    is_up: bool,
    tls: Option<Box<TlsLayer>>,
    pub(super) deadline_ms: u64,
    is_sent: bool,
    answer: Vec<u8>,
}

impl Probe {
    pub(super) fn new(stream: Stream, tls: Option<Box<TlsLayer>>, deadline_ms: u64) -> Self {
        Self { stream, is_up: false, tls, deadline_ms, is_sent: false, answer: Vec::new() }
    }

    /// Continues without blocking. Returns whether the server is read-write, as soon as that is
    /// known.
    pub(super) fn step(&mut self, buffer: &mut [u8]) -> Option<bool> {
        if !self.is_up {
            match connect_outcome(&self.stream)? {
                Ok(()) => self.is_up = true,
                Err(_) => return Some(false),
            }
        }

        loop {
            if let Err(error) = self.ask() {
                return (error.kind() != ErrorKind::WouldBlock).then_some(false);
            }

            match self.stream.read(buffer) {
                // The server answers `rw`, `ro` or `null`, and closes the connection.
                Ok(0) => return Some(self.answer == READ_WRITE_ANSWER),
                Ok(count) => {
                    match &mut self.tls {
                        None => {
                            self.answer.extend_from_slice(&buffer[..count.min(MAX_ANSWER_BYTES)])
                        }
                        Some(tls) => {
                            if tls.receive(&mut buffer[..count], &mut self.answer).is_err() {
                                return Some(false);
                            }
                        }
                    }
                    if self.answer.len() >= READ_WRITE_ANSWER.len() {
                        return Some(self.answer == READ_WRITE_ANSWER);
                    }
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => return None,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(_) => return Some(false),
            }
        }
    }

    /// Sends the command once, as soon as the TLS handshake is complete.
    fn ask(&mut self) -> io::Result<()> {
        if let Some(tls) = &mut self.tls {
            tls.flush(&mut self.stream)?;
        }
        if self.is_sent || self.tls.as_ref().is_some_and(|tls| !tls.is_open()) {
            return Ok(());
        }

        let count = match &mut self.tls {
            None => self.stream.write(COMMAND)?,
            Some(tls) => tls.write(&mut self.stream, COMMAND)?,
        };
        self.is_sent = count == COMMAND.len();
        if self.is_sent { Ok(()) } else { Err(ErrorKind::WriteZero.into()) }
    }
}
