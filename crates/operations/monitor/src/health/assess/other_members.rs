//! Health checks for the other members: missing, unable to join, or configured differently.

use super::{
    DraftFinding, MAX_NOTIFICATION_INTERVAL_MS, age_ms, grace_period_ms, server_lines, versions,
};
use crate::health::{EnsembleFacts, Facts, Kind, MemberHealth, MemberState, Severity};
use oxkeeper_zab::{HostPort, MemberAddress, Role, Sid};

/// Without a quorum, missing members are not reported here, since `no-quorum` names them.
pub(super) fn findings(
    facts: &Facts,
    members: &[MemberHealth],
    has_quorum: bool,
) -> Vec<DraftFinding> {
    let Some(ensemble) = &facts.ensemble else { return Vec::new() };

    let mut drafts = Vec::new();
    for member in members.iter().filter(|member| !member.is_self) {
        let sid = member.sid;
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
            drafts.push(wildcard_address(sid, &member.address));
        }
        drafts.extend(server_lines::findings(ensemble, sid));
        if ensemble.differing_secrets.contains(&sid) {
            drafts.push(differing_secret(sid));
        }
    }
    drafts
}

/// Distinguishes a member that is down from one that runs but does not join this leader.
fn missing_member(facts: &Facts, ensemble: &EnsembleFacts, member: &MemberHealth) -> DraftFinding {
    let sid = member.sid;
    let is_requesting_leader = ensemble
        .joining_servers
        .get(&sid)
        .is_some_and(|joining| age_ms(facts, joining.last_ms) < MAX_NOTIFICATION_INTERVAL_MS);
    if ensemble.role == Role::Leading && member.is_connected && is_requesting_leader {
        let message = format!("server {sid} is running but cannot join the ensemble");
        let remedy = "check that server's health for the cause and the fix";
        return DraftFinding::new(Kind::MemberOutside, Severity::Warning, message, remedy);
    }

    // A learner connects to its leader's quorum port. Of two members, either may open their
    // election connection.
    let address_of = |sid: Sid, port: fn(&MemberAddress) -> HostPort| {
        let address = ensemble.config.members.get(&sid).and_then(|it| it.addresses.first());
        address.map_or_else(|| format!("of server {sid}"), |address| port(address).to_string())
    };
    let is_learner = ensemble.learners.iter().any(|learner| learner.sid == sid);
    let link = if ensemble.role == Role::Leading && (member.is_connected || is_learner) {
        format!(
            "its connection to the quorum port {}",
            address_of(ensemble.me, MemberAddress::quorum)
        )
    } else {
        let [own, other] = [ensemble.me, sid].map(|sid| address_of(sid, MemberAddress::election));
        format!("the connections between the election ports {other} and {own}")
    };
    let remedy = format!("start it, or check its health, DNS and {link}");
    DraftFinding::new(
        Kind::MemberMissing,
        Severity::Warning,
        format!("server {sid} is missing"),
        remedy,
    )
}

fn wildcard_address(sid: Sid, address: &str) -> DraftFinding {
    let message = format!(
        "server {sid} has only the wildcard address {address}, which other hosts cannot reach"
    );
    let remedy =
        format!("set its real address in server.{sid} (use reconfig if reconfigEnabled is set)");
    DraftFinding::new(Kind::MemberAddress, Severity::Warning, message, remedy).for_member(sid)
}

fn differing_secret(sid: Sid) -> DraftFinding {
    let message = format!(
        "server {sid} has another session secret, or none: a client that moves there loses its \
         session"
    );
    let remedy = "give all members the same oxkeeper.session.secretFile, also in its blank lines, \
                  and restart the ones you change";
    let draft = DraftFinding::new(Kind::MemberDiffers, Severity::Warning, message, remedy);
    draft.for_member(sid).with_subject("secret")
}
