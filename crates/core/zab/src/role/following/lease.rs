//! The learner's side of the lease protocol: renews the lease over the quorum connection, relays
//! heartbeats for observers, and tracks when the leader was last heard from.

use super::Following;
use crate::role::observer_master::ObserverMaster;
use crate::role::shared::Shared;
use crate::timers::MIN_TIMEOUT_FOR_ONE_RENEWAL_MS;
use crate::wire::heartbeat::LeaseMessage;
use crate::wire::packet::{LeaderFlags, Packet};
use oxkeeper_proto::mutant;

impl Following {
    /// Applies the lease settings that the upstream sent in UPTODATE or a PING.
    pub(super) fn apply_leader_flags(
        &mut self,
        now_ms: u64,
        shared: &mut Shared,
        flags: LeaderFlags,
    ) {
        let was_leased = std::mem::replace(&mut self.flags, flags).grants_leases;
        shared.diagnostics.is_stalled = flags.is_stalled;

        let mut leases = shared.leases.lock();
        leases.set_enabled(now_ms, flags.grants_leases);
        if flags.grants_leases {
            let via = if self.uses_observer_master() { self.upstream.sid } else { shared.me() };
            leases.follow(now_ms, self.leader, self.epoch, via);
        } else {
            leases.resign();
        }
        drop(leases);

        // Request the first grant at once, without waiting for the next tick.
        if !was_leased {
            self.renew_lease(now_ms, shared);
        }
    }

    /// Whether the leader grants leases, which also enables fast failure detection.
    pub(crate) fn is_leased(&self) -> bool {
        self.flags.grants_leases
    }

    /// Returns whether an observer behind an observer master has had no grant for `syncLimit`.
    ///
    /// `observer-gets-lease`: an observer's election can end with an outdated leader. The master
    /// synchronises it regardless, never names its own leader, and keeps the connection alive.
    pub(super) fn is_lease_overdue(&self, now_ms: u64, shared: &Shared) -> bool {
        let expects_grants = self.uses_observer_master() && self.is_serving() && self.is_leased();
        if !expects_grants || mutant!(WrongLeaderKept) {
            return false;
        }

        let granted_ms = shared.leases.lock().heard_ms(self.leader);
        now_ms >= granted_ms + shared.options.sync_limit_ms()
    }

    /// Updates the lease state and sends a renewal request over the quorum connection if needed.
    pub(super) fn renew_lease(&self, now_ms: u64, shared: &mut Shared) {
        let is_timeout_short = shared.heartbeat_timeout_ms() < MIN_TIMEOUT_FOR_ONE_RENEWAL_MS;
        let mut leases = shared.leases.lock();
        let has_unleased_learner =
            self.observer_master.as_ref().is_some_and(ObserverMaster::has_unleased_learner);
        leases.set_unleased(now_ms, self.is_leased() && has_unleased_learner);

        // ZooKeeper does not need the election connection between elections, so a firewall that
        // drops it must not disconnect clients here either.
        let is_needed = leases.check_second_renewal(now_ms) || is_timeout_short;
        let renewal = leases.renewal(now_ms).filter(|_| is_needed);
        drop(leases);
        if let Some(heartbeat) = renewal {
            self.send(shared, heartbeat.to_packet());
        }
    }

    /// Handles a grant that has come over the link, or passes it on to the observer that it is for.
    pub(super) fn handle_lease_message(&self, now_ms: u64, shared: &mut Shared, packet: Packet) {
        match (LeaseMessage::from_packet(&packet), &self.observer_master) {
            (Some(heartbeat), Some(observer_master)) if heartbeat.to != shared.me() => {
                observer_master.forward_to_observer(shared, heartbeat.to, packet)
            }
            (Some(heartbeat), _) => {
                shared.leases.lock().handle_heartbeat(now_ms, heartbeat, false);
            }
            (None, _) => {}
        }
    }

    /// Tells the leader up to which time the session report just sent is complete, for this learner
    /// and for its observers.
    pub(crate) fn finish_session_report(&mut self, shared: &mut Shared) {
        let observer_markers = self
            .observer_master
            .as_mut()
            .map(|observer_master| observer_master.take_report_markers())
            .unwrap_or_default();

        let Some(own_marker) = shared.leases.lock().session_report_marker() else { return };
        for heartbeat in observer_markers.into_values().chain([own_marker]) {
            self.send(shared, heartbeat.to_packet());
        }
    }

    /// Returns whether this learner sends CLOSED packets. One that feeds observers does not: it
    /// reports their sessions as its own, and a client may have moved from here to one of them.
    pub(crate) fn reports_closed_sessions(&self) -> bool {
        let has_observers =
            self.observer_master.as_ref().is_some_and(|master| master.links().next().is_some());
        self.flags.asks_for_closed_sessions
            && (!has_observers || mutant!(ObserverMasterListsClosed))
    }

    /// When the leader was heard last, on the link or by a heartbeat. An observer master may be
    /// partitioned itself, so its packets count only where there are no heartbeats.
    pub(crate) fn last_heard_ms(&self, shared: &Shared) -> u64 {
        let on_link_ms =
            if self.uses_observer_master() && self.is_leased() { 0 } else { self.heard_ms };
        // `heartbeats-bypass-data`: a heartbeat counts, too, since large writes can block the link.
        let heartbeat_ms =
            if mutant!(HeartbeatsQueue) { 0 } else { shared.leases.lock().heard_ms(self.leader) };
        on_link_ms.max(heartbeat_ms)
    }
}
