//! Decides whether a leader's history contains what a learner knows to be committed
//! (`committed-stays`).
//!
//! In plain Zab it always does. It may not after an operator has emptied, restored or copied
//! directories, and the learner may then have the only copy of acknowledged writes. So the learner
//! describes its history ([`HistorySummary`]), and the leader compares the marks of the
//! transactions. The answer is [`HistoryMatch::Lacks`] only if that is proven, since it keeps the
//! learner out of the ensemble until an operator decides. The exception is a restored history,
//! which cannot be compared before its snapshot: the learner has to show that it belongs to it.
//!
//! A *mark* is the hash of a transaction's header. The *restore point* is the zxid of the backup
//! from which a history was restored.

use crate::history::{History, Lookup};
use crate::wire::packet::{HistoryMatch, HistorySummary};
use oxkeeper_proto::lineage::EpochStart;
use oxkeeper_proto::{EpochStarts, Mark, Milestone, Zxid, mutant};

/// Returns the answer of the leader that has this history to a learner that sent this summary.
pub(crate) fn compare_histories(
    history: &History,
    summary: &HistorySummary,
    is_established: bool,
) -> HistoryMatch {
    // The learner's last transaction may be uncommitted, so the leader may lack it. But a different
    // transaction with the same zxid proves that the histories differ.
    if let Lookup::At(mark) = history.lookup(summary.last.zxid)
        && mark.differs(summary.last.mark)
    {
        return HistoryMatch::Lacks;
    }
    if has_missed_restore(history, summary) && !mutant!(RestoreOverwritesMembers) {
        return HistoryMatch::Lacks;
    }

    let Some(committed) = summary.last_committed else {
        // The learner has recorded no commit. It may still have acknowledged writes that were
        // committed, so it is not overwritten if its last epoch is provably of another history.
        let is_other_history = epoch_began_differently(history, summary.begin, summary.last.zxid);
        return if is_other_history { HistoryMatch::Lacks } else { HistoryMatch::Unknown };
    };

    match history.lookup(committed.zxid) {
        Lookup::At(mark) if mark.differs(committed.mark) => HistoryMatch::Lacks,
        Lookup::At(mark) if mark.is_same(committed.mark) => HistoryMatch::Contains,
        Lookup::Absent => HistoryMatch::Lacks,
        // An established leader has every transaction that its ensemble has ever committed. A
        // candidate may merely be behind, which it learns from the learner's ACKEPOCH.
        Lookup::Beyond if is_established => HistoryMatch::Lacks,
        Lookup::Beyond => HistoryMatch::Unknown,
        // One of the marks is unknown, or the transaction is no longer in memory.
        Lookup::At(_) | Lookup::Earlier => compare_epochs(history, summary.begin, committed.zxid),
    }
}

/// Returns the first transaction of an epoch, by which a leader can recognise this learner's
/// history. It is sent as [`HistorySummary::begin`].
pub(crate) fn identifying_epoch_start(
    epoch_starts: &EpochStarts,
    last: Zxid,
    committed: Option<Milestone>,
) -> Option<Milestone> {
    // The same backup may be restored twice, so only what followed identifies a restore.
    if uncovered_restore(epoch_starts, committed).is_some()
        && let Some(first_after_restore) = epoch_starts.list().get(1)
    {
        return Some(*first_after_restore);
    }

    match epoch_starts.start_of_epoch(committed.map_or(last, |at| at.zxid).epoch()) {
        EpochStart::At(begin) => Some(begin),
        EpochStart::Absent | EpochStart::Unknown => None,
    }
}

/// Returns the restore point of a restored history. Returns `None` if the history was not restored,
/// or if `committed` is of a later epoch than the restore point. Such a transaction was written
/// after the restore, so it can be compared in the normal way.
fn uncovered_restore(epoch_starts: &EpochStarts, committed: Option<Milestone>) -> Option<Zxid> {
    epoch_starts
        .restore_point()
        .filter(|point| committed.is_none_or(|at| at.zxid.epoch() <= point.epoch()))
}

/// Returns whether the leader's history begins with a restore, and the learner has data that does
/// not belong to that history (`unrestored-data-is-kept`).
///
/// The learner's whole log is treated as committed here. After a crash, its recorded last commit
/// may be out of date. And the other members that acknowledged its last writes may be the restored
/// ones, so the learner may have the only copy.
fn has_missed_restore(history: &History, summary: &HistorySummary) -> bool {
    let epoch_starts = history.epoch_starts();
    let last = summary.last.zxid;
    let Some(point) = uncovered_restore(epoch_starts, summary.last_committed) else { return false };

    let has_served = summary.was_member || summary.last_committed.is_some();
    let has_last =
        matches!(history.lookup(last), Lookup::At(mark) if mark.is_same(summary.last.mark));
    let is_contained = last <= Zxid::ZERO || last == point || has_last;
    // Decide whether the learner's log continues the restored history. It does not if the leader
    // does not know the learner's epoch start (`begin`), and it does if both have that transaction
    // with a known mark. The last two arms handle a missing or unmarked epoch start.
    let continues_restore = match summary.begin {
        Some(begin) if !epoch_starts.list().contains(&begin) => false,
        Some(begin) if begin.mark != Mark::UNKNOWN => true,
        // Only a standalone server continues the restored epoch.
        begin if last.epoch() == point.epoch() => begin.is_some(),
        // A learner with `forceSync=no` may name no transaction after the restore.
        _ => matches!(epoch_starts.start_of_epoch(last.epoch()), EpochStart::At(_)),
    };

    has_served && !is_contained && !continues_restore
}

/// Returns whether the epoch of `zxid` began with another transaction here than `learner_start`.
/// False if either side does not know.
fn epoch_began_differently(
    history: &History,
    learner_start: Option<Milestone>,
    zxid: Zxid,
) -> bool {
    let Some(learner_start) = learner_start else { return false };
    let EpochStart::At(leader_start) = history.epoch_starts().start_of_epoch(zxid.epoch()) else {
        return false;
    };
    leader_start.zxid == learner_start.zxid && leader_start.mark.differs(learner_start.mark)
}

/// Returns the answer for a committed transaction whose mark cannot be compared, by the first
/// transaction of its epoch. `learner_start` is that first transaction in the learner's history.
pub(crate) fn compare_epochs(
    history: &History,
    learner_start: Option<Milestone>,
    committed: Zxid,
) -> HistoryMatch {
    let leader_start = match history.epoch_starts().start_of_epoch(committed.epoch()) {
        EpochStart::At(leader_start) => leader_start,
        EpochStart::Absent => return HistoryMatch::Lacks,
        EpochStart::Unknown => return HistoryMatch::Unknown,
    };
    if epoch_began_differently(history, learner_start, committed) {
        return HistoryMatch::Lacks;
    }

    // An epoch has one leader and one order. If the epoch began with the same transaction on both
    // sides, and this history has a later transaction of that epoch, then it also has the committed
    // one. If memory begins in a later epoch, it is unknown how far the committed transaction's
    // epoch went here.
    let began_alike = learner_start.is_some_and(|learner_start| {
        leader_start.zxid == learner_start.zxid && leader_start.mark.is_same(learner_start.mark)
    });
    let goes_further = history.base().epoch() == committed.epoch();
    if began_alike && goes_further { HistoryMatch::Contains } else { HistoryMatch::Unknown }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::HistoryEnd;
    use bytes::Bytes;
    use std::collections::VecDeque;

    const fn z(epoch: u32, counter: u32) -> Zxid {
        Zxid::new(epoch, counter)
    }

    /// A transaction of one of two lives.
    fn payload(zxid: Zxid, history_id: u8) -> Bytes {
        let mut payload = vec![history_id; 32];
        payload[12..20].copy_from_slice(&zxid.0.to_be_bytes());
        payload.into()
    }

    fn milestone(zxid: Zxid, history_id: u8) -> Milestone {
        Milestone::of(zxid, &payload(zxid, history_id))
    }

    /// The leader was restored at (3,4), has continued in epochs 5 and 7, and has just restarted.
    #[test]
    fn a_restored_leader_rejects_learners_that_missed_the_restore() {
        let point = Milestone::unmarked(z(3, 4));
        let leader_start = |epoch| milestone(z(epoch, 1), 1);
        let other = |epoch| milestone(z(epoch, 1), 2);
        let mut history = History::new(Zxid::ZERO, 0, 0);
        history.reset(&HistoryEnd {
            at: leader_start(7),
            epoch_starts: EpochStarts::new(vec![point, leader_start(5), leader_start(7)]),
        });
        for (case, epoch_starts, last, committed, is_refused) in [
            ("before a bumped epoch", vec![other(2)], z(2, 9), Some(z(2, 9)), true),
            ("stale record", vec![other(3)], z(3, 9), Some(z(3, 2)), true),
            ("no record", vec![], z(3, 9), None, true),
            ("later epoch", vec![other(3), other(4)], z(4, 9), Some(z(4, 9)), true),
            ("earlier restore", vec![point, other(5)], z(5, 9), Some(z(3, 4)), true),
            ("exactly the backup", vec![other(3)], z(3, 4), Some(z(3, 4)), false),
            ("no writes", vec![], Zxid::ZERO, None, false),
            ("member, stale record", vec![point, leader_start(5)], z(5, 9), Some(z(3, 4)), false),
            (
                "member, uncommitted epoch",
                vec![point, leader_start(5), leader_start(6)],
                z(6, 1),
                None,
                false,
            ),
            ("member with forceSync=no", vec![leader_start(5)], z(5, 9), Some(z(3, 4)), false),
        ] {
            let last_committed = committed.map(Milestone::unmarked);
            let summary = HistorySummary {
                was_member: true,
                current: 6,
                last: Milestone::unmarked(last),
                last_committed,
                begin: identifying_epoch_start(
                    &EpochStarts::new(epoch_starts),
                    last,
                    last_committed,
                ),
            };
            let answer = compare_histories(&history, &summary, true);
            assert_eq!(answer == HistoryMatch::Lacks, is_refused, "{case}");
        }
    }

    /// Each row: the learner's last transaction and the one that it holds as committed, each with
    /// its life; the leader, established or not yet, is of life 1, and remembers (3,4) to (5,2) of
    /// a history that begins with epoch 2.
    #[test]
    fn histories_are_compared_by_transaction_hashes() {
        let mut history = History::new(z(3, 4), 100, 10_000);
        let epoch_starts = EpochStarts::new(vec![milestone(z(2, 1), 1), milestone(z(3, 1), 1)]);
        history.reset(&HistoryEnd { at: milestone(z(3, 4), 1), epoch_starts });
        let mut outputs = VecDeque::new();
        for zxid in [z(3, 5), z(3, 6), z(5, 1), z(5, 2)] {
            history.append(zxid, payload(zxid, 1), &mut outputs);
        }
        use HistoryMatch::{Contains, Lacks, Unknown};
        for (case, last, last_committed, expected) in [
            ("the same", (z(5, 2), 1), Some((z(5, 2), 1)), [Contains, Contains]),
            ("behind", (z(3, 6), 1), Some((z(3, 5), 1)), [Contains, Contains]),
            ("with an end of its own", (z(3, 9), 1), Some((z(3, 6), 1)), [Contains, Contains]),
            ("another life, by its end", (z(5, 1), 2), None, [Lacks, Lacks]),
            ("another life, by what it holds", (z(5, 9), 2), Some((z(3, 5), 2)), [Lacks, Lacks]),
            ("it holds what the log runs past", (z(4, 9), 1), Some((z(4, 8), 1)), [Lacks, Lacks]),
            ("it holds more", (z(5, 9), 1), Some((z(5, 8), 1)), [Lacks, Unknown]),
            (
                "before memory, the same epoch",
                (z(3, 2), 1),
                Some((z(3, 2), 1)),
                [Contains, Contains],
            ),
            ("before memory, an earlier one", (z(2, 2), 1), Some((z(2, 2), 1)), [Unknown, Unknown]),
            ("before memory, another life", (z(2, 2), 2), Some((z(2, 2), 2)), [Lacks, Lacks]),
            ("before all that is known", (z(1, 2), 1), Some((z(1, 2), 1)), [Unknown, Unknown]),
            ("before memory, nothing committed", (z(2, 2), 1), None, [Unknown, Unknown]),
            ("before memory, nothing committed, another life", (z(2, 2), 2), None, [Lacks, Lacks]),
            ("nothing", (z(0, 0), 1), None, [Unknown, Unknown]),
        ] {
            let last_committed =
                last_committed.map(|(zxid, history_id)| milestone(zxid, history_id));
            let begin = milestone(
                z(last_committed.map_or(last.0, |last_committed| last_committed.zxid).epoch(), 1),
                if case.contains("another life") { 2 } else { 1 },
            );
            let summary = HistorySummary {
                was_member: true,
                current: 5,
                last: milestone(last.0, last.1),
                last_committed,
                begin: Some(begin),
            };
            assert_eq!(
                [true, false].map(|is_established| compare_histories(
                    &history,
                    &summary,
                    is_established
                )),
                expected,
                "{case}"
            );
        }
    }
}
