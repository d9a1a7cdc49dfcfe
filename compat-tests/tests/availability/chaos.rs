//! Disturbs three members in every way: links cut in each direction and every combination, slow and
//! lossy links, SIGSTOP, kill -9, full disks. The clients' history must be linearizable, and a
//! majority of members that reach each other must commit again.
//!
//! The tests print this time in ticks and the documented bound, 2 * initLimit + syncLimit + 5. Only
//! a missing commit fails a test, not a late one. Namespaces and mounts need root.

use std::collections::BTreeSet;
use std::fs;
use std::time::{Duration, Instant};

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::checkers::consistency::{SyncGuarantee, find_violations};
use oxkeeper_compat_tests::clients::client::{Client, Reply};
use oxkeeper_compat_tests::clients::connection::ConnectRequest;
use oxkeeper_compat_tests::clients::wire::request;
use oxkeeper_compat_tests::environment::network::Network;
use oxkeeper_compat_tests::environment::small_disk::SmallDisk;
use oxkeeper_compat_tests::loads::recorded_load::{
    LoadOptions, RecordedLoad, lost_writes_on_server,
};
use oxkeeper_compat_tests::servers::ensemble::{
    Ensemble, LogPositions, POLL, Plan, server_under_test,
};
use oxkeeper_compat_tests::servers::subject::Subject;
use oxkeeper_testkit::{Rng, Wait};

fn plan() -> Plan {
    Plan { init_limit: 10, sync_limit: 4, ..Plan::new(&[server_under_test(); 3], &[]).tick_ms(250) }
}

fn bound_ticks(plan: &Plan) -> u32 {
    2 * plan.init_limit + plan.sync_limit + 5
}

fn shape(seed: u64) -> LoadOptions {
    LoadOptions {
        clients: 5,
        seed,
        timeout: Duration::from_secs(2),
        pause: Duration::from_millis(8),
        ..LoadOptions::default()
    }
}

fn syncs() -> SyncGuarantee {
    if server_under_test() == Subject::Oxkeeper {
        SyncGuarantee::Linearizable
    } else {
        SyncGuarantee::AsJava
    }
}

/// Connects a client with a short reply timeout, since the member may be unable to commit.
fn connect_probe(ensemble: &Ensemble, index: usize) -> Option<Client> {
    let request = ConnectRequest { timeout_ms: 4000, ..ConnectRequest::default() };
    Client::try_handshake(ensemble.address(index), &request, Duration::from_secs(2))
}

/// Writes the same node through these members until it succeeds, and returns how many ticks that
/// took.
fn ticks_to_commit(ensemble: &Ensemble, members: &BTreeSet<usize>, why: &str) -> f64 {
    let started = Instant::now();
    let attempt = |index: &usize| {
        let write = request::set_data("/registers", Some(b"probe"), -1);
        connect_probe(ensemble, *index)?.try_call(&write).ok().filter(Reply::is_ok)
    };
    ensemble.wait_for(format!("a committed write: {why}"), || members.iter().find_map(attempt));
    started.elapsed().as_secs_f64() * 1000.0 / f64::from(ensemble.plan.tick_ms)
}

/// Checks the history and all trees after everything has been restored.
fn assert_consistent(ensemble: &mut Ensemble, load: RecordedLoad) {
    for index in ensemble.all_members() {
        if !ensemble.is_running(index) {
            ensemble.spawn(index);
        }
    }
    for index in ensemble.all_members() {
        ensemble.wait_until_serving(index);
    }
    ensemble.wait_for_leader();
    load.wait_for(100, "everything is restored");
    let history = load.end();
    let mut violations = find_violations(&history, syncs());
    for address in ensemble.addresses() {
        violations.extend(lost_writes_on_server(address, &history));
    }
    assert!(violations.is_empty(), "{}\n{}", ensemble.modes(), violations.join("\n"));
    let nodes = ensemble.assert_same_tree_on_all();
    let unknown = history
        .events
        .iter()
        .filter(|event| {
            event.outcome == oxkeeper_compat_tests::loads::recorded_load::Outcome::Unknown
        })
        .count();
    println!(
        "  {} writes acknowledged, {unknown} without a reply, {} requests, {nodes} nodes",
        history.acknowledged(),
        history.events.len()
    );
}

fn links_in_mask(mask: u64) -> BTreeSet<(usize, usize)> {
    Network::links(3)
        .into_iter()
        .enumerate()
        .filter(|(at, _)| mask & (1 << at) != 0)
        .map(|(_, line)| line)
        .collect()
}

fn format_links(cut: &BTreeSet<(usize, usize)>) -> String {
    cut.iter().map(|(from, to)| format!("{}>{}", from + 1, to + 1)).collect::<Vec<_>>().join(" ")
}

/// Drops the packets on these links, each given as the ids of sender and receiver. Server 3 leads.
fn cut_links(name: &str, links: &[(usize, usize)]) {
    let mut network = Network::new(3);
    let plan = plan();
    let mut ensemble = Ensemble::at(name, &plan, network.site());
    ensemble.start_with_leader(2);
    let load = RecordedLoad::begin(&ensemble.addresses(), &shape(1));
    load.wait_for(20, "all members serve");
    let cut = links.iter().map(|(from, to)| (from - 1, to - 1)).collect();
    network.set_blocked_links(&cut);
    let majority: BTreeSet<usize> = Network::majorities(3, &cut).into_iter().flatten().collect();
    let past_sync_limit = Duration::from_millis(u64::from(plan.tick_ms * (plan.sync_limit + 1)));
    if majority.is_empty() {
        std::thread::sleep(2 * past_sync_limit);
    } else {
        // Packets in flight can hide a problem, so a second write follows after syncLimit.
        let first = ticks_to_commit(&ensemble, &majority, "right after the cut");
        std::thread::sleep(past_sync_limit);
        let second = ticks_to_commit(&ensemble, &majority, "after syncLimit");
        println!("  {first:.1} and {second:.1} ticks, bound {}", bound_ticks(&plan));
    }
    network.heal();
    let ticks = ticks_to_commit(&ensemble, &(0..3).collect(), "healed");
    println!("  healed: {ticks:.1} ticks");
    assert_consistent(&mut ensemble, load);
}

cases!(
    a_connected_majority_commits_whichever_links_are_cut,
    cut_links,
    [
        cut_1to2(&[(1, 2)]),
        cut_1to2_2to1(&[(1, 2), (2, 1)]),
        cut_1to3_2to3(&[(1, 3), (2, 3)]),
        cut_2to1_2to3(&[(2, 1), (2, 3)]),
        cut_1to2_1to3_2to1_2to3(&[(1, 2), (1, 3), (2, 1), (2, 3)]),
        cut_1to3_3to2(&[(1, 3), (3, 2)]),
        cut_1to2_2to1_3to2(&[(1, 2), (2, 1), (3, 2)]),
        cut_1to3_2to3_3to2(&[(1, 3), (2, 3), (3, 2)]),
        cut_3to1_3to2(&[(3, 1), (3, 2)]),
        cut_1to3_3to1_3to2(&[(1, 3), (3, 1), (3, 2)]),
        cut_1to2_1to3_3to1_3to2(&[(1, 2), (1, 3), (3, 1), (3, 2)]),
        cut_1to2_1to3_2to1_3to1_3to2(&[(1, 2), (1, 3), (2, 1), (3, 1), (3, 2)]),
        #[ignore = "part of the release check"]
        cut_1to3(&[(1, 3)]),
        #[ignore = "part of the release check"]
        cut_1to2_1to3(&[(1, 2), (1, 3)]),
        #[ignore = "part of the release check"]
        cut_2to1(&[(2, 1)]),
        #[ignore = "part of the release check"]
        cut_1to3_2to1(&[(1, 3), (2, 1)]),
        #[ignore = "part of the release check"]
        cut_1to2_1to3_2to1(&[(1, 2), (1, 3), (2, 1)]),
        #[ignore = "part of the release check"]
        cut_2to3(&[(2, 3)]),
        #[ignore = "part of the release check"]
        cut_1to2_2to3(&[(1, 2), (2, 3)]),
        #[ignore = "part of the release check"]
        cut_1to2_1to3_2to3(&[(1, 2), (1, 3), (2, 3)]),
        #[ignore = "part of the release check"]
        cut_1to2_2to1_2to3(&[(1, 2), (2, 1), (2, 3)]),
        #[ignore = "part of the release check"]
        cut_1to3_2to1_2to3(&[(1, 3), (2, 1), (2, 3)]),
        #[ignore = "part of the release check"]
        cut_3to1(&[(3, 1)]),
        #[ignore = "part of the release check"]
        cut_1to2_3to1(&[(1, 2), (3, 1)]),
        #[ignore = "part of the release check"]
        cut_1to3_3to1(&[(1, 3), (3, 1)]),
        #[ignore = "part of the release check"]
        cut_1to2_1to3_3to1(&[(1, 2), (1, 3), (3, 1)]),
        #[ignore = "part of the release check"]
        cut_2to1_3to1(&[(2, 1), (3, 1)]),
        #[ignore = "part of the release check"]
        cut_1to2_2to1_3to1(&[(1, 2), (2, 1), (3, 1)]),
        #[ignore = "part of the release check"]
        cut_1to3_2to1_3to1(&[(1, 3), (2, 1), (3, 1)]),
        #[ignore = "part of the release check"]
        cut_1to2_1to3_2to1_3to1(&[(1, 2), (1, 3), (2, 1), (3, 1)]),
        #[ignore = "part of the release check"]
        cut_2to3_3to1(&[(2, 3), (3, 1)]),
        #[ignore = "part of the release check"]
        cut_1to2_2to3_3to1(&[(1, 2), (2, 3), (3, 1)]),
        #[ignore = "part of the release check"]
        cut_1to3_2to3_3to1(&[(1, 3), (2, 3), (3, 1)]),
        #[ignore = "part of the release check"]
        cut_1to2_1to3_2to3_3to1(&[(1, 2), (1, 3), (2, 3), (3, 1)]),
        #[ignore = "part of the release check"]
        cut_2to1_2to3_3to1(&[(2, 1), (2, 3), (3, 1)]),
        #[ignore = "part of the release check"]
        cut_1to2_2to1_2to3_3to1(&[(1, 2), (2, 1), (2, 3), (3, 1)]),
        #[ignore = "part of the release check"]
        cut_1to3_2to1_2to3_3to1(&[(1, 3), (2, 1), (2, 3), (3, 1)]),
        #[ignore = "part of the release check"]
        cut_1to2_1to3_2to1_2to3_3to1(&[(1, 2), (1, 3), (2, 1), (2, 3), (3, 1)]),
        #[ignore = "part of the release check"]
        cut_3to2(&[(3, 2)]),
        #[ignore = "part of the release check"]
        cut_1to2_3to2(&[(1, 2), (3, 2)]),
        #[ignore = "part of the release check"]
        cut_1to2_1to3_3to2(&[(1, 2), (1, 3), (3, 2)]),
        #[ignore = "part of the release check"]
        cut_2to1_3to2(&[(2, 1), (3, 2)]),
        #[ignore = "part of the release check"]
        cut_1to3_2to1_3to2(&[(1, 3), (2, 1), (3, 2)]),
        #[ignore = "part of the release check"]
        cut_1to2_1to3_2to1_3to2(&[(1, 2), (1, 3), (2, 1), (3, 2)]),
        #[ignore = "part of the release check"]
        cut_2to3_3to2(&[(2, 3), (3, 2)]),
        #[ignore = "part of the release check"]
        cut_1to2_2to3_3to2(&[(1, 2), (2, 3), (3, 2)]),
        #[ignore = "part of the release check"]
        cut_1to2_1to3_2to3_3to2(&[(1, 2), (1, 3), (2, 3), (3, 2)]),
        #[ignore = "part of the release check"]
        cut_2to1_2to3_3to2(&[(2, 1), (2, 3), (3, 2)]),
        #[ignore = "part of the release check"]
        cut_1to2_2to1_2to3_3to2(&[(1, 2), (2, 1), (2, 3), (3, 2)]),
        #[ignore = "part of the release check"]
        cut_1to3_2to1_2to3_3to2(&[(1, 3), (2, 1), (2, 3), (3, 2)]),
        #[ignore = "part of the release check"]
        cut_1to2_1to3_2to1_2to3_3to2(&[(1, 2), (1, 3), (2, 1), (2, 3), (3, 2)]),
        #[ignore = "part of the release check"]
        cut_1to2_3to1_3to2(&[(1, 2), (3, 1), (3, 2)]),
        #[ignore = "part of the release check"]
        cut_2to1_3to1_3to2(&[(2, 1), (3, 1), (3, 2)]),
        #[ignore = "part of the release check"]
        cut_1to2_2to1_3to1_3to2(&[(1, 2), (2, 1), (3, 1), (3, 2)]),
        #[ignore = "part of the release check"]
        cut_1to3_2to1_3to1_3to2(&[(1, 3), (2, 1), (3, 1), (3, 2)]),
        #[ignore = "part of the release check"]
        cut_2to3_3to1_3to2(&[(2, 3), (3, 1), (3, 2)]),
        #[ignore = "part of the release check"]
        cut_1to2_2to3_3to1_3to2(&[(1, 2), (2, 3), (3, 1), (3, 2)]),
        #[ignore = "part of the release check"]
        cut_1to3_2to3_3to1_3to2(&[(1, 3), (2, 3), (3, 1), (3, 2)]),
        #[ignore = "part of the release check"]
        cut_1to2_1to3_2to3_3to1_3to2(&[(1, 2), (1, 3), (2, 3), (3, 1), (3, 2)]),
        #[ignore = "part of the release check"]
        cut_2to1_2to3_3to1_3to2(&[(2, 1), (2, 3), (3, 1), (3, 2)]),
        #[ignore = "part of the release check"]
        cut_1to2_2to1_2to3_3to1_3to2(&[(1, 2), (2, 1), (2, 3), (3, 1), (3, 2)]),
        #[ignore = "part of the release check"]
        cut_1to3_2to1_2to3_3to1_3to2(&[(1, 3), (2, 1), (2, 3), (3, 1), (3, 2)]),
        #[ignore = "part of the release check"]
        cut_1to2_1to3_2to1_2to3_3to1_3to2(&[(1, 2), (1, 3), (2, 1), (2, 3), (3, 1), (3, 2)]),
    ]
);

/// Applies random disturbances, some at the same time.
fn inject_random_faults(name: &str, seed: u64) {
    let mut random = Rng::with_seed(seed);
    let mut network = Network::new(3);
    let plan = plan();
    let mut ensemble = Ensemble::at(name, &plan, network.site());
    ensemble.start_all();
    let load = RecordedLoad::begin(&ensemble.addresses(), &shape(seed));
    let mut paused = BTreeSet::new();
    for _ in 0..12 {
        let member = random.usize(..3);
        let action = match random.u64(..8) {
            0 | 1 => {
                let cut = links_in_mask(random.u64(..64));
                network.set_blocked_links(&cut);
                format!("cut [{}]", format_links(&cut))
            }
            2 => format!("slow {} by {}", member + 1, network.slow_down(member)),
            3 | 4 if ensemble.is_running(member) && paused.insert(member) => {
                ensemble.pause(member);
                format!("SIGSTOP {}", member + 1)
            }
            5 if ensemble.is_running(member) => {
                paused.remove(&member);
                ensemble.kill(member);
                format!("kill -9 {}", member + 1)
            }
            6 if !ensemble.is_running(member) => {
                ensemble.spawn(member);
                format!("start {}", member + 1)
            }
            _ => {
                network.heal();
                for index in &paused {
                    ensemble.resume(*index);
                }
                paused.clear();
                "heal and resume".to_owned()
            }
        };
        println!("  {action}");
        std::thread::sleep(Duration::from_millis(200 + random.u64(..2500)));
    }
    network.heal();
    for index in &paused {
        ensemble.resume(*index);
    }
    assert_consistent(&mut ensemble, load);
}

cases!(
    history_is_linearizable_under_random_faults,
    inject_random_faults,
    [
        seed_10(10),
        seed_13(13),
        #[ignore = "part of the release check"]
        seed_00(0),
        #[ignore = "part of the release check"]
        seed_01(1),
        #[ignore = "part of the release check"]
        seed_02(2),
        #[ignore = "part of the release check"]
        seed_03(3),
        #[ignore = "part of the release check"]
        seed_04(4),
        #[ignore = "part of the release check"]
        seed_05(5),
        #[ignore = "part of the release check"]
        seed_06(6),
        #[ignore = "part of the release check"]
        seed_07(7),
        #[ignore = "part of the release check"]
        seed_08(8),
        #[ignore = "part of the release check"]
        seed_09(9),
        #[ignore = "part of the release check"]
        seed_11(11),
        #[ignore = "part of the release check"]
        seed_12(12),
        #[ignore = "part of the release check"]
        seed_14(14),
        #[ignore = "part of the release check"]
        seed_15(15),
        #[ignore = "part of the release check"]
        seed_16(16),
        #[ignore = "part of the release check"]
        seed_17(17),
        #[ignore = "part of the release check"]
        seed_18(18),
        #[ignore = "part of the release check"]
        seed_19(19),
    ]
);

/// A leader that resumes after a long pause must not answer from its old state.
#[test]
fn a_paused_leader_serves_no_stale_data_after_it_resumes() {
    let plan = plan();
    let mut ensemble = Ensemble::new("chaos of sleep", &plan);
    ensemble.start_all();
    let load = RecordedLoad::begin(&ensemble.addresses(), &shape(3));
    for round in 0..3 {
        let leader = ensemble.wait_for_leader();
        load.wait_for(50, "awake");
        ensemble.pause(leader);
        let others: BTreeSet<usize> =
            ensemble.all_members().into_iter().filter(|index| *index != leader).collect();
        let ticks = ticks_to_commit(&ensemble, &others, "the leader is paused");
        println!(
            "  round {round}: {ticks:.1} ticks without server {}, bound {}",
            leader + 1,
            bound_ticks(&plan)
        );
        load.wait_for(50, "another one leads");
        ensemble.resume(leader);
        load.wait_for(50, "the old leader is resumed");
    }
    assert_consistent(&mut ensemble, load);
}

/// Returns whether a member has logged that its disk is full, or has exited.
fn has_detected_full_disk(
    ensemble: &mut Ensemble,
    victim: usize,
    positions: &LogPositions,
) -> bool {
    let logged = ensemble.log_since(victim, positions).to_lowercase();
    logged.contains("no space left")
        || logged.contains("disk is full")
        || ensemble.members[victim].server.exit_status().is_some()
}

/// Writes half a megabyte of nodes and ignores failures.
fn write_nodes(ensemble: &Ensemble, members: &BTreeSet<usize>, number: u64) {
    for index in members {
        let Some(mut client) = connect_probe(ensemble, *index) else { continue };
        let data = "x".repeat(50_000);
        let creates: Vec<_> = (0..10)
            .map(|node| request::create(&format!("/filler{number}-{node}"), &data))
            .collect();
        if client.try_call_all(&creates).is_ok() {
            return;
        }
    }
}

/// Fills a member's disk: the others continue, and the member returns when there is space again.
fn fill_disk(name: &str, is_leader: bool) {
    let mut ensemble = Ensemble::new(name, &plan());
    let victim = if is_leader { 2 } else { 0 };
    let disk = SmallDisk::with_size(ensemble.members[victim].server.data_directory(), 32);
    fs::write(disk.path.join("myid"), format!("{}\n", victim + 1)).expect("myid");
    ensemble.start_with_leader(2);
    let load = RecordedLoad::begin(&ensemble.addresses(), &shape(4));
    load.wait_for(100, "the disk has space");
    disk.fill();
    let positions = ensemble.log_positions();
    let mut numbers = 0..;
    let others: BTreeSet<usize> =
        ensemble.all_members().into_iter().filter(|index| *index != victim).collect();
    // Writes more than the preallocated space of any file.
    let is_full = Wait::DEFAULT.holds(|| {
        has_detected_full_disk(&mut ensemble, victim, &positions) || {
            write_nodes(&ensemble, &others, numbers.next().expect("endless"));
            false
        }
    });
    assert!(is_full, "the member does not report its full disk; {}", ensemble.modes());
    load.wait_for(100, "one disk is full");
    ticks_to_commit(&ensemble, &others, "one disk is full");
    disk.free_space();
    // Java's server exits at once or at its next write; ours may recover by itself.
    let mut ended = None;
    let is_decided = POLL.holds(|| {
        ended = ensemble.members[victim].server.exit_status();
        ended.is_some() || ensemble.mode(victim).is_some()
    });
    assert!(is_decided, "the member neither serves nor ends; {}", ensemble.modes());
    println!(
        "  the server with the full disk led: {is_leader}; with space again it is {:?}, ended: \
             {ended:?}",
        ensemble.mode(victim)
    );
    if ended.is_some() {
        ensemble.kill(victim);
        ensemble.start(victim);
    }
    assert_consistent(&mut ensemble, load);
    drop(ensemble);
    drop(disk);
}

cases!(
    a_member_with_a_full_disk_does_not_stop_the_others,
    fill_disk,
    [follower(false), leader(true),]
);
