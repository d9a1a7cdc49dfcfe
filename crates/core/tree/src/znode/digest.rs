//! ZooKeeper's digest of a tree, version 2: the sum, modulo 2^64, of a CRC-32 for each node over
//! its path, data and Stat.
//!
//! Each node stores its CRC. A change of the Stat alone does not read the data again: CRCs are
//! linear, so the new CRC is the old one XOR the CRC of the changed bits.

use oxkeeper_proto::records::StatPersisted;
use std::sync::LazyLock;

/// Share of a node in the digest of its tree: the CRC-32 of its path, data and Stat, or 0 if the
/// node does not belong to the digest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct NodeDigest(pub u32);

impl NodeDigest {
    /// Returns the digest after a change of the Stat alone. `path` is that of the node.
    // Always inlined, so that the compiler can omit the fields that a caller does not change.
    #[inline(always)]
    pub fn after_stat_change(
        self,
        path: &[u8],
        before: &StatPersisted,
        after: &StatPersisted,
    ) -> Self {
        if is_excluded(path) {
            return self;
        }

        // The difference needs a CRC without the initial and the final inversion. Four 0xff bytes
        // cancel the initial value, and `!` below cancels the final one. The four bytes also pad
        // the Stat to 64 bytes, so that no remainder has to be processed separately.
        let mut bytes = [0xff; 4 + STAT_BYTES];
        bytes[4..].copy_from_slice(&encode(&difference(before, after)));
        let mut crc = EMPTY.clone();
        crc.update(&bytes);
        Self(self.0 ^ !crc.finalize())
    }
}

/// An empty hasher to copy. A new one would repeat the detection of CPU features, several times for
/// each write.
static EMPTY: LazyLock<crc32fast::Hasher> = LazyLock::new(crc32fast::Hasher::new);

/// The length of an encoded `StatPersisted`.
const STAT_BYTES: usize = 60;
/// Up to this length, path and data are copied into one buffer with the Stat.
const MAX_COPIED_BYTES: usize = 256 - STAT_BYTES;

/// Computes the digest of a node. The root's path is hashed as "" even if it is given as "/", and
/// null data is hashed like empty data.
#[inline]
pub fn node_digest(path: &str, data: Option<&[u8]>, stat: &StatPersisted) -> NodeDigest {
    if is_excluded(path.as_bytes()) {
        return NodeDigest::default();
    }

    let mut crc = EMPTY.clone();
    let path = if path == "/" { &[] } else { path.as_bytes() };
    let data = data.unwrap_or_default();
    let length = path.len() + data.len();

    if length <= MAX_COPIED_BYTES {
        // One update of a joined buffer is faster than three updates, because each update processes
        // its last bytes slowly.
        let mut bytes = [0; MAX_COPIED_BYTES + STAT_BYTES];
        bytes[..path.len()].copy_from_slice(path);
        bytes[path.len()..length].copy_from_slice(data);
        bytes[length..length + STAT_BYTES].copy_from_slice(&encode(stat));
        crc.update(&bytes[..length + STAT_BYTES]);
    } else {
        crc.update(path);
        crc.update(data);
        crc.update(&encode(stat));
    }
    NodeDigest(crc.finalize())
}

/// Returns the XOR of two Stats.
#[inline]
fn difference(a: &StatPersisted, b: &StatPersisted) -> StatPersisted {
    StatPersisted {
        czxid: a.czxid ^ b.czxid,
        mzxid: a.mzxid ^ b.mzxid,
        ctime: a.ctime ^ b.ctime,
        mtime: a.mtime ^ b.mtime,
        version: a.version ^ b.version,
        cversion: a.cversion ^ b.cversion,
        aversion: a.aversion ^ b.aversion,
        ephemeral_owner: a.ephemeral_owner ^ b.ephemeral_owner,
        pzxid: a.pzxid ^ b.pzxid,
    }
}

/// Returns whether a node does not belong to the digest. The nodes below `/zookeeper` are excluded
/// because they may temporarily differ between servers.
#[inline]
pub(crate) fn is_excluded(path: &[u8]) -> bool {
    path.starts_with(b"/zookeeper/")
}

#[inline]
fn encode(stat: &StatPersisted) -> [u8; STAT_BYTES] {
    let mut bytes = [0; STAT_BYTES];
    // Unlike in a snapshot, pzxid is the third field.
    bytes[0..8].copy_from_slice(&stat.czxid.to_be_bytes());
    bytes[8..16].copy_from_slice(&stat.mzxid.to_be_bytes());
    bytes[16..24].copy_from_slice(&stat.pzxid.to_be_bytes());
    bytes[24..32].copy_from_slice(&stat.ctime.to_be_bytes());
    bytes[32..40].copy_from_slice(&stat.mtime.to_be_bytes());
    bytes[40..44].copy_from_slice(&stat.version.to_be_bytes());
    bytes[44..48].copy_from_slice(&stat.cversion.to_be_bytes());
    bytes[48..52].copy_from_slice(&stat.aversion.to_be_bytes());
    bytes[52..60].copy_from_slice(&stat.ephemeral_owner.to_be_bytes());
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_digest_is_updated_for_a_stat_change_without_the_data() {
        let stat = StatPersisted {
            czxid: 7,
            mzxid: 8,
            ctime: 1_700_000_000_000,
            mtime: 9,
            version: 3,
            pzxid: 7,
            ..StatPersisted::default()
        };
        let changed = StatPersisted {
            cversion: 4,
            pzxid: 99,
            aversion: -2,
            ephemeral_owner: i64::MIN,
            ..stat
        };
        for (path, length) in [
            ("", 0),
            ("/", 3),
            ("/a", 0),
            ("/a", 1),
            ("/a/b", 192),
            ("/a/b", 193),
            ("/a/b", 5000),
            ("/zookeeper/a", 5),
        ] {
            let data = vec![b'x'; length];
            let before = node_digest(path, Some(&data), &stat);
            assert_eq!(
                before.after_stat_change(path.as_bytes(), &stat, &changed),
                node_digest(path, Some(&data), &changed),
                "{path:?} {length}"
            );
            assert_eq!(before.after_stat_change(path.as_bytes(), &stat, &stat), before);
        }
    }
}
