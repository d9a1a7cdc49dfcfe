//! Names sequential znodes, and keeps their numbers unique among siblings.
//!
//! A parent's counter stops at `i32::MAX`. Within one multi it wraps around to negative numbers, as
//! in ZooKeeper, and the next transaction begins at `i32::MAX` again. Lock recipes give each znode
//! a unique prefix, so a repeated number would not make the path exist.

use super::PrepareContext;
use crate::execution::rejections::RejectionReason;
use oxkeeper_proto::ErrorCode;

/// Appends a sequence number to a path.
#[inline]
pub(super) fn sequential_name(prefix: &str, number: i32) -> String {
    format!("{prefix}{number:010}")
}

impl PrepareContext<'_> {
    /// Checks that, after all pending changes, no child of `parent` has a name that ends with this
    /// number. It visits every child, so it is only for a counter at its limit.
    #[cold]
    pub(super) fn check_sequence_number(
        &mut self,
        parent: &str,
        number: i32,
    ) -> Result<(), ErrorCode> {
        let suffix = sequential_name("", number);
        self.overlay.index_children();

        // Either list may name a child with a pending delete.
        let committed = self.tree.get(parent).into_iter().flat_map(|node| node.children());
        let is_taken = self.overlay.pending_children(parent).chain(committed).any(|name| {
            name.ends_with(&suffix)
                && self.overlay.get(self.tree, &format!("{parent}/{name}")).is_some()
        });

        if is_taken { Err(self.refuse(RejectionReason::SequenceNumber)) } else { Ok(()) }
    }
}
