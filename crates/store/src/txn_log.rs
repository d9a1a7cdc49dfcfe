//! Transaction log files: appending, reading, and knowing which ones must exist.

pub mod directory;
pub(crate) mod index;
pub(crate) mod known;
pub mod read_ahead;
pub mod reader;
mod writer;

pub use writer::{AppendError, LogOptions, SyncError, Synced, TxnLog, ZeroAhead, padded_size};
