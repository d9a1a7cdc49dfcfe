//! Serializes transactions (header, body, digest) in a reused buffer, so that the leader does not
//! allocate for each write.

use bytes::Bytes;
use oxkeeper_proto::records::TxnHeader;
use oxkeeper_proto::txn;
use oxkeeper_zab::BumpAllocator;

/// Maximum capacity of the buffer that is kept for the next transaction.
const MAX_SCRATCH_BYTES: usize = 64 << 10;
/// From this length on, the buffer itself becomes the payload, which saves a copy.
const LARGE_BYTES: usize = 16 << 10;
/// Room for what a transaction adds to its request, such as the header and the digest.
const SPARE_BYTES: usize = 256;

#[derive(Default)]
pub(super) struct Encoder {
    /// The current transaction.
    scratch: Vec<u8>,
    /// Allocates the payloads that are copied out of `scratch`.
    blocks: BumpAllocator,
}

impl Encoder {
    /// Makes room for the transaction of a large request, so that the buffer need not grow.
    #[inline]
    pub(super) fn reserve_for(&mut self, request: &[u8]) {
        if request.len() >= LARGE_BYTES {
            self.scratch = Vec::with_capacity(request.len() + SPARE_BYTES);
        }
    }

    /// Begins a transaction with its header.
    #[inline]
    pub(super) fn begin(&mut self, header: &TxnHeader) {
        self.scratch.clear();
        txn::write_header(&mut self.scratch, header);
    }

    /// Returns the buffer to which the body is appended.
    #[inline]
    pub(super) fn body(&mut self) -> &mut Vec<u8> {
        &mut self.scratch
    }

    /// Ends a transaction with the digest. Returns its payload, or `None` if that is longer than
    /// `max_length` bytes.
    #[inline(always)]
    pub(super) fn finish(&mut self, digest: Option<u64>, max_length: usize) -> Option<Bytes> {
        txn::write_digest(&mut self.scratch, digest);
        let length = self.scratch.len();
        // Queues and caches limit their memory by payload length, not by capacity. So the buffer
        // becomes the payload only if it has little unused capacity.
        if (LARGE_BYTES..=max_length).contains(&length)
            && self.scratch.capacity() <= length + SPARE_BYTES
        {
            return Some(std::mem::take(&mut self.scratch).into());
        }

        let payload = (length <= max_length).then(|| self.blocks.copy(&self.scratch));
        if self.scratch.capacity() > MAX_SCRATCH_BYTES {
            self.scratch = Vec::new();
        }
        payload
    }
}
