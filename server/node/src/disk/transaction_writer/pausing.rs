//! Pauses the transaction log writer for a reload or a repair, and closes the log before an exec.
//!
//! An ensemble member can apply transactions before its own log has them, so a reload must flush
//! the writer's queue after locking the core. But the writer normally locks the core after each
//! batch. To avoid a deadlock, it first parks at a point where it needs no lock, and on request
//! flushes the queue without notifying the core.

use super::{TransactionWriter, exit_fatally};
use crate::dispatch::dispatcher::Dispatcher;
use crate::dispatch::log_work::{LogWork, Pause};
use oxkeeper_ledger::writer::LogEntry;
use oxkeeper_replica::core::Input;
use oxkeeper_store::AppendError;
use oxkeeper_store::txn_log::LogFlush;
use std::io;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

/// A guard that keeps the transaction writer paused until it is dropped.
pub struct PausedWriter {
    /// Fsyncs the log as it was when the writer paused.
    flush: LogFlush,
    /// A message asks the writer to close the log. Dropping this sender resumes the writer.
    close_requests: Sender<()>,
    /// Receives whether the writer has closed the log.
    closed: Receiver<bool>,
}

impl PausedWriter {
    /// Pauses the writer. Returns `None` if it does not finish its current work within `timeout`.
    pub fn acquire(dispatcher: &Dispatcher, timeout: Duration) -> Option<Self> {
        let (paused_sender, paused) = channel();
        let (close_requests, close_receiver) = channel();
        let (closed_sender, closed) = channel();

        let pause =
            Pause { paused: paused_sender, close_requests: close_receiver, closed: closed_sender };
        dispatcher.log.push(LogWork::Pause(Box::new(pause))).ok()?;
        Some(Self { flush: paused.recv_timeout(timeout).ok()?, close_requests, closed })
    }

    /// Resumes the writer, and fsyncs on this thread what `forceSync=no` has left unsynced.
    pub fn resume_and_flush(self) -> io::Result<()> {
        drop(self.close_requests);
        self.flush.run()
    }

    /// Flushes the writer's queue and closes the log. The caller holds the core lock. Returns false
    /// if that is currently impossible or times out.
    pub fn close_log(&self, timeout: Duration) -> bool {
        self.close_requests.send(()).is_ok() && self.closed.recv_timeout(timeout) == Ok(true)
    }
}

impl TransactionWriter {
    /// Waits until the [`PausedWriter`] is dropped, and closes the log if it asks for that. Items
    /// that were taken from the queue but not executed are left in `work`.
    #[cold]
    pub(super) fn pause(&mut self, pause: &Pause, work: &mut Vec<LogWork>) {
        self.roll_if_requested();
        let dispatcher = self.dispatcher.clone();
        let flush = self.state.ledger.log().flush_task();
        if pause.paused.send(flush).is_err() || pause.close_requests.recv().is_err() {
            return;
        }

        dispatcher.log.take(work);
        // The log can be closed only if all queued items are appends. Otherwise `entries` is
        // `None`.
        let entries: Option<Vec<&LogEntry>> = work.iter().map(LogWork::entry).collect();
        let written = entries.filter(|entries| self.write_and_close(entries));
        let _ = pause.closed.send(written.is_some());

        // Wait for the reload to give up. After a successful exec, this call never returns.
        let _ = pause.close_requests.recv();

        // The reload has failed. Do the bookkeeping for the entries that were written above, which
        // was left out because the reload held the core's lock.
        let Some(written) = written else { return };
        for entry in &written {
            self.state.count_logged(entry);
        }
        if dispatcher.links.is_some() {
            let bytes = written.iter().map(|entry| entry.payload.len()).sum();
            dispatcher.unwritten_bytes.fetch_sub(bytes, Ordering::Relaxed);
        }
        let synced = written.last().map(|entry| Input::LogSynced { through: entry.zxid });
        dispatcher.handle(dispatcher.services.now(), synced);
        work.clear();
    }

    /// Appends `entries` and closes the log file, so that the next transaction begins a new file.
    /// Returns false, without any change, if the log cannot be written now.
    fn write_and_close(&mut self, entries: &[&LogEntry]) -> bool {
        if self.state.ledger.is_ignoring_appends() || self.state.ledger.is_staging() {
            return false;
        }

        match self.state.ledger.append(entries) {
            Ok(()) => {}
            Err(AppendError::NoSpace | AppendError::NoFile(_)) => return false,
            Err(AppendError::Fatal(reason)) => exit_fatally(&reason),
        }
        if let Err(failure) = self.state.ledger.log().close_file() {
            exit_fatally(&failure.0);
        }
        true
    }
}
