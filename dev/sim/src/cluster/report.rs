//! The statistics of runs.

use crate::faults::FaultKind;
use crate::member::Member;
use crate::model::ClickHouseCounts;
use std::collections::BTreeMap;
use std::ops::{AddAssign, Index, IndexMut};

/// Defines [`Counter`] from rows of a name, a minimum and a label.
macro_rules! counters {
    ($($name:ident $min:literal $label:literal,)*) => {
        /// Something that runs count.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Counter {
            $(#[doc = $label] $name,)*
        }

        impl Counter {
            /// Each counter with its label, and the sum below which the long run reaches a
            /// situation too seldom to test it.
            pub const ALL: &[(Self, &str, usize)] = &[$((Self::$name, $label, $min),)*];
        }
    };
}

counters! {
    SimulatedMs 0 "simulated ms",
    Steps 0 "steps",
    Starts 0 "starts",
    Snapshots 0 "snapshots",
    Leaders 0 "established leaders",
    Learners 0 "synchronised learners",
    ObserverMasterSyncs 90 "observers synchronised by followers",
    Diffs 400 "from files: DIFF",
    Truncs 5 "from files: TRUNC",
    Snaps 700 "from files: SNAP",
    ReleasedTrees 50 "trees freed before a load",
    DiffBatches 50 "batches applied before UPTODATE",
    Overtakings 4_000 "packets that overtook others in a send queue",
    DroppedPackets 200 "queued packets that a snapshot replaced",
    ImpliedAcks 15 "ACKs implied by a snapshot",
    DistantVoters 50 "runs with a distant voter",
    Reconfigurations 500 "committed configurations",
    RecreatedServers 100 "removed servers that were recreated",
    FileReplacements 0 "members whose files were replaced",
    Wipes 0 "wiped members",
    UnfinishedAdoptions 10 "unfinished adoptions that the tools have read",
    LoneStarts 500 "former members that were refused alone",
    ReportedLosses 5 "recoveries from lost disks that were reported",
    Exits 0 "exits after a fault",
    Recoveries 100 "timed recoveries",

    Acknowledged 0 "acknowledged writes",
    HierarchicalWrites 2_000 "writes decided by groups",
    Reads 2_000 "reads compared",
    ReadsAfterWrites 0 "reads after own writes",
    ReadOnlyReplies 300 "responses in read-only mode",
    Syncs 3_000 "syncs",
    CheckedWatches 500 "watches compared",
    WatchEvents 1 "watch events",
    Expiries 1_000 "expiries of sessions that had a connection",
    ClientTimeouts 21 "client timeouts",
    RejectedConnections 100 "connections over the limit",
    KeptConnections 0 "connections kept over an election",
    ResubmittedRequests 0 "resubmitted requests",
    DelayedRequests 1_000 "requests that waited for their turn",
    Disconnects 1_000 "permitted disconnects",
    Evictions 5 "disconnects for memory",
    ThrottledDisconnects 1 "disconnects under rate limits",

    Generations 500 "generations of the session key",
    DerivedRefused 2_000 "derived passwords of secret sessions: refused",
    DerivedExpired 20 "derived passwords of secret sessions: expired",
    DerivedAccepted 100 "derived passwords of secret sessions: accepted",

    Reloads 120 "reloads",
    ReloadsWithTail 15 "reloads with unapplied transactions",
    DiffRequests 10 "reloads that asked for a long DIFF",
    RefusedReloads 15 "refused reloads",
    CrashedReloads 8 "crashes in a reload",
    AdoptedConnections 60 "adopted connections",
    AdoptedWatches 20 "adopted watches",
    MissedDeadlines 7 "connections closed while loading",

    QuietPauses 0 "quiet phase: pauses",
    QuietPausesOfAll 0 "quiet phase: pauses of all members",
    QuietBadLinks 0 "quiet phase: bad links",
    QuietSilentLeaders 0 "quiet phase: silent leaders",
    QuietTransfers 0 "quiet phase: leadership transfers",
    QuietPartitions 20 "quiet phase: partitions",
    QuietHeavyWrites 10 "quiet phase: heavy writes",
    QuietOutages 10 "quiet phase: short outages",
    QuietRecurringPauses 10 "quiet phase: recurring pauses",
    QuietBlockedPorts 10 "quiet phase: blocked ports",
    QuietRepeatedTransfers 10 "quiet phase: repeated transfers",
    QuietSlowLinks 10 "quiet phase: slow links",
    WrongTrees 30 "quiet phase: wrong trees",
    WrongTreesWithGap 3 "quiet phase: wrong trees on members with a gap",
    UndecidedDisputes 8 "quiet phase: wrong trees without a deciding quorum",
    CopiesInDisputes 2 "quiet phase: voters emptied during a dispute",
    QuietReloads 0 "quiet phase: rolling reloads",
    UndisturbedClients 15 "quiet phase: clients that noticed no reload",

    // Each of these counts the runs that use an excuse.
    ExitAfterIoError 0 "excuse: exit after an injected I/O error",
    ExitOnFullDisk 0 "excuse: exit on a full disk",
    ExitOnCorruptFile 0 "excuse: exit on a corrupt file",
    ExitOnReplacedFile 0 "excuse: exit on a removed or replaced file",
    TornChecksum 0 "excuse: refused start after a torn checksum",
    StuckInReconfiguration 0 "excuse: stuck, the longest log cannot be elected",
    StuckWithoutData 0 "excuse: stuck, every quorum needs a member that lost data",
    WipedBeforeConvergence 0 "excuse: member with bad files wiped before convergence",
    Initialized 0 "excuse: operator created the initialize file",
    LocksUnchecked 0 "excuse: lock safety not checked",
    OrderUnchecked 0 "excuse: write order not checked, with observer masters",
    LiveSessionDenied 0 "excuse: live session denied, with local sessions",
    UnansweredInTransfer 0 "excuse: writes unanswered after a transfer",
    QuietPhaseSkipped 0 "excuse: quiet phase skipped",
    QuietPhaseAborted 0 "excuse: quiet phase aborted",
    RecoveryUntimed 0 "excuse: no recovery timed",
    JoinedPausedLeader 0 "excuse: slow recovery, joined a paused leader",
    GrownConnectTimeout 0 "excuse: slow recovery, grown connect timeout",
    RepeatedPromise 0 "excuse: slow recovery, epoch accepted before",
    AbandonedSync 0 "excuse: slow recovery, voter left while synchronising",
    FinalWaitCancelled 0 "excuse: slow recovery, final wait cancelled by an old round",
    ReelectedAfterSplit 0 "excuse: slow recovery, blocked leader after a split vote",
    AvoidedViableLeader 0 "excuse: slow recovery, viable leader avoided",
    LostPromise 0 "excuse: the only copy of a promise is corrupt",
    RecordLost 0 "excuse: password refused or accepted, a quorum lacks the key record",
    RefusedAfterRestore 0 "excuse: member wiped after a restore",
}

/// The statistics of a run, or their sum over several runs. Index it with a [`Counter`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterReport {
    counts: [usize; Counter::ALL.len()],
    /// Faults by kind.
    pub faults: [usize; FaultKind::COUNT],
    /// Power cuts by what the member was doing, and by the next operation of its disk.
    pub power_cuts_by_phase: BTreeMap<String, usize>,
    /// The cases of ClickHouse Keeper's dialect that were compared with the model.
    pub clickhouse_cases: ClickHouseCounts,
    /// The seeds of runs that have ended without a leader for a documented reason.
    pub stuck_seeds: Vec<u64>,
    /// A hash of everything that has happened. Two runs of one seed have the same.
    pub trace: u64,
}

impl ClusterReport {
    /// Returns how many of a number of runs may end stuck: one in 1,000, and at least one.
    pub fn max_stuck_runs(runs: u64) -> usize {
        (runs as usize / 1000).max(1)
    }

    /// Returns the labels and values of all statistics.
    pub fn rows(&self) -> Vec<(String, usize)> {
        let mut rows = Vec::new();
        for (counter, label, _) in Counter::ALL {
            rows.push(((*label).to_owned(), self[*counter]));
        }
        for (case, count) in self.clickhouse_cases.rows() {
            rows.push((format!("dialect: {case}"), count));
        }
        for ((_, name, ..), count) in FaultKind::ALL.iter().zip(self.faults) {
            rows.push((format!("fault: {name}"), count));
        }
        for (phase, count) in &self.power_cuts_by_phase {
            rows.push((format!("power cut: {phase}"), *count));
        }
        rows
    }

    /// Notes that this run has used an excuse.
    pub(super) fn note_excuse(&mut self, excuse: Counter) {
        self[excuse] = 1;
    }

    /// Adds the counters of a member at its end.
    pub(super) fn add_member_counts(&mut self, member: &Member) {
        let (kept_connections, resubmitted_requests) = member.kept_and_resubmitted();
        self[Counter::KeptConnections] += kept_connections as usize;
        self[Counter::ResubmittedRequests] += resubmitted_requests as usize;
        self[Counter::DelayedRequests] += member.delayed_requests() as usize;
    }
}

impl Default for ClusterReport {
    fn default() -> Self {
        Self {
            counts: [0; Counter::ALL.len()],
            faults: [0; FaultKind::COUNT],
            power_cuts_by_phase: BTreeMap::new(),
            clickhouse_cases: ClickHouseCounts::default(),
            stuck_seeds: Vec::new(),
            trace: 0,
        }
    }
}

impl Index<Counter> for ClusterReport {
    type Output = usize;

    fn index(&self, counter: Counter) -> &usize {
        &self.counts[counter as usize]
    }
}

impl IndexMut<Counter> for ClusterReport {
    fn index_mut(&mut self, counter: Counter) -> &mut usize {
        &mut self.counts[counter as usize]
    }
}

impl AddAssign for ClusterReport {
    fn add_assign(&mut self, other: Self) {
        for (sum, count) in self.counts.iter_mut().zip(other.counts) {
            *sum += count;
        }
        for (sum, count) in self.faults.iter_mut().zip(other.faults) {
            *sum += count;
        }
        for (phase, count) in other.power_cuts_by_phase {
            *self.power_cuts_by_phase.entry(phase).or_default() += count;
        }

        self.clickhouse_cases += other.clickhouse_cases;
        self.stuck_seeds.extend(other.stuck_seeds);
        self.trace = self.trace.rotate_left(7) ^ other.trace;
    }
}
