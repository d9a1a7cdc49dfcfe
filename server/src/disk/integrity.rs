//! Detects snapshots and transaction logs that are deleted or corrupted while the server runs, and
//! repairs the data directory by writing a new snapshot from memory. Otherwise the loss would show
//! only at the next restart, when the in-memory copy is gone.

use crate::disk::last_committed::record;
use crate::disk::snapshots::{SnapshotRequests, Taken};
use crate::disk::transaction_writer::PausedWriter;
use crate::dispatch::dispatcher::Dispatcher;
use crate::system::clock;
use crate::system::locks::unpoisoned;
use log::{info, warn};
use oxkeeper_ledger::write_whole;
use oxkeeper_monitor::health::{FileCorruption, Repair};
use oxkeeper_store::Store;
use oxkeeper_store::disk::is_no_space;
use oxkeeper_store::store::integrity::{Damage, verify};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

/// Timeout for the writer to roll the log, and for the logged transactions to be committed.
const TIMEOUT: Duration = Duration::from_secs(10);
/// A cleanup job may remove further files during a repair.
const MAX_REPAIRS: usize = 3;

#[derive(Clone, Copy)]
pub enum Depth {
    /// Presence, identity and length.
    Quick,
    /// Checksums, too. This also brings the files into the page cache.
    Full,
}

/// A reload holds this lock until the exec, so that no repair is in progress then.
pub type SharedFileGuard = Arc<Mutex<FileGuard>>;

pub struct FileGuard {
    dispatcher: Arc<Dispatcher>,
    snapshots: SnapshotRequests,
}

impl FileGuard {
    pub fn shared(dispatcher: Arc<Dispatcher>, snapshots: SnapshotRequests) -> SharedFileGuard {
        Arc::new(Mutex::new(Self { dispatcher, snapshots }))
    }

    /// Checks the files, repairs them if necessary, and updates the health status.
    ///
    /// # Errors
    /// A restart might not recover the current state from the files.
    pub fn ensure(&self, depth: Depth) -> io::Result<()> {
        let services = &self.dispatcher.services;
        let mut repairs = 0;
        while let Some(damage) = self.find(depth)?.first() {
            let (found, is_retry) = report(&self.dispatcher, damage);
            repairs += 1;
            let outcome = match repairs {
                ..=MAX_REPAIRS => self.repair(is_retry).or_else(|error| {
                    // Without a quorum, our descriptors may be the only way to get the files back.
                    if !is_no_space(&error) || !services.status.get().is_serving() {
                        return Err(error);
                    }
                    self.store().release_space();
                    self.repair(true)
                }),
                _ => Err(io::Error::other("more files were lost or corrupted during the repair")),
            };
            if let Err(error) = outcome {
                let repair = Repair::Failed(error.to_string());
                services.health.set_file_damage(FileCorruption { repair, ..found });
                return Err(io::Error::other(format!("{damage}, and the repair failed: {error}")));
            }
        }
        // An operator may have put the files back.
        services.log_gate.set_held(false);
        if let Some(damage) =
            services.health.file_corruption().filter(|it| it.repair != Repair::Done)
        {
            record(&self.dispatcher, None);
            if let Some(ensemble) = &services.config.ensemble
                && let Err(error) = self.store().restore_my_id(ensemble.my_id.0)
            {
                let (what, repair) = ("myid is missing".into(), Repair::Failed(error.to_string()));
                services.health.set_file_damage(FileCorruption { what, repair, ..damage });
                return Err(io::Error::other(format!("cannot restore myid: {error}")));
            }
            let (since_ms, repair) = (clock::now_ms(), Repair::Done);
            services.health.set_file_damage(FileCorruption { since_ms, repair, ..damage });
            info!("Data files are intact again");
        }
        Ok(())
    }

    fn find(&self, depth: Depth) -> io::Result<Vec<Damage>> {
        match depth {
            Depth::Quick => self.store().check(),
            Depth::Full => verify(&self.dispatcher.services.store),
        }
    }

    fn repair(&self, is_retry: bool) -> io::Result<()> {
        let dispatcher = &*self.dispatcher;
        self.roll_lost_log(is_retry)?;
        // After a crash before the snapshot is complete, a start must know that a log is lost.
        record(dispatcher, None);
        let through = self.store().last_synced();
        // A joining member's tree may hold transactions that were never committed.
        let is_serving = || dispatcher.services.status.get().is_serving();
        let begun = Instant::now();
        while !is_serving() || Some(dispatcher.tree().last_zxid()) < through {
            if !is_serving() || begun.elapsed() > TIMEOUT {
                let _paused = self.pause_writer()?;
                return repair_without_quorum(dispatcher, &self.snapshots);
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        replace_damaged(dispatcher, || {
            // The highest urgency: a crash before the snapshot is complete loses data.
            (0..2).for_each(|_| self.snapshots.raise_urgency());
            self.snapshots.take(dispatcher)
        })
    }

    /// Makes the writer continue in a new log, or wait if there is no place for one.
    fn roll_lost_log(&self, is_retry: bool) -> io::Result<()> {
        let gate = &self.dispatcher.services.log_gate;
        let mut store = self.store();
        if let Err(error) = store.reclaim_directories() {
            gate.set_held(!store.has_intact_open_log());
            return Err(error);
        }
        // A new log for each retry could fill the disk while snapshots fail.
        if !is_retry || store.affects_open_log(&store.check()?) {
            gate.request_roll();
        }
        drop(store);
        // After the request, or a waiting writer could append to the lost log.
        gate.set_held(false);
        // A writer that waits for space cannot pause, but it rolls.
        let begun = Instant::now();
        while self.dispatcher.services.health.disk_full_since_ms().is_some()
            && begun.elapsed() < TIMEOUT
        {
            if !gate.must_roll() {
                return Ok(());
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        self.pause_writer().map(drop)
    }

    fn pause_writer(&self) -> io::Result<PausedWriter> {
        let paused = PausedWriter::wait_for(&self.dispatcher, TIMEOUT);
        paused.ok_or_else(|| io::Error::other("the transaction log disk is full or stalled"))
    }

    fn store(&self) -> MutexGuard<'_, Store> {
        unpoisoned(self.dispatcher.services.store.lock())
    }
}

/// Runs the quick check. An inconclusive one finds nothing.
pub fn first_damage(dispatcher: &Dispatcher) -> Option<Damage> {
    unpoisoned(dispatcher.services.store.lock()).check().ok()?.into_iter().next()
}

/// Reports damage in the log and in health. Also returns whether a repair was pending already.
pub fn report(dispatcher: &Dispatcher, damage: &Damage) -> (FileCorruption, bool) {
    let health = &dispatcher.services.health;
    let earlier = health.file_corruption().filter(|it| it.repair != Repair::Done);
    let since_ms = earlier.as_ref().map_or(clock::now_ms(), |earlier| earlier.since_ms);
    let found = FileCorruption { what: damage.to_string(), since_ms, repair: Repair::Running };
    if earlier.is_none() {
        warn!("Data files are missing or corrupt: {damage}. Trying to repair them");
        health.set_file_damage(found.clone());
    }
    (found, earlier.is_some())
}

/// Repairs the files of a member whose log may end with uncommitted transactions. The transaction
/// writer has rolled the log, and is the caller or paused.
///
/// # Errors
/// The files are still missing or corrupt.
pub fn repair_without_quorum(
    dispatcher: &Dispatcher,
    snapshots: &SnapshotRequests,
) -> io::Result<()> {
    let store = || unpoisoned(dispatcher.services.store.lock());
    let through = store().last_synced();
    let committed = dispatcher.core().peer().committed_tree().filter(|it| Some(*it) >= through);
    let copied = store().copy_back();
    match copied {
        Err(error) if is_no_space(&error) && committed.is_some() => store().release_space(),
        copied => copied?,
    }
    replace_damaged(dispatcher, || match committed {
        Some(zxid) => snapshots.take_at(dispatcher, zxid),
        None => Err(io::Error::other("cannot take a snapshot without a quorum")),
    })
}

/// Replaces missing or corrupt files. Takes a snapshot only if they are part of the history.
fn replace_damaged(
    dispatcher: &Dispatcher,
    take: impl FnOnce() -> io::Result<Taken>,
) -> io::Result<()> {
    let lock = || unpoisoned(dispatcher.services.store.lock());
    let applied = dispatcher.tree().last_zxid();
    let mut store = lock();
    let damage = store.check()?;
    if damage.iter().any(Damage::affects_history) {
        store.prepare_repair(&damage, applied)?;
        drop(store);
        take()?;
        store = lock();
    }
    store.finish_repair(&damage)
}

/// Saves the tree before an exit with missing or corrupt files. Returns the text to log.
pub fn rescue(dispatcher: &Dispatcher) -> String {
    let (config, store) = (&dispatcher.services.config, &dispatcher.services.store);
    let mut store = unpoisoned(store.lock());
    // The exit would close the descriptors anyway.
    store.release_space();
    let mut tree = dispatcher.tree_for_writing();
    let zxid = tree.last_zxid();
    let end = config.snapshot_end(zxid, tree.digest());
    match store.rescue_writer(zxid).and_then(|writer| write_whole(&mut tree, writer, end)) {
        Ok(file) => format!(
            "The in-memory data was saved as {}, which is not loaded at startup. Restore it if no \
             other copy exists",
            config.directories().snapshots().join(file.name).display()
        ),
        Err(error) => format!("The in-memory data could not be saved: {error}"),
    }
}
