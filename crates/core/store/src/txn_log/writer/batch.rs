//! Encodes a batch of records and splits it into writes.
//!
//! The *window* is the part of the batch that is not yet fsynced. It must not exceed
//! [`MAX_BATCH_BYTES`], because recovery accepts lost sectors only that close to the end of a log.

use crate::disk::DiskFile;
use crate::format::clean_marker::ContentHash;
use crate::format::log::{
    END_OF_RECORD, FILE_HEADER, MAX_BATCH_BYTES, PIECE_BYTES, RECORD_OVERHEAD_BYTES, encode_record,
    encode_record_head,
};
use std::io;

/// Payloads of this length or more are written directly instead of through the buffer. For them,
/// the copy would cost more than the two extra writes.
const MIN_UNBUFFERED_BYTES: usize = 128 << 10;
/// A record is split at multiples of this file offset, so that a crash between its writes leaves
/// whole sectors, like any interrupted write.
const BLOCK_BYTES: usize = 4096;

/// Writes a batch in pieces of whole records. It fsyncs only to keep the unsynced records within
/// [`MAX_BATCH_BYTES`].
pub(super) struct BatchWriter<'a> {
    pub file: &'a dyn DiskFile,
    /// The bytes that are not written yet.
    pub buffer: &'a mut Vec<u8>,
    /// Their offset in the file.
    pub at: u64,
    /// The offset of the first record of this batch that is not wholly durable.
    pub window_start: u64,
    pub force_sync: bool,
    /// The running hash of the file's records, to which each record is added.
    pub hash: &'a mut ContentHash,
}

impl BatchWriter<'_> {
    /// Adds a record to the batch. First writes the buffered records if the buffer would get too
    /// large, and also fsyncs them if the window would.
    pub(super) fn record(&mut self, payload: &[u8]) -> io::Result<()> {
        let length = self.buffer.len() + payload.len() + RECORD_OVERHEAD_BYTES;
        let exceeds_window = self.exceeds_window(length);
        // The first condition is true if the buffer has records, and not just the file header.
        if self.buffer.len() > FILE_HEADER.len() && (exceeds_window || length > PIECE_BYTES) {
            self.write()?;
            if exceeds_window {
                self.sync()?;
                self.window_start = self.at;
            }
        }

        if (MIN_UNBUFFERED_BYTES..=PIECE_BYTES).contains(&payload.len()) {
            return self.large_record(payload);
        }
        self.hash.add(encode_record(self.buffer, payload));
        Ok(())
    }

    /// Writes a large record without copying all of it. The whole blocks in the middle of the
    /// payload are written directly, and only its two ends go through the buffer. The record must
    /// fit into the window.
    #[inline(never)]
    fn large_record(&mut self, payload: &[u8]) -> io::Result<()> {
        self.hash.add(encode_record_head(self.buffer, payload));
        let offset = self.at + self.buffer.len() as u64;
        let (start, rest) = payload.split_at(BLOCK_BYTES - (offset % BLOCK_BYTES as u64) as usize);
        self.buffer.extend_from_slice(start);
        self.write()?;

        // Keep at least one block of the payload in the buffer. `record` fsyncs for a full window
        // only if the buffer has data, so an empty buffer would let the next record exceed the
        // window.
        let (middle, end) = rest.split_at((rest.len() / BLOCK_BYTES - 1) * BLOCK_BYTES);
        self.file.write_all_at(middle, self.at)?;
        self.at += middle.len() as u64;

        self.buffer.extend_from_slice(end);
        self.buffer.push(END_OF_RECORD);
        Ok(())
    }

    fn exceeds_window(&self, buffered: usize) -> bool {
        self.at + buffered as u64 - self.window_start > MAX_BATCH_BYTES as u64
    }

    /// Writes the buffer. A single record that exceeds [`MAX_BATCH_BYTES`] is fsynced in pieces.
    pub(super) fn write(&mut self) -> io::Result<()> {
        let buffer = std::mem::take(self.buffer);
        let is_oversized = self.exceeds_window(buffer.len());
        for (nth, piece) in buffer.chunks(PIECE_BYTES).enumerate() {
            if nth > 0 && is_oversized {
                self.sync()?;
            }
            self.file.write_all_at(piece, self.at)?;
            self.at += piece.len() as u64;
        }

        *self.buffer = buffer;
        self.buffer.clear();
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        // Hide the error's kind, so that the caller does not treat ENOSPC as a full disk that
        // allows a retry. That is right for a write, but every failed fsync is final.
        if self.force_sync { self.file.sync_data().map_err(io::Error::other) } else { Ok(()) }
    }
}
