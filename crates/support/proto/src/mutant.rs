//! Mutation testing: switches that reintroduce known bugs, one at a time, to check that the
//! simulator detects them.
//!
//! A mutant is the smallest change that brings its bug back. It is one use of
//! [`mutant!`](crate::mutant!) in the code that prevents the bug, and a reader of that code can
//! assume that it is `false`. Mutants exist only in builds with debug assertions, and only in the
//! thread that selects one. The simulator's tests read the tables below.

/// Returns whether a test has selected this [`Mutant`]. Without debug assertions it is the constant
/// `false`, so the broken branch is not in the binary.
///
/// ```
/// # let (durable, last_logged) = (1, 2);
/// use oxkeeper_proto::mutant;
///
/// let acknowledged = if mutant!(LogNotAwaited) { last_logged } else { durable };
/// assert_eq!(acknowledged, durable);
/// ```
#[macro_export]
macro_rules! mutant {
    ($name:ident) => {
        $crate::mutant::is($crate::Mutant::$name)
    };
}

/// A bug that a test can reintroduce. Each variant's comment describes the faulty behaviour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    /// A learner with a diverged tail gets DIFF instead of TRUNC.
    TailNotCut,
    /// A truncated log's new end is not fsynced.
    CutNotSynced,
    /// The log gets ahead of `currentEpoch` without an announcement.
    EpochNotAnnounced,
    /// A snapshot gets its name before its bytes are durable.
    SnapshotNotSynced,
    /// A promise of an epoch that was given to another leader counts again.
    PromiseCountedTwice,
    /// The tree received in a SNAP stays in memory when the synchronisation is aborted.
    SnapKeptInMemory,
    /// The transactions received in a DIFF are logged only after UPTODATE.
    LoggedAfterUpToDate,
    /// NEWLEADER is acknowledged without waiting for the disk.
    NewLeaderNotAwaited,
    /// `currentEpoch` is written before the history.
    EpochBeforeHistory,
    /// A durability report from an earlier role counts for what is rewritten after a truncation.
    StaleReportCounts,
    /// The transactions that are committed at the end of a synchronisation are left out of the
    /// in-memory history from which learners are synchronised.
    HoleInMemory,
    /// The tree stays ahead of a truncated log.
    TreeNotCut,
    /// A snapshot newer than the truncation point stays.
    SnapshotNotCut,
    /// Proposals that are not committed are sent to a learner as if they were.
    UncommittedServed,
    /// An empty learner gets a DIFF from the in-memory history instead of a snapshot.
    EmptyGetsDiff,
    /// A failed truncation is treated as successful.
    FailedCutIgnored,
    /// Old files stay beside a history that took their place.
    OldFilesStay,
    /// A failed fsync is tried again.
    SyncRetried,
    /// Recovery treats data that may be only in the page cache as durable.
    PageCacheTrusted,
    /// Recovery rewrites only half of the records that are not proven durable.
    TailPartlyRewritten,
    /// A repair does not fsync the files that it writes back.
    RepairNotSynced,
    /// The name of a log is not made durable before its first acknowledgement.
    LogNotNamed,
    /// A leader counts its own log before it is durable.
    OwnLogNotAwaited,
    /// A follower acknowledges before its log is durable.
    LogNotAwaited,
    /// A member continues after the last counter of its epoch.
    CounterRunsOver,
    /// Closing a session overlooks ephemerals that are proposed but not committed.
    PendingEphemeralsOverlooked,
    /// Groups and weights are read and shown, and more than half of the voters decide.
    WeightsIgnored,
    /// A follower sends observers its whole log, including transactions that are not committed.
    FedUncommitted,
    /// A leader answers a sync without having a quorum confirm that it leads.
    SyncNotConfirmed,
    /// A sync waits for a PING of the voter that has forwarded it.
    ForwarderNotCounted,
    /// A forwarded sync counts as confirmed, whatever the quorum is.
    ForwarderIsQuorum,
    /// A voter that has forwarded one sync also confirms the leader for others.
    ForwarderConfirmsOthers,
    /// The voters of a proposed configuration need not confirm a sync.
    SyncIgnoresProposedConfig,
    /// A sync does not wait for earlier proposals.
    SyncSkipsProposals,
    /// The newest sync is answered when the oldest is due.
    SyncsReordered,
    /// A sync waits behind those of other servers.
    SyncsShareOneQueue,
    /// No PING is sent for a sync while another one waits.
    SyncRoundsDoNotOverlap,
    /// The reply to an earlier PING is taken for that to the last one.
    EarlierPingConfirms,
    /// Each sync gets PINGs of its own.
    SyncsShareNoRound,
    /// A leader answers syncs without a confirmation until its next PINGs are due.
    SyncTrustsClock,
    /// An expired TTL node or container is deleted although it was set or recreated since.
    DueNotAskedAgain,
    /// A new member's promise counts regardless of which voters are missing (`newcomer-waits`).
    NewcomerCounts,
    /// A member whose history has a gap votes (`gap-has-no-vote`).
    GapVotes,
    /// A learner discards transactions that it knows to be committed (`committed-stays`).
    CommittedGivenUp,
    /// Transactions with equal zxids count as the same even if their marks differ (`one-history`).
    HistoriesMixed,
    /// An established leader resigns for every later promise (`foreign-server-forces-no-election`).
    StrangerDeposes,
    /// A leader forgets which server owns a session when that connection closes.
    OwnerForgotten,
    /// A reconnected client reads before its earlier requests are executed.
    ReturnNotAwaited,
    /// A learner reports active sessions only once a tick, whatever was reported since.
    HeardOnceATick,
    /// A session's timeout runs while it is being opened.
    OpeningCounts,
    /// A leader that was paused extends sessions by whole ticks.
    PostponedByTicks,
    /// A server that was paused counts that time as the silence of others.
    StandstillCounts,
    /// A follower leaves a silent leader without asking the others.
    LeftAlone,
    /// A silent leader is followed until syncLimit, although a quorum agrees.
    SilenceTolerated,
    /// A leader transfers its leadership before its proposals are committed.
    HandedOverEarly,
    /// Clients are kept while a snapshot replaces the tree that they have read.
    KeptOverSnapshot,
    /// A request is resubmitted to the next leader although that one's history has its transaction.
    HandedOnThoughCommitted,
    /// Requests are resubmitted while the last leader may still execute them.
    SettledEarly,
    /// A write that a client sent before it moved to another server is executed after the writes
    /// that it sent to the new server.
    StrayedClientWrites,
    /// Only packets on the quorum connection count as heartbeats, although data and work delay them
    /// there.
    HeartbeatsQueue,
    /// A leader grants a fresh lease although no quorum has confirmed it lately.
    GrantWithoutQuorum,
    /// A leader expires a session while a member that it cannot reach may still answer the client.
    LeaseNotAwaited,
    /// A member keeps connections open when its lease has run out.
    ServedWithoutLease,
    /// A member answers clients until it closes their connections.
    AnsweredUntilClose,
    /// A leader whose links are closed continues until its next check.
    LeadsWithoutLinks,
    /// Clients wait at a member that reaches no quorum.
    WaitsWithoutProspect,
    /// A request is resubmitted to one leader after the other.
    HandedOnAgain,
    /// A reload does not wait for the answers to requests in flight.
    ReloadedInFlight,
    /// Watches are lost in a reload.
    WatchesNotCarried,
    /// A reloaded member counts its lease from its new start.
    LeaseRestarted,
    /// A connection that has resumed a session sends the leader its own xids, which the connection
    /// before it may use, too.
    XidsShared,
    /// A server disconnects all clients after one second of silence.
    SilenceDisconnects,
    /// An isolated server keeps clients until they have no time to fail over.
    KeptTooLongToFailOver,
    /// A leader resigns on silence, although no election may be possible.
    ResignsOnSilence,
    /// A leader expires sessions whose clients had no server to reconnect to.
    ExpiresWithoutQuorum,
    /// Every pause of a leader causes an election, which restarts all session timeouts.
    TimeoutNeverGrows,
    /// A server whose quorum port does not answer wins every election.
    UnreachableReelected,
    /// Election connections between followers are idle, so a firewall forgets them.
    NoIdleProbes,
    /// An elected leader waits for initLimit although its voters have left.
    AbandonedLeaderWaits,
    /// A learner keeps connecting to a leader that has given up.
    ResignedLeaderAwaited,
    /// A leader proposes the writes of kept clients after it has named its successor.
    ProposedDuringTransfer,
    /// A leader names a successor whose quorum port the others cannot reach.
    SuccessorUnreachable,
    /// A leader names a successor that is about to stop.
    SuccessorStopping,
    /// A leadership transfer counts against the requests in flight, as a crash does.
    TransferBlamesRequests,
    /// With `oxkeeper.keepClientsMs=0` a leadership transfer disconnects all clients.
    TransferDropsClients,
    /// A connection whose session has moved writes again under the next leader.
    MoveForgotten,
    /// Followers that reach each other first after an outage leave a healthy leader.
    OutageDeposesLeader,
    /// An observer keeps requesting leases from a server that is not its observer master's leader.
    WrongLeaderKept,
    /// A restored server votes with the epoch of its backup.
    RestoredOutranksMembers,
    /// A restored leader overwrites a member that was not restored.
    RestoreOverwritesMembers,
    /// Any majority of new servers founds an ensemble.
    FounderNotAwaited,
    /// A stopping server leaves the voters while a remaining voter is down.
    LeavesWhileVoterDown,
    /// A learner lists a session as closed although its client has connected there again.
    ResumedListedAsClosed,
    /// A learner lists a session as closed without waiting until its last activity is reported.
    ClosedBeforeReported,
    /// A learner keeps its list of closed sessions when its quorum connection ends.
    ClosedListOutlivesLink,
    /// A session that one learner lists as closed is protected by no learner's lease.
    ClosedOnAllLearners,
    /// A learner's list of closed sessions also counts for the learners that share its bit.
    ClosedOnSharedBit,
    /// An observer master lists closed sessions, whose clients may use its observers.
    ObserverMasterListsClosed,
    /// The leader applies a list of closed sessions only after the queued session reports.
    ClosedListQueued,
    /// A voter gets SNAP because the leader lacks the hash of its last transaction.
    SnapWithoutHash,
    /// A leader stays although a quorum agrees on another digest.
    OutvotedLeaderStays,
    /// A leader's digest counts as confirmed without a quorum.
    ReplacedWithoutQuorum,
    /// A digest mismatch is not recorded, so that a restart costs the member its vote.
    MismatchNotRecorded,
    /// A digest mismatch after the recorded last commit costs the member its vote at startup.
    LateMismatchCostsVote,
    /// A member with a gap becomes whole through a history whose digest mismatches.
    GapIgnoresMismatch,
    /// An observer keeps its tree after a digest mismatch.
    ObserverIgnoresMismatch,
    /// A leader with an unconfirmed mismatch writes its own digests, which end that mismatch.
    LeaderClearsOwnMismatch,
    /// A voter that has copied its leader's tree counts for that tree in a poll.
    CopyIsWitness,
    /// A leader deletes its orphaned ephemeral znodes without a poll, and lists their paths.
    OrphansClosedAtOnce,
    /// Clients get the derived password before a quorum has stored that protection is off.
    ReleasedBeforeQuorum,
    /// Protection resumes in the range that it had before.
    RangeReopened,
    /// A leader ignores the key records of its members.
    ReportedKeyIgnored,
    /// A password in doubt gets "expired" although the session lives.
    DoubtExpires,
    /// A server accepts the derived password for a range that it has not heard of yet.
    UnknownRangeAccepted,
    /// The `oxkeeper.compatibleWith` of an unlisted observer turns protection off.
    UnlistedObserverCloses,
    /// A majority of empty servers founds an ensemble.
    EmptyMajorityFounds,
    /// A former member starts standalone.
    MemberServesAlone,
    /// A tool reads the files of an unfinished adoption as they are.
    ToolIgnoresPlan,
}

impl Mutant {
    /// The mutants that the simulator detects, each with the rule that it breaks (see
    /// `docs/internals`) and ZooKeeper's issue where there is one. The tables below list the
    /// remaining mutants.
    pub const ALL: &[(Self, &str)] = &[
        (Self::TailNotCut, "common-prefix-decides (ZOOKEEPER-1154, 1156)"),
        (Self::CutNotSynced, "truncated-everywhere (ZOOKEEPER-1489)"),
        (Self::EpochNotAnnounced, "vote-epoch-is-proven (ZOOKEEPER-1653)"),
        (Self::SnapshotNotSynced, "fsync-is-never-retried (ZOOKEEPER-2872)"),
        (Self::PromiseCountedTwice, "epoch-promised-once"),
        (Self::SnapKeptInMemory, "staged-until-complete (ZOOKEEPER-3642)"),
        (Self::LoggedAfterUpToDate, "durable-before-acknowledged (ZOOKEEPER-3911)"),
        (Self::NewLeaderNotAwaited, "durable-before-acknowledged (ZOOKEEPER-4646)"),
        (Self::EpochBeforeHistory, "vote-epoch-is-proven (ZOOKEEPER-4643)"),
        (Self::StaleReportCounts, "roles-do-not-overlap (ZOOKEEPER-4712, 4541)"),
        (Self::HoleInMemory, "zxids-are-consecutive (ZOOKEEPER-4925)"),
        (Self::TreeNotCut, "truncated-everywhere (ZOOKEEPER-5094)"),
        (Self::SnapshotNotCut, "truncated-everywhere (ZOOKEEPER-4837)"),
        (Self::UncommittedServed, "only-committed-is-served (ZOOKEEPER-2846)"),
        (Self::EmptyGetsDiff, "common-prefix-decides (ZOOKEEPER-4352)"),
        (Self::FailedCutIgnored, "truncated-everywhere (ZOOKEEPER-3701)"),
        (Self::OldFilesStay, "staged-until-complete"),
        (Self::SyncRetried, "fsync-is-never-retried"),
        (Self::PageCacheTrusted, "synced-before-read"),
        (Self::TailPartlyRewritten, "synced-before-read"),
        (Self::RepairNotSynced, "fsync-is-never-retried, repair"),
        (Self::LogNotNamed, "fsync-is-never-retried (ZOOKEEPER-2003)"),
        (Self::OwnLogNotAwaited, "durable-before-acknowledged, leader"),
        (Self::LogNotAwaited, "durable-before-acknowledged, follower"),
        (Self::CounterRunsOver, "an epoch ends with its last counter"),
        (Self::PendingEphemeralsOverlooked, "ephemerals end with their session (ZOOKEEPER-2355)"),
        (Self::WeightsIgnored, "hierarchical quorums"),
        (Self::EmptyMajorityFounds, "founded-by-all-voters"),
        (Self::MemberServesAlone, "member-does-not-serve-alone"),
        (Self::ToolIgnoresPlan, "tools-see-the-start"),
        (Self::FedUncommitted, "observer masters"),
        (Self::SyncNotConfirmed, "sync-confirmed (ZOOKEEPER-1675)"),
        (Self::DueNotAskedAgain, "Java's ContainerManager"),
        (Self::OwnerForgotten, "order of a session's writes"),
        (Self::ReturnNotAwaited, "a session reads its own writes"),
        (Self::HeardOnceATick, "timeouts on learners"),
        (Self::OpeningCounts, "timeouts of slow openings"),
        (Self::PostponedByTicks, "timeouts on a starved leader"),
        (Self::KeptOverSnapshot, "clients-never-go-back"),
        (Self::HandedOnThoughCommitted, "executed-at-most-once"),
        (Self::NewcomerCounts, "newcomer-waits"),
        (Self::GapVotes, "gap-has-no-vote"),
        (Self::LeftAlone, "one-link-elects-nobody"),
        (Self::SilenceTolerated, "silence-is-noticed"),
        (Self::HandedOverEarly, "commit-before-transfer"),
        (Self::HeartbeatsQueue, "heartbeats-bypass-data"),
        (Self::GrantWithoutQuorum, "disconnect-before-expiry, under a leader that is cut off"),
        (Self::LeaseNotAwaited, "disconnect-before-expiry, on the leader"),
        (Self::ServedWithoutLease, "disconnect-before-expiry, the close"),
        (Self::AnsweredUntilClose, "disconnect-before-expiry, the last answer"),
        (Self::LeadsWithoutLinks, "silence-is-noticed, closed links"),
        (Self::WaitsWithoutProspect, "kept-only-if-election-possible"),
        (Self::HandedOnAgain, "resubmitted-once"),
        (Self::ReloadedInFlight, "no-requests-in-handoff"),
        (Self::WatchesNotCarried, "resume-needs-same-tree"),
        (Self::LeaseRestarted, "disconnect-before-expiry, over a reload"),
        (Self::SilenceDisconnects, "silence-keeps-clients"),
        (Self::KeptTooLongToFailOver, "silence-keeps-clients, the failover"),
        (Self::ResignsOnSilence, "silence-is-noticed, no election possible"),
        (Self::ExpiresWithoutQuorum, "no-expiry-without-quorum"),
        (Self::TimeoutNeverGrows, "pauses-are-learned"),
        (Self::NoIdleProbes, "election-links-stay-open"),
        (Self::UnreachableReelected, "unreachable-is-avoided"),
        (Self::SuccessorUnreachable, "successor-is-fit, its port"),
        (Self::SuccessorStopping, "successor-is-fit, its process"),
        (Self::TransferBlamesRequests, "resubmitted-once, over a transfer"),
        (Self::TransferDropsClients, "a transfer keeps all clients"),
        (Self::WrongLeaderKept, "observer-gets-lease"),
        (Self::SnapWithoutHash, "no-needless-snap"),
        (Self::OutvotedLeaderStays, "quorum-decides-digest, a wrong leader"),
        (Self::ReplacedWithoutQuorum, "quorum-decides-digest, without a quorum"),
        (Self::MismatchNotRecorded, "mismatch-survives-restart, recorded"),
        (Self::LateMismatchCostsVote, "mismatch-survives-restart, after a crash"),
        (Self::GapIgnoresMismatch, "gap-has-no-vote, a digest mismatch"),
        (Self::ObserverIgnoresMismatch, "quorum-decides-digest, an observer"),
        (Self::LeaderClearsOwnMismatch, "leader-keeps-its-mismatch"),
        (Self::CopyIsWitness, "copy-is-no-witness"),
        (Self::OrphansClosedAtOnce, "orphans-are-logged"),
        (Self::ReleasedBeforeQuorum, "password-keeps-session, an unconfirmed closure"),
        (Self::RangeReopened, "password-keeps-session, a new range"),
        (Self::ReportedKeyIgnored, "password-keeps-session, an outdated leader"),
        (Self::DoubtExpires, "password-keeps-session, a password in doubt"),
        (Self::UnknownRangeAccepted, "derived-password-is-refused, a lagging server"),
        (Self::UnlistedObserverCloses, "derived-password-is-refused, an unlisted observer"),
    ];

    /// The mutants that need members with files of another history, which the simulator seldom
    /// creates. The protocol tests of `zab` find them.
    pub const DIVERGED_HISTORY_MUTANTS: &[(Self, &str)] = &[
        (Self::CommittedGivenUp, "committed-stays"),
        (Self::HistoriesMixed, "one-history"),
        (Self::StrangerDeposes, "foreign-server-forces-no-election"),
    ];

    /// The mutants that need a client's request in a particular place during an election:
    /// `tests/replica/elections.rs` of `replica` finds them.
    pub const FAILOVER_MUTANTS: &[(Self, &str)] = &[
        (Self::SettledEarly, "resubmit-after-uptodate"),
        (Self::StrayedClientWrites, "newest-connection-writes"),
        (Self::XidsShared, "txn-matches-request"),
        (Self::MoveForgotten, "newest-connection-writes, a client that only reads"),
        (Self::ProposedDuringTransfer, "commit-before-transfer, kept clients"),
    ];

    /// The mutants that need a client's connection to close at a particular moment:
    /// `tests/replica/closed_sessions.rs` of `replica` finds them.
    pub const CLOSED_SESSION_MUTANTS: &[(Self, &str)] = &[
        (Self::ResumedListedAsClosed, "disconnect-before-expiry, a resumed session"),
        (Self::ClosedBeforeReported, "disconnect-before-expiry, the last activity"),
        (Self::ClosedListOutlivesLink, "disconnect-before-expiry, a lost report"),
        (Self::ClosedOnAllLearners, "disconnect-before-expiry, another learner"),
        (Self::ClosedListQueued, "disconnect-before-expiry, a later revalidation"),
    ];

    /// The mutants that need two learners with the same bit in a session's location:
    /// `tests/zab/protocol/closed_sessions.rs` of `zab` finds them.
    pub const SHARED_BIT_MUTANTS: &[(Self, &str)] = &[
        (Self::ClosedOnSharedBit, "disconnect-before-expiry, an equal id modulo 64"),
        (Self::ObserverMasterListsClosed, "disconnect-before-expiry, an observer's client"),
    ];

    /// The mutants that need a pause of all members at once, or a fault in the moment after an
    /// election: `tests/zab/failure_detection.rs` of `zab` finds them.
    pub const TIMER_MUTANTS: &[(Self, &str)] = &[
        (Self::StandstillCounts, "own-pause-restarts-timeout"),
        (Self::AbandonedLeaderWaits, "failed-leader-abandoned-early, the leader"),
        (Self::ResignedLeaderAwaited, "failed-leader-abandoned-early, a learner"),
        (Self::OutageDeposesLeader, "outage-elects-nobody"),
    ];

    /// The mutants that need syncs and replies in a particular order, or only cost a round trip:
    /// `tests/zab/protocol/syncs.rs` of `zab` finds them.
    pub const SYNC_MUTANTS: &[(Self, &str)] = &[
        (Self::ForwarderNotCounted, "sync-confirmed, the forwarder's vote"),
        (Self::ForwarderIsQuorum, "sync-confirmed, one vote"),
        (Self::ForwarderConfirmsOthers, "sync-confirmed, for that sync only"),
        (Self::SyncIgnoresProposedConfig, "sync-confirmed, a proposed configuration"),
        (Self::SyncSkipsProposals, "sync-confirmed, earlier proposals"),
        (Self::SyncsReordered, "sync-confirmed, answers in order"),
        (Self::SyncsShareOneQueue, "sync-confirmed, independent links"),
        (Self::SyncRoundsDoNotOverlap, "sync-confirmed, overlapping rounds"),
        (Self::EarlierPingConfirms, "sync-confirmed, a later PING"),
        (Self::SyncsShareNoRound, "sync-confirmed, a shared round"),
        (Self::SyncTrustsClock, "sync-confirmed, no clock"),
    ];

    /// The mutants that need an operator who restores servers or resizes the ensemble:
    /// `tests/zab/operator_mutants.rs` of `zab` finds them.
    pub const OPERATOR_MUTANTS: &[(Self, &str)] = &[
        (Self::RestoredOutranksMembers, "restored-votes-lowest"),
        (Self::RestoreOverwritesMembers, "unrestored-data-is-kept"),
        (Self::FounderNotAwaited, "no-second-ensemble"),
        (Self::LeavesWhileVoterDown, "leave-keeps-tolerance"),
    ];
}

#[cfg(debug_assertions)]
thread_local! {
    static SELECTED: std::cell::Cell<Option<Mutant>> = const { std::cell::Cell::new(None) };
}

/// Returns whether this thread has selected the mutant.
#[cfg(debug_assertions)]
pub fn is(mutant: Mutant) -> bool {
    SELECTED.get() == Some(mutant)
}

/// Returns `false`: this build has no mutants.
#[cfg(not(debug_assertions))]
#[inline(always)]
pub const fn is(_: Mutant) -> bool {
    false
}

/// Selects the mutant for this thread. `None` restores the correct behaviour.
#[cfg(debug_assertions)]
pub fn select(mutant: Option<Mutant>) {
    SELECTED.set(mutant);
}
