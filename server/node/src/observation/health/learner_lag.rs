//! Measures how far each learner is behind, on this server's clock alone.
//!
//! A PING carries the zxid of the last transaction that was sent before it. Every learner,
//! including ZooKeeper's and observers, returns that zxid, and so shows what it has received. A
//! follower's ACKs show what it has logged.

use oxkeeper_monitor::health::LearnerLag;
use oxkeeper_proto::Zxid;
use oxkeeper_zab::{LearnerView, LinkId, Sid};
use std::collections::{BTreeMap, VecDeque};

/// The minimum interval between two entries of `LagTracker::sent`.
const SAMPLE_INTERVAL_MS: u64 = 500;
/// The limit on entries of `LagTracker::sent`. They cover at least an hour; a lag that is longer
/// than the entries cover is reported too low.
const MAX_SAMPLES: usize = 7_200;

#[derive(Default)]
pub(super) struct LagTracker {
    /// Ascending zxids, each with a time by which it had been sent.
    sent: VecDeque<(Zxid, u64)>,
    links: BTreeMap<LinkId, LinkProgress>,
}

struct LinkProgress {
    /// When the learner was first seen synchronised.
    joined_ms: u64,
    /// The last zxid that had been sent at `joined_ms`. The learner counts as having reached it,
    /// because a follower does not acknowledge each transaction that its synchronisation delivers.
    joined_at: Zxid,
    /// The highest zxid in the learner's PING replies; -1 before the first reply.
    received: Zxid,
}

impl LagTracker {
    pub(super) fn record_ping_reply(&mut self, link: LinkId, zxid: Zxid) {
        if let Some(progress) = self.links.get_mut(&link) {
            progress.received = progress.received.max(zxid);
        }
    }

    /// Returns the lag of each learner that has one. Call it about once a second, or more often.
    pub(super) fn sample(
        &mut self,
        now_ms: u64,
        last_sent: Zxid,
        learners: &[LearnerView],
    ) -> BTreeMap<Sid, LearnerLag> {
        self.record_sent(now_ms, last_sent);

        let mut known = std::mem::take(&mut self.links);
        let mut lags = BTreeMap::new();
        for learner in learners.iter().filter(|learner| learner.is_synced) {
            let new = LinkProgress { joined_ms: now_ms, joined_at: last_sent, received: Zxid(-1) };
            let progress = known.remove(&learner.link).unwrap_or(new);
            lags.extend(self.lag(now_ms, learner, &progress).map(|lag| (learner.sid, lag)));
            self.links.insert(learner.link, progress);
        }

        if self.links.is_empty() {
            self.sent = VecDeque::new();
        }
        lags
    }

    fn record_sent(&mut self, now_ms: u64, last_sent: Zxid) {
        let is_due =
            |(zxid, at_ms): &(Zxid, u64)| *zxid < last_sent && now_ms >= at_ms + SAMPLE_INTERVAL_MS;
        if self.sent.back().is_none_or(is_due) {
            if self.sent.len() == MAX_SAMPLES {
                self.sent.pop_front();
            }
            self.sent.push_back((last_sent, now_ms));
        }
    }

    /// Returns the lag of one learner, or `None` if it is not behind.
    fn lag(&self, now_ms: u64, learner: &LearnerView, link: &LinkProgress) -> Option<LearnerLag> {
        // Returns when the first sampled transaction after `position` had been sent, but no time
        // before the learner joined. A learner at `position` has been behind since then.
        let next_sent_ms = |position: Zxid| {
            let next = self.sent.partition_point(|(zxid, _)| *zxid <= position);
            self.sent.get(next).map(|(_, at_ms)| link.joined_ms.max(*at_ms))
        };

        // Observers send no ACKs for transactions, so only their PING replies show their position.
        let confirmed = if learner.is_observer { link.received } else { learner.acknowledged };
        let position = confirmed.max(link.joined_at);
        let unreceived_ms = next_sent_ms(link.received.max(confirmed));
        let since_ms = [unreceived_ms, next_sent_ms(position), learner.lags_since_ms]
            .into_iter()
            .flatten()
            .min()?;

        // Blame the follower's disk, and not the network, if it has received more than it has
        // acknowledged, and receiving accounts for less than half of its lag.
        let is_log_slow = link.received > confirmed
            && unreceived_ms.is_none_or(|at_ms| at_ms > since_ms.midpoint(now_ms));
        Some(LearnerLag { position, since_ms, is_log_slow })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends a transaction every second for 100 s, to a learner that receives and logs each so many
    /// seconds later. Returns the lag in seconds, and whether the log is its cause.
    fn lag_after(is_observer: bool, receives: i64, logs: i64) -> Option<(u64, bool)> {
        let mut tracker = LagTracker::default();
        let mut lags = BTreeMap::new();
        for second in 0..=100 {
            let now_ms = second as u64 * 1000;
            let learner = LearnerView {
                link: LinkId(1),
                sid: Sid(2),
                is_observer,
                is_synced: true,
                heard_ms: now_ms,
                acknowledged: Zxid(if is_observer { -1 } else { (second - logs).max(-1) }),
                lags_since_ms: None,
            };
            tracker.record_ping_reply(learner.link, Zxid(second - receives));
            lags = tracker.sample(now_ms, Zxid(second), &[learner]);
        }
        lags.get(&Sid(2)).map(|lag| (100 - lag.since_ms / 1000, lag.is_log_slow))
    }

    #[test]
    fn lag_is_measured_while_a_learner_makes_progress() {
        for is_observer in [false, true] {
            assert_eq!(lag_after(is_observer, 0, 0), None);
            assert_eq!(lag_after(is_observer, 31, 31), Some((30, false)));
        }
    }

    #[test]
    fn log_is_the_cause_if_it_accounts_for_most_of_the_lag() {
        assert_eq!(lag_after(false, 1, 31), Some((30, true)));
        assert_eq!(lag_after(false, 29, 31), Some((30, false)));
    }
}
