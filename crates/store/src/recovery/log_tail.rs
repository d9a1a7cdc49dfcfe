//! Repairs the tail of the transaction log after a crash, before the server appends to it. Both
//! Oxkeeper and ZooKeeper can read the result.

use super::log_copy::{copy, copy_known_records, overwrite_records};
use crate::disk::atomic_file::replace_with;
use crate::disk::{DiskFile, DiskRef, OpenMode, is_no_space};
use crate::format::clean_marker::{self, CleanMarker};
use crate::names;
use crate::recovery::background_copy::BackgroundCopy;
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
    logs: &Path,
    recovered: &mut Recovered<T>,
    background_copy: Option<BackgroundCopy>,
    handoff: &LogHandoff,
) -> io::Result<Option<LogPrefix>> {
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
            rewrite_log(disk, logs, file, &tail, background_copy, &mut history.notes)?;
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

/// Rewrites the records that are not proven durable. With a proof, the later records are
/// overwritten in place. Without one, the log is replaced by a copy of its valid records;
/// `background_copy` is used if it has exactly these records.
fn rewrite_log(
    disk: &DiskRef,
    logs: &Path,
    file: &LogFile,
    tail: &Tail,
    background_copy: Option<BackgroundCopy>,
    notes: &mut Vec<String>,
) -> io::Result<()> {
    let name = &file.name;
    // The torn tail is saved for the operator first, since no start after a crash would find it
    // again once the log is replaced. The server does not need it, so a failure is ignored.
    if tail.data_end > tail.end {
        let _ = rewrite(disk, logs, names::TORN_TAIL, |to| copy(file, tail.end..tail.data_end, to));
    }

    if let Some(proven_end) = tail.content.proven_end
        && let Ok(to) = disk.open(&logs.join(name), OpenMode::ReadWrite)
    {
        let end =
            if mutant!(TailPartlyRewritten) { proven_end.midpoint(tail.end) } else { tail.end };
        return overwrite_records(file, proven_end..end, &*to)
            .and_then(|()| to.set_size(tail.end as u64))
            .and_then(|()| to.sync_data())
            // The disk blocks may be bad. Without the proof, the next start copies the log to new
            // blocks.
            .inspect_err(|_| clean_marker::discard(disk, logs));
    }

    // The copy is made durable under a temporary name, and then renamed over the log. A crash
    // leaves the old file or the whole new one, and never two logs with the same records.
    if let Some(background_copy) = background_copy
        && background_copy.replace(name, tail.end)?
    {
        return Ok(());
    }
    match rewrite(disk, logs, name, |to| copy_known_records(file, tail, to)) {
        Err(error) if is_no_space(&error) => {}
        outcome => return outcome,
    }

    // There is no space for a copy, so the file is repaired in place. Writing the records again
    // makes their pages dirty for the fsync. They are the same bytes at the same offsets, so a
    // crash in the middle corrupts none of them.
    notes.push(format!("Not enough disk space to rewrite {name}; repairing it in place"));
    let to = disk.open(&logs.join(name), OpenMode::ReadWrite)?;
    copy_known_records(file, tail, &*to)?;
    to.set_size(tail.end as u64)?;
    to.sync_data()
}

fn rewrite(
    disk: &DiskRef,
    directory: &Path,
    name: &str,
    fill: impl FnOnce(&dyn DiskFile) -> io::Result<()>,
) -> io::Result<()> {
    let temporary = directory.join(format!("{}{name}", names::TEMPORARY_PREFIX));
    replace_with(disk, directory, &temporary, name, fill)
}
