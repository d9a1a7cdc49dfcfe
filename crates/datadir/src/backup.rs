//! Continuously copies a running server's snapshots and transaction logs to another directory.
//!
//! The backup has the layout of a dataDir. A snapshot gets its name only after the copy is
//! verified. Log records are appended as they appear, and reported once they are durable. If the
//! process is killed, the backup stays usable and the next run resumes it.
//!
//! A backup never mixes diverging histories (`backup-follows-one-history`). After a restore or a
//! log truncation on the server, [`earlier`] moves the previous one to a subdirectory.

use crate::purge::purge;
use crate::{Calendar, Failure, OnProgress, earlier};
use oxkeeper_proto::Zxid;
use oxkeeper_store::disk::{FileRef, OpenMode, read_full};
use oxkeeper_store::format::log::{
    FILE_HEADER, LogEnd, RECORD_OVERHEAD_BYTES, scan, scan_bytes, write_record,
};
use oxkeeper_store::format::log_bytes::LogBytes as _;
use oxkeeper_store::recovery::follows;
use oxkeeper_store::store::integrity::Gap;
use oxkeeper_store::txn_log::directory::{LogDirectory, Mismatch};
use oxkeeper_store::txn_log::reader::LogWindow;
use oxkeeper_store::{Directories, DiskRef, RealDisk, names, session_log, snapshot};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

/// Bytes of a log to read at once, at first and at most. A larger record is read as a whole.
const FIRST_WINDOW_BYTES: usize = 64 << 10;
const MAX_WINDOW_BYTES: usize = 2 << 20;

/// Time without a change after which a file counts as finished.
const FINISHED_AFTER: Duration = Duration::from_secs(10);

/// An open backup of one server.
pub struct Backup {
    disk: DiskRef,
    source: Directories,
    /// Target directory as the user has named it.
    backup: PathBuf,
    /// `version-2` in the target directory.
    target: PathBuf,
    /// Logs in the target, by the zxid in their names.
    logs: BTreeMap<Zxid, CopiedLog>,
    /// Verified snapshots in the target, with size and mtime.
    snapshots: BTreeMap<String, (u64, SystemTime)>,
    /// Corrupt snapshots of the source, which were reported.
    corrupt_snapshots: BTreeMap<String, (u64, SystemTime)>,
    /// Whether the operator was told that the source has no log.
    has_warned_of_logs: bool,
    /// Whether the operator was told of the logs that the source has lost last.
    has_warned_of_loss: bool,
    /// Whether the operator was told that the session notes cannot be copied.
    has_warned_of_session_log: bool,
    lock: oxkeeper_store::disk::Lock,
}

/// A log in the target.
struct CopiedLog {
    /// Length of the part that is copied.
    end: u64,
    /// Position of the last record, for the comparison with the source.
    last_record: u64,
    last_zxid: Option<Zxid>,
    /// Whether the log was compared with the source since the backup was opened.
    is_compared: bool,
    /// Set to the source's mtime if the log is complete, since there is a later one.
    finished: Option<SystemTime>,
    /// Corruption that was reported.
    reported_corruption: Option<String>,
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
    /// Messages for the operator.
    pub notes: Vec<String>,
}

impl Backup {
    /// Opens and locks a target, which may be empty or contain an earlier backup of this source.
    ///
    /// # Errors
    /// The source is not a data directory, or has its logs elsewhere. The target is the source, in
    /// use, or cannot be written.
    pub fn open(source: Directories, target: &Path) -> Result<Self, Failure> {
        let disk = RealDisk::shared();
        check_log_directory(&disk, &source)?;
        for directory in [source.snapshots(), source.logs()] {
            if !directory.is_dir() {
                return Err(Failure::unexpected(format!(
                    "{} is not a data directory: it has no version-2. Use the dataDir from \
                     zoo.cfg.",
                    directory.parent().unwrap_or(&directory).display()
                )));
            }
        }
        if source.data == source.log && snapshots_without_logs(&disk, &source)? >= 2 {
            return Err(Failure::usage(has_no_logs(&source)));
        }
        let backup = target.to_owned();
        let target = backup.join(names::VERSION_DIRECTORY);
        let create_error = |error: io::Error| Failure::of_file(&target, &error);
        fs::create_dir_all(&target).map_err(create_error)?;
        let same =
            |directory: PathBuf| fs::canonicalize(directory).ok() == fs::canonicalize(&target).ok();
        if same(source.snapshots()) || same(source.logs()) {
            return Err(Failure::usage("The backup directory must differ from the source"));
        }
        let Some(lock) = disk.lock(&target.join(names::LOCK)).map_err(create_error)? else {
            return Err(Failure::unexpected(format!(
                "{} is in use by another backup or server",
                target.display()
            )));
        };
        earlier::finish(&backup)?;
        let mut logs = BTreeMap::new();
        for entry in disk.list(&target).map_err(create_error)? {
            let path = target.join(&entry.name);
            if entry.name.starts_with(names::TEMPORARY_PREFIX) {
                disk.remove(&path).map_err(create_error)?;
            } else if names::is_standard_log_name(&entry.name)
                && let Some(zxid) = names::log_zxid(&entry.name)
            {
                let file = disk.open(&path, OpenMode::ReadWrite).map_err(create_error)?;
                let size = file.size().map_err(create_error)?;
                let mut bytes = LogWindow::of(file.clone()).map_err(create_error)?;
                let mut last_record = 0;
                let scanned = scan_bytes(&mut bytes, |record| last_record = record.offset as u64)
                    .map_err(create_error)?;
                let end = scanned.valid_end as u64;
                if size > end {
                    // A write was interrupted. The record is copied again.
                    file.set_size(end).and_then(|()| file.sync_data()).map_err(create_error)?;
                }
                logs.insert(
                    zxid,
                    CopiedLog {
                        end,
                        last_record,
                        last_zxid: scanned.last,
                        is_compared: false,
                        finished: None,
                        reported_corruption: None,
                    },
                );
            }
        }
        Ok(Self {
            disk,
            source,
            backup,
            target,
            logs,
            snapshots: BTreeMap::new(),
            corrupt_snapshots: BTreeMap::new(),
            has_warned_of_logs: false,
            has_warned_of_loss: false,
            has_warned_of_session_log: false,
            lock,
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
        pass.notes.extend(self.lock.warning.take());
        self.check_source(&mut pass)?;
        loop {
            let corrupt = self.corrupt_snapshots.len();
            // Logs come first, since a snapshot is useful only with the log after it.
            self.copy_logs(retain, &mut pass, progress)?;
            self.copy_snapshots(retain, &mut pass, progress)?;
            // An older snapshot replaces each corrupt one, and needs its logs, too.
            if retain.is_none() || self.corrupt_snapshots.len() == corrupt {
                break;
            }
        }
        self.copy_session_log(&mut pass);
        let newest_snapshot =
            self.snapshots.keys().filter_map(|name| names::snapshot_zxid(name)).max();
        pass.through = newest_snapshot.max(self.last_logged());
        Ok(pass)
    }

    /// Deletes all but the newest `retain` snapshots of the target, and the logs that only older
    /// ones need.
    ///
    /// # Errors
    /// The target cannot be read.
    pub fn retain(&mut self, retain: usize, calendar: &dyn Calendar) -> Result<(), Failure> {
        purge(&self.target, &self.target, retain, calendar, &mut io::sink(), &mut io::sink())?;
        let (disk, target) = (&self.disk, &self.target);
        let exists = |name: &str| disk.exists(&target.join(name)).unwrap_or(true);
        self.logs.retain(|zxid, _| exists(&names::log_name(*zxid)));
        self.snapshots.retain(|name, _| exists(name));
        Ok(())
    }

    /// Returns whether the source's snapshot directory or the last copied log is gone. A running
    /// server repairs that, so a failure of [`Backup::pass`] may be temporary.
    #[must_use]
    pub fn is_source_missing_files(&self) -> bool {
        let is_gone = |log: &Zxid| !self.source.logs().join(names::log_name(*log)).exists();
        !self.source.snapshots().exists() || self.logs.keys().next_back().is_some_and(is_gone)
    }

    /// Checks that the logs are still where they were named. A new server has none to go by, and a
    /// disk can go away or a configuration change while the backup runs.
    fn check_source(&mut self, pass: &mut Pass) -> Result<(), Failure> {
        check_log_directory(&self.disk, &self.source)?;
        // ZooKeeper keeps no record. A member without logs may have two snapshots: its first one,
        // and its leader's.
        let snapshots = snapshots_without_logs(&self.disk, &self.source)?;
        if snapshots >= 3 && self.source.data == self.source.log {
            return Err(Failure::usage(has_no_logs(&self.source)));
        }
        if snapshots > 0
            && self.logs.is_empty()
            && !std::mem::replace(&mut self.has_warned_of_logs, true)
        {
            pass.notes.push(format!(
                "{} has no transaction log yet. If the server has a separate dataLogDir, pass it \
                 with --log-dir, or use --config",
                self.source.logs().display()
            ));
        }
        Ok(())
    }

    /// Copies the session notes. No restore needs them, so a failure does not end the backup.
    fn copy_session_log(&mut self, pass: &mut Pass) {
        if let Err(error) = session_log::mirror(&self.disk, &self.source.logs(), &self.target)
            && !std::mem::replace(&mut self.has_warned_of_session_log, true)
        {
            pass.notes.push(format!(
                "Cannot copy {}: {error}. `oxkeeper history` will not show client addresses for \
                 this backup",
                self.source.logs().join(names::SESSIONS).display()
            ));
        }
    }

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

    fn copy_logs(
        &mut self,
        retain: Option<usize>,
        pass: &mut Pass,
        progress: OnProgress<'_>,
    ) -> Result<(), Failure> {
        let directory = self.source.logs();
        let entries =
            self.disk.list(&directory).map_err(|error| Failure::of_file(&directory, &error))?;
        let mut found: Vec<Zxid> = entries
            .iter()
            .filter(|entry| names::is_standard_log_name(&entry.name))
            .filter_map(|entry| names::log_zxid(&entry.name))
            .collect();
        found.sort();
        match self.compare_histories(&found)? {
            History::Same => self.has_warned_of_loss = false,
            History::Absent(common) if !self.has_lost_logs(&found)? => {
                self.set_history_aside(common, pass)?
            }
            History::Absent(_) if !std::mem::replace(&mut self.has_warned_of_loss, true) => {
                pass.notes.push(format!(
                    "{} has lost transaction logs. The backup keeps its copies",
                    directory.display()
                ));
            }
            History::Absent(_) => {}
            History::Fork(common) => self.set_history_aside(common, pass)?,
        }
        let first = self.first_needed_log(&found, retain)?;
        for (index, zxid) in found.iter().enumerate().filter(|(_, zxid)| Some(**zxid) >= first) {
            self.copy_log(*zxid, found.get(index + 1).is_some(), pass, progress)?;
        }
        Ok(())
    }

    /// Returns the first log of the source to copy, or `None` to copy all.
    fn first_needed_log(
        &self,
        logs: &[Zxid],
        retain: Option<usize>,
    ) -> Result<Option<Zxid>, Failure> {
        let Some(retain) = retain else { return Ok(None) };
        let snapshots = self.wanted_snapshots(Some(retain))?;
        let Some((oldest, _)) = snapshots.last().filter(|_| snapshots.len() == retain) else {
            return Ok(None);
        };
        // The last log that begins at or before the snapshot may contain transactions after it.
        let needed = logs.iter().copied().filter(|zxid| zxid <= oldest).max();
        // The logs in the target must continue without a gap, however long the backup was stopped.
        Ok(needed.map(|needed| {
            self.logs.keys().next().map_or(needed, |copied_log| needed.min(*copied_log))
        }))
    }

    fn copy_log(
        &mut self,
        zxid: Zxid,
        has_later_log: bool,
        pass: &mut Pass,
        progress: OnProgress<'_>,
    ) -> Result<(), Failure> {
        let name = names::log_name(zxid);
        let path = self.source.logs().join(&name);
        let read = |error: io::Error| Failure::of_file(&path, &error);
        let changed = match fs::metadata(&path).and_then(|metadata| metadata.modified()) {
            Ok(changed) => changed,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            Err(error) => return Err(read(error)),
        };
        if self.logs.get(&zxid).is_some_and(|copied_log| copied_log.finished == Some(changed)) {
            return Ok(());
        }
        let Some(source) = self.open_source(&path)? else { return Ok(()) };
        let target_path = self.target.join(&name);
        let written = |error: io::Error| Failure::of_file(&target_path, &error);
        let begin = self.logs.get(&zxid).map_or(0, |copied_log| copied_log.end);
        let mut tail = TailReader { file: &source, at: begin, window: FIRST_WINDOW_BYTES };
        if begin == 0 {
            let mut header = [0; FILE_HEADER.len()];
            let n = read_full(&*source, &mut header, 0).map_err(read)?;
            if n < header.len() || header[..4] != FILE_HEADER[..4] {
                return Ok(());
            }
            let target = self.disk.open(&target_path, OpenMode::Create).map_err(written)?;
            target.write_all_at(&header, 0).map_err(written)?;
            target.sync_data().map_err(written)?;
            self.disk.sync_directory(&self.target).map_err(written)?;
            if let Some(last) =
                self.last_logged().filter(|last| *last < zxid && !follows(*last, zxid))
            {
                pass.notes.push(format!(
                    "The backup has a gap between zxid {last} and {zxid}: the server no longer has \
                     these transactions. Back up more often, or raise autopurge.snapRetainCount"
                ));
            }
            tail.at = header.len() as u64;
            self.logs.insert(
                zxid,
                CopiedLog {
                    end: tail.at,
                    last_record: 0,
                    last_zxid: None,
                    is_compared: true,
                    finished: None,
                    reported_corruption: None,
                },
            );
        }
        let target = self.disk.open(&target_path, OpenMode::ReadWrite).map_err(written)?;
        let copied_log = self.logs.get_mut(&zxid).expect("the log was added with its header");
        let mut is_unsynced = false;
        let end = loop {
            let (bytes, records) = tail.next().map_err(read)?;
            if let Some((last_record, last_zxid)) = records.last {
                target.write_all_at(&bytes[..records.length], copied_log.end).map_err(written)?;
                progress(records.length as u64);
                is_unsynced = true;
                copied_log.last_record = copied_log.end + last_record;
                copied_log.last_zxid = Some(last_zxid);
                copied_log.end += records.length as u64;
                tail.at = copied_log.end;
                pass.transactions += records.count;
            } else {
                break records.end;
            }
        };
        if is_unsynced {
            target.sync_data().map_err(written)?;
        }
        copied_log.finished = (has_later_log && matches!(end, LogEnd::Clean | LogEnd::Torn { .. }))
            .then_some(changed);
        if let LogEnd::Corrupt(reason) = end
            && has_later_log
            && copied_log.reported_corruption.as_ref() != Some(&reason)
        {
            pass.notes.push(format!(
                "{} is corrupt after offset {}: {reason}",
                path.display(),
                copied_log.end
            ));
            copied_log.reported_corruption = Some(reason);
        }
        Ok(())
    }

    /// Compares the history of the source with the backup's. `found` are the logs of the source.
    fn compare_histories(&mut self, found: &[Zxid]) -> Result<History, Failure> {
        let mut common = None;
        let (mut is_shared, mut is_truncated) = (false, false);
        for zxid in self.logs.keys().copied().collect::<Vec<_>>() {
            if found.contains(&zxid) {
                let copied_log = self.logs[&zxid].last_zxid;
                let CommonPrefix::Through(shared) = self.last_common(zxid)? else { continue };
                common = shared.or(common);
                if shared != copied_log {
                    return Ok(History::Fork(common));
                }
                (is_shared, is_truncated) = (true, is_truncated && shared.is_none());
            } else {
                // A purge removes the oldest logs only.
                is_truncated |= found.first().is_some_and(|first| zxid > *first);
            }
        }
        if is_truncated {
            return Ok(History::Absent(common));
        }
        let Some(last) = self.last_logged().filter(|_| !is_shared) else {
            return Ok(History::Same);
        };
        // A purge keeps the log that was written when the oldest snapshot was taken. Without such a
        // log, the snapshot was restored.
        let oldest = self.wanted_snapshots(None)?.last().map(|(zxid, _)| *zxid);
        let was_restored = oldest.is_some_and(|oldest| {
            last >= oldest && found.first().is_none_or(|first| *first > oldest)
        });
        // Without a common transaction, logs that seem to follow may be of another history. A
        // restore could not tell them apart.
        let seems_to_follow =
            found.first().is_some_and(|first| last >= *first || follows(last, *first));
        Ok(if was_restored || seems_to_follow { History::Absent(None) } else { History::Same })
    }

    fn last_logged(&self) -> Option<Zxid> {
        self.logs.values().filter_map(|copied_log| copied_log.last_zxid).max()
    }

    /// Returns whether the logs that the source lacks were removed under the running server, whose
    /// history continues the backup's. `found` are its logs.
    fn has_lost_logs(&self, found: &[Zxid]) -> Result<bool, Failure> {
        let Some(last) = self.last_logged() else { return Ok(false) };
        let snapshots = self.wanted_snapshots(None)?;
        let oldest = self.logs.keys().next();
        let new_logs =
            found.iter().filter(|log| Some(*log) > oldest && !self.logs.contains_key(log));
        let new_snapshots = snapshots.iter().map(|(zxid, _)| zxid).filter(|zxid| **zxid > last);
        let next = new_logs.chain(new_snapshots).min();
        let is_repaired = gaps(&self.disk, &self.source)?.iter().any(|gap| {
            gap.covered_by >= last && snapshots.iter().any(|(zxid, _)| *zxid == gap.covered_by)
        });
        // Before the repair only the old files tell. A restore or a leader's snapshot replaces all
        // of them, and a truncation is followed by a new epoch.
        let is_copied = |(_, name): &(Zxid, String)| {
            size_and_mtime(&self.source.snapshots().join(name))
                == size_and_mtime(&self.target.join(name))
        };
        let is_unchanged = (snapshots.is_empty()
            || snapshots.iter().any(is_copied)
            || found.iter().any(|log| self.logs.contains_key(log)))
            && next.is_none_or(|next| next.epoch() == last.epoch());
        Ok(next.is_none_or(|next| *next > last) && (is_repaired || is_unchanged))
    }

    /// Compares a copied log with the source's log of the same name.
    fn last_common(&mut self, zxid: Zxid) -> Result<CommonPrefix, Failure> {
        let name = names::log_name(zxid);
        let path = self.source.logs().join(&name);
        let read = |error: io::Error| Failure::of_file(&path, &error);
        let copied_log = &self.logs[&zxid];
        let Some((_, changed)) = size_and_mtime(&path) else { return Ok(CommonPrefix::Purged) };
        if copied_log.finished == Some(changed) {
            return Ok(CommonPrefix::Through(copied_log.last_zxid));
        }
        let Some(source) = self.open_source(&path)? else { return Ok(CommonPrefix::Purged) };
        let target = self
            .disk
            .open(&self.target.join(&name), OpenMode::Read)
            .map_err(|error| self.failed(&name, &error))?;
        // A finished log changes only if a new leader truncates it, so all of it is compared.
        let from = if copied_log.finished.is_some() || !copied_log.is_compared {
            0
        } else {
            copied_log.last_record
        };
        if equal(&source, &target, from, copied_log.end).map_err(read)? {
            let copied_log = self.logs.get_mut(&zxid).expect("the log was looked up above");
            copied_log.is_compared = true;
            return Ok(CommonPrefix::Through(copied_log.last_zxid));
        }
        // No server empties a log or removes its header.
        if !equal(&source, &target, 0, FILE_HEADER.len() as u64).map_err(read)? {
            return Ok(CommonPrefix::Purged);
        }
        let mut source_bytes = LogWindow::of(source).map_err(read)?;
        let mut target_bytes = LogWindow::of(target).map_err(|error| self.failed(&name, &error))?;
        let mut last = None;
        let mut is_common = Ok(true);
        let mut encoded = Vec::new();
        let scanned = scan_bytes(&mut target_bytes, |record| {
            if !matches!(is_common, Ok(true)) {
                return;
            }
            encoded.clear();
            write_record(&mut encoded, record.payload);
            is_common = if record.end() <= source_bytes.length() {
                source_bytes.get(record.offset..record.end()).map(|bytes| bytes == encoded)
            } else {
                Ok(false)
            };
            if matches!(is_common, Ok(true)) {
                last = Some(record.zxid);
            }
        });
        scanned.map_err(|error| self.failed(&name, &error))?;
        is_common.map_err(read)?;
        Ok(CommonPrefix::Through(last))
    }

    /// Moves what the source's history does not contain into another directory, with all that its
    /// restore needs.
    fn set_history_aside(&mut self, common: Option<Zxid>, pass: &mut Pass) -> Result<(), Failure> {
        let is_common = |zxid: Zxid| common.is_some_and(|common| zxid <= common);
        let listed =
            self.disk.list(&self.target).map_err(|error| Failure::of_file(&self.target, &error))?;
        let snapshots =
            listed.into_iter().filter(|entry| names::is_standard_snapshot_name(&entry.name));
        let snapshots: Vec<(Zxid, String)> = snapshots
            .filter_map(|entry| Some((names::snapshot_zxid(&entry.name)?, entry.name)))
            .collect();
        let (common_logs, other_logs): (Vec<_>, Vec<_>) = self
            .logs
            .iter()
            .map(|(zxid, copied_log)| (*zxid, copied_log.last_zxid.unwrap_or(*zxid)))
            .partition(|(_, last)| is_common(*last));
        let base = snapshots.iter().filter(|(zxid, _)| is_common(*zxid)).max();
        let mut copied: Vec<String> = base.iter().map(|(_, name)| name.clone()).collect();
        if let Some((base, _)) = base {
            let first = common_logs.iter().rposition(|(zxid, _)| zxid <= base).unwrap_or(0);
            copied.extend(common_logs[first..].iter().map(|(zxid, _)| names::log_name(*zxid)));
        }
        let notes = [names::OLD_SESSION_LOG, names::SESSIONS].into_iter();
        copied.extend(notes.filter(|name| self.target.join(name).exists()).map(str::to_owned));
        let mut moved: Vec<String> = snapshots
            .iter()
            .filter(|(zxid, _)| !is_common(*zxid))
            .map(|(_, name)| name.clone())
            .collect();
        moved.extend(other_logs.iter().map(|(zxid, _)| names::log_name(*zxid)));
        let directory = earlier::set_aside(&self.backup, &copied, &moved)?;
        let newest_snapshot = snapshots.iter().map(|(zxid, _)| *zxid).max();
        let last = other_logs
            .iter()
            .map(|(_, last)| *last)
            .max()
            .max(newest_snapshot)
            .unwrap_or(Zxid::ZERO);
        let since =
            common.map_or("from the start".to_owned(), |common| format!("since zxid {common}"));
        pass.notes.push(format!(
            "The server's history differs from the backup {since}: it was restored, or a new \
             leader truncated its log. The previous history, up to zxid {last}, is kept in {}",
            directory.display()
        ));
        for (zxid, _) in other_logs {
            self.logs.remove(&zxid);
        }
        self.snapshots.retain(|name, _| !moved.contains(name));
        Ok(())
    }

    /// Returns the snapshots of the source that seem to be complete, the newest first: all, or
    /// `retain` of them.
    fn wanted_snapshots(&self, retain: Option<usize>) -> Result<Vec<(Zxid, String)>, Failure> {
        let directory = self.source.snapshots();
        let entries =
            self.disk.list(&directory).map_err(|error| Failure::of_file(&directory, &error))?;
        let mut found: Vec<(Zxid, String)> = entries
            .into_iter()
            .filter(|entry| names::is_standard_snapshot_name(&entry.name))
            .filter_map(|entry| Some((names::snapshot_zxid(&entry.name)?, entry.name)))
            .collect();
        found.sort();
        let wanted = found
            .into_iter()
            .rev()
            .filter(|(_, name)| self.may_be_complete(&directory.join(name), name));
        Ok(wanted.take(retain.unwrap_or(usize::MAX)).collect())
    }

    fn may_be_complete(&self, path: &Path, name: &str) -> bool {
        let Some(state) = size_and_mtime(path) else { return false };
        // Java writes a snapshot under its final name, so that it may still be incomplete.
        self.snapshots.get(name) == Some(&state)
            || self.corrupt_snapshots.get(name) != Some(&state)
                && snapshot::looks_complete(&self.disk, path).unwrap_or(false)
    }

    fn copy_snapshots(
        &mut self,
        retain: Option<usize>,
        pass: &mut Pass,
        progress: OnProgress<'_>,
    ) -> Result<(), Failure> {
        let directory = self.source.snapshots();
        // A new backup is useful as soon as it has the newest snapshot.
        for (_, name) in self.wanted_snapshots(retain)? {
            let path = directory.join(&name);
            let Some(state) = size_and_mtime(&path) else { continue };
            if self.snapshots.get(&name) == Some(&state) {
                continue;
            }
            let target = self.target.join(&name);
            if size_and_mtime(&target) == Some(state)
                && snapshot::verify(&self.disk, &target).is_ok()
            {
                self.snapshots.insert(name, state);
                continue;
            }
            let temporary = self.target.join(format!("{}{name}", names::TEMPORARY_PREFIX));
            if !copy_snapshot(&path, &temporary, state.1, progress)? {
                continue;
            }
            if let Err(error) = snapshot::verify(&self.disk, &temporary) {
                let _ = fs::remove_file(&temporary);
                // A Java server may still be writing it.
                if state.1.elapsed().is_ok_and(|age| age < FINISHED_AFTER) {
                    continue;
                }
                pass.notes.push(format!("Skipping corrupt snapshot {}: {error}", path.display()));
                self.corrupt_snapshots.insert(name, state);
                continue;
            }
            let renamed = self
                .disk
                .rename(&temporary, &target)
                .and_then(|()| self.disk.sync_directory(&self.target));
            renamed.map_err(|error| self.failed(&name, &error))?;
            self.snapshots.insert(name.clone(), state);
            pass.snapshots.push(name);
        }
        Ok(())
    }
}

/// How the history of the source relates to the backup's.
enum History {
    /// It continues the backup's.
    Same,
    /// It differs after this transaction, or has none in common with the backup.
    Fork(Option<Zxid>),
    /// It lacks the logs after this transaction, which no purge explains. This is a fork, unless
    /// they were lost.
    Absent(Option<Zxid>),
}

/// What a copied log has in common with the source's.
enum CommonPrefix {
    /// Its records up to this one, or none.
    Through(Option<Zxid>),
    /// The server has just purged its log, or somebody has emptied it.
    Purged,
}

/// Copies a file with its mtime. Returns false if the server has just purged it.
fn copy_snapshot(
    from: &Path,
    to: &Path,
    changed: SystemTime,
    progress: OnProgress<'_>,
) -> Result<bool, Failure> {
    let read = |error: io::Error| Failure::of_file(from, &error);
    let written = |error: io::Error| Failure::of_file(to, &error);
    let mut source = match File::open(from) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        source => source.map_err(read)?,
    };
    let mut target = File::create(to).map_err(written)?;
    let mut piece = vec![0; 1 << 20];
    loop {
        let n = match source.read(&mut piece) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            n => n.map_err(read)?,
        };
        if n == 0 {
            break;
        }
        target.write_all(&piece[..n]).map_err(written)?;
        progress(n as u64);
    }
    // Where the time cannot be set, the next run copies the snapshot again.
    let _ = target.set_modified(changed);
    target.sync_all().map_err(written)?;
    Ok(true)
}

/// Refuses a source whose dataDir has recorded other logs than those that were named.
fn check_log_directory(disk: &DiskRef, source: &Directories) -> Result<(), Failure> {
    let log_directory = LogDirectory::new(disk, source);
    let read_error = |error: io::Error| Failure::of_file(&source.logs(), &error);
    if let Some(record) = log_directory.unconfigured_log_directory().map_err(read_error)? {
        return Err(Failure::usage(format!(
            "{} has no transaction log: the server has dataLogDir={}. Pass that directory with \
             --log-dir, or use --config",
            source.snapshots().display(),
            record.directories.log.display()
        )));
    }
    match log_directory.check().map_err(read_error)? {
        None => Ok(()),
        Some(old @ Mismatch::Old { .. }) => {
            Err(Failure::unexpected(old.to_startup_error().to_string()))
        }
        Some(missing) => Err(Failure::usage(format!(
            "{missing} Check that the dataLogDir volume is mounted. Pass that directory with \
             --log-dir, or use --config"
        ))),
    }
}

/// Returns the number of snapshots of a source without any log; 0 if it has or has lost one, or if
/// [`check_log_directory`] has a record to go by.
fn snapshots_without_logs(disk: &DiskRef, source: &Directories) -> Result<usize, Failure> {
    let list = |directory: PathBuf| {
        disk.list(&directory).map_err(|error| Failure::of_file(&directory, &error))
    };
    let is_log = |name: &str| names::log_zxid(name).is_some() || Gap::parse(name).is_some();
    if list(source.logs())?.iter().any(|entry| is_log(&entry.name)) {
        return Ok(0);
    }
    let entries = list(source.snapshots())?;
    let has_file = |name: &str| entries.iter().any(|entry| entry.name == name);
    // While a history is replaced, its logs go before its snapshots.
    if has_file(names::ADOPTION_PLAN)
        || (source.data != source.log && has_file(names::LOG_DIRECTORY))
    {
        return Ok(0);
    }
    let snapshots = entries.iter().filter_map(|entry| names::snapshot_zxid(&entry.name));
    Ok(snapshots.collect::<BTreeSet<Zxid>>().len())
}

/// Returns the logs that the server has replaced with a snapshot.
fn gaps(disk: &DiskRef, source: &Directories) -> Result<Vec<Gap>, Failure> {
    let directory = source.logs();
    let entries = disk.list(&directory).map_err(|error| Failure::of_file(&directory, &error))?;
    Ok(entries.iter().filter_map(|entry| Gap::parse(&entry.name)).collect())
}

fn has_no_logs(source: &Directories) -> String {
    format!(
        "{} has snapshots and no transaction log, so the server has a dataLogDir. Pass that \
         directory with --log-dir, or use --config",
        source.snapshots().display()
    )
}

/// New records of a log.
struct NewRecords {
    /// Length of the complete records.
    length: usize,
    /// Number of complete records.
    count: u64,
    /// Position and zxid of the last one.
    last: Option<(u64, Zxid)>,
    /// What follows them.
    end: LogEnd,
}

/// Reads the records that are appended to a log.
struct TailReader<'a> {
    file: &'a FileRef,
    at: u64,
    window: usize,
}

impl TailReader<'_> {
    fn next(&mut self) -> io::Result<(Vec<u8>, NewRecords)> {
        loop {
            // The scanner expects a header before the records.
            let mut bytes = FILE_HEADER.to_vec();
            bytes.resize(FILE_HEADER.len() + self.window, 0);
            let n = read_full(&**self.file, &mut bytes[FILE_HEADER.len()..], self.at)?;
            bytes.truncate(FILE_HEADER.len() + n);
            let (mut last, mut count) = (None, 0);
            let scanned = scan(&bytes, |record| {
                last = Some(((record.offset - FILE_HEADER.len()) as u64, record.zxid));
                count += 1;
            });
            if last.is_none() && n == self.window && scanned.data_end > FILE_HEADER.len() {
                // The next record may be larger than the window.
                let head = &bytes[FILE_HEADER.len()..];
                let length = i32::from_be_bytes(head[8..12].try_into().expect("four bytes"));
                let wanted = usize::try_from(length).unwrap_or(0) + RECORD_OVERHEAD_BYTES;
                if wanted > self.window
                    && self.at + wanted as u64 <= self.file.size()?
                    && (wanted <= MAX_WINDOW_BYTES || self.has_valid_checksum(head, wanted)?)
                {
                    self.window = wanted;
                    continue;
                }
            }
            let length = scanned.valid_end - FILE_HEADER.len();
            bytes.drain(..FILE_HEADER.len());
            if last.is_some() {
                self.window = (self.window * 4).min(MAX_WINDOW_BYTES.max(self.window));
            }
            return Ok((bytes, NewRecords { length, count, last, end: scanned.end }));
        }
    }

    /// Verifies the checksum of the next record, which begins with `head`, without holding it. A
    /// corrupt length could otherwise ask for as much memory as the log is long.
    fn has_valid_checksum(&self, head: &[u8], bytes: usize) -> io::Result<bool> {
        let stored = u64::from_be_bytes(head[..8].try_into().expect("eight bytes"));
        let (at, mut log) = (self.at as usize, LogWindow::of(self.file.clone())?);
        let payload = at + RECORD_OVERHEAD_BYTES - 1..at + bytes - 1;
        Ok(payload.end <= log.length() && u64::from(log.sum(payload)?) == stored)
    }
}

/// Returns size and mtime, which identify a snapshot. `None` if the file does not exist.
fn size_and_mtime(path: &Path) -> Option<(u64, SystemTime)> {
    let metadata = fs::metadata(path).ok()?;
    Some((metadata.len(), metadata.modified().ok()?))
}

/// Returns whether two files have the same bytes in this range.
fn equal(left: &FileRef, right: &FileRef, from: u64, to: u64) -> io::Result<bool> {
    let mut at = from;
    let (mut a, mut b) = (vec![0; 1 << 20], vec![0; 1 << 20]);
    while at < to {
        let n = usize::try_from(to - at).unwrap_or(usize::MAX).min(a.len());
        if read_full(&**left, &mut a[..n], at)? != n
            || read_full(&**right, &mut b[..n], at)? != n
            || a[..n] != b[..n]
        {
            return Ok(false);
        }
        at += n as u64;
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_store::format::log::TXN_HEADER_BYTES;
    use oxkeeper_store::names::Compression;
    use oxkeeper_store::snapshot::{SnapshotEnd, SnapshotWriter};
    use oxkeeper_tree::{Tree, TreeOptions};
    use std::os::unix::fs::FileExt as _;

    struct NoCalendar;

    impl Calendar for NoCalendar {
        fn date(&self, _: i64) -> String {
            String::new()
        }
        fn short_date_long_time(&self, _: i64) -> String {
            String::new()
        }
        fn medium(&self, _: i64) -> String {
            String::new()
        }
    }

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
        backup.retain(3, &NoCalendar).unwrap();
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
        assert_eq!((pass.transactions, gaps, pass.notes.len()), (5, 4, 5), "{pass:?}");
    }
}
