//! The input of the log parser: bytes in memory, or a window over a file that may exceed memory.

use simd_adler32::Adler32;
use std::io;
use std::ops::Range;

/// The header of every log.
pub const FILE_HEADER: [u8; 16] = *b"ZKLG\x00\x00\x00\x02\x00\x00\x00\x00\x00\x00\x00\x00";
/// The size of the window, which grows for a longer record.
pub const WINDOW_BYTES: usize = 256 << 10;
/// The longest record that is buffered before its checksum is verified, and so the most memory that
/// a corrupt length field can cost. A record with 1 MiB of znode data fits. A longer record is read
/// twice: once to verify it, and once to buffer it.
pub(crate) const MAX_UNVERIFIED_BYTES: usize = (1 << 20) + (64 << 10);

/// The bytes of a log. Ranges lie within [`LogBytes::length`].
pub trait LogBytes {
    /// The number of bytes. Zeros at the end of a file may be left out.
    fn length(&self) -> usize;

    /// The offset of the first record to read.
    fn begin(&self) -> usize {
        FILE_HEADER.len()
    }

    /// Returns a whole range.
    fn get(&mut self, range: Range<usize>) -> io::Result<&[u8]>;

    /// Passes a range to `visit` piece by piece until that returns false. The window for
    /// [`LogBytes::get`] stays where it is.
    fn pass(&mut self, range: Range<usize>, visit: &mut dyn FnMut(&[u8]) -> bool)
    -> io::Result<()>;

    /// Adler-32 of a range.
    fn sum(&mut self, range: Range<usize>) -> io::Result<u32> {
        let mut sum = Adler32::new();
        self.pass(range, &mut |piece| {
            sum.write(piece);
            true
        })?;
        Ok(sum.finish())
    }

    /// Returns one byte, without moving the window.
    fn byte(&mut self, at: usize) -> io::Result<u8> {
        let mut byte = 0;
        self.pass(at..at + 1, &mut |piece| {
            byte = piece[0];
            false
        })?;
        Ok(byte)
    }
}

impl LogBytes for &[u8] {
    fn length(&self) -> usize {
        self.len()
    }

    fn get(&mut self, range: Range<usize>) -> io::Result<&[u8]> {
        Ok(&self[range])
    }

    fn pass(
        &mut self,
        range: Range<usize>,
        visit: &mut dyn FnMut(&[u8]) -> bool,
    ) -> io::Result<()> {
        visit(&self[range]);
        Ok(())
    }
}
