//! The learner's side of the broadcast phase: logs, acknowledges and commits transactions, and
//! handles the other packets that follow UPTODATE.

use super::{Following, Stage};
use crate::config::Config;
use crate::config::quorum::Sid;
use crate::interface::output::{ClientEvent, Output};
use crate::interface::role_end::{ProtocolError, RoleEnd};
use crate::role::shared::Shared;
use crate::wire::packet::{
    self, LeaderFlags, MAX_CUMULATIVE_TXNS, Packet, PacketKind, epoch_of, epoch_zxid,
};
use bytes::Buf;
use log::warn;
use oxkeeper_proto::{SessionId, Zxid, mutant};

impl Following {
    /// Handles a packet after UPTODATE.
    pub(super) fn handle_broadcast(
        &mut self,
        now_ms: u64,
        shared: &mut Shared,
        packet: Packet,
    ) -> Result<(), RoleEnd> {
        match packet.kind {
            PacketKind::PROPOSAL => {
                shared.counts.proposals_received += 1;
                return self.handle_proposal(shared, packet);
            }
            PacketKind::COMMIT => {
                shared.counts.commits_received += self.handle_commit(shared, packet.zxid)?;
            }
            PacketKind::INFORM => {
                shared.counts.commits_received += 1;
                let zxid = packet.zxid;
                self.handle_proposal(shared, packet)?;
                return self.commit(shared, zxid);
            }
            PacketKind::COMMITANDACTIVATE | PacketKind::INFORMANDACTIVATE => {
                return self.commit_and_activate(shared, packet);
            }
            PacketKind::PING => return self.handle_ping(now_ms, shared, &packet),
            PacketKind::BEAT => self.handle_lease_message(now_ms, shared, packet),
            PacketKind::PROBE => self.handle_probe(shared, &packet),
            PacketKind::DIGEST => return self.handle_poll_message(now_ms, shared, &packet),
            PacketKind::MOVED => {
                let id = packet.data.as_deref().and_then(<[u8]>::first_chunk);
                let session =
                    SessionId(i64::from_be_bytes(*id.ok_or(ProtocolError::MalformedMoved)?));
                shared.outputs.push_back(Output::Client(ClientEvent::ResumedElsewhere { session }));
            }
            PacketKind::REVALIDATE => match packet::decode_revalidated(packet.data.as_ref()) {
                Some((session, is_valid)) => match &mut self.observer_master {
                    Some(observer_master) => {
                        observer_master.forward_revalidation_reply(shared, session, is_valid)
                    }
                    None => shared
                        .outputs
                        .push_back(Output::Client(ClientEvent::Revalidated { session, is_valid })),
                },
                None => return Err(ProtocolError::MalformedRevalidate.into()),
            },
            PacketKind::SYNC => match &mut self.observer_master {
                Some(observer_master) => observer_master.forward_sync_reply(shared),
                None => shared.outputs.push_back(Output::Client(ClientEvent::Synced)),
            },
            kind => warn!("Ignoring unexpected packet {kind} {} from the leader", packet.zxid),
        }
        Ok(())
    }

    /// Answers a PING: with the sessions if it asks for them, as those of ZooKeeper leaders do, and
    /// otherwise at once.
    fn handle_ping(
        &mut self,
        now_ms: u64,
        shared: &mut Shared,
        packet: &Packet,
    ) -> Result<(), RoleEnd> {
        let leader_flags = LeaderFlags::decode(packet.data.as_deref());
        if let Some(successor) = leader_flags.and_then(|leader_flags| leader_flags.successor) {
            return Err(RoleEnd::SuccessorNamed { successor });
        }

        if let Some(flags) = leader_flags {
            self.apply_leader_flags(now_ms, shared, flags);
        }

        if leader_flags.is_none_or(|leader_flags| leader_flags.asks_for_sessions) {
            self.update_session_key(now_ms, shared);
            self.progress.record_session_report(now_ms);
            shared.outputs.push_back(Output::Client(ClientEvent::Ping { zxid: packet.zxid }))
        } else {
            self.send(shared, Packet::new(PacketKind::PING, packet.zxid))
        }
        Ok(())
    }

    /// Logs a proposal.
    pub(super) fn handle_proposal(
        &mut self,
        shared: &mut Shared,
        packet: Packet,
    ) -> Result<(), RoleEnd> {
        let zxid = packet.zxid;
        let Some(payload) = packet.data else { return Err(ProtocolError::EmptyProposal.into()) };

        self.compare_tail(shared, zxid, &payload);
        let last = shared.history.last_logged();
        if zxid <= last {
            // The catch-up has already delivered this transaction.
            return Ok(());
        }
        if !shared.history.is_next(zxid) || epoch_of(zxid) > self.epoch {
            warn!(
                "Out-of-order proposal from leader {}: got {zxid} after {last}",
                self.upstream.sid.0
            );
            return Err(ProtocolError::ProposalGap.into());
        }

        if let Some(config) = shared.decode_reconfig(&payload) {
            shared.record_proposed_config(config);
        }
        if shared.options.compatible_with.is_some_and(|version| !version.can_read(&payload)) {
            shared.diagnostics.last_incompatible_txn = Some(zxid);
        }

        shared.append(zxid, payload);
        Ok(())
    }

    /// Commits a reconfiguration. COMMITANDACTIVATE carries the leader of the new configuration,
    /// INFORMANDACTIVATE also the transaction after it.
    pub(super) fn commit_and_activate(
        &mut self,
        shared: &mut Shared,
        packet: Packet,
    ) -> Result<(), RoleEnd> {
        let Some(mut data) = packet.data.filter(|data| data.len() >= 8) else {
            return Err(ProtocolError::ReconfigWithoutLeader.into());
        };
        let designated = Sid(data.get_i64());

        if packet.kind == PacketKind::INFORMANDACTIVATE {
            self.handle_proposal(
                shared,
                Packet::with_data(PacketKind::PROPOSAL, packet.zxid, data),
            )?;
        }

        let proposal = shared
            .history
            .tail_after(self.committed)
            .next()
            .filter(|(zxid, _)| *zxid == packet.zxid);
        let config = proposal.and_then(|(_, payload)| shared.decode_reconfig(payload));

        self.commit_as(shared, packet.zxid, Some(designated))?;
        config.map_or(Ok(()), |config| self.activate(shared, config, Some(designated)))
    }

    /// Activates a configuration; `designated` is its leader, if the upstream has named one.
    ///
    /// # Errors
    /// When the new configuration gives this server another role, or another leader.
    pub(super) fn activate(
        &self,
        shared: &mut Shared,
        config: Config,
        designated: Option<Sid>,
    ) -> Result<(), RoleEnd> {
        let address = |config: &Config| {
            let member = config.members.get(&self.leader).filter(|_| config.is_voter(self.leader));
            member.and_then(|member| member.addresses.first()).map(|address| address.quorum())
        };

        // If the upstream has named no leader, the leader counts as changed unless it is a voter
        // with the same quorum address in the old and the new configuration.
        let before = address(&shared.config);
        let has_changed = shared.activate(config);
        let has_other_leader = match designated {
            Some(designated) => designated != self.leader,
            None => before.is_none() || before != address(&shared.config),
        };

        if has_changed && (has_other_leader || shared.is_observer() != self.is_observer) {
            Err(RoleEnd::Reconfigured { designated: designated.filter(|_| has_other_leader) })
        } else {
            Ok(())
        }
    }

    /// Handles a COMMIT, and returns how many transactions it commits. The COMMIT of an Oxkeeper
    /// leader also commits all earlier proposals.
    pub(super) fn handle_commit(
        &mut self,
        shared: &mut Shared,
        zxid: Zxid,
    ) -> Result<u64, RoleEnd> {
        let mut count = 1;
        if self.is_upstream_oxkeeper && shared.history.is_outstanding(zxid) {
            while let Some(earlier) = shared.history.next_outstanding(self.committed)
                && earlier < zxid
            {
                self.commit(shared, earlier)?;
                count += 1;
            }
        }

        self.commit(shared, zxid)?;
        Ok(count)
    }

    pub(super) fn commit(&mut self, shared: &mut Shared, zxid: Zxid) -> Result<(), RoleEnd> {
        self.commit_as(shared, zxid, None)
    }

    /// Commits the next transaction; `designated` is the leader that a reconfiguration names.
    fn commit_as(
        &mut self,
        shared: &mut Shared,
        zxid: Zxid,
        designated: Option<Sid>,
    ) -> Result<(), RoleEnd> {
        if zxid <= self.committed {
            return Ok(());
        }

        let expected = shared.history.next_outstanding(self.committed);
        if expected != Some(zxid) {
            let next = expected.map_or_else(
                || "nothing was proposed".to_owned(),
                |next| format!("{next} is the next proposal"),
            );
            warn!("The leader {} committed {zxid}, but {next}", self.upstream.sid.0);
            return Err(ProtocolError::UnmatchedCommit.into());
        }

        self.committed = zxid;
        if self.stage == Stage::Serving {
            shared.history.commit_first(&mut shared.outputs);
            debug_assert!(shared.history.last_committed() <= zxid, "only-committed-is-served");
            self.with_observer_master(|observer_master| {
                observer_master.forward_commit(shared, zxid, designated)
            });
        }
        Ok(())
    }

    /// Acknowledges the proposals of this epoch that are durable, committed meanwhile or not. A
    /// ZooKeeper leader counts them one by one, and drops a follower that leaves one out. Every
    /// Oxkeeper release takes an ACK for all earlier proposals, too.
    pub(super) fn acknowledge(&mut self, shared: &mut Shared) {
        // `durable-before-acknowledged`: the leader may commit on this ACK and answer its client,
        // so the proposal has to survive a power failure here.
        let history = &shared.history;
        let durable =
            if mutant!(LogNotAwaited) { history.last_logged() } else { history.durable() };
        if self.is_observer
            || durable <= self.acknowledged
            || !matches!(self.stage, Stage::AwaitingUpToDate | Stage::Serving)
        {
            return;
        }

        assert_eq!(shared.epochs.current(), self.epoch, "newleader-first: ACK before NEWLEADER");
        let first_of_epoch = Zxid(epoch_zxid(self.epoch).0 + 1);
        let mut zxid = self.acknowledged.next().max(first_of_epoch);
        // `step` is the number of proposals that one ACK may cover.
        let step = if self.is_upstream_oxkeeper { MAX_CUMULATIVE_TXNS } else { 1 };
        while zxid <= durable {
            zxid = durable.min(Zxid(zxid.0.saturating_add(i64::from(step - 1))));
            self.acknowledge_one(shared, zxid);
            zxid = zxid.next();
        }
        self.acknowledged = durable;
    }
}
