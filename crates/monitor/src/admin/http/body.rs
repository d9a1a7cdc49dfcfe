//! Streams the body of a request to the handler, whether it has a length or is chunked.

use super::slots::Priority;
use super::wire::HttpStream;
use super::{DRAINED_BYTES, MAX_HEADERS};
use std::io::{self, Read};
use std::time::{Duration, Instant};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Framing {
    /// This many bytes are left.
    Length(u64),
    /// The size of a chunk follows, behind the end of the previous chunk if `true`.
    ChunkSize { after_chunk: bool },
    /// This many bytes of a chunk are left.
    Chunk(u64),
    /// The body is complete.
    Done,
}

/// The body of a request, which is read from the connection on demand.
pub struct Body<'a, 'w> {
    pub(super) wire: &'a mut HttpStream<'w>,
    pub(super) framing: Framing,
    pub(super) expects_continue: bool,
    pub(super) deadline: Instant,
    /// Limit for one read; by default that of the connection.
    pub(super) read_timeout: Option<Duration>,
    /// That of the request, as long as the handler works on it.
    pub(super) priority: Option<Priority>,
}

impl Body<'_, '_> {
    /// Whether the request has no body.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.framing == Framing::Done
    }

    /// Extends the limit for the body, counted from now.
    pub fn extend_deadline(&mut self, time: Duration) {
        self.deadline = Instant::now() + time;
    }

    /// Lets a read end with [`io::ErrorKind::TimedOut`] when nothing has arrived for so long. It
    /// can be repeated.
    pub fn set_read_timeout(&mut self, read_timeout: Duration) {
        self.read_timeout = Some(read_timeout);
    }

    /// Reads the whole body.
    ///
    /// # Errors
    /// [`io::ErrorKind::FileTooLarge`] if it is longer than `most`, or those of the connection.
    pub fn read_all(&mut self, max_bytes: usize) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.take(max_bytes as u64 + 1).read_to_end(&mut bytes)?;
        if bytes.len() > max_bytes { Err(io::ErrorKind::FileTooLarge.into()) } else { Ok(bytes) }
    }

    /// Returns false if it is known that the rest of the body cannot be skipped.
    pub(super) fn may_be_drained(&self) -> bool {
        match self.framing {
            Framing::Done => true,
            Framing::Length(remaining) | Framing::Chunk(remaining)
                if remaining > DRAINED_BYTES as u64 =>
            {
                false
            }
            // A client that waits for `100 Continue` has not sent its body.
            _ => !self.expects_continue && Instant::now() < self.deadline,
        }
    }

    /// Discards the rest of the body. Returns false if it is too long, and the connection has to
    /// end.
    pub(super) fn drain(&mut self) -> bool {
        let drained = io::copy(&mut self.by_ref().take(DRAINED_BYTES as u64), &mut io::sink());
        drained.is_ok() && self.is_empty()
    }

    pub(super) fn read_line(&mut self) -> io::Result<Vec<u8>> {
        /// Reads a line: the size of a chunk or a trailing field.
        const MAX_LINE_BYTES: usize = 4096;
        loop {
            if let Some(end) = self.wire.buffer.windows(2).position(|pair| pair == b"\r\n") {
                let line = self.wire.buffer.drain(..end + 2).take(end).collect();
                return Ok(line);
            }
            if self.wire.buffer.len() > MAX_LINE_BYTES {
                return Err(io::ErrorKind::InvalidData.into());
            }
            self.fill()?;
        }
    }

    fn fill(&mut self) -> io::Result<()> {
        if Instant::now() >= self.deadline {
            return Err(io::Error::other("request timed out"));
        }
        let deadline = self
            .read_timeout
            .map_or(self.deadline, |read_timeout| self.deadline.min(Instant::now() + read_timeout));
        let has_more = self.wait_for_client(|wire| wire.fill(deadline))?;
        if has_more { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    }

    /// Lets the connection be replaced while the handler waits for the socket.
    fn wait_for_client<T>(
        &mut self,
        wait: impl FnOnce(&mut HttpStream<'_>) -> io::Result<T>,
    ) -> io::Result<T> {
        let slot = self.wire.slot;
        slot.end_work();
        let outcome = wait(self.wire);
        self.priority.map_or(Ok(()), |priority| slot.begin_work(priority)).and(outcome)
    }

    /// Continues with the next chunk, or ends the body.
    fn next_chunk(&mut self, after_chunk: bool) -> io::Result<()> {
        if after_chunk && !self.read_line()?.is_empty() {
            return Err(io::ErrorKind::InvalidData.into());
        }
        // Reading continues here after a timeout.
        self.framing = Framing::ChunkSize { after_chunk: false };
        let line = self.read_line()?;
        let digits = line.split(|byte| *byte == b';').next().unwrap_or_default();
        let size = std::str::from_utf8(digits)
            .ok()
            .map(str::trim)
            .filter(|text| text.bytes().all(|byte| byte.is_ascii_hexdigit()));
        let size = size
            .and_then(|text| u64::from_str_radix(text, 16).ok())
            .ok_or(io::ErrorKind::InvalidData)?;
        if size > 0 {
            self.framing = Framing::Chunk(size);
            return Ok(());
        }
        // Trailing fields are ignored.
        self.read_timeout = None;
        for _ in 0..MAX_HEADERS {
            if self.read_line()?.is_empty() {
                self.framing = Framing::Done;
                return Ok(());
            }
        }
        Err(io::ErrorKind::InvalidData.into())
    }
}

impl Read for Body<'_, '_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if std::mem::take(&mut self.expects_continue) {
            let deadline = self.deadline;
            self.wait_for_client(|wire| wire.send(b"HTTP/1.1 100 Continue\r\n\r\n", deadline))?;
        }
        loop {
            match self.framing {
                Framing::Done => return Ok(0),
                Framing::ChunkSize { after_chunk } => self.next_chunk(after_chunk)?,
                Framing::Length(remaining) | Framing::Chunk(remaining) => {
                    if out.is_empty() {
                        return Ok(0);
                    }
                    if self.wire.buffer.is_empty() {
                        self.fill()?;
                    }
                    let count = self
                        .wire
                        .buffer
                        .len()
                        .min(out.len())
                        .min(usize::try_from(remaining).unwrap_or(usize::MAX));
                    out[..count].copy_from_slice(&self.wire.buffer[..count]);
                    self.wire.buffer.drain(..count);
                    let remaining = remaining - count as u64;
                    self.framing = match self.framing {
                        Framing::Length(_) if remaining == 0 => Framing::Done,
                        Framing::Length(_) => Framing::Length(remaining),
                        _ if remaining == 0 => Framing::ChunkSize { after_chunk: true },
                        _ => Framing::Chunk(remaining),
                    };
                    return Ok(count);
                }
            }
        }
    }
}
