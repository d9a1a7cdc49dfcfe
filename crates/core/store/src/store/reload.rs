//! What a reload needs from the store: the size of the replay, and the offsets that let the next
//! process skip the rest of the log.

use super::Store;
use crate::disk::OpenMode;
use crate::format::log::{FILE_HEADER, known_record_at};
use crate::names;
use crate::recovery::LogHandoff;
use crate::snapshot::SnapshotWriter;
use crate::txn_log::reader::LogFile;
use oxkeeper_proto::Zxid;
use std::io;

/// The amount of log that a new process would have to replay after the newest snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplaySize {
    /// The number of transactions.
    pub txns: u64,
    /// Their length.
    pub bytes: u64,
    /// The length of the records in these files that the snapshot already covers. Recovery reads
    /// them too, unless it gets a [`LogHandoff`].
    pub covered_bytes: u64,
}

impl Store {
    /// Indexes the record at which the newest snapshot ends, and measures the log after it.
    pub fn measure_replay(&self) -> ReplaySize {
        let index = &self.inventory.logs;
        let base = self.inventory.base_zxid();
        if let Some((entry, _)) = self.locate(base) {
            index.add_entry(entry);
        }

        let mut size = ReplaySize { txns: index.count_after(base), ..ReplaySize::default() };
        for log in index.opened_after(base) {
            let end = log.end.or_else(|| self.find_log_end(log.first).ok());
            let covered_bytes = index.offset(log.first, base).unwrap_or(0);
            size.covered_bytes += covered_bytes;
            size.bytes += end.unwrap_or(0).saturating_sub(covered_bytes);
        }
        size
    }

    /// Finds the end of an earlier process's log. The file's size includes preallocated zeros.
    fn find_log_end(&self, log: Zxid) -> io::Result<u64> {
        let file = LogFile::open(&self.disk, &self.directories.logs(), &names::log_name(log))?;
        let indexed = self.inventory.logs.offset(log, Zxid(i64::MAX));
        let mut end = indexed.map_or(FILE_HEADER.len(), |offset| offset as usize);
        let mut bytes = file.bytes();
        while let Some(record) = known_record_at(&mut bytes, end)? {
            end = record.end();
        }
        Ok(end as u64)
    }

    /// Makes the snapshot of `writer` fail if it would leave fewer than `bytes` free on the file
    /// system of the transaction log.
    pub fn reserve_log_space(&self, writer: &mut SnapshotWriter, bytes: u64) {
        let newest = self.inventory.logs.newest().map(|log| self.log_path(log.first));
        let log = newest.and_then(|path| self.disk.open(&path, OpenMode::Read).ok());
        writer.reserve_log_space(log, bytes);
    }

    /// Describes the logs for the next process. They must have been verified and closed.
    pub fn log_handoff(&self) -> LogHandoff {
        LogHandoff { closed: self.durable_end.clean_marker(), index: self.inventory.logs.entries() }
    }
}
