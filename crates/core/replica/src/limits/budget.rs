//! The server's memory budget for pending output (`oxkeeper.maxUnsentBytes`), which all fronts
//! share. It counts the memory that would be freed if all output were sent.
//!
//! The *pressure* is how much of the budget is used. A *steady reader* is a client that keeps
//! reading a backlog of replies; `flow/eviction.rs` closes it only above the *reader ceiling*.
//!
//! As unsent output grows, the server first stops reading from connections with a backlog, then
//! delays large responses and closes connections:
//!
//! | usage / budget | unsent bytes that pause a connection | responses delayed above | connections closed |
//! |---|---|---|---|
//! | up to 0.5 | 1 MiB | | |
//! | up to 1 | 64 KiB | | |
//! | up to 2 | 4 KiB | 1 MiB | stalled |
//! | up to 3 | 4 KiB | 1 MiB | lagging |
//! | above 3 | 4 KiB | 1 MiB | any |
//!
//! From twice the budget, each reactor also paces responses above 64 KiB to 2 MB/s; a lone response
//! is not delayed. No response waits longer than a quarter of the session timeout, and `getData`
//! and `setWatches` never wait. Above half the budget, full sockets lose their `TCP_NOTSENT_LOWAT`
//! limit, so that the kernel buffers more.

use oxkeeper_base::unpoisoned;
use oxkeeper_proto::collections::{HashMap, SeededState};
use oxkeeper_tree::shared::{MemoryAccount, Shared, SharedCache};
use std::hash::BuildHasher as _;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

const DEFAULT_BYTES: usize = 64 << 20;
/// In a container, the default is at most the memory limit divided by this, but at least
/// `MIN_DEFAULT_BYTES`.
const CONTAINER_FRACTION: u64 = 8;
const MIN_DEFAULT_BYTES: usize = 4 << 20;
/// An overrun of the budget counts as ended only when usage has stayed within the budget for this
/// long. Under pressure, usage crosses the budget all the time, and each short dip would otherwise
/// start a new overrun.
const MAX_DIP_MS: u64 = 2000;
/// The longest reply that a client with the default `jute.maxbuffer` accepts. Longer replies wait
/// while the budget is exceeded.
pub(crate) const ORDINARY_REPLY_BYTES: usize = 1 << 20;
/// The rate at which a front builds long replies while usage is above twice the budget.
const PACED_BYTES_PER_MS: usize = 2 << 10;

/// How much of the budget is used.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pressure {
    /// Up to an eighth.
    #[default]
    Low,
    /// Up to a half.
    Raised,
    /// Up to all of it.
    High,
    /// More than the budget. Very long replies wait, and stalled connections are closed in time.
    Over,
    /// More than twice the budget. Long replies are paced, and lagging connections are closed.
    FarOver,
    /// More than three times the budget. The connections that retain most are closed without
    /// waiting, except for steady readers below [`Budget::reader_ceiling_bytes`].
    Ceiling,
}

/// The memory that the pending output of all connections may use, and how much it uses.
#[derive(Debug)]
pub struct Budget {
    max_bytes: usize,
    /// The memory limit minus the size of the tree; 0 if the operator has set the budget.
    free_bytes: AtomicUsize,
    /// All sizes are divided by `2^shift`. It is 0 except in simulations; see
    /// [`Self::scaled_down`].
    shift: u32,
    pub(crate) account: Arc<MemoryAccount>,
    /// Chunks of unsent watch events, by the hash of their content, so that equal chunks are stored
    /// once.
    interned: Mutex<HashMap<u64, SharedCache>>,
    /// Number of connections whose output waits, as of each front's last review.
    pub(crate) stalled: AtomicUsize,
    /// Total size of the requests that rate limits are delaying.
    pub(crate) delayed_bytes: AtomicUsize,
    /// Number of connections with such delayed requests.
    pub(crate) delay_queues: AtomicUsize,
    /// What reads between writes have reserved, as of each front's last report.
    pub(crate) reserved_bytes: AtomicUsize,
    pub(crate) evictions: AtomicU64,
    /// The latest period in which the budget was exceeded: when that was first and last observed,
    /// in monotonic milliseconds.
    overrun_ms: Mutex<Option<(u64, u64)>>,
}

impl Default for Budget {
    fn default() -> Self {
        Self::new(DEFAULT_BYTES)
    }
}

impl Budget {
    /// Creates a budget of this size.
    pub fn new(max_bytes: usize) -> Self {
        Self {
            max_bytes,
            free_bytes: 0.into(),
            shift: 0,
            // One shared block counts as at most half the budget. Without this cap, a single huge
            // reply would exceed the ceiling by itself, and its connection would always be closed
            // before the reply is delivered.
            account: Arc::new(MemoryAccount::new(max_bytes / 2)),
            interned: Mutex::default(),
            stalled: 0.into(),
            delayed_bytes: 0.into(),
            delay_queues: 0.into(),
            reserved_bytes: 0.into(),
            evictions: 0.into(),
            overrun_ms: Mutex::default(),
        }
    }

    /// Creates the default budget with all sizes divided by `2^shift`, so that the short messages
    /// of a simulation reach its limits.
    pub fn scaled_down(shift: u32) -> Self {
        Self { shift, ..Self::new(DEFAULT_BYTES >> shift) }
    }

    /// Returns the size of the budget if none is configured.
    pub fn default_bytes(container_bytes: Option<u64>) -> usize {
        let part = container_bytes.map_or(u64::MAX, |bytes| bytes / CONTAINER_FRACTION);
        part.clamp(MIN_DEFAULT_BYTES as u64, DEFAULT_BYTES as u64) as usize
    }

    /// Returns the size of the budget.
    pub fn max_bytes(&self) -> usize {
        self.max_bytes
    }

    /// Sets the free memory: the memory limit minus the size of the tree.
    /// [`Self::reader_ceiling_bytes`] is derived from it. At least 1 is stored, because 0 means
    /// that the value was never set.
    pub fn set_free_memory(&self, bytes: usize) {
        self.free_bytes.store(bytes.max(1), Relaxed);
    }

    /// Returns the usage up to which no steady reader of replies is closed: half of the free
    /// memory, but at least three times the budget. The other half of the free memory is left for
    /// requests, watches, snapshots and socket buffers.
    pub fn reader_ceiling_bytes(&self) -> usize {
        self.max_bytes.saturating_mul(3).max(self.free_bytes.load(Relaxed) / 2)
    }

    /// Returns whether the reader ceiling follows the free memory.
    pub(crate) fn is_derived(&self) -> bool {
        self.free_bytes.load(Relaxed) > 0
    }

    /// Returns whether usage is a quarter above the reader ceiling, so that another very long reply
    /// risks the memory limit. Usage can get there because many waiting replies may become due
    /// together, and are then built faster than reviews close their connections.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.is_derived() && self.used_bytes() > self.reader_ceiling_bytes() / 4 * 5
    }

    /// Returns the memory that pending output alone keeps alive.
    pub fn used_bytes(&self) -> usize {
        self.account.bytes()
    }

    /// Returns the number of connections that were closed to keep the budget.
    pub fn evictions(&self) -> u64 {
        self.evictions.load(Relaxed)
    }

    /// Returns how much of the budget is used.
    #[inline]
    pub fn pressure(&self) -> Pressure {
        let max = self.max_bytes;
        match self.account.capped_bytes() {
            used if used <= max / 8 => Pressure::Low,
            used if used <= max / 2 => Pressure::Raised,
            used if used <= max => Pressure::High,
            used if used <= max.saturating_mul(2) => Pressure::Over,
            used if used <= max.saturating_mul(3) => Pressure::FarOver,
            _ => Pressure::Ceiling,
        }
    }

    /// Returns since when the budget has been exceeded, if it still is.
    pub fn exceeded_since_ms(&self, now_ms: u64) -> Option<u64> {
        let (first_ms, last_ms) = (*unpoisoned(self.overrun_ms.lock()))?;
        (now_ms < last_ms + MAX_DIP_MS).then_some(first_ms)
    }

    pub(crate) fn record_exceeded(&self, now_ms: u64) {
        let first_ms = self.exceeded_since_ms(now_ms).unwrap_or(now_ms);
        *unpoisoned(self.overrun_ms.lock()) = Some((first_ms, now_ms));
    }

    /// Returns the size of the budget before [`Self::scaled_down`].
    pub(crate) fn unscaled_bytes(&self) -> usize {
        self.max_bytes << self.shift
    }

    pub(crate) fn scaled(&self, bytes: usize) -> usize {
        bytes >> self.shift
    }

    /// Returns the pending bytes above which a connection is not read. The limit falls as the
    /// pressure rises, so the heaviest connections are paused first.
    pub(crate) fn pause_threshold_bytes(&self, pressure: Pressure) -> usize {
        self.scaled(match pressure {
            Pressure::Low | Pressure::Raised => 1 << 20,
            Pressure::High => 64 << 10,
            Pressure::Over | Pressure::FarOver | Pressure::Ceiling => 4 << 10,
        })
    }

    /// Returns the length above which a reply may have to wait for memory; see [`ReplyPacer`].
    /// Returns `None` if no reply waits under this pressure.
    pub(crate) fn max_reply_bytes(&self, pressure: Pressure) -> Option<usize> {
        match pressure {
            Pressure::Low | Pressure::Raised | Pressure::High => None,
            Pressure::Over => Some(self.scaled(ORDINARY_REPLY_BYTES)),
            Pressure::FarOver | Pressure::Ceiling => Some(self.scaled(64 << 10)),
        }
    }

    /// Returns a copy of `bytes`, which all connections with the same pending bytes share.
    pub(crate) fn intern(&self, bytes: &[u8]) -> Shared {
        let hash = SeededState::default().hash_one(bytes);
        let mut interned = unpoisoned(self.interned.lock());
        if interned.len() == interned.capacity() {
            interned.retain(|_, cache| !cache.is_empty());
            // Leave room for as many entries again, so that the next sweep is far enough away to
            // take amortised constant time per call.
            let count = interned.len();
            interned.shrink_to(2 * count);
            interned.reserve(count.max(16));
        }

        let shared = interned.entry(hash).or_default().get_or_insert_with(|| bytes.to_vec());
        drop(interned);

        // Other bytes may have the same hash.
        if *shared == *bytes { shared } else { Shared::new(bytes.to_vec()) }
    }
}

/// Paces a front's long replies while the budget is exceeded. A single client gets its reply at
/// once. Many clients get theirs one by one, so that memory use stays below the ceiling.
#[derive(Default)]
pub(crate) struct ReplyPacer {
    /// The earliest time at which the next long reply may be built, in monotonic milliseconds.
    next_ms: u64,
}

impl ReplyPacer {
    /// Returns whether a reply of this length may be built now, and counts it if so.
    pub(crate) fn admit(&mut self, budget: &Budget, now_ms: u64, bytes: usize) -> bool {
        let is_admitted = bytes <= budget.scaled(ORDINARY_REPLY_BYTES) && now_ms >= self.next_ms;
        if is_admitted {
            self.next_ms = now_ms + ((bytes << budget.shift) / PACED_BYTES_PER_MS) as u64;
        }
        is_admitted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_output_budget_is_smaller_in_a_small_container() {
        let of = |mebibytes: Option<u64>| Budget::default_bytes(mebibytes.map(|n| n << 20)) >> 20;
        assert_eq!([None, Some(4096), Some(256), Some(16)].map(of), [64, 64, 32, 4]);
    }

    #[test]
    fn a_short_dip_does_not_reset_the_time_over_budget() {
        let budget = Budget::default();
        for ms in [100, 1500, 3000] {
            budget.record_exceeded(ms);
        }
        assert_eq!([4000, 5000].map(|ms| budget.exceeded_since_ms(ms)), [Some(100), None]);
        budget.record_exceeded(6000);
        assert_eq!(budget.exceeded_since_ms(6000), Some(6000));
    }

    #[test]
    fn interned_bytes_are_shared_while_referenced_and_then_evicted() {
        let budget = Budget::default();
        let held = budget.intern(b"held");
        (0..10_000_u32).for_each(|number| drop(budget.intern(&number.to_be_bytes())));
        assert_eq!(budget.intern(b"held").as_ptr(), held.as_ptr());
        assert!(budget.interned.lock().unwrap().len() < 100);
    }
}
