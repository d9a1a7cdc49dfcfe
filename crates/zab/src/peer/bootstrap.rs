//! Times and reports the wait of an empty server for all listed voters (`no-second-ensemble`).

use super::{Peer, State};
use crate::membership::Wait;
use log::warn;
use oxkeeper_proto::Zxid;

impl Peer {
    /// Returns whom this server needs to found an ensemble, until it has been part of one.
    pub(crate) fn bootstrap_wait(&self) -> Option<Wait> {
        let rule = self.shared.bootstrap_rule()?;
        let election = self.election.as_ref()?;
        let absent = rule.listed.iter().copied().filter(|sid| !election.is_present(*sid));
        let vote = election.vote();
        let needs_all = election.is_bootstrap_vote(&vote) && rule.needs_all(Zxid(vote.zxid));

        if needs_all && absent.clone().next().is_some() {
            let timeout_ms = self.shared.options.bootstrap_timeout_ms;
            return Some(Wait::Bootstrap { absent: absent.collect(), timeout_ms });
        }
        rule.listed.first().copied().map(Wait::Founder)
    }

    /// Logs the absent voters when they change, and stops waiting for them at the timeout.
    pub(super) fn check_bootstrap(&mut self, now_ms: u64) {
        if self.shared.bootstrap.is_none() {
            return;
        }

        let Some(wait) = self.bootstrap_wait() else {
            self.shared.bootstrap = None;
            return;
        };
        let Some(bootstrap) = &mut self.shared.bootstrap else { return };

        let is_blocked = matches!(wait, Wait::Bootstrap { .. });
        if now_ms >= bootstrap.until_ms {
            if is_blocked {
                warn!("oxkeeper.bootstrapTimeoutMs has passed; no longer waiting for all voters");
            }
            self.end_bootstrap(now_ms);
        } else if is_blocked && bootstrap.record_wait(now_ms, &wait) {
            let (problem, remedy) = wait.describe();
            warn!("Not serving: {problem}. To continue, {remedy}");
        }
    }

    /// Counts the votes or followers again, since nobody may repeat a message for a minute.
    fn end_bootstrap(&mut self, now_ms: u64) {
        self.shared.bootstrap = None;
        match &mut self.state {
            State::Looking => self.start_election(now_ms),
            // Servers whose timeout passed earlier have elected this one.
            State::Leading(leading) if !leading.has_quorum() => {
                if let Err(reason) = leading.choose_epoch(now_ms, &mut self.shared) {
                    self.end_role(now_ms, reason);
                }
            }
            _ => {}
        }
    }
}
