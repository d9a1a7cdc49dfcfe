//! A model of a server, which writes ZooKeeper's files and remembers every state.

use oxkeeper_datadir::{Calendar, restore};
use oxkeeper_history::{Data, Kind, Source, Value};
use oxkeeper_proto::records::{
    CloseSessionTxn, CreateContainerTxn, CreateSessionTxn, CreateTtlTxn, CreateTxn, DeleteTxn,
    ErrorTxn, SetAclTxn, SetDataTxn, StatPersisted, TxnHeader,
};
use oxkeeper_proto::txn::{Txn, encode};
use oxkeeper_proto::{AclEntry, AclList, Record as _, SessionId, Write as _, Zxid, acl};
use oxkeeper_store::format::log::{FILE_HEADER, write_record};
use oxkeeper_store::names::{self, Compression};
use oxkeeper_store::snapshot::{SnapshotEnd, SnapshotWriter};
use oxkeeper_store::{Directories, RealDisk};
use oxkeeper_testkit::Rng;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write as _;
use std::path::PathBuf;
use std::sync::LazyLock;

/// The first one is open, and has the id -1 in snapshots.
static ACLS: LazyLock<Vec<AclList>> = LazyLock::new(|| {
    let of = |perms| AclList::from([AclEntry { perms, scheme: "ip".into(), id: "::1".into() }]);
    [acl::open()].into_iter().chain((1..6).map(of)).collect()
});

#[derive(Clone, Debug)]
pub(crate) struct Node {
    data: Option<Vec<u8>>,
    acl: usize,
    kind: Kind,
    stat: StatPersisted,
}

impl Node {
    fn value(&self) -> Value {
        let data = self.data.as_deref().map_or(Data::Null, |data| Data::Bytes(data.into()));
        Value { data, acl: Some(ACLS[self.acl].clone()) }
    }

    pub(crate) fn exported(&self) -> oxkeeper_history::Node {
        let next_sequence = self.stat.cversion;
        oxkeeper_history::Node { value: self.value(), kind: self.kind, next_sequence }
    }
}

type State = BTreeMap<String, Node>;

#[derive(Debug)]
pub(crate) struct Change {
    pub session: SessionId,
    pub name: &'static str,
    pub path: String,
    pub before: Option<Value>,
    pub after: Option<Value>,
}

/// A write of a client.
#[derive(Clone)]
pub(crate) enum Write {
    Create(String, Option<Vec<u8>>, usize, Kind),
    Set(String, Option<Vec<u8>>),
    SetAcl(String, usize),
    Delete(String),
}

pub(crate) struct Server {
    directory: tempfile::TempDir,
    /// The state after each committed transaction, and its changes.
    pub states: BTreeMap<Zxid, State>,
    pub changes: BTreeMap<Zxid, Vec<Change>>,
    /// The number of sessions so far. The last two are open.
    pub sessions: i64,
    pub clock_ms: i64,
    next: Zxid,
    /// The zxids in each log. The newest takes further records unless it `is_rolled`.
    logs: Vec<Vec<Zxid>>,
    is_rolled: bool,
    is_partitioned: bool,
    last_record: Vec<u8>,
    /// The zxid of each snapshot, with the one from which it is exact.
    snapshots: BTreeMap<Zxid, Zxid>,
}

fn parent_of(path: &str) -> &str {
    path.rsplit_once('/').map(|(parent, _)| parent).filter(|path| !path.is_empty()).unwrap_or("/")
}

fn children<'a>(state: &'a State, parent: &'a str) -> impl Iterator<Item = &'a String> {
    state.keys().filter(move |path| *path != "/" && parent_of(path) == parent)
}

impl Server {
    pub(crate) fn new() -> Self {
        let root = Node { data: None, acl: 0, kind: Kind::Persistent, stat: Default::default() };
        let mut server = Self {
            directory: tempfile::tempdir().unwrap(),
            states: [(Zxid::ZERO, [("/".to_owned(), root)].into())].into(),
            changes: BTreeMap::new(),
            sessions: 2,
            clock_ms: 0,
            next: Zxid(1),
            logs: Vec::new(),
            is_rolled: true,
            is_partitioned: false,
            last_record: Vec::new(),
            snapshots: BTreeMap::new(),
        };
        fs::create_dir(server.path("")).unwrap();
        server.snapshot(&mut Rng::with_seed(0), 0);
        server
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(names::VERSION_DIRECTORY).join(name)
    }

    pub(crate) fn source(&self) -> Source {
        Source::new(self.path(""), self.path(""))
    }

    fn last(&self) -> (Zxid, &State) {
        self.states.last_key_value().map(|(zxid, state)| (*zxid, state)).unwrap()
    }

    pub(crate) fn is_logged(&self, zxid: Zxid) -> bool {
        self.logs.iter().any(|log| log.contains(&zxid))
    }

    /// Returns whether a snapshot and the logs behind it lead to a state.
    pub(crate) fn has_state(&self, zxid: Zxid) -> bool {
        self.snapshots.iter().any(|(name, exact)| {
            *exact <= zxid
                && self.states.range(*name..=zxid).all(|(z, _)| z == name || self.is_logged(*z))
        })
    }

    /// Gives a transaction the next zxid, and logs it unless this server is cut off.
    pub(crate) fn log(&mut self, session: i64, cxid: i32, txn: &Txn<'_>) -> Zxid {
        let zxid = self.next;
        (self.next, self.clock_ms) = (zxid.next(), self.clock_ms + 1000);
        let (time, kind) = (self.clock_ms, txn.op().0);
        let header = TxnHeader { client_id: session, cxid, zxid: zxid.0, time, kind };
        if !self.is_partitioned {
            if std::mem::take(&mut self.is_rolled) {
                fs::write(self.path(&names::log_name(zxid)), FILE_HEADER).unwrap();
                self.logs.push(Vec::new());
            }
            self.logs.last_mut().unwrap().push(zxid);
            self.last_record.clear();
            write_record(&mut self.last_record, &encode(&header, txn, None));
            self.repeat_last_record();
        }
        zxid
    }

    pub(crate) fn roll(&mut self) {
        self.is_rolled = true;
    }

    pub(crate) fn repeat_last_record(&mut self) {
        if let Some(log) = self.logs.last().filter(|_| !self.is_rolled) {
            let file = File::options().append(true).open(self.path(&names::log_name(log[0])));
            file.unwrap().write_all(&self.last_record).unwrap();
        }
    }

    /// Commits writes in one transaction. With `fails` it is a multi whose last part fails.
    pub(crate) fn commit(&mut self, session: i64, writes: &[Write], fails: bool) -> Zxid {
        let (mut state, mut changes, mut parts) = (self.last().1.clone(), Vec::new(), Vec::new());
        for write in writes {
            let (txn, change) = execute(&mut state, write, SessionId(session), self.next);
            parts.push(txn);
            changes.push(change);
        }
        if fails {
            parts.push(Txn::Error(ErrorTxn { err: -101 }));
            (state, changes) = (self.last().1.clone(), Vec::new());
        }
        let txn = if parts.len() == 1 { parts.remove(0) } else { Txn::Multi(parts) };
        let zxid = self.log(session, 1, &txn);
        self.states.insert(zxid, state);
        self.changes.insert(zxid, changes);
        zxid
    }

    /// Ends the older session, by its client's request or not, and opens another.
    pub(crate) fn replace_session(&mut self, cxid: i32, lists_paths: bool) {
        let session = SessionId(self.sessions - 1);
        let mut state = self.last().1.clone();
        let owned = state.iter().filter(|(_, node)| node.kind == Kind::Ephemeral(session));
        let paths: Vec<String> = owned.map(|(path, _)| path.clone()).collect();
        let mut delete =
            |path: &String| execute(&mut state, &Write::Delete(path.clone()), session, self.next).1;
        let changes = paths.iter().map(&mut delete).collect();
        let paths2_delete = Some(paths.into_iter().map(|path| Some(path.into())).collect());
        let txn = Txn::CloseSession(lists_paths.then_some(CloseSessionTxn { paths2_delete }));
        let zxid = self.log(session.0, cxid, &txn);
        self.states.insert(zxid, state.clone());
        self.changes.insert(zxid, changes);
        self.sessions += 1;
        let zxid =
            self.log(self.sessions, 0, &Txn::CreateSession(CreateSessionTxn { time_out: 9 }));
        self.states.insert(zxid, state);
    }

    /// Commits a random transaction. There are few paths, so that they are used again and again.
    pub(crate) fn write(&mut self, random: &mut Rng) {
        if random.usize(..8) == 0 {
            return self.replace_session(random.i32(0..2), random.bool());
        }
        let session = self.sessions - random.i64(0..2);
        let (mut state, mut writes) = (self.last().1.clone(), Vec::new());
        let count = if random.usize(..4) == 0 { random.usize(2..5) } else { 1 };
        while writes.len() < count {
            let levels = 0..random.usize(1..4);
            let path: String =
                levels.map(|_| ["/a", "/a", "/b", "/ab"][random.usize(..4)]).collect();
            let data = random.bool().then(|| format!("{}", random.u32(..)).into_bytes());
            let acl = random.usize(..ACLS.len());
            let ephemeral = Kind::Ephemeral(SessionId(session));
            let kinds = [Kind::Persistent, Kind::Container, Kind::Ttl(77), ephemeral];
            let parent = state.get(parent_of(&path));
            let write = match (state.contains_key(&path), random.usize(..4)) {
                (false, _) if parent.is_none_or(|node| matches!(node.kind, Kind::Ephemeral(_))) => {
                    continue;
                }
                (false, kind) => Write::Create(path, data, acl, kinds[kind]),
                (true, 0) if count == 1 => Write::SetAcl(path, acl),
                (true, 1 | 2) if children(&state, &path).next().is_none() => Write::Delete(path),
                (true, _) => Write::Set(path, data),
            };
            execute(&mut state, &write, SessionId(session), self.next);
            writes.push(write);
        }
        self.commit(session, &writes, count > 1 && random.usize(..3) == 0);
    }

    /// Takes a snapshot as Java does, while this many further writes are committed.
    pub(crate) fn snapshot(&mut self, random: &mut Rng, writes: usize) {
        self.snapshot_as(self.last().0, random, writes);
    }

    fn snapshot_as(&mut self, name: Zxid, random: &mut Rng, mut writes: usize) {
        self.roll();
        let mut body = Vec::new();
        body.int(2);
        for session in [self.sessions - 1, self.sessions] {
            body.long(session);
            body.int(9);
        }
        let is_used = |id: &usize| self.last().1.values().any(|node| node.acl == *id);
        let used: Vec<usize> = (1..ACLS.len()).filter(is_used).collect();
        body.int(used.len() as i32);
        for id in used {
            body.long(id as i64);
            acl::write(&mut body, &ACLS[id]);
        }
        let mut waiting = vec!["/".to_owned()];
        while let Some(path) = waiting.pop() {
            for _ in 0..random.usize(..=writes.min(4)) {
                writes -= 1;
                self.write(random);
            }
            let state = self.last().1;
            let Some(node) = state.get(&path) else { continue };
            body.ustring(Some(path.trim_end_matches('/')));
            body.buffer(node.data.as_deref());
            body.long(if node.acl == 0 { -1 } else { node.acl as i64 });
            node.stat.write(&mut body);
            waiting.extend(children(state, &path).cloned());
        }
        body.ustring(Some("/"));
        let exact = name.max(self.last().0);
        let compression = [Compression::None, Compression::Gz, Compression::Snappy];
        let compression = compression[random.usize(..3)];
        let writer = SnapshotWriter::create(&RealDisk::shared(), &self.path(""), name, compression);
        let mut writer = writer.unwrap();
        writer.write_all(&body).unwrap();
        writer.finish(SnapshotEnd { digest: None, last_zxid: Some(exact) }).unwrap();
        self.snapshots.entry(name).or_insert(exact);
    }

    /// Begins an epoch. Some elections fail, and their epochs have no transaction.
    pub(crate) fn elect(&mut self, random: &mut Rng) {
        self.next = Zxid::new(self.next.epoch() + random.u32(1..3), 1);
        self.is_rolled |= random.bool();
    }

    /// Misses transactions, and keeps the old logs beside the leader's snapshot, as Java does.
    pub(crate) fn get_snapshot_from_leader(&mut self, random: &mut Rng) {
        let has_tail = random.bool();
        if has_tail {
            let lost = SetDataTxn { path: Some("/a".into()), data: Some(b"lost"), version: 1 };
            self.log(1, 1, &Txn::SetData(lost));
            self.elect(random);
        }
        self.is_partitioned = true;
        (0..random.usize(..5)).for_each(|_| self.write(random));
        let mut name = self.commit(1, &[Write::Set("/".to_owned(), Some(vec![1]))], false);
        self.is_partitioned = false;
        if random.bool() {
            self.elect(random);
            name = if random.bool() { Zxid(self.next.0 - 1) } else { name };
        }
        self.snapshot_as(name, random, 0);
    }

    /// Keeps two snapshots and the logs that they need.
    pub(crate) fn purge(&mut self) {
        let Some(oldest) = self.snapshots.keys().rev().nth(1).copied() else { return };
        let first = self.logs.iter().rposition(|log| log[0] <= oldest).unwrap_or(0);
        for log in self.logs.drain(..first).collect::<Vec<_>>() {
            fs::remove_file(self.path(&names::log_name(log[0]))).unwrap();
        }
        for entry in fs::read_dir(self.path("")).unwrap() {
            let name = entry.unwrap().file_name().into_string().unwrap();
            if names::snapshot_zxid(&name).is_some_and(|zxid| zxid < oldest) {
                fs::remove_file(self.path(&name)).unwrap();
            }
        }
        self.snapshots.retain(|zxid, _| *zxid >= oldest);
    }

    /// Returns to a state that the files have, with `oxkeeper restore --move-aside`.
    pub(crate) fn restore(&mut self, random: &mut Rng) {
        let known = self.states.keys().copied().filter(|zxid| self.has_state(*zxid));
        let known: Vec<Zxid> = known.collect();
        if known.is_empty() {
            return;
        }
        let zxid = known[random.usize(..known.len())];
        let directories = Directories::single(self.directory.path());
        let mut restored =
            restore::build(&directories, restore::Point::Zxid(zxid), false, &NoCalendar);
        let found = restore::AllowedContent { epochs: true, state: true };
        restore::write(restored.as_mut().unwrap(), &directories, found).unwrap();
        self.states.retain(|known, _| *known <= zxid);
        self.changes.retain(|known, _| *known <= zxid);
        (self.next, self.is_rolled, self.logs) = (zxid.next(), true, Vec::new());
        self.snapshots = [(zxid, zxid)].into();
    }
}

fn execute<'a>(
    state: &mut State,
    write: &'a Write,
    session: SessionId,
    Zxid(zxid): Zxid,
) -> (Txn<'a>, Change) {
    let (Write::Create(name, ..)
    | Write::Set(name, _)
    | Write::SetAcl(name, _)
    | Write::Delete(name)) = write;
    let (path, before) = (Some(name.as_str().into()), state.get(name).map(Node::value));
    let (operation, txn) = match write {
        Write::Create(_, data, acl, kind) => {
            let parent = &mut state.get_mut(parent_of(name)).unwrap().stat;
            (parent.cversion, parent.pzxid) = (parent.cversion + 1, zxid);
            let parent_c_version = parent.cversion;
            let ephemeral_owner = match kind {
                Kind::Persistent => 0,
                Kind::Container => i64::MIN,
                Kind::Ttl(ttl) => 0xff << 56 | ttl,
                Kind::Ephemeral(owner) => owner.0,
            };
            let (czxid, mzxid, pzxid) = (zxid, zxid, zxid);
            let stat = StatPersisted { czxid, mzxid, pzxid, ephemeral_owner, ..Default::default() };
            state.insert(name.clone(), Node { data: data.clone(), acl: *acl, kind: *kind, stat });
            let (data, acl) = (data.as_deref(), Some(acl::to_records(&ACLS[*acl])));
            let ephemeral = matches!(kind, Kind::Ephemeral(_));
            let txn = match *kind {
                Kind::Container => {
                    Txn::CreateContainer(CreateContainerTxn { path, data, acl, parent_c_version })
                }
                Kind::Ttl(ttl) => {
                    Txn::CreateTtl(CreateTtlTxn { path, data, acl, parent_c_version, ttl })
                }
                _ => Txn::Create2(CreateTxn { path, data, acl, ephemeral, parent_c_version }),
            };
            ("create", txn)
        }
        Write::Set(_, data) => {
            let node = state.get_mut(name).unwrap();
            (node.data, node.stat.mzxid) = (data.clone(), zxid);
            node.stat.version += 1;
            let version = node.stat.version;
            ("setData", Txn::SetData(SetDataTxn { path, data: data.as_deref(), version }))
        }
        Write::SetAcl(_, id) => {
            state.get_mut(name).unwrap().acl = *id;
            let acl = Some(acl::to_records(&ACLS[*id]));
            ("setACL", Txn::SetAcl(SetAclTxn { path, acl, version: 1 }))
        }
        Write::Delete(_) => {
            let kind = state.remove(name).unwrap().kind;
            state.get_mut(parent_of(name)).unwrap().stat.pzxid = zxid;
            match kind {
                Kind::Ttl(_) => ("deleteContainer", Txn::DeleteContainer(DeleteTxn { path })),
                _ => ("delete", Txn::Delete(DeleteTxn { path })),
            }
        }
    };
    let after = state.get(name).map(Node::value);
    (txn, Change { session, name: operation, path: name.clone(), before, after })
}

struct NoCalendar;

impl Calendar for NoCalendar {
    fn date(&self, _: i64) -> String {
        String::new()
    }
    fn short_date_long_time(&self, _: i64) -> String {
        String::new()
    }
    fn medium(&self, _: i64) -> String {
        String::new()
    }
}
