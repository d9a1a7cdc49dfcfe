//! Runs a load on an ensemble and records every request and reply in a `History`. Its clients
//! write, read and move between members with their sessions, as real clients do. `verdict` checks
//! the history; `ensemble` controls the members.
//!
//! The clients share a few registers (nodes whose data is set, each value once), and each creates
//! nodes of its own. A client has one request in flight, so each request is known to be
//! acknowledged, refused or undecided.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use oxkeeper_testkit::{Rng, Wait};

use crate::connection::{Connect, Connected, Connection};
use crate::ensemble::POLL;
use crate::load::{Session, header};
use crate::wire::{Reader, Request, Short, op, open, request};

const BAD_VERSION: i32 = -103;
const NODE_EXISTS: i32 = -110;

/// Parent of the registers.
pub const REGISTERS: &str = "/registers";
/// Parent of the nodes that belong to one client.
pub const OWN: &str = "/own";

/// Size and speed of a load.
#[derive(Clone, Debug)]
pub struct Shape {
    pub clients: usize,
    pub registers: u32,
    pub seed: u64,
    /// Requested session timeout. Milliseconds.
    pub session_timeout_ms: i32,
    /// Time without a reply after which a client tries another member.
    pub timeout: Duration,
    /// Delay between two requests of a client.
    pub pause: Duration,
    /// Percentage of requests that create a node.
    pub create_percent: u64,
}

impl Default for Shape {
    fn default() -> Shape {
        Shape {
            clients: 6,
            registers: 4,
            seed: 1,
            session_timeout_ms: 60_000,
            timeout: Duration::from_secs(8),
            pause: Duration::from_millis(3),
            create_percent: 10,
        }
    }
}

/// A client's request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// setData of a register, conditional on the version if there is one.
    Write { register: u32, value: u64, version: Option<i32> },
    /// getData of a register, after a sync if `is_synced`.
    Read { register: u32, is_synced: bool },
    /// Creation of a permanent node that belongs to the client.
    Create { number: u64 },
}

/// Result of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// No reply: the request may take effect before, after or never.
    Unknown,
    Written {
        zxid: i64,
        version: i32,
    },
    /// The register had another version.
    Refused {
        zxid: i64,
    },
    /// Value 0 is the register's initial value.
    Seen {
        value: u64,
        mzxid: i64,
        version: i32,
    },
    Created {
        zxid: i64,
    },
}

/// One request of one client. Times count from the start of the load.
#[derive(Clone, Debug)]
pub struct Event {
    pub client: usize,
    pub begun: Duration,
    /// Time of the reply, or of the client's timeout.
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
}

impl History {
    /// Acknowledged writes.
    pub fn acknowledged(&self) -> usize {
        let is_write = |event: &&Event| {
            matches!(event.outcome, Outcome::Written { .. } | Outcome::Created { .. })
        };
        self.events.iter().filter(is_write).count()
    }
}

pub fn register_path(register: u32) -> String {
    format!("{REGISTERS}/{register}")
}

/// The path of a client's node.
pub fn own_path(client: usize, number: u64) -> String {
    format!("{OWN}/{client}-{number:06}")
}

/// The data of a client's node.
pub fn own_value(client: usize, number: u64) -> String {
    format!("client {client} number {number}")
}

/// State that all clients of a load share.
struct Shared {
    addresses: Mutex<Vec<SocketAddr>>,
    begun: Instant,
    stop: AtomicBool,
    acknowledged: AtomicU64,
    next_value: AtomicU64,
    shape: Shape,
}

/// A running load.
pub struct RecordedLoad {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<(Vec<Event>, ClientSummary)>>,
}

impl RecordedLoad {
    /// Creates the registers and starts the clients, each on another member.
    ///
    /// # Panics
    /// If the registers cannot be created in time.
    pub fn begin(addresses: &[SocketAddr], shape: &Shape) -> RecordedLoad {
        make_registers(addresses, shape);
        let shared = Arc::new(Shared {
            addresses: Mutex::new(addresses.to_vec()),
            begun: Instant::now(),
            stop: AtomicBool::new(false),
            acknowledged: AtomicU64::new(0),
            next_value: AtomicU64::new(1),
            shape: shape.clone(),
        });
        let thread = |index: usize| {
            let shared = Arc::clone(&shared);
            std::thread::spawn(move || Client::new(index, shared).run())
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
        let (begun, before) = (Instant::now(), self.acknowledged());
        let wait = Wait::USUAL.every(Duration::from_millis(5));
        assert!(
            wait.holds(|| self.acknowledged() >= before + more),
            "{} of {more} writes acknowledged: {why}",
            self.acknowledged() - before
        );
        begun.elapsed()
    }

    /// Stops the load once every client has its reply or has timed out.
    ///
    /// # Panics
    /// If a client panicked.
    pub fn end(mut self) -> History {
        self.shared.stop.store(true, Ordering::Relaxed);
        let mut history = History { registers: self.shared.shape.registers, ..History::default() };
        for thread in self.threads.drain(..) {
            let (events, summary) = thread.join().expect("a client of the load panicked");
            history.events.extend(events);
            history.summaries.push(summary);
        }
        history.events.sort_by_key(|event| event.begun);
        history
    }
}

impl Drop for RecordedLoad {
    /// The clients of a failed test must not disturb the next one.
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
    }
}

fn make_registers(addresses: &[SocketAddr], shape: &Shape) {
    let mut paths = vec![REGISTERS.to_owned(), OWN.to_owned(), "/ephemeral".to_owned()];
    paths.extend((0..shape.registers).map(register_path));
    let mut next = 0;
    POLL.for_some("the creation of the registers", || {
        next += 1;
        let (mut connection, _) =
            crate::load::connect(addresses[next % addresses.len()], None, 10_000)?;
        for (xid, path) in (1..).zip(&paths) {
            connection.send(&request::create(path, "0").frame(xid));
            let reply = connection.receive(shape.timeout).ok()?;
            let error = header(&reply).2;
            assert!(error == 0 || error == NODE_EXISTS, "{path}: {error}");
        }
        connection.send(&request::bare(op::CLOSE_SESSION).frame(paths.len() as i32 + 1));
        let _ = connection.receive(shape.timeout);
        Some(())
    });
}

struct Client {
    index: usize,
    shared: Arc<Shared>,
    random: Rng,
    connection: Option<Connection>,
    session: Option<Session>,
    next_member: usize,
    xid: i32,
    last_zxid: i64,
    next_number: u64,
    /// Last known version of each register.
    versions: BTreeMap<u32, i32>,
    events: Vec<Event>,
    summary: ClientSummary,
}

/// The connection ended, or the reply timed out.
struct Lost;

impl Client {
    fn new(index: usize, shared: Arc<Shared>) -> Client {
        let summary = ClientSummary {
            client: index,
            session: 0,
            ephemeral: None,
            expired: Vec::new(),
            reconnections: 0,
            violations: Vec::new(),
        };
        Client {
            index,
            random: Rng::with_seed(shared.shape.seed.wrapping_mul(1000).wrapping_add(index as u64)),
            shared,
            connection: None,
            session: None,
            next_member: index,
            xid: 0,
            last_zxid: 0,
            next_number: 0,
            versions: BTreeMap::new(),
            events: Vec::new(),
            summary,
        }
    }

    fn run(mut self) -> (Vec<Event>, ClientSummary) {
        while !self.shared.stop.load(Ordering::Relaxed) {
            if self.connection.is_none() && self.connect().is_err() {
                std::thread::sleep(Duration::from_millis(50));
                continue;
            }
            if self.step().is_err() {
                self.connection = None;
                self.summary.reconnections += 1;
                continue;
            }
            std::thread::sleep(self.shared.shape.pause);
        }
        self.summary.session = self.session.as_ref().map_or(0, |session| session.id);
        (self.events, self.summary)
    }

    fn report(&mut self, text: String) {
        self.summary.violations.push(format!(
            "client {} at {:?}: {text}",
            self.index,
            self.shared.begun.elapsed()
        ));
    }

    /// Connects to the next member and resumes the session, if there is one.
    fn connect(&mut self) -> Result<(), Lost> {
        let address = {
            let addresses = self.shared.addresses.lock().expect("no client panics with the lock");
            self.next_member += 1;
            addresses[self.next_member % addresses.len()]
        };
        let mut connection = Connection::open(address).map_err(|_| Lost)?;
        let request = Connect {
            timeout_ms: self.shared.shape.session_timeout_ms,
            session: self.session.as_ref().map_or(0, |session| session.id),
            password: Some(
                self.session.as_ref().map_or(vec![0; 16], |session| session.password.clone()),
            ),
            last_zxid_seen: self.last_zxid,
            ..Connect::default()
        };
        connection.send(&request.frame());
        let payload = connection.receive(self.shared.shape.timeout).map_err(|_| Lost)?;
        let answer = Connected::parse(&payload).map_err(|Short| Lost)?;
        if answer.session == 0 {
            // The server reports the session as expired.
            if let Some(session) = self.session.take() {
                self.summary.expired.push(session.id);
                self.summary.ephemeral = None;
            }
            return Err(Lost);
        }
        if let Some(session) = &self.session
            && session.id != answer.session
        {
            self.report(format!("asked for session {:#x}, got {:#x}", session.id, answer.session));
        }
        self.session = Some(Session { id: answer.session, password: answer.password });
        self.connection = Some(connection);
        Ok(())
    }

    fn step(&mut self) -> Result<(), Lost> {
        if self.summary.ephemeral.is_none() {
            self.make_ephemeral()?;
        }
        let register = self.random.u32(..self.shared.shape.registers);
        let creates = self.shared.shape.create_percent;
        match self.random.u64(..100) {
            0..40 => self.write(register, None),
            40..50 => {
                let version = self.versions.get(&register).copied().unwrap_or(0);
                self.write(register, Some(version))
            }
            50..70 => self.read(register, true),
            at if at >= 100 - creates => self.create(),
            _ => self.read(register, false),
        }
    }

    /// Sends requests at once and takes their answers; the header's zxid and error, and the body.
    fn ask(&mut self, requests: &[Request]) -> Result<Vec<(i64, i32, Vec<u8>)>, Lost> {
        let first = self.xid + 1;
        self.xid += requests.len() as i32;
        let frames: Vec<u8> =
            (first..).zip(requests).flat_map(|(xid, request)| request.frame(xid)).collect();
        let timeout = self.shared.shape.timeout;
        let Some(connection) = &mut self.connection else { return Err(Lost) };
        connection.send(&frames);
        let mut answers = Vec::new();
        let mut violations = Vec::new();
        for (expected, request) in (first..).zip(requests) {
            let payload = connection.receive(timeout).map_err(|_| Lost)?;
            let (xid, zxid, error) = header(&payload);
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
            answers.push((zxid, error, payload[16..].to_vec()));
        }
        violations.into_iter().for_each(|text| self.report(text));
        Ok(answers)
    }

    fn note(&mut self, begun: Duration, action: Action, outcome: Outcome) {
        if matches!(outcome, Outcome::Written { .. } | Outcome::Created { .. }) {
            self.shared.acknowledged.fetch_add(1, Ordering::Relaxed);
        }
        self.events.push(Event {
            client: self.index,
            begun,
            ended: self.shared.begun.elapsed(),
            action,
            outcome,
        });
    }

    fn make_ephemeral(&mut self) -> Result<(), Lost> {
        let session = self.session.as_ref().map_or(0, |session| session.id);
        let path = format!("/ephemeral/{}-{session:x}", self.index);
        let answer = self.ask(&[request::create_as(op::CREATE, &path, Some(b"e"), &open(), 1)])?;
        match answer[0] {
            (zxid, 0, _) => self.summary.ephemeral = Some((path, zxid)),
            // The answer to an earlier try was lost; this one's zxid is later.
            (_, NODE_EXISTS, _) => self.summary.ephemeral = Some((path, 0)),
            (_, error, _) => {
                self.report(format!("{path}: error {error}"));
                return Err(Lost);
            }
        }
        Ok(())
    }

    fn write(&mut self, register: u32, version: Option<i32>) -> Result<(), Lost> {
        let value = self.shared.next_value.fetch_add(1, Ordering::Relaxed);
        let action = Action::Write { register, value, version };
        let begun = self.shared.begun.elapsed();
        let text = value.to_string();
        let request = request::set_data(
            &register_path(register),
            Some(text.as_bytes()),
            version.unwrap_or(-1),
        );
        let answer = match self.ask(&[request]) {
            Ok(answer) => answer,
            Err(Lost) => {
                self.note(begun, action, Outcome::Unknown);
                return Err(Lost);
            }
        };
        let (zxid, error, body) = &answer[0];
        match *error {
            0 => {
                let Ok((mzxid, written)) = stat_of(&mut Reader::new(body)) else {
                    self.report(format!("no Stat in the answer to {action:?}"));
                    return Err(Lost);
                };
                if mzxid != *zxid {
                    self.report(format!("{action:?} has zxid {zxid:#x} and its Stat {mzxid:#x}"));
                }
                self.versions.insert(register, written);
                self.note(begun, action, Outcome::Written { zxid: *zxid, version: written });
            }
            BAD_VERSION if version.is_some() => {
                self.versions.remove(&register);
                self.note(begun, action, Outcome::Refused { zxid: *zxid });
            }
            other => {
                self.report(format!("error {other} for {action:?}"));
                // Whatever it means, nothing is known of the write.
                self.note(begun, action, Outcome::Unknown);
                return Err(Lost);
            }
        }
        Ok(())
    }

    fn read(&mut self, register: u32, is_synced: bool) -> Result<(), Lost> {
        let begun = self.shared.begun.elapsed();
        let path = register_path(register);
        let mut requests = vec![request::read(op::DATA, &path, false)];
        if is_synced {
            requests.insert(0, request::path(op::SYNC, &path));
        }
        let answers = self.ask(&requests)?;
        let action = Action::Read { register, is_synced };
        for (_, error, body) in &answers {
            if *error != 0 {
                self.report(format!("error {error} for {action:?}"));
                return Err(Lost);
            }
            if body.is_empty() {
                self.report(format!("an empty answer to {action:?}"));
                return Err(Lost);
            }
        }
        let mut reader = Reader::new(&answers[answers.len() - 1].2);
        let value = reader
            .buffer()
            .ok()
            .flatten()
            .and_then(|bytes| std::str::from_utf8(bytes).ok()?.parse().ok());
        let (Some(value), Ok((mzxid, version))) = (value, stat_of(&mut reader)) else {
            self.report(format!("unreadable answer to {action:?}"));
            return Err(Lost);
        };
        self.versions.insert(register, version);
        self.note(begun, action, Outcome::Seen { value, mzxid, version });
        Ok(())
    }

    fn create(&mut self) -> Result<(), Lost> {
        self.next_number += 1;
        let number = self.next_number;
        let action = Action::Create { number };
        let begun = self.shared.begun.elapsed();
        let request =
            request::create(&own_path(self.index, number), &own_value(self.index, number));
        match self.ask(&[request]) {
            Ok(answer) if answer[0].1 == 0 => {
                self.note(begun, action, Outcome::Created { zxid: answer[0].0 })
            }
            Ok(answer) => {
                self.report(format!("error {} for {action:?}", answer[0].1));
                self.note(begun, action, Outcome::Unknown);
            }
            Err(Lost) => {
                self.note(begun, action, Outcome::Unknown);
                return Err(Lost);
            }
        }
        Ok(())
    }
}

/// mzxid and version of a Stat.
fn stat_of(reader: &mut Reader) -> Result<(i64, i32), Short> {
    reader.long()?;
    let mzxid = reader.long()?;
    reader.take(16)?;
    let version = reader.int()?;
    Ok((mzxid, version))
}

/// Reads on one member, through its own port and after a sync, everything that the history says
/// must be there.
///
/// # Errors
/// All that is missing or wrong, in words.
pub fn missing_on(address: SocketAddr, history: &History) -> Vec<String> {
    let tree = crate::ensemble::tree_of(address);
    let mut wrong = Vec::new();
    // Of each register: the last acknowledged write, and what else may be there.
    let mut last: BTreeMap<u32, (i64, u64)> = BTreeMap::new();
    let mut unknown: BTreeMap<u32, BTreeSet<u64>> = BTreeMap::new();
    for event in &history.events {
        match (&event.action, &event.outcome) {
            (Action::Write { register, value, .. }, Outcome::Written { zxid, .. }) => {
                let entry = last.entry(*register).or_insert((0, 0));
                *entry = (*entry).max((*zxid, *value));
            }
            (Action::Write { register, value, .. }, Outcome::Unknown) => {
                unknown.entry(*register).or_default().insert(*value);
            }
            (Action::Create { number }, Outcome::Created { zxid }) => {
                let path = own_path(event.client, *number);
                let found = tree.get(&path).map(|bytes| data_and_czxid(bytes));
                let wanted = (own_value(event.client, *number).into_bytes(), *zxid);
                if found.as_ref() != Some(&wanted) {
                    wrong.push(format!("{address}: {path} created with {zxid:#x}: {found:?}"));
                }
            }
            _ => {}
        }
    }
    for register in 0..history.registers {
        let path = register_path(register);
        let Some(bytes) = tree.get(&path) else {
            wrong.push(format!("{address}: {path} is not there"));
            continue;
        };
        let mut reader = Reader::new(bytes);
        let value = reader
            .buffer()
            .ok()
            .flatten()
            .and_then(|data| std::str::from_utf8(data).ok()?.parse::<u64>().ok());
        let mzxid = stat_of(&mut reader).map_or(-1, |(mzxid, _)| mzxid);
        let (last_zxid, last_value) = last.get(&register).copied().unwrap_or((0, 0));
        let is_last = value == Some(last_value) && (mzxid == last_zxid || last_value == 0);
        let is_unknown = mzxid > last_zxid
            && value.is_some_and(|value| {
                unknown.get(&register).is_some_and(|set| set.contains(&value))
            });
        if !is_last && !is_unknown {
            wrong.push(format!(
                "{address}: {path} has {value:?} of {mzxid:#x}; the last acknowledged write was \
                 {last_value} with {last_zxid:#x}"
            ));
        }
    }
    for summary in &history.summaries {
        if let Some((path, zxid)) = &summary.ephemeral {
            let czxid = tree.get(path).map(|bytes| data_and_czxid(bytes).1);
            if czxid.is_none() || (*zxid != 0 && czxid != Some(*zxid)) {
                wrong.push(format!("{address}: {path} created with {zxid:#x}: {czxid:x?}"));
            }
        }
    }
    wrong
}

fn data_and_czxid(bytes: &[u8]) -> (Vec<u8>, i64) {
    let mut reader = Reader::new(bytes);
    let data = reader.buffer().ok().flatten().unwrap_or_default().to_vec();
    (data, reader.long().unwrap_or(-1))
}
