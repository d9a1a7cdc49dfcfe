//! Decides whether a server without a leader keeps its client connections.
//!
//! It keeps them while it has a *prospect* of a leader: it can reach a quorum that could elect one,
//! or is already joining one. After a second without a prospect it refuses new clients. What
//! happens to connected clients depends on the fault:
//!
//! - If other servers reset or refuse connections, it disconnects the clients so that they fail
//!   over (`waiting-can-pay`).
//! - If packets are merely dropped, the outage may be short. The server is *isolated*, and keeps
//!   each client as long as that client still has time to fail over (`silence-keeps-clients`).
//! - The same holds while the server is connecting to a known leader, and until distant voters can
//!   have answered (`joining-keeps-clients`).

use super::{Peer, State};
use crate::interface::role_end::ElectionCause;
use crate::lease::{self, Outage};
use crate::timers::{HEARTBEAT_MS, ISOLATION_GRACE_MS, SEARCH_TTL_MS, SHARED_OUTAGE_TTL_MS};
use log::info;
use oxkeeper_proto::mutant;

/// Times are milliseconds.
#[derive(Default)]
pub(super) struct Isolation {
    /// When this server last had a leader, or the prospect of one.
    leader_expected_ms: u64,
    /// When the fault last looked like a silent outage.
    silent_ms: u64,
    /// The last role that served clients has ended during a silent outage.
    has_ended_silently: bool,
    /// See [`Peer::is_awaiting_network`].
    is_awaiting_network: bool,
    /// An attempt to join a leader has failed after the grace period.
    has_join_failed: bool,
    outage: Outage,
    /// `oxkeeper.keepClientsMs`, unless `syncLimit` applies.
    limit_ms: Option<u64>,
}

impl Peer {
    /// Limits how long an isolated server keeps its clients. With 0 the limit is `syncLimit`, for
    /// which ZooKeeper also keeps them.
    pub fn set_isolation_limit(&mut self, limit_ms: u64) {
        self.isolation.limit_ms = Some(limit_ms).filter(|limit_ms| *limit_ms > 0);
    }

    /// Returns for how long this process has run without a reason to keep its clients.
    /// It is measured by [`crate::Input::Tick`], which is due at [`Self::next_isolation_check_ms`]
    /// for that.
    pub fn isolated_for_ms(&self, now_ms: u64) -> u64 {
        let Isolation { leader_expected_ms, silent_ms, is_awaiting_network, .. } = self.isolation;
        if is_awaiting_network {
            return 0;
        }
        self.detector.own_pauses().silence_ms(leader_expected_ms.max(silent_ms), now_ms)
    }

    /// Returns whether this server has lost its role in a silent outage that may still end in time
    /// for its clients.
    pub fn is_in_silent_outage(&self, now_ms: u64) -> bool {
        self.leaderless.is_some()
            && self.isolation.has_ended_silently
            && now_ms < self.shared.confirmed_ms + self.isolation_limit_ms()
            && !self.shared.leases.lock().is_quorum_refused(now_ms)
    }

    /// Whether this server refuses new clients, since it hears neither a leader nor a quorum.
    pub fn is_isolated(&self) -> bool {
        self.isolation.outage == Outage::Isolated
    }

    fn isolation_limit_ms(&self) -> u64 {
        if mutant!(SilenceDisconnects) {
            return 0;
        }
        self.isolation.limit_ms.unwrap_or(self.sync_limit_ms())
    }

    /// Records that a role which serves clients is about to end.
    pub(super) fn record_role_end(&mut self, now_ms: u64) {
        // When the network is back, the first thing that an isolated server gets may be a reset
        // from those that gave up on it. So the age of the lease decides, not how the role ends. A
        // healthy lease is up to two round trips old.
        let round_trip_ms = self.shared.leases.lock().round_trip_ms();
        let stale_ms = self.shared.heartbeat_timeout_ms() + round_trip_ms;
        let age_ms = (now_ms + HEARTBEAT_MS).saturating_sub(self.lease_base_ms());
        self.isolation.has_ended_silently = self.was_leased() && age_ms >= stale_ms;
        self.isolation.leader_expected_ms = now_ms;
    }

    /// Records that a role is about to end before it has served clients.
    pub(super) fn record_failed_join(&mut self) {
        self.isolation.has_join_failed = true;
    }

    /// When the next tick is due while clients wait for a leader, milliseconds.
    pub fn next_isolation_check_ms(&self) -> u64 {
        self.detector.own_pauses().next_tick_ms()
    }

    /// Whether a lease bounds how long the clients of the last role are kept.
    pub fn was_leased(&self) -> bool {
        matches!(self.served, Some((_, true)))
    }

    /// Returns when a new leader starts counting a session's timeout, such that no server can still
    /// be serving the client when it expires.
    ///
    /// An observer without a lease waits syncLimit for a silent leader and keeps its clients
    /// meanwhile. That is safe with ZooKeeper voters, which wait equally long before an election.
    /// Oxkeeper elects sooner, so the new leader adds the difference.
    pub fn session_timer_start_ms(&self, now_ms: u64, timeout_ms: u64) -> u64 {
        if self.election.is_none() || !self.shared.supports_leases() {
            return now_ms;
        }
        let unleased_ms = self
            .shared
            .leases
            .lock()
            .unleased_ms()
            .filter(|_| self.shared.counts.last_cause == ElectionCause::Silence);
        let noticed_ms = unleased_ms.map_or(0, |at_ms| at_ms + self.shared.options.sync_limit_ms());
        noticed_ms.max(now_ms + lease::expiry_ms(timeout_ms) - timeout_ms)
    }

    /// Re-evaluates whether a leader can be expected. Call on every tick and role change.
    pub(super) fn update_isolation(&mut self, now_ms: u64) {
        if self.election.is_none() {
            return;
        }
        let is_joining = match &self.state {
            _ if self.is_serving() => false,
            State::Leading(leading) => leading.has_quorum(),
            // A leader that grants no leases keeps counting session timeouts while this server
            // reconnects to it, however long that takes.
            State::Following(following) => {
                following.is_admitted() && self.served != Some((following.epoch(), false))
            }
            State::Ending { .. } | State::Pausing { .. } | State::Looking => false,
        };
        let has_heartbeat_timed_out = self.has_heartbeat_timed_out(now_ms);
        let is_leaderless = has_heartbeat_timed_out || self.leaderless.is_some();
        // A server that is still in its role may be heard again at any moment, so any quorum in
        // reach is a prospect for it.
        let leader_expected_ms = if is_leaderless && !is_joining {
            self.shared.leases.lock().quorum_reached_ms(now_ms, !has_heartbeat_timed_out)
        } else {
            now_ms
        };
        self.isolation.leader_expected_ms =
            self.isolation.leader_expected_ms.max(leader_expected_ms);
        let unanswered_ms =
            self.detector.own_pauses().silence_ms(self.isolation.leader_expected_ms, now_ms);
        if has_heartbeat_timed_out {
            let round_trip_ms = self.shared.leases.lock().round_trip_ms();
            self.detector.record_outage(now_ms, unanswered_ms, round_trip_ms);
        }
        let expects_leader = unanswered_ms < ISOLATION_GRACE_MS;
        let is_silent = has_heartbeat_timed_out || self.is_in_silent_outage(now_ms);
        if is_silent {
            self.isolation.silent_ms = now_ms;
        }
        // A ZooKeeper voter logs every probe, so probe only if all voters used leases, and only for
        // a limited time.
        let is_recent = self.was_leased()
            && self
                .leaderless
                .is_some_and(|(since_ms, _)| now_ms < since_ms + self.sync_limit_ms());
        let is_awaiting_network =
            is_recent && !expects_leader && self.is_awaiting_network(now_ms, unanswered_ms);
        self.isolation.is_awaiting_network = is_awaiting_network;
        self.isolation.has_join_failed &= !expects_leader;
        let shared_ms = || self.shared.leases.lock().quorum_reached_ms(now_ms, true);
        let outage = match is_silent {
            true if !expects_leader => Outage::Isolated,
            true if now_ms < shared_ms() + SHARED_OUTAGE_TTL_MS => Outage::Shared,
            false if is_awaiting_network => Outage::Isolated,
            _ => Outage::Unknown,
        };
        self.set_outage(outage);
        if is_silent && !expects_leader {
            self.enforce_isolation_limit(now_ms);
        }
        let is_searching =
            !is_joining && (is_silent || is_awaiting_network || (expects_leader && is_recent));
        let probes_until_ms = if is_searching { now_ms + SEARCH_TTL_MS } else { 0 };
        self.shared.leases.lock().set_leaderless(is_leaderless, probes_until_ms);
        self.election.iter_mut().for_each(|election| election.set_urgent(is_searching));
    }

    /// Returns whether a server without a prospect may only be waiting for slow links.
    ///
    /// This postpones the disconnect but does not restart the grace period, so that attempts which
    /// fail again and again cannot keep the clients.
    fn is_awaiting_network(&self, now_ms: u64, unanswered_ms: u64) -> bool {
        if let State::Following(following) = &self.state
            && following.is_connecting()
            && !self.isolation.has_join_failed
        {
            return true;
        }
        // One round trip each to ask, to retransmit a lost packet, and to ask again for the result.
        let round_trip_ms = self.shared.leases.lock().probes.max_round_trip_ms(now_ms);
        unanswered_ms < ISOLATION_GRACE_MS + 3 * round_trip_ms
    }

    fn set_outage(&mut self, outage: Outage) {
        if std::mem::replace(&mut self.isolation.outage, outage) == outage {
            return;
        }
        self.shared.leases.lock().set_outage(outage);
        if outage == Outage::Isolated {
            let cause = if self.isolation.is_awaiting_network {
                "No leader has answered yet"
            } else {
                "Neither a leader nor a quorum is reachable"
            };
            info!(
                "{cause}; refusing new clients, and keeping connected ones while they can still \
                 fail over"
            );
        }
    }

    fn enforce_isolation_limit(&mut self, now_ms: u64) {
        let limit_ms = self.isolation_limit_ms();
        if now_ms.saturating_sub(self.lease_base_ms()) >= limit_ms
            && self.shared.leases.lock().revoke(now_ms)
        {
            info!("No contact with a quorum for {limit_ms} ms; closing all client connections");
        }
    }
}
