//! The items in the writer's queue.

use bytes::Bytes;
use oxkeeper_proto::{KeyRecord, Zxid};
use oxkeeper_replica::wire::request::Now;
use oxkeeper_zab::{ConfigStep, DiskStep};

/// Work for the transaction writer, which keeps its order.
pub enum Work<Pause> {
    Append(LogEntry),
    /// A disk operation for a role change, such as saving an epoch or truncating the log.
    Step(DiskStep),
    /// Persists a configuration before any later transaction becomes durable.
    Config(ConfigStep),
    /// Persists the session key, likewise.
    SessionKey(KeyRecord),
    /// Persists that a poll has confirmed the tree, before any later snapshot replaces it.
    Confirmation,
    /// Makes the writer wait, for a reload.
    Pause(Pause),
}

impl<Pause> Work<Pause> {
    pub fn entry(&self) -> Option<&LogEntry> {
        if let Self::Append(entry) = self { Some(entry) } else { None }
    }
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
