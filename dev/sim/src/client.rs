//! A simulated client: the state machine of `crates/clients/client` in virtual time. It chooses a server,
//! resumes its session, restores its watches, pings and times out. The simulator delivers its
//! frames one at a time. Xids continue across reconnects, so that session and cxid identify a
//! write.

pub(crate) mod clickhouse;
mod workload;

use crate::observations::{Answer, Observations, Read, WatchKind};
use crate::random::Random;
use crate::trace::trace;
use oxkeeper_client::{
    AclRef, AddWatchMode, Chroot, Client as Machine, Completion, CreateMode, HostPort, Input,
    MultiOp, Operation, Options, Output, PendingRequests, State, WatchEvent, WatcherId, reply,
};
use oxkeeper_proto::{ErrorCode, OpCode, SessionId};
use std::collections::VecDeque;
use std::net::Ipv4Addr;

/// Most session timeouts are `SESSION_TIMEOUT_MS` plus up to the spread. Some are shorter, down to
/// `SHORT_TIMEOUT_MS`.
const SHORT_TIMEOUT_MS: u64 = 1000;
const SESSION_TIMEOUT_MS: u64 = 4000;
const SESSION_TIMEOUT_SPREAD_MS: u64 = 12_000;
/// The client port of server 0; the others follow.
const FIRST_PORT: u16 = 4001;
const MAX_PENDING: usize = 24;
/// The first byte of data that continue with the number of their request.
pub(crate) const NUMBERED_DATA_PREFIX: u8 = b'#';
/// The bytes of a frame's length.
const PREFIX_BYTES: usize = 4;
/// The simulator uses Linux's error numbers on every platform.
const ECONNRESET: i32 = 104;
const ECONNREFUSED: i32 = 111;

/// A reply or session event that a client has received.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClientEvent {
    /// A write, or the end of the session, has taken effect or failed with this zxid.
    Write { session: SessionId, xid: i32, zxid: i64, error: i32, closes_session: bool },
    /// A read or a sync was answered.
    Read { session: SessionId, xid: i32, zxid: i64 },
    /// The server has reached this zxid.
    Zxid(i64),
    /// The client has this session.
    Session(SessionId),
    /// The session that the client wanted to resume is gone.
    NoSession(SessionId),
}

/// The state of a client's connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConnectionState {
    /// There is no connection.
    Down,
    /// A session is asked for.
    Connecting { front: usize, slot: u32 },
    /// The session is open.
    Up { front: usize, slot: u32 },
}

impl ConnectionState {
    /// Returns the front and the slot of the connection, if there is one.
    pub(crate) fn place(self) -> Option<(usize, u32)> {
        match self {
            Self::Down => None,
            Self::Connecting { front, slot } | Self::Up { front, slot } => Some((front, slot)),
        }
    }
}

/// A request without an answer.
struct PendingRequest {
    xid: i32,
    op: OpCode,
    /// The read, if it is one.
    read: Option<PendingRead>,
    /// For a sync: the highest zxid that any client had learned before.
    min_zxid: Option<i64>,
}

/// A read, and whether it sets a watch.
struct PendingRead {
    path: String,
    kind: ReadKind,
    watch: bool,
}

#[derive(Clone, Copy)]
enum ReadKind {
    Data,
    Exists,
    Children,
    Acl,
    /// Not a read, but the request for a persistent watch.
    AddWatch(AddWatchMode),
    /// A read whose reply [`clickhouse`] checks.
    Keeper,
}

/// The kinds of watches: one-shot, persistent, and persistent recursive.
const ONE_SHOT_WATCHER: WatcherId = WatcherId(1);
const PERSISTENT_WATCHER: WatcherId = WatcherId(2);
const RECURSIVE_WATCHER: WatcherId = WatcherId(3);

/// A simulated client.
pub(crate) struct Client {
    index: usize,
    servers: usize,
    seed: u64,
    machine: Machine,
    pub connection: ConnectionState,
    pub session: SessionId,
    /// Whether the server reads the connection.
    pub readable: bool,
    /// The server to which the state machine wants to connect.
    pub connect_target: Option<usize>,
    /// A load balancer brings the client back to its last server, three times of four.
    is_sticky: bool,
    last: Option<usize>,
    connects: u64,
    /// The server to which it connects next, whatever the state machine wants.
    pub forced_server: Option<usize>,
    /// Whether a write was answered on this connection.
    pub has_been_answered: bool,
    /// A connection that the state machine has closed and the server does not know yet.
    closed_connection: Option<(usize, u32)>,
    next_xid: i32,
    number: u64,
    pending: VecDeque<PendingRequest>,
    /// The xid of the request that ends the session.
    closing: Option<i32>,
    /// Whether the end was confirmed.
    has_ended: bool,
    seen_zxid: i64,
    /// What it has read, and the events of its watches.
    pub observations: Observations,
    /// Set if it also speaks ClickHouse Keeper's dialect.
    extensions: Option<clickhouse::KeeperClient>,
    /// Whether its server has no leader and serves reads only. What the client reads there is not
    /// compared with anything.
    is_read_only: bool,
    /// The server that it probes for a leader.
    probe_target: Option<usize>,
    pub can_be_read_only: bool,
    /// Whether it sends no more requests.
    pub is_done: bool,
    /// Counts events of watches, connections that the state machine has closed, and answered syncs.
    pub watch_events: usize,
    pub timeouts: usize,
    pub syncs: usize,
    /// Counts answers of servers without a leader.
    pub read_only_replies: usize,
}

impl Client {
    /// Returns a client without a session, for an ensemble of `servers` servers.
    pub(crate) fn new(index: usize, servers: usize, seed: u64, can_be_read_only: bool) -> Self {
        Self {
            index,
            servers,
            seed,
            machine: machine(0, servers, seed, (SessionId::NONE, [0; 16]), 1, can_be_read_only),
            connection: ConnectionState::Down,
            session: SessionId::NONE,
            readable: true,
            connect_target: None,
            is_sticky: seed.is_multiple_of(3),
            last: None,
            connects: 0,
            forced_server: None,
            has_been_answered: false,
            closed_connection: None,
            next_xid: 1,
            number: 0,
            pending: VecDeque::new(),
            closing: None,
            has_ended: false,
            seen_zxid: 0,
            observations: Observations::new(index),
            extensions: None,
            is_read_only: false,
            probe_target: None,
            can_be_read_only,
            is_done: false,
            watch_events: 0,
            timeouts: 0,
            syncs: 0,
            read_only_replies: 0,
        }
    }

    /// Enables ClickHouse Keeper's dialect if the run of this seed uses it.
    pub(crate) fn with_extensions_for_seed(self, seed: u64) -> Self {
        Self { extensions: clickhouse::KeeperClient::draw(seed, self.index), ..self }
    }

    /// When [`Client::tick`] is due.
    pub(crate) fn next_timer_ms(&self) -> Option<u64> {
        // A client that is done has no timers.
        let is_over = self.is_done && self.connection == ConnectionState::Down;
        if is_over { None } else { self.machine.next_timer_ms() }
    }

    /// Notes that time has passed.
    pub(crate) fn tick(&mut self, now_ms: u64) {
        let was_up = self.connection != ConnectionState::Down;
        let events = self.handle(now_ms, Input::Tick);
        assert_eq!(events, [], "time alone shows nothing");
        self.timeouts += usize::from(was_up && self.connection == ConnectionState::Down);
    }

    /// Takes the connection that the state machine has closed, so that the server can be notified.
    pub(crate) fn take_closed_connection(&mut self) -> Option<(usize, u32)> {
        self.closed_connection.take()
    }

    /// Notes that the server has accepted. The first request waits as a frame.
    pub(crate) fn connect(&mut self, now_ms: u64, front: usize, slot: u32) {
        self.connection = ConnectionState::Connecting { front, slot };
        self.readable = true;
        self.last = self.connect_target.take();
        self.has_been_answered = false;
        if let Some(extensions) = &mut self.extensions {
            extensions.begin_connection(&mut self.observations);
        }

        let events = self.handle(now_ms, Input::LinkUp);
        assert_eq!(events, [], "a connection alone shows nothing");
    }

    /// Notes that the server has refused the connection.
    pub(crate) fn connection_refused(&mut self, now_ms: u64) {
        self.connect_target = None;
        self.handle(
            now_ms,
            Input::LinkDown { errno: ECONNREFUSED, reason: "Connection refused", tls: false },
        );
    }

    /// Takes the server that it probes for a leader.
    pub(crate) fn take_probe_target(&mut self) -> Option<usize> {
        self.probe_target.take()
    }

    /// Gives it the answer to the probe.
    pub(crate) fn probe_answered(&mut self, now_ms: u64, is_read_write: bool) {
        self.handle(now_ms, Input::Probed { is_read_write });
    }

    /// Notes that the connection has ended.
    pub(crate) fn connection_lost(&mut self, now_ms: u64) {
        if self.connection != ConnectionState::Down {
            self.connection = ConnectionState::Down;
            self.handle(
                now_ms,
                Input::LinkDown {
                    errno: ECONNRESET,
                    reason: "Connection reset by peer",
                    tls: false,
                },
            );
        }
    }

    /// Takes the next frame for the server, without its length.
    pub(crate) fn take_frame(&mut self, now_ms: u64) -> Option<Vec<u8>> {
        if self.connection == ConnectionState::Down || !self.readable {
            return None;
        }
        let unsent = self.machine.unsent();
        let length = u32::from_be_bytes(*unsent.first_chunk()?) as usize;
        let frame = unsent[PREFIX_BYTES..PREFIX_BYTES + length].to_vec();
        self.machine.sent(now_ms, PREFIX_BYTES + length);
        Some(frame)
    }

    /// Returns the timeout of its session.
    pub(crate) fn timeout_ms(&self) -> u64 {
        self.machine.session_timeout_ms() as u64
    }

    /// Returns the last password that it has received.
    pub(crate) fn password(&self) -> [u8; 16] {
        *self.machine.password()
    }

    /// Ends the client program without closing the session, and starts another one.
    pub(crate) fn restart(&mut self, now_ms: u64) {
        self.pending.clear();
        self.session = SessionId::NONE;
        self.connect_target = None;
        self.closed_connection = None;
        self.has_ended = false;
        self.reset_state_machine(now_ms);
    }

    /// Returns whether it may send another request.
    pub(crate) fn can_submit(&self) -> bool {
        self.readable && !self.is_done && self.closing.is_none() && self.pending.len() < MAX_PENDING
    }

    /// Returns whether a request has no answer yet.
    pub(crate) fn is_waiting(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Returns whether it has sent `closeSession`, which [`Self::is_waiting`] does not count.
    pub(crate) fn is_closing(&self) -> bool {
        self.closing.is_some()
    }

    /// Takes frames from the server.
    ///
    /// # Panics
    /// When an answer is wrong or out of order.
    pub(crate) fn receive(&mut self, now_ms: u64, bytes: &[u8]) -> Vec<ClientEvent> {
        let end = self.find_close_reply(bytes);
        if let Some(extensions) = &mut self.extensions {
            extensions.receive(bytes, &mut self.observations);
        }

        // The state machine gets the bytes in two pieces.
        let (first, second) = bytes.split_at(bytes.len() / 2);
        let mut events = self.handle(now_ms, Input::Received(first));
        events.extend(self.handle(now_ms, Input::Received(second)));
        events.extend(end);
        events
    }

    /// Finds the reply to `closeSession`, whose zxid the state machine does not report.
    fn find_close_reply(&mut self, mut bytes: &[u8]) -> Option<ClientEvent> {
        let closing = self.closing.filter(|_| !self.is_read_only)?;
        while !bytes.is_empty() {
            let length = u32::from_be_bytes(bytes[..4].try_into().expect("four bytes")) as usize;
            let (frame, rest) = bytes[PREFIX_BYTES..].split_at(length);
            let mut r = oxkeeper_proto::Reader::new(frame);
            let xid = r.int().expect("xid");
            let zxid = r.long().expect("zxid");
            let error = r.int().expect("error");
            if xid == closing {
                self.has_ended = error == 0;
                return Some(ClientEvent::Write {
                    session: self.session,
                    xid,
                    zxid,
                    error,
                    closes_session: true,
                });
            }
            bytes = rest;
        }
        None
    }

    /// Gives the state machine an input and executes its outputs. Returns what the client has
    /// learned.
    fn handle(&mut self, now_ms: u64, input: Input<'_>) -> Vec<ClientEvent> {
        self.machine.handle(now_ms, input);
        self.drain(now_ms)
    }

    fn drain(&mut self, now_ms: u64) -> Vec<ClientEvent> {
        let mut events = Vec::new();
        let mut is_over = false;
        let Self {
            machine,
            index,
            connection,
            session,
            connect_target,
            closed_connection,
            pending,
            seen_zxid,
            observations,
            watch_events,
            syncs,
            ..
        } = self;
        let Self {
            is_read_only,
            probe_target,
            read_only_replies,
            is_sticky,
            last,
            connects,
            forced_server,
            has_been_answered,
            ..
        } = self;
        while let Some(output) = machine.poll() {
            match output {
                Output::Connect(address) => {
                    let server = usize::from(address.port() - FIRST_PORT);
                    *connects += 1;
                    let last = last.filter(|_| *is_sticky && *connects % 4 != 0);
                    *connect_target = forced_server.take().or(last).or(Some(server));
                }
                Output::Disconnect => {
                    *connect_target = None;
                    if let Some(place) = connection.place() {
                        *closed_connection = Some(place);
                        *connection = ConnectionState::Down;
                    }
                }
                Output::Completed(completion) => {
                    let request = pending.pop_front().expect("no completion without a request");
                    assert_eq!(
                        completion.tag, request.xid as u64,
                        "client {index}: completions come in the order of the requests"
                    );
                    if completion.zxid >= 0 && *is_read_only {
                        check_read_only_reply(*index, &request, completion.error);
                        *read_only_replies += 1;
                    } else if completion.zxid >= 0 {
                        assert!(
                            completion.zxid >= *seen_zxid,
                            "client {index}: zxid {:#x} after {seen_zxid:#x}",
                            completion.zxid
                        );
                        *seen_zxid = completion.zxid;

                        trace!(
                            "   client {index}: {:?} is answered at {:#x}: {}",
                            request.op, completion.zxid, completion.error.0
                        );
                        if let Some(min) =
                            request.min_zxid.filter(|_| completion.error == ErrorCode::OK)
                        {
                            let zxid = completion.zxid;
                            assert!(
                                zxid >= min,
                                "client {index}: synchronised to {zxid:#x}, and {min:#x} was \
                                 known"
                            );
                            *syncs += 1;
                        }

                        *has_been_answered = true;
                        events.push(reply_event(&request, &completion, *session));
                        record_reply(observations, &request, &completion);
                    }
                }
                Output::Probe(address) => {
                    *probe_target = Some(usize::from(address.port() - FIRST_PORT))
                }
                Output::Watch(_) if *is_read_only => {}
                Output::Watch(event) => {
                    trace!(
                        "   client {index}: event {:?} {} at {}",
                        event.kind,
                        String::from_utf8_lossy(event.path),
                        event.zxid
                    );
                    *watch_events += 1;
                    events.extend(record_watch_event(&event, observations));
                }
                Output::Session(event) => match event.state {
                    State::ReadOnly => {
                        trace!("   client {index}: without a leader");
                        *is_read_only = true;
                        observations.end_watches();
                        if let ConnectionState::Connecting { front, slot } = *connection {
                            *connection = ConnectionState::Up { front, slot };
                        }
                    }
                    // Another state machine takes over the session, and knows nothing of the past.
                    State::Connected if *is_read_only => {
                        events.push(ClientEvent::Session(event.session));
                        *session = event.session;
                        if let Some(place) = connection.place() {
                            *closed_connection = Some(place);
                            *connection = ConnectionState::Down;
                        }
                        pending.clear();
                        is_over = true;
                    }
                    State::Connected => {
                        assert!(
                            *session == SessionId::NONE || *session == event.session,
                            "client {index}: another session than was asked for"
                        );
                        *session = event.session;
                        observations.note_reconnect();
                        if let ConnectionState::Connecting { front, slot } = *connection {
                            *connection = ConnectionState::Up { front, slot };
                        }
                        events.push(ClientEvent::Session(event.session));
                    }
                    State::Expired => {
                        events.push(ClientEvent::NoSession(*session));
                        *session = SessionId::NONE;
                        is_over = true;
                    }
                    State::Connecting => {}
                    other => panic!("client {index}: {other:?}"),
                },
                Output::Closed => is_over = true,
                Output::Log(..) => {}
                other => panic!("client {index}: nobody asked for {other:?}"),
            }
        }

        if is_over {
            self.reset_state_machine(now_ms);
        }
        events
    }

    /// Replaces the state machine when it has ended, and keeps the session if it may still live.
    fn reset_state_machine(&mut self, now_ms: u64) {
        assert!(
            self.pending.is_empty(),
            "client {}: requests that were never completed",
            self.index
        );

        if std::mem::take(&mut self.has_ended) {
            self.session = SessionId::NONE;
        }
        if self.session == SessionId::NONE {
            self.next_xid = 1;
        }

        self.closing = None;
        self.is_read_only = false;
        self.probe_target = None;
        self.seen_zxid = 0;
        self.observations.end_watches();

        self.seed = self.seed.wrapping_add(1);
        self.machine = machine(
            now_ms,
            self.servers,
            self.seed,
            (self.session, self.password()),
            self.next_xid,
            self.can_be_read_only,
        );
    }
}

fn machine(
    now_ms: u64,
    servers: usize,
    seed: u64,
    (session, password): (SessionId, [u8; 16]),
    first_xid: i32,
    can_be_read_only: bool,
) -> Machine {
    let hosts = (0..servers)
        .map(|at| HostPort { host: Ipv4Addr::LOCALHOST.to_string(), port: FIRST_PORT + at as u16 })
        .collect();

    let timeout_ms = match seed % 7 {
        0 => SHORT_TIMEOUT_MS + seed % (SESSION_TIMEOUT_MS - SHORT_TIMEOUT_MS),
        1 => SESSION_TIMEOUT_MS,
        _ => SESSION_TIMEOUT_MS + seed % SESSION_TIMEOUT_SPREAD_MS,
    };

    let mut options = Options::new(hosts, Chroot::default(), timeout_ms as i32, seed);
    if session != SessionId::NONE {
        options.session = session;
        options.password = password;
    }
    options.first_xid = first_xid;
    options.can_be_read_only = can_be_read_only;
    Machine::new(now_ms, options)
}

/// A server without a leader answers nothing but reads.
fn check_read_only_reply(index: usize, request: &PendingRequest, error: ErrorCode) {
    let allowed: &[ErrorCode] = if request.read.is_some() {
        &[ErrorCode::OK, ErrorCode::NO_NODE]
    } else {
        &[ErrorCode::NOT_READ_ONLY]
    };
    assert!(
        allowed.contains(&error),
        "client {index}: without a leader {:?} is answered with {}",
        request.op,
        error.0
    );
}

fn reply_event(
    request: &PendingRequest,
    completion: &Completion<'_>,
    session: SessionId,
) -> ClientEvent {
    if request.read.is_some() || request.op == OpCode::SYNC {
        return ClientEvent::Read { session, xid: request.xid, zxid: completion.zxid };
    }
    if request.op == OpCode::RECONFIG {
        trace!(
            "   an answer to a reconfiguration: {} at {:#x}",
            completion.error.0, completion.zxid
        );
    }
    ClientEvent::Write {
        session,
        xid: request.xid,
        zxid: completion.zxid,
        error: completion.error.0,
        closes_session: false,
    }
}

/// Notes the content of a reply.
fn record_reply(
    observations: &mut Observations,
    request: &PendingRequest,
    completion: &Completion<'_>,
) {
    observations.note_reply(completion.zxid);

    let Some(PendingRead { path, kind, watch }) = &request.read else { return };
    let exists = match completion.error {
        ErrorCode::OK => true,
        ErrorCode::NO_NODE => false,
        _ => return,
    };

    let body = completion.body;
    let answer = match kind {
        ReadKind::AddWatch(mode) => {
            return observations
                .note_persistent_watch(path, *mode == AddWatchMode::PersistentRecursive);
        }
        ReadKind::Keeper => return,
        _ if !exists => Answer::NoNode,
        ReadKind::Exists => Answer::Stat(reply::stat(body).expect("a Stat")),
        ReadKind::Data => {
            let (data, stat) = reply::data(body).expect("data and a Stat");
            Answer::Data(data.map(<[u8]>::to_vec), stat)
        }
        ReadKind::Acl => {
            let (acl, stat) = reply::acl(body).expect("a list and a Stat");
            let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).expect("text");
            Answer::Acl(
                acl.iter().map(|entry| (entry.perms, text(entry.scheme), text(entry.id))).collect(),
                stat,
            )
        }
        ReadKind::Children => {
            let (names, stat) = reply::strings(body).expect("names");
            let mut names: Vec<String> =
                names.map(|name| String::from_utf8(name.to_vec()).expect("a name")).collect();
            names.sort();
            Answer::Children(names, stat)
        }
    };
    observations.reads.push(Read { zxid: completion.zxid, path: path.clone(), answer });

    let watch_kind = match kind {
        ReadKind::Exists if !exists => WatchKind::Exist,
        ReadKind::Data | ReadKind::Exists => WatchKind::Node,
        _ => WatchKind::Child,
    };
    // Only `exists` sets a watch on a missing znode.
    if *watch && (exists || watch_kind == WatchKind::Exist) {
        observations.note_watch(watch_kind, path);
    }
}

fn record_watch_event(
    event: &WatchEvent<'_>,
    observations: &mut Observations,
) -> Option<ClientEvent> {
    let path = std::str::from_utf8(event.path).expect("as it was asked for");
    for watcher in event.watchers {
        match *watcher {
            ONE_SHOT_WATCHER => observations.watch_event(event.kind, path, event.zxid),
            watcher => observations.persistent_event(
                event.kind,
                path,
                event.zxid,
                watcher == RECURSIVE_WATCHER,
            ),
        }
    }
    (event.zxid >= 0).then_some(ClientEvent::Zxid(event.zxid))
}
