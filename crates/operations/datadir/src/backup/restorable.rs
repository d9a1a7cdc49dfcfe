//! Checks that a backup can restore the server's newest state.

use super::logs::reaches;
use super::{Backup, Pass};
use crate::chain::Chain;
use crate::restore::{self, Rebuild, Refusal};
use crate::walk::commit_warning;
use crate::{Failure, OnProgress};
use oxkeeper_proto::Zxid;
use oxkeeper_store::names;
use oxkeeper_store::walk::Files;

const REMEDY: &str = "Take a snapshot on the server, or back up another member";

impl Backup {
    /// Checks after a pass that the newest state can be restored. Returns messages for the
    /// operator.
    ///
    /// # Errors
    /// A restore would fail, or lack transactions that the server is known to have had. Or the
    /// source is empty.
    pub fn verify(&mut self, progress: OnProgress<'_>) -> Result<Vec<String>, Failure> {
        // Earlier copies would pass as the newest state.
        if self.is_awaiting_data {
            return Err(Failure::unexpected(format!(
                "Nothing was backed up: {} has no snapshot or transaction log with data. Check \
                 that it is the server's dataDir, and that the server has joined its ensemble, or \
                 back up another member",
                self.source.data.display()
            )));
        }

        let files = self.files()?;
        let mut notes = Vec::new();
        let (snapshot, last) =
            self.newest_state(&files, &mut notes, progress).map_err(|refusal| {
                let failure = refusal.into_failure("restore --to-zxid");
                Failure::unexpected(format!(
                    "The backup cannot restore the newest state: {failure}"
                ))
            })?;

        self.verified = Some((snapshot, last));
        notes.extend(commit_warning(&files, last));
        Ok(notes)
    }

    /// Returns the snapshot and the last zxid of the newest state. Loads the tree only if that is
    /// inconclusive otherwise, since a backup often shares the server's memory limit.
    fn newest_state(
        &self,
        files: &Files,
        notes: &mut Vec<String>,
        progress: OnProgress<'_>,
    ) -> Result<(Zxid, Zxid), Refusal> {
        if let Some(snapshot) = files.snapshots.last() {
            let reach = Chain { files, snapshot, until: None }.verify(progress);
            self.check_source_logs(snapshot.zxid, reach.as_ref().map(|reach| reach.last))?;
            if let Some(reach) = reach {
                let Some(gap) = reach.gap else { return Ok((snapshot.zxid, reach.last)) };
                return Err(Refusal::new(format!("{gap}. {REMEDY}"), Some(reach.last)));
            }
        }

        let restored = Rebuild { files, ignores_digests: false, progress }.state(None)?;
        let base = names::snapshot_zxid(&restored.snapshot).unwrap_or_default();
        self.check_source_logs(base, Some(restored.zxid))?;

        // The notes say why a newer snapshot was skipped, or what could not be verified.
        let is_fallback = files.snapshots.last().is_some_and(|it| it.name != restored.snapshot);
        if is_fallback || restored.is_unverified {
            notes.extend(restored.notes);
        }
        notes.extend(restored.may_lack_changes.then(|| restore::NEEDS_OVERRIDE.to_owned()));
        Ok((base, restored.zxid))
    }

    /// Checks that corruption has kept no transaction after the snapshot `base` out of the backup.
    /// `last` is the last zxid that can be restored.
    fn check_source_logs(&self, base: Zxid, last: Option<Zxid>) -> Result<(), Refusal> {
        for (zxid, log) in &self.corrupt_logs {
            let is_salvaged = log
                .rest
                .is_some_and(|(_, first)| reaches(base, first) && self.logs.contains_key(&first));
            if base < log.last && !is_salvaged {
                let path = self.source_log(*zxid);
                let reason =
                    format!("{} is corrupt, and no later snapshot replaces it", path.display());
                return Err(Refusal::new(format!("{reason}. {REMEDY}"), last));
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
