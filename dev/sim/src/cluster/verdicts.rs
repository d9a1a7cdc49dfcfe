//! Checks the verdicts that a run itself must not meet, by starting on copies of the members'
//! disks: what the tools see, a start without the server list, and each override.

use super::file_faults::read_files;
use super::*;
use oxkeeper_ledger::StartOptions;
use oxkeeper_proto::DataState;
use oxkeeper_store::Seat;
use oxkeeper_store::disk::DryRunDisk;
use oxkeeper_store::names::{ADOPTION_PLAN, EPOCH_RECORD};
use oxkeeper_store::recovery::verdict::{MemberVerdict, TreeCheck};
use oxkeeper_store::walk::{Files, Step};
use std::ops::ControlFlow;

impl Cluster {
    /// Checks that a serving member would not start without its server list, unless the others need
    /// it or an operator allows it (`member-does-not-serve-alone`).
    pub(super) fn check_lone_start(&mut self) {
        let seed = self.scenario.seed;
        let mut random = Random::new(seed ^ 0x0a10_4e00);
        let host = random.below(self.hosts.len() as u64) as usize;
        let is_recorded = |member: &Member| member.is_serving && member.record_last_commit();
        if !self.is_config_settled(None)
            || self.hosts[host].java_mode.is_some()
            || !self.hosts[host].member.as_ref().is_some_and(is_recorded)
        {
            return;
        }

        let copy = self.hosts[host].disk.fork();
        let disk: DiskRef = Arc::new(copy.clone());
        let only_voter = StartRole::Member { id: Some(sid_of(host).0), seat: Seat::OnlyVoter };
        let role = if random.one_in(2) { StartRole::Standalone } else { only_voter };
        let mut options = start::options(&disk, role, self.now.wall_ms);
        let is_refused = |options: &StartOptions| {
            let outcome = start::start(&disk, options);
            outcome.is_err_and(|reason| reason.message().contains("lists no other voter"))
        };

        let before = read_files(&copy);
        let has_other_quorum = self.has_quorum_without(host) || self.oracle_voter.is_some();
        assert_eq!(
            is_refused(&options),
            has_other_quorum,
            "seed {seed}: member-does-not-serve-alone: member {host}"
        );
        if !has_other_quorum {
            return;
        }
        assert!(read_files(&copy) == before, "seed {seed}: a refused start has changed a file");

        match random.below(3) {
            0 => copy.put(&layout::initialize_file(&copy), b""),
            1 => options.open.autocreate_database = Some(true),
            _ => options.is_alone_on_purpose = true,
        }
        if let Err(reason) = start::start(&disk, &options) {
            panic!("seed {seed}: an override does not count: {reason:?}");
        }
        let options = start::options(&disk, role, self.now.wall_ms);
        assert!(!is_refused(&options), "seed {seed}: an override is needed twice");
        self.report[Counter::LoneStarts] += 1;
    }

    /// Checks that only lost disks make a leader report that writes may be lost
    /// (`lost-quorum-is-reported`).
    pub(super) fn check_possible_loss(&mut self, host: usize) {
        let member = self.hosts[host].member.as_ref();
        if member.is_none_or(|member| member.peer().possible_loss().is_none()) {
            return;
        }

        // Before its first transaction, a member with a corrupt record is as empty as a wiped one.
        let losses = self.report[Counter::Wipes]
            + self.report[Counter::FileReplacements]
            + self.report.faults[FaultKind::Corruption as usize];
        // With an oracle, one voter is a quorum, even if it is only late for the first start.
        let is_explained = self.began_with_lost_disks || losses > 0 || self.oracle_voter.is_some();
        assert!(is_explained, "seed {}: member {host} reports lost disks", self.scenario.seed);
        self.report[Counter::ReportedLosses] += 1;
    }
}

/// Checks that the tools find the history and the vote that a start would, if an adoption is
/// unfinished (`tools-see-the-start`). Returns whether there was one.
pub(super) fn check_tools(disk: &SimDisk) -> bool {
    if !disk.exists(&layout::path_of(disk, ADOPTION_PLAN)).unwrap_or(false) {
        return false;
    }
    let source: DiskRef = Arc::new(disk.fork());
    let real: DiskRef = Arc::new(disk.fork());
    let options = start::options(&real, StartRole::VOTER, 0);
    let Ok((started, recovery)) = start::start(&real, &options) else { return false };

    let files = Files::on(&source, &options.directories).expect("a start has read them");
    let snapshot = files.snapshots.last().map_or(Zxid::ZERO, |file| file.zxid);
    let mut last = snapshot;
    let walked = files.walk(snapshot, &|_| None, &mut |step| {
        if let Step::Record(at, _) = step {
            last = at.zxid;
        }
        ControlFlow::Continue(())
    });
    assert!(walked.is_ok(), "tools-see-the-start: a log cannot be read");
    assert_eq!((snapshot, last), (recovery.snapshot, recovery.last), "tools-see-the-start");

    let dry_run: DiskRef = DryRunDisk::over(source);
    let predicted = start::start(&dry_run, &options).map(|(started, _)| started.member);
    assert_eq!(predicted.ok(), Some(started.member), "tools-see-the-start: the verdict");
    true
}

/// Checks that a digest mismatch which no record explains costs the vote, unless the file
/// `initialize` exists.
pub(super) fn check_unexplained_mismatch(disk: &SimDisk) {
    let verdict_with = |is_initialized: bool| -> Option<MemberVerdict> {
        let copy = disk.fork();
        copy.put(&layout::path_of(&copy, EPOCH_RECORD), b"corrupt");
        if is_initialized {
            copy.put(&layout::initialize_file(&copy), b"");
        }
        let copy: DiskRef = Arc::new(copy);
        start::start(&copy, &start::options(&copy, StartRole::VOTER, 0)).ok()?.0.member
    };

    // A snapshot of the wrong tree may have no later transaction that would show the mismatch.
    let Some(refused) = verdict_with(false).filter(|it| it.tree() != TreeCheck::Matches) else {
        return;
    };
    assert_eq!((refused.state(), refused.needs_snapshot()), (DataState::Diverged, true));
    if let Some(allowed) = verdict_with(true) {
        assert_eq!((allowed.state(), allowed.needs_snapshot()), (DataState::New, true));
    }
}
