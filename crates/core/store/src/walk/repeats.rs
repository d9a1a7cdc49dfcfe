//! Recognises the records that ZooKeeper logs a second time after a synchronisation.

use super::Logs;
use crate::format::log::{Record, known_record_at, scan_while};
use crate::format::log_bytes::LogBytes as _;
use crate::txn_log::reader::LogWindow;
use std::io;

pub(super) struct Repeats {
    /// The index of the first log of the walk.
    first: usize,
    /// The position after the original of the last repeated record. Records are repeated in order,
    /// so the next original is probably there.
    cursor: Option<Cursor>,
}

struct Cursor {
    log: usize,
    bytes: LogWindow,
    offset: usize,
}

impl Repeats {
    pub(super) fn new(first: usize) -> Self {
        Self { first, cursor: None }
    }

    /// Returns whether the same bytes came before `record`, which is in the log at `index`.
    pub(super) fn has_original(
        &mut self,
        logs: &dyn Logs,
        index: usize,
        record: &Record<'_>,
    ) -> io::Result<bool> {
        let is_same =
            |earlier: &Record<'_>| earlier.zxid == record.zxid && earlier.payload == record.payload;
        if let Some(cursor) = self.cursor.as_mut().filter(|cursor| cursor.log < index)
            && cursor.offset < cursor.bytes.length()
            && let Some(found) = known_record_at(&mut cursor.bytes, cursor.offset)?.filter(is_same)
        {
            cursor.offset = found.end();
            return Ok(true);
        }

        // Otherwise scan each log that can hold the original, newest first.
        for log in (self.first..=index).rev().filter(|log| logs.list()[*log].zxid <= record.zxid) {
            let mut found = None;
            let mut bytes = logs.open(log)?.bytes();
            scan_while(&mut bytes, |earlier| {
                let is_itself = log == index && earlier.offset >= record.offset;
                found = (!is_itself && is_same(earlier)).then(|| earlier.end());
                found.is_none() && !is_itself
            })?;
            if let Some(offset) = found {
                self.cursor = Some(Cursor { log, bytes, offset });
                return Ok(true);
            }
        }
        Ok(false)
    }
}
