//! Restarts an observer of an ensemble with observer masters while the leader changes.
//!
//! A real server repeats its last vote on every new election connection, so the observer first
//! hears a quorum for the former leader. Elsewhere, the simulated network repeats no delivered vote.

use super::quiet_phase::{Aborted, FAILOVER_BOUND_MS, INTERVAL_MS, SETTLE_MS, WAITING_INTERVAL_MS};
use super::*;
use oxkeeper_zab::AfterTransfer;

/// The observer may notice the change by chance, if it tries the new leader as its master.
const ROUNDS: usize = 3;

impl Cluster {
    pub(super) fn check_observer_restarts(&mut self, mut leader: usize) -> Result<(), Aborted> {
        let config = self.oracle.config();
        let observer = config.members.keys().find(|sid| !config.is_voter(**sid));
        let Some(observer) = observer.filter(|_| self.options.observer_masters) else {
            return Ok(());
        };
        let observer = observer.0 as usize - 1;

        for _ in 0..ROUNDS {
            self.stop_server(observer, None);
            let transfer = Input::TransferLeadership { departure: AfterTransfer::Follow, to: None };
            self.deliver_inputs(leader, vec![transfer]);
            self.run_fairly_for(FAILOVER_BOUND_MS, INTERVAL_MS)?;

            self.start(observer);
            if self.is_inconclusive {
                return Err(Aborted);
            }
            self.repeat_last_votes(observer);
            self.run_fairly_for(SETTLE_MS, WAITING_INTERVAL_MS)?;

            leader = self.stable_leader().unwrap_or_else(|| {
                let members = self.describe_members();
                panic!("seed {}: a minute after an observer restart: {members}", self.scenario.seed)
            });
            self.assert_all_leased(leader);
        }
        Ok(())
    }

    fn repeat_last_votes(&mut self, receiver: usize) {
        for (path, vote) in self.last_sent.iter().filter(|((_, to), _)| *to == receiver) {
            let queue = self.election.entry(*path).or_default();
            queue.send(self.now.mono_ms, self.latency, vote.clone());
        }
    }
}
