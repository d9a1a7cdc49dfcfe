//! A background thread that checks the data files and persists the last committed zxid. It runs
//! every 10 s, and whenever the server starts serving.

use crate::disk::integrity::{CheckDepth, SharedIntegrityChecker};
use crate::disk::last_committed::record;
use crate::dispatch::dispatcher::Dispatcher;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(10);

/// Runs until the other end of the channel has been dropped. Each message causes a record at once.
pub fn run(dispatcher: &Dispatcher, files: &SharedIntegrityChecker, requests: &Receiver<()>) {
    let mut last = None;
    while requests.recv_timeout(INTERVAL) != Err(RecvTimeoutError::Disconnected) {
        // A reload holds the lock, and checks the files itself. Health reports a failure.
        if let Ok(files) = files.try_lock() {
            let _ = files.check_and_repair(CheckDepth::Quick);
        }
        last = record(dispatcher, last);
    }
}
