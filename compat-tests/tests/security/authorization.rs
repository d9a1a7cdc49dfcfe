//! What a caller without permission can see, change or forge, on each port. These tests need no
//! Java server.

use std::fs;
use std::process::Command;

use oxkeeper_compat_tests::clients::connection::ConnectRequest;
use oxkeeper_compat_tests::clients::http;
use oxkeeper_compat_tests::clients::wire::{Request, Writer, acl, op, request};
use oxkeeper_compat_tests::comparisons::script_runner::ScriptRunner;
use oxkeeper_compat_tests::servers::subject::{
    Options, Server, Subject, TemporaryDirectory, four_letter, free_port, oxkeeper_binary,
};
use oxkeeper_compat_tests::servers::tools;
use oxkeeper_compat_tests::support::paths::workspace;
use serde_json::{Value, json};

/// Starts a server, and connects `owner`, who has logged in, and `stranger`.
fn start(options: &Options) -> (Server, ScriptRunner) {
    let server = Server::start(Subject::Oxkeeper, options);
    let mut client = ScriptRunner::begin(server.address());
    client.connect("owner");
    client.call_with_xid("owner", -4, &request::auth("digest", b"alice:wonder land"));
    client.connect("stranger");
    (server, client)
}

fn create_private(client: &mut ScriptRunner, path: &str) {
    let reply = client.call(
        "owner",
        &request::create_as(op::CREATE, path, Some(&[b'x'; 12_345]), &[acl(31, "auth", "")], 0),
    );
    assert_eq!(reply.expect("a reply").header.error, 0);
}

/// Stops the server, and returns the lines of its log that have this text.
fn stop_and_grep_log(server: &mut Server, text: &str) -> Vec<String> {
    server.terminate();
    fs::read_to_string(server.log_path())
        .expect("a log")
        .lines()
        .filter(|line| line.contains(text))
        .map(str::to_owned)
        .collect()
}

/// Runs `oxkeeper`, and returns all that it prints.
fn run(arguments: &[&str]) -> String {
    let output =
        Command::new(oxkeeper_binary()).args(arguments).output().expect("the program runs");
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

fn store(name: &str) -> String {
    workspace().join("crates/security/keystore/tests/stores").join(name).display().to_string()
}

#[test]
fn watch_events_replayed_by_set_watches_obey_acls() {
    let (_server, mut client) = start(&Options::test_defaults());
    create_private(&mut client, "/vault");
    create_private(&mut client, "/vault/a");
    let lists: [&[&str]; 5] = [&["/vault/a", "/gone"], &["/vault/a"], &["/vault"], &[], &[]];
    for (name, expected) in [("owner", 4), ("stranger", 1)] {
        for count in [3, 5] {
            client.transcript.clear();
            client.call_with_xid(name, -8, &request::set_watches(1, &lists[..count]));
            let events = client.transcript.iter().filter(|line| line.contains("EVENT"));
            assert_eq!(events.count(), expected, "{:#?}", client.transcript);
        }
    }
}

#[test]
fn watch_that_is_restored_before_the_login_fires_once_when_a_login_allows_it() {
    let (_server, mut client) = start(&Options::test_defaults());
    create_private(&mut client, "/vault");
    client.call_with_xid("stranger", -8, &request::set_watches(1, &[&["/vault"], &[], &[]]));

    for (login, expected) in [("eve:x", 0), ("alice:wonder land", 1), ("bob:x", 1)] {
        client.call_with_xid("stranger", -4, &request::auth("digest", login.as_bytes()));
        client.drain("stranger");
        let events = client.transcript.iter().filter(|line| line.contains("EVENT"));
        assert_eq!(events.count(), expected, "{login}: {:#?}", client.transcript);
    }
}

#[test]
fn digest_login_without_a_colon_works_but_is_masked_like_a_hash() {
    let (_server, mut client) = start(&Options::test_defaults());
    client.call_with_xid("stranger", -4, &request::auth("digest", b"only-a-password"));
    let list = [acl(31, "auth", ""), acl(1, "world", "anyone")];
    client.call("stranger", &request::create_acl("/a", &list));

    for (name, is_shown) in [("stranger", true), ("owner", false)] {
        let reply = client.call(name, &request::path(op::ACL, "/a")).expect("a reply");
        assert_eq!(reply.header.error, 0);
        assert_eq!(String::from_utf8_lossy(&reply.frame).contains("only-a-password"), is_shown);
    }
}

#[test]
fn control_characters_from_clients_are_escaped_in_logs_and_reports() {
    let (mut server, mut client) = start(&Options::test_defaults().line("audit.enable", "true"));
    client.call_with_xid("stranger", -4, &request::auth("digest", b"eve\tip=192.0.2.7:x"));
    client.call(
        "stranger",
        &request::set_acl("/b\tresult=success", &[acl(31, "digest", "u\tznode=/other:h")], -1),
    );
    client.call("stranger", &request::read(op::EXISTS, "/w\n\t0x1\u{1b}[2J", true));
    for command in [b"wchp", b"wchc"] {
        let response = four_letter(server.address(), command).expect("an answer");
        assert!(response.contains("/w\\n\\t0x1\\u{1b}[2J\n"), "{response:?}");
    }
    client.call("stranger", &request::create("/data", "\u{9b}2J"));
    let address = server.address().to_string();
    for arguments in [&["--json", "get", "/data"][..], &["export", "/data"]] {
        let output = run(&[&["cli", "-server", &address], arguments].concat());
        assert!(output.contains("\\u009b2J"), "{output:?}");
    }
    let lines = stop_and_grep_log(&mut server, "operation=setAcl");
    assert_eq!(lines[0].split('\t').count(), 7, "{lines:?}");
}

#[test]
fn audit_log_truncates_long_user_names_repeated_in_a_multi() {
    let (mut server, mut client) = start(&Options::test_defaults().line("audit.enable", "true"));
    client.call_with_xid(
        "owner",
        -4,
        &request::auth("digest", format!("{}:x", "é".repeat(10_000)).as_bytes()),
    );
    client.call("owner", &request::multi(op::MULTI, &vec![request::set_data("/", None, -1); 3]));
    let lines = stop_and_grep_log(&mut server, "operation=setData");
    assert_eq!(
        lines.iter().map(|line| line.len() > 1000).collect::<Vec<_>>(),
        [true, false, false]
    );
}

#[test]
fn certificate_hostname_mismatch_is_reported() {
    let directory = TemporaryDirectory::new();
    let member = |host: &str| format!("{host}:{}:{}", free_port(), free_port());
    let options = Options::test_defaults()
        .line("initLimit", "5")
        .line("syncLimit", "5")
        .line("standaloneEnabled", "false")
        .line("server.1", &member("127.0.0.1"))
        .line("sslQuorum", "true")
        .line("ssl.quorum.hostnameVerification", "true")
        .line("ssl.quorum.keyStore.location", &store("client.pem"))
        .line("ssl.quorum.trustStore.location", &store("ca.pem"));
    fs::create_dir_all(directory.path.join("data")).expect("a directory");
    fs::write(directory.path.join("data/myid"), "1").expect("a file");
    let mut server = Server::start_in(Subject::Oxkeeper, &options, &directory.path);
    let text = "of the server at 127.0.0.1 does not match that hostname";
    let health = four_letter(server.address(), b"hlth").expect("an answer");
    assert!(health.contains("certificate-host") && health.contains(text), "{health}");
    assert!(!stop_and_grep_log(&mut server, text).is_empty());
    assert!(
        run(&["preflight", "--offline", &server.configuration().display().to_string()])
            .contains(text)
    );
}

const ALICE: (&str, &str) = ("Authorization", "digest alice:wonder land");

/// Returns options with an AdminServer on loopback, and its port.
fn with_admin() -> (Options, u16) {
    let port = free_port();
    let options = Options::test_defaults()
        .line("admin.enableServer", "true")
        .line("admin.serverAddress", "127.0.0.1");
    (
        options
            .line("admin.serverPort", &port.to_string())
            .line("oxkeeper.console.edit", "true")
            .line("audit.enable", "true"),
        port,
    )
}

fn status(port: u16, method: &str, target: &str, fields: &[(&str, &str)]) -> u16 {
    http::call(port, method, target, fields, &[]).expect("an answer").status
}

#[test]
fn console_enforces_the_same_auth_as_the_client_port() {
    let (options, port) = with_admin();
    let enforced = |schemes| {
        options.clone().line("enforce.auth.enabled", "true").line("enforce.auth.schemes", schemes)
    };
    let x509 = "org.apache.zookeeper.server.auth.X509AuthenticationProvider";
    for (options, anonymous_status, alice_status) in [
        (enforced("digest"), 401, 200),
        (enforced("x509").line("authProvider.x509", x509), 403, 403),
    ] {
        let _server = Server::start(Subject::Oxkeeper, &options);
        for route in [
            "node?path=/",
            "overview",
            "watches",
            "largest",
            "history",
            "log_level",
            "clients",
            "ensemble_clients",
            "who?path=/",
            "changes?path=/",
        ] {
            let found = [&[][..], &[ALICE]]
                .map(|fields| status(port, "GET", &format!("/api/{route}"), fields));
            assert_eq!(found, [anonymous_status, alice_status], "{route}");
        }
        for route in ["/api/log_level", "/api/node?do=create&path=/a"] {
            assert_eq!(status(port, "POST", route, &[ALICE]), alice_status, "{route}");
        }
        assert_eq!(
            status(port, "POST", "/api/log_level", &[("Authorization", "digest super:secret")]),
            200
        );
        assert_eq!(
            ["/api/health", "/metrics", "/commands/srvr"].map(|route| status(
                port,
                "GET",
                route,
                &[]
            )),
            [200; 3]
        );
        let snapshot =
            status(port, "GET", "/commands/snapshot", &[("Authorization", "digest a:b")]);
        assert_eq!(snapshot, alice_status);
    }
}

#[test]
fn console_authenticates_with_a_client_certificate() {
    let (options, port) = with_admin();
    let mut options =
        options.line("admin.portUnification", "true").line("admin.needClientAuth", "true");
    for family in ["ssl", "ssl.quorum"] {
        options = options.line(&format!("{family}.keyStore.location"), &store("server.pem"));
        options = options.line(&format!("{family}.trustStore.location"), &store("ca.pem"));
    }
    // The check of members' host names does not concern the AdminServer's clients.
    let options = options
        .line("ssl.quorum.hostnameVerification", "true")
        .line("secureClientPort", &free_port().to_string());
    let mut server = Server::start(
        Subject::Oxkeeper,
        &options.line("enforce.auth.enabled", "true").line("enforce.auth.schemes", "x509"),
    );
    assert_eq!(status(port, "GET", "/api/node?path=/", &[]), 403);
    for (query, arguments, expected) in [
        ("path=/", &[][..], "zookeeper"),
        ("do=create&path=/a", &["-d", "", "-H", "Authorization: x509"], "done"),
    ] {
        let mut curl = Command::new("curl");
        curl.args([
            "-sS",
            "--noproxy",
            "*",
            "--cacert",
            &store("ca.pem"),
            "--cert",
            &store("client.pem"),
        ])
        .args(arguments);
        let output = curl
            .arg(format!("https://localhost:{port}/api/node?{query}"))
            .output()
            .expect("curl runs");
        assert!(String::from_utf8_lossy(&output.stdout).contains(expected), "{output:?}");
    }
    assert!(stop_and_grep_log(&mut server, "znode=/a")[0].contains("CN="));
}

#[test]
fn console_reads_and_edits_obey_acls() {
    let (options, port) = with_admin();
    let (mut server, mut client) = start(&options);
    create_private(&mut client, "/vault");
    create_private(&mut client, "/vault/customer");
    client.call("owner", &request::read(op::DATA, "/vault/customer", true));
    let text = |route: &str, fields| {
        http::call(port, "GET", &format!("/api/{route}"), fields, &[]).expect("an answer").text()
    };
    for (route, secret) in [("node?path=/vault", ": 12345"), ("watches", "customer")] {
        assert!(
            text(route, &[ALICE]).contains(secret) && !text(route, &[]).contains(secret),
            "{route}"
        );
    }
    assert!(!text("largest", &[]).contains("vault") && !text("overview", &[]).contains("vault"));
    assert_eq!(status(port, "POST", "/api/node?do=create&path=/vault/key", &[ALICE]), 200);
    assert_eq!(
        client
            .call("stranger", &request::read(op::DATA, "/vault/key", false))
            .expect("a reply")
            .header
            .error,
        -102
    );
    assert!(stop_and_grep_log(&mut server, "znode=/vault/key")[0].contains("alice"));
}

/// Returns the status and the JSON of an answer.
fn api(port: u16, method: &str, route: &str, fields: &[(&str, &str)]) -> (u16, Value) {
    let response =
        http::call(port, method, &format!("/api/{route}"), fields, &[]).expect("an answer");
    (response.status, serde_json::from_slice(&response.body).expect("JSON"))
}

/// Runs lines in the shell, and returns all that it prints.
fn shell(server: &Server, lines: &str) -> String {
    let mut command = Command::new(oxkeeper_binary());
    command.args(["cli", "-server", &server.address().to_string()]);
    let outcome = tools::run(command, &server.directory, lines);
    outcome.output + &outcome.errors
}

const ADD_AUTH: &str = "addauth digest 'alice:wonder land'\n";

#[test]
fn listing_client_addresses_and_identities_needs_admin() {
    let (options, port) = with_admin();
    let (server, mut client) = start(&options);
    let (readable, private) =
        ([acl(31, "auth", ""), acl(1, "world", "anyone")], [acl(31, "auth", "")]);
    client.call("owner", &request::create_acl("/lock", &readable));
    for acl in [&private[..], &readable] {
        client.call("owner", &request::create_as(op::CREATE, "/lock/x-", None, acl, 3));
    }
    client.call("owner", &request::create("/open", ""));
    client.call("owner", &request::add_watch("/", 1));
    client.call("owner", &request::set_acl("/", &readable, -1));
    create_private(&mut client, "/vault");

    let (_, hidden) = api(port, "GET", "who?path=/lock", &[]);
    let (first, second) = (&hidden["ephemerals"][0], &hidden["ephemerals"][1]);
    assert_eq!((&first["role"], &first["session"]), (&json!("holder"), &Value::Null));
    assert!(second["role"] == "waiter" && second["session"].is_string(), "{hidden}");
    // The recursive watch is on `/`, so ADMIN on a znode below it is not enough.
    for path in ["/lock", "/open"] {
        let output = shell(&server, &format!("who {path}\n"));
        assert!(output.contains("not listed: 1.") && output.contains("ADMIN"), "{output}");
        assert!(!output.contains("alice") && output.matches("127.0.0.1:").count() == 1);
    }
    let output = shell(&server, &format!("{ADD_AUTH}who /lock\n"));
    assert_eq!(output.matches("digest:alice  ").count(), 3, "{output}");
    for (path, message) in [("/vault", "Insufficient permission"), ("/none", "does not exist")] {
        assert!(shell(&server, &format!("who {path}\n")).contains(message), "{path}");
    }
    let session = format!("session?id={}", second["session"].as_str().expect("a session"));
    for route in ["clients", "ensemble_clients", &session] {
        let (status, shown) = api(port, "GET", route, &[ALICE]);
        assert!(status == 200 && shown.to_string().contains("\"digest:alice\""), "{shown}");
        assert_eq!(api(port, "GET", route, &[]).0, 403, "{route}");
    }
    for (route, expected) in
        [("session?id=lock", 400), ("session?id=0x7", 404), ("who?path=a", 400)]
    {
        assert_eq!(api(port, "GET", route, &[ALICE]).0, expected, "{route}");
    }
}

#[test]
fn malformed_admin_request_keeps_the_connection_open() {
    let (_server, mut client) = start(&Options::test_defaults());
    let admin_request =
        |text: &[u8]| Request::raw(107, "inquiry", Writer::new().raw(b"oxkeeper?").raw(text));
    let exists = request::read(op::EXISTS, "/", false);
    for (text, error) in [(&b"\xff{"[..], 0), (&[b'['; 16_000], 0), (&[b' '; 20_000], -8)] {
        // Neither overtakes the other, also behind a write.
        let requests = [admin_request(text), exists.clone(), request::set_data("/", None, -1)];
        let replies = client.pipeline("stranger", &requests[..2]);
        let errors: Vec<i32> = replies.iter().flatten().map(|reply| reply.header.error).collect();
        assert_eq!(errors, [error, 0]);
        let replies = client.pipeline("stranger", &[requests[2].clone(), admin_request(text)]);
        assert_eq!(replies.iter().flatten().count(), 2);
    }
}

#[test]
fn history_requires_both_the_past_and_the_current_acl() {
    let (options, port) = with_admin();
    let (_server, mut client) = start(&options);
    // History names no identity for a write in the millisecond of its authentication.
    std::thread::sleep(std::time::Duration::from_millis(20));
    let (private, open) = ([acl(31, "auth", "")], [acl(31, "world", "anyone")]);
    for request in [
        request::create_as(op::CREATE, "/a", Some(b"old secret"), &private, 0),
        request::set_data("/a", Some(b"one\n"), -1),
        request::set_acl("/a", &open, -1),
        request::set_data("/a", Some(b"two\n"), -1),
        request::create("/b", "once open"),
        request::create("/b/gone", "once open"),
        request::delete("/b/gone", -1),
        request::set_acl("/b", &private, -1),
    ] {
        assert_eq!(client.call("owner", &request).expect("a reply").header.error, 0);
    }
    let (_, body) = api(port, "GET", "changes?path=/a", &[]);
    let changes = body["changes"].as_array().expect("changes");
    assert_eq!(changes[0]["difference"], json!(["-one", "+two"]));
    assert!(changes.len() == 4 && !body.to_string().contains("secret"), "{body}");
    for change in &changes[1..] {
        assert!(change["is_hidden"] == true && change["session"].is_null(), "{change}");
        assert!(change["address"].is_null() && change["size"].is_null(), "{change}");
    }
    // The notes on sessions are written in the background.
    let body = oxkeeper_testkit::Wait::DEFAULT.for_ok("the author", || {
        let (_, body) = api(port, "GET", "changes?path=/a", &[ALICE]);
        if body["changes"][3]["identities"] == json!(["digest:alice"]) {
            Ok(body)
        } else {
            Err(body)
        }
    });
    assert_eq!(body["changes"][3]["after"]["data"], "old secret");
    assert_eq!(body["changes"][1]["acl_before"], json!(["digest:alice:x:cdrwa"]));
    let older =
        format!("changes?path=/a&until={}", body["changes"][2]["zxid"].as_str().expect("a zxid"));
    assert_eq!(api(port, "GET", &older, &[ALICE]).1["changes"][0], body["changes"][2]);
    for route in ["changes?path=/b", "changes?path=/b/gone"] {
        assert_eq!(api(port, "GET", route, &[]).0, 403);
        assert!(api(port, "GET", route, &[ALICE]).1.to_string().contains("once open"));
    }
    for route in ["changes?path=/a/", "changes?path=/a&until=yesterday"] {
        assert_eq!(api(port, "GET", route, &[]).0, 400);
    }
}

#[test]
fn deleting_a_znode_reveals_nothing_of_its_history() {
    let (options, port) = with_admin();
    let (_server, mut client) = start(&options);
    let mut call_ok = |request: &_| {
        assert_eq!(client.call("owner", request).expect("a reply").header.error, 0);
    };
    let private = [acl(31, "auth", "")];
    call_ok(&request::create("/app", ""));
    call_ok(&request::create("/app/db", "secret"));
    // More than a page of changes, all made under the open ACL.
    (0..60).for_each(|_| call_ok(&request::set_data("/app/db", Some(b"secret"), -1)));
    call_ok(&request::set_acl("/app/db", &private, -1));
    call_ok(&request::set_acl("/app", &private, -1));
    let page = |until: &Value, fields: &[_]| {
        let route = format!("changes?path=/app/db&until={}", until.as_str().unwrap_or_default());
        api(port, "GET", &route, fields).1
    };
    let cursor = page(&Value::Null, &[ALICE])["changes"][9]["zxid"].clone();
    for (step, expected) in [
        (request::delete("/app/db", -1), None),
        (request::set_acl("/app", &[acl(31, "world", "anyone")], -1), Some(1)),
        (request::create("/app/db", "new"), Some(2)),
        (request::delete("/app/db", -1), Some(3)),
        (request::delete("/app", -1), Some(3)),
    ] {
        call_ok(&step);
        let body = page(&Value::Null, &[]);
        assert_eq!(body["changes"].as_array().map(Vec::len), expected, "{body}");
        assert!(!body.to_string().contains("secret") && body["older"].is_null(), "{body}");
    }
    // A page that ends before the deletion, and one that continues the owner's page.
    for until in [cursor, page(&Value::Null, &[ALICE])["older"].clone()] {
        assert_eq!(page(&until, &[])["changes"], json!([]));
        assert!(page(&until, &[ALICE]).to_string().contains("secret"), "{until}");
    }
}

#[test]
fn history_stops_at_the_deletion_of_an_unreadable_znode() {
    let (options, port) = with_admin();
    let (_server, mut client) = start(&options.line("snapCount", "40").line("preAllocSize", "64"));
    let mut call_ok = |requests: &[Request]| {
        for request in requests {
            assert_eq!(client.call("owner", request).expect("a reply").header.error, 0);
        }
    };
    let private = [acl(31, "auth", "")];
    let open = |path| request::create(path, "secret");
    let closed = |path| request::create_as(op::CREATE, path, Some(b"secret"), &private, 0);
    let secure = |path| request::set_acl(path, &private, -1);
    let delete = |path| request::delete(path, -1);
    let multi = |parts: &[Request]| request::multi(op::MULTI, parts);
    let updates = |path| vec![request::set_data(path, Some(b"secret"), -1); 120];
    let all_pages = |path: &str, fields: &[_]| {
        let (mut changes, mut until) = (Vec::new(), json!(""));
        while let Some(zxid) = until.as_str() {
            let (status, page) =
                api(port, "GET", &format!("changes?path={path}&until={zxid}"), fields);
            assert_eq!(status, 200, "{path}: {page}");
            let found = page["changes"].as_array().expect("changes");
            assert!(page["older"].is_null() || found.len() == 50, "{page}");
            changes.extend(found.clone());
            until = page["older"].clone();
        }
        changes
    };
    // A later znode at the path, or an ancestor, was protected.
    call_ok(&[open("/a"), multi(&[delete("/a"), closed("/a")]), delete("/a")]);
    call_ok(&[open("/b"), open("/b/x"), delete("/b/x"), secure("/b"), delete("/b")]);
    call_ok(&[closed("/c"), closed("/c/x"), multi(&[delete("/c/x"), delete("/c")]), open("/c")]);
    call_ok(&[open("/d"), open("/d/x"), delete("/d/x"), secure("/d"), request::create("/d/x", "")]);
    call_ok(&[closed("/e")]);
    call_ok(&updates("/e"));
    call_ok(&[multi(&[delete("/e"), request::create("/e", "")])]);
    // An open subtree, whose history spans several logs and pages.
    call_ok(&[open("/app"), open("/app/x")]);
    call_ok(&updates("/app/x"));
    call_ok(&[multi(&[delete("/app/x"), delete("/app")])]);
    for (path, expected, all) in [
        ("/a", &["delete"][..], 4),
        ("/b/x", &[], 2),
        ("/c/x", &[], 2),
        ("/d/x", &["create"], 3),
        ("/e", &["create", "delete"], 123),
    ] {
        assert_eq!(all_pages(path, &[ALICE]).len(), all, "{path}");
        let body = all_pages(path, &[]);
        assert_eq!(body.iter().map(|change| &change["operation"]).collect::<Vec<_>>(), expected);
        assert!(!json!(body).to_string().contains("secret"), "{body:?}");
    }
    let body = all_pages("/app/x", &[]);
    assert!(body.len() == 122 && body.iter().all(|change| change["session"].is_string()));
    // Deletions after a search count too: one without ADMIN, then one without READ.
    let readable = [acl(31, "auth", ""), acl(1, "world", "anyone")];
    call_ok(&[request::create_acl("/app", &readable), delete("/app")]);
    let body = all_pages("/app/x", &[]);
    assert!(body.len() == 122 && body.iter().all(|change| change["session"].is_null()));
    call_ok(&[closed("/app"), delete("/app")]);
    assert_eq!(all_pages("/app/x", &[]).len(), 0);
}

#[test]
fn console_lists_hide_children_of_a_deleted_private_znode() {
    let (options, port) = with_admin();
    let (_server, mut client) = start(&options);
    create_private(&mut client, "/vault");
    create_private(&mut client, "/vault/customer");
    client.call("owner", &request::create("/big", "data"));
    for path in ["/vault/customer", "/awaited"] {
        client.call("owner", &request::add_watch(path, 0));
    }
    let text = |route, fields: &[_]| api(port, "GET", route, fields).1.to_string();
    oxkeeper_testkit::Wait::DEFAULT.for_ok("a busy path", || {
        client.call("owner", &request::read(op::DATA, "/vault/customer", false));
        let body = text("overview", &[ALICE]);
        if body.contains("customer") { Ok(()) } else { Err(body) }
    });
    assert!(text("largest", &[]).contains("/big"));
    for path in ["/vault/customer", "/vault", "/big"] {
        client.call("owner", &request::delete(path, -1));
    }
    let (watches, overview) = (text("watches", &[]), api(port, "GET", "overview", &[]).1);
    assert!(watches.contains("/awaited") && !watches.contains("customer"), "{watches}");
    assert!(!overview.to_string().contains("customer"), "{overview}");
    assert!(!overview["busiest"].to_string().contains("vault"), "{overview}");
    assert!(!text("largest", &[]).contains("/big"));
    client.call("owner", &request::create("/vault", "open"));
    assert!(!text("overview", &[]).contains("customer"));
}

#[test]
fn who_command_lists_persistent_children_only_for_lock_recipes() {
    let (options, port) = with_admin();
    let (_server, mut client) = start(&options);
    for (path, children, listed, ephemerals) in [
        ("/queue", [("write-", 2), ("read-", 2)], 0, 0),
        ("/consumed", [("write-", 2), ("consumer-", 3)], 1, 1),
        ("/hive", [("LOCK-EXCLUSIVE-", 2), ("LOCK-SHARED-", 2)], 2, 0),
        ("/mixed", [("write-", 2), ("read-", 3)], 2, 1),
    ] {
        client.call("owner", &request::create(path, ""));
        for (name, flags) in children {
            client.call("owner", &request::create_flags(&format!("{path}/{name}"), flags));
        }
        let (_, who) = api(port, "GET", &format!("who?path={path}"), &[]);
        assert_eq!(who["ephemerals"].as_array().map(Vec::len), Some(listed), "{who}");
        assert_eq!(who["ephemeral_count"], ephemerals, "{who}");
    }
}

#[test]
fn history_truncates_large_znode_data() {
    let (options, port) = with_admin();
    let (_server, mut client) = start(&options.property("jute.maxbuffer", "6000000"));
    client.call("owner", &request::create("/big", &"a".repeat(5_000_000)));
    client.call("owner", &request::set_data("/big", Some(b"b"), -1));
    let (status, body) = api(port, "GET", "changes?path=/big", &[]);
    assert_eq!((status, &body["changes"][0]["before"]["is_cut_off"]), (200, &json!(true)));
}

#[test]
fn endsession_and_disconnect_are_opt_in_need_admin_and_are_audited() {
    let (options, port) = with_admin();
    let (server, _) = start(&options);
    assert!(shell(&server, "disconnect 127.0.0.1\n").contains("oxkeeper.endSession.enabled=true"));
    assert_eq!(api(port, "POST", "end_session?session=0x1", &[ALICE]).0, 403);
    drop(server);

    let options = options.line("oxkeeper.endSession.enabled", "true");
    let (mut server, mut client) =
        start(&options.line("enforce.auth.enabled", "true").line("enforce.auth.schemes", "digest"));
    client.call(
        "owner",
        &request::set_acl("/", &[acl(16, "auth", ""), acl(15, "world", "anyone")], -1),
    );
    let victim =
        client.connect_with("victim", &ConnectRequest::default()).expect("a session").session;
    let (victim, bob) = (format!("{victim:#x}"), ("Authorization", "digest bob:builder"));
    let route = format!("end_session?session={victim}&now=true");
    for (method, fields, expected) in [
        ("GET", &[ALICE][..], 405),
        ("POST", &[], 401),
        ("POST", &[bob], 403),
        ("POST", &[ALICE, ("Origin", "http://wiki.test")], 403),
    ] {
        assert_eq!(api(port, method, &route, fields).0, expected, "{fields:?}");
    }
    let output = shell(&server, &format!("addauth digest bob:builder\nendsession -f {victim}\n"));
    assert!(output.contains("as a user with ADMIN on /"), "{output}");
    for (line, message) in [
        (format!("endsession -f {victim}"), "is closed."),
        (format!("endsession {victim}"), "not found: it was closed"),
        ("endsession /lock".to_owned(), "Invalid session id"),
        (
            "disconnect 127.0.0.1:1".to_owned(),
            "No server has a client connection that matches 127.0.0.1:1.",
        ),
        ("disconnect 'a\tresult=success'".to_owned(), "Invalid target"),
        // The caller's own connection stays, or it would get no answer.
        ("disconnect 127.0.0.1".to_owned(), "digest:alice"),
    ] {
        let output = shell(&server, &format!("{ADD_AUTH}{line}\n"));
        assert!(output.contains(message), "{line}: {output}");
    }
    let log = stop_and_grep_log(&mut server, "target=").join("\n");
    for text in [
        format!("bob\tip=127.0.0.1\toperation=endSession\ttarget={victim}\tresult=failure"),
        format!("\tip=127.0.0.1\toperation=endSession\ttarget={victim}\tresult=success"),
        "operation=disconnect\ttarget=\tresult=failure".to_owned(),
        "operation=disconnect\ttarget=127.0.0.1\tresult=success".to_owned(),
    ] {
        assert!(log.contains(&text), "{text}: {log}");
    }
}

#[test]
fn cross_site_requests_are_rejected() {
    let (options, port) = with_admin();
    let options = options
        .line("oxkeeper.console.enabled", "true")
        .line("oxkeeper.admin.hostNames", "proxy.test");
    let _server = Server::start(Subject::Oxkeeper, &options);
    let browser = ("User-Agent", "Mozilla/5.0");
    for (fields, expected) in [
        (&[][..], 200),
        (&[browser, ("Referer", "http://localhost/commands")], 200),
        (&[browser, ("Sec-Fetch-Site", "none")], 200),
        (&[browser], 403),
        (&[("Referer", "http://wiki.test/localhost")], 403),
        (&[("Origin", "null")], 403),
        (&[("Sec-Fetch-Site", "same-site")], 403),
    ] {
        assert_eq!(status(port, "GET", "/commands/stat_reset", fields), expected, "{fields:?}");
    }
    for (host, route, expected) in [
        ("wiki.test:1", "/api/node", 403),
        ("proxy.test", "/api/node", 200),
        ("[::1]:1", "/api/node", 200),
        ("wiki.test", "/livez", 200),
        ("zk.test", "/commands/stat_reset", 200),
    ] {
        let response = http::exchange(
            port,
            format!("GET {route} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n").as_bytes(),
        );
        assert_eq!(
            http::parse(&response.expect("an answer")).expect("HTTP").status,
            expected,
            "{host} {route}"
        );
    }
}

#[test]
fn admin_operations_are_authorized_rate_limited_and_audited() {
    let (options, port) = with_admin();
    let (mut server, mut client) =
        start(&options.line("oxkeeper.admin.moveLeader.enabled", "false"));
    let (address, off) = ([("Authorization", "ip")], "/api/log_level?level=off");
    assert_eq!(
        [status(port, "POST", off, &address), status(port, "POST", "/api/move_leader", &[ALICE])],
        [403; 2]
    );
    client.call("owner", &request::set_acl("/", &[acl(31, "ip", "127.0.0.1")], -1));
    assert_eq!(status(port, "POST", off, &address), 200);
    assert!((0..100).any(|_| status(port, "POST", off, &address) == 429));
    client.call("owner", &request::create("/meanwhile", ""));
    let log = stop_and_grep_log(&mut server, "").join("\n");
    for text in [
        "znode=/meanwhile",
        "Log level set to OFF",
        "ip=127.0.0.1\toperation=setLogLevel\tresult=success",
        "user=alice\tip=127.0.0.1\toperation=moveLeader\tresult=failure",
    ] {
        assert!(log.contains(text), "{text}: {log}");
    }
}

#[test]
fn ineffective_security_setting_is_reported_by_health_check() {
    let variable = |name: &str, value: &str| Options {
        environment: vec![(name.to_owned(), value.to_owned())],
        ..Options::test_defaults()
    };
    let directory = TemporaryDirectory::new();
    let flags = directory.path.join("flags");
    fs::write(&flags, "# -Dzookeeper.admin.forceHttps=true\n-Dzookeeper.audit.enable=true\n")
        .expect("a file");
    let mut failures = Vec::new();
    for (options, option) in [
        (variable("JAVA_OPTS", &format!("@{}", flags.display())), Some("audit.enable")),
        (variable("JDK_JAVA_OPTIONS", &format!("@{}", flags.display())), None),
        (variable("JVMFLAGS", &format!("@{}", flags.display())), None),
        (
            variable("JVM_OPTS", "-Xmx1g -Dzookeeper.sessionRequireClientSASLAuth=true"),
            Some("sessionRequireClientSASLAuth"),
        ),
        (
            variable("KAFKA_OPTS", "-Djava.security.auth.login.config=/jaas.conf"),
            Some("java.security.auth.login.config"),
        ),
        (variable("ZOOKEEPER_SECURE_CLIENT_PORT", "2281"), Some("secureClientPort")),
        (variable("ZOO_TLS_QUORUM_ENABLE", "yes"), Some("sslQuorum")),
        (variable("ZOO_CFG_EXTRA", "admin.snapshot.enabled=false"), Some("admin.snapshot.enabled")),
        (Options::test_defaults().line("audit.enable", "yes"), Some("audit.enable")),
        (Options::test_defaults().line("secureClientport", "2281"), Some("secureClientPort")),
        (
            Options::test_defaults().line("enforce.auth.schemes", "digest"),
            Some("enforce.auth.schemes"),
        ),
        (variable("ZOO_TLS_QUORUM_ENABLE", "no"), None),
        (
            variable("_JAVA_OPTIONS", "-Dzookeeper.audit.enable=true").line("audit.enable", "true"),
            None,
        ),
        (
            Options::test_defaults()
                .property("zookeeper.audit.enable", "true")
                .line("audit.enable", "false"),
            None,
        ),
    ] {
        let server = Server::start(Subject::Oxkeeper, &options);
        let health = four_letter(server.address(), b"hlth").expect("an answer");
        let named = health
            .split_once("requests the security setting ")
            .and_then(|(_, rest)| rest.split(',').next());
        if named != option {
            failures.push(format!("{options:?}: expected {option:?} in {health}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn preflight_validates_system_properties() {
    let server = Server::start(Subject::Oxkeeper, &Options::test_defaults());
    let output = run(&[
        "preflight",
        "-Dzookeeper.audit.enable=yes",
        &server.configuration().display().to_string(),
    ]);
    assert!(output.contains("audit.enable=yes is invalid"), "{output}");
}
