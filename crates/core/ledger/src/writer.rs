//! The logic of the transaction writer, like ZooKeeper's `SyncRequestProcessor`.
//!
//! [`Writer`] appends a batch of transactions, fsyncs once (group commit), reports the batch as
//! durable, and triggers snapshots. [`QueueWriter`] adds the queue, which keeps the disk steps of a
//! role change in order with the appends.
//!
//! The server and the simulator implement the required methods, and share the provided ones. None
//! of those waits: they return a [`Halt`], and the caller decides when to try again.

mod queue;
mod snapshot_schedule;
mod work;

pub use queue::QueueWriter;
pub use snapshot_schedule::{
    MAX_POSTPONED_LOG_BYTES, ReplayStats, ScheduleOptions, SnapshotStatus, estimate_snapshot_bytes,
};
pub use work::{LogEntry, Work};

use crate::{Ledger, LedgerError};
use oxkeeper_proto::Zxid;
use oxkeeper_replica::core::Input;
use oxkeeper_store::AppendError;
use oxkeeper_store::txn_log::ZeroAhead;
use oxkeeper_tree::Tree;
use snapshot_schedule::SnapshotSchedule;
use std::collections::VecDeque;
use std::io;
use std::ops::Deref;

/// A standalone server reports its applied zxid to the core only once per this many transactions.
/// The core tracks the changes of a transaction until that report, and tracking them a little
/// longer is cheaper than a report for each batch.
const APPLIED_REPORT_INTERVAL_TXNS: i64 = 16;

/// Why the writer cannot continue.
#[derive(Debug)]
pub enum Halt {
    /// The disk is full. The batch is kept, and nothing of it is in the log.
    NoSpace,
    /// The log file is lost or cannot be created, for this reason. The batch is kept.
    NoFile(String),
    /// A step cannot write to the data directory. It stays at the front of the queue.
    StepBlocked(io::Error),
    /// A step has failed, and the state of the files is unknown. The process must exit.
    StepFailed(String),
    /// Writing the log has failed. The process must exit (`fsync-is-never-retried`).
    LogFailed(String),
}

impl From<AppendError> for Halt {
    fn from(error: AppendError) -> Self {
        match error {
            AppendError::NoSpace => Self::NoSpace,
            AppendError::NoFile(reason) => Self::NoFile(reason),
            AppendError::Fatal(reason) => Self::LogFailed(reason),
        }
    }
}

/// The state of a transaction writer.
pub struct WriterState<Pause> {
    pub ledger: Ledger,
    /// The transactions of the next write. They come before the queue.
    pub batch: Vec<LogEntry>,
    pub queue: VecDeque<Work<Pause>>,
    schedule: SnapshotSchedule,
    is_member: bool,
    /// The step at the front of the queue has been tried before.
    is_step_blocked: bool,
}

impl<Pause> WriterState<Pause> {
    /// Returns the state of a writer that continues the history from which `tree` was recovered.
    pub fn new(
        mut ledger: Ledger,
        is_member: bool,
        options: ScheduleOptions,
        replayed: ReplayStats,
        tree: &Tree,
    ) -> Self {
        let schedule = SnapshotSchedule::new(options, replayed, ledger.log().total_bytes(), tree);
        let queue = VecDeque::new();
        Self { ledger, batch: Vec::new(), queue, schedule, is_member, is_step_blocked: false }
    }

    /// Returns whether all work is done.
    pub fn is_idle(&self) -> bool {
        self.batch.is_empty() && self.queue.is_empty()
    }

    /// Counts a logged transaction towards the next snapshot.
    pub fn count_logged(&mut self, entry: &LogEntry) {
        self.schedule.record(entry);
    }

    /// Returns the job that preallocates log space, if one is due.
    pub fn preallocation(&mut self) -> Option<ZeroAhead> {
        self.ledger.log().preallocate_for(self.schedule.txns_left())
    }
}

/// A batch that has become durable.
#[derive(Clone, Copy)]
pub struct DurableBatch {
    pub through: Zxid,
    pub fsync_ms: u64,
}

/// Writes batches of transactions, and starts the snapshots that are due.
pub trait Writer: Sized {
    /// A request to pause the writer.
    type Pause;

    fn state(&mut self) -> &mut WriterState<Self::Pause>;

    /// Returns the running tree.
    fn tree(&self) -> impl Deref<Target = Tree>;

    /// Returns whether the server serves clients, with a quorum if it needs one.
    fn is_serving(&self) -> bool;

    /// Called before each append. Returns false while a file repair forbids appends.
    fn prepare_append(&mut self) -> bool;

    /// Calls [`Ledger::sync`], and times it.
    ///
    /// # Errors
    /// When the batch may not be durable.
    fn sync(&mut self) -> Result<DurableBatch, LedgerError>;

    /// Gives inputs to the core, at the time when the last fsync ended.
    fn handle_synced(&mut self, inputs: impl Iterator<Item = Input>);

    fn snapshot_status(&self) -> SnapshotStatus;

    /// Starts a snapshot in the background. Returns false if one is running.
    fn begin_snapshot(&mut self) -> bool;

    /// Reduces the throttling of the running snapshot.
    fn hurry_snapshot(&mut self);

    /// Returns whether the disk has room for the longer logs if snapshots of this size are
    /// postponed.
    fn has_room_to_postpone(&self, snapshot_bytes: u64) -> bool;

    /// Appends the batch, fsyncs once, and reports the batch as durable.
    ///
    /// # Errors
    /// When the log cannot be written.
    fn write_batch(&mut self) -> Result<(), Halt> {
        let state = self.state();
        if state.batch.is_empty() || state.ledger.is_ignoring_appends() {
            state.batch.clear();
            return Ok(());
        }

        if !self.prepare_append() {
            return Err(Halt::NoFile("data files are missing or were replaced".into()));
        }
        let state = self.state();
        state.ledger.append(&state.batch)?;
        let DurableBatch { through, fsync_ms } =
            self.sync().map_err(|error| Halt::LogFailed(error.reason))?;

        // An ensemble member reports its applied zxid with every batch, because other threads also
        // apply transactions, whenever a quorum has acknowledged them. A standalone server reports
        // it only if this batch contains a zxid that is a multiple of the interval.
        let state = self.state();
        let is_member = state.is_member;
        let count = state.batch.len() as i64;
        let reports_applied =
            is_member || through.0.rem_euclid(APPLIED_REPORT_INTERVAL_TXNS) < count;
        let applied = reports_applied.then(|| Input::Applied { through: self.tree().last_zxid() });
        let fsync_timed = is_member.then_some(Input::FsyncTimed { duration_ms: fsync_ms });
        let inputs = [applied, fsync_timed, Some(Input::LogSynced { through })];
        self.handle_synced(inputs.into_iter().flatten());

        let state = self.state();
        for entry in state.batch.drain(..) {
            state.schedule.record(&entry);
        }
        snapshot_schedule::snapshot_if_due(self)
    }
}
