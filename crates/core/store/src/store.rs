//! [`Store`] owns a server's `dataDir` and `dataLogDir`. It locks, recovers and repairs them on
//! opening, and creates the transaction logs and snapshots in them.

pub mod adopt;
pub mod discard;
pub mod integrity;
mod locks;
mod mixed_logs;
mod open;
pub mod purge;
mod read_log;
mod reload;
pub mod restore;
mod truncate;
mod verdict;

pub use locks::check_no_log_writer;
pub use open::{INITIALIZE, Opened};
pub use reload::ReplaySize;

use crate::disk::{DataDirectories, Directories, DiskRef, Entry, FileRef, OpenMode};
use crate::names::{self, Compression};
use crate::recovery::LogSummary;
use crate::recovery::epochs::EpochFiles;
use crate::recovery::evidence::{Evidence, Overrides};
use crate::snapshot::{SnapshotReader, SnapshotWriter};
use crate::store::integrity::Inventory;
use crate::store::locks::DirectoryLocks;
use crate::txn_log::directory::LogDirectory;
use crate::txn_log::{DurableEnd, LogOptions, TxnLog};
use oxkeeper_proto::{RestoreMarker, Zxid};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;

/// A server's directories.
pub struct Store {
    disk: DiskRef,
    directories: Directories,
    /// The results of verifying snapshots, by file name and length: whether the snapshot is intact,
    /// or `None` if a temporary error, such as a missing permission, has prevented the check.
    verified_snapshots: BTreeMap<(String, u64), Option<bool>>,
    /// The snapshots that this process has written or started with, by name and length.
    own_snapshots: BTreeSet<(String, u64)>,
    /// The last snapshot that this process has written, or received from a leader.
    written_snapshot: Option<Zxid>,
    /// The files as they were at startup.
    evidence: Evidence,
    /// The operator's decisions at startup.
    overrides: Overrides,
    /// The marker that described the whole history at startup.
    restore_marker: Option<RestoreMarker>,
    epochs: EpochFiles,
    /// The files that the next startup needs, for the integrity check and for repairs.
    inventory: Inventory,
    durable_end: Arc<DurableEnd>,
    locks: DirectoryLocks,
}

impl Store {
    /// Returns a writer that continues the transaction log. Only one writer may exist at a time.
    pub fn txn_log(&self, options: LogOptions) -> io::Result<TxnLog> {
        let logs = self.directories.logs();
        let earlier_bytes = self
            .disk
            .list(&logs)?
            .iter()
            .filter(|entry| names::log_zxid(&entry.name).is_some())
            .map(|entry| entry.size)
            .sum();

        let log = TxnLog::new(&self.disk, &logs, options, self.last_logged(), earlier_bytes);
        Ok(log
            .with_index(self.inventory.logs.clone())
            .with_durable_end(self.durable_end())
            .with_log_directory(self.log_directory()))
    }

    /// Returns how far the log is fsynced, which can be recorded without locking the store.
    pub fn durable_end(&self) -> Arc<DurableEnd> {
        self.durable_end.clone()
    }

    /// Returns the last zxid that was recovered, or logged and synced since.
    pub fn last_logged(&self) -> Option<Zxid> {
        self.inventory.logs.last()
    }

    pub(crate) fn log_directory(&self) -> LogDirectory {
        LogDirectory::new(&self.disk, &self.directories)
    }

    /// Begins a new snapshot.
    pub fn snapshot_writer(
        &self,
        zxid: Zxid,
        compression: Compression,
    ) -> io::Result<SnapshotWriter> {
        // Refuse while startup has found a corrupt snapshot that the logs cannot replace. The tree
        // may then be wrong. A newer snapshot of it would hide the corrupt one, and the next start
        // would trust the tree.
        if let Some(corrupt) = self.evidence.corrupt_snapshot {
            return Err(io::Error::other(format!(
                "snapshot {corrupt} is corrupt, and the leader has not replaced the data yet"
            )));
        }

        self.inventory.later_snapshots().insert(zxid);
        SnapshotWriter::create(&self.disk, &self.directories.snapshots(), zxid, compression)
    }

    /// Opens the snapshot from which the tree can be loaded again, together with the log after it
    /// ([`Store::read_log`]). That is the newest one that looks complete and is not newer than the
    /// last one that this process has written or loaded. Snapshots that startup could not load are
    /// thus left out.
    pub fn newest_snapshot(&self) -> io::Result<Option<(Zxid, SnapshotReader)>> {
        let base = Some(self.inventory.base_zxid());
        self.open_snapshot(self.newest_snapshot_file(|it| names::snapshot_zxid(&it.name) <= base)?)
    }

    /// Opens the newest snapshot that this process has written or started with, for a learner.
    /// Other files that have come into the directory may belong to another history.
    pub fn newest_own_snapshot(&self) -> io::Result<Option<(Zxid, SnapshotReader)>> {
        self.open_snapshot(self.newest_own_file()?)
    }

    /// Returns the zxid of [`Store::newest_own_snapshot`].
    pub fn newest_own_zxid(&self) -> io::Result<Option<Zxid>> {
        Ok(self.newest_own_file()?.map(|(zxid, _)| zxid))
    }

    /// Returns whether the newest snapshot and the newest log have all transactions through
    /// `last_zxid`, and will get the later ones. A closed log gets none, so it does not count.
    pub fn are_newest_files_complete(&self, last_zxid: Zxid) -> bool {
        let base = self.inventory.base_zxid();
        let is_continued =
            matches!(&self.inventory.logs.needed_after(base)[..], [log] if log.is_open());
        base == last_zxid || (self.written_snapshot == Some(base) && is_continued)
    }

    /// Returns the zxid of the snapshot from which a start would recover.
    pub fn base_zxid(&self) -> Zxid {
        self.inventory.base_zxid()
    }

    /// Returns the first zxid of the oldest log that begins after `zxid`.
    pub fn first_log_after(&self, zxid: Zxid) -> Option<Zxid> {
        let logs = self.inventory.logs.opened_after(zxid);
        logs.iter().map(|log| log.first).find(|first| *first > zxid)
    }

    fn newest_own_file(&self) -> io::Result<Option<(Zxid, Entry)>> {
        self.newest_snapshot_file(|entry| {
            self.own_snapshots.contains(&(entry.name.clone(), entry.size))
        })
    }

    fn open_snapshot(
        &self,
        found: Option<(Zxid, Entry)>,
    ) -> io::Result<Option<(Zxid, SnapshotReader)>> {
        let Some((zxid, entry)) = found else { return Ok(None) };
        let path = self.directories.snapshots().join(entry.name);
        let reader = SnapshotReader::open(&self.disk, &path).map_err(|error| {
            // Callers tell an outage or a shortage of descriptors by the error number.
            if error.raw_os_error().is_some() {
                return error;
            }
            io::Error::new(error.kind(), format!("cannot read {}: {error}", path.display()))
        })?;
        Ok(Some((zxid, reader)))
    }

    /// The length of the newest snapshot's file; 0 without one.
    pub fn newest_snapshot_bytes(&self) -> io::Result<u64> {
        Ok(self.newest_snapshot_file(|_| true)?.map_or(0, |(_, entry)| entry.size))
    }

    /// Returns the newest snapshot that looks complete, of those that `is_included` accepts.
    pub(crate) fn newest_snapshot_file(
        &self,
        is_included: impl Fn(&Entry) -> bool,
    ) -> io::Result<Option<(Zxid, Entry)>> {
        let directory = self.directories.snapshots();
        let mut found: Vec<(Zxid, Entry)> = self
            .disk
            .list(&directory)?
            .into_iter()
            .filter(|entry| names::is_standard_snapshot_name(&entry.name) && is_included(entry))
            .filter_map(|entry| Some((names::snapshot_zxid(&entry.name)?, entry)))
            .collect();
        found.sort_by(|(left, one), (right, other)| (left, &one.name).cmp(&(right, &other.name)));

        for (zxid, entry) in found.into_iter().rev() {
            if crate::snapshot::looks_complete(&self.disk, &directory.join(&entry.name))? {
                return Ok(Some((zxid, entry)));
            }
        }
        Ok(None)
    }

    /// The directories, for other files that belong in them.
    pub fn data_directories(&self) -> &Arc<DataDirectories> {
        &self.inventory.directories
    }

    /// The epoch files.
    pub fn epochs(&self) -> EpochFiles {
        self.epochs.clone()
    }

    /// Returns what the start has found in the logs.
    pub fn log_summary(&self) -> &LogSummary {
        &self.evidence.logs
    }

    /// Returns the sizes of the snapshot directory and of the log directory, as the `dirs` command
    /// reports them. They include log padding and files that were set aside, but no other
    /// `oxkeeper.*` files.
    pub fn sizes(&self) -> io::Result<(u64, u64)> {
        let is_included = |name: &str| {
            !name.starts_with(names::OXKEEPER_PREFIX) || name.starts_with(names::ASIDE_PREFIX)
        };
        let size = |directory: &Path| -> io::Result<u64> {
            Ok(self
                .disk
                .list(directory)?
                .iter()
                .filter(|entry| is_included(&entry.name))
                .map(|entry| entry.size)
                .sum())
        };

        Ok((size(&self.directories.snapshots())?, size(&self.directories.logs())?))
    }

    /// Begins the staged snapshot of a leader's history, which does not count before
    /// [`Store::adopt_staged`].
    pub fn staged_snapshot_writer(&self, zxid: Zxid) -> io::Result<SnapshotWriter> {
        SnapshotWriter::create_staged(&self.disk, &self.directories.snapshots(), zxid)
    }

    /// Creates a file without a name beside the snapshots. Its space is freed when it is closed.
    pub fn spill_file(&mut self) -> io::Result<FileRef> {
        let path = self.directories.snapshots().join(names::SPILL);
        let file = self.disk.open(&path, OpenMode::Create)?;
        self.disk.remove(&path).map(|()| file)
    }

    /// Opens the staged snapshot, once it is finished.
    pub fn staged_snapshot(&self, zxid: Zxid) -> io::Result<SnapshotReader> {
        let name = names::staged_snapshot_name(zxid);
        SnapshotReader::open(&self.disk, &self.directories.snapshots().join(name))
    }

    /// Returns the log after the staged snapshot.
    pub fn staged_log(&self, options: LogOptions, zxid: Zxid) -> TxnLog {
        TxnLog::new(&self.disk, &self.directories.logs(), options, Some(zxid), 0).staged()
    }

    /// Removes the staged history, so that only the old one is left.
    pub fn drop_staged(&self) -> io::Result<()> {
        for directory in BTreeSet::from([self.directories.snapshots(), self.directories.logs()]) {
            for entry in self.disk.list(&directory)? {
                if entry.name.starts_with(names::STAGED_PREFIX) {
                    self.disk.remove(&directory.join(&entry.name))?;
                }
            }

            // If a power cut brought one of these files back, a later adoption would take it for a
            // part of its own staged history.
            self.disk.sync_directory(&directory)?;
        }
        Ok(())
    }
}
