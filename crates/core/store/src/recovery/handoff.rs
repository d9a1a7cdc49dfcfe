//! [`LogHandoff`]: the information about the transaction logs that a server passes to its successor
//! in a reload.
//!
//! Recovery normally validates each log from its first record, including the records that the
//! snapshot already contains (the *covered* records). The old process has just verified and closed
//! the logs, so the new process can skip the covered records. For that it needs their offsets.
//!
//! The handoff is never stored in the data directory, so every other start validates whole files.

use crate::format::clean_marker::CleanMarker;
use crate::format::log::known_record_at;
use crate::txn_log::index::IndexEntry;
use crate::txn_log::reader::LogFile;
use oxkeeper_proto::Zxid;

/// Describes logs that the previous process has verified and closed. The default value is empty,
/// and is used for a start that is not a reload.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogHandoff {
    /// States that the last log was fsynced and closed. `oxkeeper.clean` says the same, but the
    /// previous process may have been unable to write that file on a full disk.
    pub(crate) closed: Option<CleanMarker>,
    /// The offsets of some log records, in the order of their zxids.
    pub(crate) index: Vec<IndexEntry>,
}

impl LogHandoff {
    /// Encodes the handoff as lines that each begin with a key, `closed` or `record`. Another
    /// release may parse the text, so later releases may add keys but must not change these.
    pub fn to_text(&self) -> String {
        let closed = self.closed.iter().map(|marker| format!("closed {}", marker.text()));
        let records = self
            .index
            .iter()
            .map(|entry| format!("record {} {} {}\n", entry.log.0, entry.zxid.0, entry.offset));
        closed.chain(records).collect()
    }

    /// Decodes [`Self::to_text`]. Unknown lines are ignored, which only makes recovery read more.
    pub fn parse(text: &str) -> Self {
        // Each value keeps its newline, which `CleanMarker::parse` requires.
        let values =
            |key| text.split_inclusive('\n').filter_map(move |line| line.strip_prefix(key));
        let parse_entry = |value: &str| {
            let mut numbers = value.trim_end().split(' ');
            Some(IndexEntry {
                log: Zxid(numbers.next()?.parse().ok()?),
                zxid: Zxid(numbers.next()?.parse().ok()?),
                offset: numbers.next()?.parse().ok()?,
            })
        };

        Self {
            closed: values("closed ").find_map(CleanMarker::parse),
            index: values("record ").filter_map(parse_entry).collect(),
        }
    }

    /// Makes recovery skip the records that the snapshot at `base` covers: `files[0]` is then read
    /// from the last indexed record at or before `base`, if that record is in this file.
    ///
    /// Returns the index entries up to `base`, which recovery cannot collect from records that it
    /// skips. If the file does not have the expected record at the indexed offset, nothing is
    /// skipped and no entries are returned.
    pub(super) fn skip_covered(&self, files: &mut [LogFile], base: Zxid) -> Vec<IndexEntry> {
        let covered: Vec<_> =
            self.index.iter().copied().filter(|entry| entry.zxid <= base).collect();
        if let (Some(file), Some(entry)) = (files.first_mut(), covered.last())
            && entry.log == file.zxid
        {
            match known_record_at(&mut file.bytes(), entry.offset as usize) {
                Ok(Some(record)) if record.zxid == entry.zxid => {}
                _ => return Vec::new(),
            }
            *file = file.clone().from(Some(entry.offset));
        }
        covered
    }
}
