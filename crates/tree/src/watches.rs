//! The watches of one front's connections.
//!
//! A watcher is the slot of a connection. Each watched path is stored once, with compact sets of
//! its watchers. [`Watches::fire`] turns a [`Change`] into events. The front checks whether a
//! watcher may read the node.

use crate::apply::Change;
use crate::id_set::IdSet;
use crate::id_table::IdTable;
use crate::slab::Slab;
use crate::tree::Tree;
use oxkeeper_proto::collections::Seeded;
use oxkeeper_proto::records::SetWatches2;
use oxkeeper_proto::{AclList, EventType, Zxid};
use std::hash::{BuildHasher, Hasher};

/// The mode of a watch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Mode {
    /// Removed by its first event.
    Standard,
    /// Stays after events.
    Persistent,
    /// Stays after events, and covers all descendants. Only in the data table.
    PersistentRecursive,
}

/// The two tables of watches. Each kind of event belongs to one of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Table {
    /// Watches of getData, exists and addWatch.
    Data,
    /// Watches of getChildren, and of addWatch if it is not recursive.
    Child,
}

/// The watches that a checkWatches or removeWatches concerns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(i32)]
pub enum WatcherType {
    /// Standard watches in the child table.
    Children = 1,
    /// Standard watches in the data table.
    Data = 2,
    /// All watches.
    Any = 3,
    /// Persistent watches of one node.
    Persistent = 4,
    /// Persistent recursive watches.
    PersistentRecursive = 5,
}

impl WatcherType {
    /// Returns the type with this number in the protocol.
    pub fn from_wire(number: i32) -> Option<Self> {
        [Self::Children, Self::Data, Self::Any, Self::Persistent, Self::PersistentRecursive]
            .into_iter()
            .find(|t| *t as i32 == number)
    }
}

/// An event with its watchers.
#[derive(Clone, Copy, Debug)]
pub struct Fired<'a> {
    /// Kind of event.
    pub kind: EventType,
    /// Path of the node.
    pub path: &'a str,
    /// ACL under which a watcher must be allowed to read.
    pub acl: &'a AclList,
    /// Watchers in ascending order.
    pub watchers: &'a [u32],
}

/// An event that a reconnected client has missed. It is sent before the reply, with zxid -1 and
/// without a check of ACLs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CatchUp<'a> {
    /// Kind of event.
    pub kind: EventType,
    /// Path of the node.
    pub path: &'a str,
}

/// Counts for `wchs`. As in Java they cover the data table only.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WatchSummary {
    /// Number of watchers.
    pub connections: usize,
    /// Number of watched paths.
    pub paths: usize,
    /// Number of pairs of a watcher and a path.
    pub watches: usize,
}

/// A watched path with its watchers.
#[derive(Debug)]
struct Watched {
    /// Empty in a free entry.
    path: Box<str>,
    data: IdSet,
    child: IdSet,
    persistent: Option<Box<Persistent>>,
}

/// Watchers whose watches stay after events.
#[derive(Debug, Default)]
struct Persistent {
    data: IdSet,
    child: IdSet,
    recursive: IdSet,
}

impl Watched {
    fn set(&self, table: Table, mode: Mode) -> Option<&IdSet> {
        match (mode, table) {
            (Mode::Standard, Table::Data) => Some(&self.data),
            (Mode::Standard, Table::Child) => Some(&self.child),
            (Mode::Persistent, Table::Data) => self.persistent.as_ref().map(|p| &p.data),
            (Mode::Persistent, Table::Child) => self.persistent.as_ref().map(|p| &p.child),
            (Mode::PersistentRecursive, _) => self.persistent.as_ref().map(|p| &p.recursive),
        }
    }

    fn set_mut(&mut self, table: Table, mode: Mode) -> &mut IdSet {
        match (mode, table) {
            (Mode::Standard, Table::Data) => &mut self.data,
            (Mode::Standard, Table::Child) => &mut self.child,
            (Mode::Persistent, Table::Data) => &mut self.persistent.get_or_insert_default().data,
            (Mode::Persistent, Table::Child) => &mut self.persistent.get_or_insert_default().child,
            (Mode::PersistentRecursive, _) => {
                &mut self.persistent.get_or_insert_default().recursive
            }
        }
    }

    fn contains(&self, table: Table, mode: Mode, watcher: u32) -> bool {
        self.set(table, mode).is_some_and(|set| set.contains(watcher))
    }

    /// Returns whether the watcher has a watch in this table, of any mode.
    fn is_in(&self, table: Table, watcher: u32) -> bool {
        match table {
            Table::Data => {
                self.data.contains(watcher)
                    || self
                        .persistent
                        .as_ref()
                        .is_some_and(|p| p.data.contains(watcher) || p.recursive.contains(watcher))
            }
            Table::Child => {
                self.child.contains(watcher)
                    || self.persistent.as_ref().is_some_and(|p| p.child.contains(watcher))
            }
        }
    }

    fn is_watched_by(&self, watcher: u32) -> bool {
        self.is_in(Table::Data, watcher) || self.is_in(Table::Child, watcher)
    }

    fn is_unwatched(&self) -> bool {
        self.data.is_empty()
            && self.child.is_empty()
            && self
                .persistent
                .as_ref()
                .is_none_or(|p| p.data.is_empty() && p.child.is_empty() && p.recursive.is_empty())
    }

    /// Collects all watchers in a table, in ascending order and each once.
    fn watchers(&self, table: Table, into: &mut Vec<u32>) {
        into.clear();
        match table {
            Table::Data => into.extend(self.data.iter()),
            Table::Child => into.extend(self.child.iter()),
        }
        if let Some(persistent) = &self.persistent {
            match table {
                Table::Data => {
                    into.extend(persistent.data.iter().chain(persistent.recursive.iter()))
                }
                Table::Child => into.extend(persistent.child.iter()),
            }
        }
        sort_once(into);
    }
}

fn sort_once(watchers: &mut Vec<u32>) {
    // The sets are sorted, so this seldom has to sort.
    if !watchers.is_sorted() {
        watchers.sort_unstable();
    }
    watchers.dedup();
}

/// The paths of a watcher.
#[derive(Debug, Default)]
struct PathsOf {
    /// May contain paths whose watch has fired.
    ids: IdSet,
    /// Size at which these are removed.
    sweep_at: usize,
}

/// Smaller sets are not swept.
const FIRST_SWEEP: usize = 64;

/// The watches of one front's connections.
#[derive(Debug, Default)]
pub struct Watches {
    paths: Slab<Watched>,
    free: Vec<u32>,
    table: IdTable,
    hasher: Seeded,
    /// Paths of each watcher, in both tables.
    watchers: Vec<PathsOf>,
    /// For each slot the generation of the last connection that has ended.
    closed: Vec<Option<u32>>,
    /// Number of recursive watches.
    recursive: usize,
    /// Number of pairs of path and watcher in the data table.
    data_watches: usize,
    /// Number of pairs of path and watcher in the child table.
    child_watches: usize,
    /// Watchers of the present event, and those that have already got it. Their memory is reused.
    fired: Vec<u32>,
    notified: Vec<u32>,
}

const ALL_MODES: [Mode; 3] = [Mode::Standard, Mode::Persistent, Mode::PersistentRecursive];

impl Watches {
    /// Creates an empty set of watches.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns whether there are no watches, so that changes need not be passed on.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.data_watches == 0 && self.child_watches == 0
    }

    /// Returns the number of pairs of path and watcher in both tables (`zk_watch_count`).
    pub fn watch_count(&self) -> usize {
        self.data_watches + self.child_watches
    }

    fn hash(&self, path: &str) -> u64 {
        hash(&self.hasher, path)
    }

    fn find(&self, path: &str) -> Option<u32> {
        self.table.find(self.hash(path), |id| &*self.paths.get(id).path == path)
    }

    /// Adds a watch. Returns false if it was there. Recursive ones always go into the data table.
    pub fn add(&mut self, path: &str, watcher: u32, mode: Mode, table: Table) -> bool {
        let table = if mode == Mode::PersistentRecursive { Table::Data } else { table };
        let id = self.find_or_insert(path);
        let watched = self.paths.get_mut(id);
        let was_in = watched.is_in(table, watcher);
        if !watched.set_mut(table, mode).insert(watcher) {
            return false;
        }
        self.recursive += usize::from(mode == Mode::PersistentRecursive);
        if !was_in {
            *self.count_mut(table) += 1;
        }
        if watcher as usize >= self.watchers.len() {
            self.watchers.resize_with(watcher as usize + 1, PathsOf::default);
        }
        let own = &mut self.watchers[watcher as usize];
        own.ids.insert(id);
        if own.ids.len() > own.sweep_at.max(FIRST_SWEEP) {
            self.sweep(watcher);
        }
        true
    }

    /// Removes the paths whose watch has fired from the set of a watcher.
    fn sweep(&mut self, watcher: u32) {
        let own = &mut self.watchers[watcher as usize];
        let fired: Vec<u32> =
            own.ids.iter().filter(|id| !self.paths.get(*id).is_watched_by(watcher)).collect();
        for id in fired {
            own.ids.remove(id);
        }
        own.sweep_at = own.ids.len() * 2;
    }

    /// Adds the watches of an addWatch: a recursive one, or persistent ones in both tables.
    pub fn add_persistent(&mut self, path: &str, watcher: u32, is_recursive: bool) {
        if is_recursive {
            self.add(path, watcher, Mode::PersistentRecursive, Table::Data);
        } else {
            self.add(path, watcher, Mode::Persistent, Table::Data);
            self.add(path, watcher, Mode::Persistent, Table::Child);
        }
    }

    fn count_mut(&mut self, table: Table) -> &mut usize {
        match table {
            Table::Data => &mut self.data_watches,
            Table::Child => &mut self.child_watches,
        }
    }

    fn find_or_insert(&mut self, path: &str) -> u32 {
        let (paths, hasher) = (&self.paths, &self.hasher);
        let is_it = |id| &*paths.get(id).path == path;
        let vacancy = match self
            .table
            .vacancy(hash(hasher, path), is_it, |id| hash(hasher, &paths.get(id).path))
        {
            Ok(vacancy) => vacancy,
            Err(id) => return id,
        };
        let new = Watched {
            path: path.into(),
            data: IdSet::default(),
            child: IdSet::default(),
            persistent: None,
        };
        let id = match self.free.pop() {
            Some(id) => {
                *self.paths.get_mut(id) = new;
                id
            }
            None => self.paths.push(new),
        };
        self.table.fill(vacancy, id);
        id
    }

    /// Removes a path if it has no watchers left.
    fn drop_unwatched(&mut self, id: u32) {
        if !self.paths.get(id).is_unwatched() {
            return;
        }
        let path = std::mem::take(&mut self.paths.get_mut(id).path);
        self.table.remove(self.hash(&path), id);
        self.paths.get_mut(id).persistent = None;
        self.free.push(id);
    }

    /// Returns whether the watcher has a watch of this type (checkWatches).
    pub fn contains(&self, path: &str, watcher: u32, kind: WatcherType) -> bool {
        let Some(id) = self.find(path) else { return false };
        let watched = self.paths.get(id);
        match kind {
            WatcherType::Children => watched.contains(Table::Child, Mode::Standard, watcher),
            WatcherType::Data => watched.contains(Table::Data, Mode::Standard, watcher),
            WatcherType::Any => {
                watched.is_in(Table::Child, watcher) || watched.is_in(Table::Data, watcher)
            }
            WatcherType::Persistent => watched.contains(Table::Data, Mode::Persistent, watcher),
            WatcherType::PersistentRecursive => {
                watched.contains(Table::Data, Mode::PersistentRecursive, watcher)
            }
        }
    }

    /// Removes the watches of this type (removeWatches). Returns false if there are none.
    pub fn remove(&mut self, path: &str, watcher: u32, kind: WatcherType) -> bool {
        let Some(id) = self.find(path) else { return false };
        let what: &[(Table, &[Mode])] = match kind {
            WatcherType::Children => &[(Table::Child, &[Mode::Standard])],
            WatcherType::Data => &[(Table::Data, &[Mode::Standard])],
            WatcherType::Persistent => {
                &[(Table::Child, &[Mode::Persistent]), (Table::Data, &[Mode::Persistent])]
            }
            WatcherType::PersistentRecursive => &[(Table::Data, &[Mode::PersistentRecursive])],
            WatcherType::Any => &[(Table::Child, &ALL_MODES), (Table::Data, &ALL_MODES)],
        };
        let mut is_removed = false;
        for (table, modes) in what {
            for mode in *modes {
                is_removed |= self.take(id, watcher, *table, *mode);
            }
        }
        if is_removed {
            self.forget_path(id, watcher);
            self.drop_unwatched(id);
        }
        is_removed
    }

    /// Removes one watch, and updates the counts.
    fn take(&mut self, id: u32, watcher: u32, table: Table, mode: Mode) -> bool {
        if mode == Mode::PersistentRecursive && table == Table::Child {
            return false;
        }
        let watched = self.paths.get_mut(id);
        if !watched.contains(table, mode, watcher) {
            return false;
        }
        watched.set_mut(table, mode).remove(watcher);
        let is_still_in = watched.is_in(table, watcher);
        self.recursive -= usize::from(mode == Mode::PersistentRecursive);
        if !is_still_in {
            *self.count_mut(table) -= 1;
        }
        true
    }

    /// Removes a path from the set of a watcher if it has no watch there any more.
    fn forget_path(&mut self, id: u32, watcher: u32) {
        if !self.paths.get(id).is_watched_by(watcher) {
            self.watchers[watcher as usize].ids.remove(id);
        }
    }

    /// Removes the watches of a connection that has ended. Its slot will be reused with a later
    /// generation.
    pub fn close(&mut self, watcher: u32, generation: u32) {
        self.remove_watcher(watcher);
        if self.closed.len() <= watcher as usize {
            self.closed.resize(watcher as usize + 1, None);
        }
        self.closed[watcher as usize] = Some(generation);
    }

    /// Returns whether this connection has ended. No watch may be set for it then, since its slot
    /// may have a new connection.
    pub fn is_closed(&self, watcher: u32, generation: u32) -> bool {
        let closed = self.closed.get(watcher as usize).copied().flatten();
        closed.is_some_and(|closed| closed.wrapping_sub(generation) as i32 >= 0)
    }

    /// Removes all watches of a watcher.
    pub fn remove_watcher(&mut self, watcher: u32) {
        let Some(own) = self.watchers.get_mut(watcher as usize) else { return };
        for id in std::mem::take(own).ids.iter() {
            let mut is_removed = false;
            for table in [Table::Data, Table::Child] {
                for mode in ALL_MODES {
                    is_removed |= self.take(id, watcher, table, mode);
                }
            }
            if is_removed {
                self.drop_unwatched(id);
            }
        }
    }

    /// Passes the events of a change to `fired`, in the order of the protocol, and removes standard
    /// watches.
    pub fn fire(&mut self, change: &Change<'_>, fired: &mut dyn FnMut(Fired<'_>)) {
        if self.is_empty() {
            return;
        }
        match *change {
            Change::Created { path, acl, parent_acl } => {
                self.fire_at(Table::Data, EventType::NodeCreated, path, acl, fired);
                self.fire_at(
                    Table::Child,
                    EventType::NodeChildrenChanged,
                    parent(path),
                    parent_acl,
                    fired,
                );
            }
            Change::Deleted { path, acl, parent_acl } => {
                self.fire_at(Table::Data, EventType::NodeDeleted, path, acl, fired);
                // Watchers in both tables get this event once.
                std::mem::swap(&mut self.fired, &mut self.notified);
                self.consume(Table::Child, path);
                let notified = &self.notified;
                self.fired.retain(|watcher| notified.binary_search(watcher).is_err());
                if !self.fired.is_empty() {
                    fired(Fired { kind: EventType::NodeDeleted, path, acl, watchers: &self.fired });
                }
                self.fire_at(
                    Table::Child,
                    EventType::NodeChildrenChanged,
                    parent(path),
                    parent_acl,
                    fired,
                );
            }
            Change::DataChanged { path, acl } => {
                let path = if path.is_empty() { "/" } else { path };
                self.fire_at(Table::Data, EventType::NodeDataChanged, path, acl, fired);
            }
        }
    }

    fn fire_at(
        &mut self,
        table: Table,
        kind: EventType,
        path: &str,
        acl: &AclList,
        fired: &mut dyn FnMut(Fired<'_>),
    ) {
        self.consume(table, path);
        if !self.fired.is_empty() {
            fired(Fired { kind, path, acl, watchers: &self.fired });
        }
    }

    /// Collects the watchers of an event in `self.fired`, and removes standard watches.
    fn consume(&mut self, table: Table, path: &str) {
        self.fired.clear();
        if let Some(id) = self.find(path) {
            let watched = self.paths.get_mut(id);
            watched.watchers(table, &mut self.fired);
            let once = std::mem::take(watched.set_mut(table, Mode::Standard));
            if !once.is_empty() {
                let watched = self.paths.get(id);
                // The watchers' own sets still contain the path until they are swept. An event with
                // ten thousand watchers would otherwise change as many sets.
                let removed = match &watched.persistent {
                    None => once.len(),
                    Some(_) => {
                        once.iter().filter(|watcher| !watched.is_in(table, *watcher)).count()
                    }
                };
                *self.count_mut(table) -= removed;
                self.drop_unwatched(id);
            }
        }
        if table == Table::Data && self.recursive > 0 {
            let mut above = path;
            while above.len() > 1 {
                above = parent(above);
                if let Some(id) = self.find(above)
                    && let Some(persistent) = &self.paths.get(id).persistent
                {
                    self.fired.extend(persistent.recursive.iter());
                }
            }
            sort_once(&mut self.fired);
        }
    }

    /// Registers the watches of a reconnected client, and returns the events that it has missed
    /// since `relative_zxid`, the last zxid that it has seen.
    pub fn set_watches<'r>(
        &mut self,
        tree: &Tree,
        request: &'r SetWatches2<'_>,
        watcher: u32,
        relative_zxid: Zxid,
    ) -> Vec<CatchUp<'r>> {
        let mut missed = Vec::new();
        for path in list(&request.data_watches) {
            match tree.get(path) {
                None => missed.push(CatchUp { kind: EventType::NodeDeleted, path }),
                Some(node) if node.persisted().mzxid > relative_zxid.0 => {
                    missed.push(CatchUp { kind: EventType::NodeDataChanged, path })
                }
                Some(_) => {
                    self.add(path, watcher, Mode::Standard, Table::Data);
                }
            }
        }
        for path in list(&request.exist_watches) {
            match tree.get(path) {
                Some(_) => missed.push(CatchUp { kind: EventType::NodeCreated, path }),
                None => {
                    self.add(path, watcher, Mode::Standard, Table::Data);
                }
            }
        }
        for path in list(&request.child_watches) {
            match tree.get(path) {
                None => missed.push(CatchUp { kind: EventType::NodeDeleted, path }),
                Some(node) if node.persisted().pzxid > relative_zxid.0 => {
                    missed.push(CatchUp { kind: EventType::NodeChildrenChanged, path });
                }
                Some(_) => {
                    self.add(path, watcher, Mode::Standard, Table::Child);
                }
            }
        }
        for path in list(&request.persistent_watches) {
            self.add_persistent(path, watcher, false);
        }
        for path in list(&request.persistent_recursive_watches) {
            self.add_persistent(path, watcher, true);
        }
        missed
    }
}

/// Reports.
impl Watches {
    /// Computes the counts of `wchs`. Visits every watched path.
    pub fn summary(&self) -> WatchSummary {
        let paths = self.paths.iter().filter(|watched| has_data_watcher(watched)).count();
        let connections = self
            .watchers
            .iter()
            .enumerate()
            .filter(|(watcher, _)| self.paths_of(*watcher as u32).next().is_some());
        WatchSummary { connections: connections.count(), paths, watches: self.data_watches }
    }

    /// Returns the paths of a watcher in the data table (`wchc`).
    pub fn paths_of(&self, watcher: u32) -> impl Iterator<Item = &str> {
        let ids = self.watchers.get(watcher as usize).into_iter().flat_map(|own| own.ids.iter());
        ids.map(|id| self.paths.get(id))
            .filter(move |w| w.is_in(Table::Data, watcher))
            .map(|w| &*w.path)
    }

    /// Returns all paths in the data table with their watchers (`wchp`).
    pub fn by_path(&self) -> impl Iterator<Item = (&str, Vec<u32>)> {
        self.paths.iter().filter(|watched| has_data_watcher(watched)).map(|watched| {
            let mut watchers = Vec::new();
            watched.watchers(Table::Data, &mut watchers);
            (&*watched.path, watchers)
        })
    }
}

fn has_data_watcher(watched: &Watched) -> bool {
    !watched.data.is_empty()
        || watched
            .persistent
            .as_ref()
            .is_some_and(|p| !p.data.is_empty() || !p.recursive.is_empty())
}

/// Returns the path of the parent. That of "/" is "/".
fn parent(path: &str) -> &str {
    match path.rfind('/') {
        Some(0) | None => "/",
        Some(at) => &path[..at],
    }
}

fn hash(hasher: &Seeded, path: &str) -> u64 {
    let mut state = hasher.build_hasher();
    state.write(path.as_bytes());
    state.finish()
}

/// Returns the strings of a list, without null ones.
fn list<'r>(
    list: &'r Option<Vec<Option<std::borrow::Cow<'_, str>>>>,
) -> impl Iterator<Item = &'r str> {
    list.iter().flatten().flatten().map(|path| &**path)
}
