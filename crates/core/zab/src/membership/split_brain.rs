//! Lets a leader check whether listed servers that do not follow it serve under another leader.
//! That can happen after an override, or after a majority of the volumes was lost.

use super::{Action, Answers, View, Wait};
use crate::config::Config;
use crate::config::quorum::Sid;
use crate::timers::SPLIT_BRAIN_INTERVAL_MS;

#[derive(Debug, Default)]
pub(super) struct SplitBrainCheck {
    /// When the next poll is due.
    next_ms: u64,
    /// The server with another leader that the last poll has found.
    finding: Option<Wait>,
}

impl SplitBrainCheck {
    pub(super) fn finding(&self) -> Option<Wait> {
        self.finding.clone()
    }

    /// Evaluates the answers to the last poll, or requests the next poll if it is due. Only a
    /// leader with absent voters checks anything.
    pub(super) fn step(
        &mut self,
        now_ms: u64,
        me: Sid,
        listed: &Config,
        view: &View,
        answers: Option<&Answers>,
    ) -> Action {
        let is_absent = |sid: &Sid| *sid != me && !view.followers.contains(sid);
        let servers: Vec<Sid> = listed.voters().filter(is_absent).collect();

        if view.leader != Some(me) || servers.is_empty() {
            self.finding = None;
        } else if let Some(answers) = answers {
            self.finding = answers.other_leader(view);
            self.next_ms = now_ms + SPLIT_BRAIN_INTERVAL_MS;
        } else if self.finding.is_some() || now_ms >= self.next_ms {
            // A suspected split brain is checked again at once, since the other server may only
            // have been slow to notice an election.
            return Action::Poll { servers, probes: false };
        }
        Action::Idle
    }
}
