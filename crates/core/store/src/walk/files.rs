//! The files of a data directory or backup, as a tool finds them. A server may be running there.

use super::{Cause, Gap, Logs, Step, Unreadable, Visit, walk};
use crate::adoption::FinishedView;
use crate::disk::{Directories, DiskRef, RealDisk, Stored};
use crate::format::backup_record::BackupRecord;
use crate::format::epoch_record::{EpochRecord, parse_epoch};
use crate::format::log::Record;
use crate::names;
use crate::txn_log::reader::LogFile;
use oxkeeper_proto::lineage::EpochStart;
use oxkeeper_proto::{Mark, Zxid};
use std::io;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

/// A log or snapshot.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DataFile {
    /// The zxid in its name.
    pub zxid: Zxid,
    /// Its name on the disk, which is a temporary one during an [adoption](crate::adoption).
    pub name: String,
}

/// Returns the highest zxid of a transaction in a snapshot's znodes that is not above the zxid in
/// its name; `None` if it cannot be read. The body of a snapshot is opaque to this crate.
pub type LastChange<'a> = &'a dyn Fn(&DataFile) -> Option<Zxid>;

/// The logs and snapshots that a directory had when it was listed. Each is opened only while it is
/// read, so that a tool holds few descriptors and keeps no purged file on the disk.
#[derive(Clone)]
pub struct Files {
    /// The disk on which they are.
    pub disk: DiskRef,
    /// The directory of `snapshots`.
    pub snapshot_directory: PathBuf,
    /// The directory of `logs`.
    pub log_directory: PathBuf,
    /// The snapshots, oldest first.
    pub snapshots: Vec<DataFile>,
    /// The logs, oldest first.
    pub logs: Vec<DataFile>,
    /// What `oxkeeper.epochs` or `oxkeeper.backup` says that they contain. It is empty for
    /// ZooKeeper's files and older backups.
    pub record: BackupRecord,
    /// Whether the history is that of a standalone server, which commits whatever it logs.
    pub is_standalone: bool,
    /// Whether a ZooKeeper member has run since `oxkeeper.epochs` was written.
    pub has_zookeeper_run: bool,
    /// Whether `oxkeeper.backup` exists, but is corrupt or unreadable.
    pub is_end_unknown: bool,
}

impl Files {
    /// Lists the current history of a server or backup.
    ///
    /// # Errors
    /// A directory cannot be read.
    pub fn of(directories: &Directories) -> Result<Self, Unreadable> {
        Self::open(&directories.snapshots(), &directories.logs(), None)
    }

    /// Lists the files in two directories. With `aside`, these are the files that were set aside
    /// under that label.
    ///
    /// # Errors
    /// A directory cannot be read.
    pub fn open(snapshots: &Path, logs: &Path, aside: Option<&str>) -> Result<Self, Unreadable> {
        Self::empty(snapshots, logs).list_all(aside)
    }

    /// Does the same as [`Files::of`] on another disk.
    ///
    /// # Errors
    /// A directory cannot be read.
    pub fn on(disk: &DiskRef, directories: &Directories) -> Result<Self, Unreadable> {
        let empty = Self::empty(&directories.snapshots(), &directories.logs());
        Self { disk: disk.clone(), ..empty }.list_all(None)
    }

    fn list_all(mut self, aside: Option<&str>) -> Result<Self, Unreadable> {
        // A running server or backup writes the logs first and the record last. So they are read in
        // the opposite order: otherwise the record or a snapshot could be ahead of the listed logs,
        // which looks like a loss.
        if aside.is_none() {
            self.read_record();
        }

        let snapshots = &self.snapshot_directory;
        let logs = &self.log_directory;
        let view = FinishedView::of(&self.disk, snapshots, logs)
            .map_err(|error| Unreadable(snapshots.clone(), error))?;
        self.snapshots = list(&view, snapshots, aside, names::is_standard_snapshot_name)?;
        self.logs = list(&view, logs, aside, names::is_standard_log_name)?;
        Ok(self)
    }

    /// Names two directories without any file.
    pub fn empty(snapshots: &Path, logs: &Path) -> Self {
        Self {
            disk: RealDisk::shared(),
            snapshot_directory: snapshots.to_owned(),
            log_directory: logs.to_owned(),
            snapshots: Vec::new(),
            logs: Vec::new(),
            record: BackupRecord::default(),
            is_standalone: false,
            has_zookeeper_run: false,
            is_end_unknown: false,
        }
    }

    /// Returns the path of one of the snapshots.
    pub fn snapshot_path(&self, snapshot: &DataFile) -> PathBuf {
        self.snapshot_directory.join(&snapshot.name)
    }

    /// Returns the zxid at which the history begins: that of the oldest snapshot, or the one before
    /// the oldest log if that is lower.
    pub fn base_zxid(&self) -> Zxid {
        let log_zxid = self.logs.first().map(|log| Zxid(log.zxid.0 - 1));
        let snapshot_zxid = self.snapshots.first().map(|snapshot| snapshot.zxid);
        log_zxid.into_iter().chain(snapshot_zxid).min().unwrap_or_default()
    }

    /// Returns the highest zxid in the name of a file.
    pub fn max_file_zxid(&self) -> Zxid {
        let newest = self.logs.last().into_iter().chain(self.snapshots.last());
        newest.map(|file| file.zxid).max().unwrap_or_default()
    }

    /// Returns the logs that can hold transactions after a zxid.
    pub fn logs_after(&self, zxid: Zxid) -> &[DataFile] {
        &self.logs[names::first_needed_log_index(self.logs.iter().map(|log| log.zxid), zxid)..]
    }

    /// Passes everything after a zxid to `visit`, until that breaks.
    ///
    /// # Errors
    /// A log cannot be read. One that was purged since the listing is a gap.
    pub fn walk(
        &self,
        after: Zxid,
        last_change: LastChange<'_>,
        visit: Visit<'_>,
    ) -> Result<(), Unreadable> {
        let first = self.logs.len() - self.logs_after(after).len();
        walk(&Listed { files: self, last_change }, first, after, visit)
            .map_err(|Unreadable(name, error)| Unreadable(self.log_directory.join(name), error))
    }

    /// Returns whether a gap is only a snapshot beyond the recorded end of a backup. A run that is
    /// interrupted or still copying leaves that, and the state before it is complete.
    pub fn is_unfinished_copy(&self, gap: &Gap) -> bool {
        let BackupRecord { end, committed, .. } = self.record;
        gap.before.is_none()
            && gap.cause == Cause::Missing
            && end.is_some()
            && end.max(committed) <= Some(gap.after)
    }

    /// Returns whether the files prove that a transaction was committed. A member logs a proposal
    /// before a quorum has it, and a new leader may truncate it again.
    pub fn is_committed(&self, zxid: Zxid, last_change: LastChange<'_>) -> bool {
        // Only a standalone server has epoch 0, and no transaction has counter 0.
        if self.is_standalone || zxid.epoch() == 0 || zxid.counter() == 0 {
            return true;
        }

        // A leader commits in order.
        let snapshots = self.snapshots.iter().map(|snapshot| snapshot.zxid);
        let mut proofs = snapshots.chain(self.record.committed);
        if proofs.any(|proof| proof.epoch() == zxid.epoch() && proof >= zxid) {
            return true;
        }

        // A later leader has committed the history that it continues. After a gap, its snapshot may
        // have replaced this transaction instead.
        let mut is_continued = self.max_file_zxid().epoch() > zxid.epoch();
        let walked = self.walk(zxid, last_change, &mut |step| {
            is_continued = match step {
                Step::Gap(_) => false,
                Step::Record(at, _) if at.zxid.epoch() > zxid.epoch() => true,
                _ => return ControlFlow::Continue(()),
            };
            ControlFlow::Break(())
        });
        walked.is_ok() && is_continued
    }

    fn read<T>(&self, name: &str, parse: fn(&[u8]) -> Option<T>) -> Stored<T> {
        Stored::read(&*self.disk, &self.snapshot_directory.join(name), parse)
    }

    fn read_record(&mut self) {
        // A server that runs on a copied backup leaves the backup's record behind.
        if let Stored::Valid(epochs) = self.read(names::EPOCH_RECORD, EpochRecord::parse) {
            // ZooKeeper does not update the record, and may have truncated or replaced the history.
            let is_current = !matches!(self.read(names::ACCEPTED_EPOCH, parse_epoch),
                Stored::Valid(accepted) if epochs.has_zookeeper_run(Some(accepted)));
            self.has_zookeeper_run = !is_current;
            self.is_standalone = is_current && epochs.is_new && epochs.server.is_none();
            self.record.committed = epochs.last_committed.filter(|_| is_current).map(|it| it.zxid);
            self.record.epoch_starts = epochs.epoch_starts;
            return;
        }

        match self.read(names::BACKUP_RECORD, BackupRecord::parse) {
            Stored::Valid(record) => self.record = record,
            Stored::Missing => {}
            Stored::Corrupt | Stored::Unreadable(_) => self.is_end_unknown = true,
        }
    }
}

fn list(
    view: &FinishedView,
    directory: &Path,
    aside: Option<&str>,
    is_wanted: fn(&str) -> bool,
) -> Result<Vec<DataFile>, Unreadable> {
    let mut found = Vec::new();
    for entry in view.list(directory).map_err(|error| Unreadable(directory.to_owned(), error))? {
        let (name, label) = names::split_aside_label(&entry.name);
        if let Some(zxid) = names::data_file_zxid(name)
            && is_wanted(name)
            && label == aside
        {
            let stored = view.stored_path(&directory.join(&entry.name));
            let name = stored.file_name().unwrap_or_default().to_string_lossy().into_owned();
            found.push(DataFile { zxid, name });
        }
    }
    found.sort();
    Ok(found)
}

struct Listed<'a> {
    files: &'a Files,
    last_change: LastChange<'a>,
}

impl Listed<'_> {
    /// Returns whether a snapshot proves a transaction between two zxids.
    fn has_snapshot_between(&self, last: Zxid, next: Zxid) -> bool {
        // A snapshot's name proves that the transaction with that zxid existed, unless the counter
        // is 0. ZooKeeper gives such a name to the state at the start of an epoch. Then only the
        // zxids in its znodes show how far the previous epoch got.
        self.files.snapshots.iter().any(|file| {
            last < file.zxid
                && file.zxid < next
                && (file.zxid.counter() != 0 || (self.last_change)(file) > Some(last))
        })
    }
}

impl Logs for Listed<'_> {
    fn list(&self) -> &[DataFile] {
        &self.files.logs
    }

    fn open(&self, index: usize) -> io::Result<LogFile> {
        let DataFile { zxid, name } = &self.files.logs[index];
        LogFile::open_as(&self.files.disk, &self.files.log_directory, name, *zxid)
    }

    fn may_change(&self) -> bool {
        true
    }

    fn lacks_end_of_epoch(&self, last: Zxid, next: &Record<'_>) -> bool {
        let BackupRecord { committed, epoch_starts, removed_logs, .. } = &self.files.record;
        // The list may describe another history, so it counts only if it has this very transaction.
        let is_of_these_logs = matches!(epoch_starts.start_of_epoch(next.zxid.epoch()),
            EpochStart::At(begin) if begin.mark.is_same(Mark::of(next.payload)));
        let starts = epoch_starts.list().iter().filter(|_| is_of_these_logs).map(|it| it.zxid);

        let mut known = starts.chain(*committed).chain(removed_logs.iter().copied());
        known.any(|zxid| last < zxid && zxid < next.zxid && zxid.counter() != 0)
            || self.has_snapshot_between(last, next.zxid)
    }

    fn lacks_end(&self, last: Zxid) -> Option<Cause> {
        let Files { record, snapshots, is_end_unknown, .. } = self.files;
        if *is_end_unknown {
            return Some(Cause::EndUnknown);
        }

        let newest_snapshot = snapshots.last().map_or(last, |snapshot| snapshot.zxid);
        match record.end.max(record.committed) {
            Some(reached) if reached > last.max(newest_snapshot) => Some(Cause::Truncated(reached)),
            _ => self.has_snapshot_between(last, Zxid(i64::MAX)).then_some(Cause::Missing),
        }
    }
}
