//! The items in the transaction log writer's queue, and the controls that reloads and file repairs
//! use to pause the writer or roll its log.

use crate::observation::ensemble_metrics::record_proposal;
use oxkeeper_ledger::writer::{LogEntry, Work};
use oxkeeper_monitor::metrics::Recorder;
use oxkeeper_replica::wire::request::Now;
use oxkeeper_store::txn_log::LogFlush;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender};

/// Work for the transaction writer.
pub type LogWork = Work<Box<Pause>>;

/// Flags by which a repair keeps the writer from appending to a lost log. Unlike [`LogWork`], they
/// take effect at once, ahead of the queued work.
#[derive(Default)]
pub struct LogGate {
    /// The writer must begin a new log file before its next append.
    must_roll: AtomicBool,
    /// A repair forbids appends.
    is_held: AtomicBool,
    /// The writer is waiting for its disk to become writable.
    is_waiting: AtomicBool,
}

impl LogGate {
    /// Makes the next batch begin a new log.
    pub(crate) fn request_roll(&self) {
        self.must_roll.store(true, Ordering::SeqCst);
    }

    pub(crate) fn must_roll(&self) -> bool {
        self.must_roll.load(Ordering::SeqCst)
    }

    pub(crate) fn mark_rolled(&self) {
        self.must_roll.store(false, Ordering::SeqCst);
    }

    /// Forbids or allows appends. While they are forbidden (the gate is *held*), the writer waits
    /// as it does for a full disk.
    pub(crate) fn set_held(&self, is_held: bool) {
        self.is_held.store(is_held, Ordering::SeqCst);
    }

    pub(crate) fn is_held(&self) -> bool {
        self.is_held.load(Ordering::SeqCst)
    }

    pub(crate) fn set_waiting(&self, is_waiting: bool) {
        self.is_waiting.store(is_waiting, Ordering::SeqCst);
    }

    /// Whether the writer cannot write, for any reason.
    pub fn is_blocked(&self) -> bool {
        self.is_held() || self.is_waiting.load(Ordering::SeqCst)
    }
}

/// The writer's side of the channels that control a pause.
pub struct Pause {
    /// Confirms the pause. The message lets the receiver fsync the log on its own thread.
    pub(crate) paused: Sender<LogFlush>,
    /// A message tells the writer to close the log. Dropping the sender resumes it.
    pub(crate) close_requests: Receiver<()>,
    /// Whether the log has been closed.
    pub(crate) closed: Sender<bool>,
}

/// Records the latencies of proposals that are about to be acknowledged.
pub(crate) fn record_proposals(
    recorder: &Recorder,
    entries: &[LogEntry],
    is_learner: bool,
    now: Now,
) {
    for entry in entries {
        record_proposal(recorder, &entry.payload, entry.queued.mono_ms, is_learner, now);
    }
}
