//! Quiet-phase scenarios with idle clients, such as lock holders, under partitions, slow
//! connections and expensive requests. [`crate::lease_checker`] checks the resulting session
//! expiries.

use super::latency::Latency;
use super::quiet_phase::{Aborted, INTERVAL_MS};
use super::*;
use oxkeeper_zab::lease;

/// The intervals while only leases run out. Shorter than a twelfth of the shortest timeout, which
/// is what the margin has to spare.
const COARSE_INTERVAL_MS: u64 = 70;
/// A member whose links were reset has disconnected its clients by then, plus two round trips.
const DISCONNECT_BOUND_MS: u64 = 2200;
const BUSY_MS: u64 = 10_000;
/// Clients with this timeout or more notice no election in one data centre.
pub(super) const MIN_KEPT_TIMEOUT_MS: u64 = 4000;

/// A client with its connection.
#[derive(Clone, Copy, Debug)]
pub(super) struct IdleClient {
    pub index: usize,
    pub host: usize,
    pub session: i64,
    pub timeout_ms: u64,
}

impl Cluster {
    /// Connects the clients, to one member after the other, and lets them be idle for a while.
    pub(super) fn connect_idle_clients(
        &mut self,
        random: &mut Random,
    ) -> Result<Vec<IdleClient>, Aborted> {
        let members: Vec<usize> =
            self.oracle.config().members.keys().map(|sid| sid.0 as usize - 1).collect();
        let first = random.below(members.len() as u64) as usize;
        for index in 0..self.scenario.clients {
            let host = members[(first + index) % members.len()];
            self.clients[index].restart_on_server(self.now.mono_ms, host);
            self.clients[index].is_done = false;
            self.tick_clients();
            if self.clients[index].connect_target == Some(host) {
                self.client_step(index, host);
                self.process_outputs(host);
            }
            self.clients[index].is_done = true;
        }

        self.run_fairly_for(1000 + random.below(3000), COARSE_INTERVAL_MS)?;

        let idle_client = |(index, client): (usize, &Client)| {
            let host = self.client_hosts[index];
            let session = client.session;
            let is_global =
                self.hosts[host].member.as_ref()?.tree().session_timeout_ms(session).is_some();
            let is_holding = is_global && matches!(client.connection, ConnectionState::Up { .. });
            is_holding.then(|| IdleClient {
                index,
                host,
                session: session.0,
                timeout_ms: client.timeout_ms(),
            })
        };
        Ok(self.clients.iter().enumerate().filter_map(idle_client).collect())
    }

    pub(super) fn is_still_connected(&self, idle_client: &IdleClient) -> bool {
        matches!(self.clients[idle_client.index].connection, ConnectionState::Up { .. })
    }

    /// Partitions a minority, in silence or with resets. Its clients still reach it, and go nowhere
    /// else.
    pub(super) fn check_partition(
        &mut self,
        leader: usize,
        random: &mut Random,
    ) -> Result<(), Aborted> {
        let is_far = random.one_in(4);
        self.latency.delay_ms = if is_far { random.below(200) } else { 0 };
        let idle_clients = self.connect_idle_clients(random)?;

        let config = self.oracle.config().clone();
        let draw = |random: &mut Random| loop {
            let drawn: BTreeSet<usize> =
                (0..self.hosts.len()).filter(|_| random.one_in(3)).collect();
            if !drawn.is_empty()
                && is_quorum_of(&config, |sid| !drawn.contains(&(sid.0 as usize - 1)))
            {
                break drawn;
            }
        };
        // A leader that is busy cannot resign, and continues granting leases to those that are cut
        // off with it.
        let tries = if random.one_in(3) { 30 } else { 0 };
        let with_leader = (0..tries)
            .map(|_| draw(random))
            .find(|drawn| drawn.contains(&leader) && drawn.len() > 1);
        let is_busy = with_leader.is_some();
        let minority = with_leader.unwrap_or_else(|| draw(random));

        let is_reset = !is_busy && random.one_in(2);
        let is_scattered = !is_busy && random.one_in(3);
        let used_observer_master: Vec<bool> =
            (0..self.hosts.len()).map(|host| self.uses_observer_master(host)).collect();
        trace!(
            "cut off: {minority:?}, reset {is_reset}, scattered {is_scattered}, {:?}, {idle_clients:?}",
            self.latency
        );

        let are_apart = |a: usize, b: usize| {
            minority.contains(&a) != minority.contains(&b)
                || (is_scattered && minority.contains(&a))
        };
        for (a, b) in (0..self.hosts.len())
            .flat_map(|a| (0..used_observer_master.len()).map(move |b| (a, b)))
            .filter(|(a, b)| are_apart(*a, *b))
        {
            self.set_partitioned(a, b, true);
        }

        let seed = self.scenario.seed;
        if is_reset {
            self.reset_links(|link| are_apart(link.leader.0, link.learner.0));
            let is_serving =
                self.hosts[leader].member.as_ref().is_some_and(|member| member.is_serving);
            assert_eq!(
                is_serving,
                !minority.contains(&leader),
                "seed {seed}: the links of {minority:?} are closed: {}",
                self.describe_members()
            );
        }

        let had_links: Vec<bool> = (0..self.hosts.len())
            .map(|host| self.links.values().any(|l| l.learner.0 == host && l.open[1]))
            .collect();
        self.keep_busy(leader, if is_busy { BUSY_MS } else { 0 });
        self.run_fairly_for(DISCONNECT_BOUND_MS + 4 * self.latency.delay_ms, INTERVAL_MS)?;

        // After silence, clients stay for as long as they can still fail over.
        let is_released = |host: usize| is_reset && !had_links[host];
        let (lost, stay): (Vec<IdleClient>, Vec<IdleClient>) =
            idle_clients.into_iter().partition(|idle_client| minority.contains(&idle_client.host));
        for idle_client in lost.iter().filter(|idle_client| is_released(idle_client.host)) {
            assert!(
                !self.is_still_connected(idle_client),
                "seed {seed}: {idle_client:?} waits at a member without a quorum: {}",
                self.describe_members()
            );
        }

        // Nor does a session last longer than its lease requires.
        let longest_ms = lost
            .iter()
            .map(|idle_client| lease::expiry_ms(idle_client.timeout_ms))
            .max()
            .unwrap_or(0);
        let limit_ms =
            self.now.mono_ms + longest_ms + 3 * self.options.tick_ms + 30 * self.latency.delay_ms;
        while let Some(idle_client) =
            lost.iter().find(|idle_client| !self.lease_checker.has_expired(idle_client.session))
        {
            assert!(
                self.now.mono_ms < limit_ms,
                "seed {seed}: the session of {idle_client:?} does not expire: {}",
                self.describe_members()
            );
            self.run_fairly_for(COARSE_INTERVAL_MS, COARSE_INTERVAL_MS)?;
        }

        // A snapshot ends connections (`clients-never-go-back`), and so does a change of leader
        // behind an observer master (`resubmit-after-uptodate`).
        let options = &self.options;
        let are_kept = options.keep_clients_ms > 0
            && options.read_only_after_ms.is_none()
            && !options.force_snapshot_sync
            && !is_far;
        let has_master =
            |host: usize| used_observer_master[host] || self.uses_observer_master(host);
        for idle_client in stay.iter().filter(|idle_client| {
            are_kept
                && idle_client.timeout_ms >= MIN_KEPT_TIMEOUT_MS
                && !has_master(idle_client.host)
        }) {
            assert!(
                self.is_still_connected(idle_client),
                "seed {seed}: {idle_client:?} has noticed that {minority:?} are cut off: {}",
                self.describe_members()
            );
        }
        Ok(())
    }

    /// Lets one write take seconds, on a long and slow link or in the members that apply it. With
    /// some seeds, the election connections carry nothing instead. Nobody is elected, and other
    /// clients stay connected.
    pub(super) fn check_heavy_write(&mut self, random: &mut Random) -> Result<(), Aborted> {
        const KILOBYTES: u64 = 20;
        let idle_clients = self.connect_idle_clients(random)?;
        let before = self.followed_leaders();

        // A leader without progress is left after syncLimit, and PINGs come only twice in a tick.
        let write_ms = 1 + random
            .below((self.sync_limit_ms() / 2).saturating_sub(self.options.tick_ms).clamp(1, 3000));
        let kind = random.below(3);
        match kind {
            0 => {
                self.latency = Latency {
                    delay_ms: random.below(201),
                    bytes_per_ms: 1 + (KILOBYTES << 10) / write_ms,
                    ..Latency::default()
                }
            }
            1 => self.latency.apply_ms_per_kib = write_ms / KILOBYTES,
            _ => self.are_heartbeats_lost = true,
        }
        trace!("burden: {:?}, {idle_clients:?}", self.latency);

        let Some((writer, others)) = idle_clients.split_first() else { return Ok(()) };
        self.clients[writer.index].submit_large_write(self.now.mono_ms, (KILOBYTES << 10) as usize);
        self.run_fairly_for(3 * write_ms + 2000, 2 * INTERVAL_MS)?;
        self.assert_same_leaders(&before, "one heavy write");

        // A member that is busy answers none of its own clients, who may give up.
        let must_stay_connected = |idle_client: &&IdleClient| {
            idle_client.timeout_ms >= MIN_KEPT_TIMEOUT_MS
                && (kind != 1 || write_ms < idle_client.timeout_ms / 4)
        };
        for idle_client in others.iter().filter(must_stay_connected) {
            assert!(
                self.is_still_connected(idle_client),
                "seed {}: {idle_client:?} has lost its connection by {:?}",
                self.scenario.seed,
                self.latency
            );
        }
        Ok(())
    }
}
