//! Periodically checks the connections that are paused or have unsent output, and decides whether
//! to keep their sessions alive, retry sending or close them.
//!
//! The server does not read the pings of such a connection, and once the socket's receive buffer is
//! full they do not even raise an event. So the server keeps the session alive as long as the
//! server itself causes the delay, or the client keeps reading its output.

use super::eviction::{Eviction, EvictionPolicy, Stall, URGENT_INTERVAL_MS};
use super::liveness::Liveness;
use super::output::Retained;
use super::{ConnectionFlow, FlowControl};
use crate::limits::{Budget, Pressure};
use std::sync::atomic::Ordering::Relaxed;

/// The review interval is the minimum session timeout divided by this, but at most
/// `MAX_INTERVAL_MS`.
const REVIEWS_PER_TIMEOUT: u64 = 8;
const MAX_INTERVAL_MS: u64 = 250;
/// Maximum number of connections that one review closes.
const MAX_EVICTIONS: usize = 256;

/// What a reactor has to do for a connection after a review.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Presume that the client is alive, unless it has closed its side.
    KeepAlive,
    /// Try to send, although the socket has not become writable.
    Retry,
    /// Close the connection at once, and drop its output.
    Close(Eviction),
}

#[derive(Default)]
pub(super) struct ReviewSchedule {
    /// The slots to review, each listed once. Some may have closed or stopped waiting.
    slots: Vec<u32>,
    interval_ms: u64,
    last_ms: u64,
    /// Since when the pressure has been *urgent*: more than twice the budget is used, and this
    /// front has stalled connections. It is reset whenever the pressure level changes.
    urgent_since_ms: Option<u64>,
    /// The number of this front's connections with unsent output at its last review. It is included
    /// in the server-wide [`Budget::stalled`].
    stalled: usize,
    /// The slots and actions that the last review produced. They are taken from the end.
    actions: Vec<(u32, Action)>,
}

impl ReviewSchedule {
    pub(super) fn new(min_timeout_ms: u64) -> Self {
        let interval_ms =
            (min_timeout_ms / REVIEWS_PER_TIMEOUT).clamp(URGENT_INTERVAL_MS, MAX_INTERVAL_MS);
        Self { interval_ms, ..Self::default() }
    }

    /// Schedules a connection for reviews until it no longer waits.
    pub(super) fn add(&mut self, slot: u32, flow: &mut ConnectionFlow) {
        let was_listed = std::mem::replace(&mut flow.is_reviewed, true);
        if !was_listed {
            self.slots.push(slot);
        }
    }
}

impl FlowControl {
    /// Adopts the current pressure of the server.
    #[inline]
    pub(crate) fn refresh_pressure(&mut self) {
        let pressure = self.limits.unsent.pressure();
        if pressure != self.pressure {
            self.pressure = pressure;
            self.pause_threshold_bytes = self.limits.unsent.pause_threshold_bytes(pressure);
            self.reviews.urgent_since_ms = None;
        }
    }

    /// Records output that could not be sent yet, and whether the socket refuses it.
    pub(crate) fn record_unsent_output(
        &mut self,
        now_ms: u64,
        slot: u32,
        bytes: usize,
        is_blocked: bool,
    ) {
        let flow = &mut self.connections[slot as usize];
        let stall = flow.stall.get_or_insert_with(|| Box::new(Stall::new(now_ms)));
        stall.update(now_ms, bytes, is_blocked);
        self.reviews.add(slot, flow);
    }

    /// Records an attempt to send. Returns whether the caller should keep the session alive: the
    /// server is not reading the client's pings, but the socket has accepted output.
    #[inline]
    pub(crate) fn record_send_attempt(
        &mut self,
        now_ms: u64,
        slot: u32,
        attempt: SendAttempt,
    ) -> bool {
        let flow = &mut self.connections[slot as usize];
        flow.event_bytes = flow.event_bytes.min(attempt.offered_bytes - attempt.sent_bytes);

        let is_ordinary = flow.stall.is_none() && self.has_room(attempt.offered_bytes);
        !is_ordinary && self.record_progress(now_ms, slot, attempt)
    }

    #[inline(never)]
    fn record_progress(&mut self, now_ms: u64, slot: u32, attempt: SendAttempt) -> bool {
        let SendAttempt { offered_bytes, sent_bytes, has_progressed } = attempt;
        let is_reading_paused = self.read_wait_reason(slot, offered_bytes).is_some();

        let stall = &mut self.connections[slot as usize].stall;
        let was_blocked = stall.as_ref().is_some_and(|stall| stall.was_blocked());
        if let Some(stall) = stall {
            stall.record_attempt(now_ms, has_progressed);
        }
        if sent_bytes == offered_bytes {
            *stall = None;
        }

        // The kernel of a frozen client also accepts output, but only until its buffer is full. So
        // progress proves that the client is alive only if the socket was full before.
        if has_progressed
            && was_blocked
            && let Some(liveness) = self.liveness(slot)
        {
            liveness.confirm_alive(now_ms);
        }
        has_progressed && is_reading_paused
    }

    /// Returns the size of a connection's output after the last attempt to send it.
    pub(crate) fn unsent_bytes(&self, slot: u32) -> usize {
        self.connections[slot as usize].stall.as_ref().map_or(0, |stall| stall.pending_bytes())
    }

    /// Records input from a throttled client that does not enter the queue of delayed requests,
    /// such as a ping or bytes that cannot be read yet. The input may prove that the client is
    /// alive.
    pub(crate) fn received(&mut self, now_ms: u64, slot: u32) {
        if let Some(liveness) = self.liveness(slot) {
            liveness.received(now_ms, 0);
        }
    }

    fn liveness(&mut self, slot: u32) -> Option<&mut Liveness> {
        Some(&mut self.connections[slot as usize].delayed.as_mut()?.liveness)
    }

    /// Returns when the next review is due; `u64::MAX` if nothing waits.
    #[inline]
    pub fn next_review_ms(&self) -> u64 {
        match self.pressure {
            _ if self.reviews.slots.is_empty() => u64::MAX,
            // Review often under this pressure, because watch events can add hundreds of megabytes
            // in a second.
            Pressure::FarOver | Pressure::Ceiling => self.reviews.last_ms + URGENT_INTERVAL_MS,
            _ => self.reviews.last_ms + self.reviews.interval_ms,
        }
    }

    /// Reviews the waiting connections. [`Self::poll_action`] has the result.
    pub(crate) fn review(
        &mut self,
        now_ms: u64,
        timeout_ms: impl Fn(u32) -> u64,
        mut retained: impl FnMut(u32) -> Retained,
    ) {
        let limits = self.limits.clone();
        let policy = self.begin_review(&limits.unsent, now_ms);

        let mut slots = std::mem::take(&mut self.reviews.slots);
        let mut evictions = Vec::new();
        slots.retain(|&slot| {
            let timeout_ms = timeout_ms(slot);
            let eviction =
                self.review_connection(now_ms, slot, timeout_ms, policy.as_ref(), || {
                    retained(slot)
                });
            if let Some((rank, reason)) = eviction {
                evictions.push((rank, slot, reason));
            }
            self.connections[slot as usize].is_reviewed
        });
        self.reviews.slots = slots;

        // `poll_action` pops from the end of `actions`. Inserting the evictions at the front, in
        // ascending order of rank, makes them run after all other actions, highest rank first.
        evictions.sort_by_key(|(rank, ..)| *rank);
        let heaviest = &evictions[evictions.len().saturating_sub(MAX_EVICTIONS)..];
        self.reviews
            .actions
            .splice(..0, heaviest.iter().map(|&(_, slot, reason)| (slot, Action::Close(reason))));
    }

    /// Queues the actions for one connection, and decides whether it needs further reviews. Returns
    /// its rank and the reason if it has to be closed.
    fn review_connection(
        &mut self,
        now_ms: u64,
        slot: u32,
        timeout_ms: u64,
        policy: Option<&EvictionPolicy<'_>>,
        retained: impl FnOnce() -> Retained,
    ) -> Option<(usize, Eviction)> {
        let mut is_reading_paused = self.read_wait_reason(slot, self.unsent_bytes(slot)).is_some();
        let has_delayed = self.has_delayed(slot);
        let flow = &mut self.connections[slot as usize];
        let mut eviction = None;

        if has_delayed && let Some(queue) = flow.delayed.as_mut() {
            queue.liveness.observe(now_ms, self.throttle.is_full(queue));
            // If no rate limit is delaying the backlog any more, it runs before anything else is
            // read. The client's pings then stay unread because of the server.
            is_reading_paused |= !queue.liveness.is_throttled(now_ms, timeout_ms);
            if queue.liveness.is_unverifiable(now_ms, timeout_ms) {
                eviction = Some((usize::MAX, Eviction::Unverifiable));
            }
        }

        // Retry a full socket once per review interval. When the pressure has become urgent, also
        // retry at once each socket that has not been tried since then.
        let retry_before_ms = now_ms
            .saturating_sub(self.reviews.interval_ms)
            .max(self.reviews.urgent_since_ms.unwrap_or(0));
        match &mut flow.stall {
            // The server withholds this output because of its lease, so the client is not stalling.
            // The lease check closes the connection if necessary.
            Some(stall) if flow.is_held => stall.restart(now_ms),
            Some(stall) => {
                eviction = eviction
                    .or_else(|| policy?.evaluate(stall, timeout_ms, flow.event_bytes, retained));
                if stall.needs_retry(retry_before_ms) {
                    self.reviews.actions.push((slot, Action::Retry));
                }
            }
            None => {}
        }

        if flow.is_out_of_memory {
            // Rank 0 closes this connection last, since closing the others may free enough memory.
            eviction.get_or_insert((0, Eviction::NoMemory));
        }
        // The server is not reading the client's pings, and the client's socket is not full. So the
        // server causes the silence, and must keep the session alive.
        if is_reading_paused && flow.stall.as_ref().is_none_or(|stall| !stall.is_blocked()) {
            self.reviews.actions.push((slot, Action::KeepAlive));
        }

        flow.is_reviewed = is_reading_paused || has_delayed || flow.stall.is_some();
        eviction
    }

    /// Reports the number of stalled connections to the budget. Returns the eviction policy if the
    /// budget is exceeded.
    fn begin_review<'a>(&mut self, budget: &'a Budget, now_ms: u64) -> Option<EvictionPolicy<'a>> {
        let reviews = &mut self.reviews;
        reviews.last_ms = now_ms;
        let stalled = reviews
            .slots
            .iter()
            .filter(|slot| self.connections[**slot as usize].stall.is_some())
            .count();
        // If the number has fallen, the difference wraps around, and adding it subtracts.
        budget.stalled.fetch_add(stalled.wrapping_sub(reviews.stalled), Relaxed);
        reviews.stalled = stalled;

        if self.pressure >= Pressure::FarOver && stalled > 0 {
            reviews.urgent_since_ms.get_or_insert(now_ms);
        } else {
            reviews.urgent_since_ms = None;
        }

        (self.pressure >= Pressure::Over).then(|| {
            budget.record_exceeded(now_ms);
            EvictionPolicy::new(budget, now_ms, reviews.urgent_since_ms)
        })
    }

    /// Returns the next action of the last review. Evictions stop when enough memory is free.
    pub(crate) fn poll_action(&mut self) -> Option<(u32, Action)> {
        loop {
            let (slot, action) = self.reviews.actions.pop()?;
            if let Action::Close(reason) = action {
                if !reason.is_justified(&self.limits.unsent) {
                    continue;
                }
                // The metric counts only the connections that are closed to free memory.
                if reason != Eviction::Unverifiable {
                    self.limits.unsent.evictions.fetch_add(1, Relaxed);
                }
            }
            return Some((slot, action));
        }
    }
}

/// An attempt to send the output of a connection.
#[derive(Clone, Copy, Debug)]
pub struct SendAttempt {
    /// Size of the pending output before the attempt.
    pub offered_bytes: usize,
    /// How much of it was sent.
    pub sent_bytes: usize,
    /// Whether the socket has accepted anything. With TLS that may be less than a record.
    pub has_progressed: bool,
}
