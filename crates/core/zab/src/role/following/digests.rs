//! The learner's response to digest mismatches.
//!
//! A voter asks its leader for a poll, and replaces its data only if a quorum confirms the leader's
//! digest (`quorum-decides-digest`). A learner without a vote cannot protect any data, so it takes
//! a snapshot at once.

use super::{Following, Stage};
use crate::interface::role_end::RoleEnd;
use crate::role::shared::Shared;
use crate::wire::digest_poll::PollMessage;
use crate::wire::packet::Packet;
use log::{info, warn};
use oxkeeper_proto::{Standing, Zxid, mutant};

/// A follower's part in the polls of its leader.
#[derive(Default)]
pub(super) struct PollState {
    /// Whether it has requested a poll, and got no verdict since. The leader repeats a poll until a
    /// quorum decides.
    has_requested: bool,
    /// The zxid of the digest that is being read for the leader.
    asked: Option<Zxid>,
    /// The zxid since which the polls show that this tree differs from the leader's.
    differs_since: Option<Zxid>,
}

impl Following {
    /// Returns the zxid since which the polls show that this tree differs from the leader's.
    pub(crate) fn differs_since(&self) -> Option<Zxid> {
        self.poll.differs_since
    }

    /// Asks for a poll although no digest has differed.
    pub(crate) fn request_confirmation(&self, shared: &mut Shared) {
        let can_be_polled =
            self.is_upstream_oxkeeper && !self.is_observer && shared.options.digest_enabled;
        if self.is_serving() && can_be_polled {
            self.send(shared, PollMessage::ConfirmationRequest.to_packet());
        }
    }

    /// Acts on a disputed tree, if the learner serves.
    ///
    /// # Errors
    /// The learner needs a snapshot.
    pub(super) fn check_dispute(&mut self, shared: &mut Shared) -> Result<(), RoleEnd> {
        if !self.is_serving() || !shared.dispute.is_open() {
            return Ok(());
        }

        if !self.is_observer && shared.quorum.is_voter(shared.me()) {
            if self.is_upstream_oxkeeper && !self.poll.has_requested {
                self.poll.has_requested = true;
                self.send(shared, PollMessage::Request.to_packet());
            }
            return Ok(());
        }

        let is_proven = shared.dispute.mismatch.is_some_and(|run| {
            !run.is_excusable && (run.is_persistent || self.is_upstream_oxkeeper)
        });
        // If this role began with a snapshot, another one from the same upstream would not help.
        if !is_proven || !self.is_continued || mutant!(ObserverIgnoresMismatch) {
            return Ok(());
        }

        warn!("Digest mismatch with leader {}; requesting a snapshot", self.upstream.sid);
        shared.has_diverged = true;
        Err(RoleEnd::TreeDiverged)
    }

    /// Handles the leader's query or verdict.
    ///
    /// # Errors
    /// The follower needs a snapshot.
    pub(super) fn handle_poll_message(
        &mut self,
        now_ms: u64,
        shared: &mut Shared,
        packet: &Packet,
    ) -> Result<(), RoleEnd> {
        match PollMessage::from_packet(packet) {
            Some(PollMessage::Query) => self.poll.asked = Some(shared.read_digest()),
            Some(PollMessage::Verdict { zxid, agrees: true }) => {
                if shared.dispute.is_open() {
                    info!("A quorum confirmed this server's digest at zxid {zxid}");
                }
                shared.dispute.record_confirmed(zxid);
                shared.confirm_copy();
                self.poll.has_requested = false;
                // A later transaction may have mismatched since.
                return self.check_dispute(shared);
            }
            Some(PollMessage::Verdict { zxid, agrees: false }) => {
                shared.dispute.record_outvoted(zxid);
                if shared.dispute.plan_repair(now_ms, self.epoch) {
                    warn!(
                        "Digest mismatch with leader {}, whose digest a quorum confirmed at zxid \
                         {zxid}; requesting a snapshot",
                        self.upstream.sid
                    );
                    return Err(RoleEnd::TreeDiverged);
                }
            }
            Some(PollMessage::Comparison { zxid, agrees }) => {
                self.poll.differs_since = (!agrees).then_some(zxid);
            }
            Some(
                PollMessage::Request
                | PollMessage::ConfirmationRequest
                | PollMessage::Answer { .. },
            )
            | None => {}
        }
        Ok(())
    }

    /// Handles the tree's digest, which was read for a poll or to verify a catch-up.
    pub(super) fn handle_digest(
        &mut self,
        now_ms: u64,
        shared: &mut Shared,
        zxid: Zxid,
        digest: u64,
    ) {
        if self.stage == (Stage::Verifying { zxid }) {
            self.finish_verification(now_ms, shared);
        } else if self.poll.asked.take_if(|asked| *asked == zxid).is_some() {
            let is_copy = shared.dispute.is_copy;
            self.send(shared, PollMessage::Answer { zxid, digest, is_copy }.to_packet());
        }
    }

    /// Returns whether the history of this catch-up must be applied and verified before its epoch
    /// is written. The epoch gives a member with a gap its vote back (`gap-has-no-vote`), and a
    /// DIFF does not repair a tree that was wrong before.
    pub(super) fn must_verify(&self, shared: &Shared) -> bool {
        shared.standing == Standing::Gap && self.is_continued && !mutant!(GapIgnoresMismatch)
    }

    /// Applies the history, which a barrier has made durable, and waits for the tree.
    pub(super) fn begin_verification(&mut self, shared: &mut Shared) {
        shared.commit_through(self.committed);
        self.stage = Stage::Verifying { zxid: shared.read_digest() };
    }

    fn finish_verification(&mut self, now_ms: u64, shared: &mut Shared) {
        if shared.dispute.mismatch.is_none_or(|run| run.is_excusable) {
            self.stage = Stage::Persisting { step: shared.commit_epoch(self.epoch) };
            return;
        }

        warn!("Digest mismatch with leader {}; requesting a snapshot", self.upstream.sid);
        shared.has_diverged = true;
        self.request_snapshot(now_ms, shared);
    }
}
