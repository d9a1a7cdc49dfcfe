//! A transaction log in the backup.
//!
//! Copying resumes at the first invalid record. A corrupt copy is thus repaired in place if the
//! server still has the records, and otherwise stays as it is.

use super::tail::TailReader;
use super::{FileState, size_and_mtime};
use crate::{Failure, OnProgress};
use oxkeeper_proto::Zxid;
use oxkeeper_store::RealDisk;
use oxkeeper_store::disk::{Disk as _, FileRef, OpenMode};
use oxkeeper_store::format::log::{FILE_HEADER, LogEnd, inspect};
use oxkeeper_store::txn_log::reader::LogWindow;
use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

#[derive(Default)]
pub(super) struct CopiedLog {
    pub path: PathBuf,
    /// The end of the valid records before the first invalid one.
    pub end: u64,
    /// Position of the last record, for the comparison with the source.
    pub last_record: u64,
    /// The last valid record, which may be behind corrupt ones.
    pub last_zxid: Option<Zxid>,
    /// What is corrupt in the copy, if anything.
    pub corruption: Option<String>,
    /// Whether the log was compared with the source since it was loaded.
    pub is_compared: bool,
    /// Whether this log was salvaged: it holds the valid records that follow the corruption in a
    /// source log with another name. `None` until that was checked.
    pub is_salvaged: Option<bool>,
    /// The source's mtime when its end was last searched for corruption.
    pub inspected: Option<SystemTime>,
    /// The source's mtime when the copy became complete: the server had begun a later log, and all
    /// records were copied. The log is skipped while that mtime stays the same.
    pub finished: Option<SystemTime>,
    /// Whether the file header must be written, because it is missing or corrupt.
    needs_header: bool,
    /// The size and mtime of the copy after our last read or write, which reveal changes by others.
    state: Option<FileState>,
}

/// The result of [`CopiedLog::extend`].
pub(super) struct Appended {
    pub transactions: u64,
    /// Whether the copied records are followed in the source only by zeros, or by the end of the
    /// file.
    pub is_clean: bool,
}

impl CopiedLog {
    pub(super) fn load(path: &Path) -> io::Result<Self> {
        let state = size_and_mtime(path);
        let mut bytes = LogWindow::of(RealDisk.open(path, OpenMode::Read)?)?;
        let mut last_record = FILE_HEADER.len() as u64;
        let found = inspect(&mut bytes, |record| {
            last_record = record.offset as u64;
            Ok(())
        })?;

        Ok(Self {
            path: path.to_owned(),
            end: found.valid_end as u64,
            last_record,
            last_zxid: found.last,
            corruption: found.corruption(),
            needs_header: found.has_corrupt_header || found.last.is_none(),
            state,
            ..Self::default()
        })
    }

    /// Returns whether nobody else has modified or deleted the file.
    pub(super) fn is_unchanged(&self) -> bool {
        size_and_mtime(&self.path) == self.state
    }

    /// Appends the source's next valid records to the copy, and fsyncs it. A record's offset in the
    /// source is its offset in the copy plus `shift`, which is 0 except for a salvaged log.
    pub(super) fn extend(
        &mut self,
        source: &FileRef,
        source_path: &Path,
        shift: u64,
        progress: OnProgress<'_>,
    ) -> Result<Appended, Failure> {
        let path = self.path.clone();
        let write_error = |error: io::Error| Failure::of_file(&path, &error);
        let target = RealDisk.open(&path, OpenMode::ReadWrite).map_err(write_error)?;
        if self.needs_header {
            target.write_all_at(&FILE_HEADER, 0).map_err(write_error)?;
        }

        let mut tail = TailReader::new(source, self.end + shift);
        let mut transactions = 0;
        let is_clean = loop {
            let (bytes, records) =
                tail.read().map_err(|error| Failure::of_file(source_path, &error))?;
            let Some((last_record, last_zxid)) = records.last else {
                break records.end == LogEnd::Clean;
            };

            // Only a torn tail is truncated, and only when there is a record to replace it.
            if self.corruption.is_none() && target.size().map_err(write_error)? > self.end {
                target.set_size(self.end).map_err(write_error)?;
            }
            target.write_all_at(&bytes[..records.length], self.end).map_err(write_error)?;
            progress(records.length as u64);

            self.last_record = self.end + last_record;
            self.last_zxid = Some(last_zxid);
            self.end += records.length as u64;
            transactions += records.count;
        };

        if std::mem::take(&mut self.needs_header) || transactions > 0 {
            target.sync_data().map_err(write_error)?;
            self.state = size_and_mtime(&path);
            if self.corruption.is_some() {
                *self = Self::load(&path).map_err(write_error)?;
            }
        }
        Ok(Appended { transactions, is_clean })
    }
}
