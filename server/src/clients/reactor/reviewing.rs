//! How a reactor looks after the connections that it does not read, or whose output waits.
//!
//! Their pings lie unread, and cause no event once the socket is full. So the reactor keeps such a
//! session alive while it is itself the reason, and while the client takes its output. Over the
//! budget for unsent bytes it closes the heaviest of those that do not keep up.

use super::*;
use oxkeeper_replica::flow::Pressure;
use std::sync::atomic::Ordering;

/// The interval of reviews is this part of the shortest session timeout, within these bounds.
const REVIEWS_PER_TIMEOUT: u64 = 8;
const LEAST_INTERVAL_MS: u64 = 10;
const LONGEST_INTERVAL_MS: u64 = 250;
/// Over the budget, a client must take a byte within this time. A garbage collection is shorter.
const PATIENCE_MS: u64 = 5000;
/// The same far over the budget.
const SHORT_PATIENCE_MS: u64 = 1000;
/// Over the budget, a client may fall behind its events for this time.
const GRACE_MS: u64 = 2000;
/// A client that falls behind by fewer bytes keeps up.
const LEAST_LAG_BYTES: i64 = 16 << 10;
/// Connections that one review closes.
const MOST_CLOSED: usize = 256;

/// Why a connection is closed to keep the budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    TakesNothing,
    EventsPileUp,
}

/// The progress of a connection whose output has to wait.
pub struct Stall {
    /// When the socket last took bytes.
    taken_ms: u64,
    /// When it was last offered some.
    tried_ms: u64,
    taken_bytes: u64,
    /// A time over the budget, and the lag at that time: the bytes of events less those taken.
    mark: Option<(u64, i64)>,
    /// The lag at the last review.
    lag_bytes: i64,
}

impl Stall {
    pub fn new(now_ms: u64) -> Self {
        Self { taken_ms: now_ms, tried_ms: now_ms, taken_bytes: 0, mark: None, lag_bytes: 0 }
    }

    /// Notes an attempt to send. With TLS the socket may take bytes that complete no record.
    pub fn tried(&mut self, now_ms: u64, has_taken: bool, taken_bytes: usize) {
        self.tried_ms = now_ms;
        self.taken_bytes += taken_bytes as u64;
        if has_taken {
            self.taken_ms = now_ms;
        }
    }

    /// Replies alone are never a fault of a client that takes them, however slowly: it is not read
    /// meanwhile, so they do not grow. Events do.
    fn judge(
        &mut self,
        now_ms: u64,
        pressure: Pressure,
        is_blocked: bool,
        event_bytes: u64,
    ) -> Option<Fault> {
        if pressure < Pressure::Over {
            self.mark = None;
            return None;
        }
        let is_urgent = pressure == Pressure::FarOver;
        // Counted up to the last attempt, since a reactor that was held up has offered nothing.
        let refused_ms = self.tried_ms.saturating_sub(self.taken_ms);
        if is_blocked && refused_ms >= if is_urgent { SHORT_PATIENCE_MS } else { PATIENCE_MS } {
            return Some(Fault::TakesNothing);
        }
        let lag_bytes = event_bytes.wrapping_sub(self.taken_bytes).cast_signed();
        let (marked_ms, marked_bytes) = *self.mark.get_or_insert((now_ms, lag_bytes));
        if lag_bytes <= marked_bytes {
            self.mark = Some((now_ms, lag_bytes));
        }
        // A burst that is over leaves a lag, too, but one that shrinks.
        let is_growing = lag_bytes > std::mem::replace(&mut self.lag_bytes, lag_bytes);
        let has_had_time = now_ms >= marked_ms + GRACE_MS || (is_urgent && is_blocked);
        (is_growing && has_had_time && lag_bytes - marked_bytes >= LEAST_LAG_BYTES)
            .then_some(Fault::EventsPileUp)
    }
}

/// The connections to review.
pub struct Reviews {
    /// Each once. Some may be gone, or served again.
    slots: Vec<u32>,
    interval_ms: u64,
    pub next_ms: Option<u64>,
    gate: LogGate,
}

impl Reviews {
    pub fn new(min_session_timeout_ms: u64) -> Self {
        let interval_ms = (min_session_timeout_ms / REVIEWS_PER_TIMEOUT)
            .clamp(LEAST_INTERVAL_MS, LONGEST_INTERVAL_MS);
        Self { slots: Vec::new(), interval_ms, next_ms: None, gate: LogGate::default() }
    }
}

impl Reactor {
    /// Has a connection reviewed until it is read and has no output.
    pub(super) fn note_for_review(&mut self, now: Now, slot: u32) {
        if !std::mem::replace(&mut self.outputs.outlets[slot as usize].is_noted, true) {
            self.reviews.slots.push(slot);
            self.reviews.next_ms.get_or_insert(now.mono_ms + self.reviews.interval_ms);
        }
    }

    #[inline]
    pub(super) fn review_if_due(&mut self, now: Now, front: &mut Front) {
        let Some(next_ms) = &mut self.reviews.next_ms else { return };
        if *next_ms <= now.mono_ms {
            self.review(now, front);
        } else if front.flow().pressure() == Pressure::FarOver {
            // Events can add hundreds of megabytes in a second.
            *next_ms = (*next_ms).min(now.mono_ms + LEAST_INTERVAL_MS);
        }
    }

    #[inline(never)]
    fn review(&mut self, now: Now, front: &mut Front) {
        let mut slots = take(&mut self.reviews.slots);
        let (mut faulty, mut stalled_count, mut stalled_bytes) = (Vec::new(), 0, 0);
        slots.retain(|&slot| {
            let is_noted = self.keep_alive(now, front, slot);
            let outlet = &mut self.outputs.outlets[slot as usize];
            outlet.is_noted = is_noted;
            let (Some(connection), Some(stall)) =
                (self.connections[slot as usize].as_deref(), outlet.stall.as_deref_mut())
            else {
                return is_noted;
            };
            let bytes = outlet.output.pending_bytes();
            (stalled_count, stalled_bytes) = (stalled_count + 1, stalled_bytes + bytes);
            if front.is_held(slot) {
                // The member's lease is the reason, and ends the connection if it has to.
                *stall = Stall::new(now.mono_ms);
                return is_noted;
            }
            let (is_blocked, event_bytes) = (connection.is_blocked, front.event_bytes(slot));
            let fault = stall.judge(now.mono_ms, front.flow().pressure(), is_blocked, event_bytes);
            faulty.extend(fault.map(|fault| (bytes, slot, fault)));
            // A writable event comes only when a third of the socket's buffer is free, which takes
            // a slow client longer than its timeout. An attempt shows any progress.
            if is_blocked && now.mono_ms >= stall.tried_ms + self.reviews.interval_ms {
                self.outputs.enqueue(slot);
            }
            is_noted
        });
        self.reviews.next_ms = (!slots.is_empty()).then(|| now.mono_ms + self.reviews.interval_ms);
        self.reviews.slots = slots;
        // One that holds little is not the cause, and to close it would not help.
        faulty.retain(|(bytes, ..)| *bytes >= stalled_bytes / stalled_count / 2);
        faulty.sort_unstable_by_key(|(bytes, ..)| std::cmp::Reverse(*bytes));
        for (bytes, slot, fault) in faulty.into_iter().take(MOST_CLOSED) {
            // Of the reactors at least one holds more than its share, and it is for those to act.
            let share_bytes = self.outputs.limits.unsent.most_bytes() / self.queues.len();
            if front.flow().pressure() < Pressure::Over
                || self.outputs.reported_bytes <= share_bytes
            {
                break;
            }
            self.close_for_budget(now, front, slot, bytes, fault);
        }
    }

    /// Counts a connection as heard if this server is the reason why it is not read. Returns
    /// whether it has to be reviewed again.
    fn keep_alive(&mut self, now: Now, front: &mut Front, slot: u32) -> bool {
        let Some(connection) = self.connections[slot as usize].as_deref_mut() else { return false };
        let is_unread = connection.is_paused || front.is_paused(slot) || self.outputs.is_full(slot);
        if is_unread && !connection.is_blocked {
            hear_unread(now, front, slot, connection);
        }
        is_unread || self.outputs.pending_bytes(slot) > 0
    }

    fn close_for_budget(
        &mut self,
        now: Now,
        front: &mut Front,
        slot: u32,
        bytes: usize,
        fault: Fault,
    ) {
        let Some(connection) = self.connections[slot as usize].as_deref() else { return };
        let budget = &self.outputs.limits.unsent;
        budget.closed.fetch_add(1, Ordering::Relaxed);
        self.recorder.add(Counter::ConnectionDropCount, 1);
        if let Some(more) = self.reviews.gate.pass(now.mono_ms) {
            let (cause, remedy) = match fault {
                Fault::TakesNothing => ("it does not read its replies", "Find out why it stalls"),
                Fault::EventsPileUp => (
                    "its watch events come faster than it reads them",
                    "Let it watch less or read faster",
                ),
            };
            warn!(
                "Closing the connection of session {} from {} with {bytes} unsent bytes: {cause}, \
                 and all clients together exceed the budget of {} bytes. The session goes on. \
                 {remedy}, or raise oxkeeper.maxUnsentBytes{more}",
                front.session(slot),
                JavaAddress(connection.peer),
                budget.most_bytes()
            );
        }
        self.close(front, slot);
        self.outputs.balance(front);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns when and why a client with a full socket is closed. In each 250 ms it takes and is
    /// sent so many bytes.
    fn end(pressure: Pressure, taken: usize, events: impl Fn(u64) -> u64) -> Option<(u64, Fault)> {
        let (mut stall, mut event_bytes) = (Stall::new(0), 0);
        (0..60_000).step_by(250).find_map(|now_ms| {
            stall.tried(now_ms, taken > 0, taken);
            event_bytes += events(now_ms);
            Some((now_ms, stall.judge(now_ms, pressure, true, event_bytes)?))
        })
    }

    #[test]
    fn only_clients_that_do_not_keep_up_are_closed_and_only_over_the_budget() {
        use {Fault::*, Pressure::*};
        assert_eq!(end(High, 0, |_| 1 << 20), None);
        assert_eq!(end(Over, 0, |_| 0), Some((5000, TakesNothing)));
        assert_eq!(end(FarOver, 0, |_| 0), Some((1000, TakesNothing)));
        assert_eq!(end(FarOver, 1, |_| 0), None, "a long reply on a slow link");
        assert_eq!(end(FarOver, 50_000, |_| 40_000), None, "it catches up");
        assert_eq!(end(Over, 50_000, |ms| if ms < 1000 { 1 << 20 } else { 0 }), None, "a burst");
        assert_eq!(end(Over, 50_000, |_| 1 << 20), Some((2000, EventsPileUp)));
        assert_eq!(end(FarOver, 50_000, |_| 1 << 20), Some((250, EventsPileUp)));
        assert_eq!(end(Over, 1000, |_| 2024), Some((4000, EventsPileUp)));
    }
}
