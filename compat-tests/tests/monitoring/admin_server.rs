//! Compares the AdminServers of Java 3.9.6 and ours after the same requests: every command under
//! every name, methods, invalid requests, authentication, snapshots. Also tests our own features:
//! deadlines, limits, probes, security.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::time::{Duration, Instant};

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::clients::four_letter::is_added_metric;
use oxkeeper_compat_tests::clients::http::{self, Response};
use oxkeeper_compat_tests::clients::wire::{op, request};
use oxkeeper_compat_tests::comparisons::script_runner::ScriptRunner;
use oxkeeper_compat_tests::servers::ensemble::POLL;
use oxkeeper_compat_tests::servers::subject::{Options, Server, Subject, free_port};
use oxkeeper_testkit::TemporaryDirectory;
use serde_json::Value;

/// The names of every command in ZooKeeper 3.9.6.
const COMMANDS: &[&[&str]] = &[
    &["configuration", "conf", "config"],
    &["connection_stat_reset", "crst"],
    &["connections", "cons"],
    &["dirs"],
    &["dump"],
    &["environment", "env", "envi"],
    &["get_trace_mask", "gtmk"],
    &["hash"],
    &["initial_configuration", "icfg"],
    &["is_read_only", "isro"],
    &["last_snapshot", "lsnp"],
    &["leader", "lead"],
    &["monitor", "mntr"],
    &["observer_connection_stat_reset", "orst"],
    &["observers", "obsr"],
    &["restore", "rest"],
    &["ruok"],
    &["server_stats", "srvr"],
    &["set_trace_mask", "stmk"],
    &["snapshot", "snap"],
    &["stat_reset", "srst"],
    &["stats", "stat"],
    &["system_properties", "sysp"],
    &["voting_view"],
    &["watch_summary", "wchs"],
    &["watches", "wchc"],
    &["watches_by_path", "wchp"],
    &["zabstate"],
];

fn start(subject: Subject, options: Options) -> (Server, u16) {
    let port = free_port();
    let options = options
        .line("admin.enableServer", "true")
        .line("admin.serverPort", &port.to_string())
        .line("admin.serverAddress", "127.0.0.1");
    (Server::start(subject, &options), port)
}

fn send_sample_requests(client: &mut ScriptRunner) {
    client.connect("a");
    client.connect("b");
    client.call("a", &request::create("/words", "data"));
    client.call("a", &request::create_flags("/words/e", 1));
    client.call("b", &request::create_flags("/words/f", 1));
    client.call("a", &request::create("/odd \"<script>&\\é", "x"));
    let many: Vec<_> = (0..300).map(|_| request::set_data("/words", Some(b"x"), -1)).collect();
    client.pipeline("a", &many);
    for name in ["a", "b"] {
        client.call(name, &request::read(op::DATA, "/words", true));
        client.call(name, &request::read(op::EXISTS, "/odd \"<script>&\\é", true));
        client.drain(name);
    }
}

/// Masks values that differ between servers or runs.
fn masked(key: &str, value: &Value) -> Value {
    /// Texts that differ between servers.
    const VARYING_STRINGS: &[&str] = &[
        "version",
        "data_dir",
        "data_log_dir",
        "remote_socket_address",
        "timestamp",
        "initial_configuration",
        "digest",
        "last_zxid",
    ];
    /// Numbers that depend on timing or the layout of files.
    const VARYING_NUMBERS: &[&str] = &[
        "client_port",
        "session_id",
        "established",
        "last_response_time",
        "last_latency",
        "min_latency",
        "avg_latency",
        "max_latency",
        "uptime",
        "data_dir_size",
        "log_dir_size",
        "datadir_size",
        "logdir_size",
    ];
    match value {
        Value::Object(members) => {
            let mut members = members.clone();
            if key == "server_stats" {
                // The start has used `srvr` an unknown number of times.
                members.retain(|name, _| !name.starts_with("packets_"));
            }
            // The keys are session ids and expiry times; Java also lists empty buckets.
            let is_expiry = key == "expiry_time_to_session_ids";
            let mut out = serde_json::Map::new();
            for (name, member) in members.iter().filter(|(_, member)| {
                !is_expiry || member.as_array().is_some_and(|list| !list.is_empty())
            }) {
                let masked_value =
                    if name.parse::<i64>().is_ok() { "#".to_owned() } else { name.clone() };
                let member = masked(name, member);
                match (out.get_mut(&masked_value), &member) {
                    (Some(Value::Array(list)), Value::Array(more)) => {
                        list.extend(more.iter().cloned());
                        list.sort_by_key(Value::to_string);
                    }
                    _ => {
                        out.insert(masked_value, member);
                    }
                }
            }
            Value::Object(out)
        }
        Value::Array(list) => {
            let mut list: Vec<Value> = list.iter().map(|member| masked(key, member)).collect();
            list.sort_by_key(Value::to_string);
            Value::Array(list)
        }
        _ if VARYING_STRINGS.contains(&key) || VARYING_NUMBERS.contains(&key) => {
            Value::String(format!("({key}, {})", kind(value)))
        }
        // Session ids in lists.
        Value::Number(number) if number.as_i64().is_some_and(|number| number > 1 << 40) => {
            Value::String("(id)".to_owned())
        }
        other => other.clone(),
    }
}

fn kind(value: &Value) -> &'static str {
    match value {
        Value::Number(number) if number.is_f64() => "decimal",
        Value::Number(_) => "integer",
        Value::String(_) => "text",
        _ => "other",
    }
}

/// Returns only the keys of a response, for metrics, environment variables and properties.
fn keys(value: &Value) -> Value {
    let members = value.as_object().expect("an object");
    members.iter().map(|(key, member)| Value::String(format!("{key} {}", kind(member)))).collect()
}

fn json(response: &Response) -> Value {
    serde_json::from_slice(&response.body)
        .unwrap_or_else(|error| panic!("{error}: {}", response.text()))
}

type Responses = BTreeMap<String, Value>;

fn record(responses: &mut Responses, name: String, response: &Response, body: Value) {
    let kind = response.field("content-type").unwrap_or("none");
    responses
        .insert(name, serde_json::json!({ "status": response.status, "type": kind, "body": body }));
}

const SUPERUSER_AUTH: (&str, &str) = ("Authorization", "digest super:secret");

/// Method, target and header fields of further requests.
type Request = (&'static str, &'static str, &'static [(&'static str, &'static str)]);

const REQUESTS: &[Request] = &[
    ("GET", "/commands/nope", &[]),
    ("GET", "/commands/RUOK", &[]),
    ("GET", "/commands/ruok/", &[]),
    ("GET", "/commands//ruok", &[]),
    ("GET", "/commands/ruok%2f", &[]),
    ("GET", "/commands/%72uok", &[]),
    ("GET", "/commands/a%22b%3Cscript%3E%0a%C3%A9", &[]),
    ("GET", "/commands/stmk?traceMask=abc", &[]),
    ("GET", "/commands/stmk?traceMask=a%20b+c", &[]),
    ("GET", "/commands/stmk?traceMask=", &[]),
    ("GET", "/commands/stmk?traceMask=77&traceMask=4", &[]),
    ("GET", "/commands/gtmk", &[]),
    ("GET", "/commands/stmk?traceMask=-9223372036854775808", &[]),
    ("GET", "/commands/stmk?traceMask=9223372036854775808", &[]),
    ("GET", "/commands/stmk?traceMask=306", &[]),
    ("POST", "/commands/nope", &[]),
    ("POST", "/commands", &[]),
    ("HEAD", "/commands/ruok", &[]),
    ("PUT", "/commands/ruok", &[]),
    ("DELETE", "/commands/ruok", &[]),
    ("TRACE", "/commands/ruok", &[]),
    ("GET", "/nothing", &[]),
    ("GET", "/commandsx", &[]),
    ("GET", "/commands/snapshot", &[("Authorization", "nope x")]),
    ("GET", "/commands/snapshot", &[("Authorization", "digest a b")]),
    ("GET", "/commands/snapshot", &[("Authorization", "digest")]),
    ("GET", "/commands/snapshot", &[("Authorization", "world")]),
    ("GET", "/commands/snapshot", &[("Authorization", "")]),
    ("POST", "/commands/snapshot", &[]),
    ("POST", "/commands/restore", &[]),
    ("POST", "/commands/restore", &[("Authorization", "digest")]),
    ("GET", "/commands/snap?streaming=false", &[SUPERUSER_AUTH]),
    ("GET", "/commands/snapshot?streaming=false", &[("Authorization", "ip")]),
];

/// Drops the keys that only our servers have.
fn without_added_metrics(mut body: Value) -> Value {
    if let Some(members) = body.as_object_mut() {
        members.retain(|key, _| !is_added_metric(key));
    }
    body
}

fn observe(subject: Subject) -> Responses {
    let options = Options::test_defaults().line("admin.rateLimiterIntervalInMS", "3600000");
    let (server, port) = start(subject, options);
    let mut client = ScriptRunner::begin(server.address());
    send_sample_requests(&mut client);
    assert!(!client.is_unresponsive());
    let mut responses = Responses::new();
    let get = |target: &str| {
        http::get(port, target).unwrap_or_else(|error| panic!("{subject} {target}: {error}"))
    };
    for target in ["/commands", "/commands/"] {
        let response = get(target);
        // Java sends no content type here.
        let added = "<a href=\"/commands/shed_connections\">shed_connections</a>\n<br/>\n";
        assert_eq!(response.text().contains(added), subject == Subject::Oxkeeper);
        responses.insert(target.to_owned(), Value::String(response.text().replace(added, "")));
    }
    for names in COMMANDS {
        for name in *names {
            let response = get(&format!("/commands/{name}"));
            let body = json(&response);
            let masked_value = match names[0] {
                "monitor" | "environment" => keys(&without_added_metrics(body)),
                "system_properties" => Value::Bool(body.as_object().is_some_and(|members| {
                    [
                        "zookeeper.4lw.commands.whitelist",
                        "zookeeper.admin.serverPort",
                        "user.dir",
                        "os.name",
                    ]
                    .iter()
                    .all(|key| members.contains_key(*key))
                })),
                // `srst` and `crst` run in between.
                "server_stats" | "stats" if *name != names[0] => keys(&body["server_stats"]),
                _ => masked("", &body),
            };
            record(&mut responses, (*name).to_owned(), &response, masked_value);
            if matches!(
                names[0],
                "leader"
                    | "ruok"
                    | "get_trace_mask"
                    | "watch_summary"
                    | "zabstate"
                    | "observers"
                    | "voting_view"
                    | "set_trace_mask"
            ) {
                responses.insert(format!("{name}, to the byte"), Value::String(response.text()));
            }
        }
    }
    for (method, target, fields) in REQUESTS {
        let response = http::call(port, method, target, fields, &[])
            .unwrap_or_else(|error| panic!("{subject} {method} {target}: {error}"));
        let name = format!("{method} {target} {fields:?}");
        if response.field("content-type") == Some("application/json") {
            let mut masked_value = vec![Value::String(response.text())];
            masked_value.extend(
                ["last_zxid", "snapshot_size"]
                    .iter()
                    .map(|field| Value::Bool(response.field(field).is_some())),
            );
            record(&mut responses, name, &response, Value::Array(masked_value));
        } else {
            // Jetty's error pages are not compared.
            responses.insert(name, serde_json::json!({ "status": response.status }));
        }
    }
    client.finish();
    responses
}

/// Known and intended differences.
const KNOWN_DIFFERENCES: &[&str] = &[];

fn compare(other: Subject) {
    let (reference, responses) = (observe(Subject::Java39), observe(other));
    assert_eq!(reference.keys().collect::<Vec<_>>(), responses.keys().collect::<Vec<_>>());
    let mut report = String::new();
    for (name, java_result) in &reference {
        let oxkeeper_result = &responses[name];
        assert!(
            !KNOWN_DIFFERENCES.contains(&name.as_str()) || java_result != oxkeeper_result,
            "{name} no longer differs: remove it from the list"
        );
        if java_result != oxkeeper_result && !KNOWN_DIFFERENCES.contains(&name.as_str()) {
            report +=
                &format!("== {name}\n  reference {java_result}\n  subject   {oxkeeper_result}\n");
        }
    }
    println!("{} answers compared between {} and {other}", reference.len(), Subject::Java39);
    assert!(report.is_empty(), "\n{report}");
}

#[test]
fn admin_responses_match_java_39() {
    compare(Subject::Oxkeeper);
}

#[test]
#[ignore = "soak: runs no Oxkeeper"]
fn masked_admin_responses_of_java_39_are_reproducible() {
    compare(Subject::Java39);
}

/// Each server can start on the other's streamed snapshot.
fn server_starts_from_a_streamed_snapshot(_case: &str, from: Subject, to: Subject) {
    let (server, port) = start(from, Options::test_defaults());
    let mut client = ScriptRunner::begin(server.address());
    client.connect("a");
    for number in 0..200 {
        client.call("a", &request::create(&format!("/n{number}"), &"x".repeat(number * 10)));
    }
    let response =
        http::call(port, "GET", "/commands/snapshot", &[("Authorization", "digest any:body")], &[])
            .expect("an answer");
    assert_eq!(response.status, 200, "{}", response.text());
    assert_eq!(response.field("content-type"), Some("application/octet-stream"));
    assert_eq!(response.field("snapshot_size"), Some(response.body.len().to_string().as_str()));
    let zxid = response
        .field("last_zxid")
        .expect("a zxid")
        .strip_prefix("0x")
        .expect("hexadecimal")
        .to_owned();
    let restarted = Server::start_prepared(to, &Options::test_defaults(), |directory| {
        let version_2 = directory.join("data/version-2");
        std::fs::create_dir_all(&version_2).expect("directory");
        std::fs::write(version_2.join(format!("snapshot.{zxid}")), &response.body)
            .expect("snapshot");
    });
    let mut client = ScriptRunner::begin(restarted.address());
    client.connect("a");
    let reply = client.call("a", &request::read(op::DATA, "/n199", false)).expect("a reply");
    assert_eq!(reply.header.error, 0, "{from} to {to}");
    assert!(
        reply.frame.windows(1990).any(|bytes| bytes.iter().all(|byte| *byte == b'x')),
        "{from} to {to}"
    );
}

cases!(
    server_starts_from_a_streamed_snapshot,
    server_starts_from_a_streamed_snapshot,
    [
        oxkeeper_to_java39(Subject::Oxkeeper, Subject::Java39),
        java39_to_oxkeeper(Subject::Java39, Subject::Oxkeeper),
    ]
);

/// The ACL of `/` controls access to snapshots.
fn root_acl_controls_access_to_snapshots(_case: &str, subject: Subject) {
    let (server, port) =
        start(subject, Options::test_defaults().line("admin.rateLimiterIntervalInMS", "0"));
    let mut client = ScriptRunner::begin(server.address());
    client.connect("a");
    client.add_superuser_auth("a");
    // user:password
    let id = "user:tpUq/4Pn5A64fVZyQ0gOJ8ZWqkY=";
    client.call(
        "a",
        &request::set_acl(
            "/",
            &[
                oxkeeper_compat_tests::clients::wire::acl(31, "digest", id),
                oxkeeper_compat_tests::clients::wire::acl(1, "world", "anyone"),
            ],
            -1,
        ),
    );
    for (auth, status) in [
        ("digest user:password", 200),
        ("digest user:wrong", 403),
        ("ip", 403),
        ("digest super:secret", 200),
        ("x", 401),
    ] {
        let response = http::call(
            port,
            "GET",
            "/commands/snapshot?streaming=false",
            &[("Authorization", auth)],
            &[],
        )
        .expect("an answer");
        assert_eq!(response.status, status, "{subject} {auth}: {}", response.text());
        // Java's rate limiter needs an interval of at least a millisecond.
        std::thread::sleep(Duration::from_millis(20));
    }
}

cases!(
    root_acl_controls_access_to_snapshots,
    root_acl_controls_access_to_snapshots,
    [java39(Subject::Java39), oxkeeper(Subject::Oxkeeper),]
);

/// A port in use fails the start with the same exit code and message.
fn occupied_admin_port_fails_startup(_case: &str, subject: Subject) {
    let listener = std::net::TcpListener::bind((Ipv4Addr::UNSPECIFIED, 0)).expect("a port");
    let port = listener.local_addr().expect("bound").port().to_string();
    let directory = TemporaryDirectory::new();
    let options =
        Options::test_defaults().line("admin.enableServer", "true").line("admin.serverPort", &port);
    let mut server = Server::spawn_in(subject, &options, &directory.path);
    assert_eq!(server.wait_for_exit().code(), Some(4), "{subject}: {}", server.log_tail());
    assert!(
        server.log_tail().contains("Unable to start AdminServer, exiting abnormally"),
        "{subject}: {}",
        server.log_tail()
    );
}

cases!(
    occupied_admin_port_fails_startup,
    occupied_admin_port_fails_startup,
    [java39(Subject::Java39), oxkeeper(Subject::Oxkeeper),]
);

/// Slow clients cannot block others, and requests that are too long or invalid are refused.
#[test]
fn slow_clients_block_nobody_and_invalid_requests_are_rejected() {
    let (_server, port) =
        start(Subject::Oxkeeper, Options::test_defaults().line("admin.idleTimeout", "1500"));
    // More incomplete requests than allowed connections: newer ones replace older ones.
    let mut slow: Vec<TcpStream> = (0..200)
        .filter_map(|_| {
            let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).ok()?;
            stream.write_all(b"GET /commands/ruok HT").ok()?;
            Some(stream)
        })
        .collect();
    let start_time = Instant::now();
    let response = http::get(port, "/commands/ruok").expect("a response despite slow clients");
    assert_eq!(response.status, 200);
    assert!(start_time.elapsed() < Duration::from_secs(30));
    // The server closes them at their deadline at the latest.
    let mut last = slow.pop().expect("one");
    last.set_read_timeout(Some(Duration::from_secs(30))).expect("set");
    let mut rest = Vec::new();
    let _ = last.read_to_end(&mut rest);
    assert!(
        rest.is_empty() || rest.starts_with(b"HTTP/1.1 408"),
        "{}",
        String::from_utf8_lossy(&rest)
    );
    let long = "x".repeat(20_000);
    for (request, status) in [
        (format!("GET /{long} HTTP/1.1\r\nHost: h\r\n\r\n"), 431),
        (format!("GET / HTTP/1.1\r\nHost: h\r\nX: {long}\r\n\r\n"), 431),
        (format!("GET / HTTP/1.1\r\nHost: h\r\n{}\r\n", "X: y\r\n".repeat(100)), 431),
        ("GET / HTTP/1.1\r\n\r\n".to_owned(), 400),
        ("GET / HTTP/1.1\r\nHost: h\r\nHost: i\r\n\r\n".to_owned(), 400),
        ("GET /%zz HTTP/1.1\r\nHost: h\r\n\r\n".to_owned(), 400),
        ("GET /%ff HTTP/1.1\r\nHost: h\r\n\r\n".to_owned(), 400),
        ("GET / HTTP/3.0\r\nHost: h\r\n\r\n".to_owned(), 505),
        ("\u{1}\u{2}\u{3}\r\n\r\n".to_owned(), 400),
        (
            "POST /commands/restore HTTP/1.1\r\nHost: h\r\nContent-Length: 1\r\nContent-Length: \
             2\r\n\r\nx"
                .to_owned(),
            400,
        ),
        (
            "POST /commands/restore HTTP/1.1\r\nHost: h\r\nContent-Length: \
             1\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n"
                .to_owned(),
            400,
        ),
        (
            "POST /commands/restore HTTP/1.1\r\nHost: h\r\nContent-Length: -1\r\n\r\n".to_owned(),
            400,
        ),
        (
            "POST /commands/restore HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: gzip\r\n\r\n"
                .to_owned(),
            501,
        ),
    ] {
        let response =
            http::exchange(port, request.as_bytes()).and_then(|bytes| http::parse(&bytes));
        let masked_value = &request[..request.len().min(60)];
        assert_eq!(
            response.unwrap_or_else(|error| panic!("{masked_value:?}: {error}")).status,
            status,
            "{masked_value:?}"
        );
    }
    // Two requests on one connection, the second in HTTP/1.0.
    let both = b"GET /commands/ruok HTTP/1.1\r\nHost: h\r\n\r\nGET /livez HTTP/1.0\r\n\r\n";
    let text = String::from_utf8_lossy(&http::exchange(port, both).expect("answers")).into_owned();
    assert!(text.contains("\"command\" : \"ruok\"") && text.ends_with("ok\n"), "{text}");
    // An unexpected chunked body is skipped.
    let chunks =
        b"POST /commands/ruok HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\nGET /livez HTTP/1.0\r\n\r\n";
    let text =
        String::from_utf8_lossy(&http::exchange(port, chunks).expect("answers")).into_owned();
    assert!(text.starts_with("HTTP/1.1 405") && text.ends_with("ok\n"), "{text}");
}

/// Security headers, requests of other sites, and secrets that are never shown.
#[test]
fn responses_have_security_headers_and_hide_secrets() {
    let options = Options::test_defaults()
        .line("metricsProvider.ssl.keyStore.password", "hunter2")
        .line("oxkeeper.console.enabled", "true")
        .line("IPAuthenticationProvider.usexforwardedfor", "true");
    let (server, port) = start(Subject::Oxkeeper, options);
    for target in ["/", "/commands", "/commands/ruok", "/livez", "/nothing", "/api/node?path=/"] {
        let response = http::get(port, target).expect("an answer");
        let policy = response.field("content-security-policy").unwrap_or_default();
        assert!(
            policy.starts_with("default-src 'none'")
                && policy.contains("frame-ancestors 'none'")
                && !policy.contains("unsafe"),
            "{target}: {policy}"
        );
        for (field, value) in [
            ("x-content-type-options", "nosniff"),
            ("x-frame-options", "DENY"),
            ("cache-control", "no-store"),
        ] {
            assert_eq!(response.field(field), Some(value), "{target}");
        }
        assert!(response.field("content-type").is_some(), "{target}");
    }
    for names in COMMANDS {
        let text = http::get(port, &format!("/commands/{}", names[0])).expect("an answer").text();
        assert!(
            !text.contains("hunter2") && !text.contains("lK75jTNcA"),
            "{names:?} shows a secret: {text}"
        );
    }
    let mut client = ScriptRunner::begin(server.address());
    client.connect("a");
    client.call(
        "a",
        &request::create_acl(
            "/mine",
            &[oxkeeper_compat_tests::clients::wire::acl(31, "ip", "10.1.2.3")],
        ),
    );
    let forged: &[(&str, &str)] =
        &[("X-Forwarded-For", "10.1.2.3"), ("Forwarded", "for=10.1.2.3"), ("Authorization", "ip")];
    let node =
        json(&http::call(port, "GET", "/api/node?path=/mine", forged, &[]).expect("an answer"));
    assert_eq!(node["may_read"], Value::Bool(false), "{node}");
    assert_eq!(node["data"], Value::Null);
    let other_site = &[("Sec-Fetch-Site", "cross-site")];
    for target in ["/commands/srst", "/commands/stmk?traceMask=1", "/api/overview"] {
        assert_eq!(
            http::call(port, "GET", target, other_site, &[]).expect("an answer").status,
            403,
            "{target}"
        );
    }
}

/// Probes, before and while the server serves.
#[test]
fn health_probes_report_ok_on_a_healthy_server() {
    let directory = TemporaryDirectory::new();
    let _disk = crate::mount_empty_disk(&directory.path);
    let options = Options::test_defaults().line("dataDir", &directory.path.display().to_string());
    let (_server, port) = start(Subject::Oxkeeper, options);
    for (target, text) in
        [("/livez", "ok\n"), ("/readyz", "ok, standalone\n"), ("/quorumz", "ok, standalone\n")]
    {
        let response = http::get(port, target).expect("an answer");
        assert_eq!((response.status, response.text().as_str()), (200, text), "{target}");
    }
}

/// Changes through the console are off by default, and limited by the ACL for the user or address.
#[test]
fn console_edits_are_off_by_default_and_obey_acls() {
    let auth = ("Authorization", "digest user:password");
    let (_closed, port) = start(Subject::Oxkeeper, Options::test_defaults());
    let response = http::call(port, "POST", "/api/node?do=create&path=/x", &[auth], b"data")
        .expect("an answer");
    assert_eq!(response.status, 403, "{}", response.text());

    let (server, port) =
        start(Subject::Oxkeeper, Options::test_defaults().line("oxkeeper.console.edit", "true"));
    let mut client = ScriptRunner::begin(server.address());
    client.connect("a");
    let user = oxkeeper_compat_tests::clients::wire::acl(
        31,
        "digest",
        "user:tpUq/4Pn5A64fVZyQ0gOJ8ZWqkY=",
    );
    let other = oxkeeper_compat_tests::clients::wire::acl(
        31,
        "digest",
        "other:tpUq/4Pn5A64fVZyQ0gOJ8ZWqkY=",
    );
    client.call("a", &request::create_acl("/users", &[user]));
    client.call("a", &request::create_acl("/others", &[other]));
    let post = |target: &str, fields: &[(&str, &str)], body: &[u8]| {
        let response = http::call(port, "POST", &format!("/api/node?{target}"), fields, body)
            .expect("an answer");
        (response.status, response.text())
    };
    for (target, with_auth, status) in [
        ("do=create&path=/x", false, 401),
        ("do=create&path=/x", true, 200),
        ("do=create&path=/x", true, 409),
        ("do=set&path=/x&version=0", true, 200),
        ("do=set&path=/x&version=0", true, 409),
        ("do=set&path=/users", true, 200),
        ("do=set&path=/others", true, 403),
        ("do=create&path=/others/y", true, 403),
        ("do=create&path=/users/y", true, 200),
        ("do=delete&path=/users", true, 409),
        ("do=delete&path=/users/y", true, 200),
        ("do=delete&path=/nothing", true, 404),
        ("do=delete&path=/", true, 400),
        ("do=create&path=/a//b", true, 400),
        ("do=nothing&path=/x", true, 400),
        ("do=set&path=/x&version=z", true, 400),
    ] {
        let fields: &[(&str, &str)] = if with_auth { &[auth] } else { &[] };
        let (got, text) = post(target, fields, b"data");
        assert_eq!(got, status, "{target}: {text}");
    }
    assert_eq!(post("do=set&path=/x", &[auth], &vec![b'x'; 70_000]).0, 413);
    let node =
        json(&http::call(port, "GET", "/api/node?path=/users", &[auth], &[]).expect("an answer"));
    assert_eq!(node["data"], Value::String("data".to_owned()));
    let node = json(&http::get(port, "/api/node?path=/users").expect("an answer"));
    assert_eq!((&node["data"], &node["children"]), (&Value::Null, &Value::Array(Vec::new())));
}

/// The list of commands contains nothing that this file does not test.
#[test]
fn every_listed_admin_command_is_tested() {
    let (_server, port) = start(Subject::Oxkeeper, Options::test_defaults());
    let text = http::get(port, "/commands").expect("an answer").text();
    let listed: BTreeSet<&str> =
        text.split("\">").skip(1).filter_map(|rest| rest.split('<').next()).collect();
    let known: BTreeSet<&str> =
        COMMANDS.iter().map(|names| names[0]).chain(["shed_connections"]).collect();
    assert_eq!(listed, known);
}

/// Three members of ours report the same ensemble, and an isolated one reports its state.
#[test]
fn admin_commands_report_roles_membership_and_quorum_loss() {
    let directory = TemporaryDirectory::new();
    let ports: Vec<[u16; 4]> = (0..3).map(|_| std::array::from_fn(|_| free_port())).collect();
    let mut servers: Vec<Server> = (0..3)
        .map(|index| {
            let [client, _, _, admin] = ports[index];
            let mut options = Options::test_defaults()
                .line("initLimit", "20")
                .line("syncLimit", "10")
                .line("clientPort", &client.to_string());
            options = options
                .line("admin.enableServer", "true")
                .line("admin.serverPort", &admin.to_string());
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
    let get = |index: usize, target: &str| http::get(ports[index][3], target).expect("an answer");
    let until = |what: &str, condition: &dyn Fn() -> bool| POLL.until(what, condition);
    until("all serve", &|| (0..3).all(|index| get(index, "/quorumz").status == 200));
    let leaders: Vec<Value> = (0..3).map(|index| json(&get(index, "/commands/leader"))).collect();
    assert_eq!(
        leaders.iter().filter(|leader| leader["is_leader"] == Value::Bool(true)).count(),
        1,
        "{leaders:?}"
    );
    assert!(
        leaders.iter().all(|leader| leader["leader_id"] == leaders[0]["leader_id"]),
        "{leaders:?}"
    );
    for (index, leader) in leaders.iter().enumerate() {
        let state = json(&get(index, "/commands/zabstate"));
        assert_eq!(
            (&state["zabstate"], &state["voting"]),
            (&Value::String("broadcast".to_owned()), &Value::Bool(true)),
            "{state}"
        );
        assert_eq!(state["myid"], Value::from(index + 1));
        // A leader shows its epoch before its first write.
        assert!(leader["is_leader"] == Value::Bool(false) || state["zab_epoch"] != 0, "{state}");
        let view = json(&get(index, "/commands/voting_view"));
        assert_eq!(view["current_config"].as_object().expect("members").len(), 3, "{view}");
        let peer_state = json(&get(index, "/commands/monitor"))["peer_state"].to_string();
        assert!(peer_state.ends_with(" - broadcast\""), "{peer_state}");
        assert_eq!(json(&get(index, "/commands/icfg"))["initial_configuration"], Value::Null);
        let members = json(&get(index, "/api/overview"))["members"].clone();
        assert_eq!(
            members
                .as_array()
                .expect("members")
                .iter()
                .filter(|member| member["role"] == "leader")
                .count(),
            1,
            "{members}"
        );
    }
    // A single member cannot be restored, since its data would differ from the others'.
    let refused = http::call(
        ports[0][3],
        "POST",
        "/commands/restore",
        &[("Authorization", "digest super:secret")],
        b"x",
    )
    .expect("an answer");
    let error = json(&refused)["error"].to_string();
    assert!(
        refused.status == 500
            && error.contains("Stop all members")
            && error.contains("restore --from BACKUP --config"),
        "{refused:?}"
    );
    servers.drain(1..).for_each(drop);
    until("the member reports its isolation", &|| {
        get(0, "/quorumz").status == 503 && get(0, "/readyz").status == 503
    });
    assert_eq!(get(0, "/livez").status, 200);
    let refusal = json(&get(0, "/commands/ruok"));
    assert_eq!(refusal["error"], "This ZooKeeper instance is not currently serving requests");
    // As in Java: it has no metrics, and reports this before it checks the credentials.
    assert_eq!(get(0, "/commands/monitor").status, 500);
    let snapshot = get(0, "/commands/snapshot");
    assert_eq!((snapshot.status, &json(&snapshot)["error"]), (200, &refusal["error"]));
    let state = json(&get(0, "/commands/zabstate"));
    assert_eq!(
        (&state["zabstate"], &state["voting"]),
        (&Value::String(String::new()), &Value::Bool(false)),
        "{state}"
    );
}

/// Users with all permissions on `/` can change the log level at run time; the log is written to
/// its file.
#[test]
fn the_log_level_can_be_changed() {
    let options = Options::test_defaults()
        .property("zookeeper.root.logger", "INFO,ROLLINGFILE")
        .property("zookeeper.log.dir", "logs")
        .line("oxkeeper.log.format", "json");
    let (server, port) = start(Subject::Oxkeeper, options);
    let level = |method: &str, query: &str, fields: &[(&str, &str)]| {
        let response = http::call(port, method, &format!("/api/log_level{query}"), fields, &[])
            .expect("an answer");
        (response.status, json(&response)["level"].as_str().unwrap_or_default().to_owned())
    };
    let auth = &[("Authorization", "digest super:secret")];
    assert_eq!(level("GET", "", &[]), (200, "info".to_owned()));
    assert_eq!(level("POST", "?level=debug", &[]).0, 401);
    assert_eq!(level("POST", "?level=loud", auth).0, 400);
    let read = || {
        std::fs::read_to_string(server.directory.join("logs/zookeeper.log")).expect("the log file")
    };
    let disconnect = || {
        let mut client = ScriptRunner::begin(server.address());
        client.connect("a");
    };
    disconnect();
    assert!(!read().contains("\"level\":\"DEBUG\""));
    assert_eq!(level("POST", "?level=debug", auth), (200, "debug".to_owned()));
    server.wait_until("a line at level DEBUG", || {
        disconnect();
        read().contains("\"level\":\"DEBUG\"")
    });
    assert_eq!(level("POST", "", auth), (200, "info".to_owned()));
    for line in read().lines() {
        let entry: Value =
            serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}"));
        assert!(
            entry["time"].is_string()
                && entry["message"].is_string()
                && entry["thread"].is_string(),
            "{line}"
        );
    }
    // Standard error stays empty then.
    assert_eq!(server.log_tail(), "");
}

/// Each server restores the other's snapshot: the state equals the snapshot, later writes are kept,
/// and a restart shows the same. An invalid snapshot changes nothing.
fn snapshots_are_restored(_case: &str, from: Subject, to: Subject) {
    let auth = &[("Authorization", "digest super:secret")];
    let post = |port: u16, bytes: &[u8]| {
        http::call(port, "POST", "/commands/restore", auth, bytes).expect("an answer")
    };
    let (source, source_port) = start(from, Options::test_defaults());
    let mut client = ScriptRunner::begin(source.address());
    client.connect("a");
    client.call("a", &request::create("/kept", "from the snapshot"));
    client.call("a", &request::create_flags("/kept/e", 1));
    let snapshot =
        http::call(source_port, "GET", "/commands/snapshot", auth, &[]).expect("an answer");
    let zxid = u64::from_str_radix(
        snapshot.field("last_zxid").expect("a zxid").trim_start_matches("0x"),
        16,
    )
    .expect("a number");

    let (mut server, port) =
        start(to, Options::test_defaults().line("admin.rateLimiterIntervalInMS", "1"));
    let mut client = ScriptRunner::begin(server.address());
    client.connect("a");
    for number in 0..50 {
        client.call("a", &request::create(&format!("/lost{number}"), ""));
    }
    let mut corrupt = snapshot.body.clone();
    let middle = corrupt.len() / 2;
    corrupt[middle] ^= 1;
    for wrong in [&b""[..], b"nonsense", &snapshot.body[..snapshot.body.len() / 2], &corrupt] {
        // Java accepts some corrupt snapshots; ours must not.
        if to == Subject::Oxkeeper || wrong.len() < 10 {
            let response = post(port, wrong);
            assert_eq!(response.status, 500, "{to}: {}", response.text());
            std::thread::sleep(Duration::from_millis(10));
        }
    }
    let reply = client.call("a", &request::read(op::DATA, "/lost7", false)).expect("a reply");
    assert_eq!(reply.header.error, 0, "{to} has lost data through a refused restore");

    let response = post(port, &snapshot.body);
    assert_eq!(
        (response.status, json(&response)["last_zxid"].as_u64()),
        (200, Some(zxid)),
        "{from} to {to}: {}",
        response.text()
    );
    let check_restored = |server: &Server, expect_last: bool| {
        let mut client = ScriptRunner::begin(server.address());
        client.connect("b");
        let kept = client.call("b", &request::read(op::DATA, "/kept", false)).expect("a reply");
        assert!(
            kept.frame.windows(17).any(|bytes| bytes == b"from the snapshot"),
            "{from} to {to}"
        );
        let lost = client.call("b", &request::read(op::EXISTS, "/lost7", false)).expect("a reply");
        assert_eq!(lost.header.error, -101, "{from} to {to}");
        let after = client.call("b", &request::read(op::EXISTS, "/after", false)).expect("a reply");
        assert_eq!(after.header.error, if expect_last { 0 } else { -101 }, "{from} to {to}");
        client.call("b", &request::create("/after", ""))
    };
    let created = check_restored(&server, false).expect("a reply");
    // Zxids must not go back, since clients would refuse to connect.
    assert!(created.header.error == 0 && created.header.zxid > reply.header.zxid, "{from} to {to}");
    let status = json(&http::get(port, "/commands/srvr").expect("an answer"));
    assert_eq!(status["error"], Value::Null);
    if to == Subject::Oxkeeper {
        server.kill();
        server.restart();
        check_restored(&server, true);
        let _ = server.terminate();
        // A Java server starts on the resulting files.
        let data = server.data_directory();
        let copy = |directory: &std::path::Path| {
            oxkeeper_compat_tests::servers::subject::copy_directory(&data, &directory.join("data"))
        };
        check_restored(
            &Server::start_prepared(Subject::Java39, &Options::test_defaults(), copy),
            true,
        );
    }
}

cases!(
    snapshots_are_restored,
    snapshots_are_restored,
    [
        java39_to_oxkeeper(Subject::Java39, Subject::Oxkeeper),
        oxkeeper_to_java39(Subject::Oxkeeper, Subject::Java39),
        oxkeeper_to_oxkeeper(Subject::Oxkeeper, Subject::Oxkeeper),
    ]
);

#[test]
fn shedding_closes_connections_and_keeps_their_sessions() {
    let shed = |port, fields: &[(&str, &str)], body: &str| {
        http::call(port, "POST", "/commands/shed", fields, body.as_bytes()).expect("an answer")
    };
    let (server, port) = start(Subject::Oxkeeper, Options::test_defaults());
    let mut client = ScriptRunner::begin(server.address());
    client.connect("a");
    client.connect("b");
    client.call("a", &request::create_flags("/mine", 1));
    let all = r#"{"percentage": 100}"#;
    assert_eq!(shed(port, &[], all).status, 401);
    assert_eq!(shed(port, &[("Authorization", "ip")], all).status, 403);
    for wrong in ["", "{", "{}", "[]", r#"{"percentage": 101}"#, r#"{"percentage": -1}"#] {
        assert_eq!(shed(port, &[SUPERUSER_AUTH], wrong).status, 400, "{wrong}");
    }
    assert_eq!(json(&shed(port, &[SUPERUSER_AUTH], r#"{"percentage": 0}"#))["connections_shed"], 0);
    assert!(client.call("b", &request::ping()).is_some());

    assert_eq!(json(&shed(port, &[SUPERUSER_AUTH], all))["connections_shed"], 2);
    client.expect_close("b");
    assert!(!client.transcript.iter().any(|line| line.contains("STILL OPEN")));
    client.connect("c");
    let found = client.call("c", &request::read(op::EXISTS, "/mine", false)).expect("a reply");
    assert_eq!(found.header.error, 0);

    let off = Options::test_defaults().line("oxkeeper.admin.shedConnections.enabled", "false");
    let (_server, port) = start(Subject::Oxkeeper, off);
    assert_eq!(shed(port, &[SUPERUSER_AUTH], all).status, 403);
}
