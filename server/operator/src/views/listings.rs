//! The lists of `wchc`, `wchp` and `dump`, which may have millions of paths. They are read while
//! the response is rendered, one batch at a time. No lock is held during rendering.
//!
//! A *batch* is the part of a list that is held in memory at one time. A *slot* is the index of a
//! connection in its reactor, by which the watch tables identify a watcher.

use super::connections_of;
use crate::slices::{self, ITEMS_PER_SLICE};
use oxkeeper_monitor::four_letter::{Entry, Listing};
use oxkeeper_proto::SessionId;
use oxkeeper_proto::collections::SeededState;
use oxkeeper_replica::front::ConnectionInfo;
use oxkeeper_server_node::dispatch::dispatcher::Dispatcher;
use oxkeeper_server_node::dispatch::reactor_handle::ReactorHandle;
use oxkeeper_tree::EphemeralCursor;
use oxkeeper_tree::path_visit_cost;
use oxkeeper_tree::watches::Watches;
use std::fmt;
use std::hash::BuildHasher as _;
use std::ops::Range;

/// The approximate number of watches in a batch.
const BATCH_WATCHES: usize = 50_000;
/// The longest batch that is sorted by path, for a person who reads it. A longer one is sorted by
/// hash, which is several times faster.
const MAX_ALPHABETICAL_PATHS: usize = 256;

/// The list of `wchc`.
pub(super) struct WatchesBySession<'a>(pub &'a [ReactorHandle]);

impl Listing for WatchesBySession<'_> {
    fn walk(&self, each: &mut dyn FnMut(Entry<'_>) -> fmt::Result) -> fmt::Result {
        let mut budget = ITEMS_PER_SLICE;
        let mut batch = Batch::default();
        for reactor in self.0 {
            for info in connections_of(reactor) {
                pause_if_spent(&mut budget);
                budget -= 1;

                let watches = reactor.shared.watches();
                let is_listed = is_current(&watches, &info) && watches.is_listed(info.slot);
                drop(watches);
                if is_listed {
                    each(Entry::Session(info.session))?;
                    list_paths_of(reactor, &info, &mut budget, &mut batch, each)?;
                }
            }
        }
        Ok(())
    }
}

fn list_paths_of(
    reactor: &ReactorHandle,
    info: &ConnectionInfo,
    budget: &mut usize,
    batch: &mut Batch,
    each: &mut dyn FnMut(Entry<'_>) -> fmt::Result,
) -> fmt::Result {
    let mut cursor = Some(0);
    while let Some(from) = cursor.take() {
        pause_if_spent(budget);
        let watches = reactor.shared.watches();
        if is_current(&watches, info) {
            let add = |path: &str| batch.add(path, []);
            cursor = watches.visit_paths_of(info.slot, from, budget, add);
        }
        drop(watches);

        if cursor.is_none() || batch.paths.len() >= BATCH_WATCHES {
            batch.drain(|path, _| each(Entry::Path(path)))?;
        }
    }
    Ok(())
}

/// The list of `wchp`. A path must appear once although several reactors watch it, so its hash
/// selects its batch. That takes four bytes per path and reactor.
pub(super) struct WatchesByPath<'a>(pub &'a [ReactorHandle]);

impl Listing for WatchesByPath<'_> {
    fn walk(&self, each: &mut dyn FnMut(Entry<'_>) -> fmt::Result) -> fmt::Result {
        let total: usize = self.0.iter().map(|it| it.shared.watches().summary().watches).sum();
        let batch_count = total.div_ceil(BATCH_WATCHES).max(1);
        let hasher = SeededState::default();
        let tables: Vec<_> =
            self.0.iter().map(|it| PartitionedTable::new(it, &hasher, batch_count)).collect();

        for number in 0..batch_count {
            let mut batch = Batch::default();
            for table in &tables {
                table.fill(number, &mut batch);
            }

            batch.drain(|path, sessions| {
                if !sessions.is_empty() {
                    each(Entry::Path(path))?;
                }
                sessions.iter().try_for_each(|session| each(Entry::Session(*session)))
            })?;
        }
        Ok(())
    }
}

/// The watch table of one reactor, divided into batches.
struct PartitionedTable<'a> {
    reactor: &'a ReactorHandle,
    hasher: &'a SeededState,
    by_slot: Vec<Option<ConnectionInfo>>,
    /// For each batch, the cursors of [`Watches::visit_paths`] at which its paths are.
    cursors: Vec<Vec<u32>>,
}

impl<'a> PartitionedTable<'a> {
    fn new(reactor: &'a ReactorHandle, hasher: &'a SeededState, batch_count: usize) -> Self {
        let mut by_slot = Vec::new();
        for info in connections_of(reactor) {
            by_slot.resize(info.slot as usize, None);
            by_slot.push(Some(info));
        }

        let mut table = Self { reactor, hasher, by_slot, cursors: vec![Vec::new(); batch_count] };
        slices::walk(0, |mut cursor, budget| {
            let watches = reactor.shared.watches();
            while *budget > 0 {
                cursor = visit_one(&watches, cursor, budget, |path, _| {
                    let number = table.batch_of(path);
                    table.cursors[number].push(cursor);
                })?;
            }
            Some(cursor)
        });
        table
    }

    fn batch_of(&self, path: &str) -> usize {
        self.hasher.hash_one(path) as usize % self.cursors.len()
    }

    fn fill(&self, number: usize, batch: &mut Batch) {
        slices::walk(self.cursors[number].iter(), |mut cursors, budget| {
            let watches = self.reactor.shared.watches();
            while *budget > 0 {
                visit_one(&watches, *cursors.next()?, budget, |path, slots| {
                    // Since the cursors were recorded, the table may have reused this position for
                    // a path of another batch.
                    if self.batch_of(path) != number {
                        return;
                    }
                    let known = slots.iter().filter_map(|it| self.by_slot.get(*it as usize));
                    let current = known.flatten().filter(|info| is_current(&watches, info));
                    batch.add(path, current.map(|info| info.session));
                });
            }
            Some(cursors)
        });
    }
}

/// Visits the path at a cursor if it is watched, and returns the next cursor.
fn visit_one(
    watches: &Watches,
    cursor: u32,
    budget: &mut usize,
    mut visit: impl FnMut(&str, &[u32]),
) -> Option<u32> {
    let mut cost = 1;
    let next = watches.visit_paths(cursor, &mut 1, |path, slots| {
        cost = path_visit_cost(path) + slots.len() / 4;
        visit(path, slots);
    });
    *budget = budget.saturating_sub(cost);
    next
}

/// The ephemeral znodes of `dump`. The owning sessions are collected in a first pass, because
/// `dump` prints their number before the list.
pub(super) struct Ephemerals<'a> {
    dispatcher: &'a Dispatcher,
    /// In ascending order, like the walk over the tree.
    owners: Vec<SessionId>,
}

impl<'a> Ephemerals<'a> {
    pub(super) fn new(dispatcher: &'a Dispatcher) -> Self {
        let mut owners = Vec::new();
        slices::walk(EphemeralCursor::FIRST, |from, budget| {
            dispatcher.tree().visit_all_ephemerals(from, budget, |owner, _| {
                if owners.last() != Some(&owner) {
                    owners.push(owner);
                }
            })
        });
        Self { dispatcher, owners }
    }

    pub(super) fn owner_count(&self) -> usize {
        self.owners.len()
    }
}

impl Listing for Ephemerals<'_> {
    fn walk(&self, each: &mut dyn FnMut(Entry<'_>) -> fmt::Result) -> fmt::Result {
        let mut cursor = Some(EphemeralCursor::FIRST);
        let mut budget = ITEMS_PER_SLICE;
        let batches = std::iter::from_fn(|| {
            pause_if_spent(&mut budget);
            let mut batch = Vec::new();
            let add = |owner, path| batch.push((owner, path));
            cursor = self.dispatcher.tree().visit_all_ephemerals(cursor?, &mut budget, add);
            Some(batch)
        });

        let mut znodes = batches.flatten().peekable();
        for &session in &self.owners {
            each(Entry::Session(session))?;
            while let Some((owner, path)) = znodes.next_if(|(owner, _)| *owner <= session) {
                if owner == session {
                    each(Entry::Path(&path))?;
                }
            }
        }
        Ok(())
    }
}

/// Paths with their sessions. A path may have been added several times.
#[derive(Default)]
struct Batch {
    text: String,
    sessions: Vec<SessionId>,
    paths: Vec<BatchPath>,
}

/// A path with its parts of [`Batch::text`] and [`Batch::sessions`].
struct BatchPath {
    hash: u64,
    text: Range<usize>,
    sessions: Range<usize>,
}

impl Batch {
    fn add(&mut self, path: &str, sessions: impl IntoIterator<Item = SessionId>) {
        let text_start = self.text.len();
        let sessions_start = self.sessions.len();
        self.text.push_str(path);
        self.sessions.extend(sessions);

        self.paths.push(BatchPath {
            hash: SeededState::default().hash_one(path),
            text: text_start..self.text.len(),
            sessions: sessions_start..self.sessions.len(),
        });
    }

    /// Passes each distinct path to `each`, with its distinct sessions in ascending order.
    fn drain(&mut self, mut each: impl FnMut(&str, &[SessionId]) -> fmt::Result) -> fmt::Result {
        let text = |path: &BatchPath| &self.text[path.text.clone()];
        if self.paths.len() <= MAX_ALPHABETICAL_PATHS {
            self.paths.sort_unstable_by_key(text);
        } else {
            self.paths
                .sort_unstable_by(|a, b| a.hash.cmp(&b.hash).then_with(|| text(a).cmp(text(b))));
        }

        let mut sessions = Vec::new();
        for equal in self.paths.chunk_by(|a, b| a.hash == b.hash && text(a) == text(b)) {
            sessions.clear();
            for path in equal {
                sessions.extend_from_slice(&self.sessions[path.sessions.clone()]);
            }
            sessions.sort_unstable();
            sessions.dedup();
            each(text(&equal[0]), &sessions)?;
        }

        self.text.clear();
        self.sessions.clear();
        self.paths.clear();
        Ok(())
    }
}

/// Returns whether a connection that was read earlier still has its slot. The watches of a later
/// one must not be listed under its session.
fn is_current(watches: &Watches, info: &ConnectionInfo) -> bool {
    info.session != SessionId::NONE && !watches.is_closed(info.slot, info.id.generation)
}

/// Begins the next slice once a budget is used up. The caller holds no lock.
fn pause_if_spent(budget: &mut usize) {
    if *budget == 0 {
        slices::pause();
        *budget = ITEMS_PER_SLICE;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[test]
    fn a_batch_lists_each_path_once_with_all_its_sessions() {
        for count in [3, 1000] {
            let paths = || (0..count).rev().map(|number| format!("/{number}"));
            let mut batch = Batch::default();
            for sessions in [[2, 1], [3, 2]] {
                for path in paths() {
                    batch.add(&path, sessions.map(SessionId));
                }
            }

            let mut listed = Vec::new();
            let visited = batch.drain(|path, sessions| {
                listed.push((path.to_owned(), sessions.to_vec()));
                Ok(())
            });

            let sessions = [1, 2, 3].map(SessionId).to_vec();
            let expected: BTreeMap<_, _> = paths().map(|path| (path, sessions.clone())).collect();
            assert!(visited.is_ok() && (count > 3 || listed.is_sorted()));
            listed.sort();
            assert_eq!(listed, Vec::from_iter(expected));
        }
    }
}
