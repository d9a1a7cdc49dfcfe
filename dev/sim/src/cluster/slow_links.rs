//! Experiments of the quiet phase with links that are slow but lose nothing.

use super::quiet_phase::Aborted;
use super::*;

const INTERVAL_MS: u64 = 50;
const BYTES_PER_MS: u64 = 10;

impl Cluster {
    /// Submits one or several writes that the links need twice syncLimit to carry.
    pub(super) fn check_backlog(
        &mut self,
        leader: usize,
        random: &mut Random,
    ) -> Result<(), Aborted> {
        let idle_clients = self.connect_idle_clients(random)?;
        let writer = idle_clients.iter().find(|client| client.host == leader).ok_or(Aborted)?;
        let before = self.followed_leaders();

        let backlog_ms = 2 * self.sync_limit_ms();
        let count = 1 + random.below(4);
        self.latency.bytes_per_ms = BYTES_PER_MS;
        for _ in 0..count {
            let bytes = (backlog_ms * BYTES_PER_MS / count) as usize;
            self.clients[writer.index].submit_large_write(self.now.mono_ms, bytes);
        }

        let role_ids = self.member_role_ids();
        self.run_fairly_for(2 * backlog_ms, INTERVAL_MS)?;

        self.assert_same_leaders(&before, "a backlog");
        let seed = self.scenario.seed;
        assert_eq!(self.member_role_ids(), role_ids, "seed {seed}: a backlog drops a learner");
        Ok(())
    }

    /// Raises the round trip of all links at once, to up to half of syncLimit.
    pub(super) fn check_sudden_delay(&mut self, random: &mut Random) -> Result<(), Aborted> {
        self.connect_idle_clients(random)?;
        let before = self.followed_leaders();
        self.latency.delay_ms = self.sync_limit_ms() / (4 + random.below(4));
        self.run_fairly_for(2 * self.sync_limit_ms(), INTERVAL_MS)?;
        self.latency.delay_ms = 0;
        self.run_fairly_for(self.sync_limit_ms(), INTERVAL_MS)?;
        self.assert_same_leaders(&before, "a sudden delay");
        Ok(())
    }

    fn member_role_ids(&self) -> Vec<u64> {
        let members = self.oracle.config().members.keys();
        members.map(|sid| self.hosts[sid.0 as usize - 1].role_id).collect()
    }
}
