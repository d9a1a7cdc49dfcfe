//! Limits that protect the server's memory from many clients: a throttle for connect requests, and
//! byte budgets for requests in progress. All fronts share them, and each front enforces them on
//! its connections. [`Budget`] is the budget for replies, and [`rates`] the rate limits.
//!
//! There are two byte budgets for writes in progress. *Large* requests are those above ZooKeeper's
//! `largeRequestThreshold`; one that exceeds their budget closes its connection. *Heavy* requests
//! are those from [`MIN_HEAVY_BYTES`]; exceeding their budget only pauses reading.

pub(crate) mod budget;
pub mod flow;
pub(crate) mod large_requests;
pub mod meter;
pub mod multi_read;
pub mod rates;

pub use budget::{Budget, Pressure};

use large_requests::LargeRequestPool;
use oxkeeper_auth::Identity;
use oxkeeper_base::unpoisoned;
use oxkeeper_proto::OpCode;
use rates::Rates;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Length from which a request counts as heavy. Smaller ones are limited by their number only.
pub const MIN_HEAVY_BYTES: usize = 4096;

/// Budget for heavy requests in progress, bytes. Beyond it, connections with requests in progress
/// are not read. Each may exceed it by one request, which has at most a megabyte by default.
const HEAVY_LIMIT_BYTES: usize = 64 << 20;

/// Options of the throttle for connect requests (`zookeeper.connection_throttle_*`).
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ThrottleOptions {
    /// Size of the token bucket.
    pub tokens: u64,
    /// Time between refills, milliseconds.
    pub fill_time_ms: u64,
    /// Tokens added by a refill.
    pub fill_count: u64,
    /// Minimum time between changes of the drop probability, milliseconds. `None` disables random
    /// drops.
    pub freeze_time_ms: Option<u64>,
    /// Increase of the drop probability while the bucket is empty.
    pub drop_increase: f64,
    /// Decrease of the drop probability while few tokens are used.
    pub drop_decrease: f64,
    /// Share of used tokens up to which the probability decreases.
    pub decrease_ratio: f64,
    /// Cost of connect requests. `None` stands for one token each.
    pub weights: Option<Weights>,
}

/// Cost of connect requests in tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Weights {
    /// Cost of a new global session. Size and refills of the bucket are multiplied by it.
    pub global: u64,
    /// Cost of a new session on this server: that of a local session if those are enabled, and
    /// otherwise that of a global one.
    pub fresh: u64,
    /// Cost of resuming a session.
    pub renewal: u64,
}

/// A token bucket with random early drops (the BLUE algorithm), as Java's `BlueThrottle`.
#[derive(Debug)]
pub struct Throttle {
    options: ThrottleOptions,
    tokens: u64,
    /// When the bucket was last refilled, in monotonic milliseconds.
    filled_ms: u64,
    /// When `adapt` last ran, in monotonic milliseconds. The drop probability stays unchanged for
    /// `freeze_time_ms` afterwards.
    frozen_ms: u64,
    drop_chance: f64,
    /// State of a xorshift generator, which must not be 0.
    random: u64,
}

impl Throttle {
    /// Creates a throttle with a full bucket.
    pub fn new(mut options: ThrottleOptions, now_ms: u64, seed: u64) -> Self {
        if let Some(Weights { global, .. }) = options.weights {
            options.tokens *= global;
            options.fill_count *= global;
        }

        Self {
            tokens: options.tokens,
            filled_ms: now_ms,
            frozen_ms: now_ms,
            drop_chance: 0.0,
            random: seed | 1,
            options,
        }
    }

    /// Takes the tokens for a connect request. `renewal` is whether it resumes a session. Returns
    /// false if the request is to be rejected.
    pub fn admit(&mut self, now_ms: u64, renewal: bool) -> bool {
        let need = self
            .options
            .weights
            .map_or(1, |weights| if renewal { weights.renewal } else { weights.fresh });

        let elapsed_ms = now_ms.saturating_sub(self.filled_ms);
        if elapsed_ms > self.options.fill_time_ms {
            let refill = elapsed_ms.saturating_mul(self.options.fill_count)
                / self.options.fill_time_ms.max(1);
            self.tokens = self.tokens.saturating_add(refill).min(self.options.tokens);
            self.filled_ms = now_ms;
        }

        if let Some(freeze_ms) = self.options.freeze_time_ms {
            self.adapt(now_ms, freeze_ms);
            if self.next_fraction() < self.drop_chance {
                return false;
            }
        }

        if self.tokens < need {
            return false;
        }
        self.tokens -= need;
        true
    }

    /// Raises or lowers the drop probability, at most once in `freeze_ms`.
    fn adapt(&mut self, now_ms: u64, freeze_ms: u64) {
        if now_ms.saturating_sub(self.frozen_ms) <= freeze_ms {
            return;
        }

        let used = self.options.tokens - self.tokens;
        let threshold = (self.options.tokens as f64 * self.options.decrease_ratio).round() as u64;
        if self.tokens == 0 && self.drop_chance < 1.0 {
            self.drop_chance = (self.drop_chance + self.options.drop_increase).min(1.0);
        } else if used <= threshold && self.drop_chance > 0.0 {
            self.drop_chance = (self.drop_chance - self.options.drop_decrease).max(0.0);
        }
        self.frozen_ms = now_ms;
    }

    /// Returns the probability that a connect request is dropped although there are tokens.
    pub fn drop_chance(&self) -> f64 {
        self.drop_chance
    }

    /// Returns the number of tokens missing from a full bucket.
    pub fn deficit(&self) -> u64 {
        self.options.tokens - self.tokens
    }

    /// Returns a random number in [0, 1).
    fn next_fraction(&mut self) -> f64 {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        // An `f64` has 53 bits of precision, so use the upper 53 bits.
        (self.random >> 11) as f64 / (1u64 << 53) as f64
    }
}

/// The limits of a server.
#[derive(Debug)]
pub struct Limits {
    throttle: Option<Mutex<Throttle>>,
    /// Length above which a frame counts as large (`zookeeper.largeRequestThreshold`).
    large_threshold: usize,
    /// Budget for large frames in progress, bytes. One that exceeds it closes its connection.
    large_limit: usize,
    /// Bytes of the large requests in progress.
    large: AtomicUsize,
    /// Bytes of the heavy requests in progress.
    heavy: AtomicUsize,
    /// The memory of long ClickHouse multi-reads. It is unrelated to `largeRequestThreshold`.
    pub(crate) large_requests: LargeRequestPool,
    /// The memory budget for pending output.
    pub unsent: Budget,
    /// The rate limits.
    pub rates: Rates,
}

impl Default for Limits {
    fn default() -> Self {
        Self::new(None, None)
    }
}

impl Limits {
    /// Creates the limits. `large` is the pair (`largeRequestThreshold`, `largeRequestMaxBytes`),
    /// or `None` for no such limit.
    pub fn new(throttle: Option<Throttle>, large: Option<(usize, usize)>) -> Self {
        let (large_threshold, large_limit) = large.unwrap_or((usize::MAX, usize::MAX));
        Self {
            throttle: throttle.map(Mutex::new),
            large_threshold,
            large_limit,
            large: AtomicUsize::new(0),
            heavy: AtomicUsize::new(0),
            large_requests: LargeRequestPool::default(),
            unsent: Budget::default(),
            rates: Rates::default(),
        }
    }

    /// Admits a connect request, or rejects it with `Err`. Both contain the number of tokens
    /// missing from the bucket.
    pub fn admit(&self, now_ms: u64, renewal: bool) -> Result<u64, u64> {
        let Some(throttle) = &self.throttle else { return Ok(0) };
        let mut throttle = unpoisoned(throttle.lock());
        if throttle.admit(now_ms, renewal) {
            Ok(throttle.deficit())
        } else {
            Err(throttle.deficit())
        }
    }

    /// Returns the probability that a connect request is dropped although there are tokens.
    pub fn drop_chance(&self) -> f64 {
        self.throttle.as_ref().map_or(0.0, |t| unpoisoned(t.lock()).drop_chance())
    }

    /// Adds a request with this frame length to the budgets. `None` if it exceeds the one for large
    /// requests.
    pub(crate) fn take(&self, length: usize) -> Option<Load> {
        let mut load = Load { heavy: 0, large: 0 };
        if length > self.large_threshold {
            if self.large.fetch_add(length, Ordering::Relaxed) + length > self.large_limit {
                self.large.fetch_sub(length, Ordering::Relaxed);
                return None;
            }
            load.large = length;
        }

        if length >= MIN_HEAVY_BYTES {
            self.heavy.fetch_add(length, Ordering::Relaxed);
            load.heavy = length;
        }
        Some(load)
    }

    /// Adds the size of the connection's identities to the load of a write. They are forwarded with
    /// it, and take the place of each `auth` in its ACLs, so a request of a few bytes can occupy
    /// megabytes.
    #[inline]
    pub(crate) fn add_identities(
        &self,
        load: &mut Load,
        op: OpCode,
        body: &[u8],
        identities: &[Identity],
    ) {
        // The scheme `auth` as an ACL encodes it.
        const AUTH: &[u8] = b"\0\0\0\x04auth";

        // A single identity is the `ip` one, which every connection has.
        if identities.len() < 2 {
            return;
        }

        // Search the raw bytes instead of decoding the ACLs. Znode data that contains these bytes
        // is counted too. That only overestimates the load, which at worst pauses connections
        // early. A `setData` has no ACL.
        let expansions = if op == OpCode::SET_DATA {
            0
        } else {
            body.windows(AUTH.len()).filter(|bytes| *bytes == AUTH).count()
        };

        let bytes = identities
            .iter()
            .map(Identity::length)
            .sum::<usize>()
            .saturating_mul(1 + expansions)
            .min(HEAVY_LIMIT_BYTES);
        if bytes >= MIN_HEAVY_BYTES {
            self.heavy.fetch_add(bytes, Ordering::Relaxed);
            load.heavy += bytes;
        }
    }

    /// Removes a request from the budgets: it was answered, or its connection has closed.
    pub(crate) fn release(&self, load: Load) {
        if load.large != 0 {
            self.large.fetch_sub(load.large, Ordering::Relaxed);
        }
        if load.heavy != 0 {
            self.heavy.fetch_sub(load.heavy, Ordering::Relaxed);
        }
    }

    /// Returns whether heavy requests exceed their budget.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.heavy.load(Ordering::Relaxed) > HEAVY_LIMIT_BYTES
    }
}

/// The bytes that one request has added to the budgets for heavy and for large requests. They are
/// subtracted again when the request is answered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Load {
    heavy: usize,
    large: usize,
}

impl Load {
    /// Returns the bytes that the request counts in the budget for heavy requests, or 0.
    pub(crate) fn heavy_bytes(self) -> usize {
        self.heavy
    }

    pub(crate) fn is_zero(self) -> bool {
        self == Load::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options() -> ThrottleOptions {
        ThrottleOptions {
            tokens: 4,
            fill_time_ms: 10,
            fill_count: 1,
            freeze_time_ms: None,
            drop_increase: 0.5,
            drop_decrease: 0.25,
            decrease_ratio: 0.0,
            weights: None,
        }
    }

    #[test]
    fn the_connection_throttle_consumes_and_refills_tokens() {
        let mut throttle = Throttle::new(options(), 100, 1);
        assert!((0..4).all(|_| throttle.admit(100, false)));
        assert!(!throttle.admit(110, false), "the refill comes only after its time has passed");
        assert_eq!(throttle.deficit(), 4);
        assert!((0..2).all(|_| throttle.admit(121, false)));
        assert!(!throttle.admit(121, false));
        assert!((0..4).all(|_| throttle.admit(10_000, false)));
        assert!(!throttle.admit(10_000, false), "it holds no more than its size");
    }

    #[test]
    fn the_connection_throttle_weights_requests_by_session_type() {
        let with = |fresh| Some(Weights { global: 3, fresh, renewal: 2 });
        let mut throttle = Throttle::new(ThrottleOptions { weights: with(3), ..options() }, 0, 1);
        assert!((0..6).all(|_| throttle.admit(0, true)));
        assert!(!throttle.admit(0, false));
        // Local sessions cost less, while the size of the bucket is the same.
        let mut throttle = Throttle::new(ThrottleOptions { weights: with(1), ..options() }, 0, 1);
        assert!((0..12).all(|_| throttle.admit(0, false)));
        assert!(!throttle.admit(0, false));
    }

    #[test]
    fn an_empty_token_bucket_raises_the_drop_chance_and_a_full_one_lowers_it() {
        let mut throttle =
            Throttle::new(ThrottleOptions { freeze_time_ms: Some(1), ..options() }, 0, 7);
        assert!((0..4).all(|_| throttle.admit(0, false)));
        assert!(!throttle.admit(5, false));
        assert_eq!(throttle.drop_chance(), 0.5);
        throttle.admit(8, false);
        assert_eq!(throttle.drop_chance(), 1.0);
        assert!(!throttle.admit(9, false), "now all are dropped");
        assert!(!throttle.admit(1000, false));
        assert_eq!(throttle.drop_chance(), 0.75);
    }

    #[test]
    fn identity_bytes_are_charged_per_write_and_per_auth_acl_entry() {
        let limits = Limits::default();
        let identities = vec![Identity::new("digest", &"u".repeat(86)); 100];
        for (op, expansions, count, expected) in [
            (OpCode::CREATE, 1, 2, 0),
            (OpCode::SET_DATA, 9, 100, 10_000),
            (OpCode::MULTI, 9, 100, 100_000),
        ] {
            let mut load = Load::default();
            limits.add_identities(
                &mut load,
                op,
                &b"\0\0\0\x04auth".repeat(expansions),
                &identities[..count],
            );
            assert_eq!(limits.heavy.load(Ordering::Relaxed), expected);
            limits.release(load);
        }
    }

    #[test]
    fn outstanding_large_requests_share_a_byte_limit() {
        let limits = Limits::new(None, Some((100, 1000)));
        let small = limits.take(100).expect("not large");
        assert!(small.is_zero());
        let first = limits.take(600).expect("room");
        assert_eq!(limits.take(401), None);
        limits.release(first);
        assert!(limits.take(401).is_some());
    }
}
