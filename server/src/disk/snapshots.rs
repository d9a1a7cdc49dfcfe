//! Snapshots of the running server, one at a time: the tree is copied in small pieces, while
//! requests go on. And the purge of old files.

use crate::dispatch::dispatcher::Dispatcher;
use crate::dispatch::services::Services;
use crate::system::locks::unpoisoned;
use log::{error, info, warn};
use oxkeeper_java_text::{JavaDateTime, Zone};
use oxkeeper_monitor::metrics::{Recorder, Summary};
use oxkeeper_proto::Zxid;
use oxkeeper_store::RealDisk;
use oxkeeper_store::snapshot::{SnapshotFile, verify_resting};
use oxkeeper_tree::View;
use std::cell::Cell;
use std::collections::HashMap;
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Bytes that are copied under one lock of the tree: some tens of microseconds.
const CHUNK_BYTES: usize = 64 << 10;
/// Sleep after each piece, in percent of the time that it took, by [`SnapshotState::urgency`]. It
/// leaves the disk to the log's syncs and the cores to the reactors. An urgent snapshot takes more:
/// the log that a start replays must not grow for ever.
const WRITING_REST_PERCENT: [u32; 3] = [200, 100, 25];
/// The same while the file is read back: disks prefer reads to the log's syncs.
const READING_REST_PERCENT: [u32; 3] = [800, 400, 100];
const LONGEST_REST: Duration = Duration::from_millis(50);
/// Limit for the snapshot that is being written, when another one is requested.
const TURN_LIMIT: Duration = Duration::from_secs(600);
/// Limit for applying what is committed.
const APPLY_LIMIT: Duration = Duration::from_secs(10);

/// A written snapshot.
pub type Taken = (Zxid, PathBuf);

/// A snapshot to be written.
pub struct Job {
    view: View,
    zxid: Zxid,
    digest: u64,
    /// Receives the outcome if somebody waits for it.
    done: Option<SyncSender<io::Result<Taken>>>,
}

impl Job {
    /// Fixes the present state of the tree.
    ///
    /// # Panics
    /// Another snapshot is being written: [`SnapshotState::is_running`] must have been set.
    fn begin(dispatcher: &Dispatcher, done: Option<SyncSender<io::Result<Taken>>>) -> Self {
        let mut tree = dispatcher.tree_for_writing();
        let digest = tree.digest();
        let view = tree.begin_view();
        Self { view, zxid: tree.last_zxid(), digest, done }
    }
}

/// What the thread of the snapshots shares with those that request them.
#[derive(Default)]
struct SnapshotState {
    is_running: AtomicBool,
    /// How many times a start would replay more than it should, because the snapshot is not
    /// finished.
    urgency: AtomicU32,
    /// The tree is about to be replaced, so the snapshot is given up.
    is_cancelled: AtomicBool,
}

/// Requests snapshots. The thread of the snapshots ends when the last one of these is dropped.
#[derive(Clone)]
pub struct SnapshotRequests {
    jobs: SyncSender<Job>,
    state: Arc<SnapshotState>,
}

/// Whether a snapshot could be begun.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Begun {
    Yes,
    /// Another one is being written.
    Busy,
}

impl SnapshotRequests {
    /// Begins a snapshot if none is being written. Nobody waits for it.
    pub fn begin(&self, dispatcher: &Dispatcher) -> Begun {
        if self.state.is_running.swap(true, Ordering::SeqCst) {
            return Begun::Busy;
        }
        self.state.urgency.store(0, Ordering::Relaxed);
        self.submit(Job::begin(dispatcher, None));
        Begun::Yes
    }

    pub fn is_running(&self) -> bool {
        self.state.is_running.load(Ordering::SeqCst)
    }

    /// Lets the snapshot that is being written use more of the machine.
    pub fn hurry(&self) {
        self.state.urgency.fetch_add(1, Ordering::Relaxed);
    }

    /// Gives up the snapshot that is being written, and waits for its end.
    pub fn cancel(&self) {
        self.state.is_cancelled.store(true, Ordering::SeqCst);
        while self.state.is_running.load(Ordering::SeqCst) {
            std::thread::sleep(Duration::from_millis(1));
        }
        self.state.is_cancelled.store(false, Ordering::SeqCst);
    }

    /// Writes a snapshot of the present state and waits for it.
    ///
    /// # Errors
    /// The server is not serving, another snapshot takes too long, or the disk has failed.
    pub fn take(&self, dispatcher: &Dispatcher) -> io::Result<Taken> {
        self.wait_for_turn(&dispatcher.services)?;
        self.write(dispatcher, || dispatcher.services.status.get().is_serving())
    }

    /// Writes a snapshot that reaches a committed zxid, unless this process has written one
    /// already. Of several learners that need one, most find it written when their turn comes.
    ///
    /// # Errors
    /// As [`Self::take`].
    pub fn reach(&self, dispatcher: &Dispatcher, through: Zxid) -> io::Result<()> {
        let services = &dispatcher.services;
        let begun = Instant::now();
        while dispatcher.tree().last_zxid() < through {
            if begun.elapsed() > APPLY_LIMIT || services.is_stopping() {
                return Err(io::Error::new(
                    io::ErrorKind::ResourceBusy,
                    format!("{through} is not applied yet"),
                ));
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        self.wait_for_turn(services)?;
        let newest = unpoisoned(services.store.lock()).newest_own_zxid();
        if newest.as_ref().is_ok_and(|newest| newest.is_some_and(|newest| newest >= through)) {
            self.state.is_running.store(false, Ordering::SeqCst);
            return Ok(());
        }
        // A learner gives up after initLimit.
        self.state.urgency.fetch_max(2, Ordering::Relaxed);
        // A leader that is not established yet may need the snapshot for the learner that completes
        // its quorum. Its tree holds only transactions of the history that it offers.
        self.write(dispatcher, || services.status.get().is_serving() || dispatcher.leads())
            .map(drop)
    }

    fn wait_for_turn(&self, services: &Services) -> io::Result<()> {
        let begun = Instant::now();
        while self.state.is_running.swap(true, Ordering::SeqCst) {
            if begun.elapsed() > TURN_LIMIT || services.is_stopping() {
                return Err(io::Error::new(
                    io::ErrorKind::ResourceBusy,
                    "another snapshot is being written",
                ));
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        Ok(())
    }

    /// `may_write` is asked when it is this snapshot's turn: [`Self::cancel`] waits for running
    /// snapshots only, so the tree may have been replaced before.
    fn write(
        &self,
        dispatcher: &Dispatcher,
        may_write: impl FnOnce() -> bool,
    ) -> io::Result<Taken> {
        if !may_write() {
            self.state.is_running.store(false, Ordering::SeqCst);
            return Err(io::Error::new(
                io::ErrorKind::ResourceBusy,
                "this member is being synchronised",
            ));
        }
        let (done, outcome) = sync_channel(1);
        self.submit(Job::begin(dispatcher, Some(done)));
        outcome.recv().map_err(|_| io::Error::other("the snapshot's thread has ended"))?
    }

    fn submit(&self, job: Job) {
        if self.jobs.try_send(job).is_err() {
            unreachable!("one snapshot runs at a time, so its queue is empty");
        }
    }
}

/// The thread of the snapshots.
pub struct Snapshots {
    jobs: Receiver<Job>,
    state: Arc<SnapshotState>,
}

impl Snapshots {
    pub fn new() -> (SnapshotRequests, Self) {
        let (sender, jobs) = sync_channel(1);
        let state = Arc::new(SnapshotState::default());
        (SnapshotRequests { jobs: sender, state: state.clone() }, Self { jobs, state })
    }

    /// Runs until all [`SnapshotRequests`] have been dropped.
    pub fn run(self, dispatcher: &Dispatcher) {
        let recorder = dispatcher.services.metrics.recorder();
        while let Ok(job) = self.jobs.recv() {
            self.carry_out(dispatcher, &recorder, job);
            self.state.is_running.store(false, Ordering::SeqCst);
        }
    }

    fn carry_out(&self, dispatcher: &Dispatcher, recorder: &Recorder, job: Job) {
        let Job { mut view, zxid, digest, done } = job;
        let begun = Instant::now();
        let written = self.write(dispatcher, &mut view, zxid, digest);
        let replaced_znodes = dispatcher.tree_for_writing().end_view(view);
        drop(replaced_znodes);
        if let Some(done) = done {
            let path = dispatcher.services.config.snapshot_path(zxid);
            let outcome = written
                .as_ref()
                .map(|_| (zxid, path))
                .map_err(|error| io::Error::new(error.kind(), error.to_string()));
            // Nobody may be waiting any more.
            let _ = done.send(outcome);
        }
        match written {
            Ok(file) => {
                let elapsed_ms = begun.elapsed().as_millis() as i64;
                info!(
                    "Snapshot taken in {elapsed_ms} ms: {} of {} bytes",
                    file.name, file.size_bytes
                );
                recorder.observe(Summary::SnapshotTime, elapsed_ms);
                crate::disk::last_committed::record(dispatcher, None);
            }
            // Java exits here. Nothing is lost, though: the earlier log stays, and the next
            // snapshot is tried.
            Err(error) => {
                error!("The snapshot of {zxid} could not be written, the log is kept: {error}")
            }
        }
    }

    fn write(
        &self,
        dispatcher: &Dispatcher,
        view: &mut View,
        zxid: Zxid,
        digest: u64,
    ) -> io::Result<SnapshotFile> {
        let Services { config, store, .. } = &*dispatcher.services;
        info!("Snapshotting: {zxid} to {}", config.snapshot_path(zxid).display());
        let mut writer = unpoisoned(store.lock()).snapshot_writer(zxid, config.compression())?;
        let mut chunk = Vec::with_capacity(CHUNK_BYTES + 4096);
        let mut since = Instant::now();
        let percents = Cell::new(WRITING_REST_PERCENT);
        let mut rest = || {
            if self.state.is_cancelled.load(Ordering::SeqCst) {
                return Err(io::Error::other("another history takes the place of this one"));
            }
            if !dispatcher.services.is_stopping() {
                let urgency = self.state.urgency.load(Ordering::Relaxed) as usize;
                let percent = percents.get()[urgency.min(2)];
                std::thread::sleep((since.elapsed() * percent / 100).min(LONGEST_REST));
            }
            since = Instant::now();
            Ok(())
        };
        loop {
            chunk.clear();
            let is_last = view.next_chunk(&dispatcher.tree(), &mut chunk, CHUNK_BYTES);
            writer.write_all(&chunk)?;
            if is_last {
                break;
            }
            rest()?;
        }
        percents.set(READING_REST_PERCENT);
        let file = writer.finish_resting(config.snapshot_end(zxid, digest), &mut rest)?;
        unpoisoned(store.lock()).note_verified(&file);
        Ok(file)
    }
}

/// Deletes the snapshots and logs that newer, verified snapshots replace.
pub fn purge(services: &Services) {
    let config = &services.config;
    info!("Purge task started.");
    let keep = config.storage.autopurge_snap_retain_count as usize;
    let times = modification_times([config.snap_dir(), config.log_dir()]);
    let purged = verify_before_purge(services, keep)
        .and_then(|()| unpoisoned(services.store.lock()).purge(keep));
    match purged {
        Ok(removed) => {
            let zone = Zone::local();
            for path in removed {
                let at = times.get(&path).copied().unwrap_or(UNIX_EPOCH);
                info!("Removing file: {}\t{}", JavaDateTime { at, zone: &zone }, path.display());
            }
        }
        Err(error) => warn!("The purge could not be done: {error}"),
    }
    info!("Purge task completed.");
}

/// Verifies the snapshots that the purge keeps, without the store's lock: elections and
/// synchronisations need it.
fn verify_before_purge(services: &Services, keep: usize) -> io::Result<()> {
    let mut check = || {
        if services.is_stopping() {
            Err(io::Error::other("the server is being stopped"))
        } else {
            Ok(())
        }
    };
    loop {
        let unread = unpoisoned(services.store.lock()).unread(keep)?;
        let Some(unread) = unread else { return Ok(()) };
        let outcome = verify_resting(&RealDisk::shared(), &unread.path, &mut check).map(drop);
        check()?;
        unpoisoned(services.store.lock()).note_read(unread, outcome);
    }
}

/// Returns when the files in these directories were last written, as far as that is known.
fn modification_times(directories: [PathBuf; 2]) -> HashMap<PathBuf, SystemTime> {
    let files = directories
        .iter()
        .filter_map(|directory| std::fs::read_dir(directory).ok())
        .flatten()
        .flatten();
    files.filter_map(|file| Some((file.path(), file.metadata().ok()?.modified().ok()?))).collect()
}
