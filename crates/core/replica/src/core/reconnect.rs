//! Answers a client that reconnects with an existing session. If the session is valid, its reads
//! wait for the writes still pending from the old connection, so that it reads its own writes.

use super::{Awaits, Core, InFlight, Output};
use crate::execution::apply::{Commit, Outcome};
use crate::execution::inbox::Item;
use crate::wire::request::ConnId;
use oxkeeper_proto::{SessionId, mutant};
use oxkeeper_tree::Tree;

impl Core {
    /// Tells a client that its session is alive. Its reads wait until all earlier writes of the
    /// session are applied. For example, a lock recipe that lost the reply to its create lists the
    /// znodes after reconnecting, and must see its own.
    pub(super) fn resume_session(
        &mut self,
        tree: &Tree,
        connection: ConnId,
        session: SessionId,
        timeout_ms: i32,
    ) {
        self.mark_resumed(connection);

        // An earlier write of the session may still be in flight, or be committed but not yet
        // applied. The second case is assumed whenever the tree is behind the commits.
        let last = self.in_flight.iter().rposition(|entry| entry.session == session);
        let may_have_writes = last.is_some() || tree.last_zxid() < self.zab.last_committed();
        let waits = may_have_writes && !mutant!(ReturnNotAwaited);
        let item = Item::Session { connection, session, timeout_ms, created_ms: None, waits };
        self.outputs.push_back(Output::Front { front: connection.front, item });

        match last {
            // Let the client read as soon as the session's last request in flight is answered.
            Some(at) if waits => self
                .in_flight
                .insert(at + 1, InFlight::new(session, Awaits::EarlierWrites(connection))),
            // A write of the session may be committed but not applied yet.
            None if waits => {
                let outcome = Outcome::EarlierWritesApplied { connection };
                self.add_commit(Commit { outcome, origin: None, close: None });
            }
            _ => {}
        }
    }

    /// Tells a client that its session is unknown.
    pub(super) fn reply_session_expired(&mut self, connection: ConnId) {
        let item = Item::session_expired(connection);
        self.outputs.push_back(Output::Front { front: connection.front, item });
    }
}
