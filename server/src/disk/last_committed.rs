//! Persists the last committed zxid in `oxkeeper.epochs`, so that the next startup can detect that
//! committed transactions are missing from the log. The recorded zxid may be outdated after a
//! crash, which is safe because it is only a lower bound.
//!
//! The file also has the last epoch whose digests were computed from UTF-8 paths. In a tree with
//! non-ASCII paths, a digest mismatch may merely come from a JVM with another charset. A mismatch
//! in the recorded epoch cannot, so it reveals lost data.

use crate::dispatch::dispatcher::Dispatcher;
use crate::system::locks::unpoisoned;
use log::warn;
use oxkeeper_monitor::health::DiskWrite;
use oxkeeper_proto::Milestone;

/// Records the last committed transaction, unless it equals `last`, which is the result of the
/// previous call. Pass `None` to force a write. Returns the transaction that is now recorded.
pub(crate) fn record(dispatcher: &Dispatcher, last: Option<Milestone>) -> Option<Milestone> {
    let services = &dispatcher.services;
    record_utf8_epoch(dispatcher);

    // With `forceSync=no` it is unknown which transactions are durable, so none is recorded.
    if !services.config.storage.force_sync {
        return None;
    }
    let milestones_to_persist = dispatcher.core().peer().milestones_to_persist();
    let Some((committed, epoch_starts)) =
        milestones_to_persist.filter(|(committed, _)| Some(*committed) != last)
    else {
        return last;
    };

    let store = unpoisoned(services.store.lock());
    // The data directory was replaced. Writing our record into it would make a restored backup
    // appear to have lost transactions.
    if store.has_foreign_history(services.config.ensemble.is_some()) {
        return last;
    }
    let epochs = store.epochs();
    let lost_log = store.lost_log().unwrap_or_default();
    drop(store);

    let server = services.config.ensemble.as_ref().map(|ensemble| ensemble.my_id.0);
    let outcome = epochs.record_committed(server, committed, &epoch_starts, lost_log);
    services.health.disk_writes.record(DiskWrite::EpochRecord, &outcome);
    match outcome {
        Ok(()) => Some(committed),
        Err(error) => {
            warn!("Cannot record the last committed zxid in oxkeeper.epochs: {error}");
            last
        }
    }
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
