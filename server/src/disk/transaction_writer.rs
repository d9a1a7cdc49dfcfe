//! The thread that writes the transaction log, like ZooKeeper's `SyncRequestProcessor`.
//!
//! It appends all queued transactions, fsyncs once per batch (group commit), and reports them as
//! durable. It also triggers snapshots, and performs the disk operations of a role change, such as
//! truncation, in order with the appends. No other thread writes the log.

mod pausing;
mod rollback;
mod waiting;

pub use pausing::PausedWriter;

use self::rollback::RollbackSnapshot;
use self::waiting::{AppendOutcome, Stopped};
use crate::disk::snapshots::{SnapshotRequests, StartOutcome};
use crate::disk::{integrity, rejoin, repair};
use crate::dispatch::dispatcher::Dispatcher;
use crate::dispatch::ensemble_metrics;
use crate::dispatch::log_work::{LogEntry, LogWork};
use crate::system::clock;
use crate::system::locks::unpoisoned;
use log::{error, info, warn};
use oxkeeper_config::dynamic::DynamicFiles;
use oxkeeper_ledger::{Ledger, StepOutcome};
use oxkeeper_monitor::metrics::{Batch, Counter, LifetimeCounter, Recorder, Stage, Summary};
use oxkeeper_net::Wakeup;
use oxkeeper_proto::Zxid;
use oxkeeper_replica::core::Input;
use oxkeeper_replica::request::Now;
use oxkeeper_store::store::ReplaySize;
use oxkeeper_store::txn_log::ZeroAhead;
use oxkeeper_tree::Tree;
use oxkeeper_zab::{ConfigStep, DiskStep};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, SyncSender};
use std::time::Duration;

/// A snapshot that takes longer than this many transactions becomes urgent. A start replays them in
/// about 0.3 s.
const URGENT_TXNS: u64 = 150_000;
/// A standalone server reports applied transactions to the core only once per this many. Tracking
/// their changes a little longer is cheaper than reporting each one.
const REPORTED_TXNS: i64 = 16;

/// Decides when the next snapshot is due. Random limits keep the members of an ensemble from
/// writing theirs at the same time.
struct SnapshotSchedule {
    txns: u64,
    /// Transactions since the snapshot that is being written became due.
    skipped_txns: u64,
    bytes_at_last: u64,
    txns_due: u64,
    bytes_due: Option<u64>,
    random: u64,
    rollback: RollbackSnapshot,
}

impl SnapshotSchedule {
    fn draw(&mut self, snap_count: u32, size_limit_bytes: Option<u64>) {
        let half = u64::from(snap_count / 2).max(1);
        self.txns_due = half + self.random() % half;
        self.bytes_due = size_limit_bytes.map(|limit| {
            let half = (limit / 2).max(1);
            half + self.random() % half
        });
    }

    /// Returns the transactions until the next snapshot rolls the log. The number has no bound
    /// while a joining member postpones it.
    fn txns_left(&self) -> u64 {
        self.txns_due.checked_sub(self.txns).unwrap_or(u64::MAX)
    }

    /// xorshift64*, which is good enough for this.
    fn random(&mut self) -> u64 {
        self.random ^= self.random >> 12;
        self.random ^= self.random << 25;
        self.random ^= self.random >> 27;
        self.random.wrapping_mul(0x2545_f491_4f6c_dd1d)
    }
}

/// The transactions replayed at startup. They count towards the next snapshot; otherwise a server
/// that restarts often would never take one, and would replay more each time.
#[derive(Clone, Copy, Default)]
pub struct ReplayStats {
    pub txns: u64,
    pub bytes: u64,
    pub logs: usize,
    /// The tree's digest does not match that of the last transaction.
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
pub struct TransactionWriter {
    pub dispatcher: Arc<Dispatcher>,
    pub ledger: Ledger,
    pub wakeup: Arc<Wakeup>,
    pub recorder: Recorder,
    pub snapshots: SnapshotRequests,
    /// Sends preallocation jobs to [`preallocate`].
    pub preallocations: SyncSender<ZeroAhead>,
    pub seed: u64,
    pub replayed: ReplayStats,
    /// Where a member stores a configuration that may change.
    pub dynamic_files: Option<DynamicFiles>,
}

impl TransactionWriter {
    /// Runs until the server stops and all queued transactions are durable and applied.
    pub fn run(mut self) {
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
        let mut pace = self.begin_pace();
        let mut work: Vec<LogWork> = Vec::new();
        let mut entries: Vec<LogEntry> = Vec::new();
        let _ = self.ledger.log().create_reserve();
        loop {
            let has_work = || !dispatcher.log.is_empty() || dispatcher.services.is_stopping();
            // Only a pause leaves work behind.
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
            let (mut bytes, mut pause) = (0, None);
            for work in work.drain(..) {
                match work {
                    LogWork::Append(entry) => {
                        bytes += entry.payload.len();
                        entries.push(entry);
                    }
                    LogWork::Config(step) => self.store_config(&step),
                    LogWork::Pause(wanted) => pause = Some(wanted),
                    LogWork::Step(step) => {
                        self.write(&mut entries, &mut pace)?;
                        self.step(step)?;
                    }
                }
            }
            self.write(&mut entries, &mut pace)?;
            // Released once per batch. While this counter is high, a learner stops reading from its
            // leader.
            if bytes > 0 && dispatcher.links.is_some() {
                dispatcher.unwritten_bytes.fetch_sub(bytes, Ordering::Relaxed);
            }
            if let Some(pause) = pause {
                self.pause(&pause, &mut work, &mut pace);
            }
            if let Some(work) = self.ledger.log().preallocate_for(pace.txns_left()) {
                // If the helper is busy, the log extends its file itself, which is slower.
                let _ = self.preallocations.try_send(work);
            }
        }
    }

    fn begin_pace(&mut self) -> SnapshotSchedule {
        let ReplayStats { txns, bytes, .. } = self.replayed;
        let bytes_at_last = self.ledger.log().total_bytes().saturating_sub(bytes);
        let config = &self.dispatcher.services.config;
        let mut pace = SnapshotSchedule {
            txns,
            skipped_txns: 0,
            bytes_at_last,
            txns_due: 0,
            bytes_due: None,
            random: self.seed | 1,
            rollback: RollbackSnapshot::new(config.compatible_with.is_some()),
        };
        pace.draw(config.storage.snap_count, config.storage.snap_size_limit_bytes);
        pace
    }

    /// Appends these transactions, fsyncs once, and reports them as durable.
    fn write(
        &mut self,
        entries: &mut Vec<LogEntry>,
        pace: &mut SnapshotSchedule,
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
        self.record(entries, [taken_us, written_us, synced_us]);
        let is_member = dispatcher.links.is_some();
        if is_member {
            self.record_acknowledgement(entries, through, now);
        }
        // On a member other threads apply, too, when a quorum has acknowledged.
        let reports = is_member || through.0.rem_euclid(REPORTED_TXNS) < entries.len() as i64;
        let applied = reports.then(|| Input::Applied { through: dispatcher.tree().last_zxid() });
        let duration_ms = synced_us.saturating_sub(written_us) / 1000;
        let timed = is_member.then_some(Input::FsyncTimed { duration_ms });
        dispatcher.handle(
            now,
            [applied, timed, Some(Input::LogSynced { through })].into_iter().flatten(),
        );
        pace.txns += entries.len() as u64;
        pace.rollback.record_written(entries[0].zxid);
        entries.clear();
        self.snapshot_if_due(pace);
        Ok(())
    }

    /// Records when these transactions were taken from the queue, written and durable.
    fn record(&self, entries: &[LogEntry], [taken_us, written_us, synced_us]: [u64; 3]) {
        let [taken_ms, written_ms, synced_ms] =
            [taken_us / 1000, written_us / 1000, synced_us / 1000];
        let (recorder, count) = (self.recorder.batch(), entries.len());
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

    /// Records that this member has made proposals durable.
    fn record_acknowledgement(&self, entries: &[LogEntry], through: Zxid, now: Now) {
        let services = &self.dispatcher.services;
        let status = services.status.get();
        // Observers get transactions when they are committed, and acknowledge none.
        let acknowledges =
            status.is_serving() && !self.dispatcher.is_observing.load(Ordering::Relaxed);
        let ensemble = services.config.ensemble.as_ref().filter(|_| acknowledges);
        let Some(ensemble) = ensemble else { return };
        ensemble_metrics::record_proposals(&self.recorder, entries, !status.leads_ensemble(), now);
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
        let is_slow = i64::try_from(sync_ms).unwrap_or(i64::MAX)
            > services.config.storage.fsync_warning_threshold_ms;
        services.health.fsync_finished(ended_us / 1000, is_slow.then_some(sync_ms));
        let threshold_ms = services.config.storage.fsync_warning_threshold_ms;
        if is_slow
            && let Some(warning) =
                synced.warning("SyncThread:0", Duration::from_micros(sync_us), threshold_ms)
        {
            warn!("{warning}");
            services.metrics.increment_lifetime_counter(LifetimeCounter::FsyncThresholdExceeded);
        }
        if services
            .config
            .operator
            .slow_request_ms
            .is_some_and(|limit_ms| sync_ms * 2 >= u64::from(limit_ms))
        {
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

    /// Executes a step of a change of role. All earlier transactions are durable.
    /// After an error it can be repeated.
    fn try_step(&mut self, step: DiskStep) -> std::io::Result<()> {
        let dispatcher = self.dispatcher.clone();
        let now = dispatcher.services.now();
        if let DiskStep::Barrier(step) = step {
            rejoin::complete_barrier(&dispatcher, now, step);
            return Ok(());
        }
        let replaces_tree = matches!(
            step,
            DiskStep::Truncate(_) | DiskStep::InstallSnapshot(_) | DiskStep::AbandonSnapshot
        );
        // An exit would give up the in-memory data, which an operator can still save.
        dispatcher.services.data.check_present()?;
        // These change several files, and cannot be repeated once they have begun.
        if replaces_tree || self.ledger.is_staging() {
            unpoisoned(dispatcher.services.store.lock()).check_permissions()?;
        }
        let links =
            dispatcher.links.as_ref().filter(|_| matches!(step, DiskStep::InstallSnapshot(_)));
        let received = links.and_then(|links| unpoisoned(links.received_snapshot.lock()).take());
        if replaces_tree {
            // A snapshot may be reading the old tree.
            self.snapshots.cancel();
        }
        let applied = dispatcher.tree().last_zxid();
        let mut release = || rejoin::release_tree(&dispatcher);
        match self.ledger.step(step, received, applied, &mut release) {
            Ok(StepOutcome::Unchanged) => {}
            Ok(StepOutcome::Blocked(error)) => return Err(error),
            Ok(StepOutcome::Replaced(tree)) => self.replace_tree(*tree),
            Ok(StepOutcome::Adopted { through, set_aside }) => {
                dispatcher.tree_for_writing().expect_digest_at(through, None);
                let is_requested = dispatcher.core().peer().has_diverged();
                let replacements = &dispatcher.services.health.replacements;
                replacements.record_snapshot(now.mono_ms, is_requested, set_aside);
            }
            Ok(StepOutcome::TruncateRefused) => {
                dispatcher.handle(dispatcher.services.now(), [Input::TruncateRefused])
            }
            Ok(StepOutcome::SnapshotRefused { reason, reloaded }) => {
                if let Some(tree) = reloaded {
                    self.replace_tree(*tree);
                }
                error!("Sync with the leader aborted, local data unchanged: {reason}");
                let link = dispatcher.links.as_ref().and_then(|links| links.drop_leader());
                dispatcher
                    .handle(dispatcher.services.now(), link.map(|link| Input::LinkDown { link }));
            }
            Err(failure) => {
                if integrity::find_corruption(&dispatcher).is_some() {
                    self.snapshots.cancel();
                    error!(
                        "Data files are missing or corrupt. {}",
                        integrity::write_rescue_snapshot(&dispatcher)
                    );
                }
                exit_fatally(&failure.reason)
            }
        }
        Ok(())
    }

    /// Repairs the data files before a role change. An epoch must not be recorded for transactions
    /// that are missing from disk, and an election cannot wait for the periodic check.
    fn repair_files(&mut self) {
        if self.ledger.is_staging() {
            return;
        }
        let Some(corruption) = integrity::find_corruption(&self.dispatcher) else { return };
        integrity::report(&self.dispatcher, &corruption);
        let log = Some(self.ledger.log());
        if let Err(error) = repair::run(&self.dispatcher, &self.snapshots, log) {
            warn!("Cannot repair the data files before joining the quorum: {error}");
        }
    }

    fn replace_tree(&self, mut tree: Tree) {
        self.dispatcher.prepare_tree(&mut tree);
        let old = std::mem::replace(&mut *self.dispatcher.tree_for_writing(), tree);
        // Freeing a large tree takes long, so it happens after the lock has been released.
        drop(old);
    }

    fn snapshot_if_due(&mut self, pace: &mut SnapshotSchedule) {
        let bytes = self.ledger.log().total_bytes().saturating_sub(pace.bytes_at_last);
        // A joining member's tree may hold transactions that were never committed.
        if !self.dispatcher.services.status.get().is_serving() {
            return;
        }
        let is_for_rollback = pace.rollback.is_due(|| self.dispatcher.tree().last_zxid())
            && !self.snapshots.is_running();
        let is_due = pace.txns > pace.txns_due || pace.bytes_due.is_some_and(|due| bytes > due);
        if !is_due && !is_for_rollback {
            return;
        }
        let config = &self.dispatcher.services.config;
        let is_due_by_size = pace.txns <= pace.txns_due;
        pace.skipped_txns += pace.txns;
        pace.draw(config.storage.snap_count, config.storage.snap_size_limit_bytes);
        pace.txns = 0;
        pace.bytes_at_last = self.ledger.log().total_bytes();
        if let Err(failure) = self.ledger.log().roll_if_possible() {
            exit_fatally(&failure.0);
        }
        if self.snapshots.begin(&self.dispatcher) == StartOutcome::Busy {
            warn!("Too busy to snap, skipping");
            if is_due_by_size || pace.skipped_txns > URGENT_TXNS {
                pace.skipped_txns = 0;
                self.snapshots.raise_urgency();
            }
            return;
        }
        if is_for_rollback {
            pace.rollback = RollbackSnapshot::NotNeeded;
        }
        pace.skipped_txns = 0;
    }
}

/// Preallocates log space by writing zeros, until the sender is dropped. Runs on its own thread.
pub fn preallocate(work: Receiver<ZeroAhead>) {
    // On a full disk each write asks for space again.
    let mut has_warned = false;
    for work in work {
        match work.run() {
            Ok(()) => has_warned = false,
            Err(error) if !std::mem::replace(&mut has_warned, true) => {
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
