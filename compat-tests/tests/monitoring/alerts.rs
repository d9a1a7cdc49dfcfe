//! Lets Prometheus scrape an ensemble of ours and evaluate
//! `packaging/prometheus/zookeeper.rules.yml`: no alert fires while all members serve, and exactly
//! the expected ones when a member is killed. `vectors/alerts.test.yml` fires each alert by made-up
//! values.

use std::collections::BTreeSet;
use std::process::{Command, Stdio};
use std::time::Duration;

use oxkeeper_compat_tests::clients::http;
use oxkeeper_compat_tests::servers::subject::{
    Options, Server, Subject, TemporaryDirectory, free_port,
};
use oxkeeper_compat_tests::support::paths::workspace;
use oxkeeper_monitor::health::Kind;
use oxkeeper_testkit::{ChildGuard, Wait};

struct Prometheus {
    _child: ChildGuard,
    port: u16,
}

impl Prometheus {
    fn start(directory: &TemporaryDirectory, targets: &[u16]) -> Prometheus {
        let rules =
            std::fs::read_to_string(workspace().join("packaging/prometheus/zookeeper.rules.yml"))
                .expect("rules");
        // Shortens the delays of the alerts.
        let rules: String = rules
            .lines()
            .map(|line| {
                if line.trim().starts_with("for: ") {
                    "        for: 1s\n".to_owned()
                } else {
                    format!("{line}\n")
                }
            })
            .collect();
        std::fs::write(directory.path.join("rules.yml"), rules).expect("rules");
        let targets: Vec<String> =
            targets.iter().map(|port| format!("'127.0.0.1:{port}'")).collect();
        let configuration = format!(
            "global: {{ scrape_interval: 1s, evaluation_interval: 1s, scrape_timeout: 1s \
             }}\nrule_files: [rules.yml]\nscrape_configs:\n  - {{ job_name: zookeeper, \
             static_configs: [ {{ targets: [{}] }} ] }}\n",
            targets.join(", ")
        );
        std::fs::write(directory.path.join("prometheus.yml"), configuration)
            .expect("configuration");
        let port = free_port();
        let mut command = Command::new("prometheus");
        command
            .arg(format!("--config.file={}", directory.path.join("prometheus.yml").display()))
            .arg(format!("--storage.tsdb.path={}", directory.path.join("data").display()))
            .arg(format!("--web.listen-address=127.0.0.1:{port}"))
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        Prometheus { _child: ChildGuard::spawn(&mut command), port }
    }

    /// Returns the names of the firing alerts, except the one that extrapolates the first
    /// seconds of disk usage. `alerts.test.yml` covers that one.
    fn firing(&self) -> Option<BTreeSet<String>> {
        let response = http::get(self.port, "/api/v1/alerts").ok()?;
        let reported: serde_json::Value = serde_json::from_slice(&response.body).ok()?;
        let alerts = reported["data"]["alerts"]
            .as_array()?
            .iter()
            .filter(|alert| alert["state"] == "firing")
            .filter(|alert| alert["labels"]["alertname"] != "ZooKeeperDiskFillsUp");
        Some(
            alerts
                .filter_map(|alert| Some(alert["labels"]["alertname"].as_str()?.to_owned()))
                .collect(),
        )
    }

    /// Returns the number of targets that answer.
    fn up(&self) -> usize {
        let reported = http::get(self.port, "/api/v1/query?query=up")
            .ok()
            .and_then(|response| serde_json::from_slice::<serde_json::Value>(&response.body).ok());
        let results = reported.as_ref().and_then(|reported| reported["data"]["result"].as_array());
        results
            .map_or(0, |results| results.iter().filter(|result| result["value"][1] == "1").count())
    }

    fn until(&self, what: &str, condition: impl Fn(&Prometheus) -> bool) {
        let wait = Wait::DEFAULT.every(Duration::from_millis(300));
        assert!(wait.holds(|| condition(self)), "{what}: {:?}", self.firing());
    }
}

/// Runs promtool in the directory of the vectors.
fn promtool(arguments: &[&str]) {
    let directory = workspace().join("compat-tests/vectors");
    let output = Command::new("promtool")
        .args(arguments)
        .current_dir(directory)
        .output()
        .expect("promtool is there: run `cargo xtask prerequisites`");
    let text = String::from_utf8_lossy(&output.stdout).into_owned()
        + &String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{arguments:?}: {text}");
}

#[test]
fn each_alert_fires() {
    promtool(&["check", "rules", "../../packaging/prometheus/zookeeper.rules.yml"]);
    promtool(&["test", "rules", "alerts.test.yml"]);
    let read = |path: &str| std::fs::read_to_string(workspace().join(path)).expect("a file");
    let (rules, cases) = (
        read("packaging/prometheus/zookeeper.rules.yml"),
        read("compat-tests/vectors/alerts.test.yml"),
    );
    let alerts: Vec<&str> =
        rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")).collect();
    assert!(alerts.len() > 10, "{alerts:?}");
    for alert in alerts {
        assert!(cases.contains(&format!("alertname=\"{alert}\"")), "{alert} is fired by no case");
    }
}

/// A new kind of finding must not stay without an alert or a row in the manual.
#[test]
fn each_health_check_has_an_alert_and_is_documented() {
    let read = |path: &str| std::fs::read_to_string(workspace().join(path)).expect("a file");
    let rules = read("packaging/prometheus/zookeeper.rules.yml");
    let kinds_after = |selector: &str| -> BTreeSet<&str> {
        let lines = rules.lines().filter(|line| line.contains("expr: oxkeeper_findings{"));
        let lists = lines.filter_map(|line| line.split_once(selector)?.1.split('"').nth(1));
        lists.flat_map(|list| list.split('|')).collect()
    };
    assert!(kinds_after("kind!~").len() > 10);
    assert_eq!(kinds_after("kind!~"), kinds_after("kind="), "one rule covers all other kinds");

    let manual = read("docs/reference/health-checks.md");
    for kind in Kind::ALL {
        let name = kind.name();
        assert!(manual.contains(&format!("`{name}`")), "{name} is not in health-checks.md");
    }
}

/// A range query would keep the tile of a series that has ended, such as a former leader's.
#[test]
fn the_dashboards_tiles_show_the_present() {
    let text = std::fs::read(workspace().join("packaging/grafana/oxkeeper.json")).expect("a file");
    let dashboard: serde_json::Value = serde_json::from_slice(&text).expect("JSON");
    let panels = dashboard["panels"].as_array().expect("panels");
    let tiles: Vec<_> = panels.iter().filter(|panel| panel["type"] == "stat").collect();

    assert!(!tiles.is_empty());
    for target in tiles.iter().flat_map(|tile| tile["targets"].as_array().expect("targets")) {
        assert!(target["instant"] == true && target["range"] == false, "{target}");
    }
}

#[test]
fn alerts_fire_when_a_member_is_killed() {
    let directory = TemporaryDirectory::new();
    let _disk = crate::mount_empty_disk(&directory.path);
    let ports: Vec<[u16; 4]> = (0..3).map(|_| std::array::from_fn(|_| free_port())).collect();
    let mut servers: Vec<Server> = (0..3)
        .map(|index| {
            let [client, _, _, metrics] = ports[index];
            let mut options = Options::test_defaults()
                .line("initLimit", "20")
                .line("syncLimit", "10")
                .line("clientPort", &client.to_string())
                .line(
                    "metricsProvider.className",
                    "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider",
                )
                .line("metricsProvider.httpPort", &metrics.to_string());
            for (number, [_, quorum, election, _]) in ports.iter().enumerate() {
                options = options.line(
                    &format!("server.{}", number + 1),
                    &format!("127.0.0.1:{quorum}:{election}"),
                );
            }
            let home = directory.path.join(format!("server-{}", index + 1));
            std::fs::create_dir_all(home.join("data")).expect("directory");
            std::fs::write(home.join("data/myid"), (index + 1).to_string()).expect("myid");
            Server::spawn_in(Subject::Oxkeeper, &options, &home)
        })
        .collect();
    servers.iter_mut().for_each(Server::wait_until_serving);
    let metrics: Vec<u16> = ports.iter().map(|ports| ports[3]).collect();
    let prometheus = Prometheus::start(&directory, &metrics);
    prometheus.until("all targets answer", |prometheus| prometheus.up() == 3);
    prometheus.until("no alert fires", |prometheus| {
        prometheus.firing().is_some_and(|firing| firing.is_empty())
    });
    // The leader keeps running.
    let follower = servers
        .iter()
        .position(|server| {
            oxkeeper_compat_tests::servers::subject::four_letter(server.address(), b"srvr")
                .expect("an answer")
                .contains("Mode: follower")
        })
        .expect("a follower");
    servers[follower].kill();
    let expected: BTreeSet<String> =
        ["ZooKeeperFinding", "ZooKeeperFollowersMissing", "ZooKeeperMemberDown"]
            .map(str::to_owned)
            .into();
    prometheus.until("the alerts fire", |prometheus| {
        prometheus.firing().is_some_and(|firing| firing == expected)
    });
    servers[follower].restart();
    prometheus.until("no alert fires again", |prometheus| {
        prometheus.firing().is_some_and(|firing| firing.is_empty())
    });
}
