//! How the clients of a server that stops are sent away: each as soon as all its requests are
//! answered, so that it need not wonder what has become of them.

use super::{Phase, Reactor};
use oxkeeper_replica::front::Front;

impl Reactor {
    /// Ends our side of each connection without an open request. Nothing has been read since the
    /// server began to leave, so what the client sends now was certainly not done.
    pub(super) fn dismiss_answered(&mut self, front: &mut Front) {
        // New clients are refused at once, and try another server.
        (self.ports.plain, self.ports.secure) = (None, None);
        for (slot, connection) in (0..).zip(&mut self.connections) {
            if let Some(connection) = connection
                && connection.phase == Phase::Requests
                && front.is_answered(slot)
            {
                connection.phase = Phase::Answer;
                self.outputs.mark(slot);
            }
        }
    }
}
