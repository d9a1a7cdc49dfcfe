//! Sends `isro` to another server while the client is connected to a read-only one.

use super::connect_outcome;
use crate::tls::TlsLayer;
use oxkeeper_net::Stream;
use std::io::{self, ErrorKind, Read, Write};

/// A second connection that asks whether a server is read-write.
pub(super) struct Probe {
    pub(super) stream: Stream,
    pub(super) is_up: bool,
    pub(super) tls: Option<Box<TlsLayer>>,
    pub(super) deadline_ms: u64,
    pub(super) is_sent: bool,
    pub(super) answer: Vec<u8>,
}

impl Probe {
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
                Ok(0) => return Some(self.answer == b"rw"),
                Ok(count) => {
                    match &mut self.tls {
                        None => self.answer.extend_from_slice(&buffer[..count.min(8)]),
                        Some(tls) => {
                            if tls.receive(&mut buffer[..count], &mut self.answer).is_err() {
                                return Some(false);
                            }
                        }
                    }
                    if self.answer.len() >= 2 {
                        return Some(self.answer == b"rw");
                    }
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => return None,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(_) => return Some(false),
            }
        }
    }

    /// Sends the question once that is possible.
    fn ask(&mut self) -> io::Result<()> {
        if let Some(tls) = &mut self.tls {
            tls.flush(&mut self.stream)?;
        }
        if self.is_sent || self.tls.as_ref().is_some_and(|tls| !tls.is_open()) {
            return Ok(());
        }
        let count = match &mut self.tls {
            None => self.stream.write(b"isro")?,
            Some(tls) => tls.write(&mut self.stream, b"isro")?,
        };
        self.is_sent = count == 4;
        if self.is_sent { Ok(()) } else { Err(ErrorKind::WriteZero.into()) }
    }
}
