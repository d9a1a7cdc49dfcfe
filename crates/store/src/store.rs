//! [`Store`] owns a server's `dataDir` and `dataLogDir`. It locks, recovers and repairs them on
//! opening, and creates the transaction logs and snapshots in them.

pub mod adopt;
pub mod integrity;
mod locks;
pub mod purge;
mod reload;
mod truncate;

pub use locks::check_no_log_writer;
pub use reload::ReplaySize;

use crate::disk::{DataDirectories, Directories, DiskRef, Entry, OpenMode};
use crate::format::log::visit_records;
use crate::names::{self, Compression};
use crate::recovery::background_copy::BackgroundCopy;
use crate::recovery::epochs::EpochFiles;
use crate::recovery::log_tail::repair;
use crate::recovery::standing::StartupFindings;
use crate::recovery::{
    self, DataLocation, History, Loaded, LogHandoff, LogSummary, OpenError, OpenOptions, Recovered,
    Replay,
};
use crate::snapshot::{SnapshotEnd, SnapshotReader, SnapshotWriter};
use crate::store::adopt::finish_adopting;
use crate::store::integrity::Inventory;
use crate::store::locks::DirectoryLocks;
use crate::txn_log::directory::{LogDirectory, Mismatch};
use crate::txn_log::index::IndexEntry;
use crate::txn_log::reader::LogFile;
use crate::txn_log::{DurableEnd, LogOptions, TxnLog};
use oxkeeper_proto::lineage::{Mark, Milestone};
use oxkeeper_proto::txn::DIGEST_VERSION;
use oxkeeper_proto::zxid::Zxid;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// The file beside `version-2` by which an operator confirms that an empty or new database is meant
/// to be used.
pub const INITIALIZE: &str = "initialize";

/// An opened directory.
pub struct Opened<T> {
    /// The directory, which is locked until this is dropped.
    pub store: Store,
    /// The snapshot to load; without one the tree is empty.
    pub snapshot: Option<Loaded<T>>,
    /// The transactions to apply after it.
    pub log: Replay,
    /// The last zxid of the history: 0 for an empty database, -1 for one that may be lost
    /// (`db.autocreate` off, no `initialize` file, nothing there).
    pub last_zxid: Zxid,
    /// Whether a first snapshot must be written before anything else, because the database is empty
    /// or its logs were trusted without a snapshot. Neither server starts without one.
    pub needs_snapshot: bool,
    /// Whether the log has another digest at the snapshot's zxid than the snapshot, or the
    /// snapshot's digest is of an earlier zxid. Then the snapshot may belong to another history, or
    /// a start has changed the tree without a transaction.
    pub is_snapshot_suspect: bool,
    /// Remarks for the log.
    pub notes: Vec<String>,
}

/// The first zxid of a log, and the name of its file.
type NamedLog = (Zxid, String);

/// A server's directories.
pub struct Store {
    disk: DiskRef,
    directories: Directories,
    /// The snapshots that were verified, by name and length, and whether they are whole. That is
    /// unknown after a permission error.
    read_back: BTreeMap<(String, u64), Option<bool>>,
    /// The snapshots that this process has written or started with, by name and length.
    own: BTreeSet<(String, u64)>,
    found: StartupFindings,
    logged: LogSummary,
    epochs: EpochFiles,
    inventory: Inventory,
    durable_end: Arc<DurableEnd>,
    locks: DirectoryLocks,
}

impl Store {
    /// Opens the directories: locks them, fsyncs and reads the files, and repairs the end of the
    /// log.
    ///
    /// `load` reads the body of a snapshot up to its terminator. It is called again with an older
    /// one if a snapshot is corrupt, and its error becomes one of [`Opened::notes`].
    pub fn open<T, E: fmt::Display>(
        disk: &DiskRef,
        directories: &Directories,
        options: &OpenOptions,
        load: impl FnMut(&mut SnapshotReader) -> Result<T, E>,
    ) -> Result<Opened<T>, OpenError> {
        Self::open_excluding(disk, directories, options, &[], &LogHandoff::default(), load)
    }

    /// Does the same as [`Store::open`] without these snapshots, which belong to another history.
    /// The log must prove the state without them, as without corrupt ones. After a reload,
    /// `handoff` is the previous process's [`Store::log_handoff`].
    pub fn open_excluding<T, E: fmt::Display>(
        disk: &DiskRef,
        directories: &Directories,
        options: &OpenOptions,
        foreign: &[String],
        handoff: &LogHandoff,
        mut load: impl FnMut(&mut SnapshotReader) -> Result<T, E>,
    ) -> Result<Opened<T>, OpenError> {
        Self::open_all(disk, directories, options, foreign, handoff, |mut reader| {
            let state = load(&mut reader).map_err(|error| error.to_string())?;
            Ok::<_, String>((state, reader.finish().map_err(|error| error.to_string())?))
        })
    }

    /// Does the same as [`Store::open`] for a `load` that reads to the end of the file (see
    /// [`recovery::read_opaque_body`]).
    pub fn open_with_reader<T, E: fmt::Display>(
        disk: &DiskRef,
        directories: &Directories,
        options: &OpenOptions,
        load: impl FnMut(SnapshotReader) -> Result<(T, SnapshotEnd), E>,
    ) -> Result<Opened<T>, OpenError> {
        Self::open_all(disk, directories, options, &[], &LogHandoff::default(), load)
    }

    fn open_all<T, E: fmt::Display>(
        disk: &DiskRef,
        directories: &Directories,
        options: &OpenOptions,
        foreign: &[String],
        handoff: &LogHandoff,
        load: impl FnMut(SnapshotReader) -> Result<(T, SnapshotEnd), E>,
    ) -> Result<Opened<T>, OpenError> {
        let (snapshots, logs) = (directories.snapshots(), directories.logs());
        make_directories(disk, directories, options)?;
        check_misplaced_files(disk, directories)?;
        let is_simulated = !disk.is_real();
        let held = DataDirectories::hold(disk, directories);
        let held = Arc::new(held.map_err(|error| OpenError::Io(snapshots.clone(), error))?);
        let disk = &(held.clone() as DiskRef);
        let locks = DirectoryLocks::acquire(disk, directories)?;
        held.remember_state_files(false);
        // Staged files have temporary names. If they were removed first, a crash in the middle of
        // an adoption would lose the new history after part of the old one was set aside.
        finish_adopting(disk, directories)
            .map_err(|error| OpenError::Io(snapshots.clone(), error))?;
        for directory in [&snapshots, &logs] {
            remove_temporaries(disk, directory)
                .map_err(|error| OpenError::Io(directory.clone(), error))?;
        }
        // `EpochFiles::load` removes this file, once the records have made its effect durable.
        let initialize = directories.log.join(INITIALIZE);
        let is_initialized =
            disk.exists(&initialize).map_err(|error| OpenError::Io(initialize.clone(), error))?;
        let log_directory = LogDirectory::new(disk, directories);
        let mismatch = log_directory.check().map_err(|error| OpenError::Io(logs.clone(), error))?;
        let missing_log = match &mismatch {
            // A member must not continue either: with the old logs it would win the election, and
            // undo the restore on the others.
            Some(old @ Mismatch::Old { .. }) if !is_initialized => {
                return Err(old.to_startup_error().into());
            }
            Some(Mismatch::Missing { log, .. }) => Some(*log),
            _ => None,
        };
        let location = DataLocation { disk, snapshots: &snapshots, logs: &logs, is_simulated };
        let is_reload = *handoff != LogHandoff::default();
        let background_copy = if is_reload { None } else { BackgroundCopy::begin(disk, &logs) };
        let mut recovered = recovery::recover_in(&location, options, foreign, handoff, load)?;
        let durable_end = DurableEnd::new(disk, &logs);
        let repaired = repair(disk, &logs, &mut recovered, background_copy, handoff);
        if let Some(prefix) = repaired.map_err(|error| OpenError::Io(logs.clone(), error))? {
            durable_end.advance(prefix);
        }
        recovered.history.notes.extend(locks.warnings());
        for Entry { name, .. } in disk.list(&snapshots).unwrap_or_default() {
            let rescued = name.strip_prefix(names::RESCUE_PREFIX).and_then(names::snapshot_zxid);
            if rescued > Some(recovered.history.last) {
                recovered.history.notes.push(format!(
                    "The rescue snapshot {name} is newer than the recovered data, and is not \
                     loaded. Restore it if no other server has its data"
                ));
            }
        }
        if is_initialized {
            recovered.history.notes.push(
                "Initialize file found, an empty database will not block voting participation"
                    .to_owned(),
            );
        }
        let is_lost = recovered.is_empty && !is_initialized && !options.autocreate_database;
        let log = recovered.replay();
        let Recovered {
            snapshot,
            history:
                History {
                    last,
                    notes,
                    digest_at_base,
                    epoch_starts,
                    last_mark,
                    index_entries,
                    unfinished,
                    corrupt_snapshot,
                    epochs,
                    ..
                },
            is_empty,
            ..
        } = recovered;
        let last_zxid = if is_lost { Zxid(-1) } else { last };
        let base = snapshot.as_ref().map_or(Zxid::ZERO, |snapshot| snapshot.zxid);
        let mut store = Self {
            disk: disk.clone(),
            directories: directories.clone(),
            read_back: BTreeMap::new(),
            own: BTreeSet::new(),
            found: StartupFindings {
                last: last_zxid,
                is_empty,
                is_initialized,
                unfinished,
                corrupt_snapshot,
                missing_log,
                ..StartupFindings::default()
            },
            logged: LogSummary {
                snapshot_zxid: base,
                epoch_starts,
                last: Milestone { zxid: last, mark: last_mark },
                mismatch,
                epochs,
                logs: Vec::new(),
            },
            epochs: EpochFiles::new(disk, &snapshots, is_initialized.then_some(initialize))
                .with_log_directory(log_directory),
            inventory: Inventory::new(held),
            durable_end,
            locks,
        };
        store.inventory.logs.reset(last);
        for (_, end) in store.logged.epochs.iter().filter(|(_, end)| *end < last) {
            store.inventory.logs.add_epoch_end(*end);
        }
        index_entries.into_iter().for_each(|location| store.inventory.logs.add_entry(location));
        store
            .take_inventory(snapshot.as_ref().map(|snapshot| &*snapshot.name))
            .map_err(|error| OpenError::Io(logs.clone(), error))?;
        store.logged.logs =
            store.inventory.logs.needed_after(Zxid::ZERO).iter().map(|log| log.first).collect();
        if let Some(snapshot) = &snapshot
            && let Ok(file) = disk.open(&snapshots.join(&snapshot.name), OpenMode::Read)
        {
            let size = file.size().map_err(|error| OpenError::Io(snapshots.clone(), error))?;
            store.read_back.insert((snapshot.name.clone(), size), Some(true));
            store.own.insert((snapshot.name.clone(), size));
        }
        if store.logged.last.mark == Mark::UNKNOWN {
            store.logged.last.mark = store.mark_at(base);
        }
        let is_snapshot_suspect =
            snapshot.as_ref().is_some_and(|snapshot| is_snapshot_suspect(snapshot, digest_at_base));
        Ok(Opened {
            is_snapshot_suspect,
            needs_snapshot: snapshot.is_none() && !is_lost,
            last_zxid,
            log,
            store,
            snapshot,
            notes,
        })
    }

    /// Returns the log, to be continued. Only one may be open.
    pub fn txn_log(&self, options: LogOptions) -> io::Result<TxnLog> {
        let logs = self.directories.logs();
        let earlier = self
            .disk
            .list(&logs)?
            .iter()
            .filter(|entry| names::log_zxid(&entry.name).is_some())
            .map(|entry| entry.size)
            .sum();
        let log = TxnLog::new(&self.disk, &logs, options, self.last_logged(), earlier);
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
        // A newer snapshot would hide the corrupt one, and the next start would trust this tree.
        if let Some(corrupt) = self.found.corrupt_snapshot {
            return Err(io::Error::other(format!(
                "snapshot {corrupt} is corrupt, and the leader has not replaced the data yet"
            )));
        }

        self.inventory.later_snapshots().insert(zxid);
        SnapshotWriter::create(&self.disk, &self.directories.snapshots(), zxid, compression)
    }

    /// Opens the newest snapshot that looks complete, except those that the start could not load.
    /// Its body and the log behind it ([`Store::read_log`]) make a state.
    pub fn newest_snapshot(&self) -> io::Result<Option<(Zxid, SnapshotReader)>> {
        let base = Some(self.inventory.base_zxid());
        self.open_snapshot(self.newest_snapshot_file(|it| names::snapshot_zxid(&it.name) <= base)?)
    }

    /// Opens the newest snapshot that this process has written or started with, for a learner.
    /// Other files that have come into the directory may belong to another history.
    pub fn newest_own_snapshot(&self) -> io::Result<Option<(Zxid, SnapshotReader)>> {
        self.open_snapshot(self.newest_own_file()?)
    }

    /// The zxid of that snapshot.
    pub fn newest_own_zxid(&self) -> io::Result<Option<Zxid>> {
        Ok(self.newest_own_file()?.map(|(zxid, _)| zxid))
    }

    fn newest_own_file(&self) -> io::Result<Option<(Zxid, Entry)>> {
        self.newest_snapshot_file(|entry| self.own.contains(&(entry.name.clone(), entry.size)))
    }

    fn open_snapshot(
        &self,
        found: Option<(Zxid, Entry)>,
    ) -> io::Result<Option<(Zxid, SnapshotReader)>> {
        let Some((zxid, entry)) = found else { return Ok(None) };
        Ok(Some((
            zxid,
            SnapshotReader::open(&self.disk, &self.directories.snapshots().join(entry.name))?,
        )))
    }

    /// The length of the newest snapshot's file; 0 without one.
    pub fn newest_snapshot_bytes(&self) -> io::Result<u64> {
        Ok(self.newest_snapshot_file(|_| true)?.map_or(0, |(_, entry)| entry.size))
    }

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

    /// Lists the logs, and finds the first one behind `base` that is known and no longer there.
    fn logs_and_lost(&self, base: Zxid) -> io::Result<(Vec<NamedLog>, Option<Zxid>)> {
        // The index is asked first. The writer of the log runs meanwhile, and creates a file before
        // it tells the index. In the other order, a log that begins between the two steps would be
        // known and not listed, and so pass for lost.
        let known = self.inventory.logs.needed_after(base);
        let logs = self.logs()?;
        let lost =
            known.iter().map(|log| log.first).find(|log| logs.iter().all(|(zxid, _)| zxid != log));
        Ok((logs, lost.or(self.inventory.gap_after(base))))
    }

    /// Returns the transactions behind a zxid, those that are not fsynced included. They are
    /// checked here and read again later, also if a purge removes the files meanwhile.
    pub fn read_log(&self, after: Zxid) -> Result<Replay, OpenError> {
        let files = self.open_logs(after)?;
        let history = recovery::validate_logs(after, &files)?;
        Ok(Replay::new(after, files, &history))
    }

    /// Opens the logs with the transactions behind a zxid.
    fn open_logs(&self, after: Zxid) -> Result<Vec<LogFile>, OpenError> {
        let directory = self.directories.logs();
        let io_error = |error| OpenError::Io(directory.clone(), error);
        let (logs, lost) = self.logs_and_lost(after).map_err(io_error)?;
        if let Some(lost) = lost {
            let path = directory.join(names::log_name(lost));
            return Err(OpenError::Io(path, io::ErrorKind::NotFound.into()));
        }
        let needed =
            &logs[names::first_needed_log_index(logs.iter().map(|(zxid, _)| *zxid), after)..];
        let open = |(first, name): &(Zxid, String)| {
            Ok(LogFile::open(&self.disk, &directory, name)?
                .from(self.inventory.logs.offset(*first, after)))
        };
        needed.iter().map(open).collect::<io::Result<_>>().map_err(io_error)
    }

    /// Finds the last logged zxid that is not above `peer`, and returns it with the transactions
    /// after it. `None` if the logs do not reach back so far without a hole.
    ///
    /// A hole can be hidden. The tree may be ahead of the log when others have made the quorum, and
    /// a power cut can then leave a snapshot with transactions that the log never got. So the log
    /// must also have the zxid of each snapshot on the way.
    ///
    /// The transactions may include some that are not fsynced or not committed. The caller knows
    /// how far to go.
    pub fn read_from(&self, peer: Zxid) -> Result<Option<(Zxid, Replay)>, OpenError> {
        let directory = self.directories.logs();
        let io_error = |error| OpenError::Io(directory.clone(), error);
        let logs = self.logs().map_err(io_error)?;
        let Some(at) = logs.iter().rposition(|(first, _)| *first <= peer) else {
            // A received snapshot may be all there is of the history up to its zxid.
            let has_snapshot =
                self.disk.list(&self.directories.snapshots()).map_err(io_error)?.iter().any(
                    |entry| {
                        names::is_standard_snapshot_name(&entry.name)
                            && names::snapshot_zxid(&entry.name) == Some(peer)
                    },
                );
            return if has_snapshot { self.without_hole(peer) } else { Ok(None) };
        };
        let mut found = None;
        let file = LogFile::open(&self.disk, &directory, &logs[at].1)
            .map_err(io_error)?
            .from(self.inventory.logs.offset(logs[at].0, peer));
        let scanned = visit_records(&mut file.bytes(), |record| {
            if record.zxid <= peer {
                found = Some(record.zxid);
            }
            record.zxid < peer
        });
        scanned.map_err(io_error)?;
        match found {
            Some(zxid) => self.without_hole(zxid),
            None => Ok(None),
        }
    }

    /// Returns the log behind a zxid if it has the last transaction of every snapshot on the way,
    /// except Java's with counter 0, which have none.
    fn without_hole(&self, after: Zxid) -> Result<Option<(Zxid, Replay)>, OpenError> {
        let replay = self.read_log(after)?;
        let directory = self.directories.snapshots();
        let entries =
            self.disk.list(&directory).map_err(|error| OpenError::Io(directory.clone(), error))?;
        let is_missing = |zxid: Zxid| {
            zxid > after && zxid < replay.last() && zxid.counter() != 0 && !replay.contains(zxid)
        };
        let mut snapshots =
            entries.iter().filter(|entry| names::is_standard_snapshot_name(&entry.name));
        let has_hole =
            snapshots.any(|entry| names::snapshot_zxid(&entry.name).is_some_and(is_missing));
        Ok((!has_hole).then_some((after, replay)))
    }

    /// The directories, for other files that belong in them.
    pub fn data_directories(&self) -> &Arc<DataDirectories> {
        &self.inventory.directories
    }

    /// The epoch files.
    pub fn epochs(&self) -> EpochFiles {
        self.epochs.clone()
    }

    /// Returns what the start has found, for [`EpochFiles::load`].
    pub fn startup_findings(&self) -> StartupFindings {
        self.found
    }

    /// Returns what the start has found in the logs.
    pub fn log_summary(&self) -> &LogSummary {
        &self.logged
    }

    /// Returns whether the logs reach back to a zxid. Otherwise a received snapshot may be all
    /// there is up to it.
    pub fn is_logged(&self, zxid: Zxid) -> io::Result<bool> {
        Ok(self.logs()?.iter().any(|(first, _)| *first <= zxid))
    }

    /// Returns the mark of a logged transaction; unknown if no log has it, or if too much would
    /// have to be read.
    pub fn mark_at(&self, zxid: Zxid) -> Mark {
        self.locate(zxid).map(|(_, mark)| mark).unwrap_or_default()
    }

    /// Finds the record of a transaction. Of equal zxids the first one counts, as in recovery.
    fn locate(&self, zxid: Zxid) -> Option<(IndexEntry, Mark)> {
        const MAX_UNINDEXED_BYTES: u64 = 256 << 20;
        let (log, name) = self.logs().ok()?.into_iter().rfind(|(first, _)| *first <= zxid)?;
        let file = LogFile::open(&self.disk, &self.directories.logs(), &name).ok()?;
        let indexed = self.inventory.logs.offset(log, zxid);
        if indexed.is_none() && file.length() > MAX_UNINDEXED_BYTES {
            return None;
        }
        let mut found = None;
        let visited = visit_records(&mut file.from(indexed).bytes(), |record| {
            if record.zxid == zxid {
                let entry = IndexEntry { log, zxid, offset: record.offset as u64 };
                found = Some((entry, Mark::of(record.payload)));
            }
            record.zxid < zxid
        });
        visited.ok().and(found)
    }

    /// Returns the bytes in the directories of snapshots and logs, as `dirs` reports them. Padding
    /// and replaced histories count, other files of Oxkeeper do not.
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

    /// Estimates the bytes of the log behind a zxid that [`Store::read_from`] would read, up to
    /// some megabytes too many.
    ///
    /// # Errors
    /// When the directory cannot be read.
    pub fn log_bytes_from(&self, peer: Zxid) -> io::Result<u64> {
        let entries = self.disk.list(&self.directories.logs())?;
        let logs = entries.iter().filter(|entry| names::is_standard_log_name(&entry.name));
        let mut logs: Vec<(Zxid, u64)> =
            logs.filter_map(|entry| Some((names::log_zxid(&entry.name)?, entry.stored))).collect();
        logs.sort_unstable();
        let first = logs.iter().rposition(|(zxid, _)| *zxid <= peer).unwrap_or(0);
        let before = logs
            .get(first)
            .and_then(|(log, _)| self.inventory.logs.offset(*log, peer))
            .unwrap_or(0);
        Ok(logs[first..].iter().map(|(_, stored)| stored).sum::<u64>().saturating_sub(before))
    }

    /// Returns the finished logs in order.
    pub(crate) fn logs(&self) -> io::Result<Vec<NamedLog>> {
        let mut logs: Vec<NamedLog> = self
            .disk
            .list(&self.directories.logs())?
            .into_iter()
            .filter(|entry| names::is_standard_log_name(&entry.name))
            .filter_map(|entry| Some((names::log_zxid(&entry.name)?, entry.name)))
            .collect();
        logs.sort();
        Ok(logs)
    }

    /// Begins the staged snapshot of a leader's history, which does not count before
    /// [`Store::adopt_staged`].
    pub fn staged_snapshot_writer(&self, zxid: Zxid) -> io::Result<SnapshotWriter> {
        SnapshotWriter::create_staged(&self.disk, &self.directories.snapshots(), zxid)
    }

    /// Creates a file without a name beside the snapshots. Its space is freed when it is closed.
    pub fn spill_file(&mut self) -> io::Result<crate::FileRef> {
        let path = self.directories.snapshots().join(names::SPILL);
        let file = self.disk.open(&path, OpenMode::Create)?;
        self.disk.remove(&path).map(|()| file)
    }

    /// Opens the staged snapshot, once it is finished.
    pub fn staged_snapshot(&self, zxid: Zxid) -> io::Result<SnapshotReader> {
        let name =
            format!("{}{}", names::STAGED_PREFIX, names::snapshot_name(zxid, Compression::None));
        SnapshotReader::open(&self.disk, &self.directories.snapshots().join(name))
    }

    /// Returns the log behind the staged snapshot.
    pub fn staged_log(&self, options: LogOptions, zxid: Zxid) -> TxnLog {
        TxnLog::new(&self.disk, &self.directories.logs(), options, Some(zxid), 0).staged()
    }

    /// Removes the staged history, so that only the old one is left.
    pub fn drop_staged(&self) -> io::Result<()> {
        for directory in BTreeSet::from([self.directories.snapshots(), self.directories.logs()]) {
            for entry in self
                .disk
                .list(&directory)?
                .iter()
                .filter(|entry| entry.name.starts_with(names::STAGED_PREFIX))
            {
                self.disk.remove(&directory.join(&entry.name))?;
            }
            // If a power cut brought one of these files back, a later adoption would take it for a
            // part of its own staged history.
            self.disk.sync_directory(&directory)?;
        }
        Ok(())
    }
}

/// See [`Opened::is_snapshot_suspect`]. `logged` is the digest that the log has at the snapshot's
/// zxid.
fn is_snapshot_suspect<T>(snapshot: &Loaded<T>, logged: Option<u64>) -> bool {
    let Some(stored) = snapshot
        .digest
        .filter(|stored| stored.version == DIGEST_VERSION && stored.zxid != Zxid::ZERO)
    else {
        return false;
    };
    stored.zxid < snapshot.zxid
        || (stored.zxid == snapshot.zxid && logged.is_some_and(|logged| logged != stored.digest))
}

fn make_directories(
    disk: &DiskRef,
    directories: &Directories,
    options: &OpenOptions,
) -> Result<(), OpenError> {
    let mut wanted = vec![(directories.logs(), "data"), (directories.snapshots(), "snap")];
    wanted.dedup_by(|(first, _), (second, _)| first == second);

    for (directory, kind) in wanted {
        let io_error = |error| OpenError::Io(directory.clone(), error);
        if !disk.exists(&directory).map_err(io_error)? {
            if !options.autocreate_directories {
                return Err(OpenError::Directory(format!(
                    "Missing {kind} directory {}, and zookeeper.datadir.autocreate is false: \
                     create it manually",
                    directory.display()
                )));
            }
            let created = disk.create_directories(&directory);
            created.map_err(|error| {
                OpenError::Directory(format!(
                    "Unable to create {kind} directory {}: {error}",
                    directory.display()
                ))
            })?;
            if let Some(parent) = directory.parent() {
                // Without this a power cut could lose `version-2` with all that was acknowledged in
                // it. The directories further up are left to the administrator.
                disk.sync_directory(parent).map_err(io_error)?;
            }
        }
        // `synced-before-read`: a process that crashed may have left names that exist only in the
        // cache. We must not build on a file that a power cut would still take away.
        disk.sync_directory(&directory).map_err(io_error)?;
    }
    Ok(())
}

/// Refuses logs in the snapshot directory and the reverse. They show that dataDir or dataLogDir was
/// changed, and a start would overlook them.
fn check_misplaced_files(disk: &DiskRef, directories: &Directories) -> Result<(), OpenError> {
    let (snapshots, logs) = (directories.snapshots(), directories.logs());
    if snapshots == logs {
        return Ok(());
    }
    let has_files = |directory: &Path, prefix: &str| -> Result<bool, OpenError> {
        let entries =
            disk.list(directory).map_err(|error| OpenError::Io(directory.to_owned(), error))?;
        Ok(entries.iter().any(|entry| entry.name.starts_with(prefix)))
    };
    let advice = "check whether dataDir and dataLogDir were changed or swapped";
    if has_files(&logs, "snapshot.")? {
        return Err(OpenError::Misplaced(format!(
            "Log directory has snapshot files: {}; {advice}",
            logs.display()
        )));
    }
    if has_files(&snapshots, "log.")? {
        return Err(OpenError::Misplaced(format!(
            "Snapshot directory has log files: {}; {advice}",
            snapshots.display()
        )));
    }
    Ok(())
}

fn remove_temporaries(disk: &DiskRef, directory: &Path) -> io::Result<()> {
    for entry in disk.list(directory)? {
        if entry.name.starts_with(names::TEMPORARY_PREFIX) {
            disk.remove(&directory.join(entry.name))?;
        }
    }
    Ok(())
}
