//! Collects the znodes for ClickHouse Keeper's `removeRecursive`, with bounded work.
//!
//! A request of a few bytes becomes a transaction with every path of the subtree. A learner that
//! receives a transaction above its size limit disconnects from the leader, and does so again at
//! each attempt to catch up. So the removals of one request share a [`RemovalBudget`] of bytes. A
//! removal that exceeds it fails with NotEmpty, just like one that exceeds the znode limit in its
//! request. ClickHouse then deletes the subtree piece by piece.

use super::PrepareContext;
use crate::execution::rejections::RejectionReason;
use crate::wire::clickhouse::{MAX_REMOVAL_BYTES, max_removal_bytes};
use crate::wire::request::{KeeperWrite, Part};
use oxkeeper_proto::{ErrorCode, perms};
use oxkeeper_tree::Tree;
use std::collections::BTreeSet;

/// The size of a delete in a multi, without its path: the type, the length of the entry, and the
/// length of the path, four bytes each.
const ENTRY_BYTES: usize = 12;
/// The maximum number of znodes that one request can remove. It assumes the shortest possible
/// paths, of two bytes.
const MAX_ZNODES: usize = MAX_REMOVAL_BYTES / (ENTRY_BYTES + 2);
/// The search may visit paths of this many times `MAX_REMOVAL_BYTES` in total. It visits more
/// znodes than it removes, because it skips those with a pending delete, and may find the same
/// znode both in the pending changes and in the tree.
const SEARCHED_FACTOR: usize = 8;

/// The bytes that the removals of one request may still delete and search.
pub(super) struct RemovalBudget {
    removable_bytes: usize,
    searchable_bytes: usize,
}

impl RemovalBudget {
    pub(super) fn new(max_length_bytes: usize) -> Self {
        let removable_bytes = max_removal_bytes(max_length_bytes);
        Self { removable_bytes, searchable_bytes: SEARCHED_FACTOR * MAX_REMOVAL_BYTES }
    }
}

/// Deducts the size of a delete with a path of this length; `None` if too little is left.
fn take(left_bytes: &mut usize, path_bytes: usize) -> Option<()> {
    *left_bytes = left_bytes.checked_sub(ENTRY_BYTES + path_bytes)?;
    Some(())
}

impl PrepareContext<'_> {
    /// Returns the paths of a subtree after all pending changes, parents first. There are none if
    /// its root is missing.
    ///
    /// # Errors
    /// The client may not delete the children of one of them, or they are more than `limit` or
    /// than the budget.
    pub(super) fn subtree(
        &mut self,
        root: &str,
        limit: usize,
        budget: &mut RemovalBudget,
    ) -> Result<Vec<String>, ErrorCode> {
        let mut paths = vec![root.to_owned()];
        let mut next = 0;
        while let Some(path) = paths.get(next) {
            let Some(node) = self.overlay.get(self.tree, path) else {
                debug_assert_eq!(next, 0, "a child was found that does not exist");
                return Ok(Vec::new());
            };

            let count = usize::try_from(node.child_count).unwrap_or(0);
            if count > 0 {
                self.check_permission(&node, perms::DELETE)?;
            }
            if paths.len() + count > limit {
                return Err(ErrorCode::NOT_EMPTY);
            }

            // Only the root is charged here. `children` charges each znode that it finds.
            let is_allowed = next > 0 || take(&mut budget.removable_bytes, path.len()).is_some();
            let children = if is_allowed { self.children(path, count, budget) } else { None };
            paths.extend(children.ok_or_else(|| self.refuse(RejectionReason::Removal))?);
            next += 1;
        }

        Ok(paths)
    }

    /// Returns the paths of the `count` children that a znode has after all pending changes; `None`
    /// if they exceed the budget.
    fn children(
        &mut self,
        parent: &str,
        count: usize,
        budget: &mut RemovalBudget,
    ) -> Option<BTreeSet<String>> {
        let mut found = BTreeSet::new();
        if count == 0 {
            return Some(found);
        }
        // Fail before the search if the children cannot fit even with the shortest names: a slash
        // and one character.
        if count.saturating_mul(ENTRY_BYTES + parent.len() + 2) > budget.removable_bytes {
            return None;
        }

        self.overlay.index_children();
        let tree = self.tree;
        let overlay = &*self.overlay;
        // The children come from the overlay and from the tree. Either may list a child with a
        // pending delete. Both may list the same child, because the overlay drops a change some
        // time after the tree has applied it.
        let committed = tree.get(parent).into_iter().flat_map(|node| node.children());
        let mut visited_nodes = 0;
        // The search ends with `Some(true)` once all children are found, and with `Some(false)` if
        // a budget runs out.
        let is_complete = overlay.pending_children(parent).chain(committed).find_map(|name| {
            visited_nodes += 1;
            let path_bytes = parent.len() + 1 + name.len();
            if take(&mut budget.searchable_bytes, path_bytes).is_none() {
                return Some(false);
            }

            let path = format!("{parent}/{name}");
            let is_new = overlay.get(tree, &path).is_some() && found.insert(path);
            if is_new && take(&mut budget.removable_bytes, path_bytes).is_none() {
                return Some(false);
            }
            (found.len() == count).then_some(true)
        });

        self.overlay.visited_nodes += visited_nodes;
        debug_assert!(is_complete.is_some(), "{parent} has fewer children than it counts");
        is_complete?.then_some(found)
    }
}

impl Part<'_> {
    /// Returns about how many znodes the part changes or looks at, judged by the committed tree.
    pub(crate) fn weight(&self, tree: &Tree) -> usize {
        match self {
            Self::RemoveRecursive(request) => {
                let node = request.path.as_deref().and_then(|path| tree.get(path));
                let znodes = 1 + node.map_or(0, |node| node.descendant_count());
                znodes.min(request.limit as usize).clamp(1, MAX_ZNODES)
            }
            Self::Plain(_) | Self::CheckNotExists(_) | Self::CreateIfNotExists(_) => 1,
        }
    }
}

impl KeeperWrite<'_> {
    /// Returns the weight of all parts, whose removals share one budget.
    pub(crate) fn weight(&self, tree: &Tree) -> usize {
        let sum: usize = self.parts.iter().map(|part| part.weight(tree)).sum();
        sum.min(self.parts.len() + MAX_ZNODES)
    }
}
