//! A second, naive tree that shares no code with `crates/core/tree`. The committed transactions are
//! replayed on it in the order of their zxids, and what clients have observed must agree with
//! it.

mod clickhouse;

pub use clickhouse::ClickHouseCounts;

use crate::client::clickhouse::{Exchange, op};
use crate::observations::{Acl, Answer, Observations, PersistentWatch, Read, Watch, WatchKind};
use crate::trace::trace;
use bytes::Bytes;
use oxkeeper_proto::EventType;
use oxkeeper_proto::records::Stat;
use oxkeeper_proto::txn::{LoggedTxn, Txn};
use oxkeeper_tree::Tree;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

/// The server itself writes below this path.
const SYSTEM_ROOT: &str = "/zookeeper";

struct Node {
    data: Option<Vec<u8>>,
    stat: Stat,
    kind: Kind,
    acl: Acl,
}

/// Whether the leader removes a znode by itself, which no Stat shows.
#[derive(Clone, Copy, Debug)]
enum Kind {
    Regular,
    /// When it has had children and has none.
    Container,
    /// When it has no children and was not set for more milliseconds.
    Ttl(i64),
}

/// A change that watches report.
struct Change {
    zxid: i64,
    kind: EventType,
    path: String,
}

/// The naive tree and its changes.
#[derive(Default)]
pub(crate) struct Model {
    nodes: BTreeMap<String, Node>,
    sessions: BTreeMap<i64, i32>,
    changes: Vec<Change>,
    /// The cases of ClickHouse Keeper's dialect that were checked.
    pub clickhouse_cases: ClickHouseCounts,
}

impl Model {
    /// Replays transactions, the oldest first, and compares each read with the tree at its zxid.
    ///
    /// # Panics
    /// When a client has read something else.
    pub(crate) fn replay<'a>(
        txns: impl Iterator<Item = (i64, &'a Bytes)>,
        clients: &[&Observations],
    ) -> Self {
        let mut model = Self::default();
        let mut reads: Vec<(usize, &Read)> =
            clients.iter().flat_map(|h| h.reads.iter().map(|read| (h.client, read))).collect();
        reads.sort_by_key(|(_, read)| read.zxid);
        let mut reads = reads.into_iter().peekable();

        let mut exchanges: Vec<&Exchange> = clients.iter().flat_map(|h| &h.exchanges).collect();
        // A write comes before the reads that show it.
        exchanges.sort_by_key(|exchange| (exchange.zxid, op::is_read(exchange.op)));
        let mut exchanges = exchanges.into_iter().peekable();

        for (zxid, payload) in txns {
            while let Some((client, read)) = reads.next_if(|(_, read)| read.zxid < zxid) {
                model.check_read(client, read);
            }
            while let Some(read) = exchanges.next_if(|read| read.zxid < zxid) {
                model.check_keeper_read(read);
            }

            let logged = LoggedTxn::read(payload).expect("a transaction");
            trace!("model: {logged:?}");
            match exchanges.next_if(|write| write.zxid == zxid && !op::is_read(write.op)) {
                Some(write) => model.apply_keeper_write(write, &logged),
                None => model.apply(&logged),
            }
        }

        for read in exchanges {
            model.check_keeper_read(read);
        }
        for (client, read) in reads {
            model.check_read(client, read);
        }

        for observations in clients {
            for watch in &observations.watches {
                model.check_watch(observations.client, watch);
            }
            for persistent in &observations.persistent_watches {
                model.check_persistent_watch(observations.client, persistent);
            }
        }
        model
    }

    fn apply(&mut self, logged: &LoggedTxn<'_>) {
        let header = &logged.header;
        match &logged.txn {
            Txn::CreateSession(t) => drop(self.sessions.insert(header.client_id, t.time_out)),
            Txn::CloseSession(_) => {
                self.sessions.remove(&header.client_id);
                let is_own = |node: &Node| node.stat.ephemeral_owner == header.client_id;
                let own: Vec<String> = self
                    .nodes
                    .iter()
                    .filter(|(_, node)| is_own(node))
                    .map(|(path, _)| path.clone())
                    .collect();
                for path in &own {
                    self.delete(path, header.zxid);
                }
            }
            // A transaction takes effect as a whole or not at all.
            Txn::Multi(parts) if parts.iter().any(|part| matches!(part, Txn::Error(_))) => {}
            Txn::Multi(parts) => {
                for part in parts {
                    self.change(part, header.client_id, header.zxid, header.time);
                }
            }
            txn => self.change(txn, header.client_id, header.zxid, header.time),
        }
    }

    fn change(&mut self, txn: &Txn<'_>, session: i64, zxid: i64, time: i64) {
        match txn {
            Txn::Create(t) | Txn::Create2(t) => {
                let owner = if t.ephemeral { session } else { 0 };
                assert!(
                    owner == 0 || self.sessions.contains_key(&owner),
                    "{zxid:#x}: an ephemeral of {owner:#x}, which has ended"
                );
                self.create(text(&t.path), new_node(t.data, &t.acl, owner, zxid, time));
            }
            Txn::CreateContainer(t) => {
                self.create(text(&t.path), new_node(t.data, &t.acl, 0, zxid, time)).kind =
                    Kind::Container;
            }
            Txn::CreateTtl(t) => {
                self.create(text(&t.path), new_node(t.data, &t.acl, 0, zxid, time)).kind =
                    Kind::Ttl(t.ttl);
            }
            Txn::DeleteContainer(t) => {
                let path = text(&t.path);
                let Node { stat, kind, .. } = &self.nodes[path];
                let is_due = match kind {
                    Kind::Regular => false,
                    Kind::Container => stat.cversion > 0,
                    Kind::Ttl(ttl_ms) => time - stat.mtime > *ttl_ms,
                };

                assert!(
                    is_due,
                    "{zxid:#x} at {time} reaps {path}, which is not due: {kind:?} {stat:?}"
                );
                self.delete(path, zxid);
            }
            Txn::Delete(t) => self.delete(text(&t.path), zxid),
            Txn::SetData(t) => {
                let path = text(&t.path);
                let node = self
                    .nodes
                    .get_mut(path)
                    .unwrap_or_else(|| panic!("{zxid:#x} sets {path}, which is not there"));

                node.data = t.data.map(<[u8]>::to_vec);
                let stat = &mut node.stat;
                stat.version += 1;
                assert_eq!(stat.version, t.version, "{zxid:#x}: the version of {path}");
                stat.mzxid = zxid;
                stat.mtime = time;
                stat.data_length = t.data.map_or(0, <[u8]>::len) as i32;
                self.note_change(zxid, EventType::NodeDataChanged, path);
            }
            Txn::SetAcl(t) => {
                let path = text(&t.path);
                let node = self.nodes.get_mut(path).unwrap_or_else(|| {
                    panic!("{zxid:#x} sets the list of {path}, which is not there")
                });
                node.acl = entries(&t.acl);
                node.stat.aversion += 1;
                assert_eq!(
                    node.stat.aversion, t.version,
                    "{zxid:#x}: the version of the list of {path}"
                );
            }
            Txn::Error(_) | Txn::Check(_) | Txn::Reconfig(_) => {}
            other => panic!("{zxid:#x}: nobody asks for {other:?}"),
        }
    }

    fn create(&mut self, path: &str, node: Node) -> &mut Node {
        let zxid = node.stat.czxid;
        let before = self.nodes.insert(path.to_owned(), node);
        assert!(before.is_none(), "{zxid:#x} creates {path}, which is there");
        self.note_change(zxid, EventType::NodeCreated, path);
        self.children_changed(path, 1, zxid);
        self.nodes.get_mut(path).expect("created just now")
    }

    fn delete(&mut self, path: &str, zxid: i64) {
        let node = self
            .nodes
            .remove(path)
            .unwrap_or_else(|| panic!("{zxid:#x} deletes {path}, which is not there"));
        assert_eq!(node.stat.num_children, 0, "{zxid:#x} deletes {path}, which has children");
        self.note_change(zxid, EventType::NodeDeleted, path);
        self.children_changed(path, -1, zxid);
    }

    fn children_changed(&mut self, path: &str, difference: i32, zxid: i64) {
        let parent = parent(path);
        if let Some(node) = self.nodes.get_mut(parent) {
            node.stat.num_children += difference;
            node.stat.cversion += 1;
            node.stat.pzxid = zxid;
        } else {
            assert_eq!(parent, "/", "{zxid:#x}: {path} has no parent");
        }
        self.note_change(zxid, EventType::NodeChildrenChanged, parent);
    }

    fn note_change(&mut self, zxid: i64, kind: EventType, path: &str) {
        self.changes.push(Change { zxid, kind, path: path.to_owned() });
    }

    fn children(&self, path: &str) -> Vec<String> {
        let prefix = if path == "/" { "/".to_owned() } else { format!("{path}/") };
        let below =
            self.nodes.range(prefix.clone()..).take_while(|(path, _)| path.starts_with(&prefix));
        below
            .map(|(path, _)| &path[prefix.len()..])
            .filter(|name| !name.contains('/'))
            .map(str::to_owned)
            .collect()
    }

    fn check_read(&self, client: usize, read: &Read) {
        let node = self.nodes.get(&read.path);
        let expected = match (&read.answer, node) {
            (_, None) => Answer::NoNode,
            (Answer::NoNode | Answer::Stat(_), Some(node)) => Answer::Stat(node.stat),
            (Answer::Data(..), Some(node)) => Answer::Data(node.data.clone(), node.stat),
            (Answer::Acl(..), Some(node)) => Answer::Acl(node.acl.clone(), node.stat),
            (Answer::Children(_, stat), Some(node)) => {
                Answer::Children(self.children(&read.path), stat.as_ref().map(|_| node.stat))
            }
        };
        assert!(
            expected == read.answer,
            "client {client} has read at {:#x} of {}: {:?}, not {expected:?}",
            read.zxid,
            read.path,
            read.answer
        );
    }

    /// Returns the zxids at which this one-shot watch is due.
    fn due<'a>(&'a self, watch: &'a Watch) -> impl Iterator<Item = i64> + 'a {
        let is_due = |change: &&Change| {
            let is_children = change.kind == EventType::NodeChildrenChanged;
            let is_kind = match watch.watch_kind {
                WatchKind::Node | WatchKind::Exist => !is_children,
                WatchKind::Child => is_children || change.kind == EventType::NodeDeleted,
            };
            is_kind && change.path == watch.path
        };
        self.changes.iter().filter(is_due).map(|change| change.zxid)
    }

    fn check_watch(&self, client: usize, watch: &Watch) {
        match (watch.since_zxid, watch.event) {
            (Some(since_zxid), Some(event)) if event >= 0 => {
                let first = self.due(watch).find(|zxid| *zxid > since_zxid);
                assert_eq!(first, Some(event), "client {client}: when {watch:?} is due");
            }
            (None, Some(event)) if event >= 0 => {
                assert!(
                    self.due(watch).any(|zxid| zxid == event),
                    "client {client}: {watch:?} is not due"
                )
            }
            (Some(since_zxid), event) => {
                let missed =
                    self.due(watch).find(|zxid| *zxid > since_zxid && *zxid <= watch.until_zxid);
                assert_eq!(
                    missed, None,
                    "client {client}: {watch:?} has no event before something later"
                );
                // Events that a new connection has missed come without a zxid.
                let is_due = event.is_none() || self.due(watch).any(|zxid| zxid > watch.until_zxid);
                assert!(is_due, "client {client}: {watch:?} is not due");
            }
            (None, _) => {}
        }
    }

    /// Checks that a persistent watch reports every change between two answers, and nothing else.
    fn check_persistent_watch(&self, client: usize, persistent: &PersistentWatch) {
        let Some(since_zxid) = persistent.since_zxid else { return };
        let is_reported = |change: &&Change| {
            let is_kind = !persistent.is_recursive || change.kind != EventType::NodeChildrenChanged;
            let is_below = persistent.is_recursive
                && change
                    .path
                    .strip_prefix(&persistent.path)
                    .is_some_and(|rest| rest.starts_with('/'));
            is_kind
                && change.zxid > since_zxid
                && change.zxid <= persistent.until_zxid
                && (is_below || change.path == persistent.path)
        };

        let sorted = |mut events: Vec<(i64, i32, String)>| {
            events.sort();
            events
        };
        let expected = self
            .changes
            .iter()
            .filter(is_reported)
            .map(|change| (change.zxid, change.kind as i32, change.path.clone()))
            .collect();

        // Without a second answer the events are checked as far as they go.
        let event: Vec<_> = persistent
            .events
            .iter()
            .filter(|(zxid, ..)| *zxid <= persistent.until_zxid)
            .cloned()
            .collect();
        assert_eq!(
            sorted(event),
            sorted(expected),
            "client {client}: what the watch of {} tells, {since_zxid:#x}..{:#x}",
            persistent.path,
            persistent.until_zxid
        );

        let later = persistent.events.iter().filter(|(zxid, ..)| *zxid > persistent.until_zxid);
        for (zxid, kind, path) in later {
            let matches = |change: &Change| {
                change.zxid == *zxid && change.kind as i32 == *kind && change.path == *path
            };
            assert!(
                self.changes.iter().any(matches),
                "client {client}: an event of {path} at {zxid:#x}, where nothing has changed"
            );
        }
    }

    /// Compares the tree of a server: nodes, sessions, and the owners of ephemerals.
    ///
    /// # Panics
    /// When they differ.
    pub(crate) fn compare(&self, tree: &Tree) {
        assert_eq!(
            tree.sessions().map(|(id, timeout)| (id.0, timeout)).collect::<BTreeMap<_, _>>(),
            self.sessions,
            "sessions"
        );

        for (session, _) in tree.sessions() {
            let is_own = |node: &Node| node.stat.ephemeral_owner == session.0;
            let own: BTreeSet<&String> =
                self.nodes.iter().filter(|(_, node)| is_own(node)).map(|(path, _)| path).collect();
            let actual: BTreeSet<String> = tree.ephemerals(session).collect();
            assert!(actual.iter().eq(own), "ephemerals of {session}: {actual:?}");
        }

        let names = |node: oxkeeper_tree::Node<'_>| {
            node.children().map(str::to_owned).collect::<BTreeSet<_>>()
        };
        let mut top = names(tree.get("/").expect("the root"));
        top.remove(&SYSTEM_ROOT[1..]);
        assert!(top.iter().eq(&self.children("/")), "{top:?}");

        for (path, node) in &self.nodes {
            let Some(actual) = tree.get(path) else { panic!("{path} is missing") };
            assert_eq!(actual.stat(), node.stat, "{path}");
            assert_eq!(actual.data(), node.data.as_deref(), "{path}");
            let entry = |entry: &oxkeeper_proto::acl::AclEntry| {
                (entry.perms, entry.scheme.to_string(), entry.id.to_string())
            };
            assert_eq!(actual.acl().iter().map(entry).collect::<Acl>(), node.acl, "{path}");
            assert!(names(actual).iter().eq(&self.children(path)), "{path}");
        }
    }
}

/// The ACL of a transaction.
type TxnAcl<'a> = Option<Vec<oxkeeper_proto::records::Acl<'a>>>;

fn entries(acl: &TxnAcl<'_>) -> Acl {
    let text = |text: &Option<Cow<'_, str>>| text.as_deref().expect("text").to_owned();
    acl.iter()
        .flatten()
        .map(|entry| (entry.perms, text(&entry.id.scheme), text(&entry.id.id)))
        .collect()
}

fn text<'a>(path: &'a Option<Cow<'a, str>>) -> &'a str {
    path.as_deref().expect("a path")
}

fn parent(path: &str) -> &str {
    match path.rsplit_once('/') {
        Some(("", _)) | None => "/",
        Some((parent, _)) => parent,
    }
}

fn new_node(data: Option<&[u8]>, acl: &TxnAcl<'_>, owner: i64, zxid: i64, time: i64) -> Node {
    let stat = Stat {
        czxid: zxid,
        mzxid: zxid,
        ctime: time,
        mtime: time,
        version: 0,
        cversion: 0,
        aversion: 0,
        ephemeral_owner: owner,
        data_length: data.map_or(0, <[u8]>::len) as i32,
        num_children: 0,
        pzxid: zxid,
    };
    Node { data: data.map(<[u8]>::to_vec), stat, kind: Kind::Regular, acl: entries(acl) }
}
