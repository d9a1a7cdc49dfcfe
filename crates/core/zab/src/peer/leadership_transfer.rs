//! Reports the state of a leadership transfer, and measures the time spent without a leader.

use super::{Peer, State};
use crate::config::quorum::Sid;
use crate::interface::role_end::ElectionCause;
use log::info;

impl Peer {
    /// Whether this leader is about to name its successor, or has done so. Requests that need a
    /// transaction should wait for the end of its role.
    #[inline]
    pub fn is_draining(&self) -> bool {
        matches!(&self.state, State::Leading(leading) if leading.is_draining())
    }

    /// Why this server has no leader; `None` while it serves.
    pub fn election_cause(&self) -> Option<ElectionCause> {
        self.leaderless.map(|(_, cause)| cause)
    }

    /// Whether this server leads, and a leadership transfer is in progress.
    pub fn is_transferring_leadership(&self) -> bool {
        matches!(&self.state, State::Leading(leading) if leading.is_transferring_leadership())
    }

    /// Returns whether [`crate::Input::TransferLeadership`] can succeed while this server keeps
    /// running. ZooKeeper voters, and Oxkeeper voters without leadership transfer, may prevent
    /// that.
    pub fn can_transfer_leadership(&self, to: Option<Sid>) -> bool {
        match &self.state {
            State::Leading(leading) => {
                leading.is_established() && leading.can_transfer_leadership(&self.shared, to)
            }
            State::Following(following) => to == Some(self.me()) && following.may_lead_next(),
            State::Ending { .. } | State::Pausing { .. } | State::Looking => false,
        }
    }

    /// Measures how long this server had no leader, once it has one.
    pub(super) fn record_leader_found(&mut self, now_ms: u64) {
        if !self.is_serving() {
            return;
        }
        let Some((since_ms, cause)) = self.leaderless.take() else { return };

        self.shared.diagnostics.obstacle = None;
        self.shared.wants_diff = false;
        self.update_isolation(now_ms);

        let ms = now_ms.saturating_sub(since_ms);
        let counts = &mut self.shared.counts;
        counts.leaders_found_by_cause[cause as usize] += 1;
        counts.leaderless_ms += ms;
        counts.last_leaderless_ms = ms;
        counts.last_cause = cause;

        if self.election.is_some() {
            let leader = self.upstream().map_or(-1, |sid| sid.0);
            info!(
                "Leader {leader} of epoch {:x} was found after {ms} ms without one; cause: {}",
                self.epoch(),
                cause.name()
            );
        }
    }
}
