//! The optional `multiRead` limits of ZooKeeper 3.9.7 and later.

use oxkeeper_proto::OpCode;
use oxkeeper_tree::Node;

/// A `multiRead` that exceeds one of these fails with BadArguments.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MultiReadLimits {
    /// `multiRead.maxOps`.
    pub max_ops: Option<u32>,
    /// `multiRead.maxResponseBytes`. It replaces the built-in limit on the response.
    pub max_response_bytes: Option<u64>,
}

/// Returns what a result counts in `multiRead.maxResponseBytes`. ZooKeeper counts only data and
/// child names, the latter in UTF-16 units.
pub(crate) fn counted_bytes(op: OpCode, node: Node<'_>) -> u64 {
    if op == OpCode::GET_DATA {
        node.data().map_or(0, |data| data.len() as u64)
    } else {
        node.children().map(|name| 4 + name.encode_utf16().count() as u64).sum()
    }
}
