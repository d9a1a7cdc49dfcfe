//! Bounds the memory of ClickHouse multi-read requests, which may far exceed `jute.maxbuffer`.
//!
//! A request is charged for the bytes received so far, until it is answered. When the sum exceeds
//! the limit, further growing requests join a queue, and only the first of them is still read. If
//! none were read, incomplete requests could fill the limit and wait for each other forever.

use oxkeeper_base::unpoisoned;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

/// Any connection may buffer this much, as under the default `jute.maxbuffer`.
pub(crate) const EXEMPT_BYTES: usize = 1 << 20;
/// How often a waiting request checks whether another front has made room.
const RETRY_MS: u64 = 10;

/// The large requests of all fronts.
#[derive(Clone, Debug, Default)]
pub(crate) struct LargeRequestPool(Arc<Mutex<Usage>>);

#[derive(Debug, Default)]
struct Usage {
    bytes: usize,
    last_ticket: u64,
    /// The tickets of the requests that found the pool over its limit, oldest first. A connection
    /// has at most one.
    queue: VecDeque<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The request is incomplete, and its connection is read.
    Receiving,
    /// The connection is not read. `retry_ms` is the monotonic time of the next check for room.
    Waiting { retry_ms: u64 },
    /// The request is fully received. Its memory stays charged until it is answered.
    Complete,
}

/// One request's share of the pool, which is released when it is dropped.
pub(crate) struct LargeRequest {
    pool: LargeRequestPool,
    max_total_bytes: usize,
    bytes: usize,
    /// Identifies the request in the pool's queue, once it has joined it.
    ticket: Option<u64>,
    /// When the request first exceeded `EXEMPT_BYTES`, in monotonic milliseconds.
    started_ms: u64,
    stage: Stage,
}

impl LargeRequest {
    pub(crate) fn new(pool: LargeRequestPool, max_total_bytes: usize, started_ms: u64) -> Self {
        Self { pool, max_total_bytes, bytes: 0, ticket: None, started_ms, stage: Stage::Receiving }
    }

    pub(crate) fn started_ms(&self) -> u64 {
        self.started_ms
    }

    pub(crate) fn is_waiting(&self) -> bool {
        matches!(self.stage, Stage::Waiting { .. })
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.stage == Stage::Complete
    }

    pub(crate) fn complete(&mut self) {
        self.stage = Stage::Complete;
    }

    /// Sets the number of bytes received so far. If the connection must wait before it is read
    /// again, returns when to call [`Self::retry`].
    pub(crate) fn resize(&mut self, now_ms: u64, bytes: usize) -> Option<u64> {
        let usage = &mut *unpoisoned(self.pool.0.lock());
        usage.bytes = usage.bytes - self.bytes + bytes;
        self.bytes = bytes;

        let has_room = usage.bytes <= self.max_total_bytes;
        if !has_room && self.ticket.is_none() {
            usage.last_ticket += 1;
            usage.queue.push_back(usage.last_ticket);
            self.ticket = Some(usage.last_ticket);
        }

        // The first request in the queue may continue even without room, so that one request always
        // completes and frees its memory.
        if has_room || usage.queue.front() == self.ticket.as_ref() {
            self.stage = Stage::Receiving;
            return None;
        }
        let retry_ms = now_ms + RETRY_MS;
        self.stage = Stage::Waiting { retry_ms };
        Some(retry_ms)
    }

    /// Ends the wait if it can. Returns the time of the next retry, if a new one is needed.
    pub(crate) fn retry(&mut self, now_ms: u64) -> Option<u64> {
        let is_due = matches!(self.stage, Stage::Waiting { retry_ms } if retry_ms <= now_ms);
        if is_due { self.resize(now_ms, self.bytes) } else { None }
    }
}

impl Drop for LargeRequest {
    fn drop(&mut self) {
        let mut usage = unpoisoned(self.pool.0.lock());
        usage.bytes -= self.bytes;
        usage.queue.retain(|ticket| Some(*ticket) != self.ticket);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn above_the_total_requests_proceed_one_at_a_time_in_order() {
        let pool = LargeRequestPool::default();
        let [mut stalled, mut first, mut second, mut third] =
            [(); 4].map(|()| LargeRequest::new(pool.clone(), 100, 0));
        assert_eq!(stalled.resize(0, 100), None);
        assert_eq!(first.resize(0, 10), None);
        assert_eq!(second.resize(0, 10), Some(10));
        assert_eq!(third.resize(0, 10), Some(10));
        assert_eq!(first.resize(0, 500), None, "one proceeds at any size");

        drop(first);
        assert_eq!(third.retry(10), Some(20));
        second.retry(10);
        assert!(third.is_waiting() && !second.is_waiting());

        drop(stalled);
        third.retry(20);
        assert!(!third.is_waiting());

        drop((second, third));
        let usage = pool.0.lock().unwrap();
        assert_eq!((usage.bytes, usage.queue.len()), (0, 0));
    }
}
