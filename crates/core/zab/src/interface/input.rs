//! The events that drive a peer ([`Input`]), and the ids of its quorum connections.
//!
//! A *link* is a quorum connection between a learner and its leader or observer master. A *barrier*
//! is a numbered marker among the disk operations, which the caller confirms once everything before
//! it is durable. The crate documentation defines further terms.

use crate::config::quorum::Sid;
use crate::wire::packet::Packet;
use bytes::Bytes;
use oxkeeper_proto::{MismatchRun, Zxid};

/// The id of a link. Ids are never reused. The network layer assigns the ids of incoming links, and
/// the peer assigns those of outgoing links in [`crate::PeerStep::Dial`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LinkId(pub u64);

impl LinkId {
    /// The bit that is set in the ids of outgoing links, and clear in those of incoming links.
    pub const OUTGOING_BIT: u64 = 1 << 63;
}

/// A port on which a member accepts learners.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LearnerPort {
    /// The quorum port of a leader.
    Quorum,
    /// `observerMasterPort` of a follower that feeds observers.
    Observers,
}

/// The origin of a `sync` request, which determines how the leader answers it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncOrigin {
    /// A learner; answered by a SYNC packet.
    Link(LinkId),
    /// A client of this server; answered by [`crate::ClientEvent::SyncDone`] with this ticket.
    Local(u64),
    /// The leader itself. Before it tells a learner that a session has expired, it must confirm
    /// that it still leads. The answer is a [`crate::ClientEvent::SyncDone`], in the same queue as
    /// the answers to [`SyncOrigin::Local`].
    Revalidation {
        /// The link of the learner that sent REVALIDATE. That request counts as the learner's
        /// confirmation of the leader, as a forwarded `sync` does.
        link: LinkId,
        /// A number that the caller chooses, and that the answer repeats.
        ticket: u64,
    },
}

/// What a leader does after it has transferred leadership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AfterTransfer {
    /// The server follows the next leader. If no follower can take over, it remains the leader.
    Follow,
    /// The server follows the next leader, and steps down even if no follower can take over.
    Resign,
    /// The server is shutting down. It steps down in any case, and takes part in no further
    /// election.
    Stop,
}

/// An event for the state machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// Proposes a transaction, whose zxid must be [`crate::Peer::next_zxid`]. Only an established
    /// leader may get this input.
    Propose {
        /// The transaction's zxid.
        zxid: Zxid,
        /// The serialised transaction, as it is logged and sent to learners.
        payload: Bytes,
    },
    /// The log is durable up to and including this zxid.
    LogSynced {
        /// The last durable zxid.
        through: Zxid,
    },
    /// The log had no space for the transactions from this zxid on, and has written none of them. A
    /// standalone server withdraws these proposals and continues. An ensemble leader also steps
    /// down.
    LogRefused {
        /// The first zxid that was not written.
        from: Zxid,
    },
    /// All disk operations before a [`crate::DiskStep::Barrier`] are durable.
    Done {
        /// The barrier's number.
        step: u64,
    },
    /// The election connection with a server was opened or has ended.
    ElectionLink {
        /// The server.
        peer: Sid,
        /// Whether the connection is open.
        is_up: bool,
    },
    /// An election message arrived.
    Notification {
        /// The sender.
        from: Sid,
        /// The message, without its length prefix.
        message: Bytes,
    },
    /// A link is open: a learner has connected to this server, or a [`crate::PeerStep::Dial`] has
    /// succeeded.
    LinkUp {
        /// The link.
        link: LinkId,
    },
    /// A packet arrived.
    Packet {
        /// The link.
        link: LinkId,
        /// The packet.
        packet: Packet,
    },
    /// A link is broken, or could not be made. Not sent for links that [`crate::PeerStep::Close`]
    /// has closed.
    LinkDown {
        /// The link.
        link: LinkId,
    },
    /// The snapshot that follows a SNAP packet has arrived completely.
    SnapshotReceived {
        /// The link.
        link: LinkId,
    },
    /// The snapshot that follows a SNAP packet could not be written to disk.
    SnapshotNotStored {
        /// The link.
        link: LinkId,
    },
    /// A long transfer has advanced, which shows that the other side is alive: a part of a snapshot
    /// or of a large packet has arrived, or a part of a [`crate::PeerStep::Synchronise`] was sent.
    ///
    /// The caller must report this at least once every quarter of `tickTime` during the transfer,
    /// so that the link does not time out. It also reports it when an outgoing connection is open
    /// and begins its TLS or SASL handshake.
    Progress {
        /// The link.
        link: LinkId,
    },
    /// [`crate::DiskStep::Truncate`] was refused, since the log does not reach back to the
    /// truncation point. Nothing has changed, and only barriers are executed before
    /// [`crate::DiskStep::Resume`]. The tree must be rebuilt from the whole log, as at a start.
    TruncateRefused,
    /// A disk step must wait until an operator frees space or corrects permissions. The role ends,
    /// and the server takes part in no election until the step is done.
    DiskBlocked,
    /// The tree's open run of digest mismatches has changed. `None` means that a digest has matched
    /// since, or that the tree was replaced.
    Mismatch(Option<MismatchRun>),
    /// The answer to [`crate::Output::ReadDigest`]. If the run of mismatches has changed,
    /// [`Input::Mismatch`] must come first.
    Digest {
        /// The zxid of the request.
        zxid: Zxid,
        /// The tree's digest after that transaction.
        digest: u64,
    },
    /// A `sync` request for an established leader. The leader answers once all earlier proposals
    /// are committed, and a quorum has confirmed its leadership since the client's call
    /// (`sync-confirmed`). The PINGs that ask for this confirmation come from
    /// [`crate::Peer::poll_sync_ping`].
    Sync {
        /// The origin of the request.
        origin: SyncOrigin,
    },
    /// Asks an established leader to end its role as soon as everything that it has proposed is
    /// committed. While [`crate::Peer::is_draining`], nothing should be proposed.
    ///
    /// A follower that gets this input with its own id in `to` asks its leader for the transfer.
    TransferLeadership {
        /// What the old leader does after the transfer.
        departure: AfterTransfer,
        /// The follower that should become the leader; `None` lets the leader choose.
        to: Option<Sid>,
    },
    /// Sets whether this server is about to stop or reload. While that is true, a leader does not
    /// choose this server as its successor.
    Stopping(bool),
    /// The answer of ZooKeeper's quorum oracle, which decides whether this server may continue
    /// alone in an ensemble of two voters. The answer is yes if the file at `oraclePath` begins
    /// with `1`. The caller sends this input whenever the answer may have changed.
    Oracle {
        /// The answer; `None` without an oracle.
        answer: Option<bool>,
    },
    /// Runs the timers. The caller sends this input at [`crate::Peer::next_timer_ms`].
    Tick,
}
