//! Tracks which ClickHouse Keeper extensions ([`crate::wire::clickhouse`]) the current leader supports.
//! The fronts offer clients only those, and a learner forwards no others
//! (`extensions-need-leader-support`).

use super::{Core, Role};
use crate::execution::apply::Origin;
use crate::wire::clickhouse::{KeeperExtensions, Restriction};
use crate::wire::request::KeeperWrite;
use log::{info, warn};
use oxkeeper_proto::clickhouse::Features;
use oxkeeper_proto::{ErrorCode, OpCode, Reader};
use oxkeeper_tree::Tree;
use std::sync::Arc;

impl Core {
    /// Gives the core the state of the extensions, which it shares with the fronts. Without this
    /// call the extensions are off. A member also needs
    /// [`oxkeeper_zab::PeerOptions::keeper_features`].
    pub fn set_keeper_extensions(&mut self, extensions: Arc<KeeperExtensions>) {
        self.extensions = extensions;
        self.extensions.set_leader_features(self.leader_features());
    }

    /// Stores which ClickHouse Keeper writes the leader supports, after this server's role has
    /// changed. The fronts read the value when they are told to serve clients again. Logs a warning
    /// if the leader lacks support.
    pub(super) fn update_leader_features(&self, tree: &Tree) {
        self.extensions.set_leader_features(self.leader_features());
        if self.extensions.offer(tree).restriction == Some(Restriction::Leader) {
            warn!(
                "Offering ClickHouse only the feature flags for reads: server {} does not support \
                 the ClickHouse Keeper extensions. Run Oxkeeper with \
                 oxkeeper.clickhouse.enabled=true on all servers",
                self.zab.upstream().map_or(0, |sid| sid.0)
            );
        }
    }

    /// Returns the ClickHouse Keeper writes that the leader supports; `None` without a leader.
    fn leader_features(&self) -> Option<Features> {
        match self.role {
            Role::Leading(_) if self.extensions.is_enabled() => Some(Features::WRITES),
            Role::Leading(_) => Some(Features::NONE),
            Role::Learning(_) => Some(self.zab.keeper_features()),
            Role::Looking | Role::ReadOnly | Role::Elected(_) | Role::Rejoining => None,
        }
    }

    /// Returns whether the leader can execute a ClickHouse Keeper write.
    #[cold]
    pub(super) fn leader_supports(&self, op: OpCode, body: &[u8]) -> bool {
        self.leader_features().is_some_and(|known| {
            !known.is_empty() && known.contains(KeeperWrite::features(op, body))
        })
    }

    /// Closes the connection of a write that the leader does not support.
    ///
    /// The front also closes such a connection, but may have submitted the write before it learned
    /// of this leader. A ZooKeeper leader would drop the write without a transaction, which would
    /// block all later writes of this learner. The session is detached so that the connection's
    /// later writes do not run either.
    #[cold]
    pub(super) fn reject_unsupported(&mut self, origin: Origin) {
        let Origin { session, connection, .. } = origin;
        info!(
            "Closing the connection of session {session}: the leader does not support its \
             ClickHouse Keeper request"
        );
        self.clients.remove(session);
        self.local.attach(session, None);
        self.answer(ErrorCode::UNIMPLEMENTED, origin);
        self.close(connection);
    }
}

/// Returns about how many znodes a ClickHouse Keeper write changes or looks at.
#[inline(never)]
pub(super) fn weight(tree: &Tree, op: OpCode, body: &[u8]) -> usize {
    let write = KeeperWrite::read(op, &mut Reader::with_max_length(body, i32::MAX));
    write.map_or(1, |write| write.weight(tree))
}
