//! Detects that the server has abandoned the history in the backup, and sets that history aside.
//!
//! A *history* is a sequence of transactions. It *forks* when the server continues with other
//! transactions than the backup has, after a restore or a truncation by a new leader. A fork must
//! be told apart from logs that were purged, deleted or corrupted, because then the backup's copies
//! stay in place. Logs are identified by the zxid in their names.

use super::difference::{Difference, is_range_equal};
use super::logs::inspect_source;
use super::source::gaps;
use super::{Backup, Pass, kinship, size_and_mtime};
use crate::walk::files_of;
use crate::{Failure, earlier};
use oxkeeper_proto::Zxid;
use oxkeeper_store::disk::OpenMode;
use oxkeeper_store::format::log::{Inspection, follows};
use oxkeeper_store::names;
use std::io;

impl Backup {
    /// Leaves only files of the source's history in the target.
    pub(super) fn follow_history(
        &mut self,
        source_logs: &[Zxid],
        pass: &mut Pass,
    ) -> Result<(), Failure> {
        let history = self.compare_histories(source_logs, pass)?;
        if history.common().is_some() {
            self.kin_files = None;
        } else if self.has_lost_data()? {
            return self.set_history_aside(None, true, pass);
        }

        match history {
            History::Same(_) => self.has_warned_of_loss = false,
            History::Absent(common) if !self.has_lost_logs(source_logs)? => {
                self.set_history_aside(common, false, pass)?
            }
            History::Absent(_) if !std::mem::replace(&mut self.has_warned_of_loss, true) => {
                pass.notes.push(format!(
                    "{} has lost transaction logs. The backup keeps its copies",
                    self.source.logs().display()
                ));
            }
            History::Absent(_) => {}
            History::Fork(common) => self.set_history_aside(common, false, pass)?,
        }
        Ok(())
    }

    /// Returns whether a source without a common log is no kin of the backup. That may take a read
    /// of both, so it is repeated only after the source's files have changed.
    fn has_lost_data(&mut self) -> Result<bool, Failure> {
        let backup = self.files()?;
        let source = files_of(&self.source)?;
        let listing = Some((source.snapshots.clone(), source.logs.clone()));

        // The source still has the very snapshot with which the backup ends.
        let is_contained = backup.snapshots.last().is_some_and(|newest| {
            self.last_logged() <= Some(newest.zxid)
                && size_and_mtime(&backup.snapshot_path(newest))
                    == size_and_mtime(&source.snapshot_path(newest))
        });
        if is_contained || self.kin_files == listing {
            return Ok(false);
        }

        let is_lost = kinship::has_lost_data(&backup, &source)?;
        self.kin_files = listing.filter(|_| !is_lost);
        Ok(is_lost)
    }

    /// Compares the history of the source with the backup's.
    fn compare_histories(
        &mut self,
        source_logs: &[Zxid],
        pass: &mut Pass,
    ) -> Result<History, Failure> {
        // `common` is the last transaction that both sides have. `is_shared` means that both have
        // some log, and `is_truncated` that the source lacks a copied log which no purge explains.
        let mut common = None;
        let mut is_shared = false;
        let mut is_truncated = false;
        for zxid in self.logs.keys().copied().collect::<Vec<_>>() {
            if source_logs.contains(&zxid) {
                let last_copied = self.logs[&zxid].last_zxid;
                let next_log = source_logs.iter().copied().find(|log| *log > zxid);
                let CommonPrefix::Through(shared) = self.last_common(zxid, next_log, pass)? else {
                    continue;
                };
                common = shared.or(common);
                if shared != last_copied {
                    return Ok(History::Fork(common));
                }
                is_shared = true;
                // A later log with common transactions shows that the history was not truncated at
                // the missing log.
                is_truncated = is_truncated && shared.is_none();
            } else if !self.is_salvaged(zxid, source_logs)? {
                // A purge removes the oldest logs only. So a missing log that is newer than the
                // source's first one was not purged.
                is_truncated |= source_logs.first().is_some_and(|first| zxid > *first);
            }
        }

        if is_truncated {
            return Ok(History::Absent(common));
        }
        if is_shared {
            return Ok(History::Same(common));
        }
        let Some(last) = self.last_logged() else { return Ok(History::Same(None)) };

        // The source has none of the copied logs. A purge would have kept the log that was open
        // when the oldest snapshot was taken. If the source has no log that old, although the
        // backup reaches that snapshot, the snapshot was restored.
        let oldest = self.wanted_snapshots(None)?.last().map(|(zxid, _)| *zxid);
        let was_restored = oldest.is_some_and(|oldest| {
            last >= oldest && source_logs.first().is_none_or(|first| *first > oldest)
        });
        // Without a common transaction, source logs that overlap or directly follow the backup's
        // may belong to another history. A restore would replay both as one, so they must be kept
        // apart.
        let seems_to_follow =
            source_logs.first().is_some_and(|first| last >= *first || follows(last, *first));
        Ok(if was_restored || seems_to_follow {
            History::Absent(None)
        } else {
            History::Same(None)
        })
    }

    /// Returns the last zxid in the backup's logs.
    pub(super) fn last_logged(&self) -> Option<Zxid> {
        self.logs.values().filter_map(|copied_log| copied_log.last_zxid).max()
    }

    /// Returns whether the logs that the source lacks were deleted while the server was running, so
    /// that its history still continues the backup's.
    fn has_lost_logs(&self, source_logs: &[Zxid]) -> Result<bool, Failure> {
        let Some(last) = self.last_logged() else { return Ok(false) };
        let snapshots = self.wanted_snapshots(None)?;
        let oldest = self.logs.keys().next();
        let new_logs =
            source_logs.iter().filter(|log| Some(*log) > oldest && !self.logs.contains_key(log));
        let new_snapshots = snapshots.iter().map(|(zxid, _)| zxid).filter(|zxid| **zxid > last);
        let next = new_logs.chain(new_snapshots).min();

        // A server that has repaired the loss leaves a marker, and a snapshot that covers our logs.
        let is_repaired = gaps(&self.disk, &self.source)?.iter().any(|gap| {
            gap.covered_by >= last && snapshots.iter().any(|(zxid, _)| *zxid == gap.covered_by)
        });

        // Until the server has repaired the loss, only its remaining files are evidence. A restore
        // or a leader's snapshot replaces all of them, so one known file rules those out. A
        // truncation is followed by a new epoch, so it is ruled out if the next new file is in the
        // same epoch.
        let is_copied = |(_, name): &(Zxid, String)| {
            size_and_mtime(&self.source_snapshot(name)) == size_and_mtime(&self.target.join(name))
        };
        let is_unchanged = (snapshots.is_empty()
            || snapshots.iter().any(is_copied)
            || source_logs.iter().any(|log| self.logs.contains_key(log)))
            && next.is_none_or(|next| next.epoch() == last.epoch());
        Ok(next.is_none_or(|next| *next > last) && (is_repaired || is_unchanged))
    }

    /// Returns whether a copied log that the source lacks was salvaged: whether its records follow
    /// the corruption in an earlier log of the source.
    fn is_salvaged(&mut self, zxid: Zxid, source_logs: &[Zxid]) -> Result<bool, Failure> {
        let Some(origin) = source_logs.iter().rfind(|log| **log < zxid) else { return Ok(false) };
        let origin = self.source_log(*origin);
        let copied_log = self.logs.get_mut(&zxid).expect("a log of the target");

        if copied_log.is_salvaged.is_none() {
            let origin = inspect_source(&origin, None)?;
            let is_salvaged =
                origin.is_some_and(|it| it.resumed.is_some() && it.last >= Some(zxid));
            copied_log.is_salvaged = Some(is_salvaged);
        }
        Ok(copied_log.is_salvaged == Some(true))
    }

    /// Returns how far a copied log agrees with the source's log of the same name. `next_log` is
    /// the source's following log. A source log that is only corrupt counts as agreeing, and is
    /// reported.
    fn last_common(
        &mut self,
        zxid: Zxid,
        next_log: Option<Zxid>,
        pass: &mut Pass,
    ) -> Result<CommonPrefix, Failure> {
        let name = names::log_name(zxid);
        let path = self.source_log(zxid);
        let read_error = |error: io::Error| Failure::of_file(&path, &error);
        let copied_log = &self.logs[&zxid];
        let Some((_, mtime)) = size_and_mtime(&path) else { return Ok(CommonPrefix::Purged) };
        if copied_log.finished == Some(mtime) {
            return Ok(CommonPrefix::Through(copied_log.last_zxid));
        }
        let Some(source) = self.open_source(&path)? else { return Ok(CommonPrefix::Purged) };

        let target = self
            .disk
            .open(&copied_log.path, OpenMode::Read)
            .map_err(|error| self.failed(&name, &error))?;

        // A finished log changes only if a new leader truncates it, so all of it is compared. So is
        // a log that was never compared. For a growing log, the last copied record is enough.
        let from = if copied_log.finished.is_some() || !copied_log.is_compared {
            0
        } else {
            copied_log.last_record
        };
        if copied_log.corruption.is_some()
            || !is_range_equal(&source, &target, from, copied_log.end).map_err(read_error)?
        {
            // No server empties a log, so an empty file is no sign of a fork. Treat it as purged.
            let Some(inspection) = inspect_source(&path, None)?.filter(|it| it.data_end > 0) else {
                return Ok(CommonPrefix::Purged);
            };
            if let Some(difference) = Difference::find(source, target).map_err(read_error)? {
                if self.is_fork(&difference, &inspection, next_log) {
                    return Ok(CommonPrefix::Through(difference.common));
                }
                let is_truncated = next_log.is_some() || self.lacks_committed(&inspection);
                let truncation =
                    is_truncated.then(|| format!("truncated at offset {}", inspection.valid_end));
                if let Some(reason) = inspection.corruption().or(truncation) {
                    self.report_corrupt_log(&path, &reason, pass);
                }
            }
        }

        let copied_log = self.logs.get_mut(&zxid).expect("the log was looked up above");
        copied_log.is_compared = true;
        Ok(CommonPrefix::Through(copied_log.last_zxid))
    }

    /// Decides whether the server has abandoned the records that its log lacks. Otherwise the log
    /// is corrupt, and the backup has the only good copy.
    fn is_fork(
        &self,
        difference: &Difference,
        source: &Inspection,
        next_log: Option<Zxid>,
    ) -> bool {
        // The source has other valid records in place of ours.
        if difference.is_rewritten || difference.offset < source.valid_end {
            return true;
        }

        match next_log {
            // The next log reuses zxids of the missing records.
            Some(next) if next <= difference.last => true,
            _ if source.has_corrupt_records() => false,
            Some(next) => next != difference.last.next() && !self.logs.contains_key(&next),
            // A server truncates between records, so a clean end is a fork. If bytes follow the
            // last valid record, the log may only be torn, and the next log, after a restart,
            // decides.
            None => source.data_end <= source.valid_end && !self.lacks_committed(source),
        }
    }

    /// Returns whether the source's last log ends before a committed transaction, which no leader
    /// truncates.
    fn lacks_committed(&self, source: &Inspection) -> bool {
        self.source_committed > source.last
    }

    /// Moves the files with transactions after `common` into a new `earlier-N` directory. The
    /// newest common snapshot, its logs and the session log are copied there, so that the directory
    /// can be restored by itself. `is_lost` marks it as the last state before a loss of data.
    fn set_history_aside(
        &mut self,
        common: Option<Zxid>,
        is_lost: bool,
        pass: &mut Pass,
    ) -> Result<(), Failure> {
        let is_common = |zxid: Zxid| common.is_some_and(|common| zxid <= common);
        let snapshots = self.list(&self.target, names::is_standard_snapshot_name)?;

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
        let others = [names::OLD_SESSION_LOG, names::SESSIONS, names::BACKUP_RECORD].into_iter();
        copied.extend(others.filter(|name| self.target.join(name).exists()).map(str::to_owned));

        let mut moved: Vec<String> = snapshots
            .iter()
            .filter(|(zxid, _)| !is_common(*zxid))
            .map(|(_, name)| name.clone())
            .collect();
        moved.extend(other_logs.iter().map(|(zxid, _)| names::log_name(*zxid)));

        let directory = earlier::set_aside(self.copies, &self.backup, &copied, &moved, is_lost)?;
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
            "The server's history differs from the backup {since}: it was wiped or restored, or a new \
             leader truncated its log. The previous history, up to zxid {last}, is kept in {}",
            directory.display()
        ));

        for (zxid, _) in other_logs {
            self.logs.remove(&zxid);
        }
        self.snapshots.retain(|name, _| !moved.contains(name));

        self.record.end = common;
        self.record.committed = self.record.committed.min(common);
        self.record.epoch_starts.cut(common.unwrap_or_default());
        self.record.daily.retain(|daily| is_common(daily.end));
        self.record.removed_logs.retain(|log| is_common(*log));
        self.write_record()
    }
}

/// How the history of the source relates to the backup's.
enum History {
    /// The source continues the backup's history. This is the last transaction in the logs of both.
    Same(Option<Zxid>),
    /// The source differs after this transaction. With `None`, it has no transaction in common with
    /// the backup.
    Fork(Option<Zxid>),
    /// The source lacks the logs after this transaction, and no purge explains that. This is a
    /// fork, unless the logs were deleted under the running server.
    Absent(Option<Zxid>),
}

impl History {
    fn common(&self) -> Option<Zxid> {
        let (Self::Same(common) | Self::Fork(common) | Self::Absent(common)) = self;
        *common
    }
}

/// What a copied log has in common with the source's.
enum CommonPrefix {
    /// The records up to this zxid are equal. With `None`, no record is.
    Through(Option<Zxid>),
    /// The server has just purged its log, or somebody has emptied it.
    Purged,
}
