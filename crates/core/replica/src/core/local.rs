//! Local sessions (`localSessionsEnabled`), which only this server knows. They are opened and
//! closed without a transaction, expire here, and end with the server's role. If upgrading is
//! enabled, the first ephemeral node makes a session global.

use super::expiry::EXPIRY_WORK;
use super::{Awaits, Core, InFlight, LocalSessions, Output, Role, allocate_session_id};
use crate::core::sessions::Owner;
use crate::execution::apply::Origin;
use crate::execution::inbox::Item;
use crate::wire::request::{ConnId, Now, creates_ephemeral};
use log::info;
use oxkeeper_proto::records::CreateSessionTxn;
use oxkeeper_proto::{ErrorCode, OpCode, Record as _, SessionId};
use oxkeeper_tree::Tree;

impl Core {
    pub(super) fn open_local(
        &mut self,
        now: Now,
        tree: &Tree,
        connection: ConnId,
        timeout_ms: i32,
    ) {
        let range = self.session_range();
        let is_taken = |id| {
            self.clients.connection(id).is_some()
                || self.local.get(id).is_some()
                || self.role.session(id).is_some()
                || tree.session_timeout_ms(id).is_some()
        };
        let session = allocate_session_id(&mut self.next_session, range, is_taken);
        self.local.open(now.mono_ms, session, timeout_ms, Some(Owner::Connection(connection)));

        let item = Item::Session {
            connection,
            session,
            timeout_ms,
            created_ms: Some(now.mono_ms),
            waits: false,
        };
        self.outputs.push_back(Output::Front { front: connection.front, item });
    }

    /// Moves a local session to the client's new connection.
    pub(super) fn reopen_local(
        &mut self,
        now: Now,
        tree: &Tree,
        connection: ConnId,
        session: SessionId,
        timeout_ms: i32,
    ) {
        self.local.renew(now.mono_ms, session, timeout_ms);
        let old = self.local.attach(session, Some(Owner::Connection(connection)));
        if let Some(Owner::Connection(old)) =
            old.filter(|old| *old != Owner::Connection(connection))
        {
            self.close(old);
        }
        self.resume_session(tree, connection, session, timeout_ms);
    }

    /// Handles a write if its session is local. A closeSession closes the session. A write that
    /// creates an ephemeral znode upgrades the session, or is rejected if upgrading is disabled.
    ///
    /// Returns the origin if the caller should continue with the write, and `None` if the write has
    /// been answered.
    pub(super) fn handle_local_session(
        &mut self,
        now: Now,
        op: OpCode,
        body: &[u8],
        origin: Origin,
    ) -> Option<Origin> {
        let session = origin.session;
        let Some(local) = self.local.get(session) else { return Some(origin) };
        let connection = local.connection();
        // If the session is upgraded, it is logged with the timeout of its current connection.
        let timeout_ms = local.resumed_ms;

        if op == OpCode::CLOSE_SESSION {
            self.close_local(origin);
            return None;
        }
        if !creates_ephemeral(op, body, self.options.max_length) {
            return Some(origin);
        }

        if self.options.local_sessions == LocalSessions::Upgraded {
            if self.is_disk_full() {
                // The upgrade would need a transaction, so the session stays local.
                self.log_disk_full(now, session);
                self.answer(ErrorCode::SYSTEM_ERROR, origin);
                return None;
            }

            info!("Upgrading session {session}");
            self.local.remove(session);
            self.upgrade(now, session, connection, timeout_ms);
            self.has_unretired_sessions = true;
            return Some(origin);
        }

        // The session may not own ephemerals. On a leader, the normal checks reject the create with
        // an error transaction. A multi also goes through those checks, because its reply needs a
        // result for each part. A learner rejects a single create here.
        if matches!(self.role, Role::Leading(_)) || op == OpCode::MULTI {
            return Some(origin);
        }
        self.answer(ErrorCode::EPHEMERAL_ON_LOCAL_SESSION, origin);
        None
    }

    /// Makes a local session global with a createSession, which is ordered before the write that
    /// needs it.
    fn upgrade(
        &mut self,
        now: Now,
        session: SessionId,
        connection: Option<ConnId>,
        timeout_ms: i32,
    ) {
        match &self.role {
            Role::Leading(_) => {
                self.role.leading().sessions.open(
                    now.mono_ms,
                    session,
                    timeout_ms,
                    connection.map(Owner::Connection),
                );
                self.propose_session(now, session, 0, timeout_ms, None);
            }
            Role::Learning(_) => {
                if let Some(connection) = connection {
                    self.clients.attach(session, connection, self.zab.last_logged(), timeout_ms);
                }
                self.clients.touch(session, timeout_ms);

                let mut body = Vec::new();
                CreateSessionTxn { time_out: timeout_ms }.write(&mut body);
                self.zab.request(session, 0, OpCode::CREATE_SESSION, body.into(), None);
                self.in_flight.push_back(InFlight {
                    opened_session: Some(session),
                    ..InFlight::new(session, Awaits::Forwarded)
                });
            }
            Role::Looking | Role::ReadOnly | Role::Elected(_) | Role::Rejoining => {
                unreachable!("only leaders and learners handle writes")
            }
        }
    }

    /// Closes a local session. The answer comes after those to its earlier requests.
    pub(super) fn close_local(&mut self, origin: Origin) {
        self.local.remove(origin.session);
        self.answer(ErrorCode::OK, origin);
    }

    /// Expires one slice of the timed-out local sessions.
    pub(super) fn expire_local(&mut self, now: Now) {
        let through_ms = self.clock.expires_through_ms(now);
        // A slice is measured in units of work, and each expiry costs `EXPIRY_WORK` of them.
        for _ in 0..self.slices.slice.div_ceil(EXPIRY_WORK) {
            let Some((session, timeout_ms)) = self.local.next_expired(through_ms) else { return };
            self.counts.expired += 1;
            info!("Expiring local session {session}, timeout of {timeout_ms}ms exceeded");
            if let Some(connection) =
                self.local.remove(session).and_then(|session| session.connection())
            {
                self.close(connection);
            }
        }
    }

    /// Returns the error for creating an ephemeral znode, or `None` if the session may create one.
    /// Only a global session may, because only its closeSession transaction deletes the znodes on
    /// all servers.
    #[inline]
    pub(super) fn ephemeral_create_error(&self, session: SessionId) -> Option<ErrorCode> {
        if self.options.local_sessions == LocalSessions::Off
            || session == SessionId::NONE
            || self.role.session(session).is_some()
        {
            return None;
        }

        let is_local_here = self.local.get(session).is_some();
        Some(if is_local_here {
            ErrorCode::EPHEMERAL_ON_LOCAL_SESSION
        } else {
            ErrorCode::SESSION_EXPIRED
        })
    }
}
