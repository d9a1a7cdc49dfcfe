//! Derives from the configuration and the log disk when snapshots are due, and whether a large one
//! may be postponed.

use crate::dispatch::dispatcher::Dispatcher;
use crate::dispatch::services::Services;
use oxkeeper_ledger::writer::{MAX_POSTPONED_LOG_BYTES, ScheduleOptions};
use oxkeeper_server_runtime::system::locks::unpoisoned;
use oxkeeper_store::names::Compression;

/// A smaller snapshot is not postponed. It costs about as much as the log of one interval.
const MIN_POSTPONED_SNAPSHOT_BYTES: u64 = 16 << 20;
/// The share of the log disk that the retained logs of postponed snapshots may take. Free space is
/// not enough: logs from a quiet hour are still retained when a busy hour needs the disk.
const MAX_RETAINED_DISK_PERCENT: u64 = 10;

pub fn schedule_options(services: &Services) -> ScheduleOptions {
    let config = &services.config;
    // A read-only member has clients, but cannot take a snapshot to shorten a reload.
    let may_be_read_only = config.read_only_mode_enabled && config.ensemble.is_some();
    let may_postpone = !config.storage.is_snap_count_set && !may_be_read_only;
    ScheduleOptions {
        snap_count: config.storage.snap_count,
        size_limit_bytes: config.storage.snap_size_limit_bytes,
        min_postponed_bytes: may_postpone.then_some(MIN_POSTPONED_SNAPSHOT_BYTES),
        compression: config.compression(),
        seed: services.now().wall_ms as u64,
    }
}

/// Returns the estimated size of a snapshot of the tree, if one may have been postponed since the
/// newest file. This locks the store, so the transaction writer must not call it.
pub fn postponed_snapshot_bytes(dispatcher: &Dispatcher) -> Option<u64> {
    let Services { config, store, .. } = &*dispatcher.services;
    // The estimate says nothing about the size of a compressed file.
    if config.compression() != Compression::None {
        return None;
    }

    let options = schedule_options(&dispatcher.services);
    let snapshot_bytes = options.postponable_snapshot_bytes(&dispatcher.tree())?;
    let txns = unpoisoned(store.lock()).measure_replay().txns;
    (txns > u64::from(config.storage.snap_count / 2)).then_some(snapshot_bytes)
}

/// Returns whether the longer logs would neither crowd the log disk nor cause `disk-low`.
pub(super) fn has_room(services: &Services, snapshot_bytes: u64) -> bool {
    let limits = &services.health.limits;
    let retain_count = services.config.storage.autopurge_snap_retain_count;
    retained_log_bytes(snapshot_bytes, retain_count, limits.log_disk_bytes())
        .is_some_and(|bytes| !limits.is_disk_low_after_logging(bytes))
}

/// Returns how much log a purge keeps if snapshots of this size are postponed: the log after each
/// retained snapshot, and the one before the oldest. `None` if that is too much for the log disk, or
/// the size of that disk is unknown.
fn retained_log_bytes(
    snapshot_bytes: u64,
    retain_count: u32,
    disk_bytes: Option<u64>,
) -> Option<u64> {
    let bytes = (u64::from(retain_count) + 1) * snapshot_bytes.min(MAX_POSTPONED_LOG_BYTES);
    (bytes <= disk_bytes? / 100 * MAX_RETAINED_DISK_PERCENT).then_some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn snapshots_are_postponed_only_if_the_retained_logs_fit_a_tenth_of_the_disk() {
        for (snapshot_mib, retain_count, disk_mib, expected_mib) in [
            (48, 3, Some(512), None),
            (48, 3, Some(1900), None),
            (48, 3, Some(2000), Some(192)),
            (48, 10, Some(2000), None),
            (4096, 3, Some(8000), Some(768)),
            (48, 3, None, None),
        ] {
            let bytes =
                retained_log_bytes(snapshot_mib * MIB, retain_count, disk_mib.map(|it| it * MIB));
            assert_eq!(bytes, expected_mib.map(|it| it * MIB), "{snapshot_mib} of {disk_mib:?}");
        }
    }
}
