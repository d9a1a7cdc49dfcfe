//! Checks that the source of a backup includes the server's transaction logs.

use crate::Failure;
use oxkeeper_proto::Zxid;
use oxkeeper_store::format::epoch_record::parse_epoch;
use oxkeeper_store::store::integrity::Gap;
use oxkeeper_store::txn_log::directory::{LogDirectory, Mismatch};
use oxkeeper_store::walk::{DataFile, Files};
use oxkeeper_store::{Directories, DiskRef, names, snapshot};
use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;

/// A fault of the source's log directory that is reported by a pass.
pub(super) enum LogFault {
    /// The repair of a log is unfinished, so nothing can be copied yet.
    Repair(Failure),
    /// The log with this zxid is missing. The others can be copied.
    Missing(Zxid, Failure),
}

/// Refuses a source whose dataDir records another log directory than the configured one.
pub(super) fn check_log_directory(
    disk: &DiskRef,
    source: &Directories,
) -> Result<Option<LogFault>, Failure> {
    let log_directory = LogDirectory::new(disk, source);
    let read_error = |error: io::Error| Failure::of_file(&source.logs(), &error);
    if let Some(record) = log_directory.unconfigured_log_directory().map_err(read_error)? {
        return Err(Failure::usage(format!(
            "{} has no transaction log: the server has dataLogDir={}. Pass that directory with \
             --log-dir, or use --config",
            source.snapshots().display(),
            record.directories.log.display()
        )));
    }

    let mismatch = match log_directory.check() {
        Err(error) if error.kind() == io::ErrorKind::ResourceBusy => {
            return Ok(Some(LogFault::Repair(read_error(error))));
        }
        checked => checked.map_err(read_error)?,
    };
    match mismatch {
        None => Ok(None),
        Some(old @ Mismatch::Old { .. }) => {
            Err(Failure::unexpected(old.to_startup_error().to_string()))
        }
        Some(missing) => {
            let failure = Failure::usage(format!(
                "{missing} Check that the dataLogDir volume is mounted. Pass that directory with \
                 --log-dir, or use --config"
            ));
            let has_logs = !log_directory.logs().map_err(read_error)?.is_empty();
            match missing {
                Mismatch::Missing { log, .. } if has_logs => {
                    Ok(Some(LogFault::Missing(log, failure)))
                }
                _ => Err(failure),
            }
        }
    }
}

/// Returns the number of snapshots of a source that has no transaction log. Returns 0 if it has or
/// has lost a log, or if it records its log directory, which [`check_log_directory`] checks.
pub(crate) fn snapshots_without_logs(
    disk: &DiskRef,
    source: &Directories,
) -> Result<usize, Failure> {
    let list = |directory: PathBuf| {
        disk.list(&directory).map_err(|error| Failure::of_file(&directory, &error))
    };
    let is_log = |name: &str| {
        names::log_zxid(name).is_some()
            || names::copied_log(name).is_some()
            || Gap::parse(name).is_some()
    };
    if list(source.logs())?.iter().any(|entry| is_log(&entry.name)) {
        return Ok(0);
    }

    let entries = list(source.snapshots())?;
    let has_file = |name: &str| entries.iter().any(|entry| entry.name == name);
    // While a server installs a leader's snapshot, it moves the old logs aside before the old
    // snapshots, so having no log is normal then.
    if has_file(names::ADOPTION_PLAN)
        || (source.data != source.log && has_file(names::LOG_DIRECTORY))
    {
        return Ok(0);
    }

    let snapshots = entries.iter().filter_map(|entry| names::snapshot_zxid(&entry.name));
    let mut snapshots: BTreeSet<Zxid> = snapshots.collect();
    // A restored standalone server begins its epoch with a snapshot, to which no log leads.
    let is_zookeeper_member = has_file(names::CURRENT_EPOCH) && !has_file(names::EPOCH_RECORD);
    let begins_epoch = snapshots.last().is_some_and(|zxid| zxid.counter() == 0);
    if snapshots.len() > 1 && begins_epoch && !is_zookeeper_member {
        snapshots.pop_last();
    }
    Ok(snapshots.len())
}

/// Returns whether a source has no data, and has not served like that: it is wiped, or a member
/// that waits for its leader's. Until then it is unknown whether it continues the backup.
pub(super) fn is_awaiting_data(source: &Files) -> bool {
    let has_data = |file: &DataFile| {
        file.zxid > Zxid::ZERO
            && snapshot::looks_complete(&source.disk, &source.snapshot_path(file)).unwrap_or(true)
    };
    if !source.logs.is_empty() || source.snapshots.iter().any(has_data) {
        return false;
    }

    let current_epoch = source.disk.read(&source.snapshot_directory.join(names::CURRENT_EPOCH));
    source.snapshots.is_empty()
        || source.record.committed.is_some_and(|zxid| zxid.counter() != 0)
        || current_epoch.is_ok_and(|bytes| parse_epoch(&bytes) == Some(0))
}

/// Returns the logs that the server has replaced with a snapshot.
pub(super) fn gaps(disk: &DiskRef, source: &Directories) -> Result<Vec<Gap>, Failure> {
    let directory = source.logs();
    let entries = disk.list(&directory).map_err(|error| Failure::of_file(&directory, &error))?;
    Ok(entries.iter().filter_map(|entry| Gap::parse(&entry.name)).collect())
}

/// Returns the error message for a source with several snapshots and no log.
pub(super) fn has_no_logs(source: &Directories) -> String {
    format!(
        "{} has snapshots and no transaction log, so the server has a dataLogDir. Pass that \
         directory with --log-dir, or use --config",
        source.snapshots().display()
    )
}
