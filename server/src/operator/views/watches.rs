//! Collects watch counts and lists for `wchs`, `wchc`, `wchp` and the console. Each client I/O
//! thread has its own watch table; these are read in bounded slices and merged.

use super::{Views, connections_of};
use crate::operator::slices;
use oxkeeper_monitor::four_letter::{Entry, Listing, WatchSummary};
use oxkeeper_proto::SessionId;
use oxkeeper_replica::front::ConnectionInfo;
use oxkeeper_tree::watches::{Watches, path_visit_cost};
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fmt;
use std::ops::Range;

/// Pairs of a path and a session, sorted by path. There may be millions, so the paths are parts of
/// one text.
#[derive(Default)]
pub(super) struct WatchesByPath {
    text: String,
    pairs: Vec<(Range<usize>, SessionId)>,
}

impl Listing for WatchesByPath {
    fn walk(&self, each: &mut dyn FnMut(Entry<'_>) -> fmt::Result) -> fmt::Result {
        let path = |pair: &(Range<usize>, SessionId)| &self.text[pair.0.clone()];
        self.pairs.chunk_by(|one, other| path(one) == path(other)).try_for_each(|pairs| {
            each(Entry::Path(path(&pairs[0])))?;
            pairs.iter().try_for_each(|(_, session)| each(Entry::Session(*session)))
        })
    }
}

/// Returns whether a connection that was read earlier still has its slot. The watches of a later
/// one must not be listed under its session.
fn is_current(watches: &Watches, info: &ConnectionInfo) -> bool {
    info.session != SessionId::NONE && !watches.is_closed(info.slot, info.id.generation)
}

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

    pub(super) fn watches_by_path(&self) -> WatchesByPath {
        let (mut text, mut pairs) = (String::new(), Vec::new());
        for reactor in &self.dispatcher.reactors {
            let mut by_slot = Vec::new();
            for info in connections_of(reactor) {
                by_slot.resize(info.slot as usize, None);
                by_slot.push(Some(info));
            }
            slices::walk(0, |from, budget| {
                let watches = reactor.shared.watches();
                watches.visit_paths(from, budget, |path, watchers| {
                    let range = text.len()..text.len() + path.len();
                    text.push_str(path);
                    let known =
                        watchers.iter().filter_map(|slot| by_slot.get(*slot as usize)?.as_ref());
                    let current = known.filter(|info| is_current(&watches, info));
                    pairs.extend(current.map(|info| (range.clone(), info.session)));
                })
            });
        }
        let key = |(range, session): &(Range<usize>, SessionId)| (&text[range.clone()], *session);
        pairs.sort_unstable_by(|one, other| key(one).cmp(&key(other)));
        pairs.dedup_by(|one, other| key(one) == key(other));
        WatchesByPath { text, pairs }
    }

    pub(super) fn watches_by_session(&self) -> Vec<(SessionId, Vec<String>)> {
        let mut by_session: Vec<(SessionId, Vec<String>)> = Vec::new();
        for reactor in &self.dispatcher.reactors {
            let connections = connections_of(reactor);
            // The cursor is a connection, and the place in its paths once it has been listed.
            slices::walk((0, None), |(first, mut range), budget| {
                let watches = reactor.shared.watches();
                for (at, info) in (first..).zip(&connections[first..]) {
                    let from = range.take();
                    if *budget == 0 {
                        return Some((at, from));
                    }
                    *budget -= 1;
                    if !is_current(&watches, info) || !watches.is_listed(info.slot) {
                        continue;
                    }
                    if from.is_none() {
                        by_session.push((info.session, Vec::new()));
                    }
                    let (_, paths) = by_session.last_mut().expect("the session is listed");
                    let add = |path: &str| paths.push(path.to_owned());
                    let next = watches.visit_paths_of(info.slot, from.unwrap_or(0), budget, add);
                    if next.is_some() {
                        return Some((at, next));
                    }
                }
                None
            });
        }
        for (_, paths) in &mut by_session {
            paths.sort_unstable();
            paths.dedup();
        }
        by_session
    }

    /// Returns the number of watched paths, and at most `max` of those with the most watchers, in
    /// descending order. The numbers are exact. A path is missed if it is among the first `max` of
    /// no single front.
    pub fn most_watched(&self, max: usize) -> (usize, Vec<(String, u64)>) {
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
