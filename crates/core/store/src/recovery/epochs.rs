//! The epoch files `acceptedEpoch` and `currentEpoch`: small files with one number.
//!
//! ZooKeeper's epoch files have no checksum, and nothing ties them to the logs beside them. A
//! changed digit or a restored backup would let a member claim more than it has. So a member also
//! writes a checksummed [`EpochRecord`], which Java ignores, and each start compares the two
//! ([`crate::recovery::verdict`]).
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
mod startup;

use self::election::ElectionState;
use crate::disk::atomic_file::write_atomically;
use crate::disk::stored::read_error;
use crate::disk::{DiskRef, Stored};
use crate::format::epoch_record::{EpochRecord, parse_epoch};
use crate::names::{self, ACCEPTED_EPOCH as ACCEPTED, CURRENT_EPOCH as CURRENT};
use crate::recovery::{Corrupt, Refusal};
use crate::txn_log::directory::LogDirectory;
use oxkeeper_base::unpoisoned;
use oxkeeper_proto::lineage::{EpochStarts, Mark, Milestone};
use oxkeeper_proto::zxid::Zxid;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

/// Announces an epoch whose transactions are being logged while `currentEpoch` is still lower.
const CURRENT_TEMPORARY: &str = "currentEpoch.tmp";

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
        record.had_other_quorum = state.had_other_quorum.unwrap_or(record.had_other_quorum);
        self.update_record(&record)
    }

    /// Records whether the other voters are a quorum without this server, unless the record says so
    /// already. `update` runs first. If it calls [`EpochFiles::record_committed`], the two values
    /// share one write.
    ///
    /// # Errors
    /// When the disk or `update` fails.
    pub fn record_other_quorum<T>(
        &self,
        had_other_quorum: Option<bool>,
        update: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<T> {
        self.lock().had_other_quorum = had_other_quorum;
        let outcome = update()?;

        let _changing = self.lock();
        if let Some(had_other_quorum) = had_other_quorum
            && let Some(record) = self.record_for_update()?
            && record.had_other_quorum != had_other_quorum
        {
            self.write_record(&EpochRecord { had_other_quorum, ..record })?;
        }
        Ok(outcome)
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
        self.write_record(&record.restored(current))
    }

    /// Removes the restore point (see [`EpochRecord::note_restore`]) before a restored member replaces its data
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

    fn read(&self, name: &str) -> Result<Option<i64>, Refusal> {
        match Stored::read(&*self.disk, &self.directory.join(name), parse_epoch) {
            Stored::Valid(epoch) => Ok(Some(epoch)),
            Stored::Missing => Ok(None),
            // The file was half written at a power cut, and announces nothing.
            Stored::Corrupt if name == CURRENT_TEMPORARY => Ok(None),
            Stored::Corrupt => {
                Err(Refusal::Invalid(self.corrupt(format!("Invalid epoch in {name}"))))
            }
            Stored::Unreadable(error) => {
                Err(Refusal::Io(self.corrupt(format!("Cannot read {name}: {error}"))))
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
