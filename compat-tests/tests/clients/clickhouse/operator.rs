//! What an operator sees: the command `ftfl`, and the warnings about a tree that was copied from
//! ClickHouse Keeper.

use crate::clickhouse::extensions::*;
use crate::clickhouse::{OPTION, start};
use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::clients::wire::request;
use oxkeeper_compat_tests::servers::subject::{Options, Server, Subject, four_letter};
use oxkeeper_compat_tests::servers::tools::{Outcome, run_oxkeeper};
use std::net::SocketAddr;

const REMEDY: &str = "deleteall /keeper";

/// Returns the names of the flags that `ftfl` shows as offered.
pub(super) fn enabled_feature_flags(address: SocketAddr) -> String {
    let response = four_letter(address, b"ftfl").expect("an answer");
    assert_eq!(response.lines().count(), 16, "{response}");
    response.lines().filter_map(|line| line.strip_suffix("\t1")).collect::<Vec<_>>().join(" ")
}

/// Runs a subcommand, in which `SERVER` stands for the server's address.
#[track_caller]
fn run(server: &Server, command: &str) -> Outcome {
    let command = command.replace("SERVER", &server.address().to_string());
    let outcome = run_oxkeeper(&command.split(' ').collect::<Vec<_>>(), &server.directory);
    assert_eq!(outcome.code, Some(0), "{command}: {outcome:?}");
    outcome
}

fn health(server: &Server) -> String {
    four_letter(server.address(), b"hlth").expect("an answer")
}

#[test]
fn ftfl_lists_the_feature_flags_if_whitelisted() {
    let server = start(Options::default().line("4lw.commands.whitelist", "ftfl"));
    let response = four_letter(server.address(), b"ftfl").expect("an answer");
    let first = "filtered_list\t1\nmulti_read\t1\ncheck_not_exists\t1\ncreate_if_not_exists\t1\n\
                 remove_recursive\t1\nmulti_watches\t1\ncheck_stat\t0\n";
    assert!(
        response.starts_with(first) && response.ends_with("list_with_options\t0\n"),
        "{response}"
    );
    assert_eq!(response.matches("\t1").count(), 6);

    let refusal = four_letter(start(Options::default()).address(), b"ftfl").expect("an answer");
    assert_eq!(refusal, "ftfl is not executed because it is not in the whitelist.\n");
    let off = Server::start(Subject::Oxkeeper, &Options::default());
    assert_eq!(four_letter(off.address(), b"ftfl").expect("a close"), "");
    let outcome = run_oxkeeper(&["4lw", "ftfl", &off.address().to_string()], &off.directory);
    assert!(outcome.errors.contains(OPTION), "{outcome:?}");
}

fn create_keeper_znodes(_name: &str, value: &str) {
    let options = Options::test_defaults().line("preAllocSize", "64").line(OPTION, value);
    let mut server = Server::start(Subject::Oxkeeper, &options);
    let is_reported =
        |text: &str, path| text.lines().any(|line| line.contains(path) && line.contains(REMEDY));
    let mut client = connect_plain(server.address());
    client.create(&["/keeper", "/keeper/own"]);
    assert!(!health(&server).contains("keeper-znodes"));
    assert!(!run(&server, "preflight zoo.cfg").output.contains(REMEDY));

    client.create(&[FEATURE_FLAGS_PATH, "/keeper/api_version"]);
    server.wait_until("the remedy in the log", || is_reported(&server.log(), FEATURE_FLAGS_PATH));
    assert!(is_reported(&run(&server, "status SERVER").output, FEATURE_FLAGS_PATH));
    assert!(health(&server).contains("keeper-znodes"));
    // No snapshot has the znodes yet.
    server.kill();
    assert!(is_reported(&run(&server, "preflight zoo.cfg").output, FEATURE_FLAGS_PATH));
    std::fs::remove_file(server.log_path()).expect("a log");
    server.restart();
    server
        .wait_until("the remedy in the new log", || is_reported(&server.log(), FEATURE_FLAGS_PATH));

    // ClickHouse reads the other znode if the first one is missing.
    connect_plain(server.address()).expect(request::delete(FEATURE_FLAGS_PATH, -1), "ok");
    for text in ["status SERVER", "preflight zoo.cfg"].map(|it| run(&server, it).output) {
        assert!(is_reported(&text, "contains /keeper/api_version"), "{text}");
    }
    run(&server, &format!("cli -server SERVER {REMEDY}"));
    assert!(!health(&server).contains("keeper-znodes"));
    assert!(!run(&server, "preflight zoo.cfg").output.contains(REMEDY));
}

cases!(
    copied_keeper_znodes_are_reported,
    create_keeper_znodes,
    [option_off("false"), option_on("true"),]
);

#[test]
fn a_stored_feature_flags_znode_disables_the_clickhouse_dialect() {
    let server = start(Options::test_defaults());
    let mut clickhouse_client = connect_as_clickhouse(server.address());
    let mut plain = connect_plain(server.address());
    plain.create(&["/keeper", FEATURE_FLAGS_PATH]);
    clickhouse_client.expect_close();
    assert_eq!(enabled_feature_flags(server.address()), "");
    let mut client = connect_expecting_flags(server.address(), "'d' v0");
    client.expect(multi_read(&[get("/none")]), "error -101");
    client.expect(create_if_absent("/a", ""), "-6");
    plain.expect(request::delete(FEATURE_FLAGS_PATH, -1), "ok");
    connect_as_clickhouse(server.address()).expect(create_if_absent("/a", ""), "/a");
}

#[test]
fn import_warns_about_keeper_znodes_and_can_skip_them() {
    let server = start(Options::test_defaults());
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
    client.expect(multi_read(&[get("/keepers"), get("/tables/keeper")]), "4 'd' v0, 4 'd' v0");

    assert_eq!(warnings("SERVER import keeper.json /keeper"), 2);
    client.expect(get(FEATURE_FLAGS_PATH), "'d' v0");
    assert_eq!(warnings("SERVER/keeper import -f keeper.json /"), 2);
    assert!(!server.log().contains("no longer offered"), "the import was disconnected");
}

#[test]
fn the_documented_setup_works_without_a_warning() {
    let page = oxkeeper_testkit::manual::Page::read("docs/operate/clickhouse.md");
    let example = page.examples("properties").next().expect("the setup");
    let settings = example.text.lines().filter_map(|line| line.split_once('='));
    let options =
        settings.fold(Options::test_defaults(), |options, (key, value)| options.line(key, value));
    let server =
        Server::start(oxkeeper_compat_tests::servers::subject::Subject::Oxkeeper, &options);
    let flags = run(&server, "4lw ftfl SERVER").output;
    assert_eq!(flags.lines().filter(|line| line.ends_with("\t1")).count(), 6, "{flags}");
    let log = server.log();
    assert!(!log.lines().any(|line| line.contains("WARN") && line.contains("zoo.cfg")), "{log}");
}
