//! Request processing on a follower or observer: forwards writes to the leader, revalidates
//! sessions and reports their heartbeats.
//!
//! Forwarded writes wait in one FIFO queue. A committed transaction answers the oldest if session,
//! cxid and content match.

use super::downgrade::Downgrade;
use super::{Awaits, Core, InFlight, Role, allocate_session_id};
use crate::execution::apply::{Commit, Origin, Outcome};
use crate::wire::request::{
    ConnId, Identities, MultiRequest, Now, Write, WriteRequest, read_multi,
};
use crate::wire::txn_match;
use bytes::Bytes;
use log::warn;
use oxkeeper_proto::collections::HashMap;
use oxkeeper_proto::records::{CreateSessionTxn, SyncRequest, TxnHeader};
use oxkeeper_proto::txn;
use oxkeeper_proto::{
    ControlKind, ErrorCode, OpCode, OpKind, Reader, Record as _, SessionId, WriteKind, Zxid,
};
use oxkeeper_tree::Tree;
use std::collections::VecDeque;

/// The state of a follower or observer in one term.
#[derive(Default)]
pub(super) struct Learning {
    /// For each session, the requests to resume it that the leader has not answered, oldest first.
    pub revalidations: HashMap<SessionId, VecDeque<Revalidation>>,
}

/// A request to resume a session that the leader has not answered.
pub(super) struct Revalidation {
    pub connection: ConnId,
    pub timeout_ms: i32,
    /// Whether the connection has closed. The entry stays in the queue, because the leader's
    /// replies are matched to the entries by their order.
    pub is_abandoned: bool,
}

impl Learning {
    pub(super) fn abandon(&mut self, session: SessionId, connection: ConnId) {
        for request in self.revalidations.get_mut(&session).into_iter().flatten() {
            request.is_abandoned |= request.connection == connection;
        }
    }
}

/// Sessions.
impl Core {
    fn learning(&mut self) -> &mut Learning {
        match &mut self.role {
            Role::Learning(learning) => learning,
            _ => unreachable!("only learners call this"),
        }
    }

    /// Asks the leader to open a session.
    pub(super) fn forward_session(
        &mut self,
        now: Now,
        tree: &Tree,
        connection: ConnId,
        timeout_ms: i32,
    ) {
        let range = self.session_range();
        let is_taken =
            |id| tree.session_timeout_ms(id).is_some() || self.clients.connection(id).is_some();
        let session = allocate_session_id(&mut self.next_session, range, is_taken);
        self.clients.attach(session, connection, Zxid::ZERO, timeout_ms);
        self.clients.touch(session, timeout_ms);

        let mut body = Vec::new();
        CreateSessionTxn { time_out: timeout_ms }.write(&mut body);
        let origin = Origin {
            connection,
            session,
            xid: 0,
            op: OpCode::CREATE_SESSION,
            before: Vec::new(),
            received_ms: now.mono_ms,
            request: None,
        };
        self.send_request(body.into(), None, origin, Awaits::Forwarded);
    }

    /// Asks the leader whether a session that a client wants to resume is alive. The session's
    /// earlier connection here may no longer write: after the revalidation, the leader would
    /// mistake its writes for those of the new connection.
    pub(super) fn revalidate(&mut self, connection: ConnId, session: SessionId, timeout_ms: i32) {
        let request = Revalidation { connection, timeout_ms, is_abandoned: false };
        self.learning().revalidations.entry(session).or_default().push_back(request);
        if let Some(old) = self.clients.remove(session) {
            self.close(old);
        }
        self.zab.revalidate(session, timeout_ms);
    }

    /// Returns the number of sessions with a revalidation request that the leader has not answered.
    pub fn pending_revalidations(&self) -> usize {
        if let Role::Learning(learning) = &self.role { learning.revalidations.len() } else { 0 }
    }

    /// Handles the leader's answer to [`Self::revalidate`].
    pub(super) fn revalidated(&mut self, tree: &Tree, session: SessionId, is_valid: bool) {
        let Role::Learning(learning) = &mut self.role else { return };
        let Some(waiting) = learning.revalidations.get_mut(&session) else {
            return warn!(
                "Ignoring an unexpected revalidation response from the leader for session \
                 {session}"
            );
        };
        let Some(Revalidation { connection, timeout_ms, .. }) = waiting.pop_front() else { return };
        let has_newer_connection = !waiting.is_empty();
        if !has_newer_connection {
            learning.revalidations.remove(&session);
        }

        if !is_valid {
            return self.reply_session_expired(connection);
        }
        self.clients.touch(session, timeout_ms);
        // The client has connected again since this request, so only its newest connection gets the
        // session.
        if has_newer_connection {
            return self.close(connection);
        }

        let last = self.zab.last_logged();
        if let Some(old) = self
            .clients
            .attach(session, connection, last, timeout_ms)
            .filter(|old| *old != connection)
        {
            self.close(old);
        }
        self.resume_session(tree, connection, session, timeout_ms);
    }

    /// Closes the session's connection to this server, because its client has moved to an observer
    /// that uses this follower as its observer master.
    pub(super) fn session_moved(&mut self, session: SessionId) {
        if let Some(old) = self.clients.remove(session) {
            self.close(old);
        }
    }

    /// Reports the active sessions to the leader: as the reply to its PING if `ping_zxid` is set,
    /// and otherwise unasked. The leader counts their timeouts from this report, so the fronts must
    /// touch each session again on its next activity. The sessions whose connections have closed
    /// follow the report.
    pub(super) fn report_sessions(&mut self, ping_zxid: Option<Zxid>) {
        self.options.reports.begin();
        // `disconnect-before-expiry`: the leader's answer to a revalidation may be queued behind a
        // long backlog. Report these sessions as active meanwhile, so that none expires before its
        // client is told that it is valid.
        let mut closed = Vec::new();
        if let Role::Learning(learning) = &self.role {
            for (session, requests) in &learning.revalidations {
                for request in requests.iter().filter(|request| !request.is_abandoned) {
                    self.clients.touch(*session, request.timeout_ms);
                }
            }
            closed = self.clients.take_closed(|id| learning.revalidations.contains_key(&id));
        }

        let touched: Vec<(SessionId, i32)> = self.clients.take_touched().into_iter().collect();
        match ping_zxid {
            Some(zxid) => self.zab.answer_ping(zxid, &touched),
            None => self.zab.report_sessions(&touched),
        }
        self.zab.report_closed_sessions(&closed);
    }
}

/// Writes.
impl Core {
    /// Forwards a write to the leader. A write that cannot be decoded is rejected here instead,
    /// because it would crash a ZooKeeper leader.
    pub(super) fn forward(&mut self, now: Now, tree: &Tree, write: Write) {
        debug_assert!(
            !self.must_wait(&write),
            "newest-connection-writes: the connection is not confirmed open"
        );
        let Write { connection, session, xid, op, body, identities, before, received_ms } = write;
        let request = op.is_keepers().then(|| Box::new(body.clone()));
        let origin = Origin { connection, session, xid, op, before, received_ms, request };

        let attached = match self.local.get(session) {
            Some(local) => local.connection(),
            None => self.clients.connection(session),
        };
        if attached != Some(connection) {
            // The session has moved to another connection, so this one is closed.
            self.answer(ErrorCode::SESSION_MOVED, origin);
            return self.close(connection);
        }

        if op.is_keepers() && !self.leader_supports(op, &body) {
            return self.reject_unsupported(origin);
        }
        if !can_be_decoded(op, &body, self.options.max_length) {
            warn!("Failed to process a request of session {session}: malformed request");
            return self.answer(ErrorCode::MARSHALLING_ERROR, origin);
        }

        let Some(origin) = self.handle_local_session(now, op, &body, origin) else { return };
        if let Some(error) = self.eager_acl_error(tree, op, &body, &identities) {
            return self.reject_eagerly(error, body, origin);
        }
        let awaits = if op == OpCode::SYNC { Awaits::Sync } else { Awaits::Forwarded };
        self.send_request(body, Some(identities), origin, awaits);
    }

    fn send_request(
        &mut self,
        body: Bytes,
        identities: Option<Identities>,
        mut origin: Origin,
        awaits: Awaits,
    ) {
        debug_assert!(
            !origin.op.is_keepers() || self.leader_supports(origin.op, &body),
            "extensions-need-leader-support: the leader does not support {:?}",
            origin.op
        );

        let (op, sent) = match self.downgrade_for_leader(origin.op, &body) {
            Downgrade::Unchanged => (origin.op, body.clone()),
            Downgrade::Equivalent(op, equivalent) => {
                origin.keep_request(&body);
                (op, equivalent.into_owned().into())
            }
            Downgrade::Unsupported => return self.answer(ErrorCode::UNIMPLEMENTED, origin),
        };

        let auth = identities.as_ref().map(|identities| self.identities.encode(identities));
        let cxid = self.cxid_of(origin.connection, origin.xid);
        self.zab.request(origin.session, cxid, op, sent, auth);
        self.in_flight.push_back(InFlight {
            body,
            identities,
            cxid,
            ..InFlight::for_client(origin, awaits)
        });
    }

    /// Applies a committed transaction, and answers the oldest request in flight if it matches.
    /// During catch-up the transaction comes from the new leader's history, while the request was
    /// sent to the previous leader.
    pub(super) fn commit_as_learner(&mut self, zxid: Zxid, payload: Bytes) {
        self.answer_ready();
        let header = TxnHeader::read(&mut Reader::new(&payload))
            .expect("a committed payload is a transaction");
        let session = SessionId(header.client_id);

        let is_next = |entry: &InFlight| {
            matches!(entry.awaits, Awaits::Forwarded) && entry.txn_id() == (session, header.cxid)
        };
        let is_own_request = match self.role {
            Role::Learning(_) => self.in_flight.front().is_some_and(is_next),
            _ => self.matches_undecided_write(zxid, &header, &payload),
        };
        let entry = if is_own_request { self.in_flight.pop_front() } else { None };

        let is_upgrade = entry.as_ref().is_some_and(|entry| entry.opened_session.is_some());
        let is_moved = is_session_moved(OpCode(header.kind), &payload);
        // A ZooKeeper server uses the client's xids as cxids even after the session has moved
        // there, so session and cxid can match by accident.
        let is_mismatch = entry
            .as_ref()
            .is_some_and(|entry| !txn_match::matches_txn(entry.op(), &entry.body, &payload));

        let mut origin = entry.and_then(|InFlight { mut origin, body, .. }| {
            if matches!(OpCode(header.kind), OpCode::ERROR | OpCode::MULTI) {
                origin.as_mut()?.keep_request_if_denied(&payload, &body);
            }
            origin
        });
        // As in ZooKeeper, a connection whose session has moved is closed without an answer.
        let must_close = is_moved || is_mismatch;
        let mut close =
            if must_close { origin.take().map(|origin| origin.connection) } else { None };
        if let Some(connection) = close {
            self.abandon_write(connection);
        }

        // Track whether the session's latest write came through this server. The cxid 0 marks
        // transactions that a server made itself, such as createSession or an expiry.
        if !is_moved && header.cxid != 0 {
            match origin {
                Some(_) => self.clients.record_local_write(session),
                None => self.clients.record_remote_write(session, zxid),
            }
        }

        if header.kind == OpCode::CLOSE_SESSION.0 {
            self.clients.remove_touch(session);
            let attached = self.clients.remove(session);
            // A client that has closed its session itself gets the reply before its connection is
            // closed.
            close = close.or(origin.as_ref().map(|origin| origin.connection)).or(attached);
        } else if is_upgrade && header.kind == OpCode::ERROR.0 {
            // The leader has rejected the upgrade of a local session. The session is now neither
            // local nor global, so its connection is closed.
            close = self.clients.remove(session);
        }

        self.add_commit(Commit {
            outcome: Outcome::Txn { zxid, payload, plan: None },
            origin,
            close,
        });
    }
}

fn can_be_decoded(op: OpCode, body: &[u8], max_length: i32) -> bool {
    let mut r = Reader::with_max_length(body, max_length);
    match op.kind() {
        Some(OpKind::Control(ControlKind::CloseSession)) => true,
        Some(OpKind::Control(ControlKind::Sync)) => SyncRequest::read(&mut r).is_ok(),
        Some(OpKind::Write(WriteKind::Multi)) => {
            matches!(read_multi(&mut r), Ok(MultiRequest::Writes(_)))
        }
        Some(OpKind::Write(_)) => {
            WriteRequest::read(op, &mut r).is_ok_and(|request| request.has_path())
        }
        Some(
            OpKind::Read(_)
            | OpKind::Control(ControlKind::Auth | ControlKind::Sasl)
            | OpKind::Internal(_),
        )
        | None => {
            unreachable!("a front does not submit {op:?}")
        }
    }
}

/// Returns whether a transaction refuses a write because its session has moved to another server.
/// For a multi, a ZooKeeper leader puts that error in the first part.
fn is_session_moved(op: OpCode, payload: &[u8]) -> bool {
    let mut r = Reader::new(payload.get(txn::HEADER_LENGTH..).unwrap_or_default());
    let error = if op == OpCode::ERROR {
        r.int()
    } else if op == OpCode::MULTI {
        // A multi begins with the number of its parts. Each part has its type, its length and its
        // record, and the record of an error is the error code.
        r.int().and_then(|_parts| {
            let is_error = r.int()? == OpCode::ERROR.0;
            let _length = r.int()?;
            if is_error { r.int() } else { Ok(0) }
        })
    } else {
        return false;
    };
    error == Ok(ErrorCode::SESSION_MOVED.0)
}
