//! Runs a load on an ensemble and records every request and reply in a `History`. Its clients
//! write, read and move between members with their sessions, as real clients do. `consistency`
//! checks the history; `ensemble` controls the members.
//!
//! The clients share a few registers: znodes whose data is set, each value once, and whose
//! sequential children form a queue. A client has one request in flight, so each request is known
//! to be acknowledged, refused or undecided.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, RwLock, Weak};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use oxkeeper_testkit::{Rng, Wait};

use crate::clients::client::{Client, Session};
use crate::clients::connection::{ConnectRequest, ConnectResponse, Connection};
use crate::clients::wire::{
    Reader, ReplyHeader, Request, Truncated, hex, op, open, reply_header, request,
};
use crate::servers::ensemble::{POLL, Tree};

pub(crate) const NO_NODE: i32 = -101;
pub(crate) const BAD_VERSION: i32 = -103;
const NODE_EXISTS: i32 = -110;
const SEQUENTIAL: i32 = 2;

/// Parent of the registers.
pub const REGISTERS: &str = "/registers";

/// Size and speed of a load.
#[derive(Clone, Debug)]
pub struct LoadOptions {
    pub clients: usize,
    pub registers: u32,
    pub seed: u64,
    /// Requested session timeout. Milliseconds.
    pub session_timeout_ms: i32,
    /// Time without a reply after which a client tries another member.
    pub timeout: Duration,
    /// Delay between two requests of a client.
    pub pause: Duration,
}

impl LoadOptions {
    /// A load that leaves CPU time to starting JVMs. The soak uses the full load instead.
    pub fn light() -> Self {
        let full = Self::default();
        if oxkeeper_testkit::is_soak() {
            full
        } else {
            Self { pause: Duration::from_millis(10), ..full }
        }
    }
}

impl Default for LoadOptions {
    fn default() -> LoadOptions {
        LoadOptions {
            clients: 6,
            registers: 4,
            seed: 1,
            session_timeout_ms: 60_000,
            timeout: Duration::from_secs(8),
            pause: Duration::from_millis(3),
        }
    }
}

/// A client's request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// One operation, or a `multi` with at most one of each kind. `value` is the data they write.
    Write { value: u64, ops: Vec<Op> },
    /// getData, after a sync if `is_synced`.
    Read { is_synced: bool },
}

impl Action {
    /// The operations of a write; none for a read.
    pub fn ops(&self) -> &[Op] {
        match self {
            Action::Write { ops, .. } => ops,
            Action::Read { .. } => &[],
        }
    }

    pub fn sets_data(&self) -> bool {
        self.ops().iter().any(|op| matches!(op, Op::SetData { .. }))
    }
}

/// A change to a register.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Op {
    /// Conditional on the version if there is one.
    SetData { version: Option<i32> },
    /// Creates a sequential child.
    Create,
    /// Deletes the child that was the oldest when the client last saw the register.
    Delete { sequence: i32 },
}

/// The checked fields of a register's Stat.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stat {
    pub mzxid: i64,
    pub version: i32,
    pub cversion: i32,
    pub num_children: i32,
}

/// Result of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// No reply: the write took effect before the event ended, or never.
    Unknown,
    /// `stat` is the result of a setData, `sequence` that of a create.
    Written { zxid: i64, stat: Option<Stat>, sequence: Option<i32> },
    /// The register had another version, or the child did not exist.
    Refused { zxid: i64, error: i32 },
    /// Value 0 is the register's initial value.
    Seen { value: u64, stat: Stat },
}

/// One request of one client. Times count from the start of the load.
#[derive(Clone, Debug)]
pub struct Event {
    pub client: usize,
    pub register: u32,
    pub started: Duration,
    /// Time of the reply. Without one, the time at which a later write of the client was
    /// acknowledged, or `Duration::MAX`.
    pub ended: Duration,
    pub action: Action,
    pub outcome: Outcome,
}

/// Sessions and errors of one client.
#[derive(Clone, Debug)]
pub struct ClientSummary {
    pub client: usize,
    /// The session at the end.
    pub session: i64,
    /// Path and creation zxid of the last session's ephemeral node.
    pub ephemeral: Option<(String, i64)>,
    /// Sessions that a server reported as expired.
    pub expired: Vec<i64>,
    pub reconnections: u64,
    /// Descriptions of violated guarantees.
    pub violations: Vec<String>,
}

/// Everything that the clients of a load observed.
#[derive(Clone, Debug, Default)]
pub struct History {
    pub events: Vec<Event>,
    pub summaries: Vec<ClientSummary>,
    pub registers: u32,
    /// The clients ping until this is dropped, so that their ephemerals outlast the checks.
    pub(crate) keep_alive: Arc<()>,
}

impl History {
    /// Acknowledged writes.
    pub fn acknowledged(&self) -> usize {
        let is_write = |event: &&Event| matches!(event.outcome, Outcome::Written { .. });
        self.events.iter().filter(is_write).count()
    }

    /// The events of one register, by start time.
    pub fn of(&self, register: u32) -> impl Iterator<Item = &Event> {
        self.events.iter().filter(move |event| event.register == register)
    }
}

pub fn register_path(register: u32) -> String {
    format!("{REGISTERS}/{register}")
}

fn child_path(register: u32, sequence: i32) -> String {
    format!("{REGISTERS}/{register}/{sequence:010}")
}

/// State that all clients of a load share.
struct Shared {
    addresses: Mutex<Vec<SocketAddr>>,
    started: Instant,
    stop: AtomicBool,
    /// Each client holds it for reading during a request, and only pings while it cannot.
    pause: RwLock<()>,
    acknowledged: AtomicU64,
    next_value: AtomicU64,
    shape: LoadOptions,
}

/// A running load.
pub struct RecordedLoad {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<Worker>>,
}

impl RecordedLoad {
    /// Creates the registers and starts the clients, each on another member.
    ///
    /// # Panics
    /// If the registers cannot be created in time.
    pub fn begin(addresses: &[SocketAddr], shape: &LoadOptions) -> RecordedLoad {
        make_registers(addresses, shape);
        let shared = Arc::new(Shared {
            addresses: Mutex::new(addresses.to_vec()),
            started: Instant::now(),
            stop: AtomicBool::new(false),
            pause: RwLock::default(),
            acknowledged: AtomicU64::new(0),
            next_value: AtomicU64::new(1),
            shape: shape.clone(),
        });
        let thread = |index: usize| {
            let shared = Arc::clone(&shared);
            std::thread::spawn(move || Worker::new(index, shared).run())
        };
        RecordedLoad { threads: (0..shape.clients).map(thread).collect(), shared }
    }

    /// Writes acknowledged so far.
    pub fn acknowledged(&self) -> u64 {
        self.shared.acknowledged.load(Ordering::Relaxed)
    }

    /// Waits for `more` acknowledged writes and returns how long that took.
    ///
    /// # Panics
    /// If it takes too long; the message contains `why`.
    pub fn wait_for(&self, more: u64, why: &str) -> Duration {
        let started = Instant::now();
        let before = self.acknowledged();
        let wait = Wait::DEFAULT.every(Duration::from_millis(5));
        assert!(
            wait.holds(|| self.acknowledged() >= before + more),
            "{} of {more} writes acknowledged: {why}",
            self.acknowledged() - before
        );
        started.elapsed()
    }

    /// Runs `work` while no request is outstanding. The sessions stay alive.
    pub fn pause_during(&self, work: impl FnOnce()) {
        let _paused = self.shared.pause.write();
        work();
    }

    /// Stops the load once every client has its reply or has timed out.
    ///
    /// # Panics
    /// If a client panicked.
    pub fn end(mut self) -> History {
        self.shared.stop.store(true, Ordering::Relaxed);
        let mut history = History { registers: self.shared.shape.registers, ..History::default() };
        for thread in self.threads.drain(..) {
            let mut worker = thread.join().expect("a client of the load panicked");
            history.events.append(&mut worker.events);
            history.summaries.push(worker.summary.clone());
            let keep_alive = Arc::downgrade(&history.keep_alive);
            std::thread::spawn(move || worker.keep_session_alive(&keep_alive));
        }
        history.events.sort_by_key(|event| event.started);
        history
    }
}

impl Drop for RecordedLoad {
    /// The clients of a failed test must not disturb the next one.
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
    }
}

fn make_registers(addresses: &[SocketAddr], shape: &LoadOptions) {
    let mut paths = vec![REGISTERS.to_owned(), "/ephemeral".to_owned()];
    paths.extend((0..shape.registers).map(register_path));
    let mut next = 0;
    POLL.for_some("the creation of the registers", || {
        next += 1;
        let mut client = Client::try_connect_with(addresses[next % addresses.len()], None, 10_000)?;
        client.reply_timeout = shape.timeout;
        for path in &paths {
            let error = client.try_call(&request::create(path, "0")).ok()?.error;
            assert!(error == 0 || error == NODE_EXISTS, "{path}: {error}");
        }
        let _ = client.try_call(&request::without_body(op::CLOSE_SESSION));
        Some(())
    });
}

/// One session of the load. It fails over by itself, and records violations instead of panicking.
struct Worker {
    index: usize,
    shared: Arc<Shared>,
    random: Rng,
    connection: Option<Connection>,
    session: Option<Session>,
    next_member: usize,
    xid: i32,
    last_zxid: i64,
    /// Last known Stat of each register.
    stats: BTreeMap<u32, Stat>,
    /// Index of the event of a write that got no reply and may still take effect.
    unfenced: Option<usize>,
    events: Vec<Event>,
    summary: ClientSummary,
}

/// The connection ended, or the reply timed out.
struct ConnectionLoss;

impl Worker {
    fn new(index: usize, shared: Arc<Shared>) -> Worker {
        let summary = ClientSummary {
            client: index,
            session: 0,
            ephemeral: None,
            expired: Vec::new(),
            reconnections: 0,
            violations: Vec::new(),
        };
        Worker {
            index,
            random: Rng::with_seed(shared.shape.seed.wrapping_mul(1000).wrapping_add(index as u64)),
            shared,
            connection: None,
            session: None,
            next_member: index,
            xid: 0,
            last_zxid: 0,
            stats: BTreeMap::new(),
            unfenced: None,
            events: Vec::new(),
            summary,
        }
    }

    fn run(mut self) -> Worker {
        while !self.shared.stop.load(Ordering::Relaxed) {
            if self.connection.is_none() && self.connect().is_err() {
                std::thread::sleep(Duration::from_millis(50));
                continue;
            }

            let shared = Arc::clone(&self.shared);
            let outcome = match shared.pause.try_read() {
                Ok(_running) => self.step(),
                Err(_) => self.ping(),
            };
            if outcome.is_err() {
                self.connection = None;
                self.summary.reconnections += 1;
                continue;
            }
            std::thread::sleep(self.shared.shape.pause);
        }
        self.summary.session = self.session.as_ref().map_or(0, |session| session.id);
        self
    }

    fn keep_session_alive(mut self, keep_alive: &Weak<()>) {
        while keep_alive.strong_count() > 0 && self.session.is_some() {
            if self.connection.is_none() {
                let _ = self.connect();
            } else if self.ping().is_err() {
                self.connection = None;
            }
            std::thread::sleep(Duration::from_millis(500));
        }
    }

    fn ping(&mut self) -> Result<(), ConnectionLoss> {
        let connection = self.connection.as_mut().ok_or(ConnectionLoss)?;
        connection.send(&request::ping().frame(-2));
        connection.receive(self.shared.shape.timeout).map(drop).map_err(|_| ConnectionLoss)
    }

    fn report(&mut self, text: String) {
        self.summary.violations.push(format!(
            "client {} at {:?}: {text}",
            self.index,
            self.shared.started.elapsed()
        ));
    }

    /// Connects to the next member and resumes the session, if there is one.
    fn connect(&mut self) -> Result<(), ConnectionLoss> {
        let address = {
            let addresses = self.shared.addresses.lock().expect("no client panics with the lock");
            self.next_member += 1;
            addresses[self.next_member % addresses.len()]
        };
        let mut connection = Connection::open(address).map_err(|_| ConnectionLoss)?;
        let request = ConnectRequest {
            timeout_ms: self.shared.shape.session_timeout_ms,
            session: self.session.as_ref().map_or(0, |session| session.id),
            password: Some(
                self.session.as_ref().map_or(vec![0; 16], |session| session.password.clone()),
            ),
            last_zxid_seen: self.last_zxid,
            ..ConnectRequest::default()
        };
        connection.send(&request.frame());
        let payload = connection.receive(self.shared.shape.timeout).map_err(|_| ConnectionLoss)?;
        let response = ConnectResponse::parse(&payload).map_err(|Truncated| ConnectionLoss)?;
        if response.session == 0 {
            // The server reports the session as expired.
            if let Some(session) = self.session.take() {
                self.summary.expired.push(session.id);
                self.summary.ephemeral = None;
            }
            return Err(ConnectionLoss);
        }
        if let Some(session) = &self.session
            && session.id != response.session
        {
            self.report(format!(
                "asked for session {:#x}, got {:#x}",
                session.id, response.session
            ));
        }
        self.session = Some(Session { id: response.session, password: response.password });
        self.connection = Some(connection);
        Ok(())
    }

    fn step(&mut self) -> Result<(), ConnectionLoss> {
        if self.summary.ephemeral.is_none() {
            self.make_ephemeral()?;
        }
        let register = self.random.u32(..self.shared.shape.registers);
        let stat = self.stats.get(&register).copied().unwrap_or_default();
        let set = Op::SetData { version: None };
        let set_if = Op::SetData { version: Some(stat.version) };
        // cversion counts creates and deletes, so this is the number of deleted children.
        let delete = Op::Delete { sequence: (stat.cversion - stat.num_children) / 2 };
        match self.random.u64(..100) {
            0..32 => self.write(register, &[set]),
            32..38 => self.write(register, &[set_if]),
            38..46 => self.write(register, &[Op::Create]),
            46..54 => self.write(register, &[delete]),
            54..58 => self.write(register, &[Op::Create, set]),
            // The operation that can fail comes last, so that the others must be rolled back.
            58..61 => self.write(register, &[Op::Create, set_if]),
            61..66 => self.write(register, &[set, Op::Create, delete]),
            66..84 => self.read(register, true),
            _ => self.read(register, false),
        }
    }

    /// Sends requests at once and takes their answers; the header's zxid and error, and the body.
    fn call(&mut self, requests: &[Request]) -> Result<Vec<(i64, i32, Vec<u8>)>, ConnectionLoss> {
        let first = self.xid + 1;
        self.xid += requests.len() as i32;
        let frames: Vec<u8> =
            (first..).zip(requests).flat_map(|(xid, request)| request.frame(xid)).collect();
        let timeout = self.shared.shape.timeout;
        let Some(connection) = &mut self.connection else { return Err(ConnectionLoss) };
        connection.send(&frames);
        let mut responses = Vec::new();
        let mut violations = Vec::new();
        for (expected, request) in (first..).zip(requests) {
            let payload = connection.receive(timeout).map_err(|_| ConnectionLoss)?;
            let ReplyHeader { xid, zxid, error } = reply_header(&payload).expect("a reply header");
            if xid != expected {
                violations.push(format!("answer {xid} to request {expected} ({request:?})"));
            }
            if zxid < self.last_zxid {
                violations.push(format!(
                    "zxid {zxid:#x} after {:#x} in the answer to {request:?}",
                    self.last_zxid
                ));
            }
            self.last_zxid = self.last_zxid.max(zxid);
            responses.push((zxid, error, payload[16..].to_vec()));
        }
        for text in violations {
            self.report(text);
        }
        Ok(responses)
    }

    fn record(&mut self, register: u32, started: Duration, action: Action, outcome: Outcome) {
        let mut ended = self.shared.started.elapsed();
        match outcome {
            Outcome::Written { stat, .. } => {
                self.shared.acknowledged.fetch_add(1, Ordering::Relaxed);
                self.stats.extend(stat.map(|stat| (register, stat)));
            }
            Outcome::Seen { stat, .. } => {
                self.stats.insert(register, stat);
            }
            Outcome::Unknown => {
                ended = Duration::MAX;
                self.unfenced = Some(self.events.len());
            }
            Outcome::Refused { .. } => {}
        }
        self.events.push(Event { client: self.index, register, started, ended, action, outcome });
    }

    /// Closes the interval in which the last write, if it got no reply, can take effect.
    ///
    /// Each write left open until the end of the history would double the checker's search. But a
    /// session's writes are applied in order: once a later one is acknowledged, the earlier one has
    /// taken effect or never will. The later write changes no register, so it can be retried
    /// through any outage without adding unknown outcomes.
    fn fence(&mut self) -> Result<(), ConnectionLoss> {
        let Some(index) = self.unfenced else { return Ok(()) };
        let error = self.call(&[request::set_data(REGISTERS, Some(b"fence"), -1)])?[0].1;
        if error != 0 {
            self.report(format!("error {error} for a fence"));
            return Err(ConnectionLoss);
        }
        self.events[index].ended = self.shared.started.elapsed();
        self.unfenced = None;
        Ok(())
    }

    fn make_ephemeral(&mut self) -> Result<(), ConnectionLoss> {
        let session = self.session.as_ref().map_or(0, |session| session.id);
        let path = format!("/ephemeral/{}-{session:x}", self.index);
        let response =
            self.call(&[request::create_as(op::CREATE, &path, Some(b"e"), &open(), 1)])?;
        match response[0] {
            (zxid, 0, _) => self.summary.ephemeral = Some((path, zxid)),
            // The answer to an earlier try was lost; this one's zxid is later.
            (_, NODE_EXISTS, _) => self.summary.ephemeral = Some((path, 0)),
            (_, error, _) => {
                self.report(format!("{path}: error {error}"));
                return Err(ConnectionLoss);
            }
        }
        Ok(())
    }

    fn write(&mut self, register: u32, ops: &[Op]) -> Result<(), ConnectionLoss> {
        self.fence()?;
        let value = self.shared.next_value.fetch_add(1, Ordering::Relaxed);
        let action = Action::Write { value, ops: ops.to_vec() };
        let started = self.shared.started.elapsed();
        let outcome =
            self.call(&[write_request(register, value, ops)]).ok().and_then(|responses| {
                let (zxid, error, body) = &responses[0];
                write_outcome(ops, *zxid, *error, body).or_else(|| {
                    self.report(format!(
                        "unexpected reply to {action:?}: zxid {zxid:#x}, error {error}, body {}",
                        hex(body)
                    ));
                    None
                })
            });
        self.record(register, started, action, outcome.clone().unwrap_or(Outcome::Unknown));
        outcome.map(drop).ok_or(ConnectionLoss)
    }

    fn read(&mut self, register: u32, is_synced: bool) -> Result<(), ConnectionLoss> {
        let started = self.shared.started.elapsed();
        let path = register_path(register);
        let mut requests = vec![request::read(op::DATA, &path, false)];
        if is_synced {
            requests.insert(0, request::path(op::SYNC, &path));
        }
        let responses = self.call(&requests)?;
        let action = Action::Read { is_synced };
        for (_, error, body) in &responses {
            if *error != 0 {
                self.report(format!("error {error} for {action:?}"));
                return Err(ConnectionLoss);
            }
            if body.is_empty() {
                self.report(format!("an empty answer to {action:?}"));
                return Err(ConnectionLoss);
            }
        }
        let mut reader = Reader::new(&responses[responses.len() - 1].2);
        let value = reader
            .buffer()
            .ok()
            .flatten()
            .and_then(|bytes| std::str::from_utf8(bytes).ok()?.parse().ok());
        let (Some(value), Ok(stat)) = (value, stat_of(&mut reader)) else {
            self.report(format!("unreadable answer to {action:?}"));
            return Err(ConnectionLoss);
        };
        self.record(register, started, action, Outcome::Seen { value, stat });
        Ok(())
    }
}

fn write_request(register: u32, value: u64, ops: &[Op]) -> Request {
    let path = register_path(register);
    let text = value.to_string();
    let data = Some(text.as_bytes());
    let part = |part: &Op| match *part {
        Op::SetData { version } => request::set_data(&path, data, version.unwrap_or(-1)),
        Op::Create => {
            request::create_as(op::CREATE, &format!("{path}/"), data, &open(), SEQUENTIAL)
        }
        Op::Delete { sequence } => request::delete(&child_path(register, sequence), -1),
    };
    match ops {
        [only] => part(only),
        _ => request::multi(op::MULTI, &ops.iter().map(part).collect::<Vec<_>>()),
    }
}

/// Decodes the reply to a write. Returns `None` if it is malformed, has an unexpected error, or has
/// a Stat with another zxid.
fn write_outcome(ops: &[Op], zxid: i64, mut error: i32, body: &[u8]) -> Option<Outcome> {
    let mut reader = Reader::new(body);
    let mut stat = None;
    let mut sequence = None;
    for op in ops {
        if error != 0 {
            break;
        }
        // Each result of a multi has a header of 9 bytes. If the multi failed, all have type -1,
        // and those before the failed operation have error 0.
        if ops.len() > 1 && reader.take(9).ok()?.starts_with(&(-1i32).to_be_bytes()) {
            error = reader.int().ok()?;
            continue;
        }
        match op {
            Op::SetData { .. } => {
                stat = Some(stat_of(&mut reader).ok().filter(|stat| stat.mzxid == zxid)?);
            }
            Op::Create => {
                let path = std::str::from_utf8(reader.buffer().ok()??).ok()?;
                sequence = Some(path.rsplit_once('/')?.1.parse().ok()?);
            }
            Op::Delete { .. } => {}
        }
    }
    match error {
        0 => Some(Outcome::Written { zxid, stat, sequence }),
        BAD_VERSION | NO_NODE => Some(Outcome::Refused { zxid, error }),
        _ => None,
    }
}

fn stat_of(reader: &mut Reader) -> Result<Stat, Truncated> {
    reader.long()?; // czxid
    let mzxid = reader.long()?;
    reader.take(16)?; // ctime, mtime
    let version = reader.int()?;
    let cversion = reader.int()?;
    reader.take(16)?; // aversion, ephemeralOwner, dataLength
    let num_children = reader.int()?;
    reader.long()?; // pzxid
    Ok(Stat { mzxid, version, cversion, num_children })
}

/// Reads on one member, through its own port and after a sync, everything that the history says
/// must be there.
///
/// # Errors
/// All that is missing or wrong, in words.
pub fn lost_writes_on_server(address: SocketAddr, history: &History) -> Vec<String> {
    lost_writes_in_tree(address, &crate::servers::ensemble::read_tree(address), history)
}

/// As [`lost_writes_on_server`], with a tree that was already read from that member.
pub fn lost_writes_in_tree(address: SocketAddr, tree: &Tree, history: &History) -> Vec<String> {
    let mut errors = wrong_children(address, tree, history);
    // Of each register: the last acknowledged write, and what else may be there.
    let mut last: BTreeMap<u32, (i64, u64)> = BTreeMap::new();
    let mut unknown: BTreeMap<u32, BTreeSet<u64>> = BTreeMap::new();
    for event in history.events.iter().filter(|event| event.action.sets_data()) {
        match (&event.action, &event.outcome) {
            (Action::Write { value, .. }, Outcome::Written { zxid, .. }) => {
                let entry = last.entry(event.register).or_insert((0, 0));
                *entry = (*entry).max((*zxid, *value));
            }
            (Action::Write { value, .. }, Outcome::Unknown) => {
                unknown.entry(event.register).or_default().insert(*value);
            }
            _ => {}
        }
    }
    for register in 0..history.registers {
        let path = register_path(register);
        let Some(bytes) = tree.get(&path) else {
            errors.push(format!("{address}: {path} is not there"));
            continue;
        };
        let mut reader = Reader::new(bytes);
        let value = reader
            .buffer()
            .ok()
            .flatten()
            .and_then(|data| std::str::from_utf8(data).ok()?.parse::<u64>().ok());
        let mzxid = stat_of(&mut reader).map_or(-1, |stat| stat.mzxid);
        let (last_zxid, last_value) = last.get(&register).copied().unwrap_or((0, 0));
        let is_last = value == Some(last_value) && (mzxid == last_zxid || last_value == 0);
        let is_unknown = mzxid > last_zxid
            && value.is_some_and(|value| {
                unknown.get(&register).is_some_and(|set| set.contains(&value))
            });
        if !is_last && !is_unknown {
            errors.push(format!(
                "{address}: {path} has {value:?} of {mzxid:#x}; the last acknowledged write was \
                 {last_value} with {last_zxid:#x}"
            ));
        }
    }
    for summary in &history.summaries {
        if let Some((path, zxid)) = &summary.ephemeral {
            let czxid = tree.get(path).map(|bytes| data_and_czxid(bytes).1);
            if czxid.is_none() || (*zxid != 0 && czxid != Some(*zxid)) {
                errors.push(format!("{address}: {path} created with {zxid:#x}: {czxid:x?}"));
            }
        }
    }
    errors
}

/// Compares the children of the registers with the acknowledged creates and deletes.
fn wrong_children(address: SocketAddr, tree: &Tree, history: &History) -> Vec<String> {
    // Data and czxid by path; `None` for a deleted child.
    let mut expected = BTreeMap::new();
    let mut maybe_deleted = BTreeSet::new();
    for event in &history.events {
        let Action::Write { value, ops } = &event.action else { continue };
        let path = |sequence: &i32| child_path(event.register, *sequence);
        for op in ops {
            match (op, &event.outcome) {
                (Op::Create, Outcome::Written { zxid, sequence: Some(sequence), .. }) => {
                    let child = (value.to_string().into_bytes(), *zxid);
                    expected.entry(path(sequence)).or_insert(Some(child));
                }
                (Op::Delete { sequence }, Outcome::Written { .. }) => {
                    expected.insert(path(sequence), None);
                }
                (Op::Delete { sequence }, Outcome::Unknown) => {
                    maybe_deleted.insert(path(sequence));
                }
                _ => {}
            }
        }
    }
    let mut errors = Vec::new();
    for (path, child) in expected {
        let found = tree.get(&path).map(|bytes| data_and_czxid(bytes));
        if found != child && (found.is_some() || !maybe_deleted.contains(&path)) {
            errors.push(format!("{address}: {path}: expected {child:x?}, found {found:x?}"));
        }
    }
    errors
}

fn data_and_czxid(bytes: &[u8]) -> (Vec<u8>, i64) {
    let mut reader = Reader::new(bytes);
    let data = reader.buffer().ok().flatten().unwrap_or_default().to_vec();
    (data, reader.long().unwrap_or(-1))
}
