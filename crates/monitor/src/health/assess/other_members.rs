//! Health checks for the other members: missing, unable to join, or configured differently.

use super::{
    DraftFinding, MAX_NOTIFICATION_INTERVAL_MS, age_ms, grace_period_ms, server_lines, versions,
};
use crate::health::{EnsembleFacts, Facts, Kind, MemberHealth, MemberState, Severity};
use oxkeeper_zab::{MemberAddress, Role};

/// Tells a member that is gone from one that runs and does not join this leader.
fn missing_member(facts: &Facts, ensemble: &EnsembleFacts, member: &MemberHealth) -> DraftFinding {
    let (sid, address) = (member.sid, &member.address);
    let is_connected = ensemble.contacts.get(&sid).is_some_and(|contact| contact.is_connected);
    let is_requesting_leader = ensemble
        .joining_servers
        .get(&sid)
        .is_some_and(|one| age_ms(facts, one.last_ms) < MAX_NOTIFICATION_INTERVAL_MS);
    if ensemble.role == Role::Leading && is_connected && is_requesting_leader {
        let message = format!("server {sid} is running but cannot join the ensemble");
        let remedy = "check that server's health for the cause and the fix";
        return DraftFinding::new(Kind::MemberOutside, Severity::Warning, message, remedy);
    }
    let remedy =
        format!("start it, or check its health, DNS and the network connection to {address}");
    DraftFinding::new(
        Kind::MemberMissing,
        Severity::Warning,
        format!("server {sid} is missing"),
        remedy,
    )
}

/// Finds what is wrong with other members.
pub(super) fn others(
    facts: &Facts,
    ensemble: &EnsembleFacts,
    members: &[MemberHealth],
    has_quorum: bool,
) -> Vec<DraftFinding> {
    let mut drafts = Vec::new();
    for member in members.iter().filter(|member| !member.is_self) {
        let (sid, address) = (member.sid, &member.address);
        let missing_ms = (facts.now.wall_ms - member.since_ms).unsigned_abs();
        if let Some(incompatible) = versions::incompatible_member(facts, ensemble, sid) {
            drafts.push(incompatible);
        } else if member.presence == MemberState::Missing
            && has_quorum
            && !ensemble.tls_mismatches.contains_key(&sid)
            && missing_ms >= grace_period_ms(facts)
        {
            let since_ms = facts.now.mono_ms.saturating_sub(missing_ms);
            drafts.push(missing_member(facts, ensemble, member).for_member(sid).since(since_ms));
        }
        if ensemble.config.members[&sid].addresses.iter().all(MemberAddress::is_wildcard) {
            let message = format!(
                "server {sid} has only the wildcard address {address}, which other hosts cannot \
                 reach"
            );
            let remedy = format!(
                "set its real address in server.{sid} (use reconfig if reconfigEnabled is set)"
            );
            drafts.push(
                DraftFinding::new(Kind::MemberAddress, Severity::Warning, message, remedy)
                    .for_member(sid),
            );
        }
        drafts.extend(server_lines::findings(ensemble, sid));
    }
    drafts
}
