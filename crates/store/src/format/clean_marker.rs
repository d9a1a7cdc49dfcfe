//! `oxkeeper.clean`, the marker of a cleanly closed transaction log.

use crate::disk::DiskRef;
use crate::names;
use oxkeeper_proto::Zxid;
use std::path::Path;

/// The mark of a server that has closed its log. It names the log and its end, so that it no longer
/// counts when another server has written since.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CleanMarker {
    pub(crate) log: String,
    pub(crate) end: u64,
    pub(crate) last: Zxid,
}

impl CleanMarker {
    pub(crate) fn text(&self) -> String {
        format!("{} {} {:x}\n", self.log, self.end, self.last)
    }

    pub(crate) fn read(disk: &DiskRef, directory: &Path) -> Option<Self> {
        let text = String::from_utf8(disk.read(&directory.join(names::CLEAN_MARKER)).ok()?).ok()?;
        let mut fields = text.strip_suffix('\n')?.split(' ');
        let mark = Self {
            log: fields.next()?.to_owned(),
            end: fields.next()?.parse().ok()?,
            last: Zxid(i64::from_str_radix(fields.next()?, 16).ok()?),
        };
        fields.next().is_none().then_some(mark)
    }
}
