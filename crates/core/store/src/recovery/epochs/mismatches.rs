//! Records a member's digest mismatches in `oxkeeper.epochs` (`mismatch-survives-restart`).
//!
//! A mismatch is recorded before the last committed zxid passes it. So each mismatch that a member
//! had at run time is either recorded, or begins after that zxid. ZooKeeper records none, so
//! a start does that for a log that ZooKeeper wrote last.

use super::EpochFiles;
use crate::format::epoch_record::EpochRecord;
use oxkeeper_proto::mismatch::MismatchRange;
use std::io;

impl EpochFiles {
    /// Records the last run of mismatches, or that there is none, and whether ZooKeeper logged its
    /// last digest. Writes only if that is new.
    ///
    /// # Errors
    /// When the disk fails. The earlier record stays.
    pub fn record_mismatch(
        &self,
        mismatch: Option<MismatchRange>,
        is_from_zookeeper: bool,
    ) -> io::Result<()> {
        let _changing = self.lock();
        let is_new = |record: &EpochRecord| {
            record.mismatch != mismatch || record.is_mismatch_from_zookeeper != is_from_zookeeper
        };
        match self.record_for_update()? {
            Some(record) if is_new(&record) => self.write_record(&EpochRecord {
                mismatch,
                is_mismatch_from_zookeeper: is_from_zookeeper,
                ..record
            }),
            // A record that is derived from the epoch files would not say that the member is new.
            Some(_) | None => Ok(()),
        }
    }
}
