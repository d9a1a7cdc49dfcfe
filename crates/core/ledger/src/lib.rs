//! Connects the files of a server with its tree. [`start`] rebuilds the tree and judges the files,
//! [`Ledger`] owns them afterwards and executes the core's disk steps, [`writer`] drives it,
//! [`sync_learner`] sends a learner what it lacks, and [`SnapshotReceiver`] takes a leader's
//! snapshot.
//!
//! `store` does not know the tree, and `tree` knows no files. Nothing here uses sockets, so the
//! server and the simulator run the same code. Helper threads only speed up the loading of large
//! snapshots and logs.

#![forbid(unsafe_code)]

mod catch_up;
mod ledger;
mod load;
mod members;
mod mismatch_log;
mod open;
mod read_ahead;
mod reader;
mod receive;
mod replay;
mod replayed_digests;
mod running_tree;
mod start;
mod stream;
pub mod writer;

pub use catch_up::{
    MAX_LOG_BYTES, SyncError, SyncOutcome, SyncResources, TakeSnapshot, sync_learner,
};
pub use ledger::{Ledger, LedgerError, LedgerOptions, StepOutcome, load_tree};
pub use load::load;
pub use mismatch_log::MismatchLog;
pub use open::open;
pub use reader::{Incoming, LinkReader};
pub use receive::{Received, SnapshotReceiver, is_snapshot_write_error};
pub use replay::{
    ReplayOutcome, ReplayTarget, replay, replay_to, set_snapshot_zxid, write_tree_snapshot,
};
pub use replayed_digests::ReplayedDigests;
pub use running_tree::trim_interval_bytes;
pub use start::{
    Membership, Progress, StandaloneMismatch, StartError, StartOptions, Started, check_lone_start,
    start, start_without_tree,
};
pub use stream::{SharedTree, SnapshotStream, WaitForCapacity};
