//! Matches a learner's replies to the leader's PINGs.

use oxkeeper_proto::mutant;
use std::collections::VecDeque;

/// Numbers a leader's syncs from 1, in the order of their arrival.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SyncNumber(pub u64);

#[derive(Clone, Copy, Default)]
struct Ping {
    sent_ms: u64,
    /// The last sync that had arrived when it was sent.
    last_sync: SyncNumber,
}

/// The PINGs since UPTODATE. A reply does not name its PING, but a learner answers them in order.
#[derive(Default)]
pub(crate) struct PingTracker {
    /// Oldest first. A learner that stops answering is disconnected after `syncLimit`.
    unanswered: VecDeque<Ping>,
    last_answered: Ping,
    /// When the last reply or SESSIONS packet arrived.
    pub replied_ms: Option<u64>,
}

impl PingTracker {
    pub(crate) fn record_sent(&mut self, sent_ms: u64, last_sync: SyncNumber) {
        self.unanswered.push_back(Ping { sent_ms, last_sync });
    }

    pub(crate) fn record_reply(&mut self) {
        let ping = if mutant!(EarlierPingConfirms) {
            self.unanswered.pop_back()
        } else {
            self.unanswered.pop_front()
        };
        self.last_answered = ping.unwrap_or(self.last_answered);
    }

    /// Returns when the last answered PING was sent, milliseconds.
    pub(crate) fn confirmed_ms(&self) -> u64 {
        self.last_answered.sent_ms
    }

    /// Returns whether a PING was sent after this sync arrived.
    pub(crate) fn was_sent_after(&self, sync: SyncNumber) -> bool {
        self.unanswered.back().unwrap_or(&self.last_answered).last_sync >= sync
    }

    /// Returns whether such a PING is answered. An earlier answer proves nothing: the learner may
    /// have elected another leader since (`sync-confirmed`).
    pub(crate) fn confirms(&self, sync: SyncNumber) -> bool {
        self.last_answered.last_sync >= sync || mutant!(SyncNotConfirmed)
    }
}
