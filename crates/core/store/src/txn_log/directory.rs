//! Detects a missing or mismatched `dataLogDir` through a marker file, `oxkeeper.logdir` (the
//! *record*).
//!
//! Nothing in ZooKeeper's files ties `dataDir` to `dataLogDir`. Snapshots without their logs look
//! like a server that had nothing more to write, and a restored snapshot beside the old logs looks
//! like one that is behind them. The record tells these apart, and a start, a backup, a restore and
//! `preflight` all judge by [`LogDirectory::check`].
//!
//! The log directory is recognised by a log that must be in it, and not by its path. So both
//! directories can be moved, copied or mounted elsewhere, and the logs can be moved by hand. The
//! paths in the record are used only to advise the operator. A server with one directory needs no
//! record, and has none.
//!
//! The record is one file that is replaced atomically, and it never claims more than is durable: it
//! names a log after that log's fsync, and stops naming it before the log is removed.
//!
//! # Format
//!
//! ```text
//! oxkeeper.logdir 1
//! dataDir /var/lib/zookeeper
//! dataLogDir /mnt/log
//! open 100000001
//! CHECKSUM
//! ```
//!
//! Unknown keys are ignored. Rule 2 below also applies if the file is corrupt, and a member without
//! any log is then `new` at best. An unreadable file stops a member and the tools, but not a
//! standalone server.
//!
//! | state line | meaning | written |
//! |---|---|---|
//! | none | no log yet | at a start without logs; before replaced data is moved aside; after a repair that covers all logs |
//! | `open Z` | `log.Z` exists; the last zxid is unknown | after the first log fsync of a run or repair (even with `forceSync=no`), before the acknowledgement |
//! | `closed Z E` | `log.Z` exists; the last zxid is E | at startup, unless a member's record already names the newest log; at a clean shutdown; before truncation; after replacement |
//! | `restored S T` | `snapshot.S` was restored at time T | by `oxkeeper restore`, even without `dataLogDir` |
//!
//! `oxkeeper.logdir` records only the first log of a run, so log rolls never wait for the snapshot
//! disk. A failure to write the file is only a warning.
//!
//! To decide whether logs are missing from `dataLogDir`, the server applies the first matching
//! rule. Z, E, S and T are the values of the state line in `oxkeeper.logdir`.
//!
//! 1. Without a snapshot, the directory counts as deliberately wiped.
//! 2. Without `oxkeeper.logdir`, as after ZooKeeper or 0.1.0, logs count as missing if there are
//!    none and the recorded last committed zxid is newer than the snapshot.
//! 3. Existing logs are accepted if ZooKeeper has since accepted an epoch here, because its leader
//!    may have truncated them.
//! 4. In state `restored`, with S still the newest snapshot, startup fails if the next transaction
//!    is older than T or in a log that spans S. Such logs predate the restore.
//! 5. The directory is accepted if `log.Z` is present or moved aside, or if it was purged: a
//!    snapshot covers Z and later logs exist.
//! 6. In state `closed`, the directory is accepted if a snapshot reaches the last zxid E, because
//!    no transaction is then lost.
//! 7. Otherwise, in state `open` or `closed`, logs are missing. A standalone server does not start,
//!    and an ensemble member needs a snapshot before it can vote.
//!
//! The `initialize` file overrides the log directory check for one start. ZooKeeper does not update
//! `oxkeeper.logdir`, so a log disk lost between a ZooKeeper run and the next Oxkeeper start may go
//! unnoticed.

use crate::disk::atomic_file::{next_version_path, rename_into_place, write_durably};
use crate::disk::stored::{checked_text, read_error};
use crate::disk::{Directories, DiskRef, Entry, Stored};
use crate::format::epoch_record::{EpochRecord, parse_epoch};
use crate::format::log::{scan_bytes, time_of};
use crate::format::{Corrupt, checksum};
use crate::names;
use crate::txn_log::reader::LogFile;
use oxkeeper_proto::zxid::Zxid;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

const HEADER_LINE: &str = "oxkeeper.logdir 1";

/// The content of `oxkeeper.logdir`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogDirectoryRecord {
    /// The absolute paths of `dataDir` and `dataLogDir` when the record was written.
    pub directories: Directories,
    /// What the log directory held.
    pub logs: LogState,
}

/// What a log directory held when the record was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogState {
    /// The record names no log, so no particular log is required.
    None,
    /// The log with this first zxid existed, and a server was appending. The history may have grown
    /// by any amount since.
    Open(Zxid),
    /// The log `newest` existed, no server was appending, and the history ended with `end`.
    Closed {
        /// The zxid in the name of the log.
        newest: Zxid,
        /// The last transaction.
        end: Zxid,
    },
    /// No log: a restore has made a snapshot the whole history, and no server has started since.
    Restored {
        /// The zxid of the snapshot.
        snapshot: Zxid,
        /// The time of the restore, in milliseconds since 1970.
        time_ms: i64,
    },
}

impl LogState {
    /// Describes a history that is not being written.
    pub(crate) fn closed(newest: Option<Zxid>, end: Zxid) -> Self {
        newest.map_or(Self::None, |newest| Self::Closed { newest, end })
    }

    fn newest(self) -> Option<Zxid> {
        match self {
            Self::Open(newest) | Self::Closed { newest, .. } => Some(newest),
            Self::None | Self::Restored { .. } => None,
        }
    }
}

impl LogDirectoryRecord {
    /// Reads a record; `None` if it is corrupt.
    fn parse(bytes: &[u8]) -> Option<Self> {
        let mut lines = checked_text(bytes)?.split('\n');
        if lines.next() != Some(HEADER_LINE) {
            return None;
        }

        let zxid = |text: &str| i64::from_str_radix(text, 16).ok().map(Zxid);
        let mut data = None;
        let mut log = None;
        let mut logs = LogState::None;
        for line in lines {
            match line.split_once(' ')? {
                ("dataDir", path) => data = Some(path.into()),
                ("dataLogDir", path) => log = Some(path.into()),
                ("open", newest) => logs = LogState::Open(zxid(newest)?),
                ("closed", value) => {
                    let (newest, end) = value.split_once(' ')?;
                    logs = LogState::Closed { newest: zxid(newest)?, end: zxid(end)? };
                }
                ("restored", value) => {
                    let (snapshot, time) = value.split_once(' ')?;
                    logs = LogState::Restored {
                        snapshot: zxid(snapshot)?,
                        time_ms: time.parse().ok()?,
                    };
                }
                // Written by a later version.
                _ => {}
            }
        }

        Some(Self { directories: Directories { data: data?, log: log? }, logs })
    }

    fn to_text(&self) -> String {
        let line = |path: &Path| path.to_string_lossy().replace('\n', "\u{fffd}");
        let Directories { data, log } = &self.directories;
        let logs = match self.logs {
            LogState::None => String::new(),
            LogState::Open(newest) => format!("\nopen {newest:x}"),
            LogState::Closed { newest, end } => format!("\nclosed {newest:x} {end:x}"),
            LogState::Restored { snapshot, time_ms } => {
                format!("\nrestored {snapshot:x} {time_ms}")
            }
        };

        let body = format!("{HEADER_LINE}\ndataDir {}\ndataLogDir {}{logs}", line(data), line(log));
        format!("{body}\n{}\n", checksum(&body))
    }
}

/// Why a log directory is not the one that belongs to a data directory. Its `Display` text gives
/// only the cause, because a start, a backup and a restore need different remedies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Mismatch {
    /// A log that the server has written is not there.
    Missing {
        /// The directory in which it was sought.
        directory: PathBuf,
        /// The zxid in its name.
        log: Zxid,
        /// The `dataLogDir` to which it was written.
        written_to: PathBuf,
    },
    /// There is no log at all, although `oxkeeper.epochs` names a committed transaction after the
    /// newest snapshot. This detects the loss in a directory without `oxkeeper.logdir`.
    Empty {
        /// The directory in which logs were sought.
        directory: PathBuf,
        /// That transaction.
        reached: Zxid,
    },
    /// A log from before a restore has transactions after the restored snapshot. Replaying them
    /// would undo the restore.
    Old {
        /// The log.
        log: PathBuf,
        /// The zxid of the snapshot.
        restored: Zxid,
    },
}

impl fmt::Display for Mismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Missing { directory, log, written_to } => write!(
                f,
                "The transaction logs are missing: {} does not contain {}, which the server wrote \
                 with dataLogDir={}.",
                directory.display(),
                names::log_name(*log),
                written_to.display()
            ),
            Self::Empty { directory, reached } => write!(
                f,
                "The transaction logs are missing: {} contains none, but this server had reached \
                 zxid {reached}.",
                directory.display()
            ),
            Self::Old { log, restored } => write!(
                f,
                "Stale transaction log: the restore to zxid {restored} did not include this \
                 dataLogDir. {} predates the restore and would undo it.",
                log.display()
            ),
        }
    }
}

impl Mismatch {
    /// Adds the remedy for somebody who wants to start a server.
    pub fn to_startup_error(&self) -> Corrupt {
        let remedy = match self {
            Self::Missing { .. } | Self::Empty { .. } => {
                "Check that dataLogDir is configured and its disk is mounted. If dataLogDir was \
                 changed, move the `log.*` files to its version-2 directory. Only if the logs are \
                 permanently lost: create the file `initialize` in dataLogDir (or dataDir, if that \
                 is not set) and restart."
            }
            Self::Old { .. } => {
                "Restore again with --config or --log-dir and with --move-aside, or move the \
                 version-2 directory in dataLogDir aside. Only if you want these logs replayed on \
                 top of the restored data: create the file `initialize` in dataLogDir and restart."
            }
        };
        Corrupt { reason: self.to_string(), remedy: remedy.to_owned() }
    }
}

/// Reads, checks and updates `oxkeeper.logdir` for one pair of `dataDir` and `dataLogDir`.
#[derive(Clone)]
pub struct LogDirectory {
    disk: DiskRef,
    directories: Directories,
}

impl LogDirectory {
    /// Creates the value without reading or writing any file.
    pub fn new(disk: &DiskRef, directories: &Directories) -> Self {
        Self { disk: disk.clone(), directories: directories.clone() }
    }

    /// Reads the record.
    pub fn record(&self) -> Stored<LogDirectoryRecord> {
        Stored::read(&*self.disk, &self.path(), LogDirectoryRecord::parse)
    }

    /// Reads the record for a tool, which has nothing to compare if it is missing or corrupt.
    fn record_if_valid(&self) -> io::Result<Option<LogDirectoryRecord>> {
        match self.record() {
            Stored::Valid(record) => Ok(Some(record)),
            Stored::Missing | Stored::Corrupt => Ok(None),
            Stored::Unreadable(error) => Err(read_error(&self.path(), &error)),
        }
    }

    /// Compares the log directory with the record. Changes nothing, and a server may be running.
    ///
    /// # Errors
    /// When the record, a directory or a log cannot be read. A directory that does not exist counts
    /// as empty.
    pub fn check(&self) -> io::Result<Option<Mismatch>> {
        // A running server changes the record before it removes the log that it names. So the
        // result counts only if the record is the same afterwards.
        let record = self.record_if_valid()?;
        let mismatch = self.compare(record.clone())?;
        Ok(if record == self.record_if_valid()? { mismatch } else { None })
    }

    /// Compares the log directory with `record`, or only with `oxkeeper.epochs` if there is none.
    pub(crate) fn compare(
        &self,
        record: Option<LogDirectoryRecord>,
    ) -> io::Result<Option<Mismatch>> {
        self.check_no_log_copy()?;

        // A running server writes a snapshot before it purges, so the logs are listed first.
        let logs = self.logs()?;
        let entries = self.list(&self.directories.snapshots())?;
        let snapshot = entries.iter().filter_map(|entry| names::snapshot_zxid(&entry.name)).max();
        let is_changing = entries.iter().any(|entry| entry.name == names::ADOPTION_PLAN);

        // An unmounted log disk leaves the snapshots in place. So if there is no snapshot, the
        // history was removed on purpose, and the rules for empty directories apply. There is also
        // no result while the files are changing.
        let Some(snapshot) = snapshot else { return Ok(None) };
        if is_changing {
            return Ok(None);
        }

        let directory = self.directories.logs();
        let epochs = self.read_epoch_file(names::EPOCH_RECORD, EpochRecord::parse);
        let Some(record) = record else {
            // Without a record, only the last committed zxid in `oxkeeper.epochs` can show that
            // logs are missing.
            let committed = epochs.and_then(|epochs| Some(epochs.last_committed?.zxid));
            let reached = committed.filter(|zxid| logs.is_empty() && *zxid > snapshot);
            return Ok(reached.map(|reached| Mismatch::Empty { directory, reached }));
        };

        // If `acceptedEpoch` is ahead of `oxkeeper.epochs`, ZooKeeper has run here since. It does
        // not update the record, and its leader may have truncated the recorded log. So any
        // existing logs are accepted.
        let accepted = self.read_epoch_file(names::ACCEPTED_EPOCH, parse_epoch);
        if !logs.is_empty() && epochs.is_some_and(|epochs| epochs.has_zookeeper_run(accepted)) {
            return Ok(None);
        }

        Ok(match record.logs {
            LogState::Restored { snapshot: restored, time_ms }
                if restored == snapshot && self.is_separate() =>
            {
                let log = self.old_log(&logs, restored, time_ms)?;
                log.map(|log| Mismatch::Old { log, restored })
            }
            recorded => match missing_log(recorded, &logs, snapshot) {
                Some(log) if !self.is_set_aside(log)? => {
                    Some(Mismatch::Missing { directory, log, written_to: record.directories.log })
                }
                _ => None,
            },
        })
    }

    fn read_epoch_file<T>(&self, name: &str, parse: fn(&[u8]) -> Option<T>) -> Option<T> {
        match Stored::read(&*self.disk, &self.directories.snapshots().join(name), parse) {
            Stored::Valid(content) => Some(content),
            // These files only refine the comparison. A start reads them again, and then decides
            // what a corrupt or unreadable one means.
            Stored::Missing | Stored::Corrupt | Stored::Unreadable(_) => None,
        }
    }

    /// Fails if there is a copy of a log, which no tool reads. The log may be gone or corrupt. The
    /// error has the kind `ResourceBusy`, since a starting server is about to install the copy.
    fn check_no_log_copy(&self) -> io::Result<()> {
        let entries = self.list(&self.directories.logs())?;
        let Some(log) = entries.iter().find_map(|entry| names::copied_log(&entry.name)) else {
            return Ok(());
        };
        Err(io::Error::new(
            io::ErrorKind::ResourceBusy,
            format!("the repair of {log} is unfinished: start the server once on this directory"),
        ))
    }

    /// Detects a caller that has not specified the server's `dataLogDir`. Returns the record if it
    /// names a separate `dataLogDir`, while only `dataDir` was given and has no log.
    ///
    /// # Errors
    /// When the record or the directory cannot be read.
    pub fn unconfigured_log_directory(&self) -> io::Result<Option<LogDirectoryRecord>> {
        let record = self
            .record_if_valid()?
            .filter(|record| record.directories.data != record.directories.log);
        if record.is_none() || self.is_separate() || !self.logs()?.is_empty() {
            return Ok(None);
        }
        Ok(record)
    }

    /// Returns the zxids in the names of the logs, in order.
    ///
    /// # Errors
    /// When the directory cannot be read. One that does not exist has no logs.
    pub fn logs(&self) -> io::Result<Vec<Zxid>> {
        let entries = self.list(&self.directories.logs())?;
        let standard = entries.iter().filter(|entry| names::is_standard_log_name(&entry.name));
        let mut logs: Vec<Zxid> =
            standard.filter_map(|entry| names::log_zxid(&entry.name)).collect();
        logs.sort_unstable();
        Ok(logs)
    }

    /// Records that a restore has made this snapshot the whole history. The caller holds the locks.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn record_restore(&self, snapshot: Zxid, time_ms: i64) -> io::Result<()> {
        // This is written even with one directory: the restore may not know of a `dataLogDir`.
        self.write(LogState::Restored { snapshot, time_ms })
    }

    /// Whether the logs have a directory of their own.
    pub(crate) fn is_separate(&self) -> bool {
        self.directories.snapshots() != self.directories.logs()
    }

    /// Updates the record after logs were added, and returns whether that has succeeded. A failure
    /// only causes a warning: the old record is still true, and a full `dataDir` must not stop a
    /// log on another disk.
    pub(crate) fn record_added_logs(&self, logs: LogState) -> bool {
        self.warn_if_failed(self.store(logs))
    }

    /// Does the same as [`Self::record_added_logs`] with the result of [`Self::prepare`].
    pub(crate) fn record_prepared(&self, prepared: io::Result<Option<PathBuf>>) -> bool {
        self.warn_if_failed(self.install(prepared))
    }

    fn warn_if_failed(&self, outcome: io::Result<()>) -> bool {
        if let Err(error) = &outcome {
            log::warn!(
                "Cannot write {} ({error}): the next startup may not detect a missing dataLogDir",
                self.path().display()
            );
        }
        outcome.is_ok()
    }

    /// Updates the record when the log that it names may be removed. If the disk is too full for
    /// that, removes the record instead. The old record would make the next start report that log
    /// as lost.
    pub(crate) fn record_removed_logs(&self, logs: LogState) -> io::Result<()> {
        match self.store(logs) {
            Err(error) if crate::disk::is_no_space(&error) => self.remove(),
            outcome => outcome,
        }
    }

    /// Returns whether the record names the newest log of a history that ends with `end`. One that
    /// names an earlier log would not show the loss of the later ones.
    pub(crate) fn is_current(&self, end: Zxid) -> io::Result<bool> {
        let Stored::Valid(record) = self.record() else { return Ok(false) };
        let log = match record.logs {
            LogState::Open(log) => log,
            LogState::Closed { newest, end: recorded } if recorded == end => newest,
            _ => return Ok(false),
        };

        Ok(self.logs()?.last() == Some(&log)
            && record.directories == self.absolute_directories()?)
    }

    /// Records the logs with which a start continues, and the last zxid of its history.
    pub(crate) fn record_at_startup(&self, logs: &[Zxid], end: Zxid) -> io::Result<()> {
        let new = LogState::closed(logs.iter().max().copied(), end);
        // If the old record is no longer true, a failed update must not be ignored.
        let is_outdated = match self.record() {
            Stored::Valid(LogDirectoryRecord { logs: LogState::Restored { .. }, .. }) => true,
            Stored::Valid(record) => record.logs.newest().is_some_and(|it| !logs.contains(&it)),
            Stored::Missing | Stored::Corrupt => false,
            // It may name a missing log, which a later start can still report.
            Stored::Unreadable(_) => return Ok(()),
        };

        if is_outdated {
            return self.record_removed_logs(new);
        }
        self.record_added_logs(new);
        Ok(())
    }

    /// Finds the log with the first transaction after the restored snapshot, and returns its path
    /// if it predates the restore at `time_ms` (milliseconds since 1970). A newer log is
    /// legitimate: ZooKeeper or Oxkeeper 0.1.0 has run on the restored data, and neither updates
    /// the record.
    fn old_log(&self, logs: &[Zxid], restored: Zxid, time_ms: i64) -> io::Result<Option<PathBuf>> {
        let directory = self.directories.logs();
        let first = logs.iter().rposition(|log| *log <= restored).unwrap_or(0);
        for log in &logs[first..] {
            let name = names::log_name(*log);
            let mut next_ms = None;
            scan_bytes(&mut LogFile::open(&self.disk, &directory, &name)?.bytes(), |record| {
                if next_ms.is_none() && record.zxid > restored {
                    next_ms = time_of(record.payload);
                }
            })?;

            // Every server begins a new log when it starts. A log that begins at or before the
            // restored zxid and continues after it therefore predates the restore, whatever its
            // timestamps say. For any other log, the timestamp decides.
            if let Some(next_ms) = next_ms {
                return Ok((*log <= restored || next_ms < time_ms).then(|| directory.join(name)));
            }
        }
        Ok(None)
    }

    /// Returns whether a log was set aside with a replaced history. Oxkeeper 0.1.0 does that
    /// without changing the record.
    fn is_set_aside(&self, log: Zxid) -> io::Result<bool> {
        let prefix = format!("{}{}.", names::ASIDE_PREFIX, names::log_name(log));
        let entries = self.list(&self.directories.logs())?;
        Ok(entries.iter().any(|entry| entry.name.starts_with(&prefix)))
    }

    /// Writes the record, or removes it if the server has only one directory.
    fn store(&self, logs: LogState) -> io::Result<()> {
        if self.is_separate() { self.write(logs) } else { self.remove() }
    }

    fn write(&self, logs: LogState) -> io::Result<()> {
        self.install(self.prepare(logs))
    }

    /// Writes the next record to a temporary file, which claims nothing yet. Returns `None` if the
    /// record needs no change.
    pub(crate) fn prepare(&self, logs: LogState) -> io::Result<Option<PathBuf>> {
        let text = LogDirectoryRecord { directories: self.absolute_directories()?, logs }.to_text();
        if self.disk.read(&self.path()).is_ok_and(|bytes| bytes == text.as_bytes()) {
            return Ok(None);
        }

        let directory = self.directories.snapshots();
        let temporary = next_version_path(&self.disk, &directory, names::LOG_DIRECTORY)?;
        write_durably(&self.disk, &temporary, |file| file.write_all_at(text.as_bytes(), 0))?;
        Ok(Some(temporary))
    }

    fn install(&self, prepared: io::Result<Option<PathBuf>>) -> io::Result<()> {
        let Some(temporary) = prepared? else { return Ok(()) };
        let directory = self.directories.snapshots();
        rename_into_place(&self.disk, &directory, &temporary, names::LOG_DIRECTORY)
    }

    fn absolute_directories(&self) -> io::Result<Directories> {
        let Directories { data, log } = &self.directories;
        Ok(Directories { data: std::path::absolute(data)?, log: std::path::absolute(log)? })
    }

    fn remove(&self) -> io::Result<()> {
        match self.disk.remove(&self.path()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => {
                removed.and_then(|()| self.disk.sync_directory(&self.directories.snapshots()))
            }
        }
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<Entry>> {
        if self.disk.exists(directory)? { self.disk.list(directory) } else { Ok(Vec::new()) }
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.directories.snapshots().join(names::LOG_DIRECTORY)
    }
}

/// Returns the recorded log if it is not among `logs` and nothing explains that. `snapshot` is the
/// zxid of the newest snapshot.
fn missing_log(recorded: LogState, logs: &[Zxid], snapshot: Zxid) -> Option<Zxid> {
    let newest = recorded.newest().filter(|newest| !logs.contains(newest))?;
    // A purge removes a log only if a snapshot covers it, and leaves later ones.
    let is_purged = newest <= snapshot && logs.last().is_some_and(|last| *last > newest);
    // The snapshot has every transaction, so an operator may have left the logs behind.
    let is_needless = matches!(recorded, LogState::Closed { end, .. } if end <= snapshot);
    (!is_purged && !is_needless).then_some(newest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_logdir_file_round_trips_and_detects_corruption() {
        let directories = Directories { data: "/var/my data".into(), log: "/\u{65e5}\r".into() };
        for logs in [
            LogState::None,
            LogState::Open(Zxid::new(3, 1)),
            LogState::Closed { newest: Zxid(1), end: Zxid(0x2a) },
            LogState::Restored { snapshot: Zxid::ZERO, time_ms: -5 },
        ] {
            let record = LogDirectoryRecord { directories: directories.clone(), logs };
            let text = record.to_text().into_bytes();
            assert_eq!(LogDirectoryRecord::parse(&text), Some(record));
            for at in 0..text.len() {
                let mut changed = text.clone();
                changed[at] ^= 1;
                assert_eq!(
                    (LogDirectoryRecord::parse(&changed), LogDirectoryRecord::parse(&text[..at])),
                    (None, None)
                );
            }
        }
    }

    #[test]
    fn keys_of_later_versions_are_ignored() {
        let body = "oxkeeper.logdir 1\ndataDir /d\nvolume 7\ndataLogDir /l\nopen 2b";
        let record =
            LogDirectoryRecord::parse(format!("{body}\n{}\n", checksum(body)).as_bytes()).unwrap();
        assert_eq!(
            (record.directories.log, record.logs),
            ("/l".into(), LogState::Open(Zxid(0x2b)))
        );
    }
}
