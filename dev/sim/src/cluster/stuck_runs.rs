//! Decides whether an ensemble may stay without a leader after all faults are repaired
//! (`docs/internals/consensus.md`, known limits).

use super::*;

/// What decides how a running server votes.
struct Voter<'a> {
    sid: Sid,
    /// Its current epoch and last zxid.
    history: (i64, Zxid),
    active: &'a Config,
    /// The last configuration that it has seen proposed, or else the active one.
    seen: &'a Config,
}

impl Voter<'_> {
    fn may_vote_for(&self, candidate: &Voter<'_>) -> bool {
        let has_weight = |config: &Config| {
            config.is_voter(candidate.sid) && config.weights.get(&candidate.sid) != Some(&0)
        };
        self.history <= candidate.history && (has_weight(self.active) || has_weight(self.seen))
    }
}

/// Returns whether some of the servers can vote for one of them, and are a quorum of every
/// configuration that they know.
fn can_elect(voters: &[Voter<'_>]) -> bool {
    (1..1u32 << voters.len()).any(|set| {
        let chosen = || {
            voters.iter().enumerate().filter(move |(at, _)| set & 1 << at != 0).map(|(_, it)| it)
        };
        let is_quorum = |config| is_quorum_of(config, |sid| chosen().any(|it| it.sid == sid));
        let wins = |candidate: &Voter<'_>| {
            candidate.active.is_voter(candidate.sid)
                && chosen().all(|it| it.may_vote_for(candidate))
        };
        chosen().all(|it| is_quorum(it.active) && is_quorum(it.seen)) && chosen().any(wins)
    })
}

impl Cluster {
    /// Checks that a run without progress has one of the two documented reasons.
    pub(super) fn check_stuck_run(&mut self) {
        self.trace_configs();
        let voter = |host: usize| {
            let peer = self.hosts[host].member.as_ref()?.peer();
            Some(Voter {
                sid: sid_of(host),
                history: (peer.epoch(), peer.last_logged()),
                active: peer.config(),
                seen: peer.last_seen_config(),
            })
        };
        let has_data = |sid: Sid| !self.hosts[sid.0 as usize - 1].has_lost_data;
        let mut voters: Vec<Voter<'_>> = (0..self.hosts.len()).filter_map(voter).collect();

        let is_all_running = voters.len() == self.hosts.len();
        let is_electing = is_all_running && !self.hosts.iter().any(Host::is_serving);
        let is_split = is_electing && self.has_pending_config() && !can_elect(&voters);

        // Empty servers need even the voter that has lost its vote (`founded-by-all-voters`).
        let has_gap = |voter: &Voter<'_>| voter.history.1 < Zxid::ZERO;
        let is_founding_blocked = voters.iter().all(|it| it.history <= (0, Zxid::ZERO))
            && voters.iter().any(|it| it.active.is_voter(it.sid) && has_gap(it));

        let has_lost_member = voters.iter().any(|it| !has_data(it.sid));
        voters.retain(|it| has_data(it.sid));

        let excuse = if is_split {
            Counter::StuckInReconfiguration
        } else if is_electing && (is_founding_blocked || (has_lost_member && !can_elect(&voters))) {
            Counter::StuckWithoutData
        } else {
            let seed = self.scenario.seed;
            panic!("seed {seed}: healed and yet no progress: {}", self.describe_members())
        };
        self.report.note_excuse(excuse);
        self.report.stuck_seeds.push(self.scenario.seed);
    }

    /// Returns whether a member has seen a configuration that is not active.
    pub(super) fn has_pending_config(&self) -> bool {
        let mut peers = self.hosts.iter().filter_map(|host| host.member.as_ref().map(Member::peer));
        peers.any(|peer| peer.last_seen_config().version > peer.config().version)
    }

    pub(super) fn trace_configs(&self) {
        trace!("stuck: {}", self.describe_members());
        let text = |config: &Config| config.to_text().replace('\n', " ").replace("127.0.0.1:", "");
        for peer in self.hosts.iter().filter_map(|host| host.member.as_ref().map(Member::peer)) {
            let active = text(peer.config());
            trace!("{}: active {active}; seen {}", peer.me(), text(peer.last_seen_config()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(voters: &[usize]) -> Config {
        Config::majority(voters.iter().map(|sid| member(*sid, MemberRole::Participant)).collect())
    }

    /// Server 3 is to replace server 2, which has not seen that.
    #[test]
    fn a_pending_configuration_excuses_only_a_longest_log_that_cannot_be_elected() {
        let active = config(&[1, 2]);
        let pending = config(&[1, 3]);
        for (counters, is_electable) in [([6, 4, 5], true), ([5, 4, 5], true), ([5, 4, 6], false)] {
            let voter = |at: usize| Voter {
                sid: sid_of(at),
                history: (1, Zxid::new(1, counters[at])),
                active: &active,
                seen: if at == 1 { &active } else { &pending },
            };
            assert_eq!(can_elect(&[0, 1, 2].map(voter)), is_electable, "{counters:?}");
        }
    }
}
