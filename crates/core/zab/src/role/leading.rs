//! The leader role. It agrees on a new epoch with a quorum and synchronises its learners
//! (`epoch.rs`), then proposes and commits transactions (`broadcast.rs`), answers `sync`
//! (`syncs.rs`), and may transfer leadership (`leadership_transfer.rs`).
//!
//! The leader counts its own ACK only after [`Input::LogSynced`], so every commit is durable on a
//! quorum. A standalone server is a leader that starts established and has no learners or timers.
//!
//! A *link* is the connection to a learner, and a *term* is one run of this role. The leader is
//! *established* once a quorum has acknowledged NEWLEADER.

mod broadcast;
mod digest_poll;
mod epoch;
mod leadership_transfer;
mod lease;
mod pings;
mod progress;
mod reachability;
mod session_key;
mod syncs;

use crate::config::quorum::{Quorum, Sid};
use crate::interface::input::{Input, LearnerPort, LinkId};
use crate::interface::output::{ClientEvent, Output, PeerStep};
use crate::interface::role_end::{NextLeader, RoleEnd};
use crate::interface::views::{LeaderView, LearnerView};
use crate::role::learner::{Learner, Learners, Stage};
use crate::role::shared::Shared;
use crate::timers::{SUCCESSOR_TIMEOUT_MS, ping_interval_ms};
use crate::wire::packet::{self, Packet, PacketKind, epoch_of, epoch_zxid};
use broadcast::Reconfiguration;
use digest_poll::DigestPolls;
use leadership_transfer::LeadershipTransfer;
use lease::LeaseTimer;
use log::warn;
use oxkeeper_proto::Zxid;
use progress::Stalls;
use session_key::RecentOldServer;
use std::collections::BTreeMap;
use syncs::PendingSyncs;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// Waiting until a quorum has said which epochs it has promised.
    Discovery,
    /// Waiting until a quorum has promised the new epoch, the leader among them.
    Promises,
    /// Waiting until a quorum has caught up. `own_step` is the barrier after the leader's own write
    /// of `currentEpoch`, until that is durable.
    CatchingUp { own_step: Option<u64> },
    /// Proposing and committing transactions.
    Established,
}

/// The state of a leader, elected or established.
pub(crate) struct Leading {
    phase: Phase,
    is_standalone: bool,
    /// Whether the last leader has named this one, so that nobody has voted for it.
    is_successor: bool,
    epoch: i64,
    /// An epoch that a voter has accepted, and that the new one must exceed.
    epoch_floor: i64,
    /// The last transaction of the history with which the epoch begins.
    initial: Zxid,
    last_proposed: Zxid,
    learners: Learners,
    /// The first link on which each learner has connected in this term. A learner's sessions are
    /// owned by that link, so they keep their owner when the learner reconnects.
    first_links: BTreeMap<Sid, LinkId>,
    /// When the role ends unless the next phase is reached, milliseconds.
    deadline_ms: u64,
    /// When the next PINGs are due, milliseconds.
    ping_ms: u64,
    /// The number of regular PING rounds in this term.
    ping_rounds: u64,
    heartbeats: LeaseTimer,
    transfer: Option<Box<LeadershipTransfer>>,
    syncs: PendingSyncs,
    polls: DigestPolls,
    /// The proposed configuration, at most one. Its quorum is needed from the proposal on.
    reconfiguration: Option<Reconfiguration>,
    /// The active configuration names another leader, so this one commits nothing more.
    is_deposed: bool,
    /// The next leader, if this one has named it. It remains valid whatever ends this role.
    next_leader: NextLeader,
    /// Whether ZooKeeper's quorum oracle (`oraclePath`) has allowed this leader to continue alone,
    /// in an ensemble of two voters.
    is_granted: bool,
    /// When the server was elected, milliseconds.
    elected_ms: u64,
    /// When the leader was established, milliseconds.
    established_ms: u64,
    /// When the last PING was sent that a quorum has answered, milliseconds.
    confirmed_ms: u64,
    /// Bytes of the last, the smallest and the largest proposal.
    proposal_sizes: Option<[usize; 3]>,
    stalls: Stalls,
    recent_old_server: Option<RecentOldServer>,
}

impl Leading {
    /// Begins the role of a server that was elected, or named as the successor.
    pub(crate) fn begin(
        now_ms: u64,
        shared: &mut Shared,
        is_successor: bool,
        epoch_floor: i64,
    ) -> Self {
        // The role ends unless a quorum has connected by then.
        let epoch_timeout_ms = if is_successor {
            SUCCESSOR_TIMEOUT_MS + shared.handshake_ms(now_ms)
        } else {
            shared.ticks_ms(shared.options.init_limit)
        };

        shared.keeper_features = shared.options.keeper_features;
        shared.watch_for_empty_voters();
        shared
            .outputs
            .push_back(Output::Peer(PeerStep::Listen { on: true, port: LearnerPort::Quorum }));

        let mut leading = Self {
            phase: Phase::Discovery,
            is_standalone: false,
            is_successor,
            epoch: 0,
            epoch_floor,
            deadline_ms: now_ms + epoch_timeout_ms,
            ping_ms: now_ms + ping_interval_ms(shared.options.tick_ms),
            elected_ms: now_ms,
            recent_old_server: RecentOldServer::inherit(now_ms, shared),
            ..Self::standalone(shared)
        };

        // An ensemble of one has its quorum at once. The only error is that the epochs are
        // exhausted. It can be ignored here, because the role then ends at its deadline.
        let _ = leading.choose_epoch(now_ms, shared);
        leading
    }

    /// Returns the established leader of an ensemble of one.
    pub(crate) fn standalone(shared: &Shared) -> Self {
        let last = shared.history.last_logged();
        Self {
            phase: Phase::Established,
            is_standalone: true,
            is_successor: false,
            epoch: epoch_of(last),
            epoch_floor: 0,
            initial: last,
            last_proposed: last,
            learners: Learners::default(),
            first_links: BTreeMap::new(),
            deadline_ms: u64::MAX,
            ping_ms: u64::MAX,
            ping_rounds: 0,
            heartbeats: LeaseTimer::default(),
            transfer: None,
            syncs: PendingSyncs::default(),
            polls: DigestPolls::default(),
            reconfiguration: None,
            is_deposed: false,
            next_leader: NextLeader::default(),
            is_granted: false,
            elected_ms: 0,
            established_ms: 0,
            confirmed_ms: 0,
            proposal_sizes: None,
            stalls: Stalls::default(),
            recent_old_server: None,
        }
    }

    /// Returns whether the leader has waited longer than this for a quorum to connect, and still
    /// does.
    pub(crate) fn is_quorum_overdue(&self, now_ms: u64, epoch_timeout_ms: u64) -> bool {
        self.phase == Phase::Discovery && now_ms.saturating_sub(self.elected_ms) > epoch_timeout_ms
    }

    /// Returns whether a quorum has connected.
    pub(crate) fn has_quorum(&self) -> bool {
        self.phase != Phase::Discovery
    }

    pub(crate) fn is_successor(&self) -> bool {
        self.is_successor
    }

    pub(crate) fn is_established(&self) -> bool {
        self.phase == Phase::Established
    }

    /// Returns whether the server is standalone and not shutting down.
    #[inline]
    pub(crate) fn is_running_standalone(&self) -> bool {
        self.is_standalone && self.transfer.is_none()
    }

    /// Returns whether an fsync of the log can cause no other output than commits. That holds on a
    /// standalone server without pending syncs.
    #[inline]
    pub(crate) fn can_commit_directly(&self) -> bool {
        self.is_running_standalone() && self.syncs.is_empty()
    }

    pub(crate) fn next_leader(&self) -> NextLeader {
        self.next_leader
    }

    pub(crate) fn confirmed_ms(&self) -> u64 {
        self.confirmed_ms
    }

    pub(crate) fn epoch(&self) -> i64 {
        self.epoch
    }

    pub(crate) fn last_proposed(&self) -> Zxid {
        self.last_proposed
    }

    /// Returns the zxid of the next proposal. After the last counter of an epoch a standalone
    /// server continues with counter 1 of the next one, since counter 0 is never a transaction; a
    /// member asks for a new epoch instead.
    pub(crate) fn next_zxid(&self) -> Zxid {
        match self.last_proposed.counter() {
            u32::MAX => Zxid(epoch_zxid(epoch_of(self.last_proposed) + 1).0 + 1),
            _ => self.last_proposed.next(),
        }
    }

    pub(crate) fn next_timer_ms(&self, shared: &Shared) -> u64 {
        if self.is_standalone {
            return u64::MAX;
        }

        let read_timeout_ms = self.learners.next_timer_ms(shared);
        let phase_deadline_ms = if self.is_established() { u64::MAX } else { self.deadline_ms };
        let heartbeat_or_transfer_ms =
            self.next_heartbeat_ms(shared).min(self.transfer_deadline_ms());
        self.ping_ms
            .min(phase_deadline_ms)
            .min(read_timeout_ms.unwrap_or(u64::MAX))
            .min(heartbeat_or_transfer_ms)
    }

    pub(crate) fn links(&self) -> impl Iterator<Item = LinkId> {
        self.learners.links()
    }

    /// Returns the first link in this term of the member at the other end of `link`.
    #[inline]
    pub(crate) fn first_link(&self, link: LinkId) -> LinkId {
        self.learners.find(link).map_or(link, |index| self.learners[index].first_link)
    }

    /// Returns the id of the member at the other end of `link`.
    pub(crate) fn learner(&self, link: LinkId) -> Option<Sid> {
        self.learners.find(link).map(|index| self.learners[index].sid)
    }

    pub(crate) fn view(&self) -> LeaderView {
        LeaderView {
            since_ms: self.established_ms,
            pending_syncs: self.syncs.len(),
            proposal_sizes: self.proposal_sizes,
        }
    }

    pub(crate) fn reset_proposal_sizes(&mut self) {
        self.proposal_sizes = None;
    }

    pub(crate) fn views(&self) -> impl Iterator<Item = LearnerView> {
        self.learners.views(Stage::CaughtUp)
    }

    /// # Errors
    /// Why the role ends.
    pub(crate) fn handle(
        &mut self,
        now_ms: u64,
        shared: &mut Shared,
        input: Input,
    ) -> Result<(), RoleEnd> {
        let has_link_ended = matches!(input, Input::LinkDown { .. });
        self.dispatch(now_ms, shared, input)?;
        self.continue_transfer(now_ms, shared)?;
        if has_link_ended { self.check_links(shared) } else { Ok(()) }
    }

    fn dispatch(&mut self, now_ms: u64, shared: &mut Shared, input: Input) -> Result<(), RoleEnd> {
        match input {
            Input::Propose { zxid, payload } => return self.propose(now_ms, shared, zxid, payload),
            Input::LogSynced { through } => {
                shared.history.mark_durable(through);
                self.commit(shared);
            }
            Input::LogRefused { from } => {
                if shared.history.withdraw(from, &mut shared.outputs) {
                    self.last_proposed = shared.history.last_logged();
                    if !self.is_standalone {
                        return Err(RoleEnd::LogFull);
                    }
                    self.forget_withdrawn(shared);
                }
            }
            Input::Packet { link, packet } => {
                if let Some(index) = self.learners.find(link) {
                    return self.packet(now_ms, shared, index, packet);
                }
            }
            _ if self.transfer.as_ref().is_some_and(|it| it.owns(&input)) => {
                self.handle_own_probe(shared, &input)
            }
            // A standalone server accepts no learners. An outgoing link can only belong to a
            // cancelled check for a leadership transfer, which has connected just before the
            // cancellation.
            Input::LinkUp { link } if self.is_standalone || link.0 & LinkId::OUTGOING_BIT != 0 => {
                shared.outputs.push_back(Output::Peer(PeerStep::Close { link }))
            }
            Input::LinkUp { link } => self.learners.connect(now_ms, link),
            Input::LinkDown { link } => {
                let learner = self.learners.find(link).map(|index| &self.learners[index]);
                if let Some(learner) = learner.filter(|it| it.stage == Stage::CatchingUp) {
                    learner.record_sync_failure(now_ms, shared);
                }
                self.learners.disconnect(link);
            }
            Input::Progress { link } => {
                if let Some(index) = self.learners.find(link) {
                    self.learners[index].record_activity(now_ms);
                    // In later stages, this input only means that a part of a packet from the
                    // learner has arrived. That may be a heartbeat, which is no progress.
                    if self.learners[index].stage == Stage::CatchingUp {
                        self.record_transfer_progress(now_ms, shared, index);
                    }
                }
            }
            Input::Done { step } => {
                shared.handle_barrier_done(step);
                self.handle_barrier_done(now_ms, shared, step);
            }
            Input::Sync { origin } => self.sync(now_ms, shared, origin),
            Input::TransferLeadership { departure, to } => {
                self.begin_transfer(now_ms, shared, departure, to)
            }
            Input::Digest { zxid, digest } => self.handle_digest(now_ms, shared, zxid, digest),
            Input::Tick => return self.tick(now_ms, shared),
            Input::SnapshotReceived { .. }
            | Input::SnapshotNotStored { .. }
            | Input::TruncateRefused
            | Input::DiskBlocked
            | Input::Mismatch(_)
            | Input::Notification { .. }
            | Input::ElectionLink { .. }
            | Input::Stopping(_)
            | Input::Oracle { .. } => {}
        }
        Ok(())
    }

    /// Returns whether the oracle lets this leader continue alone. The oracle's current answer must
    /// still be yes.
    fn is_granted(&self, shared: &Shared) -> bool {
        self.is_granted && shared.oracle == Some(true)
    }

    /// Returns whether this server and the learners that `is_included` selects are a quorum.
    fn is_quorum(&self, shared: &Shared, is_included: impl Fn(&Learner) -> bool) -> bool {
        self.is_granted(shared)
            || shared.is_quorum(|sid| {
                sid == shared.me()
                    || self
                        .learners
                        .iter()
                        .any(|learner| learner.sid == sid && is_included(learner))
            })
    }

    /// Returns whether the followers that have caught up are a quorum by this rule. Observers
    /// acknowledge nothing, so they cannot be part of one.
    pub(crate) fn has_synced_quorum(&self, shared: &Shared, quorum: &Quorum) -> bool {
        let follows = |learner: &Learner| learner.stage >= Stage::CaughtUp && !learner.is_observer;
        quorum.is_reached(|sid| {
            sid == shared.me()
                || self.learners.iter().any(|learner| learner.sid == sid && follows(learner))
        })
    }

    fn packet(
        &mut self,
        now_ms: u64,
        shared: &mut Shared,
        index: usize,
        packet: Packet,
    ) -> Result<(), RoleEnd> {
        self.learners[index].record_activity(now_ms);

        match (self.learners[index].stage, packet.kind) {
            (Stage::Connected, PacketKind::FOLLOWERINFO | PacketKind::OBSERVERINFO) => {
                return self.register(now_ms, shared, index, &packet);
            }
            (stage, PacketKind::SESSIONKEY) if stage >= Stage::Informed => {
                self.learners[index].handle_key_reports(&packet);
                self.update_session_key(now_ms, shared, None);
            }
            (Stage::Informed, PacketKind::ACKEPOCH) => {
                return self.handle_ack_epoch(now_ms, shared, index, &packet);
            }
            // A ZooKeeper follower may acknowledge the transactions of its catch-up before it
            // answers NEWLEADER.
            (Stage::CatchingUp, PacketKind::ACK)
                if epoch_of(packet.zxid) <= self.epoch
                    && epoch::is_transaction(&shared.history, packet.zxid, self.epoch) => {}
            (Stage::CatchingUp, PacketKind::ACK) if packet.zxid == epoch_zxid(self.epoch) => {
                self.handle_new_leader_ack(now_ms, shared, index)
            }
            (Stage::CaughtUp | Stage::Serving, PacketKind::ACK) => {
                self.handle_ack(shared, index, packet.zxid)
            }
            (Stage::CaughtUp | Stage::Serving, PacketKind::PING) => {
                self.handle_ping(now_ms, shared, index, &packet)
            }
            (Stage::CatchingUp | Stage::CaughtUp | Stage::Serving, PacketKind::PROGRESS)
                if self.learners[index].supports_probes =>
            {
                self.record_transfer_progress(now_ms, shared, index)
            }
            (Stage::Serving, PacketKind::SESSIONS) => {
                self.learners[index].handle_session_report(now_ms, shared, &packet)
            }
            (Stage::Serving, PacketKind::CLOSED) => {
                self.handle_closed_sessions(shared, index, &packet)
            }
            (Stage::Serving, PacketKind::PROBE) => self.handle_probe(shared, index, &packet),
            (Stage::Serving, PacketKind::DIGEST) => {
                self.handle_poll_message(now_ms, shared, index, &packet)
            }
            (Stage::Serving, PacketKind::BEAT) => {
                self.handle_lease_message(now_ms, shared, index, &packet)
            }
            (Stage::CaughtUp | Stage::Serving, PacketKind::REQUEST) => {
                self.request(shared, index, packet)
            }
            (Stage::CaughtUp | Stage::Serving, PacketKind::REVALIDATE) => {
                match packet::decode_revalidate(packet.data.as_ref()) {
                    Some((session, timeout_ms)) => {
                        let link = self.learners[index].link;
                        shared.counts.revalidations += 1;
                        shared.outputs.push_back(Output::Client(ClientEvent::Revalidate {
                            link,
                            session,
                            timeout_ms,
                        }));
                    }
                    None => self.learners.close(shared, index, "malformed REVALIDATE"),
                }
            }
            (Stage::CaughtUp | Stage::Serving, kind) => {
                warn!(
                    "Ignoring unexpected packet from learner {}: {kind} {}",
                    self.learners[index].sid.0, packet.zxid
                );
            }
            (_, kind) => self.learners.close(
                shared,
                index,
                &format!("unexpected packet {kind} {}", packet.zxid),
            ),
        }
        Ok(())
    }

    fn tick(&mut self, now_ms: u64, shared: &mut Shared) -> Result<(), RoleEnd> {
        if self.is_standalone {
            return Ok(());
        }

        self.ask_oracle(now_ms, shared)?;
        if !self.is_established() && now_ms >= self.deadline_ms {
            return Err(match self.phase {
                Phase::Discovery => RoleEnd::QuorumConnectTimedOut,
                Phase::Promises => RoleEnd::QuorumEpochTimedOut,
                _ => RoleEnd::QuorumSyncTimedOut,
            });
        }

        self.learners.close_silent(now_ms, shared);
        self.check_heartbeats(now_ms, shared)?;

        if now_ms < self.ping_ms {
            return Ok(());
        }
        if self.is_deposed {
            return Err(RoleEnd::Deposed);
        }

        self.ping_ms = now_ms + ping_interval_ms(shared.options.tick_ms);
        self.ping_rounds += 1;
        self.start_pending_catch_ups(now_ms, shared);
        self.check_progress(now_ms, shared)?;

        // Like Java, check the quorum with every second round of PINGs, which is once per tick.
        if self.is_established()
            && self.ping_rounds.is_multiple_of(2)
            && !self.is_quorum(shared, Learner::gets_broadcasts)
        {
            return Err(RoleEnd::TooFewFollowers);
        }

        self.track_unleased_reports(now_ms, shared);
        self.ping(now_ms, shared, true);
        self.poll_digests(shared);
        self.update_session_key(now_ms, shared, None);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::options::{DurableState, PeerOptions};
    use crate::config::{Config, Member};
    use crate::history::History;
    use bytes::Bytes;

    /// Begins near the last counter, since a test cannot make four thousand million proposals.
    #[test]
    fn a_leader_forces_a_new_epoch_when_the_zxid_counter_is_exhausted() {
        let config =
            Config::majority([(Sid(1), Member::participant("localhost", 2888, 3888))].into());
        let last = Zxid::new(3, u32::MAX - 2);
        let mut shared = Shared::new(
            PeerOptions::new(Sid(1)),
            config,
            History::new(last, 500, 1000),
            DurableState { accepted: 3, current: 3, ..DurableState::default() },
        );
        let mut leading =
            Leading { is_standalone: false, epoch: 3, ..Leading::standalone(&shared) };
        let mut propose = |shared: &mut Shared| {
            let input = Input::Propose { zxid: leading.next_zxid(), payload: Bytes::new() };
            leading.handle(0, shared, input)
        };
        assert_eq!(propose(&mut shared), Ok(()));
        assert!(propose(&mut shared).is_err(), "the last counter is never proposed, as in Java");
        assert_eq!(shared.history.last_logged(), Zxid::new(3, u32::MAX - 1));
    }
}
