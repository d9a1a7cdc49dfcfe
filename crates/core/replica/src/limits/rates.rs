//! Rate limit rules by identity, address or path, and the delay that they impose on a request.
//! `flow/throttle.rs` queues the delayed requests.
//!
//! Each rate is a token bucket in the form of the generic cell rate algorithm. Its whole state is
//! the time at which the requests so far are paid for, so all fronts share it without a lock.
//!
//! Each request moves that time forward by its cost at the configured rate. The *debt* is how far
//! the time is ahead of now, beyond the allowed burst. A request waits for as long as the debt.

use core::net::IpAddr;
use oxkeeper_auth::{Identity, unmasked_user_name};
use oxkeeper_base::unpoisoned;
use oxkeeper_proto::SessionId;
use std::fmt;
use std::num::NonZeroU64;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};

const NS_PER_MS: u64 = 1_000_000;
const NS_PER_S: u64 = 1000 * NS_PER_MS;
/// The burst size, as time at the configured rate.
const BURST_NS: u64 = NS_PER_S;
/// The maximum debt of a bucket. A request waits for at most a quarter of its session timeout and
/// then runs although it is not paid for. Without this cap, such requests would pile up a debt that
/// delays the rule's clients long after the load has ended.
const MAX_DEBT_NS: u64 = 10 * NS_PER_S;

/// Whom or what a rule covers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subject {
    /// The connections that have this identity.
    Identity {
        /// Its scheme.
        scheme: String,
        /// The name that `whoAmI` shows.
        name: String,
    },
    /// The connections from this network.
    Address {
        /// An address in the network.
        address: IpAddr,
        /// Number of leading bits that count.
        bits: u8,
    },
    /// The operations on this znode and below it.
    Path(String),
}

impl Subject {
    pub(crate) fn covers_client(&self, peer: IpAddr, identities: &[Identity]) -> bool {
        match self {
            Self::Identity { scheme, name } => identities.iter().any(|identity| {
                *identity.scheme == **scheme && unmasked_user_name(identity) == name
            }),
            Self::Address { address, bits } => {
                let common_bits = match (address, peer.to_canonical()) {
                    (IpAddr::V4(a), IpAddr::V4(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
                    (IpAddr::V6(a), IpAddr::V6(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
                    _ => return false,
                };
                common_bits >= u32::from(*bits)
            }
            Self::Path(_) => false,
        }
    }

    pub(crate) fn covers_path(&self, path: &str) -> bool {
        let Self::Path(top) = self else { return false };
        top == "/"
            || path.strip_prefix(top).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Identity { scheme, name } => write!(f, "identity {scheme}:{name}"),
            Self::Address { address, bits } => write!(f, "address {address}/{bits}"),
            Self::Path(path) => write!(f, "path {path}"),
        }
    }
}

/// A rate limit as the operator writes it. Rates are per second, and `None` is no limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rule {
    /// Whom or what it covers.
    pub subject: Subject,
    /// Rate of reads.
    pub reads: Option<NonZeroU64>,
    /// Rate of writes.
    pub writes: Option<NonZeroU64>,
    /// Rate of the bytes of requests and replies.
    pub bytes: Option<NonZeroU64>,
    /// Whether requests above a rate are counted and not delayed.
    pub is_count_only: bool,
}

/// What a request uses of a rule's rates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Usage {
    pub reads: u64,
    pub writes: u64,
    pub bytes: u64,
}

/// An active rule, with its buckets and counters.
#[derive(Debug)]
pub struct Limit {
    /// The rule.
    pub rule: Rule,
    /// One bucket each for reads, writes and bytes. A bucket is the time, in monotonic nanoseconds,
    /// by which the configured rate will have paid for all requests so far.
    paid_ns: [AtomicU64; 3],
    /// Number of requests that matched the rule.
    pub requests: AtomicU64,
    /// Number of matching requests that exceeded one of the rule's rates.
    pub exceeded: AtomicU64,
    /// Sum of the delays that it has imposed, milliseconds.
    pub delayed_ms: AtomicU64,
    /// Session of the last request that has exceeded a rate.
    pub last_session: AtomicI64,
}

impl Limit {
    fn new(rule: Rule) -> Self {
        Self {
            rule,
            paid_ns: Default::default(),
            requests: AtomicU64::new(0),
            exceeded: AtomicU64::new(0),
            delayed_ms: AtomicU64::new(0),
            last_session: AtomicI64::new(0),
        }
    }

    /// Takes tokens for a request, and returns how long it has to wait for them: at most
    /// `max_wait_ms`.
    pub(crate) fn take(
        &self,
        now_ms: u64,
        usage: Usage,
        session: SessionId,
        max_wait_ms: u64,
    ) -> u64 {
        let Rule { reads, writes, bytes, is_count_only, .. } = self.rule;
        let now_ns = now_ms * NS_PER_MS;
        let rates = [(reads, usage.reads), (writes, usage.writes), (bytes, usage.bytes)];

        let mut wait_ms = 0;
        for ((rate, amount), paid_ns) in rates.into_iter().zip(&self.paid_ns) {
            let Some(rate) = rate.filter(|_| amount > 0) else { continue };
            let cost_ns = amount.saturating_mul(NS_PER_S).div_ceil(rate.get());

            let mut debt_ns = 0;
            let _ = paid_ns.try_update(Relaxed, Relaxed, |paid_ns| {
                let ahead_ns = paid_ns.saturating_sub(now_ns).saturating_add(cost_ns);
                debt_ns = ahead_ns.saturating_sub(BURST_NS);
                // A count-only rule does not charge a request that exceeds the rate. No request is
                // delayed, so the debt would never be paid off, and all later requests would count
                // as exceeding too.
                (!is_count_only || debt_ns < NS_PER_MS)
                    .then(|| now_ns + ahead_ns.min(BURST_NS + MAX_DEBT_NS))
            });
            wait_ms = wait_ms.max(debt_ns / NS_PER_MS);
        }

        self.requests.fetch_add(1, Relaxed);
        if wait_ms == 0 {
            return 0;
        }

        self.exceeded.fetch_add(1, Relaxed);
        self.last_session.store(session.0, Relaxed);
        let wait_ms = if is_count_only { 0 } else { wait_ms.min(max_wait_ms) };
        self.delayed_ms.fetch_add(wait_ms, Relaxed);
        wait_ms
    }
}

/// The active rules at one time.
pub type RuleSet = Arc<[Arc<Limit>]>;

/// The rate limits of a server. Each front caches the rules, and compares the version once per
/// event loop iteration.
#[derive(Debug, Default)]
pub struct Rates {
    version: AtomicU64,
    rules: Mutex<RuleSet>,
    /// Whether the rules file is currently invalid. The last valid rules then stay active.
    pub is_outdated: AtomicBool,
}

impl Rates {
    /// Activates these rules. One that stays the same keeps its buckets and counters.
    pub fn replace(&self, rules: &[Rule]) {
        let mut current = self.lock();
        let reuse_or_create = |rule: &Rule| {
            let kept = current.iter().find(|limit| limit.rule == *rule);
            kept.cloned().unwrap_or_else(|| Arc::new(Limit::new(rule.clone())))
        };
        *current = rules.iter().map(reuse_or_create).collect();
        self.version.fetch_add(1, Relaxed);
    }

    /// Returns the active rules.
    pub fn rules(&self) -> RuleSet {
        self.lock().clone()
    }

    /// Returns how often the rules were replaced.
    #[inline]
    pub(crate) fn version(&self) -> u64 {
        self.version.load(Relaxed)
    }

    fn lock(&self) -> MutexGuard<'_, RuleSet> {
        unpoisoned(self.rules.lock())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_limit_rules_match_subtrees_networks_and_exact_user_names() {
        let path = Subject::Path("/a/b".to_owned());
        let covered = ["/a/b", "/a/b/c", "/a/bc", "/a", ""].map(|other| path.covers_path(other));
        assert_eq!(covered, [true, true, false, false, false]);
        assert!(Subject::Path("/".to_owned()).covers_path("/a"));
        for (network, bits, peer, expected) in [
            ("10.1.0.0", 16, "10.1.255.3", true),
            ("10.1.0.0", 16, "::ffff:10.1.0.1", true),
            ("10.1.0.0", 16, "10.0.0.1", false),
            ("10.1.0.7", 32, "10.1.0.7", true),
            ("0.0.0.0", 0, "::1", false),
            ("fd00::", 8, "fd12::1", true),
        ] {
            let subject = Subject::Address { address: network.parse().unwrap(), bits };
            assert_eq!(subject.covers_client(peer.parse().unwrap(), &[]), expected, "{peer}");
        }
        let user = Subject::Identity { scheme: "digest".to_owned(), name: "al".to_owned() };
        let has = |(scheme, id)| user.covers_client([0; 4].into(), &[Identity::new(scheme, id)]);
        let ids = [("digest", "al:hash"), ("digest", "alice:hash"), ("sasl", "al")];
        assert_eq!(ids.map(has), [true, false, false]);
    }
}
