//! Answers `sync` requests. A round of PINGs first confirms that a quorum still follows this
//! leader, so that a deposed leader cannot allow stale reads (`sync-confirmed`).

use super::Leading;
use crate::interface::input::{AfterTransfer, SyncOrigin};
use crate::interface::output::{ClientEvent, Output};
use crate::role::learner::Stage;
use crate::role::shared::Shared;
use crate::wire::packet::{Packet, PacketKind, WANTS_TO_LEAD, epoch_zxid};
use oxkeeper_proto::Zxid;
use std::collections::VecDeque;

struct PendingSync {
    origin: SyncOrigin,
    /// The last proposal when the sync arrived.
    after: Zxid,
    /// The round of PINGs that confirms the leader for this sync.
    round: u64,
}

/// Syncs without an answer, oldest first. Each waits until everything that was proposed before it
/// is committed, and until a quorum has confirmed the leader since (`sync-confirmed`).
#[derive(Default)]
pub(super) struct PendingSyncs {
    /// Bounded by the credit of the ensemble's connections.
    queue: VecDeque<PendingSync>,
    /// The current or last round of PINGs.
    round: u64,
    is_round_on: bool,
}

impl PendingSyncs {
    pub fn len(&self) -> usize {
        self.queue.len()
    }

    fn next_if(&mut self, is_due: impl Fn(&PendingSync) -> bool) -> Option<SyncOrigin> {
        self.queue.front().filter(|sync| is_due(sync))?;
        self.queue.pop_front().map(|sync| sync.origin)
    }

    /// Takes the oldest sync if it precedes the proposal of this zxid.
    pub fn next_before(&mut self, zxid: Zxid) -> Option<SyncOrigin> {
        self.next_if(|sync| sync.after < zxid)
    }

    /// Takes the oldest sync if the leader is confirmed for it and nothing behind `committed`
    /// precedes it.
    fn next_confirmed(&mut self, committed: Zxid) -> Option<SyncOrigin> {
        let round = self.round;
        let is_round_on = self.is_round_on;
        let is_confirmed =
            |sync: &PendingSync| sync.round < round || (sync.round == round && !is_round_on);
        self.next_if(|sync| sync.after <= committed && is_confirmed(sync))
    }
}

impl Leading {
    pub(super) fn sync(&mut self, shared: &mut Shared, origin: SyncOrigin) {
        if !self.is_established() {
            return;
        }

        // A round that is in progress may have been answered before the sync arrived.
        self.syncs.queue.push_back(PendingSync {
            origin,
            after: self.last_proposed,
            round: self.syncs.round + 1,
        });
        if !self.syncs.is_round_on {
            self.begin_round(shared);
        }
    }

    fn begin_round(&mut self, shared: &mut Shared) {
        self.syncs.round += 1;
        self.syncs.is_round_on = true;

        for learner in self.learners.iter_mut() {
            learner.pings.begin_round();
            if learner.stage == Stage::Serving && shared.quorum.is_voter(learner.sid) {
                learner.pings.record_sent();
                learner.pings.confirm_with_last_ping();
                shared.send_without_data(learner.link, PacketKind::PING, self.last_proposed);
            }
        }
        self.end_round(shared);
    }

    /// Ends the round if a quorum has confirmed the leader.
    fn end_round(&mut self, shared: &mut Shared) {
        if !self.syncs.is_round_on
            || !self.is_quorum(shared, |learner| learner.pings.has_confirmed())
        {
            return;
        }

        self.syncs.is_round_on = false;
        let committed = shared.history.last_committed().max(epoch_zxid(self.epoch));
        self.answer_confirmed_syncs(shared, committed);

        if self.syncs.queue.iter().any(|sync| sync.round > self.syncs.round) {
            self.begin_round(shared);
        }
    }

    /// Stops syncs from waiting for withdrawn proposals, whose zxids will be reused.
    pub(super) fn forget_withdrawn(&mut self, shared: &mut Shared) {
        let last = self.last_proposed;
        for sync in &mut self.syncs.queue {
            sync.after = sync.after.min(last);
        }
        self.answer_confirmed_syncs(shared, shared.history.last_committed());
    }

    pub(super) fn answer_confirmed_syncs(&mut self, shared: &mut Shared, committed: Zxid) {
        while let Some(origin) = self.syncs.next_confirmed(committed) {
            self.answer_sync(shared, origin);
        }
    }

    pub(super) fn answer_sync(&self, shared: &mut Shared, origin: SyncOrigin) {
        match origin {
            SyncOrigin::Local(ticket) => {
                shared.outputs.push_back(Output::Client(ClientEvent::SyncDone { ticket }))
            }
            SyncOrigin::Link(link) if self.learners.find(link).is_some() => {
                shared.send_without_data(link, PacketKind::SYNC, Zxid::ZERO)
            }
            SyncOrigin::Link(_) => {}
        }
    }

    /// Sends PINGs. `asks_for_sessions`: to all learners, twice in a tick as Java does. Otherwise
    /// they only tell the learners that support leases whether there are any.
    pub(super) fn ping(&mut self, now_ms: u64, shared: &mut Shared, asks_for_sessions: bool) {
        for index in 0..self.learners.len() {
            let learner = &self.learners[index];
            let is_wanted = if asks_for_sessions {
                learner.gets_broadcasts()
            } else {
                learner.stage == Stage::Serving && learner.supports_leases
            };
            if is_wanted {
                self.ping_one(now_ms, shared, index, asks_for_sessions);
            }
        }
    }

    pub(super) fn ping_one(
        &mut self,
        now_ms: u64,
        shared: &mut Shared,
        index: usize,
        asks_for_sessions: bool,
    ) {
        let ping = self.ping_for(shared, &self.learners[index], asks_for_sessions);
        shared.send(self.learners[index].link, ping);

        let learner = &mut self.learners[index];
        if learner.stage == Stage::Serving {
            learner.pings.record_sent();
            learner.pings.time_last_ping(now_ms);
            if self.syncs.is_round_on && shared.quorum.is_voter(learner.sid) {
                // The learners that the round began with may have gone.
                learner.pings.confirm_with_last_ping();
            }
        }
    }

    /// Handles a learner's PING reply, or its request for a leadership transfer.
    pub(super) fn handle_ping(
        &mut self,
        now_ms: u64,
        shared: &mut Shared,
        index: usize,
        packet: &Packet,
    ) {
        if packet.data.as_deref() == Some(WANTS_TO_LEAD) {
            let successor = self.learners[index].sid;
            return self.begin_transfer(now_ms, shared, AfterTransfer::Follow, Some(successor));
        }

        self.learners[index].pings.record_reply();
        let confirmed_ms = self.learners[index].pings.confirmed_ms;
        if confirmed_ms > self.confirmed_ms
            && self.is_quorum(shared, |learner| learner.pings.confirmed_ms >= confirmed_ms)
        {
            self.confirmed_ms = confirmed_ms;
        }

        self.learners[index].handle_session_report(now_ms, shared, packet);
        self.end_round(shared);
    }
}
