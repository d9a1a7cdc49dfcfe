//! Writes a restored state into a server's directories.

use super::Restored;
use crate::access::{CopyDisk, Owner};
use crate::locks::Locks;
use crate::snapshot::verify;
use crate::{Failure, purge};
use oxkeeper_proto::txn::DIGEST_VERSION;
use oxkeeper_store::disk::atomic_file::set_aside;
use oxkeeper_store::disk::{Entry, Stored};
use oxkeeper_store::names::{self, Compression};
use oxkeeper_store::snapshot::{SnapshotDigest, SnapshotEnd, SnapshotWriter};
use oxkeeper_store::store::INITIALIZE;
use oxkeeper_store::store::adopt::replace_history;
use oxkeeper_store::store::restore::{GIVEN_UP, prepare};
use oxkeeper_store::txn_log::directory::LogDirectory;
use oxkeeper_store::{Directories, DiskRef, RealDisk, session_key};
use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

/// Returns whether the directories contain a snapshot or a transaction log.
///
/// # Errors
/// A directory exists and cannot be read.
pub fn has_data(directories: &Directories) -> Result<bool, Failure> {
    let zxid = names::data_file_zxid;
    for directory in [directories.snapshots(), directories.logs()] {
        if directory.exists() && !purge::list(&RealDisk::shared(), &directory, zxid)?.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// What the target of [`write()`] may contain.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AllowedContent {
    /// Epoch files of a member. They stay, so that the next leader's zxids are above all that
    /// clients have seen.
    pub epochs: bool,
    /// Another state, which is moved aside.
    pub state: bool,
}

/// Writes a state into data directories, reads it back, and returns the path of the snapshot.
///
/// # Errors
/// A directory contains something else, is in use, or cannot be written, or the server has a
/// dataLogDir that `to` leaves out. The content is then unchanged.
pub fn write(
    restored: &mut Restored,
    to: &Directories,
    allowed: AllowedContent,
) -> Result<PathBuf, Failure> {
    let disk: DiskRef = Arc::new(CopyDisk { readers: restored.readers, owner: Owner::Directory });
    check_target(&disk, to)?;
    let mut locks = Locks::acquire(&disk, to, &mut restored.notes)?;
    for directory in [to.snapshots(), to.logs()] {
        let entries =
            disk.list(&directory).map_err(|error| Failure::of_file(&directory, &error))?;
        check_content(&directory, &entries, allowed)?;
    }
    note_target_risks(&disk, to, &mut restored.notes)?;

    // The snapshot is complete and verified before it replaces anything.
    let directory = to.snapshots();
    let to_failure = |error: std::io::Error| Failure::of_file(&directory, &error);
    let unfinished = directory.join(format!("{}restored", names::TEMPORARY_PREFIX));
    // An interrupted restore may have left one with another owner.
    let _ = fs::remove_dir_all(&unfinished);
    disk.create_directories(&unfinished).map_err(to_failure)?;

    let replaced = write_snapshot(restored, &disk, &unfinished).and_then(|path| {
        install(restored, &disk, to, &path).map_err(to_failure)?;
        Ok(directory.join(path.file_name().unwrap_or_default()))
    });
    let _ = fs::remove_dir_all(&unfinished);

    let snapshot = replaced?;
    locks.remove_files();

    let key = directory.join(names::SESSION_KEY);
    if restored.tree.sessions().any(|(session, _)| session.range().is_some()) && !key.exists() {
        restored.notes.push(format!(
            "The kept sessions have secret passwords, but {} is missing. Copy that file from a \
             former member before you start, or those sessions accept any password",
            key.display()
        ));
    }
    Ok(snapshot)
}

/// Makes a verified snapshot the only history, and updates the state files for it.
fn install(restored: &Restored, disk: &DiskRef, to: &Directories, path: &Path) -> io::Result<()> {
    let directory = to.snapshots();
    prepare(disk, to, restored.marker())?;
    replace_history(disk, to, path, restored.zxid)?;

    // The server may have a dataLogDir that was not passed to this restore. Record the restore in
    // `oxkeeper.logdir`, so that startup recognises the logs there as older than the restored state.
    let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_millis());
    LogDirectory::new(disk, to).record_restore(restored.zxid, now_ms as i64)?;

    if let Some(key) = restored.session_key
        && !matches!(session_key::read(&**disk, &directory), Stored::Valid(own) if own == key)
    {
        set_aside(disk, &directory.join(names::SESSION_KEY), GIVEN_UP)?;
        session_key::write(disk, &directory, &key)?;
    }
    if restored.has_new_members {
        set_aside(disk, &directory.join(names::MEMBERS), GIVEN_UP)?;
        disk.sync_directory(&directory)?;
    }
    Ok(())
}

/// Refuses a target directory with files that `allowed` does not permit.
fn check_content(
    directory: &Path,
    entries: &[Entry],
    allowed: AllowedContent,
) -> Result<(), Failure> {
    let is_state = |name: &str| names::data_file_zxid(name).is_some();
    if let Some(entry) = entries.iter().find(|entry| is_state(&entry.name) && !allowed.state) {
        return Err(Failure::unexpected(format!(
            "{} already contains data ({}): use --move-aside to rename the existing files, or \
                 restore to another directory",
            directory.display(),
            entry.name
        )));
    }

    if let Some(entry) =
        entries.iter().find(|entry| entry.name.ends_with("Epoch") && !allowed.epochs)
    {
        return Err(Failure::unexpected(format!(
            "{} already contains an ensemble member's epoch file ({}): use --member, or \
                 restore to another directory",
            directory.display(),
            entry.name
        )));
    }
    Ok(())
}

/// Adds notes on files of the target that could undo the restore, or spread it to the ensemble.
fn note_target_risks(
    disk: &DiskRef,
    to: &Directories,
    notes: &mut Vec<String>,
) -> Result<(), Failure> {
    // ZooKeeper keeps no record of its dataLogDir, and would not read ours at its start.
    let has_files = |zxid: fn(&str) -> _| {
        purge::list(disk, &to.snapshots(), zxid).map(|found| !found.is_empty())
    };
    if to.data == to.log && has_files(names::snapshot_zxid)? && !has_files(names::log_zxid)? {
        notes.push(format!(
            "{} had snapshots and no transaction log. If the server has a dataLogDir, restore \
             again with --config or --log-dir: ZooKeeper would replay the logs there, and Oxkeeper \
             would not start",
            to.snapshots().display()
        ));
    }

    let initialize = to.log.join(INITIALIZE);
    if initialize.exists() {
        notes.push(format!(
            "Set {} aside: with it, a restored member could roll back its whole ensemble",
            initialize.display()
        ));
    }
    Ok(())
}

/// Warns if a restore has left files that belong to root, or not to the owner of `dataDir`. The
/// server may run as another user.
pub fn owner_warning(snapshot: &Path, to: &Directories) -> Option<String> {
    let user = fs::metadata(&to.data).ok()?.uid();
    [snapshot.to_owned(), to.logs()].into_iter().find_map(|path| {
        let owner = match fs::metadata(&path).ok()?.uid() {
            0 => "root".to_owned(),
            uid if uid != user => format!("uid {uid}"),
            _ => return None,
        };
        Some(format!(
            "{} is owned by {owner}. If the server runs as another user, change the owner of the \
             data directories and their content with chown -R before you start it",
            path.display()
        ))
    })
}

/// Refuses a dataDir whose logs would stay where they are, and undo the restore.
fn check_target(disk: &DiskRef, to: &Directories) -> Result<(), Failure> {
    let unnamed = LogDirectory::new(disk, to).unconfigured_log_directory();
    let Some(record) = unnamed.map_err(|error| Failure::of_file(&to.snapshots(), &error))? else {
        return Ok(());
    };
    // In a copy of a dataDir, `oxkeeper.logdir` names the log directory of the original. Those logs
    // do not affect the copy, so only the original is refused.
    let recorded = record.directories;

    let is_original = fs::canonicalize(&recorded.data)
        .is_ok_and(|path| fs::canonicalize(&to.data).is_ok_and(|target| target == path));
    let has_logs = LogDirectory::new(disk, &recorded).logs().is_ok_and(|logs| !logs.is_empty());
    if !is_original || !has_logs {
        return Ok(());
    }
    Err(Failure::usage(format!(
        "{} belongs to a server with dataLogDir={}, whose logs would undo the restore. Pass that \
         directory with --log-dir, or use --config. If it is no longer used, move its version-2 \
         aside",
        to.data.display(),
        recorded.log.display()
    )))
}

fn write_snapshot(
    restored: &mut Restored,
    disk: &DiskRef,
    directory: &Path,
) -> Result<PathBuf, Failure> {
    let to_failure = |error: std::io::Error| Failure::of_file(directory, &error);
    let mut view = restored.tree.begin_view();
    let digest = restored.tree.digest();
    let mut writer = SnapshotWriter::create(disk, directory, restored.zxid, Compression::None)
        .map_err(to_failure)?;

    let mut chunk = Vec::new();
    loop {
        chunk.clear();
        let is_complete = view.next_chunk(&restored.tree, &mut chunk, 1 << 20);
        writer.write_all(&chunk).map_err(to_failure)?;
        if is_complete {
            break;
        }
    }
    drop(restored.tree.end_view(view));

    let end = SnapshotEnd {
        digest: Some(SnapshotDigest { zxid: restored.zxid, version: DIGEST_VERSION, digest }),
        last_zxid: Some(restored.zxid),
    };
    let path = directory.join(writer.finish(end).map_err(to_failure)?.name);

    let verdict = verify(&path)?;
    match verdict.problem {
        // As in Java, `node_count` counts the root twice.
        None if verdict.nodes + 1 == restored.tree.node_count() => Ok(path),
        problem => Err(Failure::unexpected(format!(
            "Verification of the restored snapshot {} failed: {}",
            path.display(),
            problem.unwrap_or_else(|| "the number of nodes differs".to_owned())
        ))),
    }
}
