//! The files of a server: transaction log, snapshots, epoch files, recovery and purge, on a
//! [`disk::Disk`].
//!
//! This crate knows file names, zxids and payloads as bytes. `tree` knows what they mean, and
//! `replica` and the server decide when to fsync, to roll or to take a snapshot.
//!
//! Read in this order: [`names`] (the files of a directory), [`log_format`] and [`snapshot`] (the
//! formats), [`recovery`] (choosing the valid state at startup), [`txn_log`] (appending), [`store`]
//! (the whole directory).

#![forbid(unsafe_code)]

pub mod adopt;
mod atomic_file;
mod chunk;
mod copy_ahead;
pub mod disk;
pub mod epochs;
pub mod integrity;
pub mod log_ahead;
pub mod log_bytes;
pub mod log_directory;
pub mod log_format;
mod log_index;
pub mod names;
pub mod purge;
pub mod recovery;
mod repair;
pub mod session_notes;
pub mod sim_disk;
pub mod snapshot;
pub mod standing;
pub mod store;
mod truncate;
pub mod txn_log;
mod write_back;

pub use disk::{Disk, DiskFile, DiskRef, FileRef, RealDisk};
pub use epochs::{EpochFiles, Epochs, begin_as_new_member};
pub use recovery::{Corrupt, OpenError, OpenOptions};
pub use standing::StartFindings;
pub use store::{Directories, Logged, Opened, Store};
pub use txn_log::{AppendError, LogOptions, SyncError, Synced, TxnLog};
pub use write_back::Pace;
