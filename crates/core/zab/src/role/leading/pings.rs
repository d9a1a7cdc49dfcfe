//! Sends PINGs to the learners, and handles their replies.

use super::Leading;
use crate::interface::input::AfterTransfer;
use crate::interface::output::{Output, PeerStep};
use crate::role::learner::Stage;
use crate::role::shared::Shared;
use crate::wire::packet::{Packet, WANTS_TO_LEAD};

impl Leading {
    /// Sends a round of PINGs. With `asks_for_sessions`, this is the regular round to all learners,
    /// twice per tick as in Java. Otherwise it only tells the learners that support leases whether
    /// leases are now granted.
    pub(super) fn ping(&mut self, now_ms: u64, shared: &mut Shared, asks_for_sessions: bool) {
        for index in 0..self.learners.len() {
            let learner = &self.learners[index];
            let is_wanted = if asks_for_sessions {
                learner.gets_broadcasts()
            } else {
                learner.stage == Stage::Serving && learner.supports_leases
            };
            if is_wanted {
                let step = self.next_ping(now_ms, shared, index, asks_for_sessions);
                shared.outputs.push_back(Output::Peer(step));
            }
        }
    }

    /// Returns a PING for a learner, and counts it as sent at `now_ms` or later.
    pub(super) fn next_ping(
        &mut self,
        now_ms: u64,
        shared: &Shared,
        index: usize,
        asks_for_sessions: bool,
    ) -> PeerStep {
        let packet = self.ping_for(shared, &self.learners[index], asks_for_sessions);

        // A learner answers no PING before UPTODATE.
        let learner = &mut self.learners[index];
        if learner.stage == Stage::Serving {
            learner.pings.record_sent(now_ms, self.syncs.last);
        }
        PeerStep::Send { link: learner.link, packet }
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
        let confirmed_ms = self.learners[index].pings.confirmed_ms();
        if confirmed_ms > self.confirmed_ms
            && self.is_quorum(shared, |learner| learner.pings.confirmed_ms() >= confirmed_ms)
        {
            self.confirmed_ms = confirmed_ms;
        }

        self.learners[index].handle_session_report(now_ms, shared, packet);
        self.answer_confirmed_syncs(shared);
    }
}
