//! The full integrity check: reads the snapshot and logs of a running server as recovery would,
//! including their checksums.

use super::{Corruption, Defect, Part};
use crate::disk::{DiskRef, is_unreachable};
use crate::recovery::{History, OpenError, validate_logs, validate_logs_with_progress};
use crate::store::{Directories, Store};
use crate::txn_log::directory::LogDirectory;
use crate::txn_log::index::LogIndex;
use crate::txn_log::known::KnownLog;
use crate::txn_log::reader::LogFile;
use crate::{names, snapshot};
use oxkeeper_base::unpoisoned;
use oxkeeper_proto::Zxid;
use std::io;
use std::sync::Mutex;

/// Verifies the checksums of the files that startup needs, and returns the result of
/// [`Store::check`], which then includes the files that have failed. The store is not locked while
/// they are read. No helper thread is used, because a reload compares the CPU time of the calling
/// thread with the wall time.
///
/// # Errors
/// A start would load a file that somebody else has put there, or the check is inconclusive.
pub fn verify(store: &Mutex<Store>) -> io::Result<Vec<Corruption>> {
    let lock = || unpoisoned(store.lock());
    loop {
        let mut locked = lock();
        locked.inventory.corrupt.clear();
        let found = locked.check()?;
        let Some(base) = locked.inventory.base.clone() else { return Ok(found) };
        if !found.is_empty() {
            return Ok(found);
        }
        locked.refuse_later_files()?;

        let disk = locked.disk.clone();
        let directories = locked.directories.clone();
        let index = locked.inventory.logs.clone();
        let generation = locked.inventory.generation;
        drop(locked);

        let mut corrupt = Vec::new();
        let is_intact = snapshot::verify_inline(&disk, &base.path).map(|_| true);
        if let Some(defect) = Defect::of(is_intact)? {
            corrupt.push(Corruption { path: base.path, defect, part: Part::Snapshot(base.zxid) });
        }
        let known = index.needed_after(base.zxid);
        let newest = index.newest().unwrap_or_default();
        corrupt.extend(verify_logs(&disk, &directories, base.zxid, &index, &known, &newest)?);

        // If the base snapshot has changed meanwhile, a purge or a leader may have removed files
        // that are no longer needed. Any corruption that was found may then be false, so verify
        // again.
        let mut locked = lock();
        if corrupt.is_empty() || locked.inventory.generation == generation {
            locked.inventory.corrupt = corrupt;
            return locked.check();
        }
    }
}

/// Verifies the logs after `base` while the writer may be appending, and returns the corrupt ones.
/// `known` and `newest` are what `index` listed before the logs were read.
fn verify_logs(
    disk: &DiskRef,
    directories: &Directories,
    base: Zxid,
    index: &LogIndex,
    known: &[KnownLog],
    newest: &KnownLog,
) -> io::Result<Vec<Corruption>> {
    let mut logs = needed_logs(disk, directories, base)?;
    let mut history = read_logs(disk, directories, base, &logs, None);
    if history.is_err() && index.newest().is_some_and(|now| now.last != newest.last) {
        // Appends that overtake the reader can look like corruption. Read only what was synced.
        logs.retain(|log| Some(*log) <= newest.last || *log < newest.first);
        let end = newest.end.map(|end| (newest.first, end));
        history = read_logs(disk, directories, base, &logs, end);
    }

    // Recovery accepts a corrupt last record as an interrupted write. This process knows which
    // records it has fsynced, so check that the last one of each log was read.
    let is_complete = history.map(|history| {
        let has =
            |zxid| history.epochs.iter().any(|(first, last)| (*first..=*last).contains(&zxid));
        known.iter().filter_map(|log| log.last).all(|last| last <= base || has(last))
    });
    let Some(defect) = Defect::of(is_complete)? else { return Ok(Vec::new()) };

    // A start needs these logs as one chain, so they are replaced together.
    let to_corruption = |log| Corruption {
        path: directories.logs().join(names::log_name(log)),
        defect: defect.clone(),
        part: Part::Log(log),
    };
    Ok(logs.into_iter().map(to_corruption).collect())
}

/// Verifies [`Store::newest_snapshot`] and the logs after it, which must be closed. Returns the
/// last zxid that they contain. Unlike [`verify`], it marks nothing for repair.
///
/// # Errors
/// A file is missing, corrupt or unreadable.
pub fn verify_closed(store: &Mutex<Store>, on_progress: &dyn Fn()) -> io::Result<Zxid> {
    let locked = unpoisoned(store.lock());
    if let Some(corruption) = locked.check()?.into_iter().find(Corruption::affects_history) {
        return Err(io::Error::other(corruption.to_string()));
    }

    let (base, snapshot) =
        locked.newest_snapshot()?.ok_or_else(|| io::Error::other("there is no snapshot"))?;
    let logs = locked.open_logs(base).map_err(io::Error::other)?;
    drop(locked);

    snapshot.verify(on_progress)?;
    Ok(validate_logs_with_progress(base, &logs, on_progress).map_err(without_remedy)?.last)
}

/// Lists the logs that a start would read after a snapshot.
fn needed_logs(disk: &DiskRef, directories: &Directories, base: Zxid) -> io::Result<Vec<Zxid>> {
    let mut logs = LogDirectory::new(disk, directories).logs()?;
    Ok(logs.split_off(names::first_needed_log_index(logs.iter().copied(), base)))
}

/// Validates the logs after `base`. `end` names one log by its first zxid, with the offset at which
/// to stop reading it.
fn read_logs(
    disk: &DiskRef,
    directories: &Directories,
    base: Zxid,
    logs: &[Zxid],
    end: Option<(Zxid, u64)>,
) -> io::Result<History> {
    let open = |log: &Zxid| {
        let file = LogFile::open(disk, &directories.logs(), &names::log_name(*log))?;
        Ok(file.until(end.filter(|(of, _)| of == log).map(|(_, end)| end)))
    };
    let files = logs.iter().map(open).collect::<io::Result<Vec<_>>>()?;
    validate_logs(base, &files).map_err(without_remedy)
}

/// Converts an error and drops its remedy, which is advice for a server that cannot start and would
/// mislead the operator of a running one.
fn without_remedy(error: OpenError) -> io::Error {
    match error {
        OpenError::Corrupt(corrupt) => io::Error::other(corrupt.reason),
        OpenError::Io(_, error) if is_unreachable(&error) => error,
        error => io::Error::other(error),
    }
}
