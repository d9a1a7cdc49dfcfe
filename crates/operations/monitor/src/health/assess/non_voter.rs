//! The health check `non-voter`. A server that the ensemble does not list still follows, and `srvr`
//! calls it a follower, so an operator would count on a vote that it does not have.
//!
//! An observer is not reported, even if only its own `zoo.cfg` lists it. One that was removed from
//! the ensemble is. Only the server itself reports this check, so it does not cover ZooKeeper
//! servers.

use super::membership::ROLLOUT_GRACE_MS;
use super::{DraftFinding, HealthHistory, grace_period_ms, server_lines, waited_ms};
use crate::health::{EnsembleFacts, Facts, Kind, Severity};
use oxkeeper_zab::Role;

const REMEDY: &str = "do not count it towards the quorum. Stop it if it was removed; otherwise add \
                      it with reconfig, or to the server.N lines of all members";

pub(super) fn finding(facts: &Facts, history: &mut HealthHistory) -> Option<DraftFinding> {
    let ensemble = facts.ensemble.as_ref()?;
    if !facts.service.is_serving || !follows_without_vote(ensemble) {
        history.non_voter_since_ms = None;
        return None;
    }
    let since_ms = *history.non_voter_since_ms.get_or_insert(facts.now.mono_ms);

    // While `oxkeeper.autoReconfig` is waiting, the check `membership` already reports the cause. A
    // server that is stopping needs no finding.
    if facts.service.is_stopping || facts.membership_wait.is_some() {
        return None;
    }

    // It is normal to follow without a vote for a short time: before a reconfiguration adds the
    // server, and after one has removed it.
    let grace_ms =
        if ensemble.has_auto_reconfig { ROLLOUT_GRACE_MS } else { grace_period_ms(facts) };
    if waited_ms(facts, since_ms) <= grace_ms {
        return None;
    }

    let message = format!("server {} follows the leader but is not a voter", ensemble.me);
    Some(DraftFinding::new(Kind::NonVoter, Severity::Warning, message, REMEDY).since(since_ms))
}

pub(super) fn follows_without_vote(ensemble: &EnsembleFacts) -> bool {
    // As in ZooKeeper, an observer takes the role of a follower when it adopts a configuration that
    // does not list it. Such a server was never meant to vote, so it is not reported.
    if ensemble.role != Role::Following || ensemble.is_unlisted_observer {
        return false;
    }

    // Without dynamic reconfiguration each server keeps its own `server.N` lines, and those of the
    // leader decide who votes.
    let leader_config = ensemble.leader.and_then(|sid| server_lines::comparable(ensemble, sid));
    !ensemble.config.is_voter(ensemble.me)
        || leader_config.is_some_and(|config| !config.is_voter(ensemble.me))
}

#[cfg(test)]
mod tests {
    use super::super::tests::{announce, changed, member};
    use super::*;
    use oxkeeper_zab::Sid;
    use oxkeeper_zab::membership::Wait;

    const WITHOUT_ME: &str = "server.2=b:2888:3888\nserver.3=c:2888:3888";

    fn removed() -> Facts {
        changed(member(Role::Following), |_, ensemble| {
            ensemble.config.members.remove(&Sid(1));
            ensemble.config.version = 7;
        })
    }

    fn is_reported_after(mut facts: Facts, seconds: u64) -> bool {
        let mut history = HealthHistory::default();
        assert!(finding(&facts, &mut history).is_none());
        facts.now.mono_ms += seconds * 1000;
        finding(&facts, &mut history).is_some()
    }

    #[test]
    fn removed_follower_is_reported_after_the_grace_period() {
        assert!(!is_reported_after(removed(), 3));
        assert!(is_reported_after(removed(), 4));
    }

    #[test]
    fn grace_period_begins_again_with_each_removal() {
        let mut history = HealthHistory::default();
        for (seconds, mut facts) in [(0, removed()), (9, member(Role::Following)), (10, removed())]
        {
            facts.now.mono_ms += seconds * 1000;
            assert!(finding(&facts, &mut history).is_none(), "after {seconds} s");
        }
    }

    #[test]
    fn voters_and_configured_observers_are_not_reported() {
        let observer = changed(member(Role::Observing), |_, ensemble| ensemble.me = Sid(4));
        let unlisted = changed(removed(), |_, ensemble| ensemble.is_unlisted_observer = true);
        let stopping = changed(removed(), |facts, _| facts.service.is_stopping = true);
        for facts in [member(Role::Leading), member(Role::Following), observer, unlisted, stopping]
        {
            assert!(!is_reported_after(facts, 3600));
        }
    }

    #[test]
    fn static_lines_of_the_leader_decide_who_votes() {
        let omitted_by = |sid, text: &str| {
            changed(member(Role::Following), |_, ensemble| announce(ensemble, sid, text))
        };
        assert!(is_reported_after(omitted_by(3, WITHOUT_ME), 4));
        assert!(!is_reported_after(omitted_by(2, WITHOUT_ME), 4));
        assert!(!is_reported_after(omitted_by(3, &format!("{WITHOUT_ME}\nversion=7")), 4));
    }

    #[test]
    fn automatic_reconfiguration_has_time_to_add_the_server() {
        let joining = changed(removed(), |_, ensemble| ensemble.has_auto_reconfig = true);
        assert!(!is_reported_after(joining.clone(), 180));
        assert!(is_reported_after(joining.clone(), 181));

        let surplus = Facts { membership_wait: Some(Wait::Surplus(2)), ..joining };
        assert!(!is_reported_after(surplus, 3600));
    }
}
