//! A buffer for large reads from files.

use std::io::{self, ErrorKind, Read};
use std::ops::Deref;

/// The alignment of a chunk's content, which avoids slow copies from the kernel. AMD's Zen 3 and 4
/// copy six times slower if the destination's offset in its page is less than 32 bytes above the
/// source's. An unaligned chunk would hit that case: the kernel copies from the start of a page,
/// and the allocator places large buffers 16 bytes after one.
const ALIGNMENT: usize = 64;

/// Bytes that were read from a file, in an aligned buffer that can be reused.
#[derive(Debug, Default)]
pub(crate) struct Chunk {
    buffer: Vec<u8>,
    /// The content is `buffer[begin..end]`. `begin` is the first aligned offset.
    begin: usize,
    end: usize,
}

impl Chunk {
    /// Replaces the content with the next `wanted` bytes of `source`, or fewer at its end.
    ///
    /// # Errors
    /// As `source`. The chunk is empty then.
    pub(crate) fn fill(&mut self, source: &mut impl Read, wanted: usize) -> io::Result<()> {
        if self.buffer.len() < ALIGNMENT + wanted {
            // Unlike `resize`, this does not write each byte, which is slow in test builds.
            self.buffer = vec![0; ALIGNMENT + wanted];
        }
        self.begin = self.buffer.as_ptr().align_offset(ALIGNMENT);

        let mut end = self.begin;
        let outcome = loop {
            match source.read(&mut self.buffer[end..self.begin + wanted]) {
                Ok(0) => break Ok(()),
                Ok(count) => end += count,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => {
                    end = self.begin;
                    break Err(error);
                }
            }
        };

        self.end = end;
        outcome
    }
}

impl Deref for Chunk {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.buffer[self.begin..self.end]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chunk_is_aligned_in_memory() {
        let source: Vec<u8> = (0..=255).cycle().take(1 << 20).collect();
        let (mut rest, mut chunk) = (&source[..], Chunk::default());
        for (wanted, got) in [(700_000, 700_000), (1000, 1000), (400_000, 347_576), (10, 0)] {
            let expected = &rest[..got];
            chunk.fill(&mut rest, wanted).expect("memory is readable");
            assert!(*chunk == *expected, "{wanted}");
            assert_eq!(chunk.as_ptr().align_offset(ALIGNMENT), 0);
        }
    }

    #[test]
    fn a_failed_read_leaves_the_chunk_empty() {
        struct Torn;
        impl Read for Torn {
            fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
                if buffer.len() < 100 { Err(ErrorKind::InvalidData.into()) } else { Ok(50) }
            }
        }
        let mut chunk = Chunk::default();
        assert_eq!(
            chunk.fill(&mut Torn, 200).map_err(|error| error.kind()),
            Err(ErrorKind::InvalidData)
        );
        assert!(chunk.is_empty());
    }
}
