//! Explains an election that waits for the voters of a pending configuration, which is one that was
//! proposed but is not known to be committed. The active configuration may not list these voters,
//! so an operator would not know that they are needed.

use super::joining::{SHORTEN_ADVICE, servers_are};
use super::members::presence;
use crate::health::{EnsembleFacts, Facts, MemberState};
use oxkeeper_zab::{JoinStep, Sid};

/// Returns what to do about the wait that [`describe_wait`] has found.
pub(super) fn remedy(ensemble: &EnsembleFacts) -> String {
    // After a start with an old dynamic file, the current configuration counts as pending. Only a
    // committed configuration has a file with its version.
    let has_dynamic_file = ensemble.config.version != 0 && !ensemble.has_auto_reconfig;
    let old_file_advice = match &ensemble.pending_config {
        Some(pending) if has_dynamic_file => format!(
            "If any member has a file that ends in .dynamic.{:x}, this server names an old dynamic \
             file: set dynamicConfigFile to that current one, and restart. ",
            pending.version
        ),
        _ => String::new(),
    };
    format!("start the missing servers. {old_file_advice}{SHORTEN_ADVICE}")
}

/// Returns what the election waits for, if a pending configuration has no quorum.
pub(super) fn describe_wait(facts: &Facts, ensemble: &EnsembleFacts) -> Option<String> {
    let pending = ensemble.pending_config.as_ref()?;
    // If the members are the same, as when a leader gives the initial configuration its version,
    // `no-quorum` already names them.
    if ensemble.waiting?.step != JoinStep::Electing || pending.is_same(&ensemble.config) {
        return None;
    }

    let is_missing = |sid: Sid| {
        if sid == ensemble.me {
            return false;
        }
        let (state, _since_ms) = presence(facts, ensemble, sid, None);
        state == MemberState::Missing
    };
    if pending.quorum().is_reached(|sid| !is_missing(sid)) {
        return None;
    }

    let missing: Vec<Sid> = pending.voters().filter(|sid| is_missing(*sid)).collect();
    Some(format!(
        "the election needs a quorum of the pending configuration {:x}, but {} missing",
        pending.version,
        servers_are(&missing)
    ))
}

#[cfg(test)]
mod tests {
    use super::super::tests::{changed, found, member};
    use super::*;
    use crate::health::{Kind, Severity};
    use oxkeeper_zab::{Config, Role};

    /// Server 1, which is connected to servers 2 to 4 unless they are `down`.
    fn with_pending(role: Role, voters: &[i64], down: &[i64]) -> Facts {
        let lines: Vec<String> = voters.iter().map(|sid| format!("server.{sid}=h:1:2")).collect();
        let pending = Config::parse(&format!("{}\nversion=1f", lines.join("\n")));
        changed(member(role), |_, ensemble| {
            ensemble.pending_config = Some(pending.expect("a configuration"));
            for sid in down {
                ensemble.contacts.get_mut(&Sid(*sid)).expect("a contact").is_connected = false;
            }
        })
    }

    fn message(facts: &Facts) -> Option<String> {
        describe_wait(facts, facts.ensemble.as_ref().expect("a member"))
    }

    #[test]
    fn election_names_the_pending_configuration_and_its_missing_voters() {
        let facts = with_pending(Role::Looking, &[1, 4, 5], &[4]);
        assert_eq!(
            message(&facts).expect("a wait"),
            "the election needs a quorum of the pending configuration 1f, but servers 4 and 5 are \
             missing"
        );
        assert!(found(&facts).contains(&(Kind::Electing, Severity::Critical, None)));

        let kinds = found(&with_pending(Role::Looking, &[1, 5], &[2, 3]));
        assert!(kinds.contains(&(Kind::NoQuorum, Severity::Critical, None)), "{kinds:?}");
        assert!(kinds.contains(&(Kind::Electing, Severity::Critical, None)), "{kinds:?}");
    }

    #[test]
    fn pending_configuration_is_not_blamed_if_it_delays_no_election() {
        assert_eq!(message(&with_pending(Role::Looking, &[1, 4, 5], &[])), None);
        assert_eq!(message(&with_pending(Role::Leading, &[1, 4, 5], &[4])), None);
    }
}
