//! Splits the input of a connection into length-prefixed frames.
//!
//! All connections of a reactor are read into one buffer, and complete frames are passed on without
//! a copy. A connection keeps only the bytes of an incomplete frame, or those left when the caller
//! pauses. A length that was only announced allocates nothing.
//!
//! To *pass on* a frame is to give it to the caller's callback. A *turn* is one iteration of the
//! reactor's event loop. Polling is edge-triggered: bytes that are already in the socket cause no
//! further event.

use std::io::{self, ErrorKind, Read};
use std::ops::ControlFlow;

/// The size of the big-endian length field in front of each frame.
const LENGTH_BYTES: usize = 4;

/// A buffer with more than this capacity is freed when it becomes empty.
const KEPT_CAPACITY: usize = 512;

/// The most reads from one connection in one turn.
const READS_PER_TURN: usize = 4;

/// The buffered input of one connection. An idle connection holds at most 512 bytes.
#[derive(Debug, Default)]
pub struct ReadBuffer {
    /// Received bytes: an incomplete frame, or all that followed the frame at which the callback
    /// stopped.
    kept: Vec<u8>,
    /// The number of bytes at the beginning of `kept` that have been passed on. It is greater than
    /// 0 only after the callback has stopped.
    start: usize,
}

/// Why [`ReadBuffer::read_frames`] has returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadOutcome {
    /// The socket is empty. The next bytes cause an event.
    WouldBlock,
    /// There may be more bytes, which cause no event: call again in the next turn.
    More,
    /// The peer has closed its side. An incomplete frame is lost.
    Closed,
    /// A frame's length field is negative or above the limit. The rest of the stream cannot be
    /// split into frames.
    BadLength(i32),
    /// The callback has returned `Break`. The remaining bytes are buffered and cause no event, so
    /// the caller must call again later.
    Stopped,
}

/// The result of [`ReadBuffer::read_prefix`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Prefix {
    /// The whole prefix has arrived. The socket may hold more bytes, which cause no new event.
    Ready,
    /// The prefix is incomplete, and the socket is empty.
    WouldBlock,
    /// The peer has closed its side before the prefix was complete.
    Closed,
}

/// Why splitting bytes into frames has stopped.
enum Parsed {
    /// All input has been passed on or kept.
    All,
    Stopped,
    BadLength(i32),
}

impl ReadBuffer {
    /// Creates a buffer that starts with bytes which were already read from the socket, for example
    /// before a reload. These bytes are passed on first.
    pub fn with(received: Vec<u8>) -> Self {
        Self { kept: received, start: 0 }
    }

    /// Returns the memory that this connection holds.
    pub fn held_bytes(&self) -> usize {
        self.kept.capacity()
    }

    /// Whether all bytes have been passed on.
    pub fn is_empty(&self) -> bool {
        self.kept.len() == self.start
    }

    /// Reads exactly the first bytes of a connection, before any frame, so that the caller can
    /// inspect them with [`Self::prefix`]. Unless they are discarded, they count as the beginning
    /// of the first frame.
    pub fn read_prefix(&mut self, stream: &mut impl Read, wanted: usize) -> io::Result<Prefix> {
        assert_eq!(self.start, 0, "a prefix is read before any frame");

        let mut small = [0; 16];
        while self.kept.len() < wanted {
            let max = small.len().min(wanted - self.kept.len());
            match read_some(stream, &mut small[..max])? {
                None => return Ok(Prefix::WouldBlock),
                Some(0) => return Ok(Prefix::Closed),
                Some(count) => self.kept.extend_from_slice(&small[..count]),
            }
        }
        Ok(Prefix::Ready)
    }

    /// Returns the bytes that have not been passed on.
    pub fn prefix(&self) -> &[u8] {
        &self.kept[self.start..]
    }

    /// Drops the bytes of [`Self::prefix`].
    pub fn discard_prefix(&mut self) {
        self.kept.clear();
        self.start = 0;
    }

    /// Reads the socket and calls `each` for every complete frame, without its length. If `each`
    /// returns `Break`, reading stops after that frame, and the next call begins with the buffered
    /// frames that follow it.
    ///
    /// `shared` is scratch memory of 64 KiB or more, and `max_frame` the limit for a frame.
    /// `peer_closed` must be true after an event with `is_read_closed`: no further event will come
    /// then, so reading must continue after a short read until it reaches end of file.
    pub fn read_frames(
        &mut self,
        stream: &mut impl Read,
        shared: &mut [u8],
        max_frame: usize,
        peer_closed: bool,
        mut each: impl FnMut(&[u8]) -> ControlFlow<()>,
    ) -> io::Result<ReadOutcome> {
        match self.pass_on_kept_frames(max_frame, &mut each) {
            Parsed::All => {}
            Parsed::Stopped => return Ok(ReadOutcome::Stopped),
            Parsed::BadLength(length) => return Ok(ReadOutcome::BadLength(length)),
        }

        for _ in 0..READS_PER_TURN {
            let count = match read_some(stream, shared)? {
                None => return Ok(ReadOutcome::WouldBlock),
                Some(0) => return Ok(ReadOutcome::Closed),
                Some(count) => count,
            };

            match self.pass_on_new_frames(&shared[..count], max_frame, &mut each) {
                Parsed::All => {}
                Parsed::Stopped => return Ok(ReadOutcome::Stopped),
                Parsed::BadLength(length) => return Ok(ReadOutcome::BadLength(length)),
            }

            // A short read has emptied the socket, so epoll(7) allows to omit the read that would
            // confirm it.
            if count < shared.len() && !peer_closed {
                return Ok(ReadOutcome::WouldBlock);
            }
        }
        Ok(ReadOutcome::More)
    }

    /// Passes on the complete frames among the kept bytes.
    fn pass_on_kept_frames(
        &mut self,
        max_frame: usize,
        each: &mut impl FnMut(&[u8]) -> ControlFlow<()>,
    ) -> Parsed {
        if self.kept.is_empty() {
            return Parsed::All;
        }

        let (used, parsed) = split(&self.kept[self.start..], max_frame, each);
        self.start += used;
        if self.start == self.kept.len() {
            self.start = 0;
            self.clear_or_free();
        } else if matches!(parsed, Parsed::All) && self.start > 0 {
            // Only an incomplete frame is left. Copy it to a new buffer, which frees the memory of
            // the frames before it.
            let rest = self.kept[self.start..].to_vec();
            self.kept = rest;
            self.start = 0;
        }
        parsed
    }

    /// Passes on the complete frames in newly read bytes, and keeps the rest. On entry, `kept` is
    /// empty or holds one incomplete frame, and `start` is 0.
    fn pass_on_new_frames(
        &mut self,
        mut bytes: &[u8],
        max_frame: usize,
        each: &mut impl FnMut(&[u8]) -> ControlFlow<()>,
    ) -> Parsed {
        if !self.kept.is_empty() {
            bytes = self.complete_length(bytes);
            let length = match length_at(&self.kept, max_frame) {
                None => return Parsed::All,
                Some(Err(length)) => return Parsed::BadLength(length),
                Some(Ok(length)) => length,
            };

            let (more, rest) =
                bytes.split_at(bytes.len().min(LENGTH_BYTES + length - self.kept.len()));
            self.keep(more, LENGTH_BYTES + length);
            if self.kept.len() < LENGTH_BYTES + length {
                return Parsed::All;
            }

            let flow = each(&self.kept[LENGTH_BYTES..]);
            self.clear_or_free();
            bytes = rest;
            if flow.is_break() {
                self.kept.extend_from_slice(bytes);
                return Parsed::Stopped;
            }
        }

        let (used, parsed) = split(bytes, max_frame, each);
        let rest = &bytes[used..];
        if !rest.is_empty() && !matches!(parsed, Parsed::BadLength(_)) {
            // Reserve room for the rest of the frame, so that the next read need not reallocate.
            // Reserve at most twice the received bytes, so that a peer cannot allocate memory by
            // only announcing a length.
            let frame_length = length_at(rest, max_frame).and_then(Result::ok).unwrap_or(0);
            self.kept
                .reserve_exact((LENGTH_BYTES + frame_length).clamp(rest.len(), 2 * rest.len()));
            self.kept.extend_from_slice(rest);
        }
        parsed
    }

    /// If `kept` ends within a length field, completes the field from `bytes`. Returns the unused
    /// part of `bytes`.
    fn complete_length<'a>(&mut self, bytes: &'a [u8]) -> &'a [u8] {
        let missing = LENGTH_BYTES.saturating_sub(self.kept.len()).min(bytes.len());
        self.kept.extend_from_slice(&bytes[..missing]);
        &bytes[missing..]
    }

    /// Appends `more` to `kept`. The capacity grows by doubling, but not beyond `frame_bytes`, the
    /// length of the frame with its length field.
    fn keep(&mut self, more: &[u8], frame_bytes: usize) {
        let needed = self.kept.len() + more.len();
        if needed > self.kept.capacity() {
            let capacity = needed.max((self.kept.capacity() * 2).min(frame_bytes));
            self.kept.reserve_exact(capacity - self.kept.len());
        }
        self.kept.extend_from_slice(more);
    }

    fn clear_or_free(&mut self) {
        self.kept.clear();
        if self.kept.capacity() > KEPT_CAPACITY {
            self.kept = Vec::new();
        }
    }
}

/// Calls `each` for the complete frames. Returns their length in bytes, and why it has stopped.
fn split(
    bytes: &[u8],
    max_frame: usize,
    each: &mut impl FnMut(&[u8]) -> ControlFlow<()>,
) -> (usize, Parsed) {
    let mut used = 0;
    loop {
        let rest = &bytes[used..];
        let length = match length_at(rest, max_frame) {
            None => return (used, Parsed::All),
            Some(Err(length)) => return (used, Parsed::BadLength(length)),
            Some(Ok(length)) => length,
        };

        let Some(frame) = rest.get(LENGTH_BYTES..LENGTH_BYTES + length) else {
            return (used, Parsed::All);
        };
        used += LENGTH_BYTES + length;
        if each(frame).is_break() {
            return (used, Parsed::Stopped);
        }
    }
}

/// Decodes the length field at the beginning of `bytes`. Returns `None` if the field is incomplete,
/// and its value as an error if that is negative or above `max_frame`.
#[inline]
fn length_at(bytes: &[u8], max_frame: usize) -> Option<Result<usize, i32>> {
    let announced = i32::from_be_bytes(*bytes.first_chunk::<LENGTH_BYTES>()?);
    Some(usize::try_from(announced).ok().filter(|length| *length <= max_frame).ok_or(announced))
}

/// Reads once, and retries after an interruption. Returns `None` if the socket would block.
fn read_some(stream: &mut impl Read, into: &mut [u8]) -> io::Result<Option<usize>> {
    loop {
        match stream.read(into) {
            Ok(count) => return Ok(Some(count)),
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(None),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}
