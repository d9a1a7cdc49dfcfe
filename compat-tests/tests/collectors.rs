//! What monitoring programs get out of `mntr`: telegraf's zookeeper plugin and the zookeeper
//! receiver of OpenTelemetry's collector. Both take `zk_NAME`, white space and a value from each
//! line. Telegraf gives up at a line of another form, and stores a value that is no integer as a
//! text; the receiver skips it. `cargo xtask soak` builds and asks the programs' own packages.

use oxkeeper_compat_tests::conversation::Conversation;
use oxkeeper_compat_tests::four_letter::is_added_metric;
use oxkeeper_compat_tests::subject::{
    Options, Server, Subject, four_letter, free_port, target_directory, workspace,
};
use oxkeeper_compat_tests::wire::{op, request};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The type of a field, which must not change in a database of metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Integer,
    Text,
}

/// Metrics that the receiver of OpenTelemetry knows and a server alone has.
const OF_RECEIVER: &[&str] = &[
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

fn under_use(subject: Subject, options: &Options) -> Server {
    let server = Server::start(subject, options);
    let mut client = Conversation::begin(server.address());
    client.connect("a");
    client.ask("a", &request::create("/words", "data"));
    client.ask("a", &request::read(op::DATA, "/words", true));
    assert!(!client.is_lost());
    server
}

#[test]
fn lines_are_taken_apart_as_the_programs_do() {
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
fn collectors_read_ours_as_they_read_javas() {
    let (theirs, ours) = (
        fields(&under_use(Subject::Java39, &Options::usual())),
        fields(&under_use(Subject::Oxkeeper, &Options::usual())),
    );
    for (name, kind) in &theirs {
        // A mean is an integer now and then.
        if !name.starts_with("avg_") {
            assert_eq!(ours.get(name), Some(kind), "{name}");
        }
    }
    let more: BTreeSet<&String> = ours.keys().filter(|name| !theirs.contains_key(*name)).collect();
    assert!(more.iter().all(|name| is_added_metric(name)), "{more:?}");
    assert!(OF_RECEIVER.iter().all(|name| ours.contains_key(*name)), "{ours:?}");
}

/// Java's `mntr` then has `zk_znode_count 5.0` and quantiles in braces, at which telegraf gives up.
#[test]
fn collectors_read_on_beside_the_prometheus_provider() {
    let options = Options::usual()
        .line(
            "metricsProvider.className",
            "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider",
        )
        .line("metricsProvider.httpHost", "127.0.0.1")
        .line("metricsProvider.httpPort", &free_port().to_string());
    let (plain, beside) =
        (under_use(Subject::Oxkeeper, &Options::usual()), under_use(Subject::Oxkeeper, &options));
    let (plain, beside) = (fields(&plain), fields(&beside));
    assert!(plain.keys().all(|key| beside.contains_key(key)), "{beside:?}");
    assert!(beside.contains_key("fsynctime_count") && !plain.contains_key("fsynctime_count"));
    assert_eq!(beside["znode_count"], Kind::Integer);
}

/// Builds the program of `clients` that asks as a collector does.
fn program(collector: &str) -> PathBuf {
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
#[ignore = "waits for cargo xtask soak: downloads and builds the collectors' packages, for minutes"]
fn the_collectors_themselves_read_ours_as_they_read_javas() {
    let options = Options::usual().line("4lw.commands.whitelist", "*");
    let prometheus = options
        .clone()
        .line(
            "metricsProvider.className",
            "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider",
        )
        .line("metricsProvider.httpHost", "127.0.0.1")
        .line("metricsProvider.httpPort", &free_port().to_string());
    let theirs = under_use(Subject::Java39, &options);
    let ours = [&options, &prometheus].map(|options| under_use(Subject::Oxkeeper, options));
    for collector in ["telegraf", "opentelemetry"] {
        let program = program(collector);
        let expected = metrics(&program, &theirs);
        assert!(expected.len() > 10, "{expected:?}");
        for server in &ours {
            let found = metrics(&program, server);
            let missing: Vec<&String> = expected.difference(&found).collect();
            let more: Vec<&String> =
                found.difference(&expected).filter(|line| !line.contains(".oxkeeper_")).collect();
            assert!(
                missing.is_empty() && more.is_empty(),
                "{collector}: missing {missing:?}, more {more:?}"
            );
        }
    }
}
