//! Splits the input of a connection into length-prefixed frames.
//!
//! All connections of a reactor are read into one buffer, and complete frames are passed on without
//! a copy. A connection keeps only the bytes of an incomplete frame, or those left when the caller
//! pauses. A length that was only announced allocates nothing.

use std::io::{self, ErrorKind, Read};
use std::ops::ControlFlow;

/// Bytes of the length before a frame.
const LENGTH_BYTES: usize = 4;

/// Larger buffers are freed when they are empty.
const KEPT_CAPACITY: usize = 512;

/// Full buffers that are read of one connection in one turn.
const READS_PER_TURN: usize = 4;

/// The input of one connection. An idle one holds half a kilobyte at most.
#[derive(Debug, Default)]
pub struct ReadBuffer {
    kept: Vec<u8>,
    /// Bytes of `kept` that have been passed on. Only greater than 0 after a stop.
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
    /// A length that is negative or above the limit. The bytes behind it have no meaning.
    BadLength(i32),
    /// The callback has stopped. Further bytes are kept, and cause no event: call again later.
    Stopped,
}

/// The result of [`ReadBuffer::read_prefix`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Prefix {
    /// All bytes are there. The socket may have more, which cause no event.
    Ready,
    /// Some bytes are missing.
    WouldBlock,
    /// The peer has closed its side before that.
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
    /// Returns a buffer with bytes that another one has received. They are passed on first.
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

    /// Reads the socket and calls `each` for every complete frame, without its length. Frames
    /// behind an earlier stop come first. `Break` stops behind the current frame.
    ///
    /// `shared` is scratch memory of 64 KiB or more, and `max_frame` the limit for a frame.
    /// `peer_closed` must be true after an event with `is_read_closed`: a short read does not show
    /// the end of the stream, so reading continues then.
    pub fn read_frames(
        &mut self,
        stream: &mut impl Read,
        shared: &mut [u8],
        max_frame: usize,
        peer_closed: bool,
        mut each: impl FnMut(&[u8]) -> ControlFlow<()>,
    ) -> io::Result<ReadOutcome> {
        match self.take_kept(max_frame, &mut each) {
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

            match self.take_bytes(&shared[..count], max_frame, &mut each) {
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
    fn take_kept(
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
            // Only an incomplete frame is left, which is short compared with what was kept.
            let rest = self.kept[self.start..].to_vec();
            self.kept = rest;
            self.start = 0;
        }
        parsed
    }

    /// Passes on the frames in new bytes. The kept bytes are an incomplete frame, and `start` is 0.
    fn take_bytes(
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
            // Room for the next read of a long frame saves copying its beginning again.
            let frame_length = length_at(rest, max_frame).and_then(Result::ok).unwrap_or(0);
            self.kept
                .reserve_exact((LENGTH_BYTES + frame_length).clamp(rest.len(), 2 * rest.len()));
            self.kept.extend_from_slice(rest);
        }
        parsed
    }

    /// Moves the missing bytes of the length to the kept ones. Returns the rest.
    fn complete_length<'a>(&mut self, bytes: &'a [u8]) -> &'a [u8] {
        let missing = LENGTH_BYTES.saturating_sub(self.kept.len()).min(bytes.len());
        self.kept.extend_from_slice(&bytes[..missing]);
        &bytes[missing..]
    }

    /// Keeps more bytes. The memory doubles, but not beyond the length of the frame.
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

/// Returns the length at the beginning, or the number that is not allowed as one; `None` if it is
/// incomplete.
#[inline]
fn length_at(bytes: &[u8], max_frame: usize) -> Option<Result<usize, i32>> {
    let announced = i32::from_be_bytes(*bytes.first_chunk::<LENGTH_BYTES>()?);
    Some(usize::try_from(announced).ok().filter(|length| *length <= max_frame).ok_or(announced))
}

/// Reads; `None` if the socket would block.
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
