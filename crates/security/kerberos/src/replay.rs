//! The replay cache (RFC 4120, 3.2.3). It is in memory, as in Java. The library's own cache is a
//! file in `/var/tmp`, and fails every authentication while that disk is full or read-only.

use oxkeeper_base::unpoisoned;
use oxkeeper_sasl::Refusal;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::{Mutex, MutexGuard};
use std::time::{SystemTime, UNIX_EPOCH};

/// The limit for one principal, so that a runaway client cannot fill the cache and lock out the
/// others, such as the ensemble's servers. With the default clock skew an entry lives for 610 s, so
/// this allows about 1,600 authentications per second.
const MAX_ENTRIES_PER_CLIENT: usize = 1_000_000;
/// The limit for all principals together. At about 32 bytes per entry, it amounts to 64 MB.
const MAX_ENTRIES: usize = 2 * MAX_ENTRIES_PER_CLIENT;

/// The whole process shares one cache. The client port and the quorum ports may use the same
/// principal, so a token for one port could otherwise be replayed on another.
static CACHE: Mutex<ReplayCache> =
    Mutex::new(ReplayCache::new(MAX_ENTRIES_PER_CLIENT, MAX_ENTRIES));

fn cache() -> MutexGuard<'static, ReplayCache> {
    unpoisoned(CACHE.lock())
}

/// Records a token that the library has accepted, unless it is a replay or the cache is full.
pub(crate) fn record(fingerprint: u64, client: &str, clock_skew_s: u32) -> Result<(), Refusal> {
    // The library checks a token's age by the wall clock, so entries must expire by it, too.
    let now_s = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let now_s = u32::try_from(now_s).unwrap_or(u32::MAX);
    cache().record(Entry::new(fingerprint, client, now_s, clock_skew_s), now_s).map_err(|reason| {
        Refusal::Kerberos(format!("Kerberos token of {client:?} rejected: {reason}"))
    })
}

/// Returns the replay cache of this process, for [`import_replay_cache`] after a reload. It
/// contains no secret.
pub fn export_replay_cache() -> Vec<u8> {
    cache().export()
}

/// Adds the entries from [`export_replay_cache`] to the replay cache of this process.
pub fn import_replay_cache(exported: &[u8]) {
    cache().import(exported);
}

#[derive(Clone, Copy)]
struct Entry {
    fingerprint: u64,
    /// Hash of the principal. Principals with the same hash only share their limit.
    client: u32,
    /// Seconds since 1970.
    expires_s: u32,
}

impl Entry {
    fn new(fingerprint: u64, client: &str, now_s: u32, clock_skew_s: u32) -> Self {
        let mut hasher = DefaultHasher::new();
        client.hash(&mut hasher);
        // The entry must outlive the token. The token's timestamp may be one clock skew in the
        // future, and is accepted for one more skew after that. The margin covers the delay between
        // the library's check of a replayed token's age and our lookup in this cache.
        const MARGIN_S: u32 = 10;
        let lifetime_s = clock_skew_s.saturating_mul(2).saturating_add(MARGIN_S);
        let expires_s = now_s.saturating_add(lifetime_s);
        Self { fingerprint, client: hasher.finish() as u32, expires_s }
    }

    fn to_bytes(self) -> [u8; 16] {
        let rest = u64::from(self.client) << 32 | u64::from(self.expires_s);
        (u128::from(self.fingerprint) << 64 | u128::from(rest)).to_be_bytes()
    }

    fn from_bytes(bytes: [u8; 16]) -> Self {
        let all = u128::from_be_bytes(bytes);
        Self { fingerprint: (all >> 64) as u64, client: (all >> 32) as u32, expires_s: all as u32 }
    }
}

struct ReplayCache {
    max_per_client: usize,
    max_total: usize,
    /// Oldest first.
    entries: VecDeque<Entry>,
    fingerprints: BTreeSet<u64>,
    client_counts: BTreeMap<u32, usize>,
}

impl ReplayCache {
    const fn new(max_per_client: usize, max_total: usize) -> Self {
        Self {
            max_per_client,
            max_total,
            entries: VecDeque::new(),
            fingerprints: BTreeSet::new(),
            client_counts: BTreeMap::new(),
        }
    }

    fn record(&mut self, entry: Entry, now_s: u32) -> Result<(), &'static str> {
        self.expire(now_s);
        if self.fingerprints.contains(&entry.fingerprint) {
            return Err("Request is a replay; a ticket was used a second time");
        }

        // A full cache refuses new tokens, because evicting an entry early would allow its replay.
        let count = self.client_counts.get(&entry.client).copied().unwrap_or(0);
        if count >= self.max_per_client || self.entries.len() >= self.max_total {
            return Err("the replay cache is full; make clients reuse their connections");
        }
        self.insert(entry);
        Ok(())
    }

    fn insert(&mut self, entry: Entry) {
        if self.fingerprints.insert(entry.fingerprint) {
            *self.client_counts.entry(entry.client).or_default() += 1;
            self.entries.push_back(entry);
        }
    }

    fn expire(&mut self, now_s: u32) {
        while let Some(oldest) = self.entries.front().copied().filter(|it| it.expires_s < now_s) {
            self.entries.pop_front();
            self.fingerprints.remove(&oldest.fingerprint);
            let count = self.client_counts.entry(oldest.client).or_insert(1);
            *count -= 1;
            if *count == 0 {
                self.client_counts.remove(&oldest.client);
            }
        }

        // Release memory after a burst, but leave room to grow.
        if self.entries.capacity() > 4 * self.entries.len() {
            self.entries.shrink_to(2 * self.entries.len());
        }
    }

    fn export(&self) -> Vec<u8> {
        self.entries.iter().flat_map(|entry| entry.to_bytes()).collect()
    }

    fn import(&mut self, exported: &[u8]) {
        for bytes in exported.as_chunks().0 {
            self.insert(Entry::from_bytes(*bytes));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SKEW_S: u32 = 300;

    /// Returns the reason of a rejection, or "accepted".
    fn offer(cache: &mut ReplayCache, fingerprint: u64, client: &str, now_s: u32) -> &'static str {
        let entry = Entry::new(fingerprint, client, now_s, SKEW_S);
        cache.record(entry, now_s).err().unwrap_or("accepted")
    }

    #[test]
    fn replay_cache_keeps_a_token_while_it_is_valid() {
        let mut cache = ReplayCache::new(10, 10);
        assert_eq!(offer(&mut cache, 1, "alice", 1000), "accepted");
        // The second time is after a step back of the clock.
        for now_s in [1000, 5, 1000 + 2 * SKEW_S] {
            assert!(offer(&mut cache, 1, "alice", now_s).contains("replay;"), "{now_s}");
        }
        cache.expire(1000 + 3 * SKEW_S);
        assert!(cache.fingerprints.is_empty() && cache.client_counts.is_empty());
        assert_eq!(cache.entries.capacity(), 0);
    }

    #[test]
    fn replay_cache_never_evicts_and_limits_each_client() {
        let mut cache = ReplayCache::new(2, 3);
        for (fingerprint, client, now_s, expected) in [
            (1, "alice", 0, "accepted"),
            (2, "alice", 0, "accepted"),
            (3, "alice", 0, "is full"),
            (4, "bob", 0, "accepted"),
            (5, "carol", 0, "is full"),
            (1, "alice", 0, "replay;"),
            (6, "alice", 3 * SKEW_S, "accepted"),
        ] {
            let outcome = offer(&mut cache, fingerprint, client, now_s);
            assert!(outcome.contains(expected), "{fingerprint}: {outcome}");
        }
    }

    #[test]
    fn an_import_keeps_fingerprints_limits_and_expiry() {
        let (mut old, mut new) = (ReplayCache::new(1, 9), ReplayCache::new(1, 9));
        assert_eq!(offer(&mut old, u64::MAX, "alice", 1000), "accepted");
        new.import(&old.export());
        assert!(offer(&mut new, u64::MAX, "alice", 1000 + 2 * SKEW_S).contains("replay;"));
        assert!(offer(&mut new, 2, "alice", 1000).contains("is full"));
        assert_eq!(offer(&mut new, 2, "alice", 1000 + 3 * SKEW_S), "accepted");
    }
}
