//! Watch statistics and listings for admin commands such as `wchs`, `wchc` and `wchp`. Counts are
//! maintained incrementally. Lists are read in batches, between which the caller may release its
//! lock.
//!
//! A *watcher* is a client connection. A listing takes a `budget` of work, from which it subtracts
//! a cost for each path, by the path's length and its number of watchers. It pauses when the budget
//! is 0.

use super::{Kind, Mode, Table, WatchedPath, Watches};
use crate::tables::id_set::IdSet;
use crate::tree::reports::path_visit_cost;

/// Counts for `wchs`. As in Java they cover the data table only.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WatchSummary {
    /// The number of connections with watches. As in ZooKeeper, a connection still counts after all
    /// its watches have fired, but not after it has removed its last watch with `removeWatches`.
    pub connections: usize,
    /// The number of distinct watched paths. If this table has joined an
    /// [index](super::WatchIndex), the number covers all tables in that index.
    pub paths: usize,
    /// Number of pairs of a watcher and a path.
    pub watches: usize,
}

/// The numbers of watchers of one path.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WatcherCounts {
    /// Watchers with a watch of any kind. One that has several kinds counts once.
    pub any: usize,
    /// Watchers with a standard watch of getData or exists.
    pub data: usize,
    /// Watchers with a standard watch of getChildren.
    pub children: usize,
    /// Watchers with a persistent watch that is not recursive.
    pub persistent: usize,
    /// Watchers with a persistent recursive watch.
    pub recursive: usize,
}

impl WatchedPath {
    /// Counts the watchers in either table. `buffer` saves an allocation for each path.
    fn count_watchers(&self, buffer: &mut Vec<u32>) -> usize {
        self.watchers(Table::Child, buffer);
        buffer.retain(|watcher| !self.is_in(Table::Data, *watcher));
        let only_in_child_table = buffer.len();

        self.watchers(Table::Data, buffer);
        only_in_child_table + buffer.len()
    }
}

impl Watches {
    /// Returns the counts of `wchs`.
    pub fn summary(&self) -> WatchSummary {
        WatchSummary {
            connections: self.listed_watchers,
            paths: match &self.index {
                Some((index, _)) => index.data_paths(),
                None => self.path_counts[Kind::Data as usize],
            },
            watches: self.data_watches,
        }
    }

    /// Returns the number of a watcher's watches, counted as in [`Self::watch_count`].
    pub fn watch_count_of(&self, watcher: u32) -> usize {
        self.watchers
            .get(watcher as usize)
            .map_or(0, |watcher_paths| watcher_paths.count() as usize)
    }

    /// Returns whether a watcher is one of [`WatchSummary::connections`], which `wchc` lists.
    pub fn is_listed(&self, watcher: u32) -> bool {
        self.watchers.get(watcher as usize).is_some_and(|watcher_paths| watcher_paths.is_listed)
    }

    /// Returns the number of watchers that have a watch of this kind on a path, and the watchers.
    pub fn watchers_of(
        &self,
        path: &str,
        table: Table,
        mode: Mode,
    ) -> (usize, impl Iterator<Item = u32> + use<'_>) {
        let set = self.find(path).and_then(|id| self.paths.get(id).set(table, mode));
        (set.map_or(0, IdSet::len), set.into_iter().flat_map(IdSet::iter))
    }

    /// Returns the number of paths with a watch of any kind, in all fronts that share an
    /// [index](super::WatchIndex).
    pub fn path_count(&self) -> usize {
        match &self.index {
            Some((index, _)) => index.all_paths(),
            None => self.paths.len() as usize - self.free.len(),
        }
    }

    /// Returns the numbers of watchers of a path.
    pub fn watcher_counts(&self, path: &str) -> WatcherCounts {
        let Some(id) = self.find(path) else { return WatcherCounts::default() };
        let watched = self.paths.get(id);
        let count = |table, mode| watched.set(table, mode).map_or(0, IdSet::len);
        WatcherCounts {
            any: watched.count_watchers(&mut Vec::new()),
            data: count(Table::Data, Mode::Standard),
            children: count(Table::Child, Mode::Standard),
            persistent: count(Table::Data, Mode::Persistent),
            recursive: count(Table::Data, Mode::PersistentRecursive),
        }
    }

    /// Returns some of the paths that a watcher watches, in either table. It examines at most
    /// `limit` entries of the watcher's set, and skips those whose watch has already fired. The
    /// result can therefore be shorter than both `limit` and [`Self::watch_count_of`].
    pub fn sample_paths_of(&self, watcher: u32, limit: usize) -> impl Iterator<Item = &str> {
        let ids = self
            .watchers
            .get(watcher as usize)
            .into_iter()
            .flat_map(|watcher_paths| watcher_paths.ids.iter());
        ids.take(limit)
            .map(|id| self.paths.get(id))
            .filter(move |watched| watched.is_watched_by(watcher))
            .map(|watched| &*watched.path)
    }

    /// Visits the paths of a watcher in the data table (`wchc`) until `budget` is used up. `from`
    /// is 0 in the first call, and then the result of the previous call. Returns `None` when all
    /// paths have been visited.
    ///
    /// A watch that lasts for the whole walk is visited once. One that fires and is set again
    /// meanwhile may be missed, or visited twice.
    pub fn visit_paths_of(
        &self,
        watcher: u32,
        from: u32,
        budget: &mut usize,
        mut visit: impl FnMut(&str),
    ) -> Option<u32> {
        for id in self.watchers.get(watcher as usize)?.ids.ascending_from(from) {
            if *budget == 0 {
                return Some(id);
            }
            let watched = self.paths.get(id);
            *budget = budget.saturating_sub(path_visit_cost(&watched.path));
            if watched.is_in(Table::Data, watcher) {
                visit(&watched.path);
            }
        }
        None
    }

    /// Visits the paths in the data table with their watchers (`wchp`), in the same way as
    /// [`Self::visit_paths_of`]. The watchers of one path are not split between two calls.
    pub fn visit_paths(
        &self,
        from: u32,
        budget: &mut usize,
        mut visit: impl FnMut(&str, &[u32]),
    ) -> Option<u32> {
        let mut watchers = Vec::with_capacity(64);
        for id in from..self.paths.len() {
            if *budget == 0 {
                return Some(id);
            }
            let watched = self.paths.get(id);
            watched.watchers(Table::Data, &mut watchers);
            *budget = budget.saturating_sub(path_visit_cost(&watched.path) + watchers.len() / 4);
            if !watchers.is_empty() {
                visit(&watched.path, &watchers);
            }
        }
        None
    }

    /// Visits the paths in both tables, each with its [`WatcherCounts::any`], in the same way as
    /// [`Self::visit_paths`].
    pub fn visit_all_paths(
        &self,
        from: u32,
        budget: &mut usize,
        mut visit: impl FnMut(&str, usize),
    ) -> Option<u32> {
        let mut buffer = Vec::new();
        for id in from..self.paths.len() {
            if *budget == 0 {
                return Some(id);
            }
            let watched = self.paths.get(id);
            let count = watched.count_watchers(&mut buffer);
            *budget = budget.saturating_sub(path_visit_cost(&watched.path) + count / 2);
            if count > 0 {
                visit(&watched.path, count);
            }
        }
        None
    }
}
