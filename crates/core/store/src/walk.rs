//! The one reader of a history: passes the records of the transaction logs in order, each zxid
//! once, and reports gaps and corruption. It changes nothing, and continues after any fault.
//!
//! Callers keep only their policy. Startup refuses the first [`Step::Fault`], a restore stops at
//! the first [`Step::Gap`], and a history search prints the gaps. The tools walk through [`Files`],
//! which adds what snapshots and state files prove about missing transactions.
//!
//! Within an epoch each counter is the successor of the previous one, and the first counter of an
//! epoch is 1. What ZooKeeper itself leaves behind is no fault:
//!
//! - a torn tail in the last log, and in an earlier one if the next begins with its successor or a
//!   later epoch;
//! - an error record that repeats the last zxid, and records that are repeated byte for byte;
//! - logs without a record at the end.

mod files;
mod gap;
mod log_end;
mod repeats;

pub use files::{DataFile, Files, LastChange};
pub use gap::{Cause, Gap};

use crate::format::log::{
    ERROR_TYPE, FILE_HEADER, LogEnd, Record, Scan, follows, inspect, known_record_at, scan_while,
    time_of,
};
use crate::format::log_bytes::LogBytes;
use crate::txn_log::reader::LogFile;
use log_end::{EndVerdict, judge_end};
use oxkeeper_proto::Zxid;
use repeats::Repeats;
use std::io;
use std::ops::ControlFlow;
use std::path::PathBuf;

/// A transaction's place in the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TxnPosition {
    /// Its zxid.
    pub zxid: Zxid,
    /// Milliseconds since 1970, by the clock of the leader that made it.
    pub time_ms: i64,
}

/// What a walk finds next.
pub enum Step<'a> {
    /// The log with this index is about to be read.
    Log(usize),
    /// The next transaction.
    Record(TxnPosition, &'a Record<'a>),
    /// A record from before the start of the walk, or a repeated one.
    Skipped(&'a Record<'a>),
    /// Describes something that no server leaves behind. If transactions are missing because of it,
    /// a gap follows.
    Fault(String),
    /// Describes bytes that are ignored.
    Note(String),
    /// The next record does not continue the last one, or the history ends too early.
    Gap(Gap),
    /// A log that has records was read.
    End(LogTail),
}

/// The end of a log that has records.
#[derive(Clone, Copy, Debug)]
pub struct LogTail {
    /// The end of its last valid record.
    pub end: usize,
    /// The end of the file's last non-zero byte.
    pub data_end: usize,
    /// Whether the last record lacks its end marker.
    pub is_end_marker_missing: bool,
}

/// A file or directory that cannot be read.
#[derive(Debug)]
pub struct Unreadable(pub PathBuf, pub io::Error);

/// Receives each step, and decides whether the walk continues.
pub type Visit<'a> = &'a mut dyn FnMut(Step<'_>) -> ControlFlow<()>;

/// The logs that a walk reads, in order.
pub(crate) trait Logs {
    fn list(&self) -> &[DataFile];

    fn open(&self, index: usize) -> io::Result<LogFile>;

    /// Whether a running server may append to the logs or purge them meanwhile.
    fn may_change(&self) -> bool {
        false
    }

    /// Returns whether other files prove a transaction between `last` and `next`, which begins an
    /// epoch. A new epoch may follow any zxid, so the logs cannot show that.
    fn lacks_end_of_epoch(&self, _last: Zxid, _next: &Record<'_>) -> bool {
        false
    }

    /// Returns the evidence of other files that the history reaches beyond `last`.
    fn lacks_end(&self, _last: Zxid) -> Option<Cause> {
        None
    }
}

/// Passes everything after the zxid `base` to `visit`, until that breaks. Reading begins with the
/// log at the index `first`. An error has the name of the log as its path.
pub(crate) fn walk(
    logs: &dyn Logs,
    first: usize,
    base: Zxid,
    visit: Visit<'_>,
) -> Result<(), Unreadable> {
    let mut walk = Walk {
        logs,
        visit,
        is_stopped: false,
        index: first,
        has_records: false,
        base,
        last: base,
        last_ms: None,
        pending: None,
        headerless: None,
        repeats: Repeats::new(first),
    };

    for (index, log) in logs.list().iter().enumerate().skip(first) {
        match walk.read_log(index) {
            Err(error) if error.kind() == io::ErrorKind::NotFound && logs.may_change() => {
                walk.pending.get_or_insert(Cause::Purged(log.name.clone()));
            }
            Err(error) => return Err(Unreadable(PathBuf::from(&log.name), error)),
            Ok(()) if walk.is_stopped => return Ok(()),
            Ok(()) => {}
        }
    }

    if let Some(cause) = walk.pending.take().or_else(|| logs.lacks_end(walk.last)) {
        walk.report_gap(None, cause);
    }
    Ok(())
}

struct Walk<'a> {
    logs: &'a dyn Logs,
    visit: Visit<'a>,
    is_stopped: bool,
    /// The log that is being read, and whether it had a record so far.
    index: usize,
    has_records: bool,
    base: Zxid,
    /// The zxid of the last reported transaction; `base` until there is one.
    last: Zxid,
    last_ms: Option<i64>,
    /// A fault since the last transaction. It is the cause of a gap, unless the next transaction
    /// has the very next zxid.
    pending: Option<Cause>,
    /// The first log without a file header since the last transaction.
    headerless: Option<usize>,
    repeats: Repeats,
}

impl<'a> Walk<'a> {
    fn log(&self) -> &'a DataFile {
        &self.logs.list()[self.index]
    }

    #[inline]
    fn report(&mut self, step: Step<'_>) {
        self.is_stopped = self.is_stopped || (self.visit)(step).is_break();
    }

    fn report_gap(&mut self, next: Option<TxnPosition>, cause: Cause) {
        self.report(Step::Gap(Gap {
            after: self.last,
            before: next.map(|next| next.zxid),
            after_ms: self.last_ms,
            before_ms: next.map(|next| next.time_ms),
            cause,
        }));
    }

    fn read_log(&mut self, index: usize) -> io::Result<()> {
        self.index = index;
        self.has_records = false;
        self.report(Step::Log(index));
        if self.is_stopped {
            return Ok(());
        }

        let mut file = self.logs.open(index)?;
        let scanned = if self.logs.may_change() {
            self.scan(file.bytes_with_read_ahead())?
        } else {
            self.scan(file.bytes())?
        };
        let Some(mut scan) = scanned else { return Ok(()) };

        // A record that was read while the server wrote it looks corrupt, with valid ones after
        // it. So corruption counts only if a second reading finds it at the same place.
        while self.logs.may_change() && corruption(&scan).is_some() {
            file = self.logs.open(index)?.from(scan.has_header.then_some(scan.valid_end as u64));
            let Some(rescan) = self.scan(file.bytes())? else { return Ok(()) };
            let has_advanced = rescan.valid_end > scan.valid_end;
            scan = rescan;
            if !has_advanced {
                break;
            }
        }
        self.finish_log(&file, &scan)
    }

    /// Reports the valid records. Returns `None` if the walk was stopped.
    fn scan(&mut self, mut bytes: impl LogBytes) -> io::Result<Option<Scan>> {
        let mut outcome = Ok(());
        let scan = scan_while(&mut bytes, |record| {
            outcome = self.accept(record);
            outcome.is_ok() && !self.is_stopped
        });
        outcome.and(scan)
    }

    #[inline]
    fn accept(&mut self, record: &Record<'_>) -> io::Result<()> {
        let Record { zxid, offset, .. } = *record;
        let time_ms = time_of(record.payload).expect("records have a header");
        let at = TxnPosition { zxid, time_ms };
        let DataFile { name, zxid: name_zxid } = self.log();
        let last = self.last;

        self.has_records = true;
        if offset == FILE_HEADER.len() && zxid != *name_zxid {
            let fault = format!("{name} starts at zxid {zxid}, which does not match its name");
            self.report(Step::Fault(fault));
        }

        if zxid <= last {
            let is_known = zxid <= self.base
                || (zxid == last && record.kind == ERROR_TYPE)
                || self.repeats.has_original(self.logs, self.index, record)?;
            if is_known {
                self.report(Step::Skipped(record));
                return Ok(());
            }

            self.report(Step::Fault(format!(
                "zxid out of order in {name} at offset {offset}: {zxid} comes after {last}"
            )));
            self.report_gap(Some(at), Cause::Fork(name.clone()));
        } else if zxid != last.next() {
            self.check_jump(at, record);
        }

        self.last = zxid;
        self.last_ms = Some(time_ms);
        self.pending = None;
        self.report(Step::Record(at, record));
        Ok(())
    }

    /// Reports a gap before a record whose zxid has jumped, unless it only begins an epoch.
    fn check_jump(&mut self, at: TxnPosition, record: &Record<'_>) {
        let last = self.last;
        let is_in_sequence = follows(last, at.zxid);
        if !is_in_sequence {
            self.report(Step::Fault(format!(
                "transactions are missing in {} at offset {}: zxid {} comes after {last}",
                self.log().name,
                record.offset,
                at.zxid
            )));
        }

        if let Some(cause) = self.pending.take() {
            self.report_gap(Some(at), cause);
        } else if !is_in_sequence || self.logs.lacks_end_of_epoch(last, record) {
            self.report_gap(Some(at), Cause::Missing);
        }
    }

    /// Reports what follows the last valid record of a log.
    fn finish_log(&mut self, file: &LogFile, scan: &Scan) -> io::Result<()> {
        let DataFile { name, zxid } = self.log();
        let next_log = self.logs.list().get(self.index + 1).map(|next| next.zxid);
        let mut tail =
            LogTail { end: scan.valid_end, data_end: scan.data_end, is_end_marker_missing: false };

        match judge_end(name, scan, self.last, next_log) {
            EndVerdict::Accept => {}
            EndVerdict::AcceptWithNote(note) => self.report(Step::Note(note)),
            EndVerdict::KeepUnmarkedRecord(end) => {
                if let Some(record) = known_record_at(&mut file.bytes(), tail.end)? {
                    self.accept(&record)?;
                }
                tail = LogTail { end, is_end_marker_missing: true, ..tail };
            }
            EndVerdict::Reject(reason) => self.report(Step::Fault(reason)),
        }
        if let Some(reason) = corruption(scan).filter(|_| !self.is_stopped) {
            // Nothing is lost if the log ends with a valid record that the walk has passed.
            let rest = inspect(&mut file.bytes(), |_| Ok(()))?;
            if rest.has_corrupt_tail || rest.last.is_none_or(|last| last > self.last) {
                self.pending.get_or_insert(Cause::Corrupt { log: name.clone(), reason });
            }
        }

        if self.has_records {
            if let Some(index) = self.headerless.take() {
                let empty = &self.logs.list()[index].name;
                self.report(Step::Fault(format!("{empty} is empty, though later logs exist")));
            }
            self.report(Step::End(tail));
            return Ok(());
        }

        // A crash can leave a log without records. The zxid in its name must still continue the
        // history.
        if !scan.has_header {
            self.headerless.get_or_insert(self.index);
        }
        if *zxid > self.last && !follows(self.last, *zxid) {
            self.pending.get_or_insert(Cause::Missing);
            self.report(Step::Fault(format!(
                "transactions are missing before {name}: the earlier files end at zxid {}",
                self.last
            )));
        }
        Ok(())
    }
}

/// Describes the corruption at which a scan has stopped, if it may hide later records. Returns
/// `None` for a clean end and for an interrupted last write.
fn corruption(scan: &Scan) -> Option<String> {
    match &scan.end {
        LogEnd::Corrupt(reason) => Some(reason.clone()),
        LogEnd::Torn { records_follow: true } => {
            Some(format!("a sector is missing at offset {}; valid records follow", scan.valid_end))
        }
        LogEnd::Clean
        | LogEnd::EndMarkerMissing { .. }
        | LogEnd::Torn { records_follow: false } => None,
    }
}
