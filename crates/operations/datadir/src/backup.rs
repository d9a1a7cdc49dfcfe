//! Continuously copies a running server's snapshots and transaction logs to another directory.
//!
//! The backup has the layout of a dataDir. A snapshot gets its name only after the copy is
//! verified. Log records are appended as they appear, and reported once they are durable. If the
//! process is killed, the backup stays usable and the next run resumes it.
//!
//! A backup never mixes diverging histories (`backup-follows-one-history`). After a restore or a
//! log truncation on the server, [`earlier`] moves the previous one to a subdirectory. If
//! the two have no common past, that is a [loss](crate::loss).
//!
//! The *source* is the server's data directories, and the *target* is the backup's `version-2`. A
//! *pass* is one round of copying whatever is new.

mod copied_log;
mod difference;
mod freshness;
mod history;
mod kinship;
mod logs;
mod restorable;
mod retention;
mod snapshots;
pub(crate) mod source;
mod tail;
mod target;

pub(crate) use target::check_target;

use crate::access::{CopyDisk, Owner, Readers, owner_warning};
use crate::walk::files_of;
use crate::{Failure, OnProgress, earlier};
use copied_log::CopiedLog;
use logs::CorruptLog;
use oxkeeper_proto::Zxid;
use oxkeeper_store::adoption::FinishedView;
use oxkeeper_store::disk::atomic_file::write_atomically;
use oxkeeper_store::disk::{Disk as _, FileRef, OpenMode};
use oxkeeper_store::format::backup_record::BackupRecord;
use oxkeeper_store::store::check_no_log_writer;
use oxkeeper_store::walk::{DataFile, Files};
use oxkeeper_store::{Directories, DiskRef, RealDisk, names, session_log};
use snapshots::CopiedSnapshot;
use source::{
    LogFault, check_log_directory, has_no_logs, is_awaiting_data, snapshots_without_logs,
};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;
use std::{fs, io};

/// An open backup of one server.
pub struct Backup {
    disk: DiskRef,
    /// Creates the files of the target.
    copies: CopyDisk,
    source: Directories,
    /// The names of the source's files in this pass.
    view: FinishedView,
    /// Target directory as the user has named it.
    backup: PathBuf,
    /// `version-2` in the target directory.
    target: PathBuf,
    /// Logs in the target, by the zxid in their names.
    logs: BTreeMap<Zxid, CopiedLog>,
    /// Verified snapshots in the target.
    snapshots: BTreeMap<String, CopiedSnapshot>,
    /// Corrupt snapshots of the source, which were reported.
    corrupt_snapshots: BTreeMap<String, FileState>,
    /// Logs of the source with transactions that could not be copied.
    corrupt_logs: BTreeMap<Zxid, CorruptLog>,
    /// The messages that were already reported, so that later passes do not repeat them. There are
    /// only a few for each faulty file.
    reported: BTreeSet<String>,
    /// Whether the operator was warned of the source's latest loss of logs.
    has_warned_of_loss: bool,
    /// Whether the last pass has failed because the server was replacing a log by its copy.
    has_met_repair: bool,
    /// What `oxkeeper.backup` is to say, and what it says.
    record: BackupRecord,
    written_record: BackupRecord,
    /// The last zxid that the source knew to be committed before its logs were listed.
    source_committed: Option<Zxid>,
    /// The snapshots and logs of the source when it was last found not to have lost its data.
    kin_files: Option<(Vec<DataFile>, Vec<DataFile>)>,
    /// Whether the source had no data of its own in the last pass.
    is_awaiting_data: bool,
    /// The snapshot and the last zxid that [`Backup::verify`] has accepted.
    verified: Option<(Zxid, Zxid)>,
    /// Messages from opening the target, which the first pass reports.
    warnings: Vec<String>,
    _lock: oxkeeper_store::disk::Lock,
}

/// The result of a pass.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pass {
    /// Last zxid in the target.
    pub through: Option<Zxid>,
    /// Snapshots copied in this pass.
    pub snapshots: Vec<String>,
    /// Number of transactions copied in this pass.
    pub transactions: u64,
    /// Whether the newest state of the source seems to be restorable, without a verification.
    pub is_complete: bool,
    /// Messages for the operator.
    pub notes: Vec<String>,
}

impl Backup {
    /// Opens and locks a target, which may be empty or contain an earlier backup of this source.
    ///
    /// # Errors
    /// The source is not a data directory, or has its logs elsewhere. The target is the source or
    /// a server's, is in use, or cannot be written.
    pub fn open(source: Directories, target: &Path) -> Result<Self, Failure> {
        let disk = RealDisk::shared();
        check_is_data_directory(&disk, &source)?;

        let backup = target.to_owned();
        let target = backup.join(names::VERSION_DIRECTORY);
        let existing = fs::canonicalize(&target).ok();
        let is_target =
            |directory: PathBuf| existing.is_some() && fs::canonicalize(directory).ok() == existing;
        if is_target(source.snapshots()) || is_target(source.logs()) {
            return Err(Failure::usage("The backup directory must differ from the source"));
        }
        check_target(&backup, &target.join(names::LOCK))?;

        let create_error = |error: io::Error| Failure::of_file(&target, &error);
        let owner = Owner::of_backup(&source, &backup)?;
        let copies = CopyDisk { readers: readers_of(&source)?, owner };
        copies.create_directories(&target).map_err(create_error)?;

        // ZooKeeper takes no lock. If source and target were swapped, its open log would be moved
        // aside as an abandoned history.
        let in_use = |evidence: &str| {
            Failure::unexpected(format!(
                "{} is in use by another backup or server: {evidence}. Check that --to names the \
                 backup, not a server's directory",
                target.display()
            ))
        };
        check_no_log_writer(&Directories::single(&backup))
            .map_err(|_| in_use("a log is open for writing"))?;
        let lock = copies.lock(&target.join(names::LOCK)).map_err(create_error)?;
        let lock = lock.ok_or_else(|| in_use("oxkeeper.lock is locked"))?;

        earlier::finish(&backup)?;
        oxkeeper_store::snapshot::publication::clean_up(&disk, &target).map_err(create_error)?;
        for entry in disk.list(&target).map_err(create_error)? {
            let path = target.join(&entry.name);
            if entry.name.starts_with(names::TEMPORARY_PREFIX) {
                disk.remove(&path).map_err(create_error)?;
            }
        }

        let files = files_of(&Directories::single(&backup))?;
        let mut record = files.record.clone();
        record.daily.retain(|daily| files.snapshots.iter().any(|file| file.zxid == daily.snapshot));

        let mut warnings = Vec::from_iter(lock.warning.clone());
        if files.is_end_unknown {
            record.daily = retention::infer_daily_states(&files);
            warnings.push(format!(
                "{} is corrupt or unreadable. It is written again, and the first snapshot of each \
                 day counts as a daily state",
                target.join(names::BACKUP_RECORD).display()
            ));
        }

        Ok(Self {
            record,
            written_record: files.record,
            warnings,
            source_committed: None,
            kin_files: None,
            is_awaiting_data: false,
            verified: None,
            view: view_of(&disk, &source)?,
            disk,
            source,
            backup,
            target,
            copies,
            logs: BTreeMap::new(),
            snapshots: BTreeMap::new(),
            corrupt_snapshots: BTreeMap::new(),
            corrupt_logs: BTreeMap::new(),
            reported: BTreeSet::new(),
            has_warned_of_loss: false,
            has_met_repair: false,
            _lock: lock,
        })
    }

    /// Copies what is new in the source. With `retain`, files that [`Backup::retain`] would delete
    /// are left out, since the source may keep them for ever.
    ///
    /// # Errors
    /// A file cannot be read or written, or the source has its logs elsewhere. The backup stays
    /// usable.
    pub fn pass(&mut self, retain: Option<usize>) -> Result<Pass, Failure> {
        self.pass_with_progress(retain, &|_| {})
    }

    /// Does the same as [`Self::pass`], and reports the bytes that it copies.
    ///
    /// # Errors
    /// As [`Self::pass`].
    pub fn pass_with_progress(
        &mut self,
        retain: Option<usize>,
        progress: OnProgress<'_>,
    ) -> Result<Pass, Failure> {
        let mut pass = Pass::default();
        let mut warnings = std::mem::take(&mut self.warnings);
        self.with_room(retain, &mut warnings, |this| this.copy(retain, &mut pass, progress))?;
        pass.notes.append(&mut warnings);

        if self.copies.owner == Owner::Directory
            && let Some(warning) = owner_warning(&self.backup, &self.target)
        {
            self.report_once(warning, &mut pass);
        }
        Ok(pass)
    }

    fn copy(
        &mut self,
        retain: Option<usize>,
        pass: &mut Pass,
        progress: OnProgress<'_>,
    ) -> Result<(), Failure> {
        self.has_met_repair = false;
        self.view = view_of(&self.disk, &self.source)?;
        self.load_logs(pass)?;
        let missing_log = match check_log_directory(&self.disk, &self.source)? {
            Some(LogFault::Repair(failure)) => {
                self.has_met_repair = true;
                return Err(failure);
            }
            Some(LogFault::Missing(log, failure)) => Some((log, failure)),
            None => None,
        };
        self.check_source(pass)?;
        self.restrict_access(pass)?;

        // The source's record is read before its logs, which then reach at least that far.
        let source = files_of(&self.source)?;
        self.source_committed = source.record.committed;
        self.is_awaiting_data = is_awaiting_data(&source);
        if self.is_awaiting_data {
            return Ok(());
        }

        // Logs come first, since they show whether the snapshots belong to the backup's history.
        self.copy_logs(retain, pass, progress)?;
        let counts_before = (self.snapshots.len(), self.corrupt_snapshots.len());
        self.copy_snapshots(retain, pass, progress)?;

        // Copy logs again if the snapshots have changed. A new fuzzy snapshot needs the
        // transactions that were logged while it was written. If a snapshot is corrupt, an older
        // one takes its place and needs older logs.
        if !pass.snapshots.is_empty()
            || counts_before != (self.snapshots.len(), self.corrupt_snapshots.len())
        {
            self.copy_logs(retain, pass, progress)?;
        }
        self.copy_session_log(pass);

        let newest_snapshot =
            self.snapshots.keys().filter_map(|name| names::snapshot_zxid(name)).max();
        let copied = newest_snapshot.max(self.last_logged());
        pass.through = copied;
        self.warn_if_unrestorable(pass)?;

        // The end includes what the source has lost, so that a restore does not take the rest for
        // the newest state.
        let corrupt_logs = self.corrupt_logs.values().map(|log| log.last);
        let corrupt_snapshots =
            self.corrupt_snapshots.keys().filter_map(|it| names::snapshot_zxid(it));
        // Even an empty log proves by its name that the previous transaction of its epoch existed.
        let newest_log = source.logs.last().filter(|log| log.zxid.counter() > 1);
        let before_newest_log = newest_log.map(|log| Zxid(log.zxid.0 - 1));
        let missing = missing_log.as_ref().map(|(log, _)| *log);
        let known = [copied, source.record.end, before_newest_log, missing];
        let end = corrupt_logs.chain(corrupt_snapshots).chain(known.into_iter().flatten()).max();
        let committed = source.record.committed.max(copied.filter(|_| source.is_standalone));
        pass.is_complete = pass.through.is_some() && pass.through >= end.max(committed);

        self.record.end = end;
        self.record.committed = committed;
        self.record.epoch_starts = source.record.epoch_starts;
        self.write_record()?;
        missing_log.map_or(Ok(()), |(_, failure)| Err(failure))
    }

    /// Makes `oxkeeper.backup` agree with `record`. The files that it names are durable by now.
    fn write_record(&mut self) -> Result<(), Failure> {
        if self.record != self.written_record || !self.target.join(names::BACKUP_RECORD).exists() {
            let disk: DiskRef = Arc::new(self.copies);
            let text = self.record.to_text();
            write_atomically(&disk, &self.target, names::BACKUP_RECORD, text.as_bytes())
                .map_err(|error| self.failed(names::BACKUP_RECORD, &error))?;
            self.written_record = self.record.clone();
        }
        Ok(())
    }

    /// Lists the files of the target.
    fn files(&self) -> Result<Files, Failure> {
        files_of(&Directories::single(&self.backup))
    }

    /// Returns whether the source has an unfinished repair of a log, or has lost its snapshot
    /// directory or the last copied log. The server resolves these, so a failure of
    /// [`Backup::pass`] may be temporary.
    #[must_use]
    pub fn awaits_repair(&self) -> bool {
        let is_gone = |log: &Zxid| !self.source_log(*log).exists();
        self.has_met_repair
            || !self.source.snapshots().exists()
            || self.logs.keys().next_back().is_some_and(is_gone)
    }

    /// Checks that the source has a transaction log, for a caller that does not know whether the
    /// server has a `dataLogDir`.
    ///
    /// # Errors
    /// The source has only snapshots, or cannot be read.
    pub fn check_source_has_log(&self) -> Result<(), Failure> {
        if snapshots_without_logs(&self.disk, &self.source)? == 0 {
            return Ok(());
        }
        Err(Failure::usage(format!(
            "{} has no transaction log. Use --config, or pass the server's dataLogDir with \
             --log-dir, even if that is the same directory",
            self.source.logs().display()
        )))
    }

    /// Checks that the source is not a `dataLogDir`, from which an existing backup would get no
    /// further snapshot. A ZooKeeper 3.4 server may have only logs, but then so has its backup.
    ///
    /// # Errors
    /// The source looks like a `dataLogDir`, or cannot be read.
    pub fn check_source_is_data_directory(&self) -> Result<(), Failure> {
        let source = files_of(&self.source)?;
        let has_epochs = [names::CURRENT_EPOCH, names::EPOCH_RECORD]
            .iter()
            .any(|name| self.source.snapshots().join(name).exists());
        let has_only_logs = !source.logs.is_empty() && source.snapshots.is_empty() && !has_epochs;
        if !has_only_logs || self.files()?.snapshots.is_empty() {
            return Ok(());
        }

        Err(Failure::usage(format!(
            "{} has transaction logs, but no snapshot: it is a dataLogDir, or the server has lost \
             its snapshots. Use --config, or pass the server's dataDir with --from and its \
             dataLogDir with --log-dir, even if that is the same directory",
            self.source.snapshots().display()
        )))
    }

    /// Checks that a ZooKeeper server's logs are in the configured directory. A new server has no
    /// logs to check, and its configuration can change while the backup runs.
    fn check_source(&mut self, pass: &mut Pass) -> Result<(), Failure> {
        // ZooKeeper keeps no record of its dataLogDir, so several snapshots without any log are the
        // only sign that the logs are elsewhere. Two are not enough here: a new member that has
        // logged nothing may have its initial snapshot and one from its leader.
        let snapshots = snapshots_without_logs(&self.disk, &self.source)?;
        if snapshots >= 3 && self.source.data == self.source.log {
            return Err(Failure::usage(has_no_logs(&self.source)));
        }

        if snapshots > 0 && self.logs.is_empty() {
            let note = format!(
                "{} has no transaction log yet. If the server has a separate dataLogDir, pass it \
                 with --log-dir, or use --config",
                self.source.logs().display()
            );
            self.report_once(note, pass);
        }
        Ok(())
    }

    /// Copies the session log. No restore needs it, so a failure does not stop the backup.
    fn copy_session_log(&mut self, pass: &mut Pass) {
        let disk: DiskRef = Arc::new(self.copies);
        if let Err(error) = session_log::mirror(&disk, &self.source.logs(), &self.target) {
            let note = format!(
                "Cannot copy {}: {error}. `oxkeeper history` will not show client addresses for \
                 this backup",
                self.source.logs().join(names::SESSIONS).display()
            );
            self.report_once(note, pass);
        }
    }

    /// Removes access to the target for users who cannot read the source. Existing logs in the
    /// target may have wider permissions than new files get, and are about to receive new
    /// transactions.
    fn restrict_access(&mut self, pass: &mut Pass) -> Result<(), Failure> {
        self.copies.readers = readers_of(&self.source)?;

        let target = self.target.display();
        let note = match self.copies.readers.restrict(&self.target) {
            Ok(false) => return Ok(()),
            Ok(true) => format!("Closed {target} to users who cannot read the source's files"),
            Err(error) => format!(
                "{target} is open to users who cannot read the source, and was not restricted: \
                 {error}. Run chmod go= on it as its owner"
            ),
        };
        self.report_once(note, pass);
        Ok(())
    }

    fn report_once(&mut self, note: String, pass: &mut Pass) {
        if self.reported.insert(note.clone()) {
            pass.notes.push(note);
        }
    }

    /// Lists the logs or snapshots of a directory, the oldest first.
    fn list(
        &self,
        directory: &Path,
        is_wanted: fn(&str) -> bool,
    ) -> Result<Vec<(Zxid, String)>, Failure> {
        let entries =
            self.view.list(directory).map_err(|error| Failure::of_file(directory, &error))?;
        let mut found: Vec<(Zxid, String)> = entries
            .into_iter()
            .filter(|entry| is_wanted(&entry.name))
            .filter_map(|entry| Some((names::data_file_zxid(&entry.name)?, entry.name)))
            .collect();
        found.sort();
        Ok(found)
    }

    /// Returns where the source has the log that begins with this zxid.
    fn source_log(&self, zxid: Zxid) -> PathBuf {
        self.view.stored_path(&self.source.logs().join(names::log_name(zxid)))
    }

    /// Returns where the source has the snapshot with this name.
    fn source_snapshot(&self, name: &str) -> PathBuf {
        self.view.stored_path(&self.source.snapshots().join(name))
    }

    /// Returns the failure for an I/O error on the target's file `name`.
    fn failed(&self, name: &str, error: &io::Error) -> Failure {
        Failure::of_file(&self.target.join(name), error)
    }

    /// Opens a file of the source. `None` if the server has just purged it.
    fn open_source(&self, path: &Path) -> Result<Option<FileRef>, Failure> {
        match self.disk.open(path, OpenMode::Read) {
            Ok(file) => Ok(Some(file)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(Failure::of_file(path, &error)),
        }
    }
}

fn view_of(disk: &DiskRef, source: &Directories) -> Result<FinishedView, Failure> {
    let snapshots = source.snapshots();
    FinishedView::of(disk, &snapshots, &source.logs())
        .map_err(|error| Failure::of_file(&snapshots, &error))
}

/// Refuses a source that is no data directory, or has its logs elsewhere.
fn check_is_data_directory(disk: &DiskRef, source: &Directories) -> Result<(), Failure> {
    // Each pass reports an unfinished repair, so that a continuous backup can wait for it.
    check_log_directory(disk, source)?;

    for directory in [source.snapshots(), source.logs()] {
        if !directory.is_dir() {
            return Err(Failure::unexpected(format!(
                "{} is not a data directory: it has no version-2. Use the dataDir from \
                     zoo.cfg.",
                directory.parent().unwrap_or(&directory).display()
            )));
        }
    }

    if source.data == source.log && snapshots_without_logs(disk, source)? >= 2 {
        return Err(Failure::usage(has_no_logs(source)));
    }
    Ok(())
}

fn readers_of(source: &Directories) -> Result<Readers, Failure> {
    Readers::of_files([&source.snapshots(), &source.logs()])
        .map_err(|error| Failure::of_file(&source.data, &error))
}

/// The size and mtime of a file.
type FileState = (u64, SystemTime);

/// Returns size and mtime, which identify a snapshot. `None` if the file does not exist.
fn size_and_mtime(path: &Path) -> Option<FileState> {
    let metadata = fs::metadata(path).ok()?;
    Some((metadata.len(), metadata.modified().ok()?))
}

#[cfg(test)]
mod tests {
    use super::snapshots::FINISHED_AFTER;
    use super::*;
    use oxkeeper_store::format::log::{FILE_HEADER, TXN_HEADER_BYTES, write_record};
    use oxkeeper_store::names::Compression;
    use oxkeeper_store::snapshot::{SnapshotEnd, SnapshotWriter};
    use oxkeeper_tree::{Tree, TreeOptions};
    use std::fs::File;
    use std::io::Write as _;
    use std::os::unix::fs::FileExt as _;

    /// Writes a data directory with a snapshot at each zxid, and after each a log with one
    /// transaction.
    fn write_history(directory: &Path, zxids: impl Iterator<Item = i64>) {
        let directory = directory.join(names::VERSION_DIRECTORY);
        fs::create_dir_all(&directory).unwrap();
        for zxid in zxids {
            let mut tree = Tree::new(TreeOptions::default());
            let mut view = tree.begin_view();
            let mut writer = SnapshotWriter::create(
                &RealDisk::shared(),
                &directory,
                Zxid(zxid),
                Compression::None,
            )
            .unwrap();
            let mut chunk = Vec::new();
            while !view.next_chunk(&tree, &mut chunk, 1 << 20) {}
            writer.write_all(&chunk).unwrap();
            writer.finish(SnapshotEnd { digest: None, last_zxid: None }).unwrap();
            let mut payload = vec![0; TXN_HEADER_BYTES];
            payload[12..20].copy_from_slice(&(zxid + 1).to_be_bytes());
            let mut log = FILE_HEADER.to_vec();
            write_record(&mut log, &payload);
            fs::write(directory.join(names::log_name(Zxid(zxid + 1))), log).unwrap();
        }
    }

    /// Returns the names of the snapshots and logs in a data directory.
    fn history(directory: &Path) -> Vec<String> {
        let entries = fs::read_dir(directory.join(names::VERSION_DIRECTORY)).unwrap();
        let mut found: Vec<String> =
            entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
        found.retain(|name| {
            names::is_standard_snapshot_name(name) || names::is_standard_log_name(name)
        });
        found.sort();
        found
    }

    /// By default ZooKeeper purges nothing, so the source keeps what the target has deleted.
    #[test]
    fn files_beyond_the_retain_count_are_not_copied_again() {
        let directory = tempfile::tempdir().unwrap();
        let (source, target) = (directory.path().join("source"), directory.path().join("target"));
        write_history(&source, (1..=5).map(|n| n * 0x10));
        let mut backup =
            Backup::open(Directories { log: source.clone(), data: source.clone() }, &target)
                .unwrap();

        let first = backup.pass(Some(3)).unwrap();
        assert_eq!(first.snapshots, ["snapshot.50", "snapshot.40", "snapshot.30"]);
        backup.retain(crate::Retention { snapshots: 3, days: 0 }, &mut Vec::new()).unwrap();
        // The log that begins before the oldest snapshot may continue after it.
        let kept =
            ["log.21", "log.31", "log.41", "log.51", "snapshot.30", "snapshot.40", "snapshot.50"];
        assert_eq!(history(&target), kept);

        let second = backup.pass(Some(3)).unwrap();
        assert_eq!((second.snapshots.len(), second.transactions), (0, 0), "{second:?}");
        assert_eq!(history(&target), kept);
    }

    #[test]
    fn older_snapshots_are_copied_instead_of_corrupt_ones() {
        let directory = tempfile::tempdir().unwrap();
        let (source, target) = (directory.path().join("source"), directory.path().join("target"));
        write_history(&source, (1..=5).map(|n| n * 0x10));
        let open = |name| {
            File::options()
                .write(true)
                .open(source.join(names::VERSION_DIRECTORY).join(name))
                .unwrap()
        };
        let (corrupt, torn) = (open("snapshot.50"), open("snapshot.40"));
        corrupt.write_all_at(b"?", FILE_HEADER.len() as u64 + 8).unwrap();
        corrupt.set_modified(SystemTime::now() - 2 * FINISHED_AFTER).unwrap();
        torn.set_len(torn.metadata().unwrap().len() - 1).unwrap();
        let mut backup =
            Backup::open(Directories { log: source.clone(), data: source.clone() }, &target)
                .unwrap();

        let pass = backup.pass(Some(3)).unwrap();
        assert_eq!(pass.snapshots, ["snapshot.30", "snapshot.20", "snapshot.10"]);
        // Each of these logs has a single transaction.
        let gaps = pass.notes.iter().filter(|note| note.contains("has a gap")).count();
        assert_eq!((pass.transactions, gaps, pass.notes.len()), (5, 4, 7), "{pass:?}");
        for name in ["snapshot.50", "snapshot.40", "log.41"] {
            assert!(pass.notes.concat().contains(name), "{pass:?}");
        }
    }
}
