//! Decides whether a JVM's charset may explain a digest mismatch.
//!
//! ZooKeeper hashes paths in the JVM's default charset (ZOOKEEPER-3915), and Oxkeeper in UTF-8. The
//! files do not name that charset. But one leader computes all digests of an epoch, so a single
//! match with a non-ASCII path in the tree proves that the epoch uses UTF-8.
//!
//! A new epoch may follow any zxid, so the zxids do not reveal that the last transactions before an
//! election are missing. Such a *gap* causes digest mismatches from the start of the epoch, just as
//! a leader with another charset does. Two signs distinguish a gap in every charset: a znode's
//! version skips a number, or the digests differ by more than the non-ASCII paths can contribute.
//!
//! After a gap no digest matches, so the replay cannot prove again that an epoch uses UTF-8. A
//! member therefore records the last proven epoch, and reads it at its next start.

use crate::znode::digest::is_excluded;
use oxkeeper_proto::Zxid;
use oxkeeper_proto::txn::Txn;

/// The reason that the server and the tools give for digests that they could not verify.
pub const CHARSET_EXPLANATION: &str = "the tree has a non-ASCII path, which ZooKeeper may have \
                                       hashed in a charset other than UTF-8";

/// What the applied transactions have shown about the leader's charset and about gaps.
#[derive(Default)]
pub(crate) struct CharsetEvidence {
    /// Number of nodes whose share in the digest depends on the charset.
    pub paths: usize,
    /// The last epoch in which a transaction's digest has matched with such a node present.
    pub utf8_epoch: Option<u32>,
    /// The `utf8_epoch` that an earlier run of the server has recorded.
    pub recorded_utf8_epoch: Option<u32>,
    /// The zxid of the first transaction of the earliest epoch that has begun since a digest last
    /// matched. Transactions may be missing just before this zxid.
    pub unverified_epoch_start: Option<Zxid>,
    /// Whether there has been a sign of missing transactions since `unverified_epoch_start`.
    has_gap: bool,
}

impl CharsetEvidence {
    /// Notes that a transaction's digest has matched. Do not call this for a snapshot's digest:
    /// each member computes that itself, so it proves nothing about the leader's charset.
    #[inline]
    pub(crate) fn record_match(&mut self, zxid: Zxid) {
        self.unverified_epoch_start = None;
        self.has_gap = false;
        if self.paths > 0 {
            self.utf8_epoch = Some(zxid.epoch());
        }
    }

    /// Records that a transaction changes a znode's `version` or `cversion`. If the version skips a
    /// number, the transaction that set that number is missing, which is a sign of a gap.
    #[inline]
    pub(crate) fn record_version(&mut self, before: i32, after: i32) {
        // Negative versions are not checked: after an overflow, ZooKeeper skips the version -1,
        // which would look like a gap.
        if self.unverified_epoch_start.is_some() && before >= 0 {
            self.has_gap |= after > before.saturating_add(1);
        }
    }

    /// Checks for a gap after `txn`, the first transaction of an epoch. `difference` is the
    /// absolute difference between the transaction's digest and the tree's.
    #[cold]
    pub(crate) fn record_first_difference(&mut self, txn: &Txn<'_>, difference: u64) {
        let writes = match txn {
            Txn::CreateSession(_) => 0,
            Txn::CloseSession(Some(txn)) => txn.paths2_delete.as_ref().map_or(0, Vec::len),
            // This form does not list the deleted ephemerals, so the number of writes is unknown.
            Txn::CloseSession(None) => return,
            Txn::Multi(parts) => parts.len(),
            _ => 1,
        };

        // Each znode contributes less than 2^32 to the digest, so n wrong znodes explain a
        // difference of less than n * 2^32. A znode may be wrong without a gap if its path is not
        // ASCII. ZooKeeper also, rarely, computes a wrong digest for a znode that the transaction
        // writes or for its parent, which adds two znodes per write.
        let uncertain_nodes = (self.paths + 2 * writes) as u64;
        self.has_gap |= difference >> 32 >= uncertain_nodes;
    }

    /// Returns whether a charset may explain a mismatch with a snapshot's digest.
    /// `recorded_utf8_epoch` is not consulted, because it describes only the leader's charset. The
    /// snapshot may have been written by a ZooKeeper follower, which computes the digest in its own
    /// charset.
    pub(crate) fn may_explain_snapshot_mismatch(&self, zxid: Zxid) -> bool {
        self.paths > 0 && !self.has_gap && self.utf8_epoch != Some(zxid.epoch())
    }

    /// Returns whether a charset may explain a mismatch with a transaction's digest.
    pub(crate) fn may_explain_txn_mismatch(&self, zxid: Zxid) -> bool {
        self.may_explain_snapshot_mismatch(zxid) && self.recorded_utf8_epoch != Some(zxid.epoch())
    }
}

/// Returns whether the node's share in the digest depends on the charset: its path is not ASCII,
/// and the digest covers it. A path is ASCII exactly if it has as many bytes as UTF-16 units.
/// Callers already know `utf16_length`, so the path need not be scanned again.
#[inline]
pub(crate) fn affects_digest(path: &[u8], utf16_length: i64) -> bool {
    path.len() as i64 != utf16_length && !is_excluded(path)
}
