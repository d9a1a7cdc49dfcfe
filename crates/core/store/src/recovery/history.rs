//! Startup's policy for the transaction logs after a snapshot: it refuses every fault of the
//! [walk](crate::walk), and collects what the replay and the running server need.

use super::{Corrupt, OpenError, corrupt};
use crate::format::clean_marker::ContentHash;
use crate::format::log::{ERROR_TYPE, Record};
use crate::names::first_needed_log_index;
use crate::txn_log::index::{IndexEntry, LogIndex};
use crate::txn_log::reader::LogFile;
use crate::walk::{DataFile, LogTail, Logs, Step, Unreadable, walk};
use oxkeeper_proto::lineage::{EpochStarts, Mark};
use oxkeeper_proto::txn::{DIGEST_VERSION, LoggedTxn};
use oxkeeper_proto::zxid::Zxid;
use std::io;
use std::ops::ControlFlow;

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
const REMEDY_LOG: &str = "Ensemble member: run `oxkeeper discard --config ZOO_CFG`, and restart \
                          the server so that it syncs from the leader. Standalone: restore a \
                          backup or, if you accept losing their transactions, move this log and \
                          all later ones away. If this follows a shutdown on a full disk, see \
                          \"Gap in the log\" in upgrade-notes.md first.";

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
    let epoch_starts =
        if base == Zxid::ZERO { EpochStarts::for_empty_history() } else { EpochStarts::default() };
    let mut validation = Validation {
        logs,
        base,
        history: History { last: base, epoch_starts, ..History::default() },
        file: 0,
        from: None,
        content: LogContent::default(),
        highest: Zxid::ZERO,
        on_progress,
    };

    let list = logs.iter().map(|log| DataFile { zxid: log.zxid, name: log.name.clone() }).collect();
    let mut fault = None;
    let walked = walk(&OpenLogs { logs, list }, 0, base, &mut |step| {
        validation.add(step).map_break(|reason| fault = Some(reason))
    });

    walked.map_err(|Unreadable(name, error)| OpenError::Io(name, error))?;
    match fault {
        Some(reason) => Err(corrupt(format!("{CORRUPT_LOG}{reason}."), REMEDY_LOG).into()),
        None => Ok(validation.history),
    }
}

/// Logs that are open, and whose length is fixed.
struct OpenLogs<'a> {
    logs: &'a [LogFile],
    list: Vec<DataFile>,
}

impl Logs for OpenLogs<'_> {
    fn list(&self) -> &[DataFile] {
        &self.list
    }

    fn open(&self, index: usize) -> io::Result<LogFile> {
        Ok(self.logs[index].clone())
    }
}

/// Builds a [`History`] from the steps of a walk.
struct Validation<'a> {
    logs: &'a [LogFile],
    /// The zxid of the snapshot.
    base: Zxid,
    history: History,
    /// The index of the log that is being read, the offset of its first new record, and its hash.
    file: usize,
    from: Option<usize>,
    content: LogContent,
    /// The highest zxid of any record so far, including those that the snapshot covers.
    highest: Zxid,
    on_progress: &'a dyn Fn(),
}

impl Validation<'_> {
    /// Breaks with the reason why the logs are refused.
    #[inline]
    fn add(&mut self, step: Step<'_>) -> ControlFlow<String> {
        match step {
            Step::Log(file) => {
                self.file = file;
                self.from = None;
                self.content = LogContent::default();
                self.history.empty_logs.push(file);
            }
            Step::Skipped(record) => self.add_any_record(record),
            Step::Record(_, record) => {
                self.add_any_record(record);
                self.add_transaction(record);
            }
            Step::End(tail) => self.end_log(tail),
            Step::Note(note) => self.history.notes.push(note),
            Step::Fault(reason) => return ControlFlow::Break(reason),
            // Only a missing sector near the end of the log is a gap without a fault. A power cut
            // leaves that, and the write was never acknowledged.
            Step::Gap(_) => {}
        }
        ControlFlow::Continue(())
    }

    fn add_any_record(&mut self, record: &Record<'_>) {
        let log = &self.logs[self.file];
        self.content.add(log, record);
        if record.offset / PROGRESS_BYTES != record.end() / PROGRESS_BYTES {
            (self.on_progress)();
        }

        if record.zxid == self.base && record.kind != ERROR_TYPE {
            let digest = LoggedTxn::read(record.payload).ok().and_then(|logged| logged.digest);
            self.history.digest_at_base = digest
                .filter(|digest| digest.version == DIGEST_VERSION)
                .map(|digest| digest.tree_digest as u64);
        }

        // Index a record that is no duplicate, if it is far enough from its log's previous entry.
        if record.zxid > self.highest {
            self.highest = record.zxid;
            let entries = &mut self.history.index_entries;
            let previous = entries.last().filter(|entry| entry.log == log.zxid);
            let offset = record.offset as u64;
            if LogIndex::is_due(previous.map_or(0, |entry| entry.offset), offset) {
                entries.push(IndexEntry { log: log.zxid, zxid: record.zxid, offset });
            }
        }
    }

    fn add_transaction(&mut self, record: &Record<'_>) {
        let history = &mut self.history;
        let zxid = record.zxid;
        match history.epochs.last_mut() {
            Some((first, end)) if first.epoch() == zxid.epoch() => *end = zxid,
            _ => history.epochs.push((zxid, zxid)),
        }

        history.epoch_starts.note(history.last, zxid, record.payload);
        history.last_mark = Mark::of(record.payload);
        history.last = zxid;
        self.from.get_or_insert(record.offset);
    }

    fn end_log(&mut self, LogTail { end, data_end, is_end_marker_missing }: LogTail) {
        let Self { file, mut content, .. } = *self;
        // A record cannot be proven durable while its end marker has yet to be written.
        content.proven_end.take_if(|proven| is_end_marker_missing && *proven == end);

        self.history.empty_logs.clear();
        self.history.tail = Some(Tail { file, end, data_end, is_end_marker_missing, content });
        self.history.pieces.extend(self.from.map(|from| LogSegment { file, from, to: end }));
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
    let remedy = "Ensemble member: run `oxkeeper discard --config ZOO_CFG`, and restart \
                  the server so that it syncs from the leader. \
                  Standalone: \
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
    let remedy = "Ensemble member: run `oxkeeper discard --config ZOO_CFG`, and restart \
                  the server so that it syncs from the leader. \
                  Standalone: keep \
                  the logs, and replace that snapshot with an intact copy, or restore a backup. If \
                  you have neither and accept losing data, remove the snapshot, and follow the \
                  message of the next start.";
    corrupt(reason, remedy).into()
}
