//! The changes that a transaction reports, from which watches make their events.

use oxkeeper_proto::records::Stat;
use oxkeeper_proto::txn::OpSummary;
use oxkeeper_proto::{AclList, Zxid};

/// A change of one node, with the ACLs that decide which watchers may be notified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change<'a> {
    /// The node was created.
    Created {
        /// Path of the node.
        path: &'a str,
        /// ACL of the node.
        acl: &'a AclList,
        /// ACL of its parent.
        parent_acl: &'a AclList,
    },
    /// The node was deleted.
    Deleted {
        /// Path of the node.
        path: &'a str,
        /// ACL that the node had.
        acl: &'a AclList,
        /// ACL of its parent.
        parent_acl: &'a AclList,
    },
    /// The data of the node was set.
    DataChanged {
        /// Path of the node.
        path: &'a str,
        /// ACL of the node.
        acl: &'a AclList,
    },
}

/// A receiver of changes.
pub trait ChangeSink {
    /// Handles a change that the transaction `zxid` has made. Changes come in order.
    fn change(&mut self, zxid: Zxid, change: &Change<'_>);

    /// Returns whether the sink currently ignores all changes. The tree then skips the work of
    /// building them.
    fn is_idle(&self) -> bool {
        false
    }

    /// Called for each operation that [`crate::Tree::apply_planned`] has applied. `stat` is the
    /// node's new Stat after a create or setData.
    fn part_applied(&mut self, _part: &OpSummary<'_>, _stat: Option<&Stat>) {}
}

/// Ignores all changes, for replay.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoopSink;

impl ChangeSink for NoopSink {
    fn change(&mut self, _zxid: Zxid, _change: &Change<'_>) {}
}
