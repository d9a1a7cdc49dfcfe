//! Health checks for replication lag: that of this server's learners, and its own.
//!
//! A leader or observer master reports `member-behind` for a follower or observer that is more than
//! 3 s or two ticks behind, whichever is longer. It uses only its own clock, and also covers
//! ZooKeeper members. It names the follower's disk only if that follower receives transactions in
//! time but acknowledges them late.
//!
//! A follower or observer reports `member-behind` for itself when it applies transactions more than
//! 10 s after the leader created them. A clock that is ahead looks the same, so the server first
//! asks the leader for its time, and reports an offset above 10 s as `clock`. ZooKeeper leaders do
//! not answer. Under them, a delay that has been constant since the server joined counts as clock
//! skew, and one that has grown counts as lag.

use super::{DraftFinding, age_ms, grace_period_ms, waited_ms};
use crate::health::{
    ClockFacts, EnsembleFacts, Facts, Kind, LearnerLag, MemberHealth, MemberState, Severity,
};
use oxkeeper_base::duration::precise as duration;
use oxkeeper_zab::LearnerView;

pub(super) fn findings(facts: &Facts, members: &[MemberHealth]) -> Vec<DraftFinding> {
    let Some(ensemble) = &facts.ensemble else { return Vec::new() };
    let present = members.iter().filter(|member| member.presence == MemberState::Up);
    let learners = present.filter_map(|member| learner_finding(facts, ensemble, member));
    learners.chain(own_finding(ensemble)).collect()
}

/// Returns the number of transactions that a learner has not acknowledged. An observer reports its
/// position only twice per tick, so even a healthy one appears to lag briefly. The result for an
/// observer is therefore `None` until it is late.
pub(super) fn txn_count(
    facts: &Facts,
    ensemble: &EnsembleFacts,
    learner: &LearnerView,
) -> Option<u64> {
    let last = ensemble.last_proposed;
    match ensemble.learner_lags.get(&learner.sid) {
        lag if learner.is_observer && !lag.is_some_and(|lag| is_late(facts, lag)) => None,
        None => Some(0),
        // The counter restarts in each epoch, so only zxids of one epoch can be subtracted.
        Some(lag) if lag.position.epoch() == last.epoch() => {
            Some((last.0 - lag.position.0).max(0).unsigned_abs())
        }
        // The learner is still in an earlier epoch, so only the current epoch is counted.
        Some(_) => Some(last.counter().into()),
    }
}

/// Returns whether a learner has left a transaction unacknowledged for longer than the grace
/// period.
pub(super) fn is_late(facts: &Facts, lag: &LearnerLag) -> bool {
    waited_ms(facts, lag.since_ms) > grace_period_ms(facts)
}

fn learner_finding(
    facts: &Facts,
    ensemble: &EnsembleFacts,
    member: &MemberHealth,
) -> Option<DraftFinding> {
    let sid = member.sid;
    let lag = ensemble.learner_lags.get(&sid).filter(|lag| is_late(facts, lag))?;

    let message = format!(
        "server {sid} has a replication lag of {}, and has not acknowledged the last {} \
         transactions",
        duration(age_ms(facts, lag.since_ms)),
        member.lag_txns?.max(1)
    );
    let remedy = if lag.is_log_slow {
        "it receives them in time, so check whether its disk is full or slow"
    } else {
        "check the bandwidth and packet loss of the network to it, and its own health"
    };
    Some(DraftFinding::new(Kind::MemberBehind, Severity::Warning, message, remedy).for_member(sid))
}

fn own_finding(ensemble: &EnsembleFacts) -> Option<DraftFinding> {
    let lag = ensemble.own_lag.filter(|lag| lag.delay_ms > ClockFacts::MAX_DELAY_MS)?;
    let message = format!(
        "this server has a replication lag of {}, so its clients may read stale data",
        duration(lag.delay_ms.unsigned_abs())
    );

    let mut remedy = format!(
        "check the bandwidth and packet loss of the network from server {}, and that server's \
         health",
        ensemble.leader?
    );
    if !lag.is_skew_measured {
        remedy += "; if both have the same zxid, the leader's time was set back instead";
    }

    let draft = DraftFinding::new(Kind::MemberBehind, Severity::Warning, message, remedy);
    Some(draft.for_member(ensemble.me))
}
