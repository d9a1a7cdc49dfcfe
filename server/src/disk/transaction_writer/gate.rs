//! Stops appends to a transaction log that was deleted or replaced while the server ran. The writer
//! rolls to a new file, or waits until it can create one, so that it does not keep acknowledging
//! writes that a restart would lose.

use super::{TransactionWriter, die};
use crate::system::locks::unpoisoned;
use log::{info, warn};
use oxkeeper_proto::Zxid;
use oxkeeper_replica::core::Input;
use std::time::{Duration, Instant};

const INTERVAL: Duration = Duration::from_millis(10);
/// How long a standalone server waits for a repair before it refuses writes.
const GRACE: Duration = Duration::from_secs(1);

impl TransactionWriter {
    /// Returns whether the batch that begins with `first` may be appended. If not, it is refused,
    /// or the server is stopping.
    #[inline]
    pub(super) fn pass_gate(&mut self, first: Zxid) -> bool {
        let may_append = !self.is_blocked() || self.wait_at_gate(first);
        self.roll_if_requested();
        may_append
    }

    /// Rolls the log if a repair has asked for it, and returns whether it did.
    pub(super) fn roll_if_requested(&mut self) -> bool {
        let gate = &self.dispatcher.services.log_gate;
        if !gate.must_roll() {
            return false;
        }
        if let Err(failure) = self.ledger.log().roll() {
            die(&failure.0);
        }
        gate.note_rolled();
        true
    }

    #[inline]
    fn is_blocked(&mut self) -> bool {
        let services = &self.dispatcher.services;
        // Failing to create the next log would exit the process, which may hold the only copy of
        // the data.
        services.log_gate.is_held()
            || (self.ledger.log().current_bytes() == 0 && !services.config.log_dir().exists())
    }

    #[cold]
    fn wait_at_gate(&mut self, first: Zxid) -> bool {
        let dispatcher = self.dispatcher.clone();
        warn!(
            "The transaction log is missing or was replaced: no writes are acknowledged until a \
             new log file can be created"
        );
        if let Some(check_files) = &*unpoisoned(dispatcher.milestones.lock()) {
            let _ = check_files.send(());
        }
        let (begun, mut is_refused) = (Instant::now(), false);
        while self.is_blocked() {
            if dispatcher.services.is_stopping() {
                return false;
            }
            // A member cannot take back what was proposed.
            if !is_refused && dispatcher.links.is_none() && begun.elapsed() > GRACE {
                dispatcher.refuse_log(first);
                is_refused = true;
            }
            std::thread::sleep(INTERVAL);
        }
        info!("The transaction log is writable again");
        dispatcher
            .handle(dispatcher.services.now(), is_refused.then_some(Input::DiskSpaceAvailable));
        !is_refused
    }
}
