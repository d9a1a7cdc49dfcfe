//! Truncates the transaction logs and snapshots to a zxid when the leader sends TRUNC
//! (`truncated-everywhere`).

use crate::disk::{OpenMode, is_permission_denied, list_by_zxid};
use crate::format::log::scan_bytes;
use crate::recovery::{Corrupt, OpenError};
use crate::store::Store;
use crate::store::adopt::truncated_snapshot_name;
use crate::txn_log::LogPrefix;
use crate::txn_log::directory::LogState;
use crate::txn_log::reader::LogFile;
use crate::{names, snapshot};
use oxkeeper_proto::{Mark, Milestone, Zxid, mutant};
use std::io;

/// The changes that make a history end with a transaction.
struct Truncation {
    /// The name of the snapshot on which the remaining history builds.
    base: String,
    /// The snapshots after the transaction, oldest first.
    later_snapshots: Vec<(Zxid, String)>,
    /// The logs that begin after it, oldest first.
    later_logs: Vec<(Zxid, String)>,
    /// The record of the transaction; `None` if only a snapshot has it.
    last_record: Option<LastRecord>,
}

/// The record with which the log is to end.
struct LastRecord {
    log: String,
    /// The offset of its end.
    end: u64,
    mark: Mark,
}

impl Store {
    /// Removes everything after the transaction `to` from the history. Later snapshots are set
    /// aside. The [`TxnLog`](crate::TxnLog) must be closed before, and opened again afterwards. A
    /// crash in between leaves a prefix of the old history that includes `to`.
    ///
    /// # Errors
    /// [`OpenError::Corrupt`] if there is no snapshot at or before `to`, or if the log lacks `to`
    /// or has another transaction with its zxid. Nothing has changed then, and the caller must ask
    /// for a snapshot. After any other error the files may be half truncated.
    pub fn truncate(&mut self, to: Milestone) -> Result<(), OpenError> {
        let Truncation { base, later_snapshots, later_logs, last_record } =
            self.plan_truncation(to)?;
        let snapshots = self.directories.snapshots();
        let logs = self.directories.logs();
        let snapshot_error = |error| OpenError::Io(snapshots.clone(), error);
        let log_error = |error| OpenError::Io(logs.clone(), error);

        // Update `oxkeeper.logdir` first. If it named a log that is removed below, the next start
        // would report that log as lost.
        let kept = self.logs().map_err(log_error)?.into_iter().map(|(first, _)| first);
        let newest = kept.filter(|first| *first <= to.zxid).max();
        self.log_directory()
            .record_removed_logs(LogState::closed(newest, to.zxid))
            .map_err(snapshot_error)?;
        let durable = self.durable_end.withdraw();

        // 1. Set the later snapshots aside, durably, before any log changes. A start loads the
        // newest snapshot. One that survived a crash would bring the removed transactions back,
        // without the log that shows where they came from.
        for (_, name) in later_snapshots.iter().rev() {
            let aside = snapshots.join(truncated_snapshot_name(name, to.zxid));
            self.disk.rename(&snapshots.join(name), &aside).map_err(snapshot_error)?;
        }
        self.disk.sync_directory(&snapshots).map_err(snapshot_error)?;

        // 2. Remove the later logs, newest first and each durably. A power cut may undo removals in
        // any order, and a later log without the one before it is a hole that stops the start.
        for (_, name) in later_logs.iter().rev() {
            self.disk.remove(&logs.join(name)).map_err(log_error)?;
            self.disk.sync_directory(&logs).map_err(log_error)?;
        }

        // 3. Shorten the last remaining log. This comes after step 2, because it would leave a hole
        // while later logs exist. The new length must be durable before the leader's transactions
        // go into a new file, or a power cut would bring the old tail back in front of them.
        self.inventory.logs.truncate_after(to.zxid);
        if let Some(LastRecord { log, end, .. }) = last_record {
            let file = self.disk.open(&logs.join(&log), OpenMode::ReadWrite).map_err(log_error)?;
            file.set_size(end).map_err(log_error)?;
            file.sync_data().map_err(log_error)?;

            // The shortened log is still known to be durable if it was durable at least that far.
            if let Some(prefix) = durable.filter(|it| Some(it.log) == newest && end <= it.end) {
                self.durable_end.advance(LogPrefix {
                    last: to.zxid,
                    end,
                    identity: None,
                    ..prefix
                });
            }
            if self.inventory.logs.newest().map(|newest| newest.first) == names::log_zxid(&log) {
                self.inventory.logs.set_end(Some(to.zxid), end, end);
            }
        }

        self.set_base_snapshot(&base);
        Ok(())
    }

    /// Finds what must change, or refuses. Writes nothing.
    fn plan_truncation(&self, to: Milestone) -> Result<Truncation, OpenError> {
        let zxid = to.zxid;
        let refuse = |cause: &str| {
            Err(OpenError::Corrupt(Corrupt {
                reason: format!("Cannot truncate the transaction log to zxid {zxid}: {cause}."),
                remedy: "The server needs a snapshot from its leader.".to_owned(),
            }))
        };

        let directory = self.directories.snapshots();
        let snapshots = list_by_zxid(&self.disk, &directory, names::snapshot_zxid)
            .map_err(|error| OpenError::Io(directory.clone(), error))?;
        let (later_snapshots, mut earlier): (Vec<_>, Vec<_>) =
            snapshots.into_iter().partition(|(at, _)| *at > zxid && !mutant!(SnapshotNotCut));
        earlier.retain(|(_, name)| names::is_standard_snapshot_name(name));

        // The remaining history needs an intact snapshot to start from. The leader is waiting, so
        // verify the snapshots from the newest on, and stop at the first intact one.
        let is_intact = |name: &str| snapshot::verify(&self.disk, &directory.join(name)).is_ok();
        let Some((base_zxid, base)) = earlier.into_iter().rfind(|(_, name)| is_intact(name)) else {
            return refuse("there is no snapshot at or before that zxid");
        };

        let log_error = |error| OpenError::Io(self.directories.logs(), error);
        let (earlier_logs, later_logs): (Vec<_>, Vec<_>) =
            self.logs().map_err(log_error)?.into_iter().partition(|(first, _)| *first <= zxid);
        let is_read_only = |log: &str| {
            let opened = self.disk.open(&self.directories.logs().join(log), OpenMode::ReadWrite);
            opened.is_err_and(|error| is_permission_denied(&error))
        };
        let last_record = match earlier_logs.last() {
            Some((_, log)) if is_read_only(log) => return refuse("the log is not writable"),
            Some((_, log)) => self.find_record(log, zxid).map_err(log_error)?,
            None => None,
        };

        // `common-prefix-decides`, `one-history`: truncate only to a transaction that the leader
        // has too. The same zxid is not enough; the marks (header hashes) must not differ.
        match &last_record {
            None if base_zxid != zxid => refuse("the log does not contain that zxid"),
            Some(record) if record.mark.differs(to.mark) => {
                refuse("the leader has a different transaction with that zxid")
            }
            _ => Ok(Truncation { base, later_snapshots, later_logs, last_record }),
        }
    }

    fn find_record(&self, log: &str, zxid: Zxid) -> io::Result<Option<LastRecord>> {
        let file = LogFile::open(&self.disk, &self.directories.logs(), log)?;
        let mut found = None;
        scan_bytes(&mut file.bytes(), |record| {
            if record.zxid == zxid {
                // Java may repeat a zxid in an error record. All such records stay, and the first
                // one is the transaction, as in recovery.
                let mark = found.map_or_else(|| Mark::of(record.payload), |(_, mark)| mark);
                found = Some((record.end() as u64, mark));
            }
        })?;
        Ok(found.map(|(end, mark)| LastRecord { log: log.to_owned(), end, mark }))
    }
}
