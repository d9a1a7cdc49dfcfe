//! Read-only mode (`readonlymode.enabled`): a server that has had no leader for some time serves
//! reads. Its sessions are local, and closing one is the only write it accepts. Nothing in this
//! mode affects votes, zxids or files (ZOOKEEPER-3526).

use super::{Core, Output, Role};
use crate::core::sessions::Owner;
use crate::execution::apply::Origin;
use crate::execution::inbox::Service;
use crate::wire::request::{ConnId, Now, Write};
use log::info;
use oxkeeper_proto::SessionId;
use oxkeeper_tree::Tree;

impl Core {
    /// Starts to serve reads after long enough without a leader, and stops as soon as there is one.
    pub(super) fn update_read_only(&mut self, now: Now, tree: &Tree) {
        let Some(after_ms) = self.options.read_only_after_ms else { return };

        // Read-only mode would disconnect the clients that were kept during the election. So it is
        // postponed while the leader has merely fallen silent and the outage may still end in time
        // for those clients.
        let keeps_clients = self.clients.len() > 0 && self.zab.is_in_silent_outage(now.mono_ms);
        if !self.zab.is_looking() || keeps_clients {
            self.read_only_at_ms = None;
            if self.is_read_only() {
                self.end_role(now, tree, "a leader was found");
            }
            return;
        }
        if !matches!(self.role, Role::Looking) {
            return;
        }

        let at_ms = *self.read_only_at_ms.get_or_insert(now.mono_ms + after_ms);
        if now.mono_ms >= at_ms {
            // ZooKeeper logs the beginning of this line, and scripts wait for it.
            info!("Read-only server started: no leader for {after_ms} ms");
            self.read_only_at_ms = None;
            self.disconnect_kept_clients();
            self.role = Role::ReadOnly;
            self.update_leader_features(tree);
            self.outputs.push_back(Output::Serve(Service::ReadOnly));
            self.admit_waiting();
        }
    }

    /// Resumes a session in read-only mode. The front has checked the password, and that the
    /// session is not global. If local sessions are disabled, an unknown session is accepted too,
    /// as in ZooKeeper.
    pub(super) fn reopen_read_only(
        &mut self,
        now: Now,
        tree: &Tree,
        connection: ConnId,
        session: SessionId,
        timeout_ms: i32,
    ) {
        match self.local.get(session) {
            Some(_) => self.reopen_local(now, tree, connection, session, timeout_ms),
            None if self.local_sessions().is_some() => self.reply_session_expired(connection),
            None => {
                self.local.open(
                    now.mono_ms,
                    session,
                    timeout_ms,
                    Some(Owner::Connection(connection)),
                );
                self.resume_session(tree, connection, session, timeout_ms);
            }
        }
    }

    /// Closes a session, which is the only write that a read-only front submits.
    pub(super) fn close_read_only(&mut self, write: Write) {
        let Write { connection, session, xid, op, before, received_ms, .. } = write;
        self.close_local(Origin {
            connection,
            session,
            xid,
            op,
            before,
            received_ms,
            request: None,
        });
    }
}
