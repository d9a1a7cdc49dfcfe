//! Experiments of the quiet phase with everyday faults: short outages, recurring pauses, a blocked
//! quorum port, and leadership transfers. [`super::disconnects`] checks every closed connection.

use super::quiet_phase::{Aborted, FAILOVER_BOUND_MS, INTERVAL_MS};
use super::*;
use oxkeeper_zab::AfterTransfer;

const COARSE_INTERVAL_MS: u64 = 50;
/// A server that reaches nobody knows it by then.
const ISOLATED_MS: u64 = 2000;
/// A leader that cannot be reached is given up after this time.
pub(super) const CONNECT_TIMEOUT_MS: u64 = 2000;
const TRANSFER_BOUND_MS: u64 = 500;
/// More than is forwarded again after a crash.
const LARGE_WRITE_BYTES: usize = 70_000;

impl Cluster {
    /// Drops all packets of one server, or of all, for less than syncLimit. TCP delivers them
    /// later.
    pub(super) fn check_outage(
        &mut self,
        leader: usize,
        random: &mut Random,
    ) -> Result<(), Aborted> {
        let idle_clients = self.connect_idle_clients(random)?;
        let seed = self.scenario.seed;
        let count = self.hosts.len();
        let only = [None, Some(leader), Some(random.below(count as u64) as usize)];
        let only = only[random.below(3) as usize];
        let is_affected = |host: usize| only.is_none_or(|only| only == host);
        let outage_ms = random.below(self.sync_limit_ms() - self.options.tick_ms - 500);
        trace!("outage of {outage_ms} ms at {only:?}: {idle_clients:?}");

        let before = self.followed_leaders();
        let paths = || (0..count).flat_map(|a| (0..count).map(move |b| (a, b)));
        self.retransmit_at_ms = Some(self.now.mono_ms + outage_ms + COARSE_INTERVAL_MS);
        for (a, b) in paths() {
            self.set_partitioned(a, b, is_affected(a) || is_affected(b));
        }
        self.run_fairly_for(outage_ms, COARSE_INTERVAL_MS)?;

        if only != Some(leader) {
            self.assert_same_leaders(&before, "a short outage");
        }

        let mut displaced = idle_clients;
        displaced.retain(|idle_client| {
            let due_ms = lease::failover_after_ms(idle_client.timeout_ms).max(ISOLATED_MS);
            is_affected(idle_client.host) && outage_ms > due_ms + COARSE_INTERVAL_MS
        });
        for idle_client in &displaced {
            assert!(
                !self.is_still_connected(idle_client),
                "seed {seed}: {idle_client:?} has no time to fail over"
            );
        }

        self.retransmit_at_ms = None;
        for (a, b) in paths() {
            self.set_partitioned(a, b, false);
        }
        self.reset_links(|link| link.open != [true; 2]);
        let healed_ms = self.now.mono_ms;
        self.await_commits(FAILOVER_BOUND_MS, INTERVAL_MS, "a short outage")?;
        self.run_fairly_for(3000, COARSE_INTERVAL_MS)?;

        // These clients had no server to fail over to.
        for idle_client in displaced.iter().filter(|_| only.is_none()) {
            let is_due = self.now.mono_ms >= healed_ms + idle_client.timeout_ms;
            assert!(
                is_due || !self.lease_checker.has_expired(idle_client.session),
                "seed {seed}: {idle_client:?} had no time to reconnect"
            );
        }
        Ok(())
    }

    /// Pauses whoever leads, again and again. Only the first pause may cause an election, and a
    /// leader that then stays silent is still replaced.
    pub(super) fn check_recurring_pauses(
        &mut self,
        mut leader: usize,
        random: &mut Random,
    ) -> Result<(), Aborted> {
        let longest_ms = (self.sync_limit_ms() - self.options.tick_ms).min(4000) - 500;
        let Some(spread_ms) = longest_ms.checked_sub(1000) else { return Ok(()) };
        let pause_ms = 1000 + random.below(spread_ms + 1);

        self.connect_idle_clients(random)?;
        for round in 0..3 {
            let before = self.followed_leaders()[leader];
            self.pause(leader, pause_ms);
            self.run_fairly_for(pause_ms + FAILOVER_BOUND_MS, COARSE_INTERVAL_MS)?;
            leader = self.await_commits(FAILOVER_BOUND_MS, INTERVAL_MS, "a pause")?;
            assert!(
                round == 0 || self.followed_leaders()[leader] == before,
                "seed {}: each pause of {pause_ms} ms causes an election",
                self.scenario.seed
            );
        }

        self.pause(leader, 10 * self.sync_limit_ms());
        self.await_commits(pause_ms + FAILOVER_BOUND_MS, INTERVAL_MS, "pauses and a death")
            .map(drop)
    }

    /// Blocks the quorum port of one leader after the other. Their election ports still work.
    pub(super) fn check_blocked_port(
        &mut self,
        mut leader: usize,
        random: &mut Random,
    ) -> Result<(), Aborted> {
        self.connect_idle_clients(random)?;
        for client in &mut self.clients {
            client.is_done = false;
        }

        for _ in 0..2 {
            self.set_port_blocked(leader, true);
            let mut bound_ms = CONNECT_TIMEOUT_MS + FAILOVER_BOUND_MS;
            match random.one_in(2) {
                true => self.reset_links(|link| link.leader.0 == leader),
                false => bound_ms += self.sync_limit_ms(),
            }
            let next = self.await_commits(bound_ms, 2 * INTERVAL_MS, "a blocked quorum port")?;
            self.set_port_blocked(std::mem::replace(&mut leader, next), false);
            self.run_fairly_for(FAILOVER_BOUND_MS, COARSE_INTERVAL_MS)?;
        }
        Ok(())
    }

    /// Transfers the leadership in quick succession under load, while one follower is down,
    /// unreachable or stopping.
    pub(super) fn check_repeated_transfers(
        &mut self,
        mut leader: usize,
        random: &mut Random,
    ) -> Result<(), Aborted> {
        let idle_clients = self.connect_idle_clients(random)?;
        let quorum = self.oracle.config().quorum();
        let candidates = quorum.voters().iter().filter(|sid| quorum.weight(**sid) > 0);
        let ineligible =
            candidates.map(|sid| sid.0 as usize - 1).filter(|host| *host != leader).max();
        let ineligible = ineligible.ok_or(Aborted)?;

        match random.below(3) {
            0 => self.stop_server(ineligible, None),
            // The port of an observer master cannot be checked.
            1 if !self.options.observer_masters => self.set_port_blocked(ineligible, true),
            _ => self.deliver_inputs(ineligible, vec![Input::Stopping(true)]),
        }

        for client in &mut self.clients {
            client.is_done = false;
        }
        for _ in 0..6 {
            self.deliver_inputs(
                leader,
                vec![Input::TransferLeadership { departure: AfterTransfer::Follow, to: None }],
            );
            self.run_fairly_for(random.below(5) * INTERVAL_MS, INTERVAL_MS)?;
            if let Some(writer) = idle_clients.get(random.below(2 * CLIENTS as u64) as usize)
                && self.is_still_connected(writer)
                && self.clients[writer.index].can_submit()
            {
                self.clients[writer.index].submit_large_write(self.now.mono_ms, LARGE_WRITE_BYTES);
            }

            leader = self.await_commits(TRANSFER_BOUND_MS, INTERVAL_MS, "a leadership transfer")?;
            assert_ne!(
                leader, ineligible,
                "seed {}: the successor is stopping",
                self.scenario.seed
            );
        }
        self.await_answers()
    }
}
