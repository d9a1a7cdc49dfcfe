//! What a caller without permission can see, change or forge, on each port. These tests need no Java server.

use std::fs;
use std::process::Command;

use oxkeeper_compat_tests::conversation::Conversation;
use oxkeeper_compat_tests::subject::{Options, Server, Subject, TemporaryDirectory, four_letter, free_port, oxkeeper_program, workspace};
use oxkeeper_compat_tests::wire::{acl, op, request};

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
    let reply = client.ask("owner", &request::create_as(op::CREATE, path, Some(&[b'x'; 12_345]), &[acl(31, "auth", "")], 0));
    assert_eq!(reply.expect("a reply").header.error, 0);
}

/// Stops the server, and returns the lines of its log that have this text.
fn logged(server: &mut Server, text: &str) -> Vec<String> {
    server.terminate();
    fs::read_to_string(server.log_path()).expect("a log").lines().filter(|line| line.contains(text)).map(str::to_owned).collect()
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
    client.ask("stranger", &request::set_acl("/b\tresult=success", &[acl(31, "digest", "u\tznode=/other:h")], -1));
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
    client.ask_as("owner", -4, &request::auth("digest", format!("{}:x", "é".repeat(10_000)).as_bytes()));
    client.ask("owner", &request::multi(op::MULTI, &vec![request::set_data("/", None, -1); 3]));
    let lines = logged(&mut server, "operation=setData");
    assert_eq!(lines.iter().map(|line| line.len() > 1000).collect::<Vec<_>>(), [true, false, false]);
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
    let text = "of the member at 127.0.0.1 does not name that host";
    let health = four_letter(server.address(), b"hlth").expect("an answer");
    assert!(health.contains("certificate-host") && health.contains(text), "{health}");
    assert!(!logged(&mut server, text).is_empty());
    assert!(run(&["preflight", "--offline", &server.configuration().display().to_string()]).contains(text));
}
