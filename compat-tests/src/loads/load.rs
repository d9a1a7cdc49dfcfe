//! Runs a write load whose result can be checked after the server has crashed.
//!
//! Each client owns a subtree and a session, and keeps many writes in flight. Writes of a session
//! take effect in the order of sending, so a client's subtree must equal the result of its first n
//! writes, where n is at least the number of acknowledged ones: none of these is missing, repeated
//! or out of order. The tests themselves kill servers and fill disks.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use oxkeeper_testkit::{Rng, SetOnDrop, TIMEOUT, Wait};

use crate::clients::client::{Client, Session};
use crate::clients::connection::{Connection, ReceiveError};
use crate::clients::wire::{
    Reader, ReplyHeader, Request, multi_errors, op, open, reply_header, request,
};

/// ZooKeeper's SystemError, the reply of a server whose log has no space.
pub const SYSTEM_ERROR: i32 = -1;
const NO_NODE: i32 = -101;
const BAD_VERSION: i32 = -103;
const NODE_EXISTS: i32 = -110;
/// Most children of a client, which keeps checks after each restart short.
const MAX_CHILDREN: usize = 60;
/// Session timeout of the clients, longer than any restart. Milliseconds.
const LONG_TIMEOUT_MS: i32 = 60_000;
/// Session timeout of abandoned sessions, the least that the tests' servers grant. Milliseconds.
pub const SHORT_TIMEOUT_MS: i32 = 1000;

/// A write. Paths are relative to the client's node.
#[derive(Clone, Debug)]
enum Op {
    Create(String, String),
    Ephemeral(String),
    Sequential(String),
    /// Sets the data of the client's node; the version is the condition, or -1.
    Set(String, i32),
    Delete(String),
    Multi(Vec<Op>),
    CloseSession,
}

/// Expected state of a child.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Node {
    data: Vec<u8>,
    version: i32,
    is_ephemeral: bool,
}

/// Expected state of a client's subtree.
#[derive(Clone, Debug, Default)]
struct Model {
    exists: bool,
    data: Vec<u8>,
    version: i32,
    /// Children created so far, which numbers the sequential ones.
    creates: i32,
    children: BTreeMap<String, Node>,
    /// Zxid of the last acknowledged write of each node's data; absent after a write without a
    /// reply.
    zxids: BTreeMap<String, i64>,
}

impl Model {
    /// The cversion in the Stat, which counts creations and deletions.
    fn cversion(&self) -> i32 {
        self.creates.wrapping_mul(2).wrapping_sub(self.children.len() as i32)
    }

    /// The error that the write must return in this state.
    fn expected_error(&self, op: &Op) -> i32 {
        match op {
            Op::Create(name, _) if name.is_empty() => {
                if self.exists {
                    NODE_EXISTS
                } else {
                    0
                }
            }
            Op::CloseSession => 0,
            _ if !self.exists => NO_NODE,
            Op::Create(name, _) | Op::Ephemeral(name) => {
                if self.children.contains_key(name) {
                    NODE_EXISTS
                } else {
                    0
                }
            }
            Op::Sequential(_) => 0,
            Op::Set(_, version) => {
                if *version == -1 || *version == self.version {
                    0
                } else {
                    BAD_VERSION
                }
            }
            Op::Delete(name) => {
                if self.children.contains_key(name) {
                    0
                } else {
                    NO_NODE
                }
            }
            // The parts of these multis are independent.
            Op::Multi(parts) => parts
                .iter()
                .map(|part| self.expected_error(part))
                .find(|error| *error != 0)
                .unwrap_or(0),
        }
    }

    /// Applies the write if it must succeed, and returns the expected error. `zxid` comes from the
    /// reply, if there is one.
    fn apply(&mut self, op: &Op, zxid: Option<i64>) -> i32 {
        let error = self.expected_error(op);
        if error != 0 {
            return error;
        }
        let mut touched = None;
        match op {
            Op::Create(name, data) if name.is_empty() => {
                (self.exists, self.data) = (true, data.as_bytes().to_vec());
                touched = Some(String::new());
            }
            Op::Create(name, data) => touched = Some(self.add(name.clone(), data, false)),
            Op::Ephemeral(name) => touched = Some(self.add(name.clone(), "d", true)),
            Op::Sequential(name) => {
                touched = Some(self.add(format!("{name}{:010}", self.creates), "d", false))
            }
            Op::Set(data, _) => {
                self.data = data.as_bytes().to_vec();
                self.version += 1;
                touched = Some(String::new());
            }
            Op::Delete(name) => {
                self.children.remove(name);
                self.zxids.remove(name);
            }
            Op::Multi(parts) => parts.iter().for_each(|part| {
                self.apply(part, zxid);
            }),
            Op::CloseSession => self.children.retain(|name, node| {
                if node.is_ephemeral {
                    self.zxids.remove(name);
                }
                !node.is_ephemeral
            }),
        }
        if let Some(name) = touched {
            match zxid {
                Some(zxid) => self.zxids.insert(name, zxid),
                None => self.zxids.remove(&name),
            };
        }
        0
    }

    fn add(&mut self, name: String, data: &str, is_ephemeral: bool) -> String {
        self.creates += 1;
        self.children.insert(
            name.clone(),
            Node { data: data.as_bytes().to_vec(), version: 0, is_ephemeral },
        );
        name
    }
}

/// One session of the load, with its writes in flight and its model.
struct Worker {
    name: String,
    random: Rng,
    session: Option<Session>,
    /// State after the acknowledged writes.
    model: Model,
    /// State after all sent writes, which determines the next ones.
    projected: Model,
    /// Writes without a reply, oldest first.
    unanswered: VecDeque<(i32, Op)>,
    next_xid: i32,
    next_number: u64,
    last_zxid: i64,
    acknowledged: u64,
    refused: u64,
    zxids: Vec<i64>,
    can_close: bool,
}

impl Worker {
    fn path(&self, name: &str) -> String {
        if name.is_empty() { self.name.clone() } else { format!("{}/{name}", self.name) }
    }

    fn next_op(&mut self) -> Op {
        self.next_number += 1;
        let number = self.next_number;
        let model = &self.projected;
        if !model.exists {
            return Op::Create(String::new(), format!("base {number}"));
        }
        let any = |random: &mut Rng, model: &Model| {
            let at = random.usize(..model.children.len());
            model.children.keys().nth(at).expect("within").clone()
        };
        if model.children.len() >= MAX_CHILDREN {
            return Op::Delete(any(&mut self.random, model));
        }
        match self.random.u64(..100) {
            0..20 => Op::Create(format!("n{number}"), "x".repeat(self.random.usize(..300))),
            20..50 => Op::Set(format!("set {number} {}", "y".repeat(self.random.usize(..500))), -1),
            50..60 => Op::Set(format!("versioned {number}"), model.version),
            60..70 => Op::Sequential("s-".to_owned()),
            70..80 => Op::Ephemeral(format!("e{number}")),
            80..86 => Op::Multi(vec![
                Op::Create(format!("m{number}"), "m".to_owned()),
                Op::Set(format!("multi {number}"), -1),
            ]),
            86..90 if !model.children.is_empty() => {
                let existing = any(&mut self.random, model);
                Op::Multi(vec![
                    Op::Set(format!("never {number}"), -1),
                    Op::Create(existing, "never".to_owned()),
                ])
            }
            90..99 if !model.children.is_empty() => Op::Delete(any(&mut self.random, model)),
            // Closes are rare, since each is followed by a new session.
            99 if self.can_close && self.random.u64(..8) == 0 => Op::CloseSession,
            _ => Op::Set(format!("other {number}"), -1),
        }
    }

    fn request(&self, op: &Op) -> Request {
        match op {
            Op::Create(name, data) => request::create(&self.path(name), data),
            Op::Ephemeral(name) => {
                request::create_as(op::CREATE, &self.path(name), Some(b"d"), &open(), 1)
            }
            Op::Sequential(name) => {
                request::create_as(op::CREATE, &self.path(name), Some(b"d"), &open(), 2)
            }
            Op::Set(data, version) => {
                request::set_data(&self.name, Some(data.as_bytes()), *version)
            }
            Op::Delete(name) => request::delete(&self.path(name), -1),
            Op::Multi(parts) => request::multi(
                op::MULTI,
                &parts.iter().map(|part| self.request(part)).collect::<Vec<_>>(),
            ),
            Op::CloseSession => request::without_body(op::CLOSE_SESSION),
        }
    }

    /// Writes until the connection ends or `stop` is set; then waits for the remaining replies.
    fn run(&mut self, address: SocketAddr, depth: usize, stop: &AtomicBool, progress: &AtomicU64) {
        assert!(self.unanswered.is_empty(), "call verify() after the last run");
        self.projected = self.model.clone();
        while !stop.load(Ordering::Relaxed) {
            let known = self.session.clone();
            let Some(Client { mut connection, session, .. }) =
                Client::try_connect_with(address, known.as_ref(), LONG_TIMEOUT_MS)
            else {
                return self.assert_session_not_lost(address, known.as_ref());
            };
            assert!(
                known.is_none_or(|known| known == session),
                "{}: the server resumed another session",
                self.name
            );
            self.session = Some(session);
            self.next_xid = 1;
            if self.run_pipeline(&mut connection, depth, stop, progress).is_err() {
                return;
            }
        }
    }

    /// Panics if the server is running but does not know the session.
    fn assert_session_not_lost(&self, address: SocketAddr, known: Option<&Session>) {
        if let Some(known) = known
            && Client::try_connect(address).is_some()
        {
            panic!("{}: session {:#x} cannot be resumed", self.name, known.id);
        }
    }

    /// Sends writes until the session is closed (`Ok`), or until the connection ends or all replies
    /// have arrived after `stop` (`Err`).
    fn run_pipeline(
        &mut self,
        connection: &mut Connection,
        depth: usize,
        stop: &AtomicBool,
        progress: &AtomicU64,
    ) -> Result<(), ReceiveError> {
        let mut closing = false;
        loop {
            let mut bytes = Vec::new();
            while self.unanswered.len() < depth && !closing && !stop.load(Ordering::Relaxed) {
                let op = self.next_op();
                closing = matches!(op, Op::CloseSession);
                bytes.extend(self.request(&op).frame(self.next_xid));
                self.projected.apply(&op, None);
                self.unanswered.push_back((self.next_xid, op));
                self.next_xid += 1;
            }
            if !bytes.is_empty() {
                connection.send(&bytes);
            }
            if self.unanswered.is_empty() {
                return Err(ReceiveError::Closed);
            }
            let payload = match connection.receive(TIMEOUT) {
                Ok(payload) => payload,
                Err(ReceiveError::Timeout) => {
                    panic!("{}: no reply to {:?}", self.name, self.unanswered.front())
                }
                Err(ReceiveError::Closed) => return Err(ReceiveError::Closed),
            };
            let closed = self.reply(&payload);
            progress.fetch_add(1, Ordering::Relaxed);
            if closed {
                return Ok(());
            }
        }
    }

    /// Checks the reply to the oldest write in flight. Returns whether it closed the session.
    fn reply(&mut self, payload: &[u8]) -> bool {
        let ReplyHeader { xid, zxid, error } = reply_header(payload).expect("a reply header");
        let (expected, op) = self.unanswered.pop_front().expect("no reply without a request");
        assert_eq!(xid, expected, "{}: replies come in order", self.name);
        if error == SYSTEM_ERROR {
            self.refused += 1;
            return false;
        }
        assert!(zxid > self.last_zxid, "{}: zxid {zxid:#x} after {:#x}", self.name, self.last_zxid);
        self.last_zxid = zxid;
        self.zxids.push(zxid);
        self.acknowledged += 1;
        let number = self.model.creates;
        let expected_error = self.model.apply(&op, Some(zxid));
        match &op {
            Op::Multi(_) => {
                let failed = multi_errors(payload).iter().any(|error| *error != 0);
                assert_eq!(
                    failed,
                    expected_error != 0,
                    "{}: {op:?}: {:?}",
                    self.name,
                    multi_errors(payload)
                );
            }
            Op::Sequential(name) => {
                let path = Reader::new(&payload[16..])
                    .buffer()
                    .ok()
                    .flatten()
                    .map(|path| String::from_utf8_lossy(path).into_owned());
                assert_eq!(path, Some(self.path(&format!("{name}{number:010}"))), "{}", self.name);
            }
            _ => assert_eq!(error, expected_error, "{}: {op:?}", self.name),
        }
        if matches!(op, Op::CloseSession) {
            self.session = None;
            return true;
        }
        false
    }

    /// Reads the client's subtree and finds out how many of the writes without a reply took effect.
    fn verify(&mut self, reader: &mut Client) {
        let subtree =
            read_subtree(reader, &self.name, self.session.as_ref().map(|session| session.id));
        let unanswered = self.unanswered.len();
        let acknowledged = self.model.clone();
        let mut has_closed_session = false;
        loop {
            if Subtree::of(&self.model) == subtree.without_zxids() {
                break;
            }
            let Some((_, op)) = self.unanswered.pop_front() else {
                panic!(
                    "{}: the subtree does not equal the acknowledged writes plus some of the \
                     {unanswered} without a reply.\nfound: {subtree:?}\nacknowledged: \
                     {acknowledged:?}",
                    self.name
                );
            };
            has_closed_session |= matches!(op, Op::CloseSession);
            self.model.apply(&op, None);
        }
        if has_closed_session || self.may_have_closed(&subtree) {
            self.session = None;
        }
        self.unanswered.clear();
        for (name, zxid) in &self.model.zxids {
            assert_eq!(
                subtree.zxids.get(name),
                Some(zxid),
                "{}: zxid of the last write of {name:?}",
                self.name
            );
        }
        for (name, zxid) in &subtree.zxids {
            let is_acknowledged = self.model.zxids.contains_key(name);
            assert!(
                is_acknowledged || *zxid > self.last_zxid,
                "{}: {name:?} was not acknowledged and has zxid {zxid:#x}",
                self.name
            );
        }
        self.model.zxids = subtree.zxids;
    }

    /// Returns whether the writes without a reply end with a close that would have left the subtree
    /// as it is. Such a session has no ephemerals, so the client can continue with a new one.
    fn may_have_closed(&self, subtree: &Subtree) -> bool {
        let mut model = self.model.clone();
        for (_, op) in &self.unanswered {
            model.apply(op, None);
        }
        matches!(self.unanswered.back(), Some((_, Op::CloseSession)))
            && Subtree::of(&model) == subtree.without_zxids()
    }
}

/// A client's subtree as a server returns it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Subtree {
    exists: bool,
    data: Vec<u8>,
    version: i32,
    cversion: i32,
    children: BTreeMap<String, Node>,
    zxids: BTreeMap<String, i64>,
}

impl Subtree {
    fn of(model: &Model) -> Subtree {
        Subtree {
            exists: model.exists,
            data: model.data.clone(),
            version: model.version,
            cversion: model.cversion(),
            children: model.children.clone(),
            zxids: BTreeMap::new(),
        }
    }

    fn without_zxids(&self) -> Subtree {
        Subtree { zxids: BTreeMap::new(), ..self.clone() }
    }
}

struct Stat {
    mzxid: i64,
    version: i32,
    cversion: i32,
    owner: i64,
}

fn stat(reader: &mut Reader) -> Stat {
    let mut read = || {
        reader.long()?;
        let mzxid = reader.long()?;
        reader.take(16)?;
        let version = reader.int()?;
        let cversion = reader.int()?;
        reader.int()?;
        let owner = reader.long()?;
        reader.take(16)?;
        Ok::<_, crate::clients::wire::Truncated>(Stat { mzxid, version, cversion, owner })
    };
    read().expect("a Stat")
}

fn read_subtree(client: &mut Client, base: &str, session: Option<i64>) -> Subtree {
    let replies = client.call_all(&[
        request::read(op::DATA, base, false),
        request::read(op::CHILDREN, base, false),
    ]);
    if replies[0].error == NO_NODE {
        return Subtree::default();
    }
    let mut body = Reader::new(replies[0].body());
    let mut subtree = Subtree {
        exists: true,
        data: body.buffer().expect("data").unwrap_or_default().to_vec(),
        ..Subtree::default()
    };
    let base_stat = stat(&mut body);
    (subtree.version, subtree.cversion) = (base_stat.version, base_stat.cversion);
    subtree.zxids.insert(String::new(), base_stat.mzxid);
    let names = replies[1].children();
    let requests: Vec<Request> = names
        .iter()
        .map(|name| request::read(op::DATA, &format!("{base}/{name}"), false))
        .collect();
    for (name, reply) in names.into_iter().zip(client.call_all_ok(&requests)) {
        let mut body = Reader::new(reply.body());
        let data = body.buffer().expect("data").unwrap_or_default().to_vec();
        let stat = stat(&mut body);
        assert!(
            stat.owner == 0 || Some(stat.owner) == session,
            "{base}/{name} belongs to {:#x}, not {session:x?}",
            stat.owner
        );
        subtree.zxids.insert(name.clone(), stat.mzxid);
        subtree
            .children
            .insert(name, Node { data, version: stat.version, is_ephemeral: stat.owner != 0 });
    }
    subtree
}

/// Waits until a running [`Load`] has this number of replies.
#[track_caller]
pub fn wait_for_replies(progress: &AtomicU64, replies: u64) {
    Wait::DEFAULT.every(Duration::from_millis(1)).for_ok(format!("{replies} replies"), || {
        let count = progress.load(Ordering::Relaxed);
        if count >= replies { Ok(()) } else { Err(count) }
    });
}

/// A session without a client, known by its ephemeral node.
struct AbandonedSession {
    path: String,
    has_expired: bool,
}

/// The clients of a load with their expected state.
pub struct Load {
    clients: Vec<Worker>,
    abandoned: Vec<AbandonedSession>,
    /// Highest zxid in any reply.
    max_zxid: i64,
    seen_zxids: BTreeSet<i64>,
    depth: usize,
}

impl Load {
    /// Creates a load of `clients` sessions with up to `depth` writes in flight each.
    pub fn new(clients: usize, depth: usize, seed: u64) -> Load {
        let client = |index: usize| Worker {
            name: format!("/client{index}"),
            random: Rng::with_seed(seed.wrapping_mul(1000).wrapping_add(index as u64)),
            session: None,
            model: Model::default(),
            projected: Model::default(),
            unanswered: VecDeque::new(),
            next_xid: 1,
            next_number: 0,
            last_zxid: 0,
            acknowledged: 0,
            refused: 0,
            zxids: Vec::new(),
            can_close: index.is_multiple_of(2),
        };
        Load {
            clients: (0..clients).map(client).collect(),
            abandoned: Vec::new(),
            max_zxid: 0,
            seen_zxids: BTreeSet::new(),
            depth,
        }
    }

    /// Writes acknowledged so far.
    pub fn acknowledged(&self) -> u64 {
        self.clients.iter().map(|client| client.acknowledged).sum()
    }

    /// Writes refused so far because the disk was full.
    pub fn refused(&self) -> u64 {
        self.clients.iter().map(|client| client.refused).sum()
    }

    /// Abandoned sessions whose ephemeral node has been deleted.
    pub fn expired_sessions(&self) -> usize {
        self.abandoned.iter().filter(|abandoned| abandoned.has_expired).count()
    }

    /// Writes on all connections while `during_load` runs, which gets the number of replies so far.
    /// Clients that are still connected then wait for their remaining replies.
    pub fn run(&mut self, address: SocketAddr, during_load: impl FnOnce(&AtomicU64)) {
        let stop = AtomicBool::new(false);
        let progress = AtomicU64::new(0);
        let before = self.max_zxid;
        std::thread::scope(|scope| {
            let _stop = SetOnDrop(&stop);
            for client in &mut self.clients {
                let (stop, progress, depth) = (&stop, &progress, self.depth);
                scope.spawn(move || client.run(address, depth, stop, progress));
            }
            during_load(&progress);
        });
        for client in &mut self.clients {
            for zxid in client.zxids.drain(..) {
                assert!(
                    zxid > before,
                    "{}: zxid {zxid:#x} was assigned again after {before:#x}",
                    client.name
                );
                assert!(
                    self.seen_zxids.insert(zxid),
                    "{}: zxid {zxid:#x} was assigned to two writes",
                    client.name
                );
                self.max_zxid = self.max_zxid.max(zxid);
            }
        }
    }

    /// Abandons a session with an ephemeral node. The server must be running.
    pub fn abandon_session(&mut self, address: SocketAddr) {
        let path = format!("/abandoned{}", self.abandoned.len());
        let mut client = Client::with_session_timeout(address, SHORT_TIMEOUT_MS);
        let zxid = client.call_ok(&request::create_flags(&path, 1)).zxid;
        self.max_zxid = self.max_zxid.max(zxid);
        self.abandoned.push(AbandonedSession { path, has_expired: false });
    }

    /// Compares the expected state with the server's.
    ///
    /// # Panics
    /// At the first difference.
    pub fn verify(&mut self, address: SocketAddr) {
        let mut reader = Client::connect(address);
        self.verify_with(&mut reader);
        reader.send(&request::without_body(op::CLOSE_SESSION));
    }

    /// As [`Load::verify`], with an open session.
    ///
    /// # Panics
    /// At the first difference.
    pub fn verify_with(&mut self, reader: &mut Client) {
        for client in &mut self.clients {
            client.verify(reader);
        }
        for abandoned in &mut self.abandoned {
            let existing = reader.exists(&abandoned.path);
            assert!(
                !(existing && abandoned.has_expired),
                "{} was deleted and exists again",
                abandoned.path
            );
            abandoned.has_expired = !existing;
        }
        assert!(
            reader.last_zxid >= self.max_zxid,
            "the server is at {:#x}, but a reply had {:#x}",
            reader.last_zxid,
            self.max_zxid
        );
        self.max_zxid = reader.last_zxid;
    }

    /// Returns whether any abandoned session still had its node at the last [`Load::verify`].
    pub fn has_unexpired_sessions(&self) -> bool {
        self.abandoned.iter().any(|abandoned| !abandoned.has_expired)
    }
}
