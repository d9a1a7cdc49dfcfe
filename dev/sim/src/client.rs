//! A client that keeps writing: the state machine of `crates/client` in virtual time. It chooses
//! the server, resumes the session, sets its watches again, pings and times out. The world carries
//! its frames, one at a time. Its xids go on over reconnects, so that session and cxid identify a
//! write.

pub mod clickhouse;
mod workload;

use crate::hearing::{Answer, Hearing, Read, Table};
use crate::random::Random;
use crate::trace::trace;
use oxkeeper_client::{
    AclRef, AddWatchMode, Chroot, Client as Machine, Completion, CreateMode, HostPort, Input,
    MultiOp, Operation, Options, Output, PendingRequests, State, WatchEvent, WatcherId, reply,
};
use oxkeeper_proto::{ErrorCode, OpCode, SessionId};
use std::collections::VecDeque;
use std::net::Ipv4Addr;

/// The shortest session timeout, the shortest usual one, and the range above that.
const SHORT_TIMEOUT_MS: u64 = 1000;
const SESSION_TIMEOUT_MS: u64 = 4000;
const SESSION_TIMEOUT_SPREAD_MS: u64 = 12_000;
/// The client port of server 0; the others follow.
const FIRST_PORT: u16 = 4001;
const MAX_UNANSWERED: usize = 24;
/// The first byte of data that go on with the number of their request.
pub const MARK: u8 = b'#';
/// The bytes of a frame's length.
const PREFIX_BYTES: usize = 4;

/// Something that a client has learned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Learned {
    /// A write, or the end of the session, has taken effect or failed with this zxid.
    Write { session: SessionId, xid: i32, zxid: i64, error: i32, ends: bool },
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
pub enum Line {
    /// There is no connection.
    Down,
    /// A session is asked for.
    Asking { front: usize, slot: u32 },
    /// The session is open.
    Up { front: usize, slot: u32 },
}

/// A request without an answer.
struct Unanswered {
    xid: i32,
    op: OpCode,
    /// The read, if it is one.
    read: Option<Reading>,
    /// For a sync: the highest zxid that any client had learned before.
    least_zxid: Option<i64>,
}

/// A read, and whether it sets a watch.
struct Reading {
    path: String,
    what: What,
    watch: bool,
}

#[derive(Clone, Copy)]
enum What {
    Data,
    Exists,
    Children,
    Acl,
    /// Not a read, but the request for a persistent watch.
    Stays(AddWatchMode),
    /// A read whose reply [`clickhouse`] checks.
    Keeper,
}

/// The kinds of watches: one-shot, persistent, and persistent recursive.
const ONCE: WatcherId = WatcherId(1);
const AGAIN: WatcherId = WatcherId(2);
const BELOW: WatcherId = WatcherId(3);

/// A simulated client.
pub struct Client {
    index: usize,
    servers: usize,
    seed: u64,
    machine: Machine,
    pub line: Line,
    pub session: SessionId,
    /// Whether the server reads the connection.
    pub readable: bool,
    /// The server to which the state machine wants to connect.
    pub wanted: Option<usize>,
    /// A load balancer brings the client back to its last server, three times of four.
    returns: bool,
    last: Option<usize>,
    connects: u64,
    /// The server to which it connects next, whatever the state machine wants.
    pub heads_for: Option<usize>,
    /// Whether a write was answered on this connection.
    pub has_been_answered: bool,
    /// A connection that the state machine has closed and the server does not know yet.
    dropped: Option<(usize, u32)>,
    next_xid: i32,
    number: u64,
    unanswered: VecDeque<Unanswered>,
    /// The xid of the request that ends the session.
    closing: Option<i32>,
    /// Whether the end was confirmed.
    has_ended: bool,
    seen_zxid: i64,
    /// What it has read, and the events of its watches.
    pub hearing: Hearing,
    /// Set if it also speaks ClickHouse Keeper's dialect.
    speaker: Option<clickhouse::Speaker>,
    /// Whether its server has no leader and serves reads only. What the client reads there is not
    /// compared with anything.
    is_reading: bool,
    /// The server that it probes for a leader.
    probed: Option<usize>,
    pub can_be_read_only: bool,
    /// Whether it sends no more requests.
    pub is_done: bool,
    /// Counts events of watches, connections that the state machine has closed, and answered syncs.
    pub events: usize,
    pub given_up: usize,
    pub syncs: usize,
    /// Counts answers of servers without a leader.
    pub read_only: usize,
}

impl Client {
    /// Returns a client without a session, for so many servers. It may also accept servers without
    /// a leader.
    pub fn new(index: usize, servers: usize, seed: u64, can_be_read_only: bool) -> Self {
        Self {
            index,
            servers,
            seed,
            machine: machine(0, servers, seed, SessionId::NONE, 1, can_be_read_only),
            line: Line::Down,
            session: SessionId::NONE,
            readable: true,
            wanted: None,
            returns: seed.is_multiple_of(3),
            last: None,
            connects: 0,
            heads_for: None,
            has_been_answered: false,
            dropped: None,
            next_xid: 1,
            number: 0,
            unanswered: VecDeque::new(),
            closing: None,
            has_ended: false,
            seen_zxid: 0,
            hearing: Hearing::of(index),
            speaker: None,
            is_reading: false,
            probed: None,
            can_be_read_only,
            is_done: false,
            events: 0,
            given_up: 0,
            syncs: 0,
            read_only: 0,
        }
    }

    /// Lets it speak ClickHouse Keeper's dialect, if it is to in the run of this seed.
    pub fn in_run(self, seed: u64) -> Self {
        Self { speaker: clickhouse::Speaker::draw(seed, self.index), ..self }
    }

    /// When [`Client::tick`] is due.
    pub fn next_timer_ms(&self) -> Option<u64> {
        // A client that is done has no timers.
        let is_over = self.is_done && self.line == Line::Down;
        if is_over { None } else { self.machine.next_timer_ms() }
    }

    /// Notes that time has passed.
    pub fn tick(&mut self, now_ms: u64) {
        let was_up = self.line != Line::Down;
        let learned = self.handle(now_ms, Input::Tick);
        assert_eq!(learned, [], "time alone shows nothing");
        self.given_up += usize::from(was_up && self.line == Line::Down);
    }

    /// Takes the connection that the state machine has closed, so that the server can be learned.
    pub fn take_dropped(&mut self) -> Option<(usize, u32)> {
        self.dropped.take()
    }

    /// Notes that the server has accepted. The first request waits as a frame.
    pub fn connect(&mut self, now_ms: u64, front: usize, slot: u32) {
        self.line = Line::Asking { front, slot };
        self.readable = true;
        self.last = self.wanted.take();
        self.has_been_answered = false;
        if let Some(speaker) = &mut self.speaker {
            speaker.begin_connection(&mut self.hearing);
        }
        let learned = self.handle(now_ms, Input::LinkUp);
        assert_eq!(learned, [], "a connection alone shows nothing");
    }

    /// Notes that the server has refused the connection.
    pub fn refused(&mut self, now_ms: u64) {
        self.wanted = None;
        self.handle(
            now_ms,
            Input::LinkDown { errno: 111, reason: "Connection refused", tls: false },
        );
    }

    /// Takes the server that it probes for a leader.
    pub fn take_probed(&mut self) -> Option<usize> {
        self.probed.take()
    }

    /// Gives it the answer to the probe.
    pub fn probe_answered(&mut self, now_ms: u64, is_read_write: bool) {
        self.handle(now_ms, Input::Probed { is_read_write });
    }

    /// Notes that the connection has ended.
    pub fn hung_up(&mut self, now_ms: u64) {
        if self.line != Line::Down {
            self.line = Line::Down;
            self.handle(
                now_ms,
                Input::LinkDown { errno: 104, reason: "Connection reset by peer", tls: false },
            );
        }
    }

    /// Takes the next frame for the server, without its length.
    pub fn frame(&mut self, now_ms: u64) -> Option<Vec<u8>> {
        if self.line == Line::Down || !self.readable {
            return None;
        }
        let unsent = self.machine.unsent();
        let length = u32::from_be_bytes(*unsent.first_chunk()?) as usize;
        let frame = unsent[PREFIX_BYTES..PREFIX_BYTES + length].to_vec();
        self.machine.sent(now_ms, PREFIX_BYTES + length);
        Some(frame)
    }

    /// Returns the timeout of its session.
    pub fn timeout_ms(&self) -> u64 {
        self.machine.session_timeout_ms() as u64
    }

    /// Ends the client program without closing the session, and starts another one.
    pub fn die(&mut self, now_ms: u64) {
        self.unanswered.clear();
        (self.session, self.wanted, self.dropped, self.has_ended) =
            (SessionId::NONE, None, None, false);
        self.begin_again(now_ms);
    }

    /// Returns whether it may send another request.
    pub fn can_ask(&self) -> bool {
        self.readable
            && !self.is_done
            && self.closing.is_none()
            && self.unanswered.len() < MAX_UNANSWERED
    }

    /// Returns whether a request has no answer yet.
    pub fn is_waiting(&self) -> bool {
        !self.unanswered.is_empty()
    }

    /// Takes frames from the server.
    ///
    /// # Panics
    /// When an answer is wrong or out of order.
    pub fn receive(&mut self, now_ms: u64, bytes: &[u8]) -> Vec<Learned> {
        let end = self.notice_end(bytes);
        if let Some(speaker) = &mut self.speaker {
            speaker.receive(bytes, &mut self.hearing);
        }
        // The state machine gets the bytes in two pieces.
        let (first, second) = bytes.split_at(bytes.len() / 2);
        let mut learned = self.handle(now_ms, Input::Received(first));
        learned.extend(self.handle(now_ms, Input::Received(second)));
        learned.extend(end);
        learned
    }

    /// The state machine does not tell the zxid of a session's end.
    fn notice_end(&mut self, mut bytes: &[u8]) -> Option<Learned> {
        let closing = self.closing.filter(|_| !self.is_reading)?;
        while !bytes.is_empty() {
            let length = u32::from_be_bytes(bytes[..4].try_into().expect("four bytes")) as usize;
            let (frame, rest) = bytes[PREFIX_BYTES..].split_at(length);
            let mut r = oxkeeper_proto::Reader::new(frame);
            let (xid, zxid, error) =
                (r.int().expect("xid"), r.long().expect("zxid"), r.int().expect("error"));
            if xid == closing {
                self.has_ended = error == 0;
                return Some(Learned::Write {
                    session: self.session,
                    xid,
                    zxid,
                    error,
                    ends: true,
                });
            }
            bytes = rest;
        }
        None
    }

    /// Gives the state machine an input and carries out its outputs. Returns what the client has
    /// learned.
    fn handle(&mut self, now_ms: u64, input: Input<'_>) -> Vec<Learned> {
        self.machine.handle(now_ms, input);
        self.drain(now_ms)
    }

    fn drain(&mut self, now_ms: u64) -> Vec<Learned> {
        let mut learned = Vec::new();
        let mut is_over = false;
        let Self {
            machine,
            index,
            line,
            session,
            wanted,
            dropped,
            unanswered,
            seen_zxid,
            hearing,
            events,
            syncs,
            ..
        } = self;
        let Self {
            is_reading,
            probed,
            read_only,
            returns,
            last,
            connects,
            heads_for,
            has_been_answered,
            ..
        } = self;
        while let Some(output) = machine.poll() {
            match output {
                Output::Connect(address) => {
                    let server = usize::from(address.port() - FIRST_PORT);
                    *connects += 1;
                    let last = last.filter(|_| *returns && *connects % 4 != 0);
                    *wanted = heads_for.take().or(last).or(Some(server));
                }
                Output::Disconnect => {
                    *wanted = None;
                    if let Line::Asking { front, slot } | Line::Up { front, slot } = *line {
                        *dropped = Some((front, slot));
                        *line = Line::Down;
                    }
                }
                Output::Completed(completion) => {
                    let asked = unanswered.pop_front().expect("no completion without a request");
                    assert_eq!(
                        completion.tag, asked.xid as u64,
                        "client {index}: completions come in the order of the requests"
                    );
                    if completion.zxid >= 0 && *is_reading {
                        is_answered_without_leader(*index, &asked, completion.error);
                        *read_only += 1;
                    } else if completion.zxid >= 0 {
                        assert!(
                            completion.zxid >= *seen_zxid,
                            "client {index}: zxid {:#x} after {seen_zxid:#x}",
                            completion.zxid
                        );
                        *seen_zxid = completion.zxid;
                        trace!(
                            "   client {index}: {:?} is answered at {:#x}: {}",
                            asked.op, completion.zxid, completion.error.0
                        );
                        if let Some(least) =
                            asked.least_zxid.filter(|_| completion.error == ErrorCode::OK)
                        {
                            let zxid = completion.zxid;
                            assert!(
                                zxid >= least,
                                "client {index}: synchronised to {zxid:#x}, and {least:#x} was \
                                 known"
                            );
                            *syncs += 1;
                        }
                        *has_been_answered = true;
                        learned.push(answered(&asked, &completion, *session));
                        hear(hearing, &asked, &completion);
                    }
                }
                Output::Probe(address) => *probed = Some(usize::from(address.port() - FIRST_PORT)),
                Output::Watch(_) if *is_reading => {}
                Output::Watch(event) => {
                    trace!(
                        "   client {index}: event {:?} {} at {}",
                        event.kind,
                        String::from_utf8_lossy(event.path),
                        event.zxid
                    );
                    *events += 1;
                    learned.extend(learned_from(&event, hearing));
                }
                Output::Session(event) => match event.state {
                    State::ReadOnly => {
                        trace!("   client {index}: without a leader");
                        *is_reading = true;
                        hearing.ended();
                        if let Line::Asking { front, slot } = *line {
                            *line = Line::Up { front, slot };
                        }
                    }
                    // Another state machine takes over the session, and knows nothing of the past.
                    State::Connected if *is_reading => {
                        learned.push(Learned::Session(event.session));
                        *session = event.session;
                        if let Line::Asking { front, slot } | Line::Up { front, slot } = *line {
                            *dropped = Some((front, slot));
                            *line = Line::Down;
                        }
                        unanswered.clear();
                        is_over = true;
                    }
                    State::Connected => {
                        assert!(
                            *session == SessionId::NONE || *session == event.session,
                            "client {index}: another session than was asked for"
                        );
                        *session = event.session;
                        hearing.reconnected();
                        if let Line::Asking { front, slot } = *line {
                            *line = Line::Up { front, slot };
                        }
                        learned.push(Learned::Session(event.session));
                    }
                    State::Expired => {
                        learned.push(Learned::NoSession(*session));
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
            self.begin_again(now_ms);
        }
        learned
    }

    /// Replaces the state machine when it has ended, and keeps the session if it may still live.
    fn begin_again(&mut self, now_ms: u64) {
        assert!(
            self.unanswered.is_empty(),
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
        (self.is_reading, self.probed) = (false, None);
        self.seen_zxid = 0;
        self.hearing.ended();
        self.seed = self.seed.wrapping_add(1);
        self.machine = machine(
            now_ms,
            self.servers,
            self.seed,
            self.session,
            self.next_xid,
            self.can_be_read_only,
        );
    }
}

fn machine(
    now_ms: u64,
    servers: usize,
    seed: u64,
    session: SessionId,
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
        options.password = session.password();
    }
    options.first_xid = first_xid;
    options.can_be_read_only = can_be_read_only;
    Machine::new(now_ms, options)
}

/// A server without a leader answers nothing but reads.
fn is_answered_without_leader(index: usize, asked: &Unanswered, error: ErrorCode) {
    let allowed: &[ErrorCode] = if asked.read.is_some() {
        &[ErrorCode::OK, ErrorCode::NO_NODE]
    } else {
        &[ErrorCode::NOT_READ_ONLY]
    };
    assert!(
        allowed.contains(&error),
        "client {index}: without a leader {:?} is answered with {}",
        asked.op,
        error.0
    );
}

fn answered(asked: &Unanswered, completion: &Completion<'_>, session: SessionId) -> Learned {
    if asked.read.is_some() || asked.op == OpCode::SYNC {
        return Learned::Read { session, xid: asked.xid, zxid: completion.zxid };
    }
    if asked.op == OpCode::RECONFIG {
        trace!(
            "   an answer to a reconfiguration: {} at {:#x}",
            completion.error.0, completion.zxid
        );
    }
    Learned::Write {
        session,
        xid: asked.xid,
        zxid: completion.zxid,
        error: completion.error.0,
        ends: false,
    }
}

/// Notes the content of a reply.
fn hear(hearing: &mut Hearing, asked: &Unanswered, completion: &Completion<'_>) {
    hearing.replied(completion.zxid);
    let Some(Reading { path, what, watch }) = &asked.read else { return };
    let is_there = match completion.error {
        ErrorCode::OK => true,
        ErrorCode::NO_NODE => false,
        _ => return,
    };
    let body = completion.body;
    let answer = match what {
        What::Stays(mode) => {
            return hearing.stays(path, *mode == AddWatchMode::PersistentRecursive);
        }
        What::Keeper => return,
        _ if !is_there => Answer::NoNode,
        What::Exists => Answer::Stat(reply::stat(body).expect("a Stat")),
        What::Data => {
            let (data, stat) = reply::data(body).expect("data and a Stat");
            Answer::Data(data.map(<[u8]>::to_vec), stat)
        }
        What::Acl => {
            let (acl, stat) = reply::acl(body).expect("a list and a Stat");
            let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).expect("text");
            Answer::Acl(
                acl.iter().map(|entry| (entry.perms, text(entry.scheme), text(entry.id))).collect(),
                stat,
            )
        }
        What::Children => {
            let (names, stat) = reply::strings(body).expect("names");
            let mut names: Vec<String> =
                names.map(|name| String::from_utf8(name.to_vec()).expect("a name")).collect();
            names.sort();
            Answer::Children(names, stat)
        }
    };
    hearing.reads.push(Read { zxid: completion.zxid, path: path.clone(), answer });
    let table = match what {
        What::Exists if !is_there => Some(Table::Exist),
        What::Data | What::Exists => Some(Table::Node),
        _ => Some(Table::Child),
    };
    if let Some(table) = table.filter(|table| *watch && (is_there || *table == Table::Exist)) {
        hearing.armed(table, path);
    }
}

fn learned_from(event: &WatchEvent<'_>, hearing: &mut Hearing) -> Option<Learned> {
    let path = std::str::from_utf8(event.path).expect("as it was asked for");
    for watcher in event.watchers {
        match *watcher {
            ONCE => hearing.watch_event(event.kind, path, event.zxid),
            watcher => hearing.persistent_event(event.kind, path, event.zxid, watcher == BELOW),
        }
    }
    (event.zxid >= 0).then_some(Learned::Zxid(event.zxid))
}
