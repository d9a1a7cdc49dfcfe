//! Lets a quorum decide whose tree is right after a digest mismatch (`quorum-decides-digest`).
//!
//! The leader sends a query at one position among its commits, so that all voters report the digest
//! of their trees at the same zxid. If a quorum has the leader's digest, each follower learns
//! whether it has to take a snapshot. If a quorum has another digest, one of its members becomes
//! the leader. Otherwise nothing changes, and the poll is repeated with the PINGs.
//!
//! Only *witnesses* count for a quorum. A voter whose tree is a copy of a leader's becomes one once
//! a poll has confirmed that tree (`copy-is-no-witness`).

use super::Leading;
use crate::config::quorum::Sid;
use crate::interface::input::{AfterTransfer, LinkId};
use crate::interface::output::{ClientEvent, Output};
use crate::interface::views::DigestDispute;
use crate::role::learner::{Learner, Stage};
use crate::role::shared::Shared;
use crate::wire::digest_poll::PollMessage;
use crate::wire::packet::Packet;
use log::{info, warn};
use oxkeeper_proto::{Zxid, mutant};
use std::collections::{BTreeMap, BTreeSet};

/// The state of the leader's polls. The number of its links bounds each collection.
#[derive(Default)]
pub(super) struct DigestPolls {
    /// Whether a follower has requested a poll since the last one began.
    is_requested: bool,
    /// Whether the leader's tree has orphaned ephemeral znodes, which wait for a poll.
    has_orphans: bool,
    /// Whether any follower has differed in this term, even if it has left since.
    has_differed: bool,
    last: Option<Poll>,
    /// The followers whose last answer differed from the leader's digest. This outlasts a poll, so
    /// that health does not flicker while the next one is unanswered.
    differing: BTreeSet<LinkId>,
}

#[derive(Default)]
struct Poll {
    zxid: Zxid,
    /// Whether all voters were serving when it began.
    has_all_voters: bool,
    /// The followers that have not answered yet.
    awaited: BTreeSet<LinkId>,
    /// The answers, including the leader's.
    digests: BTreeMap<Sid, u64>,
    /// The servers that have answered as unconfirmed copies.
    copies: BTreeSet<Sid>,
    /// The answers that have not got a verdict.
    unjudged: BTreeMap<LinkId, u64>,
    result: PollResult,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum PollResult {
    #[default]
    Undecided,
    /// A quorum has the leader's digest.
    Confirmed,
    /// A quorum has this other digest.
    Outvoted(u64),
}

impl Poll {
    fn add_answer(&mut self, sid: Sid, digest: u64, is_copy: bool) {
        self.digests.insert(sid, digest);
        if is_copy && !mutant!(CopyIsWitness) {
            self.copies.insert(sid);
        }
    }

    /// Returns the result of the answers. Quorums intersect, so at most one digest has a quorum. An
    /// oracle does not count: it knows nothing about trees.
    fn count(&self, shared: &Shared, own: u64) -> PollResult {
        let has_digest = |sid: Sid, digest: u64| self.digests.get(&sid) == Some(&digest);
        let has_quorum = |digest: &u64| {
            shared.is_quorum(|sid| has_digest(sid, *digest) && !self.copies.contains(&sid))
        };

        // If all voters agree, there is no other tree that a copy could outvote.
        let mut voters = shared.config.voters().chain(shared.last_seen().voters());
        let is_unanimous = voters.all(|sid| has_digest(sid, own));
        if is_unanimous || has_quorum(&own) || mutant!(ReplacedWithoutQuorum) {
            return PollResult::Confirmed;
        }

        let other = self.digests.values().copied().find(has_quorum);
        other.map_or(PollResult::Undecided, PollResult::Outvoted)
    }
}

impl DigestPolls {
    /// Returns whether the leader may choose a follower as its successor. An outvoted leader
    /// chooses among the quorum.
    pub(super) fn may_succeed(&self, follower: Sid) -> bool {
        match &self.last {
            Some(Poll { result: PollResult::Outvoted(digest), digests, .. }) => {
                digests.get(&follower) == Some(digest)
            }
            _ => true,
        }
    }
}

impl Leading {
    /// Returns the followers whose trees differ from the leader's, if there are any.
    pub(crate) fn digest_dispute(&self) -> Option<DigestDispute> {
        let zxid = self.polls.last.as_ref()?.zxid;
        let followers: Vec<Sid> =
            self.polls.differing.iter().filter_map(|link| self.learner(*link)).collect();
        (!followers.is_empty()).then_some(DigestDispute { zxid, is_excusable: false, followers })
    }

    /// See [`crate::Peer::report_orphans`].
    pub(crate) fn report_orphans(&mut self, shared: &mut Shared) {
        if shared.options.digest_enabled && !mutant!(OrphansClosedAtOnce) {
            self.polls.has_orphans = true;
            self.poll_digests(shared);
        } else {
            shared.outputs.push_back(Output::Client(ClientEvent::CloseOrphans));
        }
    }

    /// Begins a poll if some tree is disputed or unconfirmed, and the last poll is complete.
    pub(super) fn poll_digests(&mut self, shared: &mut Shared) {
        let learners = &self.learners;
        let DigestPolls { is_requested, has_orphans, last, differing, .. } = &mut self.polls;
        let is_connected = |link: &LinkId| learners.find(*link).is_some();
        differing.retain(is_connected);

        // A new poll would discard the late answers of a slow link, and so never decide.
        let is_running = last.as_ref().is_some_and(|poll| {
            !poll.digests.contains_key(&shared.me()) || poll.awaited.iter().any(is_connected)
        });
        let is_needed = *is_requested
            || *has_orphans
            || shared.dispute.is_open()
            || shared.dispute.is_copy
            || !differing.is_empty()
            || last.as_ref().is_some_and(|poll| poll.result != PollResult::Confirmed);
        let is_possible =
            shared.options.digest_enabled && self.is_established() && self.transfer.is_none();
        if is_running || !is_needed || !is_possible {
            return;
        }

        let serves =
            |sid| self.learners.iter().any(|it| it.sid == sid && it.stage == Stage::Serving);
        let has_all_voters = shared.config.voters().all(|sid| sid == shared.me() || serves(sid));
        let mut poll = Poll { zxid: shared.read_digest(), has_all_voters, ..Poll::default() };
        for learner in self.learners.iter().filter(|learner| is_polled(learner)) {
            poll.awaited.insert(learner.link);
            shared.send(learner.link, PollMessage::Query.to_packet());
        }
        self.polls.is_requested = false;
        self.polls.last = Some(poll);
    }

    /// Handles a follower's request or answer.
    pub(super) fn handle_poll_message(
        &mut self,
        now_ms: u64,
        shared: &mut Shared,
        index: usize,
        packet: &Packet,
    ) {
        let Learner { link, sid, .. } = self.learners[index];
        match PollMessage::from_packet(packet) {
            Some(PollMessage::Request | PollMessage::ConfirmationRequest) => {
                self.polls.is_requested = true;
                self.poll_digests(shared);
            }
            Some(PollMessage::Answer { zxid, digest, is_copy }) => {
                let Some(poll) = &mut self.polls.last else { return };
                if !poll.awaited.remove(&link) {
                    return;
                }

                if poll.zxid == zxid {
                    poll.add_answer(sid, digest, is_copy);
                    poll.unjudged.insert(link, digest);
                    self.count_digests(now_ms, shared);
                } else {
                    // The follower asks only once for a verdict.
                    self.polls.is_requested = true;
                }
            }
            Some(
                PollMessage::Query | PollMessage::Verdict { .. } | PollMessage::Comparison { .. },
            )
            | None => {}
        }
    }

    /// Handles the digest of the leader's own tree.
    pub(super) fn handle_digest(
        &mut self,
        now_ms: u64,
        shared: &mut Shared,
        zxid: Zxid,
        digest: u64,
    ) {
        if let Some(poll) = self.polls.last.as_mut().filter(|poll| poll.zxid == zxid) {
            poll.add_answer(shared.me(), digest, shared.dispute.is_copy);
            self.count_digests(now_ms, shared);
        }
    }

    /// Acts on the answers so far.
    fn count_digests(&mut self, now_ms: u64, shared: &mut Shared) {
        let DigestPolls { last: Some(poll), differing, has_differed, .. } = &mut self.polls else {
            return;
        };
        let Some(&own) = poll.digests.get(&shared.me()) else { return };
        let zxid = poll.zxid;

        // A follower has no mismatch of its own while the leader withholds its digests.
        for (&link, &digest) in &poll.unjudged {
            let agrees = digest == own;
            let has_changed = if agrees { differing.remove(&link) } else { differing.insert(link) };
            if has_changed && self.learners.find(link).is_some() {
                shared.send(link, PollMessage::Comparison { zxid, agrees }.to_packet());
            }
        }

        *has_differed |= !differing.is_empty();

        let before = poll.result;
        poll.result = poll.count(shared, own);
        match poll.result {
            PollResult::Confirmed => {
                if shared.dispute.is_open() {
                    info!("A quorum confirmed this server's digest at zxid {zxid}");
                }
                shared.dispute.record_confirmed(zxid);
                shared.confirm_copy();

                for (link, digest) in std::mem::take(&mut poll.unjudged) {
                    if self.learners.find(link).is_some() {
                        let agrees = digest == own;
                        let verdict = PollMessage::Verdict { zxid, agrees };
                        shared.send(link, verdict.to_packet());
                    }
                }
            }
            PollResult::Outvoted(_) if poll.result != before => {
                self.yield_to_quorum(now_ms, shared, zxid)
            }
            PollResult::Outvoted(_) | PollResult::Undecided => {}
        }
        self.release_orphans(now_ms, shared);
    }

    /// Lets the orphans be deleted if a quorum has confirmed the tree, or if nothing speaks against
    /// it. ZooKeeper answers no poll, so a quorum may never form.
    fn release_orphans(&mut self, now_ms: u64, shared: &mut Shared) {
        let DigestPolls { is_requested, has_orphans, has_differed, last: Some(poll), .. } =
            &mut self.polls
        else {
            return;
        };

        // The only intact voter may still be starting or synchronising.
        let has_waited = now_ms >= self.established_ms + shared.ticks_ms(shared.options.init_limit);
        let is_complete =
            (poll.has_all_voters || has_waited) && poll.awaited.is_empty() && !*is_requested;
        let is_undisputed = is_complete && !*has_differed && !shared.dispute.withholds_digests();

        let is_trusted = poll.result == PollResult::Confirmed || is_undisputed;
        if is_trusted && self.transfer.is_none() && std::mem::take(has_orphans) {
            shared.outputs.push_back(Output::Client(ClientEvent::CloseOrphans));
        }
    }

    /// Transfers leadership, since a quorum has another digest. The next leader then repairs this
    /// server like any other follower.
    fn yield_to_quorum(&mut self, now_ms: u64, shared: &mut Shared, zxid: Zxid) {
        shared.dispute.record_outvoted(zxid);

        let first_pause_ms = shared.options.sync_limit_ms();
        if self.transfer.is_none()
            && !mutant!(OutvotedLeaderStays)
            && shared.dispute.begin_transfer_attempt(now_ms, first_pause_ms)
        {
            warn!(
                "Digest mismatch at zxid {zxid}: a quorum of followers agrees on another digest; \
                 transferring leadership to one of them"
            );
            self.begin_transfer(now_ms, shared, AfterTransfer::Follow, None);
        }
    }
}

/// Returns whether a learner takes part in polls. The others count for neither side.
fn is_polled(learner: &Learner) -> bool {
    learner.stage == Stage::Serving && learner.supports_digest_polls && !learner.is_observer
}
