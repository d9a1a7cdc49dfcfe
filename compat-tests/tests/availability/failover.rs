//! The leader is killed with SIGKILL, and no client of the other members notices: connections,
//! sessions and watches stay, and each write is executed once. On Oxkeeper ensembles, and on mixed
//! ones with ZooKeeper leading before or after. Real clients count every connection loss.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::clients::c_library::Implementation;
use oxkeeper_compat_tests::clients::client::{Client, Session};
use oxkeeper_compat_tests::clients::wire::{op, request};
use oxkeeper_compat_tests::loads::background::BackgroundClient;
use oxkeeper_compat_tests::servers::ensemble::{Ensemble, Plan, read_tree};
use oxkeeper_compat_tests::servers::subject::Subject::{self, Java38, Java39, Oxkeeper};
use oxkeeper_testkit::wait_until;

/// The clients of this test send no pings, so their sessions must outlive it.
const SESSION_TIMEOUT_MS: i32 = 300_000;
const WRITERS: usize = 4;
/// Writes of one client before the leader is killed, and after.
const WRITES: usize = 50;

/// What a writer has seen.
struct WriterResult {
    session: Session,
    /// Paths that were acknowledged, in order.
    paths: Vec<String>,
    max_latency: Duration,
}

/// Creates sequential znodes on one connection, several at a time, until `stop` is set.
fn spawn_writer(
    address: SocketAddr,
    parent: String,
    count: Arc<AtomicUsize>,
    stop: Arc<AtomicBool>,
) -> JoinHandle<WriterResult> {
    std::thread::spawn(move || {
        let mut client = Client::with_session_timeout(address, SESSION_TIMEOUT_MS);
        let mut paths = Vec::new();
        let mut max_latency = Duration::ZERO;
        while !stop.load(Ordering::Relaxed) {
            let started = Instant::now();
            let requests: Vec<_> =
                (0..3).map(|_| request::create_flags(&format!("{parent}/n-"), 2)).collect();
            let replies = client.try_call_all(&requests).unwrap_or_else(|_| {
                panic!("{parent}: the connection was closed after {} writes", paths.len())
            });
            for reply in replies {
                assert_eq!(reply.error, 0, "{parent}: after {} writes", paths.len());
                paths.push(String::from_utf8(reply.data().to_vec()).expect("a path"));
                count.fetch_add(1, Ordering::Relaxed);
            }
            max_latency = max_latency.max(started.elapsed());
        }
        WriterResult { session: client.session, paths, max_latency }
    })
}

fn wait_for_writes(count: &AtomicUsize, more: usize, why: &str) {
    let target = count.load(Ordering::Relaxed) + more;
    wait_until(format!("{more} writes {why}"), || count.load(Ordering::Relaxed) >= target);
}

fn kill_leader_under_load(name: &str, voters: &[Subject]) {
    let mut ensemble =
        Ensemble::new(name, &Plan::new(voters, &[]).line("maxSessionTimeout", "300000"));
    let leader = voters.len() - 1;
    ensemble.start_with_leader(leader);
    let survivors: Vec<usize> = (0..leader).filter(|index| voters[*index] == Oxkeeper).collect();
    let mut setup = Client::connect(ensemble.address(0));
    let count = Arc::new(AtomicUsize::new(0));
    let stop = Arc::new(AtomicBool::new(false));
    let mut writers = Vec::new();
    let mut watchers = Vec::new();
    for &member in &survivors {
        for number in 0..WRITERS {
            let parent = format!("/{member}-{number}");
            setup.call_ok(&request::create(&parent, ""));
            writers.push(spawn_writer(
                ensemble.address(member),
                parent,
                Arc::clone(&count),
                Arc::clone(&stop),
            ));
        }
        // A client that only watches.
        let mut watcher =
            Client::with_session_timeout(ensemble.address(member), SESSION_TIMEOUT_MS);
        watcher.call(&request::read(op::EXISTS, "/the-end", true));
        watchers.push(watcher);
    }
    let addresses: Vec<SocketAddr> =
        survivors.iter().map(|index| ensemble.address(*index)).collect();
    wait_for_writes(&count, WRITES * writers.len(), "before the leader is killed");
    ensemble.kill(leader);
    wait_for_writes(&count, WRITES * writers.len(), "after the leader was killed");
    stop.store(true, Ordering::Relaxed);
    let results: Vec<WriterResult> = writers
        .into_iter()
        .map(|writer| writer.join().expect("a writer that saw nothing"))
        .collect();

    let mut last = Client::connect(addresses[0]);
    last.call_ok(&request::create("/the-end", ""));
    for watcher in &mut watchers {
        assert_eq!(watcher.next_event().path, "/the-end");
    }
    let tree = read_tree(addresses[0]);
    let acknowledged: BTreeSet<&String> = results.iter().flat_map(|result| &result.paths).collect();
    let found: BTreeSet<&String> = tree
        .keys()
        .filter(|path| path.contains("/n-") && path.as_bytes()[1].is_ascii_digit())
        .collect();
    assert_eq!(found, acknowledged, "each write is executed once");
    let sessions: BTreeSet<i64> = results.iter().map(|result| result.session.id).collect();
    assert_eq!(sessions.len(), results.len());
    let max_latency = results.iter().map(|result| result.max_latency).max().unwrap_or_default();
    println!(
        "  {} writes, none lost or repeated; the longest wait was {} ms",
        acknowledged.len(),
        max_latency.as_millis()
    );
}

cases!(
    clients_of_followers_stay_connected_when_the_leader_is_killed,
    kill_leader_under_load,
    [
        all_oxkeeper(&[Oxkeeper; 3]),
        oxkeeper_led_by_java39(&[Oxkeeper, Oxkeeper, Java39]),
        oxkeeper_led_by_java38(&[Oxkeeper, Oxkeeper, Java38]),
        oxkeeper_java39_led_by_oxkeeper(&[Oxkeeper, Java39, Oxkeeper]),
        oxkeeper_java38_led_by_oxkeeper(&[Oxkeeper, Java38, Oxkeeper]),
    ]
);

/// All clients know only server 1, whose own exit they must notice: otherwise they would count
/// nothing.
#[test]
fn real_clients_stay_connected_when_the_leader_is_killed() {
    let mut ensemble = Ensemble::new("unnoticed by real clients", &Plan::new(&[Oxkeeper; 3], &[]));
    ensemble.start_with_leader(2);
    let hosts = [ensemble.address(0)];
    let mut clients = vec![
        BackgroundClient::java("java-3.9", &hosts),
        BackgroundClient::java("java-3.8", &hosts),
        BackgroundClient::curator(&hosts),
        BackgroundClient::kazoo(&hosts),
        BackgroundClient::c(Implementation::Apache, &hosts),
        BackgroundClient::c(Implementation::Oxkeeper, &hosts),
    ];
    let wait_for = |clients: &mut [BackgroundClient], why: &str| {
        for client in clients.iter_mut() {
            client.wait_for(20, why);
        }
    };
    wait_for(&mut clients, "all members serve");
    for round in 0..3 {
        let leader = ensemble.wait_for_leader();
        if leader == 0 && round > 0 {
            // It had a write that the others lacked. Without it the clients would lose their
            // server.
            break;
        }
        ensemble.kill(leader);
        wait_for(&mut clients, "the leader was killed");
        ensemble.start(leader);
    }
    for client in &clients {
        assert_eq!(client.disconnections(), 0, "{}", client.name());
    }
    ensemble.kill(0);
    ensemble.start(0);
    wait_for(&mut clients, "their own server was killed");
    for client in clients {
        let name = client.name().to_owned();
        let before = client.disconnections();
        assert!(before > 0, "{name} has not noticed the end of its server");
        let report = client.end();
        assert_eq!(report.violations(&name), [""; 0], "{report:?}");
    }
}
