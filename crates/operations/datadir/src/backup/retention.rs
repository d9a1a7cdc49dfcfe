//! Deletes old files of a continuous backup, and keeps its daily states.
//!
//! A *daily state* is what the first verified run of a day could restore: a snapshot and the logs
//! up to that run. Days are counted, not measured, so that a clock jump deletes at most one.

use super::Backup;
use crate::purge::{self, Purged};
use crate::walk::walk;
use crate::{Failure, Retention};
use oxkeeper_proto::Zxid;
use oxkeeper_store::disk::{Disk as _, OpenMode, is_no_space};
use oxkeeper_store::format::backup_record::DailyState;
use oxkeeper_store::walk::{DataFile, Files, Step};
use oxkeeper_store::{names, snapshot};
use std::io;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

const DAY_MS: i64 = 86_400_000;
/// A file system that cannot take this much counts as full.
const PROBE_BYTES: usize = 1 << 20;

impl Backup {
    /// Returns whether the day of this time has no daily state yet.
    pub fn lacks_daily_state(&self, now_ms: i64) -> bool {
        self.record.daily.iter().all(|daily| daily.day != now_ms.div_euclid(DAY_MS))
    }

    /// Makes the state that [`Backup::verify`] has last accepted the daily state of this time.
    /// [`Backup::retain`] records it.
    pub fn add_daily_state(&mut self, now_ms: i64) {
        if let Some((snapshot, end)) = self.verified.take() {
            self.record.daily.push(DailyState { day: now_ms.div_euclid(DAY_MS), snapshot, end });
        }
    }

    /// Deletes the snapshots and logs that the retention does not keep. Adds messages to `notes`.
    ///
    /// # Errors
    /// The target cannot be read or written. Files that cannot be deleted are in [`Purged`].
    pub fn retain(
        &mut self,
        retention: Retention,
        notes: &mut Vec<String>,
    ) -> Result<Purged, Failure> {
        let surplus = self.record.daily.len().saturating_sub(retention.days);
        self.record.daily.drain(..surplus);

        let purged = self.delete(self.obsolete_files(retention.snapshots)?)?;
        self.with_room(Some(retention.snapshots), notes, Self::write_record)?;
        Ok(purged)
    }

    /// Returns the time of the oldest state that can be restored, in milliseconds since 1970.
    pub fn oldest_time_ms(&self) -> Option<i64> {
        let files = self.files().ok()?;
        files.snapshots.iter().find_map(|file| first_time_ms(&files, file))
    }

    /// Repeats `work` while it fails on a full disk, and a daily state can be deleted.
    pub(super) fn with_room(
        &mut self,
        retain: Option<usize>,
        notes: &mut Vec<String>,
        mut work: impl FnMut(&mut Self) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        loop {
            let Err(mut failure) = work(self) else { return Ok(()) };
            let deleted = retain.filter(|_| self.is_full()).and_then(|it| self.delete_daily(it));
            let Some(DailyState { end, .. }) = deleted else {
                failure.message = crate::restore::with_notes(&failure.message, notes);
                return Err(failure);
            };
            notes.push(crate::short_of_space(&self.backup, &format!("at zxid {end}")));
        }
    }

    /// Returns whether a daily state needs this log.
    pub(super) fn is_daily_log(&self, log: Zxid) -> bool {
        let next = self.logs.range(log.next()..).next().map(|(next, _)| *next);
        self.record.daily.iter().any(|daily| {
            daily.snapshot < daily.end
                && log <= daily.end
                && next.is_none_or(|next| next > daily.snapshot.next())
        })
    }

    /// Returns the files that the newest snapshots do not need, the snapshots first.
    fn obsolete_files(&self, retain: usize) -> Result<Vec<PathBuf>, Failure> {
        purge::obsolete_files(&self.target, &self.target, retain, &mut io::sink())
    }

    /// Deletes the files that no daily state needs.
    fn delete(&mut self, obsolete: Vec<PathBuf>) -> Result<Purged, Failure> {
        let mut purged = Purged::default();
        // The last log that a daily state has kept.
        let mut kept = None;
        for path in obsolete {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            let is_base = |daily: &DailyState| names::snapshot_zxid(&name) == Some(daily.snapshot);
            let log = names::log_zxid(&name);
            if log.is_some_and(|log| self.is_daily_log(log)) {
                kept = log;
            } else if !self.record.daily.iter().any(is_base) {
                let removed = &mut self.record.removed_logs;
                if let (Some(log), Some(kept)) = (log, kept.take())
                    && !removed.iter().any(|known| (kept..=log).contains(known))
                {
                    removed.push(log);
                }
                purged.delete(&path);
            }
        }

        let files = self.files()?;
        self.logs.retain(|zxid, _| files.logs.iter().any(|log| log.zxid == *zxid));
        self.snapshots.retain(|name, _| files.snapshots.iter().any(|file| file.name == *name));
        self.record.removed_logs.retain(|log| *log > files.base_zxid());
        Ok(purged)
    }

    /// Deletes the oldest daily state, unless the newest snapshots include it anyway.
    fn delete_daily(&mut self, retain: usize) -> Option<DailyState> {
        let oldest = *self.record.daily.first()?;
        let obsolete = self.obsolete_files(retain).ok()?;
        let mut names = obsolete.iter().filter_map(|path| path.file_name()?.to_str());
        names.find(|name| names::snapshot_zxid(name) == Some(oldest.snapshot))?;

        self.record.daily.remove(0);
        self.delete(obsolete).ok().map(|_| oldest)
    }

    /// Tests the target with a write, since its free space would not show a quota.
    fn is_full(&self) -> bool {
        let path = self.target.join(format!("{}probe", names::TEMPORARY_PREFIX));
        let written = self.copies.open(&path, OpenMode::Create).and_then(|file| {
            file.write_all_at(&vec![1; PROBE_BYTES], 0)?;
            file.sync_data()
        });
        let _ = self.copies.remove(&path);
        written.is_err_and(|error| is_no_space(&error))
    }
}

/// Returns daily states for a backup whose record is lost: the first snapshot of each day, with the
/// log that follows it. Otherwise the next retention would delete them all.
pub(super) fn infer_daily_states(files: &Files) -> Vec<DailyState> {
    let mut states = Vec::new();
    for file in &files.snapshots {
        if let Some(time_ms) = modified_ms(&files.snapshot_path(file)) {
            let day = time_ms.div_euclid(DAY_MS);
            states.push(DailyState { day, snapshot: file.zxid, end: file.zxid.next() });
        }
    }
    states.dedup_by_key(|state| state.day);
    states
}

/// Returns the mtime of a file, in milliseconds since 1970.
fn modified_ms(path: &Path) -> Option<i64> {
    let modified = path.metadata().and_then(|it| it.modified()).ok()?;
    Some(modified.duration_since(UNIX_EPOCH).ok()?.as_millis() as i64)
}

/// Returns the time of the first state that a snapshot can restore; `None` if there is none.
fn first_time_ms(files: &Files, file: &DataFile) -> Option<i64> {
    let path = files.snapshot_path(file);
    let end = snapshot::verify(&files.disk, &path).ok()?;
    let exact = end.last_zxid.max(end.digest.map(|it| it.zxid)).unwrap_or_default();

    let mut logged_ms = None;
    let walked = walk(files, file.zxid, &mut |step| match step {
        Step::Record(at, _) if at.zxid >= exact => {
            logged_ms = Some(at.time_ms);
            ControlFlow::Break(())
        }
        Step::Gap(_) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    walked.ok()?;

    // A snapshot that is not fuzzy has the state from when it was written. `--to-time` never
    // restores the empty one.
    let is_usable = exact <= file.zxid && (file.zxid > Zxid::ZERO || logged_ms.is_none());
    logged_ms.into_iter().chain(modified_ms(&path).filter(|_| is_usable)).min()
}
