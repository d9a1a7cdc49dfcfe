//! Connects the files of a server with its tree. [`Ledger`] owns a member's files and executes
//! the core's disk steps, [`writer`] drives it, [`sync_learner`] sends a learner what it lacks,
//! [`SnapshotReceiver`] takes a leader's snapshot, and [`restore_proposed_config`] reads the
//! ensemble's configuration from the history.
//!
//! `store` does not know the tree, and `tree` knows no files. Nothing here uses sockets, so the
//! server and the simulator run the same code. Helper threads only speed up the loading of large
//! snapshots and logs.

#![forbid(unsafe_code)]

mod catch_up;
mod known_mismatch;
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
mod standalone;
mod standing;
mod stream;
pub mod writer;

pub use catch_up::{
    MAX_LOG_BYTES, SyncError, SyncOutcome, SyncResources, TakeSnapshot, sync_learner,
};
pub use known_mismatch::accept_known_mismatch;
pub use ledger::{Ledger, LedgerError, LedgerOptions, StepOutcome, load_tree};
pub use load::load;
pub use members::{restore_proposed_config, write_config_znode};
pub use mismatch_log::MismatchLog;
pub use open::{open, open_after_reload};
pub use reader::{Incoming, LinkReader};
pub use receive::{Received, SnapshotReceiver, is_snapshot_write_error};
pub use replay::{
    ReplayOutcome, ReplayTarget, replay, replay_to, set_snapshot_zxid, write_tree_snapshot,
};
pub use replayed_digests::ReplayedDigests;
pub use running_tree::trim_interval_bytes;
pub use standalone::{ProvenLoss, StandaloneMismatch, check_standalone, remember_mismatch};
pub use standing::load_durable_state;
pub use stream::{SharedTree, SnapshotStream, WaitForCapacity};
