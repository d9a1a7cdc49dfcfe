//! A leader that hands over prepares no more transactions. Requests that need one wait until its
//! role has ended, and then meet the next role like new ones.

use super::leading::LearnerRequest;
use super::{Core, Input, Role};
use crate::request::Now;
use oxkeeper_proto::mutant;
use oxkeeper_tree::Tree;

/// A request that waits.
pub(super) enum Held {
    Own(Input),
    /// Belongs to a link that ends with the role.
    Learner(LearnerRequest),
}

impl Core {
    /// Keeps a request that needs a transaction while this leader hands over. Returns all other
    /// inputs.
    pub(super) fn hold_back(&mut self, input: Input) -> Option<Input> {
        let is_held = match input {
            Input::Write(_) | Input::OpenSession { .. } | Input::ReopenSession { .. } => true,
            // It releases the writes of a kept client.
            Input::StillOpen { .. } => !mutant!(ProposedDuringTransfer),
            _ => false,
        };
        // What is due now is found again by the next leader.
        if !self.zab.is_draining() || !(is_held || matches!(input, Input::Reap { .. })) {
            return Some(input);
        }
        if is_held {
            self.held.push(Held::Own(input));
        }
        None
    }

    /// As [`Self::hold_back`], for requests of learners. One may come in with the packet at which
    /// the leader gives up handing over, and must not overtake those that still wait.
    pub(super) fn hold_back_learner(&mut self, request: LearnerRequest) -> Option<LearnerRequest> {
        if (!self.zab.is_draining() && self.held.is_empty())
            || matches!(request, LearnerRequest::Touch(..))
        {
            return Some(request);
        }
        self.held.push(Held::Learner(request));
        None
    }

    /// Handles what has waited, once the role has ended or goes on after all.
    pub(super) fn release_held(&mut self, now: Now, tree: &Tree) {
        if self.zab.is_draining() {
            return;
        }
        for held in std::mem::take(&mut self.held) {
            match held {
                Held::Own(input) => self.handle_in_turn(now, tree, input),
                // The learner sends its requests to the next leader. This one must not carry them
                // out, too.
                Held::Learner(request) if matches!(self.role, Role::Leading(_)) => {
                    self.learner_request(now, tree, request)
                }
                Held::Learner(_) => {}
            }
        }
    }
}
