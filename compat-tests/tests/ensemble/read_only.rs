//! A member without a quorum that serves readers (`readonlymode.enabled`): accepted clients,
//! replies, monitoring, and the return of the quorum. Each is compared with a Java server in the
//! same state.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::Duration;

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::clients::connection::{ConnectRequest, Connection};
use oxkeeper_compat_tests::clients::four_letter::{COMMANDS, ComparisonMode, bytes, normalized};
use oxkeeper_compat_tests::clients::http;
use oxkeeper_compat_tests::clients::mask::{Masks, session_password};
use oxkeeper_compat_tests::clients::wire::{Request, Writer, acl, op, open, render_reply, request};
use oxkeeper_compat_tests::comparisons::script_runner::{ScriptRunner, differences};
use oxkeeper_compat_tests::servers::ensemble::{Ensemble, Mode, Plan, server_under_test};
use oxkeeper_compat_tests::servers::subject::Subject::Java39;
use oxkeeper_compat_tests::servers::subject::{Subject, class_path, four_letter, free_port};
use oxkeeper_compat_tests::servers::tools::short_lived_java;
use oxkeeper_compat_tests::support::paths::{target_directory, workspace};
use oxkeeper_testkit::ChildGuard;

/// Three voters. The last one leads at first, and the first one is later isolated.
type Members = [Subject; 3];

const ISOLATED: usize = 0;
const LEADER: usize = 2;

/// Starts the ensemble and returns the port of the first member's AdminServer.
fn start(name: &str, members: Members, local_sessions: bool) -> (Ensemble, u16) {
    let mut plan = Plan::new(&members, &[])
        .line("localSessionsEnabled", if local_sessions { "true" } else { "false" });
    plan.options.lines.retain(|(key, _)| key != "forceSync");
    plan.options = plan.options.property("readonlymode.enabled", "true");
    let mut ensemble = Ensemble::new(name, &plan.line("forceSync", "no"));
    let port = free_port();
    let isolated = &mut ensemble.members[ISOLATED].server;
    for (key, value) in [
        ("enableServer", "true"),
        ("serverPort", &port.to_string()),
        ("serverAddress", "127.0.0.1"),
    ] {
        isolated.options.lines.push((format!("admin.{key}"), value.to_owned()));
    }
    isolated.write_configuration();
    ensemble.start_with_leader(LEADER);
    (ensemble, port)
}

/// Creates the nodes that the member then serves, and a session known to the ensemble if sessions
/// are global.
fn create_initial_data(ensemble: &mut Ensemble, local_sessions: bool) -> Option<(i64, Vec<u8>)> {
    let mut client = ScriptRunner::begin(ensemble.address(ISOLATED));
    client.connect("known");
    client.call("known", &request::create("/a", "data"));
    client.call("known", &request::create("/a/b", ""));
    if !local_sessions {
        client.call("known", &request::create_flags("/a/e", 1));
    }
    client.call(
        "known",
        &request::create_acl("/a/mine", &[acl(31, "digest", "u:I5EQs3Ox9sBVZrFIAFxQaAJfXuQ=")]),
    );
    client.call("known", &request::path(op::SYNC, "/"));
    let line = client.connections.get("known").expect("a session");
    (!local_sessions).then(|| (line.session, line.password.clone()))
}

/// Stops the other members and waits until the first one is read-only.
fn isolate(ensemble: &mut Ensemble) {
    for index in ISOLATED + 1..=LEADER {
        ensemble.kill(index);
    }
    ensemble.wait_until("a read-only server", || ensemble.mode(ISOLATED) == Some(Mode::ReadOnly));
}

fn read_only_connect() -> ConnectRequest {
    ConnectRequest { read_only: Some(1), ..ConnectRequest::default() }
}

fn write_requests() -> Vec<Request> {
    vec![
        request::create("/new", "x"),
        request::create_flags("/new", 1),
        request::create2("/new", "x"),
        request::create_as(op::CREATE_CONTAINER, "/new", None, &open(), 4),
        request::create_ttl("/new", &open(), 5, 1000),
        request::delete("/a/b", -1),
        request::set_data("/a", Some(b"x"), -1),
        request::set_data("/nowhere", Some(b"x"), -1),
        request::set_acl("/a", &open(), -1),
        request::path(op::SYNC, "/"),
        request::multi(op::MULTI, &[request::create("/new", "x"), request::delete("/a/b", -1)]),
        request::multi(op::MULTI, &[]),
        Request::raw(
            op::RECONFIG,
            "of nobody",
            Writer::new().string("").string("").string("").long(-1),
        ),
        // Undecodable, but refused before decoding.
        Request::raw(op::CREATE, "without a body", Writer::new()),
        Request::raw(op::MULTI, "of rubbish", Writer::new().int(7)),
    ]
}

fn read_requests() -> Vec<Request> {
    vec![
        request::read(op::DATA, "/a", true),
        request::read(op::EXISTS, "/a/b", true),
        request::read(op::EXISTS, "/nowhere", true),
        request::read(op::CHILDREN, "/a", true),
        request::read(op::CHILDREN2, "/", false),
        request::read(op::DATA, "/a/mine", false),
        request::path(op::ACL, "/a"),
        request::path(op::EPHEMERALS, "/"),
        request::path(op::ALL_CHILDREN_NUMBER, "/"),
        request::without_body(op::WHO_AM_I),
        request::add_watch("/a", 1),
        request::set_watches(0, &[&["/a"], &[], &["/a"]]),
        request::watches(op::CHECK_WATCHES, "/a", 2),
        request::watches(op::REMOVE_WATCHES, "/a", 1),
        request::multi(
            op::MULTI_READ,
            &[request::read(op::DATA, "/a", false), request::read(op::CHILDREN, "/nowhere", false)],
        ),
    ]
}

/// Tries to connect in different ways and with different sessions.
fn connect_variants(
    client: &mut ScriptRunner,
    global_session: Option<&(i64, Vec<u8>)>,
    local_sessions: bool,
) {
    for read_only in [None, Some(0)] {
        client.note(format!("read-only byte {read_only:?}"));
        client.connect_with("stranger", &ConnectRequest { read_only, ..ConnectRequest::default() });
    }
    client.note("a reader with a later zxid");
    client
        .connect_with("ahead", &ConnectRequest { last_zxid_seen: i64::MAX, ..read_only_connect() });
    if let Some((session, password)) = global_session {
        client.names.name_session(*session, "known");
        client.note("a session of the ensemble");
        client.connect_with(
            "known",
            &ConnectRequest {
                session: *session,
                password: Some(password.clone()),
                ..read_only_connect()
            },
        );
        client.note("a session of the ensemble, wrong password");
        client.connect_with(
            "known",
            &ConnectRequest {
                session: *session,
                password: Some(vec![7; 16]),
                ..read_only_connect()
            },
        );
    }
    client.note("an unknown session");
    let session = 0x0300_0000_0000_0007;
    client.names.name_session(session, "unknown");
    client.connect_with(
        "unknown",
        &ConnectRequest { session, password: Some(vec![7; 16]), ..read_only_connect() },
    );
    client.connect_with(
        "unknown",
        &ConnectRequest {
            session,
            password: Some(session_password(session).to_vec()),
            ..read_only_connect()
        },
    );
    if client.connections.contains_key("unknown") {
        client.call("unknown", &request::read(op::EXISTS, "/a", false));
    }
    if local_sessions {
        client.note("a new session, and its resumption");
        client.connect_with("new", &read_only_connect());
        let Some(line) = client.connections.get("new") else { return };
        let session = line.session;
        let password = Some(line.password.clone());
        client.connect_with(
            "again",
            &ConnectRequest { session, password, timeout_ms: 5000, ..read_only_connect() },
        );
        client.expect_close("new");
        client.drain("again");
        client.call("again", &request::without_body(op::CLOSE_SESSION));
        client.expect_close("again");
        client.note("a silent session expires");
        client.connect_with("silent", &ConnectRequest { timeout_ms: 1000, ..read_only_connect() });
        client.expect_close("silent");
    }
}

/// Comes last, since Java keeps the connection, which other replies would show.
fn refused_session(client: &mut ScriptRunner) {
    client.note("a new session");
    let mut connection = Connection::open(client.address).expect("a server");
    connection.send(&read_only_connect().frame());
    let answer = connection.receive(Duration::from_secs(8));
    let text = answer.map_or_else(
        |failure| format!("{failure:?}"),
        |frame| render_reply(op::PING, &frame, &client.names),
    );
    client.note(format!("< new {text}"));
}

/// Opens a session. Without local sessions, the member accepts only clients with an unknown
/// session.
fn open_session(client: &mut ScriptRunner, name: &str, local_sessions: bool) {
    let session = 0x0300_0000_0000_0009;
    let unknown = ConnectRequest {
        session,
        password: Some(session_password(session).to_vec()),
        ..read_only_connect()
    };
    client.names.name_session(session, "unknown, too");
    client.connect_with(name, &if local_sessions { read_only_connect() } else { unknown });
}

fn script_runner(
    ensemble: &Ensemble,
    global_session: Option<&(i64, Vec<u8>)>,
    local_sessions: bool,
) -> ScriptRunner {
    let mut client = ScriptRunner::begin(ensemble.address(ISOLATED));
    client.names = Masks::new(0);
    open_session(&mut client, "reader", local_sessions);
    let zxid =
        client.call_with_xid("reader", -2, &request::ping()).map_or(0, |reply| reply.header.zxid);
    client.names.set_base_zxid(zxid);
    client.transcript.clear();
    for request in read_requests().iter().chain(&write_requests()).chain(&read_requests()) {
        client.call("reader", request);
    }
    client.note("with another identity");
    client.call_with_xid("reader", -4, &request::auth("digest", b"u:p"));
    client.call("reader", &request::read(op::DATA, "/a/mine", false));
    connect_variants(&mut client, global_session, local_sessions);
    client
}

/// Returns the replies to the four-letter commands, and values that the masks hide but that must
/// not differ.
fn four_letter_responses(ensemble: &Ensemble) -> Vec<String> {
    let mut lines = Vec::new();
    let call = |command: &'static str| {
        four_letter(ensemble.address(ISOLATED), &bytes(command))
            .unwrap_or_else(|error| format!("{:?}", error.kind()))
    };
    for (command, shape) in COMMANDS {
        lines.push(format!("({command})"));
        // `metrics` compares rows that only Java has.
        if *command != "mntr" {
            lines.extend(
                normalized(*shape, &call(command)).into_iter().map(|line| format!("< {line}")),
            );
        }
    }
    let exact = |command, prefixes: &[&str]| -> Vec<String> {
        let text = call(command);
        let is_wanted = |line: &&str| prefixes.iter().any(|prefix| line.starts_with(prefix));
        let mut found: Vec<String> =
            text.lines().filter(is_wanted).map(|line| format!("< {line}")).collect();
        found.sort();
        found
    };
    const UNMASKED_LINES: [(&str, &[&str]); 3] = [
        ("srvr", &["Mode: ", "READ-ONLY", "Node count: "]),
        (
            "mntr",
            &[
                "zk_server_state",
                "zk_peer_state",
                "zk_quorum_size",
                "zk_global_sessions",
                "zk_local_sessions",
                "zk_ephemerals_count",
                "zk_znode_count",
            ],
        ),
        (
            "conf",
            &[
                "serverId",
                "initLimit",
                "electionAlg",
                "electionPort",
                "quorumPort",
                "peerType",
                "membership",
                "version",
            ],
        ),
    ];
    for (command, prefixes) in UNMASKED_LINES {
        lines.push(format!("(of {command})"));
        lines.extend(exact(command, prefixes));
    }
    ensemble.assert_dump_lists_each_connection(ISOLATED);
    lines.push("(of dump)".to_owned());
    // The number of buckets depends on timing.
    let sets =
        exact("dump", &["Local Session Sets", "Global Sessions", "Sessions with Ephemerals"]);
    lines.extend(sets.into_iter().map(|line| {
        line.split_once(")/(").map_or(line.clone(), |(_, sessions)| format!("< Local ({sessions}"))
    }));
    lines
}

/// Returns the AdminServer's pages that contain the role.
fn admin_responses(port: u16) -> Vec<String> {
    let mut lines = Vec::new();
    for page in ["isro", "ruok", "leader", "voting_view", "zabstate", "observers", "dump"] {
        lines.push(format!("(page {page})"));
        let text = http::get(port, &format!("/commands/{page}"))
            .map_or_else(|error| error.to_string(), |answer| answer.text());
        lines.extend(
            normalized(ComparisonMode::Numbers, &text).into_iter().map(|line| format!("< {line}")),
        );
    }
    lines
}

/// Returns all observations that must be equal, in order.
fn observe(name: &str, members: Members, local_sessions: bool) -> Vec<String> {
    let (mut ensemble, port) = start(name, members, local_sessions);
    let global_session = create_initial_data(&mut ensemble, local_sessions);
    isolate(&mut ensemble);
    let mut client = script_runner(&ensemble, global_session.as_ref(), local_sessions);
    assert!(
        !client.is_unresponsive(),
        "{name}: the member stopped answering\n{}",
        client.transcript.join("\n")
    );
    client.transcript.extend(four_letter_responses(&ensemble));
    client.transcript.extend(admin_responses(port));
    if !local_sessions {
        refused_session(&mut client);
    }
    // Starts a second member, which restores the quorum.
    ensemble.start(LEADER);
    ensemble.wait_for_leader();
    ensemble.wait_until("the end of read-only mode", || {
        matches!(ensemble.mode(ISOLATED), Some(Mode::Leader | Mode::Follower))
    });
    client.note("a leader was found");
    client.expect_close("reader");
    if let Some((session, password)) = global_session {
        client.note("the ensemble's session is still open");
        client.connect_with(
            "known",
            &ConnectRequest { session, password: Some(password), ..read_only_connect() },
        );
    }
    client.connect_with("writer", &read_only_connect());
    let created = client.call("writer", &request::create("/after", "x"));
    assert_eq!(
        created.map(|reply| reply.header.error),
        Some(0),
        "{name}: {}",
        client.transcript.join("\n")
    );
    // Both ensembles began this epoch after different zxids.
    let last = client.transcript.pop().expect("a reply");
    client.note(last.split(" z").next().unwrap_or_default());
    client.transcript
}

fn compare(name: &str, members: Members, local_sessions: bool) {
    let (java_output, subject_output) = std::thread::scope(|scope| {
        let expected =
            scope.spawn(|| observe(&format!("reference of {name}"), [Java39; 3], local_sessions));
        let subject_output = observe(name, members, local_sessions);
        (expected.join().expect("the reference"), subject_output)
    });
    let found = differences(&java_output, &subject_output);
    println!("  {} lines compared", java_output.len());
    assert!(found.is_empty(), "{name}\n{}", found.concat());
}

cases!(
    read_only_mode_matches_zookeeper,
    compare,
    [
        oxkeeper_java39_led_by_java39_with_local_sessions(
            [server_under_test(), Java39, Java39],
            true
        ),
        #[ignore = "part of the release check"]
        all_oxkeeper_with_local_sessions([server_under_test(); 3], true),
        #[ignore = "part of the release check"]
        all_oxkeeper_with_global_sessions([server_under_test(); 3], false),
        #[ignore = "part of the release check"]
        oxkeeper_java39_led_by_java39_with_global_sessions(
            [server_under_test(), Java39, Java39],
            false
        ),
    ]
);

/// Returns the lines of a client's output. They are sorted, since one thread prints events while
/// another prints the rest.
fn sorted_output(command: &mut Command) -> Vec<String> {
    let output = command
        .stdin(Stdio::null())
        .output()
        .unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let text = String::from_utf8_lossy(&output.stdout).into_owned()
        + &String::from_utf8_lossy(&output.stderr);
    // cli_mt prints an event and the end of its line apart, so this line can come between them.
    let text = text.replace("Creating [", "\nCreating [");
    // Log lines begin with a time.
    let is_wanted = |line: &&str| {
        !line.is_empty()
            && !line.starts_with(|c: char| c.is_ascii_digit())
            && !line.starts_with("time = ")
    };
    let mut lines: Vec<String> = text.lines().filter(is_wanted).map(str::to_owned).collect();
    lines.sort();
    lines
}

fn zk_cli(hosts: &str, arguments: &[&str]) -> Vec<String> {
    let mut command = short_lived_java(Java39);
    command.args(["-cp", &class_path(Java39)]);
    command.arg(workspace().join("compat-tests/clients/zkcli/WholeLines.java"));
    sorted_output(command.args(["-server", hosts, "-r"]).args(arguments))
}

fn cli_mt(hosts: &str, arguments: &str) -> Vec<String> {
    sorted_output(
        Command::new("/usr/lib/zookeeper/bin/cli_mt").args(["-h", hosts, "-r", "-c", arguments]),
    )
}

/// Runs the Java, C and kazoo clients on a member that has never had a quorum, then lets kazoo find
/// a leader.
fn run_real_clients(name: &str, subject: Subject) -> Vec<String> {
    let mut plan = Plan::new(&[subject; 3], &[]).line("localSessionsEnabled", "true");
    plan.options = plan.options.property("readonlymode.enabled", "true");
    let mut ensemble = Ensemble::new(name, &plan);
    ensemble.start(ISOLATED);
    assert_eq!(ensemble.mode(ISOLATED), Some(Mode::ReadOnly));
    let hosts = ensemble.address(ISOLATED).to_string();
    let mut lines = Vec::new();
    for arguments in [&["ls", "/"][..], &["create", "/x", "y"]] {
        lines.push(format!("(zkCli {arguments:?})"));
        lines.extend(zk_cli(&hosts, arguments));
    }
    for arguments in ["ls /", "create /x y"] {
        lines.push(format!("(cli_mt {arguments})"));
        lines.extend(cli_mt(&hosts, arguments));
    }
    lines.push("(kazoo)".to_owned());
    let clients = target_directory().join("clients/venv/bin/python");
    assert!(clients.exists(), "{} is missing: run `cargo xtask prerequisites`", clients.display());
    let mut command = Command::new(&clients);
    command
        .args(["-B", "clients/kazoo/reader.py"])
        .arg(ensemble.addresses().iter().map(ToString::to_string).collect::<Vec<_>>().join(","))
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .stdout(Stdio::piped())
        .stderr(Stdio::null());
    let mut kazoo = ChildGuard::spawn(&mut command);
    for line in BufReader::new(kazoo.stdout.take().expect("piped")).lines() {
        let line = line.expect("text");
        if line == "waiting" {
            ensemble.spawn(ISOLATED + 1);
        }
        lines.push(format!("< {line}"));
    }
    assert!(kazoo.wait_for_exit().success(), "{lines:?}");
    assert_eq!(lines.last().map(String::as_str), Some("< created"));
    lines.iter().map(|line| line.replace(&hosts, "(server)")).collect()
}

#[test]
fn real_clients_use_read_only_mode_until_the_quorum_returns() {
    let (java_output, subject_output) = std::thread::scope(|scope| {
        let expected = scope.spawn(|| run_real_clients("reference of readers", Java39));
        let subject_output = run_real_clients("readers", server_under_test());
        (expected.join().expect("the reference"), subject_output)
    });
    assert_eq!(java_output, subject_output);
    for line in ["[zookeeper]", "Not a read-only call: /x", "[/x y]: rc = -119"] {
        assert!(
            subject_output.iter().any(|printed| printed == line),
            "{line} is not in {subject_output:#?}"
        );
    }
}
