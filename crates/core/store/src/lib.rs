//! The files of a server: transaction log, snapshots, epoch files, recovery and purge, on a
//! [`disk::Disk`].
//!
//! This crate knows file names, zxids and payloads as bytes. `tree` knows what they mean, and
//! `replica` and the server decide when to fsync, to roll or to take a snapshot.
//!
//! The modules are layers. Each uses only those before it, which a test enforces:
//!
//! 1. [`names`] and [`disk`]: file names, the file system and the data directories.
//! 2. [`mod@format`]: the file formats.
//! 3. [`txn_log`], [`snapshot`], [`session_log`], [`session_key`], [`restore_marker`] and
//!    [`stamps`]: reading and writing those files.
//! 4. [`adoption`]: replacing one history by another.
//! 5. [`walk`]: the records and gaps of a history, for startup and all tools.
//! 6. [`recovery`]: choosing the valid state at startup, and the verdict on it.
//! 7. [`store`]: the open directories of a running server, with purge, truncation and repair.

#![forbid(unsafe_code)]

pub mod adoption;
pub mod disk;
pub mod format;
pub mod names;
pub mod recovery;
pub mod restore_marker;
pub mod session_key;
pub mod session_log;
pub mod snapshot;
pub mod stamps;
pub mod store;
pub mod txn_log;
pub mod walk;

pub use disk::write_back::Pace;
pub use disk::{Directories, Disk, DiskFile, DiskRef, FileRef, RealDisk};
pub use recovery::epochs::{EpochFiles, mark_as_new_member};
pub use recovery::{Corrupt, LogHandoff, LogSummary, OpenError, OpenOptions, Refusal, Role, Seat};
pub use store::{Opened, Store};
pub use txn_log::{AppendError, LogOptions, SyncError, Synced, TxnLog};
