//! The znodes with the most data and the most children, among those that everybody may read.

use crate::operator::admin::{Attached, guard};
use crate::system::locks::unpoisoned;
use oxkeeper_auth::Identity;
use oxkeeper_monitor::admin::http::Response;
use oxkeeper_monitor::json::Json;
use oxkeeper_proto::perms;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

/// Length of the lists.
const LARGEST: usize = 20;
/// Bound on the search, and the time for which its result is used.
const MOST_SEARCHED: usize = 300_000;
const SEARCH_LASTS: Duration = Duration::from_secs(60);
/// Znodes that are visited under one lock of the tree: some tens of microseconds.
const SEARCHED_AT_ONCE: usize = 200;

/// The last search for the largest znodes.
#[derive(Default)]
pub struct Largest(Mutex<Option<Found>>);

struct Found {
    at: Instant,
    searched: usize,
    is_whole: bool,
    by_data: Vec<(usize, String)>,
    by_children: Vec<(usize, String)>,
}

/// Answers with the result of the last search, or of a new one. ACLs may have changed since the
/// search, so they are asked again.
pub fn answer(attached: &Attached, ids: &[Identity]) -> Response {
    let mut found = unpoisoned(attached.largest.0.lock());
    if found.as_ref().is_none_or(|found| found.at.elapsed() > SEARCH_LASTS) {
        *found = Some(search(attached));
    }
    let found = found.as_ref().expect("made above");
    let list = |json: &mut Json, key: &str, list: &[(usize, String)]| {
        json.key(key).array(|json| {
            for (size, path) in list.iter().filter(|(_, path)| guard::may_see(attached, ids, path))
            {
                json.object(|json| {
                    json.key("path").text(path);
                    json.key("size").integer(*size as u64);
                });
            }
        });
    };
    super::answer(200, |json| {
        json.key("searched").integer(found.searched as u64);
        json.key("most").integer(MOST_SEARCHED as u64);
        json.key("is_whole").boolean(found.is_whole);
        list(json, "by_data", &found.by_data);
        list(json, "by_children", &found.by_children);
    })
}

/// Visits the znodes that everybody may read, some under each lock. Only the names of children wait
/// in memory, no paths.
fn search(attached: &Attached) -> Found {
    let mut found = Found {
        at: Instant::now(),
        searched: 0,
        is_whole: true,
        by_data: Vec::new(),
        by_children: Vec::new(),
    };
    let (mut by_data, mut by_children) = (Best::default(), Best::default());
    // Parents whose children are still to be visited, with the names that are left.
    let mut open: Vec<(String, Vec<Box<str>>)> = vec![(String::new(), vec!["".into()])];
    while !open.is_empty() && !attached.services.is_stopping() {
        let tree = attached.dispatcher.tree();
        for _ in 0..SEARCHED_AT_ONCE {
            let Some((parent, names)) = open.last_mut() else { break };
            let Some(name) = names.pop() else {
                open.pop();
                continue;
            };
            let path = format!("{parent}/{name}");
            let Some(node) = tree
                .get(&path)
                .filter(|node| attached.services.schemes.permits(node.acl(), perms::READ, &[]))
            else {
                continue;
            };
            found.searched += 1;
            by_data.offer(node.data().map_or(0, <[u8]>::len), &path);
            by_children.offer(node.child_count(), &path);
            if node.child_count() == 0 {
                continue;
            }
            let waiting: usize = open.iter().map(|(_, names)| names.len()).sum();
            let room = MOST_SEARCHED.saturating_sub(found.searched + waiting);
            found.is_whole &= node.child_count() <= room;
            let parent = if path == "/" { String::new() } else { path };
            open.push((parent, node.children().take(room).map(Into::into).collect()));
        }
    }
    Found { by_data: by_data.sorted(), by_children: by_children.sorted(), ..found }
}

/// The greatest sizes among those offered.
#[derive(Default)]
struct Best(BinaryHeap<Reverse<(usize, String)>>);

impl Best {
    fn offer(&mut self, size: usize, path: &str) {
        if size > 0
            && (self.0.len() < LARGEST
                || self.0.peek().is_some_and(|Reverse((least, _))| *least < size))
        {
            self.0.push(Reverse((size, path.to_owned())));
            if self.0.len() > LARGEST {
                self.0.pop();
            }
        }
    }

    fn sorted(self) -> Vec<(usize, String)> {
        self.0.into_sorted_vec().into_iter().map(|Reverse(entry)| entry).collect()
    }
}
