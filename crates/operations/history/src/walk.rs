//! Reads the logs in order, each zxid once, and reports where transactions are missing.
//!
//! Startup recovery rejects such logs. Here they are normal: a member that got a snapshot from its
//! leader has a hole, and a running server purges, appends and truncates while its logs are read.
//!
//! - Non-consecutive zxids are a gap. So is an epoch change, if a snapshot or a recorded epoch lies
//!   between the two zxids. A snapshot whose zxid has counter 0 shows a gap only if its znodes are
//!   newer than the log.
//! - A corrupt record is read again, in case it was being written. If it is still corrupt, the gap
//!   extends to the next log.
//! - A zxid that appears twice is normally a duplicate record. If its timestamp is later than all
//!   before it, it belongs to a diverged history instead.
//! - A snapshot that contains zxids above the one in its file name is fuzzy. It is used only to
//!   rebuild states at or after its highest zxid.

use crate::entry::{Cause, Gap, TxnPosition};
use crate::error::Error;
use crate::files::{History, Log};
use oxkeeper_proto::lineage::EpochStart;
use oxkeeper_proto::{Mark, Zxid};
use oxkeeper_store::format::log::{
    self as log_format, ERROR_TYPE, LogEnd, Record, Scan, scan_while,
};
use oxkeeper_store::format::log_bytes::LogBytes;
use oxkeeper_store::recovery::follows;
use oxkeeper_store::txn_log::reader::LogFile;
use std::io;
use std::ops::ControlFlow;

/// What a walk over the logs finds next.
pub(crate) enum Step<'a> {
    /// A transaction and the payload of its log record.
    Record(TxnPosition, &'a [u8]),
    Gap(Gap),
}

/// Whether a walk continues.
pub(crate) type Flow = Result<ControlFlow<()>, Error>;

struct Walk<'a, V> {
    history: &'a History<'a>,
    visit: V,
    /// The zxid of the last reported transaction, or the one after which the walk began.
    last: Zxid,
    /// The time of `last`, if it was read from a log.
    last_ms: Option<i64>,
    /// The latest time of all records so far.
    latest_ms: Option<i64>,
    /// A purged or corrupt log that was met since the last record. It is reported as the cause of a
    /// gap if the next record's zxid does not directly follow `last`.
    pending_gap_cause: Option<Cause>,
    /// The result of handling the last record. It is stored here because the callback of
    /// `scan_while` can only return a `bool`.
    flow: Flow,
}

impl History<'_> {
    /// Passes everything after a zxid to `visit`, until that breaks.
    pub(crate) fn walk(
        &self,
        after: Zxid,
        visit: impl FnMut(Step<'_>) -> Flow,
    ) -> Result<(), Error> {
        let mut walk = Walk {
            history: self,
            visit,
            last: after,
            last_ms: None,
            latest_ms: None,
            pending_gap_cause: None,
            flow: Ok(ControlFlow::Continue(())),
        };

        let started_count =
            self.logs.partition_point(|log| log.zxid.0 <= after.0.saturating_add(1));
        for log in &self.logs[started_count.saturating_sub(1)..] {
            self.charge_file_open()?;
            match walk.read_log(log) {
                Ok(true) => {}
                Ok(false) => return walk.flow.map(drop),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    walk.pending_gap_cause.get_or_insert(Cause::Purged(log.name.clone()));
                }
                Err(error) => {
                    return Err(Error::Unreadable(self.source.logs.join(&log.name), error));
                }
            }
        }

        walk.finish()
    }

    /// Passes the zxid and time of every transaction to `visit`, and returns the gaps between them.
    ///
    /// # Errors
    /// A log cannot be read, or the budget is spent.
    pub fn timeline(&self, mut visit: impl FnMut(TxnPosition)) -> Result<Vec<Gap>, Error> {
        let mut gaps = Vec::new();
        self.walk(self.base_zxid(), |step| {
            match step {
                Step::Record(at, _) => visit(at),
                Step::Gap(gap) => gaps.push(gap),
            }
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(gaps)
    }

    /// Returns the highest zxid in the files.
    ///
    /// # Errors
    /// A log cannot be read, or the budget is spent.
    pub fn last_zxid(&self) -> Result<Zxid, Error> {
        let mut last = self.max_file_zxid();
        self.walk(last, |step| {
            if let Step::Record(at, _) = step {
                last = last.max(at.zxid);
            }
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(last)
    }

    /// Returns whether a snapshot proves a transaction between two zxids. A new epoch may follow
    /// any zxid, so the zxids in the logs do not show that the end of an epoch is missing.
    fn has_snapshot_between(&self, last: Zxid, next: Zxid) -> Result<bool, Error> {
        for snapshot in self.snapshots.iter().filter(|file| last < file.zxid && file.zxid < next) {
            // A snapshot's name proves that the transaction with that zxid existed, unless the
            // counter is 0. ZooKeeper gives such a name to the state at the start of an epoch. Then
            // only the zxids in its znodes show how far the previous epoch got.
            if snapshot.zxid.counter() != 0
                || self.coverage_of(snapshot)?.is_some_and(|coverage| coverage.last_change > last)
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns whether `oxkeeper.epochs` lists an epoch that began between `last` and `next`, the
    /// first transaction of a later epoch. That whole epoch is then missing from the logs. The file
    /// may describe another history, so it is trusted only if its mark (header hash) for the start
    /// of `next`'s epoch matches `next`.
    fn has_epoch_between(&self, last: Zxid, next: &Record<'_>) -> bool {
        let Some(record) = &self.record else { return false };
        let is_of_these_logs = matches!(record.epoch_starts.start_of_epoch(next.zxid.epoch()),
            EpochStart::At(begin) if begin.mark.is_same(Mark::of(next.payload)));
        is_of_these_logs
            && record
                .epoch_starts
                .list()
                .iter()
                .any(|begin| last < begin.zxid && begin.zxid < next.zxid)
    }
}

impl<V: FnMut(Step<'_>) -> Flow> Walk<'_, V> {
    /// Reports the records of one log. Returns false if the walk must stop; `flow` has the reason.
    fn read_log(&mut self, log: &Log) -> io::Result<bool> {
        let history = self.history;
        let open = || LogFile::open_as(&history.disk, &history.source.logs, &log.name, log.zxid);
        let Some(mut scan) = self.scan(log, open()?.bytes_with_read_ahead())? else {
            return Ok(false);
        };

        // A record that was read while the server wrote it looks corrupt, with valid ones after
        // it. So corruption counts only if a second reading finds it at the same place.
        while let Some(reason) = corruption(&scan) {
            let offset = scan.has_header.then_some(scan.valid_end as u64);
            let window = open()?.from(offset).bytes();
            let Some(rescan) = self.scan(log, window)? else { return Ok(false) };
            if rescan.valid_end <= scan.valid_end && corruption(&rescan).is_some() {
                self.pending_gap_cause
                    .get_or_insert(Cause::Corrupt { log: log.name.clone(), reason });
                break;
            }
            scan = rescan;
        }
        Ok(true)
    }

    fn scan(&mut self, log: &Log, mut bytes: impl LogBytes) -> io::Result<Option<Scan>> {
        scan_while(&mut bytes, |record| {
            self.flow = self.record(log, record);
            matches!(self.flow, Ok(ControlFlow::Continue(())))
        })
    }

    #[inline]
    fn record(&mut self, log: &Log, record: &Record<'_>) -> Flow {
        self.history.charge_bytes(record.payload.len())?;
        let time_ms = log_format::time_of(record.payload).expect("records have a header");
        let at = TxnPosition { zxid: record.zxid, time_ms };

        if record.zxid.0 != self.last.0.wrapping_add(1) {
            // A zxid that was seen before is normally a duplicate. If its time is later than that
            // of all earlier records, it is a new transaction of a diverged history.
            let cause = if record.zxid > self.last {
                self.cause_before(record)?
            } else if record.kind != ERROR_TYPE && self.latest_ms.is_some_and(|ms| time_ms > ms) {
                Some(Cause::Fork(log.name.clone()))
            } else {
                // Java repeats records after a catch-up, and the last zxid in an error record.
                return Ok(ControlFlow::Continue(()));
            };
            if let Some(cause) = cause
                && self.gap(Some(at), cause)?.is_break()
            {
                return Ok(ControlFlow::Break(()));
            }
        }

        self.last = at.zxid;
        self.last_ms = Some(time_ms);
        self.pending_gap_cause = None;
        self.latest_ms = self.latest_ms.max(Some(time_ms));
        (self.visit)(Step::Record(at, record.payload))
    }

    /// Returns why something is missing before a record whose zxid has jumped; `None` if it only
    /// begins an epoch.
    fn cause_before(&mut self, next: &Record<'_>) -> Result<Option<Cause>, Error> {
        if self.pending_gap_cause.is_some() {
            return Ok(self.pending_gap_cause.take());
        }
        let is_missing = !follows(self.last, next.zxid)
            || self.history.has_epoch_between(self.last, next)
            || self.history.has_snapshot_between(self.last, next.zxid)?;
        Ok(is_missing.then_some(Cause::Missing))
    }

    /// Reports a gap after the last record, if the last log was purged or corrupt, or if a snapshot
    /// proves that there were later transactions.
    fn finish(mut self) -> Result<(), Error> {
        let cause = match self.pending_gap_cause.take() {
            Some(cause) => cause,
            None if self.history.has_snapshot_between(self.last, Zxid(i64::MAX))? => Cause::Missing,
            None => return Ok(()),
        };
        self.gap(None, cause).map(drop)
    }

    fn gap(&mut self, next: Option<TxnPosition>, cause: Cause) -> Flow {
        (self.visit)(Step::Gap(Gap {
            after: self.last,
            before: next.map(|next| next.zxid),
            after_ms: self.last_ms,
            before_ms: next.map(|next| next.time_ms),
            cause,
        }))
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
