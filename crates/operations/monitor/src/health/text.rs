//! Renders [`Health`] as text for probes and systemd, and as JSON for `hlth` and `/api/health`.

use super::{DisplayRole, Health, Kind, MemberHealth, MemberState, Serving, Severity};
use crate::json::pretty;
use crate::logging::Timestamp;
use oxkeeper_admin_api::health as api;
use oxkeeper_java_text::Zone;
use std::time::{Duration, UNIX_EPOCH};

const WRITES_STALLED: &str = "writes do not complete: reads only";

impl Severity {
    /// Returns the value in JSON.
    pub const fn as_str(self) -> &'static str {
        match self {
            Severity::Note => "note",
            Severity::Warning => "warning",
            Severity::Critical => "critical",
        }
    }
}

impl Serving {
    /// Returns the value in JSON.
    pub const fn as_str(self) -> &'static str {
        match self {
            Serving::None => "none",
            Serving::Reads => "reads",
            Serving::All => "all",
        }
    }
}

impl DisplayRole {
    /// Returns the name in JSON and in messages.
    pub const fn as_str(self) -> &'static str {
        match self {
            DisplayRole::Standalone => "standalone",
            DisplayRole::Leader => "leader",
            DisplayRole::Follower => "follower",
            DisplayRole::Observer => "observer",
            DisplayRole::ReadOnly => "read-only",
            DisplayRole::Looking => "looking",
        }
    }
}

impl MemberState {
    /// Returns the value in JSON.
    pub const fn as_str(self) -> &'static str {
        match self {
            MemberState::Up => "up",
            MemberState::Joining => "joining",
            MemberState::Missing => "missing",
            MemberState::Unknown => "unknown",
        }
    }
}

/// Formats a time as the log does, but without milliseconds.
#[must_use]
pub fn format_time(at_ms: i64) -> String {
    let at = UNIX_EPOCH + Duration::from_millis(u64::try_from(at_ms).unwrap_or_default());
    let text = Timestamp(at, &Zone::local()).to_string();
    text.split(',').next().unwrap_or_default().to_owned()
}

impl Health {
    /// Returns the health in one line, for the service manager and the console.
    #[must_use]
    pub fn summary(&self) -> String {
        let worst = self
            .findings
            .iter()
            .find(|finding| finding.severity > Severity::Note || self.serving != Serving::All);
        let role = self.role.as_str();
        let Some(worst) = worst else {
            return match self.serving {
                Serving::None => self.verdict_line().to_owned(),
                Serving::Reads | Serving::All => format!("ok, {role}"),
            };
        };

        let reason = format!("{} (since {})", worst.message, format_time(worst.since_ms));
        let more = match self.problem_count() {
            0 | 1 => String::new(),
            count => format!(" (and {} more)", count - 1),
        };

        match self.serving {
            Serving::None => format!("not serving: {reason}{more}"),
            Serving::Reads => format!("reads only: {reason}{more}"),
            Serving::All => format!("{role}, but {reason}{more}"),
        }
    }

    /// Returns the first line of `/readyz`, which programs compare.
    #[must_use]
    pub fn verdict_line(&self) -> String {
        match self.serving {
            Serving::None => "not serving requests".to_owned(),
            _ if self.finding(Kind::DiskFull).is_some() => {
                "the disk is full: reads only".to_owned()
            }
            _ if self.is_reactor_stalled() => "a reactor takes no turns".to_owned(),
            _ if self.are_writes_stuck() => WRITES_STALLED.to_owned(),
            Serving::Reads | Serving::All => format!("ok, {}", self.role.as_str()),
        }
    }

    /// Returns the first line of `/quorumz`.
    #[must_use]
    pub fn quorum_line(&self) -> String {
        match self.role {
            DisplayRole::ReadOnly => "no quorum: reads only".to_owned(),
            _ if self.is_ready() && self.serving == Serving::Reads => WRITES_STALLED.to_owned(),
            _ => self.verdict_line(),
        }
    }

    /// Returns a line for each finding, with its remedy.
    #[must_use]
    pub fn finding_lines(&self) -> String {
        let line = |finding: &super::Finding| {
            let severity = finding.severity.as_str();
            let since = format_time(finding.since_ms);
            format!("{severity}: {} (since {since}): {}\n", finding.message, finding.remedy)
        };
        self.findings.iter().map(line).collect()
    }

    /// Returns everything as a JSON object.
    #[must_use]
    pub fn to_json(&self) -> String {
        let verdict = match self.worst_severity() {
            Severity::Note => "well",
            worse => worse.as_str(),
        };

        pretty(&api::Health {
            verdict: verdict.to_owned(),
            summary: self.summary(),
            serving: self.serving.as_str().to_owned(),
            role: self.role.as_str().to_owned(),
            sid: self.sid.map(|sid| sid.0),
            leader: self.leader.map(|leader| leader.0),
            is_writable: Some(self.is_writable),
            fsync_ms: self.fsync_us.map(|fsync_us| fsync_us as f64 / 1000.0),
            sessions: self.sessions.clone(),
            unlisted: self.unlisted.clone(),
            backups: self.backups,
            quorum_certificate: Some(api::QuorumCertificate {
                is_usable: self.quorum_certificate_error.is_none(),
                reason: self.quorum_certificate_error.clone().unwrap_or_default(),
            }),
            since_ms: self.since_ms,
            now_ms: self.now_ms,
            findings: self.findings.iter().map(finding).collect(),
            members: self.members.iter().map(member).collect(),
            quorum: self.quorum.clone(),
            ports: self.ports.iter().map(super::Port::api_view).collect(),
        })
    }
}

fn finding(finding: &super::Finding) -> api::Finding {
    api::Finding {
        kind: finding.kind.name().to_owned(),
        severity: finding.severity.as_str().to_owned(),
        member: finding.member.map(|sid| sid.0),
        since_ms: finding.since_ms,
        what: finding.message.clone(),
        remedy: finding.remedy.clone(),
    }
}

fn member(member: &MemberHealth) -> api::Member {
    api::Member {
        sid: member.sid.0,
        is_self: member.is_self,
        state: member.presence.as_str().to_owned(),
        is_connected: member.is_connected,
        role: member.role.as_str().to_owned(),
        has_vote: member.has_vote,
        since_ms: member.since_ms,
        heard_ms: member.last_contact_ms,
        behind: member.lag_txns,
        agrees: member.has_same_voters,
        address: member.address.clone(),
        client: member.client.clone(),
        secure_client: member.secure_client.clone(),
    }
}
