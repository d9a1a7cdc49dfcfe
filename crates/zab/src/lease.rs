//! A member's lease on the sessions of its clients (`told-before-expiry`).
//!
//! The lease has a *base*: a moment on the member's own clock, before which no leader, present or
//! future, begins to count the timeout of a session whose client is active here. Three deadlines
//! follow from the base and a session's timeout T:
//!
//! | from the base | what happens | why |
//! |---|---|---|
//! | T/3 | the member sends the client nothing more | a client gives up 2T/3 after the last byte, even if no close reaches it |
//! | 2T/3 | the member closes the connection | some clients have no deadline while they send |
//! | T | the session may expire | |
//!
//! Even a healthy base is up to two round trips and two beats old, which can be more than a third
//! of a short timeout. So the first deadline is at least [`LEAST_ANSWER_MS`], and the other two
//! move by as much. That minimum is a constant, so that members need not agree on it.

use crate::silence::HEARTBEAT_MS;
use std::ops::Range;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};

/// The base of a member that needs no lease, and serves as ZooKeeper does.
pub const UNLIMITED: u64 = u64::MAX;
/// Every client is answered for at least so long from the base, milliseconds. It covers round trips
/// of 400 ms.
pub const LEAST_ANSWER_MS: u64 = 1200;

/// Returns for how long from the base a client with this timeout is answered, milliseconds.
pub fn answer_ms(timeout_ms: u64) -> u64 {
    (timeout_ms / 3).max(LEAST_ANSWER_MS)
}

/// Returns how long after the base its connection is closed, milliseconds.
pub fn close_ms(timeout_ms: u64) -> u64 {
    answer_ms(timeout_ms) + timeout_ms / 3
}

/// Returns how long after the base an isolated server closes the connection, milliseconds.
///
/// The rest of the timeout has to suffice for a failover. A Java client sleeps for up to a second
/// before each attempt, and waits T/5 for one of five servers that does not answer. The reserve
/// covers one failed attempt, but takes at most half of a short timeout.
pub fn failover_ms(timeout_ms: u64) -> u64 {
    const TWO_SLEEPS_MS: u64 = 2000;
    let reserve_ms = (TWO_SLEEPS_MS + timeout_ms / 5).min(timeout_ms / 2);
    (expiry_ms(timeout_ms) - reserve_ms).min(close_ms(timeout_ms))
}

/// Returns how long after the base its session expires at the earliest, milliseconds.
pub fn expiry_ms(timeout_ms: u64) -> u64 {
    answer_ms(timeout_ms) + (timeout_ms - timeout_ms / 3)
}

/// What a server with a stale lease knows about the others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Outage {
    /// They may be serving, so a new client that the lease does not cover is refused.
    #[default]
    Unknown,
    /// A quorum does not hear the leader either. New clients wait, since no server is better off.
    Shared,
    /// It hears neither a leader nor a quorum. It refuses new clients, and closes each
    /// connection at [`failover_ms`].
    Isolated,
}

/// The lease as one thread that serves clients reads it, without a lock. [`crate::Vitals::lease`]
/// makes one.
#[derive(Debug)]
pub struct Lease {
    base_ms: AtomicU64,
    /// The greatest age that a base had when it was replaced, since the last [`Self::read`].
    lapse_ms: AtomicU64,
    outage: AtomicU8,
}

impl Lease {
    pub(crate) fn new(base_ms: u64) -> Self {
        Self { base_ms: base_ms.into(), lapse_ms: 0.into(), outage: 0.into() }
    }

    pub(crate) fn set_outage(&self, outage: Outage) {
        self.outage.store(outage as u8, Ordering::SeqCst);
    }

    /// Why the lease is not renewed, if it is stale.
    pub fn outage(&self) -> Outage {
        [Outage::Unknown, Outage::Shared, Outage::Isolated]
            [usize::from(self.outage.load(Ordering::SeqCst))]
    }

    /// Replaces a base that has become `age_ms` old.
    pub(crate) fn renew(&self, base_ms: u64, age_ms: u64) {
        self.lapse_ms.fetch_max(age_ms, Ordering::SeqCst);
        self.base_ms.store(base_ms, Ordering::SeqCst);
    }

    /// Returns the base, and the greatest age that an earlier one has reached since the last call.
    ///
    /// A reader that was delayed may find a fresh base although the lease had run out in between.
    /// The leader may have ended sessions then, and their transactions may still be on the way, so
    /// these connections have to be closed all the same.
    pub fn read(&self) -> (u64, u64) {
        (self.base_ms.load(Ordering::SeqCst), self.lapse_ms.swap(0, Ordering::SeqCst))
    }
}

/// What a leader knows of the members at which the client of one session may be active.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Whereabouts {
    /// One bit for each member that has spoken for the session in this term. Members may share a
    /// bit, which only delays an expiry.
    pub(crate) members: u64,
    /// A member that has reported through this time without naming the session again has not heard
    /// its client for 2T/3. That client has given up its connection.
    pub(crate) silent_ms: u64,
    /// The longest timeout that a connection of the session has had in this term.
    pub(crate) timeout_ms: u64,
}

impl Whereabouts {
    /// Returns the session's timeout if its client may have been connected when an outage began,
    /// and may have been disconnected by it. Learners report their clients every `report_ms`.
    pub fn displaced_timeout_ms(&self, outage_ms: Range<u64>, report_ms: u64) -> Option<u64> {
        let was_connected = self.silent_ms + report_ms > outage_ms.start;
        let closed_ms = outage_ms.start + failover_ms(self.timeout_ms);
        // For a learner, the outage may begin two heartbeats earlier and end two later.
        (was_connected && closed_ms <= outage_ms.end + 4 * HEARTBEAT_MS).then_some(self.timeout_ms)
    }

    /// Notes a sign of life of the session, through the link with a learner or at the leader
    /// itself.
    #[inline]
    pub fn heard(&mut self, now_ms: u64, timeout_ms: u64, through: Option<crate::Sid>) {
        self.members |= through.map_or(0, member_bit);
        self.silent_ms = self.silent_ms.max(now_ms + timeout_ms - timeout_ms / 3);
        self.timeout_ms = self.timeout_ms.max(timeout_ms);
    }
}

pub(crate) fn member_bit(sid: crate::Sid) -> u64 {
    1 << sid.0.rem_euclid(64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_deadlines_keep_their_distances_for_every_timeout() {
        for timeout_ms in (12..50_000).step_by(7) {
            assert!(expiry_ms(timeout_ms) - close_ms(timeout_ms) >= timeout_ms / 3);
            assert!(expiry_ms(timeout_ms) - answer_ms(timeout_ms) >= timeout_ms * 2 / 3);
            assert_eq!(expiry_ms(timeout_ms) == timeout_ms, timeout_ms >= 3600, "{timeout_ms}");
        }
    }

    #[test]
    fn an_isolated_server_leaves_its_clients_time_to_fail_over() {
        assert_eq!([4000, 6000, 10_000, 30_000].map(failover_ms), [2000, 3000, 6000, 20_000]);
        for timeout_ms in (12..50_000).step_by(7) {
            let allowed_ms = answer_ms(timeout_ms)..=close_ms(timeout_ms);
            assert!(allowed_ms.contains(&failover_ms(timeout_ms)), "{timeout_ms}");
        }
    }

    #[test]
    fn a_lapse_is_read_once_although_the_lease_was_renewed() {
        let lease = Lease::new(1000);
        lease.renew(6000, 5000);
        lease.renew(6100, 100);
        assert_eq!([lease.read(), lease.read()], [(6100, 5000), (6100, 0)]);
    }
}
