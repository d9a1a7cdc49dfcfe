//! The sessions and connections that a reloading server passes to its new process. Unless a field
//! says otherwise, times are milliseconds on the monotonic clock, which both processes share.
//!
//! The `server` crate, which owns the sockets, fills in the fields about sockets and their buffers.
//! A *member* is a server of an ensemble.

use crate::wire::frame::SharedPart;
use core::net::SocketAddr;
use oxkeeper_auth::Identity;
use oxkeeper_proto::collections::HashSet;
use oxkeeper_proto::{Milestone, OpCode, SessionId, Zxid};
use oxkeeper_tree::watches::WatchKinds;
use oxkeeper_zab::ServingState;
use std::fmt;

/// The sessions and connections of a server that has stopped for a reload.
#[derive(Clone, PartialEq, Eq)]
pub struct State {
    /// When the server stopped.
    pub stopped_ms: u64,
    /// The server id.
    pub server: i64,
    /// How the server was serving clients.
    pub serving: Serving,
    /// The last transaction that the old process applied to its tree. Clients stay connected only
    /// if the new process recovers its tree to exactly this transaction.
    pub last: Milestone,
    /// The next unused session id. The new process continues from it, so that no id is reused.
    pub next_session: SessionId,
    /// The counter for the cxids that the server assigns to requests (`core/cxids.rs`). The new
    /// process continues from it, so that it does not repeat recent cxids.
    pub cxid_counter: u32,
    /// The sessions that expire on this server: local ones, and all of a standalone server.
    pub sessions: Vec<TrackedSession>,
    /// Sessions that were active since the last report to the leader, each with its timeout.
    pub touched_sessions: Vec<(SessionId, i32)>,
    /// Sessions that an operator is closing, each with the time until which reconnects are banned.
    pub bans: Vec<(SessionId, u64)>,
    /// The paths that the connections watch.
    pub paths: Paths,
    /// The connections.
    pub connections: Vec<Connection>,
    /// Data of the `server` crate about the whole process. This crate does not interpret it.
    pub extra: Vec<u8>,
}

impl State {
    /// Returns the size of the unsent output of all connections. A buffer that several connections
    /// share is counted once.
    pub fn unsent_bytes(&self) -> usize {
        let mut seen = HashSet::default();
        let parts = self
            .connections
            .iter()
            .flat_map(|connection| &connection.shared_parts)
            .map(|(_, part)| part.allocation());
        let own = self.connections.iter().map(|connection| &connection.unsent[..]);
        parts.filter(|part| seen.insert(part.as_ptr())).chain(own).map(<[u8]>::len).sum()
    }

    /// Returns the transaction at which the new process has to stop its recovery; `None` if no
    /// client depends on that.
    pub fn applied(&self) -> Option<Milestone> {
        (self.serving != Serving::NotServing).then_some(self.last)
    }
}

/// A list of paths in one allocation. Watchers of a path share its entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Paths {
    text: String,
    /// For each path, the offset in `text` at which it ends.
    ends: Vec<usize>,
}

impl Paths {
    /// Appends a path, and returns its index.
    pub fn push(&mut self, path: &str) -> u32 {
        self.text.push_str(path);
        self.ends.push(self.text.len());
        self.count() - 1
    }

    pub(crate) fn count(&self) -> u32 {
        self.ends.len() as u32
    }

    pub(crate) fn get(&self, index: u32) -> &str {
        let start = self.ends[..index as usize].last().map_or(0, |end| *end);
        &self.text[start..self.ends[index as usize]]
    }
}

/// The serving mode before the reload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Serving {
    /// As a member without a leader and without sessions.
    NotServing,
    /// As a standalone server.
    Standalone,
    /// As a member without a leader that answers reads.
    ReadOnly,
    /// As a leader, follower or observer.
    Member(ServingState),
}

/// A session whose expiry this server decides, with the time that remains until it expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TrackedSession {
    /// Its id.
    pub id: SessionId,
    /// Whether it is a local session.
    pub is_local: bool,
    /// The session timeout that was negotiated when the session was created (a duration).
    pub timeout_ms: i32,
    /// The session timeout of the client's latest connection (a duration). It differs from
    /// `timeout_ms` if the client resumed the session with another timeout.
    pub resumed_ms: i32,
    /// The duration from the stop of the old process to the session's deadline.
    pub left_ms: u64,
}

/// A read that the old process had queued but not answered, because it waited for memory or for the
/// client to receive earlier replies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExportedRead {
    /// xid of the request.
    pub xid: i32,
    /// The opcode. For a ClickHouse Keeper request this may be an internal opcode, which differs
    /// from the one that the client sent.
    pub op: OpCode,
    /// Bytes after the request header.
    pub body: Vec<u8>,
    /// When the request arrived.
    pub received_ms: u64,
}

/// A connection without a request in flight.
#[derive(Clone, PartialEq, Eq)]
pub struct Connection {
    /// Address of the client.
    pub peer: SocketAddr,
    /// Its session; [`SessionId::NONE`] if it has none yet.
    pub session: SessionId,
    /// Negotiated timeout; 0 without a session.
    pub timeout_ms: i32,
    /// When the connection must be closed if the server has not found a leader, so that the client
    /// notices before its session can expire (`disconnect-before-expiry`). The deadline applies
    /// even while the new process is still loading. `u64::MAX` means no deadline.
    pub deadline_ms: u64,
    /// The server's last logged zxid at the time when this connection opened or resumed its
    /// session. If the session has a later transaction that came through another server, the client
    /// may have left this connection; see `is_superseded`.
    pub since: Zxid,
    /// When it was accepted, milliseconds since 1970.
    pub established_ms: i64,
    /// Whether it has connected to the secure client port.
    pub uses_secure_port: bool,
    /// Whether the connect request had a `readOnly` field, so that the response must have one too.
    pub supports_read_only: bool,
    /// Whether the client has closed its side.
    pub has_peer_closed: bool,
    /// Whether the SASL exchange has finished, successfully or not. A connection gets only one.
    pub is_sasl_finished: bool,
    /// Whether the connection resumed an existing session. The server then assigns the cxids of its
    /// writes, because the client's xids may repeat those of an earlier connection.
    pub is_resumed: bool,
    /// Whether the client may have given up this connection: it has resumed the session on another
    /// server, or its latest write came through another server. Writes that such a connection has
    /// left waiting are not submitted to a new leader.
    pub is_superseded: bool,
    /// The ClickHouse Keeper feature flags that the client has read on this connection, one bit
    /// each. A connection with an unknown bit is not imported; the server uses the highest for TLS.
    pub keeper_features: u32,
    /// The client's identities, in the order that `whoAmI` shows.
    pub identities: Vec<Identity>,
    /// The connection's watches. Each is the index of a path in [`State::paths`], and the kinds of
    /// watch that are set on that path.
    pub watches: Vec<(u32, WatchKinds)>,
    /// The connection's statistics, as `encode_stats` in `front/reloading.rs` orders them. They
    /// are followed by whether its client holds a secret password, and by its hidden events.
    pub statistics: Vec<u64>,
    /// Reads that are answered before anything else is read.
    pub queued_reads: Vec<ExportedRead>,
    /// Input to process before the socket is read again: complete frames that the old process
    /// received but did not handle, followed by the content of its receive buffer.
    pub unread: Vec<u8>,
    /// Output that is not yet written to the socket, without the payloads in `shared_parts`.
    pub unsent: Vec<u8>,
    /// The large payloads of the unsent output, each with the offset in `unsent` at which it must
    /// be inserted. Several connections may send the same payload, so it is held by reference
    /// instead of being copied into `unsent`.
    pub shared_parts: Vec<SharedPart>,
    /// Data of the `server` crate about this connection, such as the socket's file descriptor. This
    /// crate does not interpret it.
    pub extra: Vec<u8>,
}

/// Prints only selected fields. In particular it omits `extra`, which may hold secrets.
impl fmt::Debug for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("State")
            .field("stopped_ms", &self.stopped_ms)
            .field("serving", &self.serving)
            .field("last", &self.last)
            .field("sessions", &self.sessions)
            .field("connections", &self.connections)
            .finish_non_exhaustive()
    }
}

/// Leaves out identities and bytes, which may hold secrets.
impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection")
            .field("peer", &self.peer)
            .field("session", &self.session)
            .field("timeout_ms", &self.timeout_ms)
            .field("deadline_ms", &self.deadline_ms)
            .finish_non_exhaustive()
    }
}
