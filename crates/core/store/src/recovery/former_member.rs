//! Finds out whether a server's former ensemble can serve without it
//! (`member-does-not-serve-alone`). It reads only small files and names, so that a start can refuse
//! before it has locked or repaired anything.

use crate::disk::{Directories, DiskRef, Stored};
use crate::format::clean_marker;
use crate::format::epoch_record::EpochRecord;
use crate::names;

/// Returns whether the other voters were a quorum without this server when it last served. That is
/// unknown, and so false, if ZooKeeper has written a log since.
pub fn had_other_quorum(disk: &DiskRef, directories: &Directories) -> bool {
    let path = directories.snapshots().join(names::EPOCH_RECORD);
    match Stored::read(&**disk, &path, EpochRecord::parse) {
        Stored::Valid(record) => {
            record.had_other_quorum && !has_log_of_zookeeper(disk, directories, &record)
        }
        // A standalone server starts on these with a warning, and so must a former one.
        Stored::Missing | Stored::Corrupt | Stored::Unreadable(_) => false,
    }
}

fn has_log_of_zookeeper(disk: &DiskRef, directories: &Directories, record: &EpochRecord) -> bool {
    let logs = directories.logs();
    let entries = disk.list(&logs).unwrap_or_default();
    let Some(newest) = entries.iter().filter_map(|it| names::log_zxid(&it.name)).max() else {
        return false;
    };

    // A standalone ZooKeeper continues the epoch. But it begins a new log, and unlike Oxkeeper it
    // leaves the marker of the previous one.
    let last_own = clean_marker::named_log(disk, &logs);
    record.is_before_epoch_of(newest) || last_own.is_some_and(|own| own < newest)
}
