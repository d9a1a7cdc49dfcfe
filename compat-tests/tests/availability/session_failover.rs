//! Sessions survive a leader failure: thousands of clients with a watch each are spread over three
//! servers, and the leader is killed. Its clients must resume their sessions at another server, and
//! each watch must fire. Other tests check which connections and sessions stay open while nothing
//! can be committed or nothing is sent, and after a session has moved.
//!
//! One thread drives all clients as raw connections, so that the servers get the load. The soak
//! uses 10,000 clients.

use std::collections::{BTreeMap, VecDeque};
use std::io::{ErrorKind, Read, Write};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::clients::client::{Client, Session};
use oxkeeper_compat_tests::clients::connection::{ConnectRequest, ConnectResponse, ReceiveError};
use oxkeeper_compat_tests::clients::wire::{Reader, Request, op, reply_header, request};
use oxkeeper_compat_tests::environment::network::Network;
use oxkeeper_compat_tests::servers::ensemble::{Ensemble, Plan, read_tree, server_under_test};
use oxkeeper_compat_tests::servers::subject::Subject::Java39;
use oxkeeper_compat_tests::servers::subject::{Options, Server, Subject};
use oxkeeper_compat_tests::servers::tools::raise_open_file_limit;
use oxkeeper_net::mio::net::TcpStream;
use oxkeeper_net::mio::{Events, Interest, Poll, Token};
use oxkeeper_testkit::{TIMEOUT, is_soak, wait_until};

/// Number of nodes that the clients watch, one each.
const NODES: usize = 100;
const SESSION_TIMEOUT_MS: i32 = 60_000;
/// The session timeout of the tests that wait for longer than that.
const SHORT_TIMEOUT_MS: i32 = 3000;
/// Interval of the clients' pings.
const PING_INTERVAL: Duration = Duration::from_secs(15);
/// Delay between two connection attempts, as in ZooKeeper's clients.
const RECONNECT_DELAY: Duration = Duration::from_millis(500);
/// Simultaneous connection attempts, limited by a server's backlog.
const MAX_CONNECTING: usize = 200;

/// The next event of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The next connection attempt, at this time.
    Disconnected(Instant),
    /// The reply to its connect request.
    Connecting,
    /// The reply to the request that sets its watch.
    SettingWatch,
    /// The creation of its node.
    Waiting,
    /// None: its watch has fired.
    Fired,
}

struct Watcher {
    stage: Stage,
    stream: Option<TcpStream>,
    input: Vec<u8>,
    session: Option<Session>,
    last_zxid: i64,
    /// Index of the next server to try.
    next_server: usize,
    /// Number of resumptions of the session.
    resumptions: u32,
    last_ping: Instant,
}

/// All clients.
struct Watchers {
    poll: Poll,
    clients: Vec<Watcher>,
    servers: Vec<SocketAddr>,
}

impl Watchers {
    fn new(count: usize, servers: &[SocketAddr]) -> Watchers {
        let now = Instant::now();
        let client = |index: usize| Watcher {
            stage: Stage::Disconnected(now),
            stream: None,
            input: Vec::new(),
            session: None,
            last_zxid: 0,
            next_server: index % servers.len(),
            resumptions: 0,
            last_ping: now,
        };
        Watchers {
            poll: Poll::new().expect("epoll"),
            clients: (0..count).map(client).collect(),
            servers: servers.to_vec(),
        }
    }

    fn count(&self, is_wanted: impl Fn(&Watcher) -> bool) -> usize {
        self.clients.iter().filter(|client| is_wanted(client)).count()
    }

    /// Drives the clients until a condition holds for all of them.
    fn run_until(&mut self, what: &str, is_done: impl Fn(&Watcher) -> bool) {
        let started = Instant::now();
        let mut events = Events::with_capacity(1024);
        while self.count(&is_done) < self.clients.len() {
            let stages: Vec<Stage> = self
                .clients
                .iter()
                .filter(|client| !is_done(client))
                .map(|client| client.stage)
                .take(5)
                .collect();
            assert!(
                started.elapsed() < TIMEOUT,
                "{what}: {} of {}; some others: {stages:?}",
                self.count(&is_done),
                self.clients.len()
            );
            self.connect_some();
            self.ping();
            self.poll.poll(&mut events, Some(Duration::from_millis(20))).expect("epoll");
            for index in events.iter().map(|event| event.token().0).collect::<Vec<_>>() {
                if self.read(index).is_none() {
                    self.disconnect(index);
                }
            }
        }
    }

    fn disconnect(&mut self, index: usize) {
        let client = &mut self.clients[index];
        if let Some(mut stream) = client.stream.take() {
            let _ = self.poll.registry().deregister(&mut stream);
        }
        client.input.clear();
        client.next_server += 1;
        client.stage = Stage::Disconnected(Instant::now() + RECONNECT_DELAY);
    }

    fn connect_some(&mut self) {
        let now = Instant::now();
        let room = MAX_CONNECTING
            .saturating_sub(self.count(|client| matches!(client.stage, Stage::Connecting)));
        let is_due =
            |client: &Watcher| matches!(client.stage, Stage::Disconnected(at) if at <= now);
        let due: Vec<usize> = (0..self.clients.len())
            .filter(|index| is_due(&self.clients[*index]))
            .take(room)
            .collect();
        for index in due {
            if self.connect(index).is_none() {
                self.disconnect(index);
            }
        }
    }

    fn connect(&mut self, index: usize) -> Option<()> {
        let client = &mut self.clients[index];
        let mut stream = std::net::TcpStream::connect_timeout(
            &self.servers[client.next_server % self.servers.len()],
            Duration::from_secs(5),
        )
        .ok()?;
        let connect = ConnectRequest {
            last_zxid_seen: client.last_zxid,
            timeout_ms: SESSION_TIMEOUT_MS,
            session: client.session.as_ref().map_or(0, |session| session.id),
            password: Some(
                client.session.as_ref().map_or(vec![0; 16], |session| session.password.clone()),
            ),
            ..ConnectRequest::default()
        };
        stream.write_all(&connect.frame()).ok()?;
        stream.set_nonblocking(true).ok()?;
        let mut stream = TcpStream::from_std(stream);
        self.poll.registry().register(&mut stream, Token(index), Interest::READABLE).ok()?;
        client.stream = Some(stream);
        client.stage = Stage::Connecting;
        Some(())
    }

    fn ping(&mut self) {
        for client in &mut self.clients {
            if matches!(client.stage, Stage::Waiting | Stage::Fired)
                && client.last_ping.elapsed() > PING_INTERVAL
            {
                client.send(-2, &request::ping());
                client.last_ping = Instant::now();
            }
        }
    }

    /// Reads the received frames; `None` if the connection is lost.
    fn read(&mut self, index: usize) -> Option<()> {
        let client = &mut self.clients[index];
        let mut scratch = [0; 4096];
        loop {
            match client.stream.as_mut()?.read(&mut scratch) {
                Ok(0) => return None,
                Ok(count) => client.input.extend_from_slice(&scratch[..count]),
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(_) => return None,
            }
        }
        let mut frames = VecDeque::new();
        while let Some(length) = client
            .input
            .get(..4)
            .map(|bytes| i32::from_be_bytes(bytes.try_into().expect("four")) as usize)
            && client.input.len() >= 4 + length
        {
            frames.push_back(client.input[4..4 + length].to_vec());
            client.input.drain(..4 + length);
        }
        for frame in &frames {
            client.handle_frame(index, frame);
        }
        Some(())
    }
}

impl Watcher {
    fn send(&mut self, xid: i32, request: &Request) {
        // The request fits into the socket's buffer; a lost connection is noticed by the next read.
        let _ = self.stream.as_mut().map(|stream| stream.write_all(&request.frame(xid)));
    }

    fn handle_frame(&mut self, index: usize, frame: &[u8]) {
        if self.stage == Stage::Connecting {
            let response = ConnectResponse::parse(frame).expect("a connect response");
            assert_ne!(
                response.session, 0,
                "client {index}: session {:x?} has expired",
                self.session
            );
            if let Some(session) = &self.session {
                assert_eq!(session.id, response.session, "client {index} got another session");
                self.resumptions += 1;
            }
            self.session = Some(Session { id: response.session, password: response.password });
            self.last_ping = Instant::now();
            let path = path(index);
            let watch = match self.resumptions {
                0 => request::read(op::EXISTS, &path, true),
                _ => request::set_watches(self.last_zxid, &[&[], &[&path], &[]]),
            };
            self.stage = Stage::SettingWatch;
            return self.send(if self.resumptions == 0 { 1 } else { -8 }, &watch);
        }
        let header = reply_header(frame).expect("a header");
        self.last_zxid = self.last_zxid.max(header.zxid);
        if header.xid == -1 {
            let mut reader = Reader::new(&frame[16..]);
            let (kind, _, found) = (
                reader.int().expect("type"),
                reader.int().expect("state"),
                reader.buffer().expect("path"),
            );
            assert_eq!(
                (kind, found),
                (1, Some(path(index).as_bytes())),
                "client {index}: another event"
            );
            assert_eq!(self.stage, Stage::Waiting, "client {index}: unexpected event");
            self.stage = Stage::Fired;
        } else if self.stage == Stage::SettingWatch {
            self.stage = Stage::Waiting;
        }
    }
}

fn path(index: usize) -> String {
    format!("/watched{}", index % NODES)
}

#[test]
fn sessions_and_watches_survive_a_leader_kill() {
    let count = if is_soak() { 10_000 } else { 2_000 };
    raise_open_file_limit(if is_soak() { 13_000 } else { 4000 });
    let plan = Plan::new(&[server_under_test(); 3], &[]).line("maxClientCnxns", "0");
    let mut ensemble = Ensemble::new("sessions", &plan);
    ensemble.start_with_leader(2);
    let mut clients = Watchers::new(count, &ensemble.addresses());
    clients.run_until("with a session and a watch", |client| client.stage == Stage::Waiting);
    for index in ensemble.all_members() {
        let watches: usize = ensemble.mntr(index)["watch_count"].parse().expect("a number");
        assert!(watches >= NODES / 3, "server {} has clients with watches: {watches}", index + 1);
    }

    let started = Instant::now();
    ensemble.kill(2);
    // Those of the other members stay connected.
    let is_on_follower = |client: &Watcher| client.next_server % 3 != 2;
    clients.run_until("back with their watches", |client| {
        client.stage == Stage::Waiting && (client.resumptions > 0 || is_on_follower(client))
    });
    println!(
        "  {count} clients were back {:.1} s after the leader's death",
        started.elapsed().as_secs_f64()
    );
    let leader = ensemble.wait_for_leader();
    let mut writer =
        ensemble.wait_for("a session", || Client::try_connect(ensemble.address(leader)));
    for node in 0..NODES {
        writer.call_ok(&request::create(&path(node), ""));
    }
    clients.run_until("notified of their node", |client| client.stage == Stage::Fired);
    let monitor = ensemble.mntr(leader);
    assert_eq!(monitor["stale_sessions_expired"], "0", "sessions have expired");
    assert_eq!(
        monitor["global_sessions"],
        (count + 1).to_string(),
        "the leader knows these sessions and the writer's"
    );
}

/// More reads than may wait for a write at a time block a client's pings for three times its
/// timeout.
#[test]
fn a_session_does_not_expire_while_its_requests_wait_for_a_quorum() {
    // With a follower of Java's, the leader waits for an answer as long as Java's leader does.
    let plan = Plan {
        sync_limit: 240,
        ..Plan::new(&[Java39, server_under_test(), server_under_test()], &[])
    };
    let mut ensemble = Ensemble::new("waiting", &plan);
    ensemble.start_with_leader(2);
    let mut client = Client::with_session_timeout(ensemble.address(2), SHORT_TIMEOUT_MS);
    client.call_ok(&request::create_flags("/lock", 1));
    ensemble.pause(0);
    ensemble.pause(1);
    client.send(&request::set_data("/lock", Some(b"held"), -1));
    let reads = vec![request::read(op::DATA, "/lock", false); 300];
    client.send_all(&reads);
    for _ in 0..3 * SHORT_TIMEOUT_MS / 200 {
        std::thread::sleep(Duration::from_millis(200));
        client.send(&request::ping());
    }
    ensemble.resume(0);
    ensemble.resume(1);
    for _ in 0..=reads.len() {
        assert_eq!(client.receive().error, 0);
    }
    Client::resume(ensemble.address(0), &client.session);
}

/// Monitoring clients that do not close their sockets must not use up the limit on connections.
fn leave_monitoring_sockets_open(_case: &str, subject: Subject) {
    let server = Server::start(subject, &Options::test_defaults().line("maxClientCnxns", "5"));
    let monitors: Vec<std::net::TcpStream> = (0..20)
        .map(|_| {
            let mut stream = std::net::TcpStream::connect(server.address()).expect("it listens");
            stream.write_all(b"ruok").expect("it reads");
            let mut response = String::new();
            stream.read_to_string(&mut response).expect("it answers");
            assert_eq!(response, "imok", "{subject}");
            stream
        })
        .collect();
    assert!(
        Client::try_connect(server.address()).is_some(),
        "{subject}: {} monitoring clients keep their sockets open",
        monitors.len()
    );
}

cases!(
    a_finished_four_letter_command_frees_its_connection_slot,
    leave_monitoring_sockets_open,
    [java39(Java39), oxkeeper(server_under_test()),]
);

/// The server closes the connection of a silent client, here of one whose session was resumed at
/// another member.
#[test]
fn the_old_connection_of_a_moved_session_times_out() {
    let plan = Plan::new(&[server_under_test(); 3], &[]).line("nio.sessionlessCnxnTimeout", "500");
    let mut ensemble = Ensemble::new("silent", &plan);
    ensemble.start_with_leader(2);
    let mut old = Client::with_session_timeout(ensemble.address(0), SHORT_TIMEOUT_MS);
    let mut new =
        Client::try_connect_with(ensemble.address(1), Some(&old.session), SHORT_TIMEOUT_MS)
            .expect("the session moves");
    wait_until("the close of the old connection", || {
        new.call_ok(&request::ping());
        old.connection.receive(Duration::from_millis(200)) == Err(ReceiveError::Closed)
    });
}

/// A write on the connection that a session has left closes that connection without a reply, and
/// changes nothing.
///
/// Both connections count their xids, so the new one may have used the same. ZooKeeper then
/// sometimes answers the old connection with the result of the new one's request, so these moves
/// are only counted there.
fn write_after_session_moved(name: &str, subject: Subject) {
    let writes = [
        ("multi", request::multi(op::MULTI, &[request::create("/forbidden", "")])),
        ("create", request::create("/forbidden", "")),
        ("setData", request::set_data("/kept", Some(b"forbidden"), -1)),
        ("delete", request::delete("/kept", -1)),
    ];
    // Whether the wrong result arrives depends on a race, so each move is repeated.
    let moves = Network::links(3).repeat(4);
    let mut ensemble = Ensemble::new(
        name,
        &Plan::new(&[subject; 3], &[]).line("forceSync", "no").line("maxClientCnxns", "0"),
    );
    ensemble.start_with_leader(2);
    let allowed = request::multi(op::MULTI, &[request::create_flags("/allowed", 2)]);
    // On a busy machine Java's half sometimes waits for a session to expire.
    let timeout_ms = if subject == Subject::Oxkeeper { SESSION_TIMEOUT_MS } else { 10_000 };
    let error_of = |reply: &[u8]| reply_header(reply).expect("a header").error;
    let open = |index: usize, session: Option<&Session>, write: &Request, xid: i32| {
        // The test chooses the xids, so it needs the raw connection.
        let Client { mut connection, session, .. } =
            Client::try_connect_with(ensemble.address(index), session, timeout_ms)
                .expect("a session");
        connection.send(&write.frame(xid));
        assert_eq!(
            error_of(&connection.receive(TIMEOUT).expect("a reply")),
            0,
            "{subject}: a write through server {}",
            index + 1
        );
        (connection, session)
    };
    open(0, None, &request::create("/kept", ""), 1);
    let kept = read_tree(ensemble.address(2)).remove("/kept");
    let mut reply_counts = BTreeMap::new();
    for ((name, write), is_same_xid) in
        writes.iter().flat_map(|write| [(write, false), (write, true)])
    {
        for &(from, to) in &moves {
            let (mut old, session) = open(from, None, &allowed, 1);
            let _new = open(to, Some(&session), &allowed, if is_same_xid { 2 } else { 100 });
            old.send(&write.frame(2));
            match old.receive(TIMEOUT) {
                Ok(reply) => {
                    *reply_counts.entry((*name, is_same_xid, error_of(&reply))).or_insert(0) += 1
                }
                Err(error) => assert_eq!(
                    error,
                    ReceiveError::Closed,
                    "{subject}: {name} at server {}",
                    from + 1
                ),
            }
        }
    }
    println!(
        "  {subject}: replies in {} moves, by request, equality of xids and error: \
             {reply_counts:?}",
        moves.len()
    );
    reply_counts.retain(|(_, is_same_xid, _), _| subject == Subject::Oxkeeper || !is_same_xid);
    assert!(reply_counts.is_empty(), "{subject} answers on the old connection: {reply_counts:?}");
    let mut tree = read_tree(ensemble.address(2));
    assert!(
        !tree.contains_key("/forbidden") && tree.remove("/kept") == kept,
        "{subject}: a write on the old connection took effect"
    );
}

cases!(
    a_write_on_the_old_connection_of_a_moved_session_closes_it,
    write_after_session_moved,
    [java39(Java39), oxkeeper(server_under_test()),]
);
