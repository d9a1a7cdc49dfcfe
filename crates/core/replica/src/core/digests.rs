//! Connects the tree's digest mismatches with the Zab peer, which decides what follows from them.

use super::{Core, Input};
use crate::execution::apply::ApplyResult;
use crate::wire::request::Now;
use oxkeeper_proto::{MismatchRange, mutant};
use oxkeeper_tree::Tree;

/// What a member has to do with the digest mismatch in `oxkeeper.epochs`, before it records its
/// last committed zxid there (`mismatch-survives-restart`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MismatchUpdate {
    /// Leave the record as it is.
    Keep,
    /// Record this run of mismatches, or none.
    Set {
        /// The zxids of the run.
        range: Option<MismatchRange>,
        /// Whether ZooKeeper logged its last digest.
        is_from_zookeeper: bool,
    },
}

/// Returns what a member's core must be told about the digests of an applied batch.
pub fn digest_input(applied: &ApplyResult) -> Option<Input> {
    match applied.digest {
        Some((zxid, digest)) => Some(Input::Digest { zxid, digest }),
        None => applied.has_mismatch_changed.then_some(Input::MismatchChanged),
    }
}

impl Core {
    /// Tells a member's peer about the tree's open run of mismatches, if that has changed.
    pub(super) fn report_mismatch(&mut self, now: Now, tree: &Tree) {
        let mismatch = tree.open_mismatch();
        if mismatch != self.zab.mismatch() && !self.zab.is_standalone() {
            self.zab.handle(now.mono_ms, oxkeeper_zab::Input::Mismatch(mismatch));
        }
    }

    /// Tells the peer if the tree has ephemeral znodes whose session no longer exists.
    pub(super) fn report_orphans(&mut self, tree: &Tree) {
        if !tree.orphaned_owners().is_empty() {
            self.zab.report_orphans();
        }
    }

    /// Returns how to record the mismatches of the transactions that `tree` has applied.
    pub fn mismatch_update(&self, tree: &Tree) -> MismatchUpdate {
        if !self.zab.records_mismatches() || mutant!(MismatchNotRecorded) {
            return MismatchUpdate::Keep;
        }

        // A run that a charset may explain costs no vote. It can last for as long as a ZooKeeper
        // server leads, and its record would hide a log that is lost in that time.
        match tree.last_mismatch().filter(|run| !run.is_excusable) {
            Some(run) => MismatchUpdate::Set {
                range: Some(run.range),
                is_from_zookeeper: self.zab.is_from_zookeeper(run),
            },
            None if self.zab.is_serving() => {
                MismatchUpdate::Set { range: None, is_from_zookeeper: false }
            }
            // The tree may be a placeholder.
            None => MismatchUpdate::Keep,
        }
    }
}
