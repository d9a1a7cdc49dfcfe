//! Copies transaction logs, and the usable parts of corrupt ones.
//!
//! To *salvage* a corrupt log is to copy the valid records after the corruption into a separate
//! log, which is named after the first of them.

use super::copied_log::CopiedLog;
use super::{Backup, Pass};
use crate::corruption::inspect_live_log;
use crate::{Failure, OnProgress};
use oxkeeper_proto::Zxid;
use oxkeeper_store::disk::read_full;
use oxkeeper_store::format::log::{FILE_HEADER, Inspection, follows};
use oxkeeper_store::names;
use std::path::Path;
use std::{fs, io};

/// A log of the source that could not be copied to its end.
pub(super) struct CorruptLog {
    /// The highest zxid that it is known to have held.
    pub last: Zxid,
    /// The offset and zxid from which all its records are valid.
    pub rest: Option<(usize, Zxid)>,
}

/// Returns whether a snapshot contains all transactions before `first`.
pub(super) fn reaches(snapshot: Zxid, first: Zxid) -> bool {
    snapshot >= first || follows(snapshot, first)
}

/// Inspects a log of the source. `None` if the server has just purged it.
pub(super) fn inspect_source(
    path: &Path,
    offset: Option<u64>,
) -> Result<Option<Inspection>, Failure> {
    match inspect_live_log(path, offset) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        found => found.map(Some).map_err(|error| Failure::of_file(path, &error)),
    }
}

impl Backup {
    /// Reads the logs of the target that are new to us, or that somebody else has changed.
    pub(super) fn load_logs(&mut self, pass: &mut Pass) -> Result<(), Failure> {
        self.logs.retain(|_, copied_log| copied_log.is_unchanged());

        for (zxid, name) in self.list(&self.target, names::is_standard_log_name)? {
            if self.logs.contains_key(&zxid) {
                continue;
            }
            let copied_log = match CopiedLog::load(&self.target.join(&name)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                loaded => loaded.map_err(|error| self.failed(&name, &error))?,
            };
            if let Some(reason) = &copied_log.corruption {
                pass.notes.push(format!(
                    "{} is corrupt: {reason}. It is kept, and repaired if the server still has \
                     the transactions",
                    copied_log.path.display()
                ));
            }
            self.logs.insert(zxid, copied_log);
        }
        Ok(())
    }

    pub(super) fn copy_logs(
        &mut self,
        retain: Option<usize>,
        pass: &mut Pass,
        progress: OnProgress<'_>,
    ) -> Result<(), Failure> {
        let listed = self.list(&self.source.logs(), names::is_standard_log_name)?;
        let source_logs: Vec<Zxid> = listed.into_iter().map(|(zxid, _)| zxid).collect();

        self.follow_history(&source_logs, pass)?;
        self.corrupt_logs.retain(|zxid, _| source_logs.contains(zxid));

        let first = self.first_needed_log(&source_logs, retain)?;
        for (index, zxid) in source_logs.iter().enumerate() {
            if Some(*zxid) < first && !self.logs.contains_key(zxid) {
                continue;
            }
            self.copy_log(*zxid, source_logs.get(index + 1).copied(), pass, progress)?;
            self.salvage(*zxid, pass, progress)?;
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
        if snapshots.len() != retain {
            return Ok(None);
        }
        let Some((oldest, _)) = snapshots.last() else { return Ok(None) };
        // The last log that begins at or before the snapshot may contain transactions after it.
        let needed = logs.iter().copied().filter(|zxid| zxid <= oldest).max();
        // The logs in the target must continue without a gap, however long the backup was stopped.
        // Only the gaps after daily states are intended.
        let copied = self.logs.keys().copied();
        let first = copied.clone().find(|log| !self.is_daily_log(*log)).or(copied.max());
        Ok(needed.map(|needed| first.map_or(needed, |first| needed.min(first))))
    }

    fn copy_log(
        &mut self,
        zxid: Zxid,
        next_log: Option<Zxid>,
        pass: &mut Pass,
        progress: OnProgress<'_>,
    ) -> Result<(), Failure> {
        let path = self.source_log(zxid);
        let read_error = |error: io::Error| Failure::of_file(&path, &error);
        let mtime = match fs::metadata(&path).and_then(|metadata| metadata.modified()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            mtime => mtime.map_err(read_error)?,
        };
        if self.logs.get(&zxid).is_some_and(|copied_log| copied_log.finished == Some(mtime)) {
            return Ok(());
        }
        let Some(source) = self.open_source(&path)? else { return Ok(()) };

        if !self.logs.contains_key(&zxid) {
            let mut magic = [0; 4];
            read_full(&*source, &mut magic, 0).map_err(read_error)?;
            let is_unwritten = magic != FILE_HEADER[..4]
                && inspect_source(&path, None)?.is_none_or(|found| !found.has_corrupt_header);
            if is_unwritten {
                return Ok(());
            }
            self.create_log(zxid, pass)?;
        }

        let copied_log = self.logs.get_mut(&zxid).expect("the log was created above");
        let appended = loop {
            // Repairing a corrupt copy makes its later records valid again, so its end may jump
            // past a corrupt place in the source. Continue from there. The loop ends, because each
            // further round needs at least one copied record.
            let is_repair = copied_log.corruption.is_some();
            let appended = copied_log.extend(&source, &path, 0, progress)?;
            pass.transactions += appended.transactions;
            if !is_repair || appended.transactions == 0 {
                break appended;
            }
        };

        // A zeroed block looks like the end of the log, but valid records may follow it. The search
        // for them reads all preallocated space. So for the newest log it is not repeated while the
        // copy advances cleanly, or while the source is unchanged.
        let is_advancing = appended.is_clean
            && appended.transactions > 0
            && !self.corrupt_logs.contains_key(&zxid);
        if next_log.is_none() && copied_log.inspected.is_some_and(|it| it == mtime || is_advancing)
        {
            return Ok(());
        }
        let Some(found) = inspect_source(&path, Some(copied_log.end))? else { return Ok(()) };
        copied_log.inspected = Some(mtime);
        let is_finished = next_log.is_some() && found.valid_end as u64 == copied_log.end;
        copied_log.finished = is_finished.then_some(mtime);

        self.record_corruption(zxid, next_log, &found);
        if let Some(reason) = found.corruption() {
            self.report_corrupt_log(&path, &reason, pass);
        }
        Ok(())
    }

    fn create_log(&mut self, zxid: Zxid, pass: &mut Pass) -> Result<(), Failure> {
        if let Some(last) = self.last_logged().filter(|last| !reaches(*last, zxid)) {
            pass.notes.push(format!(
                "The backup has a gap between zxid {last} and {zxid}: the server no longer has \
                 these transactions. Back up more often, or raise autopurge.snapRetainCount"
            ));
        }

        let path = self.target.join(names::log_name(zxid));
        let write_error = |error: io::Error| Failure::of_file(&path, &error);
        self.copies.create(&path).map_err(write_error)?;
        self.disk.sync_directory(&self.target).map_err(write_error)?;

        let mut copied_log = CopiedLog::load(&path).map_err(write_error)?;
        copied_log.is_compared = true;
        self.logs.insert(zxid, copied_log);
        Ok(())
    }

    /// Records which transactions of the source log `zxid` cannot be copied because of corruption.
    /// `found` is the inspection of that log from the offset at which the copy ends.
    fn record_corruption(&mut self, zxid: Zxid, next_log: Option<Zxid>, found: &Inspection) {
        // After a crash, ZooKeeper leaves an invalid tail behind and continues in a new log.
        // Nothing is missing if that log begins with the next zxid.
        let first_missing = self.logs[&zxid].last_zxid.map_or(zxid, Zxid::next);
        if !found.has_corrupt_records() || next_log == Some(first_missing) {
            self.corrupt_logs.remove(&zxid);
            return;
        }

        let corrupt_log = if found.has_corrupt_tail {
            CorruptLog { last: found.last.map_or(first_missing, Zxid::next), rest: None }
        } else {
            CorruptLog { last: found.last.unwrap_or(first_missing), rest: found.resumed }
        };
        self.corrupt_logs.insert(zxid, corrupt_log);
    }

    pub(super) fn report_corrupt_log(&mut self, path: &Path, reason: &str, pass: &mut Pass) {
        let note = format!(
            "{} is corrupt: {reason}. Take a snapshot on the server before it restarts",
            path.display()
        );
        self.report_once(note, pass);
    }

    /// Copies the valid rest of a corrupt log as a log of its own, if a snapshot needs it. Without
    /// such a snapshot it would only make a restore of the intact part fail.
    fn salvage(
        &mut self,
        zxid: Zxid,
        pass: &mut Pass,
        progress: OnProgress<'_>,
    ) -> Result<(), Failure> {
        let Some(&CorruptLog { last, rest: Some((offset, first)) }) = self.corrupt_logs.get(&zxid)
        else {
            return Ok(());
        };
        let mut snapshots = self.snapshots.keys().filter_map(|name| names::snapshot_zxid(name));
        if first <= zxid || !snapshots.any(|snapshot| snapshot < last && reaches(snapshot, first)) {
            return Ok(());
        }

        let path = self.source_log(zxid);
        let Some(source) = self.open_source(&path)? else { return Ok(()) };
        if !self.logs.contains_key(&first) {
            self.create_log(first, pass)?;
        }

        let copied_log = self.logs.get_mut(&first).expect("the log was created above");
        let shift = (offset - FILE_HEADER.len()) as u64;
        pass.transactions += copied_log.extend(&source, &path, shift, progress)?.transactions;
        Ok(())
    }
}
