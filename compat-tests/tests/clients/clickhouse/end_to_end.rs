//! Runs the loads of `clients/clickhouse/loads.py` with ClickHouse itself. All servers and
//! ensembles must give the same results.

use crate::clickhouse::OPTION;
use crate::clickhouse::extensions::{TextReplies as _, connect_plain, exists};
use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::clients::wire::{acl, request};
use oxkeeper_compat_tests::servers::ensemble::{Ensemble, Plan};
use oxkeeper_compat_tests::servers::subject::Subject::{Java39, Oxkeeper};
use oxkeeper_compat_tests::servers::subject::{
    Options, Server, Subject, TemporaryDirectory, four_letter,
};
use oxkeeper_compat_tests::support::paths::{target_directory, workspace};
use oxkeeper_testkit::ChildGuard;
use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::SocketAddr;
use std::process::{Command, Stdio};

/// What follows from the statements of the loads.
const RESULTS: [&str; 10] = [
    "inserted: 2000 1999000 3998000",
    "by key: 7 14, 1999 3998",
    "changed: 2000 1999000 4997000",
    "deleted: 500 124750 311750",
    "emptied: 0 0 0",
    "first ids: 0 99 100",
    "next ids: 100 199 100",
    "other ids: 0 99 100",
    "ordered queue: 80 80 3160",
    "unordered queue: 80 80 3160",
];

/// The same for the large loads.
const LARGE_RESULTS: [&str; 6] = [
    "map_64_10: 20000 200000",
    "map_1000_10: 20000 200000",
    "map_8_4000: 20000 80000000",
    "map_8_7000: 20000 140000000",
    "map_8_20000: 4000 80000000",
    "unordered queue: 80 80 3160",
];

/// The most requests for the KeeperMap table with the dialect, and the fewest without it.
const MAX_REQUESTS: u64 = 150;
const MIN_PLAIN_REQUESTS: u64 = 8000;

/// Runs all loads, and calls `at` with each moment (`begin`, `halfway`, `end`) and its load while
/// ClickHouse waits.
fn run_loads(servers: &[SocketAddr], is_on: bool, at: impl FnMut(&str, &str)) {
    run_script(servers, is_on, None, &RESULTS, at);
}

fn run_script(
    servers: &[SocketAddr],
    is_on: bool,
    loads: Option<&str>,
    expected: &[&str],
    mut at: impl FnMut(&str, &str),
) {
    let python = target_directory().join("clients/clickhouse/bin/python");
    assert!(
        python.exists(),
        "{} is missing: run `cargo xtask prerequisites chdb`",
        python.display()
    );
    let directory = TemporaryDirectory::new();
    let servers: Vec<String> = servers.iter().map(SocketAddr::to_string).collect();
    let mut command = Command::new(python);
    command.arg("-B").arg(workspace().join("compat-tests/clients/clickhouse/loads.py"));
    command.arg(&directory.path).arg(servers.join(",")).args(loads).current_dir(&directory.path);
    command.stderr(File::create(directory.path.join("errors")).expect("writable"));
    let mut child = ChildGuard::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()));
    let mut input = child.stdin.take().expect("piped");
    let output = child.stdout.take().expect("piped");
    let mut results = Vec::new();
    for line in BufReader::new(output).lines().map(|line| line.expect("text")) {
        match line.strip_prefix('@').and_then(|mark| mark.split_once(' ')) {
            Some((moment, load)) => {
                at(moment, load);
                writeln!(input).expect("it waits for this");
            }
            None => results.push(line),
        }
    }
    let read = |name: &str| fs::read_to_string(directory.path.join(name)).unwrap_or_default();
    assert!(child.wait_for_exit().success(), "{}", read("errors"));
    assert_eq!(results, expected, "{}", read("errors"));
    let log = read("clickhouse.log");
    let state = if is_on { "enabled" } else { "disabled" };
    for flag in [
        "FILTERED_LIST",
        "MULTI_READ",
        "CHECK_NOT_EXISTS",
        "CREATE_IF_NOT_EXISTS",
        "REMOVE_RECURSIVE",
        "MULTI_WATCHES",
    ] {
        assert!(log.contains(&format!("Keeper feature flag {flag}: {state}")), "{flag}");
    }
}

/// Returns the packets that a server has received, this question included.
fn received(server: &Server) -> u64 {
    let response = four_letter(server.address(), b"srvr").expect("an answer");
    response
        .lines()
        .find_map(|line| line.strip_prefix("Received: ")?.parse().ok())
        .expect("a number")
}

/// Starts a server on which ClickHouse may create znodes only below `/clickhouse`.
fn start_shared(subject: Subject, is_on: bool) -> Server {
    let server = Server::start(subject, &Options::test_defaults().line(OPTION, &is_on.to_string()));
    let mut client = connect_plain(server.address());
    client.create(&["/clickhouse"]);
    client.expect(request::set_acl("/", &[acl(1, "world", "anyone")], -1), "v0");
    server
}

fn run_large_loads(_name: &str, is_on: bool) {
    let server = start_shared(Oxkeeper, is_on);
    run_script(&[server.address()], is_on, Some("large"), &LARGE_RESULTS, |moment, _| {
        let mut client = connect_plain(server.address());
        match moment {
            // More metadata than one recursive removal takes.
            "halfway" => {
                client.create(&["/clickhouse/queues/unordered/more"]);
                for number in 0..700 {
                    client.create(&[&format!("/clickhouse/queues/unordered/more/{number:01000}")]);
                }
            }
            "end" => client.expect(exists("/clickhouse/queues/unordered"), "-101"),
            _ => {}
        }
    });
}

cases!(
    large_tables_return_the_expected_rows,
    run_large_loads,
    [
        #[ignore = "part of the release check"]
        option_off(false),
        #[ignore = "part of the release check"]
        option_on(true),
    ]
);

fn run_on_standalone_server(_name: &str, subject: Subject, is_on: bool) {
    let server = start_shared(subject, is_on);
    let mut before = 0;
    run_loads(&[server.address()], is_on, |moment, load| match moment {
        "begin" => before = received(&server),
        "end" => {
            let requests = received(&server) - before - 1;
            println!("  {load}: {requests} requests");
            let expected = if is_on { 0..=MAX_REQUESTS } else { MIN_PLAIN_REQUESTS..=u64::MAX };
            assert!(load != "KeeperMap" || expected.contains(&requests), "{requests} requests");
        }
        _ => {}
    });
}

cases!(
    queries_succeed_on_a_standalone_server,
    run_on_standalone_server,
    [
        option_off(Oxkeeper, false),
        option_on(Oxkeeper, true),
        #[ignore = "part of the release check"]
        java39(Java39, false),
    ]
);

/// With a Java member and kills, Java leads at times, and ClickHouse has to do with fewer flags.
fn run_on_ensemble(name: &str, second: Subject, kills: bool, is_on: bool) {
    let plan = Plan::new(&[Oxkeeper, second, Oxkeeper], &[]).line(OPTION, &is_on.to_string());
    let mut ensemble = Ensemble::new(name, &plan);
    ensemble.start_with_leader(2);
    // ClickHouse takes the first that answers: the leader, and after its end a follower.
    let servers = [2, 0, 1].map(|member| ensemble.address(member));
    run_loads(&servers, is_on, |moment, _| match moment {
        "halfway" if kills => ensemble.kill(ensemble.wait_for_leader()),
        "end" => ensemble.start_all(),
        _ => {}
    });
    ensemble.assert_same_tree_on_all();
}

cases!(
    queries_succeed_on_an_ensemble,
    run_on_ensemble,
    [
        #[ignore = "part of the release check"]
        leader_kills_option_off(Oxkeeper, true, false),
        #[ignore = "part of the release check"]
        leader_kills_option_on(Oxkeeper, true, true),
        #[ignore = "part of the release check"]
        java_follower_option_off(Java39, false, false),
        #[ignore = "part of the release check"]
        java_follower_option_on(Java39, false, true),
        #[ignore = "part of the release check"]
        java_member_and_leader_kills_option_off(Java39, true, false),
        #[ignore = "part of the release check"]
        java_member_and_leader_kills_option_on(Java39, true, true),
    ]
);
