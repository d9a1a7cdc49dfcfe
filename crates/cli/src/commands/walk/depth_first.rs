//! Walks a subtree depth first, with siblings sorted by name, for `tree`, `find` and `du`.
//!
//! The walk proceeds in rounds. Each round sends one request for each of the next znodes, whatever
//! their parents are, so the shape of the tree hardly affects the number of round trips. A znode's
//! Stat comes first: a leaf then needs no further request, and the size of a child list can be
//! estimated before it is requested.

use crate::formats::failure::CallError;
use crate::formats::path;
use crate::formats::text;
use crate::session::{CallResult, Session};
use crate::terminal::interrupt;
use oxkeeper_driver::client::{Operation, reply, wire_text};
use oxkeeper_driver::{Error, Pending};
use oxkeeper_proto::ErrorCode;
use oxkeeper_proto::records::Stat;

/// The maximum number of znodes in a round. It is well below ZooKeeper's default
/// `globalOutstandingLimit`, at which the server throttles all clients.
const MAX_ROUND_ZNODES: usize = 512;
/// Limits the paths and the expected replies of a round. A larger child list has its own round.
const MAX_ROUND_BYTES: usize = 4 << 20;
/// The length that is assumed for a child's name. No request tells the real one in advance.
const NAME_BYTES: usize = 256;
/// The minimum size that is assumed for a child list. It limits the number of lists in a round, and
/// thus the memory that is used if names are much longer than assumed.
const MIN_LIST_BYTES: usize = 128 << 10;

/// A znode that the walk has found.
pub(crate) struct Znode {
    pub path: String,
    /// Number of levels below the root of the walk.
    pub depth: usize,
    /// Whether it is the last child of its parent.
    pub is_last: bool,
    /// `None` if it cannot be read. Recent servers require READ permission for it.
    pub stat: Option<Stat>,
    /// Why its Stat or its children cannot be read. NoNode occurs only for the root.
    pub error: Option<ErrorCode>,
}

impl Znode {
    fn new(path: String, depth: usize, is_last: bool) -> Self {
        Self { path, depth, is_last, stat: None, error: None }
    }

    /// Returns the last component of the path, or `/` for that path.
    pub(crate) fn name(&self) -> &str {
        match self.path.rsplit_once('/') {
            Some((_, name)) if !name.is_empty() => name,
            _ => &self.path,
        }
    }
}

/// A walk in progress. It is not atomic: znodes that are deleted meanwhile are skipped.
pub(crate) struct DepthFirst<'a> {
    session: &'a Session,
    max_depth: usize,
    /// The znodes that have not been returned yet, with the next one on top. For each level above
    /// that znode, the stack holds at most the results of one round.
    stack: Vec<Entry>,
}

enum Entry {
    Znode(Znode, Step),
    Children(Children),
}

/// What a znode needs next.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    ReadStat,
    ListChildren,
    Done,
}

/// A znode of the current round, with its request unless it is done.
type Request = (Znode, Step, Option<CallResult<Pending>>);

impl<'a> DepthFirst<'a> {
    /// Prepares a walk down to `max_depth` levels below the root.
    pub(crate) fn new(session: &'a Session, root: &str, max_depth: usize) -> Self {
        let root = Znode::new(root.to_owned(), 0, true);
        Self { session, max_depth, stack: vec![Entry::Znode(root, Step::ReadStat)] }
    }

    /// Runs a round, and returns the next znodes, which may be none. Returns `None` at the end.
    ///
    /// # Errors
    /// The walk cannot continue, for instance because the connection was lost.
    pub(crate) fn next_batch(&mut self) -> CallResult<Option<Vec<Znode>>> {
        if self.stack.is_empty() {
            return Ok(None);
        }

        // The round was popped from the stack, so pushing it back in reverse restores the order.
        // Replies arrive in request order, so only the wait for the last request blocks.
        for request in self.send_round().into_iter().rev() {
            interrupt::check()?;
            self.receive(request)?;
        }

        let mut batch = Vec::new();
        let is_done = |entry: &mut Entry| matches!(entry, Entry::Znode(_, Step::Done));
        while let Some(Entry::Znode(znode, _)) = self.stack.pop_if(is_done) {
            batch.push(znode);
        }
        Ok(Some(batch))
    }

    /// Takes the next znodes from the stack, and sends their requests.
    fn send_round(&mut self) -> Vec<Request> {
        let mut round = Vec::new();
        let mut bytes = 0usize;
        while round.len() < MAX_ROUND_ZNODES
            && let Some((znode, step)) = self.pop_znode()
        {
            bytes = bytes.saturating_add(expected_bytes(&znode, step));
            if bytes > MAX_ROUND_BYTES && !round.is_empty() {
                self.stack.push(Entry::Znode(znode, step));
                break;
            }

            let pending = self.send(&znode.path, step);
            round.push((znode, step, pending));
        }
        round
    }

    fn pop_znode(&mut self) -> Option<(Znode, Step)> {
        match self.stack.pop()? {
            Entry::Znode(znode, step) => Some((znode, step)),
            Entry::Children(mut children) => {
                let child = children.take_next();
                if !child.is_last {
                    self.stack.push(Entry::Children(children));
                }
                Some((child, Step::ReadStat))
            }
        }
    }

    fn send(&self, path: &str, step: Step) -> Option<CallResult<Pending>> {
        match step {
            Step::ReadStat => {
                let exists = Operation::Exists { path: &wire_text(path), watch: None };
                Some(self.session.send(&exists, path))
            }
            Step::ListChildren => Some(self.session.request_children(path, false)),
            Step::Done => None,
        }
    }

    /// Waits for a znode's reply, and puts the znode back on the stack unless it was deleted.
    fn receive(&mut self, (mut znode, step, pending): Request) -> CallResult<()> {
        let result = match pending {
            None => Ok(Step::Done),
            Some(Err(error)) => Err(error),
            Some(Ok(pending)) => {
                let session = self.session;
                self.apply_reply(&mut znode, step, pending).map_err(session.error_at(&znode.path))
            }
        };

        let next = match result {
            Ok(next) => next,
            Err(error) if error.is(ErrorCode::NO_NODE) && znode.depth > 0 => return Ok(()),
            // BadArguments: the server has a name that clients may not send.
            Err(CallError::Keeper(
                code @ (ErrorCode::NO_NODE | ErrorCode::NO_AUTH | ErrorCode::BAD_ARGUMENTS),
                _,
            )) => {
                znode.error = Some(code);
                Step::Done
            }
            Err(error) => return Err(error),
        };
        self.stack.push(Entry::Znode(znode, next));
        Ok(())
    }

    /// Stores the Stat in the znode, or the children on the stack. Returns the next step.
    fn apply_reply(
        &mut self,
        znode: &mut Znode,
        step: Step,
        pending: Pending,
    ) -> Result<Step, Error> {
        let body = pending.wait()?;
        if step == Step::ReadStat {
            let stat = znode.stat.insert(reply::stat(&body)?);
            let descends = stat.num_children > 0 && znode.depth < self.max_depth;
            return Ok(if descends { Step::ListChildren } else { Step::Done });
        }

        let names: Vec<&[u8]> = reply::strings(&body)?.0.collect();
        if !names.is_empty() {
            self.stack.push(Entry::Children(Children::new(znode, names)));
        }
        Ok(Step::Done)
    }
}

/// Returns how much a znode counts towards [`MAX_ROUND_BYTES`].
fn expected_bytes(znode: &Znode, step: Step) -> usize {
    let reply_bytes = match &znode.stat {
        Some(stat) if step == Step::ListChildren => {
            let count = usize::try_from(stat.num_children).unwrap_or(0);
            count.saturating_mul(NAME_BYTES).max(MIN_LIST_BYTES)
        }
        _ => 0,
    };
    znode.path.len().saturating_add(reply_bytes)
}

/// The children of a znode that have not been in a round yet.
struct Children {
    parent: String,
    depth: usize,
    /// The sorted names, separated by slashes. A `String` for each name would take several times as
    /// much memory.
    names: String,
    /// Where the next name begins.
    offset: usize,
}

impl Children {
    fn new(parent: &Znode, mut names: Vec<&[u8]>) -> Self {
        // The bytes on the wire sort as Java's strings do.
        names.sort_unstable();
        let names = text::data(&names.join(&b'/')).into_owned();
        Self { parent: parent.path.clone(), depth: parent.depth + 1, names, offset: 0 }
    }

    /// Returns the next child. Must not be called after the last one.
    fn take_next(&mut self) -> Znode {
        let rest = &self.names[self.offset..];
        let length = rest.find('/').unwrap_or(rest.len());
        self.offset += length + 1;
        Znode::new(path::child(&self.parent, &rest[..length]), self.depth, length == rest.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_child_lists_reduce_the_requests_of_a_round() {
        for (num_children, lists) in [(1, 31), (1000, 16), (10_000, 1), (i32::MAX, 0)] {
            let mut znode = Znode::new("/a".to_owned(), 1, true);
            znode.stat = Some(Stat { num_children, ..Stat::default() });
            assert_eq!(MAX_ROUND_BYTES / expected_bytes(&znode, Step::ListChildren), lists);
            assert_eq!(expected_bytes(&znode, Step::Done), 2);
        }
    }
}
