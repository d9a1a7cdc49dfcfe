//! The quiet phase at the end of a run. Servers finish all their work in every step, so timing can
//! be checked: whether a short pause or one bad connection causes an election, how soon a silent
//! leader is replaced, and how long a leadership transfer takes.

use super::*;
use oxkeeper_zab::AfterTransfer;

/// The length of an interval while times are measured.
pub(super) const INTERVAL_MS: u64 = 10;
/// The interval while the ensemble only waits. It is too short for members to notice as a pause.
pub(super) const WAITING_INTERVAL_MS: u64 = 200;
/// After so long without an election, silence is tolerated for the shortest time again.
pub(super) const SETTLE_MS: u64 = 61_000;
/// Far more than a renewal takes on the slowest simulated network.
const MAX_LEASE_AGE_MS: u64 = 10_000;
/// The longest pause that must elect nobody.
const MAX_PAUSE_MS: u64 = 500;
/// How long one bad link is watched, if syncLimit permits.
const BAD_LINK_MS: u64 = 3000;
/// Roles that still change after this long never settle.
const MAX_SETTLE_MS: u64 = 10 * SETTLE_MS;
/// A silent leader has a successor by then: 700 ms of silence, and an election.
pub(super) const FAILOVER_BOUND_MS: u64 = 1500;
/// A leadership transfer is over by then.
const TRANSFER_BOUND_MS: u64 = 500;
/// A leadership transfer may take so many steps of a run in which members seldom work.
const TRANSFER_STEPS: usize = 2000;
const MAX_TURNS: usize = 400;

/// What is observed in one run.
#[derive(Clone, Copy, Debug)]
pub enum Experiment {
    /// One member is paused for a moment.
    Pause,
    /// All members stand still at once, as virtual machines of one host.
    PauseAll,
    /// The leader and one follower do not hear each other, in one or both directions.
    BadLink,
    /// Nobody hears the leader, which still receives everything or nothing.
    SilentLeader,
    /// The leader transfers leadership under load, and continues or ends.
    Transfer,
    /// A minority is partitioned, with clients that hold sessions.
    Partition,
    /// One write takes seconds.
    HeavyWrite,
    /// The network is silent for a few seconds.
    Outage,
    /// Whoever leads is paused again and again, and the last leader dies.
    RecurringPauses,
    /// The leader's quorum port is blocked.
    BlockedPort,
    /// Leadership transfers follow each other, and one follower cannot take over.
    RepeatedTransfers,
    /// A backlog outlasts syncLimit, or the round trip suddenly takes seconds.
    SlowLinks,
}

/// A disk that was to fail later has done so now, which ends the quiet phase.
pub(super) struct Aborted;

impl Experiment {
    const ALL: [Self; 13] = [
        Self::Pause,
        Self::PauseAll,
        Self::BadLink,
        Self::SilentLeader,
        Self::Transfer,
        Self::Partition,
        Self::Partition,
        Self::HeavyWrite,
        Self::Outage,
        Self::RecurringPauses,
        Self::BlockedPort,
        Self::RepeatedTransfers,
        Self::SlowLinks,
    ];

    fn counter(self) -> Counter {
        match self {
            Self::Pause => Counter::QuietPauses,
            Self::PauseAll => Counter::QuietPausesOfAll,
            Self::BadLink => Counter::QuietBadLinks,
            Self::SilentLeader => Counter::QuietSilentLeaders,
            Self::Transfer => Counter::QuietTransfers,
            Self::Partition => Counter::QuietPartitions,
            Self::HeavyWrite => Counter::QuietHeavyWrites,
            Self::Outage => Counter::QuietOutages,
            Self::RecurringPauses => Counter::QuietRecurringPauses,
            Self::BlockedPort => Counter::QuietBlockedPorts,
            Self::RepeatedTransfers => Counter::QuietRepeatedTransfers,
            Self::SlowLinks => Counter::QuietSlowLinks,
        }
    }
}

impl Cluster {
    /// Makes one experiment after the ensemble has recovered from all faults.
    pub(super) fn run_quiet_phase(&mut self) {
        let mut random = Random::new(self.scenario.seed ^ 0x0051_1e4c_e000);
        let drawn = Experiment::ALL[random.below(Experiment::ALL.len() as u64) as usize];
        let experiment = self.scenario.experiment.unwrap_or(drawn);
        // An aborted experiment proves nothing.
        if self.run_experiment(experiment, &mut random).is_err() {
            self.report.note_excuse(Counter::QuietPhaseAborted);
        }
    }

    fn run_experiment(
        &mut self,
        experiment: Experiment,
        random: &mut Random,
    ) -> Result<(), Aborted> {
        let Some(mut leader) = self.stable_leader() else {
            self.report.note_excuse(Counter::QuietPhaseSkipped);
            return Ok(());
        };

        // What the clients have observed is accounted for. New ones take their places.
        for index in 0..CLIENTS {
            self.disconnect_client(index);
            self.clients[index].restart(self.now.mono_ms);
        }

        let version = self.oracle.config().version;
        if self.last_transfer_step + TRANSFER_STEPS > self.report[Counter::Steps] {
            // The requested successor may not have asked for the leadership yet.
            self.run_fairly_for(SETTLE_MS, WAITING_INTERVAL_MS)?;
            leader = self.stable_leader().ok_or(Aborted)?;
        }

        if self.scenario.seed.is_multiple_of(2) {
            self.firewall.install(self.now.mono_ms);
        }

        // A member may first have to notice that its link has died before, and find the leader
        // again.
        let mut role_count = None;
        let limit_ms = self.now.mono_ms + MAX_SETTLE_MS;
        while role_count.replace(self.role_count) != Some(self.role_count) {
            assert!(
                self.now.mono_ms < limit_ms,
                "seed {}: roles keep changing without faults: {}",
                self.scenario.seed,
                self.describe_members()
            );
            self.run_fairly_for(SETTLE_MS, WAITING_INTERVAL_MS)?;
        }

        if self.oracle.config().version != version {
            // The last change of the ensemble was still on its way, and may have taken the leader
            // out.
            return Err(Aborted);
        }

        // A session may have ended, or an observer have come back. The leader stays.
        assert_eq!(
            self.stable_leader(),
            Some(leader),
            "seed {}: {} during a minute without faults",
            self.scenario.seed,
            self.describe_members()
        );
        self.assert_all_leased(leader);

        if self.scenario.reloads && !self.reload_random.one_in(4) {
            trace!("quiet time: reloads, {leader} leads");
            return self.check_rolling_reload(random);
        }

        // With `forceSnapshotSync`, every learner has to copy its leader.
        let mut tree_random = Random::new(self.scenario.seed ^ 0x0d19_e570);
        if tree_random.one_in(5) && !self.options.force_snapshot_sync {
            trace!("quiet time: a wrong tree, {leader} leads");
            return self.check_wrong_tree(&mut tree_random);
        }

        trace!("quiet time: {experiment:?}, {leader} leads");
        self.report[experiment.counter()] += 1;
        self.check_experiment(experiment, leader, random)?;

        // These two leave no fault behind.
        if matches!(experiment, Experiment::Pause | Experiment::PauseAll) {
            self.check_observer_restarts(leader)?;
        }
        Ok(())
    }

    fn check_experiment(
        &mut self,
        experiment: Experiment,
        leader: usize,
        random: &mut Random,
    ) -> Result<(), Aborted> {
        let before = self.followed_leaders();
        match experiment {
            Experiment::Pause => {
                let host = random.below(self.hosts.len() as u64) as usize;
                self.pause(host, random.below(MAX_PAUSE_MS + 1));
                self.run_fairly_for(2 * FAILOVER_BOUND_MS, INTERVAL_MS)?;
                self.assert_same_leaders(&before, "a short pause");
            }
            Experiment::PauseAll => {
                let config = self.oracle.config();
                // Observers are heard only twice in a tick.
                let unheard_ms = if config.members.keys().all(|sid| config.is_voter(*sid)) {
                    0
                } else {
                    self.options.tick_ms
                };
                let longest_ms =
                    self.sync_limit_ms().saturating_sub(unheard_ms + 2 * WAITING_INTERVAL_MS);
                self.advance_clock(random.below(longest_ms.max(1)));
                self.run_fairly_for(2 * FAILOVER_BOUND_MS, INTERVAL_MS)?;
                self.assert_same_leaders(&before, "a standstill of all members");
            }
            Experiment::BadLink => {
                let others: Vec<usize> = (0..self.hosts.len())
                    .filter(|host| *host != leader && self.is_voter(*host))
                    .collect();
                let other = others[random.below(others.len() as u64) as usize];
                let directions = 1 + random.below(3);
                self.set_partitioned(leader, other, directions & 1 != 0);
                self.set_partitioned(other, leader, directions & 2 != 0);
                // Afterwards the two give each other up, as in Java.
                self.run_fairly_for(
                    BAD_LINK_MS.min(self.sync_limit_ms() - 2 * WAITING_INTERVAL_MS),
                    INTERVAL_MS,
                )?;
                self.assert_same_leaders(&before, "one bad link");
            }
            Experiment::SilentLeader => {
                let is_bidirectional = random.one_in(2);
                for other in 0..self.hosts.len() {
                    self.set_partitioned(leader, other, true);
                    self.set_partitioned(other, leader, is_bidirectional);
                }
                self.run_fairly_for(FAILOVER_BOUND_MS, INTERVAL_MS)?;
                self.assert_successor(Some(leader), "the leader is silent");
            }
            Experiment::Transfer => self.check_transfer(leader, random)?,
            Experiment::Partition => self.check_partition(leader, random)?,
            Experiment::HeavyWrite => self.check_heavy_write(random)?,
            Experiment::Outage => self.check_outage(leader, random)?,
            Experiment::RecurringPauses => self.check_recurring_pauses(leader, random)?,
            Experiment::BlockedPort => self.check_blocked_port(leader, random)?,
            Experiment::SlowLinks if random.one_in(2) => self.check_backlog(leader, random)?,
            Experiment::SlowLinks => self.check_sudden_delay(random)?,
            Experiment::RepeatedTransfers => self.check_repeated_transfers(leader, random)?,
        }
        Ok(())
    }

    fn check_transfer(&mut self, leader: usize, random: &mut Random) -> Result<(), Aborted> {
        for client in &mut self.clients {
            client.is_done = false;
        }
        for _ in 0..100 {
            self.submit_writes();
            self.run_fairly_for(INTERVAL_MS, INTERVAL_MS)?;
        }

        self.await_answers()?;
        let before = self.oracle.unacknowledged_commits();
        for _ in 0..1 + random.below(5) {
            self.submit_writes();
            self.run_fairly_for(INTERVAL_MS, INTERVAL_MS)?;
        }

        // These are on their way when the leader is told.
        self.submit_writes();
        let departure = if random.one_in(2) { AfterTransfer::Follow } else { AfterTransfer::Stop };
        self.deliver_inputs(leader, vec![Input::TransferLeadership { departure, to: None }]);
        self.run_fairly_for(TRANSFER_BOUND_MS, INTERVAL_MS)?;
        if departure == AfterTransfer::Stop {
            self.stop_server(leader, None);
        }

        // Where the others elect before they hear of the chosen one, a leader that stays may win.
        let excluded = (departure == AfterTransfer::Stop).then_some(leader);
        self.assert_successor(excluded, "the leader has handed over");

        self.await_answers()?;
        if self.options.observer_masters || self.options.local_sessions != LocalSessions::Off {
            // A follower closes the links of the observers that it feeds, and loses what is on its
            // way there. Refusals on local sessions are answers that the oracle does not count.
            if self.oracle.unacknowledged_commits() != before {
                self.report.note_excuse(Counter::UnansweredInTransfer);
            }
            return Ok(());
        }
        assert_eq!(
            self.oracle.unacknowledged_commits(),
            before,
            "seed {}: a planned hand-over has left writes that are committed and were not answered",
            self.scenario.seed
        );
        Ok(())
    }

    /// Returns the leader if everybody serves in its epoch, and the ensemble can do without any
    /// voter. The silence timeout must fit into syncLimit.
    pub(super) fn stable_leader(&self) -> Option<usize> {
        let config = self.oracle.config();
        let serves = |sid: &Sid| {
            self.hosts[sid.0 as usize - 1].member.as_ref().is_some_and(|member| member.is_serving)
        };

        let is_oxkeeper = self.hosts.iter().all(|host| host.java_mode.is_none() && !host.is_full);
        // An epoch whose counter ends early ends with an election.
        let is_oxkeeper =
            is_oxkeeper && self.options.last_counter == u32::MAX && self.options.silence_ms > 0;
        let is_possible = self.oracle_voter.is_none()
            && is_oxkeeper
            && self.sync_limit_ms() >= FAILOVER_BOUND_MS
            && tolerates_any_voter_failure(config);

        let leads = |host: &Host| {
            host.member
                .as_ref()
                .is_some_and(|member| member.is_serving && member.peer().role() == Role::Leading)
        };
        let leader = self.hosts.iter().position(leads);
        let epoch =
            |host: usize| self.hosts[host].member.as_ref().map(|member| member.peer().epoch());

        // A new leader may have a quorum, and the last one has not heard of it yet.
        let follows =
            |leader: usize, sid: &Sid| serves(sid) && epoch(sid.0 as usize - 1) == epoch(leader);
        // A leader that the last reconfiguration has removed is about to leave.
        leader.filter(|leader| {
            is_possible
                && self.is_voter(*leader)
                && config.members.keys().all(|sid| follows(*leader, sid))
        })
    }

    pub(super) fn sync_limit_ms(&self) -> u64 {
        u64::from(self.options.sync_limit) * self.options.tick_ms
    }

    pub(super) fn is_voter(&self, host: usize) -> bool {
        self.oracle.config().is_voter(sid_of(host))
    }

    /// Returns the epoch and the upstream of each member that serves.
    pub(super) fn followed_leaders(&self) -> Vec<Option<(i64, Option<Sid>)>> {
        let of = |host: &Host| {
            host.member
                .as_ref()
                .filter(|member| member.is_serving)
                .map(|m| (m.peer().epoch(), m.peer().upstream()))
        };
        self.hosts.iter().map(of).collect()
    }

    pub(super) fn assert_same_leaders(&self, before: &[Option<(i64, Option<Sid>)>], cause: &str) {
        let now = self.followed_leaders();
        // Spare servers that are not members come and go.
        let is_same = |host: usize| {
            !self.oracle.config().members.contains_key(&sid_of(host)) || now[host] == before[host]
        };
        assert!(
            (0..now.len()).all(is_same),
            "seed {}: {cause} has cost a leader: {before:?}, and then {now:?}",
            self.scenario.seed
        );
    }

    /// Checks `observer-gets-lease`. A member without a lease has a role and the same tree as the
    /// others, and the clients that it refuses fail over, so no other check notices it.
    pub(super) fn assert_all_leased(&self, leader: usize) {
        for sid in self.oracle.config().members.keys() {
            let host = sid.0 as usize - 1;
            let peer = self.hosts[host].member.as_ref().expect("all members serve").peer();
            let age_ms = self.local_now(host).mono_ms.saturating_sub(peer.lease_base_ms());
            assert!(
                age_ms < MAX_LEASE_AGE_MS,
                "seed {}: server {sid} has no lease after a minute without faults: it follows \
                 {:?}, and the leader is {}",
                self.scenario.seed,
                peer.leader(),
                sid_of(leader)
            );
        }
    }

    fn assert_successor(&self, excluded: Option<usize>, cause: &str) {
        let leads = |host: &Host| {
            host.member
                .as_ref()
                .is_some_and(|member| member.is_serving && member.peer().role() == Role::Leading)
        };
        let is_found =
            self.hosts.iter().enumerate().any(|(at, host)| Some(at) != excluded && leads(host));
        assert!(
            is_found,
            "seed {}: {cause}, and nobody has taken over in time: {}",
            self.scenario.seed,
            self.describe_members()
        );
    }

    pub(super) fn pause(&mut self, host: usize, ms: u64) {
        self.hosts[host].paused_until_ms = self.now.mono_ms + ms;
        self.hosts[host].paused_since_ms = Some(self.now.mono_ms);
    }

    /// Lets `ms` pass, in intervals in which all members do all their work.
    pub(super) fn run_fairly_for(&mut self, ms: u64, interval_ms: u64) -> Result<(), Aborted> {
        let end_ms = self.now.mono_ms + ms;
        while self.now.mono_ms < end_ms {
            self.advance_clock(interval_ms);

            // Twice, so that an answer takes no longer than the links make it.
            for host in 0..2 * self.hosts.len() {
                self.exchange_heartbeats(host % self.hosts.len());
            }
            for host in 0..self.hosts.len() {
                self.run_until_idle(host)?;
            }

            self.tick_clients();
            for index in 0..CLIENTS {
                self.deliver_requests(index);
            }
            self.drain_closed_sockets();
        }
        Ok(())
    }

    /// Lets a member read everything that has come in, and then look at the clock, as the server
    /// does in each turn.
    fn run_until_idle(&mut self, host: usize) -> Result<(), Aborted> {
        if self.hosts[host].member.is_none() || self.hosts[host].paused_until_ms > self.now.mono_ms
        {
            return Ok(());
        }

        self.end_pause(host);
        for _ in 0..MAX_TURNS {
            self.deliver_election(host);
            self.deliver_packets(host);

            let now = self.local_now(host);
            let Some(member) = self.hosts[host].member.as_mut() else { return Err(Aborted) };
            let outcome = member.run_log_thread(now);
            for front in 0..member.reactors().count() {
                member.drain(now, front);
            }
            self.process_outputs(host);

            let is_aborted =
                outcome.is_err() || self.hosts[host].disk.interrupted_operation().is_some();
            if is_aborted {
                self.stop_if_failed(host, outcome);
                return Err(Aborted);
            }
            if !self.has_pending_io(host) {
                break;
            }
        }

        let now = self.local_now(host);
        if let Some(member) = self.hosts[host].member.as_mut() {
            member.tick(now);
            self.process_outputs(host);
        }
        Ok(())
    }

    /// Returns whether a member has something to read or to write.
    fn has_pending_io(&self, host: usize) -> bool {
        self.election
            .iter()
            .any(|((_, to), queue)| *to == host && queue.has_arrived(self.now.mono_ms))
            || self.links.values().any(|link| link.has_bytes_for(host, self.now.mono_ms))
            || self.pending_sync(host).is_some()
            || self.hosts[host].member.as_ref().is_some_and(Member::has_work)
    }

    /// Lets a server read what a client has sent.
    fn deliver_requests(&mut self, index: usize) {
        self.send_frames(index);
        let host = self.client_hosts[index];
        if self.hosts[host].paused_until_ms <= self.now.mono_ms {
            self.read_socket(index, host);
            self.process_outputs(host);
        }
    }

    /// Lets each client write, or connect.
    pub(super) fn submit_writes(&mut self) {
        for index in 0..self.scenario.clients {
            let now_ms = self.now.mono_ms;
            match self.clients[index].connection {
                ConnectionState::Down => {
                    let runs =
                        |host: &Host| host.member.is_some() && host.paused_until_ms <= now_ms;
                    if let Some(host) =
                        self.clients[index].connect_target.filter(|host| runs(&self.hosts[*host]))
                    {
                        self.client_step(index, host);
                        self.process_outputs(host);
                    }
                }
                ConnectionState::Connecting { .. } => {}
                ConnectionState::Up { .. } if self.clients[index].can_submit() => {
                    self.clients[index].submit_write(now_ms, &mut self.random);
                    self.deliver_requests(index);
                }
                ConnectionState::Up { .. } => {}
            }
        }
    }

    /// Waits until no server has an open request. A client without a connection keeps its own.
    pub(super) fn await_answers(&mut self) -> Result<(), Aborted> {
        for _ in 0..1000 {
            if !self
                .clients
                .iter()
                .any(|client| client.connection != ConnectionState::Down && client.is_waiting())
            {
                return Ok(());
            }
            self.run_fairly_for(INTERVAL_MS, INTERVAL_MS)?;
        }
        panic!(
            "seed {}: requests without an answer in quiet time: {}",
            self.scenario.seed,
            self.describe_members()
        );
    }
}
