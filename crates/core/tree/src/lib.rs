//! The replicated state: znodes, ACLs, sessions and quotas.
//!
//! [`Tree`] is what all servers of an ensemble have in common. It applies transactions, answers
//! reads, keeps the digest, and reads and writes the bodies of snapshots. [`watches::Watches`]
//! belong to one server only. The crate `replica` creates the transactions and checks permissions,
//! and the crate `store` reads and writes the files.
//!
//! The modules are layers. Each uses only those before it, which a test enforces:
//!
//! 1. `options`: the options of a tree.
//! 2. `memory` and `tables`: allocators and collections.
//! 3. `znode`: data, children, ACLs, owners and digests.
//! 4. `tree`: lookups, quotas, scans, and copy on write for snapshots.
//! 5. `txn`: applying transactions.
//! 6. [`snapshot`]: reading and writing the body of a snapshot.
//! 7. [`watches`]: watches and their index.
//!
//! # Layout in memory
//!
//! A znode occupies a 40-byte slot, and its data a cell in a page of equal-sized cells. Its name is
//! stored only in its parent's child list, in `getChildren` wire format. A hash table of 4-byte ids
//! maps `(parent, name)` to the slot, and rare fields live in a side table. All tables grow by
//! segments. `cargo run --release -p oxkeeper-ledger --example memory` prints the memory per znode.
//!
//! A child's slot number is always above its parent's, so a linear scan writes a snapshot in the
//! parent-first order that ZooKeeper needs. Each znode caches its digest. CRCs are linear, so a
//! Stat change updates the digest without reading the data.
//!
//! Every write updates descendant counts and byte totals in all ancestors, so
//! `getAllChildrenNumber` and new quotas need no traversal. A path lookup starts from the deepest
//! ancestor shared with the previous lookup. Child lists above 8 KiB or 64 names cache their order,
//! at 8 bytes per name.

#![forbid(unsafe_code)]

mod memory;
mod options;
pub mod snapshot;
mod tables;
mod tree;
mod txn;
pub mod watches;
mod znode;

pub use memory::blocks::PrefaultRange;
pub use memory::shared;
pub use options::{CLIENT_LIMIT_BYTES, LONG_REPLY_BYTES, TreeOptions};
pub use snapshot::body_scanner;
pub use snapshot::view::{SavedBytes, View};
pub use tree::Tree;
pub use tree::charset::CHARSET_EXPLANATION;
pub use tree::mismatches::DigestMismatch;
pub use tree::node::{Node, NodeId};
pub use tree::outliers::OutlierKind;
pub use tree::owned::ReapCursor;
pub use tree::parent_cache::ParentCache;
pub use tree::quota;
pub use tree::quota::{QuotaStatus, StatsTrack};
pub use tree::reports::{EphemeralCursor, path_visit_cost};
pub use tree::shrinking::ShrinkCursor;
pub use txn::apply::{Applied, OpResult, SubResult};
pub use txn::change::{Change, ChangeSink, NoopSink};
pub use txn::plan::{ChildKey, Plan, PlannedOp, enable_plan_verification};
pub use znode::digest;
pub use znode::digest::NodeDigest;
pub use znode::owners::{OwnerKind, TtlChanges};
