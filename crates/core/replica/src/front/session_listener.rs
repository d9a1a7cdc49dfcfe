//! Notifies a listener when a session connects, authenticates, closes or disconnects. The server
//! stores these events for `oxkeeper history`, because the transaction log has no client addresses
//! or identities. Nothing here runs for ordinary reads or writes.

use super::Front;
use core::net::SocketAddr;
use oxkeeper_auth::Identity;
use oxkeeper_proto::{SessionId, Zxid};

/// A lifecycle event of a connection with a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionEvent {
    /// The connection has opened or resumed the session.
    Connected,
    /// The connection has authenticated with another identity.
    Identified,
    /// The client has asked to close the session.
    Closed,
    /// The client has disconnected without closing the session.
    Disconnected {
        /// The zxid of the connection's last reply, if that is known.
        last_zxid: Option<Zxid>,
    },
}

/// A listener for session events. It runs on the reactor thread and must not block.
pub trait SessionListener: Send + Sync {
    /// Receives an event, with all identities of the connection.
    fn on_event(
        &self,
        event: SessionEvent,
        session: SessionId,
        peer: SocketAddr,
        identities: &[Identity],
    );
}

impl Front {
    /// Sets the listener for session events.
    pub fn set_session_listener(&mut self, session_listener: std::sync::Arc<dyn SessionListener>) {
        self.logs.session_listener = Some(session_listener);
    }

    #[cold]
    pub(super) fn notify_session_listener(&self, slot: u32, event: SessionEvent) {
        let connection = &self.connections[slot as usize];
        if let Some(session_listener) = &self.logs.session_listener
            && connection.session != SessionId::NONE
        {
            session_listener.on_event(
                event,
                connection.session,
                connection.peer,
                &connection.identities,
            );
        }
    }
}
