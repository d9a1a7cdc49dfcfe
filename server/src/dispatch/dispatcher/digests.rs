//! Handles the digest mismatches of committed transactions.

use super::Dispatcher;
use crate::system::locks::unpoisoned;
use oxkeeper_monitor::metrics::Counter;
use oxkeeper_replica::core::Input;
use oxkeeper_replica::wire::request::Now;
use oxkeeper_tree::DigestMismatch;

impl Dispatcher {
    /// Logs all mismatches, counts those that are not excusable, and passes those to Zab. The
    /// caller must hold neither the core nor the tree.
    ///
    /// A mismatch is *excusable* if the leader may have computed the digest of a non-ASCII path in
    /// another charset. Only a JVM does that, so the excuse does not apply under an Oxkeeper
    /// leader.
    #[cold]
    pub(super) fn handle_digest_mismatches(&self, now: Now, mut mismatches: Vec<DigestMismatch>) {
        let core = self.core();
        for mismatch in &mut mismatches {
            mismatch.is_excusable &= !core.peer().is_from_oxkeeper_leader(mismatch.zxid);
        }
        drop(core);

        let mut apply_recorder = unpoisoned(self.apply_recorder.lock());
        for mismatch in &mismatches {
            apply_recorder.mismatches.report(*mismatch, now.mono_ms);
        }
        mismatches.retain(|mismatch| !mismatch.is_excusable);
        apply_recorder.recorder.add(Counter::DigestMismatchesCount, mismatches.len() as u64);
        drop(apply_recorder);

        if let Some(last) = mismatches.last()
            && self.links.is_some()
        {
            self.services.health.replacements.record_mismatch(last.zxid);
            let diverged = |mismatch: &DigestMismatch| Input::Diverged {
                zxid: mismatch.zxid,
                // The offset of this server's digest from the one that the leader announced.
                by: mismatch.actual.wrapping_sub(mismatch.announced),
            };
            self.handle(self.services.now(), mismatches.iter().map(diverged));
        }
    }
}
