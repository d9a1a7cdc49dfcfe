//! Runs the store's file repair in a simulated member, as `server` does on its threads.

use super::Member;
use crate::server_parts;
use crate::trace::trace;
use oxkeeper_store::store::integrity::{RepairHooks, TreeState, repair};
use std::io;

/// The state of a member's file repair.
#[derive(Default)]
pub(crate) struct Repairs {
    pub holds_writes: bool,
    /// A repair has succeeded, so a restart must find everything. The simulator resets this.
    pub is_reported: bool,
}

impl Member {
    /// Checks the files, and repairs them if necessary.
    pub(crate) fn repair_files(&mut self) {
        let store = self.store.clone();
        let is_intact = || store.lock().expect("one thread").check().is_ok_and(|it| it.is_empty());
        if self.writer.ledger.is_staging() || self.loading.is_some() {
            return;
        }
        if is_intact() {
            self.repairs.holds_writes = false;
            return;
        }

        let outcome = repair(&store, self);
        trace!("   {:?} repairs its files: {outcome:?}", self.peer().me());
        self.repairs.is_reported = outcome.is_ok() && is_intact();
    }
}

impl RepairHooks for Member {
    fn hold_writes(&mut self, is_held: bool) {
        self.repairs.holds_writes = is_held;
    }

    fn roll_log(&mut self) -> io::Result<()> {
        self.writer.ledger.log().roll().map(drop).map_err(io::Error::other)
    }

    fn record_committed(&mut self) {
        self.record_last_commit();
    }

    /// Cannot wait for commits, so it behaves like a server whose wait has timed out.
    fn wait_for_tree(&mut self) -> io::Result<TreeState> {
        let applied = self.tree.last_zxid();
        if self.is_serving && Some(applied) >= self.lock().last_synced() {
            return Ok(TreeState::Serving(applied));
        }
        Ok(self.peer().committed_tree_zxid().map_or(TreeState::Uncommitted, TreeState::Committed))
    }

    fn take_snapshot(&mut self, state: TreeState) -> io::Result<()> {
        if matches!(state, TreeState::Committed(zxid) if zxid != self.tree.last_zxid()) {
            return Err(io::ErrorKind::ResourceBusy.into());
        }
        self.snapshots.cancel(&mut self.tree);
        self.snapshots.finished += 1;
        server_parts::write_snapshot(&mut self.store.lock().expect("one thread"), &mut self.tree)
    }
}
