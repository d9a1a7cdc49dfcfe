//! Visits the znodes of subtrees, with many requests in flight. The two orders here are those of
//! Java's client; `tree`, `find` and `du` use [`DepthFirst`].

mod depth_first;

pub(super) use depth_first::{DepthFirst, Znode};

use crate::formats::failure::Failure;
use crate::formats::path;
use crate::session::{CallResult, Session, sort};
use crate::terminal::interrupt;
use oxkeeper_driver::Pending;
use oxkeeper_proto::ErrorCode;
use std::collections::VecDeque;

/// Number of requests in flight for each level of the tree.
const WINDOW: usize = 128;

/// Requests for the children of several znodes, in order.
struct ChildRequests {
    waiting: VecDeque<String>,
    in_flight: VecDeque<(String, Pending)>,
}

impl ChildRequests {
    fn new(paths: impl IntoIterator<Item = String>) -> Self {
        Self { waiting: paths.into_iter().collect(), in_flight: VecDeque::new() }
    }

    /// Returns the next znode with the names of its children, in the server's order.
    fn next(
        &mut self,
        session: &Session,
        watch: bool,
    ) -> Option<(String, CallResult<Vec<String>>)> {
        while self.in_flight.len() < WINDOW
            && let Some(path) = self.waiting.pop_front()
        {
            match session.request_children(&path, watch) {
                Ok(pending) => self.in_flight.push_back((path, pending)),
                Err(error) => {
                    // To keep the order, return the replies in flight first, and retry this path on
                    // a later call.
                    if self.in_flight.is_empty() {
                        return Some((path, Err(error)));
                    }
                    self.waiting.push_front(path);
                    break;
                }
            }
        }

        let (path, pending) = self.in_flight.pop_front()?;
        let reply = session.await_names(pending, &path);
        Some((path, reply))
    }
}

/// Visits a znode, then all its children in order, and then the descendants of each child in the
/// same way. With `watch` it sets a data watch on the root, and child watches on all znodes. Znodes
/// that are deleted meanwhile are skipped.
///
/// # Errors
/// A request or `visit` fails.
pub(super) fn visit(
    session: &Session,
    root: &str,
    watch: bool,
    visit: &mut dyn FnMut(&str) -> Result<(), Failure>,
) -> Result<(), Failure> {
    session.call(root, |zk| zk.get(root, watch))?;
    visit(root)?;

    let mut levels = vec![ChildRequests::new([root.to_owned()])];
    while let Some(level) = levels.last_mut() {
        match level.next(session, watch) {
            None => {
                levels.pop();
            }
            Some((_, Err(error))) if error.is(ErrorCode::NO_NODE) => {}
            Some((_, Err(error))) => return Err(error.into()),
            Some((parent, Ok(mut names))) => {
                sort(&mut names);
                let children: Vec<String> =
                    names.iter().map(|name| path::child(&parent, name)).collect();
                for child in &children {
                    interrupt::check()?;
                    visit(child)?;
                }
                levels.push(ChildRequests::new(children));
            }
        }
    }
    Ok(())
}

/// Returns the paths of a znode and its descendants, level by level.
///
/// # Errors
/// A request fails, also because a znode was deleted meanwhile.
pub(super) fn breadth_first(session: &Session, root: &str) -> CallResult<Vec<String>> {
    let mut found = vec![root.to_owned()];
    let mut requests = ChildRequests::new([root.to_owned()]);
    while let Some((parent, reply)) = requests.next(session, false) {
        let children: Vec<String> = reply?.iter().map(|name| path::child(&parent, name)).collect();
        found.extend_from_slice(&children);
        requests.waiting.extend(children);
    }
    Ok(found)
}
