//! The lease that permits a server to answer its clients. It ensures that a client is disconnected
//! before its session expires (`disconnect-before-expiry`).
//!
//! A lease runs from its *base*, a time on this server's clock that each renewal advances. For a
//! client that is active here, no current or future leader starts counting the session timeout T
//! before the base. If renewals stop, three deadlines follow:
//!
//! - After T/3 the server stops sending to the client. A client disconnects 2T/3 after the last
//!   byte it received, even if the close never reaches it.
//! - After 2T/3 the server closes the connection, because some clients have no timeout while they
//!   send.
//! - After T the session may expire.
//!
//! Even on a healthy server the base is up to two round trips and two heartbeats old, which can
//! exceed a third of a short timeout. The first deadline is therefore at least
//! [`MIN_RESPONSE_WINDOW_MS`], and the other two shift by the same amount. That minimum is a
//! constant, so that servers need not negotiate it.

mod grants;
mod probes;
pub(crate) mod state;

use crate::config::quorum::Sid;
use crate::timers::{CLIENT_BACKOFF_MS, OUTAGE_SKEW_MS};
use oxkeeper_proto::mutant;
use std::ops::Range;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};

pub use crate::timers::MIN_RESPONSE_WINDOW_MS;

/// The sentinel for the base of a member that needs no lease, and serves as ZooKeeper does.
pub const UNLIMITED: u64 = u64::MAX;

/// Returns for how long from the base a client with this timeout is answered, milliseconds.
pub fn response_window_ms(timeout_ms: u64) -> u64 {
    (timeout_ms / 3).max(MIN_RESPONSE_WINDOW_MS)
}

/// Returns how long after the base the connection of a client with this timeout is closed,
/// milliseconds.
pub fn close_after_ms(timeout_ms: u64) -> u64 {
    response_window_ms(timeout_ms) + timeout_ms / 3
}

/// Returns how long after the base an isolated server closes the connection, milliseconds.
///
/// The rest of the timeout has to suffice for a failover. A Java client sleeps for up to a second
/// before each attempt, and waits T/5 for one of five servers that does not answer. The reserve
/// covers one failed attempt, but takes at most half of a short timeout.
pub fn failover_after_ms(timeout_ms: u64) -> u64 {
    let reserve_ms = (CLIENT_BACKOFF_MS + timeout_ms / 5).min(timeout_ms / 2);
    (expiry_ms(timeout_ms) - reserve_ms).min(close_after_ms(timeout_ms))
}

/// Returns how long after the base a session with this timeout expires at the earliest,
/// milliseconds.
pub fn expiry_ms(timeout_ms: u64) -> u64 {
    response_window_ms(timeout_ms) + (timeout_ms - timeout_ms / 3)
}

/// What a server with a stale lease knows about the other servers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Outage {
    /// The other servers may be serving, so a new client that the lease does not cover is refused.
    #[default]
    Unknown,
    /// A quorum does not hear the leader either. New clients wait, since no server is better off.
    Shared,
    /// This server hears neither a leader nor a quorum. It refuses new clients, and closes each
    /// connection at [`failover_after_ms`].
    Isolated,
}

/// The lease as one thread that serves clients reads it, without a lock. [`crate::Leases::lease`]
/// makes one.
#[derive(Debug)]
pub struct Lease {
    base_ms: AtomicU64,
    /// The longest *lapse* since the last [`Self::read`]: the greatest age that a base had reached
    /// when a renewal replaced it.
    lapse_ms: AtomicU64,
    /// The discriminant of an [`Outage`].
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
    /// The leader may have expired sessions during that lapse, and their `closeSession`
    /// transactions may still be on the way. The reader must therefore close the connections whose
    /// deadline the lapse has exceeded.
    pub fn read(&self) -> (u64, u64) {
        (self.base_ms.load(Ordering::SeqCst), self.lapse_ms.swap(0, Ordering::SeqCst))
    }
}

/// The leader's record of which servers may be serving the client of one session.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SessionLocation {
    /// One bit for each learner that has reported the session to this leader, and has not listed it
    /// as closed since. Learners may share a bit, which can only delay the expiry.
    pub(crate) members: u64,
    /// The time of the session's last activity plus two thirds of its timeout, which is the
    /// client's read timeout. If a learner's session reports cover this time without listing the
    /// session again, the client has dropped that connection.
    pub(crate) silent_ms: u64,
    /// The longest timeout that a connection of the session has had in this term.
    pub(crate) timeout_ms: u64,
}

impl SessionLocation {
    /// Returns the session's timeout if its client may have been connected when an outage began,
    /// and may have been disconnected by it. Learners report their clients every `report_ms`.
    pub fn timeout_ms_if_interrupted(&self, outage_ms: Range<u64>, report_ms: u64) -> Option<u64> {
        // The last report may be one interval old, so the client may have been active that much
        // later than recorded. `closed_ms` is when an isolated server would have closed its
        // connection.
        let was_connected = self.silent_ms + report_ms > outage_ms.start;
        let closed_ms = outage_ms.start + failover_after_ms(self.timeout_ms);
        (was_connected && closed_ms <= outage_ms.end + OUTAGE_SKEW_MS).then_some(self.timeout_ms)
    }

    /// Records activity of the session, seen by the learner `through` or by the leader itself.
    #[inline]
    pub fn touch(&mut self, now_ms: u64, timeout_ms: u64, through: Option<Sid>) {
        self.members |= through.map_or(0, member_bit);
        self.silent_ms = self.silent_ms.max(now_ms + timeout_ms - timeout_ms / 3);
        self.timeout_ms = self.timeout_ms.max(timeout_ms);
    }

    /// Records that the session's connection to a learner has closed, so that its expiry need not
    /// wait for that learner's lease. The session's deadline stays as it is.
    pub fn leave(&mut self, learner: Sid) {
        self.members &= if mutant!(ClosedOnAllLearners) { 0 } else { !member_bit(learner) };
    }
}

/// Returns the bit that stands for a server in a mask of servers. Ids that are equal modulo 64
/// share a bit.
pub(crate) fn member_bit(sid: Sid) -> u64 {
    1 << sid.0.rem_euclid(64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lease_deadlines_keep_their_safety_margins_for_every_session_timeout() {
        for timeout_ms in (12..50_000).step_by(7) {
            assert!(expiry_ms(timeout_ms) - close_after_ms(timeout_ms) >= timeout_ms / 3);
            assert!(expiry_ms(timeout_ms) - response_window_ms(timeout_ms) >= timeout_ms * 2 / 3);
            assert_eq!(expiry_ms(timeout_ms) == timeout_ms, timeout_ms >= 3600, "{timeout_ms}");
        }
    }

    #[test]
    fn an_isolated_server_leaves_its_clients_time_to_fail_over() {
        assert_eq!([4000, 6000, 10_000, 30_000].map(failover_after_ms), [2000, 3000, 6000, 20_000]);
        for timeout_ms in (12..50_000).step_by(7) {
            let allowed_ms = response_window_ms(timeout_ms)..=close_after_ms(timeout_ms);
            assert!(allowed_ms.contains(&failover_after_ms(timeout_ms)), "{timeout_ms}");
        }
    }

    #[test]
    fn an_expired_lease_is_reported_once_even_after_renewal() {
        let lease = Lease::new(1000);
        lease.renew(6000, 5000);
        lease.renew(6100, 100);
        assert_eq!([lease.read(), lease.read()], [(6100, 5000), (6100, 0)]);
    }
}
