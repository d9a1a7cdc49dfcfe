//! The replicated state: znodes, ACLs, sessions and quotas.
//!
//! [`Tree`] is what all servers of an ensemble have in common. It applies transactions, answers
//! reads, keeps the digest, and reads and writes the bodies of snapshots. [`watches::Watches`]
//! belong to one server only. `replica` makes the transactions and checks permissions, and `store`
//! has the files.

#![forbid(unsafe_code)]

mod acls;
mod apply;
mod blocks;
pub mod body_scanner;
mod charset;
mod children;
mod contents;
pub mod digest;
mod free_slots;
mod id_set;
mod id_table;
mod outliers;
mod owned;
mod owners;
mod parent_cache;
mod plan;
pub mod quota;
mod reports;
pub mod shared;
mod shrinking;
mod slab;
mod slots;
pub mod snapshot;
mod tree;
mod view;
pub mod watches;

pub use apply::{Applied, Change, ChangeSink, DigestMismatch, NoopSink, OpResult, SubResult};
pub use blocks::PrefaultRange;
pub use charset::CHARSET_EXPLANATION;
pub use digest::NodeDigest;
pub use outliers::{CLIENT_LIMIT_BYTES, LONG_REPLY_BYTES, OutlierKind};
pub use owned::ReapCursor;
pub use owners::{CONTAINER as CONTAINER_OWNER, OwnerKind, TtlChanges, ttl_owner};
pub use parent_cache::ParentCache;
pub use plan::{ChildKey, NodeId, Plan, PlannedOp, enable_plan_verification};
pub use quota::{QuotaStatus, StatsTrack};
pub use reports::EphemeralCursor;
pub use shrinking::ShrinkCursor;
pub use tree::{Node, Tree, TreeOptions};
pub use view::{SavedBytes, View};
