//! What one server has reported at one refresh of `top`, parsed from the responses to four-letter
//! commands or from the AdminServer's JSON.

use crate::servers::health::Finding;
use crate::servers::query::AdminServer;
use crate::servers::srvr::Srvr;
use oxkeeper_admin_api::clients::{self, Clients};
use oxkeeper_admin_api::commands::{Connection, Connections, WatchSummary};
use oxkeeper_admin_api::console::Overview;
use oxkeeper_admin_api::routes::Route;
use serde_json::Value;
use std::collections::{BTreeMap, HashMap};
use std::io;
use std::time::{Duration, Instant};

/// Marks the version of an Oxkeeper server.
const OXKEEPER_VERSION_MARKER: &str = " ox";

/// The combined answers to several commands. Optional values are missing if the server does not
/// allow the command.
#[derive(Clone, Debug, Default)]
pub(super) struct Sample {
    /// When the poll began.
    pub at: Option<Instant>,
    /// Why the server does not serve. Its figures are then missing.
    pub not_serving_reason: Option<String>,
    /// `leader`, `follower`, `observer`, `standalone` or `read-only`
    pub role: String,
    /// Version up to the first hyphen.
    pub version: String,
    /// Last zxid as the server prints it.
    pub zxid: String,
    /// Minimum, average and maximum latency as the server prints them, ms.
    pub latency: [String; 3],
    /// The totals of reads and of writes since the start, from `mntr`.
    pub latency_totals: [LatencyTotal; 2],
    /// Packets received since the start.
    pub received: u64,
    /// Packets sent since the start.
    pub sent: u64,
    /// Number of client connections.
    pub connections: u64,
    /// Number of requests in progress.
    pub outstanding: u64,
    pub znodes: u64,
    pub watches: Option<u64>,
    pub ephemerals: Option<u64>,
    /// Size of all data.
    pub data_bytes: Option<u64>,
    /// On a leader: the number of expected followers, and the number of followers in sync.
    pub followers: Option<(u64, u64)>,
    /// Time that `srvr` took.
    pub response_time: Duration,
    /// Client connections: all of them, or the heaviest if `has_usage`.
    pub clients: Vec<Client>,
    /// Whether the server has reported the [`Usage`] of its clients.
    pub has_usage: bool,
    /// The busiest paths, from Oxkeeper servers only.
    pub paths: Vec<PathRates>,
    /// What is wrong, from Oxkeeper servers only, worst first.
    pub findings: Vec<Finding>,
    /// Commands that the server does not allow, if its AdminServer does not answer in their place.
    pub disallowed_commands: Vec<&'static str>,
    /// Why the AdminServer has denied the first of those commands.
    pub admin_denial: Option<String>,
}

/// The requests of one kind that a server has answered.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LatencyTotal {
    /// `None` if the server does not report it.
    count: Option<u64>,
    sum_ms: u64,
}

/// A client connection.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Client {
    /// `address:port`
    pub address: String,
    /// Id of the session as the server prints it.
    pub session: String,
    /// Number of requests in progress.
    pub queued: u64,
    /// Packets received since the connection began.
    pub received: u64,
    /// Kind of the last request.
    pub last_operation: String,
    /// Average latency, ms.
    pub average_latency: String,
    /// Maximum latency, ms.
    pub maximum_latency: String,
    /// From Oxkeeper servers only.
    pub usage: Option<Usage>,
}

/// What a client uses. The server computes the rates.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Usage {
    /// Percentage of one CPU.
    pub cpu_percent: f64,
    /// Packets from the client.
    pub requests_per_s: f64,
    /// Bytes from the client.
    pub bytes_in_per_s: f64,
    /// Bytes to the client.
    pub bytes_out_per_s: f64,
    /// Bytes that wait for the client.
    pub unsent_bytes: f64,
    /// Number of its watches.
    pub watches: f64,
    /// Number of its ephemeral znodes.
    pub ephemerals: f64,
    /// Its authenticated identities, separated by commas.
    pub identities: String,
}

/// Requests for a path per second.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct PathRates {
    pub path: String,
    /// Reads on this server.
    pub reads: f64,
    /// Writes on all servers.
    pub writes: f64,
}

/// Rates between two answers.
#[derive(Clone, Debug, Default)]
pub(super) struct Rates {
    /// Packets received per second.
    pub received_rate: f64,
    /// Packets sent per second.
    pub sent_rate: f64,
    /// Average latency, ms; NaN without requests, and `None` if the server does not report it.
    pub latency_ms: Option<f64>,
    /// Packets per second from each client, by address.
    pub clients: HashMap<String, f64>,
}

impl Sample {
    pub(super) fn is_oxkeeper(&self) -> bool {
        self.version.ends_with(OXKEEPER_VERSION_MARKER)
    }

    pub(super) fn read_srvr(&mut self, text: &str) {
        let srvr = Srvr(text);
        let field = |name| srvr.field(name).unwrap_or_default();
        let suffix = if srvr.is_oxkeeper() { OXKEEPER_VERSION_MARKER } else { "" };
        self.version = format!("{}{suffix}", srvr.release().unwrap_or_default());

        let mut latencies = field("Latency min/avg/max").split('/').map(str::to_owned);
        self.latency = [(); 3].map(|()| latencies.next().unwrap_or_default());
        self.received = number(field("Received"));
        self.sent = number(field("Sent"));
        self.connections = number(field("Connections"));
        self.outstanding = number(field("Outstanding"));
        self.znodes = number(field("Node count"));
        self.zxid = field("Zxid").to_owned();
        self.role = srvr.mode().unwrap_or_default().to_owned();
    }

    /// Fetches the equivalent of a four-letter command from the AdminServer.
    /// Returns whether the AdminServer has provided it.
    pub(super) fn read_admin(&mut self, admin: &AdminServer, command: &str) -> bool {
        let Err(error) = self.fetch(admin, command) else { return true };
        self.record_admin_error(&error);
        false
    }

    pub(super) fn record_admin_error(&mut self, error: &io::Error) {
        if error.kind() == io::ErrorKind::PermissionDenied {
            self.admin_denial.get_or_insert_with(|| error.to_string());
        }
    }

    fn fetch(&mut self, admin: &AdminServer, command: &str) -> io::Result<()> {
        match command {
            "mntr" => {
                let figures: BTreeMap<String, Value> = admin.command("monitor")?;
                let lines = figures.iter().map(|(key, value)| format!("zk_{key}\t{value}\n"));
                self.read_mntr(&lines.collect::<String>());
            }
            "clts" => {
                if !self.read_usage(&admin.json(Route::Clients.path())?) {
                    return Err(io::Error::other("the console is disabled"));
                }
            }
            "cons" => {
                let response: Connections = admin.command("connections")?;
                let all = response.connections.into_iter().chain(response.secure_connections);
                self.clients.extend(all.map(client_of_json));
            }
            "wchs" => {
                let response: WatchSummary = admin.command("watch_summary")?;
                self.watches = Some(response.num_total_watches);
            }
            _ => {
                let response: Overview = admin.json(Route::Overview.path())?;
                if response.version.is_empty() {
                    return Err(io::Error::other("the console is disabled"));
                }
                let paths = response.busy_paths.into_iter();
                self.paths.extend(paths.map(|it| PathRates {
                    path: it.path,
                    reads: it.reads,
                    writes: it.writes,
                }));
            }
        }
        Ok(())
    }

    pub(super) fn read_mntr(&mut self, text: &str) {
        let mut voters = None;
        let mut connected = None;
        let mut synced = None;
        let [reads, writes] = &mut self.latency_totals;
        for line in text.lines() {
            let Some((key, value)) = line.split_once('\t') else { continue };
            match key {
                "zk_watch_count" => self.watches = Some(number(value)),
                "zk_ephemerals_count" => self.ephemerals = Some(number(value)),
                "zk_approximate_data_size" => self.data_bytes = Some(number(value)),
                "zk_quorum_size" => voters = Some(number(value)),
                "zk_learners" | "zk_followers" => connected = Some(number(value)),
                "zk_synced_followers" => synced = Some(number(value)),
                // The second spellings are those of the Prometheus provider.
                "zk_cnt_readlatency" | "zk_readlatency_count" => reads.count = Some(number(value)),
                "zk_sum_readlatency" | "zk_readlatency_sum" => reads.sum_ms = number(value),
                "zk_cnt_updatelatency" | "zk_updatelatency_count" => {
                    writes.count = Some(number(value))
                }
                "zk_sum_updatelatency" | "zk_updatelatency_sum" => writes.sum_ms = number(value),
                _ => {}
            }
        }

        // A follower that is down must count as expected. So use the number of voters minus the
        // leader, and the number of connected learners only if the voters are not reported.
        let expected = voters.filter(|voters| *voters > 0).map(|voters| voters - 1).or(connected);
        self.followers = if connected.is_some() { expected.zip(synced) } else { None };
    }

    pub(super) fn read_cons(&mut self, text: &str) {
        self.clients.extend(text.lines().filter_map(parse_cons_line));
    }

    pub(super) fn read_clts(&mut self, text: &str) {
        self.read_usage(&serde_json::from_str(text).unwrap_or_default());
    }

    /// Reads the answer to `clts` or `/api/clients`. Returns false if it is a refusal.
    fn read_usage(&mut self, response: &Clients) -> bool {
        if !response.sort.is_empty() {
            self.clients = response.clients.iter().map(client_with_usage).collect();
            self.has_usage = true;
        }
        self.has_usage
    }

    pub(super) fn read_busy(&mut self, text: &str) {
        self.paths.extend(text.lines().filter_map(parse_busy_line));
    }

    pub(super) fn read_wchs(&mut self, text: &str) {
        for line in text.lines() {
            if let Some(total) = line.strip_prefix("Total watches:") {
                self.watches = Some(number(total));
            }
        }
    }
}

/// Parses a line of `busy`: reads per second, writes per second, path.
fn parse_busy_line(line: &str) -> Option<PathRates> {
    let mut fields = line.splitn(3, '\t');
    let mut rate = || fields.next()?.parse::<f64>().ok();
    let reads = rate()?;
    let writes = rate()?;
    Some(PathRates {
        path: fields.next().filter(|path| path.starts_with('/'))?.to_owned(),
        reads,
        writes,
    })
}

/// Parses a line of `cons`: ` /127.0.0.1:53306[1](queued=0,recved=10,...)`.
fn parse_cons_line(line: &str) -> Option<Client> {
    let (address, rest) = line
        .trim_start()
        .strip_prefix('/')?
        .rsplit_once('[')
        .filter(|(_, rest)| rest.contains("]("))?;
    let (_, fields) = rest.split_once("](")?;
    let fields: HashMap<&str, &str> =
        fields.trim_end_matches(')').split(',').filter_map(|field| field.split_once('=')).collect();

    let text = |key: &str| fields.get(key).copied().unwrap_or("").to_owned();
    Some(Client {
        address: address.to_owned(),
        session: text("sid"),
        queued: number(&text("queued")),
        received: number(&text("recved")),
        last_operation: text("lop"),
        average_latency: text("avglat"),
        maximum_latency: text("maxlat"),
        usage: None,
    })
}

/// Reads a client in the AdminServer's answer to `connections`.
fn client_of_json(connection: Connection) -> Client {
    let session = connection.session.unwrap_or_default();
    Client {
        address: connection.remote_socket_address,
        session: match session.session_id {
            0 => String::new(),
            id => format!("{id:#x}"),
        },
        queued: connection.outstanding_requests.unsigned_abs(),
        received: connection.packets_received.unsigned_abs(),
        last_operation: session.last_operation,
        average_latency: session.avg_latency.to_string(),
        maximum_latency: session.max_latency.to_string(),
        usage: None,
    }
}

fn client_with_usage(client: &clients::Usage) -> Client {
    Client {
        address: client.address.clone(),
        session: client.session.0.to_string(),
        queued: client.queued,
        received: client.requests,
        last_operation: client.last_operation.clone(),
        average_latency: client.average_ms.to_string(),
        maximum_latency: client.max_ms.to_string(),
        usage: Some(Usage {
            cpu_percent: client.cpu_percent,
            requests_per_s: client.requests_per_s,
            bytes_in_per_s: client.bytes_in_per_s,
            bytes_out_per_s: client.bytes_out_per_s,
            unsent_bytes: client.unsent_bytes as f64,
            watches: client.watches as f64,
            ephemerals: client.ephemerals as f64,
            identities: client.identities.join(","),
        }),
    }
}

/// Reads a count. With the Prometheus provider, `mntr` prints all numbers as decimals.
fn number(text: &str) -> u64 {
    let text = text.trim();
    text.parse().unwrap_or_else(|_| text.parse::<f64>().map_or(0, |number| number as u64))
}

pub(super) fn rates(before: &Sample, after: &Sample) -> Option<Rates> {
    let seconds = after.at?.duration_since(before.at?).as_secs_f64();

    // If a counter has decreased, it was reset, or the server was restarted.
    let rate = |before: u64, after: u64| after.saturating_sub(before) as f64 / seconds;
    let known: HashMap<&str, u64> =
        before.clients.iter().map(|client| (client.address.as_str(), client.received)).collect();
    let clients = after.clients.iter().map(|client| {
        let received = known.get(client.address.as_str()).copied().unwrap_or(0);
        (client.address.clone(), rate(received, client.received))
    });

    (seconds > 0.0).then(|| Rates {
        received_rate: rate(before.received, after.received),
        sent_rate: rate(before.sent, after.sent),
        latency_ms: latency_between(before, after),
        clients: clients.collect(),
    })
}

/// Returns the average latency of the requests that were answered between two samples.
fn latency_between(before: &Sample, after: &Sample) -> Option<f64> {
    let mut count = 0;
    let mut sum_ms = 0;
    for (before, after) in before.latency_totals.iter().zip(&after.latency_totals) {
        // The totals decrease at a reset or a restart.
        count += after.count?.checked_sub(before.count?)?;
        sum_ms += after.sum_ms.checked_sub(before.sum_ms)?;
    }
    Some(sum_ms as f64 / count as f64)
}

#[cfg(test)]
pub(super) mod tests;
