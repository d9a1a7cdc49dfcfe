//! Records a client's reads and watch events in order, for comparison with the committed history.

use crate::client::clickhouse::Exchange;
use oxkeeper_proto::EventType;
use oxkeeper_proto::records::Stat;
use std::collections::BTreeMap;

/// An answer to a read.
#[derive(Clone, Debug)]
pub struct Read {
    /// The zxid of the state that was read.
    pub zxid: i64,
    pub path: String,
    pub answer: Answer,
}

/// The content, with names sorted.
#[derive(Clone, Debug, PartialEq)]
pub enum Answer {
    NoNode,
    Stat(Stat),
    Data(Option<Vec<u8>>, Stat),
    Children(Vec<String>, Option<Stat>),
    Acl(Acl, Stat),
}

/// The permissions, scheme and id of each entry.
pub type Acl = Vec<(i32, String, String)>;

/// The table in which a client keeps a one-shot watch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Table {
    /// For an existing znode.
    Node,
    /// For a missing znode.
    Exist,
    /// For the children of a znode.
    Child,
}

/// A one-shot watch.
#[derive(Clone, Debug)]
pub struct Watch {
    pub table: Table,
    pub path: String,
    /// The zxid of the answer that has set it; `None` if it was set again with a new connection.
    pub since: Option<i64>,
    /// The zxid of the last answer before its event or its end.
    pub until: i64,
    /// The zxid of its event; -1 if the event came with a new connection.
    pub event: Option<i64>,
}

/// The events of a persistent watch between two answers on one connection.
#[derive(Clone, Debug)]
pub struct Stretch {
    pub path: String,
    pub is_recursive: bool,
    pub since: Option<i64>,
    pub until: i64,
    /// The zxid, kind and path of each event.
    pub events: Vec<(i64, i32, String)>,
}

/// What a client has read and heard.
#[derive(Default)]
pub struct Hearing {
    pub client: usize,
    pub reads: Vec<Read>,
    /// One-shot watches that have ended.
    pub watches: Vec<Watch>,
    pub stretches: Vec<Stretch>,
    /// Answered requests of ClickHouse Keeper's dialect.
    pub exchanges: Vec<Exchange>,
    open: BTreeMap<(Table, String), Watch>,
    staying: BTreeMap<(String, bool), Stretch>,
    /// The zxid of the last answer.
    last: i64,
}

impl Hearing {
    /// Returns an empty record for this client.
    pub fn of(client: usize) -> Self {
        Self { client, ..Self::default() }
    }

    /// Notes the zxid of any answer.
    pub fn replied(&mut self, zxid: i64) {
        self.last = zxid;
        for watch in self.open.values_mut() {
            watch.since.get_or_insert(zxid);
        }
        for stretch in self.staying.values_mut() {
            if stretch.since.is_none() {
                stretch.since = Some(zxid);
                stretch.events.retain(|(at, ..)| *at > zxid);
            }
            stretch.until = zxid;
        }
    }

    /// Notes that the last answer has set a one-shot watch, unless there was one.
    pub fn armed(&mut self, table: Table, path: &str) {
        let watch = Watch {
            table,
            path: path.to_owned(),
            since: Some(self.last),
            until: self.last,
            event: None,
        };
        self.open.entry((table, path.to_owned())).or_insert(watch);
    }

    /// Notes that the last answer has set a persistent watch.
    pub fn stays(&mut self, path: &str, is_recursive: bool) {
        let stretch = Stretch {
            path: path.to_owned(),
            is_recursive,
            since: Some(self.last),
            until: self.last,
            events: Vec::new(),
        };
        self.staying.entry((path.to_owned(), is_recursive)).or_insert(stretch);
    }

    /// Notes the event of a one-shot watch.
    ///
    /// # Panics
    /// When there is no such watch, or a later answer has come before.
    pub fn watch_event(&mut self, kind: i32, path: &str, zxid: i64) {
        self.is_in_order(path, zxid);
        let tables: &[Table] = match kind {
            _ if kind == EventType::NodeChildrenChanged as i32 => &[Table::Child],
            _ if kind == EventType::NodeDeleted as i32 => {
                &[Table::Node, Table::Exist, Table::Child]
            }
            _ => &[Table::Node, Table::Exist],
        };
        let mut any = false;
        for table in tables {
            if let Some(watch) = self.open.remove(&(*table, path.to_owned())) {
                any = true;
                self.watches.push(Watch { until: self.last, event: Some(zxid), ..watch });
            }
        }
        assert!(any, "client {}: event {kind} of {path}, which nothing watches", self.client);
    }

    /// Notes the event of a persistent watch.
    ///
    /// # Panics
    /// When there is no such watch, or a later answer has come before.
    pub fn persistent_event(&mut self, kind: i32, path: &str, zxid: i64, is_recursive: bool) {
        self.is_in_order(path, zxid);
        let is_below = |stretch: &Stretch| {
            path.strip_prefix(&stretch.path)
                .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        let of_it = self.staying.values_mut().filter(|s| {
            s.is_recursive == is_recursive
                && if is_recursive { is_below(s) } else { s.path == path }
        });
        let mut any = false;
        for stretch in of_it {
            any = true;
            stretch.events.push((zxid, kind, path.to_owned()));
        }
        assert!(
            any,
            "client {}: event {kind} of {path}, which nothing watches for long",
            self.client
        );
    }

    fn is_in_order(&self, path: &str, zxid: i64) {
        assert!(
            zxid < 0 || zxid > self.last,
            "client {}: an event of {path} at {zxid:#x} after a reply at {:#x}",
            self.client,
            self.last
        );
    }

    /// Notes that the session has a new connection. Its watches are set again; events of persistent
    /// ones, and znodes that were created and deleted meanwhile, are missed.
    pub fn reconnected(&mut self) {
        for stretch in self.staying.values_mut() {
            self.stretches.push(stretch.clone());
            (stretch.since, stretch.events) = (None, Vec::new());
        }
        for watch in self.open.values_mut().filter(|watch| watch.table == Table::Exist) {
            self.watches.push(Watch { until: self.last, ..watch.clone() });
            watch.since = None;
        }
    }

    /// Ends all watches with the session or the run.
    pub fn ended(&mut self) {
        self.stretches.extend(std::mem::take(&mut self.staying).into_values());
        let last = self.last;
        self.watches.extend(
            std::mem::take(&mut self.open)
                .into_values()
                .map(|watch| Watch { until: last, ..watch }),
        );
        self.last = 0;
    }
}
