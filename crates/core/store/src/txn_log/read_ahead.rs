//! Read-ahead for one sequential pass over a large transaction log. A thread reads the file while
//! the caller verifies and decodes the records.
//!
//! The thread delivers fixed-size *chunks*. A requested range that spans chunks is *joined*: copied
//! into one buffer. A range that lies elsewhere in the file is read through the *window*, an
//! ordinary [`LogWindow`].

use crate::disk::chunk::Chunk;
use crate::disk::{FileReader, FileRef};
use crate::format::log_bytes::LogBytes;
use crate::txn_log::reader::{LogFile, LogWindow};
use std::io;
use std::ops::Range;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

const CHUNK_BYTES: usize = 512 << 10;
/// The number of chunks that wait for the caller.
const CHUNKS_AHEAD: usize = 3;
/// The length below which a thread costs more than it saves.
const READ_AHEAD_FROM_BYTES: usize = 4 << 20;
/// The longest range that is joined from chunks. A longer one may come from a corrupt length field.
/// It is read through the window instead, which can compute its checksum without buffering all of
/// it.
const MAX_JOINED_BYTES: usize = 4 << 20;

/// The bytes of a log, which a thread reads ahead; see [`LogFile::bytes_with_read_ahead`]. A range
/// that does not continue the pass is read through the window.
pub struct LogReadAhead {
    window: LogWindow,
    /// `None` if no thread reads ahead.
    feed: Option<Feed>,
    chunk: Chunk,
    /// The offset of the chunk.
    chunk_start: usize,
    /// The last range that reached beyond a chunk.
    joined: Vec<u8>,
    /// The offset of `joined`.
    joined_start: usize,
}

/// The channels to the thread that reads ahead, which exits when they are dropped.
struct Feed {
    full: Receiver<io::Result<Chunk>>,
    /// Returns chunks for reuse.
    used: SyncSender<Chunk>,
}

impl LogFile {
    /// Returns the log's bytes for one sequential pass from its first record. If the log is long, a
    /// thread reads ahead, using up to 3 MiB of buffers.
    pub fn bytes_with_read_ahead(&self) -> LogReadAhead {
        LogReadAhead::new(self.file.clone(), self.bytes())
    }
}

impl LogReadAhead {
    pub(crate) fn new(file: FileRef, window: LogWindow) -> Self {
        let is_long = window.length() >= READ_AHEAD_FROM_BYTES;
        // Without a thread the window does all the work.
        let feed = if is_long { spawn_reader(file, window.length()).ok() } else { None };
        Self {
            window,
            feed,
            chunk: Chunk::default(),
            chunk_start: 0,
            joined: Vec::new(),
            joined_start: 0,
        }
    }

    fn chunk_end(&self) -> usize {
        self.chunk_start + self.chunk.len()
    }

    /// Puts a range into `joined`. Returns false if it does not continue the pass.
    fn join(&mut self, range: &Range<usize>) -> io::Result<bool> {
        if self.feed.is_none() || range.len() > MAX_JOINED_BYTES {
            return Ok(false);
        }

        // The range continues the pass if it starts in the current chunk, or in the bytes that were
        // joined last, provided that those reach the current chunk.
        let in_chunk = self.chunk_start..=self.chunk_end();
        let joined = self.joined_start..self.joined_start + self.joined.len();
        if in_chunk.contains(&range.start) {
            self.joined.clear();
            self.joined_start = range.start;
        } else if !joined.contains(&range.start) || !in_chunk.contains(&joined.end) {
            return Ok(false);
        }

        loop {
            let at = self.joined_start + self.joined.len();
            if at >= range.end {
                return Ok(true);
            }
            if at == self.chunk_end() && !self.next_chunk()? {
                return Ok(false);
            }
            let end = range.end.min(self.chunk_end());
            self.joined
                .extend_from_slice(&self.chunk[at - self.chunk_start..end - self.chunk_start]);
        }
    }

    /// Replaces `chunk` with the next one from the thread. Returns false if there is none, which
    /// happens if the file has become shorter since it was opened.
    fn next_chunk(&mut self) -> io::Result<bool> {
        let Some(Feed { full, used }) = &self.feed else { return Ok(false) };
        let Ok(next) = full.recv() else { return Ok(false) };
        let old = std::mem::replace(&mut self.chunk, next?);
        self.chunk_start += old.len();
        let _ = used.try_send(old);
        Ok(true)
    }
}

fn spawn_reader(file: FileRef, length: usize) -> io::Result<Feed> {
    let (filled, full) = sync_channel(CHUNKS_AHEAD);
    let (used, empty) = sync_channel::<Chunk>(CHUNKS_AHEAD + 2);

    std::thread::Builder::new().name("log-read".to_owned()).spawn(move || {
        let mut source = FileReader { file, offset: 0 };
        for _ in 0..length.div_ceil(CHUNK_BYTES) {
            let mut chunk = empty.try_recv().unwrap_or_default();
            let read = chunk.fill(&mut source, CHUNK_BYTES);
            let is_last = chunk.len() < CHUNK_BYTES;
            if filled.send(read.map(|()| chunk)).is_err() || is_last {
                return;
            }
        }
    })?;
    Ok(Feed { full, used })
}

impl LogBytes for LogReadAhead {
    fn length(&self) -> usize {
        self.window.length()
    }

    fn begin(&self) -> usize {
        self.window.begin()
    }

    #[inline]
    fn get(&mut self, range: Range<usize>) -> io::Result<&[u8]> {
        if range.start >= self.chunk_start && range.end <= self.chunk_end() {
            Ok(&self.chunk[range.start - self.chunk_start..range.end - self.chunk_start])
        } else if self.join(&range)? {
            Ok(&self.joined[range.start - self.joined_start..range.end - self.joined_start])
        } else {
            self.window.get(range)
        }
    }

    fn pass(
        &mut self,
        range: Range<usize>,
        visit: &mut dyn FnMut(&[u8]) -> bool,
    ) -> io::Result<()> {
        if range.len() > MAX_JOINED_BYTES || !self.join(&range)? {
            return self.window.pass(range, visit);
        }
        visit(&self.joined[range.start - self.joined_start..range.end - self.joined_start]);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::sim::SimDisk;
    use crate::disk::{DiskRef, OpenMode};
    use crate::format::log::{FILE_HEADER, LogEnd, TXN_HEADER_BYTES, scan_bytes, write_record};
    use std::path::Path;
    use std::sync::Arc;

    /// Records end at, before and after the ends of chunks, and one is too long to be joined.
    #[test]
    fn read_ahead_returns_the_same_records_as_plain_reading() {
        let mut bytes = FILE_HEADER.to_vec();
        let first = CHUNK_BYTES - FILE_HEADER.len() - 13;
        let lengths = [first, CHUNK_BYTES - 18, 40, 700_000, 300_000, 1 << 20, 5 << 20, 50, 9000];
        for (number, length) in lengths.into_iter().enumerate() {
            let mut payload = vec![number as u8 + 1; length.max(TXN_HEADER_BYTES)];
            payload[length - 1] = 0xee;
            write_record(&mut bytes, &payload);
        }
        for corrupt in [None, Some(1_500_000)] {
            let mut bytes = bytes.clone();
            if let Some(at) = corrupt {
                bytes[at] ^= 1;
            }
            let disk = SimDisk::new();
            disk.put(Path::new("/d/log.1"), &bytes);
            let disk: DiskRef = Arc::new(disk);
            let file = LogFile::open(&disk, Path::new("/d"), "log.1").unwrap();
            let (mut ahead, mut windowed) = (Vec::new(), Vec::new());
            let scan =
                scan_bytes(&mut file.bytes_with_read_ahead(), |record| ahead.push(record.end()));
            let expected = scan_bytes(&mut file.bytes(), |record| windowed.push(record.end()));
            assert_eq!((scan.unwrap(), &ahead), (expected.unwrap(), &windowed));
            assert_eq!(ahead.len(), if corrupt.is_some() { 3 } else { lengths.len() });

            // A leader truncates the log after it was opened.
            let writable = disk.open(Path::new("/d/log.1"), OpenMode::ReadWrite).unwrap();
            writable.set_size(ahead[2] as u64).unwrap();
            let scan = scan_bytes(&mut file.bytes_with_read_ahead(), |_| {}).unwrap();
            assert_eq!((scan.valid_end, scan.end), (ahead[2], LogEnd::Clean));
        }
    }
}
