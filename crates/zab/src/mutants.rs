//! The functions of `rules.rs`, each of which breaks its rule while a test has selected its mutant.
//! This module replaces that one in builds with debug assertions; see `docs/internals/testing.md`.

#[path = "rules.rs"]
mod intact;

use crate::config::Config;
use crate::history::History;
use crate::packet::{Answer, Past};
use crate::quorum::Quorum;
use crate::shared::Heard;
use crate::sync::SyncPlan;
use bytes::Bytes;
use oxkeeper_proto::mutant::is;
use oxkeeper_proto::{Mark, Mutant, Standing, Zxid};

pub(crate) fn quorum(config: &Config) -> Quorum {
    if is(Mutant::WeightsIgnored) {
        Quorum::Majority(config.voters().collect())
    } else {
        intact::quorum(config)
    }
}

pub(crate) fn has_vote(standing: Standing) -> bool {
    is(Mutant::GapVotes) || intact::has_vote(standing)
}

pub(crate) fn promise_counts(
    standing: Standing,
    is_other_full: bool,
    is_allowed: bool,
    heard: &Heard,
) -> bool {
    let is_broken = match standing {
        Standing::Whole => false,
        Standing::Gap => is(Mutant::GapVotes),
        Standing::New => is(Mutant::NewcomerCounts),
    };
    is_broken || intact::promise_counts(standing, is_other_full, is_allowed, heard)
}

pub(crate) fn is_unpromised(epoch: i64, accepted: i64) -> bool {
    (is(Mutant::PromiseCountedTwice) && epoch == accepted) || intact::is_unpromised(epoch, accepted)
}

pub(crate) fn may_follow(answer: Answer) -> bool {
    is(Mutant::CommittedGivenUp) || intact::may_follow(answer)
}

pub(crate) fn resigns_for(
    past: Option<&Past>,
    epoch: i64,
    is_established: bool,
    history: &History,
) -> bool {
    is(Mutant::StrangerDeposes) || intact::resigns_for(past, epoch, is_established, history)
}

pub(crate) fn are_two_histories(ours: Mark, theirs: Mark) -> bool {
    !is(Mutant::HistoriesMixed) && intact::are_two_histories(ours, theirs)
}

/// See `intact::plan_from_log`.
pub fn plan_from_log(last: Zxid, is_ours: bool, log: impl IntoIterator<Item = Zxid>) -> SyncPlan {
    without_truncation(intact::plan_from_log(last, is_ours, log))
}

pub(crate) fn plan_from_memory(
    history: &History,
    through: Zxid,
    last: Zxid,
    is_ours: bool,
) -> Option<SyncPlan> {
    if is(Mutant::EmptyGetsDiff) && last != through && last.counter() == 0 {
        return Some(SyncPlan::Diff { after: history.base() });
    }
    intact::plan_from_memory(history, through, last, is_ours).map(without_truncation)
}

fn without_truncation(plan: SyncPlan) -> SyncPlan {
    match plan {
        SyncPlan::Trunc { to } if is(Mutant::TailNotCut) => SyncPlan::Diff { after: to },
        plan => plan,
    }
}

pub(crate) fn missing(
    history: &History,
    after: Zxid,
    through: Zxid,
) -> impl Iterator<Item = &(Zxid, Bytes)> {
    let through = if is(Mutant::UncommittedServed) { history.last_logged() } else { through };
    let is_left_out = move |zxid: Zxid| is(Mutant::HoleInMemory) && zxid.epoch() < through.epoch();
    intact::missing(history, after, through).filter(move |(zxid, _)| !is_left_out(*zxid))
}

pub(crate) fn fed_through(history: &History) -> Zxid {
    if is(Mutant::FedUncommitted) { history.last_logged() } else { intact::fed_through(history) }
}

pub(crate) fn acknowledged_by_follower(history: &History) -> Zxid {
    if is(Mutant::LogNotAwaited) {
        history.last_logged()
    } else {
        intact::acknowledged_by_follower(history)
    }
}

pub(crate) fn acknowledged_by_leader(history: &History) -> Zxid {
    if is(Mutant::OwnLogNotAwaited) {
        history.last_logged()
    } else {
        intact::acknowledged_by_leader(history)
    }
}

pub(crate) fn durable_after_truncation(durable: Zxid, end: Zxid) -> Zxid {
    if is(Mutant::StaleReportCounts) {
        durable
    } else {
        intact::durable_after_truncation(durable, end)
    }
}

pub(crate) fn has_confirmed(ping: Option<u64>, answered: u64) -> bool {
    is(Mutant::SyncNotConfirmed) || intact::has_confirmed(ping, answered)
}

pub(crate) fn silence_ms(heard_ms: u64, awake_ms: u64, now_ms: u64) -> u64 {
    intact::silence_ms(heard_ms, if is(Mutant::StandstillCounts) { 0 } else { awake_ms }, now_ms)
}

pub(crate) fn heard_ms(on_link_ms: u64, by_beat_ms: u64) -> u64 {
    intact::heard_ms(on_link_ms, if is(Mutant::BeatsQueue) { 0 } else { by_beat_ms })
}

pub(crate) fn age_of_grant(since_confirmed_ms: u64) -> u64 {
    if is(Mutant::GrantWithoutQuorum) { 0 } else { intact::age_of_grant(since_confirmed_ms) }
}

pub(crate) fn may_hear_client(reported_ms: u64, silent_ms: u64) -> bool {
    !is(Mutant::LeaseNotAwaited) && intact::may_hear_client(reported_ms, silent_ms)
}

pub(crate) fn resigns_at_once(is_left: bool) -> bool {
    !is(Mutant::LeadsWithoutLinks) && intact::resigns_at_once(is_left)
}

pub(crate) fn leaves_silent_leader(does_quorum_agree: bool) -> bool {
    !is(Mutant::SilenceTolerated)
        && (is(Mutant::LeftAlone) || intact::leaves_silent_leader(does_quorum_agree))
}

pub(crate) fn may_hand_over(outstanding: usize) -> bool {
    is(Mutant::HandedOverEarly) || intact::may_hand_over(outstanding)
}

pub(crate) fn ends_epoch(zxid: Zxid, last_counter: u32) -> bool {
    !is(Mutant::CounterRunsOver) && intact::ends_epoch(zxid, last_counter)
}
