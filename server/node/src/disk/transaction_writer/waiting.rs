//! Makes the transaction writer wait while it cannot write: the disk is full, the directory is not
//! writable, or the log is lost. It acknowledges nothing meanwhile, and resumes by itself.

use super::{TransactionWriter, exit_fatally};
use crate::disk::integrity;
use log::{error, info, warn};
use oxkeeper_ledger::writer::{Halt, QueueWriter};
use oxkeeper_replica::core::Input;
use oxkeeper_store::disk::is_no_space;
use std::io;
use std::time::{Duration, Instant};

const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// The retry interval while a file repair forbids appends (it *holds* the log gate). A repair is
/// usually brief.
const HELD_INTERVAL: Duration = Duration::from_millis(10);
/// How often a waiting writer tries to repair the files while the server has no quorum.
const REPAIR_INTERVAL: Duration = Duration::from_secs(5);
/// How long a standalone server waits for a repair before it refuses writes.
const REPAIR_GRACE_PERIOD: Duration = Duration::from_secs(1);
/// Free space required before writes resume. With less, the disk would soon be full again.
const MIN_FREE_BYTES: u64 = 1 << 20;

/// The server is stopping, and the work that was waiting for the disk has been dropped. Nothing
/// that was queued after it may run. A later transaction would leave a gap in the log, and a stored
/// epoch would claim that the server has transactions which it never wrote.
pub(super) struct Stopped;

impl TransactionWriter {
    /// Waits until the writer can continue. Exits if it never can.
    #[cold]
    pub(super) fn recover(&mut self, halt: Halt) -> Result<(), Stopped> {
        let effect = match self.dispatcher.links {
            Some(_) => "this server acknowledges no proposals",
            None => "writes are refused",
        };
        match halt {
            Halt::NoSpace => {
                warn!("No space left for the transaction log: {effect} until disk space is freed");
                self.wait_for_log(true)
            }
            Halt::NoFile(reason) => {
                warn!("The transaction log is not writable ({reason}): {effect} until it is");
                self.dispatcher.request_file_check();
                self.wait_for_log(false)
            }
            Halt::StepBlocked(error) => self.repeat_step(&error),
            Halt::StepFailed(reason) => self.exit_after_step(&reason),
            Halt::LogFailed(reason) => exit_fatally(&reason),
        }
    }

    /// Repeats a blocked step of a role change until it succeeds.
    fn repeat_step(&mut self, error: &io::Error) -> Result<(), Stopped> {
        warn!(
            "Cannot write to the data directory: {error}. This server cannot join the ensemble \
             until that is fixed"
        );
        self.report_disk_full(is_no_space(error));

        self.wait_until(|writer| match writer.execute_next() {
            Err(Halt::StepFailed(reason)) => writer.exit_after_step(&reason),
            outcome => outcome.is_ok(),
        })?;
        info!("The data directory is writable again");
        Ok(())
    }

    /// Exits. If the files are corrupt, the tree in memory may be the only good copy, so it is saved
    /// first.
    fn exit_after_step(&self, reason: &str) -> ! {
        if integrity::find_corruption(&self.dispatcher).is_some() {
            self.snapshots.cancel();
            error!(
                "Data files are missing or corrupt. {}",
                integrity::write_rescue_snapshot(&self.dispatcher)
            );
        }
        exit_fatally(reason)
    }

    /// Rolls the log if a repair or the preparation of a rollback has asked for it.
    pub(super) fn roll_if_requested(&mut self) {
        let gate = &self.dispatcher.services.log_gate;
        if gate.must_roll() {
            if let Err(failure) = self.state.ledger.log().roll() {
                exit_fatally(&failure.0);
            }
            gate.mark_rolled();
        }
    }

    /// Waits until the log is writable.
    fn wait_for_log(&mut self, is_full: bool) -> Result<(), Stopped> {
        let dispatcher = self.dispatcher.clone();
        // An ensemble member must keep the batch and wait, because other servers may already have
        // these proposals. A standalone server withdraws the batch, refuses writes, and continues
        // to serve reads.
        let is_member = dispatcher.links.is_some();
        self.report_disk_full(is_full);

        // After a full disk, wait for a minimum of free space. A member also needs room for the
        // batch, which it keeps.
        let kept = self.state.batch.iter().filter(|_| is_member);
        let pending = kept.map(|entry| entry.payload.len() as u64);
        let bytes = if is_full { MIN_FREE_BYTES + pending.sum::<u64>() } else { 0 };
        let is_writable = |writer: &mut Self| {
            !dispatcher.services.log_gate.is_held() && writer.state.ledger.log().has_room(bytes)
        };

        // The log may only be waiting for a brief repair. So a standalone server waits a moment
        // before it refuses the batch.
        if !is_member && !is_full {
            let started = Instant::now();
            self.wait_until(|writer| {
                is_writable(writer) || started.elapsed() > REPAIR_GRACE_PERIOD
            })?;
        }
        let is_refused = !is_member && (is_full || !is_writable(self));
        if is_refused {
            dispatcher.reject_unlogged_from(self.state.batch[0].zxid);
            self.state.batch.clear();
        }
        if is_member || is_refused {
            self.wait_until(|writer| {
                let resumes = is_writable(writer);
                // Tell the core here, before `wait_until` clears the health status. Otherwise a
                // client that waits for the server to be healthy could still have its write
                // refused.
                if resumes && is_refused {
                    dispatcher.handle(dispatcher.services.now(), [Input::DiskSpaceAvailable]);
                }
                resumes
            })?;
        }

        match is_full {
            true => info!("Disk space for the transaction log is available again"),
            false => info!("The transaction log is writable again"),
        }
        Ok(())
    }

    fn wait_until(&mut self, mut is_done: impl FnMut(&mut Self) -> bool) -> Result<(), Stopped> {
        let services = self.dispatcher.services.clone();
        let gate = &services.log_gate;
        let mut repaired_at = Instant::now();
        gate.set_waiting(true);

        while !services.is_stopping() {
            std::thread::sleep(if gate.is_held() { HELD_INTERVAL } else { RETRY_INTERVAL });
            self.roll_if_requested();

            // A deleted log occupies disk space until a repair closes it. Without a quorum, a
            // repair by the periodic check would have to pause this thread, which cannot pause
            // while it waits here. So this thread runs the repair itself.
            if repaired_at.elapsed() > REPAIR_INTERVAL && !services.status.get().is_serving() {
                self.repair_files();
                repaired_at = Instant::now();
            }

            if is_done(self) {
                gate.set_waiting(false);
                self.report_disk_full(false);
                return Ok(());
            }
        }
        Err(Stopped)
    }

    fn report_disk_full(&self, is_full: bool) {
        let services = &self.dispatcher.services;
        services.health.set_disk_full(is_full, services.now().mono_ms);
    }
}
