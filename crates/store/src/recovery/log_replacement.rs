//! Replaces a transaction log by a copy of its valid records.
//!
//! On an SMB share, a rename onto an open file deletes that file and then fails, which leaves only
//! the copy. So the copy is first renamed to `oxkeeper.copy.<log>`. That name proves it complete,
//! and the next start installs it.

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
                "cannot replace {name} with {copy}: {error}. The log may be deleted, so keep that \
                 copy, and start neither ZooKeeper nor Oxkeeper 0.7.0 or older. Stop any program \
                 that has the log open, and restart this server"
            ))
        })
}

/// Installs a copy that an earlier start has left. Its log may be gone, or have bad blocks.
///
/// # Errors
/// The disk fails, or another server has continued the history without the log.
pub(crate) fn finish(disk: &DiskRef, logs: &Path) -> io::Result<()> {
    let entries = disk.list(logs)?;
    for copy in &entries {
        let Some(name) = names::copied_log(&copy.name) else { continue };
        let path = logs.join(&copy.name);
        let checksum = first_checksum(disk, &path)?;
        let has_log = checksum.is_some() && first_checksum(disk, &logs.join(name))? == checksum;

        // ZooKeeper and Oxkeeper up to 0.7.0 ignore the copy. They may have run here since, and
        // have truncated the log or written another one.
        let is_truncated = entries.iter().any(|log| log.name == name && log.size < copy.size);
        let mut foreign = None;
        for log in entries.iter().filter(|it| names::log_zxid(&it.name) >= names::log_zxid(name)) {
            if first_checksum(disk, &logs.join(&log.name))?.is_some_and(|it| Some(it) != checksum) {
                foreign = Some(&log.name);
            }
        }

        if has_log && (is_truncated || foreign.is_some()) {
            // The removal is durable, so that no power cut brings the copy back after a TRUNC.
            disk.remove(&path)?;
            disk.sync_directory(logs)?;
        } else if let Some(foreign) = foreign {
            return Err(io::Error::other(format!(
                "{} has the transactions of a deleted log, and another server has written \
                 {foreign} since. Move the copy out of this directory, keep it, and restart",
                copy.name
            )));
        } else {
            log::warn!("Installing {} as {name}", path.display());
            install(disk, logs, name)?;
        }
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
