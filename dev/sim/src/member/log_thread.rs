//! Runs the server's transaction writer in a simulated member, and tells the oracle what it does.

use super::{Event, Member};
use crate::mutants;
use crate::server_parts::{self, ExitReason, MAX_UNRECORDED_BYTES, Work, WriterState};
use crate::trace::trace;
use crate::wrong_tree::corrected_digest;
use oxkeeper_ledger::writer::{DurableBatch, Halt, QueueWriter, SnapshotStatus, Writer};
use oxkeeper_ledger::{Ledger, LedgerError, Received};
use oxkeeper_proto::{KeyRecord, Zxid};
use oxkeeper_replica::core::Input;
use oxkeeper_replica::wire::request::Now;
use oxkeeper_tree::Tree;
use oxkeeper_zab::{ConfigStep, DiskStep, PeerStep, Role};
use std::convert::Infallible;
use std::io;
use std::ops::Deref;

/// The batches of a DIFF that can wait for a server's log before it stops reading from its leader.
/// That takes 8 batches of large transactions, and about this many of the smallest.
const MAX_QUEUED_BATCHES: usize = 32;

impl Member {
    /// Gives the log thread a turn. It also works off the batches of a DIFF that a server would not
    /// have read yet. They would otherwise delay the ACK of NEWLEADER without bound.
    ///
    /// # Errors
    /// The reason why the process exits.
    pub(crate) fn run_log_thread(&mut self, now: Now) -> Result<(), ExitReason> {
        let is_barrier = |work: &&Work| matches!(work, Work::Step(DiskStep::Barrier(_)));
        let batches = self.writer.queue.iter().filter(is_barrier).count();

        // Each batch is a write and a barrier.
        for _ in 0..=2 * batches.saturating_sub(MAX_QUEUED_BATCHES) {
            LogThread { member: self, now, is_tree_released: false }.run()?;

            // The other threads must get to see the placeholder tree.
            if self.loading.is_some() {
                break;
            }
        }
        Ok(())
    }
}

/// A turn of the log thread, in which it executes one batch or one step.
struct LogThread<'a> {
    member: &'a mut Member,
    now: Now,
    is_tree_released: bool,
}

impl LogThread<'_> {
    fn run(mut self) -> Result<(), ExitReason> {
        if let Some((step, tree)) = self.member.loading.take() {
            self.replace_tree(step, tree);
            return Ok(());
        }
        let writer = &self.member.writer;
        if writer.is_idle() || mutants::is_log_idle(&writer.queue, self.member.is_serving) {
            return Ok(());
        }

        // Behind a refused step nothing is executed until the core resumes.
        let commits_epoch = matches!(writer.next_step(), Some(DiskStep::CommitEpoch(_)))
            && !writer.ledger.is_ignoring_appends();
        match self.execute_next() {
            Ok(()) => {}
            // The next turn tries again.
            Err(Halt::NoSpace | Halt::NoFile(_) | Halt::StepBlocked(_)) => return Ok(()),
            Err(Halt::LogFailed(reason)) => return Err(ExitReason::Log(reason)),
            // The server logs a refusal when it happens, so the reason for an exit omits it.
            Err(Halt::StepFailed(reason)) => {
                let refusal = self.member.refusal.take().unwrap_or_default();
                return Err(ExitReason::Log(format!("{reason} {refusal}")));
            }
        }
        if commits_epoch {
            self.member.events.push(Event::EpochDurable);
        }

        self.member.lock().durable_end().record(MAX_UNRECORDED_BYTES);
        if let Some(job) = self.member.writer.preallocation() {
            let _ = job.run();
        }
        Ok(())
    }
}

impl Writer for LogThread<'_> {
    type Pause = Infallible;

    fn state(&mut self) -> &mut WriterState {
        &mut self.member.writer
    }

    fn tree(&self) -> impl Deref<Target = Tree> {
        &self.member.tree
    }

    fn is_serving(&self) -> bool {
        self.member.is_serving
    }

    fn prepare_append(&mut self) -> bool {
        !self.member.repairs.holds_writes
    }

    fn sync(&mut self) -> Result<DurableBatch, LedgerError> {
        let batch = server_parts::sync(&mut self.member.writer)?;
        if !self.member.writer.ledger.is_staging() {
            self.member.events.push(Event::Synced(batch.through));
        }
        Ok(batch)
    }

    fn handle_synced(&mut self, inputs: impl Iterator<Item = Input>) {
        self.member.handle(self.now, inputs.collect());
    }

    fn snapshot_status(&self) -> SnapshotStatus {
        self.member.snapshots.status()
    }

    fn begin_snapshot(&mut self) -> bool {
        self.member.snapshots.begin(&mut self.member.tree, &self.member.store)
    }

    fn hurry_snapshot(&mut self) {}

    fn has_room_to_postpone(&self, _: u64) -> bool {
        true
    }
}

impl QueueWriter for LogThread<'_> {
    fn handle(&mut self, input: Input) {
        if let Input::TruncateRefused = input {
            self.member.events.push(Event::TruncateRefused);
        }
        self.member.handle(self.now, vec![input]);
    }

    fn store_config(&mut self, step: &ConfigStep) {
        let stored = match step {
            ConfigStep::Propose(config) => self.member.files.propose(config),
            ConfigStep::Activate(config) => self.member.files.activate(config),
        };
        if let Err(failure) = stored {
            trace!("   {:?} cannot keep a configuration: {failure}", self.member.peer().me());
        }
    }

    fn save_session_key(&mut self, record: &KeyRecord) -> bool {
        self.member.write_session_key(*record)
    }

    fn request_pause(&mut self, pause: Infallible) {
        match pause {}
    }

    fn complete_barrier(&mut self, number: u64) {
        let before = self.member.tree.last_zxid();
        self.handle(Input::Done { step: number });

        let member = &mut *self.member;
        let is_diff = member.tree.last_zxid() > before && member.peer().role() != Role::Leading;
        member.diff_batches += usize::from(is_diff);
    }

    fn repair_files(&mut self) {
        self.member.repair_files();
    }

    /// A simulated disk has no permissions, and its directories stay.
    fn check_directories(&mut self, _: bool) -> io::Result<()> {
        Ok(())
    }

    fn take_received_snapshot(&mut self) -> Option<Received> {
        self.member.received.take()
    }

    fn disputed_zxid(&self) -> Option<Zxid> {
        self.member.peer().disputed_zxid()
    }

    fn cancel_snapshot(&mut self) {
        self.member.snapshots.cancel(&mut self.member.tree);
    }

    fn ledger_and_release(&mut self) -> (&mut Ledger, impl FnMut()) {
        (&mut self.member.writer.ledger, || self.is_tree_released = true)
    }

    fn replace_tree(&mut self, step: DiskStep, tree: Box<Tree>) {
        let member = &mut *self.member;
        if mutants::keeps_tree(step) {
            return;
        }
        // The load takes until the next turn.
        if self.is_tree_released {
            member.tree = member.tree.placeholder();
            member.loading = Some((step, tree));
            member.released_trees += 1;
            member.assert_placeholder_is_unused();
            return;
        }

        member.tree = *tree;
        member.membership.write_config_znode(&member.members, &mut member.tree, self.now.wall_ms);

        let zxid = member.tree.last_zxid();
        let digest = corrected_digest(&member.tree);
        member.events.push(match step {
            DiskStep::InstallSnapshot(zxid) => Event::Installed(zxid, digest),
            _ => Event::Rebuilt(zxid, digest),
        });
    }

    fn adopt_history(&mut self, through: Zxid, _: Vec<String>, _: Option<Zxid>) {
        self.member.tree.expect_digest_at(through, None);
    }

    fn drop_leader(&mut self, reason: String) {
        trace!("   {:?} refuses the snapshot: {reason}", self.member.peer().me());
        self.member.refusal = Some(reason);
        if let Some(link) = self.member.leader_link.take() {
            self.member.peer_steps.push(PeerStep::Close { link });
            self.handle(Input::LinkDown { link });
        }
    }
}
