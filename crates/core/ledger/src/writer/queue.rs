//! Executes the writer's queue in order: appends in batches, and between them the disk steps of a
//! role change, such as storing an epoch, truncating the log or installing the leader's snapshot.

use super::{Halt, Work, Writer, WriterState, estimate_snapshot_bytes};
use crate::{Ledger, Received, StepOutcome};
use oxkeeper_proto::{KeyRecord, Zxid};
use oxkeeper_replica::core::Input;
use oxkeeper_tree::Tree;
use oxkeeper_zab::{ConfigStep, DiskStep};
use std::io;

impl<Pause> WriterState<Pause> {
    /// Returns the step that is executed next, unless other work comes first.
    pub fn next_step(&self) -> Option<DiskStep> {
        match self.queue.front() {
            Some(Work::Step(step)) if self.batch.is_empty() => Some(*step),
            _ => None,
        }
    }
}

/// Executes all kinds of [`Work`].
pub trait QueueWriter: Writer {
    /// Gives an input to the core.
    fn handle(&mut self, input: Input);

    /// Persists a dynamic configuration. As in ZooKeeper, a failure is not fatal: the other servers
    /// still have it.
    fn store_config(&mut self, step: &ConfigStep);

    /// Persists the session key. Returns whether that has succeeded.
    fn save_session_key(&mut self, record: &KeyRecord) -> bool;

    /// Notes that the writer must pause once it is idle.
    fn request_pause(&mut self, pause: Self::Pause);

    /// Tells the core that all work before the barrier with this number is done.
    fn complete_barrier(&mut self, number: u64);

    /// Checks the data files, and repairs them if necessary.
    fn repair_files(&mut self);

    /// Checks that the data directories exist and, if asked, that their files may be changed.
    ///
    /// # Errors
    /// What an operator must correct.
    fn check_directories(&mut self, checks_permissions: bool) -> io::Result<()>;

    /// Takes the leader's snapshot, if it has arrived.
    fn take_received_snapshot(&mut self) -> Option<Received>;

    /// Returns the zxid of the digest mismatch that this server's history has.
    fn disputed_zxid(&self) -> Option<Zxid>;

    /// Cancels the running snapshot, and waits until it has stopped.
    fn cancel_snapshot(&mut self);

    /// Returns the ledger, and the function that frees the running tree for [`Ledger::step`].
    fn ledger_and_release(&mut self) -> (&mut Ledger, impl FnMut());

    /// Replaces the running tree by the one that this step has loaded.
    fn replace_tree(&mut self, step: DiskStep, tree: Box<Tree>);

    /// Handles [`StepOutcome::Adopted`].
    fn adopt_history(&mut self, through: Zxid, set_aside: Vec<String>, mismatch: Option<Zxid>);

    /// Closes the link to the leader, whose snapshot cannot be used for this reason.
    fn drop_leader(&mut self, reason: String);

    /// Executes the next step, or else all work before a step as one batch.
    ///
    /// # Errors
    /// When the work cannot be done. Unless that is fatal, the next call tries it again.
    fn execute_next(&mut self) -> Result<(), Halt> {
        if let Some(step) = self.state().next_step() {
            return execute_step(self, step);
        }

        while let Some(work) = self.state().queue.pop_front() {
            match work {
                Work::Append(entry) => self.state().batch.push(entry),
                Work::Config(step) => self.store_config(&step),
                Work::SessionKey(record) => {
                    if self.save_session_key(&record) {
                        self.handle(Input::SessionKeySaved(record));
                    }
                }
                Work::Confirmation => self.state().ledger.confirm_copy(),
                Work::Pause(pause) => self.request_pause(pause),
                Work::Step(_) => {
                    self.state().queue.push_front(work);
                    break;
                }
            }
        }
        self.write_batch()
    }
}

/// Executes the step at the front of the queue. All earlier transactions are durable.
#[cold]
fn execute_step(writer: &mut impl QueueWriter, step: DiskStep) -> Result<(), Halt> {
    let state = writer.state();
    state.queue.pop_front();
    let is_repeated = std::mem::take(&mut state.is_step_blocked);

    if let DiskStep::Barrier(number) = step {
        writer.complete_barrier(number);
    } else {
        // An epoch must not be recorded for transactions that are missing from disk, and an
        // election cannot wait for the periodic check.
        if !is_repeated {
            writer.repair_files();
        }

        let outcome = change_files(writer, step);
        if let Err(Halt::StepBlocked(_)) = outcome {
            let state = writer.state();
            state.queue.push_front(Work::Step(step));
            state.is_step_blocked = true;
            // The other servers must not wait for a leader that cannot save its epoch.
            if !is_repeated {
                writer.handle(Input::DiskBlocked);
            }
        }
        outcome?;
    }

    // The step may have installed the leader's snapshot.
    let snapshot_bytes = estimate_snapshot_bytes(&writer.tree());
    writer.state().schedule.record_tree_size(snapshot_bytes);
    Ok(())
}

/// Lets the ledger execute a step, and passes the outcome on to the tree and the core.
fn change_files(writer: &mut impl QueueWriter, step: DiskStep) -> Result<(), Halt> {
    let replaces_tree = matches!(
        step,
        DiskStep::Truncate(_) | DiskStep::InstallSnapshot(_) | DiskStep::AbandonSnapshot
    );
    // A failure inside the step would exit the process and lose the in-memory data, which an
    // operator can still save. So check first, while it is still possible to wait for a fix. A step
    // that replaces the tree, or changes a staged history, touches several files. It cannot be
    // repeated once it has begun, so it needs the permissions too.
    let changes_several_files = replaces_tree || writer.state().ledger.is_staging();
    writer.check_directories(changes_several_files).map_err(Halt::StepBlocked)?;

    let mut received = None;
    if let DiskStep::InstallSnapshot(_) = step {
        received = writer.take_received_snapshot();
        let mismatch = writer.disputed_zxid();
        writer.state().ledger.note_mismatch(mismatch);
    }
    if replaces_tree {
        // A snapshot may be reading the old tree.
        writer.cancel_snapshot();
    }

    let applied = writer.tree().last_zxid();
    let outcome = {
        let (ledger, mut release) = writer.ledger_and_release();
        ledger.step(step, received, applied, &mut release)
    };
    match outcome.map_err(|error| Halt::StepFailed(error.reason))? {
        StepOutcome::Unchanged => {}
        StepOutcome::Blocked(error) => return Err(Halt::StepBlocked(error)),
        StepOutcome::Replaced(tree) => writer.replace_tree(step, tree),
        StepOutcome::Adopted { through, set_aside, mismatch, is_copy } => {
            writer.adopt_history(through, set_aside, mismatch);
            writer.handle(Input::HistoryAdopted { is_copy });
        }
        StepOutcome::TruncateRefused => writer.handle(Input::TruncateRefused),
        StepOutcome::SnapshotRefused { reason, reloaded } => {
            if let Some(tree) = reloaded {
                writer.replace_tree(DiskStep::AbandonSnapshot, tree);
            }
            writer.drop_leader(reason);
        }
    }
    Ok(())
}
