//! Snapshots of a peer's state for metrics, four-letter commands and the AdminServer.

use crate::config::quorum::Sid;
use crate::interface::input::LinkId;
use crate::interface::role_end::ElectionCause;
use crate::wire::session_key::Blocker;
use oxkeeper_proto::Zxid;

/// The role of a server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// No role: electing, or waiting for the last role's writes to reach the disk.
    #[default]
    Looking,
    /// Elected, and perhaps not established yet ([`crate::Peer::is_serving`]).
    Leading,
    /// A follower, perhaps still catching up.
    Following,
    /// An observer, perhaps still catching up.
    Observing,
}

/// A difference between trees that no quorum has settled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DigestDispute {
    /// A transaction after which the digests differed.
    pub zxid: Zxid,
    /// Whether a JVM's charset may explain the difference.
    pub is_excusable: bool,
    /// On a leader, the followers that have another digest.
    pub followers: Vec<Sid>,
}

/// Counters of a member since its start. They stay 0 on a standalone server, as in Java.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PeerCounts {
    /// Proposals made as leader.
    pub proposals: u64,
    /// Commits made as leader.
    pub commits: u64,
    /// PROPOSALs received as a serving follower.
    pub proposals_received: u64,
    /// COMMITs and INFORMs received as a serving learner.
    pub commits_received: u64,
    /// Sessions that learners have asked this leader about.
    pub revalidations: u64,
    /// Learners that have caught up from memory.
    pub diffs: u64,
    /// Searches for a leader that have begun.
    pub looking_count: u64,
    /// Resignations because no quorum connected in time and a voter looked for a leader again.
    pub disloyal_voters: u64,
    /// Elections that have ended with a leader, without those of observers.
    pub elections: u64,
    /// The duration of the last election, milliseconds.
    pub last_election_ms: u64,
    /// How often a leader was found, by the cause of the search ([`ElectionCause::ALL`]).
    pub leaders_found_by_cause: [u64; ElectionCause::ALL.len()],
    /// The total time without a leader, milliseconds. A period is added when it ends.
    pub leaderless_ms: u64,
    /// The duration of the last period without a leader, milliseconds.
    pub last_leaderless_ms: u64,
    /// The cause of the last search.
    pub last_cause: ElectionCause,
    /// Catch-ups completed as a follower.
    pub follower_syncs: u64,
    /// Catch-ups completed as an observer.
    pub observer_syncs: u64,
    /// Duration of the last catch-up, from the first attempt to connect, milliseconds.
    pub last_sync_ms: u64,
}

/// The state of an established leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderView {
    /// When it was established, milliseconds on the clock of [`crate::Peer::handle`].
    pub since_ms: u64,
    /// The number of syncs without an answer.
    pub pending_syncs: usize,
    /// Bytes of the last, the smallest and the largest proposal; `None` before the first.
    pub proposal_sizes: Option<[usize; 3]>,
}

/// One learner of a leader or observer master.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LearnerView {
    /// The learner's link.
    pub link: LinkId,
    /// Its server id.
    pub sid: Sid,
    /// Whether it is an observer.
    pub is_observer: bool,
    /// Whether it has acknowledged NEWLEADER and is heard from in time.
    pub is_synced: bool,
    /// When data last arrived from the learner, milliseconds on the clock of
    /// [`crate::Peer::handle`].
    pub heard_ms: u64,
    /// The last transaction that it has acknowledged on this link, -1 before the first. Observers
    /// acknowledge none.
    pub acknowledged: Zxid,
    /// When the oldest proposal that it has not acknowledged was sent, milliseconds on the same
    /// clock.
    pub lags_since_ms: Option<u64>,
}

/// Whether this server gives new sessions secret passwords, and whether a rollback would cost any.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionProtection {
    /// The server that prevents secret passwords; `None` if new sessions get them.
    pub blocker: Option<(Sid, Blocker)>,
    /// A server whose clients may hold secret passwords, which an old release would reject.
    pub undrained: Option<Sid>,
}
