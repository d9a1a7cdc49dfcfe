//! A running server under heavy clients: the budget for unsent bytes, the sessions of connections
//! that are not read, and rate limits.

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::connection::ReceiveError;
use oxkeeper_compat_tests::clients::http;
use oxkeeper_compat_tests::clients::wire::{Request, op, request};
use oxkeeper_compat_tests::servers::ensemble::{Ensemble, MemberHosts, Plan};
use oxkeeper_compat_tests::servers::subject::{
    Options, Server, Subject, TemporaryDirectory, free_port,
};
use oxkeeper_testkit::TIMEOUT;
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

const PING_XID: i32 = -2;

/// Starts a server with an AdminServer, and returns the port of that, too.
fn start(reactors: &str, options: Options) -> (Server, u16) {
    let admin = free_port();
    let options = options
        .line("oxkeeper.reactors", reactors)
        .line("maxClientCnxns", "0")
        .line("admin.enableServer", "true")
        .line("admin.serverAddress", "127.0.0.1")
        .line("admin.serverPort", &admin.to_string());
    (Server::start(Subject::Oxkeeper, &options), admin)
}

fn metric(admin: u16, name: &str) -> f64 {
    let text = http::get(admin, "/metrics").expect("an answer").text();
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
    value.unwrap_or_else(|| panic!("no {name} in {text}"))
}

fn read_shared_data_slowly(_name: &str, reactors: &str) {
    let (server, admin) =
        start(reactors, Options::test_defaults().line("oxkeeper.maxUnsentBytes", "8000000"));
    let data: Vec<u8> = (0..900_000_u32).map(|at| (at % 251) as u8).collect();
    let mut writer = Client::with_session_timeout(server.address(), 40_000);
    writer.call_ok(&request::create("/state", ""));
    writer.call_ok(&request::set_data("/state", Some(&data), -1));
    let mut readers: Vec<Client> =
        (0..20).map(|_| Client::with_session_timeout(server.address(), 40_000)).collect();
    let read = request::read(op::DATA, "/state", false);
    for client in &mut readers {
        for _ in 0..12 {
            client.send(&read);
        }
    }
    let used = || metric(admin, "oxkeeper_unsent_bytes ");
    server.wait_until("unsent replies", || {
        let text = http::get(admin, "/api/clients").expect("an answer").text().replace(' ', "");
        text.split("\"unsent_bytes\":").skip(1).filter(|rest| !rest.starts_with('0')).count()
            >= readers.len()
    });
    assert_eq!(used(), 0.0);
    server.wait_until("replaced data", || {
        writer.call_ok(&request::set_data("/state", Some(&data), -1));
        used() >= 900_000.0
    });
    assert!(used() < 1e6, "{}", used());
    for client in &mut readers {
        for _ in 0..12 {
            assert!(client.receive().data() == data);
        }
    }
    server.wait_until("an empty budget", || metric(admin, "oxkeeper_unsent_bytes ") == 0.0);
}

cases!(
    shared_data_counts_as_unsent_only_after_it_is_replaced,
    read_shared_data_slowly,
    [with_1_reactor("1"), with_8_reactors("8"), with_64_reactors("64"),]
);

#[test]
fn the_reader_ceiling_follows_the_tree_unless_the_budget_is_explicit() {
    let ceiling = |admin| metric(admin, "oxkeeper_unsent_ceiling_bytes ");
    let (_explicit, explicit_admin) =
        start("1", Options::test_defaults().line("oxkeeper.maxUnsentBytes", "2000000"));
    let (server, admin) = start("1", Options::test_defaults());
    let budget = metric(admin, "oxkeeper_unsent_limit_bytes ");
    server.wait_until("a derived ceiling", || ceiling(admin) > 3.0 * budget);

    let before = ceiling(admin);
    Client::connect(server.address()).call_ok(&request::create("/a", &"x".repeat(1_000_000)));
    server.wait_until("a lower ceiling", || (490e3..510e3).contains(&(before - ceiling(admin))));
    assert_eq!(ceiling(explicit_admin), 6e6);
}

fn stall_one_watcher(_name: &str, reactors: &str) {
    let (server, admin) =
        start(reactors, Options::test_defaults().line("oxkeeper.maxUnsentBytes", "2000000"));
    let paths: Vec<String> = (0..100).map(|at| format!("/{at:05000}")).collect();
    let [mut writer, mut healthy, mut stalled] =
        [0; 3].map(|_| Client::with_session_timeout(server.address(), 40_000));
    for path in &paths {
        writer.call_ok(&request::create(path, ""));
    }
    healthy.call_ok(&request::add_watch("/", 1));
    stalled.call_ok(&request::add_watch("/", 1));
    let changes: Vec<Request> =
        paths.iter().map(|path| request::set_data(path, None, -1)).collect();
    let mut change = || {
        writer.call_ok(&request::multi(op::MULTI, &changes));
        for _ in 0..100 {
            healthy.next_event();
        }
    };
    let closed = || metric(admin, "oxkeeper_unsent_closed_connections_total ");
    server.wait_until("a finding", || {
        if metric(admin, "oxkeeper_unsent_bytes ") < 2.5e6 {
            change();
        }
        http::get(admin, "/api/health").expect("an answer").text().contains("output-backlog")
    });
    assert_eq!(closed(), 0.0, "below twice the budget a pause is tolerated");
    server.wait_until("a closed connection", || {
        change();
        closed() > 0.0
    });
    server.wait_for_log(&format!("Closing the connection of session {:#x} ", stalled.session.id));
    assert!(server.log().contains("or raise oxkeeper.maxUnsentBytes"));
    while stalled.connection.receive(TIMEOUT).is_ok() {}
    healthy.call_ok(&request::read(op::EXISTS, "/", false));
}

cases!(
    only_a_stalled_watcher_is_disconnected,
    stall_one_watcher,
    [with_1_reactor("1"), with_8_reactors("8"), with_64_reactors("64"),]
);

fn queue_events_for_slow_watchers(_name: &str, reactors: &str) {
    let (server, admin) = start(reactors, Options::test_defaults());
    let mut writer = Client::with_session_timeout(server.address(), 60_000);
    let path = format!("/{:04000}", 0);
    writer.call_ok(&request::create(&path, ""));
    let mut watchers = [0; 8].map(|_| Client::with_session_timeout(server.address(), 60_000));
    for watcher in &mut watchers {
        watcher.call_ok(&request::add_watch("/", 1));
    }
    for at in 0..2000 {
        writer.call_ok(&request::set_data(&path, None, -1));
        if at % 100 == 0 {
            for watcher in &mut watchers {
                watcher.send_ping();
            }
        }
    }
    let used = metric(admin, "oxkeeper_unsent_bytes ");
    assert!((1.0..12e6).contains(&used), "8 MB of events take {used} bytes");
    for watcher in &mut watchers {
        let zxids = [0; 2000].map(|_| watcher.next_event().zxid);
        assert!(zxids.is_sorted_by(|a, b| a + 1 == *b));
    }
}

cases!(
    slow_watchers_share_event_buffers,
    queue_events_for_slow_watchers,
    [with_1_reactor("1"), with_8_reactors("8"), with_64_reactors("64"),]
);

/// Forwards port 2889 of a leader to its quorum port. The learner receives at most 50 kB/s.
fn start_slow_link(host: Ipv4Addr) {
    let listener = TcpListener::bind((host, 2889)).expect("a free port");
    let forward = |from: &TcpStream, to: &TcpStream, pause_ms| {
        let [from, mut to] = [from, to].map(|it| it.try_clone().expect("a second handle"));
        std::thread::spawn(move || {
            let mut bytes = [0; 1000];
            while let Ok(count @ 1..) = (&from).read(&mut bytes)
                && to.write_all(&bytes[..count]).is_ok()
            {
                std::thread::sleep(Duration::from_millis(pause_ms));
            }
            let _ = to.shutdown(Shutdown::Both);
        });
    };

    std::thread::spawn(move || {
        for learner in listener.incoming().flatten() {
            if let Ok(leader) = TcpStream::connect((host, 2888)) {
                forward(&learner, &leader, 0);
                forward(&leader, &learner, 20);
            }
        }
    });
}

#[test]
fn events_do_not_keep_a_silent_client_connected_to_a_lagging_learner() {
    const WRITES: usize = 300;
    let site = MemberHosts::loopback(3);
    let host = site.hosts[1];
    start_slow_link(host);
    let plan = Plan::new(&[Subject::Oxkeeper; 2], &[Subject::Oxkeeper])
        .line("syncLimit", "200")
        .member_line(2, "server.2", &format!("{host}:2889:3888:participant;{host}:2181"));
    let mut ensemble = Ensemble::at("silent watcher", &plan, site);
    ensemble.start_with_leader(1);

    let mut writer = Client::with_session_timeout(ensemble.address(1), 60_000);
    writer.call_ok(&request::create("/bulk", ""));
    let mut witness = Client::with_session_timeout(ensemble.address(2), 60_000);
    let mut holder = Client::with_session_timeout(ensemble.address(2), 4000);
    holder.call_ok(&request::create_flags("/lock", 1));
    holder.call_ok(&request::add_watch("/bulk", 0));
    writer.call_all_ok(&vec![request::set_data("/bulk", Some(&[0; 5000]), -1); WRITES]);

    let events = std::iter::from_fn(|| holder.connection.receive(TIMEOUT).ok()).count();
    assert!(matches!(holder.connection.receive(TIMEOUT), Err(ReceiveError::Closed)));
    assert!((1..WRITES).contains(&events), "{events} events");
    assert!(witness.exists("/lock"), "the learner has not heard of the expiry yet");
}

/// The client pings behind 20 MB of delayed requests. Two silent sessions in a row expire
/// meanwhile, which shows that its own timeout has passed twice.
fn exceed_rate_limit(_name: &str, reactors: &str) {
    let directory = TemporaryDirectory::new();
    let file = directory.path.join("rates");
    fs::write(&file, "path /slow writes=1\n").expect("writable");
    let (server, admin) = start(
        reactors,
        Options::test_defaults()
            .line("tickTime", "250")
            .line("oxkeeper.rateLimitsFile", &file.display().to_string()),
    );
    let mut delayed = Client::with_session_timeout(server.address(), 1500);
    delayed.call_ok(&request::create_flags("/slow", 1));
    let mut socket = delayed.connection.writer().expect("a socket");
    let (stop, stopped) = mpsc::channel::<()>();
    let write = request::set_data("/slow", Some(&[0; 100_000]), -1);
    let frames = [(); 200].map(|()| delayed.encode(&write));
    let sender = std::thread::spawn(move || {
        for frame in frames {
            socket.write_all(&frame).expect("an open connection");
        }
        while stopped.recv_timeout(Duration::from_millis(100)) == Err(RecvTimeoutError::Timeout) {
            socket.write_all(&request::ping().frame(PING_XID)).expect("it stays open");
        }
    });
    for _ in 0..2 {
        let silent = Client::with_session_timeout(server.address(), 1500);
        server.wait_for_log(&format!("Expiring session {:#x}", silent.session.id));
    }
    server.wait_for_log("Rate limit exceeded for path /slow:");
    let exceeded = r#"oxkeeper_rate_limit_exceeded_total{rule="path /slow",mode="delay"}"#;
    assert!((1.0..200.0).contains(&metric(admin, exceeded)));

    fs::write(&file, "path /slow writes=fast\n").expect("writable");
    server.wait_for_log("line 1: invalid rate \"fast\" for writes");
    assert_eq!(metric(admin, "oxkeeper_rate_limits_outdated "), 1.0);
    fs::write(&file, "").expect("writable");
    for _ in 0..200 {
        assert!(delayed.receive().is_ok());
    }
    drop(stop);
    sender.join().expect("no panic");
}

cases!(
    a_rate_limited_client_keeps_its_session_while_rules_change,
    exceed_rate_limit,
    [with_1_reactor("1"), with_8_reactors("8"), with_64_reactors("64"),]
);
