//! Replaces a transaction log by a copy of its valid records.
//!
//! On an SMB share, a rename onto an open file deletes that file and then fails, which leaves only
//! the copy. So the copy is first renamed to `oxkeeper.copy.<log>`. That name proves it complete,
//! and the next start installs it.

use super::Tail;
use super::log_copy::copy_known_records;
use crate::disk::atomic_file::{rename_into_place, replace_with, temporary_path};
use crate::disk::{DiskRef, OpenMode};
use crate::format::log::{FILE_HEADER, known_record_at, scan_bytes};
use crate::names::{self, LOG_COPY_PREFIX};
use crate::txn_log::reader::{LogFile, LogWindow};
use oxkeeper_proto::Zxid;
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
        let copied = Content::of(disk, &path)?;
        let log = Content::of(disk, &logs.join(name))?;

        // ZooKeeper and Oxkeeper up to 0.7.0 ignore the copy, and may have run here since. They may
        // have written another log, truncated this one, or received it again and appended to it.
        let mut foreign = None;
        for later in entries.iter().filter(|it| names::log_zxid(&it.name) >= names::log_zxid(name))
        {
            let first = Content::of(disk, &logs.join(&later.name))?.first_checksum;
            if first.is_some() && first != copied.first_checksum {
                foreign = Some(&later.name);
            }
        }
        let is_truncated = entries.iter().any(|it| it.name == name && it.size < copy.size);
        let is_outdated = foreign.is_some() || is_truncated || log.last > copied.last;

        // An equal log is still replaced: SMB shows a deleted file until everybody has closed it.
        if is_outdated && log.last.is_some() && log.first_checksum == copied.first_checksum {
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

/// The valid records of a log. Both fields are `None` if it is missing or has none.
#[derive(Default)]
struct Content {
    first_checksum: Option<u32>,
    last: Option<Zxid>,
}

impl Content {
    fn of(disk: &DiskRef, path: &Path) -> io::Result<Self> {
        let mut bytes = match disk.open(path, OpenMode::Read) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Self::default()),
            file => LogWindow::of(file?)?,
        };
        let first_checksum = known_record_at(&mut bytes, FILE_HEADER.len())?.map(|it| it.checksum);
        Ok(Self { first_checksum, last: scan_bytes(&mut bytes, |_| {})?.last })
    }
}
