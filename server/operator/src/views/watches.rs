//! Collects watch counts for `wchs` and the console. Each client I/O thread has its own watch
//! table; these are read in bounded slices and merged.

use super::Views;
use crate::slices;
use oxkeeper_admin_api::console::WatchedPath;
use oxkeeper_monitor::four_letter::WatchSummary;
use oxkeeper_server_node::dispatch::reactor_handle::ReactorHandle;
use oxkeeper_tree::path_visit_cost;
use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};

impl Views {
    /// Returns the counts of `wchs`, which omit child watches, as in ZooKeeper.
    pub(super) fn watch_summary(&self) -> WatchSummary {
        let mut all = WatchSummary::default();
        for reactor in &self.dispatcher.reactors {
            let summary = reactor.shared.watches().summary();
            all.connections += summary.connections;
            all.watches += summary.watches;
            // The path count is already server-wide.
            all.paths = summary.paths;
        }
        all
    }

    /// Returns the number of watches of all kinds, which is `zk_watch_count`.
    pub(crate) fn watch_count(&self) -> usize {
        self.dispatcher.reactors.iter().map(|reactor| reactor.shared.watches().watch_count()).sum()
    }

    /// Returns the number of paths with a watch of any kind.
    pub(crate) fn watched_path_count(&self) -> usize {
        // Each reactor reports the paths of all.
        self.dispatcher.reactors[0].shared.watches().path_count()
    }

    /// Returns at most `max` of the paths with the most watchers of any kind, in descending order.
    /// The numbers are exact. The candidates are the `max` most watched paths of each reactor, so a
    /// path that is in none of those lists is missed, even if its total is high.
    pub(crate) fn most_watched(&self, max: usize) -> Vec<WatchedPath> {
        let mut candidates = BTreeSet::new();
        for reactor in &self.dispatcher.reactors {
            candidates.extend(most_watched_on(reactor, max));
        }

        let mut rows: Vec<WatchedPath> =
            candidates.into_iter().map(|path| WatchedPath { path, ..Default::default() }).collect();
        for reactor in &self.dispatcher.reactors {
            add_watchers(reactor, &mut rows);
        }

        rows.retain(|row| row.watchers > 0);
        rows.sort_by_key(|row| Reverse(row.watchers));
        rows.truncate(max);
        rows
    }
}

/// Returns at most `max` of the paths with the most watchers on one reactor.
fn most_watched_on(reactor: &ReactorHandle, max: usize) -> impl Iterator<Item = String> {
    // The least watched path is on top of the heap and is evicted first.
    let mut best: BinaryHeap<(Reverse<usize>, String)> = BinaryHeap::new();
    slices::walk(0, |from, budget| {
        reactor.shared.watches().visit_all_paths(from, budget, |path, watchers| {
            let rank = (Reverse(watchers), path);
            if best.len() < max || best.peek().is_some_and(|(n, last)| rank < (*n, last)) {
                best.push((rank.0, path.to_owned()));
                if best.len() > max {
                    best.pop();
                }
            }
        })
    });
    best.into_iter().map(|(_, path)| path)
}

/// Adds the watchers on one reactor to the counts of these paths.
fn add_watchers(reactor: &ReactorHandle, rows: &mut [WatchedPath]) {
    slices::walk(0, |first, budget| {
        let watches = reactor.shared.watches();
        for (at, row) in (first..).zip(&mut rows[first..]) {
            if *budget == 0 {
                return Some(at);
            }
            let counts = watches.watcher_counts(&row.path);
            *budget = budget.saturating_sub(path_visit_cost(&row.path) + counts.any / 2);

            row.watchers += counts.any;
            row.data += counts.data;
            row.children += counts.children;
            row.persistent += counts.persistent;
            row.recursive += counts.recursive;
        }
        None
    });
}
