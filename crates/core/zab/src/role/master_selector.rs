//! Chooses the observer master that an observer connects to. The followers are tried in random
//! order; the leader's quorum port is the last resort.

use crate::config::quorum::Sid;
use crate::interface::input::LearnerPort;
use crate::role::following::Upstream;
use crate::role::shared::Shared;

/// How often every master is tried before the leader is.
const ROUNDS: usize = 2;

/// Cycles through the observer masters.
#[derive(Default)]
pub(crate) struct ObserverMasterSelector {
    /// The voters in random order.
    order: Vec<Sid>,
    /// The index in `order` of the next voter to try.
    next: usize,
    /// The number of attempts since the last successful one.
    failed: usize,
}

impl ObserverMasterSelector {
    /// Returns the next server to connect to. When all masters have failed, that is the leader. A
    /// ZooKeeper observer never tries the leader, and so cannot join as long as no follower has the
    /// port open.
    pub(crate) fn next(&mut self, shared: &mut Shared, leader: Sid) -> Upstream {
        if self.order.len() != shared.quorum.voters().len()
            || !self.order.iter().all(|sid| shared.quorum.is_voter(*sid))
        {
            self.order = shared.quorum.voters().iter().copied().collect();
            self.next = 0;
            // A Fisher-Yates shuffle.
            for at in (1..self.order.len()).rev() {
                let other = shared.random_below(at as u64 + 1) as usize;
                self.order.swap(at, other);
            }
        }

        let candidates = self.order.iter().filter(|sid| **sid != leader).count();
        if self.failed >= ROUNDS * candidates {
            self.failed = 0;
            return Upstream { sid: leader, port: LearnerPort::Quorum };
        }

        self.failed += 1;
        loop {
            let master = self.order[self.next];
            self.next = (self.next + 1) % self.order.len();
            if master != leader {
                return Upstream { sid: master, port: LearnerPort::Observers };
            }
        }
    }

    /// Records that the last attempt has succeeded.
    pub(crate) fn record_success(&mut self) {
        self.failed = 0;
    }

    /// Returns whether the attempts so far make up whole passes over the observer masters, which
    /// are all voters except the leader. That is also true before the first attempt.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.failed.is_multiple_of(self.order.len().saturating_sub(1).max(1))
    }
}
