//! Why a role ends and an election follows.

/// The reason why a role ends.
pub(crate) type Reason = &'static str;

/// The reasons that [`crate::ElectionCause`] tells apart.
pub(crate) const LINK_BROKEN: Reason = "lost the connection to the leader";
pub(crate) const LEADER_SILENT: Reason = "a quorum gets no heartbeats from the leader";
pub(crate) const LEADER_TIMED_OUT: Reason = "no packet from the leader within syncLimit";
pub(crate) const FOLLOWERS_LEFT: Reason = "the followers have left this leader";
pub(crate) const TOO_FEW_FOLLOWERS: Reason = "not enough followers are synchronised";
pub(crate) const LEADERSHIP_TRANSFERRED: Reason = "leadership transfer";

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

    pub(crate) fn of(reason: Reason) -> Self {
        match reason {
            LINK_BROKEN => Self::LinkLost,
            LEADER_SILENT | LEADER_TIMED_OUT | FOLLOWERS_LEFT | TOO_FEW_FOLLOWERS => Self::Silence,
            LEADERSHIP_TRANSFERRED => Self::LeadershipTransfer,
            _ => Self::Other,
        }
    }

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
