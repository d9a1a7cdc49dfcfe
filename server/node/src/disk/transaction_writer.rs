//! The thread that writes the transaction log. No other thread writes it.
//!
//! `oxkeeper_ledger::writer` has the logic. This module adds what the simulator lacks: sleeping,
//! timing, metrics, and the other threads.

mod pausing;
mod postponing;
mod role_changes;
mod waiting;

pub use pausing::PausedWriter;
pub use postponing::{postponed_snapshot_bytes, schedule_options};

use self::waiting::Stopped;
use crate::disk::snapshots::{Need, SnapshotRequests, StartOutcome};
use crate::dispatch::dispatcher::Dispatcher;
use crate::dispatch::log_work::{LogWork, Pause, record_proposals};
use log::{error, info, warn};
use oxkeeper_config::dynamic::DynamicFiles;
use oxkeeper_ledger::LedgerError;
use oxkeeper_ledger::writer::{
    DurableBatch, LogEntry, QueueWriter, SnapshotStatus, Writer, WriterState,
};
use oxkeeper_monitor::metrics::{Batch, Counter, LifetimeCounter, Recorder, Stage, Summary};
use oxkeeper_net::Wakeup;
use oxkeeper_proto::Zxid;
use oxkeeper_replica::core::Input;
use oxkeeper_replica::wire::request::Now;
use oxkeeper_server_runtime::system::clock;
use oxkeeper_store::txn_log::ZeroAhead;
use oxkeeper_tree::Tree;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, SyncSender};
use std::time::Duration;

/// Records how long each entry has waited since it was queued.
fn observe_waits(recorder: &Batch<'_>, summary: Summary, entries: &[LogEntry], now_ms: u64) {
    let waited_ms = |entry: &LogEntry| now_ms.saturating_sub(entry.queued.mono_ms) as i64;
    match entries {
        [entry] => recorder.observe(summary, waited_ms(entry)),
        _ => recorder.observe_all(summary, entries.iter().map(waited_ms)),
    }
}

/// The state of the transaction log thread.
pub struct TransactionWriter {
    pub dispatcher: Arc<Dispatcher>,
    pub state: WriterState<Box<Pause>>,
    pub wakeup: Arc<Wakeup>,
    pub recorder: Recorder,
    pub snapshots: SnapshotRequests,
    /// Sends preallocation jobs to [`preallocate`].
    pub preallocations: SyncSender<ZeroAhead>,
    /// The files in which an ensemble member stores its dynamic configuration.
    pub dynamic_files: Option<DynamicFiles>,
    /// The pause that follows the work taken from the queue.
    pub pause: Option<Box<Pause>>,
    /// When the last append began, in microseconds.
    pub append_began_us: u64,
    /// When the last fsync ended.
    pub synced_at: Now,
}

impl TransactionWriter {
    /// Runs until the server stops and all queued transactions are durable and applied.
    pub fn run(mut self) {
        if self.process_queue().is_err() {
            warn!(
                "Shutting down while the disk is not writable: queued transactions are not logged"
            );
        }
        match self.state.ledger.close() {
            Ok(()) => info!("Closed the transaction log"),
            Err(failure) => exit_fatally(&failure.reason),
        }
    }

    fn process_queue(&mut self) -> Result<(), Stopped> {
        let dispatcher = self.dispatcher.clone();
        let mut work: Vec<LogWork> = Vec::new();
        // The reserve file holds disk space that a repair can free. The server also works without
        // it.
        let _ = self.state.ledger.log().create_reserve();

        loop {
            let has_work = || !dispatcher.log.is_empty() || dispatcher.services.is_stopping();
            // `work` is empty here, unless a pause has taken items from the queue without executing
            // them. Those come first.
            if work.is_empty() {
                if self.wakeup.prepare_to_sleep(has_work) {
                    std::thread::park();
                    self.wakeup.awake();
                }
                dispatcher.log.take(&mut work);
            }
            if work.is_empty() && dispatcher.services.is_stopping() {
                return Ok(());
            }

            let appended_bytes = |work: &[LogWork]| {
                work.iter().filter_map(LogWork::entry).map(|entry| entry.payload.len()).sum()
            };
            let bytes = if dispatcher.links.is_some() { appended_bytes(&work) } else { 0 };

            // Both conversions keep the allocation.
            self.state.queue = work.into();
            while !self.state.is_idle() {
                if let Err(halt) = self.execute_next() {
                    self.recover(halt)?;
                }
            }
            work = std::mem::take(&mut self.state.queue).into();

            // Subtract the written bytes once per batch. While `unwritten_bytes` is high, a learner
            // stops reading from its leader.
            if bytes > 0 {
                dispatcher.unwritten_bytes.fetch_sub(bytes, Ordering::Relaxed);
            }

            if let Some(pause) = self.pause.take() {
                self.pause(&pause, &mut work);
            }
            if let Some(work) = self.state.preallocation() {
                // If the preallocation thread is busy, the job is dropped. The writer then extends
                // the log file itself, which is slower.
                let _ = self.preallocations.try_send(work);
            }
        }
    }

    /// Records when these transactions were taken from the queue, written and durable.
    fn record_batch(&self, entries: &[LogEntry], [taken_us, written_us, synced_us]: [u64; 3]) {
        let taken_ms = taken_us / 1000;
        let written_ms = written_us / 1000;
        let synced_ms = synced_us / 1000;
        let recorder = self.recorder.batch();
        let count = entries.len();

        recorder.add(Counter::SyncProcessorRequestQueued, count as u64);
        recorder.observe(Summary::SyncProcessorQueueSize, count as i64);
        recorder.observe(Summary::SyncProcessorBatchSize, count as i64);
        observe_waits(&recorder, Summary::SyncProcessorQueueTime, entries, taken_ms);

        recorder.observe(Summary::SyncProcessTime, written_ms.saturating_sub(taken_ms) as i64);
        recorder.observe_stage(Stage::LogWrite, written_us.saturating_sub(taken_us) as i64);

        let sync_us = synced_us.saturating_sub(written_us);
        recorder.observe_stage(Stage::LogSync, sync_us as i64);
        recorder.observe(Summary::FsyncTime, (sync_us / 1000) as i64);
        recorder.observe_repeated(
            Summary::SyncProcessorQueueFlushTime,
            synced_ms.saturating_sub(written_ms) as i64,
            count as u64,
        );
        observe_waits(&recorder, Summary::SyncProcessorQueueAndFlushTime, entries, synced_ms);
    }

    /// Records the latency metrics for proposals that this member has made durable and now
    /// acknowledges.
    fn record_acknowledgement(&self, entries: &[LogEntry], through: Zxid, now: Now) {
        let services = &self.dispatcher.services;
        let status = services.status.get();
        // Observers get transactions when they are committed, and acknowledge none.
        let acknowledges =
            status.is_serving() && !self.dispatcher.is_observing.load(Ordering::Relaxed);
        if !acknowledges {
            return;
        }
        let Some(ensemble) = &services.config.ensemble else { return };

        record_proposals(&self.recorder, entries, !status.leads_ensemble(), now);
        if self.dispatcher.acks.is_running() {
            self.dispatcher.acks.record_ack(&self.recorder, ensemble.my_id, through, now.wall_ms);
        }
    }

    /// Fsyncs the log. Returns the last durable zxid and the completion time in microseconds.
    fn timed_sync(&mut self, start_us: u64) -> Result<(Zxid, u64), LedgerError> {
        let services = &self.dispatcher.services;
        services.health.fsync_started(start_us / 1000);
        let synced = self.state.ledger.sync()?;
        let ended_us = clock::now_us();

        let sync_us = ended_us.saturating_sub(start_us);
        let sync_ms = sync_us / 1000;
        let threshold_ms = services.config.storage.fsync_warning_threshold_ms;
        let is_slow = i64::try_from(sync_ms).unwrap_or(i64::MAX) > threshold_ms;
        services.health.fsync_finished(ended_us / 1000, sync_us, is_slow);
        if is_slow
            && let Some(warning) =
                synced.warning("SyncThread:0", Duration::from_micros(sync_us), threshold_ms)
        {
            warn!("{warning}");
            services.metrics.increment_lifetime_counter(LifetimeCounter::FsyncThresholdExceeded);
        }

        // Remember an fsync that took at least half of the threshold for slow requests, so that the
        // warning about a slow request can name it as the cause.
        let slow_request_ms = services.config.operator.slow_request_ms;
        if slow_request_ms.is_some_and(|limit_ms| sync_ms * 2 >= u64::from(limit_ms)) {
            services.slow_sync.record(ended_us / 1000, sync_ms);
        }
        Ok((synced.through.expect("transactions were appended before"), ended_us))
    }
}

impl Writer for TransactionWriter {
    type Pause = Box<Pause>;

    fn state(&mut self) -> &mut WriterState<Box<Pause>> {
        &mut self.state
    }

    fn tree(&self) -> impl Deref<Target = Tree> {
        self.dispatcher.tree()
    }

    fn is_serving(&self) -> bool {
        self.dispatcher.services.status.get().is_serving()
    }

    fn prepare_append(&mut self) -> bool {
        self.append_began_us = clock::now_us();
        let is_held = self.dispatcher.services.log_gate.is_held();
        self.roll_if_requested();
        !is_held
    }

    fn sync(&mut self) -> Result<DurableBatch, LedgerError> {
        let written_us = clock::now_us();
        let (through, synced_us) = self.timed_sync(written_us)?;

        let entries = &self.state.batch;
        self.synced_at = clock::advance_to(entries[0].queued, synced_us / 1000);
        self.record_batch(entries, [self.append_began_us, written_us, synced_us]);
        if self.dispatcher.links.is_some() {
            self.record_acknowledgement(entries, through, self.synced_at);
        }
        Ok(DurableBatch { through, fsync_ms: synced_us.saturating_sub(written_us) / 1000 })
    }

    fn handle_synced(&mut self, inputs: impl Iterator<Item = Input>) {
        self.dispatcher.handle(self.synced_at, inputs);
    }

    fn snapshot_status(&self) -> SnapshotStatus {
        let snapshots = &self.snapshots;
        SnapshotStatus { is_running: snapshots.is_running(), has_failed: snapshots.has_failed() }
    }

    fn begin_snapshot(&mut self) -> bool {
        self.snapshots.begin(&self.dispatcher, Need::Optional) == StartOutcome::Started
    }

    fn hurry_snapshot(&mut self) {
        self.snapshots.raise_urgency();
    }

    fn has_room_to_postpone(&self, snapshot_bytes: u64) -> bool {
        postponing::has_room(&self.dispatcher.services, snapshot_bytes)
    }
}

/// Preallocates log space by writing zeros, until the sender is dropped. Runs on its own thread.
pub fn preallocate(jobs: Receiver<ZeroAhead>) {
    // On a full disk, every write causes another job that fails. Only the first failure in a row is
    // logged.
    let mut has_warned = false;
    for job in jobs {
        match job.run() {
            Ok(()) => has_warned = false,
            Err(error) if !has_warned => {
                has_warned = true;
                warn!("Cannot preallocate space for the transaction log: {error}");
            }
            Err(_) => {}
        }
    }
}

/// Exits the process. After a failed write or fsync, nothing more may be written or acknowledged
/// (`fsync-is-never-retried`).
fn exit_fatally(reason: &str) -> ! {
    error!(
        "Severe unrecoverable error, from the transaction log: {reason}. Exiting without further \
         writes"
    );
    std::process::exit(1);
}
