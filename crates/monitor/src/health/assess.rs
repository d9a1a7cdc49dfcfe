//! The health checks. Turns [`Facts`] about the server into findings, each with a severity, a
//! description and a remedy, and tracks how long each problem has lasted.

pub(super) mod connections;
pub(super) mod disk_errors;
mod joining;
mod lag;
mod limits;
mod membership;
mod non_voter;
mod pending_config;
pub(super) mod refused_clients;
pub(super) mod replaced_data;
pub(super) mod server_lines;
pub(super) mod unserved_ports;
mod unverified_peers;
mod versions;

use super::facts::{ClockFacts, EnsembleFacts, Facts, FileCorruption, FsyncFacts, Repair};
use super::{DisplayRole, Finding, Health, Kind, MemberHealth, MemberState, Serving, Severity};
use super::{certificates, clickhouse};
use oxkeeper_base::duration::precise as duration;
use oxkeeper_tls::HostnameMismatch;
use oxkeeper_zab::{
    JoinStep, LearnerView, Member, MemberAddress, MemberRole, Role, Sid, stall_threshold_ms,
};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// What to do about a member's certificate that does not name its host.
pub const HOSTNAME_REMEDY: &str = "reissue it with this host in its subjectAltName, as ZooKeeper \
                                   3.9.6 requires, then set ssl.quorum.hostnameVerification=true. \
                                   To accept any trusted certificate instead, set \
                                   ssl.quorum.hostnameVerification=false";

/// Says what is wrong with a member's certificate.
#[must_use]
pub fn hostname_mismatch_text(HostnameMismatch { host, subject }: &HostnameMismatch) -> String {
    format!("certificate {subject:?} of the server at {host} does not match that hostname")
}

/// What to do about a server that cannot authenticate SASL clients.
pub const JAAS_REMEDY: &str = "set -Djava.security.auth.login.config to a JAAS file with a Server \
                               section, and restart the server";

/// What to do about a standalone server on a member's files.
pub const FORMER_MEMBER_REMEDY: &str = "if the ensemble still exists, stop this server: its writes \
                                       are not replicated (docs/runbooks/split-brain.md). \
                                       Otherwise delete the myid file and reload the server";

/// Says that a standalone server has the files of this member.
#[must_use]
pub fn former_member_message(my_id: i64) -> String {
    format!("the server runs standalone on the data directory of ensemble member {my_id}")
}

/// Grace period before a silent server, a late ACK or a missing leader is reported. Two ticks apply
/// if that is longer.
const GRACE_PERIOD_MS: u64 = 3_000;
/// An election, fsync or event loop iteration that takes longer is critical.
pub(super) const CRITICAL_DURATION_MS: u64 = 10_000;
/// Maximum interval between the election notifications of a LOOKING server.
const MAX_NOTIFICATION_INTERVAL_MS: u64 = 70_000;
/// Time that a newly started server needs to connect to its peers.
const FIRST_CONTACT_MS: u64 = 1_000;
/// Slow syncs are a finding for this long after the last one.
const SLOW_FSYNC_RETENTION_MS: u64 = 60_000;
/// A jump of the clock is a finding for this long.
const CLOCK_JUMP_RETENTION_MS: u64 = 600_000;
/// A transaction from the future by so much proves that the clocks differ.
const CLOCK_TOLERANCE_MS: i64 = 1_000;
/// More terms than this within the period mean that leaders do not last.
const MAX_ELECTIONS: usize = 3;
const ELECTION_WINDOW_MS: u64 = 900_000;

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
            .map(|(sid, member)| describe(facts, ensemble, (*sid, member), history))
            .collect(),
        None => Vec::new(),
    };
    let mut drafts: Vec<DraftFinding> = joining::findings(facts, &members);
    let has_quorum = drafts.iter().all(|draft| draft.kind != Kind::NoQuorum);
    let stall = writes(facts);
    let is_stalled = stall.is_some();
    drafts.extend(stall);
    let headroom = history.trends.headroom(now.mono_ms, &facts.usages);
    drafts.extend(headroom.iter().filter_map(|headroom| limits::finding(facts, headroom)));
    drafts.extend(facts.former_member_id.map(|id| {
        DraftFinding::new(
            Kind::MemberFiles,
            Severity::Warning,
            former_member_message(id),
            FORMER_MEMBER_REMEDY,
        )
    }));
    drafts.extend(membership::finding(facts, history));
    drafts.extend(non_voter::finding(facts, history));
    drafts.extend(facts.unserved_ports.iter().map(unserved_ports::finding));
    drafts.extend(reactors(facts));
    drafts.extend(output_backlog(facts));
    drafts.extend(disk(facts));
    drafts.extend(disk_errors::finding(facts));
    drafts.extend(replaced_data::finding(facts));
    drafts.extend(facts.connection_limits.iter().map(connections::finding));
    drafts.extend(refused_clients::oversized_requests(facts));
    drafts.extend(refused_clients::sessions_ahead(facts));
    drafts.extend(clock(facts));
    drafts.extend(lag::findings(facts, &members));
    drafts.extend(sasl_without_jaas(facts));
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
            .filter_map(|mismatch| hostname_mismatch(mismatch, facts.ensemble.as_ref()?)),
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
    drafts.extend(frequent_elections(facts));
    // Without a quorum its finding names the missing ones.
    drafts.extend(
        facts.ensemble.iter().flat_map(|ensemble| others(facts, ensemble, &members, has_quorum)),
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

/// Describes a member, and notes since when its state lasts.
fn describe(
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
fn presence(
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

/// Detects stalled writes, from this server's pending writes or from the leader's report.
fn writes(facts: &Facts) -> Option<DraftFinding> {
    let (service, ensemble) = (&facts.service, facts.ensemble.as_ref());
    // The leader, which looks twice in a tick, notices a stall within the same time.
    let longest_ms = stall_threshold_ms(facts.tick_ms) * 3 / 2;
    let since_ms = facts
        .write_pending_since_ms
        .map(|since_ms| since_ms.max(service.since_ms).max(facts.unpaused_since_ms))
        .filter(|since_ms| age_ms(facts, *since_ms) > longest_ms);
    let is_reported_by_leader = ensemble.is_some_and(|ensemble| ensemble.is_stalled);
    if !service.is_serving || !(since_ms.is_some() || is_reported_by_leader) {
        return None;
    }
    let remedy = match ensemble.map(|ensemble| (ensemble.role, ensemble.leader)) {
        None => "check the transaction log disk".to_owned(),
        Some((Role::Following | Role::Observing, Some(leader))) if !is_reported_by_leader => {
            format!(
                "this server may lag behind the leader: check the network to server {leader}, and the \
             health of server {leader}, which lists servers that are down or lagging"
            )
        }
        Some((Role::Following | Role::Observing, Some(leader))) => format!(
            "commits need a quorum: check the health of server {leader}, which lists servers that \
             are down or lagging"
        ),
        Some(_) => "commits need a quorum: start any stopped servers, and check the network to \
             lagging followers and the health of each voter"
            .to_owned(),
    };
    let draft =
        DraftFinding::new(Kind::WritesStalled, Severity::Critical, "writes are stalled", remedy);
    Some(DraftFinding { since_ms, ..draft })
}

fn reactors(facts: &Facts) -> Option<DraftFinding> {
    let turn_ms = Some(facts.longest_turn_ms.min(age_ms(facts, facts.unpaused_since_ms)))
        .filter(|turn_ms| *turn_ms > GRACE_PERIOD_MS)?;
    let severity =
        if turn_ms > CRITICAL_DURATION_MS { Severity::Critical } else { Severity::Warning };
    let remedy = "check whether log output is blocked; get a thread dump with kill -3; restart \
                  the server if this persists";
    let draft = DraftFinding::new(
        Kind::ReactorStalled,
        severity,
        "a client I/O thread (reactor) is stalled and its clients get no responses",
        remedy,
    );
    Some(draft.since(facts.now.mono_ms.saturating_sub(turn_ms)))
}

fn output_backlog(facts: &Facts) -> Option<DraftFinding> {
    /// A shorter overrun is a burst that clients absorb.
    const SUSTAINED_MS: u64 = 3_000;
    let since_ms =
        facts.over_budget_since_ms.filter(|ms| facts.now.mono_ms >= ms + SUSTAINED_MS)?;
    let draft = DraftFinding::new(
        Kind::OutputBacklog,
        Severity::Warning,
        "unsent replies and events exceed the memory budget, so slow clients may be disconnected",
        "find them with `oxkeeper cli top -s unsent`, or raise oxkeeper.maxUnsentBytes",
    );
    Some(draft.since(since_ms))
}

fn files(facts: &Facts) -> Option<DraftFinding> {
    if let Some(problem) = &facts.directory_problem
        && facts.file_corruption.as_ref().is_none_or(|corruption| corruption.repair == Repair::Done)
    {
        // `packaging/systemd/after-upgrade` looks for this text in the status of the service.
        let message = format!("the configured data directory is unusable: {}", problem.message);
        let severity = if facts.is_log_blocked { Severity::Critical } else { Severity::Warning };
        let draft = DraftFinding::new(Kind::FilesCorrupt, severity, message, problem.remedy);
        return Some(draft.since(problem.since_ms));
    }
    let FileCorruption { message, since_ms, repair } = facts
        .file_corruption
        .as_ref()
        .filter(|corruption| corruption.is_reported(facts.now.mono_ms))?;
    // `packaging/systemd/after-upgrade` looks for this text in the status of the service.
    let lost = format!("a restart would lose data: {message}");
    let (severity, message, remedy) = match repair {
        Repair::Running => {
            (Severity::Critical, lost, "wait for the repair snapshot to finish".to_owned())
        }
        Repair::Failed(reason) => (
            Severity::Critical,
            lost,
            format!(
                "the repair failed ({reason}). See the runbook corrupt-data.md; the server \
                 keeps retrying"
            ),
        ),
        Repair::Done => (
            Severity::Warning,
            format!("the data files were repaired ({message})"),
            "find out what changed them, such as a cleanup job or a failing disk".to_owned(),
        ),
    };
    Some(DraftFinding::new(Kind::FilesCorrupt, severity, message, remedy).since(*since_ms))
}

fn disk(facts: &Facts) -> Vec<DraftFinding> {
    let mut drafts = Vec::from_iter(files(facts));
    if let Some(since_ms) = facts.disk_full_since_ms {
        let remedy = "free space in dataLogDir and dataDir; writes resume automatically";
        drafts.push(
            DraftFinding::new(Kind::DiskFull, Severity::Critical, "the disk is full", remedy)
                .since(since_ms),
        );
    }
    let fsyncs = &facts.fsyncs;
    let running_ms = fsyncs.running_since_ms.map_or(0, |since_ms| waited_ms(facts, since_ms));
    let remedy = "check for other I/O on the disk, or move dataLogDir to a dedicated disk";
    if running_ms > fsyncs.threshold_ms {
        let severity =
            if running_ms > CRITICAL_DURATION_MS { Severity::Critical } else { Severity::Warning };
        let message = "an fsync of the transaction log is still running";
        let since_ms = facts.now.mono_ms - running_ms;
        drafts.push(DraftFinding::new(Kind::SlowSyncs, severity, message, remedy).since(since_ms));
    } else if fsyncs.slow_count > 0 && age_ms(facts, fsyncs.last_ms) < SLOW_FSYNC_RETENTION_MS {
        let message = match fsyncs.slow_count {
            1 => format!("an fsync of the transaction log took {}", duration(fsyncs.longest_ms)),
            many => {
                format!(
                    "{many} fsyncs of the transaction log took up to {}",
                    duration(fsyncs.longest_ms)
                )
            }
        };
        drafts.push(
            DraftFinding::new(Kind::SlowSyncs, Severity::Warning, message, remedy)
                .since(fsyncs.first_ms),
        );
    } else if fsyncs.is_median_slow {
        let message = format!(
            "the median fsync of the transaction log took over {} ms in the last minute",
            FsyncFacts::MAX_MEDIAN_MS
        );
        drafts.push(DraftFinding::new(Kind::SlowSyncs, Severity::Warning, message, remedy));
    }
    drafts
}

fn clock(facts: &Facts) -> Option<DraftFinding> {
    let draft = |message: String| {
        DraftFinding::new(
            Kind::Clock,
            Severity::Warning,
            message,
            "synchronise all server clocks with NTP",
        )
    };
    // Tools for clocks show offsets in seconds.
    let seconds = |ms: i64| match ms.unsigned_abs() {
        ms @ ..120_000 => duration(ms),
        ms => format!("{} s ({})", ms / 1000, duration(ms)),
    };
    if let Some(ahead_ms) = facts.clock.ahead_ms {
        if ahead_ms < -CLOCK_TOLERANCE_MS {
            return Some(draft(format!("the clock is {} behind the leader's", seconds(ahead_ms))));
        }
        if ahead_ms > ClockFacts::MAX_DELAY_MS {
            return Some(draft(format!(
                "the clock is {} ahead of the leader's",
                seconds(ahead_ms)
            )));
        }
    }
    let (jump_ms, at_ms) =
        facts.clock.jump.filter(|(_, at_ms)| age_ms(facts, *at_ms) < CLOCK_JUMP_RETENTION_MS)?;
    let direction = if jump_ms < 0 { "back" } else { "forward" };
    Some(draft(format!("the clock jumped {direction} by {}", seconds(jump_ms))).since(at_ms))
}

fn sasl_without_jaas(facts: &Facts) -> Option<DraftFinding> {
    let failures = Some(facts.sasl_without_jaas).filter(|failures| *failures > 0)?;
    let message = format!(
        "SASL authentication fails because the server has no JAAS section (failures: {failures})"
    );
    Some(DraftFinding::new(Kind::SaslUnconfigured, Severity::Warning, message, JAAS_REMEDY))
}

/// Reports a certificate as long as its host is that of a member.
fn hostname_mismatch(
    mismatch: &HostnameMismatch,
    ensemble: &EnsembleFacts,
) -> Option<DraftFinding> {
    let mut members = ensemble
        .config
        .members
        .iter()
        .filter(|(_, member)| member.addresses.iter().any(|at| at.host == mismatch.host));
    let (&sid, _) = members.next()?;
    let draft = DraftFinding::new(
        Kind::CertificateHost,
        Severity::Warning,
        hostname_mismatch_text(mismatch),
        HOSTNAME_REMEDY,
    );
    // The host does not tell members on one machine apart.
    Some(if sid == ensemble.me || members.next().is_some() { draft } else { draft.for_member(sid) })
}

fn frequent_elections(facts: &Facts) -> Option<DraftFinding> {
    let recent: Vec<u64> = facts
        .service
        .leader_changes_ms
        .iter()
        .copied()
        .filter(|at_ms| age_ms(facts, *at_ms) < ELECTION_WINDOW_MS)
        .collect();
    let first_ms =
        *recent.first().filter(|_| recent.len() > MAX_ELECTIONS && facts.ensemble.is_some())?;
    let message = format!(
        "the leader has changed {} times in {} minutes",
        recent.len(),
        ELECTION_WINDOW_MS / 60_000
    );
    let remedy =
        "check the leader's host, disk and network; the logs give the reason for each election";
    Some(DraftFinding::new(Kind::Elections, Severity::Warning, message, remedy).since(first_ms))
}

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
fn others(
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

#[cfg(test)]
mod tests {
    use super::super::facts::{LearnerLag, OwnLag, PeerContact, ServiceFacts};
    use super::server_lines::AnnouncedConfig;
    use super::*;
    use oxkeeper_proto::Zxid;
    use oxkeeper_replica::request::Now;
    use oxkeeper_zab::{Config, LinkId, Obstacle, Waiting};

    const NOW: Now = Now { mono_ms: 90_000_000, wall_ms: 1_700_000_000_000 };
    const LONG_AGO_MS: u64 = NOW.mono_ms - 3_600_000;

    fn seconds_ago(seconds: u64) -> u64 {
        NOW.mono_ms - seconds * 1000
    }

    pub(super) fn standalone_facts() -> Facts {
        Facts {
            now: NOW,
            tick_ms: 500,
            started_ms: LONG_AGO_MS,
            unpaused_since_ms: LONG_AGO_MS,
            service: ServiceFacts {
                is_serving: true,
                since_ms: LONG_AGO_MS,
                ..ServiceFacts::default()
            },
            ensemble: None,
            former_member_id: None,
            membership_wait: None,
            longest_turn_ms: 0,
            over_budget_since_ms: None,
            disk_full_since_ms: None,
            file_corruption: None,
            directory_problem: None,
            replaced_data: None,
            disk_errors: disk_errors::DiskErrors::default(),
            connection_limits: Vec::new(),
            oversized_requests: None,
            sessions_ahead: Vec::new(),
            unserved_ports: Vec::new(),
            is_log_blocked: false,
            write_pending_since_ms: None,
            usages: Vec::new(),
            is_ephemeral_limit_deferred: false,
            fsyncs: FsyncFacts { threshold_ms: 1000, ..FsyncFacts::default() },
            clock: ClockFacts::default(),
            certificates: Vec::new(),
            hostname_mismatches: Vec::new(),
            unverified_peers: Vec::new(),
            unenforced_security: Vec::new(),
            sasl_without_jaas: 0,
            kerberos_problems: Vec::new(),
            keeper_znodes: Vec::new(),
            has_newer_znodes: false,
        }
    }

    /// Server 1 of three voters and an observer, all connected.
    pub(super) fn member(role: Role) -> Facts {
        let sids = [Sid(1), Sid(2), Sid(3)];
        let mut config = Config::majority(
            sids.map(|sid| (sid, Member::participant("localhost", 2888, 3888))).into(),
        );
        let observer =
            Member { role: MemberRole::Observer, ..Member::participant("localhost", 2889, 3889) };
        config.members.insert(Sid(4), observer);
        let contact = PeerContact {
            is_connected: true,
            changed_ms: LONG_AGO_MS,
            last_contact_ms: Some(LONG_AGO_MS),
            config: Some(AnnouncedConfig::new(&config)),
        };
        let learner = |sid: i64| LearnerView {
            link: LinkId(sid.unsigned_abs()),
            sid: Sid(sid),
            is_observer: sid == 4,
            is_synced: true,
            heard_ms: seconds_ago(0),
            acknowledged: Zxid::new(1, 7),
            lags_since_ms: None,
        };
        let leader = if role == Role::Leading { Sid(1) } else { Sid(3) };
        let ensemble = EnsembleFacts {
            me: Sid(1),
            role,
            is_unlisted_observer: false,
            has_auto_reconfig: false,
            leader: Some(leader).filter(|_| role != Role::Looking),
            config,
            pending_config: None,
            last_leader_contact_ms: None,
            contacts: [2, 3, 4].map(|sid| (Sid(sid), contact.clone())).into(),
            learners: if role == Role::Leading {
                vec![learner(2), learner(3), learner(4)]
            } else {
                Vec::new()
            },
            learner_lags: BTreeMap::new(),
            own_lag: None,
            tls_mismatches: BTreeMap::new(),
            joining_servers: BTreeMap::new(),
            sync_failures: BTreeMap::new(),
            first_incompatible_txn: None,
            waiting: (role == Role::Looking)
                .then_some(Waiting { step: JoinStep::Electing, obstacle: None }),
            is_stalled: false,
            is_isolated: false,
            lease_lapsed_since_ms: None,
            last_proposed: Zxid::new(1, 7),
        };
        let service = ServiceFacts {
            is_serving: role != Role::Looking,
            since_ms: LONG_AGO_MS,
            ..ServiceFacts::default()
        };
        Facts { ensemble: Some(ensemble), service, ..standalone_facts() }
    }

    pub(super) fn found(facts: &Facts) -> Vec<(Kind, Severity, Option<i64>)> {
        let health = assess(facts, &mut HealthHistory::default());
        health
            .findings
            .iter()
            .map(|finding| (finding.kind, finding.severity, finding.member.map(|sid| sid.0)))
            .collect()
    }

    pub(super) fn changed(
        mut facts: Facts,
        change: impl FnOnce(&mut Facts, &mut EnsembleFacts),
    ) -> Facts {
        let mut ensemble = facts.ensemble.take().expect("a member");
        change(&mut facts, &mut ensemble);
        Facts { ensemble: Some(ensemble), ..facts }
    }

    /// Lets a server send a vote with this configuration.
    pub(super) fn announce(ensemble: &mut EnsembleFacts, sid: i64, text: &str) {
        let config = Config::parse(text).expect("a configuration");
        let contact = ensemble.contacts.get_mut(&Sid(sid)).expect("connected");
        contact.config = Some(AnnouncedConfig::new(&config));
    }

    #[test]
    fn serving_server_without_findings_is_healthy() {
        for (facts, summary) in [
            (standalone_facts(), "ok, standalone"),
            (member(Role::Leading), "ok, leader"),
            (member(Role::Following), "ok, follower"),
            (member(Role::Observing), "ok, observer"),
        ] {
            let health = assess(&facts, &mut HealthHistory::default());
            assert_eq!(health.findings, []);
            assert_eq!(
                (health.summary().as_str(), health.worst_severity(), health.is_ready()),
                (summary, Severity::Note, true)
            );
            assert!(
                health.members.iter().all(|member| member.presence == MemberState::Up
                    && member.has_same_voters == Some(true))
            );
        }
    }

    #[test]
    fn standalone_health_covers_reactors_disk_clock_and_certificates() {
        let certificate = |days: i64| {
            let (part, not_after) =
                (oxkeeper_tls::CredentialKind::Own, NOW.wall_ms / 1000 + days * 86_400);
            let (name, not_before) = ("CN=zk".to_owned(), not_after - 180 * 86_400);
            let lifetimes = vec![oxkeeper_tls::ValidityPeriod {
                part,
                name,
                begins: not_before,
                ends: not_after,
            }];
            certificates::CertificateStatus { purpose: "clients", lifetimes, problems: Vec::new() }
        };
        let cases: [(Facts, Option<(Kind, Severity)>); 18] = [
            (Facts { longest_turn_ms: 3_000, ..standalone_facts() }, None),
            (Facts { over_budget_since_ms: Some(seconds_ago(2)), ..standalone_facts() }, None),
            (
                Facts { over_budget_since_ms: Some(seconds_ago(3)), ..standalone_facts() },
                Some((Kind::OutputBacklog, Severity::Warning)),
            ),
            (
                Facts { longest_turn_ms: 3_001, ..standalone_facts() },
                Some((Kind::ReactorStalled, Severity::Warning)),
            ),
            (
                Facts { longest_turn_ms: 10_001, ..standalone_facts() },
                Some((Kind::ReactorStalled, Severity::Critical)),
            ),
            (
                Facts { disk_full_since_ms: Some(seconds_ago(9)), ..standalone_facts() },
                Some((Kind::DiskFull, Severity::Critical)),
            ),
            (
                Facts {
                    fsyncs: FsyncFacts {
                        running_since_ms: Some(seconds_ago(2)),
                        ..standalone_facts().fsyncs
                    },
                    ..standalone_facts()
                },
                Some((Kind::SlowSyncs, Severity::Warning)),
            ),
            (
                Facts {
                    fsyncs: FsyncFacts {
                        running_since_ms: Some(seconds_ago(11)),
                        ..standalone_facts().fsyncs
                    },
                    ..standalone_facts()
                },
                Some((Kind::SlowSyncs, Severity::Critical)),
            ),
            (
                Facts {
                    fsyncs: FsyncFacts {
                        slow_count: 1,
                        last_ms: seconds_ago(59),
                        ..standalone_facts().fsyncs
                    },
                    ..standalone_facts()
                },
                Some((Kind::SlowSyncs, Severity::Warning)),
            ),
            (
                Facts {
                    fsyncs: FsyncFacts {
                        slow_count: 1,
                        last_ms: seconds_ago(61),
                        ..standalone_facts().fsyncs
                    },
                    ..standalone_facts()
                },
                None,
            ),
            (
                Facts {
                    clock: ClockFacts { jump: Some((-60_000, seconds_ago(9))), ahead_ms: None },
                    ..standalone_facts()
                },
                Some((Kind::Clock, Severity::Warning)),
            ),
            (
                Facts {
                    clock: ClockFacts { jump: Some((-60_000, seconds_ago(601))), ahead_ms: None },
                    ..standalone_facts()
                },
                None,
            ),
            (
                Facts {
                    clock: ClockFacts { jump: None, ahead_ms: Some(-1_001) },
                    ..standalone_facts()
                },
                Some((Kind::Clock, Severity::Warning)),
            ),
            (
                Facts {
                    clock: ClockFacts { jump: None, ahead_ms: Some(9_000) },
                    ..standalone_facts()
                },
                None,
            ),
            (
                Facts {
                    clock: ClockFacts { jump: None, ahead_ms: Some(10_001) },
                    ..standalone_facts()
                },
                Some((Kind::Clock, Severity::Warning)),
            ),
            (Facts { certificates: vec![certificate(30)], ..standalone_facts() }, None),
            (
                Facts { certificates: vec![certificate(29)], ..standalone_facts() },
                Some((Kind::Certificate, Severity::Warning)),
            ),
            (
                Facts { certificates: vec![certificate(-1)], ..standalone_facts() },
                Some((Kind::Certificate, Severity::Critical)),
            ),
        ];
        for (facts, expected) in cases {
            let expected: Vec<_> =
                expected.into_iter().map(|(kind, severity)| (kind, severity, None)).collect();
            assert_eq!(found(&facts), expected, "{facts:?}");
        }
        let full = assess(
            &Facts { disk_full_since_ms: Some(seconds_ago(9)), ..standalone_facts() },
            &mut HealthHistory::default(),
        );
        assert_eq!(
            (full.serving, full.is_ready(), full.verdict_line().as_str()),
            (Serving::Reads, false, "the disk is full: reads only")
        );
        assert_eq!(full.findings[0].since_ms, NOW.wall_ms - 9_000);
    }

    #[test]
    fn leader_reports_missing_lagging_and_differently_configured_members() {
        let missing = changed(member(Role::Leading), |_, ensemble| {
            ensemble.learners.remove(0);
            ensemble.contacts.insert(
                Sid(2),
                PeerContact { changed_ms: seconds_ago(20), ..PeerContact::default() },
            );
        });
        assert_eq!(found(&missing), [(Kind::MemberMissing, Severity::Warning, Some(2))]);
        let health = assess(&missing, &mut HealthHistory::default());
        assert_eq!(
            (health.findings[0].since_ms, health.missing_member_count()),
            (NOW.wall_ms - 20_000, 1)
        );
        assert!(
            health.summary().starts_with("leader, but server 2 is missing (since "),
            "{}",
            health.summary()
        );
        // A process that stands still keeps its link for a while.
        let paused = changed(member(Role::Leading), |_, ensemble| {
            ensemble.learners[1].heard_ms = seconds_ago(4)
        });
        assert_eq!(found(&paused), [(Kind::MemberMissing, Severity::Warning, Some(3))]);
        let lagging = changed(member(Role::Leading), |_, ensemble| {
            ensemble.last_proposed = Zxid::new(1, 12);
            ensemble.learner_lags.insert(Sid(2), lag_of(4));
        });
        assert_eq!(found(&lagging), [(Kind::MemberBehind, Severity::Warning, Some(2))]);
        assert_eq!(assess(&lagging, &mut HealthHistory::default()).members[1].lag_txns, Some(5));
        let differs = changed(member(Role::Leading), |_, ensemble| {
            announce(ensemble, 3, "server.1=a:2888:3888\nserver.3=c:2888:3888");
            // This one has not heard of a reconfiguration yet.
            announce(ensemble, 2, "server.2=b:2888:3888\nversion=9");
        });
        assert_eq!(found(&differs), [(Kind::MemberDiffers, Severity::Warning, Some(3))]);
    }

    fn lag_of(seconds: u64) -> LearnerLag {
        LearnerLag { position: Zxid::new(1, 7), since_ms: seconds_ago(seconds), is_log_slow: false }
    }

    #[test]
    fn replication_lag_blames_the_disk_only_with_evidence() {
        let leader = |sid, lag| {
            changed(member(Role::Leading), |_, ensemble| {
                ensemble.learner_lags = [(Sid(sid), lag)].into()
            })
        };
        let observer = changed(member(Role::Observing), |_, ensemble| {
            ensemble.own_lag = Some(OwnLag { delay_ms: 32_000, is_skew_measured: true });
        });
        assert_eq!(found(&leader(4, lag_of(3))), []);
        for (facts, sid, cause) in [
            (leader(2, lag_of(32)), 2, "network"),
            (leader(4, lag_of(32)), 4, "network"),
            (leader(2, LearnerLag { is_log_slow: true, ..lag_of(32) }), 2, "disk"),
            (observer, 1, "network"),
        ] {
            assert_eq!(found(&facts), [(Kind::MemberBehind, Severity::Warning, Some(sid))]);
            let finding = assess(&facts, &mut HealthHistory::default()).findings.remove(0);
            assert!(finding.message.contains("replication lag of 32"), "{finding:?}");
            for suspect in ["network", "disk", "clock"] {
                assert_eq!(finding.remedy.contains(suspect), suspect == cause, "{finding:?}");
            }
        }
    }

    #[test]
    fn wildcard_address_is_reported_only_for_other_members() {
        let facts = changed(member(Role::Following), |_, ensemble| {
            ensemble
                .config
                .members
                .extend([1, 2].map(|sid| (Sid(sid), Member::participant("::", 2888, 3888))));
        });
        assert_eq!(found(&facts), [(Kind::MemberAddress, Severity::Warning, Some(2))]);
    }

    #[test]
    fn an_isolated_server_warns_while_it_keeps_its_role() {
        for role in [Role::Leading, Role::Following] {
            let facts = changed(member(role), |_, ensemble| ensemble.is_isolated = true);
            assert_eq!(found(&facts), [(Kind::NoQuorum, Severity::Warning, None)]);
        }
    }

    #[test]
    fn server_without_a_lease_is_neither_healthy_nor_ready() {
        for (role, kind) in [
            (Role::Observing, Kind::LeaderUnreachable),
            (Role::Following, Kind::LeaderUnreachable),
            (Role::Leading, Kind::NoQuorum),
        ] {
            let facts = changed(member(role), |_, ensemble| {
                ensemble.lease_lapsed_since_ms = Some(seconds_ago(10));
            });
            assert_eq!(found(&facts), [(kind, Severity::Critical, None)]);
            assert!(!assess(&facts, &mut HealthHistory::default()).is_ready());
        }
    }

    #[test]
    fn slow_median_fsync_is_a_warning() {
        let mut facts = standalone_facts();
        facts.fsyncs.is_median_slow = true;
        assert_eq!(found(&facts), [(Kind::SlowSyncs, Severity::Warning, None)]);
    }

    #[test]
    fn leaderless_member_reports_the_reason() {
        let gone = PeerContact { changed_ms: seconds_ago(20), ..PeerContact::default() };
        let isolated = changed(member(Role::Looking), |facts, ensemble| {
            facts.service.since_ms = seconds_ago(20);
            ensemble.contacts = [(Sid(2), gone.clone()), (Sid(3), gone.clone())].into();
        });
        assert_eq!(found(&isolated), [(Kind::NoQuorum, Severity::Critical, None)]);
        let health = assess(&isolated, &mut HealthHistory::default());
        assert!(
            health
                .summary()
                .starts_with("not serving: no quorum: servers 2 and 3 are missing (since "),
            "{}",
            health.summary()
        );
        assert_eq!(
            (health.verdict_line().as_str(), health.is_ready()),
            ("not serving requests", false)
        );
        let read_only = changed(isolated, |facts, _| facts.service.is_read_only = true);
        let health = assess(&read_only, &mut HealthHistory::default());
        assert_eq!(
            (health.serving, health.role, health.is_ready()),
            (Serving::Reads, DisplayRole::ReadOnly, true)
        );

        let electing = |seconds: u64| {
            changed(member(Role::Looking), |facts, ensemble| {
                facts.service.since_ms = seconds_ago(seconds);
                ensemble
                    .contacts
                    .values_mut()
                    .for_each(|contact| contact.last_contact_ms = Some(seconds_ago(0)));
            })
        };
        assert_eq!(found(&electing(2)), [(Kind::Electing, Severity::Note, None)]);
        assert_eq!(found(&electing(11)), [(Kind::Electing, Severity::Critical, None)]);
        // Processes that stand still do not vote.
        let paused = changed(electing(11), |_, ensemble| {
            ensemble
                .contacts
                .values_mut()
                .for_each(|contact| contact.last_contact_ms = Some(LONG_AGO_MS))
        });
        assert_eq!(found(&paused), [(Kind::NoQuorum, Severity::Critical, None)]);
        let joining = changed(member(Role::Following), |facts, ensemble| {
            (facts.service.is_serving, facts.service.since_ms) = (false, seconds_ago(5));
            ensemble.waiting = Some(Waiting { step: JoinStep::Receiving(Sid(3)), obstacle: None });
        });
        assert_eq!(found(&joining), [(Kind::CatchingUp, Severity::Note, None)]);
    }

    #[test]
    fn observer_reports_missing_voters_only_after_trying_to_connect() {
        // Server 2 was restarted long ago, and the leader has just gone.
        let looking = |seconds: u64| {
            changed(member(Role::Looking), |facts, ensemble| {
                facts.service.since_ms = seconds_ago(seconds);
                let lost = |changed_ms| PeerContact { changed_ms, ..PeerContact::default() };
                let first = PeerContact { is_connected: true, ..lost(LONG_AGO_MS) };
                ensemble.me = Sid(4);
                ensemble.contacts = [
                    (Sid(1), PeerContact { last_contact_ms: Some(seconds_ago(0)), ..first }),
                    (Sid(2), lost(LONG_AGO_MS)),
                    (Sid(3), lost(seconds_ago(seconds))),
                ]
                .into();
                let obstacle = Some(Obstacle::Unreachable(Sid(3)));
                ensemble.waiting = Some(Waiting { step: JoinStep::Electing, obstacle });
            })
        };
        assert_eq!(found(&looking(0)), [(Kind::Electing, Severity::Note, None)]);
        assert_eq!(found(&looking(5)), [(Kind::NoQuorum, Severity::Critical, None)]);
    }

    #[test]
    fn starting_voter_reports_no_quorum_only_after_the_grace_period() {
        let started = |seconds: u64| {
            changed(member(Role::Looking), |facts, ensemble| {
                facts.started_ms = seconds_ago(seconds);
                facts.service.since_ms = facts.started_ms;
                let replaced = PeerContact { changed_ms: seconds_ago(0), ..PeerContact::default() };
                ensemble.contacts = [(Sid(2), replaced)].into();
                ensemble.waiting = Some(Waiting { step: JoinStep::Electing, obstacle: None });
            })
        };
        assert_eq!(found(&started(2)), [(Kind::Electing, Severity::Note, None)]);
        assert_eq!(found(&started(5)), [(Kind::NoQuorum, Severity::Critical, None)]);
    }

    #[test]
    fn unreachable_leader_is_reported_only_while_its_election_link_is_up() {
        let blocked = changed(member(Role::Looking), |_, ensemble| {
            ensemble
                .contacts
                .values_mut()
                .for_each(|one| one.last_contact_ms = Some(seconds_ago(1)));
            let obstacle = Some(Obstacle::Unreachable(Sid(3)));
            ensemble.waiting = Some(Waiting { step: JoinStep::Electing, obstacle });
        });
        assert_eq!(found(&blocked), [(Kind::LeaderUnreachable, Severity::Critical, Some(3))]);
        assert!(assess(&blocked, &mut HealthHistory::default()).findings[0].remedy.contains("DNS"));
        let gone = changed(blocked, |_, ensemble| {
            ensemble.contacts.insert(Sid(3), PeerContact::default());
        });
        assert_eq!(
            found(&gone),
            [
                (Kind::Electing, Severity::Critical, None),
                (Kind::MemberMissing, Severity::Warning, Some(3))
            ]
        );
    }

    #[test]
    fn write_stall_fails_the_quorum_probe_immediately_and_readiness_later() {
        let waiting =
            |ms| Facts { write_pending_since_ms: Some(NOW.mono_ms - ms), ..standalone_facts() };
        assert_eq!(found(&waiting(1_500)), []);
        let reported_by_leader =
            changed(member(Role::Observing), |_, ensemble| ensemble.is_stalled = true);
        for facts in [waiting(1_501), reported_by_leader] {
            let mut history = HealthHistory::default();
            let health = assess(&facts, &mut history);
            assert_eq!(found(&facts), [(Kind::WritesStalled, Severity::Critical, None)]);
            assert_eq!(
                (health.serving, health.is_ready(), health.quorum_line().as_str()),
                (Serving::Reads, true, "writes do not complete: reads only")
            );
            let now = Now { mono_ms: NOW.mono_ms + 11_000, wall_ms: NOW.wall_ms + 11_000 };
            assert!(!assess(&Facts { now, ..facts }, &mut history).is_ready());
        }
    }

    #[test]
    fn process_pause_causes_no_false_health_findings() {
        let woken = changed(member(Role::Leading), |facts, ensemble| {
            facts.longest_turn_ms = 20_000;
            facts.fsyncs.running_since_ms = Some(seconds_ago(20));
            facts.write_pending_since_ms = Some(seconds_ago(20));
            ensemble.learners[0].heard_ms = seconds_ago(20);
            ensemble.learner_lags.insert(Sid(3), lag_of(20));
        });
        assert_eq!(found(&woken).len(), 5);
        assert_eq!(found(&Facts { unpaused_since_ms: seconds_ago(0), ..woken }), []);
    }

    #[test]
    fn findings_keep_their_start_time_and_frequent_elections_are_reported() {
        let mut history = HealthHistory::default();
        let skewed =
            changed(member(Role::Following), |facts, _| facts.clock.ahead_ms = Some(-5_000));
        let first = assess(&skewed, &mut history).findings[0].since_ms;
        let later = Now { mono_ms: NOW.mono_ms + 7_000, wall_ms: NOW.wall_ms + 7_000 };
        assert_eq!(
            assess(&Facts { now: later, ..skewed }, &mut history).findings[0].since_ms,
            first
        );
        let unstable = changed(member(Role::Following), |facts, _| {
            facts.service.leader_changes_ms = [899, 600, 300, 60].map(seconds_ago).into()
        });
        assert_eq!(found(&unstable), [(Kind::Elections, Severity::Warning, None)]);
        let stable =
            changed(unstable, |facts, _| facts.service.leader_changes_ms[0] = seconds_ago(901));
        assert_eq!(found(&stable), []);
    }
}
