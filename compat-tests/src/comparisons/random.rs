//! Compares random operations on several concurrent connections, although the order in which a
//! server processes them is unknown.
//!
//! The zxids in the replies reveal the order: a write's reply has its own zxid, a read's reply that
//! of the state it saw. One server (the concurrent one) receives all connections at once, with 16
//! requests in flight on each, and its replies are sorted by zxid. The other server (the replaying
//! one) receives the same requests one at a time in this order, and every reply and event must be
//! equal, byte for byte. Zxids that do not describe one order, or a read of a state from the future
//! or the past, are failures too.
//!
//! Steps without a zxid happen between the phases, while nothing is in flight: new sessions,
//! authentication, moved and expired sessions. So do changes of ACLs, because Java checks requests
//! that follow a setACL against the old list until it is applied. Hard quotas are left to the
//! scripts, because Java checks them against a tree that lags behind.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::net::SocketAddr;

use oxkeeper_testkit::{Rng, TIMEOUT};

use crate::clients::connection::{ConnectRequest, ConnectResponse, Connection};
use crate::clients::mask::Masks;
use crate::clients::wire::{
    self, Acl, Request, acl, multi_errors, op, op_name, open, render_reply, request,
};
use crate::servers::ensemble::POLL;
use crate::servers::subject::{Server, Subject};

/// Connections of a run: one anonymous, two with identities, one super user.
pub const CONNECTIONS: usize = 4;
/// Requests in flight on each connection.
pub const MAX_IN_FLIGHT: usize = 16;
/// Requests of a connection in one phase.
const PHASE: usize = 64;

/// Ways to draw requests.
trait Draw {
    /// Returns true with a probability of `percent`.
    fn chance(&mut self, percent: usize) -> bool;

    fn pick<'a, T>(&mut self, from: &'a [T]) -> &'a T;

    /// Returns an index with a probability in proportion to its weight.
    fn weighted(&mut self, weights: &[usize]) -> usize;
}

impl Draw for Rng {
    fn chance(&mut self, percent: usize) -> bool {
        self.usize(..100) < percent
    }

    fn pick<'a, T>(&mut self, from: &'a [T]) -> &'a T {
        &from[self.usize(..from.len())]
    }

    fn weighted(&mut self, weights: &[usize]) -> usize {
        let mut at = self.usize(..weights.iter().sum::<usize>());
        for (index, weight) in weights.iter().enumerate() {
            if at < *weight {
                return index;
            }
            at -= weight;
        }
        unreachable!("below the sum")
    }
}

const HASHED_U: &str = "u:Jq7wMyA/w2Vd5WIDAKdu4OIIFEQ=";

fn path(random: &mut Rng) -> String {
    if random.chance(4) {
        let odd = [
            "/none/x",
            "nonsense",
            "/r/a/",
            "/",
            "/r//a",
            "",
            "/zookeeper",
            "/r/\u{1}",
            "/r/a/.",
            "/r/e/x/y",
        ];
        return (*random.pick(&odd)).to_owned();
    }
    let mut path = "/r".to_owned();
    for _ in 0..1 + random.weighted(&[4, 4, 2]) {
        path += ["/a", "/b", "/c"][random.usize(..3)];
    }
    path
}

fn access(random: &mut Rng) -> Vec<Acl> {
    match random.weighted(&[84, 2, 3, 2, 2, 2, 2, 3]) {
        0 => open(),
        1 => vec![acl(31, "digest", HASHED_U)],
        2 => vec![acl(1 + random.usize(..31) as i32, "world", "anyone")],
        3 => vec![acl(31, "auth", "")],
        4 => vec![],
        5 => vec![acl(31, "nonsense", "x")],
        6 => vec![
            acl(1, "world", "anyone"),
            acl(30, "digest", HASHED_U),
            acl(31, "ip", "10.0.0.0/8"),
        ],
        _ => vec![acl(29, "ip", "127.0.0.0/16"), acl(29, "ip", "127.0.0.0/16")],
    }
}

fn data(random: &mut Rng) -> Option<Vec<u8>> {
    match random.usize(..8) {
        0 => None,
        1 => Some(vec![]),
        2 => Some(vec![b'x'; random.usize(..2000)]),
        _ => Some(format!("data-{}", random.usize(..1000)).into_bytes()),
    }
}

fn version(random: &mut Rng) -> i32 {
    [-1, -1, -1, 0, 0, 1, 2, 77][random.usize(..8)]
}

fn create(random: &mut Rng) -> Request {
    let flags = [0, 1, 2, 3, 4, 5, 9][random.weighted(&[40, 20, 10, 8, 5, 2, 2])];
    let (path, data, access) = (path(random), data(random), access(random));
    match random.weighted(&[50, 25, 12, 13]) {
        0 => request::create_as(op::CREATE, &path, data.as_deref(), &access, flags),
        1 => request::create_as(op::CREATE2, &path, data.as_deref(), &access, flags),
        2 => {
            // An ephemeral mode creates a container, which Java deletes at the session's end if it
            // has not been applied by then.
            let flags = if random.chance(80) || matches!(flags, 1 | 3) { 4 } else { flags };
            request::create_as(op::CREATE_CONTAINER, &path, data.as_deref(), &access, flags)
        }
        _ => {
            // A negative TTL with another mode crashes a Java server
            // (`tests/protocol/harmful_requests.rs`).
            let flags = [5, 6, 0, 9][random.weighted(&[8, 4, 1, 1])];
            let ttl_ms = if flags == 5 || flags == 6 {
                [1_000_000, 1, 0, -1, 1 << 40][random.weighted(&[12, 0, 1, 1, 1])]
            } else {
                5
            };
            request::create_ttl(&path, &access, flags, ttl_ms)
        }
    }
}

fn change(random: &mut Rng) -> Request {
    match random.weighted(&[40, 25, 20, 15]) {
        0 => create(random),
        1 => request::delete(&path(random), version(random)),
        2 => request::set_data(&path(random), data(random).as_deref(), version(random)),
        _ => request::check(&path(random), version(random)),
    }
}

fn multi(random: &mut Rng) -> Request {
    let count = 1 + random.usize(..4);
    let mut parts: Vec<Request> = (0..count).map(|_| change(random)).collect();
    if random.chance(4) {
        parts.push(request::read(op::DATA, &path(random), false));
    }
    request::multi(op::MULTI, &parts)
}

fn multi_read(random: &mut Rng) -> Request {
    let count = random.usize(..4);
    let mut parts: Vec<Request> = (0..count)
        .map(|_| {
            request::read(*random.pick(&[op::DATA, op::CHILDREN]), &path(random), random.chance(30))
        })
        .collect();
    if random.chance(4) {
        parts.push(change(random));
    }
    request::multi(op::MULTI_READ, &parts)
}

fn set_watches(random: &mut Rng) -> Request {
    let count = [3, 5][random.usize(..2)];
    let lists: Vec<Vec<String>> =
        (0..count).map(|_| (0..random.usize(..3)).map(|_| path(random)).collect()).collect();
    let lists: Vec<Vec<&str>> =
        lists.iter().map(|list| list.iter().map(String::as_str).collect()).collect();
    let lists: Vec<&[&str]> = lists.iter().map(Vec::as_slice).collect();
    request::set_watches(*random.pick(&[0, i64::MAX]), &lists)
}

/// Draws a request of any kind, mostly ones that change the tree.
fn any(random: &mut Rng) -> Request {
    let watch = random.chance(40);
    match random.weighted(&[24, 16, 10, 5, 8, 4, 6, 6, 4, 4, 4, 3, 4, 1, 1, 1, 1, 1, 1, 1]) {
        0 => create(random),
        1 => request::delete(&path(random), version(random)),
        2 => request::set_data(&path(random), data(random).as_deref(), version(random)),
        // Fails always: successful ones belong between the phases.
        3 => request::set_acl(&path(random), &access(random), 77),
        4 => multi(random),
        5 => multi_read(random),
        6 => request::read(op::EXISTS, &path(random), watch),
        7 => request::read(op::DATA, &path(random), watch),
        8 => request::read(op::CHILDREN, &path(random), watch),
        9 => request::read(op::CHILDREN2, &path(random), watch),
        10 => request::path(op::ACL, &path(random)),
        11 => request::add_watch(&path(random), [0, 1, 2][random.weighted(&[5, 5, 1])]),
        12 => {
            let code = *random.pick(&[op::CHECK_WATCHES, op::REMOVE_WATCHES]);
            request::watches(code, &path(random), random.usize(..7) as i32)
        }
        13 => set_watches(random),
        14 => request::path(op::EPHEMERALS, ["/", "/r/a", "/r/b/", ""][random.usize(..4)]),
        15 => request::path(op::ALL_CHILDREN_NUMBER, &path(random)),
        16 => request::path(op::SYNC, &path(random)),
        17 => request::without_body(op::WHO_AM_I),
        18 => request::read(op::DATA, "/zookeeper/quota/r/zookeeper_stats", watch),
        _ => request::ping(),
    }
}

/// Creates nodes with every operation and flag, with every error.
fn directed_creates() -> Vec<Vec<Request>> {
    let mut all = Vec::new();
    for (code, flags) in [
        (op::CREATE, &[0, 1, 2, 3, 4, 5, 6, 9][..]),
        (op::CREATE2, &[0, 1, 2, 3, 4, 5, 6, 9]),
        (op::CREATE_CONTAINER, &[0, 2, 4, 5, 6, 9]),
        (op::CREATE_TTL, &[0, 5, 6, 9]),
    ] {
        for &flags in flags {
            let create = |path: &str, access: &[Acl]| match code {
                op::CREATE_TTL => request::create_ttl(path, access, flags, 1_000_000),
                _ => request::create_as(code, path, Some(b"d"), access, flags),
            };
            let creates = |name: &str| {
                let new = format!("/t/new-{code}-{flags}-{name}");
                vec![
                    create(&new, &open()),
                    create(&new, &open()),
                    create(&new, &[]),
                    create("/t/closed/x", &open()),
                    create("/t/none/x", &open()),
                    create("/t/ephemeral/x", &open()),
                    create("/t/\u{1}", &open()),
                ]
            };
            all.push(creates("alone"));
            all.push(
                creates("part")
                    .into_iter()
                    .map(|part| request::multi(op::MULTI, &[part]))
                    .collect(),
            );
            let behind = [request::check("/t/none", -1), create("/t/never", &open())];
            all.push(vec![request::multi(op::MULTI, &behind)]);
        }
    }
    all
}

/// Sequences of requests for cases that random ones rarely reach: every operation and flag with
/// every error. Each sequence stays in order on one connection and below `/t`, which random
/// requests do not use.
fn directed() -> Vec<Vec<Request>> {
    let mut all = directed_creates();
    for watch in [false, true] {
        for code in [op::EXISTS, op::DATA, op::CHILDREN, op::CHILDREN2] {
            all.push(
                ["/t/full", "/t/hidden", "/t/none"]
                    .map(|path| request::read(code, path, watch))
                    .to_vec(),
            );
        }
        for code in [op::DATA, op::CHILDREN] {
            let parts =
                ["/t/full", "/t/hidden", "/t/none"].map(|path| request::read(code, path, watch));
            all.push(vec![request::multi(op::MULTI_READ, &parts)]);
        }
    }
    for code in [op::ACL, op::ALL_CHILDREN_NUMBER] {
        all.push(
            ["/t/full", "/t/hidden", "/t/none"].map(|path| request::path(code, path)).to_vec(),
        );
    }
    let writes = vec![
        request::create("/t/written", ""),
        request::set_data("/t/written", None, 0),
        request::set_data("/t/written", None, 77),
        request::set_data("/t/closed", None, -1),
        request::set_data("/t/none", None, -1),
        request::set_data("/t/", None, -1),
        request::check("/t/written", 1),
        request::check("/t/written", 77),
        request::check("/t/hidden", -1),
        request::check("/t/none", -1),
        request::check("/t/", -1),
        request::delete("/t/written", 77),
        request::delete("/t/full", -1),
        request::delete("/t/closed/child", -1),
        request::delete("/t/none", -1),
        request::delete("/", -1),
        request::delete("/t/written", 1),
    ];
    all.push(
        writes.iter().map(|part| request::multi(op::MULTI, std::slice::from_ref(part))).collect(),
    );
    all.push(writes.into_iter().filter(|write| write.op != op::CHECK).collect());
    let lists = [("/t/closed", open()), ("/t/none", open()), ("/t/", open()), ("/t/full", vec![])];
    all.push(lists.iter().map(|(path, list)| request::set_acl(path, list, 77)).collect());
    for code in [op::CHECK_WATCHES, op::REMOVE_WATCHES] {
        // Types: children, data, any, persistent, recursive, and two invalid ones.
        for (kind, arm) in [
            (1, request::read(op::CHILDREN, "/t/full", true)),
            (2, request::read(op::DATA, "/t/full", true)),
            (3, request::read(op::EXISTS, "/t/full", true)),
            (4, request::add_watch("/t/full", 0)),
            (5, request::add_watch("/t/full", 1)),
            (0, request::ping()),
            (6, request::ping()),
        ] {
            let remove = request::watches(op::REMOVE_WATCHES, "/t/full", 3);
            let call = request::watches(code, "/t/full", kind);
            all.push(vec![remove.clone(), call.clone(), arm, call, remove]);
        }
    }
    all
}

/// Directed sequences in each phase. 20,000 operations include all of them.
const DIRECTED: usize = 2;

/// Returns whether a request uses a zxid, even if it fails.
fn takes_zxid(request: &Request) -> bool {
    matches!(
        request.op,
        op::CREATE
            | op::CREATE2
            | op::CREATE_CONTAINER
            | op::CREATE_TTL
            | op::DELETE
            | op::SET_DATA
            | op::SET_ACL
            | op::MULTI
            | op::CLOSE_SESSION
    )
}

/// A step between two phases, while no request is in flight.
#[derive(Clone, Debug)]
enum SerialStep {
    /// Opens a session for a connection without one.
    OpenSession { connection: usize, timeout_ms: i32 },
    /// Closes the socket and resumes the session on a new one.
    Resume { connection: usize },
    /// Closes the socket and lets the session expire.
    Expire { connection: usize },
    /// A request whose effect on concurrent requests is undefined in Java.
    Call { connection: usize, request: Box<Request> },
    /// Adds an identity to a connection.
    Authenticate { connection: usize, data: String },
    /// Deletes all nodes and creates the initial ones, as the super user.
    Clear,
}

/// A reply or event as text.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Line {
    zxid: i64,
    is_event: bool,
    text: String,
}

/// A server with its connections.
struct ServerState {
    address: SocketAddr,
    is_java: bool,
    names: Masks,
    connections: Vec<Option<Connection>>,
    sessions: Vec<i64>,
    passwords: Vec<Vec<u8>>,
    /// Sessions opened so far on each connection.
    generation: Vec<u32>,
    next_xid: Vec<i32>,
    /// Replies and events of each connection in this phase.
    streams: Vec<Vec<Line>>,
    /// Zxids at which sessions ended.
    closes: BTreeSet<i64>,
}

type Failure = String;

/// Everything that a connection received, and the frames of its replies.
type Received = (Vec<Line>, Vec<Vec<u8>>);

impl ServerState {
    fn new(server: &Server) -> ServerState {
        ServerState {
            address: server.address(),
            is_java: server.subject != Subject::Oxkeeper,
            names: Masks::new(0),
            connections: (0..CONNECTIONS).map(|_| None).collect(),
            sessions: vec![0; CONNECTIONS],
            passwords: vec![Vec::new(); CONNECTIONS],
            generation: vec![0; CONNECTIONS],
            next_xid: vec![1; CONNECTIONS],
            streams: vec![Vec::new(); CONNECTIONS],
            closes: BTreeSet::new(),
        }
    }

    fn connect(&mut self, at: usize, connect: &ConnectRequest) -> Result<ConnectResponse, Failure> {
        let mut connection = Connection::open(self.address).map_err(|error| error.to_string())?;
        connection.send(&connect.frame());
        let payload =
            connection.receive(TIMEOUT).map_err(|failure| format!("connect: {failure:?}"))?;
        let connected =
            ConnectResponse::parse(&payload).map_err(|short| format!("connect: {short:?}"))?;
        self.connections[at] = Some(connection);
        self.next_xid[at] = 1;
        Ok(connected)
    }

    /// Receives the next reply and records the events before it.
    fn reply(&mut self, at: usize, request: &Request) -> Result<Vec<u8>, Failure> {
        loop {
            let connection = self.connections[at].as_mut().ok_or("no connection")?;
            let frame = connection.receive(TIMEOUT).map_err(|failure| {
                format!(
                    "connection {at}: {failure:?} instead of the reply to {} {}",
                    op_name(request.op),
                    request.label
                )
            })?;
            let header = wire::reply_header(&frame)
                .map_err(|_| format!("short frame {}", wire::hex(&frame)))?;
            let is_event = header.xid == -1;
            let text = render_reply(request.op, &frame, &self.names);
            self.streams[at].push(Line { zxid: header.zxid, is_event, text });
            if !is_event {
                return Ok(frame);
            }
        }
    }

    fn call(&mut self, at: usize, request: &Request) -> Result<Vec<u8>, Failure> {
        let xid = if request.op == op::PING { -2 } else { self.next_xid[at] };
        self.next_xid[at] += 1;
        self.connections[at].as_mut().ok_or("no connection")?.send(&request.frame(xid));
        self.reply(at, request)
    }

    /// Pings every connection, after which all events of earlier changes have arrived.
    fn ping_all(&mut self) -> Result<i64, Failure> {
        let mut zxid = 0;
        for at in 0..CONNECTIONS {
            if self.connections[at].is_some() {
                let ping = request::ping();
                self.connections[at].as_mut().ok_or("no connection")?.send(&ping.frame(-2));
                let frame = self.reply(at, &ping)?;
                zxid = wire::reply_header(&frame).map_or(zxid, |header| header.zxid);
            }
        }
        Ok(zxid)
    }

    fn serial(&mut self, what: &SerialStep) -> Result<Option<Vec<u8>>, Failure> {
        match what.clone() {
            SerialStep::Call { connection, request } => {
                return self.call(connection, &request).map(Some);
            }
            SerialStep::OpenSession { connection, timeout_ms } => {
                let connected = self.connect(
                    connection,
                    &ConnectRequest { timeout_ms, ..ConnectRequest::default() },
                )?;
                self.generation[connection] += 1;
                self.sessions[connection] = connected.session;
                self.passwords[connection] = connected.password;
                let name = format!("session-{connection}.{}", self.generation[connection]);
                self.names.name_session(connected.session, &name);
                if connected.timeout_ms != timeout_ms {
                    return Err(format!(
                        "timeout {timeout_ms} was granted as {}",
                        connected.timeout_ms
                    ));
                }
            }
            SerialStep::Resume { connection } => {
                let session = self.sessions[connection];
                let password = Some(self.passwords[connection].clone());
                self.connections[connection] = None;
                let connected = self.connect(
                    connection,
                    &ConnectRequest { session, password, ..ConnectRequest::default() },
                )?;
                if connected.session != session {
                    return Err(format!("session {session:x} could not be taken over"));
                }
            }
            SerialStep::Expire { connection } => {
                let session = self.sessions[connection];
                let password = Some(self.passwords[connection].clone());
                let short = ConnectRequest {
                    session,
                    password,
                    timeout_ms: 1000,
                    ..ConnectRequest::default()
                };
                let connected = self.connect(connection, &short)?;
                if connected.session != session || connected.timeout_ms != 1000 {
                    return Err(format!("session {session:x} to let expire: {connected:?}"));
                }
                let before = self.ping_all()?;
                self.connections[connection] = None;
                let end = POLL.poll(|| {
                    let mark: Vec<usize> = self.streams.iter().map(Vec::len).collect();
                    let now = self.ping_all();
                    // The number of pings depends on timing, so only the events of these rounds are
                    // kept.
                    for (stream, mark) in self.streams.iter_mut().zip(mark) {
                        let events: Vec<Line> =
                            stream.drain(mark..).filter(|line| line.is_event).collect();
                        stream.extend(events);
                    }
                    if now == Ok(before) { Err("a session does not expire") } else { Ok(now) }
                });
                let end = end??;
                if end < before {
                    return Err(format!("zxid {end:x} after {before:x}"));
                }
                self.closes.insert(end);
                self.ping_all()?;
            }
            SerialStep::Authenticate { connection, data } => {
                let request = request::auth("digest", data.as_bytes());
                self.connections[connection]
                    .as_mut()
                    .ok_or("no connection")?
                    .send(&request.frame(-4));
                self.reply(connection, &request)?;
            }
            SerialStep::Clear => {
                self.remove_below("/r")?;
                self.remove_below("/t")?;
                let superuser = CONNECTIONS - 1;
                let everyone_without =
                    |permissions: i32| vec![acl(31 & !permissions, "world", "anyone")];
                for create in [
                    request::create("/t", ""),
                    request::create("/t/full", ""),
                    request::create("/t/full/child", ""),
                    // The first has only READ; the second has neither READ nor ADMIN.
                    request::create_acl("/t/closed", &everyone_without(30)),
                    request::create("/t/closed/child", ""),
                    request::create_acl("/t/hidden", &everyone_without(17)),
                    request::create_flags("/t/ephemeral", 1),
                ] {
                    self.call(superuser, &create)?;
                }
                for path in ["/r", "/r/a", "/r/b", "/zookeeper/quota/r"] {
                    self.call(superuser, &request::create(path, ""))?;
                }
                self.call(
                    superuser,
                    &request::create("/zookeeper/quota/r/zookeeper_limits", "count=50,bytes=5000"),
                )?;
                self.call(
                    superuser,
                    &request::create("/zookeeper/quota/r/zookeeper_stats", "count=0,bytes=0"),
                )?;
            }
        }
        Ok(None)
    }

    fn remove_below(&mut self, path: &str) -> Result<(), Failure> {
        let superuser = CONNECTIONS - 1;
        let frame = self.call(superuser, &request::read(op::CHILDREN, path, false))?;
        if let Ok(Some(mut children)) =
            wire::Reader::new(frame.get(16..).unwrap_or_default()).strings()
        {
            children.sort();
            for child in children.into_iter().flatten() {
                self.remove_below(&format!("{path}/{}", String::from_utf8_lossy(child)))?;
            }
        }
        self.call(superuser, &request::delete(path, -1))?;
        Ok(())
    }

    /// Returns the streams of the phase. Events of one closing session are sorted (`mask`, rule 6).
    fn take_streams(&mut self) -> Vec<Vec<Line>> {
        let closes = std::mem::take(&mut self.closes);
        let mut streams = std::mem::replace(&mut self.streams, vec![Vec::new(); CONNECTIONS]);
        for stream in &mut streams {
            let mut from = 0;
            while from < stream.len() {
                let zxid = stream[from].zxid;
                let same = |line: &Line| line.is_event && line.zxid == zxid;
                let count = stream[from..].iter().take_while(|line| same(line)).count();
                if count > 1 && closes.contains(&zxid) {
                    stream[from..from + count].sort_by(|one, other| one.text.cmp(&other.text));
                }
                from += count.max(1);
            }
        }
        streams
    }
}

/// Number of replies for each combination of operation, flag and error.
pub type Coverage = BTreeMap<(String, i32, i32), u64>;

fn count(coverage: &mut Coverage, request: &Request, frame: &[u8]) {
    let Ok(header) = wire::reply_header(frame) else {
        return;
    };
    *coverage.entry((op_name(request.op), request.flag, header.error)).or_default() += 1;
    if header.error == 0 && !request.parts.is_empty() {
        for ((code, flag), error) in request.parts.iter().zip(multi_errors(frame)) {
            *coverage
                .entry((format!("{}/{}", op_name(request.op), op_name(*code)), *flag, error))
                .or_default() += 1;
        }
    }
}

/// A phase as the concurrent server executed it, with the requests in zxid order.
struct Phase {
    serial: Vec<SerialStep>,
    order: Vec<(usize, Request)>,
    streams: Vec<Vec<Line>>,
}

/// Sends `requests[at]` on connection `at`, all connections at once, and returns all requests in
/// zxid order.
fn run_concurrently(
    side: &mut ServerState,
    requests: &[Vec<Request>],
    coverage: &mut Coverage,
) -> Result<Vec<(usize, Request)>, Failure> {
    let mut replies: Vec<Vec<Vec<u8>>> = Vec::new();
    let first_xids = side.next_xid.clone();
    let names = &side.names;
    let outcome: Vec<Result<Received, Failure>> = std::thread::scope(|scope| {
        let running: Vec<_> = side
            .connections
            .iter_mut()
            .zip(requests)
            .zip(first_xids)
            .map(|((connection, requests), first_xid)| {
                scope.spawn(move || run_connection(connection, requests, first_xid, names))
            })
            .collect();
        running
            .into_iter()
            .map(|thread| thread.join().unwrap_or_else(|_| Err("a thread failed".to_owned())))
            .collect()
    });
    for (at, one) in outcome.into_iter().enumerate() {
        let (lines, frames) = one.map_err(|reason| format!("connection {at}: {reason}"))?;
        side.streams[at].extend(lines);
        side.next_xid[at] += requests[at].len() as i32;
        replies.push(frames);
    }
    let mut keyed = Vec::new();
    for (at, (requests, frames)) in requests.iter().zip(&replies).enumerate() {
        let mut last = (i64::MIN, false);
        for (index, (request, frame)) in requests.iter().zip(frames).enumerate() {
            let zxid = wire::reply_header(frame).map_err(|_| "short frame".to_owned())?.zxid;
            // A write precedes the reads of its state.
            let key = (zxid, !takes_zxid(request));
            if key < last || (takes_zxid(request) && zxid == last.0) {
                return Err(format!(
                    "connection {at}, {} {}: zxid {zxid:x} after {:x}: the zxids of the replies \
                     are out of order",
                    op_name(request.op),
                    request.label,
                    last.0
                ));
            }
            last = key;
            count(coverage, request, frame);
            if request.op == op::CLOSE_SESSION {
                side.closes.insert(zxid);
            }
            keyed.push((key, at, index));
        }
    }
    keyed.sort_unstable();
    if let Some(pair) = keyed.windows(2).find(|pair| pair[0].0 == pair[1].0 && !pair[0].0.1) {
        return Err(format!("two writes have the zxid {:x}", pair[0].0.0));
    }
    Ok(keyed.into_iter().map(|(_, at, index)| (at, requests[at][index].clone())).collect())
}

fn run_connection(
    connection: &mut Option<Connection>,
    requests: &[Request],
    first_xid: i32,
    names: &Masks,
) -> Result<Received, Failure> {
    let connection = connection.as_mut().ok_or("no connection")?;
    let mut writer = connection.writer().map_err(|error| error.to_string())?;
    let frame = |at: usize| {
        let xid = if requests[at].op == op::PING { -2 } else { first_xid + at as i32 };
        requests[at].frame(xid)
    };
    let mut lines = Vec::new();
    let mut frames = Vec::new();
    let first: Vec<u8> = (0..requests.len().min(MAX_IN_FLIGHT)).flat_map(frame).collect();
    let _ = writer.write_all(&first);
    let mut sent = requests.len().min(MAX_IN_FLIGHT);
    while frames.len() < requests.len() {
        let request = &requests[frames.len()];
        let payload = connection.receive(TIMEOUT).map_err(|failure| {
            format!("{failure:?} instead of the reply to {} {}", op_name(request.op), request.label)
        })?;
        let header = wire::reply_header(&payload)
            .map_err(|_| format!("short frame {}", wire::hex(&payload)))?;
        let is_event = header.xid == -1;
        lines.push(Line {
            zxid: header.zxid,
            is_event,
            text: render_reply(request.op, &payload, names),
        });
        if !is_event {
            frames.push(payload);
            if sent < requests.len() {
                let _ = writer.write_all(&frame(sent));
                sent += 1;
            }
        }
    }
    Ok((lines, frames))
}

/// Result of a run.
pub struct Outcome {
    pub operations: usize,
    pub events: usize,
    pub coverage: Coverage,
}

/// Runs `operations` requests drawn from `seed`: concurrently on `concurrent`, then in sequence on
/// `replay`.
///
/// # Errors
/// The first difference, with the requests that led to it.
pub fn compare(
    concurrent: &Server,
    replay: &Server,
    seed: u64,
    operations: usize,
) -> Result<Outcome, String> {
    compare_masked(concurrent, replay, seed, operations, |_| {})
}

/// As [`compare`], after `mask` has changed each reply and event of both servers.
///
/// # Errors
/// As [`compare`].
pub fn compare_masked(
    concurrent: &Server,
    replay: &Server,
    seed: u64,
    operations: usize,
    mask: fn(&mut String),
) -> Result<Outcome, String> {
    let mut generator = Generator {
        random: Rng::with_seed(seed),
        directed: directed(),
        alive: [false; CONNECTIONS],
        phases: 0,
    };
    let mut concurrent = ServerState::new(concurrent);
    let mut replay = ServerState::new(replay);
    let mut outcome = Outcome { operations: 0, events: 0, coverage: Coverage::new() };
    while outcome.operations < operations {
        let number = generator.phases;
        let mut phase = concurrent_phase(
            &mut concurrent,
            generator.next_phase(),
            number == 0,
            &mut outcome.coverage,
        )
        .map_err(|reason| format!("phase {number}, running freely: {reason}"))?;
        outcome.operations += phase.order.len();
        outcome.events += phase.streams.iter().flatten().filter(|line| line.is_event).count();
        replay_phase(&mut replay, &phase, number == 0)
            .map_err(|reason| format!("seed {seed}, phase {number}, replaying: {reason}"))?;
        let mut theirs = replay.take_streams();
        for line in phase.streams.iter_mut().chain(&mut theirs).flatten() {
            mask(&mut line.text);
        }
        for (at, (ours, theirs)) in phase.streams.iter().zip(&theirs).enumerate() {
            if let Some(difference) = first_difference(ours, theirs) {
                return Err(format!(
                    "seed {seed}, phase {number}, connection {at}:\n{difference}\nrequests of \
                     this phase in order:\n{}",
                    describe(&phase)
                ));
            }
        }
    }
    end_sessions(&mut concurrent, &generator.alive);
    end_sessions(&mut replay, &generator.alive);
    Ok(outcome)
}

fn end_sessions(side: &mut ServerState, alive: &[bool]) {
    for (at, alive) in alive.iter().enumerate() {
        if *alive {
            let _ = side.call(at, &request::without_body(op::CLOSE_SESSION));
        }
    }
}

/// Draws the phases of a run from its seed.
struct Generator {
    random: Rng,
    directed: Vec<Vec<Request>>,
    /// Whether each connection has a session.
    alive: [bool; CONNECTIONS],
    /// Phases drawn so far.
    phases: usize,
}

/// What to do in one phase.
struct Plan {
    serial: Vec<SerialStep>,
    /// The requests of each connection.
    requests: Vec<Vec<Request>>,
    /// Connections that end with closeSession.
    closing: Vec<usize>,
}

impl Generator {
    fn next_phase(&mut self) -> Plan {
        let number = self.phases;
        self.phases += 1;
        let serial = self.serial_steps(number);
        let random = &mut self.random;
        let mut requests: Vec<Vec<Request>> =
            (0..CONNECTIONS).map(|_| (0..PHASE).map(|_| any(random)).collect()).collect();
        for index in 0..DIRECTED {
            // The sequence stays in one piece, and off the super user's connection, which no ACL
            // restricts.
            let list = &mut requests[random.usize(..CONNECTIONS - 1)];
            let at = random.usize(..list.len());
            list.splice(
                at..at,
                self.directed[(number * DIRECTED + index) % self.directed.len()].iter().cloned(),
            );
        }
        let mut closing = Vec::new();
        for (connection, list) in requests.iter_mut().enumerate().take(CONNECTIONS - 1) {
            if random.chance(12) {
                list.push(request::without_body(op::CLOSE_SESSION));
                self.alive[connection] = false;
                closing.push(connection);
            }
        }
        Plan { serial, requests, closing }
    }

    fn serial_steps(&mut self, number: usize) -> Vec<SerialStep> {
        let random = &mut self.random;
        let mut serial = Vec::new();
        if number > 0 {
            let connection = random.usize(..CONNECTIONS - 1);
            if self.alive[connection] {
                match random.usize(..24) {
                    0 => {
                        serial.push(SerialStep::Resume { connection });
                        authenticate(&mut serial, connection);
                    }
                    1 if number.is_multiple_of(3) => {
                        serial.push(SerialStep::Expire { connection });
                        self.alive[connection] = false;
                    }
                    // No ACL has this user yet. A login that an ACL permits would make Oxkeeper send
                    // the events that setWatches has hidden, which ZooKeeper drops.
                    2 => {
                        let data = format!("w{number}:w");
                        serial.push(SerialStep::Authenticate { connection, data });
                    }
                    _ => {}
                }
            }
        }
        for (connection, alive) in self.alive.iter_mut().enumerate() {
            if !*alive {
                *alive = true;
                // Long enough that no session expires because the machine is busy.
                let timeout_ms = 50_000 + connection as i32;
                serial.push(SerialStep::OpenSession { connection, timeout_ms });
                authenticate(&mut serial, connection);
            }
        }
        if number.is_multiple_of(8) {
            serial.push(SerialStep::Clear);
        }
        for _ in 0..6 {
            let request = request::set_acl(&path(random), &access(random), version(random));
            serial.push(SerialStep::Call {
                connection: random.usize(..CONNECTIONS),
                request: Box::new(request),
            });
        }
        serial
    }
}

/// Runs a phase on the concurrent server.
fn concurrent_phase(
    side: &mut ServerState,
    mut plan: Plan,
    is_first: bool,
    coverage: &mut Coverage,
) -> Result<Phase, String> {
    for what in &plan.serial {
        let frame = side.serial(what).map_err(|reason| format!("{what:?}: {reason}"))?;
        if let (SerialStep::Call { request, .. }, Some(frame)) = (what, frame) {
            count(coverage, request, &frame);
        }
    }
    if is_first {
        rebase(side)?;
    }
    // While a closeSession is in flight, Java still counts the session's ephemerals as children and
    // refuses to delete their parents. So it gets its closes after all other requests.
    let mut closes = vec![Vec::new(); CONNECTIONS];
    if side.is_java {
        for &at in &plan.closing {
            closes[at].extend(plan.requests[at].pop());
        }
    }
    let mut order = run_concurrently(side, &plan.requests, coverage)?;
    order.extend(run_concurrently(side, &closes, coverage)?);
    for connection in plan.closing {
        side.connections[connection] = None;
    }
    side.ping_all()?;
    let streams = side.take_streams();
    Ok(Phase { serial: plan.serial, order, streams })
}

/// Counts zxids from the current one and discards everything recorded before.
fn rebase(side: &mut ServerState) -> Result<(), String> {
    let zxid = side.ping_all()?;
    side.names.set_base_zxid(zxid);
    side.streams.iter_mut().for_each(Vec::clear);
    Ok(())
}

fn authenticate(serial: &mut Vec<SerialStep>, connection: usize) {
    if let Some(data) = [None, Some("u:p"), Some("v:q"), Some("super:secret")][connection] {
        serial.push(SerialStep::Authenticate { connection, data: data.to_owned() });
    }
}

fn replay_phase(side: &mut ServerState, phase: &Phase, is_first: bool) -> Result<(), String> {
    for what in &phase.serial {
        side.serial(what).map_err(|reason| format!("{what:?}: {reason}"))?;
    }
    if is_first {
        rebase(side)?;
    }
    for (at, request) in &phase.order {
        let frame = side.call(*at, request)?;
        if request.op == op::CLOSE_SESSION {
            side.closes.extend(wire::reply_header(&frame).map(|header| header.zxid).ok());
            side.connections[*at] = None;
        }
    }
    side.ping_all()?;
    Ok(())
}

fn first_difference(concurrent: &[Line], replay: &[Line]) -> Option<String> {
    let text = |lines: &[Line], at: usize| {
        lines.get(at).map_or("(nothing)".to_owned(), |line| line.text.clone())
    };
    let at = (0..concurrent.len().max(replay.len()))
        .find(|&at| text(concurrent, at) != text(replay, at))?;
    let mut description = String::new();
    for before in at.saturating_sub(3)..at {
        description += &format!("         {}\n", text(concurrent, before));
    }
    for after in at..at + 3 {
        description +=
            &format!("  free   {}\n  replay {}\n", text(concurrent, after), text(replay, after));
    }
    Some(description)
}

fn describe(phase: &Phase) -> String {
    let serial = phase.serial.iter().map(|what| format!("  {what:?}\n"));
    let order = phase
        .order
        .iter()
        .map(|(at, request)| format!("  {at}: {} {}\n", op_name(request.op), request.label));
    serial.chain(order).collect()
}

/// Renders the reached combinations: one line per operation and flag, with the number of replies
/// for each error.
pub fn coverage_table(coverage: &Coverage) -> String {
    let mut lines: BTreeMap<(&str, i32), String> = BTreeMap::new();
    for ((name, flag, error), times) in coverage {
        *lines.entry((name, *flag)).or_default() += &format!(" {error}:{times}");
    }
    lines
        .into_iter()
        .map(|((name, flag), errors)| {
            let flag = if flag == -1 { "-".to_owned() } else { flag.to_string() };
            format!("{name:24} {flag:>3} {errors}\n")
        })
        .collect()
}
