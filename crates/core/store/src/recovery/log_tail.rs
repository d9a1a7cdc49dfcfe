//! Repairs the tail of the transaction log after a crash, before the server appends to it. Both
//! Oxkeeper and ZooKeeper can read the result.

use super::log_copy::{copy, overwrite_records};
use super::log_replacement;
use crate::disk::atomic_file::{replace_with, temporary_path};
use crate::disk::{Directories, DiskRef, OpenMode, is_no_space};
use crate::format::clean_marker::{self, CleanMarker};
use crate::names;
use crate::recovery::{History, LogHandoff, Recovered, Tail};
use crate::txn_log::LogPrefix;
use crate::txn_log::reader::LogFile;
use oxkeeper_proto::mutant;
use std::io;
use std::path::Path;

/// Makes the last log durable, removes its torn tail, and removes later logs that have no records.
/// Returns how far that log is known to be durable, or `None` if that is unknown.
pub(crate) fn repair<T>(
    disk: &DiskRef,
    directories: &Directories,
    recovered: &mut Recovered<T>,
    handoff: &LogHandoff,
) -> io::Result<Option<LogPrefix>> {
    let logs = &directories.logs();

    // From now on, the newest log is no longer a sign that ZooKeeper has run last.
    let newest = recovered.files.last().map(|file| file.zxid);
    if clean_marker::named_log(disk, logs).is_some_and(|named| Some(named) < newest) {
        clean_marker::discard(disk, logs);
    }

    let mut durable = None;
    let history = &mut recovered.history;
    if let Some(tail) = history.tail {
        let file = &mut recovered.files[tail.file];
        let was_closed = CleanMarker::read(disk, logs).iter().chain(&handoff.closed).any(|mark| {
            mark.log == file.name && mark.end == tail.end as u64 && mark.last == history.last
        });

        // Not an error, because ZooKeeper leaves the proof in place when it truncates a log.
        if let Some(proof) = file.proof.filter(|proof| proof.end > tail.end as u64) {
            history.notes.push(format!(
                "Transaction log {} ends at offset {}, but was fsynced up to offset {}: \
                 acknowledged transactions may be missing",
                file.name, tail.end, proof.end
            ));
        }

        // `synced-before-read`: an fsync is not enough for a log that was not closed. The last
        // process may have exited because its fsync failed, and Linux then marks the pages clean
        // without having written them. We would read and acknowledge records that the next power
        // cut takes away. Only writing them again makes them durable.
        let has_records = history.pieces.iter().any(|piece| piece.file == tail.file);
        let may_be_only_cached = has_records && !was_closed && !mutant!(PageCacheTrusted);
        let prefix =
            LogPrefix { log: file.zxid, last: history.last, end: tail.end as u64, identity: None };
        if may_be_only_cached || !tail.is_clean() {
            rewrite_log(disk, directories, file, &tail)?;
            *file = LogFile::open(disk, logs, &file.name)?;
            let identity = file.file.id().map(|id| (id, tail.content.hash));
            durable = Some(LogPrefix { identity, ..prefix });
        } else if was_closed {
            durable = Some(prefix);
        }
    }

    remove_empty_logs(disk, logs, &recovered.files, history)?;
    Ok(durable)
}

fn remove_empty_logs(
    disk: &DiskRef,
    logs: &Path,
    files: &[LogFile],
    history: &mut History,
) -> io::Result<()> {
    if history.empty_logs.is_empty() {
        return Ok(());
    }

    for index in history.empty_logs.iter().rev() {
        let name = &files[*index].name;
        history.notes.push(format!("Removing empty transaction log {name}"));
        disk.remove(&logs.join(name))?;
    }

    // The removal must be durable before the next log is begun. An empty log that a power cut
    // brought back in front of later ones could look like corruption.
    disk.sync_directory(logs)
}

/// Makes the unproven records durable, and removes the torn tail. The log is replaced by a copy
/// only if it must not or cannot be changed.
fn rewrite_log(
    disk: &DiskRef,
    directories: &Directories,
    file: &mut LogFile,
    tail: &Tail,
) -> io::Result<()> {
    let logs = &directories.logs();
    let name = file.name.clone();
    // The torn tail is saved for the operator first, since no start after a crash would find it
    // again once the log is repaired. The server does not need it, so a failure is ignored.
    if tail.data_end > tail.end {
        let temporary = temporary_path(logs, names::TORN_TAIL);
        let _ = replace_with(disk, logs, &temporary, names::TORN_TAIL, |to| {
            copy(file, tail.end..tail.data_end, to)
        });
    }

    let is_protected = file.file.is_protected();
    let mut first_error = None;
    if !is_protected {
        let Err(error) = repair_in_place(disk, logs, file, tail) else { return Ok(()) };
        // The disk blocks may be bad, and a copy gets new ones.
        log::warn!("Cannot repair {name} in place ({error}); replacing it with a copy");
        first_error = Some(error);
    }

    match log_replacement::prepare(disk, directories, file, tail) {
        Ok(copy) => {
            // This closes the log. On an SMB share, a rename cannot replace an open file.
            *file = copy;
            log_replacement::install(disk, logs, &name)
        }
        // The server must start on a full disk. A backup that shares the file loses no record.
        Err(error) if is_protected && is_no_space(&error) => {
            log::warn!("Not enough disk space to copy {name}; repairing it in place");
            repair_in_place(disk, logs, file, tail)
        }
        // The failed write may be the cause: it can lose records that were only in the page cache.
        Err(error) => Err(match first_error {
            Some(first) => {
                io::Error::new(error.kind(), format!("{error}, after a failed write: {first}"))
            }
            None => error,
        }),
    }
}

/// Overwrites the log from the end of the proof, or entirely if there is none.
fn repair_in_place(disk: &DiskRef, logs: &Path, file: &LogFile, tail: &Tail) -> io::Result<()> {
    let start = tail.content.proven_end.unwrap_or(0);
    let end = match tail.content.proven_end {
        Some(proven_end) if mutant!(TailPartlyRewritten) => proven_end.midpoint(tail.end),
        _ => tail.end,
    };

    let to = disk.open(&logs.join(&file.name), OpenMode::ReadWrite)?;
    overwrite_records(file, start..end, &*to)
        .and_then(|()| to.set_size(tail.end as u64))
        .and_then(|()| to.sync_data())
        // The failed write may have damaged a block that also has proven records.
        .inspect_err(|_| clean_marker::discard(disk, logs))
}
