//! The learner's side of the lease protocol: renews the lease over the quorum connection, relays
//! heartbeats for observers, and tracks when the leader was last heard from.

use super::Following;
use crate::lease::message::LeaseMessage;
use crate::packet::{LeaderFlags, Packet};
use crate::shared::Shared;
use oxkeeper_proto::mutant;

impl Following {
    /// Applies the lease settings that the upstream sent in UPTODATE or a PING.
    pub(super) fn apply_leader_flags(
        &mut self,
        now_ms: u64,
        shared: &mut Shared,
        terms: LeaderFlags,
    ) {
        let was_leased = std::mem::replace(&mut self.terms, terms).grants_leases;
        shared.is_stalled = terms.is_stalled;
        let mut leases = shared.leases.lock();
        leases.set_enabled(now_ms, terms.grants_leases || terms.is_frequent);
        match terms.grants_leases {
            true => leases.follow(
                now_ms,
                self.leader,
                self.epoch,
                if self.uses_observer_master() { self.upstream.sid } else { shared.me() },
            ),
            false => leases.resign(),
        }
        drop(leases);
        if !was_leased {
            self.renew_lease(now_ms, shared);
        }
    }

    /// Whether the leader grants leases, which also enables fast failure detection.
    pub fn is_leased(&self) -> bool {
        self.terms.grants_leases
    }

    /// Whether [`Self::renew_lease`] is needed ten times a second.
    pub(super) fn needs_ticks(&self) -> bool {
        self.terms.grants_leases || self.terms.is_frequent
    }

    /// Updates the lease state and sends a renewal request over the quorum connection.
    pub(super) fn renew_lease(&self, now_ms: u64, shared: &mut Shared) {
        let mut leases = shared.leases.lock();
        if self.terms.is_frequent {
            // A leader on Oxkeeper 0.1.0 grants no lease, but its followers replace it after 700
            // ms, which a follower on ZooKeeper would prevent. Its last packet is the best base
            // there is. Observers get a PING only twice in a tick.
            let interval_ms = if self.is_observer { shared.options.tick_ms / 2 } else { 0 };
            leases.renew(now_ms, now_ms.min(self.heard_ms + interval_ms));
        }
        leases.set_unleased(
            now_ms,
            self.is_leased() && self.feeding.as_ref().is_some_and(|feeding| feeding.has_unleased()),
        );
        // Also renew over the quorum connection, although replies may be slow there. ZooKeeper does
        // not need the election connection between elections, so a firewall that drops it must not
        // disconnect clients here either.
        let renewal = leases.renewal(now_ms);
        drop(leases);
        if let Some(beat) = renewal {
            self.send(shared, beat.to_packet());
        }
    }

    /// Handles a grant that has come over the link, or passes it on to the observer that it is for.
    pub(super) fn handle_lease_message(&self, now_ms: u64, shared: &mut Shared, packet: Packet) {
        match (LeaseMessage::of_packet(&packet), &self.feeding) {
            (Some(beat), Some(feeding)) if beat.to != shared.me() => {
                feeding.pass_on(shared, beat.to, packet)
            }
            (Some(beat), _) => drop(shared.leases.lock().hear(now_ms, beat, false)),
            (None, _) => {}
        }
    }

    /// Tells the leader up to which time the session report just sent is complete, for this learner
    /// and for its observers.
    pub fn end_report(&mut self, shared: &mut Shared) {
        let of_observers =
            self.feeding.as_mut().map(|feeding| feeding.take_ends_of_reports()).unwrap_or_default();
        let Some(own) = shared.leases.lock().end_of_report() else { return };
        for beat in of_observers.into_values().chain([own]) {
            self.send(shared, beat.to_packet());
        }
    }

    /// When the leader was heard last, on the link or by a heartbeat. An observer master may be
    /// partitioned itself, so its packets count only where there are no heartbeats.
    pub fn last_heard_ms(&self, shared: &Shared) -> u64 {
        let on_link_ms =
            if self.uses_observer_master() && self.is_leased() { 0 } else { self.heard_ms };
        // `life-does-not-queue`: a heartbeat counts, too, since large writes can block the link.
        let by_beat_ms =
            if mutant!(BeatsQueue) { 0 } else { shared.leases.lock().heard_ms(self.leader) };
        on_link_ms.max(by_beat_ms)
    }
}
