//! Streams the body of a request to the handler, whether it has a length or is chunked.

use super::slots::Priority;
use super::wire::HttpStream;
use super::{DRAINED_BYTES, MAX_HEADERS};
use std::io::{self, Read};
use std::time::{Duration, Instant};

/// What comes next in the body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Framing {
    /// This many bytes are left.
    Length(u64),
    /// The size of a chunk. With `after_chunk`, the CRLF of the previous chunk precedes it.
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
    /// The client has sent `Expect: 100-continue`, and still waits for that interim response.
    pub(super) expects_continue: bool,
    pub(super) deadline: Instant,
    /// Timeout for one read. With `None`, only the connection's idle timeout and `deadline` apply.
    pub(super) read_timeout: Option<Duration>,
    /// The request's priority; `None` once the handler has returned.
    pub(super) priority: Option<Priority>,
}

impl Body<'_, '_> {
    /// Whether the request has no body.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.framing == Framing::Done
    }

    /// Sets the deadline for receiving the body to `time` from now.
    pub fn extend_deadline(&mut self, time: Duration) {
        self.deadline = Instant::now() + time;
    }

    /// Makes a read fail with [`io::ErrorKind::TimedOut`] when nothing has arrived for this long.
    /// Such a read can be repeated.
    pub fn set_read_timeout(&mut self, read_timeout: Duration) {
        self.read_timeout = Some(read_timeout);
    }

    /// Reads the whole body.
    ///
    /// # Errors
    /// [`io::ErrorKind::FileTooLarge`] if the body exceeds `max_bytes`, or any error from reading
    /// the connection.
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

    /// Discards the rest of the body. Returns false if that fails or the rest is too long, so that
    /// the connection must be closed.
    pub(super) fn drain(&mut self) -> bool {
        let drained = io::copy(&mut self.by_ref().take(DRAINED_BYTES as u64), &mut io::sink());
        drained.is_ok() && self.is_empty()
    }

    /// Reads a line: the size of a chunk or a trailing field.
    fn read_line(&mut self) -> io::Result<Vec<u8>> {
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

    /// Runs `wait`, which blocks on the socket. The connection gives up its handler slot meanwhile,
    /// and can be evicted. If the handler is still running, a slot is acquired again afterwards.
    fn wait_for_client<T>(
        &mut self,
        wait: impl FnOnce(&mut HttpStream<'_>) -> io::Result<T>,
    ) -> io::Result<T> {
        let slot = self.wire.slot;
        slot.end_work();
        let outcome = wait(self.wire);
        if let Some(priority) = self.priority {
            slot.begin_work(priority)?;
        }
        outcome
    }

    /// Continues with the next chunk, or ends the body.
    fn next_chunk(&mut self, after_chunk: bool) -> io::Result<()> {
        if after_chunk && !self.read_line()?.is_empty() {
            return Err(io::ErrorKind::InvalidData.into());
        }

        // The CRLF has been consumed. If the next read times out and the handler retries, the retry
        // must not expect the CRLF again.
        self.framing = Framing::ChunkSize { after_chunk: false };
        let size = parse_chunk_size(&self.read_line()?).ok_or(io::ErrorKind::InvalidData)?;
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

    /// Reads at most `remaining` bytes, which are the rest of the body or of its current chunk.
    fn read_data(&mut self, out: &mut [u8], remaining: u64) -> io::Result<usize> {
        if out.is_empty() {
            return Ok(0);
        }
        if self.wire.buffer.is_empty() {
            self.fill()?;
        }

        let wanted = out.len().min(usize::try_from(remaining).unwrap_or(usize::MAX));
        let count = self.wire.buffer.len().min(wanted);
        out[..count].copy_from_slice(&self.wire.buffer[..count]);
        self.wire.buffer.drain(..count);

        let remaining = remaining - count as u64;
        self.framing = match self.framing {
            Framing::Length(_) if remaining == 0 => Framing::Done,
            Framing::Length(_) => Framing::Length(remaining),
            _ if remaining == 0 => Framing::ChunkSize { after_chunk: true },
            _ => Framing::Chunk(remaining),
        };
        Ok(count)
    }
}

/// Parses the line that begins a chunk, and ignores its extensions.
fn parse_chunk_size(line: &[u8]) -> Option<u64> {
    let digits = line.split(|byte| *byte == b';').next()?;
    let digits = std::str::from_utf8(digits).ok()?.trim();

    // `from_str_radix` would also accept a plus sign.
    if !digits.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    u64::from_str_radix(digits, 16).ok()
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
                    return self.read_data(out, remaining);
                }
            }
        }
    }
}
