//! Applies transactions to the tree, and checks their digests.

pub(crate) mod apply;
pub(crate) mod plan;
