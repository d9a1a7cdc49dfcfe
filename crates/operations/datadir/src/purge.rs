//! Deletes old snapshots and logs, as Java's PurgeTxnLog does. The server may be running. Only
//! snapshots that were read completely count, while Java checks their last bytes only.

use crate::{Calendar, Failure};
use oxkeeper_proto::Zxid;
use oxkeeper_store::disk::list_by_zxid;
use oxkeeper_store::store::purge::{obsolete_logs, oldest_retained};
use oxkeeper_store::{Disk as _, DiskRef, RealDisk, names, snapshot};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

/// The smallest number of snapshots to keep.
pub const MIN_RETAINED: i32 = 3;

/// What a purge has deleted, and has failed to delete.
#[derive(Debug, Default)]
pub struct Purged {
    /// The number of deleted files.
    pub deleted: usize,
    /// The obsolete files that remain, each with the reason.
    failed: Vec<(PathBuf, io::Error)>,
}

impl Purged {
    /// Deletes a file, and returns whether it is gone.
    pub(crate) fn delete(&mut self, path: &Path) -> bool {
        match std::fs::remove_file(path) {
            Ok(()) => self.deleted += 1,
            // The server's own purge may run at the same time.
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => {
                self.failed.push((path.to_owned(), error));
                return false;
            }
        }
        true
    }

    /// Checks that every obsolete file was deleted.
    ///
    /// # Errors
    /// A file remains. The message names the first one.
    pub fn check_complete(&self) -> Result<(), Failure> {
        let Some((path, error)) = self.failed.first() else { return Ok(()) };
        Err(Failure::unexpected(format!(
            "Cannot delete {} of the old files: {}: {error}",
            self.failed.len(),
            path.display()
        )))
    }
}

/// Deletes all but the newest `retain` healthy snapshots, and the logs that only older ones need.
/// Prints the name of each deleted file. The directories are those of zoo.cfg, or the `version-2`
/// in them.
///
/// # Errors
/// A directory cannot be read.
pub fn purge(
    log_directory: &Path,
    snapshot_directory: &Path,
    retain: usize,
    calendar: &dyn Calendar,
    out: &mut dyn Write,
    err: &mut dyn Write,
) -> Result<Purged, Failure> {
    let logs = version_directory(log_directory)?;
    let snapshots = version_directory(snapshot_directory)?;
    let mut purged = Purged::default();
    for path in obsolete_files(&logs, &snapshots, retain, err)? {
        let modified =
            std::fs::metadata(&path).and_then(|metadata| metadata.modified()).unwrap_or(UNIX_EPOCH);
        let epoch_ms =
            modified.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as i64);
        writeln!(out, "Removing file: {}\t{}", calendar.medium(epoch_ms), path.display())?;
        if !purged.delete(&path) {
            writeln!(err, "Failed to remove {}", path.display())?;
        }
    }
    Ok(purged)
}

/// Returns the files of two `version-2` directories that [`purge`] deletes, in that order.
pub(crate) fn obsolete_files(
    logs: &Path,
    snapshots: &Path,
    retain: usize,
    err: &mut dyn Write,
) -> Result<Vec<PathBuf>, Failure> {
    // The files of two histories are mixed until then, and the new one may have the lower zxids.
    if snapshots.join(names::ADOPTION_PLAN).exists() {
        writeln!(err, "Purging nothing: the next start finishes a replacement of the data")?;
        return Ok(Vec::new());
    }

    let disk = RealDisk::shared();
    let found = list(&disk, snapshots, names::snapshot_zxid)?;

    let is_intact = |name: &String| -> io::Result<bool> {
        let path = snapshots.join(name);
        let Err(error) = snapshot::verify(&disk, &path) else { return Ok(true) };
        writeln!(err, "Invalid snapshot {} does not count as retained: {error}", path.display())?;
        Ok(false)
    };
    let oldest_kept = oldest_retained(found.iter().rev(), String::as_str, retain, is_intact)?;
    let Some(oldest_kept) = oldest_kept else { return Ok(Vec::new()) };

    // Snapshots go first, so that an interrupted purge leaves none without the log after it. (Java
    // deletes logs first.)
    let mut obsolete: Vec<PathBuf> = found
        .iter()
        .filter(|(zxid, _)| *zxid < oldest_kept)
        .map(|(_, name)| snapshots.join(name))
        .collect();

    let old_logs = obsolete_logs(&disk, logs, oldest_kept);
    obsolete.extend(old_logs.map_err(|error| Failure::of_file(logs, &error))?);
    Ok(obsolete)
}

/// Returns the directory with the files: this one if it is a `version-2`, or else the `version-2`
/// in it, which is created if it is missing (as in Java).
fn version_directory(directory: &Path) -> Result<PathBuf, Failure> {
    if directory.file_name().is_some_and(|name| name == names::VERSION_DIRECTORY) {
        return Ok(directory.to_owned());
    }
    let below = directory.join(names::VERSION_DIRECTORY);
    if !below.is_dir() {
        RealDisk.create_directories(&below).map_err(|error| Failure::of_file(&below, &error))?;
    }
    Ok(below)
}

/// Lists the files in whose names `zxid` finds a zxid, sorted by that zxid.
pub(crate) fn list(
    disk: &DiskRef,
    directory: &Path,
    zxid: impl Fn(&str) -> Option<Zxid>,
) -> Result<Vec<(Zxid, String)>, Failure> {
    list_by_zxid(disk, directory, zxid).map_err(|error| Failure::of_file(directory, &error))
}
