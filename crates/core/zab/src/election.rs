//! Fast leader election: exchanges notifications until a quorum agrees on a vote.
//!
//! The rules are those of ZooKeeper's `FastLeaderElection`, so that mixed ensembles work. Winning
//! does not establish a leader: it still needs a quorum of followers, or the election restarts.
//!
//! Oxkeeper shortens the final wait for better votes in a compatible way. The candidate decides as
//! soon as every connected voter agrees and announces LEADING; the others decide when they receive
//! that. The wait only improves the choice and is not needed for safety.
//!
//! A *round* is ZooKeeper's logical clock (`electionEpoch`). The *proposal* is the vote that this
//! server currently supports. An *offer* is the epoch and last zxid with which a candidate stands
//! for election. A server whose history has a *gap* has lost transactions, and votes with zxid -1.
//!
//! # Differences from ZooKeeper
//!
//! These shorten a failover:
//!
//! | case | ZooKeeper | Oxkeeper |
//! |---|---|---|
//! | the followers disconnect | the leader steps down within a tick | immediately |
//! | a vote arrives before the receiver is LOOKING | resent after 200 or 400 ms | resent in reply to a worse vote |
//! | the 200 ms wait for better votes | restarted by any vote | only by a better vote; ends when all agree |
//! | a later round starts during that wait | ignored | joined |
//! | a leader or follower votes in a later round | its decision still counts | forgotten |
//! | reconnecting to a new leader | every 100 ms | after 10, 20, 40, 80, then 100 ms |
//! | DNS does not answer | last address used after the resolver's timeout | after 250 ms |
//!
//! These prevent failed elections:
//!
//! - With hierarchical quorums, a server with weight 0 can be elected if the pending configuration
//!   gives it weight and no weighted server is as up to date. Otherwise an election during a change
//!   of groups could fail permanently.
//! - An observer may have accepted a new epoch from a leader that failed before it started that
//!   epoch. In ZooKeeper, it then cannot follow a leader with a lower epoch. In Oxkeeper it can,
//!   unless its data is from a later epoch than the leader's.
//! - An observer does not reply to a LOOKING voter in an earlier election round, and polls all
//!   voters again after 200 ms. In ZooKeeper the two exchange votes in a busy loop.
//! - A leader that the oracle (`oraclePath`) allows to lead alone rereads the oracle file every 50
//!   ms, so it notices promptly when that permission is revoked.

mod counting;
mod decision;
pub(crate) mod exclusions;
mod leader_detector;
mod notifications;
mod original_vote;
mod other_list;
mod records;
mod summary;
#[cfg(test)]
mod tests;

use crate::config::Config;
use crate::config::quorum::{Quorum, Sid};
use crate::election::exclusions::Exclusions;
use crate::membership::BootstrapRule;
use crate::timers::URGENT_NOTIFICATION_MS;
use crate::wire::notification::Notification;
use crate::wire::vote::{PeerState, Vote};
use bytes::Bytes;
use log::info;
use records::VoterRecords;
use std::collections::{BTreeSet, VecDeque};

pub(crate) use summary::VoterSummary;

/// The intervals of an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ElectionOptions {
    /// How long a winning vote must stand unchallenged, milliseconds.
    pub finalize_wait_ms: u64,
    /// The first wait for a vote before all voters are notified again, milliseconds. It is doubled
    /// each time.
    pub min_notification_ms: u64,
    /// The longest such wait, milliseconds.
    pub max_notification_ms: u64,
}

impl Default for ElectionOptions {
    fn default() -> Self {
        Self { finalize_wait_ms: 200, min_notification_ms: 200, max_notification_ms: 60_000 }
    }
}

/// The durable state with which a server stands for election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// The last zxid of its log.
    pub zxid: i64,
    /// The current epoch.
    pub epoch: i64,
    /// Whether the server has lost transactions. It then has no vote, cannot be elected, and joins
    /// only a leader that has a quorum without it (`gap-has-no-vote`).
    pub has_gap: bool,
}

/// What an election asks for.
#[derive(Clone, Debug, PartialEq)]
pub enum ElectionOutput {
    /// Send a message to another server. It replaces one that still waits to be sent.
    Send {
        /// The receiver.
        to: Sid,
        /// The notification, without its length.
        message: Bytes,
    },
    /// The election has ended. Until [`Election::stop`], servers that look for a leader get the
    /// winning vote as their answer.
    Elected {
        /// `Leading`, `Following` or `Observing`.
        state: PeerState,
        /// The leader.
        leader: Sid,
        /// The leader's last zxid when it was elected.
        zxid: i64,
        /// The leader's epoch when it was elected.
        peer_epoch: i64,
        /// The round.
        election_epoch: i64,
    },
    /// A voter that has elected this server looks for a leader again.
    VoterLooking {
        /// The voter.
        from: Sid,
    },
    /// Another server has a later configuration. The owner decides whether to adopt it, with
    /// [`Election::set_config`].
    NewerConfig {
        /// The server.
        from: Sid,
        /// Its configuration.
        config: Config,
    },
}

#[derive(Clone, Debug)]
enum Phase {
    /// Waiting for [`Election::start`]. The last notification of each server is remembered.
    Idle,
    /// Exchanging votes.
    Voting,
    /// A quorum shares the proposal. The election ends with it at the time `until_ms`, unless a
    /// better vote arrives first.
    Finalizing { until_ms: u64 },
    /// The election has ended with this vote, and has given this server this state.
    Decided { state: PeerState, vote: Vote },
}

/// The election of one server. Times are milliseconds on the caller's clock.
#[derive(Debug)]
pub struct Election {
    me: Sid,
    is_observer: bool,
    options: ElectionOptions,
    /// The rule of the active configuration.
    quorum: Quorum,
    /// The rule of a configuration that is proposed and not committed.
    next_quorum: Option<Quorum>,
    config: Config,
    config_text: String,
    /// The sender and the version of the last newer configuration that was refused. It is kept so
    /// that the refusal is logged only once.
    refused_config: Option<(Sid, u64)>,
    /// The voters of the active and of the proposed configuration.
    voters: BTreeSet<Sid>,
    /// Servers whose connection has ended, and whose votes are not waited for.
    disconnected: BTreeSet<Sid>,
    /// The last leader, if a quorum has left it because it was silent. Its vote is not waited for
    /// either.
    silent: Option<Sid>,
    /// The answer of the quorum oracle (`oraclePath`); `None` without an oracle.
    oracle: Option<bool>,
    phase: Phase,
    /// The round, which grows as long as the process lives.
    round: i64,
    candidate: Candidate,
    /// The next leader, if the last one has named it. ZooKeeper servers then follow that leader
    /// without an election, so this server must be able to decide without their votes.
    designated: Option<Sid>,
    /// The votes that a new ensemble needs (`no-second-ensemble`).
    pub(crate) bootstrap_rule: Option<BootstrapRule>,
    /// The voters that must all support an empty candidate (`founded-by-all-voters`).
    pub(crate) awaited_voters: Vec<Sid>,
    /// Whether `oxkeeper.autoReconfig` is set.
    pub(crate) auto_reconfig: bool,
    /// Whether notifications carry the original vote's epoch, for servers that join later and may
    /// have to report it to ZooKeeper 3.4.5.
    pub(crate) shares_original_vote: bool,
    /// This server's decision, as it was made. It already has the new epoch if the server joined a
    /// running leader.
    original_decision: Option<Vote>,
    proposal: Vote,
    /// Whether `proposal` is still this server's own vote, with which it began the round.
    is_first_proposal: bool,
    records: VoterRecords,
    pub(crate) exclusions: Exclusions,
    /// Notifications that are not handled yet: this server's own, and while idle the last one of
    /// each server.
    waiting: VecDeque<(Sid, Notification)>,
    /// The current interval between notifications to all voters. It doubles after each timeout.
    wait_ms: u64,
    /// Whether clients wait for this election. If so, `wait_ms` does not grow beyond
    /// [`URGENT_NOTIFICATION_MS`].
    is_urgent: bool,
    /// When all voters are notified again.
    resend_at_ms: u64,
    outputs: VecDeque<ElectionOutput>,
}

impl Election {
    /// Returns an election that begins with [`Self::start`].
    pub fn new(me: Sid, is_observer: bool, options: ElectionOptions, config: &Config) -> Self {
        let empty_vote = Vote {
            leader: Sid(-1),
            zxid: -1,
            election_epoch: 0,
            peer_epoch: -1,
            state: PeerState::Looking,
            version: 0,
        };
        let mut election = Self {
            me,
            is_observer,
            options,
            quorum: config.quorum(),
            next_quorum: None,
            config: config.clone(),
            config_text: String::new(),
            refused_config: None,
            voters: BTreeSet::new(),
            disconnected: BTreeSet::new(),
            silent: None,
            oracle: None,
            phase: Phase::Idle,
            round: 0,
            candidate: Candidate { zxid: -1, epoch: -1, has_gap: true },
            designated: None,
            bootstrap_rule: None,
            awaited_voters: Vec::new(),
            auto_reconfig: false,
            shares_original_vote: false,
            original_decision: None,
            proposal: empty_vote,
            is_first_proposal: true,
            records: VoterRecords::default(),
            exclusions: Exclusions::new(me),
            waiting: VecDeque::new(),
            wait_ms: options.min_notification_ms,
            is_urgent: false,
            resend_at_ms: 0,
            outputs: VecDeque::new(),
        };

        election.set_config(config, None);
        election
    }

    /// Sets the committed configuration and the proposed one, if there is one. If members have
    /// changed, an election that is in progress should be started again.
    pub fn set_config(&mut self, config: &Config, next: Option<&Config>) {
        self.quorum = config.quorum();
        self.next_quorum = next.filter(|next| next.version > config.version).map(Config::quorum);
        self.config = config.clone();
        self.config_text = config.to_text();
        self.voters = config.voters().chain(next.into_iter().flat_map(Config::voters)).collect();
    }

    /// Sets whether this server is an observer.
    pub fn set_observer(&mut self, is_observer: bool) {
        self.is_observer = is_observer;
    }

    /// Records whether the connection with a server has ended. A server that was never connected
    /// does not count as disconnected: when an ensemble starts, its servers need time to appear.
    pub fn set_disconnected(&mut self, sid: Sid, disconnected: bool) {
        if disconnected {
            self.disconnected.insert(sid);
            self.records.forget_support(sid);
        } else {
            self.disconnected.remove(&sid);
            // The ensemble may now be founded, and an observer learns that only by asking.
            if self.awaited_voters.contains(&sid) {
                self.wait_ms = self.options.min_notification_ms;
            }
        }
        self.decide_early();
    }

    /// Returns the state with which this server stands for election.
    pub(crate) fn candidate(&self) -> Candidate {
        self.candidate
    }

    /// Returns whether the connection with a server has ended.
    pub(crate) fn is_disconnected(&self, sid: Sid) -> bool {
        self.disconnected.contains(&sid)
    }

    /// Sets the oracle's answer (`oraclePath`), which counts only while two servers vote. With
    /// `true` one vote is enough; with `false` a server follows a leader that nobody else follows.
    pub fn set_oracle(&mut self, oracle_answer: Option<bool>) {
        self.oracle = oracle_answer;
    }

    /// Sets the successor that the last leader has named, for the next round.
    pub fn designate(&mut self, leader: Option<Sid>) {
        self.designated = leader;
    }

    /// Records that the leader of an epoch has transferred leadership, so that it is not joined
    /// again.
    pub fn set_former_leader(&mut self, leader: Sid, epoch: i64) {
        self.exclusions.record_transfer(leader, epoch);
    }

    /// Sets whether clients wait for this election. An observer learns the result only by asking
    /// again.
    pub(crate) fn set_urgent(&mut self, is_urgent: bool) {
        self.is_urgent = is_urgent;
    }

    /// Records that a quorum has abandoned the leader `sid` because it was silent. The next
    /// election does not wait for its vote.
    pub fn set_silent(&mut self, sid: Sid) {
        self.silent = Some(sid);
    }

    /// Begins a new round.
    pub fn start(&mut self, now_ms: u64, candidate: Candidate) {
        self.begin_round(now_ms, candidate);
        info!("New election. My id = {}, proposed zxid={:#x}", self.me, self.proposal.zxid);
        self.notify_all();
        self.drain(now_ms);
        self.join_followed();
    }

    /// Begins to lead without votes, since the last leader has transferred leadership to this
    /// server. The servers that know of the transfer follow as soon as they get this server's
    /// LEADING notification.
    pub fn lead_as_successor(&mut self, now_ms: u64, candidate: Candidate) {
        self.begin_round(now_ms, candidate);
        info!("Skipping the election: leadership was transferred to this server (id {})", self.me);
        self.decide(self.proposal);
        self.notify_others();
    }

    fn begin_round(&mut self, now_ms: u64, candidate: Candidate) {
        if !matches!(self.phase, Phase::Idle) {
            self.records.end_role();
            self.original_decision = None;
        }

        self.candidate = candidate;
        self.phase = Phase::Voting;
        self.round = self.round.wrapping_add(1);
        self.records.begin_election();

        self.exclusions.begin_election(now_ms, candidate);
        self.wait_ms = self.options.min_notification_ms;
        self.resend_at_ms = now_ms.saturating_add(self.wait_ms);
        self.proposal = self.own_vote();
        self.is_first_proposal = true;
    }

    /// Ignores votes for the last elected leader, which lacks transactions committed here
    /// (`committed-stays`), until its last zxid changes through a sync or a repair.
    pub fn reject_leader(&mut self) {
        if let Phase::Decided { vote, .. } = self.phase {
            self.exclusions.record_lacking_commits(vote.leader, vote.zxid);
        }
    }

    /// Ends the election, or the role that it has given. The server votes again after
    /// [`Self::start`].
    pub fn stop(&mut self) {
        self.phase = Phase::Idle;
        self.waiting.clear();
        self.records.end_role();
        self.original_decision = None;
    }

    /// Replaces the epoch in the decided vote by the new epoch of the established leader, which
    /// notifications report from now on. The vote's zxid and round stay those of the election, as
    /// in Java.
    pub fn set_established_epoch(&mut self, epoch: i64) {
        if let Phase::Decided { vote, .. } = &mut self.phase {
            vote.peer_epoch = epoch;
            self.exclusions.record_established(vote.leader);
        }
    }

    /// Records that time has passed.
    pub fn tick(&mut self, now_ms: u64) {
        match self.phase {
            Phase::Finalizing { until_ms } if now_ms >= until_ms => self.decide(self.proposal),
            Phase::Voting if Some(now_ms) >= self.next_timer_ms() => {
                // Votes for an unreachable leader may be acceptable by now. The voters answer the
                // notifications below, and so repeat any vote that was ignored.
                self.exclusions.advance(now_ms);

                self.wait_ms = self.wait_ms.saturating_mul(2).min(self.max_wait_ms());
                self.resend_at_ms = now_ms.saturating_add(self.wait_ms);

                self.notify_all();
                self.drain(now_ms);

                // The oracle's answer may have changed. The wait for better votes is over already.
                if self.oracle() == Some(true) && !self.candidate.has_gap && self.has_quorum() {
                    self.decide(self.proposal);
                }
            }
            _ => {}
        }
    }

    /// Returns the longest interval between two notifications to all voters.
    fn max_wait_ms(&self) -> u64 {
        let ElectionOptions { min_notification_ms, max_notification_ms, .. } = self.options;
        if self.is_urgent {
            URGENT_NOTIFICATION_MS.max(min_notification_ms).min(max_notification_ms)
        } else {
            max_notification_ms
        }
    }

    /// When [`Self::tick`] is due.
    pub fn next_timer_ms(&self) -> Option<u64> {
        match self.phase {
            Phase::Finalizing { until_ms } => Some(until_ms),
            Phase::Voting => Some(self.resend_at_ms.min(self.exclusions.next_timer_ms())),
            Phase::Idle | Phase::Decided { .. } => None,
        }
    }

    /// Takes the next output.
    pub fn poll(&mut self) -> Option<ElectionOutput> {
        self.outputs.pop_front()
    }

    /// The state that notifications announce.
    pub fn state(&self) -> PeerState {
        match self.phase {
            Phase::Decided { state, .. } => state,
            _ => PeerState::Looking,
        }
    }

    /// The vote that notifications carry.
    pub fn vote(&self) -> Vote {
        match self.phase {
            Phase::Decided { vote, .. } => vote,
            _ => self.proposal,
        }
    }

    /// The round.
    pub fn round(&self) -> i64 {
        self.round
    }
}

/// Returns the vote in a notification, with `version` as its [`Vote::version`].
fn vote_of(notification: &Notification, version: i32) -> Vote {
    Vote {
        leader: notification.leader,
        zxid: notification.zxid,
        election_epoch: notification.election_epoch,
        peer_epoch: notification.peer_epoch,
        state: notification.state.unwrap_or(PeerState::Looking),
        version,
    }
}
