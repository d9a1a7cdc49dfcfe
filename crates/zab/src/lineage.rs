//! Compares the histories of a leader and a learner (`committed-stays`) by the marks of their
//! transactions: the same zxid with another mark always means two histories.

use crate::history::{History, Lookup};
use crate::packet::{Answer, Past};
use oxkeeper_proto::lineage::EpochBegin;
use oxkeeper_proto::{Milestone, Zxid};

/// Returns the leader's answer to a learner. An established leader has every transaction that was
/// ever committed.
pub(crate) fn compare_histories(history: &History, past: &Past, is_established: bool) -> Answer {
    if matches!(history.seek(past.last.zxid), Lookup::At(ours) if ours.differs(past.last.mark)) {
        return Answer::Lacks;
    }
    let Some(last_committed) = past.last_committed else {
        // It has not seen anything committed, and may have acknowledged what was.
        return if begins_otherwise(history, past.begin, past.last.zxid) {
            Answer::Lacks
        } else {
            Answer::Unknown
        };
    };
    match history.seek(last_committed.zxid) {
        Lookup::At(mark) if mark.differs(last_committed.mark) => Answer::Lacks,
        Lookup::At(mark) if mark.is_same(last_committed.mark) => Answer::Holds,
        Lookup::Absent => Answer::Lacks,
        Lookup::Beyond if is_established => Answer::Lacks,
        Lookup::Beyond => Answer::Unknown,
        Lookup::At(_) | Lookup::Earlier => compare_epochs(history, past.begin, last_committed.zxid),
    }
}

/// Returns whether both histories know how the epoch of a transaction has begun, and it was not in
/// the same way.
fn begins_otherwise(history: &History, begin: Option<Milestone>, zxid: Zxid) -> bool {
    let differ = |ours: Milestone, theirs: Milestone| {
        ours.zxid == theirs.zxid && ours.mark.differs(theirs.mark)
    };
    matches!((history.begins().of_epoch(zxid.epoch()), begin), (EpochBegin::At(ours), Some(theirs)) if differ(ours, theirs))
}

/// Returns the answer for a transaction before those in memory, by the first transaction of its
/// epoch.
pub(crate) fn compare_epochs(
    history: &History,
    begin: Option<Milestone>,
    last_committed: Zxid,
) -> Answer {
    match (history.begins().of_epoch(last_committed.epoch()), begin) {
        (EpochBegin::Absent, _) => Answer::Lacks,
        _ if begins_otherwise(history, begin, last_committed) => Answer::Lacks,
        // An epoch has one leader and one order, so the history that begins alike and goes on
        // further holds the transaction.
        (EpochBegin::At(ours), Some(theirs))
            if ours.zxid == theirs.zxid
                && ours.mark.is_same(theirs.mark)
                && history.base().epoch() == last_committed.epoch() =>
        {
            Answer::Holds
        }
        _ => Answer::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::End;
    use bytes::Bytes;
    use oxkeeper_proto::Begins;
    use std::collections::VecDeque;

    const fn z(epoch: u32, counter: u32) -> Zxid {
        Zxid::new(epoch, counter)
    }

    /// A transaction of one of two lives.
    fn payload(zxid: Zxid, life: u8) -> Bytes {
        let mut payload = vec![life; 32];
        payload[12..20].copy_from_slice(&zxid.0.to_be_bytes());
        payload.into()
    }

    fn milestone(zxid: Zxid, life: u8) -> Milestone {
        Milestone::of(zxid, &payload(zxid, life))
    }

    /// Each row: the learner's last transaction and the one that it holds as committed, each with
    /// its life; the leader, established or not yet, is of life 1, and remembers (3,4) to (5,2) of
    /// a history that begins with epoch 2.
    #[test]
    fn a_history_is_known_by_its_transactions() {
        let mut history = History::new(z(3, 4), 100, 10_000);
        let begins = Begins::new(vec![milestone(z(2, 1), 1), milestone(z(3, 1), 1)]);
        history.reset(&End { at: milestone(z(3, 4), 1), begins });
        let mut outputs = VecDeque::new();
        for zxid in [z(3, 5), z(3, 6), z(5, 1), z(5, 2)] {
            history.append(zxid, payload(zxid, 1), &mut outputs);
        }
        use Answer::{Holds, Lacks, Unknown};
        for (case, last, last_committed, expected) in [
            ("the same", (z(5, 2), 1), Some((z(5, 2), 1)), [Holds, Holds]),
            ("behind", (z(3, 6), 1), Some((z(3, 5), 1)), [Holds, Holds]),
            ("with an end of its own", (z(3, 9), 1), Some((z(3, 6), 1)), [Holds, Holds]),
            ("another life, by its end", (z(5, 1), 2), None, [Lacks, Lacks]),
            ("another life, by what it holds", (z(5, 9), 2), Some((z(3, 5), 2)), [Lacks, Lacks]),
            ("it holds what the log runs past", (z(4, 9), 1), Some((z(4, 8), 1)), [Lacks, Lacks]),
            ("it holds more", (z(5, 9), 1), Some((z(5, 8), 1)), [Lacks, Unknown]),
            ("before memory, the same epoch", (z(3, 2), 1), Some((z(3, 2), 1)), [Holds, Holds]),
            ("before memory, an earlier one", (z(2, 2), 1), Some((z(2, 2), 1)), [Unknown, Unknown]),
            ("before memory, another life", (z(2, 2), 2), Some((z(2, 2), 2)), [Lacks, Lacks]),
            ("before all that is known", (z(1, 2), 1), Some((z(1, 2), 1)), [Unknown, Unknown]),
            ("before memory, nothing committed", (z(2, 2), 1), None, [Unknown, Unknown]),
            ("before memory, nothing committed, another life", (z(2, 2), 2), None, [Lacks, Lacks]),
            ("nothing", (z(0, 0), 1), None, [Unknown, Unknown]),
        ] {
            let last_committed = last_committed.map(|(zxid, life)| milestone(zxid, life));
            let begin = milestone(
                z(last_committed.map_or(last.0, |last_committed| last_committed.zxid).epoch(), 1),
                if case.contains("another life") { 2 } else { 1 },
            );
            let past = Past {
                is_full: true,
                current: 5,
                last: milestone(last.0, last.1),
                last_committed,
                begin: Some(begin),
            };
            assert_eq!(
                [true, false].map(|is_established| compare_histories(
                    &history,
                    &past,
                    is_established
                )),
                expected,
                "{case}"
            );
        }
    }
}
