//! Lists the transaction logs and snapshots for a history search, and defines the resource limits
//! for reading them.

use crate::clients::Clients;
use crate::entry::TxnPosition;
use crate::error::Error;
use crate::snapshot::Coverage;
use crate::walk::Step;
use oxkeeper_proto::Zxid;
use oxkeeper_store::names;
use oxkeeper_store::store::integrity::Gap;
use oxkeeper_store::walk::{DataFile, Files};
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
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

/// The files of a history, with a budget for reading them.
pub struct History<'a> {
    pub(crate) source: Source,
    pub(crate) budget: Budget<'a>,
    /// The logs and snapshots.
    pub files: Files,
    /// Which transactions each snapshot contains, or why it cannot be read. Set by its first read.
    pub(crate) coverages: RefCell<BTreeMap<String, Result<Coverage, String>>>,
    pub(crate) clients: OnceCell<Clients>,
    /// The bytes that were read since [`Budget::proceed`] was last called.
    unreported_bytes: Cell<usize>,
}

impl<'a> History<'a> {
    /// Lists the files.
    ///
    /// # Errors
    /// A directory cannot be read, or there are no files of a history.
    pub fn open(source: &Source, budget: Budget<'a>) -> Result<Self, Error> {
        let files = Files::open(&source.snapshots, &source.logs, source.aside.as_deref())?;
        if files.snapshots.is_empty() && files.logs.is_empty() {
            return Err(Error::Empty(source.snapshots.clone()));
        }
        Ok(Self { source: source.clone(), ..Self::of_files(files, budget) })
    }

    /// Opens one snapshot file of any name, which has no change after `zxid`.
    pub fn of_snapshot(path: &Path, zxid: Zxid, budget: Budget<'a>) -> Self {
        let directory = path.parent().unwrap_or(path);
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let mut files = Files::empty(directory, directory);
        files.snapshots.push(DataFile { zxid, name });
        Self::of_files(files, budget)
    }

    /// Reads files that are already listed.
    pub fn of_files(files: Files, budget: Budget<'a>) -> Self {
        Self {
            source: Source::new(files.snapshot_directory.clone(), files.log_directory.clone()),
            budget,
            files,
            coverages: RefCell::default(),
            clients: OnceCell::new(),
            unreported_bytes: Cell::new(0),
        }
    }

    /// Returns the first transaction in the logs; `None` if they have none.
    ///
    /// # Errors
    /// A log cannot be read, or the budget is spent.
    pub fn first_txn(&self) -> Result<Option<TxnPosition>, Error> {
        let mut first = None;
        self.walk(self.files.base_zxid(), |step| {
            let Step::Record(at, _) = step else { return Ok(ControlFlow::Continue(())) };
            first = Some(at);
            Ok(ControlFlow::Break(()))
        })?;
        Ok(first)
    }

    /// Returns whether there is any log.
    pub fn has_logs(&self) -> bool {
        !self.files.logs.is_empty()
    }

    /// Returns the zxid range of the log file in which `zxid` would be. The first log's range
    /// begins at 0 and the last one's has no end, so every zxid is in some range.
    pub fn log_range(&self, zxid: Zxid) -> RangeInclusive<Zxid> {
        let next = self.files.logs.partition_point(|log| log.zxid <= zxid).max(1);
        let first = if next > 1 { self.files.logs[next - 1].zxid } else { Zxid::ZERO };
        first..=Zxid(self.files.logs.get(next).map_or(i64::MAX, |log| log.zxid.0 - 1))
    }

    /// Returns the labels of the histories that restores and leaders have set aside here, for
    /// [`Source::aside`].
    pub fn aside_labels(&self) -> impl Iterator<Item = String> + use<> {
        let mut labels = BTreeSet::new();
        for entry in self.files.disk.list(&self.files.log_directory).unwrap_or_default() {
            let (name, label) = names::split_aside_label(&entry.name);
            // The marker that a repair leaves for a lost log has a name of the same form, but
            // belongs to no such history.
            if names::is_standard_log_name(name) && Gap::parse(&entry.name).is_none() {
                labels.extend(label.map(str::to_owned));
            }
        }
        labels.into_iter()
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
