//! Reads the transaction logs of a running server, to sync a learner or to load the tree again.

use super::Store;
use crate::disk::list_by_zxid;
use crate::format::log::visit_records;
use crate::names;
use crate::recovery::{self, OpenError, Replay};
use crate::txn_log::index::IndexEntry;
use crate::txn_log::reader::LogFile;
use oxkeeper_proto::lineage::Mark;
use oxkeeper_proto::zxid::Zxid;
use std::io;

/// How far a log is searched for a transaction without an entry in the index. This covers the log
/// of a postponed snapshot. The file may be longer, because it is preallocated.
const MAX_UNINDEXED_BYTES: u64 = 256 << 20;

/// The first zxid of a log, and the name of its file.
type NamedLog = (Zxid, String);

impl Store {
    /// Lists the log files. Also returns the first zxid of a log that is needed after `base` and
    /// was lost, if there is one.
    fn logs_and_lost(&self, base: Zxid) -> io::Result<(Vec<NamedLog>, Option<Zxid>)> {
        // Read the index before listing the directory. The log writer runs concurrently, and
        // creates a file before it adds it to the index. In the other order, a log that is created
        // between the two steps would be in the index but not in the listing, and would be reported
        // as lost.
        let known = self.inventory.logs.needed_after(base);
        let logs = self.logs()?;
        let lost =
            known.iter().map(|log| log.first).find(|log| logs.iter().all(|(zxid, _)| zxid != log));
        Ok((logs, lost.or(self.inventory.gap_after(base))))
    }

    /// Returns the transactions after a zxid, including those that are not fsynced yet. They are
    /// validated here, and read again when the [`Replay`] is iterated. It keeps the files open, so
    /// a purge in between does no harm.
    pub fn read_log(&self, after: Zxid) -> Result<Replay, OpenError> {
        let files = self.open_logs(after)?;
        let history = recovery::validate_logs(after, &files)?;
        Ok(Replay::new(after, files, &history))
    }

    /// Opens the logs with the transactions after a zxid.
    pub(super) fn open_logs(&self, after: Zxid) -> Result<Vec<LogFile>, OpenError> {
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
    /// The zxids in the logs do not reveal every hole. If other servers formed the quorum, the tree
    /// may be ahead of this server's log, and a power cut can then leave a snapshot with
    /// transactions that the log never got. So the logs must also contain the zxid of each snapshot
    /// in the returned range.
    ///
    /// The transactions may include some that are not fsynced or not committed. The caller knows
    /// how far to go.
    pub fn read_from(&self, peer: Zxid) -> Result<Option<(Zxid, Replay)>, OpenError> {
        let directory = self.directories.logs();
        let io_error = |error| OpenError::Io(directory.clone(), error);
        let logs = self.logs().map_err(io_error)?;
        let Some((first, name)) = logs.iter().rfind(|(first, _)| *first <= peer) else {
            // A received snapshot may be all there is of the history up to its zxid.
            return Ok(self.read_after_snapshot(peer)?.map(|replay| (peer, replay)));
        };

        let mut found = None;
        let file = LogFile::open(&self.disk, &directory, name)
            .map_err(io_error)?
            .from(self.inventory.logs.offset(*first, peer));
        let scanned = visit_records(&mut file.bytes(), |record| {
            if record.zxid <= peer {
                found = Some(record.zxid);
            }
            record.zxid < peer
        });
        scanned.map_err(io_error)?;

        match found {
            Some(zxid) => self.read_log_without_hole(zxid),
            None => Ok(None),
        }
    }

    /// Returns the transactions after a snapshot at `zxid`, if the log begins there: it continues
    /// the snapshot, and does not have the snapshot's last transaction.
    ///
    /// # Errors
    /// When the files cannot be read.
    pub fn read_after_unlogged_snapshot(&self, zxid: Zxid) -> Result<Option<Replay>, OpenError> {
        if self.locate(zxid).is_some() { Ok(None) } else { self.read_after_snapshot(zxid) }
    }

    /// Returns the transactions after a snapshot at `zxid`, if there is one and the log continues it.
    fn read_after_snapshot(&self, zxid: Zxid) -> Result<Option<Replay>, OpenError> {
        let io_error = |error| OpenError::Io(self.directories.snapshots(), error);
        let snapshots = self.snapshot_zxids().map_err(io_error)?;
        if !snapshots.contains(&zxid) {
            return Ok(None);
        }

        // ZooKeeper keeps its old snapshots when it receives one, and the log continues the last.
        let replay = self.read_log_without_hole(zxid)?.map(|(_, replay)| replay);
        Ok(replay.filter(|replay| {
            let first = replay.first_after(zxid);
            !snapshots.iter().any(|later| *later > zxid && first.is_none_or(|first| *later < first))
        }))
    }

    fn snapshot_zxids(&self) -> io::Result<Vec<Zxid>> {
        let entries = self.disk.list(&self.directories.snapshots())?;
        let names = entries.iter().map(|entry| &entry.name);
        let standard = names.filter(|name| names::is_standard_snapshot_name(name));
        Ok(standard.filter_map(|name| names::snapshot_zxid(name)).collect())
    }

    /// Returns the transactions after a zxid, unless a snapshot shows a hole in them: the zxid of
    /// each snapshot in their range must be in the log. Snapshots with counter 0 are exempt,
    /// because ZooKeeper names them after the start of an epoch, which is no transaction.
    fn read_log_without_hole(&self, after: Zxid) -> Result<Option<(Zxid, Replay)>, OpenError> {
        let replay = self.read_log(after)?;
        let io_error = |error| OpenError::Io(self.directories.snapshots(), error);
        let has_hole = self.snapshot_zxids().map_err(io_error)?.into_iter().any(|zxid| {
            zxid > after && zxid < replay.last() && zxid.counter() != 0 && !replay.contains(zxid)
        });
        Ok((!has_hole).then_some((after, replay)))
    }

    /// Returns whether a log begins at or before a zxid. If none does, the server has the history
    /// up to that zxid only as a snapshot, such as one from a leader.
    pub fn is_logged(&self, zxid: Zxid) -> io::Result<bool> {
        Ok(self.logs()?.iter().any(|(first, _)| *first <= zxid))
    }

    /// Returns the mark of a logged transaction; unknown if no log has it, or if too much would
    /// have to be read.
    pub fn mark_at(&self, zxid: Zxid) -> Mark {
        self.locate(zxid).map(|(_, mark)| mark).unwrap_or_default()
    }

    /// Finds the record of a transaction. Of equal zxids the first one counts, as in recovery.
    pub(super) fn locate(&self, zxid: Zxid) -> Option<(IndexEntry, Mark)> {
        let (log, name) = self.logs().ok()?.into_iter().rfind(|(first, _)| *first <= zxid)?;
        let file = LogFile::open(&self.disk, &self.directories.logs(), &name).ok()?;
        let indexed = self.inventory.logs.offset(log, zxid);
        let max_offset = if indexed.is_some() { u64::MAX } else { MAX_UNINDEXED_BYTES };

        let mut found = None;
        let visited = visit_records(&mut file.from(indexed).bytes(), |record| {
            if record.zxid == zxid {
                let entry = IndexEntry { log, zxid, offset: record.offset as u64 };
                found = Some((entry, Mark::of(record.payload)));
            }
            record.zxid < zxid && (record.offset as u64) < max_offset
        });
        if visited.is_ok() { found } else { None }
    }

    /// Estimates the bytes of the log after a zxid, up to some megabytes too many. The result may be
    /// too low if the index has no entry for the zxid.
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
        // Without an entry, as in a log that startup has not read, the zxid may be at its end.
        let skipped_bytes = logs.get(first).map_or(0, |(log, stored)| {
            self.inventory.logs.offset(*log, peer).unwrap_or(MAX_UNINDEXED_BYTES.min(*stored))
        });
        let stored_bytes: u64 = logs[first..].iter().map(|(_, stored)| stored).sum();
        Ok(stored_bytes.saturating_sub(skipped_bytes))
    }

    /// Returns the logs with standard names, oldest first.
    pub(crate) fn logs(&self) -> io::Result<Vec<NamedLog>> {
        list_by_zxid(&self.disk, &self.directories.logs(), names::standard_log_zxid)
    }
}
