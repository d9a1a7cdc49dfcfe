//! The driver with a simulated server on real sockets.

use oxkeeper_driver::client::{
    Chroot, Completion, ConnectString, CreateMode, HostPort, Operation, Options, PendingRequests,
    State, SubmitError, WatcherId,
};
use oxkeeper_driver::{
    Acl, Batch, Builder, Delivery, Error, Event, Handle, Resolve, Sink, StartOptions, ZooKeeper,
};
use oxkeeper_proto::records::Stat;
use oxkeeper_proto::{ErrorCode, OpCode, Record, SessionId, Write as _};
use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

/// A timeout that only failing tests reach.
const TIMEOUT: Duration = Duration::from_secs(30);
const SESSION: i64 = 0x55;

/// The behaviour of the simulated server.
#[derive(Default)]
struct Behaviour {
    is_read_only: AtomicBool,
    /// Answers `isro` with `rw`.
    is_read_write: AtomicBool,
    /// Reads requests without answering them.
    ignores_requests: AtomicBool,
    connections: AtomicUsize,
    streams: Mutex<Vec<TcpStream>>,
    closed_sessions: AtomicUsize,
    /// Number of requests that were read without an answer.
    ignored_requests: AtomicUsize,
}

struct Server {
    address: SocketAddr,
    behaviour: Arc<Behaviour>,
}

impl Server {
    fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("it is bound");
        let behaviour = Arc::new(Behaviour::default());
        let on_thread = Arc::clone(&behaviour);
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let Ok(stream) = stream else { return };
                stream.set_nodelay(true).expect("a socket");
                let behaviour = Arc::clone(&on_thread);
                behaviour.connections.fetch_add(1, Ordering::SeqCst);
                behaviour
                    .streams
                    .lock()
                    .unwrap()
                    .push(stream.try_clone().expect("a second descriptor"));
                std::thread::spawn(move || drop(serve(stream, &behaviour)));
            }
        });
        Self { address, behaviour }
    }

    fn connect_string(&self) -> String {
        self.address.to_string()
    }

    /// Closes all connections.
    fn disconnect_all(&self) {
        for stream in self.behaviour.streams.lock().unwrap().drain(..) {
            drop(stream.shutdown(std::net::Shutdown::Both));
        }
    }

    /// Sends a frame to every connection.
    fn broadcast(&self, frame: &[u8]) {
        for stream in self.behaviour.streams.lock().unwrap().iter_mut() {
            stream.write_all(frame).expect("it is open");
        }
    }
}

fn read_frame(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut frame = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut frame)?;
    Ok(frame)
}

fn frame(body: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    out.buffer(Some(body));
    out
}

fn reply(xid: i32, zxid: i64, error: i32, body: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    out.int(xid);
    out.long(zxid);
    out.int(error);
    out.extend_from_slice(body);
    frame(&out)
}

fn serve(mut stream: TcpStream, behaviour: &Behaviour) -> io::Result<()> {
    let mut first = [0; 4];
    stream.read_exact(&mut first)?;
    if &first == b"isro" {
        return stream.write_all(if behaviour.is_read_write.load(Ordering::SeqCst) {
            b"rw"
        } else {
            b"ro"
        });
    }
    let mut connect = vec![0; u32::from_be_bytes(first) as usize];
    stream.read_exact(&mut connect)?;
    let requested_session = i64::from_be_bytes(connect[16..24].try_into().unwrap());
    let mut answer = Vec::new();
    answer.int(0);
    answer.int(10_000);
    answer.long(if requested_session == 0 { SESSION } else { requested_session });
    answer.buffer(Some(&[1; 16]));
    answer.boolean(behaviour.is_read_only.load(Ordering::SeqCst));
    stream.write_all(&frame(&answer))?;
    for zxid in 1.. {
        let request = read_frame(&mut stream)?;
        let xid = i32::from_be_bytes(request[..4].try_into().unwrap());
        let op = OpCode(i32::from_be_bytes(request[4..8].try_into().unwrap()));
        if behaviour.ignores_requests.load(Ordering::SeqCst) {
            behaviour.ignored_requests.fetch_add(1, Ordering::SeqCst);
            continue;
        }
        let mut body = Vec::new();
        match op {
            // Returns the path as the data.
            OpCode::GET_DATA => {
                body.extend_from_slice(&request[8..request.len() - 1]);
                Stat::default().write(&mut body);
            }
            // Returns the length of the data.
            OpCode::SET_DATA => {
                Stat { data_length: request.len() as i32, ..Stat::default() }.write(&mut body)
            }
            OpCode::CREATE => {
                let length = u32::from_be_bytes(request[8..12].try_into().unwrap()) as usize;
                body.extend_from_slice(&request[8..12 + length]);
            }
            OpCode::CLOSE_SESSION => drop(behaviour.closed_sessions.fetch_add(1, Ordering::SeqCst)),
            _ => {}
        }
        let error = if op == OpCode::DELETE { ErrorCode::NO_NODE.0 } else { 0 };
        stream.write_all(&reply(xid, zxid, error, if error == 0 { &body } else { b"" }))?;
    }
    Ok(())
}

fn builder(server: &Server) -> Builder {
    Builder::new(&server.connect_string(), 10_000).expect("a good list")
}

fn connected(server: &Server) -> (ZooKeeper, Receiver<Event>) {
    let (sender, events) = mpsc::channel();
    let zookeeper =
        builder(server).on_event(move |event| drop(sender.send(event))).start().expect("a thread");
    assert_eq!(zookeeper.wait_connected(TIMEOUT), State::Connected);
    assert_eq!(events.recv_timeout(TIMEOUT).expect("an event").state, State::Connected);
    (zookeeper, events)
}

#[test]
fn calls_return_their_replies() {
    let server = Server::start();
    let (zookeeper, _events) = connected(&server);
    assert_eq!(zookeeper.get("/a", false).unwrap().0.as_deref(), Some(&b"/a"[..]));
    let path = zookeeper
        .create("/ü\u{1F600}", Some(b"x"), &Acl::open(), CreateMode::PERSISTENT, -1)
        .unwrap();
    // Surrogates on the wire become U+FFFD, as in Java.
    assert_eq!(path, "/ü\u{fffd}\u{fffd}");
    assert!(matches!(zookeeper.delete("/a", -1), Err(Error::Code(ErrorCode::NO_NODE))));
    assert!(matches!(zookeeper.get("a", false), Err(Error::Code(ErrorCode::BAD_ARGUMENTS))));
    assert_eq!(zookeeper.handle().session(), (SessionId(SESSION), [1; 16]));
    assert_eq!(zookeeper.handle().session_timeout_ms(), 10_000);
    assert_eq!(zookeeper.handle().server(), Some(server.address));
    zookeeper.close();
    assert_eq!(server.behaviour.closed_sessions.load(Ordering::SeqCst), 1);
}

#[test]
fn calls_complete_after_a_callback_has_panicked() {
    let server = Server::start();
    let builder = builder(&server).on_event(|_| panic!("event")).on_log(|_, _| panic!("log"));
    let zookeeper = builder.start().unwrap();

    assert_eq!(zookeeper.wait_connected(TIMEOUT), State::Connected);
    assert_eq!(zookeeper.get("/a", false).unwrap().0.as_deref(), Some(&b"/a"[..]));
    zookeeper.close();
    assert_eq!(server.behaviour.closed_sessions.load(Ordering::SeqCst), 1);
}

#[test]
fn requests_of_many_threads_complete_once_and_in_order() {
    const THREADS: usize = 4;
    const REQUESTS: usize = 20_000;
    let server = Server::start();
    let (zookeeper, _events) = connected(&server);
    std::thread::scope(|scope| {
        for thread in 0..THREADS {
            let zookeeper = &zookeeper;
            scope.spawn(move || {
                let mut pending = Vec::new();
                for number in 0..REQUESTS {
                    let path = format!("/{thread}/{number}");
                    if number % 100 == 0 {
                        assert_eq!(
                            zookeeper.get(&path, false).unwrap().0.as_deref(),
                            Some(path.as_bytes())
                        );
                    }
                    pending.push((
                        zookeeper
                            .send(&Operation::GetData { path: path.as_bytes(), watch: None })
                            .unwrap(),
                        path,
                    ));
                }
                for (pending, path) in pending {
                    let body = pending.wait().unwrap();
                    assert_eq!(
                        oxkeeper_driver::client::reply::data(&body).unwrap().0,
                        Some(path.as_bytes())
                    );
                }
            });
        }
    });
    assert_eq!(zookeeper.handle().pending_count(), 0);
    zookeeper.close();
}

#[test]
fn large_requests_and_replies_survive_partial_reads_and_writes() {
    let server = Server::start();
    let (zookeeper, _events) = connected(&server);
    let data = vec![7; 20 << 20];
    let stat = zookeeper.set("/a", Some(&data), -1).unwrap();
    assert!(stat.data_length as usize > data.len());
    let path = format!("/{}", "x".repeat(5 << 20));
    assert_eq!(zookeeper.get(&path, false).unwrap().0.as_deref(), Some(path.as_bytes()));
    zookeeper.close();
}

#[test]
fn watches_and_session_events_survive_a_reconnect() {
    let server = Server::start();
    let (zookeeper, events) = connected(&server);
    zookeeper.get("/a", true).unwrap();
    let mut event = Vec::new();
    event.int(3);
    event.int(3);
    event.ustring(Some("/a"));
    server.broadcast(&reply(-1, 9, 0, &event));
    let watch_event = events.recv_timeout(TIMEOUT).unwrap();
    assert_eq!(
        watch_event,
        Event { kind: 3, state: State::Connected, path: "/a".to_string(), zxid: 9 }
    );
    server.behaviour.ignores_requests.store(true, Ordering::SeqCst);
    let pending = zookeeper.send(&Operation::Sync { path: b"/a" }).unwrap();
    // Later requests would wait for the next connection.
    while server.behaviour.ignored_requests.load(Ordering::SeqCst) == 0 {
        std::thread::yield_now();
    }
    server.disconnect_all();
    assert!(matches!(pending.wait(), Err(Error::Code(ErrorCode::CONNECTION_LOSS))));
    assert_eq!(events.recv_timeout(TIMEOUT).unwrap().state, State::Connecting);
    server.behaviour.ignores_requests.store(false, Ordering::SeqCst);
    assert_eq!(events.recv_timeout(TIMEOUT).unwrap().state, State::Connected);
    assert_eq!(zookeeper.handle().session().0, SessionId(SESSION));
    zookeeper.get("/b", false).unwrap();
    zookeeper.close();
}

#[test]
fn a_close_directly_after_a_reply_is_detected() {
    // Both arrive in one event of the poll if the client is busy meanwhile.
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = stream.expect("a connection");
            let Ok(_) = read_frame(&mut stream) else { continue };
            let mut answer = Vec::new();
            answer.int(0);
            answer.int(60_000);
            answer.long(SESSION);
            answer.buffer(Some(&[1; 16]));
            answer.boolean(false);
            drop(stream.write_all(&frame(&answer)));
            let Ok(_) = read_frame(&mut stream) else { continue };
            drop(stream.write_all(&reply(-2, 0, 0, b"")));
            // Keeps the client in its callback until the connection is closed.
        }
    });
    let (sender, events) = mpsc::channel();
    let on_event = move |event: Event| {
        if event.state == State::Connected {
            std::thread::sleep(Duration::from_millis(50));
        }
        let _ = sender.send(event.state);
    };
    let zookeeper =
        Builder::new(&address.to_string(), 60_000).unwrap().on_event(on_event).start().unwrap();
    for _ in 0..3 {
        // Written while the other thread is in the callback.
        while !zookeeper.state().is_connected() {
            std::thread::yield_now();
        }
        let _ = zookeeper.handle().submit_now(1 << 63, &Operation::WhoAmI);
        assert_eq!(events.recv_timeout(TIMEOUT), Ok(State::Connected));
        assert_eq!(events.recv_timeout(TIMEOUT), Ok(State::Connecting));
    }
}

#[test]
fn a_refused_connection_is_reported() {
    let address = format!("127.0.0.1:{}", oxkeeper_testkit::ports::free_port().unwrap());
    let logged = Arc::new(Mutex::new(Vec::new()));
    let log = Arc::clone(&logged);
    let builder = Builder::new(&address, 10_000)
        .unwrap()
        .on_log(move |_, text| log.lock().unwrap().push(text.to_string()));
    let zookeeper = builder.start().unwrap();
    for _ in 0..3 {
        assert!(matches!(zookeeper.get("/a", false), Err(Error::Code(ErrorCode::CONNECTION_LOSS))));
    }
    zookeeper.close();
    let logged = logged.lock().unwrap();
    let expected = format!(
        "Socket {address} zk retcode=-4, errno=111(Connection refused): server refused to accept \
         the client"
    );
    assert!(logged.contains(&expected), "{logged:?}");
}

/// Records all deliveries.
struct Recorder {
    sender: Sender<Recorded>,
    /// Called on the handle's thread with the tag of each completion.
    on_completion: Box<dyn FnMut(u64) + Send>,
}

#[derive(Debug, PartialEq, Eq)]
enum Recorded {
    Completed(u64, ErrorCode),
    Watch(Vec<u8>),
    Session(State),
    Closed,
}

impl Sink for Recorder {
    fn deliver(&mut self, batch: &mut Batch) {
        assert!(!batch.is_empty());
        // Copies the batch as the C library does.
        let batch = std::mem::take(batch);
        for delivery in batch.iter() {
            let watch_event = match delivery {
                Delivery::Completed(Completion { tag, error, .. }) => {
                    (self.on_completion)(tag);
                    Recorded::Completed(tag, error)
                }
                Delivery::Watch(event) => Recorded::Watch(event.path.to_vec()),
                Delivery::Session(event) => Recorded::Session(event.state),
                Delivery::Closed => Recorded::Closed,
            };
            drop(self.sender.send(watch_event));
        }
    }
}

fn options_of(connect_string: &str) -> Options {
    let parsed = ConnectString::parse_like_c(connect_string.as_bytes()).unwrap();
    Options::new(parsed.hosts, parsed.chroot, 10_000, 1)
}

fn recorded(
    options: StartOptions,
    on_completion: impl FnMut(u64) + Send + 'static,
) -> (Handle, Receiver<Recorded>) {
    let (sender, watch_event) = mpsc::channel();
    let handle = Handle::start(
        options,
        Box::new(Recorder { sender, on_completion: Box::new(on_completion) }),
    )
    .expect("a thread");
    (handle, watch_event)
}

fn recorded_and_connected(server: &Server) -> (Handle, Receiver<Recorded>) {
    let (handle, watch_event) =
        recorded(StartOptions::new(options_of(&server.connect_string())), |_| {});
    assert_eq!(watch_event.recv_timeout(TIMEOUT), Ok(Recorded::Session(State::Connected)));
    (handle, watch_event)
}

#[test]
fn closing_fails_outstanding_requests_and_stops_the_thread() {
    let server = Server::start();
    server.behaviour.ignores_requests.store(true, Ordering::SeqCst);
    let (handle, watch_event) = recorded_and_connected(&server);
    for tag in 0..100 {
        handle.submit(tag, &Operation::WhoAmI).unwrap();
    }
    handle.close(PendingRequests::Fail);
    assert_eq!(handle.submit(100, &Operation::WhoAmI), Err(SubmitError::Closing));
    assert_eq!(handle.submit_now(100, &Operation::WhoAmI), Err(SubmitError::Closing));
    for tag in 0..100 {
        assert_eq!(
            watch_event.recv_timeout(TIMEOUT),
            Ok(Recorded::Completed(tag, SubmitError::CLOSING))
        );
    }
    // Closing does not wait long for a silent server.
    assert_eq!(watch_event.recv_timeout(TIMEOUT), Ok(Recorded::Closed));
    assert!(handle.join(TIMEOUT));
    assert_eq!(handle.state(), State::Closed);
    handle.close(PendingRequests::Fail);
    handle.set_servers(vec![]);
    assert_eq!(handle.submit(100, &Operation::WhoAmI), Err(SubmitError::Closing));
    assert!(watch_event.try_recv().is_err());
}

#[test]
fn a_handle_can_be_used_and_closed_in_its_sink() {
    let server = Server::start();
    let own: Arc<Mutex<Option<Handle>>> = Arc::default();
    let in_sink = Arc::clone(&own);
    let (handle, watch_event) =
        recorded(StartOptions::new(options_of(&server.connect_string())), move |tag| {
            let own = in_sink.lock().unwrap();
            let handle = own.as_ref().expect("it was put there before the first request");
            match tag {
                0..3 => {
                    handle.submit_now(tag + 1, &Operation::WhoAmI).unwrap();
                    assert!(handle.is_own_thread());
                    handle.session();
                }
                3 => {
                    handle.close(PendingRequests::Fail);
                    assert!(!handle.join(TIMEOUT), "waiting for oneself");
                }
                _ => unreachable!(),
            }
        });
    assert_eq!(watch_event.recv_timeout(TIMEOUT), Ok(Recorded::Session(State::Connected)));
    *own.lock().unwrap() = Some(handle.clone());
    handle.submit(0, &Operation::WhoAmI).unwrap();
    for tag in 0..4 {
        assert_eq!(watch_event.recv_timeout(TIMEOUT), Ok(Recorded::Completed(tag, ErrorCode::OK)));
    }
    assert_eq!(watch_event.recv_timeout(TIMEOUT), Ok(Recorded::Closed));
    assert!(handle.join(TIMEOUT));
    assert_eq!(server.behaviour.closed_sessions.load(Ordering::SeqCst), 1);
}

#[test]
fn a_blocking_call_within_a_callback_is_refused() {
    let server = Server::start();
    let own: Arc<Mutex<Option<Arc<ZooKeeper>>>> = Arc::default();
    let in_callback = Arc::clone(&own);
    let (sender, refused) = mpsc::channel();
    let is_set = Arc::new((Mutex::new(false), Condvar::new()));
    let wait = Arc::clone(&is_set);
    let on_event = move |_| {
        let guard = wait.1.wait_while(wait.0.lock().unwrap(), |is_set| !*is_set).unwrap();
        drop(guard);
        let zookeeper = in_callback.lock().unwrap().take().expect("it is set");
        drop(sender.send(zookeeper.get("/a", false).map(drop)));
    };
    let zookeeper = Arc::new(builder(&server).on_event(on_event).start().unwrap());
    *own.lock().unwrap() = Some(Arc::clone(&zookeeper));
    *is_set.0.lock().unwrap() = true;
    is_set.1.notify_all();
    assert!(matches!(
        refused.recv_timeout(TIMEOUT),
        Ok(Err(Error::Code(ErrorCode::INVALID_CALLBACK)))
    ));
}

#[test]
fn dropping_the_last_handle_closes_the_connection_but_not_the_session() {
    let server = Server::start();
    let (handle, watch_event) = recorded_and_connected(&server);
    let clone = handle.clone();
    drop(handle);
    clone.submit(1, &Operation::WhoAmI).unwrap();
    assert_eq!(watch_event.recv_timeout(TIMEOUT), Ok(Recorded::Completed(1, ErrorCode::OK)));
    server.behaviour.ignores_requests.store(true, Ordering::SeqCst);
    clone.submit(2, &Operation::WhoAmI).unwrap();
    drop(clone);
    assert_eq!(watch_event.recv_timeout(TIMEOUT), Ok(Recorded::Completed(2, SubmitError::CLOSING)));
    assert_eq!(watch_event.recv_timeout(TIMEOUT), Ok(Recorded::Closed));
    assert_eq!(server.behaviour.closed_sessions.load(Ordering::SeqCst), 0);
    // The thread drops its sink when it ends.
    assert!(matches!(watch_event.recv_timeout(TIMEOUT), Err(mpsc::RecvTimeoutError::Disconnected)));
}

#[test]
fn the_handle_forwards_auth_watch_and_server_list_calls() {
    let server = Server::start();
    let (handle, watch_event) = recorded_and_connected(&server);
    handle.add_auth(1, b"digest", b"a:b").unwrap();
    assert_eq!(watch_event.recv_timeout(TIMEOUT), Ok(Recorded::Completed(1, ErrorCode::OK)));
    handle.submit(2, &Operation::GetData { path: b"/a", watch: Some(WatcherId(5)) }).unwrap();
    assert_eq!(watch_event.recv_timeout(TIMEOUT), Ok(Recorded::Completed(2, ErrorCode::OK)));
    let any = oxkeeper_driver::client::WatchesToRemove::Any;
    assert_eq!(
        handle.remove_watches(3, b"/a", any, Some(WatcherId(6)), false),
        Err(SubmitError::NoWatcher)
    );
    handle.remove_watches(3, b"/a", any, Some(WatcherId(5)), false).unwrap();
    assert_eq!(watch_event.recv_timeout(TIMEOUT), Ok(Recorded::Completed(3, ErrorCode::OK)));
    let other = Server::start();
    handle.set_servers(vec![HostPort {
        host: other.address.ip().to_string(),
        port: other.address.port(),
    }]);
    assert_eq!(watch_event.recv_timeout(TIMEOUT), Ok(Recorded::Session(State::Connected)));
    assert_eq!(handle.server(), Some(other.address));
    handle.abandon();
    assert_eq!(watch_event.recv_timeout(TIMEOUT), Ok(Recorded::Closed));
}

/// A resolver with a changeable table.
struct MockResolver {
    addresses: Mutex<HashMap<String, Vec<SocketAddr>>>,
    requested_session: AtomicUsize,
}

impl Resolve for MockResolver {
    fn resolve(&self, host: &HostPort) -> io::Result<Vec<SocketAddr>> {
        self.requested_session.fetch_add(1, Ordering::SeqCst);
        self.addresses
            .lock()
            .unwrap()
            .get(&host.host)
            .cloned()
            .ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

#[test]
fn names_are_resolved_again_after_a_lost_connection() {
    let (first, second) = (Server::start(), Server::start());
    let mock_resolver = Arc::new(MockResolver {
        addresses: Mutex::default(),
        requested_session: AtomicUsize::new(0),
    });
    mock_resolver.addresses.lock().unwrap().insert("zk".to_string(), vec![first.address]);
    let mut client = options_of("unknown:1,zk:1");
    // Names are resolved again only after a lost connection.
    client.resolution_delay_ms = -1;
    let resolver = Arc::clone(&mock_resolver) as Arc<dyn Resolve>;
    let (handle, watch_event) =
        recorded(StartOptions { resolver, ..StartOptions::new(client) }, |_| {});
    assert_eq!(watch_event.recv_timeout(TIMEOUT), Ok(Recorded::Session(State::Connected)));
    assert_eq!(handle.server(), Some(first.address));
    mock_resolver.addresses.lock().unwrap().insert("zk".to_string(), vec![second.address]);
    first.disconnect_all();
    assert_eq!(watch_event.recv_timeout(TIMEOUT), Ok(Recorded::Session(State::Connecting)));
    assert_eq!(watch_event.recv_timeout(TIMEOUT), Ok(Recorded::Session(State::Connected)));
    assert_eq!(handle.server(), Some(second.address));
    assert!(mock_resolver.requested_session.load(Ordering::SeqCst) >= 4);
    handle.close(PendingRequests::Fail);
    assert!(handle.join(TIMEOUT));
}

#[test]
fn known_addresses_are_not_resolved() {
    let server = Server::start();
    let mock_resolver = Arc::new(MockResolver {
        addresses: Mutex::default(),
        requested_session: AtomicUsize::new(0),
    });
    let mut client = options_of("somewhere:1");
    client.resolution_delay_ms = -1;
    let resolver = Arc::clone(&mock_resolver) as Arc<dyn Resolve>;
    let resolved = Some(vec![vec![server.address]]);
    let (handle, watch_event) =
        recorded(StartOptions { resolver, resolved, ..StartOptions::new(client) }, |_| {});
    assert_eq!(watch_event.recv_timeout(TIMEOUT), Ok(Recorded::Session(State::Connected)));
    assert_eq!(mock_resolver.requested_session.load(Ordering::SeqCst), 0);
    drop(handle);
}

#[test]
fn the_client_switches_from_a_read_only_to_a_read_write_server() {
    let (read_only, other) = (Server::start(), Server::start());
    read_only.behaviour.is_read_only.store(true, Ordering::SeqCst);
    let mut client = options_of(&format!("{},{}", read_only.address, other.address));
    client.shuffle = false;
    client.can_be_read_only = true;
    let (handle, watch_event) = recorded(StartOptions::new(client), |_| {});
    assert_eq!(watch_event.recv_timeout(TIMEOUT), Ok(Recorded::Session(State::ReadOnly)));
    other.behaviour.is_read_write.store(true, Ordering::SeqCst);
    assert_eq!(watch_event.recv_timeout(TIMEOUT), Ok(Recorded::Session(State::Connecting)));
    assert_eq!(watch_event.recv_timeout(TIMEOUT), Ok(Recorded::Session(State::Connected)));
    assert_eq!(handle.server(), Some(other.address));
    assert_eq!(handle.chroot(), &Chroot::default());
    handle.close(PendingRequests::Await);
    assert!(handle.join(TIMEOUT));
}

#[test]
fn tls_or_sasl_without_its_settings_is_rejected() {
    for (tls, sasl) in [(true, false), (false, true)] {
        let mut options = StartOptions::new(options_of("127.0.0.1:1"));
        (options.client.tls, options.client.sasl) = (tls, sasl);
        let recorder =
            Recorder { sender: std::sync::mpsc::channel().0, on_completion: Box::new(|_| {}) };
        assert!(
            Handle::start(options, Box::new(recorder))
                .is_err_and(|error| error.kind() == std::io::ErrorKind::InvalidInput)
        );
    }
}
