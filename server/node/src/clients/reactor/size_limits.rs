//! The size limits for requests. `jute.maxbuffer` applies to all of them, except to the multi-reads
//! of a client that uses ClickHouse Keeper's extensions.

use oxkeeper_replica::front::Front;

/// The size of a request header: the xid and the opcode.
const REQUEST_HEADER_BYTES: usize = 8;

/// The limits of one connection.
#[derive(Clone, Copy)]
pub(super) struct SizeLimits {
    /// `jute.maxbuffer`.
    max_buffer: usize,
    /// The limit for a multi-read. Without the extensions it equals `max_buffer`.
    max_frame: usize,
    /// Requests of at least this size are reported to the health checks.
    large_frame: usize,
}

impl SizeLimits {
    #[inline]
    pub(super) fn new(front: &Front, slot: u32, max_buffer: usize) -> Self {
        Self {
            max_buffer,
            max_frame: front.max_multi_read_bytes(slot, max_buffer),
            // 80 % of the limit.
            large_frame: max_buffer / 5 * 4,
        }
    }

    /// Returns the length above which a frame is refused, whatever request it holds.
    #[inline]
    pub(super) fn max_frame(self) -> usize {
        self.max_frame
    }

    /// Checks a complete request, and records it if it is close to the limit.
    ///
    /// # Errors
    /// The length of a request that is too long.
    #[inline]
    pub(super) fn check_complete(
        self,
        front: &mut Front,
        slot: u32,
        frame: &[u8],
    ) -> Result<(), i32> {
        if frame.len() >= self.large_frame && !front.is_keeper_multi_read(slot, frame) {
            if frame.len() > self.max_buffer {
                return Err(frame.len() as i32);
            }
            front.record_large_request(slot, frame);
        }
        Ok(())
    }

    /// Checks a partly received request by its header, so that the rest of an oversized one is
    /// never buffered. `buffered` begins with the length.
    ///
    /// # Errors
    /// The length of a request that is too long.
    #[inline]
    pub(super) fn check_partial(
        self,
        front: &Front,
        slot: u32,
        buffered: &[u8],
    ) -> Result<(), i32> {
        // Reading the frame has already checked its length against `max_frame`. If that limit is
        // higher than `jute.maxbuffer`, only a multi-read may use the difference, and the request
        // header shows whether this is one.
        if self.max_frame > self.max_buffer
            && let Some((length, request)) = buffered.split_first_chunk()
            && u32::from_be_bytes(*length) as usize > self.max_buffer
            && request.len() >= REQUEST_HEADER_BYTES
            && !front.is_keeper_multi_read(slot, request)
        {
            return Err(i32::from_be_bytes(*length));
        }
        Ok(())
    }

    /// Names the limit that a refused length exceeds, for the log.
    pub(super) fn describe_exceeded(self, length: i32) -> String {
        let Self { max_buffer, max_frame, .. } = self;
        if max_frame > max_buffer && i64::from(length) > max_frame as i64 {
            format!(
                "{max_frame}, the limit for a ClickHouse multi-read; other requests are limited \
                 by jute.maxbuffer={max_buffer}"
            )
        } else {
            format!("jute.maxbuffer={max_buffer}")
        }
    }
}
