//! Runs `oxkeeper discard` and `oxkeeper restore` at random moments of a run with faults, and cuts
//! the power during both.
//!
//! A run discards single members, and then perhaps so many that the ensemble must wait. It ends with
//! a rebuild from any member that has data, on old and new machines, which start in any order.

use super::file_faults::{promised_epoch, read_files, remove_files};
use super::*;
use crate::start::Recovery;
use oxkeeper_ledger::Started;
use oxkeeper_proto::{Bump, RestoreMarker};
use oxkeeper_store::names::{self, Compression};
use oxkeeper_store::store::adopt::replace_history;
use oxkeeper_store::store::discard::{Remains, discard};
use oxkeeper_store::store::restore::prepare;
use std::io;

/// The most steps between two commands.
const MAX_PAUSE_STEPS: u64 = 1500;
const DISCARD_ATTEMPTS: usize = 4;
/// How long the members are watched while too few have data, after each of their starts.
const WATCH_MS: u64 = 20_000;
/// The most time between the first and the last start of a rebuild.
const MAX_START_DELAY_MS: u64 = 120_000;
/// More than the disk operations of either command.
const MAX_OPERATIONS: u64 = 120;

/// The state from which an ensemble is rebuilt.
struct Source {
    snapshot: Vec<u8>,
    marker: RestoreMarker,
    history: BTreeMap<Zxid, Bytes>,
    origin: Zxid,
}

impl Cluster {
    /// Runs the commands of one seed, and returns the number of discards.
    ///
    /// # Panics
    /// At the first violation.
    pub fn discard_and_rebuild(seed: u64) -> usize {
        let mut old = Self::without_other_repairs(seed);
        let mut discards = 0;
        for _ in 0..DISCARD_ATTEMPTS {
            let steps = old.random.below(MAX_PAUSE_STEPS);
            old.run_steps(steps as usize);
            let host = old.random_host();
            if old.may_lose_files(host) {
                old.discard(host);
                discards += 1;
            }
        }

        let steps = old.random.below(MAX_PAUSE_STEPS);
        old.run_steps(steps as usize);
        old.clear_faults();
        for host in 0..old.hosts.len() {
            let power_cut = Some(old.random.bits());
            old.stop_server(host, power_cut);
        }

        let has_lost_data = |host: &Host| host.has_lost_data;
        let Some((survivor, source)) = old.choose_source() else { return discards };
        let may_lead_alone = old.sole_voter.is_some() || old.oracle_voter.is_some();
        if !may_lead_alone && !old.hosts.iter().any(has_lost_data) && old.random.one_in(2) {
            old.expect_no_leader_beside(survivor);
        }
        Self::without_other_repairs(seed).rebuild(&old, &source);
        discards
    }

    /// Returns the ensemble of a seed, in which only the two commands replace files or members.
    fn without_other_repairs(seed: u64) -> Self {
        let mut faults = ClusterFaults::draw(&mut Random::new(seed));
        for kind in [
            FaultKind::Corruption,
            FaultKind::FileReplacement,
            FaultKind::JavaRun,
            FaultKind::Reconfig,
        ] {
            faults.0[kind as usize] = 0;
        }
        Self::from_scenario(Scenario { faults: Some(faults), ..Scenario::new(seed) })
    }

    /// Stops a member, and discards its data.
    fn discard(&mut self, host: usize) {
        trace!("{host}: is discarded");
        self.stop_server(host, None);
        self.hosts[host].is_full = false;
        self.hosts[host].disk.set_capacity(None);
        let disk = self.hosts[host].disk.clone();
        let promised = promised_epoch(&disk);
        let before = start_on_copy(&disk, host);

        let command = |disk: &DiskRef| discard(disk, &layout::directories(&**disk), Remains::Gap);
        self.run_with_power_cuts(&disk, command, || {
            let after = start_on_copy(&disk, host);
            let has_no_vote = after.is_none_or(|(standing, _)| standing == Standing::Gap);
            assert!(has_no_vote || after == before, "a part of {before:?} votes: {after:?}");
        });
        assert!(promised_epoch(&disk) >= promised, "a discard forgets no promise");
        assert_eq!(start_on_copy(&disk, host), Some((Standing::Gap, Zxid(-1))));

        self.hosts[host].has_lost_data = true;
        self.hosts[host].has_replaced_files = true;
        self.oracle.note_files_replaced(host);
    }

    /// Repeats a command until no power cut interrupts it. `check` looks at what each one leaves.
    fn run_with_power_cuts<T>(
        &mut self,
        disk: &SimDisk,
        command: impl Fn(&DiskRef) -> io::Result<T>,
        check: impl Fn(),
    ) {
        let shared: DiskRef = Arc::new(disk.clone());
        loop {
            for directory in layout::data_directories(disk) {
                disk.create_directories(&directory).expect("no faults");
            }
            if !self.random.one_in(3) {
                disk.cut_power_before(self.random.below(MAX_OPERATIONS));
            }
            let outcome = command(&shared);
            let is_interrupted = disk.interrupted_operation().is_some();

            // What a command has reported as done must survive a power cut too.
            disk.power_cut(self.random.bits());
            if !is_interrupted {
                outcome.expect("only the power fails");
                return;
            }
            check();
        }
    }

    /// Discards all members but one, and checks that nobody serves, however often they start.
    fn expect_no_leader_beside(&mut self, survivor: usize) {
        for host in (0..self.hosts.len()).filter(|host| *host != survivor) {
            self.discard(host);
        }

        for _ in 0..3 {
            let end_ms = self.now.mono_ms + WATCH_MS;
            while self.now.mono_ms < end_ms {
                self.step();
                let is_serving = self.hosts.iter().any(Host::is_serving);
                assert!(!is_serving, "must wait: {}", self.describe_members());
            }
            for host in 0..self.hosts.len() {
                self.stop_server(host, None);
            }
        }
    }

    /// Replays the whole log of a random member that has data.
    fn choose_source(&mut self) -> Option<(usize, Source)> {
        let survivor = self.random_host();
        if self.hosts[survivor].has_lost_data {
            return None;
        }
        let copy = self.hosts[survivor].disk.fork();
        let (started, recovery) = start_member(&copy, survivor)?;
        let Started { mut store, mut tree, member, .. } = started;

        let zxid = recovery.last;
        server_parts::write_snapshot(&mut store, &mut tree).expect("no faults");
        let name = names::snapshot_name(zxid, Compression::None);
        let (_, snapshot) = read_files(&copy).into_iter().find(|(it, _)| *it == name)?;

        let (mut history, origin) = self.oracle.history_through(recovery.snapshot);
        history.extend(recovery.records);
        let marker = RestoreMarker {
            zxid,
            source_starts: member?.epoch_starts().clone(),
            time_ms: Some(self.now.wall_ms),
            replaced_epoch: 0,
            bump: Bump::Leader,
        };
        Some((survivor, Source { snapshot, marker, history, origin }))
    }

    /// Restores every member, on its disk from `old` or on a new one, and runs the ensemble.
    fn rebuild(mut self, old: &Self, source: &Source) {
        // Session ids are made from the time, which must continue.
        self.now.wall_ms = old.now.wall_ms + 10_000_000_000;
        for host in 0..self.hosts.len() {
            if !self.random.one_in(3) {
                self.hosts[host].disk = old.hosts[host].disk.fork();
            }
            self.restore(host, source);
            self.hosts[host].restart_at_ms =
                self.now.mono_ms + self.random.below(MAX_START_DELAY_MS) * self.random.below(2);
        }
        self.oracle.set_initial_history(source.history.clone(), source.origin);
        self.oracle.restore_point = Some(source.marker.zxid);

        for _ in 0..2 * MAX_PAUSE_STEPS {
            self.run_steps(1);
            for member in self.hosts.iter().filter_map(|host| host.member.as_ref()) {
                assert_eq!(member.peer().undone_restore(), None, "all have the same state");
            }
        }
        if self.heal() {
            let epoch = self.oracle.last_committed().epoch();
            let bump = epoch - source.marker.zxid.epoch();
            assert!((101_000..102_000).contains(&bump), "one bump, by the age: {bump}");
        }
    }

    fn restore(&mut self, host: usize, source: &Source) {
        let disk = self.hosts[host].disk.clone();
        let directories = layout::directories(&disk);
        // The checker of passwords knows only the keys of its own run.
        remove_files(&disk, |name| name == names::SESSION_KEY);

        let command = |shared: &DiskRef| {
            let unfinished = directories.snapshots().join("oxkeeper.tmp.restored");
            let file = shared.open(&unfinished, OpenMode::Create)?;
            file.write_all_at(&source.snapshot, 0)?;
            file.sync_data()?;
            prepare(shared, &directories, source.marker.clone())?;
            replace_history(shared, &directories, &unfinished, source.marker.zxid)
        };
        self.run_with_power_cuts(&disk, command, || _ = verdicts::check_tools(&disk));
        self.oracle.note_files_replaced(host);
    }
}

/// Returns the standing and the last zxid with which a member would start, if it does.
fn start_on_copy(disk: &SimDisk, host: usize) -> Option<(Standing, Zxid)> {
    let verdict = start_member(&disk.fork(), host)?.0.member?;
    Some((verdict.state().standing(), verdict.last_zxid()))
}

fn start_member(disk: &SimDisk, host: usize) -> Option<(Started, Recovery)> {
    let disk: DiskRef = Arc::new(disk.clone());
    let role =
        StartRole::Member { id: Some(sid_of(host).0), seat: oxkeeper_store::Seat::AmongVoters };
    start::start(&disk, &start::options(&disk, role, 0)).ok()
}
