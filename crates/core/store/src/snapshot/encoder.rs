//! Frames and compresses the body of a snapshot, for a file or a download.

use super::snappy::SnappyWriter;
use super::{FILE_HEADER, SNAPPY_HEADER, SnapshotEnd, TERMINATOR};
use crate::names::Compression;
use flate2::write::GzEncoder;
use simd_adler32::Adler32;
use std::io::{self, Write};

/// Java uses level 6, which takes about twice as long for a slightly smaller file.
const GZ_LEVEL: u32 = 3;

/// Produces the bytes of a snapshot file. The body is written by [`io::Write`].
pub struct SnapshotEncoder<W: Write> {
    compressor: Compressor<W>,
    sum: Adler32,
}

enum Compressor<W: Write> {
    None(W),
    Gz(Box<GzEncoder<W>>),
    Snappy(SnappyWriter<W>),
}

impl<W: Write> SnapshotEncoder<W> {
    /// Writes the header.
    pub fn new(mut out: W, compression: Compression) -> io::Result<Self> {
        let compressor = match compression {
            Compression::None => Compressor::None(out),
            Compression::Gz => {
                Compressor::Gz(Box::new(GzEncoder::new(out, flate2::Compression::new(GZ_LEVEL))))
            }
            Compression::Snappy => {
                out.write_all(&SNAPPY_HEADER)?;
                Compressor::Snappy(SnappyWriter::new(out))
            }
        };

        let mut encoder = Self { compressor, sum: Adler32::new() };
        encoder.write_all(&FILE_HEADER)?;
        Ok(encoder)
    }

    /// Returns the underlying writer. The compressor may still hold bytes that it has not received.
    pub fn get_mut(&mut self) -> &mut W {
        match &mut self.compressor {
            Compressor::None(out) => out,
            Compressor::Gz(gz) => gz.get_mut(),
            Compressor::Snappy(snappy) => &mut snappy.out,
        }
    }

    /// Ends the body, whose terminator was written, and writes the sections after it.
    pub fn finish(mut self, end: SnapshotEnd) -> io::Result<W> {
        self.seal()?;

        if let Some(digest) = end.digest {
            debug_assert!(digest.version >= 2, "older versions wrote text");
            self.write_all(&digest.zxid.0.to_be_bytes())?;
            self.write_all(&digest.version.to_be_bytes())?;
            self.write_all(&digest.digest.to_be_bytes())?;
            self.seal()?;
        }
        if let Some(zxid) = end.last_zxid {
            self.write_all(&zxid.0.to_be_bytes())?;
            self.seal()?;
        }

        match self.compressor {
            Compressor::None(out) => Ok(out),
            Compressor::Gz(gz) => gz.finish(),
            Compressor::Snappy(snappy) => snappy.finish(),
        }
    }

    /// Writes a *seal*: the checksum of all bytes so far, and the string "/".
    fn seal(&mut self) -> io::Result<()> {
        let sum = u64::from(self.sum.finish());
        self.write_all(&sum.to_be_bytes())?;
        self.write_all(&TERMINATOR)
    }
}

impl<W: Write> Write for SnapshotEncoder<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match &mut self.compressor {
            Compressor::None(out) => out.write_all(bytes)?,
            Compressor::Gz(gz) => gz.write_all(bytes)?,
            Compressor::Snappy(snappy) => snappy.write_all(bytes)?,
        }
        self.sum.write(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
