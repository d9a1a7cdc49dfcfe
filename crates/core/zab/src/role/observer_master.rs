//! The observer master (`observerMasterPort`): a follower that synchronises observers, forwards
//! commits to them, and relays their requests to the leader. Observers treat it as their leader,
//! but it makes no decisions.

use crate::config::quorum::Sid;
use crate::interface::input::LinkId;
use crate::interface::output::{ClientEvent, Output};
use crate::interface::views::LearnerView;
use crate::role::learner::{CatchUpTarget, Learners, Stage};
use crate::role::shared::Shared;
use crate::timers::ping_interval_ms;
use crate::wire::heartbeat::{LeaseMessage, LeaseMessageKind};
use crate::wire::packet::{self, LeaderFlags, Packet, PacketKind, RequestData, epoch_zxid};
use crate::wire::session_key::KeyReport;
use bytes::Bytes;
use log::info;
use oxkeeper_proto::{OpCode, SessionId, Zxid, mutant};
use std::collections::{BTreeMap, VecDeque};

/// The sender of a request that awaits the leader's reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Origin {
    /// This server, for a client of its own.
    Own,
    /// An observer.
    Observer(LinkId),
}

/// A REVALIDATE that the leader has not answered yet.
struct Revalidation {
    session: SessionId,
    timeout_ms: i32,
    origin: Origin,
}

/// Returns the lease settings that an observer master sends to its observers.
fn leader_flags(is_leased: bool, is_stalled: bool) -> LeaderFlags {
    LeaderFlags {
        grants_leases: is_leased,
        asks_for_sessions: true,
        is_stalled,
        ..LeaderFlags::default()
    }
}

/// The observers of an observer master, and what they wait for.
pub(crate) struct ObserverMaster {
    epoch: i64,
    /// The link to the leader.
    leader: LinkId,
    observers: Learners,
    /// When the next PINGs are due, milliseconds.
    ping_ms: u64,
    /// The origins of pending syncs, oldest first. Flow control on the ensemble's client
    /// connections limits their number, and that of `revalidations`.
    syncs: VecDeque<Origin>,
    revalidations: VecDeque<Revalidation>,
    /// The last `Reported` message of each observer. It is held back until this server's next
    /// session report, which includes the observer's sessions and must arrive first.
    report_markers: BTreeMap<Sid, LeaseMessage>,
}

impl ObserverMaster {
    /// Begins to feed observers; `leader` is the link to the leader of `epoch`.
    pub(crate) fn begin(now_ms: u64, shared: &Shared, epoch: i64, leader: LinkId) -> Self {
        let ping_ms = now_ms + ping_interval_ms(shared.options.tick_ms);
        Self {
            epoch,
            leader,
            observers: Learners::default(),
            ping_ms,
            syncs: VecDeque::new(),
            revalidations: VecDeque::new(),
            report_markers: BTreeMap::new(),
        }
    }

    pub(crate) fn links(&self) -> impl Iterator<Item = LinkId> {
        self.observers.links()
    }

    pub(crate) fn views(&self) -> impl Iterator<Item = LearnerView> {
        self.observers.views(Stage::CatchingUp)
    }

    pub(crate) fn next_timer_ms(&self, shared: &Shared) -> u64 {
        self.ping_ms.min(self.observers.next_timer_ms(shared).unwrap_or(u64::MAX))
    }

    pub(crate) fn link_up(&mut self, now_ms: u64, link: LinkId) {
        self.observers.connect(now_ms, link);
    }

    pub(crate) fn link_down(&mut self, link: LinkId) {
        self.observers.disconnect(link);
    }

    pub(crate) fn progress(&mut self, now_ms: u64, link: LinkId) {
        if let Some(index) = self.observers.find(link) {
            self.observers[index].record_activity(now_ms);
        }
    }

    /// Returns whether an observer serves clients without a lease.
    pub(crate) fn has_unleased_learner(&self) -> bool {
        self.observers.has_unleased_learner()
    }

    pub(crate) fn key_reports(&self) -> impl Iterator<Item = KeyReport> {
        self.observers.key_reports()
    }

    pub(crate) fn announce_session_key(&mut self, shared: &mut Shared) {
        self.observers.announce_session_key(shared);
    }

    pub(crate) fn take_report_markers(&mut self) -> BTreeMap<Sid, LeaseMessage> {
        std::mem::take(&mut self.report_markers)
    }

    /// Closes silent links, and sends PINGs when they are due. `is_leased` says whether the leader
    /// grants leases, which the observers then request from the leader themselves.
    pub(crate) fn tick(&mut self, now_ms: u64, shared: &mut Shared, is_leased: bool) {
        self.observers.close_silent(now_ms, shared);
        if now_ms < self.ping_ms {
            return;
        }

        self.ping_ms = now_ms + ping_interval_ms(shared.options.tick_ms);
        for observer in self.observers.iter().filter(|observer| observer.gets_broadcasts()) {
            let data = observer
                .supports_leases
                .then(|| leader_flags(is_leased, shared.diagnostics.is_stalled).encode());
            shared.send(
                observer.link,
                Packet { data, ..Packet::new(PacketKind::PING, shared.history.last_committed()) },
            );
        }
    }

    // --- What observers send ---

    pub(crate) fn packet(
        &mut self,
        now_ms: u64,
        shared: &mut Shared,
        link: LinkId,
        packet: Packet,
        is_leased: bool,
    ) {
        let Some(index) = self.observers.find(link) else { return };
        self.observers[index].record_activity(now_ms);

        match (self.observers[index].stage, packet.kind) {
            (Stage::Connected, PacketKind::OBSERVERINFO) => {
                if self.observers.register(now_ms, shared, index, &packet) {
                    // Do not claim to be established. Another master may have sent the observer
                    // more transactions than this one has, and an established leader would refuse
                    // such a learner.
                    self.observers.send_leader_info(now_ms, shared, index, self.epoch, false);
                }
            }
            (stage, PacketKind::SESSIONKEY) if stage >= Stage::Informed => {
                self.observers[index].handle_key_reports(&packet)
            }
            (Stage::Informed, PacketKind::ACKEPOCH) => {
                self.observers[index].last = packet.zxid;
                self.catch_up(now_ms, shared, index);
            }
            (Stage::CatchingUp, PacketKind::ACK) if packet.zxid == epoch_zxid(self.epoch) => {
                let flags = leader_flags(is_leased, shared.diagnostics.is_stalled);
                self.observers.send_up_to_date(shared, index, flags);
            }
            (Stage::CatchingUp | Stage::Serving, PacketKind::PROGRESS)
                if self.observers[index].supports_probes => {}
            // The second acknowledgement of NEWLEADER.
            (Stage::Serving, PacketKind::ACK) if packet.zxid.counter() == 0 => {}
            (Stage::Serving, PacketKind::PING | PacketKind::SESSIONS) => {
                self.observers[index].handle_session_report(now_ms, shared, &packet)
            }
            (Stage::Serving, PacketKind::BEAT) => {
                match LeaseMessage::from_packet(&packet).filter(|_| is_leased) {
                    Some(
                        heartbeat @ LeaseMessage { body: LeaseMessageKind::Reported { .. }, .. },
                    ) => {
                        self.report_markers.insert(self.observers[index].sid, heartbeat);
                    }
                    Some(_) => shared.send(self.leader, packet),
                    None => {}
                }
            }
            (Stage::Serving, PacketKind::REQUEST) => {
                match RequestData::decode(packet.data.as_ref()) {
                    Some(request) => {
                        if request.op == OpCode::SYNC {
                            self.syncs.push_back(Origin::Observer(link));
                        }
                        shared.send(self.leader, packet);
                    }
                    None => self.observers.close(shared, index, "malformed REQUEST"),
                }
            }
            (Stage::Serving, PacketKind::REVALIDATE) => {
                match packet::decode_revalidate(packet.data.as_ref()) {
                    Some((session, timeout_ms)) => {
                        self.revalidations.push_back(Revalidation {
                            session,
                            timeout_ms,
                            origin: Origin::Observer(link),
                        });
                        shared.send(self.leader, packet);
                    }
                    None => self.observers.close(shared, index, "malformed REVALIDATE"),
                }
            }
            (_, kind) => self.observers.close(
                shared,
                index,
                &format!("unexpected packet {kind} {}", packet.zxid),
            ),
        }
    }

    fn catch_up(&mut self, now_ms: u64, shared: &mut Shared, index: usize) {
        // `only-committed-is-served`: the end of a follower's log may never be committed.
        let history = &shared.history;
        let through =
            if mutant!(FedUncommitted) { history.last_logged() } else { history.last_committed() };
        let target = CatchUpTarget { epoch: self.epoch, through, config: shared.config.to_text() };

        if let Some(observer) = self.observers.catch_up(now_ms, shared, index, target) {
            info!("Forwarding commits to observer {} after zxid {through}", observer.sid.0);
        }
    }

    // --- What the leader sends ---

    /// Forwards the transaction that was committed last; `designated` is the leader that a
    /// reconfiguration names.
    pub(crate) fn forward_commit(&self, shared: &mut Shared, zxid: Zxid, designated: Option<Sid>) {
        if self.observers.is_empty() {
            return;
        }

        let Some(Output::Commit { payload, .. }) = shared.outputs.back() else {
            unreachable!("the last output is the commit")
        };
        let packet = match designated {
            None => Packet::with_data(PacketKind::INFORM, zxid, payload.clone()),
            Some(leader) => {
                let data = Bytes::from([&leader.0.to_be_bytes()[..], payload].concat());
                Packet::with_data(PacketKind::INFORMANDACTIVATE, zxid, data)
            }
        };

        for observer in self.observers.iter().filter(|observer| observer.gets_broadcasts()) {
            shared.send(observer.link, packet.clone());
        }
    }

    /// Passes a grant on to an observer.
    pub(crate) fn forward_to_observer(&self, shared: &mut Shared, to: Sid, packet: Packet) {
        if let Some(observer) = self
            .observers
            .iter()
            .find(|observer| observer.sid == to && observer.stage == Stage::Serving)
        {
            shared.send(observer.link, packet);
        }
    }

    /// Records that a client of this server has asked for a sync.
    pub(crate) fn record_local_sync(&mut self) {
        self.syncs.push_back(Origin::Own);
    }

    /// Records that this server has asked whether a session is valid.
    pub(crate) fn record_local_revalidation(&mut self, session: SessionId, timeout_ms: i32) {
        self.revalidations.push_back(Revalidation { session, timeout_ms, origin: Origin::Own });
    }

    /// Passes the leader's SYNC on to the origin of the oldest pending one.
    pub(crate) fn forward_sync_reply(&mut self, shared: &mut Shared) {
        match self.syncs.pop_front().unwrap_or(Origin::Own) {
            Origin::Own => shared.outputs.push_back(Output::Client(ClientEvent::Synced)),
            Origin::Observer(link) if self.observers.find(link).is_some() => {
                shared.send_without_data(link, PacketKind::SYNC, Zxid::ZERO)
            }
            Origin::Observer(_) => {}
        }
    }

    /// Passes the leader's answer on a session to the origin of the question.
    pub(crate) fn forward_revalidation_reply(
        &mut self,
        shared: &mut Shared,
        session: SessionId,
        is_valid: bool,
    ) {
        let index =
            self.revalidations.iter().position(|revalidation| revalidation.session == session);
        let revalidation = index.and_then(|index| self.revalidations.remove(index));
        let Some(Revalidation { timeout_ms, origin: Origin::Observer(link), .. }) = revalidation
        else {
            return shared
                .outputs
                .push_back(Output::Client(ClientEvent::Revalidated { session, is_valid }));
        };

        if is_valid {
            shared.outputs.push_back(Output::Client(ClientEvent::Touched {
                from: shared.me(),
                sessions: vec![(session, timeout_ms)],
            }));
            shared.outputs.push_back(Output::Client(ClientEvent::Moved { session }));
        }

        if self.observers.find(link).is_some() {
            let data = packet::encode_revalidated(session, is_valid);
            shared.send(link, Packet::with_data(PacketKind::REVALIDATE, Zxid(-1), data));
        }
    }
}
