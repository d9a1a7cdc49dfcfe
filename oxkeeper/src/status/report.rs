//! Formats the result of `status` as text or JSON, and derives its exit code.

use super::sessions;
use super::split_brain::Conflict;
use super::table;
use super::voters::{FaultTolerance, Standing, Voters};
use crate::ensemble::electorate;
use oxkeeper_base::duration;
use oxkeeper_cli::servers::health::{self, Health};
use oxkeeper_cli::servers::srvr::Srvr;
use oxkeeper_cli::servers::state::{Responses, State};
use serde_json::{Value, json};

/// Scripts rely on the first two columns.
const HEADINGS: [&str; 11] = [
    "ADDRESS",
    "ROLE",
    "ID",
    "VOTE",
    "LAG",
    "ZXID",
    "CONNECTIONS",
    "NODES",
    "LATENCY_MS",
    "VERSION",
    "FSYNC_MS",
];

#[derive(Default)]
pub(super) struct Report {
    /// The addresses as the user wrote them, in the order of `servers`.
    pub names: Vec<String>,
    pub servers: Vec<Responses>,
    pub conflicts: Vec<Conflict>,
    /// Why `--cluster` may have missed members.
    pub warnings: Vec<String>,
}

impl Report {
    /// Prints the report, and returns the exit code.
    pub(super) fn print(&self, is_json: bool) -> u8 {
        if is_json {
            say!("{}", self.json());
        } else {
            for line in self.summary() {
                say!("{line}");
            }
            self.print_details();
        }
        u8::from(!self.is_ok())
    }

    fn is_ok(&self) -> bool {
        self.servers.iter().all(Responses::is_ok)
            && self.conflicts.is_empty()
            && self.warnings.is_empty()
    }

    fn named_servers(&self) -> impl Iterator<Item = (&str, &Responses)> {
        self.names.iter().map(String::as_str).zip(&self.servers)
    }

    fn fault_tolerance(&self, voters: &Voters<'_>) -> FaultTolerance {
        if self.conflicts.is_empty() {
            voters.fault_tolerance()
        } else {
            FaultTolerance::Unknown("split brain")
        }
    }

    pub(super) fn json(&self) -> Value {
        let voters = Voters::new(&self.servers);
        let servers: Value = (self.named_servers())
            .map(|(name, server)| server_json(name, server, voters.standing(server)))
            .collect();
        let conflicts: Value = self.conflicts.iter().map(Conflict::to_string).collect();

        json!({
            "ok": self.is_ok(),
            "servers": servers,
            "fault_tolerance": self.fault_tolerance(&voters).spare_voters(),
            "split_brain": conflicts,
            "warnings": self.warnings,
        })
    }

    /// Returns the lines of the table, and that of the fault tolerance.
    pub(super) fn summary(&self) -> Vec<String> {
        let voters = Voters::new(&self.servers);
        let mut rows = vec![HEADINGS.map(str::to_owned).to_vec()];
        for (name, server) in self.named_servers() {
            rows.push(row(name, server, voters.standing(server)));
        }

        let mut lines = table::lines(&rows);
        lines.push(format!("fault tolerance: {}", self.fault_tolerance(&voters)));
        lines
    }

    fn print_details(&self) {
        let mut findings = Vec::new();
        let mut ports = Vec::new();
        for (server, responses) in self.named_servers() {
            let Some(health) = responses.hlth.as_deref().and_then(Health::read) else { continue };
            ports.extend(Some((server, health.ports)).filter(|(_, line)| !line.is_empty()));
            findings.extend(health.findings.into_iter().map(|finding| (server, finding)));
        }

        match &ports[..] {
            [(_, line), others @ ..]
                if ports.len() == self.servers.len()
                    && others.iter().all(|(_, other)| other == line) =>
            {
                say!("ports: {line}")
            }
            _ => {
                for (server, line) in &ports {
                    say!("ports of {server}: {line}");
                }
            }
        }

        let reports =
            self.named_servers().filter_map(|(name, it)| Some((name, it.health()?.sessions?)));
        for line in sessions::lines(&reports.collect::<Vec<_>>()) {
            say!("{line}");
        }

        if let Some(line) = self.backup_line() {
            say!("{line}");
        }

        for (finding, text) in
            health::lines(findings.iter().map(|(server, finding)| (*server, finding)))
        {
            say!("{}: {text}", finding.severity);
        }
        for line in self.certificate_lines() {
            say!("{line}");
        }
        for conflict in &self.conflicts {
            say!("critical: split brain: {conflict}");
        }
        for warning in &self.warnings {
            say!("warning: {warning}");
        }
    }

    /// Describes the newest good backup of any server, if there is one.
    fn backup_line(&self) -> Option<String> {
        let ages = self.named_servers().filter_map(|(name, server)| {
            let health = server.health()?;
            Some((health.now_ms.saturating_sub(health.backups?.last_ms).max(0), name))
        });
        let (age_ms, name) = ages.min()?;
        Some(format!("last backup: {} ago, of {name}", duration::coarse(age_ms.unsigned_abs())))
    }

    /// Returns a line for each voter whose quorum certificate is rejected, and one for those that
    /// may have such a certificate without saying so.
    fn certificate_lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        let mut serving = Vec::new();
        for (name, server) in self.named_servers() {
            // A new voter has no vote yet, and its certificate may be the reason.
            let health = server.health();
            if let Some(health) = &health
                && let Some(own) = health.members.iter().find(|member| member.is_self)
                && own.role != "observer"
                && let Some(obstacle) = electorate::certificate_obstacle(own.sid, health)
            {
                lines.push(format!("critical: {obstacle}, so it cannot take part in an election"));
            }
            if matches!(server.mode(), Some("leader" | "follower")) {
                serving.push((name.to_owned(), health));
            }
        }

        let mut ports = serving.iter().flat_map(|(_, health)| health).flat_map(|it| &it.ports);
        if ports.any(|port| port.purpose == "members" && port.tls != "off") {
            let warning = electorate::unchecked_certificates(&serving);
            lines.extend(warning.map(|warning| format!("warning: {warning}")));
        }
        lines
    }
}

/// Returns a cell for each heading, followed by the reason if the server is not serving.
fn row(name: &str, server: &Responses, standing: Standing) -> Vec<String> {
    let (role, srvr, reason) = match server.state() {
        State::Serving(srvr) => (srvr.mode(), srvr, None),
        State::NotServing(reason) => (Some("not serving"), Srvr(""), Some(reason.to_owned())),
        State::Down(reason) => (Some("down"), Srvr(""), Some(reason)),
    };

    let mut cells = vec![
        name.to_owned(),
        cell(role),
        cell(standing.id),
        cell(standing.is_voter.map(|is_voter| if is_voter { "yes" } else { "no" })),
        cell(standing.lag),
        cell(srvr.field("Zxid")),
        cell(srvr.field("Connections")),
        cell(srvr.field("Node count")),
        cell(srvr.field("Latency min/avg/max").map(health::latencies)),
        cell(srvr.version()),
        cell(server.health().and_then(|health| health.fsync_ms).map(|ms| format!("{ms:.1}"))),
    ];
    cells.extend(reason.map(|reason| format!("({reason})")));
    cells
}

fn cell(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

fn server_json(name: &str, server: &Responses, standing: Standing) -> Value {
    let (state, srvr, error) = match server.state() {
        State::Serving(srvr) => ("serving", srvr, None),
        State::NotServing(reason) => ("not-serving", Srvr(""), Some(reason.to_owned())),
        State::Down(reason) => ("down", Srvr(""), Some(reason)),
    };

    let count = |name| srvr.field(name)?.parse::<u64>().ok();
    let latency = srvr.field("Latency min/avg/max").map(|text| {
        let number = |index| text.split('/').nth(index)?.parse::<f64>().ok();
        json!({"min": number(0), "avg": number(1), "max": number(2)})
    });
    json!({
        "server": name,
        "ok": server.is_ok(),
        "state": state,
        "error": error,
        "mode": srvr.mode(),
        "id": standing.id,
        "voter": standing.is_voter,
        "lag": standing.lag,
        "version": srvr.version(),
        "zxid": srvr.field("Zxid"),
        "connections": count("Connections"),
        "nodes": count("Node count"),
        "latency_ms": latency,
        "health": server.health(),
    })
}

#[cfg(test)]
mod tests;
