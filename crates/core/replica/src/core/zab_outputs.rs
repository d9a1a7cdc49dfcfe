//! Executes the outputs of the Zab peer. The core handles commits, role changes and what other
//! servers say about clients, and passes disk and network steps on to its caller.

use super::leading::{self, LearnerRequest};
use super::{Awaits, Core, InFlight, Output, Role};
use crate::execution::apply::{Commit, Outcome};
use crate::wire::request::Now;
use bytes::Bytes;
use oxkeeper_proto::Zxid;
use oxkeeper_tree::Tree;
use oxkeeper_zab::{ClientEvent, ConfigStep, RoleChange};

impl Core {
    #[inline]
    pub(super) fn poll_zab(&mut self, now: Now, tree: &Tree) {
        // After most writes of a standalone server there is nothing to do.
        if self.zab.has_no_output() && matches!(self.role, Role::Leading(_)) {
            return self.answer_ready();
        }
        self.execute_zab_outputs(now, tree);
    }

    fn execute_zab_outputs(&mut self, now: Now, tree: &Tree) {
        use oxkeeper_zab::Output as Zab;
        // Do this first: read-only mode must end before any step of a new leader is executed.
        self.update_read_only(now, tree);
        loop {
            // An elected leader starts serving once its tree contains everything committed, because
            // writes are validated against that tree.
            if let Role::Elected(waiting) = &mut self.role
                && tree.last_zxid() >= self.zab.last_committed()
                && !self.zab.is_draining()
            {
                let waiting = std::mem::take(waiting);
                self.begin_leading(now, tree, waiting);
            }

            let Some(output) = self.zab.poll() else { break };
            match output {
                Zab::Append { zxid, payload } => {
                    self.outputs.push_back(Output::Append { zxid, payload });
                    continue;
                }
                Zab::Commit { zxid, payload } => self.commit(now, zxid, payload),
                Zab::ReadDigest { zxid } => {
                    let outcome = Outcome::ReadDigest { zxid };
                    self.add_commit(Commit { outcome, origin: None, close: None });
                }
                Zab::Withdrawn { .. } => {}
                Zab::Disk(step) => {
                    self.disconnect_if_tree_replaced(&step);
                    self.outputs.push_back(Output::Disk(step));
                }
                Zab::Peer(step) => {
                    self.outputs.push_back(Output::Peer(step));
                    continue;
                }
                Zab::Config(step) => {
                    if matches!(step, ConfigStep::Activate(_)) {
                        self.set_config_node(now);
                    }
                    self.outputs.push_back(Output::Config(step));
                }
                Zab::SaveConfirmation => self.outputs.push_back(Output::SaveConfirmation),
                Zab::SaveSessionKey(record) => {
                    // The fronts get the record now, before any session of its range is applied.
                    self.schemes.passwords().set_record(record);
                    self.outputs.push_back(Output::SaveSessionKey(record));
                }
                Zab::Role(change) => self.change_role(now, tree, change),
                Zab::Client(event) => self.client_event(now, tree, event),
            }
            self.answer_ready();
        }
        self.answer_ready();
    }

    fn change_role(&mut self, now: Now, tree: &Tree, change: RoleChange) {
        match change {
            RoleChange::Look { reason } => self.end_role(now, tree, &reason.to_string()),
            RoleChange::Lead { .. } => {
                self.role = Role::Elected(Vec::new());
                self.outputs.push_back(Output::CatchUp);
            }
            RoleChange::Serve => {
                // The DIFF may have replayed a reconfiguration that an edited list has replaced.
                self.set_config_node(now);
                self.become_learner(now, tree);
                self.report_orphans(tree);
            }
        }
    }

    /// Handles what another server asks or answers about clients.
    fn client_event(&mut self, now: Now, tree: &Tree, event: ClientEvent) {
        match event {
            ClientEvent::Request { link, session, cxid, op, body, auth } => {
                let request = leading::Forwarded { link, session, cxid, op, body, auth };
                self.learner_request(now, tree, LearnerRequest::Forwarded(request));
            }
            ClientEvent::Touched { from, sessions } => match &self.role {
                // This follower is an observer master. It includes the observer's sessions in its
                // own next report to the leader.
                Role::Learning(_) | Role::Rejoining => {
                    for (session, timeout_ms) in sessions {
                        self.clients.touch(session, timeout_ms);
                    }
                }
                Role::Looking | Role::ReadOnly | Role::Elected(_) | Role::Leading(_) => {
                    self.learner_request(now, tree, LearnerRequest::Touch(from, sessions));
                }
            },
            ClientEvent::Closed { from, sessions } => {
                self.receive_closed_sessions(now, from, &sessions)
            }
            ClientEvent::ResumedElsewhere { session } => self.clients.mark_moved(session),
            ClientEvent::Moved { session } => self.session_moved(session),
            ClientEvent::Revalidate { link, session, timeout_ms } => {
                self.learner_request(
                    now,
                    tree,
                    LearnerRequest::Revalidate(link, session, timeout_ms),
                );
            }
            ClientEvent::Ping { zxid } => self.report_sessions(Some(zxid)),
            ClientEvent::SessionReportDue => self.report_sessions(None),
            ClientEvent::Revalidated { session, is_valid } => {
                self.revalidated(tree, session, is_valid)
            }
            ClientEvent::SyncDone { ticket: leading::EXPIRED_REPLY_SYNC } => {
                self.send_expired_reply()
            }
            // This answers the `sync` that `become_learner` sent to learn the outcome of the
            // requests in flight.
            ClientEvent::Synced if matches!(self.role, Role::Rejoining) => {
                self.serve_as_learner(now, tree)
            }
            ClientEvent::Synced | ClientEvent::SyncDone { .. } => self.finish_oldest_sync(),
            ClientEvent::RangeWanted => {
                let sessions = tree.sessions().map(|(session, _)| session);
                self.zab.open_session_range(now.mono_ms, sessions)
            }
            ClientEvent::CloseOrphans => self.close_orphaned_sessions(now, tree),
            ClientEvent::RetireSecretPasswords => self.retire_secret_passwords(tree),
        }
    }

    /// Syncs complete in order, so a confirmation is that of the oldest.
    fn finish_oldest_sync(&mut self) {
        let is_sync = |it: &InFlight| matches!(it.awaits, Awaits::Sync | Awaits::SessionCheck(_));
        let Some(at) = self.in_flight.iter().position(is_sync) else { return };

        let entry = &mut self.in_flight[at];
        if let Awaits::SessionCheck(connection) = entry.awaits {
            let outcome = Outcome::CheckSessionEnded { connection, session: entry.session };
            self.in_flight.remove(at);
            self.add_commit(Commit { outcome, origin: None, close: None });
        } else {
            entry.awaits = Awaits::Synced;
        }
    }

    fn commit(&mut self, now: Now, zxid: Zxid, payload: Bytes) {
        match &self.role {
            Role::Leading(_) => self.commit_as_leader(now, zxid, payload),
            Role::Learning(_)
            | Role::Looking
            | Role::ReadOnly
            | Role::Elected(_)
            | Role::Rejoining => self.commit_as_learner(zxid, payload),
        }
    }

    /// Shows the active configuration in `/zookeeper/config`. An election or a leader may have
    /// changed it without a transaction.
    fn set_config_node(&mut self, now: Now) {
        let config = self.zab.config();
        let version = Zxid(config.version.cast_signed());
        let text = config.to_text();
        let outcome = Outcome::Config { version, text, time_ms: now.wall_ms };
        self.add_commit(Commit { outcome, origin: None, close: None });
    }
}
