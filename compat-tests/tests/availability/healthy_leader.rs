//! A healthy leader is never deposed: large writes on high-latency or slow links, many sessions
//! that close or expire together, expensive reads and reports cause no election among three
//! members. A leader that is alive but commits nothing does not stop the ensemble permanently.
//!
//! The namespaces need root.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::clients::client::{Client, Reply};
use oxkeeper_compat_tests::clients::connection::ReceiveError;
use oxkeeper_compat_tests::clients::wire::{Request, op, request};
use oxkeeper_compat_tests::environment::network::Network;
use oxkeeper_compat_tests::servers::ensemble::{Ensemble, POLL, Plan, server_under_test};
use oxkeeper_compat_tests::servers::subject::{Subject, four_letter};
use oxkeeper_compat_tests::servers::tools::raise_open_file_limit;
use oxkeeper_testkit::Wait;

const FOLLOWER: usize = 0;
const LEADER: usize = 2;
/// The timeout of the clients that must stay connected: the shortest one that the sample
/// configuration allows.
const BYSTANDER_TIMEOUT_MS: i32 = 4000;
/// After this time such a client pings, and after as much again it gives up.
const PING_INTERVAL: Duration = Duration::from_millis(BYSTANDER_TIMEOUT_MS as u64 / 3);
/// The timeout of the sessions that expire together. They must survive the creation of each other's
/// znodes.
const EXPIRING_TIMEOUT_MS: i32 = 8000;
/// The timeout of the clients that send no pings.
const LONG_TIMEOUT_MS: i32 = 600_000;
/// Znodes or watches in one request, and ephemerals of one session.
const BATCH: usize = 1000;

fn plan() -> Plan {
    let mut plan = Plan::new(&[server_under_test(); 3], &[]).with_sample_config_timeouts();
    plan.options.heap_mib = Some(1024);
    plan.line("maxSessionTimeout", &LONG_TIMEOUT_MS.to_string())
        .line("maxClientCnxns", "0")
        .line("forceSync", "no")
}

/// Starts three members behind links that `shape` has prepared. Bind the ensemble last, so that it
/// is dropped before its network.
fn start(name: &str, shape: impl FnOnce(&mut Network)) -> (Network, Ensemble) {
    let mut network = Network::new(3);
    shape(&mut network);
    let mut ensemble = Ensemble::at(name, &plan(), network.site());
    ensemble.start_with_leader(LEADER);
    (network, ensemble)
}

fn try_open(address: SocketAddr) -> Option<Client> {
    Client::try_connect_with(address, None, LONG_TIMEOUT_MS)
}

fn open(address: SocketAddr) -> Client {
    try_open(address).expect("a session")
}

fn small_write() -> Request {
    request::set_data("/", Some(b"small"), -1)
}

/// Writes through a member as soon as that is possible, and returns the epoch of the write.
fn epoch_of_write(address: SocketAddr) -> i64 {
    POLL.for_some(format!("a write through {address}"), || {
        let mut client = try_open(address)?;
        client.try_call(&small_write()).ok()?.is_ok().then_some(client.last_zxid >> 32)
    })
}

/// Writes through each member, which waits until it has applied all earlier writes. Returns the
/// last epoch.
fn epoch_everywhere(ensemble: &Ensemble) -> i64 {
    ensemble.addresses().into_iter().map(epoch_of_write).max().expect("three members")
}

/// Behaves like an idle client of ZooKeeper, which pings after a third of its timeout and gives up
/// after another one. The last ping is sent after the work is done.
fn stay_connected(mut client: Client, is_done: &AtomicBool) -> Result<(), ReceiveError> {
    client.reply_timeout = PING_INTERVAL;
    loop {
        let is_last = is_done.load(Ordering::Relaxed);
        client.try_call(&request::ping())?;
        if is_last {
            return Ok(());
        }
        std::thread::sleep(PING_INTERVAL);
    }
}

/// Runs `work` beside a stream of small writes and an idle client on each of the members `watched`.
/// Asserts that it succeeds, that the epoch stays, and that these clients stay connected.
fn assert_no_disruption(
    ensemble: &Ensemble,
    watched: &[usize],
    work: impl FnOnce() -> bool + Send,
) {
    let mut writer = open(ensemble.address(LEADER));
    writer.call_ok(&small_write());
    let epoch = writer.last_zxid >> 32;
    let is_done = &AtomicBool::new(false);
    let (outcome, elections, disconnected) = std::thread::scope(|scope| {
        let watch = |&index: &usize| {
            let client =
                Client::try_connect_with(ensemble.address(index), None, BYSTANDER_TIMEOUT_MS)?;
            Some(scope.spawn(move || stay_connected(client, is_done)))
        };
        let bystanders: Vec<_> = watched.iter().map(watch).collect();
        // A write that waits for a long reader makes later readers wait, too.
        scope.spawn(move || {
            while !is_done.load(Ordering::Relaxed) && writer.try_call(&small_write()).is_ok() {
                std::thread::sleep(Duration::from_millis(20));
            }
        });
        // The thread turns a panic into a value, so that the others are always stopped.
        let outcome = scope.spawn(|| (work(), epoch_everywhere(ensemble))).join();
        is_done.store(true, Ordering::Relaxed);
        let results = bystanders.into_iter().map(|thread| {
            thread.map_or(Err(ReceiveError::Closed), |thread| thread.join().expect("no panic"))
        });
        let disconnected: Vec<_> = watched
            .iter()
            .zip(results)
            .filter_map(|(index, result)| Some((index + 1, result.err()?)))
            .collect();
        let (outcome, last_epoch) = outcome.expect("the work ends");
        (outcome, last_epoch - epoch, disconnected)
    });
    // A follower of ZooKeeper answers no ping while it forwards a large write.
    assert!(
        elections == 0
            && (disconnected.is_empty() || server_under_test() != Subject::Oxkeeper)
            && outcome,
        "elections: {elections}; servers that lost their idle client: {disconnected:?}; the work \
         succeeded: {outcome}"
    );
}

fn succeeds(client: &mut Client, requests: &[Request]) -> bool {
    client.try_call_all(requests).is_ok_and(|replies| replies.iter().all(Reply::is_ok))
}

/// One request that creates a znode with `BATCH` children.
fn create_with_children(parent: &str, flags: i32) -> Request {
    let children =
        (0..BATCH).map(|number| request::create_flags(&format!("{parent}/{number}"), flags));
    request::multi(
        op::MULTI,
        &[request::create(parent, "")].into_iter().chain(children).collect::<Vec<_>>(),
    )
}

fn large_write(name: &str, member: usize, shape: fn(&mut Network)) {
    let (_network, ensemble) = start(name, shape);
    let mut client = open(ensemble.address(member));
    assert_no_disruption(&ensemble, &ensemble.all_members(), || {
        succeeds(&mut client, &[request::create("/large", &"x".repeat(1_000_000))])
    });
}

fn close_or_expire_sessions(name: &str, sessions: usize, by_expiry: bool) {
    let (_network, ensemble) = start(name, |_| {});
    raise_open_file_limit(sessions + 1000);
    let timeout_ms = if by_expiry { EXPIRING_TIMEOUT_MS } else { LONG_TIMEOUT_MS };
    let send_to_all = |owners: &mut [Client], request: Request| {
        for owner in owners {
            owner.send(&request);
        }
    };
    let mut owners = Vec::new();
    let mut last_ping = Instant::now();
    for number in 0..sessions {
        let mut owner = Client::with_session_timeout(ensemble.address(number % 3), timeout_ms);
        owner.call_ok(&create_with_children(&format!("/{number}"), 1));
        owners.push(owner);
        if last_ping.elapsed() > Duration::from_secs(1) {
            send_to_all(&mut owners, request::ping());
            last_ping = Instant::now();
        }
    }
    // The same last ping lets all sessions expire in the same tick, or in two.
    send_to_all(&mut owners, request::ping());
    let ephemerals = || {
        ensemble
            .mntr(LEADER)
            .get("ephemerals_count")
            .map(|count| count.parse::<usize>().expect("a number"))
    };
    assert_eq!(ephemerals(), Some(sessions * BATCH), "no session has ended early");
    assert_no_disruption(&ensemble, &ensemble.all_members(), || {
        if !by_expiry {
            send_to_all(&mut owners, request::without_body(op::CLOSE_SESSION));
        }
        let wait = Wait::DEFAULT.every(Duration::from_millis(200));
        assert!(wait.holds(|| ephemerals() == Some(0)), "{:?} ephemerals stay", ephemerals());
        true
    });
}

fn long_reads(name: &str, reads: usize) {
    let (_network, ensemble) = start(name, |_| {});
    let mut client = open(ensemble.address(LEADER));
    assert!(succeeds(&mut client, &[request::create("/wide", "")]));
    assert!(
        (0..100).all(|number| succeeds(
            &mut client,
            &[create_with_children(&format!("/wide/{number}"), 0)]
        )),
        "the subtree is created"
    );
    assert_no_disruption(&ensemble, &[], || {
        succeeds(&mut client, &vec![request::path(op::ALL_CHILDREN_NUMBER, "/wide"); reads])
    });
}

fn watch_report(name: &str, watches: usize) {
    let (_network, ensemble) = start(name, |_| {});
    let mut client = open(ensemble.address(LEADER));
    for first in (0..watches).step_by(BATCH) {
        let paths: Vec<String> =
            (first..first + BATCH).map(|number| format!("/absent/{number}")).collect();
        let paths: Vec<&str> = paths.iter().map(String::as_str).collect();
        assert!(
            succeeds(&mut client, &[request::set_watches(0, &[&[], &paths, &[]])]),
            "the watches are set"
        );
    }
    assert_no_disruption(&ensemble, &[], || {
        let report = || four_letter(ensemble.address(LEADER), b"wchs");
        (0..3)
            .all(|_| report().is_ok_and(|text| text.contains(&format!("Total watches:{watches}"))))
    });
}

/// The leader runs and answers on its election port, but no proposal reaches a follower. Writes
/// must resume after `syncLimit`, either under a new leader or, as ZooKeeper sometimes does it, on
/// new links to the same one.
#[test]
fn writes_resume_after_the_quorum_connections_stall() {
    let (mut network, ensemble) = start("stalled quorum connections", |_| {});
    let epoch = epoch_everywhere(&ensemble);
    assert!(
        network.stall_connections(LEADER, 2888) >= 2,
        "both followers are connected to the quorum port"
    );
    println!("  elections: {}", epoch_everywhere(&ensemble) - epoch);
}

cases!(
    a_1_mb_write_causes_no_election,
    large_write,
    [
        to_leader_with_400_ms_round_trip(LEADER, |network| network.set_round_trip(400)),
        #[ignore = "part of the release check"]
        to_leader_with_150_ms_round_trip(LEADER, |network| network.set_round_trip(150)),
        #[ignore = "part of the release check"]
        to_leader_with_300_ms_round_trip(LEADER, |network| network.set_round_trip(300)),
        #[ignore = "part of the release check"]
        to_leader_at_16_mbit_per_second(LEADER, |network| network.set_bandwidth(16)),
        #[ignore = "part of the release check"]
        to_follower_with_150_ms_round_trip(FOLLOWER, |network| network.set_round_trip(150)),
        #[ignore = "part of the release check"]
        to_follower_with_300_ms_round_trip(FOLLOWER, |network| network.set_round_trip(300)),
        #[ignore = "part of the release check"]
        to_follower_with_400_ms_round_trip(FOLLOWER, |network| network.set_round_trip(400)),
        #[ignore = "part of the release check"]
        to_follower_at_16_mbit_per_second(FOLLOWER, |network| network.set_bandwidth(16)),
    ]
);

cases!(
    deleting_a_million_ephemerals_causes_no_election,
    close_or_expire_sessions,
    [
        sessions_are_closed(1000, false),
        #[ignore = "part of the release check"]
        sessions_expire(1000, true),
    ]
);

cases!(
    expensive_reads_cause_no_election,
    long_reads,
    [
        pipeline_of_300(300),
        #[ignore = "part of the release check"]
        pipeline_of_1000(1000),
    ]
);

cases!(
    wchs_causes_no_election,
    watch_report,
    [
        #[ignore = "part of the release check"]
        with_1_500_000_watches(1_500_000),
    ]
);
