//! Summarises how the digests in the log have compared with the tree during a replay.

use oxkeeper_proto::Zxid;
use oxkeeper_proto::txn::{DIGEST_VERSION, LoggedTxn};
use oxkeeper_store::format::epoch_record::AcceptedMismatch;
use oxkeeper_store::recovery::evidence::DifferingDigests;
use oxkeeper_tree::{DigestMismatch, Tree};

/// The digests at the end of a replay. A match proves the tree right, and so clears all earlier
/// mismatches.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReplayedDigests {
    /// The last transaction that had a digest, and gave no mismatch.
    pub last_match: Option<Zxid>,
    /// The first and the last mismatch since then that no charset explains.
    pub mismatches: Option<(DigestMismatch, DigestMismatch)>,
    /// Whether there was a mismatch since then that a JVM's charset may explain.
    pub is_unverified: bool,
}

impl ReplayedDigests {
    /// Adds a transaction that was just applied.
    #[inline]
    pub(crate) fn add(&mut self, txn: &LoggedTxn<'_>, mismatch: Option<DigestMismatch>) {
        match mismatch {
            Some(mismatch) if mismatch.is_excusable => self.is_unverified = true,
            Some(mismatch) => {
                let first = self.mismatches.map_or(mismatch, |(first, _)| first);
                self.mismatches = Some((first, mismatch));
            }
            None if txn.digest.is_some_and(|digest| digest.version == DIGEST_VERSION) => {
                *self = Self { last_match: Some(Zxid(txn.header.zxid)), ..Self::default() };
            }
            None => {}
        }
    }

    /// Describes the mismatches at the end of the log. `base` is the zxid of the loaded snapshot,
    /// and `fuzzy_until` that of its digest.
    pub(crate) fn differing(
        &self,
        tree: &Tree,
        base: Zxid,
        fuzzy_until: Option<Zxid>,
    ) -> Option<DifferingDigests> {
        let (first, last) = self.mismatches?;

        // ZooKeeper occasionally logs a wrong digest, and no later one may exist to correct it.
        let is_single = first.zxid == last.zxid;

        // Requests that are pipelined behind a wrong digest inherit it. No transaction can be
        // missing after a match in the same epoch, because the zxids would show that.
        let follows_match = self.last_match.is_some_and(|zxid| zxid.epoch() == last.zxid.epoch());

        // A replay cannot repair every fuzzy snapshot: a `pzxid` may stay outdated. The tree then
        // differs already from the snapshot's own digest, although no transaction is missing.
        let is_fuzzy = base.epoch() == last.zxid.epoch() && fuzzy_until == Some(first.zxid);

        // The tree assumes one charset per epoch, but a standalone ZooKeeper continues the epoch of
        // the server before it. Zxids can hide a gap only where an epoch begins.
        let follows_new_epoch = tree.unverified_epoch_start().is_some_and(|it| it <= last.zxid);
        let may_be_charset = tree.has_non_ascii_path() && !follows_new_epoch;

        let is_persistent = tree.open_mismatch().is_some_and(|run| run.is_persistent);
        Some(DifferingDigests {
            first: first.zxid,
            expected: first.announced,
            computed: first.actual,
            last: AcceptedMismatch { zxid: last.zxid, digest: last.actual },
            proves_loss: !(is_single || follows_match || is_fuzzy || may_be_charset),
            is_persistent: is_persistent && !may_be_charset,
        })
    }
}
