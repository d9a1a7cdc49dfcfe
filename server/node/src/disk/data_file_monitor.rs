//! A background thread that checks the data files and directories, retries a failed snapshot, and
//! persists the last committed zxid and the durable end of the log, and exchanges stamps with
//! backups. It runs every 10 s, and whenever the server starts serving or is reconfigured. Between
//! these rounds it starts the snapshots for a new leader and for a rollback.

use crate::disk::integrity::{CheckDepth, SharedIntegrityChecker};
use crate::disk::last_committed::{self, Recorded};
use crate::disk::leader_snapshot::LeaderSnapshot;
use crate::disk::rollback_snapshot::RollbackSnapshot;
use crate::disk::session_key;
use crate::disk::stamps::{self, LastServed};
use crate::disk::write_probe;
use crate::dispatch::dispatcher::Dispatcher;
use oxkeeper_monitor::health::DiskWrite;
use oxkeeper_server_runtime::system::clock;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

const INTERVAL_MS: u64 = 10_000;
/// The pause before the next attempt to start a snapshot that is overdue.
const RETRY_MS: u64 = 200;
/// The durable end of the log is recorded again once the log has grown by this much. After a crash,
/// startup rewrites the log from the recorded end on, and rewriting this much takes only about as
/// long as one fsync.
const MAX_UNRECORDED_BYTES: u64 = 256 << 10;

/// Runs until the sender of `requests` is dropped. Each request starts a round at once.
pub fn run(dispatcher: &Dispatcher, files: &SharedIntegrityChecker, requests: &Receiver<()>) {
    let durable_end = unpoisoned(dispatcher.services.store.lock()).durable_end();
    let writes = &dispatcher.services.health.disk_writes;
    let mut recorded = Recorded::default();
    // Whether the previous round postponed recording the last committed zxid.
    let mut is_deferred = false;
    let mut leader_snapshot = LeaderSnapshot::default();
    let mut rollback_snapshot = RollbackSnapshot::new(dispatcher);
    let mut last_served = LastServed::load(&dispatcher.services);
    last_served.record(&dispatcher.services);
    stamps::read_backups(&dispatcher.services);

    let mut has_served = false;
    loop {
        if !has_served && dispatcher.core().peer().is_serving() {
            has_served = true;
            unpoisoned(dispatcher.services.store.lock()).remove_restore_marker();
        }

        let woken = wait(dispatcher, files, requests, &mut leader_snapshot, &mut rollback_snapshot);
        let is_periodic = match woken {
            Ok(()) => false,
            Err(RecvTimeoutError::Timeout) => true,
            Err(RecvTimeoutError::Disconnected) => return,
        };

        // The check is skipped while a reload holds the lock, because the reload checks the files
        // itself. An error needs no handling here: the checker reports it to the health checks.
        if let Ok(files) = files.try_lock()
            && files.check_and_repair(CheckDepth::Quick).is_ok()
        {
            files.snapshots().retry_failed(dispatcher);
            session_key::repair(dispatcher);
        }

        // Another thread may have failed to write `oxkeeper.epochs`. Only a successful write clears
        // that health warning, so force a write even if the zxid has not changed.
        if writes.is_failing(DiskWrite::EpochRecord) {
            recorded = Recorded::default();
        }

        writes.set_writing_since(Some(clock::now_ms()));

        // A server that is joining a leader writes its new epochs to the same file, and would have
        // to wait for the two fsyncs of this write. A periodic write is therefore deferred, but
        // only once: it happens when the server starts serving, or else after the next interval.
        is_deferred = is_periodic && !is_deferred && is_joining(dispatcher);
        if !is_deferred {
            recorded = last_committed::record_changes(dispatcher, recorded);
        }

        durable_end.record(MAX_UNRECORDED_BYTES);
        last_served.record(&dispatcher.services);
        stamps::read_backups(&dispatcher.services);
        writes.record(DiskWrite::Probe, &write_probe::run(&dispatcher.services));
        writes.set_writing_since(None);
    }
}

/// Waits for a request or the next periodic round, and starts the due snapshots meanwhile.
fn wait(
    dispatcher: &Dispatcher,
    files: &SharedIntegrityChecker,
    requests: &Receiver<()>,
    leader_snapshot: &mut LeaderSnapshot,
    rollback_snapshot: &mut Option<RollbackSnapshot>,
) -> Result<(), RecvTimeoutError> {
    let round_ms = clock::now_ms() + INTERVAL_MS;
    loop {
        let now_ms = clock::now_ms();
        let mut is_rollback_due = false;
        // A reload holds the lock, and takes a snapshot itself if it needs one.
        if let Ok(files) = files.try_lock() {
            leader_snapshot.poll(dispatcher, files.snapshots(), now_ms);
            if let Some(rollback_snapshot) = rollback_snapshot {
                is_rollback_due = rollback_snapshot.poll(dispatcher, files.snapshots());
            }
        }

        let due_ms =
            if is_rollback_due { Some(now_ms) } else { leader_snapshot.due_ms(dispatcher) };
        let wake_ms = due_ms.map_or(round_ms, |ms| ms.max(now_ms + RETRY_MS).min(round_ms));
        match requests.recv_timeout(Duration::from_millis(wake_ms.saturating_sub(now_ms))) {
            Err(RecvTimeoutError::Timeout) if wake_ms < round_ms => {}
            outcome => return outcome,
        }
    }
}

/// Returns whether the server has found a leader, and does not serve yet.
fn is_joining(dispatcher: &Dispatcher) -> bool {
    let core = dispatcher.core();
    core.peer().leader().is_some() && !core.peer().is_serving()
}
