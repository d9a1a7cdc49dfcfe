//! Evaluates the dashboard's queries with promtool, and checks the colours of their results.

use std::process::Command;

use oxkeeper_compat_tests::servers::subject::TemporaryDirectory;
use oxkeeper_compat_tests::support::paths::workspace;
use serde_json::{Value, json};

/// A series of the guide's job: the metric, further labels, and a sample every 15 seconds.
type Series<'a> = (&'a str, &'a str, &'a str);

/// What a panel shows after this many seconds: for each row its labels, value and colour.
type Shown<'a> = (&'a str, u32, &'a [(&'a str, f64, &'a str)]);

const ZK1: &str = r#"instance="zk1""#;
const ZK2: &str = r#"instance="zk2""#;
const ZK3: &str = r#"instance="zk3""#;

fn panel(title: &str) -> Value {
    let dashboard: Value =
        serde_json::from_str(&super::packaged("grafana/oxkeeper.json")).expect("JSON");
    let mut panels = dashboard["panels"].as_array().expect("panels").iter();
    panels.find(|panel| panel["title"] == title).expect(title).clone()
}

/// Returns the colour of a value's mapping, or else of its threshold.
fn colour(panel: &Value, value: f64) -> &str {
    let defaults = &panel["fieldConfig"]["defaults"];
    let mapped = defaults["mappings"][0]["options"][value.to_string()]["color"].as_str();
    let steps = defaults["thresholds"]["steps"].as_array().into_iter().flatten();
    let step = steps.rev().find(|step| step["value"].as_f64().is_none_or(|from| from <= value));
    mapped.or_else(|| step?["color"].as_str()).unwrap_or("")
}

fn check(input: &[Series<'_>], shown: &[Shown<'_>]) {
    let series = |(name, labels, values): &Series<'_>| json!({ "series": format!("{name}{{job=\"zookeeper\",{labels}}}"), "values": values });

    let mut queries = Vec::new();
    for (title, seconds, rows) in shown {
        let panel = panel(title);
        let mut samples = Vec::new();
        for (labels, value, expected) in *rows {
            assert_eq!(colour(&panel, *value), *expected, "{title} after {seconds} s");
            samples.push(json!({ "labels": format!("{{{labels}}}"), "value": value }));
        }

        // The guide's job has no label `ensemble`, and Grafana assumes a scrape every 15 seconds.
        let query = panel["targets"][0]["expr"].as_str().expect("a query");
        let query = query.replace("$job", "zookeeper").replace("$ensemble", "");
        let query = query.replace("$__rate_interval", "1m");
        let time = format!("{seconds}s");
        queries.push(json!({ "expr": query, "eval_time": time, "exp_samples": samples }));
    }

    let guide =
        std::fs::read_to_string(workspace().join("docs/operate/monitor.md")).expect("a file");
    assert!(guide.contains("scrape_interval: 15s"));
    let input: Vec<Value> = input.iter().map(series).collect();
    let test = json!({ "interval": "15s", "input_series": input, "promql_expr_test": queries });

    let directory = TemporaryDirectory::new();
    let file = directory.path.join("test.yml");
    std::fs::write(&file, json!({ "evaluation_interval": "15s", "tests": [test] }).to_string())
        .expect("writable");
    let output = Command::new("promtool").args(["test", "rules"]).arg(file).output();
    let output = output.expect("promtool is there: run `cargo xtask prerequisites`");
    let text = [output.stdout, output.stderr].concat();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&text));
}

#[test]
fn election_keeps_one_row_per_member() {
    let input = [
        ("up", ZK1, "1 0 0"),
        ("up", ZK2, "1 1 1"),
        ("up", ZK3, "1 1 1"),
        ("oxkeeper_serving", ZK1, "1 stale"),
        ("oxkeeper_serving", ZK2, "1 0 1"),
        ("oxkeeper_serving", ZK3, "1 0 1"),
        ("quorum_size", ZK1, "3 stale"),
        ("quorum_size", ZK2, "3 3 3"),
        ("quorum_size", ZK3, "3 3 3"),
        ("leader_uptime", ZK1, "9000 stale"),
        ("leader_uptime", ZK2, "_ _ 5000"),
        ("synced_followers", ZK1, "2 stale"),
        ("synced_followers", ZK2, "_ _ 1"),
    ];
    check(
        &input,
        &[
            ("Leader uptime", 0, &[(ZK1, 9.0, "green")]),
            ("Followers missing", 0, &[("", 0.0, "green")]),
            ("Members", 0, &[(ZK1, 3.0, "blue"), (ZK2, 2.0, "green"), (ZK3, 2.0, "green")]),
            ("Leader uptime", 15, &[("", 0.0, "red")]),
            ("Followers missing", 15, &[("", -2.0, "red")]),
            ("Members", 15, &[(ZK1, 0.0, "red"), (ZK2, 1.0, "orange"), (ZK3, 1.0, "orange")]),
            ("Leader uptime", 30, &[(ZK2, 5.0, "green")]),
            ("Followers missing", 30, &[("", 1.0, "orange")]),
            ("Members", 30, &[(ZK1, 0.0, "red"), (ZK2, 3.0, "blue"), (ZK3, 2.0, "green")]),
        ],
    );
}

#[test]
fn lost_quorum_shows_nothing_green_and_alerts_name_their_check() {
    let alert = |kind: &str| format!(r#"alertname="ZooKeeperFinding",kind="{kind}",{ZK1}"#);
    let rows = [alert("clock"), alert("certificate")];
    let firing = rows.each_ref().map(|labels| format!(r#"alertstate="firing",{labels}"#));
    let input = [
        ("up", ZK1, "1 1"),
        ("up", ZK2, "0 0"),
        ("up", ZK3, "0 0"),
        ("oxkeeper_serving", ZK1, "0 0"),
        ("quorum_size", ZK1, "3 3"),
        // The leader steps down only after some time.
        ("leader_uptime", ZK1, "9000 stale"),
        ("synced_followers", ZK1, "0 stale"),
        ("ALERTS", &firing[0], "1 1"),
        ("ALERTS", &firing[1], "1 1"),
    ];
    check(
        &input,
        &[
            ("Followers missing", 0, &[("", 2.0, "orange")]),
            ("Members", 0, &[(ZK1, 1.0, "orange"), (ZK2, 0.0, "red"), (ZK3, 0.0, "red")]),
            ("Leader uptime", 15, &[("", 0.0, "red")]),
            ("Followers missing", 15, &[("", -2.0, "red")]),
            ("Alerts", 15, &[(&rows[0], 1.0, "red"), (&rows[1], 1.0, "red")]),
        ],
    );
    let legend = panel("Alerts")["targets"][0]["legendFormat"].to_string();
    assert!(legend.contains("{{kind}}"), "{legend}");
}

#[test]
fn standalone_server_is_green_while_it_serves() {
    let reads = format!(r#"kind="read",{ZK1}"#);
    let input = [
        ("up", ZK1, "1x8 0"),
        ("oxkeeper_serving", ZK1, "1x8 stale"),
        ("oxkeeper_request_duration_seconds_count", &reads, "0+30x8"),
    ];
    check(
        &input,
        &[
            ("Leader uptime", 120, &[("", -1.0, "green")]),
            ("Followers missing", 120, &[("", -1.0, "green")]),
            ("Members", 120, &[(ZK1, 2.0, "green")]),
            ("Requests per second", 120, &[(r#"kind="read""#, 2.0, "")]),
            ("Leader uptime", 135, &[("", 0.0, "red")]),
            ("Followers missing", 135, &[("", -2.0, "red")]),
            ("Members", 135, &[(ZK1, 0.0, "red")]),
        ],
    );
}

#[test]
fn standalone_zookeeper_is_not_shown_as_faulty() {
    check(
        &[("up", ZK1, "1")],
        &[
            ("Members", 0, &[(ZK1, 4.0, "gray")]),
            ("Leader uptime", 0, &[("", -1.0, "green")]),
            ("Followers missing", 0, &[("", -1.0, "green")]),
        ],
    );
}
