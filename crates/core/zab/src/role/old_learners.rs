//! Learners on an older ZooKeeper, which may be unable to read what this server has logged.
//!
//! Such a learner fails during its catch-up, reconnects within milliseconds and fails again. So
//! the leader counts these failures, delays the next attempt, and reports the learner.

use crate::config::quorum::Sid;
use crate::timers::{MAX_SYNC_RETRY_MS, MIN_SYNC_RETRY_MS};
use std::collections::BTreeMap;

/// Failures in a row from which a learner is delayed and reported. Fewer also happen when a
/// learner is restarted.
const FAILURE_THRESHOLD: u32 = 3;
/// Bounds the table, since a server outside the configuration can claim any server id.
const MAX_LEARNERS: usize = 1024;

/// The consecutive failures of one learner on ZooKeeper.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SyncFailures {
    /// The number of consecutive failures.
    pub count: u32,
    /// When the last failure happened, milliseconds.
    pub last_ms: u64,
    /// Whether the learner may have been restarted since, and so repaired.
    pub has_reconnected: bool,
    /// Whether the learner runs ZooKeeper 3.4.
    pub is_3_4: bool,
}

impl SyncFailures {
    /// Returns when the next attempt is allowed, if the failures are persistent.
    pub fn retry_ms(&self) -> Option<u64> {
        let doublings = self.count.checked_sub(FAILURE_THRESHOLD)?;
        Some(self.last_ms + (MIN_SYNC_RETRY_MS << doublings.min(16)).min(MAX_SYNC_RETRY_MS))
    }

    /// Returns whether the next catch-up has to wait. It waits only briefly if the leader has no
    /// quorum, or if the learner may have been repaired.
    pub(crate) fn should_delay(&self, now_ms: u64, has_quorum: bool) -> bool {
        let is_urgent = !has_quorum || self.has_reconnected;
        self.retry_ms().is_some_and(|retry_ms| {
            now_ms < if is_urgent { self.last_ms + MIN_SYNC_RETRY_MS } else { retry_ms }
        })
    }
}

/// The learners on ZooKeeper whose last catch-up has failed. It outlasts a term, since a leader
/// that needs them for its quorum is elected again and again.
#[derive(Debug, Default)]
pub(crate) struct FailingLearners(BTreeMap<Sid, SyncFailures>);

impl FailingLearners {
    pub(crate) fn record_failure(&mut self, now_ms: u64, sid: Sid, is_3_4: bool) {
        let has_room = self.0.len() < MAX_LEARNERS || self.0.contains_key(&sid);
        if has_room {
            let failures = self.0.entry(sid).or_default();
            let count = failures.count.saturating_add(1);
            *failures = SyncFailures { count, last_ms: now_ms, has_reconnected: false, is_3_4 };
        }
    }

    /// Records a new election connection. A learner keeps its election connection open while its
    /// catch-ups fail, so a new one suggests a restart.
    pub(crate) fn record_reconnect(&mut self, sid: Sid) {
        self.0.entry(sid).and_modify(|failures| failures.has_reconnected = true);
    }

    pub(crate) fn record_success(&mut self, sid: Sid) {
        self.0.remove(&sid);
    }

    /// Returns the failures of a learner, if they are persistent.
    pub(crate) fn persistent_failures(&self, sid: Sid) -> Option<&SyncFailures> {
        self.0.get(&sid).filter(|it| it.count >= FAILURE_THRESHOLD)
    }

    pub(crate) fn all(&self) -> &BTreeMap<Sid, SyncFailures> {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sync_backoff_starts_at_the_third_failure_and_doubles_up_to_a_limit() {
        let retry_ms = |count| SyncFailures { count, last_ms: 5, ..Default::default() }.retry_ms();
        assert_eq!(
            [1, 2, 3, 4, 9, u32::MAX].map(retry_ms),
            [None, None, Some(1_005), Some(2_005), Some(10_005), Some(10_005)]
        );
    }

    #[test]
    fn sync_backoff_is_one_second_for_a_needed_or_restarted_learner() {
        let failures = SyncFailures { count: 9, ..Default::default() };
        let restarted = SyncFailures { has_reconnected: true, ..failures };
        let end_ms =
            |it: SyncFailures, has_quorum| (0..).find(|ms| !it.should_delay(*ms, has_quorum));
        assert_eq!(
            [end_ms(failures, true), end_ms(failures, false), end_ms(restarted, true)],
            [Some(10_000), Some(1_000), Some(1_000)]
        );
    }
}
