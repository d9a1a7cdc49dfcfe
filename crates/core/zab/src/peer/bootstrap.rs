//! Handles the bootstrap timeout, and reports which servers a new server is waiting for.
//!
//! To *found* (bootstrap) an ensemble is to elect its first leader. An empty server does so only
//! together with all voters, unless `oxkeeper.bootstrapTimeoutMs` is set and has passed. An absent
//! voter may have the data of an existing ensemble (`founded-by-all-voters`).
//! `membership/bootstrap_rule.rs` explains the rules.

use super::Peer;
use crate::membership::Wait;
use log::warn;
use std::collections::BTreeSet;

impl Peer {
    /// Returns the servers without which this server may not found an ensemble: the missing voters
    /// while all voters are required, and otherwise the first voter under `oxkeeper.autoReconfig`.
    pub fn bootstrap_wait(&self) -> Option<Wait> {
        self.wait_for_all_voters()
            .or_else(|| self.shared.bootstrap_rule()?.listed.first().copied().map(Wait::Founder))
    }

    fn wait_for_all_voters(&self) -> Option<Wait> {
        let election = self.election.as_ref().filter(|_| self.is_looking())?;
        let absent: BTreeSet<_> = election.missing_founders(&election.vote()).collect();
        let timeout_ms = self.shared.options.bootstrap_timeout_ms;
        (!absent.is_empty()).then_some(Wait::Bootstrap { absent, timeout_ms })
    }

    /// Logs the missing voters when they change, and stops waiting for them at the bootstrap
    /// timeout. Call on every tick.
    pub(super) fn check_bootstrap(&mut self, now_ms: u64) {
        if self.shared.bootstrap.is_none() || !self.shared.is_founder() {
            self.shared.bootstrap = None;
            return;
        }
        let wait = self.wait_for_all_voters();
        let Some(bootstrap) = &mut self.shared.bootstrap else { return };

        if now_ms >= bootstrap.until_ms {
            self.shared.bootstrap = None;

            // A quorum is checked only when a vote arrives, and the interval between votes doubles
            // up to `maxNotificationInterval`, a minute by default.
            if wait.is_some() {
                warn!("oxkeeper.bootstrapTimeoutMs has passed; no longer waiting for all voters");
                self.start_election(now_ms);
            }
        } else if let Some(wait) = wait.filter(|wait| bootstrap.record_wait(now_ms, wait)) {
            let (problem, remedy) = wait.describe();
            warn!("Not serving: {problem}. To continue, {remedy}");
        }
    }
}
