//! Quiet-phase scenarios with idle clients, such as lock holders, under partitions, slow
//! connections and expensive requests. [`crate::told`] checks the resulting session expiries.

use super::physics::Physics;
use super::quiet_time::{Disturbed, INTERVAL_MS};
use super::*;
use oxkeeper_zab::lease;

/// The intervals while only leases run out. Shorter than a twelfth of the shortest timeout, which
/// is what the margin has to spare.
const COARSE_INTERVAL_MS: u64 = 70;
/// A member whose links were reset has let its clients go by then, plus two round trips.
const LET_GO_BOUND_MS: u64 = 2200;
const BUSY_MS: u64 = 10_000;
/// Clients with this timeout or more notice no election in one data centre.
pub(super) const UNNOTICED_MS: u64 = 4000;

/// A client with its connection.
#[derive(Clone, Copy, Debug)]
pub(super) struct Holder {
    pub index: usize,
    pub host: usize,
    pub session: i64,
    pub timeout_ms: u64,
}

impl Cluster {
    /// Connects the clients, to one member after the other, and lets them be idle for a while.
    pub(super) fn seat_holders(&mut self, chance: &mut Random) -> Result<Vec<Holder>, Disturbed> {
        let members: Vec<usize> =
            self.oracle.config().members.keys().map(|sid| sid.0 as usize - 1).collect();
        let first = chance.below(members.len() as u64) as usize;
        for index in 0..self.scenario.clients {
            let host = members[(first + index) % members.len()];
            self.clients[index].head_for(self.now.mono_ms, host);
            self.clients[index].is_done = false;
            self.tick_clients();
            if self.clients[index].wanted == Some(host) {
                self.client_step(index, host);
                self.process_outputs(host);
            }
            self.clients[index].is_done = true;
        }
        self.work_for(1000 + chance.below(3000), COARSE_INTERVAL_MS)?;
        let holder = |(index, client): (usize, &Client)| {
            let (host, session) = (self.at[index], client.session);
            let is_global =
                self.hosts[host].member.as_ref()?.tree().session_timeout_ms(session).is_some();
            let is_holding = is_global && matches!(client.line, Line::Up { .. });
            is_holding.then(|| Holder {
                index,
                host,
                session: session.0,
                timeout_ms: client.timeout_ms(),
            })
        };
        Ok(self.clients.iter().enumerate().filter_map(holder).collect())
    }

    pub(super) fn is_seated(&self, holder: &Holder) -> bool {
        matches!(self.clients[holder.index].line, Line::Up { .. })
    }

    /// Cuts a minority off, in silence or with resets. Its clients still reach it, and go nowhere
    /// else.
    pub(super) fn observe_partition(
        &mut self,
        leader: usize,
        chance: &mut Random,
    ) -> Result<(), Disturbed> {
        let is_far = chance.one_in(4);
        self.physics.delay_ms = if is_far { chance.below(200) } else { 0 };
        let holders = self.seat_holders(chance)?;
        let config = self.oracle.config().clone();
        let draw = |chance: &mut Random| loop {
            let drawn: BTreeSet<usize> =
                (0..self.hosts.len()).filter(|_| chance.one_in(3)).collect();
            if !drawn.is_empty() && decide(&config, |sid| !drawn.contains(&(sid.0 as usize - 1))) {
                break drawn;
            }
        };
        // A leader that is busy cannot resign, and goes on granting leases to those that are cut
        // off with it.
        let tries = if chance.one_in(3) { 30 } else { 0 };
        let with_leader = (0..tries)
            .map(|_| draw(chance))
            .find(|drawn| drawn.contains(&leader) && drawn.len() > 1);
        let is_busy = with_leader.is_some();
        let minority = with_leader.unwrap_or_else(|| draw(chance));
        let (is_reset, is_scattered) = (!is_busy && chance.one_in(2), !is_busy && chance.one_in(3));
        let was_fed: Vec<bool> =
            (0..self.hosts.len()).map(|host| self.uses_observer_master(host)).collect();
        trace!(
            "cut off: {minority:?}, reset {is_reset}, scattered {is_scattered}, {:?}, {holders:?}",
            self.physics
        );
        let are_apart = |a: usize, b: usize| {
            minority.contains(&a) != minority.contains(&b)
                || (is_scattered && minority.contains(&a))
        };
        for (a, b) in (0..self.hosts.len())
            .flat_map(|a| (0..was_fed.len()).map(move |b| (a, b)))
            .filter(|(a, b)| are_apart(*a, *b))
        {
            self.set_cut(a, b, true);
        }
        let seed = self.scenario.seed;
        if is_reset {
            self.reset_links(|link| are_apart(link.leader.0, link.learner.0));
            let leads_on =
                self.hosts[leader].member.as_ref().is_some_and(|member| member.is_serving);
            assert_eq!(
                leads_on,
                !minority.contains(&leader),
                "seed {seed}: the links of {minority:?} are closed: {}",
                self.roles()
            );
        }
        let had_links: Vec<bool> = (0..self.hosts.len())
            .map(|host| self.links.values().any(|l| l.learner.0 == host && l.open[1]))
            .collect();
        self.keep_busy(leader, if is_busy { BUSY_MS } else { 0 });
        self.work_for(LET_GO_BOUND_MS + 4 * self.physics.delay_ms, INTERVAL_MS)?;
        // After silence, clients stay for as long as they can still fail over.
        let is_released = |host: usize| is_reset && !had_links[host];
        let (lost, stay): (Vec<Holder>, Vec<Holder>) =
            holders.into_iter().partition(|holder| minority.contains(&holder.host));
        for holder in lost.iter().filter(|holder| is_released(holder.host)) {
            assert!(
                !self.is_seated(holder),
                "seed {seed}: {holder:?} waits at a member without a quorum: {}",
                self.roles()
            );
        }
        // Nor does a session last longer than its lease requires.
        let longest_ms =
            lost.iter().map(|holder| lease::expiry_ms(holder.timeout_ms)).max().unwrap_or(0);
        let limit_ms =
            self.now.mono_ms + longest_ms + 3 * self.options.tick_ms + 30 * self.physics.delay_ms;
        while let Some(holder) = lost.iter().find(|holder| !self.told.has_expired(holder.session)) {
            assert!(
                self.now.mono_ms < limit_ms,
                "seed {seed}: the session of {holder:?} does not expire: {}",
                self.roles()
            );
            self.work_for(COARSE_INTERVAL_MS, COARSE_INTERVAL_MS)?;
        }
        // A snapshot ends connections (`only-forward`), and so does a change of leader behind an
        // observer master (`settled-first`).
        let options = &self.options;
        let are_kept = options.keep_clients_ms > 0
            && options.read_only_after_ms.is_none()
            && !options.force_snapshot_sync
            && !is_far;
        let has_master = |host: usize| was_fed[host] || self.uses_observer_master(host);
        for holder in stay.iter().filter(|holder| {
            are_kept && holder.timeout_ms >= UNNOTICED_MS && !has_master(holder.host)
        }) {
            assert!(
                self.is_seated(holder),
                "seed {seed}: {holder:?} has noticed that {minority:?} are cut off: {}",
                self.roles()
            );
        }
        Ok(())
    }

    /// Lets one write take seconds, on a long and slow link or in the members that apply it. With
    /// `is_detoured`, the election connections carry nothing instead. Nobody is elected, and other
    /// clients stay connected.
    pub(super) fn observe_burden(&mut self, chance: &mut Random) -> Result<(), Disturbed> {
        const KILOBYTES: u64 = 20;
        let holders = self.seat_holders(chance)?;
        let before = self.followed_leaders();
        // A leader without progress is left after syncLimit, and PINGs come only twice in a tick.
        let burden_ms = 1 + chance
            .below((self.sync_limit_ms() / 2).saturating_sub(self.options.tick_ms).clamp(1, 3000));
        let kind = chance.below(3);
        match kind {
            0 => {
                self.physics = Physics {
                    delay_ms: chance.below(201),
                    bytes_per_ms: 1 + (KILOBYTES << 10) / burden_ms,
                    kilobyte_ms: 0,
                }
            }
            1 => self.physics.kilobyte_ms = burden_ms / KILOBYTES,
            _ => self.are_beats_lost = true,
        }
        trace!("burden: {:?}, {holders:?}", self.physics);
        let Some((writer, others)) = holders.split_first() else { return Ok(()) };
        self.clients[writer.index].ask_to_write_much(self.now.mono_ms, (KILOBYTES << 10) as usize);
        self.work_for(3 * burden_ms + 2000, 2 * INTERVAL_MS)?;
        self.assert_unchanged(&before, "one heavy write");
        // A member that is busy answers none of its own clients, who may give up.
        let is_patient = |holder: &&Holder| {
            holder.timeout_ms >= UNNOTICED_MS && (kind != 1 || burden_ms < holder.timeout_ms / 4)
        };
        for holder in others.iter().filter(is_patient) {
            assert!(
                self.is_seated(holder),
                "seed {}: {holder:?} has lost its connection by {:?}",
                self.scenario.seed,
                self.physics
            );
        }
        Ok(())
    }
}
