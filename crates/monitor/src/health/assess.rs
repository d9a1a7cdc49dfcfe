//! The health checks. Turns [`Facts`] about the server into findings, each with a severity, a
//! description and a remedy, and tracks how long each problem has lasted.

mod clock;
pub(super) mod connections;
mod disk;
pub(super) mod disk_errors;
mod elections;
pub(super) mod former_member;
mod joining;
mod lag;
mod limits;
mod members;
mod membership;
mod non_voter;
mod other_members;
mod pending_config;
pub(super) mod refused_clients;
pub(super) mod replaced_data;
pub(super) mod security;
pub(super) mod server_lines;
mod stalls;
pub(super) mod unserved_ports;
mod unverified_peers;
mod versions;

use super::facts::Facts;
use super::{DisplayRole, Finding, Health, Kind, MemberHealth, MemberState, Serving, Severity};
use super::{certificates, clickhouse};
use oxkeeper_zab::{Role, Sid};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Grace period before a silent server, a late ACK or a missing leader is reported. Two ticks apply
/// if that is longer.
const GRACE_PERIOD_MS: u64 = 3_000;
/// An election, fsync or event loop iteration that takes longer is critical.
pub(super) const CRITICAL_DURATION_MS: u64 = 10_000;
/// Maximum interval between the election notifications of a LOOKING server.
const MAX_NOTIFICATION_INTERVAL_MS: u64 = 70_000;

/// When each finding, and the state of each member, was first seen.
#[derive(Debug, Default)]
pub struct HealthHistory {
    findings: BTreeMap<(Kind, Option<Sid>, String), u64>,
    members: BTreeMap<Sid, (MemberState, u64)>,
    trends: limits::Trends,
    /// Since when this server has followed without a vote.
    non_voter_since_ms: Option<u64>,
}

/// A finding without its age.
struct DraftFinding {
    kind: Kind,
    severity: Severity,
    member: Option<Sid>,
    subject: String,
    /// `None`: since it was first seen.
    since_ms: Option<u64>,
    message: String,
    remedy: String,
}

impl DraftFinding {
    fn new(
        kind: Kind,
        severity: Severity,
        message: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Self {
        Self {
            kind,
            severity,
            member: None,
            subject: String::new(),
            since_ms: None,
            message: message.into(),
            remedy: remedy.into(),
        }
    }

    fn since(self, since_ms: u64) -> Self {
        Self { since_ms: Some(since_ms), ..self }
    }

    fn for_member(self, member: Sid) -> Self {
        Self { member: Some(member), ..self }
    }
}

/// Runs all health checks.
#[must_use]
pub fn assess(facts: &Facts, history: &mut HealthHistory) -> Health {
    let now = facts.now;
    let wall = |mono_ms: u64| now.wall_ms - now.mono_ms.saturating_sub(mono_ms) as i64;
    let members: Vec<MemberHealth> = match &facts.ensemble {
        Some(ensemble) => ensemble
            .config
            .members
            .iter()
            .map(|(sid, member)| members::describe(facts, ensemble, (*sid, member), history))
            .collect(),
        None => Vec::new(),
    };
    let mut drafts: Vec<DraftFinding> = joining::findings(facts, &members);
    let has_quorum = drafts.iter().all(|draft| draft.kind != Kind::NoQuorum);
    let stall = stalls::writes(facts);
    let is_stalled = stall.is_some();
    drafts.extend(stall);
    let headroom = history.trends.headroom(now.mono_ms, &facts.usages);
    drafts.extend(headroom.iter().filter_map(|headroom| limits::finding(facts, headroom)));
    drafts.extend(facts.former_member_id.map(|id| {
        DraftFinding::new(
            Kind::MemberFiles,
            Severity::Warning,
            former_member::former_member_message(id),
            former_member::FORMER_MEMBER_REMEDY,
        )
    }));
    drafts.extend(membership::finding(facts, history));
    drafts.extend(non_voter::finding(facts, history));
    drafts.extend(facts.unserved_ports.iter().map(unserved_ports::finding));
    drafts.extend(stalls::reactors(facts));
    drafts.extend(stalls::output_backlog(facts));
    drafts.extend(disk::disk(facts));
    drafts.extend(disk_errors::finding(facts));
    drafts.extend(replaced_data::finding(facts));
    drafts.extend(facts.connection_limits.iter().map(connections::finding));
    drafts.extend(refused_clients::oversized_requests(facts));
    drafts.extend(refused_clients::sessions_ahead(facts));
    drafts.extend(clock::clock(facts));
    drafts.extend(lag::findings(facts, &members));
    drafts.extend(security::sasl_without_jaas(facts));
    for problem in &facts.kerberos_problems {
        let draft =
            DraftFinding::new(Kind::Kerberos, Severity::Warning, &problem.message, problem.remedy);
        drafts.push(DraftFinding { subject: problem.subject.clone(), ..draft });
    }
    for issue in certificates::check_certificates(&facts.certificates, now.wall_ms) {
        let draft =
            DraftFinding::new(Kind::Certificate, issue.severity, issue.message, issue.remedy);
        drafts.push(DraftFinding { subject: issue.subject, ..draft });
    }
    drafts.extend(
        facts
            .hostname_mismatches
            .iter()
            .filter_map(|mismatch| security::hostname_mismatch(mismatch, facts.ensemble.as_ref()?)),
    );
    drafts.extend(unverified_peers::finding(facts));
    drafts.extend(facts.unenforced_security.iter().map(|requested| {
        DraftFinding::new(
            Kind::UnenforcedSecurity,
            Severity::Warning,
            requested.description(),
            requested.remedy(),
        )
    }));
    if !facts.keeper_znodes.is_empty() {
        let message = clickhouse::message(&facts.keeper_znodes);
        drafts.push(DraftFinding::new(
            Kind::KeeperZnodes,
            Severity::Warning,
            message,
            clickhouse::REMEDY,
        ));
    }
    drafts.extend(versions::newer_data(facts));
    drafts.extend(elections::frequent_elections(facts));
    // Without a quorum its finding names the missing ones.
    drafts.extend(
        facts
            .ensemble
            .iter()
            .flat_map(|ensemble| other_members::others(facts, ensemble, &members, has_quorum)),
    );
    let previous_findings = std::mem::take(&mut history.findings);
    let mut findings: Vec<Finding> = drafts
        .into_iter()
        .map(|DraftFinding { kind, severity, member, subject, since_ms, message, remedy }| {
            let key = (kind, member, subject.clone());
            let since_ms =
                since_ms.or_else(|| previous_findings.get(&key).copied()).unwrap_or(now.mono_ms);
            history.findings.insert(key, since_ms);
            Finding { kind, severity, member, subject, since_ms: wall(since_ms), message, remedy }
        })
        .collect();
    findings.sort_by_key(|finding| (Reverse(finding.severity), finding.kind, finding.member));
    let service = &facts.service;
    let lacks_lease = facts.ensemble.as_ref().is_some_and(|it| it.lease_lapsed_since_ms.is_some());
    let serving = match service {
        _ if service.is_stopping => Serving::None,
        _ if service.is_read_only => Serving::Reads,
        _ if !service.is_serving || lacks_lease => Serving::None,
        _ if facts.disk_full_since_ms.is_some() || facts.is_log_blocked || is_stalled => {
            Serving::Reads
        }
        _ => Serving::All,
    };
    Health {
        wanted_voters: None,
        serving,
        role: own_role(facts),
        leader: facts.ensemble.as_ref().and_then(|ensemble| ensemble.leader),
        since_ms: wall(service.since_ms),
        now_ms: now.wall_ms,
        findings,
        members,
        headroom,
        ports: Vec::new(),
    }
}

fn own_role(facts: &Facts) -> DisplayRole {
    match &facts.ensemble {
        None => DisplayRole::Standalone,
        Some(_) if facts.service.is_read_only => DisplayRole::ReadOnly,
        Some(ensemble) => match ensemble.role {
            Role::Leading => DisplayRole::Leader,
            Role::Following => DisplayRole::Follower,
            Role::Observing => DisplayRole::Observer,
            Role::Looking => DisplayRole::Looking,
        },
    }
}

fn grace_period_ms(facts: &Facts) -> u64 {
    GRACE_PERIOD_MS.max(2 * facts.tick_ms)
}

/// How long ago something was.
fn age_ms(facts: &Facts, at_ms: u64) -> u64 {
    facts.now.mono_ms.saturating_sub(at_ms)
}

/// How long this process has waited for something, without the time before its last pause.
fn waited_ms(facts: &Facts, since_ms: u64) -> u64 {
    age_ms(facts, since_ms.max(facts.unpaused_since_ms))
}

#[cfg(test)]
mod tests;
