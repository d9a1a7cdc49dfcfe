//! Writes snapshots on a background thread, one at a time. Each is serialised in small chunks from
//! a copy-on-write view of the tree, so it is consistent at one zxid while requests continue.

use crate::disk::pacing::Pacer;
use crate::dispatch::dispatcher::Dispatcher;
use crate::dispatch::services::Services;
use log::{error, info};
use oxkeeper_monitor::health::DiskWrite;
use oxkeeper_monitor::metrics::{Recorder, Summary};
use oxkeeper_proto::Zxid;
use oxkeeper_server_runtime::system::clock;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use oxkeeper_store::disk::is_no_space;
use oxkeeper_store::snapshot::SnapshotFile;
use oxkeeper_tree::{Tree, View};
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::{Duration, Instant};

/// Bytes that are serialised per acquisition of the tree lock, which takes some tens of
/// microseconds.
const CHUNK_BYTES: usize = 64 << 10;
/// Sleep after each chunk, as a percentage of its duration, indexed by [`SnapshotState::urgency`].
/// This leaves disk bandwidth for log fsyncs and CPU for the reactors. An overdue snapshot sleeps
/// less, to bound the log that a restart must replay.
const WRITE_THROTTLE_PERCENT: [u32; 3] = [200, 100, 25];
/// The sleep after each chunk while the file is read back for verification. It is longer than for
/// writing, because disks give reads priority over the log's fsyncs.
const READ_THROTTLE_PERCENT: [u32; 3] = [800, 400, 100];
/// How long a request waits for a running snapshot to finish.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(600);
/// The pause before a retry is at least this multiple of the failed attempt's duration.
const RETRY_PAUSE_FACTOR: u64 = 10;
/// The free space that a retry, or a new leader's snapshot, leaves for the transaction log.
pub(super) const MIN_LOG_SPACE_BYTES: u64 = 4 << 20;

/// The zxid and the path of a snapshot.
pub(crate) type WrittenSnapshot = (Zxid, PathBuf);

/// Whether a shutdown waits for a snapshot.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Need {
    /// The logs have the same data, so a shutdown abandons the snapshot.
    Optional,
    /// A repair or the next start depends on it.
    Essential,
}

/// A snapshot to be written.
pub(crate) struct Job {
    view: View,
    zxid: Zxid,
    digest: u64,
    need: Need,
    /// For an optional snapshot, the free disk space that it must leave for the transaction log.
    /// `None` for a snapshot that may use all space.
    log_space_bytes: Option<u64>,
    /// Receives the outcome if a caller waits for it.
    done: Option<SyncSender<io::Result<WrittenSnapshot>>>,
}

impl Job {
    /// Opens a view of the tree's current state.
    fn begin(
        tree: &mut Tree,
        need: Need,
        done: Option<SyncSender<io::Result<WrittenSnapshot>>>,
    ) -> Self {
        let digest = tree.digest();
        let view = tree.begin_view();
        Self { view, zxid: tree.last_zxid(), digest, need, log_space_bytes: None, done }
    }
}

/// State shared between the snapshot thread and its callers.
#[derive(Default)]
struct SnapshotState {
    /// Whether a snapshot is queued or being written. It works as a lock: only the caller that
    /// changes it to true may submit a job, and the snapshot thread clears it afterwards.
    is_running: AtomicBool,
    /// The index into the throttling tables. It grows when the running snapshot is overdue, which
    /// shortens the sleeps. Values beyond the last index count as the last.
    urgency: AtomicU32,
    /// The tree is about to be replaced, so the snapshot is abandoned.
    is_cancelled: AtomicBool,
    /// The server is shutting down, so each [`Need::Optional`] snapshot is abandoned.
    is_stopping: AtomicBool,
    /// Whether the last snapshot has failed or was cancelled.
    has_failed: AtomicBool,
    /// The earliest time to retry the last snapshot, if it has failed.
    retry_at_ms: AtomicU64,
}

/// A handle for requesting snapshots. The thread exits when the last handle is dropped.
#[derive(Clone)]
pub struct SnapshotRequests {
    jobs: SyncSender<Job>,
    state: Arc<SnapshotState>,
}

/// Whether a snapshot was started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartOutcome {
    Started,
    /// Another one is being written.
    Busy,
}

impl SnapshotRequests {
    /// Starts a snapshot in the background, unless one is running.
    pub fn begin(&self, dispatcher: &Dispatcher, need: Need) -> StartOutcome {
        if self.state.is_running.swap(true, Ordering::SeqCst) {
            return StartOutcome::Busy;
        }
        self.state.urgency.store(0, Ordering::Relaxed);
        let job = Job::begin(&mut dispatcher.tree_for_writing(), need, None);
        self.submit(job);
        StartOutcome::Started
    }

    /// Starts an optional snapshot, which fails if it would leave less than `log_space_bytes` of
    /// free space for the transaction log. Returns false if a snapshot is running or the server has
    /// no quorum.
    pub fn begin_optional(&self, dispatcher: &Dispatcher, log_space_bytes: u64) -> bool {
        if self.state.is_running.swap(true, Ordering::SeqCst) {
            return false;
        }

        let mut tree = dispatcher.tree_for_writing();
        // Without a quorum, the tree may hold transactions that were never committed.
        if !dispatcher.services.status.get().is_serving() {
            self.state.is_running.store(false, Ordering::SeqCst);
            return false;
        }

        self.state.urgency.store(0, Ordering::Relaxed);
        let job = Job {
            log_space_bytes: Some(log_space_bytes),
            ..Job::begin(&mut tree, Need::Optional, None)
        };
        drop(tree);
        self.submit(job);
        true
    }

    /// Retries a failed snapshot. Only a successful snapshot clears the health warning, and the
    /// next regular one may be days away.
    pub(crate) fn retry_failed(&self, dispatcher: &Dispatcher) {
        let has_failed = dispatcher.services.health.disk_writes.is_failing(DiskWrite::Snapshot);
        if has_failed {
            self.begin_after_pause(dispatcher);
        }
    }

    /// Starts an optional snapshot, unless the pause after the last one is not over.
    pub(super) fn begin_after_pause(&self, dispatcher: &Dispatcher) {
        if clock::now_ms() >= self.state.retry_at_ms.load(Ordering::SeqCst) {
            self.begin_optional(dispatcher, MIN_LOG_SPACE_BYTES);
        }
    }

    pub fn is_running(&self) -> bool {
        self.state.is_running.load(Ordering::SeqCst)
    }

    /// Returns whether the last snapshot has failed or was cancelled.
    pub(crate) fn has_failed(&self) -> bool {
        self.state.has_failed.load(Ordering::SeqCst)
    }

    /// Reduces the throttling of the running snapshot.
    pub fn raise_urgency(&self) {
        self.state.urgency.fetch_add(1, Ordering::Relaxed);
    }

    /// Abandons the running snapshot and all later ones, unless they are essential. It consumes this
    /// handle, which would keep the snapshot thread from exiting.
    pub fn abandon_optional(self) {
        self.state.is_stopping.store(true, Ordering::SeqCst);
    }

    /// Cancels the running snapshot and waits until it has stopped.
    pub(crate) fn cancel(&self) {
        self.state.is_cancelled.store(true, Ordering::SeqCst);
        while self.state.is_running.load(Ordering::SeqCst) {
            std::thread::sleep(Duration::from_millis(1));
        }
        self.state.is_cancelled.store(false, Ordering::SeqCst);
    }

    /// Writes a snapshot of the current state and waits for it. `confirm` sees the same state.
    ///
    /// # Errors
    /// The server is not serving, another snapshot takes too long, the disk has failed, or
    /// `confirm` fails.
    pub fn take(
        &self,
        dispatcher: &Dispatcher,
        need: Need,
        confirm: impl FnOnce(&Tree) -> io::Result<()>,
    ) -> io::Result<WrittenSnapshot> {
        self.wait_for_turn(&dispatcher.services)?;
        self.write(dispatcher, need, |tree| match dispatcher.services.status.get().is_serving() {
            true => confirm(tree),
            false => Err(syncing()),
        })
    }

    /// Like [`Self::take`], but works without a quorum, provided that the tree is at the zxid
    /// `committed`. The caller must keep the tree from being replaced.
    ///
    /// # Errors
    /// The tree is not at `committed`, another snapshot takes too long, or the disk has failed.
    pub(crate) fn take_at(
        &self,
        dispatcher: &Dispatcher,
        committed: Zxid,
    ) -> io::Result<WrittenSnapshot> {
        self.wait_for_turn(&dispatcher.services)?;
        self.write(dispatcher, Need::Essential, |tree| {
            (tree.last_zxid() == committed).then_some(()).ok_or_else(syncing)
        })
    }

    /// Waits until no snapshot is running, and then sets `is_running` for the caller.
    fn wait_for_turn(&self, services: &Services) -> io::Result<()> {
        let started = Instant::now();
        while self.state.is_running.swap(true, Ordering::SeqCst) {
            if started.elapsed() > QUEUE_TIMEOUT || services.is_stopping() {
                return Err(io::Error::new(
                    io::ErrorKind::ResourceBusy,
                    "another snapshot is being written",
                ));
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        Ok(())
    }

    /// Starts a snapshot and waits for it, if `check` accepts the tree.
    ///
    /// `check` is called under the tree lock, after the caller has waited for its turn. The
    /// tree may have been replaced during that wait, because [`Self::cancel`] stops only the
    /// running snapshot.
    fn write(
        &self,
        dispatcher: &Dispatcher,
        need: Need,
        check: impl FnOnce(&Tree) -> io::Result<()>,
    ) -> io::Result<WrittenSnapshot> {
        let mut tree = dispatcher.tree_for_writing();
        if let Err(error) = check(&tree) {
            self.state.is_running.store(false, Ordering::SeqCst);
            return Err(error);
        }

        let (done, outcome) = sync_channel(1);
        let job = Job::begin(&mut tree, need, Some(done));
        drop(tree);
        self.submit(job);
        outcome.recv().map_err(|_| io::Error::other("the snapshot thread has exited"))?
    }

    fn submit(&self, job: Job) {
        if self.jobs.try_send(job).is_err() {
            unreachable!("one snapshot runs at a time, so its queue is empty");
        }
    }
}

fn syncing() -> io::Error {
    io::Error::new(io::ErrorKind::ResourceBusy, "this server is syncing with the leader")
}

/// The state of the snapshot thread.
pub struct SnapshotThread {
    jobs: Receiver<Job>,
    state: Arc<SnapshotState>,
}

impl SnapshotThread {
    pub fn new() -> (SnapshotRequests, Self) {
        let (sender, jobs) = sync_channel(1);
        let state = Arc::new(SnapshotState::default());
        (SnapshotRequests { jobs: sender, state: state.clone() }, Self { jobs, state })
    }

    /// Runs until all [`SnapshotRequests`] have been dropped.
    pub fn run(self, dispatcher: &Dispatcher) {
        let recorder = dispatcher.services.metrics.recorder();
        while let Ok(job) = self.jobs.recv() {
            self.execute(dispatcher, &recorder, job);
            self.state.is_running.store(false, Ordering::SeqCst);
        }
    }

    fn is_abandoned(&self, need: Need) -> bool {
        need == Need::Optional && self.state.is_stopping.load(Ordering::SeqCst)
    }

    fn execute(&self, dispatcher: &Dispatcher, recorder: &Recorder, mut job: Job) {
        let started = Instant::now();
        let written = self.write(dispatcher, &mut job);
        let Job { view, zxid, need, log_space_bytes, done, .. } = job;
        // Two statements, so that the view's old znode versions are freed after the tree is
        // unlocked.
        let replaced_znodes = dispatcher.tree_for_writing().end_view(view);
        drop(replaced_znodes);

        self.state.has_failed.store(written.is_err(), Ordering::SeqCst);
        let pause_ms = started.elapsed().as_millis() as u64 * RETRY_PAUSE_FACTOR;
        self.state.retry_at_ms.store(clock::now_ms() + pause_ms, Ordering::SeqCst);
        // Two failures are not reported as disk faults: a cancelled snapshot, and an optional one
        // that stopped in order to leave free space for the log.
        let has_left_space_to_log =
            log_space_bytes.is_some() && written.as_ref().is_err_and(is_no_space);
        let is_cancelled =
            self.state.is_cancelled.load(Ordering::SeqCst) || self.is_abandoned(need);
        if !has_left_space_to_log && !is_cancelled {
            dispatcher.services.health.disk_writes.record(DiskWrite::Snapshot, &written);
        }

        if let Some(done) = done {
            let Services { config, data, .. } = &*dispatcher.services;
            let path = data.current_path(&config.snapshot_path(zxid));
            let outcome = written
                .as_ref()
                .map(|_| (zxid, path))
                .map_err(|error| io::Error::new(error.kind(), error.to_string()));
            // The caller may have stopped waiting.
            let _ = done.send(outcome);
        }

        match written {
            Ok(file) => {
                let elapsed_ms = started.elapsed().as_millis() as i64;
                info!(
                    "Snapshot taken in {elapsed_ms} ms: {}, {} bytes",
                    file.name, file.size_bytes
                );
                recorder.observe(Summary::SnapshotTime, elapsed_ms);
                crate::disk::last_committed::record(dispatcher);
            }
            Err(_) if self.is_abandoned(need) => {
                info!("Snapshot {zxid} abandoned for the shutdown; the logs have its transactions")
            }
            // ZooKeeper exits here. Nothing is lost, though: the earlier log stays, health reports
            // the failure, and the snapshot is retried.
            Err(error) => {
                error!(
                    "Failed to write snapshot {zxid}: {error}. The transaction logs are retained"
                )
            }
        }
    }

    fn write(&self, dispatcher: &Dispatcher, job: &mut Job) -> io::Result<SnapshotFile> {
        let Job { ref mut view, zxid, digest, need, log_space_bytes, .. } = *job;
        let Services { config, store, .. } = &*dispatcher.services;
        info!("Snapshotting: {zxid} to {}", config.snapshot_path(zxid).display());
        let mut writer = unpoisoned(store.lock()).snapshot_writer(zxid, config.compression())?;
        if let Some(bytes) = log_space_bytes {
            unpoisoned(store.lock()).reserve_log_space(&mut writer, bytes);
        }

        let mut chunk = Vec::with_capacity(CHUNK_BYTES + 4096);
        let mut pacer = Pacer::new(dispatcher);
        let mut pause = |percents: [u32; 3]| {
            if self.state.is_cancelled.load(Ordering::SeqCst) {
                return Err(io::Error::other(
                    "cancelled because a sync with the leader is replacing the local data",
                ));
            }
            if self.is_abandoned(need) {
                return Err(io::Error::other("the server is shutting down"));
            }
            let urgency = self.state.urgency.load(Ordering::Relaxed) as usize;
            Ok(pacer.pause(percents[urgency.min(percents.len() - 1)]))
        };

        loop {
            chunk.clear();
            let is_last = view.next_chunk(&dispatcher.tree(), &mut chunk, CHUNK_BYTES);
            writer.write_all(&chunk)?;
            if is_last {
                break;
            }
            writer.set_pace(pause(WRITE_THROTTLE_PERCENT)?);
        }

        let mut pause = || pause(READ_THROTTLE_PERCENT).map(drop);
        let file =
            writer.finish_throttled(config.snapshot_format().end(zxid, digest), &mut pause)?;
        unpoisoned(store.lock()).mark_verified(&file);
        Ok(file)
    }
}
