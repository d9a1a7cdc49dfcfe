//! Receives large replies without copying them. The caller reads such a frame directly into a
//! buffer of its size, and then takes that buffer. Both steps are optional.

use super::frames::LENGTH_BYTES;
use super::link::Buffer;
use super::{Client, Phase};

/// The minimum length of a frame that is received into a buffer of its own. That saves a copy, but
/// needs two reads for each frame.
pub const MIN_LARGE_FRAME_BYTES: usize = 40 << 10;

/// The padding in front of a large frame. The data of a `getData` reply begins at byte 24 of the
/// frame, after the length prefix (4), the reply header (16) and the data length (4). The padding
/// moves it to offset 32, so that it keeps the 16-byte alignment of the allocation.
const PADDING_BYTES: usize = 8;

/// The buffer of a large frame that is still incomplete.
#[derive(Debug)]
pub struct PartialFrame<'a> {
    /// The bytes so far, with capacity for the rest. The caller may only append to them, and then
    /// passes an empty [`Input::Received`](crate::Input::Received).
    pub bytes: &'a mut Vec<u8>,
    /// The length of the rest; never 0.
    pub missing_bytes: usize,
}

impl Client {
    /// Returns the next frame, if it is large and incomplete.
    #[inline]
    pub fn partial_frame(&mut self) -> Option<PartialFrame<'_>> {
        let prefix = self.link.received.rest().first_chunk::<LENGTH_BYTES>()?;
        let length = u32::from_be_bytes(*prefix) as usize;
        if length < MIN_LARGE_FRAME_BYTES { None } else { self.reserve_frame(length) }
    }

    #[inline(never)]
    fn reserve_frame(&mut self, length: usize) -> Option<PartialFrame<'_>> {
        // An invalid length is reported when the frame is decoded.
        if self.phase != Phase::Open || length > self.options.max_frame_bytes {
            return None;
        }

        let received = &mut self.link.received;
        let missing_bytes = (LENGTH_BYTES + length).saturating_sub(received.rest().len());
        if missing_bytes == 0 {
            return None;
        }

        let capacity = PADDING_BYTES + LENGTH_BYTES + length;
        if received.start != PADDING_BYTES || received.bytes.capacity() < capacity {
            let mut bytes = Vec::new();
            bytes.try_reserve_exact(capacity).ok()?;
            bytes.resize(PADDING_BYTES, 0);
            bytes.extend_from_slice(received.rest());
            *received = Buffer { bytes, start: PADDING_BYTES };
        }
        Some(PartialFrame { bytes: &mut received.bytes, missing_bytes })
    }

    /// Returns a buffer that ends with the body of the reply that [`Self::poll`] has just returned.
    /// The body is copied only if further bytes have been received.
    pub fn take_reply(&mut self, body_bytes: usize) -> Vec<u8> {
        let received = &mut self.link.received;
        if received.is_empty() {
            std::mem::take(received).bytes
        } else {
            received.bytes[received.start - body_bytes..received.start].to_vec()
        }
    }
}
