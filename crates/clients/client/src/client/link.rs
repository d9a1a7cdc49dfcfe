//! The send and receive buffers of the current connection, and the times of their last activity.

use crate::clear_or_free;
use crate::frame_queue::FrameQueue;

/// A buffer is compacted once this many bytes, and at least half of it, are consumed.
const COMPACT_BYTES: usize = 64 * 1024;

/// The connection's buffers. Its stage is [`super::Phase`].
#[derive(Debug)]
pub(super) struct Link {
    pub unsent: FrameQueue,
    pub received: Buffer,
    pub last_sent_ms: u64,
    pub last_received_ms: u64,
    /// Whether the server has sent a byte, including those of the TLS handshake.
    pub has_answered: bool,
    /// Whether the buffers were freed since the last [`super::Client::take_idle_hint`].
    pub is_released: bool,
    pub last_released_ms: u64,
}

impl Link {
    pub(super) fn new(now_ms: u64) -> Self {
        Self {
            unsent: FrameQueue::default(),
            received: Buffer::default(),
            last_sent_ms: now_ms,
            last_received_ms: now_ms,
            has_answered: false,
            is_released: false,
            last_released_ms: now_ms,
        }
    }

    /// Starts the timers of a new connection.
    pub(super) fn restart_timers(&mut self, now_ms: u64) {
        self.last_sent_ms = now_ms;
        self.last_received_ms = now_ms;
        self.has_answered = false;
    }

    /// Drops the bytes of a connection that has ended.
    pub(super) fn clear(&mut self) {
        self.unsent.clear();
        self.received.clear();
    }

    /// Frees the memory of empty buffers.
    pub(super) fn release(&mut self, now_ms: u64) {
        self.is_released = true;
        self.last_released_ms = now_ms;
        self.unsent.release();
        if self.received.is_empty() {
            self.received = Buffer::default();
        }
    }

    /// Bytes allocated.
    pub(super) fn capacity(&self) -> usize {
        self.unsent.capacity() + self.received.bytes.capacity()
    }
}

/// A queue of bytes: appended at the end, consumed from the front.
#[derive(Debug, Default)]
pub(super) struct Buffer {
    pub bytes: Vec<u8>,
    /// The offset of the first byte that has not been consumed.
    pub start: usize,
}

impl Buffer {
    /// Bytes not yet consumed.
    pub(super) fn rest(&self) -> &[u8] {
        &self.bytes[self.start..]
    }

    pub(super) fn is_empty(&self) -> bool {
        self.start == self.bytes.len()
    }

    /// Returns the vector to append to.
    pub(super) fn tail(&mut self) -> &mut Vec<u8> {
        if self.start >= COMPACT_BYTES && self.start * 2 >= self.bytes.len() {
            self.bytes.drain(..self.start);
            self.start = 0;
        }
        &mut self.bytes
    }

    pub(super) fn clear(&mut self) {
        self.start = 0;
        clear_or_free(&mut self.bytes);
    }
}
