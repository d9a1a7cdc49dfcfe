//! Limits the memory for replies to reads between writes. The core builds these replies whether or
//! not their client takes them, so each read reserves its size first. If a read gets no
//! reservation, its pipeline *drains*: the connection is not read until its earlier writes are
//! committed and the read is answered.
//!
//! The *budget* is the server-wide memory limit for unsent output (`oxkeeper.maxUnsentBytes`).

use crate::limits::Budget;
use std::collections::VecDeque;
use std::sync::atomic::Ordering::Relaxed;

/// Limit on the reservations of a front, whose inbox may hold all these replies at once. One
/// connection may hold half of it.
const MAX_FRONT_BYTES: usize = 16 << 20;
/// All fronts together may reserve the budget divided by this. No large reservation is granted
/// while the budget is exceeded, so these replies cannot raise the usage to twice the budget, where
/// lagging clients are closed.
const SERVER_FRACTION: usize = 2;
/// A front updates the shared counter only when its reservations have changed by more than the
/// server's limit divided by this. Each update writes to a cache line that all reactors read.
const REPORT_FRACTION: usize = 512;

/// The reservations of one front.
pub(super) struct Allowance {
    reserved_bytes: usize,
    /// The value of `reserved_bytes` that this front last added to the server-wide
    /// [`Budget::reserved_bytes`].
    reported_bytes: usize,
    max_server_bytes: usize,
}

impl Allowance {
    pub(super) fn new(budget: &Budget) -> Self {
        let max_server_bytes = budget.unscaled_bytes() / SERVER_FRACTION;
        Self { reserved_bytes: 0, reported_bytes: 0, max_server_bytes }
    }

    pub(super) fn reserved_bytes(&self) -> usize {
        self.reserved_bytes
    }

    /// Returns whether a connection that holds `held_bytes` may reserve `bytes` more.
    ///
    /// The connection's total is counted twice against the front's and the server's limits, so it
    /// may hold only as much as it leaves free. Each further connection with large replies
    /// therefore gets a smaller share, and connections with smaller replies still find room.
    #[inline]
    pub(super) fn has_room(&self, budget: &Budget, held_bytes: usize, bytes: usize) -> bool {
        let connection_bytes = held_bytes + bytes;
        let front_bytes = self.reserved_bytes + bytes;
        // The server-wide counter may be out of date for this front, so replace this front's
        // reported part with its exact value.
        let server_bytes = budget.reserved_bytes.load(Relaxed) - self.reported_bytes + front_bytes;

        front_bytes + connection_bytes <= MAX_FRONT_BYTES
            && server_bytes + connection_bytes <= self.max_server_bytes
    }

    #[inline]
    pub(super) fn reserve(&mut self, budget: &Budget, bytes: usize) {
        self.update(budget, self.reserved_bytes + bytes);
    }

    #[inline]
    pub(super) fn release(&mut self, budget: &Budget, bytes: usize) {
        self.update(budget, self.reserved_bytes - bytes);
    }

    #[inline]
    fn update(&mut self, budget: &Budget, bytes: usize) {
        self.reserved_bytes = bytes;

        if bytes.abs_diff(self.reported_bytes) > self.max_server_bytes / REPORT_FRACTION {
            // If the reservations have shrunk, the difference wraps around, and adding it
            // subtracts.
            budget.reserved_bytes.fetch_add(bytes.wrapping_sub(self.reported_bytes), Relaxed);
            self.reported_bytes = bytes;
        }
    }
}

/// The reservations of one connection.
#[derive(Default)]
pub(super) struct Reservations {
    total_bytes: usize,
    /// Bytes reserved for the reads that are queued behind the last write.
    queued_bytes: usize,
    /// The reservations of reads that were submitted to the core with a write, oldest first: the
    /// number of that write, and the reserved bytes.
    submitted: VecDeque<(u64, usize)>,
}

impl Reservations {
    pub(super) fn total_bytes(&self) -> usize {
        self.total_bytes
    }

    pub(super) fn add(&mut self, bytes: usize) {
        self.total_bytes += bytes;
        self.queued_bytes += bytes;
    }

    /// Records that the queued reads go to the core together with the write number `write`. The
    /// writes of a connection are numbered from 1.
    pub(super) fn submit(&mut self, write: u64) {
        self.submitted.push_back((write, std::mem::take(&mut self.queued_bytes)));
    }

    /// Removes and returns the reservation of the reads that went with this write.
    pub(super) fn take_submitted(&mut self, write: u64) -> usize {
        let Some(&(_, bytes)) = self.submitted.front().filter(|(first, _)| *first == write) else {
            return 0;
        };
        self.submitted.pop_front();
        self.total_bytes -= bytes;
        bytes
    }

    /// Removes and returns the reservation of the reads behind the last write.
    pub(super) fn take_queued(&mut self) -> usize {
        self.total_bytes -= self.queued_bytes;
        std::mem::take(&mut self.queued_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REPLY_BYTES: usize = 64 << 10;

    /// Returns how much a new connection can reserve.
    fn fill(allowance: &mut Allowance, budget: &Budget) -> usize {
        let mut held_bytes = 0;
        while allowance.has_room(budget, held_bytes, REPLY_BYTES) {
            allowance.reserve(budget, REPLY_BYTES);
            held_bytes += REPLY_BYTES;
        }
        held_bytes
    }

    #[test]
    fn a_connection_reserves_8_mib_or_a_quarter_of_the_budget() {
        for (budget_mib, expected_kib) in [(1, 256), (4, 1024), (32, 8192), (4096, 8192)] {
            let budget = Budget::new(budget_mib << 20);
            assert_eq!(fill(&mut Allowance::new(&budget), &budget), expected_kib << 10);
        }
    }

    #[test]
    fn connections_with_large_replies_leave_room_for_small_ones() {
        let budget = Budget::default();
        let mut allowance = Allowance::new(&budget);
        let shares: Vec<_> = (0..100).map(|_| fill(&mut allowance, &budget) >> 10).collect();

        assert_eq!(shares[..5], [8192, 4096, 2048, 1024, 512]);
        assert!(allowance.reserved_bytes() < MAX_FRONT_BYTES);
        assert!(allowance.has_room(&budget, 0, REPLY_BYTES / 2));
    }

    #[test]
    fn all_fronts_together_reserve_at_most_half_of_the_budget() {
        let budget = Budget::default();
        let mut fronts: Vec<_> = (0..64).map(|_| Allowance::new(&budget)).collect();

        for _ in 0..2 {
            let shares: Vec<_> = fronts.iter_mut().map(|front| fill(front, &budget)).collect();
            assert_eq!(shares[..3], [MAX_FRONT_BYTES / 2; 3]);
            // Each front may have one reply that it has not reported.
            assert!(shares.iter().sum::<usize>() <= budget.max_bytes() / 2 + 64 * REPLY_BYTES);

            for (front, bytes) in fronts.iter_mut().zip(shares) {
                front.release(&budget, bytes);
            }
        }
    }
}
