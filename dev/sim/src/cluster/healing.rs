//! The end of a run: all faults are repaired, all members make progress and become equal.

use super::*;

/// How long the ensemble has for a part of its recovery: enough for the longest notification
/// interval and a few elections.
const RECOVERY_MS: u64 = 400_000;
const RECOVERY_STEPS: usize = 400_000;
/// How often an operator looks at new servers that wait.
const HELP_INTERVAL_MS: u64 = 90_000;

/// How a wait has ended.
enum Waited {
    Done,
    /// Nobody can decide how the run goes on, see [`Cluster::is_undecided`].
    Undecided,
    Late,
}

impl Cluster {
    /// Repairs everything, and checks that the ensemble recovers. Returns whether it did, which
    /// some runs leave open.
    pub(super) fn heal(&mut self) -> bool {
        self.repair();
        let before = self.oracle.acknowledged;
        match self.wait_until(|cluster| cluster.oracle.acknowledged >= before + 30) {
            Waited::Done => {}
            Waited::Undecided => return false,
            Waited::Late if self.is_changing() => {
                self.note_stuck();
                return false;
            }
            Waited::Late => {
                panic!("seed {}: healed and yet no progress: {}", self.scenario.seed, self.roles())
            }
        }
        self.replace_damaged();
        // Without further requests all members have to become equal.
        self.clients.iter_mut().for_each(|client| client.is_done = true);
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
        };
        match self.wait_until(is_equal) {
            Waited::Done => {}
            Waited::Undecided => return false,
            Waited::Late => {
                panic!("seed {}: members do not become equal: {}", self.scenario.seed, self.roles())
            }
        }
        self.oracle.all_equal();
        self.compare_all();
        true
    }

    /// Ends all faults.
    pub(super) fn repair(&mut self) {
        self.faults = ClusterFaults::default();
        self.is_healing = true;
        for member in self.hosts.iter_mut().filter_map(|host| host.member.as_mut()) {
            member.reactors().relax();
        }
        (self.change, self.isolation, self.is_given) = (None, false, true);
        self.physics = Physics::default();
        self.cuts.clear();
        for (path, message) in std::mem::take(&mut self.held_back) {
            self.election.entry(path).or_default().send(self.now.mono_ms, self.physics, message);
        }
        (0..self.hosts.len()).for_each(|host| self.open_election_links(host));
        (0..self.hosts.len()).for_each(|host| self.set_port_blocked(host, false));
        for host in &mut self.hosts {
            host.disk.set_capacity(None);
            (host.is_full, host.armed, host.paused_until_ms, host.slow_until_ms) =
                (false, None, 0, 0);
            host.is_quiet = false;
            (host.awaited_after_cut, host.awaited) = (false, BTreeSet::new());
        }
    }

    /// Runs at least one step, and on until `is_done`.
    fn wait_until(&mut self, is_done: impl Fn(&Self) -> bool) -> Waited {
        let limit_ms = self.now.mono_ms + RECOVERY_MS;
        let mut helped_ms = self.now.mono_ms;
        for _ in 0..RECOVERY_STEPS {
            if self.is_undecided {
                return Waited::Undecided;
            }
            self.step();
            if self.now.mono_ms >= helped_ms + HELP_INTERVAL_MS {
                helped_ms = self.now.mono_ms;
                self.count_first_starts();
            }
            if is_done(self) {
                return Waited::Done;
            }
            if self.now.mono_ms >= limit_ms {
                break;
            }
        }
        Waited::Late
    }

    /// Counts a run that the known limit of reconfigurations has stopped.
    pub(super) fn note_stuck(&mut self) {
        trace!("stuck: {}", self.roles());
        for (at, member) in
            self.hosts.iter().enumerate().filter_map(|(at, host)| Some((at, host.member.as_ref()?)))
        {
            let text =
                |config: &Config| config.to_text().replace('\n', " ").replace("127.0.0.1:", "");
            trace!(
                "{at}: in force {}; seen {}",
                text(member.peer().config()),
                text(member.peer().last_seen_config())
            );
        }
        self.report.stuck.push(self.scenario.seed);
    }

    /// Empties the members with damaged or foreign files. An observer with a later promise, and a
    /// server of Java with one, would stay outside for good, since no leader resigns for them.
    fn replace_damaged(&mut self) {
        for host in 0..self.hosts.len() {
            if self.hosts[host].javas_life.is_some() {
                self.end(host, None);
            }
            let Host { is_rotten, is_bare, is_stranger, .. } = self.hosts[host];
            if (is_rotten || is_bare || is_stranger)
                && self.can_spare(host)
                && self.others_serve(host)
            {
                self.end(host, None);
                self.empty(host);
            }
        }
    }

    /// Waits until all others serve, since a directory is emptied only then. Returns whether they
    /// do.
    fn others_serve(&mut self, host: usize) -> bool {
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

    /// Lets an operator confirm new servers that wait for one whose history is gone (`initialize`),
    /// and restored ones on which Java has taken that file away.
    fn count_first_starts(&mut self) {
        let has = |host: &Host, standing| {
            host.member.as_ref().is_some_and(|member| member.peer().standing() == standing)
        };
        if !self.hosts.iter().any(|host| has(host, Standing::Gap)) {
            return;
        }
        for host in 0..self.hosts.len() {
            let is_restored = self.is_restored
                && has(&self.hosts[host], Standing::Gap)
                && !self.hosts[host].is_rotten;
            if (has(&self.hosts[host], Standing::New) || is_restored) && !self.hosts[host].is_lost {
                trace!("{host}: is counted");
                self.end(host, None);
                self.hosts[host].is_javas_turn = false;
                let disk = &self.hosts[host].disk;
                disk.put(&layout::initialize(disk), b"");
            }
        }
    }

    /// Returns whether the known limit of reconfigurations can prevent an election
    /// (`docs/internals/consensus.md`): a member has seen a configuration that is not in force, and
    /// the others do not vote for servers that only that one names.
    ///
    /// It also returns true if the ensemble needs a member whose history is gone.
    pub(super) fn is_changing(&self) -> bool {
        let has_seen = |member: &Member| {
            member.peer().last_seen_config().version > member.peer().config().version
        };
        let is_needed = |host: usize| self.hosts[host].is_lost && !self.can_spare(host);
        self.hosts.iter().filter_map(|host| host.member.as_ref()).any(has_seen)
            || (0..self.hosts.len()).any(is_needed)
    }

    /// Returns whether the others have a quorum without this member, by all configurations that a
    /// member knows.
    pub(super) fn can_spare(&self, host: usize) -> bool {
        let is_spared = |config: &Config| decide(config, |sid| sid != sid_of(host));
        let seen = self
            .hosts
            .iter()
            .filter_map(|host| host.member.as_ref())
            .flat_map(|m| [m.peer().config(), m.peer().last_seen_config()]);
        is_spared(self.oracle.config()) && seen.into_iter().all(is_spared)
    }

    /// Returns whether all other members know only the configuration in force.
    pub(super) fn is_settled(&self, but: Option<usize>) -> bool {
        let version = self.oracle.config().version;
        let knows = |m: &Member| {
            m.peer().config().version == version && m.peer().last_seen_config().version == version
        };
        self.hosts
            .iter()
            .enumerate()
            .all(|(at, host)| Some(at) == but || host.member.as_ref().is_some_and(knows))
    }

    /// Compares the trees of all members, and what clients have read and heard, with the history.
    pub(super) fn compare_all(&mut self) {
        self.clients.iter_mut().for_each(|client| client.hearing.ended());
        let heard: Vec<&Hearing> = self.clients.iter().map(|client| &client.hearing).collect();
        let model = self.oracle.replay(&heard);
        for sid in self.oracle.config().members.keys() {
            model.compare(
                self.hosts[sid.0 as usize - 1].member.as_ref().expect("all are there").tree(),
            );
        }
        self.report.keeper = model.keeper;
        self.report.reads = heard.iter().map(|hearing| hearing.reads.len()).sum();
        self.report.watched =
            heard.iter().map(|hearing| hearing.watches.len() + hearing.stretches.len()).sum();
    }

    pub(super) fn roles(&self) -> String {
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
