//! `acceptedEpoch`, `currentEpoch` and `myid`: small files with a number.
//!
//! A damaged digit would go unnoticed, and files can be exchanged. So a member keeps a record of
//! itself beside them ([`crate::standing`]), which Java ignores.

use crate::disk::DiskRef;
use crate::names;
use crate::recovery::Damaged;
use crate::standing::{EpochNumbers, Judgement, Record, StartFindings, judge};
use crate::store::Logged;
use crate::txn_log::{is_no_space, replace, write_atomically};
use oxkeeper_proto::lineage::{Begins, Mark, Milestone, Standing};
use oxkeeper_proto::zxid::Zxid;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

const ACCEPTED: &str = "acceptedEpoch";
const CURRENT: &str = "currentEpoch";
const ACCEPTED_TEMPORARY: &str = "acceptedEpoch.tmp";
/// The announced epoch: its history is being written, while `currentEpoch` has the one before.
const CURRENT_TEMPORARY: &str = "currentEpoch.tmp";

/// What a member may claim when it starts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Epochs {
    /// The highest promised epoch.
    pub accepted: i64,
    /// The epoch of its history.
    pub current: i64,
    /// Whether the history is complete, which decides what the member's vote is worth.
    pub standing: Standing,
    /// The reason if `standing` is not [`Standing::Whole`], for the log; empty if there is none.
    pub reason: String,
    /// A log in the middle of the history is missing.
    pub has_hole: bool,
    /// The last transaction that is known to be committed.
    pub held: Option<Milestone>,
    /// The first transactions of the epochs that the record knows.
    pub begins: Begins,
}

/// Returns a committed transaction that is missing although later ones are there, or a log that was
/// removed before its end was in a snapshot.
fn missing_in(logged: &Logged, record: &Record) -> Option<Zxid> {
    let held = record.held.map_or(Zxid::ZERO, |held| held.zxid);
    let lost = record.lost_log.filter(|log| logged.behind < held && !logged.has_log(*log));
    let between = || record.begins.missing_in(logged.behind, &logged.begins, held);
    lost.or_else(between).or_else(|| logged.lacks(held).then_some(held))
}

/// The epoch files and the record of a directory. Clones share a lock for changes of the record.
#[derive(Clone)]
pub struct EpochFiles {
    disk: DiskRef,
    directory: PathBuf,
    /// The operator's file `initialize`, if a start has found one.
    initialize: Option<PathBuf>,
    changing: Arc<Mutex<()>>,
}

impl EpochFiles {
    pub(crate) fn new(disk: &DiskRef, directory: &Path, initialize: Option<PathBuf>) -> Self {
        Self {
            disk: disk.clone(),
            directory: directory.to_owned(),
            initialize,
            changing: Arc::default(),
        }
    }

    /// Decides what a member may claim, by its epoch files, its record and the findings of the
    /// start, and updates the files. `mark_at` looks up a transaction in the log, and `logged` is
    /// what the start has read.
    ///
    /// # Errors
    /// When a file cannot be read or written, or does not hold an epoch.
    pub fn load(
        &self,
        mut found: StartFindings,
        logged: &Logged,
        mark_at: impl FnOnce(Zxid) -> Mark,
    ) -> Result<Epochs, Damaged> {
        let _changing = self.lock();
        let numbers = EpochNumbers { accepted: self.read(ACCEPTED)?, current: self.read(CURRENT)? };
        let mut record = self.read_record();
        if let Some(held) = record.as_ref().and_then(|record| record.held) {
            found.mark_at_held = mark_at(held.zxid);
        }
        if let Some(record) = &mut record {
            if numbers.accepted == Some(record.accepted) {
                found.missing = missing_in(logged, record);
            } else if found.mark_at_held == Mark::UNKNOWN
                && record.held.is_some_and(|held| logged.goes_past(held.zxid))
            {
                // Java has been here since, and has truncated the history or continued a restored
                // one.
                record.held = None;
            }
        }
        let Judgement { standing, reason, accepted, current, held } =
            judge(numbers, record.as_ref(), &found);
        if record.is_none() && numbers.current.is_some_and(|file| file > accepted) {
            let file = numbers.current.unwrap_or_default();
            return Err(self.damaged(format!(
                "The accepted epoch, {accepted:x} is less than the current epoch, {file:x}"
            )));
        }
        let begins = match record.as_ref().filter(|_| reason.is_empty()) {
            Some(record) => record.begins.clone(),
            None => Begins::default(),
        };
        // During a synchronisation `currentEpoch` may be about to change.
        let is_changing = self.read(CURRENT_TEMPORARY)?.is_some();
        let next = record
            .as_ref()
            .filter(|_| is_changing)
            .map_or(current, |record| record.next.max(current));
        let new = Record {
            server: found.server,
            accepted,
            current,
            next,
            is_new: standing == Standing::New,
            held,
            begins,
            lost_log: None,
        };
        // The record is written first, so epoch files with less come from somebody else. But an
        // epoch that is given up must be gone by then: after a crash it would look like one that a
        // new member has reached since. A gap remains one until a leader has filled it.
        if standing != Standing::Gap {
            let gives_up = new.is_new && numbers.current.is_some_and(|file| file > current);
            (if gives_up { self.write_current(current) } else { Ok(()) })
                .and_then(|()| self.update_record(&new))
                .and_then(|()| {
                    if numbers.accepted == Some(accepted) {
                        Ok(())
                    } else {
                        self.write(ACCEPTED_TEMPORARY, ACCEPTED, accepted)
                    }
                })
                .and_then(|()| {
                    if numbers.current == Some(current) {
                        Ok(())
                    } else {
                        self.write_current(current)
                    }
                })
                .and_then(|()| self.end_initialize())
                .map_err(|error| self.unwritten("The epochs", &error))?;
        }
        Ok(Epochs {
            accepted,
            current,
            standing,
            reason,
            has_hole: found.missing.is_some(),
            held,
            begins: new.begins,
        })
    }

    /// Checks the record before a standalone server starts. Its files are those of a new member
    /// from then on.
    ///
    /// # Errors
    /// When the directory has held more before, or the record cannot be written.
    pub fn load_alone(&self, found: StartFindings, logged: &Logged) -> Result<(), Damaged> {
        let _changing = self.lock();
        let record = self.read_record().unwrap_or_else(|| self.record_of_files());
        if let Some(zxid) = found.unfinished.filter(|_| !found.is_initialized) {
            return Err(Damaged {
                reason: format!(
                    "The snapshot {zxid} was not finished, and the history behind an older one \
                     ends with {}.",
                    found.last
                ),
                remedy: "Restore the snapshot from a backup, or move it away to go on from the \
                         older one."
                    .to_owned(),
            });
        }
        let missing = missing_in(logged, &record);
        if let Some(zxid) = missing.filter(|_| !found.is_initialized) {
            return Err(Damaged {
                reason: format!("The log with {zxid} is gone, and later ones are there."),
                remedy: "Restore it from a backup. Only to go on without it: create the file \
                         `initialize` in dataLogDir (dataDir without one) and start again."
                    .to_owned(),
            });
        }
        let epoch = record.accepted.max(self.read(ACCEPTED).ok().flatten().unwrap_or(0));
        let had_more = record.held.is_some_and(|held| held.zxid > found.last)
            || (found.is_empty && epoch >= 1);
        if had_more && !found.is_initialized {
            let reached = record.held.map_or(Zxid::new(epoch as u32, 0), |held| held.zxid);
            return Err(Damaged {
                reason: format!(
                    "The history ends with {}, and had reached {reached} (by {}).",
                    Zxid(found.last.0.max(0)),
                    self.directory.join(names::EPOCHS).display()
                ),
                remedy: "Is the disk of dataLogDir mounted, and its line in the configuration? \
                         Only if an older copy was put here on purpose: create the file \
                         `initialize` in dataLogDir (dataDir without one) and start again."
                    .to_owned(),
            });
        }
        let held = record.held.filter(|_| !had_more);
        let says_the_same = record.is_new && held == record.held && self.initialize.is_none();
        let new = Record {
            is_new: true,
            lost_log: None,
            held,
            begins: record.begins.joined(logged.behind, logged.begins.clone()),
            ..record
        };
        let written = match self.update_record(&new) {
            // A server starts on a full disk, to serve reads. The earlier record only knows fewer
            // epochs.
            Err(error) if is_no_space(&error) && says_the_same => Ok(()),
            written => written.and_then(|()| self.end_initialize()),
        };
        written.map_err(|error| self.unwritten(names::EPOCHS, &error))
    }

    /// `initialize` counts once: it goes when the record says the same, and a power cut must not
    /// bring it back.
    fn end_initialize(&self) -> io::Result<()> {
        let Some(initialize) = &self.initialize else { return Ok(()) };
        match self.disk.remove(initialize) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => self.disk.sync_directory(initialize.parent().unwrap_or(&self.directory)),
        }
    }

    /// Promises an epoch, durably.
    pub fn set_accepted(&self, epoch: i64) -> io::Result<()> {
        let _changing = self.lock();
        self.write(ACCEPTED_TEMPORARY, ACCEPTED, epoch)?;
        self.change_record(|record| record.accepted = epoch)
    }

    /// Announces an epoch durably, before its first transaction is written. Both programs can start
    /// at any moment until [`EpochFiles::set_current`].
    pub fn announce_current(&self, epoch: i64) -> io::Result<()> {
        // The file is replaced atomically, since the history may need the epoch that was announced
        // before.
        write_atomically(
            &self.disk,
            &self.directory,
            CURRENT_TEMPORARY,
            epoch.to_string().as_bytes(),
        )
    }

    /// Returns the announced epoch, until it is the current one.
    ///
    /// # Errors
    /// When the file cannot be read.
    pub fn announced(&self) -> Result<Option<i64>, Damaged> {
        self.read(CURRENT_TEMPORARY)
    }

    /// Returns whether Java starts on a history that ends here. It refuses one that is ahead of
    /// `currentEpoch`, unless the epoch was announced.
    pub fn suit_java(&self, last: Zxid) -> bool {
        let reaches = |name| {
            self.read(name).ok().flatten().is_some_and(|epoch| epoch >= i64::from(last.epoch()))
        };
        last.0 <= 0
            || !self.disk.exists(&self.directory.join(CURRENT)).unwrap_or(true)
            || reaches(CURRENT)
            || reaches(CURRENT_TEMPORARY)
    }

    /// Makes an epoch that of the history, which must be durable. The server has led or was
    /// synchronised, so its history is complete.
    pub fn set_current(&self, epoch: i64) -> io::Result<()> {
        let _changing = self.lock();
        let Record { current, is_new, .. } =
            self.read_record().unwrap_or_else(|| self.record_of_files());
        // The record must know both epochs in case of a crash in between.
        self.change_record(|record| record.next = epoch)?;
        self.write_current(epoch)?;
        // Elections wait for this. An epoch that has grown says by itself that the history is
        // complete, and the next change of the record says it, too: [`EpochFiles::remember`] comes
        // soon.
        if is_new && epoch <= current {
            self.change_record(|record| (record.current, record.is_new) = (epoch, false))
        } else {
            Ok(())
        }
    }

    /// Records the last committed and durable transaction and the begins of the epochs. `server` is
    /// the number of a member; a standalone server has none.
    ///
    /// # Errors
    /// When the disk fails. The earlier record stays, which claims less.
    pub fn remember(
        &self,
        server: Option<i64>,
        held: Milestone,
        begins: &Begins,
        lost_log: Option<Zxid>,
    ) -> io::Result<()> {
        let _changing = self.lock();
        let known = self.read_record();
        let is_new = known.as_ref().map_or(server.is_none(), |record| record.is_new);
        let mut record = known.unwrap_or_else(|| self.record_of_files());
        record.is_new = is_new;
        // A standalone server knows only the epochs that it has begun itself.
        record.begins =
            if server.is_some() { begins.clone() } else { record.begins.extended(begins) };
        if held.mark != Mark::UNKNOWN || record.held.is_none_or(|known| known.zxid != held.zxid) {
            record.held = Some(held);
        }
        record.server = server.or(record.server);
        record.lost_log = lost_log;
        self.update_record(&record)
    }

    /// Records that the files are about to be replaced, by a restore for instance. Only the
    /// promised epoch still counts then.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn begin_anew(&self) -> io::Result<()> {
        let _changing = self.lock();
        let record = self.read_record().unwrap_or_else(|| self.record_of_files());
        self.write_record(&Record { is_new: true, held: None, begins: Begins::default(), ..record })
    }

    fn lock(&self) -> MutexGuard<'_, ()> {
        self.changing.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self, temporary: &str, name: &str, epoch: i64) -> io::Result<()> {
        replace(
            &self.disk,
            &self.directory,
            &self.directory.join(temporary),
            name,
            epoch.to_string().as_bytes(),
        )
    }

    fn write_current(&self, epoch: i64) -> io::Result<()> {
        write_atomically(&self.disk, &self.directory, CURRENT, epoch.to_string().as_bytes())?;
        match self.disk.remove(&self.directory.join(CURRENT_TEMPORARY)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    fn read(&self, name: &str) -> Result<Option<i64>, Damaged> {
        let bytes = match self.disk.read(&self.directory.join(name)) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(self.damaged(format!("{name} cannot be read: {error}"))),
        };
        match parse_epoch(&bytes) {
            Some(epoch) => Ok(Some(epoch)),
            // The file was half written at a power cut, and announces nothing.
            None if name == CURRENT_TEMPORARY => Ok(None),
            None => Err(self.damaged(format!("{name} does not hold an epoch"))),
        }
    }

    /// Reads the record. If `currentEpoch` has become the next one since, it is the current one.
    fn read_record(&self) -> Option<Record> {
        let mut record = Record::parse(&self.disk.read(&self.directory.join(names::EPOCHS)).ok()?)?;
        if record.next > record.current && self.read(CURRENT).ok().flatten() == Some(record.next) {
            (record.current, record.is_new) = (record.next, false);
        }
        Some(record)
    }

    /// Returns the record that the epoch files alone would give.
    fn record_of_files(&self) -> Record {
        let read = |name| self.read(name).ok().flatten().unwrap_or(0);
        let current = read(CURRENT);
        Record { accepted: read(ACCEPTED), current, next: current, ..Record::default() }
    }

    fn change_record(&self, change: impl FnOnce(&mut Record)) -> io::Result<()> {
        let mut record = self.read_record().unwrap_or_else(|| self.record_of_files());
        change(&mut record);
        self.write_record(&record)
    }

    /// Writes the record unless the file is the same.
    fn update_record(&self, record: &Record) -> io::Result<()> {
        let is_same = self
            .disk
            .read(&self.directory.join(names::EPOCHS))
            .is_ok_and(|bytes| bytes == record.to_text().as_bytes());
        if is_same { Ok(()) } else { self.write_record(record) }
    }

    fn write_record(&self, record: &Record) -> io::Result<()> {
        write_atomically(&self.disk, &self.directory, names::EPOCHS, record.to_text().as_bytes())
    }

    fn unwritten(&self, what: &str, error: &io::Error) -> Damaged {
        Damaged {
            reason: format!("{what} cannot be written: {error} (in {}).", self.directory.display()),
            remedy: "Make the directory writable, with free space, and start the server again."
                .to_owned(),
        }
    }

    fn damaged(&self, reason: String) -> Damaged {
        Damaged {
            reason: format!("{reason} (in {}).", self.directory.display()),
            remedy: "While the other members serve: move this version-2 directory aside, keep it, \
                     and start the server again; it will be synchronised. Otherwise put the epoch \
                     files of a copy back."
                .to_owned(),
        }
    }
}

/// Records in a `version-2` directory, created if needed, that its files are those of a new member.
/// To be called before a restored history is put there. The promised epoch still counts.
///
/// # Errors
/// When the disk fails.
pub fn begin_as_new_member(disk: &DiskRef, version_directory: &Path) -> io::Result<()> {
    disk.create_directories(version_directory)?;
    EpochFiles::new(disk, version_directory, None).begin_anew()
}

/// Reads the number in an epoch file: decimal digits, perhaps with a line end.
fn parse_epoch(bytes: &[u8]) -> Option<i64> {
    let digits = bytes.strip_suffix(b"\n").unwrap_or(bytes);
    let is_number = (1..=10).contains(&digits.len())
        && digits.iter().all(u8::is_ascii_digit)
        && (digits.len() == 1 || digits[0] != b'0');
    // An epoch is the upper half of a zxid, which is not negative.
    is_number
        .then(|| std::str::from_utf8(digits).ok()?.parse().ok())
        .flatten()
        .filter(|epoch| *epoch <= i64::from(i32::MAX))
}

/// Reads the number in `<dataDir>/myid`: the first line, which is not trimmed, as in Java.
pub fn read_my_id(disk: &DiskRef, data: &Path) -> Result<i64, String> {
    let path = data.join("myid");
    let bytes = disk.read(&path).map_err(|error| format!("{}: {error}", path.display()))?;
    let text = String::from_utf8_lossy(&bytes);
    let line = text.split(['\n', '\r']).next().unwrap_or_default();
    line.parse().map_err(|_| format!("{}: {line:?} is not a server id", path.display()))
}
