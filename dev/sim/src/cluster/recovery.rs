//! Bounds the time from a fault until a connected quorum commits again.
//!
//! In most of a run the servers get their turns by chance, so times mean nothing. After some
//! faults, of any kind, the run therefore changes to fair scheduling. Nothing is repaired: the
//! fault and all earlier ones stay as they are.

use super::known_delays::KnownDelays;
use super::quiet_phase::Aborted;
use super::*;

/// The mean number of steps between two measurements.
const STEPS_BETWEEN: u64 = 500;
const INTERVAL_MS: u64 = 40;
/// The time for elections, including one whose winner cannot be reached.
const ELECTIONS_MS: u64 = 5000;

impl Cluster {
    /// Now and then measures the recovery from the fault that has just occurred.
    pub(super) fn sample_recovery(&mut self, random: &mut Random) {
        let steps = self.report[Counter::Steps]
            - std::mem::replace(&mut self.fault_step, self.report[Counter::Steps]);
        // With an oracle, no quorum decides who leads. Epochs that end after a few transactions
        // cause one election after the other under load.
        let is_measurable = self.oracle_voter.is_none() && self.options.last_counter == u32::MAX;
        if !is_measurable
            || random.below(STEPS_BETWEEN) >= steps as u64
            || !self.has_connected_quorum()
        {
            return;
        }

        // As in ZooKeeper, a link that stalls in its handshake is noticed only after initLimit.
        let is_joining = |link: &Link| !self.hosts[link.learner.0].is_serving();
        let MemberOptions { init_limit, sync_limit, tick_ms, .. } = self.options;
        let limit = if self.links.values().any(is_joining) { init_limit } else { sync_limit };
        // Each broken path can make another winner unreachable.
        let elections_ms = ELECTIONS_MS * (1 + self.broken_paths());
        let bound_ms = u64::from(limit + 2) * tick_ms + elections_ms;

        trace!("recovery within {bound_ms} ms from {}", self.now.mono_ms);
        let outcome = self.await_commits(bound_ms, INTERVAL_MS, "a fault");
        self.report[Counter::Recoveries] += usize::from(outcome.is_ok());
    }

    /// Runs under load until a leader with working links to a quorum has committed all that it had
    /// proposed by then. Returns that leader.
    pub(super) fn await_commits(
        &mut self,
        bound_ms: u64,
        interval_ms: u64,
        cause: &str,
    ) -> Result<usize, Aborted> {
        let mut limit_ms = self.now.mono_ms + bound_ms;
        let mut delays = KnownDelays::new(self);
        let mut awaited = None;
        while self.has_connected_quorum() {
            self.submit_writes();
            let leader = (0..self.hosts.len()).find(|host| self.leads_quorum(*host));
            match leader.and_then(|host| Some((host, self.hosts[host].member.as_ref()?.peer()))) {
                Some((host, peer))
                    if peer.last_committed() >= *awaited.get_or_insert(peer.last_logged()) =>
                {
                    return Ok(host);
                }
                Some(_) => {}
                None => awaited = None,
            }

            let is_overdue = self.now.mono_ms >= limit_ms;
            delays.observe(self, is_overdue);
            let mut extra_ms = 0;
            if is_overdue && let Some((delay, ms)) = delays.longest() {
                self.report.note_excuse(delay);
                extra_ms = ms;
            }

            assert!(
                self.now.mono_ms < limit_ms + extra_ms,
                "seed {}: a connected quorum commits nothing {bound_ms} ms after {cause}: {}; cut \
                 {:?}",
                self.scenario.seed,
                self.describe_members(),
                self.partitions
                    .iter()
                    .filter_map(|(path, is_partitioned)| is_partitioned.then_some(path))
                    .collect::<Vec<_>>(),
            );

            let proposed = self.last_proposal_of_paused_leader();
            self.run_fairly_for(interval_ms, interval_ms)?;
            // A paused member runs for an instant when one of its links closes. If it proposes
            // then, its followers have heard from it, and the rest of the pause is a new fault.
            if proposed.is_some() && self.last_proposal_of_paused_leader() > proposed {
                limit_ms = self.now.mono_ms + bound_ms;
            }
        }
        Err(Aborted)
    }

    fn last_proposal_of_paused_leader(&self) -> Option<Zxid> {
        self.hosts
            .iter()
            .filter(|host| host.paused_until_ms > self.now.mono_ms.max(host.busy_until_ms))
            .filter_map(|host| host.member.as_ref().map(Member::peer))
            .filter(|peer| peer.role() == Role::Leading)
            .map(|peer| peer.last_logged())
            .max()
    }

    fn leads_quorum(&self, leader: usize) -> bool {
        let serves = |host: usize| {
            let Host { member, paused_until_ms, .. } = &self.hosts[host];
            *paused_until_ms <= self.now.mono_ms && member.as_ref().is_some_and(|it| it.is_serving)
        };
        let is_linked = |host: usize| {
            let works = |link: &Link| link.open == [true; 2] && link.stalled == [false; 2];
            self.are_connected(leader, host)
                && self
                    .links
                    .values()
                    .any(|l| (l.leader.0, l.learner.0) == (leader, host) && works(l))
        };

        let peer = self.hosts[leader].member.as_ref().map(Member::peer);
        serves(leader)
            && peer.is_some_and(|peer| {
                peer.role() == Role::Leading && !peer.is_transferring_leadership()
            })
            && is_quorum_of(self.oracle.config(), |sid| {
                let host = sid.0 as usize - 1;
                host == leader || (serves(host) && is_linked(host))
            })
    }

    /// Counts the pairs of servers that do not reach each other, but both reach a third one.
    fn broken_paths(&self) -> u64 {
        let hosts = || 0..self.hosts.len();
        let is_broken = |&(a, b): &(usize, usize)| {
            !self.are_connected(a, b)
                && hosts().any(|c| self.are_connected(a, c) && self.are_connected(b, c))
        };
        hosts().flat_map(|a| (0..a).map(move |b| (a, b))).filter(is_broken).count() as u64
    }

    pub(super) fn are_connected(&self, a: usize, b: usize) -> bool {
        !self.is_partitioned(a, b) && !self.is_partitioned(b, a)
    }

    /// Returns whether a quorum of healthy voters all reach each other. Where files were lost or a
    /// reconfiguration is under way, safety may demand that they wait.
    fn has_connected_quorum(&self) -> bool {
        let config = self.oracle.config();
        let may_block = |host: &Host| {
            let is_unsettled = |member: &Member| {
                let peer = member.peer();
                peer.standing() != Standing::Whole
                    || peer.bootstrap_wait().is_some()
                    || [peer.config(), peer.last_seen_config()].map(|it| it.version)
                        != [config.version; 2]
            };
            let has_bad_files = host.is_corrupt
                || host.has_lost_data
                || host.has_deleted_files
                || host.has_replaced_files;
            has_bad_files
                || host.has_foreign_files
                || host.is_full
                || host.reload.is_some()
                || host.member.as_ref().is_some_and(is_unsettled)
        };

        let is_healthy = |host: &Host| {
            host.member.is_some()
                && host.paused_until_ms <= self.now.mono_ms.max(host.busy_until_ms)
                && !host.is_port_blocked
        };
        let is_quorum = |set: u32| {
            let hosts = || (0..self.hosts.len()).filter(move |host| set & 1 << host != 0);
            hosts().all(|a| is_healthy(&self.hosts[a]) && hosts().all(|b| self.are_connected(a, b)))
                && is_quorum_of(config, |sid| set & 1 << (sid.0 - 1) != 0)
        };

        !self.hosts.iter().any(may_block)
            && !(0..self.hosts.len()).any(|host| self.is_refused_after_restore(host))
            && (1..1 << self.hosts.len()).any(is_quorum)
    }
}
