//! Fingerprints of the data files that this process has written or loaded, by which it detects that
//! one was removed, truncated or replaced.
//!
//! A closed file is recognised by its length and a few bytes that include a checksum. Its inode
//! would not do: some file systems renumber closed files, and an exact copy is as good as the
//! original. Only the open log must be the same inode, because appends go there.

use super::copy_back::KeptFile;
use super::repair::Gap;
use super::{Damage, Part};
use crate::disk::{DiskFile, DiskRef, FileRef, Identity, OpenMode, read_full};
use crate::log_format::END_OF_RECORD;
use crate::names;
use crate::store::Store;
use oxkeeper_base::unpoisoned;
use oxkeeper_proto::Zxid;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::SystemTime;

/// Covers a log up to the end of its first transaction header, or the seals of a snapshot.
const SAMPLE_BYTES: usize = 60;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Fingerprint {
    size: u64,
    sample: [u8; SAMPLE_BYTES],
}

impl Fingerprint {
    fn of_log(file: &dyn DiskFile) -> io::Result<Self> {
        Self::at(file, 0)
    }

    fn of_snapshot(disk: &DiskRef, path: &Path) -> io::Result<Self> {
        let file = disk.open(path, OpenMode::Read)?;
        Self::at(&*file, file.size()?.saturating_sub(SAMPLE_BYTES as u64))
    }

    fn at(file: &dyn DiskFile, offset: u64) -> io::Result<Self> {
        let mut sample = [0; SAMPLE_BYTES];
        read_full(file, &mut sample, offset)?;
        Ok(Self { size: file.size()?, sample })
    }
}

/// A log of the history. Of old logs only the name is known.
#[derive(Clone, Debug, Default)]
pub(crate) struct KnownLog {
    /// The zxid in its name.
    pub first: Zxid,
    /// Its last synced transaction.
    pub last: Option<Zxid>,
    /// The offset after that transaction.
    pub(super) end: Option<u64>,
    pub(super) identity: Option<Identity>,
    fingerprint: Option<Fingerprint>,
    writer: Option<Weak<dyn DiskFile>>,
    pub kept: Option<KeptFile>,
}

impl KnownLog {
    /// Describes a new log with its first records. It counts as open until `file` is dropped.
    pub fn created(disk: &DiskRef, path: &Path, first: Zxid, file: &FileRef) -> Self {
        Self {
            first,
            identity: disk.identity(path).ok(),
            fingerprint: Fingerprint::of_log(&**file).ok(),
            writer: Some(Arc::downgrade(file)),
            kept: KeptFile::open(disk, path),
            ..Self::default()
        }
    }

    /// Notes that the records end with `last` at offset `end`, in a file of `size` bytes.
    pub fn set_end(&mut self, last: Option<Zxid>, end: u64, size: u64) {
        (self.last, self.end) = (last, Some(end));
        self.fingerprint.iter_mut().for_each(|known| known.size = size);
    }

    pub(super) fn is_open(&self) -> bool {
        self.writer.as_ref().is_some_and(|file| file.strong_count() > 0)
    }

    /// Returns whether a snapshot at this zxid has everything that the log will ever hold.
    pub fn is_covered_by(&self, snapshot: Zxid) -> bool {
        !self.is_open() && self.last.is_some_and(|last| last <= snapshot)
    }

    pub(super) fn is_intact(&self, disk: &DiskRef, path: &Path) -> io::Result<bool> {
        if let Some(known) = self.identity.filter(|_| self.is_open())
            && disk.identity(path)?.inode != known.inode
        {
            return Ok(false);
        }
        self.is_complete(disk, path)
    }

    /// Returns whether a file, which may be a copy, reaches the last synced record.
    pub(super) fn is_complete(&self, disk: &DiskRef, path: &Path) -> io::Result<bool> {
        let file = disk.open(path, OpenMode::Read)?;
        // Padding gives an outdated copy the right length, but it has zeros here.
        let mut last_byte = [0];
        read_full(&*file, &mut last_byte, self.end.map_or(0, |end| end - 1))?;
        let found = Fingerprint::of_log(&*file)?;
        let matches = |known: Fingerprint| known.sample == found.sample && known.size <= found.size;
        Ok(self.fingerprint.is_none_or(matches)
            && (self.end.is_none() || last_byte == [END_OF_RECORD]))
    }
}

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

/// Everything but the logs, which are in the [`LogIndex`](crate::log_index::LogIndex).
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
        let first_needed = crate::recovery::needed_from(logs.iter().copied(), base);
        for (at, first) in logs.iter().copied().enumerate() {
            let last = self.last.filter(|_| at + 1 == logs.len());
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
