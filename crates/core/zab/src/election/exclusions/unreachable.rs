//! Elected leaders whose quorum port did not answer (`unreachable-is-avoided`).
//!
//! Such a server still votes over its election port, and would win every election. So votes for it
//! are ignored for a moment, in which the others can elect one of themselves. That is as safe as a
//! partition of that server. If there is no quorum without it, it gets another try.

use crate::config::quorum::Sid;
use crate::timers::{AVOID_EARLIER_MS, AVOID_MS, CONNECT_TIMEOUT_MS, UNREACHABLE_TTL_MS};
use oxkeeper_proto::mutant;
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(super) struct UnreachableLeaders {
    /// The time of each server's last failure. It includes this server if nobody connected to it.
    failed_ms: BTreeMap<Sid, u64>,
    /// The number of failures since this server last served.
    failures: u32,
    /// When the current election began.
    began_ms: u64,
    /// How long the current election had taken at the last [`Self::advance`].
    elapsed_ms: u64,
}

impl UnreachableLeaders {
    /// Records that the quorum port of an elected leader could not be reached.
    pub(super) fn add(&mut self, now_ms: u64, leader: Sid) {
        if !mutant!(UnreachableReelected) {
            self.failed_ms.insert(leader, now_ms);
            self.failures = self.failures.saturating_add(1);
        }
    }

    /// Returns how long a learner may take to connect. The time doubles with each failure, since
    /// the cause may be a slow name server.
    pub(super) fn connect_timeout_ms(&self) -> u64 {
        CONNECT_TIMEOUT_MS << self.failures.min(16)
    }

    /// Records that this server serves under a leader.
    pub(super) fn mark_reachable(&mut self, leader: Sid) {
        self.failed_ms.remove(&leader);
        self.failures = 0;
    }

    pub(super) fn begin_election(&mut self, now_ms: u64) {
        self.failed_ms.retain(|_, at_ms| now_ms < *at_ms + UNREACHABLE_TTL_MS);
        self.began_ms = now_ms;
        self.elapsed_ms = 0;
    }

    /// Returns the next time at which votes for an avoided server count again, and
    /// [`Self::advance`] should be called; `u64::MAX` if there is none.
    pub(super) fn next_timer_ms(&self) -> u64 {
        if self.failed_ms.is_empty() {
            return u64::MAX;
        }

        let next_ms = [AVOID_EARLIER_MS, AVOID_MS].into_iter().find(|ms| *ms > self.elapsed_ms);
        next_ms.map_or(u64::MAX, |ms| self.began_ms + ms)
    }

    pub(super) fn advance(&mut self, now_ms: u64) {
        self.elapsed_ms = now_ms.saturating_sub(self.began_ms);
    }

    /// Returns whether votes for this server are still ignored in the current election.
    pub(super) fn is_avoided(&self, sid: Sid) -> bool {
        self.failed_ms.get(&sid).is_some_and(|at_ms| {
            let is_last = self.failed_ms.values().all(|other_ms| other_ms <= at_ms);
            self.elapsed_ms < if is_last { AVOID_MS } else { AVOID_EARLIER_MS }
        })
    }

    /// Returns whether a server was avoided, and nobody else has been elected in that time.
    pub(super) fn is_due_for_retry(&self, sid: Sid) -> bool {
        !self.is_avoided(sid) && self.failed_ms.contains_key(&sid)
    }
}
