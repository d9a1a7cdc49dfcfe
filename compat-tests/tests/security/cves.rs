//! Known vulnerabilities of ZooKeeper that concern a standalone server: one test for each CVE, and
//! for those without a number. Each compares a conversation with Java 3.9.6 and ours, and checks
//! what must hold on both. `protocol/overload.rs` tests load and memory.
//!
//! All regression tests for vulnerabilities, including those elsewhere:
//!
//! | vulnerability or rule | test |
//! |---|---|
//! | CVE-2018-8012: whoever reaches the ports joins the ensemble | `peers_without_valid_credentials_are_refused` (`server/peers/tests/peers/quorum_security.rs`) |
//! | CVE-2019-0201: `getACL` shows hashes | `cve_2019_0201_get_acl_hides_hashes` (`cves.rs`) |
//! | CVE-2023-44981: any principal joins the ensemble | `quorum_peers_authenticate_each_other` (`crates/security/sasl/tests/sasl/authentication.rs`) |
//! | CVE-2024-23944: persistent watches show hidden paths | `cve_2024_23944_persistent_watches_show_no_hidden_paths` (`cves.rs`) |
//! | CVE-2024-51504: the AdminServer trusts `X-Forwarded-For` | `responses_have_security_headers_and_hide_secrets` (`admin_server.rs`) |
//! | CVE-2025-58457: `snapshot` and `restore` need too few permissions | `cve_2025_58457_each_permission_allows_only_its_operations` (`cves.rs`), `root_acl_controls_access_to_snapshots` (`admin_server.rs`) |
//! | CVE-2026-24281: reverse DNS proves a host name | `hostname_verification_ignores_reverse_dns` (`crates/security/tls/tests/tls/sessions.rs`) |
//! | CVE-2026-24308: passwords in the log | `cve_2026_24308_secrets_are_not_logged` (`cves.rs`); of clients: `debug_output_contains_no_password` (`crates/clients/driver/tests/driver/security.rs`) |
//! | CVE-2026-59739: `setWatches` shows hidden paths | `watch_events_replayed_by_set_watches_obey_acls` (`authorization.rs`) |
//! | CVE-2026-59969: FIPS mode skips the members' host names | `fips_mode_does_not_disable_the_verification_of_members` (`crates/security/tls/tests/tls/quorum.rs`) |
//! | CVE-2026-79993: `deleteContainer` ignores ACLs | `cve_2026_79993_a_client_cannot_send_delete_container` (`cves.rs`) |
//! | CVE-2026-84439: forged fields in the audit log | `control_characters_from_clients_are_escaped_in_logs_and_reports` (`authorization.rs`) |
//! | CVE-2026-84501: forged log lines by the scheme `ensemble` | `client_cannot_inject_log_lines` (`cves.rs`) |
//! | CVE-2026-100235: writes overtake an uncommitted `setACL` | `cve_2026_100235_writes_obey_an_uncommitted_acl` (`cves.rs`) |
//! | CVE-2026-100252: a SASL client chooses its identity | `client_cannot_choose_its_identity_with_an_authorization_id` (`crates/security/sasl/tests/sasl/authentication.rs`) |
//! | CVE-2026-100300: invalid quota data stops the server | `cve_2026_100300_server_survives_invalid_quota_data` (`cves.rs`) |
//! | CVE-2026-100302: a `multiRead` exhausts the memory | `an_oversized_multi_read_fails_its_last_operations` (`protocol/overload.rs`) |
//! | CVE-2026-115448: a deep tree prevents snapshots | `cve_2026_115448_a_deep_tree_is_saved_and_loaded` (`cves.rs`) |
//! | ZOOKEEPER-4958: hosts of clients are not checked with `ssl.authProvider` | `client_host_names_are_verified_with_any_auth_provider` (`server/runtime/tests/runtime/tls.rs`) |
//! | ZOOKEEPER-5059: authentication leaks threads | `kerberos_logins_leak_no_threads_or_descriptors` (`kerberos_tokens.rs`) |
//! | identities belong to the connection; failed SASL returns a null token | `secure_clients.rs` |
//! | Kerberos needs a final negotiation round, without a security layer; `superUser` includes host and realm | `crates/security/sasl/tests/sasl/authentication.rs` |
//! | `ssl.clientHostnameVerification` | `crates/security/tls/tests/tls/sessions.rs` |
//! | incomplete security settings prevent startup | `crates/operations/config/tests/config/load.rs`, `server/peers/tests/peers/quorum_security.rs` |

use std::fs;
use std::time::{Duration, Instant};

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::connection::{
    ConnectRequest, ConnectResponse, Connection, ReceiveError,
};
use oxkeeper_compat_tests::clients::http;
use oxkeeper_compat_tests::clients::mask::session_password;
use oxkeeper_compat_tests::clients::wire::{Request, Writer, acl, multi_errors, op, open, request};
use oxkeeper_compat_tests::comparisons::script_runner::{ScriptRunner, differences};
use oxkeeper_compat_tests::servers::ensemble::POLL;
use oxkeeper_compat_tests::servers::subject::{
    Options, Server, Subject, TemporaryDirectory, four_letter, free_port,
};
use oxkeeper_testkit::{TIMEOUT, Wait, wait_until};

const UNIMPLEMENTED: i32 = -6;
const NO_AUTH: i32 = -102;
/// The digest id of `u` with the password `p`.
const DIGEST_ID: &str = "u:Jq7wMyA/w2Vd5WIDAKdu4OIIFEQ=";

/// Runs a script on both servers, checks each transcript, and compares them.
fn compare_on_both_servers(
    options: &Options,
    script: impl Fn(&mut ScriptRunner),
    check: impl Fn(Subject, &[String]),
) {
    let run = |subject| {
        let server = Server::start(subject, options);
        let mut client = ScriptRunner::begin(server.address());
        script(&mut client);
        client.finish();
        check(subject, &client.transcript);
        client.transcript
    };
    let (reference, oxkeeper_result) = (run(Subject::Java39), run(Subject::Oxkeeper));
    let found = differences(&reference, &oxkeeper_result);
    assert!(found.is_empty(), "{}", found.concat());
}

/// Returns the error of a reply, and panics without one.
fn error(client: &mut ScriptRunner, name: &str, request: &Request) -> i32 {
    let reply = client.call(name, request);
    reply.unwrap_or_else(|| panic!("no reply:\n{}", client.transcript.join("\n"))).header.error
}

fn check_default_whitelist(_case: &str, subject: Subject) {
    let server = Server::start(subject, &Options::default());
    for command in ["wchp", "wchc", "wchs", "dump", "cons", "stat", "mntr", "ruok"] {
        let response = four_letter(server.address(), command.as_bytes()).expect("an answer");
        assert_eq!(
            response.trim_end(),
            format!("{command} is not executed because it is not in the whitelist."),
            "{subject}"
        );
    }
    assert!(
        four_letter(server.address(), b"srvr").expect("an answer").contains("Mode: standalone")
    );
}

cases!(
    cve_2017_5637_expensive_commands_are_off_by_default,
    check_default_whitelist,
    [java39(Subject::Java39), oxkeeper(Subject::Oxkeeper),]
);

#[test]
fn cve_2019_0201_get_acl_hides_hashes() {
    let script = |client: &mut ScriptRunner| {
        client.connect("owner");
        client.call_with_xid("owner", -4, &request::auth("digest", b"u:p"));
        client.connect("stranger");
        for mask in 0..32 {
            let path = format!("/n{mask}");
            client.call(
                "owner",
                &request::create_acl(
                    &path,
                    &[acl(31, "digest", DIGEST_ID), acl(mask, "world", "anyone")],
                ),
            );
            let reply = client.call("stranger", &request::path(op::ACL, &path)).expect("a reply");
            // The list is visible with READ (1) or ADMIN (16), its hashes only with ADMIN.
            let shows_hash =
                reply.frame.windows(DIGEST_ID.len()).any(|part| part == DIGEST_ID.as_bytes());
            assert_eq!(reply.header.error, if mask & 17 == 0 { NO_AUTH } else { 0 }, "mask {mask}");
            assert_eq!(shows_hash, mask & 16 != 0, "mask {mask}");
            let reply = client.call("owner", &request::path(op::ACL, &path)).expect("a reply");
            assert!(reply.frame.windows(DIGEST_ID.len()).any(|part| part == DIGEST_ID.as_bytes()));
        }
    };
    compare_on_both_servers(&Options::test_defaults(), script, |_, _| {});
}

/// All combinations of Java's own test: a persistent or recursive watch on a node, its child or
/// grandchild, each of which the client may or may not read.
#[test]
fn cve_2024_23944_persistent_watches_show_no_hidden_paths() {
    let script = |client: &mut ScriptRunner| {
        client.connect("writer");
        client.add_superuser_auth("writer");
        for mode in [0, 1] {
            for target in ["/a", "/a/b", "/a/b/c"] {
                for readable in 0..8 {
                    let list = |bit: i32| {
                        if readable & bit != 0 {
                            open()
                        } else {
                            vec![acl(31 & !1, "world", "anyone")]
                        }
                    };
                    let mark = client.transcript.len();
                    client.note(format!("mode {mode} on {target}, readable {readable:03b}"));
                    client.call("writer", &request::create_acl("/a", &list(1)));
                    client.connect("watcher");
                    client.call("watcher", &request::add_watch(target, mode));
                    for step in [
                        request::set_data("/a", Some(b"1"), -1),
                        request::create_acl("/a/b", &list(2)),
                        request::set_data("/a/b", Some(b"2"), -1),
                        request::create_acl("/a/b/c", &list(4)),
                        request::set_data("/a/b/c", Some(b"3"), -1),
                        request::delete("/a/b/c", -1),
                        request::delete("/a/b", -1),
                        request::delete("/a", -1),
                    ] {
                        client.call("writer", &step);
                        client.drain("watcher");
                    }
                    client.call("watcher", &request::without_body(op::CLOSE_SESSION));
                    client.disconnect("watcher");
                    let events: Vec<&String> = client.transcript[mark..]
                        .iter()
                        .filter(|line| line.contains(" EVENT "))
                        .collect();
                    for (bit, path) in [(1, "/a"), (2, "/a/b"), (4, "/a/b/c")] {
                        let reported = events.iter().any(|line| ends_with_path(line, path));
                        assert!(
                            !reported || readable & bit != 0,
                            "{path} is hidden (mode {mode}, {target}, {readable:03b}): {events:?}"
                        );
                        if path == target {
                            assert_eq!(
                                reported,
                                readable & bit != 0,
                                "{path} (mode {mode}, {target}, {readable:03b}): {events:?}"
                            );
                        }
                    }
                }
            }
        }
    };
    compare_on_both_servers(&Options::test_defaults(), script, |_, _| {});
}

/// Returns whether a line of a transcript ends with this path.
fn ends_with_path(line: &str, path: &str) -> bool {
    line.ends_with(&format!(" path '{path}'"))
}

/// Each operation needs exactly its own permission.
#[test]
fn cve_2025_58457_each_permission_allows_only_its_operations() {
    let script = |client: &mut ScriptRunner| {
        client.connect("owner");
        client.add_superuser_auth("owner");
        client.connect("stranger");
        for mask in 0..32 {
            client.call("owner", &request::create_acl("/p", &[acl(mask, "world", "anyone")]));
            client.call("owner", &request::create("/p/child", ""));
            for (bits, request) in [
                (1, request::read(op::DATA, "/p", false)),
                (1, request::read(op::CHILDREN, "/p", false)),
                (1, request::read(op::CHILDREN2, "/p", false)),
                (2, request::set_data("/p", Some(b"x"), -1)),
                (4, request::create("/p/new", "")),
                (8, request::delete("/p/child", -1)),
                (17, request::path(op::ACL, "/p")),
                (16, request::set_acl("/p", &[acl(mask, "world", "anyone")], -1)),
            ] {
                let expected = if mask & bits == 0 { NO_AUTH } else { 0 };
                assert_eq!(
                    error(client, "stranger", &request),
                    expected,
                    "mask {mask}: {}",
                    request.label
                );
            }
            client.remove_tree("owner", "/p");
        }
    };
    compare_on_both_servers(&Options::test_defaults(), script, |_, _| {});
}

/// Passwords from zoo.cfg and the command line never appear in logs or replies, at any level,
/// whether the server starts or not.
#[test]
fn cve_2026_24308_secrets_are_not_logged() {
    const SECRET: &str = "pLanTed-S3cret";
    let hash = format!("super:{SECRET}+hash=");
    let valid_options = Options::test_defaults()
        .property("zookeeper.DigestAuthenticationProvider.superDigest", &hash)
        .property("zookeeper.SASLAuthenticationProvider.superPassword", SECRET)
        .line("DigestAuthenticationProvider.superDigest", &hash)
        .line("metricsProvider.ssl.keyStore.password", SECRET)
        .line("my.own.password", SECRET);
    let server = start_with_trace_log(&valid_options);
    let mut client = ScriptRunner::begin(server.address());
    client.connect("a");
    client.call_with_xid("a", -4, &request::auth("digest", format!("u:{SECRET}").as_bytes()));
    client.call_with_xid("a", -4, &request::auth("digest", SECRET.as_bytes()));
    client.finish();
    for command in ["conf", "envi", "mntr", "stat", "cons", "dump"] {
        let response = four_letter(server.address(), command.as_bytes()).expect("an answer");
        assert!(!response.contains(SECRET), "{command}: {response}");
    }
    let log = fs::read_to_string(server.log_path()).expect("a log");
    assert!(
        log.contains("TRACE") || log.contains("DEBUG") || log.len() > 500,
        "the log is too short: {log}"
    );
    assert!(!log.contains(SECRET), "{log}");

    for (key, value) in [
        ("ssl.keyStore.password", SECRET),
        ("ssl.trustStore.password", SECRET),
        ("ssl.quorum.keyStore.password", SECRET),
        ("DigestAuthenticationProvider.superDigest", SECRET),
    ] {
        let directory = TemporaryDirectory::new();
        let options = Options::test_defaults().line(key, value).line("secureClientPort", "1");
        let mut server = Server::spawn_in(Subject::Oxkeeper, &options, &directory.path);
        assert!(!server.wait_for_exit().success(), "{key}");
        let log = fs::read_to_string(server.log_path()).expect("a log");
        assert!(!log.is_empty() && !log.contains(SECRET), "{key}: {log}");
    }
}

#[test]
fn cve_2026_79993_a_client_cannot_send_delete_container() {
    let server = Server::start(Subject::Oxkeeper, &Options::test_defaults());
    let mut owner = Client::connect(server.address());
    owner.add_digest_auth("u:p");
    let private = [acl(31, "digest", DIGEST_ID)];
    owner.call_ok(&request::create_acl("/p", &private));
    owner.call_ok(&request::create_acl("/p/plain", &private));
    owner.call_ok(&request::create_as(op::CREATE_CONTAINER, "/p/container", None, &private, 4));

    for path in ["/p/plain", "/p/container"] {
        // ZooKeeper's releases differ in whether the path has a length.
        for body in [Writer::new().raw(path.as_bytes()), Writer::new().string(path)] {
            let mut client = ScriptRunner::begin(server.address());
            client.connect("stranger");
            let request = Request::raw(op::DELETE_CONTAINER, "deleteContainer", body);
            assert_eq!(error(&mut client, "stranger", &request), UNIMPLEMENTED);
        }
        assert!(owner.exists(path), "{path}");
    }
}

#[test]
fn cve_2026_100235_writes_obey_an_uncommitted_acl() {
    let server = Server::start(Subject::Oxkeeper, &Options::test_defaults());
    let mut client = ScriptRunner::begin(server.address());
    client.connect("a");
    client.call("a", &request::create("/p", ""));
    client.call("a", &request::create("/p/child", ""));

    let requests = [
        request::set_acl("/p", &[acl(1, "world", "anyone")], -1),
        request::set_data("/p", Some(b"x"), -1),
        request::create("/p/new", ""),
        request::delete("/p/child", -1),
        request::set_acl("/p", &open(), -1),
    ];
    let replies = client.pipeline("a", &requests).into_iter();
    let errors: Vec<i32> = replies.map(|reply| reply.expect("a reply").header.error).collect();
    assert_eq!(errors, [0, NO_AUTH, NO_AUTH, NO_AUTH, NO_AUTH]);
}

#[test]
fn cve_2026_100300_server_survives_invalid_quota_data() {
    let options = Options::test_defaults().line("enforceQuota", "true").line("snapCount", "4");
    let mut server = Server::start(Subject::Oxkeeper, &options);
    let mut client = Client::connect(server.address());
    let values = [None, Some(""), Some("count"), Some("count=x,bytes="), Some("=,;=9e99")];

    for (index, value) in values.into_iter().enumerate() {
        let quota = format!("/zookeeper/quota/q{index}");
        client.call_ok(&request::create(&format!("/q{index}"), ""));
        client.call_ok(&request::create(&quota, ""));
        for name in ["zookeeper_limits", "zookeeper_stats"] {
            let path = format!("{quota}/{name}");
            client.call(&request::create(&path, "count=9,bytes=9"));
            client.call(&request::set_data(&path, value.map(str::as_bytes), -1));
            client.call(&request::create(&format!("/q{index}/{name}"), "x"));
        }
    }
    client.call_ok(&request::create("/before", ""));

    server.kill();
    server.restart();
    let mut client = Client::connect(server.address());
    assert!(client.exists("/before"));
    client.call_ok(&request::create("/after", ""));
}

#[test]
fn cve_2026_115448_a_deep_tree_is_saved_and_loaded() {
    const DEPTH: usize = 10_000;
    let admin_port = free_port();
    let options = Options::test_defaults()
        .line("admin.enableServer", "true")
        .line("admin.serverAddress", "127.0.0.1")
        .line("admin.serverPort", &admin_port.to_string());
    let mut server = Server::start(Subject::Oxkeeper, &options);
    let mut client = Client::connect(server.address());

    for first in (1..=DEPTH).step_by(100) {
        let create = |depth| request::create(&"/a".repeat(depth), "");
        client.call_all_ok(&(first..first + 100).map(create).collect::<Vec<_>>());
    }

    let snapshot = "/commands/snapshot?streaming=false";
    let response = http::call(admin_port, "GET", snapshot, &[("Authorization", "digest u:p")], &[]);
    assert_eq!(response.expect("an answer").status, 200);

    server.terminate();
    server.restart();
    assert!(Client::connect(server.address()).exists(&"/a".repeat(DEPTH)));
}

/// Starts our server with the most detailed log level.
fn start_with_trace_log(options: &Options) -> Server {
    let options = options.clone().property("zookeeper.root.logger", "TRACE");
    Server::start(Subject::Oxkeeper, &options)
}

/// Without a CVE number: ZooKeeper derives a session's password from its id by a public rule. Ours
/// accepts only the password that it has issued (docs/operate/security.md).
fn resume_with_passwords(_case: &str, subject: Subject) {
    let server = Server::start(subject, &Options::test_defaults());
    let mut victim = Connection::open(server.address()).expect("a socket");
    victim.send(&ConnectRequest::default().frame());
    let ConnectResponse { session, password: good, .. } =
        ConnectResponse::parse(&victim.receive(TIMEOUT).expect("a response")).expect("readable");

    let mut thief = Connection::open(server.address()).expect("a socket");
    let password = Some(session_password(session).to_vec());
    thief.send(&ConnectRequest { session, password, ..ConnectRequest::default() }.frame());
    assert_eq!(thief.receive(TIMEOUT).is_ok(), subject != Subject::Oxkeeper, "{subject}");

    let mut flipped = good.clone();
    flipped[7] ^= 1;
    for wrong in
        [Some(flipped.to_vec()), Some(good[..15].to_vec()), Some(Vec::new()), Some(vec![0; 16])]
    {
        let mut thief = Connection::open(server.address()).expect("a socket");
        thief.send(
            &ConnectRequest { session, password: wrong.clone(), ..ConnectRequest::default() }
                .frame(),
        );
        let got = ConnectResponse::parse(&thief.receive(TIMEOUT).expect("a response"))
            .expect("readable")
            .session;
        assert_eq!(got, 0, "{subject}: {wrong:?}");
    }
    let mut owner = Connection::open(server.address()).expect("a socket");
    owner.send(
        &ConnectRequest { session, password: Some(good.to_vec()), ..ConnectRequest::default() }
            .frame(),
    );
    assert_eq!(
        ConnectResponse::parse(&owner.receive(TIMEOUT).expect("a response"))
            .expect("readable")
            .session,
        session,
        "{subject}"
    );
}

cases!(
    session_resumes_only_with_its_own_password,
    resume_with_passwords,
    [java39(Subject::Java39), oxkeeper(Subject::Oxkeeper),]
);

/// ZOOKEEPER-4306: closeSession lists all ephemerals of a session in one transaction. An unreadable
/// one would prevent every later start.
#[test]
fn zookeeper_4306_close_session_transaction_stays_readable() {
    let directory = TemporaryDirectory::new();
    let options = Options::test_defaults().property("jute.maxbuffer", "8192");
    let mut server = Server::start_in(Subject::Oxkeeper, &options, &directory.path);
    let mut client = ScriptRunner::begin(server.address());
    client.connect("owner");
    client.call("owner", &request::create("/e", ""));
    let mut created = 0;
    let refused = loop {
        let path = format!("/e/{created:04}{}", "x".repeat(500));
        match error(&mut client, "owner", &request::create_flags(&path, 1)) {
            0 => created += 1,
            code => break code,
        }
        assert!(created < 1000, "the server does not limit the list");
    };
    assert!(
        created >= 14,
        "the server refuses more than {created} ephemerals, although longer lists are readable"
    );
    assert!(refused < 0);
    assert_eq!(error(&mut client, "owner", &request::create("/still-works", "")), 0);
    assert_eq!(error(&mut client, "owner", &request::without_body(op::CLOSE_SESSION)), 0);
    server.kill();
    server.restart();
    drop(server);
    for subject in [Subject::Oxkeeper, Subject::Java39] {
        let mut server = Server::start_in(subject, &options, &directory.path);
        let mut client = ScriptRunner::begin(server.address());
        client.connect("a");
        let reply = client.call("a", &request::read(op::CHILDREN, "/e", false)).expect("a reply");
        assert_eq!((reply.header.error, &reply.frame[16..20]), (0, &[0, 0, 0, 0][..]), "{subject}");
        client.finish();
        server.terminate();
    }
}

/// Java selects all expired nodes at once, then deletes them one after the other, 60,000 /
/// maxPerMinute ms apart, without checking again.
fn ttl_node_updated_before_deletion(_case: &str, subject: Subject) {
    let options = Options::test_defaults()
        .property("zookeeper.extendedTypesEnabled", "true")
        .property("znode.container.checkIntervalMs", "200")
        .property("znode.container.maxPerMinute", "20");
    let server = Server::start(subject, &options);
    let mut client = ScriptRunner::begin(server.address());
    client.connect("a");
    let paths: Vec<String> = (0..6).map(|at| format!("/outlived{at}")).collect();
    // One transaction gives all nodes the same time, so that one check selects them all.
    let creates: Vec<Request> =
        paths.iter().map(|path| request::create_ttl(path, &open(), 5, 2000)).collect();
    let reply = client.call("a", &request::multi(op::MULTI, &creates)).expect("a reply");
    assert!(multi_errors(&reply.frame).iter().all(|error| *error == 0), "{subject}");
    let mut succeeds = |request: Request| error(&mut client, "a", &request) == 0;
    let exists = |path: &str| request::read(op::EXISTS, path, false);
    let mut remaining = paths;
    POLL.until(format!("the first expiry on {subject}"), || {
        remaining.retain(|path| succeeds(exists(path)));
        remaining.len() < creates.len()
    });
    let before = remaining.len();
    // This node outlives the others' time to live. Its deletion proves that the server has
    // finished with the nodes that it had selected, and has checked again.
    assert!(succeeds(request::create_ttl("/witness", &open(), 5, 4000)), "{subject}");
    POLL.until(format!("a later expiry on {subject}"), || {
        let is_over = !succeeds(exists("/witness"));
        remaining.retain(|path| succeeds(request::set_data(path, Some(b"again"), -1)));
        is_over || remaining.len() < before
    });
    match subject {
        Subject::Oxkeeper => assert_eq!(remaining.len(), before, "{subject}: {remaining:?}"),
        _ => assert!(
            remaining.len() < before,
            "{subject} keeps such nodes: remove the row in docs/reference/compatibility.md"
        ),
    }
}

cases!(
    ttl_node_updated_before_deletion,
    ttl_node_updated_before_deletion,
    [is_deleted_by_java39(Subject::Java39), is_kept_by_oxkeeper(Subject::Oxkeeper),]
);

/// Control characters from clients must not create log lines.
#[test]
fn client_cannot_inject_log_lines() {
    const FORGED: &str = "\n2026-01-01 00:00:00,000 [myid:] - FORGED\r\u{1b}[31m\u{85}\u{2028}";
    let provider = "org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider";
    let options = Options::test_defaults().line("authProvider.ensemble", provider);
    let server = start_with_trace_log(&options.line("ensembleAuthName", "ours"));
    let mut client = ScriptRunner::begin(server.address());
    client.connect("a");
    client.call_with_xid("a", -4, &request::auth("ensemble", FORGED.as_bytes()));
    for scheme in ["world", "digest", "ip", "x509", ""] {
        for name in ["a", "b"] {
            client.connect(name);
            let forged = format!("{scheme}{FORGED}");
            client.call_with_xid(name, -4, &request::auth(&forged, FORGED.as_bytes()));
            client.connect(name);
            client.call(name, &request::create(&format!("/x{FORGED}"), FORGED));
            client.call(name, &request::create_acl("/y", &[acl(31, &forged, FORGED)]));
            client.call(name, &request::create_acl("/z", &[acl(31, scheme, FORGED)]));
            client.call(name, &request::read(op::DATA, &format!("/{FORGED}"), true));
            client.call(name, &request::add_watch(&format!("/{FORGED}"), 1));
            client.call(name, &Request::raw(4711, "no such op", Writer::new().string(FORGED)));
        }
    }
    let mut raw = Connection::open(server.address()).expect("a socket");
    raw.send(FORGED.as_bytes());
    assert_eq!(raw.receive(TIMEOUT), Err(ReceiveError::Closed));
    let log = fs::read(server.log_path()).expect("a log");
    let text = String::from_utf8_lossy(&log);
    for line in text.lines().flat_map(|line| line.split(['\r', '\u{85}', '\u{2028}'])) {
        assert!(!line.starts_with("2026-01-01 00:00:00,000 [myid:]"), "a forged line: {line:?}");
    }
    assert!(!log.contains(&0x1b), "an escape sequence reached the log");
}

/// Java should treat `check` outside a multi as an unknown operation. It must neither succeed nor
/// do harm.
#[test]
fn server_survives_a_check_request_outside_a_multi() {
    let script = |client: &mut ScriptRunner| {
        client.connect("a");
        client.call("a", &request::check("/", -1));
        client.call("a", &request::check("/none", 5));
        client.connect("b");
        assert_eq!(error(client, "b", &request::create("/after", "")), 0);
    };
    let server = Server::start(Subject::Oxkeeper, &Options::test_defaults());
    let mut client = ScriptRunner::begin(server.address());
    script(&mut client);
    client.finish();
}

/// The deadline of a handshake counts from its beginning, and further bytes do not extend it.
#[test]
fn a_slow_handshake_has_an_absolute_deadline() {
    let options = Options::test_defaults().property("zookeeper.nio.sessionlessCnxnTimeout", "500");
    let server = Server::start(Subject::Oxkeeper, &options);
    for beginning in [&b"\x00\x00\x00\x2d"[..], b"\x00", b"stmk", b"\x00\x0f\xff\xff"] {
        let mut connection = Connection::open(server.address()).expect("a socket");
        connection.send(beginning);
        let start = Instant::now();
        // Sends a byte after each silence, much more often than the deadline.
        wait_until(format!("the close after {beginning:?}"), || {
            let is_closed =
                connection.receive(Duration::from_millis(50)) == Err(ReceiveError::Closed);
            if beginning != b"stmk" || start.elapsed() < Duration::from_millis(300) {
                connection.send(&[0]);
            }
            is_closed
        });
    }
}

/// The limits on connections equal Java's: no client that Java serves is refused.
fn connection_limits_match_java(_case: &str, options: Options, served: usize) {
    for subject in [Subject::Java39, Subject::Oxkeeper] {
        let server = Server::start(subject, &options);
        let connect = || {
            // A refused connection may be closed before this side sees it.
            let mut connection =
                Connection::open(server.address()).map_err(|_| ReceiveError::Closed)?;
            connection.send(&ConnectRequest::default().frame());
            connection.receive(TIMEOUT).map(|_| connection)
        };
        // The connection of the readiness check may still be open.
        let mut kept = Vec::new();
        let is_full = Wait::DEFAULT.every(Duration::ZERO).holds(|| {
            kept.extend(connect());
            kept.len() == served
        });
        assert!(is_full, "{subject} serves only {} of {served}", kept.len());
        assert!(
            matches!(connect(), Err(ReceiveError::Closed)),
            "{subject} serves more than {served}"
        );
        kept.pop();
        server.wait_until("the place of a closed connection", || connect().is_ok());
    }
}

cases!(
    connection_limits_match_java,
    connection_limits_match_java,
    [
        by_default(Options::default(), 60),
        max_client_cnxns(Options::default().line("maxClientCnxns", "7"), 7),
        max_cnxns(Options::default().line("maxCnxns", "5"), 5),
    ]
);

fn connect_requests_are_throttled_as_in_java(_case: &str, subject: Subject) {
    let options = Options::test_defaults()
        .line("connection_throttle_tokens", "5")
        .line("connection_throttle_fill_time", "100000000")
        .line("connection_throttle_fill_count", "1");
    let server = Server::start(subject, &options);
    let connect = || {
        let mut connection = Connection::open(server.address()).expect("a socket");
        connection.send(&ConnectRequest::default().frame());
        connection.receive(TIMEOUT)
    };
    for _ in 0..5 {
        assert!(connect().is_ok(), "{subject}");
    }
    for _ in 0..3 {
        assert_eq!(connect(), Err(ReceiveError::Closed), "{subject}");
    }
    let counts = four_letter(server.address(), b"mntr").expect("an answer");
    assert!(counts.lines().any(|line| line == "zk_connection_rejected\t3"), "{subject}: {counts}");
}

cases!(
    connect_requests_are_throttled_as_in_java,
    connect_requests_are_throttled_as_in_java,
    [java39(Subject::Java39), oxkeeper(Subject::Oxkeeper),]
);

#[test]
fn large_requests_are_limited_as_in_java() {
    let options = Options::test_defaults()
        .line("largeRequestThreshold", "1000")
        .line("largeRequestMaxBytes", "5000");
    let script = |client: &mut ScriptRunner| {
        client.connect("a");
        client.call("a", &request::create("/small", "x"));
        client.call("a", &request::create("/large", &"x".repeat(4000)));
        // A reply returns its request's bytes to the budget.
        client.call("a", &request::set_data("/large", Some(&[b'y'; 4000]), -1));
        client.call("a", &request::set_data("/large", Some(&[b'z'; 6000]), -1));
        client.connect("b");
        client.call("b", &request::read(op::EXISTS, "/large", false));
    };
    compare_on_both_servers(&options, script, |subject, transcript| {
        assert_eq!(
            transcript.iter().filter(|line| line.ends_with("Closed")).count(),
            1,
            "{subject}: {transcript:#?}"
        );
    });
}
