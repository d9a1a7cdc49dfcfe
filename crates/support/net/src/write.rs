//! Buffers the output of a connection: encoded bytes that have not been written to the socket yet.

use std::io::{self, ErrorKind, Write};

/// By default, a buffer with more than this capacity is freed when it becomes empty.
const KEPT_CAPACITY: usize = 4096;

/// When a flush blocks, the sent bytes are removed from the buffer only if there are at least this
/// many and they make up at least half of it, because removing them moves all unsent bytes.
const MIN_COMPACT_BYTES: usize = 64 * 1024;

/// The output of one connection. The buffer has no limit of its own, so the caller must check
/// [`Self::pending_bytes`].
#[derive(Debug, Default)]
pub struct WriteBuffer {
    bytes: Vec<u8>,
    /// The number of bytes at the beginning of `bytes` that have been sent.
    sent: usize,
    /// The capacity that an empty buffer may keep, if that is more than [`KEPT_CAPACITY`].
    kept_capacity: usize,
}

/// The result of [`WriteBuffer::flush`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlushOutcome {
    /// All bytes were sent.
    Done,
    /// Some bytes are unsent. Flush again after the next writable event.
    WouldBlock,
}

impl WriteBuffer {
    /// Returns a buffer that reuses an allocation of up to this many bytes after a flush.
    pub fn with_kept_capacity(kept_capacity: usize) -> Self {
        Self { kept_capacity, ..Self::default() }
    }

    /// Returns the underlying vector. The caller may only append to it.
    #[inline]
    pub fn tail(&mut self) -> &mut Vec<u8> {
        &mut self.bytes
    }

    /// Appends a frame: a four-byte length, followed by the bytes that `encode` appends.
    #[inline]
    pub fn frame<T>(&mut self, encode: impl FnOnce(&mut Vec<u8>) -> T) -> T {
        let at = self.bytes.len();
        self.bytes.extend_from_slice(&[0; 4]);
        let result = encode(&mut self.bytes);
        let length =
            i32::try_from(self.bytes.len() - at - 4).expect("a frame is shorter than 2 GiB");
        self.bytes[at..at + 4].copy_from_slice(&length.to_be_bytes());
        result
    }

    /// Returns the number of unsent bytes.
    #[inline]
    pub fn pending_bytes(&self) -> usize {
        self.bytes.len() - self.sent
    }

    /// Returns the memory that the buffer holds.
    pub fn held_bytes(&self) -> usize {
        self.bytes.capacity()
    }

    /// Sends all bytes, with one call if the socket takes them.
    ///
    /// # Errors
    /// The connection is broken.
    pub fn flush(&mut self, stream: &mut impl Write) -> io::Result<FlushOutcome> {
        while self.sent < self.bytes.len() {
            match stream.write(&self.bytes[self.sent..]) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(count) => self.sent += count,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    if self.sent >= MIN_COMPACT_BYTES && self.sent * 2 >= self.bytes.len() {
                        self.bytes.drain(..self.sent);
                        self.sent = 0;
                    }
                    return Ok(FlushOutcome::WouldBlock);
                }
                Err(error) => return Err(error),
            }
        }

        self.bytes.clear();
        self.sent = 0;
        if self.bytes.capacity() > KEPT_CAPACITY.max(self.kept_capacity) {
            self.bytes = Vec::new();
        }
        Ok(FlushOutcome::Done)
    }

    /// Frees the memory of an empty buffer.
    pub fn release(&mut self) {
        if self.pending_bytes() == 0 {
            *self = Self::with_kept_capacity(self.kept_capacity);
        }
    }
}
