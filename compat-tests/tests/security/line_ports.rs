//! TLS ports in `server.N` lines. The release check confirms the expected results of a
//! reconfiguration on ZooKeeper 3.10.

use std::fs;
use std::net::{TcpListener, TcpStream};
use std::process::Command;

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::clients::c_library::output_within;
use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::http;
use oxkeeper_compat_tests::clients::wire::request;
use oxkeeper_compat_tests::environment::network::Network;
use oxkeeper_compat_tests::servers::ensemble::{Ensemble, Plan};
use oxkeeper_compat_tests::servers::reload;
use oxkeeper_compat_tests::servers::subject::{
    Options, Server, Subject, TemporaryDirectory, free_port, oxkeeper_binary,
};
use oxkeeper_compat_tests::support::paths::workspace;
use oxkeeper_driver::client::CreateMode;
use oxkeeper_driver::{Acl, Builder, Properties, Security, ZooKeeper};
use oxkeeper_testkit::TIMEOUT;
use oxkeeper_testkit::launcher::{self, MemberPorts};

const HOST: &str = "127.0.0.1";

fn store(name: &str) -> String {
    workspace().join("crates/security/keystore/tests/stores").join(name).display().to_string()
}

fn tls_flags() -> Vec<String> {
    vec![
        "-Dzookeeper.client.secure=true".to_owned(),
        format!("-Dzookeeper.ssl.trustStore.location={}", store("ca.pem")),
        format!("-Dzookeeper.ssl.keyStore.location={}", store("client.pem")),
    ]
}

fn tls() -> Security {
    let mut properties = Properties::default();
    for flag in tls_flags() {
        properties.define(&flag[2..]);
    }
    Security::from_properties(&properties).expect("the test stores")
}

/// Returns the response to a four-letter command, or an empty text.
fn ask(security: &Security, port: u16, command: &str) -> String {
    oxkeeper_driver::ask_host(security, HOST, port, command, TIMEOUT).unwrap_or_default()
}

fn wait_until_served(server: &Server, security: &Security, port: u16) {
    let serves = || ask(security, port, "srvr").contains("Mode:");
    server.wait_until(format!("port {port} serves"), serves);
}

fn wait_until_closed(server: &Server, port: u16) {
    let is_closed = || TcpStream::connect((HOST, port)).is_err();
    server.wait_until(format!("port {port} is closed"), is_closed);
}

fn connect(security: &Security, port: u16) -> ZooKeeper {
    let builder = Builder::new(&format!("{HOST}:{port}"), 30_000).expect("an address");
    let client = builder.security(security.clone()).start().expect("a client");
    assert!(client.wait_connected(TIMEOUT).is_connected(), "port {port}");
    client
}

fn tool(arguments: &[&str], flags: &[String]) -> (i32, String) {
    let mut command = Command::new(oxkeeper_binary());
    command.args(arguments).args(flags).env_remove("CLIENT_JVMFLAGS").env_remove("JVMFLAGS");
    output_within(&mut command, TIMEOUT)
}

/// The servers of one test, with their `server.N` lines.
struct Site {
    peers: Vec<MemberPorts>,
    files: TemporaryDirectory,
}

impl Site {
    fn new() -> Self {
        Self { peers: MemberPorts::reserve(3).expect("ports"), files: TemporaryDirectory::new() }
    }

    /// Returns a line in the form in which servers print it.
    fn line(&self, id: usize, plain: Option<u16>, secure: Option<u16>) -> String {
        let plain = plain.map_or(String::new(), |port| format!("{HOST}:{port}"));
        let secure = secure.map_or(String::new(), |port| format!(";{HOST}:{port}"));
        format!("{}:participant;{plain}{secure}", self.peers[id - 1].server_line(id))
    }

    fn spawn(&self, subject: Subject, id: usize, lines: &[String]) -> Server {
        let directory = self.files.path.join(id.to_string());
        let mut server = Server::prepare(subject, &Options::default(), &directory);
        launcher::write_myid(&server.data_directory(), id).expect("myid");

        let text = format!(
            "dataDir={}\ntickTime=500\ninitLimit=60\nsyncLimit=40\nmaxSessionTimeout=30000\n\
             forceSync=no\nadmin.enableServer=false\n4lw.commands.whitelist=*\n\
             reconfigEnabled=true\nskipACL=yes\n\
             serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\n\
             ssl.keyStore.location={}\nssl.trustStore.location={}\n{}",
            server.data_directory().display(),
            store("server.pem"),
            store("ca.pem"),
            lines.join("\n")
        );
        launcher::write_config(&directory, launcher::parse_settings(&text)).expect("zoo.cfg");
        server.spawn();
        server
    }
}

fn reconfigure_ports(_name: &str, subject: Subject) {
    let site = Site::new();
    let [plain_1, tls_1, tls_2, plain_3, tls_3, moved] = [(); 6].map(|()| free_port());
    let lines = [
        site.line(1, Some(plain_1), Some(tls_1)),
        site.line(2, None, Some(tls_2)),
        site.line(3, Some(plain_3), None),
    ];
    let mut servers = [1, 2, 3].map(|id| site.spawn(subject, id, &lines));
    let plain = Security::default();
    let tls = tls();
    wait_until_served(&servers[0], &tls, tls_1);
    wait_until_served(&servers[1], &tls, tls_2);
    wait_until_served(&servers[2], &plain, plain_3);

    let conf = ask(&tls, tls_2, "conf");
    assert!(conf.starts_with(&format!("clientPort=-1\nsecureClientPort={tls_2}\n")), "{conf}");
    assert!(conf.contains(&lines.join("\n")), "{conf}");
    let admin = connect(&tls, tls_2);
    let (config, _) = admin.get_config(false).expect("the configuration");
    assert!(config.expect("data").starts_with(lines.join("\n").as_bytes()));

    // The leader knows the scheme even if it has no TLS port itself.
    let acl = [Acl { perms: 31, scheme: "x509".to_owned(), id: "CN=client".to_owned() }];
    admin.create("/x509", None, &acl, CreateMode::PERSISTENT, -1).expect("a valid ACL");

    let change = |line: String| admin.reconfig(Some(&line), None, None, -1).expect(&line);
    change(site.line(3, Some(plain_3), Some(tls_3)));
    servers[2].wait_until("the added port answers", || ask(&tls, tls_3, "ruok") == "imok");

    // A move keeps the connections.
    let on_tls_1 = connect(&tls, tls_1);
    change(site.line(1, Some(plain_1), Some(moved)));
    wait_until_served(&servers[0], &tls, moved);
    wait_until_closed(&servers[0], tls_1);
    on_tls_1.get_config(false).expect("still connected");

    // A removal closes those of the removed port.
    let on_plain_1 = connect(&plain, plain_1);
    change(site.line(1, None, Some(moved)));
    wait_until_closed(&servers[0], plain_1);
    servers[0].wait_until("the client is disconnected", || !on_plain_1.state().is_connected());

    // ZooKeeper stops serving on both ports when one is removed, and serves an added port only
    // after the next election.
    if subject == Subject::Oxkeeper {
        on_tls_1.get_config(false).expect("still connected");
        let conf = ask(&tls, moved, "conf");
        assert!(conf.starts_with(&format!("clientPort=-1\nsecureClientPort={moved}\n")), "{conf}");

        let on_tls_3 = connect(&tls, tls_3);
        change(site.line(3, Some(plain_3), None));
        wait_until_closed(&servers[2], tls_3);
        servers[2].wait_until("the client is disconnected", || !on_tls_3.state().is_connected());
        assert!(ask(&plain, plain_3, "conf").contains("secureClientPort=-1\n"));
    }

    // A restart takes the ports from the dynamic file.
    let zoo_cfg = servers[0].configuration();
    let has_latest_line = || {
        let text = fs::read_to_string(&zoo_cfg).ok()?;
        let file = text.lines().find_map(|line| line.strip_prefix("dynamicConfigFile="))?;
        Some(fs::read_to_string(file).ok()?.contains(&site.line(1, None, Some(moved))))
    };
    servers[0].wait_until("the dynamic file is written", || has_latest_line() == Some(true));
    servers[0].kill();
    servers[0].spawn();
    wait_until_served(&servers[0], &tls, moved);
    assert!(TcpStream::connect((HOST, plain_1)).is_err());
}

cases!(
    reconfig_adds_moves_and_removes_ports,
    reconfigure_ports,
    [
        oxkeeper(Subject::Oxkeeper),
        #[ignore = "needs ZooKeeper 3.10"]
        v3_10_0(Subject::Java310),
    ]
);

#[test]
fn tools_find_the_tls_ports() {
    let site = Site::new();
    let ports = [(); 3].map(|()| free_port());
    let lines = [
        site.line(1, Some(free_port()), Some(ports[0])),
        site.line(2, None, Some(ports[1])),
        site.line(3, None, Some(ports[2])),
    ];
    let servers = [1, 2, 3].map(|id| site.spawn(Subject::Oxkeeper, id, &lines));
    for (server, port) in servers.iter().zip(ports) {
        wait_until_served(server, &tls(), port);
    }

    let (_, text) = tool(&["status", "--cluster", &format!("{HOST}:{}", ports[0])], &tls_flags());
    assert!(ports.iter().all(|port| text.contains(&format!("{HOST}:{port}"))), "{text}");

    for server in &servers[..2] {
        let (_, text) = tool(&["preflight", &server.configuration().display().to_string()], &[]);
        assert!(text.contains("all 2 other voters are serving"), "{text}");
        assert!(!text.contains("clientPort=2181") && !text.contains("keyStore"), "{text}");
    }

    let (_, text) = tool(&["locate", &servers[1].configuration().display().to_string()], &[]);
    assert!(text.contains(&format!("clientPort='{}'\nisSSL='true'", ports[1])), "{text}");
}

#[test]
fn server_runs_without_its_tls_port_until_that_can_be_served() {
    let site = Site::new();
    let [plain, secure] = [(); 2].map(|()| free_port());
    let key_store = site.files.path.join("late.pem");
    let lines = [
        site.line(1, Some(plain), Some(secure)),
        format!("ssl.keyStore.location={}", key_store.display()),
    ];
    let occupant = TcpListener::bind((HOST, secure)).expect("a free port");
    let server = site.spawn(Subject::Oxkeeper, 1, &lines);
    wait_until_served(&server, &Security::default(), plain);
    let warning = format!("TLS port {secure} of this server's server.N line is not served");
    server.wait_for_log(&format!("{warning}: ssl.keyStore.location"));
    let health = || ask(&Security::default(), plain, "hlth");
    assert!(health().contains(&format!("TLS client port {secure} is not served")), "{}", health());
    reload::reload(&server);

    fs::copy(store("server.pem"), &key_store).expect("a key store");
    server.wait_for_log(&format!("{warning}: cannot bind"));
    drop(occupant);
    wait_until_served(&server, &tls(), secure);
    assert!(!health().contains("port-unserved"), "{}", health());

    // A reload keeps a port that is served.
    reload::reload(&server);
    assert!(ask(&tls(), secure, "srvr").contains("Mode: standalone"));
    fs::remove_file(&key_store).expect("the key store");
    let (code, text) = tool(&["reload", "--pid", &server.process_id().to_string()], &[]);
    assert!(code != 0 && text.contains(&format!("cannot serve the TLS port {secure}")), "{text}");
}

#[test]
fn plaintext_port_that_cannot_move_is_reported_until_it_has() {
    let site = Site::new();
    let [before, after] = [(); 2].map(|()| free_port());
    let lines = [site.line(1, Some(before), None), "standaloneEnabled=false".to_owned()];
    let server = site.spawn(Subject::Oxkeeper, 1, &lines);
    let plain = Security::default();
    wait_until_served(&server, &plain, before);

    let occupant = TcpListener::bind((HOST, after)).expect("a free port");
    let moved = site.line(1, Some(after), None);
    connect(&plain, before).reconfig(Some(&moved), None, None, -1).expect("a valid line");
    let warning = format!("the client port {after} is not served: cannot bind");
    server.wait_until(&warning, || ask(&plain, before, "hlth").contains(&warning));

    drop(occupant);
    wait_until_served(&server, &plain, after);
    assert!(!ask(&plain, after, "hlth").contains("port-unserved"));
}

/// The AdminServer shows znodes only to those who could reach a client port.
#[test]
fn admin_server_follows_the_client_port_to_loopback() {
    let network = Network::new(1);
    let host = network.site().hosts[0];
    let line = |client: &str| format!("{host}:2888:3888:participant;{client}:2181");
    let plan = Plan::new(&[Subject::Oxkeeper], &[])
        .line("reconfigEnabled", "true")
        .line("standaloneEnabled", "false")
        .line("skipACL", "yes")
        .line("admin.enableServer", "true")
        .line("admin.serverAddress", &host.to_string())
        .line("admin.serverPort", "8080")
        .line("oxkeeper.console.enabled", "true")
        .member_line(0, "server.1", &line(&host.to_string()));
    let mut ensemble = Ensemble::at("client port on loopback", &plan, network.site());
    ensemble.start_all();
    let status = || http::get_at((host, 8080).into(), "/api/node?path=/").expect("a reply").status;
    assert_eq!(status(), 200);

    let moved = format!("server.1={}", line("127.0.0.1"));
    let request = request::reconfig(Some(&moved), None, None, -1);
    Client::connect(ensemble.address(0)).call_ok(&request);
    ensemble.wait_until("the AdminServer to deny access", || status() == 403);
}
