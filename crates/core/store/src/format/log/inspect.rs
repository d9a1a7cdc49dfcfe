//! Reads all valid records of a log, including those after corrupt ones.
//!
//! Recovery accepts a missing sector near the end of a log, which a power cut can cause. Backups
//! and verification are stricter, because a zeroed block of acknowledged writes looks the same.

use super::classify::{Found, classify_bad_record, find_record};
use super::{FILE_HEADER, LogBytes, LogEnd, Record, data_end, record_at};
use oxkeeper_proto::Zxid;
use std::io;

/// The result of [`inspect`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Inspection {
    /// The end of the valid records before the first invalid one.
    pub valid_end: usize,
    /// The end of the last byte that is not zero.
    pub data_end: usize,
    /// The zxid of the last valid record anywhere.
    pub last: Option<Zxid>,
    /// The offset and zxid of the first valid record after the last corrupt part. `None` if no
    /// valid record follows a corrupt one.
    pub resumed: Option<(usize, Zxid)>,
    /// Whether the magic number is wrong although data follow it.
    pub has_corrupt_header: bool,
    /// Whether a corrupt record follows the last valid one. A torn tail is not corrupt.
    pub has_corrupt_tail: bool,
}

impl Inspection {
    /// Returns whether any record is corrupt.
    pub fn has_corrupt_records(&self) -> bool {
        self.resumed.is_some() || self.has_corrupt_tail
    }

    /// Describes the corruption, if there is any.
    pub fn corruption(&self) -> Option<String> {
        if self.has_corrupt_records() {
            return Some(format!("invalid record at offset {}", self.valid_end));
        }
        self.has_corrupt_header.then(|| "bad magic number, expected ZKLG".to_owned())
    }
}

/// Passes each valid record from [`LogBytes::begin`] on to `visit`. Holds one record at a time.
pub fn inspect(
    bytes: &mut impl LogBytes,
    mut visit: impl FnMut(&Record<'_>) -> io::Result<()>,
) -> io::Result<Inspection> {
    let data_end = data_end(bytes)?;
    let has_corrupt_header = data_end > FILE_HEADER.len() && bytes.get(0..4)? != &FILE_HEADER[..4];
    let mut offset = bytes.begin();
    let mut found =
        Inspection { valid_end: offset, data_end, has_corrupt_header, ..Inspection::default() };

    let mut previous_end = offset;
    while offset < data_end {
        match record_at(bytes, offset)? {
            Ok(record) => {
                visit(&record)?;
                if offset != previous_end {
                    found.resumed = Some((offset, record.zxid));
                }
                if found.resumed.is_none() {
                    found.valid_end = record.end();
                }
                found.last = Some(record.zxid);
                offset = record.end();
                previous_end = offset;
            }
            Err(problem) => {
                let Found::At(next) = find_record(bytes, offset + 1, data_end)? else {
                    let end = classify_bad_record(bytes, offset, data_end, problem)?;
                    found.has_corrupt_tail = matches!(end, LogEnd::Corrupt(_));
                    break;
                };
                offset = next;
            }
        }
    }
    Ok(found)
}
