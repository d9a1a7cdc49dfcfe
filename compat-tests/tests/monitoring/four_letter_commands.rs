//! Compares the four-letter commands of Java 3.9.6 and another server after the same requests.

use std::collections::BTreeMap;

use oxkeeper_compat_tests::clients::connection::Connection;
use oxkeeper_compat_tests::clients::four_letter::{COMMANDS, ComparisonMode, bytes, normalized};
use oxkeeper_compat_tests::clients::wire::{acl, op, request};
use oxkeeper_compat_tests::comparisons::script_runner::ScriptRunner;
use oxkeeper_compat_tests::servers::subject::{Options, Server, Subject, four_letter};
use oxkeeper_testkit::TIMEOUT;

/// Creates sessions, watches, ephemerals, and more than 128 transactions to report.
fn send_sample_requests(client: &mut ScriptRunner) {
    client.connect("a");
    client.connect("b");
    client.call("a", &request::create("/words", "data"));
    client.call("a", &request::create_flags("/words/e", 1));
    client.call("b", &request::create_flags("/words/f", 1));
    let many: Vec<_> = (0..300).map(|_| request::set_data("/words", Some(b"x"), -1)).collect();
    client.pipeline("a", &many);
    for name in ["a", "b"] {
        client.call(name, &request::read(op::DATA, "/words", true));
        client.call(name, &request::read(op::EXISTS, "/none", true));
        client.call(name, &request::read(op::CHILDREN, "/words", true));
        client.call(name, &request::add_watch("/words/e", 0));
        client.call(name, &request::add_watch("/", 1));
        client.drain(name);
    }
}

fn call(server: &Server, bytes: &[u8]) -> String {
    four_letter(server.address(), bytes).unwrap_or_else(|error| format!("{:?}", error.kind()))
}

/// Returns the replies to all commands, before and after some requests.
fn responses(subject: Subject) -> BTreeMap<String, Vec<String>> {
    let server = Server::start(subject, &Options::test_defaults());
    let mut responses = BTreeMap::new();
    for (command, shape) in COMMANDS {
        responses.insert(
            format!("{command}, nothing has happened"),
            normalized(*shape, &call(&server, &bytes(command))),
        );
    }
    let mut client = ScriptRunner::begin(server.address());
    send_sample_requests(&mut client);
    assert!(!client.is_unresponsive());
    for (command, shape) in COMMANDS {
        responses.insert(
            format!("{command}, with a history"),
            normalized(*shape, &call(&server, &bytes(command))),
        );
    }
    for line in ["Mode: ", "Node count: ", "Zxid: ", "Outstanding: "] {
        let text = call(&server, b"srvr");
        let found: Vec<String> =
            text.lines().filter(|found| found.starts_with(line)).map(str::to_owned).collect();
        responses.insert(format!("srvr, the line {line}"), found);
    }
    // A connection whose watches have fired still counts. One that has removed them does not.
    for (name, last) in [
        ("fired", request::set_data("/words", Some(b"y"), -1)),
        ("removed", request::watches(op::REMOVE_WATCHES, "/words", 2)),
    ] {
        client.connect(name);
        client.call(name, &request::read(op::DATA, "/words", true));
        client.call(name, &last);
        for (command, shape) in COMMANDS.iter().filter(|(command, _)| command.starts_with("wch")) {
            let text = call(&server, &bytes(command));
            responses.insert(format!("{command}, {name}"), normalized(*shape, &text));
        }
    }
    client.drain("b");
    for (name, sent) in [
        ("a word and a line end", &b"ruok\r\n"[..]),
        ("a word and more", b"ruokxxxxxxxx"),
        ("upper case", b"RUOK"),
        ("no word", b"abcd"),
        ("stmk", b"stmk\0\0\0\0\0\0\x01\x32"),
        ("gtmk after stmk", b"gtmk"),
    ] {
        responses.insert(name.to_owned(), normalized(ComparisonMode::Exact, &call(&server, sent)));
    }
    // A command that arrives in two parts.
    let mut connection = Connection::open(server.address()).expect("open");
    connection.send(b"ru");
    std::thread::sleep(std::time::Duration::from_millis(100));
    connection.send(b"ok");
    let _ = connection.receive(TIMEOUT);
    responses.insert(
        "a word in two pieces".to_owned(),
        vec![connection.incomplete_frame().escape_ascii().to_string()],
    );
    // On a connection with a session, a command is the length of a frame.
    client.send("b", b"ruok", "ruok");
    client.expect_close("b");
    responses.insert(
        "a word within a session".to_owned(),
        client.transcript.split_off(client.transcript.len() - 1),
    );
    responses
}

/// Returns the reply to each command under each whitelist.
fn whitelist_responses(subject: Subject) -> BTreeMap<String, Vec<String>> {
    let mut responses = BTreeMap::new();
    for list in [
        None,
        Some(""),
        Some("ruok"),
        Some(" stat , mntr,wchs "),
        Some("*"),
        Some("ruok,nonsense"),
        Some("RUOK"),
    ] {
        let options = match list {
            None => Options::default(),
            Some(list) => Options::default().line("4lw.commands.whitelist", list),
        };
        let server = Server::start(subject, &options);
        for (command, shape) in COMMANDS {
            let text = call(&server, &bytes(command));
            let is_refused = text.contains("not executed");
            let shape = if is_refused { ComparisonMode::Exact } else { *shape };
            responses.insert(format!("{command} under {list:?}"), normalized(shape, &text));
        }
        // An allowed `stmk` waits for the mask.
        if list != Some("*") {
            responses.insert(
                format!("stmk without a mask under {list:?}"),
                vec![call(&server, b"stmk")],
            );
        }
    }
    let options = Options::default().property("readonlymode.enabled", "true");
    let server = Server::start(subject, &options);
    responses.insert("isro in read-only mode".to_owned(), vec![call(&server, b"isro")]);
    responses
}

fn compare(subject: Subject, known: &[&str]) {
    let both = |responses: fn(Subject) -> BTreeMap<String, Vec<String>>| {
        let (mut reference, mut other) = (responses(Subject::Java39), responses(subject));
        for key in known {
            let pair = (reference.remove(*key), other.remove(*key));
            assert!(
                pair == (None, None) || pair.0 != pair.1,
                "{key} no longer differs: remove it from the list"
            );
        }
        (reference, other)
    };
    let mut report = String::new();
    let mut compared = 0;
    for (reference, other) in [both(responses), both(whitelist_responses)] {
        assert_eq!(reference.len(), other.len());
        compared += reference.len();
        for (key, java_result) in &reference {
            let oxkeeper_result = &other[key];
            if java_result != oxkeeper_result {
                report += &format!("== {key}\n");
                for line in java_result.iter().filter(|line| !oxkeeper_result.contains(line)) {
                    report += &format!("  reference {line}\n");
                }
                for line in oxkeeper_result.iter().filter(|line| !java_result.contains(line)) {
                    report += &format!("  subject   {line}\n");
                }
            }
        }
    }
    println!("{compared} answers compared between {} and {subject}", Subject::Java39);
    assert!(report.is_empty(), "\n{report}");
}

/// Known differences of our server.
const KNOWN_DIFFERENCES: &[&str] = &[];

/// Checks the masks.
#[test]
#[ignore = "soak: runs no Oxkeeper"]
fn masked_four_letter_responses_of_java_39_are_reproducible() {
    compare(Subject::Java39, &[]);
}

#[test]
fn four_letter_responses_match_java_39() {
    compare(Subject::Oxkeeper, KNOWN_DIFFERENCES);
}

/// The lists are longer than the slices in which the server reads them, and each client has a
/// reactor of its own.
#[test]
fn large_watch_and_ephemeral_listings_are_complete() {
    let options = Options::test_defaults().line("oxkeeper.reactors", "3");
    let server = Server::start(Subject::Oxkeeper, &options);
    let mut client = ScriptRunner::begin(server.address());
    let paths: Vec<String> = (0..5000).map(|number| format!("/w{number:04}")).collect();
    let paths: Vec<&str> = paths.iter().map(String::as_str).collect();
    for (name, watched) in [("a", &paths[..4500]), ("b", &paths[2000..]), ("c", &paths[..1])] {
        client.connect(name);
        client.call(name, &request::set_watches(0, &[&[], watched, &[]]));
    }
    client.call_with_xid("c", -4, &request::auth("digest", b"alice:secret"));
    let creates: Vec<_> = (0..2500).map(|n| request::create_flags(&format!("/e{n}"), 1)).collect();
    client.call("c", &request::multi(op::MULTI, &creates));
    assert!(!client.is_unresponsive());

    assert_eq!(call(&server, b"wchs"), "3 connections watching 5000 paths\nTotal watches:7501\n");
    let count = |text: &str, start: &str| text.lines().filter(|l| l.starts_with(start)).count();
    let (by_path, by_session) = (call(&server, b"wchp"), call(&server, b"wchc"));
    let mut listed: Vec<&str> = by_path.lines().filter(|line| line.starts_with('/')).collect();
    listed.sort_unstable();
    assert!(listed == paths);
    assert_eq!(count(&by_path, "\t0x"), 7501);
    assert_eq!((count(&by_session, "0x"), count(&by_session, "\t/w")), (3, 7501));
    let dump = call(&server, b"dump");
    assert_eq!((count(&dump, "\t0x"), count(&dump, "\t/e")), (3, 2500));
    assert_eq!(count(&dump, "\tip: "), 4, "three sessions, and the command's own connection");

    let clients = || {
        let report: serde_json::Value =
            serde_json::from_str(&call(&server, b"clts")).expect("JSON");
        let row = |c: &serde_json::Value| {
            format!("{} {} {}", c["watches"], c["ephemerals"], c["identities"])
        };
        let mut rows: Vec<String> =
            report["clients"].as_array().expect("a list").iter().map(row).collect();
        rows.sort();
        rows
    };
    assert_eq!(clients(), ["1 2500 [\"digest:alice\"]", "3000 0 []", "4500 0 []"]);
    client.call("c", &request::set_acl("/", &[acl(31, "auth", "")], -1));
    assert_eq!(clients()[0], "1 2500 []", "only an administrator may know the identities");
}
