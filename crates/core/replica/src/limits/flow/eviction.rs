//! Chooses the slow clients to disconnect when unsent replies and watch events exceed the memory
//! budget (`oxkeeper.maxUnsentBytes`).
//!
//! Only a connection that retains a notable part of the memory is a candidate. Over the budget it
//! is closed when it has read nothing for two thirds of its session timeout, after which its client
//! would disconnect anyway. At twice the budget it is closed as soon as it lags: it has read
//! nothing for a third of its timeout, or its events pile up. At three times the budget (the
//! *ceiling*) even a steady reader is closed.
//!
//! The backlog of a steady reader of *replies* ends by itself. Unless the budget is explicit, such
//! a client is closed only above a higher ceiling, which follows the free memory.
//!
//! The heaviest connections go first, but a front sees only its own. So each front starts with a
//! high threshold, and lowers it for as long as the pressure stays urgent.
//!
//! A connection's *share* is the memory that its output retains, with each shared buffer divided
//! among its holders. Its *rank* is that share, reduced if the client keeps up. The threshold
//! applies to the rank. A *review* is the periodic check in `review.rs`.

use super::output::Retained;
use crate::limits::{Budget, Pressure};
use std::sync::atomic::Ordering::Relaxed;

/// A connection whose output retains at most this much memory is never evicted. That leaves room
/// for one TLS record, for example.
const EXEMPT_BYTES: usize = 32 << 10;
/// While usage is above twice the budget, the rank from which connections are closed is halved once
/// per this interval.
pub(super) const URGENT_INTERVAL_MS: u64 = 10;
/// A client keeps up if it has read within this time, and its backlog has not grown.
const READING_MS: u64 = 1500;
/// The share of a client that keeps up is divided by this, so that it is closed later.
const READING_DISCOUNT: usize = 16;
/// A connection with this much unsent output is not read, so only watch events can make its backlog
/// grow further.
const BACKLOG_BYTES: usize = 1 << 20;
/// If the socket has not refused any output, the server itself causes the backlog. Such a
/// connection is not closed for this long.
const SERVER_BACKLOG_MS: u64 = 2000;

/// Why flow control closes a connection. Its session continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Eviction {
    /// The budget is exceeded, and the client does not read.
    Stalled,
    /// Twice the budget is exceeded, and the client does not keep up.
    Lagging,
    /// The ceiling is exceeded, and the connection is among the heaviest.
    Ceiling,
    /// The ceiling for steady readers is exceeded, and the connection is among the heaviest.
    ReaderCeiling,
    /// The ceiling for steady readers is far exceeded, and a very long reply cannot wait any
    /// longer.
    NoMemory,
    /// The client's pings are stuck behind rate-limited requests, so the server cannot tell whether
    /// it is alive.
    Unverifiable,
}

impl Eviction {
    /// Returns whether memory usage is still high enough to close a connection for this reason.
    pub(super) fn is_justified(self, budget: &Budget) -> bool {
        let pressure = budget.pressure();
        match self {
            Self::Stalled => pressure >= Pressure::Over,
            Self::Lagging => pressure >= Pressure::FarOver,
            Self::Ceiling => pressure == Pressure::Ceiling,
            Self::ReaderCeiling => {
                pressure == Pressure::Ceiling && budget.used_bytes() > budget.reader_ceiling_bytes()
            }
            Self::NoMemory => budget.is_exhausted(),
            Self::Unverifiable => true,
        }
    }
}

/// Returns how long a client may read nothing before it counts as stalled. After two thirds of its
/// session timeout without a byte from the server, a client disconnects anyway.
fn grace_ms(timeout_ms: u64) -> u64 {
    timeout_ms * 2 / 3
}

/// The progress of a connection whose output waits.
pub(super) struct Stall {
    /// When the output began to wait.
    since_ms: u64,
    /// When the socket last accepted bytes.
    accepted_ms: u64,
    /// When the server last tried to send.
    attempted_ms: u64,
    /// When the backlog last grew although it was already at least `BACKLOG_BYTES`.
    grown_ms: Option<u64>,
    /// Whether the socket refused output at the last attempt.
    is_blocked: bool,
    /// Whether the socket has refused output at any time during this stall.
    was_blocked: bool,
    pending_bytes: usize,
}

impl Stall {
    pub(super) fn new(now_ms: u64) -> Self {
        Self {
            since_ms: now_ms,
            accepted_ms: now_ms,
            attempted_ms: now_ms,
            grown_ms: None,
            is_blocked: false,
            was_blocked: false,
            pending_bytes: 0,
        }
    }

    pub(super) fn update(&mut self, now_ms: u64, pending_bytes: usize, is_blocked: bool) {
        // True if the previous backlog was at least `BACKLOG_BYTES` and the new one is larger.
        if (BACKLOG_BYTES..pending_bytes).contains(&self.pending_bytes) {
            self.grown_ms = Some(now_ms);
        }
        self.pending_bytes = pending_bytes;
        self.is_blocked = is_blocked;
        self.was_blocked |= is_blocked;
    }

    pub(super) fn pending_bytes(&self) -> usize {
        self.pending_bytes
    }

    pub(super) fn is_blocked(&self) -> bool {
        self.is_blocked
    }

    /// Returns whether the socket has been full at some time.
    pub(super) fn was_blocked(&self) -> bool {
        self.was_blocked
    }

    /// Restarts the stall timers. The time in which the server withheld the output must not count
    /// against the client.
    pub(super) fn restart(&mut self, now_ms: u64) {
        self.since_ms = now_ms;
        self.accepted_ms = now_ms;
        self.attempted_ms = now_ms;
    }

    pub(super) fn record_attempt(&mut self, now_ms: u64, has_accepted: bool) {
        self.attempted_ms = now_ms;
        if has_accepted {
            self.accepted_ms = now_ms;
        }
    }

    /// Returns whether the client has provably read: the socket still accepted bytes `READING_MS`
    /// after the stall began, when the kernel's buffers had long been full.
    fn has_read(&self) -> bool {
        self.accepted_ms >= self.since_ms + READING_MS
    }

    /// Returns whether the socket is full and no send was attempted after `before_ms`.
    ///
    /// A writable event comes only when much of the socket's buffer is free, which can take a slow
    /// client longer than its session timeout. Only an attempt to send reveals smaller progress.
    pub(super) fn needs_retry(&self, before_ms: u64) -> bool {
        self.is_blocked && self.attempted_ms <= before_ms
    }
}

/// The thresholds by which one review chooses the connections to close while the budget is
/// exceeded.
pub(super) struct EvictionPolicy<'a> {
    now_ms: u64,
    exempt_bytes: usize,
    /// A connection with a smaller share is not closed. This is half the mean share of the stalled
    /// connections, so at least one of them is always above it.
    min_share_bytes: usize,
    /// The rank from which connections are closed. `Some` only from twice the budget on.
    min_rank: Option<usize>,
    budget: &'a Budget,
}

impl<'a> EvictionPolicy<'a> {
    pub(super) fn new(budget: &'a Budget, now_ms: u64, urgent_since_ms: Option<u64>) -> Self {
        let halvings = |since_ms| 1 + now_ms.saturating_sub(since_ms) / URGENT_INTERVAL_MS;
        Self {
            now_ms,
            budget,
            exempt_bytes: budget.scaled(EXEMPT_BYTES),
            min_share_bytes: budget.account.capped_bytes()
                / budget.stalled.load(Relaxed).max(1)
                / 2,
            // The threshold starts at half the budget, and is halved in each urgent interval.
            min_rank: urgent_since_ms
                .map(|since_ms| budget.max_bytes() >> halvings(since_ms).min(31)),
        }
    }

    /// Decides whether a connection must be closed, and if so returns its rank and the reason.
    /// `event_bytes` is the part of its backlog that consists of watch events. `retained` computes
    /// the memory that its output retains, and is called only if needed.
    pub(super) fn evaluate(
        &self,
        stall: &Stall,
        timeout_ms: u64,
        event_bytes: usize,
        retained: impl FnOnce() -> Retained,
    ) -> Option<(usize, Eviction)> {
        // The idle time ends at the last send attempt, not now. If the reactor was paused since,
        // the client had nothing to read and is not to blame.
        let idle_ms = stall.attempted_ms.saturating_sub(stall.accepted_ms);
        let is_growing = stall.grown_ms.is_some_and(|ms| self.now_ms < ms + READING_MS);
        let keeps_up = idle_ms < READING_MS && !is_growing;
        // A shorter pause may be a normal garbage collection in the client, so it is not lagging.
        let max_pause_ms = (timeout_ms / 3).max(READING_MS);
        let lags = is_growing || idle_ms >= max_pause_ms;

        // A stalled client is closed whatever its rank. Any other client is closed only from twice
        // the budget on, when `min_rank` is set. If the socket is not full, the server itself
        // causes the backlog, and first gets `SERVER_BACKLOG_MS` to send it.
        let (min_rank, mut reason) =
            if stall.is_blocked && idle_ms >= grace_ms(timeout_ms).max(READING_MS) {
                (0, Eviction::Stalled)
            } else if stall.is_blocked || self.now_ms >= stall.since_ms + SERVER_BACKLOG_MS {
                (self.min_rank?, if lags { Eviction::Lagging } else { Eviction::Ceiling })
            } else {
                return None;
            };
        if !reason.is_justified(self.budget) {
            return None;
        }

        // A client that steadily reads a backlog of mostly replies is closed only above the higher
        // reader ceiling, because such a backlog ends by itself. A few watch events behind a long
        // reply do not change that. A client that has proven that it reads may pause for longer and
        // still count as steady.
        let Retained { total_bytes, share_bytes } = retained();
        let reads_replies = event_bytes <= BACKLOG_BYTES.min(total_bytes / 2);
        let is_steady = idle_ms < if stall.has_read() { max_pause_ms } else { READING_MS };
        if reads_replies && is_steady && self.budget.is_derived() {
            reason = Eviction::ReaderCeiling;
        }

        let rank = share_bytes / if keeps_up { READING_DISCOUNT } else { 1 };
        (total_bytes > self.exempt_bytes
            && share_bytes >= self.min_share_bytes
            && rank >= min_rank
            && reason.is_justified(self.budget))
        .then_some((rank, reason))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns when and why one of 100 blocked connections with a timeout of 30 s is closed. The
    /// server reaches `used_mib` after 2 s.
    fn closed(used_mib: usize, is_reading: bool, share_bytes: usize) -> Option<(u64, Eviction)> {
        let budget = Budget::default();
        budget.account.replace(0, used_mib << 20);
        budget.stalled.store(100, Relaxed);
        let urgent_since_ms = (budget.pressure() >= Pressure::FarOver).then_some(2000);
        let mut stall = Stall { is_blocked: true, ..Stall::new(0) };
        (2000..60_000).step_by(10).find_map(|now_ms| {
            stall.record_attempt(now_ms, is_reading);
            let retained = || Retained { total_bytes: share_bytes, share_bytes };
            let policy = EvictionPolicy::new(&budget, now_ms, urgent_since_ms);
            Some((now_ms, policy.evaluate(&stall, 30_000, 0, retained)?.1))
        })
    }

    #[test]
    fn up_to_twice_the_budget_only_a_long_stall_closes_a_connection() {
        assert_eq!(closed(127, false, 50 << 20), Some((20_000, Eviction::Stalled)));
        assert_eq!(closed(127, true, 50 << 20), None);
    }

    #[test]
    fn large_backlogs_are_evicted_first_and_steady_readers_only_above_triple_budget() {
        assert_eq!(closed(193, false, 50 << 20), Some((2000, Eviction::Ceiling)));
        assert_eq!(closed(193, false, 1 << 20), Some((2050, Eviction::Ceiling)));
        assert_eq!(closed(192, true, 50 << 20), None);
        assert_eq!(closed(193, true, 1 << 20), Some((2090, Eviction::Ceiling)));
    }

    #[test]
    fn up_to_triple_budget_a_client_may_pause_for_a_third_of_its_timeout() {
        assert_eq!(closed(192, false, 50 << 20), Some((10_000, Eviction::Lagging)));
    }

    #[test]
    fn only_steady_readers_of_replies_may_use_half_of_the_free_memory() {
        use Eviction::{Ceiling, Lagging, ReaderCeiling};
        const ALWAYS: u64 = u64::MAX;

        // Events arrive every 10 ms behind a reply of 32 MiB.
        for (free_mib, used_mib, reads_until_ms, bytes_per_event, expected) in [
            (1000, 500, ALWAYS, 0, None),
            (1000, 500, ALWAYS, 100, None),
            (1000, 501, ALWAYS, 0, Some((40, ReaderCeiling))),
            (0, 192, ALWAYS, 0, None),
            (0, 193, ALWAYS, 0, Some((40, ReaderCeiling))),
            (1000, 500, 0, 0, Some((1500, Ceiling))),
            (1000, 500, 3000, 0, Some((13_000, Lagging))),
            (1000, 129, ALWAYS, 100_000, Some((100, Lagging))),
        ] {
            let budget = Budget::default();
            budget.set_free_memory(free_mib << 20);
            budget.account.replace(0, used_mib << 20);
            budget.stalled.store(25, Relaxed);

            let mut stall = Stall::new(0);
            let mut event_bytes = 0;
            let closed = (0..60_000).step_by(10).find_map(|now_ms| {
                event_bytes += bytes_per_event;
                let bytes = (32 << 20) + event_bytes;
                stall.update(now_ms, bytes, true);
                stall.record_attempt(now_ms, now_ms <= reads_until_ms);
                let retained = || Retained { total_bytes: bytes, share_bytes: bytes };
                let policy = EvictionPolicy::new(&budget, now_ms, Some(0));
                Some((now_ms, policy.evaluate(&stall, 30_000, event_bytes, retained)?.1))
            });
            assert_eq!(closed, expected, "{used_mib} of {free_mib} MiB");
        }
    }

    #[test]
    fn a_connection_with_a_small_backlog_is_never_evicted() {
        assert_eq!([100, 500_000].map(|bytes| closed(129, false, bytes)), [None; 2]);
    }
}
