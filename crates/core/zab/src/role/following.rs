//! The follower and observer roles. A learner connects and accepts the leader's epoch
//! (`handshake.rs`), synchronises (`catch_up.rs`), and then logs, acknowledges and commits
//! proposals (`broadcast.rs`).
//!
//! Nothing is acknowledged before it is durable. Before UPTODATE, only the commits of an
//! established leader are applied (`batches.rs`). At worst, an interrupted sync leaves a log that
//! the next leader truncates or replaces (`staged-until-complete`).
//!
//! The *upstream* is the server from which the learner gets its transactions: the leader, or an
//! observer master. The *link* is the connection to it. To *promise* an epoch is to store it in
//! `acceptedEpoch` and answer with ACKEPOCH.

mod batches;
mod broadcast;
mod catch_up;
mod digests;
mod handshake;
mod lease;
mod probes;
mod progress;
mod session_key;

use crate::config::Config;
use crate::config::quorum::Sid;
use crate::interface::input::{Input, LearnerPort, LinkId};
use crate::interface::output::{Output, PeerStep};
use crate::interface::role_end::{ProtocolError, RoleEnd};
use crate::role::observer_master::ObserverMaster;
use crate::role::probe::{Probe, Prober};
use crate::role::shared::Shared;
use crate::wire::packet::{LeaderFlags, Packet, PacketKind, WANTS_TO_LEAD};
use batches::Batches;
use bytes::Bytes;
use digests::PollState;
use log::warn;
use oxkeeper_proto::{EpochStarts, Milestone, SessionId, Zxid};
use progress::ProgressReports;
use session_key::KeyExchange;

/// How far a learner is in joining its upstream. Each `step` is the number of the disk barrier that
/// the stage waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// Connecting, or pausing between two attempts. `attempts` counts the attempts so far, and
    /// `retry_ms` is the time at which a pause ends.
    Connecting { attempts: u32, retry_ms: u64 },
    /// FOLLOWERINFO or OBSERVERINFO is sent.
    Registering,
    /// The promise of the epoch is being written to disk.
    Accepting { step: u64 },
    /// A server with a new data directory delays its ACKEPOCH, at most until the time `until_ms`,
    /// to hear the remaining voters (`newcomer-waits`). `had_newer_voter` says whether a voter with
    /// a later history than the leader's was already known when the wait began.
    AwaitingVoters { until_ms: u64, had_newer_voter: bool },
    /// Waiting for DIFF, TRUNC or SNAP.
    AwaitingSync,
    /// A snapshot is arriving.
    Receiving { zxid: Zxid },
    /// Transactions are arriving, until NEWLEADER.
    CatchingUp,
    /// Only with a gap: the history is being written to disk, to be applied afterwards.
    Logging { step: u64 },
    /// Only with a gap: the history is being applied up to `zxid`, to compare its digests.
    Verifying { zxid: Zxid },
    /// The history and the epoch are being written to disk.
    Persisting { step: u64 },
    /// NEWLEADER is acknowledged; waiting for UPTODATE.
    AwaitingUpToDate,
    /// Up to date.
    Serving,
}

/// The server from which a learner gets its transactions: the leader, or an observer master.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Upstream {
    pub sid: Sid,
    pub port: LearnerPort,
}

/// The state of a follower or observer.
pub(crate) struct Following {
    upstream: Upstream,
    /// The leader of the ensemble.
    leader: Sid,
    is_observer: bool,
    stage: Stage,
    /// The link to the upstream, open or being made.
    link: Option<LinkId>,
    has_leader_info: bool,
    epoch: i64,
    /// When the role began, milliseconds.
    began_ms: u64,
    /// When the role ends unless something arrives, milliseconds.
    deadline_ms: u64,
    /// When the upstream was heard last, milliseconds.
    heard_ms: u64,
    /// The lease and leadership transfer flags from the upstream's UPTODATE or last PING.
    flags: LeaderFlags,
    /// The configuration in NEWLEADER, which UPTODATE activates.
    new_config: Option<Config>,
    /// The upstream is an Oxkeeper server.
    is_upstream_oxkeeper: bool,
    /// The upstream has been part of an ensemble before.
    was_upstream_member: bool,
    /// The upstream is an established leader, which needs no promise.
    is_upstream_established: bool,
    /// Whether the catch-up builds on this server's history (DIFF or TRUNC), instead of replacing
    /// it.
    is_continued: bool,
    /// Whether a snapshot is required: the history differs from the leader's, or the log does not
    /// reach back to the truncation point.
    wants_snapshot: bool,
    /// The first transaction of the epoch that contains this server's last committed transaction.
    /// It is saved before the catch-up, since a snapshot replaces the history's list of epoch
    /// starts.
    begin: Option<Milestone>,
    /// The first transactions of the epochs of the snapshot that is arriving.
    epoch_starts: EpochStarts,
    /// The last zxid that this learner has reported in ACKEPOCH.
    reported: Zxid,
    /// The last transaction that is known to be in both this history and the upstream's. It is set
    /// only while this learner hides its uncommitted transactions from a ZooKeeper leader, in order
    /// to get a DIFF instead of a snapshot (see `may_hide_tail`).
    common: Option<Zxid>,
    /// The last transaction that the upstream has committed and this learner has received.
    committed: Zxid,
    /// Every proposal up to here is acknowledged, or needs no acknowledgement.
    acknowledged: Zxid,
    /// The observers that an observer master feeds once it is up to date.
    observer_master: Option<ObserverMaster>,
    batches: Batches,
    poll: PollState,
    prober: Prober,
    progress: ProgressReports,
    key_exchange: KeyExchange,
}

impl Following {
    pub(crate) fn begin(
        now_ms: u64,
        shared: &mut Shared,
        upstream: Upstream,
        leader: Sid,
        connect_timeout_ms: u64,
    ) -> Self {
        let limit = if shared.options.connect_limit > 0 {
            shared.options.connect_limit
        } else {
            shared.options.init_limit
        };

        let mut following = Self {
            upstream,
            leader,
            is_observer: shared.is_observer(),
            stage: Stage::Connecting { attempts: 0, retry_ms: now_ms },
            link: None,
            has_leader_info: false,
            epoch: 0,
            began_ms: now_ms,
            deadline_ms: now_ms + connect_timeout_ms.min(shared.ticks_ms(limit)),
            heard_ms: now_ms,
            flags: LeaderFlags::default(),
            new_config: None,
            is_upstream_oxkeeper: false,
            was_upstream_member: false,
            is_upstream_established: false,
            is_continued: false,
            wants_snapshot: shared.has_diverged,
            begin: None,
            epoch_starts: EpochStarts::default(),
            reported: Zxid::ZERO,
            common: None,
            committed: shared.history.last_committed(),
            acknowledged: Zxid::ZERO,
            observer_master: None,
            batches: Batches::default(),
            poll: PollState::default(),
            prober: Prober::default(),
            progress: ProgressReports::default(),
            key_exchange: KeyExchange::default(),
        };

        following.dial(shared, 0);
        following
    }

    pub(crate) fn upstream(&self) -> Sid {
        self.upstream.sid
    }

    pub(crate) fn began_ms(&self) -> u64 {
        self.began_ms
    }

    pub(crate) fn is_observer(&self) -> bool {
        self.is_observer
    }

    pub(crate) fn is_serving(&self) -> bool {
        self.stage == Stage::Serving
    }

    /// Whether the upstream is an observer master.
    pub(crate) fn uses_observer_master(&self) -> bool {
        self.upstream.port == LearnerPort::Observers
    }

    /// Whether the upstream has identified itself as an Oxkeeper server in LEADERINFO.
    pub(crate) fn is_upstream_oxkeeper(&self) -> bool {
        self.is_upstream_oxkeeper
    }

    /// Whether the upstream has answered, and the learner is on its way to serving.
    pub(crate) fn is_admitted(&self) -> bool {
        !matches!(self.stage, Stage::Connecting { .. } | Stage::Registering)
    }

    /// Whether an attempt to connect, authenticate and register is in progress.
    pub(crate) fn is_connecting(&self) -> bool {
        !self.is_admitted() && self.link.is_some()
    }

    /// Returns whether the learner has long been waiting for data from its upstream.
    pub(crate) fn is_link_stalled(&self, now_ms: u64, shared: &Shared) -> bool {
        let expects_data = match self.stage {
            // A new server may have to wait for more voters (`newcomer-waits`).
            Stage::AwaitingSync => self.was_upstream_member && shared.was_member(),
            Stage::Receiving { .. }
            | Stage::CatchingUp
            | Stage::AwaitingUpToDate
            | Stage::Serving => true,
            Stage::Connecting { .. }
            | Stage::Registering
            | Stage::Accepting { .. }
            | Stage::AwaitingVoters { .. }
            | Stage::Logging { .. }
            | Stage::Verifying { .. }
            | Stage::Persisting { .. } => false,
        };
        expects_data && now_ms >= self.heard_ms + shared.stalled_link_ms()
    }

    /// The leader's epoch, once it is that of the history here.
    pub(crate) fn synced_epoch(&self) -> Option<i64> {
        matches!(self.stage, Stage::AwaitingUpToDate | Stage::Serving).then_some(self.epoch)
    }

    /// The link to the upstream, open or being made.
    pub(crate) fn link(&self) -> Option<LinkId> {
        self.link
    }

    /// The leader's epoch; 0 before LEADERINFO.
    pub(crate) fn epoch(&self) -> i64 {
        self.epoch
    }

    /// The leader of the ensemble.
    pub(crate) fn leader(&self) -> Sid {
        self.leader
    }

    /// Whether the leader may transfer leadership to this server.
    pub(crate) fn may_lead_next(&self) -> bool {
        self.flags.supports_transfer && !self.is_observer
    }

    /// Returns when the next tick is due. `next_tick_ms` is when the failure detector next measures
    /// the leader's silence.
    pub(crate) fn next_timer_ms(&self, shared: &Shared, next_tick_ms: u64) -> u64 {
        let observer_master = self
            .observer_master
            .as_ref()
            .map_or(u64::MAX, |observer_master| observer_master.next_timer_ms(shared));
        match self.stage {
            Stage::Connecting { retry_ms, .. } if self.link.is_none() => {
                retry_ms.min(self.deadline_ms)
            }
            Stage::AwaitingVoters { until_ms, .. } => until_ms.min(self.deadline_ms),
            Stage::Serving if self.is_leased() => {
                observer_master.min(self.deadline_ms).min(next_tick_ms)
            }
            _ => observer_master.min(self.deadline_ms),
        }
    }

    pub(crate) fn observer_master(&self) -> Option<&ObserverMaster> {
        self.observer_master.as_ref()
    }

    /// Records that a client of this server has asked for a sync.
    pub(crate) fn record_local_sync(&mut self) {
        self.with_observer_master(ObserverMaster::record_local_sync);
    }

    /// Records that this server has asked whether a session is valid.
    pub(crate) fn record_local_revalidation(&mut self, session: SessionId, timeout_ms: i32) {
        self.with_observer_master(|observer_master| {
            observer_master.record_local_revalidation(session, timeout_ms)
        });
    }

    /// # Errors
    /// Why the role ends.
    pub(crate) fn handle(
        &mut self,
        now_ms: u64,
        shared: &mut Shared,
        input: Input,
    ) -> Result<(), RoleEnd> {
        match input {
            _ if self.prober.owns(&input) => {
                if let Some(reached) = self.prober.take(shared, &input) {
                    self.send(shared, Probe::Port(reached).to_packet());
                }
            }
            Input::Stopping(true) if self.prober.is_listening() => {
                self.send(shared, Probe::Cancel.to_packet())
            }
            Input::LinkUp { link } if self.link == Some(link) => {
                self.send_learner_info(now_ms, shared, link)
            }
            Input::LinkUp { link } => match &mut self.observer_master {
                Some(observer_master) => observer_master.link_up(now_ms, link),
                None => shared.outputs.push_back(Output::Peer(PeerStep::Close { link })),
            },
            Input::LinkDown { link } if self.link == Some(link) => {
                return self.link_down(now_ms, shared);
            }
            Input::Packet { link, packet } if self.link == Some(link) => {
                return self.packet(now_ms, shared, packet);
            }
            Input::SnapshotNotStored { link } if self.link == Some(link) => {
                return Err(RoleEnd::SnapshotNotStored);
            }
            Input::SnapshotReceived { link } if self.link == Some(link) => {
                return self.handle_snapshot(now_ms, shared);
            }
            Input::Progress { link } if self.link == Some(link) => {
                self.handle_partial_packet(now_ms, shared)
            }
            Input::LinkDown { link } => {
                self.with_observer_master(|observer_master| observer_master.link_down(link));
                self.update_session_key(now_ms, shared);
            }
            Input::Packet { link, packet } => {
                let is_leased = self.is_leased();
                let may_change_key_reports =
                    matches!(packet.kind, PacketKind::SESSIONKEY | PacketKind::ACKEPOCH);
                self.with_observer_master(|observer_master| {
                    observer_master.packet(now_ms, shared, link, packet, is_leased)
                });
                if may_change_key_reports {
                    self.update_session_key(now_ms, shared);
                }
            }
            Input::Progress { link } => {
                self.with_observer_master(|observer_master| observer_master.progress(now_ms, link))
            }
            Input::LogSynced { through } => {
                shared.history.mark_durable(through);
                self.acknowledge(shared);
            }
            Input::Done { step } => {
                shared.handle_barrier_done(step);
                self.apply_batches(shared, step);
                self.handle_barrier_done(now_ms, shared, step);
            }
            Input::TruncateRefused => {
                // Ask for a snapshot, which replaces the log instead of truncating it. That needs a
                // new connection, on which the promise need not count again.
                warn!(
                    "Cannot truncate the log as far back as leader {} requests: a snapshot is \
                     needed",
                    self.upstream.sid.0
                );
                shared.handle_truncate_refused();
                self.request_snapshot(now_ms, shared);
            }
            Input::Mismatch(_) => return self.check_dispute(shared),
            Input::Digest { zxid, digest } => self.handle_digest(now_ms, shared, zxid, digest),
            Input::TransferLeadership { to, .. }
                if to == Some(shared.me()) && self.may_lead_next() =>
            {
                let data = Bytes::from_static(WANTS_TO_LEAD);
                self.send(shared, Packet::with_data(PacketKind::PING, Zxid(-1), data));
            }
            Input::Tick => return self.tick(now_ms, shared),
            // Links of an earlier role, and inputs for leaders.
            _ => {}
        }
        Ok(())
    }

    /// Calls a method of [`ObserverMaster`] if this server is an observer master.
    fn with_observer_master(&mut self, action: impl FnOnce(&mut ObserverMaster)) {
        if let Some(observer_master) = &mut self.observer_master {
            action(observer_master);
        }
    }

    fn packet(&mut self, now_ms: u64, shared: &mut Shared, packet: Packet) -> Result<(), RoleEnd> {
        self.extend_deadline(now_ms, shared);
        match self.stage {
            _ if packet.kind == PacketKind::SESSIONKEY => {
                self.handle_session_key(now_ms, shared, &packet);
                Ok(())
            }
            Stage::Registering => self.handle_leader_info(now_ms, shared, &packet),
            Stage::AwaitingSync if packet.kind == PacketKind::PROGRESS => {
                self.progress.handle_request(&packet);
                Ok(())
            }
            Stage::AwaitingSync => self.handle_sync_start(now_ms, shared, &packet),
            Stage::CatchingUp
            | Stage::Logging { .. }
            | Stage::Verifying { .. }
            | Stage::Persisting { .. }
            | Stage::AwaitingUpToDate => {
                self.handle_sync_packet(now_ms, shared, packet)?;
                self.extend_batch(shared);
                Ok(())
            }
            Stage::Serving => {
                self.handle_broadcast(now_ms, shared, packet)?;
                self.report_overdue_sessions(now_ms, shared);
                Ok(())
            }
            Stage::Connecting { .. }
            | Stage::Accepting { .. }
            | Stage::AwaitingVoters { .. }
            | Stage::Receiving { .. } => Err(ProtocolError::UnexpectedPacket.into()),
        }
    }

    /// Extends the deadline by the read timeout of Java's socket: initLimit until NEWLEADER is
    /// acknowledged, then syncLimit.
    fn extend_deadline(&mut self, now_ms: u64, shared: &Shared) {
        let limit = match self.stage {
            Stage::AwaitingUpToDate | Stage::Serving => shared.options.sync_limit,
            _ => shared.options.init_limit,
        };
        self.deadline_ms = now_ms + shared.ticks_ms(limit);
        self.heard_ms = now_ms;
    }

    /// Continues when the disk has executed a step.
    fn handle_barrier_done(&mut self, now_ms: u64, shared: &mut Shared, step: u64) {
        match self.stage {
            Stage::Accepting { step: awaited } if awaited <= step => {
                self.answer_leader_info(now_ms, shared)
            }
            Stage::Logging { step: awaited } if awaited <= step => self.begin_verification(shared),
            Stage::Persisting { step: awaited } if awaited <= step => {
                self.acknowledge_new_leader(now_ms, shared)
            }
            _ => {}
        }
    }

    fn tick(&mut self, now_ms: u64, shared: &mut Shared) -> Result<(), RoleEnd> {
        if now_ms >= self.deadline_ms {
            return Err(match self.stage {
                Stage::Connecting { .. } => {
                    self.mark_unreachable(shared);
                    RoleEnd::ConnectTimedOut
                }
                Stage::Serving => RoleEnd::LeaderTimedOut,
                _ => RoleEnd::SyncTimedOut,
            });
        }
        if self.is_lease_overdue(now_ms, shared) {
            return Err(RoleEnd::LeaseOverdue);
        }

        if let Stage::Connecting { attempts, retry_ms } = self.stage
            && self.link.is_none()
            && now_ms >= retry_ms
        {
            self.dial(shared, attempts);
        }

        self.recheck_promise(now_ms, shared)?;
        if self.is_leased() {
            self.renew_lease(now_ms, shared);
        }

        let is_leased = self.is_leased();
        self.with_observer_master(|observer_master| {
            observer_master.tick(now_ms, shared, is_leased)
        });
        Ok(())
    }

    fn send(&self, shared: &mut Shared, packet: Packet) {
        if let Some(link) = self.link {
            shared.send(link, packet);
        }
    }

    fn acknowledge_one(&self, shared: &mut Shared, zxid: Zxid) {
        self.send(shared, Packet::new(PacketKind::ACK, zxid));
    }
}
