//! Compares a transaction log in the backup (the *copy*) with the server's log of the same name
//! (the *source*). Either may be corrupt.
//!
//! The backup uses the result to decide whether the server has abandoned records that were already
//! copied, as after a truncation by a new leader, or whether the server's log is merely corrupt.

use oxkeeper_proto::Zxid;
use oxkeeper_store::disk::{FileRef, read_full};
use oxkeeper_store::format::log::{FILE_HEADER, inspect, scan, write_record};
use oxkeeper_store::format::log_bytes::LogBytes as _;
use oxkeeper_store::txn_log::reader::LogWindow;
use std::io;

const COMPARE_CHUNK_BYTES: usize = 1 << 20;

/// Describes the records that are valid in a copied log, but missing or different in its source.
pub(super) struct Difference {
    /// The offset of the first differing record.
    pub offset: usize,
    /// The zxid of the last record before `offset`, which both logs have; `None` if there is none.
    pub common: Option<Zxid>,
    /// The zxid of the last differing record.
    pub last: Zxid,
    /// Whether the source has a different, valid record at the offset of a differing record.
    /// Corruption would leave an invalid record, so the server has rewritten its log.
    pub is_rewritten: bool,
}

impl Difference {
    /// Compares each valid record of `copy` with the bytes at the same offset in `source`. Returns
    /// `None` if all are equal. Records that only the source has are no difference.
    pub(super) fn find(source: FileRef, copy: FileRef) -> io::Result<Option<Self>> {
        let mut source = LogWindow::of(source)?;
        let mut difference = None;
        let mut common = None;
        let mut copied_bytes = Vec::new();

        inspect(&mut LogWindow::of(copy)?, |record| {
            // `inspect` passes only the payload, so encode the record again to get its bytes.
            copied_bytes.clear();
            write_record(&mut copied_bytes, record.payload);
            let offset = record.offset;
            let source_bytes = if record.end() <= source.length() {
                source.get(offset..record.end())?
            } else {
                &[]
            };
            if source_bytes == copied_bytes {
                common = Some(record.zxid);
                return Ok(());
            }

            let last = record.zxid;
            let difference =
                difference.get_or_insert(Self { offset, common, last, is_rewritten: false });
            difference.last = last;

            // Check whether the source's bytes begin with a valid record. `scan` parses whole logs,
            // so it needs a file header in front of them.
            let as_log = [&FILE_HEADER[..], source_bytes].concat();
            let is_valid_record = scan(&as_log, |_| {}).last.is_some();
            difference.is_rewritten |= is_valid_record;
            Ok(())
        })?;
        Ok(difference)
    }
}

/// Returns whether two files have the same bytes in `from..to`. Returns false if either ends before
/// `to`.
pub(super) fn is_range_equal(
    left: &FileRef,
    right: &FileRef,
    from: u64,
    to: u64,
) -> io::Result<bool> {
    let mut at = from;
    let mut left_chunk = vec![0; COMPARE_CHUNK_BYTES];
    let mut right_chunk = vec![0; COMPARE_CHUNK_BYTES];

    while at < to {
        let n = usize::try_from(to - at).unwrap_or(usize::MAX).min(left_chunk.len());
        if read_full(&**left, &mut left_chunk[..n], at)? != n
            || read_full(&**right, &mut right_chunk[..n], at)? != n
            || left_chunk[..n] != right_chunk[..n]
        {
            return Ok(false);
        }
        at += n as u64;
    }
    Ok(true)
}
