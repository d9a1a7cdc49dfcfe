//! Flow control: decides when a connection is read, when its requests run, and when its output is
//! sent. A front reports what happens to its [`FlowControl`], and asks it before each such step.
//! [`Wait`] lists the reasons for which the answer can be "not yet".
//!
//! | module | content |
//! |---|---|
//! | `pipeline` | the unanswered requests of a connection, and their limits |
//! | `allowance` | the memory for replies to reads between writes |
//! | `growth` | how much unanswered writes enlarge those replies |
//! | `throttle` | requests that a rate limit delays |
//! | `liveness` | whether a throttled client is still alive |
//! | `output` | the pending output of a connection |
//! | `review` | the periodic check of waiting connections |
//! | `eviction` | which of them are closed when the server's [`Budget`](crate::limits::Budget) for output is exceeded |
//! | `time_slice` | time slices |
//! | `cost` | the cost of a request before it runs |
//!
//! A *slot* is a connection's index in its front. The *budget* is the server-wide memory limit for
//! unsent output, and the *pressure* is how much of it is used. A *barrier* makes later reads wait
//! as an unanswered write would.

mod allowance;
pub(crate) mod cost;
mod eviction;
mod growth;
mod liveness;
mod output;
mod pipeline;
mod review;
mod throttle;
pub(crate) mod time_slice;

pub use eviction::Eviction;
pub use output::{Output, OutputAccount, Retained, Sent};
pub(crate) use pipeline::Pipeline;
pub use review::{Action, SendAttempt};
pub(crate) use throttle::{Client, DelayedRequest};
pub use time_slice::SLICE_US;

use crate::limits::budget::{ORDINARY_REPLY_BYTES, Pressure, ReplyPacer};
use crate::limits::large_requests::{self, LargeRequest};
use crate::limits::{Limits, Load};
use crate::wire::request::QueuedRead;
use allowance::Allowance;
use eviction::Stall;
use oxkeeper_proto::{OpCode, ReadKind, SessionId};
use oxkeeper_tree::Tree;
use review::ReviewSchedule;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use throttle::{DelayQueue, Throttle};

/// A read always gets its reservation if request and reply together are below this size. The limit
/// on the number of queued reads bounds the memory of such reads.
const SMALL_READ_BYTES: usize = 1 << 10;
/// How often a read that waits for memory is retried.
const MEMORY_RETRY_MS: u64 = 50;

/// Why a request, a reply or a whole connection waits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Wait {
    /// For a time slice, behind its own earlier requests or other connections.
    #[default]
    Turn,
    /// For a commit: its own, or that of an earlier write of its session.
    Commit,
    /// For a rate limit.
    RateLimit,
    /// For room in the memory budget.
    Memory,
    /// For the client to read earlier output.
    Output,
    /// For a step of SASL authentication on another thread.
    Authentication,
    /// For the renewal of the server's lease.
    Lease,
}

/// The flow control state of one connection.
#[derive(Default)]
struct ConnectionFlow {
    /// Distinguishes the timers of successive connections in one slot.
    generation: u32,
    pipeline: Pipeline,
    /// Boxed, because it exists only under rate limits.
    delayed: Option<Box<DelayQueue>>,
    /// Whether the connection is listed in [`FlowControl::paused`].
    is_paused: bool,
    /// Whether a SASL step of the connection is running on another thread.
    is_authenticating: bool,
    /// Whether the output is withheld because the server's lease is too old.
    is_held: bool,
    /// The estimated length of a very long reply that waits for memory. It is cached because
    /// estimating it again takes milliseconds.
    huge_reply_bytes: Option<usize>,
    /// Whether that reply has waited as long as it may and still has no memory. The next review
    /// closes the connection.
    is_out_of_memory: bool,
    /// The memory charged for a ClickHouse multi-read that is being received or is queued.
    large_request: Option<Box<LargeRequest>>,
    /// The sending progress. It exists from the first time that output has to wait until all is
    /// sent.
    stall: Option<Box<Stall>>,
    /// How many bytes of the pending output are watch events. This is an upper bound: after a
    /// partial send, the sent bytes are assumed to have been replies as far as possible.
    event_bytes: usize,
    /// Whether the slot is in [`ReviewSchedule`]. A closed connection's slot stays there until the
    /// next review, so the next connection in the slot inherits this flag.
    is_reviewed: bool,
}

/// Flow control for the connections of one front, which it knows by their slots.
pub struct FlowControl {
    limits: Arc<Limits>,
    /// Number of unanswered writes on the whole server.
    in_flight: Arc<AtomicUsize>,
    /// `globalOutstandingLimit`.
    max_in_flight: usize,
    connections: Vec<ConnectionFlow>,
    /// Connections whose pipelines are full. Some may be closed.
    paused: Vec<u32>,
    /// Connections whose queued reads no longer wait for a write.
    runnable: Vec<u32>,
    /// Time, slot and generation of the connections that wait for a rate limit or for memory.
    timers: BinaryHeap<Reverse<(u64, u32, u32)>>,
    /// The memory that this front has reserved for replies to reads between writes: the sum of
    /// [`Pipeline::reserved_bytes`] over all connections.
    allowance: Allowance,
    pressure: Pressure,
    /// A connection with more unsent bytes than this is not read. It depends on `pressure`.
    pause_threshold_bytes: usize,
    pacer: ReplyPacer,
    throttle: Throttle,
    reviews: ReviewSchedule,
    /// Whether a reload is being prepared, so that no deferred request may start.
    is_quiescing: bool,
    /// Number of further calls that [`Self::assert_invariants`] skips.
    skipped_checks: usize,
}

/// Connections.
impl FlowControl {
    pub(crate) fn new(
        limits: Arc<Limits>,
        in_flight: Arc<AtomicUsize>,
        max_in_flight: usize,
        min_timeout_ms: u64,
    ) -> Self {
        Self {
            pause_threshold_bytes: limits.unsent.pause_threshold_bytes(Pressure::Low),
            throttle: Throttle::new(limits.clone()),
            reviews: ReviewSchedule::new(min_timeout_ms),
            allowance: Allowance::new(&limits.unsent),
            limits,
            in_flight,
            max_in_flight,
            connections: Vec::new(),
            paused: Vec::new(),
            runnable: Vec::new(),
            timers: BinaryHeap::new(),
            pressure: Pressure::Low,
            pacer: ReplyPacer::default(),
            is_quiescing: false,
            skipped_checks: 0,
        }
    }

    pub(crate) fn open(&mut self, slot: u32) {
        if slot as usize == self.connections.len() {
            self.connections.push(ConnectionFlow::default());
        }
        debug_assert_eq!(self.queued(slot), 0, "a closed connection has left requests");
    }

    pub(crate) fn close(&mut self, slot: u32) {
        let flow = &mut self.connections[slot as usize];
        let next = ConnectionFlow {
            generation: flow.generation.wrapping_add(1),
            is_reviewed: flow.is_reviewed,
            ..ConnectionFlow::default()
        };
        let ConnectionFlow { pipeline, delayed, .. } = std::mem::replace(flow, next);

        self.allowance.release(&self.limits.unsent, pipeline.reserved_bytes());
        for load in pipeline.into_loads() {
            self.limits.release(load);
        }
        if let Some(queue) = delayed {
            self.throttle.discard(*queue);
        }
    }

    /// Returns why a connection with this much pending output must not be read.
    #[inline]
    pub fn read_wait_reason(&self, slot: u32, pending_bytes: usize) -> Option<Wait> {
        let flow = &self.connections[slot as usize];
        if flow.is_paused {
            Some(flow.pipeline.wait())
        } else if !self.has_room(pending_bytes) {
            Some(Wait::Output)
        } else if flow.is_authenticating {
            Some(Wait::Authentication)
        } else if flow.large_request.as_ref().is_some_and(|request| request.is_waiting()) {
            Some(Wait::Memory)
        } else {
            self.throttle.is_full(flow.delayed.as_ref()?).then_some(Wait::RateLimit)
        }
    }

    /// Returns why the output of a connection must not be sent.
    #[inline]
    pub fn send_wait_reason(&self, slot: u32) -> Option<Wait> {
        self.connections[slot as usize].is_held.then_some(Wait::Lease)
    }

    /// Counts watch events that were added to the output of a connection.
    #[inline]
    pub(crate) fn add_events(&mut self, slot: u32, bytes: usize) {
        self.connections[slot as usize].event_bytes += bytes;
    }

    /// Returns whether a connection with this much pending output has only watch events to send.
    #[inline]
    pub fn has_only_events(&self, slot: u32, pending_bytes: usize) -> bool {
        self.connections[slot as usize].event_bytes >= pending_bytes
    }

    /// Holds or releases the output of a connection. Returns whether it was held.
    pub(crate) fn hold(&mut self, slot: u32, is_held: bool) -> bool {
        std::mem::replace(&mut self.connections[slot as usize].is_held, is_held)
    }

    pub(crate) fn set_authenticating(&mut self, slot: u32, is_on: bool) {
        self.connections[slot as usize].is_authenticating = is_on;
        self.reviews.add(slot, &mut self.connections[slot as usize]);
    }

    /// Returns the number of a connection's requests that were read and not answered.
    pub(crate) fn queued(&self, slot: u32) -> usize {
        let flow = &self.connections[slot as usize];
        flow.pipeline.len() + flow.delayed.as_ref().map_or(0, |queue| queue.frames().len())
    }

    /// Returns how much of the memory budget is used.
    #[inline]
    pub fn pressure(&self) -> Pressure {
        self.pressure
    }

    /// Returns whether a connection with this much pending output may get more replies.
    #[inline]
    pub fn has_room(&self, pending_bytes: usize) -> bool {
        pending_bytes <= self.pause_threshold_bytes
    }

    #[inline]
    pub(crate) fn next_timer_ms(&self) -> u64 {
        self.timers.peek().map_or(u64::MAX, |&Reverse((at_ms, _slot, _generation))| at_ms)
    }

    /// Returns the slot of a connection whose wait for a rate limit or for memory is over, so that
    /// its deferred requests can be tried again.
    #[inline]
    pub(crate) fn poll_timer(&mut self, now_ms: u64) -> Option<u32> {
        if self.timers.is_empty() { None } else { self.pop_timer(now_ms) }
    }

    #[inline(never)]
    fn pop_timer(&mut self, now_ms: u64) -> Option<u32> {
        while self.next_timer_ms() <= now_ms {
            let Reverse((_, slot, generation)) = self.timers.pop()?;
            let flow = &mut self.connections[slot as usize];
            if flow.generation != generation {
                continue;
            }

            flow.pipeline.wake();
            if let Some(queue) = &mut flow.delayed {
                queue.wake();
            }
            if let Some(at_ms) = flow.large_request.as_mut().and_then(|it| it.retry(now_ms)) {
                self.set_timer(slot, at_ms);
            }
            return Some(slot);
        }
        None
    }

    fn set_timer(&mut self, slot: u32, at_ms: u64) {
        self.timers.push(Reverse((at_ms, slot, self.connections[slot as usize].generation)));
    }

    /// Checks the queue and byte accounting in debug builds. A large state is checked less often,
    /// so that the mean cost of a call is constant.
    #[inline]
    pub(crate) fn assert_invariants(&mut self) {
        if !cfg!(debug_assertions) {
            return;
        }
        if self.skipped_checks > 0 {
            self.skipped_checks -= 1;
            return;
        }

        let is_paused = |slot: &&u32| self.connections[**slot as usize].is_paused;
        let paused = self.connections.iter().filter(|flow| flow.is_paused).count();
        assert_eq!(self.paused.iter().filter(is_paused).count(), paused, "each is listed once");

        let pipelines = self.connections.iter().map(|flow| &flow.pipeline);
        for pipeline in pipelines.clone() {
            pipeline.assert_invariants();
        }
        let reserved_bytes: usize = pipelines.map(Pipeline::reserved_bytes).sum();
        assert_eq!(reserved_bytes, self.allowance.reserved_bytes());

        self.throttle
            .assert_invariants(self.connections.iter().filter_map(|flow| flow.delayed.as_deref()));

        let is_sleeping = |flow: &&ConnectionFlow| {
            flow.pipeline.is_sleeping()
                || flow.delayed.as_ref().is_some_and(|queue| queue.is_sleeping())
        };
        assert!(
            self.connections.iter().filter(is_sleeping).count() <= self.timers.len(),
            "a timer is missing"
        );

        let is_forgotten =
            |flow: &ConnectionFlow| (flow.is_paused || flow.stall.is_some()) && !flow.is_reviewed;
        assert!(!self.connections.iter().any(is_forgotten), "a waiting connection is not reviewed");

        let size: usize =
            (0..self.connections.len() as u32).map(|slot| 1 + self.queued(slot)).sum();
        // A check takes time in proportion to `size`, so skip calls in the same proportion.
        self.skipped_checks = size / 32;
    }
}

/// Unanswered requests.
impl FlowControl {
    #[inline]
    pub(crate) fn pipeline(&self, slot: u32) -> &Pipeline {
        &self.connections[slot as usize].pipeline
    }

    /// Pauses a connection if it or the server has too many unanswered requests. Returns whether
    /// it did.
    #[inline]
    pub(crate) fn pause_if_full(&mut self, slot: u32) -> bool {
        let is_full = self.pipeline(slot).is_full(self.max_in_flight) || self.is_overloaded();
        if is_full {
            self.pause(slot);
        }
        is_full
    }

    #[inline]
    fn is_overloaded(&self) -> bool {
        self.in_flight.load(Relaxed) > self.max_in_flight || self.limits.is_exhausted()
    }

    pub(crate) fn pause(&mut self, slot: u32) {
        let was_paused = std::mem::replace(&mut self.connections[slot as usize].is_paused, true);
        if !was_paused {
            self.paused.push(slot);
            self.reviews.add(slot, &mut self.connections[slot as usize]);
        }
    }

    /// Calls `resume` for each paused connection that may be read again.
    #[inline]
    pub(crate) fn resume_paused(&mut self, resume: impl FnMut(u32)) {
        if !self.paused.is_empty() {
            self.resume_ready(resume);
        }
    }

    #[inline(never)]
    fn resume_ready(&mut self, mut resume: impl FnMut(u32)) {
        // With a limit of 0, only connections without unanswered requests resume.
        let limit = if self.is_overloaded() { 0 } else { self.max_in_flight };
        self.paused.retain(|&slot| {
            let flow = &mut self.connections[slot as usize];
            if flow.is_paused && flow.pipeline.may_resume(limit) {
                flow.is_paused = false;
                resume(slot);
            }
            flow.is_paused
        });
    }

    /// Counts a write that is submitted to the core. Returns the reads queued before it, which the
    /// caller must submit with it.
    #[inline(always)]
    pub(crate) fn submit(
        &mut self,
        slot: u32,
        op: OpCode,
        body: &[u8],
        load: Load,
    ) -> Vec<QueuedRead> {
        self.in_flight.fetch_add(1, Relaxed);
        self.connections[slot as usize].pipeline.submit(op, body, load)
    }

    /// Counts writes that the core has answered or dropped, even if their connections are closed.
    #[inline]
    pub(crate) fn writes_finished(&self, count: usize) {
        let before = self.in_flight.fetch_sub(count, Relaxed);
        debug_assert!(before >= count, "more writes have finished than were submitted");
    }

    /// Counts the core's reply to a connection's write, or to a read that went with one.
    #[inline]
    pub(crate) fn answered(&mut self, slot: u32, is_write: bool) {
        let pipeline = &mut self.connections[slot as usize].pipeline;
        if !is_write {
            self.allowance.release(&self.limits.unsent, pipeline.read_answered());
        } else if let Some(load) = pipeline.write_answered() {
            self.limits.release(load);
        }
        if !pipeline.has_writes() {
            self.finish_writes(slot);
        }
    }

    /// Lets the queued reads run, since no write or barrier is left before them.
    #[inline]
    fn finish_writes(&mut self, slot: u32) {
        let pipeline = &mut self.connections[slot as usize].pipeline;
        let released_bytes = pipeline.finish_writes();
        if released_bytes > 0 {
            self.allowance.release(&self.limits.unsent, released_bytes);
        }
        if pipeline.has_runnable_reads() {
            self.runnable.push(slot);
        }
    }

    /// Makes later reads of the connection wait, as if behind an unanswered write, until
    /// [`Self::remove_barrier`]. `replies` is the number of read replies that will arrive through
    /// the inbox before the barrier is removed.
    pub(crate) fn add_barrier(&mut self, slot: u32, replies: usize) {
        self.connections[slot as usize].pipeline.add_barrier(replies);
    }

    pub(crate) fn remove_barrier(&mut self, slot: u32) {
        let pipeline = &mut self.connections[slot as usize].pipeline;
        pipeline.remove_barrier();
        if !pipeline.has_writes() {
            self.finish_writes(slot);
        }
    }

    /// Takes the connections whose queued reads no longer wait for a write.
    #[inline]
    pub(crate) fn take_runnable(&mut self) -> Option<Vec<u32>> {
        (!self.runnable.is_empty()).then(|| std::mem::take(&mut self.runnable))
    }

    /// Queues a read. `waited` is the reason for its delay so far.
    #[inline]
    pub(crate) fn queue_read(
        &mut self,
        tree: &Tree,
        session: SessionId,
        slot: u32,
        mut read: QueuedRead,
        waited: Wait,
    ) {
        let pipeline = &mut self.connections[slot as usize].pipeline;
        if !pipeline.has_writes() {
            // With no write before it, the read is queued only because it is costly. The front
            // answers it itself, so it gets no reservation.
            return pipeline.queue_read(read, None, waited);
        }

        read.reply_bytes = pipeline.estimate(tree, session, &read);
        let bytes = read.body.len() + read.reply_bytes;
        let budget = &self.limits.unsent;
        let is_reserved = bytes < SMALL_READ_BYTES
            || (self.pressure < Pressure::Over
                && self.allowance.has_room(budget, pipeline.reserved_bytes(), bytes));

        if is_reserved {
            self.allowance.reserve(budget, bytes);
        }
        pipeline.queue_read(read, is_reserved.then_some(bytes), waited);
    }

    /// Charges the memory of a partly received ClickHouse multi-read. `bytes` is the size received
    /// so far, or 0 if no such request is arriving. If all such requests together use too much
    /// memory, the connection is not read until there is room.
    pub(crate) fn record_partial_request(&mut self, now_ms: u64, slot: u32, bytes: usize) {
        let flow = &mut self.connections[slot as usize];
        if bytes <= large_requests::EXEMPT_BYTES {
            // No large request is arriving any more. If reads are queued, one of them may hold a
            // copy of the request, so its memory stays charged until they are answered.
            if flow.pipeline.queued_reads().is_empty() {
                flow.large_request = None;
            } else if let Some(request) = &mut flow.large_request {
                request.complete();
            }
            return;
        }

        let request = flow.large_request.get_or_insert_with(|| {
            let pool = self.limits.large_requests.clone();
            Box::new(LargeRequest::new(pool, self.limits.unsent.max_bytes(), now_ms))
        });
        if let Some(at_ms) = request.resize(now_ms, bytes) {
            self.reviews.add(slot, flow);
            self.set_timer(slot, at_ms);
        }
    }

    /// Counts further memory that the queued reads keep alive.
    pub(crate) fn charge_queued_reads(&mut self, slot: u32, bytes: usize) {
        self.connections[slot as usize].pipeline.charge(bytes);
    }

    /// Returns the estimated size of a read's reply if, under the current pressure, a reply of that
    /// size may have to wait for memory. Returns `None` if the read can be answered at once.
    pub(crate) fn long_reply_bytes(
        &self,
        tree: &Tree,
        session: SessionId,
        op: ReadKind,
        body: &[u8],
    ) -> Option<usize> {
        let op = OpCode::from(op);
        let max_bytes = self.limits.unsent.max_reply_bytes(self.pressure)?;
        // These reads never wait for memory. A `getData` reply shares its data with the tree, so it
        // needs little memory. A client that has reconnected needs its watches back at once.
        if matches!(op, OpCode::GET_DATA | OpCode::SET_WATCHES | OpCode::SET_WATCHES2) {
            return None;
        }
        Some(cost::reply_bytes(tree, session, op, body)).filter(|it| *it > max_bytes)
    }

    /// Removes the first queued read, and returns it with the reason why it has waited. Returns
    /// `None` if no read is queued, or if the read must wait for memory; a timer then retries it.
    pub(crate) fn next_queued_read(
        &mut self,
        now_ms: u64,
        tree: &Tree,
        client: Client<'_>,
    ) -> Option<(QueuedRead, Wait)> {
        let flow = &self.connections[client.slot as usize];
        let read = flow.pipeline.queued_reads().front()?;
        let budget = &self.limits.unsent;

        // A read waits for at most `max_wait_ms`, whatever the pressure. The client's pings are
        // unread behind it, so a longer wait would make the client disconnect. The wait counts from
        // the read's arrival, or from the start of a large request if that is earlier.
        let started_ms = flow.large_request.as_ref().map_or(u64::MAX, |it| it.started_ms());
        let may_wait = now_ms < read.received_ms.min(started_ms) + client.max_wait_ms();
        // Over the budget, the reply's size matters while the read may still wait. After that it
        // matters only if memory is exhausted, in which case a huge reply closes the connection.
        let is_limited = self.pressure >= Pressure::Over && (may_wait || budget.is_exhausted());

        let estimate = || self.long_reply_bytes(tree, client.session, read.op, &read.body);
        let reply_bytes = if is_limited { flow.huge_reply_bytes.or_else(estimate) } else { None };

        let huge_reply_bytes = reply_bytes.filter(|bytes| *bytes > ORDINARY_REPLY_BYTES);
        // A huge reply always waits. Any other long reply waits until the pacer admits it.
        let waits = huge_reply_bytes.is_some()
            || reply_bytes.is_some_and(|it| may_wait && !self.pacer.admit(budget, now_ms, it));

        let flow = &mut self.connections[client.slot as usize];
        flow.huge_reply_bytes = huge_reply_bytes;
        flow.is_out_of_memory = waits && !may_wait;
        let pipeline = &mut flow.pipeline;
        if !waits {
            return pipeline.pop_queued_read();
        }
        // `sleep` returns true if the read was already waiting, and then has a timer.
        if !pipeline.sleep() {
            self.set_timer(client.slot, now_ms + MEMORY_RETRY_MS);
        }
        None
    }

    /// Puts back the rest of a read that is answered in parts.
    pub(crate) fn requeue_read(&mut self, slot: u32, read: QueuedRead) {
        self.connections[slot as usize].pipeline.requeue_read(read);
    }

    /// Ends a series of [`Self::next_queued_read`]. Returns whether no read is left.
    pub(crate) fn finish_queued_reads(&mut self, slot: u32) -> bool {
        let flow = &mut self.connections[slot as usize];
        let is_finished = flow.pipeline.finish_queued_reads();
        flow.large_request.take_if(|request| is_finished && request.is_complete());
        is_finished
    }
}

/// Rate limits.
impl FlowControl {
    /// Adopts changed rules, and calls `wake` for each connection with delayed requests.
    #[inline]
    pub(crate) fn refresh_rate_limits(&mut self, wake: impl FnMut(u32)) {
        if self.throttle.is_outdated() {
            self.apply_new_rate_limits(wake);
        }
    }

    #[cold]
    fn apply_new_rate_limits(&mut self, mut wake: impl FnMut(u32)) {
        self.throttle.reload_rules();
        for (flow, slot) in self.connections.iter_mut().zip(0..) {
            if flow.delayed.as_mut().is_some_and(|queue| queue.restart()) {
                wake(slot);
            }
        }
    }

    /// Returns whether there are rules, or requests that earlier rules have delayed.
    #[inline]
    pub(crate) fn is_throttling(&self) -> bool {
        self.throttle.is_active()
    }

    pub(crate) fn has_delayed(&self, slot: u32) -> bool {
        self.connections[slot as usize]
            .delayed
            .as_ref()
            .is_some_and(|queue| !queue.frames().is_empty())
    }

    /// Returns whether [`Self::next_delayed`] is due.
    #[inline]
    pub(crate) fn has_runnable_delayed(&self, slot: u32) -> bool {
        let flow = &self.connections[slot as usize];
        flow.delayed
            .as_ref()
            .is_some_and(|queue| !queue.frames().is_empty() && !queue.is_sleeping())
            && !(flow.is_paused || flow.is_authenticating || self.is_quiescing)
    }

    /// Takes the tokens for a connection's next request, and returns how long it has to wait.
    pub(crate) fn take_tokens(
        &mut self,
        now_ms: u64,
        tree: &Tree,
        client: Client<'_>,
        op: OpCode,
        body: &[u8],
    ) -> u64 {
        let queue = self.connections[client.slot as usize].delayed.get_or_insert_default();
        let wait_ms = self.throttle.take_tokens(queue, now_ms, tree, client, op, body);
        if wait_ms > 0 {
            self.set_timer(client.slot, now_ms + wait_ms);
        }
        wait_ms
    }

    /// Queues a request that has just been read.
    pub(crate) fn delay(&mut self, now_ms: u64, slot: u32, request: DelayedRequest) {
        let queue = self.connections[slot as usize].delayed.get_or_insert_default();
        self.throttle.push_back(queue, now_ms, request);
        self.reviews.add(slot, &mut self.connections[slot as usize]);
    }

    /// Removes the first delayed request if it is due. The flag is true if the request has already
    /// taken its rate limit tokens, and false if the caller must still take them.
    pub(crate) fn next_delayed(
        &mut self,
        now_ms: u64,
        slot: u32,
    ) -> Option<(DelayedRequest, bool)> {
        let queue = self.connections[slot as usize].delayed.as_mut()?;
        let Some(due_ms) = queue.sleep_if_early(now_ms) else { return self.throttle.pop(queue) };
        self.set_timer(slot, due_ms);
        None
    }

    /// Puts back a request from [`Self::next_delayed`] that has to wait for its tokens.
    pub(crate) fn delay_again(&mut self, slot: u32, request: DelayedRequest) {
        let queue = self.connections[slot as usize].delayed.get_or_insert_default();
        self.throttle.push_front(queue, request);
    }
}

/// Reload.
impl FlowControl {
    pub(crate) fn quiesce(&mut self, is_on: bool) {
        self.is_quiescing = is_on;
    }

    pub(crate) fn is_quiescing(&self) -> bool {
        self.is_quiescing
    }

    /// Returns what the next process needs: the queued reads and the delayed frames.
    pub(crate) fn export(
        &self,
        slot: u32,
    ) -> (impl Iterator<Item = &QueuedRead>, impl Iterator<Item = &[u8]>) {
        // No `..`, so that the compiler flags a new field. The next process derives the ignored
        // ones.
        let ConnectionFlow {
            pipeline,
            delayed,
            generation: _,
            is_paused: _,
            is_authenticating: _,
            is_held: _,
            huge_reply_bytes: _,
            is_out_of_memory: _,
            large_request: _,
            stall: _,
            event_bytes: _,
            is_reviewed: _,
        } = &self.connections[slot as usize];
        let delayed = delayed.iter().flat_map(|queue| queue.frames());
        (pipeline.queued_reads().iter(), delayed.map(|request| &*request.frame))
    }

    /// Queues the reads that were imported in a reload. A timer that is due at once makes the first
    /// event loop iteration answer them.
    pub(crate) fn adopt(&mut self, now_ms: u64, slot: u32, reads: Vec<QueuedRead>) {
        if !reads.is_empty() {
            for read in reads {
                self.connections[slot as usize].pipeline.queue_read(read, None, Wait::Turn);
            }
            self.pause(slot);
            self.runnable.push(slot);
            self.set_timer(slot, now_ms);
        }
    }
}
