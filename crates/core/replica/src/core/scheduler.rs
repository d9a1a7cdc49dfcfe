//! Schedules heavy writes round-robin between connections, so that they neither hold the core's
//! lock for long nor starve other clients' small writes. A *slice* is the work allowed in one hold
//! of the lock.
//!
//! Work is counted in znodes. A write is *heavy* if it changes many: a large `multi`, a recursive
//! removal, or the close of a session with ephemerals. It waits in a queue of its connection if a
//! slice of such work was done since the last tick or sync of the log, or if the *window* of
//! unanswered heavy writes is full. The window also bounds the pending changes, and what a learner
//! can send its leader at once. Each [`Input::Tick`] takes one slice, from one connection after the
//! other.
//!
//! To the rest of the core, a delayed write looks as if it had arrived later. Two rules keep that
//! true:
//!
//! - Everything else that its connection submits waits behind it, including the connection's end.
//! - When the role ends, all queued inputs are handled at once in the next role, like new requests.
//!
//! Requests of learners never wait here. A learner relies on their order across its connections,
//! and on a `sync` flushing all that it has sent before.

use super::{Core, Input, Role, clickhouse};
use crate::execution::commits::BYTES_PER_ZNODE;
use crate::wire::request::{ConnId, Now, Write, WriteCost, multi_op_codes};
use oxkeeper_proto::collections::HashMap;
use oxkeeper_tree::Tree;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Batch sizes, in znodes. A znode takes about a microsecond in each stage of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SliceLimits {
    /// The weight from which a write is heavy. A write's weight is its estimated work in znodes.
    pub heavy: usize,
    /// The maximum work in one hold of the core's or the tree's lock. The last transaction may
    /// exceed it.
    pub slice: usize,
    /// The weight of unanswered heavy writes at which further ones wait. Expiries have a window of
    /// their own, of the same size.
    pub window: usize,
}

impl SliceLimits {
    /// The production values.
    pub const DEFAULT: Self = Self { heavy: 16, slice: 2048, window: 16_384 };
}

/// Length of the shortest part of a `multi` in bytes, which gives an upper bound for the number of
/// parts in a body.
const MIN_PART_BYTES: usize = 19;

/// The total weight of the unanswered heavy writes, or of the uncommitted expiries. It is compared
/// with [`SliceLimits::window`].
#[derive(Default)]
pub(super) struct InFlightWindow(Arc<AtomicUsize>);

/// One transaction's reservation in an [`InFlightWindow`]. It is released on drop, because a
/// request can finish in many ways.
pub(super) struct Reservation {
    window: Arc<AtomicUsize>,
    weight: usize,
}

impl InFlightWindow {
    pub(super) fn weight(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    pub(super) fn take(&self, weight: usize) -> Box<Reservation> {
        self.0.fetch_add(weight, Ordering::Relaxed);
        Box::new(Reservation { window: self.0.clone(), weight })
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.window.fetch_sub(self.weight, Ordering::Relaxed);
    }
}

/// The inputs that wait. The back-pressure on the connections bounds them.
#[derive(Default)]
pub(super) struct WriteScheduler {
    waiting: HashMap<ConnId, VecDeque<Input>>,
    /// The keys of `waiting`; the first has the next turn.
    order: VecDeque<ConnId>,
    /// Number of all inputs that wait.
    count: usize,
    /// When the queue became non-empty, on the monotonic clock.
    since_ms: u64,
    /// Weight of the heavy writes since the last tick or sync of the log.
    spent: usize,
    window: InFlightWindow,
}

impl WriteScheduler {
    #[inline]
    pub(super) fn count(&self) -> usize {
        self.count
    }

    pub(super) fn begin_slice(&mut self) {
        self.spent = 0;
    }

    /// Takes the next input of the connection whose turn it is.
    fn next(&mut self) -> Option<Input> {
        let connection = self.order.pop_front()?;
        let inputs = self.waiting.get_mut(&connection).expect("each key has its queue");
        let input = inputs.pop_front();
        if inputs.is_empty() {
            self.waiting.remove(&connection);
        } else {
            self.order.push_back(connection);
        }
        self.count -= 1;
        input
    }
}

impl Core {
    /// A cheap filter that returns whether an input must go through [`Core::admit`]. That is so if
    /// the input may be heavy, judged by its opcode and length, or may have to wait behind queued
    /// inputs of its connection.
    #[inline]
    pub(super) fn needs_scheduling(&self, input: &Input) -> bool {
        match input {
            Input::Write(write) => {
                self.scheduler.count > 0
                    || match WriteCost::of(write.op) {
                        WriteCost::Fixed => write.body.len() >= self.slices.heavy * BYTES_PER_ZNODE,
                        WriteCost::Parts => write.body.len() >= self.slices.heavy * MIN_PART_BYTES,
                        WriteCost::Ephemerals | WriteCost::KeeperParts => true,
                    }
            }
            // This input submits the writes that were held during an election, which may be heavy.
            Input::StillOpen { .. } => true,
            Input::Detach { .. } => self.scheduler.count > 0,
            _ => false,
        }
    }

    /// Handles an input of a connection now, or lets it wait for its turn.
    pub(super) fn admit(&mut self, now: Now, tree: &Tree, input: Input) {
        let (Input::Write(Write { connection, .. })
        | Input::StillOpen { connection }
        | Input::Detach { connection, .. }) = input
        else {
            unreachable!("{input:?} never waits")
        };

        let scheduler = &self.scheduler;
        // An input can run at once only if its connection has no queued inputs to overtake.
        if scheduler.count == 0 || !scheduler.waiting.contains_key(&connection) {
            let weight = self.weight(tree, &input);
            if weight < self.slices.heavy || !self.accepts_writes() {
                return self.handle_now(now, tree, input);
            }
            // A heavy write also runs at once if no other connection waits, and neither the slice
            // nor the window is used up.
            if scheduler.count == 0 && scheduler.spent < self.slices.slice && self.has_room() {
                return self.handle_heavy(now, tree, input, weight);
            }
        }

        let scheduler = &mut self.scheduler;
        if scheduler.count == 0 {
            scheduler.since_ms = now.mono_ms;
        }
        let inputs = scheduler.waiting.entry(connection).or_default();
        if inputs.is_empty() {
            scheduler.order.push_back(connection);
        }
        inputs.push_back(input);
        scheduler.count += 1;
        self.counts.delayed += 1;
    }

    /// Handles one slice of the inputs that wait.
    pub(super) fn run_scheduled(&mut self, now: Now, tree: &Tree) {
        self.scheduler.begin_slice();
        while self.scheduler.spent < self.slices.slice && self.next_scheduled_ms().is_some() {
            let Some(input) = self.scheduler.next() else { return };
            let weight = self.weight(tree, &input);
            self.handle_heavy(now, tree, input, weight);
        }
    }

    /// Returns when the queue became non-empty, if a queued input can be handled now. That time is
    /// in the past, so a tick is due at once.
    #[inline]
    pub(super) fn next_scheduled_ms(&self) -> Option<u64> {
        (self.scheduler.count > 0 && self.has_room()).then_some(self.scheduler.since_ms)
    }

    /// Handles all queued inputs at once if the role has ended. Without a leader, a queued
    /// `StillOpen` has no effect. That is intended: the connection must be confirmed again under
    /// the next leader.
    pub(super) fn flush_scheduled(&mut self, now: Now, tree: &Tree) {
        while !self.accepts_writes()
            && let Some(input) = self.scheduler.next()
        {
            self.handle_now(now, tree, input);
        }
    }

    fn accepts_writes(&self) -> bool {
        matches!(self.role, Role::Leading(_) | Role::Learning(_))
    }

    /// Returns whether another heavy write may start: the window is not full, and no leadership
    /// transfer has stopped the proposals.
    fn has_room(&self) -> bool {
        self.scheduler.window.weight() < self.slices.window && !self.zab.is_draining()
    }

    fn handle_heavy(&mut self, now: Now, tree: &Tree, input: Input, weight: usize) {
        self.scheduler.spent += weight;
        self.drop_applied_changes(tree);

        let before = self.in_flight.len();
        self.dispatch(now, tree, input);
        if self.in_flight.len() > before
            && let Some(last) = self.in_flight.back_mut()
        {
            last.reservation = Some(self.scheduler.window.take(weight));
        }
        self.finish_input(now, tree);
    }

    /// Removes the leader's pending changes that are already applied to the tree.
    /// [`Input::Applied`] does the same, but may arrive only after several transactions, and the
    /// changes of heavy ones would pile up until then.
    pub(super) fn drop_applied_changes(&mut self, tree: &Tree) {
        if let Role::Leading(leader) = &mut self.role {
            leader.preparer.applied(tree.last_zxid());
        }
    }

    /// Estimates the work of an input, in znodes.
    fn weight(&self, tree: &Tree, input: &Input) -> usize {
        let write_weight = |write: &Write| {
            let length_weight = write.body.len() / BYTES_PER_ZNODE;
            match WriteCost::of(write.op) {
                WriteCost::Fixed => 1 + length_weight,
                WriteCost::Parts => 1 + multi_op_codes(&write.body).count() + length_weight,
                // A closeSession is weighted by the ephemerals that it deletes. The request itself
                // is tiny, so a front can submit many of them at once.
                WriteCost::Ephemerals => 1 + 2 * self.ephemeral_count(tree, write.session),
                WriteCost::KeeperParts => {
                    clickhouse::weight(tree, write.op, &write.body) + length_weight
                }
            }
        };

        match input {
            Input::Write(write) => write_weight(write),
            Input::StillOpen { connection } => {
                self.held_writes(*connection).map(write_weight).sum()
            }
            _ => 1,
        }
    }
}
