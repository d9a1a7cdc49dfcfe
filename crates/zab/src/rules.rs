//! The rules on which the safety of an ensemble rests, each as one function.
//! `docs/internals/consensus.md` lists them by name.
//!
//! Builds with debug assertions use `mutants.rs` in place of this module. It calls these functions,
//! and breaks a rule where a test asks for it.

use crate::config::Config;
use crate::history::History;
use crate::lineage::compare_histories;
use crate::packet::{Answer, Past};
use crate::quorum::{Hierarchy, Quorum};
use crate::shared::Heard;
use crate::sync::SyncPlan;
use bytes::Bytes;
use oxkeeper_proto::{Mark, Standing, Zxid};

/// Returns the rule for votes: by groups and weights if the configuration has groups, otherwise by
/// majority.
pub(crate) fn quorum(config: &Config) -> Quorum {
    let voters = config.voters().collect();
    if config.is_hierarchical() {
        Quorum::Hierarchical(Hierarchy::new(voters, &config.groups, &config.weights))
    } else {
        Quorum::Majority(voters)
    }
}

/// `gap-has-no-vote`: returns whether a server with such a history votes.
pub(crate) fn has_vote(standing: Standing) -> bool {
    standing != Standing::Gap
}

/// `gap-has-no-vote` and `newcomer-waits`: returns whether a server's promise counts, or its own
/// vote if it leads.
///
/// `is_other_full`: the leader, or a follower of this leader, has been part of an ensemble. It may
/// lack what a missing member has acknowledged to clients.
pub(crate) fn promise_counts(
    standing: Standing,
    is_other_full: bool,
    is_allowed: bool,
    heard: &Heard,
) -> bool {
    match standing {
        Standing::Whole => true,
        Standing::Gap => false,
        Standing::New => !heard.is_outbid && (!is_other_full || is_allowed || heard.are_all),
    }
}

/// `epoch-promised-once`: returns whether an epoch was promised to nobody yet.
pub(crate) fn is_unpromised(epoch: i64, accepted: i64) -> bool {
    epoch > accepted
}

/// `committed-stays`: returns whether a learner may take over the history of a leader that gives
/// this answer.
pub(crate) fn may_follow(answer: Answer) -> bool {
    answer != Answer::Lacks
}

/// `stranger-deposes-nobody`: returns whether the leader of an epoch resigns for a voter that has
/// promised a later one. An established leader does so only for a server that has told its history,
/// and whose history is not another one.
pub(crate) fn resigns_for(
    past: Option<&Past>,
    epoch: i64,
    is_established: bool,
    history: &History,
) -> bool {
    let is_member = |past: &Past| {
        past.current <= epoch && compare_histories(history, past, true) != Answer::Lacks
    };
    !is_established || past.is_some_and(is_member)
}

/// `one-history`: returns whether transactions with the same zxid belong to two histories.
pub(crate) fn are_two_histories(ours: Mark, theirs: Mark) -> bool {
    ours.differs(theirs)
}

/// `common-prefix-decides`: plans the synchronisation of a learner by the transactions of the log,
/// oldest first, which are read only as far as needed.
///
/// `is_ours`: the learner truncates its snapshots, too. A Java server may start from a snapshot
/// that holds what was truncated (ZOOKEEPER-4837), so it gets TRUNC only where Java's own leader
/// sends it: not once a later epoch has begun.
pub fn plan_from_log(last: Zxid, is_ours: bool, log: impl IntoIterator<Item = Zxid>) -> SyncPlan {
    if !is_transaction(last) {
        return SyncPlan::Snap;
    }
    let mut before = None;
    for zxid in log {
        if zxid == last {
            return SyncPlan::Diff { after: zxid };
        }
        if zxid > last {
            if zxid.epoch() > last.epoch() && !is_ours {
                return SyncPlan::Snap;
            }
            break;
        }
        before = Some(zxid);
    }
    // The learner has a tail that the log lacks. Within one epoch the histories are equal up to
    // there, since its leader proposed in order; across epochs nobody can tell.
    match before {
        Some(before) if before.epoch() == last.epoch() && is_transaction(before) => {
            SyncPlan::Trunc { to: before }
        }
        _ => SyncPlan::Snap,
    }
}

/// `common-prefix-decides`: plans the same by memory, for a committed history that ends with
/// `through`; `None` if only the files can tell.
pub(crate) fn plan_from_memory(
    history: &History,
    through: Zxid,
    last: Zxid,
    is_ours: bool,
) -> Option<SyncPlan> {
    if last == through {
        return Some(SyncPlan::Diff { after: last });
    }
    if !is_transaction(last) {
        return Some(SyncPlan::Snap);
    }
    if last < history.base() {
        return None;
    }
    // A proposal of this leader that is not committed: what precedes it is common, whatever its
    // epoch.
    if last > through
        && is_transaction(through)
        && history.tail_after(through).any(|(zxid, _)| *zxid == last)
    {
        return Some(SyncPlan::Trunc { to: through });
    }
    let zxids =
        std::iter::once(history.base()).chain(history.known(through).map(|(zxid, _)| *zxid));
    Some(plan_from_log(last, is_ours, zxids))
}

/// Returns whether a zxid identifies a history. Counter 0 stands for an epoch, and zxid 0 for an
/// empty directory, which may have been filled otherwise before.
fn is_transaction(zxid: Zxid) -> bool {
    zxid.0 > 0 && zxid.counter() != 0
}

/// `only-committed-is-served` and `successor-is-next`: returns the transactions that a learner
/// lacks which has all up to `after`.
pub(crate) fn missing(
    history: &History,
    after: Zxid,
    through: Zxid,
) -> impl Iterator<Item = &(Zxid, Bytes)> {
    history.known(through).filter(move |(zxid, _)| *zxid > after)
}

/// `only-committed-is-served`: returns the last transaction that an observer master sends.
pub(crate) fn fed_through(history: &History) -> Zxid {
    history.last_committed()
}

/// `durable-before-acknowledged`: returns the last transaction that a follower may acknowledge.
pub(crate) fn acknowledged_by_follower(history: &History) -> Zxid {
    history.durable()
}

/// `durable-before-acknowledged`: returns the last transaction for which a leader counts itself.
pub(crate) fn acknowledged_by_leader(history: &History) -> Zxid {
    history.durable()
}

/// `roles-do-not-overlap`: returns how far a log is known to be durable after it was truncated at
/// `end`. Earlier reports do not count for what is written behind it.
pub(crate) fn durable_after_truncation(durable: Zxid, end: Zxid) -> Zxid {
    durable.min(end)
}

/// `sync-confirmed`: returns whether a learner confirms its leader, by an answer to this PING or to
/// a later one.
pub(crate) fn has_confirmed(ping: Option<u64>, answered: u64) -> bool {
    ping.is_some_and(|ping| answered >= ping)
}

/// `silence-while-awake`: returns for how long a server has been silent that was last heard at
/// `heard_ms`. `awake_ms`: since when this process has run without a standstill.
pub(crate) fn silence_ms(heard_ms: u64, awake_ms: u64, now_ms: u64) -> u64 {
    now_ms.saturating_sub(heard_ms.max(awake_ms))
}

/// `life-does-not-queue`: returns when another server was heard last, on its link or by a beat.
pub(crate) fn heard_ms(on_link_ms: u64, by_beat_ms: u64) -> u64 {
    on_link_ms.max(by_beat_ms)
}

/// `told-before-expiry`: returns the age that a grant passes on. A leader that was cut off together
/// with the learner may have a successor already, which counts from the last confirmation at the
/// earliest.
pub(crate) fn age_of_grant(since_confirmed_ms: u64) -> u64 {
    since_confirmed_ms
}

/// `told-before-expiry`: returns whether a member that has reported through `reported_ms` may still
/// be answering a client.
pub(crate) fn may_hear_client(reported_ms: u64, silent_ms: u64) -> bool {
    reported_ms < silent_ms
}

/// `silence-is-noticed`: returns whether a leader resigns in the moment in which its links are no
/// longer a quorum.
pub(crate) fn resigns_at_once(is_left: bool) -> bool {
    is_left
}

/// `one-link-elects-nobody`: returns whether a follower leaves a silent leader.
pub(crate) fn leaves_silent_leader(does_quorum_agree: bool) -> bool {
    does_quorum_agree
}

/// `handed-over-complete`: returns whether a leader may hand over, with so many proposals that are
/// not committed.
pub(crate) fn may_hand_over(outstanding: usize) -> bool {
    outstanding == 0
}

/// Returns whether a member must ask for a new epoch in place of proposing this zxid.
pub(crate) fn ends_epoch(zxid: Zxid, last_counter: u32) -> bool {
    zxid.counter() >= last_counter
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::VecDeque;

    const fn z(epoch: u32, counter: u32) -> Zxid {
        Zxid::new(epoch, counter)
    }

    #[test]
    fn the_log_decides_by_the_common_prefix() {
        let log = [z(1, 3), z(1, 4), z(2, 1), z(2, 2), z(4, 1)];
        for (peer, plan) in [
            (z(1, 3), SyncPlan::Diff { after: z(1, 3) }),
            (z(2, 2), SyncPlan::Diff { after: z(2, 2) }),
            (z(4, 1), SyncPlan::Diff { after: z(4, 1) }),
            // Its own tail, never committed.
            (z(1, 5), SyncPlan::Trunc { to: z(1, 4) }),
            (z(2, 9), SyncPlan::Trunc { to: z(2, 2) }),
            (z(4, 2), SyncPlan::Trunc { to: z(4, 1) }),
            // Of an epoch that we know nothing of.
            (z(3, 1), SyncPlan::Snap),
            (z(5, 1), SyncPlan::Snap),
            // Before the log.
            (z(1, 2), SyncPlan::Snap),
            (z(0, 7), SyncPlan::Snap),
            // No transactions.
            (z(2, 0), SyncPlan::Snap),
            (z(0, 0), SyncPlan::Snap),
            (Zxid(-1), SyncPlan::Snap),
        ] {
            assert_eq!(plan_from_log(peer, true, log), plan, "{peer}");
        }
        assert_eq!(plan_from_log(z(1, 1), true, []), SyncPlan::Snap);
        // Java's servers are cut until a later epoch has begun.
        assert_eq!(plan_from_log(z(4, 2), false, log), SyncPlan::Trunc { to: z(4, 1) });
        assert_eq!(plan_from_log(z(2, 9), false, log), SyncPlan::Snap);
        assert_eq!(plan_from_log(z(2, 2), false, log), SyncPlan::Diff { after: z(2, 2) });
    }

    #[test]
    fn memory_decides_where_it_reaches() {
        let (mut history, mut outputs) = (History::new(z(1, 2), 3, 1000), VecDeque::new());
        for zxid in [z(1, 3), z(1, 4), z(2, 1), z(2, 2), z(4, 1), z(4, 2)] {
            history.append(zxid, Bytes::new(), &mut outputs);
        }
        history.commit_through(z(4, 1), &mut outputs);
        // Base (1,4); committed (2,1) (2,2) (4,1); tail (4,2).
        for (through, peer, plan) in [
            (z(4, 1), z(4, 1), Some(SyncPlan::Diff { after: z(4, 1) })),
            (z(4, 1), z(1, 4), Some(SyncPlan::Diff { after: z(1, 4) })),
            (z(4, 1), z(2, 1), Some(SyncPlan::Diff { after: z(2, 1) })),
            // A proposal that is not committed is not a common prefix yet.
            (z(4, 1), z(4, 2), Some(SyncPlan::Trunc { to: z(4, 1) })),
            // For a leader that is not established its whole log is the history.
            (z(4, 2), z(4, 2), Some(SyncPlan::Diff { after: z(4, 2) })),
            (z(4, 2), z(4, 1), Some(SyncPlan::Diff { after: z(4, 1) })),
            (z(4, 1), z(1, 5), Some(SyncPlan::Trunc { to: z(1, 4) })),
            (z(4, 1), z(2, 3), Some(SyncPlan::Trunc { to: z(2, 2) })),
            (z(4, 1), z(3, 1), Some(SyncPlan::Snap)),
            (z(4, 1), z(5, 1), Some(SyncPlan::Snap)),
            (z(4, 1), z(4, 0), Some(SyncPlan::Snap)),
            (z(4, 1), z(0, 0), Some(SyncPlan::Snap)),
            (z(4, 1), z(1, 3), None),
            (z(4, 1), z(0, 3), None),
        ] {
            assert_eq!(
                plan_from_memory(&history, through, peer, true),
                plan,
                "{peer} against {through}"
            );
        }
        history.append(z(5, 1), Bytes::new(), &mut outputs);
        assert_eq!(
            plan_from_memory(&history, z(4, 2), z(5, 1), true),
            Some(SyncPlan::Trunc { to: z(4, 2) }),
            "our own proposal"
        );
        let empty = History::new(z(0, 0), 3, 1000);
        assert_eq!(
            plan_from_memory(&empty, z(0, 0), z(0, 0), true),
            Some(SyncPlan::Diff { after: z(0, 0) })
        );
        assert_eq!(
            plan_from_memory(&empty, z(0, 0), z(0, 5), true),
            Some(SyncPlan::Snap),
            "nothing of ours to cut it to"
        );
        let from_java = History::new(z(3, 0), 3, 1000);
        assert_eq!(
            plan_from_memory(&from_java, z(3, 0), z(3, 0), true),
            Some(SyncPlan::Diff { after: z(3, 0) })
        );
        assert_eq!(
            plan_from_memory(&from_java, z(3, 0), z(3, 2), true),
            Some(SyncPlan::Snap),
            "(3,0) is in no log"
        );
    }
}
