//! ZooKeeper's formats: the jute encoding and its records, the table of operations, error codes,
//! paths, zxids, transactions and the body of a snapshot.

#![forbid(unsafe_code)]

pub mod acl;
pub mod admin_rpc;
pub mod clickhouse;
pub mod code;
pub mod collections;
pub mod java_string;
pub mod jute;
pub mod lineage;
pub mod lock_recipe;
pub mod mismatch;
pub mod mutant;
pub mod op;
pub mod owner;
pub mod path;
mod restore;
#[rustfmt::skip]
pub mod records;
pub mod session;
pub mod session_key;
pub mod snapshot_body;
mod stat;
pub mod txn;
pub mod version;
pub mod znode_change;
pub mod zxid;

pub use acl::{AclEntry, AclList};
pub use code::{ErrorCode, EventType, perms};
pub use jute::{JuteError, Reader, Record, Write};
pub use lineage::{DataState, EpochStarts, Mark, Milestone, OwnVote, Standing};
pub use mismatch::{MismatchRange, MismatchRun};
pub use mutant::Mutant;
pub use op::{ControlKind, InternalKind, OpCode, OpKind, ReadKind, WriteKind};
pub use restore::{Bump, RestoreMarker};
pub use session::SessionId;
pub use session_key::{KeyPhase, KeyRecord, SessionKey};
pub use version::ZooKeeperVersion;
pub use zxid::Zxid;
