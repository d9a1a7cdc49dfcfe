//! Remembers which writes to the data directories fail, each until its next success.

use oxkeeper_monitor::health::{DiskErrors, DiskWrite};
use oxkeeper_server_runtime::system::locks::unpoisoned;
use std::io;
use std::sync::Mutex;

#[derive(Default)]
pub struct DiskWrites(Mutex<DiskErrors>);

impl DiskWrites {
    pub(crate) fn record<T>(&self, write: DiskWrite, outcome: &io::Result<T>) {
        let mut errors = unpoisoned(self.0.lock());
        match outcome {
            Ok(_) => errors.failures.remove(&write),
            Err(error) => errors.failures.insert(write, error.to_string()),
        };
    }

    /// Records why a snapshot from the leader could not be stored. `None` clears the error.
    pub(crate) fn set_leader_snapshot_error(&self, error: Option<String>) {
        unpoisoned(self.0.lock()).leader_snapshot = error;
    }

    pub(crate) fn is_failing(&self, write: DiskWrite) -> bool {
        unpoisoned(self.0.lock()).failures.contains_key(&write)
    }

    /// Records the monotonic instant at which the data file monitor began its writes, or `None`
    /// once they have finished. This lets the health checks notice a write that hangs.
    pub(crate) fn set_writing_since(&self, since_ms: Option<u64>) {
        unpoisoned(self.0.lock()).writing_since_ms = since_ms;
    }

    pub fn errors(&self) -> DiskErrors {
        unpoisoned(self.0.lock()).clone()
    }
}
