//! Drains client connections during a graceful shutdown. Each one is closed as soon as all its
//! requests are answered, so that the client knows the outcome of every request that was executed.

use super::{Phase, Reactor};
use oxkeeper_replica::front::Front;

impl Reactor {
    /// Half-closes each connection that has no outstanding request. Reading stopped when the
    /// shutdown began, so no later request is executed.
    pub(super) fn close_drained(&mut self, front: &mut Front) {
        // New clients are refused at once, and try another server.
        self.ports.plain = None;
        self.ports.secure = None;

        for (slot, connection) in (0..).zip(&mut self.connections) {
            if let Some(connection) = connection
                && connection.phase == Phase::Requests
                && front.is_idle(slot)
            {
                connection.phase = Phase::Responding;
                self.outputs.mark_dirty(slot);
            }
        }
    }
}
