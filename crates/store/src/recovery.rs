//! Recovery: what counts at a start. From names and bytes of a directory to one history, or to the
//! reason why there is none.
//!
//! [`examine`] and [`recover`] change nothing. They take the newest whole snapshot and the log
//! behind it. The log must have no hole: within an epoch each counter is the successor of the
//! previous one, and the first counter of an epoch is 1. Java checks none of this, and silently
//! loses the rest of a file behind a damaged end mark or length. What Java itself leaves behind is
//! accepted:
//!
//! - a torn tail in the last file, and in an earlier one if the next begins with its successor or a
//!   later epoch (Java leaves torn tails where they are);
//! - an error record that repeats the last zxid, and records that are repeated byte for byte in a
//!   later file;
//! - files without a record at the end, snapshots that are unfinished.
//!
//! [`crate::store`] opens directories with it, and repairs them.

use crate::disk::{DiskRef, OpenMode};
use crate::log_bytes::{LogBytes as _, LogFile, LogWindow};
use crate::log_format::{
    ERROR_TYPE, LogEnd, Record, Scan, good_record_at, known_record_at, scan_bytes,
};
use crate::log_index::{LogIndex, Waypoint};
use crate::names;
use crate::sim_disk::SimDisk;
use crate::snapshot::{
    FILE_HEADER, SnapshotDigest, SnapshotEnd, SnapshotReader, decode_snapshot_framing,
    looks_complete,
};
use oxkeeper_proto::lineage::{Begins, Mark};
use oxkeeper_proto::txn::{DIGEST_VERSION, LoggedTxn};
use oxkeeper_proto::zxid::Zxid;
use std::fmt;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A damaged history, and what its owner can do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damaged {
    /// The damage, with file, offset and zxid.
    pub reason: String,
    /// The remedy.
    pub remedy: String,
}

/// The reason why a directory was not opened.
#[derive(Debug)]
pub enum OpenError {
    /// A directory is missing and must not be created, or cannot be written.
    Directory(String),
    /// Another server has the directory open.
    InUse(PathBuf),
    /// Logs and snapshots are in each other's directory: dataDir or dataLogDir was changed.
    Misplaced(String),
    /// The history is damaged.
    Damaged(Damaged),
    /// A system call has failed.
    Io(PathBuf, io::Error),
}

impl fmt::Display for Damaged {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.reason, self.remedy)
    }
}

impl fmt::Display for OpenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(reason) | Self::Misplaced(reason) => f.write_str(reason),
            Self::InUse(path) => write!(f, "{} is in use by another server", path.display()),
            Self::Damaged(damaged) => damaged.fmt(f),
            Self::Io(path, error) => write!(f, "{}: {error}", path.display()),
        }
    }
}

impl std::error::Error for Damaged {}
impl std::error::Error for OpenError {}

impl From<Damaged> for OpenError {
    fn from(damaged: Damaged) -> Self {
        Self::Damaged(damaged)
    }
}

/// The options that decide what counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenOptions {
    /// `zookeeper.datadir.autocreate`: create missing directories.
    pub autocreate_directories: bool,
    /// `zookeeper.db.autocreate`: take an empty directory for an empty database, and not for a lost
    /// one.
    pub autocreate_database: bool,
    /// `zookeeper.snapshot.trust.empty`: replay logs without a snapshot on an empty tree.
    pub trust_empty_snapshot: bool,
}

impl Default for OpenOptions {
    fn default() -> Self {
        Self {
            autocreate_directories: true,
            autocreate_database: true,
            trust_empty_snapshot: false,
        }
    }
}

/// The part of a log that counts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Piece {
    /// Index of the file.
    pub file: usize,
    /// The offset of the first new record.
    pub from: usize,
    /// The end of the last valid record.
    pub to: usize,
}

/// A log without a hole.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    /// The last zxid; that of the snapshot if no record follows.
    pub last: Zxid,
    /// The parts of the files with the records behind the snapshot. Repeated records are still
    /// among them.
    pub pieces: Vec<Piece>,
    /// The first and last zxid of each epoch. None is missing between them.
    pub epochs: Vec<(Zxid, Zxid)>,
    /// The digest of the tree at the snapshot's zxid, if that transaction is in the log and has
    /// one.
    pub digest_at_base: Option<u64>,
    /// The offsets of some records, some megabytes apart.
    pub(crate) places: Vec<Waypoint>,
    /// The first transaction of each epoch.
    pub begins: Begins,
    /// The mark of the last record; unknown without one.
    pub last_mark: Mark,
    /// The last file with records.
    pub tail: Option<Tail>,
    /// An unfinished snapshot beyond the end of the log, which shows that there was more or was to
    /// be. A Java member leaves one behind when it is killed while it receives its leader's.
    pub unfinished: Option<Zxid>,
    /// The files behind that one, which have no record and are to be removed.
    pub empty: Vec<usize>,
    /// Remarks for the log.
    pub notes: Vec<String>,
}

/// The end of the last file with records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tail {
    /// Index of the file.
    pub file: usize,
    /// The end of its last valid record.
    pub end: usize,
    /// The end of its data. Those behind `end` do not count.
    pub data_end: usize,
    /// Whether the last record lacks its end mark.
    pub mark_is_missing: bool,
}

impl Tail {
    /// Returns whether nothing but zeros follows the last record.
    pub fn is_clean(&self) -> bool {
        !self.mark_is_missing && self.data_end <= self.end
    }
}

/// Returns whether `next` can directly follow `last` (`successor-is-next`).
pub fn follows(last: Zxid, next: Zxid) -> bool {
    next.0 == last.0.wrapping_add(1) || (next.epoch() > last.epoch() && next.counter() == 1)
}

const REMEDY_LOG: &str = "While the other members serve: move the version-2 directories aside, \
                          keep them, and let the server synchronise. Standalone: restore a \
                          backup, or move the file away together with all later ones if losing \
                          what they hold is acceptable.";

fn damaged(reason: impl Into<String>, remedy: &str) -> Damaged {
    Damaged { reason: reason.into(), remedy: remedy.to_owned() }
}

/// Examines the logs that follow a snapshot at `base`, in order: the newest with an earlier or
/// equal name, and all later ones. `failed` are later snapshots that cannot be read; without them
/// the history is proven only if the log runs through their zxids. Reads each log once, through a
/// window.
pub fn examine(base: Zxid, failed: &[Zxid], logs: &[LogFile]) -> Result<History, OpenError> {
    let mut history = History::default();
    let begins = if base == Zxid::ZERO { Begins::of_nothing() } else { Begins::default() };
    let mut chain = Chain {
        base,
        last: base,
        epochs: Vec::new(),
        begins,
        places: Vec::new(),
        last_mark: Mark::default(),
        digest_at_base: None,
        repeated: None,
    };
    let mut headless: Option<&str> = None;
    for (index, file) in logs.iter().enumerate() {
        let Examined { scan, from, end, mark_is_missing } =
            examine_log(&mut chain, logs, index, &mut history.notes)?;
        let last = chain.last;
        if scan.first.is_none() && !mark_is_missing {
            history.empty.push(index);
            if !scan.has_header {
                headless.get_or_insert(&file.name);
            }
            if file.zxid > last && !follows(last, file.zxid) {
                return Err(damaged_log(&format!(
                    "{} was begun, but the history ends with zxid {last}",
                    file.name
                )));
            }
            continue;
        }
        if let Some(name) = headless {
            return Err(damaged_log(&format!("{name} is empty, though later logs exist")));
        }
        history.empty.clear();
        history.tail = Some(Tail { file: index, end, data_end: scan.data_end, mark_is_missing });
        if let Some(from) = from {
            history.pieces.push(Piece { file: index, from, to: end });
        }
    }
    history.last = chain.last;
    (history.begins, history.last_mark, history.digest_at_base) =
        (chain.begins, chain.last_mark, chain.digest_at_base);
    let epochs = chain.epochs;
    for zxid in failed {
        if !proves(&epochs, *zxid) {
            return Err(unproven(*zxid, base, history.last).into());
        }
        history.notes.push(format!(
            "the snapshot of zxid {zxid} cannot be read; the log proves the history without it"
        ));
    }
    (history.epochs, history.places) = (epochs, chain.places);
    Ok(history)
}

fn damaged_log(reason: &str) -> OpenError {
    damaged(format!("The transaction log is damaged: {reason}."), REMEDY_LOG).into()
}

/// What one log adds to a history.
struct Examined {
    scan: Scan,
    /// The offset of the first new record.
    from: Option<usize>,
    /// The end of the last record that counts.
    end: usize,
    mark_is_missing: bool,
}

/// Adds the records of one log to a chain, until one does not fit.
struct Acceptor<'a> {
    chain: &'a mut Chain,
    logs: &'a [LogFile],
    index: usize,
    /// The offset of the first new record.
    from: Option<usize>,
    /// Why a record, or the end of the log, does not fit.
    wrong: Option<String>,
    unread: Option<io::Error>,
}

impl Acceptor<'_> {
    fn accept(&mut self, record: &Record<'_>) {
        if self.wrong.is_some() || self.unread.is_some() {
            return;
        }
        match self.chain.accept(self.logs, self.index, record) {
            Ok(Accepted::New) => {
                self.from.get_or_insert(record.offset);
            }
            Ok(Accepted::Known) => {}
            Ok(Accepted::Wrong(reason)) => self.wrong = Some(reason),
            Err(error) => self.unread = Some(error),
        }
    }
}

/// Examines one log, which continues the chain.
fn examine_log(
    chain: &mut Chain,
    logs: &[LogFile],
    index: usize,
    notes: &mut Vec<String>,
) -> Result<Examined, OpenError> {
    let file = &logs[index];
    let next_name = logs.get(index + 1).map(|next| next.zxid);
    let io_error = |error| OpenError::Io(PathBuf::from(&file.name), error);
    let mut records = Acceptor { chain, logs, index, from: None, wrong: None, unread: None };
    let mut bytes = file.bytes();
    let scan = scan_bytes(&mut bytes, |record| records.accept(record)).map_err(io_error)?;
    let last = records.chain.last;
    let (mut end, mut mark_is_missing) = (scan.good_end, false);
    match &scan.end {
        _ if records.wrong.is_some() => {}
        LogEnd::Clean => {}
        LogEnd::MarkMissing { zxid, end: whole_end } => {
            // Java ignores such a record. If it has gone on since, the next file tells whether the
            // record counts.
            let counts = next_name.is_none_or(|next| next == zxid.next()) && *zxid > last;
            let is_dropped = next_name.is_none_or(|next| next == last.next()) || *zxid <= last;
            if counts {
                if let Some(record) =
                    known_record_at(&mut bytes, scan.good_end).map_err(io_error)?
                {
                    records.accept(&record);
                }
                (end, mark_is_missing) = (*whole_end, true);
            } else if !is_dropped {
                let name = &file.name;
                records.wrong = Some(format!(
                    "the last record of {name} lacks its end mark, and the next file does not \
                     tell whether it counts"
                ));
            }
        }
        LogEnd::Torn { records_follow } => match next_name {
            None => notes.push(format!(
                "{} ends with an interrupted write at offset {end}, after zxid {last}; {} bytes \
                 do not count",
                file.name,
                scan.data_end - end
            )),
            Some(next) if next <= last || next == last.next() => {}
            Some(next) if follows(last, next) && !records_follow => {}
            Some(next) => {
                let name = &file.name;
                records.wrong = Some(format!(
                    "{name} ends with an interrupted write after zxid {last}, and the next log \
                     begins with {next}"
                ));
            }
        },
        LogEnd::Damaged(reason) => match next_name {
            Some(next) if next == last.next() && scan.has_header => {
                notes.push(format!(
                    "{}: {reason}; the next log goes on after the last good record",
                    file.name
                ));
            }
            _ => records.wrong = Some(format!("{}: {reason}", file.name)),
        },
    }
    if let Some(error) = records.unread {
        return Err(io_error(error));
    }
    match records.wrong {
        Some(wrong) => Err(damaged_log(&wrong)),
        None => Ok(Examined { from: records.from, scan, end, mark_is_missing }),
    }
}

/// Returns whether logs with these epochs can stand in for an unreadable snapshot at `zxid`.
///
/// That snapshot may have come from a leader and replaced a tail that the logs still have. So the
/// logs must contain `zxid`, and must either end in its epoch or go from exactly `zxid` to the next
/// epoch. Records between `zxid` and a later epoch could be such a tail.
fn proves(epochs: &[(Zxid, Zxid)], zxid: Zxid) -> bool {
    let position = epochs.iter().position(|(first, last)| *first <= zxid && zxid <= *last);
    position.is_some_and(|i| i + 1 == epochs.len() || epochs[i].1 == zxid)
}

fn unproven(zxid: Zxid, base: Zxid, last: Zxid) -> Damaged {
    let reason = format!(
        "The snapshot of zxid {zxid} cannot be read, and the older snapshot of zxid {base} with \
         the logs after it (up to {last}) does not prove the same history."
    );
    let remedy = "While the other members serve: move the version-2 directories aside, keep them, \
                  and let the server synchronise. Standalone: restore the snapshot from a backup, \
                  or remove it to go on from the older one.";
    damaged(reason, remedy)
}

/// The zxids seen so far.
struct Chain {
    base: Zxid,
    last: Zxid,
    /// First and last zxid of each epoch.
    epochs: Vec<(Zxid, Zxid)>,
    begins: Begins,
    places: Vec<Waypoint>,
    last_mark: Mark,
    digest_at_base: Option<u64>,
    /// The earlier log in which the last repeated record was found, and where the next one is to be
    /// expected.
    repeated: Option<(usize, LogWindow, usize)>,
}

/// How a record continues the chain.
enum Accepted {
    /// It is the next record.
    New,
    /// It repeats an earlier record.
    Known,
    /// It does not fit, for this reason.
    Wrong(String),
}

impl Chain {
    fn accept(
        &mut self,
        logs: &[LogFile],
        index: usize,
        record: &Record<'_>,
    ) -> io::Result<Accepted> {
        let (name, zxid, last, offset) = (&logs[index].name, record.zxid, self.last, record.offset);
        let wrong = |reason: String| Ok(Accepted::Wrong(reason));
        if offset == crate::log_format::FILE_HEADER.len() && zxid != logs[index].zxid {
            return wrong(format!("{name} begins with zxid {zxid}"));
        }
        if zxid == self.base && record.kind != ERROR_TYPE {
            let digest = LoggedTxn::read(record.payload).ok().and_then(|logged| logged.digest);
            self.digest_at_base = digest
                .filter(|digest| digest.version == DIGEST_VERSION)
                .map(|digest| digest.tree_digest as u64);
        }
        if zxid <= last {
            let is_known = zxid <= self.base
                || (zxid == last && record.kind == ERROR_TYPE)
                || self.is_repeated(logs, index, record)?;
            return if is_known {
                Ok(Accepted::Known)
            } else {
                wrong(format!("in {name} at offset {offset} zxid {zxid} comes after {last}"))
            };
        }
        if !follows(last, zxid) {
            return wrong(format!(
                "in {name} at offset {offset} zxid {zxid} comes after {last}: what lies between \
                 is missing"
            ));
        }
        match self.epochs.last_mut() {
            Some((first, end)) if first.epoch() == zxid.epoch() => *end = zxid,
            _ => self.epochs.push((zxid, zxid)),
        }
        self.begins.note(last, zxid, record.payload);
        let last_offset = self
            .places
            .last()
            .filter(|place| place.log == logs[index].zxid)
            .map_or(0, |place| place.offset);
        if LogIndex::is_due(last_offset, offset as u64) {
            self.places.push(Waypoint { log: logs[index].zxid, zxid, offset: offset as u64 });
        }
        self.last_mark = Mark::of(record.payload);
        self.last = zxid;
        Ok(Accepted::New)
    }

    /// Returns whether the same record is in these files already. Records are repeated in order, so
    /// the place behind the last one is tried first.
    fn is_repeated(
        &mut self,
        logs: &[LogFile],
        index: usize,
        record: &Record<'_>,
    ) -> io::Result<bool> {
        let is_same =
            |earlier: &Record<'_>| earlier.zxid == record.zxid && earlier.payload == record.payload;
        if let Some((_, bytes, next)) = self.repeated.as_mut().filter(|(file, ..)| *file < index)
            && *next < bytes.length()
            && let Some(found) = known_record_at(bytes, *next)?.filter(is_same)
        {
            *next = found.end();
            return Ok(true);
        }
        for (at, file) in
            logs[..=index].iter().enumerate().rev().filter(|(_, file)| file.zxid <= record.zxid)
        {
            let mut found = None;
            let mut bytes = file.bytes();
            scan_bytes(&mut bytes, |earlier| {
                let is_itself = at == index && earlier.offset >= record.offset;
                if found.is_none() && !is_itself && is_same(earlier) {
                    found = Some(earlier.end());
                }
            })?;
            if let Some(next) = found {
                self.repeated = Some((at, bytes, next));
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// A snapshot that was loaded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loaded<T> {
    /// What the caller has made of its body.
    pub state: T,
    /// The zxid in its name, behind which the log is replayed.
    pub zxid: Zxid,
    /// Its file name.
    pub name: String,
    /// Its digest section.
    pub digest: Option<SnapshotDigest>,
    /// The last zxid that its writer had processed.
    pub last_zxid: Option<Zxid>,
}

/// The content of a directory.
#[derive(Clone, Debug)]
pub struct Recovered<T> {
    /// The snapshot; `None` with an empty history, and if logs were trusted without one.
    pub snapshot: Option<Loaded<T>>,
    /// The log behind it.
    pub history: History,
    /// The files of `history`.
    pub files: Vec<LogFile>,
    /// Whether there is neither snapshot nor log.
    pub is_empty: bool,
}

impl<T> Recovered<T> {
    /// Returns the transactions behind the snapshot.
    pub fn replay(&self) -> Replay {
        let base = self.snapshot.as_ref().map_or(Zxid::ZERO, |snapshot| snapshot.zxid);
        Replay::new(base, self.files.clone(), &self.history)
    }
}

/// The disk and the two `version-2` directories.
pub(crate) struct Place<'a> {
    pub(crate) disk: &'a DiskRef,
    pub(crate) snapshots: &'a Path,
    pub(crate) logs: &'a Path,
}

/// The snapshots of a directory, as far as they were read.
struct Snapshots<T> {
    /// The newest one that can be loaded.
    loaded: Option<Loaded<T>>,
    /// Those above it that cannot be read.
    failed: Vec<Zxid>,
    /// Those among `failed` that were never finished.
    unfinished: Vec<Zxid>,
}

/// Loads the newest snapshot that can be read.
fn load_newest<T, E: fmt::Display>(
    place: &Place<'_>,
    foreign: &[String],
    mut load: impl FnMut(SnapshotReader) -> Result<(T, SnapshotEnd), E>,
    notes: &mut Vec<String>,
) -> Result<Snapshots<T>, OpenError> {
    let entries = place
        .disk
        .list(place.snapshots)
        .map_err(|error| OpenError::Io(place.snapshots.to_owned(), error))?;
    let mut candidates: Vec<(Zxid, String)> = entries
        .into_iter()
        .filter_map(|entry| Some((names::snapshot_zxid(&entry.name)?, entry.name)))
        .collect();
    // The newest first, and of equal zxids a finished one.
    candidates
        .sort_by_key(|(zxid, name)| (std::cmp::Reverse(*zxid), !names::is_plain_snapshot(name)));
    let mut snapshots = Snapshots { loaded: None, failed: Vec::new(), unfinished: Vec::new() };
    for (zxid, name) in candidates {
        let path = place.snapshots.join(&name);
        // `synced-before-read`: Java does not fsync its snapshots, and a power cut must not take
        // away the one that we build on. If the fsync fails, the disk is at fault and not the file,
        // so the start ends instead of trying an older snapshot.
        if let Ok(file) = place.disk.open(&path, OpenMode::Read) {
            file.sync_data().map_err(|error| OpenError::Io(path.clone(), error))?;
        }
        let mut attempt = || -> Result<Loaded<T>, String> {
            let text = |error: io::Error| error.to_string();
            if foreign.contains(&name) {
                return Err("it belongs to another history than the log".to_owned());
            }
            if !looks_complete(place.disk, &path).map_err(text)? {
                return Err("it is not complete".to_owned());
            }
            let reader = SnapshotReader::open(place.disk, &path).map_err(text)?;
            let (state, end) = load(reader).map_err(|error| error.to_string())?;
            Ok(Loaded {
                state,
                zxid,
                name: name.clone(),
                digest: end.digest,
                last_zxid: end.last_zxid,
            })
        };
        match attempt() {
            Ok(snapshot) => {
                // Another compression of the same snapshot makes up for a damaged one.
                snapshots.failed.retain(|failed| *failed != zxid);
                snapshots.loaded = Some(snapshot);
                break;
            }
            Err(reason) => {
                notes.push(format!("problem reading snap file {}: {reason}", path.display()));
                // Only the names of finished snapshots prove that there was one.
                if names::is_plain_snapshot(&name) && snapshots.failed.last() != Some(&zxid) {
                    snapshots.failed.push(zxid);
                    snapshots.unfinished.extend(
                        matches!(looks_complete(place.disk, &path), Ok(false)).then_some(zxid),
                    );
                }
            }
        }
    }
    Ok(snapshots)
}

/// Checks whether logs may be replayed on an empty tree, because no snapshot can be loaded.
fn check_without_snapshot(
    place: &Place<'_>,
    options: &OpenOptions,
    failed: &[Zxid],
    notes: &[String],
) -> Result<(), Damaged> {
    let is_trusted = options.trust_empty_snapshot && failed.iter().all(|zxid| *zxid == Zxid::ZERO);
    if !failed.is_empty() && !is_trusted {
        return Err(damaged(
            format!(
                "Not able to find valid snapshots in {}: {}.",
                place.snapshots.display(),
                notes.join("; ")
            ),
            "Restore a snapshot from a backup; or, while the other members serve, move the \
             version-2 directories aside, keep them, and let the server synchronise.",
        ));
    }
    if !options.trust_empty_snapshot {
        let remedy = "If this directory comes from a version before 3.5, whose servers wrote no \
                      first snapshot, start once with -Dzookeeper.snapshot.trust.empty=true; \
                      otherwise restore a snapshot from a backup.";
        return Err(damaged(
            "No snapshot found, but there are log entries. Something is broken!",
            remedy,
        ));
    }
    Ok(())
}

/// Makes a log durable and opens it.
fn open_log(place: &Place<'_>, name: &str) -> Result<LogFile, OpenError> {
    let path = place.logs.join(name);
    let open = || -> io::Result<LogFile> {
        // Java, too, starts with logs that it may only read.
        let file = place.disk.open(&path, OpenMode::Read)?;
        // `synced-before-read`: a process that crashed may have left records in the page cache
        // only. We are about to vote with them, so a power cut must not take them away.
        file.sync_data()?;
        LogFile::new(file, name)
    };
    open().map_err(|error| OpenError::Io(path.clone(), error))
}

/// Reads a directory whose files are durable. `load` reads a snapshot's body up to its terminator,
/// and is called again for an older one if the body or its end is damaged. The `foreign` snapshots
/// count as damaged.
pub(crate) fn recover_in<T, E: fmt::Display>(
    place: &Place<'_>,
    options: &OpenOptions,
    foreign: &[String],
    load: impl FnMut(SnapshotReader) -> Result<(T, SnapshotEnd), E>,
) -> Result<Recovered<T>, OpenError> {
    let log_entries =
        place.disk.list(place.logs).map_err(|error| OpenError::Io(place.logs.to_owned(), error))?;
    let mut notes = Vec::new();
    let Snapshots { loaded, mut failed, unfinished } =
        load_newest(place, foreign, load, &mut notes)?;
    let named = log_entries
        .iter()
        .filter_map(|entry| Some((names::log_zxid(&entry.name)?, entry.name.as_str())));
    // Java also reads names with an addition, which no server gives.
    let (mut logs, mut odd_logs): (Vec<_>, Vec<_>) =
        named.partition(|(_, name)| names::is_plain_log(name));
    logs.sort();
    if loaded.is_none() {
        if logs.is_empty() && odd_logs.is_empty() && failed.iter().all(|zxid| *zxid == Zxid::ZERO) {
            let history = History { notes, ..History::default() };
            return Ok(Recovered { snapshot: None, history, files: Vec::new(), is_empty: true });
        }
        check_without_snapshot(place, options, &failed, &notes)?;
        failed.clear();
    }
    let base = loaded.as_ref().map_or(Zxid::ZERO, |loaded| loaded.zxid);
    let first_needed = needed_from(logs.iter().map(|(zxid, _)| *zxid), base);
    let files = logs[first_needed..]
        .iter()
        .map(|(_, name)| open_log(place, name))
        .collect::<Result<Vec<_>, _>>()?;
    failed.retain(|zxid| !unfinished.contains(zxid));
    let mut history = examine(base, &failed, &files)?;
    history.unfinished =
        unfinished.into_iter().filter(|zxid| *zxid > base && !proves(&history.epochs, *zxid)).max();
    odd_logs.retain(|(zxid, _)| *zxid > history.last);
    if let Some((zxid, name)) = odd_logs.first() {
        let reason = format!(
            "{name} looks like a log that begins with zxid {zxid}, but the history ends with {}.",
            history.last
        );
        return Err(damaged(
            reason,
            "Java would read it. Give it its proper name, or move it away.",
        )
        .into());
    }
    notes.append(&mut history.notes);
    history.notes = notes;
    Ok(Recovered { snapshot: loaded, history, files, is_empty: false })
}

/// Returns the index of the first log, in order, that can hold a zxid behind `base`.
pub(crate) fn needed_from(logs: impl Iterator<Item = Zxid>, base: Zxid) -> usize {
    // A log that begins right behind the snapshot makes the one before superfluous.
    logs.take_while(|log| *log <= base.next()).count().saturating_sub(1)
}

/// Recovers a directory from names and bytes, for tests and fuzzing. The state of a snapshot is its
/// body; compressed ones are read, too.
pub fn recover(
    files: &[(&str, &[u8])],
    options: &OpenOptions,
) -> Result<Recovered<Vec<u8>>, Damaged> {
    let directory = Path::new("/version-2");
    let disk = SimDisk::new();
    for (name, bytes) in files {
        disk.put(&directory.join(name), bytes);
    }
    let disk: DiskRef = Arc::new(disk);
    let _ = disk.create_directories(directory);
    let place = Place { disk: &disk, snapshots: directory, logs: directory };
    let recovered =
        recover_in(&place, options, &[], read_opaque_body).map_err(|error| match error {
            OpenError::Damaged(damaged) => damaged,
            other => damaged(other.to_string(), ""),
        })?;
    match recovered.history.unfinished {
        Some(zxid) => {
            let base = recovered.snapshot.as_ref().map_or(Zxid::ZERO, |snapshot| snapshot.zxid);
            Err(unproven(zxid, base, recovered.history.last))
        }
        None => Ok(recovered),
    }
}

/// Reads a whole snapshot and returns its body as bytes, for tools and tests.
///
/// # Errors
/// When the file cannot be read, or [`io::ErrorKind::InvalidData`] if it is damaged.
pub fn read_opaque_body(mut reader: SnapshotReader) -> io::Result<(Vec<u8>, SnapshotEnd)> {
    let mut bytes = FILE_HEADER[..4].to_vec();
    bytes.extend_from_slice(&reader.header_rest());
    reader.read_to_end(&mut bytes)?;
    let framing = decode_snapshot_framing(&bytes)?;
    bytes.truncate(framing.body.end);
    bytes.drain(..framing.body.start);
    Ok((bytes, framing.end))
}

/// The records behind a snapshot, in order, each zxid once. They were checked, and are read again
/// from the files.
#[derive(Clone, Debug, Default)]
pub struct Replay {
    base: Zxid,
    last: Zxid,
    files: Vec<LogFile>,
    pieces: Vec<Piece>,
    epochs: Vec<(Zxid, Zxid)>,
}

impl Replay {
    pub(crate) fn new(base: Zxid, files: Vec<LogFile>, history: &History) -> Self {
        Self {
            base,
            last: history.last,
            files,
            pieces: history.pieces.clone(),
            epochs: history.epochs.clone(),
        }
    }

    /// Returns the zxid of the last record, or the one before the first if there is none.
    pub fn last(&self) -> Zxid {
        self.last
    }

    /// Returns the length of all records in the files.
    pub fn bytes(&self) -> u64 {
        self.pieces.iter().map(|piece| (piece.to - piece.from) as u64).sum()
    }

    /// Returns whether there is a record with this zxid.
    pub fn contains(&self, zxid: Zxid) -> bool {
        self.epochs.iter().any(|(first, last)| *first <= zxid && zxid <= *last)
    }

    /// Returns the zxid of the first record behind this one.
    pub fn first_after(&self, zxid: Zxid) -> Option<Zxid> {
        let (first, _) = self.epochs.iter().find(|(_, last)| *last > zxid)?;
        Some((*first).max(zxid.next()))
    }

    /// Returns the records from the first on.
    pub fn records(&self) -> Records<'_> {
        Records { replay: self, bytes: None, piece: 0, offset: 0, last: self.base }
    }
}

/// Reads the records of a [`Replay`] one by one, through a window.
pub struct Records<'a> {
    replay: &'a Replay,
    bytes: Option<LogWindow>,
    piece: usize,
    /// The offset of the next record, once the file is open.
    offset: usize,
    last: Zxid,
}

impl Records<'_> {
    /// Returns the next record; `None` behind the last.
    ///
    /// # Errors
    /// When a file cannot be read, or has changed since it was checked.
    pub fn read_next(&mut self) -> Result<Option<Record<'_>>, OpenError> {
        let (file, at) = loop {
            let Some(piece) = self.replay.pieces.get(self.piece) else { return Ok(None) };
            let file = &self.replay.files[piece.file];
            let io_error = |error| OpenError::Io(PathBuf::from(&file.name), error);
            if self.bytes.is_none() {
                self.offset = piece.from;
            }
            let bytes = self.bytes.get_or_insert_with(|| file.bytes());
            if self.offset >= piece.to {
                self.bytes = None;
                self.piece += 1;
                continue;
            }
            let at = self.offset;
            let Some((zxid, end)) = known_record_at(bytes, at)
                .map_err(io_error)?
                .map(|record| (record.zxid, record.end()))
            else {
                let reason = format!(
                    "The transaction log has changed while it was read: {} at offset {at}.",
                    file.name
                );
                return Err(damaged(
                    reason,
                    "Start the server again; if it does not, its message says what is damaged.",
                )
                .into());
            };
            self.offset = end;
            if zxid > self.last {
                self.last = zxid;
                break (file, at);
            }
        };
        let bytes = self.bytes.as_mut().expect("opened above");
        good_record_at(bytes, at)
            .map(Some)
            .map_err(|error| OpenError::Io(PathBuf::from(&file.name), error))
    }
}
