//! Rebuilds the tree from a backup or data directory, optionally at a zxid or time: loads the
//! newest suitable snapshot, replays the logs and checks the digests. The result is written as one
//! snapshot, on which Oxkeeper or ZooKeeper can start.
//!
//! ZooKeeper writes *fuzzy* snapshots, which may contain changes after the zxid in their name. The
//! state is *exact* only once the logs are replayed up to the latest of those changes. An *earlier
//! history* is one that a continuous backup has moved to an `earlier-N` directory.

mod snapshot_file;
mod time;

pub use snapshot_file::SnapshotFile;

use crate::access::{CopyDisk, Owner, Readers};
use crate::corruption::inspect_live_log;
use crate::purge;
use crate::snapshot::{Snapshot, first_exact_zxid, load_from_disk, verify};
use crate::{Calendar, Failure, OnProgress, earlier};
use oxkeeper_proto::Zxid;
use oxkeeper_proto::txn::{DIGEST_VERSION, LoggedTxn};
use oxkeeper_store::disk::Entry;
use oxkeeper_store::format::log::{self as log_format, LogEnd, Record, Scan, scan_bytes};
use oxkeeper_store::names::{self, Compression};
use oxkeeper_store::recovery::follows;
use oxkeeper_store::snapshot::{SnapshotDigest, SnapshotEnd, SnapshotWriter};
use oxkeeper_store::store::adopt as store_adopt;
use oxkeeper_store::txn_log::directory::{LogDirectory, Mismatch};
use oxkeeper_store::txn_log::reader::LogFile;
use oxkeeper_store::{Directories, DiskRef, RealDisk};
use oxkeeper_tree::{CHARSET_EXPLANATION, NoopSink, Tree, TreeOptions};
use std::fs;
use std::io::Write as _;
use std::num::NonZeroU32;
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
    /// Valid records that the replay could not reach; see [`Restored::check_complete`].
    skipped: Option<SkippedRecords>,
    /// Who may read the files that it comes from.
    readers: Readers,
}

/// Valid records that a replay could not reach, because they follow a corrupt one.
struct SkippedRecords {
    /// The last transaction before the corruption.
    after: Zxid,
    message: String,
}

impl Restored {
    /// Checks that the replay has skipped no valid record.
    ///
    /// # Errors
    /// Transactions that belong to the state follow a corrupt record.
    pub fn check_complete(&self) -> Result<(), Failure> {
        self.skipped.as_ref().map_or(Ok(()), |skipped| Err(Failure::unexpected(&skipped.message)))
    }

    /// Checks that no digest suggests a loss which a JVM's charset could hide.
    ///
    /// # Errors
    /// [`Self::may_lack_changes`] is set.
    pub fn check_unverified_digests(&self) -> Result<(), Failure> {
        if !self.may_lack_changes {
            return Ok(());
        }
        Err(Failure::unexpected(format!(
            "Digest mismatch at zxid {}: changes may be missing. Restore from another backup or \
             to an earlier zxid. If a ZooKeeper server used a charset other than UTF-8, or you \
             accept the loss, add --ignore-digests",
            self.zxid
        )))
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

/// How many older snapshots are tried after a digest mismatch. Each one costs a replay.
const MAX_FALLBACK_SNAPSHOTS: usize = 2;

/// The result of an attempt to restore a state from one snapshot.
enum Attempt {
    Done(Box<Restored>),
    /// The snapshot cannot be used for this reason, but an older one may do.
    TryOlder(String),
}

/// A log or snapshot, with the zxid in its name.
struct DataFile {
    zxid: Zxid,
    name: String,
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
    let disk = RealDisk::shared();
    if !from.snapshots().is_dir() {
        return snapshot_file::build(&from.data, point, ignore_digests);
    }

    let snapshots =
        list(&disk, &from.snapshots(), names::is_standard_snapshot_name, names::snapshot_zxid)?;
    check_source(&disk, from, point, &snapshots)?;
    let logs = list(&disk, &from.logs(), names::is_standard_log_name, names::log_zxid)?;
    if snapshots.is_empty() {
        return Err(Failure::unexpected(format!(
            "No snapshot found in {}",
            from.snapshots().display()
        )));
    }

    let earlier = earlier_histories(&disk, &from.data)?;
    let mut notes = Vec::new();
    let wanted = match point {
        Point::End => None,
        Point::Zxid(zxid) => Some(zxid),
        Point::Time(time_ms) => {
            let timeline = Timeline::read(&disk, from, &snapshots, time_ms, calendar)?;
            let found = timeline.select(&earlier, &mut notes)?;
            if !ignore_digests {
                timeline.check_end_of_epoch(&logs, progress)?;
            }
            found
        }
    };

    if logs.is_empty() && snapshots.len() > 1 && from.data == from.log {
        notes.push(format!(
            "No transaction log found in {}: if it has a separate dataLogDir, pass that with \
             --from-log-dir",
            from.logs().display()
        ));
    }

    let fail = |reason: &str, mut notes: Vec<String>| {
        let may_have_it =
            |earlier: &&EarlierHistory| wanted.is_none_or(|wanted| wanted <= earlier.last);
        notes.extend(earlier.iter().filter(may_have_it).map(|earlier| earlier.advice(calendar)));
        Failure::unexpected(with_notes(reason, &notes))
    };

    for file in
        snapshots.iter().rev().filter(|file| wanted.is_none_or(|wanted| file.zxid <= wanted))
    {
        let attempt =
            restore_from(&disk, from, (file, &snapshots), &logs, wanted, ignore_digests, progress);
        match attempt.map_err(|failure| fail(&failure.message, Vec::new()))? {
            Attempt::Done(mut restored) => {
                // Skipped records do not matter if the requested zxid is the one before them.
                restored.skipped.take_if(|skipped| point == Point::Zxid(skipped.after));
                notes.append(&mut restored.notes);
                // Mention each earlier history that may hold the state which the user wants.
                let may_hold_state = |earlier: &&EarlierHistory| match point {
                    Point::End => restored.zxid < earlier.last,
                    Point::Zxid(zxid) => zxid <= earlier.last,
                    // The earlier history was in use until the first transaction of this one.
                    Point::Time(_) => {
                        restored.time_ms.is_none_or(|time_ms| time_ms <= earlier.time_ms)
                    }
                };
                notes.extend(
                    earlier.iter().filter(may_hold_state).map(|earlier| earlier.advice(calendar)),
                );
                restored.notes = notes;
                return Ok(*restored);
            }
            Attempt::TryOlder(reason) => notes.push(reason),
        }
    }

    let first = snapshots[0].zxid;
    let reason = match wanted {
        Some(wanted) => format!(
            "No usable snapshot at or before zxid {wanted}; the oldest snapshot has zxid {first}"
        ),
        None => "No usable snapshot found".to_owned(),
    };
    Err(fail(&reason, notes))
}

/// Refuses a dataDir without the logs that belong to it, unless a zxid is requested. Its newest
/// snapshot would be mistaken for the newest state.
fn check_source(
    disk: &DiskRef,
    from: &Directories,
    point: Point,
    snapshots: &[DataFile],
) -> Result<(), Failure> {
    let checked = LogDirectory::new(disk, from).check();
    let mismatch = checked.map_err(|error| Failure::of_file(&from.logs(), &error))?;
    let (Some(mismatch), Some(newest), Point::End | Point::Time(_)) =
        (mismatch, snapshots.last(), point)
    else {
        return Ok(());
    };

    let advice = match mismatch {
        Mismatch::Old { .. } => "Choose the state with --to-zxid",
        Mismatch::Missing { .. } | Mismatch::Empty { .. } => {
            "Check that the dataLogDir volume is mounted, and pass it with --from-log-dir"
        }
    };
    Err(Failure::unexpected(format!(
        "{mismatch} {advice}; --to-zxid {} restores the newest snapshot without logs",
        newest.zxid
    )))
}

/// Restores a state from one snapshot and the logs after it. After a digest mismatch, it uses an
/// older one of `fallbacks` if the logs' digests confirm the result. `wanted` is the zxid at which
/// to stop, or `None` for the end of the logs.
fn restore_from(
    disk: &DiskRef,
    from: &Directories,
    (file, fallbacks): (&DataFile, &[DataFile]),
    logs: &[DataFile],
    wanted: Option<Zxid>,
    ignore_digests: bool,
    progress: OnProgress<'_>,
) -> Result<Attempt, Failure> {
    let path = from.snapshots().join(&file.name);
    let fuzzy = |exact: Zxid| {
        format!("Skipping fuzzy snapshot {}: it contains changes up to zxid {exact}", file.name)
    };

    let snapshot = match load_from_disk(disk, &path, TreeOptions::default()) {
        Ok(snapshot) => snapshot,
        Err(failure) => return Ok(Attempt::TryOlder(failure.message)),
    };
    progress(fs::metadata(&path).map_or(0, |metadata| metadata.len()));
    if let Err(reason) = &snapshot.end {
        return Ok(Attempt::TryOlder(format!("{} is corrupt: {reason}", path.display())));
    }

    let base = file.zxid;
    let exact = first_exact_zxid(disk, &path, &snapshot)?;
    if wanted.is_some_and(|wanted| exact > wanted) {
        return Ok(Attempt::TryOlder(fuzzy(exact)));
    }

    let Snapshot { mut tree, end, .. } = snapshot;
    let digest = end
        .ok()
        .and_then(|end| end.digest)
        .filter(|digest| digest.version == DIGEST_VERSION && digest.zxid >= base);
    let mut mismatch = None;
    match digest {
        Some(digest) if digest.zxid > base => {
            tree.expect_digest_at(digest.zxid, Some(digest.digest))
        }
        // A server that has applied no transaction writes a digest of zeros.
        Some(digest) if exact == base && base > Zxid::ZERO && digest.digest != tree.digest() => {
            mismatch = Some((base, digest.digest, tree.digest()));
        }
        _ => {}
    }
    // A JVM may have hashed a non-ASCII path in another charset, so the mismatch proves nothing.
    let is_unverified = mismatch.is_some() && tree.has_non_ascii_path();
    if is_unverified {
        mismatch = None;
    }

    let mut restored = Restored {
        tree,
        zxid: base,
        time_ms: None,
        snapshot: file.name.clone(),
        transactions: 0,
        digests_matched: 0,
        mismatch: None,
        is_unverified,
        may_lack_changes: false,
        notes: Vec::new(),
        skipped: None,
        readers: Readers::of_directories(from).unwrap_or(Readers::Owner),
    };
    replay(disk, from, logs, (wanted, exact), &mut restored, &mut mismatch, progress)?;

    if restored.zxid < exact {
        // Backups copy logs before snapshots, so the transactions that this snapshot contains may
        // be missing in the log.
        return Ok(Attempt::TryOlder(fuzzy(exact)));
    }
    if let Some(wanted) = wanted.filter(|wanted| *wanted != restored.zxid) {
        let reason =
            format!("zxid {wanted} not found: the closest earlier zxid is {}", restored.zxid);
        return Err(Failure::unexpected(with_notes(&reason, &restored.notes)));
    }

    // A replay cannot repair every fuzzy snapshot. If a session closes after ZooKeeper has written
    // a parent but before its ephemeral child, and the transaction lists no paths, the parent's
    // `pzxid` stays outdated.
    let older: Vec<&DataFile> =
        fallbacks.iter().rev().filter(|older| older.zxid < file.zxid).collect();
    // If the tree has a non-ASCII path, a wrong digest is attributed to a JVM's charset and is not
    // reported as a mismatch. The snapshot may still be the cause, unless some digest has matched.
    let is_doubtful = restored.is_unverified && restored.digests_matched == 0;
    if (mismatch.is_some() || is_doubtful) && !older.is_empty() {
        let reached = restored.zxid;
        // Drop this tree before building another, because two may not fit into memory.
        drop(restored);
        for older in older.into_iter().take(MAX_FALLBACK_SNAPSHOTS) {
            if let Ok(Attempt::Done(mut restored)) =
                restore_from(disk, from, (older, &[]), logs, wanted, false, progress)
                && restored.zxid == reached
                && restored.digests_matched > 0
                && !(is_doubtful && restored.is_unverified)
            {
                let note =
                    format!("Skipping snapshot {}: it leads to a digest mismatch", file.name);
                restored.notes.push(note);
                return Ok(Attempt::Done(restored));
            }
        }
        // No older snapshot does better. Rebuild the dropped state, this time without fallbacks.
        return restore_from(disk, from, (file, &[]), logs, wanted, ignore_digests, progress);
    }

    // Only an election can hide a gap from the replay. But a gap before the snapshot would show in
    // the same way, unless a digest has matched since, or the snapshot's own digest differs too.
    let is_charset_likely = restored.digests_matched > 0 || is_unverified;
    restored.may_lack_changes = restored.is_unverified
        && (restored.tree.unverified_epoch_start().is_some() || !is_charset_likely);
    report_digests(&mut restored, mismatch, ignore_digests)?;

    let zxid = restored.zxid;
    restored.tree.set_last_zxid(zxid);
    Ok(Attempt::Done(Box::new(restored)))
}

/// Adds notes on digests that do not match or could not be verified. A mismatch, given as its zxid
/// with the expected and the computed digest, is an error unless `ignore_digests` is set.
fn report_digests(
    restored: &mut Restored,
    mismatch: Option<(Zxid, u64, u64)>,
    ignore_digests: bool,
) -> Result<(), Failure> {
    if let Some((zxid, announced, actual)) = mismatch {
        let reason = format!(
            "Digest mismatch at zxid {zxid}: expected {announced:#x}, computed {actual:#x}"
        );
        if !ignore_digests {
            let remedy = "Restore to an earlier zxid, or use --ignore-digests if ZooKeeper wrote \
                          these files and you trust the data";
            return Err(Failure::unexpected(with_notes(
                &format!("{reason}. {remedy}"),
                &restored.notes,
            )));
        }
        restored.mismatch = Some(zxid);
        restored.notes.push(reason);
    }

    if restored.is_unverified {
        restored.notes.push(format!("Digests not verified: {CHARSET_EXPLANATION}"));
        if let Some(start) = restored.tree.unverified_epoch_start() {
            restored.notes.push(format!(
                "Transactions may be missing before zxid {start}, or before a later election. If \
                 every server has used UTF-8, do not rely on these files"
            ));
        }
    }
    Ok(())
}

fn with_notes(reason: &str, notes: &[String]) -> String {
    notes.iter().fold(reason.to_owned(), |text, note| format!("{text}\n  {note}"))
}

/// Applies the logs to `restored` up to the zxid `wanted`, or to their end. Only a matching digest
/// after `exact`, the latest change in the snapshot, confirms the tree. `mismatch` receives the
/// first mismatch that no later match has cleared.
fn replay(
    disk: &DiskRef,
    from: &Directories,
    logs: &[DataFile],
    (wanted, exact): (Option<Zxid>, Zxid),
    restored: &mut Restored,
    mismatch: &mut Option<(Zxid, u64, u64)>,
    progress: OnProgress<'_>,
) -> Result<(), Failure> {
    let first = logs.iter().rposition(|log| log.zxid <= restored.zxid).unwrap_or(0);
    let is_past = |zxid: Zxid| wanted.is_some_and(|wanted| zxid > wanted);

    for (index, log) in logs.iter().enumerate().skip(first) {
        if is_past(log.zxid) {
            break;
        }

        let mut problem: Option<String> = None;
        let mut is_done = false;
        let scanned = scan(disk, from, log, |record| {
            if problem.is_some() || is_done || record.zxid <= restored.zxid {
                return;
            }
            if is_past(record.zxid) {
                is_done = true;
                return;
            }
            if !follows(restored.zxid, record.zxid) {
                problem = Some(format!(
                    "Transactions are missing between zxid {} and {} ({})",
                    restored.zxid, record.zxid, log.name
                ));
                return;
            }

            let logged = match LoggedTxn::read(record.payload) {
                Ok(logged) => logged,
                Err(error) => {
                    problem = Some(format!(
                        "Cannot decode transaction {} in {}: {error}",
                        record.zxid, log.name
                    ));
                    return;
                }
            };

            let applied = restored.tree.apply(&logged, &mut NoopSink);
            match applied.digest_mismatch {
                Some(found) if found.is_excusable => restored.is_unverified = true,
                // The error advises an earlier zxid, so it must name the first of a series.
                Some(found) => {
                    mismatch.get_or_insert((found.zxid, found.announced, found.actual));
                    restored.is_unverified = false;
                }
                None if record.zxid > exact
                    && logged.digest.is_some_and(|digest| digest.version == DIGEST_VERSION) =>
                {
                    // The tree is right, so the earlier digest was wrong.
                    *mismatch = None;
                    restored.is_unverified = false;
                    restored.digests_matched += 1;
                }
                None => {}
            }

            restored.zxid = record.zxid;
            restored.time_ms = Some(logged.header.time);
            restored.transactions += 1;
            progress(record.payload.len() as u64);
        })?;

        if let Some(problem) = problem {
            let reason = format!("{problem}. The last restorable zxid is {}", restored.zxid);
            return Err(Failure::unexpected(with_notes(&reason, &restored.notes)));
        }
        if is_done {
            break;
        }

        let is_continued =
            logs.get(index + 1).is_some_and(|next| next.zxid <= restored.zxid.next());
        if scanned.end != LogEnd::Clean && !is_continued && restored.skipped.is_none() {
            restored.skipped = skipped_records(&from.logs().join(&log.name), restored.zxid)?;
        }

        let is_followed = logs.get(index + 1).is_some_and(|next| follows(restored.zxid, next.zxid));
        match scanned.end {
            LogEnd::Corrupt(reason) if !is_followed => {
                let reason = format!(
                    "{} is corrupt: {reason}. The last restorable zxid is {}",
                    log.name, restored.zxid
                );
                // The corruption does not matter if the requested zxid was reached before it.
                if wanted != Some(restored.zxid) {
                    return Err(Failure::unexpected(with_notes(&reason, &restored.notes)));
                }
            }
            LogEnd::Torn { .. } if index + 1 == logs.len() && restored.skipped.is_none() => {
                restored
                    .notes
                    .push(format!("{} ends with an interrupted write, which is ignored", log.name));
            }
            _ => {}
        }
    }
    Ok(())
}

/// Searches a log whose replay has stopped at `after` for later transactions.
fn skipped_records(log: &Path, after: Zxid) -> Result<Option<SkippedRecords>, Failure> {
    let found = inspect_live_log(log, None).map_err(|error| Failure::of_file(log, &error))?;
    let Some(reason) = found.corruption() else { return Ok(None) };
    let Some(last) = found.last.filter(|last| *last > after) else { return Ok(None) };

    let message = format!(
        "{} is corrupt: {reason}; valid records follow, up to zxid {last}. The last restorable \
         zxid is {after}",
        log.display()
    );
    Ok(Some(SkippedRecords { after, message }))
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

fn earlier_histories(disk: &DiskRef, backup: &Path) -> Result<Vec<EarlierHistory>, Failure> {
    let mut found = Vec::new();
    for directory in earlier::directories(backup) {
        let directories = Directories::single(&directory);
        let mut last = None;
        if let Some(log) =
            list(disk, &directories.logs(), names::is_standard_log_name, names::log_zxid)?.last()
        {
            scan(disk, &directories, log, |record| last = Some((record.zxid, time_of(record))))?;
        }
        found.extend(last.map(|(last, time_ms)| EarlierHistory { directory, last, time_ms }));
    }
    Ok(found)
}

fn time_of(record: &Record<'_>) -> i64 {
    log_format::time_of(record.payload).expect("records have a transaction header")
}

/// Reads a log to its end, and holds one record at a time.
fn scan(
    disk: &DiskRef,
    from: &Directories,
    log: &DataFile,
    visit: impl FnMut(&Record<'_>),
) -> Result<Scan, Failure> {
    LogFile::open(disk, &from.logs(), &log.name)
        .and_then(|file| scan_bytes(&mut file.bytes(), visit))
        .map_err(|error| Failure::of_file(&from.logs().join(&log.name), &error))
}

fn list(
    disk: &DiskRef,
    directory: &Path,
    is_plain: fn(&str) -> bool,
    zxid: fn(&str) -> Option<Zxid>,
) -> Result<Vec<DataFile>, Failure> {
    let found = purge::list(disk, directory, zxid)?.into_iter().filter(|(_, name)| is_plain(name));
    Ok(found.map(|(zxid, name)| DataFile { zxid, name }).collect())
}

/// Returns whether the directories contain a snapshot or a transaction log.
///
/// # Errors
/// A directory exists and cannot be read.
pub fn has_data(directories: &Directories) -> Result<bool, Failure> {
    let zxid = |name: &str| names::log_zxid(name).or_else(|| names::snapshot_zxid(name));
    for directory in [directories.snapshots(), directories.logs()] {
        if directory.exists() && !list(&RealDisk::shared(), &directory, |_| true, zxid)?.is_empty()
        {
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
    restored.notes.extend(owner_warning(&snapshot, &to.data));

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
    let has_files =
        |zxid| list(disk, &to.snapshots(), |_| true, zxid).map(|found| !found.is_empty());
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

/// Warns if the server seems to run as another user than the owner of the restored snapshot.
fn owner_warning(snapshot: &Path, data_directory: &Path) -> Option<String> {
    let owner = fs::metadata(snapshot).ok()?.uid();
    let directory = fs::metadata(data_directory).ok()?;
    // A directory that root owns, but that its group or others can write, suggests a server that
    // does not run as root. Any other directory is assumed to belong to the server's user.
    let is_doubtful = match directory.uid() {
        0 => owner == 0 && directory.mode() & 0o022 != 0,
        user => owner != user,
    };

    is_doubtful.then(|| {
        format!(
            "{} is owned by uid {owner}. If the server runs as another user, change the owner of \
             the data directory and its content before you start it",
            snapshot.display()
        )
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
