//! Exports and imports the core's session state when the server replaces its process without
//! disconnecting clients ([`crate::reload`]).
//!
//! The rest of the ensemble keeps running meanwhile. So this module also computes how long each
//! session can be paused, and when its connection must be closed for the client to notice before
//! the session can expire.

use super::{Core, LocalSessions, Role};
use crate::core::sessions::{Owner, SessionTracker};
use crate::execution::inbox::Service;
use crate::wire::handoff::{Busy, Connection, PauseLimit, Serving, State, TrackedSession};
use crate::wire::request::{ConnId, Now};
use log::warn;
use oxkeeper_proto::{SessionId, Standing, mutant};
use oxkeeper_tree::Tree;
use oxkeeper_zab::lease::{self, UNLIMITED};
use oxkeeper_zab::{ServingState, Tail};

/// The old process.
impl Core {
    /// Returns the longest reload pause that this session tolerates.
    pub(crate) fn pause_limit(
        &self,
        tree: &Tree,
        session: SessionId,
        connection_timeout_ms: i32,
    ) -> PauseLimit {
        let timeout_ms = shorter_timeout_ms(tree, session, connection_timeout_ms);
        // An idle client pings after a third of its timeout, and disconnects after two thirds
        // without a reply. That leaves one third for the pause.
        let mut pause_ms = u64::from(timeout_ms.unsigned_abs()) / 3;

        if !self.zab.is_standalone() && !self.is_read_only() {
            pause_ms = pause_ms.min(self.zab.sync_limit_ms());
            if !self.zab.has_lease() && self.local.get(session).is_none() {
                // Without leases, the leader keeps counting the timeout during the pause. The last
                // ping may be a third of the timeout old, which leaves two thirds. The leader
                // collects reports twice per tick, so half a tick may be lost before the pause and
                // half a tick after it. Subtract one tick for both.
                let left_ms = u64::from(timeout_ms.unsigned_abs()) * 2 / 3;
                pause_ms = pause_ms.min(left_ms.saturating_sub(self.options.tick_ms));
            }
        }
        PauseLimit { pause_ms, session, timeout_ms }
    }

    /// Returns the state without connections.
    pub(crate) fn export(&self, now: Now, tree: &Tree) -> Result<State, Busy> {
        let serving = self.serving(now)?;
        if serving != Serving::NotServing {
            self.check_stopped(tree, serving)?;
        }

        let mut sessions: Vec<_> = tracked(now, &self.local, true).collect();
        if let (Serving::Standalone, Some(global)) = (serving, self.sessions()) {
            sessions.extend(tracked(now, global, false));
        }
        sessions.sort_unstable_by_key(|session| session.id);

        let mut touched_sessions: Vec<_> = self.clients.touched().collect();
        touched_sessions.sort_unstable();

        Ok(State {
            stopped_ms: now.mono_ms,
            server: self.zab.me().0,
            serving,
            last: self.zab.committed_milestone(),
            next_session: self.next_session,
            cxid_counter: self.cxids.counter(),
            sessions,
            touched_sessions,
            bans: Vec::new(),
            paths: Default::default(),
            connections: Vec::new(),
            extra: Vec::new(),
        })
    }

    /// Returns the serving mode to export, or why the server cannot be reloaded now.
    fn serving(&self, now: Now) -> Result<Serving, Busy> {
        match self.role {
            _ if self.zab.is_standalone() => Ok(Serving::Standalone),
            Role::ReadOnly => Ok(Serving::ReadOnly),
            Role::Looking if self.clients.len() == 0 && self.local.is_empty() => {
                Ok(Serving::NotServing)
            }
            Role::Leading(_) | Role::Learning(_) if !self.zab.is_transferring_leadership() => {
                let serving_state = self.zab.serving_state(now.mono_ms).ok_or(Busy::Election)?;
                // Require a fresh lease. With a stale one, a front may be withholding output or may
                // still have to close connections.
                let is_fresh = serving_state.is_fresh(now.mono_ms);
                is_fresh.then_some(Serving::Member(serving_state)).ok_or(Busy::NoQuorumContact)
            }
            Role::Looking
            | Role::Elected(_)
            | Role::Rejoining
            | Role::Leading(_)
            | Role::Learning(_) => Err(Busy::Election),
        }
    }

    /// Checks that no request, commit or reconfiguration is pending that the new process would
    /// lose.
    fn check_stopped(&self, tree: &Tree, serving: Serving) -> Result<(), Busy> {
        // A leader's proposals for other servers can stay uncommitted in its log, since the next
        // leader commits or drops them. A standalone server has no next leader, so it must finish
        // all proposals.
        let may_leave_proposals =
            serving != Serving::Standalone && matches!(self.role, Role::Leading(_));
        let is_in_flight =
            self.in_flight.iter().any(|entry| entry.origin.is_some() || !may_leave_proposals);
        if is_in_flight && !mutant!(ReloadedInFlight) {
            return Err(Busy::Requests);
        }

        if !self.outputs.is_empty() || tree.last_zxid() != self.zab.last_committed() {
            return Err(Busy::Work);
        }
        // The new process reads the last proposed configuration from the tree. The tree does not
        // contain an uncommitted reconfiguration, so it would be lost.
        if self.zab.is_reconfiguring() { Err(Busy::Reconfiguration) } else { Ok(()) }
    }

    /// Fills in the core's fields of an exported connection. Returns false if its session has
    /// closed or moved, so that the connection must not be exported.
    pub(crate) fn export_connection(
        &self,
        tree: &Tree,
        state: &State,
        id: ConnId,
        connection: &mut Connection,
    ) -> bool {
        let session = connection.session;
        connection.since = self.clients.since(session).unwrap_or(self.zab.last_logged());
        connection.is_superseded = self.clients.is_superseded(session);
        connection.is_resumed = self.cxids.is_resumed(id);

        // Only a global session in an ensemble needs a deadline, because another server can expire
        // it while this one reloads.
        if let (Serving::Member(serving_state), None) = (state.serving, self.local.get(session)) {
            let timeout_ms = shorter_timeout_ms(tree, session, connection.timeout_ms);
            connection.deadline_ms = deadline_ms(serving_state, state.stopped_ms, timeout_ms)
                .min(serving_state.confirmed_ms + self.zab.sync_limit_ms());
        }

        self.is_attached(session, id)
            || self.role.session(session).is_some_and(|known| known.connection() == Some(id))
    }
}

/// The new process.
impl Core {
    /// Imports the sessions. Returns the service for their connections, or `None` if these must be
    /// closed.
    pub(crate) fn import_state(
        &mut self,
        now: Now,
        tree: &Tree,
        state: &State,
        tail: Option<Tail>,
    ) -> Option<Service> {
        // Session ids are derived from the wall clock at startup, which may have been set back.
        // Continue after the old process's ids so that none is reused.
        if state.next_session.server_id() == self.next_session.server_id() {
            self.next_session = self.next_session.max(state.next_session);
        }
        self.cxids.restore_counter(state.cxid_counter);

        // Clients may stay only if the recovered tree equals the old one. The same zxid is not
        // enough, because files with a gap or a digest mismatch yield a different tree.
        let is_exact = tail.is_some()
            && tree.last_zxid() == state.last.zxid
            && self.zab.standing() != Standing::Gap;
        if let Some(tail) = tail {
            self.zab.restore_tail(state.last, tail);
        }

        let service = match self.service_after(state, is_exact) {
            Ok(service) => service?,
            Err(reason) => {
                warn!("Closing client connections after the reload: {reason}");
                return None;
            }
        };

        match state.serving {
            Serving::Member(mut serving_state) => {
                if mutant!(LeaseRestarted) {
                    serving_state.base_ms = serving_state.base_ms.max(now.mono_ms);
                }
                self.zab.restore_serving_state(serving_state);
                self.keep_reloaded_clients(serving_state);
                self.clients.restore_touched(state.touched_sessions.iter().copied().collect());
            }
            Serving::ReadOnly => {
                self.role = Role::ReadOnly;
                self.read_only_at_ms = None;
                self.stop_waiting();
            }
            Serving::Standalone | Serving::NotServing => {}
        }

        if state.serving != Serving::Standalone {
            // A new core has already queued a `Service` that says that it serves no clients. The
            // fronts would then close the imported connections, so that output is replaced.
            self.outputs.replace_service(service);
        }
        self.restore_sessions(now, tree, &state.sessions);
        Some(service)
    }

    /// Returns the initial service for the imported clients, `None` if the old process served none,
    /// or the reason why they must be disconnected. `is_exact` is whether the recovered tree equals
    /// the old one.
    fn service_after(
        &self,
        state: &State,
        is_exact: bool,
    ) -> Result<Option<Service>, &'static str> {
        let is_same_server = self.zab.is_standalone() == (state.serving == Serving::Standalone)
            && self.zab.me().0 == state.server;
        match state.serving {
            Serving::NotServing => Ok(None),
            _ if !is_same_server => {
                Err("the server id or the mode (standalone or ensemble) has changed")
            }
            _ if !is_exact => {
                Err("the data recovered from disk differs from the data before the reload")
            }
            Serving::ReadOnly if self.options.read_only_after_ms.is_none() => {
                Err("read-only mode is no longer enabled")
            }
            Serving::ReadOnly => Ok(Some(Service::ReadOnly)),
            Serving::Standalone => Ok(Some(Service::Full { epoch: 0 })),
            Serving::Member(_) => Ok(Some(Service::Kept)),
        }
    }

    /// Restores each session's remaining time. The reload pause neither counts against the timeout
    /// nor restarts it (`reload-keeps-session-deadlines`).
    fn restore_sessions(&mut self, now: Now, tree: &Tree, sessions: &[TrackedSession]) {
        let has_local = self.options.local_sessions != LocalSessions::Off || self.is_read_only();
        for session in sessions {
            let is_global = tree.session_timeout_ms(session.id).is_some();
            let tracker = if session.is_local && has_local {
                &mut self.local
            } else if !session.is_local && is_global && self.zab.is_standalone() {
                &mut self.role.leading().sessions
            } else {
                continue;
            };

            tracker.open(now.mono_ms, session.id, session.timeout_ms, None);
            tracker.renew(now.mono_ms, session.id, session.resumed_ms);
            tracker.defer(session.id, now.mono_ms + session.left_ms);
        }

        // The deadlines count from now, so a pause reported later must not include the reload.
        self.clock.record_pause(now, now.mono_ms);
    }

    /// Returns whether the connection's session still exists and its deadline has not passed.
    pub(crate) fn may_adopt(&self, now: Now, tree: &Tree, connection: &Connection) -> bool {
        let session = connection.session;
        let is_known = self.local.get(session).is_some()
            || (tree.session_timeout_ms(session).is_some() && !self.is_read_only());
        is_known && now.mono_ms < connection.deadline_ms
    }

    /// Attaches an imported connection to its session, so that the connection may write.
    pub(crate) fn adopt(&mut self, state: &State, id: ConnId, connection: &Connection) {
        let Connection { session, timeout_ms, .. } = *connection;
        if connection.is_resumed {
            self.mark_resumed(id);
        }

        match state.serving {
            _ if self.local.get(session).is_some() => {
                self.local.attach(session, Some(Owner::Connection(id)));
            }
            Serving::Member(serving_state) => {
                self.clients.attach(session, id, connection.since, timeout_ms);
                // The first report names all kept sessions, as after an election.
                self.clients.touch(session, timeout_ms);
                self.clients.restore_superseded(session, connection.is_superseded);
                // With a lease, the front closes the connection in time. Without one (`UNLIMITED`),
                // the core has to enforce the deadline.
                if serving_state.base_ms == UNLIMITED {
                    self.set_disconnect_deadline(session, connection.deadline_ms);
                }
            }
            Serving::Standalone | Serving::ReadOnly | Serving::NotServing => {
                if let Role::Leading(leader) = &mut self.role {
                    leader.sessions.attach(session, Some(Owner::Connection(id)));
                }
            }
        }
    }
}

/// Returns the shorter of the connection's timeout and the logged one. A client may have resumed
/// its session with a longer timeout, but a new leader knows only the logged one.
fn shorter_timeout_ms(tree: &Tree, session: SessionId, connection_timeout_ms: i32) -> i32 {
    tree.session_timeout_ms(session)
        .map_or(connection_timeout_ms, |logged_ms| logged_ms.min(connection_timeout_ms))
}

/// Returns when the connection of a global session has to be closed if no leader is found.
fn deadline_ms(serving_state: ServingState, stopped_ms: u64, timeout_ms: i32) -> u64 {
    let timeout_ms = u64::from(timeout_ms.unsigned_abs());
    match serving_state.base_ms {
        // Without a lease the leader keeps counting the timeout. Close a third of the timeout after
        // the stop, or two thirds after the leader was last confirmed if that is earlier, so that
        // the client has time left to fail over.
        UNLIMITED => {
            (stopped_ms + timeout_ms / 3).min(serving_state.confirmed_ms + timeout_ms * 2 / 3)
        }
        base_ms => base_ms + lease::close_after_ms(timeout_ms),
    }
}

/// Returns the tracker's sessions for export, each with the time that it has left.
fn tracked(
    now: Now,
    tracker: &SessionTracker,
    is_local: bool,
) -> impl Iterator<Item = TrackedSession> {
    tracker.all().map(move |(id, session, deadline_ms)| TrackedSession {
        id,
        is_local,
        timeout_ms: session.timeout_ms,
        resumed_ms: session.resumed_ms,
        left_ms: deadline_ms.saturating_sub(now.mono_ms),
    })
}
