//! Summarises how the digests in the log have compared with the tree during a replay.

use oxkeeper_proto::Zxid;
use oxkeeper_proto::txn::{DIGEST_VERSION, LoggedTxn};
use oxkeeper_tree::DigestMismatch;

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
}
