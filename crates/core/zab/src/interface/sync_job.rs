//! The request to the storage layer to synchronise a learner from the files.

use bytes::Bytes;
use oxkeeper_proto::{Mark, ZooKeeperVersion, Zxid};

/// The catch-up of a learner from the files, because the leader's memory does not reach back
/// far enough.
///
/// The storage layer sends DIFF{through}, TRUNC{to} or SNAP{zxid} with a body, then all
/// transactions after it up to `through` as [`crate::committed_packets`]: from the log up to
/// `files_through`, and after it from `cached`. A snapshot must not be newer than `through`, and
/// transactions that it holds are left out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyncJob {
    /// The last transaction of the learner.
    pub peer_last: Zxid,
    /// Whether the learner is an Oxkeeper server, see [`plan_from_log`](crate::plan_from_log).
    pub is_oxkeeper: bool,
    /// The mark (header hash) of the learner's last transaction. If the leader has another mark at
    /// that zxid, a snapshot is required (`one-history`).
    pub peer_mark: Mark,
    /// Whether the learner gets a DIFF after a snapshot of the leader at `peer_last`, although no
    /// mark can be compared there. Digests then reveal any difference (`no-needless-snap`).
    pub digests_decide: bool,
    /// The data of the SNAP packet: the encoded first transaction of each epoch. `None` for a
    /// learner that does not read this extension, such as ZooKeeper.
    pub epoch_starts: Option<Bytes>,
    /// Whether a snapshot is required. Otherwise [`plan_from_log`](crate::plan_from_log) decides.
    pub must_snap: bool,
    /// Whether a snapshot would disconnect clients that the learner has kept over a reload, so
    /// that a longer part of the log is worth sending.
    pub wants_diff: bool,
    /// The last transaction that may be read from the files.
    pub files_through: Zxid,
    /// The transactions after `files_through`, as consecutive pairs of zxid and payload.
    pub cached: Vec<(Zxid, Bytes)>,
    /// The end of the committed history, to which the learner is brought.
    pub through: Zxid,
    /// Whether the leader's tree is known to hold only committed transactions.
    pub is_tree_committed: bool,
    /// The learner's ZooKeeper version, if that version may be unable to read some transactions.
    pub reader: Option<OldReader>,
}

/// The version that a learner on ZooKeeper is known or configured to have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OldReader {
    /// The learner is sent only transactions that this version can read.
    pub version: ZooKeeperVersion,
    /// Whether the learner may get a snapshot instead of transactions that it cannot read. That
    /// helps only if `oxkeeper.compatibleWith` prevents further ones; otherwise the learner is
    /// refused.
    pub may_snap: bool,
}
