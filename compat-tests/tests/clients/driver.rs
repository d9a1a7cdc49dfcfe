//! Runs our client (`client` and `driver`) against Java 3.9.6 and our server: operations, watches,
//! sessions and reconnections must look the same on both, with and without a chroot.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use oxkeeper_client::{
    AclRef, AddWatchMode, CreateMode, MultiOp, Operation, ReadOp, State, TableKind, WatchesToRemove,
};
use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::servers::subject::{Options, Server, Subject, retry_java_startup_race};
use oxkeeper_driver::{Acl, Builder, Error, Event, MultiOutcome, ZooKeeper};
use oxkeeper_proto::ErrorCode;
use oxkeeper_proto::records::Stat;

/// Time limit that only a failing test reaches.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The type of the event that a setData triggers.
const NODE_DATA_CHANGED: i32 = 3;

const SUBJECTS: [Subject; 2] = [Subject::Java39, Subject::Oxkeeper];

fn options() -> Options {
    Options::test_defaults().property("zookeeper.extendedTypesEnabled", "true")
}

fn connect(address: &str) -> (ZooKeeper, Receiver<Event>) {
    let (sender, events) = mpsc::channel();
    let builder = Builder::new(address, 30_000)
        .expect("a good list")
        .on_event(move |event| drop(sender.send(event)));
    let zookeeper = builder.start().expect("a thread");
    assert_eq!(zookeeper.wait_connected(TIMEOUT), State::Connected);
    assert_eq!(next(&events).state, State::Connected);
    (zookeeper, events)
}

fn next(events: &Receiver<Event>) -> Event {
    events.recv_timeout(TIMEOUT).expect("an event")
}

/// Renders a Stat without zxids, times and sessions.
fn stat_text(stat: &Stat) -> String {
    format!(
        "v{} cv{} av{} len{} children{} ephemeral:{}",
        stat.version,
        stat.cversion,
        stat.aversion,
        stat.data_length,
        stat.num_children,
        stat.ephemeral_owner != 0
    )
}

struct Transcript(Vec<String>);

impl Transcript {
    fn add<T>(&mut self, what: &str, result: Result<T, Error>, text: impl FnOnce(T) -> String) {
        let outcome = match result {
            Ok(value) => text(value),
            Err(error) => format!("error {}", error.code().0),
        };
        self.0.push(format!("{what}: {outcome}"));
    }
}

/// Runs every operation, with valid and invalid arguments.
fn all_operations(zookeeper: &ZooKeeper) -> Vec<String> {
    let mut transcript = Transcript(Vec::new());
    node_operations(zookeeper, &mut transcript);
    access_operations(zookeeper, &mut transcript);
    multi_operations(zookeeper, &mut transcript);
    let unit = |()| "done".to_string();
    transcript.add("delete version", zookeeper.delete("/a/mine", 5), unit);
    transcript.add("delete", zookeeper.delete("/a/mine", -1), unit);
    transcript.add("delete missing", zookeeper.delete("/a/mine", -1), unit);
    transcript.add("delete full", zookeeper.delete("/a", -1), unit);
    transcript.add(
        "remove unknown watches",
        zookeeper.remove_watches("/a", WatchesToRemove::Any, false),
        |tables| format!("{tables:?}"),
    );
    // Pipelined requests are answered in order.
    let pending: Vec<_> = (0..5000)
        .map(|_| {
            zookeeper
                .send(&Operation::SetData { path: b"/m", data: Some(b"p"), version: -1 })
                .expect("a request is accepted")
        })
        .collect();
    let versions: Vec<_> = pending
        .into_iter()
        .map(|pending| {
            oxkeeper_client::reply::stat(&pending.wait().expect("the data is set"))
                .expect("a Stat")
                .version
        })
        .collect();
    transcript
        .0
        .push(format!("pipelined: {}", versions.windows(2).all(|pair| pair[0] + 1 == pair[1])));
    transcript.0
}

fn node_operations(zookeeper: &ZooKeeper, transcript: &mut Transcript) {
    let open = Acl::open();
    let data_text =
        |(data, stat): (Option<Vec<u8>>, Stat)| format!("{data:?} {}", stat_text(&stat));
    for (path, mode, ttl_ms) in [
        ("/a", CreateMode::PERSISTENT, -1),
        ("/a", CreateMode::PERSISTENT, -1),
        ("/a/b", CreateMode::EPHEMERAL, -1),
        ("/a/b/c", CreateMode::PERSISTENT, -1),
        ("/a/s-", CreateMode::PERSISTENT_SEQUENTIAL, -1),
        ("/a/e-", CreateMode::EPHEMERAL_SEQUENTIAL, -1),
        ("/a/container", CreateMode::CONTAINER, -1),
        ("/a/ttl", CreateMode::PERSISTENT_WITH_TTL, 100_000),
        ("/a/ttl-", CreateMode::PERSISTENT_SEQUENTIAL_WITH_TTL, 100_000),
        ("/missing/x", CreateMode::PERSISTENT, -1),
        ("/a/", CreateMode::PERSISTENT, -1),
        ("/a/bad-ttl", CreateMode::PERSISTENT_WITH_TTL, 0),
        ("/a/unknown-mode", CreateMode(77), -1),
    ] {
        transcript.add(
            &format!("create {path} {mode:?}"),
            zookeeper.create(path, Some(b"data"), &open, mode, ttl_ms),
            |path| path,
        );
    }
    let created2 = |(path, stat): (String, Stat)| format!("{path} {}", stat_text(&stat));
    transcript.add(
        "create2",
        zookeeper.create2("/a/two", None, &open, CreateMode::PERSISTENT, -1),
        created2,
    );
    transcript.add(
        "create2 container",
        zookeeper.create2("/a/two-c", Some(b""), &open, CreateMode::CONTAINER, -1),
        created2,
    );
    transcript.add(
        "create without acl",
        zookeeper.create("/a/no-acl", None, &[], CreateMode::PERSISTENT, -1),
        |path| path,
    );
    transcript.add("exists", zookeeper.exists("/a", false), |stat| {
        format!("{:?}", stat.as_ref().map(stat_text))
    });
    transcript.add("exists not", zookeeper.exists("/b", false), |stat| format!("{stat:?}"));
    transcript.add("get", zookeeper.get("/a", false), data_text);
    transcript.add("get null", zookeeper.get("/a/two", false), data_text);
    transcript.add("get empty", zookeeper.get("/a/two-c", false), data_text);
    transcript.add("get missing", zookeeper.get("/b", false), data_text);
    transcript.add("set", zookeeper.set("/a", Some(b"new"), 0), |stat| stat_text(&stat));
    transcript.add("set again", zookeeper.set("/a", Some(b"new"), 0), |stat| stat_text(&stat));
    transcript.add("set null", zookeeper.set("/a", None, -1), |stat| stat_text(&stat));
    let large = vec![b'x'; 900_000];
    transcript.add("set large", zookeeper.set("/a", Some(&large), -1), |stat| stat_text(&stat));
    transcript.add("get large", zookeeper.get("/a", false), |(data, _)| {
        format!("{}", data == Some(large.clone()))
    });
    let children = |(mut names, stat): (Vec<String>, Stat)| {
        names.sort();
        format!("{names:?} {}", stat_text(&stat))
    };
    transcript.add("children", zookeeper.children("/a", false), children);
    transcript.add("children missing", zookeeper.children("/b", false), children);
    transcript
        .add("children number", zookeeper.all_children_number("/a"), |number| number.to_string());
}

fn access_operations(zookeeper: &ZooKeeper, transcript: &mut Transcript) {
    let unit = |()| "done".to_string();
    let acl_text = |(acl, stat): (Vec<Acl>, Stat)| format!("{acl:?} {}", stat_text(&stat));
    transcript.add("get acl", zookeeper.get_acl("/a"), acl_text);
    let read_only = [Acl { perms: 1, scheme: "world".to_string(), id: "anyone".to_string() }];
    transcript.add("set acl", zookeeper.set_acl("/a/two", &read_only, 0), |stat| stat_text(&stat));
    transcript
        .add("set acl again", zookeeper.set_acl("/a/two", &read_only, 0), |stat| stat_text(&stat));
    transcript.add("get acl again", zookeeper.get_acl("/a/two"), acl_text);
    transcript.add("set refused", zookeeper.set("/a/two", None, -1), |stat| stat_text(&stat));
    transcript.add("sync", zookeeper.sync("/a"), |path| path);
    transcript.add("ephemerals", zookeeper.ephemerals("/a"), |mut paths| {
        paths.sort();
        format!("{paths:?}")
    });
    transcript.add("who am i", zookeeper.who_am_i(), |identities| format!("{identities:?}"));
    transcript.add("add auth", zookeeper.add_auth("digest", b"user:password"), unit);
    transcript.add("who am i now", zookeeper.who_am_i(), |identities| format!("{identities:?}"));
    let creator = [Acl { perms: 31, scheme: "auth".to_string(), id: String::new() }];
    transcript.add(
        "create for the creator",
        zookeeper.create("/a/mine", None, &creator, CreateMode::PERSISTENT, -1),
        |path| path,
    );
    transcript.add("its acl", zookeeper.get_acl("/a/mine"), acl_text);
    // The node depends on the server's configuration, and is empty on a standalone server.
    transcript.add("config", zookeeper.get_config(false), |(data, _)| format!("{data:?}"));
    transcript.add(
        "reconfig",
        zookeeper.reconfig(Some("server.9=h:1:2;3"), None, None, -1),
        |(data, _)| format!("{data:?}"),
    );
}

fn multi_operations(zookeeper: &ZooKeeper, transcript: &mut Transcript) {
    let outcomes = |outcomes: Vec<MultiOutcome>| {
        let texts = outcomes.into_iter().map(|outcome| match outcome {
            MultiOutcome::Created(path, stat) => {
                format!("created {path} {:?}", stat.as_ref().map(stat_text))
            }
            MultiOutcome::Set(stat) => format!("set {}", stat_text(&stat)),
            MultiOutcome::Data(data, stat) => {
                format!("data {:?} {}", data.map(|data| data.len()), stat_text(&stat))
            }
            other => format!("{other:?}"),
        });
        texts.collect::<Vec<_>>().join(", ")
    };
    let create = |path: &'static str, mode, ttl_ms, with_stat| MultiOp::Create {
        path: path.as_bytes(),
        data: Some(b"m"),
        acl: Some(AclRef::OPEN),
        mode,
        ttl_ms,
        with_stat,
    };
    let good = [
        create("/m", CreateMode::PERSISTENT, -1, false),
        create("/m/two", CreateMode::PERSISTENT, -1, true),
        create("/m/c", CreateMode::CONTAINER, -1, false),
        create("/m/ttl", CreateMode::PERSISTENT_WITH_TTL, 100_000, false),
        MultiOp::SetData { path: b"/m", data: Some(b"n"), version: 0 },
        MultiOp::Check { path: b"/m", version: 1 },
        MultiOp::Delete { path: b"/m/two", version: 0 },
    ];
    transcript.add("multi", zookeeper.multi(&Operation::Multi(&good)), outcomes);
    let bad = [
        MultiOp::Check { path: b"/m", version: 1 },
        MultiOp::Delete { path: b"/nothing", version: 0 },
        MultiOp::SetData { path: b"/m", data: None, version: -1 },
    ];
    transcript.add("multi bad", zookeeper.multi(&Operation::Multi(&bad)), outcomes);
    transcript.add("multi of nothing", zookeeper.multi(&Operation::Multi(&[])), outcomes);
    let reads = [
        ReadOp::GetData { path: b"/m" },
        ReadOp::GetData { path: b"/nothing" },
        ReadOp::GetChildren { path: b"/m/c" },
    ];
    transcript.add("multi read", zookeeper.multi(&Operation::MultiRead(&reads)), outcomes);
}

#[test]
fn operations_behave_the_same_on_both_servers_and_under_a_chroot() {
    let mut transcripts = Vec::new();
    for subject in SUBJECTS {
        for chroot in ["", "/x/y"] {
            let server = Server::start(subject, &options());
            if !chroot.is_empty() {
                let (zookeeper, _events) = connect(&server.address().to_string());
                for path in ["/x", "/x/y"] {
                    zookeeper
                        .create(path, None, &Acl::open(), CreateMode::PERSISTENT, -1)
                        .expect("it is new");
                }
                zookeeper.close();
            }
            let (zookeeper, _events) = connect(&format!("{}{chroot}", server.address()));
            transcripts.push((format!("{subject}{chroot}"), all_operations(&zookeeper)));
            zookeeper.close();
        }
    }
    let (reference, expected) = &transcripts[0];
    for line in [
        "create /a CreateMode(0): /a",
        "create /a/s- CreateMode(2): /a/s-0000000001",
        "pipelined: true",
        "get null: None v0",
    ] {
        assert!(
            expected.iter().any(|entry| entry.starts_with(line)),
            "{line} is not in {expected:#?}"
        );
    }
    for (name, transcript) in &transcripts[1..] {
        for (number, line) in transcript.iter().enumerate() {
            assert_eq!(Some(line), expected.get(number), "{name} against {reference}");
        }
        assert_eq!(transcript.len(), expected.len());
    }
}

/// Forwards bytes between client and server until it is cut.
struct Proxy {
    address: SocketAddr,
    is_partitioned: Arc<AtomicBool>,
    open: Arc<Mutex<Vec<TcpStream>>>,
}

impl Proxy {
    fn to(server: SocketAddr) -> Proxy {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let proxy = Proxy {
            address: listener.local_addr().expect("bound"),
            is_partitioned: Arc::default(),
            open: Arc::default(),
        };
        let (is_partitioned, open) = (Arc::clone(&proxy.is_partitioned), Arc::clone(&proxy.open));
        std::thread::spawn(move || {
            for client in listener.incoming().map_while(Result::ok) {
                if is_partitioned.load(Ordering::SeqCst) {
                    continue;
                }
                let Ok(server) = TcpStream::connect(server) else { continue };
                for stream in [&client, &server] {
                    stream.set_nodelay(true).expect("a socket");
                    open.lock().expect("no panic").push(stream.try_clone().expect("a descriptor"));
                }
                let back = (
                    server.try_clone().expect("a descriptor"),
                    client.try_clone().expect("a descriptor"),
                );
                for (from, to) in [(client, server), back] {
                    std::thread::spawn(move || forward(from, to));
                }
            }
        });
        proxy
    }

    fn partition(&self) {
        self.is_partitioned.store(true, Ordering::SeqCst);
        for stream in self.open.lock().expect("no panic").drain(..) {
            drop(stream.shutdown(Shutdown::Both));
        }
    }

    fn heal(&self) {
        self.is_partitioned.store(false, Ordering::SeqCst);
    }
}

fn forward(mut from: TcpStream, mut to: TcpStream) {
    let mut buffer = [0; 16 * 1024];
    while let Ok(count @ 1..) = from.read(&mut buffer) {
        if to.write_all(&buffer[..count]).is_err() {
            break;
        }
    }
    for stream in [from, to] {
        drop(stream.shutdown(Shutdown::Both));
    }
}

/// Renders an event as kind and path, or as the session's state.
fn event_text(event: &Event) -> String {
    if event.kind == -1 {
        format!("{:?}", event.state)
    } else {
        format!("{} {}", event.kind, event.path)
    }
}

/// Triggers watches of every kind, with and without a connection, and checks that ephemerals
/// survive a reconnection.
fn watches(server: &Server, chroot: &str) -> Vec<String> {
    let open = Acl::open();
    let create = |zookeeper: &ZooKeeper, path: &str, mode| {
        zookeeper.create(path, Some(b"1"), &open, mode, -1).expect("it is new")
    };
    if !chroot.is_empty() {
        let (zookeeper, _events) = connect(&server.address().to_string());
        create(&zookeeper, chroot, CreateMode::PERSISTENT);
        zookeeper.close();
    }
    let proxy = Proxy::to(server.address());
    let (other, _other_events) = connect(&format!("{}{chroot}", server.address()));
    let (zookeeper, events) = connect(&format!("{}{chroot}", proxy.address));
    let mut reported = Vec::new();
    for path in ["/data", "/child", "/persistent", "/recursive", "/gone"] {
        create(&other, path, CreateMode::PERSISTENT);
    }
    create(&zookeeper, "/ephemeral", CreateMode::EPHEMERAL);
    let arm = || {
        zookeeper.get("/data", true).expect("it is there");
        zookeeper.exists("/gone", true).expect("an answer");
        zookeeper.exists("/new", true).expect("an answer");
        zookeeper.children("/child", true).expect("it is there");
    };
    let change = || {
        other.set("/data", Some(b"2"), -1).expect("it is there");
        other.set("/data", Some(b"3"), -1).expect("it is there");
        other.delete("/gone", -1).expect("it is there");
        create(&other, "/new", CreateMode::PERSISTENT);
        create(&other, "/child/x", CreateMode::PERSISTENT);
        other.set("/persistent", Some(b"2"), -1).expect("it is there");
        create(&other, "/recursive/x", CreateMode::PERSISTENT);
    };
    let undo = || {
        for path in ["/new", "/child/x", "/recursive/x"] {
            other.delete(path, -1).expect("it is there");
        }
        create(&other, "/gone", CreateMode::PERSISTENT);
    };
    arm();
    zookeeper.add_watch("/persistent", AddWatchMode::Persistent).expect("an answer");
    zookeeper.add_watch("/recursive", AddWatchMode::PersistentRecursive).expect("an answer");
    change();
    for _ in 0..6 {
        reported.push(event_text(&next(&events)));
    }
    reported.push("undone".to_string());
    undo();
    reported.push(event_text(&next(&events)));
    // After the reconnection, the server sends missed events of one-shot watches. Those of
    // persistent ones are lost, as in Java.
    arm();
    let session = zookeeper.handle().session();
    proxy.partition();
    reported.push(event_text(&next(&events)));
    change();
    proxy.heal();
    reported.push(event_text(&next(&events)));
    assert_eq!(zookeeper.handle().session(), session);
    let mut missed: Vec<_> = (0..4).map(|_| event_text(&next(&events))).collect();
    missed.sort();
    reported.extend(missed);
    other.set("/persistent", Some(b"3"), -1).expect("it is there");
    other.set("/recursive/x", Some(b"3"), -1).expect("it is there");
    for _ in 0..2 {
        reported.push(event_text(&next(&events)));
    }
    assert!(other.exists("/ephemeral", false).expect("an answer").is_some(), "the session is open");
    // Removed watches send no events.
    let removed =
        zookeeper.remove_watches("/persistent", WatchesToRemove::Any, false).expect("it is known");
    assert_eq!(removed, [TableKind::Persistent]);
    let removed = zookeeper
        .remove_watches("/recursive", WatchesToRemove::PersistentRecursive, true)
        .expect("it is known");
    assert_eq!(removed, [TableKind::PersistentRecursive]);
    other.set("/persistent", Some(b"4"), -1).expect("it is there");
    other.set("/recursive/x", Some(b"4"), -1).expect("it is there");
    zookeeper.get("/data", true).expect("it is there");
    other.delete("/data", -1).expect("it is there");
    reported.push(event_text(&next(&events)));
    zookeeper.close();
    assert!(
        other.exists("/ephemeral", false).expect("an answer").is_none(),
        "the session has ended"
    );
    other.close();
    reported
}

#[test]
fn watches_fire_before_and_after_a_reconnect_on_both_servers() {
    let mut transcripts = Vec::new();
    for subject in SUBJECTS {
        let server = Server::start(subject, &options());
        transcripts.push(watches(&server, ""));
        let server = Server::start(subject, &options());
        transcripts.push(watches(&server, "/root"));
    }
    let expected = [
        "3 /data",
        "2 /gone",
        "1 /new",
        "4 /child",
        "3 /persistent",
        "1 /recursive/x",
        "undone",
        "2 /recursive/x",
        "Connecting",
        "Connected",
        "1 /new",
        "2 /gone",
        "3 /data",
        "4 /child",
        "3 /persistent",
        "3 /recursive/x",
        "2 /data",
    ];
    for transcript in transcripts {
        assert_eq!(transcript, expected);
    }
}

fn clients_reconnect_to_a_restarted_server(_case: &str, subject: Subject) {
    // Java's reference may be tried again.
    retry_java_startup_race(subject != Subject::Oxkeeper, || {
        let mut server = Server::start(subject, &options());
        let (zookeeper, events) = connect(&server.address().to_string());
        zookeeper.create("/e", None, &Acl::open(), CreateMode::EPHEMERAL, -1).expect("it is new");
        let session = zookeeper.handle().session();
        server.kill();
        assert_eq!(next(&events).state, State::Connecting);
        assert!(matches!(zookeeper.get("/e", false), Err(Error::Code(ErrorCode::CONNECTION_LOSS))));
        server.restart();
        assert_eq!(next(&events).state, State::Connected, "{subject}");
        assert_eq!(zookeeper.handle().session(), session);
        let (_, stat) = zookeeper.get("/e", false).expect("the session is open");
        assert_eq!(stat.ephemeral_owner, session.0.0);
        zookeeper.close();
    });
}

cases!(
    clients_reconnect_to_a_restarted_server,
    clients_reconnect_to_a_restarted_server,
    [java39(Subject::Java39), oxkeeper(Subject::Oxkeeper),]
);

fn session_expiry_and_auth_failure_are_reported(_case: &str, subject: Subject) {
    let server = Server::start(subject, &options());
    let (first, first_events) = connect(&server.address().to_string());
    let (session, password) = first.handle().session();
    // Another connection resumes the session and closes it.
    let (sender, events) = mpsc::channel();
    let builder = Builder::new(&server.address().to_string(), 30_000)
        .expect("a good list")
        .session(session, password);
    let second = builder.on_event(move |event| drop(sender.send(event))).start().expect("a thread");
    assert_eq!(next(&events).state, State::Connected);
    assert_eq!(second.handle().session().0, session);
    second.close();
    while next(&first_events).state != State::Expired {}
    assert!(
        matches!(first.get("/", false), Err(Error::Code(code)) if code.0 == -9),
        "{subject}: C's ZINVALIDSTATE"
    );
    let (third, third_events) = connect(&server.address().to_string());
    let refused = third.add_auth("nobody-knows", b"x");
    assert!(matches!(refused, Err(Error::Code(ErrorCode::AUTH_FAILED))), "{subject}: {refused:?}");
    assert_eq!(next(&third_events).state, State::AuthFailed);
}

cases!(
    session_expiry_and_auth_failure_are_reported,
    session_expiry_and_auth_failure_are_reported,
    [java39(Subject::Java39), oxkeeper(Subject::Oxkeeper),]
);

/// Runs one client while servers are killed: it always has requests in flight, and a watch that
/// must report every change. Returns the numbers of successful requests, of those lost with the
/// connection, and of events.
fn run_during_kills(address: &str, number: usize, is_over: &AtomicBool) -> [usize; 3] {
    let (sender, events) = mpsc::channel();
    let builder = Builder::new(address, 30_000)
        .expect("a good list")
        .on_event(move |event| drop(sender.send(event)));
    let zookeeper = builder.start().expect("a thread");
    let path = format!("/fire-{number}");
    let mut counts = [0; 3];
    let is_lost = |error: &Error| {
        [ErrorCode::CONNECTION_LOSS, ErrorCode::OPERATION_TIMEOUT].contains(&error.code())
    };
    let mut until_done = |call: &dyn Fn() -> Result<(), Error>| {
        loop {
            match call() {
                Ok(()) => return counts[0] += 1,
                Err(Error::Code(ErrorCode::NODE_EXISTS)) => return,
                Err(error) if is_lost(&error) => counts[1] += 1,
                Err(error) => panic!("{error}"),
            }
        }
    };
    until_done(&|| {
        zookeeper.create(&path, None, &Acl::open(), CreateMode::PERSISTENT, -1).map(drop)
    });
    let mut reported = 0;
    let mut pipelined = [0; 2];
    while !is_over.load(Ordering::SeqCst) {
        until_done(&|| zookeeper.get(&path, true).map(drop));
        // Some requests fail at once while no server listens. Each of them ends.
        let pending: Vec<_> = (0..20)
            .map(|_| zookeeper.send(&Operation::Sync { path: b"/" }).expect("the session is open"))
            .collect();
        until_done(&|| zookeeper.set(&path, Some(b"x"), -1).map(drop));
        for pending in pending {
            match pending.wait() {
                Ok(_) => pipelined[0] += 1,
                Err(error) if is_lost(&error) => pipelined[1] += 1,
                Err(error) => panic!("{error}"),
            }
        }
        // A setData without a reply may or may not have triggered the watch.
        while next(&events).kind != NODE_DATA_CHANGED {}
        reported += 1;
        while events.try_recv().is_ok() {}
    }
    assert_eq!(zookeeper.handle().pending_count(), 0);
    zookeeper.close();
    [counts[0] + pipelined[0], counts[1] + pipelined[1], reported]
}

#[test]
fn server_kills_lose_no_completion_or_watch() {
    const CLIENTS: usize = 20;
    const KILLS: usize = 15;
    let mut server = Server::start(Subject::Oxkeeper, &options());
    let address = server.address().to_string();
    let is_over = Arc::new(AtomicBool::new(false));
    let (sender, results) = mpsc::channel();
    for number in 0..CLIENTS {
        let (address, is_over, sender) = (address.clone(), Arc::clone(&is_over), sender.clone());
        std::thread::spawn(move || {
            sender
                .send(run_during_kills(&address, number, &is_over))
                .expect("the test waits for results")
        });
    }
    drop(sender);
    for kill in 0..KILLS {
        std::thread::sleep(Duration::from_millis(100 + 37 * (kill as u64 % 5)));
        server.kill();
        server.restart();
    }
    is_over.store(true, Ordering::SeqCst);
    let mut sums = [0; 3];
    for _ in 0..CLIENTS {
        let counts = results.recv_timeout(TIMEOUT).expect("every client comes to its end");
        sums.iter_mut().zip(counts).for_each(|(sum, count)| *sum += count);
    }
    println!(
        "{KILLS} kills: {} requests succeeded, {} ended with the connection, {} events",
        sums[0], sums[1], sums[2]
    );
    assert!(sums[0] > 0 && sums[1] > 0 && sums[2] >= CLIENTS);
}
