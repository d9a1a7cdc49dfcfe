//! Collects watch counts for `wchs` and the console. Each client I/O thread has its own watch
//! table; these are read in bounded slices and merged.

use super::Views;
use crate::operator::slices;
use oxkeeper_monitor::four_letter::WatchSummary;
use oxkeeper_tree::path_visit_cost;
use std::cmp::Reverse;
use std::collections::BinaryHeap;

impl Views {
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

    /// Returns the number of watched paths, and at most `max` of those with the most watchers, in
    /// descending order. The numbers are exact. A path is missed if it is among the first `max` of
    /// no single front.
    pub(crate) fn most_watched(&self, max: usize) -> (usize, Vec<(String, u64)>) {
        // Collect each reactor's most watched paths as candidates.
        let mut paths: Vec<(String, u64)> = Vec::new();
        for reactor in &self.dispatcher.reactors {
            // The least watched path is on top of the heap and is evicted first.
            let mut best: BinaryHeap<(Reverse<usize>, String)> = BinaryHeap::new();
            slices::walk(0, |from, budget| {
                reactor.shared.watches().visit_paths(from, budget, |path, watchers| {
                    let rank = (Reverse(watchers.len()), path);
                    if best.len() < max || best.peek().is_some_and(|(n, last)| rank < (*n, last)) {
                        best.push((rank.0, path.to_owned()));
                        if best.len() > max {
                            best.pop();
                        }
                    }
                })
            });
            paths.extend(best.into_iter().map(|(_, path)| (path, 0)));
        }
        paths.sort_unstable();
        paths.dedup();

        // Count the watchers of each candidate on all reactors.
        for reactor in &self.dispatcher.reactors {
            slices::walk(0, |first, budget| {
                let watches = reactor.shared.watches();
                for (at, (path, total)) in (first..).zip(&mut paths[first..]) {
                    if *budget == 0 {
                        return Some(at);
                    }
                    let count = watches.data_watcher_count(path);
                    *budget = budget.saturating_sub(path_visit_cost(path) + count / 4);
                    *total += count as u64;
                }
                None
            });
        }

        paths.retain(|(_, watchers)| *watchers > 0);
        paths.sort_by_key(|(_, watchers)| Reverse(*watchers));
        paths.truncate(max);
        (self.watch_summary().paths, paths)
    }
}
