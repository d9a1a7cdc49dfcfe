//! Random operations: compares Java 3.9.6 and another server, each running concurrently in turn.
//! An Oxkeeper server that is reloaded meanwhile is compared with one that is not.
//! `OXKEEPER_OPERATIONS` and `OXKEEPER_SEED` select the number and the seed.

use std::sync::atomic::{AtomicBool, Ordering};

use oxkeeper_compat_tests::comparisons::random::{
    Coverage, compare, compare_masked, coverage_table,
};
use oxkeeper_compat_tests::servers::ensemble::POLL;
use oxkeeper_compat_tests::servers::reload::{reload_if_possible, sort_children};
use oxkeeper_compat_tests::servers::subject::{Options, Server, Subject, applied_zxid};
use oxkeeper_testkit::{SetOnDrop, seed};

/// Transactions between two reloads. Each reload gives the sessions their whole timeout again, so
/// reloads by the clock could keep a session from expiring.
const TRANSACTIONS_PER_RELOAD: i64 = 300;

/// Combinations of operation, flag and error that 20,000 operations reach on Java. A missing one
/// fails the run.
const REACHABLE: &str = include_str!("random_cells.txt");

fn number(variable: &str, default: u64) -> u64 {
    std::env::var(variable).ok().map_or(default, |text| text.parse().expect("a number"))
}

fn options() -> Options {
    Options::test_defaults().property("zookeeper.extendedTypesEnabled", "true")
}

/// Runs all operations concurrently on `concurrent`, then in the same order on `replay`.
fn run(concurrent: Subject, replay: Subject) -> Coverage {
    let seed = seed();
    let operations = number("OXKEEPER_OPERATIONS", 20_000);
    let concurrent_server = Server::start(concurrent, &options());
    let replay_server = Server::start(replay, &options());
    match compare(&concurrent_server, &replay_server, seed, operations as usize) {
        Err(difference) => panic!("{concurrent} concurrent, {replay} in order: {difference}"),
        Ok(outcome) => {
            println!(
                "{concurrent} concurrent, {replay} in order: seed {seed}, {} operations and {} \
                 events are equal\n{}",
                outcome.operations,
                outcome.events,
                coverage_table(&outcome.coverage)
            );
            assert!(outcome.events > 0, "no watch was triggered");
            outcome.coverage
        }
    }
}

/// Asserts that every combination of the list was reached.
fn check_coverage(coverage: &Coverage) {
    let wanted: Vec<(String, i32, i32)> = REACHABLE
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .map(|line| {
            let mut fields = line.split_whitespace();
            let name = fields.next().expect("operation").to_owned();
            let mut number = || fields.next().expect("flag and error").parse().expect("a number");
            (name, number(), number())
        })
        .collect();
    let missing: Vec<_> = wanted.iter().filter(|cell| !coverage.contains_key(cell)).collect();
    let unlisted: Vec<_> = coverage.keys().filter(|cell| !wanted.contains(cell)).collect();
    println!("reached combinations that are not in the list: {unlisted:?}");
    assert!(missing.is_empty(), "not reached: {missing:?}");
    assert!(!wanted.is_empty(), "the list is empty");
}

/// Checks the method: Java compared with itself.
#[test]
#[ignore = "soak: runs no Oxkeeper"]
fn java39_matches_itself() {
    check_coverage(&run(Subject::Java39, Subject::Java39));
}

#[test]
fn concurrent_requests_on_oxkeeper_match_a_serial_replay_on_java() {
    check_coverage(&run(Subject::Oxkeeper, Subject::Java39));
}

#[test]
fn concurrent_requests_on_java_match_a_serial_replay_on_oxkeeper() {
    check_coverage(&run(Subject::Java39, Subject::Oxkeeper));
}

/// Reloads a server as its history grows, until `stop` is set. Returns the number of reloads.
fn reload_until_stopped(server: &Server, stop: &AtomicBool) -> usize {
    let mut reloads = 0;
    let mut due = TRANSACTIONS_PER_RELOAD;
    loop {
        POLL.until("more transactions", || {
            stop.load(Ordering::Relaxed) || applied_zxid(server.address()) >= Some(due)
        });
        if stop.load(Ordering::Relaxed) {
            return reloads;
        }
        reloads += usize::from(reload_if_possible(server.process_id()));
        due = applied_zxid(server.address()).unwrap_or(due) + TRANSACTIONS_PER_RELOAD;
    }
}

#[test]
fn reloads_change_no_reply_or_watch_event() {
    let operations = number("OXKEEPER_OPERATIONS", 20_000) as usize;
    let [reloaded, replay] = [(); 2].map(|()| Server::start(Subject::Oxkeeper, &options()));
    let stop = AtomicBool::new(false);
    let (compared, reloads) = std::thread::scope(|scope| {
        let reloader = scope.spawn(|| reload_until_stopped(&reloaded, &stop));
        let guard = SetOnDrop(&stop);
        let compared = compare_masked(&reloaded, &replay, seed(), operations, sort_children);
        drop(guard);
        (compared, reloader.join().expect("no reload has failed"))
    });
    let outcome = compared.unwrap_or_else(|difference| panic!("{difference}"));
    println!("{} operations, {} events, {reloads} reloads", outcome.operations, outcome.events);
    assert!(reloads > 0 && outcome.events > 0);
}
