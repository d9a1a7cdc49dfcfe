//! Decides whether each member of the ensemble is up, joining or missing, as far as this server
//! can tell.

use super::{HealthHistory, age_ms, grace_period_ms, lag, server_lines, waited_ms};
use crate::health::{DisplayRole, EnsembleFacts, Facts, MemberHealth, MemberState};
use oxkeeper_zab::{JoinStep, LearnerView, Member, MemberRole, Role, Sid};

/// Time that a newly started server needs to connect to its peers.
const FIRST_CONTACT_MS: u64 = 1_000;

/// Describes a member, and notes since when its state lasts.
pub(super) fn describe(
    facts: &Facts,
    ensemble: &EnsembleFacts,
    (sid, member): (Sid, &Member),
    history: &mut HealthHistory,
) -> MemberHealth {
    let is_self = sid == ensemble.me;
    let contact = ensemble.contacts.get(&sid);
    let learner = ensemble.learners.iter().find(|learner| learner.sid == sid);
    let (presence, began_ms) = match is_self {
        true if facts.service.is_serving => (MemberState::Up, Some(facts.service.since_ms)),
        true => (MemberState::Joining, Some(facts.service.since_ms)),
        false => presence(facts, ensemble, sid, learner),
    };
    let known = history
        .members
        .get(&sid)
        .filter(|(before, _)| *before == presence)
        .map(|(_, since_ms)| *since_ms);
    let since_ms = began_ms.or(known).unwrap_or(facts.now.mono_ms);
    history.members.insert(sid, (presence, since_ms));
    let is_upstream = ensemble.leader == Some(sid) && !is_self;
    let by_link = learner
        .map(|learner| learner.heard_ms)
        .or_else(|| ensemble.last_leader_contact_ms.filter(|_| is_upstream));
    let last_contact_ms = if is_self {
        Some(facts.now.mono_ms)
    } else {
        by_link.max(contact.and_then(|contact| contact.last_contact_ms))
    };
    let wall = |mono_ms: u64| facts.now.wall_ms - age_ms(facts, mono_ms) as i64;
    MemberHealth {
        sid,
        is_self,
        presence,
        role: match member.role {
            MemberRole::Observer => DisplayRole::Observer,
            MemberRole::Participant
                if ensemble.leader == Some(sid) && presence != MemberState::Missing =>
            {
                DisplayRole::Leader
            }
            MemberRole::Participant => DisplayRole::Follower,
        },
        since_ms: wall(since_ms),
        last_contact_ms: last_contact_ms.map(wall),
        lag_txns: learner.and_then(|learner| lag::txn_count(facts, ensemble, learner)),
        has_same_voters: if is_self {
            Some(true)
        } else {
            server_lines::has_same_voters(ensemble, sid)
        },
        address: member
            .addresses
            .first()
            .map_or_else(String::new, |address| address.quorum().to_string()),
        client: member.client.as_ref().map_or_else(String::new, ToString::to_string),
        secure_client: member.secure_client.as_ref().map_or_else(String::new, ToString::to_string),
    }
}

/// Returns the state of another member, and when it began if the facts say so.
pub(super) fn presence(
    facts: &Facts,
    ensemble: &EnsembleFacts,
    sid: Sid,
    learner: Option<&LearnerView>,
) -> (MemberState, Option<u64>) {
    let grace_period_ms = grace_period_ms(facts);
    let contact = ensemble.contacts.get(&sid);
    if let Some(learner) = learner {
        // A learner says nothing while it waits for its leader or loads a snapshot, and nothing
        // before this leader has begun to ask it.
        let is_pinged = learner.is_synced && facts.service.is_serving;
        let silent_ms = waited_ms(facts, learner.heard_ms.max(facts.service.since_ms));
        return match learner {
            _ if is_pinged && silent_ms > grace_period_ms => {
                (MemberState::Missing, Some(learner.heard_ms))
            }
            _ if learner.is_synced => (MemberState::Up, None),
            _ => (MemberState::Joining, None),
        };
    }
    let is_leader = ensemble.role == Role::Leading && facts.service.is_serving;
    let is_electing = ensemble.waiting.is_some_and(|waiting| waiting.step == JoinStep::Electing);
    let is_pending_voter = ensemble.pending_config.as_ref().is_some_and(|it| it.is_voter(sid));
    let is_voter = ensemble.config.is_voter(sid) || (is_electing && is_pending_voter);
    // A member that comes back connects to voters only. So an observer knows who is gone only when
    // it has lost its leader, and has had the time to call the voters.
    let is_uninformed_observer = !ensemble.config.is_voter(ensemble.me)
        && (facts.service.is_serving
            || waited_ms(facts, facts.service.since_ms) <= grace_period_ms);
    // A busy host opens the election port late, and the first connections may replace each other.
    let is_starting =
        !facts.service.is_serving && age_ms(facts, facts.started_ms) <= grace_period_ms;
    let is_uninformed = is_uninformed_observer || is_starting;
    match contact {
        // The quorum connection is better evidence than the election connection.
        _ if ensemble.leader == Some(sid) && facts.service.is_serving => (MemberState::Up, None),
        Some(contact) if !contact.is_connected && is_uninformed => (MemberState::Unknown, None),
        Some(contact) if !contact.is_connected => (MemberState::Missing, Some(contact.changed_ms)),
        // It has time to connect after an election, its start, or a pause. Observers may learn from
        // another member.
        Some(contact) if is_leader && is_voter => {
            let asked_ms = ensemble.joining_servers.get(&sid).map_or(0, |one| one.first_ms);
            let since_ms = facts.service.since_ms.max(contact.changed_ms).max(asked_ms);
            match waited_ms(facts, since_ms) > grace_period_ms {
                true => (MemberState::Missing, None),
                false => (MemberState::Joining, None),
            }
        }
        // A paused process keeps its connections open but sends no votes.
        Some(contact) if is_electing && is_voter => {
            let is_silent = contact
                .last_contact_ms
                .is_none_or(|last_contact_ms| last_contact_ms < facts.service.since_ms);
            match is_silent && waited_ms(facts, facts.service.since_ms) > grace_period_ms {
                true => (MemberState::Missing, contact.last_contact_ms),
                false => (MemberState::Up, None),
            }
        }
        Some(_) => (MemberState::Up, None),
        None if ensemble.leader == Some(sid) => (MemberState::Up, None),
        // This server may not have had the time to connect.
        None if age_ms(facts, facts.started_ms) <= FIRST_CONTACT_MS => (MemberState::Unknown, None),
        None if is_voter && !is_uninformed => (MemberState::Missing, None),
        None => (MemberState::Unknown, None),
    }
}
