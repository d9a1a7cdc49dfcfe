//! Describes the role to the isolation rules, and passes their decisions on to the lease, the
//! election and the code that serves clients.
//!
//! A server is *isolated* if it hears neither a leader nor a quorum. `failover/isolation.rs` has
//! the rules.

use super::{Peer, State};
use crate::failover::isolation::{JoinAttempt, ServedRole, Situation};
use crate::interface::role_end::ElectionCause;
use crate::lease::{self, Outage};
use crate::timers::SEARCH_TTL_MS;
use log::info;

impl Peer {
    /// Limits how long an isolated server keeps its clients. With 0 the limit is `syncLimit`, for
    /// which ZooKeeper also keeps them.
    pub fn set_isolation_limit(&mut self, limit_ms: u64) {
        self.isolation.set_limit((limit_ms > 0).then_some(limit_ms));
    }

    /// Returns for how long this process has run without a reason to keep its clients.
    /// It is measured by [`crate::Input::Tick`], which is due at [`Self::next_isolation_check_ms`]
    /// for that.
    pub fn isolated_for_ms(&self, now_ms: u64) -> u64 {
        self.isolation.isolated_for_ms(now_ms, self.detector.own_pauses())
    }

    /// Returns whether this server has lost its role in a silent outage that may still end in time
    /// for its clients.
    pub fn is_in_silent_outage(&self, now_ms: u64) -> bool {
        self.leaderless.is_some()
            && self.isolation.may_outage_end(now_ms, &self.shared.leases.lock())
    }

    /// Whether this server refuses new clients, since it hears neither a leader nor a quorum.
    pub fn is_isolated(&self) -> bool {
        self.isolation.is_isolated()
    }

    /// When the next tick is due while clients wait for a leader, milliseconds.
    pub fn next_isolation_check_ms(&self) -> u64 {
        self.detector.own_pauses().next_tick_ms()
    }

    /// Whether a lease bounds how long the clients of the last role are kept.
    pub fn was_leased(&self) -> bool {
        self.isolation.was_leased()
    }

    /// Returns when a new leader starts counting a session's timeout, such that no server can still
    /// be serving the client when it expires.
    ///
    /// An observer without a lease waits syncLimit for a silent leader and keeps its clients
    /// meanwhile. That is safe with ZooKeeper voters, which wait equally long before an election.
    /// Oxkeeper elects sooner, so the new leader adds the difference.
    pub fn session_timer_start_ms(&self, now_ms: u64, timeout_ms: u64) -> u64 {
        if self.is_standalone() || !self.shared.supports_leases() {
            return now_ms;
        }

        let unleased_ms = match self.shared.counts.last_cause {
            ElectionCause::Silence => self.shared.leases.lock().unleased_ms(),
            ElectionCause::Start
            | ElectionCause::LinkLost
            | ElectionCause::LeadershipTransfer
            | ElectionCause::Other => None,
        };
        // `noticed_ms` is when an observer without a lease gives up on the old leader at the
        // latest. Apart from that, the lease deadlines of a short timeout end later than the
        // timeout itself, so the timer starts later by that difference.
        let noticed_ms = unleased_ms.map_or(0, |at_ms| at_ms + self.sync_limit_ms());
        noticed_ms.max(now_ms + lease::expiry_ms(timeout_ms) - timeout_ms)
    }

    /// Re-evaluates whether this server is isolated, and applies the result. Call on every tick and
    /// role change.
    pub(super) fn update_isolation(&mut self, now_ms: u64) {
        if self.is_standalone() {
            return;
        }

        let situation = self.situation(now_ms);
        let assessment = self.isolation.update(now_ms, &situation, &self.shared.leases.lock());

        if situation.has_heartbeat_timed_out {
            self.excuse_leader(now_ms, assessment.unanswered_ms);
        }
        if let Some(outage) = assessment.new_outage {
            self.announce_outage(outage);
        }
        if assessment.is_limit_reached {
            self.disconnect_clients(now_ms);
        }
        self.pace_search(now_ms, &situation, assessment.is_searching);
    }

    /// Passes the last confirmation and the lease of the ending role to the isolation rules. Call
    /// before a role ends.
    pub(super) fn record_role_end(&mut self, now_ms: u64) {
        let Some((confirmed_ms, was_leased)) = self.confirmation(now_ms) else {
            return self.isolation.record_failed_join();
        };

        let role = ServedRole { epoch: self.shared.epochs.current(), was_leased };
        let timeout_ms = self.shared.heartbeat_timeout_ms();
        let leases = self.shared.leases.lock();
        self.isolation.record_role_end(now_ms, role, confirmed_ms, timeout_ms, &leases);
    }

    fn situation(&self, now_ms: u64) -> Situation {
        let attempt = match &self.state {
            _ if self.is_serving() => None,
            State::Leading(leading) => leading.has_quorum().then_some(JoinAttempt::QuorumConnected),
            State::Following(following) if following.is_admitted() => {
                Some(JoinAttempt::Admitted { epoch: following.epoch() })
            }
            State::Following(following) => {
                following.is_connecting().then_some(JoinAttempt::Connecting)
            }
            State::Ending { .. } | State::Pausing { .. } | State::Looking => None,
        };

        Situation {
            leaderless_since_ms: self.leaderless.map(|(since_ms, _)| since_ms),
            has_heartbeat_timed_out: self.has_heartbeat_timed_out(now_ms),
            attempt,
            own_pauses: self.detector.own_pauses(),
        }
    }

    /// Tells the failure detector for how long the other voters have been silent, too. The network
    /// has then failed rather than the leader, which gets extra time to reconnect.
    fn excuse_leader(&mut self, now_ms: u64, unanswered_ms: u64) {
        let round_trip_ms = self.shared.leases.lock().round_trip_ms();
        self.detector.record_outage(now_ms, unanswered_ms, round_trip_ms);
    }

    fn announce_outage(&self, outage: Outage) {
        self.shared.leases.lock().set_outage(outage);

        if outage == Outage::Isolated {
            let cause = if self.isolation.is_awaiting_network() {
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

    fn disconnect_clients(&self, now_ms: u64) {
        let had_lease = self.shared.leases.lock().revoke(now_ms);
        if had_lease {
            let limit_ms = self.isolation.limit_ms();
            info!("No contact with a quorum for {limit_ms} ms; closing all client connections");
        }
    }

    /// Sets how often the voters are probed and notified.
    fn pace_search(&mut self, now_ms: u64, situation: &Situation, is_searching: bool) {
        let probes_until_ms = if is_searching { now_ms + SEARCH_TTL_MS } else { 0 };
        self.shared.leases.lock().set_leaderless(situation.is_leaderless(), probes_until_ms);

        if let Some(election) = &mut self.election {
            election.set_urgent(is_searching);
        }
    }
}
