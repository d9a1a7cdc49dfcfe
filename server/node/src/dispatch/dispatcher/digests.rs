//! Handles the digests of the tree after a batch of commits: mismatches, and those that the core
//! has asked for.

use super::Dispatcher;
use oxkeeper_monitor::metrics::Counter;
use oxkeeper_replica::core::digest_input;
use oxkeeper_replica::execution::apply::ApplyResult;
use oxkeeper_replica::wire::request::Now;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use oxkeeper_tree::DigestMismatch;

impl Dispatcher {
    /// Reports the mismatches of a batch, and informs a member's core. The caller must hold neither
    /// the core nor the tree.
    #[cold]
    pub(super) fn handle_digests(&self, now: Now, applied: ApplyResult) {
        let input = digest_input(&applied).filter(|_| self.links.is_some());
        if !applied.digest_mismatches.is_empty() {
            self.report_mismatches(now, applied.digest_mismatches);
        }
        if input.is_some() {
            self.handle(self.services.now(), input);
        }
    }

    /// Logs all mismatches, and counts those that are not excusable.
    ///
    /// A mismatch is *excusable* if the leader may have computed the digest of a non-ASCII path in
    /// another charset. Only a JVM does that, so the excuse does not apply under an Oxkeeper
    /// leader.
    fn report_mismatches(&self, now: Now, mut mismatches: Vec<DigestMismatch>) {
        let core = self.core();
        let mut unexcused = None;
        for mismatch in &mut mismatches {
            if mismatch.is_excusable && core.peer().is_from_oxkeeper_leader(mismatch.zxid) {
                mismatch.is_excusable = false;
                unexcused = Some(mismatch.zxid);
            }
        }
        drop(core);
        if let Some(zxid) = unexcused {
            self.tree_for_writing().rule_out_charset(zxid);
        }

        let mut apply_recorder = unpoisoned(self.apply_recorder.lock());
        for mismatch in &mismatches {
            apply_recorder.mismatches.report(*mismatch, now.mono_ms);
        }
        mismatches.retain(|mismatch| !mismatch.is_excusable);
        apply_recorder.recorder.add(Counter::DigestMismatchesCount, mismatches.len() as u64);
        drop(apply_recorder);

        // With `forceSync=no` no last committed zxid is recorded, so only the record of the
        // mismatch itself keeps the vote after a crash (`mismatch-survives-restart`).
        let first = self.tree().open_mismatch().map(|run| run.range.first);
        let has_begun = mismatches.iter().any(|mismatch| Some(mismatch.zxid) == first);
        if has_begun && !self.services.config.storage.force_sync {
            self.request_file_check();
        }
    }
}
