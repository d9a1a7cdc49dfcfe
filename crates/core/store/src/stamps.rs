//! Small files beside the snapshots that say when something last happened: when a member served,
//! and when a backup succeeded. A server and the backups of its directory exchange them.
//!
//! They are never fsynced, because no data depends on them. A stamp that is missing or corrupt
//! says nothing.

use crate::disk::stored::{checked_text, checksum};
use crate::disk::{Disk, OpenMode, RealDisk, Stored};
use crate::format::epoch_record::{EpochRecord, parse_epoch};
use crate::names;
use std::io;
use std::path::Path;
use std::time::SystemTime;

/// An event whose last time is recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stamp {
    /// A member was serving. It rewrites the file even while it does not serve, so the file's mtime
    /// shows when Oxkeeper last ran.
    Served,
    /// A backup of either kind was verified and saved.
    Backup,
    /// The same, for a backup that keeps daily states.
    ScheduledBackup,
}

impl Stamp {
    /// Returns the name of its file.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Served => "oxkeeper.served",
            Self::Backup => "oxkeeper.last-backup",
            Self::ScheduledBackup => "oxkeeper.last-scheduled-backup",
        }
    }

    /// Returns the recorded time in milliseconds since 1970. `directory` is a `version-2`.
    pub fn read(self, disk: &dyn Disk, directory: &Path) -> Option<i64> {
        let parse = |bytes: &[u8]| checked_text(bytes)?.parse().ok();
        match Stored::read(disk, &directory.join(self.name()), parse) {
            Stored::Valid(time_ms) => Some(time_ms),
            Stored::Missing | Stored::Corrupt | Stored::Unreadable(_) => None,
        }
    }

    /// Records a time.
    ///
    /// # Errors
    /// The directory cannot be written.
    pub fn write(self, disk: &dyn Disk, directory: &Path, time_ms: i64) -> io::Result<()> {
        let time = time_ms.to_string();
        let text = format!("{time} {}\n", checksum(&time));
        let path = directory.join(self.name());

        // Some file systems flush a file that replaces another, so the frequent stamp is
        // overwritten in place. A backup may run as root, which must follow no link here.
        let existing = (self == Self::Served).then(|| disk.open(&path, OpenMode::ReadWrite));
        let file = match existing {
            Some(Ok(file)) => file,
            _ => disk.open(&path, OpenMode::Create)?,
        };
        file.write_all_at(text.as_bytes(), 0)?;
        file.set_size(text.len() as u64)
    }
}

/// Records a good backup.
///
/// # Errors
/// The directory cannot be written.
pub fn record_backup(
    disk: &dyn Disk,
    directory: &Path,
    is_scheduled: bool,
    time_ms: i64,
) -> io::Result<()> {
    if is_scheduled {
        Stamp::ScheduledBackup.write(disk, directory, time_ms)?;
    }
    Stamp::Backup.write(disk, directory, time_ms)
}

/// Returns when the member last served, and the mtime of that stamp. Returns `None` if that is
/// unknown, or if ZooKeeper has run in the directory since.
pub fn last_served(directory: &Path) -> Option<(i64, SystemTime)> {
    let modified = |name: &str| directory.join(name).metadata().and_then(|it| it.modified()).ok();
    let served_ms = Stamp::Served.read(&RealDisk, directory)?;
    let written = modified(Stamp::Served.name())?;

    // ZooKeeper rewrites `currentEpoch` whenever it joins a leader, even in the same epoch.
    let record = Stored::read(&RealDisk, &directory.join(names::EPOCH_RECORD), EpochRecord::parse);
    let accepted = Stored::read(&RealDisk, &directory.join(names::ACCEPTED_EPOCH), parse_epoch);
    let has_zookeeper_run = modified(names::CURRENT_EPOCH) > Some(written)
        || matches!((record, accepted), (Stored::Valid(record), Stored::Valid(accepted))
            if record.has_zookeeper_run(Some(accepted)));
    (!has_zookeeper_run).then_some((served_ms, written))
}
