//! Persists the last committed zxid in `oxkeeper.epochs`, so that the next startup can detect that
//! committed transactions are missing from the log. The recorded zxid may be outdated after a
//! crash, which is safe because it is only a lower bound.
//!
//! The file also has the last epoch whose digests were computed from UTF-8 paths. In a tree with
//! non-ASCII paths, a digest mismatch may merely come from a JVM with another charset. A mismatch
//! in the recorded epoch cannot, so it reveals lost data.
//!
//! A member also records its digest mismatches, before the last committed zxid passes them. The
//! next startup would otherwise take them for lost data (`mismatch-survives-restart`). And it records
//! whether the other voters are a quorum without it (`member-does-not-serve-alone`).

use crate::dispatch::dispatcher::Dispatcher;
use log::warn;
use oxkeeper_monitor::health::DiskWrite;
use oxkeeper_proto::Milestone;
use oxkeeper_replica::core::MismatchUpdate;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use std::io;
use std::sync::Mutex;
use std::thread;
use std::time::Duration;

/// How often, and at what interval, to check whether the tree has applied a committed transaction.
const APPLY_CHECKS: u32 = 1000;
const APPLY_CHECK_INTERVAL: Duration = Duration::from_millis(1);

/// Held from reading the values until they are written. A slower thread could otherwise remove a
/// mismatch that the recorded zxid has already passed.
static RECORDING: Mutex<()> = Mutex::new(());

/// What a call of [`record_changes`] has written.
#[derive(Clone, Copy, Default)]
pub(super) struct Recorded {
    committed: Option<Milestone>,
    had_other_quorum: Option<bool>,
}

/// Brings `oxkeeper.epochs` up to date.
pub fn record(dispatcher: &Dispatcher) {
    record_changes(dispatcher, Recorded::default());
}

/// Does the same as [`record`] if anything has changed since `last`, the result of the previous
/// call.
pub(super) fn record_changes(dispatcher: &Dispatcher, last: Recorded) -> Recorded {
    let services = &dispatcher.services;
    let _recording = unpoisoned(RECORDING.lock());
    record_utf8_epoch(dispatcher);

    // With `forceSync=no` it is unknown which transactions are durable, so none is recorded.
    let milestones_to_persist = dispatcher.core().peer().milestones_to_persist();
    let milestones_to_persist = milestones_to_persist
        .filter(|(committed, _)| {
            services.config.storage.force_sync && Some(*committed) != last.committed
        })
        .filter(|(committed, _)| wait_until_compared(dispatcher, *committed));
    let mismatch_update = {
        let core = dispatcher.core();
        core.mismatch_update(&dispatcher.tree())
    };
    let had_other_quorum = dispatcher.core().peer().had_other_quorum();
    let is_due = milestones_to_persist.is_some()
        || mismatch_update != MismatchUpdate::Keep
        || had_other_quorum != last.had_other_quorum;
    if !is_due {
        return last;
    }

    let store = unpoisoned(services.store.lock());
    // The data directory was replaced. Writing our record into it would make a restored backup
    // appear to have lost transactions.
    if store.has_foreign_history(services.config.ensemble.is_some()) {
        return last;
    }
    let epochs = store.epochs();
    let lost_log = store.lost_log().unwrap_or_default();
    drop(store);

    let write = || -> io::Result<Option<Milestone>> {
        if let MismatchUpdate::Set { range, is_from_zookeeper } = mismatch_update {
            epochs.record_mismatch(range, is_from_zookeeper)?;
        }
        let Some((committed, epoch_starts)) = &milestones_to_persist else {
            return Ok(last.committed);
        };
        let server = services.config.ensemble.as_ref().map(|ensemble| ensemble.my_id.0);
        epochs.record_committed(server, *committed, epoch_starts, lost_log)?;
        Ok(Some(*committed))
    };
    let outcome = epochs
        .record_other_quorum(had_other_quorum, write)
        .map(|committed| Recorded { committed, had_other_quorum });
    services.health.disk_writes.record(DiskWrite::EpochRecord, &outcome);
    outcome.unwrap_or_else(|error| {
        warn!("Cannot record the last committed zxid in oxkeeper.epochs: {error}");
        last
    })
}

/// Waits until a member's tree has applied a committed transaction, and so compared its digest.
/// Returns false if that takes too long.
fn wait_until_compared(dispatcher: &Dispatcher, committed: Milestone) -> bool {
    if dispatcher.services.config.ensemble.is_none() {
        return true;
    }

    // A lagging observer master may have truncated this server's history below its last commit.
    let required = committed.zxid.min(dispatcher.core().peer().last_committed());
    for _ in 0..APPLY_CHECKS {
        if dispatcher.tree().last_zxid() >= required {
            return true;
        }
        thread::sleep(APPLY_CHECK_INTERVAL);
    }
    false
}

/// Records the tree's last epoch with UTF-8 digests. The value does not depend on what is durable
/// in the log, so it is recorded even with `forceSync=no`.
fn record_utf8_epoch(dispatcher: &Dispatcher) {
    let services = &dispatcher.services;
    // A standalone server keeps its epoch across restarts. If ZooKeeper replaced this server, it
    // would add digests in its JVM's charset to the same epoch, and the record would be wrong.
    if services.config.ensemble.is_none() {
        return;
    }
    let Some(epoch) = dispatcher.tree().utf8_epoch() else { return };

    let epochs = unpoisoned(services.store.lock()).epochs();
    if let Err(error) = epochs.record_utf8_epoch(epoch) {
        warn!("Cannot record the last epoch with UTF-8 digests in oxkeeper.epochs: {error}");
    }
}
