//! The list of the files that a start needs: a snapshot, the logs after it, and the state files.
//!
//! A closed file is recognised by its length and a few bytes that include a checksum. Its inode
//! number is not used, because some file systems renumber closed files, and an exact copy is as
//! good as the original. Only the open log must keep its inode, because appends go there.
//!
//! The *base* is the snapshot that startup would load: the last one that this process has written
//! or loaded.

use super::gap::Gap;
use super::{Corruption, Part};
use crate::disk::kept_file::{Fingerprint, KeptFile};
use crate::disk::state_files::Content;
use crate::disk::{DataDirectories, Disk as _, DiskRef, OpenMode};
use crate::names;
use crate::snapshot::publication;
use crate::store::Store;
use crate::txn_log::index::LogIndex;
use crate::txn_log::known::KnownLog;
use oxkeeper_base::unpoisoned;
use oxkeeper_proto::Zxid;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::SystemTime;

/// The snapshot that a start would load.
#[derive(Clone, Debug)]
pub(super) struct BaseSnapshot {
    pub zxid: Zxid,
    pub path: PathBuf,
    fingerprint: Option<Fingerprint>,
    pub kept_file: Option<KeptFile>,
}

impl BaseSnapshot {
    pub(super) fn is_intact(&self, disk: &DiskRef) -> io::Result<bool> {
        // A second snapshot at this zxid may be taking the name right now. The file is then at its
        // old path, or else the new one has arrived by the third attempt.
        let found = Fingerprint::of_snapshot(disk, &self.path)
            .or_else(|_| Fingerprint::of_snapshot(disk, &publication::old_path(&self.path)))
            .or_else(|_| Fingerprint::of_snapshot(disk, &self.path))?;
        Ok(self.fingerprint.is_none_or(|known| known == found))
    }
}

/// Owns the directories, and lists what this process has written or loaded in them.
pub(crate) struct Inventory {
    pub directories: Arc<DataDirectories>,
    /// Shared with the log writer, which keeps it up to date.
    pub logs: LogIndex,
    pub(super) base: Option<BaseSnapshot>,
    /// Incremented whenever the base is set, which includes each truncation or replacement of the
    /// history. Verification uses it to detect that the needed files changed while it read them.
    pub(super) generation: u64,
    /// The birth time of each snapshot that was found or written, where the file system has one.
    pub snapshots: BTreeMap<PathBuf, Option<SystemTime>>,
    /// The files that the last verification has rejected.
    pub(super) corrupt: Vec<Corruption>,
    /// What the last [`Store::check`] has found. The next check reuses it for files that it cannot
    /// read.
    pub(super) last_found: Mutex<Vec<Corruption>>,
    /// The latest lost log that a repair has replaced with a snapshot.
    pub(super) gap: Option<Gap>,
    /// The zxids of snapshots after the base that are not foreign: those that this process has
    /// begun to write, and those that existed at startup but could not be loaded.
    later_snapshots: Mutex<BTreeSet<Zxid>>,
}

impl Inventory {
    pub(crate) fn new(directories: Arc<DataDirectories>) -> Self {
        Self {
            directories,
            logs: LogIndex::default(),
            base: None,
            generation: 0,
            snapshots: BTreeMap::new(),
            corrupt: Vec::new(),
            last_found: Mutex::default(),
            gap: None,
            later_snapshots: Mutex::default(),
        }
    }

    /// Returns each file that a start needs, and whether it is intact. Every check and repair works
    /// from this list.
    pub(super) fn needed_files(&self) -> Vec<(Part, PathBuf, io::Result<bool>)> {
        let Self { directories, logs, base, .. } = self;
        let disk: DiskRef = directories.clone();
        let mut files = Vec::new();

        for path in directories.deleted() {
            files.push((Part::Directory, path.clone(), Err(io::ErrorKind::NotFound.into())));
        }
        for log in logs.needed_after(self.base_zxid()) {
            let path = directories.paths.logs().join(names::log_name(log.first));
            files.push((Part::Log(log.first), path.clone(), log.is_intact(&disk, &path)));
        }
        if let Some(base) = base {
            files.push((Part::Snapshot(base.zxid), base.path.clone(), base.is_intact(&disk)));
        }

        for (file, content) in directories.compare_state_files() {
            let is_intact = content.map(|content| content == Content::Usable);
            files.push((Part::State(file), file.path(&directories.paths), is_intact));
        }
        files
    }

    pub(super) fn record_snapshot(&mut self, path: PathBuf) {
        let created = self.directories.identity(&path).ok().and_then(|file| file.created);
        self.snapshots.insert(path, created);
    }

    pub(crate) fn base_zxid(&self) -> Zxid {
        self.base.as_ref().map_or(Zxid::ZERO, |base| base.zxid)
    }

    pub(crate) fn later_snapshots(&self) -> MutexGuard<'_, BTreeSet<Zxid>> {
        unpoisoned(self.later_snapshots.lock())
    }

    /// Returns the first zxid of a lost log that a replay from `zxid` would need. `None` if no log
    /// was lost, or if the snapshot that has replaced it is not newer than `zxid`.
    pub(crate) fn gap_after(&self, zxid: Zxid) -> Option<Zxid> {
        self.gap.filter(|gap| zxid < gap.covered_by).map(|gap| gap.log)
    }
}

impl Store {
    /// Lists the current files as this server's own: at startup, and after the history was
    /// replaced. `base` is the name of the loaded snapshot.
    pub(crate) fn take_inventory(&mut self, base: Option<&str>) -> io::Result<()> {
        let generation = self.inventory.generation;
        self.inventory = Inventory {
            generation,
            logs: self.inventory.logs.clone(),
            ..Inventory::new(self.inventory.directories.clone())
        };

        let mut file_names = Vec::new();
        for parent in BTreeSet::from([&self.directories.data, &self.directories.log]) {
            let path = parent.join(names::VERSION_DIRECTORY);
            file_names.extend(self.disk.list(&path)?.into_iter().map(|entry| entry.name));
        }
        let found = || file_names.iter().map(String::as_str);

        self.inventory.later_snapshots().extend(found().filter_map(names::snapshot_zxid));
        for name in found().filter(|name| names::is_standard_snapshot_name(name)) {
            self.inventory.record_snapshot(self.directories.snapshots().join(name));
        }
        if let Some(name) = base {
            self.set_base_snapshot(name);
        }

        // Ignore gap markers whose covering snapshot is newer than the base. They belong to a
        // history that was since replaced by a shorter one.
        let base = self.inventory.base_zxid();
        self.inventory.gap =
            found().filter_map(Gap::parse).filter(|it| it.covered_by <= base).max();

        let logs =
            found().filter(|name| names::is_standard_log_name(name)).filter_map(names::log_zxid);
        self.register_logs(&logs.collect(), base)
    }

    /// Adds existing logs to the index. Those that a start from `base` needs are kept open, so that
    /// they can be copied back.
    fn register_logs(&self, logs: &BTreeSet<Zxid>, base: Zxid) -> io::Result<()> {
        let first_needed = names::first_needed_log_index(logs.iter().copied(), base);
        for (at, first) in logs.iter().copied().enumerate() {
            let is_newest = at + 1 == logs.len();
            let last = if is_newest { self.last_logged() } else { None };
            let mut log = KnownLog { first, last, ..KnownLog::default() };
            if at >= first_needed {
                let file = self.disk.open(&self.log_path(first), OpenMode::Read)?;
                log.fingerprint = Some(Fingerprint::of_log(&*file)?);
                log.kept_file = Some(KeptFile(file));
            }
            self.inventory.logs.begin_log(log);
        }
        Ok(())
    }

    /// Notes that a start would load this snapshot, which was just verified.
    pub(crate) fn set_base_snapshot(&mut self, name: &str) {
        let Some(zxid) = names::snapshot_zxid(name) else { return };
        let path = self.directories.snapshots().join(name);
        let fingerprint = Fingerprint::of_snapshot(&self.disk, &path).ok();
        let kept_file = KeptFile::open(&self.disk, &path);
        self.inventory.logs.close_unneeded(zxid);

        let inventory = &mut self.inventory;
        inventory.record_snapshot(path.clone());
        inventory.base = Some(BaseSnapshot { zxid, path, fingerprint, kept_file });
        inventory.generation += 1;
        inventory.later_snapshots().retain(|later| *later > zxid);
        inventory.corrupt.retain(|corruption| !matches!(corruption.part, Part::Snapshot(_)));
    }
}
