//! The watch table for the client connections of one I/O thread (a *front*), like ZooKeeper's
//! `WatchManager`.
//!
//! A *watcher* is a connection, identified by its slot number in the front. Slots are reused, and a
//! *generation* distinguishes the successive connections of one slot. Each watched path is stored
//! once, under a numeric *id*, with compact sets of its watchers. [`Watches::fire`] turns a
//! [`Change`] into events. The front checks whether a watcher may read the node.
//!
//! The caller holds a lock that blocks requests, so the duration of a call must not grow with the
//! number of watched paths. Counts are kept up to date, and `reports` and [`Watches::remove_batch`]
//! work in batches.

mod index;
mod key_table;
mod reload;
mod reports;

pub use index::WatchIndex;
pub use reload::WatchKinds;
pub use reports::{WatchSummary, WatcherCounts};

use self::index::Kind;
use crate::memory::slab::Slab;
use crate::tables::id_set::IdSet;
use crate::tables::id_table::IdTable;
use crate::tree::Tree;
use crate::tree::group_lookup::GROUP;
use crate::tree::node::Node;
use crate::tree::parent_cache::ParentCache;
use crate::txn::change::Change;
use oxkeeper_proto::collections::SeededState;
use oxkeeper_proto::path::parent;
use oxkeeper_proto::records::SetWatches2;
use oxkeeper_proto::{AclList, EventType, Zxid};
use std::borrow::Cow;
use std::hash::{BuildHasher, Hasher};
use std::sync::Arc;

/// The mode of a watch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Mode {
    /// A one-time watch, which is removed when it fires.
    Standard,
    /// A watch that remains after it fires.
    Persistent,
    /// A watch that remains after it fires, and also covers all descendants. It exists only in the
    /// data table.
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
pub struct FiredEvent<'a> {
    /// Kind of event.
    pub kind: EventType,
    /// Path of the node.
    pub path: &'a str,
    /// The node's ACL. The front delivers the event only to watchers to which it grants READ.
    pub acl: &'a AclList,
    /// Watchers in ascending order.
    pub watchers: &'a [u32],
}

/// An event that a reconnected client has missed. It is sent before the reply, with zxid -1 and
/// without a check of ACLs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MissedEvent<'a> {
    /// Kind of event.
    pub kind: EventType,
    /// Path of the node.
    pub path: &'a str,
}

/// A watched path with its watchers.
#[derive(Debug)]
struct WatchedPath {
    /// The path; empty if this entry of [`Watches::paths`] is unused.
    path: Box<str>,
    /// The watchers with a standard watch in the data table.
    data: IdSet,
    /// The watchers with a standard watch in the child table.
    child: IdSet,
    persistent: Option<Box<Persistent>>,
}

/// The watchers of one path that have a persistent watch, by table, or a recursive watch.
#[derive(Debug, Default)]
struct Persistent {
    data: IdSet,
    child: IdSet,
    recursive: IdSet,
}

impl WatchedPath {
    /// Returns the watchers that have a watch of this mode in this table.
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

    /// Returns for each [`Kind`] whether the path has such watchers: `[data, child, descendants]`.
    #[inline]
    fn kinds(&self) -> [bool; 3] {
        let data = !self.data.is_empty();
        let child = !self.child.is_empty();
        let Some(persistent) = &self.persistent else { return [data, child, false] };
        let recursive = !persistent.recursive.is_empty();
        [
            data || recursive || !persistent.data.is_empty(),
            child || !persistent.child.is_empty(),
            recursive,
        ]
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
        sort_and_dedup(into);
    }
}

fn sort_and_dedup(watchers: &mut Vec<u32>) {
    // The sets are sorted, so this seldom has to sort.
    if !watchers.is_sorted() {
        watchers.sort_unstable();
    }
    watchers.dedup();
}

/// The paths that one watcher watches. They are needed to remove its watches when it closes.
#[derive(Debug, Default)]
struct WatcherPaths {
    /// The ids of the watched paths. An id is not removed when its watch fires, because an event
    /// with ten thousand watchers would then have to change ten thousand sets. [`Watches::sweep`]
    /// removes such stale ids later.
    ids: IdSet,
    /// The size of `ids`. It is stored because a bitmap does not know its size in constant time.
    id_count: u32,
    /// The id at which the next sweep of `ids` begins.
    sweep_from: u32,
    /// How many paths the watcher currently watches in each table, indexed by [`Table`]. Stale ids
    /// do not count.
    counts: [u32; 2],
    /// Whether the watcher counts in [`WatchSummary::connections`]. As in ZooKeeper, it counts from
    /// its first data watch on, even after all its watches have fired.
    is_listed: bool,
}

impl WatcherPaths {
    fn count(&self) -> u32 {
        self.counts[Table::Data as usize] + self.counts[Table::Child as usize]
    }

    fn forget(&mut self, id: u32) {
        self.id_count -= u32::from(self.ids.remove(id));
    }
}

/// A watcher's stale ids are swept when its set has more ids than twice its number of watches plus
/// this margin. The margin avoids frequent sweeps of small sets.
const UNSWEPT_PATHS: u32 = 64;
/// The number of ids that one sweep checks. A sweep runs only when more than half of the set is
/// stale, so on average it removes at least half of the checked ids.
const SWEEP_BATCH: usize = 32;

/// The watches of one front's connections.
#[derive(Debug, Default)]
pub struct Watches {
    /// The watched paths by id.
    paths: Slab<WatchedPath>,
    /// The ids of the unused entries in `paths`.
    free: Vec<u32>,
    /// Finds the id of a path by its hash.
    table: IdTable,
    hasher: SeededState,
    /// Paths of each watcher, in both tables.
    watchers: Vec<WatcherPaths>,
    /// For each slot, the generation of the last connection that was closed.
    closed: Vec<Option<u32>>,
    /// Number of pairs of path and watcher in the data table.
    data_watches: usize,
    /// Number of pairs of path and watcher in the child table.
    child_watches: usize,
    /// How many paths have watchers of each kind, indexed by [`Kind`].
    path_counts: [usize; 3],
    /// The index that all fronts share, and this front's number in it. `None` until
    /// [`Watches::join`].
    index: Option<(Arc<WatchIndex>, u8)>,
    /// The number of watchers with [`WatcherPaths::is_listed`].
    listed_watchers: usize,
    /// The watchers of the current event. It is a field so that its allocation is reused.
    event_watchers: Vec<u32>,
    /// During a deletion, the watchers that have already got the event from the data table.
    notified: Vec<u32>,
}

const ALL_MODES: [Mode; 3] = [Mode::Standard, Mode::Persistent, Mode::PersistentRecursive];
/// Every mode in both tables. [`Watches::take_all`] gets this to remove all watches from a path.
const ALL_KINDS: &[(Table, &[Mode])] = &[(Table::Child, &ALL_MODES), (Table::Data, &ALL_MODES)];

impl Watches {
    /// Creates an empty set of watches.
    pub fn new() -> Self {
        Self::default()
    }

    /// Connects this table to the index that all fronts share. Watched paths are registered there
    /// under the number `front`.
    ///
    /// # Panics
    /// If there are watches already, or the number is above 63.
    pub fn join(&mut self, index: Arc<WatchIndex>, front: u8) {
        assert!(self.is_empty() && u32::from(front) < u64::BITS);
        self.hasher = index.hasher;
        self.index = Some((index, front));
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

    /// Adds a watch. Returns false if the watcher already had it. A recursive watch always goes
    /// into the data table, whatever `table` says.
    pub fn add(&mut self, path: &str, watcher: u32, mode: Mode, table: Table) -> bool {
        let table = if mode == Mode::PersistentRecursive { Table::Data } else { table };
        self.add_hashed(path, self.hash(path), watcher, mode, table)
    }

    #[inline]
    fn add_hashed(
        &mut self,
        path: &str,
        hash: u64,
        watcher: u32,
        mode: Mode,
        table: Table,
    ) -> bool {
        let id = self.find_or_insert(path, hash);

        let watched = self.paths.get_mut(id);
        let was_in = watched.is_in(table, watcher);
        let before = watched.kinds();
        if !watched.set_mut(table, mode).insert(watcher) {
            return false;
        }
        if watched.kinds() != before {
            self.update_path(id, hash, before);
        }

        // A watcher counts once for each path and table, whatever its modes.
        if !was_in {
            self.add_to_watcher(id, watcher, table);
        }
        true
    }

    /// Counts a watcher's first watch on a path in one table.
    #[inline]
    fn add_to_watcher(&mut self, id: u32, watcher: u32, table: Table) {
        *self.count_mut(table) += 1;
        if watcher as usize >= self.watchers.len() {
            self.watchers.resize_with(watcher as usize + 1, WatcherPaths::default);
        }

        let watcher_paths = &mut self.watchers[watcher as usize];
        watcher_paths.counts[table as usize] += 1;
        watcher_paths.id_count += u32::from(watcher_paths.ids.insert(id));
        if table == Table::Data && !watcher_paths.is_listed {
            watcher_paths.is_listed = true;
            self.listed_watchers += 1;
        }

        if watcher_paths.id_count.saturating_sub(UNSWEPT_PATHS) / 2 > watcher_paths.count() {
            self.sweep(watcher);
        }
    }

    /// Checks the next [`SWEEP_BATCH`] ids in a watcher's set, and removes those of paths that it
    /// no longer watches. After the end of the set, the next sweep starts at the beginning again.
    fn sweep(&mut self, watcher: u32) {
        let watcher_paths = &mut self.watchers[watcher as usize];
        let mut ids = [0; SWEEP_BATCH];
        let mut count = 0;
        for (place, id) in
            ids.iter_mut().zip(watcher_paths.ids.ascending_from(watcher_paths.sweep_from))
        {
            *place = id;
            count += 1;
        }
        watcher_paths.sweep_from = if count == SWEEP_BATCH { ids[count - 1] + 1 } else { 0 };

        for id in &ids[..count] {
            if !self.paths.get(*id).is_watched_by(watcher) {
                watcher_paths.forget(*id);
            }
        }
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

    fn find_or_insert(&mut self, path: &str, path_hash: u64) -> u32 {
        let is_match = |id| &*self.paths.get(id).path == path;
        let hash_of = |id| hash(&self.hasher, &self.paths.get(id).path);
        let vacancy = match self.table.vacancy(path_hash, is_match, hash_of) {
            Ok(vacancy) => vacancy,
            Err(id) => return id,
        };

        let new = WatchedPath {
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

    /// Updates the counts and the index after the watchers of a path have changed, and removes the
    /// path if it has none left. `before` is what [`WatchedPath::kinds`] returned before the
    /// change.
    fn update_path(&mut self, id: u32, hash: u64, before: [bool; 3]) {
        let watched = self.paths.get_mut(id);
        let after = watched.kinds();
        for (at, kind) in Kind::ALL.into_iter().enumerate() {
            if before[at] == after[at] {
                continue;
            }
            let count = &mut self.path_counts[at];
            *count = if after[at] { *count + 1 } else { *count - 1 };

            let Some((index, front)) = &self.index else { continue };
            if after[at] {
                index.add(*front, kind, &watched.path, hash, *count == 1);
            } else {
                index.remove(*front, kind, &watched.path, hash, *count == 0);
            }
        }

        if after == [false; 3] {
            watched.path = Box::default();
            watched.persistent = None;
            self.table.remove(hash, id);
            self.free.push(id);
        }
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
        let targets: &[(Table, &[Mode])] = match kind {
            WatcherType::Children => &[(Table::Child, &[Mode::Standard])],
            WatcherType::Data => &[(Table::Data, &[Mode::Standard])],
            WatcherType::Persistent => {
                &[(Table::Child, &[Mode::Persistent]), (Table::Data, &[Mode::Persistent])]
            }
            WatcherType::PersistentRecursive => &[(Table::Data, &[Mode::PersistentRecursive])],
            WatcherType::Any => ALL_KINDS,
        };

        let [had_data_watch, had_child_watch] =
            self.take_all(id, self.hash(path), watcher, targets);
        // As in ZooKeeper, `wchs` stops counting a connection that has removed its last data watch.
        if had_data_watch && self.watchers[watcher as usize].counts[Table::Data as usize] == 0 {
            self.unlist(watcher);
        }
        had_data_watch || had_child_watch
    }

    /// Removes a watcher's watches of these kinds from a path. Returns whether there were any, by
    /// [`Table`].
    #[inline]
    fn take_all(
        &mut self,
        id: u32,
        hash: u64,
        watcher: u32,
        kinds: &[(Table, &[Mode])],
    ) -> [bool; 2] {
        let before = self.paths.get(id).kinds();
        let mut is_removed = [false; 2];
        for (table, modes) in kinds {
            for mode in *modes {
                is_removed[*table as usize] |= self.take(id, watcher, *table, *mode);
            }
        }

        let watched = self.paths.get(id);
        if !watched.is_watched_by(watcher)
            && let Some(watcher_paths) = self.watchers.get_mut(watcher as usize)
        {
            watcher_paths.forget(id);
        }
        if is_removed.contains(&true) {
            self.update_path(id, hash, before);
        }
        is_removed
    }

    /// Removes one watch, and updates the counts.
    #[inline]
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
        if !is_still_in {
            *self.count_mut(table) -= 1;
            self.watchers[watcher as usize].counts[table as usize] -= 1;
        }
        true
    }

    /// Stops counting a watcher in [`WatchSummary::connections`].
    fn unlist(&mut self, watcher: u32) {
        if let Some(watcher_paths) = self.watchers.get_mut(watcher as usize) {
            self.listed_watchers -= usize::from(std::mem::take(&mut watcher_paths.is_listed));
        }
    }

    /// Calls [`Self::mark_closed`], and removes all watches of the connection at once.
    pub fn close(&mut self, watcher: u32, generation: u32) {
        self.mark_closed(watcher, generation);
        self.remove_batch(watcher, usize::MAX);
    }

    /// Records that a connection closed. Its watches continue firing until [`Self::remove_batch`]
    /// has removed them all. Only then may its slot be reused, with a later generation.
    pub fn mark_closed(&mut self, watcher: u32, generation: u32) {
        if self.closed.len() <= watcher as usize {
            self.closed.resize(watcher as usize + 1, None);
        }
        self.closed[watcher as usize] = Some(generation);
    }

    /// Returns whether the connection with this slot and generation has been closed. The caller
    /// must not add a watch for a closed connection, because the slot may already belong to a new
    /// one.
    pub fn is_closed(&self, watcher: u32, generation: u32) -> bool {
        let closed = self.closed.get(watcher as usize).copied().flatten();
        // The connection is closed if its generation is not later than the last closed one.
        // Generations wrap around, so the sign of their difference decides.
        closed.is_some_and(|closed| closed.wrapping_sub(generation) as i32 >= 0)
    }

    /// Removes the watches of a watcher from at most `limit` paths. Returns whether none is left.
    pub fn remove_batch(&mut self, watcher: u32, limit: usize) -> bool {
        self.unlist(watcher);
        let Some(watcher_paths) = self.watchers.get(watcher as usize) else { return true };

        // If all watches have fired, `ids` has only stale entries and is dropped as a whole.
        let limit = if watcher_paths.count() == 0 { 0 } else { limit };
        let ids: Vec<u32> = watcher_paths.ids.iter().take(limit).collect();
        for group in ids.chunks(GROUP) {
            let hashes = self.touch_each(group.iter().map(|id| &*self.paths.get(*id).path));
            for (id, hash) in group.iter().zip(hashes) {
                self.take_all(*id, hash, watcher, ALL_KINDS);
            }
        }

        let watcher_paths = &mut self.watchers[watcher as usize];
        let is_done = watcher_paths.count() == 0;
        if is_done {
            *watcher_paths = WatcherPaths::default();
        }
        is_done
    }

    /// Passes the events of a change to `fired`, in the order of the protocol, and removes standard
    /// watches.
    pub fn fire(&mut self, change: &Change<'_>, fired: &mut dyn FnMut(FiredEvent<'_>)) {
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

                // A deletion also fires the node's child watches. A watcher with both kinds must
                // get the event only once, so the data watchers are remembered in `notified` and
                // left out below.
                std::mem::swap(&mut self.event_watchers, &mut self.notified);
                self.consume(Table::Child, path);
                let notified = &self.notified;
                self.event_watchers.retain(|watcher| notified.binary_search(watcher).is_err());
                if !self.event_watchers.is_empty() {
                    fired(FiredEvent {
                        kind: EventType::NodeDeleted,
                        path,
                        acl,
                        watchers: &self.event_watchers,
                    });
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
        fired: &mut dyn FnMut(FiredEvent<'_>),
    ) {
        self.consume(table, path);
        if !self.event_watchers.is_empty() {
            fired(FiredEvent { kind, path, acl, watchers: &self.event_watchers });
        }
    }

    /// Collects the watchers of an event in `self.event_watchers`, and removes standard watches.
    fn consume(&mut self, table: Table, path: &str) {
        self.event_watchers.clear();
        if *self.count_mut(table) == 0 {
            return;
        }

        let hash = self.hash(path);
        if let Some(id) = self.table.find(hash, |id| &*self.paths.get(id).path == path) {
            self.consume_path(table, id, hash);
        }
        if table == Table::Data && self.path_counts[Kind::Descendants as usize] > 0 {
            self.collect_recursive_watchers(path);
        }
    }

    /// Collects the watchers of the changed path itself, and removes its standard watches.
    #[inline]
    fn consume_path(&mut self, table: Table, id: u32, hash: u64) {
        let watched = self.paths.get_mut(id);
        watched.watchers(table, &mut self.event_watchers);
        let before = watched.kinds();
        let standard = std::mem::take(watched.set_mut(table, Mode::Standard));
        if standard.is_empty() {
            return;
        }

        // A watcher that also has a persistent watch here still counts.
        let mut removed = 0;
        for watcher in standard.iter() {
            if watched.persistent.is_none() || !watched.is_in(table, watcher) {
                self.watchers[watcher as usize].counts[table as usize] -= 1;
                removed += 1;
            }
        }
        *self.count_mut(table) -= removed;
        self.update_path(id, hash, before);
    }

    /// Adds the recursive watchers of a path's ancestors to `self.event_watchers`.
    #[inline]
    fn collect_recursive_watchers(&mut self, path: &str) {
        let mut ancestor = path;
        while ancestor.len() > 1 {
            ancestor = parent(ancestor);
            if let Some(id) = self.find(ancestor)
                && let Some(persistent) = &self.paths.get(id).persistent
            {
                self.event_watchers.extend(persistent.recursive.iter());
            }
        }
        sort_and_dedup(&mut self.event_watchers);
    }

    /// Registers the watches of a reconnected client, and returns the events that it has missed
    /// since `relative_zxid`, the last zxid that it has seen.
    pub fn set_watches<'r>(
        &mut self,
        tree: &Tree,
        request: &'r SetWatches2<'_>,
        watcher: u32,
        relative_zxid: Zxid,
    ) -> Vec<MissedEvent<'r>> {
        let if_changed = |zxid, kind| (zxid > relative_zxid.0).then_some(kind);
        let mut missed = Vec::new();

        missed.extend(self.add_or_miss(
            tree,
            &request.data_watches,
            watcher,
            Table::Data,
            |node| {
                let Some(node) = node else { return Some(EventType::NodeDeleted) };
                if_changed(node.persisted().mzxid, EventType::NodeDataChanged)
            },
        ));
        missed.extend(self.add_or_miss(
            tree,
            &request.exist_watches,
            watcher,
            Table::Data,
            |node| node.map(|_| EventType::NodeCreated),
        ));
        missed.extend(self.add_or_miss(
            tree,
            &request.child_watches,
            watcher,
            Table::Child,
            |node| {
                let Some(node) = node else { return Some(EventType::NodeDeleted) };
                if_changed(node.persisted().pzxid, EventType::NodeChildrenChanged)
            },
        ));

        for path in list(&request.persistent_watches) {
            self.add_persistent(path, watcher, false);
        }
        for path in list(&request.persistent_recursive_watches) {
            self.add_persistent(path, watcher, true);
        }
        missed
    }

    /// Adds a standard watch for each path, unless `missed_event` finds that it has fired.
    fn add_or_miss<'r>(
        &mut self,
        tree: &Tree,
        paths: &'r PathList<'_>,
        watcher: u32,
        table: Table,
        missed_event: impl Fn(Option<Node<'_>>) -> Option<EventType>,
    ) -> Vec<MissedEvent<'r>> {
        let paths: Vec<&str> = list(paths).collect();
        let mut parent_cache = ParentCache::default();
        let mut missed = Vec::new();

        for group in paths.chunks(GROUP) {
            let hashes = self.touch_each(group.iter().copied());
            let nodes = tree.get_each(group, &mut parent_cache);
            for ((&path, hash), node) in group.iter().zip(hashes).zip(nodes) {
                match missed_event(node) {
                    Some(kind) => missed.push(MissedEvent { kind, path }),
                    None => _ = self.add_hashed(path, hash, watcher, Mode::Standard, table),
                }
            }
        }
        missed
    }

    /// Returns the hashes of a group of paths, and starts to load their entries into the CPU's
    /// cache. Among many watches, each entry is a cache miss, and this way the misses overlap.
    fn touch_each<'p>(&self, paths: impl Iterator<Item = &'p str>) -> Vec<u64> {
        let hashes: Vec<u64> = paths.map(|path| self.hash(path)).collect();
        for hash in &hashes {
            self.table.touch(*hash);
        }
        if let Some((index, _)) = &self.index {
            for hash in &hashes {
                index.touch(*hash);
            }
        }
        hashes
    }
}

/// A list of paths in a SetWatches.
type PathList<'a> = Option<Vec<Option<Cow<'a, str>>>>;

fn hash(hasher: &SeededState, path: &str) -> u64 {
    let mut state = hasher.build_hasher();
    state.write(path.as_bytes());
    state.finish()
}

/// Returns the strings of a list, without null ones.
fn list<'r>(list: &'r PathList<'_>) -> impl Iterator<Item = &'r str> {
    list.iter().flatten().flatten().map(|path| &**path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn id_set_iteration_resumes_from_any_id() {
        // Inline, as arrays, and as bitmaps of 65,536 bits.
        for (end, step) in [(3, 1), (140_000, 1000), (140_000, 3)] {
            let ids: Vec<u32> = (0..end).step_by(step).collect();
            let mut set = IdSet::default();
            for id in &ids {
                assert!(set.insert(*id));
            }
            for first in (0..70).chain(65_400..65_610).chain([139_999, 140_000, 200_000]) {
                let rest = ids[ids.partition_point(|id| *id < first)..].iter().copied();
                assert!(set.ascending_from(first).take(50).eq(rest.take(50)), "{step} {first}");
            }
        }
    }

    #[test]
    fn fired_watches_are_removed_from_their_watcher_incrementally() {
        let (mut watches, acl) = (Watches::new(), oxkeeper_proto::acl::open());
        // The second watcher keeps each path, so that no number is used again.
        for number in 0..20_000 {
            let path = format!("/{number}");
            watches.add(&path, 1, Mode::Persistent, Table::Data);
            watches.add(&path, 0, Mode::Standard, Table::Data);
        }
        for number in 0..20_000 {
            watches
                .fire(&Change::DataChanged { path: &format!("/{number}"), acl: &acl }, &mut |_| {});
        }
        for number in 0..1000 {
            let before = watches.watchers[0].ids.len();
            watches.add(&format!("/new/{number}"), 0, Mode::Standard, Table::Data);
            assert!(watches.watchers[0].ids.len() + SWEEP_BATCH > before);
        }
        let watcher_paths = &watches.watchers[0];
        assert_eq!(
            (watcher_paths.count(), watcher_paths.id_count as usize),
            (1000, watcher_paths.ids.len())
        );
        assert!(watcher_paths.id_count < 2100, "{}", watcher_paths.id_count);
    }
}
