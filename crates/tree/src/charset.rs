//! Decides whether a JVM's charset may explain a digest mismatch.
//!
//! ZooKeeper hashes paths in the JVM's default charset (ZOOKEEPER-3915), and Oxkeeper in UTF-8. The
//! files do not name that charset. But one leader computes all digests of an epoch, so a single
//! match with a non-ASCII path in the tree proves that the epoch uses UTF-8.

use crate::digest::is_excluded;
use oxkeeper_proto::Zxid;

/// The reason that the server and the tools give for digests that they could not verify.
pub const CHARSET_EXPLANATION: &str = "the tree has a non-ASCII path, which ZooKeeper may have \
                                       hashed in a charset other than UTF-8";

#[derive(Default)]
pub(crate) struct CharsetEvidence {
    /// The nodes whose share in the digest depends on the charset.
    pub paths: usize,
    utf8_epoch: Option<u32>,
}

impl CharsetEvidence {
    /// Notes that a transaction's digest has matched. A snapshot's proves nothing about its epoch,
    /// because each member computes its own.
    #[inline]
    pub fn record_match(&mut self, zxid: Zxid) {
        if self.paths > 0 {
            self.utf8_epoch = Some(zxid.epoch());
        }
    }

    pub fn may_explain_mismatch(&self, zxid: Zxid) -> bool {
        self.paths > 0 && self.utf8_epoch != Some(zxid.epoch())
    }
}

/// Returns whether a node counts in [`CharsetEvidence::paths`]. Only an ASCII path has as many
/// bytes as UTF-16 units, which saves the callers a second scan.
#[inline]
pub(crate) fn affects_digest(path: &[u8], utf16_length: i64) -> bool {
    path.len() as i64 != utf16_length && !is_excluded(path)
}
