//! Prometheus metrics: names, types and labels equal those of Java 3.9.6, both live and as captured
//! from each role of an ensemble. promtool accepts the page, `monitor` uses the provider's names,
//! and values count what happened.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::process::{Command, Stdio};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::four_letter::is_added_metric;
use oxkeeper_compat_tests::clients::wire::{op, request};
use oxkeeper_compat_tests::clients::{http, wire};
use oxkeeper_compat_tests::comparisons::script_runner::ScriptRunner;
use oxkeeper_compat_tests::environment::strace::Strace;
use oxkeeper_compat_tests::loads::load::Load;
use oxkeeper_compat_tests::servers::ensemble::POLL;
use oxkeeper_compat_tests::servers::subject::{
    Options, Server, Subject, TemporaryDirectory, four_letter, free_port,
};
use oxkeeper_compat_tests::support::paths::workspace;
use oxkeeper_testkit::SetOnDrop;

const PROVIDER: &str = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";

struct MetricsServer {
    server: Server,
    metrics: u16,
    admin: u16,
}

fn start(subject: Subject) -> MetricsServer {
    start_with(subject, Options::test_defaults())
}

fn start_with(subject: Subject, options: Options) -> MetricsServer {
    let (metrics, admin) = (free_port(), free_port());
    let options = options
        .line("metricsProvider.className", PROVIDER)
        .line("metricsProvider.httpHost", "127.0.0.1")
        .line("metricsProvider.httpPort", &metrics.to_string())
        .line("admin.enableServer", "true")
        .line("admin.serverPort", &admin.to_string());
    MetricsServer { server: Server::start(subject, &options), metrics, admin }
}

fn send_sample_requests(client: &mut ScriptRunner) {
    client.connect("a");
    client.call("a", &request::create("/words", "data"));
    client.call("a", &request::create("/odd \"<script>&\\é", "x"));
    client.call("a", &request::create("/odd \"<script>&\\é/child", "x"));
    let many: Vec<_> = (0..100).map(|_| request::set_data("/words", Some(b"x"), -1)).collect();
    client.pipeline("a", &many);
    for _ in 0..20 {
        client.call("a", &request::read(op::DATA, "/words", true));
    }
    assert!(!client.is_unresponsive());
}

/// A metric family: its type, labels, and the names and values of its samples.
#[derive(Debug, Default)]
struct Family {
    kind: String,
    labels: BTreeSet<String>,
    samples: BTreeMap<String, f64>,
}

/// Returns the page once it counts all requests of `send_sample_requests`, since both servers count
/// shortly after they reply.
fn wait_for_request_counts(port: u16) -> BTreeMap<String, Family> {
    POLL.for_ok("the counts of all requests", || {
        let metrics = families(&page(port));
        let is_counted = |name: &str, key: &str, count: f64| {
            metrics[name].samples.get(key).is_some_and(|counted| *counted >= count)
        };
        if is_counted("read_per_namespace", "read_per_namespace_count{key=\"words\"}", 20.0)
            && is_counted("write_per_namespace", "write_per_namespace_count{key=\"words\"}", 101.0)
            && is_counted("readlatency", "readlatency_count", 20.0)
        {
            return Ok(metrics);
        }
        Err(format!("{metrics:#?}"))
    })
}

fn page(port: u16) -> String {
    let response = http::get(port, "/metrics").expect("an answer");
    assert_eq!(
        (response.status, response.field("content-type")),
        (200, Some("text/plain; version=0.0.4; charset=utf-8"))
    );
    response.text()
}

/// Parses the text format, and accepts Java's comma after the last label.
fn families(text: &str) -> BTreeMap<String, Family> {
    let mut families: BTreeMap<String, Family> = BTreeMap::new();
    let mut current = String::new();
    for line in text.lines() {
        if let Some(rest) = line.strip_prefix("# TYPE ") {
            let (name, kind) = rest.split_once(' ').expect("a type");
            current = name.to_owned();
            families.entry(current.clone()).or_default().kind = kind.to_owned();
        } else if !line.starts_with('#') {
            let (key, value) = line.rsplit_once(' ').expect("a value");
            let family = families.get_mut(&current).expect("a type comes first");
            let key = key.replace(",}", "}");
            assert!(key.starts_with(&current), "{key} under {current}");
            if let Some((_, labels)) = key.split_once('{') {
                let mut rest = labels;
                while let Some((label, text)) = rest.split_once("=\"") {
                    family.labels.insert(label.trim_start_matches(',').to_owned());
                    let bytes = text.as_bytes();
                    let end = (0..bytes.len())
                        .find(|at| bytes[*at] == b'"' && !text[..*at].ends_with('\\'))
                        .expect("an end");
                    rest = &text[end + 1..];
                }
            }
            family.samples.insert(key, value.parse().expect("a number"));
        }
    }
    families
}

/// Prefixes of Java's families that describe the JVM.
const JVM_PREFIXES: &[&str] =
    &["jvm_threads", "jvm_memory", "jvm_gc", "jvm_classes", "jvm_buffer", "jvm_info"];

/// Returns the metrics page of a new server after the requests of `send_sample_requests`.
fn page_after_requests(subject: Subject) -> String {
    let instance = start(subject);
    send_sample_requests(&mut ScriptRunner::begin(instance.server.address()));
    wait_for_request_counts(instance.metrics);
    page(instance.metrics)
}

static JAVA_PAGE: LazyLock<String> = LazyLock::new(|| page_after_requests(Subject::Java39));

#[test]
fn metric_names_types_and_labels_match_java() {
    let reference = families(&JAVA_PAGE);
    let exported = families(&page_after_requests(Subject::Oxkeeper));
    for (name, java_family) in reference
        .iter()
        .filter(|(name, _)| !JVM_PREFIXES.iter().any(|prefix| name.starts_with(prefix)))
    {
        let family = exported.get(name).unwrap_or_else(|| panic!("{name} is missing"));
        assert_eq!(family.kind, java_family.kind, "{name}");
        // Compares the samples' labels.
        assert_eq!(family.labels, java_family.labels, "{name}");
        let keys = |family: &Family| family.samples.keys().cloned().collect::<BTreeSet<_>>();
        assert_eq!(keys(family), keys(java_family), "{name}");
    }
    for name in exported.keys() {
        assert!(
            reference.contains_key(name) || is_added_metric(name),
            "{name} is not a Java metric and lacks our prefix"
        );
    }
    // Values that do not depend on time are equal.
    for name in [
        "znode_count",
        "ephemerals_count",
        "approximate_data_size",
        "global_sessions",
        "write_per_namespace",
        "read_per_namespace",
    ] {
        assert_eq!(exported[name].samples, reference[name].samples, "{name}");
    }
    assert_eq!(
        exported["readlatency"].samples["readlatency_count"],
        reference["readlatency"].samples["readlatency_count"]
    );
}

/// Every metric of the captured roles is in our table with the same type, or belongs to the JVM.
#[test]
fn java_metrics_of_every_role_are_implemented() {
    let instance = start(Subject::Oxkeeper);
    let exported = families(&page(instance.metrics));
    let mut compared = 0;
    for role in ["standalone", "leader", "follower", "observer"] {
        let path = workspace().join(format!("compat-tests/vectors/metrics/3.9.5-{role}.txt"));
        for line in std::fs::read_to_string(path).expect("captured").lines() {
            let mut fields = line.split(' ');
            let (kind, name) = (fields.next().expect("a type"), fields.next().expect("a name"));
            let by_role = oxkeeper_role_gauges();
            match exported.get(name) {
                Some(family) => assert_eq!(family.kind, kind, "{name}"),
                None => assert!(
                    role != "standalone" && kind == "gauge" && by_role.contains(&name),
                    "{name} of a {role} is missing"
                ),
            }
            compared += 1;
        }
    }
    assert!(compared > 600, "{compared}");
}

/// Gauges of ensemble members, which the server's table contains.
fn oxkeeper_role_gauges() -> BTreeSet<&'static str> {
    use oxkeeper_monitor::metrics::{Gauge, GaugeKind};
    Gauge::ALL
        .iter()
        .filter(|gauge| gauge.detail() == GaugeKind::RoleInteger)
        .map(|gauge| gauge.name())
        .collect()
}

/// promtool reports no problem that it does not report for Java's page.
#[test]
fn promtool_finds_no_more_problems_than_in_java_metrics() {
    let violations = |subject, text: &str| {
        let mut promtool = Command::new("promtool")
            .args(["check", "metrics"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("promtool is there: run `cargo xtask prerequisites`");
        promtool.stdin.take().expect("piped").write_all(text.as_bytes()).expect("taken");
        let output = promtool.wait_with_output().expect("it ends");
        let report = String::from_utf8_lossy(&output.stderr).into_owned()
            + &String::from_utf8_lossy(&output.stdout);
        // Exit code 3 stands for problems of style, others for an invalid page.
        assert!(matches!(output.status.code(), Some(0 | 3)), "{subject}: {report}");
        report.lines().map(str::to_owned).collect::<BTreeSet<_>>()
    };
    let reference = violations(Subject::Java39, &JAVA_PAGE);
    let exported = violations(Subject::Oxkeeper, &page_after_requests(Subject::Oxkeeper));
    // The counters of ZooKeeper 3.10 have names in the style of its older ones.
    let is_of_3_10 = |line: &str| {
        (line.starts_with("op_count_") || line.starts_with("ttl_node_"))
            && line.ends_with(" suffix")
    };
    let new: Vec<&String> =
        exported.difference(&reference).filter(|line| !is_of_3_10(line)).collect();
    assert!(new.is_empty(), "{new:#?}");
}

/// Returns the keys of `mntr`, without those of the JVM and our own.
fn keys_of_mntr(server: &Server) -> BTreeSet<String> {
    let mntr = four_letter(server.address(), b"mntr").expect("an answer");
    let keys = mntr.lines().map(|line| line.split('\t').next().unwrap_or_default().to_owned());
    let keys: Vec<String> = keys.filter(|key| is_shared_metric(key)).collect();
    let distinct: BTreeSet<String> = keys.iter().cloned().collect();
    assert_eq!(distinct.len(), keys.len(), "a key is printed twice:\n{mntr}");
    distinct
}

fn is_shared_metric(key: &str) -> bool {
    let key = key.trim_start_matches("zk_");
    !is_added_metric(key) && !JVM_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
}

/// With this provider the AdminServer's `monitor` uses its names of metrics. `mntr` has the keys
/// that Java prints without it, which collectors parse, and those of the provider without braces.
#[test]
fn monitor_uses_prometheus_names_and_mntr_adds_the_classic_names() {
    let mut expected = BTreeSet::new();
    let monitors: Vec<BTreeSet<String>> = [Subject::Java39, Subject::Oxkeeper]
        .into_iter()
        .map(|subject| {
            let instance = start(subject);
            send_sample_requests(&mut ScriptRunner::begin(instance.server.address()));
            if subject == Subject::Oxkeeper {
                let reference = Server::start(Subject::Java39, &Options::test_defaults());
                send_sample_requests(&mut ScriptRunner::begin(reference.address()));
                expected.extend(keys_of_mntr(&reference));
                assert_eq!(keys_of_mntr(&instance.server), expected);
            } else {
                expected = keys_of_mntr(&instance.server);
                expected.retain(|key| !key.contains('{'));
            }
            let monitor: serde_json::Value = serde_json::from_slice(
                &http::get(instance.admin, "/commands/monitor").expect("an answer").body,
            )
            .expect("JSON");
            let kind = |value: &serde_json::Value| if value.is_f64() { "decimal" } else { "other" };
            let latency = &monitor["max_latency"];
            assert!(latency.is_f64(), "{subject}: {latency}");
            let quantile = &monitor["snapshottime{quantile=\"0.5\"}"];
            assert!(quantile.is_string() || quantile.is_f64(), "{subject}: {quantile}");
            let monitor = monitor
                .as_object()
                .expect("an object")
                .iter()
                .map(|(key, value)| format!("{key} {}", kind(value)));
            // A quantile without values is the text NaN, which depends on timing.
            let monitor = monitor.map(|key| {
                if key.contains("quantile") {
                    key.replace(" other", "").replace(" decimal", "")
                } else {
                    key
                }
            });
            monitor.filter(|key| is_shared_metric(key)).collect()
        })
        .collect();
    let (missing, more): (Vec<_>, Vec<_>) = (
        monitors[0].difference(&monitors[1]).collect(),
        monitors[1].difference(&monitors[0]).collect(),
    );
    assert!(missing.is_empty() && more.is_empty(), "missing {missing:#?}, more {more:#?}");
    assert!(monitors[0].len() > 250, "{}", monitors[0].len());
}

/// The AdminServer serves the same page without any provider.
#[test]
fn admin_server_serves_metrics_without_a_provider() {
    let admin = free_port();
    let options = Options::test_defaults()
        .line("admin.enableServer", "true")
        .line("admin.serverPort", &admin.to_string());
    let server = Server::start(Subject::Oxkeeper, &options);
    // The first question switches the buckets of all distributions on.
    page(admin);
    send_sample_requests(&mut ScriptRunner::begin(server.address()));
    let (exported, with_provider) = (wait_for_request_counts(admin), start(Subject::Oxkeeper));
    let names = |page: &BTreeMap<String, Family>| page.keys().cloned().collect::<Vec<_>>();
    assert_eq!(names(&exported), names(&families(&page(with_provider.metrics))));
    assert_eq!(exported["oxkeeper_serving"].samples["oxkeeper_serving"], 1.0);
}

/// The HTTP server: other paths and methods, names alone, an occupied port, and no provider.
fn metrics_http_server_behaves_as_in_java(_case: &str, subject: Subject) {
    let listener = std::net::TcpListener::bind(("0.0.0.0", 0)).expect("a port");
    let port = listener.local_addr().expect("bound").port().to_string();
    let instance = start(subject);
    for (method, target, status) in [
        ("GET", "/", 404),
        ("GET", "/metrics/", 404),
        ("GET", "/nothing", 404),
        ("POST", "/metrics", 200),
        ("HEAD", "/metrics", 200),
        ("TRACE", "/metrics", 403),
        ("PUT", "/metrics", 405),
    ] {
        let response = http::call(instance.metrics, method, target, &[], &[]).expect("an answer");
        assert_eq!(response.status, status, "{subject} {method} {target}");
    }
    let named =
        http::get(instance.metrics, "/metrics?name[]=znode_count&name%5B%5D=readlatency_count")
            .expect("an answer")
            .text();
    let lines: BTreeSet<&str> = named.lines().filter(|line| !line.starts_with('#')).collect();
    let expected: BTreeSet<&str> = ["znode_count 5.0", "readlatency_count 0.0"].into();
    assert_eq!(lines, expected, "{subject}");

    let directory = TemporaryDirectory::new();
    let options = Options::test_defaults()
        .line("metricsProvider.className", PROVIDER)
        .line("metricsProvider.httpPort", &port);
    let mut server = Server::spawn_in(subject, &options, &directory.path);
    assert_eq!(server.wait_for_exit().code(), Some(1), "{subject}: {}", server.log_tail());

    let options = Options::test_defaults()
        .line("metricsProvider.className", "org.apache.zookeeper.metrics.impl.NullMetricsProvider");
    let server = Server::start(subject, &options);
    let mntr = four_letter(server.address(), b"mntr").expect("an answer");
    let keys: Vec<&str> =
        mntr.lines().map(|line| line.split('\t').next().unwrap_or_default()).collect();
    assert_eq!(keys, ["zk_version", "zk_server_state"], "{subject}");
}

cases!(
    metrics_http_server_behaves_as_in_java,
    metrics_http_server_behaves_as_in_java,
    [java39(Subject::Java39), oxkeeper(Subject::Oxkeeper),]
);

#[test]
fn operations_and_ttl_nodes_are_counted() {
    let options = Options::test_defaults().property("zookeeper.extendedTypesEnabled", "true");
    let server = Server::start(Subject::Oxkeeper, &options);
    let mut client = ScriptRunner::begin(server.address());
    send_sample_requests(&mut client);
    for path in ["/stays", "/goes"] {
        client.call("a", &request::create_ttl(path, &wire::open(), 5, 3_600_000));
    }
    client.call("a", &request::delete("/goes", -1));
    client.call("a", &request::delete("/words", -1));
    let counters = || -> BTreeMap<String, u64> {
        let mntr = four_letter(server.address(), b"mntr").expect("an answer");
        let lines = mntr.lines().filter_map(|line| line.strip_prefix("zk_")?.split_once('\t'));
        lines.filter_map(|(key, value)| Some((key.to_owned(), value.parse().ok()?))).collect()
    };
    // A reactor records its requests after it has sent their replies.
    oxkeeper_testkit::wait_until("the deletions are counted", || {
        counters()["op_count_delete"] == 2
    });
    let counters = counters();
    for (key, count) in [
        // The conversation begins by opening and closing a session.
        ("op_count_create_session", 2),
        ("op_count_close_session", 1),
        ("op_count_create", 5),
        ("op_count_set_data", 100),
        ("op_count_get_data", 20),
        ("op_count_multi", 0),
        ("ttl_node_created_count", 2),
        ("ttl_node_deleted_count", 1),
    ] {
        assert_eq!(counters[key], count, "{key}");
    }
    let all = counters.iter().filter(|(key, _)| key.starts_with("op_count_"));
    assert_eq!(all.map(|(_, count)| count).sum::<u64>(), 2 * counters["op_count_total"]);
}

/// Our additional histograms count all requests.
#[test]
fn histograms_count_every_request() {
    let instance = start(Subject::Oxkeeper);
    send_sample_requests(&mut ScriptRunner::begin(instance.server.address()));
    let exported = wait_for_request_counts(instance.metrics);
    let requests = &exported["oxkeeper_request_duration_seconds"];
    assert_eq!(requests.kind, "histogram");
    let value = |key: &str| requests.samples[&format!("oxkeeper_request_duration_seconds{key}")];
    assert_eq!(value("_count{kind=\"read\"}"), 20.0);
    assert_eq!(value("_bucket{kind=\"read\",le=\"+Inf\"}"), 20.0);
    // Three creates, a hundred sets, sessions.
    assert!(value("_count{kind=\"update\"}") >= 103.0);
    let mut before = 0.0;
    for bound in ["1.0E-4", "0.001", "0.01", "0.1", "1.0", "10.0", "+Inf"] {
        let now = value(&format!("_bucket{{kind=\"update\",le=\"{bound}\"}}"));
        assert!(now >= before, "{bound}");
        before = now;
    }
    let stages = &exported["oxkeeper_stage_duration_seconds"];
    let syncs = stages.samples["oxkeeper_stage_duration_seconds_count{stage=\"log_sync\"}"];
    assert_eq!(syncs, exported["fsynctime"].samples["fsynctime_count"]);
    assert!(syncs > 0.0);
}

/// The log reports a write that waits for a slow disk, with its cause.
#[test]
fn slow_requests_are_logged() {
    let options =
        Options::test_defaults().line("oxkeeper.slowRequestMs", "150").line("forceSync", "yes");
    let server = Server::start(Subject::Oxkeeper, &options);
    let mut client = ScriptRunner::begin(server.address());
    client.connect("a");
    let strace = Strace::delay_syncs(server.process_id(), Duration::from_millis(400));
    let mut number = 0;
    server.wait_until("a slow request", || {
        // The first requests may precede strace.
        client.call("a", &request::create(&format!("/slow{number}"), ""));
        number += 1;
        server.log().contains("Slow request: ")
    });
    drop(strace);
    let log = server.log();
    let line =
        log.lines().find(|line| line.contains("Slow request: ")).unwrap_or_else(|| panic!("{log}"));
    assert!(
        line.contains("Slow request: CREA took ")
            && line.contains(" ms: an fsync of the transaction log took "),
        "{line}"
    );
}

/// Reports need the tree, the sessions and the connections of each reactor, all of which are in
/// use. They must not deadlock with reads and writes.
fn poll_under_load(_case: &str, subject: Subject) {
    let instance =
        start_with(subject, Options::test_defaults().line("admin.rateLimiterIntervalInMS", "0"));
    let address = instance.server.address();
    let mut load = Load::new(4, 16, 7);
    // Java's reports take longest.
    let rounds = if subject == Subject::Oxkeeper { 150 } else { 15 };
    load.run(address, |progress| {
        let is_over = AtomicBool::new(false);
        std::thread::scope(|scope| {
            let _is_over = SetOnDrop(&is_over);
            for reader in 0..2 {
                let is_over = &is_over;
                scope.spawn(move || {
                    let mut session = Client::connect(address);
                    let base = format!("/client{reader}");
                    let reads = [op::DATA, op::EXISTS, op::CHILDREN]
                        .map(|code| request::read(code, &base, false));
                    let many: Vec<_> = reads.iter().cycle().take(60).cloned().collect();
                    while !is_over.load(Ordering::Relaxed) {
                        session.call_all(&many);
                        // Leaves CPU time for the reports, which determine the duration.
                        std::thread::sleep(std::time::Duration::from_millis(2));
                    }
                });
            }
            let pollers = [
                scope.spawn(|| {
                    for name in ["mntr", "srvr", "stat", "cons", "dump", "wchs", "wchp", "dirs"]
                        .repeat(rounds)
                    {
                        let text = four_letter(address, name.as_bytes())
                            .unwrap_or_else(|error| panic!("{name}: {error}"));
                        assert!(!text.is_empty(), "{name}");
                    }
                }),
                scope.spawn(|| {
                    for command in
                        ["monitor", "stats", "connections", "sessions", "watch_summary", "hash"]
                            .repeat(rounds)
                    {
                        let response = http::get(instance.admin, &format!("/commands/{command}"));
                        assert_eq!(
                            response.unwrap_or_else(|error| panic!("{command}: {error}")).status,
                            200,
                            "{command}"
                        );
                    }
                }),
                scope.spawn(|| {
                    for _ in 0..rounds {
                        page(instance.metrics);
                    }
                }),
            ];
            let results: Vec<_> = pollers.into_iter().map(|poller| poller.join()).collect();
            is_over.store(true, Ordering::Relaxed);
            assert!(results.iter().all(Result::is_ok), "a report of {subject} is missing");
        });
        assert!(progress.load(Ordering::Relaxed) > 0, "no write was answered during the reports");
    });
    load.verify(address);
}

cases!(
    monitoring_under_load_does_not_block_requests,
    poll_under_load,
    [java39(Subject::Java39), oxkeeper(Subject::Oxkeeper),]
);

/// The metrics of mntr that count insecure connections and ensemble authentication.
const SECURITY_COUNTERS: [&str; 6] = [
    "non_mtls_local_conn_count",
    "non_mtls_remote_conn_count",
    "insecure_admin_count",
    "ensemble_auth_success",
    "ensemble_auth_fail",
    "ensemble_auth_skip",
];

fn security_counters(server: &Server) -> [i64; 6] {
    let mntr = four_letter(server.address(), b"mntr").expect("an answer");
    SECURITY_COUNTERS.map(|key| {
        let value = mntr
            .lines()
            .find_map(|line| line.strip_prefix("zk_")?.strip_prefix(key)?.strip_prefix('\t'));
        value.unwrap_or_else(|| panic!("{key}: {mntr}")).parse().expect("an integer")
    })
}

#[test]
fn insecure_connections_and_ensemble_auth_are_counted() {
    let store = |name: &str| {
        workspace().join("crates/security/keystore/tests/stores").join(name).display().to_string()
    };
    let counted = [Subject::Java39, Subject::Oxkeeper].map(|subject| {
        let admin = free_port();
        let options = Options::test_defaults()
            .line("serverCnxnFactory", "org.apache.zookeeper.server.NettyServerCnxnFactory")
            .line("secureClientPort", &free_port().to_string())
            .line("ssl.keyStore.location", &store("server.pem"))
            .line("ssl.trustStore.location", &store("ca.pem"))
            .line(
                "authProvider.ensemble",
                "org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider",
            )
            .line("ensembleAuthName", "ours")
            .line("admin.enableServer", "true")
            .line("admin.serverAddress", "127.0.0.1")
            .line("admin.serverPort", &admin.to_string())
            .line("admin.portUnification", "true")
            .line("ssl.quorum.keyStore.location", &store("server.pem"))
            .line("ssl.quorum.trustStore.location", &store("ca.pem"));
        let server = Server::start(subject, &options);
        let before = security_counters(&server);
        for _ in 0..2 {
            assert_eq!(http::get(admin, "/commands/ruok").expect("an answer").status, 200);
        }
        let mut client = ScriptRunner::begin(server.address());
        for (name, ensemble) in [("a", &b"ours"[..]), ("b", b""), ("c", b"ours"), ("d", b"theirs")]
        {
            client.connect(name);
            client.call(name, &request::auth("ensemble", ensemble));
        }
        let after = security_counters(&server);
        std::array::from_fn::<i64, 6, _>(|at| after[at] - before[at])
    });
    assert_eq!(counted[0], counted[1], "{SECURITY_COUNTERS:?}");
    assert!(counted[0][0] >= 5 && counted[0][1..] == [0, 2, 2, 1, 1], "{counted:?}");
}
