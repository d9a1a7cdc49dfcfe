//! Tells the server which connections a session has, for its history. Nothing here runs for a read
//! or for a change of a znode.

use super::Front;
use core::net::SocketAddr;
use oxkeeper_auth::Identity;
use oxkeeper_proto::SessionId;

/// A step in the life of a connection with a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sighting {
    /// It has opened or resumed the session.
    Connected,
    /// It has proved a further identity.
    Identified,
    /// It has asked to close the session.
    Closed,
    /// It has ended without that.
    Disconnected,
}

/// A receiver of sightings. It is called in the reactor's turn, and must not wait.
pub trait Witness: Send + Sync {
    /// Takes a sighting, with all identities that the connection has.
    fn see(&self, what: Sighting, session: SessionId, peer: SocketAddr, identities: &[Identity]);
}

impl Front {
    /// Reports all sightings to `witness` from now on.
    pub fn set_witness(&mut self, witness: std::sync::Arc<dyn Witness>) {
        self.logs.witness = Some(witness);
    }

    #[cold]
    pub(super) fn tell_witness(&self, slot: u32, what: Sighting) {
        let connection = &self.connections[slot as usize];
        if let Some(witness) = &self.logs.witness
            && connection.session != SessionId::NONE
        {
            witness.see(what, connection.session, connection.peer, &connection.identities);
        }
    }
}
