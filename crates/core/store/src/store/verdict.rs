//! Passes the evidence of a start to [`judge`](crate::recovery::verdict::judge), and makes the
//! verdict durable.

use super::Store;
use crate::recovery::Refusal;
use crate::recovery::evidence::{Evidence, Overrides, StoredEpochs};
use crate::recovery::verdict::{MemberVerdict, StandaloneVerdict};
use oxkeeper_proto::Mark;

impl Store {
    /// Returns what the start has found.
    pub fn evidence(&self) -> &Evidence {
        &self.evidence
    }

    /// Returns the operator's decisions that the start has found.
    pub fn overrides(&self) -> Overrides {
        self.overrides
    }

    /// Returns the evidence of the start with the epoch files and the record as they are now.
    pub fn reread_evidence(&self) -> Evidence {
        let epochs = self.epochs.read_all();
        let mark_at_last_committed = self.mark_at_last_committed(&epochs);
        Evidence { epochs, mark_at_last_committed, ..self.evidence.clone() }
    }

    /// Writes the verdict on a member's files.
    ///
    /// # Errors
    /// When a file cannot be written.
    pub fn record_member(&self, verdict: &MemberVerdict) -> Result<(), Refusal> {
        self.epochs.record_member(&self.evidence, verdict)?;
        self.data_directories().remember_state_files(true);
        Ok(())
    }

    /// Writes the verdict on a standalone server's files.
    ///
    /// # Errors
    /// When a file cannot be written.
    pub fn record_standalone(&self, verdict: &StandaloneVerdict) -> Result<(), Refusal> {
        self.epochs.record_standalone(verdict, &self.evidence.logs).map_err(Refusal::Io)
    }

    pub(super) fn mark_at_last_committed(&self, epochs: &StoredEpochs) -> Mark {
        let last = self.evidence.logs.last;
        match epochs.recorded_commit() {
            // This saves the search of the log after a clean shutdown.
            Some(committed) if committed.zxid == last.zxid => last.mark,
            Some(committed) => self.mark_at(committed.zxid),
            None => Mark::UNKNOWN,
        }
    }
}
