//! Decides at startup whether a server may have lost accepted epochs or committed transactions. The
//! result, its [`Standing`], determines whether its vote counts.
//!
//! Zab is safe only while no member forgets, but a directory can be emptied, restored or copied. To
//! notice that, a member compares its files with the [`EpochRecord`] that it has written earlier
//! (`oxkeeper.epochs`). Java ignores the record and may have run here since. So the files may be
//! ahead of the record, but they must never be behind it.
//!
//! Nothing here touches the disk; [`crate::recovery::epochs`] does. `docs/internals/lost-data.md`
//! has the rules as a table.

use crate::format::epoch_record::EpochRecord;
use crate::recovery::evidence::{DataLoss, Evidence, ForeignData};
use oxkeeper_proto::lineage::{Mark, Milestone, Standing};
use oxkeeper_proto::mismatch::MismatchRange;
use oxkeeper_proto::zxid::Zxid;

/// What a start has found in the logs and snapshots.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StartupFindings {
    /// The last zxid of the history; -1 if the database is missing and must not be created, because
    /// it was lost or `db.autocreate` is false.
    pub last: Zxid,
    /// There is neither a log nor a snapshot.
    pub is_empty: bool,
    /// Whether the file `initialize` exists. With it, the operator confirms that the server should
    /// use the data as it is, even if some is missing.
    pub is_initialized: bool,
    /// Whether the operator has set `db.autocreate=true`. A new member then votes without waiting
    /// for missing voters.
    pub is_allowed_by_operator: bool,
    /// Whether the history is only the snapshot that a restore marker describes.
    pub has_restore_marker: bool,
    /// An unfinished snapshot beyond the end of the log.
    pub unfinished: Option<Zxid>,
    /// The zxid of an unreadable snapshot, if it is uncertain whether an older snapshot and the
    /// logs lead to the same state. It is cleared when a leader's snapshot replaces the data.
    pub corrupt_snapshot: Option<Zxid>,
    /// A committed transaction whose log file is missing, although later logs exist.
    pub missing: Option<Zxid>,
    /// The first zxid of a log that the log directory must have, and lacks
    /// ([`crate::txn_log::directory`]).
    pub missing_log: Option<Zxid>,
    /// The name of a corrupt state file that may have been the only sign of lost data.
    pub corrupt_state_file: Option<&'static str>,
    /// The id of the server that is starting.
    pub server: Option<i64>,
    /// The mark that the log has at the zxid of [`EpochRecord::last_committed`].
    pub mark_at_last_committed: Mark,
    /// Whether ZooKeeper wrote the log last, and this is a whole member with other voters. A digest
    /// mismatch in that log counts as recorded (`mismatch-survives-restart`).
    pub is_written_by_zookeeper: bool,
    /// The last run of digest mismatches in the replay, unless a charset may explain it.
    pub mismatch: Option<MismatchRange>,
}

/// The numbers in the epoch files; `None` for a missing file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EpochNumbers {
    /// `acceptedEpoch`.
    pub accepted: Option<i64>,
    /// `currentEpoch`.
    pub current: Option<i64>,
}

/// The result of [`classify`]: the standing and epochs with which a member may enter an election.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Classification {
    /// Whether the history is complete, which decides what the member's vote is worth.
    pub standing: Standing,
    /// Why the history is not complete; `None` if it is, or if the directory is simply new.
    pub evidence: Option<Evidence>,
    /// The highest promised epoch.
    pub accepted: i64,
    /// The current epoch with which the member may vote.
    pub current: i64,
    /// The last transaction that it still knows to be committed.
    pub last_committed: Option<Milestone>,
}

/// Decides what a member with these files may claim.
pub fn classify(
    files: EpochNumbers,
    record: Option<&EpochRecord>,
    found: &StartupFindings,
) -> Classification {
    let epoch_of_last = if found.last.0 > 0 { i64::from(found.last.epoch()) } else { 0 };
    let promised = files.accepted.unwrap_or(0).max(record.map_or(0, |record| record.accepted));
    let verdict = classify_standing(files, record, found, promised, epoch_of_last);

    // `vote-epoch-is-proven`: an election prefers the higher current epoch, so a claim that is
    // too high would elect a member that lacks committed transactions. If the files are not the
    // ones that this member left, `currentEpoch` proves nothing. The last transaction always proves
    // its own epoch.
    let explained = match verdict.evidence {
        Some(Evidence::Foreign(_) | Evidence::AcceptedLoss(_)) => 0,
        Some(Evidence::Loss(_)) | None => explained_epoch(files, record),
    };
    let current = explained.max(epoch_of_last);

    // `epoch-promised-once`: a member must never accept an epoch twice, so for the accepted epoch
    // the higher number is the safe one. ZooKeeper records its promises only in the epoch files,
    // and either file may be corrupt. So take the highest epoch that any source shows.
    let accepted = promised.max(epoch_of_last).max(files.current.unwrap_or(0));

    let Verdict { standing, evidence, last_committed } = verdict;
    Classification { standing, evidence, accepted, current, last_committed }
}

/// A [`Classification`] without the epochs.
struct Verdict {
    standing: Standing,
    evidence: Option<Evidence>,
    last_committed: Option<Milestone>,
}

impl Verdict {
    fn from_evidence(evidence: Evidence, last_committed: Option<Milestone>) -> Self {
        Self { standing: evidence.standing(), evidence: Some(evidence), last_committed }
    }

    /// The member has lost transactions that it may have acknowledged. Its vote could elect a
    /// leader that lacks them, too (`gap-has-no-vote`). Only the operator can accept the loss.
    fn from_loss(loss: DataLoss, committed: Option<Milestone>, found: &StartupFindings) -> Self {
        match found.is_initialized {
            true => Self::from_evidence(Evidence::AcceptedLoss(loss), None),
            false => Self::from_evidence(Evidence::Loss(loss), committed),
        }
    }
}

/// Decides the standing; the first rule that fits counts. `promised` is the higher one of
/// `acceptedEpoch` and the record's promise.
fn classify_standing(
    files: EpochNumbers,
    record: Option<&EpochRecord>,
    found: &StartupFindings,
    promised: i64,
    epoch_of_last: i64,
) -> Verdict {
    let last_committed = record.and_then(|record| record.last_committed);
    let is_new = match record {
        // A higher `currentEpoch` proves that the member has caught up with a leader since.
        Some(record) => record.is_new && files.current.unwrap_or(0) <= record.current,
        // Java's members have no record either, but they have epoch files.
        None => files.accepted.is_none(),
    };

    // No other file counts then: an interrupted discard leaves any part of the old data.
    if is_new && record.is_some_and(|record| record.is_discarded) {
        return Verdict::from_loss(DataLoss::Discarded, None, found);
    }

    // Somebody has put other files here. The last committed transaction still counts only if these
    // logs have that very transaction.
    if let Some(reason) = foreign_data_reason(files.accepted.unwrap_or(0), record, found) {
        let last_committed =
            last_committed.filter(|committed| found.mark_at_last_committed.is_same(committed.mark));
        return Verdict::from_evidence(Evidence::Foreign(reason), last_committed);
    }

    if let Some(reason) = data_loss_reason(promised, last_committed, found) {
        return Verdict::from_loss(reason, last_committed, found);
    }

    // The file may have shown any of the above, so the member is new at best.
    if let Some(name) = found.corrupt_state_file {
        let reason = ForeignData::CorruptStateFile(name);
        return Verdict::from_evidence(Evidence::Foreign(reason), last_committed);
    }

    if is_new {
        return Verdict { standing: Standing::New, evidence: None, last_committed };
    }

    // A member accepts an epoch before it logs a transaction of that epoch. Logs with a higher
    // epoch must therefore have been copied here.
    if epoch_of_last > promised {
        let reason = ForeignData::UnacceptedEpoch(epoch_of_last);
        return Verdict::from_evidence(Evidence::Foreign(reason), last_committed);
    }

    Verdict { standing: Standing::Whole, evidence: None, last_committed }
}

/// Returns the number in `currentEpoch` if Oxkeeper or ZooKeeper can have written it after the
/// record. Otherwise the file may be corrupt, and the record's current epoch is returned.
fn explained_epoch(files: EpochNumbers, record: Option<&EpochRecord>) -> i64 {
    // Only Java has run here, and there is nothing to compare the file with.
    let Some(record) = record else { return files.current.unwrap_or(0) };
    let Some(current) = files.current else { return record.current };

    let is_set_by_oxkeeper = current == record.current || current == record.next;
    // Java has followed a later leader since. It has then promised that leader's epoch, too.
    let is_set_by_zookeeper =
        record.has_zookeeper_run(files.accepted) && files.current <= files.accepted;
    if is_set_by_oxkeeper || is_set_by_zookeeper { current } else { record.current }
}

/// Returns the evidence that these are not the files that the record describes, if there is any.
fn foreign_data_reason(
    accepted: i64,
    record: Option<&EpochRecord>,
    found: &StartupFindings,
) -> Option<ForeignData> {
    let record = record?;
    if let (Some(before), Some(now)) = (record.server, found.server)
        && before != now
    {
        return Some(ForeignData::OtherServer { before, now });
    }
    if let Some(committed) = record.last_committed
        && found.mark_at_last_committed.differs(committed.mark)
    {
        return Some(ForeignData::OtherTransaction(committed.zxid));
    }

    let promised = record.accepted;
    (accepted < promised).then_some(ForeignData::OlderCopy { accepted, promised })
}

/// Returns the evidence that the directory once had more transactions than now, if there is any.
fn data_loss_reason(
    epoch: i64,
    last_committed: Option<Milestone>,
    found: &StartupFindings,
) -> Option<DataLoss> {
    if let Some(committed) = last_committed
        && committed.zxid > found.last
    {
        return Some(DataLoss::EndsEarly {
            last: found.last.max(Zxid::ZERO),
            committed: committed.zxid,
        });
    }

    if let Some(zxid) = found.missing_log {
        return Some(DataLoss::MissingLogs(zxid));
    }
    if let Some(zxid) = found.missing {
        return Some(DataLoss::Hole(zxid));
    }
    if let Some(zxid) = found.unfinished {
        return Some(DataLoss::UnfinishedSnapshot { last: found.last, snapshot: zxid });
    }

    if found.is_empty && epoch >= 1 {
        return Some(DataLoss::Emptied(epoch));
    }
    (found.last.0 < 0).then_some(DataLoss::NoDatabase)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::epoch_record::AcceptedMismatch;
    use oxkeeper_proto::EpochStarts;

    const fn z(epoch: u32, counter: u32) -> Zxid {
        Zxid::new(epoch, counter)
    }

    fn record() -> EpochRecord {
        let last_committed = Milestone { zxid: z(5, 7), mark: Mark(9) };
        EpochRecord {
            server: Some(1),
            accepted: 6,
            current: 5,
            next: 5,
            last_committed: Some(last_committed),
            ..EpochRecord::default()
        }
    }

    fn startup_findings() -> StartupFindings {
        StartupFindings {
            last: z(5, 9),
            server: Some(1),
            mark_at_last_committed: Mark(9),
            ..StartupFindings::default()
        }
    }

    const FILES: EpochNumbers = EpochNumbers { accepted: Some(6), current: Some(5) };
    const NONE: EpochNumbers = EpochNumbers { accepted: None, current: None };

    /// Each row: what lies there, then the standing, the epochs accepted and current, and whether
    /// `last_committed` stays.
    #[test]
    fn startup_detects_lost_or_replaced_data() {
        use Standing::{Gap, New, Whole};
        let files =
            |accepted, current| EpochNumbers { accepted: Some(accepted), current: Some(current) };
        let empty = StartupFindings {
            last: Zxid::ZERO,
            is_empty: true,
            mark_at_last_committed: Mark::UNKNOWN,
            ..startup_findings()
        };
        let unmarked =
            StartupFindings { mark_at_last_committed: Mark::UNKNOWN, ..startup_findings() };
        let initialized =
            |found: StartupFindings| StartupFindings { is_initialized: true, ..found };
        let none_committed = EpochRecord { last_committed: None, ..record() };
        let alone = EpochRecord { is_new: true, ..record() };
        let first = EpochRecord { accepted: 7, next: 7, ..alone.clone() };
        for (case, numbers, record, found, expected) in [
            ("as it was left", FILES, Some(record()), startup_findings(), (Whole, 6, 5, true)),
            (
                "Java has followed a later leader",
                files(8, 8),
                Some(record()),
                StartupFindings { last: z(8, 1), ..startup_findings() },
                (Whole, 8, 8, true),
            ),
            (
                "Java has finished what was promised",
                files(6, 6),
                Some(record()),
                startup_findings(),
                (Whole, 6, 5, true),
            ),
            (
                "the same, with writes",
                files(6, 6),
                Some(record()),
                StartupFindings { last: z(6, 1), ..startup_findings() },
                (Whole, 6, 6, true),
            ),
            (
                "a digit of currentEpoch has changed after Java",
                files(7, 9),
                Some(record()),
                startup_findings(),
                (Whole, 9, 5, true),
            ),
            (
                "a digit of acceptedEpoch has changed after Java",
                files(6, 8),
                Some(record()),
                startup_findings(),
                (Whole, 8, 5, true),
            ),
            (
                "a digit of currentEpoch has changed",
                files(6, 1),
                Some(record()),
                startup_findings(),
                (Whole, 6, 5, true),
            ),
            (
                "currentEpoch is gone",
                EpochNumbers { current: None, ..FILES },
                Some(record()),
                startup_findings(),
                (Whole, 6, 5, true),
            ),
            ("only Java was here", FILES, None, startup_findings(), (Whole, 6, 5, false)),
            // Others' files, or older ones.
            (
                "epoch files of a backup",
                files(3, 3),
                Some(record()),
                StartupFindings { last: z(3, 9), ..unmarked },
                (New, 6, 3, false),
            ),
            (
                "acceptedEpoch is gone",
                EpochNumbers { accepted: None, ..FILES },
                Some(record()),
                startup_findings(),
                (New, 6, 5, true),
            ),
            (
                "of another server",
                FILES,
                Some(record()),
                StartupFindings { server: Some(2), ..startup_findings() },
                (New, 6, 5, true),
            ),
            (
                "another life's log",
                FILES,
                Some(record()),
                StartupFindings { mark_at_last_committed: Mark(8), ..startup_findings() },
                (New, 6, 5, false),
            ),
            ("all but the record is gone", NONE, Some(record()), empty, (New, 6, 0, false)),
            (
                "a later history, by hand",
                files(6, 5),
                Some(record()),
                StartupFindings { last: z(9, 1), ..startup_findings() },
                (New, 9, 9, true),
            ),
            // More was there.
            (
                "the log is shorter",
                FILES,
                Some(record()),
                StartupFindings { last: z(5, 6), ..startup_findings() },
                (Gap, 6, 5, true),
            ),
            (
                "the same, and all there is",
                FILES,
                Some(record()),
                initialized(StartupFindings { last: z(5, 6), ..startup_findings() }),
                (New, 6, 5, false),
            ),
            (
                "logs and snapshots are gone",
                FILES,
                Some(none_committed.clone()),
                empty,
                (Gap, 6, 5, false),
            ),
            ("the same after Java", FILES, None, empty, (Gap, 6, 5, false)),
            (
                "Java was taking in a snapshot",
                FILES,
                None,
                StartupFindings { unfinished: Some(z(5, 20)), ..startup_findings() },
                (Gap, 6, 5, false),
            ),
            (
                "a log between others is gone",
                FILES,
                Some(record()),
                StartupFindings { missing: Some(z(4, 1)), ..startup_findings() },
                (Gap, 6, 5, true),
            ),
            (
                "no database",
                NONE,
                None,
                StartupFindings { last: Zxid(-1), ..empty },
                (Gap, 0, 0, false),
            ),
            // New ones.
            ("an empty directory", NONE, None, empty, (New, 0, 0, false)),
            (
                "a restored one, or a single server's",
                NONE,
                None,
                startup_findings(),
                (New, 5, 5, false),
            ),
            (
                "it ran alone since",
                FILES,
                Some(alone.clone()),
                startup_findings(),
                (New, 6, 5, true),
            ),
            (
                "and then Java was a member",
                files(7, 7),
                Some(alone),
                startup_findings(),
                (Whole, 7, 7, true),
            ),
            (
                "a crash while its first epoch became current",
                files(7, 7),
                Some(first),
                startup_findings(),
                (Whole, 7, 7, true),
            ),
            (
                "a new one of version 1",
                files(0, 0),
                Some(EpochRecord::default()),
                StartupFindings { last: Zxid::ZERO, ..startup_findings() },
                (Whole, 0, 0, false),
            ),
        ] {
            let classification = classify(numbers, record.as_ref(), &found);
            let Classification { standing, accepted, current, last_committed, .. } =
                &classification;
            assert_eq!(
                (*standing, *accepted, *current, last_committed.is_some()),
                expected,
                "{case}: {classification:?}"
            );
        }
    }

    #[test]
    fn the_epoch_record_round_trips_and_detects_corruption() {
        let epoch_starts = EpochStarts::new(vec![
            Milestone::default(),
            Milestone { zxid: z(5, 1), mark: Mark(u64::MAX) },
        ]);
        let accepted_mismatch = Some(AcceptedMismatch { zxid: z(5, 3), digest: u64::MAX });
        let record =
            EpochRecord { epoch_starts, is_new: true, next: 6, accepted_mismatch, ..record() };
        let text = record.to_text();
        assert_eq!(EpochRecord::parse(text.as_bytes()), Some(record));
        for at in 0..text.len() {
            let mut bytes = text.clone().into_bytes();
            bytes[at] ^= 1;
            assert_eq!(EpochRecord::parse(&bytes), None, "byte {at}");
            assert_eq!(EpochRecord::parse(&text.as_bytes()[..at]), None, "{at} bytes");
        }
    }

    /// The members of 0.1.0-pre wrote this format.
    #[test]
    fn epoch_record_format_1_is_parsed() {
        let read = |text: &str| EpochRecord::parse(text.as_bytes());
        let record = EpochRecord { accepted: 2, current: 1, next: 1, ..EpochRecord::default() };
        assert_eq!(read("2 1 010a0084\n"), Some(record.clone()));
        assert_eq!(read("2 1 2 028400d6\n"), Some(EpochRecord { next: 2, ..record }));
        assert_eq!(read("2 2 010a0084\n"), None);
    }
}
