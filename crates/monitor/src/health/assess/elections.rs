//! The health check `elections`: the leader changes too often.

use super::{DraftFinding, age_ms};
use crate::health::{Facts, Kind, Severity};

/// More terms than this within the period mean that leaders do not last.
const MAX_ELECTIONS: usize = 3;
const ELECTION_WINDOW_MS: u64 = 900_000;

pub(super) fn frequent_elections(facts: &Facts) -> Option<DraftFinding> {
    let recent: Vec<u64> = facts
        .service
        .leader_changes_ms
        .iter()
        .copied()
        .filter(|at_ms| age_ms(facts, *at_ms) < ELECTION_WINDOW_MS)
        .collect();
    let first_ms =
        *recent.first().filter(|_| recent.len() > MAX_ELECTIONS && facts.ensemble.is_some())?;
    let message = format!(
        "the leader has changed {} times in {} minutes",
        recent.len(),
        ELECTION_WINDOW_MS / 60_000
    );
    let remedy =
        "check the leader's host, disk and network; the logs give the reason for each election";
    Some(DraftFinding::new(Kind::Elections, Severity::Warning, message, remedy).since(first_ms))
}
