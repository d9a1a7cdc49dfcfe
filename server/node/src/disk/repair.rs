//! Connects the store's file repair with the transaction writer, the tree and the snapshot thread.

use crate::disk::last_committed;
use crate::disk::snapshots::{Need, SnapshotRequests};
use crate::disk::transaction_writer::PausedWriter;
use crate::dispatch::dispatcher::Dispatcher;
use oxkeeper_server_runtime::system::clock::wait_until;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use oxkeeper_store::TxnLog;
use oxkeeper_store::store::integrity::{RepairHooks, TreeState, repair};
use std::io;
use std::time::Duration;

/// The timeout for each wait of a repair: for the transaction writer to begin a new log file or to
/// pause, and for the tree to apply the logged transactions.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Repairs the data files. `log` is `Some` if the caller is the transaction writer, which rolls the
/// log itself. Any other thread passes `None`, and asks the writer to do that.
///
/// # Errors
/// The files are still missing or corrupt.
pub(super) fn run(
    dispatcher: &Dispatcher,
    snapshots: &SnapshotRequests,
    log: Option<&mut TxnLog>,
) -> io::Result<()> {
    repair(
        &dispatcher.services.store,
        &mut ServerHooks { dispatcher, snapshots, log, paused: None },
    )
}

struct ServerHooks<'a> {
    dispatcher: &'a Dispatcher,
    snapshots: &'a SnapshotRequests,
    log: Option<&'a mut TxnLog>,
    /// Keeps the transaction writer paused until the repair is over.
    paused: Option<PausedWriter>,
}

impl RepairHooks for ServerHooks<'_> {
    fn hold_writes(&mut self, is_held: bool) {
        self.dispatcher.services.log_gate.set_held(is_held);
    }

    fn roll_log(&mut self) -> io::Result<()> {
        if let Some(log) = &mut self.log {
            return log.roll().map(drop).map_err(io::Error::other);
        }

        let gate = &self.dispatcher.services.log_gate;
        gate.request_roll();
        // Request a pause and give it up at once, only to wake the writer if it is idle. A writer
        // that is waiting for its disk cannot pause, but it checks for roll requests while it
        // waits.
        drop(PausedWriter::acquire(self.dispatcher, Duration::ZERO));
        if wait_until(TIMEOUT, || !gate.must_roll()) { Ok(()) } else { Err(stalled()) }
    }

    fn record_committed(&mut self) {
        last_committed::record(self.dispatcher);
    }

    fn wait_for_tree(&mut self) -> io::Result<TreeState> {
        let dispatcher = self.dispatcher;
        // A serving member's tree holds only committed transactions, so it is enough to wait until
        // the tree has applied all that is durable. Otherwise pause the writer, so that no role
        // change replaces the tree during the repair. If the caller is the writer, neither is
        // necessary.
        if self.log.is_none() {
            let through = unpoisoned(dispatcher.services.store.lock()).last_synced();
            let is_serving = || dispatcher.services.status.get().is_serving();
            let applied = || dispatcher.tree().last_zxid();
            if wait_until(TIMEOUT, || !is_serving() || Some(applied()) >= through) && is_serving() {
                return Ok(TreeState::Serving(applied()));
            }
            self.paused = Some(PausedWriter::acquire(dispatcher, TIMEOUT).ok_or_else(stalled)?);
        }

        let committed = dispatcher.core().peer().committed_tree_zxid();
        Ok(committed.map_or(TreeState::Uncommitted, TreeState::Committed))
    }

    fn take_snapshot(&mut self, state: TreeState) -> io::Result<()> {
        if let TreeState::Committed(zxid) = state {
            return self.snapshots.take_at(self.dispatcher, zxid).map(drop);
        }
        // Raise the urgency twice, to its highest level: a crash before the snapshot is complete
        // would lose data.
        self.snapshots.raise_urgency();
        self.snapshots.raise_urgency();
        self.snapshots.take(self.dispatcher, Need::Essential, |_| Ok(())).map(drop)
    }
}

fn stalled() -> io::Error {
    io::Error::other("the transaction log disk is full or stalled")
}
