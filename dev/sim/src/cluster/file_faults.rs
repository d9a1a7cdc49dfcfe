//! Deletes a member's data files, or replaces them with an older copy, another member's or another
//! ensemble's.
//!
//! Only one member is affected at a time, and the others have a quorum without it. So no
//! acknowledged write may be lost, and all serving members must agree.

use super::*;
use oxkeeper_store::disk::Disk;
use oxkeeper_store::format::epoch_record::EpochRecord;

/// The steps of another ensemble.
const FOREIGN_ENSEMBLE_STEPS: usize = 400;

/// A change of a member's files by an operator, a script or a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FileFault {
    /// Everything is removed.
    Emptied,
    /// The whole directory is an earlier copy.
    Older,
    /// Logs and snapshots are an earlier copy, beside today's epochs.
    OlderHistory,
    /// The files are those of the server with the same number in another ensemble.
    Foreign,
    /// The files are those of another member.
    FromOtherMember,
    /// The logs are removed.
    WithoutLogs,
    /// Logs and snapshots are removed while the member runs.
    DeletedWhileRunning,
}

const FILE_FAULTS: [FileFault; 7] = [
    FileFault::Emptied,
    FileFault::Older,
    FileFault::OlderHistory,
    FileFault::Foreign,
    FileFault::FromOtherMember,
    FileFault::WithoutLogs,
    FileFault::DeletedWhileRunning,
];

pub(super) fn is_log_or_snapshot(name: &str) -> bool {
    name.starts_with("log.") || name.starts_with("snapshot.")
}

/// Returns the files of a member, as in a copy.
pub(super) fn read_files(disk: &SimDisk) -> Vec<(String, Vec<u8>)> {
    let read = |directory: &Path, name: &str| {
        Some((name.to_owned(), disk.read(&directory.join(name)).ok()?))
    };
    let of = |directory: PathBuf| {
        let entries = disk.list(&directory).unwrap_or_default().into_iter();
        entries.filter_map(|entry| read(&directory, &entry.name)).collect::<Vec<_>>()
    };
    layout::data_directories(disk).into_iter().flat_map(of).collect()
}

/// Returns the names of the removed files.
pub(super) fn remove_files(disk: &SimDisk, filter: impl Fn(&str) -> bool) -> Vec<String> {
    let mut names = Vec::new();
    for directory in layout::data_directories(disk) {
        for entry in disk.list(&directory).unwrap_or_default() {
            if filter(&entry.name) {
                let _ = disk.remove(&directory.join(&entry.name));
                names.push(entry.name);
            }
        }
        let _ = disk.sync_directory(&directory);
    }
    names
}

pub(super) fn put_files(
    disk: &SimDisk,
    files: &[(String, Vec<u8>)],
    filter: impl Fn(&str) -> bool,
) {
    for (name, bytes) in files.iter().filter(|(name, _)| filter(name)) {
        disk.put(&layout::path_of(disk, name), bytes);
    }
}

/// The highest epoch that a member has promised to a leader.
pub(super) fn promised_epoch(disk: &SimDisk) -> i64 {
    let bytes = disk.read(&layout::path_of(disk, "acceptedEpoch")).unwrap_or_default();
    String::from_utf8_lossy(&bytes).trim().parse().unwrap_or(0)
}

/// Returns the highest epoch in the epoch files and the record; `None` if `acceptedEpoch` contains
/// no number.
pub(super) fn highest_epoch_in_files(disk: &SimDisk) -> Option<i64> {
    let read = |name: &str| disk.read(&layout::path_of(disk, name)).unwrap_or_default();
    let number = |name: &str| String::from_utf8_lossy(&read(name)).trim().parse::<i64>().ok();

    let accepted = number("acceptedEpoch")?;
    let recorded = EpochRecord::parse(&read("oxkeeper.epochs")).map(|record| record.accepted);
    Some(accepted).max(number("currentEpoch")).max(recorded)
}

/// Returns whether a given-up history is still there (`replaced-data-is-kept`).
pub(super) fn has_set_aside_files(disk: &SimDisk) -> bool {
    read_files(disk).iter().any(|(name, _)| name.starts_with("oxkeeper.aside."))
}

impl Cluster {
    /// Replaces the files of a member, if the ensemble can do without it for long enough.
    pub(super) fn inject_file_fault(&mut self, host: usize, random: &mut Random) {
        if !self.may_lose_files(host) || !self.is_config_settled(None) {
            return;
        }
        if self.scenario.deletes_live_files {
            return self.delete_live_files(host, random);
        }
        if random.one_in(4) {
            return self.begin_data_loss(host);
        }
        self.replace_files(
            host,
            FILE_FAULTS[random.below(FILE_FAULTS.len() as u64) as usize],
            random,
        );
    }

    /// Returns whether no other member has lost anything, and the others have a quorum.
    pub(super) fn may_lose_files(&self, host: usize) -> bool {
        // If its files are removed, its first zoo.cfg may count again. By that it would lead alone.
        if self.sole_voter == Some(host) && self.options.reconfig_enabled {
            return false;
        }

        let has_bad_files =
            |host: &Host| host.has_lost_data || host.is_corrupt || host.has_deleted_files;
        // An emptied member and one without a history would form a new ensemble, since nobody can
        // tell them from two first starts. Beside a member with a gap an operator waits.
        let is_incomplete = |other: &Host| {
            let is_new = |(_, bytes): &(String, Vec<u8>)| {
                String::from_utf8_lossy(bytes).contains("standing new")
            };
            // Java does not mark servers that have never caught up with a leader.
            other.java_mode.iter().flatten().any(is_new)
                || other
                    .member
                    .as_ref()
                    .is_none_or(|member| member.peer().standing() != Standing::Whole)
        };

        let voters = self
            .oracle
            .config()
            .voters()
            .map(|sid| sid.0 as usize - 1)
            .filter(|other| *other != host);
        let any_is_incomplete = voters.into_iter().any(|other| is_incomplete(&self.hosts[other]));
        !(any_is_incomplete || self.hosts.iter().any(has_bad_files) || self.oracle_voter.is_some())
            && self.has_quorum_without(host)
    }

    /// Applies a file fault if the ensemble can survive it. Returns whether it stopped the member.
    pub(super) fn replace_files(
        &mut self,
        host: usize,
        fault: FileFault,
        random: &mut Random,
    ) -> bool {
        let disk = self.hosts[host].disk.clone();
        trace!("{host}: its files are changed: {fault:?}");
        if fault == FileFault::DeletedWhileRunning {
            self.delete_live_files(host, random);
            return false;
        }

        let source = match fault {
            FileFault::Older | FileFault::OlderHistory => {
                self.hosts[host].archive.as_ref().map(read_files)
            }
            FileFault::Foreign => Some(foreign_files(host, random)),
            FileFault::FromOtherMember => {
                Some(read_files(&self.hosts[(host + 1) % self.hosts.len()].disk))
            }
            FileFault::Emptied | FileFault::WithoutLogs | FileFault::DeletedWhileRunning => {
                Some(Vec::new())
            }
        };
        let Some(source) = source else { return false };

        if !self.can_survive(host, fault, &source) {
            return false;
        }

        // The server is stopped before: after a crash it may hold more than it has recorded.
        let is_written = self.hosts[host].member.as_ref().is_some_and(Member::record_last_commit);
        if !is_written && matches!(fault, FileFault::OlderHistory | FileFault::WithoutLogs) {
            return false;
        }
        self.stop_server(host, None);

        let is_replaced = |name: &str| match fault {
            FileFault::OlderHistory => is_log_or_snapshot(name),
            FileFault::WithoutLogs => name.starts_with("log."),
            _ => true,
        };
        let mut names = remove_files(&disk, is_replaced);
        put_files(&disk, &source, is_replaced);
        names.extend(source.into_iter().map(|(name, _)| name).filter(|name| is_replaced(name)));
        disk.set_capacity(None);

        let host_state = &mut self.hosts[host];
        host_state.is_full = false;
        host_state.has_lost_data = true;
        host_state.has_foreign_files = fault == FileFault::Foreign;
        host_state.has_replaced_files = true;
        host_state.replaced_files = names;
        host_state.wipe_at_step = self.report[Counter::Steps] + 600;
        self.oracle.note_files_replaced(host);
        self.report[Counter::FileReplacements] += 1;
        true
    }

    /// Returns whether no acknowledged write is lost if a member's files become `source`.
    fn can_survive(&self, host: usize, fault: FileFault, source: &[(String, Vec<u8>)]) -> bool {
        match fault {
            // The member counts as complete and has forgotten promises and writes, so all others
            // must remember them.
            FileFault::Older => self.all_others_are_current(host),
            // A member that holds nothing as committed accepts any history, and Java's server any
            // whose zxids fit.
            FileFault::Foreign => {
                let is_known = self.all_others_are_current(host)
                    && self.oracle.last_committed() > Zxid::ZERO
                    && !source.is_empty();
                is_known && self.hosts.iter().all(|host| host.java_mode.is_none())
            }
            // Transactions that it has acknowledged but not seen committed are not missed.
            FileFault::OlderHistory | FileFault::WithoutLogs => self.is_log_committed(host),
            // A new server has forgotten its promises. Where nobody else in a quorum knows the
            // epoch, the one that does cannot join.
            FileFault::Emptied | FileFault::FromOtherMember => self.all_others_promised(host),
            _ => true,
        }
    }

    /// Deletes files of a running member. It notices at its next check, or at once with a power
    /// cut during or after the repair.
    fn delete_live_files(&mut self, host: usize, random: &mut Random) {
        if !self.is_log_committed(host) {
            return;
        }

        let deletes_all = random.one_in(2) && self.all_others_promised(host);
        let Host { member: Some(member), disk, has_deleted_files, replaced_files, .. } =
            &mut self.hosts[host]
        else {
            return;
        };
        if !member.record_last_commit() {
            return;
        }

        *replaced_files = remove_files(disk, |name| deletes_all || is_log_or_snapshot(name));
        member.repairs.is_reported = false;
        *has_deleted_files = true;

        if random.one_in(2) {
            disk.cut_power_before(random.below(60));
            member.repair_files();
            member.phase = if member.repairs.is_reported { "after a repair" } else { "repair" };
            self.stop_server(host, Some(random.bits()));
        }
    }

    /// Returns whether a member has seen everything committed that it has logged.
    fn is_log_committed(&self, host: usize) -> bool {
        let Host { member: Some(member), java_mode: None, .. } = &self.hosts[host] else {
            return false;
        };
        member
            .peer()
            .milestones_to_persist()
            .is_some_and(|(committed, _)| committed.zxid == member.peer().last_logged())
    }

    /// Returns whether every other voter has promised the epochs that this member has.
    fn all_others_promised(&self, host: usize) -> bool {
        let promised = promised_epoch(&self.hosts[host].disk);
        let others = self
            .oracle
            .config()
            .voters()
            .map(|sid| sid.0 as usize - 1)
            .filter(|other| *other != host);
        others.into_iter().all(|other| promised_epoch(&self.hosts[other].disk) >= promised)
    }

    /// Returns whether every other member serves, and has everything committed and the epoch that
    /// this one has promised, durably.
    fn all_others_are_current(&self, host: usize) -> bool {
        let promised = promised_epoch(&self.hosts[host].disk);
        let others = self
            .oracle
            .config()
            .members
            .keys()
            .map(|sid| sid.0 as usize - 1)
            .filter(|other| *other != host);
        others.into_iter().all(|other| {
            let serves = self.hosts[other].member.as_ref().is_some_and(|member| member.is_serving);
            serves
                && self.oracle.has_all_commits(other)
                && promised_epoch(&self.hosts[other].disk) >= promised
        })
    }

    /// Makes a copy of a member's files now and then, and lets an operator move the files of a
    /// refused member aside, as its log says.
    pub(super) fn run_operator_tasks(&mut self) {
        if self.faults.mean_interval(FaultKind::FileReplacement) == 0 {
            return;
        }
        if self.random.one_in(400) {
            let host = self.random_host();
            let state = &mut self.hosts[host];
            if !(state.has_lost_data || state.is_corrupt || state.has_deleted_files) {
                state.archive = Some(state.disk.fork());
            }
        }

        for host in 0..self.hosts.len() {
            if self.hosts[host].has_foreign_files
                && self.report[Counter::Steps] >= self.hosts[host].wipe_at_step
            {
                self.stop_server(host, None);
                self.wipe_data(host);
            }
        }
    }
}

/// Returns the files of the server with this number in another ensemble.
fn foreign_files(host: usize, random: &mut Random) -> Vec<(String, Vec<u8>)> {
    let mut faults = ClusterFaults::default();
    faults.0[FaultKind::PowerCutAll as usize] = 60 + random.below(200);
    let mut other = Cluster::from_scenario(Scenario {
        faults: Some(faults),
        starts_empty: true,
        ..Scenario::new(random.bits())
    });
    other.run_steps(FOREIGN_ENSEMBLE_STEPS);

    if other.oracle.has_nonzero_origin() {
        // Without a transaction the files would not identify that ensemble.
        return Vec::new();
    }
    let host = host % other.hosts.len();
    other.stop_server(host, None);
    read_files(&other.hosts[host].disk)
}
