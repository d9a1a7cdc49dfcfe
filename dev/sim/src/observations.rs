//! Records a client's reads and watch events in order, for comparison with the committed history.

use crate::client::clickhouse::Exchange;
use oxkeeper_proto::EventType;
use oxkeeper_proto::records::Stat;
use std::collections::BTreeMap;

/// An answer to a read.
#[derive(Clone, Debug)]
pub(crate) struct Read {
    /// The zxid of the state that was read.
    pub zxid: i64,
    pub path: String,
    pub answer: Answer,
}

/// The content, with names sorted.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Answer {
    NoNode,
    Stat(Stat),
    Data(Option<Vec<u8>>, Stat),
    Children(Vec<String>, Option<Stat>),
    Acl(Acl, Stat),
}

/// The permissions, scheme and id of each entry.
pub(crate) type Acl = Vec<(i32, String, String)>;

/// The table in which a client keeps a one-shot watch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum WatchKind {
    /// For an existing znode.
    Node,
    /// For a missing znode.
    Exist,
    /// For the children of a znode.
    Child,
}

/// A one-shot watch.
#[derive(Clone, Debug)]
pub(crate) struct Watch {
    pub watch_kind: WatchKind,
    pub path: String,
    /// The zxid of the answer that has set it; `None` if it was set again with a new connection.
    pub since_zxid: Option<i64>,
    /// The zxid of the last answer before its event or its end.
    pub until_zxid: i64,
    /// The zxid of its event; -1 if the event came with a new connection.
    pub event: Option<i64>,
}

/// The events of a persistent watch between two answers on one connection.
#[derive(Clone, Debug)]
pub(crate) struct PersistentWatch {
    pub path: String,
    pub is_recursive: bool,
    pub since_zxid: Option<i64>,
    pub until_zxid: i64,
    /// The zxid, kind and path of each event.
    pub events: Vec<(i64, i32, String)>,
}

/// What a client has observed.
#[derive(Default)]
pub(crate) struct Observations {
    pub client: usize,
    pub reads: Vec<Read>,
    /// One-shot watches that have ended.
    pub watches: Vec<Watch>,
    pub persistent_watches: Vec<PersistentWatch>,
    /// Answered requests of ClickHouse Keeper's dialect.
    pub exchanges: Vec<Exchange>,
    open: BTreeMap<(WatchKind, String), Watch>,
    open_persistent: BTreeMap<(String, bool), PersistentWatch>,
    /// The zxid of the last answer.
    last: i64,
}

impl Observations {
    /// Returns an empty record for this client.
    pub(crate) fn new(client: usize) -> Self {
        Self { client, ..Self::default() }
    }

    /// Notes the zxid of any answer.
    pub(crate) fn note_reply(&mut self, zxid: i64) {
        self.last = zxid;
        for watch in self.open.values_mut() {
            watch.since_zxid.get_or_insert(zxid);
        }
        for persistent in self.open_persistent.values_mut() {
            if persistent.since_zxid.is_none() {
                persistent.since_zxid = Some(zxid);
                persistent.events.retain(|(at, ..)| *at > zxid);
            }
            persistent.until_zxid = zxid;
        }
    }

    /// Notes that the last answer has set a one-shot watch, unless there was one.
    pub(crate) fn note_watch(&mut self, watch_kind: WatchKind, path: &str) {
        let watch = Watch {
            watch_kind,
            path: path.to_owned(),
            since_zxid: Some(self.last),
            until_zxid: self.last,
            event: None,
        };
        self.open.entry((watch_kind, path.to_owned())).or_insert(watch);
    }

    /// Notes that the last answer has set a persistent watch.
    pub(crate) fn note_persistent_watch(&mut self, path: &str, is_recursive: bool) {
        let persistent = PersistentWatch {
            path: path.to_owned(),
            is_recursive,
            since_zxid: Some(self.last),
            until_zxid: self.last,
            events: Vec::new(),
        };
        self.open_persistent.entry((path.to_owned(), is_recursive)).or_insert(persistent);
    }

    /// Notes the event of a one-shot watch.
    ///
    /// # Panics
    /// When there is no such watch, or a later answer has come before.
    pub(crate) fn watch_event(&mut self, kind: i32, path: &str, zxid: i64) {
        self.assert_in_order(path, zxid);
        let watch_kinds: &[WatchKind] = match kind {
            _ if kind == EventType::NodeChildrenChanged as i32 => &[WatchKind::Child],
            _ if kind == EventType::NodeDeleted as i32 => {
                &[WatchKind::Node, WatchKind::Exist, WatchKind::Child]
            }
            _ => &[WatchKind::Node, WatchKind::Exist],
        };

        let mut any = false;
        for watch_kind in watch_kinds {
            if let Some(watch) = self.open.remove(&(*watch_kind, path.to_owned())) {
                any = true;
                self.watches.push(Watch { until_zxid: self.last, event: Some(zxid), ..watch });
            }
        }
        assert!(any, "client {}: event {kind} of {path}, which nothing watches", self.client);
    }

    /// Notes the event of a persistent watch.
    ///
    /// # Panics
    /// When there is no such watch, or a later answer has come before.
    pub(crate) fn persistent_event(
        &mut self,
        kind: i32,
        path: &str,
        zxid: i64,
        is_recursive: bool,
    ) {
        self.assert_in_order(path, zxid);
        let is_below = |persistent: &PersistentWatch| {
            path.strip_prefix(&persistent.path)
                .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        let matching = self.open_persistent.values_mut().filter(|s| {
            s.is_recursive == is_recursive
                && if is_recursive { is_below(s) } else { s.path == path }
        });

        let mut any = false;
        for persistent in matching {
            any = true;
            persistent.events.push((zxid, kind, path.to_owned()));
        }
        assert!(
            any,
            "client {}: event {kind} of {path}, which nothing watches for long",
            self.client
        );
    }

    fn assert_in_order(&self, path: &str, zxid: i64) {
        assert!(
            zxid < 0 || zxid > self.last,
            "client {}: an event of {path} at {zxid:#x} after a reply at {:#x}",
            self.client,
            self.last
        );
    }

    /// Notes that the session has a new connection. Its watches are set again; events of persistent
    /// ones, and znodes that were created and deleted meanwhile, are missed.
    pub(crate) fn note_reconnect(&mut self) {
        for persistent in self.open_persistent.values_mut() {
            self.persistent_watches.push(persistent.clone());
            persistent.since_zxid = None;
            persistent.events = Vec::new();
        }

        for watch in self.open.values_mut().filter(|watch| watch.watch_kind == WatchKind::Exist) {
            self.watches.push(Watch { until_zxid: self.last, ..watch.clone() });
            watch.since_zxid = None;
        }
    }

    /// Ends all watches with the session or the run.
    pub(crate) fn end_watches(&mut self) {
        self.persistent_watches.extend(std::mem::take(&mut self.open_persistent).into_values());
        let last = self.last;
        self.watches.extend(
            std::mem::take(&mut self.open)
                .into_values()
                .map(|watch| Watch { until_zxid: last, ..watch }),
        );
        self.last = 0;
    }
}
