//! The actions that a peer requests, grouped by the component that executes them.
//!
//! [`DiskStep`], [`PeerStep`] and [`ConfigStep`] are passed unchanged to the storage and network
//! layers, so a new variant needs no glue code. [`RoleChange`] and [`ClientEvent`] go to the state
//! machine that serves clients.

use crate::config::Config;
use crate::config::quorum::Sid;
use crate::interface::input::{LearnerPort, LinkId};
use crate::interface::role_end::RoleEnd;
use crate::interface::sync_job::SyncJob;
use crate::wire::packet::{AuthIds, Packet};
use bytes::Bytes;
use oxkeeper_proto::{KeyRecord, Milestone, OpCode, SessionId, Zxid};

/// An output. Outputs take effect in their order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Append a transaction to the log; answered by [`crate::Input::LogSynced`]. Many appends may
    /// share one fsync, which is why this is no [`DiskStep`].
    Append {
        /// The transaction's zxid.
        zxid: Zxid,
        /// Its bytes.
        payload: Bytes,
    },
    /// An operation for the storage layer.
    Disk(DiskStep),
    /// An operation for the network layer.
    Peer(PeerStep),
    /// A configuration change, which concerns both the storage and the network layer.
    Config(ConfigStep),
    /// Use this key record from now on, and write it before any later append. Answer with
    /// [`crate::Peer::confirm_session_key`] if the write succeeds.
    SaveSessionKey(KeyRecord),
    /// Record that the tree is no longer an unconfirmed copy, in order with the disk steps.
    SaveConfirmation,
    /// Apply a committed transaction. Transactions come in the order of their zxids, each once.
    Commit {
        /// The transaction's zxid.
        zxid: Zxid,
        /// Its bytes.
        payload: Bytes,
    },
    /// Read the tree's digest after all earlier commits, and before any later one; answered by
    /// [`crate::Input::Digest`].
    ReadDigest {
        /// The last of those commits.
        zxid: Zxid,
    },
    /// Take back the proposals from this zxid on, which the log has refused.
    Withdrawn {
        /// The first withdrawn zxid. The next proposal reuses it.
        zxid: Zxid,
    },
    /// The server's role has begun or ended.
    Role(RoleChange),
    /// A request or reply from another server that concerns clients.
    Client(ClientEvent),
}

/// A change of the files, other than an append. Each begins when everything before it is durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskStep {
    /// Write this epoch into `acceptedEpoch`.
    SaveAccepted(i64),
    /// Write this epoch into `currentEpoch.tmp`, before the first record of the epoch. A restart
    /// that finds such a record makes it the current epoch.
    AnnounceEpoch(i64),
    /// Write this epoch into `currentEpoch`. An installed snapshot and the transactions after it
    /// replace the old history.
    CommitEpoch(i64),
    /// Truncate the log after this transaction, and rebuild the tree if it is ahead of it. Answered
    /// by [`crate::Input::TruncateRefused`] if the log does not reach back so far, or has another
    /// transaction there.
    Truncate(Milestone),
    /// Load the received snapshot of this zxid as the tree; a restart still finds the old history
    /// until [`DiskStep::CommitEpoch`] (`staged-until-complete`). Zxid 0 has no snapshot and stands
    /// for an empty history.
    InstallSnapshot(Zxid),
    /// Drop the installed snapshot, since the role has ended before it was complete, and rebuild
    /// the tree from the old history.
    AbandonSnapshot,
    /// Answer with [`crate::Input::Done`] and this number when everything before is durable. The
    /// numbers grow.
    Barrier(u64),
    /// Continue after [`crate::Input::TruncateRefused`]: steps and appends between that truncation
    /// and this one are not executed.
    Resume,
}

/// A change of the connections between servers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerStep {
    /// Send an election message to another member.
    Notify {
        /// The member.
        to: Sid,
        /// The message, without its length.
        message: Bytes,
    },
    /// Connect to the leader or to an observer master; answered by [`crate::Input::LinkUp`] or
    /// [`crate::Input::LinkDown`].
    Dial {
        /// The id of the new link.
        link: LinkId,
        /// The server to connect to.
        leader: Sid,
        /// Which of that server's ports to connect to.
        port: LearnerPort,
        /// Whether the link only tests that this server could follow that one. Nothing is received
        /// on it, so [`crate::Input::LinkUp`] must mean that this server would be accepted.
        is_probe: bool,
    },
    /// Begin or stop to accept learners.
    Listen {
        /// Whether learners are accepted from now on.
        on: bool,
        /// The port of this server.
        port: LearnerPort,
    },
    /// Send a packet.
    Send {
        /// The link.
        link: LinkId,
        /// The packet.
        packet: Packet,
    },
    /// Bring a learner to the end of the committed history from the files. Packets that are sent
    /// later follow it.
    Synchronise {
        /// The learner's link.
        link: LinkId,
        /// What the learner has and what it lacks.
        job: SyncJob,
    },
    /// Close a link after what was sent on it. No input about the link may follow.
    Close {
        /// The link.
        link: LinkId,
    },
}

/// A configuration of the ensemble, to be written beside `zoo.cfg`. It also tells the network layer
/// the addresses of the other servers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfigStep {
    /// Keep a proposed configuration, as Java does in `zoo.cfg.dynamic.next`. If it is the active
    /// one, an earlier proposal has failed and is forgotten.
    Propose(Box<Config>),
    /// Use this configuration: it is committed.
    Activate(Box<Config>),
}

/// A role change that starts or stops request processing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RoleChange {
    /// The role has ended, and an election follows. Requests wait for [`RoleChange::Lead`] or
    /// [`RoleChange::Serve`].
    Look {
        /// Why the role has ended.
        reason: RoleEnd,
    },
    /// The server is the established leader. [`Output::Commit`] has come for everything that was
    /// committed before.
    Lead {
        /// The leader's epoch.
        epoch: i64,
    },
    /// The server is a learner that is up to date. [`Output::Commit`] has come for everything that
    /// was committed before.
    Serve,
}

/// Requests and replies from other servers that concern clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientEvent {
    /// Leader: a learner forwards a client's request.
    Request {
        /// The learner's link.
        link: LinkId,
        /// The client's session.
        session: SessionId,
        /// The client's xid for the request.
        cxid: i32,
        /// The operation; [`OpCode::SYNC`] is answered by [`crate::Input::Sync`].
        op: OpCode,
        /// The request's record.
        body: Bytes,
        /// The client's identities.
        auth: Option<AuthIds>,
    },
    /// Leader or observer master: a learner has heard from these sessions.
    Touched {
        /// The learner.
        from: Sid,
        /// The sessions and their timeouts in milliseconds.
        sessions: Vec<(SessionId, i32)>,
    },
    /// Leader: these sessions no longer have a connection to a learner. Apply this before any later
    /// event, with [`crate::lease::SessionLocation::leave`].
    Closed {
        /// The learner.
        from: Sid,
        /// The sessions.
        sessions: Vec<SessionId>,
    },
    /// Leader: a learner asks whether a session is valid. Answer with
    /// [`crate::Peer::answer_revalidate`].
    Revalidate {
        /// The learner's link.
        link: LinkId,
        /// The session.
        session: SessionId,
        /// The timeout of its connection, milliseconds.
        timeout_ms: i32,
    },
    /// Observer master: a session has moved to an observer, and its connection here has to be
    /// closed.
    Moved {
        /// The session.
        session: SessionId,
    },
    /// Learner: a session was resumed on another server, so a connection that it still has here
    /// must not write under the next leader.
    ResumedElsewhere {
        /// The session.
        session: SessionId,
    },
    /// Learner: answer the leader with [`crate::Peer::answer_ping`] and the sessions that were
    /// heard from.
    Ping {
        /// The zxid to send back.
        zxid: Zxid,
    },
    /// Learner: a PING is overdue; call [`crate::Peer::report_sessions`].
    SessionReportDue,
    /// Learner: the answer to [`crate::Peer::revalidate`].
    Revalidated {
        /// The session.
        session: SessionId,
        /// Whether it is valid.
        is_valid: bool,
    },
    /// Learner: the oldest pending sync is done. [`Output::Commit`] has come for everything that
    /// was committed before it.
    Synced,
    /// Leader: the session key depends on the sessions in the tree; call [`crate::Peer::open_session_range`].
    RangeWanted,
    /// Leader: close the sessions of the orphaned ephemeral znodes; see
    /// [`crate::Peer::report_orphans`].
    CloseOrphans,
    /// Close the connections whose clients hold a secret password, so that they get the derived one.
    RetireSecretPasswords,
    /// Leader: the answer to [`crate::SyncOrigin::Local`].
    SyncDone {
        /// The ticket of the sync.
        ticket: u64,
    },
}
