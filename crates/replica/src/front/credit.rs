//! Back-pressure. A connection is not read while too many of its own requests, or of all requests
//! of the server, wait for an answer.

use super::{Flow, Front, Outlets, Stage};
use crate::limits::Load;
use crate::request::Parked;
use std::collections::VecDeque;
use std::sync::atomic::Ordering;

/// Maximum number of reads of one connection that wait for its writes. Their replies, of up to a
/// megabyte each, are all due at once.
const PARKED_LIMIT: usize = 128;
/// Maximum size of these requests, bytes.
const PARKED_LIMIT_BYTES: usize = 1 << 20;

/// The unanswered requests of a connection.
#[derive(Default)]
pub(super) struct Unanswered {
    /// Number of writes that the core has not answered.
    pub writes: usize,
    /// Reads behind the last write.
    pub parked: VecDeque<Parked>,
    /// Size of the parked reads, bytes.
    pub parked_bytes: usize,
    /// Number of reads that were submitted together with the write behind them. They count like
    /// parked reads.
    pub submitted_reads: usize,
    /// Number of writes submitted on this connection.
    pub last_submitted: u64,
    /// Number of writes answered on this connection.
    pub last_answered: u64,
    /// Budgets taken by unanswered writes, each with the number of its write.
    pub loads: VecDeque<(u64, Load)>,
}

impl Unanswered {
    #[inline]
    pub fn len(&self) -> usize {
        self.writes + self.parked.len()
    }

    /// Returns whether the parked reads can be answered: no write is in front of them.
    #[inline]
    pub fn has_runnable_reads(&self) -> bool {
        self.writes == 0 && !self.parked.is_empty()
    }

    fn reads(&self) -> usize {
        self.parked.len() + self.submitted_reads
    }
}

impl Front {
    /// Decides whether to go on reading from a connection with unanswered requests.
    #[inline]
    pub(super) fn check_credit(&mut self, slot: u32) -> Flow {
        let unanswered = &self.connections[slot as usize].unanswered;
        let parks_too_much =
            unanswered.reads() >= PARKED_LIMIT || unanswered.parked_bytes > PARKED_LIMIT_BYTES;
        if unanswered.len() < self.options.outstanding_limit
            && !self.is_overloaded()
            && !parks_too_much
        {
            return Flow::Continue;
        }
        self.pause(slot);
        Flow::Pause
    }

    /// Returns whether too many requests of the whole server are unanswered.
    fn is_overloaded(&self) -> bool {
        self.in_flight.load(Ordering::Relaxed) > self.options.outstanding_limit
            || self.options.limits.is_exhausted()
    }

    pub(super) fn pause(&mut self, slot: u32) {
        let connection = &mut self.connections[slot as usize];
        if !connection.is_paused {
            connection.is_paused = true;
            self.paused.push(slot);
        }
    }

    /// Resumes those paused connections that have credit again.
    pub(super) fn resume_paused(&mut self, outlets: &mut impl Outlets) {
        if self.paused.is_empty() {
            return;
        }
        let limit = self.options.outstanding_limit;
        let is_overloaded = self.is_overloaded();
        let connections = &mut self.connections;
        self.paused.retain(|slot| {
            let connection = &mut connections[*slot as usize];
            if connection.stage == Stage::Free {
                return false;
            }
            let unanswered = &connection.unanswered;
            // Half of each limit, so that a connection does not alternate between both states with
            // every frame.
            let has_credit = unanswered.len() == 0
                || (unanswered.writes > 0
                    && !is_overloaded
                    && unanswered.len() <= limit / 2
                    && unanswered.reads() <= PARKED_LIMIT / 2
                    && unanswered.parked_bytes <= PARKED_LIMIT_BYTES / 2);
            if has_credit {
                connection.is_paused = false;
                outlets.resume(*slot);
            }
            !has_credit
        });
    }
}
