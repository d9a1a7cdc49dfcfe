//! Handles the bootstrap timeout, and reports which servers a new server is waiting for.
//!
//! To *found* (bootstrap) an ensemble is to elect its first leader. With `oxkeeper.autoReconfig`,
//! an empty server does so only together with all listed voters, unless
//! `oxkeeper.bootstrapTimeoutMs` is set and has passed. An absent voter may have the data of an
//! existing ensemble (`no-second-ensemble`). `membership/bootstrap_rule.rs` has the rule itself.

use super::{Peer, State};
use crate::membership::Wait;
use log::warn;
use oxkeeper_proto::Zxid;

impl Peer {
    /// Returns the servers without which this server may not found an ensemble: the absent voters
    /// while all voters are required, and otherwise the first listed voter.
    ///
    /// Returns `None` if the bootstrap rule does not apply, for example because this server has
    /// been part of an ensemble.
    pub(crate) fn bootstrap_wait(&self) -> Option<Wait> {
        let rule = self.shared.bootstrap_rule()?;
        let election = self.election.as_ref()?;
        let absent = rule.listed.iter().copied().filter(|sid| !election.is_present(*sid));
        let vote = election.vote();
        let needs_all_voters =
            election.is_bootstrap_vote(&vote) && rule.needs_all_voters(Zxid(vote.zxid));

        if needs_all_voters && absent.clone().next().is_some() {
            let timeout_ms = self.shared.options.bootstrap_timeout_ms;
            return Some(Wait::Bootstrap { absent: absent.collect(), timeout_ms });
        }
        rule.listed.first().copied().map(Wait::Founder)
    }

    /// Logs the absent voters when they change, and stops waiting for them at the bootstrap
    /// timeout. Call on every tick.
    pub(super) fn check_bootstrap(&mut self, now_ms: u64) {
        if self.shared.bootstrap.is_none() {
            return;
        }

        // If the rule no longer applies, the timeout is not needed either.
        let Some(wait) = self.bootstrap_wait() else {
            self.shared.bootstrap = None;
            return;
        };
        let Some(bootstrap) = &mut self.shared.bootstrap else { return };

        let awaits_absent_voters = matches!(wait, Wait::Bootstrap { .. });
        if now_ms >= bootstrap.until_ms {
            if awaits_absent_voters {
                warn!("oxkeeper.bootstrapTimeoutMs has passed; no longer waiting for all voters");
            }
            self.end_bootstrap(now_ms);
        } else if awaits_absent_voters && bootstrap.record_wait(now_ms, &wait) {
            let (problem, remedy) = wait.describe();
            warn!("Not serving: {problem}. To continue, {remedy}");
        }
    }

    /// Stops requiring all voters, and checks at once whether the present ones are enough.
    ///
    /// A quorum is normally checked only when a message arrives, and the next one may be far off.
    /// The interval between election notifications doubles up to `maxNotificationInterval` (a
    /// minute by default), and a follower sends FOLLOWERINFO only once per connection.
    fn end_bootstrap(&mut self, now_ms: u64) {
        self.shared.bootstrap = None;
        match &mut self.state {
            State::Looking => self.start_election(now_ms),
            // Servers whose timeout passed earlier have already elected this server. Those that
            // have connected may be a quorum now.
            State::Leading(leading) if !leading.has_quorum() => {
                if let Err(reason) = leading.choose_epoch(now_ms, &mut self.shared) {
                    self.end_role(now_ms, reason);
                }
            }
            _ => {}
        }
    }
}
