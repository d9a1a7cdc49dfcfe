//! Less common quorum options, on ZooKeeper, Oxkeeper and mixed ensembles: `leaderServes`, the
//! oracle, observer masters, forced synchronisations, unreachable and occupied ports, zxid
//! rollover, the message tracker and eager ACL checks.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::sync::LazyLock;

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::checkers::assertions::{
    assert_consistent, assert_consistent_among, assert_present,
};
use oxkeeper_compat_tests::checkers::consistency::{SyncGuarantee, find_violations};
use oxkeeper_compat_tests::clients::client::{Client, Reply};
use oxkeeper_compat_tests::clients::connection::{ConnectRequest, Connection, ReceiveError};
use oxkeeper_compat_tests::clients::wire::{acl, op, open, request};
use oxkeeper_compat_tests::loads::recorded_load::lost_writes_on_server;
use oxkeeper_compat_tests::loads::writer::SequentialWriter;
use oxkeeper_compat_tests::servers::ensemble::{
    Ensemble, MemberHosts, Mode, POLL, Plan, Synchronisation, server_under_test,
};
use oxkeeper_compat_tests::servers::subject::Subject::Java39;
use oxkeeper_compat_tests::servers::subject::{
    Subject, TemporaryDirectory, four_letter, free_port,
};
use oxkeeper_compat_tests::support::paths::workspace;
use oxkeeper_testkit::TIMEOUT;
use serde_json::Value;

/// Returns the AdminServer's response to a command, or null.
fn admin_json(ensemble: &Ensemble, index: usize, command: &str) -> Value {
    serde_json::from_str(&ensemble.admin(index, command)).unwrap_or_default()
}

/// Compiles a file of `compat-tests/c` for `LD_PRELOAD`, and returns the library's path.
fn compile_library(directory: &Path, name: &str) -> String {
    let source = workspace().join(format!("compat-tests/c/{name}.c"));
    oxkeeper_testkit::compile_preload_library(&source, directory).display().to_string()
}

// --- leaderServes ---

/// Returns what clients and monitoring see of a leader that accepts no clients.
fn probe_non_serving_leader(ensemble: &Ensemble, leader: usize) -> Vec<String> {
    let mut transcript = Vec::new();
    for command in [
        "ruok", "srvr", "stat", "mntr", "conf", "cons", "isro", "dump", "wchs", "envi", "crst",
        "srst", "dirs", "hash", "gtmk",
    ] {
        let response = four_letter(ensemble.address(leader), command.as_bytes());
        let response = response.map_or_else(
            |error| format!("{:?}", error.kind()),
            |text| text.lines().next().unwrap_or("nothing").to_owned(),
        );
        transcript.push(format!("{command}: {response}"));
    }
    let connected = Connection::open(ensemble.address(leader)).map(|mut connection| {
        connection.send(&ConnectRequest::default().frame());
        connection.receive(TIMEOUT).map(|_| "a session")
    });
    transcript.push(match connected {
        Ok(Err(ReceiveError::Closed)) => "connect: closed".to_owned(),
        other => format!("connect: {:?}", other.map_err(|error| error.kind())),
    });
    let fields = [
        ("leader", "is_leader"),
        ("leader", "leader_id"),
        ("leader", "error"),
        ("stats", "error"),
        ("zabstate", "zabstate"),
    ];
    for (command, key) in fields {
        transcript.push(format!("{command} {key}: {}", admin_json(ensemble, leader, command)[key]));
    }
    transcript
}

/// Finds the leader through the AdminServers, since its client port is closed.
fn wait_for_non_serving_leader(ensemble: &Ensemble) -> usize {
    let leads = |index: &usize| {
        ensemble.is_running(*index) && admin_json(ensemble, *index, "leader")["is_leader"] == true
    };
    POLL.for_some("a leader", || ensemble.voters().into_iter().find(leads))
}

fn start_with_non_serving_leader(name: &str, voters: [Subject; 3]) -> Ensemble {
    let mut ensemble =
        Ensemble::new(name, &Plan::new(&voters, &[]).with_admin().line("leaderServes", "no"));
    for index in [0, 2] {
        ensemble.spawn(index);
    }
    ensemble.wait_until_serving(0);
    assert_eq!(wait_for_non_serving_leader(&ensemble), 2);
    ensemble.start(1);
    ensemble
}

fn run_with_non_serving_leader(name: &str, voters: [Subject; 3]) {
    static REFERENCE: LazyLock<Vec<String>> = LazyLock::new(|| {
        let ensemble = start_with_non_serving_leader("reference of leaderServes", [Java39; 3]);
        probe_non_serving_leader(&ensemble, 2)
    });
    let expected = REFERENCE.as_slice();
    let mut ensemble = start_with_non_serving_leader(name, voters);
    // A new Java leader updates its AdminServer later than its followers do.
    assert_eq!(probe_non_serving_leader(&ensemble, 2), expected, "{name}");
    let load = crate::start_load(&ensemble);
    load.wait_for(200, "the followers accept clients");
    // A follower that becomes the leader closes its client port.
    ensemble.kill(2);
    load.wait_for(1, "the leader is killed");
    let leader = wait_for_non_serving_leader(&ensemble);
    ensemble.wait_until("the leader to refuse clients", || ensemble.mode(leader).is_none());
    load.wait_for(200, "another one leads");
    // A leader that becomes a follower opens it.
    ensemble.start(2);
    assert_eq!(wait_for_non_serving_leader(&ensemble), leader);
    load.wait_for(100, "all are back");
    assert_consistent_among(&ensemble, load, &[2, 1 - leader]);
}

cases!(
    leader_refuses_clients_if_leader_serves_is_off,
    run_with_non_serving_leader,
    [
        java39_led_by_oxkeeper([Java39, Java39, server_under_test()]),
        #[ignore = "part of the release check"]
        all_oxkeeper([server_under_test(); 3]),
        #[ignore = "part of the release check"]
        oxkeeper_java39_led_by_java39([server_under_test(), Java39, Java39]),
        #[ignore = "part of the release check"]
        java39_oxkeeper_led_by_oxkeeper([Java39, server_under_test(), server_under_test()]),
    ]
);

// --- The oracle ---

fn run_with_oracle(name: &str, voters: [Subject; 2]) {
    let directory = TemporaryDirectory::new();
    let file = |index: usize| directory.path.join(format!("oracle{index}"));
    let set_oracle =
        |index: usize, text: &str| fs::write(file(index), text).expect("the oracle's file");
    let mut plan = Plan::new(&voters, &[]);
    for index in 0..2 {
        set_oracle(index, "0");
        plan = plan.member_line(index, "oraclePath", &file(index).display().to_string());
    }
    let mut ensemble = Ensemble::new(name, &plan);
    ensemble.start_all();
    assert_eq!(ensemble.wait_for_leader(), 1);
    let mut writer = SequentialWriter::open(&ensemble, 1, "both");
    writer.write(20);

    // Without the oracle, one of two members is no quorum.
    ensemble.kill(0);
    POLL.for_some("the resignation of a leader without the oracle", || {
        ensemble.mode(1).is_none().then_some(())
    });
    // With the oracle it is. The file is read repeatedly.
    set_oracle(1, "1\n");
    POLL.for_some("a leader with the oracle", || {
        (ensemble.mode(1) == Some(Mode::Leader)).then_some(())
    });
    let mut solo_writer = SequentialWriter::open(&ensemble, 1, "alone");
    solo_writer.write(20);
    // The other member returns, and must not lead without the oracle.
    ensemble.start(0);
    assert_eq!(ensemble.wait_for_leader(), 1);
    let mut rejoined_writer = SequentialWriter::open(&ensemble, 0, "back");
    rejoined_writer.write(20);

    // A leader with the oracle's permission continues when its follower dies, and stops when the
    // permission ends.
    ensemble.kill(0);
    let mut survivor_writer = SequentialWriter::open(&ensemble, 1, "still");
    survivor_writer.write(20);
    set_oracle(1, "no");
    POLL.for_some("the resignation after the end of the permission", || {
        ensemble.mode(1).is_none().then_some(())
    });
    ensemble.start_all();
    ensemble.wait_for_leader();
    let written = [writer, solo_writer, rejoined_writer, survivor_writer]
        .into_iter()
        .flat_map(|writer| writer.acknowledged)
        .collect::<Vec<_>>();
    assert_present(&ensemble, &written);
    ensemble.assert_same_tree_on_all();
}

cases!(
    one_of_two_members_serves_with_the_oracle,
    run_with_oracle,
    [
        java39_led_by_oxkeeper([Java39, server_under_test()]),
        #[ignore = "part of the release check"]
        all_oxkeeper([server_under_test(); 2]),
        #[ignore = "part of the release check"]
        oxkeeper_led_by_java39([server_under_test(), Java39]),
    ]
);

// --- Observer masters ---

/// Returns the observer master of an observer.
fn master(ensemble: &Ensemble, observer: usize) -> Option<usize> {
    let id: usize = ensemble.mntr(observer).get("observer_master_id")?.parse().ok()?;
    id.checked_sub(1)
}

/// Waits until the observer follows an observer master, and checks that both report it.
fn wait_for_observer_master(ensemble: &Ensemble, observer: usize) -> usize {
    let is_follower = |index: &usize| ensemble.mode(*index) == Some(Mode::Follower);
    let follower = POLL.for_some("a follower that feeds the observer", || {
        (ensemble.mode(observer) == Some(Mode::Observer))
            .then(|| master(ensemble, observer).filter(is_follower))
            .flatten()
    });
    POLL.for_some("the observer in its report", || {
        let report = admin_json(ensemble, follower, "observers");
        let count: u64 = ensemble.mntr(follower).get("synced_observers")?.parse().ok()?;
        let is_listed =
            report["observers"].as_array()?.iter().any(|one| one["sid"] == observer + 1);
        (is_listed && report["synced_observers"] == count).then_some(())
    });
    follower
}

fn run_with_observer_masters(name: &str, voters: [Subject; 3], observers: &[Subject]) {
    let plan = Plan::new(&voters, observers).with_admin().line("observerMasterPort", "2191");
    let mut ensemble = Ensemble::new(name, &plan);
    ensemble.start_with_leader(2);
    let observers: Vec<usize> = (3..ensemble.members.len()).collect();
    let masters: Vec<usize> =
        observers.iter().map(|observer| wait_for_observer_master(&ensemble, *observer)).collect();
    assert_eq!(
        ensemble.mntr(2).get("synced_observers").map(String::as_str),
        Some("0"),
        "no observer follows the leader"
    );
    println!("  fed by {masters:?}");
    let load = crate::start_load(&ensemble);
    load.wait_for(300, "all members serve");

    // An observer master dies: the other follower replaces it.
    let first = masters[0];
    ensemble.kill(first);
    load.wait_for(100, "an observer master is killed");
    for observer in &observers {
        assert_eq!(wait_for_observer_master(&ensemble, *observer), 1 - first, "there is no other");
    }
    load.wait_for(200, "the observers follow another master");
    ensemble.start(first);

    // The leader dies: one of the observer masters leads and stops serving observers.
    ensemble.kill(2);
    load.wait_for(100, "the leader is killed");
    let leader = ensemble.wait_for_leader();
    ensemble.start(2);
    for observer in &observers {
        assert_ne!(wait_for_observer_master(&ensemble, *observer), leader);
    }
    load.wait_for(200, "all are back");

    // An observer returns with old files, and with none.
    let observer = observers[0];
    ensemble.kill(observer);
    load.wait_for(100, "an observer is killed");
    ensemble.start(observer);
    wait_for_observer_master(&ensemble, observer);
    ensemble.terminate(observer);
    ensemble.remove_data(observer);
    ensemble.start(observer);
    wait_for_observer_master(&ensemble, observer);
    load.wait_for(100, "the observer is back");
    assert_consistent(&ensemble, load);
}

cases!(
    observers_follow_observer_masters,
    run_with_observer_masters,
    [
        java39_voters([Java39; 3], &[server_under_test()]),
        #[ignore = "part of the release check"]
        oxkeeper_led_by_java39(
            [server_under_test(), server_under_test(), Java39],
            &[Java39, server_under_test()]
        ),
        #[ignore = "part of the release check"]
        java39_led_by_oxkeeper(
            [Java39, Java39, server_under_test()],
            &[server_under_test(), Java39]
        ),
        #[ignore = "part of the release check"]
        oxkeeper_voters([server_under_test(); 3], &[server_under_test(), Java39]),
        #[ignore = "part of the release check"]
        oxkeeper_java39_led_by_oxkeeper(
            [server_under_test(), Java39, server_under_test()],
            &[server_under_test(), Java39]
        ),
    ]
);

// --- Reports about observers ---

/// Returns the page `observers` after a known number of requests, without values that depend on
/// time and pings.
fn observer_report(ensemble: &Ensemble, upstream: usize, observer: usize) -> Vec<String> {
    let mut writer = SequentialWriter::open(ensemble, observer, "counted");
    writer.write(10);
    writer.client.sync();
    let reported = |request_count: u64| {
        POLL.for_some("the count of the requests", || {
            let response = admin_json(ensemble, upstream, "observers");
            let link = response["observers"]
                .as_array()?
                .iter()
                .find(|link| link["sid"] == observer + 1)?
                .clone();
            // A ping may be in the queue at any moment.
            (link["requests"] == request_count && link["queued_packets"] == 0).then_some(link)
        })
    };
    // The session, ten nodes, the sync.
    let link = reported(12);
    let number = |key: &str| link[key].as_i64().unwrap_or_else(|| panic!("{key}: {}", link[key]));
    let now_ms = std::time::SystemTime::now()
        .duration_since(std::time::UNIX_EPOCH)
        .expect("now")
        .as_millis() as i64;
    let address = link["remote_socket_address"].as_str().expect("text");
    let lines = vec![
        format!("keys {:?}", link.as_object().expect("an object").keys().collect::<Vec<_>>()),
        format!("a session, ten nodes and a sync: {} requests", number("requests")),
        format!("received as many at least: {}", number("packets_received") >= 12),
        format!("sent as many at least: {}", number("packets_sent") >= 12),
        format!(
            "established within a few minutes: {}",
            (now_ms - number("established")).abs() < 600_000
        ),
        format!("the last zxid is of epoch {}", number("last_zxid") >> 32),
        format!("address: {}", address.starts_with("/127.") && address.contains(':')),
    ];
    // Pings raise the counters again within seconds, so each probe resets them.
    POLL.until("reset packet counters", || {
        ensemble.admin(upstream, "observer_connection_stat_reset");
        let link = reported(0);
        link["packets_received"].as_i64() < Some(12) && link["packets_sent"].as_i64() < Some(12)
    });
    lines
}

fn compare_observer_reports(name: &str, has_observer_masters: bool) {
    let report = |voter: Subject| {
        let mut plan = Plan::new(&[voter; 3], &[Java39]).with_admin();
        if has_observer_masters {
            plan = plan.line("observerMasterPort", "2191");
        }
        let mut ensemble = Ensemble::new(name, &plan);
        ensemble.start_with_leader(2);
        let upstream =
            if has_observer_masters { wait_for_observer_master(&ensemble, 3) } else { 2 };
        observer_report(&ensemble, upstream, 3)
    };
    assert_eq!(report(server_under_test()), report(Java39));
}

cases!(
    observers_command_matches_zookeeper,
    compare_observer_reports,
    [
        on_an_observer_master(true),
        #[ignore = "part of the release check"]
        on_the_leader(false),
    ]
);

// --- Options of synchronisation ---

fn synchronise_with_option(
    name: &str,
    leader: Subject,
    (key, value): (&str, &str),
    missed_writes: usize,
    expected: Synchronisation,
) {
    let learner = if leader == server_under_test() { Java39 } else { server_under_test() };
    let plan = Plan::new(&[learner, leader, leader], &[]).line(key, value).line("forceSync", "no");
    let mut ensemble = Ensemble::new(name, &plan);
    ensemble.start_with_leader(2);
    let mut writer = SequentialWriter::open(&ensemble, 2, "present");
    writer.write(20);
    ensemble.terminate_after_logging(0, writer.acknowledged[19].as_bytes());
    writer.write(missed_writes);
    let positions = ensemble.log_positions();
    ensemble.start(0);
    assert_eq!(ensemble.synchronisation(2, 0, &positions), expected, "{name}");
    assert_present(&ensemble, &writer.acknowledged);
    ensemble.assert_same_tree_on_all();
}

cases!(
    options_select_diff_or_snap,
    synchronise_with_option,
    [
        negative_size_factor_on_oxkeeper(
            server_under_test(),
            ("snapshotSizeFactor", "-1"),
            700,
            Synchronisation::Snap
        ),
        #[ignore = "part of the release check"]
        forced_snapshot_on_java39(Java39, ("forceSnapshotSync", "true"), 20, Synchronisation::Snap),
        #[ignore = "part of the release check"]
        forced_snapshot_on_oxkeeper(
            server_under_test(),
            ("forceSnapshotSync", "true"),
            20,
            Synchronisation::Snap
        ),
        #[ignore = "part of the release check"]
        unforced_snapshot_on_java39(
            Java39,
            ("forceSnapshotSync", "false"),
            20,
            Synchronisation::Diff
        ),
        #[ignore = "part of the release check"]
        unforced_snapshot_on_oxkeeper(
            server_under_test(),
            ("forceSnapshotSync", "false"),
            20,
            Synchronisation::Diff
        ),
        #[ignore = "part of the release check"]
        negative_size_factor_on_java39(
            Java39,
            ("snapshotSizeFactor", "-1"),
            700,
            Synchronisation::Snap
        ),
        #[ignore = "part of the release check"]
        large_size_factor_on_java39(
            Java39,
            ("snapshotSizeFactor", "1000000"),
            700,
            Synchronisation::Diff
        ),
        #[ignore = "part of the release check"]
        large_size_factor_on_oxkeeper(
            server_under_test(),
            ("snapshotSizeFactor", "1000000"),
            700,
            Synchronisation::Diff
        ),
    ]
);

// --- Several addresses ---

fn run_with_unreachable_addresses(name: &str, voters: [Subject; 3]) {
    let mut plan = Plan { has_unreachable_addresses: true, ..Plan::new(&voters, &[]) };
    // Java ignores this option in zoo.cfg when it parses the server lines, so it is a property.
    plan.options = plan.options.property("zookeeper.multiAddress.enabled", "true");
    let mut ensemble = Ensemble::new(name, &plan);
    ensemble.start_with_leader(2);
    let load = crate::start_load(&ensemble);
    load.wait_for(200, "all members serve");
    ensemble.kill(2);
    load.wait_for(100, "the leader is killed");
    ensemble.start(2);
    load.wait_for(100, "all are back");
    assert_consistent(&ensemble, load);
}

cases!(
    multi_address_skips_an_unreachable_address,
    run_with_unreachable_addresses,
    [
        java39_oxkeeper_led_by_java39([Java39, server_under_test(), Java39]),
        #[ignore = "part of the release check"]
        all_oxkeeper([server_under_test(); 3]),
        #[ignore = "part of the release check"]
        oxkeeper_java39_led_by_oxkeeper([server_under_test(), Java39, server_under_test()]),
    ]
);

/// Occupies a port so that it neither accepts nor refuses connections: its queue is full until the
/// result is dropped.
fn unresponsive_port(host: Ipv4Addr, port: u16) -> (socket2::Socket, TcpStream) {
    let socket =
        socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None).expect("a socket");
    // Closed connections of an earlier test may still linger on this address.
    socket.set_reuse_address(true).expect("a socket");
    socket.bind(&SocketAddr::from((host, port)).into()).expect("the address is unused");
    socket.listen(0).expect("listens");
    let queued = TcpStream::connect((host, port)).expect("the first is taken");
    (socket, queued)
}

/// The leader's first addresses do not answer at all, which takes longer to detect than a refusal.
fn run_with_unresponsive_address(name: &str, voters: [Subject; 2]) {
    let site = MemberHosts::loopback(2);
    let host = site.hosts[1];
    let _unresponsive = [2889, 3889].map(|port| unresponsive_port(host, port));
    let lines = format!("{host}:2889:3889|{host}:2888:3888;{host}:2181");
    let mut plan = Plan::new(&voters, &[]).member_line(0, "server.2", &lines);
    plan.options = plan.options.property("zookeeper.multiAddress.enabled", "true");
    if voters[0] != Subject::Oxkeeper {
        // Java's learner waits for all addresses, by default for initLimit: just as long as its
        // leader waits for it.
        plan = plan.line("connectToLearnerMasterLimit", "4");
    }
    let mut ensemble = Ensemble::at(name, &plan, site);
    ensemble.start_all();
    assert_eq!(ensemble.wait_for_leader(), 1, "the higher number wins");
    ensemble.wait_until_serving(0);
    let load = crate::start_load(&ensemble);
    load.wait_for(200, "both members serve");
    assert_consistent(&ensemble, load);
}

cases!(
    multi_address_skips_an_unresponsive_address,
    run_with_unresponsive_address,
    [
        all_java39([Java39; 2]),
        all_oxkeeper([server_under_test(); 2]),
        oxkeeper_led_by_java39([server_under_test(), Java39]),
    ]
);

/// A member returns with another address, as in Kubernetes. The name server is slow and the old
/// address silent, so a server that waits for it would not find the next leader. Java's servers may
/// take minutes.
#[test]
fn a_changed_member_address_is_resolved_despite_slow_dns() {
    let directory = TemporaryDirectory::new();
    let library = compile_library(&directory.path, "late_names");
    let names = directory.path.join("names");
    let site = MemberHosts::loopback(3);
    let old_host = MemberHosts::loopback(1).hosts[0];
    let _unresponsive = [2888, 3888].map(|port| unresponsive_port(old_host, port));
    fs::write(&names, format!("moved.test {old_host}\n")).expect("writable");

    let new_host = site.hosts[2];
    // Longer than the test may take.
    let mut plan = Plan { init_limit: 2000, ..Plan::new(&[Subject::Oxkeeper; 3], &[]) };
    for index in 0..3 {
        plan =
            plan.member_line(index, "server.3", &format!("moved.test:2888:3888;{new_host}:2181"));
    }
    let text = |path: &Path| path.display().to_string();
    plan.options.environment =
        vec![("LD_PRELOAD".to_owned(), library), ("LATE_NAMES".to_owned(), text(&names))];
    let mut ensemble = Ensemble::at("moved", &plan, site);
    for index in &[0, 1] {
        ensemble.spawn(*index);
    }
    assert_eq!(ensemble.wait_for_leader_among(&[0, 1]), 1, "the higher number wins");
    fs::write(&names, format!("moved.test {new_host}\n")).expect("writable");
    ensemble.start(2);
    ensemble.kill(1);
    assert_eq!(ensemble.wait_for_leader_among(&[0, 2]), 2, "the higher number wins");
    ensemble.start(1);
    ensemble.assert_same_tree_on_all();
}

// --- initLimit ---

/// The leader needs this learner for its quorum. Loading takes at least 8 s, and `initLimit` is 3
/// s.
#[test]
#[ignore = "part of the release check"]
fn a_synchronisation_that_makes_progress_may_exceed_init_limit() {
    let directory = TemporaryDirectory::new();
    let mut plan = Plan { init_limit: 6, ..Plan::new(&[Subject::Oxkeeper; 3], &[]) };
    plan.options.environment =
        vec![("LD_PRELOAD".to_owned(), compile_library(&directory.path, "slow_load"))];
    let mut ensemble = Ensemble::new("slow load", &plan);
    ensemble.start_with_leader(2);
    ensemble.kill(0);
    let mut client = Client::connect(ensemble.address(2));
    for number in 0..44 {
        let create = request::create(&format!("/n{number}"), &"x".repeat(500_000));
        client.call_ok(&create);
    }
    ensemble.kill(2);
    let positions = ensemble.log_positions();
    ensemble.start(0);
    assert_eq!(ensemble.synchronisation(1, 0, &positions), Synchronisation::Snap);
    for index in [0, 1] {
        let log = ensemble.log_since(index, &positions);
        for text in
            [" in time", "election: timed out", ": read timed out", "Lost contact", "Snapshotting"]
        {
            assert!(!log.contains(text), "{log}");
        }
    }
    ensemble.assert_same_tree_on(&[0, 1]);
}

// --- The end of an epoch ---

/// Returns the epoch of a member's last zxid.
fn epoch(ensemble: &Ensemble, index: usize) -> Option<i64> {
    let text = four_letter(ensemble.address(index), b"srvr").ok()?;
    let zxid = text.lines().find_map(|line| line.strip_prefix("Zxid: 0x"))?;
    i64::from_str_radix(zxid, 16).ok().map(|zxid| zxid >> 32)
}

fn roll_over(name: &str, voters: &[Subject]) {
    // Number of transactions in each epoch that one of our servers leads.
    const ZXIDS_PER_EPOCH: u32 = 300;
    let mut plan = Plan::new(voters, &[]);
    for (index, _) in
        voters.iter().enumerate().filter(|(_, subject)| **subject == Subject::Oxkeeper)
    {
        plan = plan.member_line(
            index,
            "testingonly.initialZxid",
            &(u32::MAX - ZXIDS_PER_EPOCH).to_string(),
        );
    }
    let mut ensemble = Ensemble::new(name, &plan);
    let last = voters.len() - 1;
    ensemble.start_with_leader(last);
    let load = crate::start_load(&ensemble);
    let wait_for_epochs = |ensemble: &Ensemble, more: i64, why: &str| {
        let first = POLL.for_some("an epoch", || epoch(ensemble, last));
        POLL.for_some(why, || epoch(ensemble, last).filter(|epoch| *epoch >= first + more));
        load.wait_for(50, why);
    };
    wait_for_epochs(&ensemble, 1, "no new epoch");
    let killed: Vec<usize> = (0..voters.len() / 2).collect();
    for index in &killed {
        ensemble.kill(*index);
    }
    wait_for_epochs(&ensemble, 1, "no new epoch with a bare majority");
    for index in &killed {
        ensemble.start(*index);
    }
    wait_for_epochs(&ensemble, 1, "no new epoch when all are back");
    let history = load.end();
    // The sessions of the checks use zxids too, and a rollover could disconnect them.
    ensemble.wait_for("the first half of an epoch", || {
        let mut client = Client::try_connect(ensemble.address(last))?;
        let reply = client.try_call(&request::without_body(op::CLOSE_SESSION)).ok()?;
        ((reply.zxid as u32) < u32::MAX - ZXIDS_PER_EPOCH / 2).then_some(())
    });
    let syncs =
        if voters.contains(&Java39) { SyncGuarantee::AsJava } else { SyncGuarantee::Linearizable };
    let mut violations = find_violations(&history, syncs);
    for address in ensemble.addresses() {
        violations.extend(lost_writes_on_server(address, &history));
    }
    assert!(violations.is_empty(), "{}", violations.join("\n"));
    ensemble.assert_same_tree_on_all();
}

cases!(
    zxid_rollover_under_load_loses_no_write,
    roll_over,
    [
        five_oxkeeper_voters(&[server_under_test(); 5]),
        #[ignore = "part of the release check"]
        five_voters_of_two_versions_led_by_oxkeeper(&[
            Java39,
            server_under_test(),
            Java39,
            server_under_test(),
            server_under_test()
        ]),
        #[ignore = "part of the release check"]
        seven_oxkeeper_voters(&[server_under_test(); 7]),
    ]
);

// --- Ports ---

/// An occupied election port is tried a configured number of times; 0 means without limit.
#[test]
fn an_occupied_election_port_is_retried_as_configured() {
    let attempts = |subject: Subject, error_message: &str| {
        let site = MemberHosts::loopback(2);
        let occupier = TcpListener::bind((site.hosts[0], 3888)).expect("the address is unused");
        let plan = Plan::new(&[subject; 2], &[]).member_line(0, "electionPortBindRetry", "2");
        let mut ensemble = Ensemble::at(&format!("taken port {subject}"), &plan, site);
        ensemble.spawn(0);
        let status = ensemble.members[0].server.wait_for_exit();
        let log = ensemble.members[0].server.log_path();
        let failures = fs::read_to_string(&log).expect("a log").matches(error_message).count();

        let key = ("electionPortBindRetry".to_owned(), "0".to_owned());
        ensemble.members[0].server.options.lines.push(key);
        ensemble.members[0].server.write_configuration();
        ensemble.members[0].server.spawn();
        ensemble.spawn(1);
        // More often than Java's default of three, and than in the cases before.
        let more = failures + 4;
        POLL.for_some("further attempts to listen", || {
            (fs::read_to_string(&log).ok()?.matches(error_message).count() >= more).then_some(())
        });
        drop(occupier);
        POLL.for_some("a mode with a free port", || ensemble.mode(0));
        (status.code(), failures)
    };
    // Runs both at the same time, since they mostly wait.
    std::thread::scope(|scope| {
        let own =
            scope.spawn(|| attempts(server_under_test(), "Cannot listen on the election address"));
        let expected = attempts(Java39, "Exception while listening to address");
        assert_eq!(expected, (Some(14), 2));
        assert_eq!(own.join().expect("our server behaves as Java's"), expected);
    });
}

/// A member that listens on all addresses is reachable at an address outside its configuration;
/// another one is not.
fn check_listening_addresses(name: &str, voters: [Subject; 2]) {
    let site = MemberHosts::loopback(2);
    let ports: [[u16; 2]; 2] = std::array::from_fn(|_| std::array::from_fn(|_| free_port()));
    let mut plan = Plan::new(&voters, &[]).member_line(1, "quorumListenOnAllIPs", "true");
    for (index, [quorum, election]) in ports.iter().enumerate() {
        let host = site.hosts[index];
        plan = plan.line(
            &format!("server.{}", index + 1),
            &format!("{host}:{quorum}:{election};{host}:2181"),
        );
    }
    let mut ensemble = Ensemble::at(name, &plan, site);
    ensemble.start_all();
    // It has the higher number, and an empty history as the other.
    assert_eq!(ensemble.wait_for_leader(), 1);
    let is_reached = |port: u16| TcpStream::connect((Ipv4Addr::LOCALHOST, port)).is_ok();
    assert_eq!(ports[1].map(is_reached), [true; 2], "{} has all addresses", voters[1]);
    assert!(!is_reached(ports[0][1]), "{} has its own address", voters[0]);
}

cases!(
    quorum_listen_on_all_ips_binds_the_wildcard,
    check_listening_addresses,
    [
        java39_led_by_oxkeeper([Java39, server_under_test()]),
        oxkeeper_led_by_java39([server_under_test(), Java39]),
    ]
);

/// A follower stops trying to reach a leader after the configured number of ticks, long before
/// initLimit. A waiting leader gives up when that follower starts another election.
fn run_with_unresponsive_quorum_port(name: &str, subject: Subject) {
    let site = MemberHosts::loopback(2);
    // Connections are not accepted, since the queue's only place is taken.
    let _unresponsive = unresponsive_port(site.hosts[1], 2889);
    let mut plan = Plan::new(&[subject; 2], &[])
        .line("connectToLearnerMasterLimit", "1")
        .line("leader.maxTimeToWaitForEpoch", "1");
    plan.init_limit = 1200;
    let wrong_port_line = format!("{0}:2889:3888;{0}:2181", site.hosts[1]);
    let mut ensemble = Ensemble::at(name, &plan.member_line(0, "server.2", &wrong_port_line), site);
    for index in [0, 1] {
        ensemble.spawn(index);
    }
    // Without these limits, the second election would begin after ten minutes.
    for (index, member) in ensemble.members[..2].iter().enumerate() {
        let log = member.server.log_path();
        let elections = || {
            fs::read_to_string(&log).map_or(0, |text| text.matches("New election. My id").count())
        };
        POLL.for_some(format!("server {} to give up", index + 1), || {
            (elections() >= 2).then_some(())
        });
    }
}

cases!(
    connect_and_epoch_timeouts_restart_the_election,
    run_with_unresponsive_quorum_port,
    [java39(Java39), oxkeeper(server_under_test()),]
);

// --- The last packets of a link ---

/// Returns the kinds of packets that a log lists for one direction, for each block. Also checks
/// that each block has the announced length, within the limit.
fn logged_packets(log: &str, direction: &str, max_packets: usize) -> Vec<Vec<String>> {
    let mut blocks = Vec::new();
    let lines: Vec<&str> = log.lines().collect();
    for (index, line) in lines.iter().enumerate() {
        let Some((head, peer)) = line.split_once(&format!(" timestamps for messages {direction} "))
        else {
            continue;
        };
        let Some((_, count)) = head.split_once("- Last ") else { continue };
        let count: usize = count.parse().expect("a number");
        assert!((1..=max_packets).contains(&count), "{line}");
        let begin =
            format!("- {direction} {}  TimeStamp: ", peer.strip_suffix(':').expect("a colon"));
        let kinds = lines[index + 1..]
            .iter()
            .filter_map(|line| line.split_once(&begin))
            .take(count)
            .map(|(_, rest)| {
                let (at, kind) = rest.split_once(" Type: ").expect("a time and a kind");
                let shape: String =
                    at.chars().map(|one| if one.is_ascii_digit() { '0' } else { one }).collect();
                assert_eq!(shape, "0000-00-00 00:00:00,000", "{line}");
                kind.trim_end().to_owned()
            });
        let kinds: Vec<String> = kinds.collect();
        assert_eq!(kinds.len(), count, "{line}");
        blocks.push(kinds);
    }
    blocks
}

/// Both ends of a broken link log its last packets if messageTracker.* requests it.
fn check_message_tracker(name: &str, subject: Subject) {
    let plan = Plan::new(&[subject; 2], &[])
        .line("messageTracker.Enabled", "true")
        .line("messageTracker.BufferSize", "3");
    let mut ensemble = Ensemble::new(name, &plan);
    ensemble.start_all();
    for kills_leader in [false, true] {
        let leader = ensemble.wait_for_leader();
        let (killed, other) =
            if kills_leader { (leader, 1 - leader) } else { (1 - leader, leader) };
        let log = ensemble.members[other].server.log_path();
        let before = fs::read_to_string(&log).map_or(0, |text| text.len());
        ensemble.kill(killed);
        let reported =
            POLL.for_some(format!("{subject}: packets in the log of server {}", other + 1), || {
                let text = fs::read_to_string(&log).ok()?;
                let text = text.get(before..)?;
                // The second direction is logged last.
                let (head, rest) = text.rsplit_once(" timestamps for messages sentBuffer to ")?;
                let count: usize = head.rsplit_once("- Last ")?.1.parse().ok()?;
                let is_complete =
                    rest.ends_with('\n') && rest.matches("TimeStamp: ").count() == count;
                is_complete.then(|| text.to_owned())
            });
        // Java's learner always keeps ten.
        let max_packets = if kills_leader && subject == Java39 { 10 } else { 3 };
        for direction in ["receivedBuffer from", "sentBuffer to"] {
            let blocks = logged_packets(&reported, direction, max_packets);
            assert_eq!(blocks.len(), 1, "{subject}: {reported}");
            // After a synchronisation, links carry pings and acknowledgements.
            let expected = [
                "PING",
                "ACK",
                "ACKEPOCH",
                "FOLLOWERINFO",
                "LEADERINFO",
                "DIFF",
                "SNAP",
                "NEWLEADER",
                "UPTODATE",
                "PROPOSAL",
                "COMMIT",
                "SESSIONKEY",
            ];
            assert!(
                blocks[0].iter().all(|kind| expected.contains(&kind.as_str())),
                "{subject}: {blocks:?}"
            );
        }
        ensemble.start(killed);
    }
}

cases!(
    message_tracker_logs_the_last_packets_of_a_link,
    check_message_tracker,
    [java39(Java39), oxkeeper(server_under_test()),]
);

// --- Early ACL checks ---

/// Returns the error of writes that ACLs forbid, and whether each reply has a zxid.
fn send_forbidden_writes(ensemble: &Ensemble, index: usize) -> Vec<String> {
    let mut client = POLL.for_some("a session", || Client::try_connect(ensemble.address(index)));
    let protected = format!("/shut{index}");
    let own = format!("/own{index}");
    let read_only = [acl(1, "world", "anyone")];
    let requests = [
        request::create_acl(&protected, &read_only),
        request::create(&own, ""),
        request::set_data(&protected, Some(b"x"), -1),
        request::create(&format!("{protected}/a"), ""),
        request::create2(&format!("{protected}/a"), ""),
        request::delete(&format!("{protected}/a"), -1),
        request::set_acl(&protected, &open(), -1),
        request::set_acl(&own, &[], -1),
        request::create_acl(&format!("{own}/a"), &[]),
        request::set_data(&format!("{own}/none"), None, -1),
        request::create_ttl(&format!("{protected}/a"), &open(), 4, 0),
        request::multi(op::MULTI, &[request::set_data(&protected, Some(b"x"), -1)]),
        request::set_data(&own, Some(b"x"), -1),
    ];
    let mut transcript = Vec::new();
    for request in &requests {
        let Reply { xid, zxid, error, .. } = client.call(request);
        transcript.push(format!("{xid}: {error}{}", if zxid == 0 { ", no zxid" } else { "" }));
    }
    transcript
}

fn compare_eager_acl_checks(name: &str, voters: [Subject; 3]) {
    let plan = Plan::new(&voters, &[]).line("enableEagerACLCheck", "true");
    let mut ensemble = Ensemble::new(name, &plan);
    ensemble.start_with_leader(2);
    let transcript: Vec<Vec<String>> =
        (0..3).map(|index| send_forbidden_writes(&ensemble, index)).collect();
    let is_java = |index: &usize| voters[*index] == Java39;
    let expected = &transcript[(0..3).find(is_java).expect("one is Java's")];
    for line in expected {
        println!("  {line}");
    }
    assert!(expected.iter().any(|line| line.ends_with("no zxid")), "{expected:?}");
    assert!(transcript.iter().all(|member| member == expected), "{name}: {transcript:#?}");
    ensemble.assert_same_tree_on_all();
}

cases!(
    eager_acl_check_matches_zookeeper,
    compare_eager_acl_checks,
    [
        java39_oxkeeper_led_by_java39([Java39, server_under_test(), Java39]),
        #[ignore = "part of the release check"]
        oxkeeper_java39_led_by_oxkeeper([server_under_test(), Java39, server_under_test()]),
    ]
);
