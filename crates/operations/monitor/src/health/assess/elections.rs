//! The health check `elections`: the leader changes too often.

use super::{DraftFinding, age_ms};
use crate::health::{Facts, Kind, Severity};

/// More leader changes than this within [`ELECTION_WINDOW_MS`] are a finding.
const MAX_ELECTIONS: usize = 3;
const ELECTION_WINDOW_MS: u64 = 900_000;

pub(super) fn finding(facts: &Facts) -> Option<DraftFinding> {
    let recent: Vec<u64> = facts
        .service
        .leader_changes_ms
        .iter()
        .copied()
        .filter(|at_ms| age_ms(facts, *at_ms) < ELECTION_WINDOW_MS)
        .collect();
    if recent.len() <= MAX_ELECTIONS || facts.ensemble.is_none() {
        return None;
    }

    let message = format!(
        "the leader has changed {} times in {} minutes",
        recent.len(),
        ELECTION_WINDOW_MS / 60_000
    );
    let remedy =
        "check the leader's host, disk and network; the logs give the reason for each election";
    Some(DraftFinding::new(Kind::Elections, Severity::Warning, message, remedy).since(recent[0]))
}
