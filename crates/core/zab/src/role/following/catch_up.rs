//! The learner's side of synchronisation: DIFF, TRUNC or SNAP, the transactions that follow,
//! NEWLEADER and UPTODATE.
//!
//! The *tail* of a history is logged but not committed. A *mark* is the hash of a transaction's
//! header. The *promise* is the learner's ACKEPOCH; it *counts* if the leader may use it for the
//! quorum of its new epoch.

use super::{Batches, Following, Stage};
use crate::config::Config;
use crate::election::exclusions::RESTORED_EPOCH;
use crate::history::Lookup;
use crate::history::check::compare_epochs;
use crate::history::restore::is_other_history;
use crate::interface::input::LearnerPort;
use crate::interface::output::{Output, PeerStep, RoleChange};
use crate::interface::role_end::{ProtocolError, RoleEnd};
use crate::role::observer_master::ObserverMaster;
use crate::role::shared::Shared;
use crate::wire::packet::{self, HistoryMatch, LeaderFlags, Packet, PacketKind, epoch_zxid};
use log::{info, warn};
use oxkeeper_proto::{EpochStarts, Mark, Milestone, Zxid, mutant};

impl Following {
    /// Handles DIFF, TRUNC or SNAP.
    pub(super) fn handle_sync_start(
        &mut self,
        now_ms: u64,
        shared: &mut Shared,
        packet: &Packet,
    ) -> Result<(), RoleEnd> {
        let last = self.common.unwrap_or(shared.history.last_logged());

        // A learner asks for a snapshot by reporting zxid 0. If its history is empty, that is also
        // its last zxid, and asking again would get the same answer.
        let has_asked_for_all = self.wants_snapshot && self.reported == Zxid::ZERO;
        self.is_continued =
            packet.kind != PacketKind::SNAP && self.reported == last && !has_asked_for_all;

        // A restored tree need not be the one that the ensemble had at that zxid: the restore may
        // have expired sessions, or used the backup of another ensemble. The leader's vote alone
        // does not show that it was restored too: a vote of its first election has the same epoch,
        // and may arrive late.
        let is_upstream_restored = self.is_upstream_oxkeeper
            && !self.was_upstream_member
            && shared.voter_summary.leader_epoch <= RESTORED_EPOCH;
        let is_unverified = shared.is_restored() && !is_upstream_restored;
        if (shared.has_diverged || is_unverified) && self.is_continued {
            // The tree here is wrong, and a DIFF or TRUNC would preserve it. The learner could not
            // ask for a snapshot at once: a promise counts only if ACKEPOCH names the true end of
            // the log. On a second connection the promise need not count, so ACKEPOCH can name zxid
            // 0, which makes the leader send a snapshot.
            self.request_snapshot(now_ms, shared);
            return Ok(());
        }

        info!(
            "Synchronising with leader {} from zxid {last} using {} {}",
            self.upstream.sid.0, packet.kind, packet.zxid
        );
        if packet.kind == PacketKind::SNAP && self.may_hide_tail(shared) {
            info!("Reconnecting with the last committed zxid to avoid a snapshot");
            self.common = Some(shared.history.last_committed());
            self.connect_again(now_ms, shared);
            return Ok(());
        }

        match packet.kind {
            PacketKind::DIFF => {
                if !self.is_continued {
                    // This learner has reported zxid 0 to get a snapshot, but the leader sends its
                    // whole history as a DIFF. So start from an empty history.
                    shared.install(Zxid::ZERO, EpochStarts::for_empty_history());
                }
                self.begin_transactions(now_ms, shared);
            }
            PacketKind::TRUNC => self.handle_trunc(now_ms, shared, packet)?,
            PacketKind::SNAP => {
                if packet.zxid.0 < 0 {
                    return Err(ProtocolError::SnapWithoutZxid.into());
                }
                self.common = None;
                let milestones = packet::decode_milestones(packet.data.as_deref());
                self.epoch_starts = EpochStarts::new(milestones);
                self.stage = Stage::Receiving { zxid: packet.zxid };
            }
            _ => return Err(ProtocolError::ExpectedSync.into()),
        }
        Ok(())
    }

    /// Truncates the history, or asks for a snapshot if that would not leave a prefix of the
    /// leader's.
    fn handle_trunc(
        &mut self,
        now_ms: u64,
        shared: &mut Shared,
        packet: &Packet,
    ) -> Result<(), RoleEnd> {
        if packet.zxid > self.reported || packet.zxid.0 < 0 {
            return Err(ProtocolError::UnknownTruncZxid.into());
        }

        // A snapshot from an idle leader has the zxid of its epoch, with counter 0. A leader on
        // ZooKeeper 3.4 finds no transaction with that zxid, and sends TRUNC to the one before it.
        // That leader lacks nothing, but a snapshot cannot be truncated, so this learner needs a
        // new one.
        let is_later_snapshot = |zxid: Zxid| zxid.counter() == 0 && zxid > packet.zxid;
        let committed = shared.history.last_committed_on_disk().map(|committed| committed.zxid);
        let truncates_into_snapshot =
            is_later_snapshot(self.reported) || committed.is_some_and(is_later_snapshot);
        if truncates_into_snapshot && !self.is_upstream_oxkeeper {
            info!("Cannot truncate to {}: asking for a snapshot", packet.zxid);
            self.request_snapshot(now_ms, shared);
            return Ok(());
        }

        // `committed-stays`, also under a ZooKeeper leader, which has not compared the histories.
        if self.guards_commits() && committed.is_some_and(|committed| committed > packet.zxid) {
            self.check_committed(shared, HistoryMatch::Lacks)?;
        }

        // `one-history`: if the transaction at the truncation point differs from the leader's, the
        // earlier history cannot be trusted either.
        let cut = packet::decode_milestones(packet.data.as_deref()).first().copied();
        let is_other_history = cut.is_some_and(|cut| match shared.history.lookup(cut.zxid) {
            Lookup::At(local_mark) => local_mark.differs(cut.mark),
            Lookup::Absent | Lookup::Beyond | Lookup::Earlier => false,
        });
        if is_other_history && !mutant!(HistoriesMixed) {
            warn!(
                "History differs from leader {} at the TRUNC zxid: a snapshot is needed",
                self.upstream.sid.0
            );
            self.request_snapshot(now_ms, shared);
            return Ok(());
        }

        // After a restart only the end of the history is in memory, so the check above may have
        // found nothing. The disk gets the mark and compares it with the log.
        let mark = cut.filter(|cut| cut.zxid == packet.zxid).map_or(Mark::UNKNOWN, |cut| cut.mark);
        shared.truncate(Milestone { zxid: packet.zxid, mark });
        self.common = None;
        self.begin_transactions(now_ms, shared);
        Ok(())
    }

    /// Whether this learner refuses an upstream whose history lacks transactions committed here. A
    /// follower always does. An observer does so only directly under an Oxkeeper leader, since its
    /// observer master may merely lag behind the master that it used before.
    fn guards_commits(&self) -> bool {
        !self.is_observer || (self.is_upstream_oxkeeper && self.upstream.sid == self.leader)
    }

    /// Connects again and asks for a snapshot. The epoch was promised on the first connection, so
    /// the new ACKEPOCH need not count and may name zxid 0, which makes the leader send a snapshot.
    pub(super) fn request_snapshot(&mut self, now_ms: u64, shared: &mut Shared) {
        self.wants_snapshot = true;
        self.connect_again(now_ms, shared);
    }

    /// Returns whether reporting only the committed zxid could make a ZooKeeper leader send a DIFF
    /// instead of this snapshot.
    fn may_hide_tail(&self, shared: &Shared) -> bool {
        // Once a ZooKeeper leader has proposed something, it answers a tail of an earlier epoch
        // with SNAP instead of TRUNC. A snapshot would disconnect all kept clients
        // (`clients-never-go-back`). So the learner connects again, names its last committed
        // transaction, and removes the tail itself (`compare_tail`).
        let has_tail =
            shared.history.outstanding() > 0 && shared.history.last_committed().counter() != 0;
        has_tail
            && !self.is_upstream_oxkeeper
            && !self.wants_snapshot
            && self.common.is_none()
            && !shared.is_replacing()
    }

    /// Removes the tail that the upstream does not have.
    fn truncate_tail(&mut self, shared: &mut Shared) {
        if let Some(common) =
            self.common.take().filter(|common| *common < shared.history.last_logged())
        {
            shared.truncate(Milestone::unmarked(common));
        }
    }

    /// Compares a transaction of the upstream with the hidden tail, and truncates that at the first
    /// difference.
    pub(super) fn compare_tail(&mut self, shared: &mut Shared, zxid: Zxid, payload: &[u8]) {
        // Truncating the whole tail and logging it again would be simpler. But this server has
        // acknowledged the tail, so it may be committed. A crash between truncating and logging
        // could leave those transactions on less than a quorum.
        let Some(common) = self.common.filter(|common| *common < zxid) else { return };
        let local_txn = shared.history.tail_after(common).next();
        let is_same = local_txn.is_some_and(|(at, local_txn)| {
            *at == zxid
                && (!Mark::of(local_txn).differs(Mark::of(payload)) || mutant!(HistoriesMixed))
        });

        if is_same {
            self.common = Some(zxid);
        } else {
            self.truncate_tail(shared);
        }
    }

    fn connect_again(&mut self, now_ms: u64, shared: &mut Shared) {
        // Forget the batches: after a refused truncation, the disk has skipped their transactions.
        self.batches = Batches::default();
        if let Some(link) = self.link.take() {
            shared.outputs.push_back(Output::Peer(PeerStep::Close { link }));
        }
        self.extend_deadline(now_ms, shared);
        self.dial(shared, 0);
    }

    pub(super) fn handle_snapshot(
        &mut self,
        now_ms: u64,
        shared: &mut Shared,
    ) -> Result<(), RoleEnd> {
        let Stage::Receiving { zxid } = self.stage else {
            return Err(ProtocolError::UnannouncedSnapshot.into());
        };

        shared.install(zxid, std::mem::take(&mut self.epoch_starts));
        self.begin_transactions(now_ms, shared);
        Ok(())
    }

    /// Starts receiving transactions, once the local history is a prefix of the leader's committed
    /// history.
    fn begin_transactions(&mut self, now_ms: u64, shared: &Shared) {
        self.stage = Stage::CatchingUp;
        self.committed = self.common.unwrap_or(shared.history.last_logged());
        self.extend_deadline(now_ms, shared);
    }

    /// Handles a packet between DIFF, TRUNC or SNAP and UPTODATE.
    pub(super) fn handle_sync_packet(
        &mut self,
        now_ms: u64,
        shared: &mut Shared,
        packet: Packet,
    ) -> Result<(), RoleEnd> {
        match packet.kind {
            PacketKind::PROPOSAL => self.handle_proposal(shared, packet),
            PacketKind::COMMIT => self.handle_commit(shared, packet.zxid).map(drop),
            PacketKind::INFORM => {
                // An observer sends no ACKs. Without progress reports it would look dead while
                // UPTODATE is queued behind a backlog.
                self.report_progress(now_ms, shared);
                let zxid = packet.zxid;
                self.handle_proposal(shared, packet)?;
                self.commit(shared, zxid)
            }
            PacketKind::COMMITANDACTIVATE | PacketKind::INFORMANDACTIVATE => {
                self.commit_and_activate(shared, packet)
            }
            PacketKind::NEWLEADER if self.stage == Stage::CatchingUp => {
                self.handle_new_leader(now_ms, shared, &packet)
            }
            // ZooKeeper 3.4.5 sends it twice until a quorum has acknowledged it (ZOOKEEPER-1324).
            PacketKind::NEWLEADER
                if shared.is_upstream_3_4 && packet.zxid == epoch_zxid(self.epoch) =>
            {
                Ok(())
            }
            PacketKind::UPTODATE if self.stage == Stage::AwaitingUpToDate => {
                if let Some(config) = self.new_config.take() {
                    self.activate(shared, config, None)?;
                }
                let flags = LeaderFlags::decode(packet.data.as_deref()).unwrap_or_default();
                self.handle_up_to_date(now_ms, shared, flags);
                if shared.dispute.is_copy {
                    self.request_confirmation(shared);
                }
                self.check_dispute(shared)
            }
            PacketKind::UPTODATE | PacketKind::NEWLEADER => Err(ProtocolError::OutOfOrder.into()),
            // Like Java, a learner answers no PING before UPTODATE.
            _ => Ok(()),
        }
    }

    /// Adds new commits to the current batch, if they may be applied before UPTODATE.
    pub(super) fn extend_batch(&mut self, shared: &mut Shared) {
        // The next leader may truncate the history of one that is not established. A ZooKeeper
        // leader does not say whether it is established, but only an established leader commits in
        // its own epoch.
        let is_established = self.is_upstream_established
            || self.uses_observer_master()
            || self.committed > epoch_zxid(self.epoch);
        // A server that has kept its clients applies nothing before UPTODATE.
        let keeps_clients = shared.wants_diff;
        // A leader that is not established sends a snapshot file and the whole log after it, which
        // can take more memory than the tree. That outweighs loading the tree again after a TRUNC.
        let may_apply = is_established || shared.is_replacing();
        if may_apply && !keeps_clients && !self.is_serving() {
            self.batches.extend(shared, self.committed);
        }
    }

    /// Applies the batches that a barrier has made durable.
    pub(super) fn apply_batches(&mut self, shared: &mut Shared, step: u64) {
        let Some(through) = self.batches.take_durable(step) else { return };

        // `committed-stays`: applied transactions may be evicted from memory. If they prove that
        // the leader lacks this server's commits, they must not be applied, because the check at
        // NEWLEADER needs them to refuse that leader.
        let committed = shared.history.last_committed_on_disk();
        let is_comparable = committed.is_some_and(|committed| committed.zxid <= through);
        if is_comparable && self.compare_committed(shared) == HistoryMatch::Lacks {
            return;
        }

        shared.commit_through(through);
    }

    /// Handles NEWLEADER: the history is complete, and becomes that of the epoch.
    fn handle_new_leader(
        &mut self,
        now_ms: u64,
        shared: &mut Shared,
        packet: &Packet,
    ) -> Result<(), RoleEnd> {
        if packet.zxid != epoch_zxid(self.epoch) {
            return Err(ProtocolError::WrongEpoch.into());
        }

        // This is the last moment to refuse. A snapshot is only staged so far, and the old files
        // still count if the role ends here (`staged-until-complete`).
        let leader_starts = shared.history.epoch_starts();
        if shared.restore.as_ref().is_some_and(|marker| is_other_history(marker, leader_starts)) {
            self.check_committed(shared, HistoryMatch::Lacks)?;
        }
        if self.guards_commits() {
            self.check_committed(shared, self.compare_committed(shared))?;
        }
        self.truncate_tail(shared);
        self.check_upstream_release(now_ms, shared);

        // Only ZooKeeper 3.4 sends NEWLEADER without a configuration.
        shared.is_upstream_3_4 = !self.is_upstream_oxkeeper && packet.data.is_none();
        self.new_config = read_config(shared, packet.data.as_deref());
        if let Some(config) = &self.new_config {
            shared.adopt_proposed_config(config.clone());
        }

        // The proposals before NEWLEADER are not acknowledged one by one (`newleader-first`).
        self.acknowledged = self.committed;
        self.stage = if self.must_verify(shared) {
            Stage::Logging { step: shared.barrier() }
        } else {
            Stage::Persisting { step: shared.commit_epoch(self.epoch) }
        };
        Ok(())
    }

    /// Returns whether the leader's history, as far as it has arrived, holds what is committed
    /// here.
    fn compare_committed(&self, shared: &Shared) -> HistoryMatch {
        let Some(committed) = shared.history.last_committed_on_disk() else {
            return HistoryMatch::Unknown;
        };
        match shared.history.lookup(committed.zxid) {
            Lookup::At(mark) if mark.differs(committed.mark) => HistoryMatch::Lacks,
            Lookup::Absent | Lookup::Beyond => HistoryMatch::Lacks,
            Lookup::At(_) | Lookup::Earlier => {
                compare_epochs(&shared.history, self.begin, committed.zxid)
            }
        }
    }

    /// Acknowledges NEWLEADER, when first the history and then the epoch are durable
    /// (`durable-before-acknowledged`).
    pub(super) fn acknowledge_new_leader(&mut self, now_ms: u64, shared: &mut Shared) {
        assert_eq!(shared.epochs.current(), self.epoch, "durable-before-acknowledged: NEWLEADER");

        // Only a replaced history repairs a diverged tree.
        if !self.is_continued {
            shared.has_diverged = false;
            shared.dispute.record_replaced(now_ms, self.epoch);
        }

        self.acknowledge_one(shared, epoch_zxid(self.epoch));
        self.stage = Stage::AwaitingUpToDate;
        self.extend_deadline(now_ms, shared);
        self.acknowledge(shared);
    }

    fn handle_up_to_date(&mut self, now_ms: u64, shared: &mut Shared, flags: LeaderFlags) {
        assert!(!shared.is_replacing(), "staged-until-complete");

        // ZooKeeper followers acknowledge NEWLEADER a second time, which leaders ignore.
        self.acknowledge_one(shared, epoch_zxid(self.epoch));
        self.stage = Stage::Serving;
        self.extend_deadline(now_ms, shared);

        shared.commit_through(self.committed);
        shared.history.mark_commits_final();

        let counts = &mut shared.counts;
        if self.is_observer {
            counts.observer_syncs += 1;
        } else {
            counts.follower_syncs += 1;
        }
        counts.last_sync_ms = now_ms.saturating_sub(self.began_ms);
        info!(
            "Up to date with leader {} in epoch {:x} at {}",
            self.upstream.sid.0, self.epoch, self.committed
        );

        self.apply_leader_flags(now_ms, shared, flags);
        shared.outputs.push_back(Output::Role(RoleChange::Serve));
        self.update_session_key(now_ms, shared);

        let is_observer_master = shared.options.observer_masters && !self.is_observer;
        if is_observer_master && let Some(link) = self.link {
            self.observer_master = Some(ObserverMaster::begin(now_ms, shared, self.epoch, link));
            shared.outputs.push_back(Output::Peer(PeerStep::Listen {
                on: true,
                port: LearnerPort::Observers,
            }));
        }
    }
}

/// Reads the configuration in NEWLEADER. Like Java, takes less than two bytes for none, and
/// continues without one that it cannot read.
fn read_config(shared: &Shared, data: Option<&[u8]>) -> Option<Config> {
    let data = data.filter(|data| data.len() > 1 && shared.options.reconfig_enabled)?;
    let text = std::str::from_utf8(data).ok()?;
    Config::parse(text)
        .inspect_err(|error| warn!("The leader's configuration cannot be read: {error}"))
        .ok()
}
