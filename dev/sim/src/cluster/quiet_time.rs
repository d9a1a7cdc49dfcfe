//! The quiet phase at the end of a run. Servers finish all their work in every step, so timing can
//! be checked: whether a short pause or one bad connection causes an election, how soon a silent
//! leader is replaced, and how long a leadership transfer takes.

use super::*;
use oxkeeper_zab::Departure;

/// The length of an interval while times are measured.
pub(super) const INTERVAL_MS: u64 = 10;
/// The intervals in which the ensemble only waits. A shorter one than the standstill that members
/// notice.
const WAITING_INTERVAL_MS: u64 = 200;
/// After so long without an election, silence is tolerated for the shortest time again.
const CALM_MS: u64 = 61_000;
/// The longest pause that must elect nobody.
const MAX_PAUSE_MS: u64 = 500;
/// How long one bad link is watched, if syncLimit permits.
const BAD_LINK_MS: u64 = 3000;
/// A silent leader has a successor by then: 700 ms of silence, and an election.
pub(super) const SILENCE_BOUND_MS: u64 = 1500;
/// A hand-over is over by then.
const HAND_OVER_BOUND_MS: u64 = 500;
/// A hand-over may take so many steps of a run in which members seldom work.
const HAND_OVER_STEPS: usize = 2000;
const MAX_TURNS: usize = 400;

/// What is observed in one run.
#[derive(Clone, Copy, Debug)]
enum Experiment {
    /// One member is paused for a moment.
    Pause,
    /// All members stand still at once, as virtual machines of one host.
    Standstill,
    /// The leader and one follower do not hear each other, in one or both directions.
    BadLink,
    /// Nobody hears the leader, which still receives everything or nothing.
    SilentLeader,
    /// The leader hands over under load, and goes on or ends.
    HandOver,
    /// A minority is cut off, with clients that hold sessions.
    Partition,
    /// One write takes seconds.
    Burden,
    /// The network is silent for a few seconds.
    Outage,
    /// Whoever leads is paused again and again, and the last leader dies.
    RecurringPauses,
    /// The leader's quorum port is blocked.
    BlockedPort,
    /// Leadership transfers follow each other, and one follower cannot take over.
    Transfers,
}

/// A disk that was to fail later has done so now, which ends the quiet time.
pub(super) struct Disturbed;

impl Experiment {
    const ALL: [Self; 12] = [
        Self::Pause,
        Self::Standstill,
        Self::BadLink,
        Self::SilentLeader,
        Self::HandOver,
        Self::Partition,
        Self::Partition,
        Self::Burden,
        Self::Outage,
        Self::RecurringPauses,
        Self::BlockedPort,
        Self::Transfers,
    ];
}

impl Cluster {
    /// Makes one experiment after the ensemble has recovered from all faults.
    pub(super) fn observe_quiet_time(&mut self) {
        let mut chance = Random::new(self.scenario.seed ^ 0x0051_1e4c_e000);
        let experiment = Experiment::ALL[chance.below(Experiment::ALL.len() as u64) as usize];
        // What is disturbed shows nothing.
        let _ = self.observe(experiment, &mut chance);
    }

    fn observe(&mut self, experiment: Experiment, chance: &mut Random) -> Result<(), Disturbed> {
        let Some(mut leader) = self.quiet_leader() else { return Ok(()) };
        // What the clients have read and heard is accounted for. New ones take their places.
        for index in 0..CLIENTS {
            self.break_line(index);
            self.clients[index].die(self.now.mono_ms);
        }
        let version = self.oracle.config().version;
        if self.asked_to_lead_at_step + HAND_OVER_STEPS > self.report.steps {
            // The one who is to lead may not have asked yet.
            self.work_for(CALM_MS, WAITING_INTERVAL_MS)?;
            leader = self.quiet_leader().ok_or(Disturbed)?;
        }
        // A member may first have to notice that its link has died before, and find the leader
        // again.
        let mut lives = None;
        while lives.replace(self.lives) != Some(self.lives) {
            self.work_for(CALM_MS, WAITING_INTERVAL_MS)?;
        }
        if self.oracle.config().version != version {
            // The last change of the ensemble was still on its way, and may have taken the leader
            // out.
            return Err(Disturbed);
        }
        // A session may have ended, or an observer have come back. The leader stays.
        assert_eq!(
            self.quiet_leader(),
            Some(leader),
            "seed {}: {} during a minute without faults",
            self.scenario.seed,
            self.roles()
        );
        if self.scenario.reloads && !self.reloading.one_in(4) {
            trace!("quiet time: reloads, {leader} leads");
            return self.observe_reloads(chance);
        }
        trace!("quiet time: {experiment:?}, {leader} leads");
        self.report.experiments[experiment as usize] += 1;
        let before = self.followed_leaders();
        match experiment {
            Experiment::Pause => {
                let host = chance.below(self.hosts.len() as u64) as usize;
                self.pause(host, chance.below(MAX_PAUSE_MS + 1));
                self.work_for(2 * SILENCE_BOUND_MS, INTERVAL_MS)?;
                self.assert_unchanged(&before, "a short pause");
            }
            Experiment::Standstill => {
                let config = self.oracle.config();
                // Observers are heard only twice in a tick.
                let unheard_ms = if config.members.keys().all(|sid| config.is_voter(*sid)) {
                    0
                } else {
                    self.options.tick_ms
                };
                let longest_ms =
                    self.sync_limit_ms().saturating_sub(unheard_ms + 2 * WAITING_INTERVAL_MS);
                self.pass(chance.below(longest_ms.max(1)));
                self.work_for(2 * SILENCE_BOUND_MS, INTERVAL_MS)?;
                self.assert_unchanged(&before, "a standstill of all members");
            }
            Experiment::BadLink => {
                let others: Vec<usize> = (0..self.hosts.len())
                    .filter(|host| *host != leader && self.is_voter(*host))
                    .collect();
                let other = others[chance.below(others.len() as u64) as usize];
                let directions = 1 + chance.below(3);
                self.set_cut(leader, other, directions & 1 != 0);
                self.set_cut(other, leader, directions & 2 != 0);
                // Afterwards the two give each other up, as in Java.
                self.work_for(
                    BAD_LINK_MS.min(self.sync_limit_ms() - 2 * WAITING_INTERVAL_MS),
                    INTERVAL_MS,
                )?;
                self.assert_unchanged(&before, "one bad link");
            }
            Experiment::SilentLeader => {
                let is_deaf = chance.one_in(2);
                for other in 0..self.hosts.len() {
                    self.set_cut(leader, other, true);
                    self.set_cut(other, leader, is_deaf);
                }
                self.work_for(SILENCE_BOUND_MS, INTERVAL_MS)?;
                self.assert_successor(Some(leader), "the leader is silent");
            }
            Experiment::HandOver => self.observe_hand_over(leader, chance)?,
            Experiment::Partition => self.observe_partition(leader, chance)?,
            Experiment::Burden => self.observe_burden(chance)?,
            Experiment::Outage => self.observe_outage(leader, chance)?,
            Experiment::RecurringPauses => self.observe_recurring_pauses(leader, chance)?,
            Experiment::BlockedPort => self.observe_blocked_port(leader, chance)?,
            Experiment::Transfers => self.observe_transfers(leader, chance)?,
        }
        Ok(())
    }

    fn observe_hand_over(&mut self, leader: usize, chance: &mut Random) -> Result<(), Disturbed> {
        self.clients.iter_mut().for_each(|client| client.is_done = false);
        for _ in 0..100 {
            self.write_quietly();
            self.work_for(INTERVAL_MS, INTERVAL_MS)?;
        }
        self.await_answers()?;
        let before = self.oracle.undecided();
        for _ in 0..1 + chance.below(5) {
            self.write_quietly();
            self.work_for(INTERVAL_MS, INTERVAL_MS)?;
        }
        // These are on their way when the leader is told.
        self.write_quietly();
        let departure = if chance.one_in(2) { Departure::Follow } else { Departure::Stop };
        self.give(leader, vec![Input::HandOver { departure, to: None }]);
        self.work_for(HAND_OVER_BOUND_MS, INTERVAL_MS)?;
        if departure == Departure::Stop {
            self.end(leader, None);
        }
        // Where the others elect before they hear of the chosen one, a leader that stays may win.
        let excluded = (departure == Departure::Stop).then_some(leader);
        self.assert_successor(excluded, "the leader has handed over");
        self.await_answers()?;
        if self.options.observer_masters || self.options.local_sessions != LocalSessions::Off {
            // A follower closes the links of the observers that it feeds, and loses what is on its
            // way there. Refusals on local sessions are answers that the oracle does not count.
            return Ok(());
        }
        assert_eq!(
            self.oracle.undecided(),
            before,
            "seed {}: a planned hand-over has left writes that are committed and were not answered",
            self.scenario.seed
        );
        Ok(())
    }

    /// Returns the leader if everybody serves in its epoch, and the ensemble can do without any
    /// voter. The patience must fit into syncLimit.
    fn quiet_leader(&self) -> Option<usize> {
        let config = self.oracle.config();
        let serves = |sid: &Sid| {
            self.hosts[sid.0 as usize - 1].member.as_ref().is_some_and(|member| member.is_serving)
        };
        let is_oxkeeper = self.hosts.iter().all(|host| host.javas_life.is_none() && !host.is_full);
        // An epoch whose counter ends early ends with an election.
        let is_oxkeeper =
            is_oxkeeper && self.options.last_counter == u32::MAX && self.options.silence_ms > 0;
        let is_possible = self.oracle_favours.is_none()
            && is_oxkeeper
            && self.sync_limit_ms() >= SILENCE_BOUND_MS
            && any_can_be_spared(config);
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
        // One that the last change takes out is about to leave.
        leader.filter(|leader| {
            is_possible
                && self.is_voter(*leader)
                && config.members.keys().all(|sid| follows(*leader, sid))
        })
    }

    pub(super) fn sync_limit_ms(&self) -> u64 {
        u64::from(self.options.sync_limit) * self.options.tick_ms
    }

    fn is_voter(&self, host: usize) -> bool {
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

    pub(super) fn assert_unchanged(&self, before: &[Option<(i64, Option<Sid>)>], why: &str) {
        let now = self.followed_leaders();
        // Spare servers that are not members come and go.
        let is_same = |host: usize| {
            !self.oracle.config().members.contains_key(&sid_of(host)) || now[host] == before[host]
        };
        assert!(
            (0..now.len()).all(is_same),
            "seed {}: {why} has cost a leader: {before:?}, and then {now:?}",
            self.scenario.seed
        );
    }

    fn assert_successor(&self, excluded: Option<usize>, why: &str) {
        let leads = |host: &Host| {
            host.member
                .as_ref()
                .is_some_and(|member| member.is_serving && member.peer().role() == Role::Leading)
        };
        let is_found =
            self.hosts.iter().enumerate().any(|(at, host)| Some(at) != excluded && leads(host));
        assert!(
            is_found,
            "seed {}: {why}, and nobody has taken over in time: {}",
            self.scenario.seed,
            self.roles()
        );
    }

    pub(super) fn pause(&mut self, host: usize, ms: u64) {
        self.hosts[host].paused_until_ms = self.now.mono_ms + ms;
        self.hosts[host].paused_since_ms = Some(self.now.mono_ms);
    }

    /// Lets so much time pass, in intervals in which all members do all their work.
    pub(super) fn work_for(&mut self, ms: u64, interval_ms: u64) -> Result<(), Disturbed> {
        let end_ms = self.now.mono_ms + ms;
        while self.now.mono_ms < end_ms {
            self.pass(interval_ms);
            // Twice, so that an answer takes no longer than the links make it.
            (0..2 * self.hosts.len()).for_each(|host| self.beat(host % self.hosts.len()));
            for host in 0..self.hosts.len() {
                self.work(host)?;
            }
            self.tick_clients();
            (0..CLIENTS).for_each(|index| self.read_quietly(index));
            self.drain_closed_sockets();
        }
        Ok(())
    }

    /// Lets a member read everything that has come in, and then look at the clock, as the server
    /// does in each turn.
    fn work(&mut self, host: usize) -> Result<(), Disturbed> {
        if self.hosts[host].member.is_none() || self.hosts[host].paused_until_ms > self.now.mono_ms
        {
            return Ok(());
        }
        self.end_pause(host);
        for _ in 0..MAX_TURNS {
            self.deliver_election(host);
            self.deliver_packets(host);
            let now = self.local_now(host);
            let Some(member) = self.hosts[host].member.as_mut() else { return Err(Disturbed) };
            let outcome = member.log(now);
            (0..member.reactors().count()).for_each(|front| member.drain(now, front));
            self.process_outputs(host);
            let is_disturbed = outcome.is_err() || self.hosts[host].disk.stopped_before().is_some();
            if is_disturbed {
                self.judge_outcome(host, outcome);
                return Err(Disturbed);
            }
            if !self.has_mail(host) {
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
    fn has_mail(&self, host: usize) -> bool {
        self.election
            .iter()
            .any(|((_, to), queue)| *to == host && queue.has_arrived(self.now.mono_ms))
            || self.links.values().any(|link| link.has_bytes_for(host, self.now.mono_ms))
            || self.hosts[host].member.as_ref().is_some_and(Member::has_work)
    }

    /// Lets a server read what a client has sent.
    fn read_quietly(&mut self, index: usize) {
        self.send_frames(index);
        let host = self.at[index];
        if self.hosts[host].paused_until_ms <= self.now.mono_ms {
            self.read_socket(index, host);
            self.process_outputs(host);
        }
    }

    /// Lets each client write, or connect.
    pub(super) fn write_quietly(&mut self) {
        for index in 0..self.scenario.clients {
            let now_ms = self.now.mono_ms;
            match self.clients[index].line {
                Line::Down => {
                    let runs =
                        |host: &Host| host.member.is_some() && host.paused_until_ms <= now_ms;
                    if let Some(host) =
                        self.clients[index].wanted.filter(|host| runs(&self.hosts[*host]))
                    {
                        self.client_step(index, host);
                        self.process_outputs(host);
                    }
                }
                Line::Asking { .. } => {}
                Line::Up { .. } if self.clients[index].can_ask() => {
                    self.clients[index].ask_to_write(now_ms, &mut self.random);
                    self.read_quietly(index);
                }
                Line::Up { .. } => {}
            }
        }
    }

    /// Waits until no server has an open request. A client without a connection keeps its own.
    pub(super) fn await_answers(&mut self) -> Result<(), Disturbed> {
        for _ in 0..1000 {
            if !self.clients.iter().any(|client| client.line != Line::Down && client.is_waiting()) {
                return Ok(());
            }
            self.work_for(INTERVAL_MS, INTERVAL_MS)?;
        }
        panic!(
            "seed {}: requests without an answer in quiet time: {}",
            self.scenario.seed,
            self.roles()
        );
    }
}
