//! What the core hands to the transaction writer.

use bytes::Bytes;
use oxkeeper_proto::Zxid;
use oxkeeper_replica::request::Now;
use oxkeeper_zab::{ConfigStep, DiskStep};

/// Work for the transaction writer, which keeps its order.
pub enum LogWork {
    Append(LogEntry),
    /// A step of a change of role.
    Step(DiskStep),
    /// Stores a configuration before the transactions behind it are durable.
    Config(ConfigStep),
}

/// A transaction to be appended.
pub struct LogEntry {
    pub zxid: Zxid,
    pub payload: Bytes,
    /// When it was queued.
    pub queued: Now,
}

impl AsRef<[u8]> for LogEntry {
    fn as_ref(&self) -> &[u8] {
        &self.payload
    }
}
