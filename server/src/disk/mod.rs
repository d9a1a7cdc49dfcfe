//! The threads that write files, and the recovery from them. `oxkeeper-store` and `oxkeeper-ledger`
//! decide what is written in which order.

pub mod integrity;
pub mod last_committed;
pub mod locks;
pub mod milestones;
mod pacing;
pub mod purge;
pub mod recovery;
pub mod restore;
pub mod session_notes;
pub mod snapshots;
pub mod streaming;
pub mod transaction_writer;
