//! Detects that an established leader cannot commit. PINGs carry the result to the health checks of
//! all servers; the protocol does not depend on it.
//!
//! The check runs once per PING round, which keeps it off the write path. It counts rounds rather
//! than time, so that a pause of this process counts as only one round.

use super::Leading;
use crate::learner::Learner;
use crate::shared::Shared;
use oxkeeper_proto::Zxid;

/// The shortest time without progress that counts as a stall, milliseconds. It is the default of
/// `fsync.warningthresholdms`.
const MIN_STALL_MS: u64 = 1000;

/// Returns how long work may wait without any progress until it counts as stalled, milliseconds.
#[must_use]
pub fn stall_threshold_ms(tick_ms: u64) -> u64 {
    tick_ms.max(MIN_STALL_MS)
}

/// Counts the rounds for which work has waited at one position.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct StallCounter {
    position: Option<Zxid>,
    rounds: u64,
}

impl StallCounter {
    /// Records how far the work is; `None` if there is none.
    fn observe(&mut self, position: Option<Zxid>) {
        let is_unchanged = position.is_some() && position == self.position;
        *self = Self { position, rounds: if is_unchanged { self.rounds + 1 } else { 0 } };
    }

    pub fn duration_ms(self, tick_ms: u64) -> u64 {
        self.rounds * tick_ms / 2
    }

    fn is_stall(self, tick_ms: u64) -> bool {
        self.duration_ms(tick_ms) >= stall_threshold_ms(tick_ms)
    }
}

impl Leading {
    /// Checks whether commits are stalled, or would be: if the voters whose logs still advance do
    /// not form a quorum, the next write cannot succeed.
    pub(super) fn check_commit_progress(&mut self, shared: &mut Shared) {
        if !self.is_established() || self.is_departing() {
            return;
        }
        let (history, tick_ms) = (&shared.history, shared.options.tick_ms);
        self.commits.observe(history.first_outstanding());
        self.own_log.observe(Some(history.durable()).filter(|zxid| *zxid < history.last_logged()));
        for learner in self.learners.iter_mut() {
            learner.log.observe(learner.unacknowledged.since_ms().map(|_| learner.durable));
        }
        let has_own_log = !self.own_log.is_stall(tick_ms);
        let logs = |learner: &Learner| learner.gets_broadcasts() && !learner.log.is_stall(tick_ms);
        let can_log = |sid| match sid == shared.me() {
            true => has_own_log,
            false => self.learners.iter().any(|learner| learner.sid == sid && logs(learner)),
        };
        // With an oracle, the leader needs no follower once it has been granted to continue alone.
        let can_commit = shared.is_quorum(can_log) || (shared.oracle == Some(true) && has_own_log);
        shared.is_stalled = self.commits.is_stall(tick_ms) || !can_commit;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_pending_work_without_progress_counts_as_stalled() {
        for (positions, tick_ms, is_stall) in [
            (&[None, None, None, None][..], 2000, false),
            (&[Some(1), Some(2), Some(3), Some(4)], 2000, false),
            (&[Some(1), Some(1)], 2000, false),
            (&[Some(1), Some(1), Some(1)], 2000, true),
            (&[Some(1), Some(1), Some(1), None], 2000, false),
            (&[Some(1), Some(1), Some(1), Some(2)], 2000, false),
            (&[Some(1); 4], 500, false),
            (&[Some(1); 5], 500, true),
        ] {
            let mut counter = StallCounter::default();
            positions.iter().for_each(|position| counter.observe(position.map(Zxid)));
            assert_eq!(counter.is_stall(tick_ms), is_stall, "{positions:?} {tick_ms}");
        }
    }
}
