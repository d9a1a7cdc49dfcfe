//! The epoch files `acceptedEpoch` and `currentEpoch`: small files with one number.
//!
//! ZooKeeper's epoch files have no checksum, and nothing ties them to the logs beside them. A
//! changed digit or a restored backup would let a member claim more than it has. So a member also
//! writes a checksummed [`EpochRecord`], which Java ignores, and each start compares the two
//! ([`crate::recovery::standing`]).
//!
//! Each file is replaced atomically, but no two are replaced together. The writes here are ordered
//! so that after a crash between any two of them the member claims no more than it may.
//!
//! In this file, *the record* is `oxkeeper.epochs`, a *promise* is an accepted epoch, and a
//! *catch-up* is the synchronisation with a leader. An *announcement* is the file
//! `currentEpoch.tmp`; see [`EpochFiles::announce_current`].

mod copies;
mod election;
mod mismatches;
mod standalone;

use self::election::{ElectionState, History};
use crate::disk::atomic_file::write_atomically;
use crate::disk::stored::read_error;
use crate::disk::{DiskRef, Stored};
use crate::format::epoch_record::{EpochRecord, parse_epoch};
use crate::names::{self, ACCEPTED_EPOCH as ACCEPTED, CURRENT_EPOCH as CURRENT};
use crate::recovery::evidence::Evidence;
use crate::recovery::lost_state_files::unreadable_error;
use crate::recovery::standing::{Classification, EpochNumbers, StartupFindings, classify};
use crate::recovery::{Corrupt, LogSummary};
use crate::txn_log::directory::LogDirectory;
use oxkeeper_base::unpoisoned;
use oxkeeper_proto::lineage::{EpochStarts, Mark, Milestone, Standing};
use oxkeeper_proto::zxid::Zxid;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

/// Announces an epoch whose transactions are being logged while `currentEpoch` is still lower.
const CURRENT_TEMPORARY: &str = "currentEpoch.tmp";

/// The epochs and the state of the history with which a starting member may enter an election.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Epochs {
    /// The highest promised epoch.
    pub accepted: i64,
    /// The current epoch: that of the last leader with which the member has synchronised, or which
    /// it has been.
    pub current: i64,
    /// Whether the history is complete, which decides what the member's vote is worth.
    pub standing: Standing,
    /// What is wrong with the files; `None` if they are complete, or simply new.
    pub evidence: Option<Evidence>,
    /// Whether transactions are missing that a DIFF cannot supply, so that the member needs a
    /// snapshot from the leader.
    pub has_hole: bool,
    /// The last transaction that is known to be committed.
    pub last_committed: Option<Milestone>,
    /// The first transaction of each epoch, as far as the record lists them.
    pub epoch_starts: EpochStarts,
    /// Whether ZooKeeper logged the last digest of the recorded mismatch, which is still open.
    pub is_mismatch_from_zookeeper: bool,
    /// Whether the tree is an unconfirmed copy of a leader's.
    pub is_copy: bool,
}

/// Why a member's epochs were not loaded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EpochError {
    /// A file cannot be read or written. A later start may succeed.
    #[error("{0}")]
    Io(Corrupt),
    /// A file does not contain an epoch.
    #[error("{0}")]
    Invalid(Corrupt),
}

/// Looks for a hole in the committed history that zxids alone do not show. Any epoch may follow any
/// other, so a log file at the end of an epoch can vanish without a trace in the remaining logs.
/// Returns a zxid in the hole.
fn find_hole(logged: &LogSummary, record: &EpochRecord) -> Option<Zxid> {
    let committed = record.last_committed.map_or(Zxid::ZERO, |committed| committed.zxid);

    // The running server saw this log disappear, and no snapshot has covered it since.
    if let Some(log) = record.lost_log
        && logged.snapshot_zxid < committed
        && !logged.has_log(log)
    {
        return Some(log);
    }
    // The record lists an epoch whose first transaction is in no log.
    if let Some(first) =
        record.epoch_starts.missing_in(logged.snapshot_zxid, &logged.epoch_starts, committed)
    {
        return Some(first);
    }
    // The logs skip the last committed transaction itself.
    logged.lacks(committed).then_some(committed)
}

/// Returns whether the logs beside the record were replaced by another ensemble's. What the record
/// says about digests then does not apply: a JVM with another charset may have led an epoch with the
/// same number there. `accepted` is the content of `acceptedEpoch`. `mark` is the mark that the logs
/// have at the record's last committed zxid.
fn are_logs_replaced(record: &EpochRecord, accepted: Option<i64>, mark: Mark) -> bool {
    let recorded_mark = record.last_committed.map_or(Mark::UNKNOWN, |committed| committed.mark);
    if mark == Mark::UNKNOWN || recorded_mark == Mark::UNKNOWN {
        // Without marks to compare, only an `acceptedEpoch` below the record's shows a replacement.
        // A missing `acceptedEpoch` does not, because operators delete that file after epoch
        // errors.
        accepted.is_some_and(|accepted| accepted < record.accepted)
    } else {
        mark != recorded_mark
    }
}

/// Adds to `found` what the logs show about the transactions that the record lists. `accepted` is
/// the content of `acceptedEpoch`.
fn compare_with_logs(
    record: &mut EpochRecord,
    accepted: Option<i64>,
    logged: &LogSummary,
    mark_at: impl FnOnce(Zxid) -> Mark,
    found: &mut StartupFindings,
) {
    if let Some(committed) = record.last_committed {
        found.mark_at_last_committed = mark_at(committed.zxid);
    }

    if accepted >= Some(record.accepted) && !record.has_zookeeper_run(accepted) {
        // Nobody else has promised an epoch here since, so the record describes these logs.
        found.missing = find_hole(logged, record);
    } else if found.mark_at_last_committed == Mark::UNKNOWN
        && record.last_committed.is_some_and(|committed| logged.spans(committed.zxid))
    {
        // Java has run here since, and the logs continue without our last committed transaction:
        // Java has truncated the history or continued a restored one. That is no hole, and the
        // transaction must not be demanded of the next leader.
        record.last_committed = None;
    }
}

/// Records the *restore point*, the zxid at which restored data ends, if a new server's history is
/// only a snapshot. A restore is recognised by this result and not by a marker. That also covers
/// restores by earlier releases, and a snapshot that was copied in by hand.
fn note_restore(record: &mut EpochRecord, logged: &LogSummary) {
    let is_only_snapshot = logged.snapshot_zxid > Zxid::ZERO
        && logged.last == Milestone::unmarked(logged.snapshot_zxid);
    if record.is_new && record.last_committed.is_none() && is_only_snapshot {
        record.epoch_starts = EpochStarts::for_restored_snapshot(logged.snapshot_zxid);
    }
}

/// The epoch files and the record of a directory. Clones share a lock for changes of the record.
#[derive(Clone)]
pub struct EpochFiles {
    disk: DiskRef,
    directory: PathBuf,
    /// The operator's file `initialize`, if a start has found one.
    initialize: Option<PathBuf>,
    /// `oxkeeper.logdir`, which startup updates together with the epoch files.
    log_directory: Option<LogDirectory>,
    /// Locked while the record is read, changed and written back.
    changing: Arc<Mutex<ElectionState>>,
}

impl EpochFiles {
    pub(crate) fn new(disk: &DiskRef, directory: &Path, initialize: Option<PathBuf>) -> Self {
        Self {
            disk: disk.clone(),
            directory: directory.to_owned(),
            initialize,
            log_directory: None,
            changing: Arc::default(),
        }
    }

    /// Makes startup update `oxkeeper.logdir` together with the epoch files.
    pub(crate) fn with_log_directory(self, log_directory: LogDirectory) -> Self {
        Self { log_directory: Some(log_directory), ..self }
    }

    /// Decides what a starting member may claim, and writes that decision to the epoch files and
    /// the record. `logged` describes the logs that the start has read, and `mark_at` looks up a
    /// transaction in them.
    ///
    /// # Errors
    /// When a file cannot be read or written, or does not contain an epoch.
    pub fn load(
        &self,
        mut found: StartupFindings,
        logged: &LogSummary,
        mark_at: impl FnOnce(Zxid) -> Mark,
    ) -> Result<Epochs, EpochError> {
        let mut state = self.lock();
        let files = EpochNumbers { accepted: self.read(ACCEPTED)?, current: self.read(CURRENT)? };
        let mut record = match self.read_record() {
            Stored::Valid(record) => Some(record),
            Stored::Missing => None,
            Stored::Corrupt => {
                log::warn!("The state file {} is corrupt", self.record_path().display());
                found.corrupt_state_file = Some(names::EPOCH_RECORD);
                None
            }
            Stored::Unreadable(error) => return Err(EpochError::Io(unreadable_error(&error))),
        };
        let is_outdated =
            record.as_ref().is_some_and(|record| mismatches::is_outdated(record, logged));
        if let Some(record) = &mut record {
            compare_with_logs(record, files.accepted, logged, mark_at, &mut found);
        }

        let Classification { standing, evidence, accepted, current, last_committed } =
            classify(files, record.as_ref(), &found);
        debug_assert!(
            files.accepted <= Some(accepted)
                && record.as_ref().is_none_or(|record| record.accepted <= accepted),
            "epoch-promised-once: a start forgets no promise"
        );

        // If the files do not match the record, its list of epochs may describe another history.
        let epoch_starts = match &record {
            Some(record) if evidence.is_none() => record.epoch_starts.clone(),
            _ => EpochStarts::default(),
        };
        let own_record = record.as_ref().filter(|record| {
            !are_logs_replaced(record, files.accepted, found.mark_at_last_committed)
        });
        let is_last_committed_stale = last_committed.is_some()
            && own_record.is_some_and(|record| record.is_last_committed_stale || is_outdated);

        // An announcement is left by a catch-up that did not finish. The record must still explain
        // the epoch that `currentEpoch` was about to become.
        let is_announced = self.read(CURRENT_TEMPORARY)?.is_some();
        let next = match &record {
            Some(record) if is_announced => record.next.max(current),
            _ => current,
        };

        let mut new = EpochRecord {
            server: found.server,
            accepted,
            current,
            next,
            is_new: standing == Standing::New,
            is_discarded: false,
            last_committed,
            epoch_starts,
            is_last_committed_stale,
            mismatch: own_record.and_then(|record| record.mismatch).filter(|_| !is_outdated),
            is_mismatch_from_zookeeper: own_record
                .is_some_and(|record| record.is_mismatch_from_zookeeper),
            // A corrupt record may have said so.
            is_copy: record.as_ref().is_some_and(|record| record.is_copy)
                || found.corrupt_state_file == Some(names::EPOCH_RECORD),
            lost_log: None,
            utf8_epoch: own_record.and_then(|record| record.utf8_epoch),
            accepted_mismatch: None,
            reported_mismatch: None,
        };
        // Once this record is written, the files no longer show that ZooKeeper wrote last. So the
        // mismatch must be part of it.
        if found.is_written_by_zookeeper {
            new.mismatch = found.mismatch;
            new.is_mismatch_from_zookeeper = true;
        }
        note_restore(&mut new, logged);
        // The operator's override lets a restored server vote with its full epoch, so no restore
        // point is recorded. `db.autocreate` is no decision about a later `oxkeeper restore`.
        let is_allowed = found.is_allowed_by_operator && !found.has_restore_marker;
        if new.is_restored() && (found.is_initialized || is_allowed) {
            new.epoch_starts = EpochStarts::default();
        }

        // With a gap nothing is written. The old record is the evidence, and each start must find
        // the gap again until a leader has filled it (`gap-has-no-vote`).
        *state = ElectionState::default();
        if standing == Standing::Gap {
            state.history = History::Gap;
        } else {
            self.write_classification(files, &new, logged)
                .map_err(|error| EpochError::Io(self.write_failed("The epoch files", &error)))?;
        }

        Ok(Epochs {
            accepted,
            current,
            standing,
            evidence,
            // In these cases the member needs SNAP instead of DIFF. If logs are missing, the first
            // log that a DIFF writes would replace the evidence of that, and after a crash during
            // the DIFF the member would count as whole. A snapshot is installed all at once. If a
            // snapshot is unfinished, a DIFF would keep the log tail that this snapshot was to
            // replace.
            has_hole: found.missing.is_some()
                || (standing == Standing::Gap && found.missing_log.or(found.unfinished).is_some()),
            last_committed,
            epoch_starts: new.epoch_starts,
            is_mismatch_from_zookeeper: new.is_mismatch_from_zookeeper
                && new.mismatch.is_some_and(|range| range.end.is_none()),
            is_copy: new.is_copy,
        })
    }

    /// Returns whether the files show that a member without any log or snapshot has lost them.
    pub(crate) fn shows_loss(&self, server: Option<i64>) -> io::Result<bool> {
        let files = match (self.read(ACCEPTED), self.read(CURRENT)) {
            (Ok(accepted), Ok(current)) => EpochNumbers { accepted, current },
            (Err(EpochError::Io(error)), _) | (_, Err(EpochError::Io(error))) => {
                return Err(io::Error::other(error));
            }
            // `load` refuses the start, and the evidence must outlast the repair of that file.
            _ => return Ok(true),
        };

        let found = StartupFindings { is_empty: true, server, ..StartupFindings::default() };
        Ok(classify(files, self.record_for_update()?.as_ref(), &found).standing == Standing::Gap)
    }

    /// Makes the record and the epoch files agree with `new`. `files` is what the start found in
    /// the epoch files. Each of the writes is durable before the next begins.
    fn write_classification(
        &self,
        files: EpochNumbers,
        new: &EpochRecord,
        logged: &LogSummary,
    ) -> io::Result<()> {
        // 1. Lower a `currentEpoch` that a new member must not claim. If the record came first, a
        // crash would leave the record of a new member beside a higher `currentEpoch`. The next
        // start would conclude that the member has caught up with a leader since, and give it a
        // full vote.
        if new.is_new && files.current.is_some_and(|file| file > new.current) {
            self.write_current(new.current)?;
        }

        // 2. Write the record before any epoch file is created or raised. A missing or low
        // `acceptedEpoch` may be the only sign that the member is new, and a crash must not erase
        // that sign before the record says so. A crash after this step leaves `acceptedEpoch` below
        // the record, which again makes the member new.
        self.update_record_unless_implied(new)?;

        // 3. Raise `acceptedEpoch` before `currentEpoch`. A crash between the two must not leave
        // the current epoch above the accepted one: Java refuses to start on that
        // (`epochs-in-order`).
        if files.accepted != Some(new.accepted) {
            self.write_accepted(new.accepted)?;
        }

        // 4. Correct `currentEpoch`. A crash before this leaves the old number, which our next
        // start judges against the record. Java would believe it, so it must be right before the
        // member logs anything.
        if files.current != Some(new.current) {
            self.write_current(new.current)?;
        }

        // 5. Record the logs. Missing ones may be the reason why the member is new, so that
        // evidence must stay until step 2 is durable. A record that is current is left to the
        // first append, so that a member rejoins sooner.
        if let Some(log_directory) = &self.log_directory
            && !log_directory.is_current(logged.last.zxid)?
        {
            self.record_logs(logged)?;
        }

        // 6. Remove `initialize` last. If it went first, a crash would lose the operator's
        // confirmation while the old records still showed a gap.
        self.remove_initialize()
    }

    fn record_logs(&self, logged: &LogSummary) -> io::Result<()> {
        let Some(log_directory) = &self.log_directory else { return Ok(()) };
        log_directory.record_at_startup(&log_directory.logs()?, logged.last.zxid)
    }

    /// Removes the operator's file `initialize`, if the start has found one.
    fn remove_initialize(&self) -> io::Result<()> {
        let Some(initialize) = &self.initialize else { return Ok(()) };
        // The file confirms one start only, so its removal must be durable. If a power cut brought
        // it back, it would excuse a later loss that the operator has never seen.
        match self.disk.remove(initialize) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => self.disk.sync_directory(initialize.parent().unwrap_or(&self.directory)),
        }
    }

    /// Records the last committed transaction and the first transaction of each epoch. `server` is
    /// the id of a member; a standalone server has none.
    ///
    /// `last_committed` must be durable in the log. Otherwise a power cut could leave the record
    /// ahead of the log, and the next start would report a gap.
    ///
    /// # Errors
    /// When the disk fails. The earlier record stays, which claims less.
    pub fn record_committed(
        &self,
        server: Option<i64>,
        last_committed: Milestone,
        epoch_starts: &EpochStarts,
        lost_log: Option<Zxid>,
    ) -> io::Result<()> {
        let state = self.lock();
        let is_standalone = server.is_none();
        let mut record = match self.record_for_update()? {
            Some(record) => record,
            None => EpochRecord { is_new: is_standalone, ..self.record_of_files()? },
        };

        // A start that could not read the record has not updated it.
        if state.is_standalone {
            record.mark_standalone();
        }

        // A standalone server passes only the epochs that it has begun itself.
        record.epoch_starts = if is_standalone {
            record.epoch_starts.extended(epoch_starts)
        } else {
            epoch_starts.clone()
        };

        let is_same = record.last_committed.is_some_and(|known| known.zxid == last_committed.zxid);
        record.is_last_committed_stale &= is_same;

        // The mark is unknown if only a snapshot has the transaction. Do not lose a known one.
        let would_lose_mark = is_same && last_committed.mark == Mark::UNKNOWN;
        if !would_lose_mark {
            record.last_committed = Some(last_committed);
        }

        record.server = server.or(record.server);
        record.lost_log = lost_log;
        self.update_record(&record)
    }

    /// Records that the leader of an epoch hashes paths in UTF-8. Writes only if that is new.
    ///
    /// # Errors
    /// When the disk fails. The earlier record stays.
    pub fn record_utf8_epoch(&self, epoch: u32) -> io::Result<()> {
        let _changing = self.lock();
        // Without a record, write nothing. One that is derived from the epoch files would not say
        // that the member is new.
        let Some(record) = self.record_for_update()? else { return Ok(()) };

        // Never lower the epoch. If a log is missing, digests match only up to the gap, so `epoch`
        // may be older than the recorded one. With that older epoch, the next start could blame the
        // digest mismatch after the gap on a JVM's charset, and overlook the gap.
        let utf8_epoch = record.utf8_epoch.max(Some(epoch));
        self.update_record(&EpochRecord { utf8_epoch, ..record })
    }

    /// Returns the epoch of [`EpochFiles::record_utf8_epoch`], unless the files beside the record
    /// were replaced. `mark_at` looks up a transaction in the logs.
    pub fn utf8_epoch(&self, mark_at: impl FnOnce(Zxid) -> Mark) -> Option<u32> {
        self.read_if_own(mark_at, |record| record.utf8_epoch)
    }

    /// Returns a value of the record, unless the files beside the record were replaced.
    fn read_if_own<T>(
        &self,
        mark_at: impl FnOnce(Zxid) -> Mark,
        value_of: impl FnOnce(&EpochRecord) -> Option<T>,
    ) -> Option<T> {
        let record = match self.read_record() {
            Stored::Valid(record) => record,
            // `load` and `load_standalone` decide what a corrupt or unreadable record means.
            Stored::Missing | Stored::Corrupt | Stored::Unreadable(_) => return None,
        };

        // The value is usually absent, which saves the search of the log.
        let value = value_of(&record)?;
        let mark = record.last_committed.map_or(Mark::UNKNOWN, |at| mark_at(at.zxid));
        (!are_logs_replaced(&record, self.read(ACCEPTED).ok().flatten(), mark)).then_some(value)
    }

    /// Records that the history is about to be replaced, by a restore for instance. The member
    /// becomes new, and only its promise still counts.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn reset(&self) -> io::Result<()> {
        let _changing = self.lock();
        let record = self.record_or_files()?;

        // ZooKeeper may have raised `currentEpoch` above the record's epoch, so store the higher
        // one. Otherwise the next start would conclude from the higher `currentEpoch` that the
        // member has synced with a leader after the restore, and is no longer new.
        let current = record.current.max(self.read_for_update(CURRENT)?);
        self.write_record(&EpochRecord {
            is_new: true,
            is_discarded: false,
            current,
            next: current,
            last_committed: None,
            epoch_starts: EpochStarts::default(),
            mismatch: None,
            is_copy: false,
            utf8_epoch: None,
            accepted_mismatch: None,
            reported_mismatch: None,
            ..record
        })
    }

    /// Removes the restore point (see `note_restore`) before a restored member replaces its data
    /// with a leader's. Otherwise, after a crash, the restore point would count as the beginning of
    /// the leader's history.
    pub(crate) fn clear_restore_point(&self) -> io::Result<()> {
        let _changing = self.lock();
        match self.record_for_update()?.filter(EpochRecord::is_restored) {
            Some(record) => {
                self.write_record(&EpochRecord { epoch_starts: EpochStarts::default(), ..record })
            }
            None => Ok(()),
        }
    }

    fn lock(&self) -> MutexGuard<'_, ElectionState> {
        unpoisoned(self.changing.lock())
    }

    fn write_accepted(&self, epoch: i64) -> io::Result<()> {
        write_atomically(&self.disk, &self.directory, ACCEPTED, epoch.to_string().as_bytes())
    }

    fn write_current(&self, epoch: i64) -> io::Result<()> {
        write_atomically(&self.disk, &self.directory, CURRENT, epoch.to_string().as_bytes())?;
        self.remove_announcement()
    }

    /// Removes `currentEpoch.tmp`. `currentEpoch` must be durable: a crash in the other order would
    /// leave a log whose epoch neither file has, and Java would not start. The removal needs no
    /// fsync, since an announcement by itself claims nothing.
    fn remove_announcement(&self) -> io::Result<()> {
        match self.disk.remove(&self.directory.join(CURRENT_TEMPORARY)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    fn read(&self, name: &str) -> Result<Option<i64>, EpochError> {
        match Stored::read(&*self.disk, &self.directory.join(name), parse_epoch) {
            Stored::Valid(epoch) => Ok(Some(epoch)),
            Stored::Missing => Ok(None),
            // The file was half written at a power cut, and announces nothing.
            Stored::Corrupt if name == CURRENT_TEMPORARY => Ok(None),
            Stored::Corrupt => {
                Err(EpochError::Invalid(self.corrupt(format!("Invalid epoch in {name}"))))
            }
            Stored::Unreadable(error) => {
                Err(EpochError::Io(self.corrupt(format!("Cannot read {name}: {error}"))))
            }
        }
    }

    /// Reads an epoch file for a change of the record. A missing or corrupt one counts as 0.
    fn read_for_update(&self, name: &str) -> io::Result<i64> {
        let path = self.directory.join(name);
        match Stored::read(&*self.disk, &path, parse_epoch) {
            Stored::Valid(epoch) => Ok(epoch),
            Stored::Missing | Stored::Corrupt => Ok(0),
            Stored::Unreadable(error) => Err(read_error(&path, &error)),
        }
    }

    fn record_path(&self) -> PathBuf {
        self.directory.join(names::EPOCH_RECORD)
    }

    /// Reads the record. If `currentEpoch` has reached the record's `next`, applies the update that
    /// [`EpochFiles::set_current`] has put off. The error of an unreadable file names that file.
    fn read_record(&self) -> Stored<EpochRecord> {
        let path = self.record_path();
        let mut record = match Stored::read(&*self.disk, &path, EpochRecord::parse) {
            Stored::Valid(record) => record,
            Stored::Unreadable(error) => return Stored::Unreadable(read_error(&path, &error)),
            other => return other,
        };

        if record.next > record.current {
            match self.read_for_update(CURRENT) {
                Ok(current) if current == record.next => {
                    record.current = current;
                    record.is_new = false;
                }
                Ok(_) => {}
                Err(error) => return Stored::Unreadable(error),
            }
        }
        Stored::Valid(record)
    }

    /// Reads the record for a change; `None` if it is missing. A failed read is an error, because a
    /// record that is written without the old content would lose the signs of lost data.
    fn record_for_update(&self) -> io::Result<Option<EpochRecord>> {
        match self.read_record() {
            Stored::Valid(record) => Ok(Some(record)),
            Stored::Missing => Ok(None),
            // A member with a gap starts without replacing a corrupt record. It must still be new
            // at best after the first change.
            Stored::Corrupt => {
                Ok(Some(EpochRecord { is_new: true, is_copy: true, ..self.record_of_files()? }))
            }
            Stored::Unreadable(error) => Err(error),
        }
    }

    /// Reads the record for a change, or derives one from the epoch files if it is missing.
    fn record_or_files(&self) -> io::Result<EpochRecord> {
        self.record_for_update()?.map_or_else(|| self.record_of_files(), Ok)
    }

    /// Returns the record that the epoch files alone would give.
    fn record_of_files(&self) -> io::Result<EpochRecord> {
        let accepted = self.read_for_update(ACCEPTED)?;
        let current = self.read_for_update(CURRENT)?;
        Ok(EpochRecord { accepted, current, next: current, ..EpochRecord::default() })
    }

    /// Writes the record unless the file already has these bytes.
    fn update_record(&self, record: &EpochRecord) -> io::Result<()> {
        let stored = self.disk.read(&self.record_path());
        let is_same = stored.is_ok_and(|bytes| bytes == record.to_text().as_bytes());
        if is_same { Ok(()) } else { self.write_record(record) }
    }

    fn write_record(&self, record: &EpochRecord) -> io::Result<()> {
        write_atomically(
            &self.disk,
            &self.directory,
            names::EPOCH_RECORD,
            record.to_text().as_bytes(),
        )
    }

    fn write_failed(&self, what: &str, error: &io::Error) -> Corrupt {
        Corrupt {
            reason: format!("{what} cannot be written: {error} (in {}).", self.directory.display()),
            remedy:
                "Make sure that the directory is writable and has free space, then restart the \
                 server."
                    .to_owned(),
        }
    }

    fn corrupt(&self, reason: String) -> Corrupt {
        Corrupt {
            reason: format!("{reason} (in {}).", self.directory.display()),
            remedy:
                "If the other servers have the data, run `oxkeeper discard --config ZOO_CFG`, and \
                 restart the server. Otherwise restore the ensemble from this server's files; see \
                 docs/runbooks/recover.md."
                    .to_owned(),
        }
    }
}

/// Records in a `version-2` directory, created if needed, that its files are those of a new member.
/// To be called before a restored history is put there. The promised epoch still counts.
///
/// # Errors
/// When the disk fails.
pub fn mark_as_new_member(disk: &DiskRef, version_directory: &Path) -> io::Result<()> {
    disk.create_directories(version_directory)?;
    EpochFiles::new(disk, version_directory, None).reset()
}
