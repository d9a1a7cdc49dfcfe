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
mod survivor;
mod target;
mod time;

pub use check::{CheckedState, check_state};
pub(crate) use rebuild::{Rebuild, Refusal};
pub use snapshot_file::SnapshotFile;
pub use survivor::Survivor;
pub use target::{AllowedContent, has_data, owner_warning, write};

use crate::access::Readers;
use crate::backup::source::snapshots_without_logs;
use crate::walk::{commit_warning, files_of, walk};
use crate::{Calendar, Failure, OnProgress, earlier, purge};
use oxkeeper_kernel::files::directory_of;
use oxkeeper_proto::{Bump, EpochStarts, KeyRecord, RestoreMarker, Zxid, path};
use oxkeeper_store::disk::Stored;
use oxkeeper_store::txn_log::directory::{LogDirectory, Mismatch};
use oxkeeper_store::walk::Step;
use oxkeeper_store::{Directories, RealDisk, names, session_key};
use oxkeeper_tree::{NoopSink, Tree};
use sha2::{Digest as _, Sha256};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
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
    /// The first transaction of each epoch that leads to it, as far as the files show.
    epoch_starts: EpochStarts,
    /// Whether the server raises the epoch.
    bump: Bump,
    /// The key of the sessions, if they are kept.
    session_key: Option<KeyRecord>,
    /// Whether the target's configuration replaces every other server list.
    has_new_members: bool,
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
            epoch_starts: EpochStarts::default(),
            bump: Bump::Always,
            session_key: None,
            has_new_members: false,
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

    /// Keeps the sessions, and their key if `from` has one.
    pub fn keep_sessions(&mut self, from: &Directories) {
        self.bump = Bump::Leader;
        let directory = state_directory(from);
        match session_key::read(&RealDisk, &directory) {
            Stored::Valid(key) => self.session_key = Some(key),
            Stored::Missing => {}
            Stored::Corrupt | Stored::Unreadable(_) => self.notes.push(format!(
                "Not copying {}: it is corrupt or unreadable",
                directory.join(names::SESSION_KEY).display()
            )),
        }
    }

    /// Moves the state to the start of a later epoch, or leaves it for 0. The server then makes no
    /// bump of its own.
    ///
    /// # Errors
    /// The zxid would overflow.
    pub fn bump_epoch(&mut self, epochs: u32) -> Result<(), Failure> {
        self.bump = Bump::Never;
        if epochs == 0 {
            return Ok(());
        }

        let epoch = self.zxid.epoch().saturating_add(epochs);
        if epoch >= i32::MAX.unsigned_abs() {
            return Err(Failure::usage(format!("--bump-epoch {epochs} overflows the zxid")));
        }
        self.zxid = Zxid::new(epoch, 0);
        self.tree.set_last_zxid(self.zxid);
        Ok(())
    }

    /// Empties `/zookeeper/config`, which each member then fills from its configuration, and makes
    /// [`write()`] set the membership record aside.
    pub fn forget_members(&mut self) {
        self.has_new_members = true;
        self.tree.set_config_node("", Zxid::ZERO, 0);
    }

    /// Returns a hash of the state and the ids of its voters. It does not depend on the snapshot
    /// from which the replay began.
    pub fn fingerprint(&self, voters: &[i64]) -> String {
        let tree = &self.tree;
        let sessions: Vec<_> = tree.sessions().map(|(id, timeout_ms)| (id.0, timeout_ms)).collect();
        let text = format!(
            "{} {} {} {sessions:?} {voters:?}",
            self.zxid,
            tree.digest(),
            tree.node_count()
        );
        Sha256::digest(text)[..8].iter().map(|byte| format!("{byte:02x}")).collect()
    }

    fn marker(&self) -> RestoreMarker {
        RestoreMarker {
            zxid: self.zxid,
            source_starts: self.epoch_starts.clone(),
            time_ms: self.time_ms.or_else(|| newest_change_ms(&self.tree)),
            replaced_epoch: 0,
            bump: self.bump,
        }
    }
}

/// Returns the newest `ctime` or `mtime` that a transaction has set.
fn newest_change_ms(tree: &Tree) -> Option<i64> {
    // Members write this znode at each start.
    let config = tree.get(path::CONFIG).map(|node| node.id());

    let mut newest_ms = 0;
    let mut pending = Vec::from_iter(tree.get("/"));
    while let Some(node) = pending.pop() {
        if Some(node.id()) != config {
            let stat = node.persisted();
            newest_ms = newest_ms.max(stat.ctime).max(stat.mtime);
        }
        pending.extend(node.child_nodes().map(|(_, child)| child));
    }
    (newest_ms > 0).then_some(newest_ms)
}

/// Returns the directory in which a source has its state files, if it has any.
fn state_directory(from: &Directories) -> PathBuf {
    if from.data.is_file() {
        directory_of(&from.data).to_owned()
    } else if from.snapshots().is_dir() {
        from.snapshots()
    } else {
        from.data.clone()
    }
}

/// Returns the directories above `version-2`, if a source names that. In a backup, it stands for
/// the newest history, as opposed to the earlier ones.
fn server_directories(from: &Directories) -> Directories {
    let parent = |path: &PathBuf| match path.parent() {
        Some(parent) if path.ends_with(names::VERSION_DIRECTORY) => parent.to_owned(),
        _ => path.clone(),
    };
    match from.snapshots().is_dir() {
        true => from.clone(),
        false => Directories { data: parent(&from.data), log: parent(&from.log) },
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
    let from = &server_directories(from);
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

    // ZooKeeper's first snapshot is empty, and may be its only one for a long time.
    let is_empty = files.snapshots.iter().all(|file| file.zxid == Zxid::ZERO);
    if from.data == from.log && snapshots_without_logs(&files.disk, from)? > usize::from(!is_empty)
    {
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
    let log_directory = LogDirectory::new(&disk, from);
    let checked = log_directory.check();
    let mismatch = checked.map_err(|error| Failure::of_file(&from.logs(), &error))?;
    if matches!(point, Point::Zxid(_)) {
        return Ok(());
    }

    const ADVICE: &str =
        "Check that the dataLogDir volume is mounted, and pass it with --from-log-dir";
    let survivor = Survivor::read(from);
    if survivor.as_ref().is_some_and(Survivor::is_discarded) {
        return Err(Failure::unexpected(format!(
            "The data in {} was discarded, so any part of it may be missing. Undo the discard, or \
             choose the state with --to-zxid",
            from.snapshots().display()
        )));
    }

    // An unfinished adoption has removed the logs from `oxkeeper.logdir`.
    let is_adopting = from.snapshots().join(names::ADOPTION_PLAN).exists();
    let has_logs_elsewhere = || matches!(log_directory.unconfigured_log_directory(), Ok(Some(_)));

    let problem = match mismatch {
        None if is_adopting && has_logs_elsewhere() => {
            let directory = from.snapshots();
            return Err(Failure::unexpected(format!(
                "{} has no transaction log. {ADVICE}",
                directory.display()
            )));
        }
        Some(old @ Mismatch::Old { .. }) => format!("{old} Choose the state with --to-zxid"),
        Some(missing) => format!("{missing} {ADVICE}"),
        // ZooKeeper keeps no record of its dataLogDir.
        None if survivor.is_some_and(|survivor| survivor.is_of_zookeeper())
            && snapshots_without_logs(&disk, from)? > 0 =>
        {
            format!("{} has no transaction log of this member. {ADVICE}", from.logs().display())
        }
        None => return Ok(()),
    };

    let snapshots = purge::list(&disk, &from.snapshots(), names::snapshot_zxid)?;
    let Some((newest, _)) = snapshots.last() else { return Ok(()) };
    Err(Failure::unexpected(format!(
        "{problem}; --to-zxid {newest} restores the newest snapshot without logs"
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
