//! The server's disk I/O: the transaction log writer, snapshots, purging, integrity checks,
//! recovery and restore. File formats and crash-safe ordering belong to `oxkeeper-store` and
//! `oxkeeper-ledger`.

pub(crate) mod data_file_monitor;
pub(crate) mod integrity;
pub(crate) mod last_committed;
mod leader_snapshot;
pub(crate) mod locks;
mod pacing;
pub(crate) mod purge;
pub(crate) mod recovery;
mod rejoin;
mod repair;
pub(crate) mod restore;
mod restored_sessions;
mod rollback_snapshot;
pub(crate) mod session_key;
pub(crate) mod session_log;
pub(crate) mod snapshots;
pub(crate) mod stamps;
pub(crate) mod streaming;
pub(crate) mod transaction_writer;
mod write_probe;
