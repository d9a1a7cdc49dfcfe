//! Why a role ends and an election follows.

use crate::config::quorum::Sid;

/// Why a role ends, with what the next election needs to know. The text is only for the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RoleEnd {
    // Any role.
    #[error("the data directory is not writable")]
    DiskBlocked,

    // A learner that is joining.
    #[error("timed out connecting to the leader")]
    ConnectTimedOut,
    #[error("the leader cannot be reached")]
    ConnectFailed,
    /// The leader closed the quorum connection before it sent LEADERINFO.
    #[error("lost the connection to the leader")]
    LinkRejected,
    #[error("the leader cannot be reached, and another voter has left it")]
    LeaderAbandoned,
    #[error("the elected leader has stepped down")]
    LeaderSteppedDown,
    #[error("the leader's epoch is lower than the accepted epoch")]
    LeaderEpochTooLow,
    #[error("the leader lacks transactions that this server has committed")]
    LeaderLacksCommits,
    #[error("a voter has newer data than the leader")]
    LeaderBehindVoter,
    #[error("timed out synchronising with the leader")]
    SyncTimedOut,
    #[error("the leader's snapshot cannot be stored")]
    SnapshotNotStored,

    // Any learner.
    #[error("lost the connection to the leader")]
    LinkBroken,
    #[error("a quorum gets no heartbeats from the leader")]
    LeaderSilent { leader: Sid },
    #[error("no packet from the leader within syncLimit")]
    LeaderTimedOut,
    #[error("no lease within syncLimit; the observer master may follow another leader")]
    LeaseOverdue,
    #[error("the tree differs from the leader's: a snapshot is needed")]
    TreeDiverged,
    #[error("leadership transfer")]
    SuccessorNamed { successor: Sid },
    #[error("a reconfiguration changed the leader or this server's role")]
    Reconfigured { designated: Option<Sid> },
    #[error("{0}")]
    Protocol(#[from] ProtocolError),

    // A leader that is not established.
    #[error("timed out waiting for a quorum to connect")]
    QuorumConnectTimedOut,
    #[error("timed out waiting for a quorum to accept the epoch")]
    QuorumEpochTimedOut,
    #[error("timed out waiting for a quorum to synchronise")]
    QuorumSyncTimedOut,
    #[error("a server that voted for this leader is LOOKING again")]
    VoterLooking,
    #[error("the remaining followers do not form a quorum")]
    VotersLeft,
    #[error("a voter has newer data than this new server")]
    NewServerBehindVoter,
    #[error("the epoch has reached its maximum")]
    EpochsExhausted,

    // Any leader.
    #[error("a follower has accepted a higher epoch")]
    FollowerEpochHigher { accepted: i64 },
    #[error("the followers have left this leader")]
    FollowersLeft,
    #[error("not enough followers are synchronised")]
    TooFewFollowers,
    #[error(
        "the followers reconnect but acknowledge nothing; check the MTU of the network path, and \
         their disks"
    )]
    FollowersStuck,
    #[error("no disk space for the transaction log")]
    LogFull,
    #[error("the zxid's lower 32 bits have rolled over: a new epoch is needed")]
    CounterExhausted,
    #[error("a reconfiguration changed the leader")]
    Deposed,
    #[error("leadership transfer")]
    LeadershipTransferred,
}

impl RoleEnd {
    /// Returns the cause of the election that follows. It decides which writes are resubmitted, and
    /// when a new leader starts the session timers.
    pub(crate) fn cause(self) -> ElectionCause {
        match self {
            Self::LinkBroken | Self::LinkRejected | Self::SnapshotNotStored => {
                ElectionCause::LinkLost
            }
            Self::LeaderSilent { .. }
            | Self::LeaderTimedOut
            | Self::FollowersLeft
            | Self::TooFewFollowers => ElectionCause::Silence,
            Self::SuccessorNamed { .. } | Self::LeadershipTransferred => {
                ElectionCause::LeadershipTransfer
            }
            Self::DiskBlocked
            | Self::ConnectTimedOut
            | Self::ConnectFailed
            | Self::LeaderAbandoned
            | Self::LeaderSteppedDown
            | Self::LeaderEpochTooLow
            | Self::LeaderLacksCommits
            | Self::LeaderBehindVoter
            | Self::SyncTimedOut
            | Self::LeaseOverdue
            | Self::TreeDiverged
            | Self::Reconfigured { .. }
            | Self::Protocol(_)
            | Self::QuorumConnectTimedOut
            | Self::QuorumEpochTimedOut
            | Self::QuorumSyncTimedOut
            | Self::VoterLooking
            | Self::VotersLeft
            | Self::NewServerBehindVoter
            | Self::EpochsExhausted
            | Self::FollowerEpochHigher { .. }
            | Self::FollowersStuck
            | Self::LogFull
            | Self::CounterExhausted
            | Self::Deposed => ElectionCause::Other,
        }
    }
}

/// A packet from the leader that is malformed or out of place.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProtocolError {
    #[error("unexpected packet from the leader")]
    UnexpectedPacket,
    #[error("expected LEADERINFO from the leader")]
    ExpectedLeaderInfo,
    #[error("expected DIFF, TRUNC or SNAP from the leader")]
    ExpectedSync,
    #[error("the leader sent TRUNC with a zxid that this server does not have")]
    UnknownTruncZxid,
    #[error("a snapshot without a zxid")]
    SnapWithoutZxid,
    #[error("received a snapshot without a SNAP packet")]
    UnannouncedSnapshot,
    #[error("the leader's packets are out of order")]
    OutOfOrder,
    #[error("NEWLEADER has the wrong epoch")]
    WrongEpoch,
    #[error("a proposal without a transaction")]
    EmptyProposal,
    #[error("a gap in the leader's proposals")]
    ProposalGap,
    #[error("a commit that does not match the proposals")]
    UnmatchedCommit,
    #[error("reconfig commit without a leader id")]
    ReconfigWithoutLeader,
    #[error("MOVED packet without a session id")]
    MalformedMoved,
    #[error("malformed REVALIDATE")]
    MalformedRevalidate,
}

/// The servers that the last leader has named to lead next.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct NextLeader {
    /// The leader that a reconfiguration has named. An election still takes place.
    pub designated: Option<Sid>,
    /// The leader that a leadership transfer has named. It leads without an election.
    pub successor: Option<Sid>,
}

/// Why a server had no leader before the last election.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ElectionCause {
    /// The server was started.
    #[default]
    Start,
    /// The link to the leader has ended.
    LinkLost,
    /// The leader was silent, or this server led and no quorum answered.
    Silence,
    /// The leader has transferred leadership.
    LeadershipTransfer,
    /// Everything else, such as a reconfiguration or the end of an epoch.
    Other,
}

impl ElectionCause {
    /// All causes, in the order of [`crate::PeerCounts::leaders_found_by_cause`].
    pub const ALL: [Self; 5] =
        [Self::Start, Self::LinkLost, Self::Silence, Self::LeadershipTransfer, Self::Other];

    /// The name in the log and in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Start => "start",
            Self::LinkLost => "link_lost",
            Self::Silence => "silence",
            Self::LeadershipTransfer => "hand_over",
            Self::Other => "other",
        }
    }
}
