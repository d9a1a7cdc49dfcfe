//! Prepares a server's directories for a restored snapshot, and passes the restore marker on to the
//! server that starts on it.

use super::{INITIALIZE, Store};
use crate::disk::atomic_file::set_aside;
use crate::disk::{Directories, DiskRef, Stored};
use crate::format::epoch_record::{EpochRecord, parse_epoch};
use crate::{names, restore_marker};
use oxkeeper_proto::RestoreMarker;
use std::io;
use std::path::Path;

/// The label of the state files that a restore sets aside.
pub const GIVEN_UP: &str = "given-up";

impl Store {
    /// Returns the marker, if the history at startup was only the snapshot that it describes.
    pub fn restore_marker(&self) -> Option<&RestoreMarker> {
        self.restore_marker.as_ref()
    }

    /// Removes the marker, once the server serves in an epoch that is durable. A marker that a
    /// failure or a power cut leaves behind has no effect from then on.
    pub fn remove_restore_marker(&self) {
        let _ = self.disk.remove(&self.directories.snapshots().join(names::RESTORE_MARKER));
    }
}

/// Writes the marker with the highest epoch of the directories, and sets `initialize` aside. Call it
/// before [`super::adopt::replace_history`], so that no crash leaves the snapshot without these.
///
/// # Errors
/// When the disk fails.
pub fn prepare(disk: &DiskRef, directories: &Directories, marker: RestoreMarker) -> io::Result<()> {
    let replaced_epoch = highest_epoch(disk, directories)?;
    let marker = RestoreMarker { replaced_epoch, ..marker };
    restore_marker::write(disk, &directories.snapshots(), &marker)?;

    // With that file, the restored member could roll back members that were not restored.
    set_aside(disk, &directories.log.join(INITIALIZE), GIVEN_UP)?;
    disk.sync_directory(&directories.log)
}

/// Returns the highest epoch that any intact file in the directories shows.
pub(super) fn highest_epoch(disk: &DiskRef, directories: &Directories) -> io::Result<u32> {
    let directory = directories.snapshots();
    let read_epoch = |name| read_if_valid(disk, &directory.join(name), parse_epoch).unwrap_or(0);
    let mut highest =
        read_epoch(names::ACCEPTED_EPOCH).max(read_epoch(names::CURRENT_EPOCH)) as u32;

    if let Some(record) =
        read_if_valid(disk, &directory.join(names::EPOCH_RECORD), EpochRecord::parse)
    {
        highest = highest.max(record.accepted as u32);
        highest = highest.max(record.last_committed.map_or(0, |it| it.zxid.epoch()));
    }
    if let Stored::Valid(marker) = restore_marker::read(&**disk, &directory) {
        highest = highest.max(marker.replaced_epoch);
    }

    // A standalone server has no epoch files.
    for directory in [directory, directories.logs()] {
        for entry in disk.list(&directory)? {
            highest = highest.max(names::data_file_zxid(&entry.name).map_or(0, |it| it.epoch()));
        }
    }
    Ok(highest)
}

/// Reads a state file of data that is given up, and so may be in any condition.
pub fn read_if_valid<T>(disk: &DiskRef, path: &Path, parse: fn(&[u8]) -> Option<T>) -> Option<T> {
    match Stored::read(&**disk, path, parse) {
        Stored::Valid(content) => Some(content),
        Stored::Missing | Stored::Corrupt | Stored::Unreadable(_) => None,
    }
}
