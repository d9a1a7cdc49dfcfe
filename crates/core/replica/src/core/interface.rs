//! The options, inputs, outputs and counters of the core state machine. The core performs no I/O:
//! the server or the simulator feeds it [`Input`] events and executes its [`Output`] actions.

use crate::core::sessions::SessionReportCounter;
use crate::execution::apply::Commit;
use crate::execution::inbox::{Item, Service};
use crate::execution::prepare::PrepareOptions;
use crate::wire::request::{ConnId, Write};
use bytes::Bytes;
use oxkeeper_proto::{KeyRecord, SessionId, ZooKeeperVersion, Zxid};
use oxkeeper_zab::{
    AfterTransfer, ConfigStep, DiskStep, LinkId, Packet, PeerCounts, PeerStep, Sid,
};
use std::sync::Arc;

/// Configuration of the core.
#[derive(Clone, Debug)]
pub struct CoreOptions {
    /// Width of the buckets in which sessions expire, milliseconds (`tickTime`).
    pub tick_ms: u64,
    /// The server id (`myid`); 1 for a standalone server, as in Java.
    pub sid: u8,
    /// How writes are checked.
    pub prepare: PrepareOptions,
    /// Whether transactions carry the tree's digest (`zookeeper.digest.enabled`).
    pub digest_enabled: bool,
    /// Whether the transaction that ends a session lists its ephemeral nodes
    /// (`zookeeper.closeSessionTxn.enabled`).
    pub close_session_txn: bool,
    /// The oldest ZooKeeper that must be able to read the transactions
    /// (`oxkeeper.compatibleWith`).
    pub compatible_with: Option<ZooKeeperVersion>,
    /// The maximum length of a transaction that every server can read, bytes. It is the sum of
    /// `jute.maxbuffer` and its `extrasize`.
    pub max_length: i32,
    /// Set if `close_session_txn` is off only because of `compatible_with`. When the operator
    /// removes that option, closeSession transactions will list ephemeral paths and must fit into
    /// this length. Until then the limit is not enforced, but a health check reports the sessions
    /// that approach it.
    pub deferred_close_session_length: Option<i32>,
    /// Whether new sessions are local.
    pub local_sessions: LocalSessions,
    /// Time without a leader after which a member serves reads, milliseconds
    /// (`readonlymode.enabled`).
    pub read_only_after_ms: Option<u64>,
    /// Counts the session reports sent to the leader. Shared with the fronts.
    pub reports: Arc<SessionReportCounter>,
}

impl CoreOptions {
    /// Returns ZooKeeper's defaults, for tests and tools. The server reads every option from its
    /// configuration.
    pub fn new(tick_ms: u64, sid: u8) -> Self {
        Self {
            tick_ms,
            sid,
            prepare: PrepareOptions::default(),
            digest_enabled: true,
            close_session_txn: true,
            compatible_with: None,
            max_length: 1 << 20,
            deferred_close_session_length: None,
            local_sessions: LocalSessions::Off,
            read_only_after_ms: None,
            reports: Arc::default(),
        }
    }
}

/// Whether new sessions are local: known to the server of the client only, and opened and closed
/// without a transaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LocalSessions {
    /// New sessions are global.
    #[default]
    Off,
    /// New sessions are local (`localSessionsEnabled`).
    On,
    /// New sessions are local and become global with their first ephemeral node
    /// (`localSessionsUpgradingEnabled`).
    Upgraded,
}

/// An event for the core to handle.
#[derive(Debug)]
pub enum Input {
    /// A client asks for a new session.
    OpenSession {
        /// Connection of the client.
        connection: ConnId,
        /// Negotiated timeout, milliseconds.
        timeout_ms: i32,
    },
    /// A client resumes its session with the right password.
    ReopenSession {
        /// New connection of the client.
        connection: ConnId,
        /// Session to resume.
        session: SessionId,
        /// Negotiated timeout, milliseconds.
        timeout_ms: i32,
    },
    /// A client has asked for a session that is not in the tree, with a password in doubt. It gets
    /// "expired" if the session has ended, and is disconnected otherwise.
    CheckSessionEnded {
        /// Connection of the client.
        connection: ConnId,
        /// The session that it has asked for.
        session: SessionId,
    },
    /// The record of an [`Output::SaveSessionKey`] is durable.
    SessionKeySaved(KeyRecord),
    /// The key record must be written again, because its write has failed or its file is gone.
    SessionKeyLost,
    /// A client writes, calls `sync`, or closes its session.
    Write(Write),
    /// A session heartbeat: the client has sent something.
    Touch {
        /// Session of the client.
        session: SessionId,
        /// Timeout that its connection has negotiated, milliseconds.
        timeout_ms: i32,
    },
    /// A connection has closed. Its session stays valid.
    Detach {
        /// Connection that has closed.
        connection: ConnId,
        /// The session that the connection had.
        session: SessionId,
    },
    /// The connection is still open. The reply to [`Item::AskIfOpen`].
    StillOpen {
        /// The connection.
        connection: ConnId,
    },
    /// The log is durable up to this zxid.
    LogSynced {
        /// Last durable zxid.
        through: Zxid,
    },
    /// The duration of an fsync of the log. Only for a member.
    FsyncTimed {
        /// How long the fsync took, milliseconds.
        duration_ms: u64,
    },
    /// The log has no space: nothing from this zxid on was written, and nothing will be before
    /// [`Input::DiskSpaceAvailable`]. Only for a standalone server.
    LogRefused {
        /// First zxid that was not written.
        from: Zxid,
    },
    /// The log has space again.
    DiskSpaceAvailable,
    /// The tree contains everything up to this zxid.
    Applied {
        /// Last applied zxid.
        through: Zxid,
    },
    /// The tree's run of digest mismatches has begun, grown or ended. The core reads it from the
    /// tree, because the threads that apply commits may report in any order.
    MismatchChanged,
    /// The result of [`Outcome::ReadDigest`](crate::execution::apply::Outcome::ReadDigest).
    Digest {
        /// Zxid of the request.
        zxid: Zxid,
        /// The tree's digest after that transaction.
        digest: u64,
    },
    /// [`Core::next_timer_ms`](super::Core::next_timer_ms) is due. A tick is harmless at any other
    /// time. It does only one slice of the pending work, so the next tick may be due at once.
    Tick,
    /// A container or TTL node may be due for deletion.
    Reap {
        /// Path of the node.
        path: String,
        /// Time after which a container that has never had children is deleted, milliseconds; 0 for
        /// never.
        max_never_used_ms: i64,
    },
    /// Asks for a transaction that changes nothing, and that every ZooKeeper version can read. The
    /// request is dropped if no write is possible now.
    EmptyTxn,
    /// A step of [`Output::Disk`], and everything before it, is durable.
    Done {
        /// Number of the step.
        step: u64,
    },
    /// Another member has sent an election message.
    Notification {
        /// Sender.
        from: Sid,
        /// Message without its length prefix.
        message: Bytes,
    },
    /// An election connection was established, or has ended.
    ElectionLink {
        /// The member at the other end of the connection.
        peer: Sid,
        /// True if the connection was established, false if it was closed.
        is_up: bool,
    },
    /// A link between learner and leader is established.
    LinkUp {
        /// Id of the quorum connection.
        link: LinkId,
    },
    /// A packet has arrived on a link.
    Packet {
        /// Id of the quorum connection.
        link: LinkId,
        /// The packet.
        packet: Packet,
    },
    /// The body of a snapshot has arrived completely.
    SnapshotReceived {
        /// Id of the quorum connection.
        link: LinkId,
    },
    /// A part of a snapshot was received, or a part of a learner's synchronisation data was sent.
    /// This shows that the link is alive during a long transfer.
    Progress {
        /// Id of the quorum connection.
        link: LinkId,
    },
    /// The process did not run between `since_ms` and now, so clients could not be heard. Comes
    /// before [`Input::Tick`].
    Stalled {
        /// Beginning of the pause, in monotonic milliseconds.
        since_ms: u64,
    },
    /// The log could not be truncated as the leader asked, and the files are unchanged. Until
    /// [`DiskStep::Resume`], the storage layer skips all further steps except barriers.
    TruncateRefused,
    /// A leader's snapshot has replaced the files.
    HistoryAdopted {
        /// See [`oxkeeper_zab::Peer::set_copy`].
        is_copy: bool,
    },
    /// A disk step must wait for an operator. The role ends, and the server takes part in no
    /// election until the step is done.
    DiskBlocked,
    /// The body after a SNAP packet could not be written to the disk.
    SnapshotNotStored {
        /// The link.
        link: LinkId,
        /// The cause, for the health check.
        error: String,
    },
    /// A link has ended.
    LinkDown {
        /// Id of the quorum connection.
        link: LinkId,
    },
    /// Starts a leadership transfer. A follower that is the target asks its leader for it. Requests
    /// that need a transaction wait until the transfer is over.
    TransferLeadership {
        /// What this server does after the transfer.
        departure: AfterTransfer,
        /// The follower that is to lead; `None` for any.
        to: Option<Sid>,
    },
    /// Whether this server is about to stop or reload, and must not be named as a successor.
    Stopping(bool),
    /// The oracle file (`oraclePath`) was read. In an ensemble of two servers, it decides whether
    /// this server may continue without the other.
    Oracle {
        /// The oracle's answer; `None` if it could not be read.
        answer: Option<bool>,
    },
}

impl Input {
    /// Returns whether a front submits such inputs.
    #[inline]
    pub fn is_from_front(&self) -> bool {
        matches!(
            self,
            Self::OpenSession { .. }
                | Self::ReopenSession { .. }
                | Self::CheckSessionEnded { .. }
                | Self::Write(_)
                | Self::Touch { .. }
                | Self::Detach { .. }
                | Self::StillOpen { .. }
        )
    }
}

/// An action for the caller. Actions must be executed in order.
#[derive(Debug)]
pub enum Output {
    /// Append a transaction to the log; answered by [`Input::LogSynced`] or [`Input::LogRefused`].
    Append {
        /// The transaction's zxid.
        zxid: Zxid,
        /// The serialized transaction.
        payload: Bytes,
    },
    /// A storage operation, ordered with [`Output::Append`].
    Disk(DiskStep),
    /// An operation on the quorum or election connections.
    Peer(PeerStep),
    /// A configuration change, which affects both storage and those connections.
    Config(ConfigStep),
    /// Write the session key before any later [`Output::Append`]; answered by
    /// [`Input::SessionKeySaved`] if that succeeds.
    SaveSessionKey(KeyRecord),
    /// See [`oxkeeper_zab::Output::SaveConfirmation`].
    SaveConfirmation,
    /// Pass these to [`apply`](crate::execution::apply::apply), in order; answered by [`Input::Applied`].
    Apply(Vec<Commit>),
    /// Put an item into the inbox of a front.
    Front {
        /// Index of the front.
        front: u16,
        /// The item.
        item: Item,
    },
    /// Serve these clients from now on. With [`Service::None`] each front closes all its
    /// connections.
    Serve(Service),
    /// Send [`Input::Applied`] as soon as everything committed is applied: a new leader serves no
    /// clients until its tree is up to date.
    CatchUp,
}

/// Counters since startup, for metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CoreCounts {
    /// Transactions begun, including refused ones.
    pub prepared: u64,
    /// Sessions closed, including expired ones.
    pub closes: u64,
    /// Sessions expired.
    pub expired: u64,
    /// Connections of clients that were kept when a role ended.
    pub kept: u64,
    /// Requests that were resubmitted to another leader.
    pub resubmitted: u64,
    /// Client inputs that waited in the scheduler for heavy writes.
    pub delayed: u64,
    /// Changes of nodes prepared.
    pub changes_queued: u64,
    /// Changes of nodes applied or rolled back.
    pub changes_removed: u64,
    /// Counters of the peer.
    pub peer: PeerCounts,
}
