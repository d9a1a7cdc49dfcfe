//! The core of a leader: checks writes, makes transactions of them and proposes these. Global
//! sessions expire here and nowhere else. A standalone server is a leader without learners.

use super::{Awaits, Core, InFlight, LocalSessions, Output, Role, draw_session, next_commits};
use crate::apply::{Commit, Origin, Outcome};
use crate::prepare::Preparation;
use crate::refusals::Reason;
use crate::request::{
    BadMulti, ConnId, MultiRequest, Now, SpareWrites, Write, WriteRequest, read_multi_into,
};
use crate::sessions::{Owner, SessionTracker};
use bytes::Bytes;
use log::{info, warn};
use oxkeeper_auth::Identity;
use oxkeeper_proto::records::{CreateSessionTxn, ErrorTxn, SyncRequest, TxnHeader};
use oxkeeper_proto::txn::{self, Txn};
use oxkeeper_proto::{
    ControlKind, ErrorCode, InternalKind, JuteError, OpCode, OpKind, Reader, Record as _,
    SessionId, WriteKind, Zxid, mutant,
};
use oxkeeper_tree::Tree;
use oxkeeper_zab::Input as Zab;
use oxkeeper_zab::packet::AuthId;
use oxkeeper_zab::{LinkId, Sid, SyncOrigin};
use std::collections::VecDeque;

/// Tickets of [`SyncOrigin::Local`]: for the `sync` of a client, and for the confirmation that a
/// denied session needs. The syncs of each ticket are answered in order.
const CLIENT_SYNC: u64 = 0;
pub(super) const DENIAL_SYNC: u64 = 1;

/// What a learner sends to its leader on behalf of clients.
pub(super) enum LearnerRequest {
    /// A write, a `sync`, or the creation of a session.
    Forwarded(Forwarded),
    /// The learner, and the sessions that it has heard from, with their timeouts in milliseconds.
    Touch(Sid, Vec<(SessionId, i32)>),
    /// The question whether a session that a client wants to resume is alive, with the timeout in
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
    pub auth: Vec<AuthId>,
}

/// A client whose session is unknown here. It gets this answer when a quorum has confirmed this
/// leader.
pub(super) struct Denial {
    session: SessionId,
    pub asker: Owner,
    /// The session is alive. The answer only keeps its place behind an earlier denial.
    lives: bool,
}

/// A write that is to become a transaction.
struct ClientWrite<'a> {
    session: SessionId,
    cxid: i32,
    op: OpCode,
    body: &'a [u8],
    identities: &'a [Identity],
}

/// Why the body of a write cannot be decoded. The difference is when Java notices.
enum Undecodable {
    /// Before the write has a zxid: a client of this server gets the error without a transaction.
    Early,
    /// After that: the error is a transaction.
    Late,
}

impl From<JuteError> for Undecodable {
    fn from(_: JuteError) -> Self {
        Undecodable::Early
    }
}

/// Taking office.
impl Core {
    /// Starts to serve clients once the tree is up to date, first those requests that learners have
    /// sent meanwhile.
    pub(super) fn begin_leading(&mut self, now: Now, tree: &Tree, waiting: Vec<LearnerRequest>) {
        self.settle();
        self.lead(now, tree);
        self.resume(now, tree);
        for request in waiting {
            self.learner_request(now, tree, request);
        }
    }

    /// Becomes the leader. Every session of the tree starts with its full timeout.
    pub(super) fn lead(&mut self, now: Now, tree: &Tree) {
        self.role = Role::Leading;
        self.overlay.reset(tree);
        self.sessions = SessionTracker::new(self.options.tick_ms);
        for (session, timeout_ms) in tree.sessions() {
            self.sessions.open(now.mono_ms, session, timeout_ms, None);
            let from_ms = self.zab.first_count_ms(now.mono_ms, timeout_ms.unsigned_abs().into());
            self.sessions.defer(session, self.sessions.deadline(from_ms, timeout_ms));
        }
        // A client that was kept here may have resumed its session with a longer timeout.
        for (session, timeout_ms) in self.clients.sessions() {
            self.sessions.keep(now.mono_ms, session, timeout_ms);
        }
        self.clients.touched.clear();
        self.count_ephemerals(tree);
        self.review_dialect(tree);
    }
}

/// Requests of learners.
impl Core {
    /// Handles what a learner asks for. Each forwarded write becomes a transaction, if only one
    /// with an error, and these keep the order of the requests: a Java learner waits for them in
    /// that order.
    pub(super) fn learner_request(&mut self, now: Now, tree: &Tree, request: LearnerRequest) {
        if let Role::Elected(waiting) = &mut self.role {
            // The back-pressure on the learners' connections bounds this queue.
            waiting.push(request);
            return;
        }
        let Some(request) = self.hold_back_learner(request) else { return };
        match request {
            LearnerRequest::Forwarded(request) => self.forwarded(now, tree, &request),
            LearnerRequest::Touch(learner, sessions) => self.take_report(now, learner, sessions),
            LearnerRequest::Revalidate(link, session, timeout_ms) => {
                let lives = self.sessions.touch_through(
                    now.mono_ms,
                    session,
                    timeout_ms,
                    self.zab.learner(link),
                );
                if lives {
                    self.transfer_session(session, self.learner(link));
                }
                // A Java follower with observers of its own expects the answers in the order of its
                // questions.
                if lives && !self.denials.iter().any(|denial| denial.asker == Owner::Link(link)) {
                    self.zab.answer_revalidate(link, session, true);
                } else {
                    self.deny_when_confirmed(now, session, Owner::Link(link), lives);
                }
            }
        }
    }

    fn forwarded(&mut self, now: Now, tree: &Tree, request: &Forwarded) {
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
                    Err(ErrorCode::SESSION_EXPIRED) if self.sessions.get(session).is_none() => {
                        self.close_session(now, tree, session, cxid, None);
                    }
                    Err(error) => self.propose_error(now, session, cxid, error, None),
                    Ok(()) => self.close_session(now, tree, session, cxid, None),
                }
            }
            Some(OpKind::Write(_)) => match self.check_forwarded_session(link, session) {
                Err(error) => self.propose_error(now, session, cxid, error, None),
                Ok(()) if op.is_keepers() && !self.leader_knows(op, body) => {
                    self.propose_error(now, session, cxid, ErrorCode::UNIMPLEMENTED, None)
                }
                Ok(()) => {
                    let identities: Vec<Identity> =
                        auth.iter().map(|a| Identity::new(&a.0, &a.1)).collect();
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
        let learner = self.learner(link);
        match self.sessions.get(session) {
            None if self.may_be_local_to_learner(session) => {}
            None => return Err(ErrorCode::SESSION_EXPIRED),
            Some(s) if s.closing => return Err(ErrorCode::SESSION_EXPIRED),
            Some(s) if s.owner.is_some_and(|owner| owner != learner) => {
                return Err(ErrorCode::SESSION_MOVED);
            }
            Some(_) => {}
        }
        self.sessions.attach(session, Some(learner));
        Ok(())
    }

    /// Returns the learner as the owner of sessions, which it remains after its link has broken.
    fn learner(&self, link: LinkId) -> Owner {
        Owner::Link(self.zab.first_link(link))
    }

    fn may_be_local_to_learner(&self, session: SessionId) -> bool {
        self.options.local_sessions != LocalSessions::Off
            && session.server_id() != self.options.sid
            && !self.ended.contains(session)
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
            warn!("A learner asks for session {session} without a timeout");
            return self.propose_error(now, session, cxid, ErrorCode::MARSHALLING_ERROR, None);
        };
        self.sessions.open(now.mono_ms, session, time_out, Some(self.learner(link)));
        self.sessions.touch_through(now.mono_ms, session, time_out, self.zab.learner(link));
        self.propose_session(now, session, cxid, time_out, None);
    }
}

/// Sessions.
impl Core {
    pub(super) fn open_session(&mut self, now: Now, connection: ConnId, timeout_ms: i32) {
        if self.is_disk_full {
            self.log_refusal(now, SessionId::NONE, Reason::DiskFull);
            return self.close(connection);
        }
        let session = draw_session(&mut self.next_session, |id| self.sessions.get(id).is_some());
        self.sessions.open(now.mono_ms, session, timeout_ms, Some(Owner::Connection(connection)));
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
        if self.sessions.renew(now.mono_ms, session, timeout_ms) {
            self.transfer_session(session, Owner::Connection(connection));
            self.resume_session(tree, connection, session, timeout_ms);
        } else {
            self.deny_when_confirmed(now, session, Owner::Connection(connection), false);
        }
    }

    /// Makes this the owner of the session, and closes the connection of this server that it had
    /// before.
    fn transfer_session(&mut self, session: SessionId, owner: Owner) {
        let link = if let Owner::Link(link) = owner { Some(link) } else { None };
        self.zab.announce_move(session, link);
        if let Some(Owner::Connection(old)) =
            self.sessions.attach(session, Some(owner)).filter(|old| *old != owner)
        {
            self.close(old);
        }
        if let Some(kept) = self.clients.remove(session) {
            self.close(kept);
        }
    }

    /// Tells a client that its session is unknown, as soon as a quorum has confirmed this leader. A
    /// leader that has been deposed without noticing must not deny a session that its successor has
    /// opened. (Java's leader does not wait.)
    fn deny_when_confirmed(&mut self, now: Now, session: SessionId, asker: Owner, lives: bool) {
        self.denials.push_back(Denial { session, asker, lives });
        self.zab.handle(now.mono_ms, Zab::Sync { origin: SyncOrigin::Local(DENIAL_SYNC) });
    }

    /// Sends the oldest denial: a quorum has confirmed this leader.
    pub(super) fn send_denial(&mut self) {
        let Some(denial) = self.denials.pop_front() else { return };
        match denial.asker {
            Owner::Link(link) => {
                // The session may have ended since.
                let lives = denial.lives
                    && self.sessions.get(denial.session).is_some_and(|session| !session.closing);
                self.zab.answer_revalidate(link, denial.session, lives);
            }
            Owner::Connection(connection) => self.deny_session(connection),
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
        self.sessions.set_closing(session);
        self.counts.closes += 1;
        let zxid = self.begin_transaction();
        self.encoder.begin(&TxnHeader {
            client_id: session.0,
            cxid,
            zxid: zxid.0,
            time: now.wall_ms,
            kind: OpCode::CLOSE_SESSION.0,
        });
        let (mut budget, list_bytes) = (0, self.list_bytes());
        self.preparation(now, tree, zxid, session, &[], &mut budget)
            .close_session(session, list_bytes);
        let payload = self.finish_encoding(usize::MAX).expect("without a limit");
        self.propose(
            now,
            zxid,
            payload,
            InFlight { origin, closes: Some(session), ..InFlight::new(session, Awaits::Txn(zxid)) },
        );
    }
}

/// Writes.
impl Core {
    /// Handles a write of a client of this server.
    pub(super) fn write(&mut self, now: Now, tree: &Tree, write: Write) {
        let Write { connection, session, xid, op, body, identities, before, received_ms } = write;
        let request = op.is_keepers().then(|| Box::new(body.clone()));
        let origin = Origin { connection, session, xid, op, before, received_ms, request };
        match self.sessions.get(session).or_else(|| self.local.get(session)) {
            Some(s) if s.owner != Some(Owner::Connection(connection)) => {
                // The session has moved to another connection, so this one is closed.
                self.answer(ErrorCode::SESSION_MOVED, origin);
                return self.close(connection);
            }
            Some(s) if !s.closing => {}
            _ => return self.answer(ErrorCode::SESSION_EXPIRED, origin),
        }
        let origin = match self.local.is_empty() {
            true => origin,
            false => match self.handle_local_session(now, op, &body, origin) {
                Some(origin) => origin,
                None => return,
            },
        };
        if self.is_disk_full && op != OpCode::SYNC {
            let close = op == OpCode::CLOSE_SESSION;
            self.log_refusal(now, session, Reason::DiskFull);
            self.answer(ErrorCode::SYSTEM_ERROR, origin);
            if close {
                self.close(connection);
            }
            return;
        }
        if let Some(error) = self.eager_refusal(tree, op, &body, &identities) {
            return self.refuse_eagerly(error, origin);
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
        self.in_flight.push_back(InFlight { body, ..InFlight::asked(origin, Awaits::Sync) });
        self.zab.handle(now.mono_ms, Zab::Sync { origin: SyncOrigin::Local(CLIENT_SYNC) });
    }

    /// Proposes the transaction of a write, or one with the error if the write is refused.
    fn propose_write(
        &mut self,
        now: Now,
        tree: &Tree,
        write: &ClientWrite<'_>,
        origin: Option<Origin>,
    ) {
        let ClientWrite { session, cxid, .. } = *write;
        let request =
            read_write(write.op, write.body, self.options.max_length, &mut self.spare_writes);
        if let Err(Undecodable::Early) = request {
            warn!("Failed to process a request of session {session}: it cannot be decoded");
            return match origin {
                Some(origin) => self.answer(ErrorCode::MARSHALLING_ERROR, origin),
                None => self.propose_error(now, session, cxid, ErrorCode::MARSHALLING_ERROR, None),
            };
        }
        let zxid = self.begin_transaction();
        let prepared = match &request {
            Ok(request) => self.prepare(now, tree, zxid, write, request),
            Err(_) => Err(ErrorCode::MARSHALLING_ERROR),
        };
        let payload = prepared.unwrap_or_else(|error| {
            self.overlay.roll_back();
            encode_error(now, session, cxid, zxid, error)
        });
        if let Some(reason) = self.overlay.refusal.take() {
            self.log_refusal(now, session, reason);
        }
        match request {
            Ok(WriteRequest::Multi(writes)) => self.spare_writes.give_back(writes),
            // A removal that fails changes nothing, and has taken its time all the same.
            Ok(WriteRequest::Keeper(_)) => self.work += std::mem::take(&mut self.overlay.searched),
            _ => {}
        }
        let plan = self.overlay.take_plan(tree, write.op == OpCode::MULTI);
        self.propose(now, zxid, payload, InFlight::proposed(session, zxid, origin, plan));
    }

    /// Checks a write, and encodes its transaction.
    fn prepare(
        &mut self,
        now: Now,
        tree: &Tree,
        zxid: Zxid,
        write: &ClientWrite<'_>,
        request: &WriteRequest<'_>,
    ) -> Result<Bytes, ErrorCode> {
        let ClientWrite { session, cxid, identities, .. } = *write;
        self.encoder.begin(&TxnHeader {
            client_id: session.0,
            cxid,
            zxid: zxid.0,
            time: now.wall_ms,
            kind: request.txn_type().0,
        });
        let full_budget = self.full_ephemeral_budget();
        let budget_before = self.ephemeral_budgets.get(&session).copied().unwrap_or(full_budget);
        let mut budget = budget_before;
        self.preparation(now, tree, zxid, session, identities, &mut budget).write(request)?;
        // A transaction that no server could read back must not reach a log (ZOOKEEPER-4306).
        let Some(payload) = self.finish_encoding(self.options.max_length as usize) else {
            self.overlay.refusal = Some(Reason::Transaction);
            return Err(ErrorCode::BAD_ARGUMENTS);
        };
        if budget != budget_before && self.options.close_session_txn {
            self.set_ephemeral_budget(session, budget);
        }
        for (owner, cost) in self.overlay.freed.drain(..) {
            if let Some(budget) = self.ephemeral_budgets.get_mut(&owner) {
                *budget += cost;
            }
        }
        Ok(payload)
    }

    /// Tells the operator of a refusal that ZooKeeper does not make.
    pub(super) fn log_refusal(&mut self, now: Now, session: SessionId, reason: Reason) {
        self.refusals.log(now.mono_ms, session, reason, self.options.max_length);
    }

    #[inline(always)]
    fn preparation<'a>(
        &'a mut self,
        now: Now,
        tree: &'a Tree,
        zxid: Zxid,
        session: SessionId,
        identities: &'a [Identity],
        ephemeral_budget: &'a mut usize,
    ) -> Preparation<'a> {
        let refuses_ephemerals = self.refusal_of_ephemerals(session);
        let (schemes, options, peer) = (&*self.schemes, &self.options.prepare, &self.zab);
        let (overlay, out) = (&mut self.overlay, &mut self.encoder.scratch);
        let time_ms = now.wall_ms;
        Preparation {
            tree,
            overlay,
            schemes,
            options,
            peer,
            zxid,
            time_ms,
            session,
            identities,
            ephemeral_budget,
            refuses_ephemerals,
            out,
        }
    }

    /// Deletes a container or TTL node that is due, unless it has changed since it was found.
    pub(super) fn reap(&mut self, now: Now, tree: &Tree, path: &str, max_never_used_ms: i64) {
        if self.is_disk_full {
            return;
        }
        let zxid = self.begin_transaction();
        self.encoder.begin(&TxnHeader {
            client_id: 0,
            cxid: 0,
            zxid: zxid.0,
            time: now.wall_ms,
            kind: OpCode::DELETE_CONTAINER.0,
        });
        let mut budget = 0;
        if self
            .preparation(now, tree, zxid, SessionId::NONE, &[], &mut budget)
            .reap(path, max_never_used_ms)
            .is_ok()
        {
            info!("Attempting to delete candidate container: {path}");
            let payload = self.finish_encoding(usize::MAX).expect("without a limit");
            self.propose(now, zxid, payload, InFlight::new(SessionId::NONE, Awaits::Txn(zxid)));
        }
    }
}

/// Proposals.
impl Core {
    fn begin_transaction(&mut self) -> Zxid {
        let zxid = self.zab.next_zxid();
        self.counts.prepared += 1;
        self.overlay.begin(zxid);
        zxid
    }

    /// Returns the payload that the encoder has; `None` if it is longer than `max_length` bytes.
    #[inline]
    fn finish_encoding(&mut self, max_length: usize) -> Option<Bytes> {
        let digest = self.options.digest_enabled.then(|| self.overlay.digest());
        self.encoder.finish(digest, max_length)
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
        let zxid = self.begin_transaction();
        self.encoder.begin(&TxnHeader {
            client_id: session.0,
            cxid,
            zxid: zxid.0,
            time: now.wall_ms,
            kind: OpCode::CREATE_SESSION.0,
        });
        CreateSessionTxn { time_out }.write(&mut self.encoder.scratch);
        let payload = self.finish_encoding(usize::MAX).expect("without a limit");
        self.propose(
            now,
            zxid,
            payload,
            InFlight { origin, opens: Some(session), ..InFlight::new(session, Awaits::Txn(zxid)) },
        );
    }

    /// Proposes the refusal of a request that a learner has forwarded: the learner waits for a
    /// transaction.
    fn propose_error(
        &mut self,
        now: Now,
        session: SessionId,
        cxid: i32,
        error: ErrorCode,
        origin: Option<Origin>,
    ) {
        let zxid = self.begin_transaction();
        let payload = encode_error(now, session, cxid, zxid, error);
        self.propose(
            now,
            zxid,
            payload,
            InFlight { origin, ..InFlight::new(session, Awaits::Txn(zxid)) },
        );
    }

    /// Applies what can be committed, now that the log is durable up to a zxid.
    pub(super) fn log_synced(&mut self, now: Now, through: Zxid) {
        let mut commits = std::mem::take(&mut self.committed);
        self.zab.log_synced(now.mono_ms, through, &mut commits);
        loop {
            self.commit_writes(&mut commits);
            let Some((zxid, payload)) = commits.pop_front() else { break };
            self.commit_own(now, zxid, payload);
        }
        self.committed = commits;
    }

    /// Takes the first commits, as long as they are those of the requests at the head of the queue
    /// and change no session. Does the same for them as [`Core::commit_own`], without moving each
    /// entry of the queue.
    fn commit_writes(&mut self, commits: &mut VecDeque<(Zxid, Bytes)>) {
        let count = self
            .in_flight
            .iter()
            .zip(&*commits)
            .take_while(|(entry, (zxid, _))| entry.is_write(*zxid))
            .count();
        if count > 0 {
            let next = next_commits(&mut self.outputs, &mut self.spare);
            next.reserve(count);
            for ((zxid, payload), entry) in commits.drain(..count).zip(&mut self.in_flight) {
                let outcome = Outcome::Txn { zxid, payload, plan: entry.plan.take() };
                next.push(Commit { outcome, origin: entry.origin.take(), close: None });
            }
            self.in_flight.drain(..count);
        }
    }

    /// Applies a proposal of this leader that is committed, after the answers that wait before it.
    pub(super) fn commit_own(&mut self, now: Now, zxid: Zxid, payload: Bytes) {
        self.answer_ready();
        let is_next = self
            .in_flight
            .front()
            .is_some_and(|first| matches!(first.awaits, Awaits::Txn(at) if at == zxid));
        assert!(is_next, "{zxid} was committed out of order, or never proposed");
        let Some(InFlight { origin, plan, opens, closes, .. }) = self.in_flight.pop_front() else {
            return;
        };
        // The timeout of a new session begins now, however long the commit has taken: its client
        // could send nothing before.
        if let Some(session) = opens
            && !mutant!(OpeningCounts)
        {
            let timeout_ms = self.sessions.get(session).map_or(0, |session| session.timeout_ms);
            self.sessions.touch(now.mono_ms, session, timeout_ms);
        }
        self.apply(origin, closes, Outcome::Txn { zxid, payload, plan });
    }

    /// Withdraws all proposals from this zxid on, for which the log has no space, and answers them
    /// with an error. Sessions that they would have opened are closed; sessions that they would
    /// have closed live on.
    pub(super) fn withdraw(&mut self, now: Now, tree: &Tree, from: Zxid) {
        if !self.is_disk_full {
            warn!(
                "No space left for the transaction log: writes are refused until there is room \
                 again"
            );
        }
        self.is_disk_full = true;
        self.zab.handle(now.mono_ms, Zab::LogRefused { from });
        let is_withdrawn =
            |entry: &InFlight| matches!(entry.awaits, Awaits::Txn(zxid) if zxid >= from);
        let first = self.in_flight.iter().position(is_withdrawn).unwrap_or(self.in_flight.len());
        for mut entry in self.in_flight.split_off(first) {
            if let Some(session) = entry.closes.take() {
                self.sessions.reopen(now.mono_ms, session);
            }
            if let Some(session) = entry.opens.take() {
                if let Some(connection) =
                    self.sessions.remove(session).and_then(|session| session.connection())
                {
                    self.close(connection);
                }
                continue;
            }
            if matches!(entry.awaits, Awaits::Txn(_)) {
                entry.awaits = Awaits::Turn(ErrorCode::SYSTEM_ERROR);
            }
            self.in_flight.push_back(entry);
        }
        self.overlay.reset(tree);
        self.count_ephemerals(tree);
    }
}

fn encode_error(now: Now, session: SessionId, cxid: i32, zxid: Zxid, error: ErrorCode) -> Bytes {
    let header = TxnHeader {
        client_id: session.0,
        cxid,
        zxid: zxid.0,
        time: now.wall_ms,
        kind: OpCode::ERROR.0,
    };
    txn::encode(&header, &Txn::Error(ErrorTxn { err: error.0 }), None).into()
}

/// Decodes the body of a write.
#[inline]
fn read_write<'a>(
    op: OpCode,
    body: &'a [u8],
    max_length: i32,
    spare: &mut SpareWrites,
) -> Result<WriteRequest<'a>, Undecodable> {
    let mut r = Reader::with_max_length(body, max_length);
    if op.kind() != Some(OpKind::Write(WriteKind::Multi)) {
        return WriteRequest::read_or(op, &mut r);
    }
    match read_multi_into(spare.take(), &mut r) {
        Ok(MultiRequest::Writes(writes)) => Ok(WriteRequest::Multi(writes)),
        Ok(MultiRequest::Reads(_)) | Err(BadMulti::Unreadable) => Err(Undecodable::Late),
        Err(BadMulti::NullAcl) => Err(Undecodable::Early),
    }
}
