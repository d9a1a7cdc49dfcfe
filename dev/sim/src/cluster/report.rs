//! The statistics of runs.

use crate::faults::FaultKind;
use crate::member::Member;
use crate::model::ClickHouseCounts;
use std::collections::BTreeMap;

/// The statistics of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterReport {
    pub steps: usize,
    pub virtual_ms: u64,
    pub acknowledged: usize,
    /// Writes that groups and weights have decided.
    pub hierarchical_writes: usize,
    /// Committed configurations.
    pub reconfigurations: usize,
    /// Servers that were emptied after they had left.
    pub recreated_servers: usize,
    /// The seeds of runs that have ended without a leader, because of the known limit of
    /// reconfigurations.
    pub stuck_seeds: Vec<u64>,
    /// Members whose files were replaced.
    pub file_replacements: usize,
    pub leaders_established: usize,
    pub learners_synced: usize,
    /// Observers that have caught up with a follower.
    pub observer_master_syncs: usize,
    pub starts: usize,
    /// Faults by kind.
    pub faults: [usize; FaultKind::COUNT],
    pub log_failures: usize,
    /// Members that have refused to start on a corrupt directory.
    pub refused_starts: usize,
    /// Power cuts by what the member was doing, and by the next operation of its disk.
    pub power_cuts_by_phase: BTreeMap<String, usize>,
    pub snapshots: usize,
    pub diffs: usize,
    pub truncs: usize,
    pub snaps: usize,
    /// Trees that were freed before a load, and batches that were applied before UPTODATE.
    pub released_trees: usize,
    pub diff_batches: usize,
    /// Events of watches.
    pub watch_events: usize,
    /// Reads and watches that were compared with the history.
    pub reads: usize,
    pub checked_watches: usize,
    /// The cases of ClickHouse Keeper's dialect that were compared with the model.
    pub clickhouse_cases: ClickHouseCounts,
    /// Answered syncs, and connections that a client has closed because nothing came in.
    pub syncs: usize,
    pub client_timeouts: usize,
    /// Clients that a server has rejected since it had too many connections.
    pub rejected_connections: usize,
    /// Reads that had to show a write of their session.
    pub reads_after_writes: usize,
    /// Answers of members without a leader.
    pub read_only_replies: usize,
    /// Connections that were kept when a role had ended, and requests that were resubmitted to
    /// another leader.
    pub kept_connections: usize,
    pub resubmitted_requests: usize,
    /// Requests that have waited for their turn in a core.
    pub delayed_requests: usize,
    /// The experiments of the quiet phase, counted by kind.
    pub experiments: [usize; 12],
    /// Recoveries from faults whose time was checked.
    pub recoveries: usize,
    /// Connections that servers have closed, each for a permitted reason.
    pub disconnects: usize,
    /// Connections that were closed for the memory budget.
    pub evictions: usize,
    /// Throttled connections that were closed to find out whether their clients are alive.
    pub throttled_disconnects: usize,
    /// Expiries at which it was checked that the client had been disconnected.
    pub expiries: usize,
    pub reloads: ReloadCounts,
    /// A hash of everything that has happened. Two runs of one seed have the same.
    pub trace: u64,
}

/// The reloads of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReloadCounts {
    /// New processes that have started with a state.
    pub completed: usize,
    /// Those of them whose log continued behind the tree.
    pub with_unapplied_txns: usize,
    /// Catch-ups from the files in which the leader knew that it should avoid a snapshot.
    pub diff_requests: usize,
    /// Members that have not quiesced, and continued.
    pub refused: usize,
    /// New processes that have crashed while they loaded.
    pub crashed: usize,
    /// Adopted connections with a session, and their watched paths.
    pub connections: usize,
    pub watches: usize,
    /// Connections whose deadline has passed while the new process loaded.
    pub missed_deadlines: usize,
    /// Experiments in the quiet phase, and clients that were seen to notice nothing in them.
    pub rounds: usize,
    pub undisturbed_clients: usize,
}

impl std::ops::AddAssign for ReloadCounts {
    fn add_assign(&mut self, other: Self) {
        self.completed += other.completed;
        self.with_unapplied_txns += other.with_unapplied_txns;
        self.diff_requests += other.diff_requests;
        self.refused += other.refused;
        self.crashed += other.crashed;
        self.connections += other.connections;
        self.watches += other.watches;
        self.missed_deadlines += other.missed_deadlines;
        self.rounds += other.rounds;
        self.undisturbed_clients += other.undisturbed_clients;
    }
}

impl std::ops::AddAssign for ClusterReport {
    fn add_assign(&mut self, other: Self) {
        self.steps += other.steps;
        self.virtual_ms += other.virtual_ms;
        self.acknowledged += other.acknowledged;
        self.hierarchical_writes += other.hierarchical_writes;
        self.reconfigurations += other.reconfigurations;
        self.recreated_servers += other.recreated_servers;
        self.stuck_seeds.extend(other.stuck_seeds);
        self.file_replacements += other.file_replacements;
        self.leaders_established += other.leaders_established;
        self.learners_synced += other.learners_synced;
        self.observer_master_syncs += other.observer_master_syncs;
        self.starts += other.starts;
        for (sum, more) in self.faults.iter_mut().zip(other.faults) {
            *sum += more;
        }
        self.log_failures += other.log_failures;
        self.refused_starts += other.refused_starts;
        for (phase, count) in other.power_cuts_by_phase {
            *self.power_cuts_by_phase.entry(phase).or_default() += count;
        }
        self.snapshots += other.snapshots;
        self.diffs += other.diffs;
        self.truncs += other.truncs;
        self.snaps += other.snaps;
        self.released_trees += other.released_trees;
        self.diff_batches += other.diff_batches;
        self.watch_events += other.watch_events;
        self.reads += other.reads;
        self.checked_watches += other.checked_watches;
        self.clickhouse_cases += other.clickhouse_cases;
        self.syncs += other.syncs;
        self.client_timeouts += other.client_timeouts;
        self.rejected_connections += other.rejected_connections;
        self.reads_after_writes += other.reads_after_writes;
        self.read_only_replies += other.read_only_replies;
        self.kept_connections += other.kept_connections;
        self.resubmitted_requests += other.resubmitted_requests;
        self.delayed_requests += other.delayed_requests;
        self.expiries += other.expiries;
        self.reloads += other.reloads;
        self.recoveries += other.recoveries;
        self.disconnects += other.disconnects;
        self.evictions += other.evictions;
        self.throttled_disconnects += other.throttled_disconnects;
        for (sum, more) in self.experiments.iter_mut().zip(other.experiments) {
            *sum += more;
        }
        self.trace = self.trace.rotate_left(7) ^ other.trace;
    }
}

impl ClusterReport {
    /// Adds the counters of a member at its end.
    pub(super) fn add_member_counts(&mut self, member: &Member) {
        let (kept_connections, resubmitted_requests) = member.kept_and_resubmitted();
        self.kept_connections += kept_connections as usize;
        self.resubmitted_requests += resubmitted_requests as usize;
        self.delayed_requests += member.delayed_requests() as usize;
    }

    /// Returns the names and numbers for the report.
    pub fn rows(&self) -> Vec<(String, u64)> {
        let numbers = [
            ("simulated ms", self.virtual_ms),
            ("steps", self.steps as u64),
            ("acknowledged writes", self.acknowledged as u64),
            ("decided by groups", self.hierarchical_writes as u64),
            ("reads compared", self.reads as u64),
            ("watches compared", self.checked_watches as u64),
            ("events", self.watch_events as u64),
            ("trees released", self.released_trees as u64),
            ("DIFF batches", self.diff_batches as u64),
            ("syncs", self.syncs as u64),
            ("clients turned away", self.rejected_connections as u64),
            ("reads behind own writes", self.reads_after_writes as u64),
            ("answers without a leader", self.read_only_replies as u64),
            ("connections kept", self.kept_connections as u64),
            ("requests handed on", self.resubmitted_requests as u64),
            ("requests that waited for their turn", self.delayed_requests as u64),
            ("quiet: pauses", self.experiments[0] as u64),
            ("quiet: standstills", self.experiments[1] as u64),
            ("quiet: bad links", self.experiments[2] as u64),
            ("quiet: silent leaders", self.experiments[3] as u64),
            ("quiet: hand-overs", self.experiments[4] as u64),
            ("quiet: partitions", self.experiments[5] as u64),
            ("quiet: heavy writes", self.experiments[6] as u64),
            ("quiet: short outages", self.experiments[7] as u64),
            ("quiet: recurring pauses", self.experiments[8] as u64),
            ("quiet: blocked ports", self.experiments[9] as u64),
            ("quiet: repeated transfers", self.experiments[10] as u64),
            ("quiet: slow links", self.experiments[11] as u64),
            ("timed recoveries", self.recoveries as u64),
            ("permitted disconnects", self.disconnects as u64),
            ("disconnects for memory", self.evictions as u64),
            ("disconnects under rate limits", self.throttled_disconnects as u64),
            ("quiet: reloads", self.reloads.rounds as u64),
            ("quiet: clients that noticed no reload", self.reloads.undisturbed_clients as u64),
            ("reloads", self.reloads.completed as u64),
            ("reloads with a tail", self.reloads.with_unapplied_txns as u64),
            ("reloads that asked for a long DIFF", self.reloads.diff_requests as u64),
            ("reloads refused", self.reloads.refused as u64),
            ("crashes in a reload", self.reloads.crashed as u64),
            ("connections adopted", self.reloads.connections as u64),
            ("watches adopted", self.reloads.watches as u64),
            ("connections closed while loading", self.reloads.missed_deadlines as u64),
            ("expiries checked", self.expiries as u64),
            ("configurations", self.reconfigurations as u64),
            ("servers made new", self.recreated_servers as u64),
            ("stuck in a change", self.stuck_seeds.len() as u64),
            ("members given other files", self.file_replacements as u64),
            ("leaders", self.leaders_established as u64),
            ("learners", self.learners_synced as u64),
            ("observers fed by followers", self.observer_master_syncs as u64),
            ("starts", self.starts as u64),
            ("snapshots", self.snapshots as u64),
            ("from files: DIFF", self.diffs as u64),
            ("from files: TRUNC", self.truncs as u64),
            ("from files: SNAP", self.snaps as u64),
            ("failed logs", self.log_failures as u64),
            ("refused to start", self.refused_starts as u64),
        ];

        let numbers = numbers.map(|(name, number)| (name.to_owned(), number));
        let faults = FaultKind::ALL
            .iter()
            .zip(self.faults)
            .map(|((_, name, ..), count)| ((*name).to_owned(), count as u64));
        let phases = self
            .power_cuts_by_phase
            .iter()
            .map(|(phase, count)| (format!("power gone: {phase}"), *count as u64));
        let clickhouse_cases =
            self.clickhouse_cases.rows().map(|(case, n)| (format!("dialect: {case}"), n as u64));

        numbers.into_iter().chain(clickhouse_cases).chain(faults).chain(phases).collect()
    }
}
