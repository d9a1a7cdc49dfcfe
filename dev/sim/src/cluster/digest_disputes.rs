//! Gives one member a wrong tree in the quiet phase. No intact voter may copy that tree, and it is
//! replaced as soon as a quorum can decide.

use super::file_faults::FileFault;
use super::quiet_phase::{Aborted, INTERVAL_MS, WAITING_INTERVAL_MS};
use super::*;
use crate::wrong_tree::{falsify_files, has_orphans_path, is_wrong};
use oxkeeper_store::names;
use oxkeeper_zab::AfterTransfer;

/// How long each step of the experiment may take. That covers an election after `initLimit`, and
/// two failed leadership transfers.
const STEP_MS: u64 = 120_000;
/// The number of intervals in which clients write.
const WRITE_INTERVALS: usize = 20;

/// The members that the experiment is about.
struct Dispute {
    /// The member with the wrong tree.
    wrong: usize,
    /// Whether it has also lost transactions.
    has_gap: bool,
    /// The voter that was emptied, and may copy the wrong tree.
    emptied: Option<usize>,
    /// The voters that are down.
    stopped: Vec<usize>,
}

impl Cluster {
    pub(super) fn check_wrong_tree(&mut self, random: &mut Random) -> Result<(), Aborted> {
        self.options.expects_mismatches = true;
        for member in self.hosts.iter_mut().filter_map(|host| host.member.as_mut()) {
            member.expects_mismatches = true;
        }
        for client in &mut self.clients {
            client.is_done = false;
        }

        let members = self.member_hosts();
        let wrong = members[random.below(members.len() as u64) as usize];
        let mut dispute = Dispute { wrong, has_gap: false, emptied: None, stopped: Vec::new() };
        self.write(&dispute)?;
        self.wait(&dispute, "a copy is not confirmed", |cluster| {
            !cluster.running_hosts().any(|it| cluster.is_voter(it) && cluster.peer_of(it).is_copy())
        })?;

        if random.one_in(5) && self.may_lose_files(wrong) {
            self.falsify_with_gap(&mut dispute, random)?;
        } else {
            self.falsify(&mut dispute, random)?;
        }
        self.wait(&dispute, "no leader with a wrong member", Self::all_running_serve)?;

        self.write(&dispute)?;
        if !self.has_intact_quorum(&dispute) {
            self.check_undecided(&dispute, random)?;
            self.report[Counter::UndecidedDisputes] += 1;

            if let Some(&host) = dispute.stopped.first().filter(|_| random.one_in(3)) {
                return self.check_copy(&mut dispute, host, random);
            }
        }
        for host in std::mem::take(&mut dispute.stopped) {
            self.start_again(host)?;
        }
        self.check_repair(&dispute)
    }

    /// Restarts the ensemble with a wrong tree on one member, which often becomes the leader. In
    /// half of the runs, only a minimal quorum starts.
    fn falsify(&mut self, dispute: &mut Dispute, random: &mut Random) -> Result<(), Aborted> {
        // A voter that is behind the wrong snapshot would have to copy it.
        self.wait(dispute, "members do not become equal", Self::is_idle)?;
        for host in 0..self.hosts.len() {
            self.stop_server(host, None);
        }
        self.falsify_disk(&self.hosts[dispute.wrong].disk.clone(), random.one_in(2))?;

        if random.one_in(2) {
            for host in self.member_hosts().into_iter().filter(|host| *host != dispute.wrong) {
                let runs = |sid| sid != sid_of(host) && !dispute.stopped.contains(&host_of(sid));
                if self.is_voter(host) && is_quorum_of(self.oracle.config(), runs) {
                    dispute.stopped.push(host);
                }
            }
        }
        for host in (0..self.hosts.len()).filter(|host| !dispute.stopped.contains(host)) {
            self.start_again(host)?;
        }

        self.wait(dispute, "no leader after the restart", Self::all_running_serve)?;
        if random.one_in(2) {
            self.let_wrong_member_lead(dispute)?;
        }
        Ok(())
    }

    fn let_wrong_member_lead(&mut self, dispute: &Dispute) -> Result<(), Aborted> {
        let to = Some(sid_of(dispute.wrong));
        let transfer = Input::TransferLeadership { departure: AfterTransfer::Follow, to };
        self.deliver_inputs(dispute.wrong, vec![transfer]);
        self.run_checked(dispute, 1000, INTERVAL_MS)
    }

    /// Rolls the files of one member back to an older history with a wrong tree.
    fn falsify_with_gap(
        &mut self,
        dispute: &mut Dispute,
        random: &mut Random,
    ) -> Result<(), Aborted> {
        let wrong = dispute.wrong;
        self.wait(dispute, "members do not become equal", Self::is_idle)?;
        let archive = self.hosts[wrong].disk.fork();
        archive.crash();
        self.falsify_disk(&archive, false)?;
        self.hosts[wrong].archive = Some(archive);

        let archived = self.oracle.last_committed();
        self.write(dispute)?;
        self.wait(dispute, "members do not become equal", Self::is_idle)?;
        let has_lost_commits = self.oracle.last_committed() > archived;
        if !has_lost_commits || !self.replace_files(wrong, FileFault::OlderHistory, random) {
            return Err(Aborted);
        }

        dispute.has_gap = true;
        self.report[Counter::WrongTreesWithGap] += 1;
        self.start_again(wrong)
    }

    fn falsify_disk(&mut self, disk: &SimDisk, has_orphan: bool) -> Result<(), Aborted> {
        falsify_files(&(Arc::new(disk.clone()) as DiskRef), has_orphan).ok_or(Aborted)?;
        disk.crash();
        self.report[Counter::WrongTrees] += 1;
        Ok(())
    }

    /// Checks that without a quorum of intact voters nothing is replaced, that the difference is
    /// reported, and that a restart changes neither.
    fn check_undecided(&mut self, dispute: &Dispute, random: &mut Random) -> Result<(), Aborted> {
        let seed = self.scenario.seed;
        for _ in 0..3 {
            self.wait(dispute, "members do not become equal", Self::is_idle)?;
            let running: Vec<usize> =
                self.running_hosts().filter(|it| self.is_voter(*it)).collect();
            let host = running[random.below(running.len() as u64) as usize];

            let member = self.hosts[host].member.as_mut().expect("it runs");
            if random.one_in(2) {
                member.take_snapshot();
            }
            self.stop_server(host, None);
            let disk = &self.hosts[host].disk;
            if host == dispute.wrong {
                verdicts::check_unexplained_mismatch(disk);
            }
            // Without Oxkeeper's own files, ZooKeeper seems to have written the log last.
            if random.one_in(4) {
                file_faults::remove_files(disk, |name| {
                    name.ends_with(names::EPOCH_RECORD) || name == names::CLEAN_MARKER
                });
            }
            self.start_again(host)?;
            let standing = self.peer_of(host).standing();
            assert_eq!(standing, Standing::Whole, "seed {seed}: mismatch-survives-restart: {host}");

            self.wait(dispute, "no leader after a restart", Self::all_running_serve)?;
            if random.one_in(2) {
                self.let_wrong_member_lead(dispute)?;
            }
            self.write(dispute)?;
        }

        self.wait(dispute, "a dispute is not reported", |cluster| {
            let is_reported = |host: usize| cluster.peer_of(host).digest_dispute().is_some();
            let leader = cluster.peer_of(dispute.wrong).leader();
            is_reported(dispute.wrong) && leader.is_some_and(|sid| is_reported(host_of(sid)))
        })?;
        assert!(
            self.has_wrong_tree(dispute.wrong),
            "seed {seed}: quorum-decides-digest: a voter replaced its data without a quorum"
        );
        Ok(())
    }

    /// Empties a stopped voter during an undecided dispute. It copies the leader, right or wrong,
    /// which must not decide the dispute, also after its restart.
    fn check_copy(
        &mut self,
        dispute: &mut Dispute,
        host: usize,
        random: &mut Random,
    ) -> Result<(), Aborted> {
        self.wait(dispute, "members do not become equal", Self::is_idle)?;
        if !self.replace_files(host, FileFault::Emptied, random) {
            return Err(Aborted);
        }
        dispute.emptied = Some(host);

        for _ in 0..2 {
            self.stop_server(host, None);
            self.start_again(host)?;
            self.wait(dispute, "an emptied voter does not join", Self::all_running_serve)?;
            self.write(dispute)?;
            self.run_checked(dispute, self.sync_limit_ms(), WAITING_INTERVAL_MS)?;
        }
        self.report[Counter::CopiesInDisputes] += 1;
        Ok(())
    }

    /// Checks that all members get the right tree, and that the ensemble then stays calm.
    fn check_repair(&mut self, dispute: &Dispute) -> Result<(), Aborted> {
        let is_repaired = |cluster: &Self| {
            let Some(leader) = cluster.stable_leader() else { return false };
            // After a transfer, an observer may name the old leader until it joins again
            // (`observer-gets-lease`).
            cluster.member_hosts().into_iter().all(|host| {
                let peer = cluster.peer_of(host);
                let is_right = !cluster.has_wrong_tree(host) && peer.digest_dispute().is_none();
                is_right && peer.leader() == Some(sid_of(leader))
            })
        };

        // A member that has copied the wrong leader notices that only with the next write.
        let limit_ms = self.now.mono_ms + STEP_MS;
        while !is_repaired(self) {
            assert!(
                self.now.mono_ms < limit_ms,
                "seed {}: quorum-decides-digest: a wrong tree is not repaired: {}",
                self.scenario.seed,
                self.describe_members()
            );
            self.write(dispute)?;
            self.run_checked(dispute, 2000, WAITING_INTERVAL_MS)?;
        }

        let before = self.followed_leaders();
        self.write(dispute)?;
        self.run_checked(dispute, 2 * self.sync_limit_ms(), WAITING_INTERVAL_MS)?;
        self.assert_same_leaders(&before, "a repaired tree");
        Ok(())
    }

    /// Lets clients write until something is committed.
    fn write(&mut self, dispute: &Dispute) -> Result<(), Aborted> {
        let before = self.oracle.last_committed();
        let limit_ms = self.now.mono_ms + STEP_MS;
        while self.oracle.last_committed() == before {
            // All clients may have ended up with servers that are down, or with local sessions.
            if self.now.mono_ms >= limit_ms {
                return Err(Aborted);
            }
            for _ in 0..WRITE_INTERVALS {
                self.submit_writes();
                self.run_checked(dispute, INTERVAL_MS, INTERVAL_MS)?;
            }
        }
        Ok(())
    }

    fn wait(
        &mut self,
        dispute: &Dispute,
        failure: &str,
        is_done: impl Fn(&Self) -> bool,
    ) -> Result<(), Aborted> {
        let limit_ms = self.now.mono_ms + STEP_MS;
        while !is_done(self) {
            let seed = self.scenario.seed;
            assert!(
                self.now.mono_ms < limit_ms,
                "seed {seed}: {failure}: {}",
                self.describe_members()
            );
            self.run_checked(dispute, INTERVAL_MS, INTERVAL_MS)?;
        }
        Ok(())
    }

    /// Lets time pass, and checks after each interval that the wrong tree has not gained a vote.
    fn run_checked(&mut self, dispute: &Dispute, ms: u64, interval_ms: u64) -> Result<(), Aborted> {
        let seed = self.scenario.seed;
        for _ in 0..ms.div_ceil(interval_ms) {
            self.run_fairly_for(interval_ms, interval_ms)?;

            for host in self.running_hosts().filter(|host| self.hosts[*host].is_serving()) {
                let tree = self.hosts[host].member.as_ref().expect("it runs").tree();
                assert!(
                    is_wrong(tree) || has_orphans_path(tree),
                    "seed {seed}: orphans-are-logged: intact member {host} has lost a znode"
                );
            }
            for host in self.running_hosts().filter(|host| self.has_wrong_tree(*host)) {
                assert!(
                    host == dispute.wrong || Some(host) == dispute.emptied || !self.is_voter(host),
                    "seed {seed}: quorum-decides-digest, no-needless-snap, copy-is-no-witness: \
                     intact member {host} has copied the wrong tree"
                );
                assert!(
                    !dispute.has_gap || self.peer_of(host).standing() == Standing::Gap,
                    "seed {seed}: gap-has-no-vote: member {host} is whole with a wrong tree"
                );
            }
        }
        Ok(())
    }

    fn start_again(&mut self, host: usize) -> Result<(), Aborted> {
        let wipes = self.report[Counter::Wipes];
        self.start(host);
        let is_unharmed = !self.is_inconclusive && self.report[Counter::Wipes] == wipes;
        if is_unharmed { Ok(()) } else { Err(Aborted) }
    }

    fn has_intact_quorum(&self, dispute: &Dispute) -> bool {
        is_quorum_of(self.oracle.config(), |sid| {
            host_of(sid) != dispute.wrong && !dispute.stopped.contains(&host_of(sid))
        })
    }

    fn all_running_serve(&self) -> bool {
        self.running_hosts().all(|host| self.hosts[host].is_serving())
    }

    /// Returns whether all running members serve, and have logged and applied exactly what is
    /// committed.
    fn is_idle(&self) -> bool {
        let last = self.oracle.last_committed();
        let is_current = |host: usize| {
            let peer = self.peer_of(host);
            peer.last_logged() == last && peer.last_committed() == last
        };
        self.all_running_serve()
            && self
                .running_hosts()
                .all(|host| is_current(host) && self.oracle.has_all_commits(host))
    }

    fn has_wrong_tree(&self, host: usize) -> bool {
        self.hosts[host].member.as_ref().is_some_and(|member| is_wrong(member.tree()))
    }

    fn member_hosts(&self) -> Vec<usize> {
        self.oracle.config().members.keys().copied().map(host_of).collect()
    }

    fn running_hosts(&self) -> impl Iterator<Item = usize> {
        self.member_hosts().into_iter().filter(|host| self.hosts[*host].member.is_some())
    }

    fn peer_of(&self, host: usize) -> &oxkeeper_zab::Peer {
        self.hosts[host].member.as_ref().expect("the member runs").peer()
    }
}

fn host_of(sid: Sid) -> usize {
    sid.0 as usize - 1
}
