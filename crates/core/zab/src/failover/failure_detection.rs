//! Failure detection by agreement. A learner abandons a silent leader only if other voters have
//! lost contact too, so that one bad connection causes no election (`one-link-elects-nobody`).
//!
//! After a heartbeat timeout, a server *suspects* the leader: it sends a `Suspicion` to the voters
//! on every tick. A voter agrees if it also gets no heartbeats, or is not connected to that leader.
//! A `Suspicion` that a voter sends as its own question also counts as that voter's agreement.
//!
//! A leader without heartbeats from a quorum asks in the same way, and steps down only if the
//! replies show that its followers have left. If the whole network is down no election could
//! succeed, and the lease protects the clients either way (`silence-is-noticed`).

use crate::config::options::PeerOptions;
use crate::config::quorum::Sid;
use crate::failover::pauses::{LeaderPauses, PauseTracker, Suspect};
use crate::timers::{HEARTBEAT_MS, MAX_RECONNECT_MS, SUSPICION_TTL_MS};
use log::info;
use oxkeeper_proto::mutant;
use std::collections::BTreeMap;

/// The state of the heartbeats that the current role depends on.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Contact {
    /// There is no role, or a learner has no lease. Only `syncLimit` applies.
    Unmonitored,
    /// This server is a learner with a lease.
    Leader(LeaderContact),
    /// This server leads. `is_silent`: it has heard no quorum for the heartbeat timeout.
    Quorum { is_silent: bool },
}

/// The state of a learner's contact with its leader.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LeaderContact {
    pub leader: Sid,
    /// When any packet or heartbeat last arrived from the leader.
    pub heard_ms: u64,
    /// When the leader last renewed the lease, which it can do only with a quorum.
    pub renewed_ms: u64,
    /// The heartbeat timeout, before any increase for pauses.
    pub timeout_ms: u64,
    /// How long a silent leader is tolerated because an election on this server's disk would take
    /// as long (`slow-disks-wait-longer`).
    pub slow_disk_ms: u64,
    /// Whether the election connection with the leader is broken.
    pub is_offline: bool,
}

/// What the detector needs to know about the ensemble.
pub(crate) trait Voters {
    fn are_quorum(&self, is_included: impl Fn(Sid) -> bool) -> bool;

    /// Returns whether a voter has answered a probe that was sent at this time or later.
    fn has_answered_since(&self, voter: Sid, since_ms: u64) -> bool;
}

/// The result of [`FailureDetector::check`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Keep the role.
    Stay,
    /// Keep the role, and ask whether the voters suspect the leader.
    AskVoters,
    /// A quorum suspects this learner's leader.
    AbandonLeader,
    /// The voters that have not left this leader are no quorum.
    StepDown,
}

/// Decides when silence ends a role.
pub(crate) struct FailureDetector {
    me: Sid,
    own_pauses: PauseTracker,
    leader_pauses: LeaderPauses,
    /// When each voter last suspected the current leader.
    suspected_ms: BTreeMap<Sid, u64>,
    /// When the voters were last asked about the current silence.
    asked_ms: Option<u64>,
    /// The leader is not suspected before this time, since the network was down.
    excused_until_ms: u64,
}

impl FailureDetector {
    pub(crate) fn new(me: Sid) -> Self {
        Self {
            me,
            own_pauses: PauseTracker::default(),
            leader_pauses: LeaderPauses::default(),
            suspected_ms: BTreeMap::new(),
            asked_ms: None,
            excused_until_ms: 0,
        }
    }

    /// Decides what to do about the role. Call on every tick and after every suspicion.
    pub(crate) fn check(&mut self, now_ms: u64, contact: Contact, voters: &impl Voters) -> Verdict {
        if !self.has_timed_out(now_ms, contact) {
            self.asked_ms = None;
            return Verdict::Stay;
        }

        match contact {
            Contact::Unmonitored => Verdict::Stay,
            Contact::Leader(contact) => self.check_silent_leader(now_ms, contact, voters),
            Contact::Quorum { .. } => self.check_silent_quorum(now_ms, voters),
        }
    }

    /// Returns whether this learner has not heard its leader, or this leader no quorum, for the
    /// configured heartbeat timeout.
    pub(crate) fn has_timed_out(&self, now_ms: u64, contact: Contact) -> bool {
        match contact {
            Contact::Unmonitored => false,
            Contact::Leader(contact) => self.silence_ms(now_ms, contact) >= contact.timeout_ms,
            Contact::Quorum { is_silent } => is_silent,
        }
    }

    /// Returns whether this server shares another one's suspicion of the current leader.
    pub(crate) fn agrees_with(&self, now_ms: u64, from: Sid, contact: Contact) -> bool {
        // Never agree with the leader's own query: the leader would conclude that this server has
        // left it. Do not agree with anybody while this server still tolerates the silence.
        if let Contact::Leader(contact) = contact
            && (from == contact.leader || self.is_tolerated(now_ms, contact))
        {
            return false;
        }
        self.has_timed_out(now_ms, contact)
    }

    /// Returns the tracker that measures silence without counting the pauses of this process.
    pub(crate) fn own_pauses(&self) -> PauseTracker {
        self.own_pauses
    }

    pub(crate) fn tick(&mut self, now_ms: u64) {
        self.own_pauses.tick(now_ms);
    }

    /// Records that a voter suspects the current leader.
    pub(crate) fn record_suspicion(&mut self, now_ms: u64, voter: Sid) {
        self.suspected_ms.insert(voter, now_ms);
    }

    /// Records for how long no quorum has answered the probes of this server.
    ///
    /// `outage-elects-nobody`: when the network is back, the followers may reach each other before
    /// they reach the leader. An election would then restart all session timeouts for nothing.
    pub(crate) fn record_outage(&mut self, now_ms: u64, unanswered_ms: u64, round_trip_ms: u64) {
        // A shorter silence may be only a few late answers. After a longer one, the leader gets
        // twice the length of the outage to reconnect, up to a limit.
        if unanswered_ms >= SUSPICION_TTL_MS + 2 * round_trip_ms {
            self.excused_until_ms = now_ms + (2 * unanswered_ms).min(MAX_RECONNECT_MS);
        }
    }

    /// Records that the election connection with a server has broken or was replaced.
    pub(crate) fn record_link_change(&mut self, sid: Sid) {
        self.leader_pauses.mark_offline(sid);
    }

    /// Raises the heartbeat timeout if a vote in this round shows that a replaced leader was only
    /// paused (`pauses-are-learned`). Returns the pause, and the new lower bound of the timeout.
    pub(crate) fn record_vote(
        &mut self,
        now_ms: u64,
        from: Sid,
        round: i64,
        options: &PeerOptions,
    ) -> Option<(u64, u64)> {
        let suspect = self.leader_pauses.record_vote(from)?;
        let pause_ms = now_ms.saturating_sub(suspect.heard_ms);

        // A process that votes in its first round was restarted, not paused. And a pause beyond
        // syncLimit ends the role whatever the heartbeat timeout is, so a higher timeout would only
        // delay the failover.
        if round <= 1 || pause_ms >= options.sync_limit_ms() {
            return None;
        }

        let max_session_ms = options.max_session_ms + options.sync_limit_ms();
        self.leader_pauses.raise_timeout(now_ms, suspect, max_session_ms);
        Some((pause_ms, self.leader_pauses.min_timeout_ms(now_ms, suspect.is_offline)))
    }

    /// Forgets the current leader. A raised heartbeat timeout also applies to the next one.
    pub(crate) fn end_role(&mut self) {
        self.suspected_ms.clear();
        self.asked_ms = None;
        self.excused_until_ms = 0;
    }

    fn check_silent_leader(
        &mut self,
        now_ms: u64,
        contact: LeaderContact,
        voters: &impl Voters,
    ) -> Verdict {
        if self.is_tolerated(now_ms, contact) {
            self.leader_pauses.record_tolerated_pause(now_ms);
            return Verdict::Stay;
        }

        // `delay-elects-nobody`: a voter counts only if it answers probes within a third of the
        // silence. Otherwise the network may only have become slow. An election would then take
        // many slow round trips, and find no better leader.
        let LeaderContact { leader, is_offline, .. } = contact;
        let silence_ms = self.silence_ms(now_ms, contact);
        let probed_ms = now_ms.saturating_sub(silence_ms / 3 + HEARTBEAT_MS);
        let agrees = |sid| {
            sid != leader && self.suspects(now_ms, sid) && voters.has_answered_since(sid, probed_ms)
        };

        let is_agreed = voters.are_quorum(|sid| sid == self.me || agrees(sid));
        if (is_agreed || mutant!(LeftAlone)) && !mutant!(SilenceTolerated) {
            let heard_ms = now_ms - silence_ms;
            self.leader_pauses.suspect(Suspect { leader, heard_ms, is_offline });
            return Verdict::AbandonLeader;
        }

        if self.asked_ms.is_none() {
            info!(
                "No heartbeat from leader {leader} for {silence_ms} ms; checking with the other \
                 voters"
            );
        }
        self.ask_if_due(now_ms)
    }

    /// Decides what a leader does that hears no quorum. It steps down only if so many voters have
    /// said that they left it that the rest are no quorum.
    fn check_silent_quorum(&mut self, now_ms: u64, voters: &impl Voters) -> Verdict {
        let may_follow = |sid| sid == self.me || !self.suspects(now_ms, sid);
        if !voters.are_quorum(may_follow) || mutant!(ResignsOnSilence) {
            return Verdict::StepDown;
        }

        if self.asked_ms.is_none() {
            info!("No heartbeat from a quorum; checking whether the voters still follow");
        }
        self.ask_if_due(now_ms)
    }

    fn ask_if_due(&mut self, now_ms: u64) -> Verdict {
        if self.asked_ms.is_some_and(|asked_ms| now_ms < asked_ms + HEARTBEAT_MS) {
            return Verdict::Stay;
        }
        self.asked_ms = Some(now_ms);
        Verdict::AskVoters
    }

    /// Returns for how long this learner has not heard a working leader.
    fn silence_ms(&self, now_ms: u64, contact: LeaderContact) -> u64 {
        // A leader that has lost its quorum may still be able to send. Its packets must not keep
        // this server from the election, so only the lease counts then.
        let has_lost_quorum = self.suspects(now_ms, contact.leader);
        let heard_ms = if has_lost_quorum { contact.renewed_ms } else { contact.heard_ms };
        self.own_pauses.silence_ms(heard_ms, now_ms)
    }

    /// Returns whether the leader's silence is explained by a network outage, or is shorter than
    /// recent pauses or than an election.
    fn is_tolerated(&self, now_ms: u64, contact: LeaderContact) -> bool {
        let is_excused = now_ms < self.excused_until_ms && !mutant!(OutageDeposesLeader);
        let learned_ms = self.leader_pauses.min_timeout_ms(now_ms, contact.is_offline);

        // Waiting pays only if the leader may merely be paused. The kernel of a paused process
        // keeps the election connection open. If that connection is broken, an election is needed
        // anyway, so a slow disk is no reason to wait.
        let slow_disk_ms = if contact.is_offline { 0 } else { contact.slow_disk_ms };
        is_excused || self.silence_ms(now_ms, contact) < learned_ms.max(slow_disk_ms)
    }

    /// Returns whether `voter` has recently said that it does not hear the leader. If `voter` is
    /// the leader, it has said that it hears no quorum.
    fn suspects(&self, now_ms: u64, voter: Sid) -> bool {
        self.suspected_ms.get(&voter).is_some_and(|at_ms| now_ms < at_ms + SUSPICION_TTL_MS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::quorum::Quorum;
    use Verdict::{AbandonLeader, AskVoters, Stay, StepDown};

    const NOW_MS: u64 = 20_000;
    const ME: Sid = Sid(1);
    const OTHER: Sid = Sid(2);
    const LEADER: Sid = Sid(3);
    const LAN: ThreeVoters = ThreeVoters { answered_ms: u64::MAX };

    struct ThreeVoters {
        answered_ms: u64,
    }

    impl Voters for ThreeVoters {
        fn are_quorum(&self, is_included: impl Fn(Sid) -> bool) -> bool {
            Quorum::Majority([ME, OTHER, LEADER].into()).is_reached(is_included)
        }

        fn has_answered_since(&self, _: Sid, since_ms: u64) -> bool {
            self.answered_ms >= since_ms
        }
    }

    /// The last renewal is long ago.
    fn heard_at(heard_ms: u64) -> Contact {
        Contact::Leader(LeaderContact {
            leader: LEADER,
            heard_ms,
            renewed_ms: 0,
            timeout_ms: 700,
            slow_disk_ms: 700,
            is_offline: false,
        })
    }

    /// Takes the voters that suspect the leader, and how long ago they said so.
    fn detector(me: Sid, suspicions: &[(Sid, u64)]) -> FailureDetector {
        let mut detector = FailureDetector::new(me);
        for (voter, age_ms) in suspicions {
            detector.record_suspicion(NOW_MS - age_ms, *voter);
        }
        detector
    }

    #[test]
    fn a_learner_abandons_its_leader_only_with_a_responsive_quorum() {
        for (case, silence_ms, suspicions, probe_age_ms, expected) in [
            ("before the timeout", 699, &[(OTHER, 0)][..], 0, Stay),
            ("one bad link", 700, &[], 0, AskVoters),
            ("a quorum agrees", 700, &[(OTHER, 299)], 0, AbandonLeader),
            ("expired suspicion", 700, &[(OTHER, 300)], 0, AskVoters),
            ("slow network", 900, &[(OTHER, 0)], 401, AskVoters),
            ("slow network, longer silence", 903, &[(OTHER, 0)], 401, AbandonLeader),
            ("the leader can only send", 0, &[(LEADER, 0), (OTHER, 0)], 0, AbandonLeader),
            ("the leader is no part of the quorum", 0, &[(LEADER, 0)], 0, AskVoters),
        ] {
            let voters = ThreeVoters { answered_ms: NOW_MS - probe_age_ms };
            let contact = heard_at(NOW_MS - silence_ms);
            assert_eq!(
                detector(ME, suspicions).check(NOW_MS, contact, &voters),
                expected,
                "{case}"
            );
        }
    }

    #[test]
    fn a_leader_steps_down_only_when_its_quorum_has_left() {
        for (is_silent, suspicions, expected) in [
            (false, &[(ME, 0), (OTHER, 0)][..], Stay),
            (true, &[], AskVoters),
            (true, &[(ME, 0)], AskVoters),
            (true, &[(ME, 0), (OTHER, 0)], StepDown),
        ] {
            let contact = Contact::Quorum { is_silent };
            let verdict = detector(LEADER, suspicions).check(NOW_MS, contact, &LAN);
            assert_eq!(verdict, expected, "{is_silent} {suspicions:?}");
        }
    }

    #[test]
    fn the_voters_are_asked_once_per_heartbeat() {
        let mut detector = detector(ME, &[]);
        let verdicts = [0, 99, 100].map(|ms| detector.check(NOW_MS + ms, heard_at(0), &LAN));
        assert_eq!(verdicts, [AskVoters, Stay, AskVoters]);
    }

    #[test]
    fn an_outage_excuses_the_leader_for_twice_its_length() {
        for (outage_ms, round_trip_ms, expected_ms) in
            [(299, 0, 0), (300, 0, 600), (300, 1, 0), (5000, 0, 1500)]
        {
            let mut detector = detector(ME, &[]);
            detector.record_outage(NOW_MS, outage_ms, round_trip_ms);

            let excused_ms =
                (0..9000).find(|ms| detector.agrees_with(NOW_MS + ms, OTHER, heard_at(0)));
            assert_eq!(excused_ms, Some(expected_ms), "{outage_ms} {round_trip_ms}");
        }
    }

    #[test]
    fn only_a_paused_leader_raises_the_timeout_for_its_successor() {
        for (case, from, round, pause_ms, expected_ms) in [
            ("paused", LEADER, 2, 2000, 2300),
            ("restarted", LEADER, 1, 2000, 700),
            ("too long for short sessions", LEADER, 2, 3701, 700),
            ("another server", OTHER, 2, 2000, 700),
        ] {
            let heard_ms = NOW_MS - 700;
            let mut detector = detector(ME, &[(OTHER, 0)]);
            assert_eq!(detector.check(NOW_MS, heard_at(heard_ms), &LAN), AbandonLeader);
            detector.end_role();

            let back_ms = heard_ms + pause_ms;
            detector.record_vote(back_ms, from, round, &PeerOptions::new(ME));

            let timeout_ms =
                (0..9000).find(|ms| detector.agrees_with(back_ms + ms, OTHER, heard_at(back_ms)));
            assert_eq!(timeout_ms, Some(expected_ms), "{case}");
        }
    }
}
