//! Snapshot files: a frame around a body of opaque bytes, plain or compressed with gzip or snappy.
//!
//! ```text
//! "ZKSN" 00000002 ffffffffffffffff
//! body, ends with the string "/" (00000001 2f)                SEAL
//! [ zxid i64, digest version i32, digest i64 ]                SEAL     if digests are on
//! [ last processed zxid i64 ]                                 SEAL     if that is on
//! SEAL = Adler-32 of every byte so far as i64, the string "/"
//! ```
//! The sections have no marks, and their number follows from what is left of the file. The reader
//! of the body knows where it ends; [`verify`] finds that from the back.

use crate::chunk::Chunk;
use crate::disk::{DiskFile, DiskRef, FileRef, OpenMode};
use crate::names::{self, Compression};
use oxkeeper_proto::zxid::Zxid;
use simd_adler32::Adler32;
use std::fmt;
use std::io::{self, BufRead, Read, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::{Duration, Instant};

/// The magic of every snapshot.
pub const FILE_HEADER: [u8; 16] = *b"ZKSN\x00\x00\x00\x02\xff\xff\xff\xff\xff\xff\xff\xff";
/// The string "/", which ends the body and every seal.
pub const TERMINATOR: [u8; 5] = [0, 0, 0, 1, b'/'];

const SEAL_BYTES: usize = 8 + TERMINATOR.len();
const LAST_ZXID_BYTES: usize = 8 + SEAL_BYTES;
/// The most bytes of the sections behind the body, also with a digest in text form (version 1).
const LONGEST_TAIL_BYTES: usize = 1024;
/// The size of a reader's chunk. At most four are in flight.
const CHUNK_BYTES: usize = 512 << 10;
/// The number of decoded pieces that wait for their reader.
const PIECES_AHEAD: usize = 4;
/// The size below which a thread that reads ahead costs more than it saves.
const READ_AHEAD_FROM_BYTES: u64 = 2 << 20;
/// Verification reads small chunks, because a disk serves reads before the log's syncs.
const READ_BACK_BYTES: usize = 128 << 10;
/// A snapshot is synced in pieces, so that the log's fdatasync waits for no more than one of them
/// (the longest sync beside a snapshot: 8 ms with these, 16 ms with a megabyte, 320 ms if the
/// system writes back).
const SYNC_EVERY_BYTES: u64 = 256 << 10;
/// Snapshots up to this size are verified without a pause.
const RESTS_FROM_BYTES: u64 = 2 << 20;
const LONGEST_REST: Duration = Duration::from_millis(20);
const WRITE_BUFFER_BYTES: usize = 256 << 10;

const SNAPPY_MAGIC: [u8; 8] = [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0];
/// Magic, version 1, lowest compatible version 1.
const SNAPPY_HEADER: [u8; 16] =
    [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0, 0, 0, 0, 1, 0, 0, 0, 1];
const SNAPPY_BLOCK_BYTES: usize = 32 << 10;
/// The longest block of any writer. Java's are 32 KiB.
const LONGEST_SNAPPY_BLOCK_BYTES: usize = 64 << 20;

/// The digest that a snapshot carries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SnapshotDigest {
    /// The transaction after which the tree had this digest; 0 if nothing was applied. In Java's
    /// fuzzy snapshots it may lie above the snapshot's zxid: the digest holds once the log was
    /// replayed up to there.
    pub zxid: Zxid,
    /// The version of the digest's calculation, 2 today.
    pub version: i32,
    /// The digest.
    pub digest: u64,
}

/// The sections behind the body.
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
    /// The sections behind the body.
    pub end: SnapshotEnd,
}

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

/// What is wrong with the frame around a snapshot's body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FramingError {
    /// The file does not begin with the magic.
    NoMagic,
    /// The last bytes are no valid sections, in any of the possible layouts.
    NoValidEnd,
    /// The file ends within the sections after the body.
    Truncated,
    /// A seal has the wrong checksum.
    Checksum {
        /// The checksum in the seal.
        stored: i64,
        /// The checksum of the bytes before it.
        actual: u32,
    },
    /// A seal lacks its terminator.
    UnterminatedSeal,
    /// A digest in text form has a negative length.
    NoDigestText,
    /// A digest in text form is not a hexadecimal number.
    DigestNotANumber,
    /// This many bytes follow the last seal.
    TrailingBytes(usize),
}

impl fmt::Display for FramingError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoMagic => f.write_str("it does not begin with ZKSN"),
            Self::NoValidEnd => f.write_str("its checksum does not fit, or it is cut short"),
            Self::Truncated => f.write_str("it is cut short behind the nodes"),
            Self::Checksum { stored, actual } => {
                write!(f, "its checksum is {stored:#x} and should be {actual:#x}")
            }
            Self::UnterminatedSeal => f.write_str("a seal does not end with \"/\""),
            Self::NoDigestText => f.write_str("its digest has no text"),
            Self::DigestNotANumber => f.write_str("its digest is not a number"),
            Self::TrailingBytes(count) => write!(f, "{count} bytes follow its last seal"),
        }
    }
}

impl std::error::Error for FramingError {}

impl From<FramingError> for io::Error {
    fn from(error: FramingError) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

fn damaged(reason: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason.into())
}

fn ended() -> io::Error {
    damaged("the snapshot ends too early")
}

/// Parses an uncompressed snapshot.
///
/// # Errors
/// When its header, a checksum or a section after the body is damaged.
pub fn decode_snapshot_framing(bytes: &[u8]) -> Result<SnapshotFraming, FramingError> {
    if bytes.len() < FILE_HEADER.len() || bytes[..4] != FILE_HEADER[..4] {
        return Err(FramingError::NoMagic);
    }
    let held = bytes.len().saturating_sub(HELD_BYTES);
    let mut sum = Adler32::new();
    sum.write(&bytes[..held]);
    let (tail, end) = find_tail(&sum, &bytes[held..])?;
    Ok(SnapshotFraming { body: FILE_HEADER.len()..bytes.len() - tail, end })
}

/// The longest end of a snapshot: a digest in binary form, and the terminator before it.
const HELD_BYTES: usize = TERMINATOR.len() + SEAL_BYTES + 20 + SEAL_BYTES + LAST_ZXID_BYTES;

/// Finds the sections at the end of `held`, the last bytes of a snapshot. `sum` covers the bytes
/// before them.
fn find_tail(sum: &Adler32, held: &[u8]) -> Result<(usize, SnapshotEnd), FramingError> {
    const DIGEST_BYTES: usize = 20 + SEAL_BYTES;
    for tail in [
        SEAL_BYTES + DIGEST_BYTES + LAST_ZXID_BYTES,
        SEAL_BYTES + DIGEST_BYTES,
        SEAL_BYTES + LAST_ZXID_BYTES,
        SEAL_BYTES,
    ] {
        let Some(body) = held.len().checked_sub(tail) else { continue };
        if !held[..body].ends_with(&TERMINATOR) {
            continue;
        }
        let mut sum = sum.clone();
        sum.write(&held[..body]);
        if let Ok(end) = read_tail(sum.finish(), &held[body..]) {
            return Ok((tail, end));
        }
    }
    Err(FramingError::NoValidEnd)
}

/// Reads the seals and sections behind a body with the checksum `sum`, which includes the header.
fn read_tail(sum: u32, tail: &[u8]) -> Result<SnapshotEnd, FramingError> {
    fn take<'a>(rest: &mut &'a [u8], n: usize) -> Result<&'a [u8], FramingError> {
        let (taken, left) = rest.split_at_checked(n).ok_or(FramingError::Truncated)?;
        *rest = left;
        Ok(taken)
    }
    fn long(rest: &mut &[u8]) -> Result<i64, FramingError> {
        Ok(i64::from_be_bytes(take(rest, 8)?.try_into().expect("eight bytes")))
    }
    fn int(rest: &mut &[u8]) -> Result<i32, FramingError> {
        Ok(i32::from_be_bytes(take(rest, 4)?.try_into().expect("four bytes")))
    }
    let sum_before = |rest: &[u8]| {
        let mut adler = Adler32::from_checksum(sum);
        adler.write(&tail[..tail.len() - rest.len()]);
        adler.finish()
    };
    let seal = |rest: &mut &[u8]| {
        let actual = sum_before(rest);
        let stored = long(rest)?;
        if stored != i64::from(actual) {
            return Err(FramingError::Checksum { stored, actual });
        }
        if take(rest, TERMINATOR.len())? != TERMINATOR {
            Err(FramingError::UnterminatedSeal)
        } else {
            Ok(())
        }
    };
    let mut rest = tail;
    let mut end = SnapshotEnd::default();
    seal(&mut rest)?;
    if !rest.is_empty() && rest.len() != LAST_ZXID_BYTES {
        let zxid = Zxid(long(&mut rest)?);
        let version = int(&mut rest)?;
        let digest = if version < 2 {
            let length = int(&mut rest)?;
            let text =
                take(&mut rest, usize::try_from(length).map_err(|_| FramingError::NoDigestText)?)?;
            let text = std::str::from_utf8(text).map_err(|_| FramingError::DigestNotANumber)?;
            u64::from_str_radix(text, 16).map_err(|_| FramingError::DigestNotANumber)?
        } else {
            long(&mut rest)? as u64
        };
        seal(&mut rest)?;
        end.digest = Some(SnapshotDigest { zxid, version, digest });
    }
    if !rest.is_empty() {
        end.last_zxid = Some(Zxid(long(&mut rest)?));
        seal(&mut rest)?;
    }
    if rest.is_empty() { Ok(end) } else { Err(FramingError::TrailingBytes(rest.len())) }
}

/// Returns the compression of a snapshot by its first bytes, for files without a telling name.
///
/// # Errors
/// When the file cannot be read.
pub fn compression_of(disk: &DiskRef, path: &Path) -> io::Result<Compression> {
    packing(&*disk.open(path, OpenMode::Read)?)
}

fn packing(file: &dyn DiskFile) -> io::Result<Compression> {
    let mut first = [0; SNAPPY_MAGIC.len()];
    let n = crate::disk::read_full(file, &mut first, 0)?;
    Ok(match &first[..n] {
        [0x1f, 0x8b, ..] => Compression::Gz,
        first if first == SNAPPY_MAGIC => Compression::Snappy,
        _ => Compression::None,
    })
}

/// Makes Java's quick check: does the snapshot end, or, if it is compressed, begin like one?
pub fn looks_complete(disk: &DiskRef, path: &Path) -> io::Result<bool> {
    let file = disk.open(path, OpenMode::Read)?;
    let size = file.size()?;
    match packing(&*file)? {
        Compression::Gz | Compression::Snappy => Ok(true),
        Compression::None if size < 10 => Ok(false),
        Compression::None => {
            let mut last = [0; TERMINATOR.len()];
            let n = crate::disk::read_full(&*file, &mut last, size - TERMINATOR.len() as u64)?;
            Ok(n == last.len() && last == TERMINATOR)
        }
    }
}

/// Verifies a whole snapshot: header, checksums and end. The body remains opaque.
pub fn verify(disk: &DiskRef, path: &Path) -> io::Result<SnapshotEnd> {
    verify_resting(disk, path, &mut || Ok(()))
}

/// Does the same as [`verify`], and calls `rest` after every piece, which may end the verification.
pub fn verify_resting(
    disk: &DiskRef,
    path: &Path,
    rest: &mut dyn FnMut() -> io::Result<()>,
) -> io::Result<SnapshotEnd> {
    verify_all(SnapshotReader::open(disk, path)?, rest)
}

fn verify_all(
    mut reader: SnapshotReader,
    rest: &mut dyn FnMut() -> io::Result<()>,
) -> io::Result<SnapshotEnd> {
    let mut sum = Adler32::from_checksum(reader.sum());
    let mut held: Vec<u8> = Vec::with_capacity(2 * HELD_BYTES);
    loop {
        let chunk = reader.fill_buf()?;
        if chunk.is_empty() {
            break;
        }
        let n = chunk.len();
        let (front, back) = chunk.split_at(n.saturating_sub(HELD_BYTES));
        if !front.is_empty() {
            sum.write(&held);
            held.clear();
            sum.write(front);
        }
        held.extend_from_slice(back);
        let excess = held.len().saturating_sub(HELD_BYTES);
        sum.write(&held[..excess]);
        held.drain(..excess);
        reader.consume(n);
        rest()?;
    }
    let (_, end) = find_tail(&sum, &held)?;
    Ok(end)
}

/// Reads the uncompressed bytes behind the header and sums them. Read the body (this is a
/// [`BufRead`]) up to and including its terminator, then call [`SnapshotReader::finish`].
pub struct SnapshotReader {
    feed: Feed,
    /// The chunk of a file that is not read ahead.
    chunk_bytes: usize,
    chunk: Chunk,
    position: usize,
    /// The Adler-32 of all bytes before the chunk.
    sum_before: u32,
    /// The version and database id, which the checksum covers and nobody checks.
    header_rest: [u8; 12],
}

enum Feed {
    Inline(Box<dyn Read + Send>),
    /// A thread reads, decompresses and sums chunks ahead, and gets the empty ones back.
    Ahead {
        full: Receiver<io::Result<(Chunk, u32)>>,
        empty: SyncSender<Chunk>,
    },
}

impl SnapshotReader {
    /// Opens a snapshot and reads its header. A thread reads a large one ahead.
    pub fn open(disk: &DiskRef, path: &Path) -> io::Result<Self> {
        Self::open_ahead(disk, path, true)
    }

    fn open_ahead(disk: &DiskRef, path: &Path, ahead: bool) -> io::Result<Self> {
        let file = disk.open(path, OpenMode::Read)?;
        let size = file.size()?;
        let compression = packing(&*file)?;
        let bytes = FileReader { file, offset: 0 };
        let unpacked: Box<dyn Read + Send> = match compression {
            Compression::None => Box::new(bytes),
            Compression::Gz => Box::new(flate2::read::MultiGzDecoder::new(
                io::BufReader::with_capacity(64 << 10, bytes),
            )),
            Compression::Snappy => {
                Box::new(SnappyReader::new(io::BufReader::with_capacity(64 << 10, bytes)))
            }
        };
        let feed = if ahead && size >= READ_AHEAD_FROM_BYTES {
            read_ahead(unpacked)?
        } else {
            Feed::Inline(unpacked)
        };
        let chunk_bytes = if ahead { CHUNK_BYTES } else { READ_BACK_BYTES };
        let mut reader = Self {
            feed,
            chunk_bytes,
            chunk: Chunk::default(),
            position: 0,
            sum_before: Adler32::new().finish(),
            header_rest: [0; 12],
        };
        let mut header = [0; FILE_HEADER.len()];
        reader.read_exact(&mut header).map_err(|error| {
            if error.kind() == io::ErrorKind::UnexpectedEof { ended() } else { error }
        })?;
        // Java checks neither version nor database id.
        if header[..4] != FILE_HEADER[..4] {
            return Err(damaged("the snapshot does not begin with ZKSN"));
        }
        reader.header_rest.copy_from_slice(&header[4..]);
        Ok(reader)
    }

    /// Decodes the body in pieces, and passes them to `take` in order. `decode` fills a piece, and
    /// returns false when there is none left. It gets used pieces back, whose memory it may use
    /// again. A large body is decoded on a thread of its own, at most [`PIECES_AHEAD`] pieces
    /// ahead.
    ///
    /// # Errors
    /// As `decode` or `take`, which ends the decoding, or when there can be no further thread.
    pub fn in_pieces<P: Default + Send, E: From<io::Error> + Send>(
        &mut self,
        mut decode: impl FnMut(&mut Self, &mut P) -> Result<bool, E> + Send,
        mut take: impl FnMut(&mut P) -> Result<(), E>,
    ) -> Result<(), E> {
        if matches!(self.feed, Feed::Inline(_)) {
            let mut piece = P::default();
            while decode(self, &mut piece)? {
                take(&mut piece)?;
            }
            return Ok(());
        }
        self.in_pieces_ahead(decode, take)
    }

    fn in_pieces_ahead<P: Default + Send, E: From<io::Error> + Send>(
        &mut self,
        mut decode: impl FnMut(&mut Self, &mut P) -> Result<bool, E> + Send,
        mut take: impl FnMut(&mut P) -> Result<(), E>,
    ) -> Result<(), E> {
        std::thread::scope(|scope| {
            let (decoded, pieces) = sync_channel(PIECES_AHEAD);
            let (used, empty) = sync_channel::<P>(PIECES_AHEAD + 2);
            let decoder = std::thread::Builder::new().name("snapshot-decode".to_owned());
            decoder.spawn_scoped(scope, move || {
                loop {
                    let mut piece = empty.try_recv().unwrap_or_default();
                    let outcome = decode(self, &mut piece);
                    let is_last = !matches!(outcome, Ok(true));
                    if decoded.send(outcome.map(|is_filled| is_filled.then_some(piece))).is_err()
                        || is_last
                    {
                        return;
                    }
                }
            })?;
            for piece in pieces {
                let Some(mut piece) = piece? else { break };
                take(&mut piece)?;
                let _ = used.try_send(piece);
            }
            Ok(())
        })
    }

    /// Returns the Adler-32 of the consumed bytes.
    fn sum(&self) -> u32 {
        let mut sum = Adler32::from_checksum(self.sum_before);
        sum.write(&self.chunk[..self.position]);
        sum.finish()
    }

    /// Returns the version and database id in the header.
    pub(crate) fn header_rest(&self) -> [u8; 12] {
        self.header_rest
    }

    /// Reads and checks the sections behind the body.
    pub fn finish(mut self) -> io::Result<SnapshotEnd> {
        let sum = self.sum();
        let mut tail = Vec::new();
        (&mut self).take(LONGEST_TAIL_BYTES as u64).read_to_end(&mut tail)?;
        read_tail(sum, &tail)
            .map_err(|reason| damaged(format!("the snapshot is damaged: {reason}")))
    }
}

impl BufRead for SnapshotReader {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.position == self.chunk.len() {
            if matches!(self.feed, Feed::Inline(_)) {
                self.sum_before = self.sum();
            }
            match &mut self.feed {
                Feed::Inline(bytes) => {
                    self.position = 0;
                    self.chunk.fill(bytes, self.chunk_bytes)?;
                }
                Feed::Ahead { full, empty } => match full.recv() {
                    Ok(Ok((chunk, sum_before))) => {
                        let used = std::mem::replace(&mut self.chunk, chunk);
                        let _ = empty.try_send(used);
                        self.sum_before = sum_before;
                        self.position = 0;
                    }
                    Ok(Err(error)) => return Err(error),
                    // The thread has ended with the file.
                    Err(_) => {}
                },
            }
        }
        Ok(&self.chunk[self.position..])
    }

    fn consume(&mut self, n: usize) {
        self.position += n;
        debug_assert!(self.position <= self.chunk.len());
    }
}

impl Read for SnapshotReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let ready = self.fill_buf()?;
        let n = ready.len().min(buffer.len());
        buffer[..n].copy_from_slice(&ready[..n]);
        self.consume(n);
        Ok(n)
    }
}

fn read_ahead(mut bytes: Box<dyn Read + Send>) -> io::Result<Feed> {
    const IN_FLIGHT: usize = 3;
    let (full_in, full) = sync_channel(IN_FLIGHT);
    let (empty, empty_out) = sync_channel::<Chunk>(IN_FLIGHT + 1);
    std::thread::Builder::new().name("snapshot-read".to_owned()).spawn(move || {
        let mut sum = Adler32::new();
        loop {
            let mut chunk = empty_out.try_recv().unwrap_or_default();
            match chunk.fill(&mut bytes, CHUNK_BYTES) {
                Ok(()) if chunk.is_empty() => return,
                Ok(()) => {
                    let before = sum.finish();
                    sum.write(&chunk);
                    if full_in.send(Ok((chunk, before))).is_err() {
                        return;
                    }
                }
                Err(error) => {
                    let _ = full_in.send(Err(error));
                    return;
                }
            }
        }
    })?;
    Ok(Feed::Ahead { full, empty })
}

/// Reads a file from front to back.
struct FileReader {
    file: FileRef,
    offset: u64,
}

impl Read for FileReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let n = self.file.read_at(buffer, self.offset)?;
        self.offset += n as u64;
        Ok(n)
    }
}

struct SnappyReader<R> {
    bytes: R,
    packed: Vec<u8>,
    block: Vec<u8>,
    position: usize,
    begun: bool,
}

impl<R: BufRead> SnappyReader<R> {
    fn new(bytes: R) -> Self {
        Self { bytes, packed: Vec::new(), block: Vec::new(), position: 0, begun: false }
    }

    /// Decompresses the next block. Returns false at the end of the file.
    fn next_block(&mut self) -> io::Result<bool> {
        let broken = |_| damaged("a block of the compressed snapshot is damaged");
        if !self.begun {
            let mut header = [0; SNAPPY_HEADER.len()];
            self.bytes.read_exact(&mut header).map_err(|_| ended())?;
            if header[..8] != SNAPPY_MAGIC {
                return Err(damaged("the snapshot does not begin as snappy-java's streams do"));
            }
            self.begun = true;
        }
        loop {
            if self.bytes.fill_buf()?.is_empty() {
                return Ok(false);
            }
            let mut length = [0; 4];
            self.bytes.read_exact(&mut length).map_err(|_| ended())?;
            // Streams may be concatenated, with a header in place of a length.
            if length == SNAPPY_MAGIC[..4] {
                let mut rest = [0; SNAPPY_HEADER.len() - 4];
                self.bytes.read_exact(&mut rest).map_err(|_| ended())?;
                continue;
            }
            let length = u32::from_be_bytes(length) as usize;
            if length > LONGEST_SNAPPY_BLOCK_BYTES {
                return Err(damaged(format!("a compressed block of {length} bytes")));
            }
            self.packed.resize(length, 0);
            self.bytes.read_exact(&mut self.packed).map_err(|_| ended())?;
            let unpacked = snap::raw::decompress_len(&self.packed).map_err(broken)?;
            if unpacked > LONGEST_SNAPPY_BLOCK_BYTES {
                return Err(damaged(format!("a block of {unpacked} bytes")));
            }
            self.block.resize(unpacked, 0);
            snap::raw::Decoder::new().decompress(&self.packed, &mut self.block).map_err(broken)?;
            self.position = 0;
            if unpacked > 0 {
                return Ok(true);
            }
        }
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

/// Writes a snapshot. The file gets its name when it is whole, durable and verified, and is removed
/// if this is dropped before. The body is written by [`io::Write`].
pub struct SnapshotWriter {
    disk: DiskRef,
    directory: PathBuf,
    zxid: Zxid,
    name: String,
    temporary: PathBuf,
    packer: Option<Packer>,
    sum: Adler32,
    /// The uncompressed bytes.
    written: u64,
    named: bool,
}

enum Packer {
    None(FileWriter),
    Gz(Box<flate2::write::GzEncoder<FileWriter>>),
    Snappy(SnappyWriter),
}

impl SnapshotWriter {
    /// Begins a snapshot in a `version-2` directory.
    pub fn create(
        disk: &DiskRef,
        directory: &Path,
        zxid: Zxid,
        compression: Compression,
    ) -> io::Result<Self> {
        Self::create_as(disk, directory, zxid, names::snapshot_name(zxid, compression), compression)
    }

    /// Begins the snapshot of a staged history.
    pub(crate) fn create_staged(disk: &DiskRef, directory: &Path, zxid: Zxid) -> io::Result<Self> {
        let name =
            format!("{}{}", names::STAGED_PREFIX, names::snapshot_name(zxid, Compression::None));
        Self::create_as(disk, directory, zxid, name, Compression::None)
    }

    fn create_as(
        disk: &DiskRef,
        directory: &Path,
        zxid: Zxid,
        name: String,
        compression: Compression,
    ) -> io::Result<Self> {
        let temporary = free_name(disk, directory, &name)?;
        let file = FileWriter {
            file: disk.open(&temporary, OpenMode::Create)?,
            offset: 0,
            unsynced: 0,
            buffer: Vec::with_capacity(WRITE_BUFFER_BYTES),
        };
        let packer = match compression {
            Compression::None => Packer::None(file),
            Compression::Gz => Packer::Gz(Box::new(flate2::write::GzEncoder::new(
                file,
                flate2::Compression::default(),
            ))),
            Compression::Snappy => Packer::Snappy(SnappyWriter::new(file)),
        };
        let mut writer = Self {
            disk: disk.clone(),
            directory: directory.to_owned(),
            zxid,
            name,
            temporary,
            packer: Some(packer),
            sum: Adler32::new(),
            written: 0,
            named: false,
        };
        if let Some(Packer::Snappy(snappy)) = &mut writer.packer {
            snappy.file.write_all(&SNAPPY_HEADER)?;
        }
        writer.write_all(&FILE_HEADER)?;
        Ok(writer)
    }

    fn seal(&mut self) -> io::Result<()> {
        let sum = u64::from(self.sum.finish());
        self.write_all(&sum.to_be_bytes())?;
        self.write_all(&TERMINATOR)
    }

    /// Ends the body, whose terminator was written, writes the sections asked for, and makes the
    /// file durable under its name. Java readers with default settings want both sections, neither,
    /// or the digest only. A large file is verified in a third of the disk's time, and the rest is
    /// left to others.
    pub fn finish(self, end: SnapshotEnd) -> io::Result<SnapshotFile> {
        if self.written < RESTS_FROM_BYTES {
            return self.finish_resting(end, &mut || Ok(()));
        }
        let mut since = Instant::now();
        self.finish_resting(end, &mut || {
            std::thread::sleep((since.elapsed() * 2).min(LONGEST_REST));
            since = Instant::now();
            Ok(())
        })
    }

    /// Does the same as [`SnapshotWriter::finish`], and calls `rest` after every verified piece.
    /// The callback can pause, or end the verification with an error.
    pub fn finish_resting(
        mut self,
        end: SnapshotEnd,
        rest: &mut dyn FnMut() -> io::Result<()>,
    ) -> io::Result<SnapshotFile> {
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
        let mut file = match self.packer.take().expect("taken only here") {
            Packer::None(file) => file,
            Packer::Gz(gz) => gz.finish()?,
            Packer::Snappy(snappy) => snappy.finish()?,
        };

        // 1. The bytes come before the name. A start takes a snapshot's name as proof that the
        // history reached its zxid, so a power cut must not leave that name on a partial file.
        file.flush()?;
        file.file.sync_data()?;

        // 2. Read the file back, from the disk and not from the cache. Once it has its name, the
        // purge may remove the older snapshots that could replace it (`read-back-before-purge`).
        let _ = file.file.evict();
        let read_back =
            verify_all(SnapshotReader::open_ahead(&self.disk, &self.temporary, false)?, rest)?;
        if read_back != end {
            return Err(damaged("the snapshot reads back with another end than was written"));
        }

        // 3. Make the name durable before the caller builds on it. A power cut must not undo the
        // rename after the first log was begun (`snapshot-before-log`) or older files were purged.
        self.disk.rename(&self.temporary, &self.directory.join(&self.name))?;
        self.named = true;
        self.disk.sync_directory(&self.directory)?;
        Ok(SnapshotFile { zxid: self.zxid, name: self.name.clone(), size_bytes: file.offset })
    }
}

impl Write for SnapshotWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self.packer.as_mut().expect("taken only by finish") {
            Packer::None(file) => file.write_all(bytes)?,
            Packer::Gz(gz) => gz.write_all(bytes)?,
            Packer::Snappy(snappy) => snappy.write_all(bytes)?,
        }
        self.sum.write(bytes);
        self.written += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns an unused path for an unfinished snapshot. A cancelled attempt at the same zxid may
/// still be running, and will remove its own file when it ends.
fn free_name(disk: &DiskRef, directory: &Path, name: &str) -> io::Result<PathBuf> {
    let mut path = directory.join(format!("{}{name}", names::TEMPORARY_PREFIX));
    let mut number = 0;
    while disk.exists(&path)? {
        number += 1;
        path = directory.join(format!("{}{number}.{name}", names::TEMPORARY_PREFIX));
    }
    Ok(path)
}

impl Drop for SnapshotWriter {
    fn drop(&mut self) {
        if !self.named {
            // A dropped GzEncoder writes its trailer, which does no harm to a file that is removed.
            self.packer = None;
            if let Err(error) = self.disk.remove(&self.temporary) {
                log::warn!("could not remove the unfinished {}: {error}", self.temporary.display());
            }
        }
    }
}

/// Writes a file from front to back.
struct FileWriter {
    file: FileRef,
    offset: u64,
    unsynced: u64,
    buffer: Vec<u8>,
}

impl FileWriter {
    fn put(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all_at(bytes, self.offset)?;
        self.offset += bytes.len() as u64;
        self.unsynced += bytes.len() as u64;
        if self.unsynced >= SYNC_EVERY_BYTES {
            self.file.sync_data()?;
            self.unsynced = 0;
        }
        Ok(())
    }
}

impl Write for FileWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.buffer.len() + bytes.len() > WRITE_BUFFER_BYTES {
            self.flush()?;
        }
        if bytes.len() >= WRITE_BUFFER_BYTES {
            self.put(bytes)?;
        } else {
            self.buffer.extend_from_slice(bytes);
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        let buffer = std::mem::take(&mut self.buffer);
        let done = if buffer.is_empty() { Ok(()) } else { self.put(&buffer) };
        self.buffer = buffer;
        self.buffer.clear();
        done
    }
}

struct SnappyWriter {
    file: FileWriter,
    block: Vec<u8>,
    packed: Vec<u8>,
}

impl SnappyWriter {
    fn new(file: FileWriter) -> Self {
        Self {
            file,
            block: Vec::with_capacity(SNAPPY_BLOCK_BYTES),
            packed: vec![0; snap::raw::max_compress_len(SNAPPY_BLOCK_BYTES)],
        }
    }

    fn write_all(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let n = bytes.len().min(SNAPPY_BLOCK_BYTES - self.block.len());
            self.block.extend_from_slice(&bytes[..n]);
            bytes = &bytes[n..];
            if self.block.len() == SNAPPY_BLOCK_BYTES {
                self.pack()?;
            }
        }
        Ok(())
    }

    fn pack(&mut self) -> io::Result<()> {
        let n = snap::raw::Encoder::new()
            .compress(&self.block, &mut self.packed)
            .map_err(io::Error::other)?;
        self.block.clear();
        self.file.write_all(&(n as u32).to_be_bytes())?;
        self.file.write_all(&self.packed[..n])
    }

    fn finish(mut self) -> io::Result<FileWriter> {
        if !self.block.is_empty() {
            self.pack()?;
        }
        Ok(self.file)
    }
}
