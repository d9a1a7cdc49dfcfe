//! Injects faults and checks that every monitoring interface reports them: four-letter commands,
//! probes, metrics, tools, the console, the log and the systemd status. Needs root.

mod configuration;
mod disk_errors;
mod false_alarms;
mod limits;
mod refused_clients;
mod waiting;

use crate::mount_empty_disk;
use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::four_letter::{COMMANDS, bytes, normalized};
use oxkeeper_compat_tests::clients::http;
use oxkeeper_compat_tests::environment::network::Network;
use oxkeeper_compat_tests::environment::small_disk::SmallDisk;
use oxkeeper_compat_tests::environment::strace::Strace;
use oxkeeper_compat_tests::servers::ensemble::{Ensemble, Plan};
use oxkeeper_compat_tests::servers::subject::{
    Options, Server, Subject, TemporaryDirectory, four_letter, free_port, oxkeeper_binary,
};
use oxkeeper_testkit::Wait;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// A monitoring interface.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Interface {
    /// The command `srvr`, which `zkServer.sh status` reads.
    Srvr,
    /// The command `mntr`, which collectors read.
    Mntr,
    /// The command `hlth` as `VERDICT SERVING KIND:MEMBER...`.
    Hlth,
    /// `/readyz` of the AdminServer: its status and all lines.
    Readyz,
    /// `/quorumz`.
    Quorumz,
    /// `/livez`.
    Livez,
    /// `/commands/monitor`, which Java has, too.
    Monitor,
    /// `/metrics`.
    Metrics,
    /// The log since the beginning of the fault.
    Log,
    /// The status line that the server gives to systemd.
    Service,
    /// `oxkeeper status`: its exit code, and what it prints.
    Status,
    /// `oxkeeper cli top`.
    Top,
    /// The events of the console's last hour.
    Console,
}
use Interface::{
    Console, Hlth, Livez, Log, Metrics, Mntr, Monitor, Quorumz, Readyz, Service, Srvr, Status, Top,
};

const INTERFACES: [Interface; 13] = [
    Srvr, Mntr, Hlth, Readyz, Quorumz, Livez, Monitor, Metrics, Log, Service, Status, Top, Console,
];

/// Interfaces, each with a text that its output must contain.
type Expectations = &'static [(Interface, &'static str)];

/// What clients can do during a fault.
#[derive(Clone, Copy)]
enum ClientAccess {
    ReadWrite,
    ReadOnly,
    Refused,
}

/// The last status that the server has given to its service manager.
type ServiceStatus = Arc<Mutex<String>>;

/// A server that can be queried on every interface.
struct MonitoredServer {
    name: String,
    address: SocketAddr,
    admin: SocketAddr,
    log: PathBuf,
    /// Length of the log when the fault began.
    log_offset: usize,
    status: ServiceStatus,
    /// The file system of a standalone server's data directory.
    _disk: Option<SmallDisk>,
}

impl MonitoredServer {
    fn query(&self, interface: Interface) -> String {
        let command = |name: &str| {
            four_letter(self.address, name.as_bytes())
                .unwrap_or_else(|error| format!("{:?}", error.kind()))
        };
        let page = |path: &str| match http::get_at(self.admin, path) {
            Ok(response) => format!("{} {}", response.status, response.text()),
            Err(error) => format!("{:?}", error.kind()),
        };
        let tool = |arguments: &[&str]| {
            let output = Command::new(oxkeeper_binary())
                .args(arguments)
                .stdin(Stdio::null())
                .output()
                .expect("the program runs");
            let text = [output.stdout, output.stderr].concat();
            format!("{} {}", output.status.code().unwrap_or(-1), String::from_utf8_lossy(&text))
        };
        let address = self.address.to_string();
        match interface {
            Status => tool(&["status", &address]),
            Top => tool(&["cli", "-server", &address, "top", "-b"]),
            Console => page("/api/history"),
            Srvr => command("srvr"),
            Mntr => command("mntr"),
            Hlth => summarize_health(&command("hlth")),
            Readyz => page("/readyz"),
            Quorumz => page("/quorumz"),
            Livez => page("/livez"),
            Monitor => page("/commands/monitor"),
            Metrics => page("/metrics"),
            Log => {
                let text = std::fs::read(&self.log).expect("a log");
                String::from_utf8_lossy(text.get(self.log_offset..).unwrap_or_default())
                    .into_owned()
            }
            Service => self.status.lock().expect("no panic").clone(),
        }
    }

    /// As [`Self::expect`], for a fault that every interface must report.
    fn expect_on_all_interfaces(
        &self,
        what: &str,
        expectations: &[(Interface, &str)],
        between_polls: impl FnMut(),
    ) {
        let missing: Vec<Interface> = INTERFACES
            .into_iter()
            .filter(|interface| expectations.iter().all(|(named, _)| named != interface))
            .collect();
        assert!(missing.is_empty(), "{what}: the table lacks {missing:?}");
        self.expect(what, expectations, between_polls);
    }

    /// Waits until every interface shows the expected text.
    fn expect(
        &self,
        what: &str,
        expectations: &[(Interface, &str)],
        mut between_polls: impl FnMut(),
    ) {
        for (interface, text) in expectations {
            let outcome = Wait::DEFAULT.every(Duration::from_millis(100)).poll(|| {
                let response = self.query(*interface);
                if response.contains(text) {
                    return Ok(());
                }
                between_polls();
                Err(response)
            });
            if let Err(response) = outcome {
                let (name, health) = (&self.name, self.query(Hlth));
                panic!(
                    "{name}: {what}: {interface:?} does not say {text:?} but:\n{response}\n{health}"
                );
            }
        }
    }

    /// Waits until every interface reports a finding whose text begins with `text`, and shows what
    /// clients get meanwhile. `kind` may end with `:MEMBER`.
    fn expect_finding(&self, kind: &str, text: &str, clients: ClientAccess) {
        const NOT_SERVING: &str = "not currently serving";
        let name = kind.split(':').next().expect("a name");
        let metric = format!("oxkeeper_findings{{kind=\"{name}\"}} 1.0");
        let id = format!(" [{name}]\n");
        let [srvr, mntr, monitor, quorumz, service, status] = match clients {
            ClientAccess::ReadWrite => {
                ["Mode: ", "zk_oxkeeper_serving\t1", "serving\" : 1", "200 ", ", but ", "0 "]
            }
            ClientAccess::ReadOnly => {
                ["Mode: ", "zk_oxkeeper_serving\t0", "serving\" : 0", "503 ", "reads only: ", "1 "]
            }
            ClientAccess::Refused => {
                [NOT_SERVING, NOT_SERVING, "500 ", "503 ", "not serving: ", "1 "]
            }
        };
        let expectations = [
            (Hlth, kind),
            (Srvr, srvr),
            (Mntr, mntr),
            (Monitor, monitor),
            (Readyz, text),
            (Quorumz, quorumz),
            (Livez, "200 ok"),
            (Metrics, &metric),
            (Log, &format!("Health: {text}")),
            (Service, service),
            (Status, text),
            (Status, &id),
            (Log, &id),
            // Of a server that does not serve, `top` shows the worst finding only.
            (Top, if matches!(clients, ClientAccess::Refused) { service } else { text }),
            (Console, text),
        ];
        self.expect_on_all_interfaces(kind, &expectations, || {});
        let response = self.query(Status);
        assert!(response.starts_with(status), "{kind}: {response}");
    }

    fn health(&self) -> serde_json::Value {
        let response = four_letter(self.address, b"hlth").expect("a response");
        serde_json::from_str(&response).expect("JSON")
    }

    /// Returns the cell under a heading of `status`.
    fn status_cell(&self, heading: &str) -> String {
        let output = self.query(Status);
        let (_exit_code, table) = output.split_once(' ').expect("an exit code");
        let (headings, rows) = table.split_once('\n').expect("a table");
        let cells = &rows[headings.find(heading).expect("the heading")..];
        cells.split_whitespace().next().expect("a cell").to_owned()
    }

    fn wait_until_healthy(&self) {
        self.expect("the advice was followed", &[(Hlth, "well all."), (Quorumz, "200 ")], || {});
    }

    fn mark_log_position(&mut self) {
        self.log_offset = std::fs::metadata(&self.log).expect("a log").len() as usize;
    }
}

/// Returns the value as `VERDICT SERVING KIND:MEMBER...`, with all findings but notes.
fn summarize_health(json: &str) -> String {
    let Ok(health) = serde_json::from_str::<serde_json::Value>(json) else {
        return json.to_owned();
    };
    let string = |value: &serde_json::Value| value.as_str().unwrap_or("?").to_owned();
    let mut parts = vec![string(&health["verdict"]), string(&health["serving"])];
    for finding in health["findings"]
        .as_array()
        .expect("findings")
        .iter()
        .filter(|finding| finding["severity"] != "note")
    {
        assert!(
            finding["since_ms"].as_i64() <= health["now_ms"].as_i64() && finding["remedy"] != "",
            "{finding}"
        );
        parts.push(match finding["member"].as_i64() {
            Some(member) => format!("{}:{member}", string(&finding["kind"])),
            None => string(&finding["kind"]),
        });
    }
    parts.join(" ") + "."
}

/// Three members with AdminServers and service managers of their own. Server 3 leads.
struct MonitoredEnsemble {
    /// Declared first, so that they are unmounted before the ensemble deletes its directory.
    _disks: Vec<SmallDisk>,
    ensemble: Ensemble,
    servers: Vec<MonitoredServer>,
    /// Holds the sockets.
    _directory: TemporaryDirectory,
}

impl MonitoredEnsemble {
    fn launch(name: &str, prepare: impl FnOnce(&mut Ensemble)) -> MonitoredEnsemble {
        MonitoredEnsemble::start_with(Ensemble::new(name, &plan()), prepare)
    }

    fn start_with(ensemble: Ensemble, prepare: impl FnOnce(&mut Ensemble)) -> MonitoredEnsemble {
        let mut cluster = MonitoredEnsemble::unstarted(ensemble);
        prepare(&mut cluster.ensemble);
        cluster.ensemble.start_with_leader(2);
        cluster.expect_healthy_roles();
        cluster
    }

    fn unstarted(mut ensemble: Ensemble) -> MonitoredEnsemble {
        let directory = TemporaryDirectory::new();
        let monitored = |index: usize, ensemble: &mut Ensemble| {
            let (path, service) = service_manager(&directory, index);
            let server = &mut ensemble.members[index].server;
            server.options.environment.push(("NOTIFY_SOCKET".to_owned(), path));
            monitor(
                &format!("server {}", index + 1),
                server,
                SocketAddr::new(server.address().ip(), 8080),
                service,
            )
        };
        let servers = ensemble
            .all_members()
            .into_iter()
            .map(|index| monitored(index, &mut ensemble))
            .collect();
        let mut disks = Vec::new();
        for member in &ensemble.members {
            let data = member.server.data_directory();
            let myid = std::fs::read(data.join("myid")).expect("myid");
            disks.push(mount_empty_disk(&data));
            std::fs::write(data.join("myid"), myid).expect("myid");
        }
        MonitoredEnsemble { _disks: disks, ensemble, servers, _directory: directory }
    }

    fn expect_healthy_roles(&self) {
        for (index, expectations) in
            [HEALTHY_FOLLOWER, HEALTHY_FOLLOWER, HEALTHY_LEADER].into_iter().enumerate()
        {
            self.servers[index].expect("all is well", expectations, || {});
        }
    }

    /// Waits until all members serve and say so, whoever leads.
    fn wait_for_recovery(&self) {
        self.ensemble.wait_for_leader();
        self.servers
            .iter()
            .for_each(|monitored| monitored.expect("all is well again", RECOVERED, || {}));
    }
}

fn plan() -> Plan {
    Plan::new(&[Subject::Oxkeeper; 3], &[]).with_admin()
}

/// Reads what the server sends, for as long as the status is of interest. The socket takes only a
/// few messages that nobody reads.
fn service_manager(directory: &TemporaryDirectory, number: usize) -> (String, ServiceStatus) {
    let path = directory.path.join(format!("notify{number}"));
    let socket = UnixDatagram::bind(&path).expect("a socket");
    socket.set_read_timeout(Some(Duration::from_secs(1))).expect("a socket");
    let status = ServiceStatus::default();
    let weak_status = Arc::downgrade(&status);
    std::thread::spawn(move || {
        let mut datagram = [0; 4096];
        while let Some(status) = weak_status.upgrade() {
            let length = socket.recv(&mut datagram).unwrap_or(0);
            let text = String::from_utf8_lossy(&datagram[..length]);
            if let Some(line) = text.lines().find_map(|line| line.strip_prefix("STATUS=")) {
                line.clone_into(&mut status.lock().expect("no panic"));
            }
        }
    });
    (path.display().to_string(), status)
}

fn monitor(
    name: &str,
    server: &Server,
    admin: SocketAddr,
    status: ServiceStatus,
) -> MonitoredServer {
    let (address, log) = (server.address(), server.log_path());
    MonitoredServer {
        name: name.to_owned(),
        address,
        admin,
        log,
        log_offset: 0,
        status,
        _disk: None,
    }
}

const HEALTHY_LEADER: Expectations = &[
    (Hlth, "well all."),
    (Srvr, "Mode: leader"),
    (Mntr, "zk_oxkeeper_serving\t1\nzk_oxkeeper_disk_full\t0\nzk_oxkeeper_missing_members\t0\n"),
    (Readyz, "200 ok, leader"),
    (Quorumz, "200 ok, leader"),
    (Livez, "200 ok"),
    (Metrics, "\noxkeeper_serving 1.0\n"),
    (Service, "ok, leader"),
];
const HEALTHY_FOLLOWER: Expectations = &[
    (Hlth, "well all."),
    (Srvr, "Mode: follower"),
    (Readyz, "200 ok, follower"),
    (Quorumz, "200 ok, follower"),
    (Service, "ok, follower"),
];
const RECOVERED: Expectations = &[
    (Hlth, " all"),
    (Hlth, "well all."),
    (Readyz, "200 ok, "),
    (Quorumz, "200 ok, "),
    (Service, "ok, "),
    (Log, "Health: resolved: "),
];

#[test]
fn killed_member_is_reported_as_missing() {
    let mut cluster = MonitoredEnsemble::launch("health: killed", |_| {});
    cluster.servers.iter_mut().for_each(MonitoredServer::mark_log_position);
    cluster.ensemble.kill(0);
    const AT_THE_LEADER: Expectations = &[
        (Hlth, "warning all member-missing:1."),
        (Srvr, "Mode: leader"),
        (Mntr, "zk_oxkeeper_missing_members\t1"),
        (Mntr, "zk_synced_followers\t1"),
        (Readyz, "200 ok, leader"),
        (Readyz, "warning: server 1 is missing (since "),
        (Quorumz, "200 ok, leader"),
        (Metrics, "oxkeeper_missing_members 1.0"),
        (Metrics, "oxkeeper_findings{kind=\"member-missing\"} 1.0"),
        (Livez, "200 ok"),
        (Monitor, "\"oxkeeper_missing_members\" : 1"),
        (Log, "Health: server 1 is missing since "),
        (Service, "leader, but server 1 is missing (since "),
        (Status, "warning: server 1 is missing, for "),
        (Status, "0 "),
        (Top, "server 1 is missing, for "),
        (Console, "server 1 is missing"),
    ];
    cluster.servers[2].expect_on_all_interfaces("a follower is killed", AT_THE_LEADER, || {});
    const AT_THE_OTHER: Expectations = &[
        (Hlth, "warning all member-missing:1."),
        (Readyz, "200 ok, follower"),
        (Log, "Health: server 1 is missing since "),
    ];
    cluster.servers[1].expect("the other follower is killed", AT_THE_OTHER, || {});
    cluster.ensemble.start(0);
    cluster.servers.remove(0);
    cluster.wait_for_recovery();
}

#[test]
fn paused_member_is_reported_as_missing() {
    let mut cluster = MonitoredEnsemble::launch("health: paused", |_| {});
    cluster.servers.iter_mut().for_each(MonitoredServer::mark_log_position);
    cluster.ensemble.pause(0);
    const PAUSED: Expectations = &[
        (Hlth, "warning all member-missing:1."),
        (Srvr, "Mode: leader"),
        (Mntr, "zk_oxkeeper_missing_members\t1"),
        (Monitor, "\"oxkeeper_missing_members\" : 1"),
        (Quorumz, "200 ok, leader"),
        (Livez, "200 ok"),
        (Status, "warning: server 1 is missing, for "),
        (Top, "server 1 is missing, for "),
        (Console, "server 1 is missing"),
        (Readyz, "200 ok, leader"),
        (Metrics, "oxkeeper_missing_members 1.0"),
        (Log, "Health: server 1 is missing since "),
        (Service, "leader, but server 1 is missing (since "),
    ];
    cluster.servers[2].expect_on_all_interfaces("a follower stands still", PAUSED, || {});
    assert_eq!(cluster.servers[1].health()["members"][0]["state"], "unknown");
    cluster.ensemble.resume(0);
    cluster.servers.swap_remove(0);
    cluster.servers.truncate(1);
    cluster.wait_for_recovery();
}

#[test]
fn leader_reports_an_observer_that_is_not_started_or_frozen() {
    let plan = Plan::new(&[Subject::Oxkeeper; 3], &[Subject::Oxkeeper]).with_admin();
    let MonitoredEnsemble { ensemble, servers, .. } =
        &mut MonitoredEnsemble::unstarted(Ensemble::new("health: observer", &plan));
    for voter in ensemble.voters() {
        ensemble.spawn(voter);
    }
    let leader = &servers[ensemble.wait_for_leader()];
    const MISSING: Expectations = &[(Hlth, "warning all member-missing:4.")];
    leader.expect("the observer is not started", MISSING, || {});

    ensemble.start(3);
    leader.wait_until_healthy();
    assert_eq!(leader.health()["members"][3]["state"], "up");

    ensemble.pause(3);
    leader.expect("its link is closed", &[(Mntr, "zk_synced_observers\t0")], || {});
    leader.expect("the observer is frozen", MISSING, || {});
    ensemble.resume(3);
    leader.wait_until_healthy();
}

/// What a member says that has lost all others.
const NO_QUORUM: Expectations = &[
    (Hlth, "critical none no-quorum."),
    (Srvr, "This ZooKeeper instance is not currently serving requests"),
    (Mntr, "This ZooKeeper instance is not currently serving requests"),
    (Readyz, "503 not serving requests\ncritical: no quorum: servers "),
    (Quorumz, "503 not serving requests"),
    (Livez, "200 ok"),
    (Monitor, "500 "),
    (Metrics, "\noxkeeper_serving 0.0\n"),
    (Metrics, "oxkeeper_findings{kind=\"no-quorum\"} 1.0"),
    (Log, "Health: no quorum: servers "),
    (Service, "not serving: no quorum: servers "),
    (Status, "1 "),
    (Status, "critical: no quorum: servers "),
    (Top, "not serving: no quorum: servers "),
    (Console, "no quorum: servers "),
];

#[test]
fn quorum_loss_is_reported() {
    let mut cluster = MonitoredEnsemble::launch("health: no quorum", |_| {});
    cluster.servers.iter_mut().for_each(MonitoredServer::mark_log_position);
    cluster.ensemble.kill(1);
    cluster.ensemble.kill(2);
    cluster.servers[0].expect_on_all_interfaces("the others are killed", NO_QUORUM, || {});
    assert!(
        cluster.servers[0].query(Readyz).contains("no quorum: servers 2 and 3 are missing (since "),
        "{}",
        cluster.servers[0].query(Readyz)
    );
    cluster.ensemble.start_all();
    cluster.servers.truncate(1);
    cluster.wait_for_recovery();
}

#[test]
fn partitioned_member_is_reported_on_both_sides() {
    let mut network = Network::new(3);
    // The test reads the console from another address.
    let plan = plan().line("oxkeeper.console.enabled", "true");
    let mut cluster = MonitoredEnsemble::start_with(
        Ensemble::at("health: partition", &plan, network.site()),
        |_| {},
    );
    cluster.servers.iter_mut().for_each(MonitoredServer::mark_log_position);
    network.set_blocked_links(
        &Network::links(3).into_iter().filter(|(from, to)| *from == 0 || *to == 0).collect(),
    );
    const AT_THE_LEADER: Expectations = &[
        (Hlth, "warning all member-missing:1."),
        (Readyz, "200 ok, leader"),
        (Log, "Health: server 1 is missing since "),
    ];
    cluster.servers[2].expect("a follower is cut off", AT_THE_LEADER, || {});
    cluster.servers[0].expect_on_all_interfaces("it is cut off", NO_QUORUM, || {});
    network.heal();
    cluster.servers.swap_remove(1);
    cluster.wait_for_recovery();
}

/// Returns what monitors get from a member whose ensemble never had a quorum: all commands, and the
/// status and error of the commands.
fn without_quorum(subject: Subject) -> BTreeMap<String, Vec<String>> {
    let mut ensemble = Ensemble::new(
        &format!("health: {subject} without a quorum"),
        &Plan::new(&[subject; 3], &[]).with_admin(),
    );
    ensemble.spawn(0);
    let address = ensemble.address(0);
    let admin = SocketAddr::new(address.ip(), 8080);
    Wait::DEFAULT.every(Duration::from_millis(200)).until(
        format!("the start of {subject}"),
        || {
            http::get_at(admin, "/commands/ruok").is_ok()
                && four_letter(address, b"srvr")
                    .is_ok_and(|text| text.contains("not currently serving"))
        },
    );
    let mut answers: BTreeMap<String, Vec<String>> = COMMANDS
        .iter()
        .map(|(command, shape)| {
            (
                (*command).to_owned(),
                normalized(*shape, &four_letter(address, &bytes(command)).unwrap_or_default()),
            )
        })
        .collect();
    for command in [
        "monitor",
        "server_stats",
        "stats",
        "leader",
        "zabstate",
        "is_read_only",
        "ruok",
        "connections",
        "watches",
        "voting_view",
    ] {
        let response = http::get_at(admin, &format!("/commands/{command}")).expect("an answer");
        // With its 500 Java sends a page with the trace of an exception.
        let json: serde_json::Value = serde_json::from_slice(&response.body).unwrap_or_default();
        let error = if response.status == 200 { json["error"].to_string() } else { String::new() };
        answers.insert(format!("/commands/{command}"), vec![response.status.to_string(), error]);
    }
    answers
}

#[test]
fn monitoring_responses_without_a_quorum_match_java() {
    assert_eq!(without_quorum(Subject::Oxkeeper), without_quorum(Subject::Java39));
}

/// A standalone server with an AdminServer and a service manager, and with more lines.
fn start_standalone(directory: &TemporaryDirectory, options: Options) -> (Server, MonitoredServer) {
    let (path, service) = service_manager(directory, 0);
    let admin = free_port();
    let mut options = options
        .line("forceSync", "yes")
        .line("admin.enableServer", "true")
        .line("admin.serverPort", &admin.to_string());
    options.environment.push(("NOTIFY_SOCKET".to_owned(), path));
    let disk = mount_empty_disk(&directory.path.join("data"));
    let server = Server::start_in(Subject::Oxkeeper, &options, &directory.path);
    let admin = SocketAddr::new(server.address().ip(), admin);
    let mut monitored =
        MonitoredServer { _disk: Some(disk), ..monitor("the server", &server, admin, service) };
    monitored.expect(
        "all is well",
        &[(Hlth, "well all."), (Readyz, "200 ok, standalone"), (Service, "ok, standalone")],
        || {},
    );
    monitored.mark_log_position();
    (server, monitored)
}

#[test]
fn full_disk_is_reported() {
    let directory = TemporaryDirectory::new();
    let disk = SmallDisk::mount(directory.path.join("small"));
    let options = Options::test_defaults()
        .line("preAllocSize", "64")
        .line("dataDir", &disk.path.join("data").display().to_string());
    let (server, monitored) = start_standalone(&directory, options);
    disk.fill();
    const FULL: Expectations = &[
        (Hlth, "critical reads disk-full."),
        (Srvr, "Mode: standalone"),
        (Mntr, "zk_oxkeeper_serving\t0\nzk_oxkeeper_disk_full\t1"),
        (Readyz, "503 the disk is full: reads only\ncritical: the disk is full (since "),
        (Quorumz, "503 the disk is full: reads only"),
        (Livez, "200 ok"),
        (Metrics, "\noxkeeper_disk_full 1.0\n"),
        (Log, "Health: the disk is full since "),
        (Service, "reads only: the disk is full (since "),
        (Monitor, "\"oxkeeper_disk_full\" : 1"),
        (Status, "1 "),
        (Status, "critical: the disk is full, for "),
        (Top, "the disk is full, for "),
        (Console, "the disk is full"),
    ];
    // Each new session is a write.
    monitored.expect_on_all_interfaces("the disk is full", FULL, || {
        drop(Client::try_connect_with(server.address(), None, 1000))
    });
    disk.free_space();
    monitored.expect(
        "there is room",
        &[
            (Hlth, "well all."),
            (Readyz, "200 ok, standalone"),
            (Log, "Health: resolved: the disk is full"),
        ],
        || {},
    );
}

#[test]
fn reached_connection_limit_is_reported() {
    let directory = TemporaryDirectory::new();
    let options = Options::test_defaults().line("maxClientCnxns", "3");
    let (server, monitored) = start_standalone(&directory, options);
    const REACHED: Expectations = &[
        (Readyz, "200 ok, standalone\nwarning: the limit maxClientCnxns=3 refuses connections"),
        (Metrics, "oxkeeper_findings{kind=\"connection-limit\"} 1.0"),
        (Log, "raise maxClientCnxns [connection-limit]"),
    ];
    let mut leaked = Vec::new();
    monitored.expect("a client leaks connections", REACHED, || {
        leaked.push(std::net::TcpStream::connect(server.address()));
    });
}

#[test]
fn slow_fsync_is_reported() {
    let directory = TemporaryDirectory::new();
    // An fsync of more than 1.5 ticks also counts as stalled writes. Each poll below writes again,
    // so with a short tick that finding could hide the slow disk in every sample.
    let (server, monitored) =
        start_standalone(&directory, Options::test_defaults().line("tickTime", "60000"));
    let slow = Strace::delay_syncs(server.process_id(), Duration::from_millis(2500));
    const SLOW: Expectations = &[
        (Hlth, "warning all slow-syncs."),
        (Srvr, "Mode: standalone"),
        (Mntr, "zk_oxkeeper_findings\t1"),
        (Monitor, "\"oxkeeper_findings\" : 1"),
        (Quorumz, "200 ok, standalone"),
        (Livez, "200 ok"),
        (Status, "of the transaction log "),
        (Top, "of the transaction log "),
        (Console, "of the transaction log "),
        (Readyz, "200 ok, standalone"),
        (Readyz, "of the transaction log "),
        (Metrics, "oxkeeper_findings{kind=\"slow-syncs\"} 1.0"),
        (Log, "of the transaction log "),
        (Service, "standalone, but "),
    ];
    monitored.expect_on_all_interfaces("the disk is slow", SLOW, || {
        drop(Client::try_connect_with(server.address(), None, 10_000))
    });
    drop(slow);
}

#[test]
fn slow_median_fsync_is_a_warning_and_an_event() {
    let directory = TemporaryDirectory::new();
    // With a short tick, an fsync could count as stalled writes.
    let (server, monitored) =
        start_standalone(&directory, Options::test_defaults().line("tickTime", "60000"));
    let _slow = Strace::delay_syncs(server.process_id(), Duration::from_millis(250));

    const MEDIAN: &str = "the median fsync of the transaction log took over 200 ms";
    Wait::DEFAULT.within(Duration::from_secs(240)).until("the event", || {
        drop(Client::try_connect_with(server.address(), None, 10_000));
        monitored.query(Console).contains(MEDIAN)
    });
    assert!(monitored.status_cell("FSYNC_MS").parse::<f64>().is_ok_and(|fsync_ms| fsync_ms > 0.0));
    monitored.expect("the disk is slow", &[(Hlth, "warning all slow-syncs.")], || {});
}

/// Makes a library that sets the clock of a process forward by an hour.
fn build_clock_skew_library(directory: &Path) -> String {
    const SOURCE: &str = r#"
        #define _GNU_SOURCE
        #include <dlfcn.h>
        #include <time.h>
        int clock_gettime(clockid_t clock, struct timespec *at) {
            static int (*real)(clockid_t, struct timespec *);
            if (!real) real = (int (*)(clockid_t, struct timespec *))dlsym(RTLD_NEXT, "clock_gettime");
            int result = real(clock, at);
            if (result == 0 && clock == CLOCK_REALTIME) at->tv_sec += 3600;
            return result;
        }
    "#;
    let source = directory.join("clock.c");
    std::fs::write(&source, SOURCE).expect("a file");
    oxkeeper_testkit::compile_preload_library(&source, directory).display().to_string()
}

#[test]
fn clock_skew_from_the_leader_is_reported() {
    let directory = TemporaryDirectory::new();
    let library = build_clock_skew_library(&directory.path);
    let cluster = MonitoredEnsemble::launch("health: clock", |ensemble| {
        ensemble.members[0].server.options.environment.push(("LD_PRELOAD".to_owned(), library));
    });
    let leader = cluster.ensemble.address(2);
    const AHEAD: Expectations = &[
        (Hlth, "warning all clock."),
        (Srvr, "Mode: follower"),
        (Mntr, "zk_oxkeeper_findings\t1"),
        (Monitor, "\"oxkeeper_findings\" : 1"),
        (Quorumz, "200 ok, follower"),
        (Livez, "200 ok"),
        (Status, "warning: the clock is 3"),
        (Top, "the clock is 3"),
        (Console, "the clock is 3"),
        (Readyz, "200 ok, follower\nwarning: the clock is 3"),
        (Metrics, "oxkeeper_findings{kind=\"clock\"} 1.0"),
        (Log, "ahead of the leader's"),
        (Service, "follower, but the clock is 3"),
    ];
    // The time in a transaction is the leader's.
    cluster.servers[0].expect_on_all_interfaces("the clock is an hour ahead", AHEAD, || {
        drop(Client::try_connect_with(leader, None, 1000))
    });
    cluster.servers[2].expect("the leader's is right", &[(Hlth, "well all.")], || {});
}

/// Makes a certificate for a year of which so many days are left, with its key, and puts it in
/// place in one step.
fn certificate(file: &Path, days: u32) {
    let day = Duration::from_secs(86_400);
    let now = std::time::UNIX_EPOCH.elapsed().expect("a clock after 1970");
    let mut params = rcgen::CertificateParams::default();
    params.distinguished_name.push(rcgen::DnType::CommonName, "localhost");
    params.not_after = rcgen::date_time_ymd(1970, 1, 1) + now + day * days;
    params.not_before = params.not_after - day * 366;
    let key = rcgen::KeyPair::generate().expect("a key");
    let certificate = params.self_signed(&key).expect("a certificate");
    let new = file.with_extension("new");
    std::fs::write(&new, key.serialize_pem() + &certificate.pem()).expect("a file");
    std::fs::rename(new, file).expect("a file");
}

#[test]
fn expiring_certificate_is_reported_until_renewed() {
    let directory = TemporaryDirectory::new();
    let file = directory.path.join("server.pem");
    certificate(&file, 365);
    let store = file.display().to_string();
    let options = Options::test_defaults()
        .line("secureClientPort", &free_port().to_string())
        .line("ssl.keyStore.location", &store)
        .line("ssl.clientAuth", "none");
    let (_server, monitored) = start_standalone(&directory, options);
    certificate(&file, 10);
    const NEAR: &str = " for the client port expires soon, on 20";
    const EXPIRES_SOON: Expectations = &[
        (Hlth, "warning all certificate."),
        (Srvr, "Mode: standalone"),
        (Mntr, "zk_oxkeeper_findings\t1"),
        (Monitor, "\"oxkeeper_findings\" : 1"),
        (Status, "warning: the certificate \"CN=localhost\""),
        (Status, NEAR),
        (Top, NEAR),
        (Console, NEAR),
        (Readyz, "200 ok, standalone\nwarning: the certificate \"CN=localhost\""),
        (Readyz, NEAR),
        (Quorumz, "200 ok, standalone"),
        (Livez, "200 ok"),
        (Metrics, "oxkeeper_findings{kind=\"certificate\"} 1.0"),
        (Log, "Health: the certificate \"CN=localhost\" for the client port expires soon"),
        (Service, "standalone, but the certificate \"CN=localhost\""),
        (Service, NEAR),
    ];
    monitored.expect_on_all_interfaces("a certificate ends soon", EXPIRES_SOON, || {});
    certificate(&file, 1);
    const EXPIRES_TODAY: Expectations = &[
        (Hlth, "critical all certificate."),
        (Readyz, "200 ok, standalone\ncritical: the certificate \"CN=localhost\""),
        (Service, NEAR),
    ];
    monitored.expect("a certificate ends today", EXPIRES_TODAY, || {});
    certificate(&file, 365);
    monitored.expect(
        "it is renewed",
        &[
            (Hlth, "well all."),
            (Log, "Health: resolved: the certificate "),
            (Service, "ok, standalone"),
        ],
        || {},
    );
}
