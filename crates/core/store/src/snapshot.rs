//! Reads and writes snapshot files. [`crate::format::snapshot`] describes their bytes.

mod encoder;
pub mod publication;
mod reader;
mod snappy;
mod writer;

pub use crate::format::snapshot::*;
pub use encoder::SnapshotEncoder;
pub(crate) use reader::verify_inline;
pub use reader::{SnapshotReader, read_back, verify};
pub use writer::SnapshotWriter;

use crate::disk::{DiskFile, DiskRef, OpenMode};
use crate::names::Compression;
use oxkeeper_proto::Zxid;
use oxkeeper_proto::txn::DIGEST_VERSION;
use std::io;
use std::path::Path;

/// ZooKeeper considers an uncompressed snapshot incomplete if it is shorter than this.
const MIN_COMPLETE_BYTES: u64 = 10;
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

/// A finished snapshot file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotFile {
    /// The zxid in its name.
    pub zxid: Zxid,
    /// Its name.
    pub name: String,
    /// Its length.
    pub size_bytes: u64,
}

/// The options that decide what a snapshot file contains.
#[derive(Clone, Copy, Debug)]
pub struct SnapshotFormat {
    /// `snapshot.compression.method`.
    pub compression: Compression,
    /// `digest.enabled`.
    pub has_digest: bool,
    /// `serializeLastProcessedZxid.enabled`.
    pub has_last_zxid: bool,
}

impl Default for SnapshotFormat {
    fn default() -> Self {
        Self { compression: Compression::None, has_digest: true, has_last_zxid: true }
    }
}

impl SnapshotFormat {
    /// Returns the trailer that follows the znodes of a snapshot.
    pub fn end(self, zxid: Zxid, digest: u64) -> SnapshotEnd {
        let digest = SnapshotDigest { zxid, version: DIGEST_VERSION, digest };
        SnapshotEnd {
            digest: self.has_digest.then_some(digest),
            last_zxid: self.has_last_zxid.then_some(zxid),
        }
    }
}

fn corrupt(reason: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason.into())
}

/// Reports an early end of the file as corruption. Other errors say nothing about the file.
fn end_as_truncation(error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::UnexpectedEof => corrupt("the snapshot is truncated"),
        _ => error,
    }
}

/// Returns the compression of a snapshot by its first bytes, for files whose name does not tell.
///
/// # Errors
/// When the file cannot be read.
pub fn compression_of(disk: &DiskRef, path: &Path) -> io::Result<Compression> {
    detect_compression(&*disk.open(path, OpenMode::Read)?)
}

fn detect_compression(file: &dyn DiskFile) -> io::Result<Compression> {
    let mut first = [0; SNAPPY_MAGIC.len()];
    let n = crate::disk::read_full(file, &mut first, 0)?;
    Ok(match &first[..n] {
        first if first.starts_with(&GZIP_MAGIC) => Compression::Gz,
        first if first == SNAPPY_MAGIC => Compression::Snappy,
        _ => Compression::None,
    })
}

/// Runs Java's quick check: a snapshot must end with the terminator or, if it is compressed, begin
/// with the magic number.
pub fn looks_complete(disk: &DiskRef, path: &Path) -> io::Result<bool> {
    let file = disk.open(path, OpenMode::Read)?;
    let size = file.size()?;
    match detect_compression(&*file)? {
        Compression::Gz | Compression::Snappy => Ok(true),
        Compression::None if size < MIN_COMPLETE_BYTES => Ok(false),
        Compression::None => {
            let mut last = [0; TERMINATOR.len()];
            let n = crate::disk::read_full(&*file, &mut last, size - TERMINATOR.len() as u64)?;
            Ok(n == last.len() && last == TERMINATOR)
        }
    }
}
