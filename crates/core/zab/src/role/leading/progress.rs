//! Detects followers that make no progress, and a leader that cannot commit. A follower makes
//! progress if its acknowledged zxid or a transfer to it advances, however far behind it is
//! (`progress-keeps-follower`).
//!
//! The check runs once per PING round, which keeps it off the write path. It counts rounds rather
//! than time, so that a pause of this process counts as only one round.

use super::{Leading, Phase};
use crate::config::quorum::Sid;
use crate::interface::input::LinkId;
use crate::interface::role_end::RoleEnd;
use crate::role::learner::stall::StallCounter;
use crate::role::learner::{Learner, Stage};
use crate::role::shared::Shared;
use crate::timers::MIN_STALL_MS;
use oxkeeper_proto::Zxid;
use std::collections::BTreeMap;

/// The leader's stall counters.
#[derive(Default)]
pub(super) struct Stalls {
    /// For how long the first outstanding proposal has waited for its commit.
    commit: StallCounter,
    /// For how long the leader's own log has had pending writes without advancing.
    own_log: StallCounter,
    /// The first link on which each voter has stalled since the last commit.
    first_links: BTreeMap<Sid, LinkId>,
}

impl Leading {
    /// Records that a catch-up or a large packet has advanced on its way to a learner.
    pub(super) fn record_transfer_progress(&mut self, now_ms: u64, shared: &Shared, index: usize) {
        let learner = &mut self.learners[index];
        learner.log.reset();
        learner.log.has_transfer_advanced = true;
        if let Phase::CatchingUp { .. } = self.phase
            && learner.stage == Stage::CatchingUp
            && shared.quorum.is_voter(learner.sid)
        {
            // Restart `initLimit`, since a voter's catch-up is advancing. Java does not, so it can
            // never transfer a tree that takes longer than that (`serving-waits-for-no-snapshot`).
            self.deadline_ms = now_ms + shared.ticks_ms(shared.options.init_limit);
        }
    }

    /// Drops the followers that have made no progress for `syncLimit`.
    ///
    /// # Errors
    /// This leader cannot get its proposals to a quorum.
    pub(super) fn check_progress(
        &mut self,
        now_ms: u64,
        shared: &mut Shared,
    ) -> Result<(), RoleEnd> {
        if !self.is_established() || self.is_departing() {
            return Ok(());
        }

        let history = &shared.history;
        self.stalls.commit.observe(history.first_outstanding());
        // A log is observed only while it has work: unsynced writes here, or unacknowledged
        // proposals on a learner. `None` means that it is idle, which is no stall.
        let own_position = Some(history.durable()).filter(|zxid| *zxid < history.last_logged());
        self.stalls.own_log.observe(own_position);
        for learner in self.learners.iter_mut() {
            learner.log.observe(learner.unacknowledged.since_ms().map(|_| learner.durable));
        }

        let tick_ms = shared.options.tick_ms;
        while let Some(index) = self.learners.iter().position(|learner| {
            let limit_ms = shared.ticks_ms(learner.progress_limit(shared));
            learner.stage == Stage::Serving && learner.log.duration_ms(tick_ms) >= limit_ms
        }) {
            self.learners.close(shared, index, "a proposal was not acknowledged in time");
        }

        self.report_stall(shared);
        self.check_stuck_followers(now_ms, shared)
    }

    /// Steps down if the quorum depends on followers that reconnect but make no progress
    /// (`stuck-leader-resigns`).
    ///
    /// If only small packets arrive, each follower times out while another one is reconnecting. The
    /// leader would keep a quorum of connections forever.
    fn check_stuck_followers(&mut self, now_ms: u64, shared: &Shared) -> Result<(), RoleEnd> {
        if self.stalls.commit.rounds == 0 {
            self.stalls.first_links.clear();
            return Ok(());
        }

        let tick_ms = shared.options.tick_ms;
        // A ZooKeeper follower reports no progress, so its catch-up may only be slow.
        let has_waited = |learner: &Learner, limit_ms: u64| {
            learner.supports_probes
                && shared.quorum.is_voter(learner.sid)
                && learner.log.duration_ms(tick_ms) >= limit_ms
        };
        let is_stalled = |learner: &Learner| has_waited(learner, shared.stalled_link_ms());
        for learner in self.learners.iter().filter(|learner| is_stalled(learner)) {
            self.stalls.first_links.entry(learner.sid).or_insert(learner.link);
        }

        let is_stalled_again = |learner: &Learner| {
            is_stalled(learner) && self.stalls.first_links.get(&learner.sid) != Some(&learner.link)
        };

        // A reconnected follower also counts as stuck if its catch-up does not begin promptly. No
        // lease is renewed while the followers synchronise, so waiting for a second full stall
        // would make short sessions expire.
        //
        // The ACK of NEWLEADER is no progress, because that packet is small enough to pass a link
        // that drops large ones.
        let is_commit_overdue =
            self.stalls.commit.duration_ms(tick_ms) >= shared.options.sync_limit_ms();
        let start_limit_ms = shared.handshake_ms(now_ms).max(MIN_STALL_MS);
        let has_not_begun = |learner: &Learner| {
            let has_advanced = learner.log.has_transfer_advanced || learner.durable > Zxid::ZERO;
            learner.reports_promptly() && !has_advanced && has_waited(learner, start_limit_ms)
        };

        let is_stuck = |learner: &Learner| {
            is_stalled_again(learner) || (is_commit_overdue && has_not_begun(learner))
        };
        let may_acknowledge = |learner: &Learner| learner.gets_broadcasts() && !is_stuck(learner);
        if self.learners.iter().any(is_stuck) && !self.is_quorum(shared, may_acknowledge) {
            return Err(RoleEnd::FollowersStuck);
        }
        Ok(())
    }

    /// Notes whether commits are stalled, or would be: if the voters whose logs still advance do
    /// not form a quorum, the next write cannot succeed. PINGs carry the result to the health
    /// checks of all servers.
    fn report_stall(&self, shared: &mut Shared) {
        let tick_ms = shared.options.tick_ms;
        let has_own_log = !self.stalls.own_log.is_stall(tick_ms);
        let is_logging =
            |learner: &Learner| learner.gets_broadcasts() && !learner.log.is_stall(tick_ms);
        let can_log = |sid| {
            if sid == shared.me() {
                has_own_log
            } else {
                self.learners.iter().any(|learner| learner.sid == sid && is_logging(learner))
            }
        };

        // With an oracle, the leader needs no follower once it has been granted to continue alone.
        let can_commit = shared.is_quorum(can_log) || (shared.oracle == Some(true) && has_own_log);
        shared.diagnostics.is_stalled = self.stalls.commit.is_stall(tick_ms) || !can_commit;
    }
}
