//! The thread that writes the transaction log, like ZooKeeper's `SyncRequestProcessor`.
//!
//! It appends all queued transactions, fsyncs once per batch (group commit), and reports them as
//! durable. It also triggers snapshots, and performs the disk operations of a role change, such as
//! truncation, in order with the appends. No other thread writes the log.

mod pausing;
mod role_changes;
mod rollback;
mod snapshot_schedule;
mod waiting;

pub(crate) use pausing::PausedWriter;
pub(crate) use snapshot_schedule::postponed_snapshot_bytes;

use self::snapshot_schedule::SnapshotSchedule;
use self::waiting::{AppendOutcome, Stopped};
use crate::disk::session_key;
use crate::disk::snapshots::{SnapshotRequests, estimate_snapshot_bytes};
use crate::dispatch::dispatcher::Dispatcher;
use crate::dispatch::log_work::record_proposals;
use crate::dispatch::log_work::{LogEntry, LogWork};
use crate::system::clock;
use log::{error, info, warn};
use oxkeeper_config::dynamic::DynamicFiles;
use oxkeeper_ledger::Ledger;
use oxkeeper_monitor::metrics::{Batch, Counter, LifetimeCounter, Recorder, Stage, Summary};
use oxkeeper_net::Wakeup;
use oxkeeper_proto::Zxid;
use oxkeeper_replica::core::Input;
use oxkeeper_replica::wire::request::Now;
use oxkeeper_store::store::ReplaySize;
use oxkeeper_store::txn_log::ZeroAhead;
use oxkeeper_zab::ConfigStep;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, SyncSender};
use std::time::Duration;

/// A standalone server reports its applied zxid to the core only once per this many transactions.
/// The core tracks the changes of a transaction until that report, and tracking them a little
/// longer is cheaper than a report for each batch.
const APPLIED_REPORT_INTERVAL_TXNS: i64 = 16;

/// The transactions replayed at startup. They count towards the next snapshot; otherwise a server
/// that restarts often would never take one, and would replay more each time.
#[derive(Clone, Copy, Default)]
pub struct ReplayStats {
    pub txns: u64,
    pub bytes: u64,
    /// The estimated size of the snapshot on which they were replayed, before compression.
    pub snapshot_bytes: Option<u64>,
    /// The number of log files that were read.
    pub logs: usize,
    /// After the replay, the tree's digest did not match the digest that was logged with the last
    /// transaction.
    pub has_diverged: bool,
}

impl From<ReplayStats> for ReplaySize {
    fn from(ReplayStats { txns, bytes, .. }: ReplayStats) -> Self {
        Self { txns, bytes, covered_bytes: 0 }
    }
}

/// Records how long each entry has waited since it was queued.
fn observe_waits(recorder: &Batch<'_>, summary: Summary, entries: &[LogEntry], now_ms: u64) {
    let waited_ms = |entry: &LogEntry| now_ms.saturating_sub(entry.queued.mono_ms) as i64;
    match entries {
        [entry] => recorder.observe(summary, waited_ms(entry)),
        _ => recorder.observe_all(summary, entries.iter().map(waited_ms)),
    }
}

/// The state of the transaction log thread.
pub(crate) struct TransactionWriter {
    pub dispatcher: Arc<Dispatcher>,
    pub ledger: Ledger,
    pub wakeup: Arc<Wakeup>,
    pub recorder: Recorder,
    pub snapshots: SnapshotRequests,
    /// Sends preallocation jobs to [`preallocate`].
    pub preallocations: SyncSender<ZeroAhead>,
    /// Seeds the random choice of the transaction count and log size at which the next snapshot is
    /// taken.
    pub seed: u64,
    pub replayed: ReplayStats,
    /// The files in which an ensemble member stores its dynamic configuration.
    pub dynamic_files: Option<DynamicFiles>,
}

impl TransactionWriter {
    /// Runs until the server stops and all queued transactions are durable and applied.
    pub(crate) fn run(mut self) {
        if self.process_queue().is_err() {
            warn!(
                "Shutting down while the disk is not writable: queued transactions are not logged"
            );
        }
        match self.ledger.close() {
            Ok(()) => info!("Closed the transaction log"),
            Err(failure) => exit_fatally(&failure.reason),
        }
    }

    fn process_queue(&mut self) -> Result<(), Stopped> {
        let dispatcher = self.dispatcher.clone();
        let mut schedule = self.first_snapshot_schedule();
        let mut work: Vec<LogWork> = Vec::new();
        let mut entries: Vec<LogEntry> = Vec::new();
        // The reserve file holds disk space that a repair can free. The server also works without
        // it.
        let _ = self.ledger.log().create_reserve();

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

            let mut bytes = 0;
            let mut pause = None;
            for work in work.drain(..) {
                match work {
                    LogWork::Append(entry) => {
                        bytes += entry.payload.len();
                        entries.push(entry);
                    }
                    LogWork::Config(step) => self.store_config(&step),
                    LogWork::SessionKey(record) => {
                        if session_key::save(&dispatcher.services, &record) {
                            dispatcher.handle(clock::now(), [Input::SessionKeySaved(record)]);
                        }
                    }
                    LogWork::Pause(wanted) => pause = Some(wanted),
                    LogWork::Step(step) => {
                        self.write_batch(&mut entries, &mut schedule)?;
                        self.step(step)?;
                        // The step may have installed the leader's snapshot.
                        schedule.record_tree_size(estimate_snapshot_bytes(&dispatcher.tree()));
                    }
                }
            }
            self.write_batch(&mut entries, &mut schedule)?;

            // Subtract the written bytes once per batch. While `unwritten_bytes` is high, a learner
            // stops reading from its leader.
            if bytes > 0 && dispatcher.links.is_some() {
                dispatcher.unwritten_bytes.fetch_sub(bytes, Ordering::Relaxed);
            }

            if let Some(pause) = pause {
                self.pause(&pause, &mut work, &mut schedule);
            }
            if let Some(work) = self.ledger.log().preallocate_for(schedule.txns_left()) {
                // If the preallocation thread is busy, the job is dropped. The writer then extends
                // the log file itself, which is slower.
                let _ = self.preallocations.try_send(work);
            }
        }
    }

    /// Appends these transactions, fsyncs once, and reports them as durable.
    fn write_batch(
        &mut self,
        entries: &mut Vec<LogEntry>,
        schedule: &mut SnapshotSchedule,
    ) -> Result<(), Stopped> {
        if entries.is_empty() || self.ledger.is_ignoring_appends() {
            entries.clear();
            return Ok(());
        }

        let dispatcher = self.dispatcher.clone();
        let taken_us = clock::now_us();
        if self.append(entries)? == AppendOutcome::Refused {
            entries.clear();
            return Ok(());
        }

        let written_us = clock::now_us();
        let (through, synced_us) = self.sync(written_us);
        let now = clock::advance_to(entries[0].queued, synced_us / 1000);
        self.record_batch(entries, [taken_us, written_us, synced_us]);
        let is_member = dispatcher.links.is_some();
        if is_member {
            self.record_acknowledgement(entries, through, now);
        }

        // An ensemble member reports its applied zxid with every batch, because other threads also
        // apply transactions, whenever a quorum has acknowledged them. A standalone server reports
        // it only if this batch contains a zxid that is a multiple of the interval.
        let reports_applied =
            is_member || through.0.rem_euclid(APPLIED_REPORT_INTERVAL_TXNS) < entries.len() as i64;
        let applied =
            reports_applied.then(|| Input::Applied { through: dispatcher.tree().last_zxid() });
        let duration_ms = synced_us.saturating_sub(written_us) / 1000;
        let fsync_timed = is_member.then_some(Input::FsyncTimed { duration_ms });
        dispatcher.handle(
            now,
            [applied, fsync_timed, Some(Input::LogSynced { through })].into_iter().flatten(),
        );

        schedule.rollback.record_written(entries[0].zxid);
        for entry in entries.drain(..) {
            schedule.record(&entry);
        }
        self.snapshot_if_due(schedule);
        Ok(())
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
    fn sync(&mut self, start_us: u64) -> (Zxid, u64) {
        let services = &self.dispatcher.services;
        services.health.fsync_started(start_us / 1000);
        let synced = match self.ledger.sync() {
            Ok(synced) => synced,
            Err(failure) => exit_fatally(&failure.reason),
        };
        let ended_us = clock::now_us();

        let sync_us = ended_us.saturating_sub(start_us);
        let sync_ms = sync_us / 1000;
        let threshold_ms = services.config.storage.fsync_warning_threshold_ms;
        let is_slow = i64::try_from(sync_ms).unwrap_or(i64::MAX) > threshold_ms;
        services.health.fsync_finished(ended_us / 1000, is_slow.then_some(sync_ms));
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
        (synced.through.expect("transactions were appended before"), ended_us)
    }

    /// Persists a dynamic configuration. As in ZooKeeper, a failure is not fatal: the other servers
    /// still have it.
    fn store_config(&mut self, step: &ConfigStep) {
        let Some(files) = &mut self.dynamic_files else { return };
        let stored = match step {
            ConfigStep::Propose(config) => files.propose(config),
            ConfigStep::Activate(config) => files.activate(config),
        };
        if let Err(error) = stored {
            error!(
                "Cannot save the dynamic configuration next to zoo.cfg: {error}. After a restart, \
                 this server will start with the previous configuration"
            );
        }
    }
}

/// Preallocates log space by writing zeros, until the sender is dropped. Runs on its own thread.
pub(crate) fn preallocate(jobs: Receiver<ZeroAhead>) {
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
