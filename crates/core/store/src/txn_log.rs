//! Transaction log files: appending, reading, and knowing which ones must exist.

pub mod directory;
mod durable_end;
pub(crate) mod index;
pub(crate) mod known;
pub mod read_ahead;
pub mod reader;
mod writer;

pub use durable_end::DurableEnd;
pub(crate) use durable_end::LogPrefix;
pub use writer::{
    AppendError, LogFlush, LogOptions, SyncError, Synced, TxnLog, ZeroAhead, padded_size,
};
