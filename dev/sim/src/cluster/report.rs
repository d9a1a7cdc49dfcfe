//! The statistics of runs.

use crate::faults::FaultKind;
use crate::member::Member;
use crate::model::KeeperCounts;
use std::collections::BTreeMap;

/// The statistics of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterReport {
    pub steps: usize,
    pub virtual_ms: u64,
    pub acknowledged: usize,
    /// Writes that groups and weights have decided.
    pub by_groups: usize,
    /// Committed configurations.
    pub reconfigurations: usize,
    /// Servers that were emptied after they had left.
    pub replaced: usize,
    /// The seeds of runs that have ended without a leader, because of the known limit of
    /// reconfigurations.
    pub stuck: Vec<u64>,
    /// Members whose files were exchanged.
    pub exchanged: usize,
    pub leads: usize,
    pub follows: usize,
    /// Observers that have caught up with a follower.
    pub fed: usize,
    pub starts: usize,
    /// Faults by kind.
    pub faults: [usize; FaultKind::COUNT],
    pub failed_logs: usize,
    /// Members that have refused to start on a damaged directory.
    pub refused: usize,
    /// Power cuts by what the member was doing, and by the next operation of its disk.
    pub power_gone: BTreeMap<String, usize>,
    pub snapshots: usize,
    pub diffs: usize,
    pub truncs: usize,
    pub snaps: usize,
    /// Events of watches.
    pub watches: usize,
    /// Reads and watches that were compared with the history.
    pub reads: usize,
    pub watched: usize,
    /// The cases of ClickHouse Keeper's dialect that were compared with the model.
    pub keeper: KeeperCounts,
    /// Answered syncs, and connections that a client has closed because nothing came in.
    pub syncs: usize,
    pub silences: usize,
    /// Clients that a server has rejected since it had too many connections.
    pub shut_out: usize,
    /// Reads that had to show a write of their session.
    pub behind_writes: usize,
    /// Answers of members without a leader.
    pub read_only: usize,
    /// Connections that were kept when a role had ended, and requests that were handed on to
    /// another leader.
    pub kept: usize,
    pub handed_on: usize,
    /// Requests that have waited for their turn in a core.
    pub delayed: usize,
    /// Observations after the recovery: a pause, a standstill, a bad link, a silent leader, a
    /// hand-over.
    pub experiments: [usize; 11],
    /// Recoveries from faults whose time was checked.
    pub recoveries: usize,
    /// Connections that servers have closed, each for a permitted reason.
    pub disconnects: usize,
    /// Connections that were closed for the memory budget.
    pub evictions: usize,
    /// Throttled connections that were closed to find out whether their clients are alive.
    pub unverifiable: usize,
    /// Expiries at which it was checked that the client had been told.
    pub expiries: usize,
    pub reloads: ReloadCounts,
    /// A hash of everything that has happened. Two runs of one seed have the same.
    pub trace: u64,
}

/// The reloads of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReloadCounts {
    /// New processes that have started with a state.
    pub done: usize,
    /// Those of them whose log went on behind the tree.
    pub tails: usize,
    /// Catch-ups from the files in which the leader knew that it should avoid a snapshot.
    pub diffs_wanted: usize,
    /// Members that have not come to rest, and went on.
    pub refused: usize,
    /// New processes that have crashed while they loaded.
    pub crashed: usize,
    /// Adopted connections with a session, and their watched paths.
    pub connections: usize,
    pub watches: usize,
    /// Connections whose deadline has passed while the new process loaded.
    pub late: usize,
    /// Experiments in the quiet time, and clients that were seen to notice nothing in them.
    pub rounds: usize,
    pub unnoticed: usize,
}

impl std::ops::AddAssign for ReloadCounts {
    fn add_assign(&mut self, other: Self) {
        self.done += other.done;
        self.tails += other.tails;
        self.diffs_wanted += other.diffs_wanted;
        self.refused += other.refused;
        self.crashed += other.crashed;
        self.connections += other.connections;
        self.watches += other.watches;
        self.late += other.late;
        self.rounds += other.rounds;
        self.unnoticed += other.unnoticed;
    }
}

impl std::ops::AddAssign for ClusterReport {
    fn add_assign(&mut self, other: Self) {
        self.steps += other.steps;
        self.virtual_ms += other.virtual_ms;
        self.acknowledged += other.acknowledged;
        self.by_groups += other.by_groups;
        self.reconfigurations += other.reconfigurations;
        self.replaced += other.replaced;
        self.stuck.extend(other.stuck);
        self.exchanged += other.exchanged;
        self.leads += other.leads;
        self.follows += other.follows;
        self.fed += other.fed;
        self.starts += other.starts;
        self.faults.iter_mut().zip(other.faults).for_each(|(sum, more)| *sum += more);
        self.failed_logs += other.failed_logs;
        self.refused += other.refused;
        for (moment, count) in other.power_gone {
            *self.power_gone.entry(moment).or_default() += count;
        }
        self.snapshots += other.snapshots;
        self.diffs += other.diffs;
        self.truncs += other.truncs;
        self.snaps += other.snaps;
        self.watches += other.watches;
        self.reads += other.reads;
        self.watched += other.watched;
        self.keeper += other.keeper;
        self.syncs += other.syncs;
        self.silences += other.silences;
        self.shut_out += other.shut_out;
        self.behind_writes += other.behind_writes;
        self.read_only += other.read_only;
        self.kept += other.kept;
        self.handed_on += other.handed_on;
        self.delayed += other.delayed;
        self.expiries += other.expiries;
        self.reloads += other.reloads;
        self.recoveries += other.recoveries;
        self.disconnects += other.disconnects;
        self.evictions += other.evictions;
        self.unverifiable += other.unverifiable;
        self.experiments.iter_mut().zip(other.experiments).for_each(|(sum, more)| *sum += more);
        self.trace = self.trace.rotate_left(7) ^ other.trace;
    }
}

impl ClusterReport {
    /// Adds the counters of a member at its end.
    pub(super) fn count_clients(&mut self, member: &Member) {
        let (kept, handed_on) = member.kept_and_handed_on();
        self.kept += kept as usize;
        self.handed_on += handed_on as usize;
        self.delayed += member.delayed() as usize;
    }

    /// Returns the names and numbers for the report.
    pub fn rows(&self) -> Vec<(String, u64)> {
        let numbers = [
            ("simulated ms", self.virtual_ms),
            ("steps", self.steps as u64),
            ("acknowledged writes", self.acknowledged as u64),
            ("decided by groups", self.by_groups as u64),
            ("reads compared", self.reads as u64),
            ("watches compared", self.watched as u64),
            ("events", self.watches as u64),
            ("syncs", self.syncs as u64),
            ("clients turned away", self.shut_out as u64),
            ("reads behind own writes", self.behind_writes as u64),
            ("answers without a leader", self.read_only as u64),
            ("connections kept", self.kept as u64),
            ("requests handed on", self.handed_on as u64),
            ("requests that waited for their turn", self.delayed as u64),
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
            ("timed recoveries", self.recoveries as u64),
            ("permitted disconnects", self.disconnects as u64),
            ("disconnects for memory", self.evictions as u64),
            ("disconnects under rate limits", self.unverifiable as u64),
            ("quiet: reloads", self.reloads.rounds as u64),
            ("quiet: clients that noticed no reload", self.reloads.unnoticed as u64),
            ("reloads", self.reloads.done as u64),
            ("reloads with a tail", self.reloads.tails as u64),
            ("reloads that asked for a long DIFF", self.reloads.diffs_wanted as u64),
            ("reloads refused", self.reloads.refused as u64),
            ("crashes in a reload", self.reloads.crashed as u64),
            ("connections adopted", self.reloads.connections as u64),
            ("watches adopted", self.reloads.watches as u64),
            ("connections closed while loading", self.reloads.late as u64),
            ("expiries checked", self.expiries as u64),
            ("configurations", self.reconfigurations as u64),
            ("servers made new", self.replaced as u64),
            ("stuck in a change", self.stuck.len() as u64),
            ("members given other files", self.exchanged as u64),
            ("leaders", self.leads as u64),
            ("learners", self.follows as u64),
            ("observers fed by followers", self.fed as u64),
            ("starts", self.starts as u64),
            ("snapshots", self.snapshots as u64),
            ("from files: DIFF", self.diffs as u64),
            ("from files: TRUNC", self.truncs as u64),
            ("from files: SNAP", self.snaps as u64),
            ("failed logs", self.failed_logs as u64),
            ("refused to start", self.refused as u64),
        ];
        let numbers = numbers.map(|(name, number)| (name.to_owned(), number));
        let faults = FaultKind::ALL
            .iter()
            .zip(self.faults)
            .map(|((_, name, ..), count)| ((*name).to_owned(), count as u64));
        let moments = self
            .power_gone
            .iter()
            .map(|(moment, count)| (format!("power gone: {moment}"), *count as u64));
        let keeper = self.keeper.rows().map(|(case, n)| (format!("dialect: {case}"), n as u64));
        numbers.into_iter().chain(keeper).chain(faults).chain(moments).collect()
    }
}
