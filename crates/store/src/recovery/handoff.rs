//! What the process before a reload knows of its logs, so that the next one need not read the
//! records that its snapshot covers. It is never stored: any other start validates whole files.

use crate::format::clean_marker::CleanMarker;
use crate::format::log::known_record_at;
use crate::txn_log::index::IndexEntry;
use crate::txn_log::reader::LogFile;
use oxkeeper_proto::Zxid;

/// The state of closed and verified logs. The default knows nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogHandoff {
    /// Repeats `oxkeeper.clean`, for which a full disk may have had no space.
    pub(crate) closed: Option<CleanMarker>,
    pub(crate) index: Vec<IndexEntry>,
}

impl LogHandoff {
    /// Encodes it as lines that begin with a key. Later releases may only add keys.
    pub fn to_text(&self) -> String {
        let closed = self.closed.iter().map(|marker| format!("closed {}", marker.text()));
        let records = self
            .index
            .iter()
            .map(|it| format!("record {} {} {}\n", it.log.0, it.zxid.0, it.offset));
        closed.chain(records).collect()
    }

    /// Decodes [`Self::to_text`]. Unknown lines are ignored, which only makes recovery read more.
    pub fn parse(text: &str) -> Self {
        let values = |key| text.split_inclusive('\n').filter_map(move |it| it.strip_prefix(key));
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

    /// Lets the first log begin at the last known record that the snapshot at `base` covers.
    /// Returns the index up to there, or nothing if the file does not match it.
    pub(super) fn skip_covered(&self, files: &mut [LogFile], base: Zxid) -> Vec<IndexEntry> {
        let covered: Vec<_> = self.index.iter().copied().filter(|it| it.zxid <= base).collect();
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
