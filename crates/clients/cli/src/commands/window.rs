//! The request window of the commands for subtrees. It limits pipelined requests by
//! count and by bytes, so that large znodes do not exhaust memory.

use std::collections::VecDeque;

const MAX_ZNODES: usize = 256;
const MAX_BYTES: usize = 16 << 20;
/// The length that is assumed for replies until the first one has arrived.
const FIRST_REPLY_BYTES: usize = 1 << 20;

/// The znodes whose replies are awaited, oldest first.
pub(super) struct RequestWindow<T> {
    /// Each entry, with the bytes that it adds to `bytes`.
    entries: VecDeque<(T, usize)>,
    /// The estimated memory for the data and the replies of all entries.
    bytes: usize,
    /// The length of a reply is unknown when its request is sent, so recent ones are the estimate.
    reply_bytes: usize,
}

impl<T> RequestWindow<T> {
    /// Creates a window for writes, or for reads of znodes whose Stat is known.
    pub(super) fn for_known_sizes() -> Self {
        Self { entries: VecDeque::new(), bytes: 0, reply_bytes: 0 }
    }

    /// Creates a window for reads whose reply sizes are unknown.
    pub(super) fn for_reads() -> Self {
        Self { reply_bytes: FIRST_REPLY_BYTES, ..Self::for_known_sizes() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.entries.len() >= MAX_ZNODES || self.bytes >= MAX_BYTES
    }

    /// Adds a znode that holds `bytes` of data. Its reply is expected to be at least as long.
    pub(super) fn push(&mut self, entry: T, bytes: usize) {
        let bytes = bytes + bytes.max(self.reply_bytes);
        self.bytes += bytes;
        self.entries.push_back((entry, bytes));
    }

    pub(super) fn pop(&mut self) -> Option<T> {
        let (entry, bytes) = self.entries.pop_front()?;
        self.bytes -= bytes;
        Some(entry)
    }

    /// Updates the estimated reply size. It rises at once, but falls by at most half per reply.
    pub(super) fn note_reply(&mut self, bytes: usize) {
        self.reply_bytes = bytes.max(self.reply_bytes / 2);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_znodes_reduce_the_requests_in_flight() {
        for (bytes, reply_bytes, expected) in [(10, 100, 256), (1 << 20, 100, 8), (0, 2 << 20, 8)] {
            let mut window = RequestWindow::for_reads();
            for _ in 0..20 {
                window.note_reply(reply_bytes);
            }
            for _ in 0..2 {
                while !window.is_full() {
                    window.push((), bytes);
                }
                assert_eq!(std::iter::from_fn(|| window.pop()).count(), expected);
            }
        }
    }
}
