//! The thread that has the last committed transaction recorded: when the server begins to serve, and
//! every 10 s. On the same occasions it checks whether the logs are still there.

use crate::disk::last_committed::record;
use crate::disk::snapshots::SnapshotRequests;
use crate::dispatch::dispatcher::Dispatcher;
use crate::system::locks::unpoisoned;
use log::warn;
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
