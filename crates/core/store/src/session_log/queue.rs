//! Passes session log entries from the client threads to the thread that writes them.

use super::SessionLogEntry;
use oxkeeper_base::unpoisoned;
use std::sync::{Condvar, Mutex, MutexGuard};

/// Entries are dropped while this many bytes wait for the disk.
pub(super) const QUEUE_BYTES: usize = 1 << 20;

/// Encoded entries that wait for the [`Writer`](super::Writer).
#[derive(Debug, Default)]
pub struct Queue {
    waiting: Mutex<Waiting>,
    /// Wakes the writer's thread when there are lines, a flush is requested, or the queue is
    /// closed.
    filled: Condvar,
}

#[derive(Debug, Default)]
struct Waiting {
    lines: Vec<u8>,
    /// The writer's thread sleeps in [`Queue::take`].
    is_writer_idle: bool,
    /// Whether a caller of [`Queue::is_written`] is waiting, so that the writer must not pause.
    is_flush_requested: bool,
    is_closed: bool,
}

impl Queue {
    /// Adds an entry, or drops it if the disk is far behind. Never waits for the disk.
    pub fn push(&self, entry: &SessionLogEntry) {
        let mut waiting = self.lock();
        if waiting.lines.len() < QUEUE_BYTES {
            entry.encode(&mut waiting.lines);
        }
        // Wake the writer if it sleeps. Clearing the flag saves later entries the notification.
        if std::mem::take(&mut waiting.is_writer_idle) {
            drop(waiting);
            self.filled.notify_one();
        }
    }

    /// Waits for lines and takes them. `None` once the queue is closed and empty.
    pub fn take(&self) -> Option<Vec<u8>> {
        let mut waiting = self.lock();
        while waiting.lines.is_empty() && !waiting.is_closed {
            waiting.is_writer_idle = true;
            waiting.is_flush_requested = false;
            waiting = unpoisoned(self.filled.wait(waiting));
        }
        let lines = std::mem::take(&mut waiting.lines);
        if lines.is_empty() { None } else { Some(lines) }
    }

    /// Makes the writer wait for `time`, so that entries accumulate. New entries do not end the
    /// wait, but closing the queue or requesting a flush does.
    pub fn pause(&self, time: std::time::Duration) {
        let should_wait = |waiting: &mut Waiting| !waiting.is_closed && !waiting.is_flush_requested;
        drop(self.filled.wait_timeout_while(self.lock(), time, should_wait));
    }

    /// Returns whether the writer has handled all entries. If it has not, this requests a flush:
    /// [`Queue::pause`] returns at once until the queue is empty.
    pub fn is_written(&self) -> bool {
        let mut waiting = self.lock();
        waiting.is_flush_requested = !waiting.is_writer_idle;
        self.filled.notify_one();
        waiting.is_writer_idle
    }

    /// Makes [`Queue::take`] and [`Queue::pause`] stop waiting.
    pub fn close(&self) {
        self.lock().is_closed = true;
        self.filled.notify_one();
    }

    fn lock(&self) -> MutexGuard<'_, Waiting> {
        unpoisoned(self.waiting.lock())
    }
}
