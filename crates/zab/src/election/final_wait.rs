//! How long a server waits for a better vote once a quorum shares its proposal.
//!
//! A distant voter's better vote can arrive just as this wait ends: in time for the winner, but too
//! late for its followers. That round fails (`failed-leader-abandoned-early`), and with the same
//! distances so would every later one. A longer wait includes the vote.

/// The limit on doublings, which makes 1.6 s of the default.
const MAX_DOUBLINGS: u32 = 3;

#[derive(Debug, Default)]
pub(super) struct FinalWait {
    /// The decisions that a better vote has overturned, since this server last had an established leader.
    splits: u32,
}

impl FinalWait {
    pub(super) fn record_split(&mut self) {
        self.splits = self.splits.saturating_add(1);
    }

    /// Returns the wait. A single split is common after a failure, and does not lengthen it.
    pub(super) fn duration_ms(&self, configured_ms: u64) -> u64 {
        configured_ms.saturating_mul(1 << self.splits.saturating_sub(1).min(MAX_DOUBLINGS))
    }
}
