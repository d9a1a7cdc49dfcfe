//! Entries of the core's queue of outstanding requests. Each records what its request waits for and
//! which client gets the reply. Replies leave the queue in FIFO order, even those that need no
//! commit.

use super::scheduler::Reservation;
use crate::execution::apply::Origin;
use crate::wire::request::{ConnId, Identities, Write};
use bytes::Bytes;
use oxkeeper_proto::{ErrorCode, OpCode, SessionId, Zxid};
use oxkeeper_tree::Plan;

/// What an entry waits for.
pub(super) enum Awaits {
    /// The commit of a transaction that was proposed here.
    Txn(Zxid),
    /// The commit of the transaction that the leader makes of a forwarded request.
    Forwarded,
    /// The leader's confirmation of a `sync`.
    Sync,
    /// The leader's confirmation of a `sync` that shows whether the entry's session has ended. The
    /// given connection has asked for that session with a password in doubt.
    SessionCheck(ConnId),
    /// Only the earlier entries of the queue. The reply is then this error code, which may be OK.
    Predecessors(ErrorCode),
    /// Only the earlier entries. The eager ACL check rejected the write, so its reply has no zxid.
    Refused(ErrorCode),
    /// Only the earlier entries. This is a `sync` that the leader has confirmed.
    Synced,
    /// Only the earlier entries, which include writes from a previous connection of the session.
    /// Once they are applied, the given connection, which has resumed the session, may read.
    EarlierWrites(ConnId),
}

/// A request between its arrival and its answer.
pub(super) struct InFlight {
    pub session: SessionId,
    pub awaits: Awaits,
    /// Body of a `sync`, and of each request that may have to be sent to another leader.
    pub body: Bytes,
    /// Identities of the client, if the request may have to be sent again.
    pub identities: Option<Identities>,
    /// The cxid in the request's transaction.
    pub cxid: i32,
    /// Whether the request was already resubmitted after a leader failure. It must not be
    /// resubmitted after a second failure (`resubmitted-once`).
    pub was_resubmitted: bool,
    /// Client of this server that waits for the answer.
    pub origin: Option<Origin>,
    /// Lookups and digests cached from preparing the transaction on this server.
    pub plan: Option<Plan>,
    /// Session that this transaction opens.
    pub opened_session: Option<SessionId>,
    /// Session that this transaction closes.
    pub closes: Option<SessionId>,
    /// The request's share of the limit on outstanding heavy writes or expiries (`scheduler.rs`).
    /// Dropping it releases that share.
    pub reservation: Option<Box<Reservation>>,
}

impl InFlight {
    /// Creates an entry for which no client of this server waits.
    pub(super) fn new(session: SessionId, awaits: Awaits) -> Self {
        Self {
            session,
            awaits,
            body: Bytes::new(),
            identities: None,
            cxid: 0,
            was_resubmitted: false,
            origin: None,
            plan: None,
            opened_session: None,
            closes: None,
            reservation: None,
        }
    }

    /// Creates an entry for a write that is proposed here.
    #[inline]
    pub(super) fn proposed(
        session: SessionId,
        zxid: Zxid,
        origin: Option<Origin>,
        plan: Option<Plan>,
    ) -> Self {
        Self {
            session,
            awaits: Awaits::Txn(zxid),
            body: Bytes::new(),
            identities: None,
            cxid: 0,
            was_resubmitted: false,
            origin,
            plan,
            opened_session: None,
            closes: None,
            reservation: None,
        }
    }

    /// Creates an entry for which a client of this server waits.
    pub(super) fn for_client(origin: Origin, awaits: Awaits) -> Self {
        let session = origin.session;
        let cxid = origin.xid;
        Self { origin: Some(origin), cxid, ..Self::new(session, awaits) }
    }

    /// Returns whether the entry waits for this transaction, and its commit neither opens nor
    /// closes a session.
    #[inline]
    pub(super) fn is_write(&self, zxid: Zxid) -> bool {
        matches!(self.awaits, Awaits::Txn(at) if at == zxid)
            && self.opened_session.is_none()
            && self.closes.is_none()
    }

    /// Returns the session and cxid by which a learner recognises the transaction.
    pub(super) fn txn_id(&self) -> (SessionId, i32) {
        (self.session, self.cxid)
    }

    /// Returns the operation of a forwarded request. The only such request without a waiting client
    /// is the createSession that upgrades a local session.
    pub(super) fn op(&self) -> OpCode {
        self.origin.as_ref().map_or(OpCode::CREATE_SESSION, |origin| origin.op)
    }

    /// Returns the bytes of the request, with those of its client's identities.
    pub(super) fn bytes(&self) -> usize {
        let identities = self.identities.iter().flat_map(|identities| identities.iter());
        self.body.len()
            + identities.map(|identity| identity.scheme.len() + identity.id.len()).sum::<usize>()
    }

    /// Returns the request as the client's front has submitted it.
    ///
    /// # Panics
    /// If the entry has no `origin`.
    pub(super) fn into_write(self) -> Write {
        let Origin { connection, session, xid, op, before, received_ms, .. } =
            self.origin.expect("a client waits for it");
        let identities = self.identities.unwrap_or_default();
        Write { connection, session, xid, op, body: self.body, identities, before, received_ms }
    }
}
