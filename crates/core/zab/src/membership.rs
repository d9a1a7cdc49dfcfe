//! The decisions of `oxkeeper.autoReconfig`: when a server joins the voters, leaves them, reports
//! readiness and exits. The server and the simulator both run this module.
//!
//! An orchestrator resizes an ensemble by starting and stopping servers with different `server.N`
//! lists, whose majorities need not overlap. So a list only says who is wanted. The voters change
//! by ordinary reconfigurations, and safety does not depend on when those are requested. It depends
//! on two rules: [`recorded_membership`] and that of `bootstrap_rule.rs`.
//!
//! A stopping server is not told whether it will return. If the orchestrator signals the wanted
//! size, exactly the surplus servers leave. Otherwise every server after the third assumes that the
//! ensemble shrinks, and joins again if it is restarted.
//!
//! *Listed* servers are those in this server's `server.N` lines. The *size signal* is the wanted
//! number of voters from `oxkeeper.ensembleSizeFile`, and voters beyond that number are *surplus*.

mod bootstrap_rule;
mod split_brain;
mod status;
#[cfg(test)]
mod tests;
mod view;
mod wait;

pub use crate::timers::STOP_TIMEOUT_MS;
pub(crate) use bootstrap_rule::{Bootstrap, BootstrapRule};
pub use status::{Answer, Answers, Status};
pub use view::View;
pub use wait::Wait;

use crate::config::Config;
use crate::config::quorum::Sid;
use crate::config::record::MembershipRecord;
use crate::timers::STOP_SKEW_MS;
use oxkeeper_proto::mutant;
use split_brain::SplitBrainCheck;
use std::collections::BTreeSet;

/// Without a size signal, this many servers remain voters while they are stopped. With fewer, one
/// disk could hold the only copy of a write.
const PERMANENT_VOTERS: usize = 3;
/// Consecutive successful checks before a server is ready. Each DNS replica has its own cache, so
/// one fresh answer does not prove that the next is fresh.
const REACHABILITY_CHECKS: u32 = 3;

/// Decides at startup whether the voters come from the membership record (`oxkeeper.members`) or
/// from the `listed` servers. Returns the record, marked as overriding the list, or `None` if the
/// list applies. `discarded` is the value of `oxkeeper.discardMembership`: the version of a record
/// that the operator wants to be ignored.
pub fn recorded_membership(
    me: Sid,
    listed: &Config,
    mut record: MembershipRecord,
    discarded: Option<u64>,
) -> Option<MembershipRecord> {
    // `record-outranks-list`: a server that is listed alone may drop its peers only if they could
    // not commit without it, as when two shrink to one. Otherwise they may hold later writes.
    let is_in_every_quorum = |config: &Config| !config.quorum().is_reached(|sid| sid != me);
    let is_alone = |config: &Config| config.voters().eq([me]);
    let drops_peers = is_alone(listed)
        && record.configs().all(is_in_every_quorum)
        && !record.configs().all(is_alone);
    let is_discarded = record.configs().next().map(|config| config.version) == discarded;
    if drops_peers || is_discarded || !listed.members.contains_key(&me) {
        return None;
    }

    record.override_files(listed);
    Some(record)
}

/// What the caller of [`Membership::step`] does before the next step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Wait for the normal interval, since nothing is expected to change soon.
    Idle,
    /// Take the next step soon, since a change or a check is in progress.
    Retry,
    /// Ask for the [`Status`] of these servers, and pass their answers to the next step.
    Poll {
        /// The servers to ask.
        servers: Vec<Sid>,
        /// Whether each polled server should first try to connect to this server's election port,
        /// and report the result in its answer.
        probes: bool,
    },
    /// Transfer the leadership to this follower.
    Transfer(Sid),
    /// Request a reconfiguration to this configuration, on the condition that its version is still
    /// the active one.
    Reconfigure(Config),
    /// Let the process exit.
    Exit,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The server adds or corrects its own `server.N` line, and removes unlisted servers. It does
    /// so only after a start, because later other servers may have a more recent list.
    Joining,
    /// The server checks that all serving peers can connect to it. The number counts the
    /// consecutive successful checks.
    Verifying(u32),
    /// The checks have passed, and the server reports readiness.
    Ready,
}

/// The membership state of one server process.
#[derive(Debug)]
pub struct Membership {
    me: Sid,
    /// The `server.N` lines with which this process was started.
    listed: Config,
    /// The last size signal; `None` if there has been none.
    wanted_size: Option<usize>,
    phase: Phase,
    /// When the process was asked to stop.
    stopping_since_ms: Option<u64>,
    /// A server with a shorter list has removed this one, so the ensemble is shrinking.
    was_removed: bool,
    /// The last epoch in which this server tried a leadership transfer.
    transfer_epoch: Option<i64>,
    /// The outcome of the last poll, if it prevented progress.
    blocked: Option<Wait>,
    split_brain: SplitBrainCheck,
}

impl Membership {
    /// Returns the state of a server that has just started with these `server.N` lines.
    pub fn new(me: Sid, listed: Config) -> Self {
        Self {
            me,
            listed,
            wanted_size: None,
            phase: Phase::Joining,
            stopping_since_ms: None,
            was_removed: false,
            transfer_epoch: None,
            blocked: None,
            split_brain: SplitBrainCheck::default(),
        }
    }

    /// Sets the number of voters that the orchestrator has signalled.
    pub fn set_wanted_size(&mut self, size: usize) {
        self.wanted_size = Some(size);
    }

    /// The last signalled number of voters.
    pub fn wanted_size(&self) -> Option<usize> {
        self.wanted_size
    }

    /// Notes that the process was asked to stop. It serves and votes until [`Action::Exit`].
    pub fn stop(&mut self, now_ms: u64) {
        self.stopping_since_ms.get_or_insert(now_ms);
    }

    /// Whether a rollout may stop the next server. Once true, it stays true.
    pub fn is_ready(&self) -> bool {
        self.phase == Phase::Ready
    }

    /// Returns this server's answer to a poll.
    pub fn status(&self, view: &View, sender: Sid, reaches_sender: bool) -> Status {
        Status {
            leader: view.leader,
            is_stopping: self.stopping_since_ms.is_some(),
            is_leaving: self.is_leaving(&view.config),
            reaches_sender,
            omits_sender: !self.listed.members.contains_key(&sender),
            followers: view.followers.clone(),
        }
    }

    /// Returns what this server waits for, as far as the cause is `oxkeeper.autoReconfig`.
    pub fn wait(&self, view: &View) -> Option<Wait> {
        if view.leader.is_some() {
            let surplus = match self.wanted_size {
                Some(size) if self.is_surplus(&view.config, self.me) => Some(size),
                _ => None,
            };
            return self
                .split_brain
                .finding()
                .or(self.blocked.clone())
                .or(surplus.map(Wait::Surplus));
        }

        let voters = || view.config.voters().chain(view.proposed.iter().flat_map(Config::voters));
        let is_unlisted = |sid: Sid| !self.listed.members.contains_key(&sid);
        if voters().any(is_unlisted) {
            return Some(Wait::RecordedVoters {
                voters: voters().collect(),
                version: view.config.version,
            });
        }
        view.bootstrap_wait.clone()
    }

    /// Decides what to do next. `answers` are those to the [`Action::Poll`] of the previous step.
    pub fn step(&mut self, now_ms: u64, view: &View, answers: Option<&Answers>) -> Action {
        if let Some(since_ms) = self.stopping_since_ms {
            return self.step_stopping(now_ms.saturating_sub(since_ms), view, answers);
        }
        if !view.is_stable() {
            return Action::Retry;
        }

        // Version 0 means that the leader runs without `oxkeeper.autoReconfig`. Such a leader makes
        // no changes, so none is requested.
        let change = if view.config.version == 0 { None } else { self.change(view, answers) };
        change.unwrap_or_else(|| self.verify(now_ms, view, answers))
    }

    /// Returns the next step towards the wanted members, if one is possible.
    fn change(&mut self, view: &View, answers: Option<&Answers>) -> Option<Action> {
        let config = &view.config;
        let is_joining = self.phase == Phase::Joining;
        let is_member = config.members.contains_key(&self.me);
        let mut next = config.clone();
        if !self.is_surplus(config, self.me) && (is_joining || !is_member) {
            // A voter that nobody can connect to would only raise the quorum.
            if !is_member && !view.is_listening {
                self.blocked = Some(Wait::OwnAddress);
                return Some(Action::Idle);
            }
            // A server that has finished joining is absent only if another server has removed it.
            self.was_removed |= !is_joining;
            next.members.insert(self.me, self.listed.members.get(&self.me)?.clone());
        }

        let is_unwanted = |sid: Sid| {
            self.is_surplus(config, sid) || (is_joining && !self.listed.members.contains_key(&sid))
        };
        // Remove the unwanted members, but only if the running servers are a quorum without them.
        let mut blocked = None;
        if config.members.keys().any(|sid| is_unwanted(*sid)) {
            let Some(answers) = answers else { return Some(self.poll(view)) };
            let is_up = |sid: Sid| sid == self.me || answers.is_serving(sid);
            let wanted = without(&next, is_unwanted);
            if wanted.quorum().is_reached(is_up) {
                // The signal reaches each server at its own time. A running server leaves when it
                // has read the signal itself, since it would otherwise join again at once.
                let decides_itself =
                    |sid| self.wanted_size.is_some() && sid != self.me && is_up(sid);
                next = without(&next, |sid| is_unwanted(sid) && !decides_itself(sid));
            } else {
                blocked =
                    Some(Wait::Remaining(wanted.voters().filter(|sid| !is_up(*sid)).collect()));
            }
        }

        if is_joining || self.is_ready() {
            self.blocked = blocked;
        }
        if next.members != config.members {
            return Some(self.reconfigure(view, next, answers));
        }
        // A blocked server stays in `Joining`, since `None` would let it go on to `verify`.
        (is_joining && self.blocked.is_some()).then_some(Action::Idle)
    }

    /// Checks that the serving peers can connect to this server (`ready-means-reachable`). A new
    /// pod can follow a leader while DNS still returns its old address, but cannot become the
    /// leader.
    fn verify(&mut self, now_ms: u64, view: &View, answers: Option<&Answers>) -> Action {
        let passed = match self.phase {
            Phase::Joining => 0,
            Phase::Verifying(passed) => passed,
            Phase::Ready => {
                return self.split_brain.step(now_ms, self.me, &self.listed, view, answers);
            }
        };
        self.phase = Phase::Verifying(passed);
        let Some(answers) = answers else { return self.poll(view) };

        let members = &view.config.members;
        let has_peers = members.contains_key(&self.me) && members.len() > 1;
        self.blocked = match answers.other_leader(view) {
            Some(wait) => Some(wait),
            None if !has_peers => None,
            None if !view.is_listening => Some(Wait::OwnAddress),
            None => Some(answers.unable_to_reach(self.me, view))
                .filter(|servers| !servers.is_empty())
                .map(Wait::Unreachable),
        };

        if self.blocked.is_some() {
            self.phase = Phase::Verifying(0);
            Action::Idle
        } else if passed + 1 < REACHABILITY_CHECKS {
            self.phase = Phase::Verifying(passed + 1);
            Action::Retry
        } else {
            self.phase = Phase::Ready;
            Action::Idle
        }
    }

    /// Decides the next action of a server that was asked to stop `waited_ms` ago.
    fn step_stopping(&mut self, waited_ms: u64, view: &View, answers: Option<&Answers>) -> Action {
        let config = &view.config;
        // The shrink that removed this server may have been cancelled since. It is still in
        // progress only if some voter's list omits this server.
        self.was_removed &= answers.is_none_or(|all| {
            config.voters().any(|sid| all.status_matches(sid, |it| it.omits_sender))
        });

        let is_leaving = self.is_leaving(config);
        // The exit is delayed only if some voter may have to be removed, and only until this server
        // is removed or the timeout has passed. Version 0 means that the leader makes no changes.
        let is_involved = is_leaving || config.voters().any(|sid| self.may_leave(config, sid));
        let has_left = !config.members.contains_key(&self.me) && view.is_stable();
        if !is_involved || has_left || config.version == 0 || waited_ms >= STOP_TIMEOUT_MS {
            return Action::Exit;
        }

        // Wait until servers that are stopped together have all received their signals. Otherwise
        // the first server of a full shutdown would leave the voters, and the ensemble could not
        // restart with just any majority.
        if waited_ms < STOP_SKEW_MS {
            return Action::Retry;
        }

        let Some(answers) = answers else { return self.poll(view) };
        let has_answered = |sid| sid == self.me || answers.has_answered(sid);
        let stays = |sid| answers.is_staying(sid);
        let is_full_stop = !config.voters().any(stays) && self.wanted_size.is_none();
        if is_full_stop || !config.quorum().is_reached(has_answered) {
            return Action::Exit;
        }

        // A server that stays a voter delays its exit while others leave, because they need its
        // answer and its vote. A leaving server waits for a stable leader, since the others may
        // need its vote to learn of its removal.
        if !is_leaving || !view.is_stable() {
            let others_leave = config.voters().any(|sid| sid != self.me && answers.is_leaving(sid));
            return if is_leaving || others_leave { Action::Retry } else { Action::Exit };
        }

        self.leave(view, answers)
    }

    /// Removes this stopping server and the others that leave, if the remaining voters can do
    /// without them.
    fn leave(&mut self, view: &View, answers: &Answers) -> Action {
        let config = &view.config;
        let has_answered = |sid| sid == self.me || answers.has_answered(sid);
        let leaves = |sid| sid == self.me || answers.is_leaving(sid);
        // If the servers that keep running are no quorum, this reconfiguration may be the last one
        // possible. It then also removes the silent servers that were expected to leave.
        let loses_quorum = !config.quorum().is_reached(|sid| answers.is_staying(sid));
        let is_gone = |sid| loses_quorum && !has_answered(sid) && self.may_leave(config, sid);
        let next = without(config, |sid| leaves(sid) || is_gone(sid));

        // `leave-keeps-tolerance`: while a remaining voter is down, the quorum may need this
        // server when it returns, and it could not join again without a quorum.
        // But if this is a shrink, and the remaining voters are too few to remove the others
        // later, staying would cause a permanent outage.
        let is_last_chance = !config.quorum().is_reached(|sid| !leaves(sid));
        let is_serving = |sid| answers.is_serving(sid);
        let are_all_serving = next.voters().all(is_serving) || mutant!(LeavesWhileVoterDown);
        let is_safe = next.quorum().is_reached(is_serving)
            && (self.wanted_size.is_some() || is_last_chance || are_all_serving);
        if !is_safe {
            // If others stop too, this may be a shrink in which a remaining voter is restarting.
            let others_stop =
                config.voters().any(|sid| answers.status_matches(sid, |it| it.is_stopping));
            let may_recover = next.voters().all(has_answered) || (loses_quorum && others_stop);
            return if may_recover { Action::Retry } else { Action::Exit };
        }

        if view.leader.is_some_and(|leader| leader != self.me && leaves(leader)) {
            // That leader transfers the leadership first.
            return Action::Retry;
        }
        self.reconfigure(view, next, Some(answers))
    }

    /// Returns the action that leads to the configuration `next`: the request itself, or a
    /// leadership transfer first. A transfer is tried at most once per epoch.
    fn reconfigure(&mut self, view: &View, next: Config, answers: Option<&Answers>) -> Action {
        // A leader first transfers leadership in two cases. If it removed itself as the leader,
        // writes would pause, and it might name a successor that is stopping. If it takes no
        // clients (`leaderServes=no`), it cannot send itself the request.
        //
        // The successor with the lowest id is preferred, because a StatefulSet restarts it last.
        let must_follow = !next.is_voter(self.me) || !view.takes_clients;
        let is_fit = |sid: &&Sid| {
            next.is_voter(**sid)
                && !answers.is_some_and(|all| all.status_matches(**sid, |it| it.is_stopping))
        };

        match view.successors.iter().find(is_fit) {
            Some(successor) if must_follow && self.transfer_epoch != Some(view.epoch) => {
                self.transfer_epoch = Some(view.epoch);
                Action::Transfer(*successor)
            }
            _ => Action::Reconfigure(next),
        }
    }

    /// Returns a poll of the other members. Until this server is ready or stopping, the poll also
    /// asks them to connect to it.
    fn poll(&self, view: &View) -> Action {
        let probes = !self.is_ready() && self.stopping_since_ms.is_none();
        // A listed server that is no member may belong to a second ensemble.
        let listed = self.listed.voters().filter(|_| probes);
        let mut servers: BTreeSet<Sid> =
            view.config.members.keys().copied().chain(listed).collect();
        servers.remove(&self.me);
        Action::Poll { servers: servers.into_iter().collect(), probes }
    }

    /// Returns whether a voter is beyond the signalled size, in the order of server ids.
    fn is_surplus(&self, config: &Config, sid: Sid) -> bool {
        let known: BTreeSet<Sid> = self.listed.voters().chain(config.voters()).collect();
        self.wanted_size.is_some_and(|size| known.into_iter().skip(size).any(|other| other == sid))
    }

    /// Returns whether a server is expected to leave when it stops.
    fn may_leave(&self, config: &Config, sid: Sid) -> bool {
        match self.wanted_size {
            Some(_) => self.is_surplus(config, sid),
            None => !self.listed.voters().take(PERMANENT_VOTERS).any(|voter| voter == sid),
        }
    }

    fn is_leaving(&self, config: &Config) -> bool {
        let is_unwanted = self.was_removed && self.wanted_size.is_none();
        self.stopping_since_ms.is_some() && (is_unwanted || self.may_leave(config, self.me))
    }
}

fn without(config: &Config, is_removed: impl Fn(Sid) -> bool) -> Config {
    let mut config = config.clone();
    config.members.retain(|sid, _| !is_removed(*sid));
    config
}
