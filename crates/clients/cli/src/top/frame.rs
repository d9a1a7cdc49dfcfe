//! Renders one refresh of `top`: a summary, the servers, their health, and the busiest paths and
//! clients, fitted to the terminal.

use super::clients::{Clients, SortOrder};
use super::polling::Server;
use super::sample::{PathRates, Rates, Sample};
use super::table::{Column, Table, truncate, wrap};
use super::units::{abbreviate, latency};
use crate::servers::health;
use oxkeeper_base::escape::{Escaped, Notation};
use std::collections::BTreeMap;
use std::time::Duration;

/// One refresh of the display.
pub(super) struct Frame<'a> {
    /// Servers with their answers.
    pub servers: &'a [Server],
    /// Width of the window in characters.
    pub width: usize,
    /// Height of the window in lines.
    pub height: usize,
    /// Time between refreshes.
    pub interval: Duration,
    /// Whether to use colours, as on a terminal.
    pub has_colours: bool,
    /// The order of the clients.
    pub sort: SortOrder,
}

const BOLD: &str = "\x1b[1m";
const GREEN: &str = "\x1b[32m";
const RED: &str = "\x1b[31m";
const YELLOW: &str = "\x1b[33m";
const PLAIN: &str = "\x1b[0m";

const SERVER_COLUMNS: &[Column] = &[
    ("SERVER", 0),
    ("ROLE", 0),
    ("REQ/S", 0),
    ("SENT/S", 9),
    ("LAT avg", 0),
    ("max ms", 4),
    ("QUEUED", 3),
    ("CLIENTS", 1),
    ("WATCHES", 5),
    ("ZNODES", 2),
    ("DATA", 7),
    ("EPHEM", 8),
    ("IN SYNC", 0),
    ("ANSWER", 10),
    ("ZXID", 6),
    ("VERSION", 11),
];

const PATH_COLUMNS: &[Column] = &[("PATH", 0), ("READ/S", 0), ("WRITE/S", 0)];

/// Server columns that do not fit the width continue in further tables. Such a table is shown only
/// if this many lines remain for paths and clients.
const MIN_LINES_BELOW: usize = 8;
/// The height of batch output, which has no limit.
pub(super) const BATCH_HEIGHT: usize = usize::MAX;
/// Number of paths and of clients in batch output.
const BATCH_ROWS: usize = 20;
/// The empty line and the titles above the rows of a table.
const TABLE_HEAD_LINES: usize = 2;

impl Frame<'_> {
    /// Returns the lines to display.
    pub(super) fn lines(&self) -> Vec<String> {
        let mut lines = self.paragraph(BOLD, &self.headline());
        let mut parts = self.server_parts().into_iter();
        lines.extend(parts.next().unwrap_or_default());

        let advice = self.advice().into_iter().map(|line| self.styled(YELLOW, &line)).collect();
        let texts: Vec<String> = [self.findings(), advice]
            .into_iter()
            .filter(|text: &Vec<String>| !text.is_empty())
            .flat_map(|text| std::iter::once(String::new()).chain(text))
            .collect();
        // The further columns of the servers appear only if there is room for them.
        for part in parts {
            if lines.len() + part.len() + texts.len() + MIN_LINES_BELOW <= self.height {
                lines.extend(part);
            }
        }
        lines.extend(texts);

        let is_batch = self.height == BATCH_HEIGHT;
        let clients = Clients::collect(self.servers, self.sort);
        let paths = self.busiest_paths();
        if !paths.is_empty() {
            // Paths get half of the remaining lines, or more if there are few clients.
            let left = self.height.saturating_sub(lines.len() + 2 * TABLE_HEAD_LINES);
            let room = if is_batch {
                BATCH_ROWS
            } else {
                (left / 2).max(left.saturating_sub(clients.count()))
            };
            lines.extend(self.table(PATH_COLUMNS, paths.iter().take(room).map(path_row)));
        }

        let room = if is_batch {
            BATCH_ROWS
        } else {
            self.height.saturating_sub(lines.len() + TABLE_HEAD_LINES)
        };
        lines.extend(self.table(&clients.columns(), clients.rows(self.width).take(room)));
        lines.truncate(self.height);
        lines
    }

    fn headline(&self) -> String {
        let samples: Vec<&Sample> =
            self.servers.iter().filter_map(|server| server.sample.as_ref().ok()).collect();
        // Unlike `fold`, `sum` returns -0 for an empty iterator.
        let rate = self
            .servers
            .iter()
            .filter_map(|server| Some(server.rates.as_ref()?.received_rate))
            .fold(0.0, |sum, rate| sum + rate);
        let clients: u64 = samples.iter().map(|sample| sample.connections).sum();

        let not_serving =
            match samples.iter().filter(|sample| sample.not_serving_reason.is_some()).count() {
                0 => String::new(),
                count => format!(", {count} not serving"),
            };
        let leader = self
            .servers
            .iter()
            .find(|server| server.sample.as_ref().is_ok_and(|sample| sample.role == "leader"));
        let leader = leader.map(|server| format!(", leader {}", server.name)).unwrap_or_default();
        let key_help = match self.has_colours {
            true => format!(", clients by {} (keys c r i o u w e), q quits", self.sort.name()),
            false => String::new(),
        };

        format!(
            "{} of {} servers answer{not_serving}{leader}, {clients} clients, {} requests/s, \
             every {:.1} s{key_help}",
            samples.len(),
            self.servers.len(),
            abbreviate(rate),
            self.interval.as_secs_f64()
        )
    }

    /// Returns the table of servers in parts, each with an empty line before it. The first part
    /// also says why a server has no figures.
    fn server_parts(&self) -> Vec<Vec<String>> {
        let rows = self.servers.iter().map(|server| match &server.sample {
            Ok(sample) if sample.not_serving_reason.is_none() => server_row(server, sample),
            _ => vec![server.name.clone()],
        });
        let table = Table { columns: SERVER_COLUMNS, rows: rows.collect() };

        let mut parts = Vec::new();
        for part in table.parts(self.width) {
            let mut lines = vec![String::new(), self.styled(BOLD, &part[0])];
            for (server, line) in self.servers.iter().zip(&part[1..]) {
                let reason = match &server.sample {
                    Ok(Sample { not_serving_reason: Some(reason), .. }) => reason.clone(),
                    Err(reason) => format!("no answer  {reason}"),
                    Ok(sample) => {
                        lines.push(self.styled(style_of(&sample.role), line));
                        continue;
                    }
                };
                if parts.is_empty() {
                    lines.extend(self.paragraph(RED, &format!("{line}  {reason}")));
                }
            }
            parts.push(lines);
        }
        parts
    }

    /// Returns the lines for the servers' health findings: the problem, its age and the remedy.
    fn findings(&self) -> Vec<String> {
        let reported = self.servers.iter().flat_map(|server| {
            server
                .sample
                .iter()
                .flat_map(|sample| &sample.findings)
                .map(|finding| (server.name.as_str(), finding))
        });

        let lines = health::lines(reported).into_iter().flat_map(|(finding, text)| {
            let style = match finding.severity.as_str() {
                "critical" => RED,
                "warning" => YELLOW,
                _ => "",
            };
            self.paragraph(style, &text)
        });
        lines.collect()
    }

    /// Lists the servers that refuse some commands, and how to allow them.
    fn advice(&self) -> Vec<String> {
        let mut servers_by_cause: BTreeMap<(&[&str], Option<&str>), Vec<&str>> = BTreeMap::new();
        for server in self.servers {
            if let Some(sample) =
                server.sample.as_ref().ok().filter(|sample| !sample.disallowed_commands.is_empty())
            {
                let cause = (&sample.disallowed_commands[..], sample.admin_denial.as_deref());
                servers_by_cause.entry(cause).or_default().push(&server.name);
            }
        }

        let texts = servers_by_cause.into_iter().map(|((commands, denial), servers)| {
            let missing =
                format!("No output of {} from {}", commands.join(", "), servers.join(", "));
            let whitelist =
                format!("{} to the existing 4lw.commands.whitelist in zoo.cfg", commands.join(","));
            match denial {
                Some(denial) => format!(
                    "{missing}. {} Alternatively, add {whitelist}",
                    crate::formats::text::escape_controls(denial)
                ),
                None => format!(
                    "{missing}: neither four-letter commands nor an AdminServer provide it. Add \
                     {whitelist}, or pass the AdminServer's port with top -a PORT (for HTTPS, add \
                     -Dzookeeper.ssl.trustStore.location=FILE before top)"
                ),
            }
        });
        texts.flat_map(|text| wrap(&text, self.width)).collect()
    }

    /// Returns an empty line and a table, with the columns that fit.
    fn table(&self, columns: &[Column], rows: impl Iterator<Item = Vec<String>>) -> Vec<String> {
        let part = Table { columns, rows: rows.collect() }.parts(self.width).swap_remove(0);
        let mut lines = vec![String::new(), self.styled(BOLD, &part[0])];
        lines.extend(part[1..].iter().map(|row| self.styled("", row)));
        lines
    }

    /// Returns paths with their reads and writes per second, the busiest first. Reads of all
    /// servers are added. Each write is counted by all servers, so the highest count is taken.
    fn busiest_paths(&self) -> Vec<PathRates> {
        let mut paths: BTreeMap<&str, (f64, f64)> = BTreeMap::new();
        let samples = self.servers.iter().filter_map(|server| server.sample.as_ref().ok());
        for busy in samples.flat_map(|sample| &sample.paths) {
            let (reads, writes) = paths.entry(&busy.path).or_default();
            *reads += busy.reads;
            *writes = writes.max(busy.writes);
        }

        let mut paths: Vec<PathRates> = paths
            .into_iter()
            .map(|(path, (reads, writes))| PathRates { path: path.to_owned(), reads, writes })
            .collect();
        paths.sort_by(|a, b| (b.reads + b.writes).total_cmp(&(a.reads + a.writes)));
        paths
    }

    /// Formats a text in a style, in as many lines as it needs.
    fn paragraph(&self, style: &str, text: &str) -> Vec<String> {
        wrap(text, self.width).iter().map(|line| self.styled(style, line)).collect()
    }

    /// Formats a line in a style, and cuts it to the width. Control characters are replaced, since
    /// servers send the text.
    fn styled(&self, style: &str, text: &str) -> String {
        let text = Escaped::new(text, Notation::Placeholder('.')).to_string();
        let text = truncate(&text, self.width).trim_end();
        if self.has_colours && !style.is_empty() {
            format!("{style}{text}{PLAIN}")
        } else {
            text.to_owned()
        }
    }
}

fn style_of(role: &str) -> &'static str {
    match role {
        "leader" | "standalone" => GREEN,
        "read-only" => YELLOW,
        _ => "",
    }
}

fn server_row(server: &Server, sample: &Sample) -> Vec<String> {
    let rate = |of: fn(&Rates) -> f64| {
        server.rates.as_ref().map_or("-".to_owned(), |rates| abbreviate(of(rates)))
    };
    let optional =
        |number: Option<u64>| number.map_or("-".to_owned(), |number| abbreviate(number as f64));

    let [_, average_latency, maximum_latency] = &sample.latency;
    let recent_latency = match server.rates.as_ref().and_then(|rates| rates.latency_ms) {
        Some(ms) if ms.is_nan() => "-".to_owned(),
        Some(ms) => latency(&ms.to_string()),
        // Parentheses mark the average since the start, which is all that `srvr` has.
        None => format!("({})", latency(average_latency)),
    };

    vec![
        server.name.clone(),
        sample.role.clone(),
        rate(|rates| rates.received_rate),
        rate(|rates| rates.sent_rate),
        recent_latency,
        latency(maximum_latency),
        abbreviate(sample.outstanding as f64),
        abbreviate(sample.connections as f64),
        optional(sample.watches),
        abbreviate(sample.znodes as f64),
        optional(sample.data_bytes),
        optional(sample.ephemerals),
        sample.followers.map_or("-".to_owned(), |(all, synced)| format!("{synced}/{all}")),
        format!("{:.1} ms", sample.response_time.as_secs_f64() * 1000.0),
        sample.zxid.clone(),
        sample.version.clone(),
    ]
}

fn path_row(busy: &PathRates) -> Vec<String> {
    vec![busy.path.clone(), abbreviate(busy.reads), abbreviate(busy.writes)]
}

#[cfg(test)]
mod tests {
    use super::super::sample::tests::{sample, sample_with_usage};
    use super::*;
    use crate::servers::query::AdminPort;

    fn admin() -> AdminPort {
        AdminPort::new(8080, oxkeeper_driver::Security::default())
    }

    fn servers() -> Vec<Server> {
        let rates = Rates {
            received_rate: 12_345.0,
            sent_rate: 0.5,
            latency_ms: Some(480.0),
            clients: [("127.0.0.1:5000".to_owned(), 7.0)].into(),
        };
        let mut servers = ["a:2181", "b:2181"].map(|name| Server::new(name.to_owned(), admin()));
        (servers[0].sample, servers[0].rates) = (Ok(sample()), Some(rates));
        servers[1].sample = Err("Connection refused".to_owned());
        servers.into()
    }

    #[test]
    fn key_columns_are_shown_in_an_80_column_terminal() {
        let mut servers = servers();
        let reason = "not serving: no quorum: servers 1 and 2 are missing, and 3 of 5 are needed";
        servers[1].sample =
            Ok(Sample { not_serving_reason: Some(reason.to_owned()), ..Sample::default() });
        for name in ["10.0.0.1:2181", "zk-0.zk-members.a-long-namespace.svc.cluster.local:2181"] {
            name.clone_into(&mut servers[0].name);
            let sample = servers[0].sample.as_mut().expect("an answer");
            sample.clients[0].session = "0x100000a2b3c0001".to_owned();
            sample.clients[0].address = "2001:db8:1234:5678:9abc:def0:1234:5678:54321".to_owned();
            sample.paths[0].path = "/目录".repeat(40);
            let interval = Duration::from_secs(2);
            let frame = Frame {
                servers: &servers,
                width: 80,
                height: 40,
                interval,
                has_colours: false,
                sort: SortOrder::default(),
            };
            let lines = frame.lines();
            assert!(lines.iter().all(|line| truncate(line, 80) == line), "{lines:#?}");
            let text = lines.join(" ");
            let titles = SERVER_COLUMNS.iter().map(|(title, _)| *title);
            for expected in
                titles.chain([reason, "1 not serving", "0x100000a2b3c0001", "12  ", "1/2"])
            {
                assert!(text.contains(expected), "{expected}: {lines:#?}");
            }
        }
    }

    #[test]
    fn each_sort_order_lists_the_heaviest_client_first() {
        let mut servers = servers();
        servers[0].sample = Ok(sample_with_usage());
        for (number, name) in ["cpu", "r", "IN", "out", "unsent", "w", "EPHEM"].iter().enumerate() {
            let (sort, interval) = (SortOrder::find(name).expect(name), Duration::from_secs(2));
            let frame = |width| Frame {
                servers: &servers,
                width,
                height: 60,
                interval,
                has_colours: false,
                sort,
            };
            for width in [80, 200] {
                let lines = frame(width).lines();
                let titles = lines.iter().position(|line| line.starts_with("CLIENT "));
                let top = &lines[titles.expect("a table") + 1];
                assert!(top.starts_with(&format!("192.168.100.200:5000{number}")), "{lines:#?}");
                for expected in ["75.0k", "0x100000a2b3c0001", "digest:alice"] {
                    assert!(top.contains(expected), "{expected}: {lines:#?}");
                }
            }
        }
        assert_eq!([SortOrder::find(""), SortOrder::find("size")], [None, None]);
    }

    #[test]
    fn frame_is_rendered_in_batch_mode() {
        let servers = servers();
        let interval = Duration::from_secs(2);
        let lines = Frame {
            servers: &servers,
            width: usize::MAX,
            height: usize::MAX,
            interval,
            has_colours: false,
            sort: SortOrder::default(),
        }
        .lines();
        assert_eq!(
            lines[0],
            "1 of 2 servers answer, leader a:2181, 2 clients, 12.3k requests/s, every 2.0 s"
        );
        let commands =
            |line: &str| line.split_whitespace().map(str::to_owned).collect::<Vec<_>>().join(" ");
        assert_eq!(
            commands(&lines[3]),
            "a:2181 leader 12.3k 0.5 480 12 1 2 9 5 99 7 1/2 0.0 ms 0x100000003 3.9.5 ox"
        );
        assert_eq!(commands(&lines[4]), "b:2181 no answer Connection refused");
        assert!(
            lines
                .iter()
                .any(|line| line
                    == "server 2 is missing, for 4 min (a:2181): start it [member-missing]"),
            "{lines:?}"
        );
        assert!(lines.iter().any(|line| commands(line) == "/d 1 0"), "{lines:?}");
        assert_eq!(
            commands(lines.last().expect("a client")),
            "127.0.0.1:5000 7 2 1 7 GETD 0x1000 a:2181"
        );
    }

    #[test]
    fn advice_is_not_truncated_in_a_narrow_terminal() {
        let mut servers = servers();
        servers[0].sample.as_mut().expect("an answer").disallowed_commands = vec!["mntr", "cons"];
        let lines = Frame {
            servers: &servers,
            width: 60,
            height: 24,
            interval: Duration::from_secs(1),
            has_colours: false,
            sort: SortOrder::default(),
        }
        .lines();
        let text = lines.join(" ");
        assert!(
            text.contains("No output of mntr, cons from a:2181:")
                && text.contains("Add mntr,cons to the existing 4lw.commands.whitelist"),
            "{text}"
        );
    }

    #[test]
    fn denial_of_the_admin_server_is_quoted() {
        let mut servers = servers();
        let sample = servers[0].sample.as_mut().expect("an answer");
        sample.disallowed_commands = vec!["busy"];
        sample.admin_denial =
            Some("The AdminServer says: Set oxkeeper.console.enabled=true.".to_owned());
        let frame = Frame {
            servers: &servers,
            width: 200,
            height: 24,
            interval: Duration::from_secs(1),
            has_colours: false,
            sort: SortOrder::default(),
        };
        assert_eq!(
            frame.advice(),
            ["No output of busy from a:2181. The AdminServer says: Set \
              oxkeeper.console.enabled=true. Alternatively, add busy to the existing \
              4lw.commands.whitelist in zoo.cfg"]
        );
    }

    #[test]
    fn frame_fits_the_terminal_and_leaks_no_escape_sequences() {
        let mut servers = servers();
        servers[1].sample = Err("evil \x1b]0;title\x07".to_owned());
        let lines = Frame {
            servers: &servers,
            width: 40,
            height: 9,
            interval: Duration::from_secs(1),
            has_colours: true,
            sort: SortOrder::default(),
        }
        .lines();
        assert!(lines.len() <= 9);
        for line in &lines {
            let text = [BOLD, GREEN, RED, YELLOW, PLAIN]
                .iter()
                .fold(line.clone(), |line, style| line.replace(style, ""));
            assert!(text.chars().count() <= 40 && !text.chars().any(char::is_control), "{line:?}");
        }
    }
}
