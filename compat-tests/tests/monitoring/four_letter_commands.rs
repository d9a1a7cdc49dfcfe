//! Compares the four-letter words of Java 3.9.6 and another server after the same requests.

use std::collections::BTreeMap;

use oxkeeper_compat_tests::connection::Connection;
use oxkeeper_compat_tests::conversation::Conversation;
use oxkeeper_compat_tests::four_letter::{Shape, WORDS, bytes, normalized};
use oxkeeper_compat_tests::subject::{Options, Server, Subject, four_letter};
use oxkeeper_compat_tests::wire::{acl, op, request};
use oxkeeper_testkit::TIMEOUT;

/// Creates sessions, watches, ephemerals, and more than 128 transactions to report.
fn history(client: &mut Conversation) {
    client.connect("a");
    client.connect("b");
    client.ask("a", &request::create("/words", "data"));
    client.ask("a", &request::create_flags("/words/e", 1));
    client.ask("b", &request::create_flags("/words/f", 1));
    let many: Vec<_> = (0..300).map(|_| request::set_data("/words", Some(b"x"), -1)).collect();
    client.pipeline("a", &many);
    for name in ["a", "b"] {
        client.ask(name, &request::read(op::DATA, "/words", true));
        client.ask(name, &request::read(op::EXISTS, "/none", true));
        client.ask(name, &request::read(op::CHILDREN, "/words", true));
        client.ask(name, &request::add_watch("/words/e", 0));
        client.ask(name, &request::add_watch("/", 1));
        client.drain(name);
    }
}

fn ask(server: &Server, bytes: &[u8]) -> String {
    four_letter(server.address(), bytes).unwrap_or_else(|error| format!("{:?}", error.kind()))
}

/// Returns the replies to all words, before and after some requests.
fn answers(subject: Subject) -> BTreeMap<String, Vec<String>> {
    let server = Server::start(subject, &Options::usual());
    let mut answers = BTreeMap::new();
    for (word, shape) in WORDS {
        answers.insert(
            format!("{word}, nothing has happened"),
            normalized(*shape, &ask(&server, &bytes(word))),
        );
    }
    let mut client = Conversation::begin(server.address());
    history(&mut client);
    assert!(!client.is_lost());
    for (word, shape) in WORDS {
        answers.insert(
            format!("{word}, with a history"),
            normalized(*shape, &ask(&server, &bytes(word))),
        );
    }
    for line in ["Mode: ", "Node count: ", "Zxid: ", "Outstanding: "] {
        let text = ask(&server, b"srvr");
        let found: Vec<String> =
            text.lines().filter(|found| found.starts_with(line)).map(str::to_owned).collect();
        answers.insert(format!("srvr, the line {line}"), found);
    }
    // A connection whose watches have fired still counts. One that has removed them does not.
    for (name, last) in [
        ("fired", request::set_data("/words", Some(b"y"), -1)),
        ("removed", request::watches(op::REMOVE_WATCHES, "/words", 2)),
    ] {
        client.connect(name);
        client.ask(name, &request::read(op::DATA, "/words", true));
        client.ask(name, &last);
        for (word, shape) in WORDS.iter().filter(|(word, _)| word.starts_with("wch")) {
            let text = ask(&server, &bytes(word));
            answers.insert(format!("{word}, {name}"), normalized(*shape, &text));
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
        answers.insert(name.to_owned(), normalized(Shape::Exact, &ask(&server, sent)));
    }
    // A word that arrives in two parts.
    let mut connection = Connection::open(server.address()).expect("open");
    connection.send(b"ru");
    std::thread::sleep(std::time::Duration::from_millis(100));
    connection.send(b"ok");
    let _ = connection.receive(TIMEOUT);
    answers.insert(
        "a word in two pieces".to_owned(),
        vec![connection.leftover().escape_ascii().to_string()],
    );
    // On a connection with a session, a word is the length of a frame.
    client.send("b", b"ruok", "ruok");
    client.expect_close("b");
    answers.insert(
        "a word within a session".to_owned(),
        client.transcript.split_off(client.transcript.len() - 1),
    );
    answers
}

/// Returns the reply to each word under each whitelist.
fn refusals(subject: Subject) -> BTreeMap<String, Vec<String>> {
    let mut answers = BTreeMap::new();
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
        for (word, shape) in WORDS {
            let text = ask(&server, &bytes(word));
            let is_refused = text.contains("not executed");
            let shape = if is_refused { Shape::Exact } else { *shape };
            answers.insert(format!("{word} under {list:?}"), normalized(shape, &text));
        }
        // An allowed `stmk` waits for the mask.
        if list != Some("*") {
            answers
                .insert(format!("stmk without a mask under {list:?}"), vec![ask(&server, b"stmk")]);
        }
    }
    let options = Options::default().property("readonlymode.enabled", "true");
    let server = Server::start(subject, &options);
    answers.insert("isro in read-only mode".to_owned(), vec![ask(&server, b"isro")]);
    answers
}

fn compare(subject: Subject, known: &[&str]) {
    let both = |answers: fn(Subject) -> BTreeMap<String, Vec<String>>| {
        let (mut reference, mut other) = (answers(Subject::Java39), answers(subject));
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
    for (reference, other) in [both(answers), both(refusals)] {
        assert_eq!(reference.len(), other.len());
        compared += reference.len();
        for (key, theirs) in &reference {
            let mine = &other[key];
            if theirs != mine {
                report += &format!("== {key}\n");
                for line in theirs.iter().filter(|line| !mine.contains(line)) {
                    report += &format!("  reference {line}\n");
                }
                for line in mine.iter().filter(|line| !theirs.contains(line)) {
                    report += &format!("  subject   {line}\n");
                }
            }
        }
    }
    println!("{compared} answers compared between {} and {subject}", Subject::Java39);
    assert!(report.is_empty(), "\n{report}");
}

/// Known differences of our server.
const KNOWN: &[&str] = &[];

/// Checks the masks.
#[test]
#[ignore = "waits for cargo xtask soak: Java against itself"]
fn java_39_is_like_itself() {
    compare(Subject::Java39, &[]);
}

#[test]
fn oxkeeper_is_like_java_39() {
    compare(Subject::Oxkeeper, KNOWN);
}

/// The lists are longer than the slices in which the server reads them, and each client has a
/// reactor of its own.
#[test]
fn long_reports_are_complete_and_name_the_heavy_client() {
    let options = Options::usual().line("oxkeeper.reactors", "3");
    let server = Server::start(Subject::Oxkeeper, &options);
    let mut client = Conversation::begin(server.address());
    let paths: Vec<String> = (0..5000).map(|number| format!("/w{number:04}")).collect();
    let paths: Vec<&str> = paths.iter().map(String::as_str).collect();
    for (name, watched) in [("a", &paths[..4500]), ("b", &paths[2000..]), ("c", &paths[..1])] {
        client.connect(name);
        client.ask(name, &request::set_watches(0, &[&[], watched, &[]]));
    }
    client.ask_as("c", -4, &request::auth("digest", b"alice:secret"));
    let creates: Vec<_> = (0..2500).map(|n| request::create_flags(&format!("/e{n}"), 1)).collect();
    client.ask("c", &request::multi(op::MULTI, &creates));
    assert!(!client.is_lost());

    assert_eq!(ask(&server, b"wchs"), "3 connections watching 5000 paths\nTotal watches:7501\n");
    let count = |text: &str, start: &str| text.lines().filter(|l| l.starts_with(start)).count();
    let (by_path, by_session) = (ask(&server, b"wchp"), ask(&server, b"wchc"));
    assert!(by_path.lines().filter(|line| line.starts_with('/')).eq(paths));
    assert_eq!(count(&by_path, "\t0x"), 7501);
    assert_eq!((count(&by_session, "0x"), count(&by_session, "\t/w")), (3, 7501));
    let dump = ask(&server, b"dump");
    assert_eq!((count(&dump, "\t0x"), count(&dump, "\t/e")), (3, 2500));

    let clients = || {
        let told: serde_json::Value = serde_json::from_str(&ask(&server, b"clts")).expect("JSON");
        let row = |c: &serde_json::Value| {
            format!("{} {} {}", c["watches"], c["ephemerals"], c["identities"])
        };
        let mut rows: Vec<String> =
            told["clients"].as_array().expect("a list").iter().map(row).collect();
        rows.sort();
        rows
    };
    assert_eq!(clients(), ["1 2500 [\"digest:alice\"]", "3000 0 []", "4500 0 []"]);
    client.ask("c", &request::set_acl("/", &[acl(31, "auth", "")], -1));
    assert_eq!(clients()[0], "1 2500 []", "only an administrator may know the identities");
}
