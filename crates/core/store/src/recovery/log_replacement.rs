//! Replaces a transaction log by a copy of its valid records.
//!
//! On an SMB share, a rename onto an open file deletes that file and then fails, which leaves only
//! the copy. So the copy is first renamed to `oxkeeper.copy.<log>`. That name proves it complete,
//! and the next start installs it, unless another server may have truncated the log meanwhile.

use super::Tail;
use super::log_copy::copy_known_records;
use crate::disk::atomic_file::{rename_into_place, replace_with, temporary_path};
use crate::disk::stored::read_error;
use crate::disk::{Directories, DiskRef, Entry, OpenMode, Stored};
use crate::format::epoch_record::parse_epoch;
use crate::format::log::{FILE_HEADER, known_record_at, scan_bytes};
use crate::names::{self, LOG_COPY_PREFIX};
use crate::txn_log::reader::{LogFile, LogWindow};
use oxkeeper_proto::Zxid;
use std::io;
use std::path::{Path, PathBuf};

/// Makes a durable copy of the log, and opens it.
pub(super) fn prepare(
    disk: &DiskRef,
    directories: &Directories,
    file: &LogFile,
    tail: &Tail,
) -> io::Result<LogFile> {
    // The fsync of the directory below makes the marker durable before the log is at risk.
    match current_epoch(disk, directories) {
        Stored::Valid(epoch) => {
            drop(disk.open(&epoch_marker(directories, epoch), OpenMode::Create)?)
        }
        // Without a marker, the next start at worst leaves the decision to an operator.
        Stored::Missing | Stored::Corrupt | Stored::Unreadable(_) => {}
    }

    let logs = &directories.logs();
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

/// Installs or removes each copy that an earlier start has left. Its log may be gone, or have bad
/// blocks.
///
/// # Errors
/// The disk fails, or another server has continued the history without the log.
pub(crate) fn finish(disk: &DiskRef, directories: &Directories) -> io::Result<()> {
    let logs = directories.logs();
    let entries = disk.list(&logs)?;
    for copy in &entries {
        let Some(name) = names::copied_log(&copy.name) else { continue };
        let path = logs.join(&copy.name);

        match decide(disk, directories, &entries, copy, name)? {
            Action::Install => {
                log::warn!("Installing {} as {name}", path.display());
                install(disk, &logs, name)?;
            }
            Action::Remove => {
                // The removal is durable, so that no power cut brings the copy back after a TRUNC.
                disk.remove(&path)?;
                disk.sync_directory(&logs)?;
            }
        }
    }
    Ok(())
}

/// What a start does with a leftover copy.
enum Action {
    Install,
    Remove,
}

/// Judges the `copy` of the log `name`. `entries` lists the log directory.
fn decide(
    disk: &DiskRef,
    directories: &Directories,
    entries: &[Entry],
    copy: &Entry,
    name: &str,
) -> io::Result<Action> {
    let logs = directories.logs();
    let copied = Content::of(disk, &logs.join(&copy.name))?;
    let log = Content::of(disk, &logs.join(name))?;

    // ZooKeeper and Oxkeeper up to 0.7.0 ignore the copy, and may have run here since. They may
    // have written another log, truncated this one, or received it again and appended to it.
    let mut foreign = None;
    for later in entries.iter().filter(|it| names::log_zxid(&it.name) >= names::log_zxid(name)) {
        let first = Content::of(disk, &logs.join(&later.name))?.first_checksum;
        if first.is_some() && first != copied.first_checksum {
            foreign = Some(&later.name);
        }
    }
    let is_truncated = entries.iter().any(|it| it.name == name && it.size < copy.size);
    let is_outdated = foreign.is_some() || is_truncated || log.last > copied.last;
    if is_outdated && log.last.is_some() && log.first_checksum == copied.first_checksum {
        return Ok(Action::Remove);
    }

    if let Some(foreign) = foreign {
        return Err(io::Error::other(format!(
            "{} has the transactions of a deleted log, and another server has written {foreign} \
             since. Move the copy out of this directory, keep it, and restart",
            copy.name
        )));
    }

    // A truncation or a restore can also remove the log without writing another one.
    if let Some(last) = copied.last.filter(|last| log.last < Some(*last))
        && (may_have_synchronised(disk, directories, last)?
            || is_set_aside(disk, &logs, entries, name, &copied)?)
    {
        return Err(io::Error::other(format!(
            "{} has transactions up to zxid {last} that {name} lacks, and another server may have \
             truncated them since. Move the copy out of this directory, keep it, and restart. Only \
             if neither ZooKeeper nor an older Oxkeeper has run here since the copy was made: \
             rename it to {name} instead",
            copy.name
        )));
    }

    // An equal log is still replaced: SMB shows a deleted file until everybody has closed it.
    Ok(Action::Install)
}

/// Returns whether the member may have synchronised with a leader since it made a copy that ends at
/// `last`. Only the leader of a later epoch truncates a transaction, and that epoch then becomes
/// the current one.
fn may_have_synchronised(
    disk: &DiskRef,
    directories: &Directories,
    last: Zxid,
) -> io::Result<bool> {
    match current_epoch(disk, directories) {
        Stored::Valid(epoch) if epoch <= i64::from(last.epoch()) => Ok(false),
        Stored::Valid(epoch) => Ok(!disk.exists(&epoch_marker(directories, epoch))?),
        // A standalone server has no leader.
        Stored::Missing => Ok(false),
        Stored::Corrupt => Ok(true),
        Stored::Unreadable(error) => Err(read_error(Path::new(names::CURRENT_EPOCH), &error)),
    }
}

fn current_epoch(disk: &DiskRef, directories: &Directories) -> Stored<i64> {
    Stored::read(&**disk, &directories.snapshots().join(names::CURRENT_EPOCH), parse_epoch)
}

/// Returns the empty file that says in which current epoch the copy was made. Every release removes
/// it at startup with the other temporary files, so it never describes an earlier copy.
fn epoch_marker(directories: &Directories, epoch: i64) -> PathBuf {
    temporary_path(&directories.logs(), &format!("copied-in-epoch.{epoch}"))
}

/// Returns whether the log `name` was moved aside with a replaced history.
fn is_set_aside(
    disk: &DiskRef,
    logs: &Path,
    entries: &[Entry],
    name: &str,
    copied: &Content,
) -> io::Result<bool> {
    let prefix = format!("{}{name}.", names::ASIDE_PREFIX);
    for aside in entries.iter().filter(|entry| entry.name.starts_with(&prefix)) {
        let content = Content::of(disk, &logs.join(&aside.name))?;
        if content.first_checksum == copied.first_checksum && content.last == copied.last {
            return Ok(true);
        }
    }
    Ok(false)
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
