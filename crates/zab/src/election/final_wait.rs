//! How long a server waits for a better vote once a quorum shares its proposal.
//!
//! A distant voter's better vote can arrive just as this wait ends: in time for the winner, but too
//! late for its followers. That round fails (`failed-leader-abandoned-early`), and with the same
//! distances so would every later one. A longer wait includes the vote.
//!
//! A server that waits longer than the others can make a round fail too, because they give up on a
//! leader that is still LOOKING. So the extension is short, and applies to one round only.

/// What is added to the configured wait.
const EXTENSION_MS: u64 = 200;

#[derive(Debug, Default)]
pub(super) struct FinalWait {
    /// Whether a better vote has overturned a decision since the last extension.
    has_split: bool,
    /// The round in which the wait is extended.
    extended_round: Option<i64>,
}

impl FinalWait {
    /// Extends the next round after every second split. A single one is common after a failure.
    pub(super) fn record_split(&mut self, round: i64) {
        if self.has_split {
            self.extended_round = Some(round.wrapping_add(1));
        }
        self.has_split = !self.has_split;
    }

    pub(super) fn extension_ms(&self, round: i64) -> u64 {
        if self.extended_round == Some(round) { EXTENSION_MS } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_round_after_every_second_split_is_extended() {
        let mut wait = FinalWait::default();
        let mut extensions = Vec::new();

        for round in 1..=8 {
            extensions.push(wait.extension_ms(round));
            if round <= 5 {
                wait.record_split(round);
            }
        }

        assert_eq!(extensions, [0, 0, 200, 0, 200, 0, 0, 0]);
    }
}
