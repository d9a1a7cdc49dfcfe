//! The queue of commits that wait to be applied. They are taken in batches of bounded work
//! (*slices*), so that a burst of commits cannot hold the tree's write lock for long.

use crate::execution::apply::{Commit, Outcome};
use oxkeeper_proto::{OpCode, SessionId, txn};
use oxkeeper_tree::Tree;
use std::collections::VecDeque;

/// Applying this many bytes costs about as much as changing one znode.
pub(crate) const BYTES_PER_ZNODE: usize = 2048;
/// Building this many bytes of a reply costs about as much as changing one znode. The value is for
/// the most expensive kind of reply, a list of short child names.
const REPLY_BYTES_PER_ZNODE: usize = 512;

/// The commits that wait to be applied, oldest first.
#[derive(Debug, Default)]
pub struct Commits(VecDeque<Commit>);

impl Commits {
    /// Returns whether the queue is empty.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Moves the commits out of `new`, to the end of the queue. `new` is left empty, with an
    /// allocation to reuse.
    #[inline]
    pub fn append(&mut self, new: &mut Vec<Commit>) {
        if self.0.is_empty() { self.swap(new) } else { self.0.extend(new.drain(..)) }
    }

    /// Moves the oldest commits to `slice`, which must be empty. It stops after the commit with
    /// which the estimated work reaches `znodes`, so it takes at least one commit if there is any.
    #[inline]
    pub fn take(&mut self, tree: &Tree, znodes: usize, slice: &mut Vec<Commit>) {
        let mut work = 0;
        let is_last = |commit| {
            work += weight(tree, commit);
            work >= znodes
        };

        // A single commit is taken in any case, so its work need not be estimated.
        let last = if self.0.len() > 1 { self.0.iter().position(is_last) } else { None };
        match last {
            Some(last) => slice.extend(self.0.drain(..=last)),
            // The whole queue fits into the slice.
            None => self.swap(slice),
        }
    }

    /// Exchanges the contents of the queue and `other` without allocating.
    #[inline]
    fn swap(&mut self, other: &mut Vec<Commit>) {
        let own = std::mem::replace(&mut self.0, std::mem::take(other).into());
        *other = own.into();
    }

    /// Frees the spare capacity that a burst has left.
    pub fn shrink(&mut self) {
        self.0.shrink_to_fit();
    }
}

/// Estimates the work of a commit in znodes, without decoding it.
#[inline]
fn weight(tree: &Tree, commit: &Commit) -> usize {
    let mut base = 1;
    if let Some(origin) = &commit.origin {
        for read in &origin.before {
            base += 1 + read.reply_bytes / REPLY_BYTES_PER_ZNODE;
        }
    }

    let Outcome::Txn { payload, .. } = &commit.outcome else { return base };

    // The transaction header begins with the session id and ends with the type. In a multi, the
    // next four bytes are the number of parts. A payload that ends after the header can only be a
    // closeSession without a list of paths.
    let Some(head) = payload.first_chunk::<{ txn::HEADER_LENGTH + 4 }>() else {
        return base + payload.first_chunk().map_or(0, |id| ephemeral_count(tree, id));
    };
    let int = |at: usize| i32::from_be_bytes([head[at], head[at + 1], head[at + 2], head[at + 3]]);
    let znodes = match OpCode(int(txn::HEADER_LENGTH - 4)) {
        OpCode::MULTI => int(txn::HEADER_LENGTH).unsigned_abs() as usize,
        OpCode::CLOSE_SESSION => head.first_chunk().map_or(0, |id| ephemeral_count(tree, id)),
        _ => 0,
    };
    base + payload.len() / BYTES_PER_ZNODE + znodes
}

fn ephemeral_count(tree: &Tree, session: &[u8; 8]) -> usize {
    let session = SessionId(i64::from_be_bytes(*session));
    let (count, _path_bytes) = tree.ephemeral_count_and_bytes(session);
    count
}
