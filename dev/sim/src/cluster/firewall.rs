//! A firewall that forgets idle election connections, and drops their packets without a reset.

use std::collections::BTreeMap;

/// Shorter than the quiet phase waits before an experiment.
const IDLE_TIMEOUT_MS: u64 = 30_000;
/// A sender notices the loss and has a new connection after this time.
const RECONNECT_MS: u64 = 1500;

#[derive(Default)]
pub(super) struct IdleFirewall {
    /// When it was installed; `None` in a network without one.
    since_ms: Option<u64>,
    /// When the last message passed between two hosts, or when they will have reconnected.
    passed_ms: BTreeMap<(usize, usize), u64>,
}

impl IdleFirewall {
    pub(super) fn install(&mut self, now_ms: u64) {
        self.since_ms = Some(now_ms);
    }

    /// Returns when a message between two hosts passes.
    pub(super) fn pass(&mut self, now_ms: u64, from: usize, to: usize) -> u64 {
        let Some(since_ms) = self.since_ms else { return now_ms };
        let passed_ms = self.passed_ms.entry((from.min(to), from.max(to))).or_insert(since_ms);
        let is_forgotten = now_ms >= *passed_ms + IDLE_TIMEOUT_MS;
        *passed_ms = if is_forgotten { now_ms + RECONNECT_MS } else { now_ms.max(*passed_ms) };
        *passed_ms
    }
}
