//! The stream format of snappy-java: a header, and then compressed blocks, each preceded by its
//! length in four bytes.

use super::{SNAPPY_HEADER, SNAPPY_MAGIC, corrupt, end_as_truncation};
use std::io::{self, BufRead, Read, Write};

const SNAPPY_BLOCK_BYTES: usize = 32 << 10;
/// The longest block that is accepted, which bounds the memory that a corrupt length can cost.
/// snappy-java writes blocks of 32 KiB.
const MAX_SNAPPY_BLOCK_BYTES: usize = 64 << 20;

/// Compresses its input in blocks. The caller writes the stream's header.
pub(super) struct SnappyWriter<W> {
    pub out: W,
    block: Vec<u8>,
    compressed: Vec<u8>,
}

impl<W: Write> SnappyWriter<W> {
    pub(super) fn new(out: W) -> Self {
        Self {
            out,
            block: Vec::with_capacity(SNAPPY_BLOCK_BYTES),
            compressed: vec![0; snap::raw::max_compress_len(SNAPPY_BLOCK_BYTES)],
        }
    }

    pub(super) fn write_all(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let n = bytes.len().min(SNAPPY_BLOCK_BYTES - self.block.len());
            self.block.extend_from_slice(&bytes[..n]);
            bytes = &bytes[n..];
            if self.block.len() == SNAPPY_BLOCK_BYTES {
                self.compress_block()?;
            }
        }
        Ok(())
    }

    fn compress_block(&mut self) -> io::Result<()> {
        let n = snap::raw::Encoder::new()
            .compress(&self.block, &mut self.compressed)
            .map_err(io::Error::other)?;
        self.block.clear();
        self.out.write_all(&(n as u32).to_be_bytes())?;
        self.out.write_all(&self.compressed[..n])
    }

    pub(super) fn finish(mut self) -> io::Result<W> {
        if !self.block.is_empty() {
            self.compress_block()?;
        }
        Ok(self.out)
    }
}

/// Decompresses a stream, one block at a time.
pub(super) struct SnappyReader<R> {
    bytes: R,
    compressed: Vec<u8>,
    block: Vec<u8>,
    /// The number of bytes of `block` that were already returned.
    position: usize,
    has_read_header: bool,
}

impl<R: BufRead> SnappyReader<R> {
    pub(super) fn new(bytes: R) -> Self {
        Self {
            bytes,
            compressed: Vec::new(),
            block: Vec::new(),
            position: 0,
            has_read_header: false,
        }
    }

    /// Decompresses the next block. Returns false at the end of the file.
    fn next_block(&mut self) -> io::Result<bool> {
        if !self.has_read_header {
            self.read_header()?;
        }

        while !self.bytes.fill_buf()?.is_empty() {
            let mut length = [0; 4];
            self.bytes.read_exact(&mut length).map_err(end_as_truncation)?;

            // Streams may be concatenated, with a header in place of a length.
            if length == SNAPPY_MAGIC[..4] {
                let mut rest = [0; SNAPPY_HEADER.len() - 4];
                self.bytes.read_exact(&mut rest).map_err(end_as_truncation)?;
                continue;
            }

            self.read_block(u32::from_be_bytes(length) as usize)?;
            if !self.block.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn read_header(&mut self) -> io::Result<()> {
        let mut header = [0; SNAPPY_HEADER.len()];
        self.bytes.read_exact(&mut header).map_err(end_as_truncation)?;
        if !header.starts_with(&SNAPPY_MAGIC) {
            return Err(corrupt("the snapshot has an invalid snappy-java header"));
        }
        self.has_read_header = true;
        Ok(())
    }

    /// Reads and decompresses a block. Both of its lengths are checked before memory is allocated,
    /// because they may be corrupt.
    fn read_block(&mut self, length: usize) -> io::Result<()> {
        if length > MAX_SNAPPY_BLOCK_BYTES {
            return Err(corrupt(format!("compressed snappy block is too large: {length} bytes")));
        }
        self.compressed.resize(length, 0);
        self.bytes.read_exact(&mut self.compressed).map_err(end_as_truncation)?;

        let invalid = |_| corrupt("a block of the compressed snapshot is corrupt");
        let decompressed = snap::raw::decompress_len(&self.compressed).map_err(invalid)?;
        if decompressed > MAX_SNAPPY_BLOCK_BYTES {
            return Err(corrupt(format!(
                "uncompressed snappy block is too large: {decompressed} bytes"
            )));
        }
        self.block.resize(decompressed, 0);
        snap::raw::Decoder::new().decompress(&self.compressed, &mut self.block).map_err(invalid)?;
        self.position = 0;
        Ok(())
    }
}

impl<R: BufRead> Read for SnappyReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.position == self.block.len() && !self.next_block()? {
            return Ok(0);
        }
        let n = buffer.len().min(self.block.len() - self.position);
        buffer[..n].copy_from_slice(&self.block[self.position..self.position + n]);
        self.position += n;
        Ok(n)
    }
}
