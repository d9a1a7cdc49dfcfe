//! Judges the files of an ensemble member: its vote, its epochs, and what its record may claim.

use super::{Refusal, last_zxid};
use crate::format::epoch_record::EpochRecord;
use crate::recovery::diagnosis::{DataLoss, Diagnosis, ForeignData};
use crate::recovery::evidence::{Evidence, Overrides, ReplayEvidence, StoredEpochs, StoredRecord};
use oxkeeper_proto::{DataState, EpochStarts, Milestone, OwnVote, Standing, Zxid, mutant};

/// The state in which a member enters its first election.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberVerdict {
    state: DataState,
    diagnosis: Diagnosis,
    tree: TreeCheck,
    needs_snapshot: bool,
    is_overridden: bool,
    last: Zxid,
    epoch_starts: EpochStarts,
    record: EpochRecord,
    has_gap: bool,
}

/// How the tree compares with the digests in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TreeCheck {
    /// No digest contradicts the tree, or none was compared.
    Matches,
    /// The member had this mismatch while it was running. It keeps its vote and its data until a
    /// quorum decides, because the followers of a wrong leader have mismatches too
    /// (`mismatch-survives-restart`).
    Disputed {
        /// Where the run of mismatches began, which may be before the loaded snapshot.
        first: Zxid,
    },
    /// The same, for a log that ZooKeeper wrote last. ZooKeeper records no mismatch.
    DisputedUnderZooKeeper,
    /// Files were lost or replaced.
    Diverged,
}

impl MemberVerdict {
    /// Returns the row of the table of votes.
    pub fn state(&self) -> DataState {
        self.state
    }

    /// Returns the member's vote for itself.
    pub fn vote(&self) -> OwnVote {
        self.state.vote(self.record.current, self.last)
    }

    /// Returns what the files show, even if the operator has accepted it.
    pub fn diagnosis(&self) -> Diagnosis {
        self.diagnosis
    }

    /// Returns what the digests show.
    pub fn tree(&self) -> TreeCheck {
        self.tree
    }

    /// Returns whether a DIFF cannot repair the data.
    pub fn needs_snapshot(&self) -> bool {
        self.needs_snapshot
    }

    /// Returns whether the operator lets a new member vote although a voter is missing
    /// (`newcomer-waits`).
    pub fn is_overridden(&self) -> bool {
        self.is_overridden
    }

    /// Returns the last zxid of the history.
    pub fn last_zxid(&self) -> Zxid {
        self.last
    }

    /// Returns the first transaction of each epoch: from the record up to the snapshot, and from
    /// the logs after it.
    pub fn epoch_starts(&self) -> &EpochStarts {
        &self.epoch_starts
    }

    /// Returns what the member may claim about its epochs, commits and digests.
    pub fn record(&self) -> &EpochRecord {
        &self.record
    }

    /// Returns whether the files must stay as they are, because they are the evidence of a loss.
    /// Each start must find that again until a leader has filled the gap (`gap-has-no-vote`).
    pub(crate) fn keeps_files(&self) -> bool {
        self.has_gap
    }
}

pub(super) fn judge(
    evidence: &Evidence,
    replay: Option<&ReplayEvidence>,
    overrides: Overrides,
) -> Result<MemberVerdict, Refusal> {
    if let Some(error) = &evidence.epochs.error {
        return Err(error.clone());
    }
    if let StoredRecord::Unreadable(error) = &evidence.epochs.record {
        return Err(Refusal::Io(error.clone()));
    }

    let last = last_zxid(evidence, overrides);
    let diagnosis = evidence.diagnose(last);
    let standing = match diagnosis {
        Diagnosis::Whole => Standing::Whole,
        // The member's vote could elect a leader that lacks the lost transactions too. Only the
        // operator can accept that.
        Diagnosis::Loss(_) if !overrides.initialize => Standing::Gap,
        Diagnosis::New | Diagnosis::Foreign(_) | Diagnosis::Loss(_) => Standing::New,
    };
    let record = new_record(evidence, replay, overrides, diagnosis, standing);
    let logs = &evidence.logs;
    let epoch_starts =
        record.epoch_starts.clone().joined(logs.snapshot_zxid, logs.epoch_starts.clone());

    // `initialize` does not override a corrupt snapshot, which the operator can move away instead.
    // Each start finds that file again, until a leader's snapshot replaces it.
    let tree = replay.map_or(TreeCheck::Matches, |replay| check_tree(evidence, replay));
    let is_diverged = tree == TreeCheck::Diverged;
    let has_corrupt_snapshot = evidence.corrupt_snapshot.is_some();
    let state = match standing {
        _ if has_corrupt_snapshot || (is_diverged && !overrides.initialize) => DataState::Diverged,
        Standing::New if epoch_starts.is_freshly_restored() => DataState::Restored,
        Standing::New => DataState::New,
        Standing::Whole => DataState::Whole,
        Standing::Gap => DataState::Gap,
    };

    // A DIFF cannot fill a hole. If the newest logs are missing, the first log that a DIFF writes
    // would replace the evidence of that, and after a crash during the DIFF the member would count
    // as whole. If a snapshot is unfinished, a DIFF would keep the log tail that this snapshot was
    // to replace.
    let has_gap = standing == Standing::Gap;
    let lacks_files = evidence.missing_log.or(evidence.unfinished_snapshot).is_some();
    let has_hole = evidence.missing_commit().is_some() || (has_gap && lacks_files);

    Ok(MemberVerdict {
        state,
        diagnosis,
        tree,
        needs_snapshot: has_hole || is_diverged || has_corrupt_snapshot,
        is_overridden: overrides.allows_voting(),
        last,
        epoch_starts,
        record,
        has_gap,
    })
}

fn check_tree(evidence: &Evidence, replay: &ReplayEvidence) -> TreeCheck {
    let undisputed = if replay.digests_match { TreeCheck::Matches } else { TreeCheck::Diverged };
    let Some(run) = replay.last_run.filter(|run| run.is_open()) else { return undisputed };
    if evidence.is_written_by_zookeeper() {
        return if run.is_excusable { undisputed } else { TreeCheck::DisputedUnderZooKeeper };
    }

    let recorded = evidence
        .recorded_mismatch()
        .filter(|range| range.contains(run.range.first) && range.contains(run.last));
    // The run may have begun before the loaded snapshot. The record must cover all of it, in case a
    // later start loads an older one.
    let unrecorded = evidence
        .unrecorded_from()
        .filter(|from| evidence.force_sync && *from <= run.range.first && !run.is_excusable)
        .filter(|_| !mutant!(LateMismatchCostsVote));

    let first = recorded.map(|range| range.first).or(unrecorded);
    first.map_or(undisputed, |first| TreeCheck::Disputed { first })
}

/// Returns the record that describes the files from this start on.
fn new_record(
    evidence: &Evidence,
    replay: Option<&ReplayEvidence>,
    overrides: Overrides,
    diagnosis: Diagnosis,
    standing: Standing,
) -> EpochRecord {
    let stored = &evidence.epochs;
    let epoch_of_last = i64::from(evidence.logs.last.zxid.max(Zxid::ZERO).epoch());

    // `vote-epoch-is-proven`: an election prefers the higher current epoch, so a claim that is too
    // high would elect a member that lacks committed transactions. If the files are not the ones
    // that this member left, `currentEpoch` proves nothing. The last transaction always proves its
    // own epoch.
    let is_replaced = standing == Standing::New && diagnosis != Diagnosis::New;
    let current = epoch_of_last.max(if is_replaced { 0 } else { explained_epoch(stored) });

    // `epoch-promised-once`: a member must never accept an epoch twice, so for the accepted epoch
    // the higher number is the safe one. ZooKeeper records its promises only in the epoch files,
    // and either file may be corrupt. So take the highest epoch that any source shows.
    let accepted = stored.promised().max(epoch_of_last).max(stored.current.unwrap_or(0));

    // An announcement is left by a catch-up that did not finish. The record must still explain the
    // epoch that `currentEpoch` was about to become.
    let announcing = stored.record().filter(|_| stored.is_announced);
    let next = announcing.map_or(current, |record| record.next.max(current));

    // If the files do not match the record, its list of epochs may describe another history.
    let matching =
        stored.record().filter(|_| matches!(diagnosis, Diagnosis::Whole | Diagnosis::New));
    let own = evidence.own_record();
    let is_outdated = evidence.is_record_outdated();
    let last_committed = last_committed(evidence, diagnosis, standing);

    let mut record = EpochRecord {
        server: evidence.role.id(),
        accepted,
        current,
        next,
        is_new: standing == Standing::New,
        is_discarded: false,
        had_other_quorum: evidence.had_other_quorum && !evidence.role.is_alone(),
        last_committed,
        epoch_starts: matching.map(|record| record.epoch_starts.clone()).unwrap_or_default(),
        is_last_committed_stale: last_committed.is_some()
            && own.is_some_and(|record| record.is_last_committed_stale || is_outdated),
        mismatch: own.and_then(|record| record.mismatch).filter(|_| !is_outdated),
        is_mismatch_from_zookeeper: own.is_some_and(|record| record.is_mismatch_from_zookeeper),
        // A corrupt record may have said so.
        is_copy: stored.record().is_some_and(|record| record.is_copy)
            || stored.record == StoredRecord::Corrupt,
        lost_log: None,
        utf8_epoch: evidence.utf8_epoch(),
        accepted_mismatch: None,
        reported_mismatch: None,
    };

    // Once this record is written, the files no longer show that ZooKeeper wrote last. So the
    // mismatch must be part of it.
    if evidence.is_written_by_zookeeper() {
        let run = replay.and_then(|replay| replay.last_run).filter(|run| !run.is_excusable);
        record.mismatch = run.map(|run| run.range);
        record.is_mismatch_from_zookeeper = true;
    }

    // The operator's override lets a restored server vote with its full epoch, so no restore point
    // is recorded. `db.autocreate` is no decision about a later `oxkeeper restore`.
    record.note_restore(evidence.logs.only_snapshot());
    let has_marker = evidence.restore_marker == Some(last_zxid(evidence, overrides));
    let is_allowed = overrides.initialize || (overrides.allows_voting() && !has_marker);
    if record.is_restored() && is_allowed {
        record.epoch_starts = EpochStarts::default();
    }
    record
}

/// Returns the last transaction that the member still knows to be committed.
fn last_committed(
    evidence: &Evidence,
    diagnosis: Diagnosis,
    standing: Standing,
) -> Option<Milestone> {
    let committed = evidence.last_committed()?;
    let is_known = match diagnosis {
        Diagnosis::Loss(DataLoss::Discarded) => false,
        Diagnosis::Loss(_) => standing == Standing::Gap,
        // Somebody has put other files here, which need not have that very transaction.
        Diagnosis::Foreign(
            ForeignData::OtherServer { .. }
            | ForeignData::OtherTransaction(_)
            | ForeignData::OlderCopy { .. },
        ) => evidence.mark_at_last_committed.is_same(committed.mark),
        Diagnosis::Foreign(ForeignData::UnacceptedEpoch(_) | ForeignData::CorruptStateFile(_))
        | Diagnosis::Whole
        | Diagnosis::New => true,
    };
    is_known.then_some(committed)
}

/// Returns the number in `currentEpoch` if Oxkeeper or ZooKeeper can have written it after the
/// record. Otherwise the file may be corrupt, and the record's current epoch is returned.
fn explained_epoch(stored: &StoredEpochs) -> i64 {
    // Only ZooKeeper has run here, and there is nothing to compare the file with.
    let Some(record) = stored.record() else { return stored.current.unwrap_or(0) };
    let Some(current) = stored.current else { return record.current };

    let is_set_by_oxkeeper = current == record.current || current == record.next;
    // ZooKeeper has followed a later leader since. It has then promised that leader's epoch, too.
    let is_set_by_zookeeper =
        record.has_zookeeper_run(stored.accepted) && stored.current <= stored.accepted;
    if is_set_by_oxkeeper || is_set_by_zookeeper { current } else { record.current }
}
