//! Establishes an elected leader: a quorum connects, accepts (promises) a new epoch, and
//! synchronises.

use super::{Leading, Phase};
use crate::config::Config;
use crate::history::check::compare_histories;
use crate::history::{History, Lookup};
use crate::interface::output::{Output, PeerStep, RoleChange};
use crate::interface::role_end::RoleEnd;
use crate::interface::waiting::{JoinStep, Obstacle};
use crate::role::learner::{CatchUpTarget, Learner, Stage};
use crate::role::shared::Shared;
use crate::timers::ping_interval_ms;
use crate::wire::packet::{
    HistoryMatch, HistorySummary, Packet, PacketKind, epoch_zxid, wants_diff,
};
use log::info;
use oxkeeper_proto::{Standing, Zxid, mutant};

/// Epochs are the upper half of a zxid that is not negative.
const MAX_EPOCH: i64 = i32::MAX as i64;

/// The size of `first_links` from which only members are added. A server outside the configuration
/// can claim any server id, so the map would otherwise grow without bound.
const MAX_FIRST_LINKS: usize = 1024;

impl Leading {
    /// Handles a learner's first packet.
    pub(super) fn register(
        &mut self,
        now_ms: u64,
        shared: &mut Shared,
        index: usize,
        packet: &Packet,
    ) -> Result<(), RoleEnd> {
        if !self.learners.register(now_ms, shared, index, packet) {
            return Ok(());
        }
        // The oracle's permission to lead alone ends when a follower connects.
        self.is_granted &= self.learners[index].is_observer;

        let learner = &mut self.learners[index];
        // Sessions belong to a learner's first link. An Oxkeeper server outside the configuration
        // is recorded, too: it serves clients, and a reconfiguration adds it without a new link. A
        // ZooKeeper server needs no record, since it disconnects its clients on losing the link.
        let is_remembered = shared.config.members.contains_key(&learner.sid)
            || self.first_links.contains_key(&learner.sid)
            || (learner.is_oxkeeper && self.first_links.len() < MAX_FIRST_LINKS);
        if is_remembered {
            learner.first_link = *self.first_links.entry(learner.sid).or_insert(learner.link);
        }

        match self.phase {
            Phase::Discovery => self.choose_epoch(now_ms, shared),
            _ if self.justifies_election(shared, &self.learners[index]) => {
                // The learner has accepted a higher epoch that was never established, so it cannot
                // follow this leader. ZooKeeper locks it out until the next leader; an election is
                // cheaper than losing a voter.
                Err(RoleEnd::FollowerEpochHigher { accepted: self.learners[index].accepted })
            }
            _ => {
                self.send_leader_info(now_ms, shared, index);
                Ok(())
            }
        }
    }

    /// Returns whether the learner is a voter that cannot join only because it has accepted a
    /// higher epoch.
    fn justifies_election(&self, shared: &Shared, learner: &Learner) -> bool {
        // With `oxkeeper.autoReconfig` a follower becomes a voter only after it has joined.
        let will_vote = shared.options.listed_voters.is_some() && !learner.is_observer;
        if !(shared.quorum.is_voter(learner.sid) || will_vote)
            || learner.accepted <= self.epoch
            || learner.accepted >= MAX_EPOCH / 2
        {
            return false;
        }

        // `foreign-server-forces-no-election`: a server with the files of another ensemble may have
        // any epoch, and would be unable to join after an election, too. So a leader that serves
        // resigns only for a learner that has described its history, and whose history fits this
        // one.
        let is_of_this_history = |summary: &HistorySummary| {
            summary.current <= self.epoch
                && compare_histories(&shared.history, summary, true) != HistoryMatch::Lacks
        };
        !self.is_established()
            || learner.summary.as_ref().is_some_and(is_of_this_history)
            || mutant!(StrangerDeposes)
    }

    /// Chooses the epoch above all that a quorum has promised, once a quorum has connected.
    pub(super) fn choose_epoch(&mut self, now_ms: u64, shared: &mut Shared) -> Result<(), RoleEnd> {
        if !self.is_quorum(shared, |learner| learner.stage == Stage::Registered) {
            return Ok(());
        }

        let voters = self.learners.iter().filter(|learner| {
            learner.stage == Stage::Registered && shared.quorum.is_voter(learner.sid)
        });
        let promised = voters
            .map(|learner| learner.accepted)
            .max()
            .unwrap_or(0)
            .max(shared.epochs.accepted())
            .max(self.epoch_floor);
        if promised >= MAX_EPOCH {
            return Err(RoleEnd::EpochsExhausted);
        }
        self.epoch = (promised + 1).max(shared.min_epoch_after_restore(now_ms));

        if shared.last_seen().version == 0 {
            // The first leader of a dynamic ensemble numbers its configuration, so that it outranks
            // the one that servers which join later have in their files (ZOOKEEPER-1783).
            shared.record_proposed_config(Config {
                version: epoch_zxid(self.epoch).0.cast_unsigned(),
                ..shared.config.clone()
            });
        }

        // LEADERINFO goes out while this promise is still being written to disk, so that the fsyncs
        // of all members overlap. That is safe, since `finish_discovery` waits for it: if a crash
        // loses the promise, this server has not led in that epoch.
        assert!(!shared.epochs.is_pending(), "epoch-promised-once: stale accepted epoch");
        shared.accept_epoch(self.epoch);
        self.phase = Phase::Promises;
        self.deadline_ms = now_ms + shared.ticks_ms(shared.options.init_limit);

        for index in 0..self.learners.len() {
            if self.learners[index].stage == Stage::Registered {
                self.send_leader_info(now_ms, shared, index);
            }
        }
        Ok(())
    }

    /// Continues when the disk has executed a step.
    pub(super) fn handle_barrier_done(&mut self, now_ms: u64, shared: &mut Shared, step: u64) {
        match self.phase {
            Phase::Promises => self.finish_discovery(now_ms, shared),
            Phase::CatchingUp { own_step: Some(awaited) } if awaited <= step => {
                self.phase = Phase::CatchingUp { own_step: None };
                self.establish(now_ms, shared);
            }
            _ => {}
        }
    }

    fn send_leader_info(&mut self, now_ms: u64, shared: &mut Shared, index: usize) {
        let is_established = self.is_established();
        self.learners.send_leader_info(now_ms, shared, index, self.epoch, is_established);
    }

    /// Handles a learner's ACKEPOCH.
    pub(super) fn handle_ack_epoch(
        &mut self,
        now_ms: u64,
        shared: &mut Shared,
        index: usize,
        packet: &Packet,
    ) -> Result<(), RoleEnd> {
        let Some(current) = packet.data.as_deref().and_then(<[u8]>::first_chunk) else {
            self.learners.close(shared, index, "malformed ACKEPOCH");
            return Ok(());
        };
        let current = i32::from_be_bytes(*current);

        let learner = &mut self.learners[index];
        learner.last = packet.zxid;
        learner.wants_diff = wants_diff(packet);
        learner.stage = Stage::Promised;
        // A ZooKeeper learner sends no summary, but its current epoch shows that it has been a
        // member.
        learner.was_member |= learner.summary.is_none() && current > 0;
        // A learner that wants a snapshot reports zxid 0, so only its summary has the true one.
        let last = learner.summary.map_or(packet.zxid, |summary| summary.last.zxid);
        // A ZooKeeper learner that has accepted this epoch before does not say which one it has.
        let is_known = learner.summary.is_some() || current != -1;
        if let Some(voters) = shared.empty_voters.as_mut().filter(|_| is_known) {
            voters.record(learner.sid, !learner.was_member && last <= Zxid::ZERO);
        }
        // An old learner must turn protection off before it serves.
        self.update_session_key(now_ms, shared, None);

        if self.phase != Phase::Promises {
            shared.report_empty_quorum(now_ms);
            self.start_pending_catch_ups(now_ms, shared);
            return Ok(());
        }

        // -1 is the answer of a server whose promise does not count.
        if current != -1 {
            // The election should have chosen the latest history, but votes can be stale. The
            // promise of a learner that has more must not help to truncate what it has.
            let leader_position = (shared.epochs.current(), shared.history.last_logged());
            if (i64::from(current), packet.zxid) > leader_position {
                if shared.standing == Standing::New
                    && shared.quorum.weight(self.learners[index].sid) != 0
                {
                    return Err(RoleEnd::NewServerBehindVoter);
                }
                self.learners.close(
                    shared,
                    index,
                    &format!(
                        "it is ahead of the leader, with epoch {current:x} and zxid {}",
                        packet.zxid
                    ),
                );
                return Ok(());
            }
            // As in Java, an ACKEPOCH with zxid -1 does not count either.
            self.learners[index].has_promised = packet.zxid != Zxid(-1);
        }

        self.finish_discovery(now_ms, shared);
        Ok(())
    }

    /// Returns how far this leader is; `None` once it is established.
    pub(crate) fn join_step(&self) -> Option<JoinStep> {
        match self.phase {
            Phase::Discovery | Phase::Promises => Some(JoinStep::AwaitingFollowers),
            Phase::CatchingUp { .. } => Some(JoinStep::Synchronising),
            Phase::Established => None,
        }
    }

    /// If this leader has waited a tick for a quorum to accept its epoch, returns an obstacle that
    /// names the new server whose vote does not count: this leader or one of its voters.
    pub(crate) fn obstacle(&self, now_ms: u64, shared: &Shared) -> Option<Obstacle> {
        let asked_ms = self.deadline_ms.saturating_sub(shared.ticks_ms(shared.options.init_limit));
        if self.phase != Phase::Promises || now_ms < asked_ms + shared.options.tick_ms {
            return None;
        }
        if !self.is_own_counted(shared) {
            return Some(shared.voter_summary.obstacle());
        }

        // A member also answers with -1 if it had promised this epoch before.
        let is_uncounted = |learner: &&Learner| {
            let is_new = learner.summary.is_some_and(|summary| !summary.was_member);
            learner.stage == Stage::Promised && is_new && !learner.has_promised
        };
        let mut voters = self.learners.iter().filter(|learner| shared.quorum.is_voter(learner.sid));
        voters.find(is_uncounted).map(|learner| Obstacle::VoteUncounted(learner.sid))
    }

    /// Returns whether this leader's own vote counts. The vote of a new server counts under the
    /// same conditions as its promise to another leader (`newcomer-waits`).
    fn is_own_counted(&self, shared: &Shared) -> bool {
        shared.counts_towards_quorum(
            self.learners.iter().any(|learner| learner.was_member && !learner.is_observer),
        )
    }

    /// Returns whether a quorum has promised the epoch.
    fn is_promised(&self, shared: &Shared) -> bool {
        let is_own_counted = self.is_own_counted(shared);
        let has_promised =
            |sid| self.learners.iter().any(|learner| learner.sid == sid && learner.has_promised);
        self.is_granted(shared)
            || shared.is_quorum(
                |sid| if sid == shared.me() { is_own_counted } else { has_promised(sid) },
            )
    }

    /// Ends the discovery phase once a quorum has promised the epoch: writes `currentEpoch`, and
    /// starts the catch-ups. Also call this when a new server has heard more of the voters, since
    /// its own vote may count then.
    pub(crate) fn finish_discovery(&mut self, now_ms: u64, shared: &mut Shared) {
        let is_own_durable = shared.epochs.accepted() >= self.epoch;
        if self.phase != Phase::Promises || !is_own_durable || !self.is_promised(shared) {
            return;
        }

        self.initial = shared.history.last_logged();
        self.deadline_ms = now_ms + shared.ticks_ms(shared.options.init_limit);
        self.phase = Phase::CatchingUp { own_step: Some(shared.commit_epoch(self.epoch)) };
        info!("A quorum accepted epoch {:x}; last zxid is {}", self.epoch, self.initial);
        shared.report_empty_quorum(now_ms);
        self.start_pending_catch_ups(now_ms, shared);
    }

    /// Begins the catch-up of the learners that wait for it, except those that keep failing and
    /// whose delay has not passed.
    pub(super) fn start_pending_catch_ups(&mut self, now_ms: u64, shared: &mut Shared) {
        if matches!(self.phase, Phase::Discovery | Phase::Promises) {
            return;
        }

        while let Some(index) = self.learners.iter().position(|learner| {
            let failures = learner.persistent_failures(shared);
            learner.stage == Stage::Promised
                && failures.is_none_or(|it| !it.should_delay(now_ms, self.is_established()))
        }) {
            self.catch_up(now_ms, shared, index);
        }
    }

    /// Sends a learner the committed history, NEWLEADER, and the proposals that are not committed.
    fn catch_up(&mut self, now_ms: u64, shared: &mut Shared, index: usize) {
        // The initial history is committed as soon as the leader is established.
        let through = self.initial.max(shared.history.last_committed());
        // A learner activates the configuration in NEWLEADER when it gets UPTODATE. A new epoch
        // commits the last proposed configuration, so that one is sent until the leader is
        // established. Afterwards only the active one is sent, because a proposal may never be
        // committed.
        let config = if self.is_established() { &shared.config } else { shared.last_seen() };
        let target = CatchUpTarget { epoch: self.epoch, through, config: config.to_text() };
        let Some(learner) = self.learners.catch_up(now_ms, shared, index, target) else { return };

        if !learner.is_observer {
            let Shared { history, outputs, .. } = shared;
            for (zxid, payload) in history.tail_after(through) {
                learner.unacknowledged.record_sent(now_ms, *zxid);
                learner.last_resent = *zxid;
                let packet = Packet::with_data(PacketKind::PROPOSAL, *zxid, payload.clone());
                outputs.push_back(Output::Peer(PeerStep::Send { link: learner.link, packet }));
            }
        }
    }

    /// Handles a learner's acknowledgement of NEWLEADER.
    pub(super) fn handle_new_leader_ack(&mut self, now_ms: u64, shared: &mut Shared, index: usize) {
        let learner = &mut self.learners[index];
        learner.stage = Stage::CaughtUp;
        learner.log.reset();
        learner.unacknowledged.restart(now_ms);

        shared.diagnostics.joining_servers.remove(&self.learners[index].sid);
        shared.failing_learners.record_success(self.learners[index].sid);

        if self.is_established() {
            self.update_leases(now_ms, shared);
            self.send_up_to_date(now_ms, shared, index);
        } else {
            self.establish(now_ms, shared);
        }
    }

    /// Commits the initial history and serves, once a quorum has made that history durable.
    fn establish(&mut self, now_ms: u64, shared: &mut Shared) {
        if self.phase != (Phase::CatchingUp { own_step: None })
            || !self.is_quorum(shared, |learner| learner.stage >= Stage::CaughtUp)
        {
            return;
        }

        assert_eq!(
            shared.epochs.current(),
            self.epoch,
            "durable-before-acknowledged: the leader's own epoch"
        );
        debug_assert!(
            shared.history.durable() >= self.initial,
            "durable-before-acknowledged: the leader's own history"
        );

        self.phase = Phase::Established;
        self.established_ms = now_ms;
        self.confirmed_ms = now_ms;
        self.ping_ms = now_ms + ping_interval_ms(shared.options.tick_ms);
        self.last_proposed = epoch_zxid(self.epoch);
        // This tree is now the ensemble's, so only a digest poll may replace it. Without digests,
        // the next leader still has to.
        shared.has_diverged &= !shared.options.digest_enabled;

        shared.commit_through(self.initial);
        debug_assert_eq!(
            shared.history.outstanding(),
            0,
            "resubmit-after-uptodate: undecided proposals"
        );
        shared.history.mark_commits_final();
        info!("Leading in epoch {:x} from {}", self.epoch, self.initial);

        // A configuration that an earlier leader proposed is committed with the initial history.
        self.is_deposed = !self.activate(shared, shared.last_seen().clone(), self.initial);

        shared.update_lease_quorums();
        shared.leases.lock().lead(self.epoch, self.elected_ms);
        self.update_leases(now_ms, shared);

        shared.outputs.push_back(Output::Role(RoleChange::Lead { epoch: self.epoch }));
        self.update_session_key(now_ms, shared, None);
        for index in 0..self.learners.len() {
            if self.learners[index].stage == Stage::CaughtUp {
                self.send_up_to_date(now_ms, shared, index);
            }
        }
    }

    /// Lets one of two voters lead alone if the oracle says so and nobody follows. Asks only when
    /// PINGs are due, so that the other voter has had the time to connect.
    pub(super) fn ask_oracle(&mut self, now_ms: u64, shared: &mut Shared) -> Result<(), RoleEnd> {
        let is_followed = self
            .learners
            .iter()
            .any(|learner| learner.stage > Stage::Connected && !learner.is_observer);
        if now_ms < self.ping_ms {
            return Ok(());
        }

        self.is_granted =
            shared.quorum.has_two_voters() && !is_followed && shared.oracle == Some(true);
        if self.is_granted {
            if self.phase == Phase::Discovery {
                self.choose_epoch(now_ms, shared)?;
            }
            self.finish_discovery(now_ms, shared);
            self.establish(now_ms, shared);
            self.commit(shared);
            self.answer_confirmed_syncs(shared);
        }
        Ok(())
    }
}

/// Returns whether a zxid up to this epoch is that of a transaction. Counter 0 stands for an epoch,
/// unless one of Java's standalone servers has counted past the end of an epoch.
pub(super) fn is_transaction(history: &History, zxid: Zxid, epoch: i64) -> bool {
    zxid.counter() != 0
        || (zxid != epoch_zxid(epoch)
            && zxid != history.base()
            && matches!(history.lookup(zxid), Lookup::At(_)))
}
