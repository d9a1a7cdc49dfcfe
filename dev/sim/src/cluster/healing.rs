//! Clears all faults at the end of a run, and checks that the members make progress and converge.

use super::*;
use oxkeeper_zab::Obstacle;

/// How long the ensemble has for a part of its recovery: enough for the longest notification
/// interval and a few elections.
const RECOVERY_MS: u64 = 400_000;
const RECOVERY_STEPS: usize = 400_000;
/// How often an operator looks at new servers that wait.
const OPERATOR_INTERVAL_MS: u64 = 90_000;

/// How a wait has ended.
enum WaitOutcome {
    Done,
    /// Nobody can decide how the run continues, see [`Cluster::is_inconclusive`].
    Inconclusive,
    TimedOut,
}

impl Cluster {
    /// Repairs everything, and checks that the ensemble recovers. Returns false if the run is
    /// inconclusive, or stuck for a known reason.
    pub(super) fn heal(&mut self) -> bool {
        self.clear_faults();
        let before = self.oracle.acknowledged;
        match self.wait_until(|cluster| cluster.oracle.acknowledged >= before + 30) {
            WaitOutcome::Done => {}
            WaitOutcome::Inconclusive => return false,
            WaitOutcome::TimedOut => {
                self.check_stuck_run();
                return false;
            }
        }

        self.wipe_corrupt_members();

        // Without further requests all members have to become equal.
        for client in &mut self.clients {
            client.is_done = true;
        }
        let is_equal = |cluster: &Self| {
            let last = cluster.oracle.last_committed();
            let has_all = |host: &Host| {
                host.member.as_ref().is_some_and(|m| m.is_serving && m.tree().last_zxid() == last)
            };
            cluster
                .oracle
                .config()
                .members
                .keys()
                .all(|sid| has_all(&cluster.hosts[sid.0 as usize - 1]))
                && cluster.is_protection_settled()
        };
        match self.wait_until(is_equal) {
            WaitOutcome::Done => {}
            WaitOutcome::Inconclusive => return false,
            WaitOutcome::TimedOut => {
                panic!(
                    "seed {}: members do not become equal, or protect no sessions: {}",
                    self.scenario.seed,
                    self.describe_members()
                )
            }
        }

        self.oracle.assert_converged();
        self.compare_with_model();
        true
    }

    /// Ends all faults.
    pub(super) fn clear_faults(&mut self) {
        self.faults = ClusterFaults::default();
        self.is_healing = true;
        for member in self.hosts.iter_mut().filter_map(|host| host.member.as_mut()) {
            member.reactors().end_overload();
        }

        self.pending_reconfig = None;
        self.isolates_next_leader = false;
        self.oracle_permits = true;

        self.latency = Latency::default();
        self.partitions.clear();
        for (path, message) in std::mem::take(&mut self.held_back) {
            self.election.entry(path).or_default().send(self.now.mono_ms, self.latency, message);
        }
        for host in 0..self.hosts.len() {
            self.open_election_links(host);
        }
        for host in 0..self.hosts.len() {
            self.set_port_blocked(host, false);
        }

        for host in &mut self.hosts {
            host.disk.set_capacity(None);
            host.is_full = false;
            host.pending_disk_fault = None;
            host.paused_until_ms = 0;
            host.slow_until_ms = 0;
            host.is_isolated_leader = false;
            host.cuts_power_after_truncation = false;
            host.power_cut_phases = BTreeSet::new();
        }
    }

    /// Runs at least one step, and continues until `is_done` or a timeout.
    fn wait_until(&mut self, is_done: impl Fn(&Self) -> bool) -> WaitOutcome {
        let limit_ms = self.now.mono_ms + RECOVERY_MS;
        let mut operator_ms = self.now.mono_ms;
        for _ in 0..RECOVERY_STEPS {
            if self.is_inconclusive {
                return WaitOutcome::Inconclusive;
            }

            self.step();
            if self.now.mono_ms >= operator_ms + OPERATOR_INTERVAL_MS {
                operator_ms = self.now.mono_ms;
                self.initialize_waiting_servers();
                self.wipe_refused_members();
            }

            if is_done(self) {
                return WaitOutcome::Done;
            }
            if self.now.mono_ms >= limit_ms {
                break;
            }
        }
        WaitOutcome::TimedOut
    }

    /// Empties the members with corrupt or foreign files. An observer with a later promise, and a
    /// server of Java with one, would never join the ensemble, since no leader resigns for them.
    fn wipe_corrupt_members(&mut self) {
        for host in 0..self.hosts.len() {
            if self.hosts[host].java_mode.is_some() {
                self.stop_server(host, None);
            }
            let Host { is_corrupt, has_deleted_files, has_foreign_files, .. } = self.hosts[host];
            if (is_corrupt || has_deleted_files || has_foreign_files)
                && self.has_quorum_without(host)
                && self.wait_until_others_serve(host)
            {
                self.report.note_excuse(Counter::WipedBeforeConvergence);
                self.stop_server(host, None);
                self.wipe_data(host);
            }
        }
    }

    /// Waits until all others serve, since a directory is emptied only then. Returns whether they
    /// do.
    fn wait_until_others_serve(&mut self, host: usize) -> bool {
        let limit_ms = self.now.mono_ms + 100_000;
        while self.now.mono_ms < limit_ms {
            let serves = |sid: &Sid| {
                self.hosts[sid.0 as usize - 1]
                    .member
                    .as_ref()
                    .is_some_and(|member| member.is_serving)
            };
            if self.oracle.config().members.keys().all(|sid| *sid == sid_of(host) || serves(sid)) {
                return true;
            }
            self.step();
        }
        false
    }

    /// Returns whether a member cannot join because it alone logged the first transaction after a
    /// restore. It cannot be told from a member that missed a second restore of the same backup,
    /// and has the only copy of acknowledged writes (`unrestored-data-is-kept`).
    pub(super) fn is_refused_after_restore(&self, host: usize) -> bool {
        let now_ms = self.local_now(host).mono_ms;
        let obstacle = || self.hosts[host].member.as_ref()?.peer().waiting(now_ms)?.obstacle;
        self.oracle.has_uncommitted_start_after_restore(host)
            && matches!(obstacle(), Some(Obstacle::LeaderLacksCommits { .. }))
    }

    /// Lets an operator empty such members, as their log says.
    fn wipe_refused_members(&mut self) {
        for host in 0..self.hosts.len() {
            let is_spare = self.has_quorum_without(host)
                || self.oracle_voter.is_some_and(|voter| voter != host);
            if self.is_refused_after_restore(host) && is_spare {
                self.report.note_excuse(Counter::RefusedAfterRestore);
                self.stop_server(host, None);
                self.wipe_data(host);
            }
        }
    }

    /// Lets an operator confirm new servers that wait for one whose history is gone (`initialize`),
    /// and restored ones on which Java has taken that file away.
    fn initialize_waiting_servers(&mut self) {
        let has = |host: &Host, standing| {
            host.member.as_ref().is_some_and(|member| member.peer().standing() == standing)
        };
        if !self.hosts.iter().any(|host| has(host, Standing::Gap)) {
            return;
        }

        for host in 0..self.hosts.len() {
            let is_restored = self.is_restored
                && has(&self.hosts[host], Standing::Gap)
                && !self.hosts[host].is_corrupt;
            if (has(&self.hosts[host], Standing::New) || is_restored)
                && !self.hosts[host].has_lost_data
            {
                trace!("{host}: is counted");
                self.report.note_excuse(Counter::Initialized);
                self.stop_server(host, None);
                self.hosts[host].runs_java_next = false;
                let disk = &self.hosts[host].disk;
                disk.put(&layout::initialize_file(disk), b"");
            }
        }
    }

    /// Returns whether the others have a quorum without this member, by all configurations that a
    /// member knows.
    pub(super) fn has_quorum_without(&self, host: usize) -> bool {
        let has_quorum = |config: &Config| is_quorum_of(config, |sid| sid != sid_of(host));
        let seen = self
            .hosts
            .iter()
            .filter_map(|host| host.member.as_ref())
            .flat_map(|m| [m.peer().config(), m.peer().last_seen_config()]);
        has_quorum(self.oracle.config()) && seen.into_iter().all(has_quorum)
    }

    /// Returns whether all other members know only the active configuration.
    pub(super) fn is_config_settled(&self, except: Option<usize>) -> bool {
        let version = self.oracle.config().version;
        let knows = |m: &Member| {
            m.peer().config().version == version && m.peer().last_seen_config().version == version
        };
        self.hosts
            .iter()
            .enumerate()
            .all(|(at, host)| Some(at) == except || host.member.as_ref().is_some_and(knows))
    }

    /// Compares the trees of all members, and what clients have observed, with the history.
    pub(super) fn compare_with_model(&mut self) {
        for client in &mut self.clients {
            client.observations.end_watches();
        }
        let clients: Vec<&Observations> =
            self.clients.iter().map(|client| &client.observations).collect();
        let model = self.oracle.replay(&clients);
        for sid in self.oracle.config().members.keys() {
            model.compare(
                self.hosts[sid.0 as usize - 1].member.as_ref().expect("all are there").tree(),
            );
        }

        self.report.clickhouse_cases = model.clickhouse_cases;
        self.report[Counter::Reads] =
            clients.iter().map(|observations| observations.reads.len()).sum();
        self.report[Counter::CheckedWatches] = clients
            .iter()
            .map(|observations| observations.watches.len() + observations.persistent_watches.len())
            .sum();
    }

    pub(super) fn describe_members(&self) -> String {
        let role = |host: &Host| {
            host.member.as_ref().map_or("down".to_owned(), |m| {
                format!(
                    "{:?} {:?}{}{} v{:x} e{} at {} logged {}",
                    m.peer().role(),
                    m.peer().standing(),
                    if m.has_work() { " busy" } else { "" },
                    if m.is_serving { "+" } else { "" },
                    m.peer().config().version,
                    m.peer().epoch(),
                    m.tree().last_zxid(),
                    m.peer().last_logged()
                )
            })
        };
        self.hosts.iter().map(role).collect::<Vec<_>>().join(", ")
    }
}
