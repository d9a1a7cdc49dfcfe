//! Implements `autopurge`: deletes old snapshots and transaction logs, but only after the retained
//! snapshots have been read back and verified.
//!
//! Elections and learner syncs also need the store, so it is locked for one file at a time.

use crate::disk::pacing::Pacer;
use crate::dispatch::dispatcher::Dispatcher;
use log::{info, warn};
use oxkeeper_java_text::{JavaDateTime, Zone};
use oxkeeper_server_runtime::system::locks::unpoisoned;
use oxkeeper_store::disk::is_release_queue_full;
use oxkeeper_store::snapshot::read_back;
use oxkeeper_store::{DiskRef, Pace};
use std::io;
use std::time::{Duration, UNIX_EPOCH};

/// The sleep after each piece of work while clients are writing, as a percentage of the time that
/// the work took.
const PAUSE_PERCENT: u32 = 200;
/// The store's lock is not fair. This gap between two files lets a waiting thread take it.
const LOCK_GAP: Duration = Duration::from_micros(100);
/// How often to check for room in the release queue, which holds the deleted files whose disk space
/// is still being freed in steps.
const RELEASE_POLL_INTERVAL: Duration = Duration::from_millis(20);

pub fn purge(dispatcher: &Dispatcher) {
    info!("Purge task started.");
    if let Err(error) = verify_and_remove(dispatcher) {
        warn!("Failed to purge old snapshots and transaction logs: {error}");
    }
    info!("Purge task completed.");
}

fn verify_and_remove(dispatcher: &Dispatcher) -> io::Result<()> {
    let services = &dispatcher.services;
    let keep = services.config.storage.autopurge_snap_retain_count as usize;
    let store = || unpoisoned(services.store.lock());
    let disk: DiskRef = services.data.clone();
    let mut pacer = Pacer::new(dispatcher);
    let mut pause = || match services.is_stopping() {
        true => Err(io::Error::other("the server is shutting down")),
        false => Ok(pacer.pause(PAUSE_PERCENT)),
    };

    loop {
        let Some(unverified) = store().next_unverified_snapshot(keep)? else { break };
        let outcome = read_back(&disk, &unverified.path, &mut || pause().map(drop));
        // Exit here if the server is stopping. The shutdown may have interrupted the verification,
        // and that failure must not be recorded as a corrupt snapshot.
        pause()?;
        store().record_verification(unverified, outcome.map(drop));
    }

    let obsolete = store().obsolete(keep)?;
    let zone = Zone::local();
    for path in &obsolete.files {
        // Freeing a large file at once can delay the log's fsyncs, so deleted files are queued and
        // freed in steps. A file that does not fit into that queue is freed at once, so wait for
        // room while clients are writing.
        while pause()? == Pace::Background && is_release_queue_full() {
            std::thread::sleep(RELEASE_POLL_INTERVAL);
        }

        let current_path = services.data.current_path(path);
        let at = current_path.metadata().and_then(|file| file.modified()).unwrap_or(UNIX_EPOCH);
        store().remove_obsolete(&obsolete, path)?;
        info!("Removing file: {}\t{}", JavaDateTime { at, zone: &zone }, current_path.display());
        std::thread::sleep(LOCK_GAP);
    }
    Ok(())
}
