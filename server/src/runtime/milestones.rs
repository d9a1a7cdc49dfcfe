//! Records the committed zxid beside the epochs (`held` in `docs/internals/consensus.md`): when the
//! server begins to serve, every 10 s, and when it stops. A crash in between leaves an older
//! record, which is safe. On the same occasions it checks whether the logs are still there.

use super::dispatcher::Dispatcher;
use super::locks::unpoisoned;
use super::snapshots::SnapshotRequests;
use log::warn;
use oxkeeper_proto::Milestone;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(10);

/// Runs until the other end of the channel has been dropped. Each message causes a record at once.
pub fn run(dispatcher: &Dispatcher, snapshots: &SnapshotRequests, requests: &Receiver<()>) {
    let mut last = None;
    while requests.recv_timeout(INTERVAL) != Err(RecvTimeoutError::Disconnected) {
        if unpoisoned(dispatcher.services.store.lock()).lost_log().is_ok_and(|log| log.is_some()) {
            warn!(
                "Transaction logs were removed while this server runs. It writes a snapshot, so \
                 that the next start finds everything"
            );
            if let Err(error) = snapshots.take(dispatcher) {
                warn!("That snapshot could not be written: {error}");
            }
        }
        last = record(dispatcher, last);
    }
}

/// Writes a record if it differs from the last one. Returns the record that is on the disk now.
pub fn record(dispatcher: &Dispatcher, last: Option<Milestone>) -> Option<Milestone> {
    let services = &dispatcher.services;
    // Without syncs it is unknown what is durable.
    if !services.config.storage.force_sync {
        return None;
    }
    let to_remember = dispatcher.core().peer().to_remember();
    let Some((held, begins)) = to_remember.filter(|(held, _)| Some(*held) != last) else {
        return last;
    };
    let store = unpoisoned(services.store.lock());
    let (epochs, lost_log) = (store.epochs(), store.lost_log().unwrap_or_default());
    drop(store);
    let server = services.config.ensemble.as_ref().map(|ensemble| ensemble.my_id.0);
    match epochs.remember(server, held, &begins, lost_log) {
        Ok(()) => Some(held),
        Err(error) => {
            warn!("What is committed could not be noted beside the epochs: {error}");
            last
        }
    }
}
