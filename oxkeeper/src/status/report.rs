//! Formats the result of `status` as text or JSON, and derives its exit code.

use super::Responses;
use super::split_brain::Conflict;
use oxkeeper_admin_api::health as api;
use oxkeeper_cli::health::{self, Health};
use oxkeeper_cli::srvr::Srvr;
use serde_json::{Value, json};

#[derive(Default)]
pub(super) struct Report {
    pub servers: Vec<(String, Responses)>,
    pub conflicts: Vec<Conflict>,
    /// Why `--cluster` may have missed members.
    pub warnings: Vec<String>,
}

impl Report {
    /// Prints the JSON object, or the text below the servers' lines. Returns the exit code.
    pub(super) fn finish(&self, is_json: bool) -> u8 {
        let is_ok = self.servers.iter().all(|(_, responses)| responses.is_ok())
            && self.conflicts.is_empty()
            && self.warnings.is_empty();

        if is_json {
            let servers: Value = self.servers.iter().map(|(name, it)| it.json(name)).collect();
            let conflicts: Value = self.conflicts.iter().map(Conflict::to_string).collect();
            let report = json!({
                "ok": is_ok,
                "servers": servers,
                "split_brain": conflicts,
                "warnings": self.warnings,
            });
            say!("{report}");
        } else {
            self.print_details();
        }
        u8::from(!is_ok)
    }

    fn print_details(&self) {
        let mut findings = Vec::new();
        let mut ports = Vec::new();
        for (server, responses) in &self.servers {
            let Some(health) = responses.health() else { continue };
            ports.extend(Some((server, health.ports)).filter(|(_, line)| !line.is_empty()));
            findings.extend(health.findings.into_iter().map(|finding| (server.as_str(), finding)));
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

        for (finding, text) in
            health::lines(findings.iter().map(|(server, finding)| (*server, finding)))
        {
            say!("{}: {text}", finding.severity);
        }
        for conflict in &self.conflicts {
            say!("critical: split brain: {conflict}");
        }
        for warning in &self.warnings {
            say!("warning: {warning}");
        }
    }
}

/// What the response to `srvr` says about a server.
enum State<'a> {
    Serving(Srvr<'a>),
    NotServing(&'a str),
    Down(String),
}

impl Responses {
    fn state(&self) -> State<'_> {
        match &self.srvr {
            Ok(text) if Srvr(text).mode().is_some() => State::Serving(Srvr(text)),
            Ok(text) => State::NotServing(
                text.lines().next().unwrap_or("connection closed without a response"),
            ),
            Err(failure) => State::Down(failure.to_string()),
        }
    }

    fn health(&self) -> Option<Health> {
        self.hlth.as_deref().and_then(Health::read)
    }

    fn is_ok(&self) -> bool {
        matches!(self.state(), State::Serving(_))
            && self.health().is_none_or(|health| health.is_read_write)
    }

    /// Returns the server's line, without its name.
    pub(super) fn line(&self) -> String {
        let srvr = match self.state() {
            State::Serving(srvr) => srvr,
            State::NotServing(reason) => return format!("not serving: {reason}"),
            State::Down(reason) => return format!("down  ({reason})"),
        };

        let field = |name| srvr.field(name).unwrap_or("?");
        format!(
            "{:10}  {:>6} connections  {:>8} nodes  zxid {}  latency {} ms (min/avg/max)  {}",
            field("Mode"),
            field("Connections"),
            field("Node count"),
            field("Zxid"),
            health::latencies(field("Latency min/avg/max")),
            srvr.version().unwrap_or("?")
        )
    }

    fn json(&self, server: &str) -> Value {
        let (state, srvr, error) = match self.state() {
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
            "server": server,
            "ok": self.is_ok(),
            "state": state,
            "error": error,
            "mode": srvr.mode(),
            "version": srvr.version(),
            "zxid": srvr.field("Zxid"),
            "connections": count("Connections"),
            "nodes": count("Node count"),
            "latency_ms": latency,
            "health": self.hlth.as_deref().and_then(api::Health::read),
        })
    }
}
