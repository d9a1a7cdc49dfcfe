//! The sessions and connections that a reloading server passes to its new process. Unless a field
//! says otherwise, times are milliseconds on the monotonic clock, which both processes share.

use crate::frame::SharedPart;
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
    /// The last transaction of its tree.
    pub last: Milestone,
    /// The id for its next session.
    pub next_session: SessionId,
    /// The counter for server-assigned cxids.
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
    /// Opaque bytes that the caller adds about the server as a whole.
    pub extra: Vec<u8>,
}

impl State {
    /// Returns the size of all unsent output, with each shared part once.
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

    pub(super) fn count(&self) -> u32 {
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

/// A session with its deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TrackedSession {
    /// Its id.
    pub id: SessionId,
    /// Whether it is a local session.
    pub is_local: bool,
    /// Timeout at its creation.
    pub timeout_ms: i32,
    /// Timeout of its last connection.
    pub resumed_ms: i32,
    /// The time that it had left when the server stopped.
    pub left_ms: u64,
}

/// A read that has waited for memory, or for its client to take earlier replies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExportedRead {
    /// xid of the request.
    pub xid: i32,
    /// Its operation, as the front has translated it.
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
    /// When it has to be closed unless the server has found a leader, even while the new process
    /// is still loading (`disconnect-before-expiry`); `u64::MAX` for never.
    pub deadline_ms: u64,
    /// The last logged zxid when it got its session.
    pub since: Zxid,
    /// When it was accepted, milliseconds since 1970.
    pub established_ms: i64,
    /// Whether it has connected to the secure client port.
    pub uses_secure_port: bool,
    /// Whether the connect request had a `readOnly` field, so that the response must have one too.
    pub supports_read_only: bool,
    /// Whether the client has closed its side.
    pub has_peer_closed: bool,
    /// Whether it has had its one SASL exchange, successful or not.
    pub is_sasl_finished: bool,
    /// Whether it has resumed its session, so that its xids are not used as cxids.
    pub is_resumed: bool,
    /// Whether its session has written through another server since it last wrote here.
    pub is_superseded: bool,
    /// The extensions of the protocol that it was offered, one bit each.
    pub keeper_features: u32,
    /// The client's identities, in the order that `whoAmI` shows.
    pub identities: Vec<Identity>,
    /// Its watches, by their index in [`State::paths`].
    pub watches: Vec<(u32, WatchKinds)>,
    /// The connection's statistics, as `encode_stats` in `front/reloading.rs` orders them.
    pub statistics: Vec<u64>,
    /// Reads that are answered before anything else is read.
    pub queued_reads: Vec<ExportedRead>,
    /// Input to process before reading the socket: complete frames that the front received but did
    /// not handle, followed by the bytes that the caller had buffered.
    pub unread: Vec<u8>,
    /// Bytes that the socket has not taken. The caller fills them in.
    pub unsent: Vec<u8>,
    /// The shared parts that `unsent` leaves out.
    pub shared_parts: Vec<SharedPart>,
    /// Opaque bytes that the caller adds, such as the socket's file descriptor.
    pub extra: Vec<u8>,
}

/// Leaves out the caller's bytes, which may hold secrets.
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
