//! Copies the records of a transaction log to another file, or over themselves.

use super::Tail;
use crate::disk::DiskFile;
use crate::format::log::{END_OF_RECORD, FILE_HEADER, known_record_at};
use crate::format::log_bytes::{LogBytes as _, WINDOW_BYTES};
use crate::txn_log::reader::LogFile;
use oxkeeper_kernel::files::max_folio_bytes;
use std::io;
use std::ops::Range;

/// A copy is fsynced after this many bytes, so that it does not delay other users of the disk with
/// one long fsync.
const SYNC_INTERVAL_BYTES: usize = 8 << 20;
const BUFFER_BYTES: usize = 1 << 20;

/// Writes a file from front to back.
struct SequentialWriter<'a> {
    to: &'a dyn DiskFile,
    /// The file offset at which `buffer` is written next.
    at: u64,
    buffer: Vec<u8>,
    /// The bytes that were written since the last fsync.
    dirty_bytes: usize,
}

impl<'a> SequentialWriter<'a> {
    fn new(to: &'a dyn DiskFile) -> Self {
        Self { to, at: 0, buffer: Vec::new(), dirty_bytes: 0 }
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.buffer.extend_from_slice(bytes);
        if self.buffer.len() < BUFFER_BYTES { Ok(()) } else { self.flush() }
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.dirty_bytes >= SYNC_INTERVAL_BYTES {
            self.to.sync_data()?;
            self.dirty_bytes = 0;
        }

        self.to.write_all_at(&self.buffer, self.at)?;
        self.at += self.buffer.len() as u64;
        self.dirty_bytes += self.buffer.len();
        self.buffer.clear();
        Ok(())
    }
}

/// Copies a range of a log, whatever it contains, to the beginning of another file.
pub(super) fn copy(file: &LogFile, range: Range<usize>, to: &dyn DiskFile) -> io::Result<()> {
    let mut copy = SequentialWriter::new(to);
    let mut outcome = Ok(());
    file.bytes().pass(range, &mut |piece| {
        outcome = copy.write(piece);
        outcome.is_ok()
    })?;
    outcome.and_then(|()| copy.flush())
}

/// Copies the valid records of the last log and checks each again. The first check read the page
/// cache, which may have dropped those pages since, and the disk may hold something else.
pub(super) fn copy_known_records(file: &LogFile, tail: &Tail, to: &dyn DiskFile) -> io::Result<()> {
    let mut bytes = file.bytes();
    let mut copy = SequentialWriter::new(to);
    copy.write(bytes.get(0..FILE_HEADER.len())?)?;

    let mut offset = FILE_HEADER.len();
    while offset < tail.end {
        let end = known_record_at(&mut bytes, offset)?.ok_or_else(|| changed(file, offset))?.end();
        // The last record may lack its end marker.
        copy.write(bytes.get(offset..end - 1)?)?;
        copy.write(&[END_OF_RECORD])?;
        offset = end;
    }
    copy.flush()
}

fn changed(file: &LogFile, offset: usize) -> io::Error {
    io::Error::other(format!("{} changed while it was being read, at offset {offset}", file.name))
}

/// Writes the records of a range again through `to`, a descriptor of the same file, and checks each
/// first. They are the same bytes at the same offsets, so a crash corrupts none that was durable.
/// The range begins at a record, or at 0 to include the file header.
pub(super) fn overwrite_records(
    file: &LogFile,
    range: Range<usize>,
    to: &dyn DiskFile,
) -> io::Result<()> {
    let folio_bytes = max_folio_bytes();
    let mut bytes = file.bytes();
    let mut pending = Vec::with_capacity(range.len().min(folio_bytes + WINDOW_BYTES));
    let mut written = range.start;
    if written == 0 {
        pending.extend_from_slice(bytes.get(0..FILE_HEADER.len())?);
    }

    while written < range.end {
        let offset = written + pending.len();
        let end = known_record_at(&mut bytes, offset)?.ok_or_else(|| changed(file, offset))?.end();
        // Doubling the buffer for a large record would exceed the memory bound.
        pending.reserve_exact(end - offset);
        pending.extend_from_slice(bytes.get(offset..end - 1)?);
        pending.push(END_OF_RECORD);

        // Write only up to a folio boundary, except at the end of the range. The eviction below
        // drops whole folios, so all records of a folio must have been read by then.
        let until = if end < range.end { end - end % folio_bytes } else { end };
        if until > written {
            // Evict the pages before writing them again. After a failed write they may have a stale
            // block mapping: ext4 can write them into an extent that stays marked as unwritten, and
            // later reads as zeros. New pages get a new mapping. The disk may lack the evicted
            // records, so they must be in `pending` by now.
            let first_folio = written - written % folio_bytes;
            to.evict_range(first_folio as u64..until.next_multiple_of(folio_bytes) as u64)?;
            to.write_all_at(&pending[..until - written], written as u64)?;
            // The disk then works while the next folio is read, which shortens the final fsync.
            to.write_back(written as u64..until as u64, false)?;
            pending.drain(..until - written);
            written = until;
        }
    }
    Ok(())
}
