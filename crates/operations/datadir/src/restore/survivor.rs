//! Reads what the epoch files of a former member say about its data.

use super::{server_directories, state_directory};
use oxkeeper_store::format::epoch_record::{EpochRecord, parse_epoch};
use oxkeeper_store::store::restore::read_if_valid;
use oxkeeper_store::{Directories, RealDisk, names};

/// The data directory of a member.
pub struct Survivor {
    /// Its `dataDir` and `dataLogDir`.
    pub directories: Directories,
    /// The number in `currentEpoch`.
    current: Option<i64>,
    record: Option<EpochRecord>,
}

impl Survivor {
    /// Returns `None` if the source is no data directory of a member.
    pub fn read(from: &Directories) -> Option<Self> {
        let disk = RealDisk::shared();
        let directory = state_directory(from);
        let read_epoch = |name| read_if_valid(&disk, &directory.join(name), parse_epoch);
        let current = read_epoch(names::CURRENT_EPOCH);
        current.or(read_epoch(names::ACCEPTED_EPOCH))?;

        let record = read_if_valid(&disk, &directory.join(names::EPOCH_RECORD), EpochRecord::parse);
        Some(Self { directories: server_directories(from), current, record })
    }

    /// Returns whether only ZooKeeper has written the epoch files.
    pub(super) fn is_of_zookeeper(&self) -> bool {
        self.record.is_none()
    }

    /// Returns whether a discard has begun, and the member has not synchronised since.
    pub(super) fn is_discarded(&self) -> bool {
        self.record.as_ref().is_some_and(|record| record.is_discarded_at(self.current))
    }

    /// Returns a note if the member had a digest mismatch that no later digest has cleared.
    pub fn mismatch_note(&self) -> Option<String> {
        let mismatch = self.record.as_ref()?.mismatch.filter(|range| range.end.is_none())?;
        Some(format!(
            "This member has recorded a digest mismatch at zxid {}. It may be the intact member, \
             because its log has the leader's digests. To restore its data, use --ignore-digests",
            mismatch.first
        ))
    }
}
