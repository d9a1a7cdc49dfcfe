//! The leader's side of the broadcast phase: proposes transactions, counts ACKs and commits,
//! including reconfigurations.

use super::Leading;
use crate::config::Config;
use crate::config::quorum::{Quorum, Sid};
use crate::interface::input::LinkId;
use crate::interface::output::{ClientEvent, Output, PeerStep};
use crate::interface::role_end::RoleEnd;
use crate::role::learner::{Learner, Stage};
use crate::role::shared::Shared;
use crate::wire::packet::{MAX_CUMULATIVE_TXNS, Packet, PacketKind, RequestData, epoch_of};
use bytes::Bytes;
use oxkeeper_proto::ZooKeeperVersion::V3_4;
use oxkeeper_proto::{SessionId, Zxid, mutant};

/// A configuration that is proposed and not committed.
pub(super) struct Reconfiguration {
    zxid: Zxid,
    config: Config,
    quorum: Quorum,
}

impl Leading {
    pub(super) fn propose(
        &mut self,
        now_ms: u64,
        shared: &mut Shared,
        zxid: Zxid,
        payload: Bytes,
    ) -> Result<(), RoleEnd> {
        assert!(self.is_established(), "proposals need an established leader");
        assert_eq!(zxid, self.next_zxid(), "proposals are consecutive");

        // `commit-before-transfer`: the successor would lack this proposal, and refuse this server
        // as a follower. The request goes to the successor instead.
        if self.has_named_successor() && !mutant!(ProposedDuringTransfer) {
            return Err(RoleEnd::LeadershipTransferred);
        }

        // A counter that overflows would make a zxid of the next epoch, which nobody has promised.
        let ends_epoch = !self.is_standalone && zxid.counter() >= shared.options.last_counter;
        if ends_epoch && !mutant!(CounterRunsOver) {
            return Err(RoleEnd::CounterExhausted);
        }
        assert!(
            self.is_standalone || shared.epochs.accepted() == self.epoch,
            "epochs-in-order: proposing {zxid} after accepting epoch {}",
            shared.epochs.accepted()
        );

        if let Some(config) = shared.decode_reconfig(&payload) {
            shared.record_proposed_config(config.clone());
            self.reconfiguration = Some(Reconfiguration { zxid, quorum: config.quorum(), config });
        }

        self.last_proposed = zxid;
        if !self.is_standalone {
            let size = payload.len();
            let [_, min, max] = self.proposal_sizes.unwrap_or([size; 3]);
            self.proposal_sizes = Some([size, min.min(size), max.max(size)]);
            shared.counts.proposals += 1;
        }

        // Disconnect the ZooKeeper 3.4 learners that cannot read this transaction. Such a learner
        // would acknowledge a multi with an unknown operation, and apply only a part of it.
        while let Some(index) = self.learners.iter().position(|learner| {
            learner.is_3_4 && learner.gets_broadcasts() && !V3_4.can_read(&payload)
        }) {
            self.learners.close_too_old(now_ms, shared, index, zxid);
        }

        for learner in self
            .learners
            .iter_mut()
            .filter(|learner| learner.gets_broadcasts() && !learner.is_observer)
        {
            learner.unacknowledged.record_sent(now_ms, zxid);
            shared.outputs.push_back(Output::Peer(PeerStep::Send {
                link: learner.link,
                packet: Packet::with_data(PacketKind::PROPOSAL, zxid, payload.clone()),
            }));
        }
        shared.append(zxid, payload);
        Ok(())
    }

    /// Does the same as [`Leading::propose`] on a standalone server, but leaves it to the caller to
    /// give the transaction to the log.
    #[inline]
    pub(crate) fn propose_standalone(&mut self, shared: &mut Shared, zxid: Zxid, payload: Bytes) {
        assert_eq!(zxid, self.next_zxid(), "proposals are consecutive");
        self.last_proposed = zxid;
        shared.history.add(zxid, payload);
    }

    /// Handles a learner's ACK.
    pub(super) fn handle_ack(&mut self, shared: &mut Shared, index: usize, zxid: Zxid) {
        // Counter 0 is the second acknowledgement of NEWLEADER. A ZooKeeper follower also
        // acknowledges the transactions of its catch-up, which are committed already.
        if zxid.counter() == 0 || epoch_of(zxid) < self.epoch {
            return;
        }

        if zxid > self.last_proposed {
            return self.learners.close(
                shared,
                index,
                &format!("it acknowledged {zxid}, and the last proposal is {}", self.last_proposed),
            );
        }

        let learner = &mut self.learners[index];
        learner.durable = learner.durable.max(zxid);
        learner.unacknowledged.handle_ack(zxid);

        if shared.history.first_outstanding().is_some_and(|first| first <= zxid) {
            self.commit(shared);
        }
    }

    /// Commits the proposals that a quorum has logged.
    pub(super) fn commit(&mut self, shared: &mut Shared) {
        if !self.is_established() || self.is_deposed {
            return;
        }

        // One COMMIT may cover several proposals, but not while a sync or a reconfiguration is
        // pending: SYNC and COMMITANDACTIVATE must follow the COMMIT of everything before them.
        let has_syncs = !self.syncs.is_empty();
        let may_accumulate = !has_syncs && self.reconfiguration.is_none();
        let logged_through = self.logged_by_quorum_through(shared);
        let mut committable = self.next_committable(shared, logged_through);
        while let Some(first) = committable {
            // The answers to earlier syncs precede the COMMIT, so that a client does not read later
            // writes than it has asked for.
            if has_syncs {
                self.answer_syncs_before(shared, first);
            }

            shared.history.commit_first(&mut shared.outputs);
            shared.counts.commits += u64::from(!self.is_standalone);
            if let Some(next) = self.reconfiguration.take_if(|next| next.zxid == first) {
                return self.reconfigure(shared, next);
            }

            committable = self.next_committable(shared, logged_through);
            let is_covered_by_next = may_accumulate
                && committable.is_some()
                && !first.counter().is_multiple_of(MAX_CUMULATIVE_TXNS);
            self.send_commit(shared, first, is_covered_by_next);
            if has_syncs {
                self.answer_confirmed_syncs(shared);
            }
        }
    }

    /// Returns the latest end of a server's log that a quorum has logged. That covers all earlier
    /// proposals, so a batch needs no count for each of them.
    fn logged_by_quorum_through(&self, shared: &Shared) -> Zxid {
        let ends = self.learners.iter().map(|it| it.durable).chain([own_logged(shared)]);
        let first = shared.history.first_outstanding().unwrap_or(Zxid(i64::MAX));
        let logged = ends.filter(|end| *end >= first && self.is_logged_by_quorum(shared, *end));
        logged.max().unwrap_or(Zxid::ZERO)
    }

    fn next_committable(&self, shared: &Shared, logged_through: Zxid) -> Option<Zxid> {
        // The proposals before a pending reconfiguration need fewer servers than the logs' ends.
        shared.history.first_outstanding().filter(|first| {
            *first <= logged_through
                || (self.reconfiguration.is_some() && self.is_logged_by_quorum(shared, *first))
        })
    }

    /// Returns whether a quorum has logged a proposal. From a pending reconfiguration on, a quorum
    /// of the proposed configuration is needed, too. The oracle can replace only the quorum of the
    /// active configuration.
    fn is_logged_by_quorum(&self, shared: &Shared, zxid: Zxid) -> bool {
        let own_logged = own_logged(shared);
        if self.is_standalone {
            return own_logged >= zxid;
        }

        let has_logged = |sid| {
            if sid == shared.options.me {
                own_logged >= zxid
            } else {
                self.learners.iter().any(|learner| learner.sid == sid && learner.durable >= zxid)
            }
        };

        let has_proposed_quorum = self
            .reconfiguration
            .as_ref()
            .is_none_or(|next| zxid < next.zxid || next.quorum.is_reached(has_logged));
        let has_active_quorum =
            shared.quorum.is_reached(has_logged) || (self.is_granted(shared) && own_logged >= zxid);
        has_active_quorum && has_proposed_quorum
    }

    /// Sends COMMIT to the followers and INFORM to the observers. If `is_covered_by_next`, a later
    /// COMMIT follows at once, so followers that support cumulative commits get none now.
    fn send_commit(&self, shared: &mut Shared, zxid: Zxid, is_covered_by_next: bool) {
        let needs_packet = |learner: &&Learner| {
            let can_wait = learner.supports_cumulative_commits && !learner.is_observer;
            learner.gets_broadcasts() && !(is_covered_by_next && can_wait)
        };

        let mut payload = None;
        for learner in self.learners.iter().filter(needs_packet) {
            let payload = payload.get_or_insert_with(|| last_committed(shared));
            let packet = if learner.is_observer {
                Packet::with_data(PacketKind::INFORM, zxid, payload.clone())
            } else {
                Packet::new(PacketKind::COMMIT, zxid)
            };
            shared.outputs.push_back(Output::Peer(PeerStep::Send { link: learner.link, packet }));
        }
    }

    /// Activates the configuration that was committed last, here and on the learners.
    fn reconfigure(&mut self, shared: &mut Shared, next: Reconfiguration) {
        let payload = last_committed(shared);
        let designated = self.designated_leader(shared, &next.config, next.zxid);

        let number = designated.0.to_be_bytes();
        let committed = Bytes::copy_from_slice(&number);
        let informed = Bytes::from([&number[..], &payload].concat());
        for learner in self.learners.iter().filter(|learner| learner.gets_broadcasts()) {
            let packet = if learner.is_observer {
                Packet::with_data(PacketKind::INFORMANDACTIVATE, next.zxid, informed.clone())
            } else {
                Packet::with_data(PacketKind::COMMITANDACTIVATE, next.zxid, committed.clone())
            };
            shared.outputs.push_back(Output::Peer(PeerStep::Send { link: learner.link, packet }));
        }

        self.is_deposed = !self.activate(shared, next.config, next.zxid);
        self.next_leader.designated = self.is_deposed.then_some(designated);
        self.answer_confirmed_syncs(shared);
        self.commit(shared);
    }

    /// Activates a configuration. Returns whether this server remains the leader.
    pub(super) fn activate(&self, shared: &mut Shared, config: Config, zxid: Zxid) -> bool {
        let remains = !shared.options.reconfig_enabled
            || self.designated_leader(shared, &config, zxid) == shared.me();
        shared.activate(config);
        remains
    }

    /// Returns who is to lead in a configuration: this server if it is a voter at its present
    /// address, otherwise the voter that has acknowledged most, so that as little as possible is
    /// proposed again.
    fn designated_leader(&self, shared: &Shared, config: &Config, zxid: Zxid) -> Sid {
        let me = shared.me();
        let address = |config: &Config| {
            config.members.get(&me).and_then(|member| member.addresses.first()).map(|a| a.quorum())
        };
        if config.is_voter(me) && address(config) == address(&shared.config) {
            return me;
        }

        let has_logged = |learner: &&Learner| {
            config.is_voter(learner.sid)
                && learner.stage >= Stage::CaughtUp
                && (learner.durable >= zxid || zxid <= self.initial)
        };
        self.learners
            .iter()
            .filter(has_logged)
            .max_by_key(|learner| learner.durable)
            .map_or(me, |learner| learner.sid)
    }

    /// See [`crate::Peer::announce_session_move`].
    pub(crate) fn announce_session_move(
        &self,
        shared: &mut Shared,
        session: SessionId,
        owner: Option<LinkId>,
    ) {
        let others = self.learners.iter().filter(|learner| Some(learner.first_link) != owner);
        for learner in
            others.filter(|learner| learner.supports_probes && learner.stage == Stage::Serving)
        {
            let data = Bytes::copy_from_slice(&session.0.to_be_bytes());
            shared.send(learner.link, Packet::with_data(PacketKind::MOVED, Zxid(-1), data));
        }
    }

    /// Passes a request on that a learner forwards for its client.
    pub(super) fn request(&mut self, shared: &mut Shared, index: usize, packet: Packet) {
        let Some(request) = RequestData::decode(packet.data.as_ref()) else {
            return self.learners.close(shared, index, "malformed REQUEST");
        };

        shared.outputs.push_back(Output::Client(ClientEvent::Request {
            link: self.learners[index].link,
            session: request.session,
            cxid: request.cxid,
            op: request.op,
            body: request.body,
            auth: packet.auth,
        }));
    }
}

/// `durable-before-acknowledged`: the leader counts itself as it counts a follower. If a power
/// failure took the proposal from its log, less than a quorum would have it.
fn own_logged(shared: &Shared) -> Zxid {
    if mutant!(OwnLogNotAwaited) { shared.history.last_logged() } else { shared.history.durable() }
}

/// Returns the transaction whose commit is the last output.
fn last_committed(shared: &Shared) -> Bytes {
    match shared.outputs.back() {
        Some(Output::Commit { payload, .. }) => payload.clone(),
        other => unreachable!("the last output is the commit, not {other:?}"),
    }
}
