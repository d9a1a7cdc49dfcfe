//! A member without a quorum that serves readers (`readonlymode.enabled`): accepted clients,
//! replies, monitoring, and the return of the quorum. Each is compared with a Java server in the
//! same state.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::Duration;

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::connection::{Connect, Connection};
use oxkeeper_compat_tests::conversation::{Conversation, differences};
use oxkeeper_compat_tests::ensemble::{Ensemble, Mode, Plan, ours};
use oxkeeper_compat_tests::four_letter::{Shape, WORDS, bytes, normalized};
use oxkeeper_compat_tests::http;
use oxkeeper_compat_tests::mask::{Names, session_password};
use oxkeeper_compat_tests::subject::Subject::Java39;
use oxkeeper_compat_tests::subject::{
    Subject, class_path, four_letter, free_port, target_directory, workspace,
};
use oxkeeper_compat_tests::tools::short_lived_java;
use oxkeeper_compat_tests::wire::{Request, Writer, acl, op, open, render_reply, request};
use oxkeeper_testkit::ChildGuard;

/// Three voters. The last one leads at first, and the first one is later isolated.
type Members = [Subject; 3];

const LEFT: usize = 0;
const LEADER: usize = 2;

/// Starts the ensemble and returns the port of the first member's AdminServer.
fn start(name: &str, members: Members, local_sessions: bool) -> (Ensemble, u16) {
    let mut plan = Plan::new(&members, &[])
        .line("localSessionsEnabled", if local_sessions { "true" } else { "false" });
    plan.options.lines.retain(|(key, _)| key != "forceSync");
    plan.options = plan.options.property("readonlymode.enabled", "true");
    let mut ensemble = Ensemble::new(name, &plan.line("forceSync", "no"));
    let port = free_port();
    let left = &mut ensemble.members[LEFT].server;
    for (key, value) in [
        ("enableServer", "true"),
        ("serverPort", &port.to_string()),
        ("serverAddress", "127.0.0.1"),
    ] {
        left.options.lines.push((format!("admin.{key}"), value.to_owned()));
    }
    left.write_configuration();
    ensemble.start_led_by(LEADER);
    (ensemble, port)
}

/// Creates the nodes that the member then serves, and a session known to the ensemble if sessions
/// are global.
fn history(ensemble: &mut Ensemble, local_sessions: bool) -> Option<(i64, Vec<u8>)> {
    let mut client = Conversation::begin(ensemble.address(LEFT));
    client.connect("known");
    client.ask("known", &request::create("/a", "data"));
    client.ask("known", &request::create("/a/b", ""));
    if !local_sessions {
        client.ask("known", &request::create_flags("/a/e", 1));
    }
    client.ask(
        "known",
        &request::create_acl("/a/mine", &[acl(31, "digest", "u:I5EQs3Ox9sBVZrFIAFxQaAJfXuQ=")]),
    );
    client.ask("known", &request::path(op::SYNC, "/"));
    let line = client.connections.get("known").expect("a session");
    Some((line.session, line.password.clone())).filter(|_| !local_sessions)
}

/// Stops the other members and waits until the first one is read-only.
fn isolate(ensemble: &mut Ensemble) {
    (LEFT + 1..=LEADER).for_each(|index| ensemble.kill(index));
    ensemble.wait_until("a read-only server", || ensemble.mode(LEFT) == Some(Mode::ReadOnly));
}

fn as_reader() -> Connect {
    Connect { read_only: Some(1), ..Connect::default() }
}

fn refused() -> Vec<Request> {
    let mine = open();
    vec![
        request::create("/new", "x"),
        request::create_flags("/new", 1),
        request::create2("/new", "x"),
        request::create_as(op::CREATE_CONTAINER, "/new", None, &mine, 4),
        request::create_ttl("/new", &mine, 5, 1000),
        request::delete("/a/b", -1),
        request::set_data("/a", Some(b"x"), -1),
        request::set_data("/nowhere", Some(b"x"), -1),
        request::set_acl("/a", &mine, -1),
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

fn answered() -> Vec<Request> {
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
        request::bare(op::WHO_AM_I),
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
    client: &mut Conversation,
    known: Option<&(i64, Vec<u8>)>,
    local_sessions: bool,
) {
    for read_only in [None, Some(0)] {
        client.note(format!("read-only byte {read_only:?}"));
        client.connect_with("stranger", &Connect { read_only, ..Connect::default() });
    }
    client.note("a reader with a later zxid");
    client.connect_with("ahead", &Connect { last_zxid_seen: i64::MAX, ..as_reader() });
    if let Some((session, password)) = known {
        client.names.name_session(*session, "known");
        client.note("a session of the ensemble");
        client.connect_with(
            "known",
            &Connect { session: *session, password: Some(password.clone()), ..as_reader() },
        );
        client.note("a session of the ensemble, wrong password");
        client.connect_with(
            "known",
            &Connect { session: *session, password: Some(vec![7; 16]), ..as_reader() },
        );
    }
    client.note("an unknown session");
    let session = 0x0300_0000_0000_0007;
    client.names.name_session(session, "unknown");
    client
        .connect_with("unknown", &Connect { session, password: Some(vec![7; 16]), ..as_reader() });
    client.connect_with(
        "unknown",
        &Connect { session, password: Some(session_password(session).to_vec()), ..as_reader() },
    );
    if client.connections.contains_key("unknown") {
        client.ask("unknown", &request::read(op::EXISTS, "/a", false));
    }
    if local_sessions {
        client.note("a new session, and its resumption");
        client.connect_with("new", &as_reader());
        let Some(line) = client.connections.get("new") else { return };
        let (session, password) = (line.session, Some(line.password.clone()));
        client
            .connect_with("again", &Connect { session, password, timeout_ms: 5000, ..as_reader() });
        client.expect_close("new");
        client.drain("again");
        client.ask("again", &request::bare(op::CLOSE_SESSION));
        client.expect_close("again");
        client.note("a silent session expires");
        client.connect_with("silent", &Connect { timeout_ms: 1000, ..as_reader() });
        client.expect_close("silent");
    }
}

/// Comes last, since Java keeps the connection, which other replies would show.
fn refused_session(client: &mut Conversation) {
    client.note("a new session");
    let mut connection = Connection::open(client.address).expect("a server");
    connection.send(&as_reader().frame());
    let answer = connection.receive(Duration::from_secs(8));
    let text = answer.map_or_else(
        |failure| format!("{failure:?}"),
        |frame| render_reply(op::PING, &frame, &client.names),
    );
    client.note(format!("< new {text}"));
}

/// Opens a session. Without local sessions, the member accepts only clients with an unknown
/// session.
fn come_in(client: &mut Conversation, name: &str, local_sessions: bool) {
    let session = 0x0300_0000_0000_0009;
    let unknown =
        Connect { session, password: Some(session_password(session).to_vec()), ..as_reader() };
    client.names.name_session(session, "unknown, too");
    client.connect_with(name, &if local_sessions { as_reader() } else { unknown });
}

fn conversation(
    ensemble: &Ensemble,
    known: Option<&(i64, Vec<u8>)>,
    local_sessions: bool,
) -> Conversation {
    let mut client = Conversation::begin(ensemble.address(LEFT));
    client.names = Names::new(0);
    come_in(&mut client, "reader", local_sessions);
    let zxid = client.ask_as("reader", -2, &request::ping()).map_or(0, |reply| reply.header.zxid);
    client.names.set_base(zxid);
    client.transcript.clear();
    for request in answered().iter().chain(&refused()).chain(&answered()) {
        client.ask("reader", request);
    }
    client.note("with another identity");
    client.ask_as("reader", -4, &request::auth("digest", b"u:p"));
    client.ask("reader", &request::read(op::DATA, "/a/mine", false));
    connect_variants(&mut client, known, local_sessions);
    client
}

/// Returns the replies to the four-letter words, and values that the masks hide but that must not
/// differ.
fn words(ensemble: &Ensemble) -> Vec<String> {
    let mut lines = Vec::new();
    let ask = |word: &'static str| {
        four_letter(ensemble.address(LEFT), &bytes(word))
            .unwrap_or_else(|error| format!("{:?}", error.kind()))
    };
    for (word, shape) in WORDS {
        lines.push(format!("({word})"));
        // `metrics` compares rows that only Java has.
        if *word != "mntr" {
            lines
                .extend(normalized(*shape, &ask(word)).into_iter().map(|line| format!("< {line}")));
        }
    }
    let exact = |word, begins: &[&str]| -> Vec<String> {
        let text = ask(word);
        let is_wanted = |line: &&str| begins.iter().any(|begin| line.starts_with(begin));
        let mut found: Vec<String> =
            text.lines().filter(is_wanted).map(|line| format!("< {line}")).collect();
        found.sort();
        found
    };
    const EXACTLY: [(&str, &[&str]); 3] = [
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
    for (word, begins) in EXACTLY {
        lines.push(format!("(of {word})"));
        lines.extend(exact(word, begins));
    }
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
fn pages(port: u16) -> Vec<String> {
    let mut lines = Vec::new();
    for page in ["isro", "ruok", "leader", "voting_view", "zabstate", "observers", "dump"] {
        lines.push(format!("(page {page})"));
        let text = http::get(port, &format!("/commands/{page}"))
            .map_or_else(|error| error.to_string(), |answer| answer.text());
        lines.extend(normalized(Shape::Numbers, &text).into_iter().map(|line| format!("< {line}")));
    }
    lines
}

/// Returns all observations that must be equal, in order.
fn observe(name: &str, members: Members, local_sessions: bool) -> Vec<String> {
    let (mut ensemble, port) = start(name, members, local_sessions);
    let known = history(&mut ensemble, local_sessions);
    isolate(&mut ensemble);
    let mut client = conversation(&ensemble, known.as_ref(), local_sessions);
    assert!(
        !client.is_lost(),
        "{name}: the member stopped answering\n{}",
        client.transcript.join("\n")
    );
    let (words, pages) = (words(&ensemble), pages(port));
    client.transcript.extend(words);
    client.transcript.extend(pages);
    if !local_sessions {
        refused_session(&mut client);
    }
    // Starts a second member, which restores the quorum.
    ensemble.start(LEADER);
    ensemble.wait_for_leader();
    ensemble.wait_until("the end of read-only mode", || {
        matches!(ensemble.mode(LEFT), Some(Mode::Leader | Mode::Follower))
    });
    client.note("a leader was found");
    client.expect_close("reader");
    if let Some((session, password)) = known {
        client.note("the ensemble's session is still open");
        client.connect_with("known", &Connect { session, password: Some(password), ..as_reader() });
    }
    client.connect_with("writer", &as_reader());
    let created = client.ask("writer", &request::create("/after", "x"));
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
    let (theirs, mine) = std::thread::scope(|scope| {
        let expected =
            scope.spawn(|| observe(&format!("reference of {name}"), [Java39; 3], local_sessions));
        let mine = observe(name, members, local_sessions);
        (expected.join().expect("the reference"), mine)
    });
    let found = differences(&theirs, &mine);
    println!("  {} lines compared", theirs.len());
    assert!(found.is_empty(), "{name}\n{}", found.concat());
}

cases!(read_only_mode_matches_zookeeper, compare, {
    oxkeeper_java39_led_by_java39_with_local_sessions([ours(), Java39, Java39], true),
    #[ignore = "soak"]
    all_oxkeeper_with_local_sessions([ours(); 3], true),
    #[ignore = "soak"]
    all_oxkeeper_with_global_sessions([ours(); 3], false),
    #[ignore = "soak"]
    oxkeeper_java39_led_by_java39_with_global_sessions([ours(), Java39, Java39], false),
});

/// Returns the lines of a client's output. They are sorted, since one thread prints events while
/// another prints the rest.
fn words_of(command: &mut Command) -> Vec<String> {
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

fn zk_cli(hosts: &str, words: &[&str]) -> Vec<String> {
    let mut command = short_lived_java(Java39);
    command.args(["-cp", &class_path(Java39)]);
    command.arg(workspace().join("compat-tests/clients/zkcli/WholeLines.java"));
    words_of(command.args(["-server", hosts, "-r"]).args(words))
}

fn cli_mt(hosts: &str, words: &str) -> Vec<String> {
    words_of(Command::new("/usr/lib/zookeeper/bin/cli_mt").args(["-h", hosts, "-r", "-c", words]))
}

/// Runs the Java, C and kazoo clients on a member that has never had a quorum, then lets kazoo find
/// a leader.
fn clients_see(name: &str, subject: Subject) -> Vec<String> {
    let mut plan = Plan::new(&[subject; 3], &[]).line("localSessionsEnabled", "true");
    plan.options = plan.options.property("readonlymode.enabled", "true");
    let mut ensemble = Ensemble::new(name, &plan);
    ensemble.start(LEFT);
    assert_eq!(ensemble.mode(LEFT), Some(Mode::ReadOnly));
    let hosts = ensemble.address(LEFT).to_string();
    let mut lines = Vec::new();
    for words in [&["ls", "/"][..], &["create", "/x", "y"]] {
        lines.push(format!("(zkCli {words:?})"));
        lines.extend(zk_cli(&hosts, words));
    }
    for words in ["ls /", "create /x y"] {
        lines.push(format!("(cli_mt {words})"));
        lines.extend(cli_mt(&hosts, words));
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
            ensemble.spawn(LEFT + 1);
        }
        lines.push(format!("< {line}"));
    }
    assert!(kazoo.wait_for_exit().success(), "{lines:?}");
    assert_eq!(lines.last().map(String::as_str), Some("< created"));
    lines.iter().map(|line| line.replace(&hosts, "(server)")).collect()
}

#[test]
fn real_clients_read_without_a_leader_and_find_one() {
    let (theirs, mine) = std::thread::scope(|scope| {
        let expected = scope.spawn(|| clients_see("reference of readers", Java39));
        let mine = clients_see("readers", ours());
        (expected.join().expect("the reference"), mine)
    });
    assert_eq!(theirs, mine);
    for line in ["[zookeeper]", "Not a read-only call: /x", "[/x y]: rc = -119"] {
        assert!(mine.iter().any(|printed| printed == line), "{line} is not in {mine:#?}");
    }
}
