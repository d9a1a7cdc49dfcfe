//! A bump allocator for request bodies and transactions. Copying short byte strings into shared,
//! reference-counted blocks is cheaper than allocating each one.

use bytes::{Bytes, BytesMut};

/// Size of a block. It is freed or reused when its last piece is dropped.
const BLOCK_BYTES: usize = 64 << 10;
/// The longest string that is copied into a shared block. A longer one would waste the rest of a
/// block, and keep its small neighbours in memory.
const MAX_PIECE: usize = BLOCK_BYTES / 8;

/// Allocates from one block at a time.
#[derive(Default)]
pub struct BumpAllocator {
    block: BytesMut,
}

impl BumpAllocator {
    /// Returns a copy of the bytes.
    #[inline]
    pub fn copy(&mut self, bytes: &[u8]) -> Bytes {
        if bytes.len() > MAX_PIECE {
            return Bytes::copy_from_slice(bytes);
        }

        if self.block.capacity() < bytes.len() {
            self.block.reserve(BLOCK_BYTES);
        }
        self.block.extend_from_slice(bytes);
        self.block.split().freeze()
    }

    /// Returns a copy of `head` followed by `body`.
    #[inline]
    pub(crate) fn concat(&mut self, head: &[u8], body: &[u8]) -> Bytes {
        let length = head.len() + body.len();
        if length > MAX_PIECE {
            return [head, body].concat().into();
        }

        if self.block.capacity() < length {
            self.block.reserve(BLOCK_BYTES);
        }
        self.block.extend_from_slice(head);
        self.copy(body)
    }
}
