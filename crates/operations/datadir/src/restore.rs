//! Rebuilds the tree from a backup or data directory, optionally at a zxid or time: loads the
//! newest suitable snapshot, replays the logs and checks the digests. The result is written as one
//! snapshot, on which Oxkeeper or ZooKeeper can start.
//!
//! ZooKeeper writes *fuzzy* snapshots, which may contain changes after the zxid in their name. The
//! state is *exact* only once the logs are replayed up to the latest of those changes. An *earlier
//! history* is one that a continuous backup has moved to an `earlier-N` directory.

mod check;
mod rebuild;
mod snapshot_file;
mod time;

pub use check::{CheckedState, check_state};
pub(crate) use rebuild::{Rebuild, Refusal};
pub use snapshot_file::SnapshotFile;

use crate::access::{CopyDisk, Owner, Readers};
use crate::snapshot::verify;
use crate::walk::{commit_warning, files_of, walk};
use crate::{Calendar, Failure, OnProgress, earlier, purge};
use oxkeeper_proto::Zxid;
use oxkeeper_proto::txn::DIGEST_VERSION;
use oxkeeper_store::disk::Entry;
use oxkeeper_store::names::{self, Compression};
use oxkeeper_store::snapshot::{SnapshotDigest, SnapshotEnd, SnapshotWriter};
use oxkeeper_store::store::adopt as store_adopt;
use oxkeeper_store::txn_log::directory::{LogDirectory, Mismatch};
use oxkeeper_store::walk::Step;
use oxkeeper_store::{Directories, DiskRef, RealDisk};
use oxkeeper_tree::{NoopSink, Tree};
use std::fs;
use std::io::Write as _;
use std::num::NonZeroU32;
use std::ops::ControlFlow;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};
use time::Timeline;

/// The note for a backup whose state [may lack changes](Restored::may_lack_changes).
pub const NEEDS_OVERRIDE: &str = "Restoring this state needs --ignore-digests";

/// The state to restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Point {
    /// The newest state.
    End,
    /// The state after this transaction.
    Zxid(Zxid),
    /// The state at this time, milliseconds since 1970 by the clocks of the leaders.
    Time(i64),
}

/// A restored state.
pub struct Restored {
    /// The state.
    pub tree: Tree,
    /// Its last transaction.
    pub zxid: Zxid,
    /// Time of the last transaction, if that was in a log.
    pub time_ms: Option<i64>,
    /// Name of the snapshot that it is based on.
    pub snapshot: String,
    /// Number of transactions applied to the snapshot.
    pub transactions: u64,
    /// Number of these whose digest matches.
    pub digests_matched: u64,
    /// The zxid of a digest mismatch that was ignored.
    pub mismatch: Option<Zxid>,
    /// Whether the last digest differs, and a JVM's charset may be the cause.
    pub is_unverified: bool,
    /// Whether that difference may instead come from missing changes.
    pub may_lack_changes: bool,
    /// Messages for the operator.
    pub notes: Vec<String>,
    /// The last zxid on the way to this state whose digests raised no doubt.
    last_trusted: Option<Zxid>,
    /// Who may read the files that it comes from.
    readers: Readers,
}

impl Restored {
    /// Describes the state in a snapshot.
    fn new(tree: Tree, zxid: Zxid, snapshot: String, readers: Readers) -> Self {
        Self {
            tree,
            zxid,
            time_ms: None,
            snapshot,
            transactions: 0,
            digests_matched: 0,
            mismatch: None,
            is_unverified: false,
            may_lack_changes: false,
            notes: Vec::new(),
            last_trusted: None,
            readers,
        }
    }

    /// Checks that no digest suggests a loss which a JVM's charset could hide.
    ///
    /// # Errors
    /// [`Self::may_lack_changes`] is set.
    pub fn check_unverified_digests(&self) -> Result<(), Failure> {
        self.unverified_refusal().map_or(Ok(()), |refusal| Err(refusal.into_failure("--to-zxid")))
    }

    fn unverified_refusal(&self) -> Option<Refusal> {
        let reason = format!(
            "Digest mismatch at zxid {}: changes may be missing. Use another backup or, if a \
             ZooKeeper server used a charset other than UTF-8, add --ignore-digests",
            self.zxid
        );
        self.may_lack_changes.then(|| Refusal::new(reason, self.last_trusted))
    }

    /// Removes all sessions and their ephemeral znodes. A client whose session survived a restore
    /// would not notice that its locks and cached data have changed.
    pub fn expire_sessions(&mut self) {
        let sessions: Vec<_> = self.tree.sessions().map(|(session, _)| session).collect();
        for session in sessions {
            self.tree.kill_session(session, self.zxid, &mut NoopSink);
        }
    }

    /// Moves the state to the start of a later epoch. Servers refuse clients that have seen a
    /// higher zxid than their own, and an empty directory has no epoch files to continue from.
    ///
    /// # Errors
    /// The zxid would overflow.
    pub fn bump_epoch(&mut self, epochs: NonZeroU32) -> Result<(), Failure> {
        let epoch = self.zxid.epoch().saturating_add(epochs.get());
        if epoch >= i32::MAX.unsigned_abs() {
            return Err(Failure::usage(format!("--bump-epoch {epochs} overflows the zxid")));
        }
        self.zxid = Zxid::new(epoch, 0);
        self.tree.set_last_zxid(self.zxid);
        Ok(())
    }
}

/// Restores a state.
///
/// # Errors
/// The backup does not contain the state, or is corrupt. The last digest does not match, and
/// `ignore_digests` is not set. It is a dataDir, and the logs are not those that belong to it.
pub fn build(
    from: &Directories,
    point: Point,
    ignore_digests: bool,
    calendar: &dyn Calendar,
) -> Result<Restored, Failure> {
    build_with_progress(from, point, ignore_digests, calendar, &|_| {})
}

/// Does the same as [`build`], and reports the bytes of the snapshots and logs that it applies.
///
/// # Errors
/// As [`build`].
pub fn build_with_progress(
    from: &Directories,
    point: Point,
    ignore_digests: bool,
    calendar: &dyn Calendar,
    progress: OnProgress<'_>,
) -> Result<Restored, Failure> {
    // A backup's `version-2` names its newest history, as opposed to the earlier ones.
    let parent = |path: &PathBuf| match path.parent() {
        Some(parent) if path.ends_with(names::VERSION_DIRECTORY) => parent.to_owned(),
        _ => path.clone(),
    };
    let from = match from.snapshots().is_dir() {
        true => from,
        false => &Directories { data: parent(&from.data), log: parent(&from.log) },
    };
    if !from.snapshots().is_dir() {
        return snapshot_file::build(&from.data, point, ignore_digests);
    }

    check_source(from, point)?;
    let files = &files_of(from)?;
    let rebuild = Rebuild { files, ignores_digests: ignore_digests, progress };
    let earlier = earlier_histories(&from.data)?;
    let mut notes = Vec::new();
    let wanted = match point {
        Point::Time(time_ms) if !files.snapshots.is_empty() => {
            let timeline = Timeline::read(files, time_ms, calendar)?;
            let found = timeline.select(&earlier, &mut notes)?;
            if !ignore_digests {
                timeline.check_end_of_epoch(rebuild)?;
            }
            found
        }
        Point::Zxid(zxid) => Some(zxid),
        Point::End | Point::Time(_) => None,
    };

    if files.logs.is_empty() && files.snapshots.len() > 1 && from.data == from.log {
        notes.push(format!(
            "No transaction log found in {}: if it has a separate dataLogDir, pass that with \
             --from-log-dir",
            from.logs().display()
        ));
    }

    let mut restored = rebuild.state(wanted).map_err(|mut refusal| {
        let may_have_it = |it: &&EarlierHistory| wanted.is_none_or(|wanted| wanted <= it.last);
        refusal.notes.append(&mut notes);
        refusal.notes.extend(earlier.iter().filter(may_have_it).map(|it| it.advice(calendar)));
        refusal.into_failure("--to-zxid")
    })?;
    notes.append(&mut restored.notes);
    notes.extend(commit_warning(files, restored.zxid));

    // Mention each earlier history that may hold the state which the user wants.
    let may_hold_state = |earlier: &&EarlierHistory| match point {
        Point::End => restored.zxid < earlier.last,
        Point::Zxid(zxid) => zxid <= earlier.last,
        // The earlier history was in use until the first transaction of this one.
        Point::Time(_) => restored.time_ms.is_none_or(|time_ms| time_ms <= earlier.time_ms),
    };
    notes.extend(earlier.iter().filter(may_hold_state).map(|earlier| earlier.advice(calendar)));
    restored.notes = notes;
    Ok(restored)
}

/// Refuses a dataDir without the logs that belong to it, unless a zxid is requested. Its newest
/// snapshot would be mistaken for the newest state.
fn check_source(from: &Directories, point: Point) -> Result<(), Failure> {
    let disk = RealDisk::shared();
    let checked = LogDirectory::new(&disk, from).check();
    let mismatch = checked.map_err(|error| Failure::of_file(&from.logs(), &error))?;
    let (Some(mismatch), Point::End | Point::Time(_)) = (mismatch, point) else { return Ok(()) };
    let snapshots = purge::list(&disk, &from.snapshots(), names::snapshot_zxid)?;
    let Some((newest, _)) = snapshots.last() else { return Ok(()) };

    let advice = match mismatch {
        Mismatch::Old { .. } => "Choose the state with --to-zxid",
        Mismatch::Missing { .. } | Mismatch::Empty { .. } => {
            "Check that the dataLogDir volume is mounted, and pass it with --from-log-dir"
        }
    };
    Err(Failure::unexpected(format!(
        "{mismatch} {advice}; --to-zxid {newest} restores the newest snapshot without logs"
    )))
}

pub(crate) fn with_notes(reason: &str, notes: &[String]) -> String {
    notes.iter().fold(reason.to_owned(), |text, note| format!("{text}\n  {note}"))
}

/// A history that the source of the backup has abandoned.
struct EarlierHistory {
    directory: PathBuf,
    last: Zxid,
    time_ms: i64,
}

impl EarlierHistory {
    fn advice(&self, calendar: &dyn Calendar) -> String {
        let last = self.last;
        let at = calendar.date(self.time_ms);
        format!(
            "{} holds the history from before a restore or log truncation, up to zxid {last} of \
             {at}: pass it with --from to restore that",
            self.directory.display()
        )
    }
}

fn earlier_histories(backup: &Path) -> Result<Vec<EarlierHistory>, Failure> {
    let mut found = Vec::new();
    for directory in earlier::directories(backup) {
        let files = files_of(&Directories::single(&directory))?;
        let Some(log) = files.logs.last() else { continue };
        let mut last = None;
        walk(&files, Zxid(log.zxid.0 - 1), &mut |step| {
            if let Step::Record(at, _) = step {
                last = Some(at);
            }
            ControlFlow::Continue(())
        })?;
        found.extend(last.map(|at| EarlierHistory {
            directory,
            last: at.zxid,
            time_ms: at.time_ms,
        }));
    }
    Ok(found)
}

/// Returns whether the directories contain a snapshot or a transaction log.
///
/// # Errors
/// A directory exists and cannot be read.
pub fn has_data(directories: &Directories) -> Result<bool, Failure> {
    let zxid = |name: &str| names::log_zxid(name).or_else(|| names::snapshot_zxid(name));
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
    oxkeeper_store::store::check_no_log_writer(to)
        .map_err(|error| Failure::unexpected(error.to_string()))?;

    let mut locks = Vec::new();
    for directory in [to.snapshots(), to.logs()] {
        let create_error = |error: std::io::Error| Failure::of_file(&directory, &error);
        disk.create_directories(&directory).map_err(create_error)?;
        if locks.is_empty() || to.snapshots() != to.logs() {
            let path = directory.join(names::LOCK);
            let is_new = !path.exists();
            let Some(lock) = disk.lock(&path).map_err(create_error)? else {
                return Err(Failure::unexpected(format!(
                    "{} is in use by a running server: stop it first (oxkeeper.lock is locked)",
                    directory.display()
                )));
            };
            restored.notes.extend(lock.warning.clone());
            // The file is removed first, while it is still locked.
            locks.push((LockFile { path, must_remove: is_new }, lock));
        }

        let entries = disk.list(&directory).map_err(create_error)?;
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

    let written = write_snapshot(restored, &disk, &unfinished);
    let replaced = written.and_then(|path| {
        store_adopt::replace_history(&disk, to, &path, restored.zxid).map_err(to_failure)?;
        // The server may have a dataLogDir that was not passed to this restore. Record the restore
        // in `oxkeeper.logdir`, so that startup recognises the logs there as older than the
        // restored state.
        let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_millis());
        LogDirectory::new(&disk, to)
            .record_restore(restored.zxid, now_ms as i64)
            .map_err(to_failure)?;
        Ok(directory.join(path.file_name().unwrap_or_default()))
    });
    let _ = fs::remove_dir_all(&unfinished);

    let snapshot = replaced?;
    for (file, _) in &mut locks {
        file.must_remove = true;
    }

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

/// The lock file of a restore's target. It must not stay in a server's directory: if ZooKeeper runs
/// there, `backup` would take it for a backup, and move the server's data aside. A failed restore
/// keeps a file that it has found, because its target may be a backup.
struct LockFile {
    path: PathBuf,
    must_remove: bool,
}

impl Drop for LockFile {
    fn drop(&mut self) {
        if self.must_remove {
            let _ = fs::remove_file(&self.path);
        }
    }
}

/// Refuses a target directory with files that `allowed` does not permit.
fn check_content(
    directory: &Path,
    entries: &[Entry],
    allowed: AllowedContent,
) -> Result<(), Failure> {
    let is_state =
        |name: &str| names::log_zxid(name).is_some() || names::snapshot_zxid(name).is_some();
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
    let has_files = |zxid| purge::list(disk, &to.snapshots(), zxid).map(|found| !found.is_empty());
    if to.data == to.log && has_files(names::snapshot_zxid)? && !has_files(names::log_zxid)? {
        notes.push(format!(
            "{} had snapshots and no transaction log. If the server has a dataLogDir, restore \
             again with --config or --log-dir: ZooKeeper would replay the logs there, and Oxkeeper \
             would not start",
            to.snapshots().display()
        ));
    }

    let initialize = to.log.join(oxkeeper_store::store::INITIALIZE);
    if initialize.exists() {
        notes.push(format!(
            "{} exists: with it, a restored member can roll back its whole ensemble. Delete it \
             unless you intend that",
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
