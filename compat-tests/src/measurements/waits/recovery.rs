//! Times how long writes wait while the leader changes or a server rejoins.

use std::net::{SocketAddr, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use oxkeeper_testkit::{Wait, wait_for};

use super::requests::set;
use super::rows::{Operation, Role};
use super::testbed::{SESSION_TIMEOUT_MS, Testbed};
use crate::clients::client::Client;
use crate::servers::ensemble::Ensemble;
use crate::servers::subject::Subject;

/// Oxkeeper derives timeouts from the round trips of its last heartbeats, and an observer fsyncs
/// after the commit.
const SETTLING_TIME: Duration = Duration::from_millis(700);
/// The first write must not overtake the signal.
const SIGNAL_TIME: Duration = Duration::from_millis(10);

pub(super) const FAILOVER: Operation =
    Operation::new("leader killed", |testbed, role| replace_leader(testbed, role, Ensemble::kill));

/// Oxkeeper transfers leadership before it exits. ZooKeeper has no transfer, and holds an election.
pub(super) const TRANSFER: Operation = Operation::new("leader stopped", |testbed, role| {
    replace_leader(testbed, role, |ensemble, leader| _ = ensemble.terminate(leader))
});

pub(super) const REJOIN: Operation = Operation::new("rejoin", rejoin);
pub(super) const LEADER_REJOIN: Operation = Operation::new("rejoin", rejoin_leader);

/// Returns the longest write of a client that keeps writing until a new leader commits.
fn replace_leader(testbed: &mut Testbed, role: Role, stop: fn(&mut Ensemble, usize)) -> Duration {
    let leader = testbed.member(Role::Leader);
    let address = testbed.ensemble.address(testbed.member(role));
    let mut client = testbed.connect(role);

    testbed.slow_down();
    let old_epoch = write(&mut client, address) >> 32;
    thread::sleep(SETTLING_TIME);

    let mut longest = Duration::ZERO;
    thread::scope(|scope| {
        scope.spawn(|| stop(&mut testbed.ensemble, leader));
        thread::sleep(SIGNAL_TIME);
        Wait::DEFAULT.every(Duration::ZERO).until("a new epoch", || {
            let start = Instant::now();
            let epoch = write(&mut client, address) >> 32;
            longest = longest.max(start.elapsed());
            epoch > old_epoch
        });
    });

    testbed.speed_up();
    client.close();
    testbed.ensemble.start(leader);
    testbed.find_roles();
    longest
}

/// Times the return of a killed learner.
fn rejoin(testbed: &mut Testbed, role: Role) -> Duration {
    let member = testbed.member(role);
    let client = testbed.connect(Role::Leader);

    // Each start begins a log, and Oxkeeper fsyncs the logs that it replays. A snapshot from the
    // leader keeps earlier samples from adding to this one.
    if is_oxkeeper(testbed, member) {
        testbed.resynchronize(member);
    }

    testbed.slow_down();
    thread::sleep(SETTLING_TIME);
    testbed.ensemble.kill(member);
    time_restart(testbed, member, client)
}

/// Times the return of a killed leader, which must also accept its successor's epoch.
fn rejoin_leader(testbed: &mut Testbed, role: Role) -> Duration {
    let member = testbed.member(role);
    let follower = testbed.ensemble.address(testbed.member(Role::Follower));
    let mut client = testbed.connect(Role::Follower);

    // The election is not part of this row, so it runs without a delay.
    testbed.ensemble.kill(member);
    write(&mut client, follower);

    testbed.slow_down();
    thread::sleep(SETTLING_TIME);
    let time = time_restart(testbed, member, client);

    // It can lead again in a later sample; see `rejoin`.
    if is_oxkeeper(testbed, member) {
        testbed.resynchronize(member);
    }
    testbed.find_roles();
    time
}

/// Lasts from the start of a killed server, which has missed a few writes, until its first write.
fn time_restart(testbed: &mut Testbed, member: usize, mut client: Client) -> Duration {
    let address = testbed.ensemble.address(member);
    client.call_all_ok(&vec![set(100); 10]);

    testbed.ensemble.spawn(member);
    // The JVM's start varies by more than the delay. ZooKeeper binds its client port before it
    // touches its files or its peers.
    if !is_oxkeeper(testbed, member) {
        wait_for("the client port", || TcpStream::connect(address).ok());
    }
    let time = testbed.time(|| {
        client = resume(&client, address);
        write(&mut client, address);
    });

    client.close();
    time
}

fn is_oxkeeper(testbed: &Testbed, member: usize) -> bool {
    testbed.ensemble.members[member].server.subject == Subject::Oxkeeper
}

/// Repeats a write until it is acknowledged, and returns its zxid.
fn write(client: &mut Client, address: SocketAddr) -> i64 {
    let reply = wait_for("a write", || {
        let reply = client.try_call(&set(100)).ok();
        if reply.is_none() {
            *client = resume(client, address);
        }
        reply
    });
    assert!(reply.is_ok(), "a write failed: {reply:?}");
    reply.zxid
}

/// Reconnects without the backoff of a client library. Faster attempts would slow the JVM down.
fn resume(client: &Client, address: SocketAddr) -> Client {
    Wait::DEFAULT.every(Duration::from_millis(25)).for_some("a resumed session", || {
        Client::try_connect_with(address, Some(&client.session), SESSION_TIMEOUT_MS)
    })
}
