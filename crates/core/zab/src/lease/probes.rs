//! Schedules the probes between a server and the voters, and measures their round trips.
//!
//! A server probes with every heartbeat while its leader is in doubt. Otherwise it probes every two
//! seconds, so that firewalls and proxies keep the election connections open, and broken ones are
//! replaced before a failover needs them (`election-links-stay-open`).
//!
//! A *probe* is a heartbeat on an election connection that the receiver answers whatever its role.

use crate::config::quorum::Sid;
use crate::timers::{
    IDLE_PROBE_INTERVAL_MS, MAX_ROUND_TRIP_MS, MIN_ROUND_TRIP_MS, ROUND_TRIP_TTL_MS,
};
use oxkeeper_proto::mutant;
use std::collections::BTreeMap;

#[derive(Default)]
pub(crate) struct VoterProbes {
    /// When the voters were last probed.
    sent_ms: u64,
    /// The last probe that each voter has answered.
    samples: BTreeMap<Sid, Sample>,
}

struct Sample {
    sent_ms: u64,
    answered_ms: u64,
}

impl VoterProbes {
    pub(super) fn is_idle_probe_due(&self, now_ms: u64) -> bool {
        now_ms >= self.sent_ms + IDLE_PROBE_INTERVAL_MS && !mutant!(NoIdleProbes)
    }

    pub(super) fn record_sent(&mut self, now_ms: u64) {
        self.sent_ms = now_ms;
    }

    pub(super) fn record_reply(&mut self, now_ms: u64, voter: Sid, sent_ms: u64) {
        if sent_ms <= now_ms {
            self.samples.insert(voter, Sample { sent_ms, answered_ms: now_ms });
        }
    }

    /// Returns whether a voter has answered a probe that was sent at this time or later.
    pub(crate) fn has_answered_since(&self, voter: Sid, since_ms: u64) -> bool {
        self.samples.get(&voter).is_some_and(|sample| sample.sent_ms >= since_ms)
    }

    /// Returns the round trip to the most distant voter that has answered recently, or 0 if none
    /// has.
    pub(crate) fn max_round_trip_ms(&self, now_ms: u64) -> u64 {
        self.samples
            .values()
            .filter(|sample| now_ms < sample.answered_ms + ROUND_TRIP_TTL_MS)
            .map(|sample| sample.answered_ms - sample.sent_ms)
            .max()
            .map_or(0, |longest_ms| longest_ms.clamp(MIN_ROUND_TRIP_MS, MAX_ROUND_TRIP_MS))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_recent_round_trip_counts_up_to_a_cap() {
        let mut probes = VoterProbes::default();
        probes.record_reply(1300, Sid(1), 1000);
        probes.record_reply(5010, Sid(2), 5000);
        probes.record_reply(5010, Sid(3), u64::MAX);
        assert_eq!([6000, 8000, 12_000].map(|ms| probes.max_round_trip_ms(ms)), [300, 10, 0]);
        probes.record_reply(20_000, Sid(1), 13_000);
        assert_eq!(probes.max_round_trip_ms(20_000), MAX_ROUND_TRIP_MS);
    }
}
