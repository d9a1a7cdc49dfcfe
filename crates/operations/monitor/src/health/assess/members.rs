//! Decides whether each member of the ensemble is up, joining or missing, as far as this server
//! can tell.
//!
//! There are two sources of evidence. The quorum connection links a leader with a learner. The
//! election connections link the members with each other, and stay open between elections; their
//! state is in `EnsembleFacts::contacts`. A member's `presence` is its [`MemberState`].
//!
//! Only the quorum connection has heartbeats, so only it can show that a member is up. A frozen
//! process keeps its election connections open, and its kernel even accepts new ones.

use super::{
    HealthHistory, age_ms, grace_period_ms, lag, non_voter, server_lines, waited_ms, wall_ms,
};
use crate::health::{DisplayRole, EnsembleFacts, Facts, MemberHealth, MemberState};
use oxkeeper_proto::Standing;
use oxkeeper_zab::{JoinStep, LearnerView, Member, MemberRole, Role, Sid};

/// Time that a newly started server needs to connect to its peers.
const FIRST_CONTACT_MS: u64 = 1_000;

/// Describes all members of the ensemble. The list is empty on a standalone server.
pub(super) fn describe_all(facts: &Facts, history: &mut HealthHistory) -> Vec<MemberHealth> {
    let Some(ensemble) = &facts.ensemble else { return Vec::new() };
    let members = ensemble.config.members.iter();
    members.map(|(sid, member)| describe(facts, ensemble, *sid, member, history)).collect()
}

/// Describes a member, and records in the history when its state began.
fn describe(
    facts: &Facts,
    ensemble: &EnsembleFacts,
    sid: Sid,
    member: &Member,
    history: &mut HealthHistory,
) -> MemberHealth {
    let is_self = sid == ensemble.me;
    let learner = ensemble.learners.iter().find(|learner| learner.sid == sid);
    let (presence, began_ms) = match is_self {
        true if facts.service.is_serving => (MemberState::Up, Some(facts.service.since_ms)),
        true => (MemberState::Joining, Some(facts.service.since_ms)),
        false => presence(facts, ensemble, sid, learner),
    };

    let first_seen_ms = history
        .members
        .get(&sid)
        .filter(|(before, _)| *before == presence)
        .map(|(_, since_ms)| *since_ms);
    let since_ms = began_ms.or(first_seen_ms).unwrap_or(facts.now.mono_ms);
    history.members.insert(sid, (presence, since_ms));

    let is_leader = ensemble.leader == Some(sid) && presence != MemberState::Missing;
    let role = match member.role {
        MemberRole::Observer => DisplayRole::Observer,
        MemberRole::Participant if is_leader => DisplayRole::Leader,
        MemberRole::Participant => DisplayRole::Follower,
    };
    let last_contact_ms =
        if is_self { Some(facts.now.mono_ms) } else { last_contact_ms(ensemble, sid, learner) };

    MemberHealth {
        sid,
        is_self,
        presence,
        is_connected: ensemble.contacts.get(&sid).is_some_and(|contact| contact.is_connected),
        role,
        has_vote: has_vote(ensemble, sid),
        since_ms: wall_ms(facts, since_ms),
        last_contact_ms: last_contact_ms.map(|mono_ms| wall_ms(facts, mono_ms)),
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

/// Returns whether a member's vote counts. Only the member itself knows whether it may have lost
/// data.
fn has_vote(ensemble: &EnsembleFacts, sid: Sid) -> bool {
    let is_excluded = sid == ensemble.me
        && (ensemble.standing != Standing::Whole || non_voter::follows_without_vote(ensemble));
    ensemble.config.is_voter(sid) && ensemble.config.quorum().weight(sid) > 0 && !is_excluded
}

/// Returns when another member last sent something, on its quorum or its election connection.
fn last_contact_ms(
    ensemble: &EnsembleFacts,
    sid: Sid,
    learner: Option<&LearnerView>,
) -> Option<u64> {
    let quorum_ms = match learner {
        Some(learner) => Some(learner.heard_ms),
        None if ensemble.leader == Some(sid) => ensemble.last_leader_contact_ms,
        None => None,
    };
    let election_ms = ensemble.contacts.get(&sid).and_then(|contact| contact.last_contact_ms);
    quorum_ms.max(election_ms)
}

/// Returns the state of another member, and when it began if the facts say so.
pub(super) fn presence(
    facts: &Facts,
    ensemble: &EnsembleFacts,
    sid: Sid,
    learner: Option<&LearnerView>,
) -> (MemberState, Option<u64>) {
    match learner {
        Some(learner) => learner_presence(facts, learner),
        None if ensemble.leader == Some(sid) && facts.service.is_serving => {
            (leader_presence(facts, ensemble), None)
        }
        None => presence_by_election_connection(facts, ensemble, sid),
    }
}

/// A silent leader is not reported as missing, because this server may be the one that does not
/// read. If the silence lasts, an election follows.
fn leader_presence(facts: &Facts, ensemble: &EnsembleFacts) -> MemberState {
    let heard_ms = ensemble.last_leader_contact_ms.unwrap_or(0).max(facts.service.since_ms);
    if waited_ms(facts, heard_ms) > grace_period_ms(facts) {
        MemberState::Unknown
    } else {
        MemberState::Up
    }
}

fn learner_presence(facts: &Facts, learner: &LearnerView) -> (MemberState, Option<u64>) {
    // Silence does not mean that a learner is missing until it has synced: it sends nothing while
    // it waits for the leader or loads a snapshot. After that it only answers PINGs, so its silence
    // is counted no earlier than from when this server began to serve.
    if !learner.is_synced {
        return (MemberState::Joining, None);
    }

    let silent_ms = waited_ms(facts, learner.heard_ms.max(facts.service.since_ms));
    if facts.service.is_serving && silent_ms > grace_period_ms(facts) {
        (MemberState::Missing, Some(learner.heard_ms))
    } else {
        (MemberState::Up, None)
    }
}

/// Returns whether a missing election connection says nothing about the other member.
fn is_uninformed(facts: &Facts, ensemble: &EnsembleFacts) -> bool {
    let service = &facts.service;

    // A restarted member opens election connections only to voters, so an observer's connection to
    // it can stay closed although it runs. An observer connects to the voters itself when it loses
    // its leader. Its connections are thus evidence only after it has not served for the grace
    // period.
    let is_uninformed_observer = !ensemble.config.is_voter(ensemble.me)
        && (service.is_serving || waited_ms(facts, service.since_ms) <= grace_period_ms(facts));

    // Just after this server's start, a closed connection is no evidence either: a busy host opens
    // the election port late, and the first connections of two servers may replace each other.
    let is_starting =
        !service.is_serving && age_ms(facts, facts.started_ms) <= grace_period_ms(facts);
    is_uninformed_observer || is_starting
}

/// Returns the state of a member that has no quorum connection to this server.
fn presence_by_election_connection(
    facts: &Facts,
    ensemble: &EnsembleFacts,
    sid: Sid,
) -> (MemberState, Option<u64>) {
    let grace_period_ms = grace_period_ms(facts);
    let is_leading = ensemble.role == Role::Leading && facts.service.is_serving;
    let is_electing = ensemble.waiting.is_some_and(|waiting| waiting.step == JoinStep::Electing);
    let is_pending_voter = ensemble.pending_config.as_ref().is_some_and(|it| it.is_voter(sid));
    let is_voter = ensemble.config.is_voter(sid) || (is_electing && is_pending_voter);
    let is_uninformed = is_uninformed(facts, ensemble);
    // With observer masters, an observer replicates from a follower.
    let should_be_learner = is_leading && (is_voter || !ensemble.has_observer_masters);

    match ensemble.contacts.get(&sid) {
        Some(contact) if !contact.is_connected && is_uninformed => (MemberState::Unknown, None),
        Some(contact) if !contact.is_connected => (MemberState::Missing, Some(contact.changed_ms)),
        // This server leads, and the member is connected but is not its learner. It counts as
        // joining for a grace period, from the latest of: the start of this leader's service, the
        // opening of the election connection, the member's first request for a leader, and the end
        // of a process pause.
        Some(contact) if should_be_learner => {
            let first_request_ms = ensemble.joining_servers.get(&sid).map_or(0, |it| it.first_ms);
            let since_ms = facts.service.since_ms.max(contact.changed_ms).max(first_request_ms);
            match waited_ms(facts, since_ms) > grace_period_ms {
                true => (MemberState::Missing, None),
                false => (MemberState::Joining, None),
            }
        }
        // During an election, an open connection is not enough: a paused process keeps its
        // connections open. A voter counts as missing if it has sent nothing since this server
        // stopped serving, and the grace period is over.
        Some(contact) if is_electing && is_voter => {
            let is_silent = contact
                .last_contact_ms
                .is_none_or(|last_contact_ms| last_contact_ms < facts.service.since_ms);
            match is_silent && waited_ms(facts, facts.service.since_ms) > grace_period_ms {
                true => (MemberState::Missing, contact.last_contact_ms),
                false => (MemberState::Unknown, None),
            }
        }
        Some(_) => (MemberState::Unknown, None),
        None if ensemble.leader == Some(sid) => (MemberState::Unknown, None),
        // This server may not have had the time to connect.
        None if age_ms(facts, facts.started_ms) <= FIRST_CONTACT_MS => (MemberState::Unknown, None),
        None if is_voter && !is_uninformed => (MemberState::Missing, None),
        // No voter connects to an observer, which needs a moment to find a new leader.
        None if should_be_learner && waited_ms(facts, facts.service.since_ms) > grace_period_ms => {
            (MemberState::Missing, None)
        }
        None => (MemberState::Unknown, None),
    }
}
