//! Decides whether a server without a leader keeps its client connections.
//!
//! It keeps them while it has a *prospect* of a leader: it can reach a quorum that could elect one,
//! or is already joining one. After a second without a prospect it refuses new clients. What
//! happens to connected clients depends on the fault:
//!
//! - If other servers reset or refuse connections, it disconnects the clients so that they fail
//!   over (`kept-only-if-election-possible`).
//! - If packets are merely dropped, the outage may be short. The server is *isolated*, and keeps
//!   each client as long as that client still has time to fail over (`silence-keeps-clients`).
//! - The same holds while the server is connecting to a known leader, and until distant voters can
//!   have answered (`joining-keeps-clients`).

use crate::failover::pauses::PauseTracker;
use crate::lease::Outage;
use crate::lease::state::LeaseState;
use crate::timers::{HEARTBEAT_MS, ISOLATION_GRACE_MS, SHARED_OUTAGE_TTL_MS};
use oxkeeper_proto::mutant;

/// The state of the peer, as far as it matters here.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Situation {
    /// Since when the server has had no role that serves; `None` while it has one.
    pub leaderless_since_ms: Option<u64>,
    /// Whether the server still has its role, but gets no heartbeats from its leader or, as the
    /// leader, from a quorum.
    pub has_heartbeat_timed_out: bool,
    /// The progress of a role that does not serve yet.
    pub attempt: Option<JoinAttempt>,
    pub own_pauses: PauseTracker,
}

impl Situation {
    pub(crate) fn is_leaderless(&self) -> bool {
        self.has_heartbeat_timed_out || self.leaderless_since_ms.is_some()
    }
}

/// The progress of a server between its election and serving.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JoinAttempt {
    /// This learner is connecting, authenticating or registering.
    Connecting,
    /// The leader of this epoch has answered this learner.
    Admitted { epoch: i64 },
    /// A quorum has connected to this leader.
    QuorumConnected,
}

/// The result of [`Isolation::update`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Assessment {
    /// For how long there has been no prospect of a leader.
    pub unanswered_ms: u64,
    /// How clients are to be treated, if that has changed.
    pub new_outage: Option<Outage>,
    /// The server has been isolated for too long, and disconnects all clients.
    pub is_limit_reached: bool,
    /// Clients wait for a leader, so the voters are probed and notified often.
    pub is_searching: bool,
}

/// The last role that served clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ServedRole {
    pub epoch: i64,
    pub was_leased: bool,
}

/// Decides whether clients wait at this server. Times are milliseconds.
#[derive(Default)]
pub(crate) struct Isolation {
    sync_limit_ms: u64,
    /// `oxkeeper.keepClientsMs`, unless `syncLimit` applies.
    limit_ms: Option<u64>,

    served: Option<ServedRole>,
    /// When the leader of the role in `served` was last confirmed.
    confirmed_ms: u64,
    /// Whether the role in `served` ended during a silent outage, in which packets are dropped
    /// without an error.
    has_ended_silently: bool,

    /// When this server last had a leader, or the prospect of one.
    prospect_ms: u64,
    /// When the fault last looked like a silent outage.
    silent_ms: u64,
    /// Whether the server has no prospect of a leader, but may only be waiting for slow
    /// connections.
    is_awaiting_network: bool,
    /// Whether an attempt to join a leader has failed. It is reset while there is a prospect, so it
    /// stays set only after the grace period (`ISOLATION_GRACE_MS`). Further attempts to connect
    /// are then no reason to keep the clients.
    has_join_failed: bool,
    /// The result of the last update, kept to detect a change.
    outage: Outage,
}

impl Isolation {
    pub(crate) fn new(sync_limit_ms: u64) -> Self {
        Self { sync_limit_ms, ..Self::default() }
    }

    /// Re-evaluates whether a leader can be expected. Call on every tick and role change.
    pub(crate) fn update(
        &mut self,
        now_ms: u64,
        situation: &Situation,
        leases: &LeaseState,
    ) -> Assessment {
        let unanswered_ms = self.track_prospect(now_ms, situation, leases);
        let has_prospect = unanswered_ms < ISOLATION_GRACE_MS;
        let is_silent = self.track_silence(now_ms, situation, leases);

        let may_probe = self.may_probe(now_ms, situation);
        self.has_join_failed &= !has_prospect;
        self.is_awaiting_network = may_probe
            && !has_prospect
            && self.may_be_slow_network(now_ms, situation, leases, unanswered_ms);

        let outage = self.classify(now_ms, leases, is_silent, has_prospect);
        // Store the new value, and compare it with the previous one.
        let has_changed = std::mem::replace(&mut self.outage, outage) != outage;

        let lease_age_ms = now_ms.saturating_sub(leases.base_ms());
        let clients_wait = is_silent || self.is_awaiting_network || (has_prospect && may_probe);
        Assessment {
            unanswered_ms,
            new_outage: has_changed.then_some(outage),
            is_limit_reached: is_silent && !has_prospect && lease_age_ms >= self.limit_ms(),
            is_searching: clients_wait && !self.is_joining(situation),
        }
    }

    /// Returns for how long there has been no prospect of a leader.
    fn track_prospect(&mut self, now_ms: u64, situation: &Situation, leases: &LeaseState) -> u64 {
        let prospect_ms = if !situation.is_leaderless() || self.is_joining(situation) {
            now_ms
        } else {
            // Normally only voters without a leader count, since only they can elect one. But a
            // server that still has its role may hear its leader or followers again at any moment,
            // so for it every reachable voter counts.
            let only_leaderless = !situation.has_heartbeat_timed_out;
            leases.quorum_reached_ms(now_ms, only_leaderless)
        };

        self.prospect_ms = self.prospect_ms.max(prospect_ms);
        situation.own_pauses.silence_ms(self.prospect_ms, now_ms)
    }

    /// Returns whether an attempt to join or establish a leader has advanced far enough to count as
    /// a prospect.
    fn is_joining(&self, situation: &Situation) -> bool {
        match situation.attempt {
            None | Some(JoinAttempt::Connecting) => false,
            Some(JoinAttempt::QuorumConnected) => true,
            // Rejoining the same leader without a lease is no prospect. That leader keeps counting
            // session timeouts while this server reconnects, however long that takes.
            Some(JoinAttempt::Admitted { epoch }) => {
                self.served != Some(ServedRole { epoch, was_leased: false })
            }
        }
    }

    /// Returns whether the fault looks like dropped packets.
    fn track_silence(&mut self, now_ms: u64, situation: &Situation, leases: &LeaseState) -> bool {
        let has_lost_role = situation.leaderless_since_ms.is_some();
        let is_silent = situation.has_heartbeat_timed_out
            || (has_lost_role && self.may_outage_end(now_ms, leases));
        if is_silent {
            self.silent_ms = now_ms;
        }
        is_silent
    }

    /// Returns whether this server may probe the voters. A ZooKeeper voter logs every probe, so a
    /// server without a role probes only if all voters used leases, and only for a limited time.
    fn may_probe(&self, now_ms: u64, situation: &Situation) -> bool {
        let is_recent = |since_ms| now_ms < since_ms + self.sync_limit_ms;
        self.was_leased() && situation.leaderless_since_ms.is_some_and(is_recent)
    }

    /// Returns whether a server without a prospect may only be waiting for slow links.
    ///
    /// This postpones the disconnect but does not restart the grace period, so that attempts which
    /// fail again and again cannot keep the clients.
    fn may_be_slow_network(
        &self,
        now_ms: u64,
        situation: &Situation,
        leases: &LeaseState,
        unanswered_ms: u64,
    ) -> bool {
        if situation.attempt == Some(JoinAttempt::Connecting) && !self.has_join_failed {
            return true;
        }

        // One round trip each to ask, to retransmit a lost packet, and to ask again for the result.
        unanswered_ms < ISOLATION_GRACE_MS + 3 * leases.probes.max_round_trip_ms(now_ms)
    }

    /// Returns the kind of outage, which decides how the threads that serve clients treat them.
    fn classify(
        &self,
        now_ms: u64,
        leases: &LeaseState,
        is_silent: bool,
        has_prospect: bool,
    ) -> Outage {
        let is_quorum_leaderless =
            || now_ms < leases.quorum_reached_ms(now_ms, true) + SHARED_OUTAGE_TTL_MS;

        if !has_prospect && (is_silent || self.is_awaiting_network) {
            Outage::Isolated
        } else if is_silent && is_quorum_leaderless() {
            Outage::Shared
        } else {
            Outage::Unknown
        }
    }
}

/// Events.
impl Isolation {
    pub(crate) fn set_limit(&mut self, limit_ms: Option<u64>) {
        self.limit_ms = limit_ms;
    }

    /// Records that a role which serves clients is about to end.
    pub(crate) fn record_role_end(
        &mut self,
        now_ms: u64,
        role: ServedRole,
        confirmed_ms: u64,
        heartbeat_timeout_ms: u64,
        leases: &LeaseState,
    ) {
        self.served = Some(role);
        self.confirmed_ms = self.confirmed_ms.max(confirmed_ms);
        self.prospect_ms = now_ms;

        // Decide whether the role ends in a silent outage. The reason for its end does not tell:
        // when the network is back, an isolated server may first get a TCP reset from the servers
        // that gave up on it. So the age of the lease decides. Even a healthy lease is up to two
        // round trips old; the heartbeat timeout includes one of them, and the other is added here.
        let stale_ms = heartbeat_timeout_ms + leases.round_trip_ms();
        let age_ms = (now_ms + HEARTBEAT_MS).saturating_sub(leases.base_ms());
        self.has_ended_silently = role.was_leased && age_ms >= stale_ms;
    }

    /// Records that a role is about to end before it has served clients.
    pub(crate) fn record_failed_join(&mut self) {
        self.has_join_failed = true;
    }

    /// Continues after the role of the process before a reload.
    pub(crate) fn restore(&mut self, role: ServedRole, confirmed_ms: u64) {
        self.confirmed_ms = confirmed_ms;
        // Without a lease, `served` stays `None`, so that `is_joining` counts rejoining the same
        // leader as a prospect. Each client connection's own deadline limits that wait.
        self.served = role.was_leased.then_some(role);
    }
}

/// Queries.
impl Isolation {
    /// Returns for how long this process has run without a reason to keep its clients.
    pub(crate) fn isolated_for_ms(&self, now_ms: u64, own_pauses: PauseTracker) -> u64 {
        if self.is_awaiting_network {
            return 0;
        }
        own_pauses.silence_ms(self.prospect_ms.max(self.silent_ms), now_ms)
    }

    /// Returns whether the last role was lost in a silent outage that may still end in time for the
    /// clients.
    pub(crate) fn may_outage_end(&self, now_ms: u64, leases: &LeaseState) -> bool {
        self.has_ended_silently
            && now_ms < self.confirmed_ms + self.limit_ms()
            && !leases.is_quorum_refused(now_ms)
    }

    /// Returns for how long an isolated server keeps any client.
    pub(crate) fn limit_ms(&self) -> u64 {
        if mutant!(SilenceDisconnects) {
            return 0;
        }
        self.limit_ms.unwrap_or(self.sync_limit_ms)
    }

    pub(crate) fn is_isolated(&self) -> bool {
        self.outage == Outage::Isolated
    }

    pub(crate) fn is_awaiting_network(&self) -> bool {
        self.is_awaiting_network
    }

    pub(crate) fn was_leased(&self) -> bool {
        self.served.is_some_and(|role| role.was_leased)
    }

    pub(crate) fn confirmed_ms(&self) -> u64 {
        self.confirmed_ms
    }
}

#[cfg(test)]
mod tests;
