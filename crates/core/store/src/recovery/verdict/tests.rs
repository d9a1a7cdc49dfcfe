//! Judges every combination of evidence, and compares the verdicts with the rules in
//! `docs/internals/lost-data.md`.

use super::*;
use crate::format::epoch_record::{AcceptedMismatch, EpochRecord};
use crate::recovery::evidence::{DifferingDigests, StoredEpochs, StoredRecord};
use crate::recovery::{LogSummary, Seat};
use oxkeeper_proto::{DataState, Mark, Milestone, MismatchRange, MismatchRun, OwnVote};

/// A valid record has accepted epoch 6 and current epoch 5.
const PROMISED: i64 = 6;
const COMMITTED: Milestone = Milestone { zxid: Zxid::new(5, 7), mark: Mark(9) };

#[derive(Clone, Copy, Debug, PartialEq)]
enum Record {
    Missing,
    Corrupt,
    Whole,
    OfOtherServer,
    RanStandalone,
    Restored,
    Discarded,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum History {
    Empty,
    EndsEarly,
    Intact,
    SkipsCommitted,
    OtherTransaction,
    LaterEpoch,
    OnlySnapshot,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Digests {
    Unknown,
    Match,
    /// They differ from before the recorded last committed transaction.
    DifferEarly,
    DifferAfterCommitted,
}

#[derive(Clone, Copy, Debug)]
struct Case {
    record: Record,
    accepted: Option<i64>,
    current: Option<i64>,
    history: History,
    digests: Digests,
    has_missing_log: bool,
    has_unfinished_snapshot: bool,
    has_corrupt_snapshot: bool,
    is_log_directory_unknown: bool,
    has_restore_marker: bool,
    force_sync: bool,
    overrides: Overrides,
}

/// Returns each case by its number, whose digits choose the values.
fn all_cases() -> impl Iterator<Item = Case> {
    fn pick<T: Copy>(digits: &mut usize, values: &[T]) -> T {
        let value = values[*digits % values.len()];
        *digits /= values.len();
        value
    }
    use {Digests as D, History as H, Record as R};
    let both = &[false, true];

    (0..).map_while(move |mut number| {
        let digits = &mut number;
        let case = Case {
            record: pick(
                digits,
                &[
                    R::Missing,
                    R::Corrupt,
                    R::Whole,
                    R::OfOtherServer,
                    R::RanStandalone,
                    R::Restored,
                    R::Discarded,
                ],
            ),
            accepted: pick(digits, &[None, Some(3), Some(PROMISED), Some(8)]),
            current: pick(digits, &[None, Some(1), Some(5), Some(8)]),
            history: pick(
                digits,
                &[
                    H::Empty,
                    H::EndsEarly,
                    H::Intact,
                    H::SkipsCommitted,
                    H::OtherTransaction,
                    H::LaterEpoch,
                    H::OnlySnapshot,
                ],
            ),
            digests: pick(digits, &[D::Unknown, D::Match, D::DifferEarly, D::DifferAfterCommitted]),
            has_missing_log: pick(digits, both),
            has_unfinished_snapshot: pick(digits, both),
            has_corrupt_snapshot: pick(digits, both),
            is_log_directory_unknown: pick(digits, both),
            has_restore_marker: pick(digits, both),
            force_sync: pick(digits, both),
            overrides: Overrides {
                initialize: pick(digits, both),
                autocreate: pick(digits, &[None, Some(false), Some(true)]),
            },
        };
        (number == 0).then_some(case)
    })
}

impl Case {
    fn last(self) -> Zxid {
        match self.history {
            History::Empty => Zxid::ZERO,
            History::EndsEarly => Zxid::new(5, 6),
            History::Intact | History::OtherTransaction | History::OnlySnapshot => Zxid::new(5, 9),
            History::SkipsCommitted => Zxid::new(6, 1),
            History::LaterEpoch => Zxid::new(8, 1),
        }
    }

    fn stored_record(self) -> StoredRecord {
        let whole = EpochRecord {
            server: Some(1),
            accepted: PROMISED,
            current: 5,
            next: 5,
            last_committed: Some(COMMITTED),
            ..EpochRecord::default()
        };
        StoredRecord::Valid(match self.record {
            Record::Missing => return StoredRecord::Missing,
            Record::Corrupt => return StoredRecord::Corrupt,
            Record::Whole => whole,
            Record::OfOtherServer => EpochRecord { server: Some(2), ..whole },
            Record::RanStandalone => EpochRecord { is_new: true, ..whole },
            Record::Restored => whole.restored(5),
            Record::Discarded => whole.discarded(PROMISED, 5),
        })
    }

    fn evidence(self, role: Role) -> Evidence {
        let last = self.last();
        let mut logs = LogSummary { last: Milestone::unmarked(last), ..LogSummary::default() };
        let mut mark = Mark::UNKNOWN;
        match self.history {
            History::Empty => {}
            History::OnlySnapshot => logs.snapshot_zxid = last,
            History::EndsEarly => logs.epochs = vec![(Zxid::new(5, 1), last)],
            History::SkipsCommitted => logs.epochs = vec![(last, last)],
            History::Intact | History::LaterEpoch | History::OtherTransaction => {
                logs.epochs = vec![(Zxid::new(5, 1), last)];
                let is_other = self.history == History::OtherTransaction;
                mark = if is_other { Mark(8) } else { COMMITTED.mark };
            }
        }

        Evidence {
            role,
            is_in_use: false,
            force_sync: self.force_sync,
            epochs: StoredEpochs {
                directory: "/data".into(),
                accepted: self.accepted,
                current: self.current,
                is_announced: false,
                error: None,
                record: self.stored_record(),
            },
            logs,
            mark_at_last_committed: if self.has_commit() { mark } else { Mark::UNKNOWN },
            is_empty: self.history == History::Empty,
            restore_marker: self.has_restore_marker.then_some(last),
            unfinished_snapshot: self.has_unfinished_snapshot.then_some(Zxid::new(9, 1)),
            corrupt_snapshot: self.has_corrupt_snapshot.then_some(Zxid::new(5, 2)),
            missing_log: self.has_missing_log.then_some(Zxid::new(5, 8)),
            is_log_directory_unknown: self.is_log_directory_unknown,
            has_own_log_files: false,
            had_other_quorum: false,
            rescue_snapshots: Vec::new(),
            mixed_logs: None,
        }
    }

    fn replay(self) -> Option<ReplayEvidence> {
        let first = match self.digests {
            Digests::Unknown => return None,
            Digests::Match => {
                return Some(ReplayEvidence {
                    digests_match: true,
                    last_run: None,
                    differing: None,
                });
            }
            Digests::DifferEarly => Zxid::new(5, 3),
            Digests::DifferAfterCommitted => COMMITTED.zxid.next(),
        };

        let last = self.last().max(first);
        let range = MismatchRange { first, end: None };
        Some(ReplayEvidence {
            digests_match: false,
            last_run: Some(MismatchRun { range, last, is_excusable: false, is_persistent: true }),
            differing: Some(DifferingDigests {
                first,
                expected: 1,
                computed: 2,
                last: AcceptedMismatch { zxid: last, digest: 2 },
                proves_loss: true,
                is_persistent: true,
            }),
        })
    }

    fn has_record(self) -> bool {
        !matches!(self.record, Record::Missing | Record::Corrupt)
    }

    fn has_commit(self) -> bool {
        matches!(self.record, Record::Whole | Record::OfOtherServer | Record::RanStandalone)
    }

    fn promised(self) -> i64 {
        self.accepted.unwrap_or(0).max(if self.has_record() { PROMISED } else { 0 })
    }

    fn digests_differ(self) -> bool {
        matches!(self.digests, Digests::DifferEarly | Digests::DifferAfterCommitted)
    }

    fn is_replaced(self) -> bool {
        self.record == Record::OfOtherServer
            || (self.has_record() && self.accepted < Some(PROMISED))
            || (self.has_commit() && self.history == History::OtherTransaction)
    }

    fn ends_early(self) -> bool {
        let is_empty = self.history == History::Empty;
        (self.has_commit() && self.history == History::EndsEarly)
            || (is_empty && self.promised() > 0)
    }

    fn skips_committed(self) -> bool {
        self.has_commit() && self.history == History::SkipsCommitted
    }

    /// Applies the rules for the files in their order, without `initialize`.
    fn state_of_files(self) -> DataState {
        let has_synchronised = self.current == Some(8);
        let has_zookeeper_run = self.accepted == Some(8);
        let has_loss = self.ends_early()
            || self.has_missing_log
            || self.has_unfinished_snapshot
            || (self.skips_committed() && !has_zookeeper_run)
            || (self.history == History::Empty && self.overrides.autocreate == Some(false));
        let was_never_member = match self.record {
            Record::Missing | Record::Corrupt => self.accepted.is_none(),
            Record::RanStandalone | Record::Restored | Record::Discarded => !has_synchronised,
            Record::Whole | Record::OfOtherServer => false,
        };

        let rules = [
            (self.record == Record::Discarded && !has_synchronised, DataState::Gap),
            (self.is_replaced(), DataState::New),
            (has_loss, DataState::Gap),
            (self.record == Record::Corrupt || self.is_log_directory_unknown, DataState::New),
            (was_never_member, DataState::New),
            (i64::from(self.last().epoch()) > self.promised(), DataState::New),
        ];
        rules.into_iter().find(|(applies, _)| *applies).map_or(DataState::Whole, |(_, it)| it)
    }

    /// Returns whether the member had its mismatch at run time, as ZooKeeper or before a crash.
    fn is_disputed(self) -> bool {
        let is_zookeeper_last = self.record == Record::Missing
            || (self.has_record() && self.history == History::LaterEpoch);
        let is_whole = self.state_of_files() == DataState::Whole && !self.has_corrupt_snapshot;

        let describes_logs = match self.history {
            History::Intact => true,
            History::Empty | History::EndsEarly | History::OnlySnapshot => self.accepted != Some(3),
            History::SkipsCommitted | History::OtherTransaction | History::LaterEpoch => false,
        };
        let is_unrecorded = self.digests == Digests::DifferAfterCommitted
            && matches!(self.record, Record::Whole | Record::OfOtherServer)
            && describes_logs
            && self.force_sync;
        (is_zookeeper_last && is_whole) || is_unrecorded
    }

    fn expected_state(self) -> DataState {
        let Overrides { initialize, autocreate } = self.overrides;
        let has_diverged = self.digests_differ() && !self.is_disputed();
        let is_restored = self.history == History::OnlySnapshot
            && (!self.has_commit() || self.is_replaced())
            && !initialize
            && (autocreate != Some(true) || self.has_restore_marker);

        match self.state_of_files() {
            _ if self.has_corrupt_snapshot || (has_diverged && !initialize) => DataState::Diverged,
            DataState::Gap if initialize => DataState::New,
            DataState::New if is_restored => DataState::Restored,
            state => state,
        }
    }

    fn judge_member(self) -> MemberVerdict {
        let evidence = self.evidence(Role::Member { id: Some(1), seat: Seat::AmongVoters });
        match judge(&evidence, self.replay().as_ref(), self.overrides) {
            Ok(Verdict::Member(verdict)) => *verdict,
            other => panic!("{self:?}: {other:?}"),
        }
    }
}

/// An empty history has no digests.
fn possible_cases() -> impl Iterator<Item = Case> {
    all_cases().filter(|case| case.history != History::Empty || !case.digests_differ())
}

#[test]
fn every_combination_of_evidence_gives_a_member_the_documented_vote() {
    let mut states = std::collections::BTreeSet::new();
    for case in possible_cases() {
        let verdict = case.judge_member();
        let record = verdict.record();
        let state = verdict.state();
        assert_eq!(state, case.expected_state(), "{case:?}");
        states.insert(state);

        let expected = match state {
            DataState::Whole | DataState::New => (record.current, verdict.last_zxid()),
            DataState::Restored => (0, case.last()),
            DataState::Gap | DataState::Diverged => (record.current, Zxid(-1)),
        };
        assert_eq!(verdict.vote(), OwnVote { epoch: expected.0, zxid: expected.1 }, "{case:?}");

        let has_diverged = case.digests_differ() && !case.is_disputed();
        let needs_snapshot = state == DataState::Diverged || has_diverged;
        let has_all_files =
            !case.has_missing_log && !case.has_unfinished_snapshot && !case.skips_committed();
        assert!(verdict.needs_snapshot() || !needs_snapshot, "{case:?}");
        assert!(!verdict.needs_snapshot() || needs_snapshot || !has_all_files, "{case:?}");

        let logged = i64::from(case.last().epoch());
        let highest = case.promised().max(logged).max(case.current.unwrap_or(0));
        assert_eq!(record.accepted, highest, "epoch-promised-once: {case:?}");
        assert!((logged..=highest).contains(&record.current), "{case:?}");
        if case.is_replaced() && case.record != Record::Discarded {
            assert_eq!(record.current, logged, "vote-epoch-is-proven: {case:?}");
        }
    }
    assert_eq!(states.len(), 5, "each row of the table occurs");
}

#[test]
fn every_sign_of_a_loss_stops_a_standalone_server_unless_initialize_exists() {
    for case in possible_cases() {
        let verdict =
            judge(&case.evidence(Role::Standalone), case.replay().as_ref(), case.overrides);

        // Opening the directories refuses a corrupt snapshot, and finds missing logs.
        let has_loss = case.ends_early()
            || case.skips_committed()
            || case.has_unfinished_snapshot
            || case.digests_differ();
        assert_eq!(verdict.is_err(), has_loss && !case.overrides.initialize, "{case:?}");
    }
}

#[test]
fn a_changed_digit_in_current_epoch_does_not_raise_the_vote() {
    let intact = possible_cases().find(|it| it.history == History::Intact).unwrap();
    for (name, accepted, current, expected) in [
        ("as it was left", 6, Some(5), 5),
        ("ZooKeeper has followed a later leader", 8, Some(8), 8),
        ("ZooKeeper has finished what was promised", 6, Some(6), 5),
        ("a higher digit after ZooKeeper", 7, Some(9), 5),
        ("a higher digit", 6, Some(8), 5),
        ("a lower digit", 6, Some(1), 5),
        ("the file is gone", 6, None, 5),
    ] {
        let case = Case { record: Record::Whole, accepted: Some(accepted), current, ..intact };
        let expected = OwnVote { epoch: expected, zxid: case.last() };
        assert_eq!(case.judge_member().vote(), expected, "{name}");
    }
}
