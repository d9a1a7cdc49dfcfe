//! The queues of connections that are ready to be read. Also tracks when their input arrived, so
//! that request latency includes the time spent in these queues.

use crate::clients::connection::Connection;
use std::cell::Cell;
use std::collections::VecDeque;
use std::io::{self, Read};

/// The indexes of [`ReadyQueues::queues`].
pub(super) const LIGHT: usize = 0;
pub(super) const HEAVY: usize = 1;

/// The slots that are ready to be read. Heavy connections, which used up their last time slice,
/// have their own queue, so that a client with a few cheap requests does not wait behind all of
/// them. Each turn serves both queues.
#[derive(Default)]
pub(super) struct ReadyQueues {
    /// The queues of light and of heavy connections, at the indexes [`LIGHT`] and [`HEAVY`].
    pub queues: [VecDeque<u32>; 2],
    /// When the input of each connection arrived, indexed by the connection's slot.
    pub arrivals: Vec<Arrival>,
}

impl ReadyQueues {
    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.queues[LIGHT].is_empty() && self.queues[HEAVY].is_empty()
    }

    /// Adds a connection to those that are read in the next turn.
    #[inline]
    pub(super) fn enqueue(&mut self, connection: &mut Connection, slot: u32) {
        if !connection.is_in_ready_queue {
            connection.is_in_ready_queue = true;
            self.queues[usize::from(connection.is_heavy)].push_back(slot);
        }
    }
}

/// When the unanswered bytes of a connection arrived, as far as the reactor can know it.
/// Milliseconds of the monotonic clock.
#[derive(Clone, Copy)]
pub(super) struct Arrival {
    /// Arrival time of the bytes that were read last. Some may still be buffered.
    pub read_ms: u64,
    /// The time of the first poll event since that read; `u64::MAX` if there was none.
    pub event_ms: u64,
}

impl Default for Arrival {
    fn default() -> Self {
        Self { read_ms: 0, event_ms: u64::MAX }
    }
}

/// A stream that updates an [`Arrival`] when it is read.
pub(super) struct TimestampingReader<'a, S> {
    pub stream: &'a mut S,
    pub arrival: &'a Cell<Arrival>,
    pub now_ms: u64,
}

impl<S: Read> Read for TimestampingReader<'_, S> {
    #[inline]
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        // The bytes arrived at the first poll event since the previous read. Without such an event,
        // `event_ms` is `u64::MAX`, and the current time is used.
        let read_ms = self.arrival.get().event_ms.min(self.now_ms);
        self.arrival.set(Arrival { read_ms, ..Arrival::default() });
        self.stream.read(into)
    }
}
