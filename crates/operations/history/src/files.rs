//! Lists the transaction logs and snapshots for a history search, and defines the resource limits
//! for reading them.

use crate::clients::Clients;
use crate::entry::TxnPosition;
use crate::error::Error;
use crate::snapshot::Coverage;
use crate::walk::Step;
use oxkeeper_proto::Zxid;
use oxkeeper_store::disk::Stored;
use oxkeeper_store::format::epoch_record::EpochRecord;
use oxkeeper_store::store::integrity::Gap;
use oxkeeper_store::{DiskRef, RealDisk, names};
use std::cell::{Cell, OnceCell};
use std::collections::BTreeSet;
use std::ops::{ControlFlow, RangeInclusive};
use std::path::{Path, PathBuf};

/// [`Budget::proceed`] is asked after this many bytes.
const BUDGET_CHECK_BYTES: usize = 1 << 20;

/// The directories from which a history is read.
#[derive(Clone, Debug)]
pub struct Source {
    /// The directory with the snapshots.
    pub snapshots: PathBuf,
    /// The directory with the logs.
    pub logs: PathBuf,
    /// Selects old files instead of the current ones. When a restore or a leader's snapshot
    /// replaces the data, the old files are *set aside*: renamed to
    /// `oxkeeper.aside.<name>.<label>`. This is that label.
    pub aside: Option<String>,
    /// Further directories with session logs, such as those of other members.
    pub notes: Vec<PathBuf>,
}

impl Source {
    /// Names the current history in two `version-2` directories.
    pub fn new(snapshots: PathBuf, logs: PathBuf) -> Self {
        Self { snapshots, logs, aside: None, notes: Vec::new() }
    }
}

/// The bounds of all work on a [`History`].
#[derive(Clone, Copy)]
pub struct Budget<'a> {
    /// The memory limit for znodes and for the entries of a page. It does not cover read buffers
    /// (up to 12 MiB) and session logs (up to 22 MiB per server).
    pub memory_bytes: usize,
    /// Called after each MiB that was read. It may sleep to throttle the search, and returns false
    /// to abort it.
    pub proceed: &'a dyn Fn() -> bool,
}

impl Budget<'_> {
    /// No bounds.
    pub const UNLIMITED: Budget<'static> = Budget { memory_bytes: usize::MAX, proceed: &|| true };
}

/// The logs and snapshots that a directory had when it was opened. Each is opened only while it is
/// read, so that a search holds few descriptors and keeps no purged file on the disk.
pub struct History<'a> {
    pub(crate) source: Source,
    pub(crate) budget: Budget<'a>,
    pub(crate) disk: DiskRef,
    /// The logs and the snapshots are both sorted by zxid, oldest first.
    pub(crate) logs: Vec<Log>,
    pub(crate) snapshots: Vec<Snapshot>,
    /// `oxkeeper.epochs`, which ZooKeeper and backups do not have.
    pub(crate) record: Option<EpochRecord>,
    pub(crate) clients: OnceCell<Clients>,
    /// The labels of the histories that were set aside in these directories.
    aside: BTreeSet<String>,
    /// The bytes that were read since [`Budget::proceed`] was last called.
    unreported_bytes: Cell<usize>,
}

/// A transaction log file, with the zxid in its name.
pub(crate) struct Log {
    pub zxid: Zxid,
    pub name: String,
}

/// A snapshot file, with the zxid in its name.
pub(crate) struct Snapshot {
    pub zxid: Zxid,
    pub name: String,
    /// Which transactions the snapshot contains, or why it cannot be read. Set by the first read.
    pub coverage: OnceCell<Result<Coverage, String>>,
}

impl<'a> History<'a> {
    /// Lists the files.
    ///
    /// # Errors
    /// A directory cannot be read, or there are no files of a history.
    pub fn open(source: &Source, budget: Budget<'a>) -> Result<Self, Error> {
        let disk = RealDisk::shared();
        let mut aside = BTreeSet::new();

        let mut list = |directory: &Path, parse: fn(&str) -> Option<Zxid>| {
            let entries = disk.list(directory);
            let entries =
                entries.map_err(|error| Error::Unreadable(directory.to_owned(), error))?;
            let mut found = Vec::new();
            for entry in entries {
                let (name, label) = split_label(&entry.name);
                // Collect the labels of the histories that were set aside. The marker that a repair
                // leaves for a lost log has a name of the same form, but belongs to no such
                // history.
                if names::is_standard_log_name(name) && Gap::parse(&entry.name).is_none() {
                    aside.extend(label.map(str::to_owned));
                }
                if let Some(zxid) = parse(name)
                    && label == source.aside.as_deref()
                {
                    found.push((zxid, entry.name));
                }
            }
            found.sort();
            Ok(found.into_iter())
        };

        // List the snapshots before the logs. In the other order, a running server could begin a
        // log and write a snapshot in between. That snapshot would contain transactions that no
        // listed log has, which looks like a gap.
        let snapshots: Vec<Snapshot> = list(&source.snapshots, |name| {
            names::snapshot_zxid(name).filter(|_| names::is_standard_snapshot_name(name))
        })?
        .map(|(zxid, name)| Snapshot { zxid, name, coverage: OnceCell::new() })
        .collect();
        let logs: Vec<Log> = list(&source.logs, |name| {
            names::log_zxid(name).filter(|_| names::is_standard_log_name(name))
        })?
        .map(|(zxid, name)| Log { zxid, name })
        .collect();
        if snapshots.is_empty() && logs.is_empty() {
            return Err(Error::Empty(source.snapshots.clone()));
        }

        let record_path = source.snapshots.join(names::EPOCH_RECORD);
        let record = match Stored::read(&*disk, &record_path, EpochRecord::parse) {
            // `oxkeeper.epochs` describes only the current history.
            Stored::Valid(record) => source.aside.is_none().then_some(record),
            // The history can be shown without it, like that of a ZooKeeper server.
            Stored::Missing | Stored::Corrupt | Stored::Unreadable(_) => None,
        };
        Ok(Self {
            source: source.clone(),
            budget,
            disk,
            logs,
            snapshots,
            record,
            clients: OnceCell::new(),
            aside,
            unreported_bytes: Cell::new(0),
        })
    }

    /// Opens one snapshot file of any name, which has no change after `zxid`.
    pub fn of_snapshot(path: &Path, zxid: Zxid, budget: Budget<'a>) -> Self {
        let directory = path.parent().unwrap_or(path);
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        Self {
            source: Source::new(directory.to_owned(), directory.to_owned()),
            budget,
            disk: RealDisk::shared(),
            logs: Vec::new(),
            snapshots: vec![Snapshot { zxid, name, coverage: OnceCell::new() }],
            record: None,
            clients: OnceCell::new(),
            aside: BTreeSet::new(),
            unreported_bytes: Cell::new(0),
        }
    }

    /// Returns the first transaction in the logs; `None` if they have none.
    ///
    /// # Errors
    /// A log cannot be read, or the budget is spent.
    pub fn first_txn(&self) -> Result<Option<TxnPosition>, Error> {
        let mut first = None;
        self.walk(self.base_zxid(), |step| {
            let Step::Record(at, _) = step else { return Ok(ControlFlow::Continue(())) };
            first = Some(at);
            Ok(ControlFlow::Break(()))
        })?;
        Ok(first)
    }

    /// Returns whether there is any log.
    pub fn has_logs(&self) -> bool {
        !self.logs.is_empty()
    }

    /// Returns the zxid range of the log file in which `zxid` would be. The first log's range
    /// begins at 0 and the last one's has no end, so every zxid is in some range.
    pub fn log_range(&self, zxid: Zxid) -> RangeInclusive<Zxid> {
        let next = self.logs.partition_point(|log| log.zxid <= zxid).max(1);
        let first = if next > 1 { self.logs[next - 1].zxid } else { Zxid::ZERO };
        first..=Zxid(self.logs.get(next).map_or(i64::MAX, |log| log.zxid.0 - 1))
    }

    /// Returns the highest zxid in the name of a file.
    pub fn max_file_zxid(&self) -> Zxid {
        let log_zxid = self.logs.last().map(|log| log.zxid);
        log_zxid.max(self.snapshots.last().map(|snapshot| snapshot.zxid)).unwrap_or_default()
    }

    /// Returns the labels of the histories that restores and leaders have set aside here, for
    /// [`Source::aside`].
    pub fn aside_labels(&self) -> impl Iterator<Item = &str> {
        self.aside.iter().map(String::as_str)
    }

    /// Returns whether the files prove that a transaction was committed. A member logs a proposal
    /// before a quorum has it, and a new leader may truncate it again.
    pub fn is_committed(&self, zxid: Zxid) -> bool {
        let recorded = self.record.as_ref().and_then(|record| record.last_committed);
        // A transaction is committed if a standalone server wrote it (only that has epoch 0), if a
        // file of a later epoch exists, if `oxkeeper.epochs` says so, or if the newest snapshot
        // covers it.
        zxid.epoch() == 0
            || zxid.epoch() < self.max_file_zxid().epoch()
            || recorded.is_some_and(|committed| zxid <= committed.zxid)
            || self.snapshots.last().is_some_and(|snapshot| zxid <= snapshot.zxid)
    }

    /// Returns the zxid at which the history in these files begins: that of the oldest snapshot, or
    /// the one before the oldest log if that is lower.
    pub(crate) fn base_zxid(&self) -> Zxid {
        let log_zxid = self.logs.first().map(|log| Zxid(log.zxid.0 - 1));
        let snapshot_zxid = self.snapshots.first().map(|snapshot| snapshot.zxid);
        log_zxid.into_iter().chain(snapshot_zxid).min().unwrap_or_default()
    }

    /// Counts bytes that were read against the budget.
    #[inline]
    pub(crate) fn charge_bytes(&self, bytes: usize) -> Result<(), Error> {
        let unreported = self.unreported_bytes.get() + bytes;
        let is_due = unreported >= BUDGET_CHECK_BYTES;
        self.unreported_bytes.set(if is_due { 0 } else { unreported });
        if is_due && !(self.budget.proceed)() { Err(Error::Stopped) } else { Ok(()) }
    }

    /// Counts the opening of a file like reading a quarter of [`BUDGET_CHECK_BYTES`], so that a
    /// search through many small files also calls [`Budget::proceed`].
    pub(crate) fn charge_file_open(&self) -> Result<(), Error> {
        self.charge_bytes(BUDGET_CHECK_BYTES / 4)
    }
}

/// Splits `oxkeeper.aside.<name>.<label>`. Other names have no label.
fn split_label(name: &str) -> (&str, Option<&str>) {
    let parts = name.strip_prefix(names::ASIDE_PREFIX).and_then(|rest| rest.rsplit_once('.'));
    parts.map_or((name, None), |(name, label)| (name, Some(label)))
}
