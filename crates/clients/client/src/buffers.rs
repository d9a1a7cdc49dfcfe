//! Limits the memory that a reusable buffer keeps between two messages.

/// Capacity above which an empty buffer is freed.
const KEPT_BYTES: usize = 256 * 1024;

/// Empties a buffer, and frees it if it is large.
#[inline]
pub fn clear_or_free<T>(buffer: &mut Vec<T>) {
    if buffer.capacity() * size_of::<T>() > KEPT_BYTES {
        *buffer = Vec::new();
    } else {
        buffer.clear();
    }
}
