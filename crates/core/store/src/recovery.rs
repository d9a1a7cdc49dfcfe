//! Startup recovery: selects the snapshot and transaction logs that form a consistent history, or
//! explains why the data directory is unusable.
//!
//! The selection changes no file. It takes the newest valid snapshot and the logs after it
//! ([`validate_logs`]), in which [`crate::walk`] must find no fault. Java checks none of this, and
//! silently loses the rest of a file after a corrupt end marker or length. Like Java, recovery
//! accepts unfinished snapshots.
//!
//! [`crate::store`] opens directories with it, and repairs them.

pub mod diagnosis;
pub mod epochs;
pub mod evidence;
pub mod former_member;
mod handoff;
mod history;
#[cfg(feature = "sim")]
mod in_memory;
mod location;
mod log_copy;
pub(crate) mod log_replacement;
mod log_summary;
pub(crate) mod log_tail;
mod lost_state_files;
mod replay;
pub mod verdict;

pub use crate::format::Corrupt;
pub use crate::format::log::follows;
pub use handoff::LogHandoff;
pub(crate) use history::validate_logs_with_progress;
pub use history::{History, LogSegment, Tail, validate_logs};
#[cfg(feature = "sim")]
pub use in_memory::recover;
pub(crate) use location::DataLocation;
pub use log_summary::LogSummary;
pub use lost_state_files::{check_state_files, unreadable_error};
pub use replay::{Records, Replay};
pub use verdict::Refusal;

use crate::disk::{DiskRef, OpenMode, is_unreachable};
use crate::format::clean_marker::SyncProof;
use crate::names;
use crate::snapshot::{
    FILE_HEADER, SnapshotDigest, SnapshotEnd, SnapshotReader, decode_snapshot_framing,
    looks_complete, verify,
};
use crate::txn_log::reader::LogFile;
use history::{covers_snapshot, fallback_error, uncovered_snapshot_error};
use location::LogNames;
use oxkeeper_proto::zxid::Zxid;
use std::fmt;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

/// The reason why a directory was not opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// A directory is missing and must not be created, or cannot be written.
    Directory(String),
    /// Another server has the directory open.
    InUse(PathBuf),
    /// Another process has this log open for writing.
    LogInUse(PathBuf),
    /// Logs and snapshots are in each other's directory: dataDir or dataLogDir was changed.
    Misplaced(String),
    /// The history is corrupt.
    Corrupt(Corrupt),
    /// A system call has failed.
    Io(PathBuf, io::Error),
}

impl fmt::Display for OpenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(reason) | Self::Misplaced(reason) => f.write_str(reason),
            Self::InUse(path) => write!(
                f,
                "{} is in use by another server: {} is locked. Stop that server first. If its \
                 machine has failed, see the runbook startup-failure.md",
                path.display(),
                names::LOCK
            ),
            Self::LogInUse(log) => write!(
                f,
                "{} is in use by another server: {} is open for writing. Stop that ZooKeeper or \
                 Oxkeeper first, or use a copy of its data",
                log.parent().unwrap_or(log).display(),
                log.file_name().unwrap_or_default().display()
            ),
            Self::Corrupt(corrupt) => corrupt.fmt(f),
            Self::Io(path, error) => write!(f, "{}: {error}", path.display()),
        }
    }
}

impl From<Corrupt> for OpenError {
    fn from(corrupt: Corrupt) -> Self {
        Self::Corrupt(corrupt)
    }
}

fn corrupt(reason: impl Into<String>, remedy: &str) -> Corrupt {
    Corrupt { reason: reason.into(), remedy: remedy.to_owned() }
}

/// The options that decide which directories are accepted at startup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenOptions {
    /// `zookeeper.datadir.autocreate`: create missing directories.
    pub autocreate_directories: bool,
    /// `zookeeper.db.autocreate`, if it is set. With `false`, an empty directory counts as a lost
    /// database.
    pub autocreate_database: Option<bool>,
    /// `zookeeper.snapshot.trust.empty`: replay logs without a snapshot on an empty tree.
    pub trust_empty_snapshot: bool,
    /// `forceSync`.
    pub force_sync: bool,
    /// As what the server starts.
    pub role: Role,
    /// Whether a server is running on these files, as at a reload.
    pub is_in_use: bool,
}

impl Default for OpenOptions {
    fn default() -> Self {
        Self {
            autocreate_directories: true,
            autocreate_database: None,
            trust_empty_snapshot: false,
            force_sync: true,
            role: Role::Standalone,
            is_in_use: false,
        }
    }
}

/// As what a server starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// It has no ensemble.
    Standalone,
    /// It is an ensemble member. It can get new data from a leader, so neither a loss nor a
    /// [corrupt snapshot](History::corrupt_snapshot) stops it from starting.
    Member {
        /// `myid`; `None` for a tool that has no zoo.cfg.
        id: Option<i64>,
        /// Who else votes.
        seat: Seat,
    },
}

/// A member's place in its server list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Seat {
    /// It is a voter with other voters, which can decide whether its tree is right.
    AmongVoters,
    /// It is its own only voter.
    OnlyVoter,
    /// It is an observer, is not listed, or also needs the voters of a later configuration.
    Other,
}

impl Role {
    /// A voter of an ensemble whose configuration is unknown.
    pub const VOTER: Self = Self::Member { id: None, seat: Seat::AmongVoters };

    /// Returns whether the server has an ensemble.
    pub fn is_member(self) -> bool {
        self != Self::Standalone
    }

    fn is_among_voters(self) -> bool {
        matches!(self, Self::Member { seat: Seat::AmongVoters, .. })
    }

    /// Returns whether the server commits without any other.
    fn is_alone(self) -> bool {
        matches!(self, Self::Standalone | Self::Member { seat: Seat::OnlyVoter, .. })
    }

    fn id(self) -> Option<i64> {
        match self {
            Self::Member { id, .. } => id,
            Self::Standalone => None,
        }
    }
}

/// A snapshot that was loaded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loaded<T> {
    /// The state that the caller has loaded from its body.
    pub state: T,
    /// The zxid in its name, after which the log is replayed.
    pub zxid: Zxid,
    /// Its file name.
    pub name: String,
    /// Its digest section.
    pub digest: Option<SnapshotDigest>,
}

/// The content of a directory.
#[derive(Clone, Debug)]
pub struct Recovered<T> {
    /// The loaded snapshot. `None` for an empty database, or if `snapshot.trust.empty` allows logs
    /// without a snapshot.
    pub snapshot: Option<Loaded<T>>,
    /// The log after it.
    pub history: History,
    /// The files of `history`.
    pub files: Vec<LogFile>,
    /// Whether there is neither snapshot nor log.
    pub is_empty: bool,
}

impl<T> Recovered<T> {
    /// Returns the transactions after the snapshot.
    pub fn replay(&self) -> Replay {
        let base = self.snapshot.as_ref().map_or(Zxid::ZERO, |snapshot| snapshot.zxid);
        Replay::new(base, self.files.clone(), &self.history)
    }
}

/// The snapshots of a directory, as far as they were read.
struct Snapshots<T> {
    /// The newest one that can be loaded.
    loaded: Option<Loaded<T>>,
    /// The zxids of newer snapshots that cannot be loaded.
    failed: Vec<Zxid>,
    /// The zxids in `failed` whose files were never completely written.
    unfinished: Vec<Zxid>,
}

/// Loads the newest snapshot that can be read. The names in `foreign` belong to another history,
/// and count as corrupt.
fn load_newest<T, E: fmt::Display>(
    location: &DataLocation<'_>,
    foreign: &[String],
    mut load: impl FnMut(SnapshotReader) -> Result<(T, SnapshotEnd), E>,
    notes: &mut Vec<String>,
) -> Result<Snapshots<T>, OpenError> {
    let mut snapshots = Snapshots { loaded: None, failed: Vec::new(), unfinished: Vec::new() };
    for (zxid, name) in location.list_snapshots()? {
        let path = location.snapshots.join(&name);

        if let Ok(file) = location.disk.open(&path, OpenMode::Read) {
            // If the fsync fails, the disk is at fault and not the file, so startup fails instead
            // of trying an older snapshot.
            location.sync_file(&path, &*file)?;
        }

        let attempt = if foreign.contains(&name) {
            Err("the snapshot does not match the transaction log".to_owned())
        } else {
            load_snapshot(location.disk, &path, &mut load)
        };
        match attempt {
            Ok((state, SnapshotEnd { digest, .. })) => {
                // A corrupt file with the same zxid, in another compression, no longer matters.
                snapshots.failed.retain(|failed| *failed != zxid);
                snapshots.loaded = Some(Loaded { state, zxid, name, digest });
                break;
            }
            Err(reason) => {
                notes.push(format!("problem reading snap file {}: {reason}", path.display()));
            }
        }

        // An outage is no corruption. `load` returns only a text, so read again to get the error.
        if let Some(error) = verify(location.disk, &path).err().filter(is_unreachable) {
            return Err(OpenError::Io(path, error));
        }

        // Only a standard name proves that the server reached this zxid, so files like
        // `snapshot.5.tmp` do not count. A zxid with files in several compressions is listed once.
        if names::is_standard_snapshot_name(&name) && snapshots.failed.last() != Some(&zxid) {
            snapshots.failed.push(zxid);
            if matches!(looks_complete(location.disk, &path), Ok(false)) {
                snapshots.unfinished.push(zxid);
            }
        }
    }
    Ok(snapshots)
}

/// Loads one snapshot, or returns why it is unusable.
fn load_snapshot<T, E: fmt::Display>(
    disk: &DiskRef,
    path: &Path,
    load: impl FnOnce(SnapshotReader) -> Result<(T, SnapshotEnd), E>,
) -> Result<(T, SnapshotEnd), String> {
    if !looks_complete(disk, path).map_err(|error| error.to_string())? {
        return Err("the snapshot is incomplete".to_owned());
    }
    let reader = SnapshotReader::open(disk, path).map_err(|error| error.to_string())?;
    load(reader).map_err(|error| error.to_string())
}

/// Checks whether logs may be replayed on an empty tree, because no snapshot can be loaded.
fn check_without_snapshot(
    location: &DataLocation<'_>,
    options: &OpenOptions,
    failed: &[Zxid],
    notes: &[String],
) -> Result<(), Corrupt> {
    // An unreadable `snapshot.0` is the empty tree, so nothing is lost with it.
    let is_trusted = options.trust_empty_snapshot && failed.iter().all(|zxid| *zxid == Zxid::ZERO);
    if !failed.is_empty() && !is_trusted {
        return Err(corrupt(
            format!(
                "Not able to find valid snapshots in {}: {}.",
                location.snapshots.display(),
                notes.join("; ")
            ),
            "Restore a backup. Or, on an ensemble member, run `oxkeeper discard --config ZOO_CFG`, \
             and restart the server so that it syncs from the leader.",
        ));
    }

    if !options.trust_empty_snapshot {
        let remedy = "If this directory comes from ZooKeeper 3.4 or older, which wrote no initial \
                      snapshot, start once with -Dzookeeper.snapshot.trust.empty=true; otherwise \
                      restore a snapshot from a backup.";
        return Err(corrupt(
            "No snapshot found, but there are log entries. Something is broken!",
            remedy,
        ));
    }
    Ok(())
}

/// Reads a directory whose entries are durable. `load` reads a snapshot's body up to its terminator,
/// and is called again for an older one if the body or its end is corrupt. The `foreign` snapshots
/// count as corrupt.
pub(crate) fn recover_in<T, E: fmt::Display>(
    location: &DataLocation<'_>,
    options: &OpenOptions,
    foreign: &[String],
    handoff: &LogHandoff,
    load: impl FnMut(SnapshotReader) -> Result<(T, SnapshotEnd), E>,
) -> Result<Recovered<T>, OpenError> {
    let LogNames { logs, misnamed_logs } = location.list_logs()?;
    let mut notes = Vec::new();
    let Snapshots { loaded, mut failed, unfinished } =
        load_newest(location, foreign, load, &mut notes)?;

    if loaded.is_none() {
        let has_logs = !logs.is_empty() || !misnamed_logs.is_empty();
        if !has_logs && failed.iter().all(|zxid| *zxid == Zxid::ZERO) {
            let history = History { notes, ..History::default() };
            return Ok(Recovered { snapshot: None, history, files: Vec::new(), is_empty: true });
        }
        check_without_snapshot(location, options, &failed, &notes)?;
        failed.clear();
    }

    let base = loaded.as_ref().map_or(Zxid::ZERO, |loaded| loaded.zxid);
    let proof = SyncProof::read(location.disk, location.logs);
    let mut files: Vec<_> =
        location.open_logs(&logs, base)?.into_iter().map(|file| file.with_proof(proof)).collect();
    let covered_index = handoff.skip_covered(&mut files, base);
    let mut history = validate_logs(base, &files).map_err(|error| match failed.first() {
        Some(newest) => fallback_error(error, *newest, &notes, &files),
        None => error,
    })?;
    history.index_entries.extend(covered_index);

    // A newer snapshot that cannot be read is harmless only if the logs lead to the same state.
    failed.retain(|zxid| !unfinished.contains(zxid));
    for zxid in failed {
        if covers_snapshot(&history.epochs, zxid) {
            history.notes.push(format!(
                "Cannot read snapshot {zxid}; recovering the same state from an older snapshot and \
                 the transaction log"
            ));
        } else if options.role.is_member()
            && !foreign.iter().any(|name| names::snapshot_zxid(name) == Some(zxid))
        {
            // A member can start nevertheless, because its next leader will send a snapshot.
            history.corrupt_snapshot.get_or_insert(zxid);
        } else {
            return Err(uncovered_snapshot_error(zxid, base, history.last).into());
        }
    }

    // Note the newest unfinished snapshot that the logs cannot stand in for.
    history.unfinished = unfinished
        .into_iter()
        .filter(|zxid| *zxid > base && !covers_snapshot(&history.epochs, *zxid))
        .max();
    check_misnamed_logs(&misnamed_logs, history.last)?;

    notes.append(&mut history.notes);
    history.notes = notes;
    Ok(Recovered { snapshot: loaded, history, files, is_empty: false })
}

/// Fails if a log with a nonstandard name begins after `last`, the end of the recovered history.
/// ZooKeeper would replay that log, so ignoring it could lose transactions.
fn check_misnamed_logs(logs: &[(Zxid, String)], last: Zxid) -> Result<(), Corrupt> {
    let Some((zxid, name)) = logs.iter().find(|(zxid, _)| *zxid > last) else { return Ok(()) };
    let reason = format!(
        "Misnamed transaction log: {name} appears to start at zxid {zxid}, but the other files end \
         at zxid {last}."
    );
    Err(corrupt(
        reason,
        "ZooKeeper would replay this file. Rename it to log.ZXID, or move it away.",
    ))
}

/// Reads a whole snapshot and returns its body as bytes, for tools and tests.
///
/// # Errors
/// When the file cannot be read, or [`io::ErrorKind::InvalidData`] if it is corrupt.
pub fn read_opaque_body(mut reader: SnapshotReader) -> io::Result<(Vec<u8>, SnapshotEnd)> {
    let mut bytes = FILE_HEADER[..4].to_vec();
    bytes.extend_from_slice(&reader.version_and_db_id());
    reader.read_to_end(&mut bytes)?;

    let framing = decode_snapshot_framing(&bytes)?;
    bytes.truncate(framing.body.end);
    bytes.drain(..framing.body.start);
    Ok((bytes, framing.end))
}
