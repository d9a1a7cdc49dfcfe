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
    remaining_bytes: HashMap<SessionId, usize>,
    /// The sessions that have reached 80 % of their budget at some time.
    near_limit: BTreeSet<SessionId>,
}

impl EphemeralBudgets {
    pub fn new(options: &CoreOptions, tree: &Tree) -> Self {
        let overhead = txn::HEADER_LENGTH + 4 + txn::DIGEST_LENGTH;
        let bytes = (options.max_length as usize).saturating_sub(overhead);
        let limit = options.close_session_txn.then_some(bytes);
        let mut budgets =
            Self { limit, remaining_bytes: HashMap::default(), near_limit: BTreeSet::new() };
        if limit.is_some() {
            for (session, _) in tree.ephemeral_owners() {
                let (count, path_bytes) = tree.ephemeral_count_and_bytes(session);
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
    pub fn remaining_bytes(&self, session: SessionId) -> usize {
        self.remaining_bytes.get(&session).copied().or(self.limit).unwrap_or(usize::MAX)
    }

    pub fn set(&mut self, session: SessionId, remaining_bytes: usize) {
        let Some(limit) = self.limit else { return };
        self.remaining_bytes.insert(session, remaining_bytes);
        if remaining_bytes <= limit / 5 {
            self.near_limit.insert(session);
        }
    }

    pub fn refund(&mut self, session: SessionId, bytes: usize) {
        if let Some(remaining_bytes) = self.remaining_bytes.get_mut(&session) {
            *remaining_bytes += bytes;
        }
    }

    pub fn remove(&mut self, session: SessionId) {
        self.remaining_bytes.remove(&session);
        self.near_limit.remove(&session);
    }

    /// See [`Core::sessions_near_ephemeral_limit`](super::Core::sessions_near_ephemeral_limit).
    pub fn near_limit(&self) -> impl Iterator<Item = (SessionId, usize, usize)> {
        self.near_limit.iter().filter_map(|session| {
            Some((
                *session,
                self.limit?.saturating_sub(self.remaining_bytes(*session)),
                self.limit?,
            ))
        })
    }
}
