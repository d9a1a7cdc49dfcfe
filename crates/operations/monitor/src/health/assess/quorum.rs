//! Reports on a leader which voters it can count on, so that `status` can tell how many more may
//! fail.

use super::lag;
use crate::health::{EnsembleFacts, Facts, MemberHealth, MemberState};
use oxkeeper_admin_api::health::Quorum;
use oxkeeper_zab::Role;

/// Returns `None` unless this server leads and serves.
pub(super) fn describe(facts: &Facts, members: &[MemberHealth]) -> Option<Quorum> {
    let ensemble = facts.ensemble.as_ref()?;
    if ensemble.role != Role::Leading || !facts.service.is_serving {
        return None;
    }

    let mut in_sync = Vec::new();
    let mut is_disputed = false;
    for member in members {
        if ensemble.config.is_voter(member.sid) && is_in_sync(facts, ensemble, member) {
            in_sync.push(member.sid.0);
            is_disputed |= member.has_same_voters == Some(false);
        }
    }

    let config = &ensemble.config;
    let rule = if ensemble.pending_config.as_ref().is_some_and(|it| !it.is_same(config)) {
        Quorum::RECONFIGURATION
    } else if config.is_hierarchical() {
        Quorum::GROUPS
    } else if ensemble.has_oracle && config.quorum().has_two_voters() {
        Quorum::ORACLE
    } else if is_disputed {
        Quorum::DISPUTED
    } else {
        Quorum::MAJORITY
    };
    Some(Quorum { rule: rule.to_owned(), in_sync })
}

/// Returns whether a member is the leader, or acknowledges its proposals in time.
fn is_in_sync(facts: &Facts, ensemble: &EnsembleFacts, member: &MemberHealth) -> bool {
    if member.is_self {
        return true;
    }

    // A server whose own configuration makes it an observer acknowledges nothing.
    let is_follower = ensemble.learners.iter().any(|it| it.sid == member.sid && !it.is_observer);
    let is_late = ensemble.learner_lags.get(&member.sid).is_some_and(|it| lag::is_late(facts, it));
    is_follower && member.presence == MemberState::Up && !is_late
}

#[cfg(test)]
mod tests {
    use super::super::tests::{announce, changed, lag_of, member, seconds_ago, standalone_facts};
    use super::super::{HealthHistory, assess};
    use super::*;
    use oxkeeper_zab::{Config, Sid};

    type Change = fn(&mut EnsembleFacts);

    fn quorum_after(change: Change) -> Quorum {
        let facts = changed(member(Role::Leading), |_, ensemble| change(ensemble));
        assess(&facts, &mut HealthHistory::default()).quorum.expect("a leader reports it")
    }

    #[test]
    fn only_voters_that_acknowledge_in_time_are_in_sync() {
        let cases: [(&str, Change, &[i64]); 7] = [
            ("healthy", |_| {}, &[1, 2, 3]),
            ("short lag", |it| it.learner_lags.extend([(Sid(2), lag_of(1))]), &[1, 2, 3]),
            ("long lag", |it| it.learner_lags.extend([(Sid(2), lag_of(4))]), &[1, 3]),
            ("disconnected", |it| it.learners.retain(|learner| learner.sid != Sid(2)), &[1, 3]),
            ("synchronising", |it| it.learners[0].is_synced = false, &[1, 3]),
            ("silent", |it| it.learners[0].heard_ms = seconds_ago(4), &[1, 3]),
            ("observing", |it| it.learners[0].is_observer = true, &[1, 3]),
        ];
        for (name, change, expected) in cases {
            assert_eq!(quorum_after(change).in_sync, expected, "{name}");
        }
    }

    #[test]
    fn rule_is_majority_only_if_counting_voters_is_enough() {
        fn pend(ensemble: &mut EnsembleFacts, removed: i64) {
            let mut pending = Config { version: 9, ..ensemble.config.clone() };
            pending.members.remove(&Sid(removed));
            ensemble.pending_config = Some(pending);
        }
        fn use_oracle(ensemble: &mut EnsembleFacts, removed: i64) {
            ensemble.has_oracle = true;
            ensemble.config.members.remove(&Sid(removed));
        }

        let cases: [(Change, &str); 7] = [
            (|_| {}, Quorum::MAJORITY),
            (|it| pend(it, 3), Quorum::RECONFIGURATION),
            // Only the version is new.
            (|it| pend(it, 9), Quorum::MAJORITY),
            (|it| it.config.groups = vec![(1, vec![Sid(1), Sid(2), Sid(3)])], Quorum::GROUPS),
            (|it| use_oracle(it, 3), Quorum::ORACLE),
            // Three voters do not ask the oracle.
            (|it| use_oracle(it, 4), Quorum::MAJORITY),
            (|it| announce(it, 3, "server.1=a:1:2\nserver.3=c:1:2"), Quorum::DISPUTED),
        ];
        for (index, (change, expected)) in cases.into_iter().enumerate() {
            assert_eq!(quorum_after(change).rule, expected, "case {index}");
        }
    }

    #[test]
    fn only_a_serving_leader_reports_its_quorum() {
        let elected = changed(member(Role::Leading), |facts, _| facts.service.is_serving = false);
        for facts in [standalone_facts(), member(Role::Following), member(Role::Looking), elected] {
            assert_eq!(assess(&facts, &mut HealthHistory::default()).quorum, None);
        }
    }
}
