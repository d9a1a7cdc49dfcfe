//! Supports the admin commands `who`, `disconnect` and `endsession` on the client port.
//!
//! The front passes admin requests ([`oxkeeper_proto::admin_rpc`]) to the thread that answers them,
//! and closes selected connections. While an operator closes a session, the front bans its client
//! from reconnecting to it.
//!
//! An admin request is a `whoAmI` whose body starts with a magic prefix, followed by JSON.

use super::{Context, Flow, Front, Stage};
use crate::execution::inbox::{AnsweredRequest, FrontShared, Item};
use crate::wire::frame;
use crate::wire::request::{ConnId, Identities, Now};
use core::net::SocketAddr;
use oxkeeper_auth::Identity;
use oxkeeper_proto::admin_rpc::{MAGIC, MAX_BYTES};
use oxkeeper_proto::{ErrorCode, OpCode, SessionId};
use std::collections::BTreeMap;

/// The scheme of [`operator_identity`]. No client can authenticate with it.
const OPERATOR_SCHEME: &str = "operator";

/// Returns the identity with which the server itself resumes a banned session, to close it.
pub fn operator_identity() -> Identity {
    Identity::new(OPERATOR_SCHEME, "")
}

/// Returns whether this is the identity of [`operator_identity`].
pub fn is_operator_identity(identity: &Identity) -> bool {
    &*identity.scheme == OPERATOR_SCHEME
}

/// A pending admin request.
pub struct AdminRequest {
    /// Connection of the caller.
    pub connection: ConnId,
    /// Session of the caller.
    pub session: SessionId,
    /// Address of the caller.
    pub peer: SocketAddr,
    /// The caller's authenticated identities.
    pub identities: Identities,
    /// The JSON text.
    pub text: Vec<u8>,
    xid: i32,
}

impl AdminRequest {
    /// Puts the reply into the inbox of the caller's front, whose reactor has to be woken then.
    pub fn answer(self, now: Now, front: &FrontShared, text: &[u8]) {
        let Self { connection, xid, .. } = self;
        // `received_ms` is set to now, so that the time spent waiting for other members does not
        // count as this server's latency. The zxid is 0, which clients ignore.
        let answered = AnsweredRequest {
            xid,
            op: OpCode::WHO_AM_I,
            zxid: 0,
            received_ms: now.mono_ms,
            write: false,
        };

        let mut inbox = front.lock_inbox();
        inbox.reply(connection, answered, |out| {
            frame::reply(out, xid, 0, |out| {
                out.extend_from_slice(MAGIC);
                out.extend_from_slice(text);
            });
        });
        // Removes the barrier that `submit_admin_request` has added.
        inbox.items.push(Item::EarlierWritesApplied { connection });
    }
}

/// A front's state for operators.
#[derive(Default)]
pub(super) struct AdminState {
    /// Queues an admin request without blocking, or returns false.
    handler: Option<Box<dyn Fn(AdminRequest) -> bool + Send>>,
    /// Banned sessions. Bounded by the number of `endsession` commands in progress in the ensemble.
    bans: BTreeMap<SessionId, Ban>,
}

#[derive(Default)]
struct Ban {
    /// When the ban ends, in monotonic milliseconds.
    until_ms: u64,
    /// Whether the client has been refused since the ban was last renewed.
    has_reconnected: bool,
}

impl Front {
    /// Passes admin requests to `handler` from now on. It must not block, and returns false if it
    /// is busy.
    pub fn set_admin_handler(&mut self, handler: Box<dyn Fn(AdminRequest) -> bool + Send>) {
        self.admin.handler = Some(handler);
    }

    /// Returns whether a `whoAmI` with this body is answered as an admin request. If the connection
    /// has unanswered requests, it is treated as an ordinary `whoAmI`, so that the replies stay in
    /// order.
    #[cold]
    pub(super) fn is_admin_request(&self, slot: u32, body: &[u8]) -> bool {
        let is_first = self.flow.pipeline(slot).len() == 0;
        body.starts_with(MAGIC) && self.admin.handler.is_some() && is_first
    }

    #[cold]
    pub(super) fn submit_admin_request(
        &mut self,
        context: &mut Context<'_>,
        xid: i32,
        body: &[u8],
    ) -> Flow {
        let slot = context.slot;
        let text = &body[MAGIC.len()..];
        self.touch(context.now, slot);

        let id = self.id(slot);
        let connection = &mut self.connections[slot as usize];
        let request = || AdminRequest {
            connection: id,
            session: connection.session,
            peer: connection.peer,
            identities: connection.identities.clone(),
            text: text.to_vec(),
            xid,
        };

        let error = if text.len() > MAX_BYTES {
            ErrorCode::BAD_ARGUMENTS
        } else if !self.admin.handler.as_ref().is_some_and(|handler| handler(request())) {
            ErrorCode::THROTTLED_OP
        } else {
            // The barrier queues later reads until the admin reply arrives. The connection is still
            // read meanwhile, so its pings keep the session alive.
            self.flow.add_barrier(slot, 1);
            return Flow::Continue;
        };

        frame::header(context.out, xid, 0, error);
        self.count_sent(slot);
        Flow::Continue
    }

    /// Schedules a connection to be closed by its reactor. Returns false if it is already closing.
    pub fn disconnect(&self, slot: u32) -> bool {
        let is_open =
            !matches!(self.connections[slot as usize].stage, Stage::Free | Stage::Closing);
        if is_open {
            self.shared.lock_inbox().items.push(Item::Close { connection: self.id(slot) });
        }
        is_open
    }

    /// Refuses reconnects to a session for the next `for_ms` milliseconds. Returns whether a client
    /// has tried to reconnect since the previous call for this session.
    pub fn ban(&mut self, now: Now, session: SessionId, for_ms: u64) -> bool {
        self.admin.bans.retain(|_, ban| ban.until_ms > now.mono_ms);
        let ban = self.admin.bans.entry(session).or_default();
        ban.until_ms = now.mono_ms + for_ms;
        std::mem::take(&mut ban.has_reconnected)
    }

    /// Returns the banned sessions, each with the time at which its ban expires.
    pub(crate) fn bans(&self) -> impl Iterator<Item = (SessionId, u64)> {
        self.admin.bans.iter().map(|(session, ban)| (*session, ban.until_ms))
    }

    /// Returns whether the connection is banned from resuming this session, and records the attempt
    /// if so. The ban does not apply to the operator identity. It also ends when the session is
    /// closed, so that the client can learn that its session has expired.
    pub(super) fn is_banned(&mut self, context: &Context<'_>, session: SessionId) -> bool {
        let Some(ban) = self.admin.bans.get_mut(&session) else { return false };
        let connection = &self.connections[context.slot as usize];
        let is_banned = ban.until_ms > context.now.mono_ms
            && context.tree.session_timeout_ms(session).is_some()
            && !connection.identities.iter().any(is_operator_identity);
        ban.has_reconnected |= is_banned;
        is_banned
    }
}
