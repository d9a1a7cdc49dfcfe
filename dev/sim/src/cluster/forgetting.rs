//! A data loss scenario: only two of three servers have a transaction, then one loses it and the
//! other stops. The ensemble must wait for the stopped server.

use super::histories::Change;
use super::*;

/// The steps in which the third member falls behind.
const LAG: usize = 200;
/// How long the last member with everything is down.
const AWAY_MS: u64 = 20_000;

/// The three members and the stage.
#[derive(Clone, Copy)]
pub(super) struct Forgetting {
    /// The member that loses its last transactions.
    host: usize,
    /// The member that is cut off before.
    behind: usize,
    until_step: usize,
}

impl Cluster {
    /// Begins if there are three voters.
    pub(super) fn begin_to_forget(&mut self, host: usize) {
        let voters: Vec<usize> =
            self.oracle.config().voters().map(|sid| sid.0 as usize - 1).collect();
        let Some(behind) = voters.iter().copied().find(|other| *other != host) else { return };
        if voters.len() != 3 || !voters.contains(&host) || self.forgetting.is_some() {
            return;
        }
        trace!("{behind}: falls behind, and {host} is going to forget");
        self.hosts[host].archive = Some(self.hosts[host].disk.fork());
        for other in 0..self.hosts.len() {
            self.set_cut(behind, other, true);
            self.set_cut(other, behind, true);
        }
        self.forgetting = Some(Forgetting { host, behind, until_step: self.report.steps + LAG });
    }

    /// Continues.
    pub(super) fn continue_forgetting(&mut self) {
        let Some(Forgetting { host, behind, until_step }) =
            self.forgetting.filter(|begun| self.report.steps >= begun.until_step)
        else {
            return;
        };
        trace!("{host}: forgets after step {until_step}");
        self.forgetting = None;
        let mut chance = Random::new(self.random.bits());
        if !self.is_healing
            && self.is_sound(host)
            && self.exchange_files(host, Change::OlderHistory, &mut chance)
        {
            let last = (0..self.hosts.len())
                .filter(|other| *other != host && *other != behind)
                .collect::<Vec<_>>();
            for other in last {
                self.end(other, None);
                self.hosts[other].restart_at_ms = self.now.mono_ms + AWAY_MS;
            }
        }
        for other in 0..self.hosts.len() {
            self.set_cut(behind, other, false);
            self.set_cut(other, behind, false);
        }
    }
}
