//! Leaders that become unresponsive or stop as planned: SIGSTOP, partitions in one or both
//! directions, a partitioned follower, packet loss, SIGTERM and leadership transfers under load,
//! also with ZooKeeper members.
//!
//! syncLimit is longer than any test, so only missing heartbeats can cause the replacement of an
//! unresponsive leader. The namespaces need root.

use std::time::Duration;

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::checkers::assertions::{assert_consistent, assert_consistent_among};
use oxkeeper_compat_tests::environment::network::Network;
use oxkeeper_compat_tests::loads::recorded_load::{LoadOptions, RecordedLoad};
use oxkeeper_compat_tests::loads::writer::SequentialWriter;
use oxkeeper_compat_tests::servers::ensemble::{Ensemble, LogPositions, Mode, Plan};
use oxkeeper_compat_tests::servers::subject::Subject::{Java39, Oxkeeper};
use oxkeeper_compat_tests::servers::subject::{Subject, four_letter};
use oxkeeper_testkit::Wait;

fn plan(voters: &[Subject]) -> Plan {
    Plan { sync_limit: 4000, ..Plan::new(voters, &[]) }
}

/// Clients that notice soon that their server is silent.
fn shape() -> LoadOptions {
    LoadOptions { timeout: Duration::from_secs(2), ..LoadOptions::default() }
}

/// Returns why an Oxkeeper member has looked for a leader since then, each time that it has found
/// one.
fn election_causes(ensemble: &Ensemble, index: usize, since: &LogPositions) -> Vec<String> {
    let log = ensemble.log_since(index, since);
    let cause = |line: &str| Some(line.split_once(" ms without one; cause: ")?.1.trim().to_owned());
    log.lines().filter_map(cause).collect()
}

/// Waits until a member has found a leader since then, and returns the causes.
fn wait_for_cause(ensemble: &Ensemble, index: usize, since: &LogPositions) -> Vec<String> {
    ensemble.wait_for(format!("a leader for server {}", index + 1), || {
        Some(election_causes(ensemble, index, since))
            .filter(|election_causes| !election_causes.is_empty())
    })
}

/// Cuts these links of member 2, which leads, or pauses it if there are none.
fn silence_leader(name: &str, cut: Option<&[(usize, usize)]>) {
    let mut network = Network::new(3);
    let mut ensemble = Ensemble::at(name, &plan(&[Oxkeeper; 3]), network.site());
    ensemble.start_with_leader(2);
    let load = RecordedLoad::begin(&ensemble.addresses(), &shape());
    let mut clients = [(0, "first"), (1, "second")]
        .map(|(index, prefix)| SequentialWriter::open(&ensemble, index, prefix));
    load.wait_for(300, "all members serve");
    for client in clients.iter_mut() {
        client.write(5);
    }
    let positions = ensemble.log_positions();
    match cut {
        None => ensemble.pause(2),
        Some(links) => network.set_blocked_links(&links.iter().copied().collect()),
    }
    // On the same connections.
    for client in clients.iter_mut() {
        client.write(5);
    }
    let new_leader = ensemble.wait_for_leader_among(&[0, 1]);
    load.wait_for(300, "another one leads");
    for index in [0, 1] {
        let election_causes = wait_for_cause(&ensemble, index, &positions);
        assert_eq!(
            election_causes.len(),
            1,
            "server {} has found leaders after {election_causes:?}",
            index + 1
        );
    }
    match cut {
        None => ensemble.resume(2),
        Some(_) => network.heal(),
    }
    wait_for_cause(&ensemble, 2, &positions);
    load.wait_for(100, "the former leader is back");
    assert_eq!(ensemble.wait_for_leader(), new_leader, "it deposes nobody");
    assert_consistent(&ensemble, load);
}

cases!(
    an_unresponsive_leader_is_replaced_before_sync_limit,
    silence_leader,
    [
        all_packets_dropped(Some(&[(2, 0), (2, 1), (0, 2), (1, 2)])),
        outbound_packets_dropped(Some(&[(2, 0), (2, 1)])),
        #[ignore = "part of the release check"]
        process_paused(None),
        #[ignore = "part of the release check"]
        inbound_packets_dropped(Some(&[(0, 2), (1, 2)])),
    ]
);

/// The follower asks the other one, which still hears the leader.
#[test]
fn a_follower_partitioned_from_the_leader_causes_no_election() {
    let mut network = Network::new(3);
    let mut ensemble = Ensemble::at("one bad link", &plan(&[Oxkeeper; 3]), network.site());
    ensemble.start_with_leader(2);
    let load = RecordedLoad::begin(&ensemble.addresses(), &shape());
    load.wait_for(300, "all members serve");
    let positions = ensemble.log_positions();
    for cut in [[(2, 0)].into(), [(2, 0), (0, 2)].into()] {
        network.set_blocked_links(&cut);
        ensemble.wait_for_log(0, &positions, "No heartbeat from ");
        load.wait_for(500, "the others go on");
        for index in ensemble.all_members() {
            assert_eq!(
                election_causes(&ensemble, index, &positions),
                [""; 0],
                "server {} has lost its leader",
                index + 1
            );
        }
        network.heal();
        load.wait_for(100, "the link works again");
    }
    assert_eq!(ensemble.wait_for_leader(), 2);
    assert_consistent(&ensemble, load);
}

/// TCP repeats what is lost, so a member may be silent for longer than the others tolerate. An
/// election is no fault then, a lost write is one.
#[test]
fn no_write_is_lost_at_20_percent_packet_loss() {
    let mut network = Network::new(3);
    let mut ensemble = Ensemble::at("lost packets", &plan(&[Oxkeeper; 3]), network.site());
    ensemble.start_with_leader(2);
    let load = RecordedLoad::begin(&ensemble.addresses(), &shape());
    load.wait_for(300, "all members serve");
    let positions = ensemble.log_positions();
    network.set_packet_loss(20);
    load.wait_for(500, "packets are lost");
    network.heal();
    load.wait_for(300, "no packet is lost");
    let elections = ensemble
        .all_members()
        .iter()
        .map(|index| election_causes(&ensemble, *index, &positions).len())
        .max()
        .unwrap_or_default();
    println!("  {elections} elections");
    ensemble.wait_for_leader();
    assert_consistent(&ensemble, load);
}

/// Stops the leader, which is the last voter, with SIGTERM.
fn stop_leader(name: &str, voters: &[Subject], expects_transfer: bool) {
    let mut ensemble = Ensemble::new(name, &plan(voters));
    let leader = voters.len() - 1;
    ensemble.start_with_leader(leader);
    let load = RecordedLoad::begin(&ensemble.addresses(), &shape());
    load.wait_for(300, "all members serve");
    let positions = ensemble.log_positions();
    assert!(
        ensemble.terminate(leader).success() || voters[leader] == Java39,
        "the exit code of a planned stop"
    );
    let others: Vec<usize> = (0..leader).collect();
    let new_leader = ensemble.wait_for_leader_among(&others);
    load.wait_for(200, "another one leads");
    let was_transferred = ensemble
        .log_since(new_leader, &positions)
        .contains("Skipping the election: leadership was transferred");
    assert_eq!(was_transferred, expects_transfer, "{name}, led by server {}", new_leader + 1);
    for index in others.iter().filter(|index| voters[**index] == Oxkeeper) {
        assert_eq!(
            wait_for_cause(&ensemble, *index, &positions).len(),
            1,
            "server {} has found a leader once",
            index + 1
        );
    }
    ensemble.start(leader);
    load.wait_for(100, "all are back");
    assert_consistent(&ensemble, load);
}

cases!(
    a_planned_stop_of_the_leader_loses_no_write,
    stop_leader,
    [
        transfer_all_oxkeeper(&[Oxkeeper; 3], true),
        transfer_with_one_java39_among_five_voters(
            &[Oxkeeper, Oxkeeper, Java39, Oxkeeper, Oxkeeper],
            true
        ),
        election_java39_oxkeeper_led_by_oxkeeper(&[Java39, Oxkeeper, Oxkeeper], false),
        election_oxkeeper_led_by_java39(&[Oxkeeper, Oxkeeper, Java39], false),
        #[ignore = "part of the release check"]
        election_java39_led_by_oxkeeper(&[Java39, Java39, Oxkeeper], false),
    ]
);

#[test]
fn rqld_and_ydld_transfer_the_leadership() {
    let whitelist = "srvr,mntr,hash,rqld,ydld";
    let mut ensemble = Ensemble::new(
        "leader moved",
        &plan(&[Oxkeeper; 3]).line("4lw.commands.whitelist", whitelist),
    );
    ensemble.start_with_leader(2);
    let load = RecordedLoad::begin(&ensemble.addresses(), &shape());
    let send_command = |ensemble: &Ensemble, index: usize, command: &str| {
        four_letter(ensemble.address(index), command.as_bytes()).expect("an answer")
    };
    // The member, the command, its response, and the next leader (`None`: any other member).
    for (index, command, response, expected) in [
        (0, "rqld", "Sent leadership request to leader.", Some(0)),
        (0, "rqld", "Sent leadership request to leader.", Some(0)),
        (1, "ydld", "Sent yield leadership request to leader.", Some(0)),
        (0, "ydld", "Sent yield leadership request to leader.", None),
    ] {
        load.wait_for(100, "the leader serves");
        let before = ensemble.wait_for_leader();
        let positions = ensemble.log_positions();
        assert_eq!(send_command(&ensemble, index, command), response);
        if expected != Some(before) {
            for member in ensemble.all_members() {
                assert_eq!(
                    wait_for_cause(&ensemble, member, &positions),
                    ["hand_over"],
                    "server {}",
                    member + 1
                );
            }
        }
        let leader = ensemble.wait_for_leader();
        assert!(
            expected.map_or(leader != before, |expected| leader == expected),
            "{command} at {index}: {leader} leads"
        );
    }
    assert_consistent(&ensemble, load);
}

/// Scripts that promote an observer wait for `Mode: follower`, so a member between two leaders must
/// not say that.
#[test]
fn an_observer_never_reports_follower_mode_during_a_leader_change() {
    let plan = Plan::new(&[Oxkeeper; 3], &[Oxkeeper])
        .line("4lw.commands.whitelist", "srvr,ydld")
        .line("observer.election.DelayMs", "0");
    let mut ensemble = Ensemble::new("observer between leaders", &plan);
    ensemble.start_with_leader(2);
    let ensemble = &ensemble;
    for _ in 0..40 {
        let leader = ensemble.wait_for_leader();
        let positions = ensemble.log_positions();
        let is_back = || {
            ensemble.log_since(3, &positions).contains("Restarting leader election")
                && ensemble.mode(3) == Some(Mode::Observer)
        };
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    // Without a pause, to catch the moment between two roles.
                    let has_moved = Wait::DEFAULT.every(Duration::ZERO).holds(|| {
                        assert_ne!(ensemble.mode(3), Some(Mode::Follower));
                        is_back()
                    });
                    assert!(has_moved, "the leader does not move: {}", ensemble.modes());
                });
            }
            four_letter(ensemble.address(leader), b"ydld").expect("an answer");
        });
    }
}

/// A follower on Java's server would stay with a silent leader, so the others do, too.
#[test]
fn with_a_zookeeper_voter_a_paused_leader_is_kept_until_sync_limit() {
    let mut ensemble = Ensemble::new("silence among others", &plan(&[Java39, Oxkeeper, Oxkeeper]));
    ensemble.start_with_leader(2);
    let load = RecordedLoad::begin(&ensemble.addresses()[..2], &shape());
    load.wait_for(100, "all members serve");
    let positions = ensemble.log_positions();
    ensemble.pause(2);
    // Several times as long as Oxkeeper members alone would wait.
    std::thread::sleep(Duration::from_secs(4));
    ensemble.resume(2);
    load.wait_for(100, "the leader goes on");
    assert_eq!(ensemble.wait_for_leader(), 2);
    for index in [1, 2] {
        assert_eq!(
            election_causes(&ensemble, index, &positions),
            [""; 0],
            "server {} has lost its leader",
            index + 1
        );
    }
    assert_consistent_among(&ensemble, load, &[0, 1, 2]);
}
