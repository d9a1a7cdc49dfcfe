//! The learner's side of discovery: connects to the leader, and accepts (promises) or rejects its
//! epoch.
//!
//! To *promise* an epoch is to store it in `acceptedEpoch` and answer with ACKEPOCH. A promise
//! *counts* if the leader may use it for the quorum of its new epoch. ACKEPOCH carries the
//! learner's current epoch if the promise counts, and -1 otherwise.

use super::{Following, KeyExchange, Stage};
use crate::interface::input::LinkId;
use crate::interface::output::{Output, PeerStep};
use crate::interface::role_end::{ProtocolError, RoleEnd};
use crate::interface::waiting::{JoinStep, Obstacle};
use crate::role::shared::Shared;
use crate::timers::FIRST_CONNECT_RETRY_MS;
use crate::wire::packet::{
    HistoryMatch, LeaderInfo, LearnerInfo, PROTOCOL_VERSION, Packet, PacketKind, WANTS_DIFF,
    epoch_of, epoch_zxid,
};
use oxkeeper_proto::{Standing, Zxid, mutant};

/// The number of attempts to connect. The first pauses are shorter than Java's, so more attempts
/// are needed to keep trying for at least as long as Java's five.
const CONNECT_ATTEMPTS: u32 = 9;

impl Following {
    /// Returns how far this learner is; `None` once it serves.
    pub(crate) fn join_step(&self) -> Option<JoinStep> {
        let sid = self.upstream.sid;
        match self.stage {
            Stage::Connecting { .. } => Some(JoinStep::Connecting(sid)),
            Stage::Registering
            | Stage::Accepting { .. }
            | Stage::AwaitingVoters { .. }
            | Stage::AwaitingSync
            | Stage::AwaitingUpToDate => Some(JoinStep::AwaitingLeader(sid)),
            Stage::Receiving { .. }
            | Stage::CatchingUp
            | Stage::Logging { .. }
            | Stage::Verifying { .. }
            | Stage::Persisting { .. } => Some(JoinStep::Receiving(sid)),
            Stage::Serving => None,
        }
    }

    /// Reports that the leader's own vote does not count, if the leader is a new server and has
    /// made no progress for two ticks after an existing member's ACKEPOCH.
    pub(crate) fn obstacle(&self, now_ms: u64, shared: &Shared) -> Option<Obstacle> {
        let is_leader_new =
            self.is_upstream_oxkeeper && !self.was_upstream_member && !self.is_upstream_established;
        let is_overdue =
            self.stage == Stage::AwaitingSync && now_ms >= self.heard_ms + shared.ticks_ms(2);
        (is_leader_new && is_overdue && shared.was_member())
            .then_some(Obstacle::VoteUncounted(self.leader))
    }

    /// Whether the upstream has sent LEADERINFO on any link of this role.
    pub(crate) fn has_leader_info(&self) -> bool {
        self.has_leader_info
    }

    /// Records that the leader cannot be reached. An observer just tries the next observer master.
    pub(super) fn mark_unreachable(&self, shared: &mut Shared) {
        if !self.uses_observer_master() {
            shared.report_obstacle(Obstacle::Unreachable(self.upstream.sid));
        }
    }

    pub(super) fn dial(&mut self, shared: &mut Shared, attempts: u32) {
        let link = shared.new_link();
        self.link = Some(link);
        self.key_exchange = KeyExchange::default();
        self.stage = Stage::Connecting { attempts: attempts + 1, retry_ms: 0 };
        shared.outputs.push_back(Output::Peer(PeerStep::Dial {
            link,
            leader: self.upstream.sid,
            port: self.upstream.port,
            is_probe: false,
        }));
    }

    pub(super) fn link_down(&mut self, now_ms: u64, shared: &mut Shared) -> Result<(), RoleEnd> {
        self.link = None;
        match self.stage {
            Stage::Connecting { attempts, .. } if attempts < CONNECT_ATTEMPTS => {
                let pause_ms = (FIRST_CONNECT_RETRY_MS << (attempts - 1))
                    .min(shared.options.connect_retry_delay_ms);
                self.stage = Stage::Connecting { attempts, retry_ms: now_ms + pause_ms };
                Ok(())
            }
            Stage::Connecting { .. } => {
                self.mark_unreachable(shared);
                Err(RoleEnd::ConnectFailed)
            }
            Stage::Registering => Err(RoleEnd::LinkRejected),
            _ => Err(RoleEnd::LinkBroken),
        }
    }

    /// Sends FOLLOWERINFO or OBSERVERINFO.
    pub(super) fn send_learner_info(&mut self, now_ms: u64, shared: &mut Shared, link: LinkId) {
        shared
            .diagnostics
            .obstacle
            .take_if(|obstacle| matches!(obstacle, Obstacle::Unreachable(_)));
        self.stage = Stage::Registering;
        self.extend_deadline(now_ms, shared);

        let kind =
            if self.is_observer { PacketKind::OBSERVERINFO } else { PacketKind::FOLLOWERINFO };
        let summary = shared.history_summary();
        self.begin = summary.begin;
        let info = LearnerInfo {
            sid: Some(shared.me().0),
            protocol_version: PROTOCOL_VERSION,
            config_version: Some(shared.config.version.cast_signed()),
            is_oxkeeper: true,
            summary: Some(summary),
            supports_leases: shared.supports_leases(),
            supports_probes: true,
            supports_cumulative_commits: true,
            supports_digest_polls: shared.options.digest_enabled,
            supports_session_key: shared.session_key.is_some(),
        };
        shared.send(
            link,
            Packet::with_data(kind, epoch_zxid(shared.epochs.accepted()), info.encode()),
        );
    }

    /// Handles LEADERINFO, and promises the epoch unless a later one was promised.
    pub(super) fn handle_leader_info(
        &mut self,
        now_ms: u64,
        shared: &mut Shared,
        packet: &Packet,
    ) -> Result<(), RoleEnd> {
        if packet.kind != PacketKind::LEADERINFO {
            return Err(ProtocolError::ExpectedLeaderInfo.into());
        }

        // Clear the obstacles that LEADERINFO disproves, or that the checks below report again.
        shared.diagnostics.obstacle.take_if(|obstacle| {
            matches!(obstacle, Obstacle::RejectedByLeader(_) | Obstacle::AcceptedLaterEpoch { .. })
        });
        self.has_leader_info = true;

        self.epoch = epoch_of(packet.zxid);
        self.wants_snapshot |= shared.dispute.is_repair_due(self.epoch);
        let info = LeaderInfo::decode(packet.data.as_deref());
        self.is_upstream_oxkeeper = info.is_some();
        if !self.is_upstream_oxkeeper {
            shared.dispute.zookeeper_epoch = Some(packet.zxid.epoch());
        }
        let upstream_features = info.map(|info| info.keeper_features).unwrap_or_default();
        shared.keeper_features = upstream_features & shared.options.keeper_features;
        self.was_upstream_member =
            info.map_or(shared.voter_summary.leader_epoch > 0, |info| info.was_member);
        self.is_upstream_established = info.is_some_and(|info| info.is_established);
        self.check_committed(shared, info.map_or(HistoryMatch::Unknown, |info| info.answer))?;

        // An observer's promise elects nobody, so an observer refuses only a leader whose epoch is
        // below its current epoch. If its accepted epoch bound it, it could be locked out, since no
        // leader raises its epoch for an observer.
        let is_bound = !self.is_observer || self.epoch < shared.epochs.current();
        if self.epoch < shared.epochs.accepted() && is_bound {
            shared.report_obstacle(Obstacle::AcceptedLaterEpoch {
                leader: self.upstream.sid,
                offered: self.epoch,
                promised: shared.epochs.accepted(),
            });
            return Err(RoleEnd::LeaderEpochTooLow);
        }

        // `epoch-promised-once`: two candidates can choose the same epoch. If this server has
        // promised it already, perhaps to the other one and before a crash, it may follow, but its
        // answer (-1) must not count towards a quorum. A new promise is answered only when it is
        // durable, since a restart would otherwise forget it.
        if self.epoch > shared.epochs.accepted()
            || (mutant!(PromiseCountedTwice) && self.epoch == shared.epochs.accepted())
        {
            self.stage = Stage::Accepting { step: shared.accept_epoch(self.epoch) };
        } else {
            self.acknowledge_epoch(now_ms, shared, -1);
        }
        Ok(())
    }

    /// Ends the role if the leader's history lacks what is committed here (`committed-stays`).
    pub(super) fn check_committed(
        &self,
        shared: &mut Shared,
        answer: HistoryMatch,
    ) -> Result<(), RoleEnd> {
        if answer != HistoryMatch::Lacks || mutant!(CommittedGivenUp) {
            return Ok(());
        }

        shared.report_obstacle(shared.lacking_commits(self.leader));
        Err(RoleEnd::LeaderLacksCommits)
    }

    /// Answers LEADERINFO, now that the promise is durable.
    pub(super) fn answer_leader_info(&mut self, now_ms: u64, shared: &mut Shared) {
        let promise_counts = shared.counts_towards_quorum(self.was_upstream_member);

        // The answer cannot be taken back. After a power failure, a new server and a stale one may
        // be up a moment before the voter that has the latest writes, and would elect a leader
        // without them. So a new server waits up to a tick for the voters that it has not heard
        // (`newcomer-waits`), unless its answer cannot elect anybody.
        let is_everybody_known = shared.standing != Standing::New
            || shared.is_allowed_by_operator
            || shared.voter_summary.are_all_present;
        let elects_nobody =
            self.is_observer || self.is_upstream_established || shared.standing == Standing::Gap;

        if elects_nobody || (promise_counts && is_everybody_known) {
            self.acknowledge_epoch(
                now_ms,
                shared,
                if promise_counts { shared.epochs.current() } else { -1 },
            );
        } else {
            self.stage = Stage::AwaitingVoters {
                until_ms: now_ms + shared.options.tick_ms,
                had_newer_voter: shared.voter_summary.has_newer_voter,
            };
        }
    }

    /// Checks again whether the promise of a new server counts, after a vote has arrived or time
    /// has passed.
    ///
    /// # Errors
    /// A voter has a later history than this leader, and can lead in its place.
    pub(crate) fn recheck_promise(
        &mut self,
        now_ms: u64,
        shared: &mut Shared,
    ) -> Result<(), RoleEnd> {
        let Stage::AwaitingVoters { until_ms, had_newer_voter } = self.stage else { return Ok(()) };
        let promise_counts = shared.counts_towards_quorum(self.was_upstream_member);
        if shared.voter_summary.has_newer_voter && !had_newer_voter {
            return Err(RoleEnd::LeaderBehindVoter);
        }

        if promise_counts && (shared.voter_summary.are_all_present || now_ms >= until_ms) {
            self.acknowledge_epoch(now_ms, shared, shared.epochs.current());
        } else if now_ms >= until_ms {
            shared.report_obstacle(shared.voter_summary.obstacle());
            self.acknowledge_epoch(now_ms, shared, -1);
        }
        Ok(())
    }

    /// Sends ACKEPOCH with the current epoch, or with -1 for a promise that does not count.
    fn acknowledge_epoch(&mut self, now_ms: u64, shared: &mut Shared, current: i64) {
        assert!(
            current == -1 || shared.epochs.accepted() == self.epoch,
            "epoch-promised-once: the promise of {} is not durable",
            self.epoch
        );

        // A promise that counts must name the true end of the log, so that the candidate can check
        // that it lacks nothing. One that does not count may name less: zxid 0 makes the leader
        // send a snapshot, and `common` hides a tail from a ZooKeeper leader.
        self.common = self.common.filter(|_| current == -1 && !self.wants_snapshot);
        let last = self.common.unwrap_or(shared.history.last_logged());
        self.reported = if self.wants_snapshot && current == -1 { Zxid::ZERO } else { last };

        self.report_session_key(now_ms, shared);
        let mut data = (current as i32).to_be_bytes().to_vec();
        data.extend((shared.wants_diff && self.is_upstream_oxkeeper).then_some(WANTS_DIFF));
        self.send(shared, Packet::with_data(PacketKind::ACKEPOCH, self.reported, data.into()));
        self.stage = Stage::AwaitingSync;
    }
}
