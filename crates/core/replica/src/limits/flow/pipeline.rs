//! The unanswered requests of one connection.
//!
//! A read behind an unanswered write is *queued*. If another write follows, the core answers the
//! reads between the two under the tree's write lock, whether or not the client takes the replies.
//! Such reads therefore need a reservation (`allowance.rs`). After a read without one, the pipeline
//! has to *drain*: the connection is paused, and the front answers the read in a slice of its own.
//!
//! Writes are numbered from 1, in the order of submission. A *barrier* makes later reads wait like
//! an unanswered write, but has no number.

use super::allowance::Reservations;
use super::growth::{Growth, SubmittedWrite};
use super::{Wait, cost};
use crate::limits::Load;
use crate::wire::request::QueuedRead;
use oxkeeper_proto::{OpCode, SessionId};
use oxkeeper_tree::Tree;
use std::collections::VecDeque;

/// Limits on the number and size of the reads that wait for writes.
const MAX_READS: usize = 128;
const MAX_QUEUED_READ_BYTES: usize = 1 << 20;

#[derive(Default)]
pub(crate) struct Pipeline {
    /// Unanswered writes and barriers.
    writes: usize,
    /// Reads behind the last write.
    queued_reads: VecDeque<QueuedRead>,
    /// Total size of the queued reads. It is not reduced per read, but reset when none is left.
    queued_read_bytes: usize,
    /// Unanswered reads that went to the core with a write.
    submitted_reads: usize,
    /// Numbers of the last submitted and the last answered write.
    last_submitted: u64,
    last_answered: u64,
    /// For each unanswered large or heavy write: its number, and what it counts in the server's
    /// limits.
    loads: VecDeque<(u64, Load)>,
    growth: Growth,
    reservations: Reservations,
    /// Whether a queued read has no reservation, so that no further write may be submitted yet.
    must_drain: bool,
    /// Whether the first queued read waits for memory, with a timer.
    is_sleeping: bool,
    /// What the queued reads have waited for.
    waited: Wait,
}

impl Pipeline {
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.writes + self.queued_reads.len()
    }

    #[inline]
    pub(crate) fn has_writes(&self) -> bool {
        self.writes > 0
    }

    pub(crate) fn queued_reads(&self) -> &VecDeque<QueuedRead> {
        &self.queued_reads
    }

    pub(crate) fn must_drain(&self) -> bool {
        self.must_drain
    }

    /// Returns whether there are queued reads that wait neither for a write nor for memory.
    #[inline]
    pub(crate) fn has_runnable_reads(&self) -> bool {
        self.writes == 0 && !self.queued_reads.is_empty() && !self.is_sleeping
    }

    /// Returns what the first request waits for.
    #[inline]
    pub(super) fn wait(&self) -> Wait {
        match (self.writes, self.is_sleeping) {
            (1.., _) => Wait::Commit,
            (0, true) => Wait::Memory,
            (0, false) => Wait::Turn,
        }
    }

    #[inline]
    fn reads(&self) -> usize {
        self.queued_reads.len() + self.submitted_reads
    }

    #[inline]
    pub(super) fn is_full(&self, max_requests: usize) -> bool {
        self.len() >= max_requests
            || self.reads() >= MAX_READS
            || self.queued_read_bytes > MAX_QUEUED_READ_BYTES
            || self.must_drain
    }

    /// Returns whether a paused connection may be read again. That is so if all its requests are
    /// answered. While writes are still unanswered, usage must have fallen to half of each limit,
    /// so that the next frame does not pause the connection again.
    pub(super) fn may_resume(&self, max_requests: usize) -> bool {
        self.len() == 0
            || (self.writes > 0
                && !self.must_drain
                && self.len() <= max_requests / 2
                && self.reads() <= MAX_READS / 2
                && self.queued_read_bytes <= MAX_QUEUED_READ_BYTES / 2)
    }

    /// Records a write that goes to the core, and returns the queued reads, which go with it.
    #[inline(always)]
    pub(super) fn submit(&mut self, op: OpCode, body: &[u8], load: Load) -> Vec<QueuedRead> {
        self.writes += 1;
        self.last_submitted += 1;
        if !load.is_zero() {
            self.loads.push_back((self.last_submitted, load));
        }

        let heavy_bytes = load.heavy_bytes();
        let write = SubmittedWrite { number: self.last_submitted, op, body, heavy_bytes };
        self.growth.add(write, self.last_answered);

        if self.queued_reads.is_empty() {
            return Vec::new();
        }

        self.queued_read_bytes = 0;
        self.must_drain = false;
        self.is_sleeping = false;
        self.submitted_reads += self.queued_reads.len();
        self.reservations.submit(self.last_submitted);
        std::mem::take(&mut self.queued_reads).into()
    }

    /// Records the reply to the oldest write. Returns its load, if it has one, for the caller to
    /// release.
    #[inline]
    pub(super) fn write_answered(&mut self) -> Option<Load> {
        self.writes -= 1;
        self.last_answered += 1;
        let &(_, load) = self.loads.front().filter(|(number, _)| *number == self.last_answered)?;
        self.loads.pop_front();
        Some(load)
    }

    /// Records the core's reply to a submitted read, and returns the reserved bytes to release. The
    /// core answers all reads before a write at once, and their replies now count as output. So the
    /// first reply releases the reservation of all of them.
    pub(super) fn read_answered(&mut self) -> usize {
        self.submitted_reads -= 1;
        self.reservations.take_submitted(self.last_answered + 1)
    }

    /// Called when no write is left. Returns the reserved bytes that are released: the front
    /// answers the queued reads itself, and only when there is room for their replies.
    pub(super) fn finish_writes(&mut self) -> usize {
        self.growth.clear();
        self.reservations.take_queued()
    }

    pub(super) fn add_barrier(&mut self, replies: usize) {
        self.writes += 1;
        self.submitted_reads += replies;
    }

    pub(super) fn remove_barrier(&mut self) {
        self.writes -= 1;
    }

    /// Returns about how long the reply to a read is, if it is queued now.
    #[inline]
    pub(super) fn estimate(&mut self, tree: &Tree, session: SessionId, read: &QueuedRead) -> usize {
        let mut forecast = self.growth.forecast(self.last_answered);
        let bytes = cost::queued_reply_bytes(tree, session, read, &mut forecast);
        self.growth.record_read(self.last_submitted, forecast.untracked_bytes);
        bytes
    }

    /// Queues a read with its reservation. Without one the pipeline has to drain.
    #[inline]
    pub(super) fn queue_read(
        &mut self,
        read: QueuedRead,
        reserved_bytes: Option<usize>,
        waited: Wait,
    ) {
        match reserved_bytes {
            Some(bytes) => self.reservations.add(bytes),
            None => self.must_drain = true,
        }

        // Record the cause of the delay for the slow request log. A read behind a write waits for
        // the commit, but an earlier delay by a rate limit takes precedence.
        self.waited =
            if self.writes > 0 && waited != Wait::RateLimit { Wait::Commit } else { waited };
        self.queued_read_bytes += read.body.len();
        self.queued_reads.push_back(read);
    }

    /// Adds memory that the queued reads keep alive, besides their bodies, to their total size.
    pub(super) fn charge(&mut self, bytes: usize) {
        self.queued_read_bytes += bytes;
    }

    pub(super) fn pop_queued_read(&mut self) -> Option<(QueuedRead, Wait)> {
        debug_assert_eq!(self.writes, 0, "a read overtakes a write");
        self.is_sleeping = false;
        Some((self.queued_reads.pop_front()?, self.waited))
    }

    pub(super) fn requeue_read(&mut self, read: QueuedRead) {
        self.queued_reads.push_front(read);
    }

    /// Resets the accounting of queued reads if none is left, and returns whether that is so.
    pub(super) fn finish_queued_reads(&mut self) -> bool {
        let is_finished = self.queued_reads.is_empty();
        if is_finished {
            self.queued_read_bytes = 0;
            self.must_drain = false;
        }
        is_finished
    }

    /// Makes the first read wait for memory. Returns whether it was already waiting, in which case
    /// a timer is already set.
    pub(super) fn sleep(&mut self) -> bool {
        self.waited = Wait::Memory;
        std::mem::replace(&mut self.is_sleeping, true)
    }

    pub(super) fn is_sleeping(&self) -> bool {
        self.is_sleeping
    }

    pub(super) fn wake(&mut self) {
        self.is_sleeping = false;
    }

    pub(super) fn reserved_bytes(&self) -> usize {
        self.reservations.total_bytes()
    }

    pub(super) fn into_loads(self) -> impl Iterator<Item = Load> {
        self.loads.into_iter().map(|(_, load)| load)
    }

    pub(super) fn assert_invariants(&self) {
        let unanswered = self.last_answered + 1..=self.last_submitted;
        assert!(self.last_submitted - self.last_answered <= self.writes as u64);
        assert!(self.loads.iter().all(|(number, _)| unanswered.contains(number)));

        assert!(
            self.queued_read_bytes >= self.queued_reads.iter().map(|read| read.body.len()).sum()
        );
        assert!(
            !self.queued_reads.is_empty()
                || (self.queued_read_bytes == 0 && !self.must_drain && !self.is_sleeping)
        );

        let may_reserve = self.writes > 0 && self.reads() > 0;
        assert!(may_reserve || self.reserved_bytes() == 0, "a reservation has leaked");
    }
}
