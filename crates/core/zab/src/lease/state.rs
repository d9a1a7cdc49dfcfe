//! The heartbeat protocol that renews leases and shows which servers are alive
//! (`heartbeats-bypass-data`, `disconnect-before-expiry`).
//!
//! [`crate::Peer`] shares its lock and its connections with client requests, which can block either
//! for seconds. That must not make the server look dead. This state machine therefore has its own
//! lock, and the election thread drives it through [`Leases::handle_heartbeat`] and
//! [`Leases::tick`]. The peer sets the role and reads the results.
//!
//! A renewal takes place ten times a second:
//!
//! 1. The learner sends `Renew` with its current time.
//! 2. The leader replies with `Grant`, which echoes that time and says how long ago a quorum
//!    last confirmed the leader. The echoed time minus that age is the new base of the learner's
//!    [`lease`].
//! 3. The next `Renew` echoes the leader's time from the grant, which confirms the leader as of
//!    that time.
//!
//! Each timestamp is compared only on the server that took it, so clocks need not be synchronised.

use crate::config::quorum::{Quorum, Sid};
use crate::lease::grants::Grants;
use crate::lease::probes::VoterProbes;
use crate::lease::{Lease, Outage, SessionLocation, UNLIMITED};
use crate::timers::{
    HEARTBEAT_MS, LATE_DIRECT_GRANT_MS, LATE_RENEWAL_MS, REFUSAL_TTL_MS, SECOND_RENEWAL_TTL_MS,
    UNLEASED_TTL_MS,
};
use crate::wire::heartbeat::{LeaseMessage, LeaseMessageKind};
use oxkeeper_base::unpoisoned;
use oxkeeper_proto::mutant;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

/// The heartbeat and lease state of one server. It has its own lock, so that client requests cannot
/// delay heartbeats.
pub struct Leases(Mutex<LeaseState>);

pub(crate) struct LeaseState {
    me: Sid,
    /// The quorum rules of the active configuration and of a pending one.
    quorums: Vec<Quorum>,
    role: LeaseRole,
    /// The base of this member's lease: 0 without one, [`UNLIMITED`] if it needs none. It outlives
    /// the role.
    base_ms: u64,
    /// The lock-free copies of the lease, one for each thread that serves clients.
    readers: Vec<Arc<Lease>>,
    /// When the next heartbeats are due.
    next_ms: u64,
    /// The last measured round trip of a renewal. A learner measures its own, and a leader stores
    /// the one that a voter has reported last.
    round_trip_ms: u64,
    /// A learner that has no lease support is connected to this member.
    has_unleased_learner: bool,
    /// When such a learner was last known to be connected anywhere in the ensemble.
    unleased_ms: Option<u64>,
    /// This server has no contact with a leader.
    is_leaderless: bool,
    /// Until this time, the voters are probed with every heartbeat.
    probes_until_ms: u64,
    pub probes: VoterProbes,
    /// When each voter was last heard, by its answer to a probe or by its vote.
    reached_ms: BTreeMap<Sid, u64>,
    /// When each voter last reported that it has no leader.
    leaderless_ms: BTreeMap<Sid, u64>,
    /// When each voter has last refused an election connection.
    refused_ms: BTreeMap<Sid, u64>,
}

/// Whether this server grants leases (leader), holds one (learner), or neither.
enum LeaseRole {
    None,
    Granting(Grants),
    HeldLease(HeldLease),
}

/// A learner that renews its lease.
struct HeldLease {
    leader: Sid,
    epoch: i64,
    /// The server whose quorum connection carries this learner's session reports to the leader:
    /// this learner, or its observer master.
    via: Sid,
    /// When this learner began to request leases. The leader uses it to identify the connection.
    since_ms: u64,
    /// The leader's time in the last grant.
    echo_ms: u64,
    /// When the last grant arrived; initially `since_ms`.
    heard_ms: u64,
    /// When this learner sent the last renewal that was granted on the election connection.
    direct_ms: Option<u64>,
    /// Until this time, the lease is renewed on the quorum connection too.
    second_renewal_until_ms: u64,
}

impl Leases {
    pub(crate) fn new(me: Sid) -> Arc<Self> {
        Arc::new(Self(Mutex::new(LeaseState {
            me,
            quorums: Vec::new(),
            role: LeaseRole::None,
            base_ms: 0,
            readers: Vec::new(),
            next_ms: 0,
            round_trip_ms: 0,
            has_unleased_learner: false,
            unleased_ms: None,
            is_leaderless: true,
            probes_until_ms: 0,
            probes: VoterProbes::default(),
            reached_ms: BTreeMap::new(),
            leaderless_ms: BTreeMap::new(),
            refused_ms: BTreeMap::new(),
        })))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, LeaseState> {
        unpoisoned(self.0.lock())
    }

    /// Returns a new lock-free view of the lease, for one thread that serves clients.
    pub fn lease(&self) -> Arc<Lease> {
        let mut state = self.lock();
        let lease = Arc::new(Lease::new(state.base_ms));
        state.readers.push(lease.clone());
        lease
    }

    /// Handles a heartbeat from the election connection with `from`. Returns the answer.
    pub fn handle_heartbeat(
        &self,
        now_ms: u64,
        from: Sid,
        heartbeat: LeaseMessage,
    ) -> Option<LeaseMessage> {
        // `Reported` proves that a session report has arrived only if it follows that report on the
        // quorum connection, so it is ignored here.
        let is_acceptable =
            heartbeat.from == from && !matches!(heartbeat.body, LeaseMessageKind::Reported { .. });
        if !is_acceptable {
            return None;
        }

        let is_direct = true;
        self.lock().handle_heartbeat(now_ms, heartbeat, is_direct)
    }

    /// Records that a server has refused an election connection.
    pub fn record_refusal(&self, now_ms: u64, by: Sid) {
        let mut state = self.lock();
        if state.quorums.iter().any(|quorum| quorum.is_voter(by)) {
            state.refused_ms.insert(by, now_ms);
        }
    }

    /// When [`Self::tick`] is due, milliseconds on the clock of [`crate::Peer::handle`]. The caller
    /// must also tick after each heartbeat that it has received.
    pub fn next_timer_ms(&self) -> u64 {
        let state = self.lock();
        // The renewals of its learners wake a leader often enough. It needs a timer only for the
        // probes that are due when the renewals have stopped.
        if matches!(state.role, LeaseRole::Granting(_)) && state.base_ms != UNLIMITED {
            return state.next_ms.max(state.base_ms + LATE_RENEWAL_MS);
        }
        state.next_ms
    }

    /// Returns the heartbeats that are due, for the election connections. One that cannot be sent
    /// at once may be dropped.
    pub fn tick(&self, now_ms: u64) -> Vec<LeaseMessage> {
        let mut state = self.lock();
        if now_ms < state.next_ms {
            return Vec::new();
        }
        state.next_ms = now_ms + HEARTBEAT_MS;
        state.confirm(now_ms);

        let is_probe_due = state.is_probe_due(now_ms);
        if is_probe_due {
            state.probes.record_sent(now_ms);
        }

        let voters = state
            .quorums
            .iter()
            .flat_map(Quorum::voters)
            .filter(|sid| **sid != state.me && is_probe_due);
        let probes = voters.map(|to| LeaseMessage {
            from: state.me,
            to: *to,
            epoch: now_ms.cast_signed(),
            body: LeaseMessageKind::Probe,
        });
        probes.chain(state.renewal(now_ms)).collect()
    }

    /// Returns the earliest time at which the leader may expire a session. By then every server has
    /// disconnected its client.
    pub fn earliest_expiry_ms(&self, session: &SessionLocation) -> u64 {
        match &self.lock().role {
            LeaseRole::Granting(grants) => grants.earliest_expiry_ms(session),
            LeaseRole::None | LeaseRole::HeldLease(_) => 0,
        }
    }
}

/// Role changes, called by the peer.
impl LeaseState {
    pub(crate) fn set_quorums(&mut self, quorums: Vec<Quorum>) {
        self.quorums = quorums;
    }

    /// Starts granting leases. A quorum accepted the epoch after `elected_ms`, so no newer leader
    /// existed at that time.
    pub(crate) fn lead(&mut self, epoch: i64, elected_ms: u64) {
        self.role = LeaseRole::Granting(Grants::new(epoch, elected_ms));
    }

    /// Tells a leader which learners are up to date. Only these, and the observers that they feed,
    /// get leases.
    pub(crate) fn set_learners(&mut self, learners: impl Iterator<Item = Sid>) {
        if let LeaseRole::Granting(grants) = &mut self.role {
            grants.set_learners(learners);
        }
    }

    /// See [`Grants::record_unleased`].
    pub(crate) fn record_unleased(&mut self, sid: Sid, reported_ms: u64, active_ms: Option<u64>) {
        if let LeaseRole::Granting(grants) = &mut self.role {
            grants.record_unleased(sid, reported_ms, active_ms);
        }
    }

    /// See [`Grants::is_route_shared`].
    pub(crate) fn is_route_shared(&self, sid: Sid) -> bool {
        matches!(&self.role, LeaseRole::Granting(grants) if grants.is_route_shared(sid))
    }

    /// Begins to ask a leader for leases, unless this member does already.
    pub(crate) fn follow(&mut self, now_ms: u64, leader: Sid, epoch: i64, via: Sid) {
        if !matches!(self.role, LeaseRole::HeldLease(_)) {
            self.role = LeaseRole::HeldLease(HeldLease {
                leader,
                epoch,
                via,
                since_ms: now_ms,
                echo_ms: 0,
                heard_ms: now_ms,
                direct_ms: None,
                second_renewal_until_ms: 0,
            });
        }
    }

    /// Stops granting or renewing leases. Must be called before accepting another leader's epoch,
    /// because every renewal confirms the old leader.
    pub(crate) fn resign(&mut self) {
        self.role = LeaseRole::None;
        self.has_unleased_learner = false;
    }

    pub(crate) fn has_resigned(&self) -> bool {
        matches!(self.role, LeaseRole::None)
    }

    /// Records whether a learner that has no lease support is connected to this member.
    pub(crate) fn set_unleased(&mut self, now_ms: u64, has_unleased_learner: bool) {
        self.has_unleased_learner = has_unleased_learner;
        self.note_unleased(now_ms, has_unleased_learner);
    }

    fn note_unleased(&mut self, now_ms: u64, is_known: bool) {
        if is_known {
            self.unleased_ms = Some(now_ms);
        }
    }

    /// When a learner that has no lease support was last known to be connected.
    pub(crate) fn unleased_ms(&self) -> Option<u64> {
        self.unleased_ms
    }
}

/// The lease.
impl LeaseState {
    /// Enables or disables the lease. A newly enabled lease starts now; until then the server
    /// needed none, like ZooKeeper.
    pub(crate) fn set_enabled(&mut self, now_ms: u64, is_limited: bool) {
        // Act only on a change: a lease is wanted and there is none, or the other way round.
        if is_limited == (self.base_ms == UNLIMITED) {
            self.set_base(now_ms, if is_limited { now_ms } else { UNLIMITED });
        }
    }

    pub(crate) fn base_ms(&self) -> u64 {
        self.base_ms
    }

    /// When the last renewal arrived, which is a round trip after its base.
    pub(crate) fn renewed_ms(&self) -> u64 {
        self.base_ms.saturating_add(self.round_trip_ms)
    }

    /// Continues with the lease of the process before a reload. It has not lapsed in between.
    pub(crate) fn restore(&mut self, base_ms: u64) {
        self.base_ms = base_ms;
        for lease in &self.readers {
            lease.renew(base_ms, 0);
        }
    }

    /// Moves the base forward.
    pub(crate) fn renew(&mut self, now_ms: u64, base_ms: u64) {
        if base_ms > self.base_ms {
            self.set_base(now_ms, base_ms);
        }
    }

    /// Ends the lease, so that all clients are disconnected and new ones refused until it is
    /// renewed. Returns whether there was a lease.
    pub(crate) fn revoke(&mut self, now_ms: u64) -> bool {
        let had_lease = self.base_ms != 0;
        self.set_base(now_ms, 0);
        had_lease
    }

    pub(crate) fn set_outage(&self, outage: Outage) {
        for lease in &self.readers {
            lease.set_outage(outage);
        }
    }

    /// Replaces the base, and tells the threads that serve clients how old the previous base had
    /// become.
    fn set_base(&mut self, now_ms: u64, base_ms: u64) {
        let age_ms = now_ms.saturating_sub(std::mem::replace(&mut self.base_ms, base_ms));
        for lease in &self.readers {
            lease.renew(base_ms, age_ms);
        }
    }

    /// Renews the lease of a leader: its base is the last confirmation by a quorum.
    pub(crate) fn confirm(&mut self, now_ms: u64) {
        if let Some(confirmed_ms) = self.confirmed_ms(now_ms, self.me) {
            self.renew(now_ms, confirmed_ms);
        }
    }

    /// Returns when a quorum last confirmed this leader, counting the leader and `present` as
    /// confirming it now. No newer leader can have been established before that time.
    pub(crate) fn confirmed_ms(&self, now_ms: u64, present: Sid) -> Option<u64> {
        let LeaseRole::Granting(grants) = &self.role else { return None };
        Some(self.latest_quorum_ms(|sid| {
            if sid == self.me || sid == present { now_ms } else { grants.confirmed_ms(sid) }
        }))
    }

    /// Returns the latest time `t` for which the voters with `time_ms(voter) >= t` form a quorum.
    fn latest_quorum_ms(&self, time_ms: impl Fn(Sid) -> u64) -> u64 {
        let is_reached = |at_ms: &u64| {
            self.quorums.iter().all(|quorum| quorum.is_reached(|sid| time_ms(sid) >= *at_ms))
        };
        self.quorums
            .iter()
            .flat_map(Quorum::voters)
            .map(|sid| time_ms(*sid))
            .filter(is_reached)
            .max()
            .unwrap_or(0)
    }
}

/// Heartbeats.
impl LeaseState {
    /// Handles a heartbeat from an election connection (`is_direct`) or from a link. Returns the
    /// answer.
    pub(crate) fn handle_heartbeat(
        &mut self,
        now_ms: u64,
        heartbeat: LeaseMessage,
        is_direct: bool,
    ) -> Option<LeaseMessage> {
        let LeaseMessage { from, to, epoch, body } = heartbeat;
        let is_voter = self.quorums.iter().any(|quorum| quorum.is_voter(from));

        let answer = match (body, &mut self.role) {
            _ if to != self.me => return None,
            (
                LeaseMessageKind::Renew {
                    since_ms,
                    sent_ms,
                    echo_ms,
                    round_trip_ms,
                    via,
                    has_unleased_learner,
                },
                LeaseRole::Granting(grants),
            ) if grants.epoch == epoch => {
                if echo_ms > now_ms || !grants.grant(now_ms, from, via, since_ms, echo_ms) {
                    return None;
                }

                if is_voter {
                    self.round_trip_ms = round_trip_ms;
                }
                self.note_unleased(now_ms, has_unleased_learner);
                self.confirm(now_ms);

                // `disconnect-before-expiry`: a grant is only as fresh as this leader's last
                // confirmation by a quorum. If it was partitioned together with the learner, a
                // successor may have been counting session timeouts since then.
                let confirmed_ms = self.confirmed_ms(now_ms, from)?;
                let age_ms = if mutant!(GrantWithoutQuorum) {
                    0
                } else {
                    now_ms.saturating_sub(confirmed_ms)
                };
                let has_unleased_learner =
                    self.unleased_ms.is_some_and(|at_ms| now_ms < at_ms + UNLEASED_TTL_MS);
                LeaseMessageKind::Grant {
                    sent_ms: now_ms,
                    echo_ms: sent_ms,
                    age_ms,
                    has_unleased_learner,
                }
            }
            (
                LeaseMessageKind::Grant { sent_ms, echo_ms, age_ms, has_unleased_learner },
                LeaseRole::HeldLease(holding),
            ) if (holding.leader, holding.epoch) == (from, epoch) && echo_ms <= now_ms => {
                holding.echo_ms = holding.echo_ms.max(sent_ms);
                holding.heard_ms = holding.heard_ms.max(now_ms);
                if is_direct {
                    self.round_trip_ms = now_ms - echo_ms;
                    holding.direct_ms = Some(echo_ms);
                }
                self.note_unleased(now_ms, has_unleased_learner);
                self.renew(now_ms, echo_ms.saturating_sub(age_ms));
                return None;
            }
            (LeaseMessageKind::Reported { since_ms, through_ms }, LeaseRole::Granting(grants))
                if grants.epoch == epoch =>
            {
                grants.record_report(from, since_ms, through_ms);
                return None;
            }
            (LeaseMessageKind::Probe, _) => {
                LeaseMessageKind::ProbeReply { is_leaderless: self.is_leaderless }
            }
            (LeaseMessageKind::ProbeReply { is_leaderless }, _) => {
                self.record_reachable(now_ms, from, is_leaderless);
                if is_voter {
                    // The epoch field of a reply echoes the time at which the probe was sent.
                    self.probes.record_reply(now_ms, from, epoch.cast_unsigned());
                }
                return None;
            }
            (
                LeaseMessageKind::Renew { .. }
                | LeaseMessageKind::Grant { .. }
                | LeaseMessageKind::Reported { .. },
                _,
            ) => {
                return None;
            }
        };

        Some(LeaseMessage { from: self.me, to: from, epoch, body: answer })
    }

    /// Builds a message to the leader; `None` unless this server holds a lease.
    fn to_leader(&self, body: impl FnOnce(&HeldLease) -> LeaseMessageKind) -> Option<LeaseMessage> {
        let LeaseRole::HeldLease(holding) = &self.role else { return None };
        Some(LeaseMessage {
            from: self.me,
            to: holding.leader,
            epoch: holding.epoch,
            body: body(holding),
        })
    }

    /// Returns the renewal request to send, if this server holds a lease.
    pub(crate) fn renewal(&self, now_ms: u64) -> Option<LeaseMessage> {
        let round_trip_ms = self.round_trip_ms;
        let has_unleased_learner = self.has_unleased_learner;
        self.to_leader(|holding| LeaseMessageKind::Renew {
            since_ms: holding.since_ms,
            sent_ms: now_ms,
            echo_ms: holding.echo_ms,
            round_trip_ms,
            via: holding.via,
            has_unleased_learner,
        })
    }

    /// Returns whether the lease must be renewed on the quorum connection too, because grants on the
    /// election connection are late, or were late recently. Call on every tick.
    pub(crate) fn check_second_renewal(&mut self, now_ms: u64) -> bool {
        let LeaseRole::HeldLease(holding) = &mut self.role else { return false };
        if holding.direct_ms.is_none_or(|direct_ms| now_ms >= direct_ms + LATE_DIRECT_GRANT_MS) {
            holding.second_renewal_until_ms = now_ms + SECOND_RENEWAL_TTL_MS;
        }
        now_ms < holding.second_renewal_until_ms
    }

    /// Returns the `Reported` message to send after a session report.
    pub(crate) fn session_report_marker(&self) -> Option<LeaseMessage> {
        self.to_leader(|holding| LeaseMessageKind::Reported {
            since_ms: holding.since_ms,
            through_ms: holding.echo_ms,
        })
    }

    /// When the last heartbeat has arrived from a learner of this leader, or from the leader of
    /// this learner.
    pub(crate) fn heard_ms(&self, sid: Sid) -> u64 {
        match &self.role {
            LeaseRole::None => 0,
            LeaseRole::Granting(grants) => grants.granted_ms(sid),
            LeaseRole::HeldLease(holding) => holding.heard_ms,
        }
    }

    pub(crate) fn round_trip_ms(&self) -> u64 {
        self.round_trip_ms
    }
}

/// Tracks which voters are reachable while there is no leader.
impl LeaseState {
    /// Returns whether the voters are to be probed now. Servers without leases send no probes,
    /// because they may have ZooKeeper voters, which log every probe.
    fn is_probe_due(&self, now_ms: u64) -> bool {
        let is_leased = !self.has_resigned() && self.base_ms != UNLIMITED;
        let is_renewal_late = now_ms.saturating_sub(self.base_ms) >= LATE_RENEWAL_MS;
        now_ms < self.probes_until_ms
            || (is_leased && (is_renewal_late || self.probes.is_idle_probe_due(now_ms)))
    }

    /// Records whether this member hears no leader, and until when the voters are to be probed.
    pub(crate) fn set_leaderless(&mut self, is_leaderless: bool, probes_until_ms: u64) {
        self.is_leaderless = is_leaderless;
        self.probes_until_ms = probes_until_ms;
    }

    /// Records that a voter was heard, and whether it has no leader.
    pub(crate) fn record_reachable(&mut self, now_ms: u64, sid: Sid, is_leaderless: bool) {
        if self.quorums.iter().any(|quorum| quorum.is_voter(sid)) {
            self.reached_ms.insert(sid, now_ms);
            if is_leaderless {
                self.leaderless_ms.insert(sid, now_ms);
            }
        }
    }

    /// Returns whether a voter has refused a connection since this server started.
    pub(crate) fn has_refused(&self, sid: Sid) -> bool {
        self.refused_ms.contains_key(&sid)
    }

    /// Returns whether so many voters have recently refused connections that the others are no
    /// quorum.
    pub(crate) fn is_quorum_refused(&self, now_ms: u64) -> bool {
        let may_answer =
            |sid| self.refused_ms.get(&sid).is_none_or(|ms| now_ms >= ms + REFUSAL_TTL_MS);
        !self.quorums.iter().all(|quorum| quorum.is_reached(may_answer))
    }

    /// Returns when a quorum was last reachable. With `only_leaderless`, only voters without a
    /// leader count.
    pub(crate) fn quorum_reached_ms(&self, now_ms: u64, only_leaderless: bool) -> u64 {
        let heard_ms = if only_leaderless { &self.leaderless_ms } else { &self.reached_ms };
        self.latest_quorum_ms(|sid| {
            if sid == self.me { now_ms } else { heard_ms.get(&sid).copied().unwrap_or(0) }
        })
    }
}
