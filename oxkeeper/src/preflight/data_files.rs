//! Checks the data directories, and the snapshots and transaction logs in them.

use super::Report;
use super::report::code_of;
use oxkeeper_base::failure::{EXIT_UNEXPECTED_ERROR, Failure};
use oxkeeper_config::EXIT_UNABLE_TO_ACCESS_DATADIR;
use oxkeeper_datadir::{snapshot, txnlog};
use oxkeeper_kernel::process::Process;
use oxkeeper_proto::Zxid;
use oxkeeper_store::disk::Lock;
use oxkeeper_store::store::{INITIALIZE, check_no_log_writer};
use oxkeeper_store::txn_log::directory::{LogDirectory, Mismatch};
use oxkeeper_store::walk::Files;
use oxkeeper_store::{Directories, Disk as _, RealDisk, names};
use std::fs;
use std::path::Path;

/// Returns whether both directories are there and can be read.
pub(super) fn check_directories(
    report: &mut Report,
    data_dirs: &Directories,
    replaced: Option<&Process>,
) -> bool {
    let snapshots = data_dirs.snapshots();
    let logs = data_dirs.logs();
    let mut is_usable = check_directory(report, &snapshots, data_dirs, replaced);
    if logs != snapshots {
        is_usable &= check_directory(report, &logs, data_dirs, replaced);
    }
    is_usable
}

fn check_directory(
    report: &mut Report,
    directory: &Path,
    data_dirs: &Directories,
    replaced: Option<&Process>,
) -> bool {
    let unusable = code_of(EXIT_UNABLE_TO_ACCESS_DATADIR);
    let Ok(metadata) = fs::metadata(directory) else {
        let result =
            if data_dirs.snapshots().exists() { "" } else { " and start with an empty database" };
        report.warn(&format!(
            "{} does not exist: the server will create it{result}",
            directory.display()
        ));
        return false;
    };
    if !metadata.is_dir() {
        report.fail(unusable, &format!("{} is not a directory", directory.display()));
        return false;
    }
    if let Err(error) = RealDisk.list(directory) {
        report.fail(
            unusable,
            &format!(
                "{} cannot be read ({error}): run this as the server's user",
                directory.display()
            ),
        );
        return false;
    }

    let lock = directory.join(names::LOCK);
    match lock.exists().then(|| RealDisk.lock(&lock)) {
        // Another process holds the lock.
        Some(Ok(None)) => {
            let text = format!("{} is in use by a running server", directory.display());
            match replaced.filter(|process| process.has_open(&lock)) {
                Some(_) => report.ok(&format!("{text}: the one to be replaced")),
                None => report.warn(&format!("{text}: {} is locked", names::LOCK)),
            }
        }
        Some(Ok(Some(Lock { warning: Some(warning), .. }))) => report.warn(&warning),
        _ => report.ok(&format!("{} can be read", directory.display())),
    }
    true
}

/// Checks that the logs are those that belong to the data directory. A member would start without
/// them, but without a vote.
pub(super) fn check_log_directory(report: &mut Report, data_dirs: &Directories, is_member: bool) {
    // Unreadable files are reported by the other checks.
    let Ok(Some(mismatch)) = LogDirectory::new(&RealDisk::shared(), data_dirs).check() else {
        return;
    };
    if data_dirs.log.join(INITIALIZE).exists() {
        return report.warn(&format!(
            "{mismatch} The server will start anyway, because the file `initialize` exists."
        ));
    }

    let mut text = mismatch.to_startup_error().to_string();
    if is_member && !matches!(mismatch, Mismatch::Old { .. }) {
        text += " That file is not needed while the rest of the ensemble is serving: this server \
                 starts without voting and syncs all data from the leader.";
    }
    report.fail(EXIT_UNEXPECTED_ERROR, &text);
}

/// Returns whether a server holds the directory lock or writes the logs. This also detects a server
/// whose process is not visible to this one.
pub(super) fn is_in_use(data_dirs: &Directories) -> bool {
    let lock = data_dirs.snapshots().join(names::LOCK);
    let is_locked = lock.exists() && matches!(RealDisk.lock(&lock), Ok(None));
    is_locked || check_no_log_writer(data_dirs).is_err()
}

/// Describes the newest usable snapshot and each transaction log. The dry run decides whether a
/// corrupt log stops a start. `trusts_logs` is `snapshot.trust.empty`.
pub(super) fn check_files(
    report: &mut Report,
    data_dirs: &Directories,
    trusts_logs: bool,
) -> Result<(), Failure> {
    let files = Files::of(data_dirs).map_err(|it| Failure::of_file(&it.0, &it.1))?;
    if files.snapshots.is_empty() && !files.logs.is_empty() && !trusts_logs {
        report.fail(
            EXIT_UNEXPECTED_ERROR,
            "set snapshot.trust.empty=true if this directory is from ZooKeeper 3.4: it has \
             transaction logs but no snapshot. If it is from a later version, a snapshot was \
             lost: restore it",
        );
    }

    let needed = files.logs_after(check_snapshots(report, &files)?);
    for log in &files.logs {
        let name = &log.name;
        let verdict = txnlog::verify(&files.log_directory.join(name))?;
        match (verdict.problem, verdict.note) {
            (Some(problem), _) if !needed.contains(log) => {
                report.warn(&format!("{name}: {problem}; not needed for recovery"))
            }
            (Some(text), _) | (None, Some(text)) => report.warn(&format!("{name}: {text}")),
            (None, None) => report.ok(&format!("{name}: {} transactions", verdict.records)),
        }
    }
    Ok(())
}

/// Verifies the snapshots up to the newest valid one, without loading a tree. Returns its zxid.
fn check_snapshots(report: &mut Report, files: &Files) -> Result<Zxid, Failure> {
    for file in files.snapshots.iter().rev() {
        let name = &file.name;
        let verdict = snapshot::verify_streaming(&files.snapshot_path(file))?;
        if let Some(problem) = verdict.problem {
            report.warn(&format!("{name} cannot be used: {problem}"));
            continue;
        }

        let note = verdict.note.map(|note| format!("; {note}")).unwrap_or_default();
        report.ok(&format!("{name}: {} nodes, {} sessions{note}", verdict.nodes, verdict.sessions));
        return Ok(file.zxid);
    }

    if !files.snapshots.is_empty() {
        report.fail(EXIT_UNEXPECTED_ERROR, "no valid snapshot: restore one from a backup");
    }
    Ok(Zxid::ZERO)
}
