//! Reads and verifies snapshot files. Threads read and decode a large one ahead.
//!
//! A *chunk* is a buffer of uncompressed bytes from the file. A *piece* is a part of the body that
//! the caller of [`SnapshotReader::decode_in_chunks`] has decoded.

use super::snappy::SnappyReader;
use super::{
    END_BYTES, FILE_HEADER, SnapshotEnd, corrupt, detect_compression, end_as_truncation, find_tail,
    read_tail,
};
use crate::disk::chunk::Chunk;
use crate::disk::{DiskRef, FileReader, FileRef, OpenMode};
use crate::names::Compression;
use simd_adler32::Adler32;
use std::io::{self, BufRead, Read};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

/// The most bytes that are read after the body. This is enough for all sections, even with a digest
/// in text form (version 1).
const MAX_TAIL_BYTES: usize = 1024;
/// The size of a reader's chunk. At most four are in flight.
const CHUNK_BYTES: usize = 512 << 10;
/// The most chunks that the read-ahead thread queues for the [`SnapshotReader`].
const CHUNKS_AHEAD: usize = 3;
/// The most decoded pieces that the decoding thread queues for the caller.
const PIECES_AHEAD: usize = 4;
/// The size below which a thread that reads ahead costs more than it saves.
const READ_AHEAD_FROM_BYTES: u64 = 2 << 20;
/// The buffer between a compressed file and its decoder.
const COMPRESSED_BUFFER_BYTES: usize = 64 << 10;
/// The chunk size for verification without read-ahead. It is small because a disk serves reads
/// before writes, so a long read would delay the log's fsyncs.
const READ_BACK_BYTES: usize = 128 << 10;
/// The most bytes of one piece that are decoded before the file's checksum is known to match. A
/// corrupt length or count makes the decoder buffer the rest of the file, and the allocation could
/// abort the process. A longer piece may also be valid, and then costs one more pass over the file.
const MAX_UNVERIFIED_PIECE_BYTES: usize = 4 << 20;

/// Verifies a whole snapshot: header, checksums and end. The body remains opaque.
pub fn verify(disk: &DiskRef, path: &Path) -> io::Result<SnapshotEnd> {
    verify_all(SnapshotReader::open(disk, path)?, &mut || Ok(()))
}

/// Does the same as [`verify`] on the calling thread only.
pub(crate) fn verify_inline(disk: &DiskRef, path: &Path) -> io::Result<SnapshotEnd> {
    verify_all(SnapshotReader::open_ahead(disk, path, false)?, &mut || Ok(()))
}

/// Does the same as [`verify`] with what the disk holds, and not the page cache. Calls `throttle`
/// after every piece, which may pause, or abort the verification with an error.
pub fn read_back(
    disk: &DiskRef,
    path: &Path,
    throttle: &mut dyn FnMut() -> io::Result<()>,
) -> io::Result<SnapshotEnd> {
    let _ = disk.open(path, OpenMode::Read)?.evict();
    verify_all(SnapshotReader::open_ahead(disk, path, false)?, throttle)
}

fn verify_all(
    mut reader: SnapshotReader,
    throttle: &mut dyn FnMut() -> io::Result<()>,
) -> io::Result<SnapshotEnd> {
    // Where the body ends is known only at the end of the file. So the last `END_BYTES` that were
    // read stay in `last_bytes` and out of `sum`, for `find_tail` to examine.
    let mut sum = Adler32::from_checksum(reader.sum());
    let mut last_bytes: Vec<u8> = Vec::with_capacity(2 * END_BYTES);

    loop {
        let chunk = reader.fill_buf()?;
        if chunk.is_empty() {
            break;
        }

        let n = chunk.len();
        let (front, back) = chunk.split_at(n.saturating_sub(END_BYTES));
        if !front.is_empty() {
            sum.write(&last_bytes);
            last_bytes.clear();
            sum.write(front);
        }
        last_bytes.extend_from_slice(back);
        let excess = last_bytes.len().saturating_sub(END_BYTES);
        sum.write(&last_bytes[..excess]);
        last_bytes.drain(..excess);

        reader.consume(n);
        throttle()?;
    }

    let (_, end) = find_tail(&sum, &last_bytes)?;
    Ok(end)
}

/// Reads the uncompressed bytes after the header and sums them. Read the body (this is a
/// [`BufRead`]) up to and including its terminator, then call [`SnapshotReader::finish`].
pub struct SnapshotReader {
    path: PathBuf,
    /// The file, until it was verified because of a long piece.
    unverified: Option<FileRef>,
    /// The bytes that were read for the current piece; `None` if the caller decodes no pieces.
    piece_bytes: Option<usize>,
    feed: Feed,
    /// The size of a chunk if no thread reads ahead.
    chunk_bytes: usize,
    chunk: Chunk,
    /// The number of consumed bytes in `chunk`.
    position: usize,
    /// The Adler-32 of all bytes before the chunk.
    sum_before: u32,
    /// The version and database id from the header. Their values are not checked, but the checksum
    /// covers them.
    version_and_db_id: [u8; 12],
}

/// Where a reader gets its chunks.
enum Feed {
    /// The calling thread reads them.
    Inline(Box<dyn Read + Send>),
    /// A thread reads, decompresses and sums chunks ahead, and gets the empty ones back.
    Ahead {
        /// Each chunk comes with the Adler-32 of all bytes before it.
        full: Receiver<io::Result<(Chunk, u32)>>,
        empty: SyncSender<Chunk>,
    },
}

impl SnapshotReader {
    /// Opens a snapshot and reads its header. A thread reads a large one ahead.
    pub fn open(disk: &DiskRef, path: &Path) -> io::Result<Self> {
        Self::open_ahead(disk, path, true)
    }

    /// Returns the file's path, which the errors of this reader do not name.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Verifies the checksums without decoding the body, and calls `on_progress` for each piece.
    ///
    /// # Errors
    /// As [`verify`].
    pub fn verify(self, on_progress: &dyn Fn()) -> io::Result<SnapshotEnd> {
        verify_all(self, &mut || {
            on_progress();
            Ok(())
        })
    }

    fn open_ahead(disk: &DiskRef, path: &Path, may_read_ahead: bool) -> io::Result<Self> {
        Self::of_file(disk.open(path, OpenMode::Read)?, path, may_read_ahead)
    }

    fn of_file(file: FileRef, path: &Path, may_read_ahead: bool) -> io::Result<Self> {
        let size = file.size()?;
        let decompressed = decompress(file.clone())?;
        let feed = if may_read_ahead && size >= READ_AHEAD_FROM_BYTES {
            read_ahead(decompressed)?
        } else {
            Feed::Inline(decompressed)
        };

        let chunk_bytes = if may_read_ahead { CHUNK_BYTES } else { READ_BACK_BYTES };
        let mut reader = Self {
            path: path.to_owned(),
            unverified: Some(file),
            piece_bytes: None,
            feed,
            chunk_bytes,
            chunk: Chunk::default(),
            position: 0,
            sum_before: Adler32::new().finish(),
            version_and_db_id: [0; 12],
        };
        reader.read_header()?;
        Ok(reader)
    }

    fn read_header(&mut self) -> io::Result<()> {
        let mut header = [0; FILE_HEADER.len()];
        self.read_exact(&mut header).map_err(end_as_truncation)?;

        // Java checks neither version nor database id.
        if header[..4] != FILE_HEADER[..4] {
            return Err(corrupt("the snapshot has a bad magic number, expected ZKSN"));
        }
        self.version_and_db_id.copy_from_slice(&header[4..]);
        Ok(())
    }

    /// Decodes the body in pieces, and passes them to `take` in order. `decode` fills a piece, and
    /// returns false when there is none left. It gets used pieces back, whose memory it may use
    /// again. A large body is decoded on a thread of its own, at most `PIECES_AHEAD` pieces
    /// ahead.
    ///
    /// # Errors
    /// When `decode` or `take` fails, which stops the decoding, or when no thread can be started.
    pub fn decode_in_chunks<P: Default + Send, E: From<io::Error> + Send>(
        &mut self,
        mut decode: impl FnMut(&mut Self, &mut P) -> Result<bool, E> + Send,
        mut take: impl FnMut(&mut P) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut decode = move |reader: &mut Self, piece: &mut P| {
            reader.piece_bytes = Some(0);
            decode(reader, piece)
        };

        if matches!(self.feed, Feed::Inline(_)) {
            let mut piece = P::default();
            while decode(self, &mut piece)? {
                take(&mut piece)?;
            }
            return Ok(());
        }
        self.decode_in_background(decode, take)
    }

    fn decode_in_background<P: Default + Send, E: From<io::Error> + Send>(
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
                    let message = outcome.map(|is_filled| is_filled.then_some(piece));
                    if decoded.send(message).is_err() || is_last {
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

    /// Counts the consumed chunk towards the current piece; see [`MAX_UNVERIFIED_PIECE_BYTES`].
    fn verify_if_piece_is_long(&mut self) -> io::Result<()> {
        let Some(piece_bytes) = &mut self.piece_bytes else { return Ok(()) };
        *piece_bytes += self.chunk.len();

        if *piece_bytes > MAX_UNVERIFIED_PIECE_BYTES
            && let Some(file) = &self.unverified
        {
            verify_all(Self::of_file(file.clone(), &self.path, false)?, &mut || Ok(()))?;
            self.unverified = None;
        }
        Ok(())
    }

    /// Returns the Adler-32 of the consumed bytes.
    fn sum(&self) -> u32 {
        let mut sum = Adler32::from_checksum(self.sum_before);
        sum.write(&self.chunk[..self.position]);
        sum.finish()
    }

    /// Returns the version and database id in the header.
    pub(crate) fn version_and_db_id(&self) -> [u8; 12] {
        self.version_and_db_id
    }

    /// Reads and checks the sections after the body.
    pub fn finish(mut self) -> io::Result<SnapshotEnd> {
        let sum = self.sum();
        let mut tail = Vec::new();
        (&mut self).take(MAX_TAIL_BYTES as u64).read_to_end(&mut tail)?;
        read_tail(sum, &tail)
            .map_err(|reason| corrupt(format!("the snapshot is corrupt: {reason}")))
    }
}

impl BufRead for SnapshotReader {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.position == self.chunk.len() {
            self.verify_if_piece_is_long()?;

            // Add the consumed chunk to the checksum. A read-ahead thread does that itself.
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
                    // The thread has exited at the end of the file.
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

/// Returns the uncompressed bytes of a snapshot file.
fn decompress(file: FileRef) -> io::Result<Box<dyn Read + Send>> {
    let compression = detect_compression(&*file)?;
    let bytes = FileReader { file, offset: 0 };
    let buffered = |bytes| io::BufReader::with_capacity(COMPRESSED_BUFFER_BYTES, bytes);
    Ok(match compression {
        Compression::None => Box::new(bytes),
        Compression::Gz => Box::new(flate2::read::MultiGzDecoder::new(buffered(bytes))),
        Compression::Snappy => Box::new(SnappyReader::new(buffered(bytes))),
    })
}

fn read_ahead(mut bytes: Box<dyn Read + Send>) -> io::Result<Feed> {
    let (full_in, full) = sync_channel(CHUNKS_AHEAD);
    let (empty, empty_out) = sync_channel::<Chunk>(CHUNKS_AHEAD + 1);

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
