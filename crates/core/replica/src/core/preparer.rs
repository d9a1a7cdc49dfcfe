//! Turns requests into serialized transactions on the leader, like ZooKeeper's
//! `PrepRequestProcessor`. It owns the outstanding changes (`overlay`) against which later requests
//! are validated; `prepare` has the checks for each operation.

use super::encoder::Encoder;
use super::ephemerals::EphemeralBudgets;
use super::{CoreCounts, CoreOptions};
use crate::execution::overlay::{OverQuota, Overlay};
use crate::execution::prepare::PrepareContext;
use crate::execution::rejections::{RejectionLog, RejectionReason};
use crate::wire::request::{
    BadMulti, MultiBuffer, MultiRequest, Now, WriteRequest, read_multi_into,
};
use bytes::Bytes;
use oxkeeper_auth::{Identity, Schemes};
use oxkeeper_proto::records::{CreateSessionTxn, ErrorTxn, TxnHeader};
use oxkeeper_proto::txn::{self, Txn};
use oxkeeper_proto::{
    ErrorCode, JuteError, OpCode, OpKind, Reader, Record as _, SessionId, WriteKind, Zxid, mutant,
};
use oxkeeper_tree::{Plan, Tree};
use oxkeeper_zab::Peer;

/// The header of the next transaction, and the settings under which it is prepared.
pub(super) struct NextTxn<'a> {
    pub now: Now,
    pub zxid: Zxid,
    pub session: SessionId,
    pub cxid: i32,
    pub options: &'a CoreOptions,
    pub schemes: &'a Schemes,
    pub peer: &'a Peer,
}

impl NextTxn<'_> {
    #[inline]
    fn header(&self, op: OpCode) -> TxnHeader {
        let Self { now, zxid, session, cxid, .. } = *self;
        TxnHeader { client_id: session.0, cxid, zxid: zxid.0, time: now.wall_ms, kind: op.0 }
    }

    fn error(&self, error: ErrorCode) -> Bytes {
        let body = Txn::Error(ErrorTxn { err: error.0 });
        txn::encode(&self.header(OpCode::ERROR), &body, None).into()
    }
}

/// A write that is to become a transaction.
pub(super) struct ClientWrite<'a> {
    pub session: SessionId,
    pub cxid: i32,
    pub op: OpCode,
    pub body: &'a [u8],
    pub identities: &'a [Identity],
}

/// The body of a write cannot be decoded. The variants are the stages at which ZooKeeper notices
/// this, which decide whether the error uses a zxid.
enum Undecodable {
    /// Before the write has a zxid: a client of this server gets the error without a transaction.
    Early,
    /// After the write has a zxid: the error is logged as a transaction.
    Late,
}

impl From<JuteError> for Undecodable {
    fn from(_: JuteError) -> Self {
        Undecodable::Early
    }
}

/// A leader's state for turning requests into transactions. It lasts for one term.
pub(super) struct Preparer {
    overlay: Overlay,
    budgets: EphemeralBudgets,
    encoder: Encoder,
    multi_buffer: MultiBuffer,
    rejections: RejectionLog,
    /// Transactions begun in this term.
    prepared: u64,
    /// Znodes that recursive removals have visited in this term.
    visited_nodes: u64,
}

/// Pending changes and counters.
impl Preparer {
    pub(super) fn new(options: &CoreOptions, tree: &Tree) -> Self {
        Self {
            overlay: Overlay::new(tree),
            budgets: EphemeralBudgets::new(options, tree),
            encoder: Encoder::default(),
            multi_buffer: MultiBuffer::default(),
            rejections: RejectionLog::default(),
            prepared: 0,
            visited_nodes: 0,
        }
    }

    /// Drops all pending changes, since their proposals are withdrawn.
    pub(super) fn reset(&mut self, options: &CoreOptions, tree: &Tree) {
        self.overlay.reset(tree);
        self.budgets = EphemeralBudgets::new(options, tree);
    }

    pub(super) fn applied(&mut self, through: Zxid) {
        self.overlay.applied(through);
    }

    pub(super) fn session_closed(&mut self, session: SessionId) {
        self.budgets.remove(session);
    }

    pub(super) fn shrink(&mut self) {
        self.overlay.shrink();
    }

    pub(super) fn budgets(&self) -> &EphemeralBudgets {
        &self.budgets
    }

    pub(super) fn pending_ephemerals(&self, session: SessionId) -> usize {
        self.overlay.pending_create_count(session)
    }

    /// Returns this term's part of [`Core::work`](super::Core::work).
    #[inline]
    pub(super) fn work(&self) -> u64 {
        // A create or delete queues two changes, for the znode and its parent, but counts as one
        // unit of work.
        self.visited_nodes + self.overlay.queued / 2
    }

    #[inline]
    pub(super) fn add_counts_to(&self, counts: &mut CoreCounts) {
        counts.prepared += self.prepared;
        counts.changes_queued += self.overlay.queued;
        counts.changes_removed += self.overlay.removed;
    }

    #[inline]
    pub(super) fn move_over_quota_to(&mut self, all: &mut Vec<OverQuota>) {
        if !self.overlay.over_quota.is_empty() {
            all.extend(std::mem::take(&mut self.overlay.over_quota));
        }
    }

    /// Logs a rejection that ZooKeeper would not make.
    pub(super) fn log_rejection(&mut self, next: &NextTxn<'_>, reason: RejectionReason) {
        self.rejections.log(next.now.mono_ms, next.session, reason, next.options.max_length);
    }
}

/// Transactions. Each method returns the payload, which the caller must propose.
impl Preparer {
    /// Returns the transaction of a write, with the plan for applying it if there is one. A
    /// rejected write becomes an error transaction. Returns `None` if the body cannot be decoded
    /// and the error needs no transaction ([`Undecodable::Early`]).
    #[inline(always)]
    pub(super) fn write(
        &mut self,
        next: &NextTxn<'_>,
        tree: &Tree,
        write: &ClientWrite<'_>,
        ephemeral_create_error: Option<ErrorCode>,
    ) -> Option<(Bytes, Option<Plan>)> {
        self.encoder.reserve_for(write.body);
        let request =
            read_write(write.op, write.body, next.options.max_length, &mut self.multi_buffer);
        let payload = match &request {
            Ok(request) => self
                .check(next, tree, request, write.identities, ephemeral_create_error)
                .unwrap_or_else(|error| {
                    self.overlay.roll_back();
                    next.error(error)
                }),
            Err(Undecodable::Late) => self.error(next, ErrorCode::MARSHALLING_ERROR),
            Err(Undecodable::Early) => return None,
        };

        if let Some(reason) = self.overlay.refusal.take() {
            self.log_rejection(next, reason);
        }
        match request {
            Ok(WriteRequest::Multi(writes)) => self.multi_buffer.recycle(writes),
            // A failed removal changes nothing, but its search still counts as work.
            Ok(WriteRequest::Keeper(_)) => {
                self.visited_nodes += std::mem::take(&mut self.overlay.visited_nodes)
            }
            _ => {}
        }

        // A plan expects the digest at the end of its transaction.
        let plan = self.overlay.take_plan(tree, write.op == OpCode::MULTI);
        Some((payload, plan.filter(|_| !next.peer.withholds_digests())))
    }

    /// Validates a write, adds its changes to the overlay, and returns its transaction. After an
    /// error the caller must roll the overlay back.
    #[inline(always)]
    fn check(
        &mut self,
        next: &NextTxn<'_>,
        tree: &Tree,
        request: &WriteRequest<'_>,
        identities: &[Identity],
        ephemeral_create_error: Option<ErrorCode>,
    ) -> Result<Bytes, ErrorCode> {
        self.begin(next, request.txn_type());
        let budget_before = self.budgets.remaining_bytes(next.session);
        let mut budget = budget_before;
        PrepareContext {
            identities,
            ephemeral_create_error,
            ..self.prepare_context(next, tree, &mut budget)
        }
        .write(request)?;

        // A transaction that no server could read back must not reach a log (ZOOKEEPER-4306).
        let Some(payload) = self.finish(next, next.options.max_length as usize) else {
            self.overlay.refusal = Some(RejectionReason::Transaction);
            return Err(ErrorCode::BAD_ARGUMENTS);
        };

        if budget != budget_before {
            self.budgets.set(next.session, budget);
        }
        for (owner, cost) in self.overlay.ephemeral_refunds.drain(..) {
            self.budgets.refund(owner, cost);
        }
        Ok(payload)
    }

    pub(super) fn open_session(&mut self, next: &NextTxn<'_>, time_out: i32) -> Bytes {
        self.begin(next, OpCode::CREATE_SESSION);
        CreateSessionTxn { time_out }.write(self.encoder.body());
        self.finish(next, usize::MAX).expect("without a limit")
    }

    pub(super) fn close_session(&mut self, next: &NextTxn<'_>, tree: &Tree) -> Bytes {
        self.begin(next, OpCode::CLOSE_SESSION);
        let list_bytes = self.budgets.limit();
        // This transaction creates no ephemeral znode, so it gets an ephemeral budget of 0.
        self.prepare_context(next, tree, &mut 0).close_session(next.session, list_bytes);
        self.finish(next, usize::MAX).expect("without a limit")
    }

    /// Returns the closeSession for ephemeral znodes whose session no longer exists. It lists no
    /// paths, because on other members they may belong to live sessions (`orphans-are-logged`).
    pub(super) fn close_orphaned_session(&mut self, next: &NextTxn<'_>, tree: &Tree) -> Bytes {
        if mutant!(OrphansClosedAtOnce) {
            return self.close_session(next, tree);
        }

        self.begin(next, OpCode::CLOSE_SESSION);
        self.prepare_context(next, tree, &mut 0).close_session(next.session, None);
        // It has no digest either, because ZooKeeper would read that as the list.
        self.encoder.finish(None, usize::MAX).expect("without a limit")
    }

    /// Returns the transaction that deletes a container or TTL znode, or `None` if the znode is no
    /// longer due for deletion.
    pub(super) fn reap(
        &mut self,
        next: &NextTxn<'_>,
        tree: &Tree,
        path: &str,
        max_never_used_ms: i64,
    ) -> Option<Bytes> {
        // A ZooKeeper version without `deleteContainer` gets a `delete`, which has the same record
        // and the same effect.
        let op = OpCode::DELETE_CONTAINER;
        let is_known = next.options.compatible_with.is_none_or(|version| version.has_txn(op));
        self.begin(next, if is_known { op } else { OpCode::DELETE });
        self.prepare_context(next, tree, &mut 0).reap(path, max_never_used_ms).ok()?;
        self.finish(next, usize::MAX)
    }

    pub(super) fn error(&mut self, next: &NextTxn<'_>, error: ErrorCode) -> Bytes {
        self.begin(next, OpCode::ERROR);
        next.error(error)
    }

    #[inline(always)]
    fn begin(&mut self, next: &NextTxn<'_>, op: OpCode) {
        self.prepared += 1;
        self.overlay.begin(next.zxid);
        self.encoder.begin(&next.header(op));
    }

    /// Returns the payload; `None` if it is longer than `max_length` bytes.
    #[inline]
    fn finish(&mut self, next: &NextTxn<'_>, max_length: usize) -> Option<Bytes> {
        let has_digest = next.options.digest_enabled && !next.peer.withholds_digests();
        let digest = has_digest.then(|| self.overlay.digest());
        self.encoder.finish(digest, max_length)
    }

    #[inline(always)]
    fn prepare_context<'a>(
        &'a mut self,
        next: &NextTxn<'a>,
        tree: &'a Tree,
        ephemeral_budget: &'a mut usize,
    ) -> PrepareContext<'a> {
        PrepareContext {
            tree,
            overlay: &mut self.overlay,
            schemes: next.schemes,
            options: &next.options.prepare,
            peer: next.peer,
            zxid: next.zxid,
            time_ms: next.now.wall_ms,
            session: next.session,
            identities: &[],
            ephemeral_budget,
            ephemeral_create_error: None,
            out: self.encoder.body(),
        }
    }
}

/// Decodes the body of a write.
#[inline]
fn read_write<'a>(
    op: OpCode,
    body: &'a [u8],
    max_length: i32,
    spare: &mut MultiBuffer,
) -> Result<WriteRequest<'a>, Undecodable> {
    let mut r = Reader::with_max_length(body, max_length);
    if op.kind() != Some(OpKind::Write(WriteKind::Multi)) {
        return WriteRequest::read_with_error(op, &mut r);
    }
    match read_multi_into(spare.take(), &mut r) {
        Ok(MultiRequest::Writes(writes)) => Ok(WriteRequest::Multi(writes)),
        Ok(MultiRequest::Reads(_)) | Err(BadMulti::Unreadable) => Err(Undecodable::Late),
        Err(BadMulti::NullAcl) => Err(Undecodable::Early),
    }
}
