//! Tree scans for admin commands. Those of znodes are resumable, so that a long report holds the
//! tree's lock only briefly at a time.

use crate::tree::node::Node;
use crate::tree::{ROOT, Tree};
use crate::znode::acls::OPEN;
use crate::znode::owners::OwnerKind;
use oxkeeper_proto::{AclList, SessionId};
use std::collections::BTreeMap;

/// The position of a walk over all ephemeral nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EphemeralCursor {
    /// The `ephemeralOwner` at which the walk continues.
    owner: i64,
    /// The first slot to visit among the nodes of that owner.
    slot: u32,
}

impl EphemeralCursor {
    /// The beginning of a walk.
    pub const FIRST: Self = Self { owner: i64::MIN, slot: 0 };
}

/// Returns the cost of visiting and copying a path: one unit, plus one for each 64 bytes. A
/// resumable scan subtracts this from its `budget`, and pauses when the budget is 0.
pub fn path_visit_cost(path: &str) -> usize {
    1 + path.len() / 64
}

impl Tree {
    /// Returns the sessions whose id is at least `first`, in ascending order, with their timeouts
    /// in milliseconds.
    pub fn sessions_from(&self, first: SessionId) -> impl Iterator<Item = (SessionId, i32)> {
        self.sessions.range(first.0..).map(|(id, timeout_ms)| (SessionId(*id), *timeout_ms))
    }

    /// Visits ephemeral nodes in the order of their owners, until `budget` is used up
    /// ([`path_visit_cost`]). Returns where the walk continues; `None` at its end. The tree may
    /// change between two calls: a node that exists throughout is visited once.
    pub fn visit_all_ephemerals(
        &self,
        from: EphemeralCursor,
        budget: &mut usize,
        mut visit: impl FnMut(SessionId, String),
    ) -> Option<EphemeralCursor> {
        for owner in self.owners.iter_from(from.owner) {
            let first = if owner.raw == from.owner { from.slot } else { 0 };
            for slot in owner.nodes.ascending_from(first) {
                if *budget == 0 {
                    return Some(EphemeralCursor { owner: owner.raw, slot });
                }
                // Skip containers and TTL nodes. That costs budget too, so that a long run of such
                // owners cannot hold the lock for long.
                let OwnerKind::Ephemeral(session) = owner.kind else {
                    *budget -= 1;
                    break;
                };

                let path = self.path_of(slot);
                *budget = budget.saturating_sub(path_visit_cost(&path));
                visit(session, path);
            }
        }
        None
    }

    /// Returns each ACL that a znode has, or that the snapshot of an open view contains.
    pub fn acls(&self) -> impl Iterator<Item = &AclList> {
        self.acls.iter().map(|(_, list, _)| list)
    }

    /// Returns the ACLs of the znodes outside a small subtree, and the open ACL.
    pub fn acls_outside(&self, path: &str) -> impl Iterator<Item = &AclList> {
        let mut uses_inside: BTreeMap<u32, u32> = BTreeMap::new();
        let mut pending = Vec::from_iter(self.get(path));
        while let Some(node) = pending.pop() {
            *uses_inside.entry(self.slots.get(node.id().0).acl).or_default() += 1;
            pending.extend(node.child_nodes().map(|(_, child)| child));
        }

        self.acls.iter().filter_map(move |(index, list, uses)| {
            (index == OPEN || uses > uses_inside.get(&index).copied().unwrap_or(0)).then_some(list)
        })
    }

    /// Returns the root, and then the node for each component of `path`. Stops before the first
    /// node that does not exist.
    pub fn nodes_on_path<'a>(&'a self, path: &'a str) -> impl Iterator<Item = Node<'a>> {
        let mut names = path.strip_prefix('/').into_iter().flat_map(|rest| rest.split('/'));
        let next = move |slot: &u32| self.find_child(*slot, names.next()?.as_bytes());
        std::iter::successors(Some(ROOT), next).map(|slot| self.node(slot))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{NoopSink, TreeOptions};
    use oxkeeper_proto::records::{CreateTxn, DeleteTxn, TxnHeader};
    use oxkeeper_proto::txn::{LoggedTxn, Txn};

    fn apply(tree: &mut Tree, client_id: i64, txn: Txn<'_>) {
        let header = TxnHeader { zxid: tree.last_zxid().0 + 1, client_id, ..TxnHeader::default() };
        tree.apply(&LoggedTxn { header, txn, digest: None }, &mut NoopSink);
    }

    fn create(tree: &mut Tree, owner: i64, path: &str) {
        let (path, ephemeral) = (Some(path.into()), owner != 0);
        let txn = CreateTxn { path, ephemeral, parent_c_version: -1, ..CreateTxn::default() };
        apply(tree, owner, Txn::Create(txn));
    }

    #[test]
    fn an_incremental_scan_visits_each_surviving_ephemeral_once() {
        let mut tree = Tree::new(TreeOptions::default());
        let mut staying = Vec::new();
        for number in 0..300 {
            let owner = [-5, 7, 9][number % 3];
            create(&mut tree, owner, &format!("/stays{number}"));
            create(&mut tree, owner, &format!("/goes{number}"));
            staying.push((SessionId(owner), format!("/stays{number}")));
        }
        let (mut seen, mut next, mut slices) = (Vec::new(), Some(EphemeralCursor::FIRST), 0);
        while let Some(from) = next {
            let before = seen.len();
            next = tree.visit_all_ephemerals(from, &mut 7, |owner, path| seen.push((owner, path)));
            assert!(seen.len() <= before + 7);
            let path = Some(format!("/goes{slices}").into());
            apply(&mut tree, 0, Txn::Delete(DeleteTxn { path }));
            create(&mut tree, 7, &format!("/comes{slices}"));
            slices += 1;
        }
        assert!(seen.is_sorted_by_key(|(owner, _)| *owner));
        seen.retain(|(_, path)| path.starts_with("/stays"));
        seen.sort();
        staying.sort();
        assert_eq!(seen, staying);
    }

    #[test]
    fn walking_a_path_stops_at_the_first_missing_node() {
        let mut tree = Tree::new(TreeOptions::default());
        for path in ["/a", "/a/b", "/a/b/c"] {
            create(&mut tree, 0, path);
        }
        for (path, nodes) in [("/", 1), ("/a/b", 3), ("/a/b/c/d", 4), ("/a/x/b", 2), ("a", 1)] {
            assert_eq!(tree.nodes_on_path(path).count(), nodes, "{path}");
        }
    }
}
