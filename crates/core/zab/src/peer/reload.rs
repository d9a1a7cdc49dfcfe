//! The consensus state that is passed to the new process in a reload (`docs/internals/reload.md`).
//!
//! The new process recovers from disk as usual, but needs two more facts: which logged transactions
//! the inherited tree has not applied, and the lease under which the inherited clients were served.

use super::{Peer, State};
use crate::failover::isolation::ServedRole;
use crate::history::Lookup;
use crate::lease::UNLIMITED;
use crate::timers::MIN_RESPONSE_WINDOW_MS;
use bytes::Bytes;
use oxkeeper_proto::{Mark, Milestone, Zxid};

/// Transactions that are logged and not applied, oldest first.
pub type Tail = Vec<(Zxid, Bytes)>;

/// The epoch and lease under which a server serves its clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ServingState {
    /// The epoch of its leader.
    pub epoch: i64,
    /// When that leader was last confirmed here, milliseconds.
    pub confirmed_ms: u64,
    /// The base of its lease, or [`UNLIMITED`].
    pub base_ms: u64,
    /// Whether the leader grants leases. Otherwise a base is only the leader's last message.
    pub is_leased: bool,
}

impl ServingState {
    /// Returns whether every client may be answered at this time, whatever its timeout.
    pub fn is_fresh(&self, now_ms: u64) -> bool {
        self.base_ms == UNLIMITED || now_ms.saturating_sub(self.base_ms) < MIN_RESPONSE_WINDOW_MS
    }
}

impl Peer {
    /// Returns the current epoch and lease; `None` unless the server is serving.
    pub fn serving_state(&self, now_ms: u64) -> Option<ServingState> {
        let (confirmed_ms, is_leased) = self.confirmation(now_ms)?;
        let base_ms = self.lease_base_ms();
        Some(ServingState { epoch: self.epoch(), confirmed_ms, base_ms, is_leased })
    }

    /// Whether a lease covers the sessions of this member's clients.
    pub fn has_lease(&self) -> bool {
        self.lease_base_ms() != UNLIMITED
    }

    /// The base of this member's lease, or [`UNLIMITED`].
    pub fn lease_base_ms(&self) -> u64 {
        self.shared.leases.lock().base_ms()
    }

    /// Sets whether the next leader is asked for a DIFF even if that is long. A snapshot would
    /// disconnect the clients that this server keeps.
    pub fn prefer_diff(&mut self, has_clients: bool) {
        self.shared.wants_diff = has_clients;
    }

    /// Returns the last committed transaction.
    pub fn committed_milestone(&self) -> Milestone {
        let zxid = self.last_committed();
        match self.shared.history.lookup(zxid) {
            Lookup::At(mark) => Milestone { zxid, mark },
            Lookup::Absent | Lookup::Beyond | Lookup::Earlier => {
                Milestone { zxid, mark: Mark::UNKNOWN }
            }
        }
    }

    /// Returns whether a reconfiguration is logged and not committed.
    pub fn is_reconfiguring(&self) -> bool {
        let mut tail = self.shared.history.tail_after(self.last_committed());
        tail.any(|(_, payload)| self.shared.decode_reconfig(payload).is_some())
    }

    /// Whether this server is an observer that uses an observer master.
    pub fn uses_observer_master(&self) -> bool {
        matches!(&self.state, State::Following(following) if following.uses_observer_master())
    }

    /// `syncLimit` in milliseconds.
    pub fn sync_limit_ms(&self) -> u64 {
        self.shared.options.sync_limit_ms()
    }

    /// Tells a new peer that the tree ends with `applied`, and the log continues with `tail`. The
    /// transactions in `tail` are later committed or truncated like the tail of a role that has
    /// ended.
    pub fn restore_tail(&mut self, applied: Milestone, tail: Tail) {
        self.shared.history.restore_tail(applied, tail);
    }

    /// Tells a new peer that clients of an earlier process are still connected. Their lease
    /// continues from its old base, and the leader is asked to avoid a snapshot.
    pub fn restore_serving_state(&mut self, serving_state: ServingState) {
        self.shared.wants_diff = true;
        self.shared.leases.lock().restore(serving_state.base_ms);

        let role = ServedRole { epoch: serving_state.epoch, was_leased: serving_state.is_leased };
        self.isolation.restore(role, serving_state.confirmed_ms);
    }
}
