//! Snapshot files: a frame around a body of opaque bytes, plain or compressed with gzip or snappy.
//!
//! ```text
//! "ZKSN" 00000002 ffffffffffffffff
//! body, ends with the string "/" (00000001 2f)                SEAL
//! [ zxid i64, digest version i32, digest i64 ]                SEAL     if digests are on
//! [ last processed zxid i64 ]                                 SEAL     if that is on
//! SEAL = Adler-32 of every byte so far as i64, the string "/"
//! ```
//! The sections after the body (the *tail*) have no type tags, so only the number of remaining
//! bytes shows which of them are present. A caller that parses the body knows where the tail
//! begins. [`decode_snapshot_framing`] does not, and searches for it from the end of the file.

use oxkeeper_proto::zxid::Zxid;
use simd_adler32::Adler32;
use std::io;
use std::ops::Range;

/// The magic of every snapshot.
pub const FILE_HEADER: [u8; 16] = *b"ZKSN\x00\x00\x00\x02\xff\xff\xff\xff\xff\xff\xff\xff";
/// The string "/", which ends the body and every seal.
pub const TERMINATOR: [u8; 5] = [0, 0, 0, 1, b'/'];

const SEAL_BYTES: usize = 8 + TERMINATOR.len();
/// A zxid, a version and a digest in binary form, with their seal.
const DIGEST_BYTES: usize = 8 + 4 + 8 + SEAL_BYTES;
const LAST_ZXID_BYTES: usize = 8 + SEAL_BYTES;
/// Earlier digest versions are stored as hexadecimal text.
const FIRST_BINARY_DIGEST_VERSION: i32 = 2;

pub(crate) const SNAPPY_MAGIC: [u8; 8] = [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0];
/// Magic, version 1, lowest compatible version 1.
pub(crate) const SNAPPY_HEADER: [u8; 16] =
    [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0, 0, 0, 0, 1, 0, 0, 0, 1];

/// The digest that a snapshot carries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SnapshotDigest {
    /// The transaction after which the tree had this digest; 0 if nothing was applied. ZooKeeper
    /// applies transactions while it writes a (fuzzy) snapshot, so this may be above the snapshot's
    /// zxid. The digest then matches only once the log is replayed up to here.
    pub zxid: Zxid,
    /// The version of the digest's calculation, 2 today.
    pub version: i32,
    /// The digest.
    pub digest: u64,
}

/// The sections after the body.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SnapshotEnd {
    /// The digest, which old or differently configured writers leave out.
    pub digest: Option<SnapshotDigest>,
    /// The last zxid that the writer had processed. Java reads the one in the file name instead.
    pub last_zxid: Option<Zxid>,
}

/// A parsed snapshot in memory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotFraming {
    /// The sessions, ACLs and nodes with their terminator.
    pub body: Range<usize>,
    /// The sections after the body.
    pub end: SnapshotEnd,
}

/// What is wrong with the frame around a snapshot's body.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum FramingError {
    /// The file does not begin with the magic.
    #[error("bad magic number, expected ZKSN")]
    NoMagic,
    /// The last bytes are no valid sections, in any of the possible layouts.
    #[error("checksum mismatch or truncated file")]
    NoValidEnd,
    /// The file ends within the sections after the body.
    #[error("truncated after the last znode")]
    Truncated,
    /// A seal has the wrong checksum.
    #[error("checksum mismatch: stored {stored:#x}, computed {actual:#x}")]
    Checksum {
        /// The checksum in the seal.
        stored: i64,
        /// The checksum of the bytes before it.
        actual: u32,
    },
    /// A seal lacks its terminator.
    #[error("missing \"/\" marker after a checksum")]
    UnterminatedSeal,
    /// A digest in text form has a negative length.
    #[error("the digest value is missing")]
    NoDigestText,
    /// A digest in text form is not a hexadecimal number.
    #[error("the digest is not a number")]
    DigestNotANumber,
    /// This many bytes follow the last seal.
    #[error("{0} unexpected bytes after the final checksum")]
    TrailingBytes(usize),
}

impl From<FramingError> for io::Error {
    fn from(error: FramingError) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

/// Parses an uncompressed snapshot.
///
/// # Errors
/// When its header, a checksum or a section after the body is corrupt.
pub fn decode_snapshot_framing(bytes: &[u8]) -> Result<SnapshotFraming, FramingError> {
    if bytes.len() < FILE_HEADER.len() || bytes[..4] != FILE_HEADER[..4] {
        return Err(FramingError::NoMagic);
    }

    let start = bytes.len().saturating_sub(END_BYTES);
    let mut sum = Adler32::new();
    sum.write(&bytes[..start]);
    let (tail, end) = find_tail(&sum, &bytes[start..])?;
    Ok(SnapshotFraming { body: FILE_HEADER.len()..bytes.len() - tail, end })
}

/// The most final bytes that `find_tail` examines: the terminator of the body, and the longest tail
/// with a binary digest.
pub(crate) const END_BYTES: usize = TERMINATOR.len() + SEAL_BYTES + DIGEST_BYTES + LAST_ZXID_BYTES;

/// Finds the tail in `last_bytes`, the final bytes of a snapshot. `sum` is the checksum of all
/// earlier bytes. Returns the length of the tail and its content.
pub(crate) fn find_tail(
    sum: &Adler32,
    last_bytes: &[u8],
) -> Result<(usize, SnapshotEnd), FramingError> {
    // The sections have no type tags, so each possible layout is tried, the longest first.
    for tail in [
        SEAL_BYTES + DIGEST_BYTES + LAST_ZXID_BYTES,
        SEAL_BYTES + DIGEST_BYTES,
        SEAL_BYTES + LAST_ZXID_BYTES,
        SEAL_BYTES,
    ] {
        let Some(body) = last_bytes.len().checked_sub(tail) else { continue };
        if !last_bytes[..body].ends_with(&TERMINATOR) {
            continue;
        }

        let mut sum = sum.clone();
        sum.write(&last_bytes[..body]);
        if let Ok(end) = read_tail(sum.finish(), &last_bytes[body..]) {
            return Ok((tail, end));
        }
    }
    Err(FramingError::NoValidEnd)
}

/// Reads the seals and sections after a body with the checksum `sum`, which includes the header.
pub(crate) fn read_tail(sum: u32, tail: &[u8]) -> Result<SnapshotEnd, FramingError> {
    let mut reader = TailReader { body_sum: sum, tail, rest: tail };
    let mut end = SnapshotEnd::default();
    reader.seal()?;

    // If exactly the length of the last-zxid section remains, there is no digest section.
    if !reader.rest.is_empty() && reader.rest.len() != LAST_ZXID_BYTES {
        end.digest = Some(reader.digest()?);
        reader.seal()?;
    }
    if !reader.rest.is_empty() {
        end.last_zxid = Some(Zxid(reader.long()?));
        reader.seal()?;
    }

    if reader.rest.is_empty() {
        Ok(end)
    } else {
        Err(FramingError::TrailingBytes(reader.rest.len()))
    }
}

/// A cursor in the bytes after a snapshot's body.
struct TailReader<'a> {
    /// The Adler-32 of all bytes before `tail`.
    body_sum: u32,
    tail: &'a [u8],
    /// The unread part of `tail`.
    rest: &'a [u8],
}

impl<'a> TailReader<'a> {
    /// Reads a seal, and checks it against all bytes before it.
    fn seal(&mut self) -> Result<(), FramingError> {
        let mut sum = Adler32::from_checksum(self.body_sum);
        sum.write(&self.tail[..self.tail.len() - self.rest.len()]);
        let actual = sum.finish();

        let stored = self.long()?;
        if stored != i64::from(actual) {
            return Err(FramingError::Checksum { stored, actual });
        }
        if self.take(TERMINATOR.len())? != TERMINATOR {
            return Err(FramingError::UnterminatedSeal);
        }
        Ok(())
    }

    fn digest(&mut self) -> Result<SnapshotDigest, FramingError> {
        let zxid = Zxid(self.long()?);
        let version = self.int()?;
        let digest = if version < FIRST_BINARY_DIGEST_VERSION {
            self.text_digest()?
        } else {
            self.long()? as u64
        };
        Ok(SnapshotDigest { zxid, version, digest })
    }

    fn text_digest(&mut self) -> Result<u64, FramingError> {
        let length = usize::try_from(self.int()?).map_err(|_| FramingError::NoDigestText)?;
        let text = self.take(length)?;
        let text = std::str::from_utf8(text).map_err(|_| FramingError::DigestNotANumber)?;
        u64::from_str_radix(text, 16).map_err(|_| FramingError::DigestNotANumber)
    }

    fn long(&mut self) -> Result<i64, FramingError> {
        Ok(i64::from_be_bytes(self.take(8)?.try_into().expect("eight bytes")))
    }

    fn int(&mut self) -> Result<i32, FramingError> {
        Ok(i32::from_be_bytes(self.take(4)?.try_into().expect("four bytes")))
    }

    fn take(&mut self, length: usize) -> Result<&'a [u8], FramingError> {
        let (taken, rest) = self.rest.split_at_checked(length).ok_or(FramingError::Truncated)?;
        self.rest = rest;
        Ok(taken)
    }
}
