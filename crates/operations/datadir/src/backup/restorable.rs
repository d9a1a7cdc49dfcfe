//! Checks that a backup can restore the server's newest state.

use super::chain::Chain;
use super::logs::reaches;
use super::{Backup, Pass};
use crate::restore::{self, Point};
use crate::{Calendar, Failure, OnProgress};
use oxkeeper_proto::Zxid;
use oxkeeper_store::{Directories, names};

impl Backup {
    /// Checks after a pass that the newest state can be restored. Returns messages for the
    /// operator.
    ///
    /// # Errors
    /// A restore would fail, or lack transactions that the server is known to have had. Or the
    /// source is empty.
    pub fn verify(
        &self,
        calendar: &dyn Calendar,
        progress: OnProgress<'_>,
    ) -> Result<Vec<String>, Failure> {
        self.check_source_has_data()?;

        let verified = match self.verify_newest_files(progress) {
            Ok(true) => Ok(Vec::new()),
            Ok(false) => self.try_restore(calendar, progress),
            Err(failure) => Err(failure),
        };
        verified.map_err(|failure| {
            Failure::unexpected(format!("The backup cannot restore the newest state: {failure}"))
        })
    }

    /// Refuses a wiped or unused source, for which earlier copies would pass as the newest state.
    fn check_source_has_data(&self) -> Result<(), Failure> {
        let snapshots = self.list(&self.source.snapshots(), names::is_standard_snapshot_name)?;
        let logs = self.list(&self.source.logs(), names::is_standard_log_name)?;
        if snapshots.is_empty() && logs.is_empty() {
            return Err(Failure::unexpected(format!(
                "Nothing was backed up: {} has no snapshot or transaction log. Check that it is \
                 the server's dataDir, or back up another member",
                self.source.data.display()
            )));
        }
        Ok(())
    }

    /// Verifies the newest snapshot and its logs without loading the tree, since a backup often
    /// shares the server's memory limit. Returns false if that is inconclusive, so that a trial
    /// restore must decide.
    fn verify_newest_files(&self, progress: OnProgress<'_>) -> Result<bool, Failure> {
        let snapshots = self.list(&self.target, names::is_standard_snapshot_name)?;
        let Some(&(base, ref name)) = snapshots.last() else { return Ok(false) };
        self.check_source_logs(base)?;

        let first = self.logs.range(..=base).next_back().map_or(base, |(zxid, _)| *zxid);
        let logs = self.logs.range(first..).map(|(_, log)| log.path.as_path()).collect();
        let snapshot = self.target.join(name);
        let chain = Chain { snapshot: &snapshot, base, logs };
        let Some(last) = chain.verify(progress) else { return Ok(false) };

        self.check_is_newest(last)?;
        Ok(true)
    }

    fn try_restore(
        &self,
        calendar: &dyn Calendar,
        progress: OnProgress<'_>,
    ) -> Result<Vec<String>, Failure> {
        let backup = Directories::single(&self.backup);
        let restored =
            restore::build_with_progress(&backup, Point::End, false, calendar, progress)?;
        restored.check_complete()?;
        self.check_source_logs(names::snapshot_zxid(&restored.snapshot).unwrap_or_default())?;
        self.check_is_newest(restored.zxid)?;

        // The notes say why a newer snapshot was skipped, or what could not be verified.
        let snapshots = self.list(&self.target, names::is_standard_snapshot_name)?;
        let is_fallback = snapshots.last().is_some_and(|(_, name)| *name != restored.snapshot);
        let mut notes = if is_fallback || restored.is_unverified { restored.notes } else { vec![] };
        notes.extend(restored.may_lack_changes.then(|| restore::NEEDS_OVERRIDE.to_owned()));
        Ok(notes)
    }

    /// Checks that corruption has kept no transaction after the snapshot `base` out of the backup.
    fn check_source_logs(&self, base: Zxid) -> Result<(), Failure> {
        for (zxid, log) in &self.corrupt_logs {
            let is_salvaged = log
                .rest
                .is_some_and(|(_, first)| reaches(base, first) && self.logs.contains_key(&first));
            if base < log.last && !is_salvaged {
                return Err(Failure::unexpected(format!(
                    "{} is corrupt, and no later snapshot replaces it. Take a snapshot on the \
                     server, or back up another member",
                    self.source.logs().join(names::log_name(*zxid)).display()
                )));
            }
        }
        Ok(())
    }

    /// Checks that no log or snapshot shows a state after `last`, the last restorable zxid.
    fn check_is_newest(&self, last: Zxid) -> Result<(), Failure> {
        // A replay does not notice a gap before a log without records.
        if let Some((_, log)) = self.logs.iter().find(|(zxid, _)| !reaches(last, **zxid)) {
            return Err(Failure::unexpected(format!(
                "Transactions are missing between zxid {last} and {}",
                log.path.display()
            )));
        }

        let copied = self.list(&self.target, names::is_standard_snapshot_name)?;
        for name in copied.iter().map(|(_, name)| name).chain(self.corrupt_snapshots.keys()) {
            if names::snapshot_zxid(name) > Some(last) {
                return Err(Failure::unexpected(format!(
                    "{name} is unusable, and the other files end at zxid {last}. Take a snapshot \
                     on the server, or back up another member"
                )));
            }
        }
        Ok(())
    }

    /// Warns if no snapshot leads to the newest log. Unlike [`Self::verify`], this reads no file.
    pub(super) fn warn_if_unrestorable(&mut self, pass: &mut Pass) -> Result<(), Failure> {
        let snapshots = self.list(&self.target, names::is_standard_snapshot_name)?;
        let mut reached = snapshots.last().map(|(zxid, _)| *zxid);

        for (zxid, log) in &self.logs {
            if log.last_zxid <= reached {
                continue;
            }
            if log.corruption.is_some() || reached.is_none_or(|last| !reaches(last, *zxid)) {
                let note = format!(
                    "Cannot restore {} and later logs until the server takes its next snapshot",
                    log.path.display()
                );
                self.report_once(note, pass);
                pass.through = reached;
                break;
            }
            reached = log.last_zxid;
        }
        Ok(())
    }
}
