//! The replicated state: znodes, ACLs, sessions and quotas.
//!
//! [`Tree`] is what all servers of an ensemble have in common. It applies transactions, answers
//! reads, keeps the digest, and reads and writes the bodies of snapshots. [`watches::Watches`]
//! belong to one server only. `replica` makes the transactions and checks permissions, and `store`
//! has the files.
//!
//! The modules are grouped by subject:
//!
//! - `memory` and `tables`: allocators and collections.
//! - `znode`: data, children, ACLs, owners and digests.
//! - `tree`: lookups, quotas and scans.
//! - `txn`: applying transactions.
//! - [`snapshot`]: reading and writing the body of a snapshot.
//! - [`watches`]: watches and their index.

#![forbid(unsafe_code)]

mod memory;
pub mod snapshot;
mod tables;
mod tree;
mod txn;
pub mod watches;
mod znode;

pub use memory::blocks::PrefaultRange;
pub use memory::shared;
pub use snapshot::body_scanner;
pub use snapshot::view::{SavedBytes, View};
pub use tree::outliers::{CLIENT_LIMIT_BYTES, LONG_REPLY_BYTES, OutlierKind};
pub use tree::owned::ReapCursor;
pub use tree::parent_cache::ParentCache;
pub use tree::quota;
pub use tree::quota::{QuotaStatus, StatsTrack};
pub use tree::reports::EphemeralCursor;
pub use tree::shrinking::ShrinkCursor;
pub use tree::{Node, Tree, TreeOptions};
pub use txn::apply::{Applied, Change, ChangeSink, DigestMismatch, NoopSink, OpResult, SubResult};
pub use txn::charset::CHARSET_EXPLANATION;
pub use txn::plan::{ChildKey, NodeId, Plan, PlannedOp, enable_plan_verification};
pub use znode::digest;
pub use znode::digest::NodeDigest;
pub use znode::owners::{CONTAINER as CONTAINER_OWNER, OwnerKind, TtlChanges, ttl_owner};
