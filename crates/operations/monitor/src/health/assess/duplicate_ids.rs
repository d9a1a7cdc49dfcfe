//! The health check `duplicate-id`: names the servers that are refused because they have claimed
//! the id of a running member.

use super::{DraftFinding, MAX_NOTIFICATION_INTERVAL_MS, age_ms};
use crate::health::{Facts, Kind, Severity};
use oxkeeper_zab::Sid;

/// A server that is refused for its id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DuplicateId {
    /// The id that it claims.
    pub sid: Sid,
    /// The election address that it announces.
    pub address: String,
    /// When it last tried to connect.
    pub last_ms: u64,
}

pub(super) fn finding(facts: &Facts, duplicate: &DuplicateId) -> DraftFinding {
    let DuplicateId { sid, address, last_ms } = duplicate;
    let message = format!(
        "the server at {address} is refused: it has claimed the id {sid} while server {sid} was \
         running at its listed address"
    );
    let remedy = format!(
        "stop it, or correct its myid and zoo.cfg. If it is to replace server {sid}, stop that one \
         and change the line server.{sid} on all members"
    );

    // The refusal lasts, but needs no action once the server has stopped trying.
    let is_running = age_ms(facts, *last_ms) < 2 * MAX_NOTIFICATION_INTERVAL_MS;
    let severity = if is_running { Severity::Warning } else { Severity::Note };
    DraftFinding::new(Kind::DuplicateId, severity, message, remedy).with_subject(address)
}

#[cfg(test)]
mod tests {
    use super::super::tests::{found, member};
    use super::*;
    use oxkeeper_zab::Role;

    #[test]
    fn duplicate_is_a_warning_while_it_tries_to_connect() {
        for (age_ms, severity) in [(0, Severity::Warning), (600_000, Severity::Note)] {
            let mut facts = member(Role::Following);
            let last_ms = facts.now.mono_ms;
            facts.now.mono_ms += age_ms;

            let duplicate = DuplicateId { sid: Sid(3), address: "copy:3888".to_owned(), last_ms };
            facts.ensemble.as_mut().expect("a member").duplicate_ids.push(duplicate);
            assert!(found(&facts).contains(&(Kind::DuplicateId, severity, None)), "{age_ms}");
        }
    }
}
