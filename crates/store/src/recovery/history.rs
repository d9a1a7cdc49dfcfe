//! Validates the transaction logs after a snapshot during recovery: their zxids must be in order
//! and without gaps, and only a torn tail may be ignored.

use super::{Corrupt, OpenError, corrupt};
use crate::format::clean_marker::ContentHash;
use crate::format::log::{ERROR_TYPE, LogEnd, Record, Scan, follows, known_record_at, scan_bytes};
use crate::format::log_bytes::LogBytes as _;
use crate::txn_log::index::{IndexEntry, LogIndex};
use crate::txn_log::reader::{LogFile, LogWindow};
use oxkeeper_proto::lineage::{EpochStarts, Mark};
use oxkeeper_proto::txn::{DIGEST_VERSION, LoggedTxn};
use oxkeeper_proto::zxid::Zxid;
use std::io;
use std::path::PathBuf;

/// The part of a log that counts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogSegment {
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
    pub pieces: Vec<LogSegment>,
    /// The first and last zxid of each epoch. None is missing between them.
    pub epochs: Vec<(Zxid, Zxid)>,
    /// The digest of the tree at the snapshot's zxid, if that transaction is in the log and has
    /// one.
    pub digest_at_base: Option<u64>,
    /// The offsets of some records, some megabytes apart.
    pub(crate) index_entries: Vec<IndexEntry>,
    /// The first transaction of each epoch.
    pub epoch_starts: EpochStarts,
    /// The mark of the last record; unknown without one.
    pub last_mark: Mark,
    /// The last file with records.
    pub tail: Option<Tail>,
    /// A newer snapshot that cannot be read, and whose state the logs do not prove.
    pub corrupt_snapshot: Option<Zxid>,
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
    pub is_end_marker_missing: bool,
    pub(crate) content: LogContent,
}

/// The outcome of comparing a log's records with its proof of durability.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogContent {
    /// Of the records that were read. It matches no proof unless they begin with the first.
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

const REMEDY_LOG: &str = "If the other servers have a quorum: move the version-2 directories \
                          aside, keep them, and restart the server so that it syncs from the \
                          leader. Standalone: restore a backup or, if you accept losing their \
                          transactions, move this log and all later ones away. If this \
                          follows a shutdown on a full disk, see \"Gap in the log\" in the \
                          runbook corrupt-data.md first.";

/// Examines the logs that follow a snapshot at `base`, in order: the newest with an earlier or
/// equal name, and all later ones. Reads each log once, through a window.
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
    let epoch_starts =
        if base == Zxid::ZERO { EpochStarts::for_empty_history() } else { EpochStarts::default() };
    let mut chain = Chain {
        base,
        last: base,
        highest: Zxid::ZERO,
        epochs: Vec::new(),
        epoch_starts,
        index_entries: Vec::new(),
        last_mark: Mark::default(),
        digest_at_base: None,
        repeated: None,
    };
    let mut headless: Option<&str> = None;
    for (index, file) in logs.iter().enumerate() {
        let ValidRange { scan, from, end, is_end_marker_missing, content } =
            validate_log(&mut chain, logs, index, &mut history.notes, on_progress)?;
        let last = chain.last;
        if scan.first.is_none() && !is_end_marker_missing {
            history.empty.push(index);
            if !scan.has_header {
                headless.get_or_insert(&file.name);
            }
            if file.zxid > last && !follows(last, file.zxid) {
                return Err(corrupt_log(&format!(
                    "transactions are missing before {}: the earlier files end at zxid {last}",
                    file.name
                )));
            }
            continue;
        }
        if let Some(name) = headless {
            return Err(corrupt_log(&format!("{name} is empty, though later logs exist")));
        }
        history.empty.clear();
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
    (history.epoch_starts, history.last_mark, history.digest_at_base) =
        (chain.epoch_starts, chain.last_mark, chain.digest_at_base);
    history.epochs = chain.epochs;
    history.index_entries = chain.index_entries;
    Ok(history)
}

fn corrupt_log(reason: &str) -> OpenError {
    corrupt(format!("The transaction log is corrupt: {reason}."), REMEDY_LOG).into()
}

/// What one log adds to a history.
struct ValidRange {
    scan: Scan,
    /// The offset of the first new record.
    from: Option<usize>,
    /// The end of the last record that counts.
    end: usize,
    is_end_marker_missing: bool,
    content: LogContent,
}

/// Adds the records of one log to a chain, until one does not fit.
struct RecordValidator<'a> {
    chain: &'a mut Chain,
    logs: &'a [LogFile],
    index: usize,
    /// The offset of the first new record.
    from: Option<usize>,
    /// Why a record, or the end of the log, does not fit.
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
    let next_name = logs.get(index + 1).map(|next| next.zxid);
    let io_error = |error| OpenError::Io(PathBuf::from(&file.name), error);
    let mut records =
        RecordValidator { chain, logs, index, from: None, rejection: None, read_error: None };
    let mut bytes = file.bytes();
    let mut content = LogContent::default();
    let visit = |record: &Record<'_>| {
        content.add(file, record);
        records.accept(record);
        if record.offset >> 20 != record.end() >> 20 {
            on_progress();
        }
    };
    let scan = scan_bytes(&mut bytes, visit).map_err(io_error)?;
    let last = records.chain.last;
    let (mut end, mut is_end_marker_missing) = (scan.valid_end, false);
    match &scan.end {
        _ if records.rejection.is_some() => {}
        LogEnd::Clean => {}
        LogEnd::EndMarkerMissing { zxid, end: whole_end } => {
            // Java ignores such a record. If it has gone on since, the next file tells whether the
            // record counts.
            let is_valid = next_name.is_none_or(|next| next == zxid.next()) && *zxid > last;
            let is_dropped = next_name.is_none_or(|next| next == last.next()) || *zxid <= last;
            if is_valid {
                if let Some(record) =
                    known_record_at(&mut bytes, scan.valid_end).map_err(io_error)?
                {
                    // No proof covers this record, since its end marker has to be written.
                    content.hash.add(record.checksum);
                    records.accept(&record);
                }
                (end, is_end_marker_missing) = (*whole_end, true);
            } else if !is_dropped {
                let name = &file.name;
                records.rejection = Some(format!(
                    "the last record of {name} has no end-of-record marker, and the next log does \
                     not start at a matching zxid"
                ));
            }
        }
        LogEnd::Torn { records_follow } => match next_name {
            None => notes.push(format!(
                "{} ends with an interrupted write at offset {end}, after zxid {last}; ignoring \
                 the last {} bytes",
                file.name,
                scan.data_end - end
            )),
            Some(next) if next <= last || next == last.next() => {}
            Some(next) if follows(last, next) && !records_follow => {}
            Some(next) => {
                let name = &file.name;
                records.rejection = Some(format!(
                    "{name} ends with an interrupted write after zxid {last}, but the next log \
                     starts at zxid {next}"
                ));
            }
        },
        LogEnd::Corrupt(reason) => match next_name {
            Some(next) if next == last.next() && scan.has_header => {
                notes.push(format!(
                    "{}: {reason}; ignored, because the next log continues from the last valid \
                     record",
                    file.name
                ));
            }
            _ => records.rejection = Some(format!("{}: {reason}", file.name)),
        },
    }
    if let Some(error) = records.read_error {
        return Err(io_error(error));
    }
    match records.rejection {
        Some(rejection) => Err(corrupt_log(&rejection)),
        None => Ok(ValidRange { from: records.from, scan, end, is_end_marker_missing, content }),
    }
}

/// Returns whether logs with these epochs can stand in for an unreadable snapshot at `zxid`.
///
/// That snapshot may have come from a leader and replaced a tail that the logs still have. So the
/// logs must contain `zxid`, and must either end in its epoch or go from exactly `zxid` to the next
/// epoch. Records between `zxid` and a later epoch could be such a tail.
pub(super) fn covers_snapshot(epochs: &[(Zxid, Zxid)], zxid: Zxid) -> bool {
    let position = epochs.iter().position(|(first, last)| *first <= zxid && zxid <= *last);
    position.is_some_and(|i| i + 1 == epochs.len() || epochs[i].1 == zxid)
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

/// The zxids seen so far.
struct Chain {
    base: Zxid,
    last: Zxid,
    /// The highest zxid of a record, which may be below `base`.
    highest: Zxid,
    /// First and last zxid of each epoch.
    epochs: Vec<(Zxid, Zxid)>,
    epoch_starts: EpochStarts,
    index_entries: Vec<IndexEntry>,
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
    Duplicate,
    /// It does not fit, for this reason.
    Rejected(String),
}

impl Chain {
    fn accept(
        &mut self,
        logs: &[LogFile],
        index: usize,
        record: &Record<'_>,
    ) -> io::Result<Accepted> {
        let (name, zxid, last, offset) = (&logs[index].name, record.zxid, self.last, record.offset);
        let rejection = |reason: String| Ok(Accepted::Rejected(reason));
        if offset == crate::format::log::FILE_HEADER.len() && zxid != logs[index].zxid {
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

    /// Notes the offset of a record if an entry is due, also where the snapshot covers the log.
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
