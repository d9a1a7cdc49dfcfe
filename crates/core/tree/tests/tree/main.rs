//! Integration tests of `oxkeeper-tree`.

mod charset;
mod model;
mod rules;
mod watches;
mod znode_changes;
