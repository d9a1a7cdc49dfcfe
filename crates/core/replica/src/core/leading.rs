//! Request processing on the leader: validates writes from its own clients and from learners,
//! proposes them as transactions, and answers them on commit. Only the leader creates, moves and
//! expires global sessions. A standalone server is a leader without learners.
//!
//! A *term* is the time for which this server leads. The *owner* of a session is the connection or
//! learner from which its writes are accepted.

use super::downgrade::Downgrade;
use super::expiry::Expiry;
use super::preparer::{ClientWrite, NextTxn, Preparer};
use super::role::Leader;
use super::{Awaits, Core, InFlight, LocalSessions, Output, Role, allocate_session_id};
use crate::core::sessions::{Owner, RecentlyClosed, SessionTracker};
use crate::execution::apply::{Commit, Origin, Outcome};
use crate::execution::rejections::RejectionReason;
use crate::wire::request::{ConnId, Now, Write};
use bytes::Bytes;
use log::{info, warn};
use oxkeeper_proto::records::{CreateSessionTxn, SyncRequest};
use oxkeeper_proto::{
    ControlKind, ErrorCode, InternalKind, OpCode, OpKind, Reader, Record as _, SessionId, Zxid,
    mutant,
};
use oxkeeper_tree::Tree;
use oxkeeper_zab::Input as Zab;
use oxkeeper_zab::packet::AuthIds;
use oxkeeper_zab::{LinkId, Sid, SyncOrigin};
use std::collections::VecDeque;

/// The ticket of a [`SyncOrigin::Local`] sync that a client requested. Zab returns the ticket when
/// a quorum has confirmed this leader, and completes the syncs of each ticket in order.
const CLIENT_SYNC: u64 = 0;
/// The ticket of a sync that must complete before a "session expired" reply is sent.
pub(super) const EXPIRED_REPLY_SYNC: u64 = 1;

/// What a learner sends to its leader on behalf of clients.
pub(super) enum LearnerRequest {
    /// A write, a `sync`, or the creation of a session.
    Forwarded(Forwarded),
    /// The learner, and the sessions that it has heard from, with their timeouts in milliseconds.
    Touch(Sid, Vec<(SessionId, i32)>),
    /// Asks whether a reconnecting client's session is still valid, with its timeout in
    /// milliseconds.
    Revalidate(LinkId, SessionId, i32),
}

/// A request that a learner has forwarded.
pub(super) struct Forwarded {
    pub link: LinkId,
    pub session: SessionId,
    pub cxid: i32,
    pub op: OpCode,
    pub body: Bytes,
    pub auth: Option<AuthIds>,
}

/// A pending "session expired" reply. It is sent once a quorum has confirmed this leader.
pub(super) struct PendingExpiredReply {
    session: SessionId,
    pub requester: Owner,
    /// True if the reply is "valid" instead. Such a reply is queued only so that it does not
    /// overtake an earlier "session expired" reply to the same learner.
    is_alive: bool,
}

/// The beginning and the end of a term.
impl Core {
    /// Starts to serve clients, now that the tree is up to date. `waiting` holds the requests that
    /// learners have sent since the election.
    pub(super) fn begin_leading(&mut self, now: Now, tree: &Tree, waiting: Vec<LearnerRequest>) {
        // The last commits of the previous epoch may have begun a mismatch.
        self.report_mismatch(now, tree);
        self.resolve_in_flight();
        self.lead(now, tree);
        self.resume(now, tree);
        self.report_orphans(tree);
        for request in waiting {
            self.learner_request(now, tree, request);
        }
    }

    /// Deletes the ephemeral znodes whose session no longer exists, through the log, so that all
    /// members do it at one zxid (`orphans-are-logged`). The tracker never learns of these
    /// sessions, so no client can resume them.
    pub(super) fn close_orphaned_sessions(&mut self, now: Now, tree: &Tree) {
        // The next leader deletes them instead.
        if self.role.leader().is_none() || self.zab.is_draining() || self.is_disk_full() {
            return;
        }

        for session in tree.orphaned_owners() {
            warn!("Deleting orphaned ephemeral znodes: session {session} no longer exists");
            let (preparer, next) = self.next_txn(now, session, 0);
            let zxid = next.zxid;
            let payload = preparer.close_orphaned_session(&next, tree);
            let entry =
                InFlight { closes: Some(session), ..InFlight::new(session, Awaits::Txn(zxid)) };
            self.propose(now, zxid, payload, entry);
        }
    }

    /// Becomes the leader. Every session of the tree starts with its full timeout.
    pub(super) fn lead(&mut self, now: Now, tree: &Tree) {
        let mut sessions = SessionTracker::new(self.options.tick_ms);
        for (session, timeout_ms) in tree.sessions() {
            sessions.open(now.mono_ms, session, timeout_ms, None);
            // The timeout may have to start later than now, if an observer without a lease can
            // still be serving the client under the old leader.
            let from_ms =
                self.zab.session_timer_start_ms(now.mono_ms, timeout_ms.unsigned_abs().into());
            sessions.defer(session, sessions.deadline(from_ms, timeout_ms));
        }

        // A client that was kept here may have resumed its session with a longer timeout.
        for (session, timeout_ms) in self.clients.sessions() {
            sessions.touch_kept(now.mono_ms, session, timeout_ms);
        }
        // Discard the touches that were collected for a report: this server is now the leader, and
        // has just restarted all timeouts.
        self.clients.take_touched();

        debug_assert!(
            sessions.all().all(|(_, session, _)| session.owner.is_none()),
            "only-owner-writes: a session has an owner before its first write"
        );
        self.role = Role::Leading(Box::new(Leader {
            preparer: Preparer::new(&self.options, tree),
            sessions,
            recently_closed: RecentlyClosed::default(),
            expiry: Expiry::default(),
            expired_replies: VecDeque::new(),
            committed: VecDeque::new(),
            is_disk_full: false,
        }));
        self.update_leader_features(tree);
    }

    /// Adds the counters of a term that ends to those since startup.
    pub(super) fn accumulate_term_counts(&mut self, preparer: &mut Preparer) {
        self.work += preparer.work();
        preparer.move_over_quota_to(&mut self.over_quota);
        preparer.add_counts_to(&mut self.counts);
        // The pending changes are dropped with the term.
        self.counts.changes_removed = self.counts.changes_queued;
    }
}

/// Requests of learners.
impl Core {
    /// Handles a request from a learner. Every forwarded write becomes a transaction, and a
    /// rejected write becomes an error transaction. They keep the order of the requests, because a
    /// ZooKeeper learner waits for them in that order.
    pub(super) fn learner_request(&mut self, now: Now, tree: &Tree, request: LearnerRequest) {
        if let Role::Elected(waiting) = &mut self.role {
            // The back-pressure on the learners' connections bounds this queue.
            waiting.push(request);
            return;
        }

        let Some(request) = self.defer_learner_during_transfer(request) else { return };
        match request {
            LearnerRequest::Forwarded(request) => self.handle_forwarded(now, tree, &request),
            LearnerRequest::Touch(learner, sessions) => {
                self.receive_session_report(now, learner, sessions)
            }
            LearnerRequest::Revalidate(link, session, timeout_ms) => {
                self.revalidate_for_learner(now, link, session, timeout_ms)
            }
        }
    }

    /// Answers a learner whose client wants to resume a session, and moves the session there.
    fn revalidate_for_learner(
        &mut self,
        now: Now,
        link: LinkId,
        session: SessionId,
        timeout_ms: i32,
    ) {
        let learner = self.zab.learner(link);
        let is_alive =
            self.role.leading().sessions.touch_via(now.mono_ms, session, timeout_ms, learner);
        if is_alive {
            self.transfer_session(session, self.owner_of(link));
        }

        // A ZooKeeper follower that is an observer master expects the replies in the order of its
        // requests. So "valid" is sent at once only if no earlier reply to this link is pending.
        let requester = Owner::Link(link);
        let pending = &self.role.leading().expired_replies;
        if is_alive && !pending.iter().any(|reply| reply.requester == requester) {
            self.zab.answer_revalidate(link, session, true);
        } else {
            self.reply_expired_when_confirmed(now, session, requester, is_alive);
        }
    }

    fn handle_forwarded(&mut self, now: Now, tree: &Tree, request: &Forwarded) {
        let Forwarded { link, session, cxid, op, ref body, ref auth } = *request;
        match op.kind() {
            Some(OpKind::Control(ControlKind::Sync)) => {
                self.zab.handle(now.mono_ms, Zab::Sync { origin: SyncOrigin::Link(link) })
            }
            Some(OpKind::Internal(InternalKind::CreateSession)) => {
                self.create_session(now, link, session, cxid, body)
            }
            Some(OpKind::Control(ControlKind::CloseSession)) => {
                match self.check_forwarded_session(link, session) {
                    // As in Java, closing a session that is gone is a transaction, too.
                    Err(ErrorCode::SESSION_EXPIRED) if self.role.session(session).is_none() => {
                        self.close_session(now, tree, session, cxid, None);
                    }
                    Err(error) => self.propose_error(now, session, cxid, error, None),
                    Ok(()) => self.close_session(now, tree, session, cxid, None),
                }
            }
            Some(OpKind::Write(_)) => match self.check_forwarded_session(link, session) {
                Err(error) => self.propose_error(now, session, cxid, error, None),
                Ok(()) if op.is_keepers() && !self.leader_supports(op, body) => {
                    self.propose_error(now, session, cxid, ErrorCode::UNIMPLEMENTED, None)
                }
                Ok(()) => {
                    let identities = self.identities.decode(auth.as_ref());
                    let write = ClientWrite { session, cxid, op, body, identities: &identities };
                    self.propose_write(now, tree, &write, None);
                }
            },
            Some(
                OpKind::Read(_)
                | OpKind::Control(ControlKind::Auth | ControlKind::Sasl)
                | OpKind::Internal(
                    InternalKind::Notification
                    | InternalKind::Check
                    | InternalKind::DeleteContainer
                    | InternalKind::Error,
                ),
            )
            | None => {
                let error = self
                    .check_forwarded_session(link, session)
                    .err()
                    .unwrap_or(ErrorCode::UNIMPLEMENTED);
                self.propose_error(now, session, cxid, error, None);
            }
        }
    }

    /// Checks that a session may write through this learner, and makes the learner its owner.
    fn check_forwarded_session(
        &mut self,
        link: LinkId,
        session: SessionId,
    ) -> Result<(), ErrorCode> {
        let learner = self.owner_of(link);
        match self.role.session(session) {
            None if self.may_be_local_to_learner(session) => {}
            None => return Err(ErrorCode::SESSION_EXPIRED),
            Some(known) if known.closing => return Err(ErrorCode::SESSION_EXPIRED),
            Some(known) if known.owner.is_some_and(|owner| owner != learner) => {
                return Err(ErrorCode::SESSION_MOVED);
            }
            Some(_) => {}
        }
        self.role.leading().sessions.attach(session, Some(learner));
        Ok(())
    }

    /// Returns the `Owner` that stands for the learner on `link`. It names the learner's first link
    /// in this term, so that the learner still owns its sessions after a reconnect.
    fn owner_of(&self, link: LinkId) -> Owner {
        Owner::Link(self.zab.first_link(link))
    }

    /// Returns whether a session that the leader does not know can be a learner's local session:
    /// local sessions are enabled, another server created the id, and it is not a recently closed
    /// global session.
    fn may_be_local_to_learner(&self, session: SessionId) -> bool {
        self.options.local_sessions != LocalSessions::Off
            && session.server_id() != self.options.sid
            && self.role.leader().is_some_and(|leader| !leader.recently_closed.contains(session))
    }

    fn create_session(
        &mut self,
        now: Now,
        link: LinkId,
        session: SessionId,
        cxid: i32,
        body: &Bytes,
    ) {
        let Ok(CreateSessionTxn { time_out }) = CreateSessionTxn::read(&mut Reader::new(body))
        else {
            warn!(
                "Rejecting createSession for session {session} from a learner: the request has no \
                 timeout"
            );
            return self.propose_error(now, session, cxid, ErrorCode::MARSHALLING_ERROR, None);
        };

        let owner = self.owner_of(link);
        let sessions = &mut self.role.leading().sessions;
        sessions.open(now.mono_ms, session, time_out, Some(owner));
        sessions.touch_via(now.mono_ms, session, time_out, self.zab.learner(link));
        self.propose_session(now, session, cxid, time_out, None);
    }
}

/// Sessions.
impl Core {
    pub(super) fn open_session(&mut self, now: Now, connection: ConnId, timeout_ms: i32) {
        if self.is_disk_full() {
            self.log_disk_full(now, SessionId::NONE);
            return self.close(connection);
        }

        let range = self.session_range();
        let session = allocate_session_id(&mut self.next_session, range, |id| {
            self.role.session(id).is_some()
        });
        self.role.leading().sessions.open(
            now.mono_ms,
            session,
            timeout_ms,
            Some(Owner::Connection(connection)),
        );

        let origin = Origin {
            connection,
            session,
            xid: 0,
            op: OpCode::CREATE_SESSION,
            before: Vec::new(),
            received_ms: now.mono_ms,
            request: None,
        };
        self.propose_session(now, session, 0, timeout_ms, Some(origin));
    }

    pub(super) fn reopen_session(
        &mut self,
        now: Now,
        tree: &Tree,
        connection: ConnId,
        session: SessionId,
        timeout_ms: i32,
    ) {
        if self.role.leading().sessions.renew(now.mono_ms, session, timeout_ms) {
            self.transfer_session(session, Owner::Connection(connection));
            self.resume_session(tree, connection, session, timeout_ms);
        } else {
            self.reply_expired_when_confirmed(now, session, Owner::Connection(connection), false);
        }
    }

    /// Makes `owner` the owner of the session, and closes the session's previous connection to this
    /// server, if any.
    fn transfer_session(&mut self, session: SessionId, owner: Owner) {
        let link = if let Owner::Link(link) = owner { Some(link) } else { None };
        self.zab.announce_session_move(session, link);
        if let Some(Owner::Connection(old)) =
            self.role.leading().sessions.attach(session, Some(owner)).filter(|old| *old != owner)
        {
            self.close(old);
        }
        if let Some(kept) = self.clients.remove(session) {
            self.close(kept);
        }
    }

    /// Tells a client that its session is unknown, as soon as a quorum has confirmed this leader. A
    /// leader may have been replaced without noticing, and must not report a session as expired
    /// that its successor has created. (Java's leader does not wait.)
    pub(super) fn reply_expired_when_confirmed(
        &mut self,
        now: Now,
        session: SessionId,
        requester: Owner,
        is_alive: bool,
    ) {
        self.role.leading().expired_replies.push_back(PendingExpiredReply {
            session,
            requester,
            is_alive,
        });

        let origin = match requester {
            Owner::Link(link) => SyncOrigin::Revalidation { link, ticket: EXPIRED_REPLY_SYNC },
            Owner::Connection(_) => SyncOrigin::Local(EXPIRED_REPLY_SYNC),
        };
        self.zab.handle(now.mono_ms, Zab::Sync { origin });
    }

    /// Sends the oldest "session expired" reply: a quorum has confirmed this leader.
    pub(super) fn send_expired_reply(&mut self) {
        let Role::Leading(leader) = &mut self.role else { return };
        let Some(reply) = leader.expired_replies.pop_front() else { return };
        match reply.requester {
            Owner::Link(link) => {
                // The session may have been closed while the reply was queued.
                let is_alive = reply.is_alive
                    && self.role.session(reply.session).is_some_and(|session| !session.closing);
                self.zab.answer_revalidate(link, reply.session, is_alive);
            }
            Owner::Connection(connection) => self.reply_session_expired(connection),
        }
    }

    pub(super) fn close_session(
        &mut self,
        now: Now,
        tree: &Tree,
        session: SessionId,
        cxid: i32,
        origin: Option<Origin>,
    ) {
        self.role.leading().sessions.set_closing(session);
        self.counts.closes += 1;

        let (preparer, next) = self.next_txn(now, session, cxid);
        let zxid = next.zxid;
        let payload = preparer.close_session(&next, tree);
        let entry =
            InFlight { origin, closes: Some(session), ..InFlight::new(session, Awaits::Txn(zxid)) };
        self.propose(now, zxid, payload, entry);
    }
}

/// Writes.
impl Core {
    /// Handles a write of a client of this server.
    pub(super) fn write(&mut self, now: Now, tree: &Tree, write: Write) {
        debug_assert!(
            !self.must_wait(&write),
            "newest-connection-writes: the connection is not confirmed open"
        );
        let Write { connection, session, xid, op, body, identities, before, received_ms } = write;
        let request = op.is_keepers().then(|| Box::new(body.clone()));
        let origin = Origin { connection, session, xid, op, before, received_ms, request };

        match self.role.session(session).or_else(|| self.local.get(session)) {
            Some(known) if known.owner != Some(Owner::Connection(connection)) => {
                // The session has moved to another connection, so this one is closed.
                self.answer(ErrorCode::SESSION_MOVED, origin);
                return self.close(connection);
            }
            Some(known) if !known.closing => {}
            _ => return self.answer(ErrorCode::SESSION_EXPIRED, origin),
        }

        let origin = if self.local.is_empty() {
            origin
        } else {
            let Some(origin) = self.handle_local_session(now, op, &body, origin) else { return };
            origin
        };

        if self.is_disk_full() && op != OpCode::SYNC {
            self.log_disk_full(now, session);
            self.answer(ErrorCode::SYSTEM_ERROR, origin);
            if op == OpCode::CLOSE_SESSION {
                self.close(connection);
            }
            return;
        }
        if let Some(error) = self.eager_acl_error(tree, op, &body, &identities) {
            return self.reject_eagerly(error, body, origin);
        }

        match op.kind() {
            Some(OpKind::Control(ControlKind::CloseSession)) => {
                let cxid = self.cxid_of(connection, xid);
                self.close_session(now, tree, session, cxid, Some(origin));
            }
            Some(OpKind::Control(ControlKind::Sync)) => self.sync(now, body, origin),
            Some(OpKind::Write(_)) => {
                let write = ClientWrite {
                    session,
                    cxid: self.cxid_of(connection, xid),
                    op,
                    body: &body,
                    identities: &identities,
                };
                self.propose_write(now, tree, &write, Some(origin));
                self.remember_request(body, identities);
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

    fn sync(&mut self, now: Now, body: Bytes, origin: Origin) {
        if SyncRequest::read(&mut Reader::with_max_length(&body, self.options.max_length)).is_err()
        {
            return self.answer(ErrorCode::MARSHALLING_ERROR, origin);
        }
        self.in_flight.push_back(InFlight { body, ..InFlight::for_client(origin, Awaits::Sync) });
        self.zab.handle(now.mono_ms, Zab::Sync { origin: SyncOrigin::Local(CLIENT_SYNC) });
    }

    /// Proposes the transaction of a write, or one with the error if the write is refused.
    fn propose_write(
        &mut self,
        now: Now,
        tree: &Tree,
        write: &ClientWrite<'_>,
        mut origin: Option<Origin>,
    ) {
        let ClientWrite { session, cxid, body: original_body, .. } = *write;

        let version = self.options.compatible_with;
        let downgrade = match origin {
            Some(_) => Downgrade::of_local(version, write.op, write.body),
            None => Downgrade::of_forwarded(version, write.op, write.body),
        };

        let equivalent;
        let write = match &downgrade {
            Downgrade::Unchanged => write,
            Downgrade::Equivalent(op, body) => {
                if let Some(origin) = &mut origin {
                    origin.keep_request(write.body);
                }
                equivalent = ClientWrite { op: *op, body, ..*write };
                &equivalent
            }
            Downgrade::Unsupported => {
                return self.propose_error(now, session, cxid, ErrorCode::UNIMPLEMENTED, origin);
            }
        };

        let ephemeral_create_error = self.ephemeral_create_error(session);
        let (preparer, next) = self.next_txn(now, session, cxid);
        let zxid = next.zxid;
        let Some((payload, plan)) = preparer.write(&next, tree, write, ephemeral_create_error)
        else {
            warn!("Failed to process a request of session {session}: malformed request");
            return match origin {
                Some(origin) => self.answer(ErrorCode::MARSHALLING_ERROR, origin),
                None => self.propose_error(now, session, cxid, ErrorCode::MARSHALLING_ERROR, None),
            };
        };

        // A write with a plan has succeeded.
        if let (None, Some(origin)) = (&plan, &mut origin) {
            origin.keep_request_if_denied(&payload, original_body);
        }
        self.propose(now, zxid, payload, InFlight::proposed(session, zxid, origin, plan));
    }

    /// Logs that a request is refused because the disk is full.
    pub(super) fn log_disk_full(&mut self, now: Now, session: SessionId) {
        let (preparer, next) = self.next_txn(now, session, 0);
        preparer.log_rejection(&next, RejectionReason::DiskFull);
    }

    /// Deletes a container or TTL node that is due, unless it has changed since it was found.
    pub(super) fn reap(&mut self, now: Now, tree: &Tree, path: &str, max_never_used_ms: i64) {
        if self.is_disk_full() {
            return;
        }
        let (preparer, next) = self.next_txn(now, SessionId::NONE, 0);
        let zxid = next.zxid;
        if let Some(payload) = preparer.reap(&next, tree, path, max_never_used_ms) {
            info!("Attempting to delete candidate container: {path}");
            self.propose(now, zxid, payload, InFlight::new(SessionId::NONE, Awaits::Txn(zxid)));
        }
    }
}

/// Proposals.
impl Core {
    #[inline(always)]
    fn next_txn(
        &mut self,
        now: Now,
        session: SessionId,
        cxid: i32,
    ) -> (&mut Preparer, NextTxn<'_>) {
        let next = NextTxn {
            now,
            zxid: self.zab.next_zxid(),
            session,
            cxid,
            options: &self.options,
            schemes: &self.schemes,
            peer: &self.zab,
        };
        (&mut self.role.leading().preparer, next)
    }

    #[inline]
    fn propose(&mut self, now: Now, zxid: Zxid, payload: Bytes, entry: InFlight) {
        self.in_flight.push_back(entry);
        if let Some(payload) = self.zab.propose(now.mono_ms, zxid, payload) {
            self.outputs.push_back(Output::Append { zxid, payload });
        }
    }

    pub(super) fn propose_session(
        &mut self,
        now: Now,
        session: SessionId,
        cxid: i32,
        time_out: i32,
        origin: Option<Origin>,
    ) {
        let (preparer, next) = self.next_txn(now, session, cxid);
        let zxid = next.zxid;
        let payload = preparer.open_session(&next, time_out);

        let entry = InFlight {
            origin,
            opened_session: Some(session),
            ..InFlight::new(session, Awaits::Txn(zxid))
        };
        self.propose(now, zxid, payload, entry);
    }

    /// Proposes an error transaction for a rejected request. A learner that forwarded the request
    /// needs a transaction to answer its client.
    fn propose_error(
        &mut self,
        now: Now,
        session: SessionId,
        cxid: i32,
        error: ErrorCode,
        origin: Option<Origin>,
    ) {
        let (preparer, next) = self.next_txn(now, session, cxid);
        let zxid = next.zxid;
        let payload = preparer.error(&next, error);

        let entry = InFlight { origin, ..InFlight::new(session, Awaits::Txn(zxid)) };
        self.propose(now, zxid, payload, entry);
    }

    /// Applies what can be committed, now that the log is durable up to a zxid.
    pub(super) fn log_synced(&mut self, now: Now, through: Zxid) {
        let Role::Leading(leader) = &mut self.role else {
            return self.zab.handle(now.mono_ms, Zab::LogSynced { through });
        };

        let mut commits = std::mem::take(&mut leader.committed);
        self.zab.log_synced(now.mono_ms, through, &mut commits);
        loop {
            self.commit_writes(&mut commits);
            let Some((zxid, payload)) = commits.pop_front() else { break };
            self.commit_as_leader(now, zxid, payload);
        }
        self.role.leading().committed = commits;
    }

    /// Fast path of [`Core::commit_as_leader`] for a run of commits that match the head of the
    /// queue and neither open nor close a session. It avoids moving each entry.
    fn commit_writes(&mut self, commits: &mut VecDeque<(Zxid, Bytes)>) {
        let count = self
            .in_flight
            .iter()
            .zip(&*commits)
            .take_while(|(entry, (zxid, _))| entry.is_write(*zxid))
            .count();

        if count > 0 {
            let next = self.outputs.commits();
            next.reserve(count);
            for ((zxid, payload), entry) in commits.drain(..count).zip(&mut self.in_flight) {
                let outcome = Outcome::Txn { zxid, payload, plan: entry.plan.take() };
                next.push(Commit { outcome, origin: entry.origin.take(), close: None });
            }
            self.in_flight.drain(..count);
        }
    }

    /// Applies a proposal of this leader that is committed, after the answers that wait before it.
    pub(super) fn commit_as_leader(&mut self, now: Now, zxid: Zxid, payload: Bytes) {
        self.answer_ready();
        let is_next = self
            .in_flight
            .front()
            .is_some_and(|first| matches!(first.awaits, Awaits::Txn(at) if at == zxid));
        assert!(is_next, "{zxid} was committed out of order, or never proposed");

        let Some(InFlight { origin, plan, opened_session, closes, .. }) =
            self.in_flight.pop_front()
        else {
            return;
        };

        // Restart the timeout of a new session, however long the commit took. Its client could not
        // send heartbeats while it waited for the connect response.
        if let Some(session) = opened_session
            && !mutant!(OpeningCounts)
        {
            let timeout_ms = self.role.session(session).map_or(0, |session| session.timeout_ms);
            self.role.leading().sessions.touch(now.mono_ms, session, timeout_ms);
        }

        let close = closes.and_then(|session| {
            let connection = self.remove_session(session);
            // A client that has closed its session itself gets the reply before its connection is
            // closed.
            origin.as_ref().map(|origin| origin.connection).or(connection)
        });
        self.add_commit(Commit { outcome: Outcome::Txn { zxid, payload, plan }, origin, close });
    }

    /// Removes a session whose close is committed. Returns its connection to this server.
    fn remove_session(&mut self, session: SessionId) -> Option<ConnId> {
        let leader = self.role.leading();
        if self.options.local_sessions != LocalSessions::Off {
            leader.recently_closed.insert(session);
        }
        leader.preparer.session_closed(session);
        let owner = leader.sessions.remove(session).and_then(|session| session.connection());
        owner.or_else(|| self.clients.remove(session))
    }

    /// Withdraws all proposals from the zxid `from` on, because the log has no space for them.
    /// Their clients get an error. If a createSession is withdrawn, its connection is closed. If a
    /// closeSession is withdrawn, its session stays valid.
    pub(super) fn withdraw(&mut self, now: Now, tree: &Tree, from: Zxid) {
        self.role.leading().is_disk_full = true;
        self.zab.handle(now.mono_ms, Zab::LogRefused { from });

        let is_withdrawn =
            |entry: &InFlight| matches!(entry.awaits, Awaits::Txn(zxid) if zxid >= from);
        let first = self.in_flight.iter().position(is_withdrawn).unwrap_or(self.in_flight.len());
        for mut entry in self.in_flight.split_off(first) {
            if let Some(session) = entry.closes.take() {
                self.role.leading().sessions.reopen(now.mono_ms, session);
            }
            if let Some(session) = entry.opened_session.take() {
                let removed = self.role.leading().sessions.remove(session);
                if let Some(connection) = removed.and_then(|session| session.connection()) {
                    self.close(connection);
                }
                continue;
            }

            if matches!(entry.awaits, Awaits::Txn(_)) {
                entry.awaits = Awaits::Predecessors(ErrorCode::SYSTEM_ERROR);
            }
            self.in_flight.push_back(entry);
        }

        self.role.leading().preparer.reset(&self.options, tree);
    }

    pub(super) fn accept_writes_again(&mut self) {
        // `mem::take` clears the flag and returns its old value, so the message is logged only if
        // writes were being rejected.
        if let Role::Leading(leader) = &mut self.role
            && std::mem::take(&mut leader.is_disk_full)
        {
            info!("Disk space is available for the transaction log again; accepting writes");
        }
    }
}
