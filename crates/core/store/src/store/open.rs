//! Opens the data directories at startup: locks them, finishes what a crash interrupted, and
//! recovers the history.

use super::Store;
use super::integrity::{Inventory, find_rescue_snapshots};
use super::locks::DirectoryLocks;
use crate::adoption::finish_adopting;
use crate::disk::stored::read_error;
use crate::disk::{DataDirectories, Directories, DiskRef, Entry, OpenMode, Stored};
use crate::names;
use crate::recovery::epochs::EpochFiles;
use crate::recovery::evidence::{Evidence, Overrides};
use crate::recovery::former_member::had_other_quorum;
use crate::recovery::log_replacement;
use crate::recovery::log_tail::repair;
use crate::recovery::verdict::last_zxid;
use crate::recovery::{
    self, DataLocation, Loaded, LogHandoff, LogSummary, OpenError, OpenOptions, Recovered, Replay,
};
use crate::restore_marker;
use crate::snapshot::{SnapshotEnd, SnapshotReader, publication};
use crate::txn_log::DurableEnd;
use crate::txn_log::directory::{LogDirectory, Mismatch};
use crate::txn_log::index::IndexEntry;
use oxkeeper_proto::RestoreMarker;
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
    /// The directories, which are locked until the store is dropped.
    pub store: Store,
    /// The snapshot to load; without one the tree is empty.
    pub snapshot: Option<Loaded<T>>,
    /// The transactions to apply after it.
    pub log: Replay,
    /// The last zxid of the history: 0 for an empty database, -1 for one that may be lost
    /// (nothing there, no `initialize` file, and `db.autocreate` off or a member that had data).
    pub last_zxid: Zxid,
    /// Whether a first snapshot must be written before anything else, because the database is empty
    /// or its logs were trusted without a snapshot. Neither server starts without one.
    pub needs_snapshot: bool,
    /// Whether the snapshot's digest disagrees with the log: the log has a different digest at the
    /// snapshot's zxid, or the snapshot's digest is for an earlier zxid. Either the snapshot
    /// belongs to another history, or an earlier startup changed the tree without a transaction.
    /// The caller must find out which.
    pub is_snapshot_suspect: bool,
    /// Messages for the server's log.
    pub notes: Vec<String>,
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

    /// Does the same as [`Store::open`], but treats the snapshots named in `foreign` as corrupt,
    /// because they belong to another history. An older snapshot and the logs must then reach their
    /// zxids. After a reload, `handoff` is the previous process's [`Store::log_handoff`].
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
        let snapshots = directories.snapshots();
        let logs = directories.logs();
        let snapshot_error = |error| OpenError::Io(snapshots.clone(), error);
        let log_error = |error| OpenError::Io(logs.clone(), error);
        make_directories(disk, directories, options)?;
        check_misplaced_files(disk, directories)?;

        // From here on, files are reached through the open directories.
        let is_simulated = !disk.is_real();
        let has_real_paths = disk.is_real() || disk.is_dry_run();
        let held = Arc::new(DataDirectories::hold(disk, directories).map_err(snapshot_error)?);
        let disk = &(held.clone() as DiskRef);
        let locks = DirectoryLocks::acquire(disk, directories)?;

        // `synced-before-read`: the cleanup, too, must not build on names that a power cut would
        // still take away.
        let mut location = DataLocation {
            disk,
            snapshots: &snapshots,
            logs: &logs,
            is_simulated,
            synced: Vec::new(),
        };
        location.sync_directories()?;

        // This reads temporary files, which the cleanup below removes.
        recovery::check_state_files(disk, &snapshots)?;
        // It is not yet known whether the server is a member, so remember only the state files that
        // every server needs.
        held.remember_state_files(false);
        let had_other_quorum = had_other_quorum(disk, directories);
        clean_up_after_crash(disk, directories)?;

        // The start removes this file once the record and `oxkeeper.logdir` reflect it durably.
        let overrides = Overrides::read(disk, directories, options)?;
        let is_initialized = overrides.initialize;
        let initialize = directories.log.join(INITIALIZE);
        let log_directory = LogDirectory::new(disk, directories);
        let LogDirectoryFindings { mismatch, is_unknown, warning } =
            check_log_directory(&log_directory, directories, options.role.is_member())?;
        let missing_log = check_mismatch(mismatch.as_ref(), is_initialized)?;

        let mut recovered = recovery::recover_in(&location, options, foreign, handoff, load)?;

        let durable_end = DurableEnd::new(disk, &logs);
        let repaired = repair(disk, directories, &mut recovered, handoff);
        if let Some(prefix) = repaired.map_err(log_error)? {
            durable_end.advance(prefix);
        }

        let log = recovered.replay();
        let Recovered { snapshot, history, is_empty, .. } = recovered;
        let mut notes = history.notes;
        notes.extend(locks.warnings());
        notes.extend(warning);
        // A standalone server refuses to start beside a newer one.
        if options.role.is_member() {
            note_rescue_snapshots(disk, &snapshots, history.last, &mut notes);
        }
        if is_initialized {
            notes.push(
                "Initialize file found, an empty database will not block voting participation"
                    .to_owned(),
            );
        }

        let epochs = EpochFiles::new(disk, &snapshots, is_initialized.then_some(initialize))
            .with_log_directory(log_directory);
        let restore_marker = read_restore_marker(disk, &snapshots, &mut notes);
        let lacks = |name| disk.exists(&logs.join(name)).is_ok_and(|exists| !exists);
        let evidence = Evidence {
            role: options.role,
            is_in_use: options.is_in_use,
            force_sync: options.force_sync,
            epochs: epochs.read_all(),
            logs: LogSummary {
                snapshot_zxid: snapshot.as_ref().map_or(Zxid::ZERO, |snapshot| snapshot.zxid),
                epoch_starts: history.epoch_starts,
                last: Milestone { zxid: history.last, mark: history.last_mark },
                mismatch,
                epochs: history.epochs,
                logs: Vec::new(),
            },
            is_empty,
            restore_marker: restore_marker.as_ref().map(|marker| marker.zxid),
            unfinished_snapshot: history.unfinished,
            corrupt_snapshot: history.corrupt_snapshot,
            missing_log,
            is_log_directory_unknown: is_unknown,
            has_own_log_files: !(lacks(names::CLEAN_MARKER) && lacks(names::RESERVE)),
            had_other_quorum,
            // These need the index of the logs, and so follow below.
            mark_at_last_committed: Mark::UNKNOWN,
            rescue_snapshots: Vec::new(),
            mixed_logs: None,
        };
        let last_zxid = last_zxid(&evidence, overrides);

        let mut store = Self {
            disk: disk.clone(),
            directories: directories.clone(),
            verified_snapshots: BTreeMap::new(),
            own_snapshots: BTreeSet::new(),
            written_snapshot: None,
            evidence,
            overrides,
            restore_marker: restore_marker.filter(|marker| marker.zxid == last_zxid),
            epochs,
            inventory: Inventory::new(held),
            durable_end,
            locks,
        };
        let snapshot_name = snapshot.as_ref().map(|snapshot| &*snapshot.name);
        store.register_recovered_files(snapshot_name, history.index_entries)?;
        store.complete_evidence(has_real_paths);

        let digest_at_base = history.digest_at_base;
        let is_snapshot_suspect =
            snapshot.as_ref().is_some_and(|snapshot| is_snapshot_suspect(snapshot, digest_at_base));
        Ok(Opened {
            is_snapshot_suspect,
            needs_snapshot: snapshot.is_none() && last_zxid >= Zxid::ZERO,
            last_zxid,
            log,
            store,
            snapshot,
            notes,
        })
    }

    /// Adds the evidence that takes a search. Rescue snapshots are sought outside the data
    /// directories too, which needs real paths.
    fn complete_evidence(&mut self, has_real_paths: bool) {
        self.evidence.mark_at_last_committed = self.mark_at_last_committed(&self.evidence.epochs);
        if self.evidence.role.is_member() || self.evidence.is_in_use {
            return;
        }

        if has_real_paths {
            self.evidence.rescue_snapshots = find_rescue_snapshots(&self.directories);
        }
        if self.evidence.suggests_mixed_logs() {
            self.evidence.mixed_logs = self.find_mixed_logs();
        }
    }

    /// Fills the index and the inventory with what recovery has read. `snapshot` is the name of the
    /// loaded one.
    fn register_recovered_files(
        &mut self,
        snapshot: Option<&str>,
        index_entries: Vec<IndexEntry>,
    ) -> Result<(), OpenError> {
        let last = self.evidence.logs.last.zxid;
        self.inventory.logs.reset(last);
        for (_, end) in self.evidence.logs.epochs.iter().filter(|(_, end)| *end < last) {
            self.inventory.logs.add_epoch_end(*end);
        }
        for entry in index_entries {
            self.inventory.logs.add_entry(entry);
        }

        self.take_inventory(snapshot)
            .map_err(|error| OpenError::Io(self.directories.logs(), error))?;
        self.evidence.logs.logs =
            self.inventory.logs.needed_after(Zxid::ZERO).iter().map(|log| log.first).collect();

        // Loading the snapshot has verified it.
        let directory = self.directories.snapshots();
        if let Some(name) = snapshot
            && let Ok(file) = self.disk.open(&directory.join(name), OpenMode::Read)
        {
            let size = file.size().map_err(|error| OpenError::Io(directory.clone(), error))?;
            self.verified_snapshots.insert((name.to_owned(), size), Some(true));
            self.own_snapshots.insert((name.to_owned(), size));
        }

        // If no record follows the snapshot, the log may still have its last transaction.
        if self.evidence.logs.last.mark == Mark::UNKNOWN {
            self.evidence.logs.last.mark = self.mark_at(self.evidence.logs.snapshot_zxid);
        }
        Ok(())
    }
}

impl Overrides {
    /// Looks for the file `initialize`.
    ///
    /// # Errors
    /// It is unknown whether the file exists.
    pub fn read(
        disk: &DiskRef,
        directories: &Directories,
        options: &OpenOptions,
    ) -> Result<Self, OpenError> {
        let path = directories.log.join(INITIALIZE);
        let initialize = disk.exists(&path).map_err(|error| OpenError::Io(path, error))?;
        Ok(Self { initialize, autocreate: options.autocreate_database })
    }
}

/// Finishes interrupted replacements of files and of the history, and removes unfinished files.
fn clean_up_after_crash(disk: &DiskRef, directories: &Directories) -> Result<(), OpenError> {
    let snapshots = directories.snapshots();
    let logs = directories.logs();
    let snapshot_error = |error| OpenError::Io(snapshots.clone(), error);
    log_replacement::finish(disk, directories)
        .map_err(|error| OpenError::Io(logs.clone(), error))?;

    // Staged files have temporary names. If they were removed first, a crash in the middle of an
    // adoption would lose the new history after part of the old one was set aside.
    finish_adopting(disk, directories).map_err(snapshot_error)?;
    publication::clean_up(disk, &snapshots).map_err(snapshot_error)?;

    for directory in [snapshots, logs] {
        remove_temporaries(disk, &directory).map_err(|error| OpenError::Io(directory, error))?;
    }
    Ok(())
}

/// What `oxkeeper.logdir` shows at startup.
#[derive(Default)]
struct LogDirectoryFindings {
    mismatch: Option<Mismatch>,
    /// See [`Evidence::is_log_directory_unknown`].
    is_unknown: bool,
    /// Why the file was not used.
    warning: Option<String>,
}

fn check_log_directory(
    log_directory: &LogDirectory,
    directories: &Directories,
    is_member: bool,
) -> Result<LogDirectoryFindings, OpenError> {
    let log_error = |error| OpenError::Io(directories.logs(), error);
    let path = log_directory.path();
    let advice = "Check that dataLogDir is configured and its disk is mounted";
    let mut findings = LogDirectoryFindings::default();

    let record = match log_directory.record() {
        Stored::Valid(record) => Some(record),
        Stored::Missing => None,
        Stored::Corrupt => {
            // An existing log shows that the disk is mounted, and `oxkeeper.epochs` then shows
            // whether the logs are complete.
            let has_logs = !log_directory.logs().map_err(log_error)?.is_empty();
            findings.is_unknown = !has_logs;
            findings.warning =
                Some(format!("The state file {} is corrupt. {advice}", path.display()));
            None
        }
        Stored::Unreadable(error) if is_member => {
            return Err(recovery::unreadable_error(&read_error(&path, &error)).into());
        }
        Stored::Unreadable(error) => {
            findings.warning = Some(format!("Cannot read {}: {error}. {advice}", path.display()));
            None
        }
    };

    findings.mismatch = log_directory.compare(record).map_err(log_error)?;
    Ok(findings)
}

/// Refuses logs from before a restore. Returns the zxid of a log that is missing, if any.
fn check_mismatch(
    mismatch: Option<&Mismatch>,
    is_initialized: bool,
) -> Result<Option<Zxid>, OpenError> {
    match mismatch {
        // The logs predate a restore. This stops even a member: with the old logs it would win the
        // election, and undo the restore on the other servers.
        Some(old @ Mismatch::Old { .. }) if !is_initialized => Err(old.to_startup_error().into()),
        Some(Mismatch::Missing { log, .. }) => Ok(Some(*log)),
        _ => Ok(None),
    }
}

fn read_restore_marker(
    disk: &DiskRef,
    directory: &Path,
    notes: &mut Vec<String>,
) -> Option<RestoreMarker> {
    match restore_marker::read(&**disk, directory) {
        Stored::Valid(marker) => return Some(marker),
        Stored::Missing => {}
        Stored::Corrupt | Stored::Unreadable(_) => notes.push(format!(
            "{} is corrupt or unreadable, so clients that saw later zxids than the restored one \
             may be refused. Restart them, or restore again",
            directory.join(names::RESTORE_MARKER).display()
        )),
    }
    None
}

/// Adds a note for each rescue snapshot that is newer than the recovered zxid `last`.
fn note_rescue_snapshots(disk: &DiskRef, directory: &Path, last: Zxid, notes: &mut Vec<String>) {
    for Entry { name, .. } in disk.list(directory).unwrap_or_default() {
        let rescued = name.strip_prefix(names::RESCUE_PREFIX).and_then(names::snapshot_zxid);
        if rescued > Some(last) {
            notes.push(format!(
                "The rescue snapshot {name} is newer than the recovered data, and is not loaded. \
                 Restore it if no other server has its data"
            ));
        }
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
    // The second element is the directory's name in error messages.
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
    }
    Ok(())
}

/// Refuses logs in the snapshot directory and the reverse. They show that dataDir or dataLogDir was
/// changed, and a start would overlook them.
fn check_misplaced_files(disk: &DiskRef, directories: &Directories) -> Result<(), OpenError> {
    let snapshots = directories.snapshots();
    let logs = directories.logs();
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
