//! Queues connect requests while there is no leader, so that a short election does not send clients
//! through their reconnect back-off. The connection limits bound the queue. An entry is dropped
//! when its client disconnects or its session timeout passes.

use super::lease::{Admission, is_reconnect};
use super::{ConnectionOutputs, Context, Flow, Front, Stage, Wait};
use crate::execution::inbox::{Item, Service};
use crate::wire::request::{ConnId, Now};
use oxkeeper_base::unpoisoned;
use oxkeeper_tree::Tree;
use std::collections::VecDeque;

/// Clients admitted per batch, so that a reconnect storm does not delay connected ones.
const ADMIT_BATCH: usize = 64;
/// How long throttled clients wait before the next attempt to admit them, milliseconds.
const THROTTLED_MS: u64 = 10;

/// The connections that wait for a leader.
#[derive(Default)]
pub(super) struct ConnectQueue {
    /// Oldest first. Some may be closed.
    waiting: VecDeque<ConnId>,
    /// Whether waiting clients may be admitted, because the current leader's history is applied.
    is_open: bool,
    /// When to retry admitting them, after the connection throttle ran out of tokens.
    throttled_until_ms: Option<u64>,
}

impl ConnectQueue {
    pub(super) fn set_open(&mut self, is_open: bool) {
        self.is_open = is_open;
    }

    /// Makes the front's timer due at once, so that the next [`Front::drain`] tries to admit the
    /// waiting clients.
    pub(super) fn wake(&mut self) {
        self.throttled_until_ms = Some(0);
    }
}

impl Front {
    /// Returns whether this member has a leader, but has not applied all of its history yet. A
    /// standalone server has epoch 0, and no such history.
    pub(super) fn is_applying_history(&self) -> bool {
        matches!(self.service, Service::Full { epoch } if epoch > 0) && !self.connect_queue.is_open
    }

    /// Defers a connect request until a leader's history is applied. Only then can the client's
    /// last seen zxid be checked.
    pub(super) fn wait_for_leader(&mut self, slot: u32, time_out: i32, request: &[u8]) -> Flow {
        let id = self.id(slot);
        let timeout_ms = self.negotiate_timeout(time_out);

        let connection = &mut self.connections[slot as usize];
        connection.stage = Stage::Waiting;
        connection.timeout_ms = timeout_ms;
        connection.request = Some(request.into());
        self.connect_queue.waiting.push_back(id);
        Flow::Pause
    }

    /// Returns when [`Front::drain`] must be called even if the inbox is empty, in monotonic
    /// milliseconds. This is the earliest of: the next attempt to admit throttled clients, the end
    /// of a wait for a rate limit or for memory, the next lease check, and the next review. It is 0
    /// (at once) while watches of closed connections remain to be removed.
    #[inline]
    pub fn next_timer_ms(&self) -> Option<u64> {
        if self.connections.is_removing_watches() {
            return Some(0);
        }

        let throttled_ms = match self.connect_queue.throttled_until_ms {
            Some(until_ms) if self.connect_queue.is_open => until_ms,
            _ => u64::MAX,
        };
        let lease_ms = self.lease.next_timer_ms().unwrap_or(u64::MAX);
        let timer_ms = self.flow.next_timer_ms().min(self.flow.next_review_ms());
        Some(throttled_ms.min(lease_ms).min(timer_ms)).filter(|at_ms| *at_ms != u64::MAX)
    }

    /// Handles a batch of the connect requests that waited for a leader. Those over the connection
    /// throttle wait longer instead of being rejected, since the server itself caused the burst.
    #[inline]
    pub(super) fn admit_waiting(
        &mut self,
        now: Now,
        tree: &Tree,
        outputs: &mut impl ConnectionOutputs,
    ) {
        self.connect_queue.throttled_until_ms = None;
        if !self.connect_queue.waiting.is_empty() {
            self.admit_batch(now, tree, outputs);
        }
    }

    #[inline(never)]
    fn admit_batch(&mut self, now: Now, tree: &Tree, outputs: &mut impl ConnectionOutputs) {
        if !self.connect_queue.is_open
            || self.flow.is_quiescing()
            || !matches!(self.service, Service::Full { .. } | Service::ReadOnly)
        {
            return;
        }

        let mut count = 0;
        // Visit each entry at most once, since those that must wait for the lease are queued again.
        for _ in 0..self.connect_queue.waiting.len() {
            let Some(id) = self.connect_queue.waiting.pop_front() else { break };
            let waiting =
                self.connection(id).filter(|connection| connection.stage == Stage::Waiting);
            let Some(timeout_ms) = waiting.map(|connection| connection.timeout_ms) else {
                continue;
            };

            let request = self.connections[id.slot as usize].request.as_deref().unwrap_or_default();
            if self.admission(now, timeout_ms, request) == Admission::Waits {
                self.connect_queue.waiting.push_back(id);
                continue;
            }

            let connection = &mut self.connections[id.slot as usize];
            let request = connection.request.take().expect("a waiting connection has a request");
            let admitted = self.options.limits.admit(now.mono_ms, is_reconnect(&request));
            let connection = &mut self.connections[id.slot as usize];
            let Ok(deficit) = admitted else {
                connection.request = Some(request);
                self.connect_queue.waiting.push_front(id);
                self.connect_queue.throttled_until_ms = Some(now.mono_ms + THROTTLED_MS);
                return;
            };
            connection.stage = Stage::Connect;
            connection.is_admitted = true;
            self.stats.token_deficits.push(deficit);

            let slot = id.slot;
            let out = outputs.out(slot);
            let mut context =
                Context { now, tree, slot, out, arrived_ms: now.mono_ms, wait: Wait::Turn };
            if matches!(self.connect(&mut context, &request), Flow::Drop | Flow::Close) {
                self.connections[slot as usize].stage = Stage::Closing;
                outputs.close(slot);
            }

            count += 1;
            if count == ADMIT_BATCH {
                // The item makes the next drain admit the next batch.
                unpoisoned(self.shared.inbox.lock()).items.push(Item::AdmitWaiting);
                return;
            }
        }
    }

    /// Returns whether the connection waits for a leader. The reactor should close such a
    /// connection as soon as the client closes its side.
    pub fn is_waiting(&self, slot: u32) -> bool {
        let stage = self.connections[slot as usize].stage;
        stage == Stage::Waiting || (stage == Stage::Opening && self.service == Service::Kept)
    }

    /// Closes the connections whose clients disconnected while their connect request was with the
    /// previous leader. Such a client may have resumed its session elsewhere, and resubmitting the
    /// old request would move the session away from its new connection.
    pub(super) fn close_abandoned(&mut self, outputs: &mut impl ConnectionOutputs) {
        for (connection, slot) in self.connections.iter_mut().zip(0..) {
            if connection.stage == Stage::Opening && connection.has_peer_closed {
                connection.mark_closed_by_server();
                outputs.close(slot);
            }
        }
    }

    /// Clamps the session timeout that a client requests to the configured range.
    pub(super) fn negotiate_timeout(&self, time_out: i32) -> i32 {
        time_out.max(self.options.min_session_timeout_ms).min(self.options.max_session_timeout_ms)
    }
}
