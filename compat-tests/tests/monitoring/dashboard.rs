//! Checks that an ensemble under load exports every metric that `packaging/grafana` and
//! `packaging/prometheus` use, and that those of the dashboard are not zero.

mod outages;

use std::collections::{BTreeMap, BTreeSet};
use std::process::{Command, Stdio};

use oxkeeper_compat_tests::clients::http;
use oxkeeper_compat_tests::servers::ensemble::POLL;
use oxkeeper_compat_tests::servers::subject::{
    Options, Server, Subject, TemporaryDirectory, free_port, oxkeeper_binary,
};
use oxkeeper_compat_tests::support::paths::workspace;
use oxkeeper_testkit::ChildGuard;

/// What Prometheus itself and its exporters make.
const EXTERNAL_METRICS: &[&str] = &["up", "ALERTS", "kube_job_failed", "node_systemd_unit_state"];
const OPERATORS: &[&str] = &["and", "or", "unless", "bool"];
/// What a list of labels follows.
const GROUPINGS: &[&str] = &["by", "without", "on", "ignoring", "group_left", "group_right"];

fn packaged(name: &str) -> String {
    std::fs::read_to_string(workspace().join("packaging").join(name)).expect("packaged")
}

/// The names of metrics in a PromQL expression.
fn metrics(expression: &str) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    let mut rest = expression;
    while let Some(first) = rest.chars().next() {
        let skip_behind = |end: char| rest.find(end).map_or("", |at| &rest[at + 1..]);
        if let Some(end) = [('{', '}'), ('[', ']')]
            .iter()
            .find_map(|(begin, end)| (*begin == first).then_some(*end))
        {
            rest = skip_behind(end);
            continue;
        }
        let length = rest
            .find(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_' && letter != ':')
            .unwrap_or(rest.len());
        let (token, after) = rest.split_at(length.max(first.len_utf8()));
        rest = after;
        if GROUPINGS.contains(&token) {
            rest = after
                .trim_start()
                .strip_prefix('(')
                .and_then(|labels| labels.split_once(')'))
                .map_or(after, |(_, after)| after);
            continue;
        }
        // Functions are followed by their arguments, or by how they group them.
        let is_function =
            ["(", "by ", "by(", "without"].iter().any(|next| after.trim_start().starts_with(next));
        if first.is_ascii_alphabetic() && !is_function && !OPERATORS.contains(&token) {
            found.insert(token.to_owned());
        }
    }
    found.retain(|name| !EXTERNAL_METRICS.contains(&name.as_str()));
    found
}

fn dashboard_metrics() -> BTreeSet<String> {
    let dashboard: serde_json::Value =
        serde_json::from_str(&packaged("grafana/oxkeeper.json")).expect("JSON");
    let panels = dashboard["panels"].as_array().expect("panels");
    let targets = panels.iter().flat_map(|panel| panel["targets"].as_array().expect("targets"));
    targets.flat_map(|target| metrics(target["expr"].as_str().expect("an expression"))).collect()
}

fn alert_metrics() -> BTreeSet<String> {
    let rules = packaged("prometheus/zookeeper.rules.yml");
    rules.lines().filter_map(|line| line.trim().strip_prefix("expr: ")).flat_map(metrics).collect()
}

/// Three members with Prometheus' provider, and the ports of their metrics.
fn ensemble(directory: &TemporaryDirectory) -> (Vec<Server>, Vec<u16>) {
    let ports: Vec<[u16; 3]> = (0..3).map(|_| std::array::from_fn(|_| free_port())).collect();
    let start = |index: usize| {
        let mut options = Options::test_defaults()
            .line("initLimit", "20")
            .line("syncLimit", "10")
            .line(
                "metricsProvider.className",
                "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider",
            )
            .line("metricsProvider.httpHost", "127.0.0.1")
            .line("metricsProvider.httpPort", &ports[index][2].to_string());
        for (number, [quorum, election, _]) in ports.iter().enumerate() {
            options = options
                .line(&format!("server.{}", number + 1), &format!("127.0.0.1:{quorum}:{election}"));
        }
        let home = directory.path.join(format!("server-{}", index + 1));
        std::fs::create_dir_all(home.join("data")).expect("directory");
        std::fs::write(home.join("data/myid"), (index + 1).to_string()).expect("myid");
        Server::spawn_in(Subject::Oxkeeper, &options, &home)
    };
    let mut servers: Vec<Server> = (0..3).map(start).collect();
    servers.iter_mut().for_each(Server::wait_until_serving);
    (servers, ports.iter().map(|ports| ports[2]).collect())
}

/// The largest value of each metric in an answer.
fn values(text: &str) -> BTreeMap<String, f64> {
    let mut values = BTreeMap::new();
    for line in text.lines().filter(|line| !line.starts_with('#')) {
        let Some((name, value)) = line.rsplit_once(' ') else { continue };
        let largest =
            values.entry(name.split('{').next().expect("a name").to_owned()).or_insert(f64::MIN);
        *largest = value.parse::<f64>().expect("a number").max(*largest);
    }
    values
}

#[test]
fn metric_names_are_extracted_from_promql() {
    let expression = "max by (le, kind) (rate(a_bucket{job=\"x\", le=\"1\"}[5m])) / 1e3 or \
                      on(instance) (b:c >= bool 0) and up == 0";
    assert_eq!(metrics(expression), BTreeSet::from(["a_bucket", "b:c"].map(str::to_owned)));
}

#[test]
fn dashboard_variables_find_a_standalone_server() {
    let port = free_port();
    let options = Options::test_defaults()
        .line("admin.enableServer", "true")
        .line("admin.serverPort", &port.to_string());
    let _server = Server::start(Subject::Oxkeeper, &options);

    let dashboard = packaged("grafana/oxkeeper.json");
    let mut needed = BTreeSet::new();
    for query in dashboard.split("label_values(").skip(1) {
        needed.extend(metrics(query.split([',', '{']).next().expect("a metric")));
    }
    assert!(!needed.is_empty());

    POLL.until(format!("the metrics {needed:?}"), || {
        let exported = values(&http::get(port, "/metrics").expect("an answer").text());
        needed.iter().all(|name| exported.contains_key(name))
    });
}

#[test]
fn dashboard_and_alert_metrics_are_exported_under_load() {
    let (in_dashboard, in_alerts) = (dashboard_metrics(), alert_metrics());
    assert!(
        in_dashboard.contains("leader_uptime") && in_alerts.contains("digest_mismatches_count"),
        "{in_dashboard:?} {in_alerts:?}"
    );
    let directory = TemporaryDirectory::new();
    let (servers, ports) = ensemble(&directory);

    // The age of a backup exists only after one.
    let mut backup = Command::new(oxkeeper_binary());
    backup.args("backup --from data --log-dir data --to backup --once".split(' '));
    assert!(backup.current_dir(directory.path.join("server-1")).status().expect("ran").success());

    let mut command = Command::new(oxkeeper_binary());
    command
        .args([
            "bench",
            "load",
            "--address",
            &servers[0].address().to_string(),
            "--op",
            "mixed",
            "--seconds",
            "120",
        ])
        .args(["--sessions", "4", "--outstanding", "16"])
        .stdout(Stdio::null());
    let load = ChildGuard::spawn(&mut command);
    let mut present = BTreeSet::new();
    let mut nonzero = BTreeSet::new();
    // The assertions below name what is missing.
    let _ = POLL.holds(|| {
        for port in &ports {
            for (name, value) in values(&http::get(*port, "/metrics").expect("an answer").text()) {
                if value > 0.0 {
                    nonzero.insert(name.clone());
                }
                present.insert(name);
            }
        }
        nonzero.is_superset(&in_dashboard) && present.is_superset(&in_alerts)
    });
    drop(load);
    assert_eq!(
        in_alerts.difference(&present).collect::<Vec<_>>(),
        Vec::<&String>::new(),
        "the alerts ask for what is not there"
    );
    assert_eq!(
        in_dashboard.difference(&nonzero).collect::<Vec<_>>(),
        Vec::<&String>::new(),
        "the dashboard draws what is never fed"
    );
}
