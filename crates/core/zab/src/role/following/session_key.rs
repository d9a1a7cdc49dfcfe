//! The learner's part in agreeing on the session key: it reports its record, and adopts the
//! leader's.

use super::{Following, Stage};
use crate::role::shared::Shared;
use crate::wire::packet::Packet;
use crate::wire::session_key::{Blocker, KeyAnnouncement, KeyReport};

/// What a learner has exchanged about the session key on its current link.
#[derive(Default)]
pub(super) struct KeyExchange {
    /// Whether the upstream has asked for reports. An old one does not.
    is_requested: bool,
    /// The last reports that were sent.
    sent: Vec<KeyReport>,
}

impl Following {
    /// Handles the upstream's request for reports, or its announcement.
    pub(super) fn handle_session_key(&mut self, now_ms: u64, shared: &mut Shared, packet: &Packet) {
        if self.stage == Stage::Registering {
            self.key_exchange.is_requested = true;
        } else if let Some(announcement) = KeyAnnouncement::from_packet(packet) {
            self.adopt_announcement(now_ms, shared, announcement);
        }
    }

    /// Turns protection off if the upstream is old. Call this once its history is accepted.
    pub(super) fn check_upstream_release(&mut self, now_ms: u64, shared: &mut Shared) {
        if !self.key_exchange.is_requested {
            let blocker = Some((self.upstream.sid, Blocker::Old));
            let announcement = KeyAnnouncement { blocker, ..KeyAnnouncement::default() };
            self.adopt_announcement(now_ms, shared, announcement);
        }
    }

    fn adopt_announcement(&mut self, now_ms: u64, shared: &mut Shared, new: KeyAnnouncement) {
        let Some(state) = &mut shared.session_key else { return };
        state.announcement = new;
        // The leader has seen a member's record before it announces one, so nothing later is lost.
        match (new.record, new.blocker) {
            (Some(record), _) => state.set_record(record, &mut shared.outputs),
            (None, Some((_, Blocker::Old))) => state.close(&mut shared.outputs),
            // An observer master may not have heard of the first key yet. The leader would adopt a
            // closed record, and expose every session.
            (None, _) => {}
        }
        self.update_session_key(now_ms, shared);
    }

    /// Passes any change on to the leader, and to the observers of an observer master.
    pub(crate) fn update_session_key(&mut self, now_ms: u64, shared: &mut Shared) {
        let Some(state) = &mut shared.session_key else { return };
        if self.is_serving() {
            state.update_drain(now_ms, &mut shared.outputs);
        }
        if let Some(observer_master) = &mut self.observer_master {
            observer_master.announce_session_key(shared);
        }

        // The first report precedes ACKEPOCH, and follows the check of the leader's history.
        if !self.key_exchange.sent.is_empty() {
            self.report_session_key(now_ms, shared);
        }
    }

    /// Sends the reports if the upstream wants them, and they have changed.
    pub(super) fn report_session_key(&mut self, now_ms: u64, shared: &mut Shared) {
        let Some(state) = shared.session_key.as_ref().filter(|_| self.key_exchange.is_requested)
        else {
            return;
        };
        let mut reports = vec![state.report(now_ms, shared.me())];
        reports.extend(self.observer_master.iter().flat_map(|master| master.key_reports()));

        if reports != self.key_exchange.sent {
            self.send(shared, KeyReport::to_packet(&reports));
            self.key_exchange.sent = reports;
        }
    }
}
