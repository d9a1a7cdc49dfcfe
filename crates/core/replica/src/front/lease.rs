//! Stops serving clients when this server loses contact with the quorum, so that they notice before
//! the leader can expire their sessions (`disconnect-before-expiry`).
//!
//! A server may answer only while it holds a *lease*, which the leader keeps renewing. As the lease
//! ages, the front first withholds a client's output and then closes its connection.
//! [`oxkeeper_zab::lease`] derives both deadlines from the session timeout.
//!
//! A fresh lease costs one comparison per event loop iteration. With a stale one, all connections
//! are checked every few milliseconds.
//!
//! The *base* of a lease is the time from which its age is counted. A lease is *stale* from the age
//! of `MIN_RESPONSE_WINDOW_MS`, the earliest at which any client's output is withheld, and *fresh*
//! before that. T is the session timeout.

use super::{ConnectionOutputs, Front, Stage};
use crate::execution::inbox::Service;
use crate::wire::request::Now;
use log::warn;
use oxkeeper_proto::mutant;
use oxkeeper_proto::records::ConnectRequest;
use oxkeeper_proto::{Reader, Record as _};
use oxkeeper_tree::Tree;
use oxkeeper_zab::lease::{self, Lease, MIN_RESPONSE_WINDOW_MS, Outage, UNLIMITED};
use std::sync::Arc;

/// Polling interval for a stale lease.
const STALE_INTERVAL_MS: u64 = 10;
/// Maximum polling interval while the lease is fresh or not in use. It is shorter than
/// `MIN_RESPONSE_WINDOW_MS`, so a lease that is enabled between two polls is still fresh at the
/// second.
const FRESH_INTERVAL_MS: u64 = 1000;
/// How long new clients wait for a lease, instead of being refused, when one is expected soon:
/// after a role change, after a pause of this process, or during an outage that a quorum shares.
const FIRST_LEASE_MS: u64 = 1000;
/// If the lease is read at least this long after the reading was due, the process is assumed to
/// have been paused.
const MIN_PAUSE_MS: u64 = 250;

/// The lease as a front has read it last. Times are in monotonic milliseconds.
pub(super) struct LeaseView {
    /// `None` on a standalone server.
    lease: Option<Arc<Lease>>,
    /// The time from which the lease's age is counted. It is `UNLIMITED` if no lease is needed, and
    /// 0 if the lease was revoked.
    base_ms: u64,
    /// When the lease is to be read again.
    due_ms: u64,
    /// Whether the lease was stale at the last reading, so that some connections may be held.
    was_stale: bool,
    /// While the lease is stale: whether only this server has lost contact with the leader, or a
    /// quorum has.
    outage: Outage,
    /// Until this time, a new client that the lease does not cover waits for a renewal. Later it is
    /// refused.
    wait_for_lease_until_ms: u64,
}

impl Default for LeaseView {
    fn default() -> Self {
        Self {
            lease: None,
            base_ms: UNLIMITED,
            due_ms: u64::MAX,
            was_stale: false,
            outage: Outage::Unknown,
            wait_for_lease_until_ms: 0,
        }
    }
}

impl LeaseView {
    pub(super) fn next_timer_ms(&self) -> Option<u64> {
        self.lease.as_ref().map(|_| self.due_ms)
    }

    /// Called when the server's role changes. The lease may have changed too, so it is read again
    /// at once, and new clients may wait for the first lease of the new role.
    pub(super) fn begin_service(&mut self, now: Now) {
        if self.lease.is_some() {
            self.due_ms = 0;
            self.wait_for_lease_until_ms = now.mono_ms + FIRST_LEASE_MS;
        }
    }

    /// Adopts the base that was just read from the lease, and schedules the next reading.
    fn update(&mut self, now: Now, base_ms: u64) {
        self.base_ms = base_ms;
        let age_ms = self.age_ms(now);
        let is_stale = age_ms >= MIN_RESPONSE_WINDOW_MS;
        self.was_stale = is_stale;
        self.outage = match self.lease.as_deref() {
            Some(lease) if is_stale => lease.outage(),
            _ => Outage::Unknown,
        };

        // In two cases a renewal may be only one round trip away, so new clients should wait for
        // it: in an outage that a quorum shares, once the leader is heard again, and after a pause
        // of this process, during which clients may have queued up on its port.
        if self.outage == Outage::Shared || self.was_paused(now) {
            self.wait_for_lease_until_ms = now.mono_ms + FIRST_LEASE_MS;
        }

        let interval_ms = if is_stale {
            STALE_INTERVAL_MS
        } else {
            FRESH_INTERVAL_MS.min(MIN_RESPONSE_WINDOW_MS - age_ms)
        };
        self.due_ms = now.mono_ms + interval_ms;
    }

    /// Decides whether a connect request is admitted, waits or is refused. A service other than the
    /// full one needs no lease for new clients, so the lease admits them unless the server is
    /// isolated.
    fn admission(
        &self,
        now: Now,
        service: Service,
        timeout_ms: i32,
        is_reconnect: bool,
    ) -> Admission {
        if self.is_last_resort(now, timeout_ms) && is_reconnect {
            Admission::Waits
        } else if self.outage == Outage::Isolated {
            Admission::Refused
        } else if !service.is_full() || self.covers(now, timeout_ms) {
            Admission::Admitted
        } else if now.mono_ms < self.wait_for_lease_until_ms || self.was_paused(now) {
            Admission::Waits
        } else {
            Admission::Refused
        }
    }

    fn was_paused(&self, now: Now) -> bool {
        now.mono_ms.saturating_sub(self.due_ms) >= MIN_PAUSE_MS
    }

    /// Returns whether a client with this timeout may be answered until the lease is read again.
    fn covers(&self, now: Now, timeout_ms: i32) -> bool {
        self.age_ms(now) < lease::response_window_ms(timeout_ms.unsigned_abs().into())
    }

    /// Returns whether a client that the outage has disconnected should wait here instead of being
    /// refused. That is so while the lease is between about T and 5T/3 old.
    ///
    /// By then the time for a failover is over, so the client has probably found no server with a
    /// quorum. Curator gives up its session T after the disconnect, which was at 2T/3. A refused
    /// client sleeps for up to two seconds, and could miss the end of the outage.
    fn is_last_resort(&self, now: Now, timeout_ms: i32) -> bool {
        let timeout_ms = timeout_ms.unsigned_abs().into();
        let ages_ms = lease::expiry_ms(timeout_ms)..lease::close_after_ms(timeout_ms) + timeout_ms;
        // A revoked lease has the base 0, so its age says nothing about the outage.
        self.base_ms != 0 && ages_ms.contains(&self.age_ms(now))
    }

    /// Returns the lease's age at the next poll, so that deadlines are met early rather than late.
    fn age_ms(&self, now: Now) -> u64 {
        (now.mono_ms + STALE_INTERVAL_MS).saturating_sub(self.base_ms)
    }
}

/// The lease's verdict on a connect request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Admission {
    Admitted,
    /// The client should wait here: a lease is expected soon, or no other server is likely to have
    /// one.
    Waits,
    /// This server has lost contact with the quorum, so the client should try another.
    Refused,
}

/// Returns whether a connect request resumes a session.
pub(super) fn is_reconnect(request: &[u8]) -> bool {
    ConnectRequest::read(&mut Reader::new(request)).is_ok_and(|request| request.session_id != 0)
}

impl Front {
    /// Enables lease enforcement, for an ensemble member.
    pub fn set_lease(&mut self, lease: Arc<Lease>) {
        self.lease = LeaseView { lease: Some(lease), due_ms: 0, ..LeaseView::default() };
    }

    /// Returns whether [`Front::drain`] must be called before anything is sent. `now_ms` is called
    /// only in an ensemble. It must read the clock afresh, since the event loop iteration may have
    /// begun long ago.
    #[inline]
    pub fn is_lease_check_due(&self, now_ms: impl FnOnce() -> u64) -> bool {
        self.lease.due_ms != u64::MAX && now_ms() >= self.lease.due_ms
    }

    /// Returns whether a connection's output must be withheld because the lease is too old. When it
    /// may be sent again, the front calls [`ConnectionOutputs::out`] for the connection. If the
    /// connection is closed first, the output is dropped.
    #[inline]
    pub fn is_held(&self, slot: u32) -> bool {
        self.lease.was_stale && self.flow.send_wait_reason(slot).is_some()
    }

    /// Decides on a connect request, whose negotiated timeout is given.
    pub(super) fn admission(&self, now: Now, timeout_ms: i32, request: &[u8]) -> Admission {
        self.lease.admission(now, self.service, timeout_ms, is_reconnect(request))
    }

    /// Reads the lease if that is due, and holds, releases or closes connections.
    #[inline]
    pub(super) fn enforce_lease(
        &mut self,
        now: Now,
        tree: &Tree,
        outputs: &mut impl ConnectionOutputs,
    ) {
        if now.mono_ms >= self.lease.due_ms {
            self.read_lease(now, tree, outputs);
        }
    }

    #[inline(never)]
    fn read_lease(&mut self, now: Now, tree: &Tree, outputs: &mut impl ConnectionOutputs) {
        let Some((base_ms, lapse_ms)) = self.lease.lease.as_deref().map(Lease::read) else {
            return;
        };

        // Only these two services have connections with global sessions, which need the lease.
        let needs_lease = matches!(self.service, Service::Full { .. } | Service::Kept);
        let was_stale_before = self.lease.was_stale;
        self.lease.update(now, if needs_lease { base_ms } else { UNLIMITED });
        // No connection is affected if the lease was fresh at the previous reading, is fresh now,
        // and did not become stale in between. `lapse_ms` is the greatest age that it reached
        // between the two readings.
        if !was_stale_before && !self.lease.was_stale && lapse_ms < MIN_RESPONSE_WINDOW_MS {
            return;
        }

        let closed = self.apply_lease(now, tree, lapse_ms, outputs);
        if closed > 0 {
            // `is_held` is false unless `was_stale` is set. Set it, so that the output of these
            // connections stays withheld until the reactor has closed them.
            self.lease.was_stale = true;
            if let Some(suppressed) = self.log_limiters.lease.pass(now.mono_ms) {
                warn!(
                    "Lost contact with the quorum: closing {closed} client connections so that the \
                     clients notice before their sessions can expire. Check the network between \
                     the servers, or use longer session timeouts{suppressed}"
                );
            }
        }
    }

    /// Holds, releases or closes each connection that depends on the lease. Returns the number of
    /// closed ones.
    fn apply_lease(
        &mut self,
        now: Now,
        tree: &Tree,
        lapse_ms: u64,
        outputs: &mut impl ConnectionOutputs,
    ) -> usize {
        let age_ms = self.lease.age_ms(now);
        let is_isolated = self.lease.outage == Outage::Isolated;

        let mut closed = 0;
        for (connection, slot) in self.connections.iter_mut().zip(0..) {
            let logged_ms = tree.session_timeout_ms(connection.session);
            // Whether the lease applies to this connection. It applies to global sessions, which
            // are those in the tree if local sessions are enabled, and to a closing connection
            // whose output is withheld. It applies to a waiting client only on an isolated server,
            // and not to a reconnecting one for which this server is the last resort.
            let is_leased = match connection.stage {
                Stage::Opening => true,
                Stage::Open => !self.options.local_sessions || logged_ms.is_some(),
                Stage::Closing if self.flow.send_wait_reason(slot).is_some() => true,
                Stage::Waiting => {
                    is_isolated
                        && !(self.lease.is_last_resort(now, connection.timeout_ms)
                            && connection.request.as_deref().is_some_and(is_reconnect))
                }
                Stage::Closing | Stage::Free | Stage::Connect => false,
            };
            if !is_leased || connection.is_closed_by_server {
                continue;
            }

            // A client may have resumed its session with a longer timeout, but a new leader knows
            // only the one in the log.
            let timeout_ms =
                connection.timeout_ms.min(logged_ms.unwrap_or(i32::MAX)).unsigned_abs().into();
            // A lease that expired and was renewed between two polls counts as expired: the leader
            // may have closed the session meanwhile.
            let has_expired = age_ms.max(lapse_ms) >= lease::close_after_ms(timeout_ms);
            // Output stops earlier, since the close may never reach the client. The client then
            // gives up by its own timer, 2T/3 after the last byte, before the session can expire.
            let must_stop_sending = age_ms >= lease::response_window_ms(timeout_ms);
            // `silence-keeps-clients`: an isolated server keeps an open connection until the client
            // needs its remaining time to fail over. A client that is still connecting is closed at
            // once, since it loses nothing by trying another server.
            let must_fail_over = is_isolated
                && (connection.stage != Stage::Open
                    || age_ms >= lease::failover_after_ms(timeout_ms))
                && !mutant!(KeptTooLongToFailOver);

            if (has_expired || must_fail_over) && !mutant!(ServedWithoutLease) {
                connection.mark_closed_by_server();
                self.flow.hold(slot, true);
                outputs.close(slot);
                closed += 1;
            } else if must_stop_sending && !mutant!(AnsweredUntilClose) {
                self.flow.hold(slot, true);
            } else if self.flow.hold(slot, false) {
                // `hold` returned true, so the output was withheld until now. Make the reactor send
                // it.
                outputs.out(slot);
            }
        }
        closed
    }
}

#[cfg(test)]
mod tests {
    use super::Admission::{Refused, Waits};
    use super::*;

    fn admission(view: &LeaseView, age_ms: u64, is_reconnect: bool) -> Admission {
        let now = Now { mono_ms: view.base_ms + age_ms, wall_ms: 0 };
        view.admission(now, Service::Full { epoch: 0 }, 4000, is_reconnect)
    }

    #[test]
    fn a_client_that_found_no_other_server_waits_for_the_end_of_an_outage() {
        let view = LeaseView { base_ms: 1000, outage: Outage::Isolated, ..LeaseView::default() };
        let returning = [3900, 4000, 6600, 6700].map(|age_ms| admission(&view, age_ms, true));
        assert_eq!(returning, [Refused, Waits, Waits, Refused]);
        assert_eq!(admission(&view, 5000, false), Refused);
        assert_eq!(admission(&LeaseView { base_ms: 0, ..view }, 5000, true), Refused);
    }

    #[test]
    fn a_client_connecting_during_a_process_pause_waits_for_the_lease_renewal() {
        for (due_ms, expected) in [(2000, Waits), (4000, Refused)] {
            let view = LeaseView { base_ms: 1000, due_ms, ..LeaseView::default() };
            assert_eq!(admission(&view, 3000, false), expected);
        }
    }
}
