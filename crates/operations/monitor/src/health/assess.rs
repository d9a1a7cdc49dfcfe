//! Runs the health checks. Turns [`Facts`] about the server into findings, each with a severity, a
//! description and a remedy, and tracks how long each problem has lasted.
//!
//! Each submodule has the checks of one subject, and returns [`DraftFinding`]s.

mod clock;
pub(super) mod connections;
mod digest_dispute;
mod digest_mismatch;
mod disk;
pub(super) mod disk_errors;
pub(super) mod duplicate_ids;
mod elections;
pub(super) mod former_member;
mod joining;
mod lag;
mod limits;
mod lost_disks;
mod members;
mod membership;
mod non_voter;
mod other_members;
pub(super) mod pauses;
mod pending_config;
mod quorum;
pub(super) mod refused_backups;
pub(super) mod refused_clients;
pub(super) mod replaced_data;
pub(super) mod security;
pub(super) mod server_lines;
mod stalls;
pub(super) mod unserved_ports;
mod versions;

use super::facts::Facts;
use super::{DisplayRole, Finding, Health, Kind, MemberState, Serving, Severity, clickhouse};
use oxkeeper_config::{AUTOCREATE_REMEDY, AUTOCREATE_WARNING};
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
    /// When each finding was first seen (monotonic ms), by its kind, member and subject.
    findings: BTreeMap<(Kind, Option<Sid>, String), u64>,
    /// The last state of each member, and when that state began (monotonic ms).
    members: BTreeMap<Sid, (MemberState, u64)>,
    trends: limits::Trends,
    /// Since when this server has followed without a vote.
    non_voter_since_ms: Option<u64>,
}

/// A [`Finding`] as a check returns it. Its start time is optional and on the monotonic clock;
/// [`add_start_times`] completes and converts it.
struct DraftFinding {
    kind: Kind,
    severity: Severity,
    member: Option<Sid>,
    subject: String,
    /// When the problem began. With `None`, the time at which it was first reported is used.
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

    fn with_subject(self, subject: impl Into<String>) -> Self {
        Self { subject: subject.into(), ..self }
    }

    fn for_member(self, member: Sid) -> Self {
        Self { member: Some(member), ..self }
    }
}

/// Runs all health checks.
#[must_use]
pub fn assess(facts: &Facts, history: &mut HealthHistory) -> Health {
    let members = members::describe_all(facts, history);
    let headroom = history.trends.headroom(facts.now.mono_ms, &facts.usages);

    // Whether the server serves clients.
    let mut drafts = joining::findings(facts, &members);
    let has_quorum = drafts.iter().all(|draft| draft.kind != Kind::NoQuorum);
    let write_stall = stalls::writes(facts);
    let are_writes_stalled = write_stall.is_some();
    drafts.extend(write_stall);
    drafts.extend(stalls::reactors(facts));
    drafts.extend(stalls::output_backlog(facts));
    drafts.extend(facts.dropped_log_lines.map(stalled_log));

    // This server's resources, files and clients.
    drafts.extend(headroom.iter().filter_map(|headroom| limits::finding(facts, headroom)));
    drafts.extend(disk::corrupt_files(facts));
    drafts.extend(disk::full_disk(facts));
    drafts.extend(disk::slow_fsyncs(facts));
    drafts.extend(pauses::finding(facts));
    drafts.extend(disk_errors::finding(facts));
    drafts.extend(digest_mismatch::finding(facts));
    drafts.extend(digest_dispute::finding(facts));
    drafts.extend(replaced_data::finding(facts));
    drafts.extend(facts.undone_restore.map(replaced_data::undone_restore));
    drafts.extend(lost_disks::finding(facts));
    drafts.extend(facts.former_member_id.map(former_member::finding));
    drafts.extend(facts.unserved_ports.iter().map(unserved_ports::finding));
    drafts.extend(facts.connection_limits.iter().map(connections::finding));
    drafts.extend(refused_clients::oversized_requests(facts));
    drafts.extend(refused_clients::sessions_ahead(facts));
    drafts.extend(facts.refused_backups.iter().map(refused_backups::finding));
    drafts.extend(clock::finding(facts));
    drafts.extend(security::findings(facts));
    drafts.extend(keeper_znodes(facts));
    drafts.extend(versions::newer_data(facts));

    // The ensemble.
    drafts.extend(membership::finding(facts, history));
    drafts.extend(facts.has_autocreate_override.then(autocreate_override));
    drafts.extend(non_voter::finding(facts, history));
    drafts.extend(lag::findings(facts, &members));
    drafts.extend(elections::finding(facts));
    drafts.extend(other_members::findings(facts, &members, has_quorum));
    let duplicates = facts.ensemble.iter().flat_map(|ensemble| &ensemble.duplicate_ids);
    drafts.extend(duplicates.map(|duplicate| duplicate_ids::finding(facts, duplicate)));

    let mut findings = add_start_times(facts, drafts, history);
    findings.sort_by_key(|finding| (Reverse(finding.severity), finding.kind, finding.member));

    Health {
        wanted_voters: None,
        serving: serving(facts, are_writes_stalled),
        role: own_role(facts),
        sid: facts.ensemble.as_ref().map(|ensemble| ensemble.me),
        leader: facts.ensemble.as_ref().and_then(|ensemble| ensemble.leader),
        is_writable: disk_errors::is_writable(facts),
        fsync_us: facts.fsyncs.average_us,
        quorum_certificate_error: None,
        sessions: None,
        unlisted: None,
        backups: None,
        since_ms: wall_ms(facts, facts.service.since_ms),
        now_ms: facts.now.wall_ms,
        findings,
        quorum: quorum::describe(facts, &members),
        members,
        headroom,
        ports: Vec::new(),
    }
}

fn stalled_log(dropped_lines: u64) -> DraftFinding {
    let message = format!("the log's reader has stopped; {dropped_lines} lines were dropped");
    let remedy = "check the container runtime, journald or whatever reads the server's output";
    DraftFinding::new(Kind::LogStalled, Severity::Warning, message, remedy)
}

fn autocreate_override() -> DraftFinding {
    DraftFinding::new(Kind::Autocreate, Severity::Warning, AUTOCREATE_WARNING, AUTOCREATE_REMEDY)
}

fn keeper_znodes(facts: &Facts) -> Option<DraftFinding> {
    if facts.keeper_znodes.is_empty() {
        return None;
    }

    let message = clickhouse::message(&facts.keeper_znodes);
    Some(DraftFinding::new(Kind::KeeperZnodes, Severity::Warning, message, clickhouse::REMEDY))
}

/// Gives each draft its start time. The history forgets the findings that have cleared.
fn add_start_times(
    facts: &Facts,
    drafts: Vec<DraftFinding>,
    history: &mut HealthHistory,
) -> Vec<Finding> {
    let previous = std::mem::take(&mut history.findings);

    let mut findings = Vec::with_capacity(drafts.len());
    for DraftFinding { kind, severity, member, subject, since_ms, message, remedy } in drafts {
        let key = (kind, member, subject.clone());
        let since_ms =
            since_ms.or_else(|| previous.get(&key).copied()).unwrap_or(facts.now.mono_ms);
        history.findings.insert(key, since_ms);

        let since_ms = wall_ms(facts, since_ms);
        findings.push(Finding { kind, severity, member, subject, since_ms, message, remedy });
    }
    findings
}

fn serving(facts: &Facts, are_writes_stalled: bool) -> Serving {
    let service = &facts.service;
    let lacks_lease = facts.ensemble.as_ref().is_some_and(|it| it.lease_lapsed_since_ms.is_some());

    if service.is_stopping {
        Serving::None
    } else if service.is_read_only {
        Serving::Reads
    } else if !service.is_serving || lacks_lease {
        Serving::None
    } else if facts.disk_full_since_ms.is_some() || facts.is_log_blocked || are_writes_stalled {
        Serving::Reads
    } else {
        Serving::All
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

/// Converts a past time on the monotonic clock to milliseconds since 1970.
fn wall_ms(facts: &Facts, mono_ms: u64) -> i64 {
    facts.now.wall_ms - age_ms(facts, mono_ms) as i64
}

fn age_ms(facts: &Facts, at_ms: u64) -> u64 {
    facts.now.mono_ms.saturating_sub(at_ms)
}

/// Returns the time since `since_ms`, or since the end of the last process pause if that is later.
/// A paused process receives nothing, so that time must not count against a peer or a disk.
fn waited_ms(facts: &Facts, since_ms: u64) -> u64 {
    age_ms(facts, since_ms.max(facts.unpaused_since_ms))
}

#[cfg(test)]
mod tests;
