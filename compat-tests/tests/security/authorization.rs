//! What a caller without permission can see, change or forge, on each port. These tests need no
//! Java server.

use std::fs;
use std::process::Command;

use oxkeeper_compat_tests::connection::Connect;
use oxkeeper_compat_tests::conversation::Conversation;
use oxkeeper_compat_tests::http;
use oxkeeper_compat_tests::subject::{
    Options, Server, Subject, TemporaryDirectory, four_letter, free_port, oxkeeper_program,
    workspace,
};
use oxkeeper_compat_tests::tools;
use oxkeeper_compat_tests::wire::{Request, Writer, acl, op, request};
use serde_json::{Value, json};

/// Starts a server, and connects `owner`, who has logged in, and `stranger`.
fn start(options: &Options) -> (Server, Conversation) {
    let server = Server::start(Subject::Oxkeeper, options);
    let mut client = Conversation::begin(server.address());
    client.connect("owner");
    client.ask_as("owner", -4, &request::auth("digest", b"alice:wonder land"));
    client.connect("stranger");
    (server, client)
}

fn create_private(client: &mut Conversation, path: &str) {
    let reply = client.ask(
        "owner",
        &request::create_as(op::CREATE, path, Some(&[b'x'; 12_345]), &[acl(31, "auth", "")], 0),
    );
    assert_eq!(reply.expect("a reply").header.error, 0);
}

/// Stops the server, and returns the lines of its log that have this text.
fn logged(server: &mut Server, text: &str) -> Vec<String> {
    server.terminate();
    fs::read_to_string(server.log_path())
        .expect("a log")
        .lines()
        .filter(|line| line.contains(text))
        .map(str::to_owned)
        .collect()
}

/// Runs the program, and returns all that it prints.
fn run(words: &[&str]) -> String {
    let output = Command::new(oxkeeper_program()).args(words).output().expect("the program runs");
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

fn store(name: &str) -> String {
    workspace().join("crates/keystore/tests/stores").join(name).display().to_string()
}

#[test]
fn missed_events_obey_acls() {
    let (_server, mut client) = start(&Options::usual());
    create_private(&mut client, "/vault");
    create_private(&mut client, "/vault/a");
    let lists: [&[&str]; 5] = [&["/vault/a", "/gone"], &["/vault/a"], &["/vault"], &[], &[]];
    for (name, expected) in [("owner", 4), ("stranger", 1)] {
        for count in [3, 5] {
            client.transcript.clear();
            client.ask_as(name, -8, &request::set_watches(1, &lists[..count]));
            let events = client.transcript.iter().filter(|line| line.contains("EVENT"));
            assert_eq!(events.count(), expected, "{:#?}", client.transcript);
        }
    }
}

#[test]
fn text_of_clients_forges_no_field_and_no_line() {
    let (mut server, mut client) = start(&Options::usual().line("audit.enable", "true"));
    client.ask_as("stranger", -4, &request::auth("digest", b"eve\tip=192.0.2.7:x"));
    client.ask(
        "stranger",
        &request::set_acl("/b\tresult=success", &[acl(31, "digest", "u\tznode=/other:h")], -1),
    );
    client.ask("stranger", &request::read(op::EXISTS, "/w\n\t0x1\u{1b}[2J", true));
    for word in [b"wchp", b"wchc"] {
        let answer = four_letter(server.address(), word).expect("an answer");
        assert!(answer.contains("/w\\n\\t0x1\\u{1b}[2J\n"), "{answer:?}");
    }
    client.ask("stranger", &request::create("/data", "\u{9b}2J"));
    let address = server.address().to_string();
    for words in [&["--json", "get", "/data"][..], &["export", "/data"]] {
        let printed = run(&[&["cli", "-server", &address], words].concat());
        assert!(printed.contains("\\u009b2J"), "{printed:?}");
    }
    let lines = logged(&mut server, "operation=setAcl");
    assert_eq!(lines[0].split('\t').count(), 7, "{lines:?}");
}

#[test]
fn a_multi_repeats_only_the_beginning_of_long_user_names() {
    let (mut server, mut client) = start(&Options::usual().line("audit.enable", "true"));
    client.ask_as(
        "owner",
        -4,
        &request::auth("digest", format!("{}:x", "é".repeat(10_000)).as_bytes()),
    );
    client.ask("owner", &request::multi(op::MULTI, &vec![request::set_data("/", None, -1); 3]));
    let lines = logged(&mut server, "operation=setData");
    assert_eq!(
        lines.iter().map(|line| line.len() > 1000).collect::<Vec<_>>(),
        [true, false, false]
    );
}

#[test]
fn a_certificate_of_another_host_is_named() {
    let directory = TemporaryDirectory::new();
    let member = |host: &str| format!("{host}:{}:{}", free_port(), free_port());
    let options = Options::usual()
        .line("initLimit", "5")
        .line("syncLimit", "5")
        .line("standaloneEnabled", "false")
        .line("server.1", &member("127.0.0.1"))
        .line("sslQuorum", "true")
        .line("ssl.quorum.keyStore.location", &store("client.pem"))
        .line("ssl.quorum.trustStore.location", &store("ca.pem"));
    fs::create_dir_all(directory.path.join("data")).expect("a directory");
    fs::write(directory.path.join("data/myid"), "1").expect("a file");
    let mut server = Server::start_in(Subject::Oxkeeper, &options, &directory.path);
    let text = "of the server at 127.0.0.1 does not match that hostname";
    let health = four_letter(server.address(), b"hlth").expect("an answer");
    assert!(health.contains("certificate-host") && health.contains(text), "{health}");
    assert!(!logged(&mut server, text).is_empty());
    assert!(
        run(&["preflight", "--offline", &server.configuration().display().to_string()])
            .contains(text)
    );
}

const ALICE: (&str, &str) = ("Authorization", "digest alice:wonder land");

/// Returns options with an AdminServer on loopback, and its port.
fn with_admin() -> (Options, u16) {
    let port = free_port();
    let options = Options::usual()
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
    http::ask(port, method, target, fields, &[]).expect("an answer").status
}

#[test]
fn the_console_demands_what_the_client_port_demands() {
    let (options, port) = with_admin();
    let enforced = |schemes| {
        options.clone().line("enforce.auth.enabled", "true").line("enforce.auth.schemes", schemes)
    };
    let x509 = "org.apache.zookeeper.server.auth.X509AuthenticationProvider";
    for (options, of_stranger, of_alice) in [
        (enforced("digest"), 401, 200),
        (enforced("x509").line("authProvider.x509", x509), 403, 403),
    ] {
        let mut server = Server::start(Subject::Oxkeeper, &options);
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
            assert_eq!(found, [of_stranger, of_alice], "{route}");
        }
        for route in ["/api/log_level", "/api/node?do=create&path=/a"] {
            assert_eq!(status(port, "POST", route, &[ALICE]), of_alice, "{route}");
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
        assert_eq!(logged(&mut server, "bypasses the authentication").len(), 2);
    }
}

#[test]
fn a_certificate_is_the_login_of_the_console() {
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
    for (query, words, expected) in [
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
        .args(words);
        let output = curl
            .arg(format!("https://localhost:{port}/api/node?{query}"))
            .output()
            .expect("curl runs");
        assert!(String::from_utf8_lossy(&output.stdout).contains(expected), "{output:?}");
    }
    assert!(logged(&mut server, "znode=/a")[0].contains("CN="));
}

#[test]
fn the_console_hides_what_acls_hide_and_edits_as_its_user() {
    let (options, port) = with_admin();
    let (mut server, mut client) = start(&options);
    create_private(&mut client, "/vault");
    create_private(&mut client, "/vault/customer");
    client.ask("owner", &request::read(op::DATA, "/vault/customer", true));
    let text = |route: &str, fields| {
        http::ask(port, "GET", &format!("/api/{route}"), fields, &[]).expect("an answer").text()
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
            .ask("stranger", &request::read(op::DATA, "/vault/key", false))
            .expect("a reply")
            .header
            .error,
        -102
    );
    assert!(logged(&mut server, "znode=/vault/key")[0].contains("alice"));
}

/// Returns the status and the JSON of an answer.
fn api(port: u16, method: &str, route: &str, fields: &[(&str, &str)]) -> (u16, Value) {
    let answer = http::ask(port, method, &format!("/api/{route}"), fields, &[]).expect("an answer");
    (answer.status, serde_json::from_slice(&answer.body).expect("JSON"))
}

/// Runs lines in the shell, and returns all that it prints.
fn shell(server: &Server, lines: &str) -> String {
    let mut command = Command::new(oxkeeper_program());
    command.args(["cli", "-server", &server.address().to_string()]);
    let outcome = tools::run(command, &server.directory, lines);
    outcome.output + &outcome.errors
}

const LOGIN: &str = "addauth digest 'alice:wonder land'\n";

#[test]
fn addresses_and_identities_of_others_need_admin() {
    let (options, port) = with_admin();
    let (server, mut client) = start(&options);
    let (readable, private) =
        ([acl(31, "auth", ""), acl(1, "world", "anyone")], [acl(31, "auth", "")]);
    client.ask("owner", &request::create_acl("/lock", &readable));
    for acl in [&private[..], &readable] {
        client.ask("owner", &request::create_as(op::CREATE, "/lock/x-", None, acl, 3));
    }
    client.ask("owner", &request::create("/open", ""));
    client.ask("owner", &request::add_watch("/", 1));
    client.ask("owner", &request::set_acl("/", &readable, -1));
    create_private(&mut client, "/vault");

    let (_, hidden) = api(port, "GET", "who?path=/lock", &[]);
    let (first, second) = (&hidden["ephemerals"][0], &hidden["ephemerals"][1]);
    assert_eq!((&first["role"], &first["session"]), (&json!("holder"), &Value::Null));
    assert!(second["role"] == "waiter" && second["session"].is_string(), "{hidden}");
    // The recursive watch is on `/`, so ADMIN on a znode below it is not enough.
    for path in ["/lock", "/open"] {
        let printed = shell(&server, &format!("who {path}\n"));
        assert!(printed.contains("not listed: 1.") && printed.contains("ADMIN"), "{printed}");
        assert!(!printed.contains("alice") && printed.matches("127.0.0.1:").count() == 1);
    }
    let printed = shell(&server, &format!("{LOGIN}who /lock\n"));
    assert_eq!(printed.matches("digest:alice  ").count(), 3, "{printed}");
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
fn a_bad_inquiry_is_answered_and_the_connection_goes_on() {
    let (_server, mut client) = start(&Options::usual());
    let inquiry =
        |text: &[u8]| Request::raw(107, "inquiry", Writer::new().raw(b"oxkeeper?").raw(text));
    let exists = request::read(op::EXISTS, "/", false);
    for (text, error) in [(&b"\xff{"[..], 0), (&[b'['; 16_000], 0), (&[b' '; 20_000], -8)] {
        // Neither overtakes the other, also behind a write.
        let requests = [inquiry(text), exists.clone(), request::set_data("/", None, -1)];
        let replies = client.pipeline("stranger", &requests[..2]);
        let errors: Vec<i32> = replies.iter().flatten().map(|reply| reply.header.error).collect();
        assert_eq!(errors, [error, 0]);
        let replies = client.pipeline("stranger", &[requests[2].clone(), inquiry(text)]);
        assert_eq!(replies.iter().flatten().count(), 2);
    }
}

#[test]
fn old_data_needs_the_acl_of_its_time_and_todays() {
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
        assert_eq!(client.ask("owner", &request).expect("a reply").header.error, 0);
    }
    let (_, seen) = api(port, "GET", "changes?path=/a", &[]);
    let changes = seen["changes"].as_array().expect("changes");
    assert_eq!(changes[0]["difference"], json!(["-one", "+two"]));
    assert!(changes.len() == 4 && !seen.to_string().contains("secret"), "{seen}");
    for change in &changes[1..] {
        assert!(change["is_hidden"] == true && change["session"].is_null(), "{change}");
        assert!(change["address"].is_null() && change["size"].is_null(), "{change}");
    }
    // The notes on sessions are written in the background.
    let seen = oxkeeper_testkit::Wait::DEFAULT.for_ok("the author", || {
        let (_, seen) = api(port, "GET", "changes?path=/a", &[ALICE]);
        if seen["changes"][3]["identities"] == json!(["digest:alice"]) {
            Ok(seen)
        } else {
            Err(seen)
        }
    });
    assert_eq!(seen["changes"][3]["after"]["data"], "old secret");
    assert_eq!(seen["changes"][1]["acl_before"], json!(["digest:alice:x:cdrwa"]));
    let older =
        format!("changes?path=/a&until={}", seen["changes"][2]["zxid"].as_str().expect("a zxid"));
    assert_eq!(api(port, "GET", &older, &[ALICE]).1["changes"][0], seen["changes"][2]);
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
    let mut must = |request: &_| {
        assert_eq!(client.ask("owner", request).expect("a reply").header.error, 0);
    };
    let private = [acl(31, "auth", "")];
    must(&request::create("/app", ""));
    must(&request::create("/app/db", "secret"));
    // More than a page of changes, all made under the open ACL.
    (0..60).for_each(|_| must(&request::set_data("/app/db", Some(b"secret"), -1)));
    must(&request::set_acl("/app/db", &private, -1));
    must(&request::set_acl("/app", &private, -1));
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
        must(&step);
        let seen = page(&Value::Null, &[]);
        assert_eq!(seen["changes"].as_array().map(Vec::len), expected, "{seen}");
        assert!(!seen.to_string().contains("secret") && seen["older"].is_null(), "{seen}");
    }
    // A page that ends before the deletion, and one that continues the owner's page.
    for until in [cursor, page(&Value::Null, &[ALICE])["older"].clone()] {
        assert_eq!(page(&until, &[])["changes"], json!([]));
        assert!(page(&until, &[ALICE]).to_string().contains("secret"), "{until}");
    }
}

#[test]
fn history_ends_at_the_last_deletion_that_an_acl_hides() {
    let (options, port) = with_admin();
    let (_server, mut client) = start(&options.line("snapCount", "40"));
    let mut must = |requests: &[Request]| {
        for request in requests {
            assert_eq!(client.ask("owner", request).expect("a reply").header.error, 0);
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
    must(&[open("/a"), multi(&[delete("/a"), closed("/a")]), delete("/a")]);
    must(&[open("/b"), open("/b/x"), delete("/b/x"), secure("/b"), delete("/b")]);
    must(&[closed("/c"), closed("/c/x"), multi(&[delete("/c/x"), delete("/c")]), open("/c")]);
    must(&[open("/d"), open("/d/x"), delete("/d/x"), secure("/d"), request::create("/d/x", "")]);
    must(&[closed("/e")]);
    must(&updates("/e"));
    must(&[multi(&[delete("/e"), request::create("/e", "")])]);
    // An open subtree, whose history spans several logs and pages.
    must(&[open("/app"), open("/app/x")]);
    must(&updates("/app/x"));
    must(&[multi(&[delete("/app/x"), delete("/app")])]);
    for (path, expected, all) in [
        ("/a", &["delete"][..], 4),
        ("/b/x", &[], 2),
        ("/c/x", &[], 2),
        ("/d/x", &["create"], 3),
        ("/e", &["create", "delete"], 123),
    ] {
        assert_eq!(all_pages(path, &[ALICE]).len(), all, "{path}");
        let seen = all_pages(path, &[]);
        assert_eq!(seen.iter().map(|change| &change["operation"]).collect::<Vec<_>>(), expected);
        assert!(!json!(seen).to_string().contains("secret"), "{seen:?}");
    }
    let seen = all_pages("/app/x", &[]);
    assert!(seen.len() == 122 && seen.iter().all(|change| change["session"].is_string()));
    // Deletions after a search count too: one without ADMIN, then one without READ.
    let readable = [acl(31, "auth", ""), acl(1, "world", "anyone")];
    must(&[request::create_acl("/app", &readable), delete("/app")]);
    let seen = all_pages("/app/x", &[]);
    assert!(seen.len() == 122 && seen.iter().all(|change| change["session"].is_null()));
    must(&[closed("/app"), delete("/app")]);
    assert_eq!(all_pages("/app/x", &[]).len(), 0);
}

#[test]
fn lists_do_not_name_what_a_deleted_parent_hid() {
    let (options, port) = with_admin();
    let (_server, mut client) = start(&options);
    create_private(&mut client, "/vault");
    create_private(&mut client, "/vault/customer");
    client.ask("owner", &request::create("/big", "data"));
    for path in ["/vault/customer", "/awaited"] {
        client.ask("owner", &request::add_watch(path, 0));
    }
    let text = |route, fields: &[_]| api(port, "GET", route, fields).1.to_string();
    oxkeeper_testkit::Wait::DEFAULT.for_ok("a busy path", || {
        client.ask("owner", &request::read(op::DATA, "/vault/customer", false));
        let seen = text("overview", &[ALICE]);
        if seen.contains("customer") { Ok(()) } else { Err(seen) }
    });
    assert!(text("largest", &[]).contains("/big"));
    for path in ["/vault/customer", "/vault", "/big"] {
        client.ask("owner", &request::delete(path, -1));
    }
    let (watches, overview) = (text("watches", &[]), api(port, "GET", "overview", &[]).1);
    assert!(watches.contains("/awaited") && !watches.contains("customer"), "{watches}");
    assert!(!overview.to_string().contains("customer"), "{overview}");
    assert!(!overview["busiest"].to_string().contains("vault"), "{overview}");
    assert!(!text("largest", &[]).contains("/big"));
    client.ask("owner", &request::create("/vault", "open"));
    assert!(!text("overview", &[]).contains("customer"));
}

#[test]
fn a_persistent_child_contends_only_with_evidence() {
    let (options, port) = with_admin();
    let (_server, mut client) = start(&options);
    for (path, children, listed, ephemerals) in [
        ("/queue", [("write-", 2), ("read-", 2)], 0, 0),
        ("/consumed", [("write-", 2), ("consumer-", 3)], 1, 1),
        ("/hive", [("LOCK-EXCLUSIVE-", 2), ("LOCK-SHARED-", 2)], 2, 0),
        ("/mixed", [("write-", 2), ("read-", 3)], 2, 1),
    ] {
        client.ask("owner", &request::create(path, ""));
        for (name, flags) in children {
            client.ask("owner", &request::create_flags(&format!("{path}/{name}"), flags));
        }
        let (_, who) = api(port, "GET", &format!("who?path={path}"), &[]);
        assert_eq!(who["ephemerals"].as_array().map(Vec::len), Some(listed), "{who}");
        assert_eq!(who["ephemeral_count"], ephemerals, "{who}");
    }
}

#[test]
fn the_history_of_a_large_znode_shows_its_beginning() {
    let (options, port) = with_admin();
    let (_server, mut client) = start(&options.property("jute.maxbuffer", "6000000"));
    client.ask("owner", &request::create("/big", &"a".repeat(5_000_000)));
    client.ask("owner", &request::set_data("/big", Some(b"b"), -1));
    let (status, seen) = api(port, "GET", "changes?path=/big", &[]);
    assert_eq!((status, &seen["changes"][0]["before"]["is_cut_off"]), (200, &json!(true)));
}

#[test]
fn stopping_a_client_is_off_by_default_needs_admin_and_is_audited() {
    let (options, port) = with_admin();
    let (server, _) = start(&options);
    assert!(shell(&server, "disconnect 127.0.0.1\n").contains("oxkeeper.endSession.enabled=true"));
    assert_eq!(api(port, "POST", "end_session?session=0x1", &[ALICE]).0, 403);
    drop(server);

    let options = options.line("oxkeeper.endSession.enabled", "true");
    let (mut server, mut client) =
        start(&options.line("enforce.auth.enabled", "true").line("enforce.auth.schemes", "digest"));
    client.ask(
        "owner",
        &request::set_acl("/", &[acl(16, "auth", ""), acl(15, "world", "anyone")], -1),
    );
    let victim = client.connect_with("victim", &Connect::default()).expect("a session").session;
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
    let printed = shell(&server, &format!("addauth digest bob:builder\nendsession -f {victim}\n"));
    assert!(printed.contains("as a user with ADMIN on /"), "{printed}");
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
        let printed = shell(&server, &format!("{LOGIN}{line}\n"));
        assert!(printed.contains(message), "{line}: {printed}");
    }
    let log = logged(&mut server, "target=").join("\n");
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
fn pages_of_other_sites_are_refused() {
    let (options, port) = with_admin();
    let _server =
        Server::start(Subject::Oxkeeper, &options.line("oxkeeper.admin.hostNames", "proxy.test"));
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
        let answer = http::exchange(
            port,
            format!("GET {route} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n").as_bytes(),
        );
        assert_eq!(
            http::parse(&answer.expect("an answer")).expect("HTTP").status,
            expected,
            "{host} {route}"
        );
    }
}

#[test]
fn operations_are_guarded_limited_and_audited() {
    let (options, port) = with_admin();
    let (mut server, mut client) =
        start(&options.line("oxkeeper.admin.moveLeader.enabled", "false"));
    let (address, off) = ([("Authorization", "ip")], "/api/log_level?level=off");
    assert_eq!(
        [status(port, "POST", off, &address), status(port, "POST", "/api/move_leader", &[ALICE])],
        [403; 2]
    );
    client.ask("owner", &request::set_acl("/", &[acl(31, "ip", "127.0.0.1")], -1));
    assert_eq!(status(port, "POST", off, &address), 200);
    assert!((0..100).any(|_| status(port, "POST", off, &address) == 429));
    client.ask("owner", &request::create("/meanwhile", ""));
    let log = logged(&mut server, "").join("\n");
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
fn protection_that_is_not_in_force_is_a_finding() {
    let variable = |name: &str, value: &str| Options {
        environment: vec![(name.to_owned(), value.to_owned())],
        ..Options::usual()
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
        (Options::usual().line("audit.enable", "yes"), Some("audit.enable")),
        (Options::usual().line("secureClientport", "2281"), Some("secureClientPort")),
        (Options::usual().line("enforce.auth.schemes", "digest"), Some("enforce.auth.schemes")),
        (variable("ZOO_TLS_QUORUM_ENABLE", "no"), None),
        (
            variable("_JAVA_OPTIONS", "-Dzookeeper.audit.enable=true").line("audit.enable", "true"),
            None,
        ),
        (
            Options::usual()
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
fn preflight_takes_the_properties_of_the_server() {
    let server = Server::start(Subject::Oxkeeper, &Options::usual());
    let printed = run(&[
        "preflight",
        "-Dzookeeper.audit.enable=yes",
        &server.configuration().display().to_string(),
    ]);
    assert!(printed.contains("audit.enable=yes is invalid"), "{printed}");
}
