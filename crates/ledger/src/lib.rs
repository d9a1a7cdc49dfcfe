//! Connects the files of a server with its tree. [`Ledger`] owns a member's files and executes
//! the core's disk steps, [`synchronise_within`] sends a learner what it lacks,
//! [`SnapshotReceiver`] takes a leader's snapshot, and [`last_seen`] reads the ensemble's
//! configuration from the history.
//!
//! `store` does not know the tree, and `tree` knows no files. Nothing here has threads or sockets,
//! so that the server and the simulator run the same code.

#![forbid(unsafe_code)]

mod catch_up;
mod ledger;
mod load;
mod members;
mod open;
mod read_ahead;
mod reader;
mod receive;
mod replay;
mod standing;
mod stream;

pub use catch_up::{
    MAX_LOG_BYTES, Served, SyncError, SyncResources, TakeSnapshot, synchronise_within,
};
pub use ledger::{Ledger, LedgerError, LedgerOptions, StepOutcome, load_tree};
pub use load::load;
pub use members::{last_seen, show_members};
pub use open::open;
pub use reader::{Arrival, LinkReader};
pub use receive::{Received, SnapshotReceiver};
pub use replay::{Reached, Stop, place, replay, replay_to, write_whole};
pub use standing::claims;
pub use stream::{SharedTree, SnapshotStream, WaitForRoom};
