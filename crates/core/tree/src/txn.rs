//! Applies transactions to the tree, and checks their digests.

pub(crate) mod apply;
pub(crate) mod change;
pub(crate) mod plan;
