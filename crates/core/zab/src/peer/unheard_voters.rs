//! Keeps empty servers from founding an ensemble while a listed voter accepts election connections
//! but is not heard (`unheard-voter-is-awaited`). Unlike the rules of `bootstrap.rs`, this one also
//! applies without `oxkeeper.autoReconfig`.

use super::Peer;
use crate::config::quorum::Sid;
use crate::election::VoterSummary;
use crate::interface::waiting::Obstacle;
use log::warn;

impl Peer {
    /// Records whether the last attempt to connect to a server's election port has succeeded. Like
    /// [`Peer::handle`], this can cause outputs.
    pub fn record_election_port(&mut self, now_ms: u64, peer: Sid, is_accepting: bool) {
        if !self.shared.config.is_voter(peer) {
            return;
        }

        let was_waiting = self.awaited_voter().is_some();
        self.unheard_voters.record_port(now_ms, peer, is_accepting);
        self.update_unheard_voter(now_ms);

        // The election may be over, so the promises must take the voter into account too. They are
        // not checked at once if it has just accepted: its vote usually follows within a moment.
        if self.awaited_voter().is_some() {
            self.shared.voter_summary = self.voter_summary();
        } else if was_waiting {
            self.poll_election(now_ms);
            self.recheck_promise(now_ms);
        }
    }

    /// Records that a server was heard. Call it after the election has handled its vote.
    pub(super) fn record_heard(&mut self, now_ms: u64, from: Sid) {
        if self.shared.config.is_voter(from) {
            self.unheard_voters.record_vote(from);
        }
        self.update_unheard_voter(now_ms);
    }

    fn update_unheard_voter(&mut self, now_ms: u64) {
        let has_unheard_voter = self.unheard_voter().is_some();
        if let Some(election) = &mut self.election {
            election.set_unheard_voter(now_ms, has_unheard_voter);
        }
    }

    /// Returns an unheard voter, if this server's vote would found an ensemble without it.
    pub(super) fn awaited_voter(&self) -> Option<Sid> {
        let vote = self.election.as_ref()?.vote();
        self.unheard_voter().filter(|_| vote.is_for_empty_server())
    }

    /// Returns an unheard voter, unless the operator has lifted the wait.
    fn unheard_voter(&self) -> Option<Sid> {
        if self.shared.is_allowed_by_operator {
            return None;
        }
        self.unheard_voters.iter().find(|sid| self.shared.config.is_voter(*sid))
    }

    /// Returns what has been heard from the voters. An awaited voter is assumed to have newer data
    /// than the empty leader, so that the promise of a new server does not count.
    pub(super) fn voter_summary(&self) -> VoterSummary {
        let Some(election) = &self.election else { return VoterSummary::default() };
        let mut summary = election.voter_summary();
        summary.has_newer_voter |= self.awaited_voter().is_some();
        summary
    }

    /// Logs each voter that has been awaited for a tick. Call on every tick.
    pub(super) fn log_unheard_voters(&mut self, now_ms: u64) {
        if self.awaited_voter().is_some() {
            for voter in self.unheard_voters.take_overdue(now_ms, self.shared.options.tick_ms) {
                warn!("{}", Obstacle::UnheardVoter(voter));
            }
        }
    }
}
