//! What an operator sees: the word `ftfl`, and the warnings about a tree that was copied from
//! ClickHouse Keeper.

use crate::clickhouse::dialect::*;
use crate::clickhouse::{OPTION, start};
use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::subject::{Options, Server, Subject, four_letter};
use oxkeeper_compat_tests::tools::{Outcome, run_ours};
use oxkeeper_compat_tests::wire::request;
use std::net::SocketAddr;

const REMEDY: &str = "deleteall /keeper";

/// Returns the names of the flags that `ftfl` shows as offered.
pub fn offered(address: SocketAddr) -> String {
    let answer = four_letter(address, b"ftfl").expect("an answer");
    assert_eq!(answer.lines().count(), 16, "{answer}");
    answer.lines().filter_map(|line| line.strip_suffix("\t1")).collect::<Vec<_>>().join(" ")
}

/// Runs a subcommand, in which `SERVER` stands for the server's address.
#[track_caller]
fn run(server: &Server, command: &str) -> Outcome {
    let command = command.replace("SERVER", &server.address().to_string());
    let outcome = run_ours(&command.split(' ').collect::<Vec<_>>(), &server.directory);
    assert_eq!(outcome.code, Some(0), "{command}: {outcome:?}");
    outcome
}

fn health(server: &Server) -> String {
    four_letter(server.address(), b"hlth").expect("an answer")
}

#[test]
fn the_word_lists_the_flags_if_the_whitelist_allows_it() {
    let server = start(Options::default().line("4lw.commands.whitelist", "ftfl"));
    let answer = four_letter(server.address(), b"ftfl").expect("an answer");
    let first = "filtered_list\t1\nmulti_read\t1\ncheck_not_exists\t1\ncreate_if_not_exists\t1\n\
                 remove_recursive\t1\nmulti_watches\t1\ncheck_stat\t0\n";
    assert!(answer.starts_with(first) && answer.ends_with("list_with_options\t0\n"), "{answer}");
    assert_eq!(answer.matches("\t1").count(), 6);

    let refusal = four_letter(start(Options::default()).address(), b"ftfl").expect("an answer");
    assert_eq!(refusal, "ftfl is not executed because it is not in the whitelist.\n");
    let off = Server::start(Subject::Oxkeeper, &Options::default());
    assert_eq!(four_letter(off.address(), b"ftfl").expect("a close"), "");
    let outcome = run_ours(&["4lw", "ftfl", &off.address().to_string()], &off.directory);
    assert!(outcome.errors.contains(OPTION), "{outcome:?}");
}

fn create_keeper_znodes(_name: &str, value: &str) {
    let options = Options::usual().line("preAllocSize", "64").line(OPTION, value);
    let mut server = Server::start(Subject::Oxkeeper, &options);
    let is_named =
        |text: &str, path| text.lines().any(|line| line.contains(path) && line.contains(REMEDY));
    let mut client = connect_plain(server.address());
    client.create(&["/keeper", "/keeper/own"]);
    assert!(!health(&server).contains("keeper-znodes"));
    assert!(!run(&server, "preflight zoo.cfg").output.contains(REMEDY));

    client.create(&[FLAGS_PATH, "/keeper/api_version"]);
    server.wait_until("the remedy in the log", || is_named(&server.log(), FLAGS_PATH));
    assert!(is_named(&run(&server, "status SERVER").output, FLAGS_PATH));
    assert!(health(&server).contains("keeper-znodes"));
    // No snapshot has the znodes yet.
    server.kill();
    assert!(is_named(&run(&server, "preflight zoo.cfg").output, FLAGS_PATH));
    std::fs::remove_file(server.log_path()).expect("a log");
    server.restart();
    server.wait_until("the remedy in the new log", || is_named(&server.log(), FLAGS_PATH));

    // ClickHouse reads the other znode if the first one is missing.
    connect_plain(server.address()).expect(request::delete(FLAGS_PATH, -1), "ok");
    for text in ["status SERVER", "preflight zoo.cfg"].map(|it| run(&server, it).output) {
        assert!(is_named(&text, "contains /keeper/api_version"), "{text}");
    }
    run(&server, &format!("cli -server SERVER {REMEDY}"));
    assert!(!health(&server).contains("keeper-znodes"));
    assert!(!run(&server, "preflight zoo.cfg").output.contains(REMEDY));
}

cases!(copied_keeper_znodes_are_reported, create_keeper_znodes, {
    option_off("false"),
    option_on("true"),
});

#[test]
fn the_dialect_is_off_while_the_real_flags_exist() {
    let server = start(Options::usual());
    let (mut marked, mut plain) =
        (connect_as_clickhouse(server.address()), connect_plain(server.address()));
    plain.create(&["/keeper", FLAGS_PATH]);
    marked.expect_close();
    assert_eq!(offered(server.address()), "");
    let mut misled = connect_expecting_flags(server.address(), "'d' v0");
    misled.expect(reads(&[get("/none")]), "error -101");
    misled.expect(ensure("/a", ""), "-6");
    plain.expect(request::delete(FLAGS_PATH, -1), "ok");
    connect_as_clickhouse(server.address()).expect(ensure("/a", ""), "/a");
}

#[test]
fn import_warns_of_them_and_can_skip_them() {
    let server = start(Options::usual());
    let mut client = connect_plain(server.address());
    client.create(&["/old", "/old/keeper", "/old/keeper/feature_flags", "/old/keeper/api_version"]);
    client.create(&["/old/keepers", "/old/tables", "/old/tables/keeper"]);
    run(&server, "cli -server SERVER export /old all.json");
    run(&server, "cli -server SERVER export /old/keeper keeper.json");
    let warnings = |arguments: &str| {
        let errors = run(&server, &format!("cli -server {arguments}")).errors;
        errors
            .lines()
            .filter(|line| line.contains("--skip-keeper") && line.contains(REMEDY))
            .count()
    };
    // ClickHouse looks only at the root of the server.
    assert_eq!(warnings("SERVER import all.json /copy"), 0);
    assert_eq!(warnings("SERVER/copy import -f all.json /"), 0);
    assert_eq!(warnings("SERVER import --dry-run all.json /"), 2);

    let outcome = run(&server, "cli -server SERVER import --skip-keeper all.json /");
    assert!(outcome.output.contains("Skipped 3 znodes of /keeper"), "{outcome:?}");
    assert!(
        outcome.output.contains("Imported 3 znodes") && outcome.errors.is_empty(),
        "{outcome:?}"
    );
    client.expect(exists("/keeper"), "-101");
    client.expect(reads(&[get("/keepers"), get("/tables/keeper")]), "4 'd' v0, 4 'd' v0");

    assert_eq!(warnings("SERVER import keeper.json /keeper"), 2);
    client.expect(get(FLAGS_PATH), "'d' v0");
    assert_eq!(warnings("SERVER/keeper import -f keeper.json /"), 2);
}

#[test]
fn the_documented_setup_works_without_a_warning() {
    let page = oxkeeper_testkit::manual::Page::read("docs/operate/clickhouse.md");
    let example = page.examples("properties").next().expect("the setup");
    let settings = example.text.lines().filter_map(|line| line.split_once('='));
    let options = settings.fold(Options::usual(), |options, (key, value)| options.line(key, value));
    let server = Server::start(oxkeeper_compat_tests::subject::Subject::Oxkeeper, &options);
    let flags = run(&server, "4lw ftfl SERVER").output;
    assert_eq!(flags.lines().filter(|line| line.ends_with("\t1")).count(), 6, "{flags}");
    let log = server.log();
    assert!(!log.lines().any(|line| line.contains("WARN") && line.contains("zoo.cfg")), "{log}");
}
