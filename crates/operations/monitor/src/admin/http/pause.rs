//! Drains all HTTP ports before a reload replaces the binary. During the pause, new connections
//! wait in the listen backlog, and open ones are closed after their next response.

use oxkeeper_base::unpoisoned;
use std::sync::{Condvar, Mutex, MutexGuard};

/// The state that all HTTP ports of the process share.
struct Traffic {
    is_paused: bool,
    /// Requests in progress.
    requests: usize,
}

static TRAFFIC: Mutex<Traffic> = Mutex::new(Traffic { is_paused: false, requests: 0 });
static RESUMED: Condvar = Condvar::new();

fn traffic() -> MutexGuard<'static, Traffic> {
    unpoisoned(TRAFFIC.lock())
}

/// Keeps all HTTP ports from accepting connections until it is dropped. Only one `Pause` may exist
/// at a time.
pub struct Pause(());

impl Pause {
    /// Stops accepting connections.
    pub fn begin() -> Self {
        traffic().is_paused = true;
        Self(())
    }

    /// Returns whether all requests have been answered.
    pub fn is_drained(&self) -> bool {
        traffic().requests == 0
    }
}

impl Drop for Pause {
    fn drop(&mut self) {
        traffic().is_paused = false;
        RESUMED.notify_all();
    }
}

pub(super) fn is_active() -> bool {
    traffic().is_paused
}

/// Counts a request as in progress until the guard is dropped.
pub(super) struct RequestGuard(());

impl RequestGuard {
    pub(super) fn begin() -> Self {
        traffic().requests += 1;
        Self(())
    }

    /// Blocks while a pause is active, and then counts a request.
    pub(super) fn after_pause() -> Self {
        let resumed = RESUMED.wait_while(traffic(), |traffic| traffic.is_paused);
        unpoisoned(resumed).requests += 1;
        Self(())
    }
}

impl Drop for RequestGuard {
    fn drop(&mut self) {
        traffic().requests -= 1;
    }
}
