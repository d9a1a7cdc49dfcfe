//! Checks that a backup can restore the server's newest state.

use super::logs::reaches;
use super::{Backup, Pass};
use crate::restore::{self, Point, Restored};
use crate::{Calendar, Failure, OnProgress};
use oxkeeper_store::{Directories, names};

impl Backup {
    /// Restores the newest state in memory, after a pass. Returns messages for the operator.
    ///
    /// # Errors
    /// The restore fails, or lacks transactions that the server is known to have had.
    pub fn verify(
        &self,
        calendar: &dyn Calendar,
        progress: OnProgress<'_>,
    ) -> Result<Vec<String>, Failure> {
        let explain = |failure: Failure| {
            Failure::unexpected(format!("The backup cannot restore the newest state: {failure}"))
        };
        let backup = Directories::single(&self.backup);
        let restored = restore::build_with_progress(&backup, Point::End, false, calendar, progress)
            .map_err(explain)?;
        restored.check_complete().map_err(explain)?;
        self.check_is_newest(&restored).map_err(explain)?;

        // The notes say why a newer snapshot was skipped.
        let snapshots = self.list(&self.target, names::is_standard_snapshot_name)?;
        let is_fallback = snapshots.last().is_some_and(|(_, name)| *name != restored.snapshot);
        Ok(if is_fallback { restored.notes } else { Vec::new() })
    }

    fn check_is_newest(&self, restored: &Restored) -> Result<(), Failure> {
        let base = names::snapshot_zxid(&restored.snapshot).unwrap_or_default();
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

        // A replay does not notice a gap before a log without records.
        if let Some((_, log)) = self.logs.iter().find(|(zxid, _)| !reaches(restored.zxid, **zxid)) {
            return Err(Failure::unexpected(format!(
                "Transactions are missing between zxid {} and {}",
                restored.zxid,
                log.path.display()
            )));
        }

        let copied = self.list(&self.target, names::is_standard_snapshot_name)?;
        for name in copied.iter().map(|(_, name)| name).chain(self.corrupt_snapshots.keys()) {
            if names::snapshot_zxid(name) > Some(restored.zxid) {
                return Err(Failure::unexpected(format!(
                    "{name} is unusable, and the other files end at zxid {}. Take a snapshot on \
                     the server, or back up another member",
                    restored.zxid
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
