//! A queue of encoded requests. It is divided into chunks, so that a long queue is never copied,
//! and its memory is freed while it is sent.

use std::collections::VecDeque;

/// A chunk of this length gets no further frame. No larger buffer is kept for reuse.
const CHUNK_BYTES: usize = 64 << 10;

/// Frames in the order in which they are sent. No frame spans two chunks.
#[derive(Debug, Default)]
pub(crate) struct FrameQueue {
    /// The chunks before `last`. None is empty.
    closed: VecDeque<Vec<u8>>,
    /// The total length of `closed`.
    closed_bytes: usize,
    last: Vec<u8>,
    /// The number of consumed bytes in the first chunk.
    start: usize,
}

impl FrameQueue {
    /// Returns the vector to append whole frames to.
    #[inline]
    pub(crate) fn tail(&mut self) -> &mut Vec<u8> {
        if self.last.len() >= CHUNK_BYTES {
            self.close_last();
        }
        &mut self.last
    }

    #[cold]
    fn close_last(&mut self) {
        if !self.last.is_empty() {
            self.closed_bytes += self.last.len();
            self.closed.push_back(std::mem::take(&mut self.last));
        }
    }

    /// Returns the rest of the first chunk, which is empty only if the queue is.
    #[inline]
    pub(crate) fn front(&self) -> &[u8] {
        &self.closed.front().unwrap_or(&self.last)[self.start..]
    }

    pub(crate) fn len(&self) -> usize {
        self.closed_bytes + self.last.len() - self.start
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Removes the first `count` bytes of [`Self::front`].
    #[inline]
    pub(crate) fn consume(&mut self, count: usize) {
        let available = self.front().len();
        assert!(count <= available, "{count} bytes consumed, but the chunk has fewer");
        self.start += count;
        if count < available {
            return;
        }

        self.start = 0;
        match self.closed.pop_front() {
            Some(chunk) => self.closed_bytes -= chunk.len(),
            None => self.clear(),
        }
    }

    /// Moves the frames of `other`, of which none was consumed, to the end of this queue.
    pub(crate) fn append(&mut self, other: &mut Self) {
        if other.len() >= CHUNK_BYTES {
            self.close_last();
            self.closed.append(&mut other.closed);
            self.closed_bytes += other.closed_bytes;
        } else {
            // Short chunks are joined, so that they need only one system call.
            for chunk in other.closed.drain(..) {
                self.tail().extend_from_slice(&chunk);
            }
        }

        if self.tail().is_empty() {
            std::mem::swap(&mut self.last, &mut other.last);
        } else {
            self.last.extend_from_slice(&other.last);
        }
        other.clear();
    }

    /// Calls `visit` with each frame, including its length prefix. None may have been consumed.
    pub(crate) fn visit_frames(&mut self, mut visit: impl FnMut(&mut [u8])) {
        for chunk in self.closed.iter_mut().chain([&mut self.last]) {
            let mut rest = &mut chunk[..];
            while let Some(prefix) = rest.first_chunk() {
                let length = prefix.len() + u32::from_be_bytes(*prefix) as usize;
                let (frame, after) = rest.split_at_mut(length);
                visit(frame);
                rest = after;
            }
        }
    }

    pub(crate) fn clear(&mut self) {
        self.closed.clear();
        self.closed_bytes = 0;
        self.start = 0;
        if self.last.capacity() > CHUNK_BYTES {
            self.last = Vec::new();
        }
        self.last.clear();
    }

    /// Frees the memory of an empty queue.
    pub(crate) fn release(&mut self) {
        if self.is_empty() {
            *self = Self::default();
        }
    }

    /// Returns the allocated bytes.
    pub(crate) fn capacity(&self) -> usize {
        self.closed.iter().chain([&self.last]).map(Vec::capacity).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(length: usize, byte: u8) -> Vec<u8> {
        [(length as u32).to_be_bytes().to_vec(), vec![byte; length]].concat()
    }

    #[test]
    fn frames_keep_their_order_through_appends_and_partial_writes() {
        const LENGTHS: [usize; 7] = [10, 500_000, 3, 40_000, 40_000, CHUNK_BYTES - 4, 0];
        for batch_size in 1..=LENGTHS.len() {
            for write_bytes in [0, 7, 30_000, 1 << 20] {
                let mut queue = FrameQueue::default();
                let mut batch = FrameQueue::default();
                let mut expected = Vec::new();
                let mut sent = Vec::new();
                let mut write = |queue: &mut FrameQueue, limit: usize| {
                    let count = queue.front().len().min(limit);
                    sent.extend_from_slice(&queue.front()[..count]);
                    queue.consume(count);
                };

                for (number, lengths) in LENGTHS.repeat(3).chunks(batch_size).enumerate() {
                    for length in lengths {
                        batch.tail().extend(frame(*length, number as u8));
                    }
                    batch.visit_frames(|frame| expected.extend_from_slice(frame));
                    queue.append(&mut batch);
                    assert!(batch.is_empty());
                    write(&mut queue, write_bytes);
                }
                while !queue.is_empty() {
                    write(&mut queue, usize::MAX);
                }

                assert_eq!(expected.len(), 3 * LENGTHS.iter().map(|it| it + 4).sum::<usize>());
                assert!(sent == expected, "{batch_size} {write_bytes}");
                assert!(queue.capacity() <= CHUNK_BYTES);
            }
        }
    }
}
