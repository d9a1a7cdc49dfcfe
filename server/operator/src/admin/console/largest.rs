//! `/api/largest`: the znodes with the most data and the most children. The result is cached and
//! shared between callers, so the bounded search visits only world-readable znodes. The superuser
//! has a search of its own, which would reveal the number of protected znodes to others.

use crate::admin::{AttachedServer, authorization};
use crate::limits::bypasses_acls;
use crate::slices;
use oxkeeper_admin_api::console as api;
use oxkeeper_auth::Identity;
use oxkeeper_proto::perms;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use oxkeeper_tree::path_visit_cost;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

/// Length of each list in the response.
const MAX_LISTED: usize = 20;
/// Limit on the znodes that a search visits.
const MAX_SEARCHED: usize = 300_000;
const CACHE_TTL: Duration = Duration::from_secs(60);
/// A znode is looked up by its path, which costs as much as copying this many paths.
const VISIT_COST: usize = 4;

/// The last searches for the largest znodes.
#[derive(Default)]
pub(crate) struct LargestNodes {
    world_readable: Mutex<Option<SearchResult>>,
    all: Mutex<Option<SearchResult>>,
}

struct SearchResult {
    at: Instant,
    searched: usize,
    is_complete: bool,
    /// The data length and path of each znode, largest first.
    by_data: Vec<(usize, String)>,
    /// The child count and path of each znode, largest first.
    by_children: Vec<(usize, String)>,
}

/// Returns the cached result, refreshing it if it is stale. ACLs are checked again, because they
/// may have changed since the search.
pub(super) fn respond(attached: &AttachedServer, ids: &[Identity]) -> api::LargestNodes {
    let sees_all = bypasses_acls(&attached.services.schemes, ids);
    let cache = if sees_all { &attached.largest.all } else { &attached.largest.world_readable };
    let mut found = unpoisoned(cache.lock());
    if found.as_ref().is_none_or(|found| found.at.elapsed() > CACHE_TTL) {
        *found = Some(search(attached, if sees_all { ids } else { &[] }));
    }
    let found = found.as_ref().expect("filled above");

    let visible = |list: &[(usize, String)]| {
        let visible =
            list.iter().filter(|(_, path)| authorization::may_see_existing(attached, ids, path));
        visible.map(|(size, path)| api::LargeNode { path: path.clone(), size: *size }).collect()
    };
    api::LargestNodes {
        searched: found.searched,
        most: MAX_SEARCHED,
        is_whole: found.is_complete,
        omits_protected: !sees_all,
        by_data: visible(&found.by_data),
        by_children: visible(&found.by_children),
    }
}

/// A znode whose children are still to be visited.
struct Parent {
    /// Length of its path, with which the paths of its descendants begin.
    path_bytes: usize,
    /// The number of the next page of its children.
    page: usize,
    /// The unvisited names of the current page.
    names: Vec<Box<str>>,
}

/// Walks the znodes that `ids` may read depth-first, releasing the lock between slices. Only one
/// page of child names per level is held in memory.
fn search(attached: &AttachedServer, ids: &[Identity]) -> SearchResult {
    let mut found = SearchResult {
        at: Instant::now(),
        searched: 0,
        is_complete: true,
        by_data: Vec::new(),
        by_children: Vec::new(),
    };
    let mut by_data = TopNodes::default();
    let mut by_children = TopNodes::default();
    let mut path = String::new();
    // The stack starts with an artificial parent, whose only child is the root (the empty name).
    let mut parents = vec![Parent { path_bytes: 0, page: 0, names: vec!["".into()] }];

    slices::walk((), |(), budget| {
        let tree = attached.dispatcher.tree();
        while *budget > 0 {
            // The search ends when it is back above the root.
            let is_above_root = parents.len() == 1;
            let parent =
                parents.last_mut().filter(|last| !is_above_root || !last.names.is_empty())?;
            path.truncate(parent.path_bytes);

            let Some(name) = parent.names.pop() else {
                *budget = budget.saturating_sub(VISIT_COST * path_visit_cost(&path));
                match tree.get(&path).and_then(|node| node.children_page(parent.page)) {
                    Some(names) => {
                        parent.names.extend(names.map(Box::from));
                        parent.page += 1;
                        let cost = parent.names.iter().map(|name| path_visit_cost(name)).sum();
                        *budget = budget.saturating_sub(cost);
                    }
                    None => {
                        parents.pop();
                    }
                }
                continue;
            };

            path.push('/');
            path.push_str(&name);
            *budget = budget.saturating_sub(VISIT_COST * path_visit_cost(&path));
            let Some(node) = tree
                .get(&path)
                .filter(|node| attached.services.schemes.permits(node.acl(), perms::READ, ids))
            else {
                continue;
            };
            if found.searched == MAX_SEARCHED {
                found.is_complete = false;
                return None;
            }

            found.searched += 1;
            by_data.offer(node.data().map_or(0, <[u8]>::len), &path);
            by_children.offer(node.child_count(), &path);
            if node.child_count() > 0 {
                let path_bytes = if name.is_empty() { 0 } else { path.len() };
                parents.push(Parent { path_bytes, page: 0, names: Vec::new() });
            }
        }
        (!attached.services.is_stopping()).then_some(())
    });

    SearchResult { by_data: by_data.sorted(), by_children: by_children.sorted(), ..found }
}

/// A min-heap of the largest sizes seen.
#[derive(Default)]
struct TopNodes(BinaryHeap<Reverse<(usize, String)>>);

impl TopNodes {
    fn offer(&mut self, size: usize, path: &str) {
        if size > 0
            && (self.0.len() < MAX_LISTED
                || self.0.peek().is_some_and(|Reverse((smallest, _))| *smallest < size))
        {
            self.0.push(Reverse((size, path.to_owned())));
            if self.0.len() > MAX_LISTED {
                self.0.pop();
            }
        }
    }

    fn sorted(self) -> Vec<(usize, String)> {
        self.0.into_sorted_vec().into_iter().map(|Reverse(entry)| entry).collect()
    }
}
