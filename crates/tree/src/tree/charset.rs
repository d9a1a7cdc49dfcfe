//! Decides whether a JVM's charset may explain a digest mismatch.
//!
//! ZooKeeper hashes paths in the JVM's default charset (ZOOKEEPER-3915), and Oxkeeper in UTF-8. The
//! files do not name that charset. But one leader computes all digests of an epoch, so a single
//! match with a non-ASCII path in the tree proves that the epoch uses UTF-8.
//!
//! Any epoch may follow any zxid, so a log that is missing before an election looks like a leader
//! with another charset. Two signs of such a gap hold in every charset: a znode's version skips a
//! number, or the digests differ by more than the non-ASCII paths can contribute. No digest matches
//! after such a gap, so a member also records the last proven epoch for its next start.

use crate::znode::digest::is_excluded;
use oxkeeper_proto::Zxid;
use oxkeeper_proto::txn::Txn;

/// The reason that the server and the tools give for digests that they could not verify.
pub const CHARSET_EXPLANATION: &str = "the tree has a non-ASCII path, which ZooKeeper may have \
                                       hashed in a charset other than UTF-8";

#[derive(Default)]
pub(crate) struct CharsetEvidence {
    /// Number of nodes whose share in the digest depends on the charset.
    pub paths: usize,
    /// The last epoch in which a transaction's digest has matched with such a node present.
    pub utf8_epoch: Option<u32>,
    /// The same, as an earlier run has recorded it.
    pub recorded_utf8_epoch: Option<u32>,
    /// The first transaction of the earliest epoch that has begun since the last match.
    pub unverified_epoch_start: Option<Zxid>,
    /// Whether there has been a sign of missing transactions since then.
    has_gap: bool,
}

impl CharsetEvidence {
    /// Notes that a transaction's digest has matched. A snapshot's proves nothing about its epoch,
    /// because each member computes its own.
    #[inline]
    pub(crate) fn record_match(&mut self, zxid: Zxid) {
        self.unverified_epoch_start = None;
        self.has_gap = false;
        if self.paths > 0 {
            self.utf8_epoch = Some(zxid.epoch());
        }
    }

    /// Notes that a transaction changes a znode's `version` or `cversion`.
    #[inline]
    pub(crate) fn record_version(&mut self, before: i32, after: i32) {
        // After an overflow, ZooKeeper skips -1.
        if self.unverified_epoch_start.is_some() && before >= 0 {
            self.has_gap |= after > before.saturating_add(1);
        }
    }

    /// Notes by how much the digests differ after the first transaction of an epoch.
    #[cold]
    pub(crate) fn record_first_difference(&mut self, txn: &Txn<'_>, difference: u64) {
        let writes = match txn {
            Txn::CreateSession(_) => 0,
            Txn::CloseSession(Some(txn)) => txn.paths2_delete.as_ref().map_or(0, Vec::len),
            Txn::CloseSession(None) => return,
            Txn::Multi(parts) => parts.len(),
            _ => 1,
        };

        // Each znode contributes less than 2^32. ZooKeeper's rare wrong digests err in the znodes
        // that the transaction writes, and in their parents.
        let uncertain_nodes = (self.paths + 2 * writes) as u64;
        self.has_gap |= difference >> 32 >= uncertain_nodes;
    }

    /// Returns whether a charset may explain a mismatch with a snapshot's digest. The recorded
    /// epoch does not count here: a ZooKeeper follower computes that digest in its own charset.
    pub(crate) fn may_explain_snapshot_mismatch(&self, zxid: Zxid) -> bool {
        self.paths > 0 && !self.has_gap && self.utf8_epoch != Some(zxid.epoch())
    }

    /// Returns whether a charset may explain a mismatch with a transaction's digest.
    pub(crate) fn may_explain_txn_mismatch(&self, zxid: Zxid) -> bool {
        self.may_explain_snapshot_mismatch(zxid) && self.recorded_utf8_epoch != Some(zxid.epoch())
    }
}

/// Returns whether a node counts in [`CharsetEvidence::paths`]. Only an ASCII path has as many
/// bytes as UTF-16 units, which saves the callers a second scan.
#[inline]
pub(crate) fn affects_digest(path: &[u8], utf16_length: i64) -> bool {
    path.len() as i64 != utf16_length && !is_excluded(path)
}
