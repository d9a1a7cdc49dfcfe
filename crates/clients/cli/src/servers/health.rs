//! Parses the response to the four-letter command `hlth`, and formats failed health checks for
//! `status` and `top`.

use oxkeeper_admin_api::health as api;
use oxkeeper_base::duration;
use oxkeeper_base::escape::is_unsafe;
use std::time::Duration;

/// A server's response to `hlth`, without control characters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Health {
    /// Whether the server's overall verdict is `well`.
    pub is_healthy: bool,
    /// The state in one line.
    pub summary: String,
    /// The failed health checks, the most severe first.
    pub findings: Vec<Finding>,
    /// The TLS and authentication settings of the ports, in one line. Empty if not reported.
    pub ports: String,
}

/// Something that is wrong with a server or its ensemble.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Finding {
    /// The ID of the health check.
    pub kind: String,
    /// `critical`, `warning` or `note`.
    pub severity: String,
    /// What is wrong, in a few words.
    pub what: String,
    /// What to do.
    pub remedy: String,
    /// How long the check has been failing.
    pub age: Duration,
}

impl Health {
    /// Parses the response to `hlth`. Returns `None` if the server does not know the command, or
    /// does not allow it.
    #[must_use]
    pub fn read(answer: &str) -> Option<Self> {
        let response = api::Health::read(answer)?;
        let finding = |finding: &api::Finding| Finding {
            kind: printable(&finding.kind),
            severity: printable(&finding.severity),
            what: printable(&finding.what),
            remedy: printable(&finding.remedy),
            age: Duration::from_millis(
                response.now_ms.saturating_sub(finding.since_ms).max(0) as u64
            ),
        };
        let port = |port: &api::Port| {
            let number = port.port.map_or(String::new(), |number| format!(" {number}"));
            format!("{}{number}: {}", printable(&port.purpose), printable(&port.protection))
        };

        Some(Self {
            ports: response.ports.iter().map(port).collect::<Vec<_>>().join("; "),
            is_healthy: response.verdict == "well",
            summary: printable(&response.summary),
            findings: response.findings.iter().map(finding).collect(),
        })
    }
}

/// Removes the characters that a terminal would interpret.
fn printable(text: &str) -> String {
    text.replace(is_unsafe, "")
}

/// Formats findings, each given with the name of the server that reports it. A line has the
/// problem, its duration, the servers, the remedy and the check's ID. Findings with the same `what`
/// share one line, which is returned with the first of these findings.
pub fn lines<'a>(
    reported: impl Iterator<Item = (&'a str, &'a Finding)>,
) -> Vec<(&'a Finding, String)> {
    let mut groups: Vec<(&Finding, Vec<&str>)> = Vec::new();
    for (server, finding) in reported {
        match groups.iter_mut().find(|(known, _)| known.what == finding.what) {
            Some((_, servers)) => servers.push(server),
            None => groups.push((finding, vec![server])),
        }
    }

    let line = |(finding, servers): (&'a Finding, Vec<&str>)| {
        let Finding { what, remedy, kind, .. } = finding;
        let age = duration::coarse(finding.age.as_millis() as u64);
        (finding, format!("{what}, for {age} ({}): {remedy} [{kind}]", servers.join(", ")))
    };
    groups.into_iter().map(line).collect()
}

/// Formats the latencies of `srvr`, `MIN/AVG/MAX` in milliseconds. The server writes the average as
/// Java writes a `double`, possibly with an exponent: `0/1.0E-4/12` becomes `0/0.0/12`. A field
/// that is not a number is left unchanged.
#[must_use]
pub fn latencies(min_avg_max: &str) -> String {
    let format_ms = |number: &str| match number.parse::<f64>() {
        Ok(ms) if number.contains('.') && ms < 100.0 => format!("{ms:.1}"),
        Ok(ms) => format!("{ms:.0}"),
        Err(_) => number.to_owned(),
    };
    min_avg_max.split('/').map(format_ms).collect::<Vec<_>>().join("/")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hlth_response_is_parsed() {
        let health = Health::read(
            r#"{"verdict":"critical","serving":"reads","summary":"reads only","now_ms":250000,"findings":[
                {"severity":"critical","what":"the disk\u001b is full","remedy":"make room","since_ms":10000}]}"#,
        )
        .expect("an answer");
        assert_eq!((health.is_healthy, health.summary.as_str()), (false, "reads only"));
        assert_eq!(
            (health.findings[0].what.as_str(), health.findings[0].age),
            ("the disk is full", Duration::from_secs(240))
        );
        for answer in
            ["", "hlth is not executed because it is not in the whitelist.\n", "{}", "[1]"]
        {
            assert_eq!(Health::read(answer), None, "{answer}");
        }
    }

    #[test]
    fn latencies_have_one_decimal_and_no_exponent() {
        assert_eq!(
            ["0/1.0E-4/12", "0/0.0/0", "1/2.4567/30", "5/1.2345678E7/20000000", "?"].map(latencies),
            ["0/0.0/12", "0/0.0/0", "1/2.5/30", "5/12345678/20000000", "?"]
        );
    }

    #[test]
    fn identical_findings_of_several_servers_are_merged() {
        let finding = |kind: &str, what: &str, seconds| Finding {
            kind: kind.to_owned(),
            what: what.to_owned(),
            remedy: "start it".to_owned(),
            age: Duration::from_secs(seconds),
            ..Finding::default()
        };
        let one = finding("member-missing", "server 2 is missing", 240);
        let other = finding("disk-full", "the disk is full", 7200);
        let lines = lines([("a:1", &one), ("b:2", &other), ("b:2", &one)].into_iter());
        let texts: Vec<&str> = lines.iter().map(|(_, text)| text.as_str()).collect();
        assert_eq!(
            texts,
            [
                "server 2 is missing, for 4 min (a:1, b:2): start it [member-missing]",
                "the disk is full, for 2 h (b:2): start it [disk-full]"
            ]
        );
    }
}
