//! Iterates over the log records that recovery has validated, so that the caller can replay them.

use super::{History, LogSegment, OpenError, corrupt};
use crate::format::log::{Record, known_record_at, valid_record_at};
use crate::txn_log::reader::{LogFile, LogWindow};
use oxkeeper_proto::zxid::Zxid;
use std::io;
use std::path::PathBuf;

/// The records after a snapshot, in order, each zxid once. They were checked, and are read again
/// from the files.
#[derive(Clone, Debug, Default)]
pub struct Replay {
    /// The zxid after which the records begin.
    base: Zxid,
    last: Zxid,
    files: Vec<LogFile>,
    segments: Vec<LogSegment>,
    /// The first and last zxid of each epoch.
    epochs: Vec<(Zxid, Zxid)>,
}

impl Replay {
    pub(crate) fn new(base: Zxid, files: Vec<LogFile>, history: &History) -> Self {
        Self {
            base,
            last: history.last,
            files,
            segments: history.pieces.clone(),
            epochs: history.epochs.clone(),
        }
    }

    /// Returns the zxid of the last record. Without records, returns the zxid after which they
    /// would begin.
    pub fn last(&self) -> Zxid {
        self.last
    }

    /// Returns the length of all records in the files.
    pub fn bytes(&self) -> u64 {
        self.segments.iter().map(|segment| (segment.to - segment.from) as u64).sum()
    }

    /// Returns the number of log files that have records to replay.
    pub fn log_count(&self) -> usize {
        self.segments.len()
    }

    /// Returns whether there is a record with this zxid.
    pub fn contains(&self, zxid: Zxid) -> bool {
        self.epochs.iter().any(|(first, last)| *first <= zxid && zxid <= *last)
    }

    /// Returns the zxid of the first record after this one.
    pub fn first_after(&self, zxid: Zxid) -> Option<Zxid> {
        let (first, _) = self.epochs.iter().find(|(_, last)| *last > zxid)?;
        Some((*first).max(zxid.next()))
    }

    /// Returns the records from the first on.
    pub fn records(&self) -> Records<'_> {
        Records { replay: self, bytes: None, segment: 0, offset: 0, last: self.base }
    }
}

/// Reads the records of a [`Replay`] one by one, through a window.
pub struct Records<'a> {
    replay: &'a Replay,
    /// The file of the current segment; `None` until it is first read.
    bytes: Option<LogWindow>,
    /// The index of the current segment.
    segment: usize,
    /// The offset of the next record, once the file is open.
    offset: usize,
    last: Zxid,
}

impl Records<'_> {
    /// Returns the next record; `None` after the last.
    ///
    /// # Errors
    /// When a file cannot be read, or has changed since it was checked.
    pub fn read_next(&mut self) -> Result<Option<Record<'_>>, OpenError> {
        // The record is looked up again after the loop, because the borrow checker does not let
        // the loop return a reference into `self.bytes`.
        let (file, at) = loop {
            let Some(segment) = self.replay.segments.get(self.segment) else { return Ok(None) };
            let file = &self.replay.files[segment.file];
            if self.bytes.is_none() {
                self.offset = segment.from;
            }
            let bytes = self.bytes.get_or_insert_with(|| file.bytes());
            if self.offset >= segment.to {
                self.bytes = None;
                self.segment += 1;
                continue;
            }

            let at = self.offset;
            let record = known_record_at(bytes, at).map_err(|error| read_error(file, error))?;
            let Some(record) = record else { return Err(changed_error(file, at)) };
            self.offset = record.end();

            // A segment still contains the records that Java has repeated.
            if record.zxid > self.last {
                self.last = record.zxid;
                break (file, at);
            }
        };

        let bytes = self.bytes.as_mut().expect("opened above");
        valid_record_at(bytes, at).map(Some).map_err(|error| read_error(file, error))
    }
}

fn read_error(file: &LogFile, error: io::Error) -> OpenError {
    OpenError::Io(PathBuf::from(&file.name), error)
}

fn changed_error(file: &LogFile, offset: usize) -> OpenError {
    let reason = format!(
        "The transaction log changed while it was being read: {} at offset {offset}.",
        file.name
    );
    corrupt(reason, "Restart the server. If a file is corrupt, the startup error names it.").into()
}
