//! Takes a snapshot soon after this server has become the leader. ZooKeeper's leader takes one
//! before it serves, and procedures that copy only its newest snapshot and log rely on that.

use crate::disk::snapshots::{MIN_LOG_SPACE_BYTES, SnapshotRequests};
use crate::dispatch::dispatcher::Dispatcher;
use crate::observation::health::is_disk_low_after_writing;
use log::{info, warn};
use oxkeeper_kernel::resources;
use oxkeeper_ledger::writer::estimate_snapshot_bytes;
use oxkeeper_server_runtime::system::locks::unpoisoned;

/// How long the server leads first, so that the snapshot does not slow down the failover, and a
/// series of elections causes only one.
const DELAY_MS: u64 = 5_000;

#[derive(Default)]
pub(super) struct LeaderSnapshot {
    /// The due time of the last snapshot that was started or skipped.
    handled_ms: Option<u64>,
}

impl LeaderSnapshot {
    /// Returns when the snapshot is due; `None` unless this server leads and still has to decide.
    pub(super) fn due_ms(&self, dispatcher: &Dispatcher) -> Option<u64> {
        let services = &dispatcher.services;
        // The status changes after the time does, so it is read first.
        let leads = services.status.get().leads_ensemble();
        let (since_ms, _) = services.health.service_history();
        Some(since_ms + DELAY_MS).filter(|due_ms| leads && self.handled_ms != Some(*due_ms))
    }

    /// Starts or skips the snapshot if it is due. It stays due while another one is running.
    pub(super) fn poll(
        &mut self,
        dispatcher: &Dispatcher,
        snapshots: &SnapshotRequests,
        now_ms: u64,
    ) {
        let Some(due_ms) = self.due_ms(dispatcher).filter(|due_ms| *due_ms <= now_ms) else {
            return;
        };
        if snapshots.is_running() {
            return;
        }

        let last_zxid = dispatcher.tree().last_zxid();
        if unpoisoned(dispatcher.services.store.lock()).are_newest_files_complete(last_zxid) {
            info!("The new leader needs no snapshot: the newest snapshot and log have all data");
        } else if would_fill_disk(dispatcher) {
            warn!(
                "The new leader skips its snapshot, because the disk of dataDir would be nearly \
                 full. A copy of the data needs the older transaction logs too"
            );
        } else if !snapshots.begin_optional(dispatcher, MIN_LOG_SPACE_BYTES) {
            return;
        }
        self.handled_ms = Some(due_ms);
    }
}

/// Returns whether the health check `disk-low` would fail after an uncompressed snapshot.
fn would_fill_disk(dispatcher: &Dispatcher) -> bool {
    let snapshot_bytes = estimate_snapshot_bytes(&dispatcher.tree());
    let services = &dispatcher.services;
    let directory = services.data.current_path(&services.config.snap_dir());
    resources::disk(&directory).is_some_and(|disk| is_disk_low_after_writing(&disk, snapshot_bytes))
}
