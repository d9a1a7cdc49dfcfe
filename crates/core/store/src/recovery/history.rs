//! Validates the transaction logs after a snapshot during recovery: their zxids must be in order
//! and without gaps, and only a torn tail may be ignored.

use super::{Corrupt, OpenError, corrupt};
use crate::format::clean_marker::ContentHash;
use crate::format::log::{
    ERROR_TYPE, FILE_HEADER, LogEnd, Record, Scan, follows, known_record_at, scan_bytes,
};
use crate::format::log_bytes::LogBytes as _;
use crate::names::first_needed_log_index;
use crate::txn_log::index::{IndexEntry, LogIndex};
use crate::txn_log::reader::{LogFile, LogWindow};
use oxkeeper_proto::lineage::{EpochStarts, Mark};
use oxkeeper_proto::txn::{DIGEST_VERSION, LoggedTxn};
use oxkeeper_proto::zxid::Zxid;
use std::io;
use std::path::PathBuf;

/// `on_progress` is called each time this many bytes of a log have been read.
const PROGRESS_BYTES: usize = 1 << 20;

/// The part of a log that is replayed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogSegment {
    /// The index of the file in the validated list of logs.
    pub file: usize,
    /// The offset of the first record that is neither covered by the snapshot nor a duplicate.
    pub from: usize,
    /// The end of the last valid record.
    pub to: usize,
}

/// The validated transactions after a snapshot, whose zxids have no hole.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    /// The last zxid; that of the snapshot if no record follows.
    pub last: Zxid,
    /// The parts of the logs that hold the records after the snapshot. They may include duplicate
    /// records, which the replay skips.
    pub pieces: Vec<LogSegment>,
    /// The first and last zxid of each epoch after the snapshot. The logs have every zxid within
    /// each of these ranges.
    pub epochs: Vec<(Zxid, Zxid)>,
    /// The digest of the tree at the snapshot's zxid, if that transaction is in the log and has
    /// one.
    pub digest_at_base: Option<u64>,
    /// The offsets of records that are a few megabytes apart, for the log index.
    pub(crate) index_entries: Vec<IndexEntry>,
    /// The first transaction of each epoch.
    pub epoch_starts: EpochStarts,
    /// The mark of the last record; unknown without one.
    pub last_mark: Mark,
    /// The last file with records.
    pub tail: Option<Tail>,
    /// The zxid of an unreadable snapshot that is newer than the loaded one, if it is uncertain
    /// whether replaying the logs leads to the same state.
    pub corrupt_snapshot: Option<Zxid>,
    /// An incomplete snapshot with a zxid that the logs do not reach. It shows that this server had
    /// later transactions, or was about to get them: a ZooKeeper member leaves such a file when it
    /// is killed while it receives its leader's snapshot.
    pub unfinished: Option<Zxid>,
    /// The indexes of the files after `tail`, which have no record and are to be removed.
    pub empty_logs: Vec<usize>,
    /// Messages for the server's log.
    pub notes: Vec<String>,
}

/// The end of the last file with records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tail {
    /// The index of the file in the validated list of logs.
    pub file: usize,
    /// The end of its last valid record.
    pub end: usize,
    /// The end of the file's last non-zero byte. Any bytes between `end` and here are a torn write.
    pub data_end: usize,
    /// Whether the last record lacks its end marker.
    pub is_end_marker_missing: bool,
    /// The hash of the file's records, and how many of them are proven to be fsynced.
    pub(crate) content: LogContent,
}

/// The result of comparing a log's records with the proof in `oxkeeper.clean`, which names an
/// offset up to which the log was fsynced, and the hash of the records before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogContent {
    /// The hash of the records that were read. It can match the proof only if reading began at the
    /// file's first record.
    pub hash: ContentHash,
    /// The end of the records that are proven to be fsynced.
    pub proven_end: Option<usize>,
}

impl LogContent {
    fn add(&mut self, file: &LogFile, record: &Record<'_>) {
        self.hash.add(record.checksum);
        if file.proof.is_some_and(|it| it.end == record.end() as u64 && it.hash == self.hash) {
            self.proven_end = Some(record.end());
        }
    }
}

impl Tail {
    /// Returns whether nothing but zeros follows the last record.
    pub fn is_clean(&self) -> bool {
        !self.is_end_marker_missing && self.data_end <= self.end
    }
}

const CORRUPT_LOG: &str = "The transaction log is corrupt: ";
const REMEDY_LOG: &str = "If the other servers have a quorum: move the version-2 directories \
                          aside, keep them, and restart the server so that it syncs from the \
                          leader. Standalone: restore a backup or, if you accept losing their \
                          transactions, move this log and all later ones away. If this \
                          follows a shutdown on a full disk, see \"Gap in the log\" in the \
                          runbook corrupt-data.md first.";

/// Validates the logs that follow a snapshot at `base`. `logs` must be in order: the last log that
/// begins at or before the snapshot, and all later ones. Reads each log once, in bounded memory.
pub fn validate_logs(base: Zxid, logs: &[LogFile]) -> Result<History, OpenError> {
    validate_logs_with_progress(base, logs, &|| {})
}

/// Works like [`validate_logs`], and calls `on_progress` about once per MiB.
pub(crate) fn validate_logs_with_progress(
    base: Zxid,
    logs: &[LogFile],
    on_progress: &dyn Fn(),
) -> Result<History, OpenError> {
    let mut history = History::default();
    let mut chain = Chain::after_snapshot(base);
    let mut first_without_header: Option<&str> = None;

    for (index, file) in logs.iter().enumerate() {
        let ValidRange { scan, from, end, is_end_marker_missing, content } =
            validate_log(&mut chain, logs, index, &mut history.notes, on_progress)?;
        let last = chain.last;

        // A crash can leave a log without records. It is removed later, but the zxid in its name
        // must still continue the history. Otherwise transactions before it are missing.
        if scan.first.is_none() && !is_end_marker_missing {
            history.empty_logs.push(index);
            if !scan.has_header {
                first_without_header.get_or_insert(&file.name);
            }
            if file.zxid > last && !follows(last, file.zxid) {
                return Err(corrupt_log(&format!(
                    "transactions are missing before {}: the earlier files end at zxid {last}",
                    file.name
                )));
            }
            continue;
        }
        if let Some(name) = first_without_header {
            return Err(corrupt_log(&format!("{name} is empty, though later logs exist")));
        }

        history.empty_logs.clear();
        history.tail = Some(Tail {
            file: index,
            end,
            data_end: scan.data_end,
            is_end_marker_missing,
            content,
        });
        if let Some(from) = from {
            history.pieces.push(LogSegment { file: index, from, to: end });
        }
    }

    history.last = chain.last;
    history.last_mark = chain.last_mark;
    history.digest_at_base = chain.digest_at_base;
    history.epoch_starts = chain.epoch_starts;
    history.epochs = chain.epochs;
    history.index_entries = chain.index_entries;
    Ok(history)
}

fn corrupt_log(reason: &str) -> OpenError {
    corrupt(format!("{CORRUPT_LOG}{reason}."), REMEDY_LOG).into()
}

/// What one log adds to a history.
struct ValidRange {
    scan: Scan,
    /// The offset of the first new record.
    from: Option<usize>,
    /// The end offset of the last accepted record, even if that lacks its end marker.
    end: usize,
    is_end_marker_missing: bool,
    content: LogContent,
}

/// Adds the records of `logs[index]` to a chain, until one of them is rejected.
struct RecordValidator<'a> {
    chain: &'a mut Chain,
    logs: &'a [LogFile],
    index: usize,
    /// The offset of the first new record.
    from: Option<usize>,
    /// Why the log is rejected as corrupt, once a record or the end of the log has been.
    rejection: Option<String>,
    read_error: Option<io::Error>,
}

impl RecordValidator<'_> {
    fn accept(&mut self, record: &Record<'_>) {
        if self.rejection.is_some() || self.read_error.is_some() {
            return;
        }

        match self.chain.accept(self.logs, self.index, record) {
            Ok(Accepted::New) => {
                self.from.get_or_insert(record.offset);
            }
            Ok(Accepted::Duplicate) => {}
            Ok(Accepted::Rejected(reason)) => self.rejection = Some(reason),
            Err(error) => self.read_error = Some(error),
        }
    }
}

/// Examines one log, which continues the chain.
fn validate_log(
    chain: &mut Chain,
    logs: &[LogFile],
    index: usize,
    notes: &mut Vec<String>,
    on_progress: &dyn Fn(),
) -> Result<ValidRange, OpenError> {
    let file = &logs[index];
    let io_error = |error| OpenError::Io(PathBuf::from(&file.name), error);

    let mut records =
        RecordValidator { chain, logs, index, from: None, rejection: None, read_error: None };
    let mut bytes = file.bytes();
    let mut content = LogContent::default();
    let visit = |record: &Record<'_>| {
        content.add(file, record);
        records.accept(record);
        if record.offset / PROGRESS_BYTES != record.end() / PROGRESS_BYTES {
            on_progress();
        }
    };
    let scan = scan_bytes(&mut bytes, visit).map_err(io_error)?;

    let mut end = scan.valid_end;
    let mut is_end_marker_missing = false;
    if records.rejection.is_none() {
        let next_log = logs.get(index + 1).map(|next| next.zxid);
        match judge_end(&file.name, &scan, records.chain.last, next_log) {
            EndVerdict::Accept => {}
            EndVerdict::AcceptWithNote(note) => notes.push(note),
            EndVerdict::KeepUnmarkedRecord(record_end) => {
                if let Some(record) = known_record_at(&mut bytes, end).map_err(io_error)? {
                    // This record cannot be proven durable, because its end marker has yet to be
                    // written. So only add it to the hash, and leave `proven_end` as it is.
                    content.hash.add(record.checksum);
                    records.accept(&record);
                }
                end = record_end;
                is_end_marker_missing = true;
            }
            EndVerdict::Reject(reason) => records.rejection = Some(reason),
        }
    }

    if let Some(error) = records.read_error {
        return Err(io_error(error));
    }
    match records.rejection {
        Some(rejection) => Err(corrupt_log(&rejection)),
        None => Ok(ValidRange { from: records.from, scan, end, is_end_marker_missing, content }),
    }
}

/// What recovery does with the bytes after the last valid record of a log.
enum EndVerdict {
    /// There are no such bytes, or they can be ignored silently.
    Accept,
    /// The bytes are ignored, and the operator gets this message.
    AcceptWithNote(String),
    /// The bytes are a record that lacks only its end marker. The record is part of the history,
    /// and ends at this offset.
    KeepUnmarkedRecord(usize),
    /// The log is corrupt, for this reason.
    Reject(String),
}

/// Judges the end of a log. `last` is the last zxid so far, and `next_log` the zxid in the name of
/// the following log.
fn judge_end(name: &str, scan: &Scan, last: Zxid, next_log: Option<Zxid>) -> EndVerdict {
    match &scan.end {
        LogEnd::Clean => EndVerdict::Accept,
        // ZooKeeper ignores a record without an end marker, and Oxkeeper keeps it. If a server has
        // run since, the name of the next log shows what it did: the next log begins after the
        // record if the record was kept, and with the record's zxid if it was ignored.
        &LogEnd::EndMarkerMissing { zxid, end } => {
            if next_log.is_none_or(|next| next == zxid.next()) && zxid > last {
                EndVerdict::KeepUnmarkedRecord(end)
            } else if next_log.is_none_or(|next| next == last.next()) || zxid <= last {
                EndVerdict::Accept
            } else {
                EndVerdict::Reject(format!(
                    "the last record of {name} has no end-of-record marker, and the next log does \
                     not start at a matching zxid"
                ))
            }
        }
        LogEnd::Torn { records_follow } => match next_log {
            None => EndVerdict::AcceptWithNote(format!(
                "{name} ends with an interrupted write at offset {}, after zxid {last}; ignoring \
                 the last {} bytes",
                scan.valid_end,
                scan.data_end - scan.valid_end
            )),
            // ZooKeeper leaves a torn tail in place, and continues in a new log. That is harmless
            // if the next log continues or overlaps the valid records. If it begins a later epoch,
            // its zxid cannot show a loss, so no valid record may follow the tear.
            Some(next) if next <= last || next == last.next() => EndVerdict::Accept,
            Some(next) if follows(last, next) && !records_follow => EndVerdict::Accept,
            Some(next) => EndVerdict::Reject(format!(
                "{name} ends with an interrupted write after zxid {last}, but the next log starts \
                 at zxid {next}"
            )),
        },
        LogEnd::Corrupt(reason) => match next_log {
            Some(next) if next == last.next() && scan.has_header => {
                EndVerdict::AcceptWithNote(format!(
                    "{name}: {reason}; ignored, because the next log continues from the last valid \
                     record"
                ))
            }
            _ => EndVerdict::Reject(format!("{name}: {reason}")),
        },
    }
}

/// Returns whether logs with these epochs can stand in for an unreadable snapshot at `zxid`.
///
/// The unreadable snapshot may have come from a leader, and may have replaced uncommitted records
/// that are still in our logs. Such records would lie between `zxid` and the start of a later
/// epoch. So the logs must contain `zxid`, and must either end in its epoch or go from exactly
/// `zxid` to the next epoch.
pub(super) fn covers_snapshot(epochs: &[(Zxid, Zxid)], zxid: Zxid) -> bool {
    let position = epochs.iter().position(|(first, last)| *first <= zxid && zxid <= *last);
    let Some(position) = position else { return false };
    let is_last_epoch = position + 1 == epochs.len();
    let (_, epoch_end) = epochs[position];
    is_last_epoch || epoch_end == zxid
}

pub(super) fn uncovered_snapshot_error(zxid: Zxid, base: Zxid, last: Zxid) -> Corrupt {
    let reason = format!(
        "Cannot read snapshot {zxid}, and cannot verify that the older snapshot {base} with the \
         transaction logs (up to zxid {last}) leads to the same state."
    );
    let remedy = "If the other servers have a quorum: move the version-2 directories aside, keep \
                  them, and restart the server so that it syncs from the leader. Standalone: \
                  restore the snapshot from a backup, or remove it to start from the older one.";
    corrupt(reason, remedy)
}

/// Returns the error for logs that are invalid after an older snapshot, when the newest one, at
/// `unreadable`, could not be loaded for the reasons in `notes`.
///
/// A snapshot from a leader leaves a gap in the logs before it. The logs are then intact, and
/// following their remedy would lose transactions. So they are blamed only if the newest snapshot
/// would have met the same fault.
pub(super) fn fallback_error(
    error: OpenError,
    unreadable: Zxid,
    notes: &[String],
    logs: &[LogFile],
) -> OpenError {
    let OpenError::Corrupt(fault) = &error else { return error };
    let first_needed = first_needed_log_index(logs.iter().map(|log| log.zxid), unreadable);
    let after_snapshot = validate_logs(unreadable, &logs[first_needed..]);
    if matches!(after_snapshot, Err(OpenError::Corrupt(same)) if same.reason == fault.reason) {
        return error;
    }

    let reason = format!(
        "Cannot read snapshot {unreadable}: {}. The older snapshot and the transaction logs cannot \
         replace it: {}",
        notes.join("; "),
        fault.reason.trim_start_matches(CORRUPT_LOG)
    );
    let remedy = "If the other servers have a quorum: move the version-2 directories aside, keep \
                  them, and restart the server so that it syncs from the leader. Standalone: keep \
                  the logs, and replace that snapshot with an intact copy, or restore a backup. If \
                  you have neither and accept losing data, remove the snapshot, and follow the \
                  message of the next start.";
    corrupt(reason, remedy).into()
}

/// The state of the validation: the sequence of consecutive zxids that was accepted so far.
struct Chain {
    /// The zxid of the snapshot.
    base: Zxid,
    /// The last accepted zxid; `base` until a record is accepted.
    last: Zxid,
    /// The highest zxid of any record read so far. Unlike `last`, it also follows the records that
    /// the snapshot covers, so that these are indexed too.
    highest: Zxid,
    /// First and last zxid of each epoch.
    epochs: Vec<(Zxid, Zxid)>,
    epoch_starts: EpochStarts,
    index_entries: Vec<IndexEntry>,
    last_mark: Mark,
    digest_at_base: Option<u64>,
    repeated: Option<RepeatCursor>,
}

/// The position after the original of the last duplicate record. ZooKeeper repeats records in
/// order, so the original of the next duplicate is probably here.
struct RepeatCursor {
    /// Index of the file.
    file: usize,
    bytes: LogWindow,
    offset: usize,
}

/// How a record continues the chain.
enum Accepted {
    /// It is the next record.
    New,
    /// It repeats an earlier record.
    Duplicate,
    /// It does not fit, for this reason.
    Rejected(String),
}

impl Chain {
    fn after_snapshot(base: Zxid) -> Self {
        let epoch_starts = if base == Zxid::ZERO {
            EpochStarts::for_empty_history()
        } else {
            EpochStarts::default()
        };

        Self {
            base,
            last: base,
            highest: Zxid::ZERO,
            epochs: Vec::new(),
            epoch_starts,
            index_entries: Vec::new(),
            last_mark: Mark::default(),
            digest_at_base: None,
            repeated: None,
        }
    }

    fn accept(
        &mut self,
        logs: &[LogFile],
        index: usize,
        record: &Record<'_>,
    ) -> io::Result<Accepted> {
        let name = &logs[index].name;
        let Record { zxid, offset, .. } = *record;
        let last = self.last;
        let rejection = |reason: String| Ok(Accepted::Rejected(reason));

        if offset == FILE_HEADER.len() && zxid != logs[index].zxid {
            return rejection(format!(
                "{name} starts at zxid {zxid}, which does not match its name"
            ));
        }

        if zxid == self.base && record.kind != ERROR_TYPE {
            let digest = LoggedTxn::read(record.payload).ok().and_then(|logged| logged.digest);
            self.digest_at_base = digest
                .filter(|digest| digest.version == DIGEST_VERSION)
                .map(|digest| digest.tree_digest as u64);
        }
        self.index(logs[index].zxid, record);

        if zxid <= last {
            // An old zxid is harmless if the snapshot covers it, if it is ZooKeeper's error record
            // for the last zxid, or if an identical record came earlier.
            let is_known = zxid <= self.base
                || (zxid == last && record.kind == ERROR_TYPE)
                || self.is_repeated(logs, index, record)?;
            return if is_known {
                Ok(Accepted::Duplicate)
            } else {
                rejection(format!(
                    "zxid out of order in {name} at offset {offset}: {zxid} comes after {last}"
                ))
            };
        }
        if !follows(last, zxid) {
            return rejection(format!(
                "transactions are missing in {name} at offset {offset}: zxid {zxid} comes after \
                 {last}"
            ));
        }

        match self.epochs.last_mut() {
            Some((first, end)) if first.epoch() == zxid.epoch() => *end = zxid,
            _ => self.epochs.push((zxid, zxid)),
        }
        self.epoch_starts.note(last, zxid, record.payload);
        self.last_mark = Mark::of(record.payload);
        self.last = zxid;
        Ok(Accepted::New)
    }

    /// Adds a record to the index if it is far enough from the previous entry of its log. Records
    /// that the snapshot covers are indexed too; duplicates are not.
    fn index(&mut self, log: Zxid, record: &Record<'_>) {
        if record.zxid <= self.highest {
            return;
        }
        self.highest = record.zxid;

        let previous = self.index_entries.last().filter(|entry| entry.log == log);
        let offset = record.offset as u64;
        if LogIndex::is_due(previous.map_or(0, |entry| entry.offset), offset) {
            self.index_entries.push(IndexEntry { log, zxid: record.zxid, offset });
        }
    }

    /// Returns whether the same record is in these files already. Records are repeated in order, so
    /// the place after the last one is tried first.
    fn is_repeated(
        &mut self,
        logs: &[LogFile],
        index: usize,
        record: &Record<'_>,
    ) -> io::Result<bool> {
        let is_same =
            |earlier: &Record<'_>| earlier.zxid == record.zxid && earlier.payload == record.payload;
        if let Some(cursor) = self.repeated.as_mut().filter(|cursor| cursor.file < index)
            && cursor.offset < cursor.bytes.length()
            && let Some(found) = known_record_at(&mut cursor.bytes, cursor.offset)?.filter(is_same)
        {
            cursor.offset = found.end();
            return Ok(true);
        }

        // Otherwise scan each log that can hold the original, newest first.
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
            if let Some(offset) = found {
                self.repeated = Some(RepeatCursor { file: at, bytes, offset });
                return Ok(true);
            }
        }
        Ok(false)
    }
}
