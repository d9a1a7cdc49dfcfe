//! Reloads: a running server executes a new binary and keeps its clients.
//!
//! This file checks the client state in each server role. `refusals` covers failed reloads,
//! `access_changes` the connections that must be closed, `tls` encrypted connections, and
//! `under_load` rolling reloads. The protocol tests compare a reloaded server with Java, and
//! `packages` reloads it as a service.

mod access_changes;
mod files;
mod long_log;
mod members;
mod pause;
mod refusals;
mod sessions;
mod tls;
mod tls_cost;
mod under_load;

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::connection::{ConnectRequest, ConnectResponse, Connection};
use oxkeeper_compat_tests::clients::wire::{Reader, Request, acl, op, request};
use oxkeeper_compat_tests::servers::client_security;
use oxkeeper_compat_tests::servers::ensemble::{Ensemble, Mode, Plan};
use oxkeeper_compat_tests::servers::reload::{Installation, reload, try_reload};
use oxkeeper_compat_tests::servers::subject::{
    Options, Server, Subject, TemporaryDirectory, four_letter, oxkeeper_binary,
};
use oxkeeper_compat_tests::support::released;
use oxkeeper_testkit::{TIMEOUT, is_soak, wait_until};
use pause::PausedReload;
use sessions::{
    NO_AUTH, NODE_CHILDREN_CHANGED, NODE_CREATED, NODE_DATA_CHANGED, NODE_DELETED,
    PERSISTENT_WATCH, RECURSIVE_WATCH, connect, connect_with_digest, connect_with_sasl,
    events_after_sync, receive_unless_closed,
};

const OXKEEPER: Subject = Subject::Oxkeeper;

/// Options with users for SASL, whose file is written into this directory. The clients of these
/// tests send no pings, so their sessions must outlive a test.
fn options(directory: &Path) -> Options {
    let jaas = directory.join("server.jaas");
    fs::write(&jaas, client_security::JAAS).expect("writable");
    client_security::with_sasl_users(OXKEEPER, Options::test_defaults(), &jaas)
        .line("maxSessionTimeout", &sessions::SESSION_TIMEOUT_MS.to_string())
        .line("maxClientCnxns", "0")
}

/// A plan whose `syncLimit` leaves a busy machine time for the pause.
fn plan(directory: &Path, voters: &[Subject], observers: &[Subject]) -> Plan {
    let options = options(directory).line("preAllocSize", "256");
    Plan { options, sync_limit: 60, init_limit: 60, ..Plan::new(voters, observers) }
}

/// A standalone server with a binary of its own.
struct Standalone {
    server: Server,
    installation: Installation,
    _directory: TemporaryDirectory,
}

impl Standalone {
    fn start(change: impl FnOnce(Options) -> Options) -> Standalone {
        let directory = TemporaryDirectory::new();
        let mut server =
            Server::prepare(OXKEEPER, &change(options(&directory.path)), &directory.path);
        let installation = Installation::of(&mut server);
        server.restart();
        Standalone { server, installation, _directory: directory }
    }
}

/// Sets lines of zoo.cfg.
fn configure(server: &mut Server, lines: &[(&str, &str)]) {
    for (key, value) in lines {
        server.options = server.options.clone().line(key, value);
    }
    server.write_configuration();
}

/// Clients of one server, each with something that a reload could lose.
struct Clients {
    /// The znode below which they work.
    root: String,
    digest: Client,
    sasl: Client,
    /// Never writes, so that its session is local where the ensemble has such sessions.
    watcher: Client,
    /// Has sent the first half of a request.
    partial_request: (Client, Vec<u8>),
    /// Has sent the first half of its connect request.
    partial_handshake: (Connection, Vec<u8>),
    /// Has asked for more than the sockets hold, and reads nothing.
    slow: Client,
    pipelining: Client,
}

impl Clients {
    /// Together far more than the buffers of two sockets.
    const LARGE_REPLIES: usize = 16;
    const LARGE_BYTES: usize = 900_000;
    /// Requests before the reload, and again during the pause.
    const PIPELINED: usize = 100;

    fn prepare(address: SocketAddr, root: &str) -> Clients {
        let path = |name: &str| format!("{root}{name}");
        let mut digest = connect_with_digest(address, "alice:alicesecret");
        let mut sasl = connect_with_sasl(address, "bob", "bobsecret");
        for name in ["", "/data", "/parent", "/persistent", "/tree", "/quiet", "/half", "/queue"] {
            digest.call_ok(&request::create(&path(name), ""));
        }
        digest.call_ok(&request::create_as(
            op::CREATE,
            &path("/large"),
            Some(&Clients::large()),
            &[acl(31, "world", "anyone")],
            0,
        ));
        for (client, name) in [(&mut digest, "/alice"), (&mut sasl, "/bob")] {
            let only_mine = [acl(31, "auth", "")];
            client.call_ok(&request::create_as(op::CREATE, &path(name), None, &only_mine, 1));
        }

        // Early, so that a tunnel has finished its TLS handshake before the reload.
        let mut partial_handshake = Connection::open(address).expect("an open port");
        let mut first_half = ConnectRequest {
            timeout_ms: sessions::SESSION_TIMEOUT_MS,
            ..ConnectRequest::default()
        }
        .frame();
        let rest = first_half.split_off(2);
        partial_handshake.send(&first_half);

        let mut watcher = connect(address);
        watcher.call_ok(&request::read(op::DATA, &path("/data"), true));
        watcher.call_ok(&request::read(op::DATA, &path("/quiet"), true));
        watcher.call_ok(&request::read(op::CHILDREN, &path("/parent"), true));
        watcher.call(&request::read(op::EXISTS, &path("/brief"), true));
        watcher.call_ok(&request::add_watch(&path("/persistent"), PERSISTENT_WATCH));
        watcher.call_ok(&request::add_watch(&path("/tree"), RECURSIVE_WATCH));

        let mut partial_request = connect(address);
        let mut frame =
            partial_request.encode(&request::set_data(&path("/half"), Some(&[7; 70_000]), 0));
        let second_half = frame.split_off(frame.len() / 2);
        partial_request.connection.send(&frame);

        let mut slow = connect(address);
        for _ in 0..Clients::LARGE_REPLIES {
            slow.send(&request::read(op::DATA, &path("/large"), false));
        }
        let pipelining = connect(address);

        let partial_request = (partial_request, second_half);
        let partial_handshake = (partial_handshake, rest);
        let root = root.to_owned();
        Clients {
            root,
            digest,
            sasl,
            watcher,
            partial_request,
            partial_handshake,
            slow,
            pipelining,
        }
    }

    /// Data in which a lost or repeated part shows.
    fn large() -> Vec<u8> {
        (0..Clients::LARGE_BYTES).map(|at| (at % 251) as u8).collect()
    }

    fn path(&self, name: &str) -> String {
        format!("{}{name}", self.root)
    }

    fn pipeline(&mut self) {
        for _ in 0..Clients::PIPELINED {
            self.pipelining.send(&request::create_flags(&self.path("/queue/n"), 2));
            self.pipelining.send(&request::path(op::ALL_CHILDREN_NUMBER, &self.path("/queue")));
        }
    }

    fn finish_frames(&mut self) {
        self.partial_request.0.connection.send(&self.partial_request.1);
        self.partial_handshake.0.send(&self.partial_handshake.1);
    }

    /// The changes during the pause, each with the event that it causes. A comparison of the trees
    /// before and after would miss those that undo or repeat another.
    fn changes(&self) -> Vec<(Request, Option<(i32, String)>)> {
        let set = |name: &str| request::set_data(&self.path(name), Some(b"new"), -1);
        let create = |name: &str| request::create(&self.path(name), "");
        let delete = |name: &str| request::delete(&self.path(name), -1);
        let event = |kind: i32, name: &str| Some((kind, self.path(name)));
        vec![
            (set("/data"), event(NODE_DATA_CHANGED, "/data")),
            (set("/data"), None),
            (create("/brief"), event(NODE_CREATED, "/brief")),
            (delete("/brief"), None),
            (create("/parent/child"), event(NODE_CHILDREN_CHANGED, "/parent")),
            (set("/persistent"), event(NODE_DATA_CHANGED, "/persistent")),
            (set("/persistent"), event(NODE_DATA_CHANGED, "/persistent")),
            (create("/persistent/child"), event(NODE_CHILDREN_CHANGED, "/persistent")),
            (create("/tree/leaf"), event(NODE_CREATED, "/tree/leaf")),
            (set("/tree/leaf"), event(NODE_DATA_CHANGED, "/tree/leaf")),
            (delete("/tree/leaf"), event(NODE_DELETED, "/tree/leaf")),
        ]
    }

    fn check_frames(&mut self) {
        assert_eq!(self.partial_request.0.receive().error, 0, "the request that was half read");
        let reply =
            self.partial_request.0.call(&request::read(op::DATA, &self.path("/half"), false));
        assert!(reply.data() == [7; 70_000], "its data");
        let response = self.partial_handshake.0.receive(TIMEOUT).expect("a connect response");
        assert_ne!(ConnectResponse::parse(&response).expect("readable").session, 0);
        let large = Clients::large();
        for number in 0..Clients::LARGE_REPLIES {
            let reply = self.slow.receive();
            assert!(reply.data() == large, "large reply {number}");
        }
        for number in 0..2 * Clients::PIPELINED {
            let expected = self.path(&format!("/queue/n{number:010}"));
            assert_eq!(self.pipelining.receive().data(), expected.as_bytes());
            assert_eq!(Reader::new(self.pipelining.receive().body()).int(), Ok(number as i32 + 1));
        }
        // Would meet a reply that was sent twice.
        for client in [&mut self.partial_request.0, &mut self.slow, &mut self.pipelining] {
            assert_eq!(events_after_sync(client), []);
        }
    }

    fn check_watches(&mut self) {
        let expected: Vec<_> = self.changes().into_iter().filter_map(|(_, event)| event).collect();
        assert_eq!(events_after_sync(&mut self.watcher), expected, "the changes during the pause");
        for name in ["/data", "/quiet", "/persistent", "/tree"] {
            self.digest.call_ok(&request::set_data(&self.path(name), None, -1));
        }
        let still_set =
            ["/quiet", "/persistent", "/tree"].map(|name| (NODE_DATA_CHANGED, self.path(name)));
        assert_eq!(events_after_sync(&mut self.watcher), still_set, "the changes after it");
    }

    fn check_sessions_and_identities(&mut self) {
        let [alice, bob] =
            ["/alice", "/bob"].map(|name| request::read(op::DATA, &self.path(name), false));
        let errors = [&mut self.digest, &mut self.sasl, &mut self.watcher]
            .map(|client| [client.call(&alice).error, client.call(&bob).error]);
        assert_eq!(errors, [[0, NO_AUTH], [NO_AUTH, 0], [NO_AUTH, NO_AUTH]]);
        // The znode is ephemeral, and still belongs to its session.
        self.watcher.call_ok(&request::add_watch(&self.path("/bob"), PERSISTENT_WATCH));
        self.sasl.call_ok(&request::without_body(op::CLOSE_SESSION));
        self.watcher.sync();
        let gone = self.watcher.call(&request::read(op::EXISTS, &self.path("/bob"), false)).error;
        assert_eq!(gone, sessions::NO_NODE);
        // Makes a local session global, which takes a session that the server knows.
        self.watcher.call_ok(&request::create_flags(&self.path("/upgraded"), 1));
    }
}

/// Reloads a server with clients of every kind. `elsewhere` is another member, which continues
/// during the pause.
fn assert_reload_preserves_state(
    server: &Server,
    installation: &Installation,
    elsewhere: Option<SocketAddr>,
    root: &str,
) {
    assert_reload_preserves_state_at(server, server.address(), installation, elsewhere, root);
}

/// The same with clients that connect to `address`, such as a tunnel.
fn assert_reload_preserves_state_at(
    server: &Server,
    address: SocketAddr,
    installation: &Installation,
    elsewhere: Option<SocketAddr>,
    root: &str,
) {
    let mut writer = connect(elsewhere.unwrap_or(address));
    let mut clients = Clients::prepare(address, root);
    clients.pipeline();

    let pause = PausedReload::begin(server, installation);
    clients.pipeline();
    clients.finish_frames();
    let changes = clients.changes();
    for (change, _) in &changes {
        writer.send(change);
    }
    let mut wait_for_changes = || {
        for (change, _) in &changes {
            assert_eq!(writer.receive().error, 0, "{change:?}");
        }
    };
    if elsewhere.is_some() {
        wait_for_changes();
    }
    let mut newcomer = Connection::open(address).expect("the backlog takes a connection");
    newcomer.send(
        &ConnectRequest { timeout_ms: sessions::SESSION_TIMEOUT_MS, ..ConnectRequest::default() }
            .frame(),
    );
    let outcome = pause.resume();
    assert!(outcome.code == Some(0) && outcome.output.contains(" 0 closed"), "{outcome:?}");
    if elsewhere.is_none() {
        wait_for_changes();
    }

    let response = newcomer.receive(TIMEOUT).expect("an answer to the connection in the backlog");
    assert_ne!(ConnectResponse::parse(&response).expect("readable").session, 0);
    clients.check_frames();
    clients.check_watches();
    clients.check_sessions_and_identities();
}

#[test]
fn reloading_a_standalone_server_preserves_client_state() {
    let Standalone { server, installation, .. } = &Standalone::start(|options| options);
    assert_reload_preserves_state(server, installation, None, "/standalone");
}

/// The last voter leads. `reloaded` has the indexes of the members to reload.
fn reload_members(name: &str, voters: &[Subject], observers: &[Subject], reloaded: &[usize]) {
    let files = TemporaryDirectory::new();
    let plan = plan(&files.path, voters, observers)
        .line("localSessionsEnabled", "true")
        .line("localSessionsUpgradingEnabled", "true");
    let mut ensemble = Ensemble::new(name, &plan);
    let installations: Vec<Installation> =
        ensemble.members.iter_mut().map(|member| Installation::of(&mut member.server)).collect();
    ensemble.start_with_leader(voters.len() - 1);
    for &index in reloaded {
        println!("  server {}: {:?}", index + 1, ensemble.mode(index));
        // An Oxkeeper member, whose clients outlast a change of the leader.
        let other = (0..voters.len()).find(|other| *other != index && voters[*other] == OXKEEPER);
        let (server, elsewhere) =
            (&ensemble.members[index].server, ensemble.address(other.expect("two of ours")));
        assert_reload_preserves_state(
            server,
            &installations[index],
            Some(elsewhere),
            &format!("/{index}"),
        );
        assert_ne!(ensemble.mode(index), Some(Mode::Leader));
    }
}

cases!(
    reloading_a_member_preserves_client_state,
    reload_members,
    [
        follower_observer_and_leader(&[OXKEEPER; 3], &[OXKEEPER], &[0, 3, 2]),
        beside_a_java_follower(&[OXKEEPER, Subject::Java39, OXKEEPER], &[], &[0, 2]),
        #[ignore = "part of the release check"]
        five_voters(&[OXKEEPER; 5], &[], &[4, 0]),
    ]
);

fn reload_ensemble_from(version: &str, old: &Path) {
    let files = TemporaryDirectory::new();
    let mut ensemble =
        Ensemble::new(&format!("reload {version}"), &plan(&files.path, &[OXKEEPER; 3], &[]));
    let installations = [0, 1, 2].map(|at| Installation::of(&mut ensemble.members[at].server));
    for installation in &installations {
        installation.link(old);
    }
    ensemble.start_with_leader(2);
    for index in [0, 2, 1] {
        let (server, other) = (&ensemble.members[index].server, ensemble.address((index + 1) % 3));
        let is_old = || {
            four_letter(server.address(), b"srvr").expect("served").contains(&format!("-{version}"))
        };
        assert!(is_old());
        assert_reload_preserves_state(
            server,
            &installations[index],
            Some(other),
            &format!("/{index}"),
        );
        assert!(!is_old());
    }
}

#[test]
#[ignore = "needs the repository's history, and minutes to build that release"]
fn reloading_from_the_previous_release_preserves_client_state() {
    let old = released::previous();
    reload_ensemble_from(released::PREVIOUS_VERSION, &old);

    let Standalone { server, installation, .. } = &Standalone::start(|options| options);
    installation.link(&old);
    assert_eq!(try_reload(server.process_id()).code, Some(0), "{}", server.log_tail());
    assert_reload_preserves_state(server, installation, None, "/standalone");
}

/// A ZooKeeper leader does not tell whether a session has moved during the pause.
fn reload_learners(name: &str, java: Subject) {
    let files = TemporaryDirectory::new();
    let plan = plan(&files.path, &[OXKEEPER, OXKEEPER, java], &[OXKEEPER]);
    let mut ensemble = Ensemble::new(name, &plan);
    let reloaded = [0, 3].map(|at| (at, Installation::of(&mut ensemble.members[at].server)));
    ensemble.start_with_leader(2);
    for (index, installation) in &reloaded {
        let (server, path) = (&ensemble.members[*index].server, format!("/{index}"));
        let [mut watcher, mut stale] = [0, 1].map(|_| connect(server.address()));
        assert_eq!(watcher.call(&request::read(op::EXISTS, &path, true)).error, sessions::NO_NODE);

        let pause = PausedReload::begin(server, installation);
        stale.send(&request::create(&path, ""));
        let mut moved = Client::resume(ensemble.address(1), &stale.session);
        assert_eq!(pause.resume().code, Some(0));

        assert_eq!(receive_unless_closed(&mut stale), None);
        moved.call_ok(&request::create(&path, ""));
        assert_eq!(events_after_sync(&mut watcher), [(NODE_CREATED, path)]);
    }
}

cases!(
    a_reload_under_a_java_leader_keeps_readers_and_drops_stale_writes,
    reload_learners,
    [
        java39(Subject::Java39),
        #[ignore = "part of the release check"]
        java38(Subject::Java38),
    ]
);

/// With a plain signal, and with a binary in another file.
#[test]
fn sigusr2_loads_the_new_binary_and_configuration() {
    let Standalone { server, installation, .. } = &mut Standalone::start(|options| options);
    let process = server.process_id();
    let address = server.address();
    let mut client = connect(address);
    let proc = |name: &str| format!("/proc/{process}/{name}");
    let names = || ["cmdline", "comm"].map(|name| fs::read(proc(name)).expect("it runs"));
    let before = names();
    let binary = fs::read(oxkeeper_binary()).expect("built");
    for tick_ms in ["600", "700"] {
        installation.write(&binary, 0o755);
        configure(server, &[("tickTime", tick_ms)]);
        let sent =
            std::process::Command::new("kill").args(["-USR2", &process.to_string()]).status();
        assert!(sent.expect("kill runs").success());
        server.wait_until("the new options", || {
            four_letter(address, b"conf")
                .is_ok_and(|text| text.contains(&format!("tickTime={tick_ms}")))
        });
        let inode = |path: &Path| fs::metadata(path).expect("a program").ino();
        assert_eq!(inode(Path::new(&proc("exe"))), inode(&installation.path));
        client.call_ok(&request::create(&format!("/{tick_ms}"), ""));
    }
    assert_eq!((server.exit_status(), names()), (None, before));
    assert_eq!(server.terminate().code(), Some(0), "{}", server.log_tail());
}

#[test]
fn repeated_reloads_leak_no_descriptors_or_threads() {
    let Standalone { server, .. } = &Standalone::start(|options| options);
    let mut client = connect_with_sasl(server.address(), "bob", "bobsecret");
    client.call_ok(&request::add_watch("/", RECURSIVE_WATCH));
    let process = Path::new("/proc").join(server.process_id().to_string());
    let resource_counts = || {
        let count = |name: &str| fs::read_dir(process.join(name)).expect("it runs").count();
        let tasks = fs::read_dir(process.join("task")).expect("it runs").flatten();
        let children: String = tasks
            .filter_map(|task| fs::read_to_string(task.path().join("children")).ok())
            .collect();
        let variables = fs::read(process.join("environ")).expect("it runs");
        [count("fd"), count("task"), children.len(), variables.split(|byte| *byte == 0).count()]
    };
    let rounds = if is_soak() { 500 } else { 20 };
    let mut first = None;
    for round in 0..rounds {
        reload(server);
        client.call_ok(&request::create(&format!("/{round}"), ""));
        assert_eq!(events_after_sync(&mut client), [(NODE_CREATED, format!("/{round}"))]);
        first.get_or_insert_with(resource_counts);
    }
    // A start opens some files, and starts some threads, a moment after it serves.
    let max = first.expect("a round").map(|count| count + rounds / 4);
    wait_until(format!("at most {max:?} descriptors, threads, children and variables"), || {
        resource_counts().iter().zip(max).all(|(now, max)| *now <= max)
    });
    // Operators who ask at the same time all get their result.
    let id = server.process_id();
    let commands: Vec<_> = (0..3).map(|_| std::thread::spawn(move || try_reload(id))).collect();
    for command in commands {
        let outcome = command.join().expect("no panic");
        assert_eq!(outcome.code, Some(0), "{outcome:?}");
    }
    assert!(client_security::identities(&mut client.connection).contains("sasl:bob"));
}
