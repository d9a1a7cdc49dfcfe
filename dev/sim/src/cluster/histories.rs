//! Exchanged files: directories from an earlier moment, another member or another ensemble, and
//! missing ones.
//!
//! Only one member at a time has such files, and the others have a quorum without it. So nothing
//! that was acknowledged may be lost, and members that serve are equal.

use super::*;
use oxkeeper_store::disk::Disk;

/// The steps of another ensemble.
const OTHER_LIFE: usize = 400;

/// A change of a member's files by an operator, a script or a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    /// Everything is removed.
    Emptied,
    /// The whole directory is an earlier copy.
    Older,
    /// Logs and snapshots are an earlier copy, beside today's epochs.
    OlderHistory,
    /// The files are those of the server with the same number in another ensemble.
    Foreign,
    /// The files are those of another member.
    Borrowed,
    /// The logs are removed.
    WithoutLogs,
    /// Logs and snapshots are removed while the member runs.
    Vanished,
}

const CHANGES: [Change; 7] = [
    Change::Emptied,
    Change::Older,
    Change::OlderHistory,
    Change::Foreign,
    Change::Borrowed,
    Change::WithoutLogs,
    Change::Vanished,
];

pub(super) fn is_history(name: &str) -> bool {
    name.starts_with("log.") || name.starts_with("snapshot.")
}

/// Returns the files of a member, as in a copy.
pub(super) fn files(disk: &SimDisk) -> Vec<(String, Vec<u8>)> {
    let read = |directory: &Path, name: &str| {
        Some((name.to_owned(), disk.read(&directory.join(name)).ok()?))
    };
    let of = |directory: PathBuf| {
        let entries = disk.list(&directory).unwrap_or_default().into_iter();
        entries.filter_map(|entry| read(&directory, &entry.name)).collect::<Vec<_>>()
    };
    layout::of_history(disk).into_iter().flat_map(of).collect()
}

pub(super) fn remove(disk: &SimDisk, which: impl Fn(&str) -> bool) {
    for directory in layout::of_history(disk) {
        for entry in disk.list(&directory).unwrap_or_default() {
            if which(&entry.name) {
                let _ = disk.remove(&directory.join(&entry.name));
            }
        }
        let _ = disk.sync_directory(&directory);
    }
}

pub(super) fn put(disk: &SimDisk, files: &[(String, Vec<u8>)], which: impl Fn(&str) -> bool) {
    files
        .iter()
        .filter(|(name, _)| which(name))
        .for_each(|(name, bytes)| disk.put(&layout::path_of(disk, name), bytes));
}

/// The highest epoch that a member has promised to a leader.
fn promised_epoch(disk: &SimDisk) -> i64 {
    let bytes = disk.read(&layout::path_of(disk, "acceptedEpoch")).unwrap_or_default();
    String::from_utf8_lossy(&bytes).trim().parse().unwrap_or(0)
}

/// Returns whether a given-up history is still there (`given-up-is-kept`).
pub(super) fn has_set_aside(disk: &SimDisk) -> bool {
    files(disk).iter().any(|(name, _)| name.starts_with("oxkeeper.aside."))
}

impl Cluster {
    /// Exchanges the files of a member, if the ensemble can do without it for long enough.
    pub(super) fn change_files(&mut self, host: usize, chance: &mut Random) {
        if !self.is_sound(host) || !self.is_settled(None) {
            return;
        }
        if self.scenario.deletes_live_files {
            return self.delete_live_files(host, chance);
        }
        if chance.one_in(4) {
            return self.begin_to_forget(host);
        }
        self.exchange_files(host, CHANGES[chance.below(CHANGES.len() as u64) as usize], chance);
    }

    /// Returns whether no other member has lost anything, and the others have a quorum.
    pub(super) fn is_sound(&self, host: usize) -> bool {
        // If its files are removed, its first zoo.cfg may count again. By that it would lead alone.
        if self.sole_voter == Some(host) && self.options.reconfig_enabled {
            return false;
        }
        let is_odd = |host: &Host| host.is_lost || host.is_rotten || host.is_bare;
        // An emptied member and one without a history would form a new ensemble, since nobody can
        // tell them from two first starts. Beside a member with a gap an operator waits.
        let is_less = |other: &Host| {
            let is_new = |(_, bytes): &(String, Vec<u8>)| {
                String::from_utf8_lossy(bytes).contains("standing new")
            };
            // Java does not mark servers that have never caught up with a leader.
            other.javas_life.iter().flatten().any(is_new)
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
        let are_less = voters.into_iter().any(|other| is_less(&self.hosts[other]));
        !(are_less || self.hosts.iter().any(is_odd) || self.oracle_favours.is_some())
            && self.can_spare(host)
    }

    /// Returns whether the member was stopped for it.
    pub(super) fn exchange_files(
        &mut self,
        host: usize,
        change: Change,
        chance: &mut Random,
    ) -> bool {
        let disk = self.hosts[host].disk.clone();
        trace!("{host}: its files are changed: {change:?}");
        if change == Change::Vanished {
            self.delete_live_files(host, chance);
            return false;
        }
        let source = match change {
            Change::Older | Change::OlderHistory => self.hosts[host].archive.as_ref().map(files),
            Change::Foreign => Some(of_another_ensemble(host, chance)),
            Change::Borrowed => Some(files(&self.hosts[(host + 1) % self.hosts.len()].disk)),
            Change::Emptied | Change::WithoutLogs | Change::Vanished => Some(Vec::new()),
        };
        let Some(source) = source else { return false };
        let is_ready = match change {
            // The member counts as complete and has forgotten promises and writes, so all others
            // must remember them.
            Change::Older => self.all_others_hold(host),
            // A member that holds nothing as committed accepts any history, and Java's server any
            // whose zxids fit.
            Change::Foreign => {
                let is_known = self.all_others_hold(host)
                    && self.oracle.last_committed() > Zxid::ZERO
                    && !source.is_empty();
                is_known && self.hosts.iter().all(|host| host.javas_life.is_none())
            }
            // Transactions that it has acknowledged but not seen committed are not missed.
            Change::OlderHistory | Change::WithoutLogs => self.knows_its_end(host),
            // A new server has forgotten its promises. Where nobody else in a quorum knows the
            // epoch, the one that does stays outside.
            Change::Emptied | Change::Borrowed => self.all_others_promised(host),
            _ => true,
        };
        if !is_ready {
            return false;
        }
        // The server is stopped before: after a crash it may hold more than it has recorded.
        let is_written = self.hosts[host].member.as_ref().is_some_and(Member::remember);
        if !is_written && matches!(change, Change::OlderHistory | Change::WithoutLogs) {
            return false;
        }
        self.end(host, None);
        match change {
            Change::OlderHistory => {
                remove(&disk, is_history);
                put(&disk, &source, is_history);
            }
            Change::WithoutLogs => remove(&disk, |name| name.starts_with("log.")),
            _ => {
                remove(&disk, |_| true);
                put(&disk, &source, |_| true);
            }
        }
        disk.set_capacity(None);
        let host_state = &mut self.hosts[host];
        (host_state.is_full, host_state.is_lost, host_state.is_stranger) =
            (false, true, change == Change::Foreign);
        host_state.is_odd = true;
        host_state.tidied_at_step = self.report.steps + 600;
        self.oracle.exchanged(host);
        self.report.exchanged += 1;
        true
    }

    /// Deletes files of a running member. It notices at its next check, or at once with a power
    /// cut during or after the repair.
    fn delete_live_files(&mut self, host: usize, chance: &mut Random) {
        if !self.knows_its_end(host) {
            return;
        }
        let deletes_all = chance.one_in(2) && self.all_others_promised(host);
        let Host { member: Some(member), disk, is_bare, .. } = &mut self.hosts[host] else {
            return;
        };
        if !member.remember() {
            return;
        }
        remove(disk, |name| deletes_all || is_history(name));
        member.repairs.is_reported = false;
        *is_bare = true;
        if chance.one_in(2) {
            disk.stop_before(chance.below(60));
            member.repair_files();
            member.moment = if member.repairs.is_reported { "after a repair" } else { "repair" };
            self.end(host, Some(chance.bits()));
        }
    }

    /// Returns whether a member has seen everything committed that it has logged.
    fn knows_its_end(&self, host: usize) -> bool {
        let Host { member: Some(member), javas_life: None, .. } = &self.hosts[host] else {
            return false;
        };
        member
            .peer()
            .to_remember()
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
    fn all_others_hold(&self, host: usize) -> bool {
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
                && self.oracle.holds_all(other)
                && promised_epoch(&self.hosts[other].disk) >= promised
        })
    }

    /// Makes a copy of a member's files now and then, and lets an operator move the files of a
    /// refused member aside, as its log says.
    pub(super) fn maintain_files(&mut self) {
        if self.faults.of(FaultKind::Files) == 0 {
            return;
        }
        if self.random.one_in(400) {
            let host = self.some_host();
            let state = &mut self.hosts[host];
            if !(state.is_lost || state.is_rotten || state.is_bare) {
                state.archive = Some(state.disk.fork());
            }
        }
        for host in 0..self.hosts.len() {
            if self.hosts[host].is_stranger && self.report.steps >= self.hosts[host].tidied_at_step
            {
                self.end(host, None);
                self.empty(host);
            }
        }
    }
}

/// Returns the files of the server with this number in another ensemble.
fn of_another_ensemble(host: usize, chance: &mut Random) -> Vec<(String, Vec<u8>)> {
    let mut faults = ClusterFaults::default();
    faults.0[FaultKind::Blackout as usize] = 60 + chance.below(200);
    let mut other = Cluster::of(Scenario {
        faults: Some(faults),
        is_first: true,
        ..Scenario::new(chance.bits())
    });
    other.live(OTHER_LIFE);
    if other.oracle.begins_late() {
        // Without a transaction the files would not identify that ensemble.
        return Vec::new();
    }
    let host = host % other.hosts.len();
    other.end(host, None);
    files(&other.hosts[host].disk)
}
