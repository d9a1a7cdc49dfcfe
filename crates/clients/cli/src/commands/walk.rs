//! Walks a subtree depth first, with siblings sorted by name, for all recursive commands.
//!
//! The walk proceeds in rounds. Each round sends one request for each of the next znodes, whatever
//! their parents are, so the shape of the tree hardly affects the number of round trips. A znode's
//! Stat comes first: a leaf then needs no further request, and the size of a child list can be
//! estimated before it is requested.
//!
//! Znodes that are read before their turn wait in memory, without their paths. Only if those
//! exceed [`MAX_AHEAD_BYTES`], as many very long branches can, do the rounds get smaller.

use crate::formats::failure::{CallError, Failure};
use crate::formats::path;
use crate::formats::text;
use crate::session::{CallResult, Session};
use crate::terminal::interrupt;
use oxkeeper_driver::client::{Operation, reply, wire_text};
use oxkeeper_driver::{Error, Pending};
use oxkeeper_proto::ErrorCode;
use oxkeeper_proto::records::Stat;
use std::cmp::Ordering;
use std::collections::LinkedList;
use std::rc::Rc;

/// The maximum number of znodes in a round. It is well below ZooKeeper's default
/// `globalOutstandingLimit`, at which the server throttles all clients.
const MAX_ROUND_ZNODES: usize = 512;
/// Limits the paths and the expected replies of a round. A larger child list has its own round.
const MAX_ROUND_BYTES: usize = 4 << 20;
/// The length that is assumed for a child's name. No request tells the real one in advance.
const NAME_BYTES: usize = 256;
/// The minimum size that is assumed for a child list. It limits the number of lists in a round, and
/// thus the memory that is used if names are much longer than assumed.
const MIN_LIST_BYTES: usize = 16 << 10;
/// A round ends where the finished znodes that precede it take this much memory.
const MAX_AHEAD_BYTES: usize = 12 << 20;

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
    /// The names of its children, separated by slashes, if they were listed. A `String` for
    /// each name would take several times as much memory.
    names: Option<Rc<String>>,
}

impl Znode {
    pub(super) fn new(path: String, depth: usize, is_last: bool) -> Self {
        Self { path, depth, is_last, stat: None, error: None, names: None }
    }

    /// Fails if the znode could not be read.
    pub(crate) fn check(&self) -> CallResult<()> {
        self.error.map_or(Ok(()), |code| Err(CallError::Keeper(code, Some(self.path.clone()))))
    }

    pub(crate) fn is_ephemeral(&self) -> bool {
        self.stat.as_ref().is_some_and(|stat| stat.ephemeral_owner != 0)
    }

    /// Returns the bytes of data, or 0 without a Stat.
    pub(crate) fn data_length(&self) -> usize {
        self.stat.as_ref().map_or(0, |stat| stat.data_length.max(0) as usize)
    }

    /// Returns whether it has children that the walk does not visit.
    pub(crate) fn has_unlisted_children(&self) -> bool {
        self.names.is_none() && self.stat.as_ref().is_none_or(|stat| stat.num_children > 0)
    }

    /// Returns the names of the listed children.
    pub(crate) fn children(&self) -> impl Iterator<Item = &str> {
        self.names.iter().flat_map(|names| names.split_terminator('/'))
    }

    /// Returns the last component of the path, or `/` for that path.
    pub(crate) fn name(&self) -> &str {
        match self.path.rsplit_once('/') {
            Some((_, name)) if !name.is_empty() => name,
            _ => &self.path,
        }
    }
}

/// What a walk does with a znode whose Stat shows no children.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Leaves {
    Skip,
    /// Lists its children, as zkCli does. On older servers only this detects an unreadable leaf.
    List,
    /// Lists the children of every znode with a watch.
    Watch,
}

/// Visits the paths of a subtree in zkCli's order: the root, then all its children, and then the
/// descendants of each child in the same way. [`Leaves::Watch`] also sets a data watch on the root.
///
/// # Errors
/// A znode cannot be read, or `visit` fails.
pub(super) fn visit(
    session: &Session,
    root: &str,
    leaves: Leaves,
    visit: &mut dyn FnMut(&str) -> Result<(), Failure>,
) -> Result<(), Failure> {
    session.call(root, |zk| zk.get(root, leaves == Leaves::Watch))?;
    visit(root)?;

    let mut walk = Walk::new(session, root, usize::MAX, leaves);
    while let Some(batch) = walk.next_batch()? {
        for parent in batch.iter().filter(|znode| znode.error != Some(ErrorCode::NO_NODE)) {
            parent.check()?;
            for name in parent.children() {
                interrupt::check()?;
                visit(&path::child(&parent.path, name))?;
            }
        }
    }
    Ok(())
}

/// Compares two paths by the order of [`visit`].
pub(super) fn compare_as_listed(left: &str, right: &str) -> Ordering {
    let parents = |path| path::parent(path).split_terminator('/');
    parents(left).cmp(parents(right)).then_with(|| left.cmp(right))
}

/// A walk in progress. It is not atomic: znodes that are deleted meanwhile are skipped.
pub(crate) struct Walk<'a> {
    session: &'a Session,
    max_depth: usize,
    leaves: Leaves,
    sorts: bool,
    /// The znodes that have not been returned yet, with the next one on top.
    stack: Vec<Entry>,
    /// The path of the znode that was returned last.
    last_path: String,
    /// The length of the path of each ancestor of that znode, and its own.
    path_lengths: Vec<usize>,
}

enum Entry {
    Znode(Znode, Step),
    Children(Children),
    Finished(Finished),
}

/// Consecutive znodes that need no further request. Below the root, their `path` is only the name.
struct Finished {
    /// A linked list, because every round joins such runs.
    znodes: LinkedList<Znode>,
    bytes: usize,
}

impl Finished {
    fn new(mut znode: Znode) -> Self {
        if znode.depth > 0 {
            znode.path = znode.name().to_owned();
        }
        Self { bytes: Self::bytes_of(&znode), znodes: LinkedList::from([znode]) }
    }

    fn bytes_of(znode: &Znode) -> usize {
        // The factor allows for the overhead of the allocations.
        2 * size_of::<Znode>() + znode.path.len() + znode.names.as_ref().map_or(0, |it| it.len())
    }

    fn pop(&mut self) -> Option<Znode> {
        let znode = self.znodes.pop_front()?;
        self.bytes -= Self::bytes_of(&znode);
        Some(znode)
    }
}

/// What a znode needs next.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    ReadStat,
    ListChildren,
}

impl<'a> Walk<'a> {
    /// Prepares a walk down to `max_depth` levels below the root.
    pub(crate) fn new(session: &'a Session, root: &str, max_depth: usize, leaves: Leaves) -> Self {
        let stack = vec![Entry::Znode(Znode::new(root.to_owned(), 0, true), Step::ReadStat)];
        let last_path = String::new();
        Self { session, max_depth, leaves, sorts: true, stack, last_path, path_lengths: Vec::new() }
    }

    /// Keeps siblings in the server's order.
    pub(crate) fn unsorted(self) -> Self {
        Self { sorts: false, ..self }
    }

    /// Returns the next znodes, which may be none. Returns `None` at the end.
    ///
    /// # Errors
    /// The walk cannot continue, for instance because the connection was lost.
    pub(crate) fn next_batch(&mut self) -> CallResult<Option<Vec<Znode>>> {
        self.next_batch_after(|_| Ok(()))
    }

    /// Like [`Self::next_batch`], but calls `prepare` with each path before it reads that znode.
    pub(crate) fn next_batch_after(
        &mut self,
        prepare: impl FnMut(&str) -> CallResult<()>,
    ) -> CallResult<Option<Vec<Znode>>> {
        interrupt::check()?;
        match self.stack.last() {
            None => return Ok(None),
            Some(Entry::Finished(_)) => {}
            Some(_) => self.run_round(prepare)?,
        }

        let mut batch = Vec::new();
        let mut bytes = 0;
        while batch.len() < MAX_ROUND_ZNODES
            && bytes < MAX_ROUND_BYTES
            && let Some(znode) = self.pop_finished()
        {
            bytes += znode.path.len();
            batch.push(znode);
        }
        Ok(Some(batch))
    }

    /// Takes the next znode if it is finished, and restores its path.
    fn pop_finished(&mut self) -> Option<Znode> {
        let Some(Entry::Finished(run)) = self.stack.last_mut() else { return None };
        let mut znode = run.pop()?;
        if run.znodes.is_empty() {
            self.stack.pop();
        }

        self.path_lengths.truncate(znode.depth);
        if let Some(&length) = self.path_lengths.last() {
            znode.path = path::child(&self.last_path[..length], &znode.path);
        }
        self.last_path.clone_from(&znode.path);
        self.path_lengths.push(znode.path.len());
        Some(znode)
    }

    fn run_round(&mut self, mut prepare: impl FnMut(&str) -> CallResult<()>) -> CallResult<()> {
        let round = self.take_round();

        // All writes precede all reads, so that the server can commit them together.
        for entry in &round {
            if let Entry::Znode(znode, Step::ReadStat) = entry {
                prepare(&znode.path)?;
            }
        }
        let requests: Vec<_> = round.iter().map(|entry| self.send(entry)).collect();

        // The round was popped from the stack, so pushing it back in reverse restores the order.
        // Replies arrive in request order, so only the wait for the last request blocks.
        for (entry, request) in round.into_iter().zip(requests).rev() {
            interrupt::check()?;
            match (entry, request) {
                (Entry::Znode(znode, step), Some(request)) => self.receive(znode, step, request)?,
                (entry, _) => self.push(entry),
            }
        }
        Ok(())
    }

    /// Takes the next znodes that need a request from the stack, and the finished ones among them.
    fn take_round(&mut self) -> Vec<Entry> {
        let mut round = Vec::new();
        let mut requests = 0;
        let mut bytes = 0usize;
        let mut ahead_bytes = 0;
        while requests < MAX_ROUND_ZNODES
            && ahead_bytes < MAX_AHEAD_BYTES
            && let Some(entry) = self.stack.pop()
        {
            match entry {
                Entry::Children(mut children) => {
                    let child = children.take_next();
                    if !child.is_last {
                        self.stack.push(Entry::Children(children));
                    }
                    self.stack.push(Entry::Znode(child, Step::ReadStat));
                }
                Entry::Finished(ref run) => {
                    ahead_bytes += run.bytes;
                    round.push(entry);
                }
                Entry::Znode(ref znode, step) => {
                    bytes = bytes.saturating_add(expected_bytes(znode, step));
                    if bytes > MAX_ROUND_BYTES && requests > 0 {
                        self.stack.push(entry);
                        break;
                    }
                    requests += 1;
                    round.push(entry);
                }
            }
        }
        round
    }

    /// Puts an entry on the stack, and joins adjacent finished znodes.
    fn push(&mut self, entry: Entry) {
        match (entry, self.stack.last_mut()) {
            (Entry::Finished(mut run), Some(Entry::Finished(later))) => {
                run.znodes.append(&mut later.znodes);
                later.znodes = run.znodes;
                later.bytes += run.bytes;
            }
            (entry, _) => self.stack.push(entry),
        }
    }

    fn send(&self, entry: &Entry) -> Option<CallResult<Pending>> {
        let Entry::Znode(Znode { path, .. }, step) = entry else { return None };
        Some(match step {
            Step::ReadStat => {
                self.session.send(&Operation::Exists { path: &wire_text(path), watch: None }, path)
            }
            Step::ListChildren => self.session.request_children(path, self.leaves == Leaves::Watch),
        })
    }

    /// Waits for a znode's reply, and puts the znode back on the stack unless it was deleted.
    fn receive(
        &mut self,
        mut znode: Znode,
        step: Step,
        request: CallResult<Pending>,
    ) -> CallResult<()> {
        let session = self.session;
        let result = request.and_then(|pending| {
            self.apply_reply(&mut znode, step, pending).map_err(session.error_at(&znode.path))
        });

        match result {
            Ok(Some(next)) => {
                self.push(Entry::Znode(znode, next));
                return Ok(());
            }
            Ok(None) => {}
            Err(error) if error.is(ErrorCode::NO_NODE) && znode.depth > 0 => return Ok(()),
            Err(error) => znode.error = Some(error.into_unreadable()?),
        }
        self.push(Entry::Finished(Finished::new(znode)));
        Ok(())
    }

    /// Stores the Stat in the znode, or the children on the stack. Returns the next step, if any.
    fn apply_reply(
        &mut self,
        znode: &mut Znode,
        step: Step,
        pending: Pending,
    ) -> Result<Option<Step>, Error> {
        let body = pending.wait()?;
        if step == Step::ReadStat {
            let stat = znode.stat.insert(reply::stat(&body)?);
            let needs_list = stat.num_children > 0 || self.leaves != Leaves::Skip;
            return Ok((needs_list && znode.depth < self.max_depth).then_some(Step::ListChildren));
        }

        let mut names: Vec<&[u8]> = reply::strings(&body)?.0.collect();
        if self.sorts {
            // The bytes on the wire sort as Java's strings do.
            names.sort_unstable();
        }
        let names = Rc::new(text::data(&names.join(&b'/')).into_owned());
        znode.names = Some(Rc::clone(&names));
        if !names.is_empty() {
            let parent = znode.path.clone();
            self.push(Entry::Children(Children {
                parent,
                depth: znode.depth + 1,
                names,
                offset: 0,
            }));
        }
        Ok(None)
    }
}

/// Returns how much a znode counts towards [`MAX_ROUND_BYTES`].
fn expected_bytes(znode: &Znode, step: Step) -> usize {
    let reply_bytes = match &znode.stat {
        Some(stat) if step == Step::ListChildren && stat.num_children > 0 => {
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
    /// Shared with the parent's [`Znode`].
    names: Rc<String>,
    /// Where the next name begins.
    offset: usize,
}

impl Children {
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
        for (num_children, lists) in [(1, 255), (1000, 16), (10_000, 1), (i32::MAX, 0)] {
            let mut znode = Znode::new("/a".to_owned(), 1, true);
            znode.stat = Some(Stat { num_children, ..Stat::default() });
            assert_eq!(MAX_ROUND_BYTES / expected_bytes(&znode, Step::ListChildren), lists);
            assert_eq!(expected_bytes(&znode, Step::ReadStat), 2);
        }
    }

    #[test]
    fn zkcli_lists_all_children_before_their_descendants() {
        let listed = ["/", "/a", "/a-b", "/b", "/a/x", "/a/y", "/a/x/1", "/a-b/x", "/b/x"];
        assert!(listed.is_sorted_by(|left, right| compare_as_listed(left, right).is_lt()));
    }
}
