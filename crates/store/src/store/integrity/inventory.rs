//! Fingerprints of the data files that this process has written or loaded, by which it detects that
//! one was removed, truncated or replaced.
//!
//! A closed file is recognised by its length and a few bytes that include a checksum. Its inode
//! would not do: some file systems renumber closed files, and an exact copy is as good as the
//! original. Only the open log must be the same inode, because appends go there.

use super::repair::Gap;
use super::{Damage, Part};
use crate::disk::kept_file::{Fingerprint, KeptFile};
use crate::disk::{DiskRef, Identity, OpenMode};
use crate::names;
use crate::store::Store;
use crate::txn_log::known::KnownLog;
use oxkeeper_base::unpoisoned;
use oxkeeper_proto::Zxid;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard};
use std::time::SystemTime;

/// The snapshot that a start would load.
#[derive(Clone, Debug)]
pub(super) struct Base {
    pub zxid: Zxid,
    pub path: PathBuf,
    fingerprint: Option<Fingerprint>,
    pub identity: Option<Identity>,
    pub kept: Option<KeptFile>,
    /// A file that was created after this is somebody else's, unless we know of it.
    pub noted_at: SystemTime,
}

impl Base {
    pub fn is_intact(&self, disk: &DiskRef) -> io::Result<bool> {
        let found = Fingerprint::of_snapshot(disk, &self.path)?;
        Ok(self.fingerprint.is_none_or(|known| known == found))
    }
}

/// The identities of a `version-2` directory, its ancestors and its lock file.
pub(super) struct Place {
    pub directory: Identity,
    /// In the order of [`ancestors`].
    pub ancestors: Vec<Option<Identity>>,
    pub lock: Option<Identity>,
    pub noted_at: SystemTime,
}

impl Place {
    pub fn of(disk: &DiskRef, path: &Path) -> io::Result<Self> {
        Ok(Self {
            directory: disk.identity(path)?,
            ancestors: ancestors(path).map(|ancestor| disk.identity(ancestor).ok()).collect(),
            lock: disk.identity(&path.join(names::LOCK)).ok(),
            noted_at: SystemTime::now(),
        })
    }
}

/// Like [`Path::ancestors`], but a relative path ends with the working directory.
pub(super) fn ancestors(path: &Path) -> impl Iterator<Item = &Path> {
    path.ancestors().map(|it| if it.as_os_str().is_empty() { Path::new(".") } else { it })
}

/// Everything but the logs, which are in the [`LogIndex`](crate::txn_log::index::LogIndex).
#[derive(Default)]
pub(crate) struct Inventory {
    pub(super) base: Option<Base>,
    /// Changes with the base, and so whenever the history is truncated or replaced.
    pub(super) generation: u64,
    pub(super) places: BTreeMap<PathBuf, Place>,
    /// The files that the last verification has rejected.
    pub(super) corrupt: Vec<Damage>,
    pub(super) gap: Option<Gap>,
    /// The snapshots after the base that we have begun, or that the start could not load.
    later_snapshots: Mutex<BTreeSet<Zxid>>,
}

impl Inventory {
    pub(super) fn base_zxid(&self) -> Zxid {
        self.base.as_ref().map_or(Zxid::ZERO, |base| base.zxid)
    }

    pub fn later_snapshots(&self) -> MutexGuard<'_, BTreeSet<Zxid>> {
        unpoisoned(self.later_snapshots.lock())
    }

    /// Returns a log after this zxid that was lost, and that only a snapshot makes up for.
    pub fn gap_after(&self, zxid: Zxid) -> Option<Zxid> {
        self.gap.filter(|gap| zxid < gap.covered_by).map(|gap| gap.log)
    }
}

impl Store {
    /// Takes the current files for ours: at startup, and after the history was replaced. `base` is
    /// the name of the loaded snapshot.
    pub(crate) fn take_inventory(&mut self, base: Option<&str>) -> io::Result<()> {
        let generation = self.inventory.generation;
        self.inventory = Inventory { generation, ..Inventory::default() };
        let mut found = Vec::new();
        for parent in BTreeSet::from([&self.directories.data, &self.directories.log]) {
            let path = parent.join(names::VERSION_DIRECTORY);
            found.extend(self.disk.list(&path)?.into_iter().map(|entry| entry.name));
            let place = Place::of(&self.disk, &path)?;
            self.inventory.places.insert(path, place);
        }
        let found = || found.iter().map(String::as_str);
        self.inventory.later_snapshots().extend(found().filter_map(names::snapshot_zxid));
        base.into_iter().for_each(|name| self.note_base(name));
        let base = self.inventory.base_zxid();
        // A gap after the base belongs to a history that was replaced by a shorter one.
        self.inventory.gap =
            found().filter_map(Gap::parse).filter(|it| it.covered_by <= base).max();

        let logs = found().filter(|name| names::is_plain_log(name)).filter_map(names::log_zxid);
        let logs: BTreeSet<Zxid> = logs.collect();
        let first_needed = names::needed_from(logs.iter().copied(), base);
        for (at, first) in logs.iter().copied().enumerate() {
            let last = self.last_logged().filter(|_| at + 1 == logs.len());
            let mut log = KnownLog { first, last, ..KnownLog::default() };
            if at >= first_needed {
                let file = self.disk.open(&self.log_path(first), OpenMode::Read)?;
                log.fingerprint = Some(Fingerprint::of_log(&*file)?);
                log.identity = self.disk.identity(&self.log_path(first)).ok();
                log.kept = Some(KeptFile(file));
            }
            self.index.begin_log(log);
        }
        Ok(())
    }

    /// Notes that a start would load this snapshot, which was just verified.
    pub(crate) fn note_base(&mut self, name: &str) {
        let Some(zxid) = names::snapshot_zxid(name) else { return };
        let path = self.directories.snapshots().join(name);
        let fingerprint = Fingerprint::of_snapshot(&self.disk, &path).ok();
        let (identity, kept) = (self.disk.identity(&path).ok(), KeptFile::open(&self.disk, &path));
        self.index.close_unneeded(zxid);
        // The clock of a file server may be ahead of ours.
        let created = identity.and_then(|identity| identity.created);
        let noted_at = created.into_iter().fold(SystemTime::now(), SystemTime::max);
        let inventory = &mut self.inventory;
        inventory.base = Some(Base { zxid, path, fingerprint, identity, kept, noted_at });
        inventory.generation += 1;
        inventory.later_snapshots().retain(|later| *later > zxid);
        inventory.corrupt.retain(|damage| !matches!(damage.part, Part::Snapshot(_)));
    }
}
