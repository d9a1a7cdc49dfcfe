//! Replaces a transaction log by a copy of its valid records.
//!
//! On an SMB share, a rename onto an open file deletes that file and then fails, which leaves only
//! the copy. So the copy is first renamed to `oxkeeper.copy.<log>`. That name proves it complete,
//! and a start installs it if the log is gone.

use super::Tail;
use super::log_copy::copy_known_records;
use crate::disk::atomic_file::{rename_into_place, replace_with, temporary_path};
use crate::disk::{DiskRef, OpenMode};
use crate::format::log::{FILE_HEADER, known_record_at};
use crate::names::{self, LOG_COPY_PREFIX};
use crate::txn_log::reader::{LogFile, LogWindow};
use std::io;
use std::path::Path;

/// Makes a durable copy of the log, and opens it.
pub(super) fn prepare(
    disk: &DiskRef,
    logs: &Path,
    file: &LogFile,
    tail: &Tail,
) -> io::Result<LogFile> {
    let copy = format!("{LOG_COPY_PREFIX}{}", file.name);
    let temporary = temporary_path(logs, &file.name);
    replace_with(disk, logs, &temporary, &copy, |to| copy_known_records(file, tail, to))?;
    LogFile::new(disk.open(&logs.join(copy), OpenMode::Read)?, &file.name)
}

/// Renames the copy over the log `name`.
pub(super) fn install(disk: &DiskRef, logs: &Path, name: &str) -> io::Result<()> {
    let copy = format!("{LOG_COPY_PREFIX}{name}");
    let path = logs.join(&copy);

    // If the first attempt has deleted the log, its name may be free now.
    rename_into_place(disk, logs, &path, name)
        .or_else(|error| rename_into_place(disk, logs, &path, name).map_err(|_| error))
        .map_err(|error| {
            io::Error::other(format!(
                "cannot replace {name} with {copy}: {error}. Keep that copy, stop any program \
                 that has the log open, and restart the server"
            ))
        })
}

/// Installs a copy that an earlier start has left if its log is gone, and removes it otherwise.
///
/// # Errors
/// The disk fails, or another server has continued the history without the log.
pub(crate) fn finish(disk: &DiskRef, logs: &Path) -> io::Result<()> {
    let entries = disk.list(logs)?;
    for copy in entries.iter().map(|entry| &entry.name) {
        let name = copy.strip_prefix(LOG_COPY_PREFIX).filter(|it| names::is_standard_log_name(it));
        let Some(name) = name else { continue };

        // The removal is durable, so that no power cut brings the copy back after a TRUNC.
        let checksum = first_checksum(disk, &logs.join(copy))?;
        if checksum.is_some() && first_checksum(disk, &logs.join(name))? == checksum {
            disk.remove(&logs.join(copy))?;
            disk.sync_directory(logs)?;
            continue;
        }

        // ZooKeeper and Oxkeeper up to 0.7.0 ignore the copy, and may have run here since.
        for later in entries.iter().filter(|it| names::log_zxid(&it.name) >= names::log_zxid(name))
        {
            if first_checksum(disk, &logs.join(&later.name))?.is_some() {
                return Err(io::Error::other(format!(
                    "{copy} has the transactions of a deleted log, and another server has written \
                     {} since. Move the copy out of this directory, keep it, and restart",
                    later.name
                )));
            }
        }
        install(disk, logs, name)?;
    }
    Ok(())
}

/// Returns the checksum of a log's first record; `None` if the log is missing or has no record.
fn first_checksum(disk: &DiskRef, path: &Path) -> io::Result<Option<u32>> {
    let mut bytes = match disk.open(path, OpenMode::Read) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        file => LogWindow::of(file?)?,
    };
    Ok(known_record_at(&mut bytes, FILE_HEADER.len())?.map(|record| record.checksum))
}
