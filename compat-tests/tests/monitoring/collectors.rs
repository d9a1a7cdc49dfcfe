//! What monitoring programs get out of `mntr`: telegraf's zookeeper plugin and the zookeeper
//! receiver of OpenTelemetry's collector. Both take `zk_NAME`, white space and a value from each
//! line. Telegraf gives up at a line of another form, and stores a value that is no integer as a
//! text; the receiver skips it. The release check builds and asks the programs' own packages.
//!
//! And what they get out of the JMX bridge, beside the beans of a Java server.

use oxkeeper_compat_tests::clients::four_letter::is_added_metric;
use oxkeeper_compat_tests::clients::wire::{op, request};
use oxkeeper_compat_tests::comparisons::script_runner::ScriptRunner;
use oxkeeper_compat_tests::servers::ensemble::{Ensemble, Plan};
use oxkeeper_compat_tests::servers::subject::{Options, Server, Subject, four_letter, free_port};
use oxkeeper_compat_tests::support::jdk::jdk_command;
use oxkeeper_compat_tests::support::paths::{target_directory, workspace};
use oxkeeper_testkit::{ChildGuard, Wait};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader, Lines, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{ChildStdout, Command, Stdio};
use std::time::Duration;

/// The type of a field, which must not change in a database of metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Integer,
    Text,
}

/// Metrics that the receiver of OpenTelemetry knows and a server alone has.
const OPENTELEMETRY_METRICS: &[&str] = &[
    "avg_latency",
    "max_latency",
    "min_latency",
    "packets_received",
    "packets_sent",
    "num_alive_connections",
    "outstanding_requests",
    "znode_count",
    "watch_count",
    "ephemerals_count",
    "approximate_data_size",
    "open_file_descriptor_count",
    "max_file_descriptor_count",
];

/// Takes a line apart as both programs do; `None` if it has another form.
fn field(line: &str) -> Option<(&str, &str)> {
    let rest = line.strip_prefix("zk_")?;
    let name_end = rest
        .find(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_')
        .filter(|end| *end > 0)?;
    let value = rest[name_end..].trim_start();
    let end = value
        .find(|letter: char| !letter.is_ascii_alphanumeric() && !"_.-".contains(letter))
        .unwrap_or(value.len());
    (value.len() < rest.len() - name_end && end > 0).then_some((&rest[..name_end], &value[..end]))
}

fn fields(server: &Server) -> BTreeMap<String, Kind> {
    let mntr = four_letter(server.address(), b"mntr\n").expect("an answer");
    let take = |line: &str| {
        let (name, value) = field(line)
            .unwrap_or_else(|| panic!("{}: telegraf gives up at {line:?}", server.subject));
        (name.to_owned(), if value.parse::<i64>().is_ok() { Kind::Integer } else { Kind::Text })
    };
    mntr.lines().map(take).collect()
}

fn start_and_use(subject: Subject, options: &Options) -> Server {
    let server = Server::start(subject, options);
    let mut client = ScriptRunner::begin(server.address());
    client.connect("a");
    client.call("a", &request::create("/words", "data"));
    client.call("a", &request::read(op::DATA, "/words", true));
    assert!(!client.is_unresponsive());
    server
}

#[test]
fn mntr_lines_are_parsed_as_collectors_parse_them() {
    for (line, expected) in [
        ("zk_version\t3.9.6-abc, built on x", Some(("version", "3.9.6-abc"))),
        ("zk_avg_latency\t0.5", Some(("avg_latency", "0.5"))),
        ("zk_readlatency{quantile=\"0.5\"}\t1.0", None),
        ("This ZooKeeper instance is not currently serving requests", None),
        ("zk_x", None),
    ] {
        assert_eq!(field(line), expected, "{line}");
    }
}

#[test]
fn mntr_field_names_and_types_match_java() {
    let (java_result, oxkeeper_result) = (
        fields(&start_and_use(Subject::Java39, &Options::test_defaults())),
        fields(&start_and_use(Subject::Oxkeeper, &Options::test_defaults())),
    );
    for (name, kind) in &java_result {
        // A mean is an integer now and then.
        if !name.starts_with("avg_") {
            assert_eq!(oxkeeper_result.get(name), Some(kind), "{name}");
        }
    }
    let more: BTreeSet<&String> =
        oxkeeper_result.keys().filter(|name| !java_result.contains_key(*name)).collect();
    assert!(more.iter().all(|name| is_added_metric(name)), "{more:?}");
    assert!(
        OPENTELEMETRY_METRICS.iter().all(|name| oxkeeper_result.contains_key(*name)),
        "{oxkeeper_result:?}"
    );
}

/// Java's `mntr` then has `zk_znode_count 5.0` and quantiles in braces, at which telegraf gives up.
#[test]
fn mntr_stays_parseable_with_the_prometheus_provider() {
    let options = Options::test_defaults()
        .line(
            "metricsProvider.className",
            "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider",
        )
        .line("metricsProvider.httpHost", "127.0.0.1")
        .line("metricsProvider.httpPort", &free_port().to_string());
    let (plain, with_provider) = (
        start_and_use(Subject::Oxkeeper, &Options::test_defaults()),
        start_and_use(Subject::Oxkeeper, &options),
    );
    let (plain, with_provider) = (fields(&plain), fields(&with_provider));
    assert!(plain.keys().all(|key| with_provider.contains_key(key)), "{with_provider:?}");
    assert!(
        with_provider.contains_key("fsynctime_count") && !plain.contains_key("fsynctime_count")
    );
    assert_eq!(with_provider["znode_count"], Kind::Integer);
}

/// Builds the program of `clients` that asks as a collector does.
fn build_collector(collector: &str) -> PathBuf {
    let program = target_directory().join("clients").join(collector);
    let mut build = Command::new("go");
    build
        .args(["build", "-o"])
        .arg(&program)
        .arg(".")
        .current_dir(workspace().join("compat-tests/clients").join(collector));
    let output = build.output().expect("go is there: run `cargo xtask prerequisites`");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    program
}

/// Returns the metrics that a collector makes of a server's answer, with their types.
fn metrics(program: &Path, server: &Server) -> BTreeSet<String> {
    let output = Command::new(program).arg(server.address().to_string()).output().expect("it runs");
    let text = String::from_utf8_lossy(&output.stdout).into_owned()
        + &String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success() && !text.lines().any(|line| line.starts_with("error ")),
        "{text}"
    );
    // A mean is an integer now and then.
    let line = |line: &str| {
        if line.contains(".avg_") {
            line.split(' ').next().unwrap_or_default().to_owned()
        } else {
            line.to_owned()
        }
    };
    text.lines().filter(|line| !line.starts_with("resource zk.version=")).map(line).collect()
}

#[test]
#[ignore = "builds the collectors' packages for minutes: cargo xtask test extended::monitoring::collectors"]
fn telegraf_and_opentelemetry_get_the_same_metrics_as_from_java() {
    let options = Options::test_defaults().line("4lw.commands.whitelist", "*");
    let port = free_port();
    let prometheus = options
        .clone()
        .line(
            "metricsProvider.className",
            "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider",
        )
        .line("metricsProvider.httpHost", "127.0.0.1")
        .line("metricsProvider.httpPort", &port.to_string());
    let java_result = start_and_use(Subject::Java39, &options);
    let [plain, with_provider] =
        [&options, &prometheus].map(|it| start_and_use(Subject::Oxkeeper, it));
    for collector in ["telegraf", "opentelemetry"] {
        let program = build_collector(collector);
        let expected = metrics(&program, &java_result);
        assert!(expected.len() > 10, "{expected:?}");
        let mut found = metrics(&program, &plain);
        found.retain(|line| !is_added_metric(line.trim_start_matches("zookeeper.")));
        assert_eq!(found, expected, "{collector}");
        // Beside the provider, `mntr` has that provider's keys, too.
        let found = metrics(&program, &with_provider);
        let missing: Vec<&String> = expected.difference(&found).collect();
        assert!(missing.is_empty(), "{collector}: {missing:?}");
        let page =
            oxkeeper_compat_tests::clients::http::get_at(([127, 0, 0, 1], port).into(), "/metrics");
        let page = page.expect("the provider answers").text();
        for line in found.difference(&expected) {
            let name = line.trim_start_matches("zookeeper.").split(' ').next().expect("a name");
            let is_of_provider = page.contains(&format!("\n{name} "));
            assert!(is_added_metric(name) || is_of_provider, "{collector}: {line}");
        }
    }
}

/// Returns the command that runs a Java program from its source.
fn java_source(file: &str) -> Command {
    let mut command = jdk_command("java");
    command.args(["-Xmx128m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]);
    command.arg(workspace().join(file)).stdin(Stdio::piped()).stdout(Stdio::piped());
    command
}

/// Starts the JMX bridge for an AdminServer, and returns it with its port.
fn bridge(admin: SocketAddr) -> (ChildGuard, u16) {
    let port = free_port();
    let mut command = java_source("packaging/jmx/ZooKeeperJmx.java");
    let mut bridge =
        ChildGuard::spawn(command.arg(format!("http://{admin}")).arg(port.to_string()));
    let first = BufReader::new(bridge.stdout.take().expect("output")).lines().next();
    assert!(matches!(&first, Some(Ok(line)) if line.contains("Serving the MBeans")), "{first:?}");
    (bridge, port)
}

/// Type and value of each attribute, by the names of bean and attribute.
type Attributes = BTreeMap<(String, String), (String, String)>;

/// The JMX client `clients/jmx/Probe.java`.
struct Probe {
    process: ChildGuard,
    answers: Lines<BufReader<ChildStdout>>,
}

impl Probe {
    fn start() -> Self {
        let mut process =
            ChildGuard::spawn(&mut java_source("compat-tests/clients/jmx/Probe.java"));
        let answers = BufReader::new(process.stdout.take().expect("output")).lines();
        Self { process, answers }
    }

    fn call(&mut self, line: &str) -> Result<Attributes, String> {
        writeln!(self.process.stdin.as_mut().expect("input"), "{line}").expect("the probe runs");
        let answers = self.answers.by_ref().map(|line| line.expect("text"));
        let lines: Vec<String> = answers.take_while(|line| line != ".").collect();
        let attribute = |line: &String| match line.split('\t').collect::<Vec<_>>()[..] {
            [bean, name, kind, value] => {
                Ok(((bean.into(), name.into()), (kind.into(), value.into())))
            }
            _ => Err(line.clone()),
        };
        lines.iter().map(attribute).collect()
    }

    /// Reads the attributes as soon as there is a bean whose name ends so.
    fn read(&mut self, port: u16, suffix: &str) -> Attributes {
        Wait::DEFAULT.every(Duration::from_millis(200)).for_ok(suffix, || {
            let found = self.call(&format!("read {port}"))?;
            let is_there = found.keys().any(|(bean, _)| bean.ends_with(suffix));
            if is_there { Ok(found) } else { Err(format!("{found:?}")) }
        })
    }
}

/// Texts in the bean of a Java follower that the bridge lacks.
const OMITTED_ATTRIBUTES: &[&str] = &["LastQueuedZxid", "QuorumAddress"];
/// Parts of the names of attributes whose values are measured, or differ between two servers.
const VARYING_ATTRIBUTES: &[&str] = &[
    "Address",
    "ClientPort",
    "DirSize",
    "Latency",
    "NonMTLS",
    "NumAlive",
    "Packets",
    "ProposalSize",
    "QuorumSystemInfo",
    "ResponseCaching",
    "ResponseSize",
    "StartTime",
    "SyncTime",
    "TimeTaken",
    "Zxid",
];

fn assert_same_beans(java_result: &Attributes, oxkeeper_result: &Attributes) {
    let mut differences = Vec::new();
    for (key @ (bean, name), (kind, value)) in java_result {
        let has_own_value = VARYING_ATTRIBUTES.iter().any(|part| name.contains(part))
            || ["Tick", "Version"].contains(&name.as_str());
        // Until its first election has ended, a Java member takes its own vote for the leader.
        let is_own_vote = name == "Leader"
            && java_result.keys().any(|(bean, _)| bean.ends_with("=LeaderElection"));
        match oxkeeper_result.get(key) {
            None if bean.contains("name2=") && OMITTED_ATTRIBUTES.contains(&name.as_str()) => {}
            Some(found) if is_own_vote && found.1 == "false" => {}
            Some(found) if found.0 == *kind && (has_own_value || found.1 == *value) => {}
            found => differences.push(format!("{key:?}: Java has {kind} {value}, we {found:?}")),
        }
    }
    let more = oxkeeper_result.keys().filter(|key| !java_result.contains_key(*key));
    differences.extend(more.map(|key| format!("{key:?}: Java does not have it")));
    assert!(differences.is_empty(), "{differences:#?}");
}

fn with_jmx_port(options: Options, port: u16) -> Options {
    options
        .property("com.sun.management.jmxremote.port", &port.to_string())
        .property("com.sun.management.jmxremote.host", "127.0.0.1")
        .property("com.sun.management.jmxremote.authenticate", "false")
        .property("com.sun.management.jmxremote.ssl", "false")
        .property("java.rmi.server.hostname", "127.0.0.1")
}

/// The rules of the Prometheus JMX exporter make a series of each attribute that is a number or a
/// boolean, so all of them are compared: on a member without a leader, a leader and a follower.
#[test]
fn the_jmx_bridge_has_the_beans_of_a_java_member() {
    let mut probe = Probe::start();
    let [java_result, oxkeeper_result] = [Subject::Java39, Subject::Oxkeeper].map(|subject| {
        let mut plan = Plan::new(&[Subject::Oxkeeper, subject, Subject::Oxkeeper], &[]);
        let java_port = free_port();
        plan.options = with_jmx_port(plan.options, java_port);
        let mut ensemble = Ensemble::new("jmx", &plan.with_admin());
        // The bridge starts before its server.
        let bridge = (subject == Subject::Oxkeeper)
            .then(|| bridge(SocketAddr::new(ensemble.address(1).ip(), 8080)));
        let port = bridge.as_ref().map_or(java_port, |(_, port)| *port);
        ensemble.spawn(1);
        let leaderless = probe.read(port, "name2=LeaderElection");
        ensemble.start(0);
        let leading = probe.read(port, "name2=Leader,name3=InMemoryDataTree");
        ensemble.start(2);
        ensemble.kill(1);
        ensemble.wait_for_leader_among(&[0, 2]);
        ensemble.start(1);
        [leaderless, leading, probe.read(port, "name2=Follower,name3=InMemoryDataTree")]
    });
    java_result
        .iter()
        .zip(&oxkeeper_result)
        .for_each(|(java_result, oxkeeper_result)| assert_same_beans(java_result, oxkeeper_result));
}

#[test]
fn jmx_bridge_matches_standalone_java_and_enforces_client_auth() {
    let mut probe = Probe::start();
    let (java_port, admin_port) = (free_port(), free_port());
    let (_bridge, port) = bridge((Ipv4Addr::LOCALHOST, admin_port).into());
    let down = probe.call(&format!("read {port}")).expect_err("no server runs");
    assert!(down.contains("Is the server running"), "{down}");

    let options = Options::test_defaults()
        .line("admin.enableServer", "true")
        .line("admin.serverPort", &admin_port.to_string());
    let mut read = |subject, options: &Options, port| {
        let server = start_and_use(subject, options);
        let beans = probe.read(port, "name1=InMemoryDataTree").into_iter();
        let without_port = |((bean, name), field): ((String, String), _)| {
            ((bean.replace(&server.port.to_string(), ""), name), field)
        };
        // The client's watch ends some time after its connection.
        let beans = beans.filter(|((_, name), _)| name != "WatchCount");
        (beans.map(without_port).collect::<Attributes>(), server)
    };
    let (java_result, _) =
        read(Subject::Java39, &with_jmx_port(Options::test_defaults(), java_port), java_port);
    let (oxkeeper_result, server) = read(Subject::Oxkeeper, &options, port);
    assert_same_beans(&java_result, &oxkeeper_result);

    let received = |beans: &Attributes| {
        let found = beans.iter().find(|((_, name), _)| name == "PacketsReceived");
        found.map(|(_, (_, value))| value.clone()).expect("an attribute")
    };
    assert_ne!(received(&oxkeeper_result), "0");
    probe.call(&format!("reset {port}")).expect("an operation");
    assert_eq!(received(&probe.read(port, "")), "0");
    for (action, refusal) in [("create", "is not allowed"), ("rebind", "REJECTED")] {
        let refused = probe.call(&format!("{action} {port}")).expect_err(action);
        assert!(refused.contains(refusal), "{refused}");
    }
    drop(server);

    let digest = options
        .clone()
        .property("zookeeper.enforce.auth.enabled", "true")
        .property("zookeeper.enforce.auth.schemes", "digest");
    let server = Server::start(Subject::Oxkeeper, &digest);
    for action in ["read", "reset"] {
        let refused = probe.call(&format!("{action} {port}")).expect_err("no login");
        assert!(refused.contains("SecurityException: Authentication is required"), "{refused}");
    }
    assert!(probe.call(&format!("read {port} alice wonder")).is_ok_and(|beans| !beans.is_empty()));
    drop(server);
}
