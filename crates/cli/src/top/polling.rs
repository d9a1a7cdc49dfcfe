//! Polls the servers for `top` with four-letter commands, falling back to the AdminServer for those
//! that are not whitelisted. Rates are computed from consecutive polls.

use crate::address::Address;
use crate::health::{Finding, Health};
use crate::query::{self, AdminPort, AdminServer, four_letter};
use crate::srvr::Srvr;
use oxkeeper_admin_api::clients::{self, Clients};
use oxkeeper_admin_api::commands::{Connection, Connections, WatchSummary};
use oxkeeper_admin_api::console::Overview;
use oxkeeper_admin_api::routes::Route;
use oxkeeper_java_text::os_error_text;
use serde_json::Value;
use std::cell::OnceCell;
use std::collections::{BTreeMap, HashMap};
use std::io;
use std::time::{Duration, Instant};

/// Marks the version of an Oxkeeper server.
const OXKEEPER_VERSION_MARKER: &str = " ox";

/// A server with its last answer.
pub struct Server {
    /// `host:port`
    pub name: String,
    /// Its AdminServer.
    pub admin: AdminPort,
    /// Last answer, or why there is none.
    pub sample: Result<Sample, String>,
    /// Rates between the last two answers.
    pub rates: Option<Rates>,
    /// Commands that it has refused. Servers log each command, so these are not sent again
    /// until it has been unreachable, as it is during a restart with another configuration.
    unanswered: Vec<&'static str>,
}

/// The combined answers to several commands. Optional values are missing if the server does not
/// allow the command.
#[derive(Clone, Debug, Default)]
pub struct Sample {
    at: Option<Instant>,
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
    /// Packets received since the start.
    pub received: u64,
    /// Packets sent since the start.
    pub sent: u64,
    /// Number of client connections.
    pub connections: u64,
    /// Number of requests in progress.
    pub outstanding: u64,
    /// Number of znodes.
    pub znodes: u64,
    /// Number of watches.
    pub watches: Option<u64>,
    /// Number of ephemeral znodes.
    pub ephemerals: Option<u64>,
    /// Size of all data.
    pub data_bytes: Option<u64>,
    /// Number of the followers that a leader should have, and of those in sync.
    pub followers: Option<(u64, u64)>,
    /// Time that `srvr` took.
    pub response_time: Duration,
    /// Client connections: all of them, or the heaviest if `has_usage`.
    pub clients: Vec<Client>,
    /// Whether the server has told what its clients use.
    has_usage: bool,
    /// The busiest paths, from Oxkeeper servers only.
    pub paths: Vec<PathRates>,
    /// What is wrong, from Oxkeeper servers only, worst first.
    pub findings: Vec<Finding>,
    /// Commands that the server does not allow, if its AdminServer does not answer in their place.
    pub disallowed_commands: Vec<&'static str>,
}

/// A client connection.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Client {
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
pub struct Usage {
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
    /// What it has logged in as, separated by commas.
    pub identities: String,
}

/// Requests for a path per second.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PathRates {
    /// The path.
    pub path: String,
    /// Reads on this server.
    pub reads: f64,
    /// Writes on all servers.
    pub writes: f64,
}

/// Rates between two answers.
#[derive(Clone, Debug, Default)]
pub struct Rates {
    /// Packets received per second.
    pub received_rate: f64,
    /// Packets sent per second.
    pub sent_rate: f64,
    /// Packets per second from each client, by address.
    pub clients: HashMap<String, f64>,
}

/// Splits a connect string into servers with ports, without the chroot. An invalid entry stays as
/// it is, so that its row shows the error and the other servers are still polled.
pub fn servers(list: &str) -> Vec<String> {
    let hosts = list.split('/').next().unwrap_or_default();
    let name = |entry: &str| match Address::parse_connect_string_entry(entry) {
        Ok(address) => address.to_string(),
        Err(_) => entry.to_owned(),
    };
    hosts.split(',').map(str::trim).filter(|entry| !entry.is_empty()).map(name).collect()
}

impl Server {
    /// Creates a server without an answer.
    pub fn new(name: String, admin: AdminPort) -> Self {
        Self {
            name,
            admin,
            sample: Err("not polled yet".to_owned()),
            rates: None,
            unanswered: Vec::new(),
        }
    }
}

/// Asks all servers at once.
pub fn poll_all(servers: &mut [Server]) {
    std::thread::scope(|scope| {
        for server in servers {
            scope.spawn(|| {
                let sample = poll(&server.name, &server.admin, &mut server.unanswered)
                    .map_err(|error| os_error_text(&error));
                if sample.is_err() {
                    server.unanswered.clear();
                }
                server.rates = match (&server.sample, &sample) {
                    (Ok(before), Ok(after)) if before.not_serving_reason.is_none() => {
                        rates(before, after)
                    }
                    _ => None,
                };
                server.sample = sample;
            });
        }
    });
}

fn poll(name: &str, admin: &AdminPort, unanswered: &mut Vec<&'static str>) -> io::Result<Sample> {
    let server = &Address::parse(name).map_err(io::Error::other)?;

    let begin = Instant::now();
    let srvr = four_letter(server, "srvr")?;
    let mut sample =
        Sample { at: Some(begin), response_time: begin.elapsed(), ..Sample::default() };
    sample.read_srvr(&srvr);
    let is_oxkeeper = sample.version.ends_with(OXKEEPER_VERSION_MARKER);
    if sample.role.is_empty() {
        if !Srvr(&srvr).is_not_serving() {
            return Err(io::Error::other("does not speak ZooKeeper"));
        }
        // A server that does not serve does not tell its version, so it may not know the command.
        sample.not_serving_reason = Some("not serving: it is up, but has no leader".to_owned());
        if !unanswered.contains(&"hlth") {
            match four_letter(server, "hlth").map(|text| Health::read(&text)) {
                Ok(Some(health)) => {
                    (sample.not_serving_reason, sample.findings) =
                        (Some(health.summary), health.findings)
                }
                Err(error) if error.kind() == io::ErrorKind::TimedOut => {}
                Ok(None) | Err(_) => unanswered.push("hlth"),
            }
        }
        return Ok(sample);
    }
    if is_oxkeeper && let Some(health) = query::health(server) {
        sample.findings = health.findings;
    }
    let commands = [
        ("mntr", Sample::read_mntr as fn(&mut Sample, &str)),
        ("clts", Sample::read_clts),
        ("cons", Sample::read_cons),
        ("wchs", Sample::read_wchs),
        ("busy", Sample::read_busy),
    ];
    // Java's servers do not know `busy` and `clts`, and take them for the length of a message.
    // `cons` adds nothing to `clts`, and `wchs` nothing to `mntr`.
    let is_needed = |four: &str, sample: &Sample| match four {
        "busy" | "clts" => is_oxkeeper,
        "cons" => !sample.has_usage,
        "wchs" => sample.watches.is_none(),
        _ => true,
    };
    // The AdminServer is looked for at the first refusal. Once it is known it is asked first, since
    // the whitelist probably lacks the further commands, too.
    let found: OnceCell<Option<AdminServer>> = OnceCell::new();
    for (four, read) in commands {
        if !is_needed(four, &sample) {
            continue;
        }
        let known = found.get().and_then(Option::as_ref);
        if known.is_some_and(|admin| sample.read_admin(admin, four).is_ok()) {
            continue;
        }
        if !unanswered.contains(&four) {
            match four_letter(server, four) {
                Ok(text) if query::is_not_whitelisted(four, &text) => {}
                // Oxkeeper 0.1.0 closes the connection.
                Ok(text) if four == "clts" && text.is_empty() => {}
                Err(error) if four == "clts" && error.kind() != io::ErrorKind::TimedOut => {}
                text => {
                    read(&mut sample, &text?);
                    continue;
                }
            }
            unanswered.push(four);
        }
        let admin = found.get_or_init(|| AdminServer::find(server, admin).ok()).as_ref();
        if known.is_some() || admin.is_none_or(|admin| sample.read_admin(admin, four).is_err()) {
            sample.disallowed_commands.push(four);
        }
    }
    Ok(sample)
}

impl Sample {
    fn read_srvr(&mut self, text: &str) {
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

    /// Reads what a four-letter command would have told from the AdminServer.
    fn read_admin(&mut self, admin: &AdminServer, four: &str) -> io::Result<()> {
        match four {
            "mntr" => {
                let figures: BTreeMap<String, Value> = admin.command("monitor")?;
                let lines = figures.iter().map(|(key, value)| format!("zk_{key}\t{value}\n"));
                self.read_mntr(&lines.collect::<String>());
            }
            "clts" => {
                if !self.read_usage(&admin.json(Route::Clients.path())?) {
                    return Err(io::Error::other(
                        "the console is disabled, or requires authentication",
                    ));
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

    fn read_mntr(&mut self, text: &str) {
        let (mut voters, mut connected, mut synced) = (None, None, None);
        for line in text.lines() {
            let Some((key, value)) = line.split_once('\t') else { continue };
            match key {
                "zk_watch_count" => self.watches = Some(number(value)),
                "zk_ephemerals_count" => self.ephemerals = Some(number(value)),
                "zk_approximate_data_size" => self.data_bytes = Some(number(value)),
                "zk_quorum_size" => voters = Some(number(value)),
                "zk_learners" | "zk_followers" => connected = Some(number(value)),
                "zk_synced_followers" => synced = Some(number(value)),
                _ => {}
            }
        }
        // A follower that is down is missing, too.
        let expected = voters.filter(|voters| *voters > 0).map(|voters| voters - 1).or(connected);
        self.followers = connected.and(expected).zip(synced);
    }

    fn read_cons(&mut self, text: &str) {
        self.clients.extend(text.lines().filter_map(client));
    }

    fn read_clts(&mut self, text: &str) {
        self.read_usage(&serde_json::from_str(text).unwrap_or_default());
    }

    /// Reads the answer to `clts` or `/api/clients`. Returns false if it is a refusal.
    fn read_usage(&mut self, response: &Clients) -> bool {
        if !response.sort.is_empty() {
            (self.clients, self.has_usage) =
                (response.clients.iter().map(client_with_usage).collect(), true);
        }
        self.has_usage
    }

    fn read_busy(&mut self, text: &str) {
        self.paths.extend(text.lines().filter_map(busy));
    }

    fn read_wchs(&mut self, text: &str) {
        for line in text.lines() {
            if let Some(total) = line.strip_prefix("Total watches:") {
                self.watches = Some(number(total));
            }
        }
    }
}

/// Parses a line of `busy`: reads per second, writes per second, path.
fn busy(line: &str) -> Option<PathRates> {
    let mut fields = line.splitn(3, '\t');
    let mut rate = || fields.next()?.parse::<f64>().ok();
    let (reads, writes) = (rate()?, rate()?);
    Some(PathRates {
        path: fields.next().filter(|path| path.starts_with('/'))?.to_owned(),
        reads,
        writes,
    })
}

/// Parses a line of `cons`: ` /127.0.0.1:53306[1](queued=0,recved=10,...)`.
fn client(line: &str) -> Option<Client> {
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

fn rates(before: &Sample, after: &Sample) -> Option<Rates> {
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
        clients: clients.collect(),
    })
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(in crate::top) const SRVR: &str = "Zookeeper version: 3.9.5-oxkeeper-0.1.0, built on 2026-11-23 00:00 UTC\nLatency \
         min/avg/max: 0/0.5/12\nReceived: 100\nSent: 90\nConnections: 2\nOutstanding: 1\nZxid: \
         0x100000003\nMode: leader\nNode count: 5\nProposal sizes last/min/max: 32/32/32\n";
    pub(in crate::top) const CONS: &str = " /127.0.0.1:5000[1](queued=2,recved=40,sent=40,sid=0x1000,lop=GETD,est=1,to=30000,\
         lcxid=0x1,lzxid=0x3,lresp=1,llat=0,minlat=0,avglat=1,maxlat=7)\n \
         /0:0:0:0:0:0:0:1:5001[0](queued=0,recved=1,sent=0)\n\nnonsense\n";

    pub(in crate::top) fn sample() -> Sample {
        let mut sample = Sample::default();
        sample.read_srvr(SRVR);
        sample.read_mntr(
            "zk_version\t3.9.5\nzk_followers\t2\nzk_synced_followers\t1\nzk_ephemerals_count\t7\n\
             zk_approximate_data_size\t99\n",
        );
        sample.read_cons(CONS);
        sample.read_wchs("3 connections watching 4 paths\nTotal watches:9\n");
        sample.findings = vec![Finding {
            kind: "member-missing".to_owned(),
            severity: "warning".to_owned(),
            what: "server 2 is missing".to_owned(),
            remedy: "start it".to_owned(),
            age: Duration::from_secs(240),
        }];
        sample.read_busy("12.5\t0.5\t/a b\tc\n1.0\t0.0\t/d\nnonsense\n");
        sample
    }

    /// Client 0 is the heaviest by the first measure, client 1 by the second, and so on.
    pub(in crate::top) fn sample_with_usage() -> Sample {
        let rates = ["cpu_percent", "requests_per_s", "bytes_in_per_s", "bytes_out_per_s"];
        let keys = rates.into_iter().chain(["unsent_bytes", "watches", "ephemerals"]);
        let clients = keys.zip(0..).map(|(key, number)| {
            serde_json::json!({
                "address": format!("192.168.100.200:5000{number}"),
                "session": "0x100000a2b3c0001",
                "identities": ["digest:alice"],
                key: 75_000,
            })
        });
        let mut sample = sample();
        sample.read_clts(
            &serde_json::json!({ "sort": "cpu", "clients": clients.collect::<Vec<_>>() })
                .to_string(),
        );
        sample
    }

    #[test]
    fn four_letter_responses_are_parsed() {
        let sample = sample();
        assert_eq!(
            (sample.role.as_str(), sample.version.as_str(), sample.zxid.as_str()),
            ("leader", "3.9.5 ox", "0x100000003")
        );
        assert_eq!(sample.latency, ["0", "0.5", "12"]);
        assert_eq!(
            (sample.received, sample.sent, sample.connections, sample.outstanding, sample.znodes),
            (100, 90, 2, 1, 5)
        );
        assert_eq!((sample.watches, sample.ephemerals), (Some(9), Some(7)));
        assert_eq!((sample.data_bytes, sample.followers), (Some(99), Some((2, 1))));
        let mut decimals = Sample::default();
        decimals.read_mntr(
            "zk_quorum_size\t5.0\nzk_learners\t3.0\nzk_synced_followers\t3.0\n\
             zk_approximate_data_size\t1.2E7\n",
        );
        assert_eq!((decimals.data_bytes, decimals.followers), (Some(12_000_000), Some((4, 3))));
        let busiest = PathRates { path: "/a b\tc".into(), reads: 12.5, writes: 0.5 };
        assert_eq!((sample.paths.len(), &sample.paths[0]), (2, &busiest));
        assert_eq!(
            sample.clients[0],
            Client {
                address: "127.0.0.1:5000".into(),
                session: "0x1000".into(),
                queued: 2,
                received: 40,
                last_operation: "GETD".into(),
                average_latency: "1".into(),
                maximum_latency: "7".into(),
                usage: None,
            }
        );
        assert_eq!(
            (sample.clients.len(), sample.clients[1].address.as_str()),
            (2, "0:0:0:0:0:0:0:1:5001")
        );
    }

    #[test]
    fn rates_are_computed_from_consecutive_polls() {
        let at = Instant::now();
        let before = Sample { at: Some(at), ..sample() };
        let mut after =
            Sample { at: Some(at + Duration::from_secs(2)), received: 300, sent: 10, ..sample() };
        after.clients[0].received = 60;
        after.clients.push(Client {
            address: "10.0.0.1:9".into(),
            received: 4,
            ..Client::default()
        });
        let rates = rates(&before, &after).expect("time has passed");
        assert!((rates.received_rate - 100.0).abs() < 1e-9 && rates.sent_rate == 0.0);
        assert!(
            (rates.clients["127.0.0.1:5000"] - 10.0).abs() < 1e-9
                && (rates.clients["10.0.0.1:9"] - 2.0).abs() < 1e-9
        );
    }

    #[test]
    fn connect_string_is_split_into_servers() {
        assert_eq!(servers("a, b:5,[::1],[::1]:7,/x"), ["a:2181", "b:5", "[::1]:2181", "[::1]:7"]);
        assert!(servers("").is_empty());
    }

    #[test]
    fn bare_number_in_a_connect_string_is_a_port() {
        assert_eq!(
            servers("2182,:2183,::1:2184"),
            ["localhost:2182", "localhost:2183", "[::1]:2184"]
        );
    }

    #[test]
    fn invalid_entry_fails_only_its_own_row() {
        let names = servers("a:x,b");
        assert_eq!(names, ["a:x", "b:2181"]);

        let admin = AdminPort { port: 1, security: oxkeeper_driver::Security::default() };
        let error = poll(&names[0], &admin, &mut Vec::new()).unwrap_err();
        assert_eq!(error.to_string(), "Invalid address a:x: expected host:port");
    }

    #[test]
    fn unanswered_four_letter_command_is_not_repeated() {
        use std::io::{Read, Write};
        let not_serving = "This ZooKeeper instance is not currently serving requests\n";
        for (srvr, expected) in [
            (SRVR, &["srvr", "hlth", "mntr", "clts", "cons", "wchs", "busy", "srvr", "hlth"][..]),
            (not_serving, &["srvr", "hlth", "srvr"]),
        ] {
            let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
            let name = listener.local_addr().expect("bound").to_string();
            let (sender, receiver) = std::sync::mpsc::channel();
            std::thread::spawn(move || {
                for mut stream in listener.incoming().flatten() {
                    let mut command = String::new();
                    stream.read_to_string(&mut command).expect("a word");
                    let sample = match command.as_str() {
                        "srvr" => srvr.to_owned(),
                        "hlth" if srvr == SRVR => r#"{"verdict":"well"}"#.to_owned(),
                        "hlth" => String::new(),
                        _ => {
                            format!("{command} is not executed because it is not in the whitelist.")
                        }
                    };
                    sender.send(command).expect("the test waits");
                    stream.write_all(sample.as_bytes()).expect("an open connection");
                }
            });
            let admin = AdminPort { port: 0, security: oxkeeper_driver::Security::default() };
            let mut servers = [Server::new(name, admin)];
            poll_all(&mut servers);
            poll_all(&mut servers);
            assert_eq!(receiver.try_iter().collect::<Vec<_>>(), expected);
            let sample = servers[0].sample.as_ref().expect("an answer");
            assert_eq!(sample.not_serving_reason.is_some(), srvr == not_serving);
        }
    }

    #[test]
    fn unreachable_server_reports_the_error() {
        let mut servers = [Server::new(
            "127.0.0.1:1".to_owned(),
            AdminPort { port: 1, security: oxkeeper_driver::Security::default() },
        )];
        poll_all(&mut servers);
        assert_eq!(
            servers[0].sample.as_ref().err().map(String::as_str),
            Some("Connection refused")
        );
    }
}
