//! Experiments of the quiet time with everyday faults: short outages, recurring pauses, a blocked
//! quorum port, and leadership transfers. [`super::disconnects`] judges every closed connection.

use super::quiet_time::{Disturbed, INTERVAL_MS, SILENCE_BOUND_MS};
use super::*;
use oxkeeper_zab::Departure;

const COARSE_INTERVAL_MS: u64 = 50;
/// A server that reaches nobody knows it by then.
const ISOLATED_MS: u64 = 2000;
/// A leader that cannot be reached is given up after this time.
const CONNECT_TIMEOUT_MS: u64 = 2000;
const TRANSFER_BOUND_MS: u64 = 500;
/// More than is forwarded again after a crash.
const LARGE_WRITE_BYTES: usize = 70_000;

impl Cluster {
    /// Drops all packets of one server, or of all, for less than syncLimit. TCP delivers them later.
    pub(super) fn observe_outage(
        &mut self,
        leader: usize,
        chance: &mut Random,
    ) -> Result<(), Disturbed> {
        let (holders, seed) = (self.seat_holders(chance)?, self.scenario.seed);
        let count = self.hosts.len();
        let only = [None, Some(leader), Some(chance.below(count as u64) as usize)];
        let only = only[chance.below(3) as usize];
        let is_affected = |host: usize| only.is_none_or(|only| only == host);
        let outage_ms = chance.below(self.sync_limit_ms() - self.options.tick_ms - 500);
        trace!("outage of {outage_ms} ms at {only:?}: {holders:?}");
        let before = self.followed_leaders();
        let paths = || (0..count).flat_map(|a| (0..count).map(move |b| (a, b)));
        self.retransmit_at_ms = Some(self.now.mono_ms + outage_ms + COARSE_INTERVAL_MS);
        paths().for_each(|(a, b)| self.set_cut(a, b, is_affected(a) || is_affected(b)));
        self.work_for(outage_ms, COARSE_INTERVAL_MS)?;
        if only != Some(leader) {
            self.assert_unchanged(&before, "a short outage");
        }
        let mut displaced = holders;
        displaced.retain(|holder| {
            let due_ms = lease::failover_ms(holder.timeout_ms).max(ISOLATED_MS);
            is_affected(holder.host) && outage_ms > due_ms + COARSE_INTERVAL_MS
        });
        for holder in &displaced {
            assert!(!self.is_seated(holder), "seed {seed}: {holder:?} has no time to fail over");
        }
        self.retransmit_at_ms = None;
        paths().for_each(|(a, b)| self.set_cut(a, b, false));
        self.reset_links(|link| link.open != [true; 2]);
        let healed_ms = self.now.mono_ms;
        self.await_commits(SILENCE_BOUND_MS, INTERVAL_MS, "a short outage")?;
        self.work_for(3000, COARSE_INTERVAL_MS)?;
        // These clients had no server to fail over to.
        for holder in displaced.iter().filter(|_| only.is_none()) {
            let is_due = self.now.mono_ms >= healed_ms + holder.timeout_ms;
            assert!(
                is_due || !self.told.has_expired(holder.session),
                "seed {seed}: {holder:?} had no time to reconnect"
            );
        }
        Ok(())
    }

    /// Pauses whoever leads, again and again. Only the first pause may cause an election, and a
    /// leader that then stays silent is still replaced.
    pub(super) fn observe_recurring_pauses(
        &mut self,
        mut leader: usize,
        chance: &mut Random,
    ) -> Result<(), Disturbed> {
        let longest_ms = (self.sync_limit_ms() - self.options.tick_ms).min(4000) - 500;
        let Some(spread_ms) = longest_ms.checked_sub(1000) else { return Ok(()) };
        let pause_ms = 1000 + chance.below(spread_ms + 1);
        self.seat_holders(chance)?;
        for round in 0..3 {
            let before = self.followed_leaders()[leader];
            self.pause(leader, pause_ms);
            self.work_for(pause_ms + SILENCE_BOUND_MS, COARSE_INTERVAL_MS)?;
            leader = self.await_commits(SILENCE_BOUND_MS, INTERVAL_MS, "a pause")?;
            assert!(
                round == 0 || self.followed_leaders()[leader] == before,
                "seed {}: each pause of {pause_ms} ms causes an election",
                self.scenario.seed
            );
        }
        self.pause(leader, 10 * self.sync_limit_ms());
        self.await_commits(pause_ms + SILENCE_BOUND_MS, INTERVAL_MS, "pauses and a death").map(drop)
    }

    /// Blocks the quorum port of one leader after the other. Their election ports still work.
    pub(super) fn observe_blocked_port(
        &mut self,
        mut leader: usize,
        chance: &mut Random,
    ) -> Result<(), Disturbed> {
        self.seat_holders(chance)?;
        self.clients.iter_mut().for_each(|client| client.is_done = false);
        for _ in 0..2 {
            self.set_port_blocked(leader, true);
            let mut bound_ms = CONNECT_TIMEOUT_MS + SILENCE_BOUND_MS;
            match chance.one_in(2) {
                true => self.reset_links(|link| link.leader.0 == leader),
                false => bound_ms += self.sync_limit_ms(),
            }
            let next = self.await_commits(bound_ms, 2 * INTERVAL_MS, "a blocked quorum port")?;
            self.set_port_blocked(std::mem::replace(&mut leader, next), false);
            self.work_for(SILENCE_BOUND_MS, COARSE_INTERVAL_MS)?;
        }
        Ok(())
    }

    /// Transfers the leadership in quick succession under load, while one follower is down,
    /// unreachable or stopping.
    pub(super) fn observe_transfers(
        &mut self,
        mut leader: usize,
        chance: &mut Random,
    ) -> Result<(), Disturbed> {
        let holders = self.seat_holders(chance)?;
        let quorum = self.oracle.config().quorum();
        let candidates = quorum.voters().iter().filter(|sid| quorum.weight(**sid) > 0);
        let unfit = candidates.map(|sid| sid.0 as usize - 1).filter(|host| *host != leader).max();
        let unfit = unfit.ok_or(Disturbed)?;
        match chance.below(3) {
            0 => self.end(unfit, None),
            // The port of an observer master cannot be checked.
            1 if !self.options.observer_masters => self.set_port_blocked(unfit, true),
            _ => self.give(unfit, vec![Input::Stopping(true)]),
        }
        self.clients.iter_mut().for_each(|client| client.is_done = false);
        for _ in 0..6 {
            self.give(leader, vec![Input::HandOver { departure: Departure::Follow, to: None }]);
            self.work_for(chance.below(5) * INTERVAL_MS, INTERVAL_MS)?;
            if let Some(writer) = holders.get(chance.below(2 * CLIENTS as u64) as usize)
                && self.is_seated(writer)
                && self.clients[writer.index].can_ask()
            {
                self.clients[writer.index].ask_to_write_much(self.now.mono_ms, LARGE_WRITE_BYTES);
            }
            leader = self.await_commits(TRANSFER_BOUND_MS, INTERVAL_MS, "a leadership transfer")?;
            assert_ne!(leader, unfit, "seed {}: the successor is stopping", self.scenario.seed);
        }
        self.await_answers()
    }
}
