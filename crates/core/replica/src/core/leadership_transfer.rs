//! Queues requests during a leadership transfer.
//!
//! The leader stops proposing so that its outstanding proposals can commit. Its own clients'
//! requests wait here and are then handled like new requests in the next role. Learners resubmit
//! theirs to the new leader. If the transfer is aborted, this leader handles both kinds.
//!
//! The Zab peer is *draining* while this leader is about to name its successor or has done so.

use super::leading::LearnerRequest;
use super::{Core, Input, Role};
use crate::wire::request::Now;
use oxkeeper_proto::mutant;
use oxkeeper_tree::Tree;

/// A request that waits for the end of the transfer.
pub(super) enum Held {
    /// A request of one of this server's clients.
    Own(Input),
    /// A request from a learner. It is dropped if the transfer succeeds, since the learner
    /// resubmits it.
    Learner(LearnerRequest),
}

impl Core {
    /// Queues a request that needs a transaction during a leadership transfer. Returns the input if
    /// the caller should handle it now, and `None` if it was queued or dropped.
    pub(super) fn defer_during_transfer(&mut self, input: Input) -> Option<Input> {
        let is_held = match input {
            Input::Write(_)
            | Input::OpenSession { .. }
            | Input::ReopenSession { .. }
            | Input::CheckSessionEnded { .. } => true,
            // `StillOpen` would propose the held writes of a kept client, so it must wait too.
            Input::StillOpen { .. } => !mutant!(ProposedDuringTransfer),
            _ => false,
        };

        // `Reap` can be dropped: the next leader finds the same container and TTL znodes.
        if !self.zab.is_draining() || !(is_held || matches!(input, Input::Reap { .. })) {
            return Some(input);
        }
        if is_held {
            self.held.push(Held::Own(input));
        }
        None
    }

    /// Like [`Self::defer_during_transfer`], for requests from learners.
    ///
    /// A request is also queued just after an aborted transfer, while older requests are still
    /// queued, so that it does not overtake them. A report of active sessions needs no transaction,
    /// and is never queued.
    pub(super) fn defer_learner_during_transfer(
        &mut self,
        request: LearnerRequest,
    ) -> Option<LearnerRequest> {
        if (!self.zab.is_draining() && self.held.is_empty())
            || matches!(request, LearnerRequest::Touch(..))
        {
            return Some(request);
        }
        self.held.push(Held::Learner(request));
        None
    }

    /// Handles the queued requests after the transfer has completed or was aborted.
    pub(super) fn release_held(&mut self, now: Now, tree: &Tree) {
        if self.zab.is_draining() {
            return;
        }
        for held in std::mem::take(&mut self.held) {
            match held {
                Held::Own(input) => self.handle_now(now, tree, input),
                // Handle a learner's request only if this server still leads. Otherwise the learner
                // resubmits the request to the next leader, and it would be executed twice.
                Held::Learner(request) if matches!(self.role, Role::Leading(_)) => {
                    self.learner_request(now, tree, request)
                }
                Held::Learner(_) => {}
            }
        }
    }
}
