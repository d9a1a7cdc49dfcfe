//! Answers `sync` requests, once a quorum has confirmed this leader after the client's call. A
//! deposed leader could otherwise allow stale reads (`sync-confirmed`).
//!
//! A voter confirms the leader for a sync by forwarding it, or by answering a PING that was sent
//! after it arrived. Either shows that the voter had not accepted a later epoch at the time of the
//! call. The leader and one forwarder are a quorum of three voters, which then needs no PING.

use super::Leading;
use crate::config::quorum::Sid;
use crate::interface::input::{LinkId, SyncOrigin};
use crate::interface::output::{ClientEvent, Output, PeerStep};
use crate::role::learner::Stage;
use crate::role::learner::pings::SyncNumber;
use crate::role::shared::Shared;
use crate::wire::packet::{PacketKind, epoch_zxid};
use oxkeeper_proto::{Zxid, mutant};
use std::collections::{BTreeMap, VecDeque};

struct PendingSync {
    origin: SyncOrigin,
    number: SyncNumber,
    /// The last proposal when the sync arrived.
    after: Zxid,
    /// The follower that has forwarded or relayed it.
    forwarder: Option<Sid>,
}

/// The link that gets a sync's answer; `None` for this server.
type Recipient = Option<LinkId>;

/// Syncs without an answer. Flow control on the ensemble's client connections limits their number.
#[derive(Default)]
pub(super) struct PendingSyncs {
    /// An answer does not name its sync, so each recipient gets its answers in order. It need not
    /// wait for the syncs of others. No queue is empty.
    queues: BTreeMap<Recipient, VecDeque<PendingSync>>,
    /// The last sync that has arrived.
    pub last: SyncNumber,
    /// The last sync that no quorum had confirmed when it arrived. Every follower must be sent a
    /// PING after it.
    last_unconfirmed: SyncNumber,
    /// When the sync `last_unconfirmed` arrived, milliseconds.
    unconfirmed_ms: u64,
}

impl PendingSyncs {
    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.queues.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.queues.values().map(VecDeque::len).sum()
    }

    fn push(&mut self, sync: PendingSync) {
        let recipient = match sync.origin {
            _ if mutant!(SyncsShareOneQueue) => None,
            SyncOrigin::Link(link) => Some(link),
            SyncOrigin::Local(_) | SyncOrigin::Revalidation { .. } => None,
        };
        self.queues.entry(recipient).or_default().push_back(sync);
    }

    /// Returns a recipient whose oldest sync is due.
    fn find(&self, is_due: impl Fn(&PendingSync) -> bool) -> Option<Recipient> {
        let (recipient, _) = self.queues.iter().find(|(_, queue)| is_due(&queue[0]))?;
        Some(*recipient)
    }

    fn pop(&mut self, recipient: Recipient) -> Option<SyncOrigin> {
        let queue = self.queues.get_mut(&recipient)?;
        let sync = if mutant!(SyncsReordered) { queue.pop_back()? } else { queue.pop_front()? };
        if queue.is_empty() {
            self.queues.remove(&recipient);
        }
        Some(sync.origin)
    }
}

impl Leading {
    pub(super) fn sync(&mut self, now_ms: u64, shared: &mut Shared, origin: SyncOrigin) {
        if !self.is_established() {
            return;
        }

        self.syncs.last.0 += 1;
        let is_recently_confirmed = mutant!(SyncTrustsClock) && now_ms < self.ping_ms;
        let sync = PendingSync {
            origin,
            number: if is_recently_confirmed { SyncNumber(0) } else { self.syncs.last },
            after: if mutant!(SyncSkipsProposals) { Zxid::ZERO } else { self.last_proposed },
            forwarder: self.forwarder(origin).filter(|_| !mutant!(ForwarderNotCounted)),
        };

        let waits_for_round = mutant!(SyncRoundsDoNotOverlap) && !self.syncs.is_empty();
        if !self.is_confirmed(shared, &sync) && !waits_for_round {
            self.syncs.last_unconfirmed = sync.number;
            self.syncs.unconfirmed_ms = now_ms;
        }

        if mutant!(SyncsShareNoRound) {
            self.ping(now_ms, shared, true);
        }

        self.syncs.push(sync);
        self.answer_confirmed_syncs(shared);
    }

    /// Returns the follower that has forwarded a sync, and so confirms this leader for it. An
    /// observer confirms nothing, even if the configuration lists it as a voter: it may follow a
    /// leader below the epoch that it has accepted.
    fn forwarder(&self, origin: SyncOrigin) -> Option<Sid> {
        let (SyncOrigin::Link(link) | SyncOrigin::Revalidation { link, .. }) = origin else {
            return None;
        };
        let learner = &self.learners[self.learners.find(link)?];
        (!learner.is_observer).then_some(learner.sid)
    }

    fn is_confirmed(&self, shared: &Shared, sync: &PendingSync) -> bool {
        let has_answered = |sid| {
            self.learners.iter().any(|learner| {
                learner.sid == sid && !learner.is_observer && learner.pings.confirms(sync.number)
            })
        };

        // A forwarder counts for its own sync only. It may have sent that one before another
        // client's call, and have elected a new leader since.
        let has_forwarded = |sid| {
            let has_forwarded_other = || self.syncs.find(|it| it.forwarder == Some(sid)).is_some();
            sync.forwarder == Some(sid)
                || (mutant!(ForwarderConfirmsOthers) && has_forwarded_other())
        };

        let has_confirmed = |sid| sid == shared.me() || has_forwarded(sid) || has_answered(sid);
        self.is_granted(shared)
            || shared.is_quorum(has_confirmed)
            || (mutant!(ForwarderIsQuorum) && matches!(sync.origin, SyncOrigin::Link(_)))
            || (mutant!(SyncIgnoresProposedConfig) && shared.quorum.is_reached(has_confirmed))
    }

    /// See [`crate::Peer::poll_sync_ping`].
    #[inline]
    pub(crate) fn poll_sync_ping(&mut self, shared: &Shared) -> Option<PeerStep> {
        // Replies are matched to PINGs by their order, so this one must not overtake an earlier one.
        if self.syncs.is_empty() || !shared.outputs.is_empty() {
            return None;
        }

        let index = self.learners.iter().position(|learner| {
            learner.stage == Stage::Serving
                && !learner.is_observer
                && !learner.pings.was_sent_after(self.syncs.last_unconfirmed)
        })?;

        // Avoid asking for a session report, which is work for all of the follower's reactors.
        // Without a lease it must be requested anyway, because the leader then treats every PING
        // reply as a session report.
        let asks_for_sessions = !(self.is_leased() && self.learners[index].supports_leases);
        Some(self.next_ping(self.syncs.unconfirmed_ms, shared, index, asks_for_sessions))
    }

    /// Stops syncs from waiting for withdrawn proposals, whose zxids will be reused.
    pub(super) fn forget_withdrawn(&mut self, shared: &mut Shared) {
        for sync in self.syncs.queues.values_mut().flatten() {
            sync.after = sync.after.min(self.last_proposed);
        }
        self.answer_confirmed_syncs(shared);
    }

    /// Answers the syncs that precede a proposal which a quorum has acknowledged. Those ACKs confirm
    /// the leader, too.
    pub(super) fn answer_syncs_before(&mut self, shared: &mut Shared, proposal: Zxid) {
        while let Some(recipient) = self.syncs.find(|sync| sync.after < proposal) {
            self.answer_oldest_sync(shared, recipient);
        }
    }

    /// Answers the syncs that are confirmed, and whose earlier proposals are committed.
    pub(super) fn answer_confirmed_syncs(&mut self, shared: &mut Shared) {
        let committed = shared.history.last_committed().max(epoch_zxid(self.epoch));
        while let Some(recipient) =
            self.syncs.find(|sync| sync.after <= committed && self.is_confirmed(shared, sync))
        {
            self.answer_oldest_sync(shared, recipient);
        }
    }

    fn answer_oldest_sync(&mut self, shared: &mut Shared, recipient: Recipient) {
        match self.syncs.pop(recipient) {
            Some(SyncOrigin::Local(ticket) | SyncOrigin::Revalidation { ticket, .. }) => {
                shared.outputs.push_back(Output::Client(ClientEvent::SyncDone { ticket }))
            }
            Some(SyncOrigin::Link(link)) if self.learners.find(link).is_some() => {
                shared.send_without_data(link, PacketKind::SYNC, Zxid::ZERO)
            }
            Some(SyncOrigin::Link(_)) | None => {}
        }
    }
}
