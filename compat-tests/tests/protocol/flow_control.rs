//! A running server under heavy clients: the budget for unsent bytes, the sessions of connections
//! that are not read, and rate limits.

use oxkeeper_compat_tests::connection::{Connect, Connected, Connection};
use oxkeeper_compat_tests::http;
use oxkeeper_compat_tests::subject::{Options, Server, Subject, TemporaryDirectory, free_port};
use oxkeeper_compat_tests::wire::{Request, Writer, op, reply_header, request};
use oxkeeper_testkit::TIMEOUT;
use std::fs;
use std::io::Write as _;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

const EVENT_XID: i32 = -1;
const PING_XID: i32 = -2;

struct Client {
    connection: Connection,
    session: i64,
}

impl Client {
    fn open(server: &Server, timeout_ms: i32) -> Self {
        let mut connection = Connection::open(server.address()).expect("a socket");
        connection.send(&Connect { timeout_ms, ..Connect::default() }.frame());
        let answer = connection.receive(TIMEOUT).expect("an answer");
        Self { connection, session: Connected::parse(&answer).expect("a session").session }
    }

    /// Returns the next frame besides pings. It must have this xid and no error.
    fn take(&mut self, xid: i32) -> Vec<u8> {
        let frame = self.connection.receive(TIMEOUT).expect("a frame");
        let header = reply_header(&frame).expect("a header");
        if header.xid == PING_XID {
            return self.take(xid);
        }
        assert_eq!((header.xid, header.error), (xid, 0));
        frame
    }

    fn call(&mut self, request: &Request) {
        self.connection.send(&request.frame(1));
        self.take(1);
    }
}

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

/// Runs a test with few, usual and many reactors, side by side.
fn with_any_reactors(test: fn(&str)) {
    std::thread::scope(|scope| {
        for reactors in ["1", "8", "64"] {
            let thread = std::thread::Builder::new().name(format!("{reactors} reactors"));
            thread.spawn_scoped(scope, move || test(reactors)).expect("a thread");
        }
    });
}

fn ping() -> Vec<u8> {
    Request::raw(op::PING, "ping", Writer::new()).frame(PING_XID)
}

fn metric(admin: u16, name: &str) -> f64 {
    let text = http::get(admin, "/metrics").expect("an answer").text();
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
    value.unwrap_or_else(|| panic!("no {name} in {text}"))
}

#[test]
fn the_data_of_a_late_herd_counts_once_and_only_after_it_is_replaced() {
    with_any_reactors(|reactors| {
        let (server, admin) =
            start(reactors, Options::usual().line("oxkeeper.maxUnsentBytes", "8000000"));
        let data: Vec<u8> = (0..900_000_u32).map(|at| (at % 251) as u8).collect();
        let mut writer = Client::open(&server, 40_000);
        writer.call(&request::create("/state", ""));
        writer.call(&request::set_data("/state", Some(&data), -1));
        let mut herd: Vec<Client> = (0..20).map(|_| Client::open(&server, 40_000)).collect();
        let read = request::read(op::DATA, "/state", false);
        for client in &mut herd {
            (0..12).for_each(|xid| client.connection.send(&read.frame(xid)));
        }
        let used = || metric(admin, "oxkeeper_unsent_bytes ");
        server.wait_until("unsent replies", || {
            let text = http::get(admin, "/api/clients").expect("an answer").text().replace(' ', "");
            text.split("\"unsent_bytes\":").skip(1).filter(|rest| !rest.starts_with('0')).count()
                >= herd.len()
        });
        assert_eq!(used(), 0.0);
        server.wait_until("replaced data", || {
            writer.call(&request::set_data("/state", Some(&data), -1));
            used() >= 900_000.0
        });
        assert!(used() < 1e6, "{}", used());
        for client in &mut herd {
            (0..12).for_each(|xid| assert!(client.take(xid)[20..][..data.len()] == data));
        }
        server.wait_until("an empty budget", || metric(admin, "oxkeeper_unsent_bytes ") == 0.0);
    });
}

#[test]
fn a_watcher_that_does_not_read_is_closed_and_one_that_does_is_not() {
    with_any_reactors(|reactors| {
        let (server, admin) =
            start(reactors, Options::usual().line("oxkeeper.maxUnsentBytes", "2000000"));
        let paths: Vec<String> = (0..100).map(|at| format!("/{at:05000}")).collect();
        let [mut writer, mut healthy, mut stalled] = [0; 3].map(|_| Client::open(&server, 40_000));
        paths.iter().for_each(|path| writer.call(&request::create(path, "")));
        healthy.call(&request::add_watch("/", 1));
        stalled.call(&request::add_watch("/", 1));
        let changes: Vec<Request> =
            paths.iter().map(|path| request::set_data(path, None, -1)).collect();
        let mut change = || {
            writer.call(&request::multi(op::MULTI, &changes));
            (0..100).for_each(|_| _ = healthy.take(EVENT_XID));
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
        server.wait_for_log(&format!("Closing the connection of session {:#x} ", stalled.session));
        assert!(server.log().contains("or raise oxkeeper.maxUnsentBytes"));
        while stalled.connection.receive(TIMEOUT).is_ok() {}
        healthy.call(&request::read(op::EXISTS, "/", false));
    });
}

#[test]
fn slow_watchers_share_the_events_of_single_writes() {
    with_any_reactors(|reactors| {
        let (server, admin) = start(reactors, Options::usual());
        let (mut writer, path) = (Client::open(&server, 60_000), format!("/{:04000}", 0));
        writer.call(&request::create(&path, ""));
        let mut watchers = [0; 8].map(|_| Client::open(&server, 60_000));
        watchers.iter_mut().for_each(|watcher| watcher.call(&request::add_watch("/", 1)));
        for at in 0..2000 {
            writer.call(&request::set_data(&path, None, -1));
            if at % 100 == 0 {
                watchers.iter_mut().for_each(|watcher| watcher.connection.send(&ping()));
            }
        }
        let used = metric(admin, "oxkeeper_unsent_bytes ");
        assert!((1.0..12e6).contains(&used), "8 MB of events take {used} bytes");
        for watcher in &mut watchers {
            let zxids =
                [0; 2000].map(|_| reply_header(&watcher.take(EVENT_XID)).expect("a header").zxid);
            assert!(zxids.is_sorted_by(|a, b| a + 1 == *b));
        }
    });
}

/// The client pings behind 20 MB of delayed requests. Two silent sessions in a row expire
/// meanwhile, which shows that its own timeout has passed twice.
#[test]
fn a_delayed_client_keeps_its_session_and_rules_change_while_the_server_runs() {
    with_any_reactors(|reactors| {
        let directory = TemporaryDirectory::new();
        let file = directory.path.join("rates");
        fs::write(&file, "path /slow writes=1\n").expect("writable");
        let (server, admin) = start(
            reactors,
            Options::usual()
                .line("tickTime", "250")
                .line("oxkeeper.rateLimitsFile", &file.display().to_string()),
        );
        let mut delayed = Client::open(&server, 1500);
        delayed.call(&request::create_flags("/slow", 1));
        let mut socket = delayed.connection.writer().expect("a socket");
        let (stop, stopped) = mpsc::channel::<()>();
        let sender = std::thread::spawn(move || {
            let body = Writer::new().string("/slow").buffer(Some(&[0; 100_000])).int(-1);
            let write = Request::raw(op::SET_DATA, "set", body);
            (0..200).for_each(|xid| socket.write_all(&write.frame(xid)).expect("it stays open"));
            while stopped.recv_timeout(Duration::from_millis(100)) == Err(RecvTimeoutError::Timeout)
            {
                socket.write_all(&ping()).expect("it stays open");
            }
        });
        for _ in 0..2 {
            let silent = Client::open(&server, 1500);
            server.wait_for_log(&format!("Expiring session {:#x}", silent.session));
        }
        server.wait_for_log("Rate limit exceeded for path /slow:");
        let exceeded = r#"oxkeeper_rate_limit_exceeded_total{rule="path /slow",mode="delay"}"#;
        assert!((1.0..200.0).contains(&metric(admin, exceeded)));

        fs::write(&file, "path /slow writes=fast\n").expect("writable");
        server.wait_for_log("line 1: invalid rate \"fast\" for writes");
        assert_eq!(metric(admin, "oxkeeper_rate_limits_outdated "), 1.0);
        fs::write(&file, "").expect("writable");
        (0..200).for_each(|xid| _ = delayed.take(xid));
        drop(stop);
        sender.join().expect("no panic");
    });
}
