//! Maps the global sessions on a follower or observer to their connections, and collects the
//! session heartbeats for the next report to the leader.
//!
//! The table survives elections. It tracks whether a client may have moved to another server, since
//! its old connection must then not write (`newest-connection-writes`). A new leader keeps its own
//! clients here until their first write.
//!
//! A *touch* records that a session was active. A *term* is the time under one leader.

use crate::wire::request::ConnId;
use oxkeeper_proto::collections::{HashMap, HashSet};
use oxkeeper_proto::{SessionId, Zxid, mutant};

/// The connection that may write for a session.
#[derive(Clone, Copy)]
struct Attached {
    connection: ConnId,
    /// The last logged zxid when the client connected. Only a later transaction from another server
    /// shows that the client has left this connection.
    since: Zxid,
    /// The session timeout that this connection negotiated, milliseconds. For a resumed session it
    /// may differ from the timeout in the tree.
    timeout_ms: i32,
    /// Whether the leader has reported that the client later resumed its session on another server.
    has_moved: bool,
}

/// Global sessions and their connections.
#[derive(Default)]
pub(super) struct Clients {
    attached: HashMap<SessionId, Attached>,
    /// Sessions heard from since the last report to the leader, with their timeouts in
    /// milliseconds.
    touched: HashMap<SessionId, i32>,
    /// Sessions whose clients stayed connected during an election, and whose fronts have not yet
    /// confirmed that the connection is still open. Their writes wait for that confirmation,
    /// because the client may have moved to another server meanwhile.
    unconfirmed: HashSet<SessionId>,
    /// Sessions that have written through another server after their client came here.
    written_elsewhere: HashSet<SessionId>,
    /// Sessions whose connections have closed, until [`Self::take_closed`] returns them.
    closed: HashSet<SessionId>,
}

impl Clients {
    pub(super) fn touch(&mut self, session: SessionId, timeout_ms: i32) {
        self.touched.insert(session, timeout_ms);
    }

    /// Leaves a closed session out of the next report.
    pub(super) fn remove_touch(&mut self, session: SessionId) {
        self.touched.remove(&session);
    }

    /// Returns the sessions of the next report, with their timeouts in milliseconds.
    pub(super) fn touched(&self) -> impl Iterator<Item = (SessionId, i32)> {
        self.touched.iter().map(|(session, timeout_ms)| (*session, *timeout_ms))
    }

    pub(super) fn take_touched(&mut self) -> HashMap<SessionId, i32> {
        std::mem::take(&mut self.touched)
    }

    /// Returns the sessions that the leader need no longer expect on this server. Call this before
    /// [`Self::take_touched`]. `is_resuming` tells whether a session has a pending revalidation.
    ///
    /// The leader stops waiting for this server's lease for these sessions, so each rule here keeps
    /// a session from expiring while its client may be connected (`disconnect-before-expiry`).
    pub(super) fn take_closed(
        &mut self,
        is_resuming: impl Fn(SessionId) -> bool,
    ) -> Vec<SessionId> {
        // A client that has returned is listed when its new connection closes.
        self.closed.retain(|session| {
            let has_returned = self.attached.contains_key(session) || is_resuming(*session);
            !has_returned || mutant!(ResumedListedAsClosed)
        });

        // The leader must first know the session's last activity, which sets its deadline.
        let is_reported = |session: &SessionId| {
            !self.touched.contains_key(session) || mutant!(ClosedBeforeReported)
        };
        self.closed.extract_if(is_reported).collect()
    }

    /// Replaces the sessions of the next report.
    pub(super) fn restore_touched(&mut self, touched: HashMap<SessionId, i32>) {
        self.touched = touched;
    }

    pub(super) fn connection(&self, session: SessionId) -> Option<ConnId> {
        self.attached.get(&session).map(|attached| attached.connection)
    }

    /// Returns the last logged zxid at the time when the session's client connected to this server.
    pub(super) fn since(&self, session: SessionId) -> Option<Zxid> {
        self.attached.get(&session).map(|attached| attached.since)
    }

    /// Returns each session that has a connection, with that connection's timeout in milliseconds.
    pub(super) fn sessions(&self) -> impl Iterator<Item = (SessionId, i32)> {
        self.attached.iter().map(|(session, attached)| (*session, attached.timeout_ms))
    }

    /// Returns each session that has a connection, with that connection.
    pub(super) fn connections(&self) -> impl Iterator<Item = (SessionId, ConnId)> {
        self.attached.iter().map(|(session, attached)| (*session, attached.connection))
    }

    /// Includes all sessions with a connection in the next report.
    pub(super) fn touch_all(&mut self) {
        self.touched.extend(
            self.attached.iter().map(|(session, attached)| (*session, attached.timeout_ms)),
        );
    }

    pub(super) fn len(&self) -> usize {
        self.attached.len()
    }

    /// Lets only this connection write for the session. Returns the session's previous connection.
    /// `since` is the last logged zxid at this moment.
    pub(super) fn attach(
        &mut self,
        session: SessionId,
        connection: ConnId,
        since: Zxid,
        timeout_ms: i32,
    ) -> Option<ConnId> {
        let old = self
            .attached
            .insert(session, Attached { connection, since, timeout_ms, has_moved: false });
        self.reset(session);
        old.map(|old| old.connection)
    }

    /// Removes a closed connection. Does nothing if the session already has a newer connection.
    pub(super) fn detach(&mut self, session: SessionId, connection: ConnId) {
        if self.connection(session) == Some(connection) {
            self.remove(session);
            self.closed.insert(session);
        }
    }

    /// Removes a session, so that no connection can write for it. Returns its connection.
    pub(super) fn remove(&mut self, session: SessionId) -> Option<ConnId> {
        self.reset(session);
        self.attached.remove(&session).map(|old| old.connection)
    }

    /// Requires each connection to be confirmed open before its first write under the new leader.
    pub(super) fn begin_term(&mut self) {
        self.unconfirmed = self.attached.keys().copied().collect();

        // The last activity of these sessions may have been lost with the previous quorum
        // connection, so the leader has to wait for the lease of that connection.
        if !mutant!(ClosedListOutlivesLink) {
            self.closed.clear();
        }
    }

    #[inline]
    pub(super) fn is_unconfirmed(&self, session: SessionId) -> bool {
        !self.unconfirmed.is_empty() && self.unconfirmed.contains(&session)
    }

    /// Records that the session's connection was found open in this term.
    pub(super) fn confirm_open(&mut self, session: SessionId) {
        self.unconfirmed.remove(&session);
    }

    /// Restores [`Self::is_superseded`] after a reload.
    pub(super) fn restore_superseded(&mut self, session: SessionId, is_superseded: bool) {
        if is_superseded {
            self.written_elsewhere.insert(session);
        }
    }

    /// Clears the marks that applied to the session's previous connection.
    fn reset(&mut self, session: SessionId) {
        self.unconfirmed.remove(&session);
        self.written_elsewhere.remove(&session);
    }

    /// Records that the leader accepted a write of the session from this server. That shows that
    /// the client uses this server, so an earlier write through another server no longer counts.
    #[inline]
    pub(super) fn record_local_write(&mut self, session: SessionId) {
        if !self.written_elsewhere.is_empty() {
            self.written_elsewhere.remove(&session);
        }
    }

    /// Records that the leader accepted a write of the session from another server. A write that
    /// was logged before the client connected here is ignored, since it does not show that the
    /// client has left.
    #[inline]
    pub(super) fn record_remote_write(&mut self, session: SessionId, zxid: Zxid) {
        if self.attached.get(&session).is_some_and(|attached| attached.since < zxid) {
            self.written_elsewhere.insert(session);
        }
    }

    /// Records that the session was resumed on another server.
    pub(super) fn mark_moved(&mut self, session: SessionId) {
        if let Some(attached) = self.attached.get_mut(&session) {
            attached.has_moved = !mutant!(MoveForgotten);
        }
    }

    /// Returns whether the client may have given up its connection to this server: it has resumed
    /// the session on another server, or its latest write came through another server.
    pub(super) fn is_superseded(&self, session: SessionId) -> bool {
        self.written_elsewhere.contains(&session)
            || self.attached.get(&session).is_some_and(|attached| attached.has_moved)
    }
}
