//! Whether it can pay for the clients of a member to wait for a leader (`waiting-can-pay`).
//!
//! A member that hears no leader is *adrift*. It has a prospect while a quorum of voters that are
//! adrift, too, is in reach, and while it is joining a leader. Otherwise its clients are better off
//! elsewhere.

use super::{ElectionCause, Peer, State};
use crate::lease;
use crate::silence::HEARTBEAT_MS;
use log::info;

/// How long clients wait at a member without a prospect, milliseconds.
pub const WITHOUT_PROSPECT_MS: u64 = 1000;

impl Peer {
    /// Returns for how long this process has run without a leader and without the prospect of one.
    /// It is measured by [`crate::Input::Tick`], which is due at [`Self::next_watch_ms`] for that.
    pub fn without_prospect_ms(&self, now_ms: u64) -> u64 {
        self.shared.awake.silence_ms(self.prospect_ms, now_ms)
    }

    /// When the next tick is due while clients wait for a leader, milliseconds.
    pub fn next_watch_ms(&self) -> u64 {
        self.shared.awake.next_tick_ms()
    }

    /// Whether a lease bounds how long the clients of the last role are kept.
    pub fn was_leased(&self) -> bool {
        matches!(self.served, Some((_, true)))
    }

    /// Returns from when a new leader counts the timeout of a session, so that no member can still
    /// be serving its client when it expires.
    ///
    /// An observer that takes no lease keeps a silent leader, and its clients, for syncLimit. Among
    /// ZooKeeper's voters that is safe, since they wait as long before they elect. Ours do not, so
    /// their new leader makes up for it.
    pub fn first_count_ms(&self, now_ms: u64, timeout_ms: u64) -> u64 {
        if self.election.is_none() || !self.shared.takes_leases() {
            return now_ms;
        }
        let unleased_ms = self
            .shared
            .vitals
            .lock()
            .unleased_ms()
            .filter(|_| self.shared.counts.last_cause == ElectionCause::Silence);
        let noticed_ms = unleased_ms
            .map_or(0, |at_ms| at_ms + self.shared.ticks_ms(self.shared.options.sync_limit));
        noticed_ms.max(now_ms + lease::expiry_ms(timeout_ms) - timeout_ms)
    }

    /// Looks whether there is a prospect. To be called with each tick, and when a role begins or
    /// ends.
    pub(super) fn watch_prospects(&mut self, now_ms: u64) {
        let was_leased = self.was_leased();
        let Some(election) = &mut self.election else { return };
        let (is_silent, is_joining) = match &self.state {
            State::Leading(leading) => (false, leading.has_quorum()),
            State::Following(following) if following.is_serving() => {
                (following.is_leader_silent(now_ms, &self.shared), false)
            }
            // A leader that grants no leases goes on counting while this member comes back to it,
            // however long that takes.
            State::Following(following) => {
                (false, following.is_admitted() && self.served != Some((following.epoch(), false)))
            }
            State::Ending { .. } | State::Pausing { .. } | State::Looking => (false, false),
        };
        let is_adrift = is_silent || self.leaderless.is_some();
        let mut vitals = self.shared.vitals.lock();
        // A learner that is still in its role may hear its leader again at any moment, so any
        // quorum in reach is a prospect for it.
        let prospect_ms = if is_adrift && !is_joining {
            vitals.quorum_reached_ms(now_ms, !is_silent)
        } else {
            now_ms
        };
        self.prospect_ms = self.prospect_ms.max(prospect_ms);
        let has_hope = self.shared.awake.silence_ms(self.prospect_ms, now_ms) < WITHOUT_PROSPECT_MS;
        // A voter on ZooKeeper logs each probe, so there are none unless all took leases, and none
        // for long.
        let limit_ms = self.shared.ticks_ms(self.shared.options.sync_limit);
        let is_recent =
            self.leaderless.is_some_and(|(since_ms, _)| was_leased && now_ms < since_ms + limit_ms);
        let is_searching = has_hope && !is_joining && (is_silent || is_recent);
        vitals.set_adrift(is_adrift, if is_searching { now_ms + 3 * HEARTBEAT_MS } else { 0 });
        election.set_urgent(is_searching);
        if is_silent && !has_hope && vitals.revoke(now_ms) {
            drop(vitals);
            info!("Neither the leader nor a quorum can be reached: clients are disconnected");
        }
    }
}
