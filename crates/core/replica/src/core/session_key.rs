//! Secret session passwords: gives the key to the fronts, chooses session ids, settles the
//! passwords that a front could not, and disconnects clients for a rollback.
//! `docs/internals/sessions.md` has the design.

use super::{Awaits, Core, InFlight, Input, Output, Role};
use crate::core::sessions::Owner;
use crate::execution::inbox::Item;
use crate::wire::request::{ConnId, Now};
use oxkeeper_proto::records::SyncRequest;
use oxkeeper_proto::{KeyRecord, OpCode, Record as _, SessionId};
use oxkeeper_tree::Tree;
use oxkeeper_zab::SessionKeyOptions;

impl Core {
    /// Turns on secret session passwords. Call it before the first input.
    ///
    /// `save` writes a record durably and returns whether that has succeeded. It takes the place of
    /// [`Output::SaveSessionKey`] during this call, so that a standalone server protects even its
    /// first session.
    pub fn use_session_key(
        &mut self,
        now: Now,
        tree: &Tree,
        options: SessionKeyOptions,
        mut save: impl FnMut(&KeyRecord) -> bool,
    ) {
        if let Some(record) = options.stored {
            self.schemes.passwords().set_record(record);
        }
        self.zab.use_session_key(now.mono_ms, options);
        self.poll_zab(now, tree);

        while let Some(record) = self.outputs.take_session_key() {
            if save(&record) {
                self.handle(now, tree, Input::SessionKeySaved(record));
            }
        }
    }

    /// Returns the range of new sessions, if they are secret.
    pub(super) fn session_range(&self) -> Option<u8> {
        self.zab.session_range().filter(|_| !self.schemes.passwords().has_secret_file())
    }

    /// Closes the connections whose clients hold a secret password, so that they reconnect and get
    /// the derived one. Only the fronts know which those are.
    ///
    /// Only a session in the tree survives the move to another server. So a local session keeps its
    /// connection until its upgrade has been committed.
    pub(crate) fn retire_secret_passwords(&mut self, tree: &Tree) {
        self.has_unretired_sessions = false;
        if !self.zab.has_retired_secret_passwords() {
            return;
        }

        let own = self.role.leader().into_iter().flat_map(|leader| leader.sessions.connections());
        let own = own.map(|(session, connection, _)| (session, connection));
        for (session, connection) in own.chain(self.clients.connections()) {
            if session.range().is_none() {
                continue;
            }
            if tree.session_timeout_ms(session).is_some() {
                let item = Item::RetireSecretPassword { connection };
                self.outputs.push_back(Output::Front { front: connection.front, item });
            } else {
                self.has_unretired_sessions = true;
            }
        }
    }

    /// Answers a client whose password is in doubt, for a session that is not in the tree. It gets
    /// "expired" only if the session has ended (`password-keeps-session`). The session itself is
    /// never touched.
    pub(super) fn check_session_ended(&mut self, now: Now, connection: ConnId, session: SessionId) {
        let is_known = self.local.get(session).or_else(|| self.role.session(session)).is_some();
        match self.role {
            Role::Leading(_) if !is_known => {
                let requester = Owner::Connection(connection);
                self.reply_expired_when_confirmed(now, session, requester, false);
            }
            // This server's tree may lag. A revalidation would tell, but would move the session.
            Role::Learning(_) if !is_known => {
                let body = SyncRequest { path: Some("/".into()) }.to_bytes().into();
                self.zab.request(SessionId::NONE, 0, OpCode::SYNC, body, None);
                self.in_flight.push_back(InFlight::new(session, Awaits::SessionCheck(connection)));
            }
            _ => self.close(connection),
        }
    }
}
