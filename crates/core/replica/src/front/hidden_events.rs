//! Keeps a connection's [`HiddenEvents`] until it logs in.

use super::Front;
use crate::execution::hidden_events::HiddenEvents;
use log::warn;

impl Front {
    /// Takes the events that a SetWatches has not sent.
    #[cold]
    pub(super) fn keep_hidden_events(
        &mut self,
        slot: u32,
        mut events: Box<HiddenEvents>,
        out: &mut Vec<u8>,
    ) {
        let connection = &mut self.connections[slot as usize];
        // A login overtakes queued requests, which keep the identities that they arrived with.
        events.send_permitted(&self.schemes, &connection.identities, out);

        match &mut connection.hidden_events {
            Some(kept) => kept.append(&events),
            None => connection.hidden_events = Some(events),
        }
    }

    /// Sends the kept events that the connection may see after a login.
    pub(super) fn send_hidden_events(&mut self, slot: u32, out: &mut Vec<u8>) {
        let connection = &mut self.connections[slot as usize];
        let Some(events) = &mut connection.hidden_events else { return };

        events.send_permitted(&self.schemes, &connection.identities, out);
        if std::mem::take(&mut events.is_incomplete) {
            warn!(
                "Session {} has lost watch events: it restored too many watches on protected \
                 znodes before it authenticated. Make the client authenticate first",
                connection.session
            );
        }
    }
}
