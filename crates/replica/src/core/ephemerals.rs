//! Limits the total path length of each session's ephemeral znodes. The closeSession transaction
//! lists these paths, and no server could read it if it grew too large (ZOOKEEPER-4306).

use super::CoreOptions;
use crate::prepare::LENGTH_BYTES;
use oxkeeper_proto::collections::HashMap;
use oxkeeper_proto::{SessionId, txn};
use oxkeeper_tree::Tree;
use std::collections::BTreeSet;

pub(super) struct EphemeralBudgets {
    limit: Option<usize>,
    /// Bytes that each session may still add. Sessions without ephemeral nodes have no entry.
    left: HashMap<SessionId, usize>,
    /// The sessions that have reached 80 % of their budget at some time.
    crowded: BTreeSet<SessionId>,
}

impl EphemeralBudgets {
    pub fn new(options: &CoreOptions, tree: &Tree) -> Self {
        let overhead = txn::HEADER_LENGTH + 4 + txn::DIGEST_LENGTH;
        let bytes = (options.max_length as usize).saturating_sub(overhead);
        let limit = options.close_session_txn.then_some(bytes);
        let mut budgets = Self { limit, left: HashMap::default(), crowded: BTreeSet::new() };
        if limit.is_some() {
            for (session, _) in tree.ephemeral_owners() {
                let (count, path_bytes) = tree.ephemerals_of(session);
                budgets.set(session, bytes.saturating_sub(path_bytes + count * LENGTH_BYTES));
            }
        }
        budgets
    }

    /// Returns the bytes that a session may have; `None` if its close lists no paths.
    pub fn limit(&self) -> Option<usize> {
        self.limit
    }

    #[inline]
    pub fn left(&self, session: SessionId) -> usize {
        self.left.get(&session).copied().or(self.limit).unwrap_or(usize::MAX)
    }

    pub fn set(&mut self, session: SessionId, left: usize) {
        let Some(limit) = self.limit else { return };
        self.left.insert(session, left);
        if left <= limit / 5 {
            self.crowded.insert(session);
        }
    }

    pub fn refund(&mut self, session: SessionId, bytes: usize) {
        if let Some(left) = self.left.get_mut(&session) {
            *left += bytes;
        }
    }

    pub fn remove(&mut self, session: SessionId) {
        self.left.remove(&session);
        self.crowded.remove(&session);
    }

    /// See [`Core::sessions_near_ephemeral_limit`](super::Core::sessions_near_ephemeral_limit).
    pub fn crowded(&self) -> impl Iterator<Item = (SessionId, usize, usize)> {
        self.crowded.iter().filter_map(|session| {
            Some((*session, self.limit?.saturating_sub(self.left(*session)), self.limit?))
        })
    }
}
