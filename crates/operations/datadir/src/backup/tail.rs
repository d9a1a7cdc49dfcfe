//! Reads the records that a server appends to a log, in bounded memory.

use oxkeeper_proto::Zxid;
use oxkeeper_store::disk::{FileRef, read_full};
use oxkeeper_store::format::log::{FILE_HEADER, LogEnd, RECORD_OVERHEAD_BYTES, scan};
use oxkeeper_store::format::log_bytes::LogBytes as _;
use oxkeeper_store::txn_log::reader::LogWindow;
use std::io;

/// The initial and the maximum size of one read. A larger record is read as a whole.
const FIRST_WINDOW_BYTES: usize = 64 << 10;
const MAX_WINDOW_BYTES: usize = 2 << 20;

/// New records of a log.
pub(super) struct NewRecords {
    /// Length of the complete records.
    pub length: usize,
    /// Number of complete records.
    pub count: u64,
    /// The offset of the last record from the start of these records, and its zxid.
    pub last: Option<(u64, Zxid)>,
    /// What follows them.
    pub end: LogEnd,
}

/// Reads the records that are appended to a log.
pub(super) struct TailReader<'a> {
    file: &'a FileRef,
    /// The offset of the next record.
    at: u64,
    /// The number of bytes to read next. It grows while there are records to read.
    window: usize,
}

impl<'a> TailReader<'a> {
    pub(super) fn new(file: &'a FileRef, at: u64) -> Self {
        Self { file, at, window: FIRST_WINDOW_BYTES }
    }

    /// Returns the next valid records, and advances past them.
    pub(super) fn read(&mut self) -> io::Result<(Vec<u8>, NewRecords)> {
        loop {
            // The scanner expects a header before the records.
            let mut bytes = FILE_HEADER.to_vec();
            bytes.resize(FILE_HEADER.len() + self.window, 0);
            let n = read_full(&**self.file, &mut bytes[FILE_HEADER.len()..], self.at)?;
            bytes.truncate(FILE_HEADER.len() + n);

            let mut last = None;
            let mut count = 0;
            let scanned = scan(&bytes, |record| {
                last = Some(((record.offset - FILE_HEADER.len()) as u64, record.zxid));
                count += 1;
            });

            if last.is_none() && n == self.window && scanned.data_end > FILE_HEADER.len() {
                // The next record may be larger than the window. If so, read again with a window
                // that fits it. Its length field follows the checksum of eight bytes.
                let head = &bytes[FILE_HEADER.len()..];
                let length = i32::from_be_bytes(head[8..12].try_into().expect("four bytes"));
                let wanted = usize::try_from(length).unwrap_or(0) + RECORD_OVERHEAD_BYTES;
                if wanted > self.window
                    && self.at + wanted as u64 <= self.file.size()?
                    && (wanted <= MAX_WINDOW_BYTES || self.has_valid_checksum(head, wanted)?)
                {
                    self.window = wanted;
                    continue;
                }
            }

            let length = scanned.valid_end - FILE_HEADER.len();
            self.at += length as u64;
            bytes.drain(..FILE_HEADER.len());
            if last.is_some() {
                self.window = (self.window * 4).min(MAX_WINDOW_BYTES.max(self.window));
            }
            return Ok((bytes, NewRecords { length, count, last, end: scanned.end }));
        }
    }

    /// Verifies the checksum of the next record, which begins with `head`, without holding it. A
    /// corrupt length could otherwise ask for as much memory as the log is long.
    fn has_valid_checksum(&self, head: &[u8], bytes: usize) -> io::Result<bool> {
        let stored = u64::from_be_bytes(head[..8].try_into().expect("eight bytes"));
        let at = self.at as usize;
        let mut log = LogWindow::of(self.file.clone())?;
        // The overhead includes the end marker, the one byte that follows the payload.
        let payload = at + RECORD_OVERHEAD_BYTES - 1..at + bytes - 1;
        Ok(payload.end <= log.length() && u64::from(log.sum(payload)?) == stored)
    }
}
