//! Delays the requests that exceed a rate limit ([`crate::limits::rates`]).
//!
//! A delayed request waits in its connection's queue, together with all later requests. The server
//! keeps reading the connection (*read-ahead*), so that it still sees the pings that show that the
//! client is alive. All queues of the server share one memory *pool*.
//!
//! When the pool is full, each connection may still hold an equal share of its size. If the total
//! exceeds twice that size, that share shrinks towards 4 KiB. A client whose requests do not fit is
//! disconnected, unless its rate limit lets 16 MiB of them through per session timeout.

use super::cost;
use super::liveness::Liveness;
use crate::limits::Limits;
use crate::limits::rates::{RuleSet, Subject, Usage};
use core::net::IpAddr;
use oxkeeper_auth::Identity;
use oxkeeper_proto::{OpCode, SessionId};
use oxkeeper_tree::Tree;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// The pool for the delayed requests of all connections is half as large as the budget for output,
/// with this minimum.
const MIN_POOL_BYTES: usize = 8 << 20;
/// Every connection may queue this much, even if the pool is used up.
const MIN_READ_AHEAD_BYTES: usize = 4 << 10;
/// Memory of a delayed frame besides its bytes.
const ENTRY_BYTES: usize = 48;
/// Bytes that count for the header and the Stat of each reply.
const REPLY_BYTES: usize = 88;

/// What flow control needs to know about a connection.
#[derive(Clone, Copy)]
pub(crate) struct Client<'a> {
    pub slot: u32,
    pub session: SessionId,
    pub timeout_ms: u64,
    pub peer: IpAddr,
    pub identities: &'a [Identity],
}

impl Client<'_> {
    /// Returns how long a request may be withheld. A client that has been idle for a third of its
    /// timeout disconnects after another third without a byte from the server. A quarter of the
    /// timeout stays below that.
    pub(super) fn max_wait_ms(&self) -> u64 {
        self.timeout_ms / 4
    }
}

/// A delayed request.
pub(crate) struct DelayedRequest {
    pub frame: Box<[u8]>,
    pub arrived_ms: u64,
}

impl DelayedRequest {
    fn bytes(&self) -> usize {
        self.frame.len() + ENTRY_BYTES
    }
}

/// The delayed requests of one connection.
#[derive(Default)]
pub(super) struct DelayQueue {
    /// Indices of the rules that match the connection's address or identities.
    client_rules: Vec<usize>,
    /// The version of the rules and the number of identities for which `client_rules` was found.
    client_rules_key: (u64, usize),
    frames: VecDeque<DelayedRequest>,
    bytes: usize,
    /// When the first request may run; `None` if it has not taken its tokens yet.
    due_ms: Option<u64>,
    /// Whether a timer is set for that time.
    is_sleeping: bool,
    pub liveness: Liveness,
}

impl DelayQueue {
    pub(super) fn frames(&self) -> &VecDeque<DelayedRequest> {
        &self.frames
    }

    pub(super) fn is_sleeping(&self) -> bool {
        self.is_sleeping
    }

    pub(super) fn wake(&mut self) {
        self.is_sleeping = false;
    }

    /// Cancels the wait of the first request after the rules have changed, so that it takes its
    /// tokens under the new rules. Returns whether any request is queued.
    pub(super) fn restart(&mut self) -> bool {
        self.due_ms = None;
        self.is_sleeping = false;
        !self.frames.is_empty()
    }

    /// If the first request is not due yet, puts the queue back to sleep and returns the time for a
    /// new timer. This happens when another timer of the same connection has woken the queue.
    pub(super) fn sleep_if_early(&mut self, now_ms: u64) -> Option<u64> {
        let due_ms = self.due_ms.filter(|due_ms| *due_ms > now_ms)?;
        self.is_sleeping = true;
        Some(due_ms)
    }
}

/// A front's copy of the rate limit rules, and the total size of its delayed requests.
#[derive(Default)]
pub(super) struct Throttle {
    limits: Arc<Limits>,
    is_active: bool,
    version: u64,
    rules: RuleSet,
    /// Indices of the rules that apply to paths.
    path_rules: Vec<usize>,
    /// For each rule that the current request matches: its index, and what the request uses of it.
    usages: Vec<(usize, Usage)>,
    delayed_bytes: usize,
}

impl Throttle {
    pub(super) fn new(limits: Arc<Limits>) -> Self {
        Self { limits, ..Self::default() }
    }

    #[inline]
    pub(super) fn is_active(&self) -> bool {
        self.is_active
    }

    #[inline]
    pub(super) fn is_outdated(&self) -> bool {
        self.limits.rates.version() != self.version
    }

    pub(super) fn reload_rules(&mut self) {
        // Read the version before the rules. If the rules change in between, the stored version is
        // outdated, and the next event loop iteration reloads them.
        self.version = self.limits.rates.version();
        self.rules = self.limits.rates.rules();
        let is_path_rule = |at: &usize| matches!(self.rules[*at].rule.subject, Subject::Path(_));
        self.path_rules = (0..self.rules.len()).filter(is_path_rule).collect();
        self.is_active = !self.rules.is_empty() || self.delayed_bytes > 0;
    }

    /// Returns whether the connection must not be read further ahead.
    pub(super) fn is_full(&self, queue: &DelayQueue) -> bool {
        let budget = &self.limits.unsent;
        if queue.bytes <= budget.scaled(MIN_READ_AHEAD_BYTES) {
            return false;
        }

        let pool_bytes = (budget.max_bytes() / 2).max(budget.scaled(MIN_POOL_BYTES));
        // While the pool has room, no queue is full, so a few connections can use it up. After
        // that, each connection may still queue an equal share of the pool's size. The share is
        // divided by 8 for each further pool size in use, so that the total stays bounded.
        let share_bytes = pool_bytes / budget.delay_queues.load(Relaxed).max(1);
        let overdrafts = (budget.delayed_bytes.load(Relaxed) / pool_bytes).checked_sub(1);
        overdrafts.is_some_and(|count| queue.bytes >= share_bytes >> (3 * count).min(31))
    }

    pub(super) fn push_back(
        &mut self,
        queue: &mut DelayQueue,
        now_ms: u64,
        request: DelayedRequest,
    ) {
        // The server has just read a request, so the queue was not full before it.
        queue.liveness.observe(now_ms, false);
        queue.liveness.received(now_ms, request.frame.len());
        self.resize(queue, queue.bytes + request.bytes());
        queue.frames.push_back(request);
        queue.liveness.observe(now_ms, self.is_full(queue));
    }

    pub(super) fn push_front(&mut self, queue: &mut DelayQueue, request: DelayedRequest) {
        self.resize(queue, queue.bytes + request.bytes());
        queue.frames.push_front(request);
    }

    /// Removes the first request. The flag is true if the request has already taken its tokens.
    pub(super) fn pop(&mut self, queue: &mut DelayQueue) -> Option<(DelayedRequest, bool)> {
        let request = queue.frames.pop_front()?;
        self.resize(queue, queue.bytes - request.bytes());
        if queue.frames.is_empty() {
            queue.frames = VecDeque::new();
        }
        Some((request, queue.due_ms.take().is_some()))
    }

    pub(super) fn discard(&mut self, mut queue: DelayQueue) {
        self.resize(&mut queue, 0);
    }

    /// Sets the size of a queue, and updates the front's and the server's totals. For a decrease,
    /// the differences wrap around, so that adding them subtracts.
    fn resize(&mut self, queue: &mut DelayQueue, bytes: usize) {
        let budget = &self.limits.unsent;
        budget.delayed_bytes.fetch_add(bytes.wrapping_sub(queue.bytes), Relaxed);
        budget
            .delay_queues
            .fetch_add(usize::from(bytes > 0).wrapping_sub(usize::from(queue.bytes > 0)), Relaxed);
        self.delayed_bytes = self.delayed_bytes + bytes - queue.bytes;
        queue.bytes = bytes;
    }

    pub(super) fn assert_invariants<'a>(&self, queues: impl Iterator<Item = &'a DelayQueue>) {
        let mut bytes = 0;
        for queue in queues {
            assert_eq!(queue.bytes, queue.frames.iter().map(DelayedRequest::bytes).sum::<usize>());
            assert!(queue.due_ms.is_none() || !queue.frames.is_empty(), "tokens without a request");
            bytes += queue.bytes;
        }
        assert_eq!(bytes, self.delayed_bytes);
        assert!(self.is_active || bytes == 0, "new requests would overtake delayed ones");
    }

    /// Takes the tokens for a request. Returns how long it has to wait; the caller sets the timer.
    pub(super) fn take_tokens(
        &mut self,
        queue: &mut DelayQueue,
        now_ms: u64,
        tree: &Tree,
        client: Client<'_>,
        op: OpCode,
        body: &[u8],
    ) -> u64 {
        // Requests that open, restore or close a connection are exempt: a client cannot avoid them.
        if !(op.is_read() || op.is_write())
            || matches!(op, OpCode::SET_WATCHES | OpCode::SET_WATCHES2)
        {
            return 0;
        }

        self.find_usages(queue, tree, client, op, body);
        let take_from_rule = |(at, usage): (usize, Usage)| {
            self.rules[at].take(now_ms, usage, client.session, client.max_wait_ms())
        };
        let wait_ms = self.usages.drain(..).map(take_from_rule).max().unwrap_or(0);

        if wait_ms > 0 {
            queue.due_ms = Some(now_ms + wait_ms);
            queue.is_sleeping = true;
            queue.liveness.throttled(now_ms);
        }
        wait_ms
    }

    /// Fills [`Self::usages`]. Each operation of a multi counts, with an equal share of its bytes,
    /// and a recursive removal counts once for each znode.
    fn find_usages(
        &mut self,
        queue: &mut DelayQueue,
        tree: &Tree,
        client: Client<'_>,
        op: OpCode,
        body: &[u8],
    ) {
        let Self { version, rules, path_rules, usages, .. } = self;
        let Client { session, peer, identities, .. } = client;
        let DelayQueue { client_rules, client_rules_key, .. } = queue;

        // A connection never loses an identity, so their number tells whether they have changed.
        if *client_rules_key != (*version, identities.len()) {
            *client_rules_key = (*version, identities.len());
            let covers = |at: &usize| rules[*at].rule.subject.covers_client(peer, identities);
            *client_rules = (0..rules.len()).filter(covers).collect();
        }
        if client_rules.is_empty() && path_rules.is_empty() {
            return;
        }

        let mut count = 0;
        cost::for_each_weighted_operation(Some(tree), op, body, |op, path, znodes| {
            count += znodes as u64;
            let matching =
                path_rules.iter().filter(|at| rules[**at].rule.subject.covers_path(path));
            for &at in client_rules.iter().chain(matching) {
                let index = usages.iter().position(|(rule, _)| *rule == at).unwrap_or_else(|| {
                    usages.push((at, Usage::default()));
                    usages.len() - 1
                });

                let (_, usage) = &mut usages[index];
                if op.is_read() {
                    usage.reads += znodes as u64;
                } else {
                    usage.writes += znodes as u64;
                }
                if rules[at].rule.bytes.is_some() {
                    let payload_bytes = match op {
                        OpCode::GET_EPHEMERALS => cost::reply_bytes(tree, session, op, body),
                        _ => cost::payload_bytes(tree, op, path),
                    };
                    usage.bytes += (REPLY_BYTES + payload_bytes) as u64;
                }
            }
        });

        // Charge each rule for the request's own bytes, in proportion to the operations it matches.
        for (_, usage) in usages {
            usage.bytes += body.len() as u64 * (usage.reads + usage.writes) / count;
        }
    }
}
