//! The server's disk I/O: the transaction log writer, snapshots, purging, integrity checks,
//! recovery and restore. File formats and crash-safe ordering belong to `oxkeeper-store` and
//! `oxkeeper-ledger`.

pub mod data_file_monitor;
pub mod integrity;
pub mod last_committed;
mod leader_snapshot;
pub mod locks;
mod pacing;
pub mod purge;
pub mod recovery;
mod rejoin;
mod repair;
pub mod restore;
mod restored_sessions;
mod rollback_snapshot;
pub mod session_key;
pub mod session_log;
pub mod snapshots;
pub mod stamps;
pub mod streaming;
pub mod transaction_writer;
mod write_probe;
