//! How long a server waits for a better vote once a quorum shares its proposal.
//!
//! A distant voter's better vote can arrive just as this wait ends: in time for the winner, but too
//! late for its followers. That round fails (`failed-leader-abandoned-early`), and with the same
//! distances so would every later one. A longer wait includes the vote.
//!
//! A server that waits longer than the others can make a round fail too, because they give up on a
//! leader that is still LOOKING. So the extension is short, and applies to even rounds only, which
//! are the same on all servers.

/// What is added to the configured wait.
const EXTENSION_MS: u64 = 200;

#[derive(Debug, Default)]
pub(super) struct FinalWait {
    /// How often a better vote has overturned a decision since this server last served.
    splits: u32,
}

impl FinalWait {
    pub(super) fn record_split(&mut self) {
        self.splits = self.splits.saturating_add(1);
    }

    /// A single split is common after a failure, and changes nothing.
    pub(super) fn has_repeated_splits(&self) -> bool {
        self.splits >= 2
    }

    pub(super) fn extension_ms(&self, round: i64) -> u64 {
        if self.has_repeated_splits() && round % 2 == 0 { EXTENSION_MS } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_two_splits_all_servers_extend_the_same_rounds() {
        let mut wait = FinalWait::default();

        for expected in [[0; 4], [0, 200, 0, 200], [0, 200, 0, 200]] {
            wait.record_split();
            assert_eq!([5, 6, 7, 8].map(|round| wait.extension_ms(round)), expected);
        }
    }
}
