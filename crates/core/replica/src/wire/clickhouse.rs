//! ClickHouse Keeper's extensions to the ZooKeeper protocol (`oxkeeper.clickhouse.enabled`).
//!
//! ClickHouse reads the znode [`FLAGS_PATH`] when it connects. The front answers that read itself
//! and records the offered flags on the connection. Only such a connection may use the extensions.
//! Where they change the meaning of a ZooKeeper opcode, the front translates it into an internal
//! one, so that later stages need no per-connection state.
//!
//! Each stage of a request keeps its part of the extensions in a private submodule. This module
//! uses none of them.
//!
//! | module | content |
//! |---|---|
//! | this one | which flags are offered |
//! | `front::clickhouse` | a connection's flags, opcode translation, handshakes of other versions |
//! | `read::clickhouse` | filtered lists and the wider multi-read |
//! | `request::clickhouse` | decodes writes, and recognises their transactions |
//! | `prepare::clickhouse`, `prepare::subtree` | make plain transactions of writes |
//! | `apply::clickhouse`, `audit::clickhouse` | make their replies and audit lines |
//! | `core::clickhouse` | what the leader can execute |
//!
//! `docs/internals/requests.md` has the invariants.
//!
//! # ACLs and accounting
//!
//! The extensions check ACLs like ZooKeeper's own operations. A filtered list needs READ on the
//! parent and on each child. A recursive delete needs DELETE on the parent of each deleted znode.
//! `create_if_not_exists` on an existing znode and `check_not_exists` without a version need no
//! permission, because `exists` reveals as much.
//!
//! Quotas, watches and the audit log treat each created or deleted znode as a separate operation,
//! and ignore operations that change nothing. Rate limits count each operation and each deleted
//! znode. A rate limit for a path covers only recursive deletes that start at or below its path.

use oxkeeper_base::unpoisoned;
use oxkeeper_proto::clickhouse::{FLAGS_PATH, Features};
use oxkeeper_tree::Tree;
use std::sync::Mutex;

/// The maximum size of the deletes in a transaction: half of the default `jute.maxbuffer`. It does
/// not grow with that option, because a learner may have kept the default, and because it also
/// bounds how long a removal holds the core and the tree.
pub(crate) const MAX_REMOVAL_BYTES: usize = 512 << 10;

/// The maximum length of a multi-read, unless `jute.maxbuffer` is larger. ClickHouse sends up to
/// 10,000 paths in one, whatever their length. Reads are never logged or sent to another server, so
/// a long multi-read cannot create a log record or a quorum packet that another server rejects.
pub const MAX_MULTI_READ_BYTES: usize = 32 << 20;

/// Returns the maximum size of the deletes that the removals of one request may log: half of
/// `jute.maxbuffer`, but at most `MAX_REMOVAL_BYTES`. `max_length_bytes` is `jute.maxbuffer` plus
/// its `extrasize`. By default that is twice `jute.maxbuffer`, so it is divided by 4.
pub(crate) fn max_removal_bytes(max_length_bytes: usize) -> usize {
    MAX_REMOVAL_BYTES.min(max_length_bytes / 4)
}

/// Whether a server supports the extensions, and what its leader can execute. The core writes it,
/// and the fronts read it when a client asks for the flags.
#[derive(Debug, Default)]
pub struct KeeperExtensions {
    is_enabled: bool,
    /// The writes that the current or last leader supports. `None` before the first leader, and in
    /// read-only mode.
    leader_features: Mutex<Option<Features>>,
}

/// The feature flags that a client gets if it reads them now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FeatureOffer {
    /// The offered flags.
    pub features: Features,
    /// Why some flags are missing.
    pub restriction: Option<Restriction>,
}

/// Why flags are not offered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restriction {
    /// `oxkeeper.clickhouse.enabled` is off, so no flags are offered.
    Disabled,
    /// The tree has a znode at [`FLAGS_PATH`], so no flags are offered.
    FlagsZnodeExists,
    /// There has been no leader yet, or only reads are served. Only flags for reads are offered.
    NoLeader,
    /// The leader, or the observer master that feeds this server, does not support the extensions.
    /// Only flags for reads are offered.
    Leader,
}

impl KeeperExtensions {
    /// Creates the state of a server that has no leader yet.
    pub fn new(is_enabled: bool) -> Self {
        Self { is_enabled, ..Self::default() }
    }

    /// Returns whether `oxkeeper.clickhouse.enabled` is on.
    pub fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    /// Returns the flags that a client gets now. During an election, the flags that the last leader
    /// supported are still offered.
    pub fn offer(&self, tree: &Tree) -> FeatureOffer {
        let (features, restriction) = if !self.is_enabled {
            (Features::NONE, Some(Restriction::Disabled))
        } else if has_flags_znode(tree) {
            (Features::NONE, Some(Restriction::FlagsZnodeExists))
        } else {
            let features = self.available_features();
            let restriction = match self.leader_features() {
                None => Some(Restriction::NoLeader),
                Some(_) => (features != Features::ALL).then_some(Restriction::Leader),
            };
            (features, restriction)
        };
        FeatureOffer { features, restriction }
    }

    /// Returns the flags that are available under the current leader.
    pub(crate) fn available_features(&self) -> Features {
        Features::READS | self.leader_features().unwrap_or_default() & Features::WRITES
    }

    fn leader_features(&self) -> Option<Features> {
        *unpoisoned(self.leader_features.lock())
    }

    pub(crate) fn set_leader_features(&self, features: Option<Features>) {
        *unpoisoned(self.leader_features.lock()) = features;
    }
}

/// Returns whether a real znode exists at the path from which ClickHouse reads the feature flags.
/// That happens if the data was copied from ClickHouse Keeper. The server then offers no
/// extensions, and a health check reports this.
pub fn has_flags_znode(tree: &Tree) -> bool {
    tree.get(FLAGS_PATH).is_some()
}
