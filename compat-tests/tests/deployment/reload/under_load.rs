//! All three members are reloaded under load: with a thousand connections, with real clients, and
//! with a large tree.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use oxkeeper_compat_tests::clients::c_library::Implementation;
use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::wire::{op, request};
use oxkeeper_compat_tests::loads::background::{BackgroundClient, Library};
use oxkeeper_compat_tests::servers::client_security::identities;
use oxkeeper_compat_tests::servers::ensemble::{Ensemble, read_tree};
use oxkeeper_compat_tests::servers::reload::reload;
use oxkeeper_compat_tests::servers::subject::{TemporaryDirectory, serves};
use oxkeeper_compat_tests::servers::tools::raise_open_file_limit;
use oxkeeper_testkit::{SetOnDrop, Wait, is_soak, wait_until};

use crate::reload::sessions::{
    NODE_DATA_CHANGED, PERSISTENT_WATCH, RECURSIVE_WATCH, connect, connect_with_sasl,
    events_after_sync,
};
use crate::reload::tls::add_tls_ports;
use crate::reload::{OXKEEPER, plan};

/// The leader comes in the middle, so that its successor is reloaded, too, or follows a member that
/// was.
const RELOAD_ORDER: [usize; 3] = [0, 2, 1];

fn start(name: &str, files: &TemporaryDirectory) -> Ensemble {
    let mut ensemble = Ensemble::new(name, &plan(&files.path, &[OXKEEPER; 3], &[]));
    ensemble.start_with_leader(2);
    ensemble
}

/// Clients that are spread over the members, every second one with SASL. Each writes its own znode
/// on the condition of its version, which shows a write that was lost or executed twice, and
/// watches that of its neighbour on the next member.
struct WriteLoad {
    clients: Vec<Client>,
    /// Writes of each client.
    writes: Vec<i32>,
}

impl WriteLoad {
    const THREADS: usize = 10;

    fn connect(ensemble: &Ensemble, count: usize) -> WriteLoad {
        raise_open_file_limit(count + 2000);
        let client = |number: usize| {
            let address = ensemble.address(number % 3);
            match number % 2 {
                0 => connect(address),
                _ => connect_with_sasl(address, "bob", "bobsecret"),
            }
        };
        let mut clients: Vec<Client> = (0..count).map(client).collect();
        for (number, client) in clients.iter_mut().enumerate() {
            client.send(&request::create(&format!("/{number}"), ""));
        }
        for client in &mut clients {
            assert_eq!(client.receive().error, 0);
        }
        for (number, client) in clients.iter_mut().enumerate() {
            let mode = if number % 4 < 2 { PERSISTENT_WATCH } else { RECURSIVE_WATCH };
            client.send(&request::path(op::SYNC, "/"));
            client.send(&request::add_watch(&format!("/{}", (number + 1) % count), mode));
        }
        for client in &mut clients {
            assert_eq!((client.receive().error, client.receive().error), (0, 0));
        }
        WriteLoad { clients, writes: vec![0; count] }
    }

    /// Writes while `during_load` runs, which gets a function that waits until every client has
    /// written again. Returns the longest wait of a request.
    fn write(&mut self, during_load: impl FnOnce(&dyn Fn())) -> Duration {
        let share = self.clients.len().div_ceil(WriteLoad::THREADS);
        let (stop, rounds) =
            (AtomicBool::new(false), [const { AtomicUsize::new(0) }; WriteLoad::THREADS]);
        std::thread::scope(|scope| {
            let guard = SetOnDrop(&stop);
            let groups = self.clients.chunks_mut(share).zip(self.writes.chunks_mut(share));
            let writers: Vec<_> = groups
                .zip(&rounds)
                .enumerate()
                .map(|(group, ((clients, writes), rounds))| {
                    let stop = &stop;
                    scope.spawn(move || {
                        let mut longest = Duration::ZERO;
                        while !stop.load(Ordering::Relaxed) {
                            longest = longest.max(write_once(clients, writes, group * share));
                            rounds.fetch_add(1, Ordering::Relaxed);
                        }
                        longest
                    })
                })
                .collect();
            during_load(&|| {
                for (writer, rounds) in writers.iter().zip(&rounds) {
                    let wanted = rounds.load(Ordering::Relaxed) + 2;
                    wait_until("more writes", || {
                        assert!(!writer.is_finished(), "a client has failed");
                        rounds.load(Ordering::Relaxed) >= wanted
                    });
                }
            });
            drop(guard);
            let longest = writers.into_iter().map(|writer| writer.join().expect("no client fails"));
            longest.max().unwrap_or_default()
        })
    }

    /// Checks that each client has its identity, and has got one event for each write.
    fn check(&mut self) {
        let count = self.clients.len();
        for (number, client) in self.clients.iter_mut().enumerate() {
            let neighbour = (number + 1) % count;
            let expected =
                vec![(NODE_DATA_CHANGED, format!("/{neighbour}")); self.writes[neighbour] as usize];
            let events = events_after_sync(client);
            assert!(events == expected, "{number}: {} events of {}", events.len(), expected.len());
            assert_eq!(
                identities(&mut client.connection).contains("sasl:bob"),
                number % 2 == 1,
                "{number}"
            );
        }
        let writes: i32 = self.writes.iter().sum();
        println!("{count} clients, none disconnected; {writes} writes and events, each once");
    }
}

/// Lets these clients write at the same time, and returns how long the last reply took.
fn write_once(clients: &mut [Client], writes: &mut [i32], first: usize) -> Duration {
    let started = Instant::now();
    for (number, (client, version)) in (first..).zip(clients.iter_mut().zip(&*writes)) {
        client.send(&request::set_data(&format!("/{number}"), None, *version));
    }
    for (client, version) in clients.iter_mut().zip(writes) {
        assert_eq!(client.receive().error, 0, "write {version}");
        *version += 1;
    }
    started.elapsed()
}

#[test]
fn a_rolling_reload_keeps_a_thousand_clients_connected() {
    let files = TemporaryDirectory::new();
    let ensemble = start("reload a thousand", &files);
    let rounds = if is_soak() { 30 } else { 1 };
    let mut load = WriteLoad::connect(&ensemble, 1000);
    load.write(|wait_for_writes| {
        wait_for_writes();
        for index in RELOAD_ORDER.repeat(rounds) {
            print!("server {}: {}", index + 1, reload(&ensemble.members[index].server));
            wait_for_writes();
        }
    });
    load.check();
    ensemble.assert_same_tree_on_all();
}

/// Each client knows one member only, and together they are on all three.
#[test]
fn client_libraries_stay_connected_during_a_rolling_reload() {
    let files = TemporaryDirectory::new();
    let ensemble = start("reload under real clients", &files);
    let on = |index: usize| [ensemble.address(index)];
    let mut clients = vec![
        BackgroundClient::java("java-3.9", &on(2)),
        BackgroundClient::curator(&on(0)),
        BackgroundClient::kazoo(&on(1)),
        BackgroundClient::c(Implementation::Apache, &on(2)),
        BackgroundClient::c(Implementation::Oxkeeper, &on(1)),
    ];
    if is_soak() {
        clients.push(BackgroundClient::java("java-3.8", &on(0)));
    }
    assert_clients_stay_connected(&ensemble, clients, if is_soak() { 20 } else { 1 });
}

/// The soak reloads each member 100 times.
#[test]
fn client_libraries_with_mutual_tls_stay_connected_during_a_rolling_reload() {
    let files = TemporaryDirectory::new();
    let plan = plan(&files.path, &[OXKEEPER; 3], &[]);
    let mut ensemble = Ensemble::new("reload under TLS clients", &plan);
    let addresses = add_tls_ports(&mut ensemble);
    ensemble.start_with_leader(2);

    let libraries = [
        Library::Java,
        Library::Curator,
        Library::Kazoo,
        Library::Go,
        Library::C(Implementation::Apache),
        Library::C(Implementation::Oxkeeper),
    ];
    let placed = libraries.into_iter().zip(addresses.into_iter().cycle());
    let clients = placed.map(|(library, address)| BackgroundClient::over_tls(library, address));
    assert_clients_stay_connected(&ensemble, clients.collect(), if is_soak() { 100 } else { 2 });
}

/// Reloads each member `rounds` times. No client may see an error, a disconnect or a lost watch.
fn assert_clients_stay_connected(
    ensemble: &Ensemble,
    mut clients: Vec<BackgroundClient>,
    rounds: usize,
) {
    for index in RELOAD_ORDER.repeat(rounds) {
        for client in &mut clients {
            client.wait_for(10, "before a reload");
        }
        reload(&ensemble.members[index].server);
    }
    for mut client in clients {
        client.wait_for(10, "after the reloads");
        let name = client.name().to_owned();
        let report = client.end();
        assert_eq!(report.violations(&name), [""; 0], "{report:?}");
        assert!(report.disconnections == 0 && report.errors.is_empty(), "{name}: {report:?}");
        let tree = read_tree(ensemble.address(0));
        assert!(report.acknowledged.iter().all(|path| tree.contains_key(path)), "{name}");
    }
}

/// Prints the longest wait of a request beside the time of a start on the same data.
#[test]
#[ignore = "a million znodes; part of the release check"]
fn measure_the_reload_pause_with_a_million_znodes() {
    let znodes = 1_000_000;
    let files = TemporaryDirectory::new();
    let mut ensemble = start("reload a million", &files);
    let mut filler = connect(ensemble.address(2));
    let data = "d".repeat(100);
    for parent in (0..znodes / 1000).map(|number| format!("/parent{number}")) {
        filler.send(&request::create(&parent, &data));
        for child in 1..1000 {
            filler.send(&request::create(&format!("{parent}/{child}"), &data));
        }
        for _ in 0..1000 {
            assert_eq!(filler.receive().error, 0);
        }
    }
    let mut starts = Vec::new();
    for index in [0, 1] {
        connect(ensemble.address(index)).sync();
        ensemble.terminate(index);
        let started = Instant::now();
        ensemble.spawn(index);
        Wait::DEFAULT.until("the start", || serves(ensemble.address(index)));
        starts.push(started.elapsed());
    }
    let mut load = WriteLoad::connect(&ensemble, 30);
    let longest = load.write(|wait_for_writes| {
        for index in RELOAD_ORDER {
            wait_for_writes();
            print!("server {}: {}", index + 1, reload(&ensemble.members[index].server));
        }
        wait_for_writes();
    });
    load.check();
    let start = starts.into_iter().min().expect("two starts");
    println!(
        "{znodes} znodes: a start takes {} ms, the longest wait of a request {} ms: {:.2} times",
        start.as_millis(),
        longest.as_millis(),
        longest.as_secs_f64() / start.as_secs_f64()
    );
}
