//! A data loss scenario: only two of three servers have a transaction, then one loses it and the
//! other stops. The ensemble must wait for the stopped server.

use super::file_faults::FileFault;
use super::*;

/// The steps in which the third member falls behind.
const LAG_STEPS: usize = 200;
/// How long the last member with everything is down.
const DOWNTIME_MS: u64 = 20_000;

/// The three members and the stage.
#[derive(Clone, Copy)]
pub(super) struct DataLoss {
    /// The member that loses its last transactions.
    host: usize,
    /// The member that is partitioned before.
    lagging: usize,
    until_step: usize,
}

impl Cluster {
    /// Starts the scenario by partitioning one voter, if there are exactly three.
    pub(super) fn begin_data_loss(&mut self, host: usize) {
        let voters: Vec<usize> =
            self.oracle.config().voters().map(|sid| sid.0 as usize - 1).collect();
        let Some(lagging) = voters.iter().copied().find(|other| *other != host) else { return };
        if voters.len() != 3 || !voters.contains(&host) || self.data_loss.is_some() {
            return;
        }

        trace!("{lagging}: falls behind, and {host} is going to forget");
        self.hosts[host].archive = Some(self.hosts[host].disk.fork());
        for other in 0..self.hosts.len() {
            self.set_partitioned(lagging, other, true);
            self.set_partitioned(other, lagging, true);
        }
        self.data_loss =
            Some(DataLoss { host, lagging, until_step: self.report[Counter::Steps] + LAG_STEPS });
    }

    /// Once the third voter lags, rolls back the files of one member and stops the other.
    pub(super) fn continue_data_loss(&mut self) {
        let Some(DataLoss { host, lagging, until_step }) =
            self.data_loss.filter(|loss| self.report[Counter::Steps] >= loss.until_step)
        else {
            return;
        };
        trace!("{host}: forgets after step {until_step}");
        self.data_loss = None;

        let mut random = Random::new(self.random.bits());
        if !self.is_healing
            && self.may_lose_files(host)
            && self.replace_files(host, FileFault::OlderHistory, &mut random)
        {
            let last = (0..self.hosts.len())
                .filter(|other| *other != host && *other != lagging)
                .collect::<Vec<_>>();
            for other in last {
                self.stop_server(other, None);
                self.hosts[other].restart_at_ms = self.now.mono_ms + DOWNTIME_MS;
            }
        }

        for other in 0..self.hosts.len() {
            self.set_partitioned(lagging, other, false);
            self.set_partitioned(other, lagging, false);
        }
    }
}
