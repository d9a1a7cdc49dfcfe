//! A summary of the recovered logs, which startup compares with the epoch record.

use crate::txn_log::directory::Mismatch;
use oxkeeper_proto::lineage::{EpochStarts, Milestone};
use oxkeeper_proto::zxid::Zxid;

/// What a start has found in the logs after the loaded snapshot.
#[derive(Clone, Debug, Default)]
pub struct LogSummary {
    /// The zxid of that snapshot, or 0 without one.
    pub snapshot_zxid: Zxid,
    /// The first transaction of each epoch in these logs.
    pub epoch_starts: EpochStarts,
    /// The last transaction of the history.
    pub last: Milestone,
    /// Why these are not the logs that belong to the data directory.
    pub(crate) mismatch: Option<Mismatch>,
    /// First and last zxid of each epoch in the log after the snapshot.
    pub(crate) epochs: Vec<(Zxid, Zxid)>,
    /// The zxids in the names of all logs.
    pub(crate) logs: Vec<Zxid>,
}

impl LogSummary {
    /// Returns whether a log with this first zxid is there.
    pub fn has_log(&self, first: Zxid) -> bool {
        self.logs.contains(&first)
    }

    /// Returns the zxid of a snapshot that is the whole history, and is not empty.
    pub(crate) fn only_snapshot(&self) -> Option<Zxid> {
        let zxid = self.snapshot_zxid;
        (zxid > Zxid::ZERO && self.last == Milestone::unmarked(zxid)).then_some(zxid)
    }

    /// Returns whether the logs have transactions on both sides of a zxid, with or without that
    /// zxid itself.
    pub fn spans(&self, zxid: Zxid) -> bool {
        let is_between = self.logs.iter().any(|first| *first <= zxid)
            && self.logs.iter().any(|first| *first > zxid);
        is_between || self.lacks(zxid)
    }

    /// Returns whether a zxid lies between the snapshot and the end of the history, and yet is in
    /// no log.
    pub fn lacks(&self, zxid: Zxid) -> bool {
        zxid > self.snapshot_zxid
            && zxid <= self.last.zxid
            && !self.epochs.iter().any(|(first, last)| (*first..=*last).contains(&zxid))
    }
}
