//! Checks the sizing rule of `docs/operate/deploy.md`: a follower restarts and rejoins within it.
//! The first round runs under RLIMIT_DATA, the others in a control group where possible.

use std::process::Command;

use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::wire::request;
use oxkeeper_compat_tests::servers::ensemble::{Ensemble, Plan};
use oxkeeper_compat_tests::servers::reload::Installation;
use oxkeeper_compat_tests::servers::subject::{Subject, oxkeeper_binary};

use super::{DATA_BYTES, MEGABYTE, MemoryLimit, memory};

const RULE: &str = "1.25 × (zk_approximate_data_size + 200 bytes × zk_znode_count) + 128 MiB";
const ZNODES: usize = 20_000;
const GROUP: &str = "rejoin";

struct Group(MemoryLimit);

impl Drop for Group {
    fn drop(&mut self) {
        self.0.remove(GROUP);
    }
}

fn limit_by_rule(ensemble: &Ensemble, index: usize) -> u64 {
    let metrics = ensemble.mntr(index);
    let metric = |name: &str| metrics[name].parse::<u64>().expect("a number");
    (metric("approximate_data_size") + 200 * metric("znode_count")) * 5 / 4 + 128 * MEGABYTE
}

#[test]
fn the_guide_states_the_tested_sizing_rule() {
    assert!(include_str!("../../../../docs/operate/deploy.md").contains(RULE));
}

#[test]
#[ignore = "part of the release check"]
fn a_follower_rejoins_within_the_sizing_rule() {
    let group = Group(MemoryLimit::new(GROUP, 0));
    // The longest DIFF depends on the leader's newest snapshot.
    let plan = Plan::new(&[Subject::Oxkeeper; 3], &[])
        .with_sample_config_timeouts()
        .line("snapCount", "20000");
    let mut ensemble = Ensemble::new("rejoin", &plan);
    ensemble.start_all();
    let leader = ensemble.wait_for_leader();
    let follower = (leader + 1) % 3;

    let mut client = Client::connect(ensemble.address(leader));
    let data = "x".repeat(DATA_BYTES);
    for first in (0..ZNODES).step_by(50) {
        let create = |number| request::create(&format!("/{number}"), &data);
        client.call_all_ok(&(first..first + 50).map(create).collect::<Vec<_>>());
    }
    Client::connect(ensemble.address(follower)).sync();
    let serving = memory(ensemble.members[follower].server.process_id(), "VmRSS:");

    let limit = limit_by_rule(&ensemble, follower);
    let enter = match &group.0 {
        MemoryLimit::Groups { .. } => group.0.prepare(GROUP, limit).expect("a memory limit"),
        MemoryLimit::Data { .. } => String::new(),
    };
    println!("limit: {limit} bytes, by {enter:?}");
    let ulimit = format!("ulimit -S -d {}", limit / 1024);
    let wrapper =
        |command: &str| format!("#!/bin/sh -e\n{command}\nexec {:?} \"$@\"\n", oxkeeper_binary());
    let installation = Installation::of(&mut ensemble.members[follower].server);

    // Each round changes the size, so that no value is overwritten in place.
    for (method, writes, size, command) in [
        ("SNAP", ZNODES * 11 / 10, DATA_BYTES - 200, &ulimit),
        ("SNAP", ZNODES * 11 / 10, DATA_BYTES - 100, &enter),
        ("DIFF", ZNODES * 3 / 4, DATA_BYTES, &enter),
    ] {
        ensemble.kill(follower);
        installation.write(wrapper(command).as_bytes(), 0o755);
        let mut client = Client::connect(ensemble.address(leader));
        let data = vec![b'y'; size];
        for first in (0..writes).step_by(50) {
            let set = |number: usize| {
                request::set_data(&format!("/{}", number % ZNODES), Some(&data), -1)
            };
            client.call_all_ok(&(first..first + 50).map(set).collect::<Vec<_>>());
        }

        ensemble.start(follower);
        let mut reader = Client::connect(ensemble.address(follower));
        reader.sync();
        assert!(reader.get_data(&format!("/{}", (writes - 1) % ZNODES)) == data);

        let server = &ensemble.members[follower].server;
        let log = server.log();
        let sync = log.lines().rfind(|line| line.contains("Synchronising with leader"));
        assert!(sync.is_some_and(|line| line.contains(method)), "{sync:?}");
        let peak = memory(server.process_id(), "VmHWM:");
        println!("{method}: {peak} bytes at the peak, {serving} while serving");
        assert!(peak <= limit.min(serving * 5 / 4));
    }

    // A second tree would not fit beside the server.
    let preflight = Command::new("sh")
        .args(["-ec", &wrapper(&enter), "sh", "preflight"])
        .arg(ensemble.members[follower].server.configuration())
        .output()
        .expect("sh runs");
    let report = String::from_utf8_lossy(&preflight.stdout);
    assert!(preflight.status.code().is_some() && report.contains(" nodes, "), "{report}");
    Client::connect(ensemble.address(follower)).sync();
}

/// No leader is established in that election, so it sends a snapshot file and the log after it.
#[test]
#[ignore = "part of the release check"]
fn an_empty_follower_joins_within_the_sizing_rule_after_all_members_crashed() {
    let plan = Plan::new(&[Subject::Oxkeeper; 3], &[])
        .with_sample_config_timeouts()
        .line("snapCount", "100000000");
    let mut ensemble = Ensemble::new("empty-follower", &plan);
    let positions = ensemble.log_positions();
    ensemble.start_with_leader(2);
    ensemble.wait_for_log(2, &positions, "The new leader needs no snapshot");
    ensemble.kill(0);

    let mut client = Client::connect(ensemble.address(2));
    let writes: Vec<_> = (0..1000).map(|_| request::set_data("/", None, -1)).collect();
    for _ in 0..1000 {
        client.call_all_ok(&writes);
    }
    ensemble.kill(2);
    ensemble.kill(1);

    ensemble.remove_data(0);
    ensemble.start_all();
    Client::connect(ensemble.address(0)).sync();
    let peak = memory(ensemble.members[0].server.process_id(), "VmHWM:");
    assert!(peak <= limit_by_rule(&ensemble, 0), "{peak} bytes");
}
