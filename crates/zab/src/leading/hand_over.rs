//! A leader that ends its role as planned: it awaits the commits of what it has proposed, and names
//! the follower that leads next. That one begins without an election. The followers hang up, not
//! the leader: what is in transit when a link is closed may be lost, and the last commits are among
//! it.
//!
//! An election only chooses who tries to lead. Whether it may lead depends on the promises and
//! acknowledgements of a quorum, as always, so being named by the last leader is as good as any
//! vote.

use super::Leading;
use crate::input::Departure;
use crate::learner::{Learner, Stage};
use crate::packet::{Heartbeat, Packet, PacketKind};
use crate::quorum::Sid;
use crate::shared::{HANDED_OVER, Reason, Shared};
use log::{info, warn};
use oxkeeper_proto::mutant;

/// How long a leader waits for its last commits, milliseconds.
const LIMIT_MS: u64 = 1000;
/// How long it waits for those to hang up that it has told, milliseconds.
const GOODBYE_MS: u64 = 200;

/// A hand-over that has begun.
pub(super) struct HandOver {
    departure: Departure,
    /// The follower that the operator has chosen.
    to: Option<Sid>,
    deadline_ms: u64,
    /// The followers know who leads next.
    is_announced: bool,
}

impl Leading {
    pub fn is_handing_over(&self) -> bool {
        self.hand_over.is_some()
    }

    pub(super) fn hand_over_deadline_ms(&self) -> u64 {
        self.hand_over.as_ref().map_or(u64::MAX, |hand_over| hand_over.deadline_ms)
    }

    pub(super) fn begin_hand_over(
        &mut self,
        now_ms: u64,
        shared: &mut Shared,
        departure: Departure,
        to: Option<Sid>,
    ) -> Result<(), Reason> {
        let is_announced = self.hand_over.as_ref().is_some_and(|hand_over| hand_over.is_announced);
        if !self.is_established() || self.is_standalone || is_announced {
            return Ok(());
        }
        if departure == Departure::Follow && !self.may_hand_over(shared, to) {
            warn!("This server leads on: nobody who was asked for can take over");
            return Ok(());
        }
        info!("Handing over: {} proposals are not committed yet", shared.history.outstanding());
        self.hand_over =
            Some(HandOver { departure, to, deadline_ms: now_ms + LIMIT_MS, is_announced: false });
        self.finish_hand_over(now_ms, shared)
    }

    /// Ends the role once everything is committed and somebody can take over.
    ///
    /// # Errors
    /// The role ends.
    pub(super) fn finish_hand_over(
        &mut self,
        now_ms: u64,
        shared: &mut Shared,
    ) -> Result<(), Reason> {
        let Some(HandOver { departure, to, deadline_ms, is_announced }) = self.hand_over else {
            return Ok(());
        };
        let is_late = now_ms >= deadline_ms;
        if is_announced {
            return if is_late || !self.learners.iter().any(was_told) {
                Err(HANDED_OVER)
            } else {
                Ok(())
            };
        }
        // `handed-over-complete`: wait until every proposal is committed, so that its client has
        // the answer before the links close.
        if shared.history.outstanding() == 0 || mutant!(HandedOverEarly) {
            if let Some(successor) = self.successor(shared, departure, to) {
                info!(
                    "Server {successor} is to lead next: everything through {} is committed",
                    shared.history.last_committed()
                );
                self.announce(shared, successor);
                self.hand_over = Some(HandOver {
                    departure,
                    to,
                    deadline_ms: now_ms + GOODBYE_MS,
                    is_announced: true,
                });
                return Ok(());
            }
            if departure == Departure::Stop && !self.may_have_successor(shared, departure) {
                // The others hold an election, as after the departure of one of Java's leaders.
                return Err(HANDED_OVER);
            }
        }
        match (is_late, departure) {
            (false, _) => Ok(()),
            (true, Departure::Stop) => Err(HANDED_OVER),
            (true, Departure::Follow) => {
                warn!("Nobody could take over in {LIMIT_MS} ms, so this server leads on");
                self.hand_over = None;
                Ok(())
            }
        }
    }

    /// Returns whether a follower could take over, or `to` if that is one, while this server goes
    /// on as a follower.
    pub fn may_hand_over(&self, shared: &Shared, to: Option<Sid>) -> bool {
        self.candidates(shared, to).next().is_some()
            && self.may_have_successor(shared, Departure::Follow)
    }

    fn candidates(&self, shared: &Shared, to: Option<Sid>) -> impl Iterator<Item = &Learner> {
        let can_lead = move |l: &&Learner| {
            understands(l)
                && shared.quorum.is_voter(l.sid)
                && shared.quorum.weight(l.sid) != 0
                && to.is_none_or(|wanted| wanted == l.sid)
        };
        self.learners.iter().filter(can_lead)
    }

    /// Returns the follower that can lead at once: it has everything that is committed, and a
    /// quorum follows it because this leader names it.
    fn successor(&self, shared: &Shared, departure: Departure, to: Option<Sid>) -> Option<Sid> {
        let last = shared.history.last_committed();
        let successor = self
            .candidates(shared, to)
            .filter(|l| l.has_all_through(last))
            .map(|learner| learner.sid)
            .max();
        successor.filter(|_| self.may_have_successor(shared, departure))
    }

    /// Returns whether those that accept a named successor are a quorum.
    fn may_have_successor(&self, shared: &Shared, departure: Departure) -> bool {
        let stays = departure == Departure::Follow;
        shared.is_quorum(|sid| {
            (stays && sid == shared.me())
                || self.learners.iter().any(|l| l.sid == sid && understands(l))
        })
    }

    fn announce(&self, shared: &mut Shared, successor: Sid) {
        let data = Heartbeat { successor: Some(successor), ..Heartbeat::default() }.encode();
        for learner in self.learners.iter().filter(|learner| was_told(learner)) {
            shared.send(
                learner.link,
                Packet::with_data(PacketKind::PING, self.last_proposed, data.clone()),
            );
        }
        shared.successor = Some(successor);
    }
}

/// Returns whether a learner hears who leads next.
fn was_told(learner: &Learner) -> bool {
    learner.stage == Stage::Serving && learner.past.is_some()
}

/// Returns whether a follower accepts the successor that this leader names.
fn understands(learner: &Learner) -> bool {
    was_told(learner) && !learner.is_observer
}
