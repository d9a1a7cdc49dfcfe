//! Collects the learners' reports on the session key, and sends them its announcements.

use super::{Learner, Learners, Stage};
use crate::role::shared::Shared;
use crate::wire::packet::{Packet, PacketKind};
use crate::wire::session_key::{KeyAnnouncement, KeyReport};
use oxkeeper_proto::Zxid;

/// What was exchanged about the session key on one link. It ends with the link, because the learner
/// may return as another release.
#[derive(Default)]
pub(super) struct KeyExchange {
    /// The learner's own report, and those of its observers.
    reports: Vec<KeyReport>,
    announced: Option<KeyAnnouncement>,
}

impl Learner {
    pub(super) fn request_key_reports(&self, shared: &mut Shared) {
        if self.key_exchange.is_some() && shared.session_key.is_some() {
            shared.send_without_data(self.link, PacketKind::SESSIONKEY, Zxid(-1));
        }
    }

    pub(crate) fn handle_key_reports(&mut self, packet: &Packet) {
        if let Some(exchange) = &mut self.key_exchange {
            exchange.reports = KeyReport::from_packet(packet);
        }
    }

    /// Sends the current announcement, unless the learner has it.
    pub(super) fn announce_session_key(&mut self, shared: &mut Shared) {
        let (Some(exchange), Some(state)) = (&mut self.key_exchange, &shared.session_key) else {
            return;
        };
        let announcement = state.announcement;
        if exchange.announced.replace(announcement) != Some(announcement) {
            shared.send(self.link, announcement.to_packet());
        }
    }
}

impl Learners {
    /// Returns the reports of the learners and of their observers. An old learner counts from its
    /// ACKEPOCH on, because one of another ensemble leaves before that.
    pub(crate) fn key_reports(&self) -> impl Iterator<Item = KeyReport> {
        self.iter().flat_map(|learner| {
            let is_old = learner.key_exchange.is_none() && learner.stage >= Stage::Promised;
            let reports = learner.key_exchange.iter().flat_map(|it| it.reports.iter().copied());
            reports.chain(is_old.then(|| KeyReport::old(learner.sid)))
        })
    }

    /// Sends a changed announcement to the learners whose catch-up has begun.
    pub(crate) fn announce_session_key(&mut self, shared: &mut Shared) {
        for learner in self.iter_mut().filter(|learner| learner.gets_broadcasts()) {
            learner.announce_session_key(shared);
        }
    }
}
