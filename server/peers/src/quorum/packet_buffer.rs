//! Encoded packets that wait for the socket. Large transactions are sent from their shared memory,
//! instead of being copied for each connection.

use crate::socket::transport::Transport;
use bytes::{Buf as _, Bytes};
use oxkeeper_net::{FlushOutcome, WriteBuffer};
use oxkeeper_proto::jute::Write as _;
use oxkeeper_zab::Packet;
use std::collections::VecDeque;
use std::io::{self, ErrorKind, IoSlice, Write as _};

/// Buffers up to this size are reused, so that a batch of small writes does not grow a new one.
const KEPT_BUFFER_BYTES: usize = 64 << 10;
/// Packet data of at least this size is sent from its shared memory. Shorter data is cheaper to
/// copy.
const MIN_SHARED_BYTES: usize = 16 << 10;
/// The limit on the segments that are passed to one vectored write.
const MAX_SEGMENTS: usize = 32;

/// The encoded output of one connection: `segments`, followed by `tail`. It has no size limit of
/// its own, so the caller must check [`Self::pending_bytes`].
pub(super) struct PacketBuffer {
    /// Shared transaction data and the encoded bytes around it. Only a plaintext connection has
    /// segments, and no segment is empty.
    segments: VecDeque<Bytes>,
    segment_bytes: usize,
    tail: WriteBuffer,
    /// Whether large data is sent from shared memory. False with TLS, which copies the data anyway,
    /// and would need a record for each segment.
    shares_data: bool,
}

impl PacketBuffer {
    pub(super) fn new(transport: &Transport) -> Self {
        Self {
            segments: VecDeque::new(),
            segment_bytes: 0,
            tail: WriteBuffer::with_kept_capacity(KEPT_BUFFER_BYTES),
            shares_data: !transport.is_encrypted(),
        }
    }

    pub(super) fn pending_bytes(&self) -> usize {
        self.segment_bytes + self.tail.pending_bytes()
    }

    pub(super) fn push_bytes(&mut self, bytes: &[u8]) {
        self.tail.tail().extend_from_slice(bytes);
    }

    #[inline]
    pub(super) fn push(&mut self, packet: &Packet) {
        match &packet.data {
            Some(data) if data.len() >= MIN_SHARED_BYTES && self.shares_data => {
                self.push_shared(packet, data)
            }
            _ => packet.encode(self.tail.tail()),
        }
    }

    /// Queues the same bytes as [`Packet::encode`].
    fn push_shared(&mut self, packet: &Packet, data: &Bytes) {
        let head = self.tail.tail();
        head.int(packet.kind.0);
        head.long(packet.zxid.0);
        head.int(data.len() as i32);
        self.seal_tail();

        self.push_segment(data.clone());
        match &packet.auth {
            Some(auth) => self.push_bytes(auth.as_bytes()),
            // Jute encodes a null list as the length -1.
            None => self.tail.tail().int(-1),
        }
    }

    /// Turns the bytes in `tail` into a segment.
    fn seal_tail(&mut self) {
        if self.tail.pending_bytes() > 0 {
            let mut segment = Vec::new();
            self.tail.flush(&mut segment).expect("a Vec takes all bytes");
            self.push_segment(segment.into());
        }
    }

    fn push_segment(&mut self, segment: Bytes) {
        self.segment_bytes += segment.len();
        self.segments.push_back(segment);
    }

    /// Sends as much as the socket takes.
    ///
    /// # Errors
    /// The connection is broken.
    pub(super) fn send(&mut self, transport: &mut Transport) -> io::Result<FlushOutcome> {
        if self.segments.is_empty() {
            return transport.send(&mut self.tail);
        }

        // Include the tail in the same system call. If the end of the last packet were sent
        // separately, it would wake the receiver a second time.
        self.seal_tail();
        let socket = transport.plaintext_socket().expect("TLS starts before the first packet");
        while !self.segments.is_empty() {
            let mut slices = [IoSlice::new(&[]); MAX_SEGMENTS];
            for (slice, segment) in slices.iter_mut().zip(&self.segments) {
                *slice = IoSlice::new(segment);
            }

            match socket.write_vectored(&slices[..self.segments.len().min(MAX_SEGMENTS)]) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(sent_bytes) => self.advance(sent_bytes),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    return Ok(FlushOutcome::WouldBlock);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(FlushOutcome::Done)
    }

    fn advance(&mut self, mut bytes: usize) {
        self.segment_bytes -= bytes;
        while let Some(segment) = self.segments.front_mut() {
            if bytes < segment.len() {
                return segment.advance(bytes);
            }
            bytes -= segment.len();
            self.segments.pop_front();
        }
    }

    /// Returns the memory that is not shared with `data`.
    #[cfg(test)]
    pub(super) fn bytes_outside(&self, data: &[u8]) -> usize {
        let copies = self.segments.iter().filter(|it| !data.as_ptr_range().contains(&it.as_ptr()));
        self.tail.held_bytes() + copies.map(Bytes::len).sum::<usize>()
    }
}
