//! The leader's side of the lease protocol: decides whether to grant leases, and detects the loss
//! of its quorum.
//!
//! Leases and fast failure detection are enabled together, and only while every connected voter
//! supports them. A ZooKeeper follower waits syncLimit for a silent leader and serves clients
//! meanwhile. A faster election could expire their sessions without their knowledge, and might lack
//! a quorum without that follower.

use super::Leading;
use crate::failover::pauses::PauseTracker;
use crate::interface::output::{ClientEvent, Output};
use crate::interface::role_end::RoleEnd;
use crate::lease::member_bit;
use crate::role::learner::{Learner, Stage};
use crate::role::shared::Shared;
use crate::timers::{HEARTBEAT_MS, ping_interval_ms, session_report_timeout_ms};
use crate::wire::heartbeat::{LeaseMessage, LeaseMessageKind};
use crate::wire::packet::{self, LeaderFlags, Packet, PacketKind};
use oxkeeper_proto::mutant;

#[derive(Default)]
pub(super) struct LeaseTimer {
    /// When the learners are next checked.
    next_ms: u64,
    /// Since when the learners are told to hold leases, milliseconds.
    leased_since_ms: Option<u64>,
}

impl Leading {
    /// When [`Self::check_heartbeats`] is due.
    pub(super) fn next_heartbeat_ms(&self, shared: &Shared) -> u64 {
        if self.is_leased() || self.may_lease(shared) { self.heartbeats.next_ms } else { u64::MAX }
    }

    pub(crate) fn is_leased(&self) -> bool {
        self.heartbeats.leased_since_ms.is_some()
    }

    /// Returns whether `predicate` holds for every voter that has connected and identified itself.
    fn all_voters(&self, shared: &Shared, predicate: impl Fn(&Learner) -> bool) -> bool {
        self.learners
            .iter()
            .filter(|learner| {
                learner.stage > Stage::Connected && shared.quorum.is_voter(learner.sid)
            })
            .all(predicate)
    }

    /// Returns whether leases can be used. They are disabled with a quorum oracle, which lets a
    /// leader continue alone when its follower's link closes, without regard to heartbeats.
    fn may_lease(&self, shared: &Shared) -> bool {
        self.is_established()
            && shared.supports_leases()
            && shared.oracle.is_none()
            && self.all_voters(shared, |learner| learner.supports_leases)
    }

    /// Returns whether the role is about to end as planned, so that followers are expected to
    /// disconnect.
    pub(super) fn is_departing(&self) -> bool {
        self.is_deposed || self.is_draining()
    }

    /// Enables or disables leases, and updates which learners may get one.
    pub(super) fn update_leases(&mut self, now_ms: u64, shared: &Shared) {
        let is_leased = self.may_lease(shared);
        let since_ms = &mut self.heartbeats.leased_since_ms;
        *since_ms = is_leased.then(|| since_ms.unwrap_or(now_ms));

        let mut leases = shared.leases.lock();
        leases.set_learners(
            self.learners
                .iter()
                .filter(|learner| learner.stage >= Stage::CaughtUp)
                .map(|learner| learner.sid),
        );
        leases.set_unleased(now_ms, is_leased && self.learners.has_unleased_learner());
        leases.set_enabled(now_ms, is_leased);
        leases.confirm(now_ms);
    }

    /// Delays the expiry of sessions whose learner has no lease and cannot report them in time.
    /// Call before each round of PINGs.
    pub(super) fn track_unleased_reports(&self, now_ms: u64, shared: &Shared) {
        for learner in
            self.learners.iter().filter(|learner| !(self.is_leased() && learner.supports_leases))
        {
            let Some(replied_ms) = learner.pings.replied_ms else { continue };

            // Replies are normally one PING interval apart. Sessions are protected only if the next
            // reply is overdue, and the learner has sent other packets after that reply was
            // expected. A learner that is completely silent gets no extension.
            let due_ms = replied_ms + session_report_timeout_ms(shared.options.tick_ms);
            let active_ms = Some(learner.heard_ms()).filter(|ms| {
                now_ms >= due_ms && *ms > replied_ms + ping_interval_ms(shared.options.tick_ms)
            });
            shared.leases.lock().record_unleased(learner.sid, replied_ms, active_ms);
        }
    }

    /// Updates the leases and checks the quorum, ten times a second.
    ///
    /// # Errors
    /// The learners that are still connected do not form a quorum.
    pub(super) fn check_heartbeats(
        &mut self,
        now_ms: u64,
        shared: &mut Shared,
    ) -> Result<(), RoleEnd> {
        if now_ms < self.next_heartbeat_ms(shared) {
            return Ok(());
        }

        self.heartbeats.next_ms = now_ms + HEARTBEAT_MS;
        let was_leased = self.is_leased();
        self.update_leases(now_ms, shared);
        if was_leased != self.is_leased() {
            self.ping(now_ms, shared, false);
        }

        self.check_links(shared)
    }

    /// Returns whether no quorum has been heard within the heartbeat timeout. A learner that is
    /// catching up may be silent for longer.
    pub(crate) fn is_quorum_silent(
        &self,
        now_ms: u64,
        shared: &Shared,
        own_pauses: PauseTracker,
    ) -> bool {
        let Some(since_ms) = self.heartbeats.leased_since_ms else { return false };
        if self.is_departing() {
            return false;
        }

        let timeout_ms = shared.heartbeat_timeout_ms();
        !self.is_quorum(shared, |learner| {
            // `heartbeats-bypass-data`: a heartbeat counts, too, since large writes can block the
            // link.
            let heartbeat_ms = if mutant!(HeartbeatsQueue) {
                0
            } else {
                shared.leases.lock().heard_ms(learner.sid)
            };
            let heard_ms = learner.heard_ms().max(heartbeat_ms).max(since_ms);
            learner.gets_broadcasts()
                && (learner.stage < Stage::Serving
                    || own_pauses.silence_ms(heard_ms, now_ms) < timeout_ms)
        })
    }

    /// Ends the role at once if the link that has ended was needed for the quorum. Its followers
    /// have stopped, or have elected another leader while this one was paused. With an oracle the
    /// leader may continue alone, which the next round of PINGs decides.
    pub(super) fn check_links(&self, shared: &Shared) -> Result<(), RoleEnd> {
        let needs_quorum = self.is_established() && shared.oracle.is_none() && !self.is_departing();
        let has_lost_quorum = needs_quorum && !self.is_quorum(shared, Learner::gets_broadcasts);
        if has_lost_quorum && !mutant!(LeadsWithoutLinks) {
            Err(RoleEnd::TooFewFollowers)
        } else {
            Ok(())
        }
    }

    /// Answers a heartbeat that has come over a link.
    pub(super) fn handle_lease_message(
        &mut self,
        now_ms: u64,
        shared: &mut Shared,
        index: usize,
        packet: &Packet,
    ) {
        let Some(heartbeat) = LeaseMessage::from_packet(packet) else { return };
        let Some(answer) = shared.leases.lock().handle_heartbeat(now_ms, heartbeat, false) else {
            return;
        };
        shared.send(self.learners[index].link, answer.to_packet());

        // A session report is complete only up to the time of the learner's last grant, so a report
        // before the first grant proves nothing, and no session can expire yet. Ask for another
        // report now. A learner that has rejoined is about to resubmit its writes, and a large
        // write would delay the next regular report. An `echo_ms` of 0 means that the learner has
        // had no grant.
        let is_first_grant = matches!(heartbeat.body, LeaseMessageKind::Renew { echo_ms: 0, .. });
        if is_first_grant && heartbeat.from == self.learners[index].sid {
            let step = self.next_ping(now_ms, shared, index, true);
            shared.outputs.push_back(Output::Peer(step));
        }
    }

    /// Passes on a learner's list of the sessions whose connections have closed.
    ///
    /// A session records its learners as a mask of bits. The list is dropped if the sender's bit
    /// also stands for another learner, which may be serving the client now. A connected learner
    /// counts even without a lease, since [`Self::track_unleased_reports`] may protect its sessions
    /// later.
    pub(super) fn handle_closed_sessions(
        &self,
        shared: &mut Shared,
        index: usize,
        packet: &Packet,
    ) {
        let from = self.learners[index].sid;
        let shares_bit = |other: &Learner| {
            other.stage > Stage::Connected
                && other.sid != from
                && member_bit(other.sid) == member_bit(from)
        };
        let is_shared =
            self.learners.iter().any(shares_bit) || shared.leases.lock().is_route_shared(from);
        if is_shared && !mutant!(ClosedOnSharedBit) {
            return;
        }

        let sessions = packet::decode_closed(packet.data.as_ref());
        shared.outputs.push_back(Output::Client(ClientEvent::Closed { from, sessions }));
    }

    /// Sends UPTODATE. A learner with a lease is asked for a session report at once, because no
    /// session can expire before its first one.
    pub(super) fn send_up_to_date(&mut self, now_ms: u64, shared: &mut Shared, index: usize) {
        let leader_flags = self.flags_for(shared, &self.learners[index], false);
        self.learners[index].record_activity(now_ms);
        self.learners.send_up_to_date(shared, index, leader_flags);
        if leader_flags.grants_leases {
            let step = self.next_ping(now_ms, shared, index, true);
            shared.outputs.push_back(Output::Peer(step));
        }
    }

    fn flags_for(
        &self,
        shared: &Shared,
        learner: &Learner,
        asks_for_sessions: bool,
    ) -> LeaderFlags {
        let grants_leases = self.is_leased() && learner.supports_leases;
        LeaderFlags {
            grants_leases,
            asks_for_closed_sessions: grants_leases,
            supports_transfer: shared.oracle.is_none()
                && self.all_voters(shared, |learner| learner.summary.is_some()),
            asks_for_sessions,
            is_stalled: shared.diagnostics.is_stalled,
            ..LeaderFlags::default()
        }
    }

    /// Returns the PING for a learner. With `asks_for_sessions`, the reply lists the active
    /// sessions, as it does for every PING of a ZooKeeper leader.
    pub(super) fn ping_for(
        &self,
        shared: &Shared,
        learner: &Learner,
        asks_for_sessions: bool,
    ) -> Packet {
        match learner.summary {
            None => Packet::new(PacketKind::PING, self.last_proposed),
            Some(_) => Packet::with_data(
                PacketKind::PING,
                self.last_proposed,
                self.flags_for(shared, learner, asks_for_sessions).encode(),
            ),
        }
    }
}
