//! The events that drive a peer ([`Input`]), and the ids of its quorum connections.

use crate::config::quorum::Sid;
use crate::wire::packet::Packet;
use bytes::Bytes;
use oxkeeper_proto::Zxid;

/// The id of a link between a learner and its leader or observer master; never used twice. The
/// network layer numbers the incoming links, and [`crate::PeerStep::Dial`] those that go out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LinkId(pub u64);

impl LinkId {
    /// The bit that only the numbers of outgoing links have.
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

/// Who has asked for a sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncOrigin {
    /// A learner; answered by a SYNC packet.
    Link(LinkId),
    /// A client of this server; answered by [`crate::ClientEvent::SyncDone`] with this ticket.
    Local(u64),
    /// This server, before it tells a learner that a session has expired. It is answered like
    /// [`SyncOrigin::Local`], and in one order with those.
    Revalidation {
        /// The link of the learner, whose request confirms the leader like a forwarded sync.
        link: LinkId,
        /// The ticket of the answer.
        ticket: u64,
    },
}

/// What a leader does after it has transferred leadership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AfterTransfer {
    /// It follows the next leader.
    Follow,
    /// The same, but it gives up the leadership even if no follower can take over.
    Resign,
    /// Its process ends, so it takes part in no further election.
    Stop,
}

/// An event for the state machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// A transaction was prepared under [`crate::Peer::next_zxid`]. Only for an established leader.
    Propose {
        /// The transaction's zxid.
        zxid: Zxid,
        /// Its bytes, as they go to the log and to learners.
        payload: Bytes,
    },
    /// The log is durable up to and including this zxid.
    LogSynced {
        /// The last durable zxid.
        through: Zxid,
    },
    /// The log had no space for the transactions from this zxid on, and has written none of them.
    /// Only a standalone server withdraws proposals; a member's role ends.
    LogRefused {
        /// The first zxid that was not written.
        from: Zxid,
    },
    /// Everything before [`crate::DiskStep::Barrier`] is durable.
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
        /// The message, without its length.
        message: Bytes,
    },
    /// A learner has connected, or the server that [`crate::PeerStep::Dial`] names has accepted.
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
    /// The body after a SNAP packet has arrived whole.
    SnapshotReceived {
        /// The link.
        link: LinkId,
    },
    /// The body after a SNAP packet could not be written to the disk.
    SnapshotNotStored {
        /// The link.
        link: LinkId,
    },
    /// A part of a snapshot's body arrived, or a part of a [`crate::PeerStep::Synchronise`] went
    /// out, so the other side is alive. Needed once every quarter of `tickTime`, and when a dial
    /// has connected and begins its TLS or SASL handshake.
    Progress {
        /// The link.
        link: LinkId,
    },
    /// [`crate::DiskStep::Truncate`] was refused, since the log does not reach back so far. Nothing
    /// has changed, and only barriers are executed before [`crate::DiskStep::Resume`]. The tree
    /// must be rebuilt from the whole log, as at a start.
    TruncateRefused,
    /// A disk step must wait for an operator. The role ends, and the server takes part in no
    /// election until the step is done.
    DiskBlocked,
    /// The tree has another digest than the leader announced with this committed transaction.
    Diverged {
        /// The transaction.
        zxid: Zxid,
        /// The difference of the two digests. For a diverged tree it is constant until the affected
        /// znodes change.
        by: u64,
    },
    /// Asks an established leader to answer when everything that was proposed so far is committed
    /// and a quorum has confirmed it since the client's call (`sync-confirmed`). Any PINGs for that
    /// come from [`crate::Peer::poll_sync_ping`].
    Sync {
        /// Who asks.
        origin: SyncOrigin,
    },
    /// Asks an established leader to end its role as soon as everything that it has proposed is
    /// committed. While [`crate::Peer::is_draining`], nothing should be proposed. A follower
    /// that is to lead asks its leader.
    TransferLeadership {
        /// What it does afterwards.
        departure: AfterTransfer,
        /// The follower that is to lead; `None` for any.
        to: Option<Sid>,
    },
    /// Whether this server is about to stop or reload. It is not named as a successor meanwhile.
    Stopping(bool),
    /// What the oracle of an ensemble of two says (`oraclePath`; the file begins with `1` for yes):
    /// whether one server may continue alone. Given whenever the answer may have changed.
    Oracle {
        /// The answer; `None` without an oracle.
        answer: Option<bool>,
    },
    /// Time has passed; due at [`crate::Peer::next_timer_ms`].
    Tick,
}
