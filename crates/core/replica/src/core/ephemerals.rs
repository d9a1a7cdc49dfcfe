//! Limits the total path length of each session's ephemeral znodes. The closeSession transaction
//! lists these paths, and no server could read it if it grew too large (ZOOKEEPER-4306).
//!
//! A session's *budget* is the number of bytes that it may still add to that list.

use super::CoreOptions;
use crate::execution::prepare::LENGTH_BYTES;
use oxkeeper_proto::collections::HashMap;
use oxkeeper_proto::{SessionId, txn};
use oxkeeper_tree::Tree;
use std::collections::BTreeSet;

/// The initial budget if no limit is enforced. No session can use it up, but the usage can still be
/// computed by subtracting the remaining bytes from it.
const UNLIMITED_BYTES: usize = usize::MAX / 2;

pub(super) struct EphemeralBudgets {
    /// The enforced limit per session, bytes. `None` if closeSession transactions list no paths.
    limit: Option<usize>,
    /// The limit that the health check compares with: `limit`, or else the limit that will apply
    /// once `oxkeeper.compatibleWith` is removed. If it is `None`, no usage is tracked.
    reported_limit: Option<usize>,
    /// Bytes that each session may still add. Sessions without ephemeral nodes have no entry.
    remaining_bytes: HashMap<SessionId, usize>,
    /// The sessions that have reached 80 % of the reported limit at some time.
    near_limit: BTreeSet<SessionId>,
}

impl EphemeralBudgets {
    pub(super) fn new(options: &CoreOptions, tree: &Tree) -> Self {
        let limit = options.close_session_txn.then(|| list_bytes(options.max_length));
        let reported_limit = limit.or(options.deferred_close_session_length.map(list_bytes));
        let mut budgets = Self {
            limit,
            reported_limit,
            remaining_bytes: HashMap::default(),
            near_limit: BTreeSet::new(),
        };

        if reported_limit.is_some() {
            for (session, _) in tree.ephemeral_owners() {
                let (count, path_bytes) = tree.ephemeral_count_and_bytes(session);
                let used_bytes = path_bytes + count * LENGTH_BYTES;
                budgets.set(session, budgets.initial_bytes().saturating_sub(used_bytes));
            }
        }
        budgets
    }

    /// Returns the enforced limit per session in bytes; `None` if closeSession lists no paths.
    pub(super) fn limit(&self) -> Option<usize> {
        self.limit
    }

    #[inline]
    pub(super) fn remaining_bytes(&self, session: SessionId) -> usize {
        self.remaining_bytes.get(&session).copied().unwrap_or(self.initial_bytes())
    }

    /// Stores a session's remaining budget, and notes the session if it has used 80 % of the limit.
    pub(super) fn set(&mut self, session: SessionId, remaining_bytes: usize) {
        let Some(limit) = self.reported_limit else { return };
        self.remaining_bytes.insert(session, remaining_bytes);
        if self.used_bytes(remaining_bytes) >= limit - limit / 5 {
            self.near_limit.insert(session);
        }
    }

    /// Returns bytes to a session's budget, after another session has deleted one of its ephemeral
    /// znodes.
    pub(super) fn refund(&mut self, session: SessionId, bytes: usize) {
        if let Some(remaining_bytes) = self.remaining_bytes.get_mut(&session) {
            *remaining_bytes += bytes;
        }
    }

    pub(super) fn remove(&mut self, session: SessionId) {
        self.remaining_bytes.remove(&session);
        self.near_limit.remove(&session);
    }

    /// See [`Core::sessions_near_ephemeral_limit`](super::Core::sessions_near_ephemeral_limit).
    pub(super) fn near_limit(&self) -> impl Iterator<Item = (SessionId, usize, usize)> {
        self.near_limit.iter().filter_map(|session| {
            let used_bytes = self.used_bytes(self.remaining_bytes(*session));
            Some((*session, used_bytes, self.reported_limit?))
        })
    }

    #[inline]
    fn initial_bytes(&self) -> usize {
        self.limit.unwrap_or(UNLIMITED_BYTES)
    }

    fn used_bytes(&self, remaining_bytes: usize) -> usize {
        self.initial_bytes().saturating_sub(remaining_bytes)
    }
}

/// Returns the room for paths in a closeSession transaction of this length.
fn list_bytes(max_length: i32) -> usize {
    // The 4 bytes are the number of paths in the list.
    let overhead = txn::HEADER_LENGTH + 4 + txn::DIGEST_LENGTH;
    (max_length as usize).saturating_sub(overhead)
}
