//! Throttles background I/O (snapshots and purging) while clients are writing, so that it does not
//! delay the fsyncs of the transaction log.
//!
//! Snapshots run at full speed when the server has no quorum, or has applied no transaction for a
//! second.
//!
//! | | throttled | full speed |
//! |---|---|---|
//! | chunk size | 256 KiB to 2 MiB, by measured latency | 8 MiB |
//! | chunks in flight | 1 | 2 |
//! | fsync | every 8 MiB, and at the end | every 128 MiB, and at the end |
//! | pauses while writing and verifying | proportional to the work | none |

use crate::dispatch::dispatcher::Dispatcher;
use oxkeeper_proto::Zxid;
use oxkeeper_store::Pace;
use std::time::{Duration, Instant};

/// Bulk I/O runs at full speed when no transaction was applied for this long.
const QUIET_PERIOD: Duration = Duration::from_secs(1);
/// The limit on one sleep between two pieces of work.
const MAX_PAUSE: Duration = Duration::from_millis(50);

/// Throttles one background job, such as a snapshot or a purge.
pub(super) struct Pacer<'a> {
    dispatcher: &'a Dispatcher,
    /// The tree's last zxid at the previous check. A change shows that clients are writing.
    last_zxid: Zxid,
    /// Until this time, clients are assumed to be writing.
    busy_until: Instant,
    /// The end of the last pause.
    resumed: Instant,
}

impl<'a> Pacer<'a> {
    pub(super) fn new(dispatcher: &'a Dispatcher) -> Self {
        let tree = dispatcher.tree();
        let now = Instant::now();
        // No write has been observed yet, so assume that any session may be writing.
        let busy_until = if tree.session_count() > 0 { now + QUIET_PERIOD } else { now };
        Self { dispatcher, last_zxid: tree.last_zxid(), busy_until, resumed: now }
    }

    /// Returns the pace for the next piece of work.
    pub(super) fn pace(&mut self) -> Pace {
        let zxid = self.dispatcher.tree().last_zxid();
        let now = Instant::now();
        if zxid != self.last_zxid {
            self.last_zxid = zxid;
            self.busy_until = now + QUIET_PERIOD;
        }

        if now < self.busy_until && self.dispatcher.services.status.get().is_serving() {
            Pace::Background
        } else {
            Pace::FullSpeed
        }
    }

    /// If clients are writing, sleeps for `percent` percent of the time that the job has worked
    /// since its last pause. Returns the pace for the next piece of work.
    pub(super) fn pause(&mut self, percent: u32) -> Pace {
        let pace = self.pace();
        if pace == Pace::Background {
            std::thread::sleep((self.resumed.elapsed() * percent / 100).min(MAX_PAUSE));
        }
        self.resumed = Instant::now();
        pace
    }
}
