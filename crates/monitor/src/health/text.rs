//! The value as text for people, and as JSON for programs.

use super::{Health, Kind, MemberHealth, Presence, Serving, Severity, ShownRole};
use crate::json::Json;
use crate::logging::Timestamp;
use oxkeeper_java_text::Zone;
use std::time::{Duration, UNIX_EPOCH};

const STALLED: &str = "writes do not complete: reads only";

impl Severity {
    /// The word in JSON.
    pub const fn word(self) -> &'static str {
        match self {
            Severity::Note => "note",
            Severity::Warning => "warning",
            Severity::Critical => "critical",
        }
    }
}

impl Serving {
    /// The word in JSON.
    pub const fn word(self) -> &'static str {
        match self {
            Serving::None => "none",
            Serving::Reads => "reads",
            Serving::All => "all",
        }
    }
}

impl ShownRole {
    /// The word in all texts.
    pub const fn word(self) -> &'static str {
        match self {
            ShownRole::Standalone => "standalone",
            ShownRole::Leader => "leader",
            ShownRole::Follower => "follower",
            ShownRole::Observer => "observer",
            ShownRole::ReadOnly => "read-only",
            ShownRole::Looking => "looking",
        }
    }
}

impl Presence {
    /// The word in JSON.
    pub const fn word(self) -> &'static str {
        match self {
            Presence::Up => "up",
            Presence::Joining => "joining",
            Presence::Missing => "missing",
            Presence::Unknown => "unknown",
        }
    }
}

/// Returns a time in the zone of the log, without its fractions.
#[must_use]
pub fn shown_time(at_ms: i64) -> String {
    let at = UNIX_EPOCH + Duration::from_millis(u64::try_from(at_ms).unwrap_or_default());
    let text = Timestamp(at, &Zone::local()).to_string();
    text.split(',').next().unwrap_or_default().to_owned()
}

impl Health {
    /// Returns the answer in one line, for the service manager and the console.
    #[must_use]
    pub fn summary(&self) -> String {
        let worst = self
            .findings
            .iter()
            .find(|finding| finding.severity > Severity::Note || self.serving != Serving::All);
        let role = self.role.word();
        let Some(worst) = worst else {
            return match self.serving {
                Serving::None => self.verdict_line().to_owned(),
                Serving::Reads | Serving::All => format!("ok, {role}"),
            };
        };
        let why = format!("{} since {}", worst.what, shown_time(worst.since_ms));
        let more = match self
            .findings
            .iter()
            .filter(|finding| finding.severity > Severity::Note)
            .count()
        {
            0 | 1 => String::new(),
            findings => format!(" (and {} more)", findings - 1),
        };
        match self.serving {
            Serving::None => format!("not serving: {why}{more}"),
            Serving::Reads => format!("reads only: {why}{more}"),
            Serving::All => format!("{role}, but {why}{more}"),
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
            _ if self.is_stalled() => "a reactor takes no turns".to_owned(),
            _ if self.are_writes_stuck() => STALLED.to_owned(),
            Serving::Reads | Serving::All => format!("ok, {}", self.role.word()),
        }
    }

    /// Returns the first line of `/quorumz`.
    #[must_use]
    pub fn quorum_line(&self) -> String {
        match self.role {
            ShownRole::ReadOnly => "no quorum: reads only".to_owned(),
            _ if self.is_ready() && self.serving == Serving::Reads => STALLED.to_owned(),
            _ => self.verdict_line(),
        }
    }

    /// Returns a line for each finding, with its remedy.
    #[must_use]
    pub fn lines(&self) -> String {
        let line = |finding: &super::Finding| {
            let (severity, since) = (finding.severity.word(), shown_time(finding.since_ms));
            format!("{severity}: {} since {since}: {}\n", finding.what, finding.remedy)
        };
        self.findings.iter().map(line).collect()
    }

    /// Returns everything as a JSON object.
    #[must_use]
    pub fn json(&self) -> String {
        let mut json = Json::default();
        json.object(|json| self.write(json));
        json.into_text()
    }

    /// Writes all keys into an open object.
    pub fn write(&self, json: &mut Json) {
        let verdict = match self.worst() {
            Severity::Note => "well",
            worse => worse.word(),
        };
        json.key("verdict").text(verdict);
        json.key("summary").text(&self.summary());
        json.key("serving").text(self.serving.word());
        json.key("role").text(self.role.word());
        match self.leader {
            Some(leader) => json.key("leader").integer(leader.0),
            None => json.key("leader").null(),
        }
        json.key("since_ms").integer(self.since_ms);
        json.key("now_ms").integer(self.now_ms);
        json.key("findings").array(|json| {
            for finding in &self.findings {
                json.object(|json| {
                    json.key("kind").text(finding.kind.name());
                    json.key("severity").text(finding.severity.word());
                    number(json, "member", finding.member.map(|sid| sid.0));
                    json.key("since_ms").integer(finding.since_ms);
                    json.key("what").text(&finding.what);
                    json.key("remedy").text(&finding.remedy);
                });
            }
        });
        json.key("members").array(|json| {
            self.members.iter().for_each(|one| json.object(|json| member(json, one)))
        });
        json.key("ports")
            .array(|json| self.ports.iter().for_each(|port| json.object(|json| port.write(json))));
    }
}

fn member(json: &mut Json, member: &MemberHealth) {
    json.key("sid").integer(member.sid.0);
    json.key("is_self").boolean(member.is_self);
    json.key("state").text(member.presence.word());
    json.key("role").text(member.role.word());
    json.key("since_ms").integer(member.since_ms);
    number(json, "heard_ms", member.heard_ms);
    number(json, "behind", member.behind);
    match member.agrees {
        Some(agrees) => json.key("agrees").boolean(agrees),
        None => json.key("agrees").null(),
    }
    json.key("address").text(&member.address);
    json.key("client").text(&member.client);
}

fn number(json: &mut Json, key: &str, number: Option<impl Into<i128>>) {
    match number {
        Some(number) => json.key(key).integer(number),
        None => json.key(key).null(),
    }
}
